"""Fetching ahead of shuffled reads: by the job's own order, and by a background load."""
import contextlib
import errno
import os
import pathlib
import random
import subprocess
import sys

import pytest
from harness import random_bytes, s3_dataset, wait_for

from larder.sampler import REPLACE, LarderSampler, chunks, send

PACKAGE = pathlib.Path(__file__).parents[2] / "python"

SEED = int(os.environ.get("SEED", "1"))
KIB, MIB = 1 << 10, 1 << 20
KINDS = {"Snapshot": "", "OnDemand": "  sync: {mode: OnDemand}\n", "writable": "  write: {mode: WriteBack, replicas: 1}\n"}
NEVER = "  cache: {backgroundLoad: Never}\n"


def shuffled_files(origin, count, size):
    print("seed", SEED)
    files = {f"d/{i:04}": random_bytes(size, i) for i in range(count)}
    for name, data in files.items():
        origin.put(name, data)
    return files, random.Random(SEED).sample(sorted(files), count)


def fetched(origin):
    return origin.stats()["bytes"]


def fetched_once(origin, instance, request_size):
    """The bytes that the store sent, less one request for each hedge, retry and cancelled fetch that the node counted."""
    sent = fetched(origin)  # first: a request is counted before it reaches the store
    metrics = {key.split("{")[0]: value for key, value in instance.metrics().items()}
    return sent - request_size * sum(metrics[f"larder_{name}_total"] for name in ("dataset_hedges", "dataset_retries", "fetches_cancelled"))


@pytest.mark.parametrize(("kind", "profile"), [("Snapshot", "LargeFiles"), ("Snapshot", "SmallFiles"), ("writable", None)])
@pytest.mark.long
def test_the_window_stays_ahead_of_a_job_whose_data_exceeds_the_cache(origin, instance, kind, profile):
    instance.profile = profile
    size = 200 * KIB
    files, names = shuffled_files(origin, 160, size)
    instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind]), disk="16Mi")
    origin.reset()
    for done, index in enumerate(LarderSampler(range(len(names)), str(instance.mount), names.__getitem__)):
        wait_for("the next files to be fetched", lambda done=done: fetched(origin) >= min(done + 5, len(names)) * size)
        bound = (done + 16) * size
        assert fetched(origin) <= bound or fetched_once(origin, instance, size) <= bound
        assert (instance.mount / names[index]).read_bytes() == files[names[index]]
    assert fetched_once(origin, instance, size) <= len(names) * size
    wait_for("the store to count its last response", lambda: fetched(origin) >= len(names) * size)


def test_the_sampler_takes_the_paths_that_datasets_hold():
    items = ["d/a", "./d//a", "/data/d/a", pathlib.Path("/data/d/a"), (pathlib.Path("d/a"), 5, 10)]
    assert list(chunks(items, "/data/")) == [b"d/a\n" * 4 + b"d/a\t5\t10\n"]
    for bad in ("/database/a", "../a", "", "a\tb", "a\nb", "a" * 5000):
        with pytest.raises(ValueError, match=r"not below|contains a tab"):
            list(chunks([bad], "/data"))


def test_the_sampler_passes_the_epoch_on(tmp_path):
    class Rotating(list):
        def set_epoch(self, epoch):
            self[:] = [epoch, 0]

    sampler = LarderSampler(Rotating(), tmp_path, str)
    sampler.set_epoch(3)
    assert list(sampler) == [3, 0]


@pytest.mark.parametrize("kind", KINDS)
def test_an_unprivileged_job_gets_ranges_fetched(origin, instance, kind):
    data = random_bytes(20 * MIB, SEED)
    origin.put("d/table", data)
    instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind]))
    origin.reset()
    rows = [("table", mib * MIB + 5, 1000) for mib in (7, 2, 18, 11)]
    directory = os.open(instance.mount / "d", os.O_RDONLY)
    program = f"from larder.sampler import *; os.setuid(65534); send({directory}, 1, next(chunks({rows})))"
    subprocess.run([sys.executable, "-B", "-c", program], cwd=PACKAGE, pass_fds=[directory], check=True)
    os.close(directory)
    wait_for("the ranges", lambda: fetched(origin) >= MIB)
    with open(instance.mount / "d/table", "rb", buffering=0) as f:
        assert all(os.pread(f.fileno(), length, at) == data[at:at + length] for _, at, length in rows)
    assert fetched_once(origin, instance, MIB // 4) <= MIB


@pytest.mark.parametrize("kind", ["Snapshot", pytest.param("writable", marks=pytest.mark.slow)])
def test_bad_and_oversized_lists_are_refused(origin, instance, kind):
    name = "n" * 200
    for path in (name, "d/file"):
        origin.put(path, random_bytes(MIB, SEED))
    instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind]), disk="16Mi")
    directory = os.open(instance.mount, os.O_RDONLY)

    def error_of(text, flags=0):
        try:
            return send(directory, 1, text, flags)
        except OSError as error:
            return errno.errorcode[error.errno]

    try:
        cases = {b"\n" + b"d/file\r\n\r\nnone": "ENOENT", b"\r\n\n": None, b"d/file".rjust(4088, b"\n"): "EINVAL",
                 b"../x\n": "EINVAL", b"/d/file\n": "EINVAL", b"d/file\t1\n": "EINVAL", b"d/file\nnone\n": "ENOENT",
                 b"d\n": "EISDIR", b"d/file\t1048576\t1\n": "ERANGE"}
        origin.reset()
        assert {text: error_of(text) for text in cases} == cases
        assert error_of(b"", 2) == "EINVAL" and fetched(origin) == 0
        origin.fault(match=name, stall=True, truncate_at=0)
        assert "ENOBUFS" in (error_of(f"{name}\n".encode() * 20) for _ in range(1100))
        assert len((instance.mount / "d/file").read_bytes()) == MIB
        assert error_of(b"d/file\n", REPLACE) is None
    finally:
        os.close(directory)
    instance.down()


@pytest.mark.parametrize(("extra", "disk", "loads"), [("", "64Mi", True), (NEVER, "64Mi", False), ("", "8Mi", False),
                                                      *(pytest.param(KINDS[kind], "64Mi", True, marks=pytest.mark.slow)
                                                        for kind in ("OnDemand", "writable"))],
                         ids=["fits", "never", "too-large", "on-demand", "writable"])
@pytest.mark.long
def test_shuffled_reads_start_a_bounded_load_of_a_dataset_that_fits(origin, instance, extra, disk, loads):
    size = 16 * KIB
    files, names = shuffled_files(origin, 800, size)
    instance.start(s3_dataset(origin.endpoint, extra=extra), disk=disk)
    os.listdir(instance.mount / "d")
    origin.reset()
    for done, name in enumerate(names[:120], 1):
        assert (instance.mount / name).read_bytes() == files[name]
        bound = (done + 32 * max(done - 31, 0) + 16) * size
        assert done % 8 or fetched(origin) <= bound or fetched_once(origin, instance, size) <= bound
    if loads:
        wait_for("the load", lambda: fetched(origin) >= 700 * size)
        assert all((instance.mount / name).read_bytes() == files[name] for name in names)
        assert fetched_once(origin, instance, size) <= len(names) * size, "readers find what was loaded"
    else:
        assert instance.metric("larder_dataset_load_bytes_total") == 0


@pytest.mark.parametrize("kind", ["Snapshot", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("OnDemand", "writable"))])
def test_the_load_keeps_to_the_directory_of_the_shuffle(origin, instance, kind):
    size = 16 * KIB
    files, names = shuffled_files(origin, 300, size)
    neighbours = [f"{directory}/{i}" for directory in "ce" for i in range(20)]
    for name in neighbours:  # they do not fit the cache, so they must not count for whether the shuffle does
        origin.put(name, bytes(MIB // 2))
    origin.put("labels", b"1")
    instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind]), disk="16Mi")
    assert (instance.mount / "labels").read_bytes() == b"1"
    assert all((instance.mount / name).read_bytes() == files[name] for name in names[:120])

    def cached():
        return {e["path"] for e in instance.json("ls", "-R", "data") if e["type"] == "FILE" and e["cached_bytes"]}
    wait_for("the load", lambda: len(cached()) >= 280)
    assert all((instance.mount / name).read_bytes() == files[name] for name in names)
    assert cached().isdisjoint(neighbours)


@pytest.mark.parametrize("kind", ["Snapshot", *(pytest.param(kind, marks=pytest.mark.slow) for kind in ("OnDemand", "writable"))])
def test_files_are_fetched_whole_only_for_readers_of_whole_files(origin, instance, kind):
    data = random_bytes(4_100_000, SEED)
    for i in range(20):
        origin.put(f"d/{i:02}", data)
    instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind]), disk="1Gi")
    paths = sorted((instance.mount / "d").iterdir())
    origin.reset()
    with contextlib.ExitStack() as stack:
        files = [stack.enter_context(open(path, "rb")) for path in paths[:12]]
        for at in range(0, 300_000, 100_000):
            assert all(f.read(100_000) == data[at:at + 100_000] for f in files)
    assert fetched_once(origin, instance, MIB) <= 12 * 2 * MIB  # the kernel reads ahead too
    assert all(path.read_bytes() == data for path in paths[12:17])
    wait_for("the next file", lambda: instance.json("stat", "data:/d/17")["cache_state"] == "complete")


@pytest.mark.parametrize(("extra", "disk", "loads"), [*((extra, "1Gi", True) for extra in KINDS.values()), (NEVER, "1Gi", False),
                                                      ("", "32Mi", False)], ids=[*KINDS, "never", "too-large"])
@pytest.mark.long
def test_shuffled_rows_load_their_file_even_if_it_is_reopened(origin, instance, extra, disk, loads):
    print("seed", SEED)
    data = random_bytes(48 * MIB, SEED)
    origin.put("tokens.bin", data)
    instance.start(s3_dataset(origin.endpoint, extra=extra), disk=disk)
    origin.reset()
    for at in random.Random(SEED).sample(range(64 * KIB, len(data), 256 * KIB), 56):
        with open(instance.mount / "tokens.bin", "rb", buffering=0) as f:
            assert os.pread(f.fileno(), 100, at) == data[at:at + 100]
    if loads:
        wait_for("the whole file", lambda: fetched(origin) >= len(data))
    else:
        assert fetched(origin) < len(data) * 3 // 4
