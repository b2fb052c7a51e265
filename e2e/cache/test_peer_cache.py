"""One cache out of all nodes: the store is read once, capacity adds up, and nodes may come and go under readers."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import random
import re
import signal
import socket
import ssl
import struct
import subprocess
import time
import urllib.request

import pytest

import fake_clouds
import peer_cluster
from fake_store import FakeStore
from harness import build_dir, random_bytes, wait_for

MIB = 1 << 20
SEED = int(os.environ.get("SEED", "20261229"))
MODEL = {"model": 70 * MIB + 13}
SMALL = {f"small/{i}": 100_000 + i for i in range(60)}
SHARDS = {f"shard-{i}": MIB for i in range(48)}


@pytest.fixture
def start(folder, instance):
    print("seed", SEED)
    with contextlib.ExitStack() as stack:
        def run(sizes, nodes=3, disk="512Mi", options=(), hedging=False, **spec):
            # On a busy machine neither a slow store nor a slow peer may cause a second fetch: the tests count bytes.
            options = [*options] if hedging else ["--without", "hedging", "--peer-timeout", "20", *options]
            mounted = {"sync": spec["sync"]} if "sync" in spec else {}  # a mount keeps its mode
            c = stack.enter_context(peer_cluster.cluster(build_dir(), folder, instance.name, nodes, disk, options, **mounted))
            stack.callback(lambda: print(c.log()[-4000:]))
            c.files = {name: random_bytes(size, f"{SEED}{name}") for name, size in sizes.items()}
            c.size = sum(sizes.values())
            for name, data in c.files.items():
                (c.bucket / name).parent.mkdir(exist_ok=True)
                (c.bucket / name).write_bytes(data)
            c.start_store()
            c.serve(**spec)
            return c
        yield run


def read_all(c, node):
    for name in random.Random(SEED).sample(sorted(c.files), len(c.files)):
        with open(node.mount / name, "rb") as f:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            right = f.read() == c.files[name]
        assert right, f"wrong bytes in {name}"


def read_everywhere(c):
    with concurrent.futures.ThreadPoolExecutor(len(c.nodes)) as pool:
        list(pool.map(lambda node: read_all(c, node), c.nodes))


def held(nodes):
    return [node.status()["content_bytes"] for node in nodes]


@contextlib.contextmanager
def frozen(pid):
    os.kill(pid, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(pid, signal.SIGCONT)


@pytest.mark.parametrize("options", [(), ("--peer-plaintext", "--memory", "16Mi")], ids=["tls", "plaintext-least-memory"])
@pytest.mark.long
def test_nodes_that_read_at_once_fetch_each_byte_once_and_keep_copies(start, options):
    c = start(MODEL | SMALL, options=options)
    read_everywhere(c)
    assert c.store_bytes() == c.size
    wait_for("a copy on each node", lambda: held(c.nodes) == [c.size] * 3)
    statuses = [node.status() for node in c.nodes]
    assert sum(s["source_bytes"] for s in statuses) == c.size
    assert sum(s["peer_bytes"] for s in statuses) >= 2 * c.size
    assert [h["bytes"] for h in statuses[0]["holders"]] == [c.size] * 3


@pytest.mark.long
def test_nodes_that_have_listed_at_different_times_load_every_file(start):
    c = start(SMALL, sync={"mode": "OnDemand"}, freshness={"listings": "1h", "attributes": "1h"})
    assert c.nodes[0].cli("ls", "data:/small").count("\n") == len(SMALL)
    for i in range(len(SMALL)):
        (c.bucket / f"small/new-{i}").write_bytes(b"new")
    assert c.nodes[0].cli("load", "data", "--cluster").startswith(f"{2 * len(SMALL)} files")
    assert c.store_bytes() == c.size + 3 * len(SMALL)
    (c.bucket / "other").mkdir()
    for directory in "small", "other":
        (c.bucket / directory / "late").write_bytes(b"late")
    assert c.nodes[0].cli("load", "data:/other", "--cluster").startswith("1 file")
    assert "late" not in c.nodes[0].cli("ls", "data:/small")  # the load has left other listings alone


def test_a_file_larger_than_any_node_is_cached_loaded_and_evicted(start):
    c = start({"model": 200 * MIB}, nodes=6, disk="192Mi")
    first = c.nodes[0]
    first.cli("load", "data", "--cluster")
    assert sum(held(c.nodes)) == c.size and "100% cached" in first.cli("status")
    read_all(c, first)
    assert c.store_bytes() == c.size
    assert sum(held(c.nodes)) == c.size, "a copy that cannot fit must not displace stripes"
    assert " 200.0 MiB evicted" in first.cli("evict", "data", "--cluster")
    assert sum(held(c.nodes)) == 0 and " 0% cached" in first.cli("status")


@pytest.mark.slow
def test_an_eviction_names_a_node_that_is_away(start):
    c = start(SHARDS, nodes=2)
    c.nodes[0].cli("load", "data", "--cluster")
    with frozen(c.nodes[1].worker()):
        assert "is away and keeps its cached data" in c.nodes[0].cli("evict", "data", "--cluster", status=3)


def test_a_load_that_the_cluster_cannot_hold_is_not_complete(start):
    c = start(SHARDS, nodes=2, disk="16Mi")
    assert "evicted" in c.nodes[0].cli("load", "data", "--cluster", status=3)
    assert c.nodes[0].status()["cached_percent"] < 70


def test_selected_nodes_cache_for_the_others_within_the_quota(start):
    c = start(SHARDS, options=["--label", "2:pool=cache", "--label", "3:pool=cache"],
              cache={"nodeSelector": {"pool": "cache"}, "quota": "100Mi"}, preload={})
    wait_for("the preload", lambda: c.nodes[0].status()["cached_percent"] == 100)
    read_all(c, c.nodes[0])
    assert c.store_bytes() == c.size and held(c.nodes)[0] == 0


@pytest.mark.parametrize(("placement", "fetched"), [("Local", 3), ("Replicate", 1)])
def test_placement(start, placement, fetched):
    c = start({"model": 20 * MIB} | SMALL, cache={"placement": placement})
    if placement == "Local":
        read_everywhere(c)
    wait_for("a copy on each node", lambda: held(c.nodes) == [c.size] * 3)
    assert c.store_bytes() == fetched * c.size


def test_each_zone_gets_a_replica_and_serves_its_own_readers(start):
    zones = [word for n, zone in enumerate("aabb", 1) for word in ("--label", f"{n}:topology.kubernetes.io/zone={zone}")]
    c = start(SHARDS, nodes=4, disk="52Mi", options=zones, cache={"replicas": 2})
    read_all(c, c.nodes[0])
    wait_for("a replica in each zone", lambda: sum(held(c.nodes[:2])) >= sum(held(c.nodes[2:])) == c.size)
    with frozen(c.nodes[0].worker()), frozen(c.nodes[1].worker()):
        read_all(c, c.nodes[3])
    assert c.store_bytes() == c.size


@pytest.mark.slow
def test_with_zone_placement_each_zone_fills_from_the_store(start):
    labels = [f"--label={n}:topology.kubernetes.io/zone={zone}" for n, zone in enumerate("aabc", 1)]
    labels += [f"--label={n}:pool=cache" for n in (1, 2, 3)]
    c = start(MODEL | SMALL, nodes=4, options=labels, cache={"placement": "Zone", "nodeSelector": {"pool": "cache"}})
    first, second, alone, outside = c.nodes
    wait_for("a placement for each zone", lambda: [node.status()["placement"] for node in c.nodes],
             holds=lambda marks: marks[0] == marks[1] and len(set(marks)) == 3)
    for node in first, second:
        read_all(c, node)
    assert c.store_bytes() == c.size and first.status()["peer_bytes"] > 0
    wait_for("the first zone to be warm", lambda: len(alone.status()["holders"]) == 2 and first.status()["cached_percent"] == 100)
    assert alone.status()["cached_percent"] == 0
    first.cli("load", "data", "--cluster")
    assert c.store_bytes() == 2 * c.size
    for node in alone, outside:
        read_all(c, node)
    assert c.store_bytes() == 2 * c.size
    assert [node.status()["cross_zone_bytes"] for node in (first, second, alone)] == [0, 0, 0]
    assert outside.status()["cross_zone_bytes"] >= c.size
    assert "a cache node in each zone" in outside.cli("doctor", "data") and "other zones" not in first.cli("doctor", "data")


def test_a_drained_node_hands_its_stripes_over_and_gets_them_back(start):
    c = start(MODEL | SMALL)
    first, second, leaving = c.nodes
    first.cli("load", "data", "--cluster")
    owned = leaving.status()["primary_bytes"]
    assert "drained" in leaving.cli("drain")
    assert sum(held([first, second])) == c.size
    leaving.cli("evict", "data")
    leaving.cli("undrain")
    wait_for("its stripes to come back", lambda: leaving.status()["primary_bytes"] == owned)
    read_everywhere(c)
    assert c.store_bytes() == c.size


def test_a_drain_keeps_to_the_handover_rate(start):
    c = start({f"shard-{i}": 256 << 10 for i in range(48)}, nodes=2, options=["--handover-rate", "4Mi"])
    c.nodes[0].cli("load", "data", "--cluster")
    owned, began = held(c.nodes)[1], time.monotonic()
    c.nodes[1].cli("drain")
    assert time.monotonic() - began >= (owned - 2 * MIB) / (4 * MIB), "only the last batch may be ahead of the rate"
    assert held(c.nodes)[0] == c.size


def read_rows(c, node, name):
    """Reads some pages of each stripe, past the page cache."""
    data = c.files[name]
    with open(node.mount / name, "rb", buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for at in (mib * MIB for mib in (50, 3, 66, 21, 9, 38, 29, 59, 44)):
            assert os.pread(f.fileno(), 4096, at) == data[at:at + 4096]


@pytest.mark.parametrize("spec", [{}, {"sync": {"mode": "OnDemand"}}], ids=["snapshot", "on-demand"])
def test_drains_hand_over_partial_stripes_and_files_with_long_keys(start, spec):
    c = start(MODEL | {f"small/{'k' * 100}{i}": 100_000 + 50_000 * i for i in range(12)}, **spec)
    *leaving, staying = c.nodes

    def work(node):
        read_rows(c, node, "model")
        assert all((node.mount / name).read_bytes() == data for name, data in c.files.items() if name != "model")

    work(leaving[0])
    fetched = c.store_bytes()
    assert fetched < c.size / 4
    for node in leaving:
        assert "the node can be stopped" in node.cli("drain")
    with frozen(leaving[0].worker()), frozen(leaving[1].worker()):
        work(staying)
    assert c.store_bytes() == fetched


def test_a_drain_says_what_it_leaves_behind(start):
    c = start(SMALL, nodes=2, cache={"placement": "Local"})
    read_all(c, c.nodes[1])
    wait_for("the copy", lambda: held(c.nodes[1:]) == [c.size])
    said = c.nodes[1].cli("drain")
    assert "MiB left behind" in said and "can be stopped" not in said


def test_a_selected_node_keeps_its_quota_while_it_drains(start):
    c = start(SHARDS, nodes=2, options=["--label", "pool=cache"], cache={"nodeSelector": {"pool": "cache"}, "quota": "200Mi"})
    staying, leaving = c.nodes
    staying.cli("load", "data", "--cluster")
    leaving.cli("drain")
    assert held([staying]) == [c.size] and c.store_bytes() == c.size


def test_readers_get_right_bytes_while_owners_die_or_hang_and_without_masters(start):
    c = start(SHARDS | SMALL, disk="48Mi", options=["--peer-timeout", "1"])
    reader, killed, hung = c.nodes
    reader.cli("load", "data", "--cluster")
    with frozen(int((c.run / "master-1.pid").read_text())), concurrent.futures.ThreadPoolExecutor(1) as pool:
        os.kill(reader.worker(), signal.SIGKILL)
        reading = pool.submit(read_all, c, reader)
        os.kill(killed.worker(), signal.SIGKILL)
        reading.result()
        with frozen(hung.worker()):
            read_all(c, reader)
        assert reader.status()["peer_bytes"] > 0, "the new worker knows its peers without a master"


@pytest.mark.slow
@pytest.mark.parametrize(("cache", "copies"), [({"replicas": 2}, 2), ({"pin": True}, 1)], ids=["replicas", "pin"])
def test_what_a_lost_node_held_is_restored(start, cache, copies):
    c = start(SHARDS, options=["--repair-delay", "0", "--peer-timeout", "1"], cache=cache)
    c.nodes[0].cli("load", "data", "--cluster")
    lost = held(c.nodes)[2]
    with frozen(c.nodes[2].worker()):
        wait_for("the repair", lambda: sum(held(c.nodes[:2])) == copies * c.size, 180)
    assert c.store_bytes() == c.size + (lost if copies == 1 else 0)


@pytest.mark.slow
def test_a_node_that_returns_gets_what_was_cached_in_its_place(start):
    c = start(SHARDS, options=["--peer-timeout", "1"])
    first, second, away = c.nodes
    first.cli("load", "data", "--cluster")
    owned = away.status()["primary_bytes"]
    away.cli("drain")  # uses up each node's first pass, which offers everything
    away.cli("evict", "data")
    away.cli("undrain")
    wait_for("the hand-over", lambda: away.status()["primary_bytes"] == owned)
    for node in c.nodes:
        node.cli("evict", "data")
    whole = first.status()["placement"]
    with frozen(away.worker()):
        wait_for("the node to leave the ring", lambda: whole not in (first.status()["placement"], second.status()["placement"]), 120)
        first.cli("load", "data", "--cluster")
    wait_for("its stripes to come back", lambda: away.status()["primary_bytes"] == owned > 0, 60)
    wait_for("the cached share", lambda: first.status()["cached_percent"] == 100)
    assert c.store_bytes() == 2 * c.size


def test_shuffled_reads_on_one_node_make_all_owners_load(start):
    c = start({f"d/{i}": 20_000 for i in range(600)})
    for name in random.Random(SEED).sample(sorted(c.files), 100):
        assert (c.nodes[0].mount / name).read_bytes() == c.files[name]
    wait_for("the background load", lambda: c.nodes[0].status()["cached_percent"] >= 85)
    assert c.nodes[0].status()["peer_bytes"] < c.size / 4 and c.store_bytes() <= c.size


def sent_bytes(node):
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"http://{node.host}:9100/metrics", timeout=30) as page:
        return next(float(line.split()[1]) for line in page if line.startswith(b"larder_peer_sent_bytes_total"))


@pytest.mark.parametrize("nodes", [6, pytest.param(24, marks=pytest.mark.slow)])
def test_no_node_sends_more_than_two_copies_of_a_hot_file(start, nodes):
    c = start({"adapter": 6 * MIB}, nodes=nodes, options=["--metrics", "127.0.0.1:9100"])
    read_everywhere(c)
    assert c.store_bytes() == c.size
    assert max(map(sent_bytes, c.nodes)) <= 2 * c.size


def warnings(node):
    return " ".join(node.status()["warnings"])


@pytest.mark.slow
def test_reads_that_queue_on_a_busy_link_stay_with_their_owner(start):
    c = start({"model": 192 * MIB}, nodes=2, disk="1Gi", hedging=True, options=["--peer-timeout", "20"])
    reader, owner = c.nodes
    device = subprocess.check_output([*owner.inside(), "ip", "route", "show", "default"], text=True).split()[4]
    subprocess.run([*owner.inside(), "tc", "qdisc", "add", "dev", device, "root", "tbf", "rate", "400mbit", "burst", "1m",
                    "latency", "200ms"], check=True)
    read_all(c, reader)
    read_all(c, owner)
    assert c.store_bytes() < 1.05 * c.size


@pytest.mark.slow
def test_a_node_on_a_slow_link_is_avoided_and_named(start):
    c = start(SHARDS, hedging=True, options=["--peer-timeout", "20", "--metrics", "127.0.0.1:9100"])
    reader, _, slow = c.nodes
    device = subprocess.check_output([*slow.inside(), "ip", "route", "show", "default"], text=True).split()[4]
    subprocess.run([*slow.inside(), "tc", "qdisc", "add", "dev", device, "root", "tbf", "rate", "400kbit", "burst", "16k",
                    "latency", "1s"], check=True)
    read_all(c, reader)
    assert "answers reads slowly" in warnings(reader)
    subprocess.run([*slow.inside(), "tc", "qdisc", "del", "dev", device, "root"], check=True)
    assert sent_bytes(slow) < c.size / 8


@pytest.mark.slow
def test_a_denial_by_the_store_is_not_blamed_on_a_peer(start):
    def deny(**more):
        fault = json.dumps({"match": "GET bucket/small/", "status": 403, "code": "InvalidAccessKeyId", **more}).encode()
        for method, body in (("DELETE", None), ("PUT", fault)):
            request = urllib.request.Request(f"{c.endpoint}/_control/fault", body, method=method)
            urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30).close()

    def can_read(name):
        with contextlib.suppress(PermissionError):
            return (reader.mount / name).read_bytes() == c.files[name]
        return False

    c = start(SMALL, nodes=2, cache={"backgroundLoad": "Never"})
    (reader, peer), names = c.nodes, random.Random(SEED).sample(sorted(SMALL), 40)
    deny()
    assert not any(can_read(name) for name in names[:20])
    assert "are denied: check its Secret" in warnings(reader) and "are denied: check its Secret" in warnings(peer)
    for name in names[20:]:  # only the owner is denied, as if it had yet to get the new key
        deny(times=1)
        can_read(name)
    assert reader.status()["source_bytes"] > 0
    assert "fails reads" not in warnings(reader), warnings(reader)


def test_a_node_that_is_cut_off_from_the_store_reads_through_the_others(start):
    c = start(MODEL | SMALL)
    healthy, _, cut_off = c.nodes
    port = c.endpoint.rsplit(":", 1)[1]
    subprocess.run([*cut_off.inside(), "ip", "rule", "add", "dport", port, "ipproto", "6", "prohibit"], check=True)
    read_all(c, cut_off)
    read_all(c, healthy)
    assert c.store_bytes() == c.size
    assert "cannot reach the store" in cut_off.status()["unreached"]


@pytest.mark.slow
def test_links_without_calls_fall_silent_and_still_notice_a_frozen_node(start):
    c = start(SHARDS, nodes=2, disk="16Mi", options=["--peer-timeout", "1"])
    reader, owner = c.nodes

    def segments():
        sockets = subprocess.check_output([*owner.inside(), "ss", "-Hti", "sport", "7071"], text=True)
        return re.findall(r"data_segs_out:(\d+)", sockets)

    def is_silent():
        before = segments()
        time.sleep(1.5)
        return before and segments() == before

    read_all(c, reader)
    wait_for("the pings to stop", is_silent)
    read_all(c, reader)
    assert "unreachable" not in c.log()
    wait_for("the pings to stop again", is_silent)
    with frozen(owner.worker()):
        read_all(c, reader)
    assert "peer is unreachable" in c.log()


def test_a_node_fetches_a_large_manifest_only_when_it_uses_the_dataset(start):
    c = start({"f": 1})
    c.start_store("--synthetic", "large/d/f:1000x60000")
    source = {"mountPath": "/", "anonymous": True, "s3": {"bucket": "large", "endpoint": c.endpoint}}
    document = peer_cluster.DOCUMENT.format(spec=json.dumps({"sources": [source]})).replace("name: data", "name: large")
    c.put_file("large.yaml", document)

    def status(node):
        return next((s for s in json.loads(node.cli("status", "--output", "json"))["datasets"] if s["name"] == "large"), {})

    def holders():
        return [node for node in c.nodes if any(path.stat().st_size > 100_000 for path in state_of(node).rglob("chunks/*/*"))]

    def state_of(node):
        return pathlib.Path(re.search(r"--state[=\0]([^\0]+)", pathlib.Path(f"/proc/{node.supervisor()}/cmdline").read_text())[1])

    wait_for("all nodes to know its size", lambda: all(status(node).get("files") == 60000 for node in c.nodes))
    (builder,) = holders()
    reader, other = (node for node in c.nodes if node is not builder)
    for i in range(30):
        assert reader.cli("stat", f"large:/d/f-{i:07}")
        subprocess.run([reader.larder, "cat", f"large:/d/f-{i:07}", "--instance", reader.name], stdout=subprocess.DEVNULL, check=True)
    wait_for("each file to be counted once", lambda: sum(status(node)["primary_bytes"] for node in c.nodes) == 30_000)
    assert status(other)["primary_bytes"] and set(holders()) == {builder, reader}
    (c.run / "files/large.yaml").unlink()
    wait_for("its bytes to go", lambda: not any(t["bytes_used"] for t in json.loads(other.cli("status", "--output", "json"))["tiers"]))


@pytest.mark.long
def test_a_corrupt_stripe_is_fetched_again(start):
    c = start(MODEL)
    c.nodes[0].cli("load", "data", "--cluster")
    stripes = list((c.folder / "tier").rglob("*.data"))
    assert len(stripes) == 5
    for path in stripes:
        with open(path, "r+b") as f:
            f.seek(MIB)
            f.write(b"bit rot")
    read_all(c, c.nodes[0])
    assert c.store_bytes() > c.size


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ (0x82F63B78 if crc & 1 else 0)
    return crc ^ 0xFFFFFFFF


class Peer:
    """A client written from docs/formats/peer.md."""

    def __init__(self, node, identity):
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
        if identity:
            context.load_cert_chain(identity / "tls.crt", identity / "tls.key")
        with context.wrap_socket(socket.create_connection((node.host, 7071), timeout=30)) as connection:
            self.stream = connection.makefile("rwb")

    def ask(self, kind, body):
        """The next frame other than a ping; None if the node closes the connection."""
        head = b"LFRM" + struct.pack("<BBHI", 1, kind, 0, len(body))
        with contextlib.suppress(ssl.SSLError, ConnectionError):
            self.stream.write(head + struct.pack("<I", crc32c(head + body)) + body)
            self.stream.flush()
            while head := self.stream.read(16):
                if head[5]:
                    return head[5], self.stream.read(struct.unpack("<I", head[8:12])[0])
        return None


def test_bad_requests_are_refused(start):
    c = start(SMALL, nodes=2)
    node, hello, call = c.nodes[0], struct.pack("<II", 1, 22), struct.pack("<Q", 7)
    assert Peer(node, None).ask(1, hello) is None
    assert Peer(node, c.run / "identity/operator").ask(1, hello) is None
    assert Peer(node, c.run / "identity/node-2").ask(1, struct.pack("<II", 1, 2)) is None  # as a release without pieces
    peer = Peer(node, c.run / "identity/node-2")
    kind, greeting = peer.ask(1, hello)
    assert kind == 1 and greeting.startswith(hello)
    invented = struct.pack("<BQQQQIH32sBB", 1, 0, 100_000, 0, 0, 10, 0, b"", 2, 1) + b"xdefault/data\0small/0\0"
    for request in (b"", b"\1garbage", invented):
        assert peer.ask(2, call + request) == (4, call + b"\5")
    assert peer.ask(2, call + bytes(5000)) is None
    read_everywhere(c)
    assert c.store_bytes() == c.size



def test_every_kind_of_store_is_shared(start):
    c, objects = start({"first": 1}), {"small": b"small", "large": random_bytes(20 * MIB, SEED)}
    with contextlib.ExitStack() as stack:
        stores = {kind: stack.enter_context(FakeStore(objects, hook, (c.host, 0))) for kind, hook in fake_clouds.HOOKS.items()}
        c.serve(sources=[{**fake_clouds.source(kind, s.url), "mountPath": f"/{kind}", "anonymous": True} for kind, s in stores.items()])
        wait_for("the new sources", lambda: all(set(os.listdir(node.mount)) == set(stores) for node in c.nodes))
        c.files = {f"{kind}/{name}": data for kind in stores for name, data in objects.items()}
        c.nodes[0].cli("load", "data", "--cluster")
        objects.clear()
        read_everywhere(c)


def test_shuffled_rows_make_the_owners_load_the_file(start):
    c = start(MODEL, nodes=2)
    with open(c.nodes[0].mount / "model", "rb", buffering=0) as f:
        for at in random.Random(SEED).sample(range(MIB // 16, c.size, MIB // 4), 56):
            assert os.pread(f.fileno(), 100, at) == c.files["model"][at:at + 100]
    wait_for("the whole file", lambda: c.store_bytes() >= c.size)
    read_all(c, c.nodes[1])
    assert c.store_bytes() == c.size


@pytest.mark.long
@pytest.mark.parametrize("disk", ["512Mi", "80Mi"], ids=["with-a-copy", "on-the-owners"])
def test_reading_one_shard_fetches_the_model_once(start, disk):
    c = start({f"model-{i}-of-3.safetensors": 24 * MIB for i in (1, 2, 3)}, disk=disk)
    (c.nodes[0].mount / "model-2-of-3.safetensors").read_bytes()
    wait_for("the other shards", lambda: c.store_bytes() >= c.size)
    read_all(c, c.nodes[0])
    assert c.store_bytes() == c.size


@pytest.mark.long
def test_the_owners_fetch_for_a_load_as_for_a_job(start):
    c = start(MODEL)
    c.nodes[0].cli("load", "data")
    assert sum(node.status()["load_bytes"] for node in c.nodes) == c.size
