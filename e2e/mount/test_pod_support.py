"""What Kubernetes pods need from a mount, tested without a cluster."""

import contextlib
import ctypes
import os
import re
import struct
import subprocess
import sys

import pytest

from harness import build_dir, random_bytes, s3_dataset
from writable import writable

KERNEL = tuple(map(int, re.findall(r"\d+", os.uname().release)[:2]))
OPEN_TREE, MOVE_MOUNT, MOUNT_SETATTR = 428, 429, 442  # on every architecture
AT_FDCWD, AT_EMPTY_PATH, OPEN_TREE_CLONE, MOUNT_ATTR_IDMAP = -100, 0x1000, 1, 0x100000
MOVE_MOUNT_F_EMPTY_PATH = 4
DATA = random_bytes(1 << 20, 1)


@pytest.fixture
def mounted(instance, origin):
    origin.put("file", DATA)
    instance.start(s3_dataset(origin.endpoint))
    return instance


@pytest.fixture
def user_namespace():
    """A descriptor of one whose root is uid 100000, as for a pod with hostUsers: false."""
    with subprocess.Popen(["unshare", "--user", "sh", "-c", "echo; cat"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as child:
        child.stdout.readline()
        for name in "uid_map", "gid_map":
            with open(f"/proc/{child.pid}/{name}", "w") as f:
                f.write("0 100000 65536")
        with open(f"/proc/{child.pid}/ns/user") as namespace:
            yield namespace.fileno()


@contextlib.contextmanager
def idmapped(mount, user_namespace):
    syscall = ctypes.CDLL(None, use_errno=True).syscall
    tree = syscall(OPEN_TREE, AT_FDCWD, bytes(mount), OPEN_TREE_CLONE)
    assert tree >= 0, os.strerror(ctypes.get_errno())
    try:
        attributes = struct.pack("4Q", MOUNT_ATTR_IDMAP, 0, 0, user_namespace)
        result = syscall(MOUNT_SETATTR, tree, b"", AT_EMPTY_PATH, attributes, ctypes.c_size_t(len(attributes)))
        assert result == 0, os.strerror(ctypes.get_errno())
        yield tree
    finally:
        os.close(tree)


@pytest.mark.skipif(KERNEL < (6, 12), reason="idmapped FUSE mounts need Linux 6.12")
def test_a_mount_can_be_idmapped(mounted, user_namespace):
    with idmapped(mounted.mount, user_namespace) as tree, open(os.open("file", os.O_RDONLY, dir_fd=tree), "rb") as f:
        assert (os.fstat(f.fileno()).st_uid, f.read() == DATA) == (100000, True)


@pytest.mark.long
@pytest.mark.skipif(KERNEL < (6, 12), reason="idmapped FUSE mounts need Linux 6.12")
def test_a_user_of_the_host_writes_through_an_idmapped_mount(instance, origin, user_namespace):
    origin.put("out/file", b"old")
    root = instance.start(writable(origin)).mount
    with idmapped(root, user_namespace) as tree:
        script = f"""import ctypes, subprocess
assert ctypes.CDLL(None).syscall({MOVE_MOUNT}, {tree}, b"", {AT_FDCWD}, {bytes(root)}, {MOVE_MOUNT_F_EMPTY_PATH}) == 0
subprocess.run("echo new >out/file && mkdir out/made", shell=True, cwd={bytes(root)}, user=100007, group=100007, check=True)"""
        subprocess.run(["unshare", "--mount", sys.executable, "-c", script], pass_fds=[tree], check=True, timeout=120)
    assert ((root / "out/file").read_text(), (root / "out/made").stat().st_uid) == ("new\n", 7)


@pytest.mark.long
@pytest.mark.skipif(KERNEL < (6, 12), reason="idmapped FUSE mounts need Linux 6.12")
@pytest.mark.parametrize("is_idmapped", [True, False])
def test_a_user_in_a_user_namespace_sets_the_mode_of_an_entry_without_an_owner(instance, origin, user_namespace, is_idmapped):
    origin.put("out/file", b"old")
    gid = 70 if is_idmapped else 100070
    root = instance.start(writable(origin, extra=f'  access: {{gid: {gid}, mode: "0664"}}\n')).mount
    with idmapped(root, user_namespace) as tree:
        script = f"""import ctypes, os
libc = ctypes.CDLL(None)
assert not {is_idmapped} or libc.syscall({MOVE_MOUNT}, {tree}, b"", {AT_FDCWD}, {bytes(root)}, {MOVE_MOUNT_F_EMPTY_PATH}) == 0
os.chdir({bytes(root)})
assert libc.setns({user_namespace}, 0) == 0
os.setgroups([70]), os.setgid(7), os.setuid(7)
os.execvp("sh", ["sh", "-c", "echo new >out/file && touch -d @5 out/file && chmod 600 out/file"])"""
        subprocess.run(["unshare", "--mount", sys.executable, "-c", script], pass_fds=[tree, user_namespace], check=True, timeout=120)
    stat = (root / "out/file").stat()
    assert (stat.st_uid, stat.st_mode & 0o777, stat.st_mtime) == (7 if is_idmapped else 100007, 0o600, 5)


def test_the_last_holder_of_a_mount_waits_for_another(mounted):
    keeper, mounter = mounted.run / "keeper/keeper.sock", mounted.run / "mounter/mounter.sock"
    replacement = keeper.with_name("replacement.sock")
    with subprocess.Popen([build_dir() / "libexec/larder/larder-csi", "--handover", mounter, replacement]) as hook:
        try:
            with pytest.raises(subprocess.TimeoutExpired):
                hook.wait(1)
            os.link(mounter, saved := mounter.with_name("saved.sock"))
            os.link(keeper, replacement)
            assert hook.wait(60) == 0 and not mounter.exists()
        finally:
            hook.kill()
    saved.rename(mounter)
    replacement.unlink()
