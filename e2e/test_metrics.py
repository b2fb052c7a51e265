"""The figures of the cache are the true ones: each is compared with what the test did, or with what the store saw."""

import subprocess

from harness import random_bytes, s3_dataset, wait_for
from truth import physical

KIB, MIB = 1 << 10, 1 << 20


def test_what_is_pinned_scrubbed_and_found_at_the_next_start(origin, instance):
    for i in range(4):
        origin.put(f"f{i}", random_bytes(2 * MIB, i))
    instance.start(s3_dataset(origin.endpoint, extra="  cache: {pin: true}\n"), options=["--without=hedging"])
    instance.cli("load", "data", check=0)
    wait_for("the pins", lambda: instance.metric("larder_pinned_bytes") == physical(instance.tier) >= 8 * MIB)
    assert instance.metric("larder_dataset_source_bytes_total") == 8 * MIB
    assert instance.metric("larder_worker_restarts_total") == 0

    before = instance.metric("larder_scrubbed_bytes_total")  # the scrubber's own thread may have met some
    instance.cli("scrub", check=0)
    assert 8 * MIB <= instance.metric("larder_scrubbed_bytes_total") - before <= 2 * physical(instance.tier)

    instance.kill_worker()
    wait_for("the next worker to answer", lambda: instance.cli("status").returncode == 0)
    assert 0 < wait_for("the tier to be known", lambda: instance.metric("larder_restore_seconds")) < 60
    assert instance.metric("larder_worker_restarts_total") == 1
    assert instance.metric("larder_tier_objects") == 4
    wait_for("the pins to be known", lambda: instance.metric("larder_pinned_bytes") == physical(instance.tier))


def test_what_is_read_ahead_and_what_is_repeated(origin, instance):
    origin.put("large", random_bytes(32 * MIB, 1))
    origin.put("small", b"small")
    instance.start(s3_dataset(origin.endpoint), options=["--without=hedging"])
    origin.fault(match="small", status=503, code="SlowDown", times=2)
    assert (instance.mount / "small").read_bytes() == b"small"
    assert instance.metric("larder_dataset_retries_total") == 2
    assert instance.metric("larder_read_ahead_bytes_total") == 0
    assert len((instance.mount / "large").read_bytes()) == 32 * MIB
    assert 0 < instance.metric("larder_read_ahead_bytes_total") < 32 * MIB
    assert instance.metric("larder_dataset_hedges_total") == 0
    assert 4 * KIB <= instance.metric("larder_dataset_request_bytes") <= instance.metric("larder_fetch_buffer_limit_bytes")


def test_a_request_that_hangs_gets_a_second_one(origin, instance):
    names = [f"f{i:03}" for i in reversed(range(400))]  # so that none is fetched ahead
    for name in names:
        origin.put(name, name.encode())
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 10m\n"))
    for name in names[:-1]:
        assert (instance.mount / name).read_bytes() == name.encode()
    before = instance.metric("larder_dataset_hedges_total")
    origin.fault(match=names[-1], stall=True, times=1)
    assert (instance.mount / names[-1]).read_bytes() == names[-1].encode()
    assert instance.metric("larder_dataset_hedges_total") + instance.metric("larder_dataset_retries_total") == before + 1


def test_a_reader_that_gives_up_takes_its_fetch_with_it(origin, instance):
    origin.put("dead", random_bytes(MIB, 1))
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 10m\n"))
    origin.fault(match="dead", stall=True)
    with subprocess.Popen(["dd", f"if={instance.mount}/dead", "of=/dev/null", "iflag=direct", "bs=4096", "count=1"]) as reader:
        wait_for("its bytes to be on their way", lambda: instance.metric("larder_dataset_reading_bytes"))
        assert instance.metric("larder_fetches_cancelled_total") == 0
        reader.kill()
    wait_for("the fetch to be cancelled", lambda: instance.metric("larder_fetches_cancelled_total") == 1)
    wait_for("its room to be free", lambda: instance.metric("larder_dataset_reading_bytes") == 0)
