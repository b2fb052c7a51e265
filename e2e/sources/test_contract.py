"""What every kind of source must do, against stand-ins and (make test SUITE=stores) against real servers."""

import contextlib
import functools
import hashlib
import http.server
import os
import pathlib
import subprocess
import threading
import time
import urllib.parse

import boto3
import pytest

import cloud_servers
import fake_clouds
import real_stores
from cloud_servers import Store
from fake_clouds import TokenService, document
from fake_store import FakeStore
from harness import Origin, build_dir, own_folder, random_bytes, wait_for
from test_store_quirks import contents

ODD = ["a b", "a+b", "50%", "%41", "q?x=1&y", "#1", "<&>'\"", "k=v;w", "grüße-日本", "{x}[y]"]
TREE = {"empty": b"", "large": random_bytes(9 << 20, 1), "d/e/e/p": b"deep", **{f"many/{i:02}": bytes([i]) for i in range(23)},
        **{f"odd/{name}/{name}": name.encode() for name in ODD}}
QUICK = ["s3", "http", "file", *fake_clouds.HOOKS]
REAL = ["fake-gcs-server", "azurite", "hadoop", "hadoop-kerberos", "cephfs", "glusterfs", "minio-behind-nginx", "garage",
        "seaweedfs"]
REAL_S3 = ["versitygw", "minio", "minio-behind-nginx", "ceph", "garage", "seaweedfs"]
every_store = pytest.mark.parametrize("name", [*QUICK, *(pytest.param(name, marks=pytest.mark.heavy) for name in REAL)])


def directory_store(kind, url, root):
    def put(key, data):
        path = root / key
        mtime = path.stat().st_mtime + 2 if path.exists() else time.time()  # HTTP dates have whole seconds
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(data)
        os.utime(path, (mtime, mtime))

    return Store(kind, str(url), put)


def start_store(stack, name):
    enter = stack.enter_context
    folder = enter(own_folder())
    if name in fake_clouds.HOOKS:
        fake = enter(FakeStore({}, fake_clouds.HOOKS[name]))
        return Store(name, fake.url, fake.objects.__setitem__)
    if name == "s3":
        (folder / "root/bucket").mkdir(parents=True)
        origin = Origin(folder / "root")
        stack.callback(origin.stop)
        return Store(name, origin.endpoint, lambda key, data: origin.put(urllib.parse.quote(key), data))
    if name in REAL_S3:
        key, secret = real_stores.GARAGE_KEYS if name == "garage" else ("key", "the-secret")
        url = enter(getattr(real_stores, name.replace("-", "_"))(folder, (key, secret)))
        client = boto3.client("s3", "us-east-1", endpoint_url=url, aws_access_key_id=key, aws_secret_access_key=secret)
        client.create_bucket(Bucket="bucket")
        return Store("s3", url, lambda key, data: client.put_object(Bucket="bucket", Key=key, Body=data),
                     {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret}, client)
    if name == "http":
        server = enter(http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(http.server.SimpleHTTPRequestHandler,
                                                                                           directory=folder)))
        server.socket.listen(64)
        threading.Thread(target=server.serve_forever).start()
        stack.callback(server.shutdown)
        return directory_store(name, f"http://127.0.0.1:{server.server_port}", folder)
    if name in ("file", "cephfs", "glusterfs"):
        root = folder if name == "file" else enter(getattr(real_stores, name)(folder))
        return directory_store("file", root, root)
    if name == "hadoop-kerberos":
        krb5 = enter(cloud_servers.kdc(folder))
        enter(pytest.MonkeyPatch.context()).setenv("KRB5_CONFIG", str(krb5))
        return enter(cloud_servers.hdfs(folder, krb5))
    return enter({"fake-gcs-server": cloud_servers.gcs, "azurite": cloud_servers.azure, "hadoop": cloud_servers.hdfs}[name](folder))


@pytest.fixture(scope="module")
def stores():
    with contextlib.ExitStack() as stack:
        yield functools.cache(functools.partial(start_store, stack))


def source(store, prefix, **more):
    return {**fake_clouds.source(store.kind, store.url, prefix), "secret": store.secret, **more}


def doctor(instance):
    return subprocess.run([build_dir() / "bin/larder", "doctor", "-f", instance.folder / "dataset.yaml"], capture_output=True,
                          text=True, timeout=90, check=False).stdout


@every_store
def test_listing_reading_and_changes(stores, name, instance):
    store, old, new = stores(name), random_bytes(3 << 20, 2), random_bytes(3 << 20, 3)
    for key, data in {**TREE, "changing": old}.items():
        store.put(f"the-tree/{key}", data)
    store.put("the-tree-beside", b"outside the prefix")
    instance.start(document(source(store, "the-tree")))
    with open(instance.mount / "changing", "rb", buffering=0) as f:
        store.put("the-tree/changing", new)
        with contextlib.suppress(OSError):  # it may fail, but never give new bytes
            assert os.pread(f.fileno(), 4096, 2 << 20) == old[2 << 20:][:4096]
    instance.cli("sync", "data", check=0)
    with open(instance.mount / "large", "rb", buffering=0) as f:
        assert os.pread(f.fileno(), 999, 7_000_001) == TREE["large"][7_000_001:][:999]
        instance.kill_worker()
        assert f.read() == TREE["large"]
    assert contents(instance) == {**TREE, "changing": new}
    store.put("the-tree/many/new", b"new")
    instance.cli("sync", "data:/many", check=0)
    wait_for("the new file", (instance.mount / "many/new").exists)
    assert contents(instance) == {**TREE, "changing": new, "many/new": b"new"}
    assert " entries" in doctor(instance)


@pytest.mark.parametrize("name", ["s3", "file", "gcs", "azure", "hdfs",
                                  *(pytest.param(name, marks=pytest.mark.heavy) for name in [*REAL_S3, *REAL[:3]])])
def test_names_are_found_on_demand(stores, name, instance):
    store, files = stores(name), {**TREE, "large": b"small"}
    store.put("demand/empty", b"")
    instance.start(document(source(store, "demand"), source(store, "demand", mountPath="/again"), sync={"mode": "OnDemand"}))
    assert not (instance.mount / "d").exists()
    expired = time.monotonic() + 1.05
    for key, data in files.items():
        store.put(f"demand/{key}", data)
    wait_for("the negative TTL to pass", lambda: time.monotonic() > expired)
    assert {key: (instance.mount / key).read_bytes() for key in files} == files
    assert not (instance.mount / "many/0").exists()
    assert contents(instance) == {prefix + key: data for key, data in files.items() for prefix in ("", "again/")}


@pytest.mark.parametrize("names", [QUICK, pytest.param(["s3", *REAL[:3]], marks=pytest.mark.heavy)], ids=["stand-ins", "real"])
def test_one_dataset_joins_them(stores, names, instance):
    for name in names:
        stores(name).put("joined/file", name.encode())
    instance.start(document(*(source(stores(name), "joined", mountPath=f"/{name}") for name in names),
                            *(source(stores(name), "nothing", mountPath=f"/{name}/empty") for name in names
                              if stores(name).kind in ("s3", "gcs", "azure"))))
    assert contents(instance) == {f"{name}/file": name.encode() for name in names}


@pytest.mark.parametrize("kind", ["s3", *fake_clouds.HOOKS])
def test_throttling_and_cut_connections_lose_nothing(kind, instance):
    faults = []

    def hook(r):
        if faults and faults[-1] == 429:
            return r.reply(faults.pop())
        r.cuts = lambda: faults and faults.pop()
        return kind != "s3" and fake_clouds.HOOKS[kind](r)

    with FakeStore({"large": TREE["large"], **{f"small{i}": b"x" for i in range(7)}}, hook) as store:
        faults[:] = ["cut", 429]
        instance.start(document(fake_clouds.source(kind, store.url)))
        assert not faults
        faults[:] = ["cut", "cut", 429]
        assert contents(instance) == store.objects
        assert not faults


@pytest.mark.heavy
def test_azurite_accepts_each_kind_of_credential(stores, instance, monkeypatch):
    store, expiry = stores("azurite"), "2099-01-01T00:00:00Z"
    store.put("auth/a b", b"data")
    store.put("auth/directory", b"", hdi_isfolder="true")
    signature = cloud_servers.azure_signature(f"account\nrl\nb\nco\n\n{expiry}\n\n\n2019-12-12\n")
    sas = urllib.parse.urlencode({"sv": "2019-12-12", "ss": "b", "srt": "co", "sp": "rl", "se": expiry, "sig": signature})
    secrets = {"sas": {"AZURE_STORAGE_SAS_TOKEN": "?" + sas},
               "string": {"AZURE_STORAGE_CONNECTION_STRING": f"AccountName=account;AccountKey={cloud_servers.AZURE_KEY};"},
               "oauth": {"AZURE_TENANT_ID": "tenant", "AZURE_CLIENT_ID": "client", "AZURE_CLIENT_SECRET": "s&cret+"}}
    wrong = instance.try_up(document(source(store, "auth", secret={**store.secret, "AZURE_STORAGE_KEY": "AAAA"})))
    assert "check the account key" in wrong.stderr
    with TokenService() as tokens:
        monkeypatch.setenv("AZURE_AUTHORITY_HOST", tokens.url)
        instance.start(document(*(source(store, "auth", mountPath=f"/{name}", secret={**secret, "ca.crt": store.secret["ca.crt"]})
                                  for name, secret in secrets.items())))
        assert contents(instance) == {f"{name}/a b": b"data" for name in secrets}
    assert (instance.mount / "sas/directory").is_dir()


@pytest.mark.heavy
def test_hdfs_reads_follow_the_inode_but_not_in_a_snapshot(stores, instance):
    store = stores("hadoop")
    for key in ("moved", "grown"):
        store.put(f"inodes/{key}", b"old")
    store.call("PUT", "inodes", "ALLOWSNAPSHOT")
    store.call("PUT", "inodes", "CREATESNAPSHOT&snapshotname=s")
    instance.start(document(source(store, "inodes"), source(store, "inodes/.snapshot/s", mountPath="/s")))
    store.call("PUT", "inodes/moved", "RENAME&destination=/bucket/elsewhere")
    store.put("inodes/moved", b"new")
    cloud_servers.send("POST", store.call("POST", "inodes/grown", "APPEND&noredirect=true")["Location"], b"er")
    assert [(instance.mount / key).read_bytes() for key in ("moved", "s/moved", "s/grown")] == [b"old"] * 3


@pytest.mark.heavy
def test_kerberos_failures_are_explained_and_a_canceled_token_is_replaced(stores, instance):
    store = stores("hadoop-kerberos")
    store.put("renewal/a", b"a")
    assert "a Secret with a keytab" in instance.try_up(document(source(store, "renewal", secret=None))).stderr
    wrong = instance.try_up(document(source(store, "renewal", secret={**store.secret, "principal": "nobody"})))
    assert "Kerberos login failed" in wrong.stderr
    # A NameNode that only redirects shows the test the tokens; logins fail over to the real one.
    with FakeStore({}, lambda r: r.reply(307, location=store.url + r.path)) as front:
        one = source(store, "renewal")
        one["hdfs"]["nameNodes"].insert(0, front.url.replace("127.0.0.1", "localhost"))
        instance.start(document(one))
        token = next(path for path, _ in front.log if "delegation=" in path).rpartition("=")[2]
        cloud_servers.negotiate(pathlib.Path(os.environ["KRB5_CONFIG"]),
                                f"{store.url}/webhdfs/v1/?op=CANCELDELEGATIONTOKEN&token={token}", "PUT", "reader")
        wait_for("a sync with a new token", lambda: instance.cli("sync", "data").returncode == 0 or time.sleep(1), 60)
        assert token not in front.log[-1][0]
        assert contents(instance) == {"a": b"a"}


@pytest.mark.heavy
def test_a_model_of_the_hub_reads_right(instance):
    """The only test here that needs the network."""
    done = instance.daemon("hf://sentence-transformers/all-MiniLM-L6-v2", "--no-sign-request")
    assert done.returncode == 0, done.stderr
    assert hashlib.sha256((instance.mount / "model.safetensors").read_bytes()).hexdigest() == (
        "53aa51172d142c89d9012cce15ae4d6cc0ca6895895114379cacb4fab128d9db")
    assert (instance.mount / "vocab.txt").read_text().splitlines()[101] == "[CLS]"
