"""The same jobs on Larder, Alluxio, rclone and s3fs, over versitygw behind a relay that adds 20 ms."""
import contextlib
import functools
import importlib
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time
import types
from collections.abc import Callable

import alluxio
import machine
import model_loads
import programs
import training
import writes
from context import SECTION_S, Context, byte_rate, op_rate
from engine_programs import ROOT, python_environment
from engines import ENV
from first_reads import MIB, Register, take_turns
from rounds import Figure

SAMPLES, SAMPLE_BYTES = 500, 100 << 10
LARGE_BYTES = 256 * MIB
SMALL_FILES = 100
EPOCHS = f"""
import pathlib, sys, time, torch
def read(batch):
    return sum(path.read_bytes() == path.name.encode() * {SAMPLE_BYTES // 4} for path in batch)
began = time.monotonic()
loader = torch.utils.data.DataLoader(sorted(pathlib.Path(sys.argv[1]).iterdir()), 25, shuffle=True, num_workers=8, collate_fn=read,
                                     persistent_workers=True, generator=torch.Generator().manual_seed(1))
for epochs in 1, 10:
    assert all(sum(loader) == {SAMPLES} for _ in range(epochs)), "wrong bytes"
    print(epochs * {SAMPLES} / (time.monotonic() - began))
    began = time.monotonic()
"""

Results = dict[str, float]  # rates and counts, by workload


class Alluxio(alluxio.Alluxio):
    tuned = alluxio.Alluxio.tuned | {"alluxio.user.file.writetype.default": "CACHE_THROUGH"}


class Rclone(programs.Rclone):
    options = [*(option for option in programs.Rclone.options if option != "--read-only"),
               "--s3-no-check-bucket", "--vfs-write-back 1ms", "--transfers 16"]


class S3fs(programs.S3fs):
    options = [*(option for option in programs.S3fs.options if option != "ro"), "kernel_cache"]


PEERS = {"Alluxio": Alluxio, "rclone": Rclone, "s3fs": S3fs}


class Jobs:
    def __init__(self, ctx: Context, stack: contextlib.ExitStack) -> None:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
        self.ctx, self.model = ctx, model_loads.Model(ctx, folder)
        self.python = python_environment(ctx.build, "lightning") / "bin/python"
        sources = folder / "sources"
        (sources / "train").mkdir(parents=True)
        self.model.files.rename(sources / "model")
        writes.write_file(sources / "large", LARGE_BYTES)
        for name in (f"{i:04}" for i in range(SAMPLES)):
            (sources / "train" / name).write_bytes(name.encode() * (SAMPLE_BYTES // 4))

        server = programs.Versitygw(ctx, "mounts")
        stack.callback(shutil.rmtree, server.folder)
        stack.callback(server.stop)
        for command in ["mb", f"s3://{programs.BUCKET}"], ["cp", f"{sources}/", f"s3://{programs.BUCKET}/"]:
            subprocess.run([programs.s5cmd(), "--log", "error", "--numworkers", "8", "--endpoint-url", server.url, *command],
                           env=ENV | {"AWS_REGION": "us-east-1"}, check=True)
        shutil.rmtree(sources)
        self.bucket = server.folder / programs.BUCKET
        sys.path.append(str(ROOT / "e2e/support"))
        self.relay = stack.enter_context(importlib.import_module("relay").Relay(server.url, 0.02))
        self.store = types.SimpleNamespace(url=self.relay.url, keys=server.keys)

    def read_large(self, mount: pathlib.Path, await_cached: Callable[[], object]) -> Results:
        os.sync()
        cold = byte_rate(self.ctx.read(mount / "large")) / 1e6
        await_cached()
        if self.ctx.sum_of(mount / "large") != self.ctx.sum_of(self.bucket / "large"):
            raise RuntimeError(f"wrong bytes from {mount}")
        os.sync()
        sequential, random = (self.ctx.read(mount / "large", "--mode", mode, "--seconds", SECTION_S) for mode in ("seq", "rand"))
        return {"cold": cold, "seq": byte_rate(sequential) / 1e6, "rand4k": op_rate(random) / 1e3}

    def train(self, mount: pathlib.Path) -> Results:
        before = self.relay.requests
        rates = subprocess.check_output([self.python, "-W", "ignore", "-c", EPOCHS, mount / "train"], timeout=600).split()
        return {"epoch-cold": float(rates[0]), "epoch": float(rates[1]), "requests": self.relay.requests - before}

    def load_model(self, mount: pathlib.Path) -> Results:
        return {name: model_loads.SIZE / 1e6 / self.model.load(mount / "model") for name in ("model-cold", "model")}

    def store_files(self, directory: pathlib.Path, count: int, content: bytes, flush: Callable[[], object] = lambda: None) -> float:
        """The seconds until the bucket has them, since the mounts promise different things at close."""
        objects = [self.bucket / directory.name / str(i) for i in range(count)]
        directory.mkdir()
        os.sync()
        began = time.monotonic()
        for path in objects:
            (directory / path.name).write_bytes(content)
        flush()
        programs.wait_until("the uploads", lambda: all(path.exists() and path.stat().st_size == len(content) for path in objects), 120)
        seconds = time.monotonic() - began
        if any(path.read_bytes() != content for path in objects):
            raise RuntimeError(f"wrong bytes were stored from {directory}")
        return seconds

    def write_checkpoint(self, mount: pathlib.Path) -> Results:
        return {"checkpoint": LARGE_BYTES / 1e6 / self.store_files(mount / "checkpoint", 1, writes.BLOCK * (LARGE_BYTES // MIB))}

    def write_small(self, mount: pathlib.Path, flush: Callable[[], object] = lambda: None) -> Results:
        before, seconds = self.relay.requests, self.store_files(mount / "small", SMALL_FILES, writes.BLOCK[:4096], flush)
        return {"small": SMALL_FILES / seconds, "small-requests": self.relay.requests - before}

    def remove_written(self) -> None:
        for name in "checkpoint", "small":
            shutil.rmtree(self.bucket / name)

    def on_peer(self, name: str) -> Results:
        with PEERS[name](self.ctx, self.store) as peer:
            results = self.train(peer.mount) | self.load_model(peer.mount) | self.read_large(peer.mount, os.sync)
            results |= self.write_checkpoint(peer.mount) | self.write_small(peer.mount)
        self.remove_written()
        return results

    def on_larder(self) -> Results:
        with programs.Larder(self.ctx, self.store) as larder:
            results = self.train(larder.mount) | self.load_model(larder.mount)
            results |= self.read_large(larder.mount, functools.partial(larder.wait_sealed, LARGE_BYTES))
        with programs.Larder(self.ctx, self.store, spec="  write: {mode: WriteThrough}\n") as larder:
            results |= self.write_checkpoint(larder.mount)
        with programs.Larder(self.ctx, self.store, spec=writes.WRITE_BACK) as larder:
            results |= self.write_small(larder.mount, functools.partial(writes.flush, larder))
        self.remove_written()
        return results

    def without_passthrough(self) -> Results:
        with programs.Larder(self.ctx, self.store, "--without=passthrough") as larder:
            return self.train(larder.mount) | self.read_large(larder.mount, functools.partial(larder.wait_sealed, LARGE_BYTES))


@functools.cache
def measure(ctx: Context) -> dict[str, list[Results]]:
    ctx.drop_hot()
    with contextlib.ExitStack() as stack:
        jobs = Jobs(ctx, stack)
        stack.enter_context(machine.BackedMemory(6 * model_loads.SIZE))
        return take_turns(ctx.rounds, {"larder": jobs.on_larder, "daemon": jobs.without_passthrough,
                                       **{name: functools.partial(jobs.on_peer, name) for name in PEERS}})


def beside_best_peer(side: str, workload: str, unit: str, ctx: Context) -> Figure:
    values = {name: [one[workload] for one in measure(ctx)[name]] for name in (side, *PEERS)}
    medians = {name: statistics.median(each) for name, each in values.items()}
    ranked = sorted(PEERS, key=medians.__getitem__, reverse=unit != "requests")
    return Figure([ours / theirs for ours, theirs in zip(values[side], values[ranked[0]], strict=True)], [],
                  f"{medians[side]:.0f} {unit}", ", ".join(f"{name} {medians[name]:.0f}" for name in ranked))


def register(row: Register) -> None:
    for workload, title, unit in (
            ("seq", "hot: sequential 1 MiB reads", "MB/s"),
            ("rand4k", "hot: random 4 KiB reads", "k reads/s"),
            ("cold", "cold: one file of 256 MiB", "MB/s"),
            ("model-cold", "safetensors loads 4 shards of 128 MiB, cold", "MB/s"),
            ("model", "safetensors loads them again at once", "MB/s"),
            ("epoch-cold", "first PyTorch DataLoader epoch: 500 files of 100 KiB, 8 workers", "files/s"),
            ("epoch", "the next ten epochs", "files/s"),
            ("requests", "store requests for those epochs", "requests"),
            ("checkpoint", "a checkpoint of 256 MiB until the bucket has it; WriteThrough", "MB/s"),
            ("small", "100 files of 4 KiB until the bucket has them; WriteBack and flush", "files/s"),
            ("small-requests", "store requests for those files", "requests")):
        sides = [("larder", "", "")] + [("daemon", "-daemon", ", without passthrough")] * (workload in ("seq", "rand4k", "epoch"))
        floor, target = (0.8, 1.1) if workload == "small" else (None, None)
        for side, suffix, remark in sides:
            row(f"mounts-{workload}{suffix}", title + remark, "the best peer", floor, target, unit != "requests", by_name=True)(
                functools.partial(beside_best_peer, side, workload, unit))
    for epoch, (name, title) in enumerate((("cold", "first"), ("warm", "second"))):
        row(f"mounts-dlio-{name}", f"DLIO's UNet3D, scaled down, {title} epoch: accelerator utilization", "rclone", None, None, True,
            by_name=True)(functools.partial(training.beside_rclone, epoch))
