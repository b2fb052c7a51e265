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

        def logged(text):
            return (folder / "operator.log").read_text().count(text)

        node.down()  # its first syncs would compete with the operator for the CPUs
        for first in range(2, LIMIT, 1000):
            declare(f"many-{first:05}", (f"idle-{i}" for i in range(first, min(first + 1000, LIMIT))))
        declare("one", ["last"])
        wait_for("the masters to have them all", lambda: logged("larder-operator dataset told") >= LIMIT, 600)
        declare("extra", ["extra"])
        wait_for("the refusal", lambda: logged("the cluster has 10000 Datasets"), 60)
        c.start(node)
        wait_for("the node to have them all", lambda: serves(f"idle-{LIMIT - 1}") and serves("last"), 300)
        assert not serves("extra")
        (folder / "files/one.yaml").unlink()
        wait_for("the waiting Dataset", lambda: serves("extra") and not serves("last"), 300)

        (node.mount / "file").write_bytes(b"x")
        print(re.search(r"VmHWM:.*", pathlib.Path(f"/proc/{node.worker_pid()}/status").read_text())[0])
        node.kill_worker()
        assert (node.mount / "file").read_bytes() == b"x"
        wait_for("the next worker", lambda: serves("idle-2") and serves("extra"), 120)
