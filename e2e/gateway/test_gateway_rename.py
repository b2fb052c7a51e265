"""RenameObject, as boto3 sends it."""
import concurrent.futures
import contextlib
import datetime
import json
import os
import signal
import threading

import botocore.exceptions
import pytest

from harness import s3_dataset, wait_for
from test_gateway import client, error_of, get, serve
from test_gateway_nodes import GatewayCluster
from test_gateway_writes import keys_of, put
from writable import SCRATCH, files_of, flush, writable

MODES = ["WriteThrough", "WriteBack"]
LIMITED_KEY = "AWS_ACCESS_KEY_ID=limited\nAWS_SECRET_ACCESS_KEY=limited-secret\nLARDER_DATASETS=default/data/d/:rw\n"
PAST, FUTURE = (datetime.datetime(year, 1, 1, tzinfo=datetime.UTC) for year in (2001, 2101))


def rename(s3, source, target, bucket="data", **more):
    """Returns the error code, or None."""
    return error_of(s3.rename_object, Bucket=bucket, Key=target, RenameSource=source, **more)


def as_file_system(endpoint):
    s3 = client(endpoint)
    s3.meta.events.register("before-sign.s3.RenameObject",
                            lambda request, **_: request.headers.add_header("x-larder-rename-mode", "filesystem"))
    return s3


@pytest.mark.parametrize("mode", MODES)
def test_files_and_directories_move_for_all_clients_and_in_the_store(origin, instance, mode):
    origin.put("old/stored", b"stored")
    origin.put("old/deep/stored", b"deep")
    s3 = serve(instance, writable(origin, mode))
    etag = put(s3, "in/a b+<&>é", b"file", Metadata={"kept": "yes"})
    assert rename(s3, "data/in/a%20b%2B%3C%26%3E%C3%A9", "out/new/b") is None
    head = s3.head_object(Bucket="data", Key="out/new/b")
    assert (head["ETag"], head["Metadata"]["kept"]) == (etag, "yes")
    put(s3, "old/staged", b"staged")
    assert rename(s3, "old", "moved") == "NoSuchKey"
    assert rename(s3, "old/", "moved/here/") is None
    origin.put("unseen", b"theirs")
    assert rename(s3, "/data/out/new/b", "unseen") is None
    expected = {"moved/here/deep/stored": b"deep", "moved/here/staged": b"staged", "moved/here/stored": b"stored", "unseen": b"file"}
    assert keys_of(s3) == sorted(expected) and files_of(instance.mount) == expected
    if mode == "WriteBack":
        flush(instance)
    assert files_of(origin.root / "bucket") == expected

    assert rename(as_file_system(instance.endpoint), "moved/here", "there", DestinationIfNoneMatch="*") is None
    assert keys_of(s3, Prefix="moved") == ["moved/"] and get(s3, "there/stored") == b"stored"


def test_a_key_may_begin_with_the_name_of_its_bucket(origin, instance):
    s3 = serve(instance, writable(origin, "WriteThrough"))
    for key in "index", "data/index", "data/only", "data/dir/file":
        put(s3, key, key.encode())
    assert rename(s3, "data/index", "wrong") == "InvalidArgument"
    assert [rename(s3, "data/only", "a", ClientToken="once") for _ in range(2)] == [None, None]
    assert rename(s3, "data/dir/", "b/") is None
    assert rename(s3, "/data/index", "c") is None
    assert rename(s3, "/data/index", "wrong") == "NoSuchKey"
    assert rename(s3, "data/index", "d") is None
    assert files_of(origin.root / "bucket") == {"a": b"data/only", "b/file": b"data/dir/file", "c": b"index", "d": b"data/index"}


def test_bad_requests_change_nothing(origin, instance):
    s3 = serve(instance, writable(origin))
    for key in ("f", "d/f", "full/f"):
        put(s3, key, key.encode())
    for source, target, more, code in [
            ("missing", "new/g", {}, "NoSuchKey"), ("f/", "g/", {}, "NoSuchKey"), ("f", "g/", {}, "InvalidArgument"),
            ("", "g", {}, "InvalidArgument"), ("f%zz", "g", {}, "InvalidArgument"), ("f?versionId=1", "g", {}, "InvalidArgument"),
            ("d/../f", "g", {}, "InvalidArgument"), ("f", "a//b", {}, "InvalidArgument"), ("f", "g/" * 600 + "g", {}, "KeyTooLongError"),
            ("f", "d", {}, "ExistingObjectIsDirectory"), ("d/f", "f/g", {}, "ObjectParentIsFile"), ("d/", "d/e/", {}, "InvalidArgument"),
            ("d/", "full/", {}, "DirectoryNotEmpty"), ("d/", "full/", {"DestinationIfNoneMatch": "*"}, "PreconditionFailed"),
            ("d/", "e/", {"SourceIfMatch": "x"}, "InvalidRequest"), ("f", "g", {"ClientToken": "x" * 65}, "InvalidArgument"),
            ("f", "g", {"ClientToken": "a b"}, "InvalidArgument")]:
        assert rename(s3, source, target, **more) == code, (source, target, more)
    assert rename(s3, "f", "f") is None
    assert keys_of(s3) == ["d/f", "f", "full/f"]


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.long
def test_conditions_are_the_stores(origin, instance, mode):
    s3, bucket = serve(instance, writable(origin, mode)), origin.root / "bucket"
    source, target = put(s3, "source", b"source"), put(s3, "target", b"target")
    for failing in ({"SourceIfMatch": target}, {"SourceIfNoneMatch": source}, {"SourceIfModifiedSince": FUTURE},
                    {"SourceIfUnmodifiedSince": PAST}, {"DestinationIfMatch": source}, {"DestinationIfNoneMatch": "*"},
                    {"DestinationIfModifiedSince": FUTURE}, {"DestinationIfUnmodifiedSince": PAST}):
        assert rename(s3, "source", "target", **failing) == "PreconditionFailed", failing
    assert rename(s3, "source", "absent", DestinationIfMatch=target) == "PreconditionFailed"
    origin.put("commit", b"theirs")
    assert rename(s3, "source", "commit", DestinationIfNoneMatch="*") == "PreconditionFailed"
    all_hold = {"SourceIfMatch": source, "SourceIfModifiedSince": PAST, "DestinationIfMatch": target,
                "DestinationIfUnmodifiedSince": FUTURE, "ClientToken": "conditional"}
    for _ in range(2):
        assert rename(s3, "source", "target", **all_hold) is None
        assert files_of(bucket) == {"target": b"source", "commit": b"theirs"}

    # Another writer takes the key after the gateway has looked at it.
    origin.fault(match="PUT bucket/raced", status=503, code="SlowDown")
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        racing = pool.submit(rename, s3, "target", "raced", DestinationIfNoneMatch="*", ClientToken="race")
        wait_for("the rename to be recorded", lambda: racing.done() or "raced" in keys_of(s3))
        (bucket / "raced").write_bytes(b"theirs")
        origin.heal()
        assert racing.result() == "PreconditionFailed"
    assert rename(s3, "target", "raced", DestinationIfNoneMatch="*", ClientToken="race") == "PreconditionFailed"
    flush(instance)
    assert files_of(bucket) == files_of(instance.mount) == {"target": b"source", "commit": b"theirs", "raced": b"theirs"}


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("is_cached", [False, True])
@pytest.mark.long
def test_a_source_that_is_replaced_during_the_rename_is_never_a_false_success(origin, instance, mode, is_cached):
    """A small file that the node has is uploaded instead of copied, so its rename may still succeed."""
    if not is_cached:
        origin.put("a", b"ours")
    s3, bucket = serve(instance, writable(origin, mode)), origin.root / "bucket"
    etag = put(s3, "a", b"ours") if is_cached else s3.head_object(Bucket="data", Key="a")["ETag"]
    origin.fault(match="PUT bucket/b", status=503, code="SlowDown")
    with concurrent.futures.ThreadPoolExecutor(2) as pool:
        attempts = [pool.submit(rename, s3, "a", "b", SourceIfMatch=etag, ClientToken="one")]
        wait_for("the rename to be recorded", lambda: attempts[0].done() or "b" in keys_of(s3))
        attempts.append(pool.submit(rename, s3, "a", "b", SourceIfMatch=etag, ClientToken="one"))
        origin.put("a", b"somebody else's")
        origin.heal()
        results = [attempt.result() for attempt in attempts]
    if is_cached and results == [None, None]:
        assert files_of(bucket) == {"a": b"somebody else's", "b": b"ours"}
        return
    assert "PreconditionFailed" in results and None not in results
    assert rename(s3, "a", "b", SourceIfMatch=etag, ClientToken="one") == "PreconditionFailed"
    assert files_of(bucket) == {"a": b"somebody else's"}


def test_half_a_rewrite_and_a_second_name_are_refused(origin, instance):
    s3 = serve(instance, writable(origin))
    put(s3, "a", b"whole")
    with open(instance.mount / "a", "wb", buffering=0) as f:
        f.write(b"half")
        assert rename(s3, "a", "b") == "ConditionalRequestConflict"
    os.link(instance.mount / "a", instance.mount / "link")
    assert rename(s3, "a", "link") == "InvalidArgument"
    assert rename(s3, "a", "b") is None
    assert files_of(instance.mount) == {"b": b"half", "link": b"half"}


def test_a_rename_that_the_store_refuses_is_undone_and_its_token_is_free(origin, instance):
    s3 = serve(instance, writable(origin, "WriteThrough"))
    put(s3, "a", b"data")
    origin.fault(match="PUT bucket/b", status=403, code="AccessDenied")
    for _ in range(2):
        assert rename(s3, "a", "b", ClientToken="one") == "AccessDenied"
        assert keys_of(s3) == ["a"]
    origin.heal()
    assert rename(s3, "a", "b", ClientToken="one") is None
    assert files_of(origin.root / "bucket") == {"b": b"data"}


def test_it_stays_within_one_dataset_and_needs_the_right_to_write_both_keys(origin, instance):
    def dataset(name, prefix):
        source = {"anonymous": True, "s3": {"bucket": "bucket", "prefix": prefix, "endpoint": origin.endpoint}}
        return {"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": name},
                "spec": {"sources": [source], "write": {"mode": "WriteThrough"}, "gateway": {"bucket": "lake", "prefix": prefix}}}
    for key in ("outer/f", "outer/d/f", "inner/f"):
        origin.put(key, b"data")
    inner = dataset("inner", "inner/")
    inner["spec"]["gateway"]["prefix"] = "outer/d/inner/"
    s3 = serve(instance, json.dumps({"kind": "List", "items": [dataset("data", "outer/"), inner]})
               + "\n---\n" + s3_dataset(origin.endpoint, name="frozen"))
    for source, target in (("outer/f", "outer/d/inner/g"), ("outer/d/inner/f", "outer/g"),
                           ("outer/d/", "outer/e/"), ("outer/", "outer/e/")):
        assert rename(s3, source, target, "lake") == "CrossDatasetRename", (source, target)
    assert rename(s3, "outer/f", "outer/g", "frozen") == "AccessDenied"
    assert rename(s3, "lake/outer/f", "outer/g", "lake") is None
    assert sorted(files_of(origin.root / "bucket")) == ["inner/f", "outer/d/f", "outer/g"]

    with instance.keys.open("a") as keys:
        keys.write(LIMITED_KEY)
    limited = client(instance.endpoint, ("limited", "limited-secret"))
    wait_for("the key", lambda: error_of(limited.head_object, Bucket="data", Key="d/f") is None)
    assert rename(limited, "g", "d/g") == rename(limited, "d/f", "h") == "AccessDenied"
    assert rename(limited, "d/f", "d/g") is None


@pytest.mark.long
def test_a_token_holds_on_another_node_and_readers_see_all_or_none_through_kills(folder):
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(2) as pool:
        cluster = GatewayCluster(folder, stack, mode="WriteThrough")
        (victim, other), names, done = cluster.nodes, [f"f{number:02}" for number in range(20)], threading.Event()
        stack.callback(done.set)
        for name in names:
            put(victim.s3, f"t/0/{name}", name.encode())
        put(victim.s3, "a", b"first")
        assert rename(victim.s3, "a", "b", ClientToken="once") is None
        put(victim.s3, "a", b"second")
        assert rename(other.s3, "a", "b", ClientToken="once") is None
        assert rename(other.s3, "a", "c", ClientToken="once") == "IdempotencyParameterMismatch"
        assert (get(other.s3, "a"), get(other.s3, "b")) == (b"second", b"first")

        def watch():
            counts = set()
            while not done.wait(0.01):
                counts |= {other.s3.list_objects_v2(Bucket="data", Prefix=f"t/{number}/", Delimiter="/")["KeyCount"] for number in range(4)}
            return counts

        watching = pool.submit(watch)
        cluster.origin.fault(match="PUT bucket/t/", delay_ms=500)
        for step in range(3):
            arguments = {"source": f"t/{step}/", "target": f"t/{step + 1}/", "ClientToken": f"step-{step}"}
            first = pool.submit(rename, victim.s3, **arguments)
            if step:  # the first kill comes as early as it can
                wait_for("the rename to show", lambda prefix=arguments["target"]: keys_of(other.s3, Prefix=prefix))
            os.kill(victim.worker_pid(), signal.SIGKILL)
            with contextlib.suppress(botocore.exceptions.BotoCoreError):
                first.result()
            assert rename(other.s3, **arguments) is None
            assert sorted(files_of(cluster.bucket / "t")) == [f"{step + 1}/{name}" for name in names]
            wait_for("the gateway to return", lambda: serves(victim.s3))
        done.set()
        assert watching.result() == {0, len(names)}


def serves(s3):
    with contextlib.suppress(botocore.exceptions.BotoCoreError):
        return error_of(s3.head_bucket, Bucket="data") is None
    return False


@pytest.mark.parametrize("kind", ["directory", "scratch"])
def test_datasets_without_an_object_store_rename_too(folder, origin, instance, kind):
    (source := folder / "source").mkdir()
    source.chmod(0o777)
    s3 = serve(instance, writable(origin, "Scratch") if kind == "scratch"
               else SCRATCH + f"  sources: [{{file: {{path: {source}}}}}]\n  write: {{mode: WriteThrough}}\n")
    put(s3, "a/f", b"data")
    assert rename(s3, "a/f", "b/g", DestinationIfNoneMatch="*") is None
    assert rename(s3, "b/", "c/d/") is None
    assert files_of(instance.mount) == {"c/d/g": b"data"}
    assert files_of(source) == ({} if kind == "scratch" else {"c/d/g": b"data"})


@pytest.mark.long
def test_a_directory_too_large_for_one_log_entry_is_renamed_once(origin, instance):
    document = writable(origin)
    (origin.root / "bucket/big").mkdir()
    for number in range(25_100):
        (origin.root / f"bucket/big/{number}").touch()
    s3 = serve(instance, document)
    origin.fault(match="PUT ", status=503, code="SlowDown")  # the copies would only cost time
    for _ in range(2):
        assert rename(s3, "big/", "new/big/", ClientToken="big", DestinationIfNoneMatch="*") is None
    assert os.listdir(instance.mount) == ["new"] and len(os.listdir(instance.mount / "new/big")) == 25_100
