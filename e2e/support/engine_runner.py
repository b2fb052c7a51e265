"""Runs an example of examples/engines with what its engine needs."""
import json
import os
import shlex
import shutil
import subprocess

import boto3
import pytest

import programs
import real_stores
from engine_programs import EXAMPLES, SqlServer, maven, python_environment
from fake_clouds import document, source
from harness import Instance, build_dir, free_port, leftovers
from network import Network
from relay import Relay

S3A = ("org.apache.hadoop:hadoop-aws:3.3.4", "com.amazonaws:aws-java-sdk-bundle:1.12.262")
ICEBERG = "org.apache.iceberg:iceberg-spark-runtime-3.5_2.12:1.9.2"
STORE_KEYS = ("store-key", "store-secret")
ENVIRONMENTS = {"airflow": "airflow", "tensorflow": "tensorflow", **dict.fromkeys(("pytorch", "ray", "checkpoints"), "training")}
READS_CSV = ("airflow", "mapreduce", "tensorflow")


class Engine:
    """Installs the engine, then enters a network namespace: engines listen on all addresses and look for cloud services."""

    def __init__(self, example, folder, stack):
        self.example, self.folder, self.stack, self.server = example, folder, stack, None
        self.name = example.split(".")[0].split("_", 1)[-1]
        self.tools = python_environment(build_dir(), "engines")
        python = python_environment(build_dir(), ENVIRONMENTS.get(self.name, "engines"))
        self.address = f"127.0.0.1:{free_port()}"
        self.env = {"PATH": f"{folder}/bin:{python}/bin:{os.environ['PATH']}", "HOME": str(folder), "TMPDIR": str(folder),
                    "AWS_ENDPOINT_URL": f"http://{self.address}", "AWS_REGION": "us-east-1", "AWS_EC2_METADATA_DISABLED": "true",
                    "JAVA_TOOL_OPTIONS": f"-XX:TieredStopAtLevel=1 -Djava.io.tmpdir={folder} -Duser.home={folder}",
                    "HF_HUB_OFFLINE": "1", "RAY_USAGE_STATS_ENABLED": "0", "OMP_NUM_THREADS": "1"}
        try:
            programs.minio()  # before the test loses the network
            self._install()
        except programs.Missing as missing:
            pytest.fail(f"{missing}; install it, or leave this engine out with ARGS=\"-k 'not {self.name}'\"", pytrace=False)
        stack.callback(Network().end)
        self.bucket = folder / "bucket"  # a local copy: start() uploads it, and download() renews it
        for directory in (self.bucket, folder / "minio"):
            directory.mkdir()
        endpoint = stack.enter_context(real_stores.minio(folder / "minio", STORE_KEYS))
        self.store = boto3.resource("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=STORE_KEYS[0],
                                    aws_secret_access_key=STORE_KEYS[1]).create_bucket(Bucket="bucket")
        self.relay = stack.enter_context(Relay(endpoint))
        self.larder = Instance(folder)
        stack.callback(self._stop)

    def _stop(self):
        self.larder.end()
        assert leftovers(self.larder) == []

    def _launcher(self, name, jars, main, before=""):
        """The packages have the engines' jars, but not their start scripts."""
        path = self.folder / "bin" / name
        path.parent.mkdir()
        path.write_text(f'#!/bin/sh\n{before}\nexec "$JAVA_HOME/bin/java" -cp {shlex.quote(":".join(map(str, jars)))} {main} "$@"\n')
        path.chmod(0o755)

    def _install(self):
        packages = next(self.tools.glob("lib/*/site-packages"))
        if self.name in ("spark", "mapreduce", "flink"):
            self.env["JAVA_HOME"] = str(programs.debian_jdk())
        if self.name in ("trino", "presto"):
            self.server = SqlServer(self.name)
        elif self.name == "spark":
            jars = ":".join(str(maven(artifact)) for artifact in (*S3A, ICEBERG))
            self.env.update(SPARK_LOCAL_IP="127.0.0.1",
                            PYSPARK_SUBMIT_ARGS=f"--driver-class-path '{jars}' --conf spark.ui.enabled=false pyspark-shell")
        elif self.name == "mapreduce":
            jars = [*map(maven, (*S3A, "org.apache.hadoop:hadoop-streaming:3.3.4")), packages / "pyspark/jars/*"]
            self._launcher("mapred", jars, "org.apache.hadoop.streaming.HadoopStreaming", "shift")
        elif self.name == "flink":
            (self.folder / "plugins/s3").mkdir(parents=True)
            (self.folder / "plugins/s3/s3.jar").symlink_to(maven("org.apache.flink:flink-s3-fs-hadoop:2.3.0"))
            self.env["FLINK_PLUGINS_DIR"] = str(self.folder / "plugins")
            jars = [packages / "pyflink/lib/*", *packages.glob("pyflink/opt/*.jar"),
                    *packages.glob("pyspark/jars/hadoop-client-*"), *packages.glob("pyspark/jars/commons-logging-*"),
                    *(maven(f"org.apache.flink:flink-sql-{name}:2.3.0") for name in ("gateway", "parquet"))]
            self._launcher("sql-client.sh", jars, "org.apache.flink.table.client.SqlClient")
        elif self.name == "airflow":
            connection = {"conn_type": "aws", "extra": {"endpoint_url": self.env.pop("AWS_ENDPOINT_URL")}}
            self.env.update(AIRFLOW_CONN_LARDER=json.dumps(connection), AIRFLOW__CORE__LOAD_EXAMPLES="false",
                            AIRFLOW__CORE__DAGS_FOLDER=str(EXAMPLES))
            self.command("airflow", "db", "migrate")

    def command(self, *words):
        done = subprocess.run(words, env=self.env, cwd=self.folder, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, text=True,
                              timeout=900, check=False)
        assert done.returncode == 0, done.stdout[-5000:]
        return done.stdout

    def make_table(self):
        """Writes sales/ into self.bucket, and returns what an example must print."""
        return self.command(self.tools / "bin/python", EXAMPLES / "make_table.py", self.bucket / "sales",
                            "csv" if self.name in READS_CSV else "parquet").split()

    def download(self):
        shutil.rmtree(self.bucket)
        for stored in self.store.objects.all():
            if not stored.key.endswith("/"):
                (self.bucket / stored.key).parent.mkdir(parents=True, exist_ok=True)
                self.store.download_file(stored.key, str(self.bucket / stored.key))

    def store_reads(self):
        """Larder's requests for the data of an object."""
        return [line for line in self.relay.log if line.startswith("GET /bucket/") and not line.startswith("GET /bucket/?")]

    def start(self, **spec):
        """Serves the bucket as the Dataset "data"."""
        for path in self.bucket.rglob("*"):
            if path.is_file():
                self.store.upload_file(str(path), str(path.relative_to(self.bucket)))
        secret = dict(zip(("AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"), STORE_KEYS, strict=True))
        dataset = document({**source("s3", self.relay.url), "secret": secret}, **spec)
        (keys := self.folder / "s3-keys").write_text("".join(f"{name}={value}\n" for name, value in secret.items()))
        self.larder.start(dataset, ["--s3", self.address, "--s3-keys", keys], "1Gi", timeout=120)
        self.env.update(secret)
        if self.server:
            self.env["SQL_SERVER"] = self.stack.enter_context(
                self.server.running(self.folder / self.name, self.env, larder=self.env["AWS_ENDPOINT_URL"]))
        if self.name == "presto":  # its file metastore can only create local tables, so create an empty one and move it
            (self.folder / "empty").mkdir()
            self.run((self.folder / "empty").as_uri())
            table = self.folder / "presto/larder/example/sales/.prestoSchema"
            table.write_text(json.dumps({**json.loads(table.read_text()), "externalLocation": "s3://data/sales"}))
            table.with_name("..prestoSchema.crc").unlink(missing_ok=True)

    def run(self, *arguments):
        """Returns the last two words that the example prints: the row count and the total."""
        return self.command("sh" if self.example.endswith(".sh") else "python", EXAMPLES / self.example, *arguments).split()[-2:]
