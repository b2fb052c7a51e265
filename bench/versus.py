"""The rows of the benchmark page: each workload on Larder and on the same other tools, over one MinIO that is 20 ms away."""
import concurrent.futures
import contextlib
import dataclasses
import functools
import itertools
import os
import pathlib
import shutil
import socket
import sqlite3
import statistics
import subprocess
import sys
import tempfile
import types
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import cloud_servers
import machine
import other_mounts
import programs
import s3
import workloads
import writes
from context import GIB, Context
from turns import Register, take_turns
from ports import free_port
from rounds import Figure
from workloads import Mount, Results, save

DELAY_MS = 20
SLOW_TREE_FILES = 100
SPECS = {"listed": "", "writable": writes.WRITE_BACK}


@dataclasses.dataclass(frozen=True)
class Workload:
    directory: str
    fill: Callable[[pathlib.Path], None]
    steps: tuple[Callable[[Mount], Results], ...]
    sides: tuple[str, ...]  # of SPECS


READS = Workload("data", workloads.fill_data, (workloads.read_small, workloads.read_large), ("listed", "writable"))
WALKS = Workload("tree", workloads.fill_tree, (workloads.walk, workloads.look_for_missing), ("writable",))
IMPORTS = Workload("site", workloads.fill_site, (workloads.import_torch,), ("listed", "writable"))
WRITES = Workload("shared", workloads.fill_shared, (
    workloads.change_names, workloads.reopen, workloads.commit_rows, workloads.extract_and_remove, workloads.switch_branches,
    workloads.write_checkpoint), ("writable",))


@contextlib.contextmanager
def relay(ctx: Context, port: int, delay_ms: int) -> Iterator[Any]:
    """The server on that port of loopback, that far away."""
    counter = ctx.work / f"requests-{port}"
    counter.write_bytes(bytes(8))
    with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
        url = f"http://127.0.0.1:{listener.getsockname()[1]}"
        process = subprocess.Popen([ctx.build / "bench/larder-relay", str(port), str(delay_ms), counter], stdin=listener.fileno())
    try:
        yield types.SimpleNamespace(url=url, keys=None, requests=lambda: int.from_bytes(counter.read_bytes(), sys.byteorder))
    finally:
        programs.end(process)


class Store:
    """MinIO in memory, with the files of one workload as plain objects, and in a volume of JuiceFS."""

    def __init__(self, ctx: Context, stack: contextlib.ExitStack, work: Workload, with_juicefs: bool) -> None:
        self.ctx, self.port, self.metadata = ctx, free_port(), ""
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
        self.passes = itertools.count()
        memory = self.folder / "memory"
        self.objects = memory / "minio" / programs.BUCKET
        memory.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "tmpfs", memory], check=True)
        stack.callback(programs.unmount, memory)
        url = stack.enter_context(cloud_servers.daemon(
            self.folder, self.port, programs.minio(), "--no-compat", "server", "--quiet", "--address", f"127.0.0.1:{self.port}",
            memory / "minio", HOME=str(self.folder), MINIO_ROOT_USER=programs.KEYS[0], MINIO_ROOT_PASSWORD=programs.KEYS[1],
            MINIO_UPDATE="off", MINIO_BROWSER="off", MINIO_CI_CD="1", MINIO_SCANNER_SPEED="slowest", MINIO_API_REQUESTS_MAX="2000"))
        programs.wait_until("MinIO", lambda: self.is_ready(url))
        source = memory / "files" / work.directory
        work.fill(source)
        files = [path for path in source.rglob("*") if path.is_file()]
        address = url.removeprefix("http://")
        for bucket in programs.BUCKET, other_mounts.JUICEFS_BUCKET:
            s3.make_bucket(address, bucket, programs.KEYS)
        self.copy(files, lambda path: s3.put_file(address, programs.BUCKET, path.relative_to(source.parent), programs.KEYS, path))
        if with_juicefs:
            self.metadata = stack.enter_context(other_mounts.juicefs_volume(ctx, self.folder, url))
            with other_mounts.JuiceFS(ctx, types.SimpleNamespace(url=url, metadata=self.metadata)) as juicefs:
                self.copy(files, lambda path: save(juicefs.mount / path.relative_to(source.parent), path.read_bytes()))
            other_mounts.set_redis_syncs(self.metadata, "always")
        shutil.rmtree(source)

    @staticmethod
    def is_ready(url: str) -> bool:
        with contextlib.suppress(OSError), urllib.request.urlopen(f"{url}/minio/health/cluster", timeout=10):
            return True
        return False

    @staticmethod
    def copy(files: list[pathlib.Path], one: Callable[[pathlib.Path], object]) -> None:
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(one, files))

    @contextlib.contextmanager
    def relayed(self) -> Iterator[Any]:
        """The store behind a new relay, which delays and counts the requests."""
        with relay(self.ctx, self.port, DELAY_MS) as far:
            yield types.SimpleNamespace(url=far.url, keys=programs.KEYS, metadata=self.metadata, requests=far.requests)

    def await_stored(self, mount: Any, paths: Iterable[pathlib.Path]) -> None:
        if isinstance(mount, programs.Larder):
            os.getxattr(mount.mount, "user.larder.flush")
        else:
            mount.drain()
        for path in paths if getattr(mount, "is_plain", True) else ():
            programs.wait_until(f"the upload of {path}", (self.objects / path.relative_to(mount.mount) / "xl.meta").exists, 120)

    @contextlib.contextmanager
    def mounted(self, side: str) -> Iterator[Mount]:
        """A new mount with an empty cache."""
        with self.relayed() as store:
            kind = functools.partial(programs.Larder, spec=SPECS[side]) if side in SPECS else other_mounts.PEERS[side]
            mount: Any = kind(self.ctx, store)
            if isinstance(mount, other_mounts.JuiceFS):
                other_mounts.set_redis_syncs(self.metadata, mount.redis_syncs)
            with mount:
                os.sync()
                yield Mount(self.ctx, mount.mount, mount.mount / f"shared/{next(self.passes)}", functools.partial(self.await_stored, mount),
                            store.requests, SLOW_TREE_FILES if getattr(mount, "waits_for_store", False) else Mount.tree_files)


def run_steps(store: Store, work: Workload, side: str) -> Results:
    """Another tool may lack a call that a step needs, and then has no result for it."""
    results: Results = {}
    with store.mounted(side) as mount:
        for step in work.steps:
            try:
                results |= step(mount)
            except (OSError, RuntimeError, sqlite3.Error, subprocess.SubprocessError) as e:
                if side in SPECS:
                    raise
                print(f"{side} failed in {step.__name__}: {e}", file=sys.stderr)
    return results


@functools.cache
def measure(ctx: Context, work: Workload) -> dict[str, list[Results]]:
    sides = [*work.sides, *filter(other_mounts.is_installed, other_mounts.PEERS)]
    ctx.drop_hot()
    with contextlib.ExitStack() as stack:
        store = Store(ctx, stack, work, "JuiceFS" in sides)
        if work is READS:
            stack.enter_context(machine.BackedMemory(5 * GIB))
        return take_turns(ctx.rounds, {side: functools.partial(run_steps, store, work, side) for side in sides})


def beside(work: Workload, key: str, unit: str, side: str, peer: str | None, ctx: Context) -> Figure:
    if peer:
        other_mounts.require(peer)
    return compare(measure(ctx, work), key, unit, side, peer)


def compare(measured: dict[str, list[Results]], key: str, unit: str, side: str, peer: str | None) -> Figure:
    """The ratio to @peer, or to the best tool. The baseline names that first, and then all others."""
    values = {name: [one[key] for one in results] for name, results in measured.items() if all(key in one for one in results)}
    medians = {name: statistics.median(each) for name, each in values.items()}
    others = sorted((name for name in values if name not in SPECS), key=medians.__getitem__, reverse=unit.endswith("/s"))
    others.sort(key=lambda name: name != peer)
    if not others or (peer and others[0] != peer):
        raise RuntimeError(f"{peer or 'each other tool'} has failed")
    pairs = zip(values[side], values[others[0]], strict=True)
    shown = {name: f"{value:.3g}" if value < 100 else f"{value:.0f}" for name, value in medians.items()}
    return Figure([theirs / ours if unit == "s" else ours / theirs for ours, theirs in pairs], [], f"{shown[side]} {unit}",
                  ", ".join(f"{name} {shown[name]}" for name in others))


def register(row: Register) -> None:
    fast = other_mounts.FastJuiceFS.name
    for name, title, work, key, unit, side, peer, floor, target in (
            ("large", "First read of 1 GiB", READS, "large", "MB/s", "listed", "JuiceFS", 1.6, 2.5),
            ("large-again", "Its second read", READS, "large-again", "MB/s", "listed", "JuiceFS", 1, 1.7),
            ("small", "First epoch over 2,000 files of 100 KiB", READS, "small", "files/s", "listed", None, None, None),
            ("small-again", "Second epoch", READS, "small-again", "files/s", "listed", None, None, None),
            ("small-writable", "Second epoch, writable", READS, "small-again", "files/s", "writable", fast, 1.3, 3),
            ("import", "Cold `import torch`", IMPORTS, "import", "s", "listed", "JuiceFS", 2.2, 4),
            ("import-writable", "Cold `import torch`, writable", IMPORTS, "import", "s", "writable", "JuiceFS", 1, 2.5),
            ("import-requests", "Store requests of a cold `import torch`", IMPORTS, "import-requests", "requests", "listed",
             "JuiceFS", 6, 3),
            ("find", "Cold `find` of 20,000 files, writable", WALKS, "find", "files/s", "writable", "GeeseFS", 2.5, 5),
            ("ls-first", "First `ls -lR` after that", WALKS, "ls-first", "files/s", "writable", "GeeseFS", 1, 2),
            ("ls-warm", "Warm `ls -lR`", WALKS, "ls-warm", "files/s", "writable", fast, 0.7, 1.2),
            ("missing", "Looking for missing names", WALKS, "missing", "calls/s", "writable", fast, 0.8, 1.2),
            ("create", "Creating empty files", WRITES, "create", "calls/s", "writable", "JuiceFS", 1.8, 3),
            ("rename", "Renaming them", WRITES, "rename", "calls/s", "writable", "JuiceFS", 3, 4.5),
            ("unlink", "Deleting them", WRITES, "unlink", "calls/s", "writable", "JuiceFS", 3, 4.5),
            ("append", "Open, append and close", WRITES, "append", "calls/s", "writable", fast, 3, 9),
            ("rewrite", "Rewriting 4 KiB", WRITES, "rewrite", "calls/s", "writable", fast, 2.5, 11),
            ("sqlite-wal", "SQLite commits, WAL", WRITES, "sqlite-wal", "commits/s", "writable", fast, 3, 8),
            ("sqlite", "SQLite commits, journal", WRITES, "sqlite", "commits/s", "writable", fast, 2, 5),
            ("tar", "`tar x` of files of 4 KiB", WRITES, "tar", "files/s", "writable", None, None, None),
            ("tar-stored", "The same until stored", WRITES, "tar-stored", "files/s", "writable", "GeeseFS", 0.75, 1.2),
            ("rm", "`rm -r` of those files", WRITES, "rm", "files/s", "writable", "GeeseFS", 0.7, 1.5),
            ("git", "Switching git branches", WRITES, "git", "files/s", "writable", "GeeseFS", 1, 2),
            ("checkpoint", "A checkpoint of 256 MiB until stored", WRITES, "checkpoint", "MB/s", "writable", None, None, None)):
        row(f"versus-{name}", title, peer or "the fastest tool", floor, target, unit != "requests")(
            functools.partial(beside, work, key, unit, side, peer))
