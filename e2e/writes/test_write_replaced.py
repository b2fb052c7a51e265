"""A checkpoint directory that is replaced under one name (docs/jobs/checkpoint.md#one-name-for-all-saves)."""
import contextlib
import os
import shutil

import pytest
from test_contract import start_store

from harness import file_dataset, s3_dataset, wait_for
from relay import Relay
from test_undelete import Bucket
from test_write_leftovers import leftovers, other  # noqa: F401
from test_write_progress import save
from test_write_safety import DENIED, await_states
from writable import files_of, flush, restart_empty, writable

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
    other.cli("leftovers", "data:/last", "--remove", check=1)
    assert files_of(half_replaced / "last/.larder-previous-") == OLD
    origin.heal()
    flush(instance)
    assert files_of(half_replaced) == {f"last/{name}": data for name, data in NEW.items()}
    other.cli("sync", "data", check=0)
    assert files_of(root / "last") == NEW


def test_a_cluster_of_format_6_does_not_remove_the_previous_copy(half_replaced, other, origin):  # noqa: F811
    other.start(writable(origin), ["--hold-format"])
    other.cli("leftovers", "data:/last", "--remove", check=1)
    assert files_of(half_replaced / "last/.larder-previous-") == OLD


def test_a_deleted_directory_returns_for_the_keys_of_others_and_not_for_its_copy(instance, origin):
    for name, data in OLD.items():
        origin.put(f"last/{name}", data)
    root, bucket = instance.start(writable(origin, extra="  freshness: {listings: 1h}\n")).mount, origin.root / "bucket"
    origin.fault(match="PUT bucket/last/sub/optimizer", **DENIED)
    origin.fault(match="DELETE bucket/.larder-incomplete-last", **DENIED)
    replace(root, NEW)
    await_states(instance, **{"last/sub/optimizer": "refused"})
    shutil.rmtree(root / "last")
    wait_for("the deletions", lambda: not any((bucket / "last" / name).exists() for name in OLD))
    instance.cli("sync", "data", check=0)
    assert os.listdir(root) == [] and files_of(bucket / "last/.larder-previous-") == OLD
    origin.put("last/theirs", b"theirs")
    origin.heal()
    flush(instance)
    instance.cli("sync", "data", check=0)
    assert files_of(root) == files_of(bucket) == {"last/theirs": b"theirs"}


def test_a_job_that_resumes_in_another_cluster_saves_again(half_replaced, instance, other, origin):  # noqa: F811
    instance.cli("down", "--force")
    origin.heal()
    root, third = other.start(writable(origin)).mount, {"model": b"third", "sub/optimizer": b"third"}
    assert files_of(root / "last") == OLD
    replace(root, third)
    flush(other)
    assert files_of(root / "last") == files_of(half_replaced / "last") == third
    assert not [name for name in files_of(half_replaced) if ".larder-" in name] and not leftovers(other, "data")


def rights_of(root):
    return {name: (s.st_mode & 0o777, s.st_uid, s.st_gid, {k: os.getxattr(root / name, k) for k in os.listxattr(root / name)})
            for name in (".", "sub", *OLD) for s in [(root / name).stat()]}


def save_as(root, files, mode, owner):
    save(root, files)
    for name in ".", "sub", *files:
        (root / name).chmod(mode)
        os.chown(root / name, owner, owner)
        os.setxattr(root / name, "user.owner", b"%d" % owner)
    return rights_of(root)


@pytest.mark.parametrize(("old_mode", "new_mode", "end"), [(0o700, 0o755, "finished"), (0o700, 0o755, "restored"),
                                                           (0o755, 0o700, "finished"), (0o700, 0o700, "restored")])
@pytest.mark.long
def test_the_previous_copy_has_the_rights_of_the_old_directory(instance, other, origin, old_mode, new_mode, end):  # noqa: F811
    root = instance.start(writable(origin)).mount
    old = save_as(root / "last", OLD, old_mode, 1234)
    flush(instance)
    origin.fault(match="PUT bucket/last/sub/optimizer", **DENIED)
    new = save_as(root / "save.tmp", NEW, new_mode, 5678)
    replace(root, {})
    await_states(instance, **{"last/sub/optimizer": "refused"})
    wait_for("the new model", lambda: (origin.root / "bucket/last/model").read_bytes() == NEW["model"])
    seen = other.start(writable(origin)).mount
    assert files_of(seen / "last") == OLD and rights_of(seen / "last") == old
    if end == "restored":
        instance.cli("down", "--force")
    origin.heal()
    if end == "restored":
        other.cli("pending", "data:/last", "--retry", check=0)
    flush(other if end == "restored" else instance)
    other.cli("sync", "data", check=0)
    assert rights_of(seen / "last") == (old if end == "restored" else new)
    seen = restart_empty(other, writable(origin))
    assert rights_of(seen / "last") == (old if end == "restored" else new)
    assert [path.stat().st_mode & 0o777 for path in seen.glob(".last.conflict-*")] == [0o700] * (end == "restored")


@pytest.mark.long
def test_a_directory_stays_private_until_the_deletions_in_it_are_stored(instance, other, origin):  # noqa: F811
    root = instance.start(writable(origin)).mount
    (root / "d").mkdir(0o700)
    save(root / "d", {"secret": b"1", "result": b"2"})
    flush(instance)
    origin.fault(match="DELETE bucket/d/secret", **DENIED)
    (root / "d/secret").unlink()
    (root / "d").chmod(0o755)
    await_states(instance, **{"d/secret": "refused", "d/": "waiting"})
    assert (other.start(writable(origin)).mount / "d").stat().st_mode & 0o777 == 0o700
    origin.heal()
    flush(instance)
    assert (restart_empty(other, writable(origin)) / "d").stat().st_mode & 0o777 == 0o755


@pytest.mark.parametrize(("old_mode", "new_mode"), [(0o700, 0o755), (0o755, 0o700)], ids=oct)
def test_a_directory_of_a_file_source_is_replaced_with_its_mode(instance, folder, old_mode, new_mode):
    store = folder / "store"
    store.mkdir()
    store.chmod(0o777)
    root = instance.start(file_dataset(store, extra="  write: {mode: WriteBack, replicas: 1}\n")).mount
    save_as(root / "last", OLD, old_mode, 1234)
    flush(instance)
    (root / "save.tmp").mkdir(new_mode)
    replace(root, NEW)
    flush(instance)
    assert files_of(store) == {f"last/{name}": data for name, data in NEW.items()}
    assert (store / "last").stat().st_mode & 0o777 == new_mode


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
    for key in "last/model", ".larder-previous-last/model", "run/log", "run/.larder-previous-last/model", "last/.larder-previous-/model":
        origin.put(key, b"old")
    root = instance.start(s3_dataset(origin.endpoint) + f"  sync: {{mode: {mode}}}\n").mount
    assert not (root / ".larder-previous-last/model").exists()
    assert sorted(files_of(root)) == ["last/model", "run/log"]
    assert sorted(os.listdir(root)) == ["last", "run"]
