"""A model in Debian's docker-registry, beside pulling it with ORAS and beside the same files in S3. All are equally far away."""

import contextlib
import functools
import os
import pathlib
import tempfile
import time

import far
import jobs
import machine
import programs
import versus
import writes
from context import GIB, Context
from oci_programs import docker_registry, oras
from rounds import Figure
from turns import Register, take_turns

DELAY_MS = 25


@functools.cache
def measure(ctx: Context) -> dict[str, list[float]]:
    def load(directory: pathlib.Path) -> float:
        seconds, checksum = run("pretrained", directory)
        if checksum != expected:
            raise RuntimeError(f"wrong tensors in {directory}")
        return seconds

    def mounted(source: str) -> float:
        os.sync()
        with programs.Larder(ctx, store, source=source) as larder:
            return load(larder.mount)

    def pulled() -> float:
        os.sync()
        with tempfile.TemporaryDirectory(dir=ctx.work) as name:
            began = time.monotonic()
            oras(pathlib.Path(name), "pull", reference)
            return time.monotonic() - began + load(pathlib.Path(name))

    with contextlib.ExitStack() as stack:
        root = stack.enter_context(writes.directory(ctx))
        bucket, origin = root / programs.BUCKET, programs.Origin(ctx, {}, root=root)
        stack.callback(origin.stop)
        run = stack.enter_context(far.clients(origin))
        run("save", bucket, jobs.LAYERS)
        expected = run("pretrained", bucket)[1]
        address = stack.enter_context(docker_registry(stack.enter_context(writes.directory(ctx))))
        oras(bucket, "push", f"{address}/models/llama:v1", *os.listdir(bucket))
        store, registry = (stack.enter_context(versus.relay(ctx, port, DELAY_MS)) for port in (origin.port, int(address.split(":")[1])))
        reference = f"{registry.url.removeprefix('http://')}/models/llama:v1"
        stack.enter_context(machine.BackedMemory(4 * GIB))
        return take_turns(ctx.rounds, {"registry": functools.partial(mounted, f'oci: {{reference: "{reference}"}}'),
                                       "s3": functools.partial(mounted, ""), "pulled": pulled})


def beside(other: str, ctx: Context) -> Figure:
    return far.speedup(measure(ctx)["registry"], measure(ctx)[other])


def register(row: Register) -> None:
    row("registry-pull", f"`from_pretrained` of 1 GB in a registry {DELAY_MS} ms away", "`oras pull`, then loading the files", 1.2, 2)(
        functools.partial(beside, "pulled"))
    row("registry-s3", "the same, beside S3", "Larder on S3 at that distance", 0.9, 1)(functools.partial(beside, "s3"))
