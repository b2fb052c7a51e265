"""Five nodes that nobody looks after: real training jobs on MinIO beside a sick node, and an overloaded master (make test SUITE=writes)."""
import concurrent.futures
import contextlib
import os
import pathlib
import shutil
import signal
import subprocess
import threading
import time
import types
import urllib.parse

import pytest

import real_stores
from harness import ROOT, s3_dataset
from installed import pytorch_environment
from network import Network
from relay import Relay
from test_gateway import client
from writable import Cluster, files_of, flush

pytestmark = pytest.mark.heavy
OLD_KEYS, NEW_KEYS = ("old-key", "old-secret"), ("new-key", "new-secret")
ROUTER = "10.70.1.1"
REFUSAL_S = 10
OVERLOAD_S = 45  # more than twice the silence after which a node is lost


def dataset_with_keys(endpoint, keys):
    text = s3_dataset(endpoint, extra="  write: {mode: WriteBack}\n").replace("anonymous: true", "secretRef: {name: keys}")
    return (f"{text}---\napiVersion: v1\nkind: Secret\nmetadata: {{name: keys}}\n"
            f"stringData: {{AWS_ACCESS_KEY_ID: {keys[0]}, AWS_SECRET_ACCESS_KEY: {keys[1]}}}\n")


class Fleet(Cluster):
    """MinIO runs on the router, behind a relay. The staging areas have 80 MiB in all."""

    def __init__(self, folder, stack, data, keys):
        folder.mkdir()
        self.folder, self.data, self.keys = folder, data, keys
        super().__init__(folder, stack, nodes=5, disks=True, tier="16Mi")

    def start_store(self, folder, _options):
        self.minio = self.stack.enter_context(contextlib.ExitStack())
        self.local = self.minio.enter_context(real_stores.minio(self.data, self.keys))
        if not client(self.local, self.keys).list_buckets()["Buckets"]:
            client(self.local, self.keys).create_bucket(Bucket="bucket")
        self.relay = self.stack.enter_context(Relay(self.local, host=ROUTER))
        return types.SimpleNamespace(root=folder, endpoint=self.relay.url)

    def dataset(self):
        return dataset_with_keys(self.relay.url, self.keys)


def run(*words):
    subprocess.run([str(word) for word in words], check=True)


def full_disk(_fleet, node, cure):
    subprocess.run(["fallocate", "-l", str(shutil.disk_usage(node.tier).free), node.tier / "images"], check=True)
    cure.callback((node.tier / "images").unlink)


def hung_disk(_fleet, node, cure):
    run("fsfreeze", "-f", node.tier)
    cure.callback(run, "fsfreeze", "-u", node.tier)


def slow_link(_fleet, node, cure):
    rule = f"ip daddr {Network.address(node.number)} limit rate over 256 kbytes/second drop"
    run("nft", f"table ip slow {{ chain ways {{ type filter hook forward priority 0; {rule}; }}; }}")
    cure.callback(run, "nft", "delete table ip slow")


def one_way_cut(fleet, node, cure):
    fleet.network.cut(*((other.number, node.number) for other in fleet.nodes))
    cure.callback(fleet.network.heal)


def refused_by_the_store(fleet, node, cure):
    fleet.relay.denied_host = Network.address(node.number)
    cure.callback(setattr, fleet.relay, "denied_host", "")


def rotated_keys(fleet, _node, _cure):
    """The store stops accepting the old keys before the Secret has the new ones."""
    fleet.minio.close()
    fleet.keys = NEW_KEYS
    fleet.local = fleet.minio.enter_context(real_stores.minio(fleet.data, fleet.keys))
    fleet.relay.target = ("127.0.0.1", urllib.parse.urlsplit(fleet.local).port)
    time.sleep(REFUSAL_S)
    (fleet.folder / "next").write_text(fleet.dataset())
    (fleet.folder / "next").rename(fleet.folder / "files/data.yaml")


SICKNESSES = (full_disk, hung_disk, slow_link, one_way_cut, refused_by_the_store, rotated_keys)


@pytest.fixture(scope="module")
def python():
    real_stores.programs.minio()  # while the network can still be reached
    return pytorch_environment() / "bin/python"


@contextlib.contextmanager
def training(python, job, nodes, steps):
    """Gives a function that waits for a line of the first rank. All ranks must succeed."""
    env = os.environ | {"OMP_NUM_THREADS": "1", "GLOO_SOCKET_IFNAME": "lo"}
    group = {"MASTER_ADDR": "127.0.0.1", "MASTER_PORT": "29500", "WORLD_SIZE": str(len(nodes))}
    ranks = [subprocess.Popen([python, "-B", ROOT / "e2e/writes/training_jobs.py", job, node.mount / "run", str(steps), "0"],
                              env=env | (group | {"RANK": str(rank)} if len(nodes) > 1 else {}), stdout=subprocess.PIPE, text=True)
             for rank, node in enumerate(nodes)]

    def expect(line):
        assert f"{line}\n" in ranks[0].stdout, f"the job ended before: {line}"
    try:
        yield expect
        assert [rank.wait(300) for rank in ranks] == [0] * len(ranks)
    finally:
        for rank in ranks:
            rank.kill()
            rank.communicate()


@pytest.mark.parametrize(("job", "ranks"), [("distributed", 3), ("large_trainer", 1)])
def test_a_job_outlives_every_sickness_and_a_new_cluster_resumes(folder, python, job, ranks):
    (folder / "minio").mkdir()
    steps = len(SICKNESSES)
    with contextlib.ExitStack() as stack:
        fleet = Fleet(folder / "first", stack, folder / "minio", OLD_KEYS)
        with training(python, job, fleet.nodes[:ranks], steps) as expect:
            expect("resumed 0")
            for step, sickness in enumerate(SICKNESSES, 1):
                began = time.monotonic()
                with contextlib.ExitStack() as cure:
                    sickness(fleet, fleet.nodes[3 + step % 2], cure)
                    expect(f"saved {step}")
                print(f"{sickness.__name__}: {time.monotonic() - began:.0f} s")
        flush(fleet.nodes[0])
        assert not client(fleet.local, fleet.keys).list_objects_v2(Bucket="bucket", Prefix=".larder-moved-")["KeyCount"]
    with contextlib.ExitStack() as stack:
        fleet = Fleet(folder / "second", stack, folder / "minio", NEW_KEYS)
        with training(python, job, fleet.nodes[:ranks], steps) as expect:
            expect(f"resumed {steps}")


@contextlib.contextmanager
def held_to_a_tenth_of_a_core(pid):
    """As a CPU limit of 100m does: 10 ms in every 100."""
    done = threading.Event()

    def throttle():
        while not done.wait(0.01):
            os.kill(pid, signal.SIGSTOP)
            time.sleep(0.09)
            os.kill(pid, signal.SIGCONT)
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        os.sched_setaffinity(int(thread.name), {min(os.sched_getaffinity(0))})
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(throttle)
        try:
            yield
        finally:
            done.set()
        running.result()


def test_an_overloaded_master_loses_no_node_and_all_work_ends(folder):
    def work(directory):
        directory.mkdir()
        names = []
        while time.monotonic() < end:
            names.append(f"{directory.name}/{len(names)}")
            (directory / "next.tmp").write_text(names[-1])
            (directory / "next.tmp").rename(directory.parent / names[-1])
        return names

    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, nodes=5, replicas=2)
        master, = c.group.masters.values()
        directories = [node.mount / f"{node.number}-{rank}" for node in c.nodes for rank in range(48)]
        end = time.monotonic() + OVERLOAD_S
        with held_to_a_tenth_of_a_core(master.process.pid), concurrent.futures.ThreadPoolExecutor(len(directories)) as pool:
            written = {name: name.encode() for names in pool.map(work, directories) for name in names}
            flush(c.nodes[0])
        print(f"{len(written)} files, stored {time.monotonic() - end:.0f} s after the last one began")
        assert written and {name: data for name, data in files_of(c.bucket).items() if data} == written
        assert not master.said("node lost")


def test_a_lost_response_leaves_no_parts_and_the_uploads_of_others_stay(instance, folder):
    """Nothing proves whose the upload with the lost ID is, so it stays too; see docs/design/sources.md."""
    def loses(request):
        return request.startswith("POST /bucket/f?uploads") and relay.log.count(request) == 1

    with real_stores.minio(folder, OLD_KEYS) as local, Relay(local) as relay:
        s3 = client(local, OLD_KEYS)
        s3.create_bucket(Bucket="bucket")
        foreign, relay.loses = s3.create_multipart_upload(Bucket="bucket", Key="f")["UploadId"], loses
        instance.start(dataset_with_keys(relay.url, OLD_KEYS))
        (instance.mount / "f").write_bytes(bytes(17 << 20))
        flush(instance)
        assert sum(request.startswith("POST /bucket/f?uploads") for request in relay.log) == 2
        left = {upload["UploadId"] for upload in s3.list_multipart_uploads(Bucket="bucket")["Uploads"]}
        assert foreign in left
        lost, = left - {foreign}
        assert not s3.list_parts(Bucket="bucket", Key="f", UploadId=lost).get("Parts")
        assert s3.head_object(Bucket="bucket", Key="f")["ContentLength"] == 17 << 20
