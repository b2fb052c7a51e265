"""Masters that start again without their state, under nodes that keep running."""
import contextlib
import errno
import shutil
import signal
import subprocess

import pytest

from harness import build_dir, wait_for
from test_write_safety import pending
from writable import Cluster


@pytest.mark.slow
def test_old_mounts_fail_and_a_flush_does_not_claim_their_writes(folder):
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, nodes=1, mode="WriteBack", replicas=1)
        node, master = c.nodes[0], c.group.masters[1]

        def writes():
            return next((d.get("write") for d in node.json("status")["datasets"]), None) or {}
        before = writes()["namespace_id"]
        c.origin.fault(match="PUT bucket/pending", status=503, code="SlowDown")
        (node.mount / "pending").write_bytes(b"only staged")
        master.end(signal.SIGKILL)
        shutil.rmtree(master.state)
        master.start("--found")
        wait_for("the new Dataset", lambda: writes().get("namespace_id", before) != before, 120)

        assert "which the masters have lost" in node.cli("flush", "data", check=1).stderr
        with pytest.raises(OSError) as failure:
            (node.mount / "new").mkdir()
        assert failure.value.errno == errno.EIO
        assert "which the masters have lost" in node.cli("status").stdout

        assert "Any pending writes stay on disk" in node.down("--force").stderr
        c.start(node)
        assert "which the masters have lost" in node.cli("flush", "data", check=1).stderr
        orphan, = wait_for("the orphan", lambda: pending(node), 120)
        advice = node.down(check=1).stderr
        assert "larder pending --orphan" in advice and "larder up again" not in advice
        c.start(node)
        assert node.cli("pending", "--orphan", orphan, "--save", "-", check=0).stdout == "only staged"
        with subprocess.Popen([build_dir() / "bin/larder", "drain", "--instance", node.name], stderr=subprocess.PIPE, text=True) as drain:
            stack.callback(drain.kill)
            assert "this node may have orphaned writes" in drain.stderr.readline()
            node.cli("pending", "--orphan", "default/data", "--discard", check=0)
            assert drain.wait(60) == 0
        node.cli("flush", "data", check=0)


@pytest.mark.slow
def test_larder_pending_says_that_the_masters_are_down(folder):
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, nodes=1, mode="WriteBack", replicas=1)
        c.group.masters[1].end(signal.SIGKILL)
        error = c.nodes[0].cli("pending", check=1).stderr
        assert "master" in error and "the node" not in error, error
