"""Nodes that read a store with their own identity."""
import json
import os

import pytest

from harness import NAMES, build_dir, random_bytes, wait_for

import peer_cluster


@pytest.mark.long
@pytest.mark.parametrize("shares", [True, False])
def test_they_share_their_cache_or_say_that_they_do_not(folder, monkeypatch, shares):
    for name, value in {"ACCESS_KEY_ID": "id", "SECRET_ACCESS_KEY": "secret", "EC2_METADATA_DISABLED": "true"}.items():
        monkeypatch.setenv(f"AWS_{name}", value)
    with peer_cluster.cluster(build_dir(), folder, f"{NAMES}identity", 2, "256Mi") as c:
        files = {f"f{i}": random_bytes(100_000, i) for i in range(20)}
        for name, data in files.items():
            (c.bucket / name).write_bytes(data)
        c.start_store()
        c.serve(sources=[{"s3": {"bucket": "bucket", "endpoint": c.endpoint}}], cache={} if shares else {"shareNodeSources": False})
        for node in c.nodes:
            assert {name: (node.mount / name).read_bytes() for name in os.listdir(node.mount)} == files
        assert (c.store_bytes() < 2 * 20 * 100_000) == shares
        wait_for("the status", lambda: ("shareNodeSources" in json.dumps(c.nodes[0].status())) != shares, 30)
        assert ("shareNodeSources" in str(c.nodes[0].cli("doctor", "data"))) != shares
