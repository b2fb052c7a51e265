"""Objects that are replaced, deleted or closed to us while they are read: old bytes, new bytes of a new version, ESTALE or EACCES; never a
mix."""

import collections
import concurrent.futures
import errno
import hashlib
import os
import random

import pytest

from harness import Origin, file_dataset, s3_dataset, wait_for
from test_stores import dataset, start

OBJECTS = int(os.environ.get("LARDER_OVERWRITES", "36"))
SIZE = 3 << 20  # several requests an object: what is read is on its way when it changes
READERS = 4
PIECE = 128 << 10
SYNC = "  sync: {interval: 1s}\n"
OLD, NEW, STALE, CLOSED, GONE = "old", "new", "ESTALE", "EACCES", "deleted and listed anew before it was opened"
ERRORS = {errno.ESTALE: STALE, errno.EACCES: CLOSED}


def body(index, generation):
    """Bytes of an object: other ones, and more of them, in the second generation."""
    return random.Random(index * 2 + generation).randbytes(SIZE + generation * 4096)


def name(index):
    return f"d{index % 7}/object-{index}.bin"


def digest(data):
    return hashlib.sha256(data).digest()


class FromOrigin:
    def __init__(self, folder):
        (folder / "s3").mkdir()
        self.origin = Origin(folder / "s3")
        self.put, self.delete, self.open_all, self.stop = self.origin.put, self.origin.delete, self.origin.heal, self.origin.stop
        self.yaml = s3_dataset(self.origin.endpoint, extra=SYNC)
        self.closed = 0

    def close(self, key):
        self.closed += 1
        if self.closed % 60 == 0:  # it has 64 rules; those before were read long ago
            self.open_all()
        self.origin.fault(match=key, status=403, code="AccessDenied")


class FromFolder:
    def __init__(self, folder):
        self.root = folder / "src"
        self.yaml = file_dataset(self.root, extra=SYNC)

    def put(self, key, data):
        path = self.root / key
        path.parent.mkdir(parents=True, exist_ok=True)
        aside = self.root / f".{path.name}"
        aside.write_bytes(data)
        aside.chmod(0o644)
        aside.rename(path)

    def delete(self, key):
        (self.root / key).unlink()

    def close(self, key):
        (self.root / key).chmod(0)

    def open_all(self):
        for path in self.root.rglob("*.bin"):
            path.chmod(0o644)

    def stop(self):
        pass


class FromVersitygw:
    """Whose owner may always read."""
    close = None

    def __init__(self, folder, keeps_versions=False):
        self.store = start("versitygw", folder)
        self.put, self.stop = self.store.put, self.store.stop
        self.yaml = dataset(self.store.endpoint, SYNC)
        if keeps_versions:
            self.store.keep_versions()

    def delete(self, key):
        self.store.client.delete_object(Bucket="bucket", Key=key)

    def open_all(self):
        pass


class Race:
    """Each object is read once while it changes; what was read is told by its checksum."""

    def __init__(self, store, mount, pinned):
        self.store, self.mount, self.pinned = store, mount, pinned
        self.sums = {i: {} for i in range(OBJECTS)}

    def fill(self):
        for i in range(OBJECTS):
            for generation, word in ((0, OLD), (1, NEW)):
                self.sums[i][digest(body(i, generation))] = word
            self.store.put(name(i), body(i, 0))

    def kind(self, index, data):
        return self.sums[index].get(digest(data), "a mix")

    def change_of(self, index):
        changes = [self.replace, self.delete, self.close if self.store.close else self.replace]
        return changes[index // 3 % 3]

    def replace(self, index):
        self.store.put(name(index), body(index, 1))

    def delete(self, index):
        self.store.delete(name(index))

    def close(self, index):
        self.store.close(name(index))

    def read(self, index, writer):
        """Changed before it is opened, after its first bytes were read, or beside the rest of them."""
        change = self.change_of(index)
        if index % 3 == 0:
            change(index)
        changed = None
        try:
            with open((self.mount if index % 2 else self.pinned) / name(index), "rb", buffering=0) as f:
                data = f.read(PIECE)
                changed = writer.submit(change, index) if index % 3 else None
                if index % 3 == 1:
                    changed.result()
                while piece := f.read(PIECE):
                    data += piece
        except OSError as error:
            if error.errno == errno.ENOENT and index % 3 == 0 and change == self.delete:
                return GONE
            return ERRORS.get(error.errno) or error
        finally:
            if changed:
                changed.result()
        return self.kind(index, data)

    def is_settled(self, index):
        """It is shown as its store has it."""
        path = self.mount / name(index)
        try:
            kind = self.kind(index, path.read_bytes())
        except FileNotFoundError:
            return self.change_of(index) == self.delete
        except OSError as error:
            assert error.errno in ERRORS, error
            return False
        assert kind in (OLD, NEW), f"{name(index)}: {kind}"
        return kind == {self.replace: NEW, self.close: OLD}.get(self.change_of(index))


STORES = {"origin": FromOrigin, "folder": FromFolder, "versitygw": FromVersitygw,
          "versitygw, versions kept": lambda folder: FromVersitygw(folder, True)}


@pytest.fixture(params=STORES)
def store(request, folder):
    one = STORES[request.param](folder)
    one.keeps_versions = request.param.endswith("kept")
    yield one
    one.stop()


# docs/semantics.md#a-read-never-mixes-two-versions-of-an-object
def test_objects_that_change_while_they_are_read_are_never_a_mix(store, instance):
    race = Race(store, instance.mount, instance.folder / "pinned")
    race.fill()
    race.pinned.mkdir()
    instance.start(store.yaml).cli("mount", "data@1", race.pinned, check=0)
    with concurrent.futures.ThreadPoolExecutor(READERS) as readers, concurrent.futures.ThreadPoolExecutor(READERS) as writer:
        results = list(readers.map(lambda i: race.read(i, writer), range(OBJECTS)))
    counts = collections.Counter(results)
    print(f"{OBJECTS} objects: {dict(counts)}")
    assert set(counts) <= {OLD, NEW, STALE, CLOSED, GONE}, counts
    if store.keeps_versions:
        assert STALE not in counts, "the version that was listed can still be read"
    else:
        assert counts[STALE] > 0, "no object changed under its reader: nothing was tried"
    assert bool(counts[CLOSED]) == bool(store.close)
    store.open_all()
    for i in range(OBJECTS):
        wait_for(f"{name(i)} to be as its store has it", lambda i=i: race.is_settled(i), 60)
