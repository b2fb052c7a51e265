"""What the last release has set aside, on a node or in the bucket, is found whole after an upgrade."""
import json
import os
import shutil
import subprocess
import sys

import pytest

from harness import build_dir, wait_for
from releases import LAST, compressible_bytes, crash
from writable import GIVE_UP_SOON, MIB, blobs, files_of, flush, writable

pytestmark = pytest.mark.parametrize("past", [LAST], indirect=True)


def pending(instance):
    return [json.loads(line) for line in instance.cli("pending", "-o", "json", check=0).stdout.splitlines()]


def test_orphans_of_a_release_can_be_saved(past, origin, instance, folder):
    def in_the_release():
        os.listdir(instance.start(document).mount)
        instance.cli("master", "backup", folder / "backup", check=0)
        origin.fault(match="PUT ", status=503)
        (instance.mount / "burst").mkdir()
        for name, data in written.items():
            (instance.mount / name).write_bytes(data)
        crash(instance)
        assert list(instance.tier.glob("larder/staging/*/log-*"))
        shutil.rmtree(state)
        subprocess.run([build_dir() / "bin/larder", "master", "restore", folder / "backup", "1", "--state", state], check=True)
        subprocess.run(["chown", "-R", "--reference", instance.state, state], check=True)
        origin.heal()
        instance.start(document)
        wait_for("the orphans", lambda: not blobs(instance), 60)
        crash(instance)

    document, state = writable(origin, source=GIVE_UP_SOON), instance.state / "master"
    written = {"large": compressible_bytes(2 * MIB, 1), **{f"burst/{i}": b"file %d" % i for i in range(24)}}
    past.run(in_the_release)
    instance.start(document)
    saved = set()
    for orphan in pending(instance):
        instance.cli("pending", "--orphan", orphan["id"], "--save", folder / orphan["id"], check=0)
        saved.add((folder / orphan["id"]).read_bytes())
    assert saved == set(written.values())


def test_copies_that_a_release_has_kept_after_kills_stay(past, origin, instance):
    def in_the_release():
        instance.start(document)
        for name in "rows.csv", "model.pt":
            program = f"import os; f = open('{name}', 'wb', 0); f.write(b'half of {name}'); os.kill(os.getpid(), 15)"
            assert subprocess.run([sys.executable, "-Sc", program], cwd=instance.mount, check=False).returncode == -15
        wait_for("the copies", lambda: contents <= {path.read_bytes() for path in bucket.glob("*") if "upload" not in path.name}, 60)
        crash(instance)

    document, bucket = writable(origin), origin.root / "bucket"
    contents = {b"rows.csv", b"model.pt", b"half of rows.csv", b"half of model.pt"}
    for name in "rows.csv", "model.pt":
        origin.put(name, name.encode())
    past.run(in_the_release)
    root = instance.start(document).mount
    assert "model.pt" in instance.cli("flush", "data", check=1).stderr
    flush(instance)
    assert files_of(root) == files_of(bucket) and set(files_of(root).values()) == contents


def test_the_previous_copy_of_a_release_is_shown_and_restored(past, origin, instance):
    def in_the_release():
        instance.start(document)
        origin.fault(match="PUT bucket/last/optimizer", status=403, code="AccessDenied")
        (root / "next").mkdir()
        for name in old:
            (root / "next" / name).write_bytes(b"new")
        (root / "last").rename(root / "old")
        (root / "next").rename(root / "last")
        shutil.rmtree(root / "old")
        wait_for("the new model", lambda: (bucket / "last/model").read_bytes() == b"new", 60)
        crash(instance)
        shutil.rmtree(instance.state)
        shutil.rmtree(instance.tier / "larder")

    document, root, bucket = writable(origin), instance.mount, origin.root / "bucket"
    old = {"model": b"old model", "optimizer": b"old optimizer"}
    for name, data in old.items():
        origin.put(f"last/{name}", data)
    past.run(in_the_release)
    origin.heal()
    instance.start(document)
    assert files_of(root / "last") == files_of(bucket / ".larder-previous-last") == old
    instance.cli("pending", "data:/last", "--retry", check=0)
    flush(instance)
    assert files_of(bucket / "last") == old
