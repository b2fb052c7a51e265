"""A checkpoint directory that is replaced under one name (docs/jobs/checkpoint.md#one-name-for-all-saves)."""
import contextlib
import os
import shutil

import pytest
from test_contract import start_store

from harness import s3_dataset, wait_for
from relay import Relay
from test_undelete import Bucket
from test_write_leftovers import leftovers, other  # noqa: F401
from test_write_progress import save
from test_write_safety import DENIED, await_states
from writable import files_of, flush, writable

OLD, NEW = ({name: f"{age} {name}".encode() for name in ("model", "sub/optimizer")} for age in ("old", "new"))


def replace(root, files):
    save(root / "save.tmp", files)
    os.rename(root / "last", root / "last.old")
    os.rename(root / "save.tmp", root / "last")
    shutil.rmtree(root / "last.old")


@pytest.fixture
def half_replaced(instance, origin):
    for name, data in OLD.items():
        origin.put(f"last/{name}", data)
    root, bucket = instance.start(writable(origin)).mount, origin.root / "bucket"
    origin.fault(match="PUT bucket/last/sub/optimizer", **DENIED)
    replace(root, NEW)
    await_states(instance, **{"last/sub/optimizer": "refused"})
    wait_for("the new model", lambda: (bucket / "last/model").read_bytes() == NEW["model"])
    return bucket


# docs/semantics.md#a-new-cluster-sees-a-checkpoint-directory-whole
def test_another_cluster_shows_the_old_checkpoint_until_the_new_one_is_whole(half_replaced, instance, other, origin):  # noqa: F811
    root = other.start(writable(origin)).mount
    assert os.listdir(root) == ["last"] and files_of(root / "last") == OLD
    other.cli("leftovers", "data", "--remove")
    assert files_of(half_replaced / ".larder-previous-last") == OLD
    origin.heal()
    flush(instance)
    assert files_of(half_replaced) == {f"last/{name}": data for name, data in NEW.items()}
    other.cli("sync", "data", check=0)
    assert files_of(root / "last") == NEW


def test_a_job_that_resumes_in_another_cluster_saves_again(half_replaced, instance, other, origin):  # noqa: F811
    instance.cli("down", "--force")
    origin.heal()
    root, third = other.start(writable(origin)).mount, {"model": b"third", "sub/optimizer": b"third"}
    assert files_of(root / "last") == OLD
    replace(root, third)
    flush(other)
    assert files_of(root / "last") == files_of(half_replaced / "last") == third
    assert not [name for name in files_of(half_replaced) if name.startswith(".larder-")] and not leftovers(other, "data")


@pytest.mark.heavy
def test_a_flush_fails_if_another_cluster_has_put_the_old_checkpoint_back(instance, other):  # noqa: F811
    with contextlib.ExitStack() as stack:
        bucket = Bucket(start_store(stack, "minio"))
        relay = stack.enter_context(Relay(bucket.store.url))
        for name, data in OLD.items():
            bucket.put(f"last/{name}", data)
        root = instance.start(bucket.document().replace(bucket.store.url, relay.url)).mount
        relay.denied = (f"PUT /{bucket.name}/data/last/sub/optimizer",)
        replace(root, NEW)
        await_states(instance, **{"last/sub/optimizer": "refused"})
        wait_for("the new model", lambda: bucket.get("last/model") == NEW["model"])
        (other.start(bucket.document()).mount / "last/eval.json").write_bytes(b"{}")
        flush(other)
        assert {name: bucket.get(f"last/{name}") for name in OLD} == OLD
        relay.denied = ()
        assert ".last.conflict-" in instance.cli("flush", "data", check=1).stderr
        instance.end()
        other.end()


@pytest.mark.parametrize("mode", ["Snapshot", "Lookup", "OnDemand"])
def test_a_read_only_dataset_does_not_show_the_copy(mode, instance, origin):
    """Its filters would not cover that name, and a walk would find each file twice."""
    for key in "last/model", ".larder-previous-last/model", "run/log", "run/.larder-previous-last/model":
        origin.put(key, b"old")
    root = instance.start(s3_dataset(origin.endpoint) + f"  sync: {{mode: {mode}}}\n").mount
    assert not (root / ".larder-previous-last/model").exists()
    assert sorted(files_of(root)) == ["last/model", "run/log"]
    assert sorted(os.listdir(root)) == ["last", "run"]
