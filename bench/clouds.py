"""Cold reads from HDFS and the GCS and Azure emulators beside other clients, and the sync modes beside Snapshot."""

import concurrent.futures
import contextlib
import dataclasses
import json
import os
import pathlib
import random
import shutil
import statistics
import subprocess
import tempfile
import time
import types
import urllib.parse
import urllib.request
from collections.abc import Callable, Iterator

import cloud_servers
import delay
import machine
import programs
import tls
from context import Context
from first_reads import ratios, take_turns
from rounds import Figure

READERS, DELAY_S = 16, 0.020
SHAPES = {"large": (1, 512 << 20), "small": (2000, 100 << 10)}  # files, and bytes of each


def port_of(url: str) -> int:
    return urllib.parse.urlsplit(url).port or 0


@contextlib.contextmanager
def distant_store(kind: str, folder: pathlib.Path) -> Iterator[cloud_servers.Store]:
    """Its URL leads through a relay that adds DELAY_S to each request. put() goes to the server directly."""
    with delay.relay(DELAY_S) as front, delay.relay(DELAY_S) as data_node, \
            cloud_servers.gcs(folder, front.port) if kind == "gcs" else getattr(cloud_servers, kind)(folder) as store:
        front.target_port = port_of(store.url)
        if kind == "hdfs":
            data_node.target_port = port_of(store.call("GET", "ready", "OPEN&noredirect=true")["Location"])
            front.replace = (b"//localhost:%d/" % data_node.target_port, b"//localhost:%d/" % data_node.port)
        yield dataclasses.replace(store, url=store.url.replace(f":{front.target_port}", f":{front.port}"))


def mount_of(ctx: Context, store: cloud_servers.Store) -> programs.Larder:
    settings = {"gcs": {"bucket": "bucket", "prefix": "data", "endpoint": store.url},
                "azure": {"account": "account", "container": "bucket", "prefix": "data", "endpoint": store.url},
                "hdfs": {"nameNodes": [store.url], "path": "/bucket/data", "user": "reader"}}[store.kind]
    access = {"secretRef": {"name": "bench"}} if store.secret else {"anonymous": True}
    items = [{"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "spec": {"sources": [{store.kind: settings, **access}]}},
             {"apiVersion": "v1", "kind": "Secret", "stringData": store.secret}]
    larder = programs.Larder(ctx, types.SimpleNamespace(url=store.url, keys=None))
    larder.file.write_text("\n---\n".join(json.dumps({**item, "metadata": {"name": "bench"}}) for item in items))
    return larder


def copy_command(store: cloud_servers.Store, folder: pathlib.Path, count: int) -> list[str]:
    if store.kind == "hdfs":  # rclone has no WebHDFS
        return ["curl", "-fsL", "--no-progress-meter", "--parallel", "--parallel-immediate", "--parallel-max", str(READERS),
                "--create-dirs", "-o", f"{folder}/out/#1", f"{store.url}/webhdfs/v1/bucket/data/[0-{count - 1}]?op=OPEN&user.name=reader"]
    remote = {"gcs": [":gcs:bucket/data", "--gcs-anonymous", f"--gcs-endpoint={store.url}/storage/v1/"],
              "azure": [":azureblob:bucket/data", "--azureblob-account=account", f"--azureblob-key={cloud_servers.AZURE_KEY}",
                        f"--azureblob-endpoint={store.url}", f"--ca-cert={folder}/azurite.crt"]}[store.kind]
    return [programs.rclone(), "copy", *remote, f"{folder}/out", "--config=", "--ignore-checksum", f"--transfers={READERS}"]


def run_seconds(command: list[str]) -> float:
    start = time.monotonic()
    subprocess.run(command, check=True, capture_output=True)
    return time.monotonic() - start


def cpu_seconds(worker: int) -> list[float]:
    """So far: of the worker, of the store's servers (this process's children), idle, and waiting for the disk."""
    children = pathlib.Path(f"/proc/self/task/{os.getpid()}/children").read_text().split()
    idle, waiting = (int(ticks) / os.sysconf("SC_CLK_TCK") for ticks in pathlib.Path("/proc/stat").read_text().split()[4:6])
    return [*(sum(sum(tls.thread_seconds(int(pid)).values()) for pid in pids) for pids in ([str(worker)], children)), idle, waiting]


def cold(kind: str, shape: str, ctx: Context) -> Figure:
    """Both sides list and read, and neither pays for starting: Larder is up with an empty cache, and the peer's time is reduced by
    what it takes to print its version. On HDFS neither lists, since curl cannot. Two passes of the peer warm the server up."""
    count, size = SHAPES[shape]
    ours, theirs, profile = [], [], [0.0] * 4
    ctx.drop_hot()
    with tempfile.TemporaryDirectory(dir=ctx.work) as name, distant_store(kind, folder := pathlib.Path(name)) as store, \
            machine.BackedMemory(8 * count * size):
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            list(pool.map(lambda i: store.put(f"data/{i}", b"".join(map(random.Random(i).randbytes, [size // 4] * 4))), range(count)))
        command = copy_command(store, folder, count)
        for _ in range(2):
            run_seconds(command)
            shutil.rmtree(folder / "out")
        startup = min(run_seconds([command[0], "--version"]) for _ in range(3))
        for _ in range(ctx.rounds):
            os.sync()
            theirs.append(run_seconds(command) - startup)
            with mount_of(ctx, store) as larder:
                os.sync()
                before = cpu_seconds(worker := larder.worker())
                listing = 0 if kind == "hdfs" else run_seconds([ctx.larder, "sync", "bench", "--instance", larder.name])
                ours.append(listing + ctx.tool("larder-files", "--folder", larder.mount, "--jobs", min(count, READERS))["seconds"])
                profile = [total + end - start for total, start, end in zip(profile, before, cpu_seconds(worker), strict=True)]
                if len({ctx.tool("larder-files", "--folder", root, "--crc")["sum"] for root in (larder.mount, folder / "out")}) != 1:
                    raise RuntimeError(f"wrong bytes from {kind}")
            shutil.rmtree(folder / "out")
    rates = [f"{count * size / statistics.median(side) / 1e6:.0f} MB/s" for side in (ours, theirs)]
    shares = (seconds / sum(ours) / (os.cpu_count() or 1) for seconds in profile)
    note = "CPU time in Larder's passes: worker {:.0%}, store {:.0%}, idle {:.0%}, waiting for the disk {:.0%}".format(*shares)
    return Figure([other / own for own, other in zip(ours, theirs, strict=True)], [note], *rates)


def bare_gcs(ctx: Context) -> Figure:
    """The least that a mount with a disk cache does: four curls store the object, while a reader gets as many bytes from a FUSE server
    that has them in memory. Neither waits for the other, and nothing is listed or checksummed."""
    size = SHAPES["large"][1]
    ctx.drop_hot()
    with tempfile.TemporaryDirectory(dir=ctx.work) as name, distant_store("gcs", folder := pathlib.Path(name)) as store, \
            machine.BackedMemory(8 * size):
        (folder / "source").write_bytes(data := random.Random(0).randbytes(size // 4) * 4)
        store.put("data/0", data)
        command = copy_command(store, folder, 1)
        startup = min(run_seconds([command[0], "--version"]) for _ in range(3))

        def bare() -> float:
            with programs.file_of_memory(ctx, folder / "source") as served:
                start = time.monotonic()
                curls = [subprocess.Popen(["curl", "-fs", "--create-dirs", "-o", f"{folder}/out/{at}", "-r", f"{at}-{at + size // 4 - 1}",
                                           f"{store.url}/storage/v1/b/bucket/o/data%2F0?alt=media"]) for at in range(0, size, size // 4)]
                ctx.tool("larder-files", "--folder", served.parent, "--jobs", 1)
                if any([curl.wait() for curl in curls]):
                    raise RuntimeError("curl failed")
                return time.monotonic() - start

        def rate(seconds: Callable[[], float]) -> float:
            os.sync()
            took = seconds()
            shutil.rmtree(folder / "out")
            return size / took / 1e6

        rate(lambda: run_seconds(command))  # warms the server up
        rates = take_turns(ctx.rounds, {"bare": lambda: rate(bare), "rclone": lambda: rate(lambda: run_seconds(command) - startup)})
    return ratios(rates["bare"], rates["rclone"], "MB/s")


def in_mode(ctx: Context, origin: programs.Origin, mode: str) -> programs.Larder:
    return programs.Larder(ctx, origin, spec=f"  sync: {{mode: {mode}}}\n  volume: {{profile: LargeFiles}}\n")


@contextlib.contextmanager
def keys(ctx: Context, count: int) -> Iterator[programs.Origin]:
    origin = programs.Origin(ctx, {"d/x": f"4096x{count}"})
    try:
        urllib.request.urlopen(f"{origin.url}/{programs.BUCKET}?list-type=2&max-keys=1").close()  # it sorts its keys on first use
        yield origin
    finally:
        origin.stop()


def first_byte(ctx: Context) -> Figure:
    def seconds(count: int) -> float:
        with keys(ctx, count) as origin:
            start = time.monotonic()
            with in_mode(ctx, origin, "OnDemand") as larder:
                (larder.mount / "d/x-0000050").read_bytes()
                return time.monotonic() - start

    pairs = [(seconds(10_000_000), seconds(100)) for _ in range(ctx.rounds)]
    times = [f"{statistics.median(side):.2f} s" for side in zip(*pairs, strict=True)]
    return Figure([many / few for many, few in pairs], [], *times)


def warm(ctx: Context) -> Figure:
    def seconds(origin: programs.Origin, mode: str) -> float:
        with in_mode(ctx, origin, mode) as larder:
            paths = list((larder.mount / "d").iterdir())
            ctx.tool("larder-files", "--folder", larder.mount, "--jobs", READERS)
            start = time.monotonic()
            for path in paths * 5:
                if path.stat().st_size != len(path.read_bytes()):
                    raise RuntimeError(f"{path} is short")
            return time.monotonic() - start

    with keys(ctx, 1000) as origin:
        return Figure(seconds(origin, "Snapshot") / max(seconds(origin, "Lookup"), seconds(origin, "OnDemand")) for _ in range(ctx.rounds))


def walk_memory(ctx: Context) -> Figure:
    with keys(ctx, 1_000_000) as origin, in_mode(ctx, origin, "OnDemand") as larder:
        if len(os.listdir(larder.mount / "d")) != 1_000_000:
            raise RuntimeError("names are missing")
        status = pathlib.Path(f"/proc/{larder.worker()}/status").read_text()
    return Figure([int(status.partition("VmHWM:")[2].split()[0]) / 1024])
