"""Roles and the AWS CLI's kinds of profile, with a real MinIO and with moto checking IAM policies."""
import json
import os
import signal
import urllib.request

import boto3
import pytest
from moto.server import ThreadedMotoServer
from test_url import environment

import real_stores
from fake_clouds import document
from fake_store import FakeStore
from harness import free_port, wait_for

ROOT = ("access", "secret-key")
NOBODY = 65534


def client(service, url, keys=ROOT):
    return boto3.client(service, "us-east-1", endpoint_url=url, aws_access_key_id=keys[0], aws_secret_access_key=keys[1])


def fill(url):
    s3 = client("s3", url)
    s3.create_bucket(Bucket="bucket")
    for key in "ab":
        s3.put_object(Bucket="bucket", Key=key, Body=key.encode())


def dataset(url, keys, **settings):
    return document({"s3": {"bucket": "bucket", "endpoint": url, **settings},
                     "secret": {"AWS_ACCESS_KEY_ID": keys[0], "AWS_SECRET_ACCESS_KEY": keys[1]}})


@pytest.fixture
def minio(folder):
    (folder / "minio").mkdir()
    with real_stores.minio(folder / "minio", ROOT) as url:
        fill(url)
        yield url


def policy(**statement):
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", **statement}]})


@pytest.fixture
def account():
    """A user who may only assume the role, which may read the bucket. Yields the URL, the user's keys and the role."""
    def post(path, body):
        urllib.request.urlopen(urllib.request.Request(f"{url}/moto-api/{path}", body, {"Content-Type": "text/plain"})).close()

    server = ThreadedMotoServer("127.0.0.1", port := free_port(), verbose=False)
    server.start()
    url = f"http://127.0.0.1:{port}"
    post("reset", b"")
    fill(url)
    iam = client("iam", url)
    user = iam.create_user(UserName="user")["User"]["Arn"]
    iam.put_user_policy(UserName="user", PolicyName="p", PolicyDocument=policy(Action="sts:AssumeRole", Resource="*"))
    key = iam.create_access_key(UserName="user")["AccessKey"]
    role = iam.create_role(RoleName="reader", AssumeRolePolicyDocument=policy(
        Action="sts:AssumeRole", Principal={"AWS": user}, Condition={"StringEquals": {"sts:ExternalId": "id+1=a"}}))["Role"]["Arn"]
    iam.put_role_policy(RoleName="reader", PolicyName="p", PolicyDocument=policy(Action="s3:*", Resource="*"))
    post("reset-auth", b"0")
    yield url, (key["AccessKeyId"], key["SecretAccessKey"]), role
    post("reset-auth", b"inf")
    server.stop()


@pytest.mark.slow
def test_a_role_with_an_external_id_gives_access_that_the_keys_lack(instance, account):
    url, keys, role = account
    assert "AccessDenied" in instance.try_up(dataset(url, keys)).stderr
    assert "AssumeRole" in instance.try_up(dataset(url, keys, roleArn=role, externalId="wrong")).stderr
    instance.start(dataset(url, keys, roleArn=role, externalId="id+1=a"))
    assert (instance.mount / "a").read_bytes() == b"a"


@pytest.mark.slow
def test_minio_accepts_the_signed_call(instance, minio):
    role = "arn:minio:iam:::role/any"
    assert "AssumeRole" in instance.try_up(dataset(minio, (ROOT[0], "wrong"), roleArn=role)).stderr
    instance.start(dataset(minio, ROOT, roleArn=role))
    assert (instance.mount / "a").read_bytes() == b"a"


@pytest.mark.slow
def test_a_chain_of_profiles_ends_in_a_program_that_runs_as_the_sudo_user(instance, folder, account):
    url, keys, role = account
    output = json.dumps({"Version": 1, "AccessKeyId": keys[0], "SecretAccessKey": keys[1]})
    (folder / "config").write_text(f"[profile base]\ncredential_process = test $(id -u) = {NOBODY} && echo '{output}'\n"
                                   f"[default]\nendpoint_url = {url}\nrole_arn = {role}\nexternal_id = id+1=a\nsource_profile = base\n")
    done = instance.daemon("s3://bucket", env=environment(folder, AWS_CONFIG_FILE=str(folder / "config"), SUDO_UID=str(NOBODY),
                                                          SUDO_GID=str(NOBODY)))
    assert done.returncode == 0, done.stderr
    assert (instance.mount / "a").read_bytes() == b"a"


@pytest.mark.slow
def test_a_slow_credential_process_delays_no_restart_and_no_exit(instance, folder, minio):
    """The program answers its first call, with keys that expire in three seconds. The next call waits until the test ends."""
    output = json.dumps({"Version": 1, "AccessKeyId": ROOT[0], "SecretAccessKey": ROOT[1], "Expiration": "SOON"})
    (folder / "keys.sh").write_text(f"cd {folder}\ntest -e asked && exec cat pipe\ntouch asked\n"
                                    f"echo '{output}' | sed s/SOON/$(date -u -d +3seconds +%FT%TZ)/\n")
    (folder / "config").write_text(f"[default]\nendpoint_url = {minio}\ncredential_process = sh {folder}/keys.sh\n")
    os.mkfifo(folder / "pipe")
    done = instance.daemon("s3://bucket", env=environment(folder, AWS_CONFIG_FILE=str(folder / "config")))
    assert done.returncode == 0, done.stderr
    with open(folder / "pipe", "w"):  # returns once the second call reads
        killed = instance.supervisor_pid()
        os.kill(killed, signal.SIGKILL)
        wait_for("the node's restart", lambda: instance.supervisor_pid() not in (0, killed), 20)
        assert (instance.mount / "a").read_bytes() == b"a"
        instance.down()


@pytest.mark.slow
def test_keys_from_the_aws_cli_are_renewed_while_mounted(instance, folder, minio):
    """The script stands in for `aws configure export-credentials`. It says that its keys expire in four seconds."""
    def export(keys):
        (folder / "next").write_text(json.dumps({"Version": 1, "Expiration": "SOON", **keys}))
        (folder / "next").rename(folder / "keys")

    def secret():
        return json.loads((instance.run / "files/url.json").read_text())["items"][1]["stringData"]

    (folder / "aws").write_text('#!/bin/sh\ntest "$*" = "configure export-credentials --format process --profile default" &&\n'
                                f'sed "s/SOON/$(TZ=EST5 date -d +4seconds +%FT%T%:z)/" {folder}/keys\n')
    (folder / "aws").chmod(0o755)
    (folder / "config").write_text(f"[default]\nendpoint_url = {minio}\nsso_session = company\n")
    export({"AccessKeyId": ROOT[0], "SecretAccessKey": ROOT[1]})
    done = instance.daemon("s3://bucket", env=environment(folder, AWS_CONFIG_FILE=str(folder / "config"),
                                                          PATH=f"{folder}:{os.environ['PATH']}"))
    assert done.returncode == 0, done.stderr
    assert (instance.mount / "a").read_bytes() == b"a"
    export({"AccessKeyId": "unknown", "SecretAccessKey": "unknown"})
    wait_for("the node to use the bad keys", lambda: "InvalidAccessKeyId" in instance.cli("sync", "bucket").stderr)
    fresh = client("sts", minio).assume_role(RoleArn="arn:minio:iam:::role/any", RoleSessionName="test")["Credentials"]
    export({name: fresh[name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")})
    wait_for("the node to use the new keys", lambda: instance.cli("sync", "bucket").returncode == 0)
    assert secret()["AWS_SESSION_TOKEN"] == fresh["SessionToken"]
    assert (instance.mount / "b").read_bytes() == b"b"


def test_changed_keys_are_read_again_but_do_not_move_the_mount(instance, folder):
    def log_in(key, endpoint):
        (folder / "credentials").write_text(f"[default]\nendpoint_url = {endpoint}\naws_access_key_id = {key}\naws_secret_access_key = s\n")

    with FakeStore({"a": b"a", "b": b"b"}, lambda r: r.key and "=SECOND/" not in r.headers["Authorization"] and
                   r.error(400, "ExpiredToken")) as store:
        log_in("FIRST", store.url)
        done = instance.daemon("s3://bucket", env=environment(folder, AWS_SHARED_CREDENTIALS_FILE=str(folder / "credentials")))
        assert done.returncode == 0, done.stderr
        log_in("SECOND", store.url)
        assert (instance.mount / "a").read_bytes() == b"a"
        log_in("THIRD", f"{store.url}/elsewhere")
        wait_for("the refusal", lambda: "another region or endpoint" in (instance.run / "log").read_text())
        assert (instance.mount / "b").read_bytes() == b"b"
