"""larder ls, stat, cat, load and evict on writable Datasets."""
import contextlib
import os
import subprocess

import pytest

from harness import random_bytes, wait_for
from writable import MIB, Cluster, files_of, flush, writable


def listed(instance, *args):
    return instance.cli("ls", *args, check=0).stdout.splitlines()


def states(instance):
    return {e["path"]: e["cache_state"] for e in instance.json("ls", "-R", "data") if e.get("cache_state")}


def test_ls_stat_and_cat_show_what_the_mount_shows(instance, origin):
    many = [f"{i:04}" for i in range(1100)]
    for name in ("old", "d/e/deep.txt", "d/gone", *(f"many/{name}" for name in many)):
        origin.put(name, name.encode())
    root = instance.start(writable(origin)).mount
    text = random_bytes(MIB + 1, 1).hex()
    (root / "d/gone").unlink()
    (root / "d/new.tmp").write_text(text)
    (root / "link").symlink_to("old")
    os.mkfifo(root / "pipe")
    assert listed(instance, "data") == ["d/", "link", "many/", "old", "pipe"]
    assert listed(instance, "data:/many") == many
    assert listed(instance, "-R", "data:/d") == ["e/", "e/deep.txt", "new.tmp"]
    assert listed(instance, "data:/**/*.txt") == listed(instance, "data:/*/*/deep*") == ["d/e/deep.txt"]
    assert listed(instance, "-l", "data:/link")[0].endswith("link -> old")
    assert listed(instance, "-l", "data:/d")[1].endswith(" new new.tmp")
    for path, content, state in (("old", "old", "absent"), ("d/new.tmp", text, "staged")):
        entry, st = instance.json("stat", f"data:/{path}"), (root / path).stat()
        assert [int(entry[key]) for key in ("size", "inode", "mode")] == [st.st_size, st.st_ino, st.st_mode & 0o7777]
        assert entry["cache_state"] == state
        assert instance.cli("cat", f"data:/{path}", check=0).stdout == content
    for command in ("ls", "stat", "cat"):
        for path in ("d/gone", "old/below", "x" * 300):
            assert "there is no" in instance.cli(command, f"data:/{path}", check=1).stderr
    for path in ("", "d", "pipe"):
        assert "is not a file" in instance.cli("cat", f"data:/{path}", check=1).stderr


def test_load_and_evict_select_files_and_spare_staged_data(instance, origin, folder):
    files = {"a/1": random_bytes(3 * MIB, 1), "a/b/2": b"two", "c/3": b"three", "log.tmp": b"log"}
    for name, data in files.items():
        origin.put(name, data)
    root = instance.start(writable(origin), ["--without=hedging"]).mount
    for name in ("log.tmp", "new.tmp"):
        with open(root / name, "ab") as f:
            f.write(b"+")
        files[name] = files.get(name, b"") + b"+"
    staged = {"log.tmp": "staged", "new.tmp": "staged"}
    instance.cli("load", "data:/a", check=0)
    assert states(instance) == {"a/1": "complete", "a/b/2": "complete", "c/3": "absent", **staged}
    instance.cli("evict", "data", check=0)
    assert states(instance) == {"a/1": "absent", "a/b/2": "absent", "c/3": "absent", **staged}
    (folder / "list").write_text("c/3 \nmissing\na/b\n")
    done = instance.cli("load", "data", "--list", folder / "list")
    assert done.returncode and "is not in default/data" in done.stdout + done.stderr
    assert states(instance) == {"a/1": "absent", "a/b/2": "complete", "c/3": "complete", **staged}
    assert "no file" in instance.cli("load", "data:/*.none", check=1).stderr
    instance.cli("load", "data", check=0)
    fetched = origin.stats()["bytes"]
    assert files_of(root) == files and origin.stats()["bytes"] == fetched
    flush(instance)
    assert files_of(origin.root / "bucket") == files


def test_a_load_fails_if_a_directory_cannot_be_listed(instance, origin):
    origin.put("d/f", b"x")
    instance.start(writable(origin))
    assert listed(instance, "data") == ["d/"]
    origin.fault(match="GET ", status=403)
    assert "data:/d:" in instance.cli("load", "data", check=1).stderr


@pytest.mark.long
def test_a_cluster_load_serves_every_node(folder):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(folder, stack)
        files = {f"d/{i}": random_bytes(1000 if i else 40 * MIB, i) for i in range(20)}
        for name, data in files.items():
            cluster.origin.put(name, data)
        cluster.nodes[0].cli("load", "data", "--cluster", check=0)
        fetched = cluster.origin.stats()["bytes"]
        assert all(files_of(node.mount) == files for node in cluster.nodes)
        assert cluster.origin.stats()["bytes"] == fetched


@pytest.mark.long
def test_a_cluster_load_gets_the_successors_of_replaced_objects(folder):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(folder, stack, extra="  freshness: {listings: 1h, attributes: 1h}\n")
        for content in b"old", b"newer":
            for i in range(20):
                cluster.origin.put(f"d/{i}", content)
            assert len(listed(cluster.nodes[0], "data:/d")) == 20
        assert cluster.nodes[0].cli("load", "data", "--cluster", check=0).stdout.startswith("20 files, 100 B")
        assert cluster.origin.stats()["bytes"] == 20 * len(b"newer")


def test_where_does_not_count_an_open_append_as_cached(origin, instance):
    def entry():
        return instance.json("where", "data:/f")["entries"][0]

    origin.put("f", b"old")
    root = instance.start(writable(origin)).mount
    instance.cli("load", "data", check=0)
    assert entry()["cached_bytes"] == 3
    # Another process writes: each command would close an inherited descriptor, which commits.
    with subprocess.Popen(["dd", f"of={root}/f", "bs=4", "oflag=append", "conv=notrunc"], stdin=subprocess.PIPE, bufsize=0) as writer:
        writer.stdin.write(b"more")
        wait_for("the append", lambda: entry()["bytes"] == 7)
        assert entry().get("staged") and entry()["cached_bytes"] == 0
