"""Spark on three nodes with the connector jar and a span, compared with plain S3A on a Dataset without a span."""
import functools
import os
import pathlib
import shutil
import statistics
import tempfile
from collections.abc import Callable
from typing import Any

import peers
import spark_cluster
from context import Context
from peer_cluster import Cluster
from rounds import Figure
from spark_cluster import Spark

FILES, FILE_MIB, SCANS = 6, 120, 5
SIDES = (("spanned", "s3a"), ("plain", "s3"))  # Dataset and scheme: ours, then the baseline
Sample = dict[str, float]


def load_afresh(c: Cluster, name: str) -> None:
    for dataset, _ in SIDES:
        c.nodes[0].cli("evict", dataset, "--cluster")
    c.nodes[0].cli("load", name, "--cluster")


def scans(c: Cluster, spark: Spark, name: str, scheme: str, table_bytes: int) -> Sample:
    load_afresh(c, name)
    before, seconds = spark_cluster.crossed_bytes(c, name), []
    for number in range(SCANS):
        if spark.scan(f"{scheme}://{name}/table") != [[FILES * FILE_MIB * 128, FILES * FILE_MIB << 20]]:
            raise RuntimeError("the scan has a wrong result")
        seconds.append(spark.seconds)
        if number == 0:
            crossed = spark_cluster.crossed_bytes(c, name) - before
    return {"crossed": 100 * crossed / table_bytes, "held": spark_cluster.held_bytes(c) / table_bytes, "seconds": seconds[0]}


def write(c: Cluster, spark: Spark, path: str) -> Sample:
    calls, requests = spark_cluster.gateway_calls(c), spark_cluster.store_requests(c)
    spark.write_eight_files(path)
    return {"calls": spark_cluster.gateway_calls(c) - calls, "requests": spark_cluster.store_requests(c) - requests}


@functools.cache
def measured(ctx: Context) -> tuple[list[list[Sample]], int]:
    """The samples of both sides in each round, and the peak memory of a worker. All rows share them, since Spark starts slowly."""
    spark = Spark(ctx.build)
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        os.chmod(folder, 0o755)
        with spark_cluster.larder_cluster(ctx.build, pathlib.Path(folder), f"bench-{os.getpid()}-spark", "4Gi") as c:
            spark.start(c, {})
            store = c.bucket.parent
            spark.write_table(f"file://{store}/spanned/table", FILES, FILE_MIB)
            shutil.copytree(store / "spanned", store / "plain", copy_function=os.link)
            table_bytes = sum(path.stat().st_size for path in store.glob("plain/table/*"))
            spark_cluster.add_dataset(c, "spanned", cache={"span": "128Mi"})
            spark_cluster.add_dataset(c, "plain")
            spark_cluster.add_dataset(c, "output", write={"mode": "WriteThrough"})
            for name, scheme in SIDES:  # for the JIT compiler
                spark.scan(f"{scheme}://{name}/table")
                spark.write_eight_files(f"{scheme}://output/first-{name}")
            peers.shape(c, "800mbit")
            samples = [[scans(c, spark, name, scheme, table_bytes) for name, scheme in SIDES] for _ in range(ctx.rounds)]
            for number, turn in enumerate(samples):
                for sample, (name, scheme) in zip(turn, SIDES, strict=True):
                    sample.update(write(c, spark, f"{scheme}://output/{name}-{number}"))
            return samples, peers.peak_memory(c)


def figure(ctx: Context, what: str, unit: str, value: Callable[[float, float], float]) -> Figure:
    samples, memory = measured(ctx)
    pairs = [(ours[what], plain[what]) for ours, plain in samples]
    return Figure([value(*pair) for pair in pairs], [f"the largest worker peaked at {memory} MiB"],
                  *(f"{statistics.median(side):.3g} {unit}".strip() for side in zip(*pairs, strict=True)))


def register(row: Callable[..., Any]) -> None:
    row("spark-crossing", "bytes that cross nodes in Spark's first warm scan, three nodes", "", 10, 2, False, "%", by_name=True)(
        lambda ctx: figure(ctx, "crossed", "%", lambda ours, _: ours))
    row("spark-held", "cache held after five scans by Spark", "the table", 1.2, 1, False, by_name=True)(
        lambda ctx: figure(ctx, "held", "", lambda ours, _: ours))
    row("spark-scan", "Spark's first warm scan with links capped at 100 MB/s", "plain S3A", 1.5, 3, by_name=True)(
        lambda ctx: figure(ctx, "seconds", "s", lambda ours, plain: plain / ours))
    row("spark-write-calls", "gateway calls for Spark's write of eight files", "plain S3A", 0.6, 0.4, False, by_name=True)(
        lambda ctx: figure(ctx, "calls", "", lambda ours, plain: ours / plain))
    row("spark-write-requests", "store requests for that write in WriteThrough", "plain S3A", 1.1, 1, False, by_name=True)(
        lambda ctx: figure(ctx, "requests", "", lambda ours, plain: ours / plain))
