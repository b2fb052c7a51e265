"""kubectl larder top, ui and bundle, traces and the dashboard, on a real cluster (make test SUITE=cluster)."""
import base64
import contextlib
import json
import re
import subprocess
import tarfile

import pytest
import yaml

import observe
from basics import ROOT, free_port
from installed import LONG, claim, larder, pod, wait_for
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store
from observe import get, request

pytestmark = pytest.mark.cluster
SECRET, SIZE = "hunter2-4f1c9a", 20 << 20
TENANT = "--as=alice", "-n", "vision"


@pytest.fixture(scope="module")
def cluster():
    """Each node has read vision/data once."""
    program = observe.jaeger_program()
    with own_cluster() as one, own_store() as store, observe.jaeger(program, collector := f"{one.host}:{free_port()}") as one.jaeger:
        env = [{"name": "OTEL_EXPORTER_OTLP_ENDPOINT", "value": f"http://{collector}"},
               {"name": "OTEL_EXPORTER_OTLP_HEADERS", "value": f"x-team={SECRET}"}]
        helm(one, "install", CHART, "--create-namespace", f"--set-json=node.env={json.dumps(env)}", "--set=log.format=json", *WAIT)
        store.put("data/model", bytes(SIZE))
        one.vision, other = one.space("vision"), one.space("payroll")
        one.vision.kubectl("create", "rolebinding", "alice", "--clusterrole=view", "--user=alice")
        other.kubectl("create", "secret", "generic", "keys", f"--from-literal=token={SECRET}")
        signed = larder("Dataset", "signed", sources=[{"http": {"url": f"{store.endpoint}/bucket/none?sig={SECRET}"}, "anonymous": True}])
        other.kubectl("apply", "-f", "-", text=json.dumps(signed))  # client-side, which copies it into an annotation
        other.apply(dataset(store, "out", "out", write={"mode": "WriteBack"}))
        one.vision.apply(dataset(store, "data", "data"), *(pod(node, claim("data"), node) for node in one.nodes))
        one.vision.wait("pods", "Ready", "--all")
        for node in one.nodes:
            assert int(one.vision.sh(node, "cat /data/model | wc -c")) == SIZE
        yield one


@contextlib.contextmanager
def console(cluster, *words):
    with observe.running(["kubectl", "larder", "ui", "--listen=127.0.0.1:0", *words], env=cluster.environment, stdout=subprocess.PIPE,
                         text=True) as process:
        yield observe.console_url(process.stdout.readline()) + "api/"


def test_an_administrator_sees_the_cluster(cluster):
    seen = json.loads(cluster.kubectl("larder", "top", "-ojson"))
    assert sorted(n["name"] for n in seen["nodes"] if n["state"] == "READY") == cluster.nodes and len(seen["masters"]) == 3
    assert seen["total"]["read_bytes"] >= 3 * SIZE and seen["total"]["saved_bytes"] > SIZE and "rates" in seen["total"]
    assert "payroll/signed" in str(seen["problems"]) and "payroll" not in cluster.kubectl("larder", "top", "-n", "vision")
    with console(cluster) as api:
        assert len(get(api + "overview")["datasets"]) == 3
        assert sorted(n["name"] for n in get(api + "files?dataset=vision/data")["entries"][0]["nodes"]) == cluster.nodes


def test_the_namespace_option_restricts_every_login(cluster, folder):
    (folder / "keys").write_text("AWS_ACCESS_KEY_ID=all\nAWS_SECRET_ACCESS_KEY=all-secret\n"
                                 "AWS_ACCESS_KEY_ID=vision\nAWS_SECRET_ACCESS_KEY=vision-secret\nLARDER_NAMESPACE=vision\n")
    with console(cluster, "-n", "payroll", "--keys", folder / "keys") as api:
        for login, count, status in ("all:all-secret", 2, 200), ("vision:vision-secret", 0, 403):
            seen = get(api + "overview", login=login)
            assert len(seen["datasets"]) == count and "vision" not in str(seen) and "nodes" not in seen
            assert [request(f"{api}files?dataset={name}", login=login)[0] for name in ("payroll/out", "vision/data")] == [status, 403]


def test_a_tenant_sees_their_namespace(cluster):
    cluster.kubectl("larder", "load", "vision/data")
    cluster.vision.until("dataset/data", lambda found: found["status"].get("bytesRead", 0) >= 3 * SIZE)
    with console(cluster, *TENANT) as api:
        seen = get(api + "overview")
        assert [d["name"] for d in seen["datasets"]] == ["vision/data"] and seen["total"]["hit_percent"] > 33
        assert [j["state"] for j in seen["jobs"]] == ["COMPLETE"] and "nodes" not in seen and seen["problems"] == []
        assert request(api + "files?dataset=payroll/signed")[0] == request(api + "files?dataset=vision/data")[0] == 403
    assert "vision/data" in cluster.kubectl("larder", "top", *TENANT)
    assert "cannot list" in cluster.kubectl("larder", "top", "--as=alice", "-A", check=False)


def test_a_pods_read_is_traced_across_nodes(cluster):
    def hosts(trace):
        return {tag["value"] for process in trace["processes"].values() for tag in process["tags"] if tag["key"] == "host.name"}
    wait_for("a trace of two pods", lambda: any(len(hosts(trace)) > 1 for trace in get(
        f"{cluster.jaeger}/traces?service=larder-node&limit=1000")["data"]), LONG)


def test_the_bundle_has_logs_and_status_but_no_secret(cluster, folder):
    command = "larder", "bundle", "--file", folder / "b.tar.gz"
    cluster.kubectl(*command)
    assert "File exists" in cluster.kubectl(*command, check=False)
    with tarfile.open(folder / "b.tar.gz") as archive:
        files = {member.name: archive.extractfile(member).read().decode() for member in archive}
    for name, text in files.items():
        assert not re.search(f"{SECRET}|{base64.b64encode(SECRET.encode()).decode()}|PRIVATE KEY|eyJhbGci", text), name
        assert not name.endswith(".json") or json.loads(text) is not None
    assert "bucket/none?" in files["larder-bundle/cluster/datasets.larder.dev.json"]
    for one in cluster.own("node"):
        directory = f"larder-bundle/{one['metadata']['name']}"
        assert "node ready" in files[f"{directory}/node.log"] and json.loads(files[f"{directory}/status.json"])["tiers"]
        assert "member-watch" in {task["name"] for task in json.loads(files[f"{directory}/tasks.json"])["tasks"]}
    assert "skipped cluster/pods" in cluster.kubectl("larder", "bundle", "--file", folder / "tenant.tar.gz", *TENANT, check=False)


def test_every_panel_and_every_metric_of_an_alert_has_data(cluster, folder):
    files = ROOT / "charts/larder/files"
    panels = json.loads((files / "dashboard.json").read_text())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "5m") for panel in panels for target in panel["targets"]]
    rules = yaml.safe_load((files / "alerts.yaml").read_text())["groups"][0]["rules"]
    queries += [selector for rule in rules for selector in re.findall(r"larder_\w+(?:\{.*?\})?", rule["expr"])]
    queries.remove("larder_backup_behind")  # exported only with scheduled backups; test_durability.py has those
    queries.remove("larder_peer_sick")  # exported only while a node is sick
    queries.remove("larder_snapshot_schedule_failing")  # exported only for a schedule; test_snapshots.py has those
    targets = [f"{one['status']['podIP']}:{port['containerPort']}" for one in cluster.home.all("pods")
               for container in one["spec"]["containers"] for port in container.get("ports", []) if port.get("name") == "metrics"]
    with observe.prometheus(folder, targets) as ask:
        wait_for("a scrape of all pods", lambda: ask("sum(up)") == [len(targets)], LONG)
        cluster.kubectl("larder", "evict", "vision/data")
        cluster.vision.sh(cluster.nodes[0], "dd if=/data/model of=/dev/null bs=1M iflag=direct")
        wait_for("data for each query", lambda: [query for query in queries if not ask(query)], 60, lambda empty: not empty)
