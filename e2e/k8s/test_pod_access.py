"""A pod's own identity at the gateway, and one volume over several Datasets. test_jobs_in_cluster.py has the operator's part."""

import errno
import json
import os
import pathlib
import subprocess

import boto3
import botocore.exceptions
import pytest

from harness import file_dataset, wait_for
from pod_world import Pod, pod_world
from test_authorize import CODE, PATIENCE_S, is_refused, refusal
from test_cluster import write
from test_gateway import error_of
from test_masters import api  # noqa: F401

pytestmark = pytest.mark.cluster
SCRATCH = "apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: %s}\nspec: {write: {mode: Scratch}}\n"


@pytest.fixture(scope="module")
def world(api):  # noqa: F811
    with pod_world(api) as made:
        write(made.folder / "src/a", b"input")
        made.tell("set", file_dataset(made.folder / "src", "set"))
        made.tell("out", SCRATCH % "out")
        made.tell("own", SCRATCH % "own", "other")
        made.wait_ready("set", "out", "own")
        yield made


def mounts_below(path):
    return [line.split()[4] for line in pathlib.Path("/proc/self/mountinfo").read_text().splitlines() if f" {path}" in line]


def error_number(call):
    with pytest.raises(OSError) as caught:  # noqa: PT011
        call()
    return caught.value.errno


def test_each_member_of_a_volume_is_authorized_and_mounted_by_itself(world):
    def pod(members="in=vision/set:ro, vision/out\n own"):
        return Pod(world, {"datasets": members}, account="other/one", mode="MULTI_NODE_MULTI_WRITER")

    world.grant("set", "other")
    writer = pod()
    assert is_refused(refusal(writer.publish), CODE.PERMISSION_DENIED, "directory out: pods of service account other/one may not read")
    assert not writer.path.exists()
    world.grant("out", "other/one", writes=True)
    top = writer.publish()
    assert sorted(os.listdir(top)) == ["in", "out", "own"] and (top / "in/a").read_text() == "input"
    (top / "out/result").write_text("one")
    (top / "own/log").write_text("two")
    assert [error_number((top / name).touch) for name in ("stray", "in/stray")] == [errno.EROFS] * 2
    assert error_number(lambda: (top / "out/result").rename(top / "own/result")) == errno.EXDEV

    reader = pod()
    assert (reader.publish(read_only=True) / "out/result").read_text() == "one"
    assert error_number((reader.path / "own/log").unlink) == errno.EROFS

    world.start_driver()
    subprocess.run(["umount", top / "own"], check=True)
    assert (writer.publish() / "own/log").read_text() == "two" and len(mounts_below(top)) == 4
    for one in writer, reader:
        one.unpublish()
        assert not one.path.exists() and not mounts_below(one.path)
    for members in "a,a", "../x=own", "own:rw", "":
        assert is_refused(refusal(pod(members).publish), CODE.INVALID_ARGUMENT, "datasets")


def test_unchanged_boto3_logs_in_with_the_token_of_its_pod(world, monkeypatch):
    def rights(accounts, **uids):
        (world.folder / "new").write_text(json.dumps({"signingKey": "k" * 64, "accounts": accounts, "namespaces": uids}))
        (world.folder / "new").rename(f"{world.s3_keys}.accounts")

    def client(account, audience="larder-s3"):
        token = world.kube.pod_token(*account.split("/"), f"pod-{next(world.numbers)}", audience)
        (world.folder / "token").write_text(token)
        return boto3.Session().client("s3")

    def buckets(s3):
        try:
            return [one["Name"] for one in s3.list_buckets()["Buckets"]]
        except botocore.exceptions.ClientError as error:
            return error.response["Error"]["Code"]

    for name in [name for name in os.environ if name.startswith("AWS_") or name.lower().endswith("_proxy")]:
        monkeypatch.delenv(name)
    for name, value in {"AWS_ENDPOINT_URL": f"http://127.0.0.1:{world.s3_port}", "AWS_DEFAULT_REGION": "us-east-1",
                        "AWS_ROLE_ARN": "arn:aws:iam::000000000000:role/larder", "AWS_WEB_IDENTITY_TOKEN_FILE": f"{world.folder}/token",
                        "AWS_MAX_ATTEMPTS": "1", "AWS_EC2_METADATA_DISABLED": "true", "HOME": str(world.folder)}.items():
        monkeypatch.setenv(name, value)
    world.s3_keys.write_text("AWS_ACCESS_KEY_ID=other\nAWS_SECRET_ACCESS_KEY=static\nLARDER_NAMESPACE=other\nLARDER_DATASETS=vision/set,\n")
    rights({"other/one": "vision/out:rw,"})
    one = client("other/one")
    wait_for("the files", lambda: buckets(one) == ["own", "vision.out", "vision.set"], PATIENCE_S)
    one.put_object(Bucket="vision.out", Key="by-s3", Body=b"written")
    assert one.get_object(Bucket="vision.set", Key="a")["Body"].read() == b"input"
    two = client("other/two")
    assert buckets(two) == ["own", "vision.set"]
    assert error_of(two.get_object, Bucket="vision.out", Key="by-s3") == "AccessDenied"
    assert buckets(client("vision/one")) == "AccessDenied"
    assert buckets(client("other/one", audience="larder")) == "InvalidIdentityToken"

    own, others = (s3._request_signer._credentials.get_frozen_credentials() for s3 in (two, one))  # noqa: SLF001
    mixed = boto3.client("s3", aws_access_key_id=own.access_key, aws_secret_access_key=own.secret_key, aws_session_token=others.token)
    assert buckets(mixed) == "InvalidAccessKeyId"
    rights({})
    wait_for("the end of the grant", lambda: buckets(one) == ["own", "vision.set"], PATIENCE_S)
    rights({}, other="the uid of a later namespace")
    wait_for("the end of the namespace", lambda: buckets(one) == "InvalidAccessKeyId", PATIENCE_S)
    assert buckets(client("other/one")) == "ServiceUnavailable"
