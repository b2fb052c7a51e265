"""What the random trees of test_restore_property.py do not have: unfinished files, keys, lifecycle rules and uploads that are under way."""
import contextlib
import os
import re
import shutil
import signal
import subprocess
import threading
import time

import pytest
from test_snapshots import stalled_restore, write_parts
from test_undelete import Bucket, bucket, minio, now  # noqa: F401 - fixtures

import fake_clouds
from fake_store import etag
from harness import wait_for
from real_stores import MINIO_KMS_KEY, nginx
from relay import Relay
from s3_front import S3Front
from snapshots import LARGE, dataset, document, listed, policy, s3, secret, snapshot
from writable import files_of, flush, restart_empty
from writable_clouds import Blob, DataLake


def test_a_parent_of_another_target_returns_with_its_mode(origin, instance):
    root = instance.start(document(origin)).mount
    (root / "home/open").mkdir(parents=True)
    (root / "home").chmod(0o700)
    (root / "home/open/diary").write_bytes(b"secret")
    snapshot(instance, "create", "data:/home/open", "first")
    shutil.rmtree(root / "home")
    snapshot(instance, "restore", "data", "first", "data:/home/old")
    assert (root / "home").stat().st_mode & 0o777 == 0o700 and files_of(root) == {"home/old/diary": b"secret"}


def test_a_refusal_prints_a_command_that_works_and_a_merge_plans_only_what_is_missing(origin, instance):
    root = instance.start(document(origin)).mount
    write_parts(root / "a", 3)
    original = files_of(root / "a")
    snapshot(instance, "create", "data:/a", "first")
    (root / "a/part-00").unlink()
    (root / "a/part-01").write_bytes(b"newer")
    command = snapshot(instance, "restore", "data", "first", check=1).stderr.splitlines()[-1].split()
    subprocess.run([instance.command_of("ls")[0], *command[1:]], check=True, capture_output=True)
    assert f"--instance={instance.name}" in command and files_of(root / "a-restored") == original
    assert "would restore 1 file, 1000 B" in snapshot(instance, "restore", "data", "first", "--merge", "--dry-run", check=3).stdout


def test_a_copy_says_that_it_waits_for_deletions_and_can_be_interrupted(origin, instance):
    def holds_deletion(request):
        return request.startswith("DELETE /bucket/b/") and not released.wait(120)

    def runs_job():
        return "Node/Run" in instance.cli("status", "--tasks", check=0).stdout

    released = threading.Event()
    with Relay(origin.endpoint) as relay:
        root = instance.start(document(origin, mode="WriteBack").replace(origin.endpoint, relay.url)).mount
        write_parts(root / "a", 1)
        (root / "b").mkdir()
        flush(instance)
        relay.throttles = holds_deletion
        (root / "b").rmdir()
        command = instance.command_of("cp", "-r", "data:/a", "data:/b")
        with subprocess.Popen(["env", "--default-signal=INT", *command], stderr=subprocess.PIPE, text=True) as job:
            assert any("waiting for the store to finish the pending deletions" in line for line in job.stderr) and runs_job()
            job.send_signal(signal.SIGINT)
            assert "interrupted" in job.communicate()[1]
        wait_for("the end of the job", lambda: not runs_job())
        assert not instance.json("status")["datasets"][0]["write"]["last_error"], "the deletion has timed out first"
        released.set()
        flush(instance)
        assert not (root / "b").exists()


def test_a_target_that_is_removed_meanwhile_gets_no_commit_file(origin, instance):
    root = instance.start(document(origin)).mount
    write_parts(root / "a", 3)
    (root / "a/_SUCCESS").touch()
    snapshot(instance, "create", "data:/a", "first")
    with stalled_restore(origin, instance, "first") as job:
        (root / "b/part-00").unlink()
    assert job.returncode and not (root / "b/_SUCCESS").exists()


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_unfinished_files_are_not_taken_for_finished_ones(origin, instance, mode):
    root = instance.start(document(origin, mode)).mount
    write_parts(root / "a", 1)
    original = files_of(root / "a")
    with open(root / "a/_SUCCESS", "wb", buffering=0) as commit, open(root / "a/part-00", "wb", buffering=0) as rewrite:
        commit.write(b"half")
        rewrite.write(b"half")
        instance.cli("cp", "-r", "data:/a", "data:/copy", check=0)
        snapshot(instance, "create", "data:/a", "first")
    snapshot(instance, "restore", "data", "first", "data:/back")
    assert files_of(root / "copy") == files_of(root / "back") == original


def test_the_schedule_of_a_new_cluster_puts_no_empty_snapshot_on_top(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a", 1)
    snapshot(instance, "create", "data", "first")
    restart_empty(instance, document(origin, schedule="1 0 1 1 *"))
    wait_for("the run", lambda: re.search(r"snapshot default/data, (?!running|waiting)", instance.cli("jobs").stdout))
    assert listed(instance) == {"first": True} and instance.metric("larder_snapshot_schedule_failing") == 0


def test_the_help_names_the_operands_of_each_action(instance):
    text = snapshot(instance, "--help").stdout
    for action in "create", "verify", "delete", "restore":
        assert snapshot(instance, action, check=2).stderr.partition("usage: larder snapshot ")[2].strip() + "  " in text


def test_a_copy_that_azure_fails_leaves_no_empty_blob(instance):
    def fail_once(r):
        """Copy Blob makes an empty blob at once, which stays if the copy fails."""
        if not r.headers["x-ms-copy-source"] or failed:
            return store.respond(r)
        failed.append(r.key)
        store.add(r.key, Blob(headers={"x-ms-copy-status": "failed", **{k.lower(): v for k, v in r.headers.items() if "-meta-" in k}}))
        return r.reply(202, etag=etag(b""), x_ms_copy_status="pending")

    with DataLake() as store:
        failed, store.hook = [], fail_once
        store.add("model", Blob(b"weights"))
        instance.start(dataset(sources=[{**fake_clouds.source("azure", store.url), "anonymous": True}], write={"mode": "WriteThrough"}))
        instance.cli("cp", "data:/model", "data:/best", check=1)
        assert failed == ["best"] and "best" not in store.blobs
        instance.cli("cp", "data:/model", "data:/best", check=0)
        assert store.blobs["best"].data == b"weights"


@contextlib.contextmanager
def relayed(instance, bucket, method="Copy"):  # noqa: F811
    """Yields the root of a WriteBack Dataset, and the relay in front of its bucket."""
    with Relay(bucket.store.url) as relay:
        source, destination = (s3(relay.url, bucket.name, prefix, "keys") for prefix in ("data/", "backups/"))
        yield instance.start(secret("keys", bucket.store.secret) + dataset(
            sources=[source], write={"mode": "WriteBack"}, snapshots=[policy(destination, method=method)])).mount, relay


def holds_uploads(bucket):  # noqa: F811
    return lambda request: re.match(rf"(PUT|POST|DELETE) /{bucket.name}(/data/run/|/?\?delete)", request)


@pytest.mark.heavy
def test_changes_that_the_bucket_has_yet_to_see_are_not_overlooked(bucket, instance):  # noqa: F811
    bucket.put("run/best", b"good")
    bucket.put("run/last", b"bad!")
    with relayed(instance, bucket) as (root, relay):
        then, relay.throttles = now(), holds_uploads(bucket)
        (root / "run/last").rename(root / "run/best")
        assert "not in the bucket yet" in instance.cli("versions", "data:/run/", check=0).stderr
        assert "exists and differs" in instance.cli("undelete", "data:/run/best", "--at", then, check=1).stderr
        relay.throttles = None
        flush(instance)
        done = instance.cli("versions", "data:/run/", check=0)
        assert "--at" in done.stdout and not done.stderr


@pytest.mark.heavy
def test_a_snapshot_by_versions_names_no_temporary_object(bucket, instance):  # noqa: F811
    bucket.put("run/a", LARGE[:200_000])
    bucket.put("run/b", LARGE[:200_001])
    with relayed(instance, bucket, "Versions") as (root, relay):
        relay.throttles = holds_uploads(bucket)
        for old, new in "at", "ba", "tb":
            (root / "run" / old).rename(root / "run" / new)
        wait_for("a temporary object", lambda: bucket.versions("data/.larder-moved-"))
        wait_for("its use", lambda: any(holds_uploads(bucket)(request) for request in relay.log))
        snapshot(instance, "create", "data:/run", "first")
        relay.throttles = None
        flush(instance)
        wait_for("its deletion", lambda: not bucket.versions("data/.larder-moved-"))
        snapshot(instance, "restore", "data", "first", "data:/back")
        assert files_of(root / "back") == {"a": LARGE[:200_001], "b": LARGE[:200_000]}


@pytest.mark.heavy
def test_a_key_stays_with_every_copy_and_a_deleted_snapshot_costs_nothing(bucket, instance):  # noqa: F811
    def encryption(prefix):
        [key] = [key for key, _ in bucket.versions(prefix) if key.endswith("/rows")]
        return bucket.s3.head_object(Bucket=bucket.name, Key=key).get("SSEKMSKeyId")

    bucket.s3.put_object(Bucket=bucket.name, Key="data/a/rows", Body=b"1", ServerSideEncryption="aws:kms", SSEKMSKeyId=MINIO_KMS_KEY)
    bucket.put("a/.larder-like", b"2")
    with relayed(instance, bucket) as (root, relay):
        snapshot(instance, "create", "data:/a", "first")
        snapshot(instance, "restore", "data", "first", "data:/restored")
        instance.cli("undelete", "data:/a", "--at", now(), "--to", "data:/undeleted", check=0)
        flush(instance)
        assert [encryption(prefix) for prefix in ("backups/", "data/restored/", "data/undeleted/")] == [f"arn:aws:kms:{MINIO_KMS_KEY}"] * 3
        assert sorted(os.listdir(root / "undeleted")) == [".larder-like", "rows"]
        snapshot(instance, "delete", "data", "first")
        relay.log.clear()
        assert not listed(instance) and not [request for request in relay.log if "first" in request]


@pytest.mark.heavy
def test_a_snapshot_by_versions_plans_its_copies_and_names_the_rule_that_expires_its_index(minio, instance):  # noqa: F811
    late = Bucket(minio)
    late.put("before-versioning", LARGE)
    late.keep_versions().s3.put_bucket_lifecycle_configuration(Bucket=late.name, LifecycleConfiguration={"Rules": [
        {"ID": "all", "Status": "Enabled", "Filter": {"Prefix": ""}, "Expiration": {"Days": 37}}]})
    instance.start(late.document())
    text = snapshot(instance, "create", "data", "first").stderr
    assert "the store copies 1 (3.0 MiB)" in text and "37 days" in text


@pytest.mark.heavy
def test_an_object_that_is_replaced_just_before_its_copy_is_not_saved_as_the_old_one(minio, instance):  # noqa: F811
    plain = Bucket(minio)
    plain.put("model", b"older")

    def replace(request):
        if request.startswith("PUT") and request.endswith("/files/model") and plain.get("model") == b"older":
            plain.put("model", b"the newer")

    with relayed(instance, plain) as (root, relay):
        relay.throttles = replace
        snapshot(instance, "create", "data", "first")
        snapshot(instance, "restore", "data", "first", "data:/back")
        assert files_of(root / "back") == {"model": b"the newer"}
        relay.log.clear()
        flush(instance)
        snapshot(instance, "create", "data", "second")
        assert relay.log.count(f"HEAD /{plain.name}/data/model") == 1


@contextlib.contextmanager
def fronted(instance, bucket, server):  # noqa: F811
    """Yields a proxy that enforces permissions for a WriteThrough Dataset, and calls itself @server."""
    with S3Front(bucket.store.url) as front:
        front.server_header = server
        front.actions |= {"GetLifecycleConfiguration"}

        def respond(r):
            r.key = r.path.partition("?")[0].partition(f"/{bucket.name}/")[2]
            return front.respond(r)

        front.hook = respond
        source, destination = (s3(front.url, bucket.name, prefix, "keys") for prefix in ("data/", "backups/"))
        instance.start(secret("keys", bucket.store.secret) + dataset(
            sources=[source], write={"mode": "WriteThrough"}, snapshots=[policy(destination)]))
        yield front


def copies(then):
    return [("cp", "data:/a/rows", "data:/copy"), ("cp", "-r", "--consistent", "data:/a", "data:/clone"),
            ("snapshot", "create", "data:/a", "first"), ("undelete", "data:/a/rows", "--at", then, "--to", "data:/back")]


TAG_ACTIONS = {f"{verb}Object{version}Tagging" for verb in ("Get", "Put") for version in ("", "Version")}
WITHOUT_TAGS = "refused to read or write the tags of 1 of the files"


@pytest.mark.heavy
def test_tags_that_may_not_be_read_fail_a_copy_but_no_undelete(bucket, instance):  # noqa: F811
    bucket.s3.put_object(Bucket=bucket.name, Key="data/a/rows", Body=b"1", Tagging="class=secret")
    *strict, undelete = copies(now())
    with fronted(instance, bucket, "MinIO") as front:
        front.actions -= TAG_ACTIONS
        for words in strict:
            assert "allow s3:GetObjectTagging" in instance.cli(*words, check=1).stderr
        assert WITHOUT_TAGS in instance.cli(*undelete, check=0).stderr
        assert sorted(os.listdir(instance.mount)) == ["a", "back"] and not listed(instance)
        (instance.mount / "a/rows").rename(instance.mount / "renamed")
        flush(instance)


@pytest.mark.heavy
def test_on_amazon_a_copy_without_permissions_for_tags_says_so_and_is_not_archived(bucket, instance):  # noqa: F811
    def as_amazon(r):
        """It counts no tags for such a caller. The object was restored from Glacier."""
        send = r.reply
        archived = {"x-amz-storage-class": "GLACIER", "x-amz-restore": 'ongoing-request="false"'} if r.key == "data/a/rows" else {}
        r.reply = lambda *args, **headers: send(*args, **{**headers, "x-amz-tagging-count": None, **archived})
        classes.add(r.headers["x-amz-storage-class"])
        takes_tags = r.headers["x-amz-copy-source"] and not r.headers["x-amz-tagging-directive"] and "uploadId" not in r.query
        return takes_tags and r.error(403, "AccessDenied")

    bucket.s3.put_object(Bucket=bucket.name, Key="data/a/rows", Body=b"1", Tagging="class=secret")
    classes = set()
    with fronted(instance, bucket, "AmazonS3") as front:
        front.actions -= TAG_ACTIONS
        front.refuses = as_amazon
        for words in copies(now()):
            assert WITHOUT_TAGS in instance.cli(*words, check=0).stderr, words
        assert classes == {None} and bucket.get("back") == bucket.get("copy") == b"1"


@pytest.mark.heavy
def test_announced_tags_are_asked_for_although_the_store_has_once_not_known_the_request(bucket, instance):  # noqa: F811
    bucket.s3.put_object(Bucket=bucket.name, Key="data/a/rows", Body=b"1", Tagging="class=secret")
    with fronted(instance, bucket, "AmazonS3") as front:
        front.refuses = lambda r: "tagging" in r.query and r.error(501, "NotImplemented")
        for words in copies(now())[:3]:
            assert "has tags that may not be read" in instance.cli(*words, check=1).stderr
        front.refuses = lambda _: False
        instance.cli("cp", "data:/a/rows", "data:/copy", check=0)
    assert bucket.s3.get_object_tagging(Bucket=bucket.name, Key="data/copy")["TagSet"] == [{"Key": "class", "Value": "secret"}]


@pytest.mark.heavy
@pytest.mark.parametrize("is_marker_gone", [False, True])
def test_a_record_of_a_marker_that_was_not_deleted_goes_with_its_directory(bucket, instance, is_marker_gone):  # noqa: F811
    with relayed(instance, bucket) as (root, relay):
        (root / "a").mkdir(0o700)
        flush(instance)
        relay.denied = (f"DELETE /{bucket.name}/data/a/.larder-upload-marker-",)
        (root / "a").chmod(0o750)
        flush(instance)
        relay.denied = ()
        assert bucket.s3.list_objects_v2(Bucket=bucket.name, Prefix="data/a/.larder-")["KeyCount"] == 1
        if is_marker_gone:
            bucket.delete("a/")
        (root / "a").rmdir()
        flush(instance)
        assert not bucket.s3.list_objects_v2(Bucket=bucket.name, Prefix="data/a")["KeyCount"]


@pytest.mark.heavy
@pytest.mark.parametrize("is_behind_nginx", [False, True])
def test_the_first_change_of_a_new_worker_leaves_a_record_of_its_marker(bucket, instance, place, is_behind_nginx):  # noqa: F811
    with nginx(place, bucket.store.url) if is_behind_nginx else contextlib.nullcontext(bucket.store.url) as url:
        root = instance.start(secret("keys", bucket.store.secret) + dataset(
            sources=[s3(url, bucket.name, "data/", "keys")], write={"mode": "WriteThrough"})).mount
        (root / "a/empty").mkdir(0o750, parents=True)
        flush(instance)
        then = now()
        for change in lambda path: path.chmod(0o777), os.rmdir:
            instance.kill_worker()
            change(root / "a/empty")
            flush(instance)
        assert len(bucket.versions("data/a/empty/.larder-")) == 2
        instance.cli("undelete", "data:/a", "--at", then, check=0)
        assert (root / "a/empty").stat().st_mode & 0o777 == 0o750


@pytest.mark.heavy
def test_a_restore_that_has_renewed_its_record_does_not_block_the_deletion(bucket, instance):  # noqa: F811
    def renew(request):
        """As the restore does after a minute."""
        if request.startswith("GET") and "/files/" in request:
            [(key, _)] = bucket.versions("backups/first/restore-")
            renewals.append(bucket.s3.put_object(Bucket=bucket.name, Key=key, Body=b"{}"))

    bucket.put("a/rows", b"1")
    with relayed(instance, bucket) as (_, relay):
        snapshot(instance, "create", "data:/a", "first")
        renewals, relay.throttles = [], renew
        snapshot(instance, "restore", "data", "first", "data:/back")
        snapshot(instance, "delete", "data", "first")
        assert renewals and not listed(instance)


@pytest.mark.heavy
def test_an_interrupted_undelete_advises_its_absolute_time(bucket, instance):  # noqa: F811
    def is_copy(request):
        return request.startswith(f"PUT /{bucket.name}/data/b/rows")

    bucket.put("a/rows", b"1")
    written = time.time()
    wait_for("the version to be older than the time", lambda: time.time() > written + 2)
    with relayed(instance, bucket) as (root, relay):
        relay.throttles = is_copy
        command = instance.command_of("undelete", "data:/a", "--at", "1s ago", "--to", "data:/b")
        # A test run in the background ignores SIGINT, and larder would inherit that.
        with subprocess.Popen(["env", "--default-signal=INT", *command], stderr=subprocess.PIPE, text=True) as job:
            wait_for("the copy", lambda: any(is_copy(request) for request in relay.log))
            job.send_signal(signal.SIGINT)
            [then] = re.findall(r"again with the time (\S+)", job.communicate()[1])
        relay.throttles = None
        bucket.put("a/rows", b"2")
        instance.cli("undelete", "data:/a", "--at", then, "--to", "data:/b", check=0)
        assert files_of(root / "b") == {"rows": b"1"}


@pytest.mark.heavy
def test_a_failed_request_does_not_bring_back_removed_directories(minio, instance):  # noqa: F811
    """MinIO goes on listing them, so each costs a request that finds out whether it has keys."""
    def refuses_that_request(request):
        relay.denied = (request,) if "max-keys=1&" in request + "&" else ()
        return False

    with relayed(instance, Bucket(minio).keep_versions()) as (root, relay):
        (root / "home/a/b").mkdir(parents=True)
        (root / "home/a/b/diary").write_bytes(b"secret")
        (root / "home").chmod(0o700)
        flush(instance)
        snapshot(instance, "create", "data:/home", "first")
        shutil.rmtree(root / "home")
        flush(instance)
        relay.throttles = refuses_that_request
        instance.cli("sync", "data", check=None)
        assert "home" not in instance.cli("ls", "-R", "data:/", check=None).stdout
        assert relay.denied_count
        relay.throttles, relay.denied = None, ()
        snapshot(instance, "restore", "data", "first")
        assert (root / "home").stat().st_mode & 0o777 == 0o700
