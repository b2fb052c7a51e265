"""Without a timeout in the spec, readers of a mount wait for a store that is down."""
import concurrent.futures
import errno
import signal
import subprocess
import time

import pytest
from harness import random_bytes, s3_dataset, wait_for

DATA = random_bytes(6 << 20, 1)


def start(origin, instance, source="", **fault):
    origin.put("shard", DATA)
    instance.start(s3_dataset(origin.endpoint, source=source))
    origin.fault(match="GET bucket/shard", **fault)
    return instance.mount / "shard"


@pytest.mark.parametrize(("fault", "seconds"), [
    ({"status": 400, "code": "ExpiredToken"}, 0),
    pytest.param({"status": 503}, 70, marks=pytest.mark.slow),
    pytest.param({"stall": True, "truncate_at": 0}, 70, marks=pytest.mark.slow),
], ids=["expired", "503", "silent"])
def test_a_read_outlasts_an_outage_and_status_reports_it(origin, instance, fault, seconds):
    path = start(origin, instance, **fault)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        reading = pool.submit(lambda: path.read_bytes() == DATA)
        try:
            time.sleep(seconds)
            if "status" in fault:
                wait_for("the warning", lambda: f"HTTP {fault['status']}" in instance.cli("status").stdout)
            assert not reading.done()
        finally:
            origin.heal()
        assert reading.result()


@pytest.mark.parametrize(("source", "status", "code"), [("", 403, "AccessDenied"), ("      timeout: 30s\n", 400, "ExpiredToken")])
def test_refusals_and_explicit_timeouts_do_not_wait(origin, instance, source, status, code):
    with pytest.raises(OSError) as raised:
        start(origin, instance, source, status=status, code=code).read_bytes()
    assert raised.value.errno in (errno.EACCES, errno.EIO)


def test_a_waiting_reader_can_be_killed_and_its_mount_removed(origin, instance):
    reader = subprocess.Popen(["cat", start(origin, instance, status=503)])
    wait_for("the read to wait", lambda: instance.metric("larder_dataset_retries_total"))
    reader.terminate()
    assert reader.wait(30) == -signal.SIGTERM
    instance.down()
