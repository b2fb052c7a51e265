"""A program that begins to read tensors gets its model fetched ahead, within bounds."""
import contextlib
import mmap
import os
import pathlib
import random

import pytest
from cgroup import memory_group
from harness import random_bytes, s3_dataset, wait_for
from test_prefetch import KINDS, MIB, NEVER, SEED, fetched
from test_read_costs import forget, resident, sealed_file

pytestmark = pytest.mark.long
SIZE = 32 * MIB
WAIT = "  volume: {openWait: 60s}\n"
SHARDS = [f"m/model-{i:05}-of-00003.safetensors" for i in (1, 2, 3)]
OTHERS = ["m/model-00001-of-00002.safetensors", "m/model-00002-of-00003.fp16.safetensors"]


@pytest.fixture(scope="module")
def data():
    print("seed", SEED)
    return random_bytes(SIZE, SEED)


def start(origin, instance, data, extra="", disk="4Gi"):
    for name in SHARDS + OTHERS:
        origin.put(name, data)
    instance.profile = None
    instance.start(s3_dataset(origin.endpoint, extra=extra), ["--without", "hedging"], disk=disk)
    origin.reset()
    return [instance.mount / name for name in SHARDS]


def read_tensors(path, data, count):
    with open(path, "rb", 0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        for at in random.Random(SEED).sample(range(2 * MIB, SIZE, MIB), count):
            is_right = os.pread(f.fileno(), MIB, at) == data[at:at + MIB]
            assert is_right, f"wrong bytes at {at} of {path}"


def is_loading(instance):
    for name in pathlib.Path(f"/proc/{instance.worker_pid()}/task").glob("*/comm"):
        with contextlib.suppress(OSError):
            if name.read_text() == "model-load\n":
                return True
    return False


def fetched_in_the_end(origin, instance):
    wait_for("the load to end", lambda: not is_loading(instance))
    return fetched(origin)


@pytest.mark.parametrize("kind", KINDS)
def test_tensors_fetch_their_model_once_and_headers_do_not(origin, instance, data, kind):
    paths = start(origin, instance, data, KINDS[kind])
    for path in paths * 3:
        with open(path, "rb") as f, mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_COPY) as m:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
            assert m[:30000] == data[:30000]
    assert fetched_in_the_end(origin, instance) <= 3 * 4 * MIB
    read_tensors(paths[1], data, 20)
    wait_for("the other shards", lambda: fetched(origin) >= 3 * SIZE)
    for path in paths:
        read_tensors(path, data, 30)
    assert fetched_in_the_end(origin, instance) < 3 * SIZE + MIB


@pytest.mark.parametrize("kind", KINDS)
def test_what_is_read_of_a_header_is_fetched_of_the_next_eight_shards(origin, instance, data, kind):
    names = [f"model-{i:05}-of-00011.safetensors" for i in range(1, 12)]
    origin.put(names[0], data)
    for name in names[1:]:
        os.link(origin.root / "bucket" / names[0], origin.root / "bucket" / name)
    instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind]), ["--without", "hedging"])
    origin.reset()
    with open(instance.mount / names[0], "rb", 0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        assert os.pread(f.fileno(), 8, 0) == data[:8]
        wait_for("the starts of the next shards", lambda: fetched(origin) >= 9 * MIB // 4)
        assert os.pread(f.fileno(), 8, MIB) == data[MIB:MIB + 8]
        wait_for("their headers", lambda: fetched(origin) >= 8 * 2 * MIB)
    assert fetched(origin) <= 9 * 2 * MIB + MIB
    with open(instance.mount / names[8], "rb", 0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        assert os.pread(f.fileno(), 2 * MIB, 0) == data[:2 * MIB]
    wait_for("the last two headers", lambda: fetched(origin) >= 10 * 2 * MIB)


@pytest.mark.parametrize(("extra", "disk"), [(NEVER, "4Gi"), ("", "64Mi")], ids=["never", "larger-than-the-cache"])
def test_no_other_shard_is_fetched(origin, instance, data, extra, disk):
    read_tensors(start(origin, instance, data, extra, disk)[0], data, 20)
    assert fetched_in_the_end(origin, instance) <= SIZE


@pytest.mark.parametrize("extra", ["", WAIT], ids=["default", "open-wait"])
@pytest.mark.parametrize("disk", ["24Mi", "80Mi"], ids=["no-shard-fits", "two-shards-fit"])
def test_a_model_larger_than_the_cache_is_not_fetched_twice(origin, instance, data, extra, disk):
    for path in start(origin, instance, data, extra, disk):
        read_tensors(path, data, 30)
        assert not is_loading(instance)
    assert fetched(origin) < 2 * 3 * SIZE


def test_a_model_larger_than_the_memory_loads_without_a_kill(origin, instance, data):
    names = [f"model-{i:05}-of-00010.safetensors" for i in range(1, 11)]
    origin.put(names[0], data)
    for name in names[1:]:
        os.link(origin.root / "bucket" / names[0], origin.root / "bucket" / name)
    with memory_group(256 * MIB) as group:
        instance.before = group.words()
        instance.start(s3_dataset(origin.endpoint, extra=WAIT), ["--without", "hedging"])
        for name in names:
            read_tensors(instance.mount / name, data, 30)
        assert fetched_in_the_end(origin, instance) < 1.5 * len(names) * SIZE
        assert group.oom_kills() == 0
        instance.end()


def test_mapped_shards_get_their_pages_as_they_arrive_and_survive_a_kill(origin, instance, data):
    names = [f"model-{i:05}-of-00012.safetensors" for i in range(1, 13)]
    origin.put(names[0], data)
    for name in names[1:]:
        os.link(origin.root / "bucket" / names[0], origin.root / "bucket" / name)
    instance.start(s3_dataset(origin.endpoint), ["--without", "hedging"])
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(instance.mount / name, "rb")) for name in names]
        maps = [stack.enter_context(mmap.mmap(f.fileno(), 0, access=mmap.ACCESS_COPY)) for f in files]
        assert all(m[:100] == data[:100] for m in maps)
        assert instance.metric("larder_fuse_stored_bytes_total") == 0
        for name in names[1:]:
            origin.fault(match=name, delay_ms=200)
        assert maps[0][:] == data
        wait_for("more than was read", lambda: instance.metric("larder_dataset_read_bytes_total") > 2 * SIZE)
        assert instance.metric("larder_fuse_stored_bytes_total") > 0
        origin.heal()
        instance.kill_worker()
        assert [name for name, m in zip(names, maps, strict=True) if m[:] != data] == []


def test_a_cached_shard_is_read_into_memory_for_its_tensors_and_not_for_its_header(origin, instance, data):
    path = start(origin, instance, data)[0]
    instance.cli("load", f"data:/{SHARDS[0]}", check=0)
    cached = sealed_file(instance)
    forget(cached)
    with open(path, "rb", 0) as f:
        if not instance.metric("larder_opens_total", mode="passthrough") or resident(cached):
            pytest.skip("this needs passthrough, and a cache on a disk")
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        assert f.read(30000) == data[:30000] and resident(cached) < SIZE // 4
        offsets = iter(range(SIZE // 4, SIZE, MIB // 2))
        wait_for("the rest", lambda: os.pread(f.fileno(), MIB // 2, next(offsets, 0)) and resident(cached) == SIZE)


def test_one_tensor_costs_at_most_32_times_its_size(origin, instance):
    origin.put("model.safetensors", b"")
    with open(origin.root / "bucket/model.safetensors", "wb") as f:
        f.truncate(400 * MIB)
    instance.start(s3_dataset(origin.endpoint))
    with open(instance.mount / "model.safetensors", "rb", 0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        os.pread(f.fileno(), 3 * MIB, 200 * MIB)
        wait_for("the load", lambda: fetched(origin) >= 48 * MIB)
        assert fetched_in_the_end(origin, instance) <= 32 * 3 * MIB


def read_archives(path, starts, length):
    """As torch.distributed.checkpoint reads tensors: the end of each first."""
    with open(path, "rb", 0) as f:
        for start in starts:
            os.pread(f.fileno(), 4096, start + length - 4096)
            for at in range(start, start + length, MIB):
                assert os.pread(f.fileno(), MIB, at) == bytes(MIB)


def start_with_sparse_file(origin, instance, start, extra=""):
    origin.put("blob", b"")
    with open(origin.root / "bucket/blob", "wb") as f:
        f.write(start)
        f.truncate(2000 * MIB)
    return instance.start(s3_dataset(origin.endpoint, extra=extra), ["--without", "hedging"]).mount / "blob"


@pytest.mark.parametrize("kind", KINDS)
def test_a_checkpoint_of_any_name_is_fetched_ahead_of_a_reader_that_fills_its_gaps(origin, instance, kind):
    path = start_with_sparse_file(origin, instance, b"", KINDS[kind])
    read_archives(path, [(part + layer * 24) * MIB for layer in range(3) for part in (0, 500, 1000)], 24 * MIB)
    wait_for("the load", lambda: is_loading(instance))
    assert fetched(origin) <= 4 * 9 * 24 * MIB


def test_every_eighth_tensor_starts_no_load(origin, instance):
    read_archives(start_with_sparse_file(origin, instance, b""), range(0, 380 * MIB, 48 * MIB), 6 * MIB)
    assert not is_loading(instance)


def test_a_model_is_recognized_without_its_suffix(origin, instance):
    with open(start_with_sparse_file(origin, instance, (2).to_bytes(8, "little") + b'{"'), "rb", 0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        assert f.read(8)[0] == 2
        os.pread(f.fileno(), 3 * MIB, 200 * MIB)
        wait_for("the load", lambda: fetched(origin) >= 48 * MIB)


@pytest.mark.parametrize("kind", KINDS)
def test_shards_without_names_belong_together_if_they_are_open(origin, instance, data, kind):
    blob = (2).to_bytes(8, "little") + b'{"' + data[10:]
    for name in "abc":
        origin.put(f"blobs/{name}", blob)
    root = instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind]), ["--without", "hedging"]).mount / "blobs"
    origin.reset()
    with open(root / "a", "rb", 0) as first, open(root / "c", "rb", 0) as second:
        for f in first, second:
            os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
            assert f.read(10) == blob[:10]
        read_tensors(root / "c", blob, 20)
        wait_for("the other open shard", lambda: fetched(origin) >= 2 * SIZE)
        assert fetched_in_the_end(origin, instance) < 2 * SIZE + MIB


def test_an_open_that_waits_fetches_all_shards(origin, instance, data):
    start(origin, instance, data, WAIT)[2].open("rb").close()
    if not instance.metric("larder_opens_total", mode="passthrough"):
        pytest.skip("opens wait only for passthrough")
    wait_for("the other shards", lambda: fetched(origin) >= 3 * SIZE)
    assert fetched_in_the_end(origin, instance) == 3 * SIZE


def test_a_refused_shard_a_full_cache_and_a_kill_fail_no_read(origin, instance, data):
    origin.put("filler", data)
    paths = start(origin, instance, data, disk="140Mi")
    origin.fault(match=SHARDS[1], status=403, code="AccessDenied")
    read_tensors(paths[0], data, 30)
    wait_for("the refusal", lambda: "403" in origin.stats()["by_status"])
    origin.heal()
    for name in [*OTHERS, "filler"]:
        read_tensors(instance.mount / name, data, 30)
    with open(paths[1], "rb"):
        read_tensors(paths[1], data, 4)
        instance.kill_worker()
        for path in paths:
            read_tensors(path, data, 30)


@pytest.mark.parametrize("disk", ["256Mi", "4Gi"])
def test_a_loader_that_samples_shards_keeps_its_working_set(origin, instance, data, disk):
    names = [f"shard-{i:02}.pt" for i in range(24)]
    origin.put(names[0], data)
    for name in [*names[1:], "model.pt"]:
        os.link(origin.root / "bucket" / names[0], origin.root / "bucket" / name)
    instance.start(s3_dataset(origin.endpoint), ["--without", "hedging"], disk=disk)
    epochs = []
    for _ in range(3):
        origin.reset()
        for name in names:
            with open(instance.mount / name, "rb", 0) as f:
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
                os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
                assert os.pread(f.fileno(), 2 * MIB, 8 * MIB) == data[8 * MIB:10 * MIB]
                fetched_in_the_end(origin, instance)
        epochs.append(fetched(origin))
    assert epochs[0] <= 24 * 5 * MIB + 3 * SIZE and epochs[1:] == [0, 0], epochs
    read_tensors(instance.mount / "model.pt", data, 8)
    wait_for("a model that is really loaded", lambda: fetched(origin) >= SIZE)
