"""Uploads grow with the node, and do not wait for the test of the store."""
import pytest

from harness import random_bytes, s3_dataset, wait_for

pytestmark = pytest.mark.long
MIB = 1 << 20
MODES = {"WriteBack": "  write: {mode: WriteBack, replicas: 1}\n", "WriteThrough": "  write: {mode: WriteThrough}\n"}


def start(origin, instance, mode, options=()):
    """Returns once the probe has deleted its object."""
    origin.put("old", b"")
    instance.start(s3_dataset(origin.endpoint, extra=MODES[mode]), options)
    wait_for("the probe", lambda: origin.stats()["by_status"].get("412") and not list(origin.root.glob("bucket/.larder-upload-*")))
    origin.reset()


@pytest.mark.parametrize("mode", MODES)
def test_the_store_is_tested_before_the_first_upload(origin, instance, mode):
    start(origin, instance, mode)
    (instance.mount / "new").write_bytes(b"1")
    instance.cli("flush", "data", check=0)
    assert origin.request("GET", "/bucket/new") == b"1"
    assert "412" not in origin.stats()["by_status"]


@pytest.mark.parametrize("mode", MODES)
def test_a_large_node_sends_more_parts_at_once(origin, instance, mode):
    start(origin, instance, mode, ["--cpus", "32"])
    origin.fault(match="partNumber", delay_ms=10000)
    block, count = random_bytes(MIB + 1, 1), 18 * 16
    with open(instance.mount / "large", "wb") as f:
        for _ in range(count):
            f.write(block)
    instance.cli("flush", "data", check=0)
    assert origin.stats()["inflight_max"] > 16
    with open(origin.root / "bucket/large", "rb") as f:
        assert [piece == block for piece in iter(lambda: f.read(len(block)), b"")] == [True] * count


def test_two_cpus_send_more_small_files_at_once_to_a_distant_store(origin, instance):
    start(origin, instance, "WriteBack", ["--cpus", "2"])
    origin.fault(match="PUT", delay_ms=1000)
    (instance.mount / "d").mkdir()
    for i in range(200):
        (instance.mount / f"d/{i}").write_bytes(b"1")
    instance.cli("flush", "data", check=0)
    assert 40 < origin.stats()["inflight_max"] <= 80
    assert len(list((origin.root / "bucket/d").iterdir())) == 200


def test_a_refused_part_fails_an_upload_of_several_threads_until_it_is_accepted(origin, instance):
    start(origin, instance, "WriteBack", ["--cpus", "32"])
    origin.fault(match="partNumber=2&", status=403, code="AccessDenied")
    data = random_bytes(MIB + 1, 1) * 100
    (instance.mount / "large").write_bytes(data)
    wait_for("the store's message", lambda: "AccessDenied" in instance.cli("status").stdout, 60)
    assert not (origin.root / "bucket/large").exists()
    origin.heal()
    wait_for("the upload", lambda: instance.cli("flush", "data").returncode == 0, 120)
    is_right = (origin.root / "bucket/large").read_bytes() == data
    assert is_right
