"""Runs the worked examples, and checks what examples/README.md says of each."""
import contextlib
import subprocess

import numpy
import pytest

import real_stores
from harness import ROOT, build_dir, free_port, wait_for
from network import Network, ip
from observe import get, running
from relay import Relay
from test_gateway import client

pytestmark = pytest.mark.heavy
EXAMPLES, PYTHON = ROOT / "examples", build_dir() / "engines/bin/python"
BUCKET, KEYS, HOST = "my-bucket", ("store-key", "store-secret"), "10.70.0.1"


def run(script, *words, text=None):
    return subprocess.check_output([PYTHON, EXAMPLES / script, *words], input=text, text=True, timeout=600).splitlines()


class Store:
    """The bucket on MinIO. Larder reaches it through `relay`, and `bucket` is a local copy of its first content."""

    def __init__(self, endpoint, relay, bucket):
        self.s3, self.relay, self.bucket = client(endpoint, KEYS), relay, bucket
        self.s3.create_bucket(Bucket=BUCKET)

    def upload(self, directory, prefix=None):
        for path in (self.bucket / directory).rglob("*"):
            if path.is_file():
                self.s3.upload_file(str(path), BUCKET, f"{prefix or directory}/{path.relative_to(self.bucket / directory)}")

    def download(self, prefix, directory):
        """Returns the names of the objects below the prefix."""
        directory.mkdir()
        keys = [entry["Key"] for entry in self.s3.list_objects_v2(Bucket=BUCKET, Prefix=f"{prefix}/")["Contents"]]
        names = [key.removeprefix(f"{prefix}/") for key in keys if key != f"{prefix}/"]
        for name in names:
            self.s3.download_file(BUCKET, f"{prefix}/{name}", str(directory / name))
        return names

    def reads(self):
        return [line for line in self.relay.log if line.startswith(f"GET /{BUCKET}/") and not line.startswith(f"GET /{BUCKET}/?")]


@pytest.fixture
def store(folder):
    """In a network namespace of the test's own, at an address that the nodes of a cluster reach. The model is not uploaded."""
    run("make_data.py", folder / "bucket")
    (folder / "minio").mkdir()
    with contextlib.ExitStack() as stack:
        stack.callback(Network().end)
        ip(f"address add {HOST}/32 dev lo")
        endpoint = stack.enter_context(real_stores.minio(folder / "minio", KEYS))
        one = Store(endpoint, stack.enter_context(Relay(endpoint, host=HOST)), folder / "bucket")
        for directory in one.bucket.iterdir():
            if directory.name != "model":
                one.upload(directory.name)
        yield one


def start(instance, store, example, *options):
    (instance.folder / "aws.env").write_text(f"AWS_ACCESS_KEY_ID={KEYS[0]}\nAWS_SECRET_ACCESS_KEY={KEYS[1]}\n")
    datasets = (EXAMPLES / example / "datasets.yaml").read_text().replace(BUCKET, f'{BUCKET}, endpoint: "{store.relay.url}"')
    instance.start(datasets, ["--secret", f"keys={instance.folder}/aws.env", "--without=hedging", *options], timeout=180)
    wait_for("all nodes", lambda: not options or "this machine at" in instance.output(), 180)
    return instance.mount


def test_model_serving(store, instance):
    mount = start(instance, store, "model-serving", "--nodes=4", "--peer-timeout=20")
    model = store.bucket / "model/embeddings.npy"
    store.upload("model")  # it is released to a running cluster
    instance.cli("sync", "model", check=0)
    wait_for("a copy on each node", lambda: [h["bytes"] for h in instance.json("status")["datasets"][0]["holders"]], 120,
             lambda held: held == [model.stat().st_size] * 4)
    for node in "1234":
        port = free_port()
        with running([PYTHON, EXAMPLES / "model-serving/serve.py", mount / node, "127.0.0.1", str(port)], f"http://127.0.0.1:{port}/0"):
            assert get(f"http://127.0.0.1:{port}/49999") == numpy.load(model)[49999].tolist()
    assert 1 <= store.relay.response_bytes / model.stat().st_size < 1.01  # once, with headers and listings


def test_training(store, instance, folder):
    mount = start(instance, store, "training", "--nodes=2", "--peer-timeout=20")
    assert run("training/train.py", mount / "1/samples", mount / "1/checkpoints", "2") == ["epoch 1", "epoch 2"]
    assert run("training/train.py", mount / "2/samples", mount / "2/checkpoints", "4") == ["epoch 3", "epoch 4"]
    instance.cli("flush", "checkpoints", check=0)
    assert store.download("checkpoints", folder / "checkpoints") == [f"epoch-00000{n}.npy" for n in (1, 2, 3, 4)]
    assert numpy.allclose(numpy.load(folder / "checkpoints/epoch-000004.npy"), [1, 2, 3, 4])


def test_sql(store, instance):
    mount, query = start(instance, store, "sql"), "SELECT count(*), sum(amount) FROM sales\n"
    assert run("sql/query.py", mount, text=query) == [f"300000 {sum(range(300000))}"]
    fetched = store.reads()
    assert run("sql/query.py", mount, text="a mistake\n" + query) == [f"300000 {sum(range(300000))}"]
    assert fetched and store.reads() == fetched
    store.upload("sales/year=2026", "sales/year=2027")
    instance.cli("sync", "sales", check=0)
    wait_for("the new partition", lambda: run("sql/query.py", mount, text="SELECT max(year) FROM sales") == ["2027"])


def test_etl(store, instance, folder):
    mount, results = start(instance, store, "etl"), ["monday.parquet", "tuesday.parquet"]
    assert run("etl/transform.py", mount / "raw", mount / "clean") == results
    assert run("etl/transform.py", mount / "raw", mount / "clean") == []
    instance.cli("flush", "clean", check=0)
    assert store.download("clean", folder / "clean") == results
    query = f"SELECT count(*), sum(amount) FROM '{folder}/clean/*.parquet'"
    assert run("sql/query.py", store.bucket / "sales", text=query) == ["1800 9000"]


def test_feature_table(store, instance, folder):
    mount = start(instance, store, "feature-table")
    wait_for("the preload", lambda: "100% cached" in instance.cli("status").stdout)
    for name in "part-1", "part-2":
        store.s3.upload_file(str(store.bucket / "features/part-0.parquet"), BUCKET, f"features/{name}.parquet")
    store.s3.delete_object(Bucket=BUCKET, Key="features/part-0.parquet")
    instance.cli("sync", "features", check=0)
    assert "part-2.parquet" in instance.cli("diff", "features", "1", "2", check=0).stdout
    store.download("features", folder / "features")
    assert run("feature-table/summarize.py", folder / "features") == ["2000 2.0"]
    assert run("feature-table/summarize.py", mount) == ["1000 2.0"]
