"""What write and close promise on new and old kernels, and where the mounter cannot see the writer."""
import concurrent.futures
import contextlib
import fcntl
import mmap
import os
import pathlib
import shutil
import signal
import subprocess
import sys

import pytest

from harness import LINUX_5_15, WITHOUT, Instance, Origin, own_folder, wait_for
from syscalls import RWF_DSYNC, RWF_SYNC, pwrite
from writable import MIB, kept_objects, writable

GOOD = b"the last good checkpoint"


@pytest.fixture(scope="module", params=["new", "5.15", "new-hidden", "5.15-hidden"])
def host(request):
    with own_folder() as folder:
        (folder / "s3").mkdir()
        node = Instance(folder)
        node.origin, node.bucket = Origin(folder / "s3"), folder / "s3/bucket"
        node.is_old, node.is_hidden = "5.15" in request.param or bool(WITHOUT), "hidden" in request.param
        node.pid_namespaces += ["larder-mounter"] * node.is_hidden
        try:
            yield node.start(writable(node.origin, "WriteThrough"), [LINUX_5_15] * node.is_old)
        finally:
            node.end()
            node.origin.stop()


def test_a_synchronous_write_is_in_the_store_when_it_returns(host):
    for access in os.O_WRONLY, os.O_RDWR, os.O_WRONLY | os.O_APPEND, os.O_RDWR | os.O_APPEND, os.O_RDWR | os.O_DIRECT:
        for open_flag, call_flag in (os.O_SYNC, 0), (os.O_DSYNC, 0), (0, RWF_SYNC), (0, RWF_DSYNC):
            name = f"sync-{access}-{open_flag}-{call_flag}"
            for text in b"new", b"rewritten":
                with open(os.open(host.mount / name, access | open_flag | os.O_CREAT | os.O_TRUNC), "wb", 0) as f:
                    pwrite(f.fileno(), text, 0, call_flag)
                    assert (host.bucket / name).read_bytes() == text


def test_a_child_process_publishes_nothing_even_beside_a_reader_and_after_a_worker_crash(host):
    path = host.mount / "inherited"
    for mode in ["wb"] if host.is_old and host.is_hidden else ["wb", "w+b"]:
        path.write_bytes(GOOD)
        with open(path, "rb"), open(path, mode, 0) as f:
            for turn in range(3):
                with concurrent.futures.ThreadPoolExecutor(1) as short_lived:
                    short_lived.submit(f.write, b"part").result()
                if turn == 2 and mode == "wb":
                    host.kill_worker()
                subprocess.run(["true"], check=True)
                assert (host.bucket / path.name).read_bytes() == GOOD
        assert (host.bucket / path.name).read_bytes() == b"part" * 3


def test_an_emptied_file_is_stored_beside_an_idle_writer(host):
    path = host.mount / "emptied"
    path.write_bytes(GOOD)
    with open(path, "r+b", 0):
        path.write_bytes(b"")
        wait_for("the empty object", lambda: (host.bucket / path.name).read_bytes() == b"")
        host.cli("flush", "data", check=0)
    path.write_bytes(GOOD)
    with open(path, "wb", 0):
        subprocess.run(["touch", path], check=True)
        assert (host.bucket / path.name).read_bytes() == GOOD


@pytest.mark.parametrize("command", ["{python} -c 'print(\"new\")' > {name}", "{python} -c 'print(\"new\")' >> {name}", "echo new > {name}",
                                     "{python} -c 'import os; os.write(os.open(\"{name}\", os.O_WRONLY | os.O_TRUNC), b\"new\")'"],
                         ids=["redirection", "append", "builtin", "exit"])
def test_a_refusal_that_no_program_sees_leaves_the_file_pending(host, request, command):
    name = "unseen-" + request.node.callspec.id
    (host.mount / name).write_bytes(GOOD)
    host.origin.fault(match="PUT bucket/", status=403, code="AccessDenied")
    try:
        subprocess.run(["bash", "-c", command.format(python="/usr/bin/python3 -S", name=name)], cwd=host.mount, check=True)
        assert b"new" in (host.mount / name).read_bytes()
        assert name in host.cli("flush", "data", check=1).stderr
    finally:
        host.origin.heal()
    host.cli("pending", f"data:/{name}", "--retry")  # unless it has been retried already
    host.cli("flush", "data", check=0)
    assert b"new" in (host.bucket / name).read_bytes()


def test_copy_file_range_clears_setuid_as_a_write_does(host):
    (host.mount / "program").write_bytes(bytes(2 * MIB))
    script = "import os; os.copy_file_range(os.open('program', os.O_RDONLY), os.open('setuid', os.O_WRONLY), 2 << 20)"
    (host.mount / "setuid").write_bytes(b"")
    (host.mount / "setuid").chmod(0o6777)
    subprocess.run(["/usr/bin/python3", "-S", "-c", script], cwd=host.mount, user=1000, group=1000, extra_groups=[], check=True)
    after = (host.mount / "setuid").stat()
    assert after.st_size and after.st_mode & 0o7777 == 0o777


def test_status_names_a_mount_that_cannot_attribute_closes(host):
    (host.mount / "any").write_bytes(b"x")
    assert (f"mount {host.mount} cannot tell which process" in host.cli("status").stdout) == host.is_hidden


def test_readers_and_mappings_see_each_write_and_undo_none(host):
    path = host.mount / "coherent"
    path.write_bytes(bytes(5000))
    with open(path, "r+b", 0) as reader, mmap.mmap(reader.fileno(), 0) as mapped, open(os.open(path, os.O_WRONLY), "wb", 0) as writer:
        scribble = "import mmap\nm = mmap.mmap(0, 0)\nwhile not m[2]: m[1] = 1"
        with subprocess.Popen([sys.executable, "-c", scribble], stdin=reader):
            try:
                wait_for("the other mapping", lambda: mapped[1])
                for n in range(1, 100):
                    os.pwrite(writer.fileno(), bytes([n]), 100 + n)
                    assert mapped[100 + n] == os.pread(reader.fileno(), 1, 100 + n)[0] == n
            finally:
                mapped[2] = 1
        assert mapped[4999] == 0
        os.pwrite(writer.fileno(), b"end", 5000)
        assert os.pread(reader.fileno(), 9, 4999) == b"\0end"
    assert (host.bucket / path.name).read_bytes()[:200] == b"\0\1\1" + bytes(97) + bytes(range(100))


# docs/semantics.md#a-killed-writer-leaves-what-it-wrote
@pytest.mark.parametrize("options", [[], [LINUX_5_15]], ids=["new", "5.15"])
def test_a_killed_rewrite_keeps_the_stored_object(instance, origin, options):
    root = instance.start(writable(origin, "WriteThrough", atomic_files="**"), options).mount
    kill = "os.kill(os.getpid(), 9)"
    for n, (program, stored) in enumerate([
        (f"f = open(p, 'wb', 0); f.write(b'half'); {kill}", GOOD),
        (f"f = open(p, 'wb', 0); {kill}", GOOD),
        ("f = open(p, 'w+b', 0); f.write(b'half'); os.dup(f.fileno()); os.kill(os.getpid(), 15)", GOOD),
        (f"f = open(p, 'r+b', 0); f.truncate(0); f.write(b'half'); {kill}", GOOD),
        (f"f = open(p, 'wb', 0); f.write(b'synced'); os.fsync(f); {kill}", b"synced"),
        (f"f = open(p, 'ab', 0); f.write(b'+'); {kill}", GOOD + b"+"),
        (f"f = open(p, 'wb', 0); os.dup2(f.fileno(), 1); f.close(); os.write(1, b'log'); {kill}", b"log"),
        ("f = open(p, 'wb', 0); f.write(b'all'); os._exit(3)", b"all"),
    ]):
        (root / str(n)).write_bytes(GOOD)
        prelude = f"import _thread, os, time; _thread.start_new_thread(time.sleep, (60,)); p = '{n}'; "
        assert subprocess.run([sys.executable, "-Sc", prelude + program], cwd=root, check=False).returncode in (-9, -15, 3)
        wait_for(f"the result of: {program}", lambda n=n, stored=stored: (origin.root / f"bucket/{n}").read_bytes() == stored)
        assert (root / str(n)).read_bytes() == stored, program


# docs/semantics.md#a-killed-writer-leaves-what-it-wrote
@pytest.mark.parametrize("options", [[], [LINUX_5_15]], ids=["new", "5.15"])
def test_the_parent_that_opened_a_file_decides_after_its_child_was_killed(instance, origin, options):
    root = instance.start(writable(origin, "WriteThrough", atomic_files="**"), options).mount
    prelude = """import os, subprocess, sys
f = open(sys.argv[1], sys.argv[2], 0)
program = 'import os; os.write(1, b"child"); os.write(2, b"."); input()'
def start():
    one = subprocess.Popen([sys.executable, '-Sc', program], stdin=subprocess.PIPE, stdout=f, stderr=subprocess.PIPE)
    one.stderr.read(1)
    return one
child = start()
def end_child(): child.terminate(); child.wait()
"""
    for n, (program, code, stored) in enumerate([
        ("end_child(); f.close()", 0, b"child"),
        ("end_child(); subprocess.run('true'); f.write(b'+parent'); f.close()", 0, b"child+parent"),
        ("end_child(); subprocess.run('true'); os.kill(os.getpid(), 9)", -9, GOOD),
        ("other = start(); end_child(); other.communicate(b'\\n'); os.kill(os.getpid(), 9)", -9, GOOD),
        ("other = start(); f.close(); end_child(); other.communicate(b'\\n')", 0, GOOD),
        ("f.close(); end_child()", 0, GOOD),
    ]):
        for mode in "wb", "w+b":
            name = f"{n}-{mode}"
            (root / name).write_bytes(GOOD)
            assert subprocess.run([sys.executable, "-Sc", prelude + program, name, mode], cwd=root, check=False).returncode == code
            if stored == GOOD:
                wait_for(f"the fragment of: {program}", lambda name=name: kept_objects(origin.root / "bucket", name))
            assert (root / name).read_bytes() == (origin.root / "bucket" / name).read_bytes() == stored, program


@pytest.mark.parametrize("mode, kept, blocked_seconds", [
    pytest.param("wb", b"", 1, id="rewrite"), pytest.param("ab", GOOD, 1, id="append"), pytest.param("r+b", b"", 1, id="edit"),
    pytest.param("wb", b"", 33, id="late", marks=pytest.mark.slow)])  # after 30 s, any signal ends the wait
def test_a_writer_that_is_killed_in_a_blocked_write_loses_nothing(instance, origin, mode, kept, blocked_seconds):
    origin.put("f", GOOD)
    root, bucket = instance.start(writable(origin, extra="  cache: {quota: 16Mi}\n", atomic_files="**")).mount, origin.root / "bucket"
    origin.fault(match="PUT ", status=503)
    (root / "filler").write_bytes(bytes(12 * MIB))
    program = f"f = open('f', '{mode}', 0); f.write(b'half'); print(flush=True)\nwhile True: f.write(bytes(8192))"
    with subprocess.Popen([sys.executable, "-Sc", program], cwd=root, stdout=subprocess.PIPE) as writer:
        try:
            writer.stdout.readline()
            wait_for("a full staging area", lambda: instance.metric("larder_write_free_bytes"), holds=lambda free: free < 16384)
            with pytest.raises(subprocess.TimeoutExpired):
                writer.wait(blocked_seconds)
        finally:
            writer.kill()
    origin.heal()
    wait_for("the written data in the bucket", lambda: kept + b"half" in [
        path.read_bytes().rstrip(b"\0") for path in (bucket / "f", *kept_objects(bucket, "f"))])
    assert (bucket / "f").read_bytes().startswith(b"half" if mode == "r+b" else GOOD)


@pytest.mark.parametrize("empty", ["f = open('f', 'wb', 0)", "f = open('f', 'r+b', 0); f.truncate(0)"], ids=["open", "ftruncate"])
def test_a_killed_rewrite_keeps_a_version_that_is_not_uploaded_yet(instance, origin, empty):
    root = instance.start(writable(origin, atomic_files="**")).mount
    origin.fault(match="PUT ", status=503)
    (root / "f").write_bytes(GOOD)
    program = f"import os; {empty}; f.write(b'half'); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-Sc", program], cwd=root).returncode == -9
    assert (root / "f").read_bytes() == GOOD
    origin.heal()
    for what in "data", "data", "data:/f":
        assert "its writer was killed" in instance.cli("flush", what, check=1).stderr
    instance.cli("pending", "data:/f", "--discard", check=0)
    instance.cli("flush", "data", check=0)
    assert (origin.root / "bucket/f").read_bytes() == GOOD
    assert [path.read_bytes() for path in kept_objects(origin.root / "bucket", "f")] == [b"half"]


@pytest.mark.parametrize("mode, more", [("ab", b""), ("r+b", b""), ("r+b", b"T")], ids=["appender", "idle", "editor"])
def test_a_second_writer_costs_a_killed_rewrite_no_closed_version(instance, origin, mode, more):
    root = instance.start(writable(origin, atomic_files="**")).mount
    origin.fault(match="PUT ", status=503)
    (root / "f").write_bytes(GOOD)
    program = f"import os; f = open('f', '{mode}', 0); f.write({more}); print(flush=True); input()"
    with subprocess.Popen([sys.executable, "-Sc", program], cwd=root, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as second:
        second.stdout.readline()
        program = "import os; f = open('f', 'wb', 0); f.write(b'half'); os.kill(os.getpid(), 9)"
        assert subprocess.run([sys.executable, "-Sc", program], cwd=root).returncode == -9
        second.communicate(b"\n")
    origin.heal()
    instance.cli("flush", "data", check=1)
    assert (origin.root / "bucket/f").read_bytes() == GOOD


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_a_killed_writer_leaves_what_it_wrote_and_the_closed_version_is_out_of_sight(instance, origin, mode):
    origin.put("d/r.json", GOOD)
    origin.put("d/MODEL.PT", GOOD)
    root, bucket = instance.start(writable(origin, mode)).mount / "d", origin.root / "bucket/d"

    def kill(name, text):
        program = f"import os; f = open('{name}', 'wb', 0); f.write({text}); os.kill(os.getpid(), 15)"
        assert subprocess.run([sys.executable, "-Sc", program], cwd=root).returncode == -15
    for run in b"1", b"", b"3", b"4":
        kill("r.json", run)
        instance.cli("flush", "data", check=0)
        assert (root / "r.json").read_bytes() == (bucket / "r.json").read_bytes() == run
    (root / "r.json").rename(root / "s.json")
    instance.cli("flush", "data", check=0)
    (copy,) = bucket.glob(".larder-*")
    assert copy.read_bytes() == GOOD and sorted(os.listdir(root)) == ["MODEL.PT", "s.json"]
    assert "written as /d/s.json" in instance.cli("pending", check=0).stdout and "kept" in instance.cli("leftovers", "data").stdout
    instance.cli("pending", f"data:/d/{copy.name}", "--save", instance.folder / "saved", check=0)
    assert instance.cli("pending", "data:/d/s.json", "--save", "-", check=0).stdout.encode() == GOOD
    instance.cli("pending", "data:/d/s.json", "--restore", check=0)
    assert (root / "s.json").read_bytes() == (instance.folder / "saved").read_bytes() == GOOD

    kill("MODEL.PT", b"half")
    assert (root / "MODEL.PT").read_bytes() == GOOD
    instance.cli("flush", "data", check=1)
    assert "MODEL.PT: its writer was killed" in instance.cli("flush", "data", check=0).stderr
    assert instance.cli("pending", "data:/d/MODEL.PT", "--save", "-", check=0).stdout == "half"
    instance.cli("flush", "data:/d", check=1)
    kill("s.json", b"5")
    shutil.rmtree(root)
    instance.cli("flush", "data", check=0)
    assert not list(bucket.glob("*"))


@pytest.mark.parametrize("is_stored", [True, False], ids=["stored", "pending"])
def test_a_killed_rewrite_keeps_a_hard_link_that_is_not_uploaded_yet(instance, origin, is_stored):
    origin.put("f", GOOD if is_stored else b"older")
    root = instance.start(writable(origin, atomic_files="**")).mount
    origin.fault(match="PUT ", status=503)
    if not is_stored:
        (root / "f").write_bytes(GOOD)
    os.link(root / "f", root / "link")
    program = "import os; f = open('f', 'wb', 0); f.write(b'half'); os.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-Sc", program], cwd=root).returncode == -9
    assert (root / "f").read_bytes() == (root / "link").read_bytes() == GOOD
    assert (root / "f").samefile(root / "link")
    origin.heal()
    instance.cli("flush", "data", check=1)
    assert (origin.root / "bucket/f").read_bytes() == (origin.root / "bucket/link").read_bytes() == GOOD
    assert [path.read_bytes() for path in kept_objects(origin.root / "bucket", "f")] == [b"half"]


def test_a_killed_writer_publishes_no_commit_file(instance, origin):
    root = instance.start(writable(origin, "WriteThrough")).mount
    for name, mode in ("latest", "ab"), (".metadata", "xb"), ("_SUCCESS", "wb"):
        program = f"import os; f = open('{name}', '{mode}', 0); f.write(b'half'); os.kill(os.getpid(), 9)"
        assert subprocess.run([sys.executable, "-Sc", program], cwd=root, check=False).returncode == -9
        wait_for("the fragment", lambda name=name: kept_objects(origin.root / "bucket", name))
        assert not (origin.root / "bucket" / name).exists() and not (root / name).exists()


def test_open_files_that_fill_the_staging_area_together_all_finish(instance, origin):
    root = instance.start(writable(origin, extra="  cache: {quota: 16Mi}\n")).mount
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(6) as pool:
        files = [stack.enter_context(open(root / str(n), "wb")) for n in range(6)]
        for n, f in enumerate(files):
            f.write(bytes([n]) * (5 * MIB // 2))

        def finish(n):
            with files[n] as f:
                f.write(bytes([n]) * (7 * MIB // 2))
        list(pool.map(finish, range(6)))
    instance.cli("flush", "data", check=0)
    assert all((origin.root / f"bucket/{n}").read_bytes() == bytes([n]) * 6 * MIB for n in range(6))


def test_a_large_cached_file_is_coherent_on_one_mount(instance, origin):
    origin.put("array", bytes(64 * MIB))
    path = instance.start(writable(origin)).mount / "array"
    instance.cli("load", "data", check=0)
    with open(path, "rb", 0) as reader, mmap.mmap(reader.fileno(), 0, prot=mmap.PROT_READ) as mapped, open(path, "r+b", 0) as writer:
        assert mapped[:3] == bytes(3)
        writer.write(b"new")
        assert reader.read(3) == mapped[:3] == b"new"


@pytest.mark.parametrize(("count", "cpus", "buffered"), [(24, 2, 13), pytest.param(40, 16, 26, marks=pytest.mark.long),
                                                         pytest.param(2000, 2, 13, marks=pytest.mark.slow)])
def test_waiting_writers_hold_up_nobody_and_survive_a_worker_crash(instance, origin, count, cpus, buffered):
    root = instance.start(writable(origin, extra="  cache: {quota: 16Mi}\n"), ["--cpus", str(cpus)]).mount
    spool, size = instance.state / "waiting-writes", 16384 if count < 1000 else MIB // 4
    for name in "read", "removed":
        (root / name).write_bytes(GOOD)
    instance.cli("flush", "data", check=0)
    origin.fault(match="PUT bucket/filler", status=503, code="SlowDown")
    files = [open(root / f"rank-{n}", "wb", 0) for n in range(count)]
    # Started first, because a child that closes an inherited descriptor waits for the write in progress on it.
    victim = subprocess.Popen(["dd", f"of={root}/victim", "bs=32k", "iflag=fullblock"], stdin=subprocess.PIPE, bufsize=0)
    (root / "filler").write_bytes(bytes(16 * MIB - 4096))

    def save(n):
        with files[n] as f:
            return f.write(n.to_bytes(4) * (size // 4))

    def spooled():
        return len(list(spool.glob("*")))
    with concurrent.futures.ThreadPoolExecutor(count) as pool, victim:
        try:
            results = pool.map(save, range(count))
            wait_for("the writers to wait", lambda: spooled() == count - buffered)
            assert (root / "read").read_bytes() == GOOD
            (root / "removed").unlink()
            victim.stdin.write(bytes(32768))
            wait_for("one more", lambda: spooled() == count - buffered + 1)
            victim.kill()
            assert victim.wait(60) == -signal.SIGKILL
            with open(f"/proc/{instance.worker_pid()}/status") as status:
                peak_kib = next(int(line.split()[1]) for line in status if line.startswith("VmHWM"))
            print(f"the worker's peak: {peak_kib >> 10} MiB")
            assert peak_kib < 256 << 10
            instance.kill_worker()
            assert (root / "read").read_bytes() == GOOD
        finally:
            origin.heal()
        assert list(results) == [size] * count
    assert [n for n in range(count) if (root / f"rank-{n}").read_bytes() != n.to_bytes(4) * (size // 4)] == []
    wait_for("the spool to be empty", lambda: not spooled())

    def session_bytes():
        for fd in pathlib.Path(f"/proc/{instance.worker_pid()}/map_files").iterdir():
            with contextlib.suppress(OSError):
                if "larder-session" in os.readlink(fd):
                    return fd.stat().st_blocks * 512
    if cpus > 2:  # 16 buffers stay, and those of up to 6 threads that wait for requests
        wait_for("the further buffers to be freed", lambda: session_bytes() < 25 * MIB)


@pytest.mark.slow
def test_a_node_in_a_container_stops_while_an_invalidation_waits_for_a_read(instance, origin):
    origin.put("cold", bytes(32 * MIB))
    path = instance.start(writable(origin), [LINUX_5_15 + ",hedging"]).mount / "cold"

    def invalidation_waits():
        with contextlib.suppress(OSError):  # threads come and go
            return any("(fuse-tell) D" in stat.read_text() for stat in pathlib.Path(f"/proc/{instance.worker_pid()}/task").glob("*/stat"))
    with open(path, "rb", 0) as reader, open(os.open(path, os.O_WRONLY), "wb", 0) as writer:
        writer.write(b"new")
        origin.fault(match="GET bucket/cold", delay_ms=4000)
        os.posix_fadvise(reader.fileno(), 0, 4096, os.POSIX_FADV_WILLNEED)
        locked = concurrent.futures.ThreadPoolExecutor(1).submit(fcntl.flock, reader, fcntl.LOCK_SH)
        wait_for("the invalidation to wait", invalidation_waits)
        former = instance.supervisor_pid()
        os.kill(former, signal.SIGTERM)
        try:
            wait_for("the next supervisor", lambda: instance.supervisor_pid() != former)
        except BaseException:
            instance.end()  # or closing the files would hang
            raise
        origin.heal()
        assert locked.result(60) is None and reader.read(4) == b"new\0"
