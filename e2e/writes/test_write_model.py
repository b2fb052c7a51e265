"""Random operations on two nodes, with a local directory as the oracle, while workers, masters, disks, links and the store fail.

Every fault ends well within the timeouts, so each operation must give the oracle's result. LARDER_WRITE_FAULTS sets their number."""
import collections
import concurrent.futures
import contextlib
import mmap
import os
import random
import signal
import threading
import time

import pytest

from harness import wait_for
from power import LIBC, checked
from writable import MIB, Cluster, blobs, differences, flush

SEED = int(os.environ.get("SEED", "20261229"))
FAULTS = int(os.environ.get("LARDER_WRITE_FAULTS", "0"))
OUTAGE_SECONDS = 1
CLONE_FILES = 0x400


def some_path(rng, names="xyz"):
    return "/".join([*rng.choices("ab", k=rng.choice((0, 0, 1, 1, 2))), rng.choice(names)])


def some_data(rng):
    return rng.randbytes(17 * MIB if rng.random() < 0.002 else rng.randrange(rng.choice((10, 5000, 300_000))))


def edit(root, rng):
    with open(os.open(root / some_path(rng), os.O_RDWR | os.O_CREAT), "r+b", buffering=0) as f:
        for _ in range(rng.randrange(5)):
            os.pwrite(f.fileno(), some_data(rng), rng.randrange(200_000))
            if rng.random() < 0.2:
                f.truncate(rng.randrange(200_000))
            if rng.random() < 0.2:
                os.fsync(f.fileno())
        if rng.random() < 0.2 and os.fstat(f.fileno()).st_size:
            with mmap.mmap(f.fileno(), 0) as memory:
                memory[rng.randrange(len(memory))] ^= 0xFF
        return f.read()


def append(root, rng):
    with open(root / some_path(rng), "ab") as f:
        f.write(some_data(rng))


OPERATIONS = {
    "edit": edit,
    "append": append,
    "write": lambda root, rng: (root / some_path(rng, "xyzxyzb")).write_bytes(some_data(rng)),
    "read": lambda root, rng: (root / some_path(rng)).read_bytes(),
    "list": lambda root, rng: sorted(os.listdir(root / some_path(rng, "ab."))),
    "truncate": lambda root, rng: os.truncate(root / some_path(rng), rng.randrange(100_000)),
    "unlink": lambda root, rng: os.unlink(root / some_path(rng, "xyzab")),
    "mkdir": lambda root, rng: os.mkdir(root / some_path(rng, "ab")),
    "rmdir": lambda root, rng: os.rmdir(root / some_path(rng, "ab")),
    "rename": lambda root, rng: os.rename(root / some_path(rng), root / some_path(rng)),
    "move": lambda root, rng: os.rename(root / some_path(rng, "ab"), root / some_path(rng, "ab")),
}


def outcome(name, root, seed):
    try:
        return OPERATIONS[name](root, random.Random(seed))
    except OSError as error:
        return os.strerror(error.errno)


class Model:
    def __init__(self, cluster, oracle):
        self.c, self.oracle = cluster, oracle
        self.turn = threading.Lock()  # a process dies with its machine, so the power is cut between operations
        self.stopped = False
        self.done = 0

    def operate(self, rng):
        while not self.stopped:
            name, node, seed = rng.choice(list(OPERATIONS)), rng.choice(self.c.nodes), rng.getrandbits(64)
            with self.turn:
                got, expected = outcome(name, node.mount, seed), outcome(name, self.oracle, seed)
            if got != expected:
                pytest.fail(f"operation {self.done} ({name}) on {node.folder.name}: {got!r:.80}, expected {expected!r:.80}")
            self.done += 1
            time.sleep(0.001)  # lets a fault have the turn

    def kill_worker(self, node):
        node.kill_worker()

    def kill_leader(self, _):
        for number in {self.c.group.leader(), *(g["leader"] for g in self.c.group.of(1)["data_groups"] if g["leader"])}:
            self.c.group.masters[number].end(signal.SIGKILL)
            self.c.group.masters[number].start()

    def partition(self, node):
        self.c.network.isolate(node.number)
        time.sleep(OUTAGE_SECONDS)
        self.c.network.heal()

    def store_outage(self, node):
        self.c.origin.fault(**({"status": 503} if node.number % 2 else {"match": "PUT ", "lose_reply": True}))
        time.sleep(OUTAGE_SECONDS)
        self.c.origin.heal()

    def power_cut(self, _):
        with self.turn:
            for node in self.c.nodes:
                self.c.crash(node)
            for node in self.c.nodes:
                self.c.start(node)

    def lose_disk(self, node):
        with self.turn:
            self.c.crash(node, lose_disk=True)
            self.c.start(node)
            self.check()

    def check(self):
        for node in self.c.nodes:
            assert differences(node.mount, self.oracle) == []
        flush(self.c.nodes[0])
        assert differences(self.c.bucket, self.oracle) == []


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_every_acknowledged_byte_survives(folder, mode):
    print("seed", SEED)
    rng = random.Random(SEED)
    (folder / "oracle").mkdir()
    with contextlib.ExitStack() as stack, concurrent.futures.ThreadPoolExecutor(1) as pool:
        m = Model(Cluster(folder, stack, masters=3, disks=True, mode=mode, replicas=2), folder / "oracle")
        kinds = [m.kill_worker, m.store_outage, m.partition, m.kill_leader, m.power_cut, m.lose_disk]
        faults = kinds + rng.choices(kinds, (12, 2, 1, 1, 2, 2), k=max(FAULTS - len(kinds), 0))
        # A command that inherits an open file syncs it on exec, and so could not end a partition.
        checked(pool.submit(LIBC.unshare, CLONE_FILES).result())
        running = pool.submit(m.operate, random.Random(SEED + 1))
        try:
            for fault in faults:
                wait_for("more operations", lambda goal=m.done + 25: m.done > goal or running.done(), 300)
                if running.done():
                    break
                print(time.strftime("%T"), "after operation", m.done, fault.__name__)
                fault(rng.choice(m.c.nodes))
        finally:
            m.stopped = True
        running.result()
        m.check()
        wait_for("the staged data to be freed", lambda: not any(map(blobs, m.c.nodes)), 90)
    print(f"{mode} passed: {m.done} operations, faults: {dict(collections.Counter(f.__name__ for f in faults))}")
