"""Races between nodes end as they do on one, on new and old kernels."""
import concurrent.futures
import contextlib
import errno
import fcntl
import mmap
import os
import sqlite3
import struct
import subprocess
import sys
import threading
import time

import pytest

from harness import LINUX_5_15, own_folder
from writable import MIB, Cluster


@pytest.fixture(scope="module", params=[[], [LINUX_5_15]], ids=["new", "5.15"])
def pair(request):
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Cluster(folder, stack, mode="Scratch", node_options=request.param)


@pytest.fixture
def roots(pair, request):
    (pair.nodes[0].mount / request.node.name).mkdir()
    return [node.mount / request.node.name for node in pair.nodes]


def together(work, roots):
    barrier = threading.Barrier(len(roots))
    with concurrent.futures.ThreadPoolExecutor(len(roots)) as pool:
        return list(pool.map(lambda root: (barrier.wait(), work(root))[1], roots))


def test_appends_stay_whole_beside_readers(roots):
    lines = {root: bytes([letter]) * 5000 for root, letter in zip(roots, b"ab", strict=True)}
    (roots[0] / "log").touch()

    def append(root):
        with open(root / "log", "rb", 0) as tail, open(root / "log", "ab", 0) as log:
            for _ in range(25):
                log.write(lines[root] + b"\n")
                assert b"\0" not in tail.read()
    together(append, roots)
    assert sorted((roots[0] / "log").read_bytes().split()) == sorted([*lines.values()] * 25)


@pytest.mark.parametrize("items", [2, pytest.param(20, marks=pytest.mark.slow)])
def test_a_rename_has_one_winner(roots, items):
    (roots[0] / "taken").mkdir()
    for n in range(items * 4):
        (os.mkdir if n & 1 else os.mknod)(roots[0] / str(n))

        def claim(root, n=n):
            try:
                return os.rename(root / str(n), root / (f"taken/{n}" if n & 2 else f"{n}.taken")) or 0
            except OSError as e:
                return e.errno
        assert sorted(together(claim, roots * 4)) == [0] + [errno.ENOENT] * 7, n


def test_a_file_that_is_open_under_its_old_and_its_new_name_is_coherent(roots):
    a, b = roots
    (a / "old").write_bytes(b"first")
    with open(b / "old", "rb", 0) as reader:
        assert reader.read() == b"first"
        (a / "old").rename(a / "new")
        for mode, text in ("r+b", b"second"), ("wb", b"3rd"):
            with open(b / "new", mode, 0) as writer:
                writer.write(text)
                assert os.pread(reader.fileno(), 99, 0) == text


def test_all_nodes_remove_one_tree(roots):
    for n in range(12):
        (roots[0] / f"tree/{n % 4}").mkdir(parents=True, exist_ok=True)
        (roots[0] / f"tree/{n % 4}/{n}").touch()
    assert together(lambda root: subprocess.run(["rm", "-rf", root / "tree"], capture_output=True, check=False).stderr, roots) == [b""] * 2
    assert os.listdir(roots[0]) == []


def test_a_working_directory_that_is_renamed_moved_and_removed(roots):
    a, b = roots
    (a / "old").mkdir()
    (a / "parent").mkdir()
    with contextlib.chdir(b / "old"):
        (a / "old").rename(a / "new")
        assert os.listdir(b / "new") == [] and os.getcwd() == str(b / "new")
        (a / "new").rename(a / "parent/new")
        (b / "parent/new/x").touch()
        assert os.stat("x") == os.stat(b / "parent/new/x")
        os.rename("x", "y")
        assert not (b / "parent/new/x").exists()
        os.unlink("y")
        (a / "parent/new").rmdir()
        assert os.listdir() == []
        with pytest.raises(FileNotFoundError):
            os.mkdir("z")
        os.chdir("..")


@pytest.mark.parametrize("kind", ["mkdir", "touch"])
def test_a_name_that_another_node_has_just_renamed_to_is_taken(roots, kind):
    a, b = roots
    (b / "file").touch()
    calls = [os.mkdir, os.mkfifo, lambda path: path.symlink_to("x"), lambda path: path.hardlink_to(b / "file"),
             lambda path: path.touch(exist_ok=False)]
    for n, call in enumerate(calls):
        getattr(a / f"old{n}", kind)()
        (b / f"old{n}").stat()
        (a / f"old{n}").rename(a / f"new{n}")
        with concurrent.futures.ThreadPoolExecutor(1) as thread, pytest.raises(FileExistsError):
            thread.submit(call, b / f"new{n}").result()


def test_a_thread_follows_one_renamed_working_directory_after_another(roots):
    a, b = roots
    for name in "first", "second":
        (a / name).mkdir()
        with contextlib.chdir(b / name):
            (a / name).rename(a / f"{name}.new")
            assert os.listdir(b / f"{name}.new") == [] and os.getcwd() == str(b / f"{name}.new")


def test_a_working_directory_is_followed_after_the_grant_of_its_name_has_expired(roots):
    a, b = roots
    (a / "old").mkdir()
    with contextlib.chdir(b / "old"):
        (a / "old").rename(a / "new")
        time.sleep(3.1)
        assert os.listdir(b / "new") == [] and os.getcwd() == str(b / "new")


def test_a_lock_is_free_when_its_close_has_returned(roots):
    path, whole = roots[0] / "locked", struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0)
    path.touch()
    for _ in range(20):
        with open(path, "r+b") as second:
            with open(path, "r+b") as first:
                fcntl.fcntl(first, fcntl.F_OFD_SETLKW, whole)
            fcntl.fcntl(second, fcntl.F_OFD_SETLK, whole)
    (roots[0] / "read").touch()
    with open(roots[0] / "read") as reader, open(roots[1] / "read", "r+") as writer:
        fcntl.lockf(reader, fcntl.LOCK_SH)
        with pytest.raises(BlockingIOError):
            fcntl.fcntl(writer, fcntl.F_OFD_SETLK, whole)
        os.close(os.dup(reader.fileno()))
        fcntl.fcntl(writer, fcntl.F_OFD_SETLK, whole)


def test_a_database_in_wal_mode_is_open_on_one_node_at_a_time(pair, roots):
    def connect(root):
        return contextlib.closing(sqlite3.connect(root / "db", isolation_level=None))
    with connect(roots[0]) as first, connect(roots[1]) as second:
        first.executescript("pragma journal_mode=wal; create table t(n); insert into t values (1)")
        with pytest.raises(sqlite3.OperationalError):
            second.execute("insert into t values (2)")
        subprocess.run([sys.executable, "-c", "import sqlite3; sqlite3.connect('db').executescript('insert into t values (3)')"],
                       cwd=roots[0], check=True)
    assert f"/{roots[0].name}/db-shm: refused" in pair.nodes[1].cli("status").stdout
    with connect(roots[1]) as second:
        assert second.execute("select n from t").fetchall() == [(1,), (3,)]


def test_a_lock_file_that_its_holders_remove_always_opens(roots):
    def use(root):
        for _ in range(10):
            with open(root / "lock", "w+b") as f:
                fcntl.flock(f, fcntl.LOCK_EX)
                (root / "lock").unlink(missing_ok=True)
    together(use, roots)
    assert os.listdir(roots[0]) == []


def test_status_names_a_file_whose_mappings_may_overwrite_each_other(pair, roots):
    (roots[0] / "array").write_bytes(bytes(100))
    with open(roots[0] / "array", "r+b") as f, open(roots[1] / "array", "r+b") as g, \
            mmap.mmap(f.fileno(), 0) as first, mmap.mmap(g.fileno(), 0) as second:
        for file, mapped in [(f, first), (g, second)] * 2:
            fcntl.flock(file, fcntl.LOCK_EX)
            mapped[0] += 1
            mapped.flush()
            fcntl.flock(file, fcntl.LOCK_UN)
        assert second[0] == 4 and not any("a shared mapping" in node.cli("status").stdout for node in pair.nodes)
        first[1] = 1
        first.flush()
    assert f"/{roots[0].name}/array: a shared mapping" in pair.nodes[0].cli("status").stdout


def test_holes_can_be_punched_and_found(roots):
    path = roots[0] / "sparse"
    path.write_bytes(b"x" * 4 * MIB)
    subprocess.run(["fallocate", "--punch-hole", "-o", "1M", "-l", "1M", path], check=True)
    subprocess.run(["fallocate", "--zero-range", "-o", "3M", "-l", "2M", path], check=True)
    with open(roots[1] / "sparse", "r+b", 0) as f:
        assert f.read() == (b"x" * MIB + bytes(MIB)) * 2 + bytes(MIB)
        assert os.fstat(f.fileno()).st_blocks * 512 == 2 * MIB
        assert (f.seek(0, os.SEEK_HOLE), f.seek(MIB, os.SEEK_DATA)) == (MIB, 2 * MIB)
        with pytest.raises(OSError, match=os.strerror(errno.ENXIO)):
            f.seek(3 * MIB, os.SEEK_DATA)
        with mmap.mmap(f.fileno(), 0) as mapped:
            mapped[4 * MIB] = 1
            assert f.seek(3 * MIB, os.SEEK_DATA) == 4 * MIB
