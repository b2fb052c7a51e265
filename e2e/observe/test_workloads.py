"""Who uses the cache: by directory and by workload."""
import json
import pathlib
import shutil
import signal
import subprocess

import pytest

import peer_cluster
from harness import build_dir, random_bytes, s3_dataset, wait_for

MIB = 1 << 20
DATA = random_bytes(3 * MIB, 1)


def workloads(overview):
    return {row["workload"]: row for row in overview["workloads"]}


@pytest.mark.parametrize("spec", ["", "  sync: {mode: OnDemand}\n", "  write: {}\n"], ids=["snapshot", "on-demand", "writable"])
def test_directories_and_programs_show_what_they_have_fetched(origin, instance, spec):
    for name in "a/deep/1", "a/2", "b/1", "top":
        origin.put(name, DATA)
    instance.start(s3_dataset(origin.endpoint, extra=spec))
    subprocess.run(["md5sum", instance.mount / "a/deep/1"], check=True)
    if "write" in spec:
        subprocess.run(["dd", "if=/dev/zero", f"of={instance.mount}/new", "bs=1k", "count=5"], check=True)
        assert workloads(instance.json("top", "--raw"))["dd"]["written_bytes"] == 5120
        (instance.mount / "new").unlink()

    reader = wait_for("the reader", lambda: workloads(instance.json("top", "--raw")).get("md5sum"))
    assert (reader["dataset"], reader["store_bytes"]) == ("default/data", len(DATA)) and reader["store_requests"]
    assert instance.metric("larder_workload_store_bytes_total", namespace="default") == len(DATA)
    assert "md5sum default/data" in instance.cli("top", "--interval=0.1").stdout
    assert instance.json("top", "--raw", "--namespace=other")["workloads"] == []

    total = wait_for("the cached file", lambda: instance.json("du", "data"), holds=lambda du: du["cached_bytes"] == len(DATA))
    assert (total["files"], total["bytes"], total["complete"]) == (4, 4 * len(DATA), True)
    assert [(d["name"], d["files"], d["cached_bytes"]) for d in total["directories"]] == [("a", 2, len(DATA)), ("b", 1, 0)]
    assert instance.cli("du", "data:/a").stdout.splitlines()[1].split() == "3.0 MiB 100% 0 B 3.0 MiB 1 deep/".split()
    assert ("6.0 MiB  50%  a/" in instance.cli("where", "data").stdout) == (not spec)  # it lists no store unasked


def test_a_file_that_is_larger_than_the_cache_counts_for_its_reader(origin, instance):
    origin.put("large", bytes(size := 96 * MIB))
    instance.start(s3_dataset(origin.endpoint), disk="80Mi")
    subprocess.run(["md5sum", instance.mount / "large"], check=True)
    wait_for("the reader", lambda: workloads(instance.json("top", "--raw")).get("md5sum", {}).get("store_bytes", 0) >= size)


def test_du_ends_at_its_time_limit_and_says_so(origin, instance):
    for i in range(20):
        origin.put(f"a/{i}/file", b"x")
    instance.start(s3_dataset(origin.endpoint, source="      requestsPerSecond: 5\n", extra="  sync: {mode: OnDemand}\n"))
    said = instance.cli("du", "data", "--seconds=1", check=0).stdout
    assert "a/  (at least)" in said and "Not all files were counted" in said


def test_an_interrupted_du_prints_what_it_has(origin, instance):
    for i in range(200):
        origin.put(f"a/{i}/file", b"x")
    instance.start(s3_dataset(origin.endpoint, source="      requestsPerSecond: 5\n", extra="  sync: {mode: OnDemand}\n"))
    origin.reset()
    with subprocess.Popen(instance.command_of("du", "data", "--seconds=600"), stdout=subprocess.PIPE, text=True,
                          preexec_fn=lambda: signal.signal(signal.SIGINT, signal.SIG_DFL)) as du:
        wait_for("some listings", lambda: origin.stats()["requests"] >= 5)
        du.send_signal(signal.SIGINT)
        assert "a/  (at least)" in du.stdout.read()
    assert du.returncode in (-signal.SIGINT, 128 + signal.SIGINT)


@pytest.mark.parametrize("spec", ["", "  write: {}\n  access: {mode: '0777'}\n"], ids=["read-only", "writable"])
def test_a_program_in_the_mount_counts_under_its_own_name(origin, instance, spec):
    origin.put("bin/md5sum", pathlib.Path(shutil.which("md5sum")).read_bytes())
    origin.put("data", DATA)
    instance.start(s3_dataset(origin.endpoint, extra=spec))
    subprocess.run(["sh", "-c", '"$0/bin/md5sum" "$0/data"; exit', instance.mount], check=True)
    wait_for("the program", lambda: workloads(instance.json("top", "--raw")),
             holds=lambda rows: rows.get("md5sum", {}).get("store_bytes", 0) >= len(DATA))


@pytest.mark.long
def test_what_a_peer_fetches_counts_for_the_reader_that_asked(folder, instance):
    with peer_cluster.cluster(build_dir(), folder, instance.name, 2, "512Mi") as c:
        c.start_store("--synthetic", "bucket/d/f:1Mx24")
        c.serve()
        for program, node in zip(("md5sum", "sha1sum"), c.nodes, strict=True):
            subprocess.run([program, *sorted((node.mount / "d").iterdir())], stdout=subprocess.DEVNULL, check=True)
        rows = workloads(json.loads(c.nodes[0].cli("top", "--raw")))
        assert (rows["md5sum"]["store_bytes"], rows["sha1sum"]["store_bytes"]) == (24 * MIB, 0)
        assert rows["md5sum"]["peer_bytes"] + rows["sha1sum"]["peer_bytes"] == 24 * MIB
        wait_for("the cached bytes", lambda: json.loads(c.nodes[1].cli("du", "data", "-o", "json"))["cached_bytes"] == 24 * MIB)


def test_scripts_of_two_users_have_rows_of_their_own(origin, instance):
    for name in "a", "b", "c":
        origin.put(name, DATA)
    instance.start(s3_dataset(origin.endpoint))
    script = instance.folder / "train.sh"
    script.write_text('read -r line < "$1"; read -r line')  # A caller's name is looked up after the response, so it has to stay.
    script.chmod(0o644)
    with (subprocess.Popen(["sh", script, instance.mount / "a"], stdin=subprocess.PIPE),
          subprocess.Popen(["sh", "-x", script, instance.mount / "b"], stdin=subprocess.PIPE, user="nobody"),
          subprocess.Popen(["sh", "-c", script.read_text(), "secret", instance.mount / "c"], stdin=subprocess.PIPE, user=54321)):
        wait_for("the rows", lambda: set(workloads(instance.json("top", "--raw"))),
                 holds=lambda rows: rows >= {"sh train.sh", "sh train.sh (nobody)", "sh (uid 54321)"})
