"""What two defaults cost: automatic syncs, and the second copies of Scratch."""

import concurrent.futures
import contextlib
import functools
import os
import statistics
import time
from collections.abc import Callable

import machine
import programs
import writes
from context import Context, op_rate
from restores import in_turns
from rounds import Figure
from writes import MIB

KEYS, HOT_BYTES = 100_000, 256 * MIB
LARGE_BYTES, SMALL_FILES = 256 * MIB, 300


def reads_during_sync(ctx: Context) -> Figure:
    """An automatic sync of so many keys is due every 17 minutes at most, so the row requests the same listing."""
    with contextlib.ExitStack() as stack:
        store = programs.Origin(ctx, {"hot": HOT_BYTES, "d/f": f"10x{KEYS}"}, first_byte_ms=20)
        stack.callback(store.stop)
        larder = stack.enter_context(programs.Larder(ctx, store))
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(1))
        expected = ctx.sum_of(larder.mount / "hot")

        def alone() -> float:
            return float(op_rate(ctx.read(larder.mount / "hot", "--mode", "rand", "--seconds", 1.5)))

        def during() -> float:
            sync = pool.submit(larder.larder, "sync", "bench", "--instance", larder.name)
            rate = alone()
            if sync.done():
                raise RuntimeError("the sync has ended before the reads")
            sync.result()
            return rate

        alone()
        pairs = [in_turns(i, during, alone) for i in range(ctx.rounds)]
        if ctx.sum_of(larder.mount / "hot") != expected:
            raise RuntimeError("the syncs have changed the file")
        return Figure([ours / other for ours, other in pairs], [f"peak memory of the worker: {machine.peak_memory(larder.worker())} MiB"],
                      *(f"{statistics.median(side) / 1e3:.0f} k reads/s" for side in zip(*pairs, strict=True)))


def scratch_pass(ctx: Context, replicas: int) -> tuple[float, int]:
    """Seconds, and the peak memory of a worker. With 0 @replicas, the field is unset."""
    with writes.writable_nodes(ctx, 3, mode="Scratch", replicas=replicas, tier="2Gi") as c:
        root = c.nodes[0].mount
        writes.write_file(root / "first", MIB)
        seconds = writes.write_file(root / "large", LARGE_BYTES)
        os.sync()
        began = time.monotonic()
        for i in range(SMALL_FILES):
            (root / f"small-{i}").write_bytes(writes.BLOCK[:4096])
        seconds += time.monotonic() - began
        writes.check_file(c.nodes[1].mount / "large", LARGE_BYTES)
        return seconds, max(machine.peak_memory(node.worker_pid()) for node in c.nodes)


def compare(ctx: Context, ours: Callable[[], tuple[float, int]], other: Callable[[], tuple[float, int]]) -> Figure:
    peaks = []

    def our_seconds() -> float:
        seconds, peak = ours()
        peaks.append(peak)
        return seconds

    pairs = [in_turns(i, our_seconds, lambda: other()[0]) for i in range(ctx.rounds)]
    return Figure([theirs / own for own, theirs in pairs], [f"peak memory of a worker: {max(peaks)} MiB"],
                  *(f"{statistics.median(side):.2f} s" for side in zip(*pairs, strict=True)))


def scratch_default(ctx: Context) -> Figure:
    return compare(ctx, functools.partial(scratch_pass, ctx, 0), functools.partial(scratch_pass, ctx, 2))


def scratch_single(ctx: Context) -> Figure:
    with writes.released_context(ctx) as released:
        return compare(ctx, functools.partial(scratch_pass, ctx, 1), functools.partial(scratch_pass, released, 1))


def register(row: Callable[..., Callable[[Callable[[Context], Figure]], object]]) -> None:
    row("sync-hot", "hot random 4 KiB reads during a sync of 100,000 keys, store 20 ms away", "without a sync", 0.9, 1)(reads_during_sync)
    row("scratch-default", "256 MiB and 300 files of 4 KiB into Scratch on three nodes, `replicas` unset", "`replicas: 2`", 0.95, 1)(
        scratch_default)
    row("scratch-single", "the same with `replicas: 1`", "release 0.6.0", 0.95, 1)(scratch_single)
