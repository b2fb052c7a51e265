"""DATASET@WHEN, the changes of a directory, and a bucket that is mounted as it was.

S3 is MinIO. Cloud Storage is fake-gcs-server and a stand-in. Azurite has no versions, so Azure is only a stand-in."""
import contextlib
import datetime
import email.utils
import json
import re
import shutil
import sqlite3
import subprocess
import time

import pytest
from test_contract import start_store
from test_undelete import bucket, minio, now  # noqa: F401 - fixtures

import fake_clouds
from cloud_servers import send
from fake_store import FakeStore, etag
from harness import wait_for
from snapshots import dataset, document, s3, secret, snapshot
from writable import files_of, flush


def out(instance, *words):
    return instance.cli(*words, check=0).stdout


def test_every_command_that_reads_takes_a_snapshot(origin, instance):
    root = instance.start(document(origin)).mount
    (root / "run").mkdir()
    for name in "same", "edited", "removed":
        (root / "run" / name).write_bytes(b"monday")
    snapshot(instance, "create", "data:/run", "monday")
    (root / "run/edited").write_bytes(b"friday")
    (root / "run/removed").unlink()
    (root / "run/added").write_bytes(b"")
    assert out(instance, "ls", "data@monday:/run").split() == ["edited", "removed", "same"]
    assert out(instance, "cat", "data@snapshot=monday:/run/edited") == "monday"
    assert "removed" in out(instance, "stat", "data@monday:/run/removed")
    assert "18 B" in out(instance, "du", "data@monday:/run")
    for words in ("data@monday:/run", "data"), ("data", "monday"):
        assert sorted(line.split()[:2] for line in out(instance, "diff", *words).splitlines()) == [
            ["+", "run/added"], ["-", "run/removed"], ["~", "run/edited"]]
    instance.cli("cp", "-r", "data@monday:/run", "data:/back", check=0)
    assert files_of(root / "back") == dict.fromkeys(["same", "edited", "removed"], b"monday")
    for words, message in [(("ls", "data@tuesday"), "tuesday"), (("ls", "data@"), "must follow"), (("ls", "data@a/b"), "is not a"),
                           (("cat", "data@monday:/run/added"), "added"), (("ls", "data@1s ago"), "has no versions"),
                           (("cp", "data:/run/same", "data@monday:/x"), "take @WHEN"), (("evict", "data@monday"), "take @WHEN")]:
        done = instance.cli(*words)
        assert done.returncode in (1, 2) and message in done.stderr and not done.stdout, (words, done.stderr)


def test_a_version_or_a_tag_is_read_and_copied(origin, instance):
    origin.put("kept", b"1")
    instance.start(dataset(sources=[s3(origin.endpoint)]) + dataset("work", write={"mode": "Scratch"}))
    instance.cli("tag", "data", "first", check=0)
    origin.put("added", b"2")
    instance.cli("sync", "data", check=0)
    for when in "1", "first", "tag=first":
        assert out(instance, "ls", f"data@{when}").split() == ["kept"]
    assert out(instance, "ls", "data@latest").split() == ["added", "kept"]
    assert out(instance, "diff", "data@first").split()[:2] == ["+", "added"]
    instance.cli("load", "data@first", check=0)
    instance.cli("cp", "-r", "data@first:/", "work:/old", check=0)
    assert files_of(instance.mount / "work/old") == {"kept": b"1"}
    assert instance.cli("ls", "data@9").returncode == 1


def time_before_accident(instance, path, quiet_second):
    """On a slow machine, the accident after @quiet_second can take several lines of larder versions."""
    start = time.strftime("%Y-%m-%dT%H:%M:%S", time.gmtime(quiet_second - 1))
    return min(at for at in re.findall(r"--at (\S+)", out(instance, "versions", path)) if at > start)


def rows(path):
    with contextlib.closing(sqlite3.connect(path)) as db:
        return db.execute("select count(*) from t").fetchone()[0], db.execute("pragma integrity_check").fetchone()[0]


def git(directory, *words):
    return subprocess.run(["git", "-C", directory, "-c", "user.name=a", "-c", "user.email=a@example.com", *words], check=True,
                          capture_output=True, text=True).stdout


@pytest.mark.heavy
def test_a_project_returns_from_accidents_whose_times_nobody_knows(bucket, instance):  # noqa: F811
    project = instance.start(bucket.document()).mount / "project"
    (project / "run/step-1").mkdir(parents=True)
    (project / "run/step-1/weights").write_bytes(b"weights")
    with contextlib.closing(sqlite3.connect(project / "rows.db")) as db, db:
        db.execute("create table t as with recursive n(i) as (select 1 union select i + 1 from n where i < 1000) select i from n")
    git(project, "init", "--template=")
    git(project, "add", "run")
    git(project, "commit", "-m", "first")
    git(project, "gc")  # leaves .git/refs without a file
    flush(instance)
    original, head = files_of(project), git(project, "rev-parse", "HEAD")

    def last_accident():
        return time_before_accident(instance, "data:/project", gap)

    gap = int(time.time()) + 2  # changes in adjacent seconds count as one accident
    wait_for("a second without changes", lambda: time.time() > gap)
    (project / "rows.db").write_bytes(b"overwritten")
    flush(instance)
    then = last_accident()
    assert out(instance, "diff", f"data@{then}:/project").split()[:2] == ["~", "project/rows.db"]
    refused = instance.cli("undelete", "data:/project", "--at", then, check=1).stderr
    instance.cli(*refused.splitlines()[-1].split()[1:], check=0)
    assert rows(project.with_name("project-restored") / "rows.db") == (1000, "ok")

    gap = int(time.time()) + 2
    wait_for("a second without changes", lambda: time.time() > gap)
    shutil.rmtree(project)
    flush(instance)
    assert out(instance, "cat", f"data@{last_accident()}:/project/rows.db") == "overwritten"
    assert out(instance, "cat", f"data@{then}:/project/run/step-1/weights") == "weights"
    instance.cli("undelete", "data:/project", "--at", then, check=0)
    assert files_of(project) == original and rows(project / "rows.db") == (1000, "ok")
    git(project, "fsck", "--strict")
    assert git(project, "rev-parse", "HEAD") == head


@pytest.mark.heavy
def test_a_bucket_is_mounted_as_it_was(bucket, instance, monkeypatch):  # noqa: F811
    original = {f"d{i % 3}/{i}": b"%d" % i for i in range(30)}
    for name, content in original.items():
        bucket.put(name, content)
    bucket.s3.put_object(Bucket=bucket.name, Key="data/private", Body=b"1", Metadata={"mode": "33152", "uid": "1234", "gid": "1"})
    then = now()
    for i, name in enumerate(original):
        bucket.put(name, b"newer") if i % 2 else bucket.delete(name)
    bucket.put("later", b"1")
    source = s3(bucket.store.url, bucket.name, "data/", "keys")

    def spec(at, **more):
        return secret("keys", bucket.store.secret) + dataset(sources=[{**source, "at": at}], **more)

    for text, message in [(spec("2100-01-01T00:00:00Z"), "future"), (spec("1h ago"), "a time like"),
                          (spec("2001-01-01T00:00:00Z"), "nothing"), (spec(then, write={"mode": "WriteBack"}), "read-only")]:
        done = instance.try_up(text)
        assert done.returncode and message in done.stderr, done.stderr
    for name, value in {**bucket.store.secret, "AWS_ENDPOINT_URL_S3": bucket.store.url}.items():
        monkeypatch.setenv(name, value)
    done = instance.daemon(f"s3://{bucket.name}/data@{then}")
    assert done.returncode == 0 and then[:10].replace("-", "") in done.stdout, done.stderr
    assert files_of(instance.mount) == {**original, "private": b"1"}
    assert (instance.mount / "private").stat().st_mode & 0o077 == 0
    assert "later changes" not in instance.cli("status", check=0).stdout


@pytest.mark.heavy
def test_no_other_content_is_shown_for_a_time(bucket, instance):  # noqa: F811
    bucket.put("kept", b"kept")
    bucket.put("model", b"last year")
    bucket.s3.put_bucket_versioning(Bucket=bucket.name, VersioningConfiguration={"Status": "Suspended"})
    bucket.put("model", b"this morning")
    then = now()
    bucket.delete("model")
    instance.start(bucket.document())
    assert out(instance, "cat", f"data@{then}:/kept") == "kept"
    for words in ("cat", f"data@{then}:/model"), ("undelete", "data:/model", "--at", then):
        assert "suspended" in instance.cli(*words, check=1).stderr
    bucket.s3.put_bucket_lifecycle_configuration(Bucket=bucket.name, LifecycleConfiguration={"Rules": [
        {"ID": "old", "Status": "Enabled", "Filter": {"Prefix": "data/"}, "NoncurrentVersionExpiration": {"NoncurrentDays": 7}}]})
    assert "7 days" in instance.cli("ls", "data@8d ago", check=1).stderr


@pytest.mark.parametrize(("padding", "sizes"), [(0, [1000, 5000, 5000]), (2000, [1000, 5000, *[1000] * 6])])
def test_minio_is_asked_for_large_pages_of_versions_unless_they_are_too_large(instance, padding, sizes):
    def minio_like(r):
        if "versions" not in r.query:
            return "versioning" in r.query and r.reply(200, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        asked.append(int(r.query["max-keys"]))
        first = int(r.query.get("key-marker", -1)) + 1
        end = min(first + asked[-1], 7000)
        versions = "".join(f"<Version><Key>{i:04}</Key><VersionId>v</VersionId><IsLatest>true</IsLatest><Size>1</Size><ETag>e</ETag>"
                           f"<LastModified>2020-01-01T00:00:00Z</LastModified>{' ' * padding}</Version>" for i in range(first, end))
        more = f"<IsTruncated>true</IsTruncated><NextKeyMarker>{end - 1:04}</NextKeyMarker>" if end < 7000 else ""
        return r.reply(200, f"<ListVersionsResult>{more}{versions}</ListVersionsResult>")

    asked = []
    with FakeStore({}, lambda r: ("lifecycle" in r.query and r.error(404, "NoSuchLifecycleConfiguration")) or minio_like(r)) as store:
        store.server_header = "MinIO"
        instance.start(dataset(sources=[s3(store.url)], sync={"mode": "OnDemand"}))
        assert out(instance, "ls", "data@1s ago").split() == [f"{i:04}" for i in range(7000)] and asked == sizes


HOUR = 3600
START = time.time() - 10 * HOUR
# Name, content, the hour of its writing, and that of its end.
HISTORY = [("a/deleted", b"deleted", 1, 5), ("a/kept", b"kept", 1, None), ("a/later", b"later", 4, None),
           ("a/model", b"first", 1, 2), ("a/model", b"second", 2, 4), ("a/model", b"third", 4, None)]


def stamp(hour):
    return datetime.datetime.fromtimestamp(int(START) + hour * HOUR, datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.0000000Z")


def one_page(r, token):
    """Two versions, so that those of one name span pages."""
    found, first = [v for v in HISTORY if v[0].startswith(r.query.get("prefix", ""))], int(r.query.get(token, 0))
    return found[first:first + 2], str(first + 2) if found[first + 2:] else ""


def gcs_versions(r):
    def resource(name, content, start, end):
        return {"name": name, "size": str(len(content)), "generation": str(start), "metageneration": "1", "timeCreated": stamp(start),
                "updated": stamp(start), **({"timeDeleted": stamp(end)} if end else {})}

    path = fake_clouds.path_of(r)
    if path == "/storage/v1/b/bucket":
        return fake_clouds.answer(r, {"versioning": {"enabled": True}, "lifecycle": {"rule": [
            {"action": {"type": "Delete"}, "condition": {"daysSinceNoncurrentTime": 7}}]}})
    if "versions" in r.query:
        found, token = one_page(r, "pageToken")
        return fake_clouds.answer(r, {"kind": "storage#objects", "items": [resource(*v) for v in found], "nextPageToken": token})
    for v in HISTORY:
        if path.endswith(f"/o/{v[0]}") and r.query.get("generation") == str(v[2]):
            return r.file(v[1], x_goog_generation=v[2]) if path.startswith("/download") else fake_clouds.answer(r, resource(*v))
    return fake_clouds.gcs(r)


def azure_versions(r):
    if "versions" in r.query.get("include", ""):
        found, token = one_page(r, "marker")
        blobs = "".join(f"<Blob><Name>{name}</Name><VersionId>{stamp(start)}</VersionId>"
                        f"{'' if end else '<IsCurrentVersion>true</IsCurrentVersion>'}<Properties><Etag>{etag(content)[1:-1]}</Etag>"
                        f"<Content-Length>{len(content)}</Content-Length></Properties></Blob>" for name, content, start, end in found)
        return r.reply(200, f"<EnumerationResults><Blobs>{blobs}</Blobs><NextMarker>{token}</NextMarker></EnumerationResults>")
    for name, content, start, _ in HISTORY:
        if (r.key, r.query.get("versionid")) == (name, stamp(start)):
            return r.file(content, x_ms_version_id=stamp(start))
    return fake_clouds.azure(r)


@pytest.mark.parametrize(("kind", "hook"), [("gcs", gcs_versions), ("azure", azure_versions)])
def test_generations_and_blob_versions_work_as_versions_of_s3(instance, kind, hook):
    then, expected = stamp(3), {"deleted": b"deleted", "kept": b"kept", "model": b"second"}
    with FakeStore({name: content for name, content, _, end in HISTORY if not end}, hook) as store:
        source = {**fake_clouds.source(kind, store.url), "anonymous": True}
        root = instance.start(dataset(sources=[source]) + dataset("then", sources=[{**source, "at": then}]) +
                              dataset("work", write={"mode": "Scratch"})).mount
        assert out(instance, "cat", f"data@{then}:/a/model") == "second"
        assert len(instance.json("versions", "data:/a/model")["versions"]) == 3
        undelete = "undelete", "data:/a", "--at", then, "--to", "work:/a"
        if kind == "gcs":
            instance.cli(*undelete, check=0)
            assert files_of(root / "then/a") == expected
            assert out(instance, "ls", f"data@{stamp(6)}:/a").split() == ["kept", "later", "model"]
            assert "7 days" in instance.cli("ls", "data@8d ago", check=1).stderr
        else:  # nothing tells whether "deleted" was still there
            for words in undelete, ("cp", "-r", f"data@{then}:/a", "work:/a"):
                assert "add --merge" in instance.cli(*words, check=1).stderr and not files_of(root / "work")
            assert [(root / "then/a" / name).read_bytes() for name in ("kept", "model")] == [b"kept", b"second"]
            with pytest.raises(OSError, match="Input/output|Stale"):
                (root / "then/a/deleted").read_bytes()
            instance.cli("undelete", "data:/a/deleted", "--at", then, "--to", "work:/named", check=0)
            assert "may have been gone" in instance.cli(*undelete, "--merge", check=0).stderr
        assert files_of(root / "work/a") == expected
        assert json.loads(out(instance, "versions", "data:/a", "-o", "json"))["bursts"]


def test_a_bucket_that_may_have_no_versions_gives_its_past_only_by_force(instance):
    def unversioned(r):
        if fake_clouds.path_of(r) in ("/storage/v1/b/bucket", "/storage/v1/b/bucket/storageLayout"):
            return fake_clouds.answer(r, {}, 403)
        if "versions" in r.query:
            kept = {"name": "a/kept", "size": "4", "generation": "1", "timeCreated": stamp(1)}
            return fake_clouds.answer(r, {"kind": "storage#objects", "items": [kept] * "a/kept".startswith(r.query["prefix"])})
        return gcs_versions(r)

    then = stamp(3)
    with FakeStore({"a/kept": b"kept"}, unversioned) as store:
        source = {**fake_clouds.source("gcs", store.url), "anonymous": True}
        assert "allowIncomplete" in instance.try_up(dataset(sources=[{**source, "at": then}])).stderr
        root = instance.start(dataset(sources=[source]) + dataset("work", write={"mode": "Scratch"}) +
                              dataset("then", sources=[{**source, "at": then, "allowIncomplete": True}])).mount
        for words in [("undelete", "data:/a", "--at", then, "--to", "work:/a"), ("versions", "data:/a"), ("diff", f"data@{then}:/a"),
                      ("ls", f"data@{then}:/a"), ("cp", "-r", f"data@{then}:/a", "work:/b")]:
            refusal = instance.cli(*words, check=1).stderr
            assert "storage.buckets.get; --force" in refusal and "gcloud storage restore gs://bucket/a " in refusal
            assert "without a trace" in instance.cli(*words, "--force", check=0).stderr
        instance.cli("du", f"data@{then}:/a", "--force", check=0)
        assert "cannot tell" in instance.cli("cat", f"data@{then}:/a/deleted", check=1).stderr
        assert out(instance, "cat", f"data@{then}:/a/kept") == "kept"
        assert files_of(root / "work/a") == files_of(root / "then/a") == {"kept": b"kept"}


def test_a_mount_of_the_past_of_azure_shows_no_later_bytes(instance):
    """A write to an append blob makes no version, and a blob from before versioning gets an id only when it is replaced."""
    def blob(name, content, version, hour, kind="BlockBlob", is_current=True):
        modified = email.utils.formatdate(START + hour * HOUR, usegmt=True)
        return name, content, version, (
            f"<Blob><Name>{name}</Name><VersionId>{version}</VersionId><IsCurrentVersion>{json.dumps(is_current)}</IsCurrentVersion>"
            f"<Properties><Etag>{etag(content)[1:-1]}</Etag><Content-Length>{len(content)}</Content-Length><BlobType>{kind}</BlobType>"
            f"<Last-Modified>{modified}</Last-Modified></Properties><Metadata/></Blob>")

    def respond(r):
        if "versions" in r.query.get("include", ""):
            return r.reply(200, f"<EnumerationResults><Blobs>{''.join(one[3] for one in blobs)}</Blobs></EnumerationResults>")
        found = [content for name, content, version, _ in blobs if (name, version) == (r.key, r.query.get("versionid"))]
        if "versionid" in r.query:
            return r.file(found[0], x_ms_version_id=r.query["versionid"]) if found else r.error(404, "BlobNotFound")
        return fake_clouds.azure(r)

    def content_of(name):
        with contextlib.suppress(OSError):
            return (root / name).read_bytes()

    blobs = [blob("log", b"early late", stamp(2), 4, "AppendBlob"), blob("old", b"old", "", 1)]
    with FakeStore({"log": b"early late", "old": b"old"}, respond) as store:
        root = instance.start(dataset(sources=[{**fake_clouds.source("azure", store.url), "anonymous": True, "at": stamp(3)}])).mount
        blobs[1:] = [blob("old", b"old", stamp(1), 1, is_current=False), blob("old", b"new", stamp(9), 9)]
        store.objects["old"] = b"new"
        assert wait_for("another listing", lambda: content_of("old")) == b"old"
        assert content_of("log") is None


@pytest.mark.heavy
def test_files_return_from_the_generations_of_an_emulator(instance):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "fake-gcs-server")
        send("POST", f"{store.url}/storage/v1/b", b'{"name": "versioned", "versioning": {"enabled": true}}')

        def put(name, content):
            send("POST", f"{store.url}/upload/storage/v1/b/versioned/o?uploadType=media&name={name}", content)

        put("a/model", b"first")
        put("a/gone", b"gone")
        then = now()
        put("a/model", b"second")
        send("DELETE", f"{store.url}/storage/v1/b/versioned/o/a%2Fgone", b"")
        source = {"gcs": {"bucket": "versioned", "endpoint": store.url}, "anonymous": True}
        root = instance.start(dataset(sources=[source], write={"mode": "WriteBack"}) +
                              dataset("then", sources=[{**source, "at": then}])).mount
        instance.cli("undelete", "data:/a", "--at", then, "--to", "data:/b", check=0)
        assert files_of(root / "data/b") == files_of(root / "then/a") == {"model": b"first", "gone": b"gone"}


# docs/quick-start.md
@pytest.mark.heavy
def test_the_time_before_a_deletion_is_not_that_of_a_file_that_a_shell_had_yet_to_fill(bucket, instance):  # noqa: F811
    root = instance.start(bucket.document("WriteThrough")).mount
    subprocess.run(["bash", "-ec", "mkdir exp; echo 'step 1' > exp/log.txt; : > exp/done; sleep 0.01; rm -r exp"], cwd=root, check=True)
    [(deleted, replaced, then)] = re.findall(r"(\d+) +(\d+) +--at (\S+)", out(instance, "versions", "data:/exp"))
    assert (deleted, replaced) == ("2", "0")
    instance.cli("undelete", "data:/exp", "--at", then, check=0)
    assert files_of(root / "exp") == {"log.txt": b"step 1\n", "done": b""}


def test_a_path_takes_a_when_unless_a_file_has_that_name(origin, instance):
    root = instance.start(document(origin)).mount
    (root / "run").mkdir()
    (root / "run/a").write_bytes(b"monday")
    snapshot(instance, "create", "data:/", "monday")
    (root / "run/a").unlink()
    (root / "icon@monday").write_bytes(b"icon")
    assert out(instance, "cat", f"{root}/run/a@monday") == "monday" and out(instance, "cat", root / "icon@monday") == "icon"
    assert out(instance, "ls", f"{root}@monday") == "run/\n" and out(instance, "diff", f"{root}/run@monday") == "- run/a\n"
    assert out(instance, "snapshot", "restore", "data@monday:/run", "--dry-run").startswith("+ /run/a\nwould restore 1 file")
    for n, words in enumerate([("data@monday", "--to"), ("data", "@monday"), (f"{root}@monday",), ("data", "monday", "--to")]):
        snapshot(instance, "restore", *words, f"data:/back-{n}")
        assert files_of(root / f"back-{n}") == {"run/a": b"monday"}
    instance.cli("cp", f"{root}/run/a@monday", root / "new@monday", check=0)
    assert (root / "new@monday").read_bytes() == b"monday"
    assert "--merge" in snapshot(instance, "restore", "data@monday", check=1).stderr
