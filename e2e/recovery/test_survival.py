"""kill -9 of the worker changes nothing: no error, no wrong byte, a stall that nobody notices."""

import ctypes
import json
import mmap
import os
import pathlib
import random
import signal
import subprocess
import sys
import threading
import time

import pytest

from harness import Instance, Origin, both_profiles, file_dataset, leftovers, s3_dataset, sha256, wait_for
from syscalls import pidfd_open
from test_switches import SWITCHES
from truth import crowd

KILLS = int(os.environ.get("LARDER_KILLS", "15"))
SEED = int(os.environ.get("SEED", "20261122"))
STALL_MAX = 0.5
WAIT_MAX = 5  # whatever the disk does
DISK_STILL = 0.1  # seconds for one block
# Every switch by itself, and all of them: in full only where there is time. test_switches.py kills a few times with each.
SETS = ["", *SWITCHES, ",".join(SWITCHES)] if os.environ.get("LARDER_SWITCH_SETS") else [""]
FRESH_FOR = 15  # kills: some thirty later, who reads a file that is here in part has fetched all of it, and asks no worker any more
PIDFD_GETFD = 438


class Readers:
    def __init__(self):
        self.processes = []

    def start(self, kind, path, reference, seed):
        process = subprocess.Popen([sys.executable, pathlib.Path(__file__).parents[1] / "support/readers.py", kind, path, reference,
                                    str(seed)], stdout=subprocess.PIPE, text=True)
        self.processes.append(process)
        assert process.stdout.readline() == "reading\n"

    def watch_disk(self, path):
        """Its report is for longest_wait()."""
        self.start("disk", path, path, 0)

    def end(self):
        reports = []
        for process in self.processes:
            process.send_signal(signal.SIGTERM)
        for process in self.processes:
            text, _ = process.communicate(timeout=60)
            reports.append(json.loads(text))
        self.processes = []
        return reports


def longest_wait(report, first, last, disk=()):
    """Seconds of a reader's slowest operation between two moments. With the slow operations of Readers.watch_disk(): less the time in
    which the disk answered nobody. A shared one does that for a second now and then, which outweighs all kills of a short run."""
    def still(begin, end):
        return sum(max(0, min(end, to) - max(begin, since)) for since, to in disk if to - since > DISK_STILL)
    return max((end - begin - still(begin, end) for begin, end in report["slow"] if begin <= last and first <= end), default=0.0)


def stalls_at(kills, reports, owners, disk=()):
    """For each kill, and each reader of the mount it hit, how long the slowest operation took that it was in, or began before the
    next worker was there, in seconds."""
    return sorted(longest_wait(report, moment, back, disk)
                  for one, moment, back in kills for report, owner in zip(reports, owners) if owner is one)


def make_files(folder, kills=KILLS):
    small = folder / "s3/bucket/names"
    small.mkdir(parents=True)
    for i in range(200):
        (small / f"file-{i:04}").write_text(f"file-{i:04}")
    (folder / "s3/bucket/whole.bin").write_bytes(random.Random(SEED).randbytes(64 << 20))
    with open(folder / "s3/bucket/partial.bin", "wb") as f:
        for i in range(16):
            f.write(random.Random(SEED + i).randbytes(64 << 20))
    for i in range(0, kills, FRESH_FOR):
        os.link(folder / "s3/bucket/partial.bin", folder / f"s3/bucket/partial-{i}.bin")
    os.sync()  # or the disk is busy with these while stalls are measured


def start_three(folder, origin, without):
    """Mounts that pass files through, that answer all reads themselves, and for small files; each holds the same part of its dataset."""
    for name in ("pt", "cached", "small"):
        (folder / name).mkdir()
    through, cached, small = everyone = [Instance(folder / name) for name in ("pt", "cached", "small")]
    small.profile = "SmallFiles"
    for one in everyone:
        words = [*filter(None, without.split(",")), *["passthrough"] * (one is cached and "passthrough" not in without)]
        options = [f"--without={','.join(words)}"] if words else []
        one.start(s3_dataset(origin.endpoint), options=options + ["--dram=256Mi"] * ("huge" in words))
        one.cli("load", "data:/whole.bin", check=0)
        one.cli("load", "data:/names/*", check=0)
    return everyone


def show_partial(one, kill):
    """Whoever reads partial.bin opens another copy from now on, of which nothing is here."""
    (one.folder / "next").symlink_to(one.mount / f"partial-{kill}.bin")
    os.replace(one.folder / "next", one.folder / "partial.bin")


def start_readers(readers, through, cached, small, bucket):
    """Of every kind; whose each is."""
    everywhere = [(through, "pread", "whole.bin"), (through, "mmap", "whole.bin"), (through, "names", "names"), (through, "storm", "names"),
                  (through, "pread", "partial.bin"), (through, "direct", "partial.bin"), (through, "mmap", "partial.bin"),
                  (cached, "direct", "whole.bin"), (cached, "mmap", "whole.bin"), (cached, "pread", "partial.bin"),
                  (small, "names", "names"), (small, "storm", "names"), (small, "direct", "whole.bin"), (small, "mmap", "partial.bin")]
    for seed, (one, kind, name) in enumerate(everywhere):
        readers.start(kind, (one.folder if name == "partial.bin" else one.mount) / name, bucket / name, SEED + seed)
    return [one for one, _, _ in everywhere]


def change_something(rng, one, origin, done):
    """A file that is read is evicted and comes again, so that it is answered, then passed through; or there is another version."""
    what = rng.choice(["evict", "load", "load", "sync"])
    if what == "sync":
        origin.put(f"others/{rng.randrange(20)}", rng.randbytes(1000))
    if one.cli(what, "data" if what == "sync" else f"data:/{rng.choice(['whole.bin', 'names/*'])}").returncode == 0:  # or a kill met it
        done.append(what)


def kill_again_and_again(everyone, rng, has_changed):
    """[(instance, when, when its next worker was there)]"""
    kills = []
    for i in range(KILLS):
        if i == KILLS // 2:  # on a busy machine every sync so far may have met a kill
            wait_for("a load, an eviction and a sync that ended", has_changed, 120)
        if i % FRESH_FOR == 0:
            for one in everyone:
                show_partial(one, i)
        # Not sleeping for luck: the moment of the kill is what varies, and it is chosen by the seed.
        time.sleep(rng.uniform(0.1, 0.4))
        for one in everyone:
            pid = wait_for("a worker", one.worker_pid)
            moment = time.monotonic()
            os.kill(pid, signal.SIGKILL)
            wait_for("the next worker", lambda o=one, p=pid: o.worker_pid() not in (0, p))
            kills.append((one, moment, time.monotonic()))
    time.sleep(0.5)  # the readers go on for a moment after the last kill
    return kills


@pytest.mark.parametrize("changes", [False, True], ids=["at_rest", "with_changes"])
@pytest.mark.parametrize("without", SETS, ids=lambda text: text or "all on")
def test_kill_9_under_all_kinds_of_readers(folder, without, changes):
    print(f"seed {SEED} (repeat: SEED={SEED} pytest e2e/recovery/test_survival.py)")
    make_files(folder)
    origin = Origin(folder / "s3", "--first-byte-ms", "20")
    readers, everyone, changed = Readers(), [], []
    try:
        everyone = start_three(folder, origin, without)
        for one in everyone:
            show_partial(one, 0)
        owners = start_readers(readers, *everyone, folder / "s3/bucket")
        assert (everyone[0].metric("larder_opens_total", mode="passthrough") > 0) == ("passthrough" not in without)
        readers.watch_disk(folder / "s3/bucket/whole.bin")
        with crowd(SEED) as changers:
            for one in everyone if changes else []:
                changers.add(change_something, one, origin, changed)
            kills = kill_again_and_again(everyone, random.Random(SEED), lambda: not changes or {"load", "evict", "sync"} <= set(changed))
        *reports, disk = readers.end()
        for report in reports:
            print({k: v for k, v in report.items() if k != "slow"})
            assert report["errors"] == []
            assert report["wrong"] == []
            assert report["operations"] > KILLS
        stalls = stalls_at(kills, reports, owners)
        at = int(len(stalls) * 0.99)
        p99, own = stalls[at], stalls_at(kills, reports, owners, disk["slow"])[at]
        status = {one.name: one.json("status")["node"] for one in everyone}
        with_read = [status[one.name]["kills_with_read"] for one in everyone]
        print(f"without {without or 'nothing'}{', with changes' if changes else ''}: {len(kills)} kills, {with_read} of {KILLS} each with a "
              f"READ in flight; {len(changed)} changes; stall p50 {stalls[len(stalls) // 2] * 1000:.0f} ms, p99 {p99 * 1000:.0f} ms, max "
              f"{stalls[-1] * 1000:.0f} ms; p99 without the disk's own {own * 1000:.0f} ms")
        assert sum(node["worker_restarts"] for node in status.values()) == len(everyone) * KILLS
        assert with_read[0] >= KILLS * 2 / 3 and sum(with_read) >= len(kills) * 2 / 3
        assert p99 < (STALL_MAX if KILLS >= 100 else WAIT_MAX)
        assert own < STALL_MAX, [(r["kind"], [s for s in r["slow"] if s[1] - s[0] >= STALL_MAX]) for r in reports]
    finally:
        if readers.processes:
            readers.end()
        for one in everyone:
            one.end()
        origin.stop()
    assert not [left for one in everyone for left in leftovers(one)]


@both_profiles
def test_the_supervisor_killed_too_is_started_again_and_takes_over(folder, instance):
    (folder / "src").mkdir()
    data = random.Random(SEED).randbytes(8 << 20)
    (folder / "src/a").write_bytes(data)
    (folder / "src/a").chmod(0o644)
    instance.start(file_dataset(folder / "src"))
    with open(instance.mount / "a", "rb", buffering=0) as held:
        assert held.read(1 << 20) == data[:1 << 20]
        old = instance.supervisor_pid()
        os.kill(old, signal.SIGKILL)
        wait_for("another supervisor", lambda: instance.supervisor_pid() != old and instance.worker_pid())
        held.seek(0)
        assert held.read() == data
    assert sha256(instance.mount / "a") == sha256(folder / "src/a")


def test_reads_of_a_passed_through_file_need_no_process_of_ours(folder, instance):
    (folder / "src").mkdir()
    data = random.Random(SEED).randbytes(8 << 20)
    (folder / "src/a").write_bytes(data)
    (folder / "src/a").chmod(0o644)
    instance.start(file_dataset(folder / "src"))
    instance.cli("load", "data", check=0)
    with open(instance.mount / "a", "rb", buffering=0) as held:
        pids = [instance.worker_pid(), instance.supervisor_pid(), int((instance.run / "mounter.pid").read_text())]
        for pid in pids:
            os.kill(pid, signal.SIGSTOP)
        try:
            assert held.read() == data
        finally:
            for pid in pids:
                os.kill(pid, signal.SIGCONT)
    assert instance.metric("larder_opens_total", mode="passthrough") >= 1
    assert instance.metric("larder_fuse_reads_total") == 0


def test_a_direct_read_gets_no_eio_when_the_worker_dies_in_a_reply_from_pages_it_has_not_mapped(folder, instance):
    """The second read of a piece is the first that is answered from the page cache, through a map that is new in each worker."""
    piece, pieces = 1 << 20, 128
    data = random.Random(SEED).randbytes(piece)
    (folder / "src").mkdir()
    (folder / "src/a").write_bytes(data * pieces)
    (folder / "src/a").chmod(0o644)
    instance.start(file_dataset(folder / "src"), options=["--without=passthrough"])
    instance.cli("load", "data", check=0)
    fd, reads, buffer = os.open(instance.mount / "a", os.O_RDONLY | os.O_DIRECT), [], mmap.mmap(-1, piece)

    def read_twice(_):
        at = len(reads) // 2 % pieces * piece
        try:
            reads.append(os.preadv(fd, [buffer], at) == piece and buffer[:64] == data[:64])
        except OSError as error:
            reads.append(error)
    try:
        with crowd(SEED) as readers:
            readers.add(read_twice)
            for _ in range(60):
                readers.wait_for_turns(4)
                instance.kill_worker()
    finally:
        os.close(fd)
    assert set(reads) == {True}


def test_names_and_hits_go_on_while_hundreds_of_reads_hang_and_a_kill_loses_none_of_them(folder, instance, origin):
    count, piece = 300, 1 << 16
    data = random.Random(SEED).randbytes(count * piece)
    origin.put("dead", data)
    origin.put("hit", b"held on this node")
    origin.put("names/one", b"1")
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 2m\n"), options=["--without=passthrough"])
    instance.cli("load", "data:/hit", check=0)
    origin.fault(match="dead", stall=True)
    wrong = []

    fd = os.open(instance.mount / "dead", os.O_RDONLY | os.O_DIRECT)
    buffers = [mmap.mmap(-1, 4096) for _ in range(count)]

    def read_direct(i):
        if os.preadv(fd, [buffers[i]], i * piece) != 4096 or buffers[i][:] != data[i * piece:i * piece + 4096]:
            wrong.append(i)

    threads = [threading.Thread(target=read_direct, args=(i,)) for i in range(count)]
    for thread in threads:
        thread.start()
    try:
        wait_for("the reads to hang", lambda: instance.metric("larder_fuse_reads_total") >= count)

        def look():
            begin = time.monotonic()
            assert sorted(os.listdir(instance.mount / "names")) == ["one"]
            assert not (instance.mount / f"none-{begin}").exists()
            assert (instance.mount / "hit").read_bytes() == b"held on this node"
            return time.monotonic() - begin
        assert look() < 15  # a read waits for 2 minutes
        instance.kill_worker()
        assert look() < 15  # a read waits for 2 minutes
        assert instance.json("status")["node"]["reads_recovered"] >= count * 9 // 10
        origin.heal()
    finally:
        for thread in threads:
            thread.join(60)
        os.close(fd)
    assert wrong == []


def mounter_pid(instance):
    return int((instance.run / "mounter.pid").read_text())


def test_a_mounter_killed_by_9_is_given_the_mounts_back_and_passes_through_what_is_completed_later(folder, instance):
    (folder / "src").mkdir()
    data = {name: random.Random(name).randbytes(4 << 20) for name in ("before", "after", "held")}
    for name, content in data.items():
        (folder / "src" / name).write_bytes(content)
        (folder / "src" / name).chmod(0o644)
    instance.start(file_dataset(folder / "src"))
    instance.cli("load", "data:/before", check=0)
    assert (instance.mount / "before").read_bytes() == data["before"]
    assert instance.metric("larder_opens_total", mode="passthrough") == 1
    with open(instance.mount / "held", "rb", buffering=0) as held, \
            open(instance.mount / "before", "rb", buffering=0) as through:
        assert held.read(4096) == data["held"][:4096]
        old = mounter_pid(instance)
        os.kill(old, signal.SIGKILL)
        wait_for("another mounter", lambda: mounter_pid(instance) != old)
        instance.cli("load", "data:/after", check=0)
        instance.cli("load", "data:/held", check=0)
        opened = instance.metric("larder_opens_total", mode="passthrough")

        def passed_through(name):
            count = instance.metric("larder_opens_total", mode="passthrough")
            assert (instance.mount / name).read_bytes() == data[name]
            return instance.metric("larder_opens_total", mode="passthrough") > count
        wait_for("a file completed afterwards to be passed through", lambda: passed_through("after"))
        wait_for("a file open meanwhile to be passed through at the next open", lambda: passed_through("held"))
        assert instance.metric("larder_opens_total", mode="passthrough") > opened
        assert through.read() == data["before"]  # what was passed through before, still is
        held.seek(0)
        assert held.read() == data["held"]
    # And the supervisor may die too: the new mounter has what it needs.
    old = instance.supervisor_pid()
    os.kill(old, signal.SIGKILL)
    wait_for("another supervisor", lambda: instance.supervisor_pid() != old and instance.worker_pid())
    assert (instance.mount / "after").read_bytes() == data["after"]
    instance.down()


def test_a_mounter_killed_by_9_just_before_down_leaves_no_mount(folder, instance):
    (folder / "src").mkdir()
    (folder / "src/f").write_bytes(b"1")
    (folder / "src/f").chmod(0o644)
    instance.start(file_dataset(folder / "src"))
    old = mounter_pid(instance)
    os.kill(old, signal.SIGKILL)
    wait_for("another mounter", lambda: mounter_pid(instance) != old)
    instance.down()
    assert leftovers(instance) == []


def stop(pid):
    os.kill(pid, signal.SIGSTOP)
    wait_for("all threads to stop", lambda: all(
        task.joinpath("stat").read_text().rsplit(")", 1)[1].split()[0] == "T" for task in pathlib.Path(f"/proc/{pid}/task").iterdir()))


def take_device(pid):
    """A copy of the worker's own /dev/fuse: what is read there, no worker ever sees."""
    fd = next(int(entry.name) for entry in pathlib.Path(f"/proc/{pid}/fd").iterdir() if os.readlink(entry) == "/dev/fuse")
    process = pidfd_open(pid)
    copy = ctypes.CDLL(None, use_errno=True).syscall(PIDFD_GETFD, process, fd, 0)
    os.close(process)
    assert copy >= 0, ctypes.get_errno()
    return copy


@pytest.mark.skipif(tuple(map(int, os.uname().release.split(".")[:2])) < (6, 9), reason="only Linux 6.9 sends requests again")
def test_a_request_that_a_dead_worker_left_nowhere_is_delivered_again(folder, instance):
    (folder / "src").mkdir()
    instance.start(file_dataset(folder / "src"))
    found, pid = [], instance.worker_pid()
    device = take_device(pid)
    stop(pid)
    asking = threading.Thread(target=lambda: found.append(os.path.exists(instance.mount / "none")))
    asking.start()
    assert os.read(device, 8192)  # lost
    os.close(device)
    os.kill(pid, signal.SIGKILL)
    asking.join(20)
    assert found == [False]
