"""The data groups that hold writable namespaces, through the gRPC API of real masters."""

import itertools
import os
import pathlib
import random
import re
import shutil
import signal
import stat
import subprocess
import threading
import time

import pytest

from basics import build_dir, wait_for
from masters import Group, Master
from test_masters import Client, api, dataset, group, grpc  # noqa: F401

ROOT_INODE = 1
NEWEST_FORMAT = 7
HELD_FORMAT = 6
NODE_OF_0_5 = {"version": "0.5.0"}
NODE_OF_0_6 = {"version": "0.6.0", "protocol": 6}


def writable(api, name):  # noqa: F811
    request = dataset(api, name)
    request.dataset.write.mode = api[2].WritePolicy.WRITE_BACK
    return request


class Namespace:
    """A writable Dataset, as its operator and a node use it."""

    def __init__(self, group, api, name):  # noqa: F811
        from api.larder.v1 import namespace_pb2
        self.api, self.messages, self.name = api, namespace_pb2, f"vision/{name}"
        self.operator, self.node = Client(group, api, "operator", "o"), Client(group, api, "node", "n")
        self.operator.change("PutDataset", writable(api, name))
        self.id = self.operator.ask("Datasets", api[0].DatasetsRequest(dataset=self.name)).datasets[0].spec.write.namespace_id
        self.client, self.sequence = random.getrandbits(63), itertools.count(1)

    def send(self, client, method, timeout=None, **fields):
        while (reply := client.ask(method, self.api[0].DataGroupRequest(namespace_id=self.id, **fields), timeout)).leader:
            client.at += 1
        return reply.reply

    def call(self, mutation, timeout=None, **fields):
        request = self.messages.Request(node="n", inode=ROOT_INODE, **fields).SerializeToString()
        return self.messages.Reply.FromString(self.send(self.node, "CallNamespace", timeout, mutation=mutation, request=request))

    def mkdir(self, name, **more):
        reply = self.call(True, op="CREATE", path=name, attributes={"mode": stat.S_IFDIR | 0o755}, client=self.client,
                          client_sequence=next(self.sequence), **more)
        assert reply.error == 0

    def has(self, name, **more):
        return self.call(False, op="LOOKUP", path=name, **more).error == 0

    def delete(self, **fields):
        self.operator.change("DeleteDataset", self.api[0].DeleteDatasetRequest(dataset=self.name, **fields))


@pytest.fixture
def single(folder):
    masters = Group(folder, 1)
    yield masters
    masters.end()


def announce_node(masters, api, info=None):  # noqa: F811
    """Registers a node, by default of this release, so that data groups are raised to the newest format."""
    request = api[0].RegisterRequest(instance=1, capacity_bytes=1, info=info or {"protocol": 7})
    Client(masters, api, "node", "n").ask("RegisterNode", request)


def settled(group, number, voters):  # noqa: F811
    """The data groups, once the replicas of that master have a leader and these voters."""
    return wait_for("the data groups", lambda: group.of(number)["data_groups"], 90,
                    lambda found: found and all(one["leader"] and sorted(one["voters"]) == voters for one in found))


def test_a_node_before_the_previous_release_is_refused(single, api):  # noqa: F811
    with pytest.raises(grpc.RpcError, match=r"version 0.5.0\) is older than 0.6.0"):
        announce_node(single, api, NODE_OF_0_5)


def test_a_node_of_the_previous_release_holds_the_format_until_it_is_upgraded(single, api):  # noqa: F811
    announce_node(single, api, NODE_OF_0_6)
    out = Namespace(single, api, "out")
    assert out.call(False, op="POLL").format == HELD_FORMAT
    assert "not all live nodes" in str(out.operator.ask("Writes", api[2].Empty()))
    announce_node(single, api)
    wait_for("the raise", lambda: out.call(False, op="POLL").format == NEWEST_FORMAT)
    with pytest.raises(grpc.RpcError, match="has a format that node n"):
        announce_node(single, api, NODE_OF_0_6)


def test_a_new_group_is_raised_without_any_node(single, api):  # noqa: F811
    out = Namespace(single, api, "out")
    assert out.call(False, op="POLL").format == HELD_FORMAT
    announce_node(single, api)
    assert out.call(False, op="POLL").format == NEWEST_FORMAT


def test_a_group_that_is_added_while_a_master_is_down_gets_the_newest_format(group, api):  # noqa: F811
    announce_node(group, api)
    assert Namespace(group, api, "first").call(False, op="POLL").format == NEWEST_FORMAT
    group.masters[3].end()
    second = Namespace(group, api, "second")
    assert second.call(False, op="POLL").format == NEWEST_FORMAT
    assert len(group.of(1)["data_groups"]) == 2


def test_a_spec_cannot_leave_its_namespace_and_only_nodes_use_it(single, api):  # noqa: F811
    announce_node(single, api)
    out, moved = Namespace(single, api, "out"), writable(api, "out")
    moved.dataset.sources[0].file.path = "/elsewhere"
    out.operator.change("PutDataset", dataset(api, "in"))
    for request in dataset(api, "out"), moved, writable(api, "in"):
        with pytest.raises(grpc.RpcError, match="create another Dataset"):
            out.operator.ask("PutDataset", request, timeout=0)
    for client, method in (out.operator, "CallNamespace"), (out.node, "SealNamespace"), (out.node, "SetAccounts"):
        with pytest.raises(grpc.RpcError, match="PERMISSION_DENIED"):
            out.send(client, method)
    with pytest.raises(grpc.RpcError, match="only requests about accounts"):
        out.send(out.operator, "SetAccounts")
    out.id ^= 1 << 40
    with pytest.raises(grpc.RpcError, match="no writable dataset"):
        out.mkdir("a", timeout=1)


def corrected(api, name):  # noqa: F811
    """The spec of a Kubernetes object, with another location."""
    request = writable(api, name)
    request.dataset.uid = "u"
    request.dataset.sources[0].file.path = "/elsewhere"
    return request


def test_an_unused_namespace_is_sealed_for_a_corrected_spec(single, api):  # noqa: F811
    announce_node(single, api)
    out = Namespace(single, api, "out")
    out.call(True, op="IMPORT", path_max=1024, time_ns=out.call(False, op="POLL").now_ns)
    for _ in "before the seal", "after an interruption":
        with pytest.raises(grpc.RpcError, match="has never held a file"):
            out.operator.ask("PutDataset", corrected(api, "out"), timeout=0)
        out.send(out.operator, "SealNamespace", request=b"unused")
    with pytest.raises(grpc.RpcError, match="was deleted"):
        out.mkdir("a")


def test_a_first_write_prevents_the_seal_for_a_corrected_spec(single, api):  # noqa: F811
    announce_node(single, api)
    out = Namespace(single, api, "out")
    out.call(False, op="POLL")
    with pytest.raises(grpc.RpcError, match="has never held a file"):
        out.operator.ask("PutDataset", corrected(api, "out"), timeout=0)
    out.mkdir("a")  # it is not pending, so an ordinary seal would succeed
    with pytest.raises(grpc.RpcError, match="has held files"):
        out.send(out.operator, "SealNamespace", request=b"unused")
    assert out.call(True, op="REMOVE", path="a", directory=True, client=out.client, client_sequence=next(out.sequence)).error == 0
    with pytest.raises(grpc.RpcError, match="create another Dataset"):
        out.operator.ask("PutDataset", corrected(api, "out"), timeout=0)
    out.mkdir("b")


def test_pending_changes_block_deletion_unless_discarded(single, api):  # noqa: F811
    announce_node(single, api)
    out = Namespace(single, api, "out")
    out.call(True, op="IMPORT", path_max=1024, time_ns=out.call(False, op="POLL").now_ns)
    out.mkdir("a", path_max=1024, write_back=True)
    with pytest.raises(grpc.RpcError, match="seal its namespace first"):
        out.delete()
    with pytest.raises(grpc.RpcError, match="1 change "):
        out.send(out.operator, "SealNamespace")
    assert out.has("a")
    out.delete(discard_writes=True)
    wait_for("only a tombstone to remain", lambda: single.of(1)["data_groups"][0]["state_bytes"] < 128)
    with pytest.raises(grpc.RpcError, match="was deleted"):
        out.mkdir("b")
    assert not Namespace(single, api, "out").has("a")


@pytest.mark.parametrize("online", [True, False])
@pytest.mark.long
def test_a_restored_backup_moves_to_a_new_master(single, api, folder, online):  # noqa: F811
    announce_node(single, api)
    out, first = Namespace(single, api, "out"), single.masters[1]
    out.mkdir("a")
    if online:
        single.run("backup", folder / "backup")
    first.end(signal.SIGKILL)
    larder = [build_dir() / "bin/larder", "master"]
    if not online:
        subprocess.run([*larder, "backup", folder / "backup", "--state", first.state], check=True)
    shutil.rmtree(first.state)
    subprocess.run([*larder, "restore", folder / "backup", "1", "--state", first.state], check=True)
    first.start()
    second = single.masters[2] = Master(single, 2).start("--join", first.address)
    single.run("add", "2", second.raft)
    single.run("remove", "1")
    first.end(signal.SIGKILL)
    assert out.has("a")
    out.mkdir("b")


def test_faults_every_disk_is_replaced_under_load(group, api):  # noqa: F811
    announce_node(group, api)
    spaces = [Namespace(group, api, name) for name in "abcd"]
    wait_for("a leader on each master", lambda: sorted(one["leader"] for one in group.of(1)["data_groups"]) == [1, 2, 3])
    done, stop = [], threading.Event()

    def write():
        while not stop.wait(0.01):
            for space in spaces:
                space.mkdir(str(len(done)))
            done.append(str(len(done)))
    writer = threading.Thread(target=write)
    writer.start()
    try:
        for master in group.masters.values():
            master.end(signal.SIGKILL)
            shutil.rmtree(master.state)
            master.start_as_pod()
            wait_for("all replicas", lambda master=master: len(settled(group, master.number, [1, 2, 3])) == 3)
            group.run("add", str(master.number), master.raft)
            goal = len(done) + 20
            wait_for("more writes", lambda goal=goal: len(done) > goal)
    finally:
        stop.set()
        writer.join()
    assert all(space.has(name) for space in spaces for name in done)


def test_faults_a_group_without_a_quorum_stops_no_other(group, api):  # noqa: F811
    announce_node(group, api)
    broken, healthy = Namespace(group, api, "a"), Namespace(group, api, "b")
    broken.mkdir("a")
    for master in group.masters[2], group.masters[3]:
        settled(group, master.number, [1, 2, 3])
        master.end()
        shutil.rmtree(master.state / "group-1")
        master.start()
    healthy.mkdir("a")
    healthy.operator.change("PutDataset", dataset(api, "read-only"))
    with pytest.raises(grpc.RpcError):
        broken.has("a", timeout=3)
    assert group.run("status").count("data group 1: STOPPED") == 2


def test_faults_many_files_survive_a_crash_and_reach_a_new_master(single, api):  # noqa: F811
    """Enough for a checkpoint. With -s it prints times and memory; LARDER_FILES sets the size."""
    announce_node(single, api)
    out, first, files = Namespace(single, api, "out"), single.masters[1], int(os.environ.get("LARDER_FILES", "64000"))

    def report(event, master, began):
        assert out.call(False, op="POLL").totals.files == files
        memory = re.findall(r"(VmHWM|RssAnon):\s+(\d+)", pathlib.Path(f"/proc/{master.process.pid}/status").read_text())
        print(f"{event} in {time.monotonic() - began:.1f} s; MiB:", {name: int(kib) >> 10 for name, kib in memory},
              "state:", single.of(master.number)["data_groups"][0]["state_bytes"] >> 20)
    began = time.monotonic()
    subprocess.run([build_dir() / "bench/larder-namespace", first.address, single.authority.identity("node", "n"), str(out.id),
                    str(files), "batched"], check=True)
    report("filled", first, began)
    first.end(signal.SIGKILL)
    report("restarted", first.start(), time.monotonic())
    began = time.monotonic()
    second = single.masters[2] = Master(single, 2).start("--join", first.address)
    wait_for("its vote", lambda: single.run("add", "2", second.raft, check=False).returncode == 0, 300)
    single.run("remove", "1")
    first.end(signal.SIGKILL)
    report("moved", second, began)
