"""Kubernetes' external storage suite against the chart, for every capability that the driver declares (make test SUITE=cluster-heavy).

It prints what is skipped, and why. LARDER_FOCUS=REGEX runs only some of its tests.
"""

import collections
import concurrent.futures
import json
import os
import re
import subprocess
import sys

import pytest

from harness import ROOT
from installed import BIN, CACHE, REGISTRY, larder, need_cluster_tools
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store
from volumes import SCRATCH

pytestmark = [pytest.mark.cluster, pytest.mark.heavy]
PROCESSES = 6
CAPABILITIES = ("persistence", "fsGroup", "volumeMountGroup", "exec", "multipods", "RWX", "controllerExpansion", "readWriteOncePod",
                "snapshotDataSource", "pvcDataSource", "capReadOnlyMany")
LEFT_OUT = {
    r"\[Disruptive\]": "they restart the kubelet by SSH",
    r"\[Feature:Windows\]": "Larder runs only on Linux",
    r"volume-lifecycle-performance|volume-stress|snapshottable-stress": "they measure the cluster",
    r"volumegroupsnapshot|snapshotmetadata": "the driver has no group snapshots and no snapshot metadata",
    r"Ephemeral Snapshot.*\(persistent\)|(Dynamic|provisioned) Snapshot.*\(ephemeral\)": "the test is for the other kind of volume",
    r"any volume data source": "it needs the images of Kubernetes' example populator and its validator",
}
# By the suite itself, for what the driver does not declare.
UNDECLARED = r"(?i)does(n't| not) support|not supported|skipping|is required|only supported|with immediate binding"


def load_images(cluster, folder):
    """Stand-ins for the suite's images, under its names: BusyBox, and two commands of agnhost."""
    busybox = CACHE / "debian/bin/busybox"
    shell = [f"bin/{name}=->busybox" for name in subprocess.check_output([busybox, "--list"], text=True).split() if name != "busybox"]
    shell.append(f"bin/busybox={busybox}")
    images = {"busybox:1.37.0-2": ["", *shell], "glibc-dns-testing:2.1.1": ["", *shell], "nginx:1.27.0-2": ["", *shell],
              "pause:3.10.2": ["/pause", f"pause={BIN}/pause"],
              "agnhost:2.66.1": ["/agnhost", f"agnhost={BIN}/agnhost", *shell]}
    for number, (name, (program, *files)) in enumerate(images.items()):
        subprocess.run([sys.executable, "-B", ROOT / "images/oci.py", folder / f"{number}.tar", f"{REGISTRY}/{name}",
                        program or "/bin/sh", *files], check=True)
    cluster.script("load-image", *folder.glob("*.tar"))
    (folder / "registries.json").write_text(json.dumps({"promoterE2eRegistry": REGISTRY, "gcRegistry": REGISTRY}))
    cluster.environment["KUBE_TEST_REPO_LIST"] = str(folder / "registries.json")


def add_snapshot_class(cluster, store):
    home, (destination,) = cluster.space("platform"), dataset(store, "", "snapshots/")["spec"]["sources"]
    policy = {"method": "Copy", "destination": destination, "maxBytes": "1Gi"}
    home.apply(larder("Dataset", "backups", snapshots=[policy], volume={"create": False}, **SCRATCH),
               {"apiVersion": "snapshot.storage.k8s.io/v1", "kind": "VolumeSnapshotClass", "metadata": {"name": "claims"},
                "driver": "csi.larder.dev", "deletionPolicy": "Delete", "parameters": {"dataset": "platform/backups"}})
    home.wait("datasets", "Ready", "--all")


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    need_cluster_tools(nodes=True, csi=True)
    subprocess.run([ROOT / "e2e/cluster/build", "suite"], check=True)
    with own_cluster() as one, own_store() as store:
        store.put("made", b"")
        stored = dataset(store, "", "${pv.name}/", write={"mode": "WriteBack"})["spec"]
        classes = {name: {"datasetSpec": spec, "enforceSize": True} for name, spec in (("scratch", SCRATCH), ("stored", stored))}
        csi = {"provisionerImage": f"{REGISTRY}/csi-provisioner:1", "snapshotterImage": f"{REGISTRY}/csi-snapshotter:1",
               "storageClasses": classes}
        one.script("snapshots")
        helm(one, "install", CHART, "--create-namespace", f"--set-json=csi={json.dumps(csi)}", *WAIT)
        add_snapshot_class(one, store)
        load_images(one, tmp_path_factory.mktemp("images"))
        yield one


def run_suite(cluster, folder, name, *options):
    """The reports of the tests that were selected."""
    report = folder / f"{name}.json"
    subprocess.run([BIN / "storage", f"-storage.testdriver={folder}/driver.json", f"-kubeconfig={cluster.environment['KUBECONFIG']}",
                    f"-ginkgo.json-report={report}", "-ginkgo.timeout=1h", *options], env=cluster.environment, cwd=folder,
                   stdout=subprocess.DEVNULL, check=False)
    specs = json.loads(report.read_text())[0]["SpecReports"]
    return {" ".join(filter(None, [*one["ContainerHierarchyTexts"], one["LeafNodeText"]])): one for one in specs
            if one["LeafNodeType"] == "It" and (one["State"] != "skipped" or "Failure" in one)}


# The second class limits its size on the nodes, so it repeats the tests of expansion, of stored data and of data sources.
@pytest.mark.parametrize("storage_class, more, focus, least", [
    ("scratch", (), "", 40), ("stored", ("nodeExpansion",), r"volume-expand|\] volumes |data source", 5)], ids=["scratch", "stored"])
def test_the_suite_passes(cluster, folder, storage_class, more, focus, least):
    driver = {"Name": "csi.larder.dev", "SupportedSizeRange": {"Min": "1Gi"}, "SupportedMountOption": {"noatime": {}},
              "Capabilities": dict.fromkeys(CAPABILITIES + more, True)}
    (folder / "driver.json").write_text(json.dumps({"StorageClass": {"FromExistingClassName": storage_class}, "DriverInfo": driver,
                                                    "SnapshotClass": {"FromExistingClassName": "claims"},
                                                    "Timeouts": {"PodStart": "3m", "ClaimProvision": "2m"}}))
    names = [name for name in run_suite(cluster, folder, "all", "-ginkgo.dry-run", "-ginkgo.focus=External.Storage")
             if re.search(focus, name) and re.search(os.environ.get("LARDER_FOCUS", ""), name)]
    reasons = {name: why for name in names for pattern, why in LEFT_OUT.items() if re.search(pattern, name)}
    wanted = sorted(set(names) - set(reasons))
    serial = [name for name in wanted if "[Serial]" in name or "preempt" in name]
    parallel = [name for name in wanted if name not in serial]

    def run(number, some):
        options = [f"-ginkgo.focus={re.escape(name)}$".replace("\\ ", " ") for name in some]
        return run_suite(cluster, folder, number, *options) if some else {}

    with concurrent.futures.ThreadPoolExecutor(PROCESSES) as pool:
        shards = list(pool.map(lambda number: run(number, parallel[number::PROCESSES]), range(PROCESSES)))
    results = {name: one for shard in [*shards, run("serial", serial)] for name, one in shard.items()}
    passed = [name for name, one in results.items() if one["State"] == "passed"]
    skipped = {name: one["Failure"]["Message"] for name, one in results.items() if one["State"] == "skipped"}
    failed = {name: one["Failure"]["Message"][:1500] for name, one in results.items() if one["State"] not in ("passed", "skipped")}
    print(f"\n{storage_class}: {len(passed)} passed, {len(failed)} failed; skipped:")
    for why, count in collections.Counter([*reasons.values(), *skipped.values()]).most_common():
        print(f"  {count:3} {why}")
    for name in passed if "LARDER_FOCUS" in os.environ else []:
        print(f"  passed: {name}")
    assert not failed, "\n\n".join(f"{name}\n{why}" for name, why in failed.items())
    assert sorted(results) == wanted
    assert all(re.search(UNDECLARED, why) for why in skipped.values())
    assert len(passed) >= least or "LARDER_FOCUS" in os.environ
