"""Clients and servers for the tests of the console, traces, logs and metrics."""
import base64
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import urllib.error
import urllib.parse
import urllib.request

import pytest

import programs
from basics import ROOT, build_dir, free_port, wait_for

JAEGER = "github.com/jaegertracing/jaeger/cmd/all-in-one", "v1.75.0"
OPENSEARCH = "2.19.1"
BROWSER_FLAGS = ["--headless", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking",
                 "--disable-component-update", "--disable-sync", "--disable-dev-shm-usage", "--no-proxy-server", "--hide-scrollbars",
                 "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"]


def request(url, body=None, method=None, login=None, tls=None, **headers):
    """Returns the status and the body, parsed if it is JSON. The status is 0 if nothing listens."""
    if login:
        headers["Authorization"] = "Basic " + base64.b64encode(login.encode()).decode()
    if body is not None:
        headers["Content-Type"], body = "application/json", json.dumps(body).encode()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}), urllib.request.HTTPSHandler(context=tls))
    try:
        reply = opener.open(urllib.request.Request(url, body, headers, method=method), timeout=120)
    except urllib.error.HTTPError as error:
        reply = error
    except OSError as error:
        return 0, str(error)
    with reply:
        return reply.status, json.load(reply) if "json" in reply.headers.get("Content-Type", "") else reply.read()


def get(url, **options):
    status, body = request(url, **options)
    assert status == 200, (url, status, body)
    return body


def console_url(output):
    return re.search(r"console: (\S+)", output)[1]


def anonymous_mib(pid):
    return int(re.search(r"RssAnon:\s+(\d+)", pathlib.Path(f"/proc/{pid}/status").read_text())[1]) / 1024


def read_uncached(path):
    """Reads past the kernel's page cache, so that Larder sees the read."""
    with open(path, "rb", buffering=0) as f:
        os.posix_fadvise(f.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        return f.readall()


@contextlib.contextmanager
def running(command, ready_url=None, **options):
    with subprocess.Popen(command, stdin=subprocess.DEVNULL, **options) as process:
        try:
            wait_for(command[0], lambda: not ready_url or process.poll() is not None or request(ready_url)[0] == 200, 300)
            assert process.poll() is None
            yield process
        finally:
            programs.end(process)


class Browser:
    """A WebDriver session."""

    def __init__(self, url):
        self.url = url

    def call(self, command, **body):
        return get(f"{self.url}/{command}", body=body)["value"]

    def run(self, script, *args):
        return self.call("execute/sync", script=script, args=args)

    def devtools(self, command, **params):
        return self.call("goog/cdp/execute", cmd=command, params=params)

    def texts(self, selector):
        return self.run("return [...document.querySelectorAll(arguments[0])].map((e) => e.textContent)", selector)

    def shows(self, selector, *parts):
        wait_for(f"{parts} in {selector}", lambda: self.texts(selector), 60,
                 lambda texts: any(all(part in text for part in parts) for text in texts))

    def element(self, using, value):
        return "element/" + next(iter(self.call("element", using=using, value=value).values()))

    def click(self, link):
        self.call(self.element("link text", link) + "/click")

    def screenshot(self, name, width=1280, scheme="light"):
        self.devtools("Emulation.setEmulatedMedia", features=[{"name": "prefers-color-scheme", "value": scheme}])
        for _ in range(2):  # the height depends on the width
            self.devtools("Emulation.setDeviceMetricsOverride", width=width, deviceScaleFactor=1, mobile=False,
                          height=min(self.run("return document.body.offsetHeight"), 1400))
        assert self.run("return document.documentElement.scrollWidth") <= width
        (build_dir() / "screenshots").mkdir(exist_ok=True)
        (build_dir() / f"screenshots/{name}.png").write_bytes(base64.b64decode(self.devtools("Page.captureScreenshot")["data"]))


@contextlib.contextmanager
def chromium(folder):
    port = free_port()
    url = f"http://127.0.0.1:{port}"
    flags = [*BROWSER_FLAGS, f"--user-data-dir={folder}/chromium", *(["--no-sandbox"] if os.geteuid() == 0 else [])]
    wanted = {"goog:chromeOptions": {"binary": shutil.which("chromium"), "args": flags}, "timeouts": {"implicit": 60_000},
              "goog:loggingPrefs": {"browser": "SEVERE"}}
    with running(["chromedriver", f"--port={port}"], f"{url}/status"):
        url += "/session/" + Browser(url).call("session", capabilities={"alwaysMatch": wanted})["sessionId"]
        try:
            yield Browser(url)
        finally:
            request(url, method="DELETE")


def jaeger_program():
    """Its module has replace directives, so go install refuses it."""
    target = programs.cache_folder() / f"bin/jaeger-{JAEGER[1]}"
    if not target.exists():
        with tempfile.TemporaryDirectory() as module:
            for words in (["mod", "init", "jaeger"], ["get", "-tool", "@".join(JAEGER)],
                          ["build", "-gcflags=all=-N -l -dwarf=false", "-ldflags=-s -w", "-o", target, JAEGER[0]]):
                subprocess.run([programs.go(), *words], cwd=module, check=True, env={**os.environ, "CGO_ENABLED": "0"})
    return target


@contextlib.contextmanager
def jaeger(program, otlp_address):
    """Yields the URL of its API."""
    query = f"127.0.0.1:{free_port()}"
    unused = "admin.http", "collector.grpc-server", "collector.http-server", "collector.otlp.grpc", "query.grpc-server"
    with running([program, "--log-level=error", f"--collector.otlp.http.host-port={otlp_address}",
                  f"--query.http-server.host-port={query}", *(f"--{name}.host-port=127.0.0.1:{free_port()}" for name in unused)],
                 f"http://{query}/api/services", env={"OTEL_TRACES_SAMPLER": "always_off"}):
        yield f"http://{query}/api"


@contextlib.contextmanager
def opensearch(folder):
    """Yields its port."""
    installed, home, port = programs.cache_folder() / f"opensearch-{OPENSEARCH}", folder / "opensearch", free_port()
    if not installed.exists():
        if not shutil.which("micromamba"):
            pytest.skip("OpenSearch is installed from conda-forge, which needs micromamba")
        subprocess.run(["micromamba", "create", "-qy", "--no-deps", "-p", installed, "-c", "conda-forge", f"opensearch={OPENSEARCH}"],
                       check=True)
    shutil.copytree(installed / "libexec/opensearch", home)
    (home / "plugins").mkdir(exist_ok=True)
    subprocess.run(["chown", "-R", "nobody", home], check=True)
    env = {"PATH": "/usr/bin:/bin", "OPENSEARCH_JAVA_HOME": str(programs.debian_jdk()),
           "OPENSEARCH_JAVA_OPTS": "-Xms512m -Xmx512m -XX:TieredStopAtLevel=1", "OPENSEARCH_TMPDIR": str(home / "logs")}
    with running([home / "bin/opensearch", "-q", "-Ediscovery.type=single-node", "-Enetwork.host=127.0.0.1", f"-Ehttp.port={port}",
                  f"-Etransport.port={free_port()}", "-Ecluster.routing.allocation.disk.threshold_enabled=false"],
                 f"http://127.0.0.1:{port}/_cluster/health?wait_for_status=green", user="nobody", env=env, cwd=home):
        yield port


@contextlib.contextmanager
def prometheus(folder, targets):
    """Scrapes the targets. Yields a function from a query to its values."""
    address = f"127.0.0.1:{free_port()}"
    (folder / "prometheus.yaml").write_text(json.dumps({
        "global": {"scrape_interval": "2s"}, "rule_files": [str(ROOT / "charts/larder/files/alerts.yaml")],
        "scrape_configs": [{"job_name": "larder", "static_configs": [{"targets": targets}]}]}))

    def ask(query):
        found = get(f"http://{address}/api/v1/query?{urllib.parse.urlencode({'query': query})}")
        return [float(series["value"][1]) for series in found["data"]["result"] if series["value"][1] != "NaN"]
    with running([programs.prometheus(), f"--config.file={folder}/prometheus.yaml", f"--storage.tsdb.path={folder}/prometheus",
                  f"--web.listen-address={address}", "--log.level=warn"], f"http://{address}/-/ready", env={}):
        yield ask
