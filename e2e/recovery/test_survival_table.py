"""Kills each combination of a node's daemons, and stops each, and checks what docs/semantics.md promises for that."""

import concurrent.futures
import contextlib
import errno
import itertools
import mmap
import os
import pathlib
import shutil
import signal
import subprocess
import sys
import threading
import time

import pytest

from harness import NODE_UID, Instance, leftovers, random_bytes, s3_dataset, wait_for
from test_mounter import FETCH, LIST, Client
from test_survival import Readers, stop

ROUNDS = int(os.environ.get("LARDER_SURVIVAL_ROUNDS", "1"))
STOPPED_S = float(os.environ.get("LARDER_STOPPED_SECONDS", "1.5"))
SEED = int(os.environ.get("SEED", "20261217"))
LONGEST_S = 5 if ROUNDS == 1 else 10  # a daemon that dies again and again is restarted later
GONE = (errno.ENOTCONN, errno.ECONNABORTED)
MIB = 1 << 20
WHO = ("worker", "supervisor", "mounter", "keeper")


def promise_for(killed):
    """Who is killed, and what then becomes of the mounts, of open files and of calls."""
    if {"supervisor", "mounter", "keeper"} <= set(killed):
        return ", ".join(killed), "are recreated", "fail", "fail"
    return ", ".join(killed), "stay", "keep working", "wait" if {"worker", "supervisor"} & set(killed) else "continue"


KILLED = [promise_for(killed) for count in range(1, len(WHO) + 1) for killed in itertools.combinations(WHO, count)]
# Who is stopped, and what then becomes of reads by passthrough and of other calls.
STOPPED = [(name, "continue", "wait" if name == "worker" else "continue") for name in WHO]


def pid_of(instance, name):
    if name == "worker":
        return wait_for("a worker", instance.worker_pid)
    return int((instance.run / {"supervisor": "node.pid"}.get(name, f"{name}.pid")).read_text())


def holds_all(instance, name):
    """Whether the mounter or the keeper has the descriptors of every mount."""
    try:
        client = Client(instance.run / name / f"{name}.sock")
    except OSError:
        return False
    try:
        status, count, _, _ = client.call(LIST)
        if status or count != 1:
            return False
        status, _, _, fds = client.call(FETCH, session_of(instance))
        for fd in fds:
            os.close(fd)
        return status == 0 and len(fds) == 2
    except OSError:
        return False
    finally:
        client.close()


def session_of(instance):
    """The id in the mark of its mount: docs/design/recovery.md."""
    for line in open("/proc/self/mountinfo", encoding="utf-8"):
        if f" {instance.mount} " in line:
            return bytes.fromhex(line.split(" larder:")[1].split(":")[0])
    return bytes(16)


def whole(instance):
    wait_for("mounter and keeper to hold the mount", lambda: all(holds_all(instance, name) for name in ("mounter", "keeper")))


@pytest.fixture
def up(origin, instance):
    """One file passed through, one that the worker has to be asked for, and a folder."""
    origin.put("whole", random_bytes(4 * MIB, SEED))
    origin.put("partial", random_bytes(64 * MIB, SEED + 1))
    for i in range(20):
        origin.put(f"names/file-{i}", f"file-{i}".encode())
    instance.start(s3_dataset(origin.endpoint))
    instance.cli("load", "data:/whole", check=0)
    instance.cli("load", "data:/names/*", check=0)
    whole(instance)
    return instance


class Open:
    """Files that were opened before."""

    def __init__(self, instance):
        self.through = os.open(instance.mount / "whole", os.O_RDONLY)
        self.cached = os.open(instance.mount / "partial", os.O_RDONLY | os.O_DIRECT)
        self.folder = os.open(instance.mount / "names", os.O_RDONLY)
        self.map = mmap.mmap(self.through, 0, mmap.MAP_SHARED, mmap.PROT_READ)
        wait_for("the metrics to show that it is passed through", lambda: self.passed_through(instance))

    @staticmethod
    def passed_through(instance):
        with contextlib.suppress(OSError):  # of a worker that is just starting
            return instance.metric("larder_opens_total", mode="passthrough") >= 1

    def through_reads_on(self):
        assert os.pread(self.through, 4 * MIB, 0) == self.map[:] == random_bytes(4 * MIB, SEED)

    def read_cached(self, at=MIB):
        with mmap.mmap(-1, MIB) as buffer:
            assert os.preadv(self.cached, [buffer], at) == MIB
            assert buffer[:] == random_bytes(64 * MIB, SEED + 1)[at:at + MIB]

    def all_read_on(self):
        self.through_reads_on()
        self.read_cached()
        assert len(os.listdir(self.folder)) == 20

    def close(self):
        self.map.close()
        for fd in (self.through, self.cached, self.folder):
            os.close(fd)


def kill_at_once(instance, names):
    """None of them sees another one die."""
    pids = {name: pid_of(instance, name) for name in names}
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in pids.values():
            os.kill(pid, number)
    return pids


def back(instance, before):
    """Whoever was killed has a successor."""
    return all(pid_of(instance, name) != pid for name, pid in before.items())


def names_are_right_or_gone(instance, over, wrong):
    """An empty folder must never be seen in the place of data."""
    while not over.is_set():
        try:
            found = sorted(os.listdir(instance.mount))
            if found != ["names", "partial", "whole"]:
                wrong.append(found)
        except OSError as error:
            if error.errno not in GONE:
                wrong.append(str(error))


def check_that_mounts_stay(instance, names, row):
    readers, held, session = Readers(), Open(instance), session_of(instance)
    worker = instance.worker_pid()
    try:
        source = instance.folder / "s3/bucket"
        for seed, (kind, name) in enumerate([("direct", "partial"), ("names", "names"), ("mmap", "partial"),
                                             ("pread", "whole")][:4 if ROUNDS > 1 else 2]):
            readers.start(kind, instance.mount / name, source / name, SEED + seed)
        before = kill_at_once(instance, names)
        wait_for("those that were killed to be back", lambda: back(instance, before))
        held.all_read_on()
        whole(instance)
    finally:
        reports = readers.end()
    for report in reports:
        assert report["errors"] == [] and report["wrong"] == [] and report["operations"], report
    longest = max([end - begin for report in reports for begin, end in report["slow"]], default=0.0)
    print(f"{row[0]}: longest call {longest * 1000:.0f} ms")
    assert longest < LONGEST_S
    held.all_read_on()
    held.close()
    assert session_of(instance) == session and "a mount was lost" not in instance.output()
    assert (instance.worker_pid() == worker) == (row[3] == "continue")


def check_that_mounts_are_made_anew(instance, names):
    held, session, over, wrong = Open(instance), session_of(instance), threading.Event(), []
    watcher = threading.Thread(target=names_are_right_or_gone, args=(instance, over, wrong))
    watcher.start()
    try:
        before = kill_at_once(instance, names)
        held.through_reads_on()
        wait_for("those that were killed to be back", lambda: back(instance, before))
        wait_for("the mount to be made anew", lambda: session_of(instance) not in (session, bytes(16)))
        wait_for("it to be told", lambda: "a mount was lost and is being recreated" in instance.output())
        whole(instance)
    finally:
        over.set()
        watcher.join(30)
    assert wrong == []
    held.through_reads_on()
    with pytest.raises(OSError) as raised:
        held.read_cached(32 * MIB)
    assert raised.value.errno in GONE
    held.close()
    again = Open(instance)
    again.all_read_on()
    again.close()
    lines = [line for line in open("/proc/self/mountinfo", encoding="utf-8") if f" {instance.mount} " in line]
    assert len(lines) == 1


# docs/semantics.md#mounts-survive-a-crash-or-an-upgrade-of-the-daemons
@pytest.mark.parametrize("row", KILLED, ids=[row[0].replace(", ", "+") for row in KILLED])
def test_killed_at_once(up, row):
    for _ in range(ROUNDS):
        if row[1] == "stay":
            assert row[2] == "keep working"
            check_that_mounts_stay(up, row[0].split(", "), row)
        else:
            assert row[1] == "are recreated"
            check_that_mounts_are_made_anew(up, row[0].split(", "))


@contextlib.contextmanager
def stopped(instance, name):
    pid = pid_of(instance, name)
    stop(pid)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.parametrize("row", STOPPED, ids=[row[0] for row in STOPPED])
def test_stopped_and_continued(up, row):
    held, answered = Open(up), []

    def ask():
        answered.append(os.path.exists(up.mount / f"none-{time.monotonic()}"))
        held.all_read_on()
        answered.append(True)
    asking, pid = threading.Thread(target=ask), pid_of(up, row[0])
    stop(pid)
    until = time.monotonic() + STOPPED_S
    try:
        asking.start()
        while time.monotonic() < until:
            held.through_reads_on()
            if row[2] == "continue" and not asking.is_alive():
                assert answered == [False, True]
                answered.clear()
                asking = threading.Thread(target=ask)
                asking.start()
        if row[2] == "wait":
            assert answered == []
        else:
            asking.join(20)
            assert answered == [False, True]
    finally:
        os.kill(pid, signal.SIGCONT)
    asking.join(60)
    assert answered == [False, True] and pid_of(up, row[0]) == pid
    held.all_read_on()
    held.close()


def test_a_worker_that_dies_while_its_supervisor_is_stopped_is_replaced_when_that_goes_on(up):
    held, worker = Open(up), pid_of(up, "worker")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        with stopped(up, "supervisor"):
            stop(worker)
            os.kill(worker, signal.SIGKILL)
            reading = pool.submit(held.read_cached)
            held.through_reads_on()
            assert not reading.done()
        reading.result(60)
    held.close()


def test_a_file_that_was_opened_while_the_mounter_was_stopped_is_passed_through_for_later_ones(up):
    def passed_through():
        assert (up.mount / "whole").read_bytes() == random_bytes(4 * MIB, SEED)
        return Open.passed_through(up)
    with stopped(up, "mounter"):
        held = os.open(up.mount / "whole", os.O_RDONLY)
        assert not passed_through()
    try:
        wait_for("an open that is passed through", passed_through, 60)
        assert os.pread(held, 4 * MIB, 0) == random_bytes(4 * MIB, SEED)
    finally:
        os.close(held)


def test_a_map_that_is_not_passed_through_ends_its_process_when_its_mount_is_lost(up):
    code = ("import mmap, os, sys\n"
            "mapped = mmap.mmap(os.open(sys.argv[1], os.O_RDONLY), 0, mmap.MAP_SHARED, mmap.PROT_READ)\n"
            "print(flush=True)\n"
            "input()\n"
            "mapped[32 << 20]\n")
    with subprocess.Popen([sys.executable, "-c", code, up.mount / "partial"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as reader:
        reader.stdout.readline()
        check_that_mounts_are_made_anew(up, WHO)
        reader.communicate(b"\n", 60)
    assert reader.returncode == -signal.SIGBUS


def test_the_keeper_is_small_and_may_call_next_to_nothing(up):
    status = dict(line.split(":\t", 1) for line in pathlib.Path(f"/proc/{pid_of(up, 'keeper')}/status").read_text().splitlines())
    assert status["Uid"].split()[0] == str(NODE_UID) and int(status["CapPrm"], 16) == 0
    assert status["Seccomp"].strip() == "2" and status["Threads"].strip() == "1"
    assert int(status["VmRSS"].split()[0]) < 2048


def test_who_holds_the_mounts_is_the_last_to_go_when_memory_runs_out(up):
    def badness(name):
        return int(pathlib.Path(f"/proc/{pid_of(up, name)}/oom_score_adj").read_text())
    own = int(pathlib.Path("/proc/self/oom_score_adj").read_text())
    may = int(pathlib.Path("/proc/self/status").read_text().split("CapEff:")[1].split()[0], 16) >> 24 & 1  # CAP_SYS_RESOURCE
    assert [badness(name) for name in WHO] == ([0, 0, -900, -900] if own == 0 and may else [own] * 4)


def test_the_keeper_lets_go_of_a_mount_that_ended(up):
    client = Client(up.run / "keeper/keeper.sock")
    assert client.call(LIST)[1] == 1
    subprocess.run(["umount", "-l", up.mount], check=True)
    wait_for("it to be let go of", lambda: client.call(LIST)[1] == 0)
    client.close()


@pytest.mark.parametrize("names", [["supervisor"], list(WHO)], ids=["node", "all"])
def test_what_a_killed_up_leaves_is_read_on_and_cleaned_up(up, names):
    up.up_process.kill()
    up.up_process.wait()
    held, old = Open(up), up.worker_pid()
    os.kill(old, signal.SIGKILL)
    wait_for("the next worker", lambda: up.worker_pid() not in (0, old))
    held.all_read_on()
    held.close()
    kill_at_once(up, names)  # nobody starts them again
    up.down()
    assert leftovers(up) == []


def test_a_supervisor_that_finds_the_folder_of_a_disk_gone_serves_without_it(up):
    shutil.rmtree(up.tier)
    before = kill_at_once(up, ["supervisor"])
    wait_for("the next one", lambda: back(up, before) and up.cli("status").returncode == 0)
    assert (up.mount / "partial").read_bytes() == random_bytes(64 * MIB, SEED + 1)


def test_a_dead_mount_that_is_unmounted_by_hand_hinders_no_upgrade(up):
    dead, held = session_of(up), up.run / "mounter/mounter.sock"
    os.kill(pid_of(up, "master"), signal.SIGSTOP)  # so that no mount is made anew yet
    try:
        before = kill_at_once(up, WHO)
        wait_for("the next mounter", lambda: pid_of(up, "mounter") != before["mounter"] and up.cli("status").returncode == 0)
        with contextlib.closing(Client(held)) as client:
            assert client.call(LIST)[1] == 1
        subprocess.run(["umount", "-l", up.mount], check=True)
    finally:
        os.kill(pid_of(up, "master"), signal.SIGCONT)
    wait_for("the mount to be made anew", lambda: session_of(up) not in (dead, bytes(16)), 90)
    whole(up)
    up.cli("upgrade", check=0)


def test_down_after_a_killed_up_leaves_the_mount_of_another_instance_alone(origin, place, up):
    up.up_process.kill()
    up.up_process.wait()
    kill_at_once(up, WHO)
    subprocess.run(["umount", "-l", up.mount], check=True)
    other = Instance(place)
    other.mount = up.mount
    try:
        other.start(s3_dataset(origin.endpoint))
        up.down()
        assert (up.mount / "names/file-1").read_bytes() == b"file-1"
    finally:
        other.end()


def test_up_clears_dead_mounts_of_several_datasets_and_minds_no_folder_that_they_left(origin, instance):
    origin.put("a", b"1")
    yaml = "---\n".join(s3_dataset(origin.endpoint, name=name) for name in ("one", "two"))
    instance.start(yaml)
    instance.up_process.kill()
    instance.up_process.wait()
    kill_at_once(instance, WHO)
    instance.start(yaml)
    assert (instance.mount / "two/a").read_bytes() == b"1"
    instance.down()
    (instance.mount / "one").mkdir(exist_ok=True)
    instance.start(yaml)
    assert (instance.mount / "one/a").read_bytes() == b"1"
