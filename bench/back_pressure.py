"""What writers that wait for staging space cost the other users of their mount."""
import concurrent.futures
import contextlib
import pathlib
import statistics
import time

import machine
import writes
from context import Context
from rounds import Figure
from writes import BLOCK, MIB

WRITERS = 200
BUFFERED = 13  # so many writes wait in memory, and the others in files
QUOTA_MIB = 256
FILLERS = 16


def read_seconds(path: pathlib.Path) -> float:
    """The mean of reads for two seconds, in which the kernel also has to look the name up again."""
    began, count = time.monotonic(), 0
    while time.monotonic() < began + 2:
        if path.read_bytes() != BLOCK[:4096]:
            raise RuntimeError(f"wrong bytes in {path}")
        count += 1
    return (time.monotonic() - began) / count


def one_round(ctx: Context) -> tuple[float, float, int]:
    """Seconds for a read beside the writers and on the idle mount, and the worker's peak memory."""
    with writes.writable_nodes(ctx, 1, replicas=1, extra=f"  cache: {{quota: {QUOTA_MIB}Mi}}\n") as c, contextlib.ExitStack() as stack:
        node = c.nodes[0]
        (node.mount / "read").write_bytes(BLOCK[:4096])
        node.cli("flush", "data", check=0)
        idle = read_seconds(node.mount / "read")
        files = [stack.enter_context(open(node.mount / str(n), "wb", 0)) for n in range(WRITERS)]
        c.origin.fault(match="PUT ", status=503, code="SlowDown")
        for n in range(FILLERS):  # one large file would be moved to the store while it is written
            (node.mount / f"filler-{n}").write_bytes(bytes((QUOTA_MIB * MIB - MIB // 2) // FILLERS))
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(WRITERS))
        stack.callback(c.origin.heal)
        waiting = [pool.submit(f.write, BLOCK) for f in files]
        while len(list(node.state.glob("waiting-writes/*"))) < WRITERS - BUFFERED and not any(w.done() for w in waiting):
            time.sleep(0.05)
        busy = read_seconds(node.mount / "read")
        if early := [w.result() for w in waiting if w.done()]:
            raise RuntimeError(f"{len(early)} writers did not wait")
        c.origin.heal()
        if any(w.result() != MIB for w in waiting):
            raise RuntimeError("a write was short")
        return busy, idle, machine.peak_memory(node.worker_pid())


def read_beside_writers(ctx: Context) -> Figure:
    busy, idle, memory = zip(*(one_round(ctx) for _ in range(ctx.rounds)), strict=True)
    return Figure([b / i for b, i in zip(busy, idle, strict=True)], [f"peak memory of the worker: {max(memory)} MiB"],
                  *(f"{statistics.median(side) * 1e6:.0f} µs" for side in (busy, idle)))
