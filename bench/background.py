"""What background work costs an idle worker, and how soon it ends when asked, against release 6ff2012f."""

import functools
import json
import os
import pathlib
import re
import select
import signal
import statistics
import subprocess
import time
from collections.abc import Callable

import machine
import programs
import writes
from context import GIB, Context
from rounds import Figure

RELEASE = "6ff2012f"
DATASETS = 1000
SETTLE_S = 35  # the worker returns freed memory every 30 s
IDLE_S = 20
CANCELS = 10

Values = dict[str, float]  # by unit


@functools.cache
def take_turns(ctx: Context, measure: Callable[[Context], Values]) -> list[tuple[Values, Values]]:
    """This build's values and the release's, for each round. The two take turns at going first."""
    pairs = []
    with writes.released_context(ctx, RELEASE) as released:
        for i in range(ctx.rounds):
            values = {side: measure(side) for side in ((released, ctx) if i % 2 else (ctx, released))}
            pairs.append((values[ctx], values[released]))
    return pairs


def against_release(measure: Callable[[Context], Values], unit: str, ctx: Context) -> Figure:
    pairs = [(ours[unit], theirs[unit]) for ours, theirs in take_turns(ctx, measure)]
    medians = [f"{statistics.median(side):.3g} {unit}" for side in zip(*pairs, strict=True)]
    return Figure([ours / theirs for ours, theirs in pairs], [], *medians)


def ask(larder: programs.Larder, *words: str) -> str:
    return subprocess.check_output([larder.ctx.larder, *words, "--instance", larder.name], text=True, timeout=120)


def switches_by_thread(pid: int) -> dict[str, int]:
    """A thread makes one voluntary context switch each time that it goes back to sleep."""
    counts = {}
    for thread in pathlib.Path(f"/proc/{pid}/task").iterdir():
        if found := re.search(r"^voluntary_ctxt_switches:\s+(\d+)", machine.read(thread / "status"), re.M):
            counts[thread.name] = int(found[1])
    return counts


def wakeups_per_second(pid: int) -> float:
    before = switches_by_thread(pid)
    time.sleep(IDLE_S)
    return sum(count - before.get(thread, 0) for thread, count in switches_by_thread(pid).items()) / IDLE_S


def anonymous_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text().split("RssAnon:")[1].split()[0]) / 1024


def when_idle(ctx: Context) -> Values:
    """Measures a worker once all Datasets have been listed."""
    origin = programs.Origin(ctx, {"file": "4096"})
    try:
        larder = programs.Larder(ctx, origin)
        first = larder.file.read_text()
        name = re.findall(r"name: ([\w-]+)", first)[0]
        with larder:
            others = (first.replace(f"name: {name}", f"name: idle-{i}", 1) for i in range(1, DATASETS))
            hidden = pathlib.Path("/run/larder", larder.name, "files/.others")  # the operator ignores hidden files
            hidden.write_text("\n---\n".join(others))
            hidden.chmod(0o644)
            hidden.rename(hidden.with_name("others.yaml"))

            def are_all_listed() -> bool:
                time.sleep(1)
                return sum(int(d["version"]) > 0 for d in json.loads(ask(larder, "status", "--output=json"))["datasets"]) == DATASETS

            programs.wait_until("all Datasets to be listed", are_all_listed, 600)
            time.sleep(SETTLE_S)
            return {"MiB": anonymous_mib(larder.worker()), "a second": wakeups_per_second(larder.worker())}
    finally:
        origin.stop()


def cancel_ms(ctx: Context) -> Values:
    """The mean time of `larder jobs --cancel`, for loads from a slow store that have run for different times."""
    origin = programs.Origin(ctx, {"large": str(GIB)}, rate=4 << 20)
    try:
        with programs.Larder(ctx, origin) as larder:
            seconds = []
            for i in range(CANCELS):
                job = json.loads(ask(larder, "load", "bench", "--detach", "--output=json"))["id"]
                time.sleep(0.2 + i / CANCELS / 2)
                began = time.monotonic()
                ask(larder, "jobs", "--cancel", job)
                seconds.append(time.monotonic() - began)
            return {"ms": 1000 * statistics.mean(seconds)}
    finally:
        origin.stop()


def stop_ms(ctx: Context) -> Values:
    """From SIGTERM to the exit of a worker that has a mount, and a load that a client is waiting for."""
    origin = programs.Origin(ctx, {"large": str(GIB)}, rate=4 << 20)
    try:
        with programs.Larder(ctx, origin) as larder:
            command = [str(ctx.larder), "load", "bench", "--instance", larder.name]
            with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as load:
                time.sleep(1.1)
                worker = os.pidfd_open(larder.worker())
                began = time.monotonic()
                signal.pidfd_send_signal(worker, signal.SIGTERM)
                has_exited = select.select([worker], [], [], 60)[0]
                seconds = time.monotonic() - began
                os.close(worker)
                load.kill()
            if not has_exited:
                raise RuntimeError("the worker did not stop within a minute")
            return {"ms": 1000 * seconds}
    finally:
        origin.stop()


def register(row: Callable[..., Callable[[Callable[[Context], Figure]], object]]) -> None:
    def add(name: str, title: str, measure: Callable[[Context], Values], unit: str) -> None:
        row(name, title, f"release {RELEASE}", 1.1, 0.5, False, by_name=True)(functools.partial(against_release, measure, unit))

    add("idle-wakeups", "an idle worker with 1,000 Datasets: wake-ups", when_idle, "a second")
    add("idle-memory", "the same: anonymous memory", when_idle, "MiB")
    add("cancel-load", "time to cancel a load", cancel_ms, "ms")
    add("stop-worker", "time to stop a worker during a load", stop_ms, "ms")
