"""A whole cluster with the chart in it, and what tests do there by kubectl and helm.

It is one of e2e/cluster, made for them. With LARDER_HERE it is that of KUBECONFIG: e2e/cluster/README.md says what that needs.
"""

import contextlib
import functools
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import time
import unittest  # pytest knows its skips, and the benchmarks have no pytest

import basics
from basics import ROOT, build_dir
from kubernetes import Kubernetes

import programs  # of bench/, which basics has put on the path

IS_OWN = "LARDER_HERE" not in os.environ
HERE = os.environ.get("LARDER_HERE", "10.200.0.1")  # this machine, for pods
REGISTRY = os.environ.get("LARDER_REGISTRY", "localhost")
HAS_LARDER = "tests/has-cache"  # the label of the nodes that get it
LONG = 240  # seconds that anything may take on a machine that is busy
CACHE = pathlib.Path(os.environ.get("KCACHE") or pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "larder-e2e")
BIN = CACHE / "bin"
CGROUP_V2 = os.path.exists("/sys/fs/cgroup/cgroup.controllers")


def wait_for(what, look, timeout, holds=bool):
    """As basics.wait_for(), with longer pauses: polling kubectl without them takes a whole CPU from the cluster."""
    return basics.wait_for(what, look, timeout, lambda value: holds(value) or time.sleep(0.5))


def why_no_cluster(nodes):
    """None: this machine can have one."""
    release = pathlib.Path("/etc/os-release").read_text(encoding="utf-8")
    if 'VERSION_ID="12"' not in release:
        return "the test cluster is made of packages of Debian 12; run this there"
    if nodes and IS_OWN and not CGROUP_V2 and not os.path.isdir("/sys/fs/cgroup/memory"):
        return "the nodes of the test cluster need cgroups with the memory controller"
    return None


def need_cluster_tools(nodes=False, csi=False):
    """Skips, or in CI fails, where there can be none."""
    why = why_no_cluster(nodes)
    if why:
        raise (AssertionError if os.environ.get("CI") == "true" else unittest.SkipTest)(why)
    subprocess.run([ROOT / "e2e/cluster/build", "all" if csi else "nodes" if nodes else "helm"], check=True)


def pytorch_environment():
    prefix = CACHE / "training"
    if not (prefix / "bin/python").exists():
        if not shutil.which("micromamba"):
            raise unittest.SkipTest("PyTorch 2 is installed with micromamba")
        subprocess.run(["micromamba", "create", "-qy", "-p", prefix, "--override-channels", "-c", "conda-forge", "pytorch-cpu=2.14.1",
                        "transformers", "accelerate"], check=True)
    return prefix


def readme_blocks():
    """The commands of its chapter on Kubernetes."""
    chapter = (ROOT / "README.md").read_text().split("\n## In Kubernetes\n")[1].split("\n## ")[0]
    return re.findall(r"```sh\n(.*?)```", chapter, re.S)


def released_chart(cluster, folder, commit):
    """Loads the images of that release, with the tag `released`, and returns its chart. @folder gets their files.
    Today's script packs them, because the release's refuses the libraries that a newer compiler has added."""
    found = subprocess.run(["sh", ROOT / "mk/released.sh", commit], stdout=subprocess.PIPE, text=True, check=False)
    if found.returncode == 3:
        raise unittest.SkipTest("this clone lacks the released commit")
    found.check_returncode()
    tree = pathlib.Path(found.stdout.strip())
    for name in "bin", "libexec":
        (folder / name).symlink_to(tree / "build" / name)
    for name in "mounter", "node", "csi", "master", "operator":
        subprocess.run([sys.executable, "-B", ROOT / "images/make.py", folder, "released", f"larder-{name}"], check=True)
    cluster.script("load-image", *folder.glob("images/*.tar"))
    return tree / "charts/larder"


def larder(kind, name, **spec):
    return {"apiVersion": "larder.dev/v1alpha1", "kind": kind, "metadata": {"name": name}, "spec": spec}


def condition(found, kind):
    return next((one for one in found.get("status", {}).get("conditions", []) if one["type"] == kind), {})


@functools.cache
def kstatus_program():
    return programs.go_build(ROOT / "e2e/support/kstatus", build_dir() / "live/kstatus", "-trimpath", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w")


def kstatus(*objects):
    """Of each: InProgress, Current, Failed or Terminating."""
    said = subprocess.run([kstatus_program()], input="\n".join(map(json.dumps, objects)), stdout=subprocess.PIPE, text=True, check=True)
    return said.stdout.split()


def claim(name):
    return {"persistentVolumeClaim": {"claimName": name}}


def pod(name, volume, node=None, mount=None, **spec):
    """One of uid 1000 that has @volume at /data, and waits."""
    container = {"name": "c", "image": f"{REGISTRY}/busybox:1", "command": ["sleep", "86400"],
                 "volumeMounts": [{"name": "data", "mountPath": "/data", **(mount or {})}]}
    where = {"nodeSelector": {"kubernetes.io/hostname": node}} if node else {}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": {"name": name},
            "spec": {"containers": [container], "volumes": [{"name": "data", **volume}], "terminationGracePeriodSeconds": 1,
                     "securityContext": {"runAsUser": 1000}, **where, **spec}}


class Tools(Kubernetes):
    """kubectl and helm, as the administrator."""

    def __init__(self, folder):
        super().__init__(folder)
        self.spaces = []
        self.environment = {name: value for name, value in self.environment.items() if not name.lower().endswith("_proxy") and not name.startswith("AWS_")}
        self.environment.update(KUBECONFIG=str(self.run / "admin.kubeconfig"), KUBECACHEDIR=str(folder / "cache"), HELM_CACHE_HOME=str(folder / "helm"),
                                PATH=f"{BIN}:{build_dir() / 'bin'}:{os.environ['PATH']}")

    def command(self, *words, text=None, check=True, **more):
        done = subprocess.run(words, env={**self.environment, **more}, input=text, capture_output=True, text=True, cwd=ROOT, timeout=3 * LONG,
                              check=False)
        assert (done.returncode == 0) == check or check is None, f"{words}: {done.returncode}\n{done.stdout}{done.stderr}"
        return done.stdout if check else done.stdout + done.stderr

    def kubectl(self, *words, **more):
        return self.command("kubectl", *words, **more)

    def space(self, name):
        self.kubectl("create", "namespace", name)
        self.spaces.append(name)
        return Space(self, name)


class Space:
    """A namespace."""

    def __init__(self, tools, name):
        self.tools, self.name = tools, name

    def kubectl(self, *words, **more):
        return self.tools.kubectl("-n", self.name, *words, **more)

    def apply(self, *objects):
        """Pods wait for their namespace's account."""
        if any(one["kind"] == "Pod" for one in objects):
            wait_for("the default account", lambda: self.all("serviceaccounts"), LONG)
        self.kubectl("apply", "--server-side", "-f", "-", text="\n".join(map(json.dumps, objects)))

    def get(self, what):
        return json.loads(self.kubectl("get", what, "-o", "json"))

    def all(self, plural, *words):
        return json.loads(self.kubectl("get", plural, *words, "-o", "json"))["items"]

    def wait(self, what, kind="Ready", *more):  # pylint: disable=keyword-arg-before-vararg
        self.kubectl("wait", f"--for=condition={kind}", f"--timeout={LONG}s", what, *more)

    def until(self, what, holds):
        return wait_for(f"{what} in {self.name}", lambda: self.get(what), LONG, holds)

    def reason(self, what, kind, reason):
        """That condition, once it has the reason."""
        return condition(self.until(what, lambda found: condition(found, kind).get("reason") == reason), kind)

    def sh(self, name, script, **more):
        return self.kubectl("exec", name, "--", "sh", "-c", script, **more)

    def events(self, name):
        return [event["message"] for event in self.all("events", f"--field-selector=involvedObject.name={name}")]

    def told(self, name, *words):
        """The first event of that object which has all of them."""
        def matching(messages):
            return [message for message in messages if all(word in message for word in words)]
        return matching(wait_for(f"an event of {name} with {words}", lambda: self.events(name), LONG, matching))[0]


class Cluster(Tools):
    host = HERE
    MADE = ("pod/reader", "secret/first-keys", "rolebinding/larder-credentials", "namespace/larder")  # by the README

    def __init__(self, folder):
        super().__init__(folder)
        self.home = Space(self, "larder")
        self.nodes = []
        if not IS_OWN:
            assert "KUBECONFIG" in os.environ, "LARDER_HERE needs KUBECONFIG: no cluster is taken unless it is named"
            self.environment["KUBECONFIG"] = os.environ["KUBECONFIG"]

    def up(self):
        if IS_OWN:
            self.script("up", "3")
            self.script("load-image", *sorted((build_dir() / "images").glob("*.tar")), *CACHE.glob("images/csi-*.tar"))
        assert "larder.dev" not in self.kubectl("get", "crds", "-o", "name"), "this cluster has a Larder already, which the tests would uninstall"
        there = self.kubectl("get", "--ignore-not-found", "-n", "default", "-o", "name", *self.MADE)
        assert not there, f"this cluster has what the tests would make and then delete: {there}"
        nodes = [one["metadata"]["name"] for one in self.home.all("nodes") if not one["spec"].get("taints")]
        assert len(nodes) >= 3, f"three nodes without a taint are needed, not {nodes}"
        self.nodes = nodes  # from now on there is something to take away
        self.kubectl("label", "nodes", *self.nodes, f"{HAS_LARDER}=yes")
        if not IS_OWN:
            probes = self.space("probes")
            root = {"securityContext": {"runAsUser": 0}, "hostPID": True, "tolerations": [{"operator": "Exists"}]}
            for node in self.nodes:
                probe = pod(node, {"emptyDir": {}}, node, **root)
                probe["spec"]["containers"][0]["securityContext"] = {"privileged": True}
                probes.apply(probe)
            probes.wait("pods", "Ready", "--all")

    def down(self):
        if IS_OWN:
            self.script("down")
        elif self.nodes:
            self.kubectl("delete", "--ignore-not-found", "-n", "default", "pod/reader")
            for name in self.spaces:
                self.kubectl("delete", "pods", "--all", "-n", name)
            self.command("helm", "uninstall", "larder", "-n", "larder", "--wait", "--ignore-not-found", f"--timeout={LONG}s")
            self.kubectl("label", "nodes", *self.nodes, f"{HAS_LARDER}-")
            self.kubectl("delete", "--ignore-not-found", "-n", "default", *self.MADE, *(f"namespace/{name}" for name in self.spaces))

    @staticmethod
    def need_own():
        """For tests that look at the processes of nodes, or switch those off."""
        if not IS_OWN:
            raise unittest.SkipTest("needs the insides of a cluster of e2e/cluster: run it without LARDER_HERE")

    def inside(self, node, *words, **more):
        if IS_OWN:
            return self.command(ROOT / "e2e/cluster/node", "in", node, *words, **more)
        return self.kubectl("exec", "-n", "probes", node, "--", "nsenter", "-t1", "-m", "-n", "--", "/usr/bin/env",
                            "PATH=/usr/sbin:/usr/bin:/sbin:/bin", *words, **more)

    def own(self, component, node=None):
        """Pods of Larder."""
        return [one for one in self.home.all("pods", f"-lapp.kubernetes.io/name=larder-{component}") if node in (None, one["spec"].get("nodeName"))]

    def pids(self, found):
        """Of the processes of a pod, its sandbox apart, on this machine."""
        ids = [one["containerID"].split("//")[1] for one in found["status"].get("containerStatuses", []) if "containerID" in one]
        top = pathlib.Path("/sys/fs/cgroup" if CGROUP_V2 else "/sys/fs/cgroup/pids") / f"k{found['spec']['nodeName']}"
        return sorted(int(pid) for one in ids for path in top.glob(f"**/{one}/cgroup.procs") for pid in path.read_text().split())

    def mounts(self, node):
        """Of datasets: (where, device)."""
        table = self.inside(node, "cat", "/proc/1/mountinfo")
        return [(line.split()[4], line.split()[2]) for line in table.splitlines() if " - fuse.larder " in line]

    def settle(self):
        """Until all of Larder runs as its present templates say."""
        sets = self.home.kubectl("get", "daemonsets", "-oname", "-lapp.kubernetes.io/name in (larder-node,larder-csi)").split()
        for what in "statefulset/larder-master", "deployment/larder-operator", *sets:
            self.home.kubectl("rollout", "status", what, f"--timeout={LONG}s")
        wait_for("the mounters of all pools", lambda: self.home.all("daemonsets", "-lapp.kubernetes.io/name=larder-mounter"), LONG,
                 lambda found: all(sum(one["status"].get(count, 0) for one in found) == len(self.nodes)
                                   for count in ("numberReady", "updatedNumberScheduled")))

    def requests(self):
        """What service accounts have asked of the API server."""
        lines = (self.run / "audit.log").read_text().splitlines(keepends=True)
        return [json.loads(line) for line in lines if line.endswith("\n")]

    def logs(self):
        """What the pods of Larder have said last, for a test that fails."""
        parts = [self.kubectl("get", "pods,datasets,dataloads,cachenodes", "-A", "-o", "wide", check=None)]
        for path in sorted(self.run.glob("nodes/*/var/log/pods/larder_*/*/*.log")):
            with contextlib.suppress(OSError):
                lines = [line.split(" ", 3)[-1][:360] for line in path.read_text(errors="replace").splitlines() if "INFO" not in line]
                parts += [f"-- {path.relative_to(self.run).parts[1]} {path.parts[-3][7:40]}", *lines[-5:]] * bool(lines)
        return "\n".join(parts)
