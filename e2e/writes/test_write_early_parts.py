"""A large file's parts are sent while it is written. The bucket still gets only what the file has in the end."""
import contextlib
import os
import random
import subprocess
from urllib.request import urlopen

import pytest

from basics import first_seed
from harness import random_bytes, wait_for
from writable import MIB, Cluster, files_of, flush, writable

pytestmark = pytest.mark.long
PART = 16 * MIB
DATA = random_bytes(MIB + 1, 1) * 40


def start(origin, instance, mode="WriteBack", cpus=4):
    root = instance.start(writable(origin, mode), ["--cpus", str(cpus)]).mount
    instance.await_store_probe()
    origin.reset()
    return root


def open_uploads(origin):
    with urlopen(f"{origin.endpoint}/bucket?uploads=") as reply:
        return reply.read().count(b"<Upload>")


def write_and_await_parts(origin, f):
    before = origin.stats()["uploaded"]
    f.write(DATA)
    wait_for("two parts", lambda: origin.stats()["uploaded"] >= before + 2 * PART)


def is_stored(origin, files):
    return files_of(origin.root / "bucket") == files


def test_a_file_is_sent_once_and_shows_only_after_its_close(origin, instance):
    with open(start(origin, instance) / "model.pt", "wb", buffering=0) as f:
        write_and_await_parts(origin, f)
        assert not (origin.root / "bucket/model.pt").exists()
    wait_for("the upload", (origin.root / "bucket/model.pt").exists)
    assert is_stored(origin, {"model.pt": DATA})
    assert len(DATA) <= origin.stats()["uploaded"] < len(DATA) + MIB


def test_the_node_that_has_sent_the_parts_completes_the_upload(folder):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(folder, stack, replicas=2, node_options=("--cpus", "4"))
        for node in cluster.nodes:
            with open(node.mount / node.folder.name, "wb", buffering=0) as f:
                write_and_await_parts(cluster.origin, f)
            wait_for("the upload", (cluster.bucket / node.folder.name).exists)
        assert cluster.origin.stats()["uploaded"] < 2 * len(DATA) + MIB


@pytest.mark.parametrize(("name", "cpus"), [("model.pt.tmp", 4), (".tmpAb3dEf", 4), ("model.partial", 4), ("draft", 2)])
def test_temporary_names_and_small_nodes_send_nothing_early(origin, instance, name, cpus):
    root = start(origin, instance, cpus=cpus)
    (root / name).write_bytes(DATA)
    (root / name).rename(root / "model.pt")
    flush(instance)
    assert is_stored(origin, {"model.pt": DATA})
    assert origin.stats()["uploaded"] < len(DATA) + MIB


def test_a_copy_that_keeps_its_attributes_is_sent_once(origin, instance, folder):
    (folder / "original").write_bytes(DATA)
    subprocess.run(["cp", "-p", folder / "original", start(origin, instance) / "copy"], check=True)
    flush(instance)
    assert is_stored(origin, {"copy": DATA})
    assert origin.stats()["uploaded"] < len(DATA) + MIB


def test_a_job_that_deletes_its_files_pays_once(origin, instance):
    root = start(origin, instance)
    with open(root / "first", "wb", buffering=0) as f:
        write_and_await_parts(origin, f)
    (root / "first").unlink()
    wait_for("the abort", lambda: not open_uploads(origin))
    origin.reset()
    with open(root / "second", "wb", buffering=0) as f:
        f.write(DATA)
        (root / "second").unlink()
    flush(instance)
    assert is_stored(origin, {})
    assert origin.stats()["uploaded"] < MIB


def test_a_mode_and_time_that_come_last_are_stored_without_a_copy(origin, instance):
    with open(start(origin, instance) / "copy", "wb", buffering=0) as f:
        write_and_await_parts(origin, f)
        os.fchmod(f.fileno(), 0o600)
        os.utime(f.fileno(), (1000, 1000))
    flush(instance)
    with urlopen(f"{origin.endpoint}/bucket/copy") as reply:
        assert (int(reply.headers["x-amz-meta-mode"]) & 0o777, float(reply.headers["x-amz-meta-mtime"])) == (0o600, 1000)
    assert (origin.stats()["copied"], open_uploads(origin)) == (0, 0)


def test_a_mode_that_the_object_has_no_room_for_fails_the_flush(origin, instance):
    origin.put("other", b"")
    origin.request("PUT", "/bucket/file", b"1", {"x-amz-meta-notes": "n" * 1900})
    with open(start(origin, instance) / "file", "wb", buffering=0) as f:
        os.fchmod(f.fileno(), 0o640)
        write_and_await_parts(origin, f)
    assert "the store has no room for its mode" in instance.cli("flush", "data", check=1).stderr


def test_a_killed_save_leaves_the_earlier_checkpoint(origin, instance):
    root = start(origin, instance)
    (root / "model.pt").write_bytes(DATA[::-1])
    flush(instance)
    with subprocess.Popen(["tee", root / "model.pt"], stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0) as writer:
        write_and_await_parts(origin, writer.stdin)
        writer.kill()
        writer.wait()
    instance.cli("flush", "data")
    wait_for("the abort", lambda: not open_uploads(origin))
    is_right = (origin.root / "bucket/model.pt").read_bytes() == DATA[::-1]
    assert is_right


class History:
    """Random changes of one file, on the mount and in a model."""

    def __init__(self, seed, origin, instance, root):
        self.random, self.origin, self.instance = random.Random(seed), origin, instance
        self.path, self.model = root / "file", bytearray(DATA)
        self.fd = os.open(self.path, os.O_WRONLY | os.O_CREAT | os.O_TRUNC)
        os.write(self.fd, DATA)
        wait_for("the first parts", lambda: open_uploads(origin))

    def offset(self):
        near_boundary = self.random.randrange(1, 4) * PART + self.random.choice((-4096, -1, 0, 1))
        return self.random.choice((near_boundary, self.random.randrange(3 * PART)))

    def write(self):
        offset, data = self.offset(), self.random.randbytes(self.random.choice((1, 8192, MIB + 7)))
        os.pwrite(self.fd, data, offset)
        self.model += bytes(max(0, offset - len(self.model)))
        self.model[offset:offset + len(data)] = data

    def append(self):
        os.pwrite(self.fd, DATA[:PART], len(self.model))
        self.model += DATA[:PART]

    def truncate(self):
        size = self.offset()
        os.ftruncate(self.fd, size)
        self.model = self.model[:size].ljust(size, b"\0")

    def sync(self):
        os.fsync(self.fd)

    def reopen(self):
        os.close(self.fd)
        self.fd = os.open(self.path, os.O_WRONLY)

    def rename(self):
        self.path = self.path.rename(self.path.with_name(self.path.name + "2"))

    def fail_a_request(self):
        self.origin.fault(match=self.random.choice(("partNumber", "uploadId")), status=self.random.choice((500, 503)), times=1)

    def kill_worker(self):
        self.instance.kill_worker()

    def run(self):
        steps = [self.write] * 4 + [self.append, self.truncate, self.sync, self.reopen, self.rename, self.fail_a_request, self.kill_worker]
        for step in self.random.choices(steps, k=self.random.randrange(1, 5)):
            print(step.__name__)
            step()
        os.close(self.fd)


@pytest.mark.parametrize(("mode", "count"), [("WriteBack", 6), ("WriteThrough", 3)])
def test_the_bucket_gets_the_last_state_of_a_file(origin, instance, mode, count):
    root, first = start(origin, instance, mode), first_seed()
    for seed in range(first, first + count * int(os.environ.get("LARDER_SEED_FACTOR", "1"))):
        print("seed", seed)
        history = History(seed, origin, instance, root)
        history.run()
        flush(instance)
        assert is_stored(origin, {history.path.name: history.model})
        origin.heal()
        history.path.unlink()
        (root / "other").write_bytes(DATA[:PART])  # after which parts are sent early again
        flush(instance)
        (root / "other").unlink()
        flush(instance)
        wait_for("the end of all uploads", lambda: not open_uploads(origin), 60)
