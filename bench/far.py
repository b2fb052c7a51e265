"""A distant store in slow motion. Its delay and rates are slowed until round trips decide the result, and not this machine's CPUs.

Larder has the defaults of a node with 32 CPUs. Its own timers are not slowed.
"""

import contextlib
import json
import os
import pathlib
import shutil
import statistics
import subprocess
from collections.abc import Callable, Iterator

import machine
import programs
import writes
from context import GIB, Context
from turns import Register, take_turns
from rounds import Figure


DELAY_MS, CONNECTION_RATE, LINK_RATE = 40, 80_000_000, 1_250_000_000
SLOWDOWN = 5
SLICE_MS = 2  # the steps in which the store keeps its rates are slowed too, or its wake-ups would fill the CPUs
LARGE_NODE = ("--cpus", "32")
CONDA_PACKAGES = ("pytorch-cpu=2.14.1", "transformers", "pillow", "pip")
PIP_PACKAGES = ("runai-model-streamer==0.19.0", "runai-model-streamer-s3==0.19.0")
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


def speedup(ours: list[float], theirs: list[float]) -> Figure:
    medians = (f"{statistics.median(side):.3g} s" for side in (ours, theirs))
    return Figure([other / own for own, other in zip(ours, theirs, strict=True)], [], *medians)


def model_load(ctx: Context) -> Figure:
    def load(client: str, *arguments: object) -> float:
        seconds, checksum = run(client, *arguments)
        if checksum != expected:
            raise RuntimeError(f"{client} loaded wrong tensors from {arguments[0]}")
        return seconds

    def mounted() -> float:
        with programs.Larder(ctx, origin, *LARGE_NODE) as larder:
            return load("pretrained", larder.mount)

    with store(ctx, SLOWDOWN, {}) as (origin, bucket), clients(origin) as run:
        run("save", bucket, 6)
        expected = run("pretrained", bucket)[1]
        urls = [f"s3://{programs.BUCKET}/{path.name}" for path in sorted(bucket.glob("*.safetensors"))]
        os.sync()
        with machine.BackedMemory(3 * GIB):
            return speedup(*take_turns(ctx.rounds, {"ours": mounted, "streamer": lambda: load("streamer", *urls)}).values())


def register(row: Register) -> None:
    row("far-model", f"cold `from_pretrained` of 700 MiB, far store slowed {SLOWDOWN} times", "Run:ai streamer from the store", 1, 1.3)(
        model_load)
