"""Writes through the S3 gateway, on one node."""
import base64
import concurrent.futures
import contextlib
import hashlib
import http.client
import os
import random
import signal
import zlib

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import botocore.exceptions
import pytest

import real_stores
from harness import random_bytes, s3_dataset, wait_for
from test_gateway import KEY_FILE, KEYS, SEED, client, error_of, get, listing, serve
from writable import MIB, blobs, files_of, flush, writable

DATA = random_bytes(17 * MIB + 3, SEED)


def put(s3, key, body=b"", **more):
    return s3.put_object(Bucket="data", Key=key, Body=body, **more)["ETag"]


def keys_of(s3, **more):
    return [key for key, _, _ in listing(s3, "list_objects_v2", 2, **more)[0]]


def begin(s3, key, **more):
    return {"Bucket": "data", "Key": key, "UploadId": s3.create_multipart_upload(Bucket="data", Key=key, **more)["UploadId"]}


def part(s3, upload, number, body):
    return {"PartNumber": number, "ETag": s3.upload_part(**upload, PartNumber=number, Body=body)["ETag"]}


def crc32(data):
    return base64.b64encode(zlib.crc32(data).to_bytes(4, "big")).decode()


def send(instance, key, body, headers, keys=KEYS):
    """Sends a signed PUT that an SDK would not, and returns the connection."""
    request = botocore.awsrequest.AWSRequest("PUT", f"{instance.endpoint}/data/{key}",
                                             {"x-amz-content-sha256": "UNSIGNED-PAYLOAD"} | headers)
    botocore.auth.SigV4Auth(botocore.credentials.Credentials(*keys), "s3", "us-east-1").add_auth(request)
    connection = http.client.HTTPConnection("127.0.0.1", instance.port, timeout=120)
    connection.request("PUT", f"/data/{key}", body, dict(request.headers))
    return connection


def answer(connection):
    with contextlib.closing(connection):
        response = connection.getresponse()
        return response.read().decode().partition("<Code>")[2].partition("<")[0] or response.status


def test_a_burst_of_small_puts_needs_few_calls_and_survives_a_kill(origin, instance):
    origin.put("out/old", b"old")
    s3 = serve(instance, writable(origin, "WriteBack"))
    bodies = {f"out/{i}": DATA[:i * 100] for i in range(200)}
    etags = {key: put(s3, key, body, Metadata={"key": key}) for key, body in bodies.items()}
    assert instance.metric("larder_namespace_requests_total", operation="RENAME") < len(bodies) / 2
    instance.kill_worker()
    assert files_of(instance.mount) == bodies | {"out/old": b"old"}
    flush(instance)
    assert files_of(origin.root / "bucket") == bodies | {"out/old": b"old"}
    for key in ("out/0", "out/199"):
        head = s3.head_object(Bucket="data", Key=key)
        assert (head["ETag"], head["Metadata"]["key"]) == (etags[key], key)


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_gateway_mount_and_store_agree(origin, instance, mode):
    origin.put("old/f", b"old")
    s3 = serve(instance, writable(origin, mode))
    headers = {"Metadata": {"color": "deep red", "none": ""}, "ContentType": "text/x", "CacheControl": "no-cache"}
    assert put(s3, "a/b/large", DATA, **headers) == f'"{hashlib.md5(DATA).hexdigest()}"'
    put(s3, "a-empty")
    assert (mode == "WriteBack" or (origin.root / "bucket/a/b/large").exists()) and get(s3, "old/f") == b"old"
    s3.copy_object(Bucket="data", Key="copy", CopySource="data/a/b/large")
    s3.copy_object(Bucket="data", Key="new", CopySource="data/old/f")
    s3.delete_object(Bucket="data", Key="old/f")
    (instance.mount / "a/mounted").write_bytes(b"from the mount")
    expected = {"a-empty": b"", "a/b/large": DATA, "a/mounted": b"from the mount", "copy": DATA, "new": b"old"}
    before = listing(s3, "list_objects", 2)
    flush(instance)
    assert listing(s3, "list_objects", 1000) == before and keys_of(s3) == list(expected)
    right = {key: get(s3, key) for key in expected} == files_of(instance.mount) == files_of(origin.root / "bucket") == expected
    assert right and get(s3, "copy", Range="bytes=-9") == DATA[-9:]
    head = s3.head_object(Bucket="data", Key="copy")
    assert {name: head[name] for name in headers} == headers
    s3.copy_object(Bucket="data", Key="new", CopySource="data/new", MetadataDirective="REPLACE", Metadata={"a": "b"})
    assert s3.head_object(Bucket="data", Key="new")["Metadata"] == {"a": "b"}

    reading = s3.get_object(Bucket="data", Key="copy")["Body"]
    with open(instance.mount / "copy", "r+b") as f:
        os.pwrite(f.fileno(), b"changed", len(DATA) - 7)
    with contextlib.suppress(botocore.exceptions.BotoCoreError):
        assert reading.read()[-7:] == DATA[-7:]
    assert s3.head_object(Bucket="data", Key="copy")["ETag"] != head["ETag"] and get(s3, "copy")[-7:] == b"changed"


def test_markers_conditions_and_permissions(origin, instance):
    s3 = serve(instance, writable(origin))
    for key in ("d/e/f", "d/", "empty/"):
        put(s3, key)
    assert keys_of(s3) == ["d/", "d/e/f", "empty/"] and (instance.mount / "empty").is_dir()
    assert [error_of(get, s3=s3, key=key) for key in ("d/", "d", "d/e/", "d/e/f/", "d//e")] == [None] + ["NoSuchKey"] * 4
    assert [error_of(put, s3=s3, key=key, body=b"x") for key in ("d", "d/e/f/g", "x//y", "x/", "x/" * 600)] == [
        "ExistingObjectIsDirectory", "ObjectParentIsFile", "InvalidArgument", "InvalidRequest", "KeyTooLongError"]
    s3.delete_object(Bucket="data", Key="d/")
    assert keys_of(s3) == ["d/e/f", "empty/"]
    batch = [{"Key": key} for key in ("d", "d/e/f", "empty/", "missing", "<&>")]
    assert s3.delete_objects(Bucket="data", Delete={"Objects": batch})["Deleted"] == batch and not os.listdir(instance.mount)

    def race(name, value):
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            results = list(pool.map(lambda i: answer(send(instance, "lock", f"{name}{i}", {name: value})), range(8)))
        assert results.count("PreconditionFailed") == 7 and get(s3, "lock").decode() == f"{name}{results.index(200)}"
    race("If-None-Match", "*")
    race("If-Match", s3.head_object(Bucket="data", Key="lock")["ETag"])

    url = s3.generate_presigned_url("put_object", {"Bucket": "data", "Key": "presigned"}).removeprefix(instance.endpoint)
    for headers, expected in (({}, 200), ({"x-amz-copy-source": "data/lock"}, "AccessDenied")):
        connection = http.client.HTTPConnection("127.0.0.1", instance.port)
        connection.request("PUT", url, b"by URL" * (not headers), headers)
        assert answer(connection) == expected and get(s3, "presigned") == b"by URL"

    rights = {"reader": "DATASETS=default/data", "writer": "DATASETS=default/data:rw", "owner": "NAMESPACE=default"}
    instance.keys.write_text("".join(f"AWS_ACCESS_KEY_ID={k}\nAWS_SECRET_ACCESS_KEY=s\nLARDER_{v}\n" for k, v in rights.items()))
    reader, writer, owner = (client(instance.endpoint, (name, "s")) for name in rights)
    wait_for("the new keys", lambda: error_of(get, s3=reader, key="lock") is None)
    assert [error_of(put, s3=who, key="k") for who in (reader, writer, owner)] == ["AccessDenied", None, None]
    assert error_of(reader.delete_object, Bucket="data", Key="k") == error_of(begin, s3=reader, key="k") == "AccessDenied"
    assert error_of(writer.copy_object, Bucket="data", Key="k", CopySource="team.data/k") == "AccessDenied"
    instance.keys.write_text(KEY_FILE * 2)
    wait_for("the log message", lambda: "two keys have the id client" in instance.output())


def test_a_damaged_or_unfinished_body_changes_nothing(origin, instance):
    s3, data = serve(instance, writable(origin, "Scratch")), DATA[:3 * MIB]
    chunked = {"x-amz-content-sha256": "STREAMING-UNSIGNED-PAYLOAD-TRAILER", "x-amz-trailer": "x-amz-checksum-crc32",
               "x-amz-decoded-content-length": str(len(data)), "Content-Encoding": "aws-chunked"}
    chunks = [b"1000\r\n%s\r\n" % data[at:at + 4096] for at in range(0, len(data), 4096)] + [b"0\r\n"]
    for body, headers, code in (
            (data, {"Content-MD5": "A" * 22 + "=="}, "BadDigest"), (data, {"Content-MD5": "x"}, "InvalidDigest"),
            (data, {"x-amz-checksum-crc64nvme": "A" * 11 + "="}, "BadDigest"),
            (data, {"x-amz-content-sha256": "0" * 64}, "XAmzContentSHA256Mismatch"),
            (data, {"x-amz-meta-a": "x" * 2048}, "MetadataTooLarge"),
            (data, {"x-amz-server-side-encryption-customer-algorithm": "AES256"}, "NotImplemented"),
            (data, chunked, "IncompleteBody"), (chunks[:-1], chunked, "IncompleteBody"), (chunks, chunked, "MalformedTrailerError"),
            ([*chunks, b"x-amz-checksum-crc32:AAAAAA==\r\n\r\n"], chunked, "BadDigest")):
        assert answer(send(instance, "f", body, headers)) == code
    for size in range(MIB, len(data), 100_001):  # the last bytes and the end of the stream may arrive together
        send(instance, "f", data[:size], {"Content-Length": str(2 * len(data))}).close()
    wait_for("the staged data to go", lambda: not blobs(instance))
    assert not keys_of(s3)
    assert answer(send(instance, "f", [*chunks, f"x-amz-checksum-crc32:{crc32(data)}\r\n\r\n".encode()], chunked)) == 200
    reply = s3.get_object(Bucket="data", Key="f", ChecksumMode="ENABLED")
    assert reply["ChecksumCRC32"] == crc32(reply["Body"].read()) == crc32(data) and "ContentEncoding" not in reply

    instance.keys.write_text(f"{KEY_FILE}AWS_ACCESS_KEY_ID=other\nAWS_SECRET_ACCESS_KEY=s\n")
    other = client(instance.endpoint, ("other", "s"))
    wait_for("the new key", lambda: error_of(other.list_buckets) is None)
    with contextlib.ExitStack() as stack:
        for _ in range(500):
            stack.callback(send(instance, "slow", b"", {"Content-Length": str(MIB)}).close)
        wait_for("the tenant's buffers to run out", lambda: error_of(get, s3=s3, key="f", Range="bytes=0-99999") == "SlowDown")
        assert len(get(other, "f")) == len(data) and get(s3, "f", Range="bytes=0-0") == data[:1]
    wait_for("the buffers to return", lambda: error_of(get, s3=s3, key="f") is None)


def test_a_put_that_cannot_fit_is_refused_before_its_body(origin, instance):
    s3 = serve(instance, writable(origin, "WriteBack") + "  cache: {quota: 8Mi}\n")
    for size, code in (3 << 30, "InsufficientStorage"), (6 << 30, "EntityTooLarge"):
        for expect in {}, {"Expect": "100-continue"}:
            assert answer(send(instance, "f", b"", {"Content-Length": str(size), **expect})) == code
    assert answer(send(instance, "f", DATA, {})) == "InsufficientStorage" and not blobs(instance)
    put(s3, "f", DATA[:7 * MIB])
    assert get(s3, "f") == DATA[:7 * MIB]


def test_a_multipart_upload_outlives_the_worker(origin, instance):
    origin.put("tail", DATA[5 * MIB:])
    s3 = serve(instance, writable(origin, "WriteThrough"))
    upload, dropped = begin(s3, "out/f", Metadata={"a": "b"}, ChecksumAlgorithm="CRC32"), begin(s3, "dropped")
    small = [part(s3, dropped, number, b"x") for number in (1, 2)]
    replaced, first = part(s3, upload, 1, b"replaced"), part(s3, upload, 1, DATA[:5 * MIB])
    os.kill(instance.worker_pid(), signal.SIGKILL)

    def uploads():
        with contextlib.suppress(botocore.exceptions.BotoCoreError, botocore.exceptions.ClientError):
            return list(s3.get_paginator("list_multipart_uploads").paginate(Bucket="data", MaxUploads=1).search("Uploads[].Key"))
    assert wait_for("the new worker", uploads) == ["dropped", "out/f"] and keys_of(s3) == ["tail"]
    copied = s3.upload_part_copy(**upload, PartNumber=10, CopySource="data/tail", CopySourceRange=f"bytes=0-{2 * MIB}")
    last, whole = {"PartNumber": 10, "ETag": copied["CopyPartResult"]["ETag"]}, DATA[:7 * MIB + 1]
    assert list(s3.get_paginator("list_parts").paginate(**upload, MaxParts=1).search("Parts[].Size")) == [5 * MIB, 2 * MIB + 1]
    for which, parts, code in ((dropped, small, "EntityTooSmall"), (upload, [last, first], "InvalidPartOrder"),
                               (upload, [], "MalformedXML"),
                               (upload, [replaced, last], "InvalidPart"), (upload, [first, last], None), (upload, [first, last], None)):
        assert error_of(s3.complete_multipart_upload, **which, MultipartUpload={"Parts": parts}) == code
    right = get(s3, "out/f") == (origin.root / "bucket/out/f").read_bytes() == whole and get(s3, "out/f", PartNumber=2) == whole[5 * MIB:]
    head = s3.head_object(Bucket="data", Key="out/f", ChecksumMode="ENABLED")
    assert right and head["Metadata"] == {"a": "b"}
    assert head["ChecksumCRC32"] == crc32(b"".join(base64.b64decode(crc32(p)) for p in (whole[:5 * MIB], whole[5 * MIB:]))) + "-2"
    s3.abort_multipart_upload(**dropped)
    s3.abort_multipart_upload(**dropped)  # as after a lost response
    assert error_of(s3.list_parts, **dropped) == "NoSuchUpload" and "Uploads" not in s3.list_multipart_uploads(Bucket="data")
    wait_for("the parts to go", lambda: not blobs(instance))


def random_step(s3, seed):
    rng = random.Random(seed)
    key, other, *batch = ("/".join(rng.choices(["a", "a-b", "é +<&>"], k=rng.randint(1, 3))) + ".bin" for _ in range(6))
    body = rng.randbytes(rng.choice([0, 1, 300_000]))
    headers = {"Metadata": {"seed": f"is  {seed}", "empty": ""}, "ContentType": f"text/{seed}"}
    doomed = {"Objects": [{"Key": k} for k in set(batch)]}

    def read():
        reply = s3.get_object(Bucket="data", Key=key)
        return [reply[name] for name in ("ETag", "Metadata", "ContentType")], crc32(reply["Body"].read())

    def multipart():
        upload = begin(s3, f"{key}.parts", **headers)
        return s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part(s3, upload, 3, body)]})["ETag"]
    try:
        return rng.choice([
            read, read, multipart, *[lambda: put(s3, key, body, **headers)] * 3,
            lambda: s3.copy_object(Bucket="data", Key=key, CopySource=f"data/{other}")["CopyObjectResult"]["ETag"],
            lambda: s3.delete_object(Bucket="data", Key=key)["ResponseMetadata"]["HTTPStatusCode"],
            lambda: sorted(d["Key"] for d in s3.delete_objects(Bucket="data", Delete=doomed)["Deleted"]),
            lambda: listing(s3, "list_objects_v2", rng.choice([3, 1000]), Prefix=key[:rng.randint(0, 4)], Delimiter=rng.choice(["", "/"])),
        ])()
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Code"]


@pytest.mark.heavy
def test_the_same_writes_get_the_same_answers_from_minio(folder, instance):
    (folder / "minio").mkdir()
    with real_stores.minio(folder / "minio", KEYS) as endpoint:
        store = client(endpoint)
        for bucket in ("data", "behind"):
            store.create_bucket(Bucket=bucket)
        (folder / "store-keys").write_text(KEY_FILE)
        yaml = s3_dataset(endpoint, bucket="behind").replace("anonymous: true", "secretRef: {name: store}")
        ours = serve(instance, yaml + "  write: {mode: WriteBack, replicas: 1}\n", "--secret", f"store={folder}/store-keys")
        for seed in range(SEED, SEED + 200):
            assert random_step(ours, seed) == random_step(store, seed), f"seed {seed}"
        flush(instance)
        assert [o["Key"] for o in store.list_objects_v2(Bucket="behind")["Contents"]] == keys_of(store)
        for key in keys_of(store):
            uploaded, direct = (store.get_object(Bucket=bucket, Key=key) for bucket in ("behind", "data"))
            assert crc32(uploaded["Body"].read()) == crc32(direct["Body"].read())
            assert (uploaded["ContentType"], uploaded["Metadata"]["seed"]) == (direct["ContentType"], direct["Metadata"]["seed"])
