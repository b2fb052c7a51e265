"""What programs see: hundreds of calls made on an ext4 and on a mount of the same tree, and real programs that read both."""

import contextlib
import fnmatch
import json
import os
import pathlib
import re
import shutil
import sqlite3
import subprocess
import sys

import numpy
import pytest

import posix_calls
from harness import WITHOUT, both_profiles, file_dataset, random_bytes, s3_dataset, wait_for
from power import made_disk

SUPPORT = pathlib.Path(__file__).resolve().parents[1] / "support"
IMAGE_BYTES = 64 << 20


@contextlib.contextmanager
def read_only_ext4(folder, source):
    """A copy of @source on an ext4 of its own, mounted as ours are."""
    with made_disk(folder / "ext4.img", folder / "ext4", IMAGE_BYTES) as where:
        (where / "lost+found").rmdir()
        subprocess.run(["cp", "-a", f"{source}/.", where], check=True)
        subprocess.run(["mount", "-o", "remount,ro,nosuid,nodev", where], check=True)
        yield where


def written_differences():
    """Patterns of calls from the table in docs/posix.md."""
    rows = [line.split("|")[1] for line in (SUPPORT.parents[1] / "docs/posix.md").read_text().splitlines() if line.startswith("| `")]
    assert 0 < len(rows) <= 15
    return [pattern for row in rows for pattern in re.findall("`([^`]+)`", row)]


def outcomes(where, scratch, user):
    scratch.mkdir(mode=0o777)
    scratch.chmod(0o777)
    done = subprocess.run([sys.executable, SUPPORT / "posix_calls.py", str(user)], cwd=where, capture_output=True, text=True, timeout=120,
                          check=False, env={**os.environ, "SCRATCH": str(scratch)})
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@both_profiles
@pytest.mark.parametrize("user", [0, 65534], ids=["root", "nobody"])
def test_a_program_can_hardly_tell_a_mount_from_a_local_read_only_file_system(folder, instance, user):
    source = folder / "src"
    source.mkdir()
    posix_calls.make_tree(source)
    instance.start(file_dataset(source).replace("}}", ", symlinks: Keep}}"))
    with read_only_ext4(folder, source) as local:
        want, got = outcomes(local, folder / "one", user), outcomes(instance.mount, folder / "two", user)
    instance.cli("load", "data", check=0)
    complete = outcomes(instance.mount, folder / "three", user)
    assert instance.metric("larder_opens_total", mode="passthrough") > 0 or instance.profile == "SmallFiles" or "passthrough" in WITHOUT
    assert len(want) > 600 and want.keys() == got.keys() == complete.keys()
    differences = {name: (want[name], got[name], complete[name]) for name in want if not want[name] == got[name] == complete[name]}
    patterns = written_differences()
    escaped = {pattern: pattern.replace("[", "[[]") for pattern in patterns}
    known = lambda name: any(fnmatch.fnmatchcase(name, p) for p in escaped.values())
    assert not {name: both for name, both in differences.items() if not known(name)}
    # Others may not ask for all, and what is passed through differs less.
    if user == 0 and instance.profile == "SmallFiles" and "no-open" not in WITHOUT:
        assert not [p for p in patterns if not any(fnmatch.fnmatchcase(name, escaped[p]) for name in differences)], "not needed any more"


@both_profiles
def test_files_are_read_by_the_owner_and_the_group_of_their_dataset_alone(origin, instance):
    origin.put("a", b"a")
    instance.start(s3_dataset(origin.endpoint, extra='  access: {uid: 1234, gid: 5678, mode: "0440"}\n'))
    shown = [(st.st_uid, st.st_gid, st.st_mode & 0o7777) for st in map(os.stat, (instance.mount, instance.mount / "a"))]
    assert shown == [(1234, 5678, 0o550), (1234, 5678, 0o440)]

    def cat(user, group):
        return subprocess.run(["cat", instance.mount / "a"], user=user, group=group, extra_groups=[], capture_output=True, timeout=60,
                              check=False, env={**os.environ, "LC_ALL": "C"})
    assert cat(1234, 1).stdout == cat(1, 5678).stdout == b"a"
    assert b"Permission denied" in cat(1, 1).stderr


def test_programs_of_a_mount_run_unless_its_dataset_says_noexec(folder, instance):
    program = folder / "src/program"
    program.parent.mkdir()
    program.write_text("#!/bin/sh\n")
    program.chmod(0o755)
    access = '  access: {mode: "0555"}\n'
    instance.start(file_dataset(program.parent, extra=access) + "---\n" +
                   file_dataset(program.parent, name="inert", extra=access + "  volume: {noexec: true}\n"))
    assert subprocess.run([instance.mount / "data/program"], timeout=10, check=False).returncode == 0
    with pytest.raises(PermissionError):
        subprocess.run([instance.mount / "inert/program"], timeout=10, check=False)
    assert instance.mount.joinpath("inert/program").read_text() == "#!/bin/sh\n"


def test_what_is_known_of_a_file_is_in_its_attributes(origin, instance):
    (origin.root / "bucket").mkdir()
    (origin.root / "bucket/a").write_bytes(random_bytes(200_000, 1))
    (origin.root / "bucket/zero").write_bytes(b"")
    instance.start(s3_dataset(origin.endpoint))
    attribute = lambda name, path="a": os.getxattr(instance.mount / path, f"user.larder.{name}")
    stat = instance.json("stat", "data:/a")
    assert attribute("etag").decode() == stat["validator"]
    assert (attribute("key"), attribute("version"), attribute("source")) == (b"a", b"1", b"0")
    assert (attribute("cached"), attribute("cached", "zero")) == (b"0", b"0")
    with pytest.raises(OSError, match="No data available"):
        attribute("tier")
    (instance.mount / "a").read_bytes()
    wait_for("the file is on a tier", lambda: instance.json("stat", "data:/a")["cache_state"] == "complete")
    assert attribute("cached") == b"200000"
    assert attribute("tier").decode() == instance.json("stat", "data:/a")["tier"]
    assert os.listxattr(instance.mount / "a") == []  # nothing that a copy should keep
    whole = os.statvfs(instance.mount)
    assert (whole.f_blocks * whole.f_frsize, whole.f_files, whole.f_bavail) == (49 * 4096, 3, 0)  # 200,000 bytes; a folder, two files


def output(*command, **named):
    return subprocess.run([str(word) for word in command], capture_output=True, check=True, timeout=120, **named).stdout


def make_repository(where):
    """A bare repository with a few commits; returns its log."""
    work = where.parent / "work"
    git = ["git", "-c", "user.name=a", "-c", "user.email=a@b", "-c", "init.defaultBranch=main", "-C", work]
    work.mkdir()
    output(*git, "init", "-q")
    for i in range(5):
        (work / f"file-{i}").write_bytes(random_bytes(30_000, i))
        output(*git, "add", "-A")
        output(*git, "commit", "-q", "-m", f"change {i}")
    output("git", "clone", "-q", "--bare", work, where)
    log = output(*git, "log", "--stat")
    shutil.rmtree(work)
    return log


def rows(path):
    with contextlib.closing(sqlite3.connect(f"file:{path}?mode=ro", uri=True)) as db:
        assert db.execute("pragma integrity_check").fetchone() == ("ok",)
        return db.execute("select * from t order by text").fetchall()


@both_profiles
def test_real_programs_read_a_mount_as_they_read_a_folder(folder, instance):
    source = folder / "src"
    source.mkdir()
    log = make_repository(source / "repository.git")
    with sqlite3.connect(source / "rows.db") as db:
        db.execute("create table t (n integer primary key, text)")
        db.executemany("insert into t values (?, ?)", ((i, f"row {i}" * 20) for i in range(5000)))
    db.close()
    shutil.copy("/bin/true", source / "true")
    shutil.copy("/usr/bin/git", source / "git")  # large enough to be passed through
    (source / "numbers").write_bytes(random_bytes(3_000_000, 9))
    instance.start(file_dataset(source))
    mount = instance.mount

    safe = {**os.environ, "GIT_CONFIG_COUNT": "1", "GIT_CONFIG_KEY_0": "safe.directory", "GIT_CONFIG_VALUE_0": "*"}
    assert output("git", "-C", mount / "repository.git", "log", "--stat", env=safe) == log
    output("git", "-C", mount / "repository.git", "fsck", "--full", env=safe)
    output("git", "clone", "-q", f"file://{mount}/repository.git", folder / "clone", env=safe)
    assert len(list((folder / "clone").glob("file-*"))) == 5

    assert rows(mount / "rows.db") == rows(source / "rows.db")

    assert output("rsync", "-rn", "--checksum", "--itemize-changes", "--delete", f"{source}/", f"{mount}/") == b""
    output("cp", "-a", mount, folder / "copied")
    output("diff", "-r", source, folder / "copied")
    output("diff", "-r", source, mount)
    names = ["tar", "--sort=name", "--owner=0", "--group=0", "--mode=444", "--mtime=@0", "-c", "."]
    assert output(*names, cwd=mount) == output(*names, cwd=source)
    found = [sorted(output("find", ".", "-type", "f", "-printf", r"%p %s %Ts\n", cwd=where).splitlines()) for where in (mount, source)]
    assert found[0] == found[1] != []

    output(mount / "true")
    for _ in ("cold", "complete"):
        assert output(mount / "git", "--version") == output("git", "--version")
        instance.cli("load", "data:/git", check=0)
    loader = ("import hashlib, mmap, multiprocessing, sys\n"
              "def part(i):\n"
              "    with open(sys.argv[1], 'rb') as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as m:\n"
              "        return hashlib.sha256(m[i * 375000:(i + 1) * 375000]).hexdigest()\n"
              "with multiprocessing.get_context('fork').Pool(8) as pool:\n"
              "    print(pool.map(part, range(8)))\n")
    assert output(sys.executable, "-c", loader, mount / "numbers") == output(sys.executable, "-c", loader, source / "numbers")
    assert numpy.array_equal(*(numpy.memmap(where / "numbers", "u4", "r")[::997] for where in (mount, source)))
