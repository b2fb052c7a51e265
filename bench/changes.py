"""Clusters that are sick, change, are large or have many Datasets."""
import concurrent.futures
import contextlib
import functools
import json
import os
import pathlib
import signal
import statistics
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator, Sequence
from typing import Any

import peer_cluster
import peers
import tls
import writes
from context import GIB, Context
from patterns import KIB, MIB, NO_LOAD, read_file, read_rows, shuffled, started
from peer_cluster import Cluster, Node
from rounds import Figure

KINDS = ("Snapshot", "OnDemand", "writable")
HOT_BYTES, STAGED_BYTES = 6 * MIB, 32 * MIB
IDLE_DATASETS, IDLE_S = 1000, 20


# ---- one sick node of four ----


def slow_link(_: Cluster, node: Node) -> None:
    device = peers.run(*node.inside(), "ip", "route", "show", "default").split()[4]
    peers.run(*node.inside(), "tc", "qdisc", "replace", "dev", device, "root", "tbf", "rate", "2mbit", "burst", "16k", "latency", "100ms")


def cut_off(c: Cluster, node: Node) -> None:
    """Its packets to the store vanish."""
    port = c.endpoint.rsplit(":", 1)[1]
    peers.run(*node.inside(), "nft", f"table inet bench {{ chain out {{ type filter hook output priority 0; tcp dport {port} drop; }}; }}")


def epoch_with_sick_node(ctx: Context, sicken: Callable[[Cluster, Node], None], warm: bool) -> Figure:
    """Three healthy nodes read with four threads each, on links of 200 Mbit/s."""
    def seconds(sick: bool) -> float:
        with started(ctx, 4, "1Gi", [f"d/f:{512 * KIB}x{640 if warm else 256}"]) as c, concurrent.futures.ThreadPoolExecutor(12) as pool:
            if warm:
                c.nodes[0].cli("load", "data", "--cluster")
            peers.shape(c, "200mbit")
            if sick:
                sicken(c, c.nodes[3])
            names, began = shuffled(c.nodes[0], "d"), time.monotonic()
            list(pool.map(lambda item: read_file(c.nodes[item[0] % 3], item[1]), enumerate(names)))
            return time.monotonic() - began
    pairs = [(seconds(True), seconds(False)) for _ in range(ctx.rounds)]
    medians = (f"{statistics.median(side):.1f} s" for side in zip(*pairs, strict=True))
    return Figure([sick / healthy for sick, healthy in pairs], [], *medians)


# ---- changing nodes ----


@contextlib.contextmanager
def frozen(nodes: Sequence[Node]) -> Iterator[None]:
    with contextlib.ExitStack() as stack:
        for worker in [node.worker() for node in nodes]:
            stack.callback(os.kill, worker, signal.SIGCONT)
            os.kill(worker, signal.SIGSTOP)
        yield


@contextlib.contextmanager
def six_nodes(ctx: Context, kind: str) -> Iterator[tuple[list[Node], Callable[[], int]]]:
    """The nodes, and a function that counts the bytes that the store has sent."""
    objects = [f"table:{8 * GIB}", f"d/f:{200 * KIB}x30"]
    if kind != "writable":
        with started(ctx, 6, "1Gi", objects, cache=NO_LOAD, sync={"mode": kind}) as c:
            yield c.nodes, c.store_bytes
        return
    with writes.writable_nodes(ctx, 6, *(word for name in objects for word in ("--synthetic", f"bucket/{name}"))) as w:
        yield [Node(ctx.larder, node.name, "", node.mount) for node in w.nodes], lambda: int(w.origin.stats()["bytes"])


def refetched(ctx: Context, replace: bool) -> Figure:
    """Three nodes cache rows of a large file, and small files. Three more join, and with @replace the first three drain and stop."""
    def work(node: Node) -> None:
        read_rows(node, 60)
        for name in shuffled(node, "d"):
            read_file(node, name)

    def percent(kind: str) -> float:
        with six_nodes(ctx, kind) as (nodes, store_bytes):
            def change(command: str, which: Sequence[Node]) -> None:
                for node in which:
                    node.cli(command)
                peer_cluster.until("the nodes to agree", lambda: len({node.status()["placement"] for node in nodes}) == 1)
            old, new = nodes[:3], nodes[3:]
            change("drain", new)
            work(old[0])
            cold = store_bytes()
            change("undrain", new)
            change("drain", old if replace else ())
            with frozen(old if replace else ()):
                work(new[0])
            return 100 * (store_bytes() - cold) / cold
    rounds = [{kind: percent(kind) for kind in KINDS} for _ in range(ctx.rounds)]
    return Figure([max(one.values()) for one in rounds], [", ".join(f"{kind}: {max(one[kind] for one in rounds):.1f}%" for kind in KINDS)])


# ---- one hot file ----


def sent_bytes(node: Node) -> float:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{node.host}:9100/metrics", timeout=60) as page:
        return next(float(line.split()[1]) for line in page if line.startswith(b"larder_peer_sent_bytes_total"))


@functools.cache
def hot_file_copies(ctx: Context) -> list[tuple[float, float]]:
    """For each file: copies that the busiest node sent, and that the store did. Every other file is read beside busy loops."""
    results = []
    with (started(ctx, 24, "256Mi", [f"d/f:{HOT_BYTES}x{2 * ctx.rounds}"], ["--metrics", "127.0.0.1:9100"]) as c,
          concurrent.futures.ThreadPoolExecutor(24) as pool):
        for number, name in enumerate(shuffled(c.nodes[0], "d")):
            sent, fetched = list(map(sent_bytes, c.nodes)), c.store_bytes()
            loops = [c.spawn([sys.executable, "-c", "while True: pass"]) for _ in range(number % 2 * 8 * (os.cpu_count() or 1))]
            list(pool.map(functools.partial(read_file, name=name), c.nodes))
            for loop in loops:
                loop.kill()
            busiest = max(sent_bytes(node) - before for node, before in zip(c.nodes, sent, strict=True))
            results.append((busiest / HOT_BYTES, (c.store_bytes() - fetched) / HOT_BYTES))
    return results


def hot_file(ctx: Context, from_store: bool) -> Figure:
    copies = [pair[from_store] for pair in hot_file_copies(ctx)]
    return Figure(map(max, copies[::2], copies[1::2]), [f"without the busy loops: at most {max(copies[::2]):.3g}"])


def staged_file_copies(ctx: Context) -> Figure:
    """All nodes read a Scratch file with two copies at once. Each round has a new file."""
    def sent(node: Any) -> float:
        page = peers.run(*node.before, "curl", "-sS", "--noproxy", "*", f"http://{node.host}:{node.metrics_port}/metrics")
        return next(float(line.split()[1]) for line in page.splitlines() if line.startswith("larder_peer_sent_bytes_total"))

    def busiest(nodes: Sequence[Any], name: str) -> float:
        writes.write_file(nodes[0].mount / name, STAGED_BYTES)
        before = list(map(sent, nodes))
        if not all(pool.map(lambda node: (node.mount / name).read_bytes() == writes.BLOCK * (STAGED_BYTES // MIB), nodes)):
            raise RuntimeError(f"wrong bytes in {name}")
        return max(sent(node) - old for node, old in zip(nodes, before, strict=True)) / STAGED_BYTES
    with writes.writable_nodes(ctx, 12, mode="Scratch", tier="512Mi") as w, concurrent.futures.ThreadPoolExecutor(12) as pool:
        return Figure([busiest(w.nodes, f"model-{number}") for number in range(ctx.rounds)])


# ---- background work ----


@functools.cache
def idle_datasets_cost(ctx: Context) -> tuple[float, int, int]:
    """Percent of a core, threads more than with one Dataset, and peak memory, of a worker."""
    with started(ctx, 1, "1Gi", [f"d/f:{KIB}x20"]) as c:
        node = c.nodes[0]
        read_file(node, shuffled(node, "d")[0])
        threads, document = len(tls.thread_seconds(node.worker())), (c.run / "files/000.yaml").read_text()
        c.put_file("001.yaml", "---\n".join(document.replace("name: data", f"name: idle-{i}") for i in range(IDLE_DATASETS)))

        def listed() -> bool:
            time.sleep(2)
            return sum(s["files"] == 20 for s in json.loads(node.cli("status", "--output", "json"))["datasets"]) > IDLE_DATASETS
        peer_cluster.until("all Datasets to have a version", listed, 600)
        time.sleep(5)
        before = process_seconds(node.worker())
        time.sleep(IDLE_S)
        percent = 100 * (process_seconds(node.worker()) - before) / IDLE_S
        return percent, len(tls.thread_seconds(node.worker())) - threads, peers.peak_memory(c)


def process_seconds(pid: int) -> float:
    """CPU time, also of threads that have ended."""
    return sum(map(int, pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13])) / os.sysconf("SC_CLK_TCK")


def idle_datasets(ctx: Context) -> Figure:
    percent, threads, memory = idle_datasets_cost(ctx)
    return Figure([percent], [f"threads more than with one Dataset: {threads}; peak memory of the worker: {memory} MiB"])


def idle_threads(ctx: Context) -> Figure:
    return Figure([max(idle_datasets_cost(ctx)[1], 0) / IDLE_DATASETS])


def background_work(ctx: Context) -> Figure:
    """Nodes times files grows 10,000-fold, while the node caches the same number of files."""
    small, large = scale_tool(ctx, "work", 10, 1_000_000, 10_000), scale_tool(ctx, "work", 1000, 100_000_000, 10_000)
    ours, baseline = (one["count"] + one["rebalance"] + one["count_after_sync"] for one in (large, small))
    return Figure([ours / baseline], [f"CPU seconds at 10 nodes: {small}; at 1,000: {large}"], f"{ours:.2f} s", f"{baseline:.2f} s")


def scale_tool(ctx: Context, command: str, *numbers: int) -> dict[str, float]:
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        return dict(ctx.tool("larder-scale", command, folder, *numbers, timeout=3600))


def first_get(ctx: Context) -> Figure:
    """131,072 files of 8 GiB. The program fails unless the load still fetches after the last join."""
    load = scale_tool(ctx, "load", 1000, 131_072)
    return Figure([load["first_get"]], [f"{load['gets']} GETs from a throttled store, across {load['joins']} joins"])


def join_headers(ctx: Context) -> Figure:
    """For the hand-over and the count of cached bytes together."""
    join = scale_tool(ctx, "join", 127, 20_000)
    return Figure([join["headers"] / join["moved"]], [f"{join['moved']} of {join['objects']} objects moved"])


def index_memory(ctx: Context) -> Figure:
    """The index and the eviction policy alone, without files. It needs 9 GB of memory."""
    small, large = scale_tool(ctx, "index", 6_000_000), scale_tool(ctx, "index", 60_000_000)
    note = f"longest time for 256 insertions: {small['longest_ms']} ms at 6 million, {large['longest_ms']} ms at 60 million"
    return Figure([large["bytes"] / small["bytes"]], [note], f"{large['bytes']} bytes", f"{small['bytes']} bytes")


# Name, title, baseline, floor, target, unit and function, for rows.py.
SCALE_ROWS = (
    ("peer-staged-sent", "12 nodes read a Scratch file of 32 MiB: copies sent by the busiest", "", 4, 2, "", staged_file_copies),
    ("scale-work", "CPU time to count and rebalance a node's 10,000 files at 1,000 nodes and 100 M files", "10 nodes and 1 M files",
     100, 10, "", background_work),
    ("scale-load", "CPU seconds before the first GET of a 1 PiB load among 1,000 members, with a join every 10 s", "", 2, 0.2, "s",
     first_get),
    ("scale-join", "a 128th node joins: cached headers that a node reads for each object that it hands over", "", 5, 1, "",
     join_headers),
    ("scale-index", "memory for each cached object at 60 million", "at 6 million", 1.3, 1, "", index_memory),
)
