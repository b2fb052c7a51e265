"""Datasets under the name and keys of their bucket, compared with that bucket on a real MinIO."""
import concurrent.futures
import itertools
import json
import random
import subprocess

import pytest

import real_stores
from harness import free_port, wait_for
from relay import Relay
from test_gateway import KEY_FILE, KEYS, SEED, client, error_of, get, serve

pytestmark = pytest.mark.heavy
BUCKET = "corp.data.lake"
ON_DEMAND = {"sync": {"mode": "OnDemand"}, "freshness": {"preset": "Tables"}}


@pytest.fixture
def store(folder):
    (folder / "minio").mkdir()
    with real_stores.minio(folder / "minio", KEYS) as endpoint:
        s3 = client(endpoint)
        s3.create_bucket(Bucket=BUCKET)
        with Relay(endpoint) as s3.relay:  # the way of Larder's requests
            yield s3


def dataset(store, name, prefix="", namespace="default", **spec):
    source = {"s3": {"bucket": BUCKET, "prefix": prefix, "endpoint": store.relay.url}, "secretRef": {"name": f"{name}-keys"}}
    secret = {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"{name}-keys", "namespace": namespace},
              "stringData": {"AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1]}}
    return [secret, {"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": name, "namespace": namespace},
                     "spec": {"sources": [source], "gateway": {"bucket": BUCKET}, **spec}}]


def start(instance, *datasets):
    return serve(instance, json.dumps({"kind": "List", "items": [item for one in datasets for item in one]}))


def up_without_mount(instance, *words):
    instance.endpoint, keys = f"http://127.0.0.1:{free_port()}", instance.folder / "keys"
    keys.write_text(KEY_FILE)
    command = instance.command("", ["--s3", instance.endpoint.removeprefix("http://"), "--s3-keys", keys, "--daemon"])
    command[command.index("-f"):command.index("--mount") + 2] = words
    done = subprocess.run(command, capture_output=True, text=True, timeout=90, check=False)
    assert done.returncode == 0 and "served by the S3 API" in done.stdout, done.stdout + done.stderr
    return client(instance.endpoint)


def listing(s3, page=1000, **arguments):
    objects, prefixes = [], []
    for one in s3.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, PaginationConfig={"PageSize": page}, **arguments):
        objects += [(o["Key"], o["Size"], o["ETag"]) for o in one.get("Contents", [])]
        prefixes += [p["Prefix"] for p in one.get("CommonPrefixes", [])]
    return objects, prefixes


def test_four_kinds_of_dataset_together_list_as_their_bucket(store, instance):
    print("seed", SEED)
    rng, names = random.Random(SEED), ["a", "a-b", "a b", "é", "k=v", "z~"]
    tops = ["", "wh/", "wh/a/", "wh/a/a/", "wh/a-b/", "zz/"]
    keys = sorted({rng.choice(tops) + "/".join(rng.choices(names, k=rng.randint(1, 3))) + ".bin" for _ in range(90)})
    for key in keys:
        store.put_object(Bucket=BUCKET, Key=key, Body=key.encode())
    ours = start(instance, dataset(store, "root", **ON_DEMAND), dataset(store, "snapshot", "wh/a/"),
                 dataset(store, "writable", "wh/a/a/", write={}), dataset(store, "lookup", "wh/a-b/", sync={"mode": "Lookup"}))
    assert BUCKET in [bucket["Name"] for bucket in ours.list_buckets()["Buckets"]]
    for _ in range(60):
        arguments = {"Prefix": rng.choice(keys)[:rng.randint(0, 9)], "Delimiter": rng.choice(["", "/"])}
        if not arguments["Delimiter"] and rng.random() < 0.3:
            arguments["StartAfter"] = rng.choice([key for key in keys if key.startswith(arguments["Prefix"])])
        assert listing(ours, rng.choice([2, 7, 1000]), **arguments) == listing(store, **arguments), arguments
    assert all(get(ours, key, BUCKET) == key.encode() for key in keys)


def test_writes_and_rights_follow_the_prefix(store, instance):
    for key in ("wh/sales/old", "wh/logs/old", "wh/secret/old", "private"):
        store.put_object(Bucket=BUCKET, Key=key, Body=key.encode())
    capture = dataset(store, "capture", "wh/secret/", "other", gateway={"bucket": BUCKET, "prefix": "wh/logs/"})
    ours = start(instance, dataset(store, "sales", "wh/sales/", write={}), dataset(store, "logs", "wh/logs/"),
                 dataset(store, "secret", "wh/secret/", "other"), capture)
    assert get(ours, "wh/logs/old", BUCKET) == b"wh/logs/old" and get(ours, "wh/secret/old", BUCKET) == b"wh/secret/old"
    instance.keys.write_text(KEY_FILE + "LARDER_NAMESPACE=default\n")
    wait_for("the new keys", lambda: error_of(get, s3=ours, key="wh/secret/old", bucket=BUCKET) == "AccessDenied")
    assert listing(ours, Prefix="wh/", Delimiter="/") == ([], ["wh/logs/", "wh/sales/"])
    assert error_of(ours.list_objects_v2, Bucket=BUCKET, Prefix="private") == "AccessDenied"
    assert [error_of(get, s3=ours, key=key, bucket=BUCKET) for key in ("private", "wh", "wh/sales", "wh/sales/")] == [
        "AccessDenied", *["NoSuchKey"] * 3]
    keys = ("wh/sales/new", "wh/logs/new", "wh/new", "wh/sales")
    assert [error_of(ours.put_object, Bucket=BUCKET, Key=key, Body=b"x") for key in keys] == [
        None, *["AccessDenied"] * 3]
    ours.put_object(Bucket=BUCKET, Key="wh/sales/")
    ours.put_object(Bucket=BUCKET, Key="wh/")
    ours.copy_object(Bucket=BUCKET, Key="wh/sales/copy", CopySource={"Bucket": BUCKET, "Key": "wh/logs/old"})
    upload = ours.create_multipart_upload(Bucket=BUCKET, Key="wh/sales/parts")["UploadId"]
    assert [u["Key"] for u in ours.list_multipart_uploads(Bucket=BUCKET)["Uploads"]] == ["wh/sales/parts"]
    tag = ours.upload_part(Bucket=BUCKET, Key="wh/sales/parts", UploadId=upload, PartNumber=1, Body=b"x")["ETag"]
    ours.complete_multipart_upload(Bucket=BUCKET, Key="wh/sales/parts", UploadId=upload,
                                   MultipartUpload={"Parts": [{"PartNumber": 1, "ETag": tag}]})
    reply = ours.delete_objects(Bucket=BUCKET, Delete={"Objects": [{"Key": key} for key in ("wh/sales/old", "wh/logs/old", "private")]})
    assert [(e["Key"], e["Code"]) for e in reply["Errors"]] == [("wh/logs/old", "AccessDenied"), ("private", "AccessDenied")]
    assert [key for key, _, _ in listing(store)[0]] == [
        "private", "wh/logs/old", "wh/sales/copy", "wh/sales/new", "wh/sales/parts", "wh/secret/old"]


@pytest.mark.parametrize("spec", [{}, ON_DEMAND], ids=["snapshot", "on-demand"])
def test_objects_have_the_headers_and_version_of_the_store(store, instance, spec):
    headers = {"ContentType": "application/json", "ContentEncoding": "gzip", "CacheControl": "max-age=5", "Metadata": {"origin": "camera"}}
    key = "t/_delta_log/0.json"
    store.put_bucket_versioning(Bucket=BUCKET, VersioningConfiguration={"Status": "Enabled"})
    old, new = (store.put_object(Bucket=BUCKET, Key=key, Body=body, **headers)["VersionId"] for body in (b"old", b"new"))
    ours = start(instance, dataset(store, "data", **spec), dataset(store, "bare", gateway={"headers": "None"}))
    reply = ours.get_object(Bucket=BUCKET, Key=key)
    assert {name: reply[name] for name in headers} == headers and (reply["VersionId"], reply["Body"].read()) == (new, b"new")
    before = store.relay.requests
    assert ours.head_object(Bucket=BUCKET, Key=key)["Metadata"] == headers["Metadata"] and get(ours, key, BUCKET, VersionId=new) == b"new"
    assert error_of(get, s3=ours, key=key, bucket=BUCKET, VersionId=old) == "NoSuchVersion"
    assert ours.head_object(Bucket="bare", Key=key)["Metadata"] == {} and store.relay.requests == before


@pytest.mark.parametrize("mode", ["Lookup", "OnDemand"])
def test_commits_are_seen_at_once_and_a_recursive_listing_is_one_request(store, instance, mode):
    for day in range(30):
        store.put_object(Bucket=BUCKET, Key=f"t/day={day}/0", Body=b"x")
    ours = start(instance, dataset(store, "data", sync={"mode": mode}, freshness={"preset": "Tables"}))
    for commit in range(1, 4):
        assert error_of(get, s3=ours, key=f"t/day=0/{commit}", bucket=BUCKET) == "NoSuchKey"
        store.put_object(Bucket=BUCKET, Key=f"t/day=0/{commit}", Body=b"x")
        store.put_object(Bucket=BUCKET, Key="t/pointer", Body=b"%d" % commit)
        store.delete_object(Bucket=BUCKET, Key=f"t/day=0/{commit - 1}")
        assert get(ours, "t/pointer", BUCKET) == b"%d" % commit and get(ours, f"t/day=0/{commit}", BUCKET) == b"x"
        before = store.relay.requests
        assert listing(ours, Prefix="t/") == listing(store, Prefix="t/") and store.relay.requests == before + 1


def test_a_recursive_listing_of_a_writable_dataset_takes_few_requests(store, instance):
    for day in range(30):
        store.put_object(Bucket=BUCKET, Key=f"t/day={day}/hour=0/0", Body=b"x")
    for key in ("t/day=1-", "t/day=2/hour=0/a b", "t/empty/", "a", "u"):
        store.put_object(Bucket=BUCKET, Key=key)
    ours = start(instance, dataset(store, "data", write={"mode": "WriteThrough"}, freshness={"preset": "Tables"}))
    assert listing(ours, StartAfter="t/day=9/hour=0/") == listing(store, StartAfter="t/day=9/hour=0/")
    assert listing(ours) == listing(store)
    for commit in range(1, 4):
        ours.put_object(Bucket=BUCKET, Key=f"t/day=9/ours-{commit}", Body=b"x")
        ours.delete_object(Bucket=BUCKET, Key=f"t/day=2{commit}/hour=0/0")
        store.put_object(Bucket=BUCKET, Key=f"t/day=0/hour=0/{commit}", Body=b"x")
        store.delete_object(Bucket=BUCKET, Key=f"t/day=0/hour=0/{commit - 1}")
        store.delete_object(Bucket=BUCKET, Key=f"t/day=1{commit}/hour=0/0")
        before = store.relay.requests
        assert listing(ours, Prefix="t/")[0] == listing(store, Prefix="t/")[0]
        reads = [line for line in store.relay.log[before:] if line.startswith("GET")]
        assert len(reads) <= 3, "\n".join(reads)  # the keys are fetched again after each deletion that reaches the store meanwhile
        assert listing(ours, Prefix="t/", MaxKeys=7) == listing(store, Prefix="t/")


def test_a_recursive_listing_of_a_writable_dataset_takes_one_request_per_page(store, instance):
    shapes = {"small": [5] * 410, "large": [3, 2300, 3], "medium": [700] * 3, "marked": [9] * 210}
    keys = {name: [f"{name}/day={day:03}/{number}" for day, size in enumerate(sizes) for number in range(size)]
            for name, sizes in shapes.items()}
    markers = [f"marked/day={day:03}/" for day in range(210)]
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(lambda key: store.put_object(Bucket=BUCKET, Key=key), [*itertools.chain(*keys.values()), *markers]))
    ours = start(instance, dataset(store, "data", write={"mode": "WriteThrough"}, freshness={"preset": "Tables"}))
    for name, commit in itertools.product(shapes, range(2)):
        store.delete_object(Bucket=BUCKET, Key=keys[name][1500 + commit])
        stored, before = listing(store, Prefix=f"{name}/")[0], store.relay.requests
        assert listing(ours, Prefix=f"{name}/")[0] == [entry for entry in stored if entry[0] not in markers]
        lookup = 0 if commit else 2  # of the prefix itself
        assert store.relay.requests - before <= len(stored) // 999 + 1 + lookup, "\n".join(store.relay.log[before:])


@pytest.mark.parametrize("freshness", [{"preset": "Tables"}, {"listings": "1h"}], ids=["merged", "imported"])
def test_a_recursive_listing_shows_staged_writes_before_during_and_after_their_upload(store, instance, freshness):
    print("seed", SEED)
    rng, names = random.Random(SEED), ["a", "a-b", "a b", "é", "k=v", "z~"]

    def new_key():
        return "t/" + "/".join(rng.choices(names, k=rng.randint(1, 3))) + ".bin"

    model = {new_key(): 1 for _ in range(60)}
    for key in model:
        store.put_object(Bucket=BUCKET, Key=key, Body=b"x")
    ours = start(instance, dataset(store, "data", write={"mode": "WriteBack"}, freshness=freshness))
    for size in range(2, 14):
        store.relay.throttles = (lambda request: request.startswith(("PUT", "POST", "DELETE"))) if size < 5 else None
        store.relay.delay = 0 if size < 5 else 0.005
        for key in (new_key(), f"t/new-{size}/a/b.bin", rng.choice(sorted(model))):
            ours.put_object(Bucket=BUCKET, Key=key, Body=b"x" * size)
            model[key] = size
        for key in rng.sample(sorted(model), 3):
            ours.delete_object(Bucket=BUCKET, Key=key)
            del model[key]
        prefix = rng.choice(sorted(model))[:rng.randint(0, 5)]
        for page, start_with in ((1000, ""), (7, prefix)):
            shown = [entry[:2] for entry in listing(ours, page, Prefix=start_with)[0]]
            assert shown == sorted(item for item in model.items() if item[0].startswith(start_with))


def test_a_recursive_listing_of_a_writable_dataset_follows_directories_of_the_store(store, instance):
    ours = start(instance, dataset(store, "data", write={"mode": "WriteThrough"}, freshness={"preset": "Tables"}))
    for key in ("t/made/", "t/emptied/a", "t/gone/a/b", "t/kind/a", "t/kind-between/a", "t/z"):
        ours.put_object(Bucket=BUCKET, Key=key)
    wait_for("the marker", lambda: listing(ours) == listing(store))
    for key in ("t/made/", "t/emptied/a", "t/gone/a/b", "t/kind/a", "t/z"):
        store.delete_object(Bucket=BUCKET, Key=key)
    for key in ("t/emptied/", "t/kind", "t/z/a"):
        store.put_object(Bucket=BUCKET, Key=key)
    assert listing(ours) == listing(store)
    store.put_object(Bucket=BUCKET, Key="t/emptied/b")
    store.delete_object(Bucket=BUCKET, Key="t/emptied/")
    assert listing(ours) == listing(store)


@pytest.mark.parametrize("options", [[], ["--write", "WriteBack"]])
def test_up_serves_a_bucket_without_yaml_or_mount(store, instance, monkeypatch, options):
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEYS[0])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", KEYS[1])
    ours = up_without_mount(instance, f"s3://{BUCKET}/wh", "--endpoint-url", store.relay.url, *options)
    for version in (b"1", b"22", b"333"):
        store.put_object(Bucket=BUCKET, Key="wh/t/hint", Body=version)
        store.put_object(Bucket=BUCKET, Key=f"wh/t/{len(version)}", Body=version)
        assert get(ours, "wh/t/hint", BUCKET) == version and listing(ours, Prefix="wh/") == listing(store, Prefix="wh/")
    if options:
        ours.put_object(Bucket=BUCKET, Key="wh/written", Body=b"w")
    instance.down()
    assert not options or get(store, "wh/written", BUCKET) == b"w"


@pytest.mark.parametrize("kind", [{"sync": {"mode": "OnDemand"}}, {"write": {"mode": "WriteThrough"}}], ids=["on-demand", "writable"])
def test_files_outside_of_tables_are_current_whatever_their_names(store, instance, kind):
    keys = ["a/export-000000000000.parquet", "b/3f2b8c1e-9a4d-4e6f-8b7a-5c0d1e2f3a4b.parquet", "c/_indices/words"]
    ours = start(instance, dataset(store, "data", freshness={"preset": "Tables"}, **kind))
    for key in keys:
        for body in (b"old", b"corrected"):
            store.put_object(Bucket=BUCKET, Key=key, Body=body)
            assert get(ours, key, BUCKET) == body
        store.delete_object(Bucket=BUCKET, Key=key)
        assert error_of(get, s3=ours, key=key, bucket=BUCKET) == "NoSuchKey"
