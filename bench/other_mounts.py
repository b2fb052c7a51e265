"""The other tools of the benchmark page, tuned by their own documentation. All but rclone are used only if they are on the PATH."""
import contextlib
import os
import pathlib
import shutil
import socket
import subprocess
from collections.abc import Iterator, Sequence
from typing import Any

import programs
from context import Context
from ports import free_port

JUICEFS_BUCKET = "juicefs"
WITH_KEYS = ["env", f"AWS_ACCESS_KEY_ID={programs.KEYS[0]}", f"AWS_SECRET_ACCESS_KEY={programs.KEYS[1]}", "AWS_REGION=us-east-1",
             "AWS_EC2_METADATA_DISABLED=true"]


def words(options: list[str]) -> list[str]:
    return " ".join(options).split()


class Tool(programs.Peer):
    needs: Sequence[str] = ()  # on the PATH
    is_plain = True  # the bucket has the files as objects
    waits_for_store = False  # each close or deletion does

    def drain(self) -> None:
        """Hurries the uploads. Unless the tool is plain, it also waits for them."""


class GeeseFS(Tool):
    name, needs = "GeeseFS", ["geesefs"]
    options = ["--no-detect", "--list-type 2", "--no-checksum", "--memory-limit 4000", "--max-flushers 32", "--max-parallel-parts 32",
               "--part-sizes 25", "--stat-cache-ttl 1h"]

    def command(self) -> list[Any]:
        return [*WITH_KEYS, "geesefs", "-f", "--endpoint", self.store.url, "--region", "us-east-1", "--cache", self.cache,
                *words(self.options), programs.BUCKET, self.mount]

    def drain(self) -> None:
        fd = os.open(self.mount, os.O_RDONLY)
        try:
            os.fsync(fd)
        finally:
            os.close(fd)


class Rclone(programs.Rclone, Tool):
    waits_for_store = True
    options = [*(option for option in programs.Rclone.options if option != "--read-only"),
               "--s3-no-check-bucket", "--vfs-write-back 1ms", "--transfers 16"]


class Mountpoint(Tool):
    name, needs, waits_for_store = "Mountpoint", ["mount-s3"], True
    options = ["--maximum-throughput-gbps 25", "--max-threads 64", "--metadata-ttl indefinite", "--allow-delete", "--allow-overwrite"]

    def command(self) -> list[Any]:
        return [*WITH_KEYS, "mount-s3", "-f", programs.BUCKET, self.mount, "--endpoint-url", self.store.url, "--region", "us-east-1",
                "--force-path-style", "--cache", self.cache, *words(self.options)]


class JuiceFS(Tool):
    """Its store also has `metadata`, the URL of a formatted volume."""

    name, needs = "JuiceFS", ["juicefs", "redis-server"]
    is_plain, waits_for_store = False, True
    redis_syncs = "always"
    options = ["--no-usage-report", "--no-syslog", "--backup-meta 0", "--metrics 127.0.0.1:0", "--free-space-ratio 0.01",
               "--buffer-size 1024", "--max-uploads 50", "--max-fuse-io 1M"]

    def command(self) -> list[Any]:
        return ["juicefs", "--no-agent", "mount", "--bucket", f"{self.store.url}/{JUICEFS_BUCKET}", "--cache-dir", self.cache,
                *words(self.options), self.store.metadata, self.mount]


class WriteBackJuiceFS(JuiceFS):
    waits_for_store = False
    options = [*JuiceFS.options, "--writeback"]

    def has_uploaded(self) -> bool:
        return not any(names for top in self.cache.glob("*/rawstaging") for _, _, names in os.walk(top))

    def drain(self) -> None:
        programs.wait_until("the uploads of JuiceFS", self.has_uploaded, 300)


class FastJuiceFS(WriteBackJuiceFS):
    name, redis_syncs = "JuiceFS-fast", "everysec"
    options = [*WriteBackJuiceFS.options, "--readdir-cache",
               *(f"--{kind}-cache 1h" for kind in ("attr", "entry", "dir-entry", "negative-entry", "open"))]


PEERS: dict[str, Any] = {peer.name: peer for peer in (JuiceFS, FastJuiceFS, GeeseFS, Rclone, Mountpoint)}


def is_installed(name: str) -> bool:
    return all(map(shutil.which, PEERS[name].needs))


def require(name: str) -> None:
    if not is_installed(name):
        raise programs.Missing(f"{name} is not installed: this row needs {' and '.join(PEERS[name].needs)} on the PATH")


def set_redis_syncs(metadata: str, policy: str) -> None:
    with socket.create_connection(("127.0.0.1", int(metadata.rpartition(":")[2].partition("/")[0]))) as redis:
        redis.sendall(f"CONFIG SET appendfsync {policy}\r\n".encode())
        if not redis.recv(100).startswith(b"+OK"):
            raise RuntimeError("Redis did not accept appendfsync")


@contextlib.contextmanager
def juicefs_volume(ctx: Context, folder: pathlib.Path, store_url: str) -> Iterator[str]:
    """The URL of the metadata of a new volume. Redis keeps its log in @folder."""
    port = free_port()
    with open(ctx.work / "redis.log", "ab") as log:
        redis = subprocess.Popen(["redis-server", "--bind", "127.0.0.1", "--port", str(port), "--dir", folder, "--save", "",
                                  "--appendonly", "yes"], stdout=log, stderr=log)
    try:
        programs.wait_until("Redis", lambda: programs.answers(port), process=redis)
        metadata = f"redis://127.0.0.1:{port}/1"
        subprocess.run(["juicefs", "--no-agent", "format", "--storage", "minio", "--bucket", f"{store_url}/{JUICEFS_BUCKET}",
                        "--access-key", programs.KEYS[0], "--secret-key", programs.KEYS[1], "--trash-days", "0", metadata, "bench"],
                       check=True, capture_output=True)
        yield metadata
    finally:
        programs.end(redis)
