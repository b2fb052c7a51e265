"""What is left of both sides after a conflict (docs/semantics.md#larder-does-not-overwrite-what-others-wrote)."""
import contextlib
import os

import pytest

from harness import file_dataset, wait_for
from writable import MIB, files_of, writable

THEIRS = b"an hour of work"


def replace(origin, key, data):
    bucket = origin.root / "bucket"
    (bucket / "incoming").write_bytes(data)
    (bucket / "incoming").rename(bucket / key)


def lose_a_conflict(instance, origin, mode):
    origin.put("d/f", b"original")
    root = instance.start(writable(origin, mode)).mount
    with contextlib.suppress(OSError), open(root / "d/f", "wb", 0) as f:
        f.write(b"mine")
        replace(origin, "d/f", THEIRS)
    instance.cli("flush", "data", check=1)
    (ours,) = root.glob("d/.f.conflict-*")
    return root, ours


ENDS = {"rewrite": lambda d, ours: (d / "f").write_bytes(b"again"),
        "delete": lambda d, ours: (d / "f").unlink(),
        "rename": lambda d, ours: ours.rename(d / "f"),
        "backup": lambda d, ours: (d / "f").rename(d / "f~").unlink()}


@pytest.mark.parametrize("end", ENDS)
@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
@pytest.mark.long
def test_an_unread_winner_is_copied_before_it_goes(instance, origin, mode, end):
    root, ours = lose_a_conflict(instance, origin, mode)
    ENDS[end](root / "d", ours)
    ours.unlink(missing_ok=True)
    instance.cli("flush", "data", check=0)
    stored = files_of(origin.root / "bucket")
    (kept,) = (key for key, data in stored.items() if data == THEIRS)
    assert ".conflict-" in kept and stored == files_of(root) and "\nkept " in instance.cli("pending", check=0).stdout


def test_many_winners_are_remembered_across_a_restart_of_the_worker(instance, origin):
    names = [f"f{i}" for i in range(70)]
    for name in names:
        origin.put(f"d/{name}", b"original")
    root = instance.start(writable(origin)).mount
    with contextlib.ExitStack() as stack:
        for name in names:
            stack.enter_context(open(root / "d" / name, "wb")).write(b"mine")
        for name in names:
            replace(origin, f"d/{name}", THEIRS)
    instance.cli("flush", "data", check=1)
    instance.kill_worker()
    for name in names:
        (root / "d" / name).unlink()
    instance.cli("flush", "data", check=1)
    assert list(files_of(origin.root / "bucket").values()).count(THEIRS) == len(names)


def test_a_winner_that_was_read_gets_no_copy(instance, origin):
    root, ours = lose_a_conflict(instance, origin, "WriteThrough")
    assert (root / "d/f").read_bytes() == THEIRS
    ours.rename(root / "d/f")
    instance.cli("flush", "data", check=0)
    assert files_of(origin.root / "bucket") == {"d/f": b"mine"}


def test_a_rename_of_a_replaced_object_does_not_doom_it(instance, origin):
    origin.put("f", b"original")
    root = instance.start(writable(origin, "WriteThrough")).mount
    (root / "f").stat()
    replace(origin, "f", THEIRS)
    (root / "f").rename(root / "f~")
    (root / "f").write_bytes(b"mine")
    (root / "f~").unlink()
    instance.cli("flush", "data", check=0)
    assert sorted(files_of(origin.root / "bucket").values()) == [THEIRS, b"mine"]


def test_a_winner_that_a_rename_in_the_store_has_met_is_kept(instance, folder):
    store = folder / "store"
    store.mkdir()
    store.chmod(0o777)
    root = instance.start(file_dataset(store, extra="  write: {mode: WriteThrough, exclusive: true}\n")).mount  # lists once
    (root / "new").write_bytes(b"mine")
    (store / "f").write_bytes(THEIRS)
    with pytest.raises(FileExistsError):
        (root / "new").rename(root / "f")
    (root / "new").rename(root / "f")
    instance.cli("flush", "data", check=0)
    assert (store / "f").read_bytes() == b"mine" and THEIRS in files_of(store).values()


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_the_copy_of_an_edit_invents_no_bytes(instance, origin, mode):
    origin.put("f", b"x" * (3 * MIB))
    root = instance.start(writable(origin, mode)).mount
    with contextlib.suppress(OSError), open(root / "f", "r+b", 0) as f:
        os.pwrite(f.fileno(), b"one", 100)
        os.pwrite(f.fileno(), b"two", 2 * MIB)
        replace(origin, "f", THEIRS)
    wait_for("the parts", lambda: len(list(root.glob(".f.conflict-*.partial-at-*"))) == 2)
    instance.cli("flush", "data", check=1)
    for files in files_of(root), files_of(origin.root / "bucket"):
        assert {name.split("-")[-1]: data for name, data in files.items()} == {"f": THEIRS, "100": b"one", str(2 * MIB): b"two"}


def test_each_of_many_ranges_gets_a_copy_of_its_own(instance, origin):
    origin.put("f", b"x" * (3 * MIB))
    root, ranges = instance.start(writable(origin)).mount, {str(i * 20_000): b"range %d" % i for i in range(100)}
    with open(root / "f", "r+b", 0) as f:
        for offset, data in ranges.items():
            os.pwrite(f.fileno(), data, int(offset))
        replace(origin, "f", THEIRS)
    wait_for("the parts", lambda: len(list(root.glob(".f.conflict-*.partial-at-*"))) == len(ranges))
    instance.cli("flush", "data", check=1)
    for files in files_of(root), files_of(origin.root / "bucket"):
        assert {name.split("-")[-1]: data for name, data in files.items()} == {"f": THEIRS, **ranges}
