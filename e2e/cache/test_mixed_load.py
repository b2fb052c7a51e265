"""Everything at once: all kinds of readers, loads and evictions, a tree that changes, kills. Bytes stay right, and nothing grows."""

import collections
import json
import os
import pathlib
import random
import signal
import statistics
import subprocess
import sys
import time

from harness import s3_dataset, wait_for
from test_cache_kills import kill_node
from test_survival_table import whole
from tree_readers import PAGE, content
from truth import wait_for_true_accounts

SECONDS = int(os.environ.get("LARDER_MIXED_SECONDS", "8"))
SEED = int(os.environ.get("SEED", "20261217"))
MIB = 1 << 20
FIXED, MOVING = 40, 40
MEMORY_MAX = 224 * MIB  # of the worker, its buffers of 128 MiB among it
IDLE_MAX = 32 * MIB  # once it has given them back, however long it worked
# Of its usual memory from one quarter of the time to the next. In a short run that is told by chance: how many buffers are out.
GROWTH_MAX = 8 * MIB if SECONDS >= 3600 else 64 * MIB


class Load:
    """What is done to an instance while others read it."""

    def __init__(self, origin, instance, rng):
        self.origin, self.instance, self.rng = origin, instance, rng
        self.generation = 0
        self.counts = {}
        self.moving = set()
        for i in range(FIXED):
            self.put(f"fixed/f{i}")
        for _ in range(MOVING):
            self.change()

    def put(self, name):
        self.generation += 1
        self.origin.put(name, content(name, self.generation, self.rng.randrange(1, 4 * MIB // PAGE)))

    def change(self):
        name = f"moving/f{self.rng.randrange(MOVING)}"
        if name in self.moving and len(self.moving) > MOVING // 2 and self.rng.randrange(3) == 0:
            self.origin.delete(name)
            self.moving.remove(name)
        else:
            self.put(name)
            self.moving.add(name)

    def sync(self):
        for _ in range(self.rng.randrange(1, 10)):
            self.change()
        self.instance.cli("sync", "data")

    def load(self):
        self.instance.cli("load", f"data:/{self.rng.choice(['fixed', 'moving'])}/f{self.rng.randrange(10)}*")

    def evict(self):
        self.instance.cli("evict", f"data:/{self.rng.choice(['fixed', 'moving'])}/f{self.rng.randrange(10)}*")

    def scrub(self):
        done = self.instance.cli("scrub")
        assert "damaged" not in done.stdout or " 0 damaged" in done.stdout, done.stdout

    def kill_worker(self):
        self.instance.kill_worker()

    def kill_node(self):
        kill_node(self.instance)

    def upgrade(self):
        self.instance.cli("upgrade", check=0)

    def one(self, kills):
        """A thing by chance: loads and evictions most, a kill of the whole node least."""
        things = [self.sync, self.load, self.load, self.load, self.evict, self.evict, self.scrub]
        if kills:
            things += [self.kill_worker] * 2 + [self.kill_node] * (self.rng.randrange(10) == 0) + [self.upgrade]
        thing = self.rng.choice(things)
        thing()
        self.counts[thing.__name__] = self.counts.get(thing.__name__, 0) + 1


def size_of(pid):
    """(anonymous memory, descriptors) of a process."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    return int(status.split("RssAnon:")[1].split()[0]) << 10, len(os.listdir(f"/proc/{pid}/fd"))


def those_that_live_on(instance):
    """larder up and what it started, but the worker."""
    names = {int((instance.run / "mounter.pid").read_text()), instance.up_process.pid, instance.supervisor_pid()}
    return {pid: size_of(pid) for pid in names}


Size = collections.namedtuple("Size", "least_bytes usual_bytes most_bytes descriptors")


def watch(load, instance, until):
    """Goes on without kills; what the worker had meanwhile."""
    sizes = []
    while not sizes or time.monotonic() < until:
        load.one(kills=False)
        sizes.append(size_of(instance.worker_pid()))
    memory, descriptors = zip(*sizes)
    return Size(min(memory), statistics.median_low(memory), max(memory), max(descriptors))


def test_a_mix_of_everything_leaves_right_bytes_and_nothing_grows(origin, instance):
    print(f"seed {SEED}")
    load = Load(origin, instance, random.Random(SEED))
    instance.start(s3_dataset(origin.endpoint), options=["--dram", "32Mi"], disk="64Mi")
    readers = [subprocess.Popen([sys.executable, pathlib.Path(__file__).parents[1] / "support/tree_readers.py", instance.mount, str(SEED + i)],
                                stdout=subprocess.PIPE, text=True) for i in range(4)]
    began = time.monotonic()
    try:
        while time.monotonic() < began + SECONDS / 2:
            load.one(kills=True)
        whole(instance)  # a mounter of the last moment is being given what the former one held
        before, earlier = those_that_live_on(instance), watch(load, instance, began + SECONDS * 3 / 4)
        later = watch(load, instance, began + SECONDS)
        after = those_that_live_on(instance)
    finally:
        for reader in readers:
            reader.send_signal(signal.SIGTERM)
        reports = [json.loads(reader.communicate(timeout=120)[0].splitlines()[-1]) for reader in readers]
    for report in reports:
        print(report["counts"])
    print(f"{SECONDS} s: {load.counts}; worker {earlier}, later {later}; others (bytes, descriptors) {before}, later {after}")
    assert [report["errors"] for report in reports] == [[]] * len(reports)
    assert max(earlier.most_bytes, later.most_bytes) <= MEMORY_MAX
    assert later.usual_bytes <= earlier.usual_bytes + GROWTH_MAX
    assert later.descriptors <= earlier.descriptors + 50  # files that readers have open
    for pid, (memory, descriptors) in after.items():
        assert memory <= before[pid][0] + MIB and descriptors <= before[pid][1] + 2, pid
    wait_for("the readers' files to be closed", lambda: " 0 files open" in instance.cli("status", check=0).stdout)
    wait_for("the worker to give its memory back", lambda: size_of(instance.worker_pid())[0] <= IDLE_MAX)
    print(f"idle worker {size_of(instance.worker_pid())}")
    wait_for_true_accounts(instance, [instance.tier, instance.run / "dram"])
