"""What an operator sees of the S3 gateway: audit log, metrics, problems and the health check. Also CORS."""
import json
import shutil
import socket
import urllib.parse

import pytest
import requests

from harness import free_port, s3_dataset, wait_for
from test_gateway import KEY_FILE, client, error_of, get, serve
from writable import blobs, writable

SCRATCH = json.dumps({"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": "data"},
                      "spec": {"write": {"mode": "Scratch", "replicas": 1}}})


def audit(instance):
    return [json.loads(line) for line in instance.output().splitlines() if '"s3 audit' in line]


def problems(instance):
    return " ".join(problem["message"] for problem in instance.json("top")["problems"])


def test_store_requests_are_counted_by_kind(instance, origin):
    def counts():
        return {kind: instance.metric("larder_dataset_store_requests_total", kind=kind)
                for kind in ("get", "head", "list", "write", "delete")}

    origin.put("stored", b"1")
    origin.reset()
    s3 = serve(instance, writable(origin, "WriteThrough"))
    assert get(s3, "stored") == b"1"
    s3.list_objects_v2(Bucket="data")
    s3.put_object(Bucket="data", Key="new", Body=b"2")
    s3.delete_object(Bucket="data", Key="stored")
    assert all(counts().values()), counts()
    wait_for("the store to count as many", lambda: sum(counts().values()) == origin.stats()["requests"])
    seen = instance.json("top", "--interval=0.1")
    (data,), (use,) = seen["datasets"], seen["gateway"]
    assert (data["store_requests"], data["mode"], data["sources"]) == (counts(), "WriteThrough", ["s3://bucket/"])
    assert data["written_bytes"] == instance.metric("larder_dataset_written_bytes_total") == 1
    assert [use[name] for name in ("dataset", "key", "requests", "errors", "sent_bytes", "received_bytes")] == [
        "default/data", "client", 4, 0, 1, 1] and use["latency_us"] > 0
    text = instance.cli("top", "--interval=0.1", check=0).stdout
    assert text.split("STORE REQUESTS")[1].splitlines()[1].split() == ["default/data", *(f"{n:.0f}" for n in counts().values())]
    assert text.split("S3 GATEWAY")[1].splitlines()[1].split()[:3] == ["default/data", "client", "4"]


def test_the_audit_log_and_the_metrics_name_operations_and_keys(instance):
    s3 = serve(instance, SCRATCH, "--s3-audit")
    s3.put_object(Bucket="data", Key="a", Body=b"12345")
    s3.copy_object(Bucket="data", Key="b", CopySource="data/a")
    assert get(s3, "b") == b"12345" and not problems(instance)
    s3.delete_object_tagging(Bucket="data", Key="b")
    s3.list_objects_v2(Bucket="data", Prefix="p/")
    s3.delete_objects(Bucket="data", Delete={"Objects": [{"Key": "a"}, {"Key": "b"}], "Quiet": True})
    assert error_of(client(instance.endpoint, ("stranger", "x")).list_buckets) == "InvalidAccessKeyId"
    wait_for("the lines", lambda: len(audit(instance)) == 9)
    fields = ("operation", "key", "copy_source", "prefix", "unknown_access_key")
    assert sorted(" ".join(line[name] for name in fields if name in line) for line in audit(instance)) == [
        "CopyObject b data/a", "DeleteObjectTagging b", "DeleteObjects", "DeleteObjects a", "DeleteObjects b", "GetObject b",
        "ListBuckets stranger", "ListObjectsV2 p/", "PutObject a"]
    own = {"dataset": "default/data", "key": "client"}
    assert instance.metric("larder_s3_dataset_requests_total", status="2xx", **own) == 6
    assert instance.metric("larder_s3_dataset_bytes_total", direction="sent", **own) == 5
    assert instance.metric("larder_s3_response_seconds_count", **own) == 6
    assert "the last with InvalidAccessKeyId" in problems(instance)


def test_only_bytes_that_were_sent_count(origin, instance):
    size = 48 << 20
    origin.put("large", bytes(size))
    s3 = serve(instance, s3_dataset(origin.endpoint), "--s3-audit")
    instance.cli("load", "data", check=0)
    url = urllib.parse.urlsplit(s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": "large"}))
    with socket.create_connection(("127.0.0.1", instance.port)) as connection:
        connection.sendall(f"GET {url.path}?{url.query} HTTP/1.1\r\nHost: {url.netloc}\r\n\r\n".encode())
        assert len(connection.recv(1 << 20, socket.MSG_WAITALL)) == 1 << 20
    wait_for("the line", lambda: audit(instance))
    line = audit(instance)[0]
    assert not line["complete"] and 1 << 19 < line["bytes"] < size // 2
    assert instance.metric("larder_s3_sent_bytes_total") == line["bytes"]


def test_a_broken_key_file_is_a_problem_and_fails_the_health_check(instance):
    serve(instance, SCRATCH)
    assert requests.get(f"{instance.endpoint}/healthz").status_code == 200
    instance.keys.write_text(KEY_FILE + "LARDER_DATASETS=data\n")
    wait_for("the health check to fail", lambda: requests.get(f"{instance.endpoint}/healthz").status_code == 503)
    assert "line 3: LARDER_DATASETS takes NAMESPACE/NAME" in problems(instance)
    instance.keys.write_text(KEY_FILE)
    wait_for("the problem to go", lambda: not problems(instance))


def replace_keys(instance, text):
    """In one step, because a file that is read while it is empty has no keys."""
    new = shutil.copy(instance.keys, instance.folder / "keys.new")
    new.write_text(text)
    new.replace(instance.keys)


def test_a_mistake_in_one_section_leaves_the_other_keys(instance):
    s3 = serve(instance, SCRATCH)
    replace_keys(instance, KEY_FILE + "[new]\nAWS_ACCESS_KEY_ID=new\nAWS_SECRET_ACCESS_KEY=s\nLARDER_DATASET=a/b\n")
    wait_for("the problem", lambda: "line 6: unknown name" in problems(instance))
    assert error_of(s3.list_buckets) is None and requests.get(f"{instance.endpoint}/healthz").status_code == 200
    assert error_of(client(instance.endpoint, ("new", "s")).list_buckets) == "InvalidAccessKeyId"


def test_a_worker_that_starts_with_a_mistake_accepts_the_intact_sections(instance):
    s3 = serve(instance, SCRATCH)
    section = "[{0}]\nAWS_ACCESS_KEY_ID={0}\nAWS_SECRET_ACCESS_KEY=s\n{1}=a/b\n".format
    intact = KEY_FILE + section("team", "LARDER_DATASETS")
    replace_keys(instance, intact + section("new", "LARDER_DATASET"))
    wait_for("the problem", lambda: "accepts only 1 of its keys" in problems(instance))
    instance.kill_worker()
    wait_for("the log message", lambda: "line 10: unknown name; until that is fixed, the gateway accepts only 2" in instance.output())
    team, new = (client(instance.endpoint, (name, "s")) for name in ("team", "new"))
    wait_for("the list of Datasets", lambda: error_of(s3.list_buckets) is None)
    assert s3.list_buckets()["Buckets"] and not team.list_buckets()["Buckets"]
    assert error_of(new.list_buckets) == "InvalidAccessKeyId"
    instance.keys.write_text(intact + section("new", "LARDER_DATASETS"))
    wait_for("the corrected key", lambda: error_of(new.list_buckets) is None)


def test_up_refuses_a_mistake_in_one_section(instance, folder):
    (folder / "keys").write_text(KEY_FILE + "[new]\nLARDER_DATASET=a/b\n")
    done = instance.try_up(SCRATCH, ["--s3", f"127.0.0.1:{free_port()}", "--s3-keys", folder / "keys"])
    assert done.returncode != 0 and "line 4: unknown name" in done.stderr


def test_staged_data_is_labeled_with_its_key(instance):
    serve(instance, SCRATCH).put_object(Bucket="data", Key="a/b", Body=b"data")
    blob, = blobs(instance)
    assert b"default/data:/a/b\0" in blob.read_bytes()


def test_another_expected_owner_is_denied(instance):
    s3, where, account = serve(instance, SCRATCH), {"Bucket": "data", "Key": "k"}, "111122223333"
    s3.put_object(**where, Body=b"kept", ExpectedBucketOwner=s3.list_buckets()["Owner"]["ID"])
    for call in s3.get_object, s3.put_object, s3.delete_object:
        assert error_of(call, **where, ExpectedBucketOwner=account) == "AccessDenied"
    assert error_of(s3.copy_object, Bucket="data", Key="copy", CopySource=where, ExpectedSourceBucketOwner=account) == "AccessDenied"
    assert get(s3, "k") == b"kept"


def test_up_refuses_a_mistake_in_the_ldap_settings(instance, folder):
    (folder / "ldap.yaml").write_text("url: ldaps://localhost\ncaCert: /etc/ca.pem\n")
    done = instance.try_up(SCRATCH, ["--s3", f"127.0.0.1:{free_port()}", "--s3-ldap", folder / "ldap.yaml"])
    assert done.returncode == 1 and "line 2: caCert takes the PEM text" in done.stderr


@pytest.mark.parametrize("origins", ["app.example", "https://a.example,https://b.example/", "https://*.example"])
def test_an_origin_that_no_browser_sends_is_refused(instance, origins):
    done = instance.try_up(SCRATCH, ["--s3", "127.0.0.1:1", "--s3-cors", origins])
    assert done.returncode == 2 and "origins without a path" in done.stderr


def test_only_the_listed_origins_pass_cors(instance):
    s3 = serve(instance, SCRATCH, "--s3-cors", "https://a.example,https://b.example")
    url = s3.generate_presigned_url("put_object", {"Bucket": "data", "Key": "k"})
    for origin, allowed in (("https://b.example", True), ("https://b.example.org", False)):
        preflight = requests.options(url, headers={"Origin": origin, "Access-Control-Request-Method": "PUT"})
        put = requests.put(url, data=b"x", headers={"Origin": origin})
        assert (preflight.status_code, put.status_code) == (200 if allowed else 403, 200)
        assert {one.headers.get("Access-Control-Allow-Origin") for one in (preflight, put)} == {origin if allowed else None}
