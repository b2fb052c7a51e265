"""Training with real PyTorch on the CPU: MLPerf Storage's DLIO, scaled down, and the sampler of the Python package."""
import contextlib
import functools
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Iterator

import machine
import programs
from context import Context
from rounds import Figure

ROOT = pathlib.Path(__file__).resolve().parents[1]
CONDA = ("python=3.11", "pytorch-cpu=2.13.0", "mpi4py", "mpich", "pillow", "pip")
PIP = ("hydra-core==1.3.8", "pandas==3.1.2", "psutil==7.2.2", "h5py==3.16.0")
DLIO = "dlio-benchmark==2.0.0"  # without its dependencies, among which are TensorFlow and CUDA
# Of UNet3D's 168 files of 140 MiB and 0.323 s a step. An accelerator takes 70 MB/s.
WORKLOAD = {"dataset.num_files_train": 840, "dataset.record_length": 512 << 10, "dataset.record_length_stdev": 0,
            "dataset.record_length_resize": 16384, "train.epochs": 2, "train.computation_time": 0.05, "workflow.checkpoint": False,
            "checkpoint.model_size": 1024, "dataset.num_files_eval": 1}  # DLIO lists "valid", and rclone shows no empty directory
# DLIO's own stand-in for its optional tracer cannot be called, and the tracer has to be compiled.
NO_TRACER = """
import contextlib
DFTRACER_ENABLE, dftracer = False, None
class dft_fn(contextlib.nullcontext):
    def __init__(self, *args, **kwargs):
        super().__init__(self)
    def update(self, **kwargs):
        pass
    log = log_init = log_static = iter = staticmethod(lambda wrapped: wrapped)
"""
EPOCH = """
import pathlib, sys, time, torch
from larder import LarderSampler
root = pathlib.Path(sys.argv[1])
names = sorted(f"train/{path.name}" for path in (root / "train").iterdir())
sampler = torch.utils.data.DistributedSampler(names, 1, 0)
if sys.argv[2] == "order":
    sampler = LarderSampler(sampler, str(root), names.__getitem__)
loader = torch.utils.data.DataLoader(names, 8, sampler=sampler, num_workers=4,
                                     collate_fn=lambda batch: sum(len((root / name).read_bytes()) for name in batch))
began, total = time.monotonic(), sum(loader)
print(time.monotonic() - began)
assert total == sum((root / name).stat().st_size for name in names)
"""


class ListedRclone(programs.Rclone):
    """Lists the whole bucket when it mounts: larder-origin does not list by directory."""

    options = [*programs.Rclone.options, "--vfs-refresh", "--fast-list", "--s3-list-version 2"]


def python() -> pathlib.Path:
    target: pathlib.Path = programs.cache_folder() / "dlio"
    if not (target / "bin/dlio_benchmark").exists():
        if not shutil.which("micromamba"):
            raise programs.Missing("PyTorch for the CPU is installed from conda-forge, which needs micromamba")
        subprocess.run(["micromamba", "create", "-qy", "-p", target, "--override-channels", "-c", "conda-forge", *CONDA], check=True)
        for words in (PIP, ("--no-deps", DLIO)):
            subprocess.run([target / "bin/python", "-m", "pip", "-q", "install", *words], check=True)
    return target / "bin/python"


def run(folder: pathlib.Path, *words: object) -> str:
    env = {"PATH": os.defpath, "HOME": str(folder), "OMP_NUM_THREADS": "1", "PYTHONPATH": str(ROOT / "python")}
    done = subprocess.run([python(), "-B", *map(str, words)], cwd=folder, env=env, capture_output=True, text=True, timeout=600, check=False)
    if done.returncode:
        raise RuntimeError(done.stderr[-1000:])
    return done.stdout


def dlio(work: pathlib.Path, data: pathlib.Path, generate: bool = False) -> list[float]:
    """The accelerator's utilization in each epoch, in percent."""
    settings = {**WORKLOAD, "dataset.data_folder": data, "workflow.generate_data": generate, "workflow.train": not generate}
    with tempfile.TemporaryDirectory(dir=work) as name:
        folder = pathlib.Path(name)
        (folder / "dftracer").mkdir()
        (folder / "dftracer/logger.py").write_text(NO_TRACER)
        (folder / "tensorflow.py").touch()  # imported for a profiler that is not used
        run(folder, "-m", "dlio_benchmark.main", "workload=unet3d_h100", f"hydra.run.dir={folder}",
            *(f"++workload.{key}={value}" for key, value in settings.items()))
        return [] if generate else list(json.loads((folder / "summary.json").read_text())["metric"]["train_au_percentage"])


@contextlib.contextmanager
def samples(ctx: Context) -> Iterator[tuple[pathlib.Path, programs.Origin]]:
    """DLIO's files, and a store 30 ms away that has them."""
    root = ctx.work / "dlio"
    if not root.exists():
        dlio(ctx.work, root / programs.BUCKET, generate=True)
        os.sync()
    store = programs.Origin(ctx, {}, first_byte_ms=30, root=root)
    try:
        yield root / programs.BUCKET, store
    finally:
        store.stop()


@functools.cache
def utilizations(ctx: Context) -> tuple[list[dict[str, list[float]]], int]:
    """For each round and each place, the cold and the warm epoch; and the worker's peak memory."""
    rounds, memory = [], 0
    with samples(ctx) as (local, store):
        for _ in range(ctx.rounds):
            with programs.Larder(ctx, store) as larder:
                ours = dlio(ctx.work, larder.mount)
                memory = max(memory, machine.peak_memory(larder.worker()))
            with ListedRclone(ctx, store) as rclone:
                theirs = dlio(ctx.work, rclone.mount)
            rounds.append({"larder": ours, "rclone": theirs, "local": dlio(ctx.work, local)})
    return rounds, memory


def utilization(ctx: Context, epoch: int) -> Figure:
    rounds, memory = utilizations(ctx)
    ours, rclone, local = (statistics.median(one[place][epoch] for one in rounds) for place in ("larder", "rclone", "local"))
    return Figure([one["larder"][epoch] for one in rounds], [f"peak memory of the worker: {memory} MiB"],
                  f"{ours:.1f} %", f"{local:.1f} %; {rclone:.1f} %")


def sampler(ctx: Context) -> Figure:
    def seconds(how: str) -> float:
        with programs.Larder(ctx, store, spec="  cache: {quota: 200Mi}\n") as larder:
            return float(run(ctx.work, "-c", EPOCH, larder.mount, how))
    with samples(ctx) as (_, store):
        pairs = [(seconds("order"), seconds("plain")) for _ in range(ctx.rounds)]
    return Figure([plain / ours for ours, plain in pairs], [], *(f"{statistics.median(side):.1f} s" for side in zip(*pairs, strict=True)))
