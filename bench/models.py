"""A model in several files, each mapped and gone through from its beginning to its end, as loaders of safetensors do."""

import concurrent.futures
import time

import hots
import machine
import programs
import rounds
from context import GIB
from rounds import Figure

KEY, COUNT, BYTES = "model/shard", 16, 512 << 20
TOTAL = COUNT * BYTES
TENSOR = 16 << 20
AGAIN = 2  # rounds for each cold pass: they take seconds, it takes a minute
WAITS = "  volume: {profile: LargeFiles, openWait: 60s}\n"


def load(ctx, files, jobs, mode="mmapseq"):
    """Seconds and CPU seconds of going through all files in their order, @jobs of them at a time."""
    words = ("--mode", mode, "--block", TENSOR if mode == "mmapseq" else 1 << 20)
    start = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
        results = list(pool.map(lambda path: ctx.read(path, *words), files))
    sizes = [result["bytes"] for result in results]
    if sizes != [BYTES] * COUNT:
        raise RuntimeError(f"of the files in {files[0].parent} so many bytes were read: {sizes}")
    return {"seconds": time.monotonic() - start, "cpu_seconds": sum(result["cpu_seconds"] for result in results)}


def files_of(folder):
    files = sorted(folder.iterdir())
    if len(files) != COUNT:
        raise RuntimeError(f"{folder} has {len(files)} files")
    return files


def filled(ctx, origin, jobs):
    """Bytes a second of reading them in order, cold."""
    with programs.Larder(ctx, origin) as larder:
        return TOTAL / ctx.theirs(lambda: load(ctx, files_of(larder.mount / "model"), jobs, "seq"))["seconds"]


def figures(ctx, jobs):
    """{name: figure} of the first process, cold, and of a second one."""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {KEY: f"{BYTES}x{COUNT}"})
    again = []

    def hot(files):
        return TOTAL / load(ctx, files, jobs)["seconds"]

    def cold():
        with programs.Larder(ctx, origin, spec=WAITS) as larder:
            files = files_of(larder.mount / "model")
            rate = TOTAL / ctx.ours(lambda: load(ctx, files, jobs))["seconds"]
            # An open that gave up waiting has its file read before that is sealed.
            programs.wait_until("all files to be sealed", lambda: len(larder.tier_files(BYTES)) == COUNT, 60)
            native = larder.tier_files(BYTES)
            hot(native)
            again.extend(rounds.run(AGAIN, lambda: hot(native), lambda: hot(files)))
        return rate

    try:
        with machine.BackedMemory(TOTAL + GIB):
            done = rounds.run(ctx.rounds, lambda: filled(ctx, origin, jobs), cold)
    finally:
        origin.stop()
    return {"cold": Figure.of_rounds(done, "MB/s", 1e6), "again": Figure.of_rounds(again, "GiB/s", GIB)}


def figure(ctx, name, jobs=1):
    if jobs not in ctx.models:
        ctx.models[jobs] = figures(ctx, jobs)
    return ctx.models[jobs][name]


def shared(ctx, name):
    return hots.worst_of(hots.JOBS, lambda jobs: figure(ctx, name, jobs))
