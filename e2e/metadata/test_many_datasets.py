"""A cluster at its limit of Datasets."""
import contextlib
import pathlib
import re

import pytest

from harness import s3_dataset, wait_for
from writable import Cluster

pytestmark = pytest.mark.slow

LIMIT = 10_000


def test_one_dataset_beyond_the_limit_waits_until_another_is_deleted(folder):
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, nodes=1, quiet=True)
        node = c.nodes[0]

        def declare(file, names):
            idle = "  sync: {mode: OnDemand}\n"
            (folder / "next").write_text("---\n".join(s3_dataset(c.origin.endpoint, name, extra=idle) for name in names))
            (folder / "next").rename(folder / f"files/{file}.yaml")

        def serves(name):
            return node.cli("status", name).returncode == 0

        for first in range(2, LIMIT, 1000):
            declare(f"many-{first:05}", (f"d{i}" for i in range(first, min(first + 1000, LIMIT))))
        declare("one", ["last"])
        wait_for("the node to have them all", lambda: serves(f"d{LIMIT - 1}") and serves("last"), 600)
        declare("extra", ["extra"])
        wait_for("the refusal", lambda: "the cluster has 10000 Datasets" in (folder / "operator.log").read_text(), 60)
        assert not serves("extra")
        (folder / "files/one.yaml").unlink()
        wait_for("the waiting Dataset", lambda: serves("extra") and not serves("last"), 120)

        (node.mount / "file").write_bytes(b"x")
        peak = int(re.search(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{node.worker_pid()}/status").read_text())[1]) // 1024
        print(f"peak memory of the worker: {peak} MiB")
        assert peak < 256
        node.kill_worker()
        assert (node.mount / "file").read_bytes() == b"x"
        wait_for("the next worker", lambda: serves("d2") and serves("extra"), 120)
