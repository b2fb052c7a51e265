"""The jobs of bills.py, run by an engine's Python. Usage: bill_jobs.py JOB ENDPOINT [ARGUMENT]. Prints the result as JSON."""
import json
import os
import random
import sys
from typing import Any

from engine_jobs import duckdb_session

BUCKET = os.environ["BUCKET"]


def write_parquet(endpoint: str) -> None:
    """Eight files called data_0.parquet, of two row groups each."""
    session, _ = duckdb_session(f"{endpoint}/{BUCKET}")
    session.execute("COPY (SELECT id % 8 AS day, (hash(id) % 100)::INT shop, hash(id + 1) % 1000000 amount, "
                    "hash(id + 2) % 1000000 customer FROM range(1600000) t(id)) "
                    f"TO 's3://{BUCKET}/data' (FORMAT parquet, PARTITION_BY day)")


def write_small_files(endpoint: str) -> None:
    from pyarrow import fs
    store = fs.S3FileSystem(endpoint_override=endpoint, region="us-east-1")
    for i in range(1000):
        with store.open_output_stream(f"{BUCKET}/labels/{i}.json") as file:
            file.write(b" " * 900)


def query_parquet(endpoint: str) -> Any:
    session, files = duckdb_session(f"{endpoint}/{BUCKET}")
    return session.execute("SELECT shop, sum(amount) FROM read_parquet(?) GROUP BY shop ORDER BY shop", [files]).fetchall()


def catalog(endpoint: str) -> Any:
    from pyiceberg.catalog.sql import SqlCatalog
    return SqlCatalog("bench", uri="sqlite:///catalog.db", warehouse=f"s3://{BUCKET}/warehouse",
                      **{"s3.endpoint": endpoint, "s3.region": "us-east-1"})


def write_iceberg(endpoint: str) -> None:
    """A table of ten commits, beside a much larger one that nobody reads."""
    import pyarrow
    rows, tables = random.Random(1), catalog(endpoint)
    tables.create_namespace("shop")
    for name, count in ("sales", 20_000), ("visits", 500_000):
        data = pyarrow.table({"shop": rows.choices(range(100), k=count), "amount": rows.choices(range(10 ** 6), k=count)})
        table = tables.create_table(f"shop.{name}", data.schema)
        for _ in range(10):
            table.append(data)


def scan_iceberg(endpoint: str) -> Any:
    return sum(catalog(endpoint).load_table("shop.sales").scan().to_arrow()["amount"].to_pylist())


def train(_: str, directory: str) -> None:
    """Three epochs, each with its own checkpoint and last.ckpt, of 20 MiB each."""
    import lightning
    import torch
    from lightning.pytorch.demos.boring_classes import BoringModel
    model = BoringModel()
    model.ballast = torch.nn.Parameter(torch.rand(5 << 20), requires_grad=False)
    saver = lightning.pytorch.callbacks.ModelCheckpoint(directory, save_top_k=-1, save_last=True)
    lightning.Trainer(max_epochs=3, limit_train_batches=2, limit_val_batches=0, callbacks=[saver], logger=False, accelerator="cpu",
                      enable_progress_bar=False, enable_model_summary=False).fit(model)


def keep_versions(_: str) -> None:
    import s3fs
    s3fs.S3FileSystem().make_bucket_versioned(BUCKET)


def versioned_bytes(_: str, prefix: str) -> Any:
    import s3fs
    return sum(version["Size"] for version in s3fs.S3FileSystem().call_s3("list_object_versions", Bucket=BUCKET, Prefix=prefix)["Versions"])


if __name__ == "__main__":
    print(json.dumps(globals()[sys.argv[1]](*sys.argv[2:])))
