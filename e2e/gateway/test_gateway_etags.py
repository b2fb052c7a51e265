"""The gateway shows the store's ETags, also where Larder reads by version id."""
import hashlib

import pytest

import fake_clouds
import real_stores
from fake_store import FakeStore, etag
from harness import s3_dataset
from test_gateway import KEY_FILE, KEYS, client, error_of, get, listing, serve
from test_released import contents
from test_store_quirks import VERSIONED


def versioned(r):
    def version(key):
        return hashlib.sha1(r.server.objects[key]).hexdigest()

    if "versions" in r.query:
        return r.listing("ListVersionsResult", "Version", 300,
                         lambda key: f"<IsLatest>true</IsLatest><VersionId>{version(key)}</VersionId>")
    if "versionId" in r.query:
        return r.file(r.server.objects[r.key], x_amz_version_id=version(r.key))
    return "versioning" in r.query and r.reply(200, VERSIONED)


@pytest.mark.parametrize("released", ["f15f34a"], indirect=True)
def test_manifests_gain_etags_at_a_sync_and_the_release_still_reads_them(released, instance, monkeypatch):
    def expected():
        return sorted((key, len(data), etag(data)) for key, data in store.objects.items())

    def stop():
        instance.down()
        instance.up_process.wait(60)

    def read_with_the_release():
        with monkeypatch.context() as old:
            old.setenv("LARDER_BUILD", str(released))
            instance.start(s3_dataset(store.url))
            assert contents(instance) == store.objects
            stop()

    with FakeStore({f"d{i % 3}/{i}": b"%d" % i for i in range(100)}, versioned) as store:
        read_with_the_release()
        s3 = serve(instance, s3_dataset(store.url))
        instance.cli("sync", "data", check=0)
        assert listing(s3, "list_objects_v2", 40)[0] == expected()
        assert instance.cli("diff", "data", "1", "2", check=0).stdout == ""
        store.objects["d1/1"] = b"in a delta"
        instance.cli("sync", "data:/d1", check=0)
        assert listing(s3, "list_objects_v2", 40)[0] == expected()
        assert s3.head_object(Bucket="data--v2", Key="d1/1")["ETag"] == etag(b"1")
        stop()
        store.hook = lambda r: versioned(r) if r.key else r.error(403, "AccessDenied")  # so that it cannot list again
        read_with_the_release()


@pytest.mark.parametrize("mode", ["Snapshot", "OnDemand"])
def test_gcs_objects_show_their_md5(instance, mode):
    with FakeStore({"f": b"data"}, fake_clouds.gcs) as store:
        s3 = serve(instance, fake_clouds.document(fake_clouds.source("gcs", store.url), sync={"mode": mode}))
        assert s3.head_object(Bucket="data", Key="f")["ETag"] == etag(b"data")
        assert listing(s3, "list_objects_v2", 10)[0] == [("f", 4, etag(b"data"))]


@pytest.mark.heavy
@pytest.mark.parametrize("extra", ["", "  sync: {mode: Lookup}\n", "  sync: {mode: OnDemand}\n", "  write: {mode: WriteBack}\n"])
def test_etags_equal_those_of_a_versioned_minio_bucket(folder, instance, extra):
    (folder / "minio").mkdir()
    (folder / "store-keys").write_text(KEY_FILE)
    (folder / "large").write_bytes(bytes(9 << 20))
    with real_stores.minio(folder / "minio", KEYS) as endpoint:
        store = client(endpoint)
        store.create_bucket(Bucket="data")
        store.put_object(Bucket="data", Key="before-versioning", Body=b"old")
        store.put_bucket_versioning(Bucket="data", VersioningConfiguration={"Status": "Enabled"})
        replaced, current = (store.put_object(Bucket="data", Key="a/twice", Body=body)["ETag"] for body in (b"1", b"2"))
        store.put_object(Bucket="data", Key="empty", Body=b"")
        store.upload_file(str(folder / "large"), "data", "multipart")
        yaml = s3_dataset(endpoint, bucket="data", extra=extra).replace("anonymous: true", "secretRef: {name: store}")
        ours = serve(instance, yaml, "--secret", f"store={folder}/store-keys")
        expected = listing(store, "list_objects_v2", 1000)[0]
        assert expected[-1][2].endswith('-2"') and listing(ours, "list_objects_v2", 2)[0] == expected
        assert [ours.head_object(Bucket="data", Key=key)["ETag"] for key, _, _ in expected] == [tag for _, _, tag in expected]
        assert get(ours, "a/twice", IfMatch=current) == b"2"
        assert error_of(get, s3=ours, key="a/twice", IfMatch=replaced) == "PreconditionFailed"
