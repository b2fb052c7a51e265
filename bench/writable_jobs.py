"""A writable Dataset beside the last release, the AWS CRT, and a read-only Dataset."""

import collections
import functools
import os
import pathlib
import subprocess
import time

import far
import jobs
import machine
import programs
import reading
import versus
import writes
from context import GIB, Context
from rounds import Figure
from turns import Register, ratios, take_turns

SLOWED_LAYERS = 6
CRT = "awscrt==0.38.3"


def timed_save(ctx: Context, origin: programs.Origin, run: far.Client, layers: int, *options: str) -> tuple[float, float]:
    """MB/s until `torch.save` returns, and until the store has the file."""
    os.sync()
    with programs.Larder(ctx, origin, *options, spec=writes.WRITE_BACK) as larder:
        path = larder.mount / "saved.pt"
        seconds = run("torch_save", path, layers)[0]
        returned, megabytes = time.monotonic(), path.stat().st_size / 1e6
        os.getxattr(path, "user.larder.flush")
        until_stored = seconds + time.monotonic() - returned
        path.unlink()
        writes.flush(larder)
    return megabytes / seconds, megabytes / until_stored


def save_beside_release(ctx: Context) -> Figure:
    with (far.store(ctx, 1, {}) as (origin, _), far.clients(origin) as run, writes.released_context(ctx) as released,
          machine.BackedMemory(6 * GIB)):
        rates = take_turns(ctx.rounds, {"ours": lambda: timed_save(ctx, origin, run, jobs.LAYERS)[0],
                                        "release": lambda: timed_save(released, origin, run, jobs.LAYERS)[0]})
    return ratios(rates["ours"], rates["release"], "MB/s")


def busiest_thread(ctx: Context) -> Figure:
    def save() -> tuple[float, str]:
        with programs.Larder(ctx, origin, "--cpus", "64", spec=writes.WRITE_BACK) as larder:
            path = larder.mount / "saved.pt"
            with reading.thread_seconds(larder.worker()) as seconds:
                run("torch_save", path, jobs.LAYERS)
                os.getxattr(path, "user.larder.flush")
            ((name, most),) = collections.Counter(seconds).most_common(1)
            gigabytes = path.stat().st_size / 1e9
            path.unlink()
            writes.flush(larder)
        return most / gigabytes, name.split()[0]

    with far.store(ctx, 1, {}) as (origin, _), far.clients(origin) as run, machine.BackedMemory(6 * GIB):
        threads = [save() for _ in range(ctx.rounds)]
    return Figure((seconds for seconds, _ in threads), sorted({name for _, name in threads}))


def stored_beside_crt(ctx: Context) -> Figure:
    def crt() -> float:
        words: list[str | pathlib.Path] = [python, "-I", pathlib.Path(__file__).with_name("crt_upload.py"), finished, origin.address,
                                           programs.BUCKET]
        seconds = float(subprocess.check_output(words, env=far.environment(origin), text=True))
        (bucket / finished.name).unlink()
        return finished.stat().st_size / 1e6 / seconds

    python = programs.python_with(CRT)
    with far.store(ctx, far.SLOWDOWN, {}) as (origin, bucket), far.clients(origin) as run, machine.BackedMemory(4 * GIB):
        finished = bucket.parent / "finished.pt"
        run("torch_save", finished, SLOWED_LAYERS)
        rates = take_turns(ctx.rounds, {"ours": lambda: timed_save(ctx, origin, run, SLOWED_LAYERS, *far.LARGE_NODE)[1], "crt": crt})
    return ratios(rates["ours"], rates["crt"], "MB/s")


def streamer_beside_read_only(ctx: Context) -> Figure:
    def load(spec: str) -> float:
        os.sync()
        with programs.Larder(ctx, origin, spec=spec) as larder:
            seconds, checksum = run("streamer", *(larder.mount / path.name for path in shards))
        if checksum != expected:
            raise RuntimeError("the streamer has read wrong tensors")
        return jobs.megabytes(bucket) / seconds

    with far.store(ctx, 1, {}) as (origin, bucket), far.clients(origin) as run, machine.BackedMemory(6 * GIB):
        run("save", bucket, jobs.LAYERS)
        shards = sorted(bucket.glob("*.safetensors"))
        expected = run("streamer", *shards)[1]
        rates = take_turns(ctx.rounds, {side: functools.partial(load, spec) for side, spec in versus.SPECS.items()})
    return ratios(rates["writable"], rates["listed"], "MB/s")


def files_beside_read_only(key: str, ctx: Context) -> Figure:
    ours, theirs = ([one[key] for one in versus.measure(ctx, versus.READS)[side]] for side in ("writable", "listed"))
    return ratios(ours, theirs, "files/s")


def register(row: Register) -> None:
    row("writable-save", "`torch.save` until it returns", "release 0.6.0", 1.25, 1.8)(save_beside_release)
    row("writable-thread", "`torch.save` until stored with `--cpus 64`: the worker's busiest thread", "", 0.25, 0.08, False, "s/GB")(
        busiest_thread)
    row("writable-stored", f"`torch.save` until stored, far store slowed {far.SLOWDOWN} times", "the AWS CRT with a finished file", 0.8, 1)(
        stored_beside_crt)
    row("writable-streamer", "The streamer on a writable mount, cold", "a read-only one", 0.9, 1)(streamer_beside_read_only)
    for key, title, floor in ("small", "First", 0.85), ("small-again", "Second", 0.5):
        row(f"writable-{key}", f"{title} epoch on a writable mount", "a read-only one", floor, 1)(
            functools.partial(files_beside_read_only, key))
