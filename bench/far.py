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
from collections.abc import Callable, Iterator

import listings
import peer_cluster
import programs
import tls
import writes
from context import GIB, Context
from first_reads import MIB, Register, take_turns
from rounds import Figure

DELAY_MS, CONNECTION_RATE, LINK_RATE, UPLOAD_LINK_RATE = 40, 80_000_000, 1_250_000_000, 3_125_000_000
SLOWDOWN, UPLOAD_SLOWDOWN = 5, 10
LARGE_NODE = ("--cpus", "32")
CONDA_PACKAGES = ("pytorch-cpu=2.14.1", "transformers", "pip")
PIP_PACKAGES = ("runai-model-streamer==0.18.0", "runai-model-streamer-s3==0.18.0", "awscrt==0.38.3")
OPEN_WAIT = "  volume: {openWait: 60s}\n"
Client = Callable[..., tuple[float, int]]


@contextlib.contextmanager
def store(ctx: Context, slowdown: int, objects: dict[str, str],
          link_rate: int = LINK_RATE) -> Iterator[tuple[programs.Origin, pathlib.Path]]:
    """Yields the server and the directory of its bucket."""
    ctx.drop_hot()
    with writes.directory(ctx) as root:
        (root / programs.BUCKET).mkdir(exist_ok=True)
        origin = programs.Origin(ctx, objects, link_rate // slowdown, CONNECTION_RATE // slowdown, DELAY_MS * slowdown, root=root,
                                 options=["--amazon"])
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


# ---- models ----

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

    def downloaded() -> float:
        with writes.directory(ctx) as target:
            command = [programs.s5cmd(), "--log", "error", "--endpoint-url", origin.url, "cp", *tls.S5CMD_LARGE,
                       f"s3://{programs.BUCKET}/*", f"{target}/"]
            return seconds_of(lambda: subprocess.run(command, env=environment(origin), check=True)) + load("pretrained", target)

    with store(ctx, slowdown, {}) as (origin, bucket), clients(origin) as run:
        run("save", bucket)
        expected = {client: run(client, bucket)[1] for client in ("pretrained", "ranks")}
        urls = [f"s3://{programs.BUCKET}/{path.name}" for path in sorted(bucket.glob("*.safetensors"))]
        sides = {"default": lambda: mounted("pretrained"), "wait": lambda: mounted("pretrained", OPEN_WAIT), "s5cmd": downloaded}
        if slowdown > 1:
            sides |= {"ranks": lambda: mounted("ranks"), "streamer": lambda: load("streamer", *urls)}
        os.sync()
        return take_turns(ctx.rounds, sides)


def model_speed(way: str, baseline: str, slowdown: int, ctx: Context) -> Figure:
    return speedup(model_loads(ctx, slowdown)[way], model_loads(ctx, slowdown)[baseline])


# ---- uploads ----

def upload(ctx: Context) -> Figure:
    """Both sides start from a local file, and end when the bucket has it."""
    def stored(seconds: float) -> float:
        subprocess.run(["cmp", local / "large", bucket / "large"], check=True)
        (bucket / "large").unlink()
        return seconds

    def mounted() -> float:
        with programs.Larder(ctx, origin, *LARGE_NODE, spec="  write: {mode: WriteBack, replicas: 1}\n") as larder:
            flush = functools.partial(larder.larder, "flush", "bench", "--instance", larder.name)
            (larder.mount / larder.name).touch()
            flush()  # the store is tested once for each Dataset
            copy = ["dd", f"if={local}/large", f"of={larder.mount}/large", "bs=1M", "status=none"]
            return stored(seconds_of(subprocess.check_call, copy) + seconds_of(flush))

    with store(ctx, UPLOAD_SLOWDOWN, {}, UPLOAD_LINK_RATE) as (origin, bucket), clients(origin) as run, writes.directory(ctx) as local:
        (local / "large").write_bytes((os.urandom(MIB + 1) * 1024)[:GIB])
        os.sync()
        url = f"{origin.url}/{programs.BUCKET}/large"
        sides = take_turns(ctx.rounds, {"larder": mounted, "crt": lambda: stored(run("upload", local / "large", url)[0])})
    return speedup(sides["larder"], sides["crt"])


# ---- load jobs and names ----

def load_job(ctx: Context) -> Figure:
    def fill(bucket: pathlib.Path) -> None:
        for i in range(3):
            (bucket / f"shard-{i}").write_bytes(os.urandom(MIB) * 232)

    def seconds(nodes: int) -> float:
        with writes.directory(ctx) as folder, peer_cluster.cluster(
                ctx.build, folder, f"bench-{os.getpid()}-far", nodes, "4Gi", ["--cpus", "8", "--memory", "256Mi"]) as cluster:
            fill(cluster.bucket)
            cluster.start_store("--first-byte-ms", str(DELAY_MS * SLOWDOWN), "--rate", str(LINK_RATE // SLOWDOWN),
                                "--connection-rate", str(CONNECTION_RATE // SLOWDOWN))
            cluster.serve()
            os.sync()
            return seconds_of(cluster.nodes[0].cli, "load", "data")

    sides = take_turns(ctx.rounds, {"three": lambda: seconds(3), "one": lambda: seconds(1)})
    return speedup(sides["three"], sides["one"])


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
    baselines = {"streamer": "Run:ai streamer from the store", "s5cmd": "s5cmd, then a local load"}
    for name, title, way, baseline, slowdown, floor, target in (
            ("far-model", f"{cold}, {slowed}", "default", "streamer", SLOWDOWN, 0.55, 1),
            ("far-model-wait", f"{cold} with `openWait`, {slowed}", "wait", "streamer", SLOWDOWN, 0.85, 1.1),
            ("far-model-ranks", f"four tensor-parallel ranks load 700 MiB, {slowed}", "ranks", "streamer", SLOWDOWN, None, None),
            ("far-model-s5cmd", f"{cold}, {slowed}", "default", "s5cmd", SLOWDOWN, None, None),
            ("far-unslowed", f"{cold}, far store not slowed", "default", "s5cmd", 1, 0.55, 0.7),
            ("far-unslowed-wait", f"{cold} with `openWait`, far store not slowed", "wait", "s5cmd", 1, 0.85, 1)):
        row(name, title, baselines[baseline], floor, target)(functools.partial(model_speed, way, baseline, slowdown))
    row("far-upload", f"1 GiB into the bucket, WriteBack with one copy, far store slowed {UPLOAD_SLOWDOWN} times", "AWS CRT client",
        0.8, 1.1)(upload)
    row("far-load", f"`larder load` of 700 MiB on one node of three, {slowed}", "a single node", 0.6, 0.9)(load_job)
    row("far-list", f"`larder up` on 2,000 directories of 100 files, {slowed}", "one paginator", 3, 8)(listing)
    row("far-epoch", "store requests for 1,000 cached OnDemand files whose names have expired", "", 100, 20, False)(epoch_requests)
