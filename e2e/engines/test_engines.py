"""Runs examples/engines against Larder, with a real MinIO as the store (make test SUITE=engines)."""
import contextlib
import json
import os

import pytest

from engine_programs import EXAMPLES, python_environment
from engine_runner import STORE_KEYS, Engine
from harness import ROOT, build_dir
from writable import differences, flush

pytestmark = pytest.mark.heavy
COMPARE_TABLES = """import sys, pyarrow.parquet
a, b = (pyarrow.parquet.read_table(path).sort_by("id").to_pydict() for path in sys.argv[1:])
print(a == b)"""
READ_LOSSES = """import sys
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
print([[[event.step, event.value] for event in EventAccumulator(path).Reload().Scalars("loss")] for path in sys.argv[1:]])"""


def write_spec(mode):
    return {"mode": mode, "replicas": 1} if mode == "WriteBack" else {"mode": mode}


@pytest.fixture
def engine(example, folder):
    with contextlib.ExitStack() as stack:
        yield Engine(example, folder, stack)


@pytest.mark.parametrize("example", sorted(path.name for way in ("s3", "mount") for path in EXAMPLES.glob(f"{way}_*")))
def test_an_engine_reads_the_table_and_then_needs_no_store(example, engine):
    expected = engine.make_table()
    engine.start()
    table = "s3://data/sales" if example.startswith("s3_") else engine.larder.mount / "sales"
    assert engine.run(table) == expected
    fetched = engine.store_reads()
    assert engine.run(table) == expected
    assert fetched and engine.store_reads() == fetched


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
@pytest.mark.parametrize("example", ["s3_aws_cli.sh", "s3_flink.sh", "s3_spark.py", "s3_trino.py"])
def test_an_engine_writes_a_table_through_the_gateway(engine, mode):
    expected, copy = engine.make_table(), engine.bucket / "copy"
    if engine.name in ("aws_cli", "spark"):  # these replace an earlier result
        (copy / "year=1999").mkdir(parents=True)
        (copy / "year=1999/old.parquet").write_text("old")
    engine.start(write=write_spec(mode))
    assert engine.run("s3://data/sales", "s3://data/copy") == expected
    flush(engine.larder)
    engine.download()
    assert engine.command("python", "-c", COMPARE_TABLES, engine.bucket / "sales", copy) == "True\n"
    assert differences(engine.larder.mount, engine.bucket) == []
    others = [path.name for path in (engine.larder.mount / "copy").iterdir() if not path.name.startswith("year=")]
    assert others == (["_SUCCESS"] if engine.name == "spark" else [])


@pytest.fixture
def tables():
    return python_environment(build_dir(), "tables")


@pytest.mark.parametrize("example", ["s3_spark.py"])
def test_spark_follows_an_iceberg_table_while_another_writer_commits(tables, engine):
    engine.start(gateway={"bucket": "bucket"}, sync={"mode": "OnDemand"}, freshness={"preset": "Tables"})
    engine.command(tables / "bin/python", ROOT / "e2e/gateway/table_follower.py", "spark", "s3://bucket/wh",
                   engine.store.meta.client.meta.endpoint_url, engine.env["AWS_ENDPOINT_URL"], *STORE_KEYS,
                   os.environ.get("LARDER_COMMITS", "200"))
    assert engine.larder.metric("larder_s3_sent_bytes_total") > 0
    assert engine.larder.metric("larder_s3_requests_total", status="5xx") == 0


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
@pytest.mark.parametrize("example", ["checkpoints.py"])
def test_training_saves_and_resumes_as_on_a_local_disk(engine, mode, folder):
    engine.start(write=write_spec(mode))
    local, stored = folder / "local", engine.bucket / "run"
    for directory in [engine.larder.mount / "run", local] * 2:
        engine.run(directory)
    flush(engine.larder)
    engine.download()
    assert differences(engine.larder.mount, engine.bucket) == []
    assert [name for name in differences(local, stored) if not name.startswith("logs/")] == []  # logs contain times
    losses, expected = json.loads(engine.command("python", "-c", READ_LOSSES, stored / "logs", local / "logs"))
    assert losses == expected
    assert [step for step, _ in losses] == list(range(6))
