"""Sizing advice against real runs with the advised sizes."""
import contextlib
import json
import os
import random

import pytest

import peer_cluster
from harness import build_dir, own_folder, wait_for
from observe import read_uncached

pytestmark = pytest.mark.heavy
SEED = int(os.environ.get("SEED", "20261229"))
FILES, SIZE, CACHE_MIB = 640, 256 << 10, 64
STEPS = {"half": 0.5, "current": 1, "double": 2, "quadruple": 4}
WORKLOADS = {
    "epochs": lambda rng: [n for _ in range(5) for n in rng.sample(range(FILES), FILES)],
    "skewed": lambda rng: rng.choices(range(FILES), [(n + 1) ** -0.8 for n in range(FILES)], k=5 * FILES),
}


@contextlib.contextmanager
def real_run(name, reads, mib, nodes, quota):
    """Yields the hit ratio by the store's own count, and a node."""
    with own_folder() as folder, peer_cluster.cluster(build_dir(), folder, name, nodes, "1Gi" if quota else f"{mib // nodes}Mi",
                                                      ["--without=hedging", "--peer-timeout=20"]) as c:
        for n in range(FILES):
            (c.bucket / str(n)).write_bytes(bytes(SIZE))
        c.start_store()
        c.serve(cache={"quota": f"{mib}Mi"} if quota else {})
        for turn, n in enumerate(reads):
            read_uncached(c.nodes[turn % nodes].mount / str(n))
        yield 100 - 100 * c.store_bytes() / (len(reads) * SIZE), c.nodes[0]


def settled_advice(node, read_bytes):
    wait_for("a replay of all reads", lambda: json.loads(node.cli("top", "--raw"))["datasets"][0]["sample"]["read"], 60,
             lambda sampled: sampled >= read_bytes)
    return json.loads(node.cli("top", "--interval=0.1", "-o", "json"))["datasets"][0]["sizing"]


@pytest.mark.parametrize(("workload", "nodes", "quota"), [("epochs", 1, False), ("skewed", 1, False), ("skewed", 1, True),
                                                          ("epochs", 2, False)])
def test_the_advice_is_within_ten_points_of_real_runs(instance, workload, nodes, quota):
    reads, real = WORKLOADS[workload](random.Random(SEED)), {}
    for step, factor in STEPS.items():
        with real_run(instance.name, reads, int(CACHE_MIB * factor), nodes, quota) as (ratio, node):
            real[step] = round(ratio, 1)
            if factor == 1:
                advice = settled_advice(node, len(reads) * SIZE)
    print(f"seed {SEED}: advised {advice}, measured {real}")
    assert all(abs(advice[step] - real[step]) <= 10 for step in STEPS)
