"""Writable Datasets for tests: on one node, or on a cluster whose nodes, disks, network and masters can fail."""
import functools
import os
import pathlib
import shutil
import signal
import subprocess
import sys

import power
from harness import Instance, Origin, build_dir, kill_processes, s3_dataset, wait_for
from masters import Group, Master
from network import Network

MIB = 1 << 20
NODE_UID = 65532
GIVE_UP_SOON = "      timeout: 2s\n"
SCRATCH = "apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: data}\nspec:\n"


def writable(origin, mode="WriteBack", replicas=1, extra="", source="", cache="true", atomic_files=None):
    (origin.root / "bucket").mkdir(exist_ok=True)
    if mode == "Cache":
        return f"{SCRATCH}  write: {{mode: Cache}}\n{extra}"
    more = "" if mode == "WriteThrough" or not replicas else f", replicas: {replicas}"
    more += "" if mode == "Scratch" else f", cache: {cache}"
    more += f', atomicFiles: ["{atomic_files}"]' if atomic_files else ""
    return (SCRATCH if mode == "Scratch" else s3_dataset(origin.endpoint, source=source)) + f"  write: {{mode: {mode}{more}}}\n{extra}"


def files_of(root):
    """{relative path: content} of the regular files, without the short-lived probe that follows a refused write."""
    def fail(error):
        raise error
    paths = (pathlib.Path(directory, name) for directory, _, names in os.walk(root, onerror=fail) for name in names
             if not name.startswith(".larder-upload-check-"))
    return {str(path.relative_to(root)): path.read_bytes() for path in paths if not path.is_symlink()}


def kept_objects(directory: pathlib.Path, name: str) -> list[pathlib.Path]:
    """What a killed writer has left of the file `name`, in a directory of the bucket."""
    return list(directory.glob(f".larder-kept-*-{name}-*"))


def differences(a, b):
    a, b = files_of(a), files_of(b)
    return sorted(name for name in a.keys() | b.keys() if a.get(name) != b.get(name))


def flush(node):
    node.cli("flush", "data", check=0, timeout=300)


def restart_empty(node: Instance, document: str) -> pathlib.Path:
    """Replaces the instance by a new cluster, which knows only what the store has. Returns its mount."""
    node.down()
    node.end()
    shutil.rmtree(node.state)
    return pathlib.Path(node.start(document, disk=None).mount)


def blobs(node):
    return list(node.tier.glob("larder/staging/*/????????????????-*"))


def without_label(blob):
    """A blob's header and data. A pulled copy lacks the label between them."""
    content = blob.read_bytes()
    return content[:1056] + content[4096:]


class ClusterNode(Instance):
    def metrics_page(self):
        """It listens on the loopback of its own host."""
        fetch = "import sys, urllib.request as u; sys.stdout.buffer.write(u.build_opener(u.ProxyHandler({})).open(sys.argv[1]).read())"
        url = f"http://127.0.0.1:{self.metrics_port}/metrics"
        return subprocess.check_output([*self.before, sys.executable, "-c", fetch, url], text=True, timeout=30)


class Cluster:
    """Masters and nodes on hosts of their own. With @disks, each of them has a disk that loses unsynced data in a power cut."""

    def __init__(self, folder, stack, nodes=2, masters=1, disks=False, tier="512Mi", store_options=(), quiet=False,
                 node_options=(), **spec):
        self.node_options = node_options
        self.disks, self.tier, self.quiet, self.stack = disks, tier, quiet, stack
        stack.enter_context(power.own_mounts())
        self.network = Network()
        stack.callback(self.network.end)
        self.group = Group(folder, masters, kind=self._master)
        stack.callback(self.group.end)
        self.addresses = ",".join(m.address for m in self.group.masters.values())
        (folder / "store").mkdir()
        self.origin = self.start_store(folder / "store", store_options)
        self.bucket = folder / "store/bucket"
        self.document = self.dataset(**spec)
        (folder / "files").mkdir()
        (folder / "files/data.yaml").write_text(self.document)
        self.start_operator()
        self.nodes = [self._node(folder / f"n{host}", stack, host) for host in range(11, 11 + nodes)]
        self.await_agreement()

    def start_operator(self):
        folder = self.group.folder
        log = self.stack.enter_context((folder / "operator.log").open("a"))
        self.operator = self.stack.enter_context(subprocess.Popen(
            [build_dir() / "libexec/larder/larder-operator", "--files", folder / "files", "--masters", self.addresses,
             "--identity", self.group.authority.identity("operator", "o")], stderr=log))
        self.stack.callback(self.operator.kill)

    def dataset(self, **spec):
        return writable(self.origin, **spec)

    def await_agreement(self):
        wait_for("the nodes to agree", lambda: len({n.json("status")["datasets"][0]["placement"] for n in self.nodes}) <= 1)

    def add_client(self):
        """A node without a cache tier."""
        host = 11 + len(self.nodes)
        self.nodes.append(self._node(self.bucket.parents[1] / f"n{host}", self.stack, host, has_tier=False))
        self.await_agreement()
        return self.nodes[-1]

    def add_bystander(self):
        """A node that mounts only a read-only Dataset, whose files are in the store's bucket `other`."""
        (self.origin.root / "other").mkdir(exist_ok=True)
        (self.origin.root / "other/file").touch()
        document = s3_dataset(self.origin.endpoint, name="other", bucket="other")
        (self.bucket.parents[1] / "files/other.yaml").write_text(document)
        return self.add_node(document)

    def add_node(self, document):
        """A node that mounts the Datasets of @document, which the masters have already."""
        host = 11 + len(self.nodes)
        self.nodes.append(self._node(self.bucket.parents[1] / f"n{host}", self.stack, host, document=document))
        return self.nodes[-1]

    def start_store(self, folder, options):
        origin = Origin(folder, *options, host=Network.address(9), before=self.network.enter(9))
        self.stack.callback(origin.stop)
        return origin

    def _master(self, group, number):
        master = Master(group, number, Network.address(number))
        master.before = self.network.enter(number)
        if self.disks:
            disk = group.folder / f"master-disk-{number}"
            master.state = self.stack.enter_context(power.made_disk(disk.with_suffix(".img"), disk, 1 << 30)) / "state"
        return master

    def _node(self, folder, stack, host, has_tier=True, document=None):
        identity = shutil.copytree(self.group.authority.identity("node", folder.name), folder / "identity")
        for path in (identity, *identity.iterdir()):
            os.chown(path, NODE_UID, NODE_UID)
        if self.disks:
            stack.enter_context(power.made_disk(folder / "disk.img", folder / "tier", 1 << 30))
        node = ClusterNode(folder)
        node.has_tier, node.own_document = has_tier, document
        node.number, node.before = host, self.network.enter(host)
        stack.callback(node.end)
        stack.callback(lambda: self.quiet or print(folder.name, node.last_words()))
        return self.start(node)

    def start(self, node):
        if node.log:
            node.log.close()
        options = [*self.node_options, *([] if node.has_tier else ["--no-tier"])]
        return node.start(node.own_document or self.document,
                          ["--join", self.addresses, "--identity", node.folder / "identity",
                           "--peers", f"{Network.address(node.number)}:7071", *options],
                          self.tier if node.has_tier else None, timeout=120)

    def crash_masters(self):
        """Cuts the power of all masters at once, and starts them again. Needs @disks."""
        masters = self.group.masters.values()
        for master in masters:
            power.shut_down(master.state.parent)
        for master in masters:
            master.end(signal.SIGKILL)
            disk = master.state.parent
            subprocess.run(["umount", disk], check=True)
            subprocess.run(["mount", "-o", "loop", disk.with_suffix(".img"), disk], check=True)
            master.start()

    def restore_masters(self, backup):
        for master in self.group.masters.values():
            master.end()
            shutil.rmtree(master.state)
        first, *others = self.group.masters.values()
        subprocess.run([build_dir() / "bin/larder", "master", "restore", backup, "1", "--state", first.state], check=True)
        first.start()
        for master in others:
            self.group.run("add", str(master.number), master.start("--join", first.address).raft)

    def crash(self, node, lose_disk=False):
        """Cuts its power. No file of its mount may be open."""
        if self.disks:
            power.shut_down(node.tier)
        kill_processes(node)
        node.up_process.wait()
        subprocess.run(["umount", "-l", node.mount], check=True)
        shutil.rmtree(node.run)
        if self.disks:
            wait_for("its disk to be idle", lambda: subprocess.run(["umount", node.tier], check=False).returncode == 0)
            subprocess.run(["mount", "-o", "loop", node.folder / "disk.img", node.tier], check=True)
        if lose_disk:
            shutil.rmtree(node.tier / "larder")



class HeldCluster(Cluster):
    """Its masters run with --hold-format, until their `start` is deleted."""

    def _master(self, group, number):
        master = super()._master(group, number)
        master.start = functools.partial(master.start, "--hold-format")
        return master


def cargo_program(name: str, version: str) -> pathlib.Path:
    root = pathlib.Path.home() / ".cache/larder" / name
    if not (root / "bin" / name).exists():
        subprocess.run(["cargo", "install", name, "--version", version, "--root", root], check=True)
    return root / "bin" / name
