"""One flipped bit anywhere on a tier: the next look finds it, and it costs a fetch of the object that it hit."""

import contextlib
import mmap
import os
import random

import pytest

from chunks import crc32c
from harness import random_bytes, s3_dataset, wait_for
from power import another_boot, own_mounts
from truth import Files, assert_fetched, fetched, files_of, flip_a_bit, packs_of, wait_for_true_accounts

ROUNDS = int(os.environ.get("LARDER_ROT_ROUNDS", "2"))
SEED = int(os.environ.get("SEED", "20261217"))
KIB, PAGE, MIB = 1 << 10, 1 << 12, 1 << 20
FILES, VICTIMS = 32, 12
HEADER, BLOCK = 256, 256 * KIB  # docs/formats/sidecar.md


def key_in(header):
    return header[137:137 + header[136]].decode()


def key_of(sidecar):
    with open(sidecar, "rb") as f:
        return key_in(f.read(HEADER))


def a_place(rng, data):
    """(file, byte, bit) of something that counts: of the bytes, or of what the sidecar says of them."""
    side, size = data.removesuffix(".data").removesuffix(".part") + ".side", os.path.getsize(data)
    blocks = -(-size // BLOCK)
    bit = rng.randrange(blocks)
    return rng.choice([(data, rng.randrange(size), rng.randrange(8)), (side, rng.randrange(HEADER), rng.randrange(8)),
                       (side, HEADER + bit // 8, bit % 8),
                       (side, HEADER + 8 * -(-blocks // 64) + rng.randrange(4 * blocks), rng.randrange(8))])


def spoil_some(rng, tier):
    """One bit each of some objects; their names."""
    names = []
    for data in rng.sample(files_of(tier, ".data"), VICTIMS):
        names.append(key_of(data.replace(".data", ".side")))
        flip_a_bit(*a_place(rng, data))
    return names


def cached_files(origin, instance, extra="", options=()):
    print(f"seed {SEED}")
    some = Files(origin.root / "bucket", FILES, (1, 2 * MIB), SEED)
    instance.start(s3_dataset(origin.endpoint, extra=extra), options=options)
    instance.cli("load", "data", check=0)
    return some


@pytest.fixture
def files(origin, instance):
    return cached_files(origin, instance)


def size_of(files, names):
    return sum((files.folder / name).stat().st_size for name in names)


# docs/semantics.md#damaged-cache-data-is-fetched-again
@pytest.mark.parametrize("kind", ["NVMe", "DRAM"])
def test_a_scrub_finds_every_flipped_bit_and_nobody_who_opens_the_file_later_reads_it(origin, instance, kind):
    files = cached_files(origin, instance, extra=f"  cache: {{tiers: [{kind}]}}\n", options=["--dram=256Mi"])
    rng, tier = random.Random(SEED), instance.run / "dram" if kind == "DRAM" else instance.tier
    for _ in range(ROUNDS):
        before = fetched(instance)
        opened = [open(instance.mount / name, "rb") for name in rng.sample(files.names, FILES // 2)]
        names = spoil_some(rng, tier)
        assert f"{VICTIMS} damaged" in instance.cli("scrub", check=3).stdout
        files.check_all(instance.mount)
        for f in opened:  # the one exception: who had it open reads on in the old file (docs/design/storage.md)
            f.close()
        instance.cli("load", "data", check=0)
        assert_fetched(instance, size_of(files, names), before)  # these alone, and once
        assert "0 damaged" in instance.cli("scrub", check=0).stdout
    print(f"{kind}: {ROUNDS * VICTIMS} flipped bits found by {ROUNDS} scrubs")


def records_of(tier):
    """{name: (pack, offset, size)} of the small objects that share files: docs/formats/pack.md."""
    found = {}
    for pack in packs_of(tier):
        with open(pack, "rb") as f, contextlib.suppress(OSError):  # ENXIO: no bytes from there on
            at = 0
            while header := os.pread(f.fileno(), HEADER, at := os.lseek(f.fileno(), at, os.SEEK_DATA)):
                if header.startswith(b"LRDRSIDE"):
                    found[key_in(header)] = pack, at, int.from_bytes(header[16:24], "little")
                at += PAGE
    return found


@pytest.mark.parametrize("by", ["scrub", "read"])
def test_a_flipped_bit_in_a_pack_costs_its_record_alone(origin, instance, by):
    instance.profile = "SmallFiles"
    files, rng = Files(origin.root / "bucket", FILES, (PAGE, 100 * KIB), SEED), random.Random(SEED + 4)  # no cells
    instance.start(s3_dataset(origin.endpoint))
    files.check_all(instance.mount)
    for _ in range(ROUNDS):
        wait_for("all of them in packs", lambda: len(records_of(instance.tier)) == FILES == instance.metric("larder_tier_objects"))
        instance.down()  # or the kernel, and the node's buffers, have the right bytes
        instance.up_process.wait(30)
        records, names = records_of(instance.tier), rng.sample(files.names, VICTIMS)
        for pack, at, size in map(records.get, names):
            flip_a_bit(pack, at + rng.choice([rng.randrange(HEADER), HEADER + 8 + rng.randrange(4), PAGE + rng.randrange(size)]),
                       rng.randrange(8))
        instance.start(s3_dataset(origin.endpoint))
        if by == "scrub":
            assert f"{VICTIMS} damaged" in instance.cli("scrub", check=3).stdout
        files.check_all(instance.mount)
        assert_fetched(instance, size_of(files, names))
        assert "0 damaged" in instance.cli("scrub", check=0).stdout
    print(f"packs: {ROUNDS * VICTIMS} flipped bits found by a {by}")


def test_the_first_open_in_another_boot_finds_every_flipped_bit(origin, folder, instance, files):
    rng = random.Random(SEED + 1)
    for _ in range(ROUNDS):
        instance.down()
        instance.up_process.wait(30)
        names = spoil_some(rng, instance.tier)
        with own_mounts():
            another_boot(folder / "boot_id")
            instance.start(s3_dataset(origin.endpoint))
            files.check_all(instance.mount)
            instance.cli("load", "data", check=0)
            assert_fetched(instance, size_of(files, names))
            wait_for_true_accounts(instance, [instance.tier])
            instance.down()
            instance.up_process.wait(30)
        instance.start(s3_dataset(origin.endpoint))
    print(f"{ROUNDS * VICTIMS} flipped bits found after {ROUNDS} boots")


def damage_log(rng, log):
    """A bit, or its end."""
    if rng.randrange(2):
        flip_a_bit(log, rng.randrange(os.path.getsize(log)), rng.randrange(8))
    else:
        os.truncate(log, rng.randrange(os.path.getsize(log)))


def test_a_log_of_a_tier_that_is_damaged_or_torn_costs_no_fetch(origin, instance, files):
    rng = random.Random(SEED + 2)
    for _ in range(ROUNDS):
        instance.down()
        instance.up_process.wait(30)
        damage_log(rng, instance.tier / "larder/index")
        instance.start(s3_dataset(origin.endpoint))
        files.check_all(instance.mount)
        assert_fetched(instance, 0)
        wait_for_true_accounts(instance, [instance.tier])


def read_direct(rng, path, want):
    """Some pages, past the page cache, so that the node answers."""
    fd = os.open(path, os.O_RDONLY | os.O_DIRECT)
    with mmap.mmap(-1, 4096) as page:
        for at in rng.sample(range(0, len(want), 4096), 200):
            assert os.preadv(fd, [page], at) == 4096
            assert page[:] == want[at:at + 4096], at
    os.close(fd)


@pytest.mark.parametrize("size", [3 * MIB, 40 * MIB], ids=["by its writer", "in turns"])
def test_a_bit_that_flipped_while_a_file_was_partial_is_not_passed_through(origin, instance, size):
    want = random_bytes(size, 1)
    origin.put("a", want)
    instance.start(s3_dataset(origin.endpoint))
    direct = os.open(instance.mount / "a", os.O_RDONLY | os.O_DIRECT)  # nothing is read ahead
    for at in MIB // 2, size - 4096:
        os.preadv(direct, [mmap.mmap(-1, 4096)], at)
    os.close(direct)
    wait_for("both blocks on the tier", lambda: instance.json("stat", "data:/a")["cached_bytes"] == MIB // 2)
    [data] = files_of(instance.tier, ".part")
    for at in MIB // 2, size - 1:
        flip_a_bit(data, at)
    instance.cli("load", "data", check=0)
    assert (instance.mount / "a").read_bytes() == want
    assert instance.metric("larder_opens_total", mode="passthrough") == 1
    assert instance.metric("larder_corrupt_blocks_total") == 2
    assert instance.metric("larder_fetched_bytes_total") == size + MIB // 2


@pytest.mark.parametrize(("size", "at", "length"), [(200 * KIB, 5 * PAGE, PAGE), (8 * MIB, 0, BLOCK)], ids=["small", "large"])
def test_a_direct_read_gets_no_flipped_bit(origin, instance, size, at, length):
    """Parts of a block of a larger sealed file are trusted, as with passthrough: docs/design/fuse.md."""
    want = random_bytes(size, 1)
    origin.put("a", want)
    instance.start(s3_dataset(origin.endpoint), options=["--without=passthrough"])
    instance.cli("load", "data", check=0)
    [data] = files_of(instance.tier, ".data")
    flip_a_bit(data, 5 * PAGE + 1)
    fd, page = os.open(instance.mount / "a", os.O_RDONLY | os.O_DIRECT), mmap.mmap(-1, length)
    os.preadv(fd, [page], at)
    os.close(fd)
    assert page[:] == want[at:at + length]
    assert instance.metric("larder_corrupt_blocks_total") == 1


def unseal(data):
    """Makes its files what they were when its last block had been written."""
    with open(data.replace(".data", ".side"), "r+b") as f:
        header = bytearray(f.read(HEADER - 4))
        header[10] = 0
        os.pwrite(f.fileno(), header + crc32c(header).to_bytes(4, "little"), 0)
    os.chmod(data, 0o600)
    os.rename(data, data.replace(".data", ".part"))


def test_a_file_whose_worker_died_before_it_was_read_back_is_verified_by_the_next(origin, instance):
    size = 40 * MIB
    origin.put("a", random_bytes(size, 1))
    instance.start(s3_dataset(origin.endpoint))
    instance.cli("load", "data", check=0)
    instance.down()
    instance.up_process.wait(30)
    [data] = files_of(instance.tier, ".data")
    flip_a_bit(data, size - 1)
    unseal(data)
    os.unlink(instance.tier / "larder/index")  # it knows of the seal
    instance.start(s3_dataset(origin.endpoint))
    assert (instance.mount / "a").read_bytes() == random_bytes(size, 1)
    assert instance.metric("larder_corrupt_blocks_total") == 1


def test_a_flipped_bit_of_a_partial_file_is_not_read_by_the_next_process(origin, instance):
    rng = random.Random(SEED + 3)
    size = 24 * MIB
    for i in range(ROUNDS):
        origin.put(f"part{i}", random_bytes(size, i))
    instance.start(s3_dataset(origin.endpoint))
    for i in range(ROUNDS):
        want = random_bytes(size, i)
        with open(instance.mount / f"part{i}", "rb", buffering=0) as f:
            for at in (0, 9 * MIB, 17 * MIB):
                assert os.pread(f.fileno(), 4096, at) == want[at:at + 4096]
            wait_for("a part of it on the tier", lambda i=i: instance.json("stat", f"data:/part{i}")["cached_bytes"] >= 3 * 256 * KIB)
        [data] = [path for path in files_of(instance.tier, ".part") if key_of(path.replace(".part", ".side")) == f"part{i}"]
        for _ in range(20):
            flip_a_bit(*a_place(rng, data))
        instance.kill_worker()
        read_direct(rng, instance.mount / f"part{i}", want)
        instance.cli("load", f"data:/part{i}", check=0)
        assert (instance.mount / f"part{i}").read_bytes() == want
