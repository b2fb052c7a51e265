"""The benchmark rows: what each measures, and the floor and target of its figure."""

import collections

import default_costs
import far
import fast_writes
import gateway
import hots
import jobs
import kv_blocks
import machine
import patterns
import programs
import reading
import registry
import restores
import versus
import writable_jobs
from context import COLD, GIB, byte_rate
from rounds import Figure

MIB = 1 << 20
READERS = 64

Row = collections.namedtuple("Row", "name title against unit must goal more_is_better run")
ROWS = []


def row(name, title, against, must, goal, more_is_better=True, unit=""):
    """Registers a row; rows run in this order. @must is the floor and @goal the target. Without them the figure is only shown."""

    def register(run):
        ROWS.append(Row(name, title, against, unit, must, goal, more_is_better, run))
        return run

    return register


@row("hot-seq", "hot: sequential 1 MiB reads", "native ext4", 0.85, 1.0)
def hot_seq(ctx):
    return hots.figure(ctx, ctx.hot_files, ("--mode", "seq"), byte_rate, "GiB/s", GIB)


row("cold-columns", "2 of 100 Parquet columns in chunks of 64 KiB, by pyarrow: bytes moved", "bytes needed", 5, 2, False)(
    patterns.parquet_columns)


@row("s3-4k", "warm signed GETs of 4 KiB, 64 connections", "MinIO", 1.5, 5)
def s3_4k(ctx):
    return gateway.small(ctx, 4 << 10)


fast_writes.register(row)
kv_blocks.register(row)
far.register(row)
jobs.register(row)
reading.register(row)
registry.register(row)
versus.register(row)
writable_jobs.register(row)
restores.register(row)
default_costs.register(row)


@row("memory-serving", "larder-node memory, peak during the run", "", 256, 128, False, "MiB")
def memory_serving(ctx):
    """By itself it serves a cold file to many readers; after other rows it tells their peak."""
    if not ctx.peak_node:
        with programs.Larder(ctx, ctx.store(COLD)) as larder:
            ctx.ours(lambda: ctx.read(larder.mount / COLD, "--jobs", READERS))
        ctx.peak_node = ctx.watch.take_peaks().get("larder-node", 0)
    return Figure([ctx.peak_node / MIB], [f"sampled every {machine.Watch.PERIOD_S * 1e3:.0f} ms"])
