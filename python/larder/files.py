"""Flushes, loads and inspects paths of a mount, through its extended attributes and ordinary reads."""
import concurrent.futures
import errno
import os
import stat
import threading
from collections.abc import Iterable, Iterator
from typing import NamedTuple

Path = str | os.PathLike[str]
READ_BYTES = 4 << 20


class UnsupportedPathError(OSError):
    """The path is not in a Larder mount, or in one that does not offer the operation."""


class CacheUsage(NamedTuple):
    """The regular files at or below a path."""

    files: int
    total_bytes: int
    cached_bytes: int


def _attribute(path: Path, name: str, needs: str) -> bytes:
    try:
        return os.getxattr(path, f"user.larder.{name}")
    except OSError as error:
        if error.errno in (errno.ENODATA, errno.ENOTSUP):
            raise UnsupportedPathError(errno.ENOTSUP, f"{name} needs {needs}", os.fspath(path)) from None
        raise


def _files(path: Path) -> Iterator[tuple[str, int]]:
    """Yields the path and size of each regular file. Symbolic links below `path` are skipped."""
    found = os.stat(path)
    if stat.S_ISREG(found.st_mode):
        yield os.fspath(path), found.st_size
        return
    directories = [os.fspath(path)]
    while directories:
        with os.scandir(directories.pop()) as entries:
            for entry in entries:
                if entry.is_dir(follow_symlinks=False):
                    directories.append(entry.path)
                elif entry.is_file(follow_symlinks=False):
                    yield entry.path, entry.stat(follow_symlinks=False).st_size


def _cached_bytes(path: str) -> int:
    return int(_attribute(path, "cached", "a file in a Larder mount"))


def flush(path: Path, *, timeout: float | None = None) -> None:
    """Waits until the store has everything that was written at or below `path`, on any node.

    Raises OSError if something cannot be uploaded; `larder pending` shows why. After `timeout` seconds it raises TimeoutError, and the
    uploads go on.
    """
    needs = "a writable Larder mount whose Dataset has a store"
    if timeout is None:
        _attribute(path, "flush", needs)
        return
    result: concurrent.futures.Future[bytes] = concurrent.futures.Future()

    def wait() -> None:
        try:
            result.set_result(_attribute(path, "flush", needs))
        except (OSError, TypeError, ValueError) as error:
            result.set_exception(error)

    threading.Thread(target=wait, daemon=True).start()  # an executor's thread would delay the exit
    if not concurrent.futures.wait([result], timeout).done:
        raise TimeoutError(errno.ETIMEDOUT, f"the store does not have everything after {timeout} seconds", os.fspath(path))
    result.result()


def cached(path: Path) -> CacheUsage:
    """Tells how much of a file or a directory this node has cached. Written data that awaits its upload counts as cached."""
    files = total_bytes = cached_bytes = 0
    for file, size in _files(path):
        files, total_bytes, cached_bytes = files + 1, total_bytes + size, cached_bytes + min(_cached_bytes(file), size)
    return CacheUsage(files, total_bytes, cached_bytes)


def prefetch(path: Path | Iterable[Path], *, threads: int = 8) -> int:
    """Reads the files at or below `path` that this node has not cached, which loads them. Returns the number of bytes read.

    `path` may also be several paths, such as the result of glob.glob().
    It raises the first error. The cache keeps the data as it keeps any that was read, so a later read may evict it.
    """
    if threads < 1:
        raise ValueError(f"threads must be at least 1, not {threads}")
    paths = [path] if isinstance(path, (str, bytes, os.PathLike)) else path
    files, lock, stopped = (file for one in paths for file in _files(one)), threading.Lock(), threading.Event()

    def next_file() -> tuple[str, int] | None:
        with lock:
            return None if stopped.is_set() else next(files, None)

    def load() -> int:
        buffer, total = bytearray(READ_BYTES), 0
        while found := next_file():
            if _cached_bytes(found[0]) < found[1]:
                with open(found[0], "rb", buffering=0) as file:
                    while not stopped.is_set() and (count := file.readinto(buffer)):
                        total += count
        return total

    with concurrent.futures.ThreadPoolExecutor(threads) as pool:
        try:
            return sum(done.result() for done in concurrent.futures.as_completed([pool.submit(load) for _ in range(threads)]))
        finally:
            stopped.set()
