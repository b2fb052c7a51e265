"""A Hugging Face Dataset after an upgrade. The Hub is a stand-in on loopback."""
import os

import pytest

import fake_clouds
from fake_clouds import document, source
from harness import random_bytes
from test_store_quirks import contents, serve  # noqa: F401

# ruff: noqa: F811


@pytest.mark.heavy
@pytest.mark.parametrize("released", ["6b83615"], indirect=True)
def test_a_hub_version_that_the_last_release_listed_still_reads(serve, released, instance, monkeypatch):
    """Its manifest records no commit, so files are found at the branch or in its latest commits."""
    listed = {"same": random_bytes(5000, 1), "changed": random_bytes(5000, 2), "deleted": b"small"}
    old = serve(listed, fake_clouds.hub)

    def hook(r):
        if "/commits/main" in r.path:
            return fake_clouds.answer(r, [{"id": "a" * 40}])
        if "a" * 40 in r.path or "/blobs/" in r.path:
            r.path, r.server = r.path.replace("a" * 40, "main"), old
        return fake_clouds.hub(r)

    hub = serve(dict(listed), hook)
    dataset = document(source("huggingFace", hub.url), version=1)
    with monkeypatch.context() as release:
        release.setenv("LARDER_BUILD", str(released))
        instance.start(dataset)
        assert sorted(os.listdir(instance.mount)) == sorted(listed)
        instance.down()
        instance.up_process.wait(60)
    hub.objects = {"same": listed["same"], "changed": b"newer"}
    hub.log.clear()
    instance.start(dataset)
    assert contents(instance) == listed
    assert any("/resolve/main/" in path for path, _ in hub.log) and any("/commits/main" in path for path, _ in hub.log)
