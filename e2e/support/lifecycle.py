"""What the tests of installation, upgrade and uninstallation share: a cluster, Helm, and pods that keep reading uncached files."""

import contextlib
import hashlib
import random

from harness import Origin, own_folder
from installed import HERE, LONG, Cluster, claim, larder, need_cluster_tools, pod, wait_for

CHART = "charts/larder"
WAIT = ("--wait", f"--timeout={2 * LONG}s")


@contextlib.contextmanager
def own_cluster(**environment):
    Cluster.need_own()
    need_cluster_tools(nodes=True)
    with own_folder() as folder:
        cluster = Cluster(folder)
        cluster.environment.update(environment)
        try:
            cluster.up()
            yield cluster
        finally:
            cluster.down()


@contextlib.contextmanager
def own_store():
    with own_folder() as folder:
        (folder / "s3").mkdir()
        store = Origin(folder / "s3", host=HERE)
        try:
            yield store
        finally:
            store.stop()


def helm(cluster, command, *arguments, program="helm", **options):
    if (command, *arguments[:1]) == ("install", CHART):
        arguments += ("--set=node.keepFree=1",)  # the nodes share this machine's disk, however full that is
    return cluster.command(program, command, "larder", *arguments, "-n", "larder", **options)


def dataset(store, name, prefix, **spec):
    source = {"s3": {"bucket": "bucket", "prefix": prefix, "endpoint": store.endpoint}, "anonymous": True}
    return larder("Dataset", name, sources=[source], **spec)


def mount_disk(cluster, node, path, mebibytes):
    image = cluster.run / f"nodes/{node}/{path.replace('/', '-')}.ext4"
    cluster.inside(node, "sh", "-c", f"mkfs.ext4 -q -m0 {image} {mebibytes}M && mkdir -p {path} && mount -o loop {image} {path}")


def staged_files(cluster, node, *disks):
    found = cluster.inside(node, "find", *disks, "-ignore_readdir_race", "-path", "*/staging/*", "-type", "f", "-size", "+0", check=None)
    return [line for line in found.splitlines() if line.startswith("/")]


def pod_uids(cluster):
    """Of Larder's pods that are not terminating."""
    pods = cluster.home.all("pods", "-lapp.kubernetes.io/part-of=larder")
    return {one["metadata"]["uid"] for one in pods if "deletionTimestamp" not in one["metadata"]}


def uninstall(cluster, program="helm"):
    helm(cluster, "uninstall", *WAIT, program=program)

    def leftovers():
        kinds = "pods,pvc,secrets,configmaps,leases,roles,rolebindings,resourcequotas,crds,validatingadmissionpolicies"
        names = [name for name in cluster.home.kubectl("get", kinds, "-o", "name").split() if "larder" in name]
        for node in cluster.nodes:
            names += cluster.inside(node, "find", "/var/lib/larder", "/run/larder", "-mindepth", "2", check=None).split()
        return names

    wait_for("the uninstall to leave nothing", leftovers, LONG, lambda names: not names)


class ColdReaders:
    """A pod on each node that keeps one file open and verifies another, which it has never read, every second."""

    FILES = 2400
    SCRIPT = 'cd /data; while read -r line; do echo "$line" | sha256sum -c 2>&1; sleep 1; done <sums; echo stopped'

    def __init__(self, cluster, store, name):
        self.cluster, self.store, self.space = cluster, store, cluster.space(name)
        rng, sums = random.Random(name), []
        for n in range(self.FILES):  # a directory each, so that none is prefetched with a neighbour
            data = rng.randbytes(200_000 if n % 20 == 0 else 3_000)
            path = store.root / "bucket" / name / f"{n}/file"
            path.parent.mkdir(parents=True)
            path.write_bytes(data)
            sums.append(f"{hashlib.sha256(data).hexdigest()}  {n}/file\n")
        rng.shuffle(sums)
        store.put(f"{name}/sums", "".join(sums).encode())
        pods = [pod(node, claim("data"), node, restartPolicy="Never") for node in cluster.nodes]
        for one in pods:
            one["spec"]["containers"][0]["command"] = ["sh", "-c", self.SCRIPT]
        self.space.apply(dataset(store, "data", name, volume={"profile": "LargeFiles"}), *pods)
        self.space.wait("pods", "Ready", "--all")
        self.check()

    def count(self, node):
        lines = self.space.kubectl("logs", node).splitlines()
        assert [line for line in lines if not line.endswith(": OK")] == [], node
        return len(lines)

    def check(self):
        """No read has failed so far, and all readers still make progress that needs the store."""
        sent = self.store.stats()["bytes"]
        for node, before in [(node, self.count(node)) for node in self.cluster.nodes]:
            wait_for(f"the reader on {node}", lambda node=node, before=before: self.count(node) > before + 1, LONG)
        wait_for("a cold read", lambda: self.store.stats()["bytes"] > sent, LONG)

    def stop(self):
        self.check()
        self.space.kubectl("delete", "pods", "--all")
