"""Restores and earlier states: their speed beside s5cmd, rclone and the release before, and how they grow with the number of files."""

import concurrent.futures
import datetime
import functools
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable

import backups
import copies
import machine
import programs
import writes
from context import Context
from copies import SMALL_FILES
from programs import BUCKET, KEYS
from rounds import Figure

KEY_COUNT, VERSIONS = 100_000, 3


def with_snapshots(url: str) -> str:
    return copies.WRITABLE + (f'  snapshots:\n    - {{method: Copy, maxBytes: 1Ti, destination: {{s3: {{bucket: backups, '
                              f'endpoint: "{url}", '
                              "region: us-east-1}, secretRef: {name: bench}}}\n")


def run(larder: programs.Larder, *words: str) -> None:
    subprocess.run(backups.snapshot_command(larder, *words), stdout=subprocess.DEVNULL, check=True)


def speeds(count: int, pairs: list[list[float]], unit: str, notes: list[str]) -> Figure:
    """@pairs has our seconds and theirs."""
    medians = [f"{count / statistics.median(side):.0f} {unit}" for side in zip(*pairs, strict=True)]
    return Figure([theirs / ours for ours, theirs in pairs], notes, *medians)


def in_turns(round_number: int, *sides: Callable[[], float]) -> list[float]:
    """Returns the results in the order of @sides, which take turns at going first."""
    results = {side: side() for side in (sides[::-1] if round_number % 2 else sides)}
    return [results[side] for side in sides]


def restore_small(ctx: Context) -> Figure:
    with copies.store_with(ctx, SMALL_FILES, 4096) as minio:
        copies.s5cmd(minio.url, "mb", "s3://backups")
        with programs.Larder(ctx, minio, spec=with_snapshots(minio.url)) as larder:
            run(larder, "create", "bench:/from", "first")

            def ours(i: int) -> None:
                run(larder, "restore", "bench", "first", f"bench:/ours-{i}")
                larder.larder("flush", "bench", "--instance", larder.name)

            def theirs(i: int) -> None:
                copies.s5cmd(minio.url, "cp", f"s3://{BUCKET}/from/*", f"s3://{BUCKET}/theirs-{i}/")

            pairs = [in_turns(i, *(functools.partial(copies.seconds, functools.partial(side, i)) for side in (ours, theirs)))
                     for i in range(ctx.rounds)]
            return speeds(SMALL_FILES, pairs, "files/s", [f"peak memory of the worker: {machine.peak_memory(larder.worker())} MiB"])


def against_release(ctx: Context, action: Callable[[programs.Larder, str], None]) -> Figure:
    """Each pass has a new instance, and gives @action a new name."""
    with copies.store_with(ctx, SMALL_FILES, 4096) as minio, writes.released_context(ctx) as released:
        copies.s5cmd(minio.url, "mb", "s3://backups")

        def one_pass(side: Context, name: str) -> float:
            with programs.Larder(side, minio, spec=with_snapshots(minio.url)) as larder:
                return copies.seconds(functools.partial(action, larder, name))

        pairs = [in_turns(i, functools.partial(one_pass, ctx, f"ours-{i}"), functools.partial(one_pass, released, f"release-{i}"))
                 for i in range(ctx.rounds)]
    return speeds(SMALL_FILES, pairs, "files/s", [])


def cp_small(ctx: Context) -> Figure:
    return against_release(ctx, lambda larder, name: copies.larder_cp(larder, name, SMALL_FILES))


def snapshot_small(ctx: Context) -> Figure:
    return against_release(ctx, lambda larder, name: run(larder, "create", "bench:/from", name))


def rclone(url: str, *words: str) -> bytes:
    """The word "BUCKET" stands for that."""
    remote = f":s3,provider=Minio,endpoint='{url}',region=us-east-1,access_key_id={KEYS[0]},secret_access_key={KEYS[1]}:{BUCKET}"
    return subprocess.check_output([programs.rclone(), *(remote if word == "BUCKET" else word for word in words)],
                                   env={"PATH": os.environ["PATH"], "RCLONE_CONFIG": "/dev/null", "no_proxy": "*"})


def fill_versions(url: str, bucket: pathlib.Path, sample: pathlib.Path) -> str:
    """Returns a time before the last version of each key. Uploading all would take a quarter of an hour, so MinIO stores one key, and
    the others are copies of its file in @bucket."""
    sample.write_bytes(b"1")
    for _ in range(VERSIONS):
        time.sleep(1)
        then = datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%SZ")
        copies.s5cmd(url, "cp", str(sample), f"s3://{BUCKET}/keys/0/0")
    versions = (bucket / "keys/0/0/xl.meta").read_bytes()
    for i in range(1, KEY_COUNT - 1):
        (bucket / f"keys/{i // 1000}/{i}").mkdir(parents=True)
        (bucket / f"keys/{i // 1000}/{i}/xl.meta").write_bytes(versions)
    os.sync()
    return then


def listing_at(ctx: Context) -> Figure:
    """The time lies before the last version of each key. Ours counts from the start of `larder up` until it is ready."""
    with copies.store_with(ctx, 1, 1) as minio, tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        rclone(minio.url, "backend", "versioning", "BUCKET", "Enabled")
        then = fill_versions(minio.url, minio.drive / BUCKET, pathlib.Path(folder, "sample"))

        def ours() -> float:
            began = time.monotonic()
            with programs.Larder(ctx, minio, spec=f'      at: "{then}"\n') as larder:
                seconds = time.monotonic() - began
                if sum(len(files) for _, _, files in os.walk(larder.mount)) != KEY_COUNT:
                    raise RuntimeError("the mount does not have all keys")
            return seconds

        def theirs() -> float:
            began = time.monotonic()
            if rclone(minio.url, "lsf", "-R", "--fast-list", "--files-only", "--s3-version-at", then, "BUCKET").count(b"\n") != KEY_COUNT:
                raise RuntimeError("rclone did not list all keys")
            return time.monotonic() - began

        return speeds(KEY_COUNT, [in_turns(i, ours, theirs) for i in range(ctx.rounds)], "keys/s", [])


def multiply(snapshot: pathlib.Path, times: int) -> None:
    """Gives a snapshot of the directory "0" so many such directories. Their objects are hard links, which have the same ETags."""
    header, top, *entries = map(json.loads, (snapshot / "index.jsonl").read_text().splitlines())
    files = snapshot / header["attempt"] / "files"
    header |= {name: header[name] * times for name in ("files", "bytes", "copiedBytes")} | {"entries": 1 + len(entries) * times}
    with open(snapshot / "index.jsonl", "w") as index:
        print(json.dumps(header), json.dumps(top), sep="\n", file=index)
        for i in range(times):
            if i:
                shutil.copytree(files / "0", files / str(i), copy_function=os.link)
            for entry in entries:
                path = f"{i}{entry['path'][1:]}"
                key = {"key": f"{header['attempt']}/files/{path}"} if "key" in entry else {}
                print(json.dumps(entry | {"path": path} | key), file=index)


def cost_of_files(ctx: Context, count: int) -> tuple[float, float]:
    """Returns the seconds of a restore of so many small files into Scratch, and the worker's peak anonymous MiB meanwhile."""
    with writes.directory(ctx) as root, concurrent.futures.ThreadPoolExecutor(1) as pool:
        (root / "backups").mkdir()
        store = programs.Origin(ctx, {}, root=root)
        try:
            with backups.with_scratch(ctx, store, "backups") as larder:
                backups.write_small(larder.mount / "scratch/small", 1000)
                backups.take(larder, "small", 1000)
            multiply(root / "backups/small", count // 1000)
            with backups.with_scratch(ctx, store, "backups") as larder:
                worker, peak = larder.worker(), 0.0
                job = pool.submit(copies.seconds, functools.partial(run, larder, "restore", "scratch", "small"))
                while concurrent.futures.wait([job], 0.1).not_done:
                    peak = max(peak, backups.anonymous_mib(worker))
                seconds = job.result()
                if sum(len(files) for _, _, files in os.walk(larder.mount / "scratch")) != count:
                    raise RuntimeError("the restore did not bring back all files")
                return seconds, peak
        finally:
            store.stop()


def register(row: Callable[..., Callable[[Callable[[Context], Figure]], object]]) -> None:
    row("restore-small", "a restore of 2,000 files of 4 KiB into WriteBack, until stored, on MinIO", "s5cmd copying them inside the store",
        0.5, 1)(restore_small)
    row("cp-release", "`larder cp` of 2,000 stored files of 4 KiB", "release 0.6.0", 0.9, 1.5)(cp_small)
    row("snapshot-release", "a snapshot of 2,000 stored files of 4 KiB", "release 0.6.0", 0.9, 1.5)(snapshot_small)
    row("listing-at", "the first listing at a time, of 100,000 keys with three versions each, on MinIO", "rclone's `--s3-version-at`",
        1, 4)(listing_at)
    row("restore-files", "time or memory for each file of a restore of 200,000", "one of 20,000", 1.5, 1, False)(
        lambda ctx: backups.many_files(ctx, cost_of_files))
