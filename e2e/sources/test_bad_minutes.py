"""A service's bad minute delays reads and listings, and fails none. All servers are stand-ins on loopback."""
import os
import time

import pytest

from fake_clouds import HOOKS, document, source
from harness import wait_for
from test_cloud_access import private, tokens  # noqa: F401
from test_store_quirks import contents, serve  # noqa: F401

# ruff: noqa: F811


@pytest.mark.parametrize(("kind", "status"), [("gcs", 503), ("azure", 410)])
def test_a_read_waits_for_a_busy_token_service(private, tokens, instance, monkeypatch, kind, status):
    monkeypatch.setenv("LARDER_IDENTITY_ENDPOINTS", private[kind].url)
    tokens.life = 2
    instance.start(document({**source(kind, private[kind].url), "anonymous": False}))
    end = max(tokens.expiry.values())
    tokens.life, tokens.hook = 3600, lambda r: r.reply(status) if time.time() < end + 3 else tokens.respond(r)
    wait_for("the token to expire", lambda: time.time() > end)
    assert contents(instance) == {"a": b"a"}


def test_a_slow_first_byte_is_waited_for(serve, instance):
    store = serve({"a": b"a"}, lambda r: time.sleep(11 if "list-type" in r.query else 0))
    instance.start(document({**source("s3", store.url), "timeout": "2m"}))
    assert contents(instance) == {"a": b"a"}


@pytest.mark.parametrize("route", ["/tree/", "/resolve/"])
def test_listings_and_loads_wait_for_the_next_window_of_the_hub(serve, instance, route):
    ends = []

    def hook(r):
        if route in r.path:
            ends.append(time.time() + 35)
            if time.time() < ends[0]:
                return r.reply(429, ratelimit=f'"api";r=0;t={int(ends[0] - time.time()) + 1}')
        return HOOKS["huggingFace"](r)

    instance.start(document({**source("huggingFace", serve({"a": b"a"}, hook).url), "timeout": "3s"}))
    instance.cli("load", "data", check=0)
    assert contents(instance) == {"a": b"a"}


def test_only_a_changed_file_of_the_hub_gets_a_new_mtime(serve, instance):
    store = serve({"changed": b"old", "same": b"x"}, HOOKS["huggingFace"])
    instance.start(document(source("huggingFace", store.url)))
    before = {name: os.stat(instance.mount / name).st_mtime for name in store.objects}
    store.objects["changed"] = b"newer"
    instance.cli("sync", "data", check=0)
    wait_for("the new version", lambda: os.stat(instance.mount / "changed").st_size == 5)
    assert [name for name in before if os.stat(instance.mount / name).st_mtime != before[name]] == ["changed"]


@pytest.mark.parametrize("revision", ["refs/pr/3", "refs/convert/parquet"])
def test_a_url_of_the_hub_takes_its_special_revisions_whole(serve, instance, revision):
    store = serve({}, HOOKS["huggingFace"])
    instance.daemon(f"hf://org/bucket@{revision}/folder", "--endpoint-url", store.url, "--no-sign-request")
    assert store.log[0][0] == "/api/models/org/bucket/revision/" + revision.replace("/", "%2F")
