"""Runs the Dataset of each page in docs/jobs, with the test server as its store."""
import fcntl
import json
import os
import re

import pytest
import yaml

from fake_clouds import source
from harness import ROOT, wait_for


@pytest.fixture
def start(origin, instance):
    def with_page(page):
        (text,) = re.findall(r"```yaml\n(apiVersion: larder.dev/.*?)```", (ROOT / f"docs/jobs/{page}.md").read_text(), re.S)
        dataset = yaml.safe_load(text)
        for one in dataset["spec"].get("sources", []):
            one.update(source("s3", origin.endpoint, one["s3"].get("prefix", "").rstrip("/")), anonymous=True)
            del one["secretRef"]
        instance.start(json.dumps(dataset))
        assert "has no effect" not in instance.output()
        return instance.mount
    return with_page


def await_cached(instance, path):
    wait_for(f"{path} to be cached", lambda: instance.json("stat", path)["cache_state"] == "complete")


def test_train(origin, instance, start):
    origin.put("samples/train/0.jpg", b"image")
    mount = start("train")
    assert "use larder mount --pin" in instance.output()
    await_cached(instance, "samples:/train/0.jpg")
    origin.reset()
    assert (mount / "train/0.jpg").read_bytes() == b"image" and origin.stats()["bytes"] == 0


def test_serve_models(origin, instance, start):
    origin.put("llama/model.safetensors", b"weights")
    mount = start("serve-models")
    await_cached(instance, "models:/model.safetensors")
    origin.reset()
    assert (mount / "model.safetensors").read_bytes() == b"weights" and origin.stats()["bytes"] == 0


def test_query_tables(origin, start):
    origin.put("sales/_delta_log/0.json", b"{}")
    log = start("query-tables") / "sales/_delta_log"
    assert os.listdir(log) == ["0.json"] and not (log / "1.json").exists()
    origin.put("sales/_delta_log/1.json", b"[]")
    assert (log / "1.json").read_bytes() == b"[]"


def test_checkpoint(origin, instance, start):
    origin.put("checkpoints/README", b"")
    checkpoint = start("checkpoint") / "runs/7/checkpoint-900"
    checkpoint.mkdir(parents=True)
    (checkpoint / "model.pt").write_bytes(b"weights")
    with pytest.raises(OSError, match="Input/output error"):
        os.getxattr(checkpoint, "user.larder.flush")
    (checkpoint / "trainer_state.json").write_text("{}")
    os.getxattr(checkpoint, "user.larder.flush")
    assert origin.request("GET", "/bucket/checkpoints/runs/7/checkpoint-900/model.pt") == b"weights"


def test_scratch(start):
    log = start("scratch") / "train.log"
    with log.open("a") as first, log.open("a") as second:
        fcntl.flock(first, fcntl.LOCK_EX)
        with pytest.raises(BlockingIOError):
            fcntl.flock(second, fcntl.LOCK_EX | fcntl.LOCK_NB)
        for rank, file in enumerate((first, second)):
            print(rank, file=file, flush=True)
    assert log.read_text() == "0\n1\n"


def test_cache(instance, start):
    block = start("cache") / "block"
    block.write_bytes(b"keys and values")
    assert block.read_bytes() == b"keys and values"
    wait_for("the hit ratio", lambda: "hit ratio: 50%" in instance.cli("status", check=0).stdout)
