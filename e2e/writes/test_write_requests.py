"""What each operation costs in requests, and which operations need no store at all."""
import contextlib
import os

import pytest

from fake_clouds import document
from fake_clouds import source as fake_source
from harness import random_bytes, wait_for
from relay import Relay
from syscalls import copy_file_range
from test_contract import source, start_store
from test_gateway import get, serve
from writable import MIB, files_of, flush, writable
from writable_clouds import Blob, CloudStorage, DataLake

EXCLUSIVE = {"mode": "WriteThrough", "exclusive": True}
OPERATIONS = {
    "create": lambda d: (d / "a").write_text("1"),
    "overwrite": lambda d: (d / "a").write_text("22"),
    "rename": lambda d: (d / "a").rename(d / "b"),
    "chmod": lambda d: (d / "b").chmod(0o750),
    "link": lambda d: os.link(d / "b", d / "c"),
    "read": lambda d: (d / "c").read_text(),
    "unlink": lambda d: (d / "b").unlink(),
    "mkdir": lambda d: (d / "d").mkdir(),
    "rmdir": lambda d: (d / "d").rmdir(),
}
BUDGETS = {  # in that order; docs/stores.md has the same table
    "s3": [1, 2, 3, 2, 2, 0, 1, 2, 2],
    "data-lake": [1, 6, 4, 3, 7, 1, 1, 2, 3],
    "minio": [1, 2, 4, 2, 2, 0, 2, 2, 3],
    "ceph": [2, 5, 7, 5, 5, 0, 2, 2, 2],
    "fake-gcs-server": [1, 2, 5, 1, 3, 0, 2, 2, 2],
    "azurite": [1, 2, 4, 2, 3, 0, 1, 2, 3],
    "hadoop": [8, 19, 6, 4, 17, 0, 7, 3, 2],
}


def requests(instance):
    return int(sum(n for name, n in instance.metrics().items() if name.startswith("larder_dataset_store_requests_total")))


@pytest.mark.parametrize("name", [pytest.param(n, marks=() if n in ("s3", "data-lake") else pytest.mark.heavy) for n in BUDGETS])
@pytest.mark.long
def test_each_operation_keeps_its_budget(instance, name):
    with contextlib.ExitStack() as stack:
        if name == "data-lake":
            where = fake_source("azure", stack.enter_context(DataLake()).url)
        else:
            store = start_store(stack, name)
            store.put("data/kept", b"1")
            if name == "hadoop":
                store.call("PUT", "data", "SETPERMISSION&permission=777")
            where = source(store, "data")
        root, costs = instance.start(document(where, write=EXCLUSIVE)).mount, {operation: [] for operation in OPERATIONS}
        for directory in root / "probes", root / "1", root / "2":
            directory.mkdir()
            flush(instance)
            for operation, run in OPERATIONS.items():
                before = requests(instance)
                run(directory)
                flush(instance)
                costs[operation].append(requests(instance) - before)
        instance.down()
    least = [min(counts) for counts in costs.values()]
    assert all(cost <= budget for cost, budget in zip(least, BUDGETS[name], strict=True)), str(least)


@pytest.mark.long
def test_one_page_of_keys_renews_the_unchanged_directories(instance, origin):
    expected = {f"tree/{i:02}/{name}": b"old" for i in range(50) for name in "ab"}
    for key, data in expected.items():
        origin.put(key, data)
    root = instance.start(writable(origin)).mount
    assert files_of(root) == expected
    changed = {"tree/10/a": b"new", "tree/20/c": b"added", "tree/30/below/a": b"added", "tree/40/c": b"old"}
    for key, data in changed.items():
        origin.put(key, data)
    for key in "tree/40/b", "tree/45/b":
        (origin.root / "bucket" / key).unlink()
        del expected[key]
    instance.cli("sync", "data", check=0)

    def heads():
        return instance.metric("larder_dataset_store_requests_total", kind="head")
    before, heads_before = requests(instance), heads()
    assert all((root / key).is_file() for key in expected)
    asked = heads() - heads_before  # a sync has the mode and owner of each file and directory read again
    assert requests(instance) - before - asked < 25 and asked < len(expected) + 50 + 25
    assert files_of(root) == expected | changed


def test_links_and_renames_need_no_store_in_write_back(instance, origin):
    origin.put("original", b"stored")
    root = instance.start(writable(origin)).mount
    assert files_of(root) == {"original": b"stored"}
    origin.fault(match="PUT", status=503, code="SlowDown")
    for name in "kept", "moved", "removed":
        os.link(root / "original", root / name)
    (root / "moved").rename(root / "elsewhere")
    (root / "removed").unlink()
    (root / "original").unlink()
    (root / "original").write_bytes(b"new")
    expected = {"kept": b"stored", "elsewhere": b"stored", "original": b"new"}
    assert files_of(root) == expected
    instance.kill_worker()
    origin.heal()
    flush(instance)
    assert files_of(root) == files_of(origin.root / "bucket") == expected


def test_a_large_copy_stays_in_the_store(instance, origin):
    data = random_bytes(17 * MIB, 1)
    origin.put("a", data)
    with Relay(origin.endpoint) as relay:
        root = instance.start(document(fake_source("s3", relay.url), write={"mode": "WriteBack"})).mount
        with open(root / "a", "rb") as old, open(root / "b", "wb") as new:
            while copy_file_range(old.fileno(), new.fileno(), 1 << 30):
                pass
        flush(instance)
        assert relay.response_bytes < MIB
        (root / "a").unlink()
        instance.kill_worker()
        flush(instance)
        assert files_of(root) == files_of(origin.root / "bucket") == {"b": data}
        instance.down()


@pytest.mark.heavy
def test_every_change_of_time_reaches_a_large_object(instance):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        path = instance.start(document(source(store, ""), write=EXCLUSIVE)).mount / "a"
        path.write_bytes(bytes(17 * MIB))
        for mode, mtime in (0o600, 9), (0o600, 8), (0o640, 8), (0o640, 99):
            path.chmod(mode)
            os.utime(path, (mtime, mtime))
            flush(instance)
            metadata = store.call.head_object(Bucket="bucket", Key="a")["Metadata"]
            assert (int(metadata["mode"]) & 0o777, float(metadata["mtime"])) == (mode, mtime)


@pytest.mark.heavy
def test_a_new_time_costs_two_requests_in_a_versioned_bucket_and_keeps_other_tags(instance):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        store.call.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        root, costs, tags = instance.start(document(source(store, ""), write=EXCLUSIVE)).mount, [], [{"Key": "team", "Value": "a"}]
        for name in "abcd":
            (root / name).write_bytes(bytes(MIB))
        store.call.put_object_tagging(Bucket="bucket", Key="d", Tagging={"TagSet": tags})
        for name in "abcd":
            before = requests(instance)
            os.utime(root / name, (9, 9))
            flush(instance)
            costs.append(requests(instance) - before)
        assert min(costs) == 2 and store.call.get_object_tagging(Bucket="bucket", Key="d")["TagSet"] == tags


def test_cloud_storage_moves_and_patches_without_a_billed_copy(instance):
    with CloudStorage() as store:
        store.add("a", bytes(MIB), {})
        root = instance.start(document(fake_source("gcs", store.url), write=EXCLUSIVE)).mount
        (root / "a").rename(root / "b")
        os.chown(root / "b", 1000, 1000)
        flush(instance)
        assert list(store.resources) == ["b"] and store.resources["b"]["metadata"]["uid"] == "1000" and store.soft_deleted < MIB


@pytest.mark.parametrize(("given", "found"), [pytest.param({}, "unknown", marks=pytest.mark.slow),
                                              ({"namespace": "Flat"}, "no"), ({"namespace": "Hierarchical"}, "yes")])
def test_a_silent_data_lake_is_not_taken_for_flat(instance, given, found):
    def respond(r):
        if r.query.get("restype") == "account":
            return store.refuse(r, 403, "AuthorizationPermissionMismatch")
        return r.reply(503) if r.query.get("resource") == "filesystem" else store.respond(r)

    with DataLake() as store:
        store.hook = respond
        store.add("a", Blob(b"1"))
        root = instance.start(document({"azure": {**fake_source("azure", store.url)["azure"], **given}}, write={"mode": "WriteBack"})).mount
        (root / "a").write_text("2")
        if given:
            flush(instance)
        else:
            wait_for("the hint", lambda: "dfs endpoint does not respond" in instance.cli("status").stdout, 60)
        assert instance.json("status")["datasets"][0]["store"]["directories"] == found
        assert store.blobs["a"].data == (b"2" if given else b"1")
        store.hook = store.respond
        instance.down()


@pytest.mark.parametrize("spec", [{"write": {}}, {"sync": {"mode": "OnDemand"}}], ids=["writable", "read-only"])
@pytest.mark.long
def test_parquet_ranges_are_checked_unless_the_client_compares_etags(instance, origin, spec):
    def set_agent(request, **_):
        request.headers["User-Agent"] = agent

    def query():
        before = origin.stats()["requests"]
        return b"".join(get(s3, "t.parquet", Range=f"bytes={i}-{i}") for i in range(19, 0, -1)), origin.stats()["requests"] - before

    origin.put("t.parquet", b"a" * 20)
    s3 = serve(instance, document(fake_source("s3", origin.endpoint), freshness={"preset": "Tables"}, **spec))
    agent = "duckdb/v1.10.0(linux_amd64) python/3.11"
    s3.meta.events.register("before-send.s3", set_agent)
    wait_for("a query for one request", lambda: query() == (b"a" * 19, 1))
    for content, wanted in (b"b", "-1"), (b"c", "0-0"), (b"d", "19-"):
        s3.list_objects_v2(Bucket="data")
        origin.put("t.parquet", content * 20)
        assert get(s3, "t.parquet", Range=f"bytes={wanted}") == content
    origin.put("t.parquet", b"e" * 20)
    s3.list_objects_v2(Bucket="data")
    assert get(s3, "t.parquet", Range="bytes=5-5") == b"e"
    for content, agent in (b"f", "duckdb/v1.3.2(linux_amd64)"), (b"g", "aws-sdk-cpp/1.11"), (b"h", "polars"):
        origin.put("t.parquet", content * 20)  # the client has the new footer from another node
        assert get(s3, "t.parquet", Range="bytes=5-5") == content, agent
    wait_for("one request for each range, as with direct access", lambda: query() == (b"h" * 19, 19))


@pytest.mark.heavy
def test_minio_deletes_many_keys_at_once(instance):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        keys = [f"d/{i} <&>" for i in range(60)]
        for key in [*keys, "d/kept"]:
            store.put(key, b"1")
        s3 = serve(instance, document(source(store, ""), write=EXCLUSIVE))
        s3.put_object(Bucket="data", Key="probes", Body=b"")
        s3.list_objects_v2(Bucket="data", Prefix="d/", Delimiter="/")
        before = requests(instance)
        assert len(s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": key} for key in keys]})["Deleted"]) == len(keys)
        flush(instance)
        assert requests(instance) - before < 10
        assert [one["Key"] for one in store.call.list_objects_v2(Bucket="bucket", Prefix="d/")["Contents"]] == ["d/kept"]
        assert os.listdir(instance.mount / "d") == ["kept"]


@pytest.mark.heavy
@pytest.mark.parametrize("name", ["minio", "fake-gcs-server", "azurite"])
def test_every_kind_of_dataset_shows_links_without_a_request_per_file(instance, name):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name)
        for i in range(40):
            store.put(f"d/{i}", b"1")
        (instance.start(document(source(store, ""), write=EXCLUSIVE)).mount / "d/link").symlink_to("7")
        for mode in "Snapshot", "OnDemand":
            instance.down()
            instance.state, instance.tier = instance.folder / f"state-{mode}", instance.folder / f"tier-{mode}"
            instance.tier.mkdir()
            root = instance.start(document(source(store, ""), sync={"mode": mode})).mount
            assert [os.readlink(path) for path in (root / "d").iterdir() if path.is_symlink()] == ["7"]
            assert requests(instance) < 20
