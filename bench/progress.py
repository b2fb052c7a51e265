"""How far the bucket lags behind a job, what other jobs cost it, and writes from a node without a disk."""
import concurrent.futures
import os
import pathlib
import shutil
import statistics
import time
from typing import Any

import machine
import programs
import writes
from context import Context
from rounds import Figure
from writes import BLOCK, MIB

CHECKPOINT_MIB, UPLOAD_SECONDS, SAVES = 12, 4.5, 15
BACKLOG_FILES, COMMITS = 400, 15


def flush(path: pathlib.Path) -> None:
    os.getxattr(path, "user.larder.flush")


def save(directory: pathlib.Path, data: bytes) -> None:
    directory.mkdir()
    (directory / "model").write_bytes(data)
    (directory / "_SUCCESS").write_bytes(b"")


def commit_seconds(directory: pathlib.Path, data: bytes = b"x") -> float:
    began = time.monotonic()
    save(directory, data)
    flush(directory)
    return time.monotonic() - began


def greatest_age(run: pathlib.Path, stored: pathlib.Path) -> float:
    """In upload times, which the first checkpoint measures. That one counts as saved when it is stored."""
    run.mkdir()
    upload = commit_seconds(run / "0", BLOCK * CHECKPOINT_MIB)
    saved, newest, age = [time.monotonic()], 0, 0.0
    for step in range(1, SAVES + 1):
        while time.monotonic() < saved[0] + step * upload / 3:
            newest = max([newest] + [n for n in range(newest, step) if (stored / f"{n}/_SUCCESS").exists()])
            age = max(age, time.monotonic() - saved[newest])
            time.sleep(0.02)
        save(run / str(step), BLOCK * CHECKPOINT_MIB)
        saved.append(time.monotonic())
        shutil.rmtree(run / str(step - 1))
    shutil.rmtree(run)
    flush(run.parent)
    return age / upload


def bucket_age(ctx: Context) -> Figure:
    with writes.writable_nodes(ctx, 2, "--rate", str(int(CHECKPOINT_MIB * MIB / UPLOAD_SECONDS))) as c:
        return Figure([greatest_age(c.nodes[0].mount / str(n), c.bucket / str(n)) for n in range(ctx.rounds)],
                      [f"peak memory of the worker: {machine.peak_memory(c.nodes[0].worker_pid())} MiB"])


def mean_commit(job: pathlib.Path) -> float:
    job.mkdir()
    return statistics.mean(commit_seconds(job / str(n)) for n in range(COMMITS))


def beside_backlog(ctx: Context) -> Figure:
    """Each file of the backlog takes four seconds on its connection, and its commit file waits behind them."""
    pairs = []
    with writes.directory(ctx) as root, concurrent.futures.ThreadPoolExecutor(8) as pool:
        store = programs.Origin(ctx, {}, connection_rate=64 << 10, first_byte_ms=20, root=root)
        try:
            with programs.Larder(ctx, store, spec="  write: {mode: WriteBack, replicas: 1, scopes: ['*']}\n") as larder:
                for n in range(ctx.rounds):
                    alone, busy = mean_commit(larder.mount / f"alone-{n}"), larder.mount / f"busy-{n}"
                    busy.mkdir()
                    list(pool.map(lambda path: path.write_bytes(BLOCK[:256 << 10]), (busy / str(i) for i in range(BACKLOG_FILES))))
                    (busy / "_SUCCESS").write_bytes(b"")
                    pairs.append((mean_commit(larder.mount / f"beside-{n}"), alone))
                    if (root / programs.BUCKET / busy.name / "_SUCCESS").exists():
                        raise RuntimeError("the backlog has ended too early")
                    shutil.rmtree(busy)
                    writes.flush(larder)
        finally:
            store.stop()
    return Figure([beside / alone for beside, alone in pairs], [],
                  *(f"{statistics.median(side) * 1e3:.0f} ms" for side in zip(*pairs, strict=True)))


def from_diskless_node(ctx: Context) -> Figure:
    size = 256 * MIB

    def seconds(node: Any) -> float:
        taken = writes.write_file(node.mount / "file", size)
        writes.check_file(node.mount / "file", size)
        return taken
    with machine.BackedMemory(8 * size), writes.writable_nodes(ctx, 2, mode="Scratch") as c:
        client = c.add_client()
        pairs = [(seconds(client), seconds(c.nodes[0])) for _ in range(ctx.rounds)]
        return writes.figure(pairs, size / 1e6, "MB/s", machine.peak_memory(client.worker_pid()))


def register(row: Any) -> None:
    row("write-age", "greatest age of the bucket's newest checkpoint, when saves come three times too fast", "one upload", 3.5, 2.4,
        False, "x", by_name=True)(bucket_age)
    row("write-scopes", "time of a small commit beside another scope's backlog", "alone", 3, 1.2, False, "x", by_name=True)(
        beside_backlog)
    row("write-diskless", "a checkpoint with two copies from a node without a disk", "from one with a disk", 0.6, 0.9, by_name=True)(
        from_diskless_node)
