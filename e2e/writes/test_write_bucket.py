"""The bucket is enough: what a new cluster finds there, and files that are larger than the staging area."""
import os
import stat

import pytest

from harness import random_bytes
from writable import MIB, files_of, flush, writable


def rights_of(root):
    return {str(path.relative_to(root)): (s.st_mode, s.st_uid, s.st_gid, stat.S_ISLNK(s.st_mode) and os.readlink(path))
            for path in root.rglob("*") for s in [path.lstat()]}


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_another_dataset_on_the_bucket_shows_links_modes_and_owners(instance, origin, mode):
    origin.put("theirs", b"data")
    document = writable(origin, mode)
    mount = instance.start(document + "---\n" + document.replace("name: data", "name: later")).mount
    root = mount / "data"
    (root / "private").mkdir(0o700)
    for name, bits in (("private/token", 0o600), ("run.sh", 0o755), ("changed", 0o644), ("moved", 0o640)):
        os.close(os.open(root / name, os.O_WRONLY | os.O_CREAT, bits))
    (root / "link").symlink_to("private/token")
    flush(instance)
    (root / "changed").chmod(0o4711)
    os.chown(root / "theirs", 12, 34)
    (root / "moved").rename(root / "private/moved")
    (root / "link").rename(root / "latest")
    (root / "private").rename(root / "secret")
    flush(instance)
    expected = rights_of(root)
    expected["changed"] = (stat.S_IFREG | 0o711, *expected["changed"][1:])
    assert expected["secret"][0] == stat.S_IFDIR | 0o700 and expected["latest"][3] == "private/token"
    instance.cli("sync", "later", check=0)
    assert rights_of(mount / "later") == expected
    assert files_of(origin.root / "bucket") == {"theirs": b"data", "latest": b"private/token"} | dict.fromkeys(
        ("secret/token", "secret/moved", "run.sh", "changed"), b"")


def test_links_and_modes_outlast_renames_by_a_later_dataset_and_streamed_uploads(instance, origin):
    document = writable(origin, "WriteThrough")
    mount = instance.start("---\n".join(document.replace("name: data", f"name: {name}") for name in ("data", "later", "last"))).mount
    (mount / "data/a/secret").mkdir(0o700, parents=True)
    (mount / "data/a/link").symlink_to("secret")
    with open(mount / "data/a/large", "wb", buffering=0) as f:
        f.write(bytes(40 * MIB))
        os.fchmod(f.fileno(), 0o750)
    flush(instance)
    expected = rights_of(mount / "data/a")
    instance.cli("sync", "later", check=0)
    assert (mount / "later/a/link").is_symlink()
    (mount / "later/a").rename(mount / "later/b")
    instance.cli("flush", "later", check=0)
    instance.cli("sync", "last", check=0)
    assert rights_of(mount / "last/b") == expected


def test_a_link_is_found_among_many_plain_objects(instance, origin):
    for i in range(300):
        origin.put(f"{i:03}", b"x")
    document = writable(origin)
    mount = instance.start(document + "---\n" + document.replace("name: data", "name: later")).mount
    (mount / "data/link").symlink_to("000")
    flush(instance)
    instance.cli("sync", "later", check=0)
    assert [entry.name for entry in os.scandir(mount / "later") if entry.is_symlink()] == ["link"]  # trusts d_type


def test_an_append_beyond_the_staging_area_is_published_at_its_close(instance, origin):
    origin.put("log", b"first")
    root = instance.start(writable(origin, "WriteThrough"), disk="24Mi").mount
    with open(root / "log", "ab", buffering=0) as f:
        for _ in range(60):
            f.write(bytes(MIB))
        assert (origin.root / "bucket/log").stat().st_size == len(b"first")
    assert (origin.root / "bucket/log").read_bytes() == b"first" + bytes(60 * MIB)


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_a_file_can_be_larger_than_the_staging_area(instance, origin, mode):
    origin.put("archive", b"the previous one")
    root = instance.start(writable(origin, mode), disk="24Mi").mount
    data = bytearray(random_bytes(60 * MIB, 6))
    with open(root / "archive", "w+b", buffering=0) as f:
        for at in range(0, len(data), MIB):
            f.write(data[at:at + MIB])
        assert (origin.root / "bucket/archive").read_bytes() == b"the previous one"
        data[3:9] = b"header"
        os.pwrite(f.fileno(), b"header", 3)
        assert os.pread(f.fileno(), 2 * MIB, 0) == data[:2 * MIB]
    flush(instance)
    assert files_of(origin.root / "bucket") == files_of(root) == {"archive": data}
    assert origin.stats()["copied"] <= len(data)


@pytest.mark.long
def test_a_name_is_found_without_listing_its_directory(instance, origin):
    for i in range(1100):
        origin.put(f"large/{i:04}", b"x")
    root = instance.start(writable(origin)).mount
    assert (root / "large/1050").read_bytes() == b"x" and not (root / "large/missing").exists()
    assert instance.json("status")["datasets"][0]["write"]["files"] == 1
    (root / "large/1050").unlink()
    (root / "large/new").touch()
    assert sorted(os.listdir(root / "large")) == [f"{i:04}" for i in range(1100) if i != 1050] + ["new"]


def test_listing_a_directory_costs_no_request_for_each_subdirectory(instance, origin):
    for i in range(50):
        origin.put(f"train/{i}/image", b"x")
    root = instance.start(writable(origin)).mount
    before = origin.stats()["requests"]
    assert len(os.listdir(root / "train")) == 50 and origin.stats()["requests"] - before < 10
