"""Modes, owners and open files when the gateway or another writer changes only the metadata of an object, on a real MinIO."""
import os
import time

import pytest

from harness import wait_for
from test_gateway import error_of, get
from test_gateway_buckets import BUCKET, dataset, start, store  # noqa: F401
from writable import flush

pytestmark = pytest.mark.heavy
MODES = ["WriteThrough", "WriteBack"]
PRIVATE = {"mode": str(0o100600), "uid": "1234", "gid": "1235"}


def start_writable(instance, store, mode="WriteBack", spec=None, **write):
    return start(instance, dataset(store, "data", write={"mode": mode, **write}, **(spec or {})))


def replace_metadata(s3, key, metadata, **more):
    return s3.copy_object(Bucket=BUCKET, Key=key, CopySource=f"{BUCKET}/{key}", MetadataDirective="REPLACE", Metadata=metadata, **more)


def metadata_of(s3, key, names=PRIVATE):
    return {name: value for name, value in s3.head_object(Bucket=BUCKET, Key=key)["Metadata"].items() if name in names}


def rights_of(path):
    found = path.stat()
    return {"mode": str(found.st_mode), "uid": str(found.st_uid), "gid": str(found.st_gid)}


def make_private(path):
    path.write_bytes(b"secret")
    os.chown(path, 1234, 1235)
    path.chmod(0o600)


def append(path):
    with open(path, "ab") as file:
        file.write(b"more")


@pytest.mark.parametrize("mode", MODES)
def test_a_copy_onto_itself_keeps_an_open_file(store, instance, mode):
    ours = start_writable(instance, store, mode)
    for state in ("empty", "stored", "uncommitted", "staged", "new", "checksum"):
        path, expected = instance.mount / state, b""
        if state != "new":
            path.write_bytes(expected := b"" if state == "empty" else b"a")
            flush(instance)
        with open(path, "ab", buffering=0) as log:
            if state not in ("empty", "stored"):
                log.write(b"b")
                expected += b"b"
            if state == "staged":
                os.fsync(log.fileno())
            replace_metadata(ours, state, {"v": state}, **({"ChecksumAlgorithm": "SHA256"} if state == "checksum" else {}))
            assert metadata_of(ours, state, ["v"]) == {"v": state}
            log.write(b"c")
            os.fsync(log.fileno())
            assert (os.fstat(log.fileno()).st_nlink, os.fstat(log.fileno()).st_ino) == (1, path.stat().st_ino), state
        flush(instance)
        assert path.read_bytes() == get(store, state, BUCKET) == get(ours, state, BUCKET) == expected + b"c", state
        assert metadata_of(store, state, ["v"]) == {"v": state}


@pytest.mark.parametrize("mode", MODES)
def test_a_copy_onto_itself_obeys_its_conditions(store, instance, mode):
    ours = start_writable(instance, store, mode)
    etag = ours.put_object(Bucket=BUCKET, Key="k", Body=b"1", CacheControl="no-cache")["ETag"]
    for condition in ({"IfMatch": '"other"'}, {"IfNoneMatch": "*"}):
        assert error_of(replace_metadata, s3=ours, key="k", metadata={"v": "1"}, **condition) == "PreconditionFailed"
    assert replace_metadata(ours, "k", {"v": "2"}, IfMatch=etag)["CopyObjectResult"]["ETag"] == etag
    assert metadata_of(store, "k", ["v"]) == {"v": "2"} and "CacheControl" not in store.head_object(Bucket=BUCKET, Key="k")


@pytest.mark.parametrize("mode", MODES)
def test_objects_from_the_gateway_have_the_rights_of_their_metadata(store, instance, mode):
    ours, root = start_writable(instance, store, mode), instance.mount
    for name in ("stored", "staged.tmp"):
        make_private(root / name)
        if name == "stored":
            flush(instance)
        ours.copy_object(Bucket=BUCKET, Key=f"{name}-copy", CopySource=f"{BUCKET}/{name}")
        replace_metadata(ours, name, {"mtime": "1000"})
    ours.put_object(Bucket=BUCKET, Key="put", Body=b"1", Metadata=PRIVATE)
    upload = {"Bucket": BUCKET, "Key": "parts"}
    upload["UploadId"] = ours.create_multipart_upload(**upload, Metadata=PRIVATE)["UploadId"]
    part = {"PartNumber": 1, "ETag": ours.upload_part(**upload, PartNumber=1, Body=b"1")["ETag"]}
    ours.complete_multipart_upload(**upload, MultipartUpload={"Parts": [part]})
    octal = PRIVATE | {"mode": "104600", "mtime": "1000"}
    ours.put_object(Bucket=BUCKET, Key="octal", Body=b"1", Metadata=octal)
    ours.put_object(Bucket=BUCKET, Key="changed", Body=b"1", Metadata=PRIVATE | {"mode": str(0o100644)})
    (root / "changed").chmod(0o600)
    replace_metadata(ours, "changed", ours.head_object(Bucket=BUCKET, Key="changed")["Metadata"])
    names = ["stored", "stored-copy", "staged.tmp", "staged.tmp-copy", "put", "parts", "changed"]
    assert {name: rights_of(root / name) for name in [*names, "octal"]} == dict.fromkeys([*names, "octal"], PRIVATE)
    flush(instance)
    assert {name: metadata_of(store, name) for name in names} == dict.fromkeys(names, PRIVATE)
    assert metadata_of(store, "octal", octal) == octal
    assert metadata_of(store, "stored", ["mtime"]) == metadata_of(store, "staged.tmp", ["mtime"]) == {"mtime": "1000"}


@pytest.mark.parametrize("reads", [True, False])
def test_a_sync_has_rights_read_again_from_the_listing(store, instance, reads):
    def heads():
        return sum(request.startswith("HEAD") and request.endswith("/file") for request in store.relay.log)

    start_writable(instance, store, exclusive=True, readPosixMetadata=reads)
    root = instance.mount
    (root / "dir").mkdir(0o755)
    (root / "file").write_bytes(b"1")
    flush(instance)
    shown, directory = rights_of(root / "file"), PRIVATE | {"mode": str(0o40700)}
    replace_metadata(store, "file", PRIVATE)
    store.put_object(Bucket=BUCKET, Key="dir/", Metadata=directory)
    before = heads()
    instance.cli("sync", "data", check=0)
    assert heads() == before
    for _ in range(2):
        assert (rights_of(root / "file"), rights_of(root / "dir")) == (PRIVATE if reads else shown, directory)
    assert heads() == before  # MinIO lists the metadata
    (root / "file").chmod(0o640)
    instance.cli("sync", "data", check=0)
    assert (root / "file").stat().st_mode == int(metadata_of(store, "file")["mode"]) == 0o100640


def test_a_copy_onto_itself_after_a_sync_keeps_the_rights_in_the_store(store, instance):
    ours = start_writable(instance, store, exclusive=True)
    names, public = ["changed", "looked-up", "dropped"], PRIVATE | {"mode": str(0o100644)}
    for name in names:
        ours.put_object(Bucket=BUCKET, Key=name, Body=b"1", Metadata=PRIVATE if name == "dropped" else public)
    flush(instance)
    for name in names:
        replace_metadata(store, name, {"v": "1"} if name == "dropped" else PRIVATE)
    instance.cli("sync", "data", check=0)
    assert rights_of(instance.mount / "looked-up") == PRIVATE
    for name in names:
        replace_metadata(ours, name, {"v": "2"})
    flush(instance)
    for name in names:
        assert metadata_of(store, name, [*PRIVATE, "v"]) == PRIVATE | {"v": "2"}, name
        assert rights_of(instance.mount / name) == PRIVATE, name


def test_a_listing_that_shows_a_rewrite_has_rights_read_again(store, instance):
    start_writable(instance, store, spec={"freshness": {"listings": "1s"}})
    (instance.mount / "file").write_bytes(b"1")
    flush(instance)
    time.sleep(3)  # the store's times have whole seconds, and may be rounded up
    replace_metadata(store, "file", PRIVATE)
    wait_for("the new rights", lambda: os.listdir(instance.mount) and rights_of(instance.mount / "file") == PRIVATE)


@pytest.mark.parametrize("mode", MODES)
def test_an_edit_keeps_the_rights_of_the_object_unless_they_were_changed_here(store, instance, mode):
    ours, root = start_writable(instance, store, mode, exclusive=True), instance.mount
    ours.put_object(Bucket=BUCKET, Key="put", Body=b"1", Metadata={"mode": str(0o100644), "v": "1"})
    for name in ("edited", "changed"):
        (root / name).write_bytes(b"1")
    flush(instance)
    for name in ("edited", "changed", "put"):
        replace_metadata(store, name, PRIVATE)
    (root / "changed").chmod(0o400)
    for name in ("edited", "changed", "put"):
        append(root / name)
    flush(instance)
    assert metadata_of(store, "edited") == metadata_of(store, "put") == PRIVATE
    assert metadata_of(store, "changed")["mode"] == str(0o100400)
