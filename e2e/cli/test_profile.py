"""`larder profile`: what a job waits for, the requests that it causes, and the setting to change."""
import contextlib
import itertools
import json
import os
import subprocess

import pytest

from fake_clouds import document, source
from harness import s3_dataset, wait_for
from relay import Relay
from test_gateway import get, serve
from writable import Cluster, writable

NAMES = itertools.count()


def profile(instance, job, *words):
    """Runs @job with new names for as long as the command takes."""
    with subprocess.Popen(instance.command_of("profile", "--seconds=1", *words), stdout=subprocess.PIPE, text=True) as command:
        while command.poll() is None:
            job(f"f{next(NAMES)}")
        assert command.returncode == 0
        return command.stdout.read()


@pytest.mark.parametrize("door", ["mount", "gateway"])
def test_cold_reads_are_shown_by_path_with_their_requests(instance, origin, door):
    def read(name):
        origin.put(f"train/{name}", b"1")
        return get(s3, f"train/{name}") if door == "gateway" else (instance.mount / "train" / name).read_bytes()

    origin.put("train/first", b"1")
    with Relay(origin.endpoint, delay=0.02) as relay:
        s3 = serve(instance, document(source("s3", relay.url), sync={"mode": "OnDemand"}, freshness={"preset": "Tables"}))
        [found] = wait_for("a whole read in a profile", lambda: json.loads(profile(instance, read, "-o", "json"))["datasets"], 30,
                           lambda all_: all_ and all_[0]["waits"]["data"] and all_[0]["waits"]["names"] and all_[0]["requests"]["GET"])
    assert ("GetObject" if door == "gateway" else "lookup") in {row["name"] for row in found["operations"]}
    assert {row["name"]: row["requests"]["GET"] for row in found["directories"]}["/train/"] == found["requests"]["GET"]
    assert "spec." in found["advice"][0]


def test_waiting_for_uploads_names_write_back_and_only_to_its_dataset(instance, origin):
    def write(name):
        (instance.mount / "data" / name).write_text("1")

    origin.put("a", b"1")
    with Relay(origin.endpoint, delay=0.1) as relay:
        instance.start(writable(origin, "WriteThrough").replace(origin.endpoint, relay.url) + "---\n" +
                       s3_dataset(origin.endpoint, "other"))
        print(wait_for("the advice", lambda: profile(instance, write, "data"), 30, lambda text: "spec.write.mode: WriteBack" in text))
        assert "default/data" not in profile(instance, write, "other")
        assert "no dataset default/none" in instance.cli("profile", "none", check=1).stderr
        instance.down()


def test_syncing_the_log_is_not_taken_for_a_lack_of_space(instance, origin):
    def write(name):
        with open(instance.mount / f".{name}", "wb", buffering=0) as f:
            f.write(b"1")
            os.fsync(f.fileno())
        os.rename(f.name, instance.mount / name)

    instance.start(writable(origin))
    [found] = wait_for("a profile", lambda: json.loads(profile(instance, write, "-o", "json"))["datasets"], 30,
                       lambda all_: all_ and all_[0]["waits"]["local"])
    assert found["waits"]["staging"] == 0


@pytest.mark.slow
def test_a_node_records_on_another(folder):
    with contextlib.ExitStack() as stack:
        here, there = Cluster(folder, stack).nodes
        assert "create" in profile(here, lambda name: (there.mount / name).touch(), "data", f"--node={there.folder.name}")
        assert "knows no cache node" in here.cli("profile", "--node=none", check=1).stderr
