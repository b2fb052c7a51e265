"""larder cp: copies inside the store, of staged data and through the node, which never replace a file."""
import contextlib
import json
import os
import signal
import stat
import subprocess

import pytest
from test_contract import source, start_store

from fake_clouds import document
from harness import random_bytes, s3_dataset, wait_for
from relay import Relay
from syscalls import copy_file_range
from writable import blobs, files_of, flush, restart_empty, writable

DATA = random_bytes(3 << 20, 1)


def cp(instance, *words, check=0):
    return instance.cli("cp", *words, check=check)


def counts(instance, *words, check=0):
    found = json.loads(cp(instance, "--output=json", *words, check=check).stdout)["copy"]
    return {name: int(count) for name, count in found.items()
            if name not in ("target", "note") and not name.startswith("planned") and int(count)}


def describe(root):
    """The type, mode, owner and content of everything below @root."""
    def entry(path):
        s = path.lstat()
        return s.st_mode, s.st_uid, os.readlink(path) if path.is_symlink() else path.read_bytes() if path.is_file() else None
    return {str(path.relative_to(root)): entry(path) for path in root.rglob("*")}


def make_tree(root):
    (root / "private/empty").mkdir(parents=True)
    (root / "private").chmod(0o700)
    (root / "large").write_bytes(DATA)
    (root / "nothing").write_bytes(b"")
    (root / "private/key").write_bytes(b"secret")
    (root / "private/key").chmod(0o600)
    os.chown(root / "private/key", 1234, 1234)
    (root / "link").symlink_to("large")


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_stored_files_are_copied_by_the_store_with_their_modes_and_links(origin, instance, mode):
    instance.start(writable(origin, mode))
    make_tree(instance.mount / "a")
    flush(instance)
    origin.reset()
    assert counts(instance, "-r", "data:/a", "data:/new/b") == {"in_store": 2, "through_node": 1, "links": 1}
    flush(instance)
    assert origin.stats()["uploaded"] < 1000
    assert (origin.root / "bucket/new/b/large").read_bytes() == DATA
    assert describe(instance.mount / "new/b") == describe(instance.mount / "a")


def test_staged_files_share_their_data_but_not_later_writes(origin, instance):
    instance.start(writable(origin, "Scratch"))
    make_tree(instance.mount / "a")
    original = describe(instance.mount / "a")
    assert counts(instance, "-r", instance.mount / "a", instance.mount / "b") == {"shared": 2, "through_node": 1, "links": 1}
    with open(instance.mount / "a/large", "r+b") as f:
        f.write(b"changed")
    (instance.mount / "a/private/key").unlink()
    instance.kill_worker()
    assert describe(instance.mount / "b") == original


@pytest.mark.parametrize("mode", ["Scratch", "WriteBack"])
def test_copy_file_range_shares_staged_data(origin, instance, mode):
    root = instance.start(writable(origin, mode)).mount
    origin.fault(match="PUT", status=503)
    (root / "a").write_bytes(DATA)
    (root / "replaced").write_bytes(b"old")
    with open(root / "a", "rb") as original, open(root / "b", "wb") as copy:
        os.fsync(original.fileno())
        assert [copy_file_range(original.fileno(), copy.fileno(), 1 << 30) for _ in range(2)] == [len(DATA), 0]
        assert sum(blob.stat().st_blocks * 512 for blob in blobs(instance)) < 2 * len(DATA)
        os.write(copy.fileno(), b"more")
    subprocess.run(["cp", root / "a", root / "replaced"], check=True)
    with open(root / "a", "r+b") as f:
        f.write(b"changed")
    (root / "a").unlink()
    instance.kill_worker()
    origin.heal()
    if mode == "WriteBack":
        flush(instance)
    for place in [root] if mode == "Scratch" else [root, origin.root / "bucket"]:
        assert (place / "b").read_bytes() == DATA + b"more" and (place / "replaced").read_bytes() == DATA


def test_a_mode_that_only_the_store_knows_is_kept(origin, instance):
    text = writable(origin)
    instance.start(text)
    make_tree(instance.mount / "a")
    original = describe(instance.mount / "a")
    flush(instance)
    restart_empty(instance, text)
    cp(instance, "-r", "data:/a", "data:/b")
    assert describe(instance.mount / "b") == original
    flush(instance)
    restart_empty(instance, text)
    assert describe(instance.mount / "b") == original


def test_a_file_that_is_open_for_writing_goes_through_the_node(origin, instance):
    instance.start(writable(origin, "Scratch"))
    with open(instance.mount / "log", "wb", buffering=0) as f:
        f.write(b"so far")
        assert counts(instance, "data:/log", "data:/saved/") == {"through_node": 1, "bytes_through_node": 6}
    assert (instance.mount / "saved/log").read_bytes() == b"so far"


def test_a_read_only_dataset_is_copied_through_the_node(origin, instance):
    origin.put("in/x/a", DATA)
    scratch = writable(origin, "Scratch").replace("name: data", "name: work")
    instance.start(s3_dataset(origin.endpoint) + "---\n" + scratch)
    done = cp(instance, "-r", "data:/in", "work:/")
    assert done.stderr.startswith("copying 1 file, 3.0 MiB\n") and done.stdout == "1 file, 3.0 MiB: 1 copied through this node\n"
    assert subprocess.check_output(instance.command_of("cat", "work:/x/a")) == DATA
    assert "default/data is read-only" in cp(instance, "work:/x/a", "data:/a", check=1).stderr


def test_nothing_is_replaced_and_an_incomplete_copy_gets_no_commit_file(origin, instance):
    for name in "_SUCCESS", "part-0", "part-1":
        origin.put(f"a/{name}", name.encode())
    origin.put("b/part-1", b"somebody else's")
    instance.start(writable(origin))
    done = cp(instance, "-r", "--merge", "data:/a", "data:/b", check=3)
    assert "/b/part-1 exists and differs" in done.stderr and "/a/_SUCCESS: not copied" in done.stderr
    flush(instance)
    assert sorted(os.listdir(origin.root / "bucket/b")) == ["part-0", "part-1"]
    assert (origin.root / "bucket/b/part-1").read_bytes() == b"somebody else's"

    (instance.mount / "b/part-1").unlink()
    assert counts(instance, "-r", "data:/a", "data:/b") == {"in_store": 2, "existing": 1}
    assert describe(instance.mount / "b") == describe(instance.mount / "a")


def test_an_object_that_larder_has_not_seen_yet_is_not_replaced(origin, instance):
    origin.put("d/a", b"ours")
    instance.start(writable(origin, extra="  freshness: {attributes: 1h, listings: 1h, misses: 1h}\n"))
    assert os.listdir(instance.mount / "d") == ["a"]
    origin.put("d/b", b"theirs, and longer")
    cp(instance, "data:/d/a", "data:/d/b", check=1)
    flush(instance)
    assert (origin.root / "bucket/d/b").read_bytes() == b"theirs, and longer"


@pytest.mark.parametrize("how", ["interrupt", "kill"])
@pytest.mark.long
def test_an_interrupted_copy_has_no_commit_file_and_can_be_repeated(origin, instance, how):
    for name in "_SUCCESS", *(f"part-{i:02}" for i in range(40)):
        origin.put(f"a/{name}", name.encode())
    instance.start(writable(origin))
    origin.fault(match="b/part-20", status=503)
    with subprocess.Popen(instance.command_of("cp", "-r", "data:/a", "data:/b"), stderr=subprocess.DEVNULL) as copy:
        wait_for("some files", lambda: (origin.root / "bucket/b/part-00").exists())
        if how == "kill":
            instance.kill_worker()
        else:
            copy.terminate()
    assert copy.returncode != 0
    wait_for("the job to stop", lambda: how == "kill" or "copy default/data, running" not in instance.cli("jobs").stdout, 90)
    assert not (origin.root / "bucket/b/_SUCCESS").exists()
    origin.heal()
    cp(instance, "-r", "data:/a", "data:/b")
    assert describe(instance.mount / "b") == describe(instance.mount / "a")


@pytest.mark.parametrize(("name", "content", "error"), [
    ("first", b"first", None), ("first", b"other", "first"), ("db/main-wal", b"foreign", "something else is writing")])
def test_what_arrives_during_the_comparison_is_compared_too(origin, instance, name, content, error):
    """As do the last files of a run that was just interrupted."""
    origin.put("a/last", DATA)
    origin.put("a/db/main", b"main")
    origin.put("a/first", b"first")
    instance.start(writable(origin))
    b = instance.mount / "b"
    b.mkdir()
    with open(b / "last", "wb") as unfinished:  # it has no ETag, so its bytes are compared
        unfinished.write(DATA)
        unfinished.flush()
        os.fsync(unfinished.fileno())
        origin.fault(match="GET bucket/a/last", status=503)
        with subprocess.Popen(instance.command_of("cp", "-r", "data:/a", "data:/b"), stderr=subprocess.PIPE, text=True) as copy:
            wait_for("the comparison", lambda: "503" in origin.stats()["by_status"])
            (b / name).parent.mkdir(exist_ok=True)
            (b / name).write_bytes(content)
            origin.heal()
            errors = copy.stderr.read()
    assert error in errors and copy.returncode if error else copy.returncode == 0, errors
    assert files_of(b) == {"last": DATA, name: content} | ({} if error else {"db/main": b"main"})


@pytest.mark.parametrize("how", ["interrupt", "kill"])
def test_an_interrupted_consistent_copy_does_not_promise_to_resume(origin, instance, how):
    origin.put("a/file", DATA)
    instance.start(writable(origin))
    origin.fault(match="GET bucket/a/file", status=503)
    with subprocess.Popen(instance.command_of("cp", "-r", "--consistent", "data:/a", "data:/b"), stderr=subprocess.PIPE, text=True,
                          preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as copy:
        assert any(line.startswith("copying 1 file") for line in copy.stderr)
        instance.kill_worker() if how == "kill" else copy.send_signal(signal.SIGINT)
        advice = copy.stderr.read()
    assert "cannot be resumed, so remove what it has copied" in advice and "do the rest" not in advice
    origin.heal()


def test_mistakes_are_named_and_create_nothing(origin, instance):
    instance.start(writable(origin, "Scratch"))
    (instance.mount / "a/sub").mkdir(parents=True)
    (instance.mount / "file").write_bytes(b"1")
    (instance.mount / "link").symlink_to("a")
    (instance.mount / "empty").mkdir()
    with open(instance.mount / "a/sub/sparse", "wb") as f:
        f.truncate(11 << 30)
    before = sorted(instance.mount.rglob("*"))
    for words, message in [(("data:/a", "data:/b"), "add -r"), (("-r", "data:/a", "data:/a/sub/b"), "overlap"),
                           (("-r", "data:/a/sub", "data:/a"), "overlap"), (("data:/file", "data:/"), "overlap"),
                           (("data:/missing", "data:/x/b"), "missing"), (("data:/file", "other:/b"), "other"),
                           (("data:/file", "data:/a/../b"), ".."), (("data:/file", "data:/file/b"), "file"),
                           (("-r", "data:/a", "data:/x/b"), "11.0 GiB, whose storage and requests may be billed; add --yes"),
                           (("-r", "--consistent", "data:/empty", "data:/a"), "remove /a, or"),
                           (("-r", "data:/link/", "data:/b"), "link is not followed"),
                           (("data:/file",), "needs DATASET[@WHEN]:/FROM DATASET:/TO")]:
        done = cp(instance, *words, check=None)
        assert done.returncode in (1, 2) and message in done.stderr, (words, done.stderr)
    assert sorted(instance.mount.rglob("*")) == before

    os.mkfifo(instance.mount / "pipe")
    assert stat.S_ISFIFO(os.stat(instance.mount / "pipe").st_mode)
    assert "pipes, sockets and devices are not copied" in cp(instance, "data:/pipe", "data:/p", check=1).stderr


def test_a_new_name_in_the_working_directory_is_a_path(origin, instance):
    origin.put("sub/f", b"1")
    root = instance.start(writable(origin)).mount
    (root / "sub/deep").mkdir()
    for target in "g.txt", "deep/x", "data":
        instance.cli("cp", "f", target, cwd=root / "sub", check=0)
    instance.cli("cp", f"{root.name}/sub/f", f"{root.name}/sub/h", cwd=root.parent, check=0)
    assert set(files_of(root)) == {"sub/f", "sub/g.txt", "sub/deep/x", "sub/data", "sub/h"}


@pytest.mark.heavy
@pytest.mark.parametrize("name", ["minio", "fake-gcs-server", "azurite"])
def test_real_servers_copy_and_keep_what_is_there(instance, name):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name)
        for key, data in {"a/large": DATA, "a/sub/50% +": b"odd", "a/taken": b"ours", "b/taken": b"somebody else's"}.items():
            store.put(f"data/{key}", data)
        text = document(source(store, "data"), write={"mode": "WriteBack"})
        instance.start(text)
        assert "/b/taken exists and differs" in cp(instance, "-r", "--merge", "data:/a", "data:/b", check=3).stderr
        flush(instance)
        assert files_of(restart_empty(instance, text) / "b") == {"large": DATA, "sub/50% +": b"odd", "taken": b"somebody else's"}


@pytest.mark.heavy
@pytest.mark.parametrize("name", ["minio", "fake-gcs-server"])
def test_the_estimate_is_close_to_the_requests_that_real_servers_get(instance, name):
    sizes = {"small": 4096, "medium": 200_000, "large": 40 << 20}
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name)
        for directory, size in sizes.items():
            for i in range(4 if directory == "large" else 40):
                store.put(f"data/{directory}/{i}", bytes(size))
        relay = stack.enter_context(Relay(store.url))
        root = instance.start(document(source(store, "data"), write={"mode": "WriteBack"}).replace(store.url, relay.url)).mount
        (root / "written").mkdir()
        for i in range(40):
            (root / f"written/{i}").write_bytes(bytes(4096))
        flush(instance)
        ratios = {}
        for directory in *sizes, "written":
            before = relay.requests
            done = json.loads(cp(instance, "--output=json", "-r", f"data:/{directory}", f"data:/{directory}-copy").stdout)
            ratios[directory] = int(done["copy"]["planned_requests"]) / (relay.requests - before)
        assert all(0.7 <= ratio <= 1.2 for ratio in ratios.values()), ratios


@pytest.mark.parametrize("mode", ["Scratch", "WriteBack"])
def test_another_file_of_the_same_size_is_not_taken_for_the_copy(origin, instance, mode):
    root = instance.start(writable(origin, mode)).mount
    for step, last_byte in ("900", b"a"), ("1000", b"b"):
        (root / step).mkdir()
        (root / step / "model").write_bytes(DATA + last_byte)
        (root / step / "config").write_bytes(b"same")
    (root / "1000/_SUCCESS").touch()
    if mode == "WriteBack":
        flush(instance)
    cp(instance, "-r", "data:/900", "data:/best")
    assert "/best/model exists and differs" in cp(instance, "-r", "--merge", "data:/1000", "data:/best", check=3).stderr
    assert sorted(os.listdir(root / "best")) == ["config", "model"]
    assert counts(instance, "-r", "data:/900", "data:/best") == {"existing": 2}
