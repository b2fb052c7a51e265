"""A disk of the cache that is a hundred times slower than the store: it costs the cache, not its readers."""

import concurrent.futures
import contextlib
import os
import pathlib

import pytest

from harness import s3_dataset, wait_for
from power import made_disk
from truth import Files, wait_for_true_accounts

MIB = 1 << 20
RATE = MIB  # bytes a second


@contextlib.contextmanager
def slowed(where, rate=RATE, waiting=8 * MIB):
    """The device below a mount takes and gives @rate, and @waiting bytes may wait in memory for it; None: as many as ever."""
    blkio = pathlib.Path("/sys/fs/cgroup/blkio")
    number = os.stat(where).st_dev
    device = f"{os.major(number)}:{os.minor(number)}"
    limits = [blkio / f"blkio.throttle.{way}_bps_device" for way in ("read", "write")]
    if not limits[0].exists():
        pytest.skip(f"no {limits[0]}: mount the blkio hierarchy of control groups of version 1 to try slow disks")
    bdi = pathlib.Path("/sys/class/bdi") / device
    if waiting:
        (bdi / "strict_limit").write_text("1")
        (bdi / "max_bytes").write_text(str(waiting))
    for limit in limits:
        limit.write_text(f"{device} {rate}")
    try:
        yield
    finally:  # a loop device keeps all this for its next user
        for limit in limits:
            limit.write_text(f"{device} 0")
        (bdi / "strict_limit").write_text("0")
        (bdi / "max_ratio").write_text("100")


@pytest.fixture
def disk(place):
    with made_disk(place / "disk.img", place / "disk", 600 * MIB) as where:
        yield where


@pytest.mark.parametrize("instance, count, sizes", [("LargeFiles", 8, (8 * MIB, 12 * MIB)), ("SmallFiles", 300, (MIB // 8, MIB // 4))],
                         indirect=["instance"], ids=["a file each", "packs"])
def test_a_disk_that_is_too_slow_for_its_readers_is_passed_by(disk, origin, instance, count, sizes):
    files = Files(origin.root / "bucket", count, sizes, 5)
    instance.start(s3_dataset(origin.endpoint), options=["--disk", f"{disk}:400Mi", "--memory", "16Mi"], disk=None)
    with slowed(disk):
        with concurrent.futures.ThreadPoolExecutor(4) as readers:
            list(readers.map(lambda name: files.check(instance.mount, name), files.names))
        assert instance.metric("larder_passed_by_bytes_total") > 0
    instance.cli("load", "data", check=0)
    wait_for_true_accounts(instance, [disk])


def test_a_fill_is_not_held_to_the_pace_of_the_disk(disk, origin, instance):
    """With whichever engine the machine has; it was so with io_uring."""
    Files(origin.root / "bucket", 1, (128 * MIB, 129 * MIB), 5)
    instance.start(s3_dataset(origin.endpoint), options=["--disk", f"{disk}:400Mi", "--memory", "64Mi"], disk=None)
    with slowed(disk, 32 * MIB, None):
        instance.cli("load", "data", check=0)
        assert instance.metric("larder_tier_write_behind_bytes") > 8 * MIB


def test_what_is_cached_is_read_while_a_fill_waits_for_the_disk(disk, origin, instance):
    files = Files(origin.root / "bucket", 1, (2 * MIB, 3 * MIB), 5)  # larger ones are read from the slow disk, with O_DIRECT
    origin.put("large", bytes(256 * MIB))
    instance.start(s3_dataset(origin.endpoint), options=["--disk", f"{disk}:400Mi", "--without=passthrough"], disk=None)
    instance.cli("load", f"data:/{files.names[0]}", check=0)
    files.check_all(instance.mount)
    with slowed(disk):  # the fill would take four minutes
        instance.cli("load", "data:/large", "--detach", check=0)
        wait_for("the fill to wait", lambda: instance.metric("larder_fetch_buffer_used_bytes") >= 16 * MIB)
        for _ in range(10):
            files.check_all(instance.mount)
        assert instance.json("stat", "data:/large")["cached_bytes"] < 64 * MIB
