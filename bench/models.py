"""A model in several files, each mapped and gone through from its beginning to its end, as loaders of safetensors do."""

import time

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


def load(ctx, files, mode="mmapseq"):
    """Seconds and CPU seconds of going through all files, one after the other."""
    start = time.monotonic()
    results = [ctx.read(path, "--mode", mode, "--block", TENSOR if mode == "mmapseq" else 1 << 20) for path in files]
    if sum(result["bytes"] for result in results) != TOTAL:
        raise RuntimeError("a file was shorter than it is")
    return {"seconds": time.monotonic() - start, "cpu_seconds": sum(result["cpu_seconds"] for result in results)}


def files_of(folder):
    files = sorted(folder.iterdir())
    if len(files) != COUNT:
        raise RuntimeError(f"{folder} has {len(files)} files")
    return files


def filled(ctx, origin):
    """Bytes a second of reading them in order, cold."""
    with programs.Larder(ctx, origin) as larder:
        return TOTAL / ctx.theirs(lambda: load(ctx, files_of(larder.mount / "model"), "seq"))["seconds"]


def figures(ctx):
    """(the first process, cold; a second one)"""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {KEY: f"{BYTES}x{COUNT}"})
    again = []

    def cold():
        with programs.Larder(ctx, origin, spec=WAITS) as larder:
            files = files_of(larder.mount / "model")
            rate = TOTAL / ctx.ours(lambda: load(ctx, files))["seconds"]
            native = larder.tier_files(BYTES)
            load(ctx, native)
            again.extend(rounds.run(AGAIN, lambda: TOTAL / load(ctx, native)["seconds"], lambda: TOTAL / load(ctx, files)["seconds"]))
        return rate

    try:
        with machine.BackedMemory(TOTAL + GIB):
            done = rounds.run(ctx.rounds, lambda: filled(ctx, origin), cold)
    finally:
        origin.stop()
    return Figure.of_rounds(done, "MB/s", 1e6), Figure.of_rounds(again, "GiB/s", GIB)


def cold(ctx):
    ctx.models = ctx.models or figures(ctx)
    return ctx.models[0]


def again(ctx):
    ctx.models = ctx.models or figures(ctx)
    return ctx.models[1]
