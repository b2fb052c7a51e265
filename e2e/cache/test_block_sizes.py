"""Small files on a cache disk with large blocks. XFS mounts blocks that are larger than a page from Linux 6.12 on."""
import os
import random
import subprocess

import pytest
from harness import file_dataset, first_seed, wait_for


@pytest.mark.slow
@pytest.mark.parametrize("block", [4096, 16384, 65536])
def test_packs_are_counted_and_freed_in_the_blocks_of_the_disk(folder, instance, block, request):
    seed = first_seed()
    print("seed", seed)
    chance = random.Random(seed)
    subprocess.run(f"truncate -s 1500M image && mkfs.xfs -q -b size={block} image", shell=True, cwd=folder, check=True)
    if subprocess.run(["mount", "-o", "loop", folder / "image", instance.tier], check=False).returncode:
        pytest.skip(f"this kernel cannot mount XFS with blocks of {block} bytes")
    request.addfinalizer(lambda: subprocess.run(["umount", "-l", instance.tier], check=True))
    files = {f"{i}.{chance.choice('abc')}": chance.choice([bytes, chance.randbytes])(chance.choice([1000, 1000, 5000, 120_000]))
             for i in range(400)}
    (folder / "src").mkdir()
    for name, data in files.items():
        (folder / "src" / name).write_bytes(data)

    def allocated():
        total = 0
        for path in (path for path in (instance.tier / "larder/objects").rglob("*") if path.is_file()):
            with open(path, "rb") as f:
                size = path.stat().st_size
                at = 0
                while at < size and (hole := os.lseek(f.fileno(), at, os.SEEK_HOLE)) >= at:
                    total += -(-(hole - at) // block) * block
                    at = hole + block
        return total

    def check(kept):
        wait_for("the tier's account to match the disk", lambda: (instance.json("status")["tiers"][0]["bytes_used"], allocated()),
                 holds=lambda pair: pair[0] == pair[1])
        wanted = {name for name in files if name[-1] in kept}
        assert {entry["path"] for entry in instance.json("ls", "data") if entry["cached_bytes"]} == wanted

    instance.start(file_dataset(folder / "src"), disk="32Mi")
    instance.cli("load", "data", check=0)
    check("abc")
    assert allocated() < 1.2 * sum(map(len, files.values()))
    instance.cli("evict", "data:*.a", check=0)
    check("bc")
    instance.kill_worker()
    check("bc")
    instance.cli("evict", "data:*.b", check=0)
    check("c")
    for name, data in files.items():
        (folder / "src" / name).unlink()
        if name.endswith("c"):
            assert subprocess.check_output(instance.command_of("cat", f"data:/{name}")) == data
    instance.cli("evict", "data", check=0)
    check("")
    assert allocated() == 0
