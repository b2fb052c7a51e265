"""Counts what everyday work costs on the stand-ins for the clouds. Tests call these; `make bench` runs `store_bills.py NAME`."""

import concurrent.futures
import contextlib
import os
import sys
import unittest.mock
from collections.abc import Iterator
from typing import Any

import boto3

from harness import Instance, own_folder, wait_for

import real_stores  # it needs bench/, which harness has put on the path
from fake_clouds import TokenService, document, source
from s3_front import S3Front
from writable import MIB, flush
from writable_clouds import Blob, CloudStorage, DataLake

THROUGH = {"mode": "WriteThrough"}
HOUR = {"listings": "1h", "attributes": "1h"}
SECRET = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "the-secret"}


def client(url: str) -> Any:
    return boto3.client("s3", "us-east-1", endpoint_url=url, **{name.lower(): value for name, value in SECRET.items()})


@contextlib.contextmanager
def amazon() -> Iterator[tuple[S3Front, Any]]:
    """The stand-in, and a client of the server behind it."""
    with own_folder() as folder, real_stores.minio(folder, ("key", "the-secret")) as url, S3Front(url) as front:
        s3 = client(url)
        s3.create_bucket(Bucket="bucket")
        yield front, s3


def on_amazon(front: S3Front, **spec: object) -> str:
    return str(document({**source("s3", front.url), "secret": SECRET}, **spec))


@contextlib.contextmanager
def google() -> Iterator[tuple[CloudStorage, str]]:
    """The stand-in, and a Dataset with a service account key."""
    with TokenService() as tokens, CloudStorage(tokens) as store, unittest.mock.patch.dict(os.environ, tokens.env):
        yield store, document({**source("gcs", store.url), "secret": {"key.json": tokens.key_json()}}, write=THROUGH)


def long_listing(instance: Instance, kind: str) -> int:
    """Requests for the first `ls -l` of 300 files."""
    with CloudStorage() if kind == "gcs" else DataLake() as store:
        for i in range(300):
            metadata = {"mode": str(0o100600), "uid": str(i), "mtime": str(i)}
            if isinstance(store, CloudStorage):
                store.add(f"images/{i}", b"x", {"metadata": metadata})
            else:
                store.add(f"images/{i}", Blob(b"x", {f"x-ms-meta-{name}": value for name, value in metadata.items()}))
        root = instance.start(document(source(kind, store.url), write=THROUGH)).mount
        store.log.clear()
        found = {int(path.name): path.lstat() for path in (root / "images").iterdir()}
        assert {i: (s.st_mode, s.st_uid, s.st_mtime) for i, s in found.items()} == {i: (0o100600, i, i) for i in range(300)}
        return len(store.log)


def change_attributes(instance: Instance) -> None:
    """Renames model.tmp, and gives it a mode and a time."""
    path = (instance.mount / "model.tmp").rename(instance.mount / "model.pt")
    flush(instance)
    path.chmod(0o600)
    flush(instance)
    os.utime(path, (5, 5))
    flush(instance)


def soft_deleted(instance: Instance) -> float:
    """What mv, chmod and touch leave to soft delete, in sizes of the file."""
    with google() as (store, dataset):
        store.add("model.tmp", bytes(8 * MIB), {})
        change_attributes(instance.start(dataset))
        assert list(store.resources) == ["model.pt"] and store.resources["model.pt"]["metadata"]["mode"] == str(0o100600)
        return float(round(store.soft_deleted / (8 * MIB), 3))


def await_events(front: S3Front) -> None:
    wait_for("the events to be applied", lambda: not front.receipts, 60)


def own_events(instance: Instance) -> int:
    """Listings while 15 files are written beside 3,000 others, each after the event of the one before."""
    with amazon() as (front, s3):
        with concurrent.futures.ThreadPoolExecutor(16) as pool:
            list(pool.map(lambda i: s3.put_object(Bucket="bucket", Key=f"out/old{i}"), range(3000)))
        root = instance.start(on_amazon(front, write=THROUGH, freshness=HOUR, sync={"events": {"queue": front.queue_url}})).mount
        (root / "first").write_text("x")
        await_events(front)
        assert len(os.listdir(root / "out")) == 3000
        front.log.clear()
        for i in range(15):
            (root / f"out/new{i}").write_text("x")
            await_events(front)
        return int(front.listings())


if __name__ == "__main__":
    with own_folder() as work:
        node = Instance(work)
        try:
            print(globals()[sys.argv[1]](node, *sys.argv[2:]))
        finally:
            node.end()
