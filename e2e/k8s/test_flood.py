"""One tenant floods MinIO through a node with a narrow link, beside another tenant's job (make test SUITE=cluster)."""

import contextlib
import json
import os
import pathlib
import re
import subprocess
from collections.abc import Iterator
from typing import Any

import pytest

import observe
from harness import own_folder
from installed import LONG, Cluster, Space, claim, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from volumes import Minio, start

pytestmark = pytest.mark.cluster
MIB = 1 << 20
NODE, LINK = "n2", 12 * MIB  # bytes a second, in each direction
FILE, FILES, READERS, WRITERS = 8 * MIB, 128, 16, 4
SETTLING, WINDOW = 15 * LINK, 25 * LINK  # bytes that the node receives. The flood's first requests alone take 11 seconds.
SHARE_LEAST = 0.7  # of half the link. The job reads nothing while it opens a file or writes its progress.
JOB = f"for i in $(seq 0 {FILES - 1}); do cat /data/in/$i >/dev/null && echo $i >/data/progress && echo read; done"
FLOOD = (f"for r in $(seq 0 {READERS - 1}); do (for i in $(seq $r {READERS} {FILES - 1}); do cat /data/in/$i >/dev/null; done) & done; "
         f"for w in $(seq {WRITERS}); do (while dd if=/dev/zero of=/data/out$w bs=1M count=2 2>/dev/null; do :; done) & done; wait")


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    with own_cluster() as one:
        helm(one, "install", CHART, "--create-namespace", *WAIT)
        yield one


@pytest.fixture(scope="module")
def store(cluster: Cluster) -> Iterator[Minio]:
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Minio(folder, stack)


@contextlib.contextmanager
def narrow_link(cluster: Cluster) -> Iterator[pathlib.Path]:
    """Yields the file that counts the bytes sent to the node."""
    outside, limit = f"kv{NODE[1:]}", ("root", "tbf", "rate", f"{LINK}bps", "burst", "128k", "latency", "20ms")
    cluster.command("tc", "qdisc", "replace", "dev", outside, *limit)
    cluster.inside(NODE, "tc", "qdisc", "replace", "dev", "eth0", *limit)
    try:
        yield pathlib.Path("/sys/class/net", outside, "statistics/tx_bytes")
    finally:
        cluster.command("tc", "qdisc", "del", "dev", outside, "root")
        cluster.inside(NODE, "tc", "qdisc", "del", "dev", "eth0", "root")


def tenant(cluster: Cluster, store: Minio, name: str, job: str) -> Space:
    space: Space = cluster.space(name)
    space.kubectl("create", "rolebinding", "edit", "--clusterrole=edit", f"--user={name}")
    data = os.urandom(FILE)
    for number in range(FILES):
        store.s3.put_object(Bucket="bucket", Key=f"{name}/in/{number}", Body=data)
    dataset = store.dataset(space, f"{name}-data", "WriteThrough")
    start(space, dataset, pod(job, claim(f"{name}-data"), NODE))
    return space


def overview(cluster: Cluster, *words: str) -> Any:
    """What the console shows to the user that @words name."""
    command = ["kubectl", "larder", "ui", "--listen=127.0.0.1:0", *words]
    with observe.running(command, env=cluster.environment, stdout=subprocess.PIPE, text=True) as process:
        return observe.get(observe.console_url(process.stdout.readline()) + "api/overview")


def test_a_flood_is_named_and_leaves_another_tenant_its_share(cluster: Cluster, store: Minio) -> None:
    noisy, calm = tenant(cluster, store, "noisy", "flood-0"), tenant(cluster, store, "calm", "training-0")

    with narrow_link(cluster) as counter:
        def progress_after(more: int) -> tuple[int, int]:
            goal = int(counter.read_text()) + more
            wait_for("the link to carry the data", lambda: int(counter.read_text()) >= goal, LONG)
            files = len(calm.kubectl("logs", "training-0").split())
            return files * FILE, int(counter.read_text())
        noisy.sh("flood-0", f"({FLOOD}) >/dev/null 2>&1 &")
        calm.sh("training-0", f"({JOB}) >/proc/1/fd/1 2>/dev/null &")
        before, after = progress_after(SETTLING), progress_after(WINDOW)
        everything = overview(cluster)
        views = {space.name: overview(cluster, f"--as={space.name}", "-n", space.name) for space in (noisy, calm)}
        for space in noisy, calm:
            space.kubectl("delete", "pods", "--all")

    share = (after[0] - before[0]) / ((after[1] - before[1]) / 2)
    print(f"the job got {share:.2f} of half the link")
    rows = {row["workload"]: row for row in everything["workloads"]}
    assert (rows["flood"]["namespace"], rows["flood"]["dataset"]) == ("noisy", "noisy/noisy-data")
    assert rows["flood"]["store_bytes"] > SETTLING and rows["flood"]["written_bytes"] > SETTLING > rows["training"]["written_bytes"]
    for name, own, foreign in ("noisy", "flood", "calm|training"), ("calm", "training", "noisy|flood"):
        assert own in [row["workload"] for row in views[name]["workloads"]]
        assert not re.search(foreign, json.dumps(views[name]))
    assert store.keys("noisy/out") and store.keys("calm/progress")
    assert share >= SHARE_LEAST
