"""Writes on several nodes: who sees what, and what the loss of a node costs."""
import concurrent.futures
import contextlib
import errno
import os

import pytest

from harness import random_bytes, wait_for
from writable import GIVE_UP_SOON, MIB, Cluster, HeldCluster, blobs, files_of, without_label

DATA = random_bytes(20 * MIB, 1)


@pytest.fixture
def cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **options)


def test_nodes_see_closed_files_and_take_turns_writing(cluster):
    a, b = (node.mount for node in cluster(mode="Scratch").nodes)
    for i in range(10):
        (a / "f").write_bytes(b"%d" % i)
        assert (b / "f").read_bytes() == b"%d" % i

    def race(root):
        won = 0
        for i in range(20):
            with contextlib.suppress(FileExistsError), open(root / f"lock-{i}", "x"):
                won += 1
            with open(root / "log", "ab") as f:
                f.write(b"line\n")
        return won
    with concurrent.futures.ThreadPoolExecutor() as pool:
        assert sum(pool.map(race, (a, b))) == 20
    assert (a / "log").read_bytes() == b"line\n" * 40
    with open(a / "f", "ab", buffering=0) as writer, open(b / "f", "rb", buffering=0) as follower:
        assert follower.read() == b"9"
        writer.write(b"unsynced")
        assert wait_for("the periodic commit", follower.read) == b"unsynced"


def test_a_directory_can_be_renamed_on_each_node_in_turn(cluster):
    a, b = (node.mount for node in cluster(mode="Scratch").nodes)
    for name in ("x/d/inner", "y"):
        (a / name).mkdir(parents=True)
    assert (a / "x/d").exists()
    (b / "x/d").rename(b / "y/d")
    assert not (a / "x/d").exists()
    (a / "y/d").rename(a / "x/e")
    (a / "x/e/inner").rename(a / "inner")
    with contextlib.chdir(a / "inner"):
        (a / "inner").rename(a / "y/inner")
        assert os.listdir(a / "y/inner") == [] and os.getcwd() == str(a / "y/inner")


# docs/semantics.md#another-copy-takes-over
@pytest.mark.long
def test_another_node_uploads_what_a_lost_one_acknowledged(cluster):
    c = cluster(replicas=2)
    lost, survivor = c.nodes
    (lost.mount / "f.tmp").write_bytes(DATA)
    c.crash(lost, lose_disk=True)
    assert (survivor.mount / "f.tmp").read_bytes() == DATA
    # The kernel releases a file after close() has returned. If the crash came first, the file counts as open until its lease expires.
    done = wait_for("the lease to end", lambda: survivor.cli("flush", "data"), 120, lambda done: "open on node n11" not in done.stderr)
    assert done.returncode == 0, done.stderr
    assert (c.bucket / "f.tmp").read_bytes() == DATA


def test_a_corrupt_copy_is_repaired_and_a_drain_hands_copies_over(cluster):
    c = cluster(nodes=3, mode="Scratch", replicas=2)
    first, *others = c.nodes
    (first.mount / "f").write_bytes(DATA)
    blob = blobs(first)[0]
    intact, expected = blob.read_bytes(), without_label(blob)
    blob.write_bytes(intact[:MIB] + b"bit rot" + intact[MIB + 7:])
    assert (first.mount / "f").read_bytes() == DATA
    wait_for("the repair", lambda: without_label(blob) == expected)
    first.cli("drain", check=0)
    for node in (first, others[0]):
        c.crash(node, lose_disk=True)
    assert (others[1].mount / "f").read_bytes() == DATA


def test_a_drain_counts_written_data_and_shows_in_status(cluster):
    c = cluster(mode="Scratch", replicas=1)
    node = c.nodes[0]
    (node.mount / "f").write_bytes(b"x" * 6 * MIB)
    assert "draining" not in node.cli("status").stdout
    assert "drained: 6.0 MiB moved" in node.cli("drain", check=0).stdout
    assert "draining: it still mounts default/data" in node.cli("status").stdout
    assert node.json("status")["node"]["draining"]
    node.cli("undrain", check=0)
    assert not node.json("status")["node"]["draining"]


def test_other_nodes_read_an_upload_without_the_store(cluster):
    c = cluster(nodes=3, mode="WriteThrough")
    (c.nodes[0].mount / "f").write_bytes(DATA)
    wait_for("the staged data to be freed", lambda: not blobs(c.nodes[0]))
    assert all((node.mount / "f").read_bytes() == DATA for node in c.nodes)
    assert c.origin.stats()["bytes"] == 0


def test_a_failed_write_through_that_is_lost_goes_back_to_the_acknowledged_state(cluster):
    c = cluster(mode="WriteThrough", source=GIVE_UP_SOON)
    lost, survivor = c.nodes
    (lost.mount / "old").write_bytes(b"acknowledged")
    c.origin.fault(match="PUT ", status=403)
    for name in ("old", "new"):
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            (lost.mount / name).write_bytes(b"refused")
    c.crash(lost, lose_disk=True)
    c.start(lost)
    # The survivor may still be repeating a request that has the data, so the store keeps refusing until that has ended.
    wait_for("the rollback", lambda: lost.cli("flush", "data", timeout=300).returncode == 0, 180)
    c.origin.heal()
    assert files_of(survivor.mount) == {"old": b"acknowledged"}


@pytest.mark.slow
def test_too_few_copies_is_an_error_and_lost_copies_are_made_again(cluster):
    c = cluster(nodes=3, mode="Scratch", replicas=2)
    first, second, third = c.nodes
    (first.mount / "f").write_bytes(DATA)
    c.crash(first, lose_disk=True)
    wait_for("the repair", lambda: len(blobs(second)) == len(blobs(third)) == 2, 180)
    c.crash(second, lose_disk=True)
    assert (third.mount / "f").read_bytes() == DATA
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        (third.mount / "g").write_bytes(b"one copy")


@pytest.mark.slow
def test_a_writer_that_was_cut_off_cannot_overwrite_its_successor(cluster):
    c = cluster(mode="Scratch")
    old, new = c.nodes
    with concurrent.futures.ProcessPoolExecutor(1) as writer:  # a child of the process with the file would sync it on exec
        fd = writer.submit(os.open, old.mount / "f", os.O_WRONLY | os.O_CREAT).result()
        c.network.isolate(old.number)
        writer.submit(os.write, fd, b"stale").result()

        def take_over():
            with contextlib.suppress(OSError):
                return (new.mount / "f").write_bytes(b"successor")
        wait_for("the lease to expire", take_over, 120)
        c.network.heal()
        assert writer.submit(os.close, fd).exception().errno == errno.EIO
    wait_for("the old writer's node to agree", lambda: (old.mount / "f").stat().st_size == 9, 90)
    assert (new.mount / "f").read_bytes() == b"successor"


def test_a_held_format_serves_writes_and_is_raised_later(folder):
    with contextlib.ExitStack() as stack:
        c = HeldCluster(folder, stack, nodes=1, mode="WriteThrough")
        node, master = c.nodes[0], c.group.masters[1]
        (node.mount / "d").mkdir()
        (node.mount / "d/a").write_bytes(b"held")
        (node.mount / "d").rename(node.mount / "e")
        os.link(node.mount / "e/a", node.mount / "link")  # the first format has no hard links
        (node.mount / "link").unlink()
        assert files_of(c.bucket) == {"e/a": b"held"}
        wait_for("the reason", lambda: "--hold-format" in node.cli("status", check=0).stdout)
        master.end()
        del master.start
        master.start()
        wait_for("the raise", lambda: "older format" not in node.cli("status", check=0).stdout, 60)
        (node.mount / "e/a").write_bytes(b"raised")
        assert files_of(c.bucket) == files_of(node.mount) == {"e/a": b"raised"}
