"""The console's HTTP interface, larder top and larder where, without a browser."""
import concurrent.futures
import os
import pathlib
import pty
import pwd
import signal
import ssl
import subprocess

import pytest

import peer_cluster
from harness import NODE_UID, build_dir, file_dataset, leftovers, random_bytes, s3_dataset, wait_for
from observe import console_url, get, read_uncached, request

MIB = 1 << 20
UI = ["--ui", "127.0.0.1:0"]
ADMIN = "AWS_ACCESS_KEY_ID=admin\nAWS_SECRET_ACCESS_KEY=admin-secret\n"
TENANT = "AWS_ACCESS_KEY_ID=tenant\nAWS_SECRET_ACCESS_KEY=tenant-secret\nLARDER_DATASETS=default/data\n"


def top(instance):
    return instance.json("top", "--interval", "0.1")


def test_a_cold_read_is_a_miss_and_a_load_is_not(origin, instance):
    for name in "ab":
        origin.put(name, random_bytes(8 * MIB, name))
    instance.start(s3_dataset(origin.endpoint), ["--without=hedging"])
    assert "hit_percent" not in top(instance)["total"]
    read_uncached(instance.mount / "a")
    total = top(instance)["total"]
    assert (total["hit_percent"], total["saved_bytes"]) == (0, 0)
    instance.cli("load", "data", check=0)
    for name in "bbb":
        read_uncached(instance.mount / name)
    seen = top(instance)
    (data,), (job,) = seen["datasets"], seen["jobs"]
    assert (data["hit_percent"], data["saved_bytes"], data["cached_percent"]) == (75, 16 * MIB, 100)
    assert data["store_bytes"] == origin.stats()["bytes"]
    assert (job["kind"], job["state"], job["bytes_done"]) == ("LOAD", "COMPLETE", 16 * MIB)
    text = instance.cli("top", "--interval", "0.1", check=0).stdout
    assert ("~75%" in text) == ("are estimates" in text) == instance.json("status")["mounts"][0]["passthrough"]


def test_a_sync_that_changes_nothing_is_the_last_sync_and_names_cannot_reverse_the_text(origin, instance):
    origin.put("%E2%80%AEvsc.txt", b"x")
    instance.start(s3_dataset(origin.endpoint))
    first = top(instance)["datasets"][0]
    instance.cli("sync", "data", check=0)
    second = top(instance)["datasets"][0]
    assert second["synced_ms"] > first["synced_ms"] and (second["version"], second["mode"]) == (1, "Snapshot")
    assert instance.metric("larder_dataset_last_sync_timestamp_seconds") == second["synced_ms"] // 1000
    assert "\\u202evsc.txt" in instance.cli("where", "data:/", check=0).stdout


def test_top_redraws_a_terminal_and_shows_an_error_with_its_remedy(origin, instance):
    origin.put("bad%1B%5B31m", b"data")
    instance.start(s3_dataset(origin.endpoint))
    origin.fault(status=403, code="AccessDenied")
    with pytest.raises(PermissionError):
        next(instance.mount.iterdir()).read_bytes()
    ours, theirs = pty.openpty()
    with subprocess.Popen(instance.command_of("top", "--interval", "0.1"), stdout=theirs) as process, open(ours, "rb", 0) as screen:
        os.close(theirs)
        shown = b""
        while shown.count(b"\033[H\033[J") < 2:
            shown += screen.read(4096)
        process.terminate()
    assert b"AccessDenied" in shown and b"Check the credentials" in shown and b"\033[31m" not in shown
    assert len(top(instance)["problems"]) == 1
    assert "--interval must be" in instance.cli("top", "--interval", "nan", check=2).stderr


def test_pending_uploads_are_shown_until_the_store_takes_them(origin, instance):
    origin.put("old", b"x")
    instance.start(s3_dataset(origin.endpoint, extra="  write: {mode: WriteBack, replicas: 1}\n"))
    origin.fault(match="PUT ", status=403, code="AccessDenied")
    (instance.mount / "new").write_bytes(bytes(MIB))
    wait_for("the upload's error", lambda: top(instance)["problems"], 60, lambda found: "AccessDenied" in str(found))
    assert str(top(instance)["problems"]).count("AccessDenied") == 1
    assert "1.0 MiB" in instance.cli("top", "--interval=0.1").stdout.split("PENDING UPLOADS")[1]
    origin.heal()
    wait_for("the upload", lambda: top(instance)["datasets"][0]["uploads"]["bytes"] == 0, 120)


def test_a_cache_volume_shows_its_evictions_and_is_no_problem_when_full(instance):
    instance.start("apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: data}\n"
                   "spec: {write: {mode: Cache}, cache: {quota: 4Mi}}\n")
    for name in range(8):
        (instance.mount / str(name)).write_bytes(bytes(MIB))
    seen = wait_for("the counters", lambda: top(instance), 30, lambda seen: seen["datasets"][0]["evictions"]["stored"] == 8)
    assert seen["datasets"][0]["evictions"]["files"] >= 4 and not seen["problems"]


@pytest.mark.parametrize("mode", ["Cache", "Scratch"])
def test_reads_of_a_volume_without_a_store_are_counted(instance, mode):
    instance.start(f"apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {{name: data}}\nspec: {{write: {{mode: {mode}}}}}\n")
    (instance.mount / "a").write_bytes(bytes(MIB))
    instance.cli("cat", "data:/a", check=0)
    read_uncached(instance.mount / "a")
    total = top(instance)["total"]
    assert (total["read_bytes"], total["hit_percent"], total["saved_bytes"]) == (2 * MIB, 100, 0)


def test_a_key_for_one_directory_sees_that_and_no_figures(folder, origin, instance):
    for name in "team/a", "team/deep/b", "teams/secret":
        origin.put(name, b"x")
    (folder / "keys").write_text(TENANT.replace("default/data", "default/data/team/:rw"))
    url = console_url(instance.start(s3_dataset(origin.endpoint), [*UI, "--ui-keys", folder / "keys"]).output())

    def ask(path):
        return request(url + path, login="tenant:tenant-secret")
    assert ask("api/overview")[1]["datasets"] == [{"name": "default/data", "phase": "READY", "mode": "Snapshot", "directories": ["team/"]}]
    assert [e["name"] for e in ask("api/files?dataset=data&path=team")[1]["entries"]] == ["a", "deep"]
    assert ask("api/files?dataset=data&path=team/deep")[0] == 200
    for kind, path in ("files", ""), ("files", "teams"), ("files", "team/../teams"), ("snapshots", "team"):
        assert ask(f"api/{kind}?dataset=data&path={path}")[0] == 403, path


@pytest.mark.long
def test_any_node_shows_the_cluster_and_where_stripes_are(folder, instance):
    with peer_cluster.cluster(build_dir(), folder, instance.name, 3, "256Mi", [*UI, "--without=hedging", "--peer-timeout=20"]) as c:
        (c.bucket / "model").write_bytes(bytes(70 * MIB))
        (c.bucket / "unread").write_bytes(b"x")
        c.start_store()
        c.serve()
        c.nodes[1].cli("load", "data:/model", "--cluster")
        url = console_url(c.log())
        seen = get(url + "api/overview")
        assert [n["state"] for n in seen["nodes"] + seen["masters"]] == ["READY"] * 3 + ["LEADER"]
        assert seen["total"]["store_bytes"] == 70 * MIB and seen["datasets"][0]["cached_percent"] == 99
        model, unread = get(url + "api/files?dataset=data")["entries"]
        assert (model["cached_bytes"], unread["cached_bytes"]) == (70 * MIB, 0)
        assert {n["name"]: n["bytes"] for n in model["nodes"]} == {h["node"]: h["bytes"] for h in c.nodes[0].status()["holders"]}
        assert "100%  model  on " in c.nodes[2].cli("where", "data:/model")
        subprocess.run([build_dir() / "bin/larder", "down", c.nodes[2].name], check=True)
        wait_for("the stopped node", lambda: [n["state"] for n in get(url + "api/overview")["nodes"]].count("READY") == 2)
        assert {p["node"] for p in get(url + "api/overview")["problems"]} == {"node-3"}


@pytest.mark.parametrize("mode", ["Snapshot", "Lookup", "OnDemand"])
def test_a_directory_is_paged_by_exact_names(folder, instance, mode):
    (folder / "files/a b&c").mkdir(parents=True)
    names = [b"%03d\xff+%%41" % n for n in range(200)]
    for name in names:
        (folder / "files/a b&c" / os.fsdecode(name)).touch()
    (folder / "files/link").symlink_to("a b&c")
    instance.start(file_dataset(folder / "files") + f"  sync: {{mode: {mode}}}\n", UI)
    url = console_url(instance.output()) + "api/files?dataset=data&path=a%20b%26c"
    first, second = get(url), get(url + "&after=099%FF%2B%2541")
    assert [bytes.fromhex(e["hex"]) for e in first["entries"] + second["entries"]] == names
    assert first["more"] and not second["more"]
    assert len(instance.cli("where", "data:/a b&c/", check=0).stdout.splitlines()) == 200
    for wrong in "/none", "/../..", "/.", "//x", "&after=a/b", "/" + "x" * 5000, "&after=" + "x" * 300:
        assert request(url + wrong)[0] == 404, wrong
    assert [bytes.fromhex(e["hex"]) for e in get(url + "&after=150")["entries"]] == names[150:]  # a name that is gone
    assert request(url.replace("a%20b%26c", "link/099%FF%2B%2541"))[0] == 404


@pytest.mark.parametrize("mode", ["Lookup", "OnDemand"])
@pytest.mark.long
def test_files_outside_the_version_show_the_nodes_that_cache_them(folder, instance, mode):
    with peer_cluster.cluster(build_dir(), folder, instance.name, 2, "256Mi", [*UI, "--peer-timeout=20"], sync={"mode": mode}) as c:
        (c.bucket / "old").write_bytes(b"x")
        c.start_store()
        c.serve(sync={"mode": mode})
        for n in range(101):
            assert request(f"{c.endpoint}/bucket/new/{n:03}", "x" * 998, "PUT")[0] == 200
        wait_for("the last listing to expire", (c.nodes[1].mount / "new/099").exists)
        assert len((c.nodes[1].mount / "new/099").read_bytes()) == 1000
        url = console_url(c.log()) + "api/files?dataset=data&path=new"
        entries = wait_for("the reader's copy", lambda: get(url)["entries"], 60, lambda found: "node-2" in str(found[99]["nodes"]))
        assert entries[99]["cached_bytes"] == 1000 and [e["name"] for e in get(url + "/099")["entries"]] == ["099"]
        assert get(url.removesuffix("new"))["entries"][1]["cached_bytes"] == 0
        request(f"{c.endpoint}/_control/fault", {"status": 403, "code": "AccessDenied"}, "PUT")
        assert [e["name"] for e in get(url + "&after=099")["entries"]] == ["100"]  # without another listing
        status, message = request(url + "er")
        assert status == 503 and b"403" in message


def test_a_writable_dataset_is_paged_and_shows_what_the_store_lacks(origin, instance):
    names = [f"{n:03}" for n in range(98)] + ["d-", "d", "d0", "new"]  # the directory sorts as "d/", and ends the first page
    for name in names[:-1]:
        origin.put(name + "/f" * (name == "d"), b"old")
    instance.start(s3_dataset(origin.endpoint, extra="  write: {mode: WriteBack, replicas: 1}\n"), UI)
    url = console_url(instance.output()) + "api/files?dataset=data"
    assert [(e["name"], e["cached_bytes"]) for e in get(url + "&path=d")["entries"]] == [("f", 0)]
    origin.fault(match="PUT ", status=403, code="AccessDenied")
    (instance.mount / "new").write_bytes(bytes(MIB))
    first, second = get(url), get(url + "&after=d")
    assert [e["name"] for e in first["entries"] + second["entries"]] == names and first["more"] and not second["more"]
    assert [e.get("staged") for e in second["entries"]] == [None, True]
    assert [e["name"] for e in get(url + "&after=gone")["entries"]] == ["new"]
    assert "new  on node-1 (100%)  (not in the store)" in instance.cli("where", "data", check=0).stdout
    assert {request(f"{url}&path={path}")[0] for path in ("none", "d/..", "new/x")} == {404}
    origin.heal()
    wait_for("the uploaded file in the cache", lambda: "100%  new  on " in instance.cli("where", "data:/new").stdout, 120)


def test_without_keys_it_answers_only_those_who_may_use_the_instance(origin, instance, monkeypatch):
    def status_for(uid, family="AF_INET", host="127.0.0.1"):
        script = (f"import socket; s = socket.socket(socket.{family}); s.connect(('{host}', {port})); "
                  "s.sendall(b'GET /api/overview HTTP/1.0\\r\\nHost: localhost\\r\\n\\r\\n'); print(s.recv(99).split()[1].decode())")
        return int(subprocess.check_output(["/usr/bin/python3", "-S", "-c", script], user=uid, group=uid, extra_groups=[], cwd="/"))

    origin.put("a", b"a")
    monkeypatch.setenv("SUDO_UID", "1001")
    member = pwd.getpwnam("daemon")
    instance.start(s3_dataset(origin.endpoint), [*UI, f"--group={member.pw_gid}"])
    port = console_url(instance.output()).rstrip("/").rsplit(":", 1)[1]
    assert [status_for(uid) for uid in (0, 1001, member.pw_uid, 1002, pwd.getpwnam("nobody").pw_uid)] == [200, 200, 200, 403, 403]
    assert [status_for(uid, "AF_INET6", "::ffff:127.0.0.1") for uid in (1001, 1002)] == [200, 403]


def test_failed_logins_are_limited(folder, origin, instance):
    origin.put("f", b"x")
    (folder / "keys").write_text(ADMIN)
    url = console_url(instance.start(s3_dataset(origin.endpoint), [*UI, "--ui-keys", folder / "keys"]).output())
    for login, status in [(None, 401), ("admin:admin-secret", 200), ("admin:outdated", 401)] * 12:
        assert request(url, login=login)[0] == status
    statuses = [request(url, login=f"admin:{n}")[0] for n in range(20)]
    assert statuses[:9] == [401] * 9 and 429 in statuses
    status, message = request(url, login="admin:admin-secret")
    assert status == 429 and b"try again in" in message


def test_without_keys_it_is_local_read_only_and_unprivileged(origin, instance):
    origin.put("f", b"x")
    url = console_url(instance.start(s3_dataset(origin.endpoint), UI).output())
    assert b"<title>Larder" in get(url)
    assert not [name for name in ("", "console.js", "console.css") if b"://" in get(url + name)]
    assert request(url + "api/overview", Host="127.0.0.1.example.com")[0] == 403
    assert request(url + "api/overview", method="DELETE")[0] == 405
    pid = int((instance.run / "ui.pid").read_text())
    assert f"Uid:\t{NODE_UID}" in pathlib.Path(f"/proc/{pid}/status").read_text()
    os.kill(pid, signal.SIGKILL)
    instance.kill_worker()
    wait_for("the console to recover", lambda: request(url + "api/overview")[0] == 200)
    instance.up_process.kill()
    instance.up_process.wait()
    wait_for("the console to end with larder up", lambda: request(url)[0] == 0)


@pytest.mark.parametrize(("options", "message"), [
    (["--ui", "0.0.0.0:0"], "needs a login"), (["--ui", "[::]:0"], "needs a login"), (["--ui", "7080"], "must be ADDR:PORT"),
    ([*UI, "--ui-keys", __file__], "key file"), ([*UI, "--ui-tls-cert", __file__], "both"), (["--ui-keys", "keys"], "needs --ui")])
def test_a_wrong_option_stops_the_start(folder, instance, options, message):
    instance.before = ["unshare", "--net"]
    done = instance.try_up(file_dataset(folder), options)
    assert done.returncode == 1 and message in done.stderr and leftovers(instance) == []


def test_a_tenant_sees_only_their_datasets_until_the_key_is_revoked(folder, origin, instance):
    origin.put("f", b"x")
    (folder / "keys").write_text(ADMIN + TENANT)
    subprocess.run("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=console -keyout key -out cert "
                   "-addext subjectAltName=IP:127.0.0.1".split(), cwd=folder, check=True)
    tls = ssl.create_default_context(cafile=folder / "cert")
    instance.start(s3_dataset(origin.endpoint) + "---\n" + s3_dataset(origin.endpoint, "payroll", source="      exclude: [none]\n"),
                   [*UI, "--ui-keys", folder / "keys", "--ui-tls-cert", folder / "cert", "--ui-tls-key", folder / "key"])
    instance.cli("load", "payroll", check=0)

    def ask(path, login="tenant:tenant-secret"):
        return request(console_url(instance.output()) + path, login=login, tls=tls)
    for login in None, "admin:", "admin:tenant-secret", "admin:admin-secret2", "x" * 2000:
        assert ask("api/overview", login)[0] == ask("", login)[0] == 401
    assert b"is wrong" in ask("", "admin:")[1] and b"log in" in ask("", None)[1]
    everything, own = ask("api/overview", "admin:admin-secret")[1], ask("api/overview")[1]
    assert all("payroll" in str(everything[part]) for part in ("datasets", "jobs", "problems"))
    assert "payroll" not in str(own) and "nodes" not in own and "masters" not in own
    assert (everything["total"]["store_bytes"], own["total"]["store_bytes"]) == (1, 0)
    assert [ask(f"api/files?dataset={name}")[0] for name in ("data", "payroll", "absent", "data:/x")] == [200, 403, 403, 400]
    (folder / "keys").write_text(ADMIN)
    wait_for("the revocation", lambda: (ask("")[0], ask("", "admin:admin-secret")[0]) == (401, 200))
    (folder / "keys").unlink()
    wait_for("all keys to be revoked", lambda: ask("", "admin:admin-secret")[0] == 401)


def test_a_mistake_in_the_key_file_is_named_and_leaves_the_other_keys(folder, origin, instance):
    origin.put("f", b"x")
    good = f"[admin]\n{ADMIN}[tenant]\n{TENANT}"
    (folder / "keys").write_text(good)
    instance.start(s3_dataset(origin.endpoint), [*UI, "--ui-keys", folder / "keys"])
    url = console_url(instance.output()) + "api/overview"
    assert get(url, login="admin:admin-secret")["problems"] == []
    with open(folder / "keys", "a") as keys:  # a rewrite would empty the file for a moment
        keys.write("[new]\nAWS_ACCESS_KEY_ID=new\nAWS_SECRET_ACCESS_KEY=new-secret\nLARDER_NAMESPAC=x\n")
    [problem] = wait_for("the problem", lambda: get(url, login="admin:admin-secret")["problems"])
    assert f"line {len(good.splitlines()) + 4}" in problem["message"] and "key file" in problem["remedy"]
    assert get(url, login="tenant:tenant-secret")["problems"] == []
    status, text = request(url, login="new:new-secret")
    assert status == 401 and "has a mistake" in str(text)


def test_a_store_that_hangs_is_a_problem_and_delays_no_figures(origin, instance):
    origin.put("dir/f", b"x")
    instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n"), UI)
    url = console_url(instance.output())
    with concurrent.futures.ThreadPoolExecutor() as pool:
        origin.process.send_signal(signal.SIGSTOP)
        try:
            listing = pool.submit(get, url + "api/files?dataset=data&path=dir")
            wait_for("the problem", lambda: "has not responded" in str(get(url + "api/overview")["problems"]), 60)
            assert not listing.done()
        finally:
            origin.process.send_signal(signal.SIGCONT)
        assert [e["name"] for e in listing.result()["entries"]] == ["f"]
