"""A machine that loses its power, as far as one that goes on running can show it: a disk that forgets what did not reach it, no
process and no mount left, and another boot id."""

import contextlib
import ctypes
import fcntl
import os
import pathlib
import shutil
import signal
import struct
import subprocess
import uuid

from harness import leftovers, pids_of, wait_for

SHUTDOWN = 0x8004587D  # FS_IOC_SHUTDOWN: from then on the file system answers EIO
LOSES = 2  # what is in its journal is lost, too
NEWNS = 0x00020000
BOOT_ID = "/proc/sys/kernel/random/boot_id"
LIBC = ctypes.CDLL(None, use_errno=True)


def make_file_system(kind, image):
    blocks = ["-b", "4096"] if kind == "ext4" else []  # as on a disk of a usual size
    subprocess.run([f"mkfs.{kind}", "-q", *blocks, image], check=True)


@contextlib.contextmanager
def made_disk(image, where, size):
    image.touch()
    os.truncate(image, size)
    make_file_system("ext4", image)
    where.mkdir()
    subprocess.run(["mount", "-o", "loop,errors=remount-ro", image, where], check=True)
    try:
        yield where
    finally:
        if os.path.ismount(where):
            subprocess.run(["umount", "-l", where], check=True)


def shut_down(where):
    fd = os.open(where, os.O_RDONLY)
    fcntl.ioctl(fd, SHUTDOWN, struct.pack("I", LOSES))
    os.close(fd)


def checked(result):
    if result:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))


@contextlib.contextmanager
def own_mounts():
    """This process, and what it starts, with mounts that nobody else sees."""
    here = os.getcwd()
    before = os.open("/proc/self/ns/mnt", os.O_RDONLY)
    root = os.open("/", os.O_RDONLY)  # setns() leaves a chroot, such as that of make bare
    checked(LIBC.unshare(NEWNS))
    try:
        subprocess.run(["mount", "--make-rprivate", "/"], check=True)
        yield
    finally:
        checked(LIBC.setns(before, NEWNS))
        os.close(before)
        os.fchdir(root)
        os.chroot(".")
        os.close(root)
        os.chdir(here)


def another_boot(file):
    """As far as programs can see that are started from now on. To be called in mounts of one's own."""
    file.write_text(f"{uuid.uuid4()}\n")
    subprocess.run(["mount", "--bind", file, BOOT_ID], check=True)


class Machine:
    """A disk of one kind of file system, and a boot id, in mounts of its own."""

    def __init__(self, folder, kind, size=320 << 20):  # an xfs takes no less than 300 MiB
        self.image, self.disk, self.boot = folder / "disk.img", folder / "disk", folder / "boot_id"
        self.image.touch()
        os.truncate(self.image, size)
        make_file_system(kind, self.image)
        self.disk.mkdir()
        self.begin()

    def begin(self):
        subprocess.run(["mount", "-o", "loop", self.image, self.disk], check=True)
        another_boot(self.boot)

    def cut(self, instance, meanwhile=lambda: None):
        """The power goes, and comes back; @meanwhile ends those who still have files open."""
        shut_down(self.disk)
        for pid in pids_of(instance):
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        instance.up_process.wait()
        wait_for("the processes to be gone", lambda: not pids_of(instance))
        meanwhile()
        for line in reversed(pathlib.Path("/proc/self/mounts").read_text().splitlines()):
            where = line.split()[1]
            if where.startswith((f"{instance.mount}", f"{instance.run}")):
                subprocess.run(["umount", "-l", where], check=True)
        shutil.rmtree(instance.run)
        assert leftovers(instance) == []
        self.end()
        self.begin()

    def end(self):
        subprocess.run(["umount", BOOT_ID], check=True)
        subprocess.run(["umount", self.disk], check=True)


@contextlib.contextmanager
def machine(folder, kind):
    with own_mounts():
        one = Machine(folder, kind)
        yield one
        if os.path.ismount(one.disk):
            one.end()
