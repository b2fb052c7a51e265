"""fake-gcs-server, Azurite, HDFS and an MIT KDC on loopback, for tests and benchmarks. Each is installed on first use."""

import base64
import contextlib
import dataclasses
import email.utils
import getpass
import hmac
import http.client
import json
import os
import pathlib
import ssl
import string
import subprocess
import time
import urllib.parse
from collections.abc import Callable, Iterator
from typing import Any

import programs
from ports import free_port

AZURITE = "azurite@3.38.0"
AZURE_KEY = base64.b64encode(b"the key of a test server on loopback").decode()
HADOOP_POM = """<project><modelVersion>4.0.0</modelVersion>
<groupId>dev.larder</groupId><artifactId>hdfs</artifactId><version>1</version>
<dependencyManagement><dependencies><dependency><groupId>com.fasterxml.jackson</groupId><artifactId>jackson-bom</artifactId>
<version>2.17.2</version><type>pom</type><scope>import</scope></dependency></dependencies></dependencyManagement>
<dependencies><dependency><groupId>org.apache.hadoop</groupId><artifactId>hadoop-minicluster</artifactId>
<version>3.4.1</version></dependency></dependencies></project>
"""
KRB5_CONF = """[libdefaults]
default_realm = LARDER.TEST
rdns = false
dns_canonicalize_hostname = false
qualify_shortname = ""
dns_lookup_kdc = false
[realms]
LARDER.TEST = {{
kdc = 127.0.0.1:{port}
kdc_listen = 127.0.0.1:{port}
kdc_tcp_listen = 127.0.0.1:{port}
database_name = {folder}/principals
key_stash_file = {folder}/stash
}}
"""


@dataclasses.dataclass
class Store:
    """A running store with the bucket, container or directory "bucket"."""

    kind: str
    url: str
    put: Callable[..., object]  # (key, data)
    secret: dict[str, Any] = dataclasses.field(default_factory=dict)
    call: Any = None  # sends another authenticated request
    folder: pathlib.Path | None = None  # has the configuration for native clients


@contextlib.contextmanager
def daemon(folder: pathlib.Path, port: int | None, *command: str | pathlib.Path, **env: str) -> Iterator[str]:
    path = folder / f"{pathlib.Path(command[0]).name}-{port}.out"
    with open(path, "w") as log, subprocess.Popen(command, stdout=log, stderr=log, env={**os.environ, **env}) as process:
        def listens() -> bool:
            assert process.poll() is None, path.read_text()[-4000:]
            return port is None or bool(programs.answers(port))

        try:
            programs.wait_until(path.stem, listens, 300)
            yield f"http://127.0.0.1:{port}"
        finally:
            process.kill()


def send(method: str, url: str, body: bytes = b"", headers: dict[str, str] | None = None, ca: pathlib.Path | None = None) -> bytes:
    host = urllib.parse.urlsplit(url).netloc
    with contextlib.closing(http.client.HTTPSConnection(host, timeout=120, context=ssl.create_default_context(cafile=ca))
                            if ca else http.client.HTTPConnection(host, timeout=120)) as connection:
        connection.request(method, urllib.parse.quote(url.partition(host)[2], string.punctuation), body, headers or {})
        response = connection.getresponse()
        data = response.read()
    if response.status >= 300:
        raise OSError(f"{method} {url}: {response.status} {data[:500]!r}")
    return data


@contextlib.contextmanager
def gcs(folder: pathlib.Path, public_port: int = 0) -> Iterator[Store]:
    """Its download links lead to @public_port, if that is given."""
    port = free_port()
    with daemon(folder, port, programs.fake_gcs_server(), "-host", "127.0.0.1", "-port", str(port), "-scheme", "http",
                "-external-url", f"http://127.0.0.1:{public_port or port}", "-backend", "memory", "-log-level", "error") as url:
        send("POST", f"{url}/storage/v1/b", b'{"name": "bucket"}')
        upload = f"{url}/upload/storage/v1/b/bucket/o?uploadType=media&name="
        yield Store("gcs", url, lambda key, data: send("POST", upload + urllib.parse.quote(key), data))


def azure_signature(text: str) -> str:
    return base64.b64encode(hmac.digest(base64.b64decode(AZURE_KEY), text.encode(), "sha256")).decode()


@contextlib.contextmanager
def azure_queues(folder: pathlib.Path) -> Iterator[str]:
    """Without TLS, for the account of azure(), which installs the program."""
    port = free_port()
    with daemon(folder, port, programs.cache_folder() / "azurite/node_modules/.bin/azurite-queue", "--queueHost", "127.0.0.1",
                "--queuePort", str(port), "--inMemoryPersistence", "--disableTelemetry", "--skipApiVersionCheck",
                AZURITE_ACCOUNTS=f"account:{AZURE_KEY}") as url:
        yield f"{url}/account"


@contextlib.contextmanager
def azure(folder: pathlib.Path) -> Iterator[Store]:
    """With TLS and OAuth. The account is "account"."""
    home, port, ca, key = programs.cache_folder() / "azurite", free_port(), folder / "azurite.crt", folder / "azurite.key"
    program, url = home / "node_modules/.bin/azurite-blob", f"https://127.0.0.1:{port}/account"
    if not program.exists():
        subprocess.run(["npm", "install", "--prefix", home, AZURITE], check=True)
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=azurite", "-addext",
                    "subjectAltName=IP:127.0.0.1", "-keyout", key, "-out", ca], check=True, capture_output=True)

    def put(name: str, data: bytes, **metadata: str) -> None:
        path = f"/bucket/{urllib.parse.quote(name)}" if name else "/bucket?restype=container"
        headers = {"x-ms-blob-type": "BlockBlob", "x-ms-date": email.utils.formatdate(usegmt=True),
                   **{f"x-ms-meta-{k}": v for k, v in metadata.items()}, "x-ms-version": "2021-12-02"}
        lines = ["PUT", "", "", str(len(data) or ""), *[""] * 8, *map(":".join, headers.items()),
                 "/account/account" + path.replace("?restype=", "\nrestype:")]
        send("PUT", url + path, data, {**headers, "Authorization": "SharedKey account:" + azure_signature("\n".join(lines))}, ca)

    with daemon(folder, port, program, "--blobHost", "127.0.0.1", "--blobPort", str(port), "--inMemoryPersistence", "--silent",
                "--disableTelemetry", "--skipApiVersionCheck", "--oauth", "basic", "--cert", ca, "--key", key,
                AZURITE_ACCOUNTS=f"account:{AZURE_KEY}"):
        put("", b"")
        yield Store("azure", url, put, {"AZURE_STORAGE_KEY": AZURE_KEY, "ca.crt": ca.read_text()})


@contextlib.contextmanager
def kdc(folder: pathlib.Path) -> Iterator[pathlib.Path]:
    """Yields its krb5.conf. The keytabs of HTTP/localhost and of reader are beside it."""
    port, conf = free_port(), folder / "krb5.conf"
    conf.write_text(KRB5_CONF.format(port=port, folder=folder))
    env = {"KRB5_CONFIG": str(conf), "KRB5_KDC_PROFILE": str(conf)}
    commands = [["kdb5_util", "create", "-s", "-P", "test"]]
    for name in ("HTTP/localhost", "reader"):
        commands += [["kadmin.local", "addprinc", "-randkey", "+requires_preauth", name],
                     ["kadmin.local", "ktadd", "-k", f"{folder}/{name.partition('/')[0]}.keytab", name]]
    for command in commands:
        subprocess.run(command, env={**os.environ, **env}, check=True, capture_output=True)
    with daemon(folder, port, "krb5kdc", "-n", **env):
        yield conf


def hadoop_settings(folder: pathlib.Path, port: int, krb5: pathlib.Path | None) -> dict[str, object]:
    settings: dict[str, object] = {
        "fs.defaultFS": f"hdfs://localhost:{free_port()}", "hadoop.tmp.dir": folder, "dfs.replication": 1, "dfs.ls.limit": 5,
        "dfs.client.block.write.locateFollowingBlock.initial.delay.ms": 10, "dfs.client.block.write.locateFollowingBlock.retries": 12,
        "dfs.namenode.http-address": f"localhost:{port}", "dfs.datanode.hostname": "localhost",
        **{f"dfs.datanode.{name}address": "127.0.0.1:0" for name in ("", "http.", "ipc.")}}
    if krb5:
        principal, keytab = "HTTP/localhost@LARDER.TEST", krb5.parent / "HTTP.keytab"
        settings |= {"hadoop.security.authentication": "kerberos", "hadoop.http.authentication.type": "kerberos",
                     "hadoop.http.authentication.signature.secret.file": krb5, "dfs.block.access.token.enable": "true",
                     "ignore.secure.ports.for.testing": "true", "dfs.data.transfer.protection": "authentication"}
        for name in ("hadoop.http.authentication", "dfs.web.authentication", "dfs.namenode", "dfs.datanode"):
            settings |= {f"{name}.kerberos.principal": principal, f"{name}.kerberos.keytab": keytab, f"{name}.keytab.file": keytab}
    return settings


def negotiate(krb5: pathlib.Path, url: str, method: str = "GET", user: str = "HTTP") -> bytes:
    """One request with SPNEGO. HTTP is the superuser."""
    env = {"KRB5_CONFIG": str(krb5), "KRB5_CLIENT_KTNAME": f"{krb5.parent}/{user}.keytab", "KRB5CCNAME": "MEMORY:"}
    return subprocess.check_output(["curl", "-fs", "--negotiate", "-u", ":", "-X", method, url], env={**os.environ, **env})


@contextlib.contextmanager
def hdfs(folder: pathlib.Path, krb5: pathlib.Path | None = None) -> Iterator[Store]:
    """A NameNode and a DataNode."""
    home, port = programs.cache_folder() / "hadoop", free_port()
    if not (home / "lib").exists():
        home.mkdir(exist_ok=True)
        (home / "pom.xml").write_text(HADOOP_POM)
        subprocess.run(["mvn", "-q", "-B", "dependency:copy-dependencies", "-DoutputDirectory=lib"], cwd=home, check=True)
    rows = "".join(f"<property><name>{k}</name><value>{v}</value></property>" for k, v in hadoop_settings(folder, port, krb5).items())
    for name in ("core-site.xml", "hdfs-site.xml"):
        (folder / name).write_text(f"<configuration>{rows}</configuration>")
    java = [f"{programs.debian_jdk()}/bin/java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-Dfile.encoding=UTF-8",
            "--add-opens=java.base/java.lang=ALL-UNNAMED", f"-Djava.security.krb5.conf={krb5}", "-cp", f"{folder}:{home}/lib/*"]
    server, url, login = "org.apache.hadoop.hdfs.server", f"http://localhost:{port}", f"user.name={getpass.getuser()}"

    def call(method: str, key: str, op: str) -> Any:
        return json.loads(send(method, f"{url}/webhdfs/v1/bucket/{urllib.parse.quote(key)}?op={op}&{login}") or "{}")

    def put(key: str, data: bytes) -> None:
        send("PUT", call("PUT", key, "CREATE&overwrite=true&noredirect=true")["Location"], data)

    def is_writable() -> bool:
        nonlocal login
        with contextlib.suppress(OSError, subprocess.CalledProcessError):
            if krb5 and "delegation" not in login:
                login = "delegation=" + json.loads(negotiate(krb5, f"{url}/webhdfs/v1/?op=GETDELEGATIONTOKEN"))["Token"]["urlString"]
            put("ready", b"x")
            return True
        time.sleep(0.5)
        return False

    subprocess.run([*java, f"{server}.namenode.NameNode", "-format"], check=True, capture_output=True)
    with daemon(folder, port, *java, f"{server}.namenode.NameNode"), daemon(folder, None, *java, f"{server}.datanode.DataNode"):
        programs.wait_until("HDFS to accept writes", is_writable, 120)
        yield Store("hdfs", url, put, {"keytab": (krb5.parent / "reader.keytab").read_bytes()} if krb5 else {}, call, folder)
