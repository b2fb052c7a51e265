"""First reads of large files, with defaults and with volume.directReads, beside s5cmd.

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
import programs
import tls
from context import GIB, Context
from rounds import Figure

MIB = 1 << 20
DIRECT = "  volume: {directReads: true}\n"
Result = TypeVar("Result")
Register = Callable[..., Callable[[Callable[[Context], Figure]], object]]


@dataclasses.dataclass(frozen=True)
class Workload:
    size: int
    delay_ms: int | None  # None: the TLS store


TLS = Workload(GIB, None)
FAR = Workload(GIB, 100)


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
    objects = {"large/f": f"{work.size}x1"}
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
        reader = sum(ctx.read(path)["cpu_seconds"] for path in files)
        result = tls.Pass(time.monotonic() - began, reader + machine.cpu_seconds(worker) - before)
        tls.verify(ctx, store, larder.mount)
    return result


@functools.cache
def passes(ctx: Context, work: Workload) -> dict[str, list[tls.Pass]]:
    with store_of(ctx, work) as store:
        sides = {"default": lambda: mount_pass(ctx, store, work),
                 "direct": lambda: mount_pass(ctx, store, work, DIRECT),
                 "s5cmd": lambda: tls.s5cmd_pass(ctx, store, "*", *tls.S5CMD_LARGE)}
        return take_turns(ctx.rounds, sides)


def speed(work: Workload, side: str, baseline: str, ctx: Context) -> Figure:
    ours, theirs = ([work.size / 1e6 / one.seconds for one in passes(ctx, work)[name]] for name in (side, baseline))
    return ratios(ours, theirs, "MB/s")


def register(row: Register) -> None:
    for name, title, work, floor, target in (("tls-large", "cold over TLS: one file of 1 GiB", TLS, 0.9, 1.1),
                                             ("cold-100ms", "cold: one file of 1 GiB, 100 ms away", FAR, 0.8, 1)):
        for side, suffix, remark in ("default", "", ""), ("direct", "-direct", ", with directReads"):
            row(name + suffix, title + remark, "s5cmd to the same disk, 16 parts of 16 MiB at once", floor, target)(
                functools.partial(speed, work, side, "s5cmd"))
