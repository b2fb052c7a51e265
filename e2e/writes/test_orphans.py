"""What larder pending lists and saves of staged data that the masters do not know."""
import subprocess

from test_write_safety import pending
from writable import SCRATCH

DOCUMENT = SCRATCH + "  write: {mode: Scratch, replicas: 1}\n"


def plant(instance, contents):
    """Makes orphans of unsealed blobs, from {(lease, sequence): data}."""
    top = instance.tier / "larder/orphans"
    directory = top / "00000000000000aa-1"
    directory.mkdir(parents=True)
    for (lease, sequence), data in contents.items():
        (directory / f"{lease:016x}-{sequence:x}").write_bytes(bytes(4096) + data)
    subprocess.run(["chown", "-R", "--reference", top.parent, top], check=True)


def test_a_listing_of_several_pages_has_each_orphan_once(instance):
    leases = range(1, 2101)
    plant(instance.start(DOCUMENT), {(lease, 1): b"x" for lease in leases})
    lines = instance.cli("pending", check=0).stdout.splitlines()
    assert [int(line.split()[-1], 16) for line in lines if line.startswith("orphaned")] == list(leases)


def test_blobs_without_positions_are_saved_in_write_order(instance):
    plant(instance.start(DOCUMENT), {(7, i): b"%d\n" % i for i in range(1, 601)})
    orphan, = pending(instance)
    done = instance.cli("pending", "--orphan", orphan, "--save", "-", check=0)
    assert done.stdout == "".join(f"{i}\n" for i in range(1, 601))
