"""What flush, pending and status say about hidden directories, vanished originals and directory names that are used again."""
import os
import shutil

import pytest

from test_write_safety import DENIED, await_states, error_of, pending
from writable import files_of, flush, writable

pytestmark = pytest.mark.long


def save(directory, *names):
    directory.mkdir(exist_ok=True)
    for name in names:
        (directory / name).write_bytes(os.urandom(8))


def test_a_flush_of_a_directory_without_its_commit_file_fails(instance, origin):
    root = instance.start(writable(origin).replace("cache: true", "commitDirectories: ['step-*']")).mount
    save(root / "step-1", "model", "optimizer")
    assert "step-1/ is hidden from other clusters" in instance.cli("flush", "data", check=0).stderr
    assert "commit file" in instance.cli("flush", "data:/step-1", check=1).stderr
    assert error_of(os.getxattr, root / "step-1", "user.larder.flush") == "EIO"
    os.getxattr(root / "step-1/model", "user.larder.flush")
    assert pending(instance)["step-1/"]["state"] == "hidden"
    save(root / "step-1", "_SUCCESS")
    instance.cli("flush", "data:/step-1", check=0)
    assert not pending(instance) and files_of(origin.root / "bucket") == files_of(root)


def test_the_rename_of_an_object_that_vanishes_fails_one_flush(instance, origin):
    origin.put("a", b"x")
    root = instance.start(writable(origin)).mount
    origin.fault(match="GET bucket/a", **DENIED)  # or the upload that follows a refused copy would cache it
    origin.fault(match="PUT bucket/b", **DENIED)
    (root / "a").rename(root / "b")
    await_states(instance, b="refused")
    (origin.root / "bucket/a").unlink()
    origin.heal()
    assert "has lost its data" in instance.cli("flush", "data", check=1).stderr
    flush(instance)
    assert pending(instance)["b"]["state"] == "vanished" and not files_of(root) and not files_of(origin.root / "bucket")
    instance.cli("pending", "data:/b", "--discard", check=0)
    assert not pending(instance)


def test_status_warns_of_a_directory_that_is_replaced_without_a_copy(instance, origin):
    root = instance.start(writable(origin)).mount
    for is_refused in False, False, True:
        assert "previous copy" not in instance.cli("status").stdout
        if is_refused:
            origin.fault(match="PUT bucket/last/.larder-previous-", **DENIED)
        save(root / "last.tmp", "model", "optimizer")
        shutil.rmtree(root / "last", ignore_errors=True)
        (root / "last.tmp").rename(root / "last")
        flush(instance)
    assert "last/ was replaced without a previous copy" in " ".join(instance.cli("status").stdout.split())
    assert files_of(origin.root / "bucket") == files_of(root)
