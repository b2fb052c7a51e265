"""The time until the safetensors library has loaded a sharded model, from a store that is 30 ms away."""

import contextlib
import functools
import os
import pathlib
import shutil
import subprocess
import tempfile
import time

import machine
import patterns
import peers
import programs
import tls
from context import Context
from first_reads import MIB, Register, ratios, take_turns
from rounds import Figure

SHARDS, TENSORS, TENSOR_BYTES = 4, 16, 8 * MIB  # the tensors are those of one shard
SIZE = SHARDS * TENSORS * TENSOR_BYTES
SAVE = f"""
import sys, numpy, safetensors.numpy
random = numpy.random.default_rng(1)
for shard in range({SHARDS}):
    tensors = {{f"layers.{{shard}}.{{i}}.weight": random.random({TENSOR_BYTES // 4}, "float32") for i in range({TENSORS})}}
    safetensors.numpy.save_file(tensors, f"{{sys.argv[1]}}/model-{{shard + 1}}-of-{SHARDS}.safetensors")
"""
LOAD = """
import pathlib, sys, time, zlib, safetensors.numpy
began, model = time.monotonic(), {}
for path in sorted(pathlib.Path(sys.argv[1]).iterdir()):
    model |= safetensors.numpy.load_file(path)
print(time.monotonic() - began, sum(zlib.crc32(tensor) for tensor in model.values()))
"""


class Model:
    """Each method returns the seconds of one load."""

    def __init__(self, ctx: Context, folder: pathlib.Path) -> None:
        subprocess.run(["sh", "mk/venv.sh", ctx.build, "models", "bench/model-requirements.txt"], cwd=patterns.ROOT, check=True)
        self.ctx, self.folder, self.python = ctx, folder, ctx.build / "models/bin/python"
        self.files = folder / "store" / programs.BUCKET
        self.files.mkdir(parents=True)
        subprocess.run([self.python, "-c", SAVE, self.files], check=True)
        self.checksums: set[bytes] = set()
        self.load(self.files)

    def load(self, directory: pathlib.Path) -> float:
        seconds, checksum = subprocess.check_output([self.python, "-c", LOAD, directory]).split()
        self.checksums.add(checksum)
        if len(self.checksums) != 1:
            raise RuntimeError(f"wrong tensors from {directory}")
        return float(seconds)

    def cold_and_warm(self, origin: programs.Origin) -> dict[str, float]:
        with programs.Larder(self.ctx, origin) as larder:
            cold = self.load(larder.mount)
            larder.larder("load", "bench", "--instance", larder.name)  # waits for the seals
            return {"cold": cold, "warm": self.load(larder.mount)}

    def with_open_wait(self, origin: programs.Origin) -> dict[str, float]:
        with programs.Larder(self.ctx, origin, spec="  volume: {openWait: 60s}\n") as larder:
            return {"wait": self.load(larder.mount)}

    def downloaded(self, origin: programs.Origin) -> dict[str, float]:
        command = [programs.s5cmd(), "--log", "error", "--no-sign-request", "--endpoint-url", origin.url, "cp", *tls.S5CMD_LARGE,
                   f"s3://{programs.BUCKET}/*", f"{self.folder}/out/"]
        began = time.monotonic()
        subprocess.run(command, env={"AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}, check=True)
        download = time.monotonic() - began
        local = self.load(self.folder / "out")
        shutil.rmtree(self.folder / "out")
        return {"s5cmd": download + local, "local": local}

    def through_rclone(self, origin: programs.Origin) -> dict[str, float]:
        with programs.Rclone(self.ctx, origin) as rclone:
            return {"rclone": self.load(rclone.mount)}

    def from_peer(self, node: peers.Node) -> dict[str, float]:
        peers.forget_pages(node)
        before, seconds = node.status()["peer_bytes"], self.load(node.mount)
        if node.status()["peer_bytes"] - before < SIZE:
            raise RuntimeError("the model did not come from the peer")
        return {"peer": seconds}


@functools.cache
def loads(ctx: Context) -> dict[str, list[float]]:
    """The seconds of each round, for each way to load."""
    ctx.drop_hot()
    with contextlib.ExitStack() as stack:
        model = Model(ctx, pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work))))
        origin = programs.Origin(ctx, {}, connection_rate=tls.CONNECTION_RATE, first_byte_ms=30, root=model.files.parent)
        stack.callback(origin.stop)
        cluster = stack.enter_context(patterns.started(
            ctx, 2, "2Gi", [], peers.OWNER, cache=peers.POOL,
            prepare=lambda c: shutil.copytree(model.files, c.bucket, copy_function=os.link, dirs_exist_ok=True)))
        patterns.load_on_owner(cluster.nodes[0])
        stack.enter_context(machine.BackedMemory(6 * SIZE))
        os.sync()
        sides = take_turns(ctx.rounds, {"larder": lambda: model.cold_and_warm(origin), "s5cmd": lambda: model.downloaded(origin),
                                        "wait": lambda: model.with_open_wait(origin),
                                        "rclone": lambda: model.through_rclone(origin), "peer": lambda: model.from_peer(cluster.nodes[0])})
    return {way: [one[way] for one in side] for side in sides.values() for way in side[0]}


def speed(way: str, baseline: str, ctx: Context) -> Figure:
    ours, theirs = ([SIZE / 1e6 / seconds for seconds in loads(ctx)[name]] for name in (way, baseline))
    return ratios(ours, theirs, "MB/s")


def register(row: Register) -> None:
    title, download = f"safetensors loads {SHARDS} shards of {SIZE // SHARDS // MIB} MiB", "s5cmd, then a local load"
    row("load-model", f"{title}, cold, 30 ms away", download, None, None)(functools.partial(speed, "cold", "s5cmd"))
    row("load-model-wait", f"{title}, cold, 30 ms away, with `openWait`", download, 0.95, 1.1)(functools.partial(speed, "wait", "s5cmd"))
    row("load-model-rclone", f"{title}, cold, 30 ms away", "rclone mount", None, None)(functools.partial(speed, "cold", "rclone"))
    row("peer-model", f"{title} from a peer over TLS", download, None, None)(functools.partial(speed, "peer", "s5cmd"))
    row("hot-model", f"{title}, warm", "local files in memory", None, None)(functools.partial(speed, "warm", "local"))
