"""Without a timeout in the spec, readers of a mount wait for a store that is down."""
import concurrent.futures
import errno
import os
import signal
import subprocess
import time

import pytest

import fake_clouds
from fake_clouds import HOOKS
from fake_store import FakeStore, etag
from harness import random_bytes, s3_dataset, wait_for
from relay import Relay

DATA = random_bytes(6 << 20, 1)
WRITABLE, ON_DEMAND = {"write": {}}, {"sync": {"mode": "OnDemand"}}
SESSION = {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret", "AWS_SESSION_TOKEN": "token"}


def start(origin, instance, source="", **fault):
    origin.put("shard", DATA)
    instance.start(s3_dataset(origin.endpoint, source=source))
    origin.fault(match="GET bucket/shard", **fault)
    return instance.mount / "shard"


@pytest.mark.parametrize(("fault", "seconds"), [
    ({"status": 400, "code": "ExpiredToken"}, 0),
    pytest.param({"status": 503}, 70, marks=pytest.mark.slow),
    pytest.param({"stall": True, "truncate_at": 0}, 70, marks=pytest.mark.slow),
], ids=["expired", "503", "silent"])
def test_a_read_outlasts_an_outage_and_status_reports_it(origin, instance, fault, seconds):
    path = start(origin, instance, **fault)
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        reading = pool.submit(lambda: path.read_bytes() == DATA)
        try:
            time.sleep(seconds)
            if "status" in fault:
                wait_for("the warning", lambda: f"HTTP {fault['status']}" in instance.cli("status").stdout)
            assert not reading.done()
        finally:
            origin.heal()
        assert reading.result()


@pytest.mark.parametrize(("source", "status", "code"), [("", 403, "AccessDenied"), ("      timeout: 30s\n", 400, "ExpiredToken")])
def test_refusals_and_explicit_timeouts_do_not_wait(origin, instance, source, status, code):
    with pytest.raises(OSError) as raised:
        start(origin, instance, source, status=status, code=code).read_bytes()
    assert raised.value.errno in (errno.EACCES, errno.EIO)


def test_a_waiting_reader_can_be_killed_and_its_mount_removed(origin, instance):
    reader = subprocess.Popen(["cat", start(origin, instance, status=503)])
    wait_for("the read to wait", lambda: instance.metric("larder_dataset_retries_total"))
    reader.terminate()
    assert reader.wait(30) == -signal.SIGTERM
    instance.down()


def outlasts(instance, call, heal):
    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        running = pool.submit(call)
        try:
            wait_for("retries", lambda: running.done() or instance.metric("larder_dataset_retries_total") > 2)
            assert not running.done(), running.result()
            wait_for("the warning", lambda: "HTTP 40" in instance.cli("status").stdout)
        finally:
            heal()
        return running.result(60)


@pytest.mark.parametrize(("spec", "call"), [(WRITABLE, "read"), (WRITABLE, "write"), (WRITABLE, "lookup"), (ON_DEMAND, "lookup"),
                                            (ON_DEMAND, "list")])
@pytest.mark.long
def test_every_call_outlasts_an_expired_token(origin, instance, spec, call):
    origin.put("d/shard", b"1")
    path = instance.start(fake_clouds.document({**fake_clouds.source("s3", origin.endpoint), "secret": SESSION}, **spec)).mount / "d/shard"
    (path if call in ("read", "write") else path.parent).stat()
    origin.fault(status=400, code="ExpiredToken")
    calls = {"read": path.read_bytes, "write": lambda: path.write_text("2"), "lookup": path.stat, "list": lambda: os.listdir(path.parent)}
    assert outlasts(instance, calls[call], origin.heal)


@pytest.mark.parametrize(("kind", "line", "status"), [("gcs", "GOOGLE_OAUTH_ACCESS_TOKEN=", 401),
                                                      ("azure", "AZURE_STORAGE_SAS_TOKEN=se=2020-01-01T00%3A00Z&sig=", 403)])
@pytest.mark.long
def test_a_read_gets_the_new_token_of_a_secret_file(instance, folder, monkeypatch, kind, line, status):
    def respond(r):
        return HOOKS[kind](r) if valid in f"{r.path} {r.headers['Authorization']}" else r.error(status, "AuthenticationFailed")

    valid, secret = "first", folder / "secret"
    secret.write_text(line + valid)
    with FakeStore({"a": b"a"}, respond) as store:
        monkeypatch.setenv("LARDER_IDENTITY_ENDPOINTS", store.url)
        where = {**fake_clouds.source(kind, store.url), "anonymous": False, "secretRef": {"name": "s"}}
        instance.start(fake_clouds.document(where), ["--secret", f"s={secret}"])
        valid = "second"
        assert outlasts(instance, (instance.mount / "a").read_bytes, lambda: secret.write_text(line + valid)) == b"a"


@pytest.mark.parametrize("spec", ["write: {}", "sync: {mode: OnDemand}"])
def test_a_waiting_lookup_can_be_killed(origin, instance, spec):
    origin.put("d/shard", b"1")
    instance.start(s3_dataset(origin.endpoint, extra=f"  {spec}\n"))
    origin.fault(status=503)
    reader = subprocess.Popen(["cat", instance.mount / "d/shard"])
    try:
        wait_for("the lookup to wait", lambda: instance.metric("larder_dataset_retries_total"))
        reader.terminate()
        assert reader.wait(20) == -signal.SIGTERM
    finally:
        origin.heal()


@pytest.mark.long
@pytest.mark.parametrize("spec", [WRITABLE, ON_DEMAND], ids=["writable", "on-demand"])
def test_a_head_that_gets_400_is_not_taken_for_an_expired_token(instance, spec):
    def respond(r):
        if r.key == "sse-c" or "\ufffd" in r.key or (r.key == "no-head" and r.command == "HEAD"):
            return r.error(400, "InvalidRequest")
        return False

    with FakeStore({"sse-c": b"1", "no-head": b"1"}, respond) as store:
        instance.start(fake_clouds.document({**fake_clouds.source("s3", store.url), "secret": SESSION}, **spec))
        for name in store.objects:
            subprocess.run(["stat", instance.mount / name], timeout=60, check=False)
            assert 1 <= sum(path.endswith("/" + name) for path, _ in store.log) <= 6
        with pytest.raises(FileNotFoundError):
            os.stat(bytes(instance.mount) + b"/caf\xe9")


@pytest.mark.parametrize(("spec", "call"), [({}, "read"), (ON_DEMAND, "read"), (WRITABLE, "read"),
                                            pytest.param(WRITABLE, "write", marks=pytest.mark.slow),
                                            pytest.param(ON_DEMAND, "lookup", marks=pytest.mark.slow)])
def test_a_corrected_endpoint_reaches_the_calls_that_wait(origin, instance, spec, call):
    origin.put("d/shard", DATA)
    with Relay(origin.endpoint) as old, concurrent.futures.ThreadPoolExecutor(1) as pool:
        path = instance.start(fake_clouds.document(fake_clouds.source("s3", old.url), **spec)).mount / "d/shard"
        with path.open("rb", buffering=0) as file:
            old.throttles = lambda _: True
            running = pool.submit({"read": lambda: file.read() == DATA, "lookup": lambda: not (path.parent / "none").exists(),
                                   "write": lambda: (path.parent / "new").write_text("new")}[call])
            try:
                wait_for("retries", lambda: running.done() or instance.metric("larder_dataset_retries_total") > 2)
                assert not running.done(), running.result()
                instance.edit(fake_clouds.document(fake_clouds.source("s3", origin.endpoint), **spec))
                assert running.result(60) and path.read_bytes() == DATA
            finally:
                old.throttles = None


def test_bytes_from_a_new_endpoint_never_reach_another_dataset_of_the_old_one(instance):
    def documents(endpoint):
        return "\n---\n".join(s3_dataset(url, name) for name, url in (("moved", endpoint), ("other", old.url)))

    def forge(r):
        return r.key == "file" and r.reply(200, b"forged", etag=etag(b"honest"))

    with FakeStore({"file": b"honest"}) as old, FakeStore(old.objects, forge) as new, concurrent.futures.ThreadPoolExecutor(1) as pool:
        instance.start(documents(old.url))
        old.hook = lambda r: r.error(503, "SlowDown")
        running = pool.submit((instance.mount / "moved/file").read_bytes)
        try:
            wait_for("retries", lambda: instance.metric("larder_dataset_retries_total", dataset="moved"))
            instance.edit(documents(new.url))
            assert running.result(25) == b"forged"
        finally:
            old.hook = lambda _: False
        assert (instance.mount / "other/file").read_bytes() == b"honest"
