"""Every feature that works by path works for every kind of Dataset (docs/guides/dataset-kinds.md)."""
import json
import os

import pytest

from fake_clouds import source
from harness import wait_for

KINDS = {"snapshot": {}, "lookup": {"sync": {"mode": "Lookup"}}, "demand": {"sync": {"mode": "OnDemand"}}, "writable": {"write": {}}}


def datasets(specs):
    return json.dumps({"kind": "List", "items": [
        {"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": name}, "spec": spec}
        for name, spec in specs.items()]})


def on(origin, prefix, **spec):
    return {"sources": [{**source("s3", origin.endpoint, prefix), "anonymous": True}], **spec}


def test_the_feature_table(origin, instance):
    for kind in KINDS:
        for path in ("a-b", "a/one", "a/deep/two", "warm/three"):
            origin.put(f"{kind}/{path}", f"{kind} {path}".encode())
    instance.start(datasets({kind: on(origin, kind, preload={"paths": ["warm"]}, **spec) for kind, spec in KINDS.items()}))

    def run(*words, check=0):
        return instance.cli(*words, check=check).stdout

    def state(kind, path):
        return instance.json("stat", f"{kind}:/{path}")["cache_state"]

    for kind in KINDS:
        wait_for(f"the preload of {kind}", lambda kind=kind: state(kind, "warm/three") == "complete")
        origin.put(f"{kind}/a/new", b"new")
        if kind in ("snapshot", "writable"):
            run("sync", kind)
        assert run("cat", f"{kind}:/a/new") == "new", kind
        assert run("ls", f"{kind}:/").split() == ["a-b", "a/", "warm/"], kind
        assert run("ls", "-R", f"{kind}:/a").split() == ["deep/", "deep/two", "new", "one"], kind
        assert run("ls", f"{kind}:/**/t*").split() == ["a/deep/two", "warm/three"], kind
        assert instance.json("stat", f"{kind}:/a/one")["size"] == len(f"{kind} a/one"), kind
        assert 'there is no "a/none"' in instance.cli("stat", f"{kind}:/a/none", check=1).stderr, kind
        assert "is not a file" in instance.cli("cat", f"{kind}:/a", check=1).stderr, kind
        run("load", f"{kind}:/a")
        assert [state(kind, path) for path in ("a-b", "a/one", "a/deep/two")] == ["absent", "complete", "complete"], kind
        origin.reset()
        assert (instance.mount / kind / "a/deep/two").read_text() == f"{kind} a/deep/two" and origin.stats()["bytes"] == 0, kind
        run("evict", f"{kind}:/a/one")
        assert [state(kind, path) for path in ("a/one", "a/new")] == ["absent", "complete"], kind
        assert sorted(os.listdir(instance.mount / kind / "a")) == ["deep", "new", "one"], kind


def test_a_load_that_meets_a_replaced_object_loads_its_successor(origin, instance):
    specs = {"demand": {"sync": {"mode": "OnDemand"}}, "writable": {"write": {}}}
    for kind in specs:
        origin.put(f"{kind}/file", b"old")
    instance.start(datasets({kind: on(origin, kind, freshness={"listings": "1h", "attributes": "1h"}, **spec)
                             for kind, spec in specs.items()}))
    for kind in specs:
        assert instance.cli("ls", f"{kind}:/", check=0).stdout.split() == ["file"]
        origin.put(f"{kind}/file", b"newer")
        instance.cli("load", kind, check=0)
        assert instance.json("stat", f"{kind}:/file")["cached_bytes"] == len(b"newer")


def test_the_next_files_are_prefetched(origin, instance):
    for kind in KINDS:
        for i in range(60):
            origin.put(f"{kind}/{'listed' if i < 30 else 'sorted'}/{i:02}", b"x" * 100)
    instance.start(datasets({kind: on(origin, kind, **spec) for kind, spec in KINDS.items()}))
    for kind in KINDS:
        for folder, order in (("listed", list), ("sorted", sorted)):
            names = order(os.listdir(instance.mount / kind / folder))
            for name in names[:8]:
                (instance.mount / kind / folder / name).read_bytes()
            path = f"{kind}:/{folder}/{names[10]}"
            wait_for(f"the prefetch of {path}", lambda path=path: instance.json("stat", path)["cache_state"] == "complete")


def test_a_failing_store_gives_errors_and_no_expired_answers(origin, instance):
    origin.put("t/old", b"1")
    table = instance.start(datasets({"data": on(origin, "", write={}, freshness={"preset": "Tables"})})).mount / "t"
    assert os.listdir(table) == ["old"]
    origin.put("t/committed", b"2")
    origin.fault(status=403, code="AccessDenied")
    for call in (lambda: (table / "committed").stat(), lambda: os.listdir(table)):
        with pytest.raises(OSError, match="Input/output error"):
            call()
    origin.heal()
    assert (table / "committed").read_bytes() == b"2" and sorted(os.listdir(table)) == ["committed", "old"]


# docs/semantics.md#other-kinds-show-the-store-within-a-lifetime
def test_a_writable_dataset_is_as_fresh_as_its_spec_says(origin, instance):
    for folder in ("", "now/", "archive/", "archive/deep/"):
        origin.put(f"{folder}old", b"1")
    instance.start(datasets({"data": on(origin, "", write={}, freshness={
        "listings": "0s", "rules": [{"paths": ["archive"], "listings": "1h"}]})}))
    for folder in ("", "now/", "archive/", "archive/deep/"):
        assert "old" in os.listdir(instance.mount / folder) and not (instance.mount / folder / "new").exists()
        assert (instance.mount / folder / "old").read_bytes() == b"1"
        for name in ("old", "new", "third"):
            origin.put(folder + name, b"22")
        is_fresh = "archive" not in folder
        assert (instance.mount / folder / "new").exists() == is_fresh, folder
        assert (instance.mount / folder / "old").stat().st_size == 1 + is_fresh, folder
        assert ("third" in os.listdir(instance.mount / folder)) == is_fresh, folder


def test_a_field_without_effect_gets_a_warning(origin, instance):
    origin.put("f", b"x")
    instance.start(datasets({
        "snapshot": on(origin, "", freshness={"listings": "0s"}, gateway={"prefix": "p"}),
        "demand": on(origin, "", sync={"mode": "OnDemand", "interval": "1h"}, volume={"profile": "SmallFiles"}),
        "scratch": {"write": {"mode": "Scratch"}, "preload": {}, "volume": {"openWait": "1s"}},
        "plain": on(origin, "", sync={"interval": "1h", "paths": ["f"]}, retention={"versions": 3})}))
    found = {d["name"]: [w.split()[0] for w in d["warnings"] if "has no effect" in w] for d in instance.json("status")["datasets"]}
    assert found == {"snapshot": ["spec.freshness", "spec.gateway.prefix"], "demand": ["spec.sync.interval"],
                     "scratch": ["spec.preload", "spec.volume.openWait"], "plain": []}
