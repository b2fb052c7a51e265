"""Names and small files on a writable mount: 2,000 files of 4 KiB, three levels deep."""
import contextlib
import http.client
import itertools
import os
import pathlib
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from typing import Any

import clouds
import machine
import programs
import writes
from context import GIB, Context
from rounds import Figure

NAMES = [f"tree/{a}/{b}/{c}" for a, b, c in itertools.product(range(10), range(10), range(20))]
CONTENT = writes.BLOCK[:4096]
STORED: dict[str, bytes] = {}  # by path, for files with other content
PASS_SECONDS = 2.0
RENAMES = 100
PAUSE_SECONDS = 60


def make_archive(folder: pathlib.Path) -> pathlib.Path:
    """Leaves the tree in @folder too."""
    for name in NAMES:
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_bytes(CONTENT)
    subprocess.run(["tar", "-cf", folder / "tree.tar", "-C", folder, "tree"], check=True)
    return folder / "tree.tar"


def extract(archive: pathlib.Path, target: pathlib.Path) -> float:
    os.sync()
    began = time.monotonic()
    subprocess.run(["tar", "-xf", archive, "-C", target], check=True)
    return time.monotonic() - began


def stat_file(path: str) -> None:
    if os.stat(path).st_size != len(CONTENT):
        raise RuntimeError(f"wrong size of {path}")


def read_file(path: str) -> None:
    fd = os.open(path, os.O_RDONLY)
    data = os.read(fd, len(CONTENT))
    os.close(fd)
    if data != STORED.get(path, CONTENT):
        raise RuntimeError(f"wrong bytes in {path}")


def seconds_per_call(root: pathlib.Path, call: Callable[[str], None], seconds: float = PASS_SECONDS) -> float:
    """At least one pass; by default over more time than the kernel keeps a name, so that renewing them counts."""
    paths = [f"{root}/{name}" for name in NAMES]
    calls, began = 0, time.monotonic()
    while not calls or time.monotonic() - began < seconds:
        for path in paths:
            call(path)
        calls += len(paths)
    return (time.monotonic() - began) / calls


@contextlib.contextmanager
def mounted(ctx: Context) -> Iterator[programs.Larder]:
    with writes.directory(ctx) as root, writes.store_at(ctx, root) as store, programs.Larder(ctx, store, spec=writes.WRITE_BACK) as larder:
        yield larder


def warm(ctx: Context, call: Callable[[str], None]) -> Figure:
    with writes.directory(ctx) as native, mounted(ctx) as larder:
        extract(make_archive(native), larder.mount)
        writes.flush(larder)
        seconds_per_call(larder.mount, call)
        pairs = [(seconds_per_call(larder.mount, call), seconds_per_call(native, call)) for _ in range(ctx.rounds)]
        return writes.figure(pairs, 1, "files/s", machine.peak_memory(larder.worker()))


def warm_stat(ctx: Context) -> Figure:
    return warm(ctx, stat_file)


def warm_read(ctx: Context) -> Figure:
    return warm(ctx, read_file)


@contextlib.contextmanager
def stored_trees(ctx: Context, count: int = 1) -> Iterator[tuple[programs.Larder, list[pathlib.Path]]]:
    """Trees in a store without delay, each read once through a WriteBack mount.

    The objects are synthetic, because with real files the test server scans the whole bucket for every listing."""
    keys = [f"{i}/{name}" for i in range(count) for name in NAMES]
    with contextlib.ExitStack() as stack:
        store = programs.Origin(ctx, dict.fromkeys(keys, len(CONTENT)))
        stack.callback(store.stop)
        larder = stack.enter_context(programs.Larder(ctx, store, spec=writes.WRITE_BACK))
        with contextlib.closing(http.client.HTTPConnection(store.address, timeout=10)) as connection:
            for key in keys:
                connection.request("GET", f"/{programs.BUCKET}/{key}")
                STORED[f"{larder.mount}/{key}"] = connection.getresponse().read()
                stack.callback(STORED.pop, f"{larder.mount}/{key}")
        trees = [larder.mount / str(i) for i in range(count)]
        for tree in trees:
            seconds_per_call(tree, read_file, 0)
        yield larder, trees


def steady_opens(ctx: Context) -> Figure:
    with writes.directory(ctx) as empty, stored_trees(ctx) as (larder, (tree,)), contextlib.ExitStack() as stack:
        subprocess.run([ctx.build / "bench/larder-emptyfs", "-o", "default_permissions,noatime", empty], input=CONTENT, check=True)
        stack.callback(subprocess.check_call, ["umount", str(empty)])
        for root in tree, empty:
            seconds_per_call(root, read_file, 0)
        pairs = [(seconds_per_call(tree, read_file), seconds_per_call(empty, read_file)) for _ in range(ctx.rounds)]
        return writes.figure(pairs, 1, "files/s", machine.peak_memory(larder.worker()))


def opens_after_pause(ctx: Context) -> Figure:
    """Each round has its own tree, so they share one pause."""
    with stored_trees(ctx, ctx.rounds) as (larder, trees):
        time.sleep(PAUSE_SECONDS)
        pairs = [(seconds_per_call(tree, read_file, 0), seconds_per_call(tree, read_file)) for tree in trees]
        return writes.figure(pairs, 1, "files/s", machine.peak_memory(larder.worker()))


def register(row: Any) -> None:
    row("write-open", "warm open, read and close of those 4 KiB files", "native", 0.15, 0.36)(warm_read)
    row("write-open-steady", "warm opens on a writable mount", "an empty FUSE server", 0.8, 1, by_name=True)(steady_opens)
    row("write-open-pause", "the first open of each file after a pause of a minute", "steady opens", 0.4, 0.9, by_name=True)(
        opens_after_pause)


def first_open(ctx: Context) -> Figure:
    def seconds(origin: programs.Origin) -> float:
        with programs.Larder(ctx, origin, spec=writes.WRITE_BACK) as larder:
            began = time.monotonic()
            (larder.mount / "d/x-0000050").read_bytes()
            return time.monotonic() - began

    with clouds.keys(ctx, 10_000_000) as many, clouds.keys(ctx, 100) as few:
        pairs = [(seconds(many), seconds(few)) for _ in range(ctx.rounds)]
    medians = (f"{statistics.median(side) * 1e3:.0f} ms" for side in zip(*pairs, strict=True))
    return Figure([large / small for large, small in pairs], [], *medians)


def rename_seconds(directory: pathlib.Path, watchers: list[pathlib.Path]) -> float:
    """Each file is renamed once, right after the @watchers have looked at it and at its new name."""
    directory.mkdir()
    for i in range(RENAMES):
        (directory / f"old-{i}").touch()
    seconds = 0.0
    for i in range(RENAMES):
        for root in watchers:
            if not (root / directory.name / f"old-{i}").exists() or (root / directory.name / f"new-{i}").exists():
                raise RuntimeError("a node shows a wrong name")
        began = time.monotonic()
        (directory / f"old-{i}").rename(directory / f"new-{i}")
        seconds += time.monotonic() - began
    return seconds / RENAMES


def watched_rename(ctx: Context) -> Figure:
    with writes.writable_nodes(ctx, 3) as cluster:
        first, *others = (node.mount for node in cluster.nodes)
        pairs = [(rename_seconds(first / f"watched-{i}", others), rename_seconds(first / f"alone-{i}", [])) for i in range(ctx.rounds)]
    return Figure([watched / alone for watched, alone in pairs])


def scratch_read(ctx: Context) -> Figure:
    with machine.BackedMemory(5 * GIB), writes.directory(ctx) as root, writes.store_at(ctx, root) as store:
        larder = programs.Larder(ctx, store)
        larder.file.write_text("apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: bench}\nspec: {write: {mode: Scratch}}\n")
        with larder:
            paths = larder.mount / "file", root / "native"
            for path in paths:
                writes.write_file(path, GIB)
            if len({ctx.sum_of(path) for path in paths}) != 1:
                raise RuntimeError("wrong bytes in the written file")
            pairs = [(ctx.read(paths[0])["seconds"], ctx.read(paths[1])["seconds"]) for _ in range(3 * ctx.rounds)]
            return writes.figure(pairs, GIB / 1e6, "MB/s", machine.peak_memory(larder.worker()))
