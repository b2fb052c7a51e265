"""Writes through a mount. Each pass ends with fsync and close; what reached the store is checked outside the timed part."""
import contextlib
import copy
import importlib
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from typing import Any

import programs
from context import Context

MIB = 1 << 20
BLOCK = os.urandom(MIB)
RELEASE = "30e76112"
WRITE_BACK = "  write: {mode: WriteBack, replicas: 1}\n"


@contextlib.contextmanager
def directory(ctx: Context) -> Iterator[pathlib.Path]:
    with tempfile.TemporaryDirectory(dir=ctx.work) as name:
        os.chmod(name, 0o755)
        pathlib.Path(name, programs.BUCKET).mkdir()
        yield pathlib.Path(name)


def two_nodes(ctx: Context, *store_options: str) -> contextlib.AbstractContextManager[Any]:
    return writable_nodes(ctx, 2, *store_options)


@contextlib.contextmanager
def writable_nodes(ctx: Context, count: int, *store_options: str, replicas: int = 2, extra: str = "",
                   mode: str = "WriteBack", tier: str = "8Gi", disks: bool = False) -> Iterator[Any]:
    """The cluster of the end-to-end tests, by default with two copies."""
    os.environ["LARDER_BUILD"] = str(ctx.build)
    sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e/support"))
    with directory(ctx) as folder, contextlib.ExitStack() as stack:
        yield importlib.import_module("writable").Cluster(folder, stack, count, replicas=replicas, extra=extra, tier=tier, disks=disks,
                                                          store_options=store_options, quiet=True, mode=mode)


def write_file(path: pathlib.Path, size: int) -> float:
    os.sync()
    began = time.monotonic()
    with open(path, "wb", buffering=0) as f:
        for _ in range(size // MIB):
            f.write(BLOCK)
        os.fsync(f.fileno())
    return time.monotonic() - began


def check_file(path: pathlib.Path, size: int) -> None:
    with open(path, "rb") as f:
        if any(f.read(MIB) != BLOCK for _ in range(size // MIB)) or f.read(1):
            raise RuntimeError(f"wrong bytes in {path}")
    path.unlink()


def flush(larder: programs.Larder) -> None:
    larder.larder("flush", "bench", "--instance", larder.name)


# ---- compared with the last release ----


@contextlib.contextmanager
def released_context(ctx: Context) -> Iterator[Context]:
    """A copy of @ctx that runs the programs of the release."""
    script = pathlib.Path(__file__).resolve().parents[1] / "mk/released.sh"
    built = pathlib.Path(subprocess.check_output(["sh", script, RELEASE], text=True).strip(), "build")
    with directory(ctx) as root:
        folder = root / "release"
        released = copy.copy(ctx)
        released.build, released.larder = folder, folder / "bin/larder"
        for part in ("bin", "libexec"):  # the daemons cannot start from a private home directory
            shutil.copytree(built / part, folder / part)
        (folder / "bench").symlink_to(ctx.build.resolve() / "bench")
        yield released
