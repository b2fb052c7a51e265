"""The figures of the cache are the true ones: each is compared with what the test did, or with what the store saw."""

import mmap
import os
import subprocess

from harness import random_bytes, s3_dataset, wait_for
from observe import read_uncached
from test_quotas import quota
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


def test_tiers_datasets_and_quotas_are_as_status_says(origin, instance):
    for i in range(24):
        origin.put(f"f{i:02}", random_bytes(MIB, i))
    instance.start(s3_dataset(origin.endpoint, extra="  cache: {floor: 4Mi}\n") + quota("team", "default", "floor: 6Mi, limit: 64Mi"),
                   disk="16Mi")
    for _ in range(3):
        for i in range(24):
            read_uncached(instance.mount / f"f{i:02}")  # A file that bypassed the full cache must reach the worker again.

    def differences():
        status = instance.json("status")
        tier, data = status["tiers"][0], status["datasets"][0]
        said = {"tier_limit_bytes": 16 * MIB, "tier_high_bytes": tier["bytes_high"], "tier_low_bytes": tier["bytes_low"],
                "tier_used_bytes": physical(instance.tier), "tier_objects": tier["objects"], "tier_evictions_total": tier["evicted"],
                "tier_spared_objects_total": tier["spared"], "tier_held_objects": tier["held"], "tier_failures_total": 0,
                "tier_read_only": 0, "dataset_floor_bytes": 4 * MIB, "dataset_cached_bytes": data["cached_bytes"],
                "dataset_charged_bytes": tier["bytes_used"], "dataset_files": 24, "dataset_bytes": 24 * MIB,
                "quota_used_bytes": tier["bytes_used"], "quota_floor_bytes": 6 * MIB, "quota_limit_bytes": 64 * MIB}
        return {name: (value, got) for name, value in said.items() if (got := instance.metric(f"larder_{name}")) != value}
    wait_for("the cache to rest", lambda: not differences() or print(differences()))
    assert instance.metric("larder_tier_evictions_total") >= 8 and instance.metric("larder_tier_ghosts") > 0


def test_hits_and_misses(origin, instance):
    origin.put("a", random_bytes(32 * MIB, 1))
    instance.start(s3_dataset(origin.endpoint))
    fd = os.open(instance.mount / "a", os.O_RDONLY | os.O_DIRECT)
    for hits in 0, 4 * KIB:
        os.preadv(fd, [mmap.mmap(-1, 4 * KIB)], 9 * MIB)
        assert [instance.metric(f"larder_read_{kind}_bytes_total") for kind in ("hit", "miss")] == [hits, 4 * KIB]
    os.close(fd)


def test_loads_share_the_buffers_by_the_weights_of_their_datasets(origin, instance):
    """Weights apply only while both loads wait for buffers, so each asks for several times what the buffers hold."""
    weights, files = {"light": 1, "heavy": 7}, 48
    for name in weights:
        for i in range(files):
            origin.put(f"{name}/f{i}", bytes(8 * MIB))
    instance.start("---\n".join(s3_dataset(origin.endpoint, name=name, bucket=f"bucket, prefix: {name}", extra=f"  cache: {{weight: {weight}}}\n",
                                           source="      timeout: 10m\n") for name, weight in weights.items()))
    origin.fault(match="/f", delay_ms=1000)
    for name in weights:
        instance.cli("load", name, "--detach", "--concurrency", str(files), check=0)

    def share():
        light, heavy = (instance.metric("larder_dataset_loading_bytes", dataset=name) for name in weights)
        print(light / MIB, heavy / MIB)
        return light and heavy >= 3 * light
    wait_for("the heavy one to have the most", share)
    fetched = instance.metric("larder_dataset_source_bytes_total", dataset="light")
    assert fetched < 0.75 * files * 8 * MIB, "the light one has few buffers only because its load is ending"
