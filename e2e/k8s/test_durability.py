"""Written data survives what administrators do (make test SUITE=cluster), with MinIO as the store.

The tests share one installation, and the last one destroys and restores it.
"""

import contextlib
import json
import re
import time

import pytest

from harness import own_folder
from installed import LONG, REGISTRY, Space, claim, condition, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster, uninstall
from volumes import SCRATCH, Minio, assert_reported, binding, pvc, secret, start

pytestmark = pytest.mark.cluster
DISK = "/var/lib/larder/cache"
VALUES = {"node": {"disks": [{"path": DISK, "size": "256Mi"}], "maxUnavailable": "100%"},
          "networkPolicy": {"enabled": True},
          "csi": {"provisionerImage": f"{REGISTRY}/csi-provisioner:1",
                  "storageClasses": {"retained": {"datasetSpec": SCRATCH, "reclaimPolicy": "Retain"},
                                     "scratch": {"datasetSpec": SCRATCH, "enforceSize": True},
                                     "homes": {"dataset": "shared", "subPath": "homes/${pvc.name}"}}}}


def install(cluster):
    values = [f"--set-json={key}={json.dumps(value)}" for key, value in VALUES.items()]
    helm(cluster, "install", CHART, "--create-namespace", *values, *WAIT)


def upgrade(cluster, *arguments, **options):
    return helm(cluster, "upgrade", CHART, "--reuse-values", *arguments, **options)


def disks(path):
    return f"--set-json=node.disks={json.dumps([{'path': path, 'size': '256Mi'}])}"


@pytest.fixture(scope="module")
def cluster():
    need_cluster_tools(nodes=True, csi=True)
    with own_cluster() as one:
        install(one)
        yield one


@pytest.fixture(scope="module")
def store(cluster):
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Minio(folder, stack)


@pytest.fixture
def space(cluster, store, request):
    made = len(cluster.spaces)
    yield cluster.space(request.node.name.replace("_", "-")[5:25].strip("-"))
    store.release()
    cluster.kubectl("uncordon", *cluster.nodes)
    for name in cluster.spaces[made:]:
        if cluster.kubectl("get", "crd/datasets.larder.dev", "--ignore-not-found"):
            cluster.kubectl("delete", "pods,pvc,datasets", "--all", "-n", name, f"--timeout={LONG}s")


def running_guard(cluster, node):
    return wait_for(f"a guard on {node}", lambda: [one for one in cluster.own("drain-guard", node) if one["status"]["phase"] == "Running"
                                                   and "deletionTimestamp" not in one["metadata"]], LONG)[0]


def write_unstored_files(space, store):
    """A Scratch file on n3 and a pending upload on n1, in pods named after their Datasets."""
    datasets = larder("Dataset", "tmp", **SCRATCH), store.dataset(space, "out")
    start(space, *datasets, pod("tmp", claim("tmp"), "n3"), pod("out", claim("out"), "n1"))
    space.sh("out", "ls /data")
    store.hold()
    for name in "tmp", "out":
        space.sh(name, f"echo {name} >/data/a")
    return datasets


def assert_unstored_files(space):
    for name in "tmp", "out":
        assert space.sh(name, "cat /data/a") == f"{name}\n"


def test_volumes_behave_like_other_claims(cluster, space):
    def as_user(name, uid, volume, mount=None):
        return pod(name, claim(volume), "n1", mount, securityContext={"runAsUser": uid, "runAsGroup": uid, "fsGroup": 2000})
    start(space, larder("Dataset", "shared", **SCRATCH), larder("Dataset", "private", access={"mode": "0660"}, **SCRATCH),
          pvc("alice", "homes"), pod("home", claim("alice"), "n2"), as_user("first", 1000, "shared"), as_user("second", 1001, "shared"),
          as_user("sub", 1001, "private", {"subPath": "new/dir"}))
    assert space.sh("first", "umask 007; mkdir /data/d; echo a >/data/d/f; stat -c '%g %a' /data /data/d /data/d/f") == (
        "2000 2777\n2000 2770\n2000 660\n")
    assert space.sh("second", "cat /data/d/f") == "a\n"
    space.sh("sub", "touch /data/x")
    space.sh("home", "head -c 5000000 /dev/zero >/data/f")
    assert space.sh("first", "wc -c </data/homes/alice/f") == "5000000\n"

    def statistics():
        pods = json.loads(cluster.kubectl("get", "--raw", "/api/v1/nodes/n2/proxy/stats/summary"))["pods"]
        return [v for one in pods for v in one.get("volume", []) if v.get("pvcRef", {}).get("name") == "alice" and v["usedBytes"] > 5e6]
    (found,) = wait_for("the kubelet's statistics", statistics, LONG)
    assert 100 << 20 < found["availableBytes"] < found["capacityBytes"] < 256 << 20 and found["inodesFree"] and found["inodesUsed"]


def test_read_write_once_and_the_size_of_a_claim_are_enforced(cluster, space):
    start(space, pvc("one", "scratch", "ReadWriteOnce", "10Mi"), pod("first", claim("one"), "n1"))
    space.apply(pod("second", claim("one"), "n2"))
    space.told("second", "ReadWriteOnce and in use on node n1")
    assert "No space left" in space.sh("first", "dd if=/dev/zero of=/data/a bs=1M count=11", check=False)
    space.apply(pvc("one", "scratch", "ReadWriteOnce", "30Mi"))
    space.until("pvc/one", lambda found: found["status"]["capacity"]["storage"] == "30Mi")
    wait_for("the new size", lambda: space.sh("first", "df -k /data").split()[-5] == "30720", LONG)
    space.sh("first", "dd if=/dev/zero of=/data/b bs=1M count=15")
    space.kubectl("delete", "pod/first")
    space.wait("pod/second")
    assert int(space.sh("second", "wc -c </data/b")) == 15 << 20


def test_lost_files_are_reported_listed_and_removed(cluster, space):
    start(space, larder("Dataset", "tmp", write={"mode": "Scratch", "replicas": 1}),
          pod("n1", claim("tmp"), "n1"), pod("n3", claim("tmp"), "n3"))
    space.sh("n1", "echo a >/data/kept")
    space.sh("n3", "mkdir /data/d; echo a >/data/d/lost")
    space.kubectl("delete", "pod/n3")
    cluster.script("node", "off", "n3")
    try:
        assert "node n3" in space.reason("dataset/tmp", "Degraded", "NodeAway")["message"]
        assert cluster.kubectl("larder", "lost", f"{space.name}/tmp") == "d/lost\n"
    finally:
        cluster.script("node", "on", "n3")
    space.reason("dataset/tmp", "Degraded", "Healthy")
    cluster.settle()

    cluster.inside("n3", "find", f"{DISK}/larder/staging", "-type", "f", "-delete")
    cluster.kubectl("cordon", "n3")
    space.reason("dataset/tmp", "Degraded", "DataLost")
    cluster.home.reason("cachenode/n3", "Drained", "DrainWaiting")
    assert_reported(cluster, space, "tmp", "DataLost", "written data are lost", r"write_missing_blobs\{.*\} [1-9]",
                    "LarderWrittenDataLost")
    assert_reported(cluster, Space(cluster, "default"), "n3", "DrainWaiting", f"the drain of n3 waits for {space.name}/tmp",
                    r"operator_nodes_drain_waiting\{.*\} 1", "LarderDrainWaiting")
    assert "node n3 cannot read their data" in cluster.kubectl("larder", "lost", f"{space.name}/tmp", "--remove", check=False)
    assert cluster.kubectl("larder", "lost", f"{space.name}/tmp", "--remove", "--force") == "removed d/lost\n"
    cluster.home.reason("cachenode/n3", "Drained", "Drained")
    space.reason("dataset/tmp", "Degraded", "Healthy")
    assert space.sh("n1", "find /data -type f") == "/data/kept\n"


def test_too_few_copies_are_reported(cluster, space):
    cluster.kubectl("label", "nodes", "n1", "n2", "tests/pool=a")
    start(space, larder("Dataset", "tmp", write={"mode": "Scratch", "replicas": 3}), pod("user", claim("tmp"), "n1"),
          larder("Dataset", "pair", write={"mode": "Scratch", "replicas": 2}, cache={"nodeSelector": {"tests/pool": "a"}}),
          pod("pair", claim("pair"), "n1"))
    for name in "user", "pair":
        space.sh(name, "echo a >/data/f")
    cluster.script("node", "off", "n2")
    try:
        space.until("dataset/tmp", lambda found: "replicas is 3" in condition(found, "Degraded")["message"])
        assert_reported(cluster, space, "tmp", "WritesUnavailable", "too few copies")
        assert "on node n1" in space.reason("dataset/pair", "Degraded", "UnderReplicated")["message"]
        assert_reported(cluster, space, "pair", "UnderReplicated", "too few copies", alert="LarderWrittenDataUnderReplicated")
        cluster.kubectl("label", "nodes", "n3", "tests/pool=a")
        space.reason("dataset/pair", "Degraded", "Healthy")
    finally:
        cluster.script("node", "on", "n2")
    space.reason("dataset/tmp", "Degraded", "Healthy")
    cluster.settle()


def test_a_lost_quorum_is_reported_and_waited_out(cluster, space):
    start(space, larder("Dataset", "tmp", **SCRATCH), pod("user", claim("tmp"), "n1"))
    space.until("dataset/tmp", lambda found: "write" in found["status"])
    cluster.kubectl("taint", "nodes", "--all", "tests/closed:NoSchedule")
    try:
        cluster.home.kubectl("delete", "pods", *(one["metadata"]["name"] for one in cluster.own("master")[:2]))
        space.sh("user", "(echo late >/data/f; echo $? >/dev/shm/status) >/dev/null 2>&1 &")
        space.reason("dataset/tmp", "Degraded", "WritesUnavailable")
        assert_reported(cluster, space, "tmp", "WritesUnavailable", "no quorum", r"write_available\{.*\} 0", "LarderMasterWithoutLeader")
        space.sh("user", "test ! -e /dev/shm/status")
    finally:
        cluster.kubectl("taint", "nodes", "--all", "tests/closed-")
    wait_for("the waiting writer", lambda: space.sh("user", "cat /dev/shm/status /data/f", check=None) == "0\nlate\n", LONG)
    space.reason("dataset/tmp", "Degraded", "Healthy")
    cluster.settle()


def test_a_load_that_cannot_fit_is_not_repeated(store, space):
    dataset = store.dataset(space, "data")
    dataset["spec"] = {"sources": dataset["spec"]["sources"], "cache": {"quota": "6Mi"}}
    for number in range(6):
        store.s3.put_object(Bucket="bucket", Key=f"{space.name}/{number}", Body=bytes([number]) * (4 << 20))
    space.apply(dataset, larder("DataLoad", "all", dataset="data"))
    space.reason("dataload/all", "Failed", "TooLarge")
    assert space.get("dataload/all")["status"]["attempts"] == 1


def test_the_operator_is_confined_to_its_own_objects(cluster, space):
    def refusal(*words, text=None):
        return cluster.kubectl(*words, "--as=system:serviceaccount:larder:larder-operator", "--dry-run=server", text=text, check=False)
    space.apply(pvc("foreign", "none"))
    volume = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "root"},
              "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/mnt"}}}
    assert "only manage volumes of csi.larder.dev" in refusal("create", "-f-", text=json.dumps(volume))
    assert "only manage volumes of csi.larder.dev" in refusal("delete", "pv/n1-disk-12")
    assert "only manage the claims" in refusal("delete", "-n", space.name, "pvc/foreign")
    assert "only delete mounter and drain guard" in refusal("delete", "-n", "larder", "pod/larder-master-1")
    for change in {"metadata": {"name": "n1"}, "spec": {"unschedulable": True}}, {"metadata": {"name": "n1", "labels": {"a": "b"}}}:
        node = json.dumps({"apiVersion": "v1", "kind": "Node", **change})
        assert "only change the *.home.larder.dev labels" in refusal("apply", "--server-side", "-f-", text=node)
    space.apply(binding("larder-sources"))
    template = {"metadata": {"labels": {"a": "b"}}, "spec": {"containers": [{"name": "c", "image": f"{REGISTRY}/busybox:1"}]}}
    daemons = {"apiVersion": "apps/v1", "kind": "DaemonSet", "metadata": {"name": "larder-source-x", "namespace": space.name},
               "spec": {"selector": {"matchLabels": {"a": "b"}}, "template": template}}
    assert "only run the chart's idle" in refusal("create", "-f-", text=json.dumps(daemons))
    space.apply(larder("Dataset", "tmp", **SCRATCH))
    guard = running_guard(cluster, "n1")
    guard["metadata"] = {"name": "larder-drain-guard-x", "namespace": "larder", "labels": guard["metadata"]["labels"]}
    guard["spec"]["volumes"] = [{"name": "root", "hostPath": {"path": "/"}}]
    assert "may not use Secrets, claims or host paths" in refusal("create", "-f-", text=json.dumps(guard))
    del guard["spec"]["volumes"]
    guard["spec"]["containers"][0]["securityContext"] = {"privileged": True}
    assert "only manage unprivileged drain guard pods" in refusal("create", "-f-", text=json.dumps(guard))


def test_retain_outlives_claim_volume_and_namespace(cluster, space):
    start(space, pvc("a", "retained"), pvc("b", "scratch"), pod("a", claim("a"), "n1"), pod("b", claim("b"), "n1"))
    names = {name: space.get(f"pvc/{name}")["spec"]["volumeName"] for name in "ab"}
    cluster.kubectl("patch", "pv", names["b"], '-p{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}')
    space.until(f"dataset/{names['b']}", lambda found: "ownerReferences" not in found["metadata"])
    for name in names:
        space.sh(name, f"echo {name} >/data/f")
    space.kubectl("delete", "pods,pvc", "--all")
    cluster.kubectl("delete", "pv", *names.values())
    cluster.kubectl("delete", "namespace", space.name, f"--timeout={LONG}s")
    cluster.home.until("cachenode/n1", lambda found: len(found["status"].get("retainedDatasets", [])) == 2)
    assert f"{space.name}/{names['a']}" in cluster.kubectl("larder", "doctor", "-A", check=None)

    cluster.space(space.name)
    for name, dataset in names.items():
        start(space, larder("Dataset", dataset, **SCRATCH), pod(name, claim(dataset), "n2"))
        assert space.sh(name, "cat /data/f") == f"{name}\n"
    space.kubectl("delete", "pods,datasets", "--all")
    wait_for("the space to be freed", lambda: not cluster.inside("n1", "find", f"{DISK}/larder/staging", "-type", "f"), LONG)
    assert "retainedDatasets" not in cluster.home.get("cachenode/n1")["status"]


def test_retain_counts_before_the_operator_has_seen_it(cluster, space):
    start(space, pvc("a", "scratch"), pod("a", claim("a"), "n1"))
    name = space.get("pvc/a")["spec"]["volumeName"]
    assert f"{space.name}/{name}: " in cluster.kubectl("larder", "status", f"{space.name}/a")
    space.sh("a", "echo a >/data/f")
    space.kubectl("delete", "pod/a")
    cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=0")
    try:
        wait_for("the operators to stop", lambda: not cluster.own("operator"), LONG)
        cluster.kubectl("patch", "pv", name, '-p{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}')
        cluster.kubectl("delete", "namespace", space.name, "--wait=false")
        space.until(f"dataset/{name}", lambda found: "deletionTimestamp" in found["metadata"])
    finally:
        cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=2")
    cluster.kubectl("wait", "--for=delete", f"namespace/{space.name}", f"--timeout={LONG}s")
    cluster.kubectl("delete", "pv", name)
    cluster.space(space.name)
    start(space, larder("Dataset", name, **SCRATCH), pod("a", claim(name), "n2"))
    assert space.sh("a", "cat /data/f") == "a\n"


def test_a_volume_can_be_deleted_right_after_retain_is_set(cluster, space):
    start(space, pvc("a", "scratch"), pod("a", claim("a"), "n1"))
    name = space.get("pvc/a")["spec"]["volumeName"]
    space.sh("a", "echo a >/data/f")
    cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=0")
    try:
        wait_for("the operators to stop", lambda: not cluster.own("operator"), LONG)
        cluster.kubectl("patch", "pv", name, '-p{"spec":{"persistentVolumeReclaimPolicy":"Retain"}}')
        space.kubectl("delete", "pod/a", "pvc/a", f"pv/{name}", "--wait=false")
        space.until(f"pv/{name}", lambda found: found["metadata"]["finalizers"] == ["larder.dev/volumes"])
    finally:
        cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=2")
    cluster.kubectl("wait", "--for=delete", f"pv/{name}", f"--timeout={LONG}s")
    space.kubectl("delete", f"dataset/{name}")
    start(space, larder("Dataset", name, **SCRATCH), pod("a", claim(name), "n2"))
    assert space.sh("a", "cat /data/f") == "a\n"


def test_a_bound_claim_keeps_its_scratch_files(cluster, space):
    start(space, pvc("a", "scratch"), pvc("b", "scratch"), pod("a", claim("a"), "n1"), pod("b", claim("b"), "n1"))
    kept, deleted = (space.get(f"pvc/{one}")["spec"]["volumeName"] for one in "ab")
    space.sh("a", "echo a >/data/f")
    space.kubectl("delete", "pod/a", "pod/b")
    space.kubectl("delete", f"dataset/{kept}", f"dataset/{deleted}", "--wait=false")
    for name in (kept, deleted):
        space.reason(f"dataset/{name}", "InUse", "ClaimBound")
    space.kubectl("annotate", f"dataset/{kept}", "larder.dev/retain=true")
    space.kubectl("delete", "pvc/b")
    space.kubectl("wait", "--for=delete", f"dataset/{kept}", f"dataset/{deleted}", f"--timeout={LONG}s")
    start(space, larder("Dataset", kept, volume={"create": False}, **SCRATCH), pod("a", claim("a"), "n1"))
    assert space.sh("a", "cat /data/f") == "a\n"
    space.kubectl("delete", "pod/a")
    space.kubectl("delete", f"dataset/{kept}", "--wait=false")
    space.reason(f"dataset/{kept}", "InUse", "ClaimBound")


def test_larders_namespace_cannot_be_deleted_over_written_data(cluster, space):
    def deletion():
        return cluster.kubectl("delete", "namespace", "larder", "--dry-run=server", check=None)
    start(space, larder("Dataset", "tmp", **SCRATCH), pod("tmp", claim("tmp"), "n3"))
    space.sh("tmp", "echo a >/data/f")
    wait_for("the refusal", lambda: "run helm uninstall first" in deletion(), LONG)
    cluster.kubectl("annotate", "namespace", "larder", "larder.dev/discard-pending=true")
    assert "deleted (server dry run)" in deletion()
    cluster.kubectl("annotate", "namespace", "larder", "larder.dev/discard-pending-")
    space.kubectl("delete", "pod/tmp", "dataset/tmp")
    wait_for("the refusal to end", lambda: "deleted (server dry run)" in deletion(), LONG)


def test_cordons_fail_no_write_and_the_guard_runs_until_the_handover(cluster, store, space):
    pinned = larder("Dataset", "pinned", cache={"nodeSelector": {"kubernetes.io/hostname": "n3"}}, **SCRATCH)
    start(space, pinned, store.dataset(space, "out"), pod("pinned", claim("pinned"), "n3"), pod("out", claim("out"), "n1"))
    checksum = space.sh("pinned", "head -c 20000000 /dev/urandom | tee /data/a | sha256sum")
    space.kubectl("delete", "pod/pinned")
    cluster.kubectl("cordon", "n2", "n3")
    cluster.home.reason("cachenode/n2", "Drained", "Drained")
    cluster.home.reason("cachenode/n3", "Drained", "Drained")
    space.sh("out", "echo a | dd of=/data/a conv=fsync")
    assert store.text(f"{space.name}/a") == "a\n"
    cluster.kubectl("uncordon", "n2", "n3")
    start(space, pod("pinned", claim("pinned"), "n3"))
    assert space.sh("pinned", "sha256sum </data/a") == checksum
    space.sh("pinned", "cp /data/a /data/b")

    # What Karpenter does: taint, evict, and wait while the pod is neither finished nor a minute past its grace period.
    guard = f"pod/{running_guard(cluster, 'n3')['metadata']['name']}"
    cluster.kubectl("taint", "nodes", "n3", "karpenter.sh/disrupted:NoSchedule")
    try:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": guard[4:]}}
        cluster.kubectl("create", "--raw", f"/api/v1/namespaces/larder/pods/{guard[4:]}/eviction", "-f-", text=json.dumps(eviction))
        assert f"{space.name}/pinned" in cluster.home.reason("cachenode/n3", "Drained", "DrainWaiting")["message"]
        time.sleep(10)
        found = cluster.home.get(guard)
        assert found["status"]["phase"] == "Running" and found["metadata"]["deletionGracePeriodSeconds"] == 86400
        space.kubectl("delete", "pod/pinned")
        cluster.home.kubectl("wait", "--for=delete", guard, f"--timeout={LONG}s")
        cluster.inside("n3", "find", f"{DISK}/larder/staging", "-type", "f", "-delete")
        start(space, pod("reader", claim("pinned"), "n1"))
        assert space.sh("reader", "sha256sum </data/b") == checksum
    finally:
        cluster.kubectl("taint", "nodes", "n3", "karpenter.sh/disrupted-")
    running_guard(cluster, "n3")


def test_a_deleted_or_outdated_guard_stays_until_it_has_a_replacement(cluster, space):
    space.apply(larder("Dataset", "tmp", **SCRATCH))
    seen = []

    def guards():
        seen.append({one["metadata"]["uid"] for one in cluster.own("drain-guard", "n3")})
        return seen[-1]
    for verb, *options in ("delete", "--wait=false"), ("annotate", "--overwrite", "larder.dev/grace-seconds=60"):
        old = running_guard(cluster, "n3")["metadata"]
        assert old["annotations"]["larder.dev/grace-seconds"] == "86400"
        cluster.home.kubectl(verb, "pod", old["name"], *options)
        new = wait_for("the old guard to go", guards, LONG, lambda found, old=old: old["uid"] not in found)
        assert len(new) == 1 and {old["uid"], *new} in seen and all(seen)


def test_one_tenant_cannot_take_the_room_for_uploads(cluster, store, space):
    other = cluster.space("uploader")
    start(space, larder("Dataset", "tmp", **SCRATCH), pod("filler", claim("tmp"), "n3"))
    start(other, store.dataset(other, "out", "WriteThrough"), pod("writer", claim("out"), "n3"))
    # Its data also goes to the other nodes, until they are full too.
    assert "No space left" in space.sh("filler", "dd if=/dev/zero of=/data/fill bs=1M count=800", check=False)
    other.sh("writer", "dd if=/dev/zero of=/data/a bs=1M count=20 conv=fsync")
    assert "n3" in space.reason("dataset/tmp", "Degraded", "StagingFull")["message"]
    cluster.home.until("cachenode/n3", lambda found: found["status"]["stagedBytes"] > 150 << 20)

    # Neither a second Dataset of the filler gets more, nor does a later tenant get nothing.
    later = cluster.space("later")
    for one in space, later:
        start(one, larder("Dataset", "more", **SCRATCH), pod("more", claim("more"), "n3"))
    assert "No space left" in space.sh("more", "dd if=/dev/zero of=/data/a bs=1M count=4", check=False)
    later.sh("more", "dd if=/dev/zero of=/data/a bs=1M count=10 conv=fsync")
    assert_reported(cluster, space, "tmp", "StagingFull", "staging area is full", r"write_free_bytes\{.*\} \d{1,6}", "LarderStagingFull")
    space.kubectl("delete", "pod/more", "dataset/more")
    space.sh("filler", "rm /data/fill")
    space.apply(larder("CacheQuota", "small", namespaces=[space.name], limit="16Mi"))
    wait_for("the quota", lambda: space.sh("filler", "df -k /data").split()[-3] == "16384", LONG)
    assert "No space left" in space.sh("filler", "dd if=/dev/zero of=/data/fill bs=1M count=20", check=False)
    space.until("cachequota/small", lambda found: found["status"].get("stagedBytes") == 16 << 20)
    cluster.kubectl("delete", "cachequota/small")


def test_a_disk_is_moved_under_writers(cluster, store, space):
    write_unstored_files(space, store)
    space.sh("tmp", "(echo before; until [ -e /dev/shm/go ]; do sleep 1 >&-; done; echo after) >/data/log 2>/dev/null &")
    assert "add it to node.retiredDisks" in upgrade(cluster, disks("/var/lib/larder/new"), check=False)
    upgrade(cluster, disks("/var/lib/larder/new"), f"--set=node.retiredDisks={{{DISK}}}", *WAIT)
    space.sh("tmp", "touch /dev/shm/go")
    wait_for("the open file", lambda: space.sh("tmp", "cat /data/log") == "before\nafter\n", LONG)
    for node in cluster.nodes:
        wait_for("the old disk to be empty", lambda node=node: not cluster.inside(node, "find", DISK, "-type", "f"), LONG)
    assert_unstored_files(space)

    # A rollback bypasses the chart's check, and does not retire the newer disk.
    helm(cluster, "rollback", *WAIT)
    assert_unstored_files(space)
    assert not cluster.inside("n3", "find", "/var/lib/larder/new/larder/staging", "-type", "f")
    for node in cluster.nodes:
        cluster.inside(node, "rm", "-r", "/var/lib/larder/new")
    store.release()
    assert store.text(f"{space.name}/a") == "out\n"


def test_a_deleted_namespace_still_uploads(cluster, store, space):
    write_unstored_files(space, store)
    cluster.kubectl("delete", "namespace", space.name, "--wait=false")
    space.reason("dataset/out", "InUse", "UploadsPending")
    assert "larder-upload-credentials" in space.reason("dataset/out", "Degraded", "SecretUnavailable")["message"]
    # Credentials are only in memory. A killed worker's would survive, so the nodes reboot.
    for verb in "off", "on":
        for node in cluster.nodes:
            cluster.script("node", verb, node)
    store.release()
    cluster.home.apply(secret("larder-upload-credentials", annotations={"larder.dev/replaces": f"{space.name}/keys"}))
    cluster.kubectl("wait", "--for=delete", f"namespace/{space.name}", f"--timeout={2 * LONG}s")
    assert store.text(f"{space.name}/a") == "out\n"
    cluster.home.kubectl("delete", "secret/larder-upload-credentials")
    cluster.settle()


def test_writers_outlast_the_deletion_of_the_masters(cluster, store, space):
    write_unstored_files(space, store)
    assert "cannot be lowered" in cluster.home.kubectl("scale", "statefulset/larder-master", "--replicas=0", check=False)
    cluster.home.kubectl("delete", "statefulset/larder-master", "--cascade=foreground")
    space.sh("tmp", "(echo late >/data/b; echo $? >/dev/shm/status) >/dev/null 2>&1 &")
    space.reason("dataset/tmp", "Degraded", "WritesUnavailable")
    assert_reported(cluster, space, "tmp", "WritesUnavailable", "no quorum", r"write_available\{.*\} 0", "LarderOperatorIdle")
    assert "143" in space.sh("tmp", "timeout 1 stat /data/missing; echo $?")  # returns once the outage has lasted 30 s
    time.sleep(10)
    space.sh("tmp", "test ! -e /dev/shm/status")
    upgrade(cluster, *WAIT)
    wait_for("the waiting writer", lambda: space.sh("tmp", "cat /dev/shm/status", check=None) == "0\n", LONG)
    assert_unstored_files(space)
    assert space.sh("tmp", "cat /data/b") == "late\n"


def test_settings_of_a_running_installation_change(cluster, store, space):
    gone = cluster.space("gone")
    cluster.home.apply(secret("backup-keys"))
    s3 = {"bucket": "bucket", "prefix": "backups/", "endpoint": store.endpoint}
    store.s3.put_object(Bucket="bucket", Key="backups/larder-0000000000000001-20200101T000000Z.backup", Body=b"of other masters")
    backup = {"schedule": "0 0 1 1 *", "s3": s3, "secretName": "backup-keys", "keep": 2}
    upgrade(cluster, "--set=s3.enabled=true,s3.plaintext=true,s3.namespaces={gone},credentials.namespaces={gone}",
            f"--set-json=backup={json.dumps(backup)}", *WAIT)
    cluster.kubectl("delete", "namespace", gone.name)
    upgrade(cluster, "--set=master.storage=200Gi", check=False)
    assert "allowVolumeExpansion" in cluster.home.kubectl("logs", "job/larder-enlarge")
    cluster.kubectl("patch", "storageclass/local", '-p{"allowVolumeExpansion":true}')
    assert "Namespace gone does not exist" in upgrade(cluster, "--set=master.storage=200Gi", *WAIT)
    assert {one["spec"]["resources"]["requests"]["storage"] for one in cluster.home.all("pvc")} == {"200Gi"}

    space.apply(binding("larder-s3"))
    wait_for("a key without an upgrade", lambda: "larder-s3" in space.kubectl("get", "secrets"), LONG)

    for number in range(3):
        cluster.home.kubectl("create", "job", f"backup-{number}", "--from=cronjob/larder-backup")
        cluster.home.wait(f"job/backup-{number}", "Complete")
    newest = re.search(r"larder-\w+-\w+\.backup", cluster.home.kubectl("logs", "job/backup-2"))[0]
    assert len(store.keys("backups/")) == 3 and f"backups/{newest}" in store.keys("backups/")
    with own_folder() as folder:
        store.s3.download_file("bucket", f"backups/{newest}", str(folder / "backup"))
        cluster.command("larder", "master", "verify", folder / "backup")
    leader = cluster.home.get("lease/larder-operator")["spec"]["holderIdentity"]
    assert "larder_backup_behind" in cluster.kubectl("get", "--raw", f"/api/v1/namespaces/larder/pods/{leader}:7079/proxy/metrics")


def test_orphans_survive_drains_disk_moves_and_uninstalls(cluster, space, folder):
    start(space, larder("Dataset", "tmp", **SCRATCH), pod("tmp", claim("tmp"), "n2"))
    cluster.kubectl("larder", "backup", folder / "backup")
    space.sh("tmp", "echo after the backup >/data/late && sync /data/late")
    space.kubectl("delete", "pod", "tmp")
    cluster.kubectl("larder", "restore", folder / "backup", "--discard-newer")
    cluster.kubectl("cordon", "n2")
    try:
        cluster.home.until("cachenode/n2", lambda found: "orphaned writes" in condition(found, "Drained").get("message", ""))
        space.kubectl("delete", "datasets", "--all")
        upgrade(cluster, disks("/var/lib/larder/new"), f"--set=node.retiredDisks={{{DISK}}}", *WAIT)
        guard = running_guard(cluster, "n2")["metadata"]["uid"]
        said = helm(cluster, "uninstall", check=False) + cluster.home.kubectl("logs", "job/larder-uninstall")
        assert "node n2 has orphaned writes" in said
        helm(cluster, "rollback", str(json.loads(helm(cluster, "history", "-ojson"))[-1]["revision"]))
        assert running_guard(cluster, "n2")["metadata"]["uid"] == guard
        pending = "exec", cluster.own("node", "n2")[0]["metadata"]["name"], "--", "larder", "pending"
        orphan = cluster.home.kubectl(*pending).split("--orphan ")[1].split()[0]
        assert cluster.home.kubectl(*pending, "--orphan", orphan, "--save", "-") == "after the backup\n"
    finally:
        for node in cluster.own("node"):
            cluster.home.kubectl("exec", node["metadata"]["name"], "--", "larder", "pending", "--orphan", "all", "--discard")
    cluster.home.reason("cachenode/n2", "Drained", "Drained")
    wait_for("the guards to go", lambda: not cluster.own("drain-guard"), LONG)
    wait_for("the retired disk to be empty", lambda: not cluster.inside("n2", "find", DISK, "-type", "f"), LONG)
    upgrade(cluster, disks(DISK), "--set=node.retiredDisks={/var/lib/larder/new}", *WAIT)


def test_lost_masters_are_noticed_and_restored(cluster, store, space, folder):
    datasets = write_unstored_files(space, store)
    space.apply(larder("Dataset", "given-up", **SCRATCH))
    space.wait("dataset/given-up")
    cluster.kubectl("larder", "backup", folder / "backup")
    cluster.home.kubectl("delete", "statefulset/larder-master", "--cascade=foreground")
    cluster.home.kubectl("delete", "pvc", "--all")
    upgrade(cluster, "--set=master.storage=10Gi", *WAIT)
    space.reason("dataset/tmp", "Ready", "MetadataLost")
    message = space.reason("dataset/given-up", "Ready", "MetadataLost")["message"]
    cluster.kubectl(*message.split(": kubectl ")[1].split())
    space.wait("dataset/given-up")
    assert condition(space.get("dataset/out"), "Ready")["reason"] == "MetadataLost"

    (folder / "cut").write_bytes((folder / "backup").read_bytes()[:-1])
    assert "truncated or damaged" in cluster.kubectl("larder", "restore", folder / "cut", "--discard-newer", check=False)
    cluster.kubectl("larder", "restore", folder / "backup", "--discard-newer")
    space.wait("datasets", "Ready", "--all")
    assert_unstored_files(space)

    # Now everything goes but the nodes' disks, and comes back as docs/guides/masters.md says.
    space.kubectl("delete", "pods", "--all")
    helm(cluster, "uninstall", "--no-hooks", "--wait=hookOnly")
    for finalized, where in ("datasets", space), ("pods", cluster.home):
        for name in where.kubectl("get", finalized, "-oname").split():
            where.kubectl("patch", name, "--type=merge", '-p{"metadata":{"finalizers":null}}', check=None)
    cluster.home.kubectl("delete", "pods", "--all", "--force")
    cluster.kubectl("delete", "namespace", "larder", space.name, f"--timeout={LONG}s")
    wait_for("the CRDs to go", lambda: "larder.dev" not in cluster.kubectl("get", "crds"), LONG)
    install(cluster)
    cluster.kubectl("larder", "restore", folder / "backup", "--discard-newer")
    cluster.home.until("cachenode/n1", lambda found: len(found["status"].get("retainedDatasets", [])) == 3)
    again = cluster.space(space.name)
    store.dataset(again, "out")
    start(again, *datasets, larder("Dataset", "given-up", **SCRATCH), pod("tmp", claim("tmp"), "n2"), pod("out", claim("out"), "n2"))
    assert_unstored_files(again)
    store.release()
    assert store.text(f"{space.name}/a") == "out\n"

    # When Larder's namespace is deleted, the drain guards go in spite of their finalizers.
    again.kubectl("delete", "pods", "--all")
    running_guard(cluster, "n3")
    cluster.kubectl("larder", "backup", folder / "second")
    cluster.kubectl("annotate", "namespace", "larder", "larder.dev/discard-pending=true")
    cluster.kubectl("delete", "namespace", "larder", "--wait=false")
    wait_for("all pods to go", lambda: not cluster.home.all("pods"), LONG)
    cluster.kubectl("annotate", "namespace", "larder", "retry=now", check=None)  # or Kubernetes waits for half a grace period
    wait_for("the namespace to go", lambda: not cluster.kubectl("get", "namespace/larder", "--ignore-not-found"), LONG)
    install(cluster)
    cluster.kubectl("larder", "restore", folder / "second", "--discard-newer")
    start(again, pod("tmp", claim("tmp"), "n2"), pod("out", claim("out"), "n2"))
    assert_unstored_files(again)
    again.kubectl("delete", "pods,datasets", "--all")
    uninstall(cluster)
