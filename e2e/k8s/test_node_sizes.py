"""One installation on nodes with different disks, under an enforced default-deny policy (make test SUITE=cluster).

The tests run in order on one cluster, and the last uninstalls Larder. The nodes share this machine's CPUs and memory.
"""

import base64
import contextlib
import json
import re
import socket
import ssl
import sys

import pytest

from harness import own_folder
from installed import HERE, LONG, claim, larder, pod, wait_for
from lifecycle import CHART, WAIT, dataset, mount_disk, own_cluster, own_store, staged_files, uninstall
from network_policies import enforced
from volumes import Minio

pytestmark = pytest.mark.cluster
MIB = 1 << 20
SMALL, LARGE = "n1", "n2"
CACHE, LOCAL = "/var/lib/larder/cache", ["/mnt/nvme0", "/mnt/nvme1"]
VALUES = {"master": {"replicas": 1}, "operator": {"replicas": 1}, "node": {"maxUnavailable": "100%"}, "browser": {"enabled": False},
          "s3": {"enabled": True, "generateCertificate": True, "namespaces": ["tenant"]}}


def helm(cluster, command, *words, **more):
    """With the chart's own keepFree."""
    return cluster.command("helm", command, "larder", CHART, "-n", "larder", "-f-", *words, text=json.dumps(VALUES), **more)


@pytest.fixture(scope="module")
def cluster():
    with own_cluster() as one, enforced(one):
        for node in one.nodes:
            mount_disk(one, node, "/var/lib/larder", 256)
            one.inside(node, "mount", "-t", "tmpfs", "none", "/mnt")
        mount_disk(one, LARGE, LOCAL[0], 320)
        for name in "larder", "tenant":
            one.space(name)
        one.home.apply({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "deny"},
                        "spec": {"podSelector": {}, "policyTypes": ["Ingress"]}})
        helm(one, "install", *WAIT)
        yield one


@pytest.fixture(scope="module")
def space(cluster):
    return cluster.space("jobs")


def tiers(found):
    return {one["name"]: one["bytes"] // MIB for one in found.get("status", {}).get("tiers", []) if one["state"] == "Good"}


def test_a_node_sizes_its_cache_and_names_an_unused_disk(cluster):
    wait_for("the CacheNodes", lambda: len(cluster.home.all("cachenodes")) == len(cluster.nodes), LONG)
    assert 100 < tiers(cluster.home.until(f"cachenode/{SMALL}", tiers))[CACHE] <= 128
    remedy = "set node.localDisks to /mnt/nvme*"
    cluster.home.until(f"cachenode/{LARGE}", lambda found: remedy in str(found.get("status")))
    assert remedy in cluster.kubectl("larder", "status") and "/mnt/nvme" not in str(cluster.home.get(f"cachenode/{SMALL}"))
    assert remedy in cluster.kubectl("larder", "doctor", f"--node={LARGE}", check=None)


def test_two_users_of_one_group_share_a_cache_directory(space):
    users = {"first": (SMALL, 1000), "second": (LARGE, 1001)}
    space.apply(larder("Dataset", "kv", write={"mode": "Cache"}), larder("Dataset", "notes", write={"mode": "Scratch", "replicas": 1}),
                pod("writer", claim("notes"), LARGE),
                *(pod(name, claim("kv"), node, securityContext={"runAsUser": uid, "runAsGroup": uid, "fsGroup": 2000})
                  for name, (node, uid) in users.items()))
    space.wait("pods", "Ready", "--all")
    space.sh("first", "umask 077; mkdir /data/d; echo one >/data/d/a; chmod 644 /data/d/a")
    assert space.sh("second", "cd /data/d; echo two >b; touch a; cat a; mv b a; cat a") == "one\ntwo\n"
    space.sh("writer", "echo kept | dd of=/data/note conv=fsync status=none")


def test_the_policy_is_enforced(cluster, space):
    (master,) = cluster.own("master")
    client = "first" if master["spec"]["nodeName"] != SMALL else "second"
    assert space.sh(client, f"nc -w 3 {master['status']['podIP']} 7070 </dev/null >/dev/null 2>&1 || echo closed") == "closed\n"


def test_an_upgrade_adds_local_disks_and_keeps_written_data(cluster, space):
    VALUES["node"]["localDisks"] = "/mnt/nvme*"
    helm(cluster, "upgrade", *WAIT)
    cluster.settle()
    mount_disk(cluster, LARGE, LOCAL[1], 320)  # after the node has started
    found = tiers(cluster.home.until(f"cachenode/{LARGE}", lambda found: list(tiers(found)) == [*LOCAL, CACHE]))
    assert all(190 < found[path] <= 224 for path in LOCAL) and found[CACHE] == 64
    assert list(tiers(cluster.home.get(f"cachenode/{SMALL}"))) == [CACHE]
    assert space.sh("writer", "cat /data/note") == "kept\n"


def test_a_disk_is_either_a_cache_or_a_persistent_volume(cluster):
    def volume(path):
        here = {"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "In", "values": [LARGE]}]}
        return json.dumps({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "disk"}, "spec": {
            "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"], "storageClassName": "other", "local": {"path": path},
            "nodeAffinity": {"required": {"nodeSelectorTerms": [here]}}}})

    for path in LOCAL[0], "/mnt/nvme7/":
        assert "matches node.localDisks" in cluster.kubectl("create", "-f-", text=volume(path), check=False)
    cluster.kubectl("create", "--dry-run=server", "-f-", text=volume(f"{LOCAL[0]}/directory"))
    cluster.kubectl("create", "-f-", text=volume("/mnt/ssd0"))
    assert "the disk of PersistentVolume disk" in helm(cluster, "upgrade", "--set=node.localDisks=/mnt/*", check=False)
    cluster.kubectl("delete", "pv/disk")


def test_neither_an_upgrade_nor_a_rollback_leaves_written_data_on_local_disks(cluster, space):
    sums = space.sh("writer", "cd /data; for i in $(seq 8); do head -c 1000000 /dev/urandom >$i; sync $i; done; md5sum ?")
    assert staged_files(cluster, LARGE, *LOCAL)
    for pattern in "", LOCAL[0]:
        assert "add it to node.retiredDisks" in helm(cluster, "upgrade", f"--set=node.localDisks={pattern}", check=False)
    cluster.command("helm", "rollback", "larder", "-n", "larder", *WAIT)
    cluster.settle()
    assert not staged_files(cluster, LARGE, *LOCAL)
    cluster.home.until(f"cachenode/{LARGE}", lambda found: list(tiers(found)) == [CACHE])
    space.apply(pod("reader", claim("notes"), SMALL))
    space.wait("pod/reader")
    assert space.sh("reader", "cd /data; md5sum ?") == sums
    space.sh("writer", "rm /data/?")
    helm(cluster, "upgrade", *WAIT)
    cluster.settle()
    cluster.home.until(f"cachenode/{LARGE}", lambda found: list(tiers(found)) == [*LOCAL, CACHE])


def test_full_caches_leave_room_and_evict_no_pod(cluster, space):
    with own_store() as store:
        for n in range(80):
            (path := store.root / f"bucket/large/{n}").parent.mkdir(parents=True, exist_ok=True)
            path.write_bytes(bytes([n]) * (8 * MIB))
        space.apply(dataset(store, "large", "large", cache={"placement": "Local"}),
                    *(pod(node, claim("large"), node) for node in (SMALL, LARGE)))
        for node, paths in (SMALL, [CACHE]), (LARGE, LOCAL):
            space.wait(f"pod/{node}")
            space.sh(node, "cat /data/* >/dev/null")
            used = [int(percent) for percent in re.findall(r"(\d+)%", cluster.inside(node, "df", *paths))]
            assert len(used) == len(paths) and all(25 < percent < 85 for percent in used), used
        assert {one["status"]["phase"] for one in space.all("pods")} == {"Running"}
        for one in [*cluster.own("operator"), *cluster.own("node")]:
            status = "".join(open(f"/proc/{pid}/status").read() for pid in cluster.pids(one))
            assert sum(map(int, re.findall(r"RssAnon:\s+(\d+)", status))) < 256 << 10
        space.kubectl("delete", f"pod/{SMALL}", f"pod/{LARGE}", "dataset/large")


def test_wrong_keys_are_replaced_and_tested_at_once(cluster, space):
    with own_folder() as folder, contextlib.ExitStack() as stack:
        store = Minio(folder, stack)

        def create(secret, *words, **more):
            return cluster.kubectl("larder", "-n", space.name, "create", "keyed", "s3://bucket", f"--endpoint-url={store.endpoint}",
                                   "--region=us-east-1", *words, **{**store.credentials, "AWS_SECRET_ACCESS_KEY": secret}, **more)
        assert "--replace-keys" in create("wrong", check=False)
        assert "the latest version is 1" in create(store.credentials["AWS_SECRET_ACCESS_KEY"], "--replace-keys")
        assert "SignatureDoesNotMatch" in create("wrong again", "--replace-keys", check=False)
        space.kubectl("delete", "dataset/keyed")


def test_nodes_serve_in_the_hosts_network(cluster, space):
    VALUES["node"]["hostNetwork"] = True
    assert "networkPolicy.extraIngress" in helm(cluster, "upgrade", check=False)
    VALUES["networkPolicy"] = {"extraIngress": [{"from": [{"ipBlock": {"cidr": HERE.removesuffix("1") + "0/24"}}],
                                                 "ports": [{"port": 7068, "endPort": 7071}]}]}
    helm(cluster, "upgrade", *WAIT)
    assert all(one["status"]["podIP"] == one["status"]["hostIP"] for one in cluster.own("node"))
    space.sh("first", "echo across >/data/d/c")
    assert space.sh("second", "cat /data/d/c") == "across\n"


def test_the_gateways_certificate_is_replaced_without_a_failed_request(cluster):
    """The client reads the bundle before each request. The test shortens the operator's two waits."""
    (node,) = cluster.own("node", SMALL)

    def bundle():
        return json.loads(cluster.kubectl("-n", "tenant", "get", "configmap/larder-s3-ca", "-ojson"))["data"]["ca.crt"]

    def request():
        context = ssl.create_default_context(cadata=(text := bundle()))
        cluster.home.kubectl("annotate", "--overwrite", "pod", node["metadata"]["name"], f"refresh={len(seen)}")  # of its volume
        connection = socket.create_connection((node["status"]["podIP"], 7072), LONG)
        with context.wrap_socket(connection, server_hostname="larder-s3.larder.svc") as tls:
            tls.sendall(b"GET / HTTP/1.1\r\nHost: larder-s3.larder.svc\r\n\r\n")
            assert tls.recv(12) == b"HTTP/1.1 403"
            seen.append((text.count("BEGIN CERTIFICATE"), tls.getpeercert(binary_form=True)))
        return seen[-1]

    def patch(**operation):
        cluster.home.kubectl("patch", "secret/larder-s3-keys", "--type=json", "-p", json.dumps([operation]))

    def end_the_wait():
        wait_for("the next step", lambda: request() and cluster.home.get("secret/larder-s3-keys")["data"]["next-step"], LONG)
        patch(op="replace", path="/data/next-step", value=base64.b64encode(b"1").decode())

    seen = []
    count, old = request()
    patch(op="remove", path="/data/tls.key")
    assert wait_for("both authorities", request, LONG, lambda now: now[0] == count + 1)[1] == old
    end_the_wait()
    assert wait_for("the new certificate", request, LONG, lambda now: now[1] != old)[0] == count + 1
    end_the_wait()
    assert wait_for("one authority", request, LONG, lambda now: now[0] == count)[1] != old


def test_an_installation_from_before_keeps_its_sizes(cluster):
    cluster.home.kubectl("annotate", "deployment/larder-operator", "larder.dev/sizes-follow-nodes-")
    manifests = helm(cluster, "upgrade", "--dry-run=server")
    assert f"disk={CACHE}:20480Mi" in manifests and "--memory-limit=4096Mi" in manifests
    assert "768Mi" not in manifests and "sizes-follow-nodes" not in manifests


def test_the_root_disk_takes_over_from_failed_local_disks(cluster):
    shut_down = f"import fcntl, os; fcntl.ioctl(os.open('{LOCAL[0]}', os.O_RDONLY), 0x8004587D, bytes([2, 0, 0, 0]))"  # FS_IOC_SHUTDOWN
    mount_disk(cluster, SMALL, LOCAL[0], 320)
    cluster.home.until(f"cachenode/{SMALL}", lambda found: tiers(found).get(CACHE) == 64)
    cluster.inside(SMALL, sys.executable, "-c", shut_down)
    cluster.home.until(f"cachenode/{SMALL}", lambda found: list(tiers(found)) == [CACHE] and tiers(found)[CACHE] > 100)
    cluster.inside(SMALL, "umount", "-l", LOCAL[0])


def test_the_uninstall_empties_the_local_disks(cluster, space):
    space.kubectl("delete", "pods", "--all")
    space.kubectl("annotate", "dataset/notes", "larder.dev/discard-pending=true")
    space.kubectl("delete", "datasets", "--all")
    cluster.inside(LARGE, "touch", f"{LOCAL[0]}/of-somebody-else")
    uninstall(cluster)
    left = cluster.inside(LARGE, "find", *LOCAL, "-mindepth", "1", "-not", "-name", "lost+found")
    assert left.split() == [f"{LOCAL[0]}/of-somebody-else"]
