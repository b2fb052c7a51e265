"""larder cp of stored files on MinIO: the bytes that reach the node, and its speed beside s5cmd."""

import contextlib
import functools
import json
import os
import pathlib
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

import bills
import programs
from context import Context
from gateway import Minio
from programs import BUCKET, KEYS
from rounds import Figure

ENV = {"AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1], "AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true"}
WRITABLE = "  write: {mode: WriteBack, replicas: 1}\n"
SMALL_FILES = 2000


def s5cmd(url: str, *words: str) -> None:
    subprocess.run([programs.s5cmd(), "--log", "error", "--endpoint-url", url, *words], env=ENV, check=True)


@contextlib.contextmanager
def store_with(ctx: Context, count: int, size: int) -> Iterator[Minio]:
    """MinIO with @count objects below from/."""
    ctx.drop_hot()
    with tempfile.TemporaryDirectory(dir=ctx.work) as name, contextlib.ExitStack() as stack:
        folder = pathlib.Path(name)
        (folder / "minio" / BUCKET).mkdir(parents=True)
        (folder / "from").mkdir()
        for i in range(count):
            (folder / f"from/f{i:05}").write_bytes(os.urandom(size))
        minio = Minio("minio", ctx.watch, ctx.work / "minio.log")
        minio.drive = folder / "minio"
        stack.callback(minio.stop)
        minio.start([programs.minio(), "server", "--quiet", "--address", minio.address, minio.drive],
                    {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1], "MINIO_BROWSER": "off", "MINIO_UPDATE": "off",
                     "MINIO_CI_CD": "1", "HOME": name})
        s5cmd(minio.url, "cp", f"{folder}/from/", f"s3://{BUCKET}/from/")
        yield minio


def larder_cp(larder: programs.Larder, to: str, count: int) -> None:
    command = [str(larder.ctx.larder), "cp", "-r", "bench:/from", f"bench:/{to}", "--instance", larder.name, "--output=json"]
    result = json.loads(subprocess.check_output(command, timeout=600))
    if int(result["objects_done"]) != count or int(result["copy"]["existing"]):
        raise RuntimeError(f"larder cp did not copy all files: {result}")


def seconds(action: Callable[[], None]) -> float:
    os.sync()
    began = time.monotonic()
    action()
    return time.monotonic() - began


def node_bytes(ctx: Context) -> Figure:
    """Counts all responses of the store at a relay, so that it does not depend on Larder's own figures."""
    count, size, shares = 8, 32 << 20, []
    with bills.Store(ctx) as store:
        with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
            for i in range(count):
                pathlib.Path(folder, f"f{i}").write_bytes(os.urandom(size))
            s5cmd(store.url, "cp", f"{folder}/", f"s3://{BUCKET}/from/")
        for i in range(ctx.rounds):
            with store.larder(WRITABLE) as larder:
                bill = store.bill(functools.partial(larder_cp, larder, f"to-{i}", count))
            shares.append(bill.received / (count * size))
    return Figure(shares, [f"{count} files: {bill}"])


def small_files(ctx: Context) -> Figure:
    """Each round has a new instance, which knows nothing of the bucket. The two programs take turns at going first."""
    pairs = []
    with store_with(ctx, SMALL_FILES, 4096) as minio:
        for i in range(ctx.rounds):
            with programs.Larder(ctx, minio, spec=WRITABLE) as larder:
                sides = [functools.partial(larder_cp, larder, f"ours-{i}", SMALL_FILES),
                         functools.partial(s5cmd, minio.url, "cp", f"s3://{BUCKET}/from/*", f"s3://{BUCKET}/theirs-{i}/")]
                times = {side: seconds(side) for side in (sides[::-1] if i % 2 else sides)}
            pairs.append([SMALL_FILES / times[side] for side in sides])
    medians = [f"{statistics.median(side):.0f} files/s" for side in zip(*pairs, strict=True)]
    return Figure([ours / theirs for ours, theirs in pairs], [], *medians)


def register(row: Callable[..., Callable[[Callable[[Context], Figure]], object]]) -> None:
    row("cp-bytes", "`larder cp` of 256 MiB of stored files: bytes from the store", "the size of the files", 0.01, 0, False,
        by_name=True)(node_bytes)
    row("cp-small", "`larder cp` of 2,000 stored files of 4 KiB, on MinIO", "s5cmd", 0.5, 1, by_name=True)(small_files)
