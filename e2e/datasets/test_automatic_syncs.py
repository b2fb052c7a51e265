"""When a read-only Dataset is listed. versions/simulation_test.c has the rules; these tests show that the programs follow them."""
import os
import time

import pytest

from fake_clouds import HOOKS, document, source
from fake_store import FakeStore
from harness import s3_dataset, wait_for
from web import web_dataset

SPECS = {"data": "", "lookup": "  sync: {mode: Lookup}\n", "never": "  sync: {interval: 0s}\n", "pinned": "  version: 1\n",
         "still": ""}


# docs/semantics.md#a-listed-dataset-changes-only-by-a-sync
@pytest.mark.slow
def test_a_mounted_dataset_follows_its_bucket_unless_it_is_told_not_to(origin, instance):
    """The first sync comes after a minute, so one test covers all cases."""
    def versions():
        return {d["name"]: d["version"] for d in instance.json("status")["datasets"]}

    def is_held_back():
        origin.put("step-2/shard", str(time.time()).encode())
        return all("the store is changing" in instance.cli("status", name, check=0).stdout for name in ("data", "lookup"))

    for key in "latest", "step-1/shard", "dir/file":
        origin.put(key, b"old")
        os.utime(origin.root / "bucket" / key, (10**9, 10**9))  # only a version of a bucket at rest is held
    (origin.root / "other").mkdir()
    instance.start("---\n".join(s3_dataset(origin.endpoint, name, "other" if name == "still" else "bucket", extra)
                                for name, extra in SPECS.items()))
    root = instance.mount / "data"
    origin.delete("step-1/shard")
    origin.put("latest", b"new")
    wait_for("the upload to hold back a sync", is_held_back, 150)
    assert sorted(os.listdir(root)) == ["dir", "latest", "step-1"] and versions()["data"] == 1
    wait_for("automatic syncs", lambda: versions()["data"] == versions()["lookup"] == 2, 90)
    wait_for("the mount to follow", lambda: sorted(os.listdir(root)) == ["dir", "latest", "step-2"])
    assert (root / "latest").read_bytes() == b"new"
    assert versions() == {"data": 2, "lookup": 2, "never": 1, "pinned": 1, "still": 1}
    status = instance.cli("status", check=0).stdout
    assert "spec.sync.interval is 0s" in status and "next sync in" in status


def test_a_dataset_with_the_interval_0s_is_not_listed_for_a_new_quota(instance, folder):
    never = "  sync: {interval: 0s}\n"
    with FakeStore({"a": b"1"}) as store:
        instance.start(s3_dataset(store.url, extra=never))
        store.objects["b"] = b"2"
        store.log.clear()
        (folder / "new.yaml").write_text(s3_dataset(store.url, extra=never + "  cache: {quota: 1Gi}\n"))
        instance.cli("apply", "-f", folder / "new.yaml", check=0)
        assert os.listdir(instance.mount) == ["a"]
        assert instance.json("sync", "data")["changed"]


def test_an_unchanged_commit_of_the_hub_is_not_listed_again(instance):
    with FakeStore({"a": b"1"}, HOOKS["huggingFace"]) as hub:
        instance.start(document(source("huggingFace", hub.url)))
        hub.log.clear()
        instance.cli("sync", "data", check=0)
        assert hub.log and not [path for path, _ in hub.log if "/tree/" in path]
        hub.objects["b"] = b"2"
        instance.cli("sync", "data", check=0)
        assert sorted(os.listdir(instance.mount)) == ["a", "b"]


@pytest.mark.parametrize("page", ["<html><h1>Back soon</h1></html>", '<html><a href="a">a</a><a rel="next" href="?page=2">2</a></html>'])
def test_an_index_that_is_not_whole_fails_the_sync(instance, page):
    with FakeStore({"a": b"1", "b": b"2"}, lambda r: r.path == "/bucket/" and r.index("a", "b")) as web:
        instance.start(web_dataset(f"{web.url}/bucket/"))
        web.hook = lambda r: r.path == "/bucket/" and r.reply(200, page, content_type="text/html")
        assert "/bucket/" in instance.cli("sync", "data", check=1).stderr
        assert sorted(os.listdir(instance.mount)) == ["a", "b"]
