"""Runs in the virtual machine of test_write_old_kernel.py, in a WriteThrough mount. Lines that start with "PASSED" go to the test."""
import fcntl
import mmap
import os
import signal
import subprocess
from collections.abc import Callable
from pathlib import Path

BUCKET = Path("/var/lib/store/bucket")
GOOD = b"the last good checkpoint"


def in_child(work: Callable[[], object]) -> int:
    """Returns the errno or the negative signal with which @work ends, or 0."""
    if child := os.fork():
        return os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    try:
        work()
    except OSError as e:
        os._exit(e.errno or 1)
    os._exit(0)


def kill_worker() -> None:
    subprocess.run("kill -9 $(pidof larder-node-w)", shell=True, check=True)


def synchronous_writes(path: Path) -> None:
    for n, (flags, call_flags) in enumerate([(os.O_WRONLY | os.O_SYNC, 0), (os.O_RDWR | os.O_DSYNC, 0), (os.O_WRONLY, os.RWF_DSYNC)]):
        with open(os.open(path, flags | os.O_TRUNC), "wb", 0) as f:
            os.pwritev(f.fileno(), [bytes([n])], 0, call_flags)
            assert (BUCKET / path).read_bytes() == bytes([n])


def inherited_descriptors(path: Path) -> None:
    for mode in "wb", "w+b":
        path.write_bytes(GOOD)
        with open(path, "rb"), open(path, mode, 0) as f:
            for _ in range(2):
                f.write(bytes(1 << 20))
                kill_worker()
                assert (BUCKET / path).read_bytes() == GOOD
        assert (BUCKET / path).read_bytes() == bytes(2 << 20)


def killed_writers(path: Path) -> None:
    def rewrite() -> None:
        os.write(os.open(path, os.O_WRONLY | os.O_TRUNC), b"half")
        os.kill(os.getpid(), signal.SIGKILL)
    assert in_child(rewrite) == -signal.SIGKILL
    subprocess.run(["larder", "flush", "data"], check=False)  # it may report the conflict copy
    assert (BUCKET / path).read_bytes() == path.read_bytes() == GOOD


def coherent_pages(path: Path) -> None:
    with open(path, "r+b", 0) as f, mmap.mmap(f.fileno(), 0) as mapped, open(os.open(path, os.O_WRONLY), "wb", 0) as writer:
        mapped[4:8] = b"LAST"
        writer.write(b"THE")
        assert mapped[:8] == f.read(8) == b"THE LAST"
        with open(path, "ab", 0) as log:
            log.write(b"!")
            assert f.read() == GOOD[8:] + b"!"
    assert (BUCKET / path).read_bytes() == b"THE LAST" + GOOD[8:] + b"!"


def locks(path: Path) -> None:
    def is_refused(lock: Callable[[int, int], object]) -> bool:
        return in_child(lambda: lock(os.open(path, os.O_RDWR), fcntl.LOCK_EX | fcntl.LOCK_NB)) != 0
    for lock in fcntl.flock, fcntl.lockf:
        with open(path, "r+b") as f:
            lock(f, fcntl.LOCK_EX)
            kill_worker()
            assert is_refused(lock)
        assert not is_refused(lock)


if __name__ == "__main__":
    for check in synchronous_writes, inherited_descriptors, killed_writers, coherent_pages, locks:
        Path(check.__name__).write_bytes(GOOD)
        check(Path(check.__name__))
        print("PASSED", check.__name__, os.uname().release, flush=True)
