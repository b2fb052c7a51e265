"""Limits on a Dataset's requests and bytes slow its calls down, and fail none."""
import concurrent.futures
import itertools
import json
import threading
import time

import pytest

import fake_clouds
from fake_clouds import HOOKS
from fake_store import FakeStore
from harness import file_dataset, random_bytes, s3_dataset, wait_for
from relay import Relay

DATA = random_bytes(300_000, 1)


def takes(call):
    began = time.monotonic()
    assert call()
    return time.monotonic() - began


@pytest.mark.parametrize("kind", ["s3", "gcs", "azure", "hdfs", "file"])
def test_a_read_waits_for_the_bandwidth_of_any_source_beyond_its_timeout(instance, folder, kind):
    (folder / "files").mkdir()
    (folder / "files/a").write_bytes(DATA)
    with FakeStore({"a": DATA}, HOOKS.get(kind, lambda _: False)) as store:
        where = {"file": {"path": str(folder / "files")}} if kind == "file" else fake_clouds.source(kind, store.url)
        instance.start(fake_clouds.document({**where, "bandwidth": "100k", "timeout": "1s"}))
        assert takes(lambda: (instance.mount / "a").read_bytes() == DATA) > 1.5


def test_lookups_wait_for_their_turn_beyond_the_timeout(origin, instance):
    names = [f"d/{i}" for i in range(12)]
    for name in names:
        origin.put(name, b"1")
    instance.start(s3_dataset(origin.endpoint, source="      requestsPerSecond: 8\n      timeout: 1s\n",
                              extra="  sync: {mode: OnDemand}\n"))
    with concurrent.futures.ThreadPoolExecutor(len(names)) as pool:
        assert takes(lambda: set(pool.map(lambda name: (instance.mount / name).read_bytes(), names)) == {b"1"}) > 1.2


def test_a_lifted_limit_reaches_the_read_that_waits(origin, instance):
    origin.put("a", DATA * 10)
    instance.start(s3_dataset(origin.endpoint, source="      bandwidth: 1Ki\n"))
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        reading = pool.submit((instance.mount / "a").read_bytes)
        wait_for("the first bytes", lambda: instance.json("status")["datasets"][0]["source_bytes"])
        instance.edit(s3_dataset(origin.endpoint))
        assert reading.result(60) == DATA * 10


@pytest.mark.parametrize("seconds", [2, pytest.param(75, marks=pytest.mark.slow)])  # longer than a claim and any timeout
def test_an_upload_keeps_its_bandwidth(origin, instance, seconds):
    origin.put("other", b"1")
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 1s\n" * (seconds == 2),
                              extra=f"  write: {{bandwidth: {len(DATA) // seconds}}}\n"))
    assert takes(lambda: (instance.mount / "a").write_bytes(DATA)) > 0.8 * seconds
    assert (origin.root / "bucket/a").read_bytes() == DATA and not instance.metric("larder_dataset_retries_total")


def test_an_upload_to_a_directory_keeps_its_bandwidth(instance, folder):
    (folder / "files").mkdir()
    (folder / "files").chmod(0o777)
    instance.start(file_dataset(folder / "files", extra="  write: {bandwidth: 150k}\n"))
    assert takes(lambda: (instance.mount / "a").write_bytes(DATA)) > 1.6
    assert (folder / "files/a").read_bytes() == DATA


def test_scratch_cannot_have_a_bandwidth(instance):
    document = {"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": "data"},
                "spec": {"write": {"mode": "Scratch", "bandwidth": "1Mi"}}}
    assert "Scratch uploads nothing" in instance.try_up(json.dumps(document)).stderr


def test_throttled_writes_leave_the_readers_their_connections(origin, instance):
    readers = 12
    for i in range(readers):
        origin.put(f"in/{i}/a", b"a")
    together, refusals = threading.Barrier(readers, timeout=20), itertools.count()

    def throttles(request):
        if request.startswith("GET /bucket/in/") and request.endswith("/a"):
            together.wait()
        return request.startswith("PUT /bucket/out") and next(refusals) % 4 < 3

    with Relay(origin.endpoint) as relay, concurrent.futures.ThreadPoolExecutor(readers) as pool:
        instance.start(s3_dataset(relay.url, extra="  write: {}\n"))
        relay.throttles = throttles
        for i in range(8):
            (instance.mount / f"out{i}").write_text("x")
        assert set(pool.map(lambda i: (instance.mount / f"in/{i}/a").read_bytes(), range(readers))) == {b"a"}
        assert not together.broken
