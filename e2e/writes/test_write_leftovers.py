"""Two clusters on one bucket: neither tears the other's checkpoint unnoticed, and what one leaves behind can be found and removed."""
import contextlib
import json
import os
import shutil

import pytest
from test_contract import start_store

from harness import Instance, file_dataset, kill_processes, own_folder, wait_for
from relay import Relay
from snapshots import dataset, s3
from test_undelete import Bucket
from test_write_progress import MARKER, save
from test_write_safety import DENIED, await_states, error_of, pending
from writable import GIVE_UP_SOON, MIB, files_of, flush, writable

SHARDS = {f"run/step/shard-{n}": bytes([n]) for n in range(3)}


@pytest.fixture
def other():
    with own_folder() as folder:
        one = Instance(folder)
        yield one
        one.end()


def leftovers(instance, *words, check=0):
    lines = instance.cli("leftovers", *words, "-o", "json", check=check).stdout.splitlines()
    return {item["path"]: item for item in map(json.loads, lines)}


def publish_all_but_the_last_shard(instance, origin):
    origin.fault(match="PUT bucket/run/step/shard-2", **DENIED)
    save(instance.mount, {name.replace("step", "step.tmp"): data for name, data in SHARDS.items()})
    (instance.mount / "run/step.tmp").rename(instance.mount / "run/step")
    await_states(instance, **{"run/step/shard-2": "refused"})
    wait_for("two shards", lambda: len(list(origin.root.glob("bucket/run/step/shard-*"))) == 2)


def test_a_flush_fails_for_a_directory_that_another_cluster_has_moved(instance, other, origin):
    for one in instance, other:
        one.start(writable(origin))
    publish_all_but_the_last_shard(instance, origin)
    (other.mount / "run/step/eval").mkdir(parents=True)
    flush(other)
    (moved,) = origin.root.glob("bucket/run/.step.conflict-*")
    origin.heal()
    assert moved.name in instance.cli("flush", "data", check=1).stderr
    assert pending(instance)["run/step"]["state"] == "vanished"
    assert files_of(instance.mount / "run/step") == {"shard-2": b"\2"}
    assert files_of(moved) == {"shard-0": b"\0", "shard-1": b"\1"}
    flush(instance)


def test_a_marker_that_another_cluster_has_taken_stays_and_names_that_cluster(instance, other, origin):
    for one in instance, other:
        one.start(writable(origin))
    publish_all_but_the_last_shard(instance, origin)
    first = leftovers(instance, "data")["run/step"]["cluster"]
    origin.fault(match="PUT bucket/run/step/slow", **DENIED)
    save(other.mount, {"run/new.tmp/shard-0": b"other", "run/new.tmp/slow": b"other"})
    (other.mount / "run/new.tmp").rename(other.mount / "run/step")
    wait_for("the other's marker", lambda: leftovers(other, "data:/run/step")["run/step"]["cluster"] != first)
    origin.heal()
    origin.fault(match="PUT bucket/run/step/slow", **DENIED)
    assert "someone else has taken this directory" in instance.cli("flush", "data", check=1).stderr
    assert (origin.root / f"bucket/run/{MARKER}step").exists()
    assert not leftovers(instance, "data", "--from", first, "--remove")


def test_a_marker_that_cannot_be_checked_is_not_removed(instance, origin):
    instance.start(writable(origin, source=GIVE_UP_SOON))
    publish_all_but_the_last_shard(instance, origin)
    origin.heal()
    origin.fault(match=f"HEAD bucket/run/{MARKER}step", status=503)
    instance.cli("pending", "data:/run/step/shard-2", "--retry", check=0)
    wait_for("the failed check", lambda: "cannot check the marker" in instance.cli("pending", check=0).stdout)
    assert (origin.root / f"bucket/run/{MARKER}step").exists()
    origin.heal()
    flush(instance)
    assert files_of(origin.root / "bucket") == SHARDS


def test_a_marker_without_files_is_removed_when_its_directory_is_made_again(instance, origin):
    origin.request("PUT", f"/bucket/{MARKER}step", b"", {"x-amz-meta-lardertag": "1234567800000000-0-0-0"})
    origin.put("step/", b"")
    root = instance.start(writable(origin)).mount
    assert leftovers(instance, "data")["step"]["cluster"] == "12345678"
    save(root, {"step/new": b"1"})
    flush(instance)
    assert files_of(origin.root / "bucket") == {"step/new": b"1"}


def test_a_directory_whose_upload_has_ended_is_not_moved(instance, other, origin):
    for one in instance, other:
        one.start(writable(origin))
    publish_all_but_the_last_shard(instance, origin)
    assert os.listdir(other.mount / "run") == []
    origin.heal()
    flush(instance)
    (other.mount / "run/step/eval").mkdir(parents=True)
    flush(other)
    assert files_of(origin.root / "bucket") == files_of(other.mount) == SHARDS


def test_a_marker_that_is_gone_fails_no_flush_of_a_whole_directory(instance, origin):
    instance.start(writable(origin))
    publish_all_but_the_last_shard(instance, origin)
    origin.delete(f"run/{MARKER}step")
    origin.heal()
    flush(instance)
    assert files_of(origin.root / "bucket") == SHARDS


def test_a_refused_list_of_uploads_is_not_an_empty_one(instance, origin):
    origin.put("kept", b"1")
    instance.start(writable(origin))
    origin.fault(match="uploads", **DENIED)
    done = instance.cli("leftovers", "data", check=1)
    assert "s3:ListBucketMultipartUploads" in done.stderr and "no leftovers" not in done.stdout


def test_the_leftovers_of_a_lost_cluster_are_found_and_removed(instance, other, origin):
    origin.put("kept", b"1")
    bucket, small = origin.root / "bucket", writable(origin, extra="  cache: {quota: 16Mi}\n")
    with open(other.start(small).mount / "model", "wb", 0) as f:
        f.write(bytes(24 * MIB))
        publish_all_but_the_last_shard(other, origin)
        spills, before = {path.name for path in bucket.glob(".larder-moved-*")}, files_of(bucket)
        own = leftovers(other, "data")
        assert spills and own.keys() == spills | {"run/step"} and all(item["in_use"] for item in own.values())
        (cluster,) = {item["cluster"] for item in own.values()}
        assert not any(item["removed"] for item in leftovers(other, "data", "--from", cluster, "--remove", check=1).values())
        assert files_of(bucket) == before and "temporary objects" not in other.cli("status", check=0).stdout
        kill_processes(other, stop_first=True)
        with pytest.raises(OSError, match=r"not connected|abort"):
            f.close()

    root = instance.start(writable(origin)).mount
    (root / "new").write_bytes(b"2")
    flush(instance)
    wait_for("the warning", lambda: ".larder-moved-spill-" in instance.cli("status", check=0).stdout)
    assert error_of(shutil.rmtree, root / "run") == "ENOTEMPTY"
    assert "larder leftovers" in instance.cli("doctor", "data").stdout
    found = leftovers(instance, "data")
    assert found.keys() == own.keys() and not any(item["in_use"] for item in found.values())
    assert [int(found["run/step"][key]) for key in ("objects", "bytes")] == [2, 2]
    assert leftovers(instance, "data:/run").keys() == leftovers(instance, "data:/run/step").keys() == {"run/step"}
    assert "may still be running" in instance.cli("leftovers", "data", check=0).stderr

    for words, status in ((["data"], 2), (["data:/kept"], 1), (["data:/run"], 1),
                          (["data", "--from", "x"], 2), (["data", "--from", "0" * 8], 0)):
        assert not leftovers(instance, *words, "--remove", check=status)
    assert files_of(bucket) == before | {"new": b"2"}
    assert leftovers(instance, "data:/run/step", "--remove")["run/step"]["removed"]
    (root / "run").rmdir()
    assert leftovers(instance, "data", "--from", cluster, "--remove").keys() == spills
    flush(instance)
    assert files_of(bucket) == {"kept": b"1", "new": b"2"}
    assert "leftovers" not in instance.cli("status", check=0).stdout


def test_a_directory_of_another_dataset_of_this_cluster_is_never_removed(instance, origin):
    document = writable(origin)
    root = instance.start(document + "---\n" + document.replace("name: data", "name: second")).mount
    origin.fault(match="PUT bucket/step/b", **DENIED)
    (first,) = root.glob("**/data")
    save(first, {"step.tmp/a": b"1", "step.tmp/b": b"2"})
    (first / "step.tmp").rename(first / "step")
    wait_for("the first file", (origin.root / "bucket/step/a").exists)
    assert leftovers(instance, "second:/step", "--remove", check=1)["step"]["in_use"]
    assert files_of(origin.root / "bucket").keys() == {MARKER + "step", "step/a"}


def test_what_a_mount_shows_is_never_removed(instance, origin):
    files = {MARKER + "step": b"", "step/part": b"1", "logs/.larder-moved-2024-01": b"2"}
    for key, data in files.items():
        origin.put(key, data)
    within = writable(origin).replace("bucket: bucket", "bucket: bucket, prefix: step/").replace("name: data", "name: within")
    instance.start(writable(origin) + "---\n" + within)
    for path in "step", "logs/.larder-moved-2024-01":
        assert leftovers(instance, f"data:/{path}", "--remove", check=1)[path]["in_use"]
    assert files_of(origin.root / "bucket") == files


def test_leftovers_in_a_file_system_are_removed_without_following_links(instance, folder):
    store = folder / "store"
    save(store, {MARKER + "step": b"", "step/sub/a": b"1", "outside/kept": b"2", "outside/.larder-upload-0123": b"3",
                 ".larder-moved-notes": b"4"})
    (store / "step/link").symlink_to("../outside")
    for path in store, store / "step", store / "step/sub", store / "outside":
        path.chmod(0o777)
    instance.start(file_dataset(store, extra="  write: {mode: WriteThrough}\n"))
    assert leftovers(instance, "data").keys() == {"step", "outside/.larder-upload-0123"}
    for path in "step", "outside/.larder-upload-0123":
        assert leftovers(instance, f"data:/{path}", "--remove")[path]["removed"]
    assert files_of(store) == {"outside/kept": b"2", ".larder-moved-notes": b"4"} and not (store / "step").exists()


@pytest.mark.heavy
def test_open_multipart_uploads_are_listed_and_removed_only_by_their_path(instance):
    with contextlib.ExitStack() as stack:
        bucket = Bucket(start_store(stack, "minio"))
        keys = ["data/run/a b&c", "data/run/model", "data/run/model-2", "data/runs", "other/model"]
        ids = {key: bucket.s3.create_multipart_upload(Bucket=bucket.name, Key=key)["UploadId"] for key in keys}
        bucket.put("run/model", b"stored")
        instance.start(bucket.document())
        found = leftovers(instance, "data")
        assert {path: item["kind"] for path, item in found.items()} == {key[5:]: "upload" for key in keys[:4]}
        assert leftovers(instance, "data:/run").keys() == {key[5:] for key in keys[:3]}
        assert not leftovers(instance, "data:/run", "--remove", check=1)
        assert not leftovers(instance, "data", "--from", "0" * 8, "--remove")
        assert leftovers(instance, "data:/run/model", "--remove").keys() == {"run/model"}
        assert leftovers(instance, "data").keys() == found.keys() - {"run/model"}
        assert bucket.get("run/model") == b"stored"
        bucket.s3.list_parts(Bucket=bucket.name, Key="other/model", UploadId=ids["other/model"])
        instance.end()


@pytest.mark.heavy
def test_an_upload_that_another_dataset_of_the_cluster_may_need_is_not_removed(instance):
    with contextlib.ExitStack() as stack:
        bucket = Bucket(start_store(stack, "minio"))
        relay = stack.enter_context(Relay(bucket.store.url))
        root = instance.start(bucket.document() + dataset(
            "inner", sources=[s3(relay.url, bucket.name, "data/run/", "keys")], write={"mode": "WriteBack"})).mount
        relay.throttles = lambda request: request.startswith(f"PUT /{bucket.name}/data/run/model")
        (root / "inner/model").write_bytes(b"pending")
        upload = bucket.s3.create_multipart_upload(Bucket=bucket.name, Key="data/run/model")["UploadId"]
        assert leftovers(instance, "data")["run/model"]["in_use"]
        instance.cli("leftovers", "data:/run/model", "--remove")
        bucket.s3.list_parts(Bucket=bucket.name, Key="data/run/model", UploadId=upload)
        relay.throttles = None
        instance.cli("flush", "inner", check=0)
        assert leftovers(instance, "data:/run/model", "--remove")["run/model"]["removed"]
        instance.end()
