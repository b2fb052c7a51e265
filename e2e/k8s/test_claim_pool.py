"""The pool of cache nodes on claims, beside diskless nodes and in an installation without privileges (make test SUITE=cluster-heavy)."""

import http.client
import os
import subprocess

import pytest

from basics import ROOT, build_dir
from fake_hub import FakeHub, client_environment
from harness import own_folder
from installed import BIN, HERE, LONG, claim, condition, larder, pod, wait_for
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store

pytestmark = [pytest.mark.cluster, pytest.mark.heavy]
SMALL = "--set=master.replicas=1,operator.replicas=1,claimPool.storage=2Gi,claimPool.storageClassName=movable"
RESTRICTED = {"runAsNonRoot": True, "allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]},
              "seccompProfile": {"type": "RuntimeDefault"}}
FILES, SIZE = 32, 1 << 18


def volume(name, path, storage_class):
    """All nodes see this machine's files, so such a volume follows its pod as a cloud's disk does."""
    spec = {"storageClassName": storage_class, "capacity": {"storage": "2Gi"}, "accessModes": ["ReadWriteOnce"],
            "hostPath": {"path": str(path)}}
    return {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": name}, "spec": spec}


@pytest.fixture
def cluster():
    with own_folder() as folder, own_cluster() as one:
        for number in range(3):
            (folder / str(number)).mkdir()
            os.chown(folder / str(number), 65532, 65532)
            one.home.apply(volume(f"movable-{number}", folder / str(number), "movable"))
        yield one


def members(cluster):
    """CacheNodes by pod."""
    return {one["metadata"]["labels"]["larder.dev/pod"]: one for one in cluster.home.all("cachenodes", "-llarder.dev/pod")}


def await_members(cluster, count):
    return wait_for("the members", lambda: members(cluster), LONG,
                    lambda found: [condition(one, "Ready").get("status") for one in found.values()] == ["True"] * count)


def move_a_member(cluster, staying):
    """Returns its pod, once the Node that it was on is deleted."""
    moving = next(one for one in cluster.own("pool") if one["spec"]["nodeName"] != staying)
    name, old = moving["metadata"]["name"], moving["spec"]["nodeName"]
    cluster.kubectl("drain", old, "--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={LONG}s")
    cluster.script("node", "off", old)
    cluster.kubectl("delete", "node", old)
    cluster.home.until(f"pod/{name}",
                       lambda found: found["spec"].get("nodeName") != old and condition(found, "Ready").get("status") == "True")
    return name


def test_a_member_moves_and_the_pool_shrinks_with_writes_pending(cluster):
    with own_store() as store:
        helm(cluster, "install", CHART, "--create-namespace", SMALL, "--set=claimPool.enabled=true,claimPool.replicas=2",
             "--set-json=node.disks=[]", *WAIT)
        before = await_members(cluster, 2)
        assert {one["metadata"]["name"] for one in before.values()} == {
            "claim-" + cluster.home.get(f"pvc/cache-{name}")["metadata"]["uid"] for name in before}
        for number in range(FILES):
            store.put(f"in/{number}", bytes([number]) * SIZE)
        staying, space = cluster.own("master")[0]["spec"]["nodeName"], cluster.space("team")
        space.apply(dataset(store, "in", "in", preload={}), dataset(store, "out", "out", write={"mode": "WriteBack"}),
                    pod("writer", claim("out"), staying))
        space.wait("dataset/in", "Warm")
        space.wait("pod/writer")
        store.fault(match="PUT bucket/out/", status=503, code="ServiceUnavailable")
        space.sh("writer", f"for n in $(seq {FILES}); do yes $n | head -c {SIZE} >/data/$n; done; sync /data/*")
        space.kubectl("delete", "pod/writer")
        wait_for("staged data on the members", lambda: all(one["status"].get("stagedBytes") for one in members(cluster).values()), LONG)

        moved = move_a_member(cluster, staying)
        assert await_members(cluster, 2)[moved]["metadata"]["uid"] == before[moved]["metadata"]["uid"]
        store.fault(match="GET bucket/in/", status=403, code="AccessDenied")  # so all comes from the cache
        space.apply(pod("reader", claim("in"), staying))
        space.wait("pod/reader")
        assert int(space.sh("reader", "cat /data/* | wc -c")) == FILES * SIZE

        for values, words in ("enabled=false,node.dram=64Mi", "claimPool.replicas=0"), ("storage=3Gi", "cannot be changed"):
            assert words in helm(cluster, "upgrade", CHART, "--reuse-values", f"--set=claimPool.{values}", check=False)
        helm(cluster, "upgrade", CHART, "--reuse-values", "--set=claimPool.replicas=1")
        assert list(await_members(cluster, 1)) == [one["metadata"]["name"] for one in cluster.own("pool")] == ["larder-pool-0"]
        assert cluster.home.get("pvc/cache-larder-pool-1")
        store.heal()
        cluster.kubectl("larder", "flush", "team/out")
        for number in range(1, FILES + 1):
            assert (store.root / f"bucket/out/{number}").read_text() == (f"{number}\n" * SIZE)[:SIZE]


CLIENTS = """
import glob, os, sys
sys.path.append("/duckdb")
import duckdb, torch, transformers
session = duckdb.connect()
session.load_extension(glob.glob("/duckdb/**/httpfs.duckdb_extension", recursive=True)[0])
session.execute("CREATE SECRET (TYPE s3, URL_STYLE 'path', USE_SSL false, ENDPOINT ?, KEY_ID ?, SECRET ?)",
                [os.environ["AWS_ENDPOINT_URL"].removeprefix("http://"), os.environ["AWS_ACCESS_KEY_ID"],
                 os.environ["AWS_SECRET_ACCESS_KEY"]])
print(session.execute("SELECT sum(n) FROM 's3://rows/*.csv'").fetchone()[0])
print(transformers.AutoModel.from_pretrained("org/bert")(torch.tensor([[1, 2]])).pooler_output.shape[1])
"""


def client_pod(space, python):
    """The programs are on claims, because the namespace admits no host path."""
    wanted = [line for line in (ROOT / "e2e/gateway/tables-requirements.txt").read_text().split() if line.startswith("duckdb")]
    duckdb = build_dir() / "duckdb"
    if not duckdb.exists():
        subprocess.run([python / "bin/python", "-m", "pip", "install", "-q", "--target", duckdb, *wanted], check=True)
    client = pod("client", {"emptyDir": {}})
    container = client["spec"]["containers"][0]
    container.update(securityContext=RESTRICTED, envFrom=[{"secretRef": {"name": "larder-s3"}}])
    for name, path in {"env": python, "duckdb": duckdb, "lib": "/usr/lib", "lib64": "/usr/lib64"}.items():
        spec = {"storageClassName": name, "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
        space.apply(volume(name, path, name),
                    {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec})
        client["spec"]["volumes"].append({"name": name, **claim(name)})
        container["volumeMounts"].append({"name": name, "mountPath": f"/{name}", "readOnly": True})
    return client


def forwarded(cluster, port, path):
    """The HTTP status from a member, through kubectl port-forward."""
    words = [BIN / "kubectl", "-n", "larder", "port-forward", "--address=127.0.0.1", "larder-pool-0", f":{port}"]
    with subprocess.Popen(words, env=cluster.environment, stdout=subprocess.PIPE, text=True) as forward:
        try:
            connection = http.client.HTTPConnection(forward.stdout.readline().split()[2], timeout=LONG)
            connection.request("GET", path)
            return connection.getresponse().status
        finally:
            forward.terminate()


def test_duckdb_and_transformers_read_through_a_restricted_installation(cluster, folder):
    python, space = client_environment(), cluster.space("team")
    cluster.command(python / "bin/python", "-c", f"""import transformers
config = transformers.BertConfig(hidden_size=32, num_hidden_layers=1, num_attention_heads=1, intermediate_size=32)
transformers.BertModel(config).save_pretrained("{folder}/model")""")
    cluster.space("larder")
    cluster.kubectl("label", "namespace", "larder", "team", "pod-security.kubernetes.io/enforce=restricted")
    helm(cluster, "install", CHART, "-f", f"{CHART}/examples/restricted.yaml", SMALL,
         "--set=claimPool.replicas=2,s3.namespaces={team}", *WAIT)
    await_members(cluster, 2)
    with own_store() as store, FakeHub(HERE) as hub:
        hub.commit("org/bert", {path.name: path.read_bytes() for path in (folder / "model").iterdir()})
        store.put("rows/a.csv", b"n\n1\n2\n3\n")
        space.apply(dataset(store, "rows", "rows", preload={}), larder("Dataset", "hub", sources=[hub.source("org/*")]),
                    client_pod(space, python))
        space.wait("dataset/rows", "Warm")
        assert "S3 gateway" in space.reason("dataset/rows", "Mountable", "Restricted")["message"]
        assert not space.all("pvc", "-llarder.dev/owner")
        space.wait("pod/client")
        cluster.home.kubectl("annotate", "pods", "--all", "refresh=secrets")
        run = ("USER=job HOME=/data TMPDIR=/data HF_ENDPOINT=$AWS_ENDPOINT_URL HF_TOKEN=$AWS_ACCESS_KEY_ID:$AWS_SECRET_ACCESS_KEY "
               "/env/bin/python -")
        assert space.kubectl("exec", "-i", "client", "--", "sh", "-c", run, text=CLIENTS).split() == ["6", "32"]
        assert all(forwarded(cluster, port, path) for port, path in ((7072, "/"), (7079, "/metrics")))
        assert "a.csv" in cluster.kubectl("larder", "ls", "team/rows")
        assert "larder-pool" in cluster.kubectl("larder", "doctor")
        space.kubectl("delete", "pods", "--all")
        helm(cluster, "uninstall", *WAIT)
    assert cluster.home.get("namespace/larder")["metadata"]["labels"]["pod-security.kubernetes.io/enforce"] == "restricted"
