"""The job that fills a restored or cloned claim never changes a volume that another attempt has finished."""

import contextlib
import os
import pathlib
import signal
from collections.abc import Iterator
from typing import Any

import pytest

from harness import wait_for
from power import LIBC, checked
from snapshots import dataset, policy, s3, snapshot
from test_masters import Client, api  # noqa: F401 - a fixture
from writable import Cluster, files_of

CLONE_FS = 0x200
FILES = {f"d{i % 4}/f{i}": b"%d" % i for i in range(200)}


class Fills(Cluster):
    """Three nodes, the directory /source with its snapshot, and the operator's part."""

    def __init__(self, folder: pathlib.Path, stack: contextlib.ExitStack, messages: Any) -> None:
        super().__init__(folder, stack, nodes=3)
        self.master, _, self.types = messages
        self.operator = Client(self.group, messages, "operator", "fills")
        source = self.nodes[0].mount / "source"
        for name, content in FILES.items():
            (source / name).parent.mkdir(parents=True, exist_ok=True)
            (source / name).write_bytes(content)
        snapshot(self.nodes[0], "create", "data:/source", "s")

    def dataset(self, **_: object) -> str:
        (self.origin.root / "backups").mkdir()
        return dataset(write={"mode": "Scratch", "replicas": 2}, snapshots=[policy(s3(self.origin.endpoint, "backups"))])

    def add_job(self, is_clone: bool, to: str) -> int:
        copy = self.types.CopySpec(to_namespace="default", to_dataset="data", to=to, recursive=True, confirmed=True, consistent=is_clone,
                                   fill=self.types.Fill(volume=to), **{"from": "source" if is_clone else ""})
        spec = self.types.JobSpec(kind=self.types.JobSpec.COPY, namespace="default", dataset="data", copy=copy,
                                  snapshot=None if is_clone else self.types.SnapshotSpec(name="s"))
        return int(self.operator.change("AddJob", self.master.AddJobRequest(spec=spec)).job)

    def await_success(self, number: int) -> None:
        request = self.master.ListJobsRequest(dataset="default/data", after_job=number - 1)
        job = wait_for("the job to end", lambda: self.operator.ask("ListJobs", request).jobs[0], 120, holds=lambda one: one.ended_ns)
        assert job.state == self.types.JobProgress.COMPLETE, job.result

    def find_builder(self) -> tuple[Any, Any]:
        """Returns the node that runs fills, and another one."""
        self.await_success(self.add_job(False, "probe"))
        builder, other, _ = sorted(self.nodes, key=lambda node: "copy" not in node.cli("jobs", check=0).stdout)
        return builder, other


@pytest.fixture
def cluster(folder: pathlib.Path, api: Any) -> Iterator[Fills]:  # noqa: F811
    with contextlib.ExitStack() as stack:
        yield Fills(folder, stack, api)
        checked(LIBC.unshare(CLONE_FS))  # gRPC's threads share that, which would keep this one from leaving the cluster's mounts


def use(volume: pathlib.Path) -> dict[str, bytes]:
    """Does what a pod would do with a filled volume. Returns the files afterwards."""
    assert files_of(volume) == FILES
    for name in FILES:
        (volume / name).unlink()
    (volume / "new").write_bytes(b"by the pod")
    return files_of(volume)


@pytest.mark.long
def test_an_attempt_that_starts_late_leaves_a_filled_volume_alone(cluster: Fills) -> None:
    for is_clone, name in (True, "clone"), (False, "restored"):
        volume = cluster.nodes[0].mount / name
        cluster.await_success(cluster.add_job(is_clone, name))
        expected = use(volume)
        cluster.await_success(cluster.add_job(is_clone, name))
        assert files_of(volume) == expected


def running_jobs(node: Any) -> list[Any]:
    return [job for job in node.json("jobs").get("jobs", []) if not (job.get("endedNs") or job.get("ended_ns"))]


@pytest.mark.parametrize("is_clone", [True, False], ids=["clone", "restore"])
def test_a_frozen_builder_wakes_up_after_its_successor_has_finished(cluster: Fills, is_clone: bool) -> None:
    old, new = cluster.find_builder()
    worker = old.worker_pid()
    job = cluster.add_job(is_clone, "volume")
    wait_for("the first file", lambda: any((new.mount / "volume").glob("*/*")))
    os.kill(worker, signal.SIGSTOP)
    try:
        cluster.await_success(job)
        expected = use(new.mount / "volume")
    finally:
        os.kill(worker, signal.SIGCONT)
    wait_for("the old attempt to end", lambda: not running_jobs(old))
    assert files_of(new.mount / "volume") == expected
