"""Files and directories that one node changes in quick succession, so that its delegation adopts them."""
import contextlib
import os
import sqlite3
import subprocess
import sys

import pytest

from harness import own_folder, wait_for
from test_write_bursts import requests
from writable import Cluster, differences, files_of, flush

# Prints the counter after each commit, and ends with its input. It retries as long as another node has the database locked.
COUNTER = """
import select, sqlite3, sys, time
db = sqlite3.connect(sys.argv[1], timeout=300, isolation_level=None)
db.execute(f"pragma journal_mode={sys.argv[2]}")
while not select.select([sys.stdin], [], [], 0)[0]:
    db.execute("begin immediate")
    db.execute("update counter set n = n + 1")
    n, = db.execute("select n from counter").fetchone()
    db.execute("insert into history values (?, zeroblob(300))", (n,))
    db.execute("commit")
    print(n, flush=True)
    time.sleep(0.003 if sys.argv[2] == "delete" else 0)  # SQLite's waiters poll, and would starve
db.close()
"""


@pytest.fixture(scope="module")
def cluster():
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Cluster(folder, stack, replicas=2)


def after_logged_edits(node, edit, check, operation="COMMIT"):
    """Runs @check right after a burst of edits, until some of those have not sent @operation. Each recall calls for a longer burst."""
    for count in 40, 80, 160, 320, 640, 1280, 2560:
        before = requests(node, operation)
        for _ in range(count):
            edit()
        check()
        if requests(node, operation) - before < count:
            return
    pytest.fail("nothing was adopted")


# docs/semantics.md#every-node-sees-a-closed-file
@pytest.mark.parametrize("mode", ["ab", "wb", "fsync"])
@pytest.mark.long
def test_another_node_and_the_store_get_what_only_the_logs_had(cluster, mode):
    writer, reader = cluster.nodes
    name, lines = f"seen-{mode}", []
    with open(writer.mount / name, "ab", 0) if mode == "fsync" else contextlib.nullcontext() as kept:
        def edit():
            lines.append(b"%d\n" % len(lines))
            if kept:
                kept.write(lines[-1])
                os.fsync(kept.fileno())
                return
            with open(writer.mount / name, mode) as f:
                f.write(lines[-1])

        def content():
            return lines[-1] if mode == "wb" else b"".join(lines)

        def read():
            assert (reader.mount / name).read_bytes() == content()

        def list_directory():
            assert next(e for e in os.scandir(reader.mount) if e.name == name).stat().st_size == len(content())

        after_logged_edits(writer, edit, read)
        after_logged_edits(writer, edit, list_directory)
        for _ in range(100):
            edit()
        writer.kill_worker()
        read()
        edit()
        flush(reader)
        assert (cluster.bucket / name).read_bytes() == content()


# docs/semantics.md#every-node-sees-a-closed-file
def test_journals_in_an_existing_directory_come_and_go_without_the_masters(cluster):
    writer, reader = cluster.nodes
    cluster.origin.put("existing/old", b"old")
    wait_for("the directory", (writer.mount / "existing/old").exists)
    directory, states = writer.mount / "existing", []

    def edit():
        states.append(b"%d" % len(states))
        (directory / "journal").write_bytes(b"journal")
        (directory / "journal").unlink()
        (directory / f"state-{len(states)}.tmp").write_bytes(states[-1])
        (directory / f"state-{len(states)}.tmp").rename(directory / f"state-{len(states) // 4}")

    def check():
        assert (reader.mount / f"existing/state-{len(states) // 4}").read_bytes() == states[-1]
        assert not [name for name in os.listdir(reader.mount / "existing") if name == "journal" or name.endswith(".tmp")]

    after_logged_edits(writer, edit, check, "REMOVE")
    writer.kill_worker()
    edit()
    check()
    flush(reader)
    assert differences(reader.mount / "existing", cluster.bucket / "existing") == []


# docs/semantics.md#every-node-sees-a-closed-file
@pytest.mark.long
def test_stored_files_are_renamed_replaced_and_removed_without_the_masters(cluster):
    writer, reader = cluster.nodes

    def rename(path):
        path.rename(path.with_name(f"r{path.name}"))

    def replace(path):
        path.unlink()
        path.write_bytes(b"new")

    def calls():
        return sum(requests(writer, operation) for operation in ("CREATE", "REMOVE", "RENAME"))

    def is_mostly_logged(top, count, change, left):
        """A busy machine can break a burst, so it gets several attempts."""
        (writer.mount / top).mkdir()
        for i in range(count):
            (writer.mount / top / str(i)).write_bytes(b"old")
        flush(writer)
        assert len(files_of(reader.mount / top)) == count
        before = calls()
        for i in range(count):
            change(writer.mount / top / str(i))
        expected = {f"{prefix}{i}": content for i in range(count) for prefix, content in left}
        assert [i for i in reversed(range(count)) if (reader.mount / top / str(i)).exists() != (str(i) in expected)] == []
        used = calls() - before
        assert files_of(reader.mount / top) == files_of(writer.mount / top) == expected
        flush(reader)
        assert files_of(cluster.bucket / top) == expected
        return used <= count // 2

    for change, left in (rename, [("r", b"old")]), (replace, [("", b"new")]), (os.unlink, []):
        assert any(is_mostly_logged(f"{change.__name__}-{count}", count, change, left) for count in (80, 160, 320, 640))


@pytest.mark.long
def test_a_burst_of_several_grants_touches_only_its_own_files(cluster):
    writer, reader = cluster.nodes
    files = {f"{i:04}": b"%d" % i for i in range(900)}
    (cluster.bucket / "long").mkdir()
    for name, content in files.items():
        (cluster.bucket / "long" / name).write_bytes(content)
    writer.cli("sync", "data", check=0)
    assert files_of(reader.mount / "long") == files
    for i, name in enumerate(list(files)):
        if i % 50 == 1:
            (writer.mount / "long" / name).rename(writer.mount / "long" / f"r{name}")
            files[f"r{name}"] = files.pop(name)
        elif i % 50:
            (writer.mount / "long" / name).unlink()
            del files[name]
    assert files_of(reader.mount / "long") == files_of(writer.mount / "long") == files
    flush(reader)
    assert files_of(cluster.bucket / "long") == files


class Counter:
    """The program's output goes to a file, so that it never waits for the test."""

    def __init__(self, stack, node, journal_mode, output):
        self.node, self.journal_mode, self.output = node, journal_mode, output
        self.process = stack.enter_context(subprocess.Popen([sys.executable, "-c", COUNTER, node.mount / "db", journal_mode],
                                                            stdin=subprocess.PIPE, stdout=stack.enter_context(output.open("w"))))
        stack.callback(self.process.kill)

    def seen(self):
        return [int(line) for line in self.output.read_text().split("\n")[:-1]]

    def await_commits(self, count):
        goal = len(self.seen()) + count
        wait_for("further commits", lambda: len(self.seen()) >= goal or self.process.poll() is not None, 180)
        assert self.process.returncode is None

    def await_logged_commits(self):
        """Until batches of records go to the masters. On a busy machine, commits with a rollback journal are too far apart for that."""
        if self.journal_mode != "wal":
            self.await_commits(25)
            return
        before = requests(self.node, "DELEGATE")
        wait_for("commits to go to the logs", lambda: self.await_commits(5) or requests(self.node, "DELEGATE") > before + 3, 180)

    def end(self):
        self.process.stdin.close()
        assert self.process.wait() == 0


def is_readable(path):
    with contextlib.suppress(sqlite3.OperationalError), contextlib.closing(sqlite3.connect(path)) as db:
        return db.execute("select n from counter").fetchone()
    return False


def assert_has_all(path, acknowledged):
    """The lost node's last commit may have arrived without an acknowledgment."""
    with contextlib.closing(sqlite3.connect(path, timeout=300)) as db:
        count, integrity = db.execute("select n, integrity_check from counter, pragma_integrity_check").fetchone()
        assert integrity == "ok"
        assert [n for n, in db.execute("select n from history order by n")] == list(range(1, count + 1))
    assert len(set(acknowledged)) == len(acknowledged) >= count - 1
    assert max(acknowledged) <= count


# Commits a transaction whose journal it has had stored, and waits in the next one.
TWO_TRANSACTIONS = """
import sqlite3, sys
db = sqlite3.connect(sys.argv[1], isolation_level=None)
db.executescript("create table t(x); pragma cache_size=1; begin; insert into t values (zeroblob(200000));")
print(flush=True)
input()
db.commit()
db.executescript("begin; insert into t values (1);")
print(flush=True)
input()
"""


# docs/semantics.md#a-log-keeps-what-was-written
@pytest.mark.long
def test_a_deleted_journal_does_not_return_when_a_node_is_lost_with_the_next_one(folder):
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, nodes=3, replicas=2)
        survivor, _, writer = c.nodes
        program = stack.enter_context(subprocess.Popen([sys.executable, "-c", TWO_TRANSACTIONS, writer.mount / "db"],
                                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0))
        stack.callback(program.kill)
        assert program.stdout.readline()
        flush(writer)
        assert (c.bucket / "db-journal").read_bytes()[0], "SQLite would ignore this journal"
        c.origin.fault(match="PUT bucket/db", status=503)  # which the journal's deletion waits for
        program.stdin.write(b"\n")
        assert program.stdout.readline()
        c.crash(writer, lose_disk=True)
        program.kill()
        program.wait()
        with contextlib.closing(sqlite3.connect(survivor.mount / "db", timeout=300, isolation_level=None)) as db:
            db.execute("insert into t values ('abc')")
            assert db.execute("select length(x) from t").fetchall() == [(200000,), (3,)]
        c.origin.heal()


# docs/semantics.md#another-copy-takes-over
@pytest.mark.long
@pytest.mark.parametrize("journal_mode", ["delete", "wal"])
def test_sqlite_on_three_nodes_loses_no_commit_to_killed_workers_and_a_lost_node(folder, journal_mode):
    """A database in WAL mode works on one mount at a time, so there the nodes follow each other."""
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, nodes=3, replicas=2)
        with contextlib.closing(sqlite3.connect(c.nodes[0].mount / "db", isolation_level=None)) as db:
            db.executescript("create table counter(n); insert into counter values(0); create table history(n primary key, filler);")
        counters = []
        for node in c.nodes:
            if counters and journal_mode == "wal":
                counters[-1].end()
            counters.append(Counter(stack, node, journal_mode, folder / f"commits-{node.number}"))
            if len(counters) == 1 or journal_mode == "wal":
                counters[-1].await_logged_commits()
            counters[-1].await_commits(1)
            node.kill_worker()
            counters[-1].await_commits(2)
        for counter in counters[:-1]:
            counter.end()
        counters[-1].await_logged_commits()
        c.crash(c.nodes[-1], lose_disk=True)
        counters[-1].process.kill()
        counters[-1].process.wait()

        acknowledged = [n for counter in counters for n in counter.seen()]
        wait_for("the lost node's locks to expire", lambda: is_readable(c.nodes[0].mount / "db"), 180)
        assert_has_all(c.nodes[0].mount / "db", acknowledged)
        with contextlib.closing(sqlite3.connect(c.nodes[0].mount / "db", timeout=300, isolation_level=None)) as db:
            db.execute("create table survivor(n)")
        flush(c.nodes[1])
        assert_has_all(c.bucket / "db", acknowledged)
