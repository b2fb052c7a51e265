"""One day of a platform in an hour (make test SUITE=soak-platform): three tenants work while Larder is upgraded and faults are injected.

The run starts on release 30e76112. Each fault must show in status and then clear, and excuses only the errors that it names.
No fault excuses a wrong byte or a lost write. The last third has no restarts, so that leaks can show.
From the upgrade on, a schedule takes a snapshot of one job's checkpoints every minute. Each must be a state that the job had.
Three pods then also share a Cache volume, in which a block must be whole or absent.
n2 and n3 are spot nodes, and n3 has only the FUSE features of Linux 5.15 after the upgrade.
"""

import contextlib
import hashlib
import json
import os
import pathlib
import random
import re
import shutil
import signal
import subprocess
import threading
import time
import urllib.request

import pytest

import harness
from harness import LINUX_5_15, ROOT, build_dir
from installed import HERE, LONG, claim, condition, larder, pod, released_chart, wait_for
from levels import Levels, staged_bytes
from lifecycle import CHART, WAIT, helm, own_cluster, pod_uids
from platform_tenants import JOBS, KEPT_CHECKPOINTS, MODEL_BYTES, MODELS, SAMPLES, Journal, checkpoint_files, content
from relay import Relay
from volumes import Minio, binding, secret

pytestmark = [pytest.mark.cluster, pytest.mark.heavy]
SECONDS = int(os.environ.get("LARDER_SOAK_SECONDS", "3600"))
SEED = int(os.environ.get("SEED", "1"))
RELEASE = "30e76112"
KEPT_SNAPSHOTS = 3
STAGING_MIB = 256  # of each node
WRITE_BACK = {"mode": "WriteBack", "scopes": ["*"]}
HOSTNAME = "kubernetes.io/hostname"
REPLICAS = {"training": 1, "tuning": 1, "serving": 3, "caching": 3, "tables": 1}
VALUES = {"image": {"tag": "released"}, "s3": {"enabled": True, "namespaces": ["tables"]},
          "node": {"disks": [{"path": "/var/lib/larder/cache", "size": f"{STAGING_MIB}Mi"}], "poolLabel": HOSTNAME,
                   "keepFree": 1,  # the nodes share this machine's disk, however full that is
                   "pools": {"old": {"values": ["n3"]}}}}
# A gateway's connections end with its pod, and it answers 503 while it cannot reach the masters or the store.
GATEWAY = {("tables", "gateway"), ("tables", "query")}
# A block that is open gives EIO if its only copy becomes unreachable.
NODE_LOSS = GATEWAY | {("caching", "load")}
WRITABLE = "journal", "checkpoints", "blocks"


def workload(role, journal, claims, **spec):
    """The pods run the Python of the tables environment, from host directories."""
    interpreter = (build_dir() / "tables/bin/python").resolve()
    prefix, python = interpreter.parents[1], f"/python/bin/{interpreter.name}"
    paths = {"python": prefix, "lib": "/usr/lib", "lib64": "/usr/lib64", "job": ROOT / "e2e/k8s", "journal": journal,
             "certificates": "/etc/ssl/certs",  # deltalake needs some even without TLS
             "packages": next((build_dir() / "tables").resolve().glob("lib/*/site-packages"))}
    volumes = [{"name": name, "hostPath": {"path": str(path)}} for name, path in paths.items()]
    volumes += [{"name": name, **claim(name)} for name in claims]
    template = pod(role, {}, volumes=volumes, terminationGracePeriodSeconds=30, **spec)["spec"]
    template["containers"][0].update(
        command=[python, "-B", "/job/platform_tenants.py", role, str(SEED)],
        env=[{"name": "LD_LIBRARY_PATH", "value": "/python/lib"}, {"name": "PYTHONPATH", "value": "/packages"},
             {"name": "SSL_CERT_FILE", "value": "/certificates/ca-certificates.crt"}],
        envFrom=[{"secretRef": {"name": "larder-s3"}}] * (role == "tables"),
        volumeMounts=[{"name": one["name"], "mountPath": f"/{one['name']}", "readOnly": one["name"] not in WRITABLE}
                      for one in volumes])
    labels = {"role": role}
    return {"apiVersion": "apps/v1", "kind": "StatefulSet", "metadata": {"name": role},  # which never runs two pods of one name
            "spec": {"replicas": REPLICAS[role], "podManagementPolicy": "Parallel", "selector": {"matchLabels": labels},
                     "template": {"metadata": {"labels": labels}, "spec": template}}}


def on_spot_nodes(preferred):
    """n1 is never replaced, so its processes run from the upgrade to the end."""
    def among(*nodes):
        return {"matchExpressions": [{"key": HOSTNAME, "operator": "In", "values": nodes}]}
    return {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [among("n2", "n3")]},
                             "preferredDuringSchedulingIgnoredDuringExecution": [{"weight": 100, "preference": among(preferred)}]}}


def one_on_each_node(role):
    return [{"maxSkew": 1, "topologyKey": HOSTNAME, "whenUnsatisfiable": "DoNotSchedule", "labelSelector": {"matchLabels": {"role": role}}}]


def metric(found, name, label=""):
    """The sum of that metric's series in a pod of Larder, of those whose labels contain @label."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"http://{found['status']['podIP']}:7079/metrics", timeout=60) as response:
        series = re.findall(rf"^larder_{name}({{.*}})? (\S+)$", response.read().decode(), re.M)
    return sum(float(value) for labels, value in series if label in labels)


class Platform:
    def __init__(self, cluster, folder, stack):
        self.cluster, self.folder, self.rng = cluster, folder, random.Random(SEED)
        self.store = Minio(folder, stack)
        self.relay = stack.enter_context(Relay(self.store.endpoint, host=HERE))
        self.spaces = {role: cluster.space(role) for role in REPLICAS if role not in ("tuning", "caching")}
        self.journals = {}  # of the workloads that have been started
        (folder / "journal").mkdir()
        self.excuses = []  # (start, end, the pairs of role and operation that may fail in between)
        self.stored_steps = {}  # by job, as last seen
        self.snapshots = {}  # the time of each that was checked, by name
        self.levels = Levels(cluster)
        self.started = time.time()

    def say(self, text):
        print(f"{time.time() - self.started:6.0f} s  {text}", flush=True)

    def dataset(self, role, name, **spec):
        source = {"s3": {"bucket": "bucket", "prefix": f"{name if role != 'tables' else role}/", "endpoint": self.relay.url},
                  "secretRef": {"name": "keys"}}
        self.spaces[role].apply(larder("Dataset", name, sources=[source], **spec))

    def start(self, tenant, role, claims, **spec):
        journal = self.journals[role] = Journal(self.folder / "journal", role)
        journal.path.touch()
        journal.path.chmod(0o666)
        self.spaces[tenant].apply(workload(role, journal.directory, claims, **spec))

    def give_keys(self):
        for space in self.spaces.values():
            space.apply({**secret("keys", labels={"larder.dev/credentials": ""}), "stringData": self.store.credentials})

    def let_the_direct_writer_in(self):
        (self.folder / "store.json").write_text(json.dumps([self.store.endpoint, *self.store.credentials.values()]))
        (self.folder / "store.json").rename(self.folder / "journal/store.json")

    def install_the_release(self):
        for prefix, names in ("samples", SAMPLES), ("models", MODELS):
            for name in names:
                self.store.s3.put_object(Bucket="bucket", Key=f"{prefix}/{name}", Body=content(SEED, name))
        (self.folder / "released").mkdir()
        chart = released_chart(self.cluster, self.folder / "released", RELEASE)
        helm(self.cluster, "install", chart, "--create-namespace", *(f"--set-json={k}={json.dumps(v)}" for k, v in VALUES.items()), *WAIT)
        self.give_keys()
        for space in self.spaces.values():
            space.apply(binding("larder-credentials"))
        self.dataset("training", "samples", cache={"quota": "30Mi"})  # less than the samples, so that every epoch needs the store
        self.dataset("training", "checkpoints", write=WRITE_BACK)
        self.dataset("serving", "models")
        self.dataset("tables", "lake", write={"mode": "WriteThrough"}, freshness={"preset": "Tables"})
        self.let_the_direct_writer_in()
        for space in self.spaces.values():
            space.wait("datasets", "Ready", "--all")
        self.start("training", "training", ["samples", "checkpoints"], affinity=on_spot_nodes("n2"))
        self.start("serving", "serving", ["models"], topologySpreadConstraints=one_on_each_node("serving"))
        self.start("tables", "tables", [])
        with self.fault(f"start on {RELEASE}", GATEWAY):  # the gateway's key takes a while to reach the nodes
            pass
        fetched = sum(metric(one, "dataset_source_bytes_total", "models") for one in self.cluster.own("node"))
        assert 1 <= fetched / sum(MODEL_BYTES.values()) < 1.5, "three servers share one copy of the models"

    def await_progress(self):
        since = time.time()
        for role, journal in self.journals.items():
            def pods(journal=journal):
                self.check_journals(excused_since=self.fault_started)
                return {entry["pod"] for entry in journal.events("progress") if entry["time"] > since}
            wait_for(f"progress of all {role} pods", pods, LONG, lambda found, role=role: len(found) == REPLICAS[role])

    def problems(self):
        """What the status of Datasets and CacheNodes says is wrong."""
        found = []
        for plural in "datasets", "cachenodes":
            for one in self.cluster.ask("GET", f"/apis/larder.dev/v1alpha1/{plural}")["items"]:
                ready, degraded = condition(one, "Ready"), condition(one, "Degraded")
                bad = [ready] * (ready.get("status") != "True") + [degraded] * (degraded.get("status") == "True")
                found += [f"{one['metadata']['name']} {each.get('reason')}: {each.get('message')}" for each in bad]
        return found

    def explain_failure(self, kind, *_):
        """An exit callback, which runs while the store is still up."""
        if kind:
            print(*self.problems(), self.cluster.kubectl("larder", "pending", "training/checkpoints", check=None), sep="\n")

    def await_problem(self, pattern):
        found = wait_for(f"status to show {pattern}", self.problems, LONG, lambda lines: any(re.match(pattern, line) for line in lines))
        self.say(f"  status: {next(line for line in found if re.match(pattern, line))[:200]}")

    @contextlib.contextmanager
    def fault(self, name, excused=frozenset()):
        """The body injects a fault and ends it. Afterwards status must be clear, and every pod and the bucket must advance."""
        self.say(name)
        self.fault_started = time.time()
        yield
        ended = time.time()
        self.await_progress()
        self.cluster.settle()
        seen = []
        wait_for("status to clear", self.problems, 2 * LONG, lambda lines: seen.extend(lines) or not lines)
        assert len(self.cluster.home.all("cachenodes")) == len(self.cluster.nodes)
        self.await_progress()
        self.await_the_bucket(self.jobs(), ended)
        self.excuses.append((self.fault_started, time.time(), excused))
        self.say(f"  cleared after {time.time() - ended:.0f} s" + "".join(f"; last: {line[:200]}" for line in seen[-1:]))
        self.check_journals()
        for one in self.cluster.own("node"):
            assert not metric(one, "worker_restarts_total"), f"a worker crashed on {one['spec']['nodeName']}"
        for space in self.spaces.values():
            assert not any(status["restartCount"] for one in space.all("pods") for status in one["status"]["containerStatuses"])

    def check_journals(self, excused_since=float("inf")):
        for role, journal in self.journals.items():
            assert journal.events("wrong") == [], role
            unexcused = [error for error in journal.events("error") if error["time"] < excused_since and not any(
                error["started"] <= end and error["time"] >= start and (role, error["what"]) in what for start, end, what in self.excuses)]
            assert unexcused == [], role

    def stored(self, key, prefix="checkpoints"):
        try:
            return self.store.s3.get_object(Bucket="bucket", Key=f"{prefix}/{key}")["Body"].read()
        except self.store.s3.exceptions.NoSuchKey:
            return None

    def jobs(self):
        return [job for job in JOBS if job in self.journals]

    def stored_step(self, job):
        return int(self.stored(f"{job}/latest") or 0)

    def await_the_bucket(self, jobs, since):
        """Until the store has a checkpoint of each job that was begun after @since."""
        for job in jobs:
            last = max((entry["step"] for entry in self.journals[job].events("begin") if entry["time"] <= since), default=0)
            wait_for(f"the bucket to pass step {last} of {job}", lambda job=job, last=last: self.stored_step(job) > last, LONG)
        self.check_that_the_bucket_can_resume()
        self.check_new_snapshots()

    def check_that_the_bucket_can_resume(self):
        """At any moment, `latest` in the store names a checkpoint that is whole there, and never goes back."""
        for job in self.jobs():
            latest = self.stored_step(job)
            assert latest >= self.stored_steps.get(job, 1), job
            self.stored_steps[job] = latest
            wrong = [name for name in checkpoint_files(job, latest) if self.stored(name) != content(SEED, name)]
            assert not wrong or self.stored_step(job) != latest, f"the store's latest checkpoint lacks {wrong}"

    def schedule_snapshots(self):
        destination = {"s3": {"bucket": "bucket", "prefix": "backups/", "endpoint": self.relay.url}, "secretRef": {"name": "keys"}}
        self.dataset("training", "checkpoints", write=WRITE_BACK, snapshots=[
            {"method": "Copy", "destination": destination, "maxBytes": "1Gi", "path": "training", "schedule": "* * * * *",
             "keep": KEPT_SNAPSHOTS}])

    def snapshot_names(self):
        return {key.split("/")[1] for key in self.store.keys("backups/") if key.endswith("/index.jsonl")}

    def check_new_snapshots(self):
        """Reads them as any S3 client can. `latest` must name a whole checkpoint, unless `keep` deletes the snapshot meanwhile."""
        for name in self.snapshot_names() - set(self.snapshots):
            if not (index := self.stored(f"{name}/index.jsonl", "backups")):
                continue
            header, *entries = map(json.loads, index.splitlines())
            files = {f"training/{one['path']}": self.stored(f"{name}/{one['key']}", "backups") for one in entries if "key" in one}
            if name in self.snapshot_names():
                step = int(files["training/latest"])
                assert [path for path in checkpoint_files("training", step) if files.get(path) != content(SEED, path)] == [], name
                self.snapshots[name] = int(header["createdNs"]) / 1e9

    def audit_snapshots(self):
        """The schedule has outlived the faults, and a snapshot that was taken after them can be restored."""
        since = self.excuses[-1][1]
        wait_for("a snapshot after the last fault", self.check_new_snapshots, 2 * LONG,
                 lambda _: max(self.snapshots.values(), default=0) > since)
        name = max(self.snapshots, key=self.snapshots.get)
        self.cluster.kubectl("larder", "snapshot", "restore", "training/checkpoints", name, "training/checkpoints:/restored")
        self.cluster.kubectl("larder", "flush", "training/checkpoints")
        for path in checkpoint_files("training", int(self.stored("restored/latest"))):
            assert self.stored(path.replace("training", "restored", 1)) == content(SEED, path), path
        wait_for("keep to delete the old snapshots", self.snapshot_names, LONG, lambda names: len(names) == KEPT_SNAPSHOTS)
        self.dataset("training", "checkpoints", write=WRITE_BACK)

    def rest(self, seconds):
        end = time.time() + seconds
        while True:
            self.check_journals()
            self.await_the_bucket(self.jobs(), time.time() - 30)
            if time.time() >= end:
                return
            time.sleep(min(10, max(0, end - time.time())))

    def upgrade(self):
        with self.fault("upgrade", GATEWAY):
            before = pod_uids(self.cluster)
            missing = LINUX_5_15.removeprefix("--without=")
            helm(self.cluster, "upgrade", CHART, "--reuse-values",
                 f"--set=image.tag=,s3.plaintext=true,node.pools.old.without={{{missing}}}", *WAIT)
            self.cluster.settle()
            wait_for("the last pod of the release", lambda: not before & pod_uids(self.cluster), LONG)
            operators = [one for one in self.cluster.own("operator") if "deletionTimestamp" not in one["metadata"]]
            assert len({one["spec"]["nodeName"] for one in operators}) == 2, "the operators share a node"
            self.cluster.home.until("cachenode/n3", lambda one: set(one["status"].get("without", ())) >= set(missing.split(",")))
            self.schedule_snapshots()
            self.start("training", "tuning", ["samples", "checkpoints"], affinity=on_spot_nodes("n3"))
            self.spaces["serving"].apply(larder("Dataset", "blocks", write={"mode": "Cache"}, cache={"quota": "8Mi"}))
            self.start("serving", "caching", ["blocks"], topologySpreadConstraints=one_on_each_node("caching"))
        assert [self.node_of(job) for job in JOBS] == ["n2", "n3"]
        nodes = self.cluster.own("node")
        wait_for("tar to get a delegation", lambda: any(metric(one, "namespace_requests_total", '"DELEGATE"') for one in nodes), LONG)

    def node_of(self, job):
        return self.spaces["training"].get(f"pod/{job}-0")["spec"]["nodeName"]

    def power_off(self, node):
        """The cluster's script aborts the node's mounts just before it kills its processes, which a real power cut does not do.
        The tenants are stopped first, so that they cannot record that as an error."""
        pods = self.cluster.ask("GET", f"/api/v1/pods?fieldSelector=spec.nodeName={node}")["items"]
        for one in [one for one in pods if one["metadata"]["namespace"] in self.spaces]:
            for pid in self.cluster.pids(one):
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGSTOP)
        self.cluster.script("node", "off", node)

    def replace(self, node):
        """Cuts the node's power, and once status shows that, brings a machine of the same name with empty disks."""
        self.power_off(node)
        self.await_problem(f"{node} Lost")
        self.delete_node(node)
        self.add_node(node)

    def delete_node(self, node):
        self.cluster.kubectl("delete", "node", node)
        self.cluster.kubectl("delete", "pods", "-A", f"--field-selector=spec.nodeName={node}", "--force", "--wait=false")

    def add_node(self, node):
        disk = self.cluster.run / "nodes" / node
        for path in [disk / "var/lib/larder", disk / "var/lib/kubelet", *disk.glob("mnt/disk-*/*")]:
            shutil.rmtree(path) if path.is_dir() else path.unlink()
        self.cluster.script("node", "on", node)
        wait_for("the new node", lambda: self.cluster.kubectl("get", "node", node, "--ignore-not-found"), LONG)

    def drain_a_node(self):
        node = self.node_of("training")
        with self.fault(f"drain and replace {node}", NODE_LOSS):
            self.cluster.kubectl("drain", node, "--ignore-daemonsets", "--delete-emptydir-data", f"--timeout={LONG}s")
            self.cluster.home.reason(f"cachenode/{node}", "Drained", "Drained")
            self.replace(node)

    def lose_a_node(self):
        """Uploads are held back first, so the node takes acknowledged data with it that the store lacks."""
        node = self.node_of("training")
        with self.fault(f"lose {node} with its disks", NODE_LOSS):
            self.relay.throttles = lambda request: request.startswith("PUT /bucket/checkpoints/")
            acknowledged = len(self.journals["training"].events("ack"))
            wait_for("a checkpoint", lambda: len(self.journals["training"].events("ack")) > acknowledged, LONG)
            time.sleep(self.rng.uniform(0, 6))
            assert staged_bytes(self.cluster, node)
            self.power_off(node)
            self.relay.throttles = None
            self.replace(node)

    def reclaim_a_spot_node(self):
        """The node vanishes during a job's tar, and is deleted at once. The jobs and their uploads must go on without a replacement."""
        node, journal = self.node_of("tuning"), self.journals["tuning"]
        with self.fault(f"reclaim the spot node {node}", NODE_LOSS):
            bursts = len(journal.events("untar"))
            harness.wait_for("a run of tar", lambda: len(journal.events("untar")) > bursts, LONG)
            self.power_off(node)
            self.delete_node(node)
            self.await_the_bucket(JOBS, time.time())
            self.add_node(node)

    def kill(self, masters):
        for pid in [pid for one in masters for pid in self.cluster.pids(one)]:
            os.kill(pid, signal.SIGKILL)

    def kill_the_leader(self):
        with self.fault("kill the leading master", GATEWAY):
            masters = self.cluster.own("master")
            leader = wait_for("a leader", lambda: [one for one in masters if metric(one, "master_is_leader")], LONG)[0]
            term = metric(leader, "master_term")
            self.kill([leader])
            masters.remove(leader)
            wait_for("a new term in the metrics", lambda: metric(masters[0], "master_term") > term, LONG)

    def kill_the_quorum(self):
        masters = self.rng.sample(self.cluster.own("master"), self.rng.choice([2, 3]))
        with self.fault(f"kill {len(masters)} masters", GATEWAY):
            self.cluster.kubectl("taint", "nodes", "--all", "tests/closed:NoSchedule")
            self.kill(masters)
            self.cluster.home.kubectl("delete", "pods", *(one["metadata"]["name"] for one in masters))
            self.await_problem("checkpoints WritesUnavailable")
            self.cluster.kubectl("taint", "nodes", "--all", "tests/closed-")

    def kill_the_operator(self):
        """No pod can replace it for now, so the standby must take over, and report a change of a Dataset."""
        leader = self.cluster.home.get("lease/larder-operator")["spec"]["holderIdentity"]
        with self.fault("kill the leading operator"):
            self.cluster.kubectl("taint", "nodes", "--all", "tests/closed:NoSchedule")
            self.kill([self.cluster.home.get(f"pod/{leader}")])
            self.cluster.home.kubectl("delete", "pod", leader)
            self.cluster.home.until("lease/larder-operator", lambda one: one["spec"].get("holderIdentity") not in (None, "", leader))
            self.dataset("training", "samples", cache={"quota": f"{self.rng.randrange(29 << 10, 30 << 10)}Ki"})
            self.spaces["training"].until("dataset/samples",
                                          lambda one: one["status"]["observedGeneration"] == one["metadata"]["generation"])
            self.cluster.kubectl("taint", "nodes", "--all", "tests/closed-")

    def throttle_the_store(self):
        with self.fault("throttle the store: SlowDown for all writes and a fifth of the reads", GATEWAY):
            rng = random.Random(SEED)
            self.relay.throttles = lambda request: not request.startswith(("GET", "HEAD")) or rng.random() < 0.2
            self.await_problem("checkpoints UploadFailed")
            self.check_that_the_bucket_can_resume()
            self.relay.throttles = None

    def refuse_a_prefix(self):
        """Neither job may see an error, and the other job's checkpoints must keep arriving."""
        refused, other = self.rng.sample(JOBS, 2)
        with self.fault(f"refuse the uploads of {refused}"):
            self.relay.denied = (f"PUT /bucket/checkpoints/{refused}/",)
            self.await_problem(f"checkpoints UploadFailed.*{refused}/.*403")
            self.await_the_bucket([other], time.time())
            self.relay.denied = ()

    def cut_a_node_off_the_store(self):
        """The node of a job still sends heartbeats. Others must upload its checkpoints. Only its own pods may see reads fail."""
        node = self.node_of("training")
        readers = {(job, what) for job in JOBS if self.node_of(job) == node for what in ("read", "restore")}
        with self.fault(f"the store refuses {node}", GATEWAY | readers):
            self.relay.denied_host = self.cluster.own("node", node)[0]["status"]["podIP"]
            refused = self.relay.denied_count
            wait_for("a refused request", lambda: self.relay.denied_count > refused, LONG)
            self.await_the_bucket(JOBS, time.time())
            self.relay.denied_host = ""

    def cut_a_node_off_its_peers(self):
        """The node still reaches the masters and the store, but what its peers send to it is dropped."""
        node = self.rng.choice(["n2", "n3"])
        with self.fault(f"{node} does not answer its peers", NODE_LOSS):
            rule = f"ip daddr {self.cluster.own('node', node)[0]['status']['podIP']} tcp dport 7071 drop"
            self.cluster.inside(node, "nft", f"table ip sick {{ chain in {{ type filter hook prerouting priority 0; {rule}; }}; }}")
            wait_for("a peer to notice", lambda: any(metric(one, "peer_sick") for one in self.cluster.own("node")), LONG)
            self.await_the_bucket(JOBS, time.time())
            self.cluster.inside(node, "nft", "delete table ip sick")

    def save_beyond_staging(self):
        """Two copies of this checkpoint do not fit into the staging areas of all three nodes. The jobs go on beside it."""
        size_mib, space = STAGING_MIB * 7 // 4, self.spaces["training"]
        with self.fault(f"save a checkpoint of {size_mib} MiB"):
            saved = space.sh("training-0", f"set -eo pipefail; mkdir -p /checkpoints/large; cd /checkpoints/large; "
                             f"head -c {size_mib << 20} /dev/urandom | tee model.tmp | md5sum; sync model.tmp; mv model.tmp model.pt")
            wait_for("the large checkpoint", lambda: "checkpoints/large/model.pt" in self.store.keys("checkpoints/large/"), LONG)
            assert hashlib.md5(self.stored("large/model.pt")).hexdigest() == saved.split()[0]
            space.sh("training-0", "rm -r /checkpoints/large")

    def rotate_credentials(self):
        """The store revokes the old keys before the Secrets have the new ones, so whatever needs the store may fail."""
        excused = GATEWAY | {("tables", "direct"), ("serving", "read")}
        excused |= {(job, what) for job in JOBS for what in ("read", "restore", "checkpoint")}
        with self.fault("rotate the store's credentials", excused):
            self.store.rotate(f"secret-{self.rng.getrandbits(64):x}")
            self.let_the_direct_writer_in()
            self.await_problem("checkpoints (UploadFailed|SourceDenied|ReadFailed).*403")
            self.give_keys()

    def audit_job(self, job):
        """Returns the number of its checkpoints."""
        steps = [entry["step"] for entry in self.journals[job].events("ack")]
        kept = [name for step in steps[-KEPT_CHECKPOINTS:] for name in checkpoint_files(job, step)]
        for name in kept + [f"{job}/metrics/{step}.json" for step in steps]:
            assert self.stored(name) == content(SEED, name), name
        markers = {f"{parent}/" for name in kept for parent in pathlib.PurePath(name).parents[:-2]}
        assert {key.removeprefix("checkpoints/") for key in self.store.keys(f"checkpoints/{job}/step-")} == {*kept, *markers}
        assert self.stored_step(job) == steps[-1]
        logged = [int(line) for line in self.stored(f"{job}/log").split()]
        assert logged == sorted(set(logged)) and set(logged) >= set(steps)
        return len(steps)

    def audit(self):
        """Stops the tenants. The store must then hold every acknowledged write, and the nodes no staged data or fetch buffers."""
        self.audit_snapshots()
        for job in JOBS:  # until the rotation has removed the checkpoints that the last fault interrupted
            wait_for(f"checkpoints of {job}", lambda job=job: self.journals[job].events("ack")[-KEPT_CHECKPOINTS:], LONG,
                     lambda last: last[-1]["step"] - last[0]["step"] == KEPT_CHECKPOINTS - 1)
        for space in self.spaces.values():
            space.kubectl("delete", "statefulsets", "--all", "--cascade=foreground")
        evicted = sum(metric(one, "write_cache_evicted_files_total", "blocks") for one in self.cluster.own("node"))
        assert evicted > 0
        self.spaces["serving"].kubectl("delete", "dataset", "blocks")
        for name in "training/checkpoints", "tables/lake":
            self.cluster.kubectl("larder", "flush", name)
        checkpoints = sum(map(self.audit_job, JOBS))
        assert not [key for key in self.store.keys("") if "/." in key]  # conflict copies and temporary objects
        subprocess.run([build_dir() / "tables/bin/python", "-B", ROOT / "e2e/k8s/platform_tenants.py", "audit-tables", str(SEED)],
                       env={"JOURNAL": str(self.folder / "journal")}, check=True)
        self.check_journals()
        rows = [entry["row"] for entry in self.journals["tables"].events("ack")]
        assert {row.split("-")[0] for row in rows} == {"gateway", "direct"}
        wait_for("staging to be empty", lambda: {node: staged_bytes(self.cluster, node) for node in self.cluster.nodes}, LONG,
                 lambda staged: not any(staged.values()))
        wait_for("the fetch buffers to be free", lambda: [metric(one, "fetch_buffer_used_bytes") for one in self.cluster.own("node")], LONG,
                 lambda used: not any(used))
        errors = {role: len(journal.events("error")) for role, journal in self.journals.items()}
        self.say(f"verified {checkpoints} checkpoints, {len(self.snapshots)} snapshots, {len(rows)} commits and "
                 f"{len(self.journals['caching'].events('progress'))} cache hits; excused errors: {errors}")

    @contextlib.contextmanager
    def sampling(self):
        stop = threading.Event()

        def sample():
            while not stop.wait(5):
                self.levels.sample()
        thread = threading.Thread(target=sample)
        thread.start()
        try:
            yield
            assert thread.is_alive()
        finally:
            stop.set()
            thread.join()

    def inject(self, faults, until, pause):
        """Each of @faults once, and then more rounds of them while there is time."""
        required = len(faults)
        while True:
            for fault in self.rng.sample(faults, len(faults)):
                if required <= 0 and time.time() > until - 60:
                    return self.rest(until - time.time())
                fault()
                self.rest(pause)
                required -= 1


@pytest.fixture
def cluster():
    subprocess.run(["sh", ROOT / "mk/venv.sh", build_dir(), "tables", ROOT / "e2e/gateway/tables-requirements.txt"], check=True)
    with own_cluster() as one:
        try:
            yield one
        finally:
            kept = build_dir() / "soak-platform"
            shutil.rmtree(kept, ignore_errors=True)
            for node in one.nodes:
                shutil.copytree(one.run / "nodes" / node / "var/log/pods", kept / node)


def test_a_day_of_a_platform(folder, cluster):  # in this order, so that the pods end before their journals are deleted
    print(f"\nSEED={SEED}, {SECONDS} s; the pods' logs will be in {build_dir() / 'soak-platform'}")
    with contextlib.ExitStack() as stack:
        platform = Platform(cluster, folder, stack)
        stack.callback(shutil.copytree, folder / "journal", build_dir() / "soak-platform-journal", dirs_exist_ok=True)
        stack.push(platform.explain_failure)
        platform.install_the_release()
        time.sleep(SECONDS / 30)
        platform.upgrade()
        of_the_store = [platform.throttle_the_store, platform.refuse_a_prefix, platform.rotate_credentials]
        of_nodes = [platform.drain_a_node, platform.lose_a_node, platform.kill_the_leader, platform.kill_the_quorum,
                    platform.kill_the_operator, platform.reclaim_a_spot_node, platform.cut_a_node_off_the_store,
                    platform.cut_a_node_off_its_peers, platform.save_beyond_staging]
        with platform.sampling():
            platform.inject(of_nodes + of_the_store * (SECONDS >= 1200), platform.started + SECONDS * 2 / 3, SECONDS / 120)
            calm_since = time.time() + 10
            platform.inject(of_the_store, platform.started + SECONDS, SECONDS / 30)
        platform.audit()
        platform.levels.check(calm_since)
