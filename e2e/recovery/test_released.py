"""What any release has stored opens whole. The live mounts of the previous release survive the upgrade, and it can be rolled back."""

import json
import mmap
import os
import shutil
import subprocess

import pytest
from harness import both_profiles, build_dir, random_bytes, s3_dataset, wait_for
from loads import fill, run_load
from masters import Group, Master
from releases import LAST, OLDER, compressible_bytes, crash
from test_upgrade import programs_of, upgrade

each_release = pytest.mark.parametrize("past", [*OLDER, LAST], indirect=True)
# Small files are stored in packs, large ones in files of their own.
FILES = {"large": compressible_bytes((6 << 20) + 17, 1), "empty": b"", **{f"small/{i}": random_bytes(900 + i, i) for i in range(20)}}


def contents(instance):
    return {str(path.relative_to(instance.mount)): path.read_bytes() for path in instance.mount.rglob("*") if path.is_file()}


def versions(instance):
    return {(v["version"], v["files"], v["bytes"]) for v in instance.json("versions", "data")["versions"]}


@each_release
def test_state_and_cache_of_the_release_open_whole(past, origin, instance):
    def in_the_release():
        for name, data in FILES.items():
            origin.put(name, data)
        origin.put("removed", b"only in version 1")
        instance.start(s3_dataset(origin.endpoint))
        origin.delete("removed")
        instance.cli("sync", "data", check=0)
        wait_for("version 2", lambda: "removed" not in os.listdir(instance.mount))
        assert contents(instance) == FILES
        instance.cli("load", "data", check=0)
        found = sorted(versions(instance))
        instance.down()
        instance.up_process.wait(60)
        return found

    before = set(map(tuple, past.run(in_the_release)))
    origin.stop()  # whatever is read now comes from what the release stored

    instance.start(s3_dataset(origin.endpoint))
    assert len(before) == 2 and versions(instance) == before
    assert instance.cli("diff", "data", "1", "2", check=0).stdout == "- removed\n"
    assert contents(instance) == FILES


def test_read_only_datasets_roll_back_to_the_release(released, origin, instance, monkeypatch):
    for name, data in FILES.items():
        origin.put(name, data)
    instance.start(s3_dataset(origin.endpoint))
    instance.cli("load", "data", check=0)
    before = versions(instance)
    instance.down()
    instance.up_process.wait(60)

    monkeypatch.setenv("LARDER_BUILD", str(released))
    instance.start(s3_dataset(origin.endpoint))
    assert versions(instance) == before and contents(instance) == FILES


@each_release
@pytest.mark.parametrize("with_index", [True, False])
def test_packs_of_the_release_are_read_and_evicted(past, origin, instance, with_index):
    def in_the_release():
        for name, data in files.items():
            origin.put(name, data)
        instance.start(s3_dataset(origin.endpoint))
        assert contents(instance) == files
        instance.cli("load", "data", check=0)
        cached = instance.json("status")["datasets"][0]["cached_bytes"]
        instance.down()
        instance.up_process.wait(60)
        assert sum(pack.stat().st_blocks * 512 for pack in instance.folder.rglob("objects/packs/*")) >= cached
        return cached

    files = {name: data for name, data in FILES.items() if name.startswith("small/")}
    instance.profile = "SmallFiles"
    cached_bytes = past.run(in_the_release)
    packs = list(instance.folder.rglob("objects/packs/*"))
    if past.commit in ("f15f34a", "6b83615"):  # later ones pack small objects densely
        assert cached_bytes == len(files) * 8192
    assert packs and cached_bytes > sum(map(len, files.values()))
    if not with_index:
        (packs[0].parents[2] / "index").unlink()
    origin.reset()

    instance.start(s3_dataset(origin.endpoint))
    wait_for("the packs to be found", lambda: instance.json("status")["datasets"][0]["cached_bytes"] == cached_bytes)
    assert contents(instance) == files and origin.stats()["bytes"] == 0
    wait_for("the eviction", lambda: instance.cli("evict", "data") and not any(pack.exists() for pack in packs))
    instance.cli("load", "data", check=0)
    assert instance.json("status")["datasets"][0]["cached_bytes"] < len(files) * 1400


@each_release
def test_a_backup_of_the_release_restores_whole(past, folder):
    def larder_master(*words):
        return subprocess.run([build_dir() / "bin/larder", "master", *words], stdout=subprocess.PIPE, check=True, timeout=60).stdout

    def in_the_release():
        (folder / "old").mkdir()
        old = Group(folder / "old", 1)
        try:
            old.leader()
            fill(old, "space", 50)
            run_load(old, "--space", "space", "--heads", 2, "--rate", 30, role="node")
            return json.loads(old.run("backup", backup, "-o", "json"))
        finally:
            old.end()

    backup = folder / "backup"
    written = past.run(in_the_release)
    assert written["records"] > 50 and written["versions"] == 2
    assert json.loads(larder_master("verify", backup, "-o", "json")).items() >= written.items()
    group = Group(folder, 0)
    try:
        master = group.masters[1] = Master(group, 1)
        larder_master("restore", backup, "1", "--state", master.state)
        master.start()
        group.leader()
        again = json.loads(group.run("backup", folder / "again", "-o", "json"))
        for key in ("records", "versions", "chunks", "incomplete"):
            assert again[key] == written[key], key
    finally:
        group.end()


@both_profiles
def test_an_upgrade_from_the_release_keeps_open_files(released, origin, instance, monkeypatch):
    files = {**FILES, "partial": random_bytes(32 << 20, 2), "unread": random_bytes(1 << 20, 3)}
    for name, data in files.items():
        origin.put(name, data)
    with monkeypatch.context() as old:
        old.setenv("LARDER_BUILD", str(released))
        instance.start(s3_dataset(origin.endpoint))
        instance.cli("load", "data:/large", check=0)
    assert all(path.startswith(str(released.resolve())) for path in programs_of(instance).values())

    with (open(instance.mount / "large", "rb") as cached, open(instance.mount / "partial", "rb") as partial,
          open(instance.mount / "unread", "rb") as unread, mmap.mmap(unread.fileno(), 0, prot=mmap.PROT_READ) as mapped,
          os.scandir(instance.mount / "small") as directory):
        assert os.pread(partial.fileno(), 4096, 20 << 20) == files["partial"][20 << 20:][:4096]
        inode = os.fstat(partial.fileno()).st_ino

        done = upgrade(instance, build_dir())
        assert done.returncode == 0, done.stderr + instance.output()
        assert all(path.startswith(str(build_dir().resolve())) for path in programs_of(instance).values())

        assert cached.read() == files["large"]
        assert partial.read() == files["partial"]
        assert mapped[:] == files["unread"]
        assert sorted(f"small/{entry.name}" for entry in directory) == sorted(name for name in files if "/" in name)
        assert (instance.mount / "partial").stat().st_ino == inode
    assert contents(instance) == files
    origin.put("added", b"after the upgrade")
    instance.cli("sync", "data", check=0)
    wait_for("the new version", (instance.mount / "added").exists)


@pytest.mark.parametrize("released", ["f15f34a", "34d505b1"], indirect=True)
def test_a_live_upgrade_from_an_older_release_is_refused(released, origin, instance, monkeypatch):
    origin.put("file", b"data")
    with monkeypatch.context() as old:
        old.setenv("LARDER_BUILD", str(released))
        instance.start(s3_dataset(origin.endpoint))
    before = programs_of(instance), instance.worker_pid()
    done = upgrade(instance, build_dir())
    assert done.returncode == 1 and "upgrade it to 0.6.0 first" in done.stderr and f"larder down {instance.name}" in done.stderr
    assert (programs_of(instance), instance.worker_pid()) == before and contents(instance) == {"file": b"data"}


def test_writes_work_with_the_mounter_of_the_release(released, instance, folder, monkeypatch):
    """In a rollout, a node's mounter is replaced last."""
    for part in "bin", "libexec":
        shutil.copytree(build_dir() / part, folder / "mixed" / part)
    shutil.copy(released / "libexec/larder/larder-mounter", folder / "mixed/libexec/larder")
    monkeypatch.setenv("LARDER_BUILD", str(folder / "mixed"))
    done = instance.daemon("--write", "Scratch")
    assert done.returncode == 0, done.stderr
    with open(instance.mount / "large", "wb", buffering=0) as out:
        out.write(FILES["large"])
        instance.kill_worker()
        out.write(b"more")
    assert contents(instance) == {"large": FILES["large"] + b"more"}


def test_tags_survive_the_kill_of_the_previous_release(released, origin, instance, monkeypatch):
    origin.put("first", b"1")
    with monkeypatch.context() as old:
        old.setenv("LARDER_BUILD", str(released))
        instance.start(s3_dataset(origin.endpoint))
        instance.cli("tag", "data", "prod", check=0)
        origin.put("second", b"2")
        instance.cli("sync", "data", check=0)
    crash(instance)
    instance.start(s3_dataset(origin.endpoint))
    assert [(tag["name"], tag["version"]) for tag in instance.json("tag", "data")["tags"]] == [("prod", 1)]
    assert instance.cli("diff", "data", "prod", "2", check=0).stdout == "+ second\n"
