"""What backup tools and populators do to volumes, namespaces and Secrets, on a chart with csi.snapshots (make test SUITE=cluster).

The tests run in order on one cluster, and the last uninstalls Larder.
"""

import base64
import contextlib
import json
import socket
import time
import types

import boto3
import botocore.config
import botocore.exceptions
import pytest

from harness import own_folder
from installed import LONG, REGISTRY, condition, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from test_smoke import s3_secret
from test_volume_snapshots import FILL, LOOK, await_bound, await_ready, copy_of, snapshot, user, without_operator
from volumes import KEYS, SCRATCH, Minio, binding, pvc, secret, start

pytestmark = pytest.mark.cluster
GATEWAY = "larder-s3.larder.svc"
BY_CONTROLLER = "pv.kubernetes.io/bound-by-controller"


def values(store):
    def source(prefix):
        return {"s3": {"bucket": "bucket", "prefix": prefix, "endpoint": store.endpoint}, "secretRef": {"name": "keys"}}

    classes = {"output": {"datasetSpec": {"sources": [source("${pv.name}/")], "write": {"mode": "WriteBack"}}},
               "homes": {"dataset": "platform/homes", "subPath": "${pv.name}"}}
    return {"csi": {"provisionerImage": f"{REGISTRY}/csi-provisioner:1", "snapshotterImage": f"{REGISTRY}/csi-snapshotter:1",
                    "snapshots": {"destination": source("snapshots/")}, "storageClasses": classes},
            "s3": {"enabled": True, "generateCertificate": True}, "master": {"replicas": 1}, "operator": {"replicas": 1},
            "node": {"disks": [{"path": "/var/lib/larder/cache", "size": "512Mi"}]}}


@pytest.fixture(scope="module")
def world():
    need_cluster_tools(nodes=True, csi=True)
    with own_folder() as folder, own_cluster() as cluster, contextlib.ExitStack() as stack:
        cluster.script("snapshots")
        store = Minio(folder, stack)
        helm(cluster, "install", CHART, "--create-namespace", "-f-", *WAIT, text=json.dumps(values(store)))
        cluster.home.apply(secret("keys", labels={"larder.dev/credentials": ""}))
        yield types.SimpleNamespace(cluster=cluster, store=store, folder=folder)


@pytest.fixture
def cluster(world):
    """For the logs of a failed test."""
    return world.cluster


def with_keys(space):
    space.apply(secret("keys", labels={"larder.dev/credentials": ""}), binding("larder-credentials"))
    return space


def rebind(volume, old, name, new, storage_class):
    """Gives the volume of the claim @name to a claim of that name in @new, with the calls of Velero's data mover."""
    old.kubectl("patch", f"pv/{volume}", '-p{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}')
    old.kubectl("delete", f"pvc/{name}")
    reference = {"namespace": new.name, "name": name, "uid": None, "resourceVersion": None}
    new.kubectl("patch", f"pv/{volume}", "-p", json.dumps({"spec": {"claimRef": reference}}))
    new.apply(pvc(name, storage_class))
    assert await_bound(new, name) == volume
    new.kubectl("patch", f"pv/{volume}", '-p{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}')


def test_one_command_and_one_pod_read_a_private_bucket(world, cluster):
    space = cluster.space("first")
    world.store.s3.put_object(Bucket="bucket", Key="first/file", Body=b"private")

    def create(name, *words, **more):
        return cluster.kubectl("larder", "create", name, "s3://bucket/first", "-n", "first", "--as=ann", *words,
                               AWS_ENDPOINT_URL=world.store.endpoint, HOME=str(world.folder), **KEYS, **more)

    space.kubectl("create", "rolebinding", "ann", "--clusterrole=admin", "--user=ann")
    printed = json.loads(create("data", "--dry-run"))
    assert [one["kind"] for one in printed["items"]] == ["RoleBinding", "Dataset"] and not space.all("secrets,datasets")
    create("data")
    start(space, user("data"))
    assert space.sh("data", "cat /data/file") == "private"
    metadata = space.get("secret/data-keys")["metadata"]
    assert "annotations" not in metadata and metadata["ownerReferences"][0]["uid"] == space.get("dataset/data")["metadata"]["uid"]
    assert "Dataset data already exists" in create("data", check=False)
    space.apply(secret("other-keys"))
    assert "Secret other-keys already exists" in create("other", check=False)
    create("out", "--write=WriteBack")
    start(space, user("out"))
    space.sh("out", "echo -n written >/data/new")
    assert world.store.text("first/new") == "written"

    space.apply(larder("Dataset", "near", sources=[{"http": {"url": "http://localhost:1/"}}]))
    space.until("dataset/near", lambda one: "sources.allowNetworks" in condition(one, "Ready").get("message", ""))
    space.kubectl("delete", "pods", "--all")


def test_a_volume_that_changes_its_claim_before_its_fill_gets_its_files(cluster):
    space = cluster.space("populated")
    start(space, pvc("source", "larder-scratch"), user("source"))
    space.sh("source", FILL)
    before = space.sh("source", LOOK)
    space.kubectl("delete", "pod/source")
    with without_operator(cluster):
        space.apply(copy_of("data", "larder-scratch", "source", "PersistentVolumeClaim"))
        rebind(await_bound(space, "data"), space, "data", space, "larder-scratch")
        space.kubectl("delete", "pvc/source")
    start(space, user("data"))
    assert space.sh("data", LOOK) == before
    cluster.kubectl("delete", "namespace/populated")


def test_a_fill_that_cannot_start_warns_on_its_claim(cluster):
    space = cluster.space("stalled")
    space.apply(pvc("source", "larder-scratch"))
    await_bound(space, "source")
    space.apply(copy_of("copy", "output", "source", "PersistentVolumeClaim"))
    (event,) = wait_for("the warning", lambda: space.all("events", "--field-selector=reason=FillFailed"), LONG)[:1]
    assert event["type"] == "Warning" and "Secret keys" in event["message"]
    start(with_keys(space), user("copy"))
    cluster.kubectl("delete", "namespace/stalled")


@pytest.mark.parametrize("storage_class", ["larder-scratch", "output"])
def test_a_volume_takes_its_dataset_to_another_namespace(world, cluster, storage_class):
    old, new = (with_keys(cluster.space(f"{storage_class}-{name}")) for name in ("old", "new"))
    start(old, pvc("data", storage_class), user("data", "n1"))
    volume = await_bound(old, "data")
    old.sh("data", FILL)
    before = old.sh("data", LOOK)
    old.kubectl("delete", "pod/data")
    rebind(volume, old, "data", new, storage_class)
    start(new, user("data", "n2"))
    assert new.sh("data", LOOK) == before
    new.told("data", "has moved to this namespace")
    assert [one["metadata"]["name"] for one in new.all("datasets")] == [volume]
    wait_for("the first Dataset to go", lambda: not old.all("datasets"), LONG)
    cluster.kubectl("delete", f"namespace/{old.name}")
    new.sh("data", "echo -n later >/data/later")
    if storage_class == "output":
        cluster.kubectl("larder", "flush", "data", "-n", new.name)
        assert world.store.text(f"{volume}/later") == "later"
    new.apply(snapshot("moved", "data", "larder"))
    await_ready(new, "moved")
    start(new, copy_of("again", storage_class, "moved"), user("again"))
    assert new.sh("again", LOOK) == new.sh("data", LOOK)
    assert "later" in cluster.kubectl("larder", "ls", "data", "-n", new.name)
    cluster.kubectl("larder", "cp", "data:/later", "again:/copied", "-n", new.name)
    assert new.sh("again", "cat /data/copied") == "later"
    cluster.kubectl("delete", f"namespace/{new.name}")
    wait_for("the volume to go", lambda: volume not in cluster.kubectl("get", "pv", "-oname"), LONG)


def test_a_claim_that_kubernetes_has_matched_gets_no_files(cluster):
    owner, stranger = map(cluster.space, ("owner", "stranger"))
    start(owner, pvc("data", "larder-scratch"), user("data"))
    volume = await_bound(owner, "data")
    owner.sh("data", "echo -n secret >/data/f")
    owner.kubectl("patch", f"pv/{volume}", '-p{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}')
    owner.kubectl("delete", "pod/data", "pvc/data")
    owner.kubectl("patch", f"pv/{volume}", '-p{"spec": {"claimRef": null}}')
    owner.until(f"pv/{volume}", lambda one: one["status"]["phase"] == "Available")
    stranger.apply(pvc("data", "larder-scratch"), user("data"))
    assert await_bound(stranger, "data") == volume
    stranger.told("data", BY_CONTROLLER)
    stranger.told("data", "has not moved from namespace owner")
    assert not stranger.all("datasets")
    cluster.kubectl("annotate", f"pv/{volume}", f"{BY_CONTROLLER}-")
    stranger.wait("pod/data")
    assert stranger.sh("data", "cat /data/f") == "secret"
    stranger.kubectl("patch", f"pv/{volume}", '-p{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}')
    stranger.kubectl("delete", "pod/data", "pvc/data")


class Gateway:
    """That of node n1, reached by the Service's name with the certificates that a namespace was given."""

    def __init__(self, world, space, monkeypatch):
        self.cluster, self.worker = world.cluster, world.cluster.own("node", "n1")[0]
        wait_for("the authority", lambda: "larder-s3-ca" in space.kubectl("get", "configmaps", "-oname"), LONG)
        bundle = space.get("configmap/larder-s3-ca")["data"]["ca.crt"]
        assert bundle.count("BEGIN CERTIFICATE") > 50
        self.bundle = world.folder / "ca.crt"
        self.bundle.write_text(bundle)
        resolve = socket.getaddrinfo
        monkeypatch.setattr(socket, "getaddrinfo",
                            lambda host, *more: resolve(self.worker["status"]["podIP"] if host == GATEWAY else host, *more))

    def client(self, service, *keys):
        return boto3.Session(*keys).client(service, "us-east-1", endpoint_url=f"https://{GATEWAY}:7072", verify=str(self.bundle),
                                           config=botocore.config.Config(proxies={}, retries={"total_max_attempts": 1}))

    def until(self, what, call):
        """An annotation makes the kubelet renew the pod's Secrets."""
        def attempt():
            self.cluster.home.kubectl("annotate", "--overwrite", "pod", self.worker["metadata"]["name"], f"refresh={time.time()}")
            return self.attempt(call)
        return wait_for(what, attempt, LONG)

    @staticmethod
    def attempt(call):
        with contextlib.suppress(botocore.exceptions.ClientError, botocore.exceptions.ConnectionError):
            return call()


def static_keys(space):
    found = wait_for("a key", lambda: s3_secret(space), LONG, lambda now: "LARDER_NAMESPACE_UID" in now)
    return found["AWS_ACCESS_KEY_ID"], found["AWS_SECRET_ACCESS_KEY"]


def test_the_keys_of_a_namespace_open_nothing_of_the_next_one_or_of_its_copy(world, cluster, monkeypatch):
    first = cluster.space("team")
    token = {"projected": {"sources": [{"serviceAccountToken": {"audience": "larder-s3", "path": "token"}}]}}
    start(first, binding("larder-s3"), pod("p", token))
    gateway, keys, backup = Gateway(world, first, monkeypatch), static_keys(first), first.get("secret/larder-s3")
    session = gateway.until("a login", lambda: gateway.client("sts").assume_role_with_web_identity(
        RoleArn="arn:aws:iam::000000000000:role/larder", RoleSessionName="job", WebIdentityToken=first.sh("p", "cat /data/token")))
    old = [gateway.client("s3", *keys),
           gateway.client("s3", *(session["Credentials"][name] for name in ("AccessKeyId", "SecretAccessKey", "SessionToken")))]
    cluster.kubectl("delete", "namespace/team")

    for name in "team", "copy":
        space = cluster.space(name)
        start(space, {**backup, "metadata": {"name": "larder-s3"}}, binding("larder-s3"), larder("Dataset", "private", **SCRATCH),
              user("private"))
        space.sh("private", "echo -n secret >/data/f")

        def reads(client):
            return client.get_object(Bucket="private", Key="f")["Body"].read()

        assert [gateway.attempt(lambda one=one: reads(one)) for one in old] == [None, None]  # the nodes may still have the old keys
        restored = backup["data"]["AWS_SECRET_ACCESS_KEY"]
        space.until("secret/larder-s3", lambda one, restored=restored: one["data"]["AWS_SECRET_ACCESS_KEY"] != restored)
        new = gateway.client("s3", *static_keys(space))
        assert gateway.until("the new key", lambda new=new: reads(new)) == b"secret"
        assert [gateway.attempt(lambda one=one: reads(one)) for one in old] == [None, None]
        all_keys = cluster.home.get("secret/larder-s3-keys")["data"]["keys"]
        assert base64.b64decode(restored) not in base64.b64decode(all_keys)
    cluster.kubectl("delete", "namespace/team", "namespace/copy")


def test_the_gateway_refuses_a_volume_until_it_is_filled(world, cluster, monkeypatch):
    space = cluster.space("early")
    start(space, binding("larder-s3"), pvc("source", "larder-scratch"), user("source"))
    space.sh("source", FILL)
    space.apply(snapshot("one", "source", "larder"))
    await_ready(space, "one")
    gateway = Gateway(world, space, monkeypatch)
    s3 = gateway.client("s3", *static_keys(space))
    gateway.until("the key", s3.list_buckets)
    with without_operator(cluster):
        space.apply(copy_of("data", "larder-scratch", "one"))
        volume = await_bound(space, "data")
        world.store.hold()
    try:
        wait_for("the Dataset", lambda: volume in str(s3.list_buckets()), LONG)
        with pytest.raises(botocore.exceptions.ClientError, match="still being filled"):
            s3.put_object(Bucket=volume, Key="early", Body=b"")
    finally:
        world.store.release()
    assert gateway.until("the files", lambda: s3.get_object(Bucket=volume, Key="d/e/f"))["Body"].read() == b"secret\n"
    cluster.kubectl("delete", "namespace/early")


def test_a_grant_without_a_scope_opens_only_claims_once_a_class_names_its_dataset(cluster):
    platform, guest = map(cluster.space, ("platform", "guest"))
    for name in "homes", "plain":
        platform.apply(larder("Dataset", name, **SCRATCH),
                       larder("DatasetGrant", name, dataset=name, access="ReadWrite", to=[{"namespace": "guest"}],
                              volume={"create": False}))
    platform.wait("datasetgrants", "Ready", "--all")
    assert [one["spec"].get("scope") for one in platform.all("datasetgrants")] == ["Claims", None]
    start(guest, pvc("home", "homes"), user("home"))
    cluster.kubectl("delete", "namespace/guest", "storageclass/homes")
    wait_for("the volume to go", lambda: "guest/home" not in cluster.kubectl("get", "pv"), LONG)
    platform.apply(larder("DatasetGrant", "later", dataset="homes", to=[{"namespace": "other"}]))
    platform.until("datasetgrant/later", lambda one: one["spec"].get("scope") == "Claims")


def test_snapshots_and_scratch_files_stop_an_uninstall_and_empty_volumes_do_not(cluster):
    def refusal():
        assert "failed" in helm(cluster, "uninstall", *WAIT, check=False)
        return cluster.home.kubectl("logs", "job/larder-uninstall")

    space = cluster.space("last")
    start(space, larder("Dataset", "notes", **SCRATCH), user("notes"), pvc("empty", "larder-scratch"))
    await_bound(space, "empty")
    space.apply(snapshot("kept", "empty", "larder"))
    await_ready(space, "kept")
    cluster.home.kubectl("delete", "dataset/larder-snapshots", "--wait=false")
    assert "last/kept" in cluster.home.reason("dataset/larder-snapshots", "InUse", "SnapshotsRemain")["message"]
    space.sh("notes", "echo mine >/data/f")
    space.kubectl("delete", "pod/notes")
    said = refusal()
    assert "VolumeSnapshots need Larder" in said and "last/notes has Scratch files" in said and "pvc-" not in said
    space.kubectl("delete", "volumesnapshot/kept", f"--timeout={LONG}s")
    assert "Datasets have Scratch files" in refusal()
    cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=0")
    wait_for("the operator to stop", lambda: not cluster.own("operator"), LONG)
    assert "larder-operator is not running" in refusal()
    cluster.home.kubectl("scale", "deployment/larder-operator", "--replicas=1")
    space.kubectl("annotate", "dataset/notes", "larder.dev/discard-pending=true")
    helm(cluster, "uninstall", *WAIT)
