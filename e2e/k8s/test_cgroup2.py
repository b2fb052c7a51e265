"""The test cluster on cgroup v2 (make test SUITE=hosts). It runs in QEMU, because a host's controllers may be bound to v1."""

import json

import pytest

import guest
from basics import ROOT
from installed import CACHE, need_cluster_tools, pod, programs

pytestmark = pytest.mark.heavy
MODULES = ("9p", "9pnet", "9pnet_virtio", "netfs", "fscache", "overlay", "bridge", "br_netfilter", "stp", "llc", "veth", "libcrc32c",
           "nfnetlink", "nf_tables", "nft_*", "nf_nat", "nf_conntrack", "nf_conntrack_netlink", "nf_defrag_*", "nf_reject_*")
JOB = """
export PATH={cache}/bin:/usr/sbin:/usr/bin:/sbin:/bin HOME=/mnt KCACHE={cache} KETCD={etcd}
export KRUN=/mnt/run KUBECONFIG=/mnt/run/admin.kubeconfig
cd {root}/e2e/cluster
PS4='+$SECONDS ' bash -x ./up 1 && echo '{pod}' | kubectl create -f - &&
    kubectl wait pod/limited --for=condition=Ready --timeout=5m &&
    echo "limit: $(kubectl exec limited -- cat /sys/fs/cgroup/memory.max)" &&
    ./down && echo "nothing is left" || tail -n 25 /mnt/run/nodes/n1/*.log
"""


def test_a_node_runs_pods_within_their_limits(folder):
    need_cluster_tools(nodes=True)
    root, limited = folder / "root", pod("limited", {"emptyDir": {}})
    limited["spec"]["containers"][0]["resources"] = {"limits": {"memory": "48Mi"}}
    kernel = guest.unpack_debian(folder, root, "linux-image-amd64", MODULES)
    guest.install(ROOT / "e2e/k8s/cgroup2_init.sh", root / "init")
    (root / "job").write_text(JOB.format(cache=CACHE, etcd=programs.etcd(), root=ROOT, pod=json.dumps(limited)))
    # The guest is told of a 20 GHz TSC, so its clock runs about eight times slower, and emulation causes no timeouts.
    guest.boot(folder, root, kernel, "-m", "4G", "-monitor", "none", "-serial", "file:console", "-virtfs",
               "local,path=/,mount_tag=host,security_model=none,readonly=on,multidevs=remap", timeout=3600,
               parameters="tsc_early_khz=20000000 tsc=reliable clocksource=tsc no_timer_check mitigations=off")
    said = (folder / "console").read_text(errors="replace")
    print(said)
    assert f"limit: {48 << 20}" in said and "nothing is left" in said
