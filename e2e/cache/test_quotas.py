"""CacheQuotas: what the datasets of some namespaces hold together, and what a neighbour keeps."""

import contextlib
import ctypes
import mmap

from harness import random_bytes, s3_dataset, wait_for
from truth import physical, wait_for_true_accounts

FILE = 1 << 20
LIMIT = 16 << 20


def quota(name, namespaces, rest):
    return f"""---
apiVersion: larder.dev/v1alpha1
kind: CacheQuota
metadata: {{name: {name}}}
spec: {{namespaces: [{namespaces}], {rest}}}
"""


def dataset(origin, name, namespace):
    return "---\n" + s3_dataset(origin.endpoint, name=f"{name}, namespace: {namespace}",
                                bucket=f"bucket, prefix: {name}")


def test_a_quota_of_namespaces_bounds_their_datasets_and_a_neighbour_keeps_its_own(origin, instance):
    sets = {"cats": ("vision", 24), "dogs": ("vision", 24), "books": ("nlp", 24), "kept": ("other", 12)}
    for seed, (name, (_, files)) in enumerate(sets.items()):
        for i in range(files):
            origin.put(f"{name}/f{i:02}", random_bytes(FILE, 100 * seed + i))
    datasets = "".join(dataset(origin, name, namespace) for name, (namespace, _) in sets.items())
    limited = datasets + quota("team", "vision, nlp", f"floor: 4Mi, limit: {LIMIT}")

    def read(name):
        seed = list(sets).index(name)
        for i in range(sets[name][1]):
            assert (instance.mount / name / f"f{i:02}").read_bytes() == random_bytes(FILE, 100 * seed + i), (name, i)
            assert physical(instance.tier) <= most, (name, i)

    def team():
        return instance.json("status")["quotas"][0]

    def cached():
        return {d["name"]: d["cached_bytes"] for d in instance.json("status")["datasets"]}

    def team_has_what_its_datasets_have():
        """Eviction goes on after the last read, so both figures come from one reply, and agree once it has ended."""
        status = instance.json("status")
        return status["quotas"][0]["used_bytes"] == sum(d["cached_bytes"] for d in status["datasets"] if d["name"] != "kept")

    most = 1 << 40
    instance.start(limited, disk="200Mi")
    read("kept")
    kept = cached()["kept"]
    assert kept >= 12 * FILE
    most = LIMIT + kept  # by the files themselves, whatever the node says
    for _ in range(2):
        for name in ("cats", "books", "dogs"):
            read(name)
    assert cached()["kept"] == kept
    assert {"name": "team", "namespaces": ["nlp", "vision"], "floor_bytes": 4 << 20,
            "limit_bytes": LIMIT}.items() <= team().items()
    wait_for("the quota to count the bytes of its datasets", team_has_what_its_datasets_have)
    assert team()["used_bytes"] >= LIMIT // 2
    assert instance.metric("larder_quota_limit_bytes", quota="team") == LIMIT
    text = instance.cli("status", check=0).stdout
    assert "\nquota team (nlp, vision): " in text and " of 16.0 MiB (" in text and ", floor 4.0 MiB\n" in text
    assert {entry["cause"] for entry in instance.json("status", "--objects")["left"]} == {"quota"}

    instance.kill_worker()
    for name in ("dogs", "cats", "books"):
        read(name)
    assert cached()["kept"] == kept
    assert team()["used_bytes"] <= LIMIT
    before = origin.stats()["bytes"]
    read("kept")
    assert origin.stats()["bytes"] == before

    # The documents are watched: a lower limit acts at once, and one that is gone has ended.
    manifest = instance.run / "files/000.yaml"
    manifest.write_text(datasets + quota("team", "vision, nlp", f"limit: {LIMIT // 2}"))
    wait_for("the lower limit", lambda: team()["limit_bytes"] == LIMIT // 2 and team()["used_bytes"] <= LIMIT // 2)
    assert cached()["kept"] == kept
    manifest.write_text(datasets)
    wait_for("its end", lambda: not instance.json("status")["quotas"])
    for name in ("cats", "dogs"):  # loaded: the kernel may have their pages, and then nobody asks for them
        instance.cli("load", f"vision/{name}", check=0)
    assert cached()["cats"] + cached()["dogs"] >= 48 * FILE


def test_a_namespace_of_two_quotas_is_refused_at_up(origin, instance, folder):
    other = folder / "other.yaml"
    other.write_text(quota("second", "vision", "limit: 1Gi"))
    yaml = dataset(origin, "cats", "vision") + quota("first", "vision", "limit: 1Gi")
    done = instance.try_up(yaml, options=["-f", other])
    assert done.returncode == 1
    assert "namespace vision is in both CacheQuota " in done.stderr and "; only one is allowed" in done.stderr


def test_what_two_datasets_read_is_charged_to_each_by_half_also_after_a_kill(origin, instance):
    for i in range(16):
        origin.put(f"data/f{i:02}", random_bytes(FILE, i))
    both = [dataset(origin, "data", "one"), dataset(origin, "data", "two").replace("name: data,", "name: other,")]

    def charged():
        return {d["name"]: d["charged_bytes"] for d in instance.json("status")["datasets"]}

    instance.start("".join(both) + quota("first", "one", "limit: 1Gi"))
    instance.cli("load", "one/data", check=0)
    all_of_it = charged()["data"]
    assert all_of_it >= 16 * FILE and charged()["other"] == 0
    instance.cli("ls", "-l", "two/other:/", check=0)  # who looks pays nothing
    assert charged()["other"] == 0
    before = origin.stats()["bytes"]
    for i in range(16):
        assert (instance.mount / "other" / f"f{i:02}").read_bytes() == random_bytes(FILE, i)
    assert origin.stats()["bytes"] == before
    assert charged() == {"data": all_of_it // 2, "other": all_of_it // 2}
    status = instance.json("status")
    assert [d["cached_bytes"] for d in status["datasets"]] == [all_of_it, all_of_it]  # what they find here
    assert "two/other: ready, version 1, 16 files, 16.0 MiB, 100% cached (16.0 MiB, shared: counts as 8.0 MiB)" in \
        instance.cli("status", check=0).stdout
    assert status["quotas"][0]["used_bytes"] == all_of_it // 2
    assert status["tiers"][0]["bytes_used"] == all_of_it
    instance.kill_worker()
    wait_for("the former worker's bytes to be counted", lambda: sum(charged().values()) == all_of_it)
    assert charged() == {"data": all_of_it // 2, "other": all_of_it // 2}


@contextlib.contextmanager
def mapped(path, size):
    """A map of a file that is closed already (Python's own keeps a descriptor): its address."""
    libc = ctypes.CDLL(None, use_errno=True)
    libc.mmap.restype = ctypes.c_void_p
    libc.mmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t, ctypes.c_int, ctypes.c_int, ctypes.c_int, ctypes.c_long]
    libc.munmap.argtypes = [ctypes.c_void_p, ctypes.c_size_t]
    with open(path, "rb") as f:
        address = libc.mmap(None, size, mmap.PROT_READ, mmap.MAP_SHARED, f.fileno(), 0)
    assert address != ctypes.c_void_p(-1).value
    try:
        yield address
    finally:
        assert libc.munmap(address, size) == 0


def test_an_evicted_file_that_is_mapped_is_counted_until_the_map_goes(origin, instance):
    data = random_bytes(3 * FILE + 5, 7)
    origin.put("mapped", data)
    for i in range(24):
        origin.put(f"f{i:02}", random_bytes(FILE, i))
    instance.start(s3_dataset(origin.endpoint), disk="16Mi")
    instance.cli("load", "data:/mapped", check=0)

    def tier():
        return instance.json("status")["tiers"][0]

    wait_for_true_accounts(instance, [instance.tier])
    with mapped(instance.mount / "mapped", len(data)) as address:
        assert instance.metric("larder_opens_total", mode="passthrough") == 1
        wait_for("the kernel to tell of the close", lambda: instance.cli("evict", "data:/mapped").returncode == 0)
        assert instance.json("stat", "data:/mapped")["cache_state"] == "absent"
        assert 3 * FILE < tier()["lingering_bytes"] == instance.metric("larder_tier_lingering_bytes") < 4 * FILE
        assert "3.0 MiB evicted but still open" in instance.cli("status", check=0).stdout
        for _ in range(2):
            for i in range(24):
                assert (instance.mount / f"f{i:02}").read_bytes() == random_bytes(FILE, i), i
                assert physical(instance.tier) <= 16 << 20, i
            instance.kill_worker()
        wait_for_true_accounts(instance, [instance.tier])
        assert tier()["lingering_bytes"] > 3 * FILE
        assert ctypes.string_at(address, len(data)) == data
    wait_for("the last close to be noticed", lambda: tier()["lingering_bytes"] == 0)
    wait_for_true_accounts(instance, [instance.tier])
