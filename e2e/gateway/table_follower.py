"""table_follower.py delta|lance|iceberg|duckdb|spark URL STORE GATEWAY KEY SECRET COMMITS: commits directly to the store, and after each
commit reads the table through the gateway. Only the endpoint differs. Fails at the first result that is not the latest."""
import contextlib
import functools
import pathlib
import sqlite3
import subprocess
import sys
import tempfile
import uuid
from collections.abc import Callable

import deltalake
import duckdb
import duckdb_extension_httpfs
import lance
import pyarrow as pa
import pyarrow.fs
import pyarrow.parquet
from pyiceberg.catalog.sql import SqlCatalog

Table = tuple[Callable[[pa.Table, str], object], Callable[[], pa.Table]]  # how to write and how to read


def options(endpoint: str) -> dict[str, str]:
    return {"aws_endpoint": endpoint, "aws_access_key_id": KEY, "aws_secret_access_key": SECRET, "aws_region": "us-east-1",
            "allow_http": "true", "aws_allow_http": "true"}


def delta_table(endpoint: str) -> Table:
    return (lambda rows, mode: deltalake.write_deltalake(URL, rows, mode=mode, storage_options=options(endpoint)),
            lambda: deltalake.DeltaTable(URL, storage_options=options(endpoint)).to_pyarrow_table())


def lance_table(endpoint: str) -> Table:
    return (lambda rows, mode: lance.write_dataset(rows, URL, mode=mode, storage_options=options(endpoint)),
            lambda: lance.dataset(URL, storage_options=options(endpoint)).to_table())


def iceberg_table(endpoint: str) -> Table:
    catalog = SqlCatalog("lake", uri=f"sqlite:///{FOLDER}/catalog.db", warehouse=URL, **{
        "s3.endpoint": endpoint, "s3.access-key-id": KEY, "s3.secret-access-key": SECRET, "s3.region": "us-east-1"})
    if endpoint == STORE:
        catalog.create_namespace("db")
        catalog.create_table("db.t", pa.schema([("row", pa.int64())]))
    return (lambda rows, mode: getattr(catalog.load_table("db.t"), mode)(rows), lambda: catalog.load_table("db.t").scan().to_arrow())


def spark_table(endpoint: str) -> Table:
    """pyiceberg writes, and one Spark session reads the metadata file that the catalog names. `python` must have pyspark."""
    @functools.cache
    def session() -> "subprocess.Popen[str]":
        return subprocess.Popen(["python", pathlib.Path(__file__).parent.parent / "engines/spark_iceberg_reader.py", endpoint],
                                stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def read() -> pa.Table:
        with contextlib.closing(sqlite3.connect(f"{FOLDER}/catalog.db")) as catalog:
            print(*catalog.execute("SELECT metadata_location FROM iceberg_tables").fetchone(), file=session().stdin, flush=True)
        line = next(line for line in session().stdout or () if line.startswith("rows"))
        return pa.table({"row": [int(row) for row in line.split()[1:]]})
    return iceberg_table(endpoint)[0], read


def parquet_table(endpoint: str) -> Table:
    """A directory of Parquet files, which DuckDB reads."""
    files = pyarrow.fs.S3FileSystem(access_key=KEY, secret_key=SECRET, endpoint_override=endpoint, region="us-east-1")
    directory, session = URL.removeprefix("s3://"), duckdb.connect()
    session.load_extension(str(next(pathlib.Path(duckdb_extension_httpfs.__path__[0]).rglob("httpfs.duckdb_extension"))))
    session.execute("CREATE SECRET (TYPE s3, URL_STYLE 'path', REGION 'us-east-1', USE_SSL false, ENDPOINT ?, KEY_ID ?, SECRET ?)",
                    [endpoint.removeprefix("http://"), KEY, SECRET])

    def write(rows: pa.Table, mode: str) -> None:
        if mode == "overwrite":
            files.delete_dir_contents(directory, missing_dir_ok=True)
        pyarrow.parquet.write_table(rows, f"{directory}/{uuid.uuid4()}.parquet", filesystem=files)
    return write, lambda: session.execute("SELECT * FROM read_parquet(?)", [f"{URL}/*.parquet"]).to_arrow_table()


if __name__ == "__main__":
    FORMAT, URL, STORE, GATEWAY, KEY, SECRET, COMMITS = sys.argv[1:]
    with tempfile.TemporaryDirectory() as FOLDER:
        table = {"delta": delta_table, "lance": lance_table, "iceberg": iceberg_table, "duckdb": parquet_table,
                 "spark": spark_table}[FORMAT]
        write, read = table(STORE)[0], table(GATEWAY)[1]
        for number in range(int(COMMITS)):
            write(pa.table({"row": [number]}), "append" if number % 5 else "overwrite")
            if (found := sorted(read()["row"].to_pylist())) != list(range(number - number % 5, number + 1)):
                sys.exit(f"after commit {number} the gateway shows {found}")
