"""larder snapshot with the method Copy: what it keeps, what it costs, and what failures and bad input leave."""
import base64
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import time
import urllib.parse
import urllib.request

import pytest
from test_contract import source, start_store

from harness import wait_for
from snapshots import LARGE, dataset, describe, document, listed, make_tree, policy, s3, secret, snapshot
from writable import blobs, files_of, flush, restart_empty

MODES = ["Scratch", "WriteBack", "WriteThrough"]


def counts(instance, *words):
    found = json.loads(snapshot(instance, "--output=json", *words).stdout)["copy"]
    return {name: int(count) for name, count in found.items() if name not in ("target", "note", "planned_paths") and int(count)}


def stored(origin):
    return files_of(origin.root / "backups")


def write_parts(directory, count=40):
    directory.mkdir()
    for i in range(count):
        (directory / f"part-{i:02}").write_bytes(bytes([i]) * 1000)


def test_a_new_cluster_restores_everything_that_scratch_had(origin, instance):
    root = instance.start(document(origin)).mount
    make_tree(root / "a")
    original = describe(root / "a")
    done = snapshot(instance, "create", root / "a", "first")
    assert done.stderr.startswith("saving 13 files, 6.0 MiB, in roughly ") and done.stdout.startswith("snapshot first: 13 files")
    root = restart_empty(instance, document(origin))
    assert listed(instance) == {"first": True} and "default/data:/a" in snapshot(instance, "list").stdout
    assert "13 files, 6.0 MiB intact, 0 damaged" in snapshot(instance, "verify", "data", "first").stdout
    snapshot(instance, "restore", "data", "first", "data:/new/b")
    assert describe(root / "new/b") == original
    assert os.path.samefile(root / "new/b/large", root / "new/b/private/second-name")
    snapshot(instance, "restore", "data", "first")
    assert describe(root / "a") == original


@pytest.mark.parametrize("mode", MODES)
@pytest.mark.long
def test_a_snapshot_is_plain_objects_and_its_deletion_leaves_only_what_others_put_there(origin, instance, mode):
    root = instance.start(document(origin, mode)).mount
    make_tree(root / "a", mode == "Scratch")
    original = describe(root / "a", is_exact=False)
    snapshot(instance, "create", "data:/a", "first")
    header, *entries = map(json.loads, stored(origin)["first/index.jsonl"].splitlines())
    assert header["version"] == 1 and header["entries"] == len(entries) == len(original) + 1
    assert stored(origin)[f"first/{header['attempt']}/files/large"] == LARGE

    shutil.rmtree(root / "a")
    snapshot(instance, "restore", "data", "first")
    assert describe(root / "a", is_exact=False) == original
    assert (root / "a/private/key").stat().st_mode & 0o777 == 0o600
    (origin.root / "backups/first/notes").write_bytes(b"somebody else's")
    snapshot(instance, "delete", "data", "first")
    assert list(stored(origin)) == ["first/notes"] and not listed(instance)
    shutil.rmtree(root / "a")
    flush(instance) if mode != "Scratch" else None
    wait_for("the staged data to be freed", lambda: not blobs(instance), 60)


def test_the_store_copies_stored_files_within_the_estimate(origin, instance):
    for i in range(20):
        origin.put(f"a/{i}", LARGE[:1000 * (i + 1)])
    instance.start(document(origin, "WriteBack"))
    describe(instance.mount / "a")
    origin.reset()
    found = counts(instance, "create", "data:/a", "first")
    assert found["in_store"] == found["planned_in_store"] == 20 and "bytes_through_node" not in found
    assert found["planned_requests"] / 2 <= origin.stats()["requests"] <= found["planned_requests"] * 2


def test_unchanged_files_come_from_the_snapshot_before_which_they_do_not_need(origin, instance):
    root = instance.start(document(origin)).mount
    for name in "same", "edited":
        (root / name).write_bytes(LARGE)
    snapshot(instance, "create", "data", "first")
    with open(root / "edited", "r+b") as f:
        f.write(b"new")
    original = describe(root)
    found = counts(instance, "create", "data", "second")
    assert (found["reused"], found["through_node"]) == (1, 1)
    snapshot(instance, "delete", "data", "first")
    snapshot(instance, "restore", "data", "second", "data:/b")
    assert describe(root / "b") == original


def test_a_restore_replaces_nothing_and_can_take_one_path(origin, instance):
    root = instance.start(document(origin)).mount
    make_tree(root / "a")
    snapshot(instance, "create", "data:/a", "first")
    (root / "a/private/key").write_bytes(b"newer and longer")
    (root / "a/nothing").unlink()
    assert "/a/private/key exists and differs" in snapshot(instance, "restore", "data", "first", "--merge", check=3).stderr
    assert (root / "a/private/key").read_bytes() == b"newer and longer" and (root / "a/nothing").exists()
    snapshot(instance, "restore", "data", "first", "data:/old-key", "--path", "./private//key")
    assert (root / "old-key").read_bytes() == b"secret"
    assert 'has no "missing"' in snapshot(instance, "restore", "data", "first", "--path", "missing", check=1).stderr


def test_an_existing_file_with_another_time_is_compared(origin, instance):
    for name in "same", "other":
        origin.put(f"a/{name}", b"stored")
    root = instance.start(document(origin, "WriteBack")).mount
    with open(root / "a/staged", "wb", buffering=0) as f:
        f.write(LARGE)
        os.fsync(f.fileno())
        snapshot(instance, "create", "data:/a", "first")
    (root / "a/other").write_bytes(b"edited")
    for name in "same", "staged":
        os.utime(root / "a" / name, (1, 1))
    done = snapshot(instance, "restore", "data", "first", "--merge", check=3)
    assert done.stderr.count("exists and differs") == 1 and "/a/other exists" in done.stderr and "2 already there" in done.stdout


def test_a_link_in_the_target_is_not_followed(origin, instance):
    root = instance.start(document(origin)).mount
    make_tree(root / "a")
    snapshot(instance, "create", "data:/a", "first")
    for name in "b", "elsewhere":
        (root / name).mkdir()
    (root / "b/private").symlink_to("../elsewhere")
    assert "/b/private exists and differs" in snapshot(instance, "restore", "data", "first", "data:/b", "--merge", check=3).stderr
    assert not os.listdir(root / "elsewhere")


def test_verify_finds_damage_that_leaves_the_validator(instance, folder):
    (folder / "backups").mkdir()
    (folder / "backups").chmod(0o777)
    root = instance.start(dataset(write={"mode": "Scratch"}, snapshots=[policy({"file": {"path": str(folder / "backups")}})])).mount
    (root / "file").write_bytes(LARGE)
    snapshot(instance, "create", "data", "first")
    [copy] = folder.glob("backups/first/*/files/file")
    before = copy.stat()
    with open(copy, "r+b") as f:
        f.write(b"damage")
    os.utime(copy, ns=(before.st_atime_ns, before.st_mtime_ns))
    assert "/file: " in snapshot(instance, "verify", "data", "first", check=1).stderr


def test_a_damaged_copy_is_not_reused(instance, folder):
    (folder / "backups").mkdir()
    (folder / "backups").chmod(0o777)
    root = instance.start(dataset(write={"mode": "Scratch"}, snapshots=[policy({"file": {"path": str(folder / "backups")}})])).mount
    (root / "file").write_bytes(LARGE)
    snapshot(instance, "create", "data", "first")
    [copy] = folder.glob("backups/first/*/files/file")
    before = copy.stat()
    with open(copy, "r+b") as f:
        f.write(b"damage")
    os.utime(copy, ns=(before.st_atime_ns, before.st_mtime_ns))
    snapshot(instance, "create", "data", "second")
    snapshot(instance, "verify", "data", "second")
    snapshot(instance, "restore", "data", "second", "data:/b")
    assert (root / "b/file").read_bytes() == LARGE


def test_a_snapshot_of_release_0_5_0_is_restored(origin, instance):
    """That release saved make_tree() with a short "large"."""
    fixture = json.loads(pathlib.Path(__file__).with_name("snapshot-0.5.0.json").read_text())
    root = instance.start(document(origin)).mount
    for key, content in fixture["objects"].items():
        origin.request("PUT", f"/backups/{key}", base64.b64decode(content))
    index = "".join(f"{line}\n" for line in fixture["index"])
    for entry in map(json.loads, fixture["index"]):
        if "key" in entry:  # this store gives the same content a new ETag
            with urllib.request.urlopen(f"{origin.endpoint}/backups/first/{urllib.parse.quote(entry['key'])}") as response:
                index = index.replace(entry["validator"], response.headers["ETag"].strip('"'))
    origin.request("PUT", "/backups/first/index.jsonl", index.encode())
    assert " 0 damaged" in snapshot(instance, "verify", "data", "first").stdout
    snapshot(instance, "restore", "data", "first")
    assert {ascii(name): ascii(entry) for name, entry in describe(root / "a").items()} == fixture["tree"]


@pytest.mark.parametrize("fault", [pytest.param({"status": 403, "code": "AccessDenied"}, id="refusal"),
                                   pytest.param({"status": 400, "code": "KMS.DisabledException"}, id="disabled key"),
                                   pytest.param({"wrong_etag": True}, id="contradiction"),
                                   pytest.param({"status": 503}, id="outage", marks=pytest.mark.slow)])
def test_verify_does_not_take_a_failed_request_for_damage(origin, instance, fault):
    write_parts(instance.start(document(origin)).mount / "a", 3)
    snapshot(instance, "create", "data:/a", "first")
    [files] = origin.root.glob("backups/first/*/files")
    (files / "part-00").unlink()
    origin.fault(match=f"GET backups/first/{files.parent.name}/files/part-01", **fault)
    done = snapshot(instance, "verify", "data", "first", check=3)
    assert done.stdout.endswith(" intact, 1 damaged or missing, 1 could not be checked\n")
    assert "/part-01: could not be checked: " in done.stderr and "/part-00: the snapshot's object" in done.stderr

    origin.fault(match="GET backups/first/index.jsonl", **fault)
    before = stored(origin)
    if "code" in fault:  # it lasts, so it must not stop the others
        assert "unreadable: " in snapshot(instance, "list", "data").stdout
        snapshot(instance, "create", "data:/a", "second")
        snapshot(instance, "delete", "data", "second")
    for words in [] if "code" in fault else [("list", "data"), ("create", "data:/a", "second")]:
        done = snapshot(instance, *words, check=1)
        assert "no snapshots" not in done.stdout and "unreadable" not in done.stdout
    assert stored(origin) == before


@pytest.mark.slow
def test_verify_does_not_wait_out_an_outage_for_each_file(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a", 250)
    snapshot(instance, "create", "data:/a", "first")
    origin.fault(match="/files/", status=500)
    done = snapshot(instance, "verify", "data", "first", check=1)
    assert done.stdout.endswith(" 0 damaged or missing, 250 could not be checked\n") and "verification is incomplete" in done.stderr


@contextlib.contextmanager
def stalled_restore(origin, instance, name):
    """A restore to /b that waits for one file until the faults are healed."""
    [files] = origin.root.glob(f"backups/{name}/*/files")
    origin.fault(match=f"GET backups/{name}/{files.parent.name}/files/part-01", status=503)
    with subprocess.Popen(instance.command_of("snapshot", "restore", "data", name, "data:/b"), stderr=subprocess.DEVNULL) as job:
        wait_for("the restore to begin", lambda: list(instance.mount.glob("b/part-00")))
        try:
            yield job
        finally:
            origin.heal()


def test_a_snapshot_that_is_being_restored_is_not_deleted(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a", 3)
    snapshot(instance, "create", "data:/a", "first")
    before = stored(origin)
    with stalled_restore(origin, instance, "first") as job:
        assert "first is being restored" in snapshot(instance, "delete", "data", "first", check=1).stderr
    assert job.returncode == 0 and stored(origin) == before

    shutil.rmtree(instance.mount / "b")
    with stalled_restore(origin, instance, "first"):
        instance.kill_worker()
    [record] = origin.root.glob("backups/first/restore-*.json")
    os.utime(record, (time.time() - 301,) * 2)
    snapshot(instance, "delete", "data", "first")
    assert not stored(origin)


def test_keep_leaves_a_snapshot_that_is_being_restored_to_the_next_run(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a", 3)

    def run(minute):
        before = set(listed(instance))
        instance.edit(document(origin, schedule=f"{minute} 0 1 1 *", keep=1, path="a", maxBytes="7000"))
        [name] = wait_for("its snapshot", lambda: {name for name, is_complete in listed(instance).items() if is_complete} - before)
        wait_for("its end", lambda: "snapshot default/data, running" not in instance.cli("jobs").stdout)
        return name

    first = run(1)
    with stalled_restore(origin, instance, first) as job:
        second = run(2)
        assert listed(instance) == {first: True, second: True} and instance.metric("larder_snapshot_schedule_failing") == 0
    assert job.returncode == 0 and files_of(instance.mount / "b") == files_of(instance.mount / "a")
    third = run(3)  # maxBytes has room for only two
    assert listed(instance) == {third: True}


def test_a_restore_needs_no_right_to_write_to_the_destination(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a", 3)
    snapshot(instance, "create", "data:/a", "first")
    origin.fault(match="PUT backups/", status=403, code="AccessDenied")
    assert "the destination is not writable" in snapshot(instance, "restore", "data", "first", "data:/b").stderr
    assert files_of(instance.mount / "b") == files_of(instance.mount / "a")


def test_one_path_returns_below_parents_that_have_their_modes(origin, instance):
    root = instance.start(document(origin)).mount
    make_tree(root / "a")
    (root / "a").chmod(0o750)
    snapshot(instance, "create", "data:/a", "first")
    shutil.rmtree(root / "a")
    snapshot(instance, "restore", "data", "first", "--path", "private/key")
    assert [(root / path).stat().st_mode & 0o777 for path in ("a", "a/private")] == [0o750, 0o700]
    assert files_of(root) == {"a/private/key": b"secret"}


def test_a_restore_reads_no_file_that_still_is_the_saved_object(origin, instance):
    origin.put("a/large", LARGE)
    instance.start(document(origin, "WriteBack"))
    snapshot(instance, "create", "data:/a", "first")
    index = origin.root / "backups/first/index.jsonl"
    *others, entry = index.read_text().splitlines()
    index.write_text("".join(line + "\n" for line in (*others, json.dumps({**json.loads(entry), "mtimeNs": "1"}))))
    for match in "GET bucket/a/large", "/files/large":
        origin.fault(match=match, status=403, code="AccessDenied")
    assert "1 already there" in snapshot(instance, "restore", "data", "first").stdout


def test_a_snapshot_can_be_mounted(origin, instance):
    root = instance.start(document(origin)).mount
    make_tree(root / "a")
    (root / "a/pipe").unlink()
    original = describe(root / "a", is_exact=False)
    snapshot(instance, "create", "data:/a", "first")
    root = restart_empty(instance, dataset(sources=[{**s3(origin.endpoint, "backups"), "snapshot": "first"}]))
    assert describe(root, is_exact=False) == original
    assert [(root / path).stat().st_mode & 0o777 for path in ("private", "private/key")] == [0o700, 0o600]
    instance.down()
    wrong = instance.try_up(dataset("other", sources=[{**s3(origin.endpoint, "backups"), "snapshot": "second"}]))
    assert wrong.returncode and "second" in wrong.stderr


def test_a_file_with_the_same_size_and_time_is_still_compared(origin, instance):
    file = instance.start(document(origin)).mount / "model"
    for content in b"first", b"other":
        file.write_bytes(content)
        os.utime(file, (1, 1))
        if content == b"first":
            snapshot(instance, "create", "data", "first")
    assert "exists and differs" in snapshot(instance, "restore", "data", "first", check=1).stderr


def test_a_read_only_dataset_has_snapshots_too(origin, instance):
    origin.put("a/b", LARGE)
    (origin.root / "backups").mkdir()
    instance.start(dataset(sources=[s3(origin.endpoint)], snapshots=[policy(s3(origin.endpoint, "backups"))]) +
                   dataset("work", write={"mode": "Scratch"}))
    snapshot(instance, "create", "data", "first")
    assert "read-only" in snapshot(instance, "restore", "data", "first", check=1).stderr
    snapshot(instance, "restore", "data", "first", "work:/")
    assert subprocess.check_output(instance.command_of("cat", "work:/a/b")) == LARGE


def test_a_changed_or_missing_object_is_named_and_never_restored(origin, instance):
    root = instance.start(document(origin)).mount
    write_parts(root / "a", 3)
    (root / "a/_SUCCESS").touch()
    snapshot(instance, "create", "data:/a", "first")
    [files] = origin.root.glob("backups/first/*/files")
    (files / "part-00").unlink()
    (files / "part-01").write_bytes(b"x" * 1000)
    for words in ("verify", "data", "first"), ("restore", "data", "first", "data:/b"):
        errors = snapshot(instance, *words, check=3).stderr
        assert "/part-00: " in errors and "/part-01: " in errors and "part-02" not in errors
    assert list(files_of(root / "b")) in (["part-02"], ["part-02", "_SUCCESS"], ["_SUCCESS", "part-02"])


@pytest.mark.parametrize("change", [{"path": "../outside"}, {"path": "/absolute"}, {"key": "../other/secret"}, {"key": "elsewhere"},
                                    {"path": "part-00/below"}, {"path": "absent/below"}, {"size": -1}, {"type": "door"},
                                    "cut", "newer"], ids=str)
@pytest.mark.long
def test_a_bad_index_restores_nothing(origin, instance, change):
    root = instance.start(document(origin)).mount
    write_parts(root / "a", 3)
    snapshot(instance, "create", "data:/a", "first")
    index = origin.root / "backups/first/index.jsonl"
    lines = list(map(json.loads, index.read_text().splitlines()))
    if change == "cut":
        lines.pop()
    elif change == "newer":
        lines[0]["version"] = 2
    else:
        lines[-1].update(change)
    index.write_text("".join(json.dumps(line) + "\n" for line in lines))
    assert "index" in snapshot(instance, "restore", "data", "first", "data:/b", check=1).stderr
    assert os.listdir(root) == ["a"]


@pytest.mark.parametrize("at", ["files/part-20", "index.jsonl"])
@pytest.mark.parametrize("how", ["interrupt", "kill"])
@pytest.mark.long
def test_an_interrupted_snapshot_does_not_exist_and_can_be_repeated(origin, instance, how, at):
    root = instance.start(document(origin)).mount
    write_parts(root / "a")
    origin.fault(match=at, status=503)
    with subprocess.Popen(instance.command_of("snapshot", "create", "data:/a", "first"), stderr=subprocess.DEVNULL) as job:
        wait_for("the other files", lambda: len(list(origin.root.glob("backups/first/*/files/part-*"))) >= 39 + (at == "index.jsonl"))
        instance.kill_worker() if how == "kill" else job.terminate()
    wait_for("the job to stop", lambda: (done := instance.cli("jobs")).returncode == 0 and "running" not in done.stdout, 90)
    origin.heal()
    assert listed(instance) == {"first": False}
    snapshot(instance, "restore", "data", "first", "data:/b", check=1)
    snapshot(instance, "create", "data:/a", "first")
    assert listed(instance) == {"first": True} and len(stored(origin)) == 42
    snapshot(instance, "restore", "data", "first", "data:/b")
    assert describe(root / "b") == describe(root / "a")


def test_attempts_that_keep_failing_do_not_pile_up(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a", 3)
    origin.fault(match="files/part-02", status=503)

    def attempts():
        return {path.parents[1].name for path in origin.root.glob("backups/first/*/files/part-00")}
    seen = set()
    for _ in range(3):
        with subprocess.Popen(instance.command_of("snapshot", "create", "data:/a", "first"), stderr=subprocess.DEVNULL) as job:
            seen |= wait_for("a new attempt", lambda seen=seen: attempts() - seen)
            job.terminate()
        wait_for("the job to stop", lambda: "running" not in instance.cli("jobs", check=0).stdout, 90)
    assert len(seen) == 3 and len(attempts()) == 2


def test_a_snapshot_of_other_files_leaves_the_attempt_of_its_name_until_it_has_succeeded(origin, instance):
    root = instance.start(document(origin)).mount
    write_parts(root / "a", 3)
    write_parts(root / "b", 3)
    origin.fault(match="files/part-02", status=503)
    with contextlib.ExitStack() as stack:
        for count, directory in enumerate("ab", 1):
            job = stack.enter_context(subprocess.Popen(instance.command_of("snapshot", "create", f"data:/{directory}", "first"),
                                                       stderr=subprocess.DEVNULL))
            stack.callback(job.terminate)
            wait_for("the attempts", lambda count=count: len(list(origin.root.glob("backups/first/*/files/part-00"))) == count)


def test_a_repeated_snapshot_does_not_upload_its_finished_large_files(origin, instance):
    root = instance.start(document(origin)).mount
    (root / "large").write_bytes(LARGE)
    origin.fault(match="index.jsonl", status=503)
    with subprocess.Popen(instance.command_of("snapshot", "create", "data", "first"), stderr=subprocess.PIPE, text=True,
                          preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as job:
        wait_for("the file", lambda: list(origin.root.glob("backups/first/*/files/large")))
        job.send_signal(signal.SIGINT)
        assert "it starts over" in job.stderr.read()
    wait_for("the job to stop", lambda: "cancelled" in instance.cli("jobs").stdout)
    origin.heal()
    assert counts(instance, "create", "data", "first")["reused"] == 1


def test_an_interrupted_deletion_leaves_no_snapshot_and_can_be_repeated(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a")
    snapshot(instance, "create", "data:/a", "first")
    for match in "?delete", "files/part-20":
        origin.fault(match=match, status=403, code="AccessDenied")
    snapshot(instance, "delete", "data", "first", check=1)
    assert listed(instance) == {"first": False}
    origin.heal()
    snapshot(instance, "delete", "data", "first")
    assert not stored(origin)


def test_a_refused_file_fails_the_snapshot(origin, instance):
    write_parts(instance.start(document(origin)).mount / "a")
    origin.fault(match="PUT backups/first/", status=403, code="AccessDenied", every=20)
    assert "cannot save /a/part-" in snapshot(instance, "create", "data:/a", "first", check=1).stderr
    origin.heal()
    assert not any(listed(instance).values())


def test_mistakes_are_named_and_write_nothing(origin, instance):
    root = instance.start(document(origin, maxBytes="5Mi") + dataset("plain", write={"mode": "Scratch"})).mount / "data"
    (root / "a").mkdir()
    (root / "a/large").write_bytes(LARGE)
    snapshot(instance, "create", "data:/a", "first")
    before = stored(origin)
    for words, message in [(("create", "data:/a", "first"), "exists already"), (("create", "data:/a", "second"), "maxBytes is 5.0 MiB"),
                           (("create", "data:/a", "../x"), "not the name"), (("create", "data:/a", "x" * 129), "not the name"),
                           (("create", "data:/missing", "x"), "missing"), (("create", "data:/a/large", "x"), "not a directory"),
                           (("create", "plain", "x"), "add spec.snapshots"), (("create", "data", "x", "--policy=y"), "no policy"),
                           (("create", "data"), "usage"), (("remove", "data", "first"), "not one of"),
                           (("delete", "data", "second"), "no snapshot second"), (("delete", "data", ""), "not the name"),
                           (("restore", "data", "second"), "no snapshot second"), (("restore", "data", "first", "other:/"), "other")]:
        done = snapshot(instance, *words, check=None)
        assert done.returncode in (1, 2) and message in done.stderr, (words, done.stderr)
    assert stored(origin) == before


def test_a_destination_inside_a_writable_dataset_is_refused(origin, instance):
    assert "overlaps" in instance.try_up(dataset(sources=[s3(origin.endpoint)], write={},
                                                 snapshots=[policy(s3(origin.endpoint, prefix="backups/"))])).stderr
    instance.start(document(origin) + dataset("other", sources=[s3(origin.endpoint, "backups")], write={}))
    assert "overlaps the writable Dataset default/other" in snapshot(instance, "create", "data", "first", check=1).stderr


def test_a_schedule_keeps_only_its_own_newest_and_reports_a_failure(origin, instance):
    root = instance.start(document(origin)).mount
    (root / "file").write_bytes(b"1")
    snapshot(instance, "create", "data", "by-hand")

    def run(schedule, **more):
        """A schedule catches up with its last time, so each of these takes a snapshot at once."""
        instance.edit(document(origin, schedule=schedule, keep=2, **more))

    def scheduled():
        return sorted(name for name, is_complete in listed(instance).items() if is_complete and name != "by-hand")

    names = []
    for schedule in "1 0 1 1 *", "2 0 1 1 *", "3 0 1 1 *":
        run(schedule)
        wait_for("its snapshot", lambda: scheduled() and scheduled()[-1] not in names)
        names.append(scheduled()[-1])
    wait_for("the oldest to be deleted", lambda: list(listed(instance)) == ["by-hand", *names[1:]])
    assert instance.metric("larder_snapshot_schedule_failing") == 0

    run("4 0 1 1 *", path="missing")
    wait_for("the failure", lambda: instance.metric("larder_snapshot_schedule_failing") == 1)
    assert "the scheduled snapshot of policy default has failed" in instance.cli("status").stdout
    assert scheduled() == names[1:]


@pytest.mark.parametrize("name", ["file", *(pytest.param(name, marks=pytest.mark.heavy)
                                            for name in ("minio", "fake-gcs-server", "azurite", "hadoop"))])
def test_every_writable_store_is_a_destination(instance, name):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name)
        store.put("backups/kept", b"1")
        if name == "file":
            os.chmod(f"{store.url}/backups", 0o777)
        if name == "hadoop":
            store.call("PUT", "backups", "SETPERMISSION&permission=777")
        destination = source(store, "backups")
        keys = destination.pop("secret")
        destination.update({"secretRef": {"name": "keys"}} if keys else {} if name == "file" else {"anonymous": True})
        documents = (secret("keys", keys) if keys else "") + dataset(write={"mode": "Scratch"}, snapshots=[policy(destination)])
        root = instance.start(documents).mount
        make_tree(root / "a")
        (root / "a/several-parts").write_bytes(LARGE * 7)
        for snapshot_name in "first", "second":
            snapshot(instance, "create", "data:/a", snapshot_name)
        snapshot(instance, "delete", "data", "first")
        snapshot(instance, "verify", "data", "second")
        snapshot(instance, "restore", "data", "second", "data:/b")
        assert describe(root / "b") == describe(root / "a")
        snapshot(instance, "delete", "data", "second")
        assert not listed(instance)
        assert name != "file" or os.listdir(f"{store.url}/backups") == ["kept"]
