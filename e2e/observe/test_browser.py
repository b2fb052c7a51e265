"""The console in headless Chromium. Screenshots go to build/screenshots; overview.png is docs/console.png."""
import concurrent.futures
import itertools
import json
import math
import os
import random
import shutil
import signal
import subprocess
import time

import pytest

import peer_cluster
import snapshots
import writable
from harness import Origin, build_dir, file_dataset, s3_dataset, wait_for
from observe import anonymous_mib, chromium, console_url, read_uncached, request

pytestmark = pytest.mark.heavy
UI = ["--ui", "127.0.0.1:0"]


@pytest.fixture
def browser(place):
    with chromium(place) as one:
        yield one
        assert [line for line in one.call("se/log", type="browser") if line["source"] != "network"] == []


def start_three_datasets(c, checkpoints):
    """`data` is larger than the cluster's cache."""
    c.start_store("--synthetic", "bucket/train/shard:2Mx300", "--synthetic", "models/weights:48Mx2")

    def on(bucket):
        return [{"anonymous": True, "s3": {"bucket": bucket, "endpoint": c.endpoint, "region": "us-east-1"}}]
    specs = {"data": {"sources": on("bucket")}, "llm-weights": {"sources": on("models"), "cache": {"pin": True}},
             "checkpoints": checkpoints}
    c.put_file("000.yaml", "---\n".join(peer_cluster.document(name, spec) for name, spec in specs.items()))
    wait_for("the datasets", lambda: all(os.listdir(node.mount / name) for node in c.nodes for name in ("data", "llm-weights")))
    c.nodes[0].cli("load", "llm-weights", "--cluster")


def test_a_busy_cluster(folder, instance, browser):
    (folder / "written").mkdir()
    (folder / "written").chmod(0o777)
    checkpoints = {"sources": [{"file": {"path": str(folder / "written")}}], "write": {"mode": "WriteBack"}, "volume": {}}
    for name in "train", "serve":  # the console names workloads by their programs
        (folder / name).symlink_to(shutil.which("dd"))

    def run(program, *operands):
        subprocess.run([folder / program, "bs=1M", "status=none", *operands], check=True, stdout=subprocess.DEVNULL)

    options = [*UI, "--masters=3", "--peer-timeout=20"]
    others = {"checkpoints": checkpoints, "llm-weights": {}}
    with peer_cluster.cluster(build_dir(), folder, instance.name, 3, "280Mi", options, also=others) as c:
        start_three_datasets(c, checkpoints)
        browser.call("url", url=console_url(c.log()))
        browser.shows("tr", "default/llm-weights", "100%")
        shards, done = sorted(os.listdir(c.nodes[0].mount / "data/train")), []

        def train(node):
            rng = random.Random(node.host)
            for step in itertools.takewhile(lambda _: not done, itertools.count()):
                run("train", f"if={node.mount}/data/train/{shards[math.floor(len(shards) * rng.random() ** 2)]}", "iflag=nocache")
                if step % 20 == 0:
                    run("train", "if=/dev/urandom", f"of={node.mount}/checkpoints/{node.name}.pt", "count=4")
                time.sleep(0.05)  # a training step
        with concurrent.futures.ThreadPoolExecutor() as pool:
            readers = [pool.submit(train, node) for node in c.nodes]
            try:
                for node in c.nodes:
                    run("serve", f"if={next((node.mount / 'llm-weights').iterdir())}")
                c.nodes[1].cli("load", "data", "--detach", "--bandwidth=512Ki")
                wait_for("a full chart", lambda: time.sleep(0.5) or browser.run(
                    "return document.querySelector('polyline')?.points.length > 15"), 300)
                assert browser.run("return [...document.querySelectorAll('polyline')].map((l) => l.getBBox().y < 100)") == [True] * 3
                browser.shows("tr", "Load", "default/data", "Running")
                browser.shows("tr", "train", "default/checkpoints")
                browser.screenshot("phone", width=390)
                browser.screenshot("overview")
                browser.click("default/data")
                browser.click("train/")
                browser.shows("#files tr", "shard", "100%", "node-")
                browser.shows(".bars", "½×", "4×", "%")
                browser.screenshot("dataset", scheme="dark")
                browser.click("Cluster")
                browser.shows("tr", "Master", "Leader")
                assert len(browser.texts("#page tbody tr")) == 6
                browser.screenshot("cluster")
                print(c.nodes[2].cli("top"))
            finally:
                done.append(True)
        for reader in readers:
            reader.result()
        request(f"{c.endpoint}/_control/fault", {"status": 403, "code": "AccessDenied", "match": "train/"}, "PUT")
        browser.click("Activity")
        browser.shows(".problem", "AccessDenied", "Check the credentials")
        browser.screenshot("activity")
    browser.shows("#health", "Disconnected")


def test_file_names_stay_text_behind_a_login(folder, instance, browser):
    names = sorted(["<img src=x onerror=document.title='run'>", "&lt;b&gt; \"'", "#?&=%41+.", "日本語 🙂"])
    for name in names:
        (folder / "files" / name).mkdir(parents=True)
        (folder / "files" / name / f"in {name}").write_text("x")
    (folder / "keys").write_text("AWS_ACCESS_KEY_ID=tenant\nAWS_SECRET_ACCESS_KEY=tenant-secret\nLARDER_NAMESPACE=default\n")
    instance.start(file_dataset(folder / "files"), [*UI, "--ui-keys", folder / "keys"])
    browser.call("url", url=console_url(instance.output()).replace("//", "//tenant:tenant-secret@"))
    browser.click("default/data")
    for name in names:
        browser.click(name + "/")
        browser.shows("#files td", f"in {name}")
        assert browser.texts("#files h2 bdi") == [name] and browser.texts("img") == []
        browser.click("Files")
    assert browser.texts("nav a") == ["Overview", "Activity"]


def test_pending_uploads(origin, instance, browser):
    origin.put("old", b"x")
    instance.start(s3_dataset(origin.endpoint, extra="  write: {mode: WriteBack, replicas: 1}\n"), UI)
    origin.fault(match="PUT ", status=403, code="AccessDenied")
    (instance.mount / "checkpoint").write_bytes(bytes(3 << 20))
    browser.call("url", url=console_url(instance.output()) + "#dataset=default/data")
    browser.shows("section", "Pending uploads", "3.0 MiB")
    browser.shows(".problem", "AccessDenied", "may write")
    browser.shows("#files tr", "checkpoint", "3.0 MiB", "Not in the store")
    browser.screenshot("uploads")


def test_a_cache_volume_shows_its_bytes_and_follows_deletions(instance, browser):
    instance.start(writable.SCRATCH + "  write: {mode: Cache}\n  cache: {quota: 64Mi}\n", UI)
    long_name = "z" * 250
    for name, size in ("a", 1 << 20), ("gone", 1), (long_name, 2 << 20):
        (instance.mount / name).write_bytes(bytes(size))
    (instance.mount / "a").read_bytes()
    browser.call("url", url=console_url(instance.output()))
    browser.shows(".tile", "Cache used", "3.0 MiB")
    browser.click("default/data")
    browser.shows(".tile", "Cached", "3.0 MiB", "quota 64.0 MiB")
    browser.shows(".tile", "Hit ratio", "25%")
    browser.shows("#files tr", "gone")
    assert "Not in the store" not in browser.texts("#files")[0]
    assert browser.run("const e = document.querySelector('#files .scroll'); return e.scrollWidth <= e.clientWidth")
    (instance.mount / "gone").unlink()
    browser.click("Size")
    wait_for("the largest first", lambda: browser.texts("#files td:first-child"), 60, lambda names: names == [long_name, "a"])


def test_an_on_demand_dataset_is_paged(origin, instance, browser):
    for n in range(105):
        origin.put(f"logs/{n:03}", bytes(200_000))
    instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n"), UI)
    read_uncached(instance.mount / "logs/102")
    browser.call("url", url=console_url(instance.output()))
    for link in "default/data", "logs/", "Next":
        browser.click(link)
    browser.shows("#files tr", "102", "100%")
    browser.screenshot("on-demand")


def test_workloads_and_the_totals_of_directories(origin, instance, browser):
    for name in "job-a/deep/shard", "job-b/shard":
        origin.put(name, bytes(3 << 20))
    instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n"), UI)
    (program := instance.folder / "<img src=x>").symlink_to(shutil.which("md5sum"))
    subprocess.run([program, instance.mount / "job-a/deep/shard"], check=True)
    browser.call("url", url=console_url(instance.output()))
    browser.shows("tr", "<img src=x>", "default/data", "3.0 MiB")
    assert browser.texts("img") == []
    browser.click("default/data")
    browser.click("Add up directories")
    browser.shows("#files tr", "job-a/", "1 file", "3.0 MiB")
    browser.shows("#files tr", "job-b/", "3.0 MiB", "0 B")
    browser.screenshot("workloads")


def assert_little_memory(instance, before):
    used = {"worker": anonymous_mib(instance.worker_pid()) - before, "console": anonymous_mib(int((instance.run / "ui.pid").read_text()))}
    print("MiB", json.dumps(used))
    assert max(used.values()) < 16


def test_a_directory_of_a_million_entries_pages_in_little_memory(folder, instance, browser, request):
    (folder / "s3").mkdir()
    origin = Origin(folder / "s3", "--synthetic", "bucket/f:1000x1000000")
    request.addfinalizer(origin.stop)
    instance.start(s3_dataset(origin.endpoint), UI, timeout=600)
    before = anonymous_mib(instance.worker_pid())
    url = console_url(instance.output()) + "#dataset=default/data"
    browser.call("url", url=url)
    for link, first in ("Next", 100), ("Next", 200), ("Previous", 100), ("First", 0):
        browser.click(link)
        browser.shows("#files tbody tr:first-child", f"f-{first:07}")
        assert len(browser.texts("#files tbody tr")) == 100
    browser.call("url", url=f"{url}&after={b'f-0999949'.hex()}")
    browser.shows("#files tbody tr:last-child", "f-0999999")
    assert browser.texts("[rel=next]") == []
    browser.call(browser.element("css selector", "input") + "/value", text="f-0654321\n")
    browser.shows("#files tbody", "f-0654321")
    assert_little_memory(instance, before)


# Each Dataset keeps an idle connection, and the origin does not answer those beyond its limit.
@pytest.mark.parametrize("origin", [("--max-connections", "2048")], indirect=True, ids=["2048-connections"])
def test_a_thousand_datasets_take_little_memory(origin, instance, browser):
    origin.put("f", b"x")
    instance.start(s3_dataset(origin.endpoint), UI)
    (instance.run / "files/.new").write_text("---\n".join(s3_dataset(origin.endpoint, f"d{n}") for n in range(999)))
    (instance.run / "files/.new").rename(instance.run / "files/many.yaml")
    wait_for("all datasets", lambda: time.sleep(1) or instance.cli("status").stdout.count(": ready") == 1000, 600)
    before = anonymous_mib(instance.worker_pid())
    browser.call("url", url=console_url(instance.output()))
    wait_for("some updates", lambda: time.sleep(1) or browser.run("return document.querySelector('polyline')?.points.length > 8"), 300)
    assert len(browser.texts("tbody tr")) == 1000
    assert_little_memory(instance, before)


def test_snapshots_are_listed_on_request(origin, instance, browser):
    root = instance.start(snapshots.document(origin), UI).mount
    (root / "<b>dir").mkdir()
    (root / "<b>dir/file").write_bytes(bytes(2048))
    instance.cli("snapshot", "create", "data:/<b>dir", "first", check=0)
    browser.call("url", url=console_url(instance.output()) + "#dataset=default/data")
    browser.click("Snapshots")
    browser.shows("#files tr", "first", "default/data:/<b>dir", "Copy", "2.0 KiB", "1 file")

    instance.cli("snapshot", "create", "data:/", "second", check=0)
    origin.reset()
    browser.call("refresh")
    browser.shows("#files tr", "first")
    assert origin.stats()["requests"] == 0
    browser.click("List again")
    browser.shows("#files tr", "second")
    browser.screenshot("snapshots")
    browser.screenshot("snapshots-phone", width=390)
    boxes = browser.run("return [...document.querySelectorAll('#health a, td:not(:empty)')].map((e) => e.getBoundingClientRect())")
    assert all(0 < box["right"] <= 390 and box["height"] < 80 for box in boxes), boxes

    instance.cli("snapshot", "delete", "data", "first", check=0)
    browser.run("location.hash = '#page=activity'")
    browser.shows("tr", "Delete snapshot")
    assert not any("0 files" in row for row in browser.texts("tr") if "Delete snapshot" in row)


def top_of(browser, selector):
    return browser.run("return document.querySelector(arguments[0]).getBoundingClientRect().top", selector)


def test_a_listing_follows_its_dataset_and_old_figures_never_look_live(origin, instance, browser):
    for n in range(105):
        origin.put(f"logs/{n:03}", bytes(200_000))
    instance.start(s3_dataset(origin.endpoint), UI)
    browser.call("url", url=console_url(instance.output()) + f"#dataset=default/data&path={b'logs'.hex()}")
    browser.shows("#files tr", "000", "0%")
    wait_for("the list to be in view", lambda: abs(top_of(browser, "#files")) < 100)
    assert browser.run("return document.title") == "default/data:/logs · Larder"
    instance.cli("load", "data:/logs", check=0)
    browser.shows("#files tr", "000", "100%")
    browser.click("Next")
    browser.shows("#files tr", "104")
    browser.call("refresh")
    browser.click("Previous")
    browser.shows("#files tr", "000")
    wait_for("a curve", lambda: browser.texts("polyline.local"), 60)
    browser.run("scrollTo(0, document.body.scrollHeight)")

    os.kill(instance.worker_pid(), signal.SIGSTOP)
    try:
        browser.shows("#banner", "No current figures", "s ago")
        assert 0 <= top_of(browser, "#banner") < 100
        assert browser.run("return getComputedStyle(document.querySelector('#files')).opacity") == "0.5"
        browser.run("location.hash = '#page=activity'")
        browser.shows("tr", "Load", "/logs")
        assert browser.texts("#health") == ["Disconnected"]
    finally:
        os.kill(instance.worker_pid(), signal.SIGCONT)
    browser.shows("#health", "No problems")
    browser.run("location.hash = ''")
    wait_for("a second curve, after the gap", lambda: len(browser.texts("polyline.local")) >= 2, 60)


def test_a_key_for_one_directory_is_led_there(folder, origin, instance, browser):
    origin.put("team/ours", b"x")
    (folder / "keys").write_text("AWS_ACCESS_KEY_ID=tenant\nAWS_SECRET_ACCESS_KEY=tenant-secret\nLARDER_DATASETS=default/data/team/\n")
    instance.start(s3_dataset(origin.endpoint), [*UI, "--ui-keys", folder / "keys"])
    browser.call("url", url=console_url(instance.output()).replace("//", "//tenant:tenant-secret@"))
    browser.click("default/data")
    browser.click("team/")
    browser.shows("#files tr", "ours")


def test_a_limited_key_learns_that_the_masters_are_down(folder, origin, instance, browser):
    (folder / "keys").write_text("AWS_ACCESS_KEY_ID=tenant\nAWS_SECRET_ACCESS_KEY=tenant-secret\nLARDER_NAMESPACE=default\n")
    origin.put("f", b"x")
    instance.start(s3_dataset(origin.endpoint), [*UI, "--ui-keys", folder / "keys"])
    browser.call("url", url=console_url(instance.output()).replace("//", "//tenant:tenant-secret@"))
    browser.shows("#health", "No problems")
    master = int((instance.run / "master.pid").read_text())
    os.kill(master, signal.SIGSTOP)
    try:
        browser.shows(".problem", "masters cannot be reached")
    finally:
        os.kill(master, signal.SIGCONT)
    browser.shows("#health", "No problems")


def test_an_outage_is_one_problem_with_its_age_and_next_try(origin, instance, browser):
    origin.put("dir/f", b"x")
    instance.start(s3_dataset(origin.endpoint), UI)
    origin.fault(status=500, code="InternalError")
    with subprocess.Popen(["cat", instance.mount / "dir/f"], stderr=subprocess.DEVNULL):
        try:
            instance.cli("sync", "data", check=1, timeout=300)
            browser.call("url", url=console_url(instance.output()))
            browser.shows(".problem", "s3://bucket/", " ago", "next try", "similar")
            assert browser.texts("#health") == ["1 problem"]
        finally:
            origin.heal()
    (instance.mount / "dir/f").read_bytes()
    instance.cli("sync", "data", check=0)
    browser.shows("#health", "No problems")


def test_the_files_of_a_removed_dataset_go_and_the_others_keep_their_totals(origin, instance, browser):
    origin.put("dir/f", b"x")
    kept, gone = (s3_dataset(origin.endpoint, name, extra="  sync: {mode: OnDemand}\n") for name in ("kept", "gone"))
    instance.start(f"{kept}---\n{gone}", UI)
    (instance.mount / "kept/dir/f").read_bytes()
    browser.call("url", url=console_url(instance.output()) + "#dataset=default/gone")
    browser.click("Add up directories")
    browser.shows("#files tr", "dir/", "1 file")
    instance.cli("apply", "--prune", "-f-", input=kept, check=0)
    wait_for("the list to go", lambda: "dir/" not in browser.texts("#files")[0], 60)
    assert instance.json("top", "--raw")["datasets"][0]["store_requests"]["get"] >= 1
