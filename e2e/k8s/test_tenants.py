"""What a tenant can do and what limits it (make test SUITE=cluster): claims as sources, sizes, quotas, and the plugin without exec.

A directory of this machine, which all nodes see, stands in for a network file system.
"""

import contextlib
import json
import os
import pathlib
import re

import pytest

from harness import own_folder
from installed import LONG, REGISTRY, claim, condition, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster, uninstall
from volumes import SCRATCH, Minio, assert_reported, binding, pvc, start

pytestmark = pytest.mark.cluster
CSI = {"provisionerImage": f"{REGISTRY}/csi-provisioner:1",
       "storageClasses": {"homes": {"dataset": "shared", "subPath": "homes/${pvc.name}", "enforceSize": True},
                          "same": {"dataset": "shared", "subPath": "same", "enforceSize": True}}}


@pytest.fixture(scope="module")
def cluster():
    need_cluster_tools(nodes=True, csi=True)
    with own_cluster() as one:
        helm(one, "install", CHART, "--create-namespace", f"--set-json=csi={json.dumps(CSI)}", *WAIT)
        yield one


@pytest.fixture(scope="module")
def store(cluster):
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Minio(folder, stack)


@pytest.fixture
def space(cluster, store, request):
    made = len(cluster.spaces)
    yield cluster.space(request.node.name.replace("_", "-")[5:25].strip("-"))
    for name in cluster.spaces[made:]:
        cluster.kubectl("delete", "datasets,pods,pvc,cachequotas", "--all", "-n", name, f"--timeout={LONG}s")


def share(cluster, space, name, files, mode="ReadWriteMany"):
    """Makes a bound claim with these files, and returns its directory."""
    root = cluster.run / "shares" / space.name / name
    for path, text in files.items():
        (root / path).parent.mkdir(parents=True, exist_ok=True)
        (root / path).write_text(text)
    anywhere = {"required": {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}}
    spec = {"accessModes": [mode], "capacity": {"storage": "1Gi"}, "local": {"path": str(root)}, "nodeAffinity": anywhere,
            "claimRef": {"namespace": space.name, "name": name}}
    space.apply({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": f"{space.name}-{name}"}, "spec": spec},
                pvc(name, "", mode))
    return root


def of_claim(name, claim_name, **more):
    return larder("Dataset", name, sources=[{"pvc": {"claimName": claim_name, **more}}])


def holds_open(cluster, path):
    """Whether a larder-node process has a descriptor of that directory."""
    wanted = path.stat()
    for pid in [pid for one in cluster.own("node") for pid in cluster.pids(one)]:
        for link in pathlib.Path(f"/proc/{pid}/fd").iterdir():
            with contextlib.suppress(OSError):
                if os.path.samestat(link.stat(), wanted):
                    return True
    return False


def test_a_claim_is_cached_and_released(cluster, space):
    root = share(cluster, space, "nfs", {"train/a": "a" * (3 << 20), "train/cold": "cold", "train/colder": "colder", "private": "no"})
    before = [one["metadata"]["uid"] for one in cluster.home.all("pods")]
    space.apply(of_claim("data", "nfs", path="/train"), of_claim("all", "nfs"))
    message = space.reason("dataset/data", "Ready", "SourceClaimUnavailable")["message"]
    cluster.kubectl(*message.split("run: kubectl ")[1].split())
    space.apply(*(pod(node, claim("data"), node) for node in ("n1", "n2")))
    space.wait("pods", "Ready", "--all")
    assert space.sh("n1", "ls /data; wc -c </data/a") == f"a\ncold\ncolder\n{3 << 20}\n"
    assert "Read-only" in space.sh("n1", "touch /data/b", check=False)
    space.until("dataset/data", lambda found: found["status"].get("cachedBytes", 0) >= 3 << 20)
    space.sh("n2", "cat /data/a >/dev/null")
    read = space.until("dataset/data", lambda found: found["status"]["bytesRead"] >= 6 << 20)["status"]["bytesFrom"]
    assert read["source"] < 4 << 20, "the nodes share one copy"
    assert before == [one["metadata"]["uid"] for one in cluster.home.all("pods")]

    (holder,) = space.all("daemonsets")
    strict = space.kubectl("label", "--dry-run=server", "namespace", space.name,
                           "pod-security.kubernetes.io/enforce=restricted", check=None)
    assert "n1" in strict and "larder-source" not in strict
    space.kubectl("delete", "pods", "-lapp.kubernetes.io/name=larder-source")
    cluster.home.kubectl("delete", "pods", "-lapp.kubernetes.io/name=larder-node")
    cluster.settle()
    (root / "train/new").write_text("new")
    space.wait("pods", "Ready", "--all")
    space.reason("dataset/data", "Degraded", "Healthy")
    cluster.kubectl("larder", "sync", f"{space.name}/data")
    wait_for("the new file", lambda: space.sh("n2", "cat /data/new /data/colder", check=None) == "newcolder", LONG)

    space.wait("dataset/all")
    space.kubectl("delete", "dataset/all")
    space.until(f"daemonset/{holder['metadata']['name']}", lambda found: len(found["metadata"]["ownerReferences"]) == 1)
    assert holds_open(cluster, root / "train")
    space.kubectl("delete", "pod/n1", "pod/n2", "dataset/data")
    space.kubectl("delete", "pvc/nfs", f"--timeout={LONG}s")
    assert not space.all("daemonsets")
    wait_for("the nodes to let go", lambda: not holds_open(cluster, root / "train"), LONG)


def test_claims_that_cannot_be_a_source_say_why(cluster, space):
    share(cluster, space, "single", {"a": "a"}, "ReadWriteOnce")
    root = share(cluster, space, "nfs", {"a": "own"})
    (root / "out").symlink_to("/etc")
    other = cluster.space("same-claim-name")
    share(cluster, other, "nfs", {"a": "other"})
    space.apply(binding("larder-sources"), larder("Dataset", "tmp", **SCRATCH), of_claim("missing", "none"), of_claim("single", "single"),
                of_claim("loop", "tmp"), of_claim("typo", "nfs", path="typo"), of_claim("out", "nfs", path="out"), of_claim("data", "nfs"))
    other.apply(binding("larder-sources"), of_claim("data", "nfs"))
    for name, words in {"missing": "does not exist", "single": "must be ReadWriteMany", "loop": "is a Larder volume",
                        "typo": "No such file", "out": "leads out of the volume"}.items():
        space.until(f"dataset/{name}", lambda found, words=words: words in condition(found, "Ready").get("message", ""))
    for wrong, words in ({"write": {}}, "pvc sources are read-only"), ({"sources": [{"pvc": {"claimName": "a", "path": "../b"}}]}, "path"):
        dataset = of_claim("wrong", "nfs")
        dataset["spec"].update(wrong)
        assert words in space.kubectl("create", "-f-", text=json.dumps(dataset), check=False)
    for one, text in (space, "own"), (other, "other"):
        one.apply(pod("reader", claim("data"), "n3"))
        one.wait("pod/reader")
        assert one.sh("reader", "cat /data/a") == text

    share(cluster, other, "second", {"b": "b"})
    other.apply(of_claim("data", "second"))
    wait_for("the other claim", lambda: other.sh("reader", "ls /data") == "b\n", LONG)
    other.kubectl("delete", "pvc/nfs", f"--timeout={LONG}s")


def kib(space, name):
    """The size, used and available columns of df."""
    return [int(word) for word in space.sh(name, "df -k /data").split()[-5:-2]]


def test_the_size_limits_a_directory_and_a_dataset_with_a_store(cluster, store, space):
    spec = store.dataset(space, "unused")["spec"]
    spec["sources"][0]["s3"]["prefix"] = "${pv.name}/"
    output = {"apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "metadata": {"name": "output"}, "provisioner": "csi.larder.dev",
              "allowVolumeExpansion": True, "parameters": {"datasetSpec": json.dumps(spec), "enforceSize": "true"}}
    classes = {"alice": "homes", "bob": "homes", "out": "output"}
    space.apply(output, larder("Dataset", "shared", **SCRATCH), pvc("same", "same"),
                *(pvc(name, of, size="10Mi") for name, of in classes.items()))
    start(space, *(pod(name, claim(name), "n1") for name in classes), pod("alice-2", claim("alice"), "n2"))
    space.told("same", "enforceSize needs")
    for name in classes:
        space.sh(name, "mkdir -p /data/d/e; dd if=/dev/zero of=/data/d/e/a bs=1M count=6 conv=fsync")
        assert kib(space, name) == [10240, 6144, 4096]
    cluster.kubectl("larder", "flush", f"{space.name}/{space.get('pvc/out')['spec']['volumeName']}")
    cluster.home.kubectl("delete", "pods", "-lapp.kubernetes.io/name=larder-node")  # the limits are not in its memory
    cluster.settle()
    for name in "alice-2", "out":
        assert "No space left" in space.sh(name, "dd if=/dev/zero of=/data/b bs=1M count=5", check=False)
        assert "No space left" in space.sh(name, "truncate -s 1G /data/b", check=False)
        space.sh(name, "dd if=/dev/zero of=/data/d/e/a bs=1M count=1 conv=notrunc")
        space.sh(name, "rm /data/b && dd if=/dev/zero of=/data/c bs=1M count=3")

    def statistics():
        pods = json.loads(cluster.kubectl("get", "--raw", "/api/v1/nodes/n1/proxy/stats/summary"))["pods"]
        return [(v["capacityBytes"], v["usedBytes"]) for one in pods for v in one.get("volume", [])
                if v.get("pvcRef", {}).get("name") == "bob"]

    space.apply(pvc("alice", "homes", size="30Mi"), pvc("out", "output", size="30Mi"))
    for name in "alice", "out":
        space.until(f"pvc/{name}", lambda found: found["status"]["capacity"]["storage"] == "30Mi")
        space.sh(name, "dd if=/dev/zero of=/data/b bs=1M count=15")
    wait_for("the kubelet's statistics", statistics, LONG, lambda found: found == [(10 << 20, 6 << 20)])
    space.kubectl("delete", "pod/alice", "pod/alice-2")
    start(space, pod("alice", claim("alice"), "n3"))
    assert kib(space, "alice") == [30720, 24576, 6144]


def test_a_selector_with_fewer_nodes_than_replicas_is_reported(cluster, space):
    cluster.kubectl("label", "nodes", "n1", "tests/pool=a")
    space.apply(larder("Dataset", "pair", write={"mode": "Scratch", "replicas": 2}, cache={"nodeSelector": {"tests/pool": "a"}}))
    assert "nodeSelector matches 1 of" in space.reason("dataset/pair", "Degraded", "WritesUnavailable")["message"]
    cluster.kubectl("label", "nodes", "n2", "tests/pool=a")
    space.reason("dataset/pair", "Degraded", "Healthy")


def test_a_quota_limits_the_number_of_datasets(cluster, space):
    space.apply(larder("CacheQuota", "two", namespaces=[space.name], datasetLimit=2))
    space.wait("cachequota/two")
    space.apply(larder("Dataset", "a", **SCRATCH), larder("Dataset", "b", **SCRATCH))
    space.wait("datasets", "Ready", "--all")
    space.apply(larder("Dataset", "0", **SCRATCH))
    assert "CacheQuota two allows 2" in space.reason("dataset/0", "Ready", "QuotaExceeded")["message"]
    space.until("cachequota/two", lambda found: found["status"].get("datasets") == 2)
    cluster.home.kubectl("delete", "pods", "-lapp.kubernetes.io/name=larder-operator")
    space.apply(larder("Dataset", "c", **SCRATCH))
    space.reason("dataset/c", "Ready", "QuotaExceeded")
    assert [condition(one, "Ready")["status"] for one in space.all("datasets")] == ["False", "True", "True", "False"]
    space.kubectl("delete", "dataset/c", "dataset/a")
    space.wait("dataset/0")


def test_metadata_is_limited_for_a_dataset_and_for_a_quota(cluster, space):
    def free_inodes(name):
        return int(space.sh(name, "stat -f -c %d /data"))

    def abnormal(node, name):
        metrics = cluster.kubectl("get", "--raw", f"/api/v1/nodes/{node}/proxy/metrics")
        return re.findall(rf'^kubelet_volume_stats_health_status_abnormal{{.*persistentvolumeclaim="{name}"}} (\d)$', metrics, re.M)

    def fill(name):
        """The number of files that fit."""
        said = space.sh(name, "i=0; while [ $i -lt 9000 ] && true >/data/file-$i; do i=$((i + 1)); done; echo $i", check=None)
        assert "No space left" in said
        return int(said.split()[0])

    space.apply(larder("CacheQuota", "small", namespaces=[space.name], metadataLimit="300Ki"))
    start(space, larder("Dataset", "own", write={"mode": "Scratch", "metadataLimit": "100Ki"}), larder("Dataset", "rest", **SCRATCH),
          pod("own", claim("own"), "n1"), pod("rest", claim("rest"), "n2"))
    promised = free_inodes("own")
    assert promised / 2 < fill("own") < promised * 4 and free_inodes("own") == 0
    space.reason("dataset/own", "Degraded", "MetadataFull")
    assert_reported(cluster, space, "own", "MetadataFull", "its metadata has reached its limit", r"write_metadata_limit_bytes\{.*\} 102400",
                    "LarderMetadataNearlyFull")
    if int(json.loads(cluster.kubectl("get", "--raw", "/version"))["minor"].rstrip("+")) < 37:  # later kubelets ignore VolumeCondition
        wait_for("the kubelet to see an abnormal volume", lambda: abnormal("n1", "own"), LONG, lambda values: values == ["1"])
        assert abnormal("n2", "rest") == ["0"]
    wait_for("the other node to hear of it", lambda: free_inodes("rest") < 2.2 * promised, LONG)
    fill("rest")
    space.reason("dataset/rest", "Degraded", "MetadataFull")
    space.until("cachequota/small", lambda found: 280 << 10 < found["status"].get("metadataBytes", 0) < 330 << 10)
    space.sh("own", "rm /data/file-1* && true >/data/new")
    space.apply(larder("CacheQuota", "small", namespaces=[space.name], metadataLimit="1Mi"))
    space.reason("dataset/rest", "Degraded", "Healthy")
    space.sh("rest", "true >/data/new")


def test_a_tenant_lists_its_own_files_without_exec(cluster, store, space):
    def plugin(user, *words, **options):
        return cluster.kubectl("larder", *words, f"--as={user}", **options)

    other = cluster.space("neighbor")
    for one in space, other:
        start(one, larder("Dataset", "tmp", **SCRATCH), pod("user", claim("tmp"), "n2"))
        one.sh("user", "mkdir /data/d; echo a >'/data/d/a b'")
    space.kubectl("create", "rolebinding", "edit", "--clusterrole=edit", "--user=alice")
    other.kubectl("create", "rolebinding", "view", "--clusterrole=view", "--user=alice")
    assert cluster.home.kubectl("auth", "can-i", "create", "pods/exec", "--as=alice", check=False) == "no\n"
    for words in ["ls", f"{space.name}/tmp", "-lR"], ["where", f"{space.name}/tmp", "d"], ["where", f"{space.name}/tmp", "-ojson"]:
        assert plugin("alice", *words) == cluster.kubectl("larder", *words) != ""
    assert plugin("alice", "lost", f"{space.name}/tmp") == ""
    missing = "ls", f"{space.name}/tmp", "none"
    assert plugin("alice", *missing, check=False) == cluster.kubectl("larder", *missing, check=False)
    assert "the edit role in the Dataset's namespace" in plugin("alice", "ls", f"{other.name}/tmp", check=False)

    token = space.kubectl("create", "token", "default", "--audience=larder-browser").strip()
    url = "/api/v1/namespaces/larder/services/https:larder-browser:443/proxy/run"
    body = json.dumps({"token": token, "args": ["ls", f"{other.name}/tmp"]})
    answer = cluster.kubectl("create", "--raw", url, "-f-", "--as=alice", text=body)
    assert answer.startswith("1\nthe request needs a token of a service account in namespace neighbor")


def test_workloads_are_named_by_their_pods_and_only_to_their_tenant(cluster, store, space):
    def named(one):
        token = one.kubectl("create", "token", "default", "--audience=larder-browser").strip()
        body = json.dumps({"token": token, "args": ["top", f"--namespace={one.name}"]})
        return cluster.kubectl("create", "--raw", "/api/v1/namespaces/larder/services/https:larder-browser:443/proxy/run", "-f-", text=body)

    other = cluster.space("quiet")
    for one, name in (space, "flood-7"), (other, "modest"):
        store.s3.put_object(Bucket="bucket", Key=f"{one.name}/in", Body=bytes(1 << 20))
        start(one, store.dataset(one, "data"), pod(name, claim("data"), "n2"))
        one.sh(name, "cp /data/in /data/out")
    overview = cluster.home.kubectl("exec", cluster.own("node", "n2")[0]["metadata"]["name"], "--", "larder", "top", "--raw")
    rows = {row["workload"]: row for row in json.loads(overview)["workloads"]}
    assert (rows["flood"]["namespace"], rows["flood"]["store_bytes"], rows["flood"]["written_bytes"]) == (space.name, 1 << 20, 1 << 20)
    assert "flood" in named(space) and "modest" in named(other)
    assert not re.search(f"flood|{space.name}", named(other))


def test_locality_labels_leave_tainted_nodes(cluster, store, space):
    def labelled():
        return [one["metadata"]["name"] for one in space.all("nodes", f"-l{space.name}.home.larder.dev/data")]

    store.s3.put_object(Bucket="bucket", Key=f"{space.name}/a", Body=b"a")
    dataset = store.dataset(space, "data")
    del dataset["spec"]["write"]
    space.apply(dataset)
    (home,) = wait_for("a label", labelled, LONG)
    try:
        cluster.kubectl("taint", "nodes", home, "dedicated=other:NoSchedule")
        wait_for("the label to move", labelled, LONG, lambda nodes: len(nodes) == 1 and nodes != [home])
        cluster.kubectl("taint", "nodes", home, "nvidia.com/gpu:NoSchedule", "dedicated-")
        wait_for("the label to come back", labelled, LONG, lambda nodes: nodes == [home])
    finally:
        cluster.kubectl("patch", "node", home, '-p{"spec":{"taints":null}}')


def test_the_uninstall_releases_a_claim(cluster):
    space = cluster.space("uninstalled")
    share(cluster, space, "nfs", {"a": "a"})
    space.apply(binding("larder-sources"), of_claim("data", "nfs"))
    space.wait("dataset/data")
    uninstall(cluster)
    space.kubectl("delete", "pvc/nfs", f"--timeout={LONG}s")
