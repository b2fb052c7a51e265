"""What staged data costs in space while it is overwritten, and in the master's time while it lies still."""
import concurrent.futures
import contextlib
import os
import pathlib
import random
import statistics
import time
from typing import Any

import back_pressure
import fast_writes
import kv_blocks
import machine
import progress
import unattended
import writes
from context import Context
from rounds import Figure
from writes import BLOCK, MIB

FILE_BYTES, PIECE = 256 * MIB, 128 << 10
STAGED_FILES, WRITERS = 200_000, 32
SECONDS = 10


def staged_bytes(tier: pathlib.Path) -> int:
    total = 0
    for path in tier.glob("larder/staging/*/*"):
        with contextlib.suppress(FileNotFoundError):
            total += path.stat().st_size
    return total


def overwritten_space(ctx: Context) -> Figure:
    """Each round overwrites as many random pieces as the file has, and samples the disk every 20 ms."""
    rng, peaks = random.Random(1), []
    with writes.writable_nodes(ctx, 1, replicas=1, mode="Scratch") as c, concurrent.futures.ThreadPoolExecutor(1) as pool:
        node = c.nodes[0]
        writes.write_file(node.mount / "table", FILE_BYTES)
        with open(node.mount / "table", "r+b", 0) as f:
            def overwrite() -> None:
                for _ in range(FILE_BYTES // PIECE):
                    os.pwrite(f.fileno(), BLOCK[:PIECE], rng.randrange(0, FILE_BYTES, PIECE))
            for _ in range(ctx.rounds):
                writer, peak = pool.submit(overwrite), 0
                while concurrent.futures.wait([writer], 0.02).not_done:
                    peak = max(peak, staged_bytes(node.tier))
                writer.result()
                peaks.append(peak / FILE_BYTES)
        return Figure(peaks, [f"peak memory of the worker: {machine.peak_memory(node.worker_pid())} MiB"])


def master_seconds(cluster: Any) -> float:
    """By the process's CPU clock, since /proc counts only in steps of 10 ms."""
    (master,) = cluster.group.masters.values()
    return time.clock_gettime(~master.process.pid << 3 | 2)


def trickle(cluster: Any) -> float:
    """The master's CPU seconds for each of the small writes that come a second apart."""
    before = master_seconds(cluster)
    for _ in range(SECONDS):
        (cluster.nodes[0].mount / "heartbeat").write_bytes(b"x")
        time.sleep(1)
    return (master_seconds(cluster) - before) / SECONDS


def fill(directory: pathlib.Path) -> None:
    directory.mkdir()
    for number in range(STAGED_FILES // WRITERS):
        (directory / str(number)).write_bytes(b"x")


def master_cpu(ctx: Context) -> Figure:
    """Each side begins with a round that is not counted, in which earlier work ends."""
    with writes.writable_nodes(ctx, 1, replicas=1, mode="Scratch") as c, concurrent.futures.ThreadPoolExecutor(WRITERS) as pool:
        node = c.nodes[0]
        _, *empty = (trickle(c) for _ in range(ctx.rounds + 1))
        list(pool.map(fill, (node.mount / str(writer) for writer in range(WRITERS))))
        _, *full = (trickle(c) for _ in range(ctx.rounds + 1))
        return Figure([f / e for f, e in zip(full, empty, strict=True)],
                      [f"peak memory of the worker: {machine.peak_memory(node.worker_pid())} MiB"],
                      *(f"{statistics.median(side) * 1e3:.1f} ms" for side in (full, empty)))


def register(row: Any) -> None:
    progress.register(row)
    fast_writes.register(row)
    kv_blocks.register(row)
    unattended.register(row)
    row("write-waiting", "time of a cached read while 200 writers wait for room", "on the idle mount", 3, 1.2, False, "x")(
        back_pressure.read_beside_writers)
    row("write-overwrite", "most staged bytes while a Scratch file is overwritten in place", "its size", 2, 1.3, False, "x", by_name=True)(
        overwritten_space)
    row("write-master-cpu", "the master's CPU for a write a second beside 200,000 staged files", "beside none", 1.2, 1, False, "x",
        by_name=True)(master_cpu)
