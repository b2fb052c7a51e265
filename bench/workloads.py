"""What the benchmark page measures on each mount. A step returns rates by name, and checks what it has read or written."""
import contextlib
import dataclasses
import io
import os
import pathlib
import random
import sqlite3
import subprocess
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterable

import engine_programs
import programs
import writes
from context import GIB, Context, byte_rate

TREE_FILES, SMALL_FILES, SMALL_BYTES, READERS = 20_000, 2000, 100 << 10, 32
CALLS_MAX, LOOP_S, QUIET_S = 2000, 1.5, 0.3
CHECKPOINT_BYTES = 256 * writes.MIB
PASSES_MAX = 200
PYTORCH = "2.14.1"
IMPORT = "import sys, torch; assert torch.__file__.startswith(sys.argv[1]) and torch.ones(3).sum() == 3"
GIT = "git -c user.name=bench -c user.email=bench@example.invalid -c safe.directory='*'"
PAGE = writes.BLOCK[:4096]

Results = dict[str, float]


@dataclasses.dataclass
class Mount:
    ctx: Context
    path: pathlib.Path
    directory: pathlib.Path  # for writes: one that the bucket has, and that no earlier pass has used
    await_stored: Callable[[Iterable[pathlib.Path]], object]
    requests: Callable[[], int] = int  # to the store so far
    tree_files: int = 1000  # fewer where each takes a round trip to the store

    def settle(self, paths: Iterable[pathlib.Path] = ()) -> None:
        """Between timed parts. A tool's flush need not wait for its deletions, which would slow the next part."""
        def is_quiet() -> bool:
            before = self.requests()
            time.sleep(QUIET_S)
            return self.requests() == before

        self.await_stored(paths)
        programs.wait_until("the end of the requests to the store", is_quiet, 300)


def seconds_of(work: Callable[[], object]) -> float:
    began = time.monotonic()
    work()
    return time.monotonic() - began


def save(path: pathlib.Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(content)


def shell(command: str, directory: pathlib.Path) -> None:
    subprocess.run(command, shell=True, cwd=directory, check=True, timeout=600, env=os.environ | {"GIT_CONFIG_GLOBAL": os.devnull})


def repeat(call: Callable[[int], object], most: int = CALLS_MAX) -> tuple[float, int]:
    """The rate and the number of the calls, which end after LOOP_S."""
    began, count = time.monotonic(), 0
    while count < most and time.monotonic() - began < LOOP_S:
        call(count)
        count += 1
    return count / (time.monotonic() - began), count


def require(holds: bool, fault: str) -> None:
    if not holds:
        raise RuntimeError(fault)


# ---- reads ----


def small_file(i: int) -> tuple[str, bytes]:
    return f"c{i % 40}/{i}", random.Random(i).randbytes(1024) * (SMALL_BYTES // 1024)


def fill_data(root: pathlib.Path) -> None:
    for name, content in map(small_file, range(SMALL_FILES)):
        save(root / "small" / name, content)
    writes.write_file(root / "large", GIB)


def read_large(mount: Mount) -> Results:
    path, results = mount.path / "data/large", {}
    for name in "large", "large-again":
        results[name] = byte_rate(mount.ctx.read(path)) / 1e6
        os.sync()
    with path.open("rb") as f:
        require(all(f.read(writes.MIB) == writes.BLOCK for _ in range(GIB // writes.MIB)), f"wrong bytes in {path}")
    return results


def read_small(mount: Mount) -> Results:
    top, results = mount.path / "data/small", {}
    for seed, name in enumerate(("small", "small-again"), 1):
        results[name] = SMALL_FILES / mount.ctx.tool("larder-files", "--folder", top, "--jobs", READERS, "--seed", seed)["seconds"]
        os.sync()
    require(all((top / name).read_bytes() == content for name, content in map(small_file, range(SMALL_FILES))), f"wrong bytes in {top}")
    return results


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


def look_for_missing(mount: Mount) -> Results:
    paths = [f"{mount.path}/tree/a0/b0/no{i}" for i in range(20)]
    return {"missing": repeat(lambda i: require(not os.access(paths[i % 20], os.F_OK), "a missing name exists"), 100_000)[0]}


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
    return {"import": seconds, "import-requests": mount.requests() - before}


# ---- writes ----


def fill_shared(root: pathlib.Path) -> None:
    for i in range(PASSES_MAX):
        save(root / f"{i}/old", b"1")


def put(path: str, data: bytes, flags: int) -> None:
    fd = os.open(path, os.O_WRONLY | os.O_CREAT | flags, 0o644)
    try:
        if data:
            os.write(fd, data)
    finally:
        os.close(fd)


def change_names(mount: Mount) -> Results:
    top = mount.directory
    creates, made = repeat(lambda i: put(f"{top}/{i}", b"", os.O_EXCL))
    mount.settle(top / str(i) for i in range(made))
    renames, renamed = repeat(lambda i: os.rename(f"{top}/{i}", f"{top}/r{i}"), made)
    mount.settle(top / f"r{i}" for i in range(renamed))
    unlinks, removed = repeat(lambda i: os.unlink(f"{top}/r{i}"), renamed)
    mount.settle()
    require(len(os.listdir(top)) == 1 + made - removed, f"wrong names in {top}")
    return {"create": creates, "rename": renames, "unlink": unlinks}


def reopen(mount: Mount) -> Results:
    appended, rewritten = mount.directory / "appended", mount.directory / "rewritten"
    appends, count = repeat(lambda _: put(str(appended), PAGE[:100], os.O_APPEND), 20_000)
    rewrites, _ = repeat(lambda _: put(str(rewritten), PAGE, os.O_TRUNC), 20_000)
    require(appended.read_bytes() == PAGE[:100] * count and rewritten.read_bytes() == PAGE, f"wrong bytes in {mount.directory}")
    mount.settle([appended, rewritten])
    return {"append": appends, "rewrite": rewrites}


def commit_rows(mount: Mount) -> Results:
    def commits(mode: str) -> float:
        path = mount.directory / f"{mode}.db"
        with contextlib.closing(sqlite3.connect(path, isolation_level=None)) as db:
            db.executescript(f"pragma journal_mode={mode}; pragma synchronous=FULL; create table t(x)")
            rate, count = repeat(lambda _: db.execute("insert into t values (?)", (PAGE[:200],)), 20_000)
            require(db.execute("select count(*) from t").fetchone() == (count,), f"{path} lacks rows")
        mount.settle([path])
        return rate

    return {"sqlite-wal": commits("WAL"), "sqlite": commits("DELETE")}


def source_names(count: int) -> list[str]:
    return [f"t/pkg{i // 200}/mod{i // 20}/f{i}.py" for i in range(count)]


def extract_and_remove(mount: Mount) -> Results:
    names = source_names(mount.tree_files)
    with tempfile.NamedTemporaryFile(dir=mount.ctx.work) as archive:
        with tarfile.open(archive.name, "w") as tar:
            for name in names:
                entry = tarfile.TarInfo(name)
                entry.size, entry.mtime = len(PAGE), 1_700_000_000
                tar.addfile(entry, io.BytesIO(PAGE))
        os.sync()
        closed = seconds_of(lambda: shell(f"tar xf {archive.name}", mount.directory))
    stored = closed + seconds_of(lambda: mount.await_stored(mount.directory / name for name in names))
    require(all((mount.directory / name).read_bytes() == PAGE for name in names[::10]), f"wrong bytes in {mount.directory}")
    removed = seconds_of(lambda: shell("rm -r t", mount.directory))
    mount.settle()
    return {"tar": len(names) / closed, "tar-stored": len(names) / stored, "rm": len(names) / removed}


def switch_branches(mount: Mount) -> Results:
    """All files differ between the two branches."""
    names = source_names(mount.tree_files // 2)
    with tempfile.TemporaryDirectory(dir=mount.ctx.work) as name:
        origin = pathlib.Path(name)
        for branch, command in ("one", "init -qb"), ("two", "checkout -qb"):
            for file in names:
                save(origin / file, f"{branch} {file}".encode() + PAGE)
            shell(f"{GIT} {command} {branch} && {GIT} add t && {GIT} commit -qm {branch}", origin)
        shell(f"{GIT} clone -qb one file://{origin} git", mount.directory)
    paths = [mount.directory / "git" / file for file in names]
    mount.settle(paths)
    seconds = seconds_of(lambda: shell(f"{GIT} -C git checkout -q two", mount.directory))
    require(all(path.read_bytes().startswith(b"two ") for path in paths[::10]), f"wrong bytes in {mount.directory}")
    mount.settle(paths)
    return {"git": len(names) / seconds}


def write_checkpoint(mount: Mount) -> Results:
    path = mount.directory / "checkpoint"
    seconds = writes.write_file(path, CHECKPOINT_BYTES) + seconds_of(lambda: mount.await_stored([path]))
    writes.check_file(path, CHECKPOINT_BYTES)
    mount.settle()
    return {"checkpoint": CHECKPOINT_BYTES / 1e6 / seconds}
