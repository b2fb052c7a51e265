"""The scripts of the test cluster, in a network namespace of their own."""

import os
import subprocess

import pytest

from harness import ROOT


@pytest.mark.skipif(os.geteuid() != 0, reason="needs root")
def test_down_leaves_the_network_of_another_cluster(folder):
    run = folder / "run"
    (run / "nodes/n9").mkdir(parents=True)
    for name in "pki.log", "sysctls":
        (run / name).touch()
    script = """ip link add kbr0 type bridge; ip link set kbr0 alias "$KRUN-other"; ip link add kv9 type bridge
                e2e/cluster/down; ip link show kbr0; ip link show kv9"""
    subprocess.run(["unshare", "-n", "sh", "-ec", script], cwd=ROOT, env=os.environ | {"KRUN": str(run)}, check=True, timeout=300)
    assert not run.exists()
