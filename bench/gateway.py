"""The S3 gateway, warm, beside MinIO on the same disk. wrk sends requests that were signed beforehand."""
import contextlib
import datetime
import http.client
import json
import os
import pathlib
import shutil
import statistics
import subprocess
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

import programs
import s3
from context import Context
from ports import free_port
from programs import BUCKET, KEYS
from rounds import Figure

SECONDS = 3
WRK = """local requests, n = {REQUESTS}, 0
function request() n = n % #requests + 1; return requests[n] end
function done(s, latency)
  local e = s.errors
  print(s.requests * 1e6 / s.duration, s.bytes * 1e6 / s.duration, latency:percentile(99) / 1e3,
        e.status + e.read + e.write + e.connect)
end
"""


@dataclass
class Servers:
    folder: pathlib.Path  # the objects are also files in its subfolder BUCKET
    keys: list[str]
    minio: str
    gateway: str
    larder: programs.Larder


@dataclass
class Rates:
    requests: float
    bytes: float
    p99_ms: float


def signed(address: str, path: str, query: str = "") -> dict[str, str]:
    return dict(s3.signed_headers("GET", address, path, KEYS, datetime.datetime.now(datetime.UTC), query))


def get(address: str, path: str, query: str = "") -> bytes:
    with contextlib.closing(http.client.HTTPConnection(address, timeout=120)) as connection:
        connection.request("GET", f"{path}?{query}" if query else path, headers=signed(address, path, query))
        response = connection.getresponse()
        if response.status != 200:
            raise RuntimeError(f"GET {address}{path}: status {response.status}")
        return response.read()


class Minio(programs.Server):
    keys = KEYS
    drive: pathlib.Path  # set by who needs its files


@contextlib.contextmanager
def serving(ctx: Context, count: int, size: int) -> Iterator[Servers]:
    """MinIO with @count objects, and a gateway that has cached them."""
    ctx.drop_hot()
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir=ctx.work)))
        keys = [f"d{i // 1000:03}/f{i:06}" for i in range(count)]
        for key in keys:
            (folder / BUCKET / key).parent.mkdir(parents=True, exist_ok=True)
            (folder / BUCKET / key).write_bytes(os.urandom(size))
        minio = Minio("minio", ctx.watch, ctx.work / "minio.log")
        stack.callback(minio.stop)
        minio.start([programs.minio(), "server", "--quiet", "--address", minio.address, folder / "minio"],
                    {"MINIO_ROOT_USER": KEYS[0], "MINIO_ROOT_PASSWORD": KEYS[1], "MINIO_BROWSER": "off",
                     "MINIO_UPDATE": "off", "HOME": str(folder)})
        env = {"AWS_ACCESS_KEY_ID": KEYS[0], "AWS_SECRET_ACCESS_KEY": KEYS[1]}
        for words in ("mb", f"s3://{BUCKET}"), ("cp", f"{folder}/{BUCKET}/", f"s3://{BUCKET}/"):
            subprocess.run([programs.s5cmd(), "--log", "error", "--numworkers", "32", "--endpoint-url", minio.url, *words],
                           env={**env, "AWS_REGION": s3.REGION, "AWS_EC2_METADATA_DISABLED": "true"}, check=True)
        (folder / "keys").write_text("".join(f"{name}={value}\n" for name, value in env.items()))
        address = f"127.0.0.1:{free_port()}"
        larder = stack.enter_context(programs.Larder(ctx, minio, "--s3", address, "--s3-keys", folder / "keys"))
        for key in keys if size else ():
            if get(address, f"/{BUCKET}/{key}") != (folder / BUCKET / key).read_bytes():
                raise RuntimeError(f"wrong bytes in {key}")
        os.sync()
        yield Servers(folder, keys, minio.address, address, larder)


def wrk(s: Servers, address: str, connections: int) -> Rates:
    if not shutil.which("wrk"):
        raise programs.Missing("wrk is not installed (apt-get install wrk)")
    requests = []
    for key in s.keys:
        headers = "".join(f"{name}: {value}\r\n" for name, value in signed(address, f"/{BUCKET}/{key}").items())
        requests.append(json.dumps(f"GET /{BUCKET}/{key} HTTP/1.1\r\n{headers}\r\n"))
    (s.folder / "wrk.lua").write_text(WRK.replace("REQUESTS", ",".join(requests)))
    output = subprocess.check_output(["wrk", "-t1", f"-c{connections}", f"-d{SECONDS}", "--timeout", "30", "-s",
                                      s.folder / "wrk.lua", f"http://{address}"], text=True)
    *rates, errors = map(float, output.splitlines()[-1].split())
    if errors:
        raise RuntimeError(f"{errors:.0f} requests to {address} failed")
    return Rates(*rates)


def ratio(pairs: Sequence[tuple[float, float]], unit: str, scale: float, *notes: str) -> Figure:
    medians = (f"{statistics.median(side) / scale:.3g} {unit}" for side in zip(*pairs, strict=True))
    return Figure([ours / other for ours, other in pairs], notes, *medians)


def small(ctx: Context, size: int) -> Figure:
    with serving(ctx, 1000, size) as s:
        pairs = [(wrk(s, s.gateway, 64), wrk(s, s.minio, 64)) for _ in range(ctx.rounds)]
    p99 = [statistics.median(r.p99_ms for r in side) for side in zip(*pairs, strict=True)]
    return ratio([(ours.requests, other.requests) for ours, other in pairs], "k requests/s", 1e3,
                 f"p99: {p99[0]:.1f} ms, against {p99[1]:.1f} ms")
