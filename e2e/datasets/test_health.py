"""Status and `larder up` say what goes wrong, and what can heal does."""

import errno
import os
import re
import shutil
import signal
import subprocess

import pytest

from harness import both_profiles, build_dir, file_dataset, pids_of, s3_dataset, wait_for


def read(path):
    """The bytes, or the errno."""
    try:
        return path.read_bytes()
    except OSError as error:
        return error.errno


def status(instance):
    return instance.json("status")["datasets"][0]


@pytest.mark.parametrize("http, code, expected", [(500, "InternalError", errno.EIO), (403, "AccessDenied", errno.EACCES)])
def test_status_names_key_and_cause_until_the_read_succeeds(http, code, expected, origin, instance):
    origin.put("weights.bin", b"1")
    instance.start(s3_dataset(origin.endpoint, source="      timeout: 3s\n"))
    origin.fault(status=http, code=code)
    assert read(instance.mount / "weights.bin") == expected
    [failure] = wait_for("the error in the status", lambda: status(instance)["failing"])
    assert failure["key"] == "weights.bin" and code in failure["message"]
    assert "warning: reading weights.bin failed: " in instance.cli("status").stdout
    origin.heal()
    wait_for("a good read", lambda: read(instance.mount / "weights.bin") == b"1")
    wait_for("the status to recover", lambda: not status(instance)["failing"])
    assert status(instance)["read_errors"] > 0
    assert not re.search("(are|were) denied", instance.cli("status").stdout)


def test_a_denied_lookup_shows_in_status_until_one_is_granted(origin, instance):
    origin.put("a", b"1")
    instance.start(s3_dataset(origin.endpoint, extra="  sync: {mode: OnDemand}\n"))
    origin.fault(status=403, code="AccessDenied")
    assert read(instance.mount / "a") == errno.EACCES
    assert "requests to s3://bucket/ are denied" in instance.cli("status").stdout
    origin.heal()
    wait_for("a good read", lambda: read(instance.mount / "a") == b"1")
    assert "denied" not in instance.cli("status").stdout and status(instance)["denied"] > 0


@both_profiles
@pytest.mark.long
def test_changed_and_deleted_objects_heal_without_a_command(origin, instance):
    origin.put("changed", b"old")
    origin.put("deleted", b"old")
    instance.start(s3_dataset(origin.endpoint))
    origin.put("changed", b"newer")
    wait_for("the new bytes", lambda: read(instance.mount / "changed") == b"newer")
    origin.delete("deleted")
    wait_for("the name to go", lambda: read(instance.mount / "deleted") == errno.ENOENT, 120)
    assert status(instance)["version"] == 3
    assert "reading changed failed (" in instance.cli("status").stdout


def test_a_pinned_version_is_not_resynced(origin, instance):
    origin.put("a", b"old")
    instance.start(s3_dataset(origin.endpoint, extra="  version: 1\n"))
    origin.put("a", b"newer")
    assert read(instance.mount / "a") == errno.ESTALE
    assert "spec.version is pinned" in instance.cli("status").stdout
    [remedy] = [one["remedy"] for one in instance.json("top", "--raw")["problems"] if one["message"].startswith("cannot read a:")]
    assert "pinned to a tag or version needs a newer one" in remedy and "sync" not in remedy.lower()
    assert instance.json("sync", "data")["changed"]


def test_up_says_why_it_is_waiting(origin, instance):
    origin.put("a", b"1")
    origin.fault(status=500, code="InternalError")
    instance.start(s3_dataset(origin.endpoint), wait=False)
    wait_for("the cause", lambda: any("is not ready yet" in line and "InternalError" in line for line in instance.output().splitlines()))
    origin.heal()
    wait_for("the mount", lambda: "\nready; " in instance.output())


def test_a_restart_shows_the_current_tree_or_says_that_it_does_not(origin, instance):
    origin.put("a", b"1")
    instance.start(s3_dataset(origin.endpoint)).down()
    origin.put("b", b"2")
    instance.start(s3_dataset(origin.endpoint))
    assert (instance.mount / "b").exists() or "showing the previous version (1)" in instance.output()
    instance.down()
    origin.stop()
    assert "showing the previous version" in instance.start(s3_dataset(origin.endpoint)).output()


@pytest.mark.parametrize("keeps_run_directory", [True, False])
def test_up_recovers_after_all_its_processes_were_killed(keeps_run_directory, origin, instance):
    origin.put("a", b"1")
    instance.start(s3_dataset(origin.endpoint))
    pids = pids_of(instance)
    for how in (signal.SIGSTOP, signal.SIGKILL):
        subprocess.run(["sh", "-c", f"kill -{how.value} {' '.join(map(str, pids))}"], check=False)
    instance.up_process.wait()
    wait_for("the mount to die", lambda: read(instance.mount / "a") == errno.ENOTCONN and not pids_of(instance))
    if not keeps_run_directory:
        shutil.rmtree(instance.run)
    instance.start(s3_dataset(origin.endpoint))
    assert read(instance.mount / "a") == b"1"


def test_up_does_not_take_a_served_mount_from_its_readers(origin, instance):
    origin.put("a", b"1")
    instance.start(s3_dataset(origin.endpoint))
    instance.up_process.kill()
    instance.up_process.wait()
    with open(instance.mount / "a", "rb") as held:
        done = instance.try_up(s3_dataset(origin.endpoint))
        assert done.returncode == 1 and f"in use by pid {os.getpid()}" in done.stderr
        assert held.read() == b"1"


def test_control_characters_of_keys_do_not_reach_the_terminal(folder, instance):
    (folder / "src").mkdir()
    (folder / "src/a\x1b[31m").write_bytes(b"1")
    (folder / "src/a\x1b[31m").chmod(0o600)
    instance.start(file_dataset(folder / "src"))
    cat = instance.cli("cat", "data:/a\x1b[31m", check=1)
    doctor = subprocess.run([build_dir() / "bin/larder", "doctor", "-f", folder / "dataset.yaml"], capture_output=True, text=True)
    for text in (cat.stderr, doctor.stdout, instance.cli("status").stdout):
        assert "a?[31m" in text and "\x1b" not in text


@pytest.mark.slow
def test_a_read_error_clears_without_another_reader(origin, instance):
    for key in "a/healed", "b/denied":
        origin.put(key, b"12")
    instance.start(s3_dataset(origin.endpoint))
    origin.fault(status=403, code="AccessDenied")
    assert read(instance.mount / "a/healed") == read(instance.mount / "b/denied") == errno.EACCES
    origin.heal()
    origin.fault(match="GET bucket/b/denied", status=403, code="AccessDenied")
    before = status(instance)["read_errors"]
    wait_for("one error to clear", lambda: [one["key"] for one in status(instance)["failing"]] == ["b/denied"], 90)
    assert status(instance)["read_errors"] == before


def test_a_mount_inside_a_writable_dataset_is_reported(origin, instance, folder):
    origin.put("config", b"stored")
    (folder / "own").write_bytes(b"own")
    path = instance.start(s3_dataset(origin.endpoint, extra="  write: {mode: WriteBack}\n")).mount / "config"
    subprocess.run(["mount", "--bind", folder / "own", path], check=True)
    wait_for("the warning", lambda: "a mount inside a writable Dataset" in instance.output())
    assert "is gone" not in instance.output()
    subprocess.run(["umount", path], check=True)
    wait_for("the report", lambda: re.search(f"inside a Dataset is gone.*{path}", instance.output()))


@pytest.mark.parametrize("extra, is_counted", [("  sync: {mode: OnDemand}\n", True), ("  write: {mode: WriteBack}\n", False)])
def test_a_read_of_a_deleted_object_does_not_degrade_a_dataset_without_versions(origin, instance, extra, is_counted):
    origin.put("gone", b"1")
    path = instance.start(s3_dataset(origin.endpoint, extra=extra + "  freshness: {listings: 1h, attributes: 1h}\n")).mount / "gone"
    assert path.stat().st_size == 1
    origin.delete("gone")
    assert read(path) in (errno.ESTALE, errno.ENOENT)
    assert not status(instance)["failing"] and bool(status(instance)["read_errors"]) == is_counted
    wait_for("the file to go", lambda: not path.exists())
