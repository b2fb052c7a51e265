"""Loads and evictions: what they take, how fast, and what is left of them when something dies."""

import json
import os
import signal
import subprocess
import time

import pytest

from harness import random_bytes, s3_dataset, wait_for
from test_quotas import quota

MIB = 1 << 20


@pytest.fixture
def up(origin, instance):
    for i in range(6):
        origin.put(f"train/f{i}", random_bytes(2 * MIB, i))
    origin.put("labels/a", b"one")
    origin.put("labels/[b]", b"two")
    instance.start(s3_dataset(origin.endpoint))
    origin.reset()
    return instance


def held(instance):
    """The files that are cached whole."""
    return {e["path"] for e in instance.json("ls", "-R", "data") if e["type"] == "FILE" and e["cache_state"] == "complete"}


def test_a_list_names_files_and_folders_and_what_is_not_there_is_named(up, origin, folder):
    names = folder / "list"
    names.write_text("train/f1\n/train/f3\n\nlabels/\nnone/x\ntrain/f1\ntrain/f10")
    done = up.cli("load", "data", "--list", names, check=3)
    assert "/none/x: is not in version 1 of default/data" in done.stderr and "/train/f10: " in done.stderr
    assert done.stdout.startswith("4 files, 4.0 MiB cached")
    assert held(up) == {"train/f1", "train/f3", "labels/[b]", "labels/a"}
    assert origin.stats()["bytes"] == 4 * MIB + 6
    up.cli("evict", "data", "--list", "-", input="train/f1\nlabels/[b]\n", check=0)
    assert held(up) == {"train/f3", "labels/a"}
    assert [up.json("evict", "data:/train")["bytes_freed"] for _ in range(2)] == [2 * MIB, 0]
    nothing = up.cli("load", "data", "--list", "-", input="nothing\n", check=1)
    assert "/nothing: is not in version" in nothing.stderr


@pytest.mark.parametrize("text, phrase", [
    ("train/f1\n\ntrain//f2\n", "standard input:3: not a valid file path"),
    ("../x\n", "standard input:1: not a valid file path"),
    ("\n", "standard input: contains no paths"),
], ids=["empty component", "outside", "nothing"])
def test_a_wrong_list_is_refused_with_the_line(up, origin, text, phrase):
    done = up.cli("load", "data", "--list", "-", input=text, check=2)
    assert phrase in done.stderr and len(done.stderr.splitlines()) == 1
    assert origin.stats()["bytes"] == 0


def test_a_long_list_is_loaded(up):
    assert "1 file" in up.cli("load", "data", "--list", "-", input="train/f1\n" * 250001, check=0).stdout


def test_a_load_keeps_its_bandwidth_and_readers_do_not_wait_for_it(up, origin):
    rate = 4 * MIB
    up.cli("load", "data:/train/f0", check=0)
    origin.reset()
    began = time.monotonic()
    load = subprocess.Popen(up.command_of("load", "data:/train/**", "--bandwidth", "4Mi", "--concurrency", "3"),
                            stdout=subprocess.PIPE, text=True)
    while load.poll() is None:
        sent = origin.stats()["bytes"]
        # A tenth of a second may come at once after a pause, and as much is one request.
        assert sent <= rate * (time.monotonic() - began + 0.1) + max(rate // 10, 256 << 10)
    assert load.wait() == 0
    assert load.communicate()[0].startswith("6 files, 12.0 MiB cached")
    assert origin.stats()["bytes"] == 10 * MIB
    up.cli("evict", "data", check=0)
    slow = subprocess.Popen(up.command_of("load", "data", "--bandwidth", "100Ki"), stdout=subprocess.DEVNULL)
    wait_for("the load's first bytes", lambda: origin.stats()["bytes"] > 10 * MIB)
    assert (up.metric("larder_job_objects"), up.metric("larder_job_bytes")) == (8, 12 * MIB + 6)
    for i in reversed(range(5)):  # the last one is left to it, and not fetched ahead
        assert (up.mount / f"train/f{i}").read_bytes() == random_bytes(2 * MIB, i)
    assert slow.poll() is None
    slow.terminate()
    slow.wait()


def test_a_load_of_more_than_the_tier_holds_fetches_each_file_whole_and_once(origin, instance):
    for i in range(8):
        origin.put(f"f{i}", random_bytes(14 * MIB, i))
    instance.start(s3_dataset(origin.endpoint), disk="64Mi")
    origin.reset()
    done = instance.cli("load", "data", "--concurrency", "8", check=3)
    cached = int(done.stdout.split()[0])
    assert 0 < cached <= 4 and done.stdout.startswith(f"{cached} file{'s' * (cached > 1)}, {14 * cached}.0 MiB cached"), done.stdout
    assert done.stderr.count("was evicted again: the load needs 112.") == 8 - cached, done.stderr
    assert origin.stats()["bytes"] == 112 * MIB


@pytest.mark.parametrize("words, phrase", [
    (["data", "--bandwidth", "fast"], "is not a size"),
    (["data", "--concurrency", "0"], "must be a number from 1 to 256"),
    (["data:/x", "--list", "-"], "cannot be combined with --list"),
])
def test_wrong_words_of_a_load_are_told(up, words, phrase):
    assert phrase in up.cli("load", *words, input="", check=2).stderr


def test_progress_of_a_load_is_told_as_json(up):
    progress = json.loads(up.cli("load", "data", "--output", "json", check=0).stdout)
    assert (progress["objects_done"], progress["bytes_done"], progress["state"]) == (8, 12 * MIB + 6, "COMPLETE")


def job(instance, number):
    return instance.json("jobs", number)["jobs"][0]


def detach(instance, *words):
    """Starts a job that goes on by itself; its id."""
    text = instance.cli(*words, "--detach", check=0).stdout
    assert text.startswith("job ") and text.endswith("; larder jobs shows its progress\n")
    return text.split()[1].rstrip(";")


def wait_for_end(instance, number):
    return wait_for(f"job {number} to end", lambda: (lambda j: j["ended_ns"] and j)(job(instance, number)))


def restart_worker(instance, _yaml):
    instance.kill_worker()


def restart_node(instance, _yaml):
    pid = instance.supervisor_pid()
    os.kill(pid, signal.SIGKILL)
    wait_for("the next supervisor", lambda: instance.supervisor_pid() != pid)


def restart_all(instance, yaml):
    instance.down()
    instance.up_process.wait(30)
    instance.start(yaml)


def wait_for_node(instance):
    wait_for("the node to answer", lambda: instance.cli("jobs").returncode == 0)


@pytest.mark.parametrize("restart", [restart_worker, restart_node, restart_all])
def test_a_detached_load_goes_on_after_a_restart_and_fetches_nothing_twice(up, origin, restart):
    number = detach(up, "load", "data:/train/**", "--bandwidth", "4Mi")
    wait_for("a half", lambda: origin.stats()["bytes"] >= 6 * MIB)
    assert job(up, number)["progress"]["state"] == "RUNNING"
    restart(up, s3_dataset(origin.endpoint))
    wait_for_node(up)
    ended = wait_for_end(up, number)
    assert (ended["progress"]["state"], ended["progress"]["bytes_done"]) == ("COMPLETE", 12 * MIB), \
        ended["progress"]["failures"]
    assert held(up) == {f"train/f{i}" for i in range(6)}
    sent = origin.stats()["bytes"]
    assert 12 * MIB <= sent <= 13 * MIB  # what was on its way at the kill came again
    for i in range(6):
        assert (up.mount / f"train/f{i}").read_bytes() == random_bytes(2 * MIB, i)
    assert origin.stats()["bytes"] == sent
    restart(up, s3_dataset(origin.endpoint))
    wait_for_node(up)
    assert up.cli("jobs", number, check=0).stdout.startswith(f"{number}: load default/data:/train/**, complete")


def test_a_cancelled_job_ends_and_stays_so(up, origin):
    number = detach(up, "load", "data", "--bandwidth", "1Mi")
    wait_for("its first bytes", lambda: origin.stats()["bytes"] > 0)
    assert "load default/data, cancelled" in up.cli("jobs", "--cancel", number, check=0).stdout
    up.kill_worker()
    wait_for_node(up)
    assert up.cli("jobs", check=0).stdout.startswith(f"{number}: load default/data, cancelled")
    assert "cancelled" in up.cli("jobs", "--cancel", number, check=0).stdout
    assert 'no job "77"' in up.cli("jobs", "77", check=1).stderr
    assert "unexpected argument" in up.cli("jobs", "--cancel", "1", "2", check=2).stderr


def test_failures_of_a_job_are_named_with_status_and_key(up, origin):
    origin.fault(match="train/f2", status=403, code="AccessDenied")
    number = detach(up, "load", "data:/train/**", "--bandwidth", "4Mi")
    running = wait_for("the failure", lambda: (lambda j: j["progress"]["failures"] and j)(job(up, number)))
    assert not running["ended_ns"] and running["progress"]["failures"][0]["key"] == "train/f2"
    assert running["progress"]["failures"][0]["http_status"] == 403
    assert wait_for_end(up, number)["progress"]["state"] == "PARTLY"
    text = up.cli("jobs", number, check=0).stdout
    assert "partly done" in text and "1 failed" in text and "  /train/f2: " in text
    assert "403" in text and "AccessDenied" in text and "(key train/f2)" in text
    assert up.json("jobs")["jobs"][0]["progress"]["failures"] == []


def test_a_load_keeps_its_concurrency_and_names_a_hundred_failures_at_most(origin, instance):
    for i in range(150):
        origin.put(f"f{i}", b"x")
    instance.start(s3_dataset(origin.endpoint))
    origin.reset()
    origin.fault(match="/f", status=403, code="AccessDenied")
    progress = wait_for_end(instance, detach(instance, "load", "data", "--concurrency", "2"))["progress"]
    assert (progress["objects_failed"], len(progress["failures"])) == (150, 100)
    assert origin.stats()["inflight_max"] <= 2 + 2  # one that was answered may be counted for a moment more


def test_a_job_with_a_client_ends_with_it_and_is_listed(up, origin):
    origin.fault(match="/f", stall=True)
    load = subprocess.Popen(up.command_of("load", "data"), stderr=subprocess.DEVNULL)
    running = wait_for("the job", lambda: up.json("jobs")["jobs"])[0]
    assert not running["spec"]["detached"]
    load.terminate()  # an interrupt may be ignored by whoever started the tests
    load.wait(30)
    assert wait_for_end(up, running["spec"]["id"])["progress"]["state"] == "CANCELLED"
    origin.heal()
    up.cli("load", "data:/train/f0", check=0)
    assert [line.split(",")[1].split()[0] for line in up.cli("jobs", check=0).stdout.splitlines()] == ["complete", "cancelled"]


def test_a_damaged_record_costs_that_job_alone(up, origin):
    first, second = detach(up, "load", "data:/train/f0"), detach(up, "load", "data:/train/f1")
    for number in first, second:
        wait_for_end(up, number)
    record = up.state / "jobs" / first
    whole = record.read_bytes()
    record.write_bytes(whole[:-1] + bytes([whole[-1] ^ 1]))
    up.kill_worker()
    wait_for_node(up)
    assert up.cli("jobs", check=0).stdout.startswith(f"{second}: ")
    assert len(up.json("jobs")["jobs"]) == 1 and not record.exists()


def preloaded(origin, bandwidth, paths='["train/**"]'):
    return s3_dataset(origin.endpoint, extra=f"  preload: {{paths: {paths}, bandwidth: {bandwidth}}}\n")


def preload(instance):
    return instance.json("status")["datasets"][0]["preload"]


def preloads(instance):
    """The versions of those that are known."""
    return [j["spec"]["preload"] for j in instance.json("jobs")["jobs"] if j["spec"]["kind"] == "LOAD"]


def wait_for_preload(instance, version):
    def ended():
        now = preload(instance)
        return now and now["spec"]["preload"] == version and now["ended_ns"] and now
    return wait_for(f"the preload of version {version}", ended)


@pytest.fixture
def six(origin):
    for i in range(6):
        origin.put(f"train/f{i}", random_bytes(2 * MIB, i))
    origin.put("other", b"not loaded")
    return origin


def test_each_new_version_is_loaded_ahead_and_only_what_is_new_is_fetched(six, instance):
    instance.start(preloaded(six, "1Gi"))
    assert "ignored fields" not in instance.output()
    first = wait_for_preload(instance, 1)
    assert (first["progress"]["state"], first["progress"]["bytes_done"]) == ("COMPLETE", 12 * MIB)
    assert held(instance) == {f"train/f{i}" for i in range(6)}
    assert "  preload of version 1: complete" in instance.cli("status", check=0).stdout
    sent = six.stats()["bytes"]
    six.put("train/f3", random_bytes(MIB, 33))
    instance.cli("sync", "data", check=0)
    wait_for_preload(instance, 2)
    assert six.stats()["bytes"] - sent == MIB
    assert (instance.mount / "train/f3").read_bytes() == random_bytes(MIB, 33)
    assert preloads(instance) == [2]
    instance.cli("evict", "data", check=0)
    instance.kill_worker()
    wait_for_node(instance)
    assert held(instance) == set()  # the version was loaded; nobody asked for it again


def test_a_newer_version_replaces_the_preload_that_runs_and_a_restart_does_not(six, instance):
    instance.start(preloaded(six, "4Mi"))
    wait_for("the first bytes", lambda: six.stats()["bytes"] > 2 * MIB)
    assert preload(instance)["progress"]["state"] == "RUNNING"
    six.put("train/g", b"new")
    instance.cli("sync", "data", check=0)
    wait_for("the other job", lambda: preloads(instance) == [2])
    number = preload(instance)["spec"]["id"]
    wait_for("a half", lambda: six.stats()["bytes"] > 6 * MIB)
    instance.kill_worker()
    wait_for_node(instance)
    assert wait_for_preload(instance, 2)["spec"]["id"] == number
    assert held(instance) == {f"train/f{i}" for i in range(6)} | {"train/g"}
    assert six.stats()["bytes"] <= 13 * MIB


def test_a_preload_knows_the_limit_of_its_namespace(six, instance):
    instance.start(s3_dataset(six.endpoint, extra="  preload: {}\n") + quota("team", "default", "limit: 8Mi"))
    wait_for_preload(instance, 1)
    assert "can hold only 7.2 MiB" in instance.cli("status", check=0).stdout


def test_files_that_fit_a_quota_one_by_one_are_all_fetched_but_not_called_cached(origin, instance):
    for i in range(8):
        origin.put(f"f{i}", random_bytes(20 * MIB, i))
    instance.start(s3_dataset(origin.endpoint, extra="  cache: {quota: 64Mi}\n"))
    origin.reset()
    end = json.loads(instance.cli("load", "data", "--output", "json", check=3).stdout)
    assert end["state"] == "PARTLY" and end["objects_done"] <= 3 and origin.stats()["bytes"] >= 160 * MIB
    assert ["was evicted again" in failure["message"] for failure in end["failures"]] == [True] * (8 - end["objects_done"])


def test_progress_includes_the_bytes_of_unfinished_transfers(origin, instance):
    origin.put("slow", bytes(MIB))
    instance.start(s3_dataset(origin.endpoint))
    origin.fault(match="slow", stall=True, truncate_at=100_000)
    number = detach(instance, "load", "data")
    wait_for("the first bytes", lambda: job(instance, number)["progress"]["bytes_done"] == 100_000)
    origin.heal()


def test_small_files_pay_for_their_own_bytes_of_a_bandwidth(origin, instance):
    for i in range(200):
        origin.put(f"f{i}", b"small")
    instance.start(s3_dataset(origin.endpoint))
    instance.cli("load", "data", "--bandwidth", "100Ki", check=0)  # a block each would take longer than it is waited for


def test_a_preload_of_small_files_counts_the_blocks_that_they_take(origin, instance):
    for i in range(200):
        origin.put(f"f{i}", bytes(4200))  # two blocks, and one for its sidecar
    instance.start(s3_dataset(origin.endpoint, extra="  cache: {quota: 1Mi}\n  preload: {}\n"))
    wait_for_preload(instance, 1)
    assert "2.3 MiB, but the cache can hold only 921.6 KiB" in instance.cli("status", check=0).stdout
    assert origin.stats()["bytes"] == 0


def test_a_preload_that_the_cache_cannot_hold_fetches_nothing_and_says_so(six, instance):
    instance.start(s3_dataset(six.endpoint, extra="  cache: {quota: 8Mi}\n  preload: {}\n"))
    wait_for_preload(instance, 1)
    assert "12.0 MiB, but the cache can hold only 7.2 MiB of this dataset; narrow spec.preload.paths" in \
        instance.cli("status", check=0).stdout
    assert six.stats()["bytes"] == 0
