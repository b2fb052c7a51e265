"""What the accounts of workloads cost in speed and in memory, and what a throttled writer costs the readers of its Dataset."""
import contextlib
import json
import os
import pathlib
import random
import subprocess
import sys
import time
from collections.abc import Iterator
from xml.etree import ElementTree

import machine
import programs
import shares
import writes
from context import GIB, Context
from first_reads import Register
from pods import ROOT, installed
from rounds import Figure

SMALL_COUNT, SMALL_BYTES, SMALL_JOBS = 8_000, 100 << 10, 32
HUGE_BYTES, READERS, WRITERS, FIRST_BYTE_MS, WINDOW_S = 1024 * GIB, 16, 4, 50, 3
PODS, MEMORY_MAX_MIB = 10_000, 256
# A worker knows a pod only by the name that the mounter finds for its process, so processes with names of their own stand in.
SHORT_LIVED = """import os, sys
for number in range(int(sys.argv[2])):
    if not os.fork():
        os.write(os.open("/proc/self/comm", os.O_WRONLY), b"job%d" % number)
        file = os.open(sys.argv[1], os.O_RDONLY)
        os.posix_fadvise(file, 0, 0, os.POSIX_FADV_RANDOM)
        os._exit(not os.pread(file, 1, number * 7919 % int(sys.argv[2]) * int(sys.argv[3])))
    if os.wait()[1]:
        sys.exit("a process failed")
"""


def read_at_random(folder: pathlib.Path, number: int) -> Iterator[int]:
    """The file is too large to be cached, so each read is one request."""
    with open(folder / "huge", "rb", buffering=0) as file:
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_RANDOM)
        places = random.Random(number)
        while os.pread(file.fileno(), 4096, places.randrange(HUGE_BYTES // 4096) * 4096):
            yield 1


def write_progress(folder: pathlib.Path, number: int) -> Iterator[int]:
    (folder / f"progress-{number % 64}.json").write_text(str(number))
    yield 1


def beside_throttled_writer(ctx: Context) -> Figure:
    with contextlib.ExitStack() as stack:
        root = stack.enter_context(writes.directory(ctx))
        origin = programs.Origin(ctx, {"huge": HUGE_BYTES}, first_byte_ms=FIRST_BYTE_MS, root=root)
        stack.callback(origin.stop)
        mount = stack.enter_context(programs.Larder(ctx, origin, spec="  write: {mode: WriteThrough}\n")).mount
        origin.control("fault", "PUT", {"match": f"PUT {programs.BUCKET}/progress", "every": 2, "status": 503, "code": "SlowDown"})
        reads = stack.enter_context(shares.jobs(read_at_random, mount, READERS))

        def rate() -> float:
            before, began = sum(reads), time.monotonic()
            time.sleep(WINDOW_S)
            return (sum(reads) - before) / (time.monotonic() - began)
        rate()
        pairs, files = [], 0
        for _ in range(ctx.rounds):
            alone = rate()
            with shares.jobs(write_progress, mount, WRITERS) as written:
                pairs.append((1 / rate(), 1 / alone))
            files += sum(written)
        figure = writes.figure(pairs, 1, "reads/s", 0)
    figure.notes = [f"the writers stored {files} files, and every other PUT got SlowDown"]
    return figure


def worker_memory(ctx: Context) -> Figure:
    origin = programs.Origin(ctx, {"file": HUGE_BYTES})
    try:
        with programs.Larder(ctx, origin) as larder:
            subprocess.run([sys.executable, "-S", "-c", SHORT_LIVED, larder.mount / "file", str(PODS), str(HUGE_BYTES // PODS)], check=True)
            rows = json.loads(subprocess.check_output([ctx.larder, "top", "--raw", "--instance", larder.name]))["workloads"]
            peak = machine.peak_memory(larder.worker())
    finally:
        origin.stop()
    requests = sum(row["store_requests"] for row in rows)
    if requests < PODS or len(rows) < 100:
        raise RuntimeError(f"the accounts have only {requests} requests in {len(rows)} rows")
    return Figure([peak], [f"the accounts have {requests} requests in {len(rows)} rows"])


def operator_memory(ctx: Context) -> Figure:
    """The end-to-end test has the API server, the master and the node that an operator needs."""
    if why := installed.why_no_cluster(nodes=False):
        raise programs.Missing(why)
    test = "e2e/k8s/test_operator_pods.py::test_short_lived_pods_cost_no_memory"
    subprocess.run(["sh", "mk/e2e.sh", os.path.relpath(ctx.build, ROOT), test], cwd=ROOT, check=True,
                   stdout=subprocess.DEVNULL, env={**os.environ, "LARDER_PART": "pods", "LARDER_KUBERNETES_FULL": "1"})
    found = {one.attrib["name"]: one.attrib["value"] for one in ElementTree.parse(ctx.build / "pods.xml").iter("property")}
    return Figure([int(found["operator_mib"])])


def register(row: Register) -> None:
    row("throttled-writer", "cold random reads beside writers that the store throttles", "the same without writers", 0.9, 1,
        by_name=True)(beside_throttled_writer)
    for name, run in ("worker", worker_memory), ("operator", operator_memory):
        row(f"accounts-{name}-memory", f"the {name}'s peak memory with {PODS:,} short-lived pods", "", MEMORY_MAX_MIB, MEMORY_MAX_MIB,
            more_is_better=False, unit="MiB", by_name=True)(run)
