"""What walks of a tree cost, and how its directories follow the store."""
import contextlib
import os
import stat
import subprocess
import time

import pytest

from fake_clouds import document
from harness import Instance, s3_dataset, wait_for
from test_contract import source, start_store
from writable import flush, writable

TREE = [f"t/{a}/{b}/{i:02}" for a in range(6) for b in range(10) for i in range(20)]
DIRECTORIES = 1 + 6 + 60
KERNEL_CACHE_S = 1.1  # the kernel keeps names and attributes for a second


def fill(origin, keys=TREE):
    for key in keys:
        path = origin.root / "bucket" / key
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(b"x")


def run(*command):
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout.splitlines()


def asked(instance, kind):
    return instance.metric("larder_dataset_store_requests_total", kind=kind)


def test_a_walk_lists_many_directories_with_one_request(instance, origin):
    fill(origin)
    root = instance.start(writable(origin)).mount
    before = asked(instance, "list")
    assert sorted(run("find", root / "t", "-name", "??", "-printf", "t/%P\n")) == TREE
    assert asked(instance, "list") - before < DIRECTORIES / 2


def test_a_walk_of_an_on_demand_dataset_shows_each_file_once(instance, origin):
    fill(origin)
    root = instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n")).mount
    before = asked(instance, "list")
    assert sorted(run("find", root / "t", "-type", "f", "-printf", "t/%P\n")) == TREE
    assert asked(instance, "list") - before <= DIRECTORIES + 5


def test_one_listing_or_lookup_fetches_nothing_ahead(instance, origin):
    fill(origin)
    root = instance.start(writable(origin)).mount
    heads, lists = asked(instance, "head"), asked(instance, "list")
    assert len(os.listdir(root / "t/3")) == 10
    assert (root / "t/4/4/04").stat().st_size == 1
    assert asked(instance, "head") - heads <= 10 + 5
    assert asked(instance, "list") - lists <= 10


def test_a_long_listing_reads_each_mode_once_and_then_needs_no_lookups(instance, origin):
    fill(origin)
    root = instance.start(writable(origin)).mount
    heads = asked(instance, "head")
    assert sum(line.startswith("-") for line in run("ls", "-lR", root / "t")) == len(TREE)
    assert asked(instance, "head") - heads <= len(TREE) + 2 * DIRECTORIES

    def walks_without_lookups():
        time.sleep(KERNEL_CACHE_S)
        before = instance.metric("larder_fuse_requests_total")
        run("find", root / "t", "-size", "+1")
        return instance.metric("larder_fuse_requests_total") - before < len(TREE) / 2
    wait_for("a warm walk to get attributes with its listings", walks_without_lookups)


def long_listing(directory):
    """As `ls -lR`, whose newer versions also send a LISTXATTR for each entry."""
    with os.scandir(directory) as entries:
        below = [entry.path for entry in entries if stat.S_ISDIR(os.lstat(entry.path).st_mode)]
    for path in below:
        long_listing(path)


def test_a_warm_walk_looks_up_no_directory(instance, origin):
    directories = [f"t/{a}/{b}" for a in range(10) for b in range(40)]
    fill(origin, [f"{directory}/{i}" for directory in directories for i in range(3)])
    root = instance.start(writable(origin)).mount

    def requests_for_each_directory():
        time.sleep(KERNEL_CACHE_S)
        before = instance.metric("larder_fuse_requests_total")
        long_listing(root / "t")
        return (instance.metric("larder_fuse_requests_total") - before) / len(directories)
    long_listing(root / "t")
    wait_for("OPENDIR, two READDIRPLUS and RELEASEDIR", requests_for_each_directory, 60, lambda count: count < 4.8)


def calls(instance, operation):
    return instance.metric("larder_namespace_requests_total", operation=operation)


def test_a_listing_from_the_leases_follows_each_change(instance, origin):
    others = [f"z{i:02}" for i in range(70)]  # the leases are looked up in batches
    fill(origin, ["d/a", "d/b", "d/sub/c", *(f"d/{name}" for name in others)])
    d = instance.start(writable(origin, extra="  freshness: {listings: 1h, attributes: 1h}\n")).mount / "d"

    def lists_without_the_masters(*names):
        before = calls(instance, "LIST")
        assert sorted(os.listdir(d)) == [*names, *others]
        return calls(instance, "LIST") == before

    def expect(*names):
        wait_for("a listing from the leases", lambda: lists_without_the_masters(*names))
    expect("a", "b", "sub")
    (d / "a").rename(d / "e")
    expect("b", "e", "sub")
    (d / "b").rename(d / "sub/b")
    (d / "f").touch()  # as many entries as before
    expect("e", "f", "sub")
    (d / "e").unlink()
    expect("f", "sub")
    origin.put("d/g", b"x")
    instance.cli("sync", "data", check=0)
    expect("f", "g", "sub")
    (d / others[-1]).rename(d / "zz")
    others[-1] = "zz"
    expect("f", "g", "sub")


@pytest.mark.slow
def test_a_walk_renews_expired_directories_without_importing_them(instance, origin):
    fill(origin)
    root = instance.start(writable(origin)).mount
    run("find", root / "t")
    origin.put("t/5/9/new", b"x")
    time.sleep(10.5)  # the lifetime of these listings
    imports, lists = calls(instance, "IMPORT"), asked(instance, "list")
    assert sorted(run("find", root / "t", "-mindepth", "3", "-printf", "t/%P\n")) == [*TREE, "t/5/9/new"]
    assert calls(instance, "IMPORT") - imports < DIRECTORIES / 2
    assert asked(instance, "list") - lists < DIRECTORIES / 2


def test_names_can_be_loaded_ahead(instance, origin):
    fill(origin)
    root = instance.start(writable(origin, extra="  freshness: {listings: 1h, attributes: 1h}\n")).mount
    done = instance.cli("load", "data", "--names-only", check=0)
    assert done.stdout == f"{len(TREE):,} files listed\n" and "0 of 0" not in done.stderr
    assert "no file of default/data matches" in instance.cli("load", "data:/missing", "--names-only", check=1).stderr
    origin.reset()
    assert sum(line.startswith("-") for line in run("ls", "-lR", root / "t")) == len(TREE)
    assert origin.stats()["requests"] <= 2
    assert instance.metric("larder_dataset_store_requests_total", kind="get") == 0


@pytest.mark.heavy
def test_minio_lists_the_stored_modes(instance, folder):
    modes = {key: (0o600, 0o755, 0o640)[i % 3] for i, key in enumerate(TREE[:300])}
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        store.put("data/kept", b"1")
        spec = document(source(store, "data"), write={"mode": "WriteBack", "replicas": 1})
        root = instance.start(spec).mount
        for key, mode in modes.items():
            (root / key).parent.mkdir(parents=True, exist_ok=True)
            os.close(os.open(root / key, os.O_CREAT | os.O_WRONLY, mode))
        (root / "t/link").symlink_to("0")
        flush(instance)
        instance.down()
        (folder / "second").mkdir()
        instance = Instance(folder / "second")
        stack.callback(instance.end)
        root = instance.start(spec).mount
        found = run("find", root / "t", "-type", "f", "-printf", "t/%P %m\n")
        assert sorted(found) == [f"{key} {mode:o}" for key, mode in modes.items()]
        assert stat.S_ISLNK((root / "t/link").lstat().st_mode)
        assert asked(instance, "head") < len(modes) / 4
        instance.down()


@pytest.mark.slow
def test_a_directory_follows_the_store_without_a_listing_of_its_parent(instance, origin):
    fill(origin, ["out/result/part", "out/lock/owner", "out/other"])
    out = instance.start(writable(origin)).mount / "out"
    assert (out / "result/part").read_bytes() == (out / "lock/owner").read_bytes() == b"x"
    for name, child in ("result", "part"), ("lock", "owner"):
        (origin.root / "bucket/out" / name / child).unlink()
        (origin.root / "bucket/out" / name).rmdir()
    origin.put("out/result", b"one file")
    wait_for("both names to follow", lambda: (out / "result").is_file() and not (out / "lock").exists(), timeout=40)
    assert (out / "result").read_bytes() == b"one file"


@pytest.mark.slow
def test_a_directory_gets_a_new_time_when_the_store_changes_its_names(instance, origin):
    fill(origin, ["code/a.py"])
    code = instance.start(writable(origin)).mount / "code"

    def time_after_sync():
        instance.cli("sync", "data", check=0)
        os.listdir(code)
        time.sleep(KERNEL_CACHE_S)
        return code.stat().st_mtime_ns
    first = time_after_sync()
    assert time_after_sync() == first
    origin.put("code/b.py", b"x")
    assert time_after_sync() > first
