"""larder bench measures a running node, within its bounds, and leaves the cache and the store as they were."""
import json
import signal
import subprocess

import pytest

from harness import random_bytes, s3_dataset, wait_for
from test_peer_cache import frozen, start  # noqa: F401

MIB = 1 << 20


def steps_of(report):
    return {step["kind"]: step for step in report["steps"]}


def test_it_measures_each_part_within_the_byte_limit_and_names_the_bottleneck(origin, instance):
    origin.put("large", random_bytes(40 * MIB, 1))
    instance.start(s3_dataset(origin.endpoint))
    origin.reset()
    report = instance.json("bench", "data", "--bytes", "16Mi", "--seconds", "60")
    steps = steps_of(report)
    assert {kind: step["bytes"] for kind, step in steps.items()} == \
        dict.fromkeys(["DISK_WRITE", "DISK_READ", "STORE", "COLD_READ", "WARM_READ"], 16 * MIB)
    assert [finding["topic"] for finding in report["findings"]][:2] == ["cold reads", "warm reads"]
    assert (origin.stats()["bytes"], origin.stats()["uploaded"]) == (32 * MIB, 0)
    assert (instance.mount / "large").read_bytes() == random_bytes(40 * MIB, 1)


def test_it_evicts_nothing_from_a_full_cache(origin, instance):
    origin.put("kept", random_bytes(24 * MIB, 1))
    origin.put("other/file", random_bytes(24 * MIB, 2))
    instance.start(s3_dataset(origin.endpoint), disk="40Mi")
    instance.cli("load", "data:/kept", check=0)
    said = instance.cli("bench", "data:/other", "--bytes", "24Mi", "--seconds", "60", check=0).stdout
    assert "without caching" in said and "caching them could evict others" in said
    status = instance.json("status")["datasets"][0]
    assert status["content_bytes"] == 24 * MIB
    assert status["load_bytes"] == status["source_bytes"] == 48 * MIB, "the benchmark's reads would count as misses"
    origin.reset()
    assert (instance.mount / "kept").read_bytes() == random_bytes(24 * MIB, 1)
    assert origin.stats()["bytes"] == 0


def test_a_store_that_hangs_ends_its_steps_in_time_and_an_interrupt_frees_the_node(origin, instance):
    origin.put("large", random_bytes(4 * MIB, 1))
    instance.start(s3_dataset(origin.endpoint))
    with frozen(origin.process.pid):
        with subprocess.Popen(instance.command_of("bench", "data", "--bytes", "4Mi", "--seconds", "600"), stdout=subprocess.PIPE,
                              text=True) as first:
            assert "disk write" in first.stdout.readline()
            assert "another benchmark is running" in instance.cli("bench", check=1).stderr
            first.send_signal(signal.SIGINT)
        wait_for("the node to notice", lambda: instance.cli("bench", "--bytes", "1Mi").returncode == 0)
        assert "no bytes arrived in time" in instance.cli("bench", "data", "--bytes", "4Mi", "--seconds", "1", check=3).stdout


def test_it_measures_other_nodes(start):  # noqa: F811
    c = start({f"shard-{i}": MIB for i in range(24)}, nodes=2)
    peer = steps_of(json.loads(c.nodes[0].cli("bench", "data", "--bytes", "24Mi", "--seconds", "60", "--output", "json")))["PEER"]
    assert MIB <= peer["bytes"] <= 24 * MIB and not peer["error"]


@pytest.mark.parametrize("words, status, text", [
    (["--bytes", "1"], 2, "from 1Mi to 1Ti"), (["--seconds", "601"], 2, "from 1 to 600"), (["nothing"], 1, "nothing"),
    (["data:/missing"], 1, "missing")])
def test_bad_arguments_get_a_clear_error(origin, instance, words, status, text):
    origin.put("a", b"a")
    instance.start(s3_dataset(origin.endpoint))
    assert text in instance.cli("bench", *words, check=status).stderr
