"""What reads cost in disk bytes, memory, CPU time and waits for the store, above all on kernels without FUSE passthrough."""

import contextlib
import os
import pathlib
import random
import subprocess
import time
from collections.abc import Iterator

import machine
import programs
from context import GIB, Context, forget
from first_reads import MIB, Register
from rounds import Figure

ROW_BYTES, DELAY_MS = 4096, 30


@contextlib.contextmanager
def mounted(ctx: Context, size: int, *options: str, delay_ms: int = 0) -> Iterator[programs.Larder]:
    origin = programs.Origin(ctx, {"large": size}, first_byte_ms=delay_ms)
    try:
        with programs.Larder(ctx, origin, *options) as larder:
            yield larder
    finally:
        origin.stop()


@contextlib.contextmanager
def loaded(ctx: Context) -> Iterator[programs.Larder]:
    with mounted(ctx, GIB, "--without", "passthrough") as larder:
        larder.larder("load", "bench", "--instance", larder.name)
        yield larder


def forget_both_copies(larder: programs.Larder) -> None:
    forget(larder.tier_file(GIB))
    with open(larder.mount / "large", "rb") as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def resident_bytes(*paths: pathlib.Path) -> int:
    return sum(map(int, subprocess.check_output(["fincore", "--bytes", "--noheadings", "--output", "RES", *paths]).split()))


def proc_number(path: str, name: str) -> int:
    return int(machine.read(path).partition(f"\n{name}:")[2].split()[0])


def random_reads(ctx: Context) -> Figure:
    """The file is opened for each read."""
    def once(seed: int, count: int = 3000) -> float:
        forget_both_copies(larder)
        io = f"/proc/{larder.worker()}/io"
        before = proc_number(io, "read_bytes")
        for offset in random.Random(seed).sample(range(0, GIB, ROW_BYTES), count):
            with open(larder.mount / "large", "rb", buffering=0) as f:
                os.pread(f.fileno(), ROW_BYTES, offset)
        return (proc_number(io, "read_bytes") - before) / (count * ROW_BYTES)

    with loaded(ctx) as larder:
        return Figure(map(once, range(ctx.rounds)))


def mapping_memory(ctx: Context) -> Figure:
    """After a pass over a mapped GiB that is on the cache disk and not in memory."""
    def once(larder: programs.Larder) -> float:
        forget_both_copies(larder)
        ctx.read(larder.mount / "large", "--mode", "mmapseq")
        return resident_bytes(larder.mount / "large", larder.tier_file(GIB)) / GIB

    with machine.BackedMemory(3 * GIB), loaded(ctx) as larder:
        return Figure(once(larder) for _ in range(ctx.rounds))


def memory_after_seal(ctx: Context) -> Figure:
    """Of the whole machine, because opening the mounted file again would drop its pages."""
    def once() -> float:
        with mounted(ctx, GIB) as larder:
            before = proc_number("/proc/meminfo", "Cached")
            ctx.read(larder.mount / "large")
            larder.wait_sealed(GIB)
            time.sleep(0.5)
            return (proc_number("/proc/meminfo", "Cached") - before) * 1024 / GIB
    return Figure(once() for _ in range(ctx.rounds))


def shuffled_rows(ctx: Context) -> Figure:
    """A read counts if it takes half of the store's delay."""
    def once(seed: int, size: int = 256 * MIB) -> int:
        waits = 0
        with mounted(ctx, size, delay_ms=DELAY_MS) as larder, open(larder.mount / "large", "rb", buffering=0) as f:
            for offset in random.Random(seed).sample(range(0, size, ROW_BYTES), 1500):
                began = time.monotonic()
                os.pread(f.fileno(), ROW_BYTES, offset)
                waits += time.monotonic() - began >= DELAY_MS / 2000
        return waits
    return Figure(map(once, range(ctx.rounds)))


def register(row: Register) -> None:
    row("daemon-rand4k", "without passthrough: disk bytes of random 4 KiB reads", "the bytes read", 4, 1, False)(random_reads)
    row("daemon-mmap-memory", "without passthrough: page cache for a mapped GiB", "", 1.15, 1, False, "GiB")(mapping_memory)
    row("memory-sealed", "page cache after a cold GiB is sealed", "", 1.1, 1, False, "GiB")(memory_after_seal)
    row("shuffle-rows", "1,500 random rows of a cold 256 MiB file: waits for the store", "", 150, 50, False)(shuffled_rows)
