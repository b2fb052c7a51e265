"""`larder mount` gives a running instance further mounts, which follow the Dataset or keep one version."""
import concurrent.futures
import hashlib
import json
import os
import random
import signal
import subprocess
import threading

import pytest

import real_stores
from fake_hub import client_environment
from fake_store import FakeStore
from harness import pids_of, s3_dataset, wait_for
from test_stores import KEYS, dataset, s3_client, start

SEED = int(os.environ.get("SEED", "1"))
EPOCHS = """import hashlib, json, pathlib, sys, torch
class Samples(torch.utils.data.Dataset):
    def __init__(self):
        self.paths = sorted(pathlib.Path(sys.argv[1]).glob("class-*/*"))
    def __len__(self):
        return len(self.paths)
    def __getitem__(self, i):
        return str(self.paths[i].relative_to(sys.argv[1])), hashlib.sha256(self.paths[i].read_bytes()).hexdigest()
for _ in sys.stdin:
    batches = torch.utils.data.DataLoader(Samples(), 8, shuffle=True, num_workers=2, multiprocessing_context="fork")
    print(json.dumps({name: digest for batch in batches for name, digest in zip(*batch)}), flush=True)
"""


def contents(top):
    return {str(path.relative_to(top)): path.read_bytes() for path in top.rglob("*") if path.is_file()}


@pytest.fixture(autouse=True)
def mount_points(folder):
    for name in "pinned", "first", "tagged", "follows", "new":
        (folder / name).mkdir()


@pytest.fixture
def store():
    """Its listings have no times, so no sync waits for an upload to end."""
    with FakeStore({"a": b"1"}) as server:
        yield server


def test_a_pin_gets_the_last_upload_and_keeps_it(store, instance, folder):
    pinned, first, tagged, follows = (folder / name for name in ("pinned", "first", "tagged", "follows"))
    instance.start(s3_dataset(store.url, extra="  retention: {versions: 1}\n"))
    instance.cli("tag", "data", "start", check=0)
    store.objects["b"] = b"2"
    assert "pinned to version 2" in instance.cli("mount", "data", pinned, "--pin", check=0).stdout
    store.log.clear()
    for words in ("data@1", first), ("data@start", tagged), ("data", follows):
        instance.cli("mount", *words, check=0)
    assert not store.log, "no sync was due"
    for name in "cde":
        store.objects[name] = b"3"
        instance.cli("sync", "data", check=0)
    instance.kill_worker()
    assert [sorted(os.listdir(one)) for one in (first, tagged, pinned)] == [["a"], ["a"], ["a", "b"]]
    assert contents(pinned) == {"a": b"1", "b": b"2"}
    wait_for("the mount that follows", lambda: contents(follows) == store.objects)

    with open(pinned / "a", "rb"):
        assert "in use" in instance.cli("unmount", pinned, check=1).stderr
    instance.cli("unmount", pinned, check=0)
    assert not os.listdir(pinned)
    instance.down()
    assert not any(os.path.ismount(one) for one in (first, tagged, follows))


def test_a_pin_starts_while_the_store_is_down(store, instance, folder):
    assert contents(instance.start(s3_dataset(store.url)).mount) == {"a": b"1"}
    store.hook = lambda r: r.error(403, "AccessDenied")
    assert "the last listing failed" in instance.cli("mount", "data", folder / "pinned", "--pin", check=0).stderr
    assert contents(folder / "pinned") == {"a": b"1"}


def test_a_mistake_changes_nothing(store, instance, folder):
    instance.start(s3_dataset(store.url) + "---\n" + s3_dataset(store.url, "live", extra="  sync: {mode: OnDemand}\n"))
    (folder / "file").touch()
    before, new = instance.json("status")["mounts"], folder / "new"
    for words, said in ((("nothing", new), "nothing"), (("data@7", new), "version 7"), (("data@nameless", new), "nameless"),
                        (("data@2 hours ago", new), "only a version or a tag"), (("data:/a", new), "whole Dataset"),
                        (("live", new, "--pin"), "no version to keep"), (("data", folder / "file"), "directory"),
                        (("data", folder / "no/such/parent"), "no/such"), (("data", instance.mount / "data"), "mount")):
        done = instance.cli("mount", *words)
        assert done.returncode and said in done.stderr, (words, done.stderr)
    assert "larder down" in instance.cli("unmount", instance.mount / "data", check=1).stderr
    assert "no mount at" in instance.cli("unmount", folder, check=1).stderr
    assert not os.path.ismount(new) and len(instance.json("status")["mounts"]) == len(before)


def test_a_mount_that_was_unmounted_by_hand_can_be_added_again(store, instance, folder):
    instance.start(s3_dataset(store.url)).cli("mount", "data@1", folder / "pinned", check=0)
    store.objects["b"] = b"2"
    instance.cli("sync", "data", check=0)
    subprocess.run(["umount", folder / "pinned"], check=True)
    instance.cli("unmount", folder / "pinned", check=0)
    instance.cli("mount", "data@1", folder / "pinned", check=0)
    assert contents(folder / "pinned") == {"a": b"1"}


@pytest.mark.long
def test_epochs_on_a_pinned_mount_of_a_versioned_bucket_read_the_same_samples(instance, folder):
    print(f"SEED={SEED}")
    rng, bucket = random.Random(SEED), start("moto", folder)
    try:
        bucket.keep_versions()
        samples = {f"class-{i % 4}/{i}": rng.randbytes(5000) for i in range(40)}
        for key, data in samples.items():
            bucket.put(key, data)
        instance.start(dataset(bucket.endpoint, "  sync: {interval: 0s}\n")).cli("mount", "data", folder / "pinned", "--pin", check=0)
        now = dict(samples)
        for epoch in range(3):
            for key in rng.sample(sorted(now), 5):
                bucket.client.delete_object(Bucket="bucket", Key=key)
                del now[key]
            for key in *rng.sample(sorted(now), 5), f"new/{epoch}":
                now[key] = rng.randbytes(rng.randrange(1, 9000))
                bucket.put(key, now[key])
            instance.cli("sync", "data", check=0)
            instance.cli("evict", "data", check=0)
            assert contents(folder / "pinned") == samples
            wait_for("the mount that follows", lambda: contents(instance.mount) == now)
    finally:
        bucket.stop()


@pytest.mark.heavy
def test_a_data_loader_and_a_server_run_while_minio_changes(instance, folder):
    print(f"SEED={SEED}")
    rng, python, done = random.Random(SEED), client_environment() / "bin/python", threading.Event()
    samples = {f"class-{i % 4}/{i}": rng.randbytes(5000) for i in range(200)}
    now = samples | {"latest": b"step-0"}

    def poll_latest():
        seen = []
        while not done.wait(0.05):
            seen.append(int((instance.mount / "latest").read_text().removeprefix("step-")))
        return seen

    with real_stores.minio(folder, KEYS) as endpoint:
        s3 = s3_client(endpoint)
        s3.create_bucket(Bucket="bucket")
        s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        for key, data in now.items():
            s3.put_object(Bucket="bucket", Key=key, Body=data)
        instance.start(dataset(endpoint)).cli("mount", "data", folder / "pinned", "--pin", check=0)
        with (subprocess.Popen([python, "-c", EPOCHS, folder / "pinned"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as job,
              concurrent.futures.ThreadPoolExecutor() as pool):
            server = pool.submit(poll_latest)
            try:
                for epoch in range(1, 5):
                    instance.cli("evict", "data", check=0)
                    print(file=job.stdin, flush=True)
                    for key in rng.sample(sorted(now.keys() - {"latest"}), 20):
                        s3.delete_object(Bucket="bucket", Key=key)
                        del now[key]
                    changed = {key: rng.randbytes(rng.randrange(1, 9000)) for key in (*rng.sample(sorted(now), 20), f"class-0/new-{epoch}")}
                    for key, data in (changed | {"latest": f"step-{10 ** epoch}".encode()}).items():
                        s3.put_object(Bucket="bucket", Key=key, Body=data)
                        now[key] = data
                    assert json.loads(job.stdout.readline()) == {key: hashlib.sha256(data).hexdigest() for key, data in samples.items()}
                    if epoch < 4:
                        instance.cli("sync", "data", check=0)
                wait_for("an automatic sync", lambda: (instance.mount / "class-0/new-4").exists(), 180)
                assert contents(instance.mount) == now
            finally:
                done.set()
            assert len(set(steps := server.result())) > 1 and steps == sorted(steps)


@pytest.mark.slow
def test_a_sync_fails_while_a_silent_mounter_keeps_the_mounts_on_their_version(store, instance, folder):
    mounts = instance.start(s3_dataset(store.url)).mount, folder / "follows"
    instance.cli("mount", "data", mounts[1], check=0)
    (mounter,) = (pid for pid, words in pids_of(instance).items() if words.split()[0].endswith("larder-mounter"))
    store.objects["b"] = b"2"
    os.kill(mounter, signal.SIGSTOP)
    try:
        said = instance.cli("sync", "data", check=1).stderr
        assert "version 2 exists" in said and "cannot show it yet" in said
        assert [os.listdir(one) for one in mounts] == [["a"]] * 2
    finally:
        os.kill(mounter, signal.SIGCONT)
    wait_for("both mounts to catch up", lambda: all(sorted(os.listdir(one)) == ["a", "b"] for one in mounts))
