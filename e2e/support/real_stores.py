"""Real S3 servers and file systems on loopback. Each is a context manager that yields an endpoint or a mount point."""

import contextlib
import http.client
import json
import os
import pathlib
import shutil
import subprocess
import uuid
from collections.abc import Iterator

import programs
from cloud_servers import daemon, send
from harness import free_port, wait_for

CEPH_CONF = """[global]
fsid = {fsid}
mon host = v2:127.0.0.1:{monitor}
public addr = 127.0.0.1
cluster addr = 127.0.0.1
auth cluster required = none
auth service required = none
auth client required = none
ms mon client mode = crc
run dir = {folder}
crash dir = {folder}
log file = {folder}/$name.log
mon cluster log file = {folder}/cluster.log
mon data = {folder}/mon
mon data avail crit = 0
osd data = {folder}/osd
osd objectstore = memstore
osd pool default size = 1
osd pool default pg num = 4
osd crush chooseleaf type = 0
rgw data = {folder}
rgw frontends = beast endpoint=127.0.0.1:{port} tcp_nodelay=1
rgw thread pool size = 16
"""
GARAGE_CONF = """metadata_dir = "{folder}/meta"
data_dir = "{folder}/data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
rpc_secret = "{secret}"
[s3_api]
s3_region = "us-east-1"
api_bind_addr = "127.0.0.1:{port}"
"""
NGINX_CONF = """daemon off; master_process off; pid {folder}/nginx.pid; events {{}}
http {{
    access_log off; client_body_temp_path {folder}/body; proxy_temp_path {folder}/proxy;
    server {{
        listen 127.0.0.1:{port};
        ignore_invalid_headers off; client_max_body_size 0; proxy_buffering off; proxy_request_buffering off;
        location / {{ proxy_set_header Host $http_host; proxy_http_version 1.1; proxy_pass {upstream}; {more} }}
    }}
}}
"""
GARAGE_KEYS = ("GK" + "1" * 24, "2" * 64)  # it accepts no other form
MINIO_KMS_KEY = "test-key"
Keys = tuple[str, str]


def minio_is_ready(port: int) -> bool:
    """MinIO can reset a connection while it starts."""
    with contextlib.suppress(ConnectionError), contextlib.closing(http.client.HTTPConnection("127.0.0.1", port, timeout=30)) as connection:
        connection.request("GET", "/minio/health/cluster")
        return connection.getresponse().status == http.HTTPStatus.OK
    return False


@contextlib.contextmanager
def minio(folder: pathlib.Path, keys: Keys, host: str = "127.0.0.1") -> Iterator[str]:
    port = free_port()
    with daemon(folder, port, programs.minio(), "server", "--address", f"{host}:{port}", folder / "data",
                HOME=str(folder), MINIO_ROOT_USER=keys[0], MINIO_ROOT_PASSWORD=keys[1], MINIO_UPDATE="off",
                MINIO_BROWSER="off", MINIO_CI_CD="1", MINIO_KMS_SECRET_KEY=f"{MINIO_KMS_KEY}:{'A' * 43}=") as endpoint:
        wait_for("MinIO to initialize", lambda: minio_is_ready(port))  # it listens before it can serve buckets
        yield endpoint


def versitygw(folder: pathlib.Path, keys: Keys) -> contextlib.AbstractContextManager[str]:
    port = free_port()
    for name in ("data", "versions"):
        (folder / name).mkdir()
    return daemon(folder, port, programs.versitygw(), "--port", f"127.0.0.1:{port}", "--keep-alive", "--quiet", "posix",
                  "--versioning-dir", folder / "versions", folder / "data", ROOT_ACCESS_KEY=keys[0], ROOT_SECRET_KEY=keys[1])


def run(*command: str | pathlib.Path) -> None:
    subprocess.run(command, check=True, timeout=300)


def nginx(folder: pathlib.Path, upstream: str, more: str = "") -> contextlib.AbstractContextManager[str]:
    """A reverse proxy, which replaces the Server header. @more has further directives."""
    port = free_port()
    (folder / "nginx.conf").write_text(NGINX_CONF.format(folder=folder, port=port, upstream=upstream, more=more))
    return daemon(folder, port, shutil.which("nginx") or "/usr/sbin/nginx", "-e", "stderr", "-c", folder / "nginx.conf")


@contextlib.contextmanager
def minio_behind_nginx(folder: pathlib.Path, keys: Keys) -> Iterator[str]:
    with minio(folder, keys) as upstream, nginx(folder, upstream) as endpoint:
        yield endpoint


@contextlib.contextmanager
def garage(folder: pathlib.Path, keys: Keys) -> Iterator[str]:
    port, conf = free_port(), folder / "garage.toml"
    conf.write_text(GARAGE_CONF.format(folder=folder, port=port, rpc=free_port(), secret=os.urandom(32).hex()))

    def admin(*words: str) -> str:
        return subprocess.check_output([programs.garage(), "-c", conf, *words], text=True, timeout=60)

    with daemon(folder, port, programs.garage(), "-c", conf, "server") as endpoint:
        admin("layout", "assign", "-z", "zone", "-c", "10G", admin("node", "id", "-q").partition("@")[0])
        admin("layout", "apply", "--version", "1")
        admin("key", "import", "--yes", "-n", "test", *keys)
        admin("key", "allow", "--create-bucket", "test")
        yield endpoint


@contextlib.contextmanager
def seaweedfs(folder: pathlib.Path, keys: Keys) -> Iterator[str]:
    ports = {f"{part}.port{kind}": free_port() for part in ("master", "volume", "filer", "s3") for kind in ("", ".grpc")}
    identity = {"name": "test", "credentials": [{"accessKey": keys[0], "secretKey": keys[1]}], "actions": ["Admin"]}
    (folder / "s3.json").write_text(json.dumps({"identities": [identity]}))

    def serves_data() -> bool:
        url = f"http://127.0.0.1:{ports['filer.port']}/ready"
        with contextlib.suppress(OSError):
            return bool(send("PUT", url, bytes(1 << 16)) and send("GET", url))
        return False

    with daemon(folder, ports["s3.port"], programs.seaweedfs(), "-logtostderr", "server", "-s3", f"-dir={folder}",
                "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.peers=none", "-master.telemetry=false", "-s3.port.iceberg=0",
                "-volume.max=100", "-master.volumeSizeLimitMB=256", "-volume.minFreeSpace=0", f"-s3.config={folder}/s3.json",
                *(f"-{part}.localSocket={folder}/{part}.sock" for part in ("filer", "s3")),
                *(f"-{name}={port}" for name, port in ports.items()), HOME=str(folder)) as endpoint:
        try:
            wait_for("its volume server", serves_data, 120)
            yield endpoint
        finally:
            for part in ("master", "volume", "filer", "s3"):
                for kind in ("", ".grpc"):  # no option moves these
                    pathlib.Path(f"/tmp/seaweedfs-{part}-grpc-{ports[f'{part}.port{kind}']}.sock").unlink(missing_ok=True)


@contextlib.contextmanager
def rados(folder: pathlib.Path, gateway_port: int = 0) -> Iterator[str]:
    """One monitor and one OSD in memory. Yields the option that names their configuration."""
    monitor, fsid, osd, conf = free_port(), str(uuid.uuid4()), str(uuid.uuid4()), f"--conf={folder}/ceph.conf"
    (folder / "ceph.conf").write_text(CEPH_CONF.format(folder=folder, fsid=fsid, monitor=monitor, port=gateway_port))
    (folder / "osd").mkdir()
    run("monmaptool", conf, "--create", "--fsid", fsid, "--addv", "a", f"[v2:127.0.0.1:{monitor}]", folder / "monmap")
    run("ceph-mon", conf, "--mkfs", "-i", "a", "--monmap", folder / "monmap")
    with daemon(folder, monitor, "ceph-mon", conf, "-f", "-i", "a"):
        run("ceph", conf, "osd", "new", osd)
        run("ceph-osd", conf, "--mkfs", "-i", "0", "--osd-uuid", osd)
        with daemon(folder, None, "ceph-osd", conf, "-f", "-i", "0"):
            yield conf


@contextlib.contextmanager
def ceph(folder: pathlib.Path, keys: Keys) -> Iterator[str]:
    port = free_port()
    with rados(folder, port) as conf:
        run("radosgw-admin", conf, "user", "create", "--uid=test", "--display-name=test", f"--access-key={keys[0]}",
            f"--secret-key={keys[1]}")
        with daemon(folder, port, "radosgw", conf, "-f") as endpoint:
            yield endpoint


@contextlib.contextmanager
def fuse_mount(folder: pathlib.Path, *command: str | pathlib.Path) -> Iterator[pathlib.Path]:
    mount = folder / "mount"
    mount.mkdir()
    with daemon(folder, None, *command, mount):
        wait_for(f"{command[0]} to mount", lambda: os.path.ismount(mount), 120)
        try:
            yield mount
        finally:
            programs.unmount(mount)


@contextlib.contextmanager
def cephfs(folder: pathlib.Path) -> Iterator[pathlib.Path]:
    with rados(folder) as conf:
        for pool in ("metadata", "data"):
            run("ceph", conf, "osd", "pool", "create", pool)
        run("ceph", conf, "fs", "new", "test", "metadata", "data")
        with daemon(folder, None, "ceph-mds", conf, "-f", "-i", "a"):
            wait_for("the MDS", lambda: b"up:active" in subprocess.check_output(["ceph", conf, "mds", "stat"]), 120)
            with fuse_mount(folder, "ceph-fuse", conf, "-f") as mount:
                yield mount


def glusterfs(folder: pathlib.Path) -> contextlib.AbstractContextManager[pathlib.Path]:
    """The FUSE client and one brick in the same process, which needs no glusterd."""
    (folder / "brick").mkdir()
    volume = f"volume v0\ntype storage/posix\noption directory {folder}/brick\nend-volume\n"
    for i, layer in enumerate(["features/locks", "performance/io-threads", "performance/open-behind", "performance/md-cache"]):
        volume += f"volume v{i + 1}\ntype {layer}\nsubvolumes v{i}\nend-volume\n"
    (folder / "test.vol").write_text(volume)
    return fuse_mount(folder, "glusterfs", "-N", "-l", folder / "gluster.log", "-f", folder / "test.vol")
