"""What a store bills for a job through Larder and for the same job without it. A relay in front of MinIO counts."""
import collections
import contextlib
import dataclasses
import functools
import importlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from typing import Any

import programs
from context import Context
from engine_programs import ROOT, python_environment
from engines import CREDENTIALS, ENV
from gateway import Minio
from ports import free_port
from programs import BUCKET, KEYS
from rounds import Figure

# What `larder up s3://BUCKET --s3 ADDRESS` sets, without and with --write.
READING = "  sync: {mode: OnDemand}\n  freshness: {preset: Tables}\n"
THROUGH = "  write: {mode: WriteThrough}\n"
WRITING = THROUGH + "  freshness: {preset: Tables}\n"
EXPIRY_SECONDS = 12  # longer than a default lifetime of names


@dataclasses.dataclass
class Bill:
    log: list[str]
    received: int
    result: Any

    def __str__(self) -> str:
        kinds = collections.Counter("LIST" if "list-type" in line else line.split()[0] for line in self.log)
        return ", ".join(f"{count} {kind}" for kind, count in sorted(kinds.items())) or "no request"


class Store(contextlib.ExitStack):
    keys = KEYS

    def __init__(self, ctx: Context, environment: str = "tables") -> None:
        super().__init__()
        self.ctx, self.environment, self.gateway = ctx, environment, ""
        sys.path.append(str(ROOT / "e2e/support"))
        ctx.drop_hot()
        self.folder = pathlib.Path(self.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
        (self.folder / "minio" / BUCKET).mkdir(parents=True)
        (self.folder / "keys").write_text("".join(f"{key}={value}\n" for key, value in CREDENTIALS.items()))
        minio = Minio("minio", ctx.watch, ctx.work / "minio.log")
        self.callback(minio.stop)
        minio.start([programs.minio(), "server", "--quiet", "--address", minio.address, self.folder / "minio"],
                    {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1], "MINIO_BROWSER": "off", "MINIO_UPDATE": "off",
                     "MINIO_CI_CD": "1", "HOME": str(self.folder)})
        self.relay = self.enter_context(importlib.import_module("relay").Relay(minio.url))
        self.url: str = self.relay.url

    def larder(self, spec: str) -> Any:
        address = f"127.0.0.1:{free_port()}"
        self.gateway = f"http://{address}"
        return programs.Larder(self.ctx, self, "--s3", address, "--s3-keys", self.folder / "keys", spec=spec)

    def settle(self) -> None:
        """Waits for requests in the background, which are billed too."""
        seen = -1
        while seen != self.relay.requests:
            seen = self.relay.requests
            time.sleep(1)

    def bill(self, action: Callable[[], Any]) -> Bill:
        self.settle()
        requests, received = self.relay.requests, self.relay.response_bytes
        result = action()
        self.settle()
        if os.environ.get("LARDER_BENCH_REQUESTS"):
            print("", *self.relay.log[requests:], sep="\n", file=sys.stderr)
        return Bill(self.relay.log[requests:], self.relay.response_bytes - received, result)

    def run(self, name: str, endpoint: str, *arguments: str) -> Any:
        python = python_environment(self.ctx.build, self.environment) / "bin/python"
        env = {**ENV, "HOME": str(self.folder), "BUCKET": BUCKET, "AWS_ENDPOINT_URL": endpoint, "AWS_REGION": "us-east-1"}
        done = subprocess.run([python, ROOT / "bench/bill_jobs.py", name, endpoint, *arguments], cwd=self.folder, env=env,
                              capture_output=True, text=True, check=False)
        if done.returncode:
            raise RuntimeError(f"{name} failed: {done.stderr[-1000:]}")
        return json.loads(done.stdout.splitlines()[-1])

    def job(self, name: str, endpoint: str, *arguments: str) -> Bill:
        return self.bill(lambda: self.run(name, endpoint, *arguments))


def requests_of(ours: Bill, direct: Bill) -> Figure:
    if ours.result != direct.result:
        raise RuntimeError("the job's result through Larder differs")
    return Figure([len(ours.log) / len(direct.log)], (), str(ours), str(direct))


def bytes_of(ours: int, direct: int) -> Figure:
    """Checkpoints contain their paths, so they differ by some bytes."""
    return Figure([round(ours / direct, 3)], (), *(f"{count / 2 ** 20:.4g} MiB" for count in (ours, direct)))


@functools.cache
def parquet(ctx: Context) -> dict[str, Figure]:
    figures = {}
    with Store(ctx) as store:
        store.run("write_parquet", store.url)
        direct = store.job("query_parquet", store.url)
        for spec, cold, warm in (READING, "cold", "warm"), (WRITING, "cold-writable", "writable"):
            with store.larder(spec):
                figures[cold] = requests_of(store.job("query_parquet", store.gateway), direct)
                time.sleep(EXPIRY_SECONDS)
                figures[warm] = requests_of(store.job("query_parquet", store.gateway), direct)
    figures["cold"].notes.append(f"writable: {figures['cold-writable'].value:.3g}")
    return figures


@functools.cache
def iceberg(ctx: Context) -> dict[str, Figure]:
    with Store(ctx) as store:
        store.run("write_iceberg", store.url)
        direct = store.job("scan_iceberg", store.url)
        with store.larder(WRITING):
            ours = store.job("scan_iceberg", store.gateway)
    return {"requests": requests_of(ours, direct), "bytes": bytes_of(ours.received, direct.received)}


def pay_for_probes(mount: pathlib.Path) -> None:
    (mount / "first.tmp").write_text("{}")
    (mount / "first.tmp").rename(mount / "first")


@functools.cache
def lightning(ctx: Context) -> dict[str, Figure]:
    with Store(ctx, "lightning") as store:
        store.run("keep_versions", store.url)
        direct = store.job("train", store.url, f"s3://{BUCKET}/direct")
        with store.larder(THROUGH) as larder:
            pay_for_probes(larder.mount)
            ours = store.job("train", store.url, f"{larder.mount}/larder")
        return {"requests": requests_of(ours, direct),
                "bytes": bytes_of(*(store.run("versioned_bytes", store.url, prefix) for prefix in ("larder/", "direct/")))}


def count_of(bill: Bill) -> Figure:
    return Figure([len(bill.log)], (), str(bill))


@functools.cache
def small(ctx: Context) -> dict[str, Figure]:
    """Listings do not expire here: by default one is repeated every 10 s, whatever the number of calls."""
    figures = {}
    with Store(ctx) as store, store.larder(THROUGH + "  freshness: {listings: 1h}\n") as larder:
        pay_for_probes(larder.mount)
        old, new = larder.mount / "first", larder.mount / "renamed"
        figures["rename"] = count_of(store.bill(lambda: old.rename(new)))
        figures["chmod"] = count_of(store.bill(lambda: (new.chmod(0o750), larder.larder("flush", "bench", "--instance", larder.name))))
        figures["link"] = count_of(store.bill(lambda: os.link(new, larder.mount / "link")))
    return figures


def exclusive(ctx: Context) -> Figure:
    with Store(ctx) as store:
        store.run("write_parquet", store.url)
        with store.larder("  write: {exclusive: true}\n") as larder:
            def epoch() -> int:
                return sum(len(path.read_bytes()) for path in larder.mount.rglob("*.parquet"))
            if not epoch():
                raise RuntimeError("the mount is empty")
            time.sleep(EXPIRY_SECONDS)
            return count_of(store.bill(epoch))


def pyarrow_up(ctx: Context) -> Figure:
    with Store(ctx) as store:
        store.run("write_small_files", store.url)
        bill = store.bill(lambda: store.enter_context(store.larder("")))
        if len(os.listdir(bill.result.mount / "labels")) != 1000:
            raise RuntimeError("the mount lacks files")
        return count_of(bill)


def on_stand_in(job: str, ctx: Context) -> Figure:
    """The stand-ins need the packages of the tests."""
    subprocess.run(["sh", ROOT / "mk/venv.sh", ctx.build], check=True)
    command = [ctx.build / "venv/bin/python", ROOT / "e2e/support/store_bills.py", *job.split()]
    output = subprocess.check_output(command, env={**os.environ, "LARDER_BUILD": str(ctx.build), "no_proxy": "*"}, text=True)
    return Figure([float(output.splitlines()[-1])], ())


def pick(figures: Callable[[Context], dict[str, Figure]], name: str, ctx: Context) -> Figure:
    return figures(ctx)[name]


def register(row: Any) -> None:
    for figures, name, what, floor, target in (
            (parquet, "cold", "store requests of DuckDB on plain Parquet files through the gateway, cold", 1.3, 1),
            (parquet, "warm", "the same, warm", 0.5, 0.1),
            (parquet, "writable", "the same, warm and writable", 0.5, 0.1),
            (iceberg, "requests", "store requests of a cold Iceberg scan through a writable gateway", 1.3, 1),
            (iceberg, "bytes", "bytes that it fetches", 2, 1),
            (lightning, "requests", "store requests of six Lightning checkpoints in WriteThrough", 1.5, 1),
            (lightning, "bytes", "bytes that they leave in a versioned bucket", 1, 1)):
        row(f"bill-{figures.__name__}-{name}", what, "direct access", floor, target, False, "x", by_name=True)(
            functools.partial(pick, figures, name))
    for name, floor, target in ("rename", 4, 2), ("chmod", 3, 1), ("link", 3, 1):
        row(f"bill-{name}", f"store requests for a {name} of a small stored file", "", floor, target, False, "requests", by_name=True)(
            functools.partial(pick, small, name))
    row("bill-exclusive", "store requests for a warm epoch on an exclusive Dataset", "", 0, 0, False, "requests", by_name=True)(exclusive)
    row("bill-pyarrow-up", "store requests for `up` on 1,000 small files from pyarrow", "", 10, 2, False, "requests",
        by_name=True)(pyarrow_up)
    for name, job, what, floor, target, unit in (
            ("ls-gcs", "long_listing gcs", "store requests for `ls -l` of 300 files, writable, on GCS", 15, 3, "requests"),
            ("ls-azure", "long_listing azure", "store requests for `ls -l` of 300 files, writable, on Azure", 15, 3, "requests"),
            ("own-events", "own_events", "listings that 15 of its own uploads cause, with change events", 2, 0, "requests"),
            ("soft-delete", "soft_deleted", "copies that `mv`, `chmod` and `touch` leave soft-deleted on GCS", 0, 0, "copies")):
        row(f"bill-{name}", what, "", floor, target, False, unit, by_name=True)(functools.partial(on_stand_in, job))
