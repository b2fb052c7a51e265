"""Directories that are too large to import, files on several disks, and waits that a signal ends."""
import ctypes
import errno
import os
import signal
import struct
import subprocess
import sys
import time

import pytest

from harness import Origin, random_bytes, wait_for
from test_gateway import serve
from writable import MIB, blobs, flush, writable

KEYS = 52_000
DT_UNKNOWN, DT_DIR, DT_REG = 0, 4, 8
FSYNC = """import ctypes, os, signal, sys
signal.signal(signal.SIGUSR1, lambda *_: None)
fd, libc = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT), ctypes.CDLL(None, use_errno=True)
os.write(fd, b"data")
print("written", flush=True)
print(libc.fsync(fd), ctypes.get_errno(), flush=True)
os.close(fd)
"""


@pytest.fixture
def large(folder):
    (folder / "large").mkdir()
    origin = Origin(folder / "large", "--delimiter", "--synthetic", f"bucket/d/x:10x{KEYS}")
    yield origin
    origin.stop()


def listed_types(directory):
    """{name: d_type}. os.scandir would hide DT_UNKNOWN by calling lstat."""
    types, buffer, fd = {}, ctypes.create_string_buffer(MIB), os.open(directory, os.O_RDONLY)
    while size := ctypes.CDLL(None).getdents64(fd, buffer, MIB):
        assert size > 0
        data, at = buffer.raw, 0
        while at < size:
            length, kind = struct.unpack_from("HB", data, at + 16)
            types[data[at + 19:data.index(0, at + 19)].decode()] = kind
            at += length
    os.close(fd)
    return types


def test_a_large_directory_lists_no_wrong_type(instance, large):
    document = writable(large)
    large.put("d/big", bytes(5000))
    large.put("d/sub/file", b"x")
    mount = instance.start(document + "---\n" + document.replace("name: data", "name: later")).mount
    for name in ("link", "replaced"):
        (mount / "data/d" / name).symlink_to("big")
    flush(instance)
    assert (mount / "later/d/replaced").is_symlink()
    large.put("d/replaced", b"a file")
    types = listed_types(mount / "later/d")
    assert len(types) > KEYS
    assert [types[name] for name in ("link", "replaced", "big", "sub")] == [DT_UNKNOWN, DT_UNKNOWN, DT_REG, DT_DIR]
    assert os.readlink(mount / "later/d/link") == "big"


def test_a_large_directory_streams_with_its_pending_changes(instance, large):
    document = writable(large)
    for key in ("d/gone", "d/replaced", "d/sub/file", "d/emptied/file", "d/x-0030000/file", "d/theirs"):
        large.put(key, b"old")
    s3 = serve(instance, document)
    d = instance.mount / "d"
    large.fault(match="PUT ", status=503)  # after a refusal, new files would be refused too
    (d / "replaced").write_bytes(b"longer")
    (d / "x-0040000.new").write_bytes(b"new")
    (d / "z").mkdir()
    (d / "gone").unlink()
    (d / "emptied/file").unlink()
    (d / "emptied").rmdir()
    assert (d / "theirs").exists()
    (large.root / "bucket/d/theirs").unlink()
    expected = [f"x-{i:07}" for i in range(KEYS)] + ["replaced", "sub", "x-0030000%~f", "x-0040000.new", "z"]
    with os.scandir(d) as entries:
        names = [next(entries).name for _ in range(3000)]
        instance.kill_worker()
        names += [entry.name for entry in entries]
    assert sorted(names) == sorted(expected)
    assert instance.json("status")["datasets"][0]["write"]["files"] < 10

    def listings():  # the store's own count includes the retries of the uploads
        return instance.metric("larder_dataset_store_requests_total", kind="list")

    before = listings()
    page = s3.list_objects_v2(Bucket="data", Prefix="d/", StartAfter="d/x-0039999", MaxKeys=3)["Contents"]
    assert [(o["Key"], o["Size"]) for o in page] == [("d/x-0040000", 10), ("d/x-0040000.new", 3), ("d/x-0040001", 10)]
    assert 0 < before <= listings() < before + 10
    page = s3.list_objects_v2(Bucket="data", Prefix="d/", MaxKeys=2)["Contents"]
    assert [(o["Key"], o["Size"]) for o in page] == [("d/replaced", 6), ("d/sub/file", 3)]


@pytest.mark.slow
def test_a_directory_in_use_is_listed_before_it_expires_and_an_idle_one_is_not(instance, origin):
    for i in range(5):
        origin.put(f"d/{i}", b"x")
    d = instance.start(writable(origin, extra="  freshness: {listings: 6s}\n")).mount / "d"
    paths = [d / name for name in os.listdir(d) if (d / name).exists()]
    began, before = time.monotonic(), origin.stats()["requests"]
    wait_for("a listing", lambda: all(path.exists() for path in paths) and origin.stats()["requests"] > before)
    assert time.monotonic() - began < 5.8
    before = origin.stats()["requests"]
    time.sleep(7)
    assert origin.stats()["requests"] == before


def test_a_file_is_staged_on_all_disks(instance, origin, folder):
    (folder / "second").mkdir()
    root = instance.start(writable(origin, "Scratch"), ["--disk", f"{folder}/second:40Mi"], disk="40Mi").mount
    data = random_bytes(60 * MIB, 1)
    with open(root / "file", "wb", buffering=0) as f:
        f.write(data[:50 * MIB])
        instance.kill_worker()
        f.write(data[50 * MIB:])
    assert (root / "file").read_bytes() == data
    assert blobs(instance) and list(folder.glob("second/larder/staging/*/????????????????-*"))


def test_a_scratch_file_that_is_read_again_gets_passthrough(instance, origin):
    path = instance.start(writable(origin, "Scratch", extra="  volume: {profile: LargeFiles}\n")).mount / "file"
    data = random_bytes(64 * MIB, 2)
    path.write_bytes(data)
    if instance.json("status")["mounts"][0]["passthrough"]:
        wait_for("passthrough", lambda: path.read_bytes() == data and instance.metric("larder_opens_total", mode="passthrough"))
    with open(path, "r+b") as f:
        f.write(b"edit")
    assert path.read_bytes() == b"edit" + data[4:]
    path.write_bytes(data[::-1])
    assert [path.read_bytes() == data[::-1] for _ in range(3)] == [True] * 3


def test_a_signal_ends_the_wait_for_an_upload_which_goes_on(instance, origin):
    root = instance.start(writable(origin, "WriteThrough")).mount
    origin.fault(match="PUT ", status=503, code="SlowDown")
    with subprocess.Popen([sys.executable, "-c", FSYNC, root / "file"], stdout=subprocess.PIPE, text=True) as writer:
        assert writer.stdout.readline() == "written\n"
        wait_for("the upload", lambda: instance.json("status")["datasets"][0]["write"]["pending_changes"])
        writer.send_signal(signal.SIGUSR1)
        assert writer.stdout.readline().split() == ["-1", str(errno.EINTR)]
        writer.terminate()
        assert writer.wait(10) == -signal.SIGTERM
    origin.heal()
    flush(instance)
    assert (origin.root / "bucket/file").read_bytes() == b"data"


@pytest.mark.slow
def test_a_file_is_written_in_a_directory_that_the_store_is_too_slow_to_list(instance, origin):
    origin.put("d/old", b"old")
    d = instance.start(writable(origin)).mount / "d"
    assert d.is_dir()
    origin.fault(match="max-keys=1000&prefix=d%2F", stall=True)
    (d / "new").write_bytes(b"new")
    assert (d / "old").read_bytes() == b"old"
