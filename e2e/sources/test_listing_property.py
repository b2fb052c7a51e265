"""On real S3 servers, a mount shows what boto3's paginator lists. `make test SUITE=stores`; SEED=N repeats a run."""

import concurrent.futures
import random

import pytest

import real_stores
from harness import first_seed, own_folder
from test_stores import KEYS, dataset, s3_client

pytestmark = pytest.mark.heavy

SEED = first_seed()
# Siblings that sort on both sides of "/", and characters that URL and XML encoding change.
SUFFIXES = ["", "-extra", ".old", " 2", "+", "0", "_", "%7A", "=&<", "é", "!"]


@pytest.fixture(scope="module", params=["minio", "versitygw", "ceph"])
def endpoint(request):
    with own_folder() as folder, getattr(real_stores, request.param)(folder, KEYS) as url:
        yield url


def random_keys(rng):
    """At least three pages, in directories of very different sizes. No file has the name of a directory."""
    keys = set()
    while len(keys) < 2200:
        directory = "".join(rng.choice(["train", "val"]) + rng.choice(SUFFIXES) + "/" for _ in range(rng.randrange(4)))
        hashed, suffix = rng.random() < 0.5, rng.choice(SUFFIXES)
        for i in range(rng.choice([1, 2, 30, 30, 200, 200, 1001])):
            keys.add(f"{directory}{rng.getrandbits(32) if hashed else i:06x}{suffix}.bin")
    return sorted(keys)


def sibling_keys():
    """MinIO ends a listing early when start-after lies in train/."""
    return [f"{d}/{i:06}.jpg" for d, count in (("train-extra", 800), ("train", 1500), ("val", 1000)) for i in range(count)]


@pytest.mark.parametrize("layout", ["siblings", "random", "versioned-later"])
def test_a_mount_equals_a_plain_listing(endpoint, instance, layout):
    print(f"SEED={SEED}")
    rng, client = random.Random(f"{SEED} {layout}"), s3_client(endpoint)
    keys = sibling_keys() if layout == "siblings" else random_keys(rng)
    written = {}

    def put(some, tail):
        written.update({key: key.encode() + tail for key in some})
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda key: client.put_object(Bucket=layout, Key=key, Body=written[key]), some))

    client.create_bucket(Bucket=layout)
    old = rng.randrange(len(keys)) if layout == "versioned-later" else len(keys)
    put(keys[:old], b"1")
    if keys[old:]:
        client.put_bucket_versioning(Bucket=layout, VersioningConfiguration={"Status": "Enabled"})
        put(keys[old:], b"1")
        put(rng.sample(keys, 300), b"2")
        for key in rng.sample(keys, 50):
            client.delete_object(Bucket=layout, Key=key)
            del written[key]
    pages = client.get_paginator("list_objects_v2").paginate(Bucket=layout)
    listed = {entry["Key"]: entry["Size"] for page in pages for entry in page.get("Contents", [])}

    instance.start(dataset(endpoint).replace("bucket: bucket", f"bucket: {layout}"))
    assert {str(p.relative_to(instance.mount)): p.stat().st_size for p in instance.mount.rglob("*") if p.is_file()} == listed
    assert listed.keys() == written.keys()
    assert [key for key in sorted(listed) if (instance.mount / key).read_bytes() != written[key]] == []
