"""What a job gets in a real cluster: one version, its own identity at the gateway, and one volume over several stores."""

import contextlib
import json
import re
import sys

import pytest
import yaml

from harness import ROOT, own_folder
from installed import LONG, REGISTRY, claim, condition, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from volumes import SCRATCH, Minio, binding, pvc, start, with_python

pytestmark = pytest.mark.cluster
CLASSES = {"work": {"datasets": "in=inputs/raw:ro, results=inputs/results, logs"}}
VALUES = {"csi": {"provisionerImage": f"{REGISTRY}/csi-provisioner:1", "storageClasses": CLASSES, "inlineVolumes": True},
          "s3": {"enabled": True, "generateCertificate": True}, "node": {"disks": [{"path": "/var/lib/larder/cache", "size": "512Mi"}]},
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


def in_bucket(store, space, name, bucket, mode=None, **spec):
    """A Dataset on a bucket of its own; read-only without a mode."""
    store.s3.create_bucket(Bucket=bucket)
    one = store.dataset(space, name, mode)
    one["spec"]["sources"][0]["s3"] |= {"bucket": bucket, "prefix": ""}
    if not mode:
        del one["spec"]["write"]
    one["spec"] |= spec
    return one


def test_the_pods_of_a_job_and_its_rerun_see_one_version(cluster, store):
    def member(name, node, tag="run-42"):
        one = pod(name, claim("set"), node)
        one["metadata"]["annotations"] = {"larder.dev/tag": tag}
        return one

    def plugin(*words, **more):
        return cluster.kubectl("larder", *words, "-n", "tagged", **more)

    space = cluster.space("tagged")
    dataset = in_bucket(store, space, "set", "versioned", automaticTags={})
    store.s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
    store.s3.put_object(Bucket="versioned", Key="labels", Body=b"first")
    start(space, dataset, member("early", "n1"), pod("follower", claim("set"), "n1"))
    store.s3.put_object(Bucket="versioned", Key="labels", Body=b"second")
    plugin("sync", "set")
    wait_for("the next version", lambda: space.sh("follower", "cat /data/labels") == "second", LONG)
    start(space, member("late", "n2"))
    assert [space.sh(name, "cat /data/labels") for name in ("early", "late")] == ["first"] * 2

    space.kubectl("create", "rolebinding", "ann", "--clusterrole=edit", "--user=ann")
    assert plugin("tag", "set", "prod", "--as=ann", check=None) == "prod is version 2 of tagged/set\n"
    assert plugin("diff", "set", "run-42", "prod", "--as=ann") == "~ labels (5 B -> 6 B)\n"
    assert re.search(r"prod +2 .* never\nrun-42 +1 ", plugin("tag", "set"))
    assert "tags: run-42" in plugin("versions", "set")

    for wrong in "v3", "0", "A":
        assert "spec.version" in space.kubectl("patch", "dataset/set", "--type=merge", "-p", json.dumps({"spec": {"version": wrong}}),
                                               check=False)
    space.kubectl("patch", "dataset/set", "--type=merge", "-p", '{"spec": {"version": "paper"}}')
    assert space.reason("dataset/set", "Ready", "VersionMissing")["message"] == "the tag paper does not exist"
    plugin("tag", "set", "paper", "run-42")
    wait_for("the tagged version", lambda: space.sh("follower", "cat /data/labels") == "first", LONG)
    space.wait("dataset/set")


def test_a_pod_reads_one_store_and_writes_to_two_others(cluster, store):
    inputs, team = cluster.space("inputs"), cluster.space("team")
    raw = in_bucket(store, inputs, "raw", "raw")
    store.s3.put_object(Bucket="raw", Key="table", Body=b"rows")
    to_team = {"to": [{"namespace": "team"}], "volume": {"create": False}}
    inputs.apply(raw, in_bucket(store, inputs, "results", "results", "WriteThrough"),
                 larder("DatasetGrant", "raw", dataset="raw", **to_team))
    team.apply(in_bucket(store, team, "logs", "logs", "WriteThrough"), pvc("work", "work"),
               pod("etl", claim("work"), "n1", securityContext={"runAsUser": 0}))
    team.told("etl", "directory results", "may not read inputs/results")
    inputs.apply(larder("DatasetGrant", "results", dataset="results", access="ReadWrite", **to_team))
    team.wait("pod/etl")
    team.sh("etl", "cp /data/in/table /data/results/ && echo done > /data/logs/etl")
    assert store.s3.get_object(Bucket="results", Key="table")["Body"].read() == b"rows"
    assert store.s3.get_object(Bucket="logs", Key="etl")["Body"].read() == b"done\n"
    assert "Read-only" in team.sh("etl", "touch /data/stray", check=False)

    inline = {"csi": {"driver": "csi.larder.dev", "readOnly": True, "volumeAttributes": {"datasets": "logs"}}}
    start(team, pod("viewer", inline, "n2"))
    assert team.sh("viewer", "cat /data/logs/etl") == "done\n" and "Read-only" in team.sh("viewer", "rm /data/logs/etl", check=False)
    team.kubectl("delete", "dataset/logs", "--wait=false")
    team.until("dataset/logs", lambda found: all(name in condition(found, "InUse").get("message", "") for name in ("etl", "viewer")))
    team.kubectl("delete", "pods", "--all")
    team.kubectl("wait", "--for=delete", "dataset/logs", f"--timeout={LONG}s")
    assert not any("/volumes/" in path and path.endswith(("/in", "/results", "/logs")) for path, _ in cluster.mounts("n1"))


def test_boto3_gets_what_the_service_account_of_its_pod_may_mount(cluster):
    def job(space, account):
        one = with_python(pod(account, {"emptyDir": {}}, serviceAccountName=account, securityContext={"runAsUser": 0}))
        one["spec"]["volumes"] += guide["volumes"]
        one["spec"]["containers"][0]["volumeMounts"] += guide["containers"][0]["volumeMounts"]
        one["spec"]["containers"][0]["env"] = guide["containers"][0]["env"]
        space.kubectl("create", "serviceaccount", account)
        start(space, one)

    def put(space, account):
        script = "import boto3; s3 = boto3.client('s3'); s3.put_object(Bucket='owner.shared', Key='a', Body=b'a'); print('written')"
        return space.kubectl("exec", account, "--", sys.executable, "-c", script, check=None)

    section = (ROOT / "docs/guides/s3-gateway.md").read_text().split("## Log in as a pod\n")[1]
    guide = yaml.safe_load(re.search(r"```yaml\n(.*?)```", section, re.S)[1])
    owner, jobs = cluster.space("owner"), cluster.space("jobs")
    owner.apply(larder("Dataset", "shared", **SCRATCH),
                larder("DatasetGrant", "shared", dataset="shared", access="ReadWrite",
                       to=[{"namespace": "jobs", "serviceAccounts": ["etl"]}]))
    jobs.apply(binding("larder-s3"))
    job(jobs, "etl")
    job(jobs, "other")
    wait_for("the write", lambda: put(jobs, "etl"), LONG, lambda said: said == "written\n")
    wait_for("the refusal", lambda: put(jobs, "other"), LONG, lambda said: "This key may not read Dataset owner/shared" in said)
    jobs.kubectl("delete", "rolebinding/larder-s3")
    wait_for("the refusal", lambda: put(jobs, "etl"), LONG, lambda said: "not enabled in the namespace of jobs/etl" in said)
