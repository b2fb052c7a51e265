"""Writers beside full staging areas, hung disks, and nodes that cannot reach the store."""
import concurrent.futures
import contextlib
import os
import shutil
import subprocess
import sys

import pytest

from harness import random_bytes, wait_for
from writable import GIVE_UP_SOON, MIB, Cluster, blobs, files_of, flush, writable

pytestmark = pytest.mark.long
STORE_HOST = 9


@pytest.fixture
def cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **options)


# docs/semantics.md#full-staging-space-slows-a-writer-down
def test_ranks_write_more_than_all_staging_areas_hold(cluster):
    c = cluster(nodes=3, replicas=2, tier="32Mi", cache="false")
    shards = {f"rank-{i}": random_bytes(24 * MIB, i) for i in range(6)}
    with concurrent.futures.ThreadPoolExecutor(len(shards)) as pool:
        list(pool.map(lambda name, node: (node.mount / name).write_bytes(shards[name]), shards, c.nodes * 2))
    flush(c.nodes[0])
    wait_for("the temporary objects to go", lambda: sorted(os.listdir(c.bucket)) == sorted(shards))
    assert files_of(c.bucket) == shards


def test_an_idle_open_file_on_another_node_gives_up_the_quota(cluster):
    c = cluster(extra="  cache: {quota: 8Mi}\n")
    a, b = (node.mount for node in c.nodes)
    held, other = random_bytes(8 * MIB, 1), random_bytes(2 * MIB, 2)
    with open(a / "held", "wb", buffering=0) as f:
        f.write(held)
        wait_for("the periodic commit", lambda: (b / "held").stat().st_size == len(held))
        (b / "other").write_bytes(other)
        f.write(b"end")
    flush(c.nodes[0])
    assert (c.bucket / "held").read_bytes() == held + b"end" and (c.bucket / "other").read_bytes() == other


@pytest.mark.parametrize("mode", ["Scratch", "WriteBack"])
def test_a_node_with_a_full_disk_writes_to_the_others(cluster, mode):
    c = cluster(mode=mode, disks=True, node_options=["--keep-free", "20"])
    full, other = c.nodes
    usage = shutil.disk_usage(full.tier)
    subprocess.run(["fallocate", "-l", str(usage.free - int(usage.total * 0.156)), full.tier / "images"], check=True)
    data = random_bytes(20 * MIB, 1)
    (full.mount / "f").write_bytes(data)
    assert (other.mount / "f").read_bytes() == data and not blobs(full)
    assert "staging area or disk is full" in full.cli("status").stdout


@pytest.mark.parametrize("nodes", [3, pytest.param(2, marks=pytest.mark.slow)])
def test_copies_avoid_a_node_whose_disk_hangs(cluster, nodes):
    c = cluster(nodes=nodes, replicas=2, disks=True, cache="false")
    writer, hung = c.nodes[0], c.nodes[-1]
    written = {}

    def write_and_see_status():
        name = str(len(written))
        written[name] = os.urandom(100_000)
        (writer.mount / name).write_bytes(written[name])
        return writer.cli("status").stdout

    subprocess.run(["fsfreeze", "-f", hung.tier], check=True)
    try:
        wait_for("the warning", write_and_see_status, 100, lambda status: f"node n{hung.number} stores copies" in status)
        assert f"node n{hung.number} stores copies" in writer.cli("doctor", "data").stdout
        flush(writer)
    finally:
        subprocess.run(["fsfreeze", "-u", hung.tier], check=True)
    assert files_of(c.bucket) == written


def test_a_burst_with_one_copy_outlives_the_node_with_its_second_log(cluster):
    c = cluster(mode="Scratch")
    out = c.nodes[0].mount / "out"
    out.mkdir()
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for i in range(400):
            if i == 100:
                crash = pool.submit(c.crash, c.nodes[1], lose_disk=True)
            (out / str(i)).write_bytes(b"x")
        crash.result()
    assert list(files_of(out).values()) == [b"x"] * 400


def test_another_node_uploads_for_one_without_a_route_to_the_store(cluster):
    c = cluster(source=GIVE_UP_SOON)
    sick, healthy = c.nodes
    with open(sick.mount / "f", "wb") as f:
        c.network.cut((sick.number, STORE_HOST))
        f.write(b"data")
    wait_for("the upload", lambda: (c.bucket / "f").exists(), 120)
    wait_for("the warning", lambda: f"node n{sick.number} has failed uploads" in healthy.cli("status").stdout)


def test_no_node_is_blamed_for_an_outage_of_the_store(cluster):
    c = cluster(source=GIVE_UP_SOON)
    c.origin.fault(match="PUT ", status=503)
    for node in c.nodes:
        (node.mount / f"early{node.number}").write_text("data")
    for node in c.nodes:
        wait_for("a failed upload", lambda node=node: "an upload failed" in node.output(), 120)
    for i in range(20):
        (c.nodes[0].mount / str(i)).write_text("data")
        if i == 10:
            c.origin.heal()
    c.nodes[0].cli("flush", "data")
    assert not [node for node in c.nodes if "has failed uploads" in node.cli("status").stdout]


def test_a_container_ends_while_a_child_of_it_waits_for_the_store_in_its_exit(instance, origin):
    root = instance.start(writable(origin, mode="WriteThrough")).mount
    origin.fault(match="PUT ", status=503)
    child = "import os; os.write(os.open('log', os.O_WRONLY | os.O_CREAT), b'line'); os._exit(0)"
    with subprocess.Popen(["unshare", "--pid", "--fork", "sh", "-c", '"$0" -IS -c "$1"; true', sys.executable, child], cwd=root) as pod:
        try:
            wait_for("the upload to begin", lambda: any(f'"{state}"' in instance.cli("pending", "-o", "json").stdout
                                                        for state in ("running", "failed", "retrying")))
            with open(f"/proc/{pod.pid}/task/{pod.pid}/children") as children:
                os.kill(int(children.read()), 9)
            pod.wait(30)
        finally:
            origin.heal()
    wait_for("the upload", lambda: (origin.root / "bucket/log").exists(), 90)
    assert (origin.root / "bucket/log").read_bytes() == b"line"


@pytest.mark.slow
def test_the_first_process_of_a_container_does_not_wait_out_an_outage_in_its_exit(instance, origin):
    root = instance.start(writable(origin, mode="WriteThrough")).mount
    origin.fault(match="PUT ", status=503)
    program = "import os; os.write(os.open('log', os.O_WRONLY | os.O_CREAT), b'line'); os._exit(0)"
    with subprocess.Popen(["unshare", "--pid", "--fork", sys.executable, "-IS", "-c", program], cwd=root) as pod:
        try:
            pod.wait(120)
        finally:
            origin.heal()
    wait_for("the upload", lambda: (origin.root / "bucket/log").exists(), 90)
    assert (origin.root / "bucket/log").read_bytes() == b"line"
