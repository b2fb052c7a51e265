"""Extended attributes in the metadata of objects (docs/posix.md)."""
import contextlib
import errno
import os

import pytest

from fake_clouds import document
from harness import wait_for
from relay import Relay
from test_contract import source, start_store
from test_gateway import serve
from writable import MIB, flush, restart_empty, writable

BINARY = b"\0 two&=?%\xff"


def attributes(path):
    return {name: os.getxattr(path, name) for name in os.listxattr(path)}


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
@pytest.mark.long
def test_a_new_cluster_has_the_attributes_of_files_and_directories(instance, origin, mode):
    origin.put("prefix/stored", b"1")
    yaml = writable(origin, mode)
    root = instance.start(yaml).mount
    for name in "new", "cleared", "renamed":
        (root / name).write_bytes(b"2")
    for name in "new", "cleared", "renamed", "prefix/stored", "prefix", ".":
        os.setxattr(root / name, "user.a", b"one")
        os.setxattr(root / name, "user.b c", BINARY)
    flush(instance)
    os.removexattr(root / "cleared", "user.a")
    os.removexattr(root / "cleared", "user.b c")
    (root / "renamed").rename(root / "target")
    (root / "new").write_bytes(b"rewritten")
    flush(instance)
    root = restart_empty(instance, yaml)
    for name in "new", "target", "prefix/stored", "prefix", ".":
        assert attributes(root / name) == {"user.a": b"one", "user.b c": BINARY}, name
    assert attributes(root / "cleared") == {} and (root / "prefix/stored").read_bytes() == b"1"


def test_an_attribute_of_the_root_keeps_the_mode_that_another_cluster_has_stored(instance, origin):
    yaml = writable(origin)
    root = instance.start(yaml).mount
    os.setxattr(root, "user.a", b"one")
    flush(instance)
    origin.request("PUT", "/bucket/.larder-root", b"", {"x-amz-meta-mode": str(0o40700)})
    os.setxattr(root, "user.a", b"two")
    flush(instance)
    root = restart_empty(instance, yaml)
    assert (root.stat().st_mode & 0o777, attributes(root)) == (0o700, {"user.a": b"two"})
    os.removexattr(root, "user.a")
    flush(instance)
    assert attributes(restart_empty(instance, yaml)) == {}


@pytest.mark.parametrize("exists", [False, True])
@pytest.mark.long
def test_an_attribute_of_the_root_keeps_a_mode_that_is_stored_during_its_upload(instance, origin, exists):
    def make_private(request):
        if request.startswith("PUT /bucket/.larder-root"):
            relay.throttles = None
            origin.request("PUT", "/bucket/.larder-root", b"theirs", {"x-amz-meta-mode": str(0o40700)})

    with Relay(f"http://127.0.0.1:{origin.port}") as relay:
        yaml = writable(origin).replace(origin.endpoint, relay.url)
        root = instance.start(yaml).mount
        if exists:
            os.setxattr(root, "user.a", b"one")
            flush(instance)
        relay.throttles = make_private
        os.setxattr(root, "user.a", b"two")
        flush(instance)
        root = restart_empty(instance, yaml)
        assert (root.stat().st_mode & 0o777, attributes(root)) == (0o700, {"user.a": b"two"})
        instance.end()


def test_the_root_keeps_all_that_another_cluster_has_changed_since(instance, origin):
    yaml = writable(origin)
    root = instance.start(yaml).mount
    root.chmod(0o750)
    for name in "user.a", "user.b", "user.c":
        os.setxattr(root, name, b"ours")
    flush(instance)
    origin.request("PUT", "/bucket/.larder-root", b"theirs",
                   {"x-amz-meta-mode": str(0o40700), "x-amz-meta-xattrs": "a=theirs&b=ours&d=new"})
    os.removexattr(root, "user.b")
    os.setxattr(root, "user.e", b"ours")
    flush(instance)
    root = restart_empty(instance, yaml)
    assert (root.stat().st_mode & 0o777, attributes(root)) == (0o700, {"user.a": b"theirs", "user.d": b"new", "user.e": b"ours"})
    root.chmod(0o710)
    flush(instance)
    assert restart_empty(instance, yaml).stat().st_mode & 0o777 == 0o710


def test_an_object_with_much_metadata_takes_only_what_fits(instance, origin):
    origin.put("other", b"")
    origin.request("PUT", "/bucket/f", b"1", {"x-amz-meta-notes": "n" * 1500})
    yaml = writable(origin)
    root = instance.start(yaml).mount
    os.setxattr(root / "f", "user.a", b"x" * 100)
    with pytest.raises(OSError, match=os.strerror(errno.ENOTSUP)):
        os.setxattr(root / "f", "user.b", b"x" * 500)
    flush(instance)
    assert attributes(restart_empty(instance, yaml) / "f") == {"user.a": b"x" * 100}


def test_a_mode_that_the_object_has_no_room_for_fails_each_flush_once(instance, origin):
    origin.put("other", b"")
    for name in "fg":
        origin.request("PUT", f"/bucket/{name}", b"1", {"x-amz-meta-notes": "n" * 1900})
    root = instance.start(writable(origin)).mount
    for name in "fg":
        (root / name).chmod(0o600)
    for name in "fg":
        assert f"{name}: the store has no room for its mode" in instance.cli("flush", f"data:/{name}", check=1).stderr
    assert "\nlost " in instance.cli("pending", check=0).stdout
    instance.cli("flush", "data:/f", check=0)
    assert "no room" in instance.cli("flush", "data", check=1).stderr
    flush(instance)


def test_more_than_the_metadata_holds_is_not_supported(instance, origin):
    root = instance.start(writable(origin)).mount
    (root / "f").touch()
    os.setxattr(root / "f", "user.a", b"x" * 1000)
    with pytest.raises(OSError, match=os.strerror(errno.ENOTSUP)):
        os.setxattr(root / "f", "user.b", b"x" * 100)
    flush(instance)
    assert os.listxattr(root / "f") == ["user.a"]


@pytest.mark.heavy
def test_tags_that_are_set_during_an_upload_are_stored_by_a_flush(instance):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        s3 = serve(instance, document(source(store, ""), write={"mode": "WriteBack", "bandwidth": "1Mi"}))
        tags = [{"Key": "team", "Value": "a"}]
        s3.put_object(Bucket="data", Key="new", Body=bytes(4 * MIB))
        wait_for("the upload", lambda: '"running"' in instance.cli("pending", "-o", "json", check=0).stdout)
        s3.put_object_tagging(Bucket="data", Key="new", Tagging={"TagSet": tags})
        assert "new" in instance.cli("pending", check=0).stdout
        flush(instance)
        assert store.call.get_object_tagging(Bucket="bucket", Key="new")["TagSet"] == tags
