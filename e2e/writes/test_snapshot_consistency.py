"""Snapshots and consistent copies beside writers: each is a state that existed, or an error."""
import concurrent.futures
import contextlib
import ctypes
import os
import sqlite3
import threading
import time

import pytest

from harness import wait_for
from snapshots import LARGE, dataset, document, listed, snapshot
from writable import MIB, Cluster, files_of, flush

ROUNDS = 3


@contextlib.contextmanager
def repeating(step, pause=0.02):
    """Calls @step with 1, 2, ... on another thread, with a pause in which its files are still."""
    stop, steps = threading.Event(), [0]

    def run():
        while not stop.wait(pause):
            step(steps[0] + 1)
            steps[0] += 1

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(run)
        try:
            wait_for("the writer to begin", lambda: steps[0] or running.done())
            yield
        finally:
            stop.set()
        running.result()


def states(instance):
    """Takes states of /a in both ways, and yields their copies."""
    for i in range(ROUNDS):
        snapshot(instance, "create", "data:/a", f"s{i}")
        snapshot(instance, "restore", "data", f"s{i}", f"data:/restored-{i}")
        yield instance.mount / f"restored-{i}"
    instance.cli("cp", "-r", "--consistent", "data:/a", "data:/copy", check=0)
    yield instance.mount / "copy"


@pytest.mark.parametrize("mode", ["Scratch", "WriteBack"])
@pytest.mark.long
def test_logs_that_grow_in_turn_are_from_one_moment(origin, instance, mode):
    root = instance.start(document(origin, mode)).mount
    for i in range(8):
        (root / f"a/{i}").mkdir(parents=True)
    with contextlib.ExitStack() as stack:
        logs = [stack.enter_context(open(root / f"a/{i % 8}/{i}", "ab", buffering=0)) for i in range(64)]

        def append(number):
            for log in logs:
                log.write(number.to_bytes(8))
                os.fsync(log.fileno())

        with repeating(append, pause=0.3):
            for state in states(instance):
                contents = [(state / f"{i % 8}/{i}").read_bytes() for i in range(64)]
                sizes = [len(content) for content in contents]
                assert sizes == sorted(sizes, reverse=True) and sizes[0] - sizes[-1] <= 8 <= sizes[-1]
                assert all(content == b"".join((n + 1).to_bytes(8) for n in range(len(content) // 8)) for content in contents)


@pytest.mark.parametrize("journal", ["DELETE", "WAL"])
def test_sqlite_keeps_its_sum(origin, instance, journal):
    root = instance.start(document(origin)).mount
    (root / "a").mkdir()
    with contextlib.closing(sqlite3.connect(root / "a/db", check_same_thread=False)) as db:
        db.execute(f"PRAGMA journal_mode={journal}")
        db.execute("CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance, padding)")
        with db:
            db.executemany("INSERT INTO accounts VALUES (?, 100, zeroblob(3000))", [(i,) for i in range(200)])

        def transfer(number):
            with db:
                db.execute("UPDATE accounts SET balance = balance - 1 WHERE id = ?", (number % 200,))
                db.execute("UPDATE accounts SET balance = balance + 1 WHERE id = ?", (number * 7 % 200,))

        with repeating(transfer):
            for state in states(instance):
                with contextlib.closing(sqlite3.connect(state / "db")) as copy:
                    assert copy.execute("PRAGMA integrity_check").fetchall() == [("ok",)]
                    assert copy.execute("SELECT count(*), sum(balance) FROM accounts").fetchone() == (200, 20_000)


class RocksDB:
    """A database of numbers, through the C API. Its small write buffer makes it flush and compact often."""

    def __init__(self, path, create=False):
        self.library = ctypes.CDLL("librocksdb.so")
        options, self.reads, self.writes = (self.call(f"{kind}options_create") for kind in ("", "read", "write"))
        self.call("options_set_create_if_missing", options, create)
        self.call("options_set_write_buffer_size", options, ctypes.c_size_t(64 << 10))
        self.call("writeoptions_set_sync", self.writes, True)
        self.db = self.checked("open", options, os.fsencode(path))

    def call(self, name, *arguments):
        function = getattr(self.library, f"rocksdb_{name}")
        function.restype = ctypes.c_void_p
        return ctypes.c_void_p(function(*arguments))

    def checked(self, name, *arguments):
        error = ctypes.c_char_p()
        result = self.call(name, *arguments, ctypes.byref(error))
        assert error.value is None, error.value
        return result

    def write(self, numbers):
        """All or nothing."""
        batch = self.call("writebatch_create")
        for key, number in numbers.items():
            value = number.to_bytes(8, signed=True) + os.urandom(2000)
            self.call("writebatch_put", batch, key.to_bytes(8), ctypes.c_size_t(8), value, ctypes.c_size_t(len(value)))
        self.checked("write", self.db, self.writes, batch)
        self.call("writebatch_destroy", batch)

    def read(self, key):
        value = self.checked("get", self.db, self.reads, key.to_bytes(8), ctypes.c_size_t(8), ctypes.byref(ctypes.c_size_t()))
        number = int.from_bytes(ctypes.string_at(value, 8), signed=True)
        self.call("free", value)
        return number

    def close(self):
        self.call("close", self.db)


@pytest.mark.long
def test_rocksdb_keeps_its_sum(origin, instance):
    root = instance.start(document(origin)).mount
    with contextlib.closing(RocksDB(root / "a", create=True)) as db:
        db.write(dict.fromkeys(range(200), 100))

        def transfer(number):
            payer, payee = number % 100, 100 + number * 7 % 100
            db.write({payer: db.read(payer) - 1, payee: db.read(payee) + 1})

        with repeating(transfer, pause=0.05):
            for state in states(instance):
                with contextlib.closing(RocksDB(state)) as copy:
                    balances = [copy.read(key) for key in range(200)]
                    assert sum(balances) == 20_000 and min(balances) < 100
    assert list((root / "a").glob("*.sst"))


def test_a_file_that_moves_between_directories_is_in_exactly_one(origin, instance):
    root = instance.start(document(origin)).mount
    for i in range(20):
        (root / f"a/{i}").mkdir(parents=True)
    (root / "a/0/token").write_bytes(b"token")
    with repeating(lambda n: os.rename(root / f"a/{(n - 1) % 20}/token", root / f"a/{n % 20}/token"), pause=0.1):
        for state in states(instance):
            assert [path.read_bytes() for path in state.glob("*/token")] == [b"token"]


@pytest.mark.parametrize("mode", ["Scratch", "WriteBack", "WriteThrough"])
def test_an_unfinished_rewrite_contributes_the_last_closed_version(origin, instance, mode):
    root = instance.start(document(origin, mode)).mount
    (root / "a").mkdir()
    (root / "a/model").write_bytes(LARGE)
    if mode != "Scratch":
        flush(instance)
    with open(root / "a/model", "wb", buffering=0) as f:
        f.write(b"a fragment")
        os.fsync(f.fileno()) if mode == "Scratch" else None
        snapshot(instance, "create", "data:/a", "first")
    snapshot(instance, "restore", "data", "first", "data:/b")
    assert (root / "b/model").read_bytes() == (b"a fragment" if mode == "Scratch" else LARGE)


def await_moment(instance):
    wait_for("the moment", lambda: any(one["progress"]["captured"] for one in instance.json("jobs")["jobs"]) or time.sleep(0.05))


def test_writes_after_the_moment_are_not_in_the_snapshot_and_do_not_wait(origin, instance):
    root = instance.start(document(origin)).mount
    (root / "a").mkdir()
    for name in "edited", "deleted":
        (root / "a" / name).write_bytes(LARGE)
    origin.fault(match="/files/", status=503)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        job = pool.submit(snapshot, instance, "create", "data:/a", "first")
        await_moment(instance)
        with open(root / "a/edited", "r+b") as f:
            f.write(b"later")
        (root / "a/deleted").unlink()
        origin.heal()
        job.result()
    snapshot(instance, "restore", "data", "first", "data:/b")
    assert [path.read_bytes() == LARGE for path in (root / "b").iterdir()] == [True, True]


def test_a_snapshot_does_not_add_to_the_size_of_its_dataset(origin, instance):
    def usage():
        (root / "file").touch(exist_ok=False)  # the reply to a change has the totals
        (root / "file").unlink()
        space = os.statvfs(root)
        return (space.f_blocks - space.f_bfree) * space.f_frsize // len(LARGE)

    root = instance.start(document(origin)).mount
    (root / "a").mkdir()
    (root / "a/large").write_bytes(LARGE)
    origin.fault(match="/files/", status=503)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        job = pool.submit(snapshot, instance, "create", "data:/a", "first")
        await_moment(instance)
        during = usage()
        origin.heal()
        job.result()
    assert during == usage() == 1


def test_a_writer_that_lacks_space_ends_the_snapshot(origin, instance):
    root = instance.start(document(origin), disk="128Mi").mount
    room = os.statvfs(root).f_bavail * os.statvfs(root).f_frsize
    content = LARGE * (room * 2 // 3 // len(LARGE))
    (root / "old").write_bytes(content)
    origin.fault(match="/files/", status=503)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        job = pool.submit(snapshot, instance, "create", "data", "first", check=1)
        await_moment(instance)
        (root / "old").unlink()
        (root / "new").write_bytes(content)
        assert "writers need the staging space" in job.result().stderr
    assert (root / "new").read_bytes() == content and not any(listed(instance).values())


class ClusterWithSnapshots(Cluster):
    def dataset(self, **_):
        return document(self.origin).replace('"Scratch"', '"Scratch", "replicas": 1')


def test_the_files_of_another_node_are_saved_or_the_snapshot_fails(folder):
    with contextlib.ExitStack() as stack:
        cluster = ClusterWithSnapshots(folder, stack)
        taker, writer = cluster.nodes
        files = {f"{i % 10}/{i}": str(i).encode() * 100 for i in range(300)}
        for name, content in files.items():
            (writer.mount / "a" / name).parent.mkdir(parents=True, exist_ok=True)
            (writer.mount / "a" / name).write_bytes(content)
        snapshot(taker, "create", "data:/a", "first")
        snapshot(taker, "restore", "data", "first", "data:/b")
        assert files_of(taker.mount / "b") == files

        (writer.mount / "a/only-there").write_bytes(bytes(MIB))
        cluster.crash(writer, lose_disk=True)
        assert "cannot save /a/" in snapshot(taker, "create", "data:/a", "second", check=1).stderr
        assert [name for name, is_complete in listed(taker).items() if is_complete] == ["first"]


class ClusterWithNeighbor(Cluster):
    def dataset(self, **_):
        return (document(self.origin) + dataset("other", write={"mode": "Scratch"})).replace('"Scratch"', '"Scratch", "replicas": 2')


@pytest.mark.long
@pytest.mark.parametrize("name", ["data", "other"])
def test_a_writer_that_lacks_space_on_another_node_ends_the_snapshot(folder, name):
    """Both nodes have a copy of everything, and the one that takes the snapshot has much more room."""
    with contextlib.ExitStack() as stack:
        cluster = ClusterWithNeighbor(folder, stack, nodes=1, tier="128Mi")
        cluster.tier = "1Gi"
        writer, taker = cluster.nodes[0], cluster.add_node(cluster.document)
        cluster.await_agreement()
        room = os.statvfs(writer.mount / "data").f_bavail * os.statvfs(writer.mount / "data").f_frsize
        content = LARGE * (room * 2 // 3 // len(LARGE))
        (writer.mount / "data/old").write_bytes(content)
        cluster.origin.fault(match="/files/", status=503)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            job = pool.submit(snapshot, taker, "create", "data", "first", check=1)
            await_moment(taker)
            (writer.mount / "data/old").unlink()
            (writer.mount / name / "new").write_bytes(content)
            assert "writers need the staging space" in job.result().stderr
        assert (writer.mount / name / "new").read_bytes() == content
