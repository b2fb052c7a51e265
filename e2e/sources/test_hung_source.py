"""A source that never answers: every call ends within its deadline, and whoever has enough of it is rid of the mount at once."""

import contextlib
import errno
import os
import pathlib
import signal
import subprocess
import sys
import time

import pytest

from harness import Instance, both_profiles, file_dataset, leftovers, pids_of, random_bytes, s3_dataset, wait_for

TIMEOUT_S, SLACK_S = 3, 2  # of the source; for a machine that has other things to do
GONE_S = 3
SIZE = 3 << 20

# Each reads what is not here, in another way, and ends with the errno, or 128 + the signal, that it got.
READS = {
    "pread": "os.pread(fd, 4096, 1 << 20)",
    "pread-large": "os.pread(fd, 1 << 21, 0)",
    "sendfile": "os.sendfile(os.open('/dev/null', os.O_WRONLY), fd, 0, 1 << 20)",
    "splice": "os.splice(fd, os.pipe()[1], 4096, offset_src=0)",
    "mmap": "mmap.mmap(fd, 0, mmap.MAP_SHARED, mmap.PROT_READ)[1 << 20]",
    "direct": "os.preadv(os.open(sys.argv[1], os.O_RDONLY | os.O_DIRECT), [mmap.mmap(-1, 4096)], 0)",
}
HERE = {  # need nothing of the source
    "stat": lambda path: os.stat(path).st_size == SIZE,
    "open": lambda path: os.close(os.open(path, os.O_RDONLY)) is None,
    "list": lambda path: path.name in os.listdir(path.parent),
    "none": lambda path: not (path.parent / "none").exists(),
    "statvfs": lambda path: os.statvfs(path).f_blocks > 0,
    "xattr": lambda path: os.getxattr(path, "user.larder.cached") == b"0",
    "cached": lambda path: (path.parent / "cached").read_bytes() == b"held on this node",
}


def start_reader(path, read):
    code = ("import mmap, os, sys\n"
            "try:\n"
            "    fd = os.open(sys.argv[1], os.O_RDONLY)\n"
            f"    {read}\n"
            "except OSError as e:\n"
            "    os._exit(e.errno)\n"
            "os._exit(0)\n")
    return subprocess.Popen([sys.executable, "-c", code, path], stderr=subprocess.DEVNULL)


def state_of(process):
    """Its letter; "" when it is gone."""
    with contextlib.suppress(OSError):
        return pathlib.Path(f"/proc/{process.pid}/stat").read_text().rsplit(")", 1)[1].split()[0]
    return ""


def assert_reads_fail_in_time(instance, seconds, meanwhile=None):
    begin = time.monotonic()
    readers = {name: start_reader(instance.mount / name, read) for name, read in READS.items()}
    wait_for("the reads to arrive", lambda: instance.metric("larder_fuse_reads_total") >= len(readers))
    for name, call in (meanwhile or {}).items():
        start = time.monotonic()
        assert call(instance.mount / "pread"), name
        assert time.monotonic() - start < SLACK_S, name
    ends = {name: reader.wait(60) for name, reader in readers.items()}
    took = time.monotonic() - begin
    assert ends == {name: -signal.SIGBUS if name == "mmap" else errno.EIO for name in READS}
    assert took < seconds + SLACK_S, took


def tasks_of(pids):
    """Threads of these processes that have not ended."""
    found = []
    for pid in pids:
        with contextlib.suppress(OSError):
            found += [stat for stat in map(pathlib.Path.read_text, pathlib.Path(f"/proc/{pid}/task").glob("*/stat"))
                      if stat.rsplit(")", 1)[1].split()[0] != "Z"]
    return found


@both_profiles
def test_every_call_on_a_mount_whose_source_hangs_ends_within_its_deadline(origin, instance):
    for name in READS:
        origin.put(name, random_bytes(SIZE, 1))
    origin.put("cached", b"held on this node")
    instance.start(s3_dataset(origin.endpoint, source=f"      timeout: {TIMEOUT_S}s\n"))
    instance.cli("load", "data:/cached", check=0)
    origin.fault(match="bucket", stall=True)
    assert_reads_fail_in_time(instance, TIMEOUT_S, HERE)


@contextlib.contextmanager
def hung_store(origin, instance):
    """A mount of a store that does not answer for ten minutes."""
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 10m\n"))
    origin.fault(match="bucket", stall=True)
    yield instance
    origin.heal()


@contextlib.contextmanager
def hung_folder(origin, instance, timeout="10m", more="", after_resuming=lambda: None):
    """The same of a folder on a file system whose server does not answer: another instance, stopped."""
    folder = instance.folder / "server"
    folder.mkdir()
    server = Instance(folder)
    try:
        server.start(s3_dataset(origin.endpoint, name="server"))
        instance.start(file_dataset(server.mount).replace("}}", f"}}, timeout: {timeout}}}") + more)
        pids = [server.supervisor_pid(), server.worker_pid()]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        yield instance
        for pid in pids:
            os.kill(pid, signal.SIGCONT)
        after_resuming()
    finally:
        server.end()
    assert leftovers(server) == []


@both_profiles
def test_reads_of_a_folder_that_hangs_end_within_their_deadline(origin, instance):
    for name in READS:
        origin.put(name, random_bytes(SIZE, 1))
    with hung_folder(origin, instance, f"{TIMEOUT_S}s"):
        assert_reads_fail_in_time(instance, TIMEOUT_S)


def test_an_open_that_waits_for_a_source_that_hangs_ends_by_its_deadline_too(origin, instance):
    for name in READS:
        origin.put(name, random_bytes(SIZE, 1))
    instance.start(s3_dataset(origin.endpoint, source=f"      timeout: {TIMEOUT_S}s\n", extra="  volume: {profile: LargeFiles, openWait: 1s}\n"))
    origin.fault(match="bucket", stall=True)
    assert_reads_fail_in_time(instance, 1 + TIMEOUT_S)


@both_profiles
@pytest.mark.parametrize("hung, way", [(hung_store, "umount"), (hung_folder, "down")])
def test_who_has_enough_of_a_source_that_hangs_is_rid_of_it_at_once(origin, instance, hung, way):
    for name in READS:
        origin.put(name, random_bytes(SIZE, 1))
    with hung(origin, instance):
        readers = [start_reader(instance.mount / name, read) for name, read in READS.items()]
        wait_for("the reads to arrive", lambda: instance.metric("larder_fuse_reads_total") >= len(readers))
        begin = time.monotonic()
        if way == "umount":  # busy, and told so at once; then without asking who uses it
            assert subprocess.run(["umount", instance.mount], capture_output=True, timeout=60, check=False).returncode == 32
            subprocess.run(["umount", "-l", instance.mount], timeout=60, check=True)
            assert time.monotonic() - begin < GONE_S
            begin = time.monotonic()
        ours = pids_of(instance)
        instance.down("--force")
        took = time.monotonic() - begin
        ends = [reader.wait(GONE_S) for reader in readers]
        assert took < GONE_S, took
        assert 0 not in ends and not any(state_of(reader) for reader in readers)
        assert instance.up_process.wait(30) == 0
        wait_for("all its threads to end while the source hangs", lambda: not tasks_of(ours), GONE_S)


@both_profiles
@pytest.mark.parametrize("hung", [hung_store, hung_folder])
def test_down_without_force_neither_waits_for_a_source_that_hangs_nor_for_what_was_asked_of_it(origin, instance, hung):
    for name in READS:
        origin.put(name, random_bytes(SIZE, 1))
    with hung(origin, instance):
        readers = [start_reader(instance.mount / name, read) for name, read in READS.items()]
        wait_for("the reads to arrive", lambda: instance.metric("larder_fuse_reads_total") >= len(readers))
        begin = time.monotonic()
        assert "is in use" in instance.down(check=1).stderr
        assert time.monotonic() - begin < GONE_S
        for reader in readers:
            reader.kill()
        assert [reader.wait(GONE_S) for reader in readers] == [-signal.SIGKILL] * len(readers)
        begin = time.monotonic()
        instance.down()
        took = time.monotonic() - begin
        assert took < GONE_S, took
        assert instance.up_process.wait(30) == 0


def test_a_direct_reader_that_is_killed_does_not_stay_until_the_deadline(origin, instance):
    """The kernel tells nothing of it. A signal that has a handler ends no such read, and hides no later one."""
    origin.put("a", random_bytes(SIZE, 1))
    with hung_store(origin, instance):
        for i, signals in enumerate([[signal.SIGKILL], [signal.SIGTERM], [signal.SIGINT, signal.SIGTERM]]):
            reader = start_reader(instance.mount / "a", READS["direct"])
            wait_for("its read to arrive", lambda before=i: instance.metric("larder_fuse_reads_total") > before)
            for number in signals:
                reader.send_signal(number)
            assert reader.wait(GONE_S + SLACK_S) == -signals[-1]


def test_a_directory_that_hangs_delays_no_other_source(origin, instance, folder):
    names = [f"f{i}" for i in range(8)]
    for name in names:
        origin.put(name, b"x" * 4096)
    (folder / "good").mkdir()
    (folder / "good/a").write_bytes(b"a")

    def assert_reads_succeed():
        assert [reader.wait(60) for reader in readers] == [0] * len(readers)
    with hung_folder(origin, instance, more=f"    - {{mountPath: /good, file: {{path: {folder}/good}}}}\n",
                     after_resuming=assert_reads_succeed):
        readers = [start_reader(instance.mount / name, "os.read(fd, 1)") for name in names]
        wait_for("the reads to arrive", lambda: instance.metric("larder_fuse_reads_total") >= len(readers))
        assert start_reader(instance.mount / "good/a", "os.read(fd, 1)").wait(60) == 0
