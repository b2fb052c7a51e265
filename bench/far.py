"""A distant store in slow motion. Its delay and rates are slowed until round trips decide the result, and not this machine's CPUs.

Larder has the defaults of a node with 32 CPUs. Its own timers are not slowed.
"""

import concurrent.futures
import contextlib
import functools
import json
import os
import pathlib
import random
import shutil
import statistics
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator

import listings
import machine
import peer_cluster
import pods  # noqa: F401  (puts e2e/support on the path)
import programs
import smalls
import tls
import writes
from context import GIB, Context
from first_reads import MIB, Register, take_turns
from rounds import Figure

import fake_hub  # isort: skip
import fake_store  # isort: skip

DELAY_MS, CONNECTION_RATE, LINK_RATE, UPLOAD_LINK_RATE = 40, 80_000_000, 1_250_000_000, 3_125_000_000
SLOWDOWN, UPLOAD_SLOWDOWN = 5, 10
SLICE_MS = 2  # the steps in which the store keeps its rates are slowed too, or its wake-ups would fill the CPUs
LARGE_NODE = ("--cpus", "32")
CONDA_PACKAGES = ("pytorch-cpu=2.14.1", "transformers", "pip")
PIP_PACKAGES = ("runai-model-streamer==0.18.0", "runai-model-streamer-s3==0.18.0", "awscrt==0.38.3")
OPEN_WAIT = "  volume: {openWait: 60s}\n"
WRITE_BACK, WRITE_THROUGH = "  write: {mode: WriteBack, replicas: 1}\n", "  write: {mode: WriteThrough}\n"
Client = Callable[..., tuple[float, int]]


@contextlib.contextmanager
def store(ctx: Context, slowdown: int, objects: dict[str, str],
          link_rate: int = LINK_RATE) -> Iterator[tuple[programs.Origin, pathlib.Path]]:
    """Yields the server and the directory of its bucket."""
    ctx.drop_hot()
    with writes.directory(ctx) as root:
        (root / programs.BUCKET).mkdir(exist_ok=True)
        origin = programs.Origin(ctx, objects, link_rate // slowdown, CONNECTION_RATE // slowdown, DELAY_MS * slowdown, root=root,
                                 options=["--amazon", "--slice-ms", str(SLICE_MS * slowdown)])
        try:
            yield origin, root / programs.BUCKET
        finally:
            origin.stop()


def client_python() -> pathlib.Path:
    prefix, wanted = programs.cache_folder() / "conda/far", " ".join(CONDA_PACKAGES + PIP_PACKAGES)
    stamp = prefix / "packages"
    if not stamp.exists() or stamp.read_text() != wanted:
        if not shutil.which("micromamba"):
            raise programs.Missing("PyTorch is installed with micromamba")
        subprocess.run(["micromamba", "create", "-qy", "-p", prefix, "--override-channels", "-c", "conda-forge", *CONDA_PACKAGES],
                       check=True)
        subprocess.run([prefix / "bin/pip", "install", "-q", *PIP_PACKAGES], check=True)
        stamp.write_text(wanted)
    return pathlib.Path(prefix / "bin/python")


def environment(origin: programs.Origin) -> dict[str, str]:
    """The streamer would take the slowed connections for stalled ones."""
    return {"AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true", "AWS_ENDPOINT_URL": origin.url, "PATH": os.defpath,
            "AWS_ACCESS_KEY_ID": programs.KEYS[0], "AWS_SECRET_ACCESS_KEY": programs.KEYS[1], "HF_HUB_OFFLINE": "1",
            "HF_HUB_DISABLE_PROGRESS_BARS": "1", "RUNAI_STREAMER_S3_ENDPOINT": origin.url,
            "RUNAI_STREAMER_S3_USE_VIRTUAL_ADDRESSING": "0", "RUNAI_STREAMER_S3_REQUEST_TIMEOUT_MS": "30000"}


@contextlib.contextmanager
def clients(origin: programs.Origin) -> Iterator[Client]:
    def run(*words: object) -> tuple[float, int]:
        print(json.dumps([str(word) for word in words]), file=process.stdin, flush=True)
        for line in process.stdout or ():
            if line.startswith("result "):
                return float(line.split()[1]), int(line.split()[2])
        raise RuntimeError(f"the client {words[0]} failed")

    with subprocess.Popen([client_python(), "-I", pathlib.Path(__file__).with_name("far_clients.py")], env=environment(origin),
                          stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        yield run


def seconds_of(call: Callable[..., object], *arguments: object) -> float:
    began = time.monotonic()
    call(*arguments)
    return time.monotonic() - began


def speedup(ours: list[float], theirs: list[float]) -> Figure:
    medians = (f"{statistics.median(side):.3g} s" for side in (ours, theirs))
    return Figure([other / own for own, other in zip(ours, theirs, strict=True)], [], *medians)


def most_in_flight(origin: programs.Origin, work: Callable[[], object]) -> Figure:
    origin.control("reset", "POST")
    work()
    return Figure([json.loads(origin.control("stats", "GET"))["inflight_max"]])


# ---- models ----

class FarHub(fake_hub.FakeHub):
    """As far away as the store, to which it redirects downloads."""

    def publish(self, origin: programs.Origin, bucket: pathlib.Path) -> str:
        """Makes the bucket's files the repository org/model, and returns a Dataset for it."""
        commit = self.commit("org/model", {path.name: path.read_bytes() for path in bucket.iterdir()})
        (bucket.parent / "blobs").mkdir()
        for name, blob in self.commits[commit].items():
            os.link(bucket / name, bucket.parent / "blobs" / blob)
        spec = {"sources": [self.source("org/*")]}
        self.url = origin.url
        return json.dumps({"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": "bench"}, "spec": spec})

    def respond(self, r: fake_store.Request) -> bool:
        time.sleep(DELAY_MS * SLOWDOWN / 1000)
        return super().respond(r)


def download(origin: programs.Origin, shards: list[pathlib.Path]) -> None:
    """With 64 requests of 8 MiB at once, whose bytes are discarded."""
    def get(part: tuple[str, int]) -> None:
        headers = {"Range": f"bytes={part[1]}-{part[1] + 8 * MIB - 1}"}
        with urllib.request.urlopen(urllib.request.Request(f"{origin.url}/{programs.BUCKET}/{part[0]}", headers=headers)) as body:
            while body.readinto(sink):
                pass

    sink = bytearray(MIB)
    with concurrent.futures.ThreadPoolExecutor(64) as pool:
        list(pool.map(get, [(path.name, at) for path in shards for at in range(0, path.stat().st_size, 8 * MIB)]))


@functools.cache
def model_loads(ctx: Context, slowdown: int) -> dict[str, list[float]]:
    """The seconds of each round, for each way to load."""
    def load(client: str, *arguments: object) -> float:
        seconds, checksum = run(client, *arguments)
        if checksum != expected["ranks" if client == "ranks" else "pretrained"]:
            raise RuntimeError(f"{client} loaded wrong tensors from {arguments[0]}")
        return seconds

    def mounted(client: str, spec: str = "") -> float:
        with programs.Larder(ctx, origin, *LARGE_NODE, spec=spec) as larder:
            return load(client, larder.mount)

    def by_name() -> float:
        larder = programs.Larder(ctx, origin, *LARGE_NODE)
        larder.file.write_text(hub_dataset)
        with larder:
            return load("pretrained", "org/model", larder.mount)

    def downloaded() -> float:
        with writes.directory(ctx) as target:
            command = [programs.s5cmd(), "--log", "error", "--endpoint-url", origin.url, "cp", *tls.S5CMD_LARGE,
                       f"s3://{programs.BUCKET}/*", f"{target}/"]
            return seconds_of(lambda: subprocess.run(command, env=environment(origin), check=True)) + load("pretrained", target)

    with store(ctx, slowdown, {}) as (origin, bucket), clients(origin) as run, FarHub() as hub:
        run("save", bucket)
        expected = {client: run(client, bucket)[1] for client in ("pretrained", "ranks")}
        shards = sorted(bucket.glob("*.safetensors"))
        urls = [f"s3://{programs.BUCKET}/{path.name}" for path in shards]
        sides = {"default": lambda: mounted("pretrained"), "wait": lambda: mounted("pretrained", OPEN_WAIT), "s5cmd": downloaded}
        if slowdown > 1:
            hub_dataset = hub.publish(origin, bucket)
            sides |= {"ranks": lambda: mounted("ranks"), "streamer": lambda: load("streamer", *urls), "hub": by_name,
                      "download": lambda: seconds_of(download, origin, shards)}
        os.sync()
        with machine.BackedMemory(3 * GIB):
            return take_turns(ctx.rounds, sides)


def model_speed(way: str, baseline: str, slowdown: int, ctx: Context) -> Figure:
    return speedup(model_loads(ctx, slowdown)[way], model_loads(ctx, slowdown)[baseline])


# ---- uploads ----

@contextlib.contextmanager
def writable(ctx: Context, origin: programs.Origin, spec: str) -> Iterator[programs.Larder]:
    """After a first upload, because the store is tested once for each Dataset."""
    with programs.Larder(ctx, origin, *LARGE_NODE, spec=spec) as larder:
        (larder.mount / larder.name).touch()
        writes.flush(larder)
        yield larder


def write_files(directory: pathlib.Path, count: int, size: int) -> None:
    content = bytes(size)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda i: (directory / str(i)).write_bytes(content), range(count)))


def check_stored(directory: pathlib.Path, count: int, size: int) -> None:
    if [path.stat().st_size for path in directory.iterdir()] != [size] * count:
        raise RuntimeError(f"the bucket lacks files of {directory.name}")


def uploads_in_flight(spec: str, count: int, size: int, ctx: Context) -> Figure:
    def work() -> None:
        write_files(larder.mount / "out", count, size)
        writes.flush(larder)
        check_stored(bucket / "out", count, size)

    with store(ctx, UPLOAD_SLOWDOWN, {}, UPLOAD_LINK_RATE) as (origin, bucket), writable(ctx, origin, spec) as larder, \
            machine.BackedMemory(4 * count * size):
        (larder.mount / "out").mkdir()
        return most_in_flight(origin, work)


def first_flush(ctx: Context) -> Figure:
    def round_trips() -> float:
        with store(ctx, SLOWDOWN, {}) as (origin, bucket), programs.Larder(ctx, origin, spec=WRITE_BACK) as larder:
            time.sleep(3)
            (larder.mount / "out").mkdir()
            write_files(larder.mount / "out", 100, 4096)
            seconds = seconds_of(writes.flush, larder)
            check_stored(bucket / "out", 100, 4096)
        return seconds * 1000 / (DELAY_MS * SLOWDOWN)

    return Figure([round_trips() for _ in range(ctx.rounds)])


def upload(ctx: Context) -> Figure:
    """Both sides start from a local file, and end when the bucket has it."""
    def stored(seconds: float) -> float:
        subprocess.run(["cmp", local / "large", bucket / "large"], check=True)
        (bucket / "large").unlink()
        return seconds

    def mounted() -> float:
        with writable(ctx, origin, WRITE_BACK) as larder:
            copy = ["dd", f"if={local}/large", f"of={larder.mount}/large", "bs=1M", "status=none"]
            return stored(seconds_of(subprocess.check_call, copy) + seconds_of(writes.flush, larder))

    with store(ctx, UPLOAD_SLOWDOWN, {}, UPLOAD_LINK_RATE) as (origin, bucket), clients(origin) as run, writes.directory(ctx) as local:
        (local / "large").write_bytes((os.urandom(MIB + 1) * 1024)[:GIB])
        os.sync()
        url = f"{origin.url}/{programs.BUCKET}/large"
        with machine.BackedMemory(4 * GIB):
            sides = take_turns(ctx.rounds, {"larder": mounted, "crt": lambda: stored(run("upload", local / "large", url)[0])})
    return speedup(sides["larder"], sides["crt"])


# ---- load jobs and names ----

def load_job(slowdown: int, replicates: bool, ctx: Context) -> Figure:
    def fill(bucket: pathlib.Path) -> None:
        for i in range(3):
            (bucket / f"shard-{i}").write_bytes(os.urandom(MIB) * 232)

    def seconds(nodes: int) -> float:
        with writes.directory(ctx) as folder, peer_cluster.cluster(
                ctx.build, folder, f"bench-{os.getpid()}-far", nodes, "4Gi", ["--cpus", "8", "--memory", "256Mi"]) as cluster:
            fill(cluster.bucket)
            cluster.start_store("--first-byte-ms", str(DELAY_MS * slowdown), "--rate", str(LINK_RATE // slowdown),
                                "--connection-rate", str(CONNECTION_RATE // slowdown), "--slice-ms", str(SLICE_MS * slowdown))
            os.sync()
            if not replicates:
                cluster.serve()
                return seconds_of(cluster.nodes[0].cli, "load", "data")
            began = time.monotonic()  # copies begin to load by themselves
            cluster.serve(cache={"placement": "Replicate"})
            cluster.nodes[0].cli("load", "data", "--cluster")
            return time.monotonic() - began

    with machine.BackedMemory(4 * GIB):
        sides = take_turns(ctx.rounds, {"three": lambda: seconds(3), "one": lambda: seconds(1)})
    return speedup(sides["three"], sides["one"])


def files_in_flight(ctx: Context) -> Figure:
    with store(ctx, SLOWDOWN, {"f": "256Kx500"}) as (origin, _), programs.Larder(ctx, origin, "--cpus", "8") as larder:
        return most_in_flight(origin, lambda: larder.larder("load", "bench", "--instance", larder.name))


def listing(ctx: Context) -> Figure:
    def mounted() -> float:
        began = time.monotonic()
        with programs.Larder(ctx, origin) as larder:
            seconds = time.monotonic() - began
            if sum(len(names) for _, _, names in os.walk(larder.mount)) != 200_000:
                raise RuntimeError("files are missing from the mount")
            return seconds

    with store(ctx, SLOWDOWN, {f"v{i:06}/x": "1x100" for i in range(2000)}) as (origin, _):
        sides = take_turns(ctx.rounds, {"paginator": lambda: listings.paginator_seconds(origin), "larder": mounted})
    return speedup(sides["larder"], sides["paginator"])


def epoch_requests(ctx: Context) -> Figure:
    spec = "  sync: {mode: OnDemand}\n  freshness: {attributes: 10s, listings: 10s}\n"
    with store(ctx, 1, {f"train/c{i}/f": "4096x250" for i in range(4)}) as (origin, _), \
            programs.Larder(ctx, origin, spec=spec) as larder, concurrent.futures.ThreadPoolExecutor(8) as pool:
        paths, counts = sorted(larder.mount.glob("train/*/*")), []
        for epoch in range(ctx.rounds + 1):
            time.sleep(11 if epoch else 0)
            before = listings.requests_of(origin)
            list(pool.map(pathlib.Path.read_bytes, random.Random(epoch).sample(paths, 1000)))
            counts.append(listings.requests_of(origin) - before)
    return Figure(counts[1:])


def register(row: Register) -> None:
    slowed, cold = f"far store slowed {SLOWDOWN} times", "cold `from_pretrained` of 700 MiB"
    baselines = {"streamer": "Run:ai streamer from the store", "s5cmd": "s5cmd, then a local load", "download": "a bare download"}
    for name, title, way, baseline, slowdown, floor, target in (
            ("far-model", f"{cold}, {slowed}", "default", "streamer", SLOWDOWN, 0.55, 1),
            ("far-model-wait", f"{cold} with `openWait`, {slowed}", "wait", "streamer", SLOWDOWN, 0.85, 1.1),
            ("far-model-hub", f"{cold} by its Hub name, {slowed}", "hub", "streamer", SLOWDOWN, 0.85, 1.1),
            ("far-model-download", f"{cold}, {slowed}", "default", "download", SLOWDOWN, 0.5, 0.75),
            ("far-model-ranks", f"four tensor-parallel ranks load 700 MiB, {slowed}", "ranks", "streamer", SLOWDOWN, None, None),
            ("far-model-s5cmd", f"{cold}, {slowed}", "default", "s5cmd", SLOWDOWN, None, None),
            ("far-unslowed", f"{cold}, far store not slowed", "default", "s5cmd", 1, 0.55, 0.7),
            ("far-unslowed-wait", f"{cold} with `openWait`, far store not slowed", "wait", "s5cmd", 1, 0.85, 1)):
        row(name, title, baselines[baseline], floor, target)(functools.partial(model_speed, way, baseline, slowdown))
    row("far-upload", f"1 GiB into the bucket, WriteBack with one copy, far store slowed {UPLOAD_SLOWDOWN} times", "AWS CRT client",
        0.8, 1.1)(upload)
    for name, title, spec, count, size, least, most in (
            ("far-parts", "parts in flight for a WriteBack file of 512 MiB", WRITE_BACK, 1, 512 * MIB, 24, 32),
            ("far-parts-through", "parts in flight for four WriteThrough files of 128 MiB", WRITE_THROUGH, 4, 128 * MIB, 24, 32),
            ("far-puts", "uploads in flight for 1,000 files of 4 KiB", WRITE_BACK, 1000, 4096, 96, 128)):
        row(name, f"most {title}, far store slowed {UPLOAD_SLOWDOWN} times", "", least, most)(
            functools.partial(uploads_in_flight, spec, count, size))
    row("far-flush", f"round trips of the first flush of 100 files, 3 s after the mount, {slowed}", "", 10, 5, False)(first_flush)
    row("far-load", f"`larder load` of 700 MiB on one node of three, {slowed}", "a single node", 0.6, 0.9)(
        functools.partial(load_job, SLOWDOWN, False))
    row("far-load-copies", "three nodes load 700 MiB with `Replicate`, far store slowed 12 times", "a single node", 0.55, 0.75)(
        functools.partial(load_job, 12, True))
    row("far-load-files", f"most requests in flight while files of 256 KiB are loaded, {slowed}", "", 32, 100)(files_in_flight)
    row("far-list", f"`larder up` on 2,000 directories of 100 files, {slowed}", "one paginator", 3, 8)(listing)
    row("far-epoch", "store requests for 1,000 cached OnDemand files whose names have expired", "", 100, 20, False)(epoch_requests)
    row("hot-files-demand", "hot: 2,000 files of 100 KiB in an OnDemand mount with `SmallFiles`", "native ext4", 0.7, 0.85)(
        functools.partial(smalls.figure, count=2000, size=100 << 10, spec="  sync: {mode: OnDemand}\n"))
