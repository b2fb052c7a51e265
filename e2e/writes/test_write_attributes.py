"""What a new cluster shows of the modes, owners and times in a bucket, also while the store fails."""
import errno
import json
import os
import shutil
import stat
import subprocess
import sys

import boto3
import pytest

import real_stores
from harness import file_dataset, s3_dataset, wait_for
from writable import flush, writable


def as_new_cluster(instance, document):
    flush(instance)
    instance.down()
    shutil.rmtree(instance.state)
    return instance.start(document).mount


def attributes_of(path):
    found = path.lstat()
    return found.st_mode, found.st_uid, found.st_gid, found.st_mtime_ns


def test_a_new_cluster_shows_owners_modes_and_times(instance, origin):
    root = instance.start(writable(origin)).mount
    (root / "home").mkdir(0o755)
    for name in ("written", "touched"):
        (root / "home" / name).write_bytes(b"x")
    (root / "link").symlink_to("home")
    flush(instance)
    os.utime(root / "home/touched", ns=(0, -1_500_000_000))
    os.utime(root / "home", ns=(0, 1_234_567_890_123_456_789))
    for name in ("home", "link"):
        os.lchown(root / name, 1001, 1002)
    before = {name: attributes_of(root / name) for name in ("home", "home/written", "home/touched", "link")}
    root = as_new_cluster(instance, writable(origin))
    assert {name: attributes_of(root / name) for name in before} == before


def without_metadata(document):
    return document.replace("write: {", "write: {readPosixMetadata: false, ")


@pytest.mark.parametrize("reads", [True, False])
def test_the_head_request_for_each_file_can_be_turned_off(instance, origin, reads):
    names, directories = [f"file-{i:02}" for i in range(40)], [f"dir-{i}" for i in range(8)]
    for name in names + [f"{directory}/file" for directory in directories]:
        origin.put(name, b"data")
    root = instance.start(writable(origin) if reads else without_metadata(writable(origin))).mount
    assert len(os.listdir(root)) == len(directories) + len(names)  # or each lookup asks whether the name exists

    def heads():
        return instance.metric("larder_dataset_store_requests_total", kind="head")
    assert (root / directories[0]).is_dir()
    before = heads()
    assert all((root / name).is_dir() for name in directories)  # these lookups also ask ahead, for the names after them
    for name in names:
        assert (root / name).stat().st_size == 4 and (root / name).read_bytes() == b"data"
    assert heads() - before == len(directories) - 1 + (len(names) if reads else 0)


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
@pytest.mark.long
def test_metadata_that_is_not_read_is_not_lost(instance, origin, mode):
    document = writable(origin, mode)
    root = instance.start(document).mount
    for name in ("untouched", "edited", "renamed", "changed"):
        (root / name).write_bytes(b"old")
        (root / name).chmod(0o640)
        os.chown(root / name, 12, 34)
        os.utime(root / name, (0, 1000))
    for name in ("link", "moved-link", "overwritten-link"):
        (root / name).symlink_to("edited")

    root = as_new_cluster(instance, without_metadata(document))
    assert {attributes_of(path)[:3] for path in root.iterdir()} == {(stat.S_IFREG | 0o666, 0, 0)}
    assert (root / "link").read_text() == "edited"
    with pytest.raises(OSError, match="not supported"):
        (root / "link").chmod(0o600)
    (root / "edited").write_bytes(b"new")
    (root / "overwritten-link").write_bytes(b"data")
    (root / "renamed").rename(root / "renamed-2")
    (root / "moved-link").rename(root / "moved-link-2")
    (root / "changed").chmod(0o755)
    (root / "new-link").symlink_to("changed")
    flush(instance)
    assert (root / "new-link").is_symlink() and (root / "changed").stat().st_mode == stat.S_IFREG | 0o755

    instance.down()
    root = instance.start(document).mount  # the same cluster, with the field removed
    assert (root / "link").is_symlink() and attributes_of(root / "untouched")[:3] == (stat.S_IFREG | 0o640, 12, 34)
    (root / "moved-link-2").rename(root / "moved-link-3")

    root = as_new_cluster(instance, document)
    assert [os.readlink(root / name) for name in ("link", "moved-link-3", "new-link")] == ["edited", "edited", "changed"]
    assert not (root / "overwritten-link").is_symlink() and (root / "overwritten-link").read_bytes() == b"data"
    assert attributes_of(root / "renamed-2") == (stat.S_IFREG | 0o640, 12, 34, 1000 * 10**9)
    assert attributes_of(root / "edited")[:3] == (stat.S_IFREG | 0o640, 12, 34) and (root / "edited").stat().st_mtime > 1000
    assert attributes_of(root / "changed") == (stat.S_IFREG | 0o755, 12, 34, 1000 * 10**9)


def test_directories_without_markers_sort_as_their_contents_do(instance, origin):
    for step in (500, 1500):
        origin.put(f"checkpoint-{step}/rank-0/model", b"x")
        os.utime(origin.root / f"bucket/checkpoint-{step}/rank-0/model", (0, 1_700_000_000 + step))
    root = instance.start(writable(origin)).mount
    assert [(root / f"checkpoint-{step}").stat().st_mtime for step in (500, 1500)] == [1_700_000_500, 1_700_001_500]


def test_a_failed_or_slow_request_yields_no_mode_or_type(instance, origin):
    root = instance.start(writable(origin)).mount
    (root / "private").touch(0o600)
    (root / "latest").symlink_to("private")
    root = as_new_cluster(instance, writable(origin))
    assert sorted(os.listdir(root)) == ["latest", "private"]
    origin.fault(match="HEAD bucket/private", status=400)
    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        (root / "private").stat()
    origin.heal()
    origin.fault(match="HEAD bucket/latest", delay_ms=2500, times=1)
    assert (root / "latest").is_symlink() and stat.S_IMODE((root / "private").stat().st_mode) == 0o600


@pytest.mark.heavy
def test_removed_names_in_a_versioned_bucket_of_minio(instance, folder):
    keys = "store-key", "store-secret"
    with real_stores.minio(folder, keys) as endpoint:
        s3 = boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=keys[0], aws_secret_access_key=keys[1])
        s3.create_bucket(Bucket="bucket")
        s3.put_bucket_policy(Bucket="bucket", Policy=json.dumps({"Version": "2012-10-17", "Statement": [
            {"Effect": "Allow", "Principal": "*", "Action": "s3:*", "Resource": ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/*"]}]}))
        s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        document = s3_dataset(endpoint) + "  write: {}\n"
        root = instance.start(document).mount
        for name in ("old", "new"):
            (root / name).mkdir()
            (root / name / "model").write_bytes(b"x")
        shutil.rmtree(root / "old")
        assert os.listdir(as_new_cluster(instance, document)) == ["new"]
        (root / "new/model").unlink()
        with pytest.raises(PermissionError):
            (root / "new/model").mkdir()
        assert os.listdir(root / "new") == []

        (root / "new/hidden/empty").mkdir(parents=True)
        for name in ("kept", "deleted"):
            (root / "new/hidden" / name).write_bytes(b"y")
        flush(instance)
        s3.put_object(Bucket="bucket", Key="new/hidden", Body=b"x")
        for key in "new/hidden", "new/hidden/deleted":
            s3.delete_object(Bucket="bucket", Key=key)
        instance.kill_worker()
        instance.cli("sync", "data", check=0)
        assert sorted(os.listdir(root / "new/hidden")) == ["empty", "kept"] and (root / "new/hidden/kept").read_bytes() == b"y"

        as_new_cluster(instance, s3_dataset(endpoint) + "  write: {mode: WriteBack, replicas: 1}\n")
        with pytest.raises(OSError, match=os.strerror(errno.EIO)):
            os.listdir(root / "new/hidden")
        assert (root / "new/hidden/kept").read_bytes() == b"y"
        (root / "new/model").mkdir()
        (root / "new/model/f").write_bytes(b"z")
        assert "name of a deleted object" in instance.cli("flush", "data", check=1).stderr
        (root / "new/model").rename(root / "new/other")
        wait_for("the rename", lambda: instance.cli("pending", check=0).stdout.startswith("no pending"))
        assert os.listdir(as_new_cluster(instance, document) / "new/other") == ["f"]


def test_known_rights_outlast_a_sync_while_the_store_is_down(instance, origin):
    root = instance.start(writable(origin)).mount
    (root / "dir").mkdir(0o750)
    flush(instance)
    instance.cli("sync", "data", check=0)
    origin.fault(match="HEAD bucket/dir/", status=503)
    assert stat.S_IMODE((root / "dir").stat().st_mode) == 0o750
    origin.heal()


@pytest.mark.long
def test_a_sync_after_a_short_outage_shows_what_the_store_has(instance, origin):
    origin.put("old", b"1")
    root = instance.start(writable(origin)).mount
    assert os.listdir(root) == ["old"]
    instance.cli("sync", "data", check=0)
    origin.fault(match="list-type", status=503)
    assert os.listdir(root) == ["old"]
    origin.heal()
    origin.put("late", b"2")
    instance.cli("sync", "data", check=0)
    assert (root / "late").read_bytes() == b"2"


@pytest.mark.parametrize("were_known", [False, True])
def test_a_refused_request_for_rights_fails_the_lookup(instance, origin, were_known):
    paths = [instance.mount / f"dir/{i:02}" for i in range(20)]
    for path in paths:
        origin.request("PUT", f"/bucket/dir/{path.name}", b"x", {"x-amz-meta-mode": str(0o100640)})
    root = instance.start(writable(origin, extra="  freshness: {listings: 1h, attributes: 1h}\n")).mount
    if were_known:
        assert all(path.is_file() for path in paths)
        instance.cli("sync", "data", check=0)
    assert len(os.listdir(root / "dir")) == len(paths)

    def heads():
        return instance.metric("larder_dataset_store_requests_total", kind="head")
    origin.fault(match="HEAD bucket/dir/", status=403)

    def cost_of_failed_lookups(some):
        before = heads()
        for path in some:
            with pytest.raises(PermissionError):
                path.stat()
        return heads() - before
    cost_of_failed_lookups(paths[:1])  # until then, lookups also ask for the names after theirs
    # If the kernel still has a name, it drops it after the failed revalidation and looks it up once more.
    assert cost_of_failed_lookups(paths[1:]) <= (2 if were_known else 1) * (len(paths) - 1)
    assert cost_of_failed_lookups(paths) == len(paths)
    origin.heal()
    assert {path.stat().st_mode for path in paths} == {0o100640}


def test_staged_files_stay_within_reach_when_the_store_refuses_their_directory(instance, origin):
    root = instance.start(writable(origin, extra="  freshness: {listings: 1h, attributes: 1h}\n")).mount
    (root / "dir").mkdir(0o750)
    flush(instance)
    origin.fault(match="PUT bucket/dir/", status=403)
    (root / "dir/staged").write_bytes(b"staged")
    instance.cli("sync", "data", check=0)
    origin.fault(match="HEAD bucket/dir/", status=403)
    assert (root / "dir/staged").read_bytes() == b"staged" and (root / "dir").stat().st_mode == 0o40750
    origin.heal()


def test_a_staged_edit_stays_within_reach_when_the_store_refuses_its_object(instance, origin):
    root = instance.start(writable(origin, extra="  freshness: {listings: 1h, attributes: 1h}\n")).mount
    (root / "file").write_bytes(b"stored")
    (root / "file").chmod(0o640)
    flush(instance)
    origin.fault(match="PUT bucket/file", status=403)
    with open(root / "file", "ab", buffering=0) as f:
        instance.cli("sync", "data", check=0)
        origin.fault(match="HEAD bucket/file", status=403)
        f.write(b" and staged")
    assert (root / "file").read_bytes() == b"stored and staged" and (root / "file").stat().st_mode == 0o100640
    origin.heal()


def test_the_rename_of_a_directory_waits_for_its_expired_rights(instance, origin):
    root = instance.start(writable(origin)).mount
    (root / "top/dir").mkdir(0o750, parents=True)
    flush(instance)
    instance.cli("sync", "data", check=0)
    origin.fault(match="HEAD bucket/top/dir/", delay_ms=4000, times=1)
    (root / "top").rename(root / "moved")
    assert stat.S_IMODE((root / "moved/dir").stat().st_mode) == 0o750


def test_a_conflict_copy_and_a_killed_rewrite_keep_a_private_mode(instance, origin):
    document = writable(origin, atomic_files="killed")
    root = instance.start(document).mount
    for name in "contested", "killed":
        (root / name).write_bytes(b"old")
    (root / "contested").chmod(0o600)
    flush(instance)
    with open(root / "contested", "wb") as f:
        origin.request("PUT", "/bucket/contested", b"theirs", {"x-amz-meta-mode": str(0o100644)})
        f.write(b"secret")
    program = "import os; os.chmod('killed', 0o600); f = open('killed', 'wb', 0); os.kill(os.getpid(), 9)"
    subprocess.run([sys.executable, "-Sc", program], cwd=root, check=False)
    copy, = wait_for("the conflict copy", lambda: list((origin.root / "bucket").glob(".contested.conflict-*")))
    wait_for("the old content", lambda: (root / "killed").read_bytes() == b"old")
    (root / copy.name).rename(root / "copy")
    instance.cli("pending", "data:/killed", "--discard", check=0)  # the notice of the kill
    root = as_new_cluster(instance, document)
    assert [stat.S_IMODE((root / name).stat().st_mode) for name in ("copy", "killed")] == [0o600, 0o600]


def directory_dataset(instance, source=""):
    store = instance.folder / "store"
    store.mkdir(exist_ok=True)
    store.chmod(0o777)
    return store, file_dataset(f"{store}{source}", extra="  write: {mode: WriteBack, replicas: 1}\n")


def can(uid, command, path):
    return subprocess.run(["sh", "-c", command, path], user=uid, group=uid, extra_groups=[], capture_output=True,
                          check=False).returncode == 0


def test_a_new_cluster_keeps_the_files_of_a_directory_private(instance):
    store, document = directory_dataset(instance)
    root = instance.start(document).mount
    assert can(1001, 'cd $0; echo a > later; umask 077; echo a > secret; mkdir home; echo a > home/file', root)
    flush(instance)
    assert can(1001, "chmod 600 $0", root / "later")
    os.setxattr(root / "later", "user.a", b"1")
    root = as_new_cluster(instance, document)
    assert stat.S_IMODE((store / "later").stat().st_mode) == 0o600 and os.getxattr(root / "later", "user.a") == b"1"
    for name in "secret", "later", "home/file":
        assert not can(1002, "cat $0", root / name) and not can(1002, "echo b > $0", root / name), name
        assert can(1001, "cat $0 && echo b >> $0", root / name), name
    flush(instance)
    assert (store / "home/file").read_bytes() == b"a\nb\n"


def test_a_link_that_would_not_be_stored_is_refused(instance):
    root = instance.start(directory_dataset(instance, ", symlinks: Skip")[1]).mount
    with pytest.raises(PermissionError):
        (root / "link").symlink_to("target")
