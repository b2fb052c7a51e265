"""Runs examples/engines against Larder (make test-engines)."""
import contextlib

import pytest

from engine_programs import EXAMPLES
from engine_runner import Engine
from harness import s3_dataset, wait_for

pytestmark = pytest.mark.heavy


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
