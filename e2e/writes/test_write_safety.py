"""The rules that protect the bucket, through a mount: order, refusals, unfinished files, larder pending, and restored masters."""
import concurrent.futures
import contextlib
import errno
import json
import os
import shutil
import subprocess
import sys

import pytest

from harness import Instance, build_dir, file_dataset, random_bytes, wait_for
from writable import GIVE_UP_SOON, MIB, SCRATCH, blobs, files_of, flush, writable

DENIED = {"status": 403, "code": "AccessDenied"}


def pending(instance, *words):
    lines = instance.cli("pending", *words, "-o", "json", check=0).stdout.splitlines()
    return {item.get("path") or item["id"]: item for item in map(json.loads, lines)}


def await_states(instance, **states):
    return wait_for(f"the states {states}", lambda: pending(instance), 60,
                    lambda found: all(found.get(path, {}).get("state") == state for path, state in states.items()))


def error_of(call, *arguments):
    with pytest.raises(OSError) as raised:  # noqa: PT011
        call(*arguments)
    return errno.errorcode[raised.value.errno]


# docs/semantics.md#an-old-checkpoint-is-deleted-only-after-a-newer-one-has-arrived
def test_deletions_overwrites_and_commit_files_wait_for_a_refused_upload(instance, origin):
    before = {"old": b"checkpoint 1", "pointer": b"old", "log": b"1"}
    for name, data in before.items():
        origin.put(name, data)
    root, bucket = instance.start(writable(origin)).mount, origin.root / "bucket"
    origin.fault(match="PUT bucket/new", **DENIED)
    for name, data in (("new", b"checkpoint 2"), ("_SUCCESS", b""), ("pointer", b"new"), ("other", b"independent")):
        (root / name).write_bytes(data)
    (root / "old").unlink()
    listed = await_states(instance, new="refused", _SUCCESS="waiting", pointer="waiting", old="waiting")
    assert "AccessDenied" in listed["new"]["reason"] and listed["pointer"]["waits_for"] == "new"
    instance.cli("flush", "data:/other", check=0)
    instance.cli("sync", "data", check=0)
    assert "AccessDenied" in instance.cli("flush", "data", check=1).stderr
    assert files_of(bucket) == before | {"other": b"independent"}

    instance.cli("pending", "data:/old", "--discard", check=0)
    assert (root / "old").read_bytes() == before["old"]
    instance.cli("pending", "data:/pointer", "--retry", "--force", check=0)
    wait_for("the forced overwrite", lambda: (bucket / "pointer").read_bytes() == b"new")
    saved = instance.folder / "saved"
    assert "(1): _SUCCESS" in instance.cli("pending", "data:/new", "--discard", check=1).stderr
    instance.cli("pending", "data:/new", "--save", saved, "--discard", "--force", check=0)
    assert saved.read_bytes() == b"checkpoint 2" and not (root / "new").exists()
    assert "no pending change" in instance.cli("pending", "data:/new", "--retry", check=1).stderr
    flush(instance)
    assert files_of(bucket) == files_of(root) and instance.cli("pending", check=0).stdout == "no pending changes or conflicts\n"


def test_commit_files_can_be_named(instance, origin):
    root = instance.start(writable(origin).replace("cache: true", "commitFiles: ['**/READY']")).mount
    origin.fault(match="PUT bucket/data", **DENIED)
    for name in ("data", "READY", "_SUCCESS"):
        (root / name).write_bytes(b"x")
    await_states(instance, data="refused", READY="waiting")
    instance.cli("flush", "data:/_SUCCESS", check=0)
    origin.heal()
    flush(instance)


@pytest.mark.long
def test_patterns_add_to_the_defaults_and_mistakes_are_reported(instance, origin):
    origin.put("runs/1/old", b"x")
    policy = "commitFiles: [+defaults, '**/_log/', '**/_meta'], scopes: ['runs/**', 'a/*, b/*']"
    root = instance.start(writable(origin).replace("cache: true", policy)).mount
    origin.fault(match="PUT bucket/runs/2/data", **DENIED)
    for name in ("runs/2/data", "runs/_log/0", "runs/_SUCCESS", "runs/_meta/0"):
        (root / name).parent.mkdir(exist_ok=True)
        (root / name).write_bytes(b"x")
    (root / "runs/1/old").unlink()
    await_states(instance, **dict.fromkeys(("runs/_log/0", "runs/_SUCCESS", "runs/1/old"), "waiting"))
    status = " ".join(instance.cli("status").stdout.split())
    assert "commitFiles matches the directory runs/_meta" in status and "a/*, b/*" in status
    origin.heal()
    flush(instance)


# docs/semantics.md#a-log-keeps-what-was-written
@pytest.mark.long
@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_the_log_of_a_second_run_is_flushed_while_open_and_survives_a_kill(instance, origin, mode):
    origin.put("train.log", b"first run")
    root, bucket = instance.start(writable(origin, mode)).mount, origin.root / "bucket"
    with subprocess.Popen(["tee", "train.log", "new.log"], cwd=root, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, bufsize=0) as tee:
        tee.stdin.write(b"1")
        wait_for("the first line", lambda: files_of(root).get("new.log") == b"1")
        flush(instance)
        assert files_of(bucket) == {"train.log": b"1", "new.log": b"1"}
        tee.stdin.write(b"2")
        wait_for("the second line", lambda: (root / "new.log").read_bytes() == b"12")
        tee.kill()
    flush(instance)
    assert files_of(root) == files_of(bucket) == {"train.log": b"12", "new.log": b"12"}


# docs/semantics.md#a-refused-write-is-reported
def test_a_full_bucket_refuses_new_files_early_and_can_be_emptied(instance, origin):
    origin.put("old", b"large")
    root, bucket = instance.start(writable(origin)).mount, origin.root / "bucket"
    origin.fault(match="PUT ", status=400, code="XMinioAdminBucketQuotaExceeded")
    (root / "new").write_bytes(b"acknowledged")
    wait_for("the status", lambda: "new writes fail" in instance.cli("status", check=0).stdout)
    assert error_of((root / "later").write_bytes, b"x") == "ENOSPC"
    (root / "old").unlink()
    await_states(instance, old="waiting")
    instance.cli("pending", "data:/old", "--retry", "--force", check=0)
    wait_for("the deletion", lambda: not (bucket / "old").exists())
    origin.heal()
    wait_for("the upload, without a flush", lambda: (bucket / "new").exists(), 90)
    flush(instance)
    (root / "later").write_bytes(b"x")


@pytest.mark.slow
@pytest.mark.parametrize("stays_refused", [False, True])
def test_new_files_are_accepted_soon_after_the_store_stops_denying_everything(instance, origin, stays_refused):
    def create():
        with contextlib.suppress(PermissionError):
            return (root / "later").write_bytes(b"x")

    root = instance.start(writable(origin)).mount
    with (root / "first").open("wb") as file:
        file.write(b"acknowledged")
        origin.fault(**DENIED)
    wait_for("the status", lambda: "new writes fail" in instance.cli("status", check=0).stdout)
    if not stays_refused:  # the retry looks at the object first, which is denied too
        denied = origin.stats()["requests"]
        wait_for("a retry", lambda: origin.stats()["requests"] > denied)
    origin.heal()
    if stays_refused:
        origin.fault(match="PUT bucket/first", **DENIED)
    wait_for("a new file", create, 25)  # a refused change alone is retried after 30 s at the earliest
    origin.heal()
    flush(instance)


@pytest.mark.slow
def test_a_test_object_without_a_result_does_not_end_the_refusal(instance, origin):
    root = instance.start(writable(origin, source=GIVE_UP_SOON)).mount
    origin.fault(match="PUT bucket/.larder-upload-check", times=1, **DENIED)
    origin.fault(match="PUT bucket/.larder-upload-check", status=503, code="SlowDown")
    origin.fault(match="PUT bucket/first", **DENIED)
    (root / "first").write_bytes(b"acknowledged")
    wait_for("the second test", lambda: "cannot tell whether" in json.dumps(pending(instance)))
    assert error_of((root / "later").write_bytes, b"x") == "EACCES"
    origin.heal()
    flush(instance)
    (root / "later").write_bytes(b"x")


# docs/semantics.md#a-refused-write-is-reported
def test_a_refused_write_through_changes_nothing(instance, origin):
    before = {"a": b"a", "b": b"b", "d/shard": b"shard", "d/_SUCCESS": b""}
    for name, data in before.items():
        origin.put(name, data)
    root, bucket = instance.start(writable(origin, "WriteThrough")).mount, origin.root / "bucket"
    (root / "a").chmod(0o600)
    origin.fault(match="PUT ", **DENIED)
    origin.fault(match="DELETE ", **DENIED)
    calls = [(os.unlink, root / "a"), (os.rename, root / "a", root / "b"), (os.rename, root / "d", root / "e"),
             ((root / "b").write_bytes, b"replaced"), ((root / "new").write_bytes, b"new"), (os.mkdir, root / "empty")]
    assert [error_of(*call) for call in calls] == ["EACCES"] * len(calls)
    assert files_of(root) == before and (root / "a").stat().st_mode & 0o777 == 0o600
    assert "Permission denied" in subprocess.run(["touch", root / "touched"], capture_output=True, text=True, check=False).stderr
    instance.cli("pending", "data:/touched", "--discard", check=0)  # touch duplicates its descriptor, as a redirection does
    origin.heal()
    flush(instance)
    assert files_of(bucket) == before and sorted(os.listdir(root)) == ["a", "b", "d"]


def test_a_redirection_stores_a_new_commit_file_only_when_it_is_complete(instance, origin):
    root, bucket = instance.start(writable(origin, "WriteThrough")).mount, origin.root / "bucket"
    script = '(touch "$0/started"; read -r line; echo "$line") > "$0/latest"'
    with subprocess.Popen(["bash", "-c", script, root], stdin=subprocess.PIPE) as shell:
        wait_for("the command to start", (bucket / "started").exists)
        assert not (bucket / "latest").exists()
        shell.communicate(b"step-1\n")
    assert (bucket / "latest").read_bytes() == b"step-1\n"
    for name in ("_SUCCESS", "checkpoint"):
        (root / name).write_bytes(b"")
    assert (bucket / "_SUCCESS").exists()
    wait_for("an empty commit file", (bucket / "checkpoint").exists)


def test_mv_of_a_directory_that_cannot_be_deleted_leaves_two_names(instance, origin):
    origin.put("d/x", b"x")
    root = instance.start(writable(origin, "WriteThrough")).mount
    origin.fault(match="DELETE bucket/d/", **DENIED)
    assert "Permission denied" in subprocess.run(["mv", root / "d", root / "e"], capture_output=True, text=True, check=False).stderr
    flush(instance)
    assert sorted(files_of(origin.root / "bucket")) == ["d/x", "e/x"]


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
@pytest.mark.long
def test_a_file_whose_write_failed_does_not_replace_the_object(instance, origin, mode):
    origin.put("model", b"good")
    root = instance.start(writable(origin, mode), disk="16Mi").mount
    origin.fault(match="bucket/.larder-moved-", **DENIED)
    assert error_of((root / "model").write_bytes, bytes(24 * MIB)) == "ENOSPC"
    assert subprocess.run(["sh", "-c", 'head -c 24M /dev/zero > "$0"', root / "model"], check=False).returncode != 0
    origin.heal()
    flush(instance)
    assert (origin.root / "bucket/model").read_bytes() == (root / "model").read_bytes() == b"good"
    (root / "model").write_bytes(b"")
    flush(instance)
    assert (origin.root / "bucket/model").read_bytes() == b""


def test_a_parent_learns_that_the_output_of_its_child_was_refused(instance, origin):
    root = instance.start(writable(origin, "WriteThrough")).mount
    origin.fault(match="PUT ", **DENIED)
    fd = os.open(root / "output", os.O_WRONLY | os.O_CREAT)
    subprocess.run([sys.executable, "-c", "print('result')"], stdout=fd, check=True)
    assert error_of(os.close, fd) in {"EACCES", "EIO"}
    assert (root / "output").read_bytes() == b"result\n"  # the child's exit could not report the refusal


@pytest.mark.parametrize("flags", [os.O_WRONLY, os.O_RDWR])
def test_child_processes_do_not_publish_an_unfinished_file(instance, origin, flags):
    origin.put("model", b"good")
    root, stored = instance.start(writable(origin, "WriteThrough")).mount, origin.root / "bucket/model"
    fd = os.open(root / "model", flags | os.O_TRUNC)
    for _ in range(3):
        subprocess.run(["true"], check=True)
        assert stored.read_bytes() == b"good"
        os.write(fd, b"new")
    subprocess.run(["echo", "child"], stdout=fd, check=True)
    assert stored.read_bytes() == b"newnewnewchild\n"
    os.write(fd, b"end")
    os.close(fd)
    assert stored.read_bytes() == b"newnewnewchild\nend"


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_flush_includes_an_open_log(instance, origin, mode):
    root = instance.start(writable(origin, mode)).mount
    writer = "import sys\nf = open(sys.argv[1], 'wb', 0)\nfor line in sys.stdin.buffer: f.write(line); print(flush=True)"
    with subprocess.Popen([sys.executable, "-c", writer, root / "log"], bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as log:
        for steps in range(1, 4):
            log.stdin.write(b"step\n")
            log.stdout.readline()
            flush(instance)
            assert (origin.root / "bucket/log").read_bytes() == b"step\n" * steps


@contextlib.contextmanager
def python_in(directory):
    """Runs statements in another process. Files that this one held open would be closed by each of its children."""
    writer = "import os, sys\nfor line in sys.stdin: exec(line); print(flush=True)"
    with subprocess.Popen([sys.executable, "-c", writer], cwd=directory, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as job:
        def run(statement):
            job.stdin.write(statement.encode() + b"\n")
            assert job.stdout.readline(), statement
        yield run


# docs/semantics.md#a-successful-flush-means-that-the-store-has-everything
@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
@pytest.mark.long
def test_flush_includes_a_rotated_log_but_no_unfinished_rewrite(instance, origin, mode):
    origin.put("model", b"good")
    root, bucket = instance.start(writable(origin, mode)).mount, origin.root / "bucket"
    with python_in(root) as run:
        for statement, stored in [
            ("f = open('log', 'ab', 0); f.write(b'first')", b"first"),
            ("f.close(); os.rename('log', 'log.1'); f = open('log', 'ab', 0); f.write(b'second')", b"second"),
            ("g = open('log', 'r+b', 0); g.truncate(0); g.close(); f.write(b'third')", b"third"),
        ]:
            run(statement)
            flush(instance)
            assert (bucket / "log").read_bytes() == stored
        run("g = open('log', 'r+b', 0); g.truncate(0); g.close(); f.write(b'fourth')")
        instance.kill_worker()
        run("f.write(b' and fifth')")
        flush(instance)
        assert (bucket / "log").read_bytes() == b"fourth and fifth"
        run("f.truncate(0); f.write(b'sixth')")
        instance.kill_worker()
        run("f.write(b' and seventh')")
        flush(instance)
        assert (bucket / "log").read_bytes() == b"sixth and seventh"
        run("m = open('model', 'wb', 0); m.write(b'half')")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            flushed = pool.submit(flush, instance)
            wait_for("the reason", lambda: "still open for writing" in str(pending(instance).get("model")))
            assert (bucket / "model").read_bytes() == b"good"
            run("m.write(b' and half'); m.close()")
            flushed.result()
    assert (bucket / "model").read_bytes() == b"half and half" and (bucket / "log.1").read_bytes() == b"first"


@pytest.mark.parametrize("empties, restarts", [("m = open('model', 'wb', 0)", False), ("m = open('model', 'wb', 0)", True),
                                               ("m = open('model', 'r+b', 0); m.truncate(0)", False)], ids=["open", "restart", "ftruncate"])
@pytest.mark.long
def test_an_appender_does_not_let_a_flush_store_an_open_rewrite(instance, origin, empties, restarts):
    origin.put("model", b"good")
    root, bucket = instance.start(writable(origin)).mount, origin.root / "bucket"
    with python_in(root) as run:
        run(empties)
        if restarts:
            run("m.write(b'half')")
            instance.kill_worker()
        run("a = open('model', 'ab', 0)")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            flushed = pool.submit(flush, instance)
            wait_for("the flush", lambda: flushed.done() or "still open for writing" in str(pending(instance).get("model")))
            with pytest.raises(TimeoutError):
                flushed.result(3)
            assert (bucket / "model").read_bytes() == b"good"
            run("m.seek(0); m.write(b'whole'); m.close(); a.close()")
            flushed.result()
    assert (bucket / "model").read_bytes() == b"whole"


def test_files_wait_for_the_mode_of_a_private_directory(instance, origin):
    root = instance.start(writable(origin)).mount
    origin.fault(match="PUT bucket/private/", delay_ms=4000, times=1)
    (root / "private").mkdir(0o700)
    await_states(instance, **{"private/": "running"})
    (root / "private/secret").write_bytes(b"secret")
    with concurrent.futures.ThreadPoolExecutor() as pool:
        flushed = pool.submit(flush, instance)
        wait_for("the file", (origin.root / "bucket/private/secret").exists)
        assert "private/" not in pending(instance)
        flushed.result()


def test_files_wait_while_the_mode_of_their_private_directory_is_refused(instance, origin):
    root = instance.start(writable(origin)).mount
    origin.fault(match="PUT bucket/private/", times=1, **DENIED)
    (root / "private").mkdir(0o700)
    await_states(instance, **{"private/": "refused"})
    (root / "private/secret").write_bytes(b"secret")
    assert await_states(instance, **{"private/secret": "waiting"})["private/secret"]["waits_for"] == "private/"
    flush(instance)
    assert (origin.root / "bucket/private/secret").read_bytes() == b"secret"


def test_a_file_can_be_forced_past_a_private_directory_whose_marker_keeps_failing(instance, origin):
    root = instance.start(writable(origin)).mount
    origin.fault(match="PUT bucket/private/", status=503)
    (root / "private").mkdir(0o700)
    (root / "private/secret").write_bytes(b"secret")
    assert await_states(instance, **{"private/secret": "waiting"})["private/secret"]["waits_for"] == "private/"
    instance.cli("pending", "data:/private/secret", "--retry", "--force", check=0)
    wait_for("an attempt", lambda: pending(instance)["private/secret"]["state"] in ("running", "failed", "retrying"))
    origin.heal()
    flush(instance)
    assert (origin.root / "bucket/private/secret").read_bytes() == b"secret"


def test_the_upload_of_a_deleted_file_stops(instance, origin):
    root = instance.start(writable(origin)).mount
    origin.fault(match="PUT bucket/sparse", delay_ms=500)
    with open(root / "sparse", "wb") as f:
        f.truncate(100 << 30)
    with concurrent.futures.ThreadPoolExecutor() as pool:
        flushed = pool.submit(flush, instance)  # without which so many holes are not uploaded
        await_states(instance, sparse="running")
        (root / "sparse").unlink()
        flushed.result()
    assert not files_of(origin.root / "bucket")


def test_edits_and_renames_of_objects_that_others_replace_end(instance, origin):
    large = random_bytes(2 * MIB, 1)
    for name, data in (("small", b"head\n"), ("large", large), ("moved", b"first")):
        origin.put(name, data)
    root, bucket = instance.start(writable(origin, source=GIVE_UP_SOON)).mount, origin.root / "bucket"
    (root / "blocker").write_bytes(b"")
    flush(instance)
    origin.fault(match="PUT bucket/", status=503)
    for name in ("small", "large"):
        with open(root / name, "ab") as f:
            f.write(b"ours\n")
    (root / "moved").rename(root / "target")
    for name in ("small", "large", "moved"):
        (bucket / "incoming").write_bytes(b"theirs")
        (bucket / "incoming").rename(bucket / name)
    origin.heal()
    wait_for("three conflicts", lambda: [item["state"] for item in pending(instance).values()], 120,
             lambda states: sorted(states) == ["conflict", "conflict", "vanished"])
    copies = {item["source"]: path for path, item in pending(instance).items()}
    assert files_of(bucket) == files_of(root) == {
        "blocker": b"", "small": b"theirs", "large": b"theirs", "moved": b"theirs",
        copies["small"]: b"head\nours\n", copies["large"]: b"ours\n"}
    assert copies["large"].endswith(f".partial-at-{len(large)}")
    assert "conflict" in instance.cli("flush", "data", check=1).stderr
    (root / copies["small"]).rename(root / "small")  # files_of has read theirs, so that gets no copy
    instance.cli("pending", f"data:/{copies['large']}", "--discard", check=0)
    assert "has lost its data" in instance.cli("flush", "data", check=1).stderr
    flush(instance)
    assert sorted(files_of(bucket)) == ["blocker", "large", "moved", "small"]


def test_a_directory_store_renames_by_itself(instance, folder):
    store = folder / "store"
    (store / "a/private").mkdir(parents=True)
    (store / "a/private/notes").write_text("notes")
    (store / "a/private").chmod(0o700)
    subprocess.run(["chown", "-R", "65532:65532", store], check=True)
    inode = (store / "a/private/notes").stat().st_ino
    root = instance.start(file_dataset(store, extra="  write: {mode: WriteBack, replicas: 1}\n")).mount
    with open(root / "a/private/notes") as reader:
        (root / "a").rename(root / "b")
        (root / "b/private/notes").rename(root / "b/private/moved")
        assert reader.read() == "notes"
    (root / "own").mkdir(0o700)
    (root / "own/file").write_text("")
    flush(instance)
    assert (store / "b/private/moved").stat().st_ino == inode and sorted(os.listdir(store)) == ["b", "own"]
    assert [(store / name).stat().st_mode & 0o777 for name in ("b/private", "own")] == [0o700, 0o700]


def restore_masters(instance, backup):
    state = instance.state / "master"
    shutil.rmtree(state)
    subprocess.run([build_dir() / "bin/larder", "master", "restore", backup, "1", "--state", state], check=True)
    subprocess.run(["chown", "-R", "--reference", instance.state, state], check=True)


# docs/semantics.md#after-a-restore-the-store-wins
def test_after_a_restore_the_store_wins_and_newer_staged_data_is_kept(instance, origin, folder):
    for name in ("result", "previous"):
        origin.put(name, b"first")
    document, bucket = writable(origin, source=GIVE_UP_SOON), origin.root / "bucket"
    root = instance.start(document).mount
    origin.fault(match="PUT ", status=503)
    (root / "log").write_bytes(b"1")
    (root / "result").unlink()
    (root / "previous").rename(root / "renamed")
    with open(root / "model", "wb") as model:
        instance.cli("master", "backup", folder / "backup", check=0)
        model.write(b"complete")
    origin.heal()
    for name, data in (("result", b"first"), ("previous", b"second"), ("log", b"12")):
        (root / name).write_bytes(data)
    flush(instance)
    wait_for("the staged data to be freed", lambda: not list(instance.tier.glob("larder/staging/*/????????????????-*")))
    stored = files_of(bucket)
    origin.fault(match="PUT ", status=503)
    (root / "unknown").write_bytes(b"written after the backup")
    instance.down("--force")
    instance.up_process.wait(60)
    restore_masters(instance, folder / "backup")
    origin.heal()

    instance.log.close()
    instance.start(document)
    assert (root / "log").read_bytes() == b"12"
    flush(instance)
    assert files_of(bucket) == files_of(root) == stored
    assert not instance.json("status")["datasets"][0]["write"]["conflicts"]
    wait_for("the warning", lambda: "staged data belong to no file" in instance.cli("status", check=0).stdout)
    orphan, = pending(instance)
    assert instance.cli("pending", "--orphan", orphan, "--save", "-", check=0).stdout == "written after the backup"
    instance.cli("pending", "--orphan", "all", "--discard", check=0)
    assert not pending(instance)


@pytest.mark.parametrize("mode", ["WriteBack", "Scratch"])
@pytest.mark.long
def test_orphans_show_the_paths_that_were_written(instance, origin, folder, mode):
    document = writable(origin) if mode == "WriteBack" else SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"
    root = instance.start(document).mount
    (root / "a/b").mkdir(parents=True)
    (root / "a/b/edited").write_bytes(b"old")
    if mode == "WriteBack":
        flush(instance)
        wait_for("the staged data to be freed", lambda: not blobs(instance))
    instance.cli("master", "backup", folder / "backup", check=0)
    origin.fault(match="PUT ", status=503)
    names = ["top", "a/b/new", "a/b/edited", "a/\x1b[2J\n", *(f"burst/d/{i}" for i in range(60))]
    for name in names:
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(name)
    deep = "/".join(["d" * 200] * 12) if mode == "Scratch" else "d"
    (root / deep).mkdir(parents=True)
    (root / deep / "file").write_text("deep")
    with open(root / "a/first", "wb", buffering=0) as f:
        f.write(b"a/")
        (root / "a/first").rename(root / "a/renamed")
        f.write(b"renamed")
    instance.down("--force")
    instance.up_process.wait(60)
    restore_masters(instance, folder / "backup")
    origin.heal()
    instance.log.close()
    instance.start(document)

    orphans = wait_for("the orphans", lambda: pending(instance), 60, lambda found: len(found) == len(names) + 2)
    found = {orphan["written_as"]: name for name, orphan in orphans.items()}
    shortened = "..." + f"{deep}/file"[-2030:] if mode == "Scratch" else "d/file"
    assert set(found) == {f"default/data:/{name}" for name in [*names, "a/renamed", shortened]}
    assert instance.cli("pending", "--orphan", found["default/data:/a/b/new"], "--save", "-", check=0).stdout == "a/b/new"
    text = instance.cli("pending", check=0).stdout
    assert f"--orphan {found['default/data:/top']}\n    written as default/data:/top\n" in text and "\x1b" not in text


def test_the_orphans_of_one_dataset_are_discarded_alone(instance, folder):
    scratch = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"
    document = scratch + "---\n" + scratch.replace("name: data", "name: data2")
    root = instance.start(document).mount
    instance.cli("master", "backup", folder / "backup", check=0)
    for name in "data/a", "data/b", "data2/c":
        (root / name).write_text(name)
    instance.down("--force")
    instance.up_process.wait(60)
    restore_masters(instance, folder / "backup")
    instance.log.close()
    instance.start(document)
    wait_for("the orphans", lambda: len(pending(instance)) == 3, 60)

    assert instance.cli("pending", "--orphan", "default/data", check=0).stdout.count("written as default/data:/") == 2
    assert "has no orphans of" in instance.cli("pending", "--orphan", "other/data", "--discard", check=1).stderr
    instance.cli("pending", "--orphan", "default/data", "--save", "-", "--discard", check=1)
    instance.cli("pending", "--orphan", "default/data", "--discard", check=0)
    assert [orphan["written_as"] for orphan in pending(instance).values()] == ["default/data2:/c"]


def test_written_data_follows_a_change_of_the_disk(instance, folder):
    data, scratch = random_bytes(MIB, 1), SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"
    (instance.start(scratch).mount / "only").write_bytes(data)
    instance.down()
    instance.log.close()
    (folder / "new").mkdir()
    instance.start(scratch, ["--disk", f"{folder}/new:1Gi"], disk=None)
    assert (instance.mount / "only").read_bytes() == data
    wait_for("the move", lambda: not blobs(instance))
    assert (instance.mount / "only").read_bytes() == data


@pytest.mark.long
def test_the_files_of_an_absent_disk_are_removed_only_by_force(instance, folder):
    scratch, new = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n", folder / "new"
    (instance.start(scratch).mount / "only").write_bytes(b"copy")
    new.mkdir()

    def restart(disk, renamed):
        instance.down()
        instance.log.close()
        disk.rename(renamed)
        instance.start(scratch, ["--disk", f"{new}:1Gi"], disk=None)
    restart(instance.tier, folder / "absent")
    assert instance.cli("lost", "data", check=0).stdout == "only\n"
    assert "needs --remove" in instance.cli("lost", "data", "--force", check=2).stderr
    refused = instance.cli("lost", "data", "--remove", check=1)
    assert "add --force" in refused.stderr and not refused.stdout
    restart(folder / "absent", instance.tier)
    assert (instance.mount / "only").read_bytes() == b"copy"

    wait_for("the move", lambda: not blobs(instance))
    (instance.mount / "kept").touch()
    restart(new / "larder", folder / "absent")
    assert instance.cli("lost", "data", "--remove", "--force", check=0).stdout == "removed only\n"
    assert os.listdir(instance.mount) == ["kept"]


@pytest.mark.long
def test_a_disk_that_was_absent_after_a_restore_keeps_its_orphans(instance, folder):
    scratch, new = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n", folder / "new"
    instance.start(scratch).cli("master", "backup", folder / "backup", check=0)
    (instance.mount / "unknown").write_bytes(b"written after the backup")
    instance.down()
    restore_masters(instance, folder / "backup")
    new.mkdir()

    def start_on_the_new_disk():
        instance.log.close()
        instance.start(scratch, ["--disk", f"{new}:1Gi"], disk=None)
    instance.tier.rename(folder / "absent")
    start_on_the_new_disk()
    wait_for("the sorting", lambda: list(new.glob("larder/orphans/*/complete")))
    instance.down()
    (folder / "absent").rename(instance.tier)
    for _ in "sorted", "with nothing but the orphan":
        start_on_the_new_disk()
        orphan, = wait_for("the orphan", lambda: pending(instance))
        assert instance.cli("pending", "--orphan", orphan, "--save", "-", check=0).stdout == "written after the backup"
        wait_for("the collection", lambda: not blobs(instance))
        instance.down()


def test_the_right_backup_brings_back_what_an_older_one_orphaned(instance, folder):
    scratch = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"
    instance.start(scratch).cli("master", "backup", folder / "backup", check=0)
    shutil.copy(folder / "backup", folder / "older")
    (instance.mount / "late").write_bytes(b"only copy")
    instance.cli("master", "backup", folder / "backup", check=0)

    def restore(backup):
        instance.down()
        restore_masters(instance, backup)
        instance.log.close()
        instance.start(scratch)
    restore(folder / "older")
    wait_for("the orphan", lambda: pending(instance) and not blobs(instance))
    assert "of another group" in instance.cli("master", "backup", folder / "backup", check=0).stderr
    newer, = folder.glob("backup.*")
    restore(newer)
    wait_for("the orphan to return", lambda: not pending(instance))
    assert (instance.mount / "late").read_bytes() == b"only copy"


def test_a_restore_leaves_someone_elses_snapshots_alone(instance, folder):
    instance.start(SCRATCH + "  write: {mode: Scratch, replicas: 1}\n").cli("master", "backup", folder / "backup", check=0)
    (folder / "snapshots").mkdir()
    (folder / "snapshots/theirs").touch()
    restore = [build_dir() / "bin/larder", "master", "restore", folder / "backup", "1", "--state", folder]
    assert "restore into an empty directory" in subprocess.run(restore, capture_output=True, text=True, check=False).stderr
    assert (folder / "snapshots/theirs").exists()


def start_nodes(instance, document, count):
    instance.start(document, ["--nodes", str(count)])
    wait_for("all nodes", lambda: "masters at" in instance.output())
    return instance


@pytest.mark.long
def test_other_instances_respect_written_data(instance, folder):
    scratch = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"
    (instance.start(scratch).mount / "only").write_bytes(b"only copy")
    (folder / "other").mkdir()
    other = Instance(folder / "other")
    other.tier = instance.tier
    refused = other.try_up(scratch)
    assert refused.returncode == 1 and "another running instance keeps written data" in refused.stderr
    instance.down()
    instance.log.close()
    assert "a run without --nodes may have left written data" in start_nodes(instance, scratch, 1).output()
    (instance.mount / "1/more").write_bytes(b"only copy")
    instance.down()
    instance.log.close()
    assert "node 1 of an earlier run may hold data that is not in a store" in instance.start(scratch).output()
    assert (instance.mount / "only").read_bytes() == b"only copy"


def test_stopping_a_cluster_fails_if_uploads_do(instance, folder):
    store = folder / "store"
    store.mkdir()
    os.chown(store, 65532, 65532)
    root = start_nodes(instance, file_dataset(store, extra="  write: {mode: WriteBack, replicas: 1}\n"), 2).mount / "2"
    assert not os.listdir(root)
    store.chmod(0o555)
    (root / "refused").write_bytes(b"data")
    subprocess.run([build_dir() / "bin/larder", "down", f"{instance.name}-1"], check=False)
    assert "not all writes are in the store" in instance.cli("down", check=1).stderr
    assert instance.up_process.wait(60) == 1


def test_a_disk_that_is_named_by_two_paths_keeps_its_data(instance, folder):
    alias, data = folder / "alias", random_bytes(MIB, 1)
    scratch = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"
    instance.start(scratch)
    (instance.mount / "only").write_bytes(data)
    instance.down()
    alias.mkdir()
    subprocess.run(["mount", "--bind", instance.tier, alias], check=True)
    try:
        instance.log.close()
        instance.start(scratch, ["--disk", f"{alias}:1Gi"])
        (instance.mount / "removed").write_bytes(data)
        (instance.mount / "removed").unlink()
        wait_for("a round of collection", lambda: len(blobs(instance)) <= 1)
        assert (instance.mount / "only").read_bytes() == data and blobs(instance)
        instance.down()
    finally:
        subprocess.run(["umount", "-l", alias], check=True)


@pytest.mark.long
def test_a_disk_that_has_missed_a_restore_and_the_deletion_keeps_orphans(instance, origin, folder):
    root = instance.start(writable(origin, "Scratch")).mount
    (root / "early").touch()
    instance.cli("master", "backup", folder / "backup", check=0)
    (root / "late").write_bytes(b"only here")
    instance.down()
    restore_masters(instance, folder / "backup")
    staged, = (instance.tier / "larder/staging").iterdir()
    staged.rename(folder / "absent")
    instance.start(writable(origin, "Scratch")).down()  # ends the mount that the backup knows
    instance.start(writable(origin), ["--discard-pending"]).down()
    for leftover in (staged, instance.tier / "larder/orphans"):
        shutil.rmtree(leftover, ignore_errors=True)
    (folder / "absent").rename(staged)
    instance.start(writable(origin))
    wait_for("the deleted dataset's directory to go", lambda: not staged.exists())
    orphan, = pending(instance)
    assert instance.cli("pending", "--orphan", orphan, "--save", "-", check=0).stdout == "only here"


@pytest.mark.parametrize("removes_top", [True, False], ids=["directory", "contents"])
def test_discarding_a_removed_directory_cancels_every_deletion_below_it(instance, origin, removes_top):
    files = {f"results/{name}": name.encode() for name in ("a", "sub/b", "sub/deep/c", *map(str, range(120)))}
    for key, data in (files | {"results-old": b"x"}).items():
        origin.put(key, data)
    root = instance.start(writable(origin)).mount
    origin.fault(match="PUT bucket/model", **DENIED)
    (root / "model").write_bytes(b"new")
    subprocess.run(["sh", "-c", "rm -r results-old " + ("results" if removes_top else "results/*")], cwd=root, check=True)
    instance.cli("pending", "data:/results", "--discard", check=0)
    assert files_of(root) == files | {"model": b"new"}
    origin.heal()
    flush(instance)
    assert files_of(origin.root / "bucket") == files | {"model": b"new"}


def test_discarding_a_removed_directory_fails_for_a_file_that_was_moved_out(instance, origin):
    for key in "results/moved", "results/removed":
        origin.put(key, b"1")
    root = instance.start(writable(origin)).mount
    origin.fault(match="PUT bucket/", **DENIED)
    (root / "results/moved").rename(root / "moved")
    subprocess.run(["rm", "-r", root / "results"], check=True)
    assert "results/moved is part of a rename" in instance.cli("pending", "data:/results", "--discard", check=1).stderr
    origin.heal()
    flush(instance)
    assert files_of(origin.root / "bucket") == {"moved": b"1", "results/removed": b"1"}


def test_discarding_a_deletion_in_a_removed_directory_shows_the_file_again(instance, origin):
    for key in "prefix/f", "prefix/g":
        origin.put(key, b"1")
    root = instance.start(writable(origin)).mount
    subprocess.run(["sh", "-ec", "mkdir -p run/sub one; touch run/a run/sub/b one/f one/g"], cwd=root, check=True)
    flush(instance)
    origin.fault(match="PUT bucket/model", **DENIED)
    (root / "model").write_bytes(b"1")
    subprocess.run(["rm", "-r", "run", "one", "prefix"], cwd=root, check=True)
    for path in "run/sub", "one/f", "prefix/f":
        instance.cli("pending", f"data:/{path}", "--discard", check=0)
    assert files_of(root).keys() == {"model", "run/sub/b", "one/f", "prefix/f"}
    origin.heal()
    flush(instance)
    assert files_of(origin.root / "bucket") == files_of(root)
