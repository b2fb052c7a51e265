"""Change events: from moto's SQS, SNS and EventBridge, from MinIO, through Azurite's queues, and from a stand-in for Pub/Sub."""
import base64
import contextlib
import email.utils
import json
import os
import random
import subprocess
import threading
import urllib.error
import urllib.parse
import urllib.request

import boto3
import pytest
from moto.server import ThreadedMotoServer

import cloud_servers
import fake_clouds
import real_stores
from fake_clouds import answer, document, source
from fake_store import FakeStore
from harness import Origin, free_port, s3_dataset, wait_for
from test_gateway import KEYS, SEED, client, serve
from writable import files_of

SECRET = {"AWS_ACCESS_KEY_ID": "access", "AWS_SECRET_ACCESS_KEY": "secret-key"}
WEBHOOK = {"events": {"webhook": True}}
ODD_KEY = "p/a b+c%2Fé"


def status(instance):
    return instance.json("status")["datasets"][0]


def shows(instance, files):
    def same():
        with contextlib.suppress(OSError):  # a file can change between the listing and the read
            return files_of(instance.mount) == files
    wait_for(f"the mount to show {files}", same, 60)


TOKEN = ":".join(KEYS)


def records(*keys, bucket="bucket"):
    return json.dumps({"Records": [{"eventSource": "aws:s3", "s3": {"bucket": {"name": bucket},
                                    "object": {"key": urllib.parse.quote_plus(key)}}} for key in keys]}).encode()


def post(instance, body, token=TOKEN, dataset="data"):
    request = urllib.request.Request(f"{instance.endpoint}/_events/{dataset}", body, {"Authorization": f"Bearer {token}"})
    try:
        with urllib.request.urlopen(request) as response:
            return response.status
    except urllib.error.HTTPError as error:
        return error.code


@pytest.fixture
def aws():
    server = ThreadedMotoServer("127.0.0.1", port := free_port(), verbose=False)
    server.start()
    url = f"http://127.0.0.1:{port}"
    urllib.request.urlopen(f"{url}/moto-api/reset", b"").close()
    yield url, lambda service: boto3.client(service, "us-east-1", endpoint_url=url, aws_access_key_id="a", aws_secret_access_key="b")
    server.stop()


@pytest.mark.parametrize("route", ["sqs", pytest.param("sns", marks=pytest.mark.slow), pytest.param("events", marks=pytest.mark.slow)])
def test_a_queue_keeps_the_tree_fresh_and_keeps_foreign_messages(instance, aws, route):
    url, service = aws
    s3, sqs = service("s3"), service("sqs")
    s3.create_bucket(Bucket="bucket")
    s3.put_object(Bucket="bucket", Key="p/old", Body=b"old")
    queue = sqs.create_queue(QueueName="changes")["QueueUrl"]
    arn = sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=["QueueArn"])["Attributes"]["QueueArn"]
    events = ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]
    targets = {"QueueConfigurations": [{"QueueArn": arn, "Events": events}]}
    if route == "sns":
        topic = service("sns").create_topic(Name="changes")["TopicArn"]
        service("sns").subscribe(TopicArn=topic, Protocol="sqs", Endpoint=arn)
        targets = {"TopicConfigurations": [{"TopicArn": topic, "Events": events}]}
    elif route == "events":
        service("events").put_rule(Name="changes", EventPattern='{"source": ["aws.s3"]}')
        service("events").put_targets(Rule="changes", Targets=[{"Id": "1", "Arn": arn}])
        targets = {"EventBridgeConfiguration": {}}
    s3.put_bucket_notification_configuration(Bucket="bucket", NotificationConfiguration=targets)
    instance.start(document({**source("s3", url, "p"), "secret": SECRET}, sync={"events": {"queue": queue}}, preload={}))
    for body in ("an order", records("p/old", bucket="other").decode()):
        sqs.send_message(QueueUrl=queue, MessageBody=body)
    s3.put_object(Bucket="bucket", Key=ODD_KEY, Body=b"new file")
    s3.put_object(Bucket="bucket", Key="elsewhere", Body=b"x")
    wait_for("the preload", lambda: status(instance)["content_bytes"] == len(b"old" + b"new file"), 60)
    s3.delete_object(Bucket="bucket", Key="p/old")
    shows(instance, {ODD_KEY[2:]: b"new file"})

    def left():
        return sum(map(int, sqs.get_queue_attributes(QueueUrl=queue, AttributeNames=[
            "ApproximateNumberOfMessages", "ApproximateNumberOfMessagesNotVisible"])["Attributes"].values()))
    wait_for("the messages to be deleted", lambda: left() == 2)
    assert status(instance)["events_refused"] == 2 and "no change events" in str(status(instance)["warnings"])
    assert instance.metric("larder_dataset_event_lag_seconds") > 0


def test_a_missing_queue_is_reported(instance, aws):
    url, service = aws
    service("s3").create_bucket(Bucket="bucket")
    instance.start(document({**source("s3", url), "secret": SECRET}, sync={"events": {"queue": f"{url}/123456789012/missing"}}))
    wait_for("a warning", lambda: str(status(instance)["warnings"]), 30, lambda text: "not received" in text and "Queue" in text)


def test_a_directory_appears_with_the_event_for_its_marker(instance):
    marker, objects = "runs/.larder-incomplete-7", {f"pad/{i}": b"x" for i in range(40)}
    with FakeStore(objects, lambda r: "list-type" in r.query and r.listing()) as store:
        serve(instance, document(source("s3", store.url), sync=WEBHOOK))
        for key in marker, "runs/7/model", "runs/7/config":
            objects |= {key: b"", f"after {len(objects)}": b""}
            assert post(instance, records(key, list(objects)[-1])) == 200
            shows(instance, {key: data for key, data in objects.items() if not key.startswith("runs/7/")})
        del objects[marker]
        assert post(instance, records(marker)) == 200
        shows(instance, objects)


def test_any_changes_give_the_tree_of_a_full_listing(instance):
    """Events come repeated and out of order. Padding keeps a full listing from being cheaper."""
    print("seed", SEED)
    rng, names = random.Random(SEED), ["a", "a-", "b", "", "b_$folder$"]
    objects = {f"pad/{i}": b"x" for i in range(40)}
    with FakeStore(objects, lambda r: "list-type" in r.query and r.listing(
            extra=lambda _: "<LastModified>2024-01-02T03:04:05.000Z</LastModified>")) as store:
        serve(instance, document(source("s3", store.url), sync=WEBHOOK))
        for _ in range(int(os.environ.get("LARDER_EVENT_ROUNDS", "6"))):
            own = [key for key in objects if not key.startswith("pad/")]
            changed = rng.sample(own, min(len(own), rng.randint(0, 4)))
            for key in changed:
                del objects[key]
            for _ in range(rng.randint(0, 4)):
                changed.append("/".join([rng.choice(names[:3]), *rng.choices(names, k=rng.randint(0, 2))]))
                objects[changed[-1]] = rng.randbytes(rng.randint(0, 1))
            objects["pad/0"] += b"x"
            before, keys = status(instance)["version"], [*changed, *changed, "pad/0"]
            store.log.clear()
            assert post(instance, records(*rng.sample(keys, len(keys)))) == 200
            after = wait_for("a version", lambda: status(instance), 30, lambda s, before=before: s["version"] > before)
            assert all("prefix=" in path for path, _ in store.log), store.log
            instance.cli("sync", "data", check=0)
            assert status(instance)["version"] == after["version"], (changed, objects)


def test_the_webhook_checks_its_input_and_survives_a_kill(instance, origin):
    origin.put("first", b"1")
    serve(instance, s3_dataset(origin.endpoint, extra="  sync: {events: {webhook: true}}\n"))
    assert [post(instance, records("x"), token) for token in (f"{KEYS[0]}:wrong", "nobody:", "")] == [403] * 3
    assert post(instance, records("x"), dataset="other") == 404
    assert [post(instance, body) for body in (b"{", b"[" * 100_000, records("x", bucket="other"), b"")] == [202, 202, 202, 200]
    with contextlib.suppress(OSError):  # the connection is closed before the body has been sent
        assert post(instance, bytes(2 << 20)) == 400
    origin.put("second", b"2")
    before = origin.stats()["requests"]
    assert post(instance, records("second")) == 200
    wait_for("the file", (instance.mount / "second").exists)
    assert origin.stats()["requests"] - before == 1
    origin.put("third", b"3")
    origin.fault(status=503, code="SlowDown")
    assert post(instance, records("third")) == 200
    instance.kill_worker()
    origin.heal()
    shows(instance, {"first": b"1", "second": b"2", "third": b"3"})


@pytest.mark.slow
def test_a_mount_follows_a_steady_stream(instance, origin):
    origin.put("d/kept", b"kept")
    serve(instance, s3_dataset(origin.endpoint, extra="  sync: {events: {webhook: true}}\n"))
    with open(instance.mount / "d/kept", "rb") as kept, os.scandir(instance.mount / "d") as listing:
        next(listing)
        for i in range(40):
            origin.put("d/latest", b"%d" % i)
            assert post(instance, records("d/latest")) == 200
            shows(instance, {"d/kept": b"kept", "d/latest": b"%d" % i})
        assert kept.read() == b"kept"


def test_a_pubsub_subscription_is_pulled_and_acknowledged(instance):
    """After the REST reference of projects.subscriptions."""
    objects, waiting, leased = {"old": b"old"}, {}, {}

    def pubsub(r):
        name, _, method = r.path.partition(":")
        if name != "/v1/projects/p/subscriptions/s":
            return fake_clouds.gcs(r)
        if method == "pull":
            batch = [waiting.popitem() for _ in range(len(waiting))]
            leased.update(batch)
            return answer(r, {"receivedMessages": [{"ackId": ack, "message": m} for ack, m in batch]} if batch else {})
        for ack in json.loads(r.body)["ackIds"] if method == "acknowledge" else ():
            del leased[ack]
        return answer(r, {})

    with FakeStore(objects, pubsub) as store:
        instance.start(document(source("gcs", store.url), sync={"events": {"queue": f"{store.url}/v1/projects/p/subscriptions/s"}}))
        objects |= {"old": b"replaced", ODD_KEY: b"new"}
        for i, (kind, key) in enumerate([("FINALIZE", "old"), ("DELETE", "old"), ("FINALIZE", ODD_KEY)]):
            waiting[f"ack-{i}"] = {"data": "e30=", "messageId": str(i), "publishTime": "2026-01-02T03:04:05.678Z",
                                   "attributes": {"eventType": f"OBJECT_{kind}", "bucketId": "bucket", "objectId": key}}
        shows(instance, objects)
        wait_for("the acknowledgements", lambda: not waiting and not leased)


@pytest.mark.heavy
def test_an_azure_queue_is_read(instance, folder):
    """Azurite makes no events, so the test posts them as Event Grid does."""
    with cloud_servers.azure(folder) as store, cloud_servers.azure_queues(folder) as queues:
        def call(method, path, body=b""):
            headers = {"x-ms-date": email.utils.formatdate(usegmt=True), "x-ms-version": "2021-12-02"}
            lines = [method, "", "", str(len(body) or ""), *[""] * 8, *map(":".join, headers.items()),
                     "/account/account" + path.replace("?comp=", "\ncomp:")]
            headers["Authorization"] = "SharedKey account:" + cloud_servers.azure_signature("\n".join(lines))
            return cloud_servers.send(method, queues + path, body, headers)
        call("PUT", "/changes")
        store.put("old", b"old")
        instance.start(document({**source("azure", store.url), "secret": store.secret}, sync={"events": {"queue": f"{queues}/changes"}}))
        files = {f"{ODD_KEY}{i}": b"new" for i in range(40)}
        for key, data in files.items():
            store.put(key, data)
            event = {"subject": f"/blobServices/default/containers/bucket/blobs/{key}", "eventType": "Microsoft.Storage.BlobCreated"}
            call("POST", "/changes/messages", b"<QueueMessage><MessageText>%s</MessageText></QueueMessage>"
                 % base64.b64encode(json.dumps(event).encode()))
        shows(instance, {"old": b"old", **files})
        wait_for("the deletions", lambda: "DELETE" in (log := next(folder.glob("azurite-queue-*.out")).read_text()) and
                 sum("DELETE" in line and " 204 " in line for line in log.splitlines()) == len(files))
        assert not status(instance)["warnings"]


@pytest.mark.heavy
@pytest.mark.parametrize("versioned", [False, True])
def test_minio_posts_its_events(instance, folder, monkeypatch, versioned):
    port = free_port()
    monkeypatch.setattr("test_gateway.free_port", lambda: port)
    for name, value in {"ENABLE": "on", "ENDPOINT": f"http://127.0.0.1:{port}/_events/data", "AUTH_TOKEN": ":".join(KEYS),
                        "QUEUE_DIR": str(folder / "queue")}.items():
        monkeypatch.setenv(f"MINIO_NOTIFY_WEBHOOK_{name}_LARDER", value)
    with real_stores.minio(folder, tuple(SECRET.values())) as url:
        s3 = client(url, tuple(SECRET.values()))
        s3.create_bucket(Bucket="bucket")
        if versioned:
            s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        s3.put_object(Bucket="bucket", Key="old", Body=b"old")
        serve(instance, document({**source("s3", url), "secret": SECRET}, sync=WEBHOOK))
        s3.put_bucket_notification_configuration(Bucket="bucket", NotificationConfiguration={"QueueConfigurations": [
            {"QueueArn": "arn:minio:sqs::LARDER:webhook", "Events": ["s3:ObjectCreated:*", "s3:ObjectRemoved:*"]}]})
        s3.put_object(Bucket="bucket", Key=ODD_KEY, Body=b"new")
        s3.delete_object(Bucket="bucket", Key="old")
        shows(instance, {ODD_KEY: b"new"})
        before = status(instance)["version"]
        instance.cli("sync", "data", check=0)
        assert status(instance)["version"] == before


def test_large_directories_are_listed_in_parallel_and_small_ones_are_not(instance, folder):
    shapes = {"large": [f"top/{i}/x:1x1500" for i in range(12)] + ["top/README:1"], "small": [f"{i}/x:1x100" for i in range(60)]}
    (folder / "store").mkdir()
    origin = Origin(folder / "store", "--delimiter", "--first-byte-ms", "50",
                    *(word for name, keys in shapes.items() for key in keys for word in ("--synthetic", f"bucket/{name}/{key}")))
    try:
        instance.start(document(source("s3", origin.endpoint, "large")) + "\n---\n" +
                       document(source("s3", origin.endpoint, "small")).replace('"data"', '"small"'))
        assert [d["files"] for d in instance.json("status")["datasets"]] == [18_001, 6000]
        for name, most in (("data", 65), ("small", 7)):
            origin.reset()
            instance.cli("sync", name, check=0)
            assert origin.stats()["requests"] in range(27 if name == "data" else 7, most + 1)
    finally:
        origin.stop()


@pytest.mark.parametrize("spec", [{"sync": {"mode": "OnDemand", **WEBHOOK}}, {"sync": WEBHOOK, "write": {}}], ids=["on-demand", "writable"])
def test_events_end_long_lifetimes(instance, origin, spec):
    for key in "d/changed", "d/deleted":
        origin.put(key, b"1")
    serve(instance, document(source("s3", origin.endpoint), freshness={"listings": "1h", "attributes": "1h"}, **spec))
    shows(instance, {"d/changed": b"1", "d/deleted": b"1"})
    origin.delete("d/deleted")
    for key in "d/changed", "e/f/new":
        origin.put(key, b"22")
    assert post(instance, records("d/changed", "d/deleted", "e/f/new")) == 200
    shows(instance, {"d/changed": b"22", "e/f/new": b"22"})


def test_doctor_on_the_node_sees_its_own_event(instance, origin):
    origin.put("a", b"1")
    serve(instance, document(source("s3", origin.endpoint), sync=WEBHOOK, write={}))
    with subprocess.Popen(instance.command_of("doctor", "data", "-o", "json"), stdout=subprocess.PIPE) as doctor:
        [directory] = wait_for("its directory", lambda: list(origin.root.glob("bucket/.larder-doctor-*")))
        assert post(instance, records(f"{directory.name}/small")) == 200
        [report] = json.load(doctor.stdout)
    findings = {step["step"]: step["finding"] for step in report["steps"]}
    assert findings["round-trip"] == "ok" and findings["kernel"] != "unknown", report
    assert files_of(origin.root / "bucket") == {"a": b"1"}


@pytest.mark.slow
def test_a_long_empty_pull_is_no_error(instance):
    answered = threading.Event()

    def respond(r):
        if not r.path.endswith(":pull"):
            return fake_clouds.gcs(r)
        answered.wait(50)
        answered.set()
        return answer(r, {})

    with FakeStore({"a": b"1"}, respond) as store:
        instance.start(document(source("gcs", store.url), sync={"events": {"queue": f"{store.url}/v1/projects/p/subscriptions/s"}}))
        while not answered.wait(1):
            assert not status(instance)["warnings"]
