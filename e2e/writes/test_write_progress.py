"""What must happen: jobs do not wait for each other, directories appear whole, silence destroys nothing, and data goes to the pool."""
import concurrent.futures
import contextlib
import os
import shutil
import subprocess

import pytest

import power
from harness import wait_for
from test_write_safety import DENIED, await_states, error_of, pending
from writable import MIB, Cluster, blobs, files_of, flush, writable

MARKER = ".larder-incomplete-"


def with_policy(origin, fields):
    return writable(origin).replace("cache: true", fields)


def save(root, files):
    for name, data in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_bytes(data)


def flush_path(path):
    return os.getxattr(path, "user.larder.flush")


@pytest.fixture
def make_cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **options)


def test_a_stuck_job_holds_back_only_its_own_scope(instance, origin):
    origin.put("b/old", b"1")
    root, bucket = instance.start(with_policy(origin, "scopes: ['*']")).mount, origin.root / "bucket"
    origin.fault(match="PUT bucket/a/data", **DENIED)
    save(root, {"a/data": b"x", "a/_SUCCESS": b"", "sparse/db": b""})
    os.truncate(root / "sparse/db", 1 << 40)
    save(root, {"b/new": b"2", "b/_SUCCESS": b""})
    (root / "b/old").unlink()
    assert flush_path(root / "b") == b"ok"
    assert files_of(bucket / "b") == {"new": b"2", "_SUCCESS": b""}
    assert error_of(flush_path, root / "a") == "EIO"
    listed = await_states(instance, **{"a/_SUCCESS": "waiting", "sparse/db": "held"})
    assert listed["a/_SUCCESS"]["waits_for"] == "a/data" and "--retry" in listed["sparse/db"]["reason"]
    (root / "sparse/db").unlink()
    origin.heal()
    flush(instance)


@pytest.mark.parametrize("name", ["step-1.tmp", "step-1"])
def test_a_published_directory_is_marked_until_it_is_whole(instance, origin, name):
    root, bucket = instance.start(with_policy(origin, "commitDirectories: ['step-?']")).mount, origin.root / "bucket"
    origin.fault(match="PUT bucket/step-1/model", **DENIED)
    save(root / name, {"config": b"c", "model": b"m", "_SUCCESS": b""})
    (root / name).rename(root / "step-1")
    wait_for("the first file", (bucket / "step-1/config").exists)
    assert set(files_of(bucket)) == {MARKER + "step-1", "step-1/config"}
    instance.cli("sync", "data", check=0)
    assert os.listdir(root) == ["step-1"]
    origin.heal()
    flush_path(root / "step-1")
    assert files_of(bucket) == files_of(root)


# docs/semantics.md#a-new-cluster-sees-a-checkpoint-directory-whole
def test_the_incomplete_directories_of_another_cluster_are_hidden(instance, origin):
    for name in "finished", "revealed", "remade":
        origin.put(MARKER + name, b"")
        origin.put(f"{name}/part", name.encode())
    root, bucket = instance.start(writable(origin)).mount, origin.root / "bucket"
    assert not (root / "finished").exists() and not os.listdir(root)
    assert {item["state"] for item in pending(instance).values()} == {"hidden"} and len(pending(instance)) == 3
    assert error_of((root / (MARKER + "own")).touch) == "EINVAL"
    origin.delete(MARKER + "finished")
    instance.cli("sync", "data", check=0)
    instance.cli("pending", "data:/revealed", "--retry", check=0)
    assert sorted(os.listdir(root)) == ["finished", "revealed"]
    save(root, {"remade/new": b"new"})
    flush(instance)
    (remains,) = root.glob(".remade.conflict-*")
    assert files_of(bucket) == {"finished/part": b"finished", "revealed/part": b"revealed", "remade/new": b"new",
                                f"{remains.name}/part": b"remade"}


def test_a_root_that_was_made_private_is_stored(instance, origin):
    root = instance.start(writable(origin)).mount
    root.chmod(0o755)
    flush(instance)
    assert not files_of(origin.root / "bucket")
    root.chmod(0o700)
    flush(instance)
    instance.cli("sync", "data", check=0)
    assert list(files_of(origin.root / "bucket")) == [".larder-root"] and not os.listdir(root)
    for mode in 0o777, 0o755:  # from now on every change is stored
        origin.delete(".larder-root")
        root.chmod(mode)
        flush(instance)
        assert (origin.root / "bucket/.larder-root").exists()


def test_a_disk_that_is_mounted_over_written_data_is_refused(instance, origin):
    document = writable(origin, "Scratch")
    (instance.start(document).mount / "f").write_bytes(b"only here")
    instance.down()
    with power.own_mounts():
        subprocess.run(["mount", "-t", "tmpfs", "late", instance.tier], check=True)
        assert f"mounted over written data in {instance.tier}" in instance.try_up(document).stderr


def test_a_full_node_and_a_diskless_one_write_to_the_pool(make_cluster):
    c = make_cluster(nodes=2, mode="Scratch", tier="16Mi")
    files = {str(n): bytes([n]) * MIB for n in range(20)}
    save(c.nodes[0].mount, files)
    client = c.add_client()
    save(client.mount, {"client": b"c" * MIB})
    assert not list(client.state.glob("staging/*/????????????????-*"))
    [entry] = client.json("where", "data:/client")["entries"]
    assert entry["nodes"] and all(one["bytes"] == MIB and one["name"] in [node.folder.name for node in c.nodes[:2]]
                                  for one in entry["nodes"])
    c.crash(client)
    assert files_of(c.nodes[1].mount) == files | {"client": b"c" * MIB}


def test_a_small_pool_drains_and_then_writes_through(make_cluster):
    c = make_cluster(nodes=2, replicas=2)
    stays, leaves = c.nodes
    c.origin.fault(match="PUT bucket/early", **DENIED)
    save(stays.mount, {"early": b"1"})
    leaves.cli("drain", check=0)
    leaves.down("--force")
    c.origin.heal()
    save(stays.mount, {"late": b"2"})
    assert (c.bucket / "late").read_bytes() == b"2"
    flush(stays)
    assert files_of(c.bucket) == {"early": b"1", "late": b"2"}


def test_readers_wait_for_a_node_until_it_is_declared_gone(make_cluster):
    c = make_cluster(nodes=2, mode="Scratch")
    reader, holder = c.nodes
    save(holder.mount, {"returns": b"1", "lost": b"2"})

    def stop_holder():
        holder.down()
        wait_for("the advice", lambda: "remove-node n12" in reader.cli("status", check=0).stdout, 60)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        stop_holder()
        read = pool.submit((reader.mount / "returns").read_bytes)
        assert concurrent.futures.wait([read], 2).not_done
        c.start(holder)
        assert read.result(60) == b"1"
        stop_holder()
        assert "n12 is only away" in reader.cli("lost", "data", "--remove", check=1).stderr
        read = pool.submit(error_of, (reader.mount / "lost").read_bytes)
        c.group.run("remove-node", "n12")
        assert read.result(60) == "EIO"
    c.start(holder)
    wait_for("the data to be back", lambda: not reader.cli("lost", "data").stdout)
    assert (reader.mount / "lost").read_bytes() == b"2"


@pytest.mark.long
@pytest.mark.parametrize("disk", ["empty", "failing"])
def test_a_file_that_a_running_node_cannot_read_is_removed_only_by_force(make_cluster, disk):
    c = make_cluster(nodes=2, mode="Scratch", disks=True)
    reader, holder = c.nodes
    save(reader.mount, {"kept": b"1"})
    save(holder.mount, {"lost": b"2"})
    if disk == "failing":
        power.shut_down(holder.tier)
    else:
        for blob in blobs(holder):
            blob.unlink()
    for node in c.nodes:
        assert node.cli("lost", "data", check=0).stdout == "lost\n"
        assert "node n12 cannot read their data" in node.cli("lost", "data", "--remove", check=1).stderr
    assert reader.cli("lost", "data", "--remove", "--force", check=0).stdout == "removed lost\n"
    assert files_of(reader.mount) == {"kept": b"1"}


# docs/semantics.md#a-file-that-is-lost-does-not-take-the-last-checkpoint-with-it
@pytest.mark.slow
def test_later_checkpoints_are_committed_after_a_loss(make_cluster):
    c = make_cluster(nodes=2)
    survivor, spot = c.nodes
    save(survivor.mount, {"1/model": b"1", "latest": b"1"})
    flush(survivor)
    c.origin.fault(match="PUT bucket/2/model", **DENIED)
    save(spot.mount, {"2/model": b"2", "latest": b"2, and longer"})
    shutil.rmtree(spot.mount / "1")
    await_states(survivor, **{"1/model": "waiting"})
    c.crash(spot)
    c.origin.heal()
    c.group.run("remove-node", "n12")
    assert (survivor.mount / "latest").read_bytes() == (survivor.mount / "1/model").read_bytes() == b"1"
    save(survivor.mount, {"3/model": b"3", "3/_SUCCESS": b""})
    wait_for("the commit", (c.bucket / "3/_SUCCESS").exists, 120)
    await_states(survivor, **{"2/model": "lost"})
    assert files_of(c.bucket) == {"1/model": b"1", "latest": b"1", "3/model": b"3", "3/_SUCCESS": b""}


@pytest.mark.slow
def test_holders_that_have_all_lost_their_copies_report_a_loss(make_cluster):
    c = make_cluster(nodes=2, mode="Scratch", replicas=2)
    save(c.nodes[0].mount, {"f": b"x"})
    for blob in blobs(c.nodes[0]) + blobs(c.nodes[1]):
        blob.unlink()
    assert error_of((c.nodes[1].mount / "f").read_bytes) == "EIO"
    wait_for("the report", lambda: "on no running node" in c.nodes[1].cli("status", check=0).stdout, 60)
