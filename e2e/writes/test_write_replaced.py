"""A checkpoint directory that is replaced under one name (docs/jobs/checkpoint.md#one-name-for-all-saves)."""
import os
import shutil

import pytest

from harness import wait_for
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
