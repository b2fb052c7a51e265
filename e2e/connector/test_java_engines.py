"""Hadoop's contract tests, MapReduce, Hive and NiFi against the gateway (make test SUITE=engines)."""
import contextlib
import hashlib
import hmac
import os
import pathlib
import shutil
import subprocess
import time
import xml.etree.ElementTree
import xml.sax.saxutils

import pytest

from engine_programs import class_path, maven
from harness import build_dir, random_bytes
from programs import debian_jdk
from spark_cluster import QUICK_JVM, connector_jar
from test_gateway import KEYS, get
from test_gateway_buckets import BUCKET, dataset, start, store  # noqa: F401
from test_gateway_nodes import GatewayCluster
from writable import MIB, flush

pytestmark = pytest.mark.heavy
HERE = pathlib.Path(__file__).parent
JUNIT = "org.junit.platform:junit-platform-console-standalone:6.1.3"
HIVE = ("org.apache.hive:hive-exec:4.0.1", "org.apache.hive:hive-standalone-metastore-server:4.0.1", "-org.pentaho:*",
        "org.apache.hadoop:hadoop-hdfs:3.3.4", "org.apache.hadoop:hadoop-hdfs-client:3.3.4",
        "-org.apache.hadoop:hadoop-client-api", "-org.apache.hadoop:hadoop-client-runtime")
# Left to itself, Maven takes Avro's older jackson-core, which Hadoop's jackson-databind cannot use.
MINICLUSTER = ("org.apache.hadoop:hadoop-minicluster:3.5.0", "com.fasterxml.jackson.core:jackson-core:2.18.6")
NIFI = ("org.apache.nifi:nifi-aws-processors:1.4.0", "org.apache.nifi:nifi-mock:1.4.0", "org.apache.nifi:nifi-api:1.4.0",
        "org.apache.nifi:nifi-ssl-context-service-api:1.4.0", "junit:junit:4.13.2", "javax.xml.bind:jaxb-api:2.3.1")
OPENS = [f"--add-opens=java.base/java.{name}=ALL-UNNAMED"
         for name in ("lang", "net", "nio", "util", "util.regex", "util.concurrent.atomic")]
NOT_FOR_S3A = {"testRenameDirIntoExistingDir"}  # S3A refuses a target that is not empty, and so must the jar


def hadoop(version):
    return [f"org.apache.hadoop:hadoop-{name}:{version}" for name in ("aws", "common", "mapreduce-client-jobclient")]


def temporary_keys():
    """S3A's settings for keys like those of a login at a GatewayCluster."""
    token = f"{int(time.time()) + 3600} user default/data:rw".encode().hex()
    mac = hmac.new(hashlib.sha256(b"k" * 32).digest(), token.encode(), "sha256").hexdigest()
    return {"fs.s3a.access.key": mac[:20], "fs.s3a.secret.key": mac[20:60], "fs.s3a.session.token": token}


def write_site(folder, endpoint, more, name="core-site.xml"):
    settings = {"fs.s3a.impl": "dev.larder.hadoop.LarderFileSystem", "fs.s3.impl": "org.apache.hadoop.fs.s3a.S3AFileSystem",
                "fs.s3a.endpoint": endpoint, "fs.s3a.endpoint.region": "us-east-1", "fs.s3a.path.style.access": "true",
                "fs.s3a.access.key": KEYS[0], "fs.s3a.secret.key": KEYS[1], "hadoop.tmp.dir": folder,
                "mapreduce.jobtracker.staging.root.dir": folder, **more}
    properties = (f"<property><name>{key}</name><value>{xml.sax.saxutils.escape(str(value))}</value></property>"
                  for key, value in settings.items())
    (folder / name).write_text(f"<configuration>{''.join(properties)}</configuration>")


def java(jdk, folder, jars, sources, *arguments):
    """Compiles the files @sources and runs Java, from @jdk or else from the PATH. Returns the finished process."""
    search = f"{jdk}/bin:{os.environ['PATH']}" if jdk else os.environ["PATH"]
    home = pathlib.Path(shutil.which("java", path=search)).resolve().parents[1]  # YARN starts its containers from there
    path = ":".join(map(str, [folder, *jars]))
    subprocess.run(["javac", *(f"-J{option}" for option in QUICK_JVM.split()), "-proc:none", "-nowarn", "-encoding", "UTF-8", "-cp", path,
                    "-d", folder, *(HERE / name for name in sources)], env={**os.environ, "PATH": search}, check=True)
    return subprocess.run(["java", *QUICK_JVM.split(), *OPENS, f"-Djava.io.tmpdir={folder}", "-cp", path, *arguments], cwd=folder,
                          env={"PATH": search, "LANG": "C.UTF-8", "AWS_EC2_METADATA_DISABLED": "true", "JAVA_HOME": str(home)},
                          capture_output=True, text=True, timeout=1200, check=False)


def objects_of(minio, prefix):
    keys = [one["Key"] for one in minio.list_objects_v2(Bucket=BUCKET, Prefix=prefix)["Contents"] if not one["Key"].endswith("/")]
    return {key.removeprefix(prefix): get(minio, key, BUCKET) for key in keys}


def printed(done, prefix):
    assert done.returncode == 0, done.stderr[-6000:]
    return [line.removeprefix(prefix) for line in done.stdout.splitlines() if line.startswith(prefix)]


@pytest.mark.parametrize("version, mode", [("3.3.4", "WriteBack"), ("3.5.0", "WriteThrough")])
def test_the_rename_contract_and_mapreduce(folder, version, mode):
    jdk = debian_jdk() if version == "3.3.4" else None  # it cannot be installed from inside the cluster's network
    jars = [connector_jar(build_dir()), maven(JUNIT),
            class_path(*hadoop(version), f"org.apache.hadoop:hadoop-common:{version}:tests", "org.assertj:assertj-core:3.12.2")]
    (work := folder / "java").mkdir()
    with contextlib.ExitStack() as stack:
        cluster = GatewayCluster(folder, stack, mode=mode, quiet=True)
        for name in ("one", "two%20%3C%26%3E%2B"):
            cluster.origin.put(f"words/{name}", b"a b\na\n")
        options = ("is-blobstore", "is-case-sensitive", "rename-creates-dest-dirs", "rename-remove-dest-if-empty-dir",
                   "supports-strict-exceptions")
        write_site(work, cluster.nodes[0].s3.meta.endpoint_url,
                   {**{f"fs.contract.{option}": "true" for option in options}, "fs.s3a.retry.limit": 1, **temporary_keys(),
                    **{f"fs.contract.test.fs.{scheme}": f"{scheme}://data/" for scheme in ("s3a", "s3")}})
        done = java(jdk, work, jars, ["RenameContract.java", "Jobs.java"], "org.junit.platform.console.ConsoleLauncher", "execute",
                    "--reports-dir=reports", *(f"--select-class={name}" for name in ("RenameContract", "RenameContract$Plain", "Jobs")))
        results = {}
        for report in work.glob("reports/*.xml"):
            for case in xml.etree.ElementTree.parse(report).iter("testcase"):
                problem = next((found.text for kind in ("failure", "error") for found in case.iter(kind)), None)
                results.setdefault(case.get("classname"), {})[case.get("name").removesuffix("()")] = problem
        assert len(results.get("RenameContract", ())) >= 10 and len(results["Jobs"]) == 2, done.stdout[-3000:] + done.stderr[-3000:]
        failed = {suite: {name: problem[:1500] for name, problem in cases.items() if problem} for suite, cases in results.items()}
        print({suite: (len(results[suite]), list(failed[suite])) for suite in results})
        assert failed["Jobs"] == {}
        assert failed["RenameContract"].keys() <= failed["RenameContract$Plain"].keys() & NOT_FOR_S3A, failed
        flush(cluster.nodes[0])
        assert (cluster.bucket / "counts/part-r-00000").read_text() == "a\t4\nb\t2\n"


def test_mapreduce_on_yarn(folder):
    jars = [connector_jar(build_dir()), maven(JUNIT), class_path(*hadoop("3.5.0"), *MINICLUSTER)]
    (work := folder / "java").mkdir()
    with contextlib.ExitStack() as stack:
        cluster = GatewayCluster(folder, stack, mode="WriteBack", quiet=True)
        for name in ("one", "two"):
            cluster.origin.put(f"words/{name}", b"a b\na\n")
        write_site(work, cluster.nodes[0].s3.meta.endpoint_url, temporary_keys())
        write_site(work, cluster.nodes[0].s3.meta.endpoint_url, {
            **temporary_keys(), "yarn.app.mapreduce.am.staging-dir": work / "staging", "mapreduce.map.speculative": "false",
            "yarn.nodemanager.disk-health-checker.enable": "false", "yarn.app.mapreduce.am.command-opts": QUICK_JVM,
            "mapreduce.am.max-attempts": 1,
            "mapred.child.java.opts": QUICK_JVM, "yarn.nodemanager.admin-env": "AWS_EC2_METADATA_DISABLED=true"},
            "mapred-site.xml")
        done = java(None, work, jars, ["Jobs.java", "OnYarn.java"], "OnYarn")
        for log in sorted(work.glob("**/container_*/s*")):  # pytest shows them after a failure
            print(log.relative_to(log.parents[1]), log.read_text()[-3000:])
        assert printed(done, "containers: ") == ["2", "1"]
        flush(cluster.nodes[0])
        assert sorted(path.name for path in (cluster.bucket / "counts").iterdir()) == ["_SUCCESS", "part-r-00000"]


def test_hive_reads_a_table_and_writes_another(store, instance, folder):
    jars = [connector_jar(build_dir()), class_path(*HIVE, *hadoop("3.3.4"))]
    store.put_object(Bucket=BUCKET, Key="sales/year=2025/a.csv", Body=b"1,10\n2,20\n")
    store.put_object(Bucket=BUCKET, Key="sales/year=2026/b.csv", Body=b"3,5\n")
    start(instance, dataset(store, "data", write={"mode": "WriteBack"}))
    (work := folder / "java").mkdir()
    write_site(work, instance.endpoint, {})
    write_site(work, instance.endpoint, {
        "javax.jdo.option.ConnectionURL": "jdbc:derby:memory:metastore;create=true", "datanucleus.schema.autoCreateAll": "true",
        "hive.metastore.schema.verification": "false", "hive.metastore.try.direct.sql": "false", "hive.in.test": "true",
        "hive.metastore.warehouse.dir": work / "warehouse", "hive.exec.scratchdir": work / "scratch", "hive.execution.engine": "mr",
        "hive.exec.submit.local.task.via.child": "false", "hive.stats.autogather": "false", "hive.stats.column.autogather": "false",
        "hive.cbo.enable": "false", "hive.query.results.cache.enabled": "false"}, "hive-site.xml")
    columns = "(id INT, amount INT) PARTITIONED BY (year INT)"
    done = java(debian_jdk(), work, jars, ["HiveQueries.java"], "HiveQueries",
                f"CREATE EXTERNAL TABLE sales {columns} ROW FORMAT DELIMITED FIELDS TERMINATED BY ',' LOCATION 's3a://data/sales'",
                "MSCK REPAIR TABLE sales", f"CREATE EXTERNAL TABLE copied {columns} STORED AS ORC LOCATION 's3a://data/copied'",
                "INSERT OVERWRITE TABLE copied PARTITION (year) SELECT * FROM sales",
                "SELECT 'total', year, sum(amount) FROM copied GROUP BY year")
    assert sorted(printed(done, "row: total\t")) == ["2025\t30", "2026\t5"]
    flush(instance)
    stored = objects_of(store, "copied/")
    assert sorted((os.path.dirname(name), data[:3]) for name, data in stored.items()) == [("year=2025", b"ORC"), ("year=2026", b"ORC")]


def test_nifi_puts_lists_fetches_and_deletes(store, instance, folder):
    jars = [class_path(*NIFI)]
    store.put_object(Bucket=BUCKET, Key="stored", Body=b"from the store")
    start(instance, dataset(store, "data", write={"mode": "WriteThrough"}))
    (work := folder / "java").mkdir()
    (work / "conf/state").mkdir(parents=True)
    (work / "large").write_bytes(large := random_bytes(51 * MIB, 1))  # NiFi's smallest part has 50 MiB
    done = java(debian_jdk(), work, jars, ["NifiFlow.java"], "NifiFlow", instance.endpoint, *KEYS, work / "large")
    assert printed(done, "listed: ") == ["flow/large", "flow/small", "stored"]
    is_right = objects_of(store, "") == {"flow/large": large, "stored": b"from the store"}
    assert is_right
