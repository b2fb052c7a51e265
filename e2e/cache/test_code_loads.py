"""Fetching ahead of a program that runs from a cold mount."""
import os

import pytest
from harness import random_bytes, s3_dataset, wait_for
from test_prefetch import KIB, KINDS, MIB, fetched


def package(origin, name, count):
    files = {f"{name}/m{i:02}.py": random_bytes(8 * KIB, i) for i in range(count)}
    for path, data in files.items():
        origin.put(path, data)
    return files


def gets(instance):
    return instance.metric("larder_dataset_store_requests_total", kind="get")


@pytest.mark.parametrize("kind", KINDS)
def test_a_few_cold_modules_bring_the_rest_of_their_package(origin, instance, kind):
    files, other = package(origin, "used", 30), package(origin, "unused", 5)
    origin.put("used/weights.bin", random_bytes(MIB, 1))
    root = instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind])).mount
    origin.reset()
    for i in 17, 3, 25, 9, 21:
        assert (root / f"used/m{i:02}.py").read_bytes() == files[f"used/m{i:02}.py"]
    wait_for("the other modules", lambda: fetched(origin) >= len(files) * 8 * KIB)
    assert all((root / path).read_bytes() == data for path, data in files.items())
    assert gets(instance) < len(files) + len(other)


@pytest.mark.parametrize("kind", KINDS)
@pytest.mark.long
def test_an_import_brings_subpackages_but_no_data_or_sources(origin, instance, kind):
    def bytecode(directory, count):
        return [f"{directory}/__pycache__/{name}.pyc" for name in ("__init__", *(f"m{i:02}" for i in range(count)))]

    opened, near, far = bytecode("top", 60), bytecode("top/sub", 3), bytecode("top/sub/deep", 3)
    unwanted = [*far[1:], *(f"top/m{i:02}.py" for i in range(20)), *(f"data/{i}.jpg" for i in range(300))]
    for i, path in enumerate([*opened, *near, far[0], *unwanted]):
        origin.put(path, random_bytes(KIB, i))
    root = instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind])).mount
    origin.reset()
    used = [*reversed(opened), "top/m05.py"]  # steps forward would start the prefetcher of the next files
    for path in used:
        (root / path).read_bytes()
    expected = len({*used, *near, far[0]}) * KIB
    wait_for("the subpackages", lambda: fetched(origin) >= expected)
    wait_for("the prefetcher to end", lambda: "code-load" not in instance.cli("status", "--tasks", check=0).stdout)
    assert fetched(origin) == expected


@pytest.mark.parametrize("kind", KINDS)
def test_one_module_and_a_header_cost_only_themselves(origin, instance, kind):
    files, library = package(origin, "used", 30), random_bytes(32 * MIB, 1)
    origin.put("lib/libbig.so", library)
    root = instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind])).mount
    origin.reset()
    assert (root / "used/m07.py").read_bytes() == files["used/m07.py"]
    with open(root / "lib/libbig.so", "rb", buffering=0) as f:
        assert f.read(64) == library[:64]
    assert gets(instance) <= 3 and fetched(origin) <= 8 * MIB


@pytest.mark.parametrize("kind", KINDS)
def test_a_library_that_is_read_in_jumps_is_fetched_whole(origin, instance, kind):
    library = random_bytes(32 * MIB, 1)
    origin.put("lib/libbig.so", library)
    root = instance.start(s3_dataset(origin.endpoint, extra=KINDS[kind])).mount
    origin.reset()
    with open(root / "lib/libbig.so", "rb", buffering=0) as f:
        for at in (mib * MIB for mib in (0, 30, 11, 23, 16, 7)):
            assert os.pread(f.fileno(), 4 * KIB, at) == library[at:at + 4 * KIB]
        wait_for("the whole library", lambda: fetched(origin) >= len(library))
