"""What reaches the store, when, and what happens if the store fails or someone else writes to it."""
import errno
import os
import shutil
from urllib.request import Request, urlopen

import pytest

from harness import random_bytes, wait_for
from writable import GIVE_UP_SOON, MIB, blobs, differences, files_of, flush, writable


def pending(instance):
    return instance.json("status")["datasets"][0]["write"]


def test_objects_of_the_store_can_be_appended_to_swapped_moved_and_deleted(instance, origin):
    for name in ("a", "b", "log", "tree/x/1", "tree/2", "gone/3", "file"):
        origin.put(name, name.encode())
    root = instance.start(writable(origin)).mount
    with open(root / "log", "ab") as f:
        f.write(b"+")
    for old, new in (("a", "t"), ("b", "a"), ("t", "b"), ("tree", "moved"), ("file", "t")):
        (root / old).rename(root / new)
    (root / "file").mkdir()
    (root / "t").rename(root / "file/inside")
    shutil.rmtree(root / "gone")
    flush(instance)
    expected = {"a": b"b", "b": b"a", "log": b"log+", "moved/x/1": b"tree/x/1", "moved/2": b"tree/2", "file/inside": b"file"}
    assert files_of(origin.root / "bucket") == files_of(root) == expected


@pytest.mark.parametrize(("cache", "fetched"), [("true", 0), ("false", 3 * MIB)])
def test_uploaded_data_stays_cached_if_wanted(instance, origin, cache, fetched):
    root = instance.start(writable(origin, "WriteThrough", cache=cache), ["--without=hedging"]).mount
    data = random_bytes(3 * MIB, 1)
    (root / "draft").write_bytes(data)
    (root / "draft").rename(root / "final")
    wait_for("the staged data to be freed", lambda: not blobs(instance))
    assert (root / "final").read_bytes() == data
    assert origin.stats()["bytes"] == fetched


def test_a_write_through_starts_before_the_file_is_closed(instance, origin):
    root = instance.start(writable(origin, "WriteThrough")).mount
    data = random_bytes(40 * MIB, 2)
    with open(root / "large", "wb") as f:
        f.write(data)
        wait_for("two parts", lambda: origin.stats()["uploaded"] >= 32 * MIB)
        assert not (origin.root / "bucket/large").exists()
    assert (origin.root / "bucket/large").read_bytes() == data and origin.stats()["uploaded"] < 41 * MIB


def test_a_failed_write_through_fails_fsync_and_close_and_stays_pending(instance, origin):
    root = instance.start(writable(origin, "WriteThrough", source=GIVE_UP_SOON)).mount
    origin.fault(match="PUT ", status=503)
    fd = os.open(root / "f", os.O_WRONLY | os.O_CREAT)
    os.write(fd, b"data")
    for call in (os.fsync, os.close):
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            call(fd)
    wait_for("the status", lambda: pending(instance), holds=lambda w: w["pending_bytes"] == 4 and "503" in w["last_error"])
    origin.heal()
    flush(instance)
    assert (origin.root / "bucket/f").read_bytes() == b"data"


def test_an_upload_whose_reply_was_lost_is_no_conflict(instance, origin):
    origin.put("log", b"0")
    root = instance.start(writable(origin, cache="false")).mount
    origin.fault(match="PUT bucket/log", lose_reply=True)
    with open(root / "log", "ab") as f:
        f.write(b"1")
    wait_for("the upload", lambda: (origin.root / "bucket/log").read_bytes() == b"01")
    instance.kill_worker()
    with open(root / "log", "ab") as f:
        f.write(b"2")
    origin.heal()
    flush(instance)
    assert files_of(root) == {"log": b"012"} and (origin.root / "bucket/log").read_bytes() == b"012"


# docs/semantics.md#larder-does-not-overwrite-what-others-wrote
@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
@pytest.mark.parametrize("existed", [False, True])
@pytest.mark.long
def test_what_someone_else_wrote_is_kept_beside_ours(instance, origin, mode, existed):
    if existed:
        origin.put("f", b"first")
    root = instance.start(writable(origin, mode)).mount
    fd = os.open(root / "f", os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
    os.write(fd, b"ours")
    origin.put("f", b"theirs")
    if mode == "WriteThrough":
        with pytest.raises(OSError, match=os.strerror(errno.ESTALE)):
            os.close(fd)
    else:
        os.close(fd)
    assert "conflict" in instance.cli("flush", "data", check=1).stderr
    assert [(name[:12], data) for name, data in sorted(files_of(root).items())] == [(".f.conflict-", b"ours"), ("f", b"theirs")]
    assert not differences(root, origin.root / "bucket")
    wait_for("the status", lambda: pending(instance)["conflicts"] == 1)


@pytest.mark.long
def test_changes_in_the_store_appear(instance, origin):
    for name in ("changed", "deleted/deep/file"):
        origin.put(name, b"old")
    root = instance.start(writable(origin)).mount
    assert len(files_of(root)) == 2
    origin.put("changed", b"newer")
    origin.put("added", b"new")
    shutil.rmtree(origin.root / "bucket/deleted")
    wait_for("a new listing", lambda: sorted(os.listdir(root)) == ["added", "changed"])
    assert files_of(root) == {"changed": b"newer", "added": b"new"}
    origin.put("synced", b"")
    instance.cli("sync", "data", check=0)
    assert (root / "synced").exists()


def test_more_than_the_staging_area_holds_waits_for_uploads(instance, origin):
    root = instance.start(writable(origin), disk="24Mi").mount
    for i in range(8):
        (root / f"{i}.tmp").write_bytes(random_bytes(8 * MIB, i))
    flush(instance)
    assert all((origin.root / f"bucket/{i}.tmp").read_bytes() == random_bytes(8 * MIB, i) for i in range(8))


def test_a_copy_that_someone_else_made_of_our_upload_is_a_conflict(instance, origin):
    root = instance.start(writable(origin, "WriteThrough")).mount
    fd = os.open(root / "latest", os.O_WRONLY | os.O_CREAT)
    os.write(fd, b"ours")
    (root / "best").write_bytes(b"theirs")
    with urlopen(Request(f"{origin.endpoint}/bucket/best", method="HEAD")) as original:
        metadata = {name: value for name, value in original.headers.items() if name.lower().startswith("x-amz-meta-")}
    assert metadata, "copying tools keep it, and with it the tag"
    urlopen(Request(f"{origin.endpoint}/bucket/latest", b"theirs", metadata, method="PUT")).close()
    with pytest.raises(OSError, match=os.strerror(errno.ESTALE)):
        os.close(fd)
    assert (origin.root / "bucket/latest").read_bytes() == b"theirs"


@pytest.mark.long
@pytest.mark.parametrize("kills", [False, True])
def test_the_parts_of_a_deleted_file_are_aborted_once_the_store_is_back(instance, origin, kills):
    def is_open():
        with urlopen(f"{origin.endpoint}/bucket?uploads=") as reply:
            return b"<Upload>" in reply.read()
    root = instance.start(writable(origin, source=GIVE_UP_SOON)).mount
    (root / "small").write_bytes(b"x")
    flush(instance)
    origin.fault(match="bucket/large?uploadId", status=503)
    (root / "large").write_bytes(bytes(33 * MIB))
    wait_for("a failed upload", lambda: pending(instance).get("last_error"), 60)
    assert is_open()
    (root / "large").unlink()
    if kills:
        instance.kill_worker()
    flush(instance)
    origin.heal()
    wait_for("the abort", lambda: not is_open(), 90)
