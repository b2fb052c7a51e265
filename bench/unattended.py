"""Writes beyond the staging space, and beside a node whose disk hangs."""
import concurrent.futures
import functools
import os
import statistics
import subprocess
import time
from typing import Any, NamedTuple

import machine
import writes
from context import Context
from rounds import Figure
from writes import BLOCK, MIB

NODES, RANKS, STAGING_MIB = 2, 4, 128
STORE_RATE = "100000000"
FILES = 200


class HungRound(NamedTuple):
    longest_close: float
    hung_seconds: float
    off_seconds: float
    memory: int


def peak_memory(nodes: list[Any]) -> int:
    return max(machine.peak_memory(node.worker_pid()) for node in nodes)


def large_checkpoint(ctx: Context) -> Figure:
    """Until the store has it."""
    size, pairs = 4 * NODES * STAGING_MIB * MIB, []
    with writes.writable_nodes(ctx, NODES, "--rate", STORE_RATE, tier=f"{STAGING_MIB}Mi") as c, writes.directory(ctx) as folder:
        writes.write_file(folder / "file", size)
        for step in range(ctx.rounds):
            paths = [c.nodes[rank % NODES].mount / f"{step}-{rank}" for rank in range(RANKS)]
            os.sync()
            began = time.monotonic()
            with concurrent.futures.ThreadPoolExecutor(RANKS) as pool:
                list(pool.map(functools.partial(writes.write_file, size=size // RANKS), paths))
            c.nodes[0].cli("flush", "data", check=0, timeout=300)
            ours = time.monotonic() - began
            for path in paths:
                writes.check_file(c.bucket / path.name, size // RANKS)
            pairs.append((ours, writes.s5cmd_seconds(c.origin.endpoint, folder / "file", "bucket")))
        return writes.figure(pairs, size / 1e6, "MB/s", peak_memory(c.nodes))


def spill_cost(ctx: Context) -> Figure:
    size, ratios = 10 * STAGING_MIB * MIB, []
    with writes.writable_nodes(ctx, NODES, tier=f"{STAGING_MIB}Mi") as c:
        for step in range(ctx.rounds):
            c.origin.reset()
            writes.write_file(c.nodes[0].mount / str(step), size)
            c.nodes[0].cli("flush", "data", check=0, timeout=300)
            stats = c.origin.stats()
            ratios.append((stats["uploaded"] + stats["copied"]) / size)
            writes.check_file(c.bucket / str(step), size)
        return Figure(ratios, [f"peak memory of the worker: {peak_memory(c.nodes)} MiB"],
                      f"{statistics.median(ratios) * size / MIB:.0f} MiB", f"{size // MIB} MiB")


def save_files(node: Any, name: str, count: int) -> list[float]:
    """The seconds for each file. They are deleted afterwards."""
    seconds = []
    for index in range(count):
        began = time.monotonic()
        (node.mount / f"{name}-{index}").write_bytes(BLOCK)
        seconds.append(time.monotonic() - began)
    for index in range(count):
        writes.check_file(node.mount / f"{name}-{index}", MIB)
    node.cli("flush", "data", check=0, timeout=300)
    return seconds


def hung_round(ctx: Context) -> HungRound:
    with writes.writable_nodes(ctx, 3, tier="256Mi", disks=True) as c:
        writer, _, sick = c.nodes
        save_files(writer, "healthy", FILES // 10)
        subprocess.run(["fsfreeze", "-f", sick.tier], check=True)
        try:
            first, later = save_files(writer, "first", FILES // 10), save_files(writer, "later", FILES)
        finally:
            subprocess.run(["fsfreeze", "-u", sick.tier], check=True)
        c.crash(sick)
        save_files(writer, "crashed", FILES // 10)
        return HungRound(max(first + later), sum(later), sum(save_files(writer, "off", FILES)), peak_memory(c.nodes[:2]))


@functools.cache
def hung_rounds(ctx: Context) -> list[HungRound]:
    return [hung_round(ctx) for _ in range(ctx.rounds)]


def hung_close(ctx: Context) -> Figure:
    return Figure(r.longest_close for r in hung_rounds(ctx))


def hung_rate(ctx: Context) -> Figure:
    rounds = hung_rounds(ctx)
    return writes.figure([(r.hung_seconds, r.off_seconds) for r in rounds], FILES * MIB / 1e6, "MB/s", max(r.memory for r in rounds))


def register(row: Any) -> None:
    row("write-beyond-staging", "a checkpoint of four times the staging space, into a store of 100 MB/s", "s5cmd", 0.6, 0.9,
        by_name=True)(large_checkpoint)
    row("write-spill-cost", "bytes sent and copied for a file of ten times the staging space", "its size", 2.1, 1, False, "x",
        by_name=True)(spill_cost)
    row("write-hung-close", "longest save of 1 MiB beside a node whose disk hangs", "", 10, 2, False, "s", by_name=True)(hung_close)
    row("write-hung-rate", "the rate of such saves from then on", "with that node off", 0.8, 1, by_name=True)(hung_rate)
