"""Rule 15 on real nodes: what a writable Dataset costs the nodes that take no part, a restart, and a deletion."""
import contextlib
import os
import shutil
import time

import pytest

from harness import wait_for
from writable import MIB, SCRATCH, Cluster, blobs, flush


@pytest.fixture
def cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **options)


def requests(node, operation=""):
    return sum(n for key, n in node.metrics().items() if key.startswith("larder_namespace_requests_total") and operation in key)


@pytest.mark.long
def test_a_node_without_a_mount_opens_nothing_until_work_is_overdue(cluster):
    c = cluster(nodes=1, replicas=1)
    writer, bystander = c.nodes[0], c.add_bystander()
    (writer.mount / "stored").write_bytes(b"data")
    flush(writer)
    status, = (d["write"] for d in bystander.json("status")["datasets"] if d["name"] == "data")
    assert status["files"] == 1 and status["free_bytes"] > 0
    assert requests(bystander) == 0 and not list(bystander.tier.glob("larder/staging/*"))
    c.origin.fault(match="PUT ", delay_ms=60000)
    (writer.mount / "last").mkdir()
    c.crash(writer, lose_disk=True)
    c.origin.heal()
    wait_for("the bystander's upload", lambda: requests(bystander) and (c.bucket / "last").exists(), 120)


@pytest.mark.long
def test_a_restart_moves_nothing_and_a_lost_node_that_returns_drops_its_copies(cluster):
    c = cluster(nodes=3, mode="Scratch", replicas=2)
    for i in range(12):
        (c.nodes[i % 3].mount / str(i)).write_bytes(bytes([i]) * MIB)
    before = [set(blobs(node)) for node in c.nodes]
    for node in c.nodes[1:]:
        asked = requests(c.nodes[0], "HELD")
        node.down()
        wait_for("the first node to notice", lambda asked=asked: requests(c.nodes[0], "HELD") > asked)
        c.start(node)
        c.await_agreement()
    assert [set(blobs(node)) for node in c.nodes] == before

    c.crash(c.nodes[2])
    wait_for("the repair", lambda: len(blobs(c.nodes[0])) == len(blobs(c.nodes[1])) == 12, 120)
    c.start(c.nodes[2])
    wait_for("the surplus copies to go", lambda: not blobs(c.nodes[2]), 60)
    c.crash(c.nodes[0], lose_disk=True)
    assert all((c.nodes[2].mount / str(i)).read_bytes() == bytes([i]) * MIB for i in range(12))


@pytest.mark.long
def test_a_node_follows_the_datasets_that_share_a_quota_with_its_own(cluster, folder):
    c = cluster(nodes=1, mode="Scratch", replicas=1)
    second = SCRATCH.replace("name: data", "name: second") + "  write: {mode: Scratch, replicas: 1}\n"
    quota = "apiVersion: larder.dev/v1alpha1\nkind: CacheQuota\nmetadata: {name: team}\nspec: {namespaces: [default], limit: 32Mi}\n"
    (folder / "files/more.yaml").write_text(f"{second}---\n{quota}")
    (c.nodes[0].mount / "large").write_bytes(bytes(24 * MIB))
    bystander, writer = c.add_bystander(), c.add_node(second)
    wait_for("the quota", lambda: bystander.json("status", "second")["datasets"][0]["write"]["free_bytes"] == 8 * MIB)
    wait_for("the writer's share", lambda: shutil.disk_usage(writer.mount).free == 8 * MIB)
    bystander.cli("drain", check=0)
    assert requests(bystander) == 0


@pytest.mark.parametrize("age", [0, 0.1])
@pytest.mark.long
def test_deleting_a_directory_costs_other_nodes_a_few_watches(cluster, age):
    c = cluster(mode="Scratch", replicas=1)
    deleter, other = c.nodes
    names = [f"step/{i // 10}/{i}" for i in range(100)]
    for name in names:
        (deleter.mount / name).parent.mkdir(parents=True, exist_ok=True)
        (deleter.mount / name).touch()
    assert all((other.mount / name).exists() for name in names)
    time.sleep(age)  # a name that the kernel got within the last 0.1 s cannot be revoked ahead, and has to time out
    before = requests(other, "WATCH")
    shutil.rmtree(deleter.mount / "step")
    assert not any(os.path.lexists(other.mount / name) for name in names)
    assert requests(other, "WATCH") - before < len(names) * (0.5 if age else 0.8)
