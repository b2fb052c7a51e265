"""Runs examples/engines against Larder (make test-engines)."""
import contextlib
import json

import pytest

from engine_programs import EXAMPLES
from engine_runner import Engine
from harness import s3_dataset, wait_for
from writable import differences, flush, writable

pytestmark = pytest.mark.heavy
COMPARE_TABLES = """import sys, pyarrow.parquet
a, b = (pyarrow.parquet.read_table(path).sort_by("id").to_pydict() for path in sys.argv[1:])
print(a == b)"""
READ_LOSSES = """import sys
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
print([[[event.step, event.value] for event in EventAccumulator(path).Reload().Scalars("loss")] for path in sys.argv[1:]])"""


@pytest.fixture
def engine(example, folder):
    with contextlib.ExitStack() as stack:
        yield Engine(example, folder, stack)


@pytest.mark.parametrize("example", sorted(path.name for way in ("s3", "mount") for path in EXAMPLES.glob(f"{way}_*")))
def test_an_engine_reads_the_table_and_then_needs_no_store(example, engine):
    expected = engine.make_table()
    engine.start(s3_dataset(engine.origin.endpoint))
    table = "s3://data/sales" if example.startswith("s3_") else engine.larder.mount / "sales"
    assert engine.run(table) == expected
    fetched = wait_for("reads of the store", lambda: engine.origin.stats()["bytes"])
    assert engine.run(table) == expected
    assert engine.origin.stats()["bytes"] == fetched


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
@pytest.mark.parametrize("example", ["s3_aws_cli.sh", "s3_flink.sh", "s3_spark.py", "s3_trino.py"])
def test_an_engine_writes_a_table_through_the_gateway(engine, mode):
    expected, copy = engine.make_table(), engine.bucket / "copy"
    if engine.name in ("aws_cli", "spark"):  # these replace an earlier result
        (copy / "year=1999").mkdir(parents=True)
        (copy / "year=1999/old.parquet").write_text("old")
    engine.start(writable(engine.origin, mode))
    assert engine.run("s3://data/sales", "s3://data/copy") == expected
    flush(engine.larder)
    assert engine.command("python", "-c", COMPARE_TABLES, engine.bucket / "sales", copy) == "True\n"
    assert differences(engine.larder.mount, engine.bucket) == []
    others = [path.name for path in (engine.larder.mount / "copy").iterdir() if not path.name.startswith("year=")]
    assert others == (["_SUCCESS"] if engine.name == "spark" else [])


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
@pytest.mark.parametrize("example", ["checkpoints.py"])
def test_training_saves_and_resumes_as_on_a_local_disk(engine, mode, folder):
    engine.start(writable(engine.origin, mode))
    local, stored = folder / "local", engine.bucket / "run"
    for directory in [engine.larder.mount / "run", local] * 2:
        engine.run(directory)
    flush(engine.larder)
    assert differences(engine.larder.mount, engine.bucket) == []
    assert [name for name in differences(local, stored) if not name.startswith("logs/")] == []  # logs contain times
    losses, expected = json.loads(engine.command("python", "-c", READ_LOSSES, stored / "logs", local / "logs"))
    assert losses == expected
    assert [step for step, _ in losses] == list(range(6))
