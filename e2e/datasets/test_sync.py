"""Syncs on request, of all and of a part: only the part is listed, and the tree is what a whole sync would have made of it."""

import email.utils
import os
import random
import subprocess
import time
from importlib.machinery import FileFinder, SourceFileLoader

import pytest

from fake_store import FakeStore
from harness import Instance, file_dataset, s3_dataset, wait_for
from relay import Relay

SYNC_KILLS = int(os.environ.get("LARDER_SYNC_KILLS", "6"))
SEED = int(os.environ.get("SEED", "20261125"))


def sync(instance, what="data", check=0):
    return instance.cli("sync", what, check=check).stdout.strip()


def root(instance):
    return instance.json("versions", "data")["versions"][0]["root"]


def write(path, data):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)
    path.chmod(0o644)


@pytest.mark.parametrize(("spec", "why"), [("write: {mode: WriteBack, replicas: 1}", "is writable"),
                                           ("sync: {mode: OnDemand}", "is listed on demand")])
def test_sync_and_versions_say_what_holds_for_a_dataset_without_versions(origin, instance, spec, why):
    origin.put("a", b"1")
    instance.start(s3_dataset(origin.endpoint, extra=f"  {spec}\n"))
    assert os.listdir(instance.mount) == ["a"]
    origin.put("b", b"2")
    assert sync(instance) == "expired the cached listings; the next lookups show what the store has now"
    assert instance.cli("cat", "data:/b", check=0).stdout == "2"
    assert instance.cli("versions", "data", check=0).stdout == (
        f"default/data {why}, so it has no versions; for those of its bucket, write default/data:/\n")


def test_a_sync_says_what_came_of_it(origin, instance):
    origin.put("a", b"12345")
    instance.start(s3_dataset(origin.endpoint))
    assert sync(instance) == "nothing changed in version 1: 1 file, 5 B"
    origin.put("b", b"678")
    assert sync(instance) == "new version 2: 2 files, 8 B"
    wait_for("the mount", (instance.mount / "b").exists)
    end = instance.json("sync", "data")
    assert (end["state"], end["version"], end["changed"], end["objects_done"]) == ("COMPLETE", 2, False, 2)
    assert "there is no dataset default/none" in instance.cli("sync", "none", check=1).stderr
    assert "[" in instance.cli("sync", "data:/a[", check=1).stderr


def test_a_sync_of_a_part_lists_no_more_than_that(origin, instance):
    for key in ("train/a/1", "train/b/1", "val/1"):
        origin.put(key, b"1")
    instance.start(s3_dataset(origin.endpoint))
    for key in ("train/a/2", "train/b/2", "val/2", "train/ab"):
        origin.put(key, b"2")
    origin.delete("train/a/1")
    assert sync(instance, "data:/train/a") == "new version 2: 3 files, 3 B"
    assert instance.cli("diff", "data", "1", "2", check=0).stdout == "- train/a/1\n+ train/a/2\n"
    assert sync(instance, "data:/train/a") == "nothing changed in version 2: 3 files, 3 B"
    assert sync(instance, "data:/val/2") == "new version 3: 4 files, 4 B"  # one file
    assert sync(instance, "data:/none/of/this") == "nothing changed in version 3: 4 files, 4 B"
    assert sync(instance, "data:/train/*/2") == "new version 4: 5 files, 5 B"
    origin.delete("train/b/1")
    origin.delete("train/b/2")
    assert sync(instance, "data:/train/b") == "new version 5: 3 files, 3 B"
    assert sync(instance, "data:/train") == "new version 6: 4 files, 4 B"
    assert sync(instance) == "nothing changed in version 6: 4 files, 4 B"  # the same root as of a whole listing


def test_a_part_of_a_folder_gives_the_tree_of_a_whole_sync(folder, instance):
    src = folder / "src"
    write(src / "keep/f", b"1")
    write(src / "d/old/f", b"1")
    (src / "d/empty").mkdir()
    (src / "d/link").symlink_to("old")
    instance.start(file_dataset(src))
    write(src / "d/new/deep/f", b"2")
    (src / "d/old/f").unlink()
    (src / "d/old").rmdir()
    (src / "d/link").unlink()
    (src / "d/link").write_bytes(b"now a file")
    os.utime(src / "d", (1, 1))
    os.utime(src, (2, 2))
    assert sync(instance, "data:/d").startswith("new version 2")
    partly = root(instance)
    assert instance.cli("diff", "data", "1", "2", check=0).stdout == (
        "~ d/link (3 B -> 10 B)\n+ d/new/\n+ d/new/deep/\n+ d/new/deep/f\n- d/old/\n- d/old/f\n")
    write(src / "keep/g", b"1")
    assert sync(instance, "data:/keep/g").startswith("new version 3")
    (src / "keep/g").unlink()
    (src / "keep/f").unlink()
    (src / "keep").rmdir()
    assert sync(instance, "data:/keep").startswith("new version 4")
    assert sorted(e["path"] for e in instance.json("ls", "data")) == ["d"]
    assert partly != root(instance)


def test_a_part_is_asked_of_the_sources_that_lie_in_it(origin, folder, instance):
    origin.put("a", b"1")
    origin.put("labels/covered", b"1")
    write(folder / "src/x/f", b"1")
    instance.start(s3_dataset(origin.endpoint, extra=f"    - {{mountPath: /labels, file: {{path: {folder}/src}}}}\n"))
    write(folder / "src/x/g", b"2")
    write(folder / "src/y", b"2")
    origin.put("labels/x/h", b"3")
    origin.put("b", b"3")
    assert sync(instance, "data:/labels/x") == "new version 2: 5 files, 5 B"
    assert sync(instance, "data:/labels") == "new version 3: 6 files, 6 B"
    assert sync(instance) == "new version 4: 7 files, 7 B"
    assert instance.cli("diff", "data", "3", "4", check=0).stdout == "+ b\n"


def test_regular_syncs_are_limited_to_the_paths_of_the_spec(origin, instance):
    for key in ("new/1", "old/1"):
        origin.put(key, b"1")
    instance.start(s3_dataset(origin.endpoint, extra="  sync: {interval: 1s, paths: [\"new/**\"]}\n"))
    origin.put("old/2", b"2")
    origin.put("new/2", b"2")
    wait_for("the new part", (instance.mount / "new/2").exists)
    origin.put("new/3", b"3")
    wait_for("the new part again", (instance.mount / "new/3").exists)
    assert not (instance.mount / "old/2").exists()
    assert sync(instance).startswith("new version")
    wait_for("the rest", (instance.mount / "old/2").exists)


def test_a_whole_sync_that_failed_comes_again_whole(origin, instance):
    """Although regular syncs are of a part."""
    for key in ("new/1", "old/1"):
        origin.put(key, b"1")
    instance.start(s3_dataset(origin.endpoint, extra="  sync: {interval: 1s, paths: [\"new/**\"]}\n"))
    origin.put("old/2", b"2")
    origin.fault(match="list-type", status=403, code="AccessDenied")
    assert instance.cli("sync", "data").returncode
    origin.put("new/2", b"2")
    origin.heal()
    wait_for("what the failed sync was asked for", (instance.mount / "old/2").exists)
    assert (instance.mount / "new/2").exists()


def change_some(origin, rng, turn):
    for _ in range(10):
        number = rng.randrange(1500)
        if rng.randrange(3):
            origin.put(f"d{number % 20}/{number}", b"x" * rng.randrange(1, 200))
        else:
            origin.put(f"d{number % 20}/new-{turn}-{number}", b"y")
    origin.delete(f"d{turn % 20}/{turn}")


def stored(instance):
    return {os.path.join(os.path.basename(f), name) for f, _, names in os.walk(instance.state / "chunks") for name in names}


def test_a_sync_that_is_killed_at_any_point_and_run_again_has_the_same_root(origin, folder, instance):
    """Beside an instance whose syncs are killed runs one whose are not: version by version the roots are equal."""
    rng = random.Random(SEED)
    print(f"seed {SEED}")
    for i in range(1500):
        origin.put(f"d{i % 20}/{i}", b"x" * (i % 90))
    (folder / "other").mkdir()
    other = Instance(folder / "other")
    try:
        yaml = s3_dataset(origin.endpoint)
        instance.start(yaml)
        other.start(yaml)
        assert root(instance) == root(other)
        for turn in range(SYNC_KILLS):
            change_some(origin, rng, turn)
            began = time.monotonic()
            sync(other)
            took = time.monotonic() - began
            asked = subprocess.Popen(instance.command_of("sync", "data"), stdout=subprocess.DEVNULL,
                                     stderr=subprocess.DEVNULL)
            time.sleep(rng.uniform(0, took))  # the instant is what is drawn; whatever it hits, the end is the same
            instance.kill_worker()
            asked.wait(60)
            wait_for("a sync by the next worker", lambda: instance.cli("sync", "data").returncode == 0)
            assert root(instance) == root(other)
            assert numbers(instance)[0] == numbers(other)[0] == turn + 2
        print(f"{SYNC_KILLS} kills, the roots of all {SYNC_KILLS} versions are equal")
        wait_for("nothing to be left of the builds that were killed", lambda: stored(instance) == stored(other))
    finally:
        other.end()


def numbers(instance):
    return [v["version"] for v in instance.json("versions", "data")["versions"]]


def assert_whole_is_the_same(instance, what):
    """A sync of a part, then of all: the second finds nothing."""
    said = sync(instance, what)
    partly = root(instance)
    assert sync(instance).startswith("nothing changed"), said
    assert root(instance) == partly
    return said


def shown(instance):
    return sorted(e["path"] for e in instance.json("ls", "data", "--recursive") if e["type"] == "FILE")


@pytest.mark.parametrize("mode", ["Snapshot", "Lookup"])
@pytest.mark.long
def test_python_finds_the_modules_that_a_sync_has_added(origin, instance, mode):
    """Its importer lists a directory again only if the time has changed. The first module is added, and then renamed."""
    for i in range(100):
        origin.put(f"lib/z{i}.py", b"")
    instance.start(s3_dataset(origin.endpoint) + f"  sync: {{mode: {mode}}}\n")
    finder = FileFinder(str(instance.mount / "lib"), (SourceFileLoader, [".py"]))
    assert finder.find_spec("z0") and not finder.find_spec("first")
    origin.put("lib/first.py", b"")
    sync(instance)
    wait_for("the added module", lambda: finder.find_spec("first"))
    (origin.root / "bucket/lib/first.py").rename(origin.root / "bucket/lib/second.py")
    sync(instance)
    wait_for("the renamed module", lambda: finder.find_spec("second"))
    before = (instance.mount / "lib").stat().st_mtime_ns
    origin.put("other", b"")
    sync(instance)
    assert entry_times(instance)["lib"] == before


def test_python_finds_a_module_that_is_renamed_in_a_large_directory(origin, instance):
    for i in range(400):
        origin.put(f"lib/m{i:03}.py", b"")
    instance.start(s3_dataset(origin.endpoint))
    finder = FileFinder(str(instance.mount / "lib"), (SourceFileLoader, [".py"]))
    assert finder.find_spec("m300")
    (origin.root / "bucket/lib/m300.py").rename(origin.root / "bucket/lib/m300b.py")
    sync(instance)
    wait_for("the renamed module", lambda: finder.find_spec("m300b"))


@pytest.mark.long
def test_a_mount_catches_up_once_its_old_versions_are_closed(origin, instance):
    origin.put("file", b"0")
    path = instance.start(s3_dataset(origin.endpoint)).mount / "file"
    listings = []
    for number in range(1, 35):
        listings.append(os.open(instance.mount, os.O_RDONLY))
        origin.put("file", b"x" * (number + 1))
        done = instance.cli("sync", "data", check=int(number >= 32))
    assert "held open" in done.stderr and path.stat().st_size < 35
    for fd in listings:
        os.close(fd)
    wait_for("the latest version", lambda: path.stat().st_size == 35)


def entry_times(instance: Instance) -> dict[str, int]:
    return {entry["path"]: entry["mtime_ns"] for entry in instance.json("ls", "data")}


# docs/semantics.md#a-new-cluster-sees-a-checkpoint-directory-whole
@pytest.mark.parametrize("options", ["mountPath: /", "mountPath: /\n      include: ['**/part']"])
def test_a_sync_leaves_out_the_directories_that_are_being_uploaded(origin, instance, options):
    names = ["-first", "runs/step-1", "runs/step-10"]  # the first sorts before its marker
    markers = [".larder-incomplete--first", "runs/.larder-incomplete-step-1"]
    for key in [f"{name}/sub/part" for name in names] + markers:
        origin.put(key, b"")
    instance.start(s3_dataset(origin.endpoint).replace("mountPath: /", options))
    assert [(instance.mount / name).exists() for name in names] == [False, False, True]
    assert 'being uploaded: "-first" and 1 more;' in instance.cli("status").stdout
    origin.delete(markers[1])
    sync(instance)
    wait_for("the finished directory", (instance.mount / "runs/step-1/sub/part").exists)
    assert not (instance.mount / "-first").exists()
    assert 'being uploaded: "-first";' in instance.cli("status").stdout
    assert '"-first"' in instance.cli("sync", "data:/-first/sub", check=0).stderr  # which lists no marker
    assert "-first" not in shown(instance)
    origin.delete(markers[0])
    sync(instance)
    wait_for("the last directory", (instance.mount / "-first/sub/part").exists)
    assert "being uploaded" not in instance.cli("status").stdout


def test_a_sync_leaves_out_a_directory_whose_upload_begins_during_the_listing(origin, instance):
    def begin_upload(request):
        if "continuation-token" in request and not (origin.root / "bucket/step").exists():
            time.sleep(1)  # listings have whole seconds
            for key in ".larder-incomplete-step", "step/sub/part", "unmarked/part":
                origin.put(key, b"")
            origin.request("GET", "/bucket?list-type=2")  # its later pages show what the latest first page has found

    for i in range(1001):
        write(origin.root / f"bucket/{i}", b"")
    with Relay(f"http://127.0.0.1:{origin.port}") as relay:
        relay.throttles = begin_upload
        instance.start(s3_dataset(relay.url))
        assert (instance.mount / "unmarked/part").exists() and not (instance.mount / "step").exists()
        assert 'being uploaded: "step";' in instance.cli("status").stdout


@pytest.mark.parametrize("skew", [-600, 0, 600])
def test_the_clock_of_the_store_says_which_uploads_are_late(instance, skew):
    def begin_upload(r):
        r.date_time_string = lambda: email.utils.formatdate(time.time() + skew, usegmt=True)
        if "continuation-token" in r.query:
            store.objects.update({".larder-incomplete-step": b"", "step/part": b"", "unmarked/part": b""})
        times = {True: time.time() + skew, False: time.time() + skew - 60}
        return "list-type" in r.query and r.listing(extra=lambda key: time.strftime(
            "<LastModified>%Y-%m-%dT%H:%M:%S.000Z</LastModified>", time.gmtime(times[key.endswith("part")])))

    with FakeStore({f"old/{i}": b"" for i in range(1001)}, begin_upload) as store:
        instance.start(s3_dataset(store.url))
        assert sorted(os.listdir(instance.mount)) == ["old", "unmarked"]
        assert not [path for path, _ in store.log if "incomplete-old" in path]


def test_a_partial_sync_of_a_directory_source_honors_the_marker_above(instance, folder):
    write(folder / "store/model/sub/a", b"old")
    instance.start(file_dataset(folder / "store"))
    write(folder / "store/.larder-incomplete-model", b"")
    write(folder / "store/model/sub/b", b"new")
    assert '"model"' in instance.cli("sync", "data:/model/sub", check=0).stderr
    assert os.listdir(instance.mount / "model/sub") == ["a"]


def test_a_marker_hides_no_file_of_its_name_and_nothing_outside_the_synced_part(origin, instance):
    for key in "latest", "config", "model/part":
        origin.put(key, b"old")
    instance.start(s3_dataset(origin.endpoint))
    for key in ".larder-incomplete-config", ".larder-incomplete-model", ".larder-incomplete-new", "new/part":
        origin.put(key, b"")
    (origin.root / "bucket/new/empty").mkdir()
    sync(instance, "data:/latest")  # lists the root
    assert [e["path"] for e in instance.json("ls", "data", "--recursive")] == ["config", "latest", "model", "model/part"]
    sync(instance)
    assert [path for path in shown(instance) if not path.startswith(".")] == ["config", "latest", "model/part"]
    sync(instance, "data:/model")  # lists no marker
    assert 'being uploaded: "config" and 2 more;' in instance.cli("status").stdout


def test_a_directory_keeps_its_previous_entries_while_it_is_replaced(origin, instance):
    def sizes():
        return {e["path"]: e["size"] for e in instance.json("ls", "data:/model", "--recursive") if e["size"]}

    for key in "model/a", "model/gone", "model/sub/b":
        origin.put(key, b"old")
    instance.start(s3_dataset(origin.endpoint))
    before = sizes()
    origin.delete("model/gone")
    for key in ".larder-incomplete-model", "model/a", "model/new/c":
        origin.put(key, b"newer")
    for operand in "data", "data:/model", "data:/model/new":
        assert '"model"' in instance.cli("sync", operand, check=0).stderr
        assert sizes() == before
    origin.delete(".larder-incomplete-model")
    sync(instance)
    assert sizes() == {"model/a": 5, "model/new/c": 5, "model/sub/b": 3}


@pytest.mark.parametrize("mode", ["Lookup", "OnDemand"])
def test_the_other_modes_hide_a_directory_that_is_being_uploaded(origin, instance, mode):
    origin.put("run/done/part", b"")
    instance.start(s3_dataset(origin.endpoint, extra=f"  sync: {{mode: {mode}}}\n  freshness: {{listings: 0s, misses: 0s}}\n"))
    for key in "run/.larder-incomplete-half", "run/half/part":
        origin.put(key, b"")
    assert not (instance.mount / "run/half/part").exists()
    assert sorted(os.listdir(instance.mount / "run")) == [".larder-incomplete-half", "done"]
    origin.delete("run/.larder-incomplete-half")
    assert (instance.mount / "run/half/part").exists()
