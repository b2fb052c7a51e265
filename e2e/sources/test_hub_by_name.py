"""A Dataset with huggingFace.repos, through its mount and the gateway, against a stand-in for the Hub."""

import contextlib
import http.client
import json
import os
import re
import select

import pytest

from fake_clouds import document
from fake_hub import FakeHub
from harness import NAMES, WITHOUT, build_dir, random_bytes, wait_for

import peer_cluster

FILES = {"config.json": b"{}", "empty": b"", "sub dir/a+b.txt": b"nested", "model.safetensors": random_bytes(3 << 20, 1)}
SIZE = sum(map(len, FILES.values()))


@pytest.fixture
def hub():
    with FakeHub(token="hf_of_the_dataset") as server:
        server.first = server.commit("org/model", FILES)
        server.commit("datasets/org/rows", {"train.csv": b"a\n1\n"})
        server.commit("other/model", FILES)
        yield server


def dataset(hub, **spec):
    return document({**hub.source("org/*", "datasets/org/*"), "timeout": "1s"}, **spec)


def snapshot(mount, repo="models--org--model", ref="main"):
    return mount / repo / "snapshots" / (mount / repo / "refs" / ref).read_text()


def contents(top):
    return {str(path.relative_to(top)): path.read_bytes() for path in top.rglob("*") if path.is_file()}


def test_a_file_that_is_too_large_for_http_names_that_cause(instance, hub):
    entry = hub.entry
    hub.entry = lambda path, oid: {**entry(path, oid), "size": 60 * 10**9, "lfs": {"oid": oid.ljust(64, "0"), "size": 60 * 10**9}} \
        if path == "model.safetensors" else entry(path, oid)
    hub.send_blob = lambda r, _: r.reply(400)
    mount = instance.start(dataset(hub, volume={"openWait": "1ms"})).mount
    with pytest.raises(OSError, match="Input/output error"), open(snapshot(mount) / "model.safetensors", "rb") as weights:
        weights.read(8)
    wait_for("the cause", lambda: "files over 50 GB" in instance.cli("status").stdout, 10)


def test_the_mount_is_laid_out_as_the_cache_of_the_client(instance, hub):
    mount = instance.start(dataset(hub)).mount
    for name in "models--other--model", "spaces--org--model", ".locks/models--other--model", "models--org--a--b":
        assert not (mount / name).exists()
    (mount / ".locks/models--org--model").mkdir(parents=True, exist_ok=True)
    assert not os.listdir(mount) and not hub.log
    assert snapshot(mount).name == hub.first
    assert (snapshot(mount) / "config.json").read_bytes() == b"{}" and sum(hub.sent) < 100
    with open(snapshot(mount) / "model.safetensors", "rb"):
        assert sum(hub.sent) >= 3 << 20 or "passthrough" in WITHOUT, "an open fetches the whole file"
    assert contents(snapshot(mount)) == FILES
    assert contents(snapshot(mount, "datasets--org--rows")) == {"train.csv": b"a\n1\n"}
    absent = mount / "models--org--model/.no_exist" / hub.first
    assert (absent / "adapter_config.json").is_file() and not (absent / "config.json").exists()
    for name in "models--org--missing", "models--org--model/refs/missing", f"models--org--model/snapshots/{'0' * 40}":
        assert not (mount / name).exists()
    wait_for("the used repositories", lambda: sorted(os.listdir(mount)) == ["datasets--org--rows", "models--org--model"], 10)


def test_a_mistyped_model_gets_a_hint_about_its_name(instance, hub):
    assert not (instance.start(dataset(hub)).mount / "models--org--typo").exists()
    status = instance.cli("status").stdout
    assert "check the repository's name" in status and "Secret" not in status


def test_short_names_follow_their_full_names_and_status_lists_refusals(instance, hub):
    hub.full_names = {"model": "org/model", "foreign": "other/model"}
    mount = instance.start(dataset(hub)).mount
    assert contents(snapshot(mount, "models--model")) == FILES
    for name in "models--foreign", f"models--foreign/snapshots/{hub.refs['other/model']['main']}", "models--other--x":
        assert not (mount / name).exists()
    status = instance.cli("status", check=0).stdout
    assert "models/foreign was asked for and refused: other/model is not among" in status and "models/other/x was" in status
    for name in "org/model", "hf://org/model", "data:/org/model", "model":
        assert instance.json("load", name)["bytes_done"] >= SIZE
    assert instance.json("load", "org/model/*.json")["bytes_done"] == 2


def test_commands_take_the_files_of_a_model_by_its_name(instance, hub):
    instance.start(dataset(hub))
    assert instance.cli("cat", "org/model/config.json", check=0).stdout == "{}"
    assert instance.json("stat", "hf://org/model/config.json")["cache_state"] == "complete"
    for command in "ls", "where":
        assert "model.safetensors" in instance.cli(command, "org/model", check=0).stdout
    assert "org" in instance.cli("ls", "org/typo", check=1).stderr
    assert "huggingFace.repos" in instance.cli("load", "other/model", check=1).stderr


@pytest.mark.long
@pytest.mark.parametrize("status", [403, 429])
def test_a_denial_or_a_rate_limit_is_not_provoked_at_each_lookup(instance, hub, status):
    instance.start(dataset(hub))
    hub.failures["org/model"] = status
    for _ in range(10):
        assert str(status) in instance.cli("stat", "data:/models--org--model/refs/main", check=1).stderr
    assert len(hub.calls) < 10


@pytest.mark.long
def test_the_ranges_of_a_file_share_one_resolve(instance, hub):
    data, hub.resolve_seconds = random_bytes(48 << 20, 2), 0.1
    hub.commit("org/large", {"weights": data})
    mount = instance.start(document(hub.source("org/*")), ["--without=hedging"]).mount
    assert (snapshot(mount, "models--org--large") / "weights").read_bytes() == data
    assert hub.calls.count("resolve") == 1 and len(hub.sent) > 1


def test_revisions_are_pinned_and_share_their_files(instance, hub):
    mount = instance.start(dataset(hub)).mount
    old, changed = snapshot(mount), FILES | {"config.json": b"{ }"}
    assert contents(old) == FILES
    second = hub.commit("org/model", changed)
    hub.commit("org/model", {"moved": FILES["model.safetensors"]}, "refs/pr/1")
    instance.cli("sync", "data", check=0)
    wait_for("the new commit", lambda: snapshot(mount).name == second, 10)
    assert contents(snapshot(mount)) == changed and contents(old) == FILES
    assert contents(snapshot(mount, ref="refs/pr/1")) == {"moved": FILES["model.safetensors"]}
    assert sum(hub.sent) == SIZE + 3

    assert snapshot(mount).name == second
    third = hub.commit("org/model", {"a": b"a"})  # as a client that has asked the Hub itself
    assert (old.parent / third / "a").exists()
    assert snapshot(mount).name == third


def test_cached_models_outlast_an_outage_and_restarts(instance, hub):
    spec = dataset(hub, freshness={"attributes": "1s"})
    mount = instance.start(spec).mount
    instance.cli("load", "data:/models--org--model/snapshots/*/*.safetensors", check=0)
    assert sum(hub.sent) == 3 << 20
    instance.cli("load", "data:/models--org--model", check=0)
    assert sum(hub.sent) == SIZE
    hub.is_down = True
    with open(snapshot(mount) / "model.safetensors", "rb") as held:
        instance.kill_worker()
        assert held.read() == FILES["model.safetensors"]
    instance.interrupt()
    instance.log.close()
    instance.start(spec)
    assert contents(snapshot(mount)) == FILES
    with pytest.raises(OSError) as failure:
        snapshot(mount, "datasets--org--rows")
    assert not isinstance(failure.value, FileNotFoundError), "an outage must not look like a missing repository"


@pytest.mark.parametrize("status", [404, 422])
def test_a_failing_repository_keeps_its_ref_and_affects_no_other(instance, hub, status):
    mount = instance.start(dataset(hub)).mount
    assert snapshot(mount).name == hub.first and snapshot(mount, "datasets--org--rows").exists()
    hub.failures["org/model"] = status
    second = hub.commit("datasets/org/rows", {"a": b"a"})
    instance.cli("sync", "data", check=0)
    wait_for("the other repository's commit",
             lambda: (snapshot(mount).name, snapshot(mount, "datasets--org--rows").name) == (hub.first, second), 10)
    del hub.failures["org/model"], hub.refs["org/model"]["main"]
    instance.cli("sync", "data", check=0)
    wait_for("the deleted ref to go", lambda: not (mount / "models--org--model/refs/main").exists(), 10)


@pytest.mark.slow
@pytest.mark.parametrize("models", [1, 70])
def test_uncached_models_do_not_stall_cached_ones_in_an_outage(instance, hub, port, models):
    (instance.folder / "keys").write_text("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=client-secret\n")
    instance.start(document(hub.source("org/*")), ["--s3", f"127.0.0.1:{port}", "--s3-keys", instance.folder / "keys"])
    with contextlib.ExitStack() as stack:
        def ask(name):
            connection = stack.enter_context(contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=20)))
            connection.request("GET", f"/api/models/org/{name}", headers={"Authorization": "Bearer id:client-secret"})
            return connection

        assert ask("model").getresponse().status == 200
        hub.is_down = True
        waiting = [ask(f"new{n % models}").sock for n in range(70)]
        wait_for("most to be refused", lambda: len(select.select(waiting, [], [], 0)[0]) >= 70 - 16, 20)
        assert ask("model").getresponse().status == 200
        hub.is_down = False


def test_a_url_with_a_pattern(instance, hub):
    done = instance.daemon("hf://org/*", env=os.environ | {"HF_ENDPOINT": hub.url, "HF_TOKEN": hub.token})
    assert done.returncode == 0 and f"HF_HUB_CACHE={instance.mount}" in done.stdout, done
    assert contents(snapshot(instance.mount)) == FILES


def test_the_gateway_answers_as_the_hub_does(instance, hub, port):
    (instance.folder / "keys").write_text("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=client-secret\n")
    instance.start(dataset(hub), ["--s3", f"127.0.0.1:{port}", "--s3-keys", instance.folder / "keys"])

    def ask(path, method="GET", body=None, token="id:client-secret", **headers):
        connection = http.client.HTTPConnection("127.0.0.1", port, timeout=30)
        connection.request(method, path, body, {"Authorization": f"Bearer {token}", **headers})
        reply = connection.getresponse()
        reply.body = reply.read()
        connection.close()
        text = str(reply.headers) + ("" if "/resolve/" in path else reply.body.decode())
        assert hub.token not in text and "xet" not in text.lower()
        return reply

    assert ask("/api/models/org/model", token="id:wrong").status == 401
    for path in "/api/models/other/model", "/_hub/data/other/model/resolve/main/config.json":
        assert ask(path).headers["X-Error-Code"] == "RepoNotFound"
    assert ask("/api/models/org/model/commit/main", "POST", "{}").status == 501 and not hub.log

    info = json.loads(ask("/_hub/data/api/models/org/model").body)
    assert info["sha"] == hub.first and {one["rfilename"] for one in info["siblings"]} == set(FILES)
    assert [one["type"] for one in json.loads(ask("/api/models/org/model/tree/main").body)] == ["file"] * 3 + ["directory"]
    form = {"Content-Type": "application/x-www-form-urlencoded"}
    found = ask("/api/models/org/model/paths-info/main", "POST", "paths=sub+dir%2Fa%2Bb.txt&paths=none", **form)
    assert [one["size"] for one in json.loads(found.body)] == [6]
    assert ask("/api/models/org/model/paths-info/main", "POST", "paths=a&" * 40_000, **form).status == 413
    for name, data in FILES.items():
        path = f"/org/model/resolve/main/{name.replace(' ', '%20')}"
        head = ask(path, "HEAD").headers
        assert (head["X-Repo-Commit"], int(head["Content-Length"])) == (hub.first, len(data))
        assert head["X-Linked-Etag"].strip('"') == hub.commits[hub.first][name] and ask(path).body == data
    assert contents(snapshot(instance.mount)) == FILES and sum(hub.sent) == SIZE
    assert ask("/datasets/org/rows/resolve/main/train.csv", Range="bytes=2-").body == b"1\n"
    for path, code in {"none/resolve/main/a": "Repo", "model/resolve/none/a": "Revision", "model/resolve/main/a": "Entry"}.items():
        reply = ask(f"/org/{path}")
        assert (reply.status, reply.headers["X-Error-Code"]) == (404, f"{code}NotFound")

    hub.commit("org/many", {f"{n:04}": b"x" for n in range(1200)})
    first = ask("/api/models/org/many/tree/main?recursive=true")
    second = ask(re.match(r"<http://[^/]+(.*)>", first.headers["Link"])[1])
    assert [int(one["path"]) for page in (first, second) for one in json.loads(page.body)] == list(range(1200))


def test_a_cluster_fetches_once_and_a_new_node_needs_no_hub(folder):
    with peer_cluster.cluster(build_dir(), folder, f"{NAMES}hub", 3, "256Mi", ["--peer-timeout=20"],
                              sync={"mode": "OnDemand"}) as c, FakeHub(c.host) as hub:
        hub.commit("org/model", FILES)
        c.put_file("000.yaml", document({**hub.source("org/model"), "timeout": "1s"}))
        wait_for("the new source", lambda: all(os.listdir(node.mount) for node in c.nodes))
        wait_for("the nodes to agree", lambda: len({node.status()["placement"] for node in c.nodes}) == 1)
        for node in c.nodes:
            hub.is_down = node is c.nodes[-1]
            assert contents(snapshot(node.mount)) == FILES
        assert sum(hub.sent) == SIZE


@pytest.mark.long
def test_reading_one_shard_fetches_the_others_and_no_other_format(instance, hub):
    shards = {f"model-0000{i}-of-00002.safetensors": random_bytes(20 << 20, i) for i in (1, 2)}
    hub.commit("org/model", shards | {"pytorch_model-00001-of-00002.bin": bytes(20 << 20)})
    top = snapshot(instance.start(document(hub.source("org/*")), ["--without=hedging"]).mount)
    for name, data in shards.items():
        is_right = (top / name).read_bytes() == data
        assert is_right
        wait_for("both shards", lambda: sum(hub.sent) >= 40 << 20)
    assert sum(hub.sent) < 41 << 20
