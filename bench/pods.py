"""The chart with what it ships with, on a cluster of e2e/cluster: reads in a pod, the start of one, publishes, and what all costs at rest."""

import concurrent.futures
import contextlib
import datetime
import functools
import json
import os
import pathlib
import statistics
import struct
import subprocess
import sys
import time
import types

import hots
import programs
from context import HOT, HOT_BYTES, forget
from rounds import Figure

ROOT = pathlib.Path(__file__).resolve().parent.parent
sys.path[:0] = [str(ROOT / "e2e/support"), str(ROOT / "images")]
import installed  # noqa: E402 # pylint: disable=wrong-import-position
import oci  # noqa: E402 # pylint: disable=wrong-import-position

NODE = "n1"
TIER = "/var/lib/larder/cache"
BARE = "/run/larder/bare"  # what is mounted below it the reader has too
DATASETS = 10
STARTS = 3  # of each kind in a round
READ_ROUNDS = 3  # for each that is asked for: single ones differ by a tenth, and the worst of three medians is judged
CROWD = 50
REST_S = 120


class Installation:
    """Ten datasets, of which the first is a large file that NODE has; and the pod `reader` there, with it and with the tier."""

    def __init__(self, ctx):
        why = installed.why_no_cluster(nodes=True) if installed.IS_OWN else "it looks into the nodes: run it without LARDER_HERE"
        if why:
            raise programs.Missing(why)
        os.environ["LARDER_BUILD"] = str(ctx.build)
        self.ctx, self.origin, self.space, self.made = ctx, None, None, 0
        self.cluster = installed.Cluster(ctx.work)
        self.disk = self.cluster.run / "nodes" / NODE

    def up(self):
        cluster, image = self.cluster, self.ctx.work / "reader.tar"
        cluster.up()
        files = {"bin/larder-reader": str(self.ctx.build / "bench/larder-reader"), "bin/sleep": "/bin/sleep"}
        oci.write(image, "localhost/reader:1", oci.with_libraries(files), {})
        cluster.script("load-image", image)
        cluster.command("helm", "install", "larder", "charts/larder", "-n", "larder", "--create-namespace", "--wait")
        objects = {f"0/{HOT}": HOT_BYTES, **{f"{n}/file": 1 << 20 for n in range(1, DATASETS)}}
        self.origin = programs.Origin(self.ctx, objects, host=installed.HERE)
        self.space = cluster.space("bench")
        for n in range(DATASETS):
            source = {"s3": {"bucket": programs.BUCKET, "prefix": str(n), "endpoint": self.origin.url}, "anonymous": True}
            self.space.apply(installed.larder("Dataset", f"data-{n}", sources=[source]))
        here = {"kubernetes.io/hostname": NODE}
        self.space.apply(*(installed.larder("DataLoad", f"data-{n}", dataset=f"data-{n}", nodeSelector=here) for n in range(2)))
        self.space.wait("dataloads", "Complete", "--all")
        reader = installed.pod("reader", installed.claim("data-0"), NODE, securityContext={"runAsUser": 65532})
        for name, path, how in ("tier", TIER, {"readOnly": True}), ("bare", BARE, {"mountPropagation": "HostToContainer"}):
            reader["spec"]["volumes"].append({"name": name, "hostPath": {"path": path, "type": "DirectoryOrCreate"}})
            reader["spec"]["containers"][0]["volumeMounts"].append({"name": name, "mountPath": path, **how})
        reader["spec"]["containers"][0]["image"] = "localhost/reader:1"
        self.space.apply(reader)
        self.space.wait("pod/reader")
        self.ctx.watch.add("larder-node", cluster.pids(cluster.own("node", NODE)[0]))

    def down(self):
        self.ctx.watch.remove("larder-node")
        if self.origin:
            self.origin.stop()
        self.cluster.down()

    def name(self):
        self.made += 1
        return f"made-{self.made}"


def installation(ctx):
    if not ctx.installation:
        ctx.drop_hot()
        ctx.installation = Installation(ctx)
        ctx.installation.up()
    return ctx.installation


# ---- reads ----


def in_pod(ctx):
    """What the functions of hots take, with the reader in the pod: a context, and the files."""
    there = installation(ctx)

    def read(path, *words):
        return json.loads(there.space.kubectl("exec", "reader", "--", "larder-reader", "--file", path, *map(str, words)))

    def sealed():
        return [path for path in there.disk.glob(f"{TIER[1:]}/larder/objects/*/*") if path.suffix == ".data" and path.stat().st_size == HOT_BYTES]

    def files():
        programs.wait_until("the file to be sealed", sealed)
        forget(sealed()[0])
        both = f"/data/{HOT}", f"/{sealed()[0].relative_to(there.disk)}"
        if len({read(path, "--crc")["crc"][0] for path in both}) != 1:
            raise RuntimeError(f"wrong bytes: {both} differ")
        return both

    return types.SimpleNamespace(read=read, rounds=READ_ROUNDS * ctx.rounds, ours=ctx.ours, theirs=ctx.theirs), files


def hot(ctx, mode, *how):
    return hots.figure(*in_pod(ctx), ("--mode", mode), *how)


def small_reads(ctx):
    there = installation(ctx)

    @contextlib.contextmanager
    def passed_through(_, native):
        """As programs.file_passed_through(), on the node."""
        where = f"{BARE}/through"
        there.cluster.inside(NODE, "mkdir", where)
        with concurrent.futures.ThreadPoolExecutor(1) as pool:
            server = pool.submit(there.cluster.inside, NODE, ctx.build / "bench/larder-through", native, where)
            try:
                programs.wait_until("larder-through", lambda: server.done() or where in there.cluster.inside(NODE, "cat", "/proc/1/mounts"))
                yield f"{where}/file"
            finally:
                there.cluster.inside(NODE, "umount", where, check=None)
                server.result()

    return hots.small_reads(*in_pod(ctx), passed_through=passed_through)


# ---- starts ----


def first_byte_s(there, volume, path):
    """From before the pod is made until its runtime has logged what it wrote after the read."""
    pod = installed.pod(there.name(), volume, NODE, restartPolicy="Never")
    pod["spec"]["containers"][0]["command"] = ["sh", "-c", f"head -c1 {path} >/dev/null && echo read"]
    name, began = pod["metadata"]["name"], time.time()
    there.cluster.ask("POST", f"/api/v1/namespaces/{there.space.name}/pods", pod)
    there.space.kubectl("wait", "--for=jsonpath={.status.phase}=Succeeded", f"pod/{name}", f"--timeout={installed.LONG}s")
    at = datetime.datetime.fromisoformat(there.space.kubectl("logs", "--timestamps", name).split()[0]).timestamp()
    there.space.kubectl("delete", "pod", name)
    programs.wait_until("its session to end", lambda: not any(".data-1." in where or ".out." in where for where, _ in there.cluster.mounts(NODE)))
    return at - began


def starts(ctx):
    there = installation(ctx)
    kinds = (installed.claim("data-1"), "/data/file"), ({"emptyDir": {}}, "/bin/sh")
    passes = [[[first_byte_s(there, *kind) for kind in kinds] for _ in range(STARTS)] for _ in range(ctx.rounds)]
    ours, theirs = ([statistics.median(pair[side] for pair in one) for one in passes] for side in range(2))
    return Figure([a - b for a, b in zip(ours, theirs)], ["the file is cached, and no other pod has its dataset: the mount is made for each"],
                  f"{statistics.median(ours):.3g} s", f"{statistics.median(theirs):.3g} s")


# ---- publishes ----


def field(number, value):
    """Of protobuf: a number under 128, or text or a message."""
    if isinstance(value, int):
        return bytes([number << 3, value])
    data = value.encode() if isinstance(value, str) else value
    assert len(data) < 1 << 14
    return bytes([number << 3 | 2, len(data) & 127 | 128, len(data) >> 7]) + data


class Kubelet:
    """Calls the driver of NODE as its kubelet would (api/csi/v1/csi.proto), for more volumes of the pod `reader`."""

    USE = field(2, b"") + field(3, field(1, 3))  # mounted, read by many
    DATASET = field(1, "dataset") + field(2, "bench/data-0")
    VOLUME, STAGED = "bench", "/bench"

    def __init__(self, there):
        self.there = there
        self.volumes = f"/var/lib/kubelet/pods/{there.space.get('pod/reader')['metadata']['uid']}/volumes/kubernetes.io~csi"
        self.call("NodeStageVolume", field(3, self.STAGED) + field(4, self.USE) + field(6, self.DATASET))

    def call(self, method, request):
        """Seconds that it took, with the connection."""
        message = field(1, self.VOLUME) + request
        done = subprocess.run(["curl", "-sS", "--noproxy", "*", "--http2-prior-knowledge", "--unix-socket", "csi.larder.dev.sock", "-D-", "-o/dev/null",
                               "-Hcontent-type: application/grpc", "-Hte: trailers", "--data-binary", "@-", "-w%{time_total}",
                               f"http://localhost/csi.v1.Node/{method}"], cwd=self.there.disk / "var/lib/kubelet/plugins",
                              input=struct.pack(">BI", 0, len(message)) + message, capture_output=True, check=False)
        if b"grpc-status: 0" not in done.stdout:
            raise RuntimeError(f"{method}: {done.stdout + done.stderr}")
        return float(done.stdout.split()[-1])

    def wish(self):
        """A place and a token of its own, which the masters have to have reviewed."""
        target = f"{self.volumes}/{self.there.name()}/mount"
        (self.there.disk / target[1:]).parent.mkdir()
        token = self.there.cluster.token("bench", "default", audiences=["larder"], boundObjectRef={"apiVersion": "v1", "kind": "Pod", "name": "reader"})
        tokens = field(1, "csi.storage.k8s.io/serviceAccount.tokens") + field(2, json.dumps({"larder": {"token": token}}))
        return target, field(3, self.STAGED) + field(4, target) + field(5, self.USE) + field(6, 1) + field(7, tokens) + field(8, self.DATASET)

    def publish(self, at_once):
        """CROWD of them, so many at once: the seconds of each, and of all."""
        targets, requests = zip(*(self.wish() for _ in range(CROWD)))
        began = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(at_once) as pool:
            each = list(pool.map(functools.partial(self.call, "NodePublishVolume"), requests))
        took = time.monotonic() - began
        if not set(targets) <= {where for where, _ in self.there.cluster.mounts(NODE)}:
            raise RuntimeError("a volume that was published is not mounted")
        for target in targets:
            self.call("NodeUnpublishVolume", field(2, target))
            (self.there.disk / target[1:]).parent.rmdir()
        return each, took


def publish(ctx):
    kubelet = Kubelet(installation(ctx))
    return Figure([statistics.median(kubelet.publish(1)[0]) * 1e3 for _ in range(ctx.rounds)],
                  ["each with a connection and a token of its own, which the API server reviews"])


def crowd(ctx):
    kubelet = Kubelet(installation(ctx))
    return Figure([kubelet.publish(CROWD)[1] for _ in range(ctx.rounds)],
                  ["the calls of a kubelet, each by a curl whose start counts; no sandbox or container is made"])


# ---- at rest ----


def anonymous_mib(pid: int) -> float:
    return int(pathlib.Path(f"/proc/{pid}/status").read_text(encoding="utf-8").split("RssAnon:")[1].split()[0]) / 1024


@functools.cache
def rest(there):
    """After REST_S: the most RssAnon of a pod of each program, in MiB, and the requests that their accounts made meanwhile."""
    cluster = there.cluster
    before = len(cluster.requests())
    time.sleep(REST_S)
    requests = [one for one in cluster.requests()[before:] if one["user"]["username"].startswith("system:serviceaccount:larder:")]

    return {name: max(sum(map(anonymous_mib, cluster.pids(pod))) for pod in cluster.own(name))
            for name in ("operator", "csi", "mounter", "node", "master")}, requests


def memory(name, ctx):
    return Figure([rest(installation(ctx))[0][name]])


def requests_a_minute(ctx):
    requests = rest(installation(ctx))[1]
    kinds = sorted({f"{one['verb']} {one['objectRef']['resource']}" for one in requests})
    return Figure([len(requests) * 60 / REST_S], [f"in {REST_S} s, by the API server's audit log: {', '.join(kinds)}"])


# ---- compared with the last release ----


def image_size(names, ctx):
    sizes = {name: float((ctx.build / f"images/larder-{name}.size").read_text().split()[1]) for name in names}
    return Figure([max(sizes.values())], [", ".join(f"{name} {size} MB" for name, size in sizes.items())] * (len(names) > 1))
