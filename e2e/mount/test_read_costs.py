"""What reads of large files cost in disk bytes and memory, without passthrough and with volume.directReads."""
import concurrent.futures
import mmap
import os
import pathlib
import random
import signal
import subprocess
import sys

import pytest
from harness import random_bytes, s3_dataset, wait_for

SEED = int(os.environ.get("SEED", "1"))
MIB = 1 << 20
DIRECT = "  volume: {directReads: true}\n"


def start(origin, instance, size, options=(), extra=""):
    print("seed", SEED)
    data = random_bytes(size + 13, SEED)
    origin.put("large", data)
    instance.profile = None
    instance.start(s3_dataset(origin.endpoint, extra=extra), options)
    return data, instance.mount / "large"


def sealed_file(instance):
    return wait_for("the seal", lambda: list(instance.tier.glob("larder/objects/*/*.data")))[0]


def resident(path):
    return int(subprocess.check_output(["fincore", "--bytes", "--noheadings", "--output", "RES", path]))


def forget(path):
    with open(path, "rb") as f:
        os.fsync(f.fileno())
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def mapped(path):
    with open(path, "rb") as f, mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as m:
        return b"".join(m[at:at + 4096] for at in range(0, len(m), 4096))


@pytest.mark.parametrize("extra", ["", "  write: {mode: WriteThrough}\n"], ids=["read-only", "writable"])
def test_without_passthrough_a_read_costs_its_own_size_and_is_in_memory_once(origin, instance, extra):
    def disk_bytes():
        return int(pathlib.Path(f"/proc/{instance.worker_pid()}/io").read_text().partition("read_bytes:")[2].split()[0])

    data, path = start(origin, instance, 16 * MIB, ["--without", "passthrough"], extra)
    instance.cli("load", "data", check=0)
    forget(sealed_file(instance))
    before = disk_bytes()
    for at in random.Random(SEED).sample(range(0, len(data), 4096), 50):
        with open(path, "rb", buffering=0) as f:
            assert os.pread(f.fileno(), 4096, at) == data[at:at + 4096]
    assert disk_bytes() - before <= 4 * 50 * 4096
    is_right = mapped(path) == data
    assert is_right and resident(sealed_file(instance)) <= len(data) // 4


def test_without_passthrough_pages_move_to_the_mount_and_whole_blocks_are_verified(origin, instance):
    data, path = start(origin, instance, 16 * MIB, ["--without", "passthrough"])
    instance.cli("load", "data", check=0)
    with open(sealed_file(instance), "r+b", buffering=0) as copy:
        os.fsync(copy.fileno())
        copy.read()
        is_right = path.read_bytes() == data
        assert is_right and resident(copy.name) <= len(data) // 2
        os.pwrite(copy.fileno(), b"rot", 9 * MIB + 5)
    forget(copy.name)
    fd, buffer = os.open(path, os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, MIB)
    os.preadv(fd, [buffer], 9 * MIB)
    os.close(fd)
    assert buffer[:100] == data[9 * MIB:9 * MIB + 100]


def test_direct_reads_leave_no_pages_can_be_mapped_and_survive_the_worker(origin, instance):
    data, path = start(origin, instance, 64 * MIB, extra=DIRECT)
    with open(path, "rb", buffering=0) as f, concurrent.futures.ThreadPoolExecutor(1) as pool:
        assert os.pread(f.fileno(), 100, 7) == data[7:107]
        assert path.stat().st_blksize == MIB
        if tuple(map(int, os.uname().release.split(".")[:2])) >= (6, 7):
            assert resident(path) == 0
        with mmap.mmap(f.fileno(), 0, prot=mmap.PROT_READ) as m:
            assert m[-100:] == data[-100:]
        origin.fault(match="GET bucket/large", status=503)
        reading = pool.submit(lambda: f.readall() == data)
        wait_for("the read to wait", lambda: instance.metric("larder_dataset_retries_total"))
        instance.kill_worker()
        origin.heal()
        assert reading.result()
        sealed_file(instance)
        is_right = path.read_bytes() == data
        assert is_right and os.pread(f.fileno(), 100, MIB) == data[MIB:MIB + 100]


def test_only_a_fatal_signal_ends_a_direct_read(origin, instance):
    def retries():
        return instance.metric("larder_dataset_retries_total")

    _, path = start(origin, instance, 64 * MIB, extra=DIRECT)
    origin.fault(match="GET bucket/large", status=503)
    program = ("import ctypes, os, signal, sys; signal.signal(signal.SIGUSR1, print); "
               "ctypes.CDLL(None).read(os.open(sys.argv[1], os.O_RDONLY), ctypes.create_string_buffer(9), 9)")
    reader = subprocess.Popen([sys.executable, "-c", program, path])
    before = wait_for("the read to wait", retries)
    reader.send_signal(signal.SIGUSR1)
    wait_for("it to wait on", lambda: retries() >= before + 2)
    reader.kill()
    assert reader.wait(30) == -signal.SIGKILL


def test_an_edit_does_not_upload_corrupt_cached_bytes_of_its_block(origin, instance):
    data, path = start(origin, instance, 2 * MIB, extra="  write: {mode: WriteThrough}\n")
    instance.cli("load", "data", check=0)
    with open(sealed_file(instance), "r+b", buffering=0) as copy:
        os.pwrite(copy.fileno(), b"rot", 100_000)
    fd = os.open(path, os.O_WRONLY)
    os.write(fd, b"edit")
    os.close(fd)
    is_right = origin.request("GET", "/bucket/large") == b"edit" + data[4:]
    assert is_right


def test_the_start_of_the_next_shard_is_fetched_after_two_were_scanned_in_order(origin, instance):
    def fetched():
        return instance.metric("larder_fetched_bytes_total")

    data = random_bytes(32 * MIB, SEED)
    for shard in "abc":
        origin.put(shard, shard.encode() + data[1:])
        origin.put(f"{shard}.index", b"")
    instance.start(s3_dataset(origin.endpoint))
    assert len((instance.mount / "a").read_bytes()) == fetched()
    (instance.mount / "b").read_bytes()
    wait_for("a quarter of the third shard", fetched, holds=lambda count: count == 72 * MIB)
    is_right = (instance.mount / "c").read_bytes() == b"c" + data[1:]
    assert is_right
