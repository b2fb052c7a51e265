"""Snapshots, restores and clones of claims through Kubernetes' own controller and sidecars (make test SUITE=cluster)."""

import contextlib
import json
import re
import sys
import time
import types

import pytest

import workloads
from harness import ROOT, own_folder
from installed import LONG, REGISTRY, claim, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, dataset, helm, own_cluster, own_store
from observe import chromium, get
from test_observe_cluster import console
from volumes import SCRATCH, Minio, pvc, start, with_python

pytestmark = pytest.mark.cluster
CLASSES = {"homes": {"dataset": "platform/homes", "subPath": "${pv.name}", "onDelete": "delete", "enforceSize": True},
           "by-name": {"dataset": "platform/homes", "subPath": "${pvc.name}", "shared": True}, "scratch": {"datasetSpec": SCRATCH}}
VALUES = {"csi": {"provisionerImage": f"{REGISTRY}/csi-provisioner:1", "snapshotterImage": f"{REGISTRY}/csi-snapshotter:1",
                  "storageClasses": CLASSES},
          "node": {"disks": [{"path": "/var/lib/larder/cache", "size": "512Mi"}]}, "master": {"replicas": 1}, "operator": {"replicas": 1}}
GROUP = "snapshot.storage.k8s.io"
FILL = "cd /data; mkdir -p d/e; seq 200000 >d/big; echo secret >d/e/f; chmod 600 d/e/f; ln -s d/big link; sync"
LOOK = "cd /data; find . -mindepth 1 | sort | xargs stat -c '%N %a %u'; md5sum d/big d/e/f"


def snapshot_object(kind, name, **fields):
    return {"apiVersion": f"{GROUP}/v1", "kind": kind, "metadata": {"name": name}, **fields}


def snapshot(name, source, snapshot_class="claims"):
    return snapshot_object("VolumeSnapshot", name,
                           spec={"volumeSnapshotClassName": snapshot_class, "source": {"persistentVolumeClaimName": source}})


def copy_of(name, storage_class, source, kind="VolumeSnapshot"):
    one = pvc(name, storage_class)
    one["spec"]["dataSource"] = {"kind": kind, "name": source, **({"apiGroup": GROUP} if kind == "VolumeSnapshot" else {})}
    return one


def user(name, node=None):
    """A pod with the claim of the same name."""
    return pod(name, claim(name), node, securityContext={"runAsUser": 1000, "fsGroup": 1000})


def await_ready(space, name):
    """Returns the handle."""
    found = space.until(f"volumesnapshot/{name}", lambda one: one.get("status", {}).get("readyToUse"))
    return space.get(f"volumesnapshotcontent/{found['status']['boundVolumeSnapshotContentName']}")["status"]["snapshotHandle"]


def await_error(space, name, words):
    space.until(f"volumesnapshot/{name}", lambda one: words in one.get("status", {}).get("error", {}).get("message", ""))


def await_bound(space, name):
    """Returns the name of the volume."""
    return space.until(f"pvc/{name}", lambda one: one["status"].get("phase") == "Bound")["spec"]["volumeName"]


def policy(store, prefix, **more):
    destination = {"s3": {"bucket": "bucket", "prefix": prefix, "endpoint": store.endpoint}, "secretRef": {"name": "keys"}}
    return {"method": "Copy", "destination": destination, "maxBytes": "1Gi", **more}


@contextlib.contextmanager
def platform(store_folder):
    """A cluster whose tenants ann and bob have claims in one Dataset."""
    need_cluster_tools(nodes=True, csi=True)
    with own_cluster() as cluster, contextlib.ExitStack() as stack:
        cluster.script("snapshots")
        helm(cluster, "install", CHART, "--create-namespace", "-f-", *WAIT, text=json.dumps(VALUES))
        store, home = Minio(store_folder, stack), cluster.space("platform")
        policies = [policy(store, "snapshots/", name="large"), policy(store, "small/", name="small", maxBytes="1Mi")]
        classes = [snapshot_object("VolumeSnapshotClass", name, driver="csi.larder.dev", deletionPolicy="Delete",
                                   parameters={"dataset": "platform/backups", **more})
                   for name, more in {"claims": {}, "small": {"policy": "small"}}.items()]
        home.apply(store.dataset(home, "homes"), larder("Dataset", "backups", snapshots=policies, volume={"create": False}, **SCRATCH),
                   larder("DatasetGrant", "homes", dataset="homes", access="ReadWrite", scope="Claims",
                          to=[{"namespace": "ann"}, {"namespace": "bob"}]), *classes)
        home.wait("datasets", "Ready", "--all")
        yield types.SimpleNamespace(cluster=cluster, store=store, home=home, ann=cluster.space("ann"), bob=cluster.space("bob"))


@contextlib.contextmanager
def without_operator(cluster):
    cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=0")
    try:
        wait_for("the operator to end", lambda: not cluster.own("operator"), LONG)
        yield
    finally:
        cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=1")


@pytest.fixture(scope="class")
def world():
    with own_folder() as folder, platform(folder) as one:
        yield one


@pytest.fixture
def cluster(world):
    """For the logs of a failed test."""
    return world.cluster


@pytest.mark.usefixtures("cluster")
class TestOneCluster:
    def test_a_restore_has_the_files_of_the_snapshot_and_is_refused_until_then(self, world):
        ann = world.ann
        start(ann, pvc("work", "homes"), user("work", "n1"))
        ann.sh("work", FILL)
        before = ann.sh("work", LOOK)
        ann.apply(snapshot("first", "work"))
        handle = await_ready(ann, "first")
        assert re.fullmatch(r"platform/backups/ann/snapshot-[-0-9a-f]{36}", handle)
        assert ann.get("volumesnapshot/first")["status"]["restoreSize"] not in ("0", None)
        assert world.store.keys("snapshots/namespace=ann/")
        ann.sh("work", "rm -r /data/d")

        with without_operator(world.cluster):
            ann.apply(copy_of("back", "homes", "first"), user("back", "n2"))
            ann.told("back", "Unavailable desc = the volume is still being filled")
            ann.kubectl("delete", "volumesnapshot/first", "--wait=false")
            wait_for("the refusal", lambda: "claim ann/back is still being restored" in world.cluster.home.kubectl(
                "logs", "deployment/larder-provisioner", "--container=csi"), LONG)
        ann.wait("pod/back")
        assert ann.sh("back", LOOK) == before
        ann.told("back", "started to copy snapshot")
        ann.told("back", "the volume has its 3 files")
        wait_for("df to count the files", lambda: re.search(r" 1048576 +12\d\d ", ann.sh("back", "df /data")), LONG)
        wait_for("the deletion", lambda: not ann.all("volumesnapshots") and not world.store.keys("snapshots/namespace=ann/"), LONG)

    @pytest.mark.parametrize("storage_class", ["homes", "scratch"])
    def test_a_clone_survives_the_deletion_of_its_original_as_soon_as_it_is_bound(self, world, storage_class):
        bob, original, clone = world.bob, f"{storage_class}-original", f"{storage_class}-clone"
        start(bob, pvc(original, storage_class), user(original, "n1"))
        bob.sh(original, FILL)
        before, volume = bob.sh(original, LOOK), await_bound(bob, original)
        bob.kubectl("delete", f"pod/{original}")
        with without_operator(world.cluster):
            bob.apply(copy_of(clone, storage_class, original, "PersistentVolumeClaim"))
            await_bound(bob, clone)
            bob.kubectl("delete", f"pvc/{original}")
            bob.until(f"pv/{volume}", lambda one: "deletionTimestamp" in one["metadata"])
        start(bob, user(clone, "n3"))
        assert bob.sh(clone, LOOK) == before
        wait_for("the original to go", lambda: volume not in bob.kubectl("get", "pv,datasets", "-oname"), LONG)
        wait_for("its files to go", lambda: not world.store.keys(f"platform/{volume}/"), LONG)
        assert bob.sh(clone, LOOK) == before

    def test_no_fill_changes_a_volume_that_a_pod_has_had(self, world):
        bob = world.bob
        start(bob, pvc("model", "homes"), user("model"))
        bob.sh("model", FILL)
        with without_operator(world.cluster):
            bob.apply(copy_of("declared", "homes", "model", "PersistentVolumeClaim"))
            volume = f"pv/{await_bound(bob, 'declared')}"
            bob.kubectl("annotate", volume, "larder.dev/filled=true")
            start(bob, user("declared"))
            bob.sh("declared", "echo mine >/data/mine")
            bob.kubectl("annotate", volume, "larder.dev/filled-")  # the operator then starts a job
        bob.until(volume, lambda one: "larder.dev/filled" in one["metadata"]["annotations"])
        assert bob.sh("declared", "ls /data") == "mine\n"

    def test_a_fill_keeps_files_that_no_attempt_has_written(self, world):
        """As in a volume that has come from a backup."""
        bob = world.bob
        start(world.home, user("homes"))
        start(bob, pvc("older", "homes"), user("older"))
        bob.sh("older", FILL)
        with without_operator(world.cluster):
            bob.apply(copy_of("newer", "homes", "older", "PersistentVolumeClaim"))
            target = await_bound(bob, "newer")
            world.home.sh("homes", f"mkdir -m 777 /data/{target}; echo kept >/data/{target}/f")
        start(bob, user("newer"))
        assert bob.sh("newer", "ls /data; cat /data/f") == "f\nkept\n"
        bob.told("newer", "already had files")

    def test_a_claim_that_was_never_mounted_has_an_empty_snapshot_and_clone(self, world):
        ann = world.ann
        ann.apply(pvc("unused", "homes"))
        await_bound(ann, "unused")
        ann.apply(snapshot("empty", "unused"), copy_of("twin", "homes", "unused", "PersistentVolumeClaim"))
        await_ready(ann, "empty")
        start(ann, copy_of("blank", "scratch", "empty"), user("blank"), user("twin"))
        assert [ann.sh(name, "ls -A /data; touch /data/new") for name in ("blank", "twin")] == ["", ""]

    def test_a_tenant_reaches_no_files_of_another(self, world):
        ann, bob, eve = world.ann, world.bob, world.cluster.space("eve")
        start(ann, pvc("private", "homes"), user("private"))
        ann.sh("private", FILL)
        ann.apply(snapshot("private", "private"))
        await_ready(ann, "private")
        content, volume = ann.get("volumesnapshot/private")["status"]["boundVolumeSnapshotContentName"], await_bound(ann, "private")

        bob.apply(snapshot_object("VolumeSnapshot", "borrowed", spec={"source": {"volumeSnapshotContentName": content}}),
                  pvc(volume, "by-name"))  # this claim has ann's directory, which no pod of bob may mount
        await_error(bob, "borrowed", "dynamically provisioned")
        await_bound(bob, volume)
        bob.apply(snapshot("aside", volume), copy_of("aside", "homes", volume, "PersistentVolumeClaim"))
        await_error(bob, "aside", "namespace bob may not read platform/homes")
        bob.told("aside", "namespace bob may not read platform/homes")
        assert world.store.keys("snapshots/namespace=ann/") and not world.store.keys("snapshots/namespace=bob/")

        ann.apply(copy_of("onto", "by-name", "private"))
        ann.told("onto", "a dataSource needs a new, empty volume")
        eve.apply(pvc("own", "scratch"), copy_of("into", "homes", "own", "PersistentVolumeClaim"))
        eve.told("into", "namespace eve may not write to platform/homes")

    def test_a_snapshot_that_cannot_be_taken_says_why_and_leaves_nothing(self, world):
        space = world.cluster.space("limits")
        source = world.store.dataset(space, "inputs")
        del source["spec"]["write"]
        world.store.s3.put_object(Bucket="bucket", Key="limits/file", Body=b"x")
        start(space, source, pvc("large", "scratch"), user("large"))
        space.sh("large", FILL)
        await_bound(space, "inputs")
        space.apply(snapshot("inputs", "inputs"), snapshot("large", "large", "small"))
        await_error(space, "inputs", "only the writable volumes of a StorageClass")
        await_error(space, "large", "maxBytes")
        space.kubectl("delete", "volumesnapshots", "--all", f"--timeout={LONG}s")
        assert not world.store.keys("small/")

    def test_a_snapshot_that_is_deleted_during_its_capture_leaves_nothing(self, world):
        ann = world.ann
        with own_store() as slow:
            def objects():
                return [path for path in (slow.root / "bucket/slow").rglob("*") if path.is_file()]

            slow.put("made", b"")
            (destination,) = dataset(slow, "", "slow/")["spec"]["sources"]
            world.home.apply(larder("Dataset", "slow", snapshots=[{"method": "Copy", "destination": destination, "maxBytes": "1Gi"}],
                                    volume={"create": False}, **SCRATCH),
                             snapshot_object("VolumeSnapshotClass", "slow", driver="csi.larder.dev", deletionPolicy="Delete",
                                             parameters={"dataset": "platform/slow"}))
            world.home.wait("dataset/slow", "Ready")
            start(ann, pvc("stored", "homes"), user("stored"))
            ann.sh("stored", "for i in $(seq 200); do echo $i >/data/$i; done")
            world.cluster.kubectl("larder", "flush", "homes", "-n", "platform")
            slow.fault(match="PUT bucket/slow/", delay_ms=10000)
            ann.apply(snapshot("slow", "stored", "slow"))
            wait_for("a copied file", lambda: any("files" in path.parts for path in objects()), LONG)
            assert "creationTime" not in ann.get("volumesnapshot/slow")["status"]
            ann.kubectl("delete", "volumesnapshot/slow", f"--timeout={LONG}s")
            assert not objects()
            assert "deleted before its capture" in world.cluster.home.kubectl("logs", "deployment/larder-provisioner", "--container=csi")

    def test_the_plugin_copies_undeletes_and_restores_with_the_edit_role(self, world):
        def plugin(*words, **more):
            return world.cluster.kubectl("larder", *words, "-n", "team", "--as=tom", **more)

        team, store = world.cluster.space("team"), world.store
        store.s3.create_bucket(Bucket="versioned")
        store.s3.put_bucket_versioning(Bucket="versioned", VersioningConfiguration={"Status": "Enabled"})
        data = store.dataset(team, "data", "WriteThrough")
        data["spec"]["sources"][0]["s3"]["bucket"] = "versioned"
        data["spec"]["snapshots"] = [policy(store, "of-team/")]
        team.kubectl("create", "rolebinding", "tom", "--clusterrole=edit", "--user=tom")
        start(team, data, user("data"))
        team.sh("data", "mkdir /data/a; echo one >/data/a/f")
        plugin("cp", "-r", "data:/a", "data:/b")
        plugin("snapshot", "create", "data:/a", "first")
        assert "first" in plugin("snapshot", "list", "data")
        plugin("snapshot", "restore", "data", "first", "data:/c")
        when = max(re.findall(r"\d{4}-\d\d-\d\d [\d:.]+", plugin("versions", "data:/a/f")))
        time.sleep(1)
        team.sh("data", "rm -r /data/a")
        assert plugin("ls", f"data@{when}:/a").split() == ["f"]
        assert plugin("ls", "data@first:/a").split() == ["f"]
        assert "a/f" in plugin("diff", "data@first", "data") and "4 B" in plugin("du", f"data@{when}:/a")
        assert "a/f" not in plugin("diff", "data@first", f"data@{when}") and "a/f" in plugin("diff", f"data@{when}:/a")
        plugin("cp", f"data@{when}:/a/f", "data:/then")
        start(team, larder("Dataset", "earlier", sources=[{**data["spec"]["sources"][0], "at": when.replace(" ", "T") + "Z"}],
                           access={"uid": 1000}), user("earlier"))
        assert team.sh("earlier", "cat /data/a/f") == "one\n"
        plugin("undelete", "data:/a", "--at", when)
        assert team.sh("data", "cat /data/a/f /data/b/f /data/c/f /data/then") == "one\n" * 4
        assert 'user "tom" cannot get' in plugin("cp", "-r", "data:/a", "platform/homes:/x", check=False)
        world.cluster.kubectl("create", "rolebinding", "tom", "-n", "platform", "--clusterrole=view", "--user=tom")
        assert "needs pods/exec" in plugin("cp", "-r", "data:/a", "platform/homes:/x", check=False)
        world.cluster.kubectl("larder", "cp", "-r", "team/data:/a", "platform/homes:/x")
        assert store.text("platform/x/f") == "one\n"

    def test_the_console_shows_snapshots_volume_snapshots_and_tags(self, world, place):
        space, store = world.cluster.space("viewers"), world.store
        space.kubectl("create", "rolebinding", "tom", "--clusterrole=edit", "--user=tom")
        store.s3.put_object(Bucket="bucket", Key="viewers/file", Body=b"x")
        inputs = store.dataset(space, "inputs")
        del inputs["spec"]["write"]
        space.apply(inputs, larder("Dataset", "own", snapshots=[policy(store, "of-viewers/")], **SCRATCH), pvc("work", "scratch"))
        volume = await_bound(space, "work")
        space.wait("datasets", "Ready", "--all")
        space.apply(snapshot("monday", "work"))
        world.cluster.kubectl("larder", "tag", "inputs", "release", "-n", "viewers")
        world.cluster.kubectl("larder", "snapshot", "create", "own:/", "first", "-n", "viewers")
        await_ready(space, "monday")
        world.ann.apply(pvc("shown", "homes"), snapshot("shown", "shown"))
        await_ready(world.ann, "shown")
        with console(world.cluster) as api:
            found = get(api + "snapshots?dataset=platform/homes")["snapshots"]
            assert ("shown", "ann/shown") in [(one["name"], one["claim"]) for one in found]
        with console(world.cluster, "-n", "viewers", "--as=tom") as api, chromium(place) as browser:
            for fragment, parts in {"inputs": ["release"], "own&snapshots=1": ["first", "viewers/own:/"],
                                    f"{volume}&snapshots=1": ["monday", "Claim viewers/work"]}.items():
                browser.call("url", url=f"{api.removesuffix('api/')}#dataset=viewers/{fragment}")
                browser.shows("tr", *parts)
            assert "spec.snapshots" not in browser.texts("#files")[0]
            browser.screenshot("volume-snapshots")


BANK = """
import itertools, random, sqlite3, time
db = sqlite3.connect("/data/bank.db")
db.executescript("create table accounts(id integer primary key, balance, note); create table steps(last); insert into steps values(0)")
with db:
    db.executemany("insert into accounts values(?, 100, zeroblob(500))", [(i,) for i in range(1000)])
for step in itertools.count(1):
    with db:
        for account, change in zip(random.sample(range(1000), 2), (7, -7)):
            db.execute("update accounts set balance = balance + ? where id = ?", (change, account))
        db.execute("update steps set last = ?", (step,))
    time.sleep(0.5)
"""
AUDIT = """
import sqlite3
db = sqlite3.connect("/data/bank.db")
assert db.execute("pragma integrity_check").fetchall() == [("ok",)]
assert db.execute("select sum(balance) from accounts").fetchone() == (100000,)
assert db.execute("select last from steps").fetchone()[0] > 0
with db:
    db.execute("update steps set last = last + 1")
"""
TRAIN = "USER=job TMPDIR=/dev/shm /torch/bin/python /job/training.py /data"


def with_pytorch(one):
    for name, path in {"torch": workloads.torch_prefix(), "job": ROOT / "e2e/k8s"}.items():
        one["spec"]["volumes"].append({"name": name, "hostPath": {"path": str(path)}})
        one["spec"]["containers"][0]["volumeMounts"].append({"name": name, "mountPath": f"/{name}", "readOnly": True})
    return with_python(one)


def last_step(space):
    return max(map(int, re.findall(r"checkpoint-(\d+)", space.sh("bank", "ls /data"))), default=0)


def test_a_running_database_and_a_training_job_are_restored_into_a_new_cluster():
    with own_folder() as folder:
        with platform(folder) as old:
            writers = with_pytorch(user("bank"))
            (database,) = writers["spec"]["containers"]
            writers["spec"]["containers"].append({**database, "name": "training", "command": ["sh", "-c", TRAIN]})
            database["command"] = [sys.executable, "-c", BANK]
            start(old.ann, pvc("bank", "scratch"), writers)
            before = 0
            for name in "earlier", "bank":
                before = wait_for("more steps", lambda: last_step(old.ann), LONG, lambda step, least=before + 10: step >= least)
                old.ann.apply(snapshot(name, "bank"))
                handle = await_ready(old.ann, name)
            after = last_step(old.ann)
            assert [one["restartCount"] for one in old.ann.get("pod/bank")["status"]["containerStatuses"]] == [0, 0]
        with platform(folder) as new:
            content = {"driver": "csi.larder.dev", "deletionPolicy": "Retain", "source": {"snapshotHandle": handle},
                       "volumeSnapshotRef": {"namespace": "bob", "name": "bank"}}
            start(new.bob, snapshot_object("VolumeSnapshotContent", "imported", spec=content),
                  snapshot_object("VolumeSnapshot", "bank", spec={"source": {"volumeSnapshotContentName": "imported"}}),
                  copy_of("bank", "homes", "bank"), with_pytorch(user("bank")))
            new.bob.kubectl("exec", "bank", "--", sys.executable, "-c", AUDIT)
            resumed = int(new.bob.sh("bank", f"{TRAIN} 10").split()[-1])
            assert before <= resumed <= after and last_step(new.bob) == resumed + 10
