"""Direct and asynchronous I/O on a writable mount: reads run in parallel, and writes keep their order."""
import contextlib
import mmap
import os
import subprocess

import pytest

from harness import random_bytes, wait_for
from syscalls import AsyncIO
from writable import MIB, Cluster, flush, writable

pytestmark = pytest.mark.long


def aligned(data):
    buffer = mmap.mmap(-1, len(data))
    buffer.write(data)
    return buffer


@contextlib.contextmanager
def opened(path, flags):
    fd = os.open(path, flags)
    try:
        with contextlib.closing(AsyncIO(16)) as calls:
            yield fd, calls
    finally:
        os.close(fd)


def test_asynchronous_reads_wait_for_the_store_together(origin, instance):
    data = random_bytes(MIB + 1, 1) * 64
    origin.put("large", data)
    path = instance.start(writable(origin)).mount / "large"
    offsets, buffers = [n * 8 * MIB + MIB for n in (5, 2, 7, 0, 3, 6)], [mmap.mmap(-1, 4096) for _ in range(6)]
    with opened(path, os.O_RDONLY | os.O_DIRECT) as (fd, calls):
        instance.await_store_probe()
        origin.reset()
        origin.fault(match="GET", delay_ms=2000)
        for buffer, offset in zip(buffers, offsets, strict=True):
            calls.submit(AsyncIO.READ, fd, buffer, offset)
        wait_for("the requests of all reads at once", lambda: origin.stats()["inflight_max"] >= len(offsets))
        assert calls.results(len(offsets)) == [4096] * len(offsets)
    assert [buffer[:] for buffer in buffers] == [data[offset:offset + 4096] for offset in offsets]


def test_a_direct_reader_can_be_killed_while_the_store_is_down(origin, instance):
    origin.put("large", bytes(4 * MIB))
    path = instance.start(writable(origin)).mount / "large"
    path.stat()
    instance.await_store_probe()
    origin.fault(match="GET", status=503)
    with subprocess.Popen(["dd", f"if={path}", "of=/dev/null", "iflag=direct", "bs=2M"]) as reader:
        try:
            wait_for("a failed request", lambda: origin.stats()["by_status"].get("503"))
            reader.kill()
            assert reader.wait(60) == -9
        finally:
            origin.heal()


def test_the_pieces_of_asynchronous_writes_land_in_their_places(origin, instance):
    path = instance.start(writable(origin)).mount / "file"
    first, second = random_bytes(12 * MIB, 1), [random_bytes(3 * MIB, seed) for seed in range(2, 6)]
    with opened(path, os.O_RDWR | os.O_CREAT | os.O_DIRECT) as (fd, calls):
        calls.submit(AsyncIO.WRITE, fd, buffer := aligned(first), 0)
        assert calls.results(1) == [len(buffer)]
        buffers = [aligned(data) for data in second]
        for i in (2, 0, 3):
            calls.submit(AsyncIO.WRITE, fd, buffers[i], i * 3 * MIB)
        assert calls.results(3) == [3 * MIB] * 3
    flush(instance)
    is_right = (origin.root / "bucket/file").read_bytes() == second[0] + first[3 * MIB:6 * MIB] + second[2] + second[3]
    assert is_right


def test_asynchronous_appends_of_two_nodes_keep_their_order(folder):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(folder, stack, mode="Scratch")
        paths, expected = [node.mount / "log" for node in cluster.nodes], b""
        paths[0].touch()
        writers = [stack.enter_context(opened(path, os.O_WRONLY | os.O_APPEND | direct))
                   for path, direct in zip(paths, (os.O_DIRECT, 0), strict=True)]
        for seed, node in enumerate((0, 0, 1, 0, 1, 1)):
            (fd, calls), data = writers[node], random_bytes(6 * MIB, seed)
            calls.submit(AsyncIO.WRITE, fd, buffer := aligned(data), 0)
            assert calls.results(1) == [len(buffer)]
            os.fsync(fd)
            expected += data
        are_right = [path.read_bytes() == expected for path in paths]
        assert are_right == [True, True]
