"""Directory claims, overlays, the Hub by name and warm starts, with a real scheduler and provisioner (make test SUITE=cluster)."""

import contextlib
import json
import os

import pytest

from fake_hub import FakeHub
from harness import own_folder
from installed import HERE, REGISTRY, claim, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from test_tenants import of_claim, share
from volumes import SCRATCH, Minio, binding, pvc, start

pytestmark = pytest.mark.cluster
SOON = 60
HOMES = {"dataset": "shared", "subPath": "homes/${pv.name}", "onDelete": "delete"}
VALUES = {"csi": {"provisionerImage": f"{REGISTRY}/csi-provisioner:1",
                  "storageClasses": {"homes": HOMES, "kept": HOMES | {"reclaimPolicy": "Retain"}, "own": {"datasetSpec": SCRATCH},
                                     "layered": {"dataset": "data", "overlay": "4Mi"}}},
          "sources": {"pvcIdentities": {"team": {"users": ["1000-1999"], "groups": ["100", "2000"]}}},
          "s3": {"enabled": True, "plaintext": True}}


@pytest.fixture(scope="module")
def cluster():
    need_cluster_tools(nodes=True, csi=True)
    with own_cluster() as one:
        helm(one, "install", CHART, "--create-namespace", "-f-", *WAIT, text=json.dumps(VALUES))
        yield one


@pytest.fixture(scope="module")
def store(cluster):
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Minio(folder, stack)


def read_only(store, space, files):
    for key, data in files.items():
        store.s3.put_object(Bucket="bucket", Key=f"{space.name}/{key}", Body=data)
    dataset = store.dataset(space, "data")
    del dataset["spec"]["write"]
    return dataset


def refusal(space, one):
    return space.kubectl("create", "--dry-run=server", "-f-", text=json.dumps(one), check=False)


def test_impossible_requests_are_refused_at_admission(cluster):
    space = cluster.space("refused")
    for parameters, words in (({"overlay": "lots"}, "must be a size"), ({"overlay": "1Gi", "readOnly": "true"}, "combined"),
                              ({"onDelete": "delete", "subPath": "${pvc.name}"}, "a subPath with ${pv.name}"),
                              ({"dataset": "a/b", "subPath": "${pvc.name}"}, "would share their files")):
        assert words in refusal(space, {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "wrong"},
                                        "provisioner": "csi.larder.dev", "parameters": {"dataset": "a", **parameters}})
    csi = {"driver": "csi.larder.dev", "volumeHandle": "a", "volumeAttributes": {"dataset": "a/b", "overlay": "1Gi"}}
    assert "ReadWriteMany" in refusal(space, {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "wrong"},
                                              "spec": {"accessModes": ["ReadOnlyMany"], "capacity": {"storage": "1Gi"}, "csi": csi}})
    assert "pvcIdentities" in refusal(space, of_claim("data", "nfs", readAs="1000:100"))
    assert "repos" in refusal(space, larder("Dataset", "hub", sources=[{"huggingFace": {"repos": ["a/*"], "revision": "v1"}}]))


def test_each_pod_has_its_own_overlay(cluster, store):
    space = cluster.space("layers")
    start(space, read_only(store, space, {"dir/a": "a", "cold": "cold"}), pvc("work", "layered"),
          *(pod(name, claim("work"), "n1") for name in ("one", "two")))
    space.sh("one", "echo -n b >>/data/dir/a && echo -n c >/data/dir/new")
    assert "No space" in space.sh("one", "dd if=/dev/zero of=/data/large bs=1M count=5", check=False)
    assert space.sh("two", "cat /data/dir/*") == "a"
    read_only(store, space, {"dir/later": "later"})
    cluster.kubectl("larder", "sync", "layers/data")
    cluster.home.kubectl("delete", "pod", *(cluster.own(part, "n1")[0]["metadata"]["name"] for part in ("node", "csi")))
    assert space.sh("one", "cat /data/dir/* /data/cold") == "abccold"
    space.kubectl("delete", "pod/one")
    start(space, pod("one", claim("work"), "n1"))
    assert space.sh("one", "cat /data/dir/*") == "alater"
    space.kubectl("delete", "pods", "--all")
    wait_for("the mounts to go", lambda: "kubernetes.io~csi" not in cluster.inside("n1", "cat", "/proc/1/mounts"), SOON)


def test_pods_read_the_hub_by_name(cluster):
    space = cluster.space("models")
    with FakeHub(HERE) as hub:
        hub.commit("org/model", {"weights": b"w" * (3 << 20)})
        readers = [pod(node, claim("hub"), node) for node in ("n1", "n2")]
        readers[1]["spec"]["containers"][0]["envFrom"] = [{"secretRef": {"name": "larder-s3"}}]
        start(space, binding("larder-s3"), larder("Dataset", "hub", sources=[hub.source("org/*")]), *readers)
        for node in "n1", "n2":
            assert int(space.sh(node, "cd /data/models--org--model && cat snapshots/$(cat refs/main)/weights | wc -c")) == 3 << 20
        download = ('wget -qO- --header "Authorization: Bearer $AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY" '
                    f"http://{gateway_address(cluster)}/org/model/resolve/main/weights | wc -c")
        cluster.home.kubectl("annotate", "pods", "--all", "refresh=secrets")
        wait_for("the nodes to get the key", lambda: space.sh("n2", download, check=None), SOON, lambda out: out == f"{3 << 20}\n")
        assert sum(hub.sent) == 3 << 20
        space.kubectl("delete", "pods,datasets", "--all")


def gateway_address(cluster):
    service = cluster.home.get("service/larder-s3")["spec"]
    return f"{service['clusterIP']}:{service['ports'][0]['port']}"


def test_a_gated_pod_starts_warm_and_keeps_its_nested_mount(cluster, store):
    space = cluster.space("gated")
    job = pod("job", claim("data"), "n3", schedulingGates=[{"name": "larder.dev/warm"}])
    job["spec"]["volumes"].append({"name": "own", "configMap": {"name": "own"}})
    job["spec"]["containers"][0]["volumeMounts"].append({"name": "own", "mountPath": "/data/config", "subPath": "config"})
    cluster.kubectl("taint", "node", "n3", "larder.dev/not-ready:NoSchedule")
    space.apply(job, {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "own"}, "data": {"config": "own"}})
    wait_for("a reason to wait", lambda: space.all("events", "--field-selector=reason=Warming"), SOON)
    start(space, read_only(store, space, {"config": "stored", "weights": "weights"}))
    store.hold()
    try:
        assert space.sh("job", "cat /data/config /data/weights") == "ownweights"
    finally:
        store.release()
    read_only(store, space, {"config": "changed", "new": ""})
    cluster.kubectl("larder", "sync", "gated/data")
    wait_for("the new version", lambda: "new" in space.sh("job", "ls /data"), SOON)
    assert space.sh("job", "cat /data/config") == "own"
    space.kubectl("delete", "pods", "--all", "--wait=false")


def test_a_claim_is_read_as_the_stated_user(cluster):
    space = cluster.space("team")
    root = share(cluster, space, "nfs", {"group/a": "a", "own": "b", "foreign": "c"})
    for name, owner, mode in ("group", (7, 2000), 0o750), ("group/a", (7, 2000), 0o640), ("own", (1500, 7), 0o600), (
            "foreign", (7, 7), 0o640):
        os.chown(root / name, *owner)
        os.chmod(root / name, mode)
    assert "pvcIdentities" in refusal(space, of_claim("data", "nfs", readAs="1500:100,7"))
    start(space, binding("larder-sources"), of_claim("data", "nfs", readAs="1500:100,2000"), pod("reader", claim("data"), "n2"))
    assert space.sh("reader", "cat /data/group/a /data/own") == "ab"
    assert "Permission denied" in space.sh("reader", "cat /data/foreign", check=False)
    space.kubectl("delete", "pods,datasets", "--all", "--wait=false")


def test_delete_frees_a_directory_and_retain_keeps_it(cluster, store):
    space = cluster.space("homes")
    classes = {"gone": "homes", "stays": "homes", "retained": "kept"}
    start(space, store.dataset(space, "shared"), *(pvc(*one) for one in classes.items()),
          *(pod(name, claim(name)) for name in classes))
    volumes = {name: space.get(f"pvc/{name}")["spec"]["volumeName"] for name in classes}
    for name, volume in volumes.items():
        space.sh(name, f"cd /data && mkdir -p d/e && echo -n {name} >d/e/f && ln -s ../{volumes['stays']} link")
        assert store.text(f"homes/homes/{volume}/d/e/f") == name
    space.kubectl("delete", "pod/gone", "pod/retained", "pvc/gone", "pvc/retained")
    wait_for("the volume to go", lambda: volumes["gone"] not in cluster.kubectl("get", "pv"), SOON)
    wait_for("its objects to go", lambda: not store.keys(f"homes/homes/{volumes['gone']}"), SOON)
    start(space, pvc("gone", "homes"), pod("gone", claim("gone")), pod("all", claim("shared")))
    assert space.sh("gone", "ls /data") == ""
    for name in "stays", "retained":
        assert space.sh("all", f"cat /data/homes/{volumes[name]}/d/e/f") == name
    space.kubectl("delete", "pods", "--all", "--wait=false")


def test_a_container_restarts_after_its_sub_path_was_replaced(cluster):
    space = cluster.space("replaced")
    server = pod("server", claim("tmp"), "n2", {"subPath": "model"}, securityContext={})
    server["spec"]["containers"][0]["command"] = ["sh", "-c", "until [ -e /stop ]; do sleep 1; done"]
    start(space, larder("Dataset", "tmp", **SCRATCH), server, pod("publisher", claim("tmp"), "n1", securityContext={}))
    space.sh("publisher", "rm -r /data/model && mkdir /data/model && echo -n new >/data/model/f")
    space.sh("server", ": >/stop", check=None)
    wait_for("the new directory", lambda: space.sh("server", "cat /data/f", check=None) == "new", SOON)
    space.kubectl("delete", "pods", "--all", "--wait=false")


def test_a_restore_brings_dynamic_claims_back(cluster, folder):
    space = cluster.space("restored")
    pods = [pod(name, claim(name), "n1") for name in ("own", "homes")]
    start(space, larder("Dataset", "shared", **SCRATCH), pvc("own", "own"), pvc("homes", "homes"), *pods)
    for name in "own", "homes":
        space.sh(name, f"echo -n {name} >/data/f && sync /data/f")
    space.kubectl("delete", "pods", "--all")
    cluster.kubectl("larder", "backup", folder / "backup")
    cluster.command("larder", "master", "verify", folder / "backup")

    # The objects vanish behind the operator's back, as with the cluster's etcd.
    cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=0")
    cluster.home.kubectl("delete", "statefulset/larder-master")
    wait_for("them to stop", lambda: not cluster.own("operator") + cluster.own("master"), SOON)
    lost = [f"pv/{one['spec']['volumeName']}" for one in space.all("pvc")] + space.kubectl("get", "pvc,datasets", "-oname").split()
    for name in lost:
        space.kubectl("delete", name, "--wait=false", "--ignore-not-found")
        space.kubectl("patch", name, "--type=merge", '-p{"metadata":{"finalizers":null}}', check=None)
    assert not space.all("pvc,datasets")
    cluster.home.kubectl("delete", "pvc", "--all")
    cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=2")
    helm(cluster, "upgrade", CHART, "--reuse-values", *WAIT)
    cluster.kubectl("larder", "restore", folder / "backup", "--discard-newer")
    start(space, larder("Dataset", "shared", **SCRATCH), *pods)
    for name in "own", "homes":
        assert space.sh(name, "cat /data/f") == name
    volume = space.get(f"pv/{space.get('pvc/homes')['spec']['volumeName']}")
    assert volume["spec"]["persistentVolumeReclaimPolicy"] == "Retain"
