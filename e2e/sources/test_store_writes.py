"""What an object keeps when it is renamed or edited, what a store is asked before writes are accepted, and what it bills."""

import base64
import contextlib
import dataclasses
import os
import shutil
import subprocess

import boto3
import pytest

import programs
from cloud_servers import AZURE_KEY
from fake_clouds import document
from fake_clouds import source as fake_source
from harness import build_dir, free_port, own_folder, random_bytes, wait_for
from real_stores import MINIO_KMS_KEY
from relay import Relay
from s3_front import S3Front
from test_contract import doctor, source, start_store, stores  # noqa: F401
from writable import MIB, flush, restart_empty, writable
from writable_clouds import Blob, CloudStorage, DataLake

THROUGH = {"mode": "WriteThrough", "cache": False}
KMS = {"ServerSideEncryption": "aws:kms", "SSEKMSKeyId": f"arn:aws:kms:{MINIO_KMS_KEY}"}
HEADERS = {"ContentType": "text/x-test", "ContentEncoding": "identity", "CacheControl": "max-age=5", "ContentLanguage": "de",
           "ContentDisposition": "inline", "StorageClass": "REDUCED_REDUNDANCY", **KMS}
HOLD_OPEN = """import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.*;
public class Hold {
    public static void main(String[] args) throws Exception {
        try (FSDataOutputStream out = FileSystem.get(new Configuration()).create(new Path(args[0]))) {
            for (int i = 0; i < 3; i++) {
                out.writeBytes("line\\n");
                out.hsync();
            }
            System.out.println("synced");
            System.in.read();
        }
    }
}
"""


def client(endpoint):
    return boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id="key", aws_secret_access_key="secret")


def serve(instance, text):
    """Starts the instance with a gateway, and returns a client of that."""
    address, keys = f"127.0.0.1:{free_port()}", instance.folder / "keys"
    keys.write_text("AWS_ACCESS_KEY_ID=key\nAWS_SECRET_ACCESS_KEY=secret\n")
    instance.start(text, ["--s3", address, "--s3-keys", keys])
    return client(f"http://{address}")


def append(path, data):
    with open(path, "ab") as f:
        f.write(data)


def attributes(s3, key, bucket="bucket"):
    head = s3.head_object(Bucket=bucket, Key=key)
    tags = {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]}
    metadata = {name.lower(): value for name, value in head["Metadata"].items()}
    return {name: head.get(name) for name in HEADERS}, metadata.get("owner"), tags


def test_up_and_doctor_report_a_store_that_refuses_writes(origin, instance):
    origin.fault(match="PUT ", status=403, code="AccessDenied")
    instance.start(writable(origin))
    assert "the store refuses writes" in instance.output() and "AccessDenied" in instance.output()
    [line] = [line for line in doctor(instance).splitlines() if "AccessDenied" in line]
    assert "write" in line and "failed" in line.lower()


def test_the_gateway_shows_the_headers_of_the_store(origin, instance):
    text = writable(origin, "WriteThrough")
    direct = client(origin.endpoint)
    direct.put_object(Bucket="bucket", Key="f", Body=b"data", ContentType="text/x-test", CacheControl="no-store", Metadata={"a": "1"})
    s3 = serve(instance, text)
    s3.copy_object(Bucket="data", Key="copy", CopySource="data/f")
    for asked, bucket, key in ((s3, "data", "f"), (direct, "bucket", "copy")):
        head = asked.head_object(Bucket=bucket, Key=key)
        assert (head["ContentType"], head["CacheControl"], head["Metadata"]["a"]) == ("text/x-test", "no-store", "1")


def test_the_gateway_never_leaves_out_headers_that_the_store_withholds(origin, instance):
    (origin.root / "bucket").mkdir(exist_ok=True)
    client(origin.endpoint).put_object(Bucket="bucket", Key="f", Body=b"data", ContentType="text/x-test")
    s3 = serve(instance, document(fake_source("s3", origin.endpoint)))
    origin.fault(match="HEAD bucket/f", status=403, code="AccessDenied")
    with pytest.raises(s3.exceptions.ClientError, match="AccessDenied"):
        s3.get_object(Bucket="data", Key="f")
    origin.heal()
    origin.fault(match="HEAD bucket/f", delay_ms=2500)
    assert s3.get_object(Bucket="data", Key="f")["ContentType"] == "text/x-test"


@pytest.mark.parametrize("head_fails", [False, True])
def test_a_copy_gets_its_headers_on_a_store_that_keeps_the_old_ones(origin, instance, head_fails):
    copies = []

    def keep_headers(r):
        if r.key == "copy" and r.headers["x-amz-metadata-directive"]:
            r.headers.replace_header("content-type", "text/x-old")
            copies.append(r.key)
        if "uploads" in r.query:
            copies.clear()
        return head_fails and r.command == "HEAD" and r.key in copies and r.error(400, "BadRequest")

    (origin.root / "bucket").mkdir(exist_ok=True)
    direct = client(origin.endpoint)
    direct.put_object(Bucket="bucket", Key="f", Body=bytes(MIB), ContentType="text/x-old")
    with S3Front(origin.endpoint) as front:
        front.refuses = keep_headers
        s3 = serve(instance, document(fake_source("s3", front.url), write=THROUGH))
        s3.copy_object(Bucket="data", Key="copy", CopySource="data/f", MetadataDirective="REPLACE", ContentType="text/x-new")
        assert any(path.endswith("/copy") and headers["x-amz-copy-source"] for path, headers in front.log)
    assert direct.head_object(Bucket="bucket", Key="copy")["ContentType"] == "text/x-new"


def test_a_killed_workers_upload_is_aborted_and_that_of_another_client_stays(origin, instance):
    text = writable(origin, "WriteThrough")
    foreign = client(origin.endpoint).create_multipart_upload(Bucket="bucket", Key="foreign")["UploadId"]
    instance.start(text)
    with open(instance.mount / "f", "wb", buffering=0) as f:
        f.write(bytes(17 * MIB))
        wait_for("the record of the upload", lambda: list(instance.tier.glob("larder/staging/*/upload-*")))
        instance.kill_worker()
    wait_for("the abort", lambda: os.listdir(origin.root / ".uploads") == [foreign])


@pytest.mark.parametrize("tests", ["renames_*", "copies_and_edits_*", "edits_send_*", "a_directory_exists_*"])
def test_the_write_contract_on_data_lake(tests):
    with DataLake() as store:
        env = {"STORE_KIND": "azure", "STORE_URL": store.url, "STORE_TESTS": tests, "STORE_AZURE_STORAGE_KEY": AZURE_KEY, "no_proxy": "*"}
        subprocess.run([build_dir() / "common/source/write/write_test"], env=env, check=True, timeout=120)
        assert tests != "renames_*" or any("x-ms-rename-source" in headers for _, headers in store.log)


def test_data_lake_keeps_acls_loses_directories_and_ignores_foreign_blocks(instance):
    with DataLake() as store:
        store.add("old/f", Blob(b"1"))
        store.add("next/f", Blob(b"2"))
        store.add("private", Blob(b"3", acl="user::rw-,group::---,other::---"))
        store.blocks["large"] = {base64.b64encode(b"another tool").decode(): b"x"}
        root = instance.start(document(fake_source("azure", store.url), write=THROUGH)).mount
        shutil.rmtree(root / "old")
        (root / "next").rename(root / "new")
        append(root / "private", b"4")
        (root / "large").write_bytes(bytes(17 * MIB))
        flush(instance)
        assert sorted(store.blobs) == ["large", "new", "new/f", "private"]
        assert (store.blobs["private"].data, store.blobs["private"].acl) == (b"34", "user::rw-,group::---,other::---")


def test_a_new_file_takes_nothing_from_the_deleted_object_of_its_name(instance):
    with DataLake() as store:
        for name in ("recreated", "overwritten"):
            store.add(name, Blob(b"old", acl="user::rw-,group::rw-,other::rw-"))
        root = instance.start(document(fake_source("azure", store.url), write={"mode": "WriteBack"})).mount
        (root / "recreated").unlink()
        for name in ("recreated", "overwritten"):
            (root / name).write_bytes(b"new")
        flush(instance)
        assert (store.blobs["recreated"].data, store.blobs["recreated"].acl) == (b"new", Blob(b"").acl)
        assert store.blobs["overwritten"].acl == "user::rw-,group::rw-,other::rw-"


def test_cloud_storage_bills_no_temporary_parts_and_loses_its_folders(instance):
    with CloudStorage() as store:
        store.folders.add("empty/")
        write = {**THROUGH, "encryptionKey": "projects/p/key", "storageClass": "NEARLINE"}
        root = instance.start(document(fake_source("gcs", store.url), write=write)).mount
        (root / "empty").rmdir()
        (root / "model").write_bytes(bytes(33 * MIB))
        append(root / "model", b"more")
        flush(instance)
        [model] = store.resources.values()
        assert (model["size"], model["kmsKeyName"], model["storageClass"]) == (str(33 * MIB + 4), "projects/p/key", "NEARLINE")
        assert store.soft_deleted - 33 * MIB < 10 and not store.folders  # only the version that the append replaced


@pytest.mark.parametrize(("storage_class", "before"), [("NEARLINE", 0), ("STANDARD", 6 * MIB)])
def test_spills_are_in_the_standard_class_and_soft_deleted_once(instance, storage_class, before):
    with CloudStorage() as store:
        write = {"mode": "WriteBack", "storageClass": storage_class}
        root = instance.start(document(fake_source("gcs", store.url), write=write), disk="24Mi").mount
        data = random_bytes(before + 50 * MIB, 9)
        if before:
            (root / "model").write_bytes(data[:before])
            flush(instance)
        with open(root / "model", "ab", buffering=0) as file:
            for at in range(before, len(data), MIB):
                file.write(data[at:at + MIB])
            with store.lock:
                assert {one["storageClass"] for name, one in store.resources.items() if "spill" in name} == {"STANDARD"}
        flush(instance)
        wait_for("the temporary objects to go", lambda: list(store.resources) == ["model"])
        assert store.objects["model"] == data and store.resources["model"]["storageClass"] == storage_class
        assert store.soft_deleted <= len(data) + 10


def test_spills_keep_the_class_that_a_bucket_policy_demands(instance):
    with CloudStorage() as store:
        respond = store.hook
        store.hook = lambda r: store.refuse(r, 403, "forbidden") if b'"storageClass":"STANDARD"' in r.body[:2000] else respond(r)
        write = {"mode": "WriteBack", "storageClass": "NEARLINE"}
        root = instance.start(document(fake_source("gcs", store.url), write=write), disk="24Mi").mount
        (root / "model").write_bytes(data := random_bytes(40 * MIB, 10))
        flush(instance)
        assert store.objects["model"] == data


def test_no_parts_go_to_a_bucket_that_would_keep_them(instance):
    with CloudStorage() as store:
        store.retains = True
        root = instance.start(document(fake_source("gcs", store.url), write=THROUGH)).mount
        assert "retentionPolicyNotMet" in instance.output()
        (root / "model").write_bytes(bytes(17 * MIB))
        assert [name for name, resource in store.resources.items() if int(resource["size"]) > 1] == ["model"]


@pytest.mark.heavy
@pytest.mark.parametrize("size", [5, 65 * MIB])
def test_renames_and_edits_keep_everything_on_minio(stores, size, instance):
    store, data = stores("minio"), random_bytes(size, 1)
    store.call.put_object(Bucket="bucket", Key=f"{size}/a", Body=data, Metadata={"owner": "me"}, Tagging="a%20b=1&c=2", **HEADERS)
    expected = (HEADERS, "me", {"a b": "1", "c": "2"})
    root = instance.start(document(source(store, str(size)), write=THROUGH)).mount
    (root / "a").rename(root / "b")
    assert attributes(store.call, f"{size}/b") == expected
    append(root / "b", b"line")
    assert attributes(store.call, f"{size}/b") == expected
    assert store.call.get_object(Bucket="bucket", Key=f"{size}/b")["Body"].read() == data + b"line"
    (root / "b").write_bytes(data[:20 * MIB])
    assert attributes(store.call, f"{size}/b") == expected


@pytest.mark.heavy
def test_new_objects_get_the_settings_of_the_dataset_or_of_their_put_on_minio(stores, instance):
    store = stores("minio")
    s3 = serve(instance, document(source(store, "new"), write={**THROUGH, "encryption": "AES256", "storageClass": "REDUCED_REDUNDANCY"}))
    (instance.mount / "page.html").write_bytes(b"<p>")
    head = store.call.head_object(Bucket="bucket", Key="new/page.html")
    assert (head["ContentType"], head["ServerSideEncryption"], head["StorageClass"]) == ("text/html", "AES256", "REDUCED_REDUNDANCY")
    s3.put_object(Bucket="data", Key="put", Body=b"x", Metadata={"owner": "me"}, Tagging="a%20b=1%2B", **HEADERS)
    store.call.copy_object(Bucket="bucket", Key="new/d/direct", CopySource="bucket/new/put", StorageClass="REDUCED_REDUNDANCY", **KMS)
    expected = (HEADERS, "me", {"a b": "1+"})
    assert attributes(store.call, "new/put") == expected
    wait_for("the new key", lambda: (instance.mount / "d/direct").exists())
    assert attributes(s3, "d/direct", "data") == expected
    s3.put_object_tagging(Bucket="data", Key="d/direct", Tagging={"TagSet": [{"Key": "k", "Value": "v"}]})
    assert attributes(store.call, "new/d/direct") == (HEADERS, "me", {"k": "v"})
    s3.delete_object_tagging(Bucket="data", Key="d/direct")
    assert attributes(store.call, "new/d/direct") == attributes(s3, "d/direct", "data") == (HEADERS, "me", {})
    s3.put_object(Bucket="data", Key="put", Body=b"y")
    assert attributes(store.call, "new/put")[1:] == (None, {})


@pytest.mark.heavy
def test_object_lock_takes_every_upload_and_versions_keep_no_temporary_object(stores, instance):
    store = stores("minio")
    for bucket in ("locked", "versioned"):
        store.call.create_bucket(Bucket=bucket, ObjectLockEnabledForBucket=True)
    store.call.put_object_lock_configuration(Bucket="locked", ObjectLockConfiguration={
        "ObjectLockEnabled": "Enabled", "Rule": {"DefaultRetention": {"Mode": "GOVERNANCE", "Days": 1}}})
    for bucket in ("locked", "versioned"):
        root = instance.start(document({"s3": {"bucket": bucket, "endpoint": store.url}, "secret": store.secret}, write=THROUGH)).mount
        for size in (0, 17 * MIB):
            (root / str(size)).write_bytes(bytes(size))
        instance.down()
        instance.end()
        shutil.rmtree(instance.state)
    versions = store.call.list_object_versions(Bucket="versioned")
    assert [v["Key"] for v in versions["Versions"] + versions.get("DeleteMarkers", [])] == ["0", str(17 * MIB)]
    assert store.call.list_objects_v2(Bucket="locked")["KeyCount"] == 2


@pytest.mark.heavy
def test_hdfs_keeps_permissions_and_the_data_of_an_open_file(instance):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "hadoop")
        store.put("private", b"1")
        for key, operation in (("", "SETPERMISSION&permission=777"), ("private", "SETOWNER&owner=reader"),
                               ("private", "SETACL&aclspec=user::rw-,user:friend:r--,group::---,other::---"),
                               ("private", "SETXATTR&flag=CREATE&xattr.name=user.a&xattr.value=0x31")):
            store.call("PUT", key, operation)
        before = store.call("GET", "private", "GETACLSTATUS")
        folder = stack.enter_context(own_folder())
        (folder / "Hold.java").write_text(HOLD_OPEN)
        writer = stack.enter_context(subprocess.Popen(
            [programs.debian_jdk() / "bin/java", "-cp", f"{store.folder}:{programs.cache_folder()}/hadoop/lib/*", folder / "Hold.java",
             "/bucket/log"], stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        assert b"synced\n" in writer.stdout
        root = instance.start(document(source(store, ""), write={"mode": "WriteBack", "replicas": 1})).mount
        append(root / "private", b"2")
        (root / "new").touch(0o640)
        flush(instance)
        assert store.call("GET", "private", "GETACLSTATUS") == before
        assert {"name": "user.a", "value": "0x31"} in store.call("GET", "private", "GETXATTRS&encoding=hex")["XAttrs"]
        assert store.call("GET", "new", "GETFILESTATUS")["FileStatus"]["permission"] == "640"
        append(root / "log", b"ours")
        wait_for("the upload to wait", lambda: "open for writing" in instance.cli("status").stdout)
        writer.communicate(b"")
        assert writer.returncode == 0 and store.call("GET", "log", "GETFILESTATUS")["FileStatus"]["length"] == 15


@pytest.mark.heavy
def test_a_new_cluster_has_the_modes_owners_and_attributes_of_hdfs_files(instance):
    def rights():
        return {name: (s.st_mode & 0o777, s.st_uid, s.st_gid, {k: os.getxattr(root / name, k) for k in os.listxattr(root / name)})
                for name in (".", "d", "d/later", "d/read-only", "d/edited", "foreign", "theirs") for s in [(root / name).stat()]}

    def status(key):
        return store.call("GET", key, "GETFILESTATUS")["FileStatus"]

    with contextlib.ExitStack() as stack:
        store = start_store(stack, "hadoop")
        store.put("foreign", b"1")
        store.put("theirs/file", b"1")
        for key in "", "foreign", "theirs":
            store.call("PUT", key, "SETPERMISSION&permission=777")
        yaml = document(source(store, ""), write={"mode": "WriteBack", "replicas": 1})
        root = instance.start(yaml).mount
        (root / "closed").write_bytes(b"1")
        for name in "shared", "closed-directory":
            (root / name).mkdir(0o750)
        flush(instance)
        assert status("shared")["permission"] == "750"
        store.call("PUT", "closed", "SETPERMISSION&permission=600")
        store.call("PUT", "closed-directory", "SETPERMISSION&permission=1700")
        (root / "closed").chmod(0o744)
        (root / "closed-directory").chmod(0o770)
        (root / "d").mkdir(0o700)
        for name, mode in ("later", 0o644), ("read-only", 0o444), ("edited", 0o600):
            (root / "d" / name).write_bytes(b"data")
            (root / "d" / name).chmod(mode)
        flush(instance)
        files = {key: status(key)["fileId"] for key in ("d/later", "d/read-only", "foreign")}
        for name in "d/later", "foreign", "theirs":
            (root / name).chmod(0o700)
        for name in "d", "d/read-only", "d/edited":
            os.chown(root / name, 1234, 5678)
        for name in ".", "d", "d/edited":
            os.setxattr(root / name, "user.a", b"one\ntwo")
        flush(instance)
        append(root / "d/edited", b"+")
        flush(instance)
        assert files == {key: status(key)["fileId"] for key in files}, "a change of attributes has sent the data again"
        assert [status(key)["permission"] for key in ("d", "d/later", "d/read-only", "d/edited")] == ["700", "700", "444", "600"]
        assert [status(key)["permission"] for key in ("closed", "closed-directory")] == ["700", "1700"]
        before = rights()
        restart_empty(instance, yaml)
        assert rights() == before
        instance.end()


@pytest.mark.parametrize("may_read_container", [True, False])
def test_data_lake_is_recognized_without_access_to_the_account(instance, may_read_container):
    def respond(r):
        if r.query.get("resource") == "filesystem" and may_read_container:
            return r.reply(200, x_ms_namespace_enabled="true")
        if r.query.get("restype") == "account" or r.query.get("resource") == "filesystem":
            return store.refuse(r, 403, "AuthorizationPermissionMismatch")
        return store.respond(r)

    with DataLake() as store:
        store.hook = respond
        store.add("data/old/f", Blob(b"1", acl="user::rw-,group::---,other::---"))
        root = instance.start(document(fake_source("azure", store.url, "data"), write=THROUGH)).mount
        (root / "old").rename(root / "new")
        flush(instance)
        assert store.blobs["data/new/f"].acl == "user::rw-,group::---,other::---"


@pytest.mark.heavy
@pytest.mark.parametrize("encryption", ["AES256", "aws:kms"])
def test_an_edit_gets_the_stronger_of_its_own_and_the_buckets_encryption(instance, encryption):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        store.call.put_object(Bucket="bucket", Key="old", Body=b"1", ServerSideEncryption="AES256")
        if encryption == "aws:kms":
            rule = {"ApplyServerSideEncryptionByDefault": {"SSEAlgorithm": encryption, "KMSMasterKeyID": MINIO_KMS_KEY}}
            store.call.put_bucket_encryption(Bucket="bucket", ServerSideEncryptionConfiguration={"Rules": [rule]})
        append(instance.start(document(source(store, ""), write=THROUGH)).mount / "old", b"2")
        flush(instance)
        head = store.call.head_object(Bucket="bucket", Key="old")
        assert (head["ContentLength"], head["ServerSideEncryption"]) == (2, encryption)


@pytest.mark.heavy
def test_renaming_a_small_object_takes_five_requests(instance):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        relay = stack.enter_context(Relay(store.url))
        root = instance.start(document(source(dataclasses.replace(store, url=relay.url), ""), write=THROUGH)).mount
        for name in ("pays-for-probes", "state"):
            (root / f"{name}.tmp").write_bytes(b"\0{}")
            flush(instance)
            relay.log.clear()
            (root / f"{name}.tmp").rename(root / name)
        flush(instance)
        assert len([request for request in relay.log if "list-type" not in request]) <= 5, relay.log
        assert store.call.get_object(Bucket="bucket", Key="state")["Body"].read() == b"\0{}"
