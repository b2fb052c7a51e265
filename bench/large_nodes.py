"""What carries over to large nodes: CPU time per byte, bytes in flight, and the spread of work over threads."""

import concurrent.futures
import json
from collections.abc import Callable

import programs
import tls
from context import GIB, Context
from rounds import Figure

MIB = 1 << 20
READERS = 16


def in_flight(ctx: Context) -> Figure:
    """The store counts the bytes of the responses that it has been asked for and has not finished."""
    def one_round() -> float:
        origin = programs.Origin(ctx, {"large": str(64 * GIB)}, first_byte_ms=2000)
        try:
            with programs.Larder(ctx, origin, "--memory", "2Gi") as larder:
                ctx.read(larder.mount / "large", "--bytes", 3 * GIB)
                return float(json.loads(origin.control("stats", "GET"))["inflight_bytes_max"]) / MIB
        finally:
            origin.stop()

    ctx.drop_hot()
    return Figure([one_round() for _ in range(ctx.rounds)])


def thread_share(ctx: Context) -> Figure:
    size, shares, busiest = 64 * MIB, [], set()
    with tls.tls_store(ctx, {"large/f": f"{size}x{READERS}"}, READERS * size) as store:
        for _ in range(ctx.rounds):
            with tls.trusting(programs.Larder(ctx, store, "--cpus", "64"), store) as larder:
                worker = larder.worker()
                before = tls.thread_seconds(worker)
                with concurrent.futures.ThreadPoolExecutor(READERS) as pool:
                    list(pool.map(ctx.read, (larder.mount / "large").iterdir()))
                used = {thread: now - before.get(thread, 0) for thread, now in tls.thread_seconds(worker).items()}
                tls.verify(ctx, store, larder.mount)
            shares.append(100 * max(used.values()) / sum(used.values()))
            busiest.add(max(used, key=used.__getitem__)[1])
    return Figure(shares, ["busiest thread: " + ", ".join(sorted(busiest))])


def register(row: Callable[..., Callable[[Callable[[Context], Figure]], object]]) -> None:
    row("in-flight", "one reader of a large file, store 2 s away, `--memory 2Gi`: bytes in flight", "", 750, 1536,
        unit="MiB")(in_flight)
    row("thread-share", "configured for 64 CPUs, 16 cold readers over TLS: the busiest thread's share of the worker's CPU time", "",
        20, 8, False, "%")(thread_share)
