"""Some hundreds of system calls that read, or try to write, below the current folder; prints {call: outcome} as JSON.

usage: posix_calls.py [UID]

Run in two folders with the same tree (make_tree), it tells whether a program could tell them apart. An outcome is the name of an
errno or what a program would look at: never a number that two file systems choose for themselves (inodes, devices, times of
reading)."""

import ctypes
import errno
import fcntl
import hashlib
import json
import mmap
import os
import select
import signal
import stat
import struct
import sys
import termios

LIBC = ctypes.CDLL(None, use_errno=True)
NAME_255, NAME_256 = "n" * 255, "n" * 256
TEXT = bytes(range(256)) * 801  # 205,056 bytes: enough to be passed through, and a tail within a page
SMALL = b"#!/bin/sh\necho run\n"
RWF_HIPRI = 1
TIME = 1_600_000_000_123_456_789


def make_tree(root):
    """What the calls expect below @root."""
    os.makedirs(root / "dir/sub/empty")
    (root / "file").write_bytes(TEXT)
    (root / "zero").write_bytes(b"")
    (root / "dir/small").write_bytes(SMALL)
    (root / "dir/program").write_bytes(SMALL)
    os.chmod(root / "dir/program", 0o755)
    (root / "dir" / NAME_255).write_bytes(b"long")
    (root / "dir/new\nline").write_bytes(b"line")
    (root / "dir/caf\u00e9").write_bytes(b"accent")
    with open(os.fsencode(root) + b"/dir/\xff\xfe", "wb") as f:
        f.write(b"no text")
    for i in range(300):
        (root / f"dir/sub/{i:03}").write_bytes(b"x" * i)
    for name, target in ("link", "file"), ("to-dir", "dir"), ("dangling", "nowhere"), ("loop", "loop"), ("dir/up", "../file"):
        os.symlink(target, root / name)
    for folder, folders, files in os.walk(root, topdown=False):
        for name in files + folders:
            path = os.path.join(folder, name)
            if not os.path.islink(path):
                os.chmod(path, 0o755 if os.path.isdir(path) or name == "program" else 0o644)
            os.utime(path, ns=(TIME, TIME), follow_symlinks=False)
    os.chmod(root, 0o755)
    os.utime(root, ns=(TIME, TIME))


RESULTS = {}


def word_for(path):
    return repr(path) if len(path) < 40 else f"{path[:8]}... of {len(path)}"


def call(name, what, *args, **named):
    """Notes what @what comes to under @name."""
    assert name not in RESULTS, name
    try:
        value = what(*args, **named)
    except OSError as e:
        value = errno.errorcode.get(e.errno, str(e.errno))
    except ValueError as e:
        value = f"ValueError {e}"
    if isinstance(value, bytes):
        value = f"{len(value)} bytes {hashlib.sha256(value).hexdigest()[:16]}"
    RESULTS[name] = value


def libc(name, *args):
    """A call that Python has no name for; -1 is raised."""
    ctypes.set_errno(0)
    value = getattr(LIBC, name)(*args)
    if value == -1:
        raise OSError(ctypes.get_errno(), name)
    return value


def preadv2(fd, buffers, offset, flags):
    words = [word for one in buffers for word in (ctypes.addressof((ctypes.c_char * len(one)).from_buffer(one)), len(one))]
    return libc("preadv2", fd, (ctypes.c_size_t * len(words))(*words), len(buffers), ctypes.c_int64(offset), flags)


def copy_file_range(source, target, count):
    """From and to offset 0."""
    return libc("copy_file_range", source, ctypes.byref(ctypes.c_int64()), target, ctypes.byref(ctypes.c_int64()), ctypes.c_size_t(count), 0)


# ---- names ----

PATHS = ["file", "zero", "dir", "dir/", "dir/small", "dir/program", "link", "to-dir", "to-dir/", "to-dir/small", "dangling", "loop",
         "loop/x", "dir/up", "missing", "missing/x", "file/", "file/x", "file/..", "dir/../file", "dir/./small", "", ".", "dir/" + NAME_255,
         "dir/" + NAME_256, "dir/" + "x/" * 2050, "dir/new\nline", "dir/caf\u00e9", "dir/cafe\u0301", b"dir/\xff\xfe", "DIR/small",
         "dir/sub/299", "dir/sub/300", "//dir//small"]


def attributes(st):
    return {"mode": oct(st.st_mode), "uid": st.st_uid, "gid": st.st_gid, "size": None if stat.S_ISDIR(st.st_mode) else st.st_size,
            # No source lists the root's time, so its fraction of a second is Larder's own.
            "mtime": st.st_mtime_ns // (10**9 if os.path.samestat(st, os.stat(".")) else 1),
            "links": None if stat.S_ISDIR(st.st_mode) else st.st_nlink,
            "blocks": None if stat.S_ISDIR(st.st_mode) else bool(st.st_blocks)}


AT_FDCWD, AT_EACCESS, STATX_BASIC_STATS, OPENAT2, FACCESSAT2, RESOLVE_NO_SYMLINKS, RESOLVE_BENEATH = -100, 0x200, 0x7FF, 437, 439, 4, 8


def statx(path):
    """Which of the basic fields are told, owner, group and mode."""
    found = ctypes.create_string_buffer(256)
    libc("statx", AT_FDCWD, path, 0, STATX_BASIC_STATS, found)
    mask, uid, gid, mode = struct.unpack_from("=I16xIIH", found)
    return mask & STATX_BASIC_STATS, uid, gid, oct(mode)


def open_resolving(path, how):
    for _ in range(1000):
        try:
            os.close(libc("syscall", OPENAT2, AT_FDCWD, path, struct.pack("=QQQ", os.O_RDONLY, 0, how), ctypes.c_size_t(24)))
            return "opened"
        except BlockingIOError:  # a rename or a mount anywhere on the machine met the ".."
            pass
    return "EAGAIN"


def handle_of(path):
    return libc("name_to_handle_at", AT_FDCWD, path, ctypes.create_string_buffer(struct.pack("=I", 128), 136), ctypes.byref(ctypes.c_int()), 0)


def newer_names():
    for path in b"file", b"dir", b"link", b"dir/up", b"dangling", b"missing", b"file/x", b"..":
        call(f"openat2 beneath {path}", open_resolving, path, RESOLVE_BENEATH)
        if path != b"..":
            call(f"openat2 without links {path}", open_resolving, path, RESOLVE_NO_SYMLINKS)
            call(f"statx {path}", statx, path)
            call(f"faccessat2 {path}", libc, "syscall", FACCESSAT2, AT_FDCWD, path, os.R_OK | os.X_OK, AT_EACCESS)
            call(f"name_to_handle_at {path}", handle_of, path)


def names():
    for path in PATHS:
        word = word_for(path)
        call(f"stat {word}", lambda p=path: attributes(os.stat(p)))
        call(f"lstat {word}", lambda p=path: attributes(os.lstat(p)))
        call(f"readlink {word}", os.readlink, path)
        for mode, letter in (os.R_OK, "r"), (os.W_OK, "w"), (os.X_OK, "x"):
            call(f"access {letter} {word}", lambda p=path, m=mode: libc("access", os.fsencode(p), m))


# ---- opening ----

FLAGS = ["O_RDONLY", "O_WRONLY", "O_RDWR", "O_APPEND", "O_TRUNC", "O_CREAT", "O_CREAT|O_EXCL", "O_DIRECTORY", "O_NOFOLLOW", "O_PATH",
         "O_PATH|O_NOFOLLOW", "O_NONBLOCK", "O_SYNC", "O_NOATIME", "O_RDWR|O_TMPFILE"]


def open_with(path, flags):
    fd = os.open(path, flags, 0o600)
    os.close(fd)
    return "opened"


def opens():
    for path in "file", "dir", "link", "dangling", "loop", "missing", "file/x", "zero":
        for words in FLAGS:
            flags = 0
            for word in words.split("|"):
                flags |= getattr(os, word)
            call(f"open {path} {words}", open_with, path, flags)


# ---- reading ----


def scattered(read):
    into = [bytearray(10), bytearray(5000)]
    count = read(into)
    return b"".join(into)[:count]


def reads():
    fd = os.open("file", os.O_RDONLY)
    for length, offset in (10, 0), (4096, 4096), (1 << 20, 0), (100, len(TEXT) - 50), (10, len(TEXT)), (10, 1 << 40), (0, 5), (10, -1):
        call(f"pread {length} at {offset}", os.pread, fd, length, offset)
    call("read", os.read, fd, 100)
    call("read goes on", os.read, fd, 100)
    for offset, how in (5, "SEEK_SET"), (5, "SEEK_CUR"), (-5, "SEEK_END"), (5, "SEEK_END"), (-1, "SEEK_SET"), (0, "SEEK_DATA"), \
            (0, "SEEK_HOLE"), (200, "SEEK_DATA"), (len(TEXT), "SEEK_DATA"), (len(TEXT), "SEEK_HOLE"), (1 << 40, "SEEK_HOLE"):
        call(f"lseek {offset} {how}", os.lseek, fd, offset, getattr(os, how))
    call("lseek nowhere", libc, "lseek", fd, 0, 77)
    os.lseek(fd, 0, 0)
    call("readv", scattered, lambda into: os.readv(fd, into))
    call("preadv RWF_HIPRI", scattered, lambda into: preadv2(fd, into, 7, RWF_HIPRI))
    call("fstatfs", lambda: os.fstatvfs(fd).f_namemax)
    call("fgetxattr", os.getxattr, fd, "user.none")
    call("flistxattr", os.listxattr, fd)
    call("write to what is open to read", os.write, fd, b"x")
    call("ftruncate", os.ftruncate, fd, 5)
    call("fallocate", os.posix_fallocate, fd, 0, 5)
    call("fallocate punch", libc, "fallocate", fd, 3, ctypes.c_long(0), ctypes.c_long(4096))
    call("fsync", os.fsync, fd)
    call("fdatasync", os.fdatasync, fd)
    call("syncfs", libc, "syncfs", fd)
    call("sync_file_range", libc, "sync_file_range", fd, ctypes.c_long(0), ctypes.c_long(4096), 2)
    call("readahead", libc, "readahead", fd, ctypes.c_long(0), ctypes.c_size_t(4096))
    for advice in "NORMAL", "SEQUENTIAL", "RANDOM", "WILLNEED", "DONTNEED", "NOREUSE":
        call(f"fadvise {advice}", os.posix_fadvise, fd, 0, 0, getattr(os, f"POSIX_FADV_{advice}"))
    call("fchmod", os.fchmod, fd, 0o600)
    call("fchown", os.fchown, fd, 1, 1)
    call("futimens", lambda: os.utime(fd))
    call("fstat", lambda: attributes(os.fstat(fd)))
    call("poll", lambda: (lambda p: (p.register(fd, select.POLLIN | select.POLLOUT), [e for _, e in p.poll(0)])[1])(select.poll()))
    call("epoll", lambda: select.epoll().register(fd))
    call("fchdir to a file", os.fchdir, fd)
    call("getdents of a file", lambda: os.listdir(fd))
    os.close(fd)
    call("read a closed one", os.read, fd, 1)
    call("read a folder", lambda: os.read(os.open("dir", os.O_RDONLY), 1))
    call("pread a folder", lambda: os.pread(os.open("dir", os.O_RDONLY), 1, 0))


def direct():
    try:
        fd = os.open("file", os.O_RDONLY | os.O_DIRECT)
    except OSError as e:
        call("open O_DIRECT", lambda: errno.errorcode[e.errno])
        return
    room = mmap.mmap(-1, 1 << 20)
    for length, offset in (4096, 0), (1 << 20, 0), (4096, len(TEXT) // 4096 * 4096), (1 << 20, 1 << 20), (100, 1):
        call(f"O_DIRECT {length} at {offset}",
             lambda n=length, o=offset: bytes(memoryview(room)[:os.preadv(fd, [memoryview(room)[:n]], o)]))
    os.close(fd)


def copies():
    fd, folder = os.open("file", os.O_RDONLY), os.environ["SCRATCH"]
    out = os.open(f"{folder}/copy", os.O_RDWR | os.O_CREAT | os.O_TRUNC)
    call("sendfile", os.sendfile, out, fd, 0, len(TEXT))
    call("what sendfile copied", os.pread, out, 1 << 20, 0)
    os.ftruncate(out, 0)
    call("copy_file_range", copy_file_range, fd, out, len(TEXT))
    call("what copy_file_range copied", os.pread, out, 1 << 20, 0)
    call("copy_file_range into it", copy_file_range, out, fd, 10)
    call("sendfile into it", os.sendfile, fd, out, 0, 10)
    call("clone", fcntl.ioctl, out, 0x40049409, fd)
    reader, writer = os.pipe()
    call("splice", os.splice, fd, writer, 5000, 0)
    call("what splice brought", os.read, reader, 1 << 16)
    for fd in fd, out, reader, writer:
        os.close(fd)


# ---- maps ----


def maps():
    fd = os.open("file", os.O_RDONLY)
    for flags in "MAP_SHARED", "MAP_PRIVATE":
        for prot in "PROT_READ", "PROT_WRITE", "PROT_READ|PROT_WRITE", "PROT_READ|PROT_EXEC":
            bits = sum(getattr(mmap, word) for word in prot.split("|"))
            call(f"mmap {flags} {prot}", lambda f=flags, b=bits: mmap.mmap(fd, 0, getattr(mmap, f), b) and "mapped")
    m = mmap.mmap(fd, 0, mmap.MAP_SHARED, mmap.PROT_READ)
    call("bytes of a map", lambda: bytes(m))
    call("the tail of the last page", lambda: ctypes.string_at(libc_mmap("file", len(TEXT)) + len(TEXT), -len(TEXT) % mmap.PAGESIZE))
    for advice in "NORMAL", "RANDOM", "SEQUENTIAL", "WILLNEED", "DONTNEED", "HUGEPAGE":
        call(f"madvise {advice}", lambda a=advice: m.madvise(getattr(mmap, f"MADV_{a}")))
    private = mmap.mmap(fd, 0, mmap.MAP_PRIVATE, mmap.PROT_READ | mmap.PROT_WRITE)
    private[:4] = b"mine"
    call("a private map is one's own", lambda: (bytes(private[:4]) + bytes(m[:4])).hex())
    call("msync", m.flush)
    call("mincore", libc, "mincore", ctypes.c_void_p(libc_mmap("file", 4096)), ctypes.c_size_t(4096), ctypes.create_string_buffer(1))
    os.close(fd)
    call("a map outlives its file", lambda: m[5000])
    call("mmap of nothing", lambda: mmap.mmap(os.open("zero", os.O_RDONLY), 4096, mmap.MAP_SHARED, mmap.PROT_READ) and "mapped")
    call("mmap of a folder", lambda: libc_mmap("dir", 4096) and "mapped")


def libc_mmap(path, length):
    LIBC.mmap.restype = ctypes.c_void_p
    ctypes.set_errno(0)
    address = LIBC.mmap(None, ctypes.c_size_t(length), 1, 1, os.open(path, os.O_RDONLY), ctypes.c_long(0))
    if address == ctypes.c_void_p(-1).value:
        raise OSError(ctypes.get_errno(), "mmap")
    return address


# ---- locks ----


def record_lock(fd, command, kind):
    got = fcntl.fcntl(fd, command, struct.pack("hhqqi4x", kind, 0, 0, 10, 0))
    return struct.unpack("hhqqi4x", got)[0]


def locks():
    one, two = os.open("file", os.O_RDONLY), os.open("file", os.O_RDONLY)
    for how in "LOCK_SH", "LOCK_UN", "LOCK_EX":
        call(f"flock {how}", fcntl.flock, one, getattr(fcntl, how))
    call("flock of another", fcntl.flock, two, fcntl.LOCK_SH | fcntl.LOCK_NB)
    call("flock of another after all", lambda: (fcntl.flock(one, fcntl.LOCK_UN), fcntl.flock(two, fcntl.LOCK_EX | fcntl.LOCK_NB))[1])
    for name, kind in ("read", fcntl.F_RDLCK), ("write", fcntl.F_WRLCK), ("no", fcntl.F_UNLCK):
        call(f"fcntl {name} lock", record_lock, one, fcntl.F_SETLK, kind)
        call(f"fcntl {name} lock of the open file", record_lock, one, 37, kind)  # F_OFD_SETLK
    call("F_GETLK", record_lock, one, fcntl.F_GETLK, fcntl.F_RDLCK)
    call("a lock of another open file", lambda: (record_lock(one, 37, fcntl.F_RDLCK), record_lock(two, 36, fcntl.F_WRLCK))[1])  # F_OFD_GETLK
    fcntl.flock(os.open("dir/small", os.O_RDONLY), fcntl.LOCK_EX)
    call("flock of another process", lambda: os.waitstatus_to_exitcode(os.system("flock --nonblock --shared dir/small true")))
    call("F_SETLEASE", fcntl.fcntl, two, fcntl.F_SETLEASE, fcntl.F_RDLCK)
    call("F_GETFL", lambda: oct(fcntl.fcntl(one, fcntl.F_GETFL)))
    call("F_SETFL O_NONBLOCK", fcntl.fcntl, one, fcntl.F_SETFL, os.O_NONBLOCK)
    call("F_NOTIFY", lambda: fcntl.fcntl(os.open("dir", os.O_RDONLY), fcntl.F_NOTIFY, fcntl.DN_ACCESS))


def ioctls():
    fd, folder = os.open("file", os.O_RDONLY), os.open("dir", os.O_RDONLY)
    for name, number in ("TCGETS", termios.TCGETS), ("FIONREAD", termios.FIONREAD), ("FIOCLEX", termios.FIOCLEX), ("BLKGETSIZE64", 0x80081272), \
            ("FS_IOC_GETFLAGS", 0x80086601), ("FS_IOC_SETFLAGS", 0x40086602), ("FITRIM", 0xC0185879), ("unknown", 0x12345678):
        for what, on in ("a file", fd), ("a folder", folder):
            call(f"ioctl {name} on {what}", lambda f=on, n=number: fcntl.ioctl(f, n, bytes(64)) and "done")


# ---- folders ----


def folders():
    call("names", lambda: sorted(map(repr, os.listdir("dir"))))
    call("names as bytes", lambda: sorted(map(repr, os.listdir(b"dir"))))
    call("names of an empty folder", os.listdir, "dir/sub/empty")
    call("many names", lambda: len(set(os.listdir("dir/sub"))))
    call("types", lambda: sorted((e.name, e.is_dir(follow_symlinks=False), e.is_file(follow_symlinks=False), e.is_symlink())
                                 for e in os.scandir(".")))
    call("listdir of a file", os.listdir, "file")
    call("listdir of a link to a folder", lambda: len(os.listdir("to-dir")))
    for path in "dir", "dir/sub", "dir/sub/empty":
        call(f"names of {path} whose inode number is not that of lstat", other_numbers, path)
    call("seek in a folder", seek_in_folder, "dir/sub")
    fd = os.open("dir", os.O_RDONLY)
    call("openat", lambda: os.read(os.open("small", os.O_RDONLY, dir_fd=fd), 100))
    call("openat above", lambda: os.read(os.open("../zero", os.O_RDONLY, dir_fd=fd), 100))
    call("openat at a file", lambda: os.open("x", os.O_RDONLY, dir_fd=os.open("file", os.O_RDONLY)))
    call("chdir", lambda: (os.chdir("dir/sub"), os.path.basename(os.getcwd()), os.chdir("../.."))[1])
    call("chdir to a file", os.chdir, "file")
    call("lseek to the end of a folder", lambda: os.lseek(fd, 0, os.SEEK_SET))
    call("fsync of a folder", os.fsync, fd)
    for name in "PC_LINK_MAX", "PC_NAME_MAX", "PC_PATH_MAX", "PC_PIPE_BUF", "PC_NO_TRUNC", "PC_CHOWN_RESTRICTED":
        call(f"pathconf {name}", os.pathconf, "file", name)
    call("statvfs", lambda: (lambda v: {"read-only": bool(v.f_flag & os.ST_RDONLY), "nosuid": bool(v.f_flag & os.ST_NOSUID),
                                        "nodev": bool(v.f_flag & os.ST_NODEV), "name": v.f_namemax, "free": v.f_bavail > v.f_blocks})
         (os.statvfs("file")))
    call("inotify", lambda: libc("inotify_add_watch", libc("inotify_init"), b"dir", 0x100) > 0)


def other_numbers(path):
    LIBC.opendir.restype = LIBC.readdir.restype = ctypes.c_void_p
    d, found = ctypes.c_void_p(LIBC.opendir(os.fsencode(path))), []
    while entry := LIBC.readdir(d):
        name = ctypes.string_at(entry + 19)
        if ctypes.c_uint64.from_address(entry).value != os.lstat(os.fsencode(path) + b"/" + name).st_ino:
            found.append(repr(name))
    LIBC.closedir(d)
    return found


def seek_in_folder(path):
    """Whether a position of a folder leads to the same name again."""
    LIBC.opendir.restype = LIBC.readdir.restype = ctypes.c_void_p
    LIBC.telldir.restype = ctypes.c_long
    name = lambda entry: ctypes.string_at(entry + 19)
    d = ctypes.c_void_p(LIBC.opendir(os.fsencode(path)))
    seen = []
    while True:
        place = LIBC.telldir(d)
        entry = LIBC.readdir(d)
        if not entry:
            break
        seen.append((place, name(entry)))
    same = 0
    for place, want in reversed(seen):
        LIBC.seekdir(d, ctypes.c_long(place))
        same += name(LIBC.readdir(d)) == want
    LIBC.closedir(d)
    return same


# ---- attributes ----


def extended():
    for path in "file", "dir", "link", "missing", "file/x":
        for name in "user.none", "security.none", "system.posix_acl_access", "system.posix_acl_default", "trusted.none", "none", "user.", "bad.none":
            call(f"getxattr {path} {name}", os.getxattr, path, name)
        call(f"listxattr {path}", os.listxattr, path)
        call(f"llistxattr {path}", os.listxattr, path, follow_symlinks=False)
        call(f"setxattr {path}", os.setxattr, path, "user.x", b"y")
        call(f"removexattr {path}", os.removexattr, path, "user.x")


# ---- writing ----


def writes():
    for path in "file", "dir", "link", "dangling", "missing", "missing/x", "file/x", "dir/new", "dir/" + NAME_256:
        word = word_for(path)
        call(f"mkdir {word}", os.mkdir, path)
        call(f"rmdir {word}", os.rmdir, path)
        call(f"unlink {word}", os.unlink, path)
        call(f"mkfifo {word}", os.mkfifo, path)
        call(f"symlink {word}", os.symlink, "x", path)
        call(f"link to {word}", os.link, "file", path)
        call(f"rename {word}", os.rename, path, "other")
        call(f"rename to {word}", os.rename, "zero", path)
        call(f"chmod {word}", os.chmod, path, 0o600)
        call(f"chown {word}", os.chown, path, 1, 1)
        call(f"utimes {word}", os.utime, path)
        call(f"truncate {word}", os.truncate, path, 0)


def runs():
    for path in "dir/program", "dir/small", "dir", "missing", "link":
        call(f"run {path}", run, path)


def run(path):
    pid = os.posix_spawn(path, [path], {}, file_actions=[(os.POSIX_SPAWN_OPEN, 1, "/dev/null", os.O_WRONLY, 0)])
    return os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])


def main():
    if len(sys.argv) > 1:  # whose calls they are; the interpreter may lie where only root comes
        os.setgroups([])
        os.setgid(int(sys.argv[1]))
        os.setuid(int(sys.argv[1]))
    signal.signal(signal.SIGIO, signal.SIG_IGN)  # of leases and F_NOTIFY
    for part in names, newer_names, opens, reads, direct, copies, maps, locks, ioctls, folders, extended, writes, runs:
        part()
    json.dump(RESULTS, sys.stdout, indent=1, sort_keys=True)


if __name__ == "__main__":
    main()
