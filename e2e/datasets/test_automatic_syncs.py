"""A read-only Dataset follows its bucket by itself. The first sync comes after a minute, so one test covers all cases."""
import os
import subprocess
import time

import pytest

from harness import s3_dataset, wait_for

SPECS = {"data": "", "lookup": "  sync: {mode: Lookup}\n", "never": "  sync: {interval: 0s}\n", "pinned": "  version: 1\n",
         "nested": "", "still": ""}


# docs/semantics.md#a-listed-dataset-changes-only-by-a-sync
@pytest.mark.slow
def test_a_mounted_dataset_follows_its_bucket_unless_it_is_told_not_to(origin, instance):
    def versions():
        return {d["name"]: d["version"] for d in instance.json("status")["datasets"]}

    def write_to_busy_directories():
        for key in "busy/log", "step-2/rank-1/shard":
            origin.put(key, str(time.time()).encode())

    for key in "labels", "busy/log", "dir/file":
        origin.put(key, b"old")
    (origin.root / "other").mkdir()
    instance.start("---\n".join(s3_dataset(origin.endpoint, name, "other" if name == "still" else "bucket", extra)
                                for name, extra in SPECS.items()))
    subprocess.run(["mount", "-t", "tmpfs", "tmpfs", instance.mount / "nested/dir"], check=True)
    try:
        for key in "labels", "day-2/file", "step-2/rank-0/shard":
            origin.put(key, b"new")
        wait_for("automatic syncs", lambda: write_to_busy_directories() or versions()["data"] == versions()["lookup"] == 2, 90)
        root = instance.mount / "data"
        wait_for("the mount to follow", lambda: (root / "labels").read_bytes() == b"new")
        assert sorted(os.listdir(root)) == ["busy", "day-2", "dir", "labels"] and (root / "busy/log").stat().st_size == 3
        wait_for("the quiet directories", (root / "step-2/rank-1/shard").exists, 90)
        assert versions() == {"data": 3, "lookup": versions()["lookup"], "never": 1, "pinned": 1, "nested": 1, "still": 1}
        status = instance.cli("status", check=0).stdout
        assert "spec.sync.interval is 0s" in status and "suspends automatic syncs" in status
    finally:
        subprocess.run(["umount", instance.mount / "nested/dir"], check=False)
