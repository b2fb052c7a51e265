"""What the cluster tests of volumes share: MinIO, the objects of a tenant, and how a problem must be reported."""

import contextlib
import json
import re
import signal
import subprocess
import sys

import boto3
import yaml

import observe
from harness import ROOT, free_port, own_folder
from installed import HERE, LONG, larder, wait_for

import programs  # of bench/, which harness has put on the path

KEYS = {"AWS_ACCESS_KEY_ID": "test", "AWS_SECRET_ACCESS_KEY": "testtest1"}
SCRATCH = {"write": {"mode": "Scratch"}}


class Minio:
    def __init__(self, folder, stack):
        self.folder, self.stack = folder, stack
        self.endpoint = f"http://{HERE}:{free_port()}"
        self.start(KEYS)
        with contextlib.suppress(self.s3.exceptions.BucketAlreadyOwnedByYou):  # its files may outlive a cluster
            self.s3.create_bucket(Bucket="bucket")

    def start(self, credentials):
        self.credentials = credentials
        user, password = credentials.values()
        self.process = self.stack.enter_context(subprocess.Popen(
            [programs.minio(), "server", "--quiet", "--address", self.endpoint.removeprefix("http://"), self.folder / "data"],
            env={"HOME": str(self.folder), "MINIO_ROOT_USER": user, "MINIO_ROOT_PASSWORD": password, "MINIO_UPDATE": "off",
                 "MINIO_BROWSER": "off", "MINIO_CI_CD": "1"}, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
        self.stack.callback(self.process.kill)
        self.s3 = boto3.Session(user, password, None, "us-east-1").client("s3", endpoint_url=self.endpoint)

        def list_buckets():
            with contextlib.suppress(Exception):
                return self.s3.list_buckets()
        wait_for("MinIO", list_buckets, LONG)

    def rotate(self, password):
        """Restarts MinIO with another secret key, which revokes the old one."""
        self.process.terminate()
        self.process.wait()
        self.start({**KEYS, "AWS_SECRET_ACCESS_KEY": password})

    def hold(self):
        self.process.send_signal(signal.SIGSTOP)

    def release(self):
        self.process.send_signal(signal.SIGCONT)

    def keys(self, prefix):
        pages = self.s3.get_paginator("list_objects_v2").paginate(Bucket="bucket", Prefix=prefix)
        return [one["Key"] for page in pages for one in page.get("Contents", [])]

    def text(self, key):
        wait_for(f"the upload of {key}", lambda: self.keys(key), LONG)
        return self.s3.get_object(Bucket="bucket", Key=key)["Body"].read().decode()

    def dataset(self, space, name, mode="WriteBack"):
        """Also gives the namespace its credentials."""
        space.apply(secret("keys", labels={"larder.dev/credentials": ""}), binding("larder-credentials"))
        source = {"s3": {"bucket": "bucket", "prefix": f"{space.name}/", "endpoint": self.endpoint}, "secretRef": {"name": "keys"}}
        return larder("Dataset", name, sources=[source], write={"mode": mode})


def secret(name, **metadata):
    return {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name, **metadata}, "stringData": KEYS}


def binding(role):
    return {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "RoleBinding", "metadata": {"name": role},
            "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": role},
            "subjects": [{"kind": "ServiceAccount", "name": "larder-operator", "namespace": "larder"}]}


def pvc(name, storage_class, mode="ReadWriteMany", size="1Gi"):
    spec = {"accessModes": [mode], "storageClassName": storage_class, "resources": {"requests": {"storage": size}}}
    return {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": name}, "spec": spec}


def with_python(one):
    """Gives a pod this machine's Python, as sys.executable, with the packages of the tests."""
    paths = {path: path for path in (sys.prefix, sys.base_prefix)} | {"/lib": "/usr/lib", "/lib64": "/usr/lib64"}
    for number, (inside, outside) in enumerate(paths.items()):
        one["spec"]["volumes"].append({"name": f"host-{number}", "hostPath": {"path": outside}})
        one["spec"]["containers"][0]["volumeMounts"].append({"name": f"host-{number}", "mountPath": inside, "readOnly": True})
    return one


def start(space, *objects):
    space.apply(*objects)
    space.wait("pods", "Ready", "--all")


def console_problems(cluster):
    view = json.loads(cluster.kubectl("larder", "top", "--node=n1", "--count=1", "--interval=1", "-ojson"))
    return "\n".join(problem["message"] for problem in view["problems"])


def await_alert(cluster, alert):
    """Until a Prometheus that scrapes Larder's pods finds the alert's expression true. test_chart.py checks the alert's delay."""
    rules = yaml.safe_load((ROOT / "charts/larder/files/alerts.yaml").read_text())["groups"][0]["rules"]
    (expression,) = [rule["expr"] for rule in rules if rule["alert"] == alert]
    targets = [f"{one['status']['podIP']}:{port['containerPort']}" for one in cluster.home.all("pods") if "podIP" in one["status"]
               for container in one["spec"]["containers"] for port in container.get("ports", []) if port.get("name") == "metrics"]
    with own_folder() as folder, observe.prometheus(folder, targets) as ask:
        wait_for(alert, lambda: ask(expression), LONG)


def assert_reported(cluster, where, name, reason, console, metric=None, alert=None):
    """Beside its condition, a problem has an event, a line in doctor and in the console, a metric and an alert."""
    wait_for(f"the event {reason}", lambda: where.all("events", f"--field-selector=involvedObject.name={name},reason={reason}"), LONG)
    assert reason in cluster.kubectl("larder", "doctor", "-A", "--node=n1", check=None)
    wait_for(f"the console to show {reason}", lambda: console in console_problems(cluster), LONG)

    def metrics():
        pods = [one["metadata"]["name"] for one in cluster.own("node") + cluster.own("operator")]
        return "".join(cluster.kubectl("get", "--raw", f"/api/v1/namespaces/larder/pods/{pod}:7079/proxy/metrics") for pod in pods)

    if metric:
        wait_for(metric, lambda: re.search(rf"^larder_{metric}$", metrics(), re.M), LONG)
    if alert:
        await_alert(cluster, alert)
