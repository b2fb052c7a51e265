"""Random operations on two nodes, with a local directory as the oracle, while workers, masters, disks, links and the store fail.

Several actors work at once, each in a directory that starts with objects and without markers. Outages end well within the timeouts,
so each operation must give the oracle's result. Between operations the store refuses
changes, another client writes to it, and the masters are restored from a backup. LARDER_WRITE_FAULTS sets the number of faults."""
import collections
import concurrent.futures
import contextlib
import json
import mmap
import os
import random
import shutil
import signal
import subprocess
import sys
import threading
import time
import types

import pytest

import real_stores
from harness import wait_for
from network import ip
from power import LIBC, checked
from test_gateway import KEYS, client
from writable import MIB, Cluster, blobs, differences, files_of, flush

SEED = int(os.environ.get("SEED", "20261229"))
FAULTS = int(os.environ.get("LARDER_WRITE_FAULTS", "0"))
OUTAGE_SECONDS = 1
CLONE_FILES = 0x400
MINIO_ADDRESS = "10.70.9.1"
ACTORS = 2
WRITER = """
import os, sys
fd = os.open(sys.argv[1], os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
for line in sys.stdin.buffer:
    os.write(fd, line)
    os.write(1, line)
os.close(fd)
"""


def some_path(rng, names="xyz"):
    return "/".join([*rng.choices("ab", k=rng.choice((0, 0, 1, 1, 2))), rng.choice(names)])


def some_data(rng):
    return rng.randbytes(17 * MIB if rng.random() < 0.002 else rng.randrange(rng.choice((10, 5000, 300_000))))


def edit(root, rng):
    with open(os.open(root / some_path(rng), os.O_RDWR | os.O_CREAT), "r+b", buffering=0) as f:
        for _ in range(rng.randrange(5)):
            os.pwrite(f.fileno(), some_data(rng), rng.randrange(200_000))
            if rng.random() < 0.2:
                f.truncate(rng.randrange(200_000))
            if rng.random() < 0.2:
                os.fsync(f.fileno())
        if rng.random() < 0.2 and os.fstat(f.fileno()).st_size:
            with mmap.mmap(f.fileno(), 0) as memory:
                memory[rng.randrange(len(memory))] ^= 0xFF
        return f.read()


def append(root, rng):
    with open(root / some_path(rng), "ab") as f:
        f.write(some_data(rng))


OPERATIONS = {
    "edit": edit,
    "append": append,
    "write": lambda root, rng: (root / some_path(rng, "xyzxyzb")).write_bytes(some_data(rng)),
    "read": lambda root, rng: (root / some_path(rng)).read_bytes(),
    "list": lambda root, rng: sorted(os.listdir(root / some_path(rng, "ab."))),
    "truncate": lambda root, rng: os.truncate(root / some_path(rng), rng.randrange(100_000)),
    "unlink": lambda root, rng: os.unlink(root / some_path(rng, "xyzab")),
    "mkdir": lambda root, rng: os.mkdir(root / some_path(rng, "ab")),
    "rmdir": lambda root, rng: os.rmdir(root / some_path(rng, "ab")),
    "rename": lambda root, rng: os.rename(root / some_path(rng), root / some_path(rng)),
    "rmtree": lambda root, rng: shutil.rmtree(root / rng.choice("cd") / rng.choice("ab")),
    "move": lambda root, rng: os.rename(root / some_path(rng, "ab"), root / some_path(rng, "ab")),
}


def outcome(name, root, seed):
    try:
        return OPERATIONS[name](root, random.Random(seed))
    except OSError as error:
        return os.strerror(error.errno)


def directories_of(root):
    return sorted(os.path.relpath(directory, root) for directory, _, _ in os.walk(root))


class Actor:
    """Makes one call at a time below its own directory, on any node."""

    def __init__(self, model, number):
        self.model, self.name, self.rng = model, f"actor{number}", random.Random(SEED + 1 + number)
        self.oracle = model.oracle / self.name
        self.turn = threading.Lock()
        for path in ["c/a/x", "d/a/x", "d/b/a/x", "a/train.log", "model.pt", *(some_path(self.rng) for _ in range(5))]:
            data = self.rng.randbytes(1 + self.rng.randrange(5000))
            (self.oracle / path).parent.mkdir(parents=True, exist_ok=True)
            (self.oracle / path).write_bytes(data)
            model.c.put(f"{self.name}/{path}", data)

    def some_root(self):
        return self.rng.choice(self.model.c.nodes).mount / self.name

    def call(self, names):
        name, root, seed = self.rng.choice(names), self.some_root(), self.rng.getrandbits(64)
        got, expected = outcome(name, root, seed), outcome(name, self.oracle, seed)
        if got != expected:
            pytest.fail(f"operation {self.model.done} ({name}) in {root}: {got!r:.80}, expected {expected!r:.80}")
        self.model.done += 1

    def run_job(self):
        """A process keeps a file open during other calls, and may be killed. A log keeps its lines then; a checkpoint is as before."""
        path = self.rng.choice(("model.pt", "train.log", "a/train.log", "b/train.log"))
        root, kills = self.some_root(), self.rng.random() < 0.5
        if not (self.oracle / path).parent.is_dir():
            return
        is_undone = kills and path == "model.pt"
        with (open(os.devnull if is_undone else self.oracle / path, "wb", buffering=0) as expected,
              subprocess.Popen([sys.executable, "-IS", "-c", WRITER, root / path], stdin=subprocess.PIPE, stdout=subprocess.PIPE,
                               bufsize=0) as job):
            for _ in range(self.rng.randrange(1, 8)):
                line = b"%d\n" % self.rng.getrandbits(64)
                job.stdin.write(line)
                assert job.stdout.readline() == line
                expected.write(line)
                self.call(list(OPERATIONS))
            if kills:
                job.kill()
                job.wait()
        assert job.returncode == (-signal.SIGKILL if kills else 0)
        if is_undone:
            def fragments():
                lines = self.model.c.nodes[0].cli("pending", f"data:/{self.name}", "-o", "json").stdout.splitlines()
                return [os.path.basename(item["path"]) for item in map(json.loads, lines) if item.get("state") == "fragment"]
            for name in wait_for("the fragment", fragments, 120):
                (root / name).unlink()
            before = (self.oracle / path).read_bytes()
            assert (root / path).read_bytes() == before
            (root / path).write_bytes(before)  # or a flush would report the undo

    def run(self):
        # A command that inherits an open file syncs it on exec, and so could not end a partition.
        checked(LIBC.unshare(CLONE_FILES))
        self.model.started.wait(60)
        while True:
            with self.turn:
                if self.model.stopped:
                    return
                if self.rng.random() < 0.08:
                    self.run_job()
                else:
                    self.call(list(OPERATIONS))
            time.sleep(0.001)  # lets a fault have the turn


class OnStandIn(Cluster):
    def objects(self):
        return files_of(self.bucket)

    def directories(self):
        return directories_of(self.bucket)

    def put(self, key, data):
        self.origin.request("PUT", f"/bucket/{key}", data)

    def refuse(self, verb):
        self.origin.fault(match=f"{verb} ", status=403, code="AccessDenied")

    def fail(self, variant):
        self.origin.fault(**({"status": 503} if variant % 2 else {"match": "PUT ", "lose_reply": True}))

    def heal(self):
        self.origin.heal()


class OnMinio(Cluster):
    """MinIO runs on the router of the test's network. Larder is anonymous, so the bucket policy decides what it may do."""

    def start_store(self, folder, _):
        local = self.stack.enter_context(real_stores.minio(folder, KEYS, host="0.0.0.0"))
        self.s3 = client(local)
        self.s3.create_bucket(Bucket="bucket")
        self.heal()
        return types.SimpleNamespace(root=folder, endpoint=local.replace("127.0.0.1", MINIO_ADDRESS))

    def all_keys(self):
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket="bucket")
        return [item["Key"] for page in pages for item in page.get("Contents", ())]

    def objects(self):
        return {key: self.s3.get_object(Bucket="bucket", Key=key)["Body"].read() for key in self.all_keys() if not key.endswith("/")}

    def directories(self):
        return sorted({".", *(key[:at] for key in self.all_keys() for at, character in enumerate(key) if character == "/")})

    def put(self, key, data):
        self.s3.put_object(Bucket="bucket", Key=key, Body=data)

    def refuse(self, *verbs):
        actions = [("Allow", "s3:*"), *(("Deny", f"s3:{verb.title()}Object") for verb in verbs)]
        self.s3.put_bucket_policy(Bucket="bucket", Policy=json.dumps({"Version": "2012-10-17", "Statement": [
            {"Effect": effect, "Principal": "*", "Action": action, "Resource": ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"]}
            for effect, action in actions]}))

    def fail(self, _):
        ip(f"address del {MINIO_ADDRESS}/32 dev lo")

    def heal(self):
        ip(f"address replace {MINIO_ADDRESS}/32 dev lo")
        self.refuse()


class Model:
    def __init__(self, cluster, oracle, mode):
        self.c, self.oracle, self.mode = cluster, oracle, mode
        self.stopped = False
        self.done = 0
        self.started = threading.Barrier(ACTORS + 1)
        self.actors = [Actor(self, number) for number in range(ACTORS)]
        cluster.nodes[0].cli("sync", "data", check=0)

    @contextlib.contextmanager
    def between_operations(self):
        """A process dies with its machine, so the power is cut only while no file is open."""
        with contextlib.ExitStack() as stack:
            for actor in self.actors:
                stack.enter_context(actor.turn)
            yield

    def kill_worker(self, node):
        node.kill_worker()

    def kill_leader(self, _):
        for number in {self.c.group.leader(), *(g["leader"] for g in self.c.group.of(1)["data_groups"] if g["leader"])}:
            self.c.group.masters[number].end(signal.SIGKILL)
            self.c.group.masters[number].start()

    def partition(self, node):
        self.c.network.isolate(node.number)
        time.sleep(OUTAGE_SECONDS)
        self.c.network.heal()

    def store_outage(self, node):
        self.c.fail(node.number)
        time.sleep(OUTAGE_SECONDS)
        self.c.heal()

    def stall_worker(self, node):
        pid = wait_for("a worker", node.worker_pid)
        os.kill(pid, signal.SIGSTOP)
        time.sleep(OUTAGE_SECONDS)
        os.kill(pid, signal.SIGCONT)

    def write_both(self, node, name, data):
        for root in node.mount, self.oracle:
            (root / name).write_bytes(data)

    def refusal(self, node):
        """WriteThrough undoes a refused change; WriteBack keeps it for later. Neither calls it stored."""
        with self.between_operations():
            for verb, change in ("PUT", lambda path: path.write_bytes(b"new")), ("DELETE", os.unlink):
                self.write_both(node, "guarded", b"old")
                flush(node)
                self.c.refuse(verb)
                if self.mode == "WriteThrough":
                    with pytest.raises(PermissionError):
                        change(node.mount / "guarded")
                else:
                    change(node.mount / "guarded")
                    change(self.oracle / "guarded")
                    assert "guarded" in node.cli("flush", "data", check=1, timeout=300).stderr
                assert self.c.objects()["guarded"] == b"old"
                self.c.heal()
                self.check()

    def outside_writer(self, node):
        """Another client replaces the object of a file that is being rewritten. Both versions survive."""
        theirs = f"theirs {self.done}".encode()
        with self.between_operations():
            self.write_both(node, "shared", b"first")
            flush(node)
            with contextlib.suppress(OSError), open(node.mount / "shared", "wb", buffering=0) as f:
                f.write(b"ours")
                self.c.put("shared", theirs)
            assert "conflict" in node.cli("flush", "data", check=1, timeout=300).stderr
            copy, = node.mount.glob(".shared.conflict-*")
            assert copy.read_bytes() == b"ours"
            copy.unlink()
            (self.oracle / "shared").write_bytes(theirs)
            self.check()

    def restore_backup(self, node):
        """The backup has pending changes, and the store has moved on by the time it is restored. Their data may come back
        under unused names. This ends the operations."""
        backup = self.oracle.with_name(f"backup-{self.done}")
        self.c.group.run("backup", backup)
        wait_for("more operations", lambda goal=self.done + 25: self.done > goal or self.stopped, 300)
        self.stopped = True
        with self.between_operations():
            self.check()
            for each in self.c.nodes:
                self.c.crash(each)
            self.c.restore_masters(backup)
            for each in self.c.nodes:
                self.c.start(each)
            node.cli("flush", "data", timeout=300)  # which fails if there are conflict copies
            node.cli("sync", "data", check=0, timeout=300)
            for name in files_of(node.mount).keys() - files_of(self.oracle).keys():
                (node.mount / name).unlink()
            for name in sorted(set(directories_of(node.mount)) - set(directories_of(self.oracle)), reverse=True):
                (node.mount / name).rmdir()
            self.check()
            node.cli("pending", "--orphan", "all", "--discard")

    def cut_masters_power(self, _):
        self.c.crash_masters()

    def power_cut(self, _):
        with self.between_operations():
            for node in self.c.nodes:
                self.c.crash(node)
            for node in self.c.nodes:
                self.c.start(node)

    def lose_disk(self, node):
        with self.between_operations():
            self.c.crash(node, lose_disk=True)
            self.c.start(node)
            self.check()

    def check(self):
        for node in self.c.nodes:
            assert differences(node.mount, self.oracle) == []
            assert directories_of(node.mount) == directories_of(self.oracle)
        flush(self.c.nodes[0])
        stored, expected = self.c.objects(), files_of(self.oracle)
        assert sorted(name for name in stored.keys() | expected.keys() if stored.get(name) != expected.get(name)) == []
        assert self.c.directories() == directories_of(self.oracle)


# docs/semantics.md#a-closed-or-synced-file-is-safe
@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
@pytest.mark.parametrize("cluster", [OnStandIn, pytest.param(OnMinio, marks=pytest.mark.heavy)])
def test_every_acknowledged_byte_survives(folder, cluster, mode):
    print("seed", SEED)
    rng = random.Random(SEED)
    (folder / "oracle").mkdir()
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(ACTORS) as pool:
        m = Model(cluster(folder, stack, masters=3, disks=True, mode=mode, replicas=2), folder / "oracle", mode)
        kinds = [m.kill_worker, m.store_outage, m.partition, m.kill_leader, m.power_cut, m.lose_disk,
                 m.stall_worker, m.cut_masters_power, m.refusal, m.outside_writer]
        faults = kinds + rng.choices(kinds, (12, 2, 1, 1, 2, 2, 1, 1, 1, 1), k=max(FAULTS - len(kinds), 0)) + [m.restore_backup]
        running = [pool.submit(actor.run) for actor in m.actors]
        for each in running:
            each.add_done_callback(lambda _: setattr(m, "stopped", True))
        m.started.wait(60)
        try:
            for fault in faults:
                wait_for("more operations", lambda goal=m.done + 25: m.done > goal or m.stopped, 300)
                if m.stopped:
                    break
                print(time.strftime("%T"), "after operation", m.done, fault.__name__)
                fault(rng.choice(m.c.nodes))
        finally:
            m.stopped = True
            for each in running:
                each.result()
        m.check()
        wait_for("the staged data to be freed", lambda: not any(map(blobs, m.c.nodes)), 90)
    print(f"{mode} passed: {m.done} operations, faults: {dict(collections.Counter(f.__name__ for f in faults))}")
