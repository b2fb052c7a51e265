"""The gateways of two nodes, reached over a network."""
import concurrent.futures
import contextlib
import http.client
import json
import os

import pytest

from network import Network
from test_gateway import KEY_FILE, client, get
from test_gateway_writes import DATA, begin, keys_of, part, put
from writable import MIB, Cluster


class GatewayCluster(Cluster):
    def start(self, node):
        host, keys, ldap = Network.address(node.number), node.folder / "keys", node.folder / "ldap.yaml"
        keys.write_text(KEY_FILE)
        ldap.write_text(json.dumps({"url": "ldap://127.0.0.1:1", "userDN": "cn={user}", "signingKey": "k" * 32, "groups": {}}))
        node.s3 = client(f"http://{host}:7072")
        return node.start(self.document, ["--join", self.addresses, "--identity", node.folder / "identity", "--peers", f"{host}:7071",
                                          "--s3", f"{host}:7072", "--s3-keys", keys, "--s3-ldap", ldap], self.tier, timeout=120)


def test_nodes_share_objects_and_parts_outlive_their_node(folder):
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(4) as pool:
        cluster = GatewayCluster(folder, stack, mode="WriteThrough")
        a, b = (node.s3 for node in cluster.nodes)

        def overwrite(s3, byte):
            for _ in range(10):
                put(s3, "hot", byte * 100_000)
                assert (cluster.bucket / "hot").exists() and len(set(get(s3, "hot"))) == 1
        list(pool.map(overwrite, (a, b, a, b), (b"1", b"2", b"3", b"4")))
        assert get(a, "hot")[0] == get(b, "hot")[0] == (cluster.bucket / "hot").read_bytes()[0] and keys_of(b) == ["hot"]

        with contextlib.closing(http.client.HTTPConnection(Network.address(cluster.nodes[0].number), 7072)) as login:
            login.request("POST", "/?Action=AssumeRoleWithLDAPIdentity&LDAPUsername=u&LDAPPassword=p")
            assert b"need TLS" in login.getresponse().read()

        upload = begin(a, "joined")
        parts = [part(a, upload, 1, DATA[:9 * MIB]), part(b, upload, 2, DATA[9 * MIB:])]
        cluster.crash(cluster.nodes[0], lose_disk=True)
        b.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts})
        right = get(b, "joined") == (cluster.bucket / "joined").read_bytes() == DATA
        assert right


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_a_copy_onto_itself_keeps_the_writes_of_another_node(folder, mode):
    with contextlib.ExitStack() as stack:
        cluster = GatewayCluster(folder, stack, mode=mode)
        writer, other = cluster.nodes
        put(other.s3, "log", b"0")
        with open(writer.mount / "log", "ab", buffering=0) as log:
            for number in range(1, 7):
                log.write(b"%d" % number)
                if number % 2 == 0:
                    os.fsync(log.fileno())
                other.s3.copy_object(Bucket="data", Key="log", CopySource="data/log",
                                     MetadataDirective="REPLACE", Metadata={"v": str(number)})
                assert os.fstat(log.fileno()).st_nlink == 1
        assert get(other.s3, "log") == b"0123456" and other.s3.head_object(Bucket="data", Key="log")["Metadata"]["v"] == "6"
