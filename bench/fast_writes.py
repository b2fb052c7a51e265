"""Writes that no other tool's row covers: two copies and shared files beside the last release, and gateway PUTs."""
import contextlib
import datetime
import functools
import http.client
import os
from typing import Any

import gateway
import programs
import s3
import versus
import workloads
import writes
from context import Context
from turns import ratios, take_turns
from ports import free_port
from rounds import Figure
from workloads import PAGE, Results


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


def register(row: Any) -> None:
    for key, title in (("create", "creating empty files"), ("rename", "renaming them"), ("unlink", "deleting them"),
                       ("sqlite-wal", "SQLite commits, WAL"), ("turns-file", "two nodes append to one file in turn"),
                       ("turns-directory", "two nodes create in one directory in turn")):
        row(f"copies-{key}", f"{title}, two copies", "release 0.6.0", 0.9, 1)(functools.partial(of_release, key))
    row("s3-put", "PUTs of 4 KiB from one client, WriteBack", "MinIO 20 ms away", 3, 15)(gateway_puts)
