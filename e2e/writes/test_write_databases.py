"""Real databases run bank transfers while the store refuses single requests, and their clusters are destroyed.

LARDER_CLUSTERS is the number of clusters in each test, and SEED chooses the faults."""
import collections
import contextlib
import os
import random
import shutil
import subprocess
import sys
import tempfile
import threading

import boto3
import pytest

from fake_clouds import document, source
from harness import ROOT, build_dir, wait_for
from releases import crash
from s3_front import S3Front
from test_contract import start_store
from writable import flush, writable

BANK = ROOT / "e2e/writes/bank.py"
CLUSTERS = int(os.environ.get("LARDER_CLUSTERS", "3"))
SEED = int(os.environ.get("SEED", "1"))
REFUSED = "a log does not match its database"


def client(url):
    return boto3.client("s3", "us-east-1", endpoint_url=url, aws_access_key_id="key", aws_secret_access_key="the-secret")


class Bucket:
    """Refuses some changes to the database, and remembers what the bucket has after each of the others."""

    def __init__(self, front, direct, rng):
        self.front, self.direct, self.rng = front, direct, rng
        self.lock, self.states = threading.Lock(), [{}]
        self.changes_left = float("inf")  # after these, the cluster is cut off
        front.refuses = self.change

    def change(self, r):
        if r.command not in ("PUT", "DELETE") or not r.key.startswith("app/db"):
            return False
        with self.lock:
            if not self.changes_left or self.rng.random() < 0.15:
                return r.error(503, "SlowDown") if self.rng.random() < 0.8 else r.error(403, "AccessDenied")
            try:
                return self.front.forward(r)
            finally:
                keys = [o["Key"] for o in self.direct.list_objects_v2(Bucket="bucket", Prefix="app/db").get("Contents", [])]
                self.states.append({key: self.direct.get_object(Bucket="bucket", Key=key)["Body"].read() for key in keys})
                self.changes_left -= 1


class Program:
    def __init__(self, stack, python, engine, path, seed):
        self.process = stack.enter_context(subprocess.Popen([python, BANK, "run", engine, path, str(seed)], text=True,
                                                            stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
        stack.callback(self.process.kill)
        self.found = self.process.stdout.readline().strip()

    def await_transfers(self, count):
        """Returns a number of transfers that are committed."""
        return [int(self.process.stdout.readline()) for _ in range(count)][-1]


def has_transfers(python, engine, state, least):
    with tempfile.TemporaryDirectory() as folder:
        for key, data in state.items():
            with open(f"{folder}/{key.removeprefix('app/')}", "wb") as out:
                out.write(data)
        found = subprocess.check_output([python, BANK, "check", engine, f"{folder}/db"], text=True).strip()
    return found.isdigit() and int(found) >= least


def start_flush(stack, instance):
    flushing = stack.enter_context(subprocess.Popen(instance.command_of("flush", "data"), stdout=subprocess.DEVNULL,
                                                    stderr=subprocess.DEVNULL))
    stack.callback(flushing.kill)
    return flushing


@pytest.mark.parametrize(("store_name", "engine"), [
    pytest.param("s3", "wal", marks=pytest.mark.long),
    *(pytest.param("minio", engine, marks=pytest.mark.heavy) for engine in ("wal", "delete", "truncate", "duckdb"))])
def test_a_new_cluster_has_a_sound_database_or_an_error(instance, store_name, engine):
    print(f"SEED={SEED}")
    python, rng, flushed, counts = sys.executable, random.Random(SEED), 0, collections.Counter()
    if engine == "duckdb":
        subprocess.run(["sh", ROOT / "mk/venv.sh", build_dir(), "databases", ROOT / "e2e/writes/databases-requirements.txt"], check=True)
        python = build_dir() / "databases/bin/python"
    with contextlib.ExitStack() as outer:
        store = start_store(outer, store_name)
        front = outer.enter_context(S3Front(store.url))
        bucket = Bucket(front, client(store.url), random.Random(SEED))
        text = document({**source("s3", front.url), "secret": store.secret}, write={"mode": "WriteBack", "replicas": 1})
        for number in range(CLUSTERS + 1):
            with contextlib.ExitStack() as stack:
                bucket.changes_left = float("inf")
                app = instance.start(text).mount / "app"
                app.mkdir(exist_ok=True)
                program = Program(stack, python, engine, app / "db", SEED + number)
                if not program.found.isdigit():
                    assert "unable to open database file" in program.found or "Input/output error" in program.found
                    wait_for("the message", lambda: REFUSED in instance.output())
                    assert {f"app/{path.name}" for path in app.iterdir()} >= bucket.states[-1].keys()
                    counts["refused"] += 1
                    shutil.rmtree(app)
                    app.mkdir()
                    program, flushed = Program(stack, python, engine, app / "db", SEED + number), 0
                elif number:
                    counts["sound"] += 1
                assert int(program.found) >= flushed
                if number == CLUSTERS:
                    break
                committed, first = program.await_transfers(rng.randint(1, 30)), len(bucket.states) - 1
                if instance.cli("flush", "data").returncode == 0:
                    with bucket.lock:  # the next uploads may have begun
                        states = bucket.states[first:]
                    assert any(has_transfers(python, engine, state, committed) for state in reversed(states))
                    counts["flushes"] += 1
                    flushed = committed
                program.await_transfers(rng.randint(1, 30))
                with bucket.lock:
                    bucket.changes_left = rng.randint(1, 2)
                while bucket.changes_left:
                    flushing = start_flush(stack, instance)
                    wait_for("the last upload", lambda p=flushing: not bucket.changes_left or p.poll() is not None, 120)
                    program.await_transfers(1)
                crash(instance)
            for folder in instance.state, instance.tier / "larder":
                shutil.rmtree(folder)
    print(dict(counts))


@pytest.mark.long
def test_a_mismatched_pair_stays_refused_until_it_is_replaced(instance, origin):
    def refuse_log_in_new_cluster():
        crash(instance)
        for folder in instance.state, instance.tier / "larder":
            shutil.rmtree(folder)
        origin.heal()
        instance.start(text)
        with pytest.raises(OSError, match="Input/output error"):
            (app / "db-wal").read_bytes()

    text, app = writable(origin), instance.mount / "app"
    origin.put("app/db", b"old")
    with S3Front(origin.endpoint) as front:
        front.refuses = lambda r: r.command == "PUT" and r.key == "app/db" and r.error(403, "AccessDenied")
        instance.start(document(source("s3", front.url), write={"mode": "WriteBack", "replicas": 1}))
        with open(app / "db", "r+b", buffering=0) as db, open(app / "db-wal", "wb", buffering=0) as log:
            for file in db, log:
                file.write(b"new")
                os.fsync(file.fileno())
            instance.cli("flush", "data", check=1)
        assert (origin.root / "bucket/app/db-wal").read_bytes() == b"new"
        refuse_log_in_new_cluster()
    for change in (lambda: os.chown(app / "db", 1000, 1000), lambda: (app / "db-wal").chmod(0o600), (app / "db").touch,
                   lambda: os.setxattr(app / "db", "user.a", b"1"), lambda: os.link(app / "db", app / "link"),
                   lambda: (app / "db").rename(app / "other"), lambda: app.rename(instance.mount / "other"),
                   lambda: open(app / "db", "r+b"), (app / "db-wal").read_bytes):
        with pytest.raises(OSError, match="Input/output error"):
            change()
    origin.fault(match="PUT bucket/app/db", status=403, code="AccessDenied")
    shutil.rmtree(app)
    app.mkdir()
    for name in "db-wal", "db":
        (app / name).write_bytes(b"next")
    instance.cli("flush", "data", check=1)
    assert (origin.root / "bucket/app/.larder-previous-/db-wal").read_bytes() == b"new"
    refuse_log_in_new_cluster()
    for name in "db-wal", "db":
        (app / name).write_bytes(b"restored")
        assert (app / name).read_bytes() == b"restored"


@pytest.mark.long
def test_an_append_to_another_file_asks_the_store_for_no_log(instance, origin):
    origin.put("rows/a.csv", b"1\n")
    with S3Front(origin.endpoint) as front:
        path = instance.start(document(source("s3", front.url), write={"mode": "WriteBack", "replicas": 1})).mount / "rows/a.csv"
        assert path.read_bytes() == b"1\n"
        requests = []
        front.refuses = lambda r: requests.append(r.path)
        with open(path, "ab") as f:
            f.write(b"2\n")
        instance.cli("flush", "data", check=0)
    assert [path for path in requests if "a.csv" in path]
    assert not [path for path in requests if "wal" in path or "journal" in path]


@pytest.mark.parametrize("arrives", ["restored", "late"])
def test_only_the_unanswered_request_of_an_upload_counts_as_late(instance, origin, arrives):
    def drop_the_first(r):
        if r.command == "PUT" and r.key == "f":
            tags.append(r.headers["x-amz-meta-lardertag"])
            r.close_connection = len(tags) == 1
        return r.key == "f" and r.close_connection

    tags = []
    (origin.root / "bucket").mkdir(exist_ok=True)
    with S3Front(origin.endpoint) as front:
        front.refuses = drop_the_first
        root = instance.start(document(source("s3", front.url), write={"mode": "WriteBack", "replicas": 1})).mount
        (root / "f").write_bytes(b"data")
        flush(instance)
        (root / "f").unlink()
        flush(instance)
        late, answered = tags
        origin.request("PUT", "/bucket/f", b"data", {"x-amz-meta-lardertag": late if arrives == "late" else answered})
        instance.cli("sync", "data", check=0)
        assert os.listdir(root) == ["f"] * (arrives == "restored")
        flush(instance)
        assert (origin.root / "bucket/f").exists() == (arrives == "restored")
