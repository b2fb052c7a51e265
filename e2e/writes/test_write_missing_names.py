"""The kernel caches names that programs keep missing, and forgets them before anyone is told that they exist."""
import concurrent.futures
import contextlib
import os
import threading

import pytest

from harness import own_folder, wait_for
from test_gateway import serve
from writable import Cluster, writable


def rename_into_place(path):
    path.with_name("temporary").write_bytes(b"1")
    path.with_name("temporary").rename(path)


def create_in_a_burst(path):
    for i in range(40):
        path.with_name(f"before-{i}").write_bytes(b"1")
    path.write_bytes(b"1")


CREATORS = {
    "create": lambda path: path.write_bytes(b"1"),
    "mkdir": lambda path: path.mkdir(),
    "symlink": lambda path: path.symlink_to("old"),
    "link": lambda path: os.link(path.with_name("old"), path),
    "rename": lambda path: path.with_name("old").rename(path),
    "temporary": rename_into_place,
    "burst": create_in_a_burst,
}


@pytest.fixture(scope="module")
def cluster():
    with own_folder() as folder, contextlib.ExitStack() as stack:
        made = Cluster(folder, stack, mode="WriteBack")
        for name in *(f"{how}-{creator}" for how in CREATORS for creator in (0, 1)), "killed", "crossed":
            make_directory(made.nodes[0].mount / name)  # in advance, since it has to be quiet for a second
        yield made


def make_directory(path):
    path.mkdir()
    (path / "old").write_bytes(b"1")
    return path


@contextlib.contextmanager
def cached_as_missing(node, path):
    """Keeps looking for @path, and begins once the kernel answers most of that."""
    done, lookups = threading.Event(), 0

    def poll():
        nonlocal lookups
        while not done.wait(0.002):
            for _ in range(20):
                os.path.lexists(path)
            lookups += 20

    def is_cached():
        requests, began = node.metric("larder_fuse_requests_total"), lookups
        wait_for("more lookups", lambda: lookups > began + 500)
        counted = lookups - began
        return node.metric("larder_fuse_requests_total") - requests < counted / 10
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        poller = pool.submit(poll)
        try:
            wait_for("the kernel to cache the missing name", is_cached, 60)
            yield
        finally:
            done.set()
        poller.result()


# docs/semantics.md#every-node-sees-a-closed-file
@pytest.mark.parametrize("how", CREATORS)
@pytest.mark.parametrize("creator", [0, 1], ids=["same-mount", "other-node"])
@pytest.mark.long
def test_a_new_name_is_seen_at_once(cluster, how, creator):
    name, reader = f"{how}-{creator}", cluster.nodes[0]
    with cached_as_missing(reader, reader.mount / name / "new"):
        CREATORS[how](cluster.nodes[creator].mount / name / "new")
        assert os.path.lexists(reader.mount / name / "new")


def test_a_creator_outlasts_what_a_killed_worker_has_granted(cluster):
    a, b = cluster.nodes
    with cached_as_missing(b, b.mount / "killed/new"):
        b.kill_worker()
        (a.mount / "killed/new").mkdir()
        assert (b.mount / "killed/new").exists()


def test_nodes_create_the_names_that_the_other_has_cached(cluster):
    a, b = cluster.nodes

    def create(node, other, name):
        (node.mount / "crossed" / name).mkdir()
        return (other.mount / "crossed" / name).exists()
    with cached_as_missing(a, a.mount / "crossed/b"), cached_as_missing(b, b.mount / "crossed/a"), \
            concurrent.futures.ThreadPoolExecutor(2) as pool:
        assert list(pool.map(create, (a, b), (b, a), "ab")) == [True, True]


def test_the_gateway_and_a_sync_revoke_a_missing_name(instance, origin):
    s3 = serve(instance, writable(origin))

    def put(key):
        s3.put_object(Bucket="data", Key=key, Body=b"1")

    def sync(key):
        origin.put(key, b"1")
        instance.cli("sync", "data", check=0)
    for create in put, sync:
        path = make_directory(instance.mount / create.__name__) / "new"
        with cached_as_missing(instance, path):
            create(f"{create.__name__}/new")
            assert path.exists(), create.__name__
