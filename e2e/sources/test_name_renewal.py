"""Lookups in a busy directory of an OnDemand Dataset are answered from pages of its listing."""
import os
import random
import time

import pytest

import fake_clouds
from fake_store import FakeStore
from harness import Origin, s3_dataset, wait_for

pytestmark = pytest.mark.long
SEED = int(os.environ.get("SEED", "1"))
LIFETIME = 3
SPEC = {"sync": {"mode": "OnDemand"}, "freshness": {"attributes": f"{LIFETIME}s", "listings": f"{LIFETIME}s"}}


def sizes(root, keys):
    return {key: (root / key).stat().st_size for key in keys if (root / key).is_file()}


@pytest.mark.parametrize("kind", ["s3", "gcs", "azure"])
def test_an_epoch_costs_few_requests_and_shows_changes(instance, kind, monkeypatch):
    def whole_page(r, prefix, token, page=fake_clouds.page):
        r.query.setdefault(token, "")
        return page(r, prefix, token)

    monkeypatch.setattr(fake_clouds, "PAGE", 1000)
    monkeypatch.setattr(fake_clouds, "page", whole_page)
    print("seed", SEED)
    keys = [f"d/{i}" for i in random.Random(SEED).sample(range(400), 400)]
    with FakeStore(dict.fromkeys(keys, b"old"), fake_clouds.HOOKS.get(kind, lambda _: False)) as store:
        root = instance.start(fake_clouds.document(fake_clouds.source(kind, store.url), **SPEC)).mount
        assert sizes(root, keys) == dict.fromkeys(keys, 3)
        del store.objects[keys[100]]
        store.objects |= {keys[200]: b"replaced", keys[300] + "/below": b"", "d/new": b"1"}
        assert (root / "d/new").read_bytes() == b"1"
        time.sleep(LIFETIME + 0.1)
        store.log.clear()
        assert sizes(root, keys) == {key: len(store.objects[key]) for key in keys if key not in (keys[100], keys[300])}
        assert len(store.log) <= 30
        assert (root / keys[200]).read_bytes() == b"replaced"


def test_a_large_directory_is_listed_around_the_names(instance, folder):
    print("seed", SEED)
    (folder / "large/bucket").mkdir(parents=True)
    origin = Origin(folder / "large", "--delimiter", "--synthetic", "bucket/d/f:1x30000")
    try:
        root = instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n")).mount
        first = origin.request("GET", "/bucket?list-type=2&max-keys=1").decode().partition("<Key>")[2].partition("<")[0]
        keys = [f"{first[:-5]}{i:05}" for i in random.Random(SEED).sample(range(30000), 2000)]
        assert sizes(root, keys) == dict.fromkeys(keys, 1)
        assert origin.stats()["requests"] <= 100
    finally:
        origin.stop()


def test_a_store_that_ignores_the_start_is_not_listed_again_and_again(instance):
    keys = [f"d/{i}" for i in range(60)]
    with FakeStore(dict.fromkeys(keys, b"1"), fake_clouds.gcs) as store:
        instance.start(fake_clouds.document(fake_clouds.source("gcs", store.url), sync={"mode": "OnDemand"}))
        assert sizes(instance.mount, keys) == dict.fromkeys(keys, 1)
        assert sum("maxResults=1000" in path for path, _ in store.log) == 1


def test_a_refused_page_fails_no_lookup(origin, instance):
    keys = [f"d/{i}" for i in range(20)]
    for key in keys:
        origin.put(key, b"1")
    instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n"))
    origin.fault(match="max-keys=1000", status=403, code="AccessDenied")
    assert sizes(instance.mount, keys) == dict.fromkeys(keys, 1)
    assert origin.stats()["by_status"]["403"] == 1


@pytest.mark.parametrize("mode", ["Lookup", "OnDemand"])
def test_small_files_mounts_follow_the_store_and_survive_a_restart(origin, instance, mode):
    origin.put("d/a", b"old")
    origin.put("d/held", b"held")
    instance.profile = "SmallFiles"
    spec = f"  sync: {{mode: {mode}}}\n  freshness: {{attributes: 1s, listings: 1s}}\n"
    root = instance.start(s3_dataset(origin.endpoint, extra=spec)).mount / "d"
    assert "SmallFiles" in instance.cli("status").stdout
    assert (sorted(os.listdir(root)), (root / "a").read_bytes()) == (["a", "held"], b"old")
    with open(root / "held", "rb") as held:
        instance.kill_worker()
        assert held.read() == b"held"
    origin.put("d/a", b"new")
    origin.put("d/b", b"")
    wait_for("the changes", lambda: "b" in os.listdir(root) and (root / "a").read_bytes() == b"new")
