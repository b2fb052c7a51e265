"""Linux calls that Python lacks when it is built against an old glibc, as portable builds such as conda-forge's are."""
import ctypes
import os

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
