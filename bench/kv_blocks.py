"""A Cache volume under the calls of vLLM's file system tier: Zipf-distributed blocks, stored and read on three nodes."""
import collections
import concurrent.futures
import contextlib
import dataclasses
import functools
import hashlib
import mmap
import multiprocessing
import os
import pathlib
import random
import statistics
import tempfile
import time
import types
from collections.abc import Callable, Iterator
from typing import Any

import machine
import other_mounts
import programs
import versus
import writes
from context import Context
from turns import take_turns
from rounds import Figure
from writes import MIB

NODES, WORKERS = 3, 6
QUOTA = 512 * MIB
SMALL, LARGE, LARGE_ONE_IN = 256 << 10, 4 * MIB, 16
FITTING = QUOTA * LARGE_ONE_IN // (LARGE + (LARGE_ONE_IN - 1) * SMALL)  # blocks
FIRST = FITTING * 3 // 4  # so many go into the empty volume
ZIPF_EXPONENT, REQUESTS = 0.9, 12_000


@dataclasses.dataclass
class Access:
    key: int
    began: float
    seconds: float
    is_hit: bool


def size_of(key: int) -> int:
    return LARGE if key % LARGE_ONE_IN == LARGE_ONE_IN - 1 else SMALL


def load(path: pathlib.Path, block: memoryview, mark: bytes) -> bool:
    try:
        fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
    except FileNotFoundError:
        return False
    try:
        if os.readv(fd, [block]) != len(block) or block[:len(mark)] != mark or block[-len(mark):] != mark:
            raise RuntimeError(f"wrong bytes in {path}")
    finally:
        os.close(fd)
    return True


def store(path: pathlib.Path, block: memoryview, mark: bytes) -> None:
    block[:len(mark)] = block[-len(mark):] = mark
    path.parent.mkdir(parents=True, exist_ok=True)
    temporary = path.with_suffix(f".{os.getpid()}")
    fd = os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_DIRECT, 0o644)
    try:
        if os.write(fd, block) != len(block):
            raise RuntimeError(f"a short write to {path}")
    finally:
        os.close(fd)
    temporary.replace(path)


def work(root: pathlib.Path, keys: list[int]) -> list[Access]:
    """Reads each block, or stores it after a miss."""
    buffer, accesses = memoryview(mmap.mmap(-1, LARGE)), []
    buffer[:] = os.urandom(LARGE)
    for key in keys:
        digest = hashlib.sha256(str(key).encode()).hexdigest()
        path, block, began = root / digest[0] / digest[1] / digest, buffer[:size_of(key)], time.monotonic()
        is_hit = path.exists() and load(path, block, digest.encode())
        if not is_hit:
            store(path, block, digest.encode())
        accesses.append(Access(key, began, time.monotonic() - began, is_hit))
    return accesses


def spread(mounts: list[pathlib.Path], keys: list[int], shift: int = 0) -> list[Access]:
    """In the order in which they began. With another @shift, each key goes to another node."""
    roots = [mounts[(worker + shift) % len(mounts)] / "kv" for worker in range(WORKERS)]
    with concurrent.futures.ProcessPoolExecutor(WORKERS, multiprocessing.get_context("fork")) as pool:  # so that they begin together
        parts = pool.map(work, roots, [keys[worker::WORKERS] for worker in range(WORKERS)])
        return sorted((access for part in parts for access in part), key=lambda access: access.began)


def rate(accesses: list[Access], are_hits: bool) -> float:
    if any(access.is_hit != are_hits for access in accesses):
        raise RuntimeError("a block was missing" if are_hits else "a new block existed")
    return len(accesses) / (max(a.began + a.seconds for a in accesses) - accesses[0].began)


def slowest_hundredth(accesses: list[Access]) -> float:
    return statistics.quantiles((access.seconds for access in accesses), n=100)[-1]


def lru_hits(accesses: list[Access]) -> Iterator[bool]:
    held: collections.OrderedDict[int, int] = collections.OrderedDict()
    used = 0
    for access in accesses:
        yield access.key in held
        used += size_of(access.key) - held.pop(access.key, 0)
        held[access.key] = size_of(access.key)
        while used > QUOTA:
            used -= held.popitem(last=False)[1]


def first_passes(mounts: list[pathlib.Path], are_shared: Callable[[], bool] = lambda: True) -> dict[str, float]:
    """The directories exist before the first block, as they do in a full volume."""
    for top in range(256):
        (mounts[0] / "kv" / f"{top >> 4:x}" / f"{top & 15:x}").mkdir(parents=True)
    os.sync()
    stores = spread(mounts, list(range(FIRST)))
    programs.wait_until("the uploads", are_shared, 300)
    return {"stores": rate(stores, False), "slowest": slowest_hundredth(stores), "reads": rate(spread(mounts, list(range(FIRST)), 1), True)}


def cache_volume(ctx: Context) -> Any:
    return writes.writable_nodes(ctx, NODES, mode="Cache", extra=f"  cache: {{quota: {QUOTA}}}\n")


def speeds_of_larder(ctx: Context) -> dict[str, float]:
    with cache_volume(ctx) as c:
        mounts = [node.mount for node in c.nodes]
        results = first_passes(mounts)
        spread(mounts, list(range(FIRST, 2 * FIRST)))
        stores = spread(mounts, list(range(2 * FIRST, 3 * FIRST)))
        return {**results, "evicting": rate(stores, False), "slowest evicting": slowest_hundredth(stores),
                "memory": max(machine.peak_memory(node.worker_pid()) for node in c.nodes)}


def speeds_of_scratch(ctx: Context) -> dict[str, float]:
    with writes.writable_nodes(ctx, NODES, mode="Scratch", replicas=0) as c:
        return first_passes([node.mount for node in c.nodes])


class WriteBackJuiceFS(other_mounts.WriteBackJuiceFS):
    def __init__(self, ctx: Context, store: Any, folder: pathlib.Path) -> None:
        super().__init__(ctx, store)
        self.name = f"JuiceFS-{folder.name}"
        self.folder, self.mount, self.cache = folder, folder / "mount", folder / "cache"


def speeds_of_juicefs(ctx: Context) -> dict[str, float]:
    """Other clients can read a block only after its upload, so the reads wait for that first."""
    with contextlib.ExitStack() as stack:
        minio = versus.Store(ctx, stack, versus.Workload("none", lambda path: path.mkdir(parents=True), (), ()), True)
        store = types.SimpleNamespace(url=f"http://127.0.0.1:{minio.port}", metadata=minio.metadata)
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
        clients = [stack.enter_context(WriteBackJuiceFS(ctx, store, folder / str(n))) for n in range(NODES)]
        return first_passes([client.mount for client in clients], lambda: all(client.has_uploaded() for client in clients))


@functools.cache
def speeds(ctx: Context) -> dict[str, list[dict[str, float]]]:
    sides = {"Larder": speeds_of_larder, "Scratch": speeds_of_scratch,
             **({"JuiceFS": speeds_of_juicefs} if other_mounts.is_installed("JuiceFS") else {})}
    return take_turns(ctx.rounds, {name: functools.partial(run, ctx) for name, run in sides.items()})


def compare(key: str, side: str, baseline: str, ctx: Context) -> Figure:
    if side == "JuiceFS":
        other_mounts.require(side)
    ours, theirs = [one[key] for one in speeds(ctx)["Larder"]], [one[baseline] for one in speeds(ctx)[side]]
    medians = [statistics.median(values) for values in (ours, theirs)]
    return Figure([a / b for a, b in zip(ours, theirs, strict=True)],
                  [f"peak memory of a worker: {max(one['memory'] for one in speeds(ctx)['Larder'])} MiB"],
                  *(f"{value * 1e3:.0f} ms" if baseline == "slowest" else f"{value:.0f} blocks/s" for value in medians))


def hit_ratios(ctx: Context, seed: int) -> tuple[float, float]:
    """Of Larder and of an exact LRU cache on the same accesses, in percent. The first third warms them."""
    keys = random.Random(seed).choices(range(3 * FITTING), [(rank + 1) ** -ZIPF_EXPONENT for rank in range(3 * FITTING)], k=REQUESTS)
    with cache_volume(ctx) as c:
        accesses = spread([node.mount for node in c.nodes], keys)
    ours, exact = [access.is_hit for access in accesses], list(lru_hits(accesses))
    return 100 * statistics.mean(ours[REQUESTS // 3:]), 100 * statistics.mean(exact[REQUESTS // 3:])


def hit_ratio(ctx: Context) -> Figure:
    ours, exact = zip(*(hit_ratios(ctx, seed) for seed in range(ctx.rounds)), strict=True)
    return Figure([a - b for a, b in zip(ours, exact, strict=True)], [], *(f"{statistics.median(side):.1f}%" for side in (ours, exact)))


def register(row: Any) -> None:
    row("kv-hits", "Cache volume: hit ratio, less the baseline's", "an exact LRU cache of its size", -5, 0, True, "points")(
        hit_ratio)
    for name, title, against, key, side, baseline, floor, target in (
            ("stores", "blocks stored a second", "JuiceFS with --writeback", "stores", "JuiceFS", "stores", 1.2, 3),
            ("scratch", "blocks stored a second", "a Scratch volume", "stores", "Scratch", "stores", 1, 2),
            ("reads", "blocks read a second from other nodes", "JuiceFS", "reads", "JuiceFS", "reads", 1.5, 3),
            ("evicting", "blocks stored a second while evicting", "into an empty volume", "evicting", "Larder", "stores", 0.8, 1)):
        row(f"kv-{name}", f"Cache volume: {title}", against, floor, target)(functools.partial(compare, key, side, baseline))
    row("kv-slowest", "Cache volume: the slowest hundredth of stores while evicting", "into an empty volume", 3, 1, False, "x")(
        functools.partial(compare, "slowest evicting", "Larder", "slowest"))
