"""Pods load models with transformers while MinIO and a registry get new ones (make test SUITE=cluster-heavy)."""

import contextlib
import json
import os
import subprocess

import pytest

from fake_hub import MODEL, client_environment
from harness import ROOT, own_folder
from installed import HERE, LONG, claim, larder, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from oci_programs import docker_registry
from registries import oras
from relay import Relay
from volumes import Minio, start

pytestmark = [pytest.mark.cluster, pytest.mark.heavy]
SERVER = ROOT / "e2e/support/sharded_model.py"
PIN = {"larder.dev/pin": "true"}
PYTHON = "USER=job HOME=/dev/shm TMPDIR=/dev/shm HF_HUB_OFFLINE=1 OMP_NUM_THREADS=1 exec /env/bin/python"
EMBED = """import sys, transformers
words = transformers.AutoTokenizer.from_pretrained(sys.argv[1])("a larder", return_tensors="pt")
print(round(transformers.AutoModel.from_pretrained(sys.argv[1])(**words).pooler_output.sum().item(), 3))"""


@pytest.fixture(scope="module")
def cluster():
    client_environment()
    with own_cluster() as one:
        helm(one, "install", CHART, "--create-namespace", "--set=master.replicas=1,operator.replicas=1", *WAIT)
        yield one


@pytest.fixture(scope="module")
def store(cluster):
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Minio(folder, stack)


def read_only(store, space):
    dataset = store.dataset(space, "data")
    del dataset["spec"]["write"]
    return dataset


def add_mount(one, name, volume, path, **more):
    one["spec"]["volumes"].append({"name": name, **volume})
    one["spec"]["containers"][0]["volumeMounts"].append({"name": name, "mountPath": path, "readOnly": True, **more})


def with_transformers(one):
    for name, path in {"env": client_environment(), "lib": "/usr/lib", "lib64": "/usr/lib64"}.items():
        add_mount(one, name, {"hostPath": {"path": str(path)}}, f"/{name}")
    return one


def deployment(name, node, annotations):
    """A model server with its own config.json."""
    server = with_transformers(pod(name, claim("data"), node))
    add_mount(server, "program", {"configMap": {"name": "server"}}, "/program")
    add_mount(server, "config", {"configMap": {"name": "server"}}, "/data/config.json", subPath="config.json")
    server["spec"]["containers"][0].update(command=["sh", "-c", f"{PYTHON} /program/server.py serve /data 8000"],
                                           readinessProbe={"tcpSocket": {"port": 8000}, "periodSeconds": 2})
    template = {"metadata": {"labels": {"app": name}, "annotations": annotations}, "spec": server["spec"]}
    return {"apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": name},
            "spec": {"selector": {"matchLabels": {"app": name}}, "template": template}}


def test_a_deployment_loads_a_sharded_model_while_it_is_uploaded_again(cluster, store, folder):
    space = cluster.space("serving")
    subprocess.run([client_environment() / "bin/python", SERVER, "make", folder, "3"], check=True)
    names = sorted(os.listdir(folder / "1"))
    assert len(names) >= 6
    config = json.dumps(json.loads((folder / "1/config.json").read_text()) | {"owner": "pod"})

    def upload(number, some=names):
        for name in some:
            store.s3.upload_file(str(folder / str(number) / name), "bucket", f"serving/{name}")

    def load(name):
        space.kubectl("rollout", "status", f"deployment/{name}", f"--timeout={LONG}s")
        return json.loads(space.sh(f"deployment/{name}", "wget -qO- http://127.0.0.1:8000/"))

    def stop(name):
        space.kubectl("scale", f"deployment/{name}", "--replicas=0")
        wait_for("the pod's end", lambda: not space.all("pods", f"-lapp={name}"), LONG)

    def model(number):
        return {"weights": [number], "owner": "pod"}

    upload(1)
    space.apply(read_only(store, space), deployment("pinned", cluster.nodes[0], PIN), deployment("follows", cluster.nodes[1], {}),
                {"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "server"},
                 "data": {"server.py": SERVER.read_text(), "config.json": config}})
    assert load("pinned") == load("follows") == model(1)
    for name in names:
        upload(2, [name])
        assert load("pinned") == model(1)
    wait_for("an automatic sync", lambda: load("follows"), 2 * LONG, lambda got: got == model(2))
    assert load("pinned") == model(1)

    stop("pinned")
    space.kubectl("scale", "deployment/pinned", "--replicas=1")
    space.kubectl("rollout", "status", "deployment/pinned", f"--timeout={LONG}s")
    stop("follows")
    cluster.kubectl("larder", "evict", "serving/data")
    upload(3, names[:len(names) // 2])
    # The bucket has lost a part of the pinned version. A program that maps such a file gets SIGBUS.
    assert "Stale file handle" in space.sh("deployment/pinned", "cat /data/*.safetensors >/dev/null", check=False)
    assert "weights" not in space.sh("deployment/pinned", "wget -qO- http://127.0.0.1:8000/", check=None).partition("error")[0]

    upload(3)
    stop("pinned")
    space.kubectl("scale", "deployment/pinned", "--replicas=1")
    assert load("pinned") == model(3)
    assert space.get("dataset/data")["status"]["nextSync"]["withinSeconds"] >= 60
    assert "next sync within" in cluster.kubectl("larder", "status", "serving/data")
    space.kubectl("delete", "deployments", "--all")


def test_the_ranks_of_a_job_list_the_same_files(cluster, store):
    space = cluster.space("training")
    store.s3.put_object(Bucket="bucket", Key="training/early", Body=b"")
    template = {"metadata": {"annotations": PIN}, "spec": pod("", claim("data"), restartPolicy="Never")["spec"]}
    template["spec"]["topologySpreadConstraints"] = [
        {"maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "DoNotSchedule",
         "labelSelector": {"matchLabels": {"job-name": "job"}}}]
    space.apply(read_only(store, space), {"apiVersion": "batch/v1", "kind": "Job", "metadata": {"name": "job"},
                                          "spec": {"completions": 3, "parallelism": 1, "completionMode": "Indexed", "template": template}})

    def ranks(count):
        running = wait_for("the ranks", lambda: space.all("pods", "-ljob-name=job", "--field-selector=status.phase=Running"), LONG,
                           lambda found: len(found) == count)
        return [space.sh(one["metadata"]["name"], "ls /data").split() for one in running]

    assert ranks(1) == [["early"]]
    store.s3.put_object(Bucket="bucket", Key="training/late", Body=b"")
    space.apply(pod("other", claim("data")))
    space.wait("pod/other")
    wait_for("an automatic sync", lambda: "late" in space.sh("other", "ls /data"), 2 * LONG)
    space.kubectl("patch", "job/job", "--type=merge", "-p", '{"spec": {"parallelism": 3}}')
    assert ranks(3) == [["early"]] * 3
    assert "pin-job-" in cluster.kubectl("larder", "tag", "training/data")
    space.kubectl("delete", "job/job", "pod/other")
    wait_for("the pin's end", lambda: "pin-job-" not in cluster.kubectl("larder", "tag", "training/data"), LONG)


def test_a_registry_sends_a_model_once_and_a_new_push_reaches_the_next_pod(cluster, folder):
    space, python, model = cluster.space("registry"), client_environment() / "bin/python", folder / "model"
    subprocess.run([python, "-c", f"import huggingface_hub; huggingface_hub.snapshot_download('{MODEL}', local_dir='{model}', "
                    "allow_patterns=['config.json', 'tokenizer*.json', 'model.safetensors'])"], check=True)
    names = [path.name for path in model.glob("[!.]*")]
    size = sum((model / name).stat().st_size for name in names)
    expected = subprocess.check_output([python, "-c", EMBED, model], text=True)
    with docker_registry(folder) as host, Relay(f"http://{host}", host=HERE) as relay:
        oras(model, "push", f"{host}/org/model:v1", *names)
        source = {"oci": {"reference": f"{relay.url.removeprefix('http://')}/org/model:v1", "endpoint": relay.url}}
        start(space, larder("Dataset", "data", sources=[source]),
              *(with_transformers(pod(node, claim("data"), node)) for node in cluster.nodes))
        for node in cluster.nodes:
            assert space.kubectl("exec", "-i", node, "--", "sh", "-c", f"{PYTHON} - /data", text=EMBED) == expected
        assert size * 0.9 < relay.response_bytes < size * 1.01
        space.kubectl("delete", "pods", "--all")

        (model / "config.json").write_text(json.dumps(json.loads((model / "config.json").read_text()) | {"revision": "second"}))
        oras(model, "push", f"{host}/org/model:v1", *names)
        following = pod("next", claim("data"))
        following["metadata"]["annotations"] = PIN  # so it gets a listing even if none is due yet
        start(space, following)
        assert "second" in space.sh("next", "cat /data/config.json")
        assert int(space.sh("next", "cat /data/model.safetensors | wc -c")) == (model / "model.safetensors").stat().st_size
        assert relay.response_bytes < size * 1.01
        space.kubectl("delete", "pods", "--all")
