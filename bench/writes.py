"""Writes through a mount. Each pass ends with fsync and close; what reached the store is checked outside the timed part."""
import contextlib
import copy
import importlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

import machine
import programs
import tls
from context import GIB, Context
from rounds import Figure

MIB = 1 << 20
BLOCK = os.urandom(MIB)
RELEASE = "34d505b1"
WRITE_BACK = "  write: {mode: WriteBack, replicas: 1}\n"


@contextlib.contextmanager
def directory(ctx: Context) -> Iterator[pathlib.Path]:
    with tempfile.TemporaryDirectory(dir=ctx.work) as name:
        os.chmod(name, 0o755)
        pathlib.Path(name, programs.BUCKET).mkdir()
        yield pathlib.Path(name)


@contextlib.contextmanager
def store_at(ctx: Context, root: pathlib.Path) -> Iterator[programs.Origin]:
    store = programs.Origin(ctx, {}, connection_rate=tls.CONNECTION_RATE, first_byte_ms=tls.FIRST_BYTE_MS, root=root)
    try:
        yield store
    finally:
        store.stop()


def two_nodes(ctx: Context, *store_options: str) -> contextlib.AbstractContextManager[Any]:
    return writable_nodes(ctx, 2, *store_options)


@contextlib.contextmanager
def writable_nodes(ctx: Context, count: int, *store_options: str, replicas: int = 2, extra: str = "",
                   mode: str = "WriteBack", tier: str = "8Gi", disks: bool = False) -> Iterator[Any]:
    """The cluster of the end-to-end tests, by default with two copies."""
    os.environ["LARDER_BUILD"] = str(ctx.build)
    sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e/support"))
    with directory(ctx) as folder, contextlib.ExitStack() as stack:
        yield importlib.import_module("writable").Cluster(folder, stack, count, replicas=replicas, extra=extra, tier=tier, disks=disks,
                                                          store_options=store_options, quiet=True, mode=mode)


def write_file(path: pathlib.Path, size: int) -> float:
    os.sync()
    began = time.monotonic()
    with open(path, "wb", buffering=0) as f:
        for _ in range(size // MIB):
            f.write(BLOCK)
        os.fsync(f.fileno())
    return time.monotonic() - began


def check_file(path: pathlib.Path, size: int) -> None:
    with open(path, "rb") as f:
        if any(f.read(MIB) != BLOCK for _ in range(size // MIB)) or f.read(1):
            raise RuntimeError(f"wrong bytes in {path}")
    path.unlink()


def flush(larder: programs.Larder) -> None:
    larder.larder("flush", "bench", "--instance", larder.name)


def figure(pairs: list[tuple[float, float]], amount: float, unit: str, memory: int) -> Figure:
    """Of (our seconds, the other's) for the same @amount."""
    return Figure([theirs / ours for ours, theirs in pairs], [f"peak memory of the worker: {memory} MiB"],
                  *(f"{amount / statistics.median(side):.0f} {unit}" for side in zip(*pairs, strict=True)))


def native_seconds(ctx: Context, size: int) -> float:
    with directory(ctx) as folder:
        return write_file(folder / "file", size)


def write_back_pass(ctx: Context, root: pathlib.Path, store: programs.Origin, size: int) -> tuple[float, int]:
    """Seconds, and the worker's peak memory."""
    with programs.Larder(ctx, store, spec=WRITE_BACK) as larder:
        seconds = write_file(larder.mount / "file", size)
        flush(larder)
        memory = machine.peak_memory(larder.worker())
    check_file(root / programs.BUCKET / "file", size)
    return seconds, memory


def write_back(ctx: Context) -> Figure:
    size, pairs, memory = 2 * GIB, [], 0
    with machine.BackedMemory(3 * size), directory(ctx) as root, store_at(ctx, root) as store:
        for _ in range(ctx.rounds):
            ours, peak = write_back_pass(ctx, root, store, size)
            memory = max(memory, peak)
            pairs.append((ours, native_seconds(ctx, size)))
    return figure(pairs, size / 1e6, "MB/s", memory)


def two_copies(ctx: Context) -> Figure:
    size, pairs, memory = 2 * GIB, [], 0
    with machine.BackedMemory(3 * size):
        for _ in range(ctx.rounds):
            with two_nodes(ctx, "--rate", "50000000") as c:
                ours = write_file(c.nodes[0].mount / "file", size)
                check_file(c.nodes[1].mount / "file", size)
                memory = max(memory, *(machine.peak_memory(node.worker_pid()) for node in c.nodes))
            pairs.append((ours, native_seconds(ctx, size)))
    return figure(pairs, size / 1e6, "MB/s", memory)


def s5cmd_seconds(url: str, path: pathlib.Path, bucket: str, **env: str) -> float:
    env |= {"AWS_ACCESS_KEY_ID": programs.KEYS[0], "AWS_SECRET_ACCESS_KEY": programs.KEYS[1], "AWS_REGION": "us-east-1",
            "AWS_EC2_METADATA_DISABLED": "true"}
    command = [programs.s5cmd(), "--log", "error", "--endpoint-url", url, "cp", *tls.S5CMD_LARGE, path, f"s3://{bucket}/direct"]
    os.sync()
    began = time.monotonic()
    subprocess.run(command, env=env, check=True)
    return time.monotonic() - began


def write_through(ctx: Context) -> Figure:
    pairs, memory = [], 0
    with directory(ctx) as root, tls.tls_store(ctx, {}, 2 * GIB, root) as store:
        write_file(root / "local", GIB)
        for _ in range(ctx.rounds):
            larder = programs.Larder(ctx, store, spec="  write: {mode: WriteThrough}\n")
            trust = f"stringData: {{ca.crt: {json.dumps(store.certificate.read_text())}, "
            larder.file.write_text(larder.file.read_text().replace("stringData: {", trust))
            with larder:
                ours = write_file(larder.mount / "file", GIB)
                check_file(root / programs.BUCKET / "file", GIB)
                memory = max(memory, machine.peak_memory(larder.worker()))
            pairs.append((ours, s5cmd_seconds(store.url, root / "local", programs.BUCKET, SSL_CERT_FILE=str(store.bundle))))
            check_file(root / programs.BUCKET / "direct", GIB)
    return figure(pairs, GIB / 1e6, "MB/s", memory)


def checkpoint_pass(cluster: Any, name: str, size: int) -> float:
    seconds = write_file(cluster.nodes[0].mount / name, size)
    cluster.nodes[0].cli("flush", "data", check=0)
    check_file(cluster.bucket / name, size)
    return seconds


def checkpoint(ctx: Context) -> Figure:
    size, pairs = 512 * MIB, []
    programs.s5cmd()  # it cannot be downloaded from inside the cluster's network
    with machine.BackedMemory(8 * size), directory(ctx) as local, two_nodes(ctx, "--rate", "50000000") as c:
        write_file(local / "file", size)
        for i in range(ctx.rounds):
            ours = checkpoint_pass(c, f"step-{i}", size)
            pairs.append((ours, s5cmd_seconds(c.origin.endpoint, local / "file", c.bucket.name)))
        return figure(pairs, size / 1e6, "MB/s", machine.peak_memory(c.nodes[0].worker_pid()))


def read_back(ctx: Context, volume: str = "") -> Figure:
    with machine.BackedMemory(5 * GIB), directory(ctx) as root, store_at(ctx, root) as store, \
            programs.Larder(ctx, store, spec=WRITE_BACK + volume) as larder:
        paths = larder.mount / "file", root / "native"
        for path in paths:
            write_file(path, GIB)
        flush(larder)
        larder.wait_sealed(GIB)
        if len({ctx.sum_of(path) for path in paths}) != 1:
            raise RuntimeError("wrong bytes in the written file")
        os.sync()
        pairs = [(ctx.read(paths[0])["seconds"], ctx.read(paths[1])["seconds"]) for _ in range(3 * ctx.rounds)]
        return figure(pairs, GIB / 1e6, "MB/s", machine.peak_memory(larder.worker()))


def appended_bytes(ctx: Context) -> Figure:
    sent = []
    with directory(ctx) as root, store_at(ctx, root) as store:
        write_file(root / programs.BUCKET / "log", GIB)
        with programs.Larder(ctx, store, spec="  write: {mode: WriteThrough}\n") as larder:
            for _ in range(ctx.rounds):
                before = store.bytes_received()
                with open(larder.mount / "log", "ab") as log:
                    log.write(b"one more line\n")
                sent.append((store.bytes_received() - before) / MIB)
        if (root / programs.BUCKET / "log").stat().st_size != GIB + 14 * ctx.rounds:
            raise RuntimeError("the store lacks lines")
    return Figure(sent)


# ---- compared with the last release ----


@contextlib.contextmanager
def released_context(ctx: Context) -> Iterator[Context]:
    """A copy of @ctx that runs the programs of the release."""
    script = pathlib.Path(__file__).resolve().parents[1] / "mk/released.sh"
    built = pathlib.Path(subprocess.check_output(["sh", script, RELEASE], text=True).strip(), "build")
    with directory(ctx) as root:
        folder = root / "release"
        released = copy.copy(ctx)
        released.build, released.larder = folder, folder / "bin/larder"
        for part in ("bin", "libexec"):  # the daemons cannot start from a private home directory
            shutil.copytree(built / part, folder / part)
        (folder / "bench").symlink_to(ctx.build.resolve() / "bench")
        yield released
