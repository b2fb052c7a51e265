"""Writes through a mount to every kind of store. A second, read-only Dataset shows what the store has."""
import os
import shutil

import pytest

from fake_clouds import document
from harness import random_bytes
from test_contract import ODD, source, stores  # noqa: F401
from writable import MIB, files_of, flush


@pytest.mark.heavy
@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
@pytest.mark.parametrize("name", ["versitygw", "minio", "ceph", "fake-gcs-server", "azurite", "hadoop"])
def test_the_store_equals_the_tree(stores, name, mode, instance):
    store = stores(name)
    for key in ("log", "old/a", "doomed/b", "contested", "file"):
        store.put(f"{mode}/{key}", key.encode())
    for directory in ("", "/old", "/doomed") if store.kind == "hdfs" else ():
        store.call("PUT", f"{mode}{directory}", "SETPERMISSION&permission=777")
    root = instance.start(document(source(store, mode), write={"mode": mode, "cache": False})).mount
    expected = {"large": random_bytes(33 * MIB, 1), "empty": b"", **{f"new/{odd}": odd.encode() for odd in ODD}}
    (root / "old").rename(root / "new")
    for path, data in expected.items():
        (root / path).write_bytes(data)
    with open(root / "log", "ab") as f:
        f.write(b"+")
    shutil.rmtree(root / "doomed")
    (root / "hollow").mkdir()
    flush(instance)
    (root / "file").unlink()
    (root / "file").mkdir()
    (root / "large").rename(root / "file/large")
    try:
        with open(root / "contested", "wb") as f:
            store.put(f"{mode}/contested", b"theirs")
            f.write(b"ours")
    except OSError:
        assert mode == "WriteThrough"
    assert "conflict" in instance.cli("flush", "data", check=1).stderr
    [conflict] = root.glob(".contested.conflict-*")
    expected |= {"file/large": expected.pop("large"), "log": b"log+", "new/a": b"old/a", "contested": b"theirs", conflict.name: b"ours"}
    assert files_of(root) == expected
    names = sorted(os.listdir(root))
    instance.down(check=1)  # because of the conflict copy
    instance.end()
    shutil.rmtree(instance.state)
    instance.start(document(source(store, mode)), disk=None)
    assert files_of(root) == expected and sorted(os.listdir(root)) == names
