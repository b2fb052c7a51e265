"""What counts as cached, and how the cache behaves where space is short."""
import os
import subprocess

import pytest
from harness import random_bytes, s3_dataset, wait_for

MIB = 1 << 20


def percent(instance):
    return instance.json("status")["datasets"][0]["cached_percent"]


def test_cached_percent_is_content_of_the_current_version(origin, instance):
    for i in range(100):
        origin.put(f"tiny/{i}", bytes(1000))
    origin.put("model", random_bytes(300_000, 1))
    instance.start(s3_dataset(origin.endpoint))
    instance.cli("load", "data:tiny/*", check=0)
    assert percent(instance) == 25, "the overhead of small files is not content"
    assert not list(instance.tier.rglob("*.data")), "a load packs small files"
    instance.cli("load", "data", check=0)
    assert percent(instance) == 100
    origin.put("model", random_bytes(300_000, 2))
    instance.cli("sync", "data", check=0)
    assert percent(instance) == 25 and "25% cached" in instance.cli("status").stdout
    assert instance.metric("larder_dataset_content_bytes") == 100_000


def test_a_file_larger_than_the_cache_is_read_ahead(origin, instance):
    data = random_bytes(96 * MIB, 1)
    origin.put("model", data)
    instance.start(s3_dataset(origin.endpoint), disk="32Mi")
    right = (instance.mount / "model").read_bytes() == data
    assert right and instance.metric("larder_read_ahead_bytes_total") > len(data) / 4


@pytest.mark.parametrize("extra", ["", *(pytest.param(extra, marks=pytest.mark.slow) for extra in (
    "  sync: {mode: OnDemand}\n", "  write: {mode: WriteBack, replicas: 1}\n"))], ids=["snapshot", "on-demand", "writable"])
def test_a_file_that_is_cached_in_stripes_is_shown_as_partly_cached(origin, instance, extra):
    origin.put("model", bytes(128 * MIB))
    instance.start(s3_dataset(origin.endpoint, extra=extra), disk="96Mi")
    with open(instance.mount / "model", "rb") as f:
        assert len(f.read(20 * MIB)) == 20 * MIB

    def all_agree():
        entry = instance.json("stat", "data:/model")
        figures = {e["cached_bytes"] for e in (entry, *instance.json("ls", "data"), *instance.json("where", "data")["entries"])}
        if "write" not in extra:
            figures.add(int(os.getxattr(instance.mount / "model", "user.larder.cached")))
        return len(figures) == 1 and 20 * MIB <= figures.pop() <= 96 * MIB and entry["cache_state"] == "partial" and entry["tier"]
    wait_for("the stripes in stat, ls, where and the attribute", all_agree)


def test_a_tier_leaves_space_free_and_evicts_when_others_fill_the_disk(origin, instance, request):
    def free():
        fs = os.statvfs(instance.tier)
        return fs.f_bavail / fs.f_blocks
    subprocess.run(["mount", "-t", "tmpfs", "-o", "size=100m,mode=755", "tmpfs", instance.tier], check=True)
    request.addfinalizer(lambda: subprocess.run(["umount", "-l", instance.tier], check=True))
    for i in range(50):
        origin.put(f"f{i}", bytes(MIB))
    instance.start(s3_dataset(origin.endpoint), disk="70Mi")
    instance.cli("load", "data", check=0)
    (instance.tier / "other").write_bytes(bytes(45 * MIB))
    wait_for("eviction", lambda: free() >= 0.2)
    assert 0 < percent(instance) < 70 and "to leave free space" in instance.cli("status").stdout
    (instance.tier / "other").unlink()
    wait_for("the tier to grow again", lambda: "to leave free space" not in instance.cli("status").stdout)
