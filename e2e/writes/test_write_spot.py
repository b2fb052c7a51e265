"""Real training jobs on MinIO, which is slower than they save, while nodes and whole clusters vanish (make test SUITE=cluster)."""
import contextlib
import json
import os
import random
import shutil
import signal
import subprocess
import time
import types

import pytest

import real_stores
from harness import ROOT, Instance, own_folder, pids_of, s3_dataset
from installed import HERE, LONG, claim, pod, pytorch_environment, wait_for
from lifecycle import CHART, WAIT, dataset, helm, own_cluster
from network import Network
from relay import Relay
from test_gateway import KEYS, client

SEED = int(os.environ.get("SEED", "20261231"))
ROUNDS = int(os.environ.get("LARDER_ROTATION_ROUNDS", "20"))
JOBS = ROOT / "e2e/writes/training_jobs.py"
POLICY = {"mode": "WriteBack", "scopes": ["*"], "commitDirectories": ["*/checkpoint-*"]}
STEPS = 40
# Importing takes longer than a round, so each job is a fork.
LAUNCHER = """
import os, pathlib, sys, training_jobs
from transformers import GPT2LMHeadModel, Trainer
for line in sys.stdin:
    if not os.fork():
        print("pid", os.getpid(), flush=True)
        training_jobs.trainer(pathlib.Path(line.strip()), 100000, 0.1)
    print("ended", os.wait()[1], flush=True)
"""


@pytest.fixture(scope="module")
def environment():
    real_stores.programs.minio()  # while the network can still be reached
    return pytorch_environment()


@contextlib.contextmanager
def slow_minio(host, rate):
    """It refuses the keys below refused/."""
    with own_folder() as folder, real_stores.minio(folder, KEYS) as local, Relay(local, host=host) as relay:
        s3, arn = client(local), "arn:aws:s3:::bucket"
        s3.create_bucket(Bucket="bucket")
        s3.put_bucket_policy(Bucket="bucket", Policy=json.dumps({"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": [arn, f"{arn}/*"]},
            {"Effect": "Deny", "Principal": "*", "Action": "s3:PutObject", "Resource": [f"{arn}/*refused/*"]}]}))
        relay.upload_rate = rate
        yield types.SimpleNamespace(endpoint=relay.url,
                                    keys=lambda: {item["Key"] for item in s3.list_objects_v2(Bucket="bucket").get("Contents", ())})


def number_after(launcher, word):
    line = next(line for line in launcher.stdout if line.startswith((word, "ended")))
    assert line.startswith(word), "the job has failed"
    return int(line.split()[1])


def destroy(instance, job):
    def kill_all():
        found = [pid for suffix in ("", "-1", "-2") for pid in pids_of(types.SimpleNamespace(name=instance.name + suffix))]
        for pid in found:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, signal.SIGKILL)
        return not found
    os.kill(job, signal.SIGSTOP)
    wait_for("its processes to be gone", kill_all, 30)
    os.kill(job, signal.SIGKILL)
    for node in "12":
        subprocess.run(["umount", "-l", instance.mount / node], check=True)
    for run in instance.run.parent.glob(f"{instance.name}*"):
        shutil.rmtree(run)


@pytest.fixture
def host():
    """An address in a network namespace of the test, which the nodes of larder up reach by their default route."""
    with contextlib.ExitStack() as stack:
        stack.callback(Network().end)
        subprocess.run(["ip", "address", "add", "198.19.255.254/32", "dev", "lo"], check=True)
        yield "198.19.255.254"


@pytest.mark.heavy
def test_trainer_resumes_from_the_bucket_alone(environment, host):
    print("seed", SEED)
    rng, steps = random.Random(SEED), []
    with slow_minio(host, 3e6) as store, subprocess.Popen(
            [environment / "bin/python", "-B", "-c", LAUNCHER], cwd=JOBS.parent, env=os.environ | {"OMP_NUM_THREADS": "1"},
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as launcher:
        for _ in range(ROUNDS + 1):
            with own_folder() as folder, contextlib.ExitStack() as stack:
                instance = Instance(folder)
                stack.callback(instance.end)
                instance.start(s3_dataset(store.endpoint) + f"  write: {json.dumps(POLICY)}\n", ["--masters", "1", "--nodes", "2"])
                wait_for("all nodes", instance.output, 60, lambda text: "masters at" in text)
                launcher.stdin.write(f"{instance.mount}/1/run\n")
                job = number_after(launcher, "pid")
                steps.append(number_after(launcher, "resumed"))
                if len(steps) == 1:
                    wait_for("the first checkpoint", lambda: any(key.endswith("trainer_state.json") for key in store.keys()), 60)
                time.sleep(rng.uniform(1, 6))
                destroy(instance, job)
                assert number_after(launcher, "ended") == signal.SIGKILL
    print("resumed from the steps", steps)
    assert steps == sorted(steps) and 0 < steps[1] < steps[-1]


def job_pod(name, job, node, environment):
    one = pod(name, claim("out"), node, restartPolicy="Never")
    container = one["spec"]["containers"][0]
    container["command"] = ["env", "USER=job", "HOME=/dev/shm", "TMPDIR=/dev/shm", "OMP_NUM_THREADS=1", "/python/bin/python",
                            f"/job/{JOBS.name}", job, f"/data/{job}", str(STEPS), "1"]
    for volume, path in {"python": environment, "lib": "/usr/lib", "lib64": "/usr/lib64", "job": JOBS.parent}.items():
        one["spec"]["volumes"].append({"name": volume, "hostPath": {"path": str(path)}})
        container["volumeMounts"].append({"name": volume, "mountPath": f"/{volume}", "readOnly": True})
    return one


@pytest.mark.cluster
@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_a_pod_that_is_deleted_while_it_saves_keeps_its_logs_and_checkpoint(environment, mode):
    with own_cluster() as cluster, slow_minio(HERE, 1e9) as store:
        helm(cluster, "install", CHART, "--create-namespace", *WAIT)
        space, saved, interrupted = cluster.space("restarts"), 0, 0
        space.apply(dataset(store, "out", "runs", write={"mode": mode}), pod("reader", claim("out"), "n1"))
        space.wait("pod/reader")

        def log():
            return [line.split() for line in space.sh("reader", "cat /data/train.log || true").splitlines()]
        for run in range(11):  # the last one shows that the tenth has left a checkpoint that loads
            job = job_pod("job", "plain", f"n{2 + run % 2}", environment)
            job["spec"]["terminationGracePeriodSeconds"] = 1
            command = job["spec"]["containers"][0]["command"]
            command[:] = ["sh", "-c", f"{{ echo run {run}; {' '.join(command[:-3])} /data 1000000 0; }} | tee /data/train.log"]
            space.apply(job)
            wait_for("a save", log, LONG, lambda lines, run=run: len(lines) > 3 and lines[0] == ["run", str(run)])
            space.kubectl("delete", "pod/job")
            lines = log()
            resumed = int(lines[1][1])
            assert lines[0] == ["run", str(run)] and resumed >= saved
            assert space.sh("reader", "head -n 1 /data/metrics.csv").strip() == str(resumed + 1)
            saved = max(int(line[1]) for line in lines if line[:1] == ["saved"])
            interrupted += lines[-1][0] == "saving"
        print("deleted during a save:", interrupted)
        assert interrupted
        first = cluster.kubectl("larder", "flush", f"{space.name}/out", check=None)  # fails once if the last save was undone
        assert "failed" not in first or "last.pt: its writer was killed" in first
        cluster.kubectl("larder", "flush", f"{space.name}/out")
        space.kubectl("wait", "dataset/out", '--for=jsonpath={.status.conditions[?(@.type=="Degraded")].reason}=Healthy', "--timeout=60s")
        assert {"runs/last.pt", "runs/train.log", "runs/metrics.csv"} <= store.keys()


def single_node_claim(space):
    spec = {"accessModes": ["ReadWriteOnce"], "storageClassName": ""}
    csi = {"driver": "csi.larder.dev", "volumeHandle": "single", "volumeAttributes": {"dataset": f"{space.name}/out", "subPath": "single"}}
    return ({"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "single"}, "spec": spec | {
                "capacity": {"storage": "1Gi"}, "csi": csi}},
            {"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "single"},
             "spec": spec | {"volumeName": "single", "resources": {"requests": {"storage": "1Gi"}}}})


@contextlib.contextmanager
def paused(cluster, node):
    pids = cluster.pids(*cluster.own("node", node))
    for pid in pids:
        os.kill(int(pid), signal.SIGSTOP)
    try:
        yield
    finally:
        for pid in pids:
            os.kill(int(pid), signal.SIGCONT)


@pytest.mark.cluster
def test_jobs_finish_on_a_spot_fleet(environment):
    with own_cluster() as cluster, slow_minio(HERE, 1e6) as store:
        helm(cluster, "install", CHART, "--create-namespace", *WAIT)
        space = cluster.space("spot")
        space.apply(dataset(store, "out", "runs", write=POLICY), *single_node_claim(space), pod("refused", claim("out"), "n1"),
                    pod("owner", claim("single"), "n3"))
        space.wait("pods", "Ready", "--all")
        space.sh("refused", "mkdir /data/refused && echo x >/data/refused/file")
        space.sh("owner", "echo kept >/data/file")
        space.apply(job_pod("trainer", "trainer", "n2", environment), job_pod("sharded", "sharded", "n3", environment))
        wait_for("a checkpoint in the bucket", lambda: any(key.endswith("/.metadata") for key in store.keys()), LONG)

        cluster.script("node", "off", "n3")
        space.kubectl("delete", "pod/sharded", "pod/owner", "--force")
        cluster.kubectl("delete", "node/n3")
        deleted = time.monotonic()
        space.apply(pod("successor", claim("single"), "n1"))
        space.wait("pod/successor")
        print(f"the ReadWriteOnce claim was mounted again after {time.monotonic() - deleted:.0f} s")
        assert space.sh("successor", "cat /data/file") == "kept\n"
        space.apply(job_pod("resumed", "sharded", "n1", environment))
        cluster.script("node", "on", "n3")
        with paused(cluster, "n2"):
            cluster.home.reason("cachenode/n2", "Ready", "Lost")

        for job in "trainer", "resumed":
            ended = space.until(f"pod/{job}", lambda found: found["status"]["phase"] in ("Succeeded", "Failed"))
            assert ended["status"]["phase"] == "Succeeded", space.kubectl("logs", job)
        assert "resumed 0" not in space.kubectl("logs", "resumed")
        last = {f"runs/trainer/checkpoint-{STEPS}/trainer_state.json", f"runs/sharded/{STEPS}/.metadata"}
        wait_for("the last checkpoints", store.keys, LONG, lambda keys: last <= keys and not any("incomplete" in key for key in keys))
