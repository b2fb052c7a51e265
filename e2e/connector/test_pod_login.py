"""Plain S3A logs in at the gateway with the token of a pod, as docs/jobs/query-tables.md describes (make test SUITE=engines)."""
import concurrent.futures
import contextlib
import ctypes
import json
import os
import socket
import subprocess
import zipfile

import pytest

from engine_programs import class_path, maven, python_environment
from harness import ROOT, build_dir, file_dataset
from pod_world import pod_world
from programs import debian_jdk
from relay import Relay
from spark_cluster import QUICK_JVM, S3A
from test_cluster import write
from test_java_engines import hadoop
from test_masters import api  # noqa: F401
from web import make_certificates

pytestmark = [pytest.mark.heavy, pytest.mark.cluster]
CLONE_NEWNET = 0x40000000
SCRATCH = "apiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: out}\nspec: {write: {mode: Scratch}}\n"


def leave_the_network():
    """Moves this thread, and what it starts, into a network namespace that has only a loopback device."""
    if ctypes.CDLL(None, use_errno=True).unshare(CLONE_NEWNET):
        raise OSError(ctypes.get_errno(), "cannot make a network namespace")
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)


class Door(Relay):
    """Listens in the network namespace of the thread @inside, and forwards in ours."""

    def __init__(self, url, inside):
        self.inside = inside
        super().__init__(url)

    def server_bind(self):
        self.socket.close()
        self.socket = self.inside.submit(socket.socket).result()
        super().server_bind()


class Job:
    """A pod of the account other/one, which may read vision/set and vision/out, but not vision/secret.

    It reaches nothing but the gateway, at @address, since an SDK that ignores a setting sends its token to Amazon.
    """

    def __init__(self, world, folder, stack):
        self.folder = folder
        for name in "set", "secret":
            write(world.folder / name / "a", f"in {name}\n".encode())
            world.tell(name, file_dataset(world.folder / name, name))
        world.tell("out", SCRATCH)
        world.wait_ready("set", "secret", "out")
        world.s3_keys.write_text("AWS_ACCESS_KEY_ID=other\nAWS_SECRET_ACCESS_KEY=static\nLARDER_NAMESPACE=other\n")
        (world.folder / "new").write_text(json.dumps({"signingKey": "k" * 64, "accounts": {"other/one": "vision/set,vision/out,"}}))
        (world.folder / "new").rename(f"{world.s3_keys}.accounts")
        (folder / "token").write_text(world.kube.pod_token("other", "one", "job", "larder-s3"))
        self.inside = stack.enter_context(concurrent.futures.ThreadPoolExecutor(1, initializer=leave_the_network))
        relay = stack.enter_context(Door(f"http://127.0.0.1:{world.s3_port}", self.inside))
        self.address = relay.url.removeprefix("http://")

    def run(self, *words, text="", **more):
        env = {"PATH": os.environ["PATH"], "HOME": str(self.folder), "AWS_EC2_METADATA_DISABLED": "true", "AWS_REGION": "us-east-1",
               "AWS_ROLE_ARN": "arn:aws:iam::000000000000:role/larder", "AWS_WEB_IDENTITY_TOKEN_FILE": f"{self.folder}/token",
               "JAVA_TOOL_OPTIONS": f"{QUICK_JVM} -Djava.io.tmpdir={self.folder}", **more}
        return self.inside.submit(subprocess.run, words, input=text, env=env, cwd=self.folder, capture_output=True, text=True,
                                  timeout=600, check=False).result()


def settings(folder, endpoint, provider):
    return {"fs.s3a.endpoint": endpoint, "fs.s3a.path.style.access": "true", "fs.s3a.aws.credentials.provider": provider,
            "hadoop.tmp.dir": folder}


def test_hadoop_with_sdk_2_logs_in_and_gets_only_its_grants(api, folder):
    jars = class_path(*hadoop("3.5.0"), "org.apache.hadoop:hadoop-common:3.5.0:tests", "org.assertj:assertj-core:3.12.2")
    write(folder / "conf/core-site.xml", b"<configuration/>")
    with pod_world(api) as world, contextlib.ExitStack() as stack:
        job = Job(world, folder, stack)
        endpoint = f"http://{job.address}"
        options = settings(folder, endpoint, "software.amazon.awssdk.auth.credentials.WebIdentityTokenFileCredentialsProvider")

        def shell(*words):
            return job.run("java", "-cp", f"conf:{jars}", "org.apache.hadoop.fs.FsShell",
                           *(f"-D{key}={value}" for key, value in options.items()), *words, AWS_ENDPOINT_URL=endpoint)

        done = shell("-cat", "s3a://vision.set/a", "s3a://vision.secret/a")
        assert (done.returncode, done.stdout) == (1, "in set\n"), done.stderr[-4000:]
        assert [line for line in done.stderr.splitlines() if "vision.secret" in line and "Status Code: 403" in line], done.stderr[-4000:]
        done = shell("-touchz", "s3a://vision.out/new")
        assert done.returncode == 1 and "AccessDenied" in done.stderr, done.stderr[-4000:]


def test_spark_with_sdk_1_logs_in_over_tls_and_gets_only_its_grants(api, folder):
    python, (connector, sdk) = python_environment(build_dir(), "spark") / "bin/python", map(maven, S3A)
    jdk = debian_jdk()
    make_certificates(folder)
    (folder / "server.key").chmod(0o644)
    tls = "--s3-tls-cert", folder / "server.pem", "--s3-tls-key", folder / "server.key"
    with pod_world(api, *tls) as world, contextlib.ExitStack() as stack:
        job = Job(world, folder, stack)
        with zipfile.ZipFile(sdk) as jar:
            endpoints = json.loads(jar.read("com/amazonaws/partitions/endpoints.json"))
        for partition in endpoints["partitions"]:
            for endpoint in partition["services"]["sts"]["endpoints"].values():
                endpoint["hostname"] = job.address
        write(folder / "sts/com/amazonaws/partitions/override/endpoints.json", json.dumps(endpoints).encode())
        done = job.run("keytool", "-importcert", "-noprompt", "-file", "ca.pem", "-keystore", "trust.jks", "-storetype", "JKS",
                       "-storepass", "changeit")
        assert done.returncode == 0, done.stdout + done.stderr
        s3a = settings(folder, f"https://{job.address}", "com.amazonaws.auth.WebIdentityTokenCredentialsProvider")
        options = {"spark.master": "local[1]", "spark.ui.enabled": "false",
                   "spark.driver.extraClassPath": f"{folder}/sts:{connector}:{sdk}",
                   "spark.driver.extraJavaOptions": f"-Djavax.net.ssl.trustStore={folder}/trust.jks",
                   **{f"spark.hadoop.{key}": value for key, value in s3a.items()}}
        statements = ("SELECT * FROM text.`s3a://vision.set/a`",
                      "CREATE TEMPORARY VIEW secret USING text OPTIONS (path 's3a://vision.secret/a')",
                      "INSERT OVERWRITE DIRECTORY 's3a://vision.out/new' USING text SELECT 'written'")
        done = job.run(python, ROOT / "bench/spark_sql.py", *(f"{key}={value}" for key, value in options.items()),
                       text="\n".join(statements), SPARK_LOCAL_IP="127.0.0.1", SPARK_LOCAL_HOSTNAME="localhost", PYSPARK_PYTHON=python,
                       JAVA_HOME=jdk)
        replies = [json.loads(line) for line in done.stdout.splitlines() if line.startswith(('{"rows"', '{"error"'))]
        assert len(replies) == 3, done.stderr[-4000:]
        assert replies[0].get("rows") == [["in set"]], replies[0]
        for reply in replies[1:]:
            assert "AccessDeniedException" in reply.get("error", "") and "Status Code: 403" in reply["error"], reply
