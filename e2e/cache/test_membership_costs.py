"""What a node that joins, and nodes that only read, cost the others."""
import contextlib
import re
import subprocess

import pytest

from harness import random_bytes, wait_for
from writable import MIB, Cluster

pytestmark = pytest.mark.slow


@pytest.fixture
def cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **options)


def metrics(node):
    url = f"http://{node.host}:{node.metrics_port}/metrics"
    return subprocess.check_output([*node.before, "curl", "-sS", "--noproxy", "*", url], text=True)


def sent_bytes(node):
    return sum(map(int, re.findall(r"^larder_peer_sent_bytes_total\S* (\d+)", metrics(node), re.MULTILINE)))


def test_a_cluster_load_goes_on_when_a_client_joins(cluster):
    c = cluster()
    node = c.nodes[0]
    for i in range(32):
        c.origin.put(f"set/{i}", bytes(2 * MIB))
    node.cli("sync", "data", check=0)
    node.cli("load", "data", "--cluster", "--detach", "--bandwidth", "2Mi", check=0)

    def jobs():
        return set(re.findall(r'larder_job_bytes{.*job="(\w+)"', metrics(node)))

    wait_for("the load to be under way", lambda: c.origin.stats()["bytes"] > 20 * MIB, 60)
    running = jobs()
    c.add_client()
    wait_for("the load to go on", lambda: c.origin.stats()["bytes"] > 48 * MIB, 90)
    assert running and jobs() <= running


def test_readers_of_staged_data_share_its_holders(cluster):
    c = cluster(mode="Scratch", replicas=2)
    holders, data = list(c.nodes), random_bytes(4 * MIB, 1)
    (holders[0].mount / "f").write_bytes(data)
    before = [sent_bytes(node) for node in holders]
    assert all((c.add_client().mount / "f").read_bytes() == data for _ in range(2))
    assert all(sent_bytes(node) - old >= len(data) for node, old in zip(holders, before, strict=True))
