"""Writes that no other tool's row covers: two copies and shared files beside the last release, checkpoints, and gateway PUTs."""
import concurrent.futures
import contextlib
import datetime
import functools
import http.client
import json
import mmap
import os
import pathlib
import statistics
import time
from typing import Any

import gateway
import machine
import many_nodes
import metadata
import programs
import rewrites
import s3
import versus
import workloads
import writes
from context import GIB, Context
from first_reads import ratios, take_turns
from ports import free_port
from rounds import Figure
from workloads import PAGE, Results

FILES = len(metadata.NAMES)


def two_copies(side: Context) -> Results:
    with writes.two_nodes(side, "--first-byte-ms", "20") as c:
        workloads.save(c.bucket / "shared/old", b"1")
        workloads.save(c.bucket / "turns/old", b"1")
        c.nodes[0].cli("sync", "data", check=0)
        first, both = c.nodes[0].mount, [node.mount / "turns" for node in c.nodes]
        mount = workloads.Mount(side, first, first / "shared", lambda _: os.getxattr(first, "user.larder.flush"))
        results = workloads.change_names(mount) | workloads.commit_rows(mount)
        results["turns-file"], count = workloads.repeat(lambda i: workloads.put(f"{both[i % 2]}/file", PAGE[:100], os.O_APPEND))
        workloads.require((both[0] / "file").read_bytes() == PAGE[:100] * count, "appends are missing")
        results["turns-directory"], _ = workloads.repeat(lambda i: workloads.put(f"{both[i % 2]}/{i}", b"", os.O_EXCL))
        return results


@functools.cache
def beside_release(ctx: Context) -> dict[str, list[Results]]:
    with writes.released_context(ctx) as released:
        return take_turns(ctx.rounds, {"ours": lambda: two_copies(ctx), "release": lambda: two_copies(released)})


def of_release(key: str, ctx: Context) -> Figure:
    ours, theirs = ([one[key] for one in side] for side in beside_release(ctx).values())
    return ratios(ours, theirs, "calls/s")


def put_rate(address: str, prefix: str) -> float:
    def put(i: int) -> None:
        path = f"/{programs.BUCKET}/{prefix}/{i}"
        connection.request("PUT", path, PAGE, s3.signed_headers("PUT", address, path, programs.KEYS, datetime.datetime.now(datetime.UTC)))
        response = connection.getresponse()
        workloads.require(not response.read() and response.status == 200, f"PUT {path}: status {response.status}")

    with contextlib.closing(http.client.HTTPConnection(address, timeout=120)) as connection:
        return workloads.repeat(put)[0]


def gateway_puts(ctx: Context) -> Figure:
    """Through a gateway that has uploaded before."""
    with contextlib.ExitStack() as stack:
        minio = versus.Store(ctx, stack, versus.WRITES, False)
        store, address, keys = stack.enter_context(minio.relayed()), f"127.0.0.1:{free_port()}", minio.folder / "keys"
        keys.write_text(f"AWS_ACCESS_KEY_ID={programs.KEYS[0]}\nAWS_SECRET_ACCESS_KEY={programs.KEYS[1]}\n")
        larder = stack.enter_context(programs.Larder(ctx, store, "--s3", address, "--s3-keys", keys, spec=writes.WRITE_BACK))

        def through_gateway() -> float:
            prefix = f"shared/{next(minio.passes)}"
            rate = put_rate(address, prefix)
            writes.flush(larder)
            workloads.require(gateway.get(f"127.0.0.1:{minio.port}", f"/{programs.BUCKET}/{prefix}/0") == PAGE, "wrong bytes were stored")
            return rate

        through_gateway()
        rates = take_turns(ctx.rounds, {"ours": through_gateway,
                                        "store": lambda: put_rate(store.url.removeprefix("http://"), f"shared/{next(minio.passes)}")})
    return ratios(rates["ours"], rates["store"], "PUTs/s")


def write_directly(path: pathlib.Path) -> None:
    with mmap.mmap(-1, 16 * writes.MIB) as block, open(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_DIRECT), "wb", 0) as f:
        block.write(writes.BLOCK * 16)
        for _ in range(GIB // len(block)):
            f.write(block)
        os.fsync(f.fileno())


def checkpoint_rate(ctx: Context) -> Figure:
    pairs, memory = [], 0
    for _ in range(ctx.rounds):
        with writes.writable_nodes(ctx, 2, mode="Scratch") as c:
            ours = writes.write_file(c.nodes[0].mount / "file", GIB)
            writes.check_file(c.nodes[1].mount / "file", GIB)
            memory = max(memory, *(machine.peak_memory(node.worker_pid()) for node in c.nodes))
        with writes.directory(ctx) as folder, concurrent.futures.ThreadPoolExecutor(2) as pool:
            os.sync()
            began = time.monotonic()
            list(pool.map(write_directly, (folder / "a", folder / "b")))
            pairs.append((ours, time.monotonic() - began))
    return writes.figure(pairs, GIB / 1e6, "MB/s", memory)


def masters_of(larder: programs.Larder) -> list[int]:
    return [pid for pid, name in machine.processes(larder.name).items() if name == "larder-master"]


def master_seconds(ctx: Context, archive: pathlib.Path, patterns: dict[str, list[str]]) -> float:
    """The master's CPU time for each file, from its creation to its upload."""
    spec = f"  write: {json.dumps({'mode': 'WriteBack', 'replicas': 1, **patterns})}\n"
    with writes.directory(ctx) as root, writes.store_at(ctx, root) as store, programs.Larder(ctx, store, spec=spec) as larder:
        masters = masters_of(larder)
        before = machine.cpu_seconds(masters)
        metadata.extract(archive, larder.mount)
        writes.flush(larder)
        return float(machine.cpu_seconds(masters) - before) / FILES


def pattern_cost(ctx: Context) -> Figure:
    """320 patterns of nearly 8 KiB, which are the limits. None has a fixed ending that would rule a path out at once."""
    patterns = {field: [f"**/*-{{aa,bb}}-{i:03}-[0-9]*-part*" for i in range(count)]
                for field, count in (("commitFiles", 128), ("scopes", 16), ("commitDirectories", 16))}
    with writes.directory(ctx) as sources:
        archive = metadata.make_archive(sources)
        pairs = [(master_seconds(ctx, archive, patterns), master_seconds(ctx, archive, {})) for _ in range(ctx.rounds)]
    return Figure([most / none for most, none in pairs], [],
                  *(f"{statistics.median(side) * 1000:.2f} ms" for side in zip(*pairs, strict=True)))


def register(row: Any) -> None:
    for key, title, floor, target in (
            ("create", "creating empty files", 1.3, 2), ("rename", "renaming them", 1.3, 2), ("unlink", "deleting them", 1.3, 2),
            ("sqlite-wal", "SQLite commits, WAL", 4, 6), ("turns-file", "two nodes append to one file in turn", 0.9, 1.5),
            ("turns-directory", "two nodes create in one directory in turn", 0.9, 1.5)):
        row(f"copies-{key}", f"{title}, two copies", "release 0.5.0", floor, target, by_name=True)(functools.partial(of_release, key))
    row("s3-put", "PUTs of 4 KiB from one client, WriteBack", "MinIO 20 ms away", 3, 15, by_name=True)(gateway_puts)
    row("write-copies-direct", "1 GiB and fsync, Scratch, two copies on one disk", "two direct writers", 0.62, 0.75, by_name=True)(
        checkpoint_rate)
    row("write-patterns", "the master's CPU time for a small file, with the most patterns allowed", "no patterns", 2, 1.1, False,
        by_name=True)(pattern_cost)
    many_nodes.register(row)
    rewrites.register(row)
