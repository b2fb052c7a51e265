"""What the mounter does for whoever publishes mounts to pods: places, folders bound on them, sockets."""

import contextlib
import errno
import os
import socket
import stat
import subprocess
import time

import pytest

from harness import s3_dataset, wait_for
from test_mounter import BIND, LAZY, LISTEN, NOEXEC, STAGE, UNBIND, UNSTAGE, Client, Silent, mounter, mount_id  # pylint: disable=unused-import
from test_survival_table import kill_at_once


class Published:
    """A node with two datasets, so that there is room beside its mounts, and a client of its mounter."""

    def __init__(self, origin, instance):
        for name in ("one", "two"):
            origin.put(f"{name}/sub/deep/file", name.encode())
            origin.put(f"{name}/top", name.encode())
        yaml = "\n---\n".join(s3_dataset(origin.endpoint, name).replace("bucket: bucket,", f"bucket: bucket, prefix: {name}/,")
                               for name in ("one", "two"))
        instance.start(yaml)
        self.instance, self.mount = instance, instance.mount
        self.connect()

    def connect(self):
        self.client = Client(self.instance.run / "mounter/mounter.sock")

    def sessions(self, path):
        """Of the mounts stacked there."""
        lines = [line for line in open("/proc/self/mountinfo", encoding="utf-8") if f" {path} " in line]
        return [bytes.fromhex(line.split(" larder:")[1].split(":")[0]) for line in lines]

    def session(self):
        return self.sessions(self.mount / "one")[-1]

    def call(self, op, name, folder="", flags=0):
        status, value, text, fds = self.client.call(op, self.session(), path=self.mount / name, path2=folder, flags=flags)
        return status, text if status else fds or value

    def descriptors(self):
        """What the mounter has open, but for connections."""
        folder = f"/proc/{(self.instance.run / 'mounter.pid').read_text().strip()}/fd"
        found = []
        for name in os.listdir(folder):
            with contextlib.suppress(FileNotFoundError):
                found.append(os.readlink(f"{folder}/{name}"))
        return sorted(name for name in found if not name.startswith("socket:"))

    def publish(self, name, folder="", flags=0):
        assert self.call(STAGE, name)[0] == 0
        status, text = self.call(BIND, name, folder, flags)
        assert status == 0, text
        return self.mount / name


@pytest.fixture
def published(origin, instance):
    one = Published(origin, instance)
    yield one
    one.client.close()
    for line in open("/proc/self/mountinfo", encoding="utf-8"):
        if f" {one.mount}/pod" in line:
            subprocess.run(["umount", "-l", line.split()[4]], check=False)


def test_folders_of_a_mount_are_bound_where_pods_look_and_unbound(published):
    before = published.descriptors()
    whole, part = published.publish("pod-a"), published.publish("pod-b", "sub/deep")
    assert sorted(os.listdir(whole)) == ["sub", "top"] and (whole / "top").read_bytes() == b"one"
    assert os.listdir(part) == ["file"] and (part / "file").read_bytes() == b"one"
    with pytest.raises(OSError) as raised:
        (part / "new").write_bytes(b"")
    assert raised.value.errno == errno.EROFS
    options = [line.split()[5] for line in open("/proc/self/mountinfo", encoding="utf-8") if f" {part} " in line]
    assert len(options) == 1 and {"ro", "nosuid", "nodev", "noatime"} <= set(options[0].split(","))
    assert published.call(BIND, "pod-b", "sub/deep")[0] == 0  # once more is no error, and binds nothing twice
    assert len([line for line in open("/proc/self/mountinfo", encoding="utf-8") if f" {part} " in line]) == 1
    assert published.call(BIND, "pod-b", "sub")[0] == -errno.EBUSY
    with open(part / "file", "rb"):
        assert published.call(UNBIND, "pod-b")[0] == -errno.EBUSY
        assert published.call(UNBIND, "pod-b", flags=LAZY)[0] == 0
    assert published.call(UNBIND, "pod-b")[0] == -errno.ENOENT
    assert published.call(UNBIND, "one")[0] == -errno.ENOENT  # not the mount of a session
    assert published.call(UNSTAGE, "pod-a")[0] == -errno.EBUSY
    assert published.call(UNBIND, "pod-a")[0] == 0
    for name in ("pod-a", "pod-b"):
        assert published.call(UNSTAGE, name)[0] == 0 and published.call(UNSTAGE, name)[0] == 0
        assert not (published.mount / name).exists()
    wait_for("the mounter to have closed all it opened", lambda: published.descriptors() == before)


@pytest.mark.parametrize("target, sub, status", [
    ("pod", "none", -errno.ENOENT),
    ("pod", "top", -errno.ENOTDIR),
    ("pod", "../two", -errno.EINVAL),
    ("pod", "/sub", -errno.EINVAL),
    ("pod", "sub/", -errno.EINVAL),
    ("none", "sub", -errno.ENOENT),
    ("two", "sub", -errno.EBUSY),
    ("two/sub", "sub", -errno.EBUSY),
    ("../elsewhere", "sub", -errno.EINVAL),
])
def test_binds_that_must_not_be(published, target, sub, status):
    assert published.call(STAGE, "pod")[0] == 0
    got, words = published.call(BIND, target, sub)
    assert got == status and words, words
    assert published.call(UNSTAGE, "pod")[0] == 0  # nothing is mounted on it


def test_a_folder_of_a_mount_that_is_covered_shows_nothing_else(published):
    """The mount is found by its path, where something else may lie by now."""
    assert published.call(STAGE, "pod")[0] == 0
    session, where = published.session(), published.mount / "one"
    subprocess.run(["mount", "-t", "tmpfs", "over", where], check=True)
    try:
        status, _, text, _ = published.client.call(BIND, session, path=published.mount / "pod")
    finally:
        subprocess.run(["umount", where], check=True)
    assert status == -errno.ESTALE and "covered" in text
    assert published.call(UNSTAGE, "pod")[0] == 0  # nothing is mounted on it
    assert (published.publish("pod") / "top").read_bytes() == b"one"
    assert published.call(UNBIND, "pod")[0] == 0


def test_places_and_sockets_stay_below_the_mount_root(published, folder):
    for op in (STAGE, UNSTAGE, LISTEN):
        status, _, text, _ = published.client.call(op, path=folder / "elsewhere")
        assert status == -errno.EXDEV, text
        assert published.client.call(op, path=published.mount / "one/sub")[0] == -errno.EBUSY
    assert not (folder / "elsewhere").exists()
    (published.mount / "link").symlink_to(folder)
    assert published.client.call(STAGE, path=published.mount / "link/x")[0] in (-errno.ELOOP, -errno.ENOENT)
    (published.mount / "link").unlink()


def test_a_socket_is_made_where_only_root_may_and_replaces_a_former_one(published):
    for _ in range(2):
        status, fds = published.call(LISTEN, "csi.sock")
        assert status == 0, fds
        path = published.mount / "csi.sock"
        assert stat.S_ISSOCK(path.stat().st_mode) and stat.S_IMODE(path.stat().st_mode) == 0o600
        with socket.socket(fileno=fds[0]) as server, socket.socket(socket.AF_UNIX) as client:
            client.connect(str(path))
            server.accept()[0].close()
    path.unlink()
    path.write_text("a file")
    assert published.call(LISTEN, "csi.sock")[0] == -errno.EADDRINUSE
    path.unlink()


def test_a_client_that_answers_no_look_up_holds_up_only_its_own_bind(mounter):  # pylint: disable=redefined-outer-name
    server = Silent(mounter.device)
    server.silent = True
    (mounter.folder / "mnt/pod").mkdir()
    waiting = Client(mounter.folder / "alice/s")
    waiting.socket.settimeout(0.3)
    with pytest.raises(TimeoutError):
        waiting.call(BIND, mounter.session, path=mounter.folder / "mnt/pod", path2="sub")
    mounter.mallory.socket.settimeout(5)
    assert mounter.mallory.call(11)[0] == 0  # LIST
    subprocess.run(["umount", "--force", "--lazy", mounter.folder / "mnt/a"], check=True, timeout=10)
    waiting.socket.settimeout(20)
    assert len(waiting.socket.recv(1 << 16)) > 0  # the bind has failed, and says so
    waiting.close()
    server.join(5)


@pytest.mark.parametrize("again", [False, True], ids=["once", "and the worker in the middle"])
def test_when_all_holders_died_bound_folders_are_bound_again_and_never_empty(published, again):
    whole, part = published.publish("pod-a"), published.publish("pod-b", "sub/deep", NOEXEC)
    below, dead, wanted = mount_id(published.mount), published.session(), {whole: ["sub", "top"], part: ["file"]}
    published.client.close()
    kill_at_once(published.instance, ["supervisor", "mounter", "keeper"])
    if again:
        end = time.monotonic() + 60
        while published.sessions(published.mount / "one") in ([], [dead]):  # without a pause: the moment is short
            assert time.monotonic() < end
        published.instance.kill_worker()

    def back():
        done = 0
        for path, names in wanted.items():
            assert mount_id(path) != below
            try:
                assert sorted(os.listdir(path)) == names
                done += 1
            except OSError as error:
                assert error.errno in (errno.ENOTCONN, errno.ECONNABORTED, errno.ESTALE), error
        # A dead one may have its names in the kernel's memory still.
        return done == len(wanted) and published.sessions(whole) == published.sessions(part) == [published.session()] != [dead]
    wait_for("the folders to be bound again", back)
    assert (part / "file").read_bytes() == (whole / "top").read_bytes() == b"one"
    assert [bool(os.statvfs(path).f_flag & os.ST_NOEXEC) for path in (whole, part)] == [False, True]
    published.connect()
    for name in ("pod-a", "pod-b"):
        assert published.call(UNBIND, name)[0] == 0 and published.call(UNSTAGE, name)[0] == 0
