"""How the cost of snapshots and restores grows with the number of files."""

import concurrent.futures
import functools
import json
import os
import pathlib
import subprocess
from collections.abc import Callable
from typing import Any

import copies
import programs
import writes
from context import Context
from programs import BUCKET
from rounds import Figure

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


def write_small(top: pathlib.Path, count: int) -> None:
    for i in range(count):
        directory = top / str(i // 1000)
        if i % 1000 == 0:
            directory.mkdir(parents=True)
        (directory / str(i)).write_bytes(os.urandom(100))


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
