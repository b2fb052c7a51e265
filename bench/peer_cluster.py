"""A `larder up --nodes N` with an S3 store on its network, for the benchmarks and the tests of the peer cache."""
import contextlib
import json
import os
import pathlib
import re
import subprocess
import time
import urllib.request
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

DOCUMENT = """apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {{name: data}}
spec: {spec}
"""

Also = Sequence[str] | Mapping[str, dict[str, object]]


def document(name: str, spec: object) -> str:
    return DOCUMENT.format(spec=json.dumps(spec)).replace("{name: data}", f"{{name: {name}}}")


def until(what: str, holds: Callable[[], object], seconds: float = 120) -> None:
    deadline = time.monotonic() + seconds
    while not holds():
        if time.monotonic() > deadline:
            raise TimeoutError(f"timed out waiting for {what}")
        time.sleep(0.05)


class Node:
    def __init__(self, larder: pathlib.Path, name: str, host: str, mount: str) -> None:
        self.larder, self.name, self.host, self.mount = larder, name, host, pathlib.Path(mount)
        self.run = pathlib.Path("/run/larder") / name

    def cli(self, *words: str, status: int = 0) -> str:
        done = subprocess.run([self.larder, *words, "--instance", self.name], capture_output=True, text=True, timeout=300, check=False)
        if done.returncode != status:
            raise RuntimeError(f"larder {' '.join(words)} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout + (done.stderr if status else "")

    def status(self) -> Any:
        return json.loads(self.cli("status", "--output", "json"))["datasets"][0]

    def supervisor(self) -> int:
        return int((self.run / "node.pid").read_text())

    def worker(self) -> int:
        pid = self.supervisor()
        return int(pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text().split()[-1])

    def inside(self) -> list[str]:
        """The words that run a command in this node's network namespace."""
        return ["nsenter", f"--net=/proc/{self.supervisor()}/ns/net"]


class Cluster:
    """The store can listen only once the network exists, so the Dataset starts on an empty directory; serve() replaces that."""

    def __init__(self, build: pathlib.Path, folder: pathlib.Path, name: str, stack: contextlib.ExitStack) -> None:
        self.build, self.folder, self.name, self.stack = build, folder, name, stack
        self.run = pathlib.Path("/run/larder") / name
        self.bucket = folder / "store/bucket"
        self.nodes: list[Node] = []
        self.host = self.endpoint = ""
        self.pid = 0  # of larder up

    def log(self) -> str:
        return (self.folder / "cluster.log").read_text()

    def spawn(self, words: Sequence[object], **options: Any) -> "subprocess.Popen[str]":
        process = self.stack.enter_context(subprocess.Popen([str(w) for w in words], text=True, stdin=subprocess.DEVNULL, **options))
        self.stack.callback(process.terminate)
        return process

    def start(self, count: int, disk: str, options: Sequence[str], profile: str, also: Also = (), **more: object) -> None:
        """@also: more Datasets like `data`. Each is then mounted in a directory of its name. A mapping gives each further fields."""
        larder = self.build / "bin/larder"
        for name in ("empty", "mnt", "tier", "store/bucket"):
            (self.folder / name).mkdir(parents=True, exist_ok=True)
        spec = {"sources": [{"mountPath": "/", "file": {"path": str(self.folder / "empty")}}], "volume": {"profile": profile}, **more}
        fields = also if isinstance(also, Mapping) else {}
        (self.folder / "first.yaml").write_text("---\n".join(document(name, spec | fields.get(name, {})) for name in ("data", *also)))
        with open(self.folder / "cluster.log", "w") as log:
            up = self.spawn([larder, "up", "-f", self.folder / "first.yaml", "--name", self.name, "--mount", self.folder / "mnt",
                             "--state", self.folder / "state", "--disk", f"{self.folder}/tier:{disk}", "--masters", 1,
                             "--nodes", count, *options], stdout=log, stderr=log)
        self.stack.callback(lambda: subprocess.run([larder, "down", self.name, "--force"], capture_output=True, timeout=180, check=False))
        until("the cluster to start", lambda: up.poll() is not None or "this machine at " in self.log())
        if up.poll() is not None:
            raise RuntimeError(self.log()[-2000:])
        self.pid = up.pid
        self.host = re.findall(r"this machine at ([0-9.]+)", self.log())[0]
        self.nodes = [Node(larder, *found) for found in re.findall(r"node \d+: instance (\S+) at ([0-9.]+), mounts at (.*)", self.log())]

    def start_store(self, *options: str) -> None:
        store = self.spawn([self.build / "bench/larder-origin", "--listen", f"{self.host}:0", "--root", self.bucket.parent, *options],
                           stdout=subprocess.PIPE)
        assert store.stdout
        self.endpoint = f"http://{self.host}:{int(store.stdout.readline().rsplit(':', 1)[1])}"

    def put_file(self, name: str, documents: str) -> None:
        """Gives the operator a file of Datasets."""
        draft = self.run / "files/.new"
        draft.write_text(documents)
        draft.chmod(0o644)
        draft.rename(self.run / "files" / name)

    def serve(self, **spec: object) -> None:
        """Points the Dataset at the store, and waits until all nodes show it and agree on the owners."""
        source = {"mountPath": "/", "anonymous": True, "s3": {"bucket": "bucket", "endpoint": self.endpoint, "region": "us-east-1"}}
        self.put_file("000.yaml", DOCUMENT.format(spec=json.dumps({"sources": [source], **spec})))
        until("all nodes to show the store", lambda: all(os.listdir(node.mount) for node in self.nodes))
        cache = spec.get("cache")
        if not (isinstance(cache, dict) and cache.get("placement") == "Zone"):  # each zone has its own owners
            until("the nodes to agree", lambda: len({node.status()["placement"] for node in self.nodes}) == 1)

    def store_bytes(self) -> int:
        """Bytes of objects that the store has sent."""
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(f"{self.endpoint}/_control/stats", timeout=30) as reply:
            return int(json.load(reply)["bytes"])


@contextlib.contextmanager
def cluster(build: pathlib.Path, folder: pathlib.Path, name: str, count: int, disk: str, options: Sequence[str] = (),
            profile: str = "LargeFiles", also: Also = (), **spec: object) -> Iterator[Cluster]:
    with contextlib.ExitStack() as stack:
        made = Cluster(build, folder, name, stack)
        made.start(count, disk, options, profile, also, **spec)
        yield made
