"""Locks of a file that one node takes in quick succession, and so arbitrates itself."""
import concurrent.futures
import contextlib
import errno
import fcntl
import sqlite3

import pytest

from harness import own_folder, wait_for
from test_write_sharing import error_of
from writable import Cluster


@pytest.fixture(scope="module")
def cluster():
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Cluster(folder, stack, mode="WriteBack")


def lock_in_a_burst(file):
    for _ in range(100):
        fcntl.lockf(file, fcntl.LOCK_EX, 1, 0)
        fcntl.lockf(file, fcntl.LOCK_UN, 1, 0)


# docs/semantics.md#locks-hold-in-the-whole-cluster
@pytest.mark.parametrize("kills", [False, True])
def test_another_node_meets_the_locks_that_a_delegate_has_granted(cluster, kills):
    first, second = (node.mount / f"ranges-{kills}" for node in cluster.nodes)
    first.write_bytes(b"old")
    with open(first, "r+b", 0) as a, open(second, "r+b", 0) as b:
        assert b.read() == b"old"
        lock_in_a_burst(a)
        fcntl.lockf(a, fcntl.LOCK_EX, 1, 0)
        a.write(b"new")
        fcntl.lockf(a, fcntl.LOCK_UN, 1, 0)
        fcntl.lockf(a, fcntl.LOCK_EX, 10, 10)
        if kills:
            cluster.nodes[0].kill_worker()
        assert [error_of(fcntl.lockf, b, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, at) for at in (10, 19)] == [errno.EAGAIN] * 2
        fcntl.lockf(b, fcntl.LOCK_EX, 1, 0)
        b.seek(0)
        assert b.read() == b"new"
        assert error_of(fcntl.lockf, a, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 0) == errno.EAGAIN


# docs/semantics.md#every-node-sees-a-closed-file
def test_a_delegate_sees_a_write_of_another_node_at_its_next_lock(cluster):
    first, second = (node.mount / "written" for node in cluster.nodes)
    first.write_bytes(b"0")
    with open(first, "r+b", 0) as a:
        for turn in b"123":
            lock_in_a_burst(a)
            a.seek(0)
            a.write(b"own")
            lock_in_a_burst(a)
            with open(second, "r+b") as b:
                b.write(bytes([turn]))
            fcntl.lockf(a, fcntl.LOCK_SH)
            a.seek(0)
            assert a.read() == bytes([turn]) + b"wn"


@pytest.mark.long
def test_sqlite_loses_no_commit_while_workers_are_killed(cluster):
    commits = [0] * len(cluster.nodes)

    def add(index):
        with contextlib.closing(sqlite3.connect(cluster.nodes[index].mount / "db", timeout=300, isolation_level=None)) as own:
            for _ in range(60):
                own.executescript("begin immediate; update t set n = n + 1; commit;")
                commits[index] += 1

    with contextlib.closing(sqlite3.connect(cluster.nodes[0].mount / "db", isolation_level=None)) as db:
        db.executescript("create table t(n); insert into t values(0);")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            writers = [pool.submit(add, index) for index in range(len(commits))]
            for goal in 15, 40, 80:
                wait_for("further commits", lambda goal=goal: sum(commits) >= goal or any(w.done() and w.exception() for w in writers),
                         timeout=120)
                cluster.nodes[commits.index(max(commits))].kill_worker()
            for writer in writers:
                writer.result()
        assert db.execute("select n, integrity_check from t, pragma_integrity_check").fetchone() == (sum(commits), "ok")
