"""What written data does in the caches of a cluster."""
import concurrent.futures
import contextlib
import re
import subprocess

import pytest

from harness import random_bytes, wait_for
from writable import MIB, Cluster, flush

pytestmark = pytest.mark.long


@pytest.fixture
def cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **options)


def sent_bytes(node):
    url = f"http://{node.host}:{node.metrics_port}/metrics"
    page = subprocess.check_output([*node.before, "curl", "-sS", "--noproxy", "*", url], text=True)
    return sum(map(int, re.findall(r"^larder_peer_sent_bytes_total\S* (\d+)", page, re.MULTILINE)))


def cached_bytes(c):
    return sum(tier["bytes_used"] for node in c.nodes for tier in node.json("status")["tiers"])


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_deleted_and_replaced_files_leave_a_pinned_cache(cluster, mode):
    c = cluster(nodes=3, mode=mode, extra="  cache: {pin: true}\n")
    writer, reader, remover = c.nodes
    data = random_bytes(20 * MIB, 1)
    for name in "deleted", "replaced":
        (writer.mount / name).write_bytes(data)
    flush(writer)
    assert (reader.mount / "deleted").read_bytes() == data
    wait_for("the writer's copies and the owners' stripes", lambda: cached_bytes(c) >= 60 * MIB)

    (remover.mount / "deleted").unlink()
    (remover.mount / "replaced").write_bytes(b"new")
    flush(remover)
    wait_for("the caches to drop both", lambda: cached_bytes(c) < MIB)
    assert (reader.mount / "replaced").read_bytes() == b"new"


def test_readers_of_a_staged_file_share_its_sending(cluster):
    c = cluster(nodes=6, mode="Scratch")
    data = random_bytes(20 * MIB + 12345, 2)
    for name in "once", "model":
        (c.nodes[0].mount / name).write_bytes(data[:4 * MIB] if name == "once" else data)
    assert (c.nodes[1].mount / "once").read_bytes() == data[:4 * MIB]
    assert cached_bytes(c) == 0

    before = list(map(sent_bytes, c.nodes))
    with concurrent.futures.ThreadPoolExecutor(len(c.nodes)) as pool:
        assert all(pool.map(lambda node: (node.mount / "model").read_bytes() == data, c.nodes))
    copies = [(sent_bytes(node) - old) / len(data) for node, old in zip(c.nodes, before, strict=True)]
    assert sum(copies) >= 5 and max(copies) < 4, copies
