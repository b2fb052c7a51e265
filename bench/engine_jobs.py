"""The workloads of engines.py, run by an engine's Python. Usage: engine_jobs.py JOB DIRECTORY

Writes the job's data to DIRECTORY. Then runs the job on each location that it reads from stdin, and prints a line of JSON.
"""
import functools
import io
import json
import os
import pathlib
import random
import sys
import time
from typing import Any

ROWS, PARTITIONS, IMAGES = 24_000_000, 48, 2000
DELTA_FILE_ROWS = 100_000
QUERY = "SELECT shop, count(*), sum(amount), max(customer) FROM {} WHERE month >= 12 GROUP BY shop ORDER BY shop"


def make_table(folder: pathlib.Path) -> None:
    import duckdb
    for month in range(PARTITIONS):
        (folder / f"month={month}").mkdir()
        duckdb.sql(f"SELECT id, (hash(id) % 100)::INT shop, (hash(id + 1) % 100000)::BIGINT amount, "
                   f"(hash(id + 2) % 10000000)::BIGINT customer FROM range({month}, {ROWS}, {PARTITIONS}) t(id)"
                   ).write_parquet(f"{folder}/month={month}/0.parquet")


@functools.cache
def duckdb_session(location: str) -> Any:
    """@location is a directory, or the URL of a bucket."""
    import duckdb
    import duckdb_extension_httpfs
    session = duckdb.connect()
    session.execute("SET enable_external_file_cache = false; SET enable_progress_bar = false")  # or only the first query reads
    if location.startswith("http://"):
        host, bucket = location.removeprefix("http://").split("/")
        session.load_extension(str(next(pathlib.Path(duckdb_extension_httpfs.__path__[0]).rglob("httpfs.duckdb_extension"))))
        session.execute("CREATE SECRET (TYPE s3, URL_STYLE 'path', REGION 'us-east-1', USE_SSL false, ENDPOINT ?, KEY_ID ?, SECRET ?)",
                        [host, os.environ["AWS_ACCESS_KEY_ID"], os.environ["AWS_SECRET_ACCESS_KEY"]])
        location = f"s3://{bucket}"
    return session, f"{location}/data/*/*.parquet"


def query_duckdb(location: str) -> Any:
    session, files = duckdb_session(location)
    return session.execute(QUERY.format("read_parquet(?)"), [files]).fetchall()


@functools.cache
def trino_session(location: str) -> Any:
    """@location is HOST:PORT/CATALOG/BUCKET."""
    import trino
    address, catalog, bucket = location.split("/")
    cursor = trino.dbapi.connect(f"http://{address}", user="bench", catalog=catalog, schema="bench").cursor()
    for statement in ("CREATE SCHEMA bench",
                      "CREATE TABLE sales (id bigint, shop int, amount bigint, customer bigint, month int) "
                      f"WITH (format = 'PARQUET', partitioned_by = ARRAY['month'], external_location = 's3://{bucket}/data')",
                      # One by one, because the test store cannot list with a delimiter.
                      *(f"CALL system.register_partition('bench', 'sales', ARRAY['month'], ARRAY['{n}'])" for n in range(PARTITIONS))):
        cursor.execute(statement).fetchall()
    return cursor


def query_trino(location: str) -> Any:
    return trino_session(location).execute(QUERY.format("sales")).fetchall()


def make_delta_table(folder: pathlib.Path) -> None:
    """One commit and one file for each partition."""
    import deltalake
    import pyarrow
    rows = random.Random(1)
    for month in range(PARTITIONS):
        columns = {"month": [month] * DELTA_FILE_ROWS, "shop": rows.choices(range(100), k=DELTA_FILE_ROWS),
                   "amount": rows.choices(range(100_000), k=DELTA_FILE_ROWS)}
        deltalake.write_deltalake(folder, pyarrow.table(columns), mode="append", partition_by=["month"])


def query_delta(location: str) -> Any:
    """@location is the URL of a bucket. The table is loaded anew, as by a job that wants its latest commit."""
    import deltalake
    endpoint, _, bucket = location.rpartition("/")
    options = {"aws_endpoint": endpoint, "aws_region": "us-east-1", "allow_http": "true"}
    rows = deltalake.DeltaTable(f"s3://{bucket}/data", storage_options=options).to_pyarrow_table(filters=[("month", ">=", 12)])
    return rows.group_by("shop").aggregate([("amount", "sum")]).sort_by("shop").to_pydict()


def make_images(folder: pathlib.Path) -> None:
    """JPEG files of 500 by 375 pixels and about 100 KB."""
    from PIL import Image
    for n in range(IMAGES):
        (folder / str(n % 20)).mkdir(exist_ok=True)
        Image.frombytes("RGB", (500, 375), os.urandom(500 * 375 * 3)).save(folder / f"{n % 20}/{n}.jpg", quality=70)


def load_batch(paths: list[pathlib.Path]) -> Any:
    import numpy
    import torch
    from PIL import Image
    return torch.from_numpy(numpy.stack([Image.open(io.BytesIO(path.read_bytes())).crop((0, 0, 224, 224)) for path in paths]))


@functools.cache
def image_paths(location: str) -> list[pathlib.Path]:
    return sorted(pathlib.Path(location).glob("data/*/*.jpg"))


class Paths:
    """A dataset whose keys are its items, so that the sampler chooses the location."""

    def __getitem__(self, path: str) -> pathlib.Path:
        return pathlib.Path(path)


@functools.cache
def loader() -> Any:
    """All locations share the worker processes. Separate pools have different page fault counts, even on the same files."""
    import torch
    return torch.utils.data.DataLoader(Paths(), sampler=[], batch_size=32, num_workers=2, persistent_workers=True, collate_fn=load_batch)


def epoch(location: str) -> Any:
    loader().sampler[:] = map(str, random.sample(image_paths(location), IMAGES))
    return sum(int(batch[:, -1].sum()) for batch in loader())


JOBS = {"duckdb": (make_table, query_duckdb), "trino": (make_table, query_trino), "delta": (make_delta_table, query_delta),
        "dataloader": (make_images, epoch)}


def main() -> None:
    make, run = JOBS[sys.argv[1]]
    make(pathlib.Path(sys.argv[2]))
    print("{}", flush=True)
    for line in sys.stdin:
        began = time.monotonic()
        result = run(line.strip())
        print(json.dumps({"seconds": time.monotonic() - began, "result": result}), flush=True)


if __name__ == "__main__":
    main()
