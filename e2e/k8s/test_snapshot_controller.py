"""CreateSnapshot when it takes long, is abandoned or is interrupted. The node is real; a stand-in has the objects of Kubernetes."""

import contextlib
import datetime
import http.server
import json
import runpy
import shutil
import ssl
import subprocess
import sys
import threading
import time

import pytest

from harness import NODE_UID, ROOT, build_dir, wait_for
from snapshots import dataset, policy, s3
from test_masters import grpc
from web import make_certificates
from writable import flush

VOLUME = {"metadata": {"name": "pvc-1"},
          "spec": {"claimRef": {"namespace": "default", "name": "work"},
                   "csi": {"driver": "csi.larder.dev", "volumeHandle": "v",
                           "volumeAttributes": {"dataset": "default/data", "subPath": "pvc-1",
                                                "storage.kubernetes.io/csiProvisionerIdentity": "x"}}}}


class Controller:
    """larder-csi beside a node whose Dataset has one claim."""

    def __init__(self, instance, origin, folder, stack, mode):
        self.instance, self.origin, self.folder, self.stack = instance, origin, folder, stack
        self.content, self.process, self.channel = {}, None, None
        (origin.root / "bucket").mkdir()
        (origin.root / "claims").mkdir()
        sources = {} if mode == "Scratch" else {"sources": [s3(origin.endpoint, "claims")]}
        instance.start(dataset(**sources, write={"mode": mode}, snapshots=[policy(s3(origin.endpoint))]))
        (instance.mount / "pvc-1").mkdir()
        (instance.mount / "pvc-1/file").write_text("first")
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{ROOT}/api/csi/v1", f"--python_out={folder}", "csi.proto"],
                       check=True)
        self.csi = runpy.run_path(str(folder / "csi_pb2.py"))
        self.port = self.serve_objects()
        self.set_content(age_s=0)
        self.restart()

    def serve_objects(self):
        objects = {"persistentvolumes": lambda: {"items": [VOLUME]}, "data": lambda: {"spec": {"write": {}}}, "c": lambda: self.content}

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                found = objects[self.path.split("?")[0].rsplit("/", 1)[1]]()
                body = json.dumps(found or {"kind": "Status", "reason": "NotFound"}).encode()
                self.send_response(404 if found is None else 200)
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

        make_certificates(self.folder)
        shutil.copy(self.folder / "ca.pem", self.folder / "ca.crt")
        (self.folder / "token").write_text("token")
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(self.folder / "server.pem", self.folder / "server.key")
        server = self.stack.enter_context(http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.stack.callback(server.shutdown)
        return server.server_port

    def set_content(self, age_s, handle=""):
        created = datetime.datetime.now(datetime.UTC) - datetime.timedelta(seconds=age_s)
        self.content = {"metadata": {"creationTimestamp": f"{created:%Y-%m-%dT%H:%M:%SZ}"}, "status": {"snapshotHandle": handle}}

    def restart(self):
        if self.process:
            self.process.terminate()
            assert self.process.wait(20) == 0
        run = self.instance.run / "node"
        words = [f"--endpoint={run}/csi.sock", f"--snapshots=unix:{run}/node.sock", f"--kubernetes=https://127.0.0.1:{self.port}",
                 f"--account={self.folder}"]
        with (build_dir() / "libexec/larder/larder-csi").open("rb") as program:
            self.process = self.stack.enter_context(subprocess.Popen(
                [f"/proc/self/fd/{program.fileno()}", *words], pass_fds=[program.fileno()], user=NODE_UID, group=NODE_UID))
        self.stack.callback(self.process.terminate)
        self.channel = self.stack.enter_context(grpc.insecure_channel(f"unix:{run}/csi.sock"))

    def create(self, timeout=60):
        parameters = {"dataset": "default/data", "csi.storage.k8s.io/volumesnapshot/namespace": "default",
                      "csi.storage.k8s.io/volumesnapshotcontent/name": "c"}
        request = self.csi["SnapshotRequest"](source_volume_id="v", name="s",
                                              parameters=[{"key": key, "value": value} for key, value in parameters.items()])
        call = self.channel.unary_unary("/csi.v1.Controller/CreateSnapshot")
        return self.csi["SnapshotEntry"].FromString(call(request.SerializeToString(), timeout=timeout, wait_for_ready=True)).snapshot

    def refusal(self, timeout=60):
        with pytest.raises(grpc.RpcError) as caught:
            self.create(timeout)
        return f"{caught.value.code().name}: {caught.value.details()}"

    def objects(self):
        return [path for path in (self.origin.root / "bucket/namespace=default").rglob("*") if path.is_file()]


@pytest.fixture
def controller(request, instance, origin, folder):
    with contextlib.ExitStack() as stack:
        yield Controller(instance, origin, folder, stack, getattr(request, "param", "Scratch"))


def test_the_call_returns_after_the_capture_and_a_restart_does_not_undo_a_ready_snapshot(controller):
    controller.origin.fault(match="/files/", delay_ms=1500)
    first = controller.create()
    assert (first.snapshot_id, first.ready_to_use, first.size_bytes) == ("default/data/default/s", False, 5)
    (controller.instance.mount / "pvc-1/file").write_text("later")
    controller.set_content(age_s=600, handle=first.snapshot_id)
    wait_for("the upload", lambda: controller.create().ready_to_use)
    controller.restart()
    assert (controller.create().ready_to_use, controller.create().size_bytes) == (True, 5)
    assert [path.read_text() for path in controller.objects() if path.name == "file"] == ["first"]
    request = controller.csi["Id"](id=first.snapshot_id).SerializeToString()
    controller.channel.unary_unary("/csi.v1.Controller/DeleteSnapshot")(request, timeout=60)
    assert not controller.objects()


def test_an_upload_that_is_interrupted_is_not_captured_again(controller):
    controller.origin.fault(match="/files/", status=503)
    controller.set_content(age_s=0, handle=controller.create().snapshot_id)
    controller.restart()
    wait_for("the job to end", lambda: "running" not in controller.instance.cli("jobs", check=0).stdout.lower())
    assert controller.objects()
    controller.origin.heal()
    assert controller.refusal().startswith("INTERNAL: the snapshot was interrupted after its capture")
    assert not controller.objects()


def start_slow_capture(controller):
    """Of a WriteBack claim, whose stored files are copied before the capture. The first call has timed out."""
    for number in range(3):
        (controller.instance.mount / f"pvc-1/{number}").write_text("stored")
    flush(controller.instance)
    controller.origin.fault(match="/files/", delay_ms=5000)
    assert controller.refusal(timeout=2).startswith("DEADLINE_EXCEEDED")
    wait_for("the attempt", controller.objects)


@pytest.mark.parametrize("controller", ["WriteBack"], indirect=True)
def test_a_capture_outlasts_calls_and_restarts_whatever_its_age(controller):
    controller.set_content(age_s=86400)
    start_slow_capture(controller)
    controller.restart()
    controller.origin.heal()
    wait_for("the snapshot", lambda: controller.create().ready_to_use)
    wait_for("one attempt", lambda: sorted(path.name for path in controller.objects() if "files" in path.parts) == ["0", "1", "2", "file"])


@pytest.mark.parametrize("controller", ["WriteBack"], indirect=True)
@pytest.mark.parametrize("how", ["deleted", "removed by force", "deleted during a restart"])
@pytest.mark.long
def test_an_abandoned_capture_leaves_nothing(controller, how):
    start_slow_capture(controller)
    if how == "deleted during a restart":
        controller.restart()
        wait_for("the job to end", lambda: "running" not in controller.instance.cli("jobs", check=0).stdout.lower())
    if how == "removed by force":  # no further call comes
        controller.content = None
        wait_for("the cleanup", lambda: not controller.objects())
        return
    controller.content["metadata"]["deletionTimestamp"] = controller.content["metadata"]["creationTimestamp"]
    if how == "deleted during a restart":
        controller.origin.fault(match="DELETE bucket", status=403)
        controller.origin.fault(match="POST bucket", status=403)
        assert controller.refusal().startswith("UNAVAILABLE: cannot delete the unfinished snapshot yet")
        controller.origin.heal()
    assert controller.refusal() == "INTERNAL: the snapshot was deleted before its capture"
    assert not controller.objects()


@pytest.mark.parametrize("controller", ["WriteBack"], indirect=True)
def test_only_a_deletion_ends_a_snapshot_whose_attempt_from_before_a_restart_cannot_be_looked_up(controller):
    start_slow_capture(controller)
    controller.restart()
    wait_for("the job to end", lambda: "running" not in controller.instance.cli("jobs", check=0).stdout.lower())
    controller.origin.fault(match="GET bucket", status=403, code="AccessDenied")
    assert controller.refusal().startswith("UNAVAILABLE: cannot look for an earlier attempt")
    controller.content["metadata"]["deletionTimestamp"] = controller.content["metadata"]["creationTimestamp"]
    assert controller.refusal() == "INTERNAL: the snapshot was deleted before its capture"
    assert controller.objects()
    controller.origin.heal()
    assert controller.refusal() == "INTERNAL: the snapshot was deleted before its capture"
    assert not controller.objects()


def test_a_missing_secret_of_the_destination_does_not_block_a_deletion(controller):
    destination = s3(controller.origin.endpoint, keys="mistyped")
    controller.instance.edit(dataset(write={"mode": "Scratch"}, snapshots=[policy(destination)]))
    wait_for("the change", lambda: "default/mistyped" in controller.instance.cli("snapshot", "list", "data", check=None).stderr)
    assert controller.refusal().endswith("waiting for Secret default/mistyped")
    controller.content["metadata"]["deletionTimestamp"] = controller.content["metadata"]["creationTimestamp"]
    assert controller.refusal() == "INTERNAL: the snapshot was deleted before its capture"


def test_attempts_that_fail_at_once_pause_however_often_the_sidecar_calls(controller):
    def attempts():
        assert "HTTP 403" in controller.refusal()
        jobs = controller.instance.json("jobs")["jobs"]
        seen.update(job["spec"]["id"] for job in jobs if job["spec"]["snapshot"].get("action") == "CREATE")
        return len(seen)

    controller.origin.fault(match="PUT bucket", status=403, code="AccessDenied")
    seen, began = set(), time.monotonic()
    wait_for("three attempts", attempts, holds=lambda count: count >= 3)
    assert time.monotonic() - began >= 1 + 2
