"""A PyTorch sampler that tells a Larder mount what the job will read next. See docs/jobs/train.md.

The ioctl is described in docs/formats/read-order.md.
"""
import errno
import fcntl
import os
import random
import struct
from collections.abc import Callable, Collection, Iterable, Iterator

IOCTL, ARGUMENT_BYTES, TEXT_BYTES, REPLACE = 0x50004C4F, 4096, 4088, 1
Path = str | os.PathLike[str]  # relative to the root, or absolute
Item = Path | tuple[Path, int, int]  # a file, or a file with an offset and a length


def send(directory: int, number: int, text: bytes, flags: int = 0) -> None:
    """Appends lines to the list with that number. `directory` is a descriptor of a directory in the mount."""
    fcntl.ioctl(directory, IOCTL, bytearray(struct.pack("<II", number, flags) + text).ljust(ARGUMENT_BYTES, b"\0"))


def line_of(item: Item, root: Path) -> bytes:
    """Raises ValueError, on any file system, for an item that a list cannot hold."""
    path, *span = item if isinstance(item, tuple) else (item,)
    name = os.path.relpath(path, root) if os.path.isabs(path) else os.path.normpath(path)
    if name.split("/")[0] in (".", ".."):
        raise ValueError(f"{path!r} is not below {root!r}")
    line = os.fsencode("\t".join([name, *map("{}".format, span)])) + b"\n"
    if "\t" in name or "\n" in name or len(line) > TEXT_BYTES:
        raise ValueError(f"{path!r} contains a tab or a newline, or its line exceeds {TEXT_BYTES} bytes")
    return line


def chunks(items: Iterable[Item], root: Path = ".") -> Iterator[bytes]:
    text = b""
    for item in items:
        line = line_of(item, root)
        if len(text) + len(line) > TEXT_BYTES:
            yield text
            text = b""
        text += line
    yield text


class LarderSampler:
    """Wraps a sampler. `item_of` maps an index to what the dataset reads for it. On other file systems it sends nothing."""

    def __init__(self, sampler: Collection[int], root: Path, item_of: Callable[[int], Item]) -> None:
        self.sampler, self.root, self.item_of = sampler, root, item_of
        self.number = random.SystemRandom().getrandbits(32)  # ranks that share a mount need different lists

    def __len__(self) -> int:
        return len(self.sampler)

    def set_epoch(self, epoch: int) -> None:
        """Passes the epoch on. Without it, a DistributedSampler repeats one order."""
        if hasattr(self.sampler, "set_epoch"):
            self.sampler.set_epoch(epoch)

    def __iter__(self) -> Iterator[int]:
        order = list(self.sampler)
        rest = chunks(map(self.item_of, order), self.root)
        text, flags = next(rest, None), REPLACE
        directory = os.open(self.root, os.O_RDONLY | os.O_DIRECTORY)
        try:
            for position, index in enumerate(order):
                for _ in range(16 if position % 64 == 0 else 0):
                    if text is None:
                        break
                    try:
                        send(directory, self.number, text, flags)
                        text, flags = next(rest, None), 0
                    except OSError as error:
                        if error.errno == errno.ENOTTY:
                            text = None
                        elif error.errno != errno.ENOBUFS:  # the mount takes more once the job has read on
                            raise
                yield index
        finally:
            os.close(directory)
