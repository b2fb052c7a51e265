"""Linux calls that Python lacks when it is built against an old glibc, as portable builds such as conda-forge's are."""
import ctypes
import mmap
import os
import struct

LIBC = ctypes.CDLL(None, use_errno=True)
MFD_CLOEXEC, MFD_ALLOW_SEALING = 1, 2
RWF_DSYNC, RWF_SYNC = 2, 4


def checked(result: int) -> int:
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def copy_file_range(source: int, target: int, count: int) -> int:
    return checked(LIBC.copy_file_range(source, None, target, None, ctypes.c_size_t(count), 0))


def memfd_create(name: str, flags: int = MFD_CLOEXEC) -> int:
    return checked(LIBC.memfd_create(name.encode(), flags))


def pidfd_open(pid: int) -> int:
    return checked(LIBC.pidfd_open(pid, 0))


def pidfd_send_signal(pidfd: int, number: int) -> None:
    checked(LIBC.pidfd_send_signal(pidfd, number, None, 0))


def pwrite(fd: int, data: bytes, offset: int, flags: int) -> int:
    buffer = ctypes.create_string_buffer(data)
    vector = (ctypes.c_size_t * 2)(ctypes.addressof(buffer), len(data))
    return checked(LIBC.pwritev2(fd, vector, 1, ctypes.c_int64(offset), flags))


class AsyncIO:
    """Linux's native asynchronous I/O, for which glibc has no functions."""

    SETUP, DESTROY, SUBMIT, GET_EVENTS = {"x86_64": (206, 207, 209, 208), "aarch64": (0, 1, 2, 4)}[os.uname().machine]
    READ, WRITE = 0, 1

    def __init__(self, depth: int) -> None:
        self.context = ctypes.c_ulong()
        checked(LIBC.syscall(self.SETUP, depth, ctypes.byref(self.context)))

    def close(self) -> None:
        checked(LIBC.syscall(self.DESTROY, self.context))

    def submit(self, operation: int, fd: int, buffer: mmap.mmap, offset: int) -> None:
        address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
        block = ctypes.create_string_buffer(struct.pack("=QIIHhIQQq16x", 0, 0, 0, operation, 0, fd, address, len(buffer), offset))
        checked(LIBC.syscall(self.SUBMIT, self.context, ctypes.c_long(1), ctypes.byref(ctypes.c_void_p(ctypes.addressof(block)))))

    def results(self, count: int) -> list[int]:
        """Waits for that many calls, and returns the bytes or the -errno of each."""
        events = (ctypes.c_int64 * (4 * count))()
        done = checked(LIBC.syscall(self.GET_EVENTS, self.context, ctypes.c_long(count), ctypes.c_long(count), events, None))
        return list(events[2:4 * done:4])
