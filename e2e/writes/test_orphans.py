"""What larder pending lists and saves of staged data that the masters do not know."""
import contextlib
import os
import subprocess

import pytest

from harness import build_dir, random_bytes, wait_for
from test_write_safety import pending, restore_masters
from writable import MIB, SCRATCH, Cluster, blobs, writable

DOCUMENT = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"


def plant(instance, contents):
    """Makes orphans of unsealed blobs, from {(lease, sequence): data}."""
    top = instance.tier / "larder/orphans"
    directory = top / "00000000000000aa-1"
    directory.mkdir(parents=True)
    for (lease, sequence), data in contents.items():
        (directory / f"{lease:016x}-{sequence:x}").write_bytes(bytes(4096) + data)
    subprocess.run(["chown", "-R", "--reference", top.parent, top], check=True)


def test_a_listing_of_several_pages_has_each_orphan_once(instance):
    leases = range(1, 2101)
    plant(instance.start(DOCUMENT), {(lease, 1): b"x" for lease in leases})
    lines = instance.cli("pending", check=0).stdout.splitlines()
    assert [int(line.split()[-1], 16) for line in lines if line.startswith("orphaned")] == list(leases)


def test_blobs_without_positions_are_saved_in_write_order(instance):
    plant(instance.start(DOCUMENT), {(7, i): b"%d\n" % i for i in range(1, 601)})
    orphan, = pending(instance)
    done = instance.cli("pending", "--orphan", orphan, "--save", "-", check=0)
    assert done.stdout == "".join(f"{i}\n" for i in range(1, 601))
    assert "the last 2292 of 2292 bytes have no recorded positions" in done.stderr
    assert not pending(instance)[orphan]["exact"]


def test_a_save_fails_and_discards_nothing_if_the_orphan_changes(instance):
    plant(instance.start(DOCUMENT), {(7, i): b"x" * MIB for i in (1, 2, 3)})
    orphan, = pending(instance)
    command = instance.command_of("pending", "--orphan", orphan, "--save", "-", "--discard")
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as saving:
        saving.stdout.read(1)
        next(instance.tier.glob("larder/orphans/*/*7-1")).unlink()
        assert b"the orphan changed" in saving.communicate()[1]
    assert saving.returncode == 1 and pending(instance)[orphan]["bytes"] == 2 * MIB


def orphans_of(instance, origin, folder, write):
    """Calls write(mount) after a backup and restores that. Returns the orphans by file name."""
    document = writable(origin)
    root = instance.start(document).mount
    os.listdir(root)
    instance.cli("master", "backup", folder / "backup", check=0)
    origin.fault(match="PUT ", status=503)
    origin.fault(match="POST ", status=503)
    write(root)
    instance.down("--force")
    instance.up_process.wait(60)
    restore_masters(instance, folder / "backup")
    origin.heal()
    instance.log.close()
    instance.start(document)
    wait_for("the orphans", lambda: not blobs(instance), 60)
    return {orphan["written_as"].split(":/")[1]: orphan for orphan in pending(instance).values()}


def save(instance, orphan, target):
    return instance.cli("pending", "--orphan", orphan["id"], "--save", target, check=0)


def edit(root):
    with open(root / "records.tmp", "wb", buffering=0) as f:  # enough for compaction
        for i in range(600):
            f.write(b"%06d....................\n" % i)
            os.fsync(f.fileno())
    with open(root / "small", "ab") as f:
        f.write(b"line2\n")
    with open(root / "truncated.tmp", "wb", buffering=0) as f:
        f.write(b"a" * 5000)
        os.fsync(f.fileno())
        f.truncate(10)
        os.pwrite(f.fileno(), b"b", 3000)
        os.pwrite(f.fileno(), b"c", 2)
        f.truncate(2 * MIB)
    with open(root / "large.tmp", "wb", buffering=0) as f:
        f.write(random_bytes(35 * MIB, 1))
        os.pwrite(f.fileno(), b"header", 0)


def test_a_saved_orphan_is_the_file_that_was_written(instance, origin, folder):
    expected = folder / "expected"
    expected.mkdir()
    (expected / "small").write_bytes(b"line1\n")
    origin.put("small", b"line1\n")
    edit(expected)
    orphans = orphans_of(instance, origin, folder, edit)
    assert sorted(orphans) == sorted(os.listdir(expected))
    for name, orphan in orphans.items():
        data = (expected / name).read_bytes()
        assert not save(instance, orphan, folder / name).stderr, name
        assert (folder / name).read_bytes() == data, name
        assert (orphan["exact"], orphan["file_bytes"], orphan["missing"]) == (True, len(data), [])
    assert save(instance, orphans["truncated.tmp"], "-").stdout == (expected / "truncated.tmp").read_text()


def test_missing_ranges_are_reported_and_holes_are_not_written(instance, origin, folder):
    def write(root):
        with open(root / "log", "ab") as f:
            f.write(b"appended")
        with open(root / "sparse.tmp", "wb", buffering=0) as f:
            os.pwrite(f.fileno(), b"far", 1 << 36)

    origin.put("log", b"x" * 2 * MIB)
    orphans = orphans_of(instance, origin, folder, write)
    log, sparse = orphans["log"], orphans["sparse.tmp"]
    assert (log["exact"], log["missing_bytes"], log["missing"]) == (False, 2 * MIB, [{"offset": 0, "length": 2 * MIB}])
    done = save(instance, log, "-")
    assert done.stdout == "\0" * 2 * MIB + "appended"
    assert "2097152 of 2097160 bytes are missing and are saved as zeros: 0-2097151;" in done.stderr

    command = instance.command_of("pending", "--orphan", sparse["id"], "--save", "-")
    with open(folder / "sparse", "w+b") as f:
        subprocess.run(command, stdout=f, check=True)
        assert os.pread(f.fileno(), 9, (1 << 36) - 1) == b"\0far" and os.fstat(f.fileno()).st_blocks < 4096
    (folder / "sparse").unlink()
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as piped:
        assert b"including the zeros of a sparse file" in piped.stderr.readline()
        piped.kill()


@pytest.fixture
def cluster(folder):
    """It has no nodes yet, so nothing has used its Dataset."""
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, nodes=0, disks=True, mode="Scratch")
        wait_for("the Dataset", lambda: "dataset told" in (folder / "operator.log").read_text())
        yield c


def change_other(folder, document):
    """Declares the Dataset `other`, or deletes it."""
    event = f"dataset {'told' if document else 'deleted'} namespace=default name=other"
    before = (folder / "operator.log").read_text().count(event)
    if document:
        (folder / "draft").write_text(document)
        (folder / "draft").rename(folder / "files/other.yaml")
    else:
        (folder / "files/other.yaml").unlink()
    wait_for(event, lambda: (folder / "operator.log").read_text().count(event) > before, 60)


def saved(node):
    return {node.cli("pending", "--orphan", orphan, "--save", "-", check=0).stdout for orphan in pending(node)}


@pytest.mark.long
def test_a_backup_from_before_the_first_mount_leaves_orphans(cluster, folder):
    cluster.group.run("backup", folder / "backup")
    node = cluster.add_node(cluster.document)
    (node.mount / "late").write_bytes(b"only copy")
    node.down()
    cluster.restore_masters(folder / "backup")
    cluster.start(node)
    wait_for("the collection", lambda: not blobs(node))
    assert saved(node) == {"only copy"}
    (node.mount / "next").write_bytes(b"new")
    assert os.listdir(node.mount) == ["next"]
    cluster.group.run("backup", folder / "second")
    subprocess.run([build_dir() / "bin/larder", "master", "verify", folder / "second"], check=True)


@pytest.mark.long
@pytest.mark.parametrize("in_backup", ["unknown", "deleted", "deleted afterwards"])
def test_the_orphans_of_a_dataset_that_is_gone_survive_a_power_cut(cluster, folder, in_backup):
    other, backup = cluster.dataset().replace("name: data", "name: other"), folder / "backup"
    if in_backup == "unknown":
        cluster.group.run("backup", backup)
    change_other(folder, other)
    if in_backup != "unknown":
        cluster.group.run("backup", backup)
    if in_backup == "deleted":
        change_other(folder, None)
        cluster.group.run("backup", folder / "without")
        change_other(folder, other)
        cluster.restore_masters(backup)
        backup = folder / "without"

    node, contents = cluster.add_node(other), {f"file {i}" for i in range(30)}
    cluster.origin.fault(match="PUT ", status=503)
    for content in contents:
        with open(node.mount / content, "w") as f:
            f.write(content)
            f.flush()
            os.fsync(f.fileno())
    cluster.crash(node)
    cluster.restore_masters(backup)
    if in_backup == "deleted afterwards":
        change_other(folder, None)
    node.own_document = None
    cluster.start(node)

    if in_backup != "unknown":
        wait_for("the pruning", lambda: not blobs(node) and not list(node.tier.glob("larder/staging/*/log-*")))
    wait_for("the orphans", lambda: pending(node))
    assert saved(node) == contents
    node.cli("pending", "--orphan", next(iter(pending(node))), "--discard", check=0)
    node.kill_worker()
    wait_for("the orphans of the next worker", lambda: "orphaned" in node.cli("pending").stdout)
    assert len(saved(node) & contents) == len(contents) - 1


def test_orphans_are_discarded_although_their_log_cannot_be_salvaged(instance):
    directory = instance.start(DOCUMENT).tier / "larder/staging/00000000000000aa"
    directory.mkdir()
    (directory / f"{7:016x}-1").write_bytes(bytes(4096) + b"x")
    segment = directory / f"log-{1:016x}"
    segment.touch()
    subprocess.run(["chown", "-R", "--reference", directory.parent, directory], check=True)
    segment.chmod(0)
    orphan, = wait_for("the orphan", lambda: pending(instance))
    assert "Permission denied" in instance.cli("pending", "--orphan", orphan, "--discard", check=1).stderr
    instance.cli("pending", "--orphan", "all", "--discard", check=0)
    assert not pending(instance) and not segment.exists()
