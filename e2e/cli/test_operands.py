"""Commands take what the user has: a path in a mount, a URL, or nothing; and up takes fields without a file."""
import json
import subprocess

import pytest

from harness import build_dir, s3_dataset
from writable import writable


def larder(*words, cwd=None, status=0):
    done = subprocess.run([build_dir() / "bin/larder", *words], cwd=cwd, capture_output=True, text=True, timeout=120)
    assert done.returncode == status, done.stdout + done.stderr
    return done.stdout + done.stderr


def test_a_path_a_url_or_nothing_names_the_dataset(instance, origin, folder):
    for key in "set/train/a", "set/b", "set/c.tmp":
        origin.put(key, b"1")
    instance.state.mkdir()
    done = instance.daemon("s3://bucket/set", "--endpoint-url", origin.endpoint, "--no-sign-request",
                           "--set", "sources.exclude=*.tmp")
    assert done.returncode == 0, done.stderr
    (folder / "link").symlink_to(instance.mount / "train")
    assert larder("load", instance.mount / "train").startswith("1 file,")
    for path, cwd in (folder / "link/a", None), ("./a", folder / "link"), (folder / "link/../train/a", None):
        assert json.loads(larder("stat", path, "-o", "json", cwd=cwd))["cache_state"] == "complete"
    for name in "s3://bucket/set/train/", "train":
        assert instance.cli("ls", name, cwd=instance.mount, check=0).stdout == "a\n"
    assert instance.cli("ls", check=0).stdout.split() == ["b", "train/"]
    assert "  listed " in larder("status", instance.mount / "b")
    assert "no Dataset of this instance covers" in instance.cli("load", "s3://bucket/settings", check=2).stderr
    assert "is not in a mount" in instance.cli("sync", folder, check=2).stderr
    assert instance.cli("ls", "none", "-o", "json", check=1).stdout == ""
    assert "a pattern in quotes" in larder("load", *instance.mount.iterdir(), status=2)
    assert "is not in a mount" in larder("down", folder, status=2)
    larder("down", instance.mount)
    assert not list(instance.mount.iterdir())


@pytest.mark.long
def test_among_several_datasets_only_flush_can_choose(instance, origin):
    instance.start(writable(origin) + "---\n" + s3_dataset(origin.endpoint, "input"), ["--set", "access.gid=77"])
    assert [path.stat().st_gid for path in instance.mount.iterdir()] == [77, 77]
    assert "default/input" in instance.cli("sync", check=2).stderr
    (instance.mount / "data/a").write_text("1")
    instance.cli("flush", check=0)
    assert (origin.root / "bucket/a").exists()
    assert "without a path" in larder("lost", instance.mount / "data/a", "--remove", status=2)
    assert "only in a Scratch" in larder("lost", instance.mount / "data", "--remove", status=1)
    (instance.mount / "data/a").unlink()
    larder("flush", instance.mount / "data")
    assert not (origin.root / "bucket/a").exists()
    assert "default/data, version" not in instance.cli("status", check=0).stdout


def test_doctor_takes_a_url_and_masks_bidirectional_controls(origin):
    origin.put("report%E2%80%AEtxt.exe", b"123")
    said = larder("doctor", "s3://bucket", "--endpoint-url", origin.endpoint, "--no-sign-request")
    assert "txt.exe" in said and "\u202e" not in said
    assert "--instance" in larder("status", "--name", "a", status=2)
