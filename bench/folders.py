"""A folder of a million files: listed, listed again, asked for attributes; a mount beside ext4."""

import concurrent.futures
import contextlib
import os
import shutil

import finds
import hots
import programs
import rounds
from rounds import Figure

KEY, COUNT, BYTES = "names/x", 1_000_000, 4096
SHARED_COUNT = COUNT // max(hots.JOBS)  # of the folder that several go through at once, each through all of it


@contextlib.contextmanager
def both(ctx, count):
    """(the folder in a mount, one of as many files of that size on the tier's file system)."""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {KEY: f"{BYTES}x{count}"})
    native = ctx.copies / "small/names"  # as many steps away as the other one
    native.mkdir(parents=True)
    try:
        for i in range(count):
            fd = os.open(native / f"x-{i:07d}", os.O_CREAT | os.O_WRONLY, 0o444)
            os.ftruncate(fd, BYTES)
            os.close(fd)
        with programs.Larder(ctx, origin) as larder:
            yield larder.mount / "names", native
    finally:
        origin.stop()
        shutil.rmtree(native.parent)


def go_through(ctx, mode, folder, count, jobs):
    """Seconds until the last of @jobs programs is through, and the CPU seconds of all."""
    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        results = list(pool.map(lambda _: ctx.tool("larder-names", mode, folder), range(jobs)))
    for result in results:
        if result["entries"] != count or result["bytes"] != (0 if mode == "read" else count * BYTES):
            raise RuntimeError(f"{folder} has {result['entries']} entries of {result['bytes']} bytes")
    return {"seconds": max(r["seconds"] for r in results), "cpu_seconds": sum(r["cpu_seconds"] for r in results)}


def figures(ctx, mounted, native, count, jobs):
    """{name: figure} of all rows here, from one pair of folders."""

    def rate(whose, mode, folder):
        return jobs * count / whose(lambda: go_through(ctx, mode, folder, count, jobs))["seconds"]

    def compare(mode):
        return rounds.run_round(lambda: rate(ctx.theirs, mode, native), lambda: rate(ctx.ours, mode, mounted))

    def one_round(native_first):
        """What the kernel keeps of names lies where memory was free: so it forgets all, and each side comes first in turn."""
        finds.drop_names(ctx.watch)
        if native_first:
            go_through(ctx, "list", native, count, 1)
        first = rate(ctx.ours, "list", mounted)
        for folder in (native, mounted, mounted):  # should some of a listing be gone, the second one lays it down anew
            go_through(ctx, "list", folder, count, 1)
        again = compare("list")
        return {"first": rounds.Round(again.first, first, again.second, 1), "again": again, "names": compare("read"),
                "stat": compare("stat")}

    done = [one_round(i % 2) for i in range(ctx.rounds + ctx.rounds % 2)]
    return {name: Figure.of_rounds([r[name] for r in done], "k entries/s", 1e3) for name in done[0]}


def figure(ctx, name):
    if 1 not in ctx.folders:
        with both(ctx, COUNT) as pair:
            ctx.folders[1] = figures(ctx, *pair, COUNT, 1)
    return ctx.folders[1][name]


def shared(ctx, name):
    """The worse of the figures of two and of four at once."""
    if hots.JOBS[0] not in ctx.folders:
        with both(ctx, SHARED_COUNT) as pair:
            ctx.folders.update({jobs: figures(ctx, *pair, SHARED_COUNT, jobs) for jobs in hots.JOBS})
    return hots.worst_of(hots.JOBS, lambda jobs: ctx.folders[jobs][name])
