"""What a pod meets, without a kubelet: a real API server, a master, the operator, a node with its gateway, and the CSI driver."""

import contextlib
import itertools
import json
import pathlib
import runpy
import subprocess
import sys
from collections.abc import Iterator
from typing import Any

from harness import NODE_UID, ROOT, build_dir, free_port, own_folder, wait_for
from kubernetes import Kubernetes
from test_authorize import PATIENCE_S, ByHand, document
from test_cluster import write


class PodWorld(ByHand):
    """Datasets come from files. The namespaces vision and other have the service accounts one and two."""

    def __init__(self, folder: pathlib.Path, api: Any, stack: contextlib.ExitStack, *node_options: object) -> None:
        super().__init__(folder, api, stack, Kubernetes(folder))
        self.numbers = itertools.count()
        for namespace, accounts in ("larder", ["master"]), ("vision", ["one", "two"]), ("other", ["one", "two"]):
            self.kube.make("/api/v1/namespaces", namespace)
            for account in accounts:
                self.kube.account(namespace, account)
        self.kube.allow(("larder", "master"), "create", "authentication.k8s.io", "tokenreviews")
        self.kube.allow(("larder", "master"), "get", "", "namespaces")
        self.may_get_pods = self.kube.allow(("larder", "master"), "get", "", "pods")
        self.start_masters(1, self.account("master"))
        (folder / "files").mkdir()
        self.start("operator", "--files", folder / "files", "--masters", self.masters, "--identity",
                   self.group.authority.identity("operator", "o"))
        self.s3_keys, self.s3_port = folder / "keys", free_port()
        self.s3_keys.touch()
        self.start_node("--s3", f"127.0.0.1:{self.s3_port}", "--s3-keys", self.s3_keys, *node_options)
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{ROOT}/api/csi/v1", f"--python_out={folder}", "csi.proto"],
                       check=True)
        self.csi = runpy.run_path(str(folder / "csi_pb2.py"))
        (folder / "mnt/sessions").mkdir()
        self.start_driver()

    def start_driver(self) -> None:
        """Also in place of the previous one."""
        import grpc
        top = self.folder / "mnt"
        if hasattr(self, "driver"):
            self.driver.terminate()
            self.driver.wait()
        words = [f"--endpoint={top}/csi.sock", "--node-name=n1", f"--mounter={self.folder}/mounter.sock", f"--mounts={top}/sessions",
                 f"--node=unix:{self.folder}/node/node.sock", f"--state={self.folder}/node/volumes"]
        with (build_dir() / "libexec/larder/larder-csi").open("rb") as program, (self.folder / "csi.log").open("a") as log:
            self.driver: subprocess.Popen[bytes] = subprocess.Popen(
                [f"/proc/self/fd/{program.fileno()}", *words], pass_fds=[program.fileno()], user=NODE_UID, group=NODE_UID, stderr=log)
        self.stack.callback(self.driver.wait)
        self.stack.callback(self.driver.kill)
        wait_for("the driver", (top / "csi.sock").exists, PATIENCE_S)
        self.channel = self.stack.enter_context(grpc.insecure_channel(f"unix:{top}/csi.sock"))

    def tell(self, name: str, text: str, namespace: str = "vision") -> None:
        write(self.folder / "files/.new", document(text, namespace).encode())
        (self.folder / "files/.new").rename(self.folder / f"files/{namespace}-{name}.yaml")

    def wait_ready(self, *names: str) -> None:
        def ready() -> set[str]:
            return {d.name for d in self.at_node("Status", self.asks.StatusRequest()).datasets if d.version}
        wait_for("the datasets", lambda: ready() >= set(names), PATIENCE_S)

    def grant(self, dataset: str, *to: str, writes: bool = False) -> None:
        grant = self.api[0].Grant(namespace="vision", name=dataset, generation=next(self.numbers), dataset=dataset, to=to, write=writes)
        self.operator.change("PutGrant", self.api[0].PutGrantRequest(grant=grant))

    def call(self, method: str, kind: str, **fields: Any) -> None:
        request = self.csi[kind](**fields).SerializeToString()
        self.channel.unary_unary(f"/csi.v1.Node/Node{method}Volume")(request, timeout=PATIENCE_S, wait_for_ready=True)


class Pod:
    """A pod with one volume, for which the test makes the kubelet's calls."""

    def __init__(self, world: PodWorld, attributes: dict[str, str], annotations: dict[str, str] | None = None,
                 account: str = "vision/one", mode: str = "SINGLE_NODE_MULTI_WRITER") -> None:
        namespace, name = account.split("/")
        self.world, self.name = world, f"pod-{next(world.numbers)}"
        self.path = world.folder / "mnt" / self.name
        tokens = json.dumps({"larder": {"token": world.kube.pod_token(namespace, name, self.name, annotations=annotations)}})
        context = {**attributes, "csi.storage.k8s.io/pod.namespace": namespace, "csi.storage.k8s.io/serviceAccount.tokens": tokens}
        self.terms = {"volume_id": self.name, "staging_target_path": f"{self.path}.staged",
                      "use": {"mount": {}, "access_mode": {"mode": mode}},
                      "context": [{"key": key, "value": value} for key, value in context.items()]}

    def publish(self, read_only: bool = False) -> pathlib.Path:
        self.world.call("Stage", "StageRequest", **self.terms)
        self.world.call("Publish", "PublishRequest", target_path=str(self.path), readonly=read_only, **self.terms)
        return self.path

    def unpublish(self) -> None:
        self.world.call("Unpublish", "VolumeAt", volume_id=self.name, path=str(self.path))
        self.world.call("Unstage", "VolumeAt", volume_id=self.name, path=f"{self.path}.staged")


@contextlib.contextmanager
def pod_world(api: Any, *node_options: object) -> Iterator[PodWorld]:
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield PodWorld(folder, api, stack, *node_options)
