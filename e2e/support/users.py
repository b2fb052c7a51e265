"""Ordinary users on a host that lets them mount, whatever the mode of this machine's /dev/fuse."""
import contextlib
import os
import pathlib
import signal
import subprocess
from collections.abc import Iterator

from basics import build_dir


class Host:
    """A mount namespace whose /tmp is private, with the build at /tmp/build."""

    def __init__(self, pid: int, folder: pathlib.Path) -> None:
        self.pid, self.folder = pid, folder

    def sh(self, uid: int, script: str, status: int | None = 0, groups: str = "") -> str:
        """Runs @script in the user's home directory. Returns both outputs."""
        home = self.folder / f"home-{uid}"
        home.mkdir(exist_ok=True)
        os.chown(home, uid, uid)
        done = subprocess.run(["nsenter", f"--target={self.pid}", "--mount", "setpriv", f"--reuid={uid}", f"--regid={uid}",
                               f"--groups={groups or uid}", "sh", "-ec", f"cd; {script}"],
                              env={"HOME": str(home), "PATH": "/tmp/build/bin:/usr/bin:/bin", "AWS_EC2_METADATA_DISABLED": "true"},
                              stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True,
                              timeout=120, check=False)
        assert status in (None, done.returncode), done.stdout
        return done.stdout

    def processes(self) -> list[int]:
        """All that were started here and still run."""
        own = os.readlink(f"/proc/{self.pid}/ns/mnt")
        found = []
        for entry in pathlib.Path("/proc").glob("[0-9]*"):
            with contextlib.suppress(OSError):
                if os.readlink(entry / "ns/mnt") == own and int(entry.name) != self.pid:
                    found.append(int(entry.name))
        return found


@contextlib.contextmanager
def host(folder: pathlib.Path) -> Iterator[Host]:
    setup = ("mount -t tmpfs tmpfs /tmp; mkdir /tmp/build; mount --no-canonicalize --bind . /tmp/build; "
             "mknod -m 666 /tmp/fuse c 10 229; mount --bind /tmp/fuse /dev/fuse; echo; read -r _")
    # Its copies of other tests' mounts would keep those alive.
    with subprocess.Popen(["unshare", "--mount", "--propagation=slave", "sh", "-ec", f"umount -alci -t fuse.larder || :; {setup}"],
                          cwd=build_dir(), stdin=subprocess.PIPE, stdout=subprocess.PIPE) as holder:
        assert holder.stdout and holder.stdout.readline()
        made = Host(holder.pid, folder)
        try:
            yield made
        finally:
            for pid in made.processes():
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)
