"""A symbolic link is an object with its target as the content, as in the store (docs/guides/s3-gateway.md)."""
import os

import pytest
from test_gateway import error_of, serve

from harness import file_dataset, s3_dataset
from writable import files_of, flush, writable

ASKS_FOR_MODES = "  access: {readPosixMetadata: true}\n"  # the stand-in's ETags do not tell which objects may be links


def sizes(s3, **options):
    return {o["Key"]: o["Size"] for o in s3.list_objects_v2(Bucket="data", **options).get("Contents", [])}


def check_link(s3):
    assert sizes(s3) == {"d/link": 6, "d/target": 1} == sizes(s3, Prefix="d/", Delimiter="/")
    listed, link = s3.list_objects_v2(Bucket="data")["Contents"][0], s3.get_object(Bucket="data", Key="d/link")
    assert (link["Body"].read(), link["Metadata"]["mode"], link["ETag"]) == (b"target", "41471", listed["ETag"])
    assert s3.get_object(Bucket="data", Key="d/link", Range="bytes=1-3")["Body"].read() == b"arg"


def test_a_link_is_listed_read_copied_and_deleted(instance, origin):
    origin.put("d/target", b"1")
    s3 = serve(instance, writable(origin))
    (instance.mount / "d/link").symlink_to("target")
    check_link(s3)
    flush(instance)
    check_link(s3)
    assert error_of(s3.put_object_tagging, Bucket="data", Key="d/link", Tagging={"TagSet": []}) == "NotImplemented"
    s3.copy_object(Bucket="data", Key="d/copy", CopySource="data/d/link")
    s3.delete_object(Bucket="data", Key="d/link")
    flush(instance)
    assert files_of(origin.root / "bucket") == {"d/copy": b"target", "d/target": b"1"}
    assert s3.head_object(Bucket="data", Key="d/copy")["Metadata"]["mode"] == "41471"


@pytest.mark.long
def test_read_only_datasets_have_the_link(instance, origin):
    origin.put("d/target", b"1")
    (instance.start(writable(origin)).mount / "d/link").symlink_to("target")
    instance.down()
    for mode in "Snapshot", "Lookup", "OnDemand":
        instance.end()
        s3 = serve(instance, s3_dataset(origin.endpoint, extra=f"  sync: {{mode: {mode}}}\n{ASKS_FOR_MODES}"))
        assert s3.head_object(Bucket="data", Key="d/link")["ContentLength"] == 6
        check_link(s3)
        assert os.readlink(instance.mount / "d/link") == "target"
        check_link(s3)
        instance.down()


@pytest.mark.parametrize("extra", ["", "  sync: {mode: OnDemand}\n"], ids=["listed", "on-demand"])
def test_a_link_in_a_directory_has_no_key(instance, folder, extra):
    (source := folder / "source").mkdir()
    (source / "target").write_bytes(b"1")
    (source / "link").symlink_to("target")
    s3 = serve(instance, file_dataset(source, extra=extra))
    assert sizes(s3) == {"target": 1} and error_of(s3.get_object, Bucket="data", Key="link") == "NoSuchKey"
