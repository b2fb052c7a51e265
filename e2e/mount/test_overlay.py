"""larder up --overlay: a writable layer that is thrown away."""

import errno
import os
import subprocess

import pytest

import power
from harness import both_profiles, random_bytes, s3_dataset, wait_for

LARGE = random_bytes(8 << 20, 1)


def start(instance, origin, option="--overlay-size"):
    for key, data in {"large": LARGE, "dir/a": b"a", "dir/b": b"b"}.items():
        origin.put(key, data)
    return instance.start(s3_dataset(origin.endpoint), [option, "16Mi"]).mount


@both_profiles
@pytest.mark.parametrize("option", ["--overlay-size", pytest.param("--overlay-disk", marks=pytest.mark.long)])
def test_writes_are_limited_and_end_with_the_mount(instance, origin, option):
    mount = start(instance, origin, option)
    subprocess.run("echo more >>dir/a && rm dir/b && mv dir moved && echo new >moved/c", shell=True, cwd=mount, check=True)
    with pytest.raises(OSError) as failure:
        (mount / "too-much").write_bytes(3 * LARGE)
    assert failure.value.errno == errno.ENOSPC
    with open(mount / "large", "rb") as held:
        instance.kill_worker()
        assert held.read() == LARGE
    assert {path.name: path.read_text() for path in mount.glob("moved/*")} == {"a": "amore\n", "c": "new\n"}
    assert instance.interrupt() == 0 and not os.path.ismount(mount)
    instance.log.close()
    instance.start(s3_dataset(origin.endpoint), ["--overlay"])
    assert sorted(os.listdir(mount)) == ["dir", "large"] and (mount / "dir/a").read_text() == "a"


@pytest.fixture
def own_mounts():
    """A mount namespace that another test makes would get a copy of the layer's mount, and keep its device."""
    with power.own_mounts():
        yield


@pytest.mark.long
def test_a_layer_on_disk_takes_its_size_from_the_cache(own_mounts, instance, origin):
    def cached():
        return sum(path.stat().st_size for path in instance.tier.glob("larder/objects/*/*.data"))

    def devices():
        listed = subprocess.run("cat /sys/block/loop*/loop/backing_file", shell=True, capture_output=True, text=True)  # some may go
        return [path for path in listed.stdout.splitlines() if str(instance.tier) in path]
    for n in range(12):
        origin.put(str(n), LARGE)
    instance.start(s3_dataset(origin.endpoint), disk="128Mi").cli("load", "data", check=0)
    assert instance.interrupt() == 0 and cached() > 64 << 20
    instance.log.close()
    assert "left for overlays" in instance.try_up(s3_dataset(origin.endpoint), ["--overlay-disk", "100Mi"], disk="128Mi").stderr
    instance.start(s3_dataset(origin.endpoint), ["--overlay-disk", "90Mi"], disk="128Mi")
    assert len(devices()) == 1
    instance.kill_worker()
    assert all((instance.mount / str(n)).read_bytes() == LARGE for n in range(12))
    assert instance.interrupt() == 0 and cached() <= 38 << 20
    wait_for("the layer to be freed", lambda: not devices())


def test_the_version_below_is_pinned(instance, origin):
    mount = start(instance, origin)
    assert (mount / "dir/a").read_text() == "a"
    origin.put("dir/a", b"changed")
    origin.put("dir/new", b"new")
    instance.cli("sync", "data", check=0)
    for _ in range(2):
        assert (mount / "dir/a").read_text() == "a" and sorted(os.listdir(mount / "dir")) == ["a", "b"]
        instance.kill_worker()


@pytest.mark.needs("passthrough")
def test_a_file_that_was_read_cold_is_passed_through_later(instance, origin):
    path = start(instance, origin) / "large"
    with open(path, "rb") as held:
        assert held.read() == LARGE
        wait_for("the file to be complete", lambda: list(instance.tier.glob("larder/objects/*/*.data")))
        assert path.read_bytes() == LARGE

    def bypasses_the_worker():
        before = instance.metric("larder_reads_total")
        subprocess.run(["dd", f"if={path}", "of=/dev/null", "bs=1M", "iflag=direct", "status=none"], check=True)
        return instance.metric("larder_reads_total") == before

    wait_for("passthrough", bypasses_the_worker, 10)


@pytest.mark.parametrize("extra", ["  write: {}\n", "  sync: {mode: OnDemand}\n", "  sync: {mode: Lookup}\n"])
def test_a_dataset_without_versions_is_refused(instance, origin, extra):
    origin.put("a", b"a")
    done = instance.try_up(s3_dataset(origin.endpoint, extra=extra), ["--overlay"])
    assert done.returncode and "overlay" in done.stderr, done


@pytest.mark.parametrize(("extra", "allowed"), [("", True), ('  access: {mode: "0644"}\n', False)])
def test_other_users_write_unless_the_mode_forbids_it(instance, origin, extra, allowed):
    origin.put("dir/a", b"a")
    mount = instance.start(s3_dataset(origin.endpoint, extra=extra), ["--overlay"]).mount
    for name in "new", "dir/new", "dir/a":
        done = subprocess.run(["sh", "-c", f"cat dir/a && echo >>{name}"], cwd=mount, user=1234, group=1234, capture_output=True)
        assert done.stdout == b"a" and (done.returncode == 0) == allowed, done
