"""Writes that are not uploaded yet: status, larder flush, and what larder down and up do with them."""

import os
import shutil
import subprocess

import pytest

from harness import build_dir, kill_processes, wait_for
from test_url import environment
from writable import writable


@pytest.fixture
def up(origin, instance, folder):
    (origin.root / "bucket").mkdir(exist_ok=True)

    def run(*options, status=0):
        done = instance.daemon("s3://bucket/out", "--no-sign-request", "--endpoint-url", origin.endpoint, *options,
                               env=environment(folder))
        assert done.returncode == status, done.stderr
        return done.stdout + done.stderr
    return run


def test_pending_writes_outlive_down_and_block_another_spec(up, origin, instance):
    assert "WriteBack keeps one copy" in up("--write", "WriteBack")
    origin.fault(match="PUT ", status=403, code="AccessDenied")
    (instance.mount / "a").write_bytes(b"12345")
    assert "1 change (5 B) not uploaded yet" in instance.cli("status", check=0).stdout
    assert instance.metric("larder_write_pending_bytes") == 5
    assert "Pending writes stay on disk" in instance.down(check=1).stderr
    assert "--discard-pending" in up(status=1)

    origin.heal()
    up("--write", "WriteBack")
    assert instance.json("flush", "out")["status"]["pending_changes"] == 0
    assert (origin.root / "bucket/out/a").read_bytes() == b"12345"
    (instance.mount / "b.tmp").write_bytes(b"6")
    instance.down()
    up()
    assert (instance.mount / "b.tmp").read_bytes() == b"6"
    assert "read-only" in instance.cli("flush", "out", check=1).stderr


def test_an_open_lock_file_is_no_work_that_could_be_lost(origin, instance):
    def oldest():
        return int(instance.json("status")["datasets"][0]["write"]["oldest_pending_ns"])

    root = instance.start(writable(origin)).mount
    with open(root / "lock", "wb", 0) as lock:
        wait_for("the lock file", lambda: "except empty files" in instance.cli("status", check=0).stdout)
        assert oldest() == 0
        lock.write(b"work")
        os.fsync(lock.fileno())
        wait_for("its content to count", lambda: oldest() or (origin.root / "bucket/lock").exists())


def test_evict_refuses_a_dataset_without_a_store(origin, instance):
    (instance.start(writable(origin, "Scratch")).mount / "file").write_bytes(b"only copy")
    assert "has no store" in instance.cli("evict", "data", check=1).stderr


def test_evict_says_that_a_cache_dataset_evicts_by_itself(origin, instance):
    instance.start(writable(origin, "Cache"))
    assert "evicted automatically" in instance.cli("evict", "data", check=1).stderr


@pytest.mark.long
def test_after_a_crash_only_pending_writes_block_another_spec(up, origin, instance):
    up("--write", "WriteBack")
    origin.fault(match="PUT ", status=503)
    (instance.mount / "a").write_bytes(b"12345")
    assert instance.cli("flush", "out", "--timeout", "1s").returncode != 0
    kill_processes(instance, stop_first=True)
    assert "--discard-pending" in up(status=1)

    origin.heal()
    up("--write", "WriteBack")
    instance.cli("flush", "out", check=0)
    kill_processes(instance, stop_first=True)
    up()
    assert (instance.mount / "a").read_bytes() == (origin.root / "bucket/out/a").read_bytes() == b"12345"
    assert "read-only" in instance.cli("flush", "out", check=1).stderr


def test_pending_writes_are_found_after_a_start_without_their_disk(up, origin, instance):
    up("--write", "WriteBack")
    origin.fault(match="PUT ", status=503)
    (instance.mount / "a").write_bytes(b"12345")
    instance.down("--force")
    staging, = instance.tier.glob("larder/staging/*")
    (instance.state / "staging" / staging.name).mkdir(parents=True)  # what such a start leaves behind
    subprocess.run(["chown", "-R", "--reference", staging, instance.state / "staging"], check=True)
    origin.heal()
    up("--write", "WriteBack")
    assert (instance.mount / "a").read_bytes() == b"12345"
    instance.cli("flush", "out", check=0)
    assert (origin.root / "bucket/out/a").read_bytes() == b"12345"


def test_discarded_writes_free_their_space(up, origin, instance):
    def staged():
        return [path for path in instance.tier.glob("larder/staging/*/**/*") if path.is_file()]
    origin.put("out/old", b"1")
    up()
    instance.down()
    up("--write", "WriteBack")
    origin.fault(match="PUT ", status=503)
    (instance.mount / "a").write_bytes(b"12345")
    instance.down("--force")
    assert staged()
    up("--discard-pending")
    assert [path.name for path in instance.mount.iterdir()] == ["old"]
    wait_for("the staged data to go", lambda: not staged())


def test_pending_writes_are_uploaded_after_the_masters_are_restored(up, origin, instance, folder):
    up("--write", "WriteBack")
    origin.fault(match="PUT ", status=503)
    (instance.mount / "a").write_bytes(b"12345")
    assert " 1 version, " in instance.cli("master", "backup", folder / "backup", check=0).stdout
    instance.down("--force")
    state = instance.state / "master"
    shutil.rmtree(state)
    subprocess.run([build_dir() / "bin/larder", "master", "restore", folder / "backup", "1", "--state", state], check=True)
    subprocess.run(["chown", "-R", "--reference", instance.state, state], check=True)
    origin.heal()
    up("--write", "WriteBack")
    instance.cli("flush", "out", check=0)
    assert (instance.mount / "a").read_bytes() == (origin.root / "bucket/out/a").read_bytes() == b"12345"


def test_scratch_files_are_not_deleted_by_a_start_with_another_dataset(instance):
    def scratch(name):
        return f"{{apiVersion: larder.dev/v1alpha1, kind: Dataset, metadata: {{name: {name}}}, spec: {{write: {{mode: Scratch}}}}}}"
    instance.start(scratch("work"))
    (instance.mount / "a").write_bytes(b"the only copy")
    instance.down()
    refused = instance.try_up(scratch("other"))
    assert refused.returncode == 1 and "default/work" in refused.stderr and "--discard-pending" in refused.stderr
    instance.start(scratch("work"))
    assert (instance.mount / "a").read_bytes() == b"the only copy"
    (instance.mount / "a").unlink()
    instance.down()
    instance.start(scratch("other"))


def test_more_replicas_than_nodes_are_refused(instance):
    done = instance.try_up("{apiVersion: larder.dev/v1alpha1, kind: Dataset, metadata: {name: a}, "
                           "spec: {write: {mode: Scratch, replicas: 2}}}")
    assert done.returncode == 1 and "replicas is 2, but the number of nodes is 1" in done.stderr
