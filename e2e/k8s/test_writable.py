"""Writable Datasets on a real cluster (make test SUITE=cluster). The tests share one installation, and the last one removes it."""

import concurrent.futures
import json
import re

import pytest

from basics import ROOT
from installed import LONG, REGISTRY, claim, larder, need_cluster_tools, pod, pytorch_environment, wait_for
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store, uninstall

pytestmark = pytest.mark.cluster
WRITE_BACK = {"mode": "WriteBack"}


@pytest.fixture(scope="module")
def cluster():
    need_cluster_tools(nodes=True, csi=True)
    with own_cluster() as one:
        yield one


@pytest.fixture(scope="module")
def store(cluster):
    """Also installs Larder, with a StorageClass that names the store."""
    with own_store() as one:
        (one.root / "bucket").mkdir()
        classes = {"scratch": {"datasetSpec": {"write": {"mode": "Scratch"}}},
                   "output": {"datasetSpec": dataset(one, "", "${pvc.namespace}/${pvc.name}", write={})["spec"]}}
        helm(cluster, "install", CHART, "--create-namespace", f"--set-json=csi.storageClasses={json.dumps(classes)}",
             f"--set=csi.provisionerImage={REGISTRY}/csi-provisioner:1,networkPolicy.enabled=true,node.maxUnavailable=100%", *WAIT)
        yield one


@pytest.fixture
def space(cluster, store, request):
    made = len(cluster.spaces)
    yield cluster.space(request.node.name.replace("_", "-")[5:25].strip("-"))
    store.heal()
    for name in cluster.spaces[made:]:
        if cluster.kubectl("get", "crd/datasets.larder.dev", "--ignore-not-found"):
            cluster.kubectl("delete", "pods,datasetgrants,datasets", "--all", "-n", name, f"--timeout={LONG}s")


def start(space, *objects):
    space.apply(*objects)
    space.wait("pods", "Ready", "--all")


def test_datasets_without_totals_report_cache_space(cluster, store, space):
    specs = {"out": {"write": {}}, "lazy": {"sync": {"mode": "OnDemand"}}}
    for name, spec in specs.items():
        (store.root / "bucket/totals" / name).mkdir(parents=True)
        (store.root / "bucket/totals" / name / "a").write_bytes(b"x" * (1 << 20))
        start(space, dataset(store, name, f"totals/{name}", **spec), pod(name, claim(name), "n1"))
        space.sh(name, "cat /data/a >/dev/null")
    for name in specs:
        status = space.until(f"dataset/{name}", lambda found: found["status"].get("cachedBytes", 0) >= 1 << 20)["status"]
        assert not {"files", "bytes", "size", "cachedPercent"} & status.keys()
    assert re.search(r"size unknown, [\d.]+ MiB cached", cluster.kubectl("larder", "status", f"{space.name}/lazy"))

    # A change of mode whose listing fails leaves the empty version, which is not 100% cached.
    snapshot, broken = (dataset(store, "lazy", "totals/lazy", sync={"mode": "Snapshot"}) for _ in range(2))
    broken["spec"]["sources"][0]["s3"]["bucket"] = "missing"
    space.apply(broken)
    status = space.until("dataset/lazy", lambda found: any("missing" in c["message"] for c in found["status"]["conditions"]))["status"]
    assert not {"files", "bytes", "size", "cachedPercent"} & status.keys()
    space.apply(snapshot)
    space.until("dataset/lazy", lambda found: found["status"].get("bytes") == 1 << 20)

    start(space, larder("Dataset", "tmp", write={"mode": "Scratch"}), pod("tmp", claim("tmp"), "n1"))
    space.sh("tmp", "echo 1234 >/data/a")
    assert "cachedPercent" not in space.until("dataset/tmp", lambda found: found["status"].get("bytes") == 5)["status"]


def test_grants_and_read_only_mounts_cannot_write(cluster, store, space):
    guest = cluster.space("guest")
    cluster.kubectl("label", "namespace", "guest", "larder.dev/accept-claims=")

    def grant(access):
        space.apply(larder("DatasetGrant", "out", dataset="out", to=[{"namespace": "guest"}], access=access))
    grant("ReadOnly")
    start(space, dataset(store, "out", "grants", write={}), pod("writer", claim("out"), "n1"),
          pod("reader", {"persistentVolumeClaim": {"claimName": "out", "readOnly": True}}, "n1"))
    start(guest, pod("reader", claim("out"), "n1"))
    space.sh("writer", "echo one >/data/a")
    assert (store.root / "bucket/grants/a").read_text() == "one\n"
    for one in space, guest:
        assert one.sh("reader", "cat /data/a") == "one\n"
        assert "Read-only file system" in one.sh("reader", "echo x >/data/a", check=False)
    assert len({device for _, device in cluster.mounts("n1")}) == 2

    guest.kubectl("delete", "pod/reader")
    grant("ReadWrite")
    wait_for("a new claim", lambda: [one["spec"]["accessModes"] for one in guest.all("pvc")] == [["ReadWriteMany"]], LONG)
    start(guest, pod("writer", claim("out"), "n2"))
    guest.sh("writer", "echo two >>/data/a")
    assert space.sh("reader", "cat /data/a") == "one\ntwo\n"
    grant("ReadOnly")
    space.reason("datasetgrant/out", "InUse", "PodsRemain")
    guest.apply(pod("late", claim("out"), "n2"))
    guest.told("late", "may not write")
    guest.kubectl("delete", "pods", "--all")


def test_a_dataset_keeps_its_place_and_the_operator_its_limits(cluster, store, space):
    space.apply(dataset(store, "out", "here", write={"replicas": 4}))
    assert "is 3" in space.reason("dataset/out", "Degraded", "WritesUnavailable")["message"]
    assert "create another Dataset" in space.kubectl("patch", "dataset/out", "--type=merge", '-p{"spec":{"write":null}}', check=False)
    first = space.until("dataset/out", lambda found: found["status"].get("metadataId"))["status"]["metadataId"]
    space.apply(dataset(store, "out", "there", write={}))  # it has never held a file
    space.until("dataset/out", lambda found: found["status"].get("metadataId", first) != first)
    start(space, pod("writer", claim("out"), "n1"))
    space.sh("writer", "echo one >/data/a")
    wait_for("the upload to the corrected prefix", lambda: list((store.root / "bucket").glob("**/there/a")), LONG)
    space.kubectl("delete", "pod/writer")
    space.apply(dataset(store, "out", "here", write={}))
    assert "cannot change its bucket or prefix" in space.reason("dataset/out", "Stalled", "Invalid")["message"]
    assert "only manage unprivileged drain guard pods" in cluster.home.kubectl(
        "create", "--as=system:serviceaccount:larder:larder-operator", "--dry-run=server", "-f-",
        text=json.dumps(pod("larder-drain-guard-x", {"emptyDir": {}}, serviceAccountName="larder-operator")), check=False)


def test_storage_classes_give_each_claim_a_dataset(store, space):
    for name in "scratch", "output":
        spec = {"accessModes": ["ReadWriteMany"], "storageClassName": name, "resources": {"requests": {"storage": "1Gi"}}}
        start(space, {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec},
              pod(f"{name}-1", claim(name), "n1", {"subPath": "sub"}), pod(f"{name}-2", claim(name), "n2"))
        space.sh(f"{name}-1", f"echo {name} >/data/a")
        assert space.sh(f"{name}-2", "cat /data/sub/a") == f"{name}\n"
    space.kubectl("delete", "pods,pvc", "--all")
    wait_for("the Datasets to go", lambda: not space.all("datasets"), LONG)
    assert (store.root / "bucket" / space.name / "output/sub/a").read_text() == "output\n"


def test_a_distributed_checkpoint_is_restored(cluster, store, space):
    python = pytorch_environment()
    pods = [pod(node, claim("out"), node) for node in cluster.nodes]
    for one in pods:
        one["spec"]["volumes"].append({"name": "stored", **claim("stored")})
        one["spec"]["containers"][0]["volumeMounts"].append({"name": "stored", "mountPath": "/stored"})
        for name, path in {"torch": python, "lib": "/usr/lib", "lib64": "/usr/lib64", "job": ROOT / "e2e/k8s"}.items():
            one["spec"]["volumes"].append({"name": name, "hostPath": {"path": str(path)}})
            one["spec"]["containers"][0]["volumeMounts"].append({"name": name, "mountPath": f"/{name}", "readOnly": True})
    start(space, dataset(store, "out", "torch", write=WRITE_BACK), dataset(store, "stored", "torch", sync={"mode": "OnDemand"}), *pods)
    job = (f"MASTER_ADDR={space.get('pod/n1')['status']['podIP']} MASTER_PORT=29500 WORLD_SIZE=3 USER=job TMPDIR=/dev/shm "
           "GLOO_SOCKET_IFNAME=eth0 /torch/bin/python /job/checkpoint.py")

    def run(arguments):
        with concurrent.futures.ThreadPoolExecutor(3) as pool:
            list(pool.map(lambda rank: space.sh(cluster.nodes[rank], f"RANK={rank} timeout {LONG} env {job} {arguments}"), range(3)))
    store.fault(match="PUT ", status=503)
    run("save /data/step-1")
    run("restore /data/step-1")
    store.heal()
    cluster.kubectl("larder", "flush", f"{space.name}/out")
    run("restore /stored/step-1")


def test_an_upgrade_keeps_a_writer_going(cluster, store, space):
    writer = pod("writer", claim("out"), "n1", restartPolicy="Never")
    writer["spec"]["containers"][0]["command"] = [
        "sh", "-ec",
        "cd /data; exec 3>log; n=0; until [ -e /dev/shm/stop ]; do echo $n >&3; echo $n >$n; n=$((n+1)); sleep 0.5; done; echo $n"]
    start(space, dataset(store, "out", "upgrade", write=WRITE_BACK), writer)
    helm(cluster, "upgrade", CHART, "--reuse-values", "--set=log.format=json,node.maxUnavailable=1", *WAIT)
    space.sh("writer", "touch /dev/shm/stop", check=None)
    space.until("pod/writer", lambda found: found["status"]["phase"] != "Running")
    lines = [f"{n}\n" for n in range(int(space.kubectl("logs", "writer")))]
    cluster.kubectl("larder", "flush", f"{space.name}/out")
    stored = {path.name: path.read_text() for path in (store.root / "bucket/upgrade").iterdir()}
    assert stored == {"log": "".join(lines), **{line.strip(): line for line in lines}}


def test_drain_waits_until_another_node_has_the_data(cluster, space):
    start(space, larder("Dataset", "tmp", write={"mode": "Scratch"}), pod("writer", claim("tmp"), "n3"))
    checksum = space.sh("writer", "head -c 20000000 /dev/urandom | tee /data/a | sha256sum")
    space.kubectl("delete", "pod/writer")
    # Those of the previous test may still be terminating.
    wait_for("the guards", lambda: sum("deletionTimestamp" not in one["metadata"] for one in cluster.own("drain-guard")) == 3, LONG)
    drain = "drain", "n3", "--ignore-daemonsets", "--pod-selector=app.kubernetes.io/name=larder-drain-guard"
    try:
        cluster.kubectl("cordon", "n1", "n2")
        assert "larder-drain-guard" in cluster.kubectl(*drain, "--timeout=25s", check=False)
        cluster.kubectl("uncordon", "n1", "n2")
        cluster.kubectl(*drain, f"--timeout={LONG}s")
        cluster.script("node", "off", "n3")
        try:
            start(space, pod("reader", claim("tmp"), "n1"))
            assert space.sh("reader", "sha256sum </data/a") == checksum
        finally:
            cluster.script("node", "on", "n3")
    finally:
        cluster.kubectl("uncordon", *cluster.nodes)
    cluster.settle()


def test_deletion_and_uninstall_wait_for_uploads(cluster, store, space):
    store.fault(match="PUT ", status=403, code="AccessDenied")
    for name in "kept", "discarded":
        start(space, dataset(store, name, name, write=WRITE_BACK), pod(name, claim(name), "n1"))
        space.sh(name, "echo data >/data/a")
    space.kubectl("delete", "pods", "--all")
    assert "403" in space.reason("dataset/kept", "Degraded", "UploadFailed")["message"]
    assert "WriteBack, 1 change (5 B) to upload since" in cluster.kubectl("larder", "status", f"{space.name}/kept")
    said = helm(cluster, "uninstall", check=False) + cluster.home.kubectl("logs", "job/larder-uninstall")
    assert "kept has writes that are not uploaded" in said

    space.kubectl("delete", "datasets", "--all", "--wait=false")
    space.reason("dataset/kept", "InUse", "UploadsPending")
    space.kubectl("annotate", "dataset/discarded", "larder.dev/discard-pending=true")
    wait_for("the forced deletion", lambda: [one["metadata"]["name"] for one in space.all("datasets")] == ["kept"], LONG)
    store.heal()
    wait_for("the deletion", lambda: not space.all("datasets"), LONG)
    assert (store.root / "bucket/kept/a").read_text() == "data\n"
    uninstall(cluster)
