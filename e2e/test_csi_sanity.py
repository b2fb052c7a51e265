"""csi-sanity, all of it, against the driver beside a real node and mounter: its volumes are binds of real mounts of a `file` source.

Not in a pod of the chart, whose mounter makes binds at the kubelet's own places alone.
"""

import json
import re
import subprocess

import pytest

from harness import NODE_UID, build_dir, file_dataset, wait_for
from installed import BIN, need_cluster_tools

pytestmark = pytest.mark.cluster


def test_csi_sanity_passes_and_leaves_out_only_what_is_not_advertised(instance, folder):
    need_cluster_tools()
    (folder / "source").mkdir()
    (folder / "source/file").write_text("bytes")
    (folder / "parameters.yaml").write_text("dataset: default/data\n")
    instance.start(file_dataset(folder / "source") + "---\n" + file_dataset(folder / "source", "beside"))  # two: the root is no mount
    top = instance.mount
    (top / "sessions").mkdir()
    words = [f"--endpoint={top}/csi.sock", "--node-name=here", f"--mounter={instance.run}/mounter/mounter.sock",
             f"--node=unix:{instance.run}/node/node.sock", f"--state={instance.run}/node/volumes", f"--mounts={top}/sessions"]
    with (open(build_dir() / "libexec/larder/larder-csi", "rb") as program, open(folder / "csi.log", "w+") as log,
          subprocess.Popen([f"/proc/self/fd/{program.fileno()}", *words], pass_fds=[program.fileno()], user=NODE_UID, group=NODE_UID,
                           stderr=log) as driver):
        try:
            wait_for("its socket", (top / "csi.sock").exists)
            done = subprocess.run([BIN / "csi-sanity", f"-csi.endpoint={top}/csi.sock", f"-csi.mountdir={top}/pod", f"-csi.stagingdir={top}/staged",
                                   f"-csi.testvolumeparameters={folder}/parameters.yaml", f"-ginkgo.json-report={folder}/report.json",
                                   "-ginkgo.no-color"], capture_output=True, text=True, timeout=300, check=False, cwd=folder)
            wait_for("its sessions to end", lambda: not any((top / "sessions").iterdir()))
        finally:
            driver.terminate()
    said = (folder / "csi.log").read_text()
    assert done.returncode == 0, done.stdout[-6000:] + said[-2000:]
    assert said.count(" published dataset=") == said.count(" unpublished dataset=") > 0
    specs = [one for one in json.loads((folder / "report.json").read_text())[0]["SpecReports"] if one["LeafNodeType"] == "It"]
    skipped = sorted({one["Failure"]["Message"] for one in specs if one["State"] == "skipped"})
    print(f"\ncsi-sanity: {re.search(r'[0-9]+ Passed.*', done.stdout)[0]}; it leaves out by itself:", *skipped, sep="\n  ")
    assert all(re.search(r"not supported|not provided|[nN]o testvolume|disabled", why) for why in skipped), skipped
    assert sum(one["State"] == "passed" for one in specs) >= 33
