"""Spark's own Kubernetes scheduler with the connector jar, on the pod network (make test SUITE=cluster).

The cluster has no registry, so the pods are BusyBox with Debian's Java, and this machine's Python and Spark mounted into them.
"""
import contextlib
import json
import subprocess

import pytest

import spark_cluster
from harness import ROOT, build_dir
from installed import BIN, LONG, REGISTRY, pod, wait_for
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store
from spark_cluster import Spark

pytestmark = pytest.mark.cluster
FILES, LINES, LINE_BYTES = 9, 2560, 8192
TABLE_BYTES = FILES * LINES * LINE_BYTES
# What the entry point of Spark's image does for an executor.
EXECUTOR = ('env | sed -n "s/^SPARK_JAVA_OPT_[0-9]*=//p" >/data/options; exec $JAVA_HOME/bin/java @/data/options -Xmx512m '
            '-cp "$JARS:$SPARK_HOME/jars/*" org.apache.spark.scheduler.cluster.k8s.KubernetesExecutorBackend '
            "--driver-url $SPARK_DRIVER_URL --executor-id $SPARK_EXECUTOR_ID --cores 1 --app-id $SPARK_APPLICATION_ID "
            "--hostname $SPARK_EXECUTOR_POD_IP --resourceProfileId $SPARK_RESOURCE_PROFILE_ID --podName $SPARK_EXECUTOR_POD_NAME")


def spark_pod(spark, name, **spec):
    made = pod(name, {"emptyDir": {}}, securityContext={"runAsUser": 0}, **spec)
    paths = {"/usr": "/usr", "/lib": "/usr/lib", "/lib64": "/usr/lib64", "/etc/passwd": "/etc/passwd",
             "/etc/java-17-openjdk": "/etc/java-17-openjdk", "/site": spark.home.parent, "/driver.py": ROOT / "bench/spark_sql.py",
             **{f"/jars/{jar.name}": jar for jar in spark.jars}}
    container = made["spec"]["containers"][0]
    for number, (inside, outside) in enumerate(paths.items()):
        made["spec"]["volumes"].append({"name": f"host-{number}", "hostPath": {"path": str(outside)}})
        container["volumeMounts"].append({"name": f"host-{number}", "mountPath": inside, "readOnly": True})
    env = {"JAVA_HOME": str(spark.jdk), "SPARK_HOME": "/site/pyspark", "JARS": "/jars/*", "HOME": "/data", "PATH": "/usr/bin:/bin",
           "PYTHONPATH": "/site", "PYSPARK_PYTHON": "/usr/bin/python3", "AWS_EC2_METADATA_DISABLED": "true",
           "JAVA_TOOL_OPTIONS": f"{spark_cluster.QUICK_JVM} -Djava.io.tmpdir=/data"}
    container.update(env=[{"name": key, "value": value} for key, value in env.items()], workingDir="/data",
                     envFrom=[{"secretRef": {"name": "larder-s3"}}])
    return made


@contextlib.contextmanager
def application(cluster, space, spark, name, executors):
    """Runs in client mode, with the variable that cluster mode gives its driver. Each executor is on another node."""
    apart = {"labelSelector": {"matchLabels": {"spark-app-selector": name}}, "topologyKey": "kubernetes.io/hostname"}
    template = spark_pod(spark, "executor", affinity={"podAntiAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [apart]}})
    template["spec"]["containers"][0]["command"] = ["/bin/sh", "-c", EXECUTOR]
    space.kubectl("exec", "-i", "driver", "--", "sh", "-c", "cat >executor.json", text=json.dumps(template))
    settings = {**{key: value for key, value in spark_cluster.SETTINGS.items() if not key.endswith(".key")},
                "spark.master": "k8s://https://kubernetes.default.svc", "spark.app.id": name, "spark.executor.instances": executors,
                "spark.driver.host": space.get("pod/driver")["status"]["podIP"], "spark.kubernetes.namespace": space.name,
                "spark.kubernetes.container.image": f"{REGISTRY}/busybox:1", "spark.kubernetes.executor.request.cores": "10m",
                "spark.kubernetes.executor.podTemplateFile": "/data/executor.json", "spark.sql.files.maxPartitionBytes": "32m",
                "spark.locality.wait": "600s", "spark.hadoop.fs.s3a.endpoint": "http://larder-s3.larder.svc"}
    words = [BIN / "kubectl", "-n", space.name, "exec", "-i", "driver", "--", "env", f"SPARK_APPLICATION_ID={name}",
             "/usr/bin/python3", "/driver.py", "spark.driver.extraClassPath=/jars/*",
             *(f"{key}={value}" for key, value in settings.items())]
    with subprocess.Popen(words, env=cluster.environment, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT,
                          text=True) as spark.driver:
        try:
            def phases():
                assert spark.driver.poll() is None, spark.driver.stdout.read()[-4000:]
                found = [one["status"]["phase"] for one in space.all("pods", f"-lspark-app-selector={name}")]
                assert "Failed" not in found, space.kubectl("logs", f"-lspark-app-selector={name}", "--tail=30", check=None)
                return found
            wait_for("the executors", phases, LONG, lambda found: found == ["Running"] * executors)
            yield
            spark.driver.communicate(timeout=LONG)
        finally:
            spark.driver.kill()


def test_tasks_run_in_the_pods_beside_their_data(folder):
    spark = Spark(build_dir())
    spark.folder = folder
    with own_cluster() as cluster, own_store() as store:
        def total(field):
            pages = (cluster.home.kubectl("exec", one["metadata"]["name"], "--", "larder", "status", "jobs/table", "--output=json")
                     for one in cluster.own("node"))
            return sum(int(json.loads(page)["datasets"][0][field]) for page in pages)

        def held_bytes():
            return sum(int(cluster.inside(node, "du", "-sk", "/var/lib/larder").split()[0]) << 10 for node in cluster.nodes)

        def scan():
            """Returns the part of the table that has crossed nodes."""
            before = total("peer_bytes")
            assert spark.sql("SELECT count(*), sum(length(value) + 1) FROM text.`s3a://table/`") == [[FILES * LINES, TABLE_BYTES]]
            return (total("peer_bytes") - before) / TABLE_BYTES

        space = cluster.space("jobs")
        helm(cluster, "install", CHART, "--create-namespace", "--set=s3.enabled=true,s3.plaintext=true,s3.namespaces={jobs}", *WAIT)
        cluster.settle()
        for number in range(FILES):
            store.put(f"table/{number}.txt", (b"%*d\n" % (LINE_BYTES - 1, number)) * LINES)
        empty = held_bytes()
        space.apply(dataset(store, "table", "table", cache={"span": "32Mi"}, preload={}),
                    dataset(store, "out", "out", write={"mode": "WriteThrough"}))
        assert "cache.span cannot be" in space.kubectl("patch", "dataset/table", "--type=merge", '-p{"spec":{"cache":{"span":"64Mi"}}}',
                                                       check=False)
        space.kubectl("create", "rolebinding", "spark", "--clusterrole=edit", "--serviceaccount=jobs:default")
        space.wait("dataset/table", "Warm")
        space.until("secret/larder-s3", lambda found: found.get("data"))
        cluster.home.kubectl("annotate", "pods", "--all", "refresh=secrets")
        space.apply(spark_pod(spark, "driver"))
        space.wait("pod/driver")

        with application(cluster, space, spark, "three", 3):
            crossed = [scan() for _ in range(2)]
            held = (held_bytes() - empty) / TABLE_BYTES
            print(f"\nthree executors: crossed {crossed}, held {held:.2f}")
            assert max(crossed) <= 0.1 and held <= 1.1
            spark.write_eight_files("s3a://out/result")
            assert len(list(store.root.glob("bucket/out/result/part-*"))) == 8

        with application(cluster, space, spark, "two", 2):  # the files of the third node are copied at their second read
            crossed = [scan() for _ in range(4)]
            print(f"two executors: crossed {crossed}")
            assert crossed[-1] <= 0.1
