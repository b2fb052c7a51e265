"""What a sync does to a mount that follows its Dataset: opens find the current object, and mounts inside it stay."""
import contextlib
import os
import subprocess

import pytest

from harness import random_bytes, s3_dataset, wait_for

MODES = {"listed": "", "0s": "  sync: {interval: 0s}\n", "Lookup": "  sync: {mode: Lookup}\n", "OnDemand": "  sync: {mode: OnDemand}\n"}


def read(path):
    with contextlib.suppress(OSError):
        return path.read_bytes()
    return None


@contextlib.contextmanager
def container(*binds):
    """A mount namespace with bind mounts. Yields a function that gives a path as its processes see it."""
    script = "".join(f'mount --bind "{source}" "{target}" && ' for source, target in binds) + "echo ready && read -r _"
    with subprocess.Popen(["unshare", "-m", "sh", "-c", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as process:
        assert process.stdout.readline() == "ready\n"
        yield lambda path: path.with_segments(f"/proc/{process.pid}/root{path}")


# docs/semantics.md#a-read-never-mixes-two-versions-of-an-object
@pytest.mark.parametrize(("mode", "size"), [*((mode, 6) for mode in MODES), ("listed", 5 << 20)])
def test_an_open_finds_the_object_that_replaced_the_listed_one(origin, instance, mode, size):
    origin.put("dir/latest", random_bytes(size, 1))
    path = instance.start(s3_dataset(origin.endpoint, extra=MODES[mode])).mount / "dir/latest"
    assert path.stat().st_size == size
    origin.put("dir/latest", random_bytes(size + 1, 2))
    origin.put("other", b"")
    assert path.read_bytes() == random_bytes(size + 1, 2)
    assert mode != "0s" or os.listdir(instance.mount) == ["dir"]


def test_the_check_of_an_open_costs_a_small_file_no_request(origin, instance):
    origin.put("a", random_bytes(200000, 1))
    instance.start(s3_dataset(origin.endpoint))
    origin.reset()
    assert (instance.mount / "a").read_bytes() == random_bytes(200000, 1)
    assert origin.stats()["requests"] == 1


@pytest.mark.needs("no-open")
def test_without_opens_the_new_object_is_fetched_with_the_sync(origin, instance):
    origin.put("latest", b"step-1")
    path = instance.start(s3_dataset(origin.endpoint, extra="  volume: {profile: SmallFiles}\n")).mount / "latest"
    origin.put("latest", b"step-20")
    assert read(path) is None
    wait_for("the new object", lambda: os.getxattr(path, "user.larder.cached") == b"7")
    origin.put("latest", b"step-300")
    assert path.read_bytes() == b"step-20"


# docs/semantics.md#no-sync-takes-away-a-mount
@pytest.mark.long
@pytest.mark.parametrize("extra", ["", pytest.param("  volume: {profile: SmallFiles}\n", marks=pytest.mark.needs("no-open")),
                                   MODES["Lookup"], MODES["OnDemand"]], ids=["listed", "SmallFiles", "Lookup", "OnDemand"])
def test_mounts_in_another_namespace_survive_syncs(origin, instance, folder, extra):
    def sync(marker):
        origin.put(marker, b"")
        instance.cli("sync", "data", check=0)
        wait_for("the new version", lambda: marker in os.listdir(top))

    def is_covered():
        return read(inside(config)) == read(inside(top / "out/own")) == b"own"

    (folder / "volume").mkdir()
    (folder / "volume/own").write_bytes(b"own")
    for key in "a%20b/c/config", "out/first":
        origin.put(key, b"stored")
    top = instance.start(s3_dataset(origin.endpoint, extra=extra)).mount
    config = top / "a b/c/config"
    with container((folder / "volume/own", config), (folder / "volume", top / "out")) as inside:
        with open(config, "rb", buffering=0) as old:
            assert old.read(3) == b"sto"
            origin.put("a%20b/c/config", b"stored again")
            origin.put("out/second", b"")
            sync("1")
            assert is_covered() and old.read() == b"red"
        follows = "SmallFiles" not in extra  # there, a file that was read may still be open
        wait_for("the new file", lambda: read(config) == (b"stored again" if follows else b"stored"))
        for key in "a%20b/c/config", "out/first", "out/second":
            origin.delete(key)
        sync("2")
        assert is_covered() and sorted(os.listdir(top)) == ["1", "2"] and not os.listdir(top / "out")
        instance.kill_worker()
        origin.put("a%20b/c/config", b"back")
        sync("3")
        wait_for("the file to return", lambda: read(config) == (b"back" if follows else b"stored"))
        assert is_covered()


@pytest.mark.parametrize("profile", ["LargeFiles", "SmallFiles"])
def test_a_bound_directory_is_empty_until_it_returns(origin, instance, folder, profile):
    (folder / "model").mkdir()
    for key in "llama/sub/weights", "other":
        origin.put(key, b"old")
    top = instance.start(s3_dataset(origin.endpoint, extra=f"  volume: {{profile: {profile}}}\n")).mount
    with container((top / "llama", folder / "model")) as inside:
        model = inside(folder / "model")
        assert os.listdir(model) == ["sub"] and read(model / "sub/weights") == b"old"
        origin.delete("llama/sub/weights")
        instance.cli("sync", "data", check=0)
        wait_for("the directory to go", lambda: not (top / "llama").exists() and not os.listdir(model) and not (model / "sub").exists())
        origin.put("llama/sub/weights", b"newer")
        instance.cli("sync", "data", check=0)
        wait_for("it to return", lambda: os.listdir(model) == ["sub"] and read(model / "sub/weights") == b"newer")
        assert read(top / "llama/sub/weights") == b"newer"
