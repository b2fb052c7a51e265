"""Spans, and the listing that names their owners."""
import contextlib
import urllib.request
import xml.etree.ElementTree

import botocore.auth
import botocore.awsrequest
import botocore.credentials
import pytest

import larder
from harness import random_bytes, wait_for
from network import Network
from test_gateway import KEYS, get
from test_gateway_nodes import GatewayCluster
from writable import MIB

pytestmark = pytest.mark.long


def locations(node, query):
    """Returns {key: [(offset, length, [(name, address)])]} and the whole document."""
    request = botocore.awsrequest.AWSRequest("GET", f"{node.s3.meta.endpoint_url}/data?list-type=2&x-larder-locations=true&{query}")
    botocore.auth.S3SigV4Auth(botocore.credentials.Credentials(*KEYS), "s3", "us-east-1").add_auth(request)
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(urllib.request.Request(request.url, headers=dict(request.headers)), timeout=60) as response:
        page = xml.etree.ElementTree.parse(response).getroot()
    return {file.findtext("{*}Key"): [(int(span.findtext("{*}Offset")), int(span.findtext("{*}Length")),
                                       [(owner.findtext("{*}Name"), owner.findtext("{*}Address")) for owner in span.findall("{*}Node")])
                                      for span in file.findall("{*}Span")] for file in page.findall("{*}Contents")}, page


def test_a_reader_at_the_owner_needs_no_other_node_and_leaves_one_copy(folder):
    with contextlib.ExitStack() as stack:
        cluster = GatewayCluster(folder, stack, nodes=3, mode="WriteThrough", extra="  cache: {span: 32Mi}\n")
        files = {"t/<&>": random_bytes(MIB, 1), "t/large": random_bytes(70 * MIB, 2), "t/one": random_bytes(20 * MIB, 3), "t/empty": b""}
        for key, data in {**files, "t/deep/f": b"f"}.items():
            cluster.origin.put(key, data)
        spans, page = locations(cluster.nodes[0], "prefix=t%2F&delimiter=%2F")
        assert [feature.text for feature in page.findall("{*}LarderFeature")] == ["Locations", "RenameObject"]
        assert all(locations(node, "prefix=t%2F&delimiter=%2F")[0] == spans for node in cluster.nodes)
        assert spans.keys() == files.keys() and spans["t/empty"] == []
        assert [span[:2] for span in spans["t/large"]] == [(0, 32 * MIB), (32 * MIB, 32 * MIB), (64 * MIB, 6 * MIB)]

        nodes = {(node.folder.name, Network.address(node.number)): node for node in cluster.nodes}
        for _ in range(3):
            for key, data in files.items():
                for offset, length, (owner,) in spans[key]:
                    is_right = get(nodes[owner].s3, key, Range=f"bytes={offset}-{offset + length - 1}") == data[offset:offset + length]
                    assert is_right
        table = sum(map(len, files.values()))
        assert sum(node.metric("larder_peer_sent_bytes_total") for node in cluster.nodes) < table / 10
        wait_for("the table to be cached", lambda: sum(larder.cached(node.mount / "t").cached_bytes for node in cluster.nodes) >= table)
        assert sum(path.stat().st_blocks * 512 for node in cluster.nodes for path in node.tier.glob("larder/objects/**/*")) < table * 1.1

        with open(cluster.bucket / "t/huge", "wb") as huge:
            huge.truncate(300 << 30)
        cluster.nodes[0].cli("sync", "data", check=0)
        first, page = locations(cluster.nodes[0], "prefix=t%2F&start-after=t%2Fempty")
        assert {key: len(found) for key, found in first.items()} == {"t/huge": 8192}
        rest, _ = locations(cluster.nodes[1], f"prefix=t%2F&continuation-token={page.findtext('{*}NextContinuationToken')}")
        assert list(rest) == ["t/large", "t/one"]


def test_the_masters_refuse_another_span(folder):
    with contextlib.ExitStack() as stack:
        cluster = GatewayCluster(folder, stack, nodes=1, mode="WriteThrough", extra="  cache: {span: 32Mi}\n")
        (folder / "files/data.yaml").write_text(cluster.document.replace("32Mi", "64Mi"))
        wait_for("the refusal", lambda: "spec.cache.span cannot be" in (folder / "operator.log").read_text())
        assert "dataset deleted" not in (folder / "operator.log").read_text()
