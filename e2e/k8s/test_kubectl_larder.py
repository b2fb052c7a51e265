"""kubectl larder, called by kubectl, against a real API server with the operator, a master and a node (those of test_operator.py).

No kubelet runs. So pods are objects only, and what `kubectl exec` would run in one runs here, once the API server has allowed it;
test_kubernetes.py has the same with real pods.
"""

import json
import os
import pathlib
import pty
import re
import select
import subprocess

import pytest
import yaml

from api_proxy import Proxy, harmless
from harness import ROOT, Origin, build_dir, free_port, random_bytes, wait_for
from installed import BIN, LONG, condition
from test_masters import api  # noqa: F401
from test_operator import OURS, Operator, plane, slowly  # noqa: F401

pytestmark = pytest.mark.cluster
FILES = {"train/a": random_bytes(1 << 20, 1), "train/b": random_bytes(1 << 20, 2), "odd/\x1b[2J\x9b": b"odd", "mixed/good": b"good",
         "mixed/bad": b"bad", "slow": random_bytes(32 << 20, 3)}

EXEC_HERE = """#!/bin/sh
case "$*" in *larder-browser:443/proxy/run*) [ -e {folder}/browser-url ] && exec curl -sSk --data-binary @- "$(cat {folder}/browser-url)";; esac
[ "$1" = exec ] || exec {kubectl} "$@"
echo "$@" >>{folder}/execs
[ -e {folder}/dead-"$4" ] && echo "Error from server: error dialing backend: dial tcp: i/o timeout" >&2 && exit 1
{kubectl} "$@" 2>&1 | grep forbidden >&2 && exit 1
while [ "$1" != -- ]; do shift; done
shift
unshare -m sh -c 'mount -t tmpfs none /run && mkdir -p /run/larder/default && ln -s {folder}/node /run/larder/default/ && exec "$@"' - "$@" && exit
echo "command terminated with exit code 1" >&2
exit 1
"""


class Person:
    """The administrator, with the dataset `data` in a namespace that ann may edit, and nothing else."""

    def __init__(self, plane, store):  # noqa: F811
        self.kube, self.store, self.space = plane.kube, store, plane.namespace()
        (plane.folder / "shim").mkdir()
        (plane.folder / "shim/kubectl").write_text(EXEC_HERE.format(kubectl=BIN / "kubectl", folder=plane.folder))
        (plane.folder / "shim/kubectl").chmod(0o755)
        self.environment = {**self.kube.environment, "PATH": f"{plane.folder}/shim:{self.kube.environment['PATH']}"}
        for path, data in FILES.items():
            (store.root / "bucket" / path).parent.mkdir(parents=True, exist_ok=True)
            (store.root / "bucket" / path).write_bytes(data)
        for role in "larder-view", "larder-edit":
            self.bind(self.space, role, "ann")
        self.elsewhere = plane.namespace()
        made = [plane.make(space, "Dataset", name, sources=[{"s3": {"bucket": bucket, "endpoint": store.endpoint}, "anonymous": True}])
                for space, name, bucket in ((self.space, "data", "bucket"), (self.elsewhere, "broken", "bukket"),
                                            (self.elsewhere, "denied", "bucket"))]
        for path in made[0], made[2]:
            plane.until(path, "Ready")
        slowly("the refusal", lambda: condition(self.kube.ask("GET", made[1]), "Ready").get("reason") == "SourceNotFound")
        plane.until(f"{OURS}/cachenodes/n1", "Ready")

    def bind(self, namespace, role, user):
        self.kube.make(f"/apis/rbac.authorization.k8s.io/v1/namespaces/{namespace}/rolebindings", f"{user}-{role}",
                       roleRef={"kind": "ClusterRole", "name": role}, subjects=[{"kind": "User", "name": user}])

    def start(self, *words, **more):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "stderr": subprocess.PIPE}
        return subprocess.Popen([BIN / "kubectl", "larder", "-n", self.space, *words], env=self.environment, text=True, **{**pipes, **more})

    def run(self, *words, status=0, text=""):
        """(output, errors)"""
        with self.start(*words) as process:
            out, errors = process.communicate(text, timeout=LONG)
        assert process.returncode == status, out + errors
        assert not re.search(r"[\x00-\x09\x0b-\x1f\x7f-\x9f]", out + errors)
        return out, errors

    def json(self, *words, **more):
        return json.loads(self.run(*words, "-o", "json", **more)[0])

    def path(self, name):
        """Of what it calls dataload/NAME."""
        return f"{OURS}/namespaces/{self.space}/{name.replace('/', 's/')}"


@pytest.fixture(scope="module")
def person(plane):  # noqa: F811
    (plane.folder / "s3").mkdir()
    store = Origin(plane.folder / "s3")
    with Proxy(plane.kube, harmless) as proxy:
        operator = Operator(plane, proxy)
        try:
            yield Person(plane, store)
        finally:
            operator.end()
            store.stop()


def children(pid):
    return [int(child) for child in pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="utf-8").split()]


def watch_of(process):
    def watches():
        try:
            return [child for child in children(process.pid) if "--watch" in pathlib.Path(f"/proc/{child}/cmdline").read_text(encoding="utf-8")]
        except OSError:
            return []
    return wait_for("its watch", watches, LONG)[0]


def test_who_may_edit_a_namespace_loads_and_evicts(person):
    out, errors = person.run("load", "data", "/val/", "--detach", "--as=ann")
    assert re.fullmatch(r"dataload/data-\w{5}\n", out) and not errors
    assert person.kube.ask("GET", person.path(out.strip()))["spec"]["paths"] == ["val", "val/**"]
    assert person.run("load", "data", "train", "--as=ann")[0] == "2 files, 2.0 MiB cached\n"
    evicted = person.json("evict", "data", "--list", "-", "--as=ann", text="/train/a\n")
    assert (evicted["spec"]["list"], evicted["spec"]["ttlAfterFinished"], evicted["status"]["bytesFreed"]) == (["train/a"], "1d", 1 << 20)


def test_an_eviction_that_cannot_work_fails_at_once(plane, person):  # noqa: F811
    space = plane.namespace()
    path = plane.make(space, "Dataset", "kv", write={"mode": "Cache"})
    plane.until(path, "Ready")
    errors = person.run("evict", "kv", "-n", space, "--backoff-limit=1", status=1)[1]
    assert f"has failed: Rejected: {space}/kv has no store" in errors and "BackOff" not in errors
    person.kube.ask("DELETE", path)
    slowly("it to go", lambda: not plane.at_master(space)[0])


def test_loads_that_fail_tell_status_and_key(person):
    person.store.fault(match="mixed/bad", status=403, code="AccessDenied")
    with (person.start("load", "denied:/mixed", "--backoff-limit=0", "-n", person.elsewhere) as partly,
          person.start("load", "data", "none/*") as nothing):
        out, errors = partly.communicate(timeout=LONG)
        assert (partly.returncode, out) == (3, "1 file, 4 B cached\n"), errors
        assert re.search(r"^kubectl larder: /mixed/bad: .*HTTP 403.* \(key \S*mixed/bad, node n1\)$", errors, re.M), errors
        assert "has failed: BackOffLimitExceeded" in errors
        out, errors = nothing.communicate(timeout=LONG)
        assert (nothing.returncode, out) == (1, "") and errors.endswith("the given paths. Check the spelling. A load's paths start at the root of the dataset.\n"), errors
    person.store.heal()


def test_progress_is_shown_and_outlives_a_broken_watch(person):
    ours, theirs = pty.openpty()
    seen = ""

    def until(pattern):
        nonlocal seen
        while not re.search(pattern, seen):
            assert select.select([ours], [], [], LONG)[0], seen
            seen += os.read(ours, 4096).decode()
        return re.search(pattern, seen)[0]

    with person.start("load", "data", "slow", "--bandwidth=1Mi", stderr=theirs) as process:
        os.close(theirs)
        name = until(r"dataload/data-\w{5}")
        os.kill(watch_of(process), 9)
        until(r"\r[\d.]+ \w+ of 32.0 MiB \(\d+%\), 0 of 1 files, [\d.]+ \w+/s, \w+ left\x1b\[K")
        assert re.search(rf"^{name} of {person.space}/data: Running: .* of 32.0 MiB", person.run("status", "data")[0], re.M)
        person.kube.ask("DELETE", person.path(name))
        until(f"kubectl larder: {name} was deleted before it finished")
        assert process.wait(LONG) == 1
    os.close(ours)


def test_a_load_says_why_it_waits_and_goes_on_without_its_watcher(person):
    with person.start("load", "data", "--node-selector=pool=gpu", "--bandwidth=200Mi") as process:
        name = process.stderr.readline().split()[0]
        assert any(line.startswith("waiting: NoNodes: no running cache node matches spec.nodeSelector") for line in process.stderr)
        watch = watch_of(process)
        process.kill()
    wait_for("its kubectl to end", lambda: not os.path.exists(f"/proc/{watch}/exe"), LONG)
    assert person.kube.ask("GET", person.path(name))["spec"] == {"dataset": "data", "nodeSelector": {"pool": "gpu"}, "bandwidth": "200Mi",
                                                                 "backoffLimit": 6, "suspend": False, "ttlAfterFinished": "1d"}


def test_status_shows_what_the_person_may_read(person):
    out, _ = person.run("status", "-A")
    assert re.search(rf"^{person.space}/data: version 1, 6 files, 34.0 MiB, \d+% cached\n(  .*\n)*?  Ready +True +Committed: ", out, re.M), out
    assert re.search(rf"^{person.elsewhere}/broken: no version yet\n(  .*\n)*?  Ready +False SourceNotFound: .*HTTP 404", out, re.M), out
    assert re.search(r"^node n1: Serving", out, re.M), out
    told = person.json("status", "--as=ann")
    assert ([one["metadata"]["name"] for one in told["datasets"]], told["nodes"], list(told["notShown"])) == (["data"], [], ["nodes"])
    assert 'user "ann" cannot list resource "cachenodes"' in told["notShown"]["nodes"]


@pytest.mark.parametrize("words, status, sentence", [
    ("load dtaa", 1, r'there is no dataset "dtaa" in the namespace space-\d+; did you mean "data"\?'),
    ("evict data --as=bob", 1, r'user "bob" cannot create resource "dataevicts" .*; ask an administrator for this permission'),
    ("status --context=none", 1, r"kubectl: .*context.*none.*"),
    ("doctor --kubeconfig=/nonexistent", 1, r"kubectl: .*/nonexistent: no such file or directory"),
    ("load\x1b data", 2, r'unknown command "load\?"; did you mean "load"\?'),
])
def test_a_mistake_is_one_sentence(person, words, status, sentence):
    out, errors = person.run(*words.split(), status=status)
    assert not out and re.fullmatch(f"kubectl larder: {sentence}\n", errors), errors


def findings(person, *words, status):
    return {(one["check"], name): one for one in person.json("doctor", *words, status=status) for name in one["of"] or [""]}


def test_doctor_tells_what_is_missing_and_skips_what_it_may_not_see(person):
    found = findings(person, "-A", status=1)
    assert {key for key, one in found.items() if one["finding"] == "failed"} == {
        ("CSIDriver", "csi.larder.dev"), ("driver", ""), ("Datasets", f"{person.elsewhere}/broken"),
        *(("pods", f"larder-{name}") for name in ("master", "operator", "node", "csi", "mounter"))}
    assert all(one["remedy"] for one in found.values() if one["finding"] == "failed")
    assert found["Datasets", f"{person.elsewhere}/broken"]["remedy"] == "Check the name and the endpoint."
    out, _ = person.run("doctor", "--as=ann")  # a tenant cannot tell whether the installation is restricted
    assert [line.split()[:2] for line in out.splitlines() if not line.startswith(" ")] == [
        ["ok", "CRDs"], *(["skipped", name] for name in ("CSIDriver", "pods", "CacheNodes")),
        ["ok", "Datasets"], ["skipped", "mounts"], ["skipped", "machines"]], out


@pytest.fixture(scope="module")
def pods(plane, person):  # noqa: F811
    """Those of the chart's templates, as if they ran in the namespace `cache`; and one that is only labelled so in another."""
    kube = plane.kube
    kube.make("/api/v1/namespaces", "cache")
    kube.make("/apis/storage.k8s.io/v1/csinodes", "n1", spec={"drivers": [{"name": "csi.larder.dev", "nodeID": "n1"}]})

    def run(namespace, name, template, node):
        containers = [{"name": one["name"], "image": "none"} for one in template["spec"]["containers"]]
        kube.make(f"/api/v1/namespaces/{namespace}/pods", name, labels=template["metadata"]["labels"], spec={"nodeName": node, "containers": containers})
        kube.ask("PATCH", f"/api/v1/namespaces/{namespace}/pods/{name}/status", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})

    for namespace in "cache", person.space:
        kube.account(namespace, "default")
    for one in filter(None, yaml.load_all(kube.command("helm", "template", "larder", "charts/larder", "-n", "cache", "--no-hooks"), yaml.CSafeLoader)):
        name = one["metadata"]["name"]
        if one["kind"] == "CSIDriver":
            one["metadata"]["annotations"] = {"meta.helm.sh/release-namespace": "cache"}
            kube.ask("POST", "/apis/storage.k8s.io/v1/csidrivers", one)
        elif one["kind"] in ("DaemonSet", "Deployment", "StatefulSet"):
            for namespace, node in [("cache", "n1"), ("cache", "n0"), (person.space, "n1")][:3 if name == "larder-node" else 1]:
                run(namespace, f"{name}-{node}", one["spec"]["template"], node)
    slowly("the label of the home", lambda: plane.homes(person.space))
    kube.make("/apis/rbac.authorization.k8s.io/v1/clusterroles", "pods", rules=[{"apiGroups": [""], "resources": ["pods"], "verbs": ["get", "list"]}])
    person.bind("cache", "pods", "ann")
    return plane.folder / "execs"


def test_ls_runs_on_a_home_or_says_which_right_is_missing(person, pods):
    assert person.run("ls", "-R", "data", "odd")[0] == "?[2J?\n"
    assert re.fullmatch(r"exec --namespace cache larder-node-n1 --container=node -- larder ls .*\n", pods.read_text())
    assert [one["path"] for one in person.json("ls", "data:/odd", "--node=n0")] == ["odd/\x1b[2J\x9b"]
    assert "larder-node-n0" in pods.read_text()
    assert person.run("where", "data", "odd")[0].endswith("  ?[2J?\n")
    assert person.json("where", "data:/odd", "--after=\x1b[2J\x9b")["entries"] == []
    assert person.run("ls", "data", "none", status=1)[1] == f'kubectl larder: there is no "none" in {person.space}/data\n'
    assert re.fullmatch(r'kubectl larder: ls needs permission .*"ann" cannot create resource "pods/exec" .* "cache"; ask .*\n',
                        person.run("ls", "data", "--node=n1", "--as=ann", "--larder-namespace=cache", status=1)[1])
    assert "ls needs the edit role" in person.run("ls", "data", "--as=ann", "--larder-namespace=cache", status=1)[1]


def test_commands_avoid_a_dead_node(person, pods):
    (dead := pods.with_name("dead-larder-node-n1")).touch()
    try:
        assert person.run("ls", "data", "mixed")[0] == "bad\ngood\n"
    finally:
        dead.unlink()
    assert re.findall("larder-node-(n.)", pods.read_text())[-2:] == ["n1", "n0"]
    leases = "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases"
    for node, minute in ("n0", "00"), ("n1", "01"):
        person.kube.make(leases, node, spec={"renewTime": f"2020-01-01T00:{minute}:00.000000Z"})
    try:
        for words in ["doctor"], ["top", "-ojson"]:
            pods.write_text("")
            person.run(*words)
            assert re.findall("larder-node-(n.) .* larder top", pods.read_text())[0] == "n1", words
    finally:
        for node in "n0", "n1":
            person.kube.ask("DELETE", f"{leases}/{node}")


def test_every_command_takes_a_claim(person, pods):
    annotations = {"larder.dev/dataset": f"{person.space}/data", "larder.dev/directory": "mixed"}
    person.kube.kubectl("-n", person.space, "create", "-f-", text=json.dumps({
        "apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": "part", "annotations": annotations},
        "spec": {"accessModes": ["ReadOnlyMany"], "volumeName": "part", "resources": {"requests": {"storage": "1Gi"}}}}))
    assert person.run("status", "part")[0].startswith(f"{person.space}/data: version 1")
    assert person.run("cat", "part", "good")[0] == person.run("cat", "data@1:/mixed/good")[0] == "good"
    assert person.json("stat", "part:/good")["path"] == "mixed/good"
    assert person.run("load", "part", "go*")[0] == "1 file, 4 B cached\n"
    assert person.json("evict", "part")["spec"].items() >= {"dataset": "data", "list": ["mixed"]}.items()
    assert person.run("load", "part@1", "good", "bad")[0].count("1 file") == 2
    assert "the latest version is 1" in person.run("sync", "part")[0] and "s3://bucket/" in person.run("doctor", "part")[0]
    assert "name the Dataset" in person.run("lost", "part", "--remove", status=1)[1]
    assert "pods/exec" in person.run("cat", "data:/mixed/good", "--as=ann", "--larder-namespace=cache", status=1)[1]
    pods.unlink()


@pytest.fixture
def tenant(plane, person, pods):  # noqa: F811
    """Runs the plugin as ann, with a larder-browser that the shim reaches in place of the API server's proxy."""
    folder, port = plane.folder / "browser", free_port()
    plane.kube.account_folder(folder, "larder", "larder-master")  # which may review tokens too
    (folder / "identity").mkdir()
    plane.kube.kubectl("-n", person.space, "create", "role", "tokens", "--verb=create", "--resource=serviceaccounts/token")
    plane.kube.kubectl("-n", person.space, "create", "rolebinding", "tokens", "--role=tokens", "--user=ann")
    script = f'mount -t tmpfs none /run && mkdir -p /run/larder/default && ln -s {plane.folder}/node /run/larder/default/ && exec "$@"'
    with subprocess.Popen(["unshare", "-m", "sh", "-c", script, "-", build_dir() / "libexec/larder/larder-operator", f"--browser={port}",
                           "--kubernetes", plane.kube.url, "--account", folder, "--identity", folder / "identity"]) as browser:
        try:
            url = f"https://127.0.0.1:{port}/run"
            wait_for("the browser", lambda: subprocess.run(["curl", "-sk", "-d", "{}", url], capture_output=True, check=False).stdout)
            (pods.parent / "browser-url").write_text(url)
            yield lambda *words, **more: person.run(*words, "--as=ann", "--larder-namespace=cache", **more)
        finally:
            (pods.parent / "browser-url").unlink(missing_ok=True)
            browser.terminate()


def test_a_tenant_sees_warnings_estimates_and_the_cause_of_a_failure(plane, person, tenant):  # noqa: F811
    out, errors = tenant("tag", "data", "run-1")
    assert out.startswith("run-1 is version 1") and "have no version id in their store" in errors
    tenant("tag", "data", "run-1", "--delete")
    assert "is not a valid tag" in tenant("tag", "data", "Run_1", status=2)[1]
    assert "is not a valid name for a snapshot" in tenant("snapshot", "create", "data", "a b", status=1)[1]

    (person.store.root / "copies").mkdir()
    path = plane.make(person.space, "Dataset", "copies", write={"mode": "WriteThrough", "replicas": 1},
                      sources=[{"s3": {"bucket": "copies", "endpoint": person.store.endpoint}, "anonymous": True}])
    plane.until(path, "Ready")
    assert tenant("cp", "-r", "data:/train", "copies:/a")[1].startswith("copying 2 files")
    person.store.fault(match="PUT copies", status=403, code="AccessDenied")
    errors = tenant("cp", "-r", "data:/train", "copies:/b", status=1)[1]
    person.store.heal()
    assert errors.startswith("copying 2 files") and errors.endswith("its directory has failed\nkubectl larder: every file failed\n")
    assert "/train: Permission denied\n" in errors

    tenant("cp", "-r", "data:/typo", "copies:/c", status=1)
    seen = person.json("top", "-A")
    assert sorted(job["files"] for job in seen["jobs"] if job["kind"] == "COPY") == [2, 3]  # the directory has failed too
    assert not [one for one in seen["problems"] if one["message"].startswith("job ")]
    person.kube.ask("DELETE", path)
    slowly("it to go", lambda: len(plane.at_master(person.space)[0]) == 1)


def test_a_store_error_that_recurs_is_counted_in_one_event(plane, person):  # noqa: F811
    def events():
        person.run("sync", "broken", "-n", person.elsewhere, status=1)
        return [one for one in plane.all(f"/apis/events.k8s.io/v1/namespaces/{person.elsewhere}/events") if "(request id " in one.get("note", "")
                and one["regarding"]["name"] == "broken"]

    found = slowly("three failures", events, lambda found: sum(one.get("series", {}).get("count", 1) for one in found) >= 3)
    assert len(found) == 1, found


@pytest.mark.usefixtures("pods")
def test_doctor_and_profile_run_on_a_node(person):
    assert re.search(r"ok +ranges", person.run("doctor", "data")[0])
    assert not person.json("doctor", "broken", "-n", person.elsewhere, status=1)[0]["good"]
    volume = {"name": "v", "csi": {"driver": "csi.larder.dev", "volumeAttributes": {"dataset": "data"}}}
    person.kube.make(f"/api/v1/namespaces/{person.space}/pods", "job",
                     spec={"nodeName": "n1", "containers": [{"name": "c", "image": "none"}], "volumes": [volume]})
    assert person.run("profile", "job", "--seconds=1")[1] == f"recording {person.space}/data on node n1\n"
    assert "mounts no Dataset" in person.run("profile", "larder-node-n1", status=1)[1]


@pytest.mark.usefixtures("pods")
def test_bench_runs_on_a_node_with_its_limits(person):
    steps = person.json("bench", "data", "slow", "--bytes=2Mi", "--seconds=60")["steps"]
    assert [step["bytes"] for step in steps if step["kind"] == "STORE"] == [2 << 20]


@pytest.mark.usefixtures("pods")
def test_doctor_finds_the_chart_in_order_and_asks_the_machines(person):
    found = findings(person, status=0)
    assert {one["finding"] for (check, _), one in found.items() if check != "machines"} == {"ok"}
    assert {name for check, name in found if check == "machines"} == {"n0", "n1"}
    refused = findings(person, "--as=ann", "--larder-namespace=cache", status=0)["machines", ""]
    assert refused["finding"] == "skipped" and "pods/exec" in refused["detail"]


def test_kubectl_and_bash_complete_words_and_names(person):
    assert person.kube.kubectl("__complete", "larder", "load", "-n", person.space, "d").splitlines() == ["data", ":4"]
    assert person.kube.kubectl("__complete", "larder", "load", "--band").startswith("--bandwidth\tmaximum bytes per second")
    for line, offered in ("kubectl-larder l", "ls load lost leftovers"), (f"kubectl-larder --namespace={person.elsewhere} ls b", "broken"):
        script = f'source {ROOT}/cli/kubectl/completion.bash; COMP_LINE=$1 COMP_POINT=${{#1}}; _kubectl_larder; echo "${{COMPREPLY[@]}}"'
        assert person.kube.command("bash", "-c", script, "-", line) == offered + "\n"


def test_the_manual_has_the_words_of_the_help():
    """That it is as its table would make it now, `make tidy` says."""
    def said(*words):
        return subprocess.run([build_dir() / "bin/kubectl-larder", *words], capture_output=True, text=True, check=True).stdout

    page = (ROOT / "docs/man/kubectl-larder.1").read_text().replace("\\-", "-")
    commands = re.findall(r"^  ([a-z]+) ", said("--help"), re.M)
    assert commands == re.findall(r"^\.SS (\w+)", page, re.M) == [
        "create", "status", "ls", "stat", "cat", "where", "du", "versions", "diff", "tag", "cp", "undelete", "snapshot", "load", "evict",
        "sync", "flush", "pending", "lost", "leftovers", "bench", "profile", "top", "ui", "bundle", "backup", "restore", "doctor"]
    assert {option for name in commands for option in re.findall(r"^ +(?:-\w, )?(--[a-z-]+)", said(name, "--help"), re.M)} == set(
        re.findall(r"\\fB(--[a-z-]+)", page))
    assert re.fullmatch(r"kubectl-larder \d+\.\d+\.\d+( \(commit [0-9a-f]{10}\))?\n", said("--version"))
