"""Rows for other hosts: the self-contained archive, a user without root, and a disk with large blocks."""
import contextlib
import functools
import json
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator
from typing import Any

import machine
import programs
import rounds
from first_reads import ratios, take_turns

BYTES = 512 << 20
NOBODY = 65534
Run = Callable[..., bytes]


@contextlib.contextmanager
def instance(ctx: Any, larder: pathlib.Path, uid: int, *options: Any) -> Iterator[Run]:
    """Yields a function that runs a command as that user, in a directory that has the mount at mnt."""
    with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="larder-bench-") as home:
        os.chown(home, uid, uid)
        os.chmod(home, 0o755)
        name = f"bench-{os.urandom(4).hex()}"

        def run(program: Any, *words: Any) -> bytes:
            command = [larder, *words, "--name" if words[0] == "up" else "--instance", name] if program == "larder" else [program, *words]
            done = subprocess.run(command, cwd=home, user=uid, group=uid, env={"HOME": home, "PATH": os.defpath},
                                  capture_output=True, timeout=600, check=False)
            if done.returncode:
                raise RuntimeError(done.stderr.decode())
            return done.stdout

        run("mkdir", "mnt")
        run("larder", "up", *options, "--mount=mnt", "--state=state", "--daemon")
        try:
            ctx.watch.add("larder-node", [pid for pid, comm in machine.processes(f"/{name}/").items() if "larder-node" in comm])
            yield run
        finally:
            ctx.watch.remove("larder-node")
            run("larder", "down")


def compare(ctx: Any, hot: bool, baseline: tuple[Any, ...], ours: tuple[Any, ...]) -> Any:
    """Each side is the arguments of instance(). Every cold pass has a new instance."""
    def rate(run: Run) -> float:
        read = json.loads(run(ctx.build / "bench/larder-reader", "--file", "mnt/file"))
        return float(read["bytes"] / read["seconds"] / 1e6)

    def cold_pass(side: tuple[Any, ...]) -> float:
        with instance(ctx, *side, *source) as run:
            return rate(run)

    def passes_of(side: tuple[Any, ...]) -> Callable[[], float]:
        if not hot:
            return functools.partial(cold_pass, side)
        run = stack.enter_context(instance(ctx, *side, *source))
        run("larder", "load", programs.BUCKET)
        rate(run)
        os.sync()
        return functools.partial(rate, run)

    with contextlib.ExitStack() as stack:
        origin = programs.Origin(ctx, {"file": BYTES})
        stack.callback(origin.stop)
        stack.enter_context(machine.BackedMemory(4 * BYTES))
        source = f"s3://{programs.BUCKET}", f"--endpoint-url={origin.url}", "--no-sign-request"
        rates = take_turns(ctx.rounds, {"ours": passes_of(ours), "baseline": passes_of(baseline)})
    return ratios(rates["ours"], rates["baseline"], "MB/s")


def archive(ctx: Any, hot: bool) -> Any:
    subprocess.run(["make", "-s", "portable", f"B={os.path.relpath(ctx.build)}"], check=True)
    return compare(ctx, hot, (ctx.larder, 0), (ctx.build / "portable/bin/larder", 0))


def without_root(ctx: Any, hot: bool) -> Any:
    if subprocess.run(["test", "-w", "/dev/fuse", "-a", "-x", ctx.larder], user=NOBODY, group=NOBODY, check=False).returncode:
        raise programs.Missing("the user nobody cannot open /dev/fuse, or cannot reach the build")
    return compare(ctx, hot, (ctx.larder, 0, "--without=passthrough"), (ctx.larder, NOBODY))


def large_blocks(ctx: Any) -> Any:
    count = 10_000
    with tempfile.TemporaryDirectory(dir=ctx.work) as work, contextlib.ExitStack() as stack:
        subprocess.run(f"mkdir -m 755 src disk && head -c {count}K /dev/urandom | split -b 1K -a 3 - src/ && chmod -R a+rX . && "
                       "truncate -s 2G image && mkfs.xfs -q -b size=65536 image && mount -o loop image disk",
                       shell=True, cwd=work, check=True)
        stack.callback(subprocess.run, ["umount", f"{work}/disk"], check=True)
        run = stack.enter_context(instance(ctx, ctx.larder, 0, f"{work}/src", f"--disk={work}/disk:1Gi"))
        run("larder", "load", "src")
        run("sync", "--file-system", f"{work}/disk")
        return rounds.Figure([int(run("du", "-sk", f"{work}/disk").split()[0]) / count])


def register(row: Any) -> None:
    for state in "hot", "cold":
        row(f"{state}-archive", f"{state} sequential 512 MiB, from the self-contained archive", "the native build", 0.95, 1)(
            functools.partial(archive, hot=state == "hot"))
        row(f"{state}-no-root", f"{state} sequential 512 MiB, without root", "root with --without=passthrough", 0.8, 1)(
            functools.partial(without_root, hot=state == "hot"))
    row("disk-64k", "disk space for 10,000 files of 1 KiB on XFS with 64 KiB blocks", "their size", 2, 1.3, False)(large_blocks)
