"""The jobs that people choose a cache for, with real PyTorch and transformers, on Larder and on the same other tools."""

import concurrent.futures
import contextlib
import functools
import os
import pathlib
import shutil
import tempfile
import time
import types
from collections.abc import Iterator
from typing import Any

import far
import machine
import other_mounts
import peer_cluster
import programs
import versus
import writes
from context import GIB, Context
from rounds import Figure
from turns import Register, take_turns
from workloads import Results

LAYERS, IMAGES = 9, 4000  # 1 GB of tensors
NODES, NODES_LAYERS, NODES_LINK_RATE = 8, 2, 100_000_000
FAST = other_mounts.FastJuiceFS.name
OURS = "listed"


def tools() -> list[str]:
    return [name for name in (FAST, other_mounts.GeeseFS.name, other_mounts.Mountpoint.name) if other_mounts.is_installed(name)]


def megabytes(directory: pathlib.Path) -> float:
    return sum(path.stat().st_size for path in directory.iterdir()) / 1e6


@contextlib.contextmanager
def filled_for_peers(ctx: Context, bucket: pathlib.Path, url: str) -> Iterator[Any]:
    """The store at @url, with a copy of the bucket's files in a volume of JuiceFS. That is written without the store's limits."""
    store = types.SimpleNamespace(url=url, keys=None, metadata="")
    with contextlib.ExitStack() as stack:
        if FAST in tools():
            (bucket.parent / other_mounts.JUICEFS_BUCKET).mkdir()
            near = programs.Origin(ctx, {}, root=bucket.parent)
            try:
                folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
                store.metadata = stack.enter_context(other_mounts.juicefs_volume(ctx, folder, near.url))
                other_mounts.set_redis_syncs(store.metadata, other_mounts.FastJuiceFS.redis_syncs)
                with (other_mounts.JuiceFS(ctx, types.SimpleNamespace(url=near.url, metadata=store.metadata)) as juicefs,
                      concurrent.futures.ThreadPoolExecutor(8) as pool):
                    shutil.copytree(bucket, juicefs.mount, dirs_exist_ok=True,
                                    copy_function=lambda source, target: pool.submit(shutil.copyfile, source, target))
            finally:
                near.stop()
        os.sync()
        yield store


class Jobs:
    """Each pass has a new mount with an empty cache."""

    def __init__(self, ctx: Context, store: Any, bucket: pathlib.Path, run: far.Client, expected: dict[str, int]) -> None:
        self.ctx, self.store, self.bucket, self.run, self.expected = ctx, store, bucket, run, expected

    def mounted(self, side: str, spec: str = "") -> Any:
        os.sync()
        return programs.Larder(self.ctx, self.store, spec=spec) if side == OURS else other_mounts.PEERS[side](self.ctx, self.store)

    def seconds(self, key: str, client: str, *arguments: object) -> float:
        seconds, checksum = self.run(client, *arguments)
        if checksum != self.expected[key]:
            raise RuntimeError(f"{client} read wrong bytes from {arguments[0]}")
        return seconds

    def read(self, side: str, key: str, client: str, *arguments: object) -> float:
        with self.mounted(side) as mount:
            return self.seconds(key, client, mount.mount / key, *arguments)

    def save(self, side: str) -> Results:
        with self.mounted(side, writes.WRITE_BACK) as mount:
            path = mount.mount / "saved.pt"
            seconds = self.run("torch_save", path, LAYERS)[0]
            returned, size = time.monotonic(), path.stat().st_size
            if side == OURS:
                os.getxattr(path, "user.larder.flush")
            else:
                mount.drain()
            if getattr(mount, "is_plain", True):
                programs.wait_until("the upload", (self.bucket / path.name).exists, 120)
            until_stored = seconds + time.monotonic() - returned
            path.unlink()
        (self.bucket / path.name).unlink(missing_ok=True)
        return {"save": size / 1e6 / seconds, "stored": size / 1e6 / until_stored}

    def all(self, side: str) -> Results:
        model = megabytes(self.bucket / "model")
        if side == "streamer":
            urls = [f"s3://{programs.BUCKET}/model/{path.name}" for path in sorted(self.bucket.glob("model/*.safetensors"))]
            return {"load": model / self.seconds("model", "streamer", *urls)}
        return {"load": model / self.read(side, "model", "pretrained"),
                "epoch": IMAGES / self.read(side, "images", "epoch", IMAGES),
                "resume": megabytes(self.bucket / "checkpoint") / self.read(side, "checkpoint", "resume", LAYERS),
                **self.save(side)}


@functools.cache
def on_one_node(ctx: Context) -> dict[str, list[Results]]:
    with far.store(ctx, 1, {}) as (origin, bucket), far.clients(origin) as run:
        run("save", bucket / "model", LAYERS)
        run("save_images", bucket / "images", IMAGES)
        expected = {"model": run("pretrained", bucket / "model")[1], "images": run("epoch", bucket / "images", IMAGES)[1],
                    "checkpoint": run("save_distributed", bucket / "checkpoint", LAYERS)[1]}
        with filled_for_peers(ctx, bucket, origin.url) as store, machine.BackedMemory(6 * GIB):
            jobs = Jobs(ctx, store, bucket, run, expected)
            return take_turns(ctx.rounds, {side: functools.partial(jobs.all, side) for side in (OURS, "streamer", *tools())})


@functools.cache
def on_many_nodes(ctx: Context) -> dict[str, list[Results]]:
    def load(directories: list[pathlib.Path]) -> float:
        seconds, checksum = run("pretrained_everywhere", *directories)
        if checksum != expected:
            raise RuntimeError(f"wrong tensors in {directories[0]}")
        return seconds

    def ours() -> Results:
        with (writes.directory(ctx) as folder,
              peer_cluster.cluster(ctx.build, folder, f"bench-{os.getpid()}-nodes", NODES, "1Gi") as cluster):
            shutil.copytree(bucket, cluster.bucket, dirs_exist_ok=True, copy_function=os.link)
            cluster.start_store("--rate", str(NODES_LINK_RATE), "--connection-rate", str(far.CONNECTION_RATE),
                                "--first-byte-ms", str(far.DELAY_MS), "--slice-ms", str(far.SLICE_MS))
            cluster.serve()
            return {"nodes": load([node.mount for node in cluster.nodes]), "bytes": cluster.store_bytes() / 1e6 / megabytes(bucket)}

    def theirs(side: str) -> Results:
        with contextlib.ExitStack() as stack:
            return {"nodes": load([stack.enter_context(other_mounts.PEERS[side](ctx, store)).mount for _ in range(NODES)])}

    with far.store(ctx, 1, {}, NODES_LINK_RATE) as (origin, bucket), far.clients(origin) as run:
        run("save", bucket, NODES_LAYERS)
        expected = run("pretrained", bucket)[1]
        with filled_for_peers(ctx, bucket, origin.url) as store, machine.BackedMemory(6 * GIB):
            return take_turns(ctx.rounds, {OURS: ours} | {side: functools.partial(theirs, side) for side in tools()})


def beside(key: str, unit: str, peer: str | None, ctx: Context) -> Figure:
    if peer == FAST or (not peer and not tools()):
        other_mounts.require(FAST)
    return versus.compare(on_many_nodes(ctx) if key == "nodes" else on_one_node(ctx), key, unit, OURS, peer)


def bytes_from_the_store(ctx: Context) -> Figure:
    return Figure(results["bytes"] for results in on_many_nodes(ctx)[OURS])


def register(row: Register) -> None:
    for key, title, unit, peer, floor, target in (
            ("load", "Loading a model: cold `from_pretrained`", "MB/s", "streamer", 1.6, 2.5),
            ("epoch", "Training: the first shuffled epoch", "images/s", None, None, None),
            ("save", "Saving: `torch.save` until it returns", "MB/s", None, None, None),
            ("stored", "The same until stored", "MB/s", None, None, None),
            ("resume", "Resuming a distributed checkpoint, cold", "MB/s", FAST, 1.4, 3),
            ("nodes", "Eight nodes load one model", "s", None, 3, 7)):
        row(f"job-{key}", title, peer or "the fastest tool", floor, target)(functools.partial(beside, key, unit, peer))
    row("job-nodes-bytes", "the same: bytes from the store", "the model's size", 1.03, 1, False)(bytes_from_the_store)
