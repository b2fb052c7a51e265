"""The main path on a real cluster (make test SUITE=smoke): install, read, sync, upgrade under readers, write, uninstall."""

import base64
import contextlib
import json

import boto3
import botocore.config
import pytest

import fake_clouds
from fake_store import FakeStore
from installed import LONG, claim, larder, pod, wait_for
from lifecycle import CHART, WAIT, ColdReaders, dataset, helm, own_cluster, own_store, pod_uids, uninstall

pytestmark = pytest.mark.cluster


@pytest.fixture
def cluster():
    with own_cluster() as one:
        yield one


def nodes_share_one_cache(cluster, store):
    """A pool of cache nodes, chosen by a label, serves a pod elsewhere; a cordoned node hands its stripes over."""
    reader, staying, leaving = cluster.nodes
    size, space = 32 << 18, cluster.space("pool")
    for n in range(32):
        store.put(f"pool/{n}", bytes([n]) * (1 << 18))

    def holders():
        return {one["node"]: one["bytes"] for one in space.get("dataset/data")["status"].get("holders", [])}
    cluster.kubectl("label", "node", staying, leaving, "pool=cache")
    space.apply(dataset(store, "data", "pool", cache={"nodeSelector": {"pool": "cache"}}, preload={}), pod("reader", claim("data"), reader))
    space.wait("dataset/data", "Warm")
    wait_for("stripes on the pool", lambda: set(holders()) == {staying, leaving}, LONG)
    cluster.kubectl("cordon", leaving)
    wait_for("the hand-over", lambda: holders()[staying] == size, LONG)
    space.wait("pod/reader", "Ready")
    assert int(space.sh("reader", "cat /data/* | wc -c")) == size
    space.until("dataset/data", lambda found: found["status"]["cachedPercent"] == 100 and found["status"]["bytesFrom"]["peer"] > size)
    wait_for("the reader's locality label", lambda: reader in cluster.kubectl("get", "nodes", "-lpool.home.larder.dev/data"), LONG)
    cluster.kubectl("uncordon", leaving)
    space.kubectl("delete", "pods", "--all")


def a_pod_reads_joined_stores(cluster, store):
    space = cluster.space("joined")
    store.put("joined/f", b"s3")
    with contextlib.ExitStack() as stack:
        urls = {kind: stack.enter_context(FakeStore({"joined/f": kind.encode()}, hook, (store.host, 0))).url
                for kind, hook in fake_clouds.HOOKS.items()} | {"s3": store.endpoint}
        sources = [{**fake_clouds.source(kind, url, "joined"), "mountPath": f"/{kind}", "anonymous": True} for kind, url in urls.items()]
        space.apply(larder("Dataset", "data", sources=sources), pod("reader", claim("data")))
        space.wait("pod/reader", "Ready")
        assert space.sh("reader", "cat /data/*/f") == "".join(sorted(urls))
    space.kubectl("delete", "pods", "--all")


def pods_share_a_writable_dataset(cluster, store):
    space = cluster.space("writes")
    space.apply(dataset(store, "out", "out", write={"mode": "WriteBack"}), *(pod(node, claim("out"), node) for node in cluster.nodes[:2]))
    space.wait("pods", "Ready", "--all")
    space.sh(cluster.nodes[0], "mkdir /data/d && echo saved >/data/d/a.tmp && mv /data/d/a.tmp /data/d/a")
    assert space.sh(cluster.nodes[1], "cat /data/d/a") == "saved\n"
    cluster.kubectl("larder", "flush", "writes/out")
    assert (store.root / "bucket/out/d/a").read_text() == "saved\n"
    store.fault(match="PUT bucket/out/refused", status=403, code="AccessDenied")
    space.sh(cluster.nodes[0], "echo unwanted >/data/refused")
    wait_for("the refusal", lambda: "AccessDenied" in cluster.kubectl("larder", "pending", "writes/out"), 60)
    cluster.kubectl("larder", "pending", "writes/out", "refused", "--save", store.root / "saved", "--discard")
    store.heal()
    cluster.kubectl("larder", "flush", "writes/out")
    assert (store.root / "saved").read_text() == "unwanted\n" and not (store.root / "bucket/out/refused").exists()
    space.kubectl("delete", "pods", "--all")


def s3_secret(space):
    found = json.loads(space.kubectl("get", "secret/larder-s3", "--ignore-not-found", "-ojson") or "{}")
    return {name: base64.b64decode(value).decode() for name, value in found.get("data", {}).items()}


def a_tenant_reads_by_s3(cluster, tenant, readers):
    keys = s3_secret(tenant)
    s3 = boto3.Session(keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], None, keys["AWS_REGION"]).client(
        "s3", endpoint_url=keys["AWS_ENDPOINT_URL"], config=botocore.config.Config(signature_version="s3v4"))

    def get(bucket):
        url = s3.generate_presigned_url("get_object", {"Bucket": bucket, "Key": "new"})
        return readers.space.sh(cluster.nodes[0], f"wget -qO- '{url}' 2>&1 || true")
    wait_for("the granted Dataset", lambda: get("smoke.data"), LONG, lambda text: text == "new")
    assert get("own") == "own" and "403" in get("smoke.private")
    tenant.kubectl("delete", "secret/larder-s3")
    new = wait_for("a new key", lambda: s3_secret(tenant), LONG)["AWS_SECRET_ACCESS_KEY"]
    wait_for("the nodes' key file", lambda: base64.b64decode(cluster.home.get("secret/larder-s3-keys")["data"]["keys"]).decode(),
             LONG, lambda text: new in text and keys["AWS_SECRET_ACCESS_KEY"] not in text)


def test_install_read_upgrade_uninstall(cluster):
    with own_store() as store:
        tenant = cluster.space("tenant")
        helm(cluster, "install", CHART, "--create-namespace", "--set=node.maxUnavailable=100%",
             "--set=s3.enabled=true,s3.plaintext=true,s3.namespaces={tenant}", *WAIT)
        readers = ColdReaders(cluster, store, "smoke")
        store.put("own/new", b"own")
        tenant.apply(dataset(store, "own", "own"))
        for name, only in ("data", {}), ("private", {"serviceAccounts": ["one"]}):
            readers.space.apply(larder("DatasetGrant", name, dataset=name, to=[{"namespace": "tenant", **only}], volume={"create": False}))
        store.put("smoke/new", b"new")
        assert "created a new version; the latest version is 2" in cluster.kubectl("larder", "sync", "smoke/data")

        before = pod_uids(cluster)
        helm(cluster, "upgrade", CHART, "--reuse-values", "--set=log.format=json", *WAIT)
        assert not before & pod_uids(cluster)
        assert readers.space.sh(cluster.nodes[0], "cat /data/new") == "new"
        a_tenant_reads_by_s3(cluster, tenant, readers)
        readers.stop()
        nodes_share_one_cache(cluster, store)
        a_pod_reads_joined_stores(cluster, store)
        pods_share_a_writable_dataset(cluster, store)
        uninstall(cluster)
