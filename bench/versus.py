"""Walks, imports, small files and creates beside JuiceFS, GeeseFS and Mountpoint, on one MinIO that is 20 ms away."""
import concurrent.futures
import contextlib
import dataclasses
import functools
import os
import pathlib
import random
import shutil
import socket
import statistics
import subprocess
import sys
import tempfile
import time
import types
import urllib.request
from collections.abc import Callable, Iterator
from typing import Any

import cloud_servers
import engine_programs
import other_mounts
import programs
import s3
import writes
from context import Context
from first_reads import Register, take_turns
from ports import free_port
from rounds import Figure

DELAY_MS = 20
TREE_FILES, SMALL_FILES, SMALL_BYTES, READERS, CREATES = 20_000, 2000, 100 << 10, 32, 2000
PYTORCH = "2.14.1"
SPECS = {"Snapshot": "", "OnDemand": "  sync: {mode: OnDemand}\n", "writable": writes.WRITE_BACK, "writable-heads": writes.WRITE_BACK}
IMPORT = "import sys, torch; assert torch.__file__.startswith(sys.argv[1]) and torch.ones(3).sum() == 3"

Results = dict[str, float]  # rates and counts


@dataclasses.dataclass
class Mount:
    path: pathlib.Path
    requests: Callable[[], int]  # to the store so far


def seconds_of(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def save(path: pathlib.Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


# ---- walks ----


def fill_tree(root: pathlib.Path) -> None:
    for i in range(TREE_FILES):
        save(root / f"a{i // 1000}/b{i // 50}/f{i}", b"")


def walk(mount: Mount) -> Results:
    def rate(command: str, mark: str) -> float:
        began = time.monotonic()
        found = subprocess.check_output(command.split(), cwd=mount.path, text=True, timeout=600).count(mark)
        if found != TREE_FILES:
            raise RuntimeError(f"{command} shows {found} files in {mount.path}")
        return TREE_FILES / (time.monotonic() - began)

    results = {"find": rate("find tree -type f", "\n"), "ls-first": rate("ls -lRn tree", "\n-")}
    time.sleep(1.2)  # the kernel's entries expire
    return results | {"ls-warm": rate("ls -lRn tree", "\n-")}


def walk_memory(ctx: Context) -> Figure:
    """On the stand-in for S3, which lists no modes. Reading them would take a million HEAD requests."""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {f"a{i // 40}/b{i}/f": "1x1000" for i in range(1000)})
    try:
        with programs.Larder(ctx, origin, spec="  write: {mode: WriteBack, replicas: 1, readPosixMetadata: false}\n") as larder:
            ctx.watch.take_peaks()
            found = subprocess.check_output(["find", larder.mount, "-type", "f", "-size", "1c", "-printf", "."], timeout=1800)
            if len(found) != 1_000_000:
                raise RuntimeError(f"find shows {len(found)} files")
            return Figure([ctx.watch.take_peaks()["larder-node"] / (1 << 20)])
    finally:
        origin.stop()


# ---- small files ----


def small_file(i: int) -> tuple[str, bytes]:
    return f"c{i % 40}/{i}", random.Random(i).randbytes(1024) * (SMALL_BYTES // 1024)


def fill_small(root: pathlib.Path) -> None:
    for name, content in map(small_file, range(SMALL_FILES)):
        save(root / name, content)


def read_small(mount: Mount) -> Results:
    def read(i: int) -> None:
        name, content = small_file(i)
        if (mount.path / "small" / name).read_bytes() != content:
            raise RuntimeError(f"wrong bytes in {mount.path}/small/{name}")

    order = random.Random(1).sample(range(SMALL_FILES), SMALL_FILES)
    with concurrent.futures.ThreadPoolExecutor(READERS) as pool:
        return {"small": SMALL_FILES / seconds_of(lambda: list(pool.map(read, order)))}


# ---- imports ----


def torch_prefix() -> pathlib.Path:
    given = os.environ.get("TORCH_PREFIX")
    return pathlib.Path(given) if given else engine_programs.conda("pytorch-cpu", PYTORCH)


def fill_site(root: pathlib.Path) -> None:
    """Bytecode is marked as independent of the times of its sources, which a bucket does not keep."""
    site = pathlib.Path(subprocess.check_output([torch_prefix() / "bin/python", "-c", "import site; print(site.getsitepackages()[0])"],
                                                text=True).strip())
    for top in "numpy", "torch", "torchgen", "optree":
        for directory, subdirectories, names in os.walk(site / top):
            subdirectories[:] = [name for name in subdirectories if name not in ("include", "tests", "share")]
            for path in filter(pathlib.Path.is_file, (pathlib.Path(directory, name) for name in names)):
                data = path.read_bytes()
                save(root / path.relative_to(site), data[:4] + b"\1\0\0\0" + data[8:] if path.suffix == ".pyc" else data)


def import_torch(mount: Mount) -> Results:
    site, prefix, before = mount.path / "site", torch_prefix(), mount.requests()
    environment = os.environ | {"PYTHONPATH": str(site), "LD_LIBRARY_PATH": f"{site}/torch/lib:{prefix}/lib"}
    seconds = seconds_of(lambda: subprocess.run([prefix / "bin/python", "-B", "-c", IMPORT, site], env=environment, check=True,
                                                timeout=600))
    return {"import": 1 / seconds, "import-requests": mount.requests() - before}


# ---- creates ----


def fill_shared(root: pathlib.Path) -> None:
    for i in range(100):
        save(root / f"{i}/old", b"1")


def create(mount: Mount) -> Results:
    """In a directory that no earlier pass has used."""
    directory = next(path for path in sorted((mount.path / "shared").iterdir()) if os.listdir(path) == ["old"])
    began, count = time.monotonic(), 0
    while count < CREATES and time.monotonic() - began < 3:
        os.close(os.open(directory / str(count), os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o644))
        count += 1
    return {"creates": count / (time.monotonic() - began)}


# ---- the store and its mounts ----


@dataclasses.dataclass(frozen=True)
class Workload:
    directory: str
    fill: Callable[[pathlib.Path], None]
    run: Callable[[Mount], Results]
    sides: tuple[str, ...]  # those of other_mounts.PEERS that are not installed are left out


ALL_PEERS = tuple(other_mounts.PEERS)
WALKS = Workload("tree", fill_tree, walk, ("writable", "writable-heads", "OnDemand", *ALL_PEERS))
SMALL = Workload("small", fill_small, read_small, ("writable", *ALL_PEERS))
IMPORTS = Workload("site", fill_site, import_torch, ("Snapshot", "OnDemand", "writable", "JuiceFS"))
OTHER_IMPORTS = Workload("site", fill_site, import_torch, ("Snapshot", "GeeseFS", "Mountpoint"))
CREATION = Workload("shared", fill_shared, create, ("writable", "JuiceFS"))


class Store:
    """MinIO in memory, with the files of one workload as plain objects, and in a volume of JuiceFS."""

    def __init__(self, ctx: Context, stack: contextlib.ExitStack, work: Workload, with_juicefs: bool) -> None:
        self.ctx, self.port, self.metadata = ctx, free_port(), ""
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
        memory = self.folder / "memory"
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
    def mounted(self, side: str) -> Iterator[Mount]:
        """A new mount with an empty cache, behind a relay of its own."""
        counter = self.folder / "requests"
        counter.write_bytes(bytes(8))
        with contextlib.ExitStack() as stack:
            with socket.create_server(("127.0.0.1", 0), backlog=1024) as listener:
                store = types.SimpleNamespace(url=f"http://127.0.0.1:{listener.getsockname()[1]}", keys=programs.KEYS,
                                              metadata=self.metadata)
                command = [self.ctx.build / "bench/larder-relay", str(self.port), str(DELAY_MS), counter]
                stack.callback(programs.end, subprocess.Popen([*command, *["anonymous"] * side.endswith("-heads")],
                                                              stdin=listener.fileno()))
            mount: Any = stack.enter_context(programs.Larder(self.ctx, store, spec=SPECS[side]) if side in SPECS
                                             else other_mounts.PEERS[side](self.ctx, store))
            os.sync()
            yield Mount(mount.mount, lambda: int.from_bytes(counter.read_bytes(), sys.byteorder))


@functools.cache
def measure(ctx: Context, work: Workload) -> dict[str, list[Results]]:
    sides = [side for side in work.sides if side in SPECS or other_mounts.is_installed(side)]
    ctx.drop_hot()
    with contextlib.ExitStack() as stack:
        store = Store(ctx, stack, work, "JuiceFS" in sides)

        def run(side: str) -> Results:
            with store.mounted(side) as mount:
                return work.run(mount)

        return take_turns(ctx.rounds, {side: functools.partial(run, side) for side in sides})


def shown(key: str, value: float) -> str:
    return f"{1 / value:.3g} s" if key == "import" else f"{value:.0f} {'requests' if key.endswith('requests') else 'files/s'}"


def beside(work: Workload, key: str, side: str, peer: str, ctx: Context) -> Figure:
    other_mounts.require(peer)
    values = {name: [one[key] for one in results] for name, results in measure(ctx, work).items()}
    others = [peer, *(name for name in values if name not in SPECS and name != peer)]
    return Figure([ours / theirs for ours, theirs in zip(values[side], values[peer], strict=True)], [],
                  shown(key, statistics.median(values[side])),
                  ", ".join(f"{name} {shown(key, statistics.median(values[name]))}" for name in others))


def register(row: Register) -> None:
    row("walk-memory", "larder-node memory while `find` reads the sizes of a million files, writable", "", 256, 128, False, "MiB",
        by_name=True)(walk_memory)
    creates = ("empty files in a directory of the bucket. At close, Larder's WriteBack has synced the name at its master; "
               f"for JuiceFS, {other_mounts.JuiceFS.promise}")
    for name, title, work, key, side, peer, floor, target in (
            ("find", "cold `find` of 20,000 files, writable", WALKS, "find", "writable", "GeeseFS", 0.5, 2),
            ("find-demand", "cold `find` of 20,000 files, OnDemand", WALKS, "find", "OnDemand", "GeeseFS", 1, 3),
            ("ls-first", "first `ls -lR` after that, writable, where listings have the modes", WALKS, "ls-first", "writable", "GeeseFS",
             1, 2),
            ("ls-heads", "first `ls -lR` after that, writable, with a HEAD for each file", WALKS, "ls-first", "writable-heads", "GeeseFS",
             0.15, 0.4),
            ("ls-warm", "warm `ls -lR`, writable", WALKS, "ls-warm", "writable", "JuiceFS", 0.8, 2),
            ("small", "2,000 cold files of 100 KiB in random order, 32 readers, writable", SMALL, "small", "writable", "JuiceFS", 0.9, 1.5),
            ("import", "cold `import torch`, Snapshot", IMPORTS, "import", "Snapshot", "JuiceFS", 2.2, 4),
            ("import-demand", "cold `import torch`, OnDemand", IMPORTS, "import", "OnDemand", "JuiceFS", 1, 2.5),
            ("import-writable", "cold `import torch`, writable", IMPORTS, "import", "writable", "JuiceFS", 1, 2.5),
            ("import-requests", "store requests of a cold `import torch`, Snapshot", IMPORTS, "import-requests", "Snapshot", "JuiceFS",
             6, 3),
            ("import-geesefs", "cold `import torch`, Snapshot", OTHER_IMPORTS, "import", "Snapshot", "GeeseFS", None, None),
            ("import-mountpoint", "cold `import torch`, Snapshot", OTHER_IMPORTS, "import", "Snapshot", "Mountpoint", None, None),
            ("creates", creates, CREATION, "creates", "writable", "JuiceFS", 1, 2.2)):
        row(f"versus-{name}", title, peer, floor, target, not key.endswith("requests"), by_name=True)(
            functools.partial(beside, work, key, side, peer))
