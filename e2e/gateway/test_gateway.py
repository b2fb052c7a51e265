"""The S3 gateway, as boto3 and plain HTTP clients see it."""
import concurrent.futures
import contextlib
import os
import random
import resource
import signal
import socket
import urllib.error
import urllib.request

import boto3
import botocore.config
import botocore.exceptions
import pytest

import fake_clouds
import real_stores
from fake_store import FakeStore, etag
from harness import free_port, pids_of, random_bytes, s3_dataset, wait_for

SEED = int(os.environ.get("SEED", "20261229"))
KEYS = ("client", "client-secret")
KEY_FILE = f"AWS_ACCESS_KEY_ID={KEYS[0]}\nAWS_SECRET_ACCESS_KEY={KEYS[1]}\n"


def client(endpoint, keys=KEYS):
    config = botocore.config.Config(signature_version="s3v4", retries={"total_max_attempts": 1}, proxies={}, max_pool_connections=32)
    return boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=keys[0], aws_secret_access_key=keys[1], config=config)


def serve(instance, yaml, *options, **more):
    instance.port, instance.keys = free_port(), instance.folder / "keys"
    instance.endpoint = f"http://127.0.0.1:{instance.port}"
    instance.keys.write_text(KEY_FILE)
    instance.start(yaml, ["--s3", f"127.0.0.1:{instance.port}", "--s3-keys", instance.keys, *options], **more)
    return client(instance.endpoint)


def error_of(call, **arguments):
    try:
        call(**arguments)
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Code"]
    return None


def get(s3, key, bucket="data", **more):
    return s3.get_object(Bucket=bucket, Key=key, **more)["Body"].read()


def listing(s3, operation, page, **arguments):
    objects, prefixes = [], []
    for one in s3.get_paginator(operation).paginate(Bucket="data", PaginationConfig={"PageSize": page}, **arguments):
        objects += [(o["Key"], o["Size"], o["ETag"]) for o in one.get("Contents", [])]
        prefixes += [p["Prefix"] for p in one.get("CommonPrefixes", [])]
    return objects, prefixes


def outcome(call, **arguments):
    try:
        reply = call(Bucket="data", **arguments)
    except botocore.exceptions.ClientError as error:
        return error.response["Error"]["Code"]
    return [reply.get(name) for name in ("ContentLength", "ContentRange", "ETag")], reply["Body"].read() if "Body" in reply else None


@pytest.mark.heavy
def test_the_same_requests_get_the_same_answers_from_minio(folder, instance):
    print("seed", SEED)
    rng, names = random.Random(SEED), ["a", "a-b", "a b", "c+d", "e%20", "<&>", "é", "k=v", "z~"]
    keys = sorted({"/".join(rng.choices(names, k=rng.randint(1, 3))) + ".bin" for _ in range(120)})
    (folder / "minio").mkdir()
    with real_stores.minio(folder / "minio", KEYS) as endpoint:
        store = client(endpoint)
        store.create_bucket(Bucket="data")
        etags = {key: store.put_object(Bucket="data", Key=key, Body=rng.randbytes(rng.choice([1, 500, 300_000])))["ETag"] for key in keys}
        (folder / "store-keys").write_text(KEY_FILE)
        yaml = s3_dataset(endpoint, bucket="data").replace("anonymous: true", "secretRef: {name: store}")
        ours = serve(instance, yaml, "--secret", f"store={folder}/store-keys")
        for _ in range(80):
            arguments = {"Prefix": rng.choice(keys)[:rng.randint(0, 5)], "Delimiter": rng.choice(["", "/"])}
            operation = rng.choice(["list_objects", "list_objects_v2"])
            assert listing(ours, operation, rng.choice([3, 50]), **arguments) == listing(store, operation, 1000, **arguments), arguments
        for _ in range(300):
            key, at = rng.choice([*keys, "missing", "a"]), rng.choice([0, 1, 499, 500, 200_000])
            tag = rng.choice([etags.get(key, '"0"'), '"1234"'])
            more = rng.choice([{}, {"Range": f"bytes={at}-"}, {"Range": f"bytes=-{at + 1}"}, {"Range": f"bytes={at}-{2 * at}"},
                               {"IfMatch": tag}, {"IfNoneMatch": tag}])
            operation = rng.choice(["get_object", "head_object"])
            assert outcome(getattr(ours, operation), Key=key, **more) == outcome(getattr(store, operation), Key=key, **more), (key, more)


def test_keys_that_are_no_paths_are_listed_in_order_and_read(instance):
    keys = sorted(["a", "a-b", "a/b", "a//c", "a/b/c", "empty/", "x" * 300, "x%~e", "tab\t é", "z/1", "z/2"], key=str.encode)
    objects = {key: b"" if key.endswith("/") else key.encode() for key in keys}
    with FakeStore(objects) as store:
        s3 = serve(instance, s3_dataset(store.url))
        for operation in ("list_objects", "list_objects_v2"):
            assert listing(s3, operation, 2)[0] == [(key, len(data), etag(data)) for key, data in objects.items()]
            found, prefixes = listing(s3, operation, 1, Prefix="a/", Delimiter="/")
            assert ([key for key, _, _ in found], prefixes) == (["a/b"], ["a//", "a/b/"])
        assert [key for key, _, _ in listing(s3, "list_objects_v2", 2, StartAfter="a/0")[0]] == keys[3:]
        assert {key: get(s3, key) for key in keys} == objects
        assert [error_of(get, s3=s3, key=key) for key in ("z", "z/", "a%~f")] == ["NoSuchKey"] * 3


def test_cold_and_warm_reads_versions_and_store_errors(origin, instance):
    data = random_bytes(20_000_003, SEED)
    for key in ("whole", "ranges"):
        origin.put(key, data)
    origin.put("gone", b"x")
    s3 = serve(instance, s3_dataset(origin.endpoint), "--without", "hedging")
    for _ in range(2):
        with concurrent.futures.ThreadPoolExecutor(20) as pool:
            parts = pool.map(lambda at: get(s3, "ranges", Range=f"bytes={at}-{at + 999_999}"), range(0, len(data), 1_000_000))
        right = get(s3, "whole") == data == b"".join(parts)
        assert right and origin.stats()["bytes"] == 2 * len(data)
    origin.delete("gone")
    origin.put("whole", b"new")
    assert error_of(get, s3=s3, key="gone") == "ServiceUnavailable"
    instance.cli("sync", "data", check=0)
    assert (get(s3, "whole"), get(s3, "whole", "data--v1", Range="bytes=-5")) == (b"new", data[-5:])
    assert error_of(get, s3=s3, key="whole", bucket="data--v9") == "NoSuchBucket"


def test_refusals_tenants_and_revocation(origin, instance):
    origin.put("f", b"data")
    s3 = serve(instance, s3_dataset(origin.endpoint))
    assert [bucket["Name"] for bucket in s3.list_buckets()["Buckets"]] == ["data"]
    assert error_of(s3.head_bucket, Bucket="data") is None and error_of(s3.list_objects_v2, Bucket="other") == "NoSuchBucket"
    assert error_of(s3.put_object, Bucket="data", Key="f", Body=bytes(1 << 20)) == "AccessDenied"
    assert error_of(client(instance.endpoint, (KEYS[0], "wrong")).list_buckets) == "SignatureDoesNotMatch"

    def fetch(url, **headers):
        try:
            return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(urllib.request.Request(url, headers=headers)).read()
        except urllib.error.HTTPError as error:
            return error.code
    assert fetch(s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": "f"})) == b"data"
    short = s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": "f"}, ExpiresIn=1)
    wait_for("the URL to expire", lambda: fetch(short) == 403)
    assert fetch(f"{instance.endpoint}/data/f") == 403 and fetch(instance.endpoint, Large="x" * 25_000) == 431

    instance.keys.write_text("AWS_ACCESS_KEY_ID=tenant\nAWS_SECRET_ACCESS_KEY=s\nLARDER_NAMESPACE=team\n"
                             "LARDER_DATASETS=team/other  # no longer default/data\n"
                             "AWS_ACCESS_KEY_ID=guest\nAWS_SECRET_ACCESS_KEY=s\nLARDER_NAMESPACE=team\nLARDER_DATASETS=default/data\n")
    tenant, guest = (client(instance.endpoint, (name, "s")) for name in ("tenant", "guest"))
    wait_for("the new keys", lambda: error_of(tenant.list_buckets) is None)
    assert error_of(s3.list_buckets) == "InvalidAccessKeyId" and tenant.list_buckets()["Buckets"] == []
    codes = [error_of(get, s3=tenant, key="f", bucket=bucket) for bucket in ("data", "default.data", "default.data--v1", "default.none")]
    assert codes == ["NoSuchBucket", "AccessDenied", "AccessDenied", "AccessDenied"]
    assert get(guest, "f", "default.data") == b"data"


def test_keys_are_made_and_idle_connections_lock_nobody_out(origin, instance):
    origin.put("f", b"data")
    port, most = free_port(), resource.getrlimit(resource.RLIMIT_NOFILE)[1]
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    instance.start(s3_dataset(origin.endpoint), ["--s3", f"127.0.0.1:{port}"])
    assert f"access keys in {instance.state}/s3-keys" in instance.output()
    keys = [line.split("=")[1] for line in (instance.state / "s3-keys").read_text().split()]
    with contextlib.ExitStack() as stack:
        for _ in range(min(5000, most - 200)):
            stack.enter_context(socket.create_connection(("127.0.0.1", port))).sendall(b"GET /slow")
        assert get(client(f"http://127.0.0.1:{port}", keys), "f") == (instance.mount / "f").read_bytes() == b"data"


def test_a_restriction_belongs_to_the_key_of_its_section(origin, instance):
    origin.put("f", b"data")
    s3 = serve(instance, s3_dataset(origin.endpoint))
    instance.keys.write_text(f"[admin]\n{KEY_FILE}[tenant]\nLARDER_NAMESPACE=team\nAWS_ACCESS_KEY_ID=tenant\nAWS_SECRET_ACCESS_KEY=s\n")
    tenant = client(instance.endpoint, ("tenant", "s"))
    wait_for("the new key", lambda: error_of(tenant.list_buckets) is None)
    assert error_of(get, s3=tenant, key="f", bucket="default.data") == "AccessDenied"
    assert get(s3, "f") == b"data"


@pytest.mark.parametrize("mode", ["OnDemand", "Lookup"])
def test_keys_that_no_sync_has_listed_are_served(instance, mode):
    with FakeStore({"f": b"f"}, fake_clouds.gcs) as store:
        s3 = serve(instance, fake_clouds.document(fake_clouds.source("gcs", store.url), sync={"mode": mode}))
        keys = sorted(["f", "a", "a-b", "a/b/c", "a//c", "empty/", *(f"many/{i}" for i in range(300))])
        store.objects.update({key: b"" if key.endswith("/") else key.encode() for key in keys})
        assert [get(s3, key) for key in keys[:8]] == [store.objects[key] for key in keys[:8]]
        assert [error_of(get, s3=s3, key=key) for key in ("missing", "many", "many/")] == ["NoSuchKey"] * 3
        found = listing(s3, "list_objects_v2", 200)[0]
        assert [key for key, _, _ in found] == keys and found[1][2] == s3.head_object(Bucket="data", Key=keys[1])["ETag"]
        assert listing(s3, "list_objects", 1, Delimiter="/")[1] == ["a/", "empty/", "many/"]


@contextlib.contextmanager
def stopped(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


def test_a_new_worker_without_its_port_or_the_master(origin, instance):
    origin.put("f", b"data")
    s3 = serve(instance, s3_dataset(origin.endpoint))
    (master,) = (pid for pid in pids_of(instance) if os.readlink(f"/proc/{pid}/exe").endswith("/larder-master"))

    def take_port():
        with contextlib.suppress(OSError):
            return socket.create_server(("127.0.0.1", instance.port))

    def serves():
        with contextlib.suppress(botocore.exceptions.BotoCoreError):
            return error_of(s3.head_bucket, Bucket="data") is None

    worker = instance.worker_pid()
    with stopped(master):
        with stopped(instance.supervisor_pid()):
            os.kill(worker, signal.SIGKILL)
            taken = wait_for("the port to be free", take_port)
        with taken:
            wait_for("the log message", lambda: "waits for its port" in instance.output())
            worker = instance.worker_pid()
            assert (instance.mount / "f").read_bytes() == b"data"
        wait_for("the gateway", serves)
        assert instance.worker_pid() == worker
        assert error_of(s3.list_objects_v2, Bucket="other") == error_of(s3.list_buckets) == "ServiceUnavailable"
    wait_for("the list of Datasets", lambda: error_of(s3.list_objects_v2, Bucket="other") == "NoSuchBucket")
