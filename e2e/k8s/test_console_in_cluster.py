"""The console behind kubectl larder ui, in headless Chromium, as a tenant sees it (make test SUITE=cluster)."""
import signal

import pytest

from installed import claim, pod, wait_for
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store
from observe import chromium
from test_observe_cluster import console

pytestmark = pytest.mark.cluster
KEYS = "[alice]\nAWS_ACCESS_KEY_ID=alice\nAWS_SECRET_ACCESS_KEY=alice-secret\n"
LOGS = f"#dataset=vision/data&path={b'logs'.hex()}"


@pytest.fixture(scope="module")
def cluster():
    with own_cluster() as one, own_store() as one.store:
        helm(one, "install", CHART, "--create-namespace", "--set=master.replicas=1,operator.replicas=1", *WAIT)
        for n in range(105):
            one.store.put(f"data/logs/{n:03}", bytes(20_000))
        one.store.put("data/cold", b"cold")
        one.vision = one.space("vision")
        one.vision.kubectl("create", "rolebinding", "alice", "--clusterrole=edit", "--user=alice")
        one.vision.apply(dataset(one.store, "data", "data"), pod("reader", claim("data"), "n1"))
        one.vision.wait("pod/reader")
        yield one


@pytest.fixture(scope="module")
def page(cluster, tmp_path_factory):
    """A browser that has logged in. .keys is the console's key file."""
    folder = tmp_path_factory.mktemp("console")
    (folder / "keys").write_text(KEYS)
    with console(cluster, "-n", "vision", "--as=alice", "--keys", folder / "keys") as api, chromium(folder) as browser:
        browser.keys = folder / "keys"
        browser.call("url", url=api.removesuffix("api/").replace("//", "//alice:alice-secret@"))
        browser.shows("tr", "vision/data")
        yield browser


def go_to(page, fragment):
    page.run("location.hash = arguments[0]", fragment)


def test_a_listing_follows_loads_and_syncs(cluster, page):
    go_to(page, LOGS)
    page.shows("#files tr", "000", "0%")
    assert page.run("return document.title") == "vision/data:/logs · Larder"
    cluster.kubectl("larder", "load", "data:/logs", "-n", "vision")
    page.shows("#files tr", "000", "100%")
    page.click("Next")
    page.shows("#files tr", "104")
    for name in "099", "104":  # the first is where this page starts
        cluster.store.delete(f"data/logs/{name}")
    cluster.kubectl("larder", "sync", "data", "-n", "vision")
    wait_for("the next listing", lambda: [text[:3] for text in page.texts("#files tbody tr")] == ["100", "101", "102", "103"], 60)


def test_a_hung_store_is_a_problem_that_a_phone_shows(cluster, page):
    go_to(page, "#page=activity")
    page.shows("#health", "No problems")
    cluster.store.process.send_signal(signal.SIGSTOP)
    try:
        cluster.vision.sh("reader", "cat /data/cold </dev/null >/dev/shm/cold 2>&1 &")
        page.shows(".problem", "vision/data", "store")
        # The wording depends on whether the read had a connection already.
        assert any("has not responded" in text or "cannot reach the store" in text for text in page.texts(".problem"))
        assert "No problems" not in page.texts("#health")
        page.screenshot("cluster-phone", width=390)
        assert 0 < page.run("return document.querySelector('#health a').getBoundingClientRect().right") <= 390
    finally:
        cluster.store.process.send_signal(signal.SIGCONT)
    wait_for("the read", lambda: cluster.vision.sh("reader", "cat /dev/shm/cold") == "cold", 60)


def test_a_mistake_in_the_key_file_locks_nobody_else_out(page):
    go_to(page, "#page=activity")
    with open(page.keys, "a") as keys:
        keys.write("[new]\nAWS_ACCESS_KEY_ID=new\nAWS_SECRET_ACCESS_KEY=new-secret\nLARDER_NAMESPAC=x\n")
    page.shows(".problem", "line 7", "key file")


def test_old_figures_never_look_live(cluster, page):
    go_to(page, LOGS)
    page.shows("#files tr", "000")
    cluster.script("apiserver", "stop")
    try:
        page.shows("#banner", "No current figures", "s ago")
        assert page.run("return getComputedStyle(document.querySelector('#files')).opacity") == "0.5"
        go_to(page, "#page=activity")
        assert page.texts("#health") == ["Disconnected"]
    finally:
        cluster.script("apiserver", "start")
    wait_for("current figures", lambda: page.texts("#health") != ["Disconnected"], 120)
