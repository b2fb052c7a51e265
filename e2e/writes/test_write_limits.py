"""The size limit of a claim's directory, set as the CSI driver does it."""
import importlib
import os

import pytest

from test_gateway import serve
from test_masters import api, grpc  # noqa: F401
from writable import MIB, flush, writable


def test_a_limit_outlasts_markers_and_a_refused_preallocation_keeps_the_object(instance, origin, api):  # noqa: F811
    origin.put("claim/model", b"good")
    s3 = serve(instance, writable(origin))
    messages, service = (importlib.import_module(f"api.larder.v1.{name}") for name in ("node_pb2", "node_pb2_grpc"))
    with grpc.insecure_channel(f"unix:{instance.run}/node/node.sock") as channel:
        service.NodeStub(channel).LimitSize(messages.SizeRequest(
            dataset=messages.DatasetName(namespace="default", name="data"), volume="v", directory="claim", bytes=MIB), timeout=60)
    s3.put_object(Bucket="data", Key="claim/")
    s3.delete_object(Bucket="data", Key="claim/")
    with open(instance.mount / "claim/model", "wb") as f, pytest.raises(OSError, match="No space"):
        os.posix_fallocate(f.fileno(), 0, 8 * MIB)
    flush(instance)
    assert (origin.root / "bucket/claim/model").read_bytes() == (instance.mount / "claim/model").read_bytes() == b"good"
