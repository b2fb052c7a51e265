"""Nodes and their masters: one builds and all show it, and whatever becomes of the masters, no mount notices."""

import contextlib
import os
import pathlib
import re
import select
import shutil
import signal
import socket
import subprocess
import time

import pytest

from harness import NODE_UID, Instance, build_dir, file_dataset, leftovers, random_bytes, s3_dataset, wait_for
from masters import Group
from syscalls import pidfd_open, pidfd_send_signal
from test_certificates import OwnAuthority
from test_survival import Readers
from truth import Files

SEED = int(os.environ.get("SEED", "20261225"))
BACK_S = float(os.environ.get("LARDER_CREDENTIALS_BACK_S", "60"))  # 10 is what is promised, and mk/soak.sh asks for
ABSENT_S = float(os.environ.get("LARDER_MASTERS_ABSENT_S", "0"))
THREE = ["--masters", "3", "--nodes", "3"]


def write(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    path.chmod(0o644)


def pid_in(instance, name):
    return int((instance.run / f"{name}.pid").read_text())


def nodes_of(cluster):
    """Its nodes, as the instances that they are."""
    nodes = []
    for number in (1, 2, 3):
        node = Instance(cluster.folder)
        node.name = f"{cluster.name}-{number}"
        node.run, node.mount, node.log = cluster.run.with_name(node.name), cluster.mount / str(number), cluster.log
        node.host = re.search(rf"node {number}: instance \S+ at ([0-9.]+),", cluster.output())[1]
        node.metrics_port = cluster.metrics_port
        nodes.append(node)
    return nodes


def links(*selector):
    """Interface indexes: unlike names, they are not reused by clusters that run in parallel."""
    lines = subprocess.check_output(["ip", "-o", *(selector or ["link"])], text=True).splitlines()
    return {line.split(":")[0] for line in lines}


def own_link(cluster):
    return links("address", "show", "to", cluster.output().rpartition("this machine at ")[2].split()[0])


@pytest.fixture
def cluster(folder, instance):
    """Three masters and three nodes over folder/src; .nodes are the nodes."""
    write(folder / "src/big", random_bytes(8 << 20, SEED))
    for i in range(50):
        write(folder / f"src/names/file-{i:04}", f"file-{i:04}".encode())
    instance.yaml = file_dataset(folder / "src")
    instance.start(instance.yaml, THREE, disk="256Mi", wait=False)
    wait_ready(instance)
    instance.nodes = nodes_of(instance)
    for node in instance.nodes:  # the first sync of one who found the lease taken is yet to come, and would meet what a test writes
        node.cli("sync", "data", check=0)
    link = own_link(instance)
    assert link
    assert instance.output().index("must listen on 198.") < instance.output().index("node 1: instance")
    yield instance
    if instance.up_process.poll() is None and "this machine at " in instance.output():  # the test may have restarted it
        link |= own_link(instance)
    instance.end()
    assert [leftovers(node) for node in instance.nodes] == [[], [], []]
    assert os.listdir(instance.mount) == []
    wait_for("its link to be gone", lambda: not links() & link)


def wait_ready(cluster):
    def ready():
        assert cluster.up_process.poll() is None, cluster.output()
        return "\nmasters at " in cluster.output()
    wait_for("the cluster", ready, 120)


def masters(instance):
    return instance.json("master", "status")["masters"]


def leader(instance):
    return wait_for("a leader", lambda: next((m["self"] for m in masters(instance) if m["leader"] == m["self"]), None))


def newest(node):
    version = node.json("versions", "data")["versions"][0]
    return version["version"], version["root"], version["committed_ns"]


def tell(instance, yaml):
    """As an editor does: whole, and at once."""
    aside = instance.run / "files/.new"
    write(aside, yaml.encode())
    aside.rename(instance.run / "files/000.yaml")


@contextlib.contextmanager
def without_masters(instance, names=("master-1", "master-2", "master-3")):
    os.kill(instance.up_process.pid, signal.SIGSTOP)  # it would start them again
    try:
        with contextlib.ExitStack() as stack:
            ends = [pidfd_open(pid_in(instance, name)) for name in names]
            for end in ends:
                stack.callback(os.close, end)
                pidfd_send_signal(end, signal.SIGKILL)
            for end in ends:  # a thread may still be making a file
                poll = select.poll()
                poll.register(end)
                assert poll.poll(60_000)
        yield
    finally:
        os.kill(instance.up_process.pid, signal.SIGCONT)


@contextlib.contextmanager
def readers_of(cluster):
    readers, src = Readers(), cluster.folder / "src"
    try:
        for seed, node in enumerate(cluster.nodes):
            readers.start(*(("names", node.mount / "names", src / "names") if seed else ("pread", node.mount / "big", src / "big")),
                          SEED + seed)
        yield
    finally:
        reports = readers.end()
    assert [(r["errors"], r["wrong"], r["operations"] > 0) for r in reports] == [([], [], True)] * 3


def test_one_node_lists_and_all_show_the_same_version_as_soon_as_any_has_made_it(cluster, folder):
    spaces = {os.readlink(f"/proc/{pid}/ns/net") for pid in
              [os.getpid(), *(node.supervisor_pid() for node in cluster.nodes), *(pid_in(cluster, f"master-{i}") for i in (1, 2, 3))]}
    assert len(spaces) == 7
    assert [(m["self"], len(m["members"]), any(x["learner"] for x in m["members"])) for m in masters(cluster)] == [
        (i, 3, False) for i in (1, 2, 3)]
    assert len({newest(node) for node in cluster.nodes}) == 1 and newest(cluster)[0] == 1
    for version, asked in enumerate(cluster.nodes, 2):
        write(folder / f"src/new-{version}", b"new")
        assert asked.cli("sync", "data", check=0).stdout.startswith(f"new version {version}:")
        for node in cluster.nodes:
            wait_for("the head to be pushed", (node.mount / f"new-{version}").exists)
        assert len({newest(node) for node in cluster.nodes}) == 1
    assert cluster.nodes[0].cli("diff", "data", "2", "4", check=0).stdout == "+ new-3\n+ new-4\n"
    write(folder / "src/at-once", b"1")
    asked = [subprocess.Popen(node.command_of("sync", "data"), stdout=subprocess.PIPE, text=True) for node in cluster.nodes]
    said = sorted(one.communicate(timeout=120)[0].split(":")[0] for one in asked)
    assert said == ["new version 5", "nothing changed in version 5", "nothing changed in version 5"]
    # Nobody asks for this one: it is the turn of one node.
    write(folder / "other/only", b"1")
    tell(cluster, cluster.yaml + "---\n" + file_dataset(folder / "other", name="second", extra="  sync: {interval: 1s}\n"))
    for count in range(1, 4):
        write(folder / f"other/more-{count}", b"1")
        for node in cluster.nodes:
            wait_for("its version", lambda: node.cli("stat", f"second:/more-{count}").returncode == 0)
    listed = [node.json("status", "second")["datasets"][0]["sync_objects"] for node in cluster.nodes]
    assert sorted(listed)[:2] == [0, 0], listed


def test_the_leader_is_killed_again_and_again_and_no_mount_notices(cluster, folder):
    with readers_of(cluster):
        for turn, asked in enumerate(cluster.nodes):
            os.kill(pid_in(cluster, f"master-{leader(cluster)}"), signal.SIGKILL)
            write(folder / f"src/after-{turn}", b"1")
            wait_for("a sync", lambda: asked.cli("sync", "data").returncode == 0, 120)
            for node in cluster.nodes:
                wait_for("the new version", (node.mount / f"after-{turn}").exists)
    assert {newest(node)[0] for node in cluster.nodes} == {4}
    wait_for("equal masters", lambda: len({(m["applied"], m["hash"]) for m in masters(cluster)}) == 1)


def test_without_any_master_nodes_serve_all_versions_also_after_they_died_themselves(cluster, folder):
    write(folder / "src/cold", b"never read before")
    cluster.cli("sync", "data", check=0)
    for node in cluster.nodes:
        wait_for("version 2", lambda: newest(node)[0] == 2)
    with readers_of(cluster), without_masters(cluster):
        cluster.nodes[0].kill_worker()
        for node in cluster.nodes[:2]:
            before = node.supervisor_pid()
            os.kill(before, signal.SIGKILL)
            wait_for("the next node", lambda: node.supervisor_pid() != before and node.worker_pid())
        for node in cluster.nodes:
            wait_for("it to answer", lambda: node.cli("status").returncode == 0)
            assert (node.mount / "cold").read_bytes() == b"never read before"
            assert node.cli("diff", "data", "1", "2", check=0).stdout == "+ cold\n"
        write(folder / "src/later", b"1")
        assert "the masters are unreachable" in cluster.nodes[1].cli("sync", "data", check=1).stderr
        wait_for("status to say so", lambda: "heartbeats to the masters are failing" in cluster.cli("status").stdout)
    for node in cluster.nodes:  # the sync that failed comes again by itself
        wait_for("the next version", (node.mount / "later").exists, 120)
        wait_for("the masters to hear it", lambda: not node.json("status")["node"]["masters"])


def test_without_a_master_what_is_pinned_stays_beside_scans(origin, instance):
    pinned = Files(origin.root / "bucket/pinned", 8, (1 << 20, 2 << 20), SEED)
    scanned = Files(origin.root / "bucket/scan", 40, (2 << 20, 3 << 20), SEED)
    instance.start(s3_dataset(origin.endpoint, name="pinned", bucket="bucket, prefix: pinned", extra="  cache: {pin: true}\n") + "---\n"
                   + s3_dataset(origin.endpoint, name="scan", bucket="bucket, prefix: scan"), disk="48Mi")
    instance.cli("load", "pinned", check=0)
    origin.fault(match="pinned/", status=403, code="AccessDenied")
    with without_masters(instance, ["master"]):
        until = time.monotonic() + ABSENT_S
        while time.monotonic() < until or not instance.metric("larder_objects_left_total", cause="room"):
            scanned.check_all(instance.mount / "scan")
        pinned.check_all(instance.mount / "pinned")


def listens(host, port):
    with socket.socket() as call:
        return call.connect_ex((host, port)) == 0


def keep_from_chunks(node, *hosts):
    """It reaches the port of chunks at all but these."""
    rules = "".join(f"ip daddr {host} tcp dport 7069 drop\n" for host in hosts)
    subprocess.run(["nsenter", f"--net=/proc/{node.supervisor_pid()}/ns/net", "nft", "-f", "-"], text=True, check=True,
                   input=f"flush ruleset\ntable ip cuts {{\nchain out {{\ntype filter hook output priority 0\n{rules}}}\n}}\n")


def test_a_node_gets_chunks_from_another_when_the_masters_cannot_give_them(cluster, folder):
    first, second, third = cluster.nodes
    of_masters = [m["raft_address"].split(":")[0] for m in masters(cluster)[0]["members"]]

    def of_nodes(node):
        return node.metric("larder_manifest_chunks_fetched_total", **{"from": "node"})
    # The second is cut off from the masters' chunks; the third from everybody's, until the masters have lost them.
    keep_from_chunks(second, *of_masters)
    keep_from_chunks(third, *of_masters, first.host, second.host)
    before = [of_nodes(node) for node in cluster.nodes]
    write(folder / "src/new", b"new")
    first.cli("sync", "data", check=0)
    wait_for("the second to show the version", (second.mount / "new").exists, 120)
    assert newest(second) == newest(first) and (second.mount / "new").read_bytes() == b"new"
    assert of_nodes(second) >= before[1] + 2 and first.metric("larder_manifest_given_bytes_total") > 0  # root and chunk
    assert newest(third)[0] == 1

    root = newest(first)[1]
    copies = [cluster.state / f"master-{number}/chunks/{root}" for number in (1, 2, 3)]
    wait_for("all masters to have the root", lambda: all(copy.exists() for copy in copies), 120)
    with without_masters(cluster):
        for copy in copies:
            copy.unlink()
    rotten = cluster.state / f"node-1/chunks/{root[:2]}/{root[2:]}"
    write(folder / "rotten", rotten.read_bytes()[:-1] + b"?!")
    (folder / "rotten").rename(rotten)  # what has the former file mapped keeps it
    keep_from_chunks(third, second.host)
    wait_for("the third to be given wrong bytes", lambda: third.metric("larder_manifest_chunks_wrong_total") > 0, 120)
    assert newest(third)[0] == 1
    wait_for("the first to hear of it", lambda: "reports a corrupt manifest chunk on this node" in cluster.output(), 120)
    second.kill_worker()
    wait_for("its next worker to serve too", lambda: listens(second.host, 7069), 120)
    keep_from_chunks(third)  # it tries again within ten seconds
    wait_for("the third to show the version", (third.mount / "new").exists, 120)
    assert (third.mount / "new").read_bytes() == b"new" and of_nodes(third) > before[2]


class GuardedOrigin:
    """bench/origin in the namespace of a node, which refuses all but one key."""

    def __init__(self, cluster, root):
        host = cluster.nodes[0].host
        self.endpoint = f"http://{host}:9000"
        self.words = ["nsenter", f"--net=/proc/{cluster.nodes[0].supervisor_pid()}/ns/net", build_dir() / "bench/larder-origin",
                      "--listen", f"{host}:9000", "--root", root]
        self.process = None

    def start(self, secret):
        self.stop()
        self.process = subprocess.Popen([*self.words, "--require-auth", f"key:{secret}"], stdout=subprocess.PIPE)
        assert self.process.stdout.readline().startswith(b"listening on ")

    def stop(self):
        if self.process:
            self.process.kill()
            self.process.communicate()

    def documents(self, secret):
        spec = s3_dataset(self.endpoint, name="guarded").replace("anonymous: true", "secretRef: {name: keys}")
        return (f"---\n{spec}---\napiVersion: v1\nkind: Secret\nmetadata: {{name: keys}}\n"
                f"stringData: {{AWS_ACCESS_KEY_ID: key, AWS_SECRET_ACCESS_KEY: {secret}}}\n")


def files_with(word, *folders):
    found = []
    for folder in folders:
        for path, below, names in os.walk(folder):
            below[:] = [name for name in below if name != "files"]  # the documents themselves
            found += [p for p in (pathlib.Path(path, name) for name in names) if p.is_file() and word.encode() in p.read_bytes()]
    return found


def test_credentials_are_back_when_the_masters_are_and_lie_on_no_disk(cluster, folder):
    for name in ("first", "second", "third"):
        write(folder / "s3/bucket" / name, name.encode())
    origin = GuardedOrigin(cluster, folder / "s3")
    try:
        origin.start("canary-one")
        tell(cluster, cluster.yaml + origin.documents("canary-one"))
        for node in cluster.nodes:
            wait_for("a read with the key", lambda: node.cli("cat", "guarded:/first").stdout == "first")
        with readers_of(cluster):
            with without_masters(cluster):
                cluster.nodes[1].kill_worker()
                wait_for("a new worker to have the key", lambda: cluster.nodes[1].cli("cat", "guarded:/second").stdout == "second")
                origin.start("canary-two")
                tell(cluster, cluster.yaml + origin.documents("canary-two"))
                for node in cluster.nodes:
                    assert node.cli("cat", "guarded:/first", check=0).stdout == "first"
                    assert node.cli("cat", "guarded:/third").returncode == 1
            back = time.monotonic()
            for node in cluster.nodes:
                wait_for("a read with the new key", lambda: node.cli("cat", "guarded:/third").stdout == "third", BACK_S)
            took = time.monotonic() - back
        print(f"all nodes read with the new credential {took:.1f} s after the masters were started again")
        assert took < BACK_S
    finally:
        origin.stop()
    cluster.cli("master", "snapshot", check=0)
    places = [cluster.state, cluster.tier, cluster.run, *(node.run for node in cluster.nodes)]
    assert {path.parent.name for path in files_with(origin.endpoint, cluster.state)} >= {"log", "snapshots"}  # the search can find
    assert files_with("canary", *places) == [] and "canary" not in cluster.output()


def test_a_job_of_the_cluster_is_shared_out_and_so_is_a_quota(cluster, folder):
    for i in range(60):
        write(folder / f"src/many/{i}", random_bytes(64 << 10, i))
    assert cluster.nodes[2].cli("sync", "data", "--cluster", check=0).stdout.startswith("new version 2: 111 files")
    tell(cluster, cluster.yaml + "  cache: {quota: 15Mi, shareNodeSources: true}\n")  # no two of them can hold all

    def of_all(field):
        return [node.json("status")["datasets"][0][field] for node in cluster.nodes]

    def cached(node):
        return {e["path"] for e in node.json("ls", "data:/many") if e["cache_state"] == "complete"}
    wait_for("their shares", lambda: all(abs(quota - (5 << 20)) <= 1 for quota in of_all("quota_bytes")))
    wait_for("the version", lambda: of_all("version") == [2, 2, 2])
    began = time.monotonic()
    end = cluster.nodes[1].json("load", "data:/many", "--cluster", "--bandwidth", "1Mi")
    assert time.monotonic() - began > 3  # 3.75 MiB, of all three together
    assert (end["state"], end["objects_done"], end["bytes_done"]) == ("COMPLETE", 60, 60 << 16)
    shares = [cached(node) for node in cluster.nodes]
    assert all(shares) and sum(map(len, shares)) == len(set.union(*shares)) == 60
    end = cluster.nodes[0].json("evict", "data:/many", "--cluster")
    assert [end[key] for key in ("objects_total", "objects_done", "bytes_total", "bytes_done", "bytes_freed")] == [60] * 2 + [60 << 16] * 3
    assert [cached(node) for node in cluster.nodes] == [set()] * 3


def test_a_cluster_comes_back_with_its_versions_and_is_cleaned_up_after_a_kill(cluster, folder):
    write(folder / "src/more", b"1")
    cluster.cli("sync", "data", check=0)
    before = newest(cluster)
    cluster.down()
    assert cluster.up_process.wait(60) == 0
    cluster.log.close()
    cluster.start(cluster.yaml, THREE, disk="256Mi", wait=False)
    wait_ready(cluster)
    for node in nodes_of(cluster):
        wait_for("the version of before", lambda: newest(node) == before)
    cluster.up_process.kill()
    cluster.up_process.wait()
    assert (cluster.mount / "2/more").read_bytes() == b"1"
    cluster.down()


def test_a_node_joins_masters_that_run_elsewhere_by_a_token(folder, instance):
    write(folder / "src/a", b"1")
    write(folder / "files/data.yaml", (file_dataset(folder / "src") + "  access: {uid: 1002}\n").encode())  # meant for pods
    instance.allows_other = False
    group = Group(folder, count=1, authority=OwnAuthority(folder / "authority"))
    address, identity = group.masters[1].address, folder / "identity"
    operator = subprocess.Popen([build_dir() / "libexec/larder/larder-operator", "--files", folder / "files", "--masters", address,
                                 "--identity", group.authority.identity("operator", "o")])
    try:
        write(identity / "ca.crt", (group.authority.ca / "ca.crt").read_bytes())
        os.chown(identity, NODE_UID, NODE_UID)
        write(folder / "token", b"wrong")
        instance.start(file_dataset(folder / "src"), ["--join", address, "--identity", identity, "--token", folder / "token",
                                                      "--certify", f"127.0.0.1:{group.authority.port}"], wait=False)
        wait_for("the refusal in the log", lambda: "heartbeats to the masters are failing" in instance.output())
        write(folder / "token", group.authority.run("token", "n1").encode())
        wait_for("the mount", lambda: "\nready; " in instance.output(), 60)
        assert (instance.mount / "a").read_bytes() == b"1" and not (instance.run / "master.pid").exists()
        assert (instance.mount / "a").stat().st_uid == 1002
        assert subprocess.run(["cat", instance.mount / "a"], user=1002, cwd="/", capture_output=True, check=False).returncode
        assert group.status()["masters"][0]["certificates"] == 1
    finally:
        instance.end()
        operator.kill()
        operator.wait()
        group.end()


# ---- one machine ----

def test_the_master_of_an_instance_is_started_again_and_needs_no_port(folder, instance):
    write(folder / "src/a", b"1")
    instance.start(file_dataset(folder / "src"))
    assert instance.cli("master", "status", check=0).stdout.startswith(f"master 1 (unix:{instance.run}/master/api.sock): leads")
    pid = pid_in(instance, "master")
    own = {os.readlink(fd) for fd in pathlib.Path(f"/proc/{pid}/fd").iterdir()}
    for table in ("tcp", "tcp6"):
        rows = pathlib.Path(f"/proc/net/{table}")
        assert not any(f"socket:[{row.split()[9]}]" in own for row in (rows.read_text().splitlines()[1:] if rows.exists() else []))
    os.kill(pid, signal.SIGKILL)
    write(folder / "src/b", b"2")
    wait_for("a sync", lambda: instance.cli("sync", "data").returncode == 0)
    wait_for("the mount", (instance.mount / "b").exists)
    assert pid_in(instance, "master") != pid


def test_a_master_that_has_lost_its_disk_is_told_anew_under_a_mount_that_is_never_empty(folder, instance):
    write(folder / "src/a", b"1")
    instance.start(file_dataset(folder / "src"))
    with without_masters(instance, ["master"]):
        shutil.rmtree(instance.state / "master")
        write(folder / "src/b", b"2")

    def shows_more():
        names = sorted(os.listdir(instance.mount))
        assert names in (["a"], ["a", "b"])
        return "b" in names
    wait_for("the first version of the new master", shows_more, 60)
    assert newest(instance)[0] == 1 and (instance.mount / "b").read_bytes() == b"2"


def again(instance, yaml):
    assert instance.interrupt() == 0
    instance.log.close()
    return instance.start(yaml)


def test_the_next_up_shows_nothing_of_the_datasets_of_the_last_one(folder, instance):
    write(folder / "src/a", b"1")
    write(folder / "other/b", b"2")
    instance.start(file_dataset(folder / "src"))
    again(instance, file_dataset(folder / "other"))
    assert os.listdir(instance.mount) == ["b"]
    again(instance, file_dataset(folder / "src", name="another"))
    wait_for("the first to be gone", lambda: [d["name"] for d in instance.json("status")["datasets"]] == ["another"])
    wait_for("its versions too", lambda: os.listdir(instance.state / "heads/default") == ["another"])


def test_versions_of_a_state_folder_without_masters_are_dropped_with_one_line_and_the_cache_stays(origin, instance):
    origin.put("a", b"cached")
    instance.start(s3_dataset(origin.endpoint))
    origin.put("b", b"2")
    instance.cli("sync", "data", check=0)
    instance.cli("load", "data", check=0)
    assert instance.interrupt() == 0
    instance.log.close()
    for name in ("master", "lives"):
        shutil.rmtree(instance.state / name)
    origin.fault(match="bucket/a", status=403, code="AccessDenied")
    instance.start(s3_dataset(origin.endpoint))
    assert sorted(os.listdir(instance.mount)) == ["a", "b"] and (instance.mount / "a").read_bytes() == b"cached"
    assert [v["version"] for v in instance.json("versions", "data")["versions"]] == [1]
    assert instance.output().count("dropping versions that are unknown to the masters") == 1


@pytest.mark.parametrize("options, words", [
    (["--masters", "2"], '--masters "2" must be 1, 3 or 5'),
    (["--nodes", "33"], '--nodes "33" must be 1 to 32'),
    (["--join", "m:7070"], "--join and --identity must be used together"),
    (["--chunks", "10.0.0.5:7069"], "--chunks needs --join"),
    (["--chunks", "0.0.0.0:7069"], '--chunks "0.0.0.0:7069" must be a numeric address that other nodes reach'),
    (["--nodes", "2", "--port-base", "9000"], "--port-base is for a single node"),
    (["--rdma"], "--rdma and --peer-interfaces need other nodes"),
])
def test_a_cluster_that_cannot_be_is_refused_in_words(folder, instance, options, words):
    done = instance.try_up(file_dataset(folder), options)
    assert done.returncode == 2 and words in done.stderr, done.stderr
