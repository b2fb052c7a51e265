"""The peer cache: nodes in network namespaces of one machine, with links shaped by tbf where a row says so."""
import concurrent.futures
import contextlib
import json
import os
import pathlib
import signal
import statistics
import subprocess
import tempfile
import time
import unittest.mock
from collections.abc import Iterator, Sequence

import machine
import peer_cluster
import tls
from context import GIB, Context
from peer_cluster import Cluster, Node
from rounds import Figure

MIB = 1 << 20
OWNER = ("--label", "2:pool=cache")
POOL = {"nodeSelector": {"pool": "cache"}, "quota": "2Gi"}  # with a quota, other nodes keep no copy
NGINX = """daemon off; pid nginx.pid; events {}
http { access_log off; client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
       server { listen HOST:8443 ssl; ssl_protocols TLSv1.3; ssl_certificate server.pem; ssl_certificate_key server.key; root .; } }
"""


def run(*words: object) -> str:
    return subprocess.run([str(w) for w in words], check=True, capture_output=True, text=True).stdout


@contextlib.contextmanager
def started(ctx: Context, nodes: int, disk: str, objects: str, options: Sequence[str] = (), profile: str = "LargeFiles",
            **spec: object) -> Iterator[Cluster]:
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        os.chmod(folder, 0o755)
        with peer_cluster.cluster(ctx.build, pathlib.Path(folder), f"bench-{os.getpid()}-peers", nodes, disk, options, profile) as c:
            c.start_store("--synthetic", f"bucket/{objects}")
            c.serve(**spec)
            yield c


def shape(c: Cluster, rate: str) -> None:
    """Limits both directions of every link of the cluster, the store's too."""
    def limit(inside: Sequence[str], device: str) -> None:
        run(*inside, "tc", "qdisc", "replace", "dev", device, "root", "tbf", "rate", rate, "burst", "512k", "latency", "20ms")
    for fd in pathlib.Path(f"/proc/{c.pid}/fd").iterdir():
        if os.readlink(fd).startswith("net:") and os.readlink(fd) != os.readlink("/proc/self/ns/net"):
            inside = ["nsenter", f"--net={fd}"]
            for link in json.loads(run(*inside, "ip", "-j", "link", "show", "type", "veth")):
                limit(inside, link["ifname"])
    limit([], run("ip", "-o", "address", "show", "to", c.host).split()[1])


def forget_pages(node: Node) -> None:
    for path in node.mount.rglob("*"):
        if path.is_file():
            with open(path, "rb") as f:
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def peak_memory(c: Cluster) -> int:
    """Of the largest worker, in MiB."""
    return max(machine.peak_memory(n.worker()) for n in c.nodes)


def read_everywhere(ctx: Context, c: Cluster) -> float:
    began = time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(len(c.nodes)) as pool:
        if len(set(pool.map(lambda node: ctx.sum_of(node.mount / "model"), c.nodes))) != 1:
            raise RuntimeError("the nodes read different bytes")
    return time.monotonic() - began


def once(ctx: Context) -> Figure:
    ratios, memory = [], 0
    for _ in range(ctx.rounds):
        with started(ctx, 8, "1Gi", f"model:{256 * MIB}") as c:
            read_everywhere(ctx, c)
            ratios.append(c.store_bytes() / (256 * MIB))
            memory = max(memory, peak_memory(c))
    return Figure(ratios, [f"largest worker: {memory} MiB"])


def spread(ctx: Context) -> Figure:
    def seconds(nodes: int) -> float:
        with started(ctx, nodes, "2Gi", f"model:{GIB}") as c:
            shape(c, "200mbit")
            return read_everywhere(ctx, c)
    pairs = [(seconds(8), seconds(1)) for _ in range(ctx.rounds)]
    return Figure([many / one for many, one in pairs], [], *(f"{statistics.median(side):.1f} s" for side in zip(*pairs, strict=True)))


def epoch(ctx: Context) -> Figure:
    def read(c: Cluster, seed: int) -> int:
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda i: ctx.tool("larder-files", "--folder", c.nodes[i].mount, "--jobs", 4, "--seed", seed + i), range(4)))
        for node in c.nodes:
            forget_pages(node)
        return c.store_bytes()
    shares = []
    for _ in range(ctx.rounds):
        with started(ctx, 4, "128Mi", f"shards/f:{MIB}x256") as c:
            first = read(c, 1)
            shares.append(100 * (read(c, 11) - first) / (256 * MIB))
    return Figure(shares)


def peer_read(ctx: Context, c: Cluster) -> tuple[float, float]:
    """Bytes a second that the first node reads from the second, and CPU seconds of both workers."""
    def cpu() -> float:
        return sum(sum(tls.thread_seconds(node.worker()).values()) for node in c.nodes)
    forget_pages(c.nodes[0])
    fetched, before = c.store_bytes(), cpu()
    seconds = ctx.read(c.nodes[0].mount / "model")["seconds"]
    if c.store_bytes() != fetched:
        raise RuntimeError("a peer read went to the store")
    return GIB / seconds, cpu() - before


@contextlib.contextmanager
def pair(ctx: Context, *options: str) -> Iterator[Cluster]:
    with started(ctx, 2, "2Gi", f"model:{GIB}", [*OWNER, *options], cache=POOL) as c:
        c.nodes[0].cli("load", "data", "--cluster")
        peer_read(ctx, c)  # connects, and has the kernel allocate the page cache once
        yield c


def wait_for_port(node: Node, port: int) -> None:
    peer_cluster.until("a server", lambda: f":{port} " in run(*node.inside(), "ss", "-ltn"))


def rates(pairs: list[tuple[tuple[float, float], float]]) -> Figure:
    cpu = statistics.median(ours[1] for ours, _ in pairs)
    return Figure([ours[0] / limit for ours, limit in pairs], [f"CPU seconds per GiB in both workers: {cpu:.2f}"],
                  f"{statistics.median(ours[0] for ours, _ in pairs) / 1e6:.0f} MB/s",
                  f"{statistics.median(limit for _, limit in pairs) / 1e6:.0f} MB/s")


def shaped(ctx: Context) -> Figure:
    with pair(ctx) as c:
        reader, owner = c.nodes
        shape(c, "2gbit")
        c.spawn([*owner.inside(), "iperf3", "--server", "--bind", owner.host], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        wait_for_port(owner, 5201)

        def iperf() -> float:
            result = json.loads(run(*reader.inside(), "iperf3", "--client", owner.host, "--reverse", "--time", 3, "--json"))
            return float(result["end"]["sum_received"]["bits_per_second"]) / 8
        return rates([(peer_read(ctx, c), iperf()) for _ in range(ctx.rounds)])


def unshaped(ctx: Context, *options: str) -> Figure:
    with pair(ctx, *options) as c:
        reader, owner = c.nodes
        run("cp", reader.mount / "model", c.folder / "model")
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", c.folder / "server.key", "-out",
            c.folder / "server.pem", "-subj", "/CN=bench", "-addext", f"subjectAltName=IP:{owner.host}")
        (c.folder / "nginx.conf").write_text(NGINX.replace("HOST", owner.host))
        c.spawn([*owner.inside(), "/usr/sbin/nginx", "-p", c.folder, "-e", "stderr", "-c", c.folder / "nginx.conf"])
        wait_for_port(owner, 8443)

        def curl() -> float:
            return float(run(*reader.inside(), "curl", "-sf", "--noproxy", "*", "--cacert", c.folder / "server.pem", "-o", os.devnull,
                             "-w", "%{speed_download}", f"https://{owner.host}:8443/model"))
        return rates([(peer_read(ctx, c), curl()) for _ in range(ctx.rounds)])


def warm_read(ctx: Context, *options: str) -> tuple[float, float]:
    """As peer_read(), in a new pair of nodes."""
    def rdma_bytes() -> int:
        return sum(link["rdma_bytes"] for link in json.loads(c.nodes[0].cli("status", "--output", "json"))["node"]["peer_links"])
    with pair(ctx, *options) as c:
        if "--rdma" not in options:
            return peer_read(ctx, c)
        before = rdma_bytes()
        result = peer_read(ctx, c)
        if rdma_bytes() - before < 0.99 * GIB:
            raise RuntimeError("a peer read did not use libfabric")
        return result


def fabric(ctx: Context) -> Figure:
    with unittest.mock.patch.dict(os.environ, FI_PROVIDER="tcp"):
        return rates([(warm_read(ctx, "--rdma"), warm_read(ctx, "--peer-plaintext")[0]) for _ in range(ctx.rounds)])


def small(ctx: Context) -> Figure:
    def read(mount: pathlib.Path) -> dict[str, float]:
        return dict(ctx.tool("larder-files", "--folder", mount, "--jobs", tls.READERS, "--seed", 1))

    def from_peer() -> float:
        with started(ctx, 2, "2Gi", f"small/f:{files}", OWNER, "SmallFiles", cache=POOL) as c:
            c.nodes[0].cli("load", "data", "--cluster")
            return read(c.nodes[0].mount)["seconds"]
    files = f"{tls.SMALL_BYTES}x{tls.SMALL_COUNT}"
    with tls.tls_store(ctx, {"small/f": files}, tls.SMALL_BYTES * tls.SMALL_COUNT) as store:
        pairs = [(from_peer(), tls.larder_pass(ctx, store, read).seconds) for _ in range(ctx.rounds)]
    return Figure([cold / peer for peer, cold in pairs], [],
                  *(f"{tls.SMALL_COUNT / statistics.median(side):.0f} files/s" for side in zip(*pairs, strict=True)))


def failover(ctx: Context) -> Figure:
    def longest_read(how: signal.Signals) -> float:
        with started(ctx, 2, "2Gi", f"model:{256 * MIB}", OWNER, cache=POOL) as c:
            c.nodes[0].cli("load", "data", "--cluster")
            worker, longest = c.nodes[1].worker(), 0.0
            if how == signal.SIGSTOP:
                c.stack.callback(os.kill, worker, signal.SIGCONT)
            with open(c.nodes[0].mount / "model", "rb", buffering=0) as f:
                for i in range(256):
                    if i == 64:
                        os.kill(worker, how)
                    began = time.monotonic()
                    f.read(MIB)
                    longest = max(longest, time.monotonic() - began)
            return longest
    pairs = [(longest_read(signal.SIGKILL), longest_read(signal.SIGSTOP)) for _ in range(ctx.rounds)]
    return Figure(map(max, pairs), [f"killed: {max(p[0] for p in pairs):.2f} s; frozen: {max(p[1] for p in pairs):.2f} s"])
