"""Files that several nodes use at once: cached metadata, locks, shared writes, hard links and extended attributes."""
import concurrent.futures
import contextlib
import errno
import fcntl
import os
import signal
import sqlite3
import struct
import subprocess
import sys

import pytest

from harness import own_folder, random_bytes, wait_for
from writable import MIB, Cluster, files_of, flush, writable

MODES = ["WriteThrough", "WriteBack", "Scratch"]


@pytest.fixture(scope="module")
def shared_cluster():
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Cluster(folder, stack, mode="WriteBack")


@pytest.fixture
def roots(shared_cluster, request):
    """An empty directory, as each node shows it."""
    (shared_cluster.nodes[0].mount / request.node.name).mkdir()
    return [node.mount / request.node.name for node in shared_cluster.nodes]


def error_of(call, *args):
    try:
        call(*args)
    except OSError as e:
        return e.errno
    return 0


# docs/semantics.md#every-node-sees-a-closed-file
def test_each_change_is_seen_at_once_by_a_node_that_has_cached_the_old_state(roots):
    a, b = roots

    def shown(root):
        found = {}
        for name in ("f", "g", "d", "d/f", "e", "e/f"):
            with contextlib.suppress(FileNotFoundError):
                s = (root / name).stat()
                content = (root / name).is_file() and (root / name).read_bytes()
                found[name] = (s.st_mode, s.st_size, s.st_nlink, s.st_mtime_ns, s.st_ino, content)
        return found
    changes = [lambda r: (r / "f").write_bytes(b"one"), lambda r: (r / "f").write_bytes(b"longer"), lambda r: (r / "f").chmod(0o600),
               lambda r: (r / "f").rename(r / "g"), lambda r: (r / "d").mkdir(), lambda r: os.link(r / "g", r / "d/f"),
               lambda r: (r / "g").write_bytes(b"both"), lambda r: (r / "d").rename(r / "e"), lambda r: os.utime(r / "e/f", (1, 2)),
               lambda r: (r / "g").unlink(), lambda r: (r / "e/f").rename(r / "f"), lambda r: (r / "e").rmdir(),
               lambda r: (r / "f").unlink()]
    for writers in ((a,), (b,), (a, b)):
        for i, change in enumerate(changes):
            before = shown(a), shown(b)
            change(writers[i % len(writers)])
            assert shown(a) == shown(b) != before[0] == before[1], f"change {i}"


def test_warm_lookups_need_no_master(shared_cluster, roots):
    (roots[0] / "f").write_bytes(b"warm")
    flush(shared_cluster.nodes[0])
    master = shared_cluster.group.masters[1].process

    def use():
        return (roots[1] / "f").read_bytes(), (roots[1] / "missing").exists()

    def use_without_master():
        use()
        master.send_signal(signal.SIGSTOP)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            try:
                return concurrent.futures.wait([pool.submit(use)], 1).done
            finally:
                master.send_signal(signal.SIGCONT)
    # A lookup is cached only once the node has a session, and until its listing expires.
    (done,) = wait_for("the lookups to be cached", use_without_master)
    assert done.result() == (b"warm", False)


# docs/semantics.md#locks-hold-in-the-whole-cluster
def test_locked_increments_and_appends_from_all_nodes_add_up(roots):
    (roots[0] / "counter").write_text("0")
    increment = "n=$(cat counter); echo $((n + 1)) > counter"
    script = f"exec 3>> log; for i in $(seq 15); do flock lock sh -c '{increment}'; echo $0 $i >&3; done"
    writers = [subprocess.Popen(["sh", "-ec", script, str(i)], cwd=root) for i, root in enumerate(roots * 2)]
    assert [w.wait(120) for w in writers] == [0] * 4
    assert (roots[1] / "counter").read_text() == "60\n"
    assert sorted((roots[0] / "log").read_text().splitlines()) == sorted(f"{i} {k}" for i in range(4) for k in range(1, 16))


# docs/semantics.md#writers-on-several-nodes-take-turns
def test_nodes_write_disjoint_ranges_of_an_open_file(shared_cluster, roots):
    data = random_bytes(4 * MIB, 5)

    def write_half(turn):
        with open(os.open(roots[turn] / "f", os.O_RDWR | os.O_CREAT), "r+b", buffering=0) as f:
            for at in range(turn * 100_000, len(data), 200_000):
                os.pwrite(f.fileno(), data[at:at + 100_000], at)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        list(pool.map(write_half, (0, 1)))
    flush(shared_cluster.nodes[0])
    assert all((root / "f").read_bytes() == data for root in (*roots, shared_cluster.bucket / roots[0].name))


def test_sqlite_takes_transactions_from_both_nodes(roots):
    with contextlib.closing(sqlite3.connect(roots[0] / "db", isolation_level=None)) as db:
        db.executescript("create table t(n); insert into t values(0);")

        def add(root):
            with contextlib.closing(sqlite3.connect(root / "db", timeout=100, isolation_level=None)) as own:
                own.executescript("begin immediate; update t set n = n + 1; commit;" * 10)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            list(pool.map(add, roots))
        assert db.execute("select n, integrity_check from t, pragma_integrity_check").fetchone() == (20, "ok")


def test_byte_ranges_conflict_across_nodes_and_end_with_a_close(roots):
    (roots[0] / "f").touch()
    with open(roots[0] / "f", "r+b") as a, open(roots[1] / "f", "r+b") as b:
        fcntl.lockf(a, fcntl.LOCK_EX, 30, 0)
        fcntl.lockf(a, fcntl.LOCK_UN, 10, 10)
        fcntl.lockf(a, fcntl.LOCK_SH, 5, 25)
        tried = [error_of(fcntl.lockf, b, fcntl.LOCK_SH | fcntl.LOCK_NB, 1, at) for at in (9, 10, 19, 20, 25, 30)]
        assert tried == [errno.EAGAIN, 0, 0, errno.EAGAIN, 0, 0]
        found = fcntl.fcntl(b, fcntl.F_GETLK, struct.pack("hhqqi", fcntl.F_WRLCK, 0, 15, 8, 0))
        assert struct.unpack("hhqqi", found)[:4] == (fcntl.F_WRLCK, 0, 20, 5)
        assert error_of(fcntl.flock, b, fcntl.LOCK_EX | fcntl.LOCK_NB) == 0, "the two kinds are independent"
        open(roots[0] / "f", "rb").close()
        assert error_of(fcntl.lockf, b, fcntl.LOCK_EX | fcntl.LOCK_NB) == 0


def test_locks_and_their_waiters_survive_a_killed_worker_and_signals_end_a_wait(shared_cluster, roots):
    (roots[0] / "lock").touch()
    program = "import fcntl, sys; f = open('lock'); print(flush=True); fcntl.flock(f, fcntl.LOCK_EX)"
    with open(roots[0] / "lock") as held, contextlib.ExitStack() as stack:
        fcntl.flock(held, fcntl.LOCK_EX)
        waiters = [stack.enter_context(subprocess.Popen([sys.executable, "-Sc", program], cwd=roots[1], stdout=subprocess.PIPE))
                   for _ in range(3)]
        stack.callback(fcntl.flock, held, fcntl.LOCK_UN)
        wait_for("the waiters", lambda: all(w.stdout.readline() for w in waiters))
        for node in shared_cluster.nodes:
            node.kill_worker()
        waiters[0].terminate()
        assert waiters[0].wait(30) == -signal.SIGTERM
        with open(roots[1] / "lock") as other:
            assert error_of(fcntl.flock, other, fcntl.LOCK_SH | fcntl.LOCK_NB) == errno.EAGAIN
        assert [w.poll() for w in waiters[1:]] == [None, None]
        fcntl.flock(held, fcntl.LOCK_UN)
        assert [w.wait(30) for w in waiters[1:]] == [0, 0]


def test_more_waiters_than_threads_block_nothing(roots):
    def take(_):
        with open(roots[1] / "lock") as f:
            fcntl.flock(f, fcntl.LOCK_SH)
    (roots[0] / "lock").touch()
    with concurrent.futures.ThreadPoolExecutor(140) as pool:
        with open(roots[0] / "lock") as held:
            fcntl.flock(held, fcntl.LOCK_EX)
            waits = [pool.submit(take, i) for i in range(140)]
            (roots[1] / "other").write_bytes(b"served")
            assert not any(w.done() for w in waits)
        assert [w.result(60) for w in waits] == [None] * 140


@pytest.mark.slow
def test_a_node_that_was_cut_off_loses_its_lock_and_cannot_write(folder):
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, mode="Scratch")
        old, new = c.nodes
        (new.mount / "f").write_bytes(b"before")
        with open(old.mount / "f", "r+b", buffering=0) as loser, open(new.mount / "f", "r+b", buffering=0) as winner:
            fcntl.flock(loser, fcntl.LOCK_EX)
            with concurrent.futures.ThreadPoolExecutor(1) as pool:
                waited = pool.submit(fcntl.flock, winner, fcntl.LOCK_EX)
                c.network.isolate(old.number)
                waited.result(120)
            winner.write(b"winner")
            c.network.heal()
            assert error_of(loser.write, b"loser!") == errno.EIO
            assert error_of(loser.close) == errno.EIO
        assert (old.mount / "f").read_bytes() == b"winner"


# docs/semantics.md#hard-links-are-one-file-on-the-mount
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.long
def test_hard_links_attributes_and_temporary_files(instance, origin, mode):
    origin.put("stored", b"in the bucket")
    root = instance.start(writable(origin, mode)).mount
    expected = {}
    if mode != "Scratch":
        os.link(root / "stored", root / "copy")
        expected = dict.fromkeys(("stored", "copy"), b"in the bucket")
    (root / "_delta_log").mkdir()
    for text, error in ((b"first", 0), (b"second", errno.EEXIST)):
        (root / "_delta_log/0.json#1").write_bytes(text)
        assert error_of(os.link, root / "_delta_log/0.json#1", root / "_delta_log/0.json") == error
        (root / "_delta_log/0.json#1").unlink()
    with open(os.open(root, os.O_TMPFILE | os.O_RDWR), "r+b", buffering=0) as f:
        f.write(b"a")
        assert os.fstat(f.fileno()).st_nlink == 0
        os.link(f"/proc/self/fd/{f.fileno()}", root / "a", src_dir_fd=f.fileno(), follow_symlinks=True)
        os.link(root / "a", root / "b")
        os.link(root / "b", root / "c")
        os.setxattr(root / "b", "user.origin", b"\0bytes")
        flush(instance)
        (root / "a").unlink()
        instance.kill_worker()
        f.write(b"!")
    (root / "c").chmod(0o640)
    assert (root / "b").stat() == (root / "c").stat() and (root / "b").stat().st_nlink == 2
    assert os.listxattr(root / "c") == ["user.origin"] and os.getxattr(root / "c", "user.origin") == b"\0bytes"
    assert error_of(os.setxattr, root / "c", "user.origin", b"", os.XATTR_CREATE) == errno.EEXIST
    os.removexattr(root / "c", "user.origin")
    assert error_of(os.getxattr, root / "b", "user.origin") == errno.ENODATA
    expected |= {"_delta_log/0.json": b"first", "b": b"a!", "c": b"a!"}
    flush(instance)
    assert files_of(root) == expected and (mode == "Scratch" or files_of(origin.root / "bucket") == expected)


def test_attributes_of_a_file_that_is_being_written_survive_a_killed_worker(instance, origin):
    root = instance.start(writable(origin)).mount
    with open(root / "f", "wb", buffering=0) as f:
        f.write(b"data")
        os.utime(f.fileno(), (5, 7))
        os.fchown(f.fileno(), 12, 34)
        os.fchmod(f.fileno(), 0o640)
        instance.kill_worker()
    s = (root / "f").stat()
    assert (s.st_mode & 0o7777, s.st_uid, s.st_gid, s.st_atime, s.st_mtime, s.st_size) == (0o640, 12, 34, 5, 7, 4)


def test_only_one_of_two_nodes_renames_a_file_to_the_same_name(roots):
    def claim(root, name):
        try:
            os.rename(root / f"new/{name}", root / f"cur/{name}")
        except FileNotFoundError:
            return 0
        return 1

    for name in ("new", "cur"):
        (roots[0] / name).mkdir()
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        for name in range(60):
            (roots[0] / f"new/{name}").touch()
            assert sum(pool.map(claim, roots[:2], [name] * 2)) == 1, name


def test_a_rename_between_two_files_that_another_node_has_just_moved(roots):
    for name in "ab":
        (roots[0] / f"{name}.tmp").write_text(name)
        (roots[1] / f"{name}.tmp").stat()
        (roots[0] / f"{name}.tmp").rename(roots[0] / name)
    (roots[1] / "a").rename(roots[1] / "b")
    assert files_of(roots[0]) == {"b": b"a"}
