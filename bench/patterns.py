"""Reads as real jobs do them: shuffled, in rows and columns, with pauses, and beside a load or a scan."""
import concurrent.futures
import contextlib
import functools
import mmap
import os
import pathlib
import random
import statistics
import subprocess
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence

import peer_cluster
import peers
import tls
from context import GIB, Context
from peer_cluster import Cluster, Node
from rounds import Figure

KIB, MIB = 1 << 10, 1 << 20
FILES, FILE_BYTES = 3000, 100 * KIB
MEMORY_MAX_MIB = 256
NO_LOAD = {"backgroundLoad": "Never"}
ROOT = pathlib.Path(__file__).resolve().parents[1]
COLUMNS = """
import sys, random, pyarrow, pyarrow.parquet as parquet
path, wanted = sys.argv[2], ["c17", "c71"]
if sys.argv[1] == "write":
    rows, groups = 8192, 40
    count = rows * groups
    column = lambda: pyarrow.Array.from_buffers(pyarrow.int64(), count, [None, pyarrow.py_buffer(random.randbytes(8 * count))])
    parquet.write_table(pyarrow.table({f"c{i}": column() for i in range(100)}), path, rows, use_dictionary=False, compression="none")
else:
    parquet.read_table(path, columns=wanted)
    meta = parquet.read_metadata(path)
    print(meta.serialized_size + sum(meta.row_group(g).column(int(c[1:])).total_compressed_size
                                     for g in range(meta.num_row_groups) for c in wanted))
"""


@contextlib.contextmanager
def started(ctx: Context, nodes: int, disk: str, objects: Sequence[str], options: Sequence[str] = (), *,
            build: pathlib.Path | None = None, prepare: Callable[[Cluster], object] = lambda _: None, **spec: object) -> Iterator[Cluster]:
    """A cluster whose store is 30 ms away. The row fails if a worker needs too much memory."""
    mounted = {key: spec[key] for key in spec if key == "sync"}  # a mount keeps its mode
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        os.chmod(folder, 0o755)
        with peer_cluster.cluster(build or ctx.build, pathlib.Path(folder), f"bench-{os.getpid()}-patterns", nodes, disk, options,
                                  "LargeFiles", (), **mounted) as c:
            prepare(c)
            c.start_store("--first-byte-ms", "30", "--max-connections", "2048",
                          *(word for name in objects for word in ("--synthetic", f"bucket/{name}")))
            c.serve(**spec)
            yield c
            if (peak := peers.peak_memory(c)) > MEMORY_MAX_MIB:
                raise RuntimeError(f"a worker needed {peak} MiB")


def shuffled(node: Node, directory: str, seed: int = 1) -> list[str]:
    names = sorted(f"{directory}/{name}" for name in os.listdir(node.mount / directory))
    return random.Random(seed).sample(names, len(names))


def read_file(node: Node, name: str) -> float:
    """Seconds that it took. The file leaves the page cache."""
    began = time.monotonic()
    with open(node.mount / name, "rb", buffering=0) as f:
        f.read()
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return time.monotonic() - began


@contextlib.contextmanager
def opened_uncached(path: pathlib.Path) -> Iterator[int]:
    with open(path, "rb", buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        yield f.fileno()


def read_rows(node: Node, count: int) -> None:
    with opened_uncached(node.mount / "table") as fd:
        for row in random.Random(1).sample(range(os.fstat(fd).st_size // (4 * MIB)), count):
            os.pread(fd, 4 * KIB, row * 4 * MIB)


# ---- loads and shuffles ----


@functools.cache
def loads_beside_reader(ctx: Context) -> list[tuple[float, float]]:
    """For each round: the load's speed beside the reader, of its speed alone; the reader's median, of its usual one."""
    def load(c: Cluster, directory: str) -> float:
        began = time.monotonic()
        c.nodes[0].cli("load", f"data:/{directory}")
        return time.monotonic() - began

    def once() -> tuple[float, float]:
        objects = [f"{name}/f:{FILE_BYTES}x{FILES}" for name in "ab"] + [f"read/f:{4 * KIB}x{FILES}"]
        with started(ctx, 1, "2Gi", objects, cache=NO_LOAD) as c, concurrent.futures.ThreadPoolExecutor(1) as pool:
            node, done = c.nodes[0], threading.Event()
            names, alone = shuffled(node, "read"), load(c, "a")
            quiet = statistics.median(read_file(node, name) for name in names[:20])
            reading = pool.submit(lambda: [read_file(node, name) for name in names[20:] if not done.is_set()])
            beside = load(c, "b")
            done.set()
            return alone / beside, statistics.median(reading.result()) / quiet
    return [once() for _ in range(ctx.rounds)]


def load_beside_reader(ctx: Context) -> Figure:
    return Figure(load for load, _ in loads_beside_reader(ctx))


def reader_beside_load(ctx: Context) -> Figure:
    return Figure(reader for _, reader in loads_beside_reader(ctx))


# ---- hit ratios ----


def scan_through_peers(ctx: Context) -> Figure:
    def once() -> float:
        with started(ctx, 2, "256Mi", [f"hot/f:{8 * MIB}x12", f"scan/f:{8 * MIB}x96"], peers.OWNER, cache=peers.POOL) as c:
            for directory in ("hot", "hot", "hot", "scan", "hot"):
                before = c.store_bytes()
                for name in shuffled(c.nodes[0], directory):
                    read_file(c.nodes[0], name)
            return 100 * (c.store_bytes() - before) / (96 * MIB)
    return Figure(once() for _ in range(ctx.rounds))


def hits_of_cached_share(c: Cluster, size: int, epoch: Callable[[int], object]) -> float:
    """Over the second to the fourth epoch."""
    hits = cached = 0.0
    epoch(0)
    for seed in (1, 2, 3):
        cached += c.nodes[0].status()["available_bytes"]
        before = c.store_bytes()
        epoch(seed)
        hits += size - (c.store_bytes() - before)
    return hits / cached


def epoch_hits(ctx: Context) -> Figure:
    def once() -> float:
        with started(ctx, 4, "48Mi", [f"d/f:{256 * KIB}x1200"]) as c, concurrent.futures.ThreadPoolExecutor(16) as pool:
            def epoch(seed: int) -> None:
                list(pool.map(lambda item: read_file(c.nodes[item[0] % 4], item[1]), enumerate(shuffled(c.nodes[0], "d", seed))))
            return hits_of_cached_share(c, 1200 * 256 * KIB, epoch)
    return Figure(once() for _ in range(ctx.rounds))


def large_file_hits(ctx: Context) -> Figure:
    size, record = 640 * MIB, 256 * KIB

    def once() -> float:
        with started(ctx, 1, "384Mi", [f"table:{size}"]) as c, concurrent.futures.ThreadPoolExecutor(32) as pool:
            def epoch(seed: int) -> None:
                with opened_uncached(c.nodes[0].mount / "table") as fd:
                    records = random.Random(seed).sample(range(0, size, record), size // record)
                    list(pool.map(lambda at: len(os.pread(fd, record, at)), records))
            return hits_of_cached_share(c, size, epoch)
    return Figure(once() for _ in range(ctx.rounds))


# ---- bytes moved, of those needed ----


def from_peer(ctx: Context, size: int, needed: int, read: Callable[[Node], object], warm: Callable[[Node], object]) -> Figure:
    """A node that keeps no copy reads the file "table" from its owner."""
    with started(ctx, 2, "1Gi", [f"table:{size}"], peers.OWNER, cache=peers.POOL) as c:
        node, ratios = c.nodes[0], []
        warm(node)
        for _ in range(ctx.rounds):
            before = node.status()["peer_bytes"]
            read(node)
            ratios.append((node.status()["peer_bytes"] - before) / needed)
        return Figure(ratios)


def load_on_owner(node: Node) -> None:
    node.cli("load", "data", "--cluster")


def rows_from_peer(ctx: Context) -> Figure:
    read = functools.partial(read_rows, count=200)
    return from_peer(ctx, 8 * GIB, 200 * 4 * KIB, read, read)


def pausing_reader(ctx: Context) -> Figure:
    def read(node: Node) -> None:
        with opened_uncached(node.mount / "table") as fd:
            for mib in range(1, 41):
                os.read(fd, MIB)
                time.sleep(0 if mib % 8 else 2.5)
    return from_peer(ctx, 40 * MIB, 40 * MIB, read, load_on_owner)


def tensor_slices(ctx: Context) -> Figure:
    def read(node: Node) -> None:
        with opened_uncached(node.mount / "table") as fd, mmap.mmap(fd, 0, prot=mmap.PROT_READ) as mapped:
            for tensor in range(0, len(mapped), 16 * MIB):
                mapped[tensor + 4 * MIB:tensor + 8 * MIB].count(0)
    return from_peer(ctx, 384 * MIB, 96 * MIB, read, load_on_owner)


def cold_rows(ctx: Context) -> Figure:
    def once() -> float:
        with started(ctx, 1, "1Gi", [f"table:{8 * GIB}", f"d/f:{64 * MIB}x50"]) as c:
            read_rows(c.nodes[0], 100)
            for name in shuffled(c.nodes[0], "d"):
                with opened_uncached(c.nodes[0].mount / name) as fd:
                    os.read(fd, 4 * KIB)
            return c.store_bytes() / (150 * 256 * KIB)
    return Figure(once() for _ in range(ctx.rounds))


def parquet_columns(ctx: Context) -> Figure:
    subprocess.run(["sh", ROOT / "mk/venv.sh", ctx.build, "tables", ROOT / "e2e/gateway/tables-requirements.txt"], check=True)
    python, table = ctx.build / "tables/bin/python", ctx.work / "table.parquet"
    subprocess.run([python, "-c", COLUMNS, "write", table], check=True)

    def once() -> float:
        with started(ctx, 1, "1Gi", [], prepare=lambda c: os.link(table, c.bucket / table.name)) as c:
            needed = int(subprocess.check_output([python, "-c", COLUMNS, "read", c.nodes[0].mount / table.name]))
            return c.store_bytes() / needed
    try:
        return Figure(once() for _ in range(ctx.rounds))
    finally:
        table.unlink()


# ---- CPU and disk ----


def partial_file_cpu(ctx: Context) -> Figure:
    """Both files are read in their first 64 MiB, past the page cache, so that every read reaches the worker."""
    with started(ctx, 1, "1Gi", [f"partial:{512 * MIB}", f"complete:{64 * MIB}"], ["--without", "passthrough"]) as c:
        node = c.nodes[0]
        node.cli("load", "data:/complete")
        with opened_uncached(node.mount / "partial") as fd:
            for _ in range(64):
                os.read(fd, MIB)

        def cpu(name: str) -> float:
            before, page = sum(tls.thread_seconds(node.worker()).values()), mmap.mmap(-1, 4 * KIB)
            fd = os.open(node.mount / name, os.O_RDONLY | os.O_DIRECT)
            for at in random.Random(1).choices(range(0, 64 * MIB, 4 * KIB), k=40_000):
                os.preadv(fd, [page], at)
            os.close(fd)
            return sum(tls.thread_seconds(node.worker()).values()) - before
        pairs = [(cpu("partial"), cpu("complete")) for _ in range(ctx.rounds)]
    return Figure([partial / complete for partial, complete in pairs], [],
                  *(f"{statistics.median(side) / 0.04:.1f} us a read" for side in zip(*pairs, strict=True)))


def tiny_objects(ctx: Context) -> Figure:
    count = 200_000
    with peers.started(ctx, 1, "2Gi", f"d/f:{KIB}x{count}") as c:
        c.nodes[0].cli("load", "data")
        os.sync()
        used = {path: path.stat().st_blocks * 512 for path in (c.folder / "tier").rglob("*")}
        index = sum(size for path, size in used.items() if path.name.startswith("index"))
        return Figure([sum(used.values()) / (count * KIB)],
                      [f"the tier's index: {index / (count * KIB):.2f} of that; peak memory of the worker: {peers.peak_memory(c)} MiB"])
