"""Rows for the Hub by name, the overlay and zone placement. A stand-in for the Hub serves the files and counts their bytes."""
import contextlib
import functools
import json
import os
import statistics
import subprocess
import types
import unittest
from collections.abc import Iterator
from typing import Any

import hots
import machine
import peers
import pods  # puts e2e/support on the path
import programs
from context import GIB, byte_rate
from rounds import Figure

import fake_hub  # isort: skip
import installed  # isort: skip

MIB = 1 << 20
USED = ["config.json", "model.safetensors", "special_tokens_map.json", "tokenizer.json", "tokenizer_config.json", "vocab.txt"]
# Each load is the first of its process. Imports are not timed, and one forward pass is, since it touches the mapped weights.
LOADS = """
import os, sys, time
from transformers import AutoModel, AutoTokenizer, BertModel, BertTokenizerFast
for name in sys.argv[1:]:
    if not os.fork():
        began = time.monotonic()
        AutoModel.from_pretrained(name)(**AutoTokenizer.from_pretrained(name)("a larder", return_tensors="pt"))
        print("seconds", time.monotonic() - began, flush=True)
        os._exit(0)
    assert os.wait()[1] == 0
"""


def overlay(ctx: Any) -> Figure:
    """The mount below is read in a mount namespace that lacks the overlay."""
    with contextlib.ExitStack() as stack:
        origin = programs.Origin(ctx, {"file": 256 * MIB})
        stack.callback(origin.stop)
        larder = stack.enter_context(programs.Larder(ctx, origin, "--overlay"))
        ctx.read(larder.mount / "file")
        larder.wait_sealed(256 * MIB)
        below = stack.enter_context(subprocess.Popen(["unshare", "-m", "sh", "-c", 'umount "$0" && echo && cat', larder.mount],
                                                     stdin=subprocess.PIPE, stdout=subprocess.PIPE))
        if not (below.stdout and below.stdout.readline()):
            raise RuntimeError("cannot uncover the mount below the overlay")
        files = larder.mount / "file", f"/proc/{below.pid}/root{larder.mount}/file"
        figure: Figure = hots.figure(ctx, lambda: files, ("--mode", "seq"), byte_rate, "GiB/s", GIB)
        return figure


def zones(ctx: Any) -> Figure:
    labels = [f"--label={n}:topology.kubernetes.io/zone={zone}" for n, zone in enumerate("aabbcc", 1)]
    with peers.started(ctx, 6, "1Gi", f"model:{128 * MIB}", labels, cache={"placement": "Zone"}) as c:
        programs.wait_until("a placement for each zone", lambda: len({node.status()["placement"] for node in c.nodes}) == 3)
        peers.read_everywhere(ctx, c)
        crossed = sum(node.status()["cross_zone_bytes"] for node in c.nodes)
        return Figure([100 * crossed / (6 * 128 * MIB)], [f"the store sent {c.store_bytes() / (128 * MIB):.2f} copies"])


def memory(ctx: Any) -> Figure:
    with fake_hub.FakeHub() as hub:
        larder = programs.Larder(ctx, types.SimpleNamespace(url=hub.url, keys=None))
        larder.file.write_text(json.dumps(installed.larder("Dataset", "hub", sources=[hub.source("org/*")])))
        with larder:
            for n in range(1000):
                hub.commit(f"org/m{n}", {f"file-{i}": b"%d %d" % (n, i) * 500 for i in range(30)})
                repo = larder.mount / f"models--org--m{n}"
                for path in sorted((repo / "snapshots" / (repo / "refs/main").read_text()).iterdir())[:2]:
                    path.read_bytes()
            return Figure([machine.peak_memory(larder.worker())], ["each has 30 files, which are listed; two are read"])


def resolves(ctx: Any) -> Figure:
    def once(n: int) -> float:
        hub.commit(f"org/m{n}", {name: f"{name} {n}".encode().ljust(64 * MIB) for name in ("read", "loaded")})
        repo, before = larder.mount / f"models--org--m{n}", hub.calls.count("resolve")
        snapshot = repo / "snapshots" / (repo / "refs/main").read_text()
        (snapshot / "read").read_bytes()
        subprocess.run([ctx.build / "bin/larder", "load", snapshot / "loaded"], check=True, capture_output=True)
        return (hub.calls.count("resolve") - before) / 2

    with fake_hub.FakeHub() as hub:
        hub.resolve_seconds = 0.1
        larder = programs.Larder(ctx, types.SimpleNamespace(url=hub.url, keys=None))
        larder.file.write_text(json.dumps(installed.larder("Dataset", "hub", sources=[hub.source("org/*")])))
        with larder:
            return Figure([once(n) for n in range(ctx.rounds)], ["one file is read and one loaded; a resolve takes 100 ms"])


def load_in_pods(there: Any, nodes: list[str], *names: str) -> Iterator[list[float]]:
    """Starts a pod on each of @nodes at once, and yields the seconds that its loads took."""
    made = [installed.pod(there.name(), installed.claim("hub"), node, restartPolicy="Never") for node in nodes]
    paths = {"python": fake_hub.client_environment(), "lib": "/usr/lib", "lib64": "/usr/lib64", "local": there.ctx.work / "model"}
    for pod in made:
        container = pod["spec"]["containers"][0]
        container["command"] = ["env", "USER=job", "HOME=/dev/shm", "TMPDIR=/dev/shm", "OMP_NUM_THREADS=1", "HF_HUB_CACHE=/data",
                                "HF_HUB_OFFLINE=1", "/python/bin/python", "-c", LOADS, *names]
        for volume, path in paths.items():
            pod["spec"]["volumes"].append({"name": volume, "hostPath": {"path": str(path)}})
            container["volumeMounts"].append({"name": volume, "mountPath": f"/{volume}", "readOnly": True})
    there.space.apply(*made)
    for name in (f"pod/{pod['metadata']['name']}" for pod in made):
        there.space.until(name, lambda one: one["status"]["phase"] != "Pending")
        log = there.space.kubectl("logs", "-f", name)
        seconds = [float(line.split()[1]) for line in log.splitlines() if line.startswith("seconds ")]
        if len(seconds) != len(names):
            raise RuntimeError(log[-2000:])
        there.space.kubectl("delete", name)
        yield seconds


@functools.cache
def in_pods(ctx: Any) -> dict[str, Figure]:
    try:
        subprocess.run([fake_hub.client_environment() / "bin/hf", "download", fake_hub.MODEL, *USED, "--local-dir",
                        ctx.work / "model"], env=os.environ | {"HF_HOME": ctx.work / "hf"}, check=True, capture_output=True)
    except (unittest.SkipTest, subprocess.CalledProcessError) as why:
        raise programs.Missing(f"needs micromamba and huggingface.co: {why}") from why
    files = {name: (ctx.work / "model" / name).read_bytes() for name in USED}
    there, pairs = pods.installation(ctx), []
    with fake_hub.FakeHub(installed.HERE) as hub:
        hub.commit("org/model", files | {"pytorch_model.bin": os.urandom(64 * MIB)})
        there.space.apply(installed.larder("Dataset", "hub", sources=[hub.source("org/*")]))
        list(load_in_pods(there, there.cluster.nodes * 2, "org/model"))
        fetched = sum(hub.sent) / sum(map(len, files.values()))
        for _ in range(ctx.rounds):
            ((_, before, ours, after),) = load_in_pods(there, [pods.NODE], "/local", "/local", "org/model", "/local")
            pairs.append((ours, (before + after) / 2))
    medians = [f"{statistics.median(side) * 1e3:.0f} ms" for side in zip(*pairs, strict=True)]
    return {"bytes": Figure([fetched]),
            "warm": Figure([a / b for a, b in pairs], [f"{fake_hub.MODEL}, offline, with tokenizer and one forward pass"], *medians)}


def register(row: Any) -> None:
    row("overlay-seq", "hot sequential reads through an overlay", "the mount below it", 0.9, 1)(overlay)
    row("zone-reads", "reads that cross zones with placement Zone: 6 nodes, 3 zones", "", 1, 0, False, "%")(zones)
    row("hub-resolves", "resolves at the Hub for one file of 64 MiB", "", 2, 1, False, "requests")(resolves)
    row("hub-memory", "worker memory with 1,000 Hub repositories in use", "", 256, 128, False, "MiB")(memory)


def register_pods(row: Any) -> None:
    row("hub-once", "bytes from the Hub for six pods on three nodes", "the files that they use", 1.15, 1, False)(
        lambda ctx: in_pods(ctx)["bytes"])
    row("hub-warm", "warm from_pretrained by name in a new pod", "a local directory", 1.2, 1, False)(
        lambda ctx: in_pods(ctx)["warm"])
