"""Up and down again and again: nothing stays behind."""

import concurrent.futures
import os
import pathlib

import pytest

from harness import NAMES, Instance, build_dir, file_dataset, leftovers, random_bytes, wait_for
from test_masters import api, grpc  # noqa: F401
from test_multitudes import own_memory
from test_survival_table import WHO, pid_of, stopped

CYCLES = int(os.environ.get("LARDER_CYCLES", "50"))


def inventory():
    """What a leak of this run would show in: programs of this build, mounts and run folders under this run's names."""
    programs = []
    for entry in pathlib.Path("/proc").iterdir():
        if entry.name.isdigit():
            try:
                program = os.readlink(entry / "exe").removesuffix(" (deleted)")
            except OSError:
                continue
            if program.startswith(f"{build_dir().resolve()}/"):
                programs.append(program)
    mounts = [line for line in pathlib.Path("/proc/self/mounts").read_text().splitlines() if f"/run/larder/{NAMES}" in line]
    run = pathlib.Path("/run/larder")
    folders = [name for name in os.listdir(run) if name.startswith(NAMES)] if run.exists() else []
    return {"programs": sorted(programs), "mounts": mounts, "run": sorted(folders)}


def test_fifty_cycles_of_up_and_down_leave_nothing(folder, instance):
    (folder / "src").mkdir()
    (folder / "src/a").write_bytes(b"content")
    before = inventory()
    descriptors = len(os.listdir("/proc/self/fd"))
    for turn in range(CYCLES):
        instance.start(file_dataset(folder / "src"), options=["--dram", "64Mi"])
        assert (instance.mount / "a").read_bytes() == b"content"
        if turn % 2:
            instance.down()
            assert instance.up_process.wait(30) == 0
        else:
            assert instance.interrupt() == 0
        instance.log.close()
        assert os.listdir(instance.mount) == []
        assert leftovers(instance) == []
    for kind, left in inventory().items():
        for known in before[kind]:  # servers that the tests share
            if known in left:
                left.remove(known)
        assert left == [], kind
    assert len(os.listdir("/proc/self/fd")) <= descriptors + 1
    assert len(os.listdir(instance.state / "master/log")) <= 12  # each start begins a segment, and old ones go


class Node:
    """An instance of two datasets, of which a test mounts and unmounts "one" as the CSI driver will."""

    def __init__(self, instance, channel):
        from api.larder.v1 import node_pb2, node_pb2_grpc
        self.asks, self.stub, self.target = node_pb2, node_pb2_grpc.NodeStub(channel), instance.mount / "one"

    def mount(self):
        self.stub.Publish(self.asks.PublishRequest(dataset=self.asks.DatasetName(namespace="default", name="one"), target=str(self.target)),
                          timeout=60)

    def unmount(self):
        self.stub.Unpublish(self.asks.UnpublishRequest(target=str(self.target)), timeout=60)


@pytest.fixture(name="node")
def start_node(folder, instance, api):  # noqa: F811
    (folder / "src").mkdir()
    (folder / "src/a").write_bytes(random_bytes(1 << 18, 1))
    instance.start("---\n".join(file_dataset(folder / "src", name=name) for name in ("one", "two")))
    instance.cli("load", "one", check=0)
    with grpc.insecure_channel(f"unix:{instance.run}/node/node.sock") as channel:
        yield Node(instance, channel)


def test_cycles_of_mounting_and_unmounting_leave_nothing_in_a_node_that_goes_on(instance, node):
    def cycles(count):
        for _ in range(count):
            node.unmount()
            assert not os.path.ismount(node.target)
            node.mount()
            assert (node.target / "a").read_bytes() == random_bytes(1 << 18, 1)

    def held():
        return [len(os.listdir(f"/proc/{pid}/{what}")) for pid in pids for what in ("fd", "task")]
    pids = [pid_of(instance, name) for name in WHO]
    cycles(100)  # until each arena of malloc has held the tables of a mount
    before, memory = held(), own_memory(instance)
    cycles(CYCLES)
    wait_for(f"no more descriptors and threads than {before}", lambda: all(now <= then + 10 for now, then in zip(held(), before)))
    print(f"{CYCLES} mounts: descriptors and threads {before}, then {held()}; own memory {memory}, then {own_memory(instance)}")
    assert all(size <= memory[name] + (12 << 20) for name, size in own_memory(instance).items())
    assert pids == [pid_of(instance, name) for name in WHO]


def test_a_version_that_comes_during_an_unmount_that_fails_is_shown(folder, instance, node):
    with open(node.target / "a", "rb"), concurrent.futures.ThreadPoolExecutor(1) as pool:
        with stopped(instance, "mounter"):
            unmounting = pool.submit(node.unmount)
            wait_for("the unmount to begin", lambda: len(instance.json("status")["mounts"]) == 1)
            (folder / "src/b").write_bytes(b"new")
            instance.cli("sync", "one")  # it reports the silent mounter if the unmount has failed by then
        assert unmounting.exception(60)
        wait_for("the new file", (node.target / "b").exists)


def test_two_instances_run_side_by_side(folder):
    ones = []
    for name in ("left", "right"):
        (folder / name / "src").mkdir(parents=True)
        (folder / name / "src/who").write_text(name)
        ones.append(Instance(folder / name))
    try:
        for one in ones:
            one.start(file_dataset(one.folder / "src", name=one.folder.name))
        for one in ones:
            assert (one.mount / "who").read_text() == one.folder.name
            assert one.json("status")["datasets"][0]["name"] == one.folder.name
        ones[0].down()
        assert (ones[1].mount / "who").read_text() == "right"
    finally:
        for one in ones:
            one.end()
    assert [leftovers(one) for one in ones] == [[], []]
