"""Limits on a Dataset's rates, and its share of a link beside a greedy Dataset. Links are shaped by tbf."""
import concurrent.futures
import contextlib
import itertools
import os
import pathlib
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence

import peer_cluster
import peers
import writes
from context import Context
from first_reads import MIB, Register
from rounds import Figure

LINK = 40 * MIB  # bytes a second
PAYLOAD = LINK * 1448 / 1514  # what TCP leaves of that
LIMIT = 10 * MIB
SETTLE_S, WINDOW_S = 5, 3
GREEDY_JOBS = 16
OBJECT, OBJECTS = 16 * MIB, 64  # of each Dataset
NAMES = ("data", "greedy")
STORE_HOST = 9  # of the end-to-end tests' cluster
WRITTEN = 2 * MIB
Step = Callable[[pathlib.Path, int], Iterator[int]]


def read(folder: pathlib.Path, number: int) -> Iterator[int]:
    with open(folder / f"o{number}", "rb", buffering=0) as file:
        while piece := file.read(MIB):
            yield len(piece)


def write(folder: pathlib.Path, number: int) -> Iterator[int]:
    """WriteThrough, so it is stored when it is closed. Names repeat, to bound the store's size."""
    yield (folder / f"w{number % 64}").write_bytes(bytes(WRITTEN))


@contextlib.contextmanager
def jobs(step: Step, folder: pathlib.Path, count: int) -> Iterator[list[int]]:
    """Yields the bytes that each job has moved so far."""
    moved, numbers, stop = [0] * count, itertools.count(), threading.Event()

    def job(index: int) -> None:
        while not stop.is_set():
            for size in step(folder, next(numbers)):
                moved[index] += size
                if stop.is_set():
                    break
    with concurrent.futures.ThreadPoolExecutor(count) as pool:
        running = [pool.submit(job, index) for index in range(count)]
        try:
            yield moved
        finally:
            stop.set()
        for one in running:
            one.result()


def rates(ctx: Context, moved: list[int]) -> list[float]:
    time.sleep(SETTLE_S)
    found = []
    for _ in range(ctx.rounds):
        before, began = sum(moved), time.monotonic()
        time.sleep(WINDOW_S)
        found.append((sum(moved) - before) / (time.monotonic() - began))
    return found


@contextlib.contextmanager
def tenants(ctx: Context, nodes: int, source: dict[str, object], **spec: object) -> Iterator[peer_cluster.Cluster]:
    """The Datasets `data` and `greedy`, with prefixes of their own in one bucket."""
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        os.chmod(folder, 0o755)
        with peer_cluster.cluster(ctx.build, pathlib.Path(folder), f"bench-{os.getpid()}-shares", nodes, "3Gi", peers.OWNER * (nodes > 1),
                                  also=NAMES[1:]) as c:
            for name, number in itertools.product(NAMES, range(OBJECTS)):
                (c.bucket / name).mkdir(exist_ok=True)
                with open(c.bucket / name / f"o{number}", "wb") as file:
                    file.truncate(OBJECT)
            c.start_store("--max-connections", "2048", "--delimiter")
            documents = []
            for name in NAMES:
                s3 = {"bucket": "bucket", "prefix": f"{name}/", "endpoint": c.endpoint, "region": "us-east-1"}
                whole = {"sources": [{"mountPath": "/", "anonymous": True, "s3": s3, **source}], **spec}
                documents.append(peer_cluster.document(name, whole))
            c.put_file("000.yaml", "---\n".join(documents))
            peer_cluster.until("the nodes to show the store", lambda: all(os.listdir(n.mount / name) for n in c.nodes for name in NAMES))
            yield c


def of(found: list[float], whole: float) -> Figure:
    return Figure([rate / whole for rate in found], [], f"{sum(found) / len(found) / MIB:.1f} MiB/s", f"{whole / MIB:.1f} MiB/s")


@contextlib.contextmanager
def reading(ctx: Context, nodes: int = 1) -> Iterator[pathlib.Path]:
    with tenants(ctx, nodes, {}) as c:
        peers.shape(c, f"{LINK * 8}bit")
        yield c.nodes[0].mount


@contextlib.contextmanager
def reading_from_peer(ctx: Context, loaded: Sequence[str] = NAMES) -> Iterator[pathlib.Path]:
    with tenants(ctx, 2, {}, cache=peers.POOL) as c:
        for name in loaded:
            c.nodes[1].cli("load", name)
        peers.shape(c, f"{LINK * 8}bit")
        yield c.nodes[0].mount


@contextlib.contextmanager
def writing(ctx: Context, more: str = "") -> Iterator[pathlib.Path]:
    with writes.writable_nodes(ctx, 0, mode="WriteThrough") as c:
        (c.origin.root / "greedy").mkdir()
        data = c.document.replace("cache: true", "cache: false" + more)
        documents = data + "---\n" + data.replace("name: data", "name: greedy").replace("bucket: bucket", "bucket: greedy")
        (c.bucket.parents[1] / "files/data.yaml").write_text(documents)
        mount = c.add_node(documents).mount
        c.network.narrow(STORE_HOST, LINK)
        yield mount


SETUPS: dict[str, Callable[[Context], contextlib.AbstractContextManager[pathlib.Path]]] = {
    "reads": reading, "uploads": writing, "peers": reading_from_peer, "cold-peers": lambda ctx: reading_from_peer(ctx, loaded=()),
    "mixed": lambda ctx: reading(ctx, nodes=2)}


def share(kind: str, is_alone: bool) -> Callable[[Context], Figure]:
    step, modest_jobs = (write, 4) if kind == "uploads" else (read, 1)

    def run(ctx: Context) -> Figure:
        with contextlib.ExitStack() as stack:
            mount = stack.enter_context(SETUPS[kind](ctx))
            if not is_alone:
                stack.enter_context(jobs(step, mount / "greedy", GREEDY_JOBS))
            found = rates(ctx, stack.enter_context(jobs(step, mount / "data", modest_jobs)))
        return of(found, PAYLOAD if is_alone else PAYLOAD / 2)
    return run


def limited_reads(ctx: Context) -> Figure:
    with tenants(ctx, 1, {"bandwidth": LIMIT}) as c, jobs(read, c.nodes[0].mount / "data", 4) as moved:
        return within_limit(rates(ctx, moved))


def limited_uploads(ctx: Context) -> Figure:
    with writing(ctx, f", bandwidth: {LIMIT}") as mount, jobs(write, mount / "data", 1) as moved:
        return within_limit(rates(ctx, moved))


def within_limit(windows: list[float]) -> Figure:
    """The rate of all windows together. Transfers that share a limit finish in bursts, so one window says little."""
    figure = of([sum(windows) / len(windows)], LIMIT)
    if figure.value > 1.05:
        raise RuntimeError(f"{figure.ours} under a limit of {figure.limit}")
    return figure


def register(row: Register) -> None:
    titles = {"reads": "cold reads", "uploads": "uploads", "peers": "reads from a peer", "cold-peers": "reads from a cold peer",
              "mixed": "cold reads from the store and a peer"}
    for kind, title in titles.items():
        row(f"share-{kind}", f"{title} beside a greedy Dataset", "half the link", 0.8, 0.95, by_name=True)(share(kind, False))
        row(f"share-{kind}-alone", f"{title} beside an idle Dataset", "the link", 0.9, 1, by_name=True)(share(kind, True))
    row("limit-reads", "cold reads under a bandwidth limit", "the limit", 0.85, 1, by_name=True)(limited_reads)
    row("limit-uploads", "uploads under a bandwidth limit", "the limit", 0.85, 1, by_name=True)(limited_uploads)
