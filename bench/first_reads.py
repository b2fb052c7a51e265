"""First reads of large files, with defaults and with volume.directReads, beside s5cmd and the last release.

The rows of one workload share its passes. In each round every side has one pass, and the sides take turns at going first.
"""

import contextlib
import dataclasses
import functools
import os
import pathlib
import shutil
import statistics
import time
from collections.abc import Callable, Iterator, Mapping
from typing import TypeVar

import machine
import peers
import programs
import tls
import writes
from context import GIB, Context
from rounds import Figure

MIB = 1 << 20
RELEASE = "88e1644"
DIRECT = "  volume: {directReads: true}\n"
Result = TypeVar("Result")
Register = Callable[..., Callable[[Callable[[Context], Figure]], object]]


@dataclasses.dataclass(frozen=True)
class Workload:
    files: int
    size: int  # of all files
    delay_ms: int | None  # None: the TLS store
    sides: tuple[str, ...]
    options: tuple[str, ...] = ()  # of larder-reader


TLS = Workload(1, GIB, None, ("default", "direct", "s5cmd", "release"))
NEAR = Workload(1, GIB, 20, ("default", "direct", "release"))
FAR = Workload(1, GIB, 100, ("default", "direct", "s5cmd"))
SHARDS = Workload(8, 512 * MIB, 20, ("default", "direct", "release"))
SMALL_READS = Workload(1, 256 * MIB, 20, ("default", "direct", "release"), ("--block", "8192"))
MAPPED = Workload(1, 256 * MIB, 20, ("default", "release"), ("--mode", "mmapseq"))


def take_turns(rounds: int, sides: Mapping[str, Callable[[], Result]]) -> dict[str, list[Result]]:
    names = list(sides)
    results: dict[str, list[Result]] = {name: [] for name in names}
    for number in range(rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            results[name].append(sides[name]())
    return results


def ratios(ours: list[float], theirs: list[float], unit: str) -> Figure:
    medians = (f"{statistics.median(side):.4g} {unit}" for side in (ours, theirs))
    return Figure([own / other for own, other in zip(ours, theirs, strict=True)], [], *medians)


@contextlib.contextmanager
def store_of(ctx: Context, work: Workload) -> Iterator[tls.Store]:
    objects = {"large/f": f"{work.size // work.files}x{work.files}"}
    if work.delay_ms is None:
        with tls.tls_store(ctx, objects, work.size) as store:
            yield store
        return
    ctx.drop_hot()
    origin = programs.Origin(ctx, objects, connection_rate=tls.CONNECTION_RATE, first_byte_ms=work.delay_ms)
    try:
        with machine.BackedMemory(3 * work.size):
            yield tls.Store(origin.url, pathlib.Path(os.devnull), tls.SYSTEM_BUNDLE, work.size)
    finally:
        origin.stop()
        shutil.rmtree(ctx.work / "tls", ignore_errors=True)  # s5cmd's target


def mount_pass(ctx: Context, store: tls.Store, work: Workload, spec: str = "") -> tls.Pass:
    """Its CPU time is that of the worker and the reader."""
    larder = programs.Larder(ctx, store, spec=spec)
    os.sync()
    with tls.trusting(larder, store) if work.delay_ms is None else larder:
        files, worker = sorted((larder.mount / "large").iterdir()), [larder.worker()]
        before, began = machine.cpu_seconds(worker), time.monotonic()
        reader = sum(ctx.read(path, *work.options)["cpu_seconds"] for path in files)
        result = tls.Pass(time.monotonic() - began, reader + machine.cpu_seconds(worker) - before)
        tls.verify(ctx, store, larder.mount)
    return result


@functools.cache
def passes(ctx: Context, work: Workload) -> dict[str, list[tls.Pass]]:
    with writes.released_context(ctx, RELEASE) as released, store_of(ctx, work) as store:
        sides = {"default": lambda: mount_pass(ctx, store, work),
                 "direct": lambda: mount_pass(ctx, store, work, DIRECT),
                 "release": lambda: mount_pass(released, store, work),
                 "s5cmd": lambda: tls.s5cmd_pass(ctx, store, "*", *tls.S5CMD_LARGE)}
        return take_turns(ctx.rounds, {name: sides[name] for name in work.sides})


def speed(work: Workload, side: str, baseline: str, ctx: Context) -> Figure:
    ours, theirs = ([work.size / 1e6 / one.seconds for one in passes(ctx, work)[name]] for name in (side, baseline))
    return ratios(ours, theirs, "MB/s")


def cpu(work: Workload, side: str, baseline: str, ctx: Context) -> Figure:
    ours, theirs = ([one.cpu_seconds * GIB / work.size for one in passes(ctx, work)[name]] for name in (side, baseline))
    return ratios(ours, theirs, "s/GiB")


def small_files_from_peer(ctx: Context) -> Figure:
    def rate(side: Context) -> float:
        files = f"small/f:{tls.SMALL_BYTES}x{tls.SMALL_COUNT}"
        with peers.started(side, 2, "2Gi", files, peers.OWNER, "SmallFiles", cache=peers.POOL) as c:
            c.nodes[0].cli("load", "data", "--cluster")
            read = ctx.tool("larder-files", "--folder", c.nodes[0].mount, "--jobs", tls.READERS, "--seed", 1)
            return tls.SMALL_COUNT / float(read["seconds"])

    with writes.released_context(ctx, RELEASE) as released, machine.BackedMemory(2 * GIB):
        rates = take_turns(ctx.rounds, {"ours": lambda: rate(ctx), "release": lambda: rate(released)})
    return ratios(rates["ours"], rates["release"], "files/s")


def register(row: Register) -> None:
    row("peer-small-release", "shuffled 100 KiB files from a peer, 64 readers", f"release {RELEASE}", 1.1, 1.25)(small_files_from_peer)
    baselines = {"s5cmd": "s5cmd to the same disk, 16 parts of 16 MiB at once", "release": f"release {RELEASE}"}
    for name, title, measure, work, baseline, floor, target in [
        ("tls-large", "cold over TLS: one file of 1 GiB", speed, TLS, "s5cmd", 0.9, 1.1),
        ("tls-large-cpu", "cold over TLS: CPU time of worker and reader", cpu, TLS, "release", 0.8, 0.65),
        ("cold-20ms", "cold: one file of 1 GiB, 20 ms away", speed, NEAR, "release", 1.25, 1.6),
        ("cold-100ms", "cold: one file of 1 GiB, 100 ms away", speed, FAR, "s5cmd", 0.8, 1),
        ("cold-shards", "cold: eight files of 64 MiB in turn, 20 ms away", speed, SHARDS, "release", 1.5, 2),
        ("cold-8k", "cold: 256 MiB in reads of 8 KiB, 20 ms away", speed, SMALL_READS, "release", 0.95, 1),
        ("cold-mapped", "cold: 256 MiB by mmap, 20 ms away", speed, MAPPED, "release", 0.95, 1),
    ]:
        row(name, title, baselines[baseline], floor, target, measure is speed)(functools.partial(measure, work, "default", baseline))
        if "direct" in work.sides:
            bounds = (None, None) if work is SMALL_READS else (floor, target)  # what the setting costs the wrong reader
            row(f"{name}-direct", f"{title}, with directReads", baselines[baseline], *bounds, measure is speed)(
                functools.partial(measure, work, "direct", baseline))
