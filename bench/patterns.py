"""Reads as real jobs do them: shuffled, in rows, beside a load or a scan, and on a cluster that changes."""
import concurrent.futures
import contextlib
import os
import pathlib
import random
import runpy
import statistics
import tempfile
import threading
import time
from collections.abc import Iterable, Iterator, Sequence

import peer_cluster
import peers
from context import GIB, Context
from peer_cluster import Cluster, Node
from rounds import Figure

KIB, MIB = 1 << 10, 1 << 20
FILES, FILE_BYTES = 3000, 100 * KIB
NO_LOAD = {"backgroundLoad": "Never"}
SAMPLER = pathlib.Path(__file__).parents[1] / "examples/training/larder_sampler.py"


@contextlib.contextmanager
def started(ctx: Context, nodes: int, disk: str, objects: Sequence[str], options: Sequence[str] = (), **spec: object) -> Iterator[Cluster]:
    """A cluster whose store is 30 ms away."""
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        os.chmod(folder, 0o755)
        with peer_cluster.cluster(ctx.build, pathlib.Path(folder), f"bench-{os.getpid()}-patterns", nodes, disk, options) as c:
            c.start_store("--first-byte-ms", "30", *(word for name in objects for word in ("--synthetic", f"bucket/{name}")))
            c.serve(**spec)
            yield c


def shuffled(node: Node, directory: str) -> list[str]:
    names = sorted(str(path.relative_to(node.mount)) for path in (node.mount / directory).rglob("*") if path.is_file())
    return random.Random(1).sample(names, len(names))


def read_file(node: Node, name: str) -> float:
    """Seconds that it took. The file leaves the page cache."""
    began = time.monotonic()
    with open(node.mount / name, "rb") as f:
        f.read()
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return time.monotonic() - began


def read_rows(node: Node, count: int) -> None:
    with open(node.mount / "table", "rb", buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        for row in random.Random(1).sample(range(os.fstat(f.fileno()).st_size // (4 * MIB)), count):
            os.pread(f.fileno(), 4 * KIB, row * 4 * MIB)


def load_beside_reader(ctx: Context) -> Figure:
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
    pairs = [once() for _ in range(ctx.rounds)]
    return Figure([p[0] for p in pairs], [f"the reader's median: {max(p[1] for p in pairs):.2f} times its usual one"])


def shuffled_epoch(ctx: Context, with_order: bool) -> Figure:
    def seconds(ordered: bool, **spec: object) -> float:
        with started(ctx, 1, "2Gi", [f"d/f:{FILE_BYTES}x{FILES}"], (), **spec) as c, concurrent.futures.ThreadPoolExecutor(4) as pool:
            node = c.nodes[0]
            names, began = shuffled(node, "d"), time.monotonic()
            order: Iterable[int] = range(len(names))
            if ordered:
                order = runpy.run_path(str(SAMPLER))["LarderSampler"](order, str(node.mount), names.__getitem__)
            list(pool.map(lambda i: read_file(node, names[i]), order))
            return time.monotonic() - began
    pairs = [(seconds(with_order), seconds(False, cache=NO_LOAD)) for _ in range(ctx.rounds)]
    return Figure([plain / ours for ours, plain in pairs], [], *(f"{statistics.median(side):.1f} s" for side in zip(*pairs, strict=True)))


def scan_through_peers(ctx: Context) -> Figure:
    def once() -> float:
        with started(ctx, 2, "256Mi", [f"hot/f:{8 * MIB}x12", f"scan/f:{8 * MIB}x96"], peers.OWNER, cache=peers.POOL) as c:
            for directory in ("hot", "hot", "hot", "scan", "hot"):
                before = c.store_bytes()
                for name in shuffled(c.nodes[0], directory):
                    read_file(c.nodes[0], name)
            return 100 * (c.store_bytes() - before) / (96 * MIB)
    return Figure(once() for _ in range(ctx.rounds))


def rows_from_peer(ctx: Context) -> Figure:
    with started(ctx, 2, "1Gi", [f"table:{8 * GIB}"], peers.OWNER, cache=peers.POOL) as c:
        node = c.nodes[0]
        read_rows(node, 200)
        before = node.status()["peer_bytes"]
        read_rows(node, 200)
        return Figure([(node.status()["peer_bytes"] - before) / (200 * 4 * KIB)])


def rows_after_drains(ctx: Context) -> Figure:
    with started(ctx, 3, "1Gi", [f"table:{8 * GIB}"]) as c:
        read_rows(c.nodes[0], 200)
        cold = c.store_bytes()
        for node in c.nodes[:2]:
            node.cli("drain")
            node.cli("evict", "data")
        read_rows(c.nodes[2], 200)
        return Figure([100 * (c.store_bytes() - cold) / cold])
