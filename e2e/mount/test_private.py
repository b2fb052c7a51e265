"""Who may use a mount of larder up."""
import os
import subprocess

import pytest

from harness import s3_dataset
from writable import writable

CALLER, OTHER = 1001, 1002


def can(uid, *command, groups=()):
    return subprocess.run(command, user=uid, group=uid, extra_groups=groups, cwd="/", capture_output=True, check=False).returncode == 0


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


@pytest.mark.parametrize(("words", "readers", "writers"), [
    (["--allow-other"], "all users", None), (["--write", "WriteBack", "--allow-other"], "all users", "root"),
    (["--write", "WriteBack", "--allow-other=write"], "all users", "all users"), (["--write", "WriteBack"], "root", "root"),
    (["--write", "WriteBack", "--set", "access="], "root", "root"), (["--set", "access.mode=0444"], "root", None),
    (["--write", "WriteBack", "--set", f"access.uid={CALLER}"], f"root, user {CALLER}", f"root, user {CALLER}")])
def test_only_the_option_opens_it_to_all(private, origin, words, readers, writers):
    done = private.daemon("s3://bucket", "--endpoint-url", origin.endpoint, "--no-sign-request", *words)
    assert done.returncode == 0, done.stderr
    said = f"readable by {readers}" + (f"; writable by {writers}\n" if writers else "\n")
    assert said in done.stdout and said in private.cli("status", check=0).stdout
    for uid in CALLER, OTHER:
        assert can(uid, "cat", private.mount / "dir/file") == (readers == "all users" or str(uid) in readers)
        assert can(uid, "touch", private.mount / f"new-{uid}") == (writers == "all users" or str(uid) in (writers or ""))


def test_doctor_does_not_blame_the_kernel_for_a_private_mount(private, origin, monkeypatch):
    monkeypatch.setenv("SUDO_UID", str(CALLER))
    private.start(s3_dataset(origin.endpoint))
    assert "idmapped" not in private.cli("doctor", "data", check=0).stdout


def test_each_dataset_of_a_file_has_its_own_access(private, origin):
    private.start(s3_dataset(origin.endpoint) + "---\n" + s3_dataset(origin.endpoint, name="shared", extra="  access: {gid: 100}\n"))
    for groups in [], [100]:
        readable = {name: can(OTHER, "cat", private.mount / name / "dir/file", groups=groups) for name in os.listdir(private.mount)}
        assert readable == {"data": False, "shared": bool(groups)}
