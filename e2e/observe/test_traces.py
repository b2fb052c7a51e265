"""Traces, read back from Jaeger, and logs with their trace ids, read back from OpenSearch."""
import contextlib
import http.server
import json
import socket
import threading

import boto3
import botocore.config
import pytest

import observe
import peer_cluster
from harness import ROOT, build_dir, file_dataset, s3_dataset, wait_for
from network import Network, ip
from observe import get, request

TRACE, PARENT = "4bf92f3577b34da6a3ce929d0e0e4736", "00f067aa0ba902b7"


@pytest.fixture
def silent_collector(monkeypatch):
    """Accepts connections and never answers."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        server.settimeout(60)
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{server.getsockname()[1]}")
        yield server


def fail_a_read(origin, instance):
    origin.fault(status=403, code="AccessDenied")
    with pytest.raises(PermissionError):
        (instance.mount / "f").read_bytes()


def records(log):
    return [json.loads(line) for line in log.splitlines() if line.startswith("{")]


def test_a_hung_collector_costs_only_spans(origin, instance, silent_collector, monkeypatch):
    for name, value in {"BSP_MAX_QUEUE_SIZE": "8", "EXPORTER_OTLP_TIMEOUT": "3600000", "EXPORTER_OTLP_HEADERS": "api-key=a%20b"}.items():
        monkeypatch.setenv(f"OTEL_{name}", value)
    for n in range(40):
        origin.put(n, b"%d" % n)
    instance.start(s3_dataset(origin.endpoint))
    assert [int((instance.mount / str(n)).read_text()) for n in range(40)] == list(range(40))
    with silent_collector.accept()[0] as connection:
        sent = connection.recv(65536)
        assert sent.startswith(b"POST /v1/traces ") and b"api-key: a b\r\n" in sent and b"application/x-protobuf" in sent
        wait_for("dropped spans", lambda: instance.metric("larder_spans_dropped_total") >= 70)
        assert instance.metric("larder_spans_exported_total") == 0 and instance.interrupt() == 0


def test_a_busy_collector_gets_the_batch_again_and_rejected_spans_count_as_dropped(origin, instance, monkeypatch):
    bodies = []

    class Collector(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            bodies.append(self.rfile.read(int(self.headers["Content-Length"])))
            self.send_response(503 if len(bodies) == 1 else 200)
            self.end_headers()
            self.wfile.write(b"\x0a\x02\x08\x01" if len(bodies) == 2 else b"")  # partial_success {rejected_spans: 1}

    origin.put("f", b"x")
    with http.server.HTTPServer(("127.0.0.1", 0), Collector) as server:
        threading.Thread(target=server.serve_forever, args=(0.02,), daemon=True).start()
        monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", f"http://127.0.0.1:{server.server_port}")
        monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "50")
        instance.start(s3_dataset(origin.endpoint))
        assert (instance.mount / "f").read_bytes() == b"x"
        wait_for("exported spans", lambda: instance.metric("larder_spans_exported_total"))
        assert bodies[0] == bodies[1] and instance.metric("larder_spans_dropped_total") == 1
        server.shutdown()


@pytest.mark.parametrize("sampler", ["always_on", "always_off", "sometimes"])
def test_the_log_of_a_sampled_read_has_its_trace_id(origin, instance, silent_collector, monkeypatch, sampler):
    monkeypatch.setenv("OTEL_TRACES_SAMPLER", sampler)
    origin.put("f", b"x")
    instance.start(s3_dataset(origin.endpoint), ["--log-format=json"])
    fail_a_read(origin, instance)
    events = {record["event"]: record for record in records(instance.output())}
    assert len(events["read failed"].get("trace_id", "")) == (32 if sampler == "always_on" else 0)
    assert ("tracing is off" in events) == (sampler == "sometimes")


@pytest.mark.heavy
def test_the_largest_queue_takes_little_memory(folder, instance, silent_collector, monkeypatch):
    (folder / "files").mkdir()
    for n in range(8000):
        (folder / f"files/{n:0200}").write_bytes(b"x")
    monkeypatch.setenv("OTEL_BSP_MAX_QUEUE_SIZE", "1000000")
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_TIMEOUT", "3600000")
    used = {}
    for traced in False, True:
        monkeypatch.setenv("OTEL_SDK_DISABLED", str(not traced))
        instance.start(file_dataset(folder / "files"), ["--dram=256Mi"], disk=None).cli("load", "data", check=0, timeout=600)
        assert (instance.metric("larder_spans_dropped_total") > 0) == traced
        used[traced] = observe.anonymous_mib(instance.worker_pid())
        instance.end()
    print("MiB", used)
    assert used[True] - used[False] < 16


def tags(item):
    return {tag["key"]: tag["value"] for tag in item["tags"]}


def path_to_store(trace):
    """The spans from the root to the fetch from the store."""
    spans = {span["spanID"]: span for span in trace["spans"]}
    path = [span for span in trace["spans"] if span["operationName"] == "store fetch"][:1]
    while path and path[0]["references"] and path[0]["references"][0]["spanID"] in spans:
        path.insert(0, spans[path[0]["references"][0]["spanID"]])
    return path


def find_trace(api, *names):
    def look():
        traces = get(f"{api}/traces?service=larder-node&limit=1000")["data"]
        return [t for t in traces if tuple(span["operationName"] for span in path_to_store(t)) == names]
    return wait_for(f"a trace {names}", look, 60)[0]


def find_span(api, name):
    trace = wait_for(f"a span {name}", lambda: get(f"{api}/traces?service=larder-node&operation={name}")["data"], 60)[0]
    return next(span for span in trace["spans"] if span["operationName"] == name)


@pytest.fixture
def jaeger(monkeypatch):
    """In a network namespace of the test's own, at an address that the nodes of a cluster reach."""
    program, network = observe.jaeger_program(), Network()
    monkeypatch.setenv("OTEL_EXPORTER_OTLP_ENDPOINT", "http://10.70.0.1:4318")
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "100")
    with contextlib.ExitStack() as stack:
        stack.callback(network.end)
        ip("address add 10.70.0.1/32 dev lo")
        yield stack.enter_context(observe.jaeger(program, "10.70.0.1:4318"))


@pytest.mark.heavy
def test_a_cold_read_is_one_trace_across_nodes(jaeger, folder, instance, monkeypatch):
    monkeypatch.setenv("OTEL_RESOURCE_ATTRIBUTES", "deployment.environment=test")
    options = ["--s3=127.0.0.1:9000", "--label=2:pool=cache", "--peer-timeout=20", "--log-format=json"]
    with peer_cluster.cluster(build_dir(), folder, instance.name, 2, "64Mi", options) as c:
        for name in "by-mount", "by-s3", "denied", "unsampled":
            (c.bucket / name).write_bytes(bytes(1000))
        c.start_store()
        c.serve(cache={"nodeSelector": {"pool": "cache"}})
        reader, hops = c.nodes[0], ("read", "peer fetch", "peer serve", "read", "store fetch")
        (reader.mount / "by-mount").read_bytes()
        trace = find_trace(jaeger, *hops)
        path = path_to_store(trace)
        resources = [tags(trace["processes"][span["processID"]]) for span in path]
        assert [r["service.instance.id"] for r in resources] == [f"{c.nodes[n].host}:7071" for n in (0, 0, 1, 1, 1)]
        assert resources[0]["deployment.environment"] == "test" and path[0]["references"] == []
        assert tags(path[-1]).items() >= {"larder.dataset": "default/data", "larder.key": "by-mount", "larder.bytes": 1000}.items()

        keys = [line.split("=")[1] for line in (folder / "state/s3-keys").read_text().split()]
        s3 = boto3.Session(*keys, region_name="us-east-1").client(
            "s3", endpoint_url=f"http://{reader.host}:9000", config=botocore.config.Config(signature_version="s3v4"))
        for key, flags in ("unsampled", "00"), ("by-s3", "01"):
            get(s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": key}), traceparent=f"00-{TRACE}-{PARENT}-{flags}")
        trace = find_trace(jaeger, "s3 request", *hops)
        assert trace["traceID"] == TRACE and path_to_store(trace)[0]["references"][0]["spanID"] == PARENT
        assert "unsampled" not in str(get(f"{jaeger}/traces?service=larder-node&limit=1000"))
        for name in "publish", "sync":
            assert tags(find_span(jaeger, name))["larder.dataset"] == "default/data"

        request(f"{c.endpoint}/_control/fault", {"status": 403, "code": "AccessDenied"}, "PUT")
        with pytest.raises(PermissionError):
            (reader.mount / "denied").read_bytes()
        logged = next(record for record in records(c.log()) if record["event"] == "read failed")
        wait_for("the logged trace", lambda: "AccessDenied" in str(request(f"{jaeger}/traces/{logged['trace_id']}")))


@pytest.mark.heavy
def test_an_upload_has_a_span(jaeger, origin, instance):
    origin.put("old", b"x")
    instance.start(s3_dataset(origin.endpoint, extra="  write: {mode: WriteThrough}\n"))
    (instance.mount / "new").write_bytes(bytes(1000))
    upload = find_span(jaeger, "upload")
    assert tags(upload).items() >= {"larder.dataset": "default/data", "larder.key": "new", "larder.bytes": 1000}.items()


@pytest.mark.heavy
def test_logs_reach_opensearch_by_the_recipe(folder, origin, instance, silent_collector):
    origin.put("f", b"x")
    (folder / "data.yaml").write_text(s3_dataset(origin.endpoint))
    assert instance.daemon("-f", folder / "data.yaml", "--log-format=json").returncode == 0
    fail_a_read(origin, instance)
    written = records((instance.run / "log").read_text())
    failure = next(record for record in written if record["event"] == "read failed")
    pod_log = folder / "pods/larder_node/node/0.log"  # as the kubelet wraps a line
    pod_log.parent.mkdir(parents=True)
    pod_log.write_text(f"{failure['time']} stderr F {json.dumps(failure, separators=(',', ':'))}\n")
    with observe.opensearch(folder) as port:
        url, recipe = f"http://127.0.0.1:{port}", ROOT / "examples/logs"
        get(f"{url}/_index_template/larder", method="PUT", body=json.loads((recipe / "index-template.json").read_text()))
        config = (recipe / "rsyslog.conf").read_text().replace("9200", str(port)).replace("/run/larder/*", str(instance.run))
        (folder / "rsyslog.conf").write_text(f'global(workDirectory="{folder}")\n' + config.replace("/var/log", str(folder)))

        def search(query):
            status, found = request(f"{url}/larder-*/_search?size=1000&q={query}")
            return [hit["_source"] for hit in found["hits"]["hits"]] if status == 200 else []
        with observe.running(["rsyslogd", "-n", "-f", folder / "rsyslog.conf", "-i", folder / "rsyslog.pid"]):
            wait_for("every record", lambda: search("*"), 120, lambda found: all(record in found for record in written))
            wait_for("the trace's records", lambda: search(f"trace_id:{failure['trace_id']}"), 120, lambda found: found == [failure] * 2)
            assert failure in search("level:WARN+AND+error:AccessDenied")
