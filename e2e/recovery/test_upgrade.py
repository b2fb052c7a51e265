"""larder upgrade: other programs take over while the mounts are read. Nobody notices, or nothing changes and the reason is told."""

import concurrent.futures
import errno
import os
import pathlib
import random
import shutil
import signal
import struct
import subprocess
import threading
import time

import pytest

import peer_cluster
from harness import Origin, both_profiles, build_dir, file_dataset, random_bytes, s3_dataset, wait_for
from test_cache_kills import kill_node
from test_lingering import waits_in
from test_survival import FRESH_FOR, WAIT_MAX, Readers, longest_wait, make_files, show_partial
from test_survival_table import holds_all, pid_of, session_of

UPGRADES = int(os.environ.get("LARDER_UPGRADES", "20")) // 2  # for each profile
SEED = int(os.environ.get("SEED", "20261217"))
STALL_MAX = 0.5
LAYOUT_AT = 8  # of the version in the session memory: docs/formats/session-memory.md


def install(folder, name):
    """The programs once more, as a new version lies beside the old one."""
    for part in ("bin", "libexec"):
        shutil.copytree(build_dir() / part, folder / name / part)
    return folder / name


def upgrade(instance, version, *options):
    return subprocess.run([version / "bin/larder", "upgrade", instance.name, *options], capture_output=True, text=True,
                          timeout=120, check=False)


def programs_of(instance):
    """{pid: its program} of what the instance runs."""
    pids = [int((instance.run / f"{name}.pid").read_text()) for name in ("node", "mounter", "keeper", "operator", "master")]
    return {pid: os.readlink(f"/proc/{pid}/exe") for pid in pids}


@both_profiles
def test_upgrades_under_all_kinds_of_readers_lose_nothing(folder, instance):
    print(f"seed {SEED}")
    make_files(folder, UPGRADES)
    bucket = folder / "s3/bucket"
    origin = Origin(folder / "s3", "--first-byte-ms", "20")
    versions = [install(folder, name) for name in ("a", "b")]
    readers, upgrades, rng = Readers(), [], random.Random(SEED)
    try:
        instance.start(s3_dataset(origin.endpoint))
        instance.cli("load", "data:/whole.bin", check=0)
        instance.cli("load", "data:/names/*", check=0)
        show_partial(instance, 0)
        for seed, (kind, name) in enumerate([("pread", "whole.bin"), ("mmap", "whole.bin"), ("names", "names"), ("storm", "names"),
                                             ("pread", "partial.bin"), ("direct", "partial.bin"), ("mmap", "partial.bin")]):
            readers.start(kind, (folder if name == "partial.bin" else instance.mount) / name, bucket / name, SEED + seed)
        readers.watch_disk(bucket / "whole.bin")
        for i in range(UPGRADES):
            if i % FRESH_FOR == 0:
                show_partial(instance, i)
            version, before = versions[i % 2], programs_of(instance)
            time.sleep(rng.uniform(0, 0.3))  # the moment is what varies
            began = time.monotonic()
            done = upgrade(instance, version)
            upgrades.append((began, time.monotonic()))
            assert done.returncode == 0, done.stderr + instance.output()
            after = programs_of(instance)
            assert not set(before) & set(after)
            assert all(path.startswith(str(version)) for path in after.values()), after
        *reports, disk = readers.end()
        warnings = "\n".join(line for line in instance.output().splitlines() if " INFO " not in line)[-4000:]
    finally:
        if readers.processes:
            readers.end()
        instance.end()
        origin.stop()
    for report in reports:
        print({k: v for k, v in report.items() if k != "slow"})
        assert report["errors"] == [] and report["wrong"] == [], warnings
        assert report["operations"] > UPGRADES
    stalls, own = (sorted(longest_wait(report, *during, still) for during in upgrades for report in reports) for still in ((), disk["slow"]))
    print(f"{UPGRADES} upgrades, longest read p50 {stalls[len(stalls) // 2] * 1000:.0f} ms, max {stalls[-1] * 1000:.0f} ms")
    assert stalls[-1] < WAIT_MAX
    assert own[int(len(own) * 0.99) - 1] < STALL_MAX


@pytest.fixture
def up(folder, instance, monkeypatch):
    """An instance that runs programs of its own, "old", with one file to read."""
    (folder / "src").mkdir()
    (folder / "src/a").write_bytes(random_bytes(1 << 20, SEED))
    (folder / "src/a").chmod(0o644)
    monkeypatch.setenv("LARDER_BUILD", str(install(folder, "old")))
    instance.start(file_dataset(folder / "src"))
    monkeypatch.undo()
    return instance


def goes_on(instance):
    """Reads on, with a worker that must be asked."""
    assert (instance.mount / "a").read_bytes() == random_bytes(1 << 20, SEED)
    with pytest.raises(FileNotFoundError):
        os.stat(instance.mount / f"none-{time.monotonic()}")
    return True


def refused(instance, version, words):
    before = programs_of(instance)
    done = upgrade(instance, version)
    assert done.returncode == 1
    assert done.stderr.strip().splitlines()[-1] == f"larder: {words}"
    assert programs_of(instance) == before and goes_on(instance)


def replace(path, script):
    path.unlink()
    path.write_text("#!/bin/sh\n[ \"$1\" = --version ] && exit 0\n" + script)
    path.chmod(0o755)


def test_new_programs_that_do_not_start_are_told_and_nothing_changes(folder, up):
    new = install(folder, "new")
    node, mounter = new / "libexec/larder/larder-node", new / "libexec/larder/larder-mounter"
    node.chmod(0o644)
    refused(up, new, f"{node}: Permission denied; the installation is incomplete, reinstall Larder")
    node.write_text("no program")
    node.chmod(0o755)
    refused(up, new, f"{node} does not start (status 127)")
    replace(node, "exit 9\n")
    refused(up, new, "the new larder-node exited before it was ready (status 9); see the log; the previous version is still running")
    mounter.unlink()
    refused(up, new,
            f"{mounter}: No such file or directory; the installation is incomplete, reinstall Larder")


def test_a_new_node_that_fails_after_it_took_over_is_replaced_by_the_old_one_whose_file_is_gone(folder, up):
    new, before = install(folder, "new"), up.supervisor_pid()
    shutil.rmtree(folder / "old")
    replace(new / "libexec/larder/larder-node", """for word in "$@"; do
    case $word in --succeed=*) kill "${word#*=}"; while kill -0 "${word#*=}"; do sleep 0.01; done; exit 9 ;; esac
done
""")
    with open(up.mount / "a", "rb", buffering=0) as held:
        done = upgrade(up, new)
        assert done.returncode == 1 and done.stderr.strip().endswith("; the previous version is still running"), done.stderr
        wait_for("the old node to be started again", lambda: up.supervisor_pid() != before and up.worker_pid())
        assert "/old/" in os.readlink(f"/proc/{up.supervisor_pid()}/exe")
        assert held.read() == random_bytes(1 << 20, SEED) and goes_on(up)
        before = up.supervisor_pid()
        os.kill(before, 9)  # and again, though its file is gone
        wait_for("the old node to be started again", lambda: up.supervisor_pid() != before and up.worker_pid())
        assert goes_on(up)
    assert upgrade(up, install(folder, "newer")).returncode == 0
    assert goes_on(up)


def lay_out_as(instance, number, memory_of="session"):
    """What a version that lays out the memory of mounts, or that of the node, differently would find."""
    folder = pathlib.Path(f"/proc/{instance.supervisor_pid()}/fd")
    for entry in folder.iterdir():
        if os.readlink(entry).startswith(f"/memfd:larder-{memory_of}"):
            with open(entry, "r+b", buffering=0) as memory:
                memory.seek(LAYOUT_AT)
                memory.write(struct.pack("=I", number))


def test_a_node_that_cannot_read_the_memory_of_the_mounts_waits_until_nobody_uses_them(folder, up):
    new, before = install(folder, "new"), programs_of(up)
    lay_out_as(up, 99)
    with open(up.mount / "a", "rb", buffering=0) as held:
        upgrading = subprocess.Popen([new / "bin/larder", "upgrade", up.name], stdout=subprocess.PIPE, stderr=subprocess.PIPE,
                                     text=True)
        told = upgrading.stderr.readline() + upgrading.stderr.readline()
        assert "until the mounts are idle" in told and f"{up.mount} is in use by pid {os.getpid()}" in told, told
        assert programs_of(up) == before and goes_on(up)
        assert held.read() == random_bytes(1 << 20, SEED)
    # Who asks for a name at that very moment waits, and finds the new mount.
    while upgrading.poll() is None:
        assert os.stat(up.mount / "a").st_size == 1 << 20
        assert not os.path.exists(up.mount / f"none-{time.monotonic()}")
    out, words = upgrading.communicate()
    assert upgrading.returncode == 0, words + up.output()
    assert out == f"instance {up.name} runs version 0.7.0; its mounts were recreated\n"
    assert not set(programs_of(up)) & set(before) and goes_on(up)
    assert "a mount was lost and is being recreated" in up.output()


def test_a_node_that_cannot_read_what_the_old_one_was_told_keeps_the_mounts_and_is_told_anew(folder, up):
    new, session = install(folder, "new"), session_of(up)
    lay_out_as(up, 99, "node")
    with open(up.mount / "a", "rb", buffering=0) as held:
        done = upgrade(up, new)
        assert done.returncode == 0, done.stderr + up.output()
        assert held.read() == random_bytes(1 << 20, SEED) and goes_on(up)
    assert session_of(up) == session and "a mount was lost" not in up.output()


def test_a_forced_upgrade_makes_mounts_anew_under_open_files_which_say_so(folder, up):
    new = install(folder, "new")
    lay_out_as(up, 99)
    with open(up.mount / "a", "rb", buffering=0) as held:
        assert upgrade(up, new, "--force").returncode == 0
        assert goes_on(up)
        with pytest.raises(OSError) as raised:
            while held.read(1 << 16):  # what the page cache has is right still
                pass
        assert raised.value.errno in (errno.ESTALE, errno.ENOTCONN, errno.ECONNABORTED)

        def ended():
            """Nobody holds the old mount any more, so that nobody can wait for it."""
            with pytest.raises(OSError) as raised:
                os.statvfs(held.fileno())
            return raised.value.errno == errno.ENOTCONN
        wait_for("the old mount to end", ended)


def test_a_node_that_is_killed_right_after_an_upgrade_takes_no_mount_with_it(folder, up):
    new, session = install(folder, "new"), session_of(up)
    with open(up.mount / "a", "rb", buffering=0) as held:
        done = upgrade(up, new)
        holders = {name: holds_all(up, name) for name in ("mounter", "keeper")}
        kill_node(up)
        assert done.returncode == 0, done.stderr + up.output()
        assert holders == {"mounter": True, "keeper": True}
        assert held.read() == random_bytes(1 << 20, SEED) and goes_on(up)
    assert session_of(up) == session and "a mount was lost" not in up.output()


def test_a_folder_gives_no_eio_when_its_worker_starts_between_two_mounters(up):
    """It is the mounter who opens the folder of a source."""
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        os.kill(up.up_process.pid, signal.SIGSTOP)  # it would start the next one
        try:
            os.kill(pid_of(up, "mounter"), signal.SIGKILL)
            up.kill_worker()
            wait_for("the worker to miss the mounter", lambda: "no response on" in up.cli("status").stdout)
            thread = pool.submit(threading.get_native_id).result()
            reading = pool.submit(goes_on, up)
            wait_for("the reader to ask", lambda: reading.done() or waits_in(f"/proc/self/task/{thread}", "request_wait_answer"))
        finally:
            os.kill(up.up_process.pid, signal.SIGCONT)
        assert reading.result(60)


def connections_to(path):
    return sum(line.endswith(f" {path}") for line in pathlib.Path("/proc/net/unix").read_text().splitlines()) - 1


def test_an_upgrade_does_not_fail_because_the_descriptors_of_a_mount_were_lost(folder, up):
    """With all who held them, a moment before: larder up hears of the upgrade before it has made the mount anew."""
    new, session = install(folder, "new"), session_of(up)
    for name in ("mounter", "keeper"):
        os.kill(pid_of(up, name), signal.SIGKILL)
    kill_node(up)
    os.kill(up.up_process.pid, signal.SIGSTOP)
    try:
        assert session_of(up) == session
        upgrading = subprocess.Popen([new / "bin/larder", "upgrade", up.name], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        wait_for("the upgrade to be asked for", lambda: connections_to(up.run / "up.sock"))
    finally:
        os.kill(up.up_process.pid, signal.SIGCONT)
    _, words = upgrading.communicate(timeout=120)
    assert upgrading.returncode == 0, words + up.output()
    assert session_of(up) != session and goes_on(up)


def test_an_instance_that_does_not_run_is_told(folder, instance):
    done = upgrade(instance, build_dir())
    assert (done.returncode, done.stderr) == (1, f"larder: instance {instance.name} is not running\n")


@pytest.mark.long
def test_an_upgrade_of_a_local_cluster_reaches_its_nodes(folder, instance):
    with peer_cluster.cluster(build_dir(), folder, instance.name, 2, "64Mi", []) as c:
        new = install(folder, "new")
        done = upgrade(instance, new)
        assert done.returncode == 0, done.stderr
        for node in c.nodes:
            pid = int((instance.run.parent / node.name / "node.pid").read_text())
            assert os.readlink(f"/proc/{pid}/exe").startswith(str(new))
