"""Two tenants of one StorageClass, and protections that must not fail silently (make test SUITE=cluster)."""

import base64
import contextlib
import http.server
import json
import ssl
import subprocess
import threading
import time
import types
import urllib.error
import urllib.request

import boto3
import botocore.config
import botocore.exceptions
import pytest

from fake_hub import FakeHub, client_environment
from harness import free_port, own_folder
from installed import HERE, LONG, REGISTRY, claim, condition, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from csi_calls import Kubelet
from test_claims_and_jobs import read_only, refusal
from test_smoke import s3_secret
from volumes import SCRATCH, Minio, binding, pvc, start

pytestmark = pytest.mark.cluster
OWN = {"subPath": "${pv.name}", "onDelete": "delete", "enforceSize": True}
CLASSES = {"homes": {"dataset": "platform/homes", **OWN}, "local-homes": {"dataset": "homes", **OWN}, "own": {"datasetSpec": SCRATCH},
           "root": {"dataset": "platform/homes"}, "by-name": {"dataset": "platform/homes", "subPath": "${pvc.name}", "shared": True},
           "scratch": {"dataset": "pool/scratch", **OWN}, "layered": {"dataset": "data", "overlay": "128Mi", "overlayMedium": "Disk"}}
VALUES = {"csi": {"provisionerImage": f"{REGISTRY}/csi-provisioner:1", "storageClasses": CLASSES},
          "s3": {"enabled": True, "plaintext": True},
          "node": {"disks": [{"path": "/var/lib/larder/cache", "size": "512Mi"}], "maxUnavailable": "100%"},
          "master": {"replicas": 1}, "operator": {"replicas": 1}}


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


def doctor(cluster):
    """By check: the findings that are not ok."""
    said = cluster.kubectl("larder", "doctor", "-A", "--node=n1", "-ojson", check=None)
    return {one["check"]: (one["finding"], one["detail"]) for one in json.loads(said) if one["finding"] != "ok" and one["check"] != "sizes"}


def grant(dataset, scope, *spaces):
    return larder("DatasetGrant", dataset, dataset=dataset, access="ReadWrite", scope=scope, to=[{"namespace": one.name} for one in spaces])


@contextlib.contextmanager
def webhook(cluster, folder, patch):
    """Applies the JSON patch @patch, as it is at the time, to each new drain guard, and refuses volumes' Datasets."""
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            review = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
            request = review.pop("request")
            verdict = {"allowed": True, "patchType": "JSONPatch", "patch": base64.b64encode(json.dumps(patch).encode()).decode()}
            if request["kind"]["kind"] != "Pod":
                verdict = {"allowed": False, "status": {"code": 422, "message": "a cost center is required"}}
            self.send_response(200)
            self.end_headers()
            self.wfile.write(json.dumps(review | {"response": {"uid": request["uid"], **verdict}}).encode())

    cluster.command(*f"openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=hook -addext subjectAltName=IP:{HERE}".split(),
                    "-keyout", folder / "key", "-out", folder / "crt")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(folder / "crt", folder / "key")
    with http.server.ThreadingHTTPServer((HERE, 0), Handler) as server:
        server.socket = tls.wrap_socket(server.socket, server_side=True)
        threading.Thread(target=server.serve_forever, daemon=True).start()
        hook = {"name": "inject.example.com", "admissionReviewVersions": ["v1"], "sideEffects": "None",
                "clientConfig": {"url": f"https://{HERE}:{server.server_port}/",
                                 "caBundle": base64.b64encode((folder / "crt").read_bytes()).decode()},
                "matchConditions": [{"name": "operator", "expression": "request.userInfo.username.endsWith(':larder-operator')"}],
                "rules": [{"apiGroups": ["*"], "apiVersions": ["*"], "operations": ["CREATE"], "resources": ["pods", "datasets"]}]}
        cluster.home.apply({"apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration",
                            "metadata": {"name": "inject"}, "webhooks": [hook]})
        try:
            yield
        finally:
            cluster.kubectl("delete", "mutatingwebhookconfiguration/inject")
            server.shutdown()


def test_guards_pass_webhooks_and_refusals_are_reported(cluster, folder):
    space = cluster.space("guarded")
    token = {"name": "token", "projected": {"sources": [{"serviceAccountToken": {"audience": "sts.amazonaws.com", "path": "token"}}]}}
    volumes = [token, {"name": "socket", "emptyDir": {}}, {"name": "host", "hostPath": {"path": "/tmp"}}]
    sidecar = {"image": f"{REGISTRY}/busybox:1", "command": ["sleep", "86400"]}
    additions = {"volumes": volumes, "containers/-": {"name": "agent", **sidecar},
                 "initContainers": [{"name": "proxy", "restartPolicy": "Always", **sidecar}],
                 "containers/0/env": [{"name": "HOST", "valueFrom": {"fieldRef": {"fieldPath": "status.hostIP"}}}]}
    with webhook(cluster, folder, [{"op": "add", "path": f"/spec/{path}", "value": value} for path, value in additions.items()]):
        space.apply(larder("Dataset", "tmp", **SCRATCH), pvc("own", "own"))
        found = wait_for("both failures", lambda: doctor(cluster), LONG, lambda now: {"guards", "operator"} <= set(now))
        assert found["guards"][0] == found["operator"][0] == "failed"
        assert "host paths" in found["guards"][1] and "a cost center is required" in found["operator"][1]
        assert "RDMA" not in str(found)
        operator = cluster.own("operator")[0]["metadata"]["name"]
        url = f"/api/v1/namespaces/larder/pods/{operator}:7079/proxy/metrics"
        metrics = wait_for("the reports of all nodes", lambda: cluster.kubectl("get", "--raw", url), LONG,
                           lambda text: 'unguarded{program="larder-operator"} 3' in text)
        assert 'refused_writes{program="larder-operator"} 1' in metrics
        volumes.pop()
        wait_for("running guards", lambda: [one["status"]["phase"] for one in cluster.own("drain-guard")] == ["Running"] * 3, LONG)
    wait_for("the failures to end", lambda: not {"guards", "operator"} & set(doctor(cluster)), LONG)

    guard = cluster.own("drain-guard")[0]
    guard["metadata"] = {"name": "larder-drain-guard-x", "labels": guard["metadata"]["labels"]}
    for change in ({"serviceAccountName": "larder-master"}, {"hostPID": True},
                   {"volumes": [{"name": "a", "secret": {"secretName": "larder-ca"}}]},
                   {"volumes": [{"name": "a", "projected": {"sources": [{"secret": {"name": "larder-ca"}}]}}]},
                   {"volumes": [{"name": "a", **claim("state-larder-master-1")}]},
                   {"initContainers": [{"name": "a", **sidecar, "securityContext": {"privileged": True}}]},
                   {"containers": [{"name": "a", **sidecar, "envFrom": [{"secretRef": {"name": "larder-ca"}}]}]}):
        assert "drain guard pod" in cluster.home.kubectl(
            "create", "--as=system:serviceaccount:larder:larder-operator", "--dry-run=server", "-f-",
            text=json.dumps(guard | {"spec": guard["spec"] | change}), check=False)


def test_values_that_would_strand_data_or_fail_halfway_are_refused(cluster):
    cluster.space("stranded").apply(larder("Dataset", "tmp", **SCRATCH))
    before = helm(cluster, "history")
    elsewhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/hostname", "operator": "NotIn", "values": ["n2"]}]}]}
    for values, words in (
            ({"node": {"nodeSelector": {"kubernetes.io/hostname": "n1"}}}, "node.nodeSelector would remove Larder from node n2"),
            ({"node": {"affinity": {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": elsewhere}}}}, "from node n2"),
            ({"node": {"poolLabel": "kubernetes.io/hostname", "pools": {"new": {"values": ["n3"], "disks": []}}}},
             "node.pools.new.retiredDisks"),
            ({"csi": {"storageClasses": {"by-name": {"subPath": "${pv.name}"}}}}, "StorageClass by-name cannot be changed"),
            ({"csi": {"storageClasses": {"new": {"dataset": "a/b", "subPath": "${pvc.name}"}}}}, "would share their files")):
        assert words in helm(cluster, "upgrade", CHART, "--reuse-values", "-f-", text=json.dumps(values), check=False)
    assert helm(cluster, "history") == before


def check_mounts(b, theirs):
    b.apply(pvc("root", "root"), pvc(theirs, "by-name"), pod("root", claim("root")), pod("named", claim(theirs)))
    for name in "root", "named":
        b.told(name, "may mount only its own claims")
    assert "homes" not in [one["metadata"]["name"] for one in b.all("pvc")]
    assert "No such file" in b.sh("p", "cat /data/link/secret", check=False)


def check_gateway(cluster, b, own, theirs):
    keys, worker = wait_for("a key", lambda: s3_secret(b), LONG), cluster.own("node", "n1")[0]
    s3 = boto3.Session(keys["AWS_ACCESS_KEY_ID"], keys["AWS_SECRET_ACCESS_KEY"], None, "us-east-1").client(
        "s3", endpoint_url=f"http://{worker['status']['podIP']}:7072", config=botocore.config.Config(proxies={}))

    def status(call, **arguments):
        try:
            return call(Bucket="platform.homes", **arguments)["ResponseMetadata"]["HTTPStatusCode"]
        except botocore.exceptions.ClientError as error:
            return error.response["ResponseMetadata"]["HTTPStatusCode"]

    def writes():
        cluster.home.kubectl("annotate", "--overwrite", "pod", worker["metadata"]["name"], f"refresh={time.time()}")  # renews its Secrets
        return status(s3.put_object, Key=f"{own}/by-s3", Body=b"s3") == 200
    wait_for("the nodes to get the key", writes, LONG)
    assert b.sh("p", "cat /data/by-s3") == "s3" and status(s3.head_bucket) == 200
    listed = s3.list_objects_v2(Bucket="platform.homes", Prefix=f"{own}/", StartAfter="a")["Contents"]
    assert {one["Key"] for one in listed} - {f"{own}/"} == {f"{own}/by-s3", f"{own}/link", f"{own}/mine"}
    assert s3.get_object(Bucket="platform.homes", Key=f"{own}/link")["Body"].read().decode() == f"../{theirs}"
    for key in f"{theirs}/secret", f"{own}/../{theirs}/secret", f"{own}x/a":
        for call in s3.get_object, s3.put_object, s3.delete_object, s3.get_object_tagging, s3.create_multipart_upload:
            assert status(call, Key=key) == 403, (call, key)
        assert status(s3.copy_object, Key=f"{own}/copy", CopySource=f"platform.homes/{key}") == 403
        batch = s3.delete_objects(Bucket="platform.homes", Delete={"Objects": [{"Key": key}, {"Key": f"{own}/by-s3"}]})
        assert [(one["Key"], one["Code"]) for one in batch["Errors"]] == [(key, "AccessDenied")]
    assert status(s3.get_object, Key=f"{own}/link/secret") == 404 and status(s3.put_object, Key=f"{own}/") == 403
    for call in s3.list_objects, s3.list_objects_v2, s3.list_object_versions, s3.list_multipart_uploads:
        assert [status(call, Prefix=prefix) for prefix in ("", "pvc-", f"{theirs}/", f"{own}/")] == [403, 403, 403, 200]


def check_plugin(cluster, store, b, own, theirs):
    def plugin(*words, **more):
        return cluster.kubectl("larder", *words, "--as=bob", *(() if "/" in words[1] else ("-n", b.name)), **more)
    assert "mine" in plugin("ls", "home") and "mine" in plugin("where", "home")
    b.sh("p", "echo -n late >/data/late")
    plugin("flush", "home")
    for words in ("versions", "home"), ("diff", "home@1s ago"):
        assert "needs the edit role in namespace platform" in plugin(*words, check=False)
        assert "keeps no versions" in cluster.kubectl("larder", *words, "-n", b.name, check=False)
    assert store.keys(f"platform/{own}/late")
    profile = plugin("profile", "p", "--seconds=3", "-ojson")
    assert f"{own}/mine" in profile and theirs not in profile
    for words in ("platform/homes",), ("root",), (theirs,), ("home", f"../{theirs}"), ("home", "link/*"), ("home", "{..,x}/*/*"):
        assert "secret" not in plugin("ls", *words, check=False)
    token = b.kubectl("create", "token", "default", "--audience=larder-browser").strip()
    for tenant, volume in (b.name, own), (b.name, theirs), ("team-a", theirs):  # as after an edit of the claim's annotations
        request = {"token": token, "tenant": tenant, "volume": volume, "args": ["ls", f"platform/homes:/{theirs}"]}
        assert cluster.kubectl("create", "--as=bob", "--raw", "/api/v1/namespaces/larder/services/https:larder-browser:443/proxy/run",
                               "-f-", text=json.dumps(request)).startswith("1\n")


def check_console(cluster, b, theirs):
    address = f"127.0.0.1:{free_port()}"
    command = ["kubectl-larder", "ui", "-n", b.name, "--as=bob", f"--listen={address}"]
    with subprocess.Popen(command, env=cluster.environment, stdout=subprocess.PIPE, text=True) as ui, contextlib.ExitStack() as stack:
        stack.callback(ui.kill)
        assert address in ui.stdout.readline()

        def get(path):
            try:
                return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{address}/api/{path}").read().decode()
            except urllib.error.HTTPError:
                return None
        assert '"team-b/home"' in get("overview") and "mine" in get("files?dataset=team-b/home")
        for query in "platform/homes", "team-a/home", "team-b/root", f"team-b/home&path=../{theirs}":
            assert get(f"files?dataset={query}") is None


def test_a_tenant_gets_its_claims_and_nothing_more(cluster, store):
    platform, a, b = map(cluster.space, ("platform", "team-a", "team-b"))
    cluster.kubectl("label", "namespace", b.name, "larder.dev/accept-claims=")
    b.kubectl("create", "rolebinding", "bob", "--clusterrole=edit", "--user=bob")
    platform.apply(store.dataset(platform, "homes"), grant("homes", "Claims", a, b))
    for space, name in (a, "secret"), (b, "mine"):
        one = pod("p", claim("home"), "n1")
        one["spec"]["containers"][0]["command"] = ["sh", "-c",
                                                   f"echo -n kept >/data/{name}; while sleep 1; do chmod 600 /data/{name}; done"]
        start(space, binding("larder-s3"), pvc("home", "homes"), one)
    theirs, own = (space.get("pvc/home")["metadata"]["annotations"]["larder.dev/directory"] for space in (a, b))
    b.sh("p", f"ln -s ../{theirs} /data/link")
    check_mounts(b, theirs)
    check_gateway(cluster, b, own, theirs)
    check_plugin(cluster, store, b, own, theirs)
    check_console(cluster, b, theirs)
    assert a.sh("p", "cat /data/*") == "kept" and "grants" not in doctor(cluster)

    platform.apply(grant("homes", "Dataset", b))
    platform.reason("datasetgrant/homes", "ExposesClaims", "ClaimsExposed")
    assert doctor(cluster)["grants"] == (
        "warning", "ClaimsExposed: namespace team-b can read and delete the claims of namespace team-a in platform/homes")
    assert "secret" in cluster.kubectl("larder", "ls", "root", theirs, "-n", b.name, "--as=bob")
    for space in a, b:
        space.kubectl("delete", "pods", "--all", "--wait=false")


def test_the_claims_of_a_tenant_share_its_quota(cluster):
    pool, a, b = map(cluster.space, ("pool", "small", "other"))
    pool.apply(larder("Dataset", "scratch", **SCRATCH, cache={"quota": "40Mi"}), grant("scratch", "Claims", a, b),
               larder("CacheQuota", "small", namespaces=[a.name], limit="8Mi", metadataLimit=str(20 * 600)))
    pool.wait("cachequota/small")
    for space in b, a:
        start(space, pvc("tmp", "scratch"), pod("p", claim("tmp"), "n3"))
    a.sh("p", "dd if=/dev/zero of=/data/f bs=1M count=5")
    start(a, pvc("more", "scratch"), pod("q", claim("more"), "n2"))
    assert "No space" in a.sh("q", "dd if=/dev/zero of=/data/f bs=1M count=45", check=False)
    assert int(a.sh("q", "wc -c </data/f")) == 3 << 20
    assert "No space" in a.sh("p", "for i in $(seq 30); do touch /data/$i || exit; done", check=False)
    assert int(a.sh("p", "ls /data | wc -l")) == 19
    wait_for("df -i to show the quota", lambda: a.sh("p", "stat -fc %c:%d /data").strip() == "20:0", LONG)
    b.sh("p", "dd if=/dev/zero of=/data/f bs=1M count=16 conv=fsync && cd /data && touch $(seq 30)")
    pool.until("cachequota/small", lambda found: (found["status"]["stagedBytes"], found["status"]["metadataBytes"]) == (8 << 20, 20 * 600))


def test_deleting_a_namespace_frees_its_directories(cluster, store):
    space = cluster.space("leaving")
    start(space, store.dataset(space, "homes"), pvc("home", "local-homes"), pod("p", claim("home")))
    space.sh("p", "for i in $(seq 30); do echo $i >/data/$i; done")
    cluster.kubectl("larder", "flush", "leaving/home")
    assert len(store.keys("leaving/pvc-")) >= 30
    space.kubectl("patch", "pvc/home", "--type=merge", '-p{"metadata":{"finalizers":["example.com/slow"]}}')  # the Dataset is first
    cluster.kubectl("delete", "namespace/leaving", "--wait=false")
    space.reason("dataset/homes", "InUse", "ReclaimPending")
    space.kubectl("patch", "pvc/home", "--type=merge", '-p{"metadata":{"finalizers":null}}')
    wait_for("the Dataset to go", lambda: not space.all("datasets"), LONG)
    assert not store.keys("leaving/pvc-")


def test_an_overlay_on_disk_holds_more_than_the_pods_memory(cluster, store):
    space = cluster.space("mapped")

    def layered(name, **attributes):
        attributes |= {"dataset": "data", "overlay": "256Mi"}
        one = pod(name, {"csi": {"driver": "csi.larder.dev", "volumeAttributes": attributes}}, "n2")
        one["spec"]["containers"][0]["resources"] = {"limits": {"memory": "48Mi"}}
        return one
    space.apply(read_only(store, space, {"a": "a"}))
    assert "csi.inlineVolumes" in refusal(space, layered("off", overlayMedium="Disk"))
    helm(cluster, "upgrade", CHART, "--reuse-values", "--set=csi.inlineVolumes=true", *WAIT)
    assert "set overlayMedium: Disk" in refusal(space, layered("memory"))
    start(space, layered("one", overlayMedium="Disk"))
    checksum = space.sh("one", "echo -n b >>/data/a; head -c 150000000 /dev/urandom | tee /data/large | md5sum")
    assert "No space" in space.sh("one", "cp /data/large /data/more", check=False)
    space.apply(layered("two", overlayMedium="Disk"))
    space.told("two", "left for overlays")
    for part in "mounter", "node", "csi":
        cluster.home.kubectl("delete", "pod", cluster.own(part, "n2")[0]["metadata"]["name"])
        cluster.settle()
    assert space.sh("one", "cat /data/a; md5sum </data/large") == "ab" + checksum
    assert condition(space.get("pod/two"), "Ready")["status"] == "False"
    space.kubectl("delete", "pods", "--all")
    start(space, layered("two", overlayMedium="Disk"))
    assert space.sh("two", "cat /data/*") == "a"


def test_the_driver_takes_a_token_from_the_secrets(cluster):
    """The kubelet sends it there from Kubernetes 1.35 on. This makes the same call on any version."""
    space = cluster.space("bench")
    start(space, larder("Dataset", "data-0", **SCRATCH), pod("reader", claim("data-0"), "n1"))
    kubelet = Kubelet(types.SimpleNamespace(cluster=cluster, space=space, disk=cluster.run / "nodes/n1", name=lambda: "by-hand"))
    target, request = kubelet.wish()
    with pytest.raises(RuntimeError, match="grpc-status: 16"):
        kubelet.call("NodePublishVolume", request.replace(b'"larder"', b'"others"'))
    kubelet.call("NodePublishVolume", request)
    assert target in dict(cluster.mounts("n1"))


def gated(name, dataset, **annotations):
    one = pod(name, claim(dataset), "n1", schedulingGates=[{"name": "larder.dev/warm"}])
    one["metadata"]["annotations"] = {f"larder.dev/warm-{key}": value for key, value in annotations.items()}
    return one


def test_the_gate_tells_what_it_has_not_loaded(cluster, store):
    space = cluster.space("named")
    for key, value in ("path", "/data"), ("paths", "data/a"), ("models", "org/a@v1"), ("percent", "101"), ("timeout", "10"):
        assert "larder.dev/warm-" in refusal(space, gated("wrong", "data", **{key: value}))
    input_only = gated("input", "out")
    input_only["spec"]["containers"][0]["volumeMounts"][0] |= {"readOnly": True, "subPath": "train"}
    cases = [(gated("paths", "data", paths="/data/train/{a,b}.bin,\n/data/config"), "Warm", "100%"), (input_only, "Warm", ""),
             (gated("typo", "data", paths="/data/config, /data/missing", percent="80"), "NotWarm", "/missing failed"),
             (gated("outside", "data", paths="/data/config,/other"), "NotWarm", "/other is in none"),
             (gated("output", "out"), "NotWarm", "volume data is writable"),
             (gated("wildcard", "hub"), "NotWarm", "larder.dev/warm-models"),
             (gated("model", "hub", models="org/a:*.safetensors"), "Warm", ""),
             (gated("unknown", "hub", models="org/none,other/a"), "NotWarm", "other/a is in none")]
    with FakeHub(HERE) as hub:
        hub.commit("org/a", {"model.safetensors": b"w" * 1000, "model.onnx": b"o" * 5000})
        for one, _, _ in cases:
            one["spec"]["schedulingGates"].append({"name": "example.com/never"})
        space.apply(read_only(store, space, {"train/a.bin": "a", "train/b.bin": "b", "config": "c", "unused": "u"}),
                    store.dataset(space, "out"), larder("Dataset", "hub", sources=[hub.source("org/*")]), *(case[0] for case in cases))
        for one, reason, words in cases:
            selector = f"--field-selector=involvedObject.name={one['metadata']['name']},reason!=Warming"
            (event,) = wait_for("the gate to open", lambda selector=selector: space.all("events", selector), LONG)
            assert event["reason"] == reason and words in event["message"], event["message"]
        assert sum(hub.sent) == 1000
    space.until("dataset/data", lambda found: found["status"]["cachedBytes"] == 3)


@pytest.mark.heavy
def test_transformers_starts_warm_and_map_writes_to_disk(cluster, store, folder):
    space, python = cluster.space("trainer"), client_environment()
    cluster.command(python / "bin/python", "-c", f"""import datasets, transformers
config = transformers.BertConfig(hidden_size=32, num_hidden_layers=1, num_attention_heads=1, intermediate_size=32)
transformers.BertModel(config).save_pretrained("{folder}/model")
datasets.Dataset.from_dict(dict(n=range(100))).save_to_disk("{folder}/rows")""")
    model, rows = ({path.name: path.read_bytes() for path in (folder / name).iterdir()} for name in ("model", "rows"))
    job = gated("job", "hub", models="org/bert")
    mounts = {name: {"hostPath": {"path": str(path)}} for name, path in {"env": python, "lib": "/usr/lib", "lib64": "/usr/lib64"}.items()}
    for name, volume in (mounts | {"rows": claim("rows")}).items():
        job["spec"]["volumes"].append({"name": name, **volume})
        job["spec"]["containers"][0]["volumeMounts"].append({"name": name, "mountPath": f"/{name}", "readOnly": name != "rows"})
    with FakeHub(HERE) as hub:
        hub.commit("org/bert", model)
        start(space, larder("Dataset", "hub", sources=[hub.source("org/*")]), read_only(store, space, rows), pvc("rows", "layered"), job)
        space.told("job", "all loads have reached 100%")
        assert sum(hub.sent) == sum(map(len, model.values()))
        assert space.sh("job", """USER=job HOME=/dev/shm TMPDIR=/dev/shm HF_HUB_CACHE=/data HF_HUB_OFFLINE=1 /env/bin/python -c '
import datasets, torch, transformers
print(transformers.AutoModel.from_pretrained("org/bert")(torch.tensor([[1, 2]])).pooler_output.shape[1])
print(sum(datasets.load_from_disk("/rows").map(lambda row: dict(twice=2 * row["n"]))["twice"]))' && ls /rows | grep -c ^cache-
""").split() == ["32", "9900", "1"]
        assert sum(hub.sent) == sum(map(len, model.values()))
