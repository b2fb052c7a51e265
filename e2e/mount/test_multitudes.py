"""Many of everything: mounts, files in a folder, names that are asked for and forgotten, steps to a file."""

import contextlib
import errno
import json
import os
import pathlib
import signal
import subprocess

import pytest

from harness import Origin, build_dir, file_dataset, leftovers, pids_of, s3_dataset, wait_for

MOUNTS = int(os.environ.get("LARDER_MOUNTS", "40"))
ENTRIES = int(os.environ.get("LARDER_ENTRIES", "1000000"))
LOOKUPS = int(os.environ.get("LARDER_LOOKUPS", "50000"))
STORMS = 5  # the lookups are of a fifth as many names, each time forgotten
MIB = 1 << 20
NAMES_MEMORY = 384 * MIB  # of a worker, however many names were looked up: its node table is full at 4 M


def own_memory(instance):
    """Bytes that belong to the programs of an instance and to nothing else, by name."""
    found = {}
    for name in ("worker", "supervisor", "mounter"):
        pid = instance.worker_pid() if name == "worker" else int((instance.run / f"{name.replace('supervisor', 'node')}.pid").read_text())
        status = pathlib.Path(f"/proc/{pid}/status").read_text()
        found[name] = sum(int(status.split(f"Rss{kind}:")[1].split()[0]) << 10 for kind in ("Anon", "Shmem"))
    return found


def names(mode, folder):
    done = subprocess.run([build_dir() / "bench/larder-names", mode, folder], capture_output=True, text=True, timeout=7200, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


@pytest.fixture(name="crowded")
def start_with_many_files(folder, instance, request):
    """A folder with so many files."""
    (folder / "s3").mkdir()
    origin = Origin(folder / "s3", "--synthetic", f"bucket/many/f:4Kx{request.param}")
    instance.start(s3_dataset(origin.endpoint), timeout=600)
    yield instance
    origin.stop()
    instance.end()
    wait_for("the kernel to free millions of inodes, in the mounter's call that unmounts", lambda: not leftovers(instance), 600)


def many_datasets(folder):
    wanted = {}
    for i in range(MOUNTS):
        source = folder / f"src/{i}"
        source.mkdir(parents=True)
        (source / "who").write_text(str(i))
        wanted[f"data{i}"] = file_dataset(source, name=f"data{i}")
    return wanted


def test_down_takes_seconds_for_each_mount_that_another_namespace_has_a_copy_of(folder, instance):
    instance.start("---\n".join(many_datasets(folder).values()), timeout=300)
    with subprocess.Popen(["unshare", "--mount", "sh", "-c", "echo; read -r _"], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as other:
        other.stdout.readline()
        instance.up_process.terminate()
        assert instance.up_process.wait(MOUNTS) == 0  # it took twice as long
    assert leftovers(instance) == []


def test_up_takes_seconds_for_each_mount_when_all_its_programs_are_ended_with_it(folder, instance):
    """As a service manager ends them."""
    instance.start("---\n".join(many_datasets(folder).values()), timeout=300)
    pids = pids_of(instance)
    for number in signal.SIGSTOP, signal.SIGTERM, signal.SIGCONT:
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):  # the worker goes with its supervisor
                os.kill(pid, number)
    instance.up_process.wait(MOUNTS)
    assert leftovers(instance) == []


def test_as_many_mounts_as_there_are_datasets_come_and_go_at_once(folder, instance):
    wanted = many_datasets(folder)
    for _ in range(int(os.environ.get("LARDER_MOUNT_ROUNDS", "1"))):
        instance.start("---\n".join(wanted.values()), timeout=300)
        assert sorted(os.listdir(instance.mount)) == sorted(wanted)
        for i in range(MOUNTS):
            assert (instance.mount / f"data{i}/who").read_text() == str(i)
        instance.kill_worker()  # the next one serves them all
        for i in range(MOUNTS):
            assert os.listdir(instance.mount / f"data{i}") == ["who"]
        instance.down()
        assert instance.up_process.wait(60) == 0
        instance.log.close()
        assert leftovers(instance) == []


@pytest.mark.parametrize("crowded", [ENTRIES], indirect=True)
def test_a_folder_of_a_million_files_is_listed_in_order_and_each_of_them_is_there(crowded):
    many = crowded.mount / "many"
    with os.scandir(many) as found:
        wrong = [entry.name for i, entry in enumerate(found) if entry.name != f"f-{i:07d}"]
    assert wrong == []
    for i in range(0, ENTRIES, ENTRIES // 1000):
        assert (many / f"f-{i:07d}").stat().st_size == 4096
    assert not (many / f"f-{ENTRIES:07d}").exists()
    listed = names("list", many)
    assert (listed["entries"], listed["bytes"]) == (ENTRIES, ENTRIES * 4096)
    print(f"{ENTRIES} entries listed with their sizes in {listed['seconds']:.1f} s; own memory {own_memory(crowded)}")
    assert own_memory(crowded)["worker"] <= NAMES_MEMORY
    with open(many / f"f-{ENTRIES - 1:07d}", "rb") as last:
        assert len(last.read()) == 4096


def forget_names():
    pathlib.Path("/proc/sys/vm/drop_caches").write_text("2")


@pytest.mark.parametrize("crowded", [LOOKUPS // STORMS], indirect=True)
def test_names_that_are_looked_up_and_forgotten_leave_nothing_in_memory(crowded):
    sizes = []
    for _ in range(STORMS):
        found = names("stat", crowded.mount / "many")
        assert found["entries"] * 4096 == found["bytes"]
        for i in range(found["entries"]):
            assert not os.access(crowded.mount / f"none-{len(sizes)}-{i}", os.F_OK)
        wait_for("the nodes to be given up", lambda: forget_names() or crowded.metric("larder_mount_nodes") < 10, 600)
        sizes.append(own_memory(crowded))
    print(f"{2 * LOOKUPS} lookups; own memory after the first fifth {sizes[0]}, after the last {sizes[-1]}")
    for name, size in sizes[-1].items():
        assert size <= sizes[0][name] + 8 * MIB, name


def test_a_worker_that_is_killed_while_the_kernel_forgets_many_names_knows_those_that_stay(folder, instance):
    (folder / "s3").mkdir()
    origin = Origin(folder / "s3", "--synthetic", "bucket/many/f:4Kx20000")
    try:
        instance.start(s3_dataset(origin.endpoint))
        many = instance.mount / "many"
        with open(many / "f-0000007", "rb", buffering=0) as held:
            first = held.read(100)
            for _ in range(3):
                assert names("list", many)["entries"] == 20000
                forget_names()  # the kernel has put the words into its queue, and the worker is at them
                instance.kill_worker()
                os.posix_fadvise(held.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                held.seek(0)
                assert held.read(100) == first
        assert names("stat", many)["bytes"] == 20000 * 4096
    finally:
        origin.stop()


def make_path(top, steps):
    """Folders inside each other, deeper than a path can say; the innermost, open."""
    where = os.open(top, os.O_RDONLY)
    for step in steps:
        os.mkdir(step, dir_fd=where)
        below = os.open(step, os.O_RDONLY, dir_fd=where)
        os.close(where)
        where = below
    return where


def make_file(where, name):
    with os.fdopen(os.open(name, os.O_CREAT | os.O_WRONLY, 0o644, dir_fd=where), "w") as f:
        f.write(name)


def test_paths_as_long_as_the_kernel_takes_them(folder, instance):
    """The longest of a mount: 4,096 bytes with the end of its name. The longest of a dataset: as many below the mount, reached in two steps."""
    source = folder / "src"
    source.mkdir()
    steps = ["d" * 255] * 15
    name = "f" * (4095 - len("/".join([str(instance.mount), *steps])) - 1)
    assert 0 < len(name) < 256
    where = make_path(source, steps)
    for one in name, "g" * 255, "h":  # the second and the folder's path are 4,095 bytes
        make_file(where, one)
    os.mkdir("i" * 255, dir_fd=where)
    below = os.open("i" * 255, os.O_RDONLY, dir_fd=where)
    make_file(below, "left out")
    os.close(below)
    os.close(where)
    instance.start(file_dataset(source))
    inside = "/".join([str(instance.mount), *steps])
    assert len(f"{inside}/{name}") == 4095
    with open(f"{inside}/{name}", encoding="ascii") as f:
        assert f.read() == name
    with pytest.raises(OSError) as caught:
        os.stat(f"{inside}/{'g' * 255}")
    assert caught.value.errno == errno.ENAMETOOLONG
    where = os.open(inside, os.O_RDONLY)
    try:
        with os.fdopen(os.open("g" * 255, os.O_RDONLY, dir_fd=where)) as f:
            assert f.read() == "g" * 255
        assert sorted(os.listdir(where)) == sorted([name, "g" * 255, "h", "i" * 255])
    finally:
        os.close(where)
    assert "were left out" in instance.cli("status", check=0).stdout  # the one below the longest folder
