"""The programs that share files between nodes, run in pods of a real cluster with the chart's defaults (make test SUITE=cluster)."""
import shlex
import subprocess
import sys

import pytest

import test_write_programs as programs
from harness import ROOT, build_dir
from installed import claim, need_cluster_tools, pod
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store, uninstall

pytestmark = pytest.mark.cluster


def pod_with_python(node, environment):
    one = pod(node, claim("out"), node)
    paths = {str(path): str(path) for path in (environment, sys.base_prefix)} | {"/lib": "/usr/lib", "/lib64": "/usr/lib64"}
    for number, (inside, outside) in enumerate(paths.items()):
        one["spec"]["volumes"].append({"name": f"host-{number}", "hostPath": {"path": outside}})
        one["spec"]["containers"][0]["volumeMounts"].append({"name": f"host-{number}", "mountPath": inside, "readOnly": True})
    return one


def test_three_pods_share_one_dataset(monkeypatch):
    need_cluster_tools(nodes=True)
    subprocess.run(["sh", ROOT / "mk/venv.sh", build_dir(), "programs", ROOT / "e2e/writes/programs-requirements.txt"], check=True)
    environment = (build_dir() / "programs").resolve()
    with own_cluster() as cluster, own_store() as store:
        (store.root / "bucket").mkdir()
        helm(cluster, "install", CHART, "--create-namespace", *WAIT)
        space, nodes = cluster.space("programs"), list(cluster.nodes)
        space.apply(dataset(store, "out", "programs", write={"mode": "WriteBack"}), *(pod_with_python(n, environment) for n in nodes))
        space.wait("pods", "Ready", "--all")

        def python(node, code, **env):
            settings = [f"{name}={value}" for name, value in (env | {"USER": "job", "TMPDIR": "/dev/shm"}).items()]
            return space.sh(node, "cd /data && " + shlex.join(["env", *settings, f"{environment}/bin/python", "-c", code]))
        monkeypatch.setattr(programs, "python", python)
        programs.test_all_ranks_map_and_shuffle_one_hugging_face_dataset(nodes, "/dev/shm")
        programs.test_a_compile_cache_and_a_work_queue_by_renames(nodes)
        programs.test_lmdb_is_written_on_each_node_in_turn(nodes)
        programs.test_sqlite_readers_follow_a_writer(nodes)
        cluster.kubectl("larder", "flush", f"{space.name}/out")
        space.kubectl("delete", "pods", "--all")
        uninstall(cluster)
