"""The jobs that read, beside Larder itself: under other names, from the disk cache, on many CPUs, and in parts."""

import collections
import contextlib
import functools
import json
import os
import pathlib
import subprocess
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator

import far
import jobs
import machine
import patterns
import programs
import writes
from context import GIB, Context, forget
from rounds import Figure
from turns import Register, ratios, take_turns

RANKS = 8
SAMPLE_S, QUIET_S = 0.05, 1.0


@contextlib.contextmanager
def thread_seconds(pid: int) -> Iterator[dict[str, float]]:
    """The CPU time that each thread of a process takes meanwhile, by its name and id. Sampled, since threads end."""
    def read() -> dict[str, float]:
        found = {task: machine.read(task / "schedstat") for task in pathlib.Path(f"/proc/{pid}/task").iterdir()}
        names.update({task.name: machine.read(task / "comm") for task in found if task.exists()})
        return {task.name: int(text.split()[0]) / 1e9 for task, text in found.items() if text}

    def sample() -> None:
        while not over.wait(SAMPLE_S):
            last.update(read())

    names: dict[str, str] = {}
    seconds: dict[str, float] = {}
    first, last, over, sampler = read(), read(), threading.Event(), threading.Thread(target=sample)
    sampler.start()
    try:
        yield seconds
    finally:
        over.set()
        sampler.join()
    seconds.update({f"{names.get(task)} {task}": value - first.get(task, 0) for task, value in (last | read()).items()})


def sent_bytes(origin: programs.Origin) -> int:
    """By the time that prefetching has ended too."""
    def now() -> int:
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{origin.url}/_control/stats", timeout=30) as reply:
            return int(json.load(reply)["bytes"])

    before, after = -1, now()
    while before != after:
        time.sleep(QUIET_S)
        before, after = after, now()
    return after


class Reading:
    """The store of the jobs, with a model in shards, under names without a suffix, and in one file."""

    def __init__(self, ctx: Context, origin: programs.Origin, bucket: pathlib.Path, run: far.Client) -> None:
        self.ctx, self.origin, self.bucket, self.run = ctx, origin, bucket, run
        run("save", bucket / "model", jobs.LAYERS)
        run("save", bucket / "whole", jobs.LAYERS, "50GB")
        run("save_images", bucket / "images", jobs.IMAGES)
        run("save_distributed", bucket / "checkpoint", jobs.LAYERS)
        self.files = sorted((bucket / "model").iterdir())
        (bucket / "blobs").mkdir()
        for number, path in enumerate(self.files):
            os.link(path, bucket / "blobs" / str(number))
        expected = {"model": run("pretrained", bucket / "model")[1], "whole": run("pretrained", bucket / "whole")[1],
                    "images": run("epoch", bucket / "images", jobs.IMAGES)[1]}
        self.jobs = jobs.Jobs(ctx, origin, bucket, run, expected)

    def unnamed(self) -> float:
        """As in the Hugging Face cache, links give the blobs their names."""
        with self.jobs.mounted(jobs.OURS) as larder, writes.directory(self.ctx) as links:
            for number, path in enumerate(self.files):
                (links / path.name).symlink_to(larder.mount / "blobs" / str(number))
            return self.jobs.seconds("model", "pretrained", links)

    def cached(self) -> float:
        with self.jobs.mounted(jobs.OURS) as larder:
            larder.larder("load", "bench:/model", "--instance", larder.name)
            for path in self.files:
                for cached in larder.tier_files(path.stat().st_size):
                    forget(cached)
            return self.jobs.seconds("model", "pretrained", larder.mount / "model")

    def local(self, key: str, client: str, *arguments: object) -> float:
        os.sync()
        for path in (self.bucket / key).rglob("*.*"):
            forget(path)
        return self.jobs.seconds(key, client, self.bucket / key, *arguments)

    def busiest_thread(self) -> tuple[float, str]:
        size = (self.bucket / "whole/model.safetensors").stat().st_size
        with programs.Larder(self.ctx, self.origin, "--cpus", "64") as larder, thread_seconds(larder.worker()) as seconds:
            self.jobs.seconds("whole", "pretrained", larder.mount / "whole")
            larder.wait_sealed(size)
        ((name, most),) = collections.Counter(seconds).most_common(1)
        return most / (size / 1e9), name.split()[0]

    def fetched(self, ctx: Context, read: Callable[[pathlib.Path], object]) -> float:
        with programs.Larder(ctx, self.origin) as larder:
            before = sent_bytes(self.origin)
            read(larder.mount)
            return (sent_bytes(self.origin) - before) / 1e6

    def times(self) -> dict[str, list[float]]:
        return take_turns(self.ctx.rounds, {
            "named": lambda: self.jobs.read(jobs.OURS, "model", "pretrained"), "unnamed": self.unnamed, "cached": self.cached,
            "local": lambda: self.local("model", "pretrained"), "epoch": lambda: self.jobs.read(jobs.OURS, "images", "epoch", jobs.IMAGES),
            "local epoch": lambda: self.local("images", "epoch", jobs.IMAGES)})

    def parts(self, released: Context) -> dict[str, Figure]:
        python = patterns.write_table(self.ctx, self.bucket / "table.parquet")
        readers: dict[str, Callable[[pathlib.Path], object]] = {
            "column": lambda mount: subprocess.check_output([python, "-c", patterns.COLUMNS, "read", mount / "table.parquet", "c17"]),
            "headers": lambda mount: self.run("headers", mount / "model"),
            "rank": lambda mount: self.run("resume", mount / "checkpoint", jobs.LAYERS, RANKS)}
        figures = {}
        for name, read in readers.items():
            sent = take_turns(self.ctx.rounds, {"ours": functools.partial(self.fetched, self.ctx, read),
                                                "released": functools.partial(self.fetched, released, read)})
            figures[name] = ratios(sent["ours"], sent["released"], "MB")
        return figures


@functools.cache
def measure(ctx: Context) -> dict[str, Figure]:
    with far.store(ctx, 1, {}) as (origin, bucket), far.clients(origin) as run, writes.released_context(ctx) as released:
        reading = Reading(ctx, origin, bucket, run)
        with machine.BackedMemory(4 * GIB):
            times, threads = reading.times(), [reading.busiest_thread() for _ in range(ctx.rounds)]
        return {"unnamed": far.speedup(times["unnamed"], times["named"]), "cached": far.speedup(times["cached"], times["local"]),
                "epoch": far.speedup(times["epoch"], times["local epoch"]),
                "thread": Figure((seconds for seconds, _ in threads), sorted({name for _, name in threads})), **reading.parts(released)}


def figure(key: str, ctx: Context) -> Figure:
    return measure(ctx)[key]


def register(row: Register) -> None:
    for key, title, against, floor, target in (
            ("unnamed", "cold `from_pretrained` of files without a suffix", "files with one", 0.9, 1),
            ("cached", "`from_pretrained` from the disk cache", "local files", 0.95, 1.5),
            ("epoch", "the first shuffled epoch", "local files", 0.8, 0.95)):
        row(f"read-{key}", title, against, floor, target)(functools.partial(figure, key))
    row("read-thread", "cold `from_pretrained` of one file with `--cpus 64`: the worker's busiest thread", "", 0.25, 0.08, False,
        "s/GB")(functools.partial(figure, "thread"))
    for key, title in ("column", "one Parquet column"), ("headers", "a model's headers"), ("rank", "one rank of eight of a checkpoint"):
        row(f"read-{key}", f"bytes fetched for {title}", "0.6.0", 1.2, 1, False)(functools.partial(figure, key))
