"""spec.sync.mode Lookup and OnDemand: names that are asked of the store."""

import concurrent.futures
import contextlib
import errno
import os
import pathlib
import random
import threading

import pytest

import fake_clouds
from fake_clouds import document, source
from fake_store import FakeStore
from harness import Origin, first_seed, random_bytes, s3_dataset, wait_for
from test_store_quirks import contents

both_modes = pytest.mark.parametrize("mode", ["Lookup", "OnDemand"])


@pytest.fixture
def store():
    with FakeStore({"d/old": b"old"}, fake_clouds.gcs) as server:
        yield server


def dataset(store, mode, **more):
    return document({**source("gcs", store.url), **more}, sync={"mode": mode})


def read_or_none(path):
    with contextlib.suppress(OSError):
        return path.read_bytes()


def tree(root):
    return {str(p.relative_to(root)): None if p.is_dir() else p.read_bytes() for p in root.rglob("*")}


def test_random_keys_give_the_tree_of_a_snapshot(store, instance):
    seed = first_seed()
    print(f"SEED={seed}")
    rng, parts = random.Random(seed), ["a", "a", "b", "b", "m", "", ".", "..", "a%~f", "é", "x" * 254, "y" * 600, "skip"]
    for i in range(90):
        store.objects[f"{i % 3}/" + "/".join(rng.choices(parts, k=rng.randint(1, 3)))] = b"%d" % i
    sources = [{**source("gcs", store.url, str(i)), "mountPath": path, "exclude": ["skip"]} for i, path in enumerate(["/", "/a", "/m/b"])]
    modes = {"snapshot": "Snapshot", "listed": "OnDemand", "named": "OnDemand", "both": "Lookup"}
    instance.start("\n---\n".join(document(*sources, sync={"mode": mode}).replace('"data"', f'"{name}"') for name, mode in modes.items()))
    want = tree(instance.mount / "snapshot")
    assert len(want) > 40
    assert tree(instance.mount / "listed") == tree(instance.mount / "both") == want
    for path, data in want.items():
        named = instance.mount / "named" / path
        assert (None if named.is_dir() else named.read_bytes()) == data
    assert not (instance.mount / "named/skip").exists()


@both_modes
def test_open_files_listings_and_waiting_lookups_survive_kills_and_syncs(store, instance, mode):
    instance.start(dataset(store, mode))
    data, names = random_bytes(6 << 20, 1), {f"{i:03}" + "n" * 200 for i in range(400)}
    store.objects.update({"new/file": data, "slow": b"slow", **{f"many/{name}": b"" for name in names}})
    asked, release = threading.Event(), threading.Event()

    def hook(r):
        if "slow" in r.path:
            asked.set()
            release.wait(60)
        return fake_clouds.gcs(r)

    store.hook = hook
    with (open(instance.mount / "new/file", "rb", buffering=0) as f, os.scandir(instance.mount / "many") as listing,
          concurrent.futures.ThreadPoolExecutor() as pool):
        first, slow = next(listing).name, pool.submit((instance.mount / "slow").read_bytes)
        for at in (5 << 20, 3 << 20):
            assert asked.wait(60)
            asked.clear()
            instance.kill_worker()
            assert os.pread(f.fileno(), 99, at) == data[at:at + 99]
        assert not slow.done()
        release.set()
        assert slow.result(60) == b"slow"
        instance.cli("sync", "data", check=0)
        instance.kill_worker()
        assert f.read() == data
        assert sorted([first, *(entry.name for entry in listing)]) == sorted(names)


@both_modes
def test_an_open_file_never_gets_the_bytes_of_its_successor(store, instance, mode):
    instance.start(dataset(store, mode))
    store.objects["d/file"] = b"one" * (2 << 20)  # the open fetches its start
    assert sorted(os.listdir(instance.mount / "d")) == ["file", "old"]
    with open(instance.mount / "d/file", "rb", buffering=0) as f:
        store.objects["d/file"] = b"two"
        wait_for("the new content", lambda: read_or_none(instance.mount / "d/file") == b"two")
        instance.kill_worker()
        with pytest.raises(OSError):
            f.read()


@both_modes
@pytest.mark.parametrize("status", [404, 500])
def test_a_failing_store_is_an_error_and_no_empty_directory(store, instance, mode, status):
    instance.start(dataset(store, mode, timeout="1s"))
    store.hook = lambda r: r.reply(status)
    calls = [lambda: os.stat(instance.mount / "other")]
    if mode == "Lookup":
        assert os.listdir(instance.mount / "d") == ["old"]
    else:
        calls.append(lambda: os.listdir(instance.mount))
    for call in calls:
        with pytest.raises(OSError) as failure:
            call()
        assert failure.value.errno == errno.EIO
    store.hook = fake_clouds.gcs
    wait_for("the store to be used again", lambda: read_or_none(instance.mount / "d/old") == b"old")


def test_a_sync_changes_and_removes_listed_names_in_lookup(store, instance):
    store.objects["gone/file"] = b"x"
    instance.start(dataset(store, "Lookup"))
    assert contents(instance) == store.objects
    store.objects = {"d/old": b"changed"}
    instance.cli("sync", "data", check=0)
    wait_for("the new version", lambda: read_or_none(instance.mount / "d/old") == b"changed" and not (instance.mount / "gone").exists())
    assert contents(instance) == store.objects


@both_modes
def test_a_sync_ends_the_lifetimes_of_the_names_in_the_kernel(store, instance, mode):
    instance.start(dataset(store, mode))
    root = instance.mount
    store.objects.update({"top": b"0", "d/replaced": b"0", "d/deleted": b"0", "gone/file": b"0"})
    assert [read_or_none(root / key) for key in store.objects] == list(store.objects.values())
    assert not (root / "d/new").exists()
    store.objects = {"d/old": b"old", "top": b"1", "d/replaced": b"1", "d/new": b"1"}
    instance.cli("sync", "data", check=0)
    assert [read_or_none(root / key) for key in store.objects] == list(store.objects.values())
    assert not (root / "d/deleted").exists() and not (root / "gone").exists()
    store.objects["top"] = b"second"
    instance.cli("sync", "data:/top", check=0)
    assert (root / "top").read_bytes() == b"second"


def test_a_sync_keeps_the_working_directory_of_a_program(store, instance):
    instance.start(dataset(store, "OnDemand"))
    with contextlib.chdir(instance.mount / "d"):
        instance.cli("sync", "data", check=0)
        assert pathlib.Path.cwd() == instance.mount / "d"


def test_on_demand_lists_nothing_and_claims_nothing(store, instance):
    store.objects.update({f"{i}/file": b"x" for i in range(100)})
    instance.start(dataset(store, "OnDemand"))
    assert all("maxResults=1&" in path for path, _ in store.log if "?" in path) and len(store.log) < 10
    status = instance.cli("status", check=0).stdout
    assert "listed on demand" in status and "% cached" not in status and "is empty" not in status
    done = instance.cli("diff", "data", "1", "1")
    assert done.returncode and "has no listing" in done.stdout + done.stderr


def test_a_snapshot_mount_keeps_its_files_when_the_mode_becomes_on_demand(store, instance):
    instance.start(dataset(store, "Snapshot"))
    (instance.run / "files/000.yaml").write_text(dataset(store, "OnDemand"))
    wait_for("the new mode", lambda: "has no listing" in instance.output())
    instance.kill_worker()
    assert contents(instance) == store.objects


@pytest.mark.slow
def test_a_million_names_fit_the_memory_limit_and_the_node_table(instance, folder):
    (folder / "root").mkdir()
    origin = Origin(folder / "root", "--synthetic", "bucket/d/x:4096x1000000")
    try:
        instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n"))
        names = os.listdir(instance.mount / "d")
        assert len(set(names)) == len(names) == 1_000_000
        assert all(os.stat(f"{instance.mount}/d/{name}").st_size == 4096 for name in names[-150_000:])
        peak = int(pathlib.Path(f"/proc/{instance.worker_pid()}/status").read_text().partition("VmHWM:")[2].split()[0])
        print(f"peak: {peak >> 10} MiB")
        assert peak < 256 << 10
    finally:
        origin.stop()


@pytest.mark.slow
def test_large_listings_at_once_share_one_memory_budget(folder, instance):
    (folder / "root").mkdir()
    names, count = "abcdef", 300_000
    with contextlib.ExitStack() as stack:
        origin = Origin(folder / "root", *(f"--synthetic=bucket/{name}/{'x' * 100}:1x{count}" for name in names))
        stack.callback(origin.stop)
        instance.start(document(source("s3", origin.endpoint), sync={"mode": "OnDemand"}))
        pool = stack.enter_context(concurrent.futures.ThreadPoolExecutor(len(names)))
        assert set(pool.map(lambda name: len(os.listdir(instance.mount / name)), names)) == {count}
    status = pathlib.Path(f"/proc/{instance.worker_pid()}/status").read_text()
    assert int(status.partition("VmHWM:")[2].split()[0]) < 320 << 10


def lists(store):
    return sum("list-type" in path or "/o?" in path for path, _ in store.log)


def s3_with_start_after(r):
    if "start-after" in r.query:
        r.query.setdefault("continuation-token", r.query["start-after"])
    return False


def test_a_large_directory_streams_and_resumes_after_a_kill(instance):
    files = ["part", *(f"part-{i:05}" for i in range(25_000))]  # the directory "part" sorts two windows after the file
    with FakeStore({**{f"d/{name}": b"x" for name in files}, "d/part/inner": b"x"}, s3_with_start_after) as store:
        instance.start(document(source("s3", store.url), sync={"mode": "OnDemand"}))
        store.log.clear()
        with os.scandir(instance.mount / "d") as listing:
            names = [next(listing).name]
            assert lists(store) <= 13
            names += [next(listing).name for _ in range(12_000)]
            store.objects["d/a-new-name-before-all"] = b"x"
            instance.kill_worker()
            names += [entry.name for entry in listing]
        assert names == ["part%~f", *files[1:], "part"]


@both_modes
def test_misses_are_answered_from_a_listing(store, instance, mode):
    instance.start(document(source("gcs", store.url), sync={"mode": mode}, freshness={"misses": "1h"}))
    assert os.listdir(instance.mount / "d") == ["old"]
    store.log.clear()
    assert not any((instance.mount / f"d/module{i}.so").exists() for i in range(50)) and store.log == []


# docs/semantics.md#other-kinds-show-the-store-within-a-lifetime
@both_modes
def test_with_lifetimes_of_zero_a_mount_follows_the_store(store, instance, mode):
    store.objects.update({"kept/file": b"1", "d/_delta_log/0.json": b"data"})
    rules = [{"paths": ["kept"], "listings": "1h", "attributes": "1h"}]
    instance.start(document(source("gcs", store.url), sync={"mode": mode}, freshness={"preset": "Tables", "rules": rules}))
    assert (instance.mount / "kept/file").read_bytes() == b"1" and os.listdir(instance.mount / "kept") == ["file"]
    for i in range(3):
        assert not (instance.mount / f"d/{i}").exists()
        store.objects.update({f"d/{i}": b"x", "d/old": b"version %d" % i, f"kept/{i}": b"x"})
        store.objects.pop(f"d/{i - 1}", None)
        assert (instance.mount / f"d/{i}").exists() and (instance.mount / "d/old").read_bytes() == b"version %d" % i
        assert sorted(os.listdir(instance.mount / "d")) == [str(i), "_delta_log", "old"]
    assert (instance.mount / "d/_delta_log/0.json").read_bytes() == b"data"
    store.log.clear()
    assert (instance.mount / "d/_delta_log/0.json").read_bytes() == b"data" and os.listdir(instance.mount / "kept") == ["file"]
    assert store.log == []
