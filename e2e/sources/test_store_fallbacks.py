"""What Larder does when a store refuses a copy, patch, block or marker, and what everyday work costs there."""
import contextlib
import gzip
import os
import re

import pytest

import store_bills
from fake_clouds import document, source
from harness import random_bytes, wait_for
from store_bills import HOUR, THROUGH, await_events, change_attributes, on_amazon
from test_contract import doctor
from test_store_writes import append
from writable import MIB, flush, restart_empty
from writable_clouds import Blob, DataLake

DATA = random_bytes(17 * MIB, 1)
BACK = {"mode": "WriteBack", "replicas": 1}
heavy = pytest.mark.heavy


@pytest.fixture
def amazon():
    with store_bills.amazon() as both:
        yield both


def stored(s3):
    keys = [one["Key"] for one in s3.list_objects_v2(Bucket="bucket").get("Contents", []) if ".larder" not in one["Key"]]
    return {key: s3.get_object(Bucket="bucket", Key=key)["Body"].read() for key in keys}


def status(instance):
    return instance.cli("status").stdout


@heavy
@pytest.mark.parametrize("code", [400, 403, 409, 412, 501])
def test_a_refused_copy_is_uploaded(amazon, instance, code):
    front, s3 = amazon
    front.refuses = lambda r: r.headers["x-amz-copy-source"] and r.error(code, "Odd")
    s3.put_object(Bucket="bucket", Key="model.tmp", Body=DATA[:6 * MIB], Metadata={"a": "1"})
    change_attributes(instance.start(on_amazon(front, write=THROUGH)))
    append(instance.mount / "model.pt", b"more")
    assert stored(s3) == {"model.pt": DATA[:6 * MIB] + b"more"}
    assert s3.head_object(Bucket="bucket", Key="model.pt")["Metadata"].items() >= {("a", "1"), ("mode", str(0o100600))}
    assert re.search(rf"copy some objects .HTTP {code} Odd.*MiB in 3 files.*\n.*copy parts", status(instance))


@heavy
def test_the_upload_after_a_refused_copy_spares_another_writers_object(amazon, instance):
    front, s3 = amazon
    s3.put_object(Bucket="bucket", Key="old", Body=DATA[:MIB])
    front.refuses = lambda r: (r.headers["x-amz-copy-source"] and r.key == "new" and
                               s3.put_object(Bucket="bucket", Key="new", Body=b"theirs") and r.error(400, "Odd"))
    root = instance.start(on_amazon(front, write=BACK)).mount
    (root / "old").rename(root / "new")
    assert "conflict" in instance.cli("flush", "data", check=1).stderr
    assert stored(s3)["new"] == b"theirs" and DATA[:MIB] in stored(s3).values()


@heavy
def test_parts_are_copied_without_the_condition_that_r2_lacks(amazon, instance):
    front, s3 = amazon
    front.refuses = lambda r: "partNumber" in r.query and r.headers["x-amz-copy-source-if-match"] and r.error(501, "NotImplemented")
    s3.put_object(Bucket="bucket", Key="model.tmp", Body=DATA)
    append(instance.start(on_amazon(front, write=THROUGH)).mount / "model.tmp", b"more")
    change_attributes(instance)
    assert stored(s3) == {"model.pt": DATA + b"more"}
    assert sum(int(headers.get("Content-Length", 0)) for _, headers in front.log) < MIB


@heavy
@pytest.mark.parametrize(("step", "code"), [("uploads", 501), ("partNumber", 409), ("partNumber", 412)])
def test_refused_parts_become_one_request(amazon, instance, step, code):
    front, s3 = amazon
    front.refuses = lambda r: r.key == "large" and step in r.query and r.error(code, "Odd")
    (instance.start(on_amazon(front, write=THROUGH)).mount / "large").write_bytes(DATA)
    assert stored(s3) == {"large": DATA} and "refuses uploads in parts" in status(instance)


@heavy
@pytest.mark.parametrize("ignores_conditions", [False, True])
def test_a_restarted_node_sends_one_request_only_if_conditions_protect_it(amazon, instance, ignores_conditions):
    front, s3 = amazon

    def respond(r):
        if ignores_conditions and ".larder" in r.key and r.headers["If-None-Match"]:
            return r.reply(200, etag='"1"')
        return "uploads" in r.query and r.error(501, "NotImplemented")

    front.refuses = respond
    (instance.start(on_amazon(front, write=THROUGH)).mount / "small").write_bytes(b"1")
    instance.down()
    instance.end()
    root = instance.start(on_amazon(front, write=THROUGH), disk=None).mount
    with pytest.raises(OSError, match="Input/output") if ignores_conditions else contextlib.nullcontext():
        (root / "large").write_bytes(DATA)
    assert ("large" in stored(s3)) != ignores_conditions


@heavy
@pytest.mark.parametrize("responses", [[(409, "Odd"), (409, "Odd"), (504, "Timeout"), (409, "Odd")],
                                       [(409, "PendingCopyOperation")] * 3], ids=["lost-reply", "pending-copy"])
def test_a_conflict_with_an_own_request_is_no_refusal(amazon, instance, responses):
    front, s3 = amazon
    left, pending = list(responses), []
    front.refuses = lambda r: r.key == "f" and r.command == "PUT" and (
        r.error(*left.pop(0)) if left else pending.append(instance.cli("pending", "data", "-o", "json").stdout))
    (instance.start(on_amazon(front, write=BACK)).mount / "f").write_bytes(b"data")
    wait_for("the upload", lambda: stored(s3) == {"f": b"data"}, 60)
    assert responses[-1][1] in pending[0] and "refus" not in pending[0], pending


@heavy
def test_a_bucket_that_refuses_deletes_is_not_probed_for_empty_prefixes(amazon, instance):
    front, s3 = amazon
    front.actions -= {"DeleteObject", "DeleteObjectVersion"}
    s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
    for key in "f", "run/5/w":
        s3.put_object(Bucket="bucket", Key=key)
    root = instance.start(on_amazon(front, write=THROUGH)).mount
    assert (root / "f").is_file() and os.listdir(root / "run") == ["5"]
    assert not [path for path, _ in front.log if path.endswith("-probe")]


@heavy
@pytest.mark.parametrize(("key", "code"), [("odd/f", 409), ("odd/f", 412), ("odd/", 409)])
def test_a_conflict_that_never_passes_is_a_refusal_of_that_object_alone(amazon, instance, key, code):
    front, s3 = amazon
    front.refuses = lambda r: r.key == key and r.command == "PUT" and r.error(code, "Odd")
    root = instance.start(on_amazon(front, write=BACK)).mount
    for path in root / "odd/f", root / "other/f":
        path.parent.mkdir()
        path.write_bytes(b"data")
    assert "keeps refusing" in instance.cli("flush", "data", check=1, timeout=50).stderr
    wait_for("the other directory", lambda: "other/f" in stored(s3))
    front.refuses = lambda _: False
    wait_for("the upload", lambda: instance.cli("flush", "data").returncode == 0)
    assert stored(s3)["odd/f"] == b"data"


@heavy
@pytest.mark.parametrize("lacking", [set(), {"PutObjectVersionTagging"}], ids=["whole", "less"])
def test_the_policy_of_the_manual_stores_times_without_a_version(amazon, instance, lacking):
    front, s3 = amazon
    front.actions -= lacking
    front.server_header = "AmazonS3"
    s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
    path = instance.start(on_amazon(front, write=THROUGH)).mount / "model"
    path.write_bytes(DATA[:MIB])
    os.utime(path, (5, 5))
    flush(instance)
    assert len(s3.list_object_versions(Bucket="bucket", Prefix="model")["Versions"]) == 1 + len(lacking)
    for text in status(instance), doctor(instance):
        assert ("s3:PutObjectVersionTagging" in text) == bool(lacking), text
    assert (restart_empty(instance, on_amazon(front)) / "model").read_bytes() == DATA[:MIB]
    assert front.denied == lacking


@heavy
def test_a_removed_directory_stays_removed_on_a_versioned_store_without_a_name(amazon, instance):
    front, s3 = amazon
    s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
    for key in "run/5/w", "run/10/w":
        s3.put_object(Bucket="bucket", Key=key)
    s3.delete_object(Bucket="bucket", Key="run/5/w")
    assert os.listdir(instance.start(on_amazon(front, write=THROUGH)).mount / "run") == ["10"]
    assert s3.list_objects_v2(Bucket="bucket", Delimiter="/")["CommonPrefixes"] == [{"Prefix": "run/"}]


@heavy
def test_an_object_that_the_store_decompresses_is_read_and_removed_despite_throttling(amazon, instance):
    front, s3 = amazon
    packed, throttled = gzip.compress(b"{}"), set()

    def respond(r):
        if r.key == "a" and r.command != "HEAD" and r.command not in throttled:
            return throttled.add(r.command) or r.error(400, "ThrottlingException")
        return (r.key == "a" and r.command in ("GET", "HEAD") and not r.headers["Accept-Encoding"] and
                r.reply(200, "{}", content_length=None, connection="close", etag='W/"1"'))

    front.refuses = respond
    s3.put_object(Bucket="bucket", Key="a", Body=packed, ContentEncoding="gzip")
    assert (instance.start(on_amazon(front, sync={"mode": "OnDemand"})).mount / "a").read_bytes() == packed
    (restart_empty(instance, on_amazon(front, write=THROUGH)) / "a").unlink()
    assert not stored(s3) and throttled == {"GET", "DELETE"}


@heavy
def test_events_of_own_changes_and_of_new_files_cause_no_listing(amazon, instance):
    front, s3 = amazon
    other = store_bills.client(front.url)
    s3.put_object(Bucket="bucket", Key="out/old")
    out = instance.start(on_amazon(front, write=THROUGH, freshness=HOUR, sync={"events": {"queue": front.queue_url}})).mount / "out"
    await_events(front)
    assert os.listdir(instance.mount) + os.listdir(out) == ["out", "old"]
    front.log.clear()
    (out / "d").mkdir()
    (out / "tmp").write_text("ours")
    (out / "tmp").rename(out / "own")
    (out / "old").unlink()
    other.put_object(Bucket="bucket", Key="out/foreign", Body=b"1")
    await_events(front)
    assert sorted(os.listdir(out)) == ["d", "foreign", "own"]
    other.put_object(Bucket="bucket", Key="out/own", Body=b"theirs")
    await_events(front)
    assert (out / "own").read_text() == "theirs" and not front.listings(), " ".join(path for path, _ in front.log)
    other.delete_object(Bucket="bucket", Key="out/own")
    other.put_object(Bucket="bucket", Key="out/new/f")
    await_events(front)
    assert sorted(os.listdir(out)) == ["d", "foreign", "new"]


@pytest.mark.long
@pytest.mark.parametrize("kind", ["gcs", "azure"])
def test_listed_metadata_is_not_asked_for_again(instance, kind):
    assert store_bills.long_listing(instance, kind) <= 15


@pytest.mark.long
def test_a_service_account_key_may_patch_and_move(instance):
    assert store_bills.soft_deleted(instance) == 0


@pytest.mark.long
def test_refused_patches_and_soft_delete_are_reported(instance):
    with store_bills.google() as (store, dataset):
        store.permissions.remove("update")
        store.add("model.tmp", DATA[:MIB], {})
        change_attributes(instance.start(dataset))
        for text in status(instance), doctor(instance):
            assert "refuses to change metadata" in text and "refuses to move" in text, text
        assert "the bucket has soft delete" in text and "objectViewer" not in text


@pytest.mark.long
@pytest.mark.parametrize("limit", [5000 * MIB, MIB], ids=["one-request", "rename"])
def test_a_data_lake_file_that_takes_no_blocks_is_replaced(instance, limit):
    with DataLake() as store:
        store.put_limit, acl = limit, "user::rw-,group::---,other::---"
        store.add("t/a", Blob(b"old", acl=acl, by_dfs=True))
        store.add("t/b", Blob(DATA[:6 * MIB], acl=acl, by_dfs=True))
        root = instance.start(document(source("azure", store.url), write=THROUGH)).mount
        (root / "t/a").write_bytes(DATA)
        append(root / "t/b", b"more")
        files = {key: (blob.data, blob.acl) for key, blob in store.blobs.items() if key.startswith("t/")}
        assert files == {"t/a": (DATA, acl), "t/b": (DATA[:6 * MIB] + b"more", acl)}


@pytest.mark.long
def test_a_data_lake_directory_with_content_gets_its_mode(instance):
    with DataLake() as store:
        store.add("d/f", Blob(b"1"))
        store.blobs["d"].headers["x-ms-meta-team"] = "a"
        (instance.start(document(source("azure", store.url), write=THROUGH)).mount / "d").chmod(0o700)
        flush(instance)
        assert store.blobs["d"].headers.items() >= {("x-ms-meta-team", "a"), ("x-ms-meta-mode", str(0o40700))}
        assert len(re.findall("ok +(data-lake|directories|links|times)", text := doctor(instance))) == 4, text


@heavy
def test_a_data_lake_directory_with_too_much_metadata_loses_none(instance):
    with DataLake() as store:
        store.add("d/f", Blob(b"1"))
        pairs = {f"x-ms-meta-k{i}": "1" for i in range(97)}
        store.blobs["d"].headers.update(pairs)
        (instance.start(document(source("azure", store.url), write=BACK)).mount / "d").chmod(0o700)
        said = instance.cli("flush", "data").stderr
        assert store.blobs["d"].headers.items() >= pairs.items() and "more metadata" in said


@heavy
def test_up_names_a_dfs_endpoint_that_does_not_respond(instance):
    with DataLake() as store:
        store.hook = lambda r: ".dfs." in r.headers["Host"] or store.respond(r)
        instance.start(document(source("azure", store.url), write=THROUGH))
        assert re.search("larder: warning: .*azure.namespace: Flat", instance.output())
