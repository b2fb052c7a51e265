"""The gateway beside another client of the same bucket on a real MinIO: prefixes, markers, headers, ETags and outages."""
import concurrent.futures
import os
import subprocess
import threading
import time

import botocore.exceptions
import pytest

import real_stores
from harness import ROOT, build_dir, random_bytes, wait_for
from relay import Relay
from test_gateway import KEYS, client, error_of, get
from test_gateway_buckets import BUCKET, ON_DEMAND, dataset, listing, start, store  # noqa: F401
from writable import MIB, flush

pytestmark = pytest.mark.heavy
MODES = ["WriteThrough", "WriteBack"]
TABLES = {"preset": "Tables"}


def start_writable(instance, store, mode="WriteThrough", **spec):
    return start(instance, dataset(store, "data", write={"mode": mode}, **({"freshness": TABLES} | spec)))


def put(s3, *keys, **more):
    return [s3.put_object(Bucket=BUCKET, Key=key, **({"Body": b"" if key.endswith("/") else b"1"} | more)) for key in keys][-1]


def delete(s3, *keys):
    for key in keys:
        s3.delete_object(Bucket=BUCKET, Key=key)


def keys_of(s3, prefix=""):
    return [key for key, _, _ in listing(s3, Prefix=prefix)[0]]


def hold_deletions(store, mode):
    """Keeps those of a WriteBack Dataset pending."""
    store.relay.throttles = (lambda request: request.startswith("DELETE")) if mode == "WriteBack" else None


@pytest.mark.parametrize("mode", MODES)
def test_a_prefix_whose_last_key_was_deleted_shows_the_new_keys_of_others(store, instance, mode):
    views = {"get": lambda top: get(ours, f"{top}/a/new", BUCKET) == b"1",
             "recursive": lambda top: [key for key in keys_of(ours) if key.startswith(top)] == [f"{top}/a/new"],
             "inside": lambda top: listing(ours, Prefix=f"{top}/", Delimiter="/") == ([], [f"{top}/a/"]),
             "outside": lambda top: f"{top}/" in listing(ours, Delimiter="/")[1]}
    put(store, *(f"{top}/{name}" for top in views for name in ("a/old", "b/old")))
    ours = start_writable(instance, store, mode)
    hold_deletions(store, mode)
    for top, shows_new_key in views.items():
        for directory in ("", "a/", "b/"):
            listing(ours, Prefix=f"{top}/{directory}", Delimiter="/")
        delete(ours, f"{top}/a/old", f"{top}/b/old")
        assert f"{top}/" not in listing(ours, Delimiter="/")[1] and not keys_of(ours, top)
        put(store, f"{top}/a/new")
        assert shows_new_key(top), top
    store.relay.throttles = None
    flush(instance)
    assert keys_of(ours) == keys_of(store) == sorted(f"{top}/a/new" for top in views)


@pytest.mark.parametrize("mode", MODES)
def test_a_marker_is_deleted_exactly_when_a_client_deletes_it(store, instance, mode):
    put(store, "kept/", "kept/x", "full/", "full/x", "batch/", "batch/x", "batch/y", "empty/")
    ours = start_writable(instance, store, mode)
    for prefix in ("", "kept/", "full/", "batch/", "empty/"):
        listing(ours, Prefix=prefix, Delimiter="/")
    put(store, "unseen/")
    hold_deletions(store, mode)
    delete(ours, "unseen/", "kept/x", "full/", "empty/")
    ours.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in ("batch/", "batch/x", "batch/y")]})
    put(store, "empty/new")
    expected = ["empty/new", "full/x", "kept/"]
    assert keys_of(ours) == expected and (mode == "WriteBack" or keys_of(store) == expected)
    store.relay.throttles = None
    flush(instance)
    assert keys_of(store) == keys_of(ours) == expected


@pytest.mark.parametrize("mode", MODES)
def test_a_marker_is_deleted_after_the_keys_below_it(store, instance, mode):
    put(store, "d/", "d/f", "a/", "a/b/", "a/b/f", "file")
    ours = start_writable(instance, store, mode, freshness={})
    for prefix in ("", "d/", "a/", "a/b/"):
        listing(ours, Prefix=prefix, Delimiter="/")
    delete(ours, "d/f", "d/", "a/b/f", "a/b/", "a/")
    assert mode == "WriteBack" or keys_of(store) == ["file"]
    delete(ours, "file/", "never/there/")
    flush(instance)
    assert keys_of(store) == keys_of(ours) == ["file"]


@pytest.mark.parametrize("mode", MODES)
def test_a_deletion_that_cannot_reach_the_store_fails(store, instance, mode):
    stored = ["a/.larder-upload-1/", "a/x%~e/"]
    put(store, *stored)
    ours = start_writable(instance, store, mode)
    keys = [*stored, "a//", f"a/{'x' * 300}/", "a//b", f"a/{'x' * 300}"]
    assert [error_of(ours.delete_object, Bucket=BUCKET, Key=key) for key in keys] == ["InvalidRequest"] * len(keys)
    batch = ours.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in keys]})
    assert [error["Key"] for error in batch["Errors"] if "delete it in the store" in error["Message"]] == keys
    delete(ours, "a/x%~e%~q/")  # the name under which the gateway lists it
    flush(instance)
    assert keys_of(store) == stored[:1]


def test_a_pending_deletion_spares_a_marker_that_was_made_again(store, instance):
    put(store, "again/", "data/", "old/")
    ours = start_writable(instance, store, "WriteBack", freshness={})
    assert keys_of(ours) == keys_of(store)
    store.relay.throttles = lambda request: request.startswith(("HEAD", "DELETE")) and request.endswith("/")
    delete(ours, "again/", "data/", "old/")
    put(store, "data/", Body=b"theirs")
    time.sleep(5)  # the store's times have whole seconds, and Larder allows for 3 s of error
    put(store, "again/")
    store.relay.throttles = None
    flush(instance)
    assert keys_of(store) == ["again/", "data/"] and get(store, "data/", BUCKET) == b"theirs"


def test_rmdir_sends_no_delete_for_a_marker_that_does_not_exist(store, instance):
    put(store, "d/f")
    start_writable(instance, store, "WriteBack", freshness={})
    subprocess.run(["rm", "-r", instance.mount / "d"], check=True)
    flush(instance)
    assert keys_of(store) == []
    assert {request.split()[0] for request in store.relay.log if request.endswith("/d/")} == {"HEAD"}


def test_an_empty_directory_without_a_marker_is_removed_from_versitygw(folder, instance):
    (folder / "versitygw").mkdir()
    with real_stores.versitygw(folder / "versitygw", KEYS) as endpoint, Relay(endpoint) as relay:
        theirs = client(endpoint)
        theirs.relay = relay
        theirs.create_bucket(Bucket=BUCKET)
        plain = next((folder / "versitygw").rglob(BUCKET)) / "plain"
        plain.mkdir()
        start_writable(instance, theirs, freshness={})
        assert os.listdir(instance.mount) == ["plain"]
        (instance.mount / "plain").rmdir()
        assert not plain.exists()


def test_a_directory_whose_files_are_deleted_late_is_removed_from_versitygw(folder, instance):
    (folder / "versitygw").mkdir()
    with real_stores.versitygw(folder / "versitygw", KEYS) as endpoint, Relay(endpoint) as relay:
        theirs = client(endpoint)
        theirs.relay = relay
        theirs.create_bucket(Bucket=BUCKET)
        put(theirs, "d/", "d/f")
        start_writable(instance, theirs, "WriteBack", freshness={})
        relay.throttles = lambda request: request.startswith("DELETE")
        subprocess.run(["rm", "-r", instance.mount / "d"], check=True)
        time.sleep(5)  # the deletion of the file then gives the marker a time well after the rmdir
        relay.throttles = None
        flush(instance)
        assert keys_of(theirs) == []


@pytest.mark.parametrize("mode", MODES)
def test_cached_headers_belong_to_the_write_whose_bytes_are_served(store, instance, mode):
    def shown(key):
        flush(instance)
        response = ours.get_object(Bucket=BUCKET, Key=key)
        assert ours.head_object(Bucket=BUCKET, Key=key)["Metadata"] == response["Metadata"]
        return response["Body"].read(), response["Metadata"].get("v"), response.get("ContentEncoding")

    ours = start_writable(instance, store, mode, freshness={"listings": "1m"})
    for key, body in (("k", b"1"), ("empty", b"")):
        for version in ("first", "second"):
            put(ours, key, Body=body, Metadata={"v": version})
            assert shown(key) == (body, version, None)
        ours.copy_object(Bucket=BUCKET, Key=key, CopySource=f"{BUCKET}/{key}", MetadataDirective="REPLACE", Metadata={"v": "copy"})
        assert shown(key) == (body, "copy", None)
    put(ours, "replaced", Metadata={"v": "ours"})
    flush(instance)
    assert (instance.mount / "replaced").read_bytes() == b"1"  # caches the bytes, but not the headers
    put(store, "replaced", Body=b"theirs", Metadata={"v": "theirs"}, ContentEncoding="gzip")
    assert shown("replaced") in [(b"1", "ours", None), (b"theirs", "theirs", "gzip")]


def test_deleting_a_marker_does_not_wait_for_an_open_file_below_it(store, instance):
    put(store, "d/", "d/x")
    ours = start_writable(instance, store)
    with open(instance.mount / "d/open", "wb", buffering=0) as file:
        file.write(b"1")
        delete(ours, "d/")
        assert keys_of(store) == ["d/x"]
    assert keys_of(store) == ["d/open", "d/x"]


@pytest.mark.parametrize("versioned", [False, True])
@pytest.mark.parametrize("first_writer", ["read-only", "store", "gateway"])
def test_an_overwrite_with_the_same_bytes_shows_its_headers_at_once(store, instance, first_writer, versioned):
    if versioned:
        store.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    ours = start(instance, dataset(store, "data", **ON_DEMAND)) if first_writer == "read-only" else start_writable(instance, store)
    put(ours if first_writer == "gateway" else store, "k", Metadata={"v": "first"})
    assert ours.head_object(Bucket=BUCKET, Key="k")["Metadata"] == {"v": "first"}
    for number in range(5):
        stored = put(store, "k", Metadata={"v": str(number)}, ContentType=f"text/{number}")
        shown = ours.get_object(Bucket=BUCKET, Key="k")
        assert (shown["Metadata"], shown["ContentType"], shown.get("VersionId"), shown["ETag"]) == (
            {"v": str(number)}, f"text/{number}", stored.get("VersionId"), stored["ETag"])

    def costs_one_request():
        before = store.relay.requests
        return get(ours, "k", BUCKET) == b"1" and store.relay.requests == before + 1

    if first_writer == "read-only":
        wait_for("the headers to settle", costs_one_request)


@pytest.mark.parametrize("mode", MODES)
def test_an_overwrite_with_the_same_bytes_shows_its_time(store, instance, mode):
    def listed(s3, **more):
        return {o["Key"]: int(o["LastModified"].timestamp()) for o in s3.list_objects_v2(Bucket=BUCKET, **more)["Contents"]}

    def headed(s3):
        return {key: int(s3.head_object(Bucket=BUCKET, Key=key)["LastModified"].timestamp()) for key in keys}

    keys = ["copied", "imported", "mounted", "part-0123456789ab.parquet", "put"]
    put(store, "imported", "part-0123456789ab.parquet")
    ours = start_writable(instance, store, mode)
    put(ours, "put")
    ours.copy_object(Bucket=BUCKET, Key="copied", CopySource=f"{BUCKET}/imported")
    (instance.mount / "mounted").write_bytes(b"1")
    os.utime(instance.mount / "mounted", (1e9, 1e9))
    flush(instance)
    assert listed(ours) == headed(ours) and headed(ours)["mounted"] == 1e9  # Larder's own uploads are no overwrites
    with open(instance.mount / "mounted", "rb") as held:
        time.sleep(3)  # the store's times have whole seconds, and may be rounded up
        put(store, *keys)
        assert listed(ours) == listed(store)
        assert headed(ours) == headed(store) == listed(ours, Delimiter="/")
        assert held.read() == b"1" and os.fstat(held.fileno()).st_ino == (instance.mount / "mounted").stat().st_ino


def test_immutable_files_of_a_writable_dataset_cost_no_request_until_a_listing_contradicts_them(store, instance):
    def requests_to_read(*keys):
        before = store.relay.requests
        assert all(get(ours, key, BUCKET) == b"1" for key in keys)
        return store.relay.requests - before

    log = [f"t/_delta_log/{number:020}.json" for number in range(3)]
    data = [f"t/day=1/part-{n}-3f2b8c1e-9a4d-4e6f-8b7a-5c0d1e2f3a4b.parquet" for n in range(2)]
    put(store, *log, data[0], "t/day=1/part-0.parquet")
    ours = start_writable(instance, store)
    put(ours, data[1])
    requests_to_read(*log, *data, "t/day=1/part-0.parquet")
    assert requests_to_read(*log, *data) == 0 and requests_to_read("t/day=1/part-0.parquet") > 0
    instance.cli("sync", "data", check=0)
    assert requests_to_read(data[0]) > 0 and requests_to_read(data[0]) == 0
    for number, delimiter in ((1, ""), (0, "/")):  # the table is dropped and created again
        delete(store, log[number + 1])
        put(store, log[number], Body=b"again")
        listing(ours, Prefix="t/_delta_log/", Delimiter=delimiter)
        assert get(ours, log[number], BUCKET) == b"again" and error_of(get, s3=ours, key=log[number + 1], bucket=BUCKET) == "NoSuchKey"


def test_a_warm_delta_query_of_a_writable_dataset_asks_only_for_the_log(store, instance):
    def table(endpoint, *words):
        command = [build_dir() / "tables/bin/python", ROOT / "e2e/gateway/table_writer.py", "delta", endpoint, *KEYS, *words]
        return sorted(subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True, timeout=600).stdout.split())

    subprocess.run(["sh", ROOT / "mk/venv.sh", build_dir(), "tables", ROOT / "e2e/gateway/tables-requirements.txt"], check=True)
    store.create_bucket(Bucket="data")
    rows = table(store.meta.endpoint_url, "first", "12")
    secret, spec = dataset(store, "data", write={"mode": "WriteThrough"}, freshness=TABLES, gateway={})
    spec["spec"]["sources"][0]["s3"]["bucket"] = "data"
    start(instance, [secret, spec])
    assert table(instance.endpoint) == rows
    before = store.relay.requests
    assert table(instance.endpoint) == rows
    assert len(store.relay.log[before:]) <= 3, "\n".join(store.relay.log[before:])


@pytest.mark.parametrize("mode", MODES)
def test_large_objects_have_the_same_etag_in_the_store(store, instance, mode):
    ours, data = start_writable(instance, store, mode), random_bytes(17 * MIB, 1)
    etags = {"whole": put(ours, "whole", Body=data)["ETag"]}
    for key, step, size in (("parts", 6 * MIB, 17 * MIB), ("even", 5 * MIB, 10 * MIB), ("one-part", MIB, MIB)):
        upload = {"Bucket": BUCKET, "Key": key, "UploadId": ours.create_multipart_upload(Bucket=BUCKET, Key=key)["UploadId"]}
        parts = [{"PartNumber": number, "ETag": ours.upload_part(**upload, PartNumber=number, Body=data[at:min(at + step, size)])["ETag"]}
                 for number, at in enumerate(range(0, size, step), 1)]
        etags[key] = ours.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})["ETag"]
    flush(instance)
    assert {key: etag for key, _, etag in listing(store)[0]} == etags and listing(ours) == listing(store)
    assert get(store, "parts", BUCKET) == get(store, "whole", BUCKET) == data
    assert get(ours, "parts", BUCKET, PartNumber=2) == data[6 * MIB:12 * MIB]


def test_a_large_put_keeps_its_etag_while_the_store_is_still_being_probed(store, instance):
    probing, released = threading.Event(), threading.Event()

    def hold_the_first_probe(request):
        if request.startswith(f"PUT /{BUCKET}/.") and not probing.is_set():
            probing.set()
            released.wait(60)
    store.relay.throttles = hold_the_first_probe
    ours = start_writable(instance, store, "WriteBack")
    put(ours, "first")
    assert probing.wait(60)
    etag = put(ours, "whole", Body=random_bytes(17 * MIB, 1))["ETag"]
    wait_for("the upload", lambda: "whole" in keys_of(store), 60)
    released.set()
    flush(instance)
    assert [(key, tag) for key, _, tag in listing(store)[0]][1:] == [("whole", etag)]


def test_a_part_of_over_256_mib_is_split(store, instance):
    ours = start_writable(instance, store)
    upload = {"Bucket": BUCKET, "Key": "k", "UploadId": ours.create_multipart_upload(Bucket=BUCKET, Key="k")["UploadId"]}
    part = {"PartNumber": 1, "ETag": ours.upload_part(**upload, PartNumber=1, Body=bytes(257 * MIB))["ETag"]}
    ours.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    (_, size, etag), = listing(store)[0]
    assert size == 257 * MIB and etag.endswith('-17"')


def test_parts_of_an_upload_that_bypassed_larder_are_not_implemented(store, instance, folder):
    (folder / "large").write_bytes(bytes(9 * MIB))
    store.upload_file(str(folder / "large"), BUCKET, "large")
    ours = start(instance, dataset(store, "data", **ON_DEMAND))
    whole = ours.head_object(Bucket=BUCKET, Key="large", PartNumber=1)
    assert whole["ContentLength"] == 9 * MIB and "PartsCount" not in whole
    assert [error_of(get, s3=ours, key="large", bucket=BUCKET, PartNumber=number) for number in (2, 3)] == [
        "NotImplemented", "InvalidPartNumber"]


@pytest.mark.parametrize("spec", [ON_DEMAND, {"write": {}, "freshness": TABLES}], ids=["read-only", "writable"])
def test_an_outage_is_a_problem_while_requests_wait_and_their_errors_name_it(store, instance, spec):
    def message_of(call, **arguments):
        with pytest.raises(botocore.exceptions.ClientError) as failure:
            call(Bucket=BUCKET, **arguments)
        return failure.value.response["Error"]["Message"]

    def problems():
        return [problem["message"] for problem in instance.json("top", "--interval=0.1")["problems"]]

    put(store, "k")
    secret, described = dataset(store, "data", **spec)
    described["spec"]["sources"][0]["timeout"] = "10s"
    ours = start(instance, [secret, described])
    assert get(ours, "k", BUCKET) == b"1" and not problems()
    store.relay.throttles = lambda request: True
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        failing = [pool.submit(message_of, ours.get_object, Key="k"), pool.submit(message_of, ours.list_objects_v2)]
        wait_for("the problem", lambda: any("requests to the store are failing" in message for message in problems()))
        assert not all(request.done() for request in failing)
    assert all("503" in request.result() for request in failing), [request.result() for request in failing]


@pytest.mark.parametrize("spec", [ON_DEMAND, {}], ids=["lookup", "body"])
def test_a_silent_store_is_a_problem_before_requests_time_out(store, instance, spec):
    def holds(_):
        return not answers.wait(60)

    put(store, "k")
    ours, answers = start(instance, dataset(store, "data", **spec)), threading.Event()
    store.relay.throttles = holds
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        reading = pool.submit(get, ours, "k", BUCKET)
        wait_for("the problem", lambda: "an S3 read has been waiting" in str(instance.json("top", "--interval=0.1")["problems"]))
        answers.set()
    assert reading.result() == b"1" and not instance.json("top", "--interval=0.1")["problems"]
