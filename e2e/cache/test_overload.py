"""A source's timeout measures the store alone: stalled peers and a stalled worker delay a read, but do not fail it."""
import concurrent.futures
import contextlib
import os
import pathlib
import signal
import time

import pytest

import peer_cluster
from harness import build_dir, random_bytes, s3_dataset, wait_for

KIB = 1 << 10


def read_direct(path):
    """Without the page cache, whose second try would hide an error."""
    with open(path, "rb", buffering=0, opener=lambda name, flags: os.open(name, flags | os.O_DIRECT)) as f:
        return f.read(64 * KIB)


def test_a_read_outlasts_peers_that_stall_for_longer_than_its_timeout(folder, instance):
    files = {f"f{i}": random_bytes(4 * KIB, i) for i in range(24)}
    options = ["--without", "hedging", "--peer-timeout", "20"]  # so the stalled node looks alive, like an overloaded one
    with peer_cluster.cluster(build_dir(), folder, instance.name, 2, "64Mi", options) as c:
        for name, data in files.items():
            (c.bucket / name).write_bytes(data)
        c.start_store()
        c.serve(sources=[{"mountPath": "/", "anonymous": True, "timeout": "1s",
                          "s3": {"bucket": "bucket", "endpoint": c.endpoint, "region": "us-east-1"}}])
        reader, stalled = c.nodes[0], c.nodes[1].worker()
        os.kill(stalled, signal.SIGSTOP)
        try:
            with concurrent.futures.ThreadPoolExecutor(len(files)) as pool:
                assert list(pool.map(read_direct, (reader.mount / name for name in files))) == list(files.values())
        finally:
            os.kill(stalled, signal.SIGCONT)


def is_asleep(pid):
    """Whether no thread is runnable or stopped."""
    states = set()
    for stat in pathlib.Path(f"/proc/{pid}/task").glob("*/stat"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            states.add(stat.read_text().rpartition(") ")[2][0])
    return not states & {"R", "T"}


def read_during_stall(origin, instance, is_waiting, pause):
    """Reads "file", and stalls the worker for @pause seconds while that waits for the store."""
    worker, store = instance.worker_pid(), origin.process.pid
    os.kill(store, signal.SIGSTOP)  # holds the response back until the worker has stalled
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        try:
            read = pool.submit(read_direct, instance.mount / "file")
            wait_for("the request", is_waiting)
            os.kill(worker, signal.SIGSTOP)
            time.sleep(pause)
            os.kill(worker, signal.SIGCONT)
            wait_for("the worker's timers to have run", lambda: is_asleep(worker))
        finally:
            os.kill(worker, signal.SIGCONT)
            os.kill(store, signal.SIGCONT)
        return read.result()


@pytest.mark.parametrize("pause", [2.5, pytest.param(32, marks=pytest.mark.slow)], ids=["read-timeout", "store-client-timeout"])
def test_a_read_outlasts_a_stall_of_its_own_worker(origin, instance, pause):
    data = random_bytes(4 * KIB, 1)
    origin.put("file", data)
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 2s\n"))
    assert read_during_stall(origin, instance, lambda: instance.metric("larder_fetches_total") > 0, pause) == data


@pytest.mark.slow
def test_a_lookup_outlasts_a_stall_of_its_own_worker(origin, instance):
    origin.put("other", b"")
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 2s\n", extra="  sync: {mode: OnDemand}\n"))
    origin.put("file", b"new")
    port = f":{int(origin.endpoint.rsplit(':', 1)[1]):04X}"

    def store_has_unread_bytes():
        sockets = (line.split() for line in pathlib.Path("/proc/net/tcp").read_text().splitlines()[1:])
        return any(fields[1].endswith(port) and int(fields[4].split(":")[1], 16) for fields in sockets)
    assert read_during_stall(origin, instance, store_has_unread_bytes, 3.5) == b"new"
