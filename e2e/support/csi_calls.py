"""Calls to the CSI driver of a node of the test cluster, as its kubelet would make them."""

import json
import struct
import subprocess


def field(number, value):
    """Of protobuf: a number under 128, or text or a message."""
    if isinstance(value, int):
        return bytes([number << 3, value])
    data = value.encode() if isinstance(value, str) else value
    assert len(data) < 1 << 14
    return bytes([number << 3 | 2, len(data) & 127 | 128, len(data) >> 7]) + data


class Kubelet:
    """Calls the driver of a node (api/csi/v1/csi.proto), for more volumes of the pod `reader`."""

    USE = field(2, b"") + field(3, field(1, 3))  # mounted, read by many
    DATASET = field(1, "dataset") + field(2, "bench/data-0")
    VOLUME, STAGED = "bench", "/bench"

    def __init__(self, there):
        self.there = there
        self.volumes = f"/var/lib/kubelet/pods/{there.space.get('pod/reader')['metadata']['uid']}/volumes/kubernetes.io~csi"
        self.call("NodeStageVolume", field(3, self.STAGED) + field(4, self.USE) + field(6, self.DATASET))

    def call(self, method, request):
        message = field(1, self.VOLUME) + request
        done = subprocess.run(["curl", "-sS", "--noproxy", "*", "--http2-prior-knowledge", "--unix-socket", "csi.larder.dev.sock",
                               "-D-", "-o/dev/null", "-Hcontent-type: application/grpc", "-Hte: trailers", "--data-binary", "@-",
                               f"http://localhost/csi.v1.Node/{method}"], cwd=self.there.disk / "var/lib/kubelet/plugins",
                              input=struct.pack(">BI", 0, len(message)) + message, capture_output=True, check=False)
        if b"grpc-status: 0" not in done.stdout:
            raise RuntimeError(f"{method}: {done.stdout + done.stderr}")

    def wish(self):
        """A place and a token of its own, which the masters have to have reviewed."""
        target = f"{self.volumes}/{self.there.name()}/mount"
        (self.there.disk / target[1:]).parent.mkdir()
        token = self.there.cluster.token("bench", "default", audiences=["larder"],
                                         boundObjectRef={"apiVersion": "v1", "kind": "Pod", "name": "reader"})
        tokens = field(1, "csi.storage.k8s.io/serviceAccount.tokens") + field(2, json.dumps({"larder": {"token": token}}))
        return target, (field(3, self.STAGED) + field(4, target) + field(5, self.USE) + field(6, 1) + field(7, tokens) +
                        field(8, self.DATASET))
