"""File semantics of a writable mount on one node, and the programs that rely on them."""
import contextlib
import ctypes
import errno
import fcntl
import mmap
import os
import re
import signal
import sqlite3
import stat
import struct
import subprocess
import threading

import pytest

from basics import ROOT
from harness import file_dataset, random_bytes, wait_for
from writable import MIB, blobs, differences, files_of, flush, writable

MODES = ["WriteThrough", "WriteBack", "Scratch"]


def error_of(call, *args):
    with pytest.raises(OSError) as raised:
        call(*args)
    return raised.value.errno


@pytest.mark.parametrize("mode", MODES)
def test_content_names_and_attributes_outlast_a_restart(instance, origin, mode):
    root = instance.start(writable(origin, mode)).mount
    large = bytearray(random_bytes(35 * MIB + 5, 1))
    (root / "d/e").mkdir(parents=True)
    with open(root / "d/e/large", "wb") as f:
        f.write(large)
        f.seek(3)
        f.write(b"header")
    large[3:9] = b"header"
    for piece in (b"one", b"two"):
        with open(root / "log", "ab") as f:
            f.write(piece)
    with open(root / "mapped", "w+b") as f:
        f.truncate(10000)
        with mmap.mmap(f.fileno(), 0) as memory:
            memory[5000:5004] = b"mmap"
            memory.flush()
    os.truncate(root / "mapped", 5002)
    os.truncate(root / "mapped", 5010)
    (root / "d").rename(root / "moved")
    (root / "link").symlink_to("log")
    os.chown(root / "log", 12, 34)
    os.chmod(root / "log", 0o640)
    os.utime(root / "log", ns=(-5, 1234567891234567891))
    expected = {"moved/e/large": large, "log": b"onetwo", "mapped": bytes(5000) + b"mm" + bytes(8)}
    if mode == "WriteBack":
        flush(instance)
    assert files_of(origin.root / "bucket") == ({} if mode == "Scratch" else expected | {"link": b"log"})
    instance.down()
    instance.end()
    instance.start(writable(origin, mode))
    assert files_of(root) == expected
    s = (root / "link").stat()
    assert (stat.S_IMODE(s.st_mode), s.st_uid, s.st_gid, s.st_atime_ns, s.st_mtime_ns) == (0o640, 12, 34, -5, 1234567891234567891)


def test_another_mode_does_not_silently_delete_scratch_files(instance, origin):
    (instance.start(writable(origin, "Scratch")).mount / "f").write_bytes(b"only here")
    instance.down()
    instance.end()
    assert "--discard-pending" in instance.try_up(writable(origin)).stderr
    assert files_of(instance.start(writable(origin, "Scratch")).mount) == {"f": b"only here"}


def test_a_mistyped_bucket_can_be_corrected(instance, origin):
    right = writable(origin)
    wrong = right.replace("bucket: bucket", "bucket: bukket")
    assert wrong != right
    assert "NoSuchBucket" in instance.try_up(wrong).stderr
    (instance.start(right).mount / "f").write_bytes(b"stored")
    flush(instance)
    assert files_of(origin.root / "bucket") == {"f": b"stored"}


def test_refusals(instance, origin):
    root = instance.start(writable(origin)).mount
    (root / "d").mkdir()
    (root / "d/f").touch()
    deep = root.joinpath(*["x" * 250] * 4)
    deep.mkdir(parents=True)
    assert error_of(os.open, root / "d/f", os.O_CREAT | os.O_EXCL) == errno.EEXIST
    assert error_of(os.rmdir, root / "d") == errno.ENOTEMPTY
    assert error_of(os.link, root / "d", root / "hard") == errno.EPERM
    assert error_of(os.setxattr, root / "d/f", "trusted.a", b"b") == errno.EOPNOTSUPP
    assert error_of(os.setxattr, root / "d/f", "user.a", bytes(20000)) == errno.ENOSPC
    assert error_of(os.mkdir, root / ("n" * 256)) == errno.ENAMETOOLONG
    assert error_of(os.rename, root / "d", deep / ("k" * 19)) == errno.ENAMETOOLONG, "the key of d/f would have 1,025 bytes"
    assert error_of(os.mkdir, os.fsencode(root) + b"/\xff") == errno.EILSEQ
    assert error_of(os.truncate, root / "d/f", 1 << 60) == errno.EFBIG


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.long
def test_an_open_file_outlives_its_name_and_its_object(instance, origin, mode):
    root = instance.start(writable(origin, mode, cache="false")).mount
    data = random_bytes(MIB, 2)
    for name in ("unlinked", "replaced"):
        (root / name).write_bytes(data)
    flush(instance)
    with open(root / "unlinked", "r+b", buffering=0) as unlinked, open(root / "replaced", "rb") as replaced:
        (root / "unlinked").unlink()
        (root / "new").write_bytes(b"new")
        (root / "new").rename(root / "replaced")
        unlinked.write(b"!")
        flush(instance)
        instance.kill_worker()
        assert os.fstat(unlinked.fileno()).st_nlink == 0
        assert os.pread(unlinked.fileno(), 2 * MIB, 0) == b"!" + data[1:] and replaced.read() == data
    (root / "replaced").unlink()
    wait_for("the staged data to be freed", lambda: not blobs(instance))


def test_no_write_is_lost_or_repeated_when_the_worker_is_killed(instance, origin):
    root = instance.start(writable(origin)).mount
    stop = threading.Event()
    count = 0

    def kill_often():
        try:
            for _ in range(12):
                wait_for("more writes", lambda goal=count + 150: count > goal or stop.is_set(), 90)
                os.kill(instance.worker_pid(), signal.SIGKILL)
        finally:
            stop.set()
    killer = threading.Thread(target=kill_often)
    with open(root / "log", "ab", buffering=0) as log, open(root / "cell", "wb", buffering=0) as cell, open(root / "cell", "rb") as reader:
        killer.start()
        try:
            while not stop.is_set():
                record = b"%08d" % count
                log.write(record)
                os.pwrite(cell.fileno(), record * 2000, 0)
                assert os.pread(reader.fileno(), 8, 0) == record
                if count % 40 == 0:
                    (root / "d").mkdir()
                    (root / "d").rename(root / "e")
                    (root / "e").rmdir()
                count += 1
        finally:
            stop.set()
            killer.join()
    flush(instance)
    assert files_of(origin.root / "bucket") == {"log": b"".join(b"%08d" % i for i in range(count)), "cell": record * 2000}


@pytest.mark.parametrize("size", [4 * MIB, 64 * MIB])
def test_a_writer_cannot_reach_the_cache_file_that_readers_pass_through(instance, origin, size):
    data = random_bytes(size, 3)
    origin.put("shared", data)
    document = writable(origin, extra="  volume: {profile: LargeFiles}\n")
    instance.start(document + "---\n" + document.split("  write:")[0].replace("name: data", "name: frozen"))
    instance.cli("load", "frozen", check=0)
    with open(instance.mount / "data/shared", "rb") as reader, open(instance.mount / "data/shared", "r+b", buffering=0) as writer:
        with mmap.mmap(writer.fileno(), 0) as memory:
            memory[100:104] = b"mmap"
        writer.write(b"write")
        written = b"write" + data[5:100] + b"mmap" + data[104:]
        passed_through = size == 64 * MIB and instance.json("status")["mounts"][0]["passthrough"]
        instance.kill_worker()
        assert reader.read() == (data if passed_through else written)
        assert (instance.mount / "data/shared").read_bytes() == written
        assert (instance.mount / "frozen/shared").read_bytes() == data
    assert error_of(open, instance.mount / "frozen/shared", "ab") == errno.EROFS


@pytest.mark.parametrize("limit", [{"disk": "24Mi"}, {"extra": "  cache: {quota: 24Mi}\n"}], ids=["disk", "quota"])
@pytest.mark.long
def test_full_scratch_space_is_enospc_and_loses_nothing(instance, origin, limit):
    root = instance.start(writable(origin, "Scratch", extra=limit.get("extra", "")), disk=limit.get("disk", "1Gi")).mount
    data = random_bytes(10 * MIB, 4)
    (root / "kept").write_bytes(data)
    assert error_of((root / "too-much").write_bytes, data * 2) == errno.ENOSPC
    (root / "too-much").unlink()
    (root / "fits").write_bytes(data)
    assert files_of(root) == {"kept": data, "fits": data}


@pytest.mark.parametrize("limit", [{"disk": "24Mi"}, {"extra": "  cache: {quota: 24Mi}\n"}], ids=["disk", "quota"])
@pytest.mark.long
def test_small_uploads_of_another_dataset_do_not_keep_a_full_scratch_writer_waiting(instance, origin, limit):
    other = writable(origin).replace("name: data", "name: other")
    root = instance.start(writable(origin, "Scratch", extra=limit.get("extra", "")) + f"---\n{other}", disk=limit.get("disk", "1Gi")).mount
    fill = ["dd", "if=/dev/zero", f"of={root}/data/f", "bs=1M", "count=30"]
    log = open(root / "other/open.bin", "wb", 0)
    log.write(bytes(2 * MIB))
    with log, subprocess.Popen(fill, stderr=subprocess.PIPE, text=True) as filler:
        def has_ended():
            (root / "other/step").write_bytes(b"x")
            wait_for("the upload", (origin.root / "bucket/step").exists)
            (root / "other/step").unlink()
            wait_for("the deletion", lambda: not (origin.root / "bucket/step").exists())
            return filler.poll() is not None
        try:
            wait_for("the end of dd", has_ended, 60)
        finally:
            filler.kill()
        assert "No space left" in filler.stderr.read()


def test_tar_rsync_git_sqlite_and_fio_on_a_file_source(instance, folder):
    store = folder / "store"
    store.mkdir()
    store.chmod(0o777)
    root = instance.start(file_dataset(store, extra="  write: {mode: WriteBack, replicas: 1}\n")).mount
    subprocess.run(f"""
        tar -C {ROOT}/common -cf {folder}/a.tar namespace kv && tar xf {folder}/a.tar && tar df {folder}/a.tar
        rsync -a kv/ copy && test -z "$(rsync -aic kv/ copy)"
        cd copy && git init -q && git add . && git -c user.name=test -c user.email=test@example.com commit -qm first
        git gc -q && git fsck --strict && test -z "$(git status --short)" && cd ..
        fio --name=fio --rw=randwrite --bs=4k --size=24m --verify=crc32c --verify_state_save=0 --end_fsync=1 --output=/dev/null
        """.replace(" && ", "\n").join(["set -e", ""]), shell=True, cwd=root, check=True)
    for journal in ("delete", "wal"):
        with contextlib.closing(sqlite3.connect(root / journal, isolation_level=None)) as db:
            db.executescript(f"pragma journal_mode={journal}; create table t(x);" + "insert into t values(randomblob(9000));" * 20)
    flush(instance)
    assert differences(root, store) == []
    for journal in ("delete", "wal"):
        with contextlib.closing(sqlite3.connect(f"file:{store / journal}?immutable=1", uri=True)) as db:
            assert db.execute("select count(*), integrity_check from t, pragma_integrity_check").fetchone() == (20, "ok")


def test_an_unprivileged_write_clears_setuid_and_setgid(instance, origin):
    root = instance.start(writable(origin)).mount
    modes = {}
    for command in ("echo x >> f", "echo x 1<> f", "echo x > f", ": > f", "truncate -s 9 f"):
        for user in (0, 1234):
            (root / "f").touch()
            (root / "f").chmod(0o6777)
            subprocess.run(["sh", "-c", command], cwd=root, user=user, check=True)
            modes[command, user] = stat.S_IMODE((root / "f").stat().st_mode)
    assert modes == {(command, user): 0o777 if user else 0o6777 for command, user in modes}


def test_a_test_for_a_lock_does_not_report_that_of_a_closed_file(instance, origin):
    path = instance.start(writable(origin, "Scratch")).mount / "locked"
    whole = struct.pack("hhqqi4x", fcntl.F_WRLCK, 0, 0, 0, 0)
    with open(path, "wb") as asking:
        for _ in range(100):
            with open(path, "r+b") as holder:
                fcntl.fcntl(holder, fcntl.F_OFD_SETLK, whole)
                assert struct.unpack_from("h", fcntl.fcntl(asking, fcntl.F_OFD_GETLK, whole)) == (fcntl.F_WRLCK,)
            assert struct.unpack_from("h", fcntl.fcntl(asking, fcntl.F_OFD_GETLK, whole)) == (fcntl.F_UNLCK,)


@pytest.mark.skipif([int(n) for n in re.findall(r"\d+", os.uname().release)[:2]] < [6, 9], reason="needs Linux 6.9")
def test_a_file_has_no_handle_that_could_go_stale(instance, origin):
    path = instance.start(writable(origin, "Scratch")).mount / "f"
    path.touch()
    handle = ctypes.create_string_buffer(struct.pack("I", 128), 136)
    result = ctypes.CDLL(None, use_errno=True).name_to_handle_at(-100, bytes(path), handle, ctypes.byref(ctypes.c_int()), 0)
    assert (result, ctypes.get_errno()) == (-1, errno.EOPNOTSUPP)
