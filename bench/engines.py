"""DuckDB, Trino and PyTorch on a warm cache, compared with local files and with a store that is 20 ms away."""
import contextlib
import json
import os
import pathlib
import statistics
import subprocess
import tempfile
from typing import Any

import programs
from context import Context
from engine_programs import ROOT, SqlServer, python_environment
from gateway import start_nginx
from ports import free_port
from programs import BUCKET, KEYS
from rounds import Figure

CREDENTIALS = {"AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1]}
ENV = {**CREDENTIALS, "AWS_EC2_METADATA_DISABLED": "true", "OMP_NUM_THREADS": "1", "PATH": os.defpath}


class Job:
    """A workload of engine_jobs.py, with its data in local files, in the store and behind Larder."""

    def __init__(self, ctx: Context, stack: contextlib.ExitStack, name: str, environment: str, spec: str = "") -> None:
        ctx.drop_hot()
        self.rounds = ctx.rounds
        self.folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
        self.local = self.folder / BUCKET
        (self.local / "data").mkdir(parents=True)
        self.process = stack.enter_context(subprocess.Popen(
            [python_environment(ctx.build, environment) / "bin/python", ROOT / "bench/engine_jobs.py", name, self.local / "data"],
            stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, env={**ENV, "HOME": str(self.folder)}))
        self._reply()
        self.store = programs.Origin(ctx, {}, first_byte_ms=20, root=self.folder)
        stack.callback(self.store.stop)
        (self.folder / "keys").write_text("".join(f"{key}={value}\n" for key, value in CREDENTIALS.items()))
        address = f"127.0.0.1:{free_port()}"
        self.gateway = f"http://{address}"
        larder = programs.Larder(ctx, self.store, "--s3", address, "--s3-keys", self.folder / "keys", spec=spec)
        self.mount = stack.enter_context(larder).mount

    def _reply(self) -> Any:
        assert self.process.stdout
        line = self.process.stdout.readline()
        if not line:
            raise RuntimeError(f"the engine exited with status {self.process.wait()}")
        return json.loads(line)

    def _run(self, location: object) -> Any:
        print(location, file=self.process.stdin, flush=True)
        return self._reply()

    def seconds(self, *locations: object, warm_up: int = 2) -> list[list[float]]:
        """The time of each round, for each location. The locations take turns, and must give the same result."""
        runs = [[self._run(location) for location in locations] for _ in range(warm_up + self.rounds)]
        if any(run["result"] != runs[0][0]["result"] for turn in runs for run in turn):
            results = [{str(run["result"])[:80] for run in side} for side in zip(*runs, strict=True)]
            raise RuntimeError(f"the results of {locations} differ: {results}")
        return [[run["seconds"] for run in side] for side in zip(*runs[warm_up:], strict=True)]


def speedup(ours: list[float], other: list[float], *notes: str) -> Figure:
    return Figure([b / a for a, b in zip(ours, other, strict=True)], notes,
                  *(f"{statistics.median(side):.3g} s" for side in (ours, other)))


def duckdb(ctx: Context) -> Figure:
    with contextlib.ExitStack() as stack:
        job = Job(ctx, stack, "duckdb", "engines")
        # The limit for any server: sendfile without authentication, and listings replayed from nginx's cache.
        server = start_nginx(ctx, stack, job.folder,
                             f"etag off; tcp_nopush on; keepalive_requests 1000000; location = /{BUCKET}/ {{ proxy_pass {job.gateway}; "
                             "proxy_set_header Host $http_host; proxy_cache cache; proxy_cache_valid 1h; }")
        local, mount, gateway, best, store = job.seconds(job.local, job.mount,
                                                         *(f"{url}/{BUCKET}" for url in (job.gateway, server.url, job.store.url)))
    return speedup(gateway, local, f"{speedup(gateway, store).value:.3g} times as fast as the store 20 ms away",
                   f"through the mount: {speedup(mount, local).value:.3g} of local files",
                   f"nginx serving the same files: {speedup(best, local).value:.3g} of local files",
                   f"the gateway: {speedup(gateway, best).value:.3g} of nginx")


def trino(ctx: Context) -> Figure:
    server = SqlServer("trino")
    with contextlib.ExitStack() as stack:
        job = Job(ctx, stack, "trino", "engines")
        address = stack.enter_context(server.running(job.folder / "trino", ENV, larder=job.gateway, store=job.store.url))
        gateway, store = job.seconds(f"{address}/larder/{BUCKET}", f"{address}/store/{BUCKET}", warm_up=8)  # for the JIT compiler
    return speedup(gateway, store)


def delta(ctx: Context) -> Figure:
    with contextlib.ExitStack() as stack:
        job = Job(ctx, stack, "delta", "tables", "  sync: {mode: OnDemand}\n  freshness: {preset: Tables}\n")
        gateway, store = job.seconds(*(f"{url}/{BUCKET}" for url in (job.gateway, job.store.url)))
    return speedup(gateway, store)


def dataloader(ctx: Context) -> Figure:
    with contextlib.ExitStack() as stack:
        job = Job(ctx, stack, "dataloader", "training")
        mount, local = job.seconds(job.mount, job.local)
    return speedup(mount, local)
