"""Who may use a mount of larder up."""
import os
import subprocess

import pytest

from harness import s3_dataset
from writable import writable

CALLER, OTHER = 1001, 1002


def can(uid, *command):
    return subprocess.run(command, user=uid, group=uid, extra_groups=[], cwd="/", capture_output=True, check=False).returncode == 0


@pytest.fixture
def private(instance, origin, monkeypatch):
    monkeypatch.delenv("SUDO_UID", raising=False)
    instance.allows_other = False
    origin.put("dir/file", b"secret")
    return instance


@pytest.mark.parametrize("kind", ["LargeFiles", "SmallFiles", "overlay", "writable"])
@pytest.mark.parametrize("caller", [0, CALLER])
def test_only_the_caller_and_root_may_use_a_mount(private, origin, monkeypatch, kind, caller):
    if caller:
        monkeypatch.setenv("SUDO_UID", str(caller))
    private.profile = kind if kind.endswith("Files") else None
    private.start(writable(origin) if kind == "writable" else s3_dataset(origin.endpoint), ["--overlay"] * (kind == "overlay"))
    file = private.mount / "dir/file"
    if kind == "writable":
        private.mount.chmod(0o777)
    for _ in "before", "after a restart of the worker":
        assert can(0, "cat", file) and can(caller, "cat", file)  # which fills the kernel's caches
        assert not any(can(OTHER, *words) for words in (["cat", file], ["stat", file], ["ls", private.mount], ["touch", file]))
        private.kill_worker()
    if kind in ("LargeFiles", "writable"):  # from inside, as through a container's bind mount
        assert subprocess.run(["setpriv", f"--reuid={OTHER}", "cat", "file"], cwd=file.parent, capture_output=True, check=False).returncode


@pytest.mark.parametrize(("words", "is_open"), [
    (["--allow-other"], True), (["--set", "access.mode=0444"], True), (["--write", "WriteBack", "--set", "access="], True),
    (["--write", "WriteBack"], False), (["--set", "access.readPosixMetadata=true"], False), (["--set", "access="], False),
    (["--write", "WriteBack", "--set", "access.mode="], False)])
def test_an_option_or_an_access_that_the_user_wrote_opens_it(private, origin, words, is_open):
    done = private.daemon("s3://bucket", "--endpoint-url", origin.endpoint, "--no-sign-request", *words)
    assert done.returncode == 0, done.stderr
    assert can(OTHER, "cat", private.mount / "dir/file") == is_open


def test_each_dataset_of_a_file_has_its_own_access(private, origin):
    private.start(s3_dataset(origin.endpoint) + "---\n" + s3_dataset(origin.endpoint, name="shared", extra="  access: {gid: 100}\n"))
    readable = {name: can(OTHER, "cat", private.mount / name / "dir/file") for name in os.listdir(private.mount)}
    assert readable == {"data": False, "shared": True}
