"""A MinIO with small files, for the rows of copies and restores."""

import contextlib
import json
import os
import pathlib
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator

import programs
from context import Context
from gateway import Minio
from programs import BUCKET, KEYS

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
