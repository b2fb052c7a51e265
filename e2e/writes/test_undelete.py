"""larder undelete, the versions of a file, and snapshots by version ids, on a versioned bucket of MinIO."""
import contextlib
import datetime
import itertools
import json
import os
import shutil
import time

import pytest
from test_contract import start_store

from harness import wait_for
from snapshots import LARGE, dataset, describe, listed, make_tree, policy, s3, secret
from writable import flush, restart_empty

pytestmark = pytest.mark.heavy
BUCKET_NUMBERS = itertools.count()


class Bucket:
    def __init__(self, store):
        self.store, self.s3, self.name = store, store.call, f"bucket-{next(BUCKET_NUMBERS)}"
        self.s3.create_bucket(Bucket=self.name)

    def keep_versions(self):
        self.s3.put_bucket_versioning(Bucket=self.name, VersioningConfiguration={"Status": "Enabled"})
        return self

    def document(self, mode="WriteBack", **more):
        return secret("keys", self.store.secret) + dataset(
            sources=[s3(self.store.url, self.name, "data/", "keys")], **({"write": {"mode": mode}} if mode else {}),
            snapshots=[policy(s3(self.store.url, self.name, "backups/", "keys"), method="Versions")], **more)

    def put(self, path, data):
        return self.s3.put_object(Bucket=self.name, Key=f"data/{path}", Body=data).get("VersionId")

    def get(self, path):
        return self.s3.get_object(Bucket=self.name, Key=f"data/{path}")["Body"].read()

    def delete(self, path, **version):
        self.s3.delete_object(Bucket=self.name, Key=f"data/{path}", **version)

    def versions(self, prefix="data/"):
        return {(v["Key"], v["VersionId"]) for v in self.s3.list_object_versions(Bucket=self.name, Prefix=prefix).get("Versions", [])}

    def forget_directories(self, path=""):
        """Leaves the bucket as if another client had removed the directories below @path."""
        for key, version in self.versions(f"data/{path}"):
            if "/.larder-upload-marker-" in key:
                self.s3.delete_object(Bucket=self.name, Key=key, VersionId=version)


@pytest.fixture(scope="module")
def minio():
    with contextlib.ExitStack() as stack:
        yield start_store(stack, "minio")


@pytest.fixture
def bucket(minio):
    return Bucket(minio).keep_versions()


# docs/semantics.md#larder-does-not-overwrite-what-others-wrote
def test_the_conflict_copy_of_an_append_gets_its_beginning_from_an_earlier_version(bucket, instance):
    old = b"a line\n" * 400000
    bucket.put("table", old)
    root = instance.start(bucket.document()).mount
    with open(root / "table", "ab") as f:
        f.write(b"mine\n")
        bucket.put("table", b"theirs")
    instance.cli("flush", "data", check=1)
    (copy,) = root.glob(".table.conflict-*")
    assert copy.read_bytes() == bucket.get(copy.name) == old + b"mine\n" and bucket.get("table") == b"theirs"


def now():
    """A time that differs from those of all earlier and later versions, which have milliseconds."""
    start = time.time()
    wait_for("the clock to advance", lambda: time.time() > start + 0.01)
    return datetime.datetime.fromtimestamp(start + 0.005, datetime.UTC).isoformat()


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_a_removed_tree_returns_beside_the_objects_of_another_writer(bucket, instance, mode):
    root = instance.start(bucket.document(mode)).mount
    make_tree(root / "a", is_scratch=False)
    (root / "a/gone-before").write_bytes(b"1")
    (root / "a-beside").write_bytes(b"1")
    flush(instance)
    (root / "a/gone-before").unlink()
    flush(instance)
    original, then = describe(root / "a", is_exact=False), now()
    (root / "a/made-later").write_bytes(b"1")
    flush(instance)
    shutil.rmtree(root / "a")
    (root / "a-beside").unlink()
    flush(instance)
    bucket.put("a/theirs", b"theirs")
    before = bucket.versions()
    assert not [key for key, _ in before if key.endswith("/")]  # MinIO keeps no versions of directory markers

    done = instance.cli("undelete", root / "a", "--at", then, "--merge", check=0)
    assert done.stderr.startswith("restoring 7 files, 3.0 MiB; the store copies")
    flush(instance)
    assert bucket.versions() > before
    root = restart_empty(instance, bucket.document(mode))
    assert describe(root / "a", is_exact=False) == {**original, "theirs": (0o100000, b"theirs")} and not (root / "a-beside").exists()
    key = (root / "a/private/key").stat()
    assert (key.st_mode & 0o777, key.st_uid) == (0o600, 1234)
    before = bucket.versions()
    assert "/a/theirs exists, and is not among" in instance.cli("undelete", "data:/a", "--at", then, check=1).stderr
    instance.cli("undelete", "data:/a", "--at", then, "--merge", check=0)
    flush(instance)
    assert bucket.versions() == before


@pytest.mark.parametrize("removed", ["a", "a/3"])
def test_an_undelete_right_after_the_accident_waits_for_its_deletions(bucket, instance, removed):
    root = instance.start(bucket.document()).mount
    for i in range(40):
        (root / f"a/{i % 7}/{i % 3}").mkdir(0o750, parents=True, exist_ok=True)
        (root / f"a/{i % 7}/{i % 3}/{i}").write_bytes(b"%d" % i)
    flush(instance)
    original, then = describe(root / "a", is_exact=False), now()
    shutil.rmtree(root / removed)
    instance.cli("undelete", "data:/a", "--at", then, check=0)
    flush(instance)
    assert "BEFORE THAT" in instance.cli("versions", root, check=0).stdout
    assert describe(restart_empty(instance, bucket.document()) / "a", is_exact=False) == original


@pytest.mark.parametrize(("owners", "owner"), [((1234, 1234), 1234), ((1234, 0), 1234)])
@pytest.mark.parametrize("path", ["private", "private/sub"])
def test_a_directory_whose_mode_is_lost_returns_private(bucket, instance, path, owners, owner):
    root = instance.start(bucket.document()).mount
    (root / "private/sub").mkdir(parents=True)
    (root / "private").chmod(0o700)
    for i, uid in enumerate(owners):
        (root / f"private/sub/{i}").write_bytes(b"secret")
        os.chown(root / f"private/sub/{i}", uid, uid)
    flush(instance)
    then = now()
    shutil.rmtree(root / "private")
    flush(instance)
    bucket.forget_directories()
    assert "Only the owners of their files may enter 2 of" in instance.cli("undelete", f"data:/{path}", "--at", then, check=0).stderr
    assert "Only the owners" not in instance.cli("undelete", f"data:/{path}", "--at", then, check=0).stderr
    flush(instance)
    root = restart_empty(instance, bucket.document())
    for directory in root / "private", root / "private/sub":
        assert (directory.stat().st_mode & 0o777, directory.stat().st_uid) == (0o700, owner)


@pytest.mark.parametrize(("words", "spec"), [((), {}), (("--to", "data:/back"), {}), ((), {"access": {"uid": 65532}})])
def test_a_directory_whose_mode_is_lost_admits_the_owners_of_its_files(bucket, instance, words, spec):
    bucket.put("top/foreign/file", b"1")
    root = instance.start(bucket.document(**spec)).mount
    for uid in 1234, 5678:
        (root / f"top/homes/{uid}").mkdir(parents=True)
        (root / f"top/homes/{uid}/file").write_bytes(b"1")
        os.chown(root / f"top/homes/{uid}/file", uid, uid)
    flush(instance)
    then, default = now(), (root / "top/foreign").stat().st_mode
    shutil.rmtree(root / "top")
    flush(instance)
    bucket.forget_directories()
    instance.cli("undelete", "data:/top", "--at", then, *words, check=0)
    top = root / ("back" if words else "top")
    assert (top / "foreign").stat().st_mode == default
    for found in top.stat(), (top / "homes").stat():
        assert found.st_mode & 0o777 == 0o770 and {found.st_uid, found.st_gid} == {1234, 5678}
    for uid in 1234, 5678:
        found = (top / f"homes/{uid}").stat()
        assert (found.st_mode & 0o777, found.st_uid) == (0o700, uid)


def test_extended_attributes_return_and_a_copy_has_none(bucket, instance):
    def attributes(top):
        return [{key: os.getxattr(path, key) for key in os.listxattr(path)} for path in (top, top / "file")]

    root = instance.start(bucket.document()).mount
    (root / "a").mkdir()
    (root / "a/file").write_bytes(b"1")
    os.setxattr(root / "a", "user.d", b"\0&")
    os.setxattr(root / "a/file", "user.f", b"v")
    flush(instance)
    original, then = attributes(root / "a"), now()
    instance.cli("cp", "-r", "data:/a", "data:/copy", check=0)
    shutil.rmtree(root / "a")
    flush(instance)
    instance.cli("undelete", "data:/a", "--at", then, check=0)
    flush(instance)
    assert (attributes(root / "a"), attributes(root / "copy")) == (original, [{}, {}])
    root = restart_empty(instance, bucket.document())
    assert os.listdir(root / "a") == ["file"]  # a listing that has the modes does not have these
    assert (attributes(root / "a"), attributes(root / "copy")) == (original, [{}, {}])


@pytest.mark.parametrize(("mode", "lists_metadata"), [("WriteBack", True), ("WriteThrough", True), ("WriteBack", False)])
def test_directories_return_as_they_were_at_that_time(bucket, instance, mode, lists_metadata):
    def modes(top):
        return {str(path.relative_to(top)): path.stat().st_mode & 0o777 for path in top.rglob("*")}

    if not lists_metadata:  # this name makes MinIO's XML malformed
        bucket.s3.put_object(Bucket=bucket.name, Key="data/a/odd", Metadata={"x&y": "1"})
        bucket.s3.delete_object(Bucket=bucket.name, Key="data/a/odd")
    root = instance.start(bucket.document(mode)).mount
    for name in "empty", "changed", "used", "full/.git", "gone-before":
        (root / "a" / name).mkdir(0o750, parents=True)
    (root / "a/full/.git/file").touch()
    os.utime(root / "a/empty", (10**9, 10**9))
    flush(instance)
    (root / "a/gone-before").rmdir()
    flush(instance)
    original, then = modes(root / "a"), now()
    (root / "a/changed").chmod(0o777)
    (root / "a/made-later").mkdir()
    (root / "a/used/file").touch()
    flush(instance)
    (root / "a/used/file").unlink()
    flush(instance)
    root = restart_empty(instance, bucket.document(mode))
    shutil.rmtree(root / "a")
    flush(instance)
    assert not bucket.s3.list_objects_v2(Bucket=bucket.name)["KeyCount"]
    earlier = dataset("then", sources=[{**s3(bucket.store.url, bucket.name, "data/", "keys"), "at": then}])
    root = restart_empty(instance, bucket.document(mode) + earlier)
    assert not os.listdir(root / "data")
    assert instance.cli("ls", "-l", f"data@{then}:/a", check=0).stdout.count("drwxr-x---") == 3
    assert "note" not in instance.cli("undelete", "data:/a", "--at", then, check=0).stderr
    assert modes(root / "data/a") == modes(root / "then/a") == original
    assert (root / "data/a/empty").stat().st_mtime == 10**9
    assert "warning" not in instance.output()


def test_the_time_of_a_removal_follows_a_job_that_renames_all_the_time(bucket, instance):
    job = instance.start(bucket.document("WriteThrough")).mount / "job"
    job.mkdir()
    for i in range(20):
        (job / "temporary").write_text(str(i))
        (job / "temporary").rename(job / "status")
        (job / f"result-{i}").write_text(str(i))
    written = {path.name: path.read_text() for path in job.iterdir()}
    now()
    shutil.rmtree(job)
    flush(instance)
    newest = instance.cli("versions", "data:/job", check=0).stdout.split("--at ")[1].split()[0]
    instance.cli("undelete", "data:/job", "--at", newest, check=0)
    assert {path.name: path.read_text() for path in job.iterdir()} == written


def test_a_deletion_that_is_not_uploaded_yet_is_undone(bucket, instance):
    bucket.put("a/model", LARGE)
    root, then = instance.start(bucket.document()).mount, now()
    shutil.rmtree(root / "a")
    instance.cli("undelete", "data:/a", "--at", then, check=0)
    flush(instance)
    assert bucket.get("a/model") == (root / "a/model").read_bytes() == LARGE


def test_versions_takes_a_deleted_relative_path_and_counts_only_lost_content(bucket, instance):
    for name, content in ("exp/d/touched", b"same"), ("exp/d/touched", b"same"), ("exp/d/edited", b"one"), ("exp/d/edited", b"two"):
        bucket.put(name, content)
    root = instance.start(bucket.document()).mount
    shutil.rmtree(root / "exp/d")
    flush(instance)
    bursts = json.loads(instance.cli("versions", "exp/d", "-o", "json", check=0, cwd=root).stdout)["bursts"]
    assert [sum(int(burst.get(kind, 0)) for burst in bursts) for kind in ("deleted", "replaced")] == [2, 1]


def test_versions_gives_the_time_before_a_removal_that_has_paused(bucket, instance):
    for name in "ab":
        bucket.put(f"job/{name}", b"1")
    root = instance.start(bucket.document()).mount
    for name in "ab":
        second = int(time.time()) + 3
        wait_for("a pause", lambda until=second: time.time() > until)
        (root / "job" / name).unlink()
        flush(instance)
    _, line = instance.cli("versions", "data:/job", check=0).stdout.splitlines()
    instance.cli("undelete", "data:/job", "--at", line.split()[-2], check=0)
    assert sorted(path.name for path in (root / "job").iterdir()) == ["a", "b"]


def test_the_time_of_a_removal_precedes_the_next_run(bucket, instance):
    for i in range(3):
        bucket.put(f"table/monday-{i}", b"1")
    table = instance.start(bucket.document()).mount / "table"
    now()
    for path in table.iterdir():
        path.unlink()
    for i in range(3):
        (table / f"tuesday-{i}").write_bytes(b"2")
    flush(instance)
    then = instance.cli("versions", "data:/table", check=0).stdout.split("--at ")[-1].split()[0]
    assert instance.cli("ls", f"data@{then}:/table", check=0).stdout.split() == [f"monday-{i}" for i in range(3)]


def test_a_diff_says_that_a_read_only_dataset_may_be_behind_its_bucket(bucket, instance):
    bucket.put("a", b"1")
    instance.start(bucket.document(mode=None))
    assert "last sync" in instance.cli("diff", f"data@{now()}", check=0).stderr


def test_an_overwritten_file_returns_only_under_another_name(bucket, instance):
    ids = [bucket.put("model", content) for content in (b"first", b"the second") if now()]
    bucket.put("model-beside", b"1")
    root = instance.start(bucket.document()).mount
    _, newer, older = instance.cli("versions", root / "model", check=0).stdout.splitlines()
    assert newer.endswith(f"{ids[1]}  latest") and older.endswith(ids[0])
    assert "larder: /model exists and differs" in instance.cli("undelete", "data:/model", "--at", older[:23], check=1).stderr
    instance.cli("undelete", "data:/model", "--at", older[:23], "--to", "data:/old", check=0)
    assert ((root / "model").read_bytes(), (root / "old").read_bytes()) == (b"the second", b"first")


def test_a_file_that_was_overwritten_with_the_same_size_is_not_reported_as_restored(bucket, instance):
    bucket.put("model", b"first")
    then = now()
    bucket.put("model", b"other")
    instance.start(bucket.document())
    assert "exists and differs" in instance.cli("undelete", "data:/model", "--at", then, check=1).stderr


def test_the_files_of_a_read_only_dataset_return_into_another(bucket, instance):
    bucket.put("a/model", LARGE)
    then = now()
    bucket.delete("a/model")
    root = instance.start(bucket.document(None) + dataset("work", write={"mode": "Scratch"})).mount
    assert [v["deleted"] for v in instance.json("versions", "data:/a/model")["versions"]] == [True, False]
    instance.cli("undelete", "data:/a", "--at", then, "--to", "work:/b", check=0)
    assert (root / "work/b/model").read_bytes() == LARGE
    assert "1 already there" in instance.cli("undelete", "data:/a", "--at", then, "--to", "work:/b", check=0).stdout
    times = (root / "work/b/model").stat()
    (root / "work/b/model").write_bytes(LARGE[::-1])
    os.utime(root / "work/b/model", ns=(times.st_atime_ns, times.st_mtime_ns))
    assert "exists and differs" in instance.cli("undelete", "data:/a", "--at", then, "--to", "work:/b", check=1).stderr


def test_a_checkpoint_that_was_incomplete_then_is_skipped(bucket, instance):
    paths = ["run/step-1/weights", "run/.larder-incomplete-step-2", "run/step-2/half", "new/.larder-incomplete-a", "new/a/half"]
    for path in paths:
        bucket.put(path, b"1")
    then = now()
    for path in paths:
        bucket.delete(path)
    root = instance.start(bucket.document()).mount
    assert "had not ended" in instance.cli("undelete", "data:/run/step-2", "--at", then, check=1).stderr
    assert "choose another time" in instance.cli("undelete", "data:/new", "--at", then, check=1).stderr
    assert "%" not in instance.cli("undelete", "data:/run", "--at", then, "--dry-run", check=0).stderr
    assert "skipped 1 checkpoint" in instance.cli("undelete", "data:/run", "--at", then, check=0).stderr
    assert list(describe(root / "run")) == ["step-1", "step-1/weights"]


@pytest.mark.parametrize("asked", ["run", "run/site", "run/site/pages"])
def test_the_time_before_a_replaced_directory_precedes_its_marker(bucket, instance, asked):
    marker = "run/.larder-incomplete-site"
    for path, content in ("run/site/pages/a", b"old"), (marker, b""), ("run/site/pages/a", b"new"):
        during = now()
        bucket.put(path, content)
    bucket.delete(marker)
    instance.start(bucket.document())
    printed = instance.cli("versions", f"data:/{asked}", check=0).stdout.split("--at ")[1].split()[0]
    assert instance.cli("cat", f"data@{printed}:/run/site/pages/a", check=0).stdout == "old"
    refusal = instance.cli("undelete", "data:/run/site/pages", "--at", during, "--to", "data:/back", check=1).stderr
    instance.cli("undelete", "data:/run/site/pages", "--at", refusal.split("such as ")[1].split(",")[0], "--to", "data:/back", check=0)
    assert (instance.mount / "back/a").read_bytes() == b"old"


def test_mistakes_are_named(minio, bucket, instance):
    plain = Bucket(minio)
    plain.put("file", b"1")
    bucket.put("file", b"1")
    root = instance.start(bucket.document() + plain.document().split("---\n")[1].replace('"data"', '"plain"') + "---\n" +
                          dataset("work", write={"mode": "Scratch"})).mount
    for words, message in [(("data:/file",), "needs a time"), (("data:/file", "--at", "soon"), "is not a time"),
                           (("data:/file", "--at", "2100-01-01 00:00"), "in the future"),
                           (("data:/file", "--at", "2001-01-01 00:00"), "had nothing at /file"),
                           (("plain:/file", "--at", "1s ago"), "keeps no versions"), (("work:/", "--at", "1s ago"), "not in an S3 bucket")]:
        done = instance.cli("undelete", *words)
        assert done.returncode in (1, 2) and message in done.stderr, (words, done.stderr)
    assert "keeps no versions" in instance.cli("snapshot", "create", "plain", "first", check=1).stderr
    assert not list((root / "work").iterdir())
    [report] = instance.json("doctor", "data")
    assert ["larder undelete can" in step["detail"] for step in report["steps"] if step["step"] == "undo"] == [True]


def test_a_snapshot_by_versions_copies_only_what_has_none(minio, instance):
    bucket = Bucket(minio)
    bucket.put("a/before-versioning", b"old")
    bucket.keep_versions()
    version = bucket.put("a/model", LARGE)
    bucket.s3.put_bucket_lifecycle_configuration(Bucket=bucket.name, LifecycleConfiguration={"Rules": [
        {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "data/"}, "NoncurrentVersionExpiration": {"NoncurrentDays": 30}}]})
    root = instance.start(bucket.document()).mount
    with open(root / "a/log", "wb", buffering=0) as log:
        log.write(b"so far")
        os.fsync(log.fileno())
        original = describe(root / "a", is_exact=False)
        done = json.loads(instance.cli("snapshot", "create", "data:/a", "first", "-o", "json", check=0).stdout)
    assert int(done["copy"]["versions"]) == 1 and done["snapshots"][0]["expiry_days"] == 30
    assert int(done["snapshots"][0]["copied_bytes"]) == len(b"old" b"so far")
    (root / "a/model").write_bytes(b"newer")
    flush(instance)
    instance.cli("snapshot", "restore", "data", "first", "data:/b", check=0)
    assert describe(root / "b", is_exact=False) == original
    flush(instance)

    root = restart_empty(instance, bucket.document() + dataset("first", sources=[
        {**s3(minio.url, bucket.name, "", "keys"), "snapshot": "backups/first"}]))
    assert describe(root / "first", is_exact=False) == original
    instance.cli("snapshot", "verify", "data", "first", check=0)
    bucket.delete("a/model", VersionId=version)
    for words in ("verify", "data", "first"), ("restore", "data", "first", "data:/c"):
        assert version in instance.cli("snapshot", *words, check=3).stderr
    assert not (root / "data/c/model").exists()
    flush(instance)
    before = bucket.versions()
    instance.cli("snapshot", "delete", "data", "first", check=0)
    assert bucket.versions() == before and not listed(instance)


def test_a_time_follows_a_path_or_a_url(bucket, instance):
    bucket.put("run/a", b"1")
    then = now()
    bucket.delete("run/a")
    root = instance.start(bucket.document()).mount
    assert instance.cli("cat", f"s3://{bucket.name}/data/run/a@{then}", check=0).stdout == "1"
    instance.cli("undelete", f"{root}/run@{then}", check=0)
    instance.cli("undelete", f"data@{then}:/run", "--to", "data:/again", check=0)
    assert (root / "run/a").read_bytes() == (root / "again/a").read_bytes() == b"1"


def test_a_read_only_dataset_shows_the_deletions_of_its_whole_bucket(bucket, instance):
    for path in "gone", "kept":
        bucket.put(path, b"1")
    bucket.delete("gone")
    instance.start(secret("keys", bucket.store.secret) + dataset(sources=[s3(bucket.store.url, bucket.name, "data/", "keys")]))
    assert [int(one["deleted"]) for one in instance.json("versions", "data:/")["bursts"]] == [1]
    assert "latest" in instance.cli("versions", "data", check=0).stdout
