"""Cold reads over TLS, beside s5cmd: nginx in front of larder-origin, with the latency and limits of a cloud store."""

import contextlib
import json
import os
import pathlib
import resource
import shutil
import statistics
import subprocess
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

import machine
import programs
from context import GIB, Context
from rounds import Figure

FIRST_BYTE_MS, CONNECTION_RATE = 20, 90_000_000
SMALL_COUNT, SMALL_BYTES, READERS = 4000, 100 << 10, 64
S5CMD_LARGE = ("--concurrency", "16", "--part-size", "16")
SYSTEM_BUNDLE = pathlib.Path("/etc/ssl/certs/ca-certificates.crt")

NGINX = """
daemon off; worker_processes auto; pid nginx.pid;
events { worker_connections 4096; }
http {
    access_log off;
    client_body_temp_path tmp; proxy_temp_path tmp; fastcgi_temp_path tmp; uwsgi_temp_path tmp; scgi_temp_path tmp;
    upstream origin { server ORIGIN; keepalive 64; }
    server {
        listen LISTEN ssl reuseport;
        ssl_protocols TLSv1.3; ssl_certificate server.pem; ssl_certificate_key server.key;
        keepalive_requests 100;
        location / {
            proxy_pass http://origin; proxy_http_version 1.1; proxy_set_header Connection "";
            proxy_buffering off; proxy_buffer_size 128k; proxy_buffers 4 128k;
            proxy_request_buffering off; client_max_body_size 0; client_body_buffer_size 128k;
        }
    }
}
"""


@dataclass
class Store:
    url: str
    certificate: pathlib.Path
    bundle: pathlib.Path  # the system's authorities and the certificate
    size: int
    keys: tuple[str, str] = programs.KEYS
    checksums: set[str] = field(default_factory=set)  # of each pass; all must be equal


@dataclass
class Pass:
    seconds: float
    cpu_seconds: float
    receivers: list[float] = field(default_factory=list)  # CPU seconds of each receiving thread


@contextlib.contextmanager
def tls_store(ctx: Context, objects: dict[str, str], size: int, root: pathlib.Path | None = None) -> Iterator[Store]:
    nginx = shutil.which("nginx") or shutil.which("/usr/sbin/nginx")
    if not nginx:
        raise programs.Missing("nginx is not installed (apt-get install nginx-light)")
    ctx.drop_hot()
    folder = ctx.work / "tls"
    folder.mkdir()
    with contextlib.ExitStack() as stack:
        stack.callback(shutil.rmtree, folder)
        subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", "server.key", "-out",
                        "server.pem", "-subj", "/CN=bench", "-addext", "subjectAltName=IP:127.0.0.1"],
                       cwd=folder, check=True, capture_output=True)
        (folder / "bundle.pem").write_bytes(SYSTEM_BUNDLE.read_bytes() + (folder / "server.pem").read_bytes())
        origin = programs.Origin(ctx, objects, connection_rate=CONNECTION_RATE, first_byte_ms=FIRST_BYTE_MS, root=root)
        stack.callback(origin.stop)
        front = programs.Server("nginx", ctx.watch, ctx.work / "nginx.log")
        stack.callback(front.stop)
        (folder / "nginx.conf").write_text(NGINX.replace("ORIGIN", origin.address).replace("LISTEN", front.address))
        front.start([nginx, "-p", folder, "-e", "stderr", "-c", folder / "nginx.conf"])
        stack.enter_context(machine.BackedMemory(3 * size))
        yield Store(f"https://{front.address}", folder / "server.pem", folder / "bundle.pem", size)


def verify(ctx: Context, store: Store, folder: pathlib.Path) -> None:
    result = ctx.tool("larder-files", "--folder", folder, "--crc")
    store.checksums.add(result["sum"])
    if result["bytes"] != store.size or len(store.checksums) != 1:
        raise RuntimeError(f"wrong bytes in {folder}")


def thread_seconds(pid: int) -> dict[tuple[str, str], float]:
    """CPU seconds by thread id and name."""
    seconds = {}
    for task in pathlib.Path(f"/proc/{pid}/task").iterdir():
        with contextlib.suppress(OSError):
            name, _, rest = (task / "stat").read_text().partition("(")[2].rpartition(")")
            seconds[task.name, name] = sum(map(int, rest.split()[11:13])) / os.sysconf("SC_CLK_TCK")
    return seconds


def trusting(larder: programs.Larder, store: Store) -> programs.Larder:
    """Adds the store's certificate to the Secret of @larder, and returns it."""
    certificate = json.dumps(store.certificate.read_text())
    larder.file.write_text(larder.file.read_text().replace("stringData: {", f"stringData: {{ca.crt: {certificate}, "))
    return larder


def larder_pass(ctx: Context, store: Store, read: Callable[[pathlib.Path], object], cache: str = "") -> Pass:
    larder = programs.Larder(ctx, store)
    if cache:
        (larder.folder / "disk").mkdir()
        larder.options = ("--disk", f"{larder.folder}/disk:{cache}")
    os.sync()
    with trusting(larder, store):
        worker = larder.worker()
        before = thread_seconds(worker)
        seconds = ctx.ours(lambda: read(larder.mount))["seconds"]
        used = {thread: now - before.get(thread, 0) for thread, now in thread_seconds(worker).items()}
        verify(ctx, store, larder.mount)
    return Pass(seconds, sum(used.values()), sorted(s for (_, name), s in used.items() if name == "read-http"))


def s5cmd_pass(ctx: Context, store: Store, pattern: str, *options: str) -> Pass:
    out = ctx.work / "tls/out"
    command = [programs.s5cmd(), "--log", "error", "--endpoint-url", store.url, "--numworkers", str(READERS), "cp",
               *options, f"s3://{programs.BUCKET}/{pattern}", f"{out}/"]
    env = {"AWS_ACCESS_KEY_ID": store.keys[0], "AWS_SECRET_ACCESS_KEY": store.keys[1], "AWS_REGION": "us-east-1",
           "AWS_EC2_METADATA_DISABLED": "true", "SSL_CERT_FILE": str(store.bundle)}

    def copy() -> dict[str, float]:
        start, cpu = time.monotonic(), sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2])
        subprocess.run(command, env=env, check=True)
        return {"seconds": time.monotonic() - start,
                "cpu_seconds": sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]) - cpu}

    os.sync()
    result = Pass(**ctx.theirs(copy))
    verify(ctx, store, out)
    shutil.rmtree(out)
    return result


def figure(pairs: list[tuple[Pass, Pass]], size: int, amount: float, unit: str) -> Figure:
    """Our rate over the other's, of every round. Each pass moves @size bytes, which are @amount in @unit."""
    sides = list(zip(*pairs, strict=True))
    rates = [f"{amount / statistics.median(p.seconds for p in side):.0f} {unit}" for side in sides]
    cpu = [statistics.median(p.cpu_seconds for p in side) * GIB / size for side in sides]
    threads = [sum(thread) for thread in zip(*(p.receivers for p in sides[0]), strict=True)]
    notes = [f"CPU seconds per GiB: {cpu[0]:.2f} in the worker, against {cpu[1]:.2f}",
             "share of each receiving thread: " + ", ".join(f"{s / sum(threads):.0%}" for s in threads)]
    return Figure([other.seconds / ours.seconds for ours, other in pairs], notes, *rates)


def read_large(ctx: Context, store: Store, cache: str = "") -> Pass:
    return larder_pass(ctx, store, lambda mount: ctx.read(mount / "large"), cache)


def bypass(ctx: Context) -> Figure:
    with tls_store(ctx, {"large": str(GIB)}, GIB) as store:
        pairs = [(read_large(ctx, store, "512Mi"), read_large(ctx, store)) for _ in range(ctx.rounds)]
    return figure(pairs, GIB, GIB / 1e6, "MB/s")


def small(ctx: Context) -> Figure:
    def read(mount: pathlib.Path) -> object:
        return ctx.tool("larder-files", "--folder", mount, "--jobs", READERS, "--seed", 1)

    with tls_store(ctx, {"small/f": f"{SMALL_BYTES}x{SMALL_COUNT}"}, SMALL_BYTES * SMALL_COUNT) as store:
        pairs = [(larder_pass(ctx, store, read), s5cmd_pass(ctx, store, "*")) for _ in range(ctx.rounds)]
    return figure(pairs, store.size, SMALL_COUNT, "files/s")
