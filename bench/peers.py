"""The peer cache, with nodes in network namespaces of one machine."""
import concurrent.futures
import contextlib
import os
import pathlib
import tempfile
import time
from collections.abc import Iterator, Sequence

import machine
import peer_cluster
from context import Context
from peer_cluster import Cluster
from rounds import Figure

MIB = 1 << 20


@contextlib.contextmanager
def started(ctx: Context, nodes: int, disk: str, objects: str, options: Sequence[str] = (), profile: str = "LargeFiles",
            **spec: object) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        os.chmod(folder, 0o755)
        with peer_cluster.cluster(ctx.build, pathlib.Path(folder), f"bench-{os.getpid()}-peers", nodes, disk, options, profile) as c:
            c.start_store("--synthetic", f"bucket/{objects}")
            c.serve(**spec)
            yield c


def peak_memory(c: Cluster) -> int:
    """Of the largest worker, in MiB."""
    return max(machine.peak_memory(n.worker()) for n in c.nodes)


def read_everywhere(ctx: Context, c: Cluster) -> float:
    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(len(c.nodes)) as pool:
        if len(set(pool.map(lambda node: ctx.sum_of(node.mount / "model"), c.nodes))) != 1:
            raise RuntimeError("the nodes read different bytes")
    return time.monotonic() - began


def once(ctx: Context) -> Figure:
    ratios, memory = [], 0
    for _ in range(ctx.rounds):
        with started(ctx, 8, "1Gi", f"model:{256 * MIB}") as c:
            read_everywhere(ctx, c)
            ratios.append(c.store_bytes() / (256 * MIB))
            memory = max(memory, peak_memory(c))
    return Figure(ratios, [f"largest worker: {memory} MiB"])
