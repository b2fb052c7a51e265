"""The chart on a real cluster of three nodes, from its installation to its end. The tests share it, each in a namespace of its own, and run in order.

LARDER_KUBERNETES_FULL=1 (make test SUITE=soak) has the long ones at their full size, and holds them to their bounds of time.
"""

import contextlib
import datetime
import hashlib
import itertools
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import sys
import time
import urllib.parse
import urllib.request

import pytest

from harness import ROOT, Origin, ago, free_port, own_folder, random_bytes
from installed import HAS_LARDER, HERE, IS_OWN, LONG, REGISTRY, Cluster, Space, claim, condition, larder, need_cluster_tools, pod, readme_blocks, wait_for
from test_stores import KEYS, Store, programs

pytestmark = pytest.mark.cluster
FULL = os.environ.get("LARDER_KUBERNETES_FULL") == "1"
SEED = int(os.environ.get("SEED", "1"))
MANY = 200_000 if FULL else 12_000
MORE = ["--set", f"csi.provisionerImage={REGISTRY}/csi-provisioner:1,csi.inlineVolumes=true,networkPolicy.enabled=true,node.dram=64Mi",
        "--set", "node.maxUnavailable=100%", "--set-json", f'node.nodeSelector={{"{HAS_LARDER}": "yes"}}', "--set-json",
        'csi.storageClasses={"parts": {"dataset": "data", "subPath": "parts/${pvc.name}", "profile": "SmallFiles"}}']


def report(words):
    print(f"\nkubernetes: {words}")


def within(seconds, began, what):
    took = time.monotonic() - began
    report(f"{what} in {took:.1f} s")
    assert took < seconds or not FULL, what


@pytest.fixture(scope="module")
def cluster():
    need_cluster_tools(nodes=True, csi=True)
    with own_folder() as folder:
        one = Cluster(folder)
        try:
            one.up()
            began = time.monotonic()
            try:
                one.command("bash", "-ec", readme_blocks()[1].rstrip() + ' "$@"', "-", *MORE, REGISTRY=REGISTRY)
            except AssertionError as error:
                pytest.fail(f"{error}\n{one.logs()}")
            report(f"{json.loads(one.kubectl('version', '-o', 'json'))['serverVersion']['gitVersion']}, installed in {time.monotonic() - began:.1f} s")
            yield one
        finally:
            one.down()


@pytest.fixture(scope="module")
def store(cluster):  # pylint: disable=unused-argument  # its bridge
    with own_folder() as folder:
        (folder / "s3").mkdir()
        one = Origin(folder / "s3", host=HERE)
        yield one
        one.stop()


@pytest.fixture(scope="module")
def versity(cluster):  # pylint: disable=unused-argument
    with own_folder() as folder:
        port = free_port()
        for name in "objects", "users":
            (folder / name).mkdir()
        one = Store("versitygw", [programs.versitygw(), "--port", f"{HERE}:{port}", "--keep-alive", "--quiet", "--iam-dir", folder / "users",
                                  "--access-log", folder / "access.log", "posix", folder / "objects"], port, folder, host=HERE,
                    ROOT_ACCESS_KEY=KEYS[0], ROOT_SECRET_KEY=KEYS[1])
        one.folder = folder / "objects"
        yield one
        one.stop()


@pytest.fixture
def space(cluster, request):
    """What is left in it goes with the next tests, or with the last one."""
    before = len(cluster.spaces)
    yield cluster.space("-".join(request.node.name.split("_")[1:5]))
    for name in cluster.spaces[before:]:
        cluster.kubectl("delete", "pods", "--all", "--wait=false", "-n", name)


def dataset(store, space, files, name="data", **spec):
    for path, data in files.items():
        store.put(f"{space.name}/{name}/{path}", data)
    source = {"s3": {"bucket": "bucket", "prefix": f"{space.name}/{name}", "endpoint": store.endpoint}, "anonymous": True}
    return larder("Dataset", name, sources=[source], **spec)


def secret(name, key, value):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, "labels": {"larder.dev/credentials": ""}},
            "stringData": {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": value}}


def let_secrets_be_read(space):
    space.kubectl("create", "rolebinding", "larder-credentials", "--clusterrole=larder-credentials", "--serviceaccount=larder:larder-operator")


def cached(cluster, node, name):
    status = cluster.home.kubectl("exec", cluster.own("node", node)[0]["metadata"]["name"], "--", "larder", "status", name, "--output", "json")
    return int(json.loads(status)["datasets"][0]["cached_bytes"])


def block_egress(cluster, node, port):
    """What its pods send to that port of this machine is dropped. Returns what ends that, which may be called again."""
    cluster.inside(node, "nft", f"add table ip egress; add chain ip egress out {{type filter hook forward priority 0;}}; "
                                f"add rule ip egress out ip daddr {HERE} tcp dport {port} drop")
    return lambda: cluster.inside(node, "nft", "add table ip egress; delete table ip egress")


# ---- a first Dataset ----


def test_the_quick_start_of_the_readme(cluster, versity):
    count = 100_000 if FULL else 1_000
    files = {f"{n % 100}/{n}": random_bytes(n % 3000, n) for n in range(count)} | {"model": random_bytes(24 << 20, SEED)}
    for path, data in files.items():
        (versity.folder / "bucket" / path).parent.mkdir(exist_ok=True)
        (versity.folder / "bucket" / path).write_bytes(data)
    default = Space(cluster, "default")
    said = cluster.command("bash", "-ec", readme_blocks()[2], REGISTRY=REGISTRY, AWS_ACCESS_KEY_ID=KEYS[0], AWS_SECRET_ACCESS_KEY=KEYS[1],
                           BUCKET="bucket", AWS_ENDPOINT_URL=versity.endpoint)
    sums = "".join(f"{hashlib.sha256(files[path]).hexdigest()}  ./{path}\n" for path in sorted(files))
    assert said.endswith(f"{hashlib.sha256(sums.encode()).hexdigest()}  -\n"), said
    assert re.search(r"NAME +READY +SIZE +CACHED% +VERSION +AGE\nfirst +True +\d+Mi +\d+ +1 ", said), said[:900]
    size = sum(map(len, files.values()))
    first = default.until("dataset/first", lambda found: found["status"]["cachedPercent"] == 100 and found["status"]["bytesFrom"]["source"] >= size)
    assert (first["status"]["files"], first["status"]["bytes"]) == (len(files), size)
    assert first["status"]["bytesFrom"]["source"] < 1.05 * size
    took = (datetime.datetime.fromisoformat(condition(first, "Ready")["lastTransitionTime"])
            - datetime.datetime.fromisoformat(first["metadata"]["creationTimestamp"])).total_seconds()
    report(f"{len(files)} objects were ready in {took:.0f} s")
    assert took < 60 or not FULL
    assert default.told("first", "version 1 can be mounted")
    assert "Maximum bytes to cache for this dataset." in cluster.kubectl("explain", "dataset.spec.cache.quota")
    default.kubectl("delete", "pod/reader", "dataset/first")


def test_helm_test_and_the_nodes(cluster):
    cluster.command("helm", "test", "larder", "-n", "larder", f"--timeout={LONG}s")
    create = re.search(r"kubectl (larder create [^#]*)#", cluster.command("helm", "get", "notes", "larder", "-n", "larder"))[1]
    first = cluster.kubectl(*create.replace("YOUR-BUCKET", "bucket").split(), "--anonymous", "--dry-run")
    assert "dry run" in cluster.kubectl("apply", "--dry-run=server", "-f", "-", text=first)
    cluster.home.wait("cachenodes", "Ready", "--all")
    wait_for("all nodes to tell their sizes", lambda: cluster.kubectl("get", "cachenodes"), LONG,
             lambda table: len(re.findall(r"^\S+ +True +[\d.]+[GT]i +\d+ ", table, re.M)) == len(cluster.nodes))


def test_only_the_pods_of_a_node_need_more_than_the_restricted_level(cluster):
    assert cluster.home.get("namespace/larder")["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] == "privileged"
    said = cluster.kubectl("label", "--dry-run=server", "--overwrite", "namespace", "larder", "pod-security.kubernetes.io/enforce=restricted", check=None)
    named = re.findall(r"^Warning: larder-([a-z]+)-[\w-]+(?: \(and (\d+) other)?", said, re.M)
    assert {name for name, _ in named} == {"mounter", "browser"}, said  # pods of one fault are named by the first
    assert sum(1 + int(others or 0) for _, others in named) == 3 * len(cluster.nodes) + 1, said  # the browser mounts a node's socket


def test_prometheus_scrapes_every_program_and_no_alert_is_due(cluster, folder, port):
    cluster.need_own()
    targets = [f"{one['status']['podIP']}:{each['containerPort']}" for one in cluster.home.all("pods") for container in one["spec"]["containers"]
               for each in container.get("ports", []) if each.get("name") == "metrics"]  # Debian's is built without the discovery of pods
    (folder / "prometheus.yaml").write_text(json.dumps({
        "global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [str(ROOT / "charts/larder/files/alerts.yaml")],
        "scrape_configs": [{"job_name": "larder", "static_configs": [{"targets": targets}]}]}))

    def ask(query):
        assert prometheus.poll() is None
        url = f"http://127.0.0.1:{port}/api/v1/query?{urllib.parse.urlencode({'query': query})}"
        with contextlib.suppress(OSError), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=LONG) as answer:
            return {one["metric"].get("program"): int(one["value"][1]) for one in json.load(answer)["data"]["result"]}
        return None

    count = len(cluster.nodes)
    with subprocess.Popen([programs.prometheus(), f"--config.file={folder}/prometheus.yaml", f"--storage.tsdb.path={folder}/data",
                           f"--web.listen-address=127.0.0.1:{port}", "--log.level=warn"], env=cluster.environment) as prometheus:
        try:
            wait_for("all programs", lambda: ask("count by (program) (larder_build_info)"), LONG,
                     lambda found: found == {"larder-master": 3, "larder-operator": 2, "larder-node": count, "larder-csi": count + 1})
            assert ask("min(min_over_time(up[1m]))") == {None: 1}
            assert ask("sum(larder_operator_nodes_live)") == {None: count}
            since = ask("floor(vector(time()))")[None]
            wait_for("the rules to be looked at again", lambda: ask("floor(vector(time()))")[None] > since + 1, LONG)
            wait_for("no alert to be due", lambda: ask("count(ALERTS)"), LONG, lambda found: found == {})
        finally:
            prometheus.kill()


# ---- volumes ----


def test_volumes_of_all_kinds_are_binds_of_few_sessions(cluster, store, space):
    files = {"top": b"top", "parts/one/file": b"one", "parts/two/file": b"two"}
    static = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "static"},
              "spec": {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOncePod"], "storageClassName": "", "mountOptions": ["noexec"],
                       "csi": {"driver": "csi.larder.dev", "volumeHandle": "static", "volumeAttributes": {"dataset": "data", "subPath": "/parts/two/"}}}}

    def asked(name, mode, **spec):
        return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name},
                "spec": {"accessModes": [mode], "resources": {"requests": {"storage": "1Gi"}}, **spec}}

    space.apply(dataset(store, space, files), dataset(store, space, files, "private", access={"mode": "0440"}), static,
                asked("static", "ReadWriteOncePod", volumeName="static", storageClassName=""), asked("one", "ReadWriteOnce", storageClassName="parts"))
    space.wait("datasets", "Ready", "--all")
    stranger = {"securityContext": {"runAsUser": 1000, "runAsGroup": 1000}}
    group = {"securityContext": {**stranger["securityContext"], "fsGroup": 2000}}
    space.apply(pod("whole", claim("data"), cluster.nodes[0]), pod("group", claim("data"), cluster.nodes[0], **group), pod("static", claim("static"), cluster.nodes[0]),
                pod("sub", claim("data"), cluster.nodes[0], {"subPath": "parts/one"}), pod("class", claim("one"), cluster.nodes[0]),
                pod("inline", {"csi": {"driver": "csi.larder.dev", "volumeAttributes": {"dataset": "data"}}}, cluster.nodes[0]),
                pod("member", claim("private"), cluster.nodes[1], **group), pod("stranger", claim("private"), cluster.nodes[1], **stranger))
    named = pod("two", claim("data"), cluster.nodes[0], {"subPathExpr": "parts/$(POD)"})
    named["spec"]["containers"][0]["env"] = [{"name": "POD", "valueFrom": {"fieldRef": {"fieldPath": "metadata.name"}}}]
    space.apply(named)
    space.wait("pods", "Ready", "--all")
    for name, path, content in (("two", "file", "two"), ("whole", "top", "top"), ("group", "top", "top"), ("inline", "top", "top"), ("sub", "file", "one"),
                                ("class", "file", "one"), ("static", "file", "two"), ("member", "top", "top")):
        assert space.sh(name, f"cat /data/{path}") == content, name
    assert "Permission denied" in space.sh("stranger", "cat /data/top", check=False)
    assert "Read-only" in space.sh("whole", "touch /data/new", check=False)
    assert ",noexec" in space.sh("static", "grep ' /data ' /proc/mounts")
    assert len({device for where, device in cluster.mounts(cluster.nodes[0]) if space.name in where}) == 2  # the class has another profile
    space.kubectl("delete", "pods", "--all")
    wait_for("all mounts to go", lambda: cluster.mounts(cluster.nodes[0]) + cluster.mounts(cluster.nodes[1]), LONG, lambda left: not left)
    space.kubectl("delete", "pvc/static", "pv/static", "pvc/one")


def test_a_new_pod_gets_the_new_sync_mode_while_an_old_one_runs(cluster, store, space):
    space.apply(dataset(store, space, {"listed": b"listed"}), pod("old", claim("data"), cluster.nodes[0]))
    space.wait("pod/old")
    space.kubectl("patch", "dataset/data", "--type=merge", '-p{"spec":{"sync":{"mode":"Lookup"}}}')
    space.until("dataset/data", lambda found: found["status"].get("observedGeneration") == found["metadata"]["generation"])
    dataset(store, space, {"unlisted": b"unlisted"})
    space.apply(pod("new", claim("data"), cluster.nodes[0]))
    space.wait("pod/new")
    assert space.sh("new", "cat /data/unlisted") == "unlisted"
    assert space.sh("old", "cat /data/listed") == "listed"


def test_a_claim_that_is_deleted_comes_back_and_anothers_stays(store, space):
    others = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "taken"},
              "spec": {"accessModes": ["ReadWriteOnce"], "storageClassName": "none", "resources": {"requests": {"storage": "1"}}}}
    space.apply(others, dataset(store, space, {"a": b"a"}), dataset(store, space, {"a": b"a"}, "taken"))
    assert "belongs to something else" in space.reason("dataset/taken", "Degraded", "ClaimTaken")["message"]
    assert space.reason("dataset/taken", "Ready", "ClaimTaken")["status"] == "False"
    first = space.until("pvc/data", lambda found: found["status"]["phase"] == "Bound")
    space.kubectl("delete", "pvc/data", "dataset/taken", "--wait=false")
    wait_for("another claim", lambda: space.all("pvc"), LONG, lambda claims: any(
        one["metadata"]["name"] == "data" and one["metadata"]["uid"] != first["metadata"]["uid"] and one["status"]["phase"] == "Bound" for one in claims))
    assert "deletionTimestamp" not in space.get("pvc/taken")["metadata"]


def test_ready_means_that_the_claim_is_usable(store, space):
    limits = {"apiVersion": "v1", "kind": "LimitRange", "metadata": {"name": "claims"},
              "spec": {"limits": [{"type": "PersistentVolumeClaim", "min": {"storage": "2.1Gi"}, "max": {"storage": "100Gi"}}]}}
    space.kubectl("create", "quota", "none", "--hard=persistentvolumeclaims=0")
    space.until("quota/none", lambda found: found["status"].get("used"))
    data, finished = dataset(store, space, {"a": b"a"}), pod("finished", claim("data"), restartPolicy="Never")
    space.apply(data)
    assert "exceeded quota: none" in space.reason("dataset/data", "Ready", "ClaimRejected")["message"]
    finished["spec"]["containers"][0]["command"] = ["cat", "/data/a"]
    space.apply(limits, finished)
    space.kubectl("delete", "quota/none")
    space.until("pod/finished", lambda found: found["status"]["phase"] == "Succeeded")

    space.kubectl("delete", "dataset/data")
    space.apply(data)
    assert space.reason("dataset/data", "Ready", "ClaimTerminating")["message"].endswith("delete these pods: finished")
    space.kubectl("delete", "pod/finished")
    space.wait("dataset/data")


def test_store_changes_and_read_errors_reach_the_tenant(cluster, store, space):
    # With the peer cache, a third node may try the file for the reader, and then reports the failure too.
    space.apply(dataset(store, space, {"a/changed": b"old", "b/denied": b"b"}, volume={"profile": "LargeFiles"},
                        cache={"placement": "Local"}),
                dataset(store, space, {}, "typo"), pod("user", claim("data")), pod("sub", claim("data"), mount={"subPath": "a"}))
    assert f"{space.name}/typo" in space.reason("dataset/typo", "Degraded", "NothingMatches")["message"]
    space.wait("pods", "Ready", "--all")
    store.fault(match=f"{space.name}/data/b/denied", status=403, code="AccessDenied")
    store.put(f"{space.name}/data/a/changed", b"newer")
    for name, path in ("user", "a/changed"), ("sub", "changed"):
        wait_for("the new bytes", lambda name=name, path=path: space.sh(name, f"cat /data/{path}", check=None), LONG, lambda text: text == "newer")
    space.sh("user", "cat /data/b/denied", check=False)
    assert space.told("data", 'cannot read "b/denied"', "HTTP 403")
    space.reason("dataset/data", "Degraded", "ReadFailed")

    store.fault(status=403, code="AccessDenied")
    assert re.search("the sync failed: .*HTTP 403", cluster.kubectl("larder", "sync", f"{space.name}/data", check=False))
    store.heal()
    for version, request in enumerate(["one", 'two: "2"', "one"], 3):
        store.put(f"{space.name}/data/{version}", b"")
        space.kubectl("annotate", "--overwrite", "dataset/data", f"larder.dev/sync-request={request}")
        outcome = space.until("dataset/data", lambda found, request=request: found["status"]["sync"]["request"] == request)["status"]["sync"]
        assert (outcome["result"], outcome["version"]) == ("Complete", version)
    assert space.sh("user", "cat /data/b/denied") == "b"
    space.reason("dataset/data", "Degraded", "Healthy")


def test_mistakes_are_told_to_the_waiting_pod(cluster, store, versity, space, folder, request):
    def wrong(name, keys="keys", **s3):
        return larder("Dataset", name, sources=[{"s3": {"bucket": "bucket", "endpoint": versity.endpoint, **s3}, "secretRef": {"name": keys}}])

    def inline(**attributes):
        return {"csi": {"driver": "csi.larder.dev", "volumeAttributes": attributes}}

    space.apply(wrong("bucket", bucket="bukket"))
    assert "create rolebinding larder-credentials" in space.reason("dataset/bucket", "Ready", "SecretUnavailable")["message"]
    let_secrets_be_read(space)
    (folder / "late").mkdir()
    late = Origin(folder / "late", "--require-auth", ":".join(KEYS), host=HERE, before=ago(3600))
    request.addfinalizer(late.stop)
    for node in cluster.nodes:
        request.addfinalizer(block_egress(cluster, node, 9))
    began = time.monotonic()
    space.apply(secret("keys", *KEYS), secret("key", "nobody", KEYS[1]), secret("secret", KEYS[0], "wrong"), dataset(store, space, {"a": b"a"}),
                wrong("key", "key"), wrong("secret", "secret"), wrong("unmade", "unmade"), wrong("endpoint", endpoint=f"http://{HERE}:1"),
                wrong("blocked", endpoint=f"http://{HERE}:9"), wrong("clock", bucket="skewed", endpoint=late.endpoint))
    expected = {"bucket": ("SourceNotFound", "HTTP 404", "NoSuchBucket", "bukket", "check bucket and endpoint"),
                "key": ("SourceDenied", "HTTP 403", "InvalidAccessKeyId", "s3://bucket/", "the store does not know this access key"),
                "secret": ("SourceDenied", "HTTP 403", "SignatureDoesNotMatch", "s3://bucket/", "the secret key is wrong"),
                "endpoint": ("SourceUnreachable", HERE, "connect"),
                "blocked": ("SourceUnreachable", HERE, "imeout"), "clock": ("SourceDenied", "HTTP 403", "RequestTimeTooSkewed", "skewed", "set this machine's clock"),
                "unmade": ("SecretUnavailable", "Secret", "unmade")}
    space.apply(*(pod(f"of-{name}", claim(name), cluster.nodes[i % 3]) for i, name in enumerate(expected)),
                pod("folder", inline(dataset="data", subPath="none")), pod("typo", inline(dataset="data", subpath="a")),
                pod("nameless", inline(dataset="none")), pod("foreign", inline(dataset="default/first")))
    for name, (_, *words) in expected.items():
        report(space.told(f"of-{name}", *words).split("desc = ")[1])
        within(30, began, f"the pod was told of the {name}")
    assert all(space.told(f"of-{name}", "check its endpoint, and that the larder-node pods can connect to it") for name in ("endpoint", "blocked"))
    for name, (reason, *words) in expected.items():
        if reason == "SourceUnreachable" and not FULL:  # its first listing tries for half a minute
            continue
        assert all(word in space.reason(f"dataset/{name}", "Ready", reason)["message"] for word in words)
        assert space.told(name, *words)
    space.wait("dataset/bucket", "Synced=false")
    space.wait("dataset/data", "Synced")
    assert space.told("folder", "NotFound", 'has no directory "none"')
    assert space.told("typo", "InvalidArgument", 'did you mean "subPath"?')
    assert space.told("nameless", "NotFound", f"there is no dataset {space.name}/none")
    assert space.told("foreign", "a dataset of its pod's namespace")
    assert {one["status"]["phase"] for one in space.all("pods")} == {"Pending"}
    space.kubectl("delete", "pods,datasets", "--all", "--wait=false")


def test_one_node_without_a_way_to_the_store_tells_its_pods_and_serves_what_it_has(cluster, store, space, request):
    node, other = cluster.nodes[2], cluster.nodes[0]
    space.apply(dataset(store, space, {"warm": b"warm", "far/cold": b"cold"}), larder("DataLoad", "warm", dataset="data", paths=["warm"],
                                                                                     nodeSelector={"kubernetes.io/hostname": node}))
    space.wait("dataload/warm", "Complete")
    unblock = block_egress(cluster, node, store.port)
    request.addfinalizer(unblock)
    began = time.monotonic()
    space.apply(pod("cut", claim("data"), node), pod("well", claim("data"), other))
    report(space.told("cut", f"only what node {node} has cached", "cannot reach the store", "that the larder-node pods can connect to it"))
    within(30, began, "the pod was told that its node alone is cut off")
    space.wait("dataset/data", "Degraded")
    assert space.reason("dataset/data", "Degraded", "SourceUnreachable")["message"].startswith(f"node {node}: ")
    space.wait("pods", "Ready", "--all")
    assert (space.sh("cut", "cat /data/warm"), space.sh("well", "cat /data/far/cold")) == ("warm", "cold")
    unblock()
    space.reason("dataset/data", "Degraded", "Healthy")
    assert space.sh("cut", "cat /data/far/cold") == "cold"
    assert not [message for message in space.events("well") if "cannot reach the store" in message]


def test_another_namespace_reads_by_a_grant_alone(cluster, store, space):
    guest = cluster.space("guest")
    stolen = {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "stolen"},
              "spec": {"capacity": {"storage": "1"}, "accessModes": ["ReadOnlyMany"],
                       "csi": {"driver": "csi.larder.dev", "volumeHandle": "stolen", "volumeAttributes": {"dataset": f"{space.name}/data"}}}}
    its_claim = {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "stolen"},
                 "spec": {"accessModes": ["ReadOnlyMany"], "storageClassName": "", "volumeName": "stolen", "resources": {"requests": {"storage": "1"}}}}
    space.apply(dataset(store, space, {"a": b"granted"}),
                larder("DatasetGrant", "grant", dataset="data", to=[{"namespace": "guest", "serviceAccounts": ["trusted"]}], volume={"name": "theirs"}))
    guest.apply(stolen, its_claim, {"apiVersion": "v1", "kind": "ServiceAccount", "metadata": {"name": "trusted"}})
    command = "kubectl label namespace guest larder.dev/accept-claims="
    assert space.reason("datasetgrant/grant", "Ready", "ClaimNotAccepted")["message"].endswith(command)
    assert [one["metadata"]["name"] for one in guest.all("pvc")] == ["stolen"]
    assert "theirs" not in [one["spec"].get("claimRef", {}).get("name") for one in guest.all("pv")]
    cluster.kubectl(*command.split()[1:])
    space.wait("datasetgrant/grant")
    guest.apply(pod("trusted", claim("theirs"), serviceAccountName="trusted"), pod("other", claim("stolen")))
    guest.wait("pod/trusted")
    assert guest.told("other", "PermissionDenied", "guest/default may not read", "DatasetGrant")
    space.kubectl("delete", "datasetgrant/grant", "--wait=false")
    assert space.reason("datasetgrant/grant", "InUse", "PodsRemain")["message"].endswith(": guest/trusted")
    space.reason("datasetgrant/grant", "Ready", "Revoked")
    guest.apply(pod("late", claim("theirs"), serviceAccountName="trusted"))
    assert guest.told("late", "PermissionDenied")
    assert guest.sh("trusted", "cat /data/a") == "granted"
    guest.kubectl("delete", "pods", "--all")
    space.kubectl("wait", "--for=delete", "datasetgrant/grant", f"--timeout={LONG}s")
    wait_for("its claim to go", lambda: [one["metadata"]["name"] for one in guest.all("pvc")], LONG, lambda names: names == ["stolen"])
    guest.kubectl("delete", "pvc/stolen", "pv/stolen")


def test_a_dataset_in_use_names_its_pods_and_then_leaves_nothing(cluster, store, space):
    space.apply(dataset(store, space, {"a": b"a" * 9000, "cold": b"cold"}), pod("user", claim("data"), cluster.nodes[2]))
    space.wait("pod/user")
    space.sh("user", "cat /data/a")
    space.kubectl("delete", "dataset/data", "--wait=false")
    space.wait("dataset/data", "InUse")
    assert space.reason("dataset/data", "InUse", "PodsRemain")["message"].endswith(f": {space.name}/user")
    assert space.sh("user", "cat /data/cold") == "cold"
    space.kubectl("delete", "pod/user")
    space.kubectl("wait", "--for=delete", "dataset/data", f"--timeout={LONG}s")
    wait_for("volume, claim and label to go", lambda: space.kubectl("get", "pv,pvc,nodes", "-o", "json"), LONG, lambda text: space.name not in text)
    node = cluster.own("node", cluster.nodes[2])[0]["metadata"]["name"]
    wait_for("the node to forget it", lambda: cluster.home.kubectl("exec", node, "--", "larder", "status"), LONG, lambda text: space.name not in text)


# ---- loads and evictions ----


def test_pods_land_where_a_load_has_put_the_data(cluster, store, space):
    files = {f"{folder}/{n}": random_bytes(1 << 20, n) for folder in ("train", "val") for n in range(4)}
    space.apply(dataset(store, space, files, cache={"placement": "Local"}), larder("DataLoad", "train", dataset="data", paths=["train/**"]))
    space.wait("dataload/train", "Complete")
    status = space.get("dataload/train")["status"]
    assert [status[name] for name in ("objects", "objectsDone", "bytes", "bytesDone", "percent")] == [4, 4, 4 << 20, 4 << 20, 100]
    assert re.search(r"train +data +True +100 ", space.kubectl("get", "dataloads"))
    (home,) = [one["metadata"]["name"] for one in wait_for("a label", lambda: space.all("nodes", f"-l{space.name}.home.larder.dev/data"), LONG)]
    assert [node for node in cluster.nodes if cached(cluster, node, f"{space.name}/data")] == [home]
    space.apply(*(pod(f"reader-{n}", claim("data")) for n in range(3)))
    space.wait("pods", "Ready", "--all")
    assert {one["spec"]["nodeName"] for one in space.all("pods")} == {home}
    assert f"{space.name}.home.larder.dev/data" in json.dumps(space.get("pod/reader-0")["spec"]["affinity"])
    space.sh("reader-0", "cat /data/train/* >/dev/null")
    status = space.until("dataset/data", lambda found: found["status"]["bytesFrom"]["local"] >= 4 << 20)["status"]
    assert status["cachedPercent"] >= 50 and status["bytesFrom"]["source"] >= 4 << 20
    space.kubectl("delete", "pods", "--all")

    space.apply(larder("DataLoad", "all", dataset="data", nodeSelector={"kubernetes.io/os": "linux"}))
    space.wait("dataload/all", "Complete")
    assert space.get("dataload/all")["status"]["bytesDone"] == len(cluster.nodes) * (8 << 20)
    space.apply(larder("DataEvict", "val", dataset="data", list=["/val"], ttlAfterFinished="1h"))
    space.wait("dataevict/val", "Complete")
    assert space.get("dataevict/val")["status"]["freed"] == f"{4 * len(cluster.nodes)}Mi"
    assert [cached(cluster, node, f"{space.name}/data") >> 20 for node in cluster.nodes] == [4] * len(cluster.nodes)
    space.apply(larder("DataEvict", "val", dataset="data", list=["/val"], ttlAfterFinished="1s"))
    space.kubectl("wait", "--for=delete", "dataevict/val", f"--timeout={LONG}s")


def test_loads_that_fail_or_wait_say_why(cluster, store, space):
    space.apply(dataset(store, space, {"good": b"good", "bad": b"bad"}), dataset(store, space, {"a": b"a"}, "ahead", preload={}))
    space.wait("dataset/data")
    store.fault(match=f"{space.name}/data/bad", status=403, code="AccessDenied")
    space.apply(larder("DataLoad", "once", dataset="data", backoffLimit=0), larder("DataLoad", "twice", dataset="data"),
                larder("DataLoad", "nothing", dataset="data", paths=["none/*"]), larder("DataLoad", "early", dataset="later"),
                larder("DataLoad", "nowhere", dataset="data", nodeSelector={"gpu": "yes"}), larder("DataLoad", "held", dataset="data", suspend=True),
                larder("DataLoad", "never", dataset="data", schedule="0 25 * * *"), larder("DataLoad", "yearly", dataset="data", schedule="@yearly"))
    space.wait("dataload/once", "Failed")
    (failure,) = space.get("dataload/once")["status"]["failures"]
    assert (failure["path"], failure["key"].split("/")[-1], failure["httpStatus"], failure["node"] in cluster.nodes) == ("bad", "bad", 403, True)
    assert "HTTP 403" in space.reason("dataload/twice", "Complete", "BackOff")["message"]
    store.heal()
    for name, reason in (("nothing", "NothingMatches"), ("early", "DatasetNotReady"), ("nowhere", "NoNodes"), ("held", "Suspended"),
                         ("yearly", "Scheduled")):
        space.reason(f"dataload/{name}", "Complete", reason)
    assert space.get("dataload/yearly")["status"]["nextScheduleTime"].endswith("-01-01T00:00:00Z")
    assert "the hour must be" in space.reason("dataload/never", "Failed", "Invalid")["message"]
    space.kubectl("patch", "dataload/yearly", "--subresource=status", "--type=merge", "-p", '{"status": {"nextScheduleTime": "2020-01-01T00:00:00Z"}}')
    space.apply(larder("DataLoad", "held", dataset="data"), dataset(store, space, {"a": b"a"}, "later"))
    space.wait("dataload/twice", "Complete", "dataload/held", "dataload/early", "dataload/yearly")
    assert space.get("dataload/twice")["status"]["attempts"] >= 2
    space.wait("dataset/ahead", "Warm")
    assert condition(space.get("dataset/ahead"), "Warm")["reason"] == "Done"


def test_the_plugin_loads_lists_and_examines(cluster, store, space):
    files = {"train/a": b"a" * 4096, "val/b": b"b"}
    space.apply(dataset(store, space, files, cache={"placement": "Local"}), dataset(store, space, files, "spread"))
    space.wait("dataset/data", "Ready", "dataset/spread")

    def plugin(*words, **more):
        return cluster.kubectl("larder", *words, "-n", space.name, **more)

    assert plugin("load", "data", "train") == "1 file, 4.0 KiB cached\n"
    wait_for("a label", lambda: space.all("nodes", f"-l{space.name}.home.larder.dev/data"), LONG)
    assert re.fullmatch(r"-\S+ +4,096 .* 100% a\n", plugin("ls", "-l", "data", "train"))  # only its home has it
    assert plugin("load", "spread", "train") == "1 file, 4.0 KiB cached\n"
    for node in cluster.nodes:
        assert re.fullmatch(r" +4.0 KiB 100%  a  on \S+ \(100%\)\n", plugin("where", "spread", "train", "--node", node))
    space.kubectl("create", "rolebinding", "ann", "--clusterrole=view", "--user=ann")
    assert "ls needs the edit role" in plugin("ls", "data", "--as=ann", check=False)
    findings = json.loads(plugin("doctor", "-o", "json"))
    assert {one["finding"] for one in findings if one["check"] not in ("machines", "sizes")} == {"ok"}, findings
    assert {node for one in findings if one["check"] == "machines" for node in one["of"]} == set(cluster.nodes)


def test_a_quota_holds_and_a_wrong_spec_is_refused(cluster, store, space):
    quota = larder("CacheQuota", "small", namespaces=[space.name], limit=f"{16 * len(cluster.nodes)}Mi")
    space.apply(quota, dataset(store, space, {str(n): random_bytes(2 << 20, n) for n in range(24)}, cache={"placement": "Local"}),
                pod("flood", claim("data"), cluster.nodes[1]))
    space.wait("cachequota/small", "Ready", "pod/flood")
    space.apply(larder("CacheQuota", "second", namespaces=[space.name], floor="1Mi"))
    assert "small" in space.reason("cachequota/second", "Ready", "Invalid")["message"]
    space.sh("flood", "cat /data/* >/dev/null")
    wait_for("the node's share", lambda: cached(cluster, cluster.nodes[1], f"{space.name}/data"), LONG, lambda size: 0 < size <= 16 << 20)
    space.until("cachequota/small", lambda found: 0 < found["status"]["usedBytes"] <= 16 << 20)
    space.kubectl("delete", "cachequotas", "--all")
    both = larder("Dataset", "both", sources=[{"s3": {"bucket": "bucket"}, "file": {"path": "/a"}}])
    assert "exactly one store" in space.kubectl("apply", "-f", "-", text=json.dumps(both), check=False)
    space.apply(dataset(store, space, {}, version=7))
    assert space.reason("dataset/data", "Ready", "VersionMissing")["message"] == "version 7 is not retained; the latest is 1"


def test_a_flood_takes_neither_a_floor_nor_what_is_pinned_and_a_ttl_evicts(cluster, store, space):
    node, flooder = cluster.nodes[0], cluster.space("flooder")
    # Against a scan of less than five tiers the policy defends what has no promise, too.
    sets = {"floored": (space, 12, {}), "pinned": (flooder, 8, {"pin": True}), "plain": (flooder, 8, {}), "flood": (flooder, 512, {}),
            "brief": (flooder, 2, {"ttl": "3s"})}
    space.apply(larder("CacheQuota", "floor", namespaces=[space.name], floor=f"{16 * len(cluster.nodes)}Mi"))
    for name, (where, count, cache) in sets.items():
        files = {str(n): random_bytes(1 << 20, n) for n in range(count)}
        where.apply(dataset(store, where, files, name, cache={"tiers": ["DRAM"], "placement": "Local", **cache}), pod(name, claim(name), node))
    space.wait("cachequota/floor", "Ready", "pod/floored")
    flooder.wait("pods", "Ready", "--all")

    def mebibytes(name):
        return cached(cluster, node, f"{sets[name][0].name}/{name}") >> 20

    for name, (where, _, _) in sets.items():
        where.sh(name, "cat /data/* >/dev/null")
    wait_for("the time to live to end", lambda: mebibytes("brief"), LONG, lambda size: size == 0)
    assert flooder.until("dataset/brief", lambda found: found["status"]["bytesFrom"]["source"] >= 2 << 20)
    assert [mebibytes(name) for name in ("floored", "pinned")] == [12, 8]
    assert mebibytes("plain") < 4 and mebibytes("flood") > 16
    space.kubectl("delete", "cachequota/floor")
    flooder.kubectl("delete", "pods,datasets", "--all", "--wait=false")


# ---- who may do what ----


def test_a_secret_is_rotated_and_stands_nowhere_else(cluster, versity, space):
    canaries = [f"canary-{SEED}-{n}-of-a-secret" for n in range(2)]

    def admin(*words):
        subprocess.run([programs.versitygw(), "admin", "-a", KEYS[0], "-s", KEYS[1], "-er", versity.endpoint, *words], env=cluster.environment,
                       check=True, capture_output=True)

    versity.client.create_bucket(Bucket="rotated")
    versity.client.put_object(Bucket="rotated", Key="old", Body=b"old")
    for n in range(1000, 5000):
        (versity.folder / f"rotated/cold-{n}").write_text(str(n))
    numbers = itertools.count(4999, -1)  # backwards, for what follows a file is fetched ahead

    def reader_of_a_cold_file():
        """As the store has noted it. A read that fails ends the test."""
        n = next(numbers)
        assert space.sh("reader", f"cat /data/cold-{n}") == str(n)
        line = wait_for("its request", lambda: re.search(rf" (user\d) .*/rotated/cold-{n} ", (versity.folder.parent / "access.log").read_text()), LONG)
        return line[1]

    for n, canary in enumerate(canaries):
        admin("create-user", "-a", f"user{n}", "-s", canary, "-r", "admin")
    let_secrets_be_read(space)
    source = {"s3": {"bucket": "rotated", "endpoint": versity.endpoint}, "secretRef": {"name": "keys"}}
    space.apply(secret("keys", "user0", canaries[0]), larder("Dataset", "data", sources=[source]), pod("reader", claim("data"), cluster.nodes[0]))
    space.wait("pod/reader")
    assert space.sh("reader", "cat /data/old") == "old"
    assert reader_of_a_cold_file() == "user0"
    began = time.monotonic()
    space.apply(secret("keys", "user1", canaries[1]))
    wait_for("the new keys", reader_of_a_cold_file, LONG, lambda user: user == "user1")
    within(30, began, "new keys were used")
    admin("delete-user", "-a", "user0")
    versity.client.delete_object(Bucket="rotated", Key="old")  # it can only come from the cache
    assert [reader_of_a_cold_file() for _ in range(3)] == ["user1"] * 3
    assert space.sh("reader", "cat /data/old") == "old"
    assert "canary-" not in cluster.kubectl("get", "larder,events", "-A", "-o", "json")
    if not IS_OWN:
        return
    for pid in [pid for name in ("master", "operator", "node", "csi") for one in cluster.own(name) for pid in cluster.pids(one)]:
        assert re.search(r"^Max core file size +0 +0 ", pathlib.Path(f"/proc/{pid}/limits").read_text(encoding="utf-8"), re.M)
    places = [path for pattern in ("var/log/pods", "mnt", "var/lib/larder/kubernetes") for path in cluster.run.glob(f"nodes/*/{pattern}")]
    operator = wait_for("the operator that has a certificate", lambda: leader(cluster, "operator"), LONG)
    (masters,) = [word for word in operator["spec"]["containers"][0]["args"] if word.startswith("--masters=")]
    cluster.home.kubectl("exec", operator["metadata"]["name"], "--", "larder", "master", "snapshot", masters)

    def files_with(pattern):
        found = subprocess.run(["grep", "-rlaE", pattern, *places], capture_output=True, text=True, check=False)
        return found.returncode, found.stdout.split()

    assert {"log", "snapshots"} <= {pathlib.Path(path).parent.name for path in files_with("rotated")[1]}  # so it is there that grep looks
    assert files_with("canary-|eyJhbGci") == (1, []) and len(places) == 3 * len(cluster.nodes)


def test_accounts_have_the_rights_that_are_written_down(cluster):
    def rights(account):
        table = cluster.home.kubectl("auth", "can-i", "--list", "--no-headers", f"--as=system:serviceaccount:larder:{account}")
        rows = [line.rstrip("] ").rpartition("[") for line in table.splitlines()]  # the order of verbs depends on that of bindings
        return {f"{' '.join(what.split())} [{' '.join(sorted(set(verbs.split())))}]" for what, _, verbs in rows}

    everybody = rights("default")
    told = [f"{name}: {right}" for name in ("browser", "master", "operator", "node", "csi", "mounter") for right in sorted(rights(f"larder-{name}") - everybody)]
    assert told == (ROOT / "e2e/k8s/rights.txt").read_text().splitlines()[1:], "\n".join(told)


def test_no_pod_but_the_mounter_has_a_capability(cluster):
    cluster.need_own()
    for name in "browser", "master", "operator", "node", "csi":
        pids = [pid for one in cluster.own(name) for pid in cluster.pids(one)]
        assert pids
        for pid in pids:
            status = dict(line.split(":\t", 1) for line in pathlib.Path(f"/proc/{pid}/status").read_text(encoding="utf-8").splitlines() if ":\t" in line)
            assert {int(status[kind], 16) for kind in ("CapEff", "CapPrm", "CapBnd")} == {0}, name
            assert (status["Uid"].split()[0], status["NoNewPrivs"], status["Seccomp"]) == ("65532", "1", "2"), name


# ---- failures and upgrades ----


@contextlib.contextmanager
def held(cluster, store, space, node):
    """A pod whose volume is read all the time, through an open map among others. Afterwards the dictionary says how that went."""
    cluster.need_own()
    files = {name: random.Random(name).randbytes(1 << 20) for name in ["held", *map(str, range(20))]}
    space.apply(dataset(store, space, files, volume={"profile": "LargeFiles"}), pod("holder", claim("data"), node))
    space.wait("pod/holder")
    (pid,) = cluster.pids(space.get("pod/holder"))
    result = {}
    with subprocess.Popen([sys.executable, ROOT / "e2e/support/holder.py", pathlib.Path("/proc", str(pid), "root", "data")], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as reader:
        try:
            assert reader.stdout.readline() == "reading\n"
            yield result
            result.update(json.loads(reader.communicate(timeout=LONG)[0]))
        finally:
            reader.kill()
    assert not result["errors"] and result["rounds"] > len(files)
    assert cluster.pids(space.get("pod/holder")) == [pid]


def next_chart(folder):
    """One that follows this one: of a higher version, and with a CRD that has changed."""
    shutil.copytree(ROOT / "charts/larder", folder / "larder")
    for path, old, new in ("Chart.yaml", r"(?m)^version: .*", "version: 99.0.0"), ("files/crds/datasets.yaml", "Maximum bytes to cache", "Of the next chart"):
        text, count = re.subn(old, new, (folder / "larder" / path).read_text())
        assert count == 1
        (folder / "larder" / path).write_text(text)
    return folder / "larder"


def test_everything_is_upgraded_under_a_reader_and_rolled_back(cluster, store, space, folder):
    def is_next():
        return "Of the next chart" in cluster.kubectl("get", "crd/datasets.larder.dev", "-o", "json")

    before = {one["metadata"]["uid"] for one in cluster.home.all("pods")}
    with held(cluster, store, space, cluster.nodes[0]) as result:
        cluster.command("helm", "upgrade", "larder", next_chart(folder), "-n", "larder", "--reuse-values", "--set", "log.format=json,node.without={passthrough}")
        cluster.settle()
        for node in cluster.nodes if FULL else cluster.nodes[:1]:
            cluster.home.kubectl("delete", "pod", cluster.own("mounter", node)[0]["metadata"]["name"])
            cluster.settle()
        began = time.monotonic()
        space.apply(dataset(store, space, {"a": b"a"}, "slow", volume={"profile": "LargeFiles"}), pod("slow", claim("slow"), cluster.nodes[1]),
                    pod("after", claim("data"), cluster.nodes[0]))
        report(space.told("slow", f"node {cluster.nodes[1]} mounts {space.name}/slow without FUSE passthrough", "Linux 6.9", "node.without"))
        within(30, began, "the pod was told of passthrough")
        space.wait("pod/after")
        stayed = [one["metadata"]["name"] for one in cluster.home.all("pods")
                  if one["metadata"]["uid"] in before and "deletionTimestamp" not in one["metadata"]]
        assert not stayed
        assert is_next()
        space.until(f"cachenode/{cluster.nodes[0]}", lambda found: "passthrough" in found["status"]["without"])
        cluster.command("helm", "rollback", "larder", "-n", "larder")
        cluster.settle()
    report(f"upgraded and rolled back under a reader: {result}")
    assert result["longest"] <= 10 or not FULL
    assert len({device for _, device in cluster.mounts(cluster.nodes[0])}) == 1
    assert not is_next()
    space.until(f"cachenode/{cluster.nodes[0]}", lambda found: "passthrough" not in found["status"].get("without", []))


def kill(cluster, pods):
    for pid in [pid for one in pods for pid in cluster.pids(one)]:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)


def leader(cluster, name):
    """The pod of a master or operator that says so; None: none does."""
    for one in cluster.own(name):
        page = cluster.kubectl("get", "--raw", f"/api/v1/namespaces/larder/pods/{one['metadata']['name']}:7079/proxy/metrics")
        if re.search(rf"^larder_{name}_is_leader\S* 1$", page, re.M):
            return one
    return None


def test_pods_read_on_whatever_is_restarted(cluster, store, space):
    rng = random.Random(SEED)
    report(f"seed {SEED}")
    with held(cluster, store, space, cluster.nodes[1]) as result:
        for program in "containerd", "kubelet":
            cluster.script("node", "stop", cluster.nodes[1], program)
            cluster.script("node", "start", cluster.nodes[1], program)
        until, kills = time.monotonic() + 600 * FULL, 0
        while kills < 2 or time.monotonic() < until:
            name = ("master", "operator")[kills % 2]
            victim = wait_for("one that leads", lambda name=name: leader(cluster, name), LONG) if kills < 2 else rng.choice(cluster.own(name))
            kill(cluster, [victim])
            cluster.home.kubectl("delete", "pod", victim["metadata"]["name"])  # else the kubelet waits ever longer
            cluster.settle()
            kills += 1
        space.apply(dataset(store, space, {"a": b"after"}, "after"), pod("after", claim("after"), cluster.nodes[1]))
        space.wait("pod/after")
        assert space.sh("after", "cat /data/a") == "after"
    report(f"kubelet, containerd and {kills} masters and operators were killed under a reader: {result}")
    space.kubectl("delete", "pods", "--all")
    wait_for("all mounts to go", lambda: cluster.mounts(cluster.nodes[1]), LONG, lambda left: not left)


def test_a_mount_that_has_lost_all_its_holders_is_made_anew(cluster, store, space):
    """A container keeps what it was started with: the next one of that pod reads."""
    cluster.need_own()
    follows = pod("follows", claim("data"), cluster.nodes[2])
    space.apply(dataset(store, space, {"a": b"again"}, volume={"profile": "LargeFiles"}), follows, pod("second", claim("data"), cluster.nodes[2]))
    space.wait("pods", "Ready", "--all")
    holders = [one for name in ("mounter", "node", "csi") for one in cluster.own(name, cluster.nodes[2])]
    for pid in [pid for one in holders for pid in cluster.pids(one)]:
        os.kill(pid, signal.SIGSTOP)
    kill(cluster, holders)
    assert "not connected" in wait_for("the mount to die", lambda: space.sh("follows", "cat /data/a", check=None), LONG, lambda text: text != "again")

    dead = {device for _, device in cluster.mounts(cluster.nodes[2])}

    def alive():
        space.kubectl("annotate", "pods", "--all", "--overwrite", f"look={time.time()}")  # else the kubelet looks once a minute
        return [device not in dead for _, device in cluster.mounts(cluster.nodes[2])]

    wait_for("the session and its bind to be made anew", alive, LONG, lambda each: each == [True, True, True])

    def named_by_doctor():
        findings = json.loads(cluster.kubectl("larder", "doctor", "-n", space.name, "-o", "json", check=False))
        return sorted(name.split("/")[1] for one in findings if one["check"] == "mounts" for name in one["of"])

    assert all(space.told(name, "was lost", "restart this pod") for name in ("follows", "second"))
    assert named_by_doctor() == ["follows", "second"]
    kill(cluster, [space.get("pod/follows")])
    wait_for("its next container", lambda: space.sh("follows", "cat /data/a", check=None), LONG, lambda text: text == "again")
    wait_for("doctor to name only the other pod", named_by_doctor, LONG, lambda names: names == ["second"])
    space.kubectl("delete", "pods", "--all")
    wait_for("all mounts to go", lambda: cluster.mounts(cluster.nodes[2]), LONG, lambda left: not left)


def test_a_node_is_drained_and_one_without_the_driver_says_so(cluster, store, space):
    masters = [one["spec"]["nodeName"] for one in cluster.own("master")]
    node = min(cluster.nodes[1:], key=masters.count)  # their budget lets one go
    with held(cluster, store, space, cluster.nodes[0]) as result:
        space.apply(pod("evicted", claim("data"), node))
        space.wait("pod/evicted")
        cluster.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", "--force", f"--timeout={LONG}s")
        wait_for("its mounts to go", lambda: cluster.mounts(node), LONG, lambda left: not left)
        cluster.kubectl("label", "node", node, f"{HAS_LARDER}-")
        wait_for("its pods to go", lambda: [one for name in ("csi", "node", "mounter") for one in cluster.own(name, node)], LONG, lambda left: not left)
        cluster.kubectl("uncordon", node)
        began = time.monotonic()
        space.apply(pod("early", claim("data"), node))
        report(space.told("early", f"driver does not run on node {node}", "kubectl -n larder get pods", "node.nodeSelector"))
        within(30, began, "the pod was told of the driver")
        cluster.kubectl("label", "node", node, f"{HAS_LARDER}=yes")
        space.wait("pod/early")
        assert space.sh("early", "sha256sum </data/held").split()[0] == hashlib.sha256(random.Random("held").randbytes(1 << 20)).hexdigest()
    report(f"a node was drained under a reader: {result}")
    cluster.settle()


def test_a_load_outlives_its_node_and_the_node_comes_back(cluster, store, space, folder, request):
    cluster.need_own()
    (folder / "many").mkdir()
    many = Origin(folder / "many", "--synthetic", f"many/file:1Kx{MANY}", host=HERE)
    request.addfinalizer(many.stop)
    source = {"s3": {"bucket": "many", "endpoint": many.endpoint}, "anonymous": True}
    space.apply(larder("Dataset", "many", sources=[source]))
    (home,) = [one["metadata"]["name"] for one in wait_for("a label", lambda: space.all("nodes", f"-l{space.name}.home.larder.dev/many"), LONG)]
    space.apply(dataset(store, space, {"a": b"back"}), pod("there", claim("data"), home))
    space.wait("pod/there")
    first = space.get("pod/there")["status"]["containerStatuses"][0]["containerID"]
    seen, listed = [], many.stats()["bytes"]

    def percent(found):
        seen.append(found.get("status", {}))
        return seen[-1].get("percent", 0)

    with held(cluster, store, cluster.space("beside"), next(node for node in cluster.nodes if node != home)) as result:
        space.apply(larder("DataLoad", "all", dataset="many", bandwidth=MANY * 1024 // (60 if FULL else 25)))
        space.until("dataload/all", lambda found: percent(found) >= (45 if FULL else 20))
        assert seen[-1]["bytesPerSecond"] > 0 and seen[-1]["remaining"]
        cluster.script("node", "off", home)
        sent = many.stats()["bytes"] - listed
        status = space.until("dataload/all", lambda found: percent(found) == 100)["status"]
        space.reason(f"cachenode/{home}", "Ready", "Lost")
        cluster.script("node", "on", home)
        space.until("pod/there", lambda found: found["status"]["containerStatuses"][0].get("containerID") != first
                    and found["status"]["containerStatuses"][0]["ready"])
    report(f"the node of a load of {MANY} objects went off at {sent * 100 // (MANY * 1024)} %, and came back, beside a reader: {result}")
    assert sent < MANY * 1024
    percents = [one.get("percent", 0) for one in seen]
    assert percents == sorted(percents)
    assert [status[name] for name in ("objects", "objectsDone", "bytes", "bytesDone")] == [MANY, MANY, MANY * 1024, MANY * 1024]
    assert space.sh("there", "cat /data/a") == "back"
    space.wait(f"cachenode/{home}")
    space.kubectl("delete", "dataset/many", "--wait=false")
    cluster.settle()


# ---- the end ----


def test_nothing_was_refused_and_the_end_leaves_nothing(cluster, store, space):
    refused = {(one["user"]["username"], one["verb"], one["requestURI"]) for one in (cluster.requests() if IS_OWN else [])
               if one["responseStatus"]["code"] == 403 and ":larder:" in one["user"]["username"] and "/secrets/" not in one["requestURI"]}
    by_a_quota = "/namespaces/ready-means-that-the/persistentvolumeclaims/data?"  # which that test sets up
    assert not [one for one in refused if by_a_quota not in one[2]]
    space.apply(dataset(store, space, {"a": b"a"}), pod("user", claim("data")))
    space.wait("pod/user")
    said = cluster.command("helm", "uninstall", "larder", "-n", "larder", check=False)
    assert f"{space.name}/data is mounted by {space.name}/user" in said + cluster.home.kubectl("logs", "job/larder-uninstall")
    assert space.sh("user", "cat /data/a") == "a"
    space.kubectl("delete", "pod/user")
    cluster.command("helm", "uninstall", "larder", "-n", "larder", "--wait")

    def left():
        kinds = ("pods,pvc,daemonsets,jobs,secrets,configmaps,leases,serviceaccounts,services,roles,rolebindings,pdb,networkpolicies,crds,csidrivers,"
                 "clusterroles,clusterrolebindings,storageclasses,mutatingadmissionpolicies,mutatingadmissionpolicybindings")
        names = [name for name in cluster.home.kubectl("get", kinds, "-o", "name").split() if "larder" in name]
        names += re.findall(r"\S*larder\.dev\S*", cluster.kubectl("get", "nodes,csinodes,pv,pvc", "-A", "-o", "jsonpath={..labels} {..drivers} {..csi}"))
        names += [label for label in cluster.home.get("namespace/larder")["metadata"]["labels"] if "pod-security" in label]
        for node in cluster.nodes:  # what goes while find looks at it is an error, whose words count as a name
            names += re.findall(r".* - \S+ larder.*", cluster.inside(node, "cat", "/proc/1/mountinfo")) + cluster.mounts(node)
            names += cluster.inside(node, "find", "/var/lib/kubelet", "-type", "s", "-name", "*larder*", check=None).split()
            names += cluster.inside(node, "find", "/var/lib/larder", "/run/larder", "-mindepth", "2", check=None).split()
        return names

    wait_for("all of Larder to go", left, LONG, lambda names: not names)
