"""Real Spark on three nodes, with and without the connector jar (make test SUITE=engines).

One session of each release serves all tests. Spark 4 reaches the gateways over TLS.
"""
import contextlib
import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest

import real_stores
import spark_cluster
from harness import ROOT, build_dir
from peer_cluster import document
from relay import Relay
from spark_cluster import KEYS, Spark
from test_gateway import client
from web import make_certificates, openssl

pytestmark = pytest.mark.heavy
JAR, PLAIN = "s3a", "s3"
ONLY_SPARK_3 = "this is tested with Spark 3"
ROWS = "SELECT id, id % 3 AS part, string(id * 7) AS text FROM range(0, 3000, 1, 3)"
TOTALS = "SELECT part, count(*), sum(id), max(text) FROM {} GROUP BY part ORDER BY part"


def start_release(c):
    """The gateway of release 6ff2012f, with the Dataset `released`."""
    tree = subprocess.check_output(["sh", ROOT / "mk/released.sh", "--quick", "6ff2012f"], text=True).strip()
    folder, name = c.folder / "released", f"{c.name}-old"
    for part in ("bin", "libexec"):
        shutil.copytree(pathlib.Path(tree, "build", part), folder / part)
    for directory in (folder / "tier", c.bucket.parent / "released"):
        directory.mkdir()
    source = {"anonymous": True, "s3": {"bucket": "released", "endpoint": c.endpoint}}
    (folder / "dataset.yaml").write_text(document("released", {"sources": [source], "write": {"mode": "WriteThrough"}}))
    c.stack.callback(subprocess.run, [folder / "bin/larder", "down", name, "--force"], check=False)
    subprocess.run([folder / "bin/larder", "up", "--daemon", "-f", folder / "dataset.yaml", "--name", name, "--state", folder / "state",
                    "--disk", f"{folder}/tier:256Mi", "--s3", f"{c.host}:7172", "--s3-keys", c.folder / "keys"], check=True)
    return f"http://{c.host}:7172"


def trust_gateways(c, jdk):
    """Renews their certificate for their addresses, which are known only now. Returns the JVM's option."""
    (c.folder / "ext").write_text("subjectAltName=" + ",".join(f"IP:{node.host}" for node in c.nodes))
    openssl(c.folder, "x509", "-req", "-in", "server.csr", "-CA", "ca.pem", "-CAkey", "ca.key", "-days", "2", "-extfile", "ext",
            "-out", "renewed.pem")
    (c.folder / "renewed.pem").rename(c.folder / "server.pem")
    subprocess.run([jdk / "bin/keytool", "-importcert", "-noprompt", "-file", "ca.pem", "-keystore", "trust.jks", "-storetype", "JKS",
                    "-storepass", "changeit"], cwd=c.folder, check=True)
    return f"-Djavax.net.ssl.trustStore={c.folder}/trust.jks"


@pytest.fixture(scope="module", params=[3, 4], ids=["spark3", "spark4"])
def session(request):
    uses_tls = request.param == 4
    spark = Spark(build_dir(), spark_cluster.TABLE_FORMATS if request.param == 3 else [spark_cluster.DELTA_4], request.param)
    with contextlib.ExitStack() as stack:
        folder = pathlib.Path(stack.enter_context(tempfile.TemporaryDirectory(dir="/var/tmp")))
        folder.chmod(0o755)
        make_certificates(folder)
        (folder / "server.key").chmod(0o644)
        tls = ["--s3-tls-cert", f"{folder}/server.pem", "--s3-tls-key", f"{folder}/server.key"] if uses_tls else []
        c = stack.enter_context(spark_cluster.larder_cluster(build_dir(), folder, f"e2e-{os.getpid()}-spark", "1Gi", *tls))
        (folder / "minio").mkdir()
        minio = c.stack.enter_context(real_stores.minio(folder / "minio", KEYS, c.host))
        client(minio, KEYS).create_bucket(Bucket="real-minio")
        servers = {"real-minio": minio} | ({"released": start_release(c)} if spark.major == 3 else {})
        c.others = {name: c.stack.enter_context(Relay(url, host=c.host)) for name, url in servers.items()}
        settings = {
            "spark.sql.files.maxPartitionBytes": "32m",
            "spark.locality.wait": "600s",  # else the result would depend on how busy this machine is
            "spark.sql.extensions": "io.delta.sql.DeltaSparkSessionExtension",
            "spark.sql.catalog.spark_catalog": "org.apache.spark.sql.delta.catalog.DeltaCatalog",
            "spark.databricks.delta.snapshotPartitions": "1",
            **{f"spark.hadoop.fs.s3a.bucket.{name}.endpoint": relay.url for name, relay in c.others.items()}}
        for scheme in (JAR, PLAIN) if spark.major == 3 else ():
            settings |= {f"spark.sql.catalog.{scheme}": "org.apache.iceberg.spark.SparkCatalog",
                         f"spark.sql.catalog.{scheme}.type": "hadoop", f"spark.sql.catalog.{scheme}.warehouse": f"{scheme}://lake/iceberg"}
        if uses_tls:
            settings["spark.hadoop.fs.s3a.endpoint"] = f"https://${{env.SPARK_LOCAL_IP}}:{spark_cluster.GATEWAY_PORT}"
        spark.start(c, settings, f"{spark_cluster.QUICK_JVM} {trust_gateways(c, spark.jdk) if uses_tls else ''}")
        spark_cluster.add_dataset(c, "lake", write={"mode": "WriteBack"}, cache={"span": "32Mi"})
        spark_cluster.add_dataset(c, "output", write={"mode": "WriteThrough"})
        yield c, spark


def test_tasks_run_where_their_data_is_and_it_is_cached_once(session):
    c, spark = session
    table = c.bucket.parent / "spanned/table"
    spark.write_table(table.as_uri(), 6, 20)
    table_bytes = sum(path.stat().st_size for path in table.iterdir())
    spark_cluster.add_dataset(c, "spanned", cache={"span": "32Mi"})
    held = spark_cluster.held_bytes(c)
    c.nodes[0].cli("load", "spanned", "--cluster")
    for _ in range(3):
        assert spark.scan(f"{JAR}://spanned/table") == [[6 * 20 * 128, 6 * 20 << 20]]
    crossed = spark_cluster.crossed_bytes(c, "spanned")
    print(f"{crossed} of {3 * table_bytes} bytes crossed nodes")
    assert crossed <= (3 * table_bytes / 100 if spark.major == 4 else table_bytes / 10)
    assert table_bytes <= spark_cluster.held_bytes(c) - held <= table_bytes * 1.1


def test_a_write_needs_fewer_calls_and_no_more_of_the_store(session):
    c, spark = session
    if spark.major == 4:
        pytest.skip(ONLY_SPARK_3)
    costs = {}
    for name in (f"{JAR}://output/first", f"{JAR}://output/jar", f"{PLAIN}://output/plain"):
        calls, requests = spark_cluster.gateway_calls(c), spark_cluster.store_requests(c)
        spark.write_eight_files(name)
        costs[name[:3]] = spark_cluster.gateway_calls(c) - calls, spark_cluster.store_requests(c) - requests
        stored = sorted(path.name[:5] for path in (c.bucket.parent / name.partition("://")[2]).iterdir())
        assert stored == ["_SUCC", *["part-"] * 8]
    print(costs)
    assert costs["s3a"][0] <= 0.6 * costs["s3:"][0] and costs["s3a"][1] <= 1.1 * costs["s3:"][1]


@pytest.mark.parametrize("kind", ["parquet", "delta", "iceberg"])
def test_a_table_has_the_same_rows_with_and_without_the_jar(session, kind):
    c, spark = session
    if (kind, spark.major) == ("iceberg", 4):
        pytest.skip("Iceberg has no runtime for Spark 4.2")

    def name(scheme):
        return f"{scheme}.db.rows" if kind == "iceberg" else f"{kind}.`{scheme}://lake/{kind}`"

    table, location = (f"{kind}_rows", f"LOCATION '{JAR}://lake/{kind}'") if kind != "iceberg" else (name(JAR), "")
    spark.sql("SET spark.sql.iceberg.locality.enabled = true")
    spark.sql(f"CREATE TABLE {table} USING {kind} PARTITIONED BY (part) {location} AS {ROWS}")
    spark.sql(f"INSERT INTO {table} BY NAME {ROWS}")
    c.nodes[0].cli("flush", "lake")
    assert any((c.bucket.parent / "lake" / kind).rglob("*.parquet"))
    expected = spark.sql(TOTALS.format(f"({ROWS} UNION ALL {ROWS})"))
    assert spark.sql(TOTALS.format(name(JAR))) == spark.sql(TOTALS.format(name(PLAIN))) == expected


@pytest.mark.parametrize("server", ["real-minio", "released"])
def test_other_servers_get_no_rename_and_keep_the_output(session, server):
    c, spark = session
    if spark.major == 4:
        pytest.skip(ONLY_SPARK_3)
    spark.write_eight_files(f"{JAR}://{server}/out")
    assert spark.sql(f"SELECT count(*), sum(id) FROM parquet.`{JAR}://{server}/out`") == [[80000, 80000 * 79999 // 2]]
    log = c.others[server].log
    assert any("x-larder-locations" in line for line in log) and not any("renameObject" in line for line in log)
