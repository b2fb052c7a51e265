"""Small files that are cached, opened, read and closed: a mount beside a folder of ext4."""

import contextlib
import shutil

import hots
import programs
import rounds
from rounds import Figure

KEY = "hot-small/f"


@contextlib.contextmanager
def both(ctx, count, size, profile, spec):
    """(a mount, a folder with the same files), all of them read once and so in the page cache."""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {KEY: f"{size}x{count}"})
    native = ctx.copies / "small"
    native.mkdir()
    try:
        ctx.tool("larder-files", "--url", f"{origin.url}/{programs.BUCKET}/{KEY}", "--count", count, "--out", native)
        with programs.Larder(ctx, origin, spec=f"  volume: {{profile: {profile}}}\n{spec}") as larder:
            sums = {ctx.tool("larder-files", "--folder", folder, "--crc")["sum"] for folder in (native, larder.mount)}
            if len(sums) != 1:
                raise RuntimeError("the mount shows other bytes than the folder")
            yield larder.mount, native
    finally:
        origin.stop()
        shutil.rmtree(native)


def rate(result, count, size):
    """Files a second."""
    if result["files"] != count or result["bytes"] != count * size:
        raise RuntimeError(f"{result['files']} files of {result['bytes']} bytes were read")
    return result["files"] / result["seconds"]


def figure(ctx, count, size, profile="SmallFiles", spec=""):
    with both(ctx, count, size, profile, spec) as (mounted, native):

        def ours(jobs):
            return rate(ctx.ours(lambda: ctx.tool("larder-files", "--folder", mounted, "--jobs", jobs)), count, size)

        def theirs(jobs):
            return rate(ctx.theirs(lambda: ctx.tool("larder-files", "--folder", native, "--jobs", jobs)), count, size)

        def measure(jobs):
            return Figure.of_rounds(rounds.run(ctx.rounds, lambda: theirs(jobs), lambda: ours(jobs)), "k files/s", 1e3)

        return hots.with_several(measure)
