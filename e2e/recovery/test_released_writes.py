"""Writable Datasets of earlier releases. What any of them has stored opens whole, also after a crash, and their backups restore.
An upgrade from the previous release also keeps open files and locks, and can be rolled back."""
import concurrent.futures
import contextlib
import fcntl
import os
import shutil
import signal
import subprocess
import sys

import pytest

import snapshots
from harness import build_dir, wait_for
from releases import LAST, OLDER, compressible_bytes, crash
from test_upgrade import programs_of, upgrade
from writable import GIVE_UP_SOON, MIB, Cluster, HeldCluster, files_of, flush, restart_empty, writable

BEFORE_FORMAT_3 = ["6b83615", "88e1644"]
RELEASES = [*OLDER[1:], LAST]  # those with writes
each_release = pytest.mark.parametrize("past", RELEASES, indirect=True)
DATA = compressible_bytes(MIB + 1, 1)
BURST = {f"burst/{i}": b"%d" % i for i in range(150)}
CHANGED = {"closed": DATA, "rewritten": b"second version", "target": b"stored", **BURST}
# Empties a file, writes to it and syncs it, and keeps it open until its input ends.
HOLD_OPEN = """import os, sys
fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_TRUNC); os.write(fd, b'synced'); os.fsync(fd); print(flush=True); input()"""


def stop(instance):
    instance.down("--force")
    instance.up_process.wait(60)
    instance.log.close()


@contextlib.contextmanager
def held_open(path):
    with subprocess.Popen([sys.executable, "-c", HOLD_OPEN, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        try:
            assert writer.stdout.readline()
            yield
        finally:
            writer.kill()


def write_synced(path, data):
    with open(path, "wb", buffering=0) as out:
        out.write(data)
        os.fsync(out.fileno())


def make_pending_changes(root):
    """Changes the files deleted, moved and rewritten, and adds others, which leaves CHANGED. From 0.3.0 on, the many
    small ones go through a delegation's log."""
    write_synced(root / "closed", DATA)
    write_synced(root / "rewritten", b"second version")
    (root / "moved").rename(root / "target")
    (root / "deleted").unlink()
    (root / "burst").mkdir()
    for name, data in BURST.items():
        write_synced(root / name, data)


@pytest.mark.parametrize("mode", ["WriteBack", "Scratch"])
@each_release
def test_pending_writes_survive_the_kill_of_a_release(past, origin, instance, mode):
    def in_the_release():
        instance.start(document)
        for name in "deleted", "moved", "rewritten":
            write_synced(root / name, b"stored")
        flush(instance)
        origin.fault(match="PUT ", status=503)
        origin.fault(match="DELETE ", status=503)
        make_pending_changes(root)
        with held_open(root / "open"):
            crash(instance)

    document, root, expected = writable(origin, mode, source=GIVE_UP_SOON), instance.mount, CHANGED | {"open": b"synced"}
    past.run(in_the_release)
    if past.commit not in BEFORE_FORMAT_3:
        assert list(instance.tier.glob("larder/staging/*/log-*"))
    origin.heal()
    instance.start(document)
    assert files_of(root) == expected
    flush(instance)
    assert mode == "Scratch" or files_of(origin.root / "bucket") == expected


@pytest.mark.parametrize("past", RELEASES[1:], indirect=True)
def test_a_spilled_file_survives_the_kill_of_a_release(past, origin, instance):
    """The file is larger than the staging area, so its start is in temporary objects."""
    def in_the_release():
        instance.start(document, disk="24Mi")
        with contextlib.suppress(OSError), open(root / "large", "wb", buffering=0) as out:
            for at in range(0, len(data), MIB):
                out.write(data[at:at + MIB])
            os.fsync(out.fileno())
            crash(instance)
        assert instance.up_process.poll() is not None

    document, root, data = writable(origin), instance.mount, compressible_bytes(40 * MIB, 2)
    past.run(in_the_release)
    instance.start(document, disk="24Mi")
    flush(instance)
    assert (origin.root / "bucket/large").read_bytes() == data
    assert (root / "large").read_bytes() == data


@pytest.mark.parametrize("released", RELEASES, indirect=True)
def test_three_killed_masters_agree_although_one_was_lagging(released, folder, monkeypatch):
    """This is also the stopped upgrade of plain machines: the masters start first, then the operator and the nodes."""
    with contextlib.ExitStack() as stack:
        with monkeypatch.context() as old:
            for module in "harness", "masters", "writable":
                old.setattr(f"{module}.build_dir", lambda: released)
            c = Cluster(folder, stack, nodes=1, masters=3, source=GIVE_UP_SOON)
        node, masters = c.nodes[0], list(c.group.masters.values())
        for name in "deleted", "moved", "rewritten":
            write_synced(node.mount / name, b"stored")
        flush(node)
        c.origin.fault(match="PUT ", status=503)
        c.origin.fault(match="DELETE ", status=503)
        masters[2].end(signal.SIGKILL)
        make_pending_changes(node.mount)
        c.operator.kill()
        for master in masters:
            master.end(signal.SIGKILL)
        crash(node)
        c.origin.heal()

        for master in reversed(masters):
            master.program = build_dir() / "libexec/larder/larder-master"
            master.start()
        c.start_operator()
        c.start(node)
        flush(node)
        assert files_of(node.mount) == files_of(c.bucket) == CHANGED
        wait_for("equal replicas", lambda: {(group["applied"], group["hash"]) for number in (1, 2, 3)
                                            for group in c.group.of(number)["data_groups"]}, 90, lambda found: len(found) == 1)
        assert not any(master.said("state differs") for master in masters)



@pytest.mark.parametrize("mode", ["WriteBack", "Scratch"])
def test_an_upgrade_keeps_pending_writes_and_open_files(released, origin, instance, monkeypatch, mode):
    for name in ("deleted", "moved", "edited"):
        origin.put(name, b"stored")
    with monkeypatch.context() as old:
        old.setenv("LARDER_BUILD", str(released))
        root = instance.start(writable(origin, mode, source=GIVE_UP_SOON)).mount
    if mode == "Scratch":
        for name in ("deleted", "moved", "edited"):
            (root / name).write_bytes(b"stored")
    origin.fault(match="PUT ", status=503)
    origin.fault(match="DELETE ", status=503)
    (root / "closed").write_bytes(DATA)
    (root / "moved").rename(root / "target")
    (root / "deleted").unlink()
    writer, editor = os.open(root / "open", os.O_WRONLY | os.O_CREAT), os.open(root / "edited", os.O_WRONLY | os.O_TRUNC)
    for fd in (writer, editor):
        os.write(fd, b"before ")
    fcntl.flock(writer, fcntl.LOCK_EX)
    (root / "unlinked").touch()
    unlinked = os.open(root / "unlinked", os.O_RDONLY)
    (root / "unlinked").write_bytes(DATA)
    (root / "unlinked").unlink()
    done = upgrade(instance, build_dir())
    assert done.returncode == 0, done.stderr + instance.output()
    wait_for("the newest format", lambda: instance.cli("pending").returncode == 0 and "older format" not in instance.cli("status").stdout)
    with open(unlinked, "rb") as reader:
        assert reader.read() == DATA
    with open(root / "open", "rb") as contender, pytest.raises(BlockingIOError):
        fcntl.flock(contender, fcntl.LOCK_EX | fcntl.LOCK_NB)
    for fd in (writer, editor):
        os.write(fd, b"after")
        os.close(fd)
    expected = {"closed": DATA, "target": b"stored", "open": b"before after", "edited": b"before after"}
    assert files_of(root) == expected
    origin.heal()
    flush(instance)
    assert mode == "Scratch" or files_of(origin.root / "bucket") == expected


@pytest.mark.parametrize("mode", ["WriteBack", "Scratch"])
def test_up_with_a_held_format_rolls_back_with_its_pending_writes(released, origin, instance, monkeypatch, mode):
    document, expected = writable(origin, mode, source=GIVE_UP_SOON), {}
    assert "pass it to the masters" in instance.try_up(document, ["--hold-format", "--join=localhost:1", "--identity=."]).stderr
    origin.fault(match="PUT ", status=503)
    for name, build, options in ("old", released, []), ("new", build_dir(), ["--hold-format"]):
        monkeypatch.setenv("LARDER_BUILD", str(build))
        root = instance.start(document, options).mount
        expected[name] = DATA + name.encode()
        (root / name).write_bytes(expected[name])
        assert files_of(root) == expected
        stop(instance)
    monkeypatch.setenv("LARDER_BUILD", str(released))
    origin.heal()
    assert files_of(instance.start(document).mount) == expected
    flush(instance)
    assert mode == "Scratch" or files_of(origin.root / "bucket") == expected


@each_release
def test_pending_writes_in_a_backup_are_uploaded(past, origin, instance, folder):
    def in_the_release():
        instance.start(document)
        origin.fault(match="PUT ", status=503)
        (root / "closed").write_bytes(DATA)
        (root / "link").symlink_to("closed")
        instance.cli("master", "backup", folder / "backup", check=0)
        stop(instance)
        shutil.rmtree(state)

    document, root, state = writable(origin, source=GIVE_UP_SOON), instance.mount, instance.state / "master"
    past.run(in_the_release)
    subprocess.run([build_dir() / "bin/larder", "master", "restore", folder / "backup", "1", "--state", state], check=True)
    subprocess.run(["chown", "-R", "--reference", instance.state, state], check=True)
    origin.heal()
    instance.start(document)
    flush(instance)
    assert (root / "link").read_bytes() == (origin.root / "bucket/closed").read_bytes() == DATA
    assert instance.cli("pending", check=0).stdout == "no pending changes or conflicts\n"


@pytest.mark.parametrize("released", BEFORE_FORMAT_3, indirect=True)
def test_a_mode_that_a_failed_request_has_hidden_is_asked_for_again(released, origin, instance, monkeypatch):
    root = instance.start(writable(origin)).mount
    (root / "private").touch(0o600)
    flush(instance)
    instance.down()
    shutil.rmtree(instance.state)
    with monkeypatch.context() as old:
        old.setenv("LARDER_BUILD", str(released))
        instance.start(writable(origin))
    assert os.listdir(root) == ["private"]
    origin.fault(match="HEAD bucket/private", status=400)
    assert (root / "private").stat().st_mode & 0o777 != 0o600
    origin.heal()
    stop(instance)
    instance.start(writable(origin))
    wait_for("the stored mode", lambda: (root / "private").stat().st_mode & 0o777 == 0o600)


def test_a_dataset_that_is_created_under_a_held_format_rolls_back(released, origin, instance, monkeypatch):
    document = writable(origin, "Scratch")
    root = instance.start(document, ["--hold-format"]).mount
    write_synced(root / "file", DATA)
    os.link(root / "file", root / "link")
    stop(instance)
    monkeypatch.setenv("LARDER_BUILD", str(released))
    assert files_of(instance.start(document).mount) == {"file": DATA, "link": DATA}


def test_a_format_that_the_previous_release_holds_stops_the_upgrade(released, origin, instance, monkeypatch):
    """Under --hold-format, 0.6.0 leaves a new Dataset at format 5."""
    document = writable(origin, "Scratch")
    with monkeypatch.context() as old:
        old.setenv("LARDER_BUILD", str(released))
        root = instance.start(document, ["--hold-format"]).mount
    write_synced(root / "file", DATA)
    before = programs_of(instance)
    done = upgrade(instance, build_dir())
    assert done.returncode == 1 and "default/data" in done.stderr and "without --hold-format" in done.stderr
    assert programs_of(instance) == before
    stop(instance)
    assert "upgrade to 0.6.0 first" in instance.try_up(document, ["--hold-format"]).stderr
    assert files_of(instance.start(document).mount) == {"file": DATA}


def test_a_new_node_waits_while_masters_of_the_previous_release_hold_an_older_format(released, folder, monkeypatch):
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor() as pool:
        with monkeypatch.context() as old:
            for module in "harness", "masters", "writable":
                old.setattr(f"{module}.build_dir", lambda: released)
            c = HeldCluster(folder, stack, nodes=1, mode="Scratch")
            node, master = c.nodes[0], c.group.masters[1]
            write_synced(node.mount / "old", DATA)
            stop(node)
        started = pool.submit(lambda: write_synced(c.start(node).mount / "new", b"new"))
        wait_for("the reason", lambda: "hold the metadata at format 5" in (node.folder / "up.log").read_text(), 60)
        assert not started.done()
        master.end()
        del master.start
        master.start()
        started.result(120)
        assert files_of(node.mount) == {"old": DATA, "new": b"new"}


@pytest.mark.parametrize("released", ["34d505b1", LAST], indirect=True)
def test_a_snapshot_of_a_release_restores_whole_in_a_new_cluster(released, origin, instance, monkeypatch):
    document = snapshots.document(origin)
    with monkeypatch.context() as old:
        old.setenv("LARDER_BUILD", str(released))
        root = instance.start(document).mount
        snapshots.make_tree(root)
        expected = snapshots.describe(root)
        snapshots.snapshot(instance, "create", "data", "old")
    root = restart_empty(instance, document)
    assert snapshots.listed(instance) == {"old": True} and not os.listdir(root)
    snapshots.snapshot(instance, "restore", "data", "old", "data")
    assert snapshots.describe(root) == expected
