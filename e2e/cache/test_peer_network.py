"""How data travels between nodes: RDMA on libfabric's tcp provider, its fallback, and several network interfaces."""
import contextlib
import json
import os
import signal
import subprocess

import pytest

from harness import build_dir, random_bytes, wait_for
from test_peer_cache import MIB, MODEL, SMALL, read_all, read_everywhere, start  # noqa: F401 (a fixture)
from writable import Cluster, blobs, files_of, without_label

OWNER = ["--label", "2:pool=cache"]
POOL = {"nodeSelector": {"pool": "cache"}, "quota": "200Mi"}  # with a quota, the first node keeps no copy


@pytest.fixture(autouse=True)
def provider(monkeypatch):
    monkeypatch.setenv("FI_PROVIDER", "tcp")


def node_status(node):
    return json.loads(node.cli("status", "--output", "json"))["node"]


def link(node):
    return (node_status(node)["peer_links"] or [{}])[0]


def read_by_rdma(c, node):
    wait_for("RDMA", lambda: link(node).get("transport") == "rdma" and not link(node)["fallback"])
    before = link(node)["rdma_bytes"]
    read_all(c, node)
    assert link(node)["rdma_bytes"] - before >= 0.9 * MODEL["model"]


def test_reads_use_rdma_and_survive_the_death_of_either_worker(start):  # noqa: F811
    c = start(MODEL | SMALL, nodes=2, options=[*OWNER, "--rdma"], cache=POOL)
    reader, owner = c.nodes
    read_all(c, reader)
    read_by_rdma(c, reader)
    assert "RDMA: tcp" in reader.cli("status") and "used for 1 of 1" in reader.cli("status")
    assert c.store_bytes() == c.size
    for victim in owner, reader:
        with open(reader.mount / "model", "rb", buffering=0) as f:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            head = f.read(8 * MIB)
            os.kill(victim.worker(), signal.SIGKILL)
            right = head + f.readall() == c.files["model"]
        assert right
    read_all(c, reader)
    read_by_rdma(c, reader)


@pytest.mark.slow
def test_blocked_rdma_falls_back_to_tls_and_comes_back(start):  # noqa: F811
    c = start(MODEL, nodes=2, options=[*OWNER, "--rdma", "--peer-plaintext", "--peer-timeout", "6"], cache=POOL)
    reader, owner = c.nodes
    read_all(c, reader)
    read_by_rdma(c, reader)
    rules = ("table ip t { chain c { type filter hook output priority 0; "
             f"tcp sport 7071 accept; tcp dport 7071 accept; ip daddr {reader.host} drop; }}; }}")
    subprocess.run([*owner.inside(), "nft", "-f", "-"], input=rules, text=True, check=True)
    read_all(c, reader)
    assert link(reader)["transport"] == "tls" and "no RDMA write completed" in link(reader)["fallback"]
    assert "travels over TCP, not RDMA" in reader.cli("status")
    subprocess.run([*owner.inside(), "nft", "delete", "table", "ip", "t"], check=True)
    read_by_rdma(c, reader)
    assert c.store_bytes() == c.size


def test_without_a_device_nodes_use_tcp_on_all_their_interfaces(start, monkeypatch):  # noqa: F811
    monkeypatch.setenv("FI_PROVIDER", "absent")
    c = start(MODEL, nodes=2, options=[*OWNER, "--rdma", "--peer-interfaces", "fast"], cache=POOL)
    reader, owner = c.nodes

    def ip(node, *words):
        return subprocess.run([*node.inside(), "ip", *words], check=True, capture_output=True, text=True).stdout
    wait_for("the warning", lambda: "warning: cannot listen for peers: --peer-interfaces: fast does not exist" in owner.cli("status"))
    ip(reader, "link", "add", "fast", "type", "veth", "peer", "name", "fast", "netns", str(owner.supervisor()))
    for number, node in enumerate(c.nodes, 1):
        ip(node, "address", "add", f"198.51.100.{number}/24", "dev", "fast")
        ip(node, "link", "set", "fast", "up")
    wait_for("the listener", lambda: "198.51.100.2:7071" in subprocess.check_output([*owner.inside(), "ss", "-ltn"], text=True))
    wait_for("the warning to clear", lambda: not node_status(owner)["listen_error"])
    os.kill(reader.worker(), signal.SIGKILL)  # a connection learns the addresses when it opens
    read_all(c, reader)
    wait_for("both addresses", lambda: len(link(reader)["addresses"]) == 2)
    read_all(c, reader)
    assert json.loads(ip(reader, "-j", "-s", "link", "show", "fast"))[0]["stats64"]["rx"]["bytes"] > c.size / 10
    assert link(reader)["transport"] == "tls"
    assert "no usable device for FI_PROVIDER=absent" in wait_for("the error", lambda: node_status(reader)["rdma_error"])

    with open(reader.mount / "model", "rb", buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        head = f.read(8 * MIB)
        ip(reader, "link", "delete", "fast")
        subprocess.run([*reader.inside(), "ss", "-K", "dst", "198.51.100.2"], capture_output=True, check=False)
        right = head + f.readall() == c.files["model"]
    assert right and c.store_bytes() == c.size


def test_writes_are_replicated_by_rdma(folder):
    data = random_bytes(20 * MIB + 77, 1)
    with contextlib.ExitStack() as stack:
        c = Cluster(folder, stack, mode="Scratch", replicas=2, node_options=["--rdma"])
        writer, copier = c.nodes

        def copied():
            return sum(peer["rdma_bytes"] for peer in copier.json("status")["node"]["peer_links"])
        (writer.mount / "first").write_bytes(data[:MIB])
        wait_for("RDMA", lambda: [peer["transport"] for peer in copier.json("status")["node"]["peer_links"]] == ["rdma"])
        before = copied()
        (writer.mount / "f").write_bytes(data)
        assert copied() - before >= 20 * MIB
        c.crash(writer, lose_disk=True)
        right = (copier.mount / "f").read_bytes() == data
        assert right


@pytest.mark.slow
def test_all_nodes_read_at_once_by_rdma_with_the_least_memory(start):  # noqa: F811
    c = start(MODEL | SMALL, options=["--rdma", "--memory", "16Mi"])
    wait_for("RDMA", lambda: all(node_status(node)["rdma"] and link(node).get("transport") == "rdma" for node in c.nodes))
    read_everywhere(c)
    assert c.store_bytes() == c.size
    assert all(sum(peer["rdma_bytes"] for peer in node_status(node)["peer_links"]) for node in c.nodes)


@pytest.mark.parametrize(("name", "finding"), [("tcp", "ok"), ("sockets", "ok"), ("absent", "missing")])  # sockets: one endpoint, as EFA
def test_doctor_tries_the_provider(monkeypatch, name, finding):
    monkeypatch.setenv("FI_PROVIDER", name)
    monkeypatch.setenv("FI_TCP_IFACE", "lo")
    monkeypatch.setenv("FI_SOCKETS_IFACE", "lo")
    rows = json.loads(subprocess.run([build_dir() / "bin/larder", "doctor", "--output", "json"], capture_output=True, check=True).stdout)
    (row,) = (row for row in rows if row["name"] == "RDMA")
    assert row["finding"] == finding and name in row["detail"] and not row["required"]


def mixed_cluster(folder, stack, released, monkeypatch, options, **spec):
    """The first node runs the last release, and the second this build with --rdma."""
    with monkeypatch.context() as patch:
        for module in "harness", "masters", "writable":
            patch.setattr(f"{module}.build_dir", lambda: released)
        c = Cluster(folder, stack, replicas=2, node_options=options, **spec)
        old, new = c.nodes
        new.cli("down", check=0)
        new.up_process.wait(60)
    c.node_options = [*options, "--rdma"]
    c.start(new)
    assert os.readlink(f"/proc/{old.worker_pid()}/exe").startswith(str(released.resolve()))
    wait_for("the nodes to agree", lambda: len({node.json("status")["datasets"][0]["placement"] for node in c.nodes}) == 1)
    return c


@pytest.mark.slow
def test_replicas_between_the_last_release_and_this_one_are_identical(folder, released, monkeypatch):
    sizes = [(64 << 10) + 1, MIB, 17 * MIB + 77]
    with contextlib.ExitStack() as stack:
        c = mixed_cluster(folder, stack, released, monkeypatch, [], mode="Scratch")
        for node in c.nodes:
            for size in sizes:
                with open(node.mount / f"{node.name}-{size}", "wb") as f:
                    f.write(random_bytes(size, size))
                    f.flush()
                    os.fsync(f.fileno())
        old, new = ({blob.name: without_label(blob) for blob in blobs(node)} for node in c.nodes)
        identical = old == new
        assert identical and sum(map(len, new.values())) >= 2 * sum(sizes)


@pytest.mark.slow
@pytest.mark.parametrize("options", [[], ["--peer-plaintext"]], ids=["tls", "plaintext"])
def test_a_node_of_the_last_release_reads_from_a_new_one_and_serves_it(folder, released, monkeypatch, options):
    files = {f"f{i}": random_bytes(3 * MIB + i, i) for i in range(16)}
    with contextlib.ExitStack() as stack:
        c = mixed_cluster(folder, stack, released, monkeypatch, options)
        old, new = c.nodes
        for name, data in files.items():
            (c.bucket / name).write_bytes(data)
        for node in c.nodes:
            wait_for("the files", lambda node=node: len(os.listdir(node.mount)) == len(files))
            right = files_of(node.mount) == files
            assert right
        assert all(node.json("status")["datasets"][0]["peer_bytes"] for node in c.nodes)
        for writer, reader in (old, new), (new, old):
            (writer.mount / f"{writer.name}.tmp").write_bytes(files["f1"])
            right = (reader.mount / f"{writer.name}.tmp").read_bytes() == files["f1"]
            assert right
        (peer,) = new.json("status")["node"]["peer_links"]
        assert (peer["transport"], peer["fallback"]) == ("tcp" if options else "tls", "that node runs without --rdma")
