"""The Hub's real clients on Larder. The model comes from huggingface.co, and the dataset from a stand-in."""

import os
import subprocess

import pytest

from fake_hub import MODEL, FakeHub, client_environment
from harness import file_dataset

pytestmark = pytest.mark.heavy
LOAD = f"""
from sentence_transformers import SentenceTransformer
from transformers import AutoModel, AutoTokenizer
model = AutoModel.from_pretrained("{MODEL}")
assert model(**AutoTokenizer.from_pretrained("{MODEL}")("a larder", return_tensors="pt")).pooler_output.shape == (1, 384)
assert len(SentenceTransformer("{MODEL}")) == 3
"""
ROWS = b"n\n" + b"".join(b"%d\n" % n for n in range(100))


def run(folder, program, *words, check=True, **variables):
    done = subprocess.run([client_environment() / "bin" / program, *words], capture_output=True, text=True, timeout=300,
                          env=os.environ | {"HF_HOME": folder / "home", **variables}, check=False)
    assert (done.returncode == 0) == check, done.stderr[-3000:]
    return done.stdout if check else done.stderr


def serve(instance, port, url, **variables):
    """Returns the variables of a client for each way of reading."""
    (instance.folder / "keys").write_text("AWS_ACCESS_KEY_ID=id\nAWS_SECRET_ACCESS_KEY=client-secret\n")
    done = instance.daemon(url, "--s3", f"127.0.0.1:{port}", "--s3-keys", instance.folder / "keys", env=os.environ | variables)
    assert done.returncode == 0, done.stderr
    mount, gateway = {"HF_HUB_CACHE": instance.mount}, {"HF_ENDPOINT": f"http://127.0.0.1:{port}", "HF_TOKEN": "id:client-secret"}
    return {"offline": mount | {"HF_HUB_OFFLINE": "1"}, "online": mount, "gateway": gateway, "both": mount | gateway}


@pytest.mark.parametrize("way", ["offline", "online", "gateway", "both"])
def test_models_load_by_name(instance, folder, port, way):
    variables = serve(instance, port, "hf://sentence-transformers/*")[way]
    run(folder, "python", "-c", LOAD, **variables)
    path = run(folder, "hf", "download", MODEL, "--include", "*.json", **variables).split()[-1]
    assert os.path.isfile(f"{path}/1_Pooling/config.json")
    assert bool(list(folder.glob("home/**/*.safetensors"))) == (way == "gateway")
    if "HF_ENDPOINT" in variables:
        assert "Repository Not Found" in run(folder, "hf", "download", "other/model", "config.json", check=False, **variables)


@pytest.mark.parametrize("way", ["gateway", "both"])
def test_datasets_load_by_name(instance, folder, port, way):
    with FakeHub() as hub:
        hub.commit("datasets/org/rows", {"README.md": b"# Rows", "data/train.csv": ROWS})
        variables = serve(instance, port, "hf://datasets/org/*", HF_ENDPOINT=hub.url)[way]
        script = """import datasets
for streaming in False, True:
    assert sum(row["n"] for row in datasets.load_dataset("org/rows", split="train", streaming=streaming)) == 4950"""
        run(folder, "python", "-c", script, **variables)


def test_map_and_shuffle_write_to_an_overlay(instance, folder):
    run(folder, "python", "-c", f"import datasets; datasets.Dataset.from_dict(dict(n=range(100))).save_to_disk('{folder}/rows')")
    instance.start(file_dataset(folder / "rows"), ["--overlay"])
    run(folder, "python", "-c", f"""import datasets
rows = datasets.load_from_disk("{instance.mount}").shuffle(seed=1).map(lambda row: dict(twice=2 * row["n"]))
assert sum(rows["twice"]) == 9900""")
    assert list(instance.mount.glob("cache-*.arrow")) and not list(folder.glob("rows/cache-*"))
