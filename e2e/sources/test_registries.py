"""Artifacts in OCI registries."""
import contextlib
import errno
import gzip
import json
import os
import subprocess
import tarfile

import pytest

import real_stores
import registries
from fake_hub import MODEL, client_environment
from harness import random_bytes, wait_for
from oci_programs import docker_registry
from registries import FakeRegistry, docker_config, oras, tar_of
from snapshots import dataset, secret
from test_gateway import client
from writable import files_of

WEIGHTS = random_bytes(3 << 20, 1)


def document(reference, name="data", **spec):
    login = secret(name, {".dockerconfigjson": docker_config(reference.partition("/")[0])})
    return login + dataset(name, sources=[{"oci": {"reference": reference}, "secretRef": {"name": name}}], **spec)


@pytest.fixture
def registry():
    with FakeRegistry() as server:
        yield server


def test_a_tag_is_followed_and_a_version_keeps_its_layers(registry, instance):
    packed = {"tokenizer/vocabulary": b"words", "n" * 120: b"", "shard": WEIGHTS[::-1]}
    shared = registry.layer(tar_of(packed)), registry.layer(WEIGHTS, "weights")
    registry.push("v1", registry.layer(b"first", "config"), *shared)
    root = instance.start(document(f"{registry.host}/org/model:v1", sync={"interval": "0s"})).mount
    assert len(registry.storage.log) <= 3  # the two ends of the archive, and whether ranges work
    assert (root / "weights").read_bytes() == WEIGHTS
    registry.log.clear()
    instance.cli("sync", "data", check=0)
    assert [path for path, _ in registry.log] == ["/v2/org/model/manifests/v1"]

    child = registry.push("other", registry.layer(b"second", "config"), *shared)
    registry.push("v1", manifests=[{"digest": child}])
    registry.storage.log.clear()
    instance.cli("sync", "data:/tokenizer", check=0)
    assert len(registry.storage.log) == 1
    assert instance.cli("diff", "data@1", check=0).stdout.split()[:3] == ["~", "config", "(5"]
    assert instance.cli("cat", "data@1:/config", check=0).stdout == "first"
    with open(root / "shard", "rb", buffering=0) as f:
        assert os.pread(f.fileno(), 9, 2_000_001) == packed["shard"][2_000_001:][:9]
    registry.signature = "2"
    wait_for("the new version", lambda: (root / "config").read_bytes() == b"second")
    assert files_of(root) == {**packed, "config": b"second", "weights": WEIGHTS}
    assert not any("Authorization" in headers for _, headers in registry.storage.log)


def test_what_cannot_be_shown_is_refused_and_damage_is_not_served(registry, instance, folder):
    damaged = {"small": registry.layer(b"small", "small"), "large": registry.layer(WEIGHTS * 7, "large"),
               "packed": registry.layer(tar_of({"packed": WEIGHTS}))}
    digest = registry.push("v1", *damaged.values())
    intact = dict(registry.objects)
    for layer in damaged.values():
        content = bytearray(registry.objects[layer["digest"]])
        content[len(content) // 2] ^= 1
        registry.objects[layer["digest"]] = bytes(content)
    (folder / "config.json").write_text(docker_config(registry.host))
    url = f"oci://{registry.host}/org/model:v1"
    assert "docker login" in instance.daemon(url, env=os.environ | {"DOCKER_CONFIG": str(folder / "none")}).stderr
    done = instance.daemon(url, env=os.environ | {"DOCKER_CONFIG": str(folder)})
    assert done.returncode == 0, done.stderr

    def fails(name):
        with contextlib.suppress(OSError):
            return not (instance.mount / name).read_bytes()
        return True

    with pytest.raises(OSError, match=os.strerror(errno.EIO)):
        (instance.mount / "small").read_bytes()
    for name in "large", "packed":
        wait_for(f"the digest of {name} to be checked", lambda name=name: fails(name))

    def reported():
        assert all(map(fails, damaged))
        failing = json.loads(instance.cli("status", "-o", "json", check=0).stdout)["datasets"][0]["failing"]
        return {error["key"].partition("/")[0] for error in failing if "checksum" in error["message"]}

    wait_for("status to name each damaged layer", lambda: reported() == {layer["digest"] for layer in damaged.values()})

    registry.objects.update(intact)
    for name, content in {"small": b"small", "large": WEIGHTS * 7, "packed": WEIGHTS}.items():
        wait_for(f"the repair of {name} to be noticed", lambda name=name: not fails(name))
        assert (instance.mount / name).read_bytes() == content

    def refusal(*layers, **more):
        registry.push("v1", *layers, **more)
        return instance.cli("sync", "model", check=1).stderr

    assert "oras push" in refusal(registry.layer(gzip.compress(tar_of({"a": b""}))))
    assert "leaves the root" in refusal(registry.layer(tar_of({"../a": b""})))
    assert "4 MiB" in refusal(registry.layer(b"", "a"), padding=" " * (4 << 20))
    registry.objects[digest] += b" "
    assert f"not {digest}" in refusal(manifests=[{"digest": digest}])
    registry.has_ranges = False
    assert "ignores Range" in refusal(registry.layer(WEIGHTS, "a"))
    del registry.objects["v1"]
    assert "MANIFEST_UNKNOWN" in instance.cli("sync", "model", check=1).stderr
    assert sorted(os.listdir(instance.mount)) == sorted(damaged)


@pytest.mark.slow
def test_a_token_that_is_no_longer_accepted_is_replaced(registry, instance):
    registry.push("v1", registry.layer(b"1", "a"))
    instance.start(document(f"{registry.host}/org/model:v1"))
    registry.token = "second"
    wait_for("a new token", lambda: instance.cli("sync", "data").returncode == 0, 60)


@pytest.mark.heavy
@pytest.mark.parametrize("login", ["token", "htpasswd"])
def test_docker_registry_serves_what_oras_has_pushed(instance, folder, login):
    """With tokens, it keeps its layers in MinIO and redirects there."""
    files = {"config.json": b"{}", "sub/weights": WEIGHTS * 7}
    if login != "token":  # the registry cannot store an empty layer in MinIO
        files["empty"] = b""
    packed = {f"packed/{'d' * 110}/{i}": WEIGHTS[:i * 1000] for i in range(60)}
    for name, content in {**files, "layer.tar": tar_of(packed, tarfile.GNU_FORMAT)}.items():
        (folder / "push" / name).parent.mkdir(exist_ok=True, parents=True)
        (folder / "push" / name).write_bytes(content)
    with contextlib.ExitStack() as stack:
        if login == "token":
            keys, tokens = ("store-key", "store-secret"), stack.enter_context(registries.token_service(folder))
            client(store := stack.enter_context(real_stores.minio(folder, keys)), keys).create_bucket(Bucket="layers")
            settings = {"auth": {"token": {"realm": tokens.url, "service": "s", "issuer": "tokens",
                                           "rootcertbundle": f"{folder}/token.pem"}},
                        "storage": {"s3": {"accesskey": keys[0], "secretkey": keys[1], "region": "us-east-1", "regionendpoint": store,
                                           "bucket": "layers", "secure": False}}}
        else:
            (folder / "htpasswd").write_text(f"{registries.LOGIN[0]}:$2y$04$abcdefghijklmnopqrstuu7govE5p0NSk1WUEk5C2Qm3hpPC6VJ66\n")
            settings = {"auth": {"htpasswd": {"realm": "r", "path": f"{folder}/htpasswd"}}}
        repository = f"{stack.enter_context(docker_registry(folder, **settings))}/org/model"
        pushed = oras(folder / "push", "push", "--format=json", f"{repository}:v1", *files,
                      "layer.tar:application/vnd.cncf.model.weight.v1.tar")
        root = instance.start(document(f"{repository}:v1") + document(json.loads(pushed)["reference"], "pinned")).mount
        assert files_of(root / "data") == files | packed
        assert all(step["finding"] == "ok" for step in instance.json("doctor", "data")[0]["steps"] if step["step"] in ("list", "get"))
        if login == "token":  # MinIO refuses the redirected HEAD by which ORAS looks for a blob that exists
            return
        oras(folder / "push", "push", f"{repository}:v1", "sub")
        assert "is compressed" in instance.cli("sync", "data", check=1).stderr
        oras(folder / "push", "push", f"{repository}:v1", "config.json")
        for name in "data", "pinned":
            instance.cli("sync", name, check=0)
        wait_for("the new push", lambda: os.listdir(root / "data") == ["config.json"])
        assert files_of(root / "pinned") == files | packed


def test_a_push_is_not_held_back_like_an_upload(registry, instance, folder):
    registry.push("v1", registry.layer(b"1", "old"))
    instance.start(document(f"{registry.host}/org/model:v1"))
    registry.push("v1", registry.layer(b"2", "new"))
    registry.log.clear()
    (folder / "pinned").mkdir()
    instance.cli("mount", "data", folder / "pinned", "--pin", check=0)
    assert os.listdir(folder / "pinned") == ["new"]
    assert [path for path, _ in registry.log].count("/v2/org/model/manifests/v1") == 2  # the HEAD and the GET of one sync


@pytest.mark.heavy
def test_transformers_loads_a_model_from_a_registry(instance, folder):
    def python(code, *words):
        return subprocess.check_output([client_environment() / "bin/python", "-c", code, *words], text=True,
                                       env=os.environ | {"HF_HOME": str(folder / "home")})

    python(f"import huggingface_hub, sys; huggingface_hub.snapshot_download('{MODEL}', local_dir=sys.argv[1], "
           "allow_patterns=['config.json', 'tokenizer*.json', 'model.safetensors'])", folder / "model")
    load = """import sys, transformers
for path in sys.argv[1:]:
    words = transformers.AutoTokenizer.from_pretrained(path)("a larder", return_tensors="pt")
    print(transformers.AutoModel.from_pretrained(path)(**words).pooler_output.sum().item())"""
    with docker_registry(folder) as host:
        oras(folder / "model", "push", f"{host}/org/model:v1", *(path.name for path in (folder / "model").glob("[!.]*")))
        assert instance.daemon(f"oci://{host}/org/model:v1").returncode == 0
        mounted, local = python(load, instance.mount, folder / "model").split()
        assert mounted == local
