"""Disks of the cache that fail or become read-only under it: an ext4 on a loop device, whose image lies on another one."""

import errno
import os
import signal
import subprocess

import pytest

from harness import both_profiles, random_bytes, s3_dataset, wait_for
from power import made_disk, shut_down
from truth import Files, crowd, packs_of, wait_for_true_accounts

FILES, SIZE = 6, 3 << 20


@pytest.fixture
def below(folder):
    """The file system on which the image of the disk lies: shut down, it makes the disk a device that gives errors."""
    with made_disk(folder / "below.img", folder / "below", 160 << 20) as where:
        yield where


@pytest.fixture
def disk(folder, below):
    """An ext4 of 96 MiB."""
    with made_disk(below / "disk.img", folder / "disk", 96 << 20) as where:
        yield where


def make_read_only(where):
    """As ext4 does itself when it finds itself damaged."""
    device = subprocess.run(["findmnt", "-no", "SOURCE", where], check=True, capture_output=True, text=True).stdout.strip()
    with open(f"/sys/fs/ext4/{os.path.basename(device)}/trigger_fs_error", "w") as f:
        f.write("test")


def forget_pages(where):
    """What is read next comes from the disk."""
    subprocess.run(["sync", "-f", where], check=True)
    for base, _, names in os.walk(where):
        for name in names:
            fd = os.open(os.path.join(base, name), os.O_RDONLY)
            os.posix_fadvise(fd, 0, 0, os.POSIX_FADV_DONTNEED)
            os.close(fd)


@pytest.fixture
def loaded(origin, instance, disk):
    """An instance whose first tier is the disk, which holds everything; behind it is a second one."""
    for i in range(FILES):
        origin.put(f"f{i}", random_bytes(SIZE, i))
    instance.start(s3_dataset(origin.endpoint), options=["--disk", f"{disk}:80Mi", "--disk", f"{instance.tier}:1Gi"], disk=None)
    instance.cli("load", "data", check=0)
    assert tier(instance)["objects"] == FILES
    return instance


def read_all(instance):
    for i in range(FILES):
        assert (instance.mount / f"f{i}").read_bytes() == random_bytes(SIZE, i), i


def disk_free(where):
    """Bytes for who is not root."""
    fs = os.statvfs(where)
    return fs.f_bavail * fs.f_frsize


def tier(instance, number=0):
    return instance.json("status")["tiers"][number]


def test_a_disk_that_gives_errors_costs_itself_alone(loaded, disk, below):
    worker = loaded.worker_pid()
    forget_pages(disk)
    shut_down(below)
    wait_for("the disk to be dropped", lambda: tier(loaded)["failed"])
    read_all(loaded)
    assert loaded.worker_pid() == worker
    assert tier(loaded)["objects"] == 0 and tier(loaded, 1)["objects"] == FILES
    assert "FAILED and taken offline" in loaded.cli("status", check=0).stdout
    assert loaded.metric("larder_tier_failed", tier=str(disk)) == 1
    os.kill(worker, signal.SIGKILL)
    read_all(loaded)
    os.kill(loaded.supervisor_pid(), signal.SIGKILL)
    read_all(loaded)
    wait_for("the node to answer", lambda: loaded.cli("status").returncode == 0)
    assert (loaded.folder / "up.log").read_text().count("a cache tier failed") == 3  # once a process


@both_profiles
@pytest.mark.parametrize("fault", ["errors", "read-only", "full"])
def test_no_read_that_the_node_answers_fails_with_its_disk(origin, instance, disk, below, fault):
    # More than the tier holds, so it is read and written all the time. Smaller files would be packed in both profiles.
    files = Files(origin.root / "bucket", 200, (4 << 10, 250 << 10), 7)
    instance.start(s3_dataset(origin.endpoint), options=["--disk", f"{disk}:16Mi", "--without=passthrough"], disk=None)
    with crowd(7) as readers:
        for _ in range(4):
            readers.add(lambda rng: files.check(instance.mount, rng.choice(files.names)))
        readers.wait_for_turns(50)
        wait_for("objects on the disk", lambda: tier(instance)["objects"])
        assert bool(packs_of(disk)) == (instance.profile == "SmallFiles")
        if fault == "errors":
            shut_down(below)
        elif fault == "read-only":
            make_read_only(disk)
        else:
            with pytest.raises(OSError, match="No space left"):
                (disk / "others").write_bytes(bytes(96 << 20))
        wait_for("the node to know", lambda: fault == "full" or tier(instance)["failed"] or tier(instance)["read_only"])
        readers.wait_for_turns(400)
    files.check_all(instance.mount)
    assert instance.json("status")["node"]["worker_restarts"] == 0


def test_who_has_a_file_open_on_a_failed_disk_opens_it_again(loaded, disk, below):
    """The kernel reads the disk itself, and has no way to be told of another one."""
    with open(loaded.mount / "f0", "rb", buffering=0) as f:
        assert loaded.metric("larder_opens_total", mode="passthrough") == 1
        forget_pages(disk)
        shut_down(below)
        with pytest.raises(OSError) as e:
            f.read(SIZE)
        assert e.value.errno == errno.EIO
        wait_for("the disk to be dropped", lambda: tier(loaded)["failed"])
        assert (loaded.mount / "f0").read_bytes() == random_bytes(SIZE, 0)


def test_a_disk_that_becomes_read_only_or_is_unmounted_serves_what_it_has(loaded, origin, disk):
    subprocess.run(["umount", "-l", disk], check=True)  # we have it open
    before = origin.stats()["bytes"]
    read_all(loaded)
    subprocess.run(["mount", "-o", "loop", disk.parent / "below/disk.img", disk], check=True)
    make_read_only(disk)
    origin.put("new", random_bytes(SIZE, 9))
    loaded.cli("sync", "data", check=0)
    wait_for("the new file", lambda: (loaded.mount / "new").exists())
    assert (loaded.mount / "new").read_bytes() == random_bytes(SIZE, 9)
    wait_for("the disk to be known as read-only", lambda: tier(loaded)["read_only"])
    read_all(loaded)
    assert origin.stats()["bytes"] < before + 2 * SIZE
    assert "became read-only" in loaded.cli("status", check=0).stdout


def test_a_disk_that_is_full_before_its_limit_fails_no_read(origin, instance, disk):
    """Somebody else has its room; later it is free again."""
    for i in range(FILES):
        origin.put(f"f{i}", random_bytes(SIZE, i))
    instance.start(s3_dataset(origin.endpoint), options=["--disk", f"{disk}:1Gi"], disk=None)
    (disk / "others").write_bytes(bytes(disk_free(disk) - 2 * SIZE))
    read_all(instance)
    read_all(instance)
    assert not tier(instance)["failed"] and not tier(instance)["read_only"]
    assert tier(instance)["objects"] < FILES
    (disk / "others").unlink()
    instance.cli("load", "data", check=0)
    assert tier(instance)["objects"] == FILES
    read_all(instance)
    wait_for_true_accounts(instance, [disk])
