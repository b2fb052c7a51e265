"""S3 writes through the gateway while another client writes to the bucket, or the store refuses them."""
import concurrent.futures
import re
import subprocess
import sys
import urllib.request

import pytest

import real_stores
from harness import ROOT, build_dir, random_bytes, s3_dataset, wait_for
from test_gateway import KEY_FILE, KEYS, client, error_of, get, serve
from test_gateway_writes import begin, keys_of, part, put
from writable import GIVE_UP_SOON, MIB, files_of, flush, writable

MODES = ["WriteThrough", "WriteBack"]


@pytest.mark.parametrize("mode", MODES)
def test_conditions_are_the_stores_and_plain_writes_win(origin, instance, mode):
    s3, bucket = serve(instance, writable(origin, mode)), origin.root / "bucket"
    etags = {key: put(s3, key, b"ours") for key in ("t/changed", "t/replaced", "t/deleted", "t/kept")}
    flush(instance)
    for key in ("t/commit", "t/changed", "t/replaced", "t/deleted", "t/unseen"):
        origin.put(key, b"theirs")
    assert error_of(put, s3=s3, key="t/commit", IfNoneMatch="*") == "PreconditionFailed"
    assert error_of(put, s3=s3, key="t/changed", IfMatch=etags["t/changed"]) == "PreconditionFailed"
    assert get(s3, "t/commit") == get(s3, "t/changed") == b"theirs"
    put(s3, "t/kept", b"next", IfMatch=etags["t/kept"])
    put(s3, "t/won", b"first", IfNoneMatch="*")
    assert (bucket / "t/kept").read_bytes() == b"next" and (bucket / "t/won").read_bytes() == b"first"
    put(s3, "t/replaced", b"plain")
    for key in ("t/deleted", "t/unseen"):
        s3.delete_object(Bucket="data", Key=key)
    flush(instance)
    stored = files_of(bucket)
    copies = [stored.pop(key) for key in list(stored) if key.startswith("t/.replaced.conflict-")]
    assert stored == {"t/commit": b"theirs", "t/changed": b"theirs", "t/kept": b"next", "t/won": b"first", "t/replaced": b"plain"}
    assert not copies or (mode, copies) == ("WriteBack", [b"theirs"])  # if no listing had shown it


def test_a_write_back_put_does_not_wait_for_the_store(origin, instance):
    origin.put("t/listed", b"theirs")
    s3, bucket = serve(instance, writable(origin) + "  freshness: {attributes: 1h, listings: 1h, misses: 1h}\n"), origin.root / "bucket"
    for _ in range(3):  # the node learns that the store enforces conditions
        put(s3, "t/first")
        flush(instance)
    origin.request("PUT", "/bucket/t/private", b"theirs", {"x-amz-meta-mode": str(0o100600)})
    before = origin.stats()["requests"]
    put(s3, "t/new")
    flush(instance)
    assert origin.stats()["requests"] == before + 1
    put(s3, "t/listed", b"ours")
    put(s3, "t/private", b"ours")
    flush(instance)
    origin.put("t/deleted", b"theirs")
    s3.delete_object(Bucket="data", Key="t/deleted")
    put(s3, "t/deleted")
    flush(instance)
    (copy,) = instance.mount.glob("t/.private.conflict-*")
    assert files_of(bucket) == {"t/first": b"", "t/new": b"", "t/deleted": b"",
                                "t/listed": b"ours", "t/private": b"ours", f"t/{copy.name}": b"theirs"}
    assert copy.stat().st_mode & 0o777 == 0o600 and "\nkept " in instance.cli("pending", check=0).stdout


def test_a_conditional_put_waits_for_earlier_files_unless_the_dataset_is_exclusive(origin, instance):
    s3, bucket = serve(instance, writable(origin)), origin.root / "bucket"
    origin.fault(match="PUT bucket/part", status=403, code="AccessDenied")
    put(s3, "part", b"data")
    assert error_of(put, s3=s3, key="commit", IfNoneMatch="*") == "AccessDenied" and not files_of(bucket)
    instance.down("--force")
    instance.up_process.wait(60)
    instance.log.close()

    s3 = serve(instance, writable(origin).replace("cache: true", "exclusive: true"))
    put(s3, "commit", IfNoneMatch="*")
    assert error_of(put, s3=s3, key="commit", IfNoneMatch="*") == "PreconditionFailed"
    wait_for("the commit to wait", lambda: "waits for /part" in instance.cli("pending", check=0).stdout)
    origin.heal()
    flush(instance)
    assert files_of(bucket) == {"part": b"data", "commit": b""}


def test_a_refused_write_through_fails_alike_each_time_and_leaves_nothing(origin, instance):
    origin.put("old", b"old")
    s3 = serve(instance, writable(origin, "WriteThrough"))
    for method in ("PUT ", "DELETE "):
        origin.fault(match=method, status=403, code="AccessDenied")
    for _ in range(2):
        assert error_of(s3.delete_object, Bucket="data", Key="old") == "AccessDenied"
        assert error_of(put, s3=s3, key="commit", IfNoneMatch="*") == error_of(put, s3=s3, key="old") == "AccessDenied"
    refused, = s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": "old"}]})["Errors"]
    assert refused["Code"] == "AccessDenied" and "403" in refused["Message"]
    origin.heal()
    flush(instance)
    assert keys_of(s3) == ["old"] and files_of(origin.root / "bucket") == {"old": b"old"}


@pytest.mark.parametrize("mode", MODES)
def test_deleting_a_marker_that_never_existed_needs_no_right_to_delete(origin, instance, mode):
    s3 = serve(instance, writable(origin, mode))
    origin.fault(match="DELETE bucket/out", status=403, code="AccessDenied")
    s3.delete_object(Bucket="data", Key="out/")
    put(s3, "out", b"file")
    flush(instance)
    assert (origin.root / "bucket/out").read_bytes() == b"file"


def test_repeated_completions_answer_once_the_store_has_the_object_and_copies_stay_in_it(origin, instance):
    s3, data = serve(instance, writable(origin, "WriteThrough", cache="false")), random_bytes(2 * MIB, 1)
    upload = begin(s3, "model")
    parts = {"Parts": [part(s3, upload, 1, data)]}
    origin.fault(match="PUT bucket/model", delay_ms=1000)

    def complete(_):
        s3.complete_multipart_upload(**upload, MultipartUpload=parts)
        return (origin.root / "bucket/model").exists()
    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        assert all(pool.map(complete, range(3)))
    s3.copy_object(Bucket="data", Key="copy", CopySource="data/model")
    moved = origin.stats()
    assert moved["uploaded"] < 3 * MIB and moved["bytes"] == 0 and (origin.root / "bucket/copy").read_bytes() == data


@pytest.mark.heavy
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("table_format", ["delta", "lance"])
def test_tables_keep_every_commit_of_a_gateway_writer_and_a_direct_one(folder, instance, mode, table_format):
    subprocess.run(["sh", ROOT / "mk/venv.sh", build_dir(), "tables", ROOT / "e2e/gateway/tables-requirements.txt"], check=True)
    (folder / "minio").mkdir()
    with real_stores.minio(folder / "minio", KEYS) as endpoint:
        store = client(endpoint)
        store.create_bucket(Bucket="data")
        (folder / "store-keys").write_text(KEY_FILE)
        yaml = s3_dataset(endpoint, bucket="data").replace("anonymous: true", "secretRef: {name: store}")
        serve(instance, yaml + f"  write: {{mode: {mode}, replicas: 1}}\n", "--secret", f"store={folder}/store-keys")

        def table(at, *words):
            command = [build_dir() / "tables/bin/python", ROOT / "e2e/gateway/table_writer.py", table_format, at, *KEYS, *words]
            return subprocess.run(command, stdout=subprocess.PIPE, stderr=sys.stderr, text=True, check=True, timeout=600).stdout.split()
        acknowledged = table(endpoint, "first", "1")
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            for rows in pool.map(table, (endpoint, instance.endpoint), ("direct", "gateway"), ("12", "12")):
                acknowledged += rows
        flush(instance)
        assert len(acknowledged) == 25 and sorted(table(endpoint)) == sorted(acknowledged)
        assert not [key for key in keys_of(store) if ".conflict-" in key]


@pytest.mark.parametrize(("mode", "refusal"), [("WriteThrough", {"status": 413}), ("WriteBack", {"status": 413}),
                                               pytest.param("WriteBack", {"close": True}, marks=pytest.mark.slow)])
def test_a_put_that_is_too_large_for_one_request_is_sent_in_parts(origin, instance, mode, refusal):
    s3, data = serve(instance, writable(origin, mode, source=GIVE_UP_SOON)), random_bytes(17 * MIB, 1)
    origin.fault(match="partNumber=", delay_ms=1)  # the first rule that matches applies
    origin.fault(match="PUT bucket/large", **refusal)
    put(s3, "large", data)
    wait_for("the upload", (origin.root / "bucket/large").exists, 60)
    flush(instance)
    assert files_of(origin.root / "bucket") == {"large": data}


@pytest.mark.slow
@pytest.mark.parametrize("is_listed", [False, True])
def test_an_immutable_file_is_checked_after_a_delete_with_an_unknown_outcome(origin, instance, is_listed):
    key = "t/_delta_log/0.json"
    origin.put(key, b"old")
    s3 = serve(instance, writable(origin, "WriteThrough", source=GIVE_UP_SOON, extra="  freshness: {preset: Tables}\n"))
    assert not is_listed or s3.list_objects_v2(Bucket="data", Prefix="t/_delta_log/", Delimiter="/")["KeyCount"] == 1
    assert get(s3, key) == b"old"
    origin.fault(match="DELETE bucket/t/", lose_reply=True)
    error_of(s3.delete_object, Bucket="data", Key=key)
    origin.heal()
    assert not files_of(origin.root / "bucket") and error_of(get, s3=s3, key=key) == "NoSuchKey"


def test_what_the_store_finds_invalid_is_the_clients_mistake(origin, instance):
    s3 = serve(instance, writable(origin, "WriteThrough"))
    origin.fault(match="PUT bucket/a", status=400, code="InvalidStorageClass")
    assert error_of(put, s3=s3, key="a", StorageClass="STANDARD_IA") == "InvalidRequest"


def test_a_slow_completion_sends_white_space_and_then_its_outcome(origin, instance):
    s3 = serve(instance, writable(origin, "WriteThrough"), "--s3-audit")
    put(s3, "first", b"the store is probed")
    origin.fault(match="PUT bucket/slow", delay_ms=16_000)
    uploads = {key: begin(s3, key) for key in ("slow-stored", "slow-lost", "slow-abandoned")}
    bodies = {key: f"<CompleteMultipartUpload><Part><PartNumber>1</PartNumber><ETag>{part(s3, upload, 1, b'ours')['ETag']}</ETag></Part>"
                   "</CompleteMultipartUpload>" for key, upload in uploads.items()}

    def complete(key):
        url = s3.generate_presigned_url("complete_multipart_upload", uploads[key])
        headers = {"Content-Type": "application/xml", **({"If-None-Match": "*"} if key == "slow-lost" else {})}
        with urllib.request.urlopen(urllib.request.Request(url, bodies[key].encode(), headers)) as response:
            if key == "slow-lost":
                (origin.root / "bucket" / key).write_bytes(b"theirs")
            return None if key == "slow-abandoned" else response.read().decode()

    with concurrent.futures.ThreadPoolExecutor(3) as pool:
        stored, lost, _ = pool.map(complete, uploads)
    assert re.match(r"<\?xml .*\n +<CompleteMultipartUploadResult", stored) and (origin.root / "bucket/slow-stored").read_bytes() == b"ours"
    assert re.match(r"<\?xml .*\n +<Error><Code>PreconditionFailed", lost) and (origin.root / "bucket/slow-lost").read_bytes() == b"theirs"
    wait_for("the abandoned request to be logged", lambda: re.search(r'"complete":false.*"POST".*"slow-abandoned"', instance.output()))
    assert get(s3, "slow-abandoned") == b"ours"


@pytest.mark.parametrize("kind", ["sync: {mode: OnDemand}", "write: {mode: WriteThrough}"], ids=["on-demand", "writable"])
def test_ranges_of_an_etag_that_was_just_confirmed_cost_no_request(origin, instance, kind):
    origin.put("t/data_0.parquet", b"old rows")
    s3 = serve(instance, s3_dataset(origin.endpoint, extra=f"  {kind}\n  freshness: {{preset: Tables}}\n"))
    part = {"s3": s3, "key": "t/data_0.parquet", "Range": "bytes=0-2"}
    assert get(**part) == b"old"
    etag = s3.head_object(Bucket="data", Key=part["key"])["ETag"]
    origin.reset()
    assert {get(**part, IfMatch=etag) for _ in range(10)} == {b"old"} and origin.stats()["requests"] < 5
    origin.put(part["key"], b"new rows!")
    assert get(**part, IfMatch="*") == b"new" and error_of(get, **part, IfMatch=etag) == "PreconditionFailed"
    if "write" in kind:
        etag = s3.head_object(Bucket="data", Key=part["key"])["ETag"]
        put(s3, part["key"], b"own rows")
        assert error_of(get, **part, IfMatch=etag) == "PreconditionFailed"
        etag = s3.head_object(Bucket="data", Key=part["key"])["ETag"]
        s3.delete_object(Bucket="data", Key=part["key"])
        assert error_of(get, **part, IfMatch=etag) == "NoSuchKey"
