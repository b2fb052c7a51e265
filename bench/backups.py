"""Snapshots of Scratch: their speed beside s5cmd, what they cost a writer, and how they grow with the number of files."""

import concurrent.futures
import functools
import json
import os
import pathlib
import statistics
import subprocess
import time
from collections.abc import Callable
from typing import Any

import copies
import machine
import programs
import writes
from context import Context
from programs import BUCKET
from rounds import Figure

MIB = 1 << 20
LARGE_FILES, LARGE_MIB = 8, 128
CAP = 100 * MIB  # bytes a second
SCRATCH = """---
apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {{name: scratch}}
spec:
  write: {{mode: Scratch, replicas: 1}}
  snapshots:
    - {{method: Copy, maxBytes: 1Ti, destination: {{s3: {{bucket: {bucket}, endpoint: "{url}", region: us-east-1}}, {access}}}}}
"""


def anonymous_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def with_scratch(ctx: Context, store: Any, bucket: str = BUCKET, spec: str = "") -> programs.Larder:
    access = "secretRef: {name: bench}" if store.keys else "anonymous: true"
    return programs.Larder(ctx, store, spec=spec + SCRATCH.format(bucket=bucket, url=store.url, access=access))


def snapshot_command(larder: programs.Larder, *words: str) -> list[str]:
    return [str(larder.ctx.larder), "snapshot", *words, "--instance", larder.name, "--yes", "--output=json"]


def take(larder: programs.Larder, directory: str, files: int) -> None:
    result = json.loads(subprocess.check_output(snapshot_command(larder, "create", f"scratch:/{directory}", directory)))
    if int(result["copy"]["through_node"]) != files:
        raise RuntimeError(f"the snapshot did not upload all files: {result}")


def delete(larder: programs.Larder, name: str) -> None:
    subprocess.run(snapshot_command(larder, "delete", "scratch", name), stdout=subprocess.DEVNULL, check=True)


def write_large(directory: pathlib.Path) -> None:
    directory.mkdir()
    for i in range(LARGE_FILES):
        writes.write_file(directory / str(i), LARGE_MIB * MIB)


def write_small(top: pathlib.Path, count: int) -> None:
    for i in range(count):
        directory = top / str(i // 1000)
        if i % 1000 == 0:
            directory.mkdir(parents=True)
        (directory / str(i)).write_bytes(os.urandom(100))


def large(ctx: Context) -> Figure:
    """Each round deletes its snapshot, so that the next one has nothing to reuse."""
    pairs = []
    with copies.store_with(ctx, 1, 1) as minio, writes.directory(ctx) as local, with_scratch(ctx, minio) as larder:
        for directory in local, larder.mount / "scratch":
            write_large(directory / "large")
        sides = [functools.partial(take, larder, "large", LARGE_FILES),
                 functools.partial(copies.s5cmd, minio.url, "cp", f"{local}/large/", f"s3://{BUCKET}/theirs/")]
        for i in range(ctx.rounds):
            times = {side: copies.seconds(side) for side in (sides[::-1] if i % 2 else sides)}
            pairs.append([LARGE_FILES * LARGE_MIB / times[side] for side in sides])
            delete(larder, "large")
            copies.s5cmd(minio.url, "rm", f"s3://{BUCKET}/theirs/*")
        note = f"peak memory of the worker: {machine.peak_memory(larder.worker())} MiB"
    medians = [f"{statistics.median(side):.0f} MiB/s" for side in zip(*pairs, strict=True)]
    return Figure([ours / theirs for ours, theirs in pairs], [note], *medians)


def writer_beside(ctx: Context) -> Figure:
    """The writer is in WriteThrough, so it needs the same store as the snapshot."""
    pairs = []
    with writes.directory(ctx) as root, concurrent.futures.ThreadPoolExecutor(1) as pool:
        (root / "backups").mkdir()
        store = programs.Origin(ctx, {}, rate=CAP, root=root)
        try:
            with with_scratch(ctx, store, "backups", "  write: {mode: WriteThrough}\n") as larder:
                write_large(larder.mount / "scratch/large")
                write = functools.partial(writes.write_file, larder.mount / "bench/file", 256 * MIB)
                for _ in range(ctx.rounds):
                    alone, received = write(), store.bytes_received()
                    job = pool.submit(take, larder, "large", LARGE_FILES)
                    while store.bytes_received() < received + CAP and not job.done():
                        time.sleep(0.05)
                    pairs.append([256 / write(), 256 / alone])
                    if job.done():
                        raise RuntimeError(f"the snapshot ended before the writer: {job.exception()}")
                    job.result()
                    delete(larder, "large")
        finally:
            store.stop()
    medians = [f"{statistics.median(side):.0f} MiB/s" for side in zip(*pairs, strict=True)]
    return Figure([beside / alone for beside, alone in pairs], [], *medians)


def cost_of_files(ctx: Context, count: int) -> tuple[float, float]:
    """Returns the seconds of a snapshot of so many small files, and the worker's peak anonymous MiB meanwhile."""
    with writes.directory(ctx) as root, concurrent.futures.ThreadPoolExecutor(1) as pool:
        (root / "backups").mkdir()
        store = programs.Origin(ctx, {}, root=root)
        try:
            with with_scratch(ctx, store, "backups") as larder:
                write_small(larder.mount / "scratch/small", count)
                worker, peak = larder.worker(), 0.0
                job = pool.submit(copies.seconds, functools.partial(take, larder, "small", count))
                while concurrent.futures.wait([job], 0.1).not_done:
                    peak = max(peak, anonymous_mib(worker))
                return job.result(), peak
        finally:
            store.stop()


def many_files(ctx: Context, cost: Callable[[Context, int], tuple[float, float]] = cost_of_files) -> Figure:
    """One round, because it takes minutes. The figure is the worse of the two ratios."""
    few, many = 20_000, 200_000
    costs = {count: cost(ctx, count) for count in (few, many)}
    ratios = [(large_cost / many) / (small_cost / few) for small_cost, large_cost in zip(costs[few], costs[many], strict=True)]
    return Figure([max(ratios)], [f"{count:,} files: {seconds:.1f} s, {mib:.0f} MiB" for count, (seconds, mib) in costs.items()])


def register(row: Callable[..., Callable[[Callable[[Context], Figure]], object]]) -> None:
    row("snapshot-large", "a snapshot of 1 GiB of Scratch, to MinIO", "s5cmd uploading it", 0.6, 0.9, by_name=True)(large)
    row("snapshot-writer", "a WriteThrough writer during a snapshot of other files, store capped at 100 MiB/s", "its rate without",
        0.7, 0.95, by_name=True)(writer_beside)
    row("snapshot-files", "time or memory for each file of a snapshot of 200,000", "one of 20,000", 1.5, 1, False,
        by_name=True)(many_files)
