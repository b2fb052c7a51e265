"""Spark in standalone mode with an executor on each node of a peer cluster, each using the gateway of its node.

Paths with the scheme s3a:// go through the connector jar, and those with s3:// through plain S3A.
"""
import contextlib
import json
import os
import pathlib
import re
import shutil
import signal
import subprocess
import urllib.request
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

import peer_cluster
import programs
from engine_programs import ROOT, class_path, maven, python_environment
from peer_cluster import Cluster, until

KEYS = ("spark", "spark-secret")
GATEWAY_PORT, METRICS_PORT, MASTER_PORT = 7072, 7073, 7077
S3A = ("org.apache.hadoop:hadoop-aws:3.3.4", "com.amazonaws:aws-java-sdk-bundle:1.12.262")
TABLE_FORMATS = ("org.apache.iceberg:iceberg-spark-runtime-3.5_2.12:1.9.2", "io.delta:delta-spark_2.12:3.3.2",
                 "io.delta:delta-storage:3.3.2")
S3A_OF_SPARK_4, DELTA_4 = "org.apache.hadoop:hadoop-aws:3.5.0", "io.delta:delta-spark_4.2_2.13:4.4.1"
QUICK_JVM = "-XX:TieredStopAtLevel=1 -XX:+UseSerialGC"
SETTINGS = {
    "spark.hadoop.fs.s3a.impl": "dev.larder.hadoop.LarderFileSystem",
    "spark.hadoop.fs.s3.impl": "org.apache.hadoop.fs.s3a.S3AFileSystem",
    "spark.hadoop.fs.s3a.path.style.access": "true",
    "spark.hadoop.fs.s3a.access.key": KEYS[0],
    "spark.hadoop.fs.s3a.secret.key": KEYS[1],
    "spark.ui.enabled": "false",
    "spark.executor.cores": "1",
    "spark.sql.shuffle.partitions": "3",
    "spark.scheduler.minRegisteredResourcesRatio": "1",
    "spark.scheduler.maxRegisteredResourcesWaitingTime": "600s",
}


def connector_jar(build: pathlib.Path) -> pathlib.Path:
    subprocess.run(["make", "-s", "-C", ROOT, f"B={build}", "hadoop"], check=True, stdout=subprocess.DEVNULL)
    return max(build.glob("hadoop/larder-hadoop-*.jar"), key=os.path.getmtime)


@contextlib.contextmanager
def larder_cluster(build: pathlib.Path, folder: pathlib.Path, name: str, disk: str, *more: str) -> Iterator[Cluster]:
    """Three nodes with gateways, and a store."""
    (folder / "keys").write_text(f"AWS_ACCESS_KEY_ID={KEYS[0]}\nAWS_SECRET_ACCESS_KEY={KEYS[1]}\n")
    options = ["--s3", f"127.0.0.1:{GATEWAY_PORT}", "--s3-keys", str(folder / "keys"), "--metrics", f"127.0.0.1:{METRICS_PORT}"]
    with peer_cluster.cluster(build, folder, name, 3, disk, [*options, *more]) as c:
        c.start_store()
        yield c


def add_dataset(c: Cluster, name: str, **spec: object) -> None:
    """Serves the store's bucket @name as the Dataset @name."""
    (c.bucket.parent / name).mkdir(exist_ok=True)
    source = {"anonymous": True, "s3": {"bucket": name, "endpoint": c.endpoint, "region": "us-east-1"}}
    c.put_file(f"{name}.yaml", peer_cluster.document(name, {"sources": [source], **spec}))

    def is_agreed() -> bool:
        found = statuses(c, name)
        return len(found) == len(c.nodes) and len({status["placement"] for status in found}) == 1
    until(f"the nodes to serve {name}", is_agreed)


def statuses(c: Cluster, name: str) -> list[Any]:
    """Of that Dataset, on each node."""
    return [status for node in c.nodes for status in json.loads(node.cli("status", "--output", "json"))["datasets"]
            if status["name"].rpartition("/")[2] == name]


def crossed_bytes(c: Cluster, name: str) -> int:
    return sum(int(status["peer_bytes"]) for status in statuses(c, name))


def held_bytes(c: Cluster) -> int:
    """What all Datasets take on the cache disks."""
    def size(path: pathlib.Path) -> int:
        with contextlib.suppress(FileNotFoundError):
            return path.stat().st_blocks * 512 if path.is_file() else 0
        return 0
    return sum(map(size, c.folder.glob("tier/*/larder/objects/**/*")))


def fetch(url: str) -> str:
    with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(url, timeout=60) as response:
        return str(response.read().decode())


def gateway_calls(c: Cluster) -> int:
    pages = "".join(fetch(f"http://{node.host}:{METRICS_PORT}/metrics") for node in c.nodes)
    return sum(map(int, re.findall(r"^larder_s3_requests_total\S* (\d+)$", pages, re.M)))


def store_requests(c: Cluster) -> int:
    return int(json.loads(fetch(f"{c.endpoint}/_control/stats"))["requests"])


class Spark:
    """Creating the object installs Spark, and start() runs it until the cluster ends."""

    def __init__(self, build: pathlib.Path, artifacts: Sequence[str] = (), major: int = 3) -> None:
        self.major = major
        self.python = python_environment(build, "spark" if major == 3 else "spark4") / "bin/python"
        self.home = next(self.python.parents[1].glob("lib/*/site-packages/pyspark"))
        if major == 3:
            self.jdk, jars = programs.debian_jdk(), list(map(maven, (*S3A, *artifacts)))
        else:
            self.jdk = pathlib.Path(shutil.which("java") or "java").resolve().parents[1]
            own = {jar.name.rpartition("-")[0] for jar in self.home.glob("jars/*.jar")}
            needed = map(pathlib.Path, class_path(S3A_OF_SPARK_4, *artifacts).split(":"))
            jars = [jar for jar in needed if jar.name.rpartition("-")[0] not in own]
        self.jars = [connector_jar(build), *jars]
        self.seconds = 0.0  # of the last statement

    def start(self, c: Cluster, settings: Mapping[str, str], jvm_options: str = "") -> None:
        self.folder, first = c.folder / "spark", c.nodes[0]
        self.folder.mkdir()
        master = f"spark://{first.host}:{MASTER_PORT}"

        def spawn(node: peer_cluster.Node, words: Sequence[object], **more: Any) -> "subprocess.Popen[str]":
            env = {"PATH": os.defpath, "HOME": str(self.folder), "SPARK_HOME": str(self.home),
                   "SPARK_SCALA_VERSION": "2.12" if self.major == 3 else "2.13",
                   "SPARK_LOCAL_IP": node.host, "SPARK_LOCAL_HOSTNAME": node.host, "SPARK_LOCAL_DIRS": str(self.folder),
                   "JAVA_HOME": str(self.jdk), "PYSPARK_PYTHON": str(self.python), "AWS_EC2_METADATA_DISABLED": "true",
                   "JAVA_TOOL_OPTIONS": f"{jvm_options} -Djava.io.tmpdir={self.folder}"}
            with open(self.folder / "log", "a") as log:
                process = subprocess.Popen([*node.inside(), *map(str, words)], env=env, cwd=self.folder, text=True, stderr=log,
                                           start_new_session=True, **{"stdin": subprocess.DEVNULL, "stdout": log, **more})
            c.stack.enter_context(process)
            c.stack.callback(os.killpg, process.pid, signal.SIGKILL)
            return process

        daemon = [f"{self.jdk}/bin/java", *QUICK_JVM.split(), "-cp", f"{self.home}/jars/*"]
        spawn(first, [*daemon, "org.apache.spark.deploy.master.Master", "--host", first.host, "--port", MASTER_PORT])
        for node in c.nodes:
            spawn(node, [*daemon, "org.apache.spark.deploy.worker.Worker", "--cores", 1, "--memory", "2g", "--work-dir",
                         self.folder / node.host, master])
        until("Spark's workers", lambda: (self.folder / "log").read_text().count("Successfully registered with master") == 3, 600)
        jars = ":".join(map(str, self.jars))
        all_settings = {**SETTINGS, "spark.master": master, "spark.cores.max": "3", "spark.executor.extraClassPath": jars,
                        "spark.driver.extraClassPath": jars, "spark.hadoop.hadoop.tmp.dir": str(self.folder),
                        "spark.hadoop.fs.s3a.endpoint": f"http://${{env.SPARK_LOCAL_IP}}:{GATEWAY_PORT}", **settings}
        self.driver = spawn(first, [self.python, ROOT / "bench/spark_sql.py", *map("=".join, all_settings.items())],
                            stdin=subprocess.PIPE, stdout=subprocess.PIPE)

    def sql(self, statement: str) -> Any:
        """Returns the rows."""
        assert self.driver.stdout
        print(statement, file=self.driver.stdin, flush=True)
        for line in self.driver.stdout:
            if line.startswith('{"error"'):
                raise RuntimeError(f"{statement}: {json.loads(line)['error']}")
            if line.startswith('{"rows"'):
                reply = json.loads(line)
                self.seconds = reply["seconds"]
                return reply["rows"]
            with open(self.folder / "log", "a") as log:
                log.write(line)
        raise RuntimeError(f"Spark has exited: {(self.folder / 'log').read_text()[-3000:]}")

    def write_table(self, path: str, files: int, mebibytes: int) -> None:
        """Writes Parquet files of a little over that size, whose column `payload` is cheap to decode."""
        self.sql(f"INSERT OVERWRITE DIRECTORY '{path}' USING parquet OPTIONS (compression 'none', parquet.enable.dictionary 'false') "
                 f"SELECT id, binary(repeat(md5(string(id)), 256)) AS payload FROM range(0, {files * mebibytes * 128}, 1, {files})")

    def scan(self, path: str) -> Any:
        return self.sql(f"SELECT count(*), sum(length(payload)) FROM parquet.`{path}`")

    def write_eight_files(self, path: str) -> None:
        self.sql(f"INSERT OVERWRITE DIRECTORY '{path}' USING parquet SELECT id FROM range(0, 80000, 1, 8)")
