"""deploy/try on the test cluster (make test SUITE=packages). kind and minikube are stand-ins that import the archive with ctr."""

import json
import os
import signal
import subprocess
import urllib.request

import pytest

from basics import ROOT, build_dir
from harness import own_folder
from installed import Cluster, need_cluster_tools, readme_blocks

pytestmark = [pytest.mark.cluster, pytest.mark.heavy]
# With buildah, the image docker.io/library/debian:12 must be available.
TRY = ("deploy/try", "--context", "x", f"--engine={os.environ.get('LARDER_ENGINE', 'make')}")


@pytest.fixture(scope="module")
def cluster():
    Cluster.need_own()
    need_cluster_tools(nodes=True)
    with own_folder() as folder:
        one = Cluster(folder)
        for name in "kind", "minikube":
            (folder / name).write_text(f'#!/bin/sh\necho "{name} $*"\n[ -n "$STOP" ] || exec {ROOT}/e2e/cluster/load-image "$3"\n')
            (folder / name).chmod(0o755)
        one.environment.update(PATH=f"{folder}:{one.environment['PATH']}", B=os.path.relpath(build_dir(), ROOT))
        try:
            one.script("up", "1")
            yield one
        finally:
            one.script("down")


def test_problems_are_found_before_the_build(cluster):
    def refusal(*words):
        said = cluster.command(*words, check=False)
        assert "building" not in said
        return said
    assert "--context" in refusal("deploy/try")
    assert "choose one of: x" in refusal("deploy/try", "--context=other")
    assert "--registry" in refusal(*TRY)
    assert "not found" in refusal(*TRY, "--storage-class=fast")
    cluster.kubectl("create", "namespace", "larder")
    assert "is not from a trial" in refusal(*TRY, "--remove")
    cluster.kubectl("delete", "namespace", "larder")


def test_a_trial_reads_writes_and_leaves_nothing(cluster):
    cluster.kubectl("label", "node/n1", "minikube.k8s.io/name=mine")
    said = cluster.command(*TRY, check=False, STOP="1")
    assert "larder-mounter.tar --profile mine" in said and "minikube has not loaded" in said
    cluster.kubectl("patch", "node/n1", "-p", json.dumps({"spec": {"providerID": "kind://docker/laptop/n1"}}))
    cluster.kubectl("config", "unset", "current-context")  # so that any call without the context fails
    said = cluster.command(*TRY)
    cluster.kubectl("config", "use-context", "x")
    for words in "kind load image-archive", "--name laptop", "read and verified 101 files", "the same bytes in the bucket", "--remove":
        assert words in said
    for _ in range(2):
        with subprocess.Popen([*TRY, "--console"], cwd=ROOT, env=cluster.environment, stdout=subprocess.PIPE, text=True,
                              start_new_session=True) as console:
            try:
                url = console.stdout.readline().split()[1]
                direct = urllib.request.build_opener(urllib.request.ProxyHandler({}))
                assert b"larder-try/samples" in direct.open(f"{url}api/overview").read()
            finally:
                os.killpg(console.pid, signal.SIGTERM)

    keys = {"AWS_ACCESS_KEY_ID": "a", "AWS_SECRET_ACCESS_KEY": "b"}
    manifests = cluster.kubectl("larder", "create", "first", "s3://on-amazon", "--region=us-east-1", "--dry-run", **keys)
    assert "first created" in cluster.kubectl("apply", "--dry-run=server", "-f", "-", text=manifests)
    cluster.command("bash", "-ec", readme_blocks()[-1], BUCKET="samples", AWS_ENDPOINT_URL="http://store.larder-try.svc:9000", **keys)
    assert "your own Datasets" in cluster.command(*TRY, "--remove", check=False)
    cluster.kubectl("delete", "pod/reader", "dataset/first")
    cluster.command(*TRY, "--remove")
    assert "larder" not in cluster.kubectl("get", "namespaces,crds,csidrivers,clusterroles,pv", "-oname")
    assert not cluster.inside("n1", "find", "/var/lib/larder", "-type", "f")


def test_a_cluster_that_refuses_privileges_gets_a_restricted_trial(cluster):
    cluster.kubectl("patch", "node/n1", "-p", json.dumps({"spec": {"providerID": "kind://docker/laptop/n1"}}))
    rule = {"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}
    specs = {"ValidatingAdmissionPolicy": {"matchConstraints": {"resourceRules": [rule]},
                                           "validations": [{"expression": "object.spec.?volumes.orValue([]).all(v, !has(v.hostPath))"}]},
             "ValidatingAdmissionPolicyBinding": {"policyName": "no-hosts", "validationActions": ["Deny"]}}
    cluster.home.apply(*({"apiVersion": "admissionregistration.k8s.io/v1", "kind": kind, "metadata": {"name": "no-hosts"}, "spec": spec}
                         for kind, spec in specs.items()))
    try:
        said = cluster.command(*TRY, check=False)
        assert "add --restricted" in said and "building" not in said
        assert "Larder works" in cluster.command(*TRY, "--restricted")
        cluster.command(*TRY, "--remove")
    finally:
        cluster.kubectl("delete", *(f"{kind}/no-hosts" for kind in specs))
