"""larder status --tasks, and background work that hangs or is cancelled."""
import json
import re
import socket
import subprocess

import pytest

from harness import random_bytes, s3_dataset, wait_for
from snapshots import dataset


@pytest.fixture
def silent_endpoint():
    with socket.create_server(("127.0.0.1", 0)) as server:
        yield f"http://127.0.0.1:{server.getsockname()[1]}"


def running(instance):
    tasks = instance.json("status", "--tasks")["tasks"]
    return {(task["name"], task["activity"], task["subject"]): task["elapsed_ms"] for task in tasks if task["state"] == "running"}


def test_a_hung_listing_is_shown_with_its_age_and_delays_no_other_dataset(origin, instance, silent_endpoint):
    origin.put("a", b"1")
    healthy = s3_dataset(origin.endpoint)
    instance.start(healthy)
    instance.edit(healthy + "---\n" + s3_dataset(silent_endpoint, name="stuck", source="      timeout: 10m\n"))
    listing = ("dataset", "syncing", "default/stuck")
    wait_for("the listing to hang", lambda: running(instance), holds=lambda tasks: tasks.get(listing, 0) > 300)

    origin.put("b", b"2")
    assert instance.cli("sync", "data", check=0).stdout.startswith("new version 2")
    text = instance.cli("status", "--tasks", check=0).stdout
    assert re.search(r"^dataset: syncing +running +for \d+m?s +\d+  default/stuck$", text, re.M), text
    assert re.search(r"^cache-health +(scheduled +in|running +for) ", text, re.M), text

    instance.edit(healthy)
    wait_for("the deletion to cancel the listing", lambda: listing not in running(instance))
    assert "omit the dataset" in instance.cli("status", "--tasks", "data", check=2).stderr


def test_queued_jobs_have_no_thread_and_start_when_others_are_cancelled(origin, instance):
    origin.put("a", random_bytes(1 << 20, 1))
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 10m\n"))
    origin.fault(match="bucket/a", stall=True)
    ids = [json.loads(instance.cli("load", "data", "--detach", "--output", "json", check=0).stdout)["id"] for _ in range(18)]

    def running_jobs():
        return {subject.split()[0] for name, _, subject in running(instance) if name == "job"}

    wait_for("the first jobs to run", lambda: running_jobs() == set(ids[:16]))
    instance.cli("jobs", "--cancel", ids[16], check=0)
    instance.cli("jobs", "--cancel", ids[0], check=0)
    wait_for("the last job to take the free place", lambda: running_jobs() == {*ids[1:16], ids[17]})
    origin.heal()


@pytest.mark.slow
def test_status_names_a_store_that_hangs_and_the_job_that_waits(origin, instance):
    origin.put("a", b"1")
    instance.start(s3_dataset(origin.endpoint))
    origin.fault(match="bucket/a", delay_ms=18_000)
    number = json.loads(instance.cli("load", "data", "--detach", "--output", "json", check=0).stdout)["id"]
    wait_for("the job", lambda: ("job", "load", f"{number} default/data") in running(instance))
    wait_for("the warning", lambda: "s3://bucket/ has not responded" in instance.cli("status").stdout, 60)
    instance.cli("jobs", "--cancel", number, check=0)
    wait_for("the warning to end", lambda: "has not responded" not in instance.cli("status").stdout)


def test_a_job_that_waits_for_its_store_ends_with_its_client(origin, instance, silent_endpoint):
    origin.put("a", b"1")
    healthy = s3_dataset(origin.endpoint) + "---\n" + dataset("work", write={"mode": "Scratch"}).removesuffix("---\n")
    instance.start(healthy)
    instance.edit(healthy + "---\n" + s3_dataset(silent_endpoint, name="stuck", source="      timeout: 10m\n"))
    wait_for("the dataset", lambda: "default/stuck" in instance.cli("status").stdout)
    with subprocess.Popen(instance.command_of("undelete", "stuck:/a", "--at", "1s ago", "--to", "work:/a")) as client:
        wait_for("the job", lambda: any(activity == "undelete" for _, activity, _ in running(instance)))
        client.terminate()
    wait_for("the job to end", lambda: "cancelled" in instance.cli("jobs").stdout)
