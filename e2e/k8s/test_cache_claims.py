"""Claims of the StorageClass in docs/jobs/cache.md, beside a WriteBack job on the same disks (make test SUITE=cluster).

The tests run in order on one cluster, and the last uninstalls Larder. LARDER_SOAK_SECONDS sets how long the jobs write.
"""

import concurrent.futures
import contextlib
import json
import os
import re

import pytest
import yaml

from harness import ROOT, own_folder
from installed import LONG, REGISTRY, claim, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from test_volume_snapshots import await_bound
from volumes import SCRATCH, Minio, pvc, start

pytestmark = pytest.mark.cluster
SECONDS = int(os.environ.get("LARDER_SOAK_SECONDS", "60"))
TENANTS = "red", "blue"
CLAIM_MIB, DISK_MIB, CHECKPOINT_MIB = 96, 256, 32
BLOCKS = map(yaml.safe_load, re.findall(r"```yaml\n(.*?)```", (ROOT / "docs/jobs/cache.md").read_text(), re.S))
(CLASSES,) = [one["csi"]["storageClasses"] for one in BLOCKS if "csi" in one]
VALUES = {"csi": {"provisionerImage": f"{REGISTRY}/csi-provisioner:1", "storageClasses": CLASSES},
          "master": {"replicas": 1}, "operator": {"replicas": 1},
          "node": {"disks": [{"path": "/var/lib/larder/cache", "size": f"{DISK_MIB}Mi"}]}}

# Each stores file number $n and reads it back. The first call that fails ends the job.
BLOCK = "mkdir -p d$((n % 16)); cp /dev/shm/$seed d$((n % 16))/tmp; mv d$((n % 16))/tmp d$((n % 16))/$n; cmp /dev/shm/$seed d$((n % 16))/$n"
CHECKPOINT = (f"for i in $(seq {CHECKPOINT_MIB}); do cat /dev/shm/$seed; done | dd of=step-$n bs=1048576 conv=fsync; "
              f"test $(wc -c <step-$n) = {CHECKPOINT_MIB << 20}; tail -c 1048576 step-$n | cmp - /dev/shm/$seed; rm -f step-$((n - 2))")


@pytest.fixture(scope="module")
def cluster():
    need_cluster_tools(nodes=True, csi=True)
    with own_cluster() as one:
        helm(one, "install", CHART, "--create-namespace", "-f-", *WAIT, text=json.dumps(VALUES))
        yield one


@pytest.fixture(scope="module")
def store(cluster):
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Minio(folder, stack)


@pytest.fixture(scope="module")
def tenants(cluster):
    (storage_class,) = CLASSES
    spaces = [cluster.space(name) for name in TENANTS]
    for space in spaces:
        start(space, pvc("data", storage_class, size=f"{CLAIM_MIB}Mi"), writer())
    return spaces


def writer():
    return pod("job", claim("data"), "n1", securityContext={"runAsUser": 1000, "fsGroup": 1000})


def run_job(space, step, count_min):
    """Repeats @step for SECONDS, and at least @count_min times. Returns how often."""
    script = (f"set -e; cd /data; end=$(($(date +%s) + {SECONDS})); n=0; "
              "for seed in 0 1 2; do head -c 1048576 /dev/urandom >/dev/shm/$seed; done; "
              f"while [ $n -lt {count_min} ] || [ $(date +%s) -lt $end ]; do seed=$((n % 3)); {step}; n=$((n + 1)); done; "
              "echo $n >/dev/shm/count")
    space.sh("job", f"(sh -c '{script}'; echo $? >/dev/shm/status) </dev/null >/dev/shm/log 2>&1 &")
    status = wait_for(f"the job of {space.name}", lambda: space.sh("job", "sleep 2; cat /dev/shm/status 2>/dev/null || true"),
                      SECONDS + 3 * LONG)
    assert int(status) == 0, space.sh("job", "tail /dev/shm/log")
    return int(space.sh("job", "cat /dev/shm/count"))


def test_two_tenants_and_a_checkpoint_job_write_through_several_times_their_room(cluster, store, tenants):
    training = cluster.space("training")
    start(training, store.dataset(training, "data"), writer())
    with concurrent.futures.ThreadPoolExecutor() as pool:
        caches = [pool.submit(run_job, space, BLOCK, 4 * CLAIM_MIB) for space in tenants]
        steps = run_job(training, CHECKPOINT, 3 * DISK_MIB // CHECKPOINT_MIB)
        print("checkpoints:", steps, "blocks:", [one.result() for one in caches])
    for space in tenants:
        names = space.sh("job", "find /data -type f").split()
        assert 0 < len(names) <= CLAIM_MIB and "/data/d0/0" not in names
        dataset = f"{space.name}/{await_bound(space, 'data')}"
        wait_for("the evictions", lambda name=dataset: "  evicted: " in cluster.kubectl("larder", "status", name), LONG)
    cluster.kubectl("larder", "flush", "data", "-n", training.name)
    assert sorted(store.keys("training/step-")) == sorted(f"training/step-{n}" for n in (steps - 2, steps - 1))
    cluster.kubectl("delete", "namespace/training")


def test_an_edit_of_the_mode_is_refused(tenants):
    space = tenants[0]
    name = f"dataset/{await_bound(space, 'data')}"
    space.apply(larder("Dataset", "notes", **SCRATCH))
    for what, mode in (name, "Scratch"), ("dataset/notes", "Cache"):
        patch = json.dumps({"spec": {"write": {"mode": mode}}})
        assert "cannot be changed to or from Cache" in space.kubectl("patch", what, "--type=merge", "-p", patch, check=False)
    assert space.get(name)["spec"]["write"]["mode"] == "Cache"
    space.kubectl("annotate", "dataset/notes", "larder.dev/discard-pending=true")
    space.kubectl("delete", "dataset/notes")


def test_an_uninstall_does_not_wait_for_cache_claims(cluster, tenants):
    for space in tenants:
        space.sh("job", "echo block >/data/last")
        space.kubectl("delete", "pod/job")
    helm(cluster, "uninstall", *WAIT)
    assert not cluster.kubectl("get", "crd/datasets.larder.dev", "--ignore-not-found")
