"""Runs the worked examples, and checks what examples/README.md says of each."""
import contextlib
import os
import shutil
import subprocess

import numpy
import pytest

from harness import ROOT, Origin, build_dir, free_port, wait_for
from network import Network, ip
from observe import get, running

pytestmark = pytest.mark.heavy
EXAMPLES, PYTHON = ROOT / "examples", build_dir() / "engines/bin/python"


def run(script, *words, text=None):
    return subprocess.check_output([PYTHON, EXAMPLES / script, *words], input=text, text=True, timeout=600).splitlines()


@pytest.fixture
def store(folder):
    """In a network namespace of the test's own, at an address that the nodes of a cluster reach."""
    run("make_data.py", folder / "s3/my-bucket")
    with contextlib.ExitStack() as stack:
        stack.callback(Network().end)
        ip("address add 10.70.0.1/32 dev lo")
        origin = Origin(folder / "s3", "--require-auth", "key:secret", host="10.70.0.1")
        stack.callback(origin.stop)
        origin.bucket = folder / "s3/my-bucket"
        yield origin


def start(instance, store, example, *options):
    (instance.folder / "aws.env").write_text("AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY=secret\n")
    datasets = (EXAMPLES / example / "datasets.yaml").read_text().replace("my-bucket", f'my-bucket, endpoint: "{store.endpoint}"')
    instance.start(datasets, ["--secret", f"keys={instance.folder}/aws.env", "--without=hedging", *options], timeout=180)
    wait_for("all nodes", lambda: not options or "this machine at" in instance.output(), 180)
    return instance.mount


def test_model_serving(store, instance, folder):
    (store.bucket / "model").rename(folder / "model")  # it is released to a running cluster
    mount = start(instance, store, "model-serving", "--nodes=4", "--peer-timeout=20")
    model = (folder / "model").rename(store.bucket / "model") / "embeddings.npy"
    instance.cli("sync", "model", check=0)
    wait_for("a copy on each node", lambda: [h["bytes"] for h in instance.json("status")["datasets"][0]["holders"]], 120,
             lambda held: held == [model.stat().st_size] * 4)
    for node in "1234":
        port = free_port()
        with running([PYTHON, EXAMPLES / "model-serving/serve.py", mount / node, "127.0.0.1", str(port)], f"http://127.0.0.1:{port}/0"):
            assert get(f"http://127.0.0.1:{port}/49999") == numpy.load(model)[49999].tolist()
    assert store.stats()["bytes"] == model.stat().st_size


def test_training(store, instance):
    mount = start(instance, store, "training", "--nodes=2", "--peer-timeout=20")
    assert run("training/train.py", mount / "1/samples", mount / "1/checkpoints", "2") == ["epoch 1", "epoch 2"]
    assert run("training/train.py", mount / "2/samples", mount / "2/checkpoints", "4") == ["epoch 3", "epoch 4"]
    instance.cli("flush", "checkpoints", check=0)
    assert sorted(os.listdir(store.bucket / "checkpoints")) == [f"epoch-00000{n}.npy" for n in (1, 2, 3, 4)]
    assert numpy.allclose(numpy.load(store.bucket / "checkpoints/epoch-000004.npy"), [1, 2, 3, 4])


def test_sql(store, instance):
    mount, query = start(instance, store, "sql"), "SELECT count(*), sum(amount) FROM sales\n"
    assert run("sql/query.py", mount, text=query) == [f"300000 {sum(range(300000))}"]
    fetched = store.stats()["bytes"]
    assert run("sql/query.py", mount, text="a mistake\n" + query) == [f"300000 {sum(range(300000))}"]
    assert store.stats()["bytes"] == fetched
    shutil.copytree(store.bucket / "sales/year=2026", store.bucket / "sales/year=2027")
    instance.cli("sync", "sales", check=0)
    wait_for("the new partition", lambda: run("sql/query.py", mount, text="SELECT max(year) FROM sales") == ["2027"])


def test_etl(store, instance):
    mount, results = start(instance, store, "etl"), ["monday.parquet", "tuesday.parquet"]
    assert run("etl/transform.py", mount / "raw", mount / "clean") == results
    assert run("etl/transform.py", mount / "raw", mount / "clean") == []
    instance.cli("flush", "clean", check=0)
    assert sorted(os.listdir(store.bucket / "clean")) == results
    query = f"SELECT count(*), sum(amount) FROM '{store.bucket}/clean/*.parquet'"
    assert run("sql/query.py", store.bucket / "sales", text=query) == ["1800 9000"]


def test_feature_table(store, instance):
    mount = start(instance, store, "feature-table")
    wait_for("the preload", lambda: "100% cached" in instance.cli("status").stdout)
    for name in "part-1", "part-2":
        shutil.copy(store.bucket / "features/part-0.parquet", store.bucket / f"features/{name}.parquet")
    (store.bucket / "features/part-0.parquet").unlink()
    instance.cli("sync", "features", check=0)
    assert "part-2.parquet" in instance.cli("diff", "features", "1", "2", check=0).stdout
    assert run("feature-table/summarize.py", store.bucket / "features") == ["2000 2.0"]
    assert run("feature-table/summarize.py", mount) == ["1000 2.0"]
