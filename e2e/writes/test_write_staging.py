"""Staged data on real nodes: files that lose their names while open, compaction, collection, and scrubbing."""
import contextlib
import mmap
import os
import random
import stat

import pytest

from harness import wait_for
from writable import MIB, Cluster, blobs, flush, writable


@pytest.fixture
def cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **options)


# docs/semantics.md#an-open-file-outlives-its-name
@pytest.mark.parametrize("mode", ["Scratch", "WriteThrough"])
@pytest.mark.long
def test_a_file_outlives_its_name_on_another_node(cluster, mode):
    c = cluster(mode=mode, cache="false")
    nodes = c.nodes
    a, b = (node.mount for node in nodes)
    data = os.urandom(2 * MIB)
    for name in ("replaced", "deleted", "unused"):
        (a / name).write_bytes(data)
    with open(b / "replaced", "rb") as reader, mmap.mmap(reader.fileno(), 0, prot=mmap.PROT_READ) as mapped, \
            open(b / "deleted", "a+b", buffering=0) as appender:
        (a / "new").touch()
        (a / "new").rename(a / "replaced")
        (a / "deleted").unlink()
        (a / "unused").unlink()
        wait_for("only the open files to be kept",
                 lambda: (len({blob.name for node in nodes for blob in blobs(node)}), len(list(c.bucket.glob(".larder-moved-*"))))
                 == ((2, 0) if mode == "Scratch" else (0, 2)))
        assert mapped[:] == data and os.fstat(reader.fileno()).st_nlink == 0
        appender.write(b"more")
        os.fsync(appender.fileno())
        assert os.pread(appender.fileno(), 3 * MIB, 0) == data + b"more"
    wait_for("the last close to free them", lambda: not any(blobs(node) for node in nodes) and not list(c.bucket.glob(".larder-moved-*")))


def test_a_refused_unlink_leaves_the_writer_alone(instance, origin):
    origin.put("log", b"1")
    root = instance.start(writable(origin, "WriteThrough")).mount
    origin.fault(match="DELETE bucket/log", status=403, code="AccessDenied")
    with open(root / "log", "ab", buffering=0) as writer:
        writer.write(b"2")
        with pytest.raises(PermissionError):
            (root / "log").unlink()
        writer.write(b"3")
        assert os.fstat(writer.fileno()).st_ino == (root / "log").stat().st_ino
    assert (origin.root / "bucket/log").read_bytes() == b"123"
    flush(instance)


def test_overwrites_in_place_do_not_fill_the_volume(instance, origin):
    root = instance.start(writable(origin, "Scratch", extra="  cache: {quota: 32Mi}\n")).mount
    piece, rng = 64 << 10, random.Random(1)
    data = bytearray(16 * MIB)
    (root / "table").write_bytes(data)
    with open(root / "table", "r+b", buffering=0) as f:
        for _ in range(800):
            at = rng.randrange(0, len(data), piece)
            data[at:at + piece] = rng.randbytes(piece)
            os.pwrite(f.fileno(), data[at:at + piece], at)
    assert (root / "table").read_bytes() == data
    os.truncate(root / "table", 100)
    (root / "other").write_bytes(bytes(30 * MIB))


def test_a_write_that_fits_is_committed_although_the_replica_has_no_room_for_compaction(cluster):
    c = cluster(mode="Scratch", replicas=2)
    a, b = c.nodes
    b.down()
    c.tier = "28Mi"
    c.start(b)
    (a.mount / "f").write_bytes(bytes(16 * MIB))
    with open(a.mount / "f", "r+b") as f:
        f.write(b"x" * 6 * MIB)
    assert (b.mount / "f").read_bytes() == b"x" * 6 * MIB + bytes(10 * MIB)


def test_a_scrub_replaces_damaged_copies_and_a_later_chmod_wins(cluster):
    a, b = cluster(mode="Scratch", replicas=2).nodes
    for i in range(6):
        (a.mount / str(i)).write_bytes(b"%d" % i * 1000)
    intact = {path: path.read_bytes() for path in blobs(b)}

    def damage():
        for path, content in intact.items():
            path.write_bytes(content[:-1] + b"x")

    def is_repaired():
        return all(path.read_bytes() == content for path, content in intact.items())
    damage()
    scrub = b.cli("scrub", check=3)
    assert len(intact) == 6 and is_repaired() and "replaced from another node" in scrub.stdout + scrub.stderr
    b.cli("scrub", check=0)
    damage()
    assert all((b.mount / str(i)).read_bytes() == b"%d" % i * 1000 for i in range(6))
    wait_for("the copies that reads have found damaged to be replaced", is_repaired)

    with open(a.mount / "secret", "wb", buffering=0) as f:
        f.write(b"x")
        os.fchmod(f.fileno(), 0o666)
        (b.mount / "secret").chmod(0o600)
    assert stat.S_IMODE((a.mount / "secret").stat().st_mode) == 0o600
