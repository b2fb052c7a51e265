"""`larder doctor -f` on writable Datasets and queues: it passes working stores, names what others lack, and leaves nothing."""
import contextlib
import json
import os
import re

import boto3
import pytest
from test_contract import source, start_store
from test_doctor import doctor

from fake_clouds import document
from fake_store import FakeStore
from harness import ROOT, s3_dataset
from writable import files_of, writable

LACKS = {"s3": {"checksum", "links", "abort-rule"}, "file": set(), "minio": {"deletes"}, "azurite": set(), "hadoop": set(),
         "ceph": {"conditions", "deletes", "attributes", "abort-rule"}, "fake-gcs-server": {"conditions", "deletes", "fallback"},
         "minio-behind-nginx": {"deletes"}, "garage": {"conditions", "deletes", "retention", "abort-rule"},
         "seaweedfs": {"directories", "fallback", "abort-rule"}}


def problems(report, known=()):
    return {step["step"]: step for step in report["steps"] if step["finding"] != "ok" and step["step"] not in known}


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if name in ("s3", "file") else pytest.mark.heavy) for name in LACKS])
def test_a_working_store_passes_and_is_left_as_it_was(folder, name):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name)
        store.put("data/kept", b"1")
        if name == "file":
            os.chmod(f"{store.url}/data", 0o777)
        if name == "hadoop":
            store.call("PUT", "data", "SETPERMISSION&permission=777")
        first, second = (doctor(folder, document(source(store, "data"), **spec), code=0)[0] for spec in ({"write": {}}, {}))
        print(*first["steps"], *second["steps"], sep="\n")
        assert set(problems(first)) == LACKS[name] and not problems(second)
        assert {"read-back", "rename", "directories"} <= {step["step"] for step in first["steps"]}
        assert [step["detail"] for step in second["steps"] if step["step"] == "list"] == ["1 entry"]


@pytest.mark.parametrize(("fault", "step", "code", "remedy"), [
    ({"match": "GET bucket/.larder-doctor"}, "read-back", 1, "s3:GetObject"),
    ({"match": "large?partNumber"}, "multipart", 1, "kms:Decrypt"),
    ({"match": "missing?uploadId"}, "abort", 0, "s3:AbortMultipartUpload"),
    ({"match": "/renamed"}, "rename", 1, "mv and chmod"),
    ({"match": "/moved"}, "attributes", 0, "s3:PutObjectTagging"),
    ({"match": "object-lock"}, "retention", 0, "s3:GetBucketObjectLockConfiguration"),
    ({"match": "/directory/"}, "directories", 1, "mkdir"),
    ({"ignore_conditions": True}, "conditions", 0, "can be lost"),
])
def test_what_a_store_lacks_is_named(origin, folder, fault, step, code, remedy):
    origin.fault(**fault, **({"status": 403, "code": "AccessDenied"} if "match" in fault else {}))
    [report] = doctor(folder, writable(origin), code=code)
    assert list(problems(report, {*LACKS["s3"], "deletes"})) == [step] and remedy in problems(report)[step]["remedy"]
    assert not files_of(origin.root / "bucket")


def test_a_dataset_without_a_way_to_undo_is_named_without_a_warning(origin, folder):
    [report] = doctor(folder, writable(origin), code=0)
    [step] = [step for step in report["steps"] if step["step"] == "undo"]
    assert step["finding"] == "ok" and "cannot bring back" in step["detail"]


@pytest.mark.parametrize("status", [200, 403])
def test_the_queue_is_asked(folder, status):
    with FakeStore({"a": b"1"}, lambda r: r.headers["x-amz-target"] == "AmazonSQS.ReceiveMessage" and r.reply(status, "{}")) as store:
        [report] = doctor(folder, s3_dataset(store.url, extra=f"  sync: {{events: {{queue: '{store.url}/1/q'}}}}\n"),
                          code=int(status != 200))
    assert report["steps"][-1]["step"] == "events"


def test_a_store_that_demands_virtual_hosts_is_recognized(folder):
    with FakeStore({}, lambda r: r.error(403, "SecondLevelDomainForbidden")) as store:
        assert "set s3.addressing to VirtualHost" in doctor(folder, s3_dataset(store.url), code=1, text=True)


@pytest.mark.heavy
@pytest.mark.parametrize("with_optional", [False, True])
def test_the_permissions_of_the_manual_are_enough(folder, with_optional):
    row = re.search(r"^\| Read and write \| (.*?)\|\n\|.*?\|(.*?);", (ROOT / "docs/stores.md").read_text(), re.MULTILINE)
    actions = [f"s3:{name}" for name in re.findall(r"(\w+)`", row[1] + row[2] * with_optional) if "Acl" not in name]  # MinIO has no ACLs
    policy = {"Version": "2012-10-17",
              "Statement": [{"Effect": "Allow", "Action": actions, "Resource": ["arn:aws:s3:::bucket", "arn:aws:s3:::bucket/data/*"]}]}
    with contextlib.ExitStack() as stack:
        store = start_store(stack, "minio")
        store.call.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        sts = boto3.client("sts", "us-east-1", endpoint_url=store.url, **{k.lower(): v for k, v in store.secret.items()})
        keys = sts.assume_role(RoleArn="arn:aws:iam::0:role/unused", RoleSessionName="doctor", Policy=json.dumps(policy))["Credentials"]
        secret = {"AWS_ACCESS_KEY_ID": keys["AccessKeyId"], "AWS_SECRET_ACCESS_KEY": keys["SecretAccessKey"],
                  "AWS_SESSION_TOKEN": keys["SessionToken"]}
        [report] = doctor(folder, document(source(store, "data", secret=secret), write={}), code=0)
        assert ("fallback" in problems(report)) != with_optional
        assert set(problems(report, {"fallback"})) == {"deletes", "versioning", "retention", "renewal"}, report
        versions = store.call.list_object_versions(Bucket="bucket").get("Versions", [])
        assert not with_optional or not [v for v in versions if v["Size"]]
        assert not [v for v in versions if "/.larder-upload-marker-" in v["Key"]]
