"""The generated references for options and metrics are current, and agree with what the programs serve."""

import re
import sys
import urllib.request

from harness import ROOT, build_dir, s3_dataset

sys.path.append(str(ROOT / "mk"))

import references  # noqa: E402

LISTED = {metric.name: metric for table in references.metrics().values() for metric in table}


def test_the_pages_are_current():
    for path, text in references.pages(build_dir()).items():
        assert (ROOT / path).read_text() == text, f"{path} is out of date; run make references"


def test_every_declaration_of_a_metric_is_read():
    sources = {str(path.relative_to(ROOT)): path.read_text() for top in ("cache-node", "common", "csi-driver", "metadata", "operator-shim")
               for path in (ROOT / top).rglob("*.c") if not path.name.endswith("_test.c")}
    declaring = {path: text for path, text in sources.items() if re.search(r"\bpage_(head|single)\(", text)}
    assert set(declaring) == set(references.METRIC_SOURCES.values())
    named = {f"larder_{name}" for text in declaring.values() for name in re.findall(r'\bpage_(?:head|single)\(&?p,\s*"(\w+)"', text)}
    assert named <= set(LISTED)


def test_the_manual_and_the_alerts_name_only_listed_metrics():
    pages = [*(ROOT / "docs").rglob("*.md"), *(ROOT / "charts/larder/files").glob("*.*")]
    named = {re.sub(r"_(bucket|sum|count)$", "", name) for page in pages for name in re.findall(r"\blarder_\w+", page.read_text())}
    assert named - set(LISTED) <= {"larder_VERSION_ARCH"}  # names of files


def test_a_node_serves_the_listed_metrics(origin, instance):
    origin.put("a", b"a")
    instance.start(s3_dataset(origin.endpoint))
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{instance.host}:{instance.metrics_port}/metrics", timeout=60) as response:
        text = response.read().decode()
    tables = references.metrics()
    expected = {(one.name, one.help, one.type) for title in ("All programs", "Nodes", "Workloads", "S3 gateway") for one in tables[title]}
    assert set(re.findall(r"^# HELP (\w+) (.*)\n# TYPE \1 (\w+)$", text, re.M)) == expected
    for name, labels in re.findall(r"^(\w+)\{(.*)\} ", text, re.M):
        metric = LISTED.get(name) or LISTED[name.rpartition("_")[0]]
        assert set(re.findall(r'(\w+)="', labels)) - {"program", "le"} == set(metric.labels), name
