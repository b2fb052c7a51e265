"""csi-sanity, all of it, against the driver beside a real node and mounter: its volumes are directories of a Scratch Dataset.

Not in a pod of the chart, whose mounter makes binds at the kubelet's own places alone.
"""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import re
import runpy
import signal
import subprocess
import sys

import pytest

from harness import NODE_UID, ROOT, build_dir, file_dataset, wait_for
from installed import BIN, LONG, need_cluster_tools
from snapshots import dataset, policy, s3
from test_masters import grpc

pytestmark = pytest.mark.cluster


@contextlib.contextmanager
def driver_beside(instance, folder, more=""):
    """Yields the folder of its socket, in which it may mount. Afterwards it has ended all its sessions. @more: other Datasets."""
    (folder / "source").mkdir()
    (folder / "source/file").write_text("bytes")
    instance.start(more + file_dataset(folder / "source") + "---\n" + file_dataset(folder / "source", "beside"))  # two: the root is no mount
    top = instance.mount
    (top / "sessions").mkdir()
    words = [f"--endpoint={top}/csi.sock", "--node-name=here", f"--mounter={instance.run}/mounter/mounter.sock",
             f"--node=unix:{instance.run}/node/node.sock", f"--state={instance.run}/node/volumes", f"--mounts={top}/sessions",
             f"--snapshots=unix:{instance.run}/node/node.sock"]
    with (open(build_dir() / "libexec/larder/larder-csi", "rb") as program, open(folder / "csi.log", "w+") as log,
          subprocess.Popen([f"/proc/self/fd/{program.fileno()}", *words], pass_fds=[program.fileno()], user=NODE_UID, group=NODE_UID,
                           stderr=log) as driver):
        try:
            wait_for("its socket", (top / "csi.sock").exists)
            yield top
            wait_for("its sessions to end", lambda: not any((top / "sessions").iterdir()))
        finally:
            driver.terminate()


def test_csi_sanity_passes_and_leaves_out_only_what_is_not_advertised(instance, folder, origin):
    need_cluster_tools(csi=True)
    (folder / "parameters.yaml").write_text("{dataset: default/claims, subPath: '${pv.name}'}\n")
    (folder / "snapshots.yaml").write_text("dataset: default/claims\n")
    (origin.root / "bucket").mkdir()
    with driver_beside(instance, folder, dataset("claims", write={"mode": "Scratch"}, snapshots=[policy(s3(origin.endpoint))])) as top:
        done = subprocess.run([BIN / "csi-sanity", f"-csi.endpoint={top}/csi.sock", f"-csi.mountdir={top}/pod", f"-csi.stagingdir={top}/staged",
                               f"-csi.testvolumeparameters={folder}/parameters.yaml", f"-ginkgo.json-report={folder}/report.json",
                               f"-csi.testsnapshotparameters={folder}/snapshots.yaml", "-ginkgo.no-color"], capture_output=True, text=True, timeout=300, check=False, cwd=folder)
    said = (folder / "csi.log").read_text()
    assert done.returncode == 0, done.stdout[-6000:] + said[-2000:]
    assert said.count(" published dataset=") == said.count(" unpublished dataset=") > 0
    specs = [one for one in json.loads((folder / "report.json").read_text())[0]["SpecReports"] if one["LeafNodeType"] == "It"]
    skipped = sorted({one["Failure"]["Message"] for one in specs if one["State"] == "skipped"})
    print(f"\ncsi-sanity: {re.search(r'[0-9]+ Passed.*', done.stdout)[0]}; it leaves out by itself:", *skipped, sep="\n  ")
    assert all(re.search(r"not supported|not provided|[nN]o testvolume|disabled", why) for why in skipped), skipped
    assert sum(one["State"] == "passed" for one in specs) >= 61


def test_calls_out_of_order_on_other_terms_or_at_once_get_the_codes_of_the_specification(instance, folder):
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{ROOT}/api/csi/v1", f"--python_out={folder}", "csi.proto"], check=True)
    csi = runpy.run_path(folder / "csi_pb2.py")
    with driver_beside(instance, folder) as top, grpc.insecure_channel(f"unix:{top}/csi.sock") as channel:
        def call(method, kind, **fields):
            """The name of its code."""
            try:
                channel.unary_unary(f"/csi.v1.Node/Node{method}Volume")(csi[kind](volume_id="v", **fields).SerializeToString(), timeout=LONG)
            except grpc.RpcError as error:
                return error.code().name
            return "OK"

        def terms(dataset):
            return {"staging_target_path": f"{top}/staged", "use": {"mount": {}, "access_mode": {"mode": "MULTI_NODE_READER_ONLY"}},
                    "context": [{"key": "dataset", "value": f"default/{dataset}"}]}

        def publish(dataset="data"):
            return call("Publish", "PublishRequest", target_path=f"{top}/pod", **terms(dataset))

        assert publish() == "FAILED_PRECONDITION"
        assert [call("Stage", "StageRequest", **terms(name)) for name in ("data", "data", "beside")] == ["OK", "OK", "ALREADY_EXISTS"]
        with concurrent.futures.ThreadPoolExecutor(2) as pool:
            worker = instance.worker_pid()
            os.kill(worker, signal.SIGSTOP)  # whichever comes first waits for it
            try:
                both = concurrent.futures.as_completed([pool.submit(publish) for _ in range(2)])
                assert next(both).result() == "ABORTED"
            finally:
                os.kill(worker, signal.SIGCONT)
            assert next(both).result() == "OK"
        assert [publish(), publish("beside")] == ["OK", "ALREADY_EXISTS"]
        assert (top / "pod/file").read_text() == "bytes"
        assert pathlib.Path("/proc/self/mountinfo").read_text(encoding="utf-8").count(f" {top}/pod ") == 1
        assert [call("Unpublish", "VolumeAt", path=f"{top}/pod") for _ in range(2)] == ["OK", "OK"]
        assert not (top / "pod").exists()
