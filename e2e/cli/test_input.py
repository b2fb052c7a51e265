"""Input as people and their tools write it: kubectl's output, editors' encodings, patterns, odd names."""

import json
import os
import shutil
import subprocess

import pytest
import yaml

from harness import build_dir, file_dataset, s3_dataset
from test_sync import write
from test_upgrade import install

SAVED_AS = {
    "crlf with bom": lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"),
    "powershell": lambda text: text.replace("\n", "\r\n").encode("utf-16"),
    "big endian": lambda text: ("\ufeff" + text).encode("utf-16-be"),
    "cr": lambda text: text.replace("\n", "\r").encode(),
}


def files_in(root):
    return {str(path.relative_to(root)) for path in root.rglob("*") if path.is_file()}


def test_the_output_of_kubectl_get_is_mounted_from_a_pipe(folder, instance):
    write(folder / "src/a", b"1")
    dataset = yaml.safe_load(file_dataset(folder / "src"))
    fields = json.loads('{"f:spec":' * 20 + "{}" + "}" * 20)
    dataset["metadata"].update(uid="u", generation=2, creationTimestamp=None, finalizers=["x"], managedFields=[{"fieldsV1": fields}])
    items = [{**dataset, "status": {"files": 1}}, {"apiVersion": "v1", "kind": "Pod", "metadata": dataset["metadata"]}]
    done = instance.daemon("-f", "-", input=yaml.safe_dump({"apiVersion": "v1", "kind": "List", "items": items}))
    assert done.returncode == 0 and "kind Pod is ignored" in done.stderr, done.stderr
    assert files_in(instance.mount) == {"a"}


@pytest.mark.parametrize("form", SAVED_AS)
def test_documents_secrets_and_lists_in_any_encoding(form, folder, instance):
    write(folder / "é😀/é😀", b"1")
    write(folder / "manifests/d.yml", SAVED_AS[form](file_dataset(folder / "é😀")))
    write(folder / "keys", SAVED_AS[form]("[default]\naws_access_key_id = a # mine\naws_secret_access_key = b\nregion = x\n"))
    write(folder / "list", SAVED_AS[form]("./é😀  \n \n"))
    done = instance.daemon("-f", folder / "manifests", "--secret", f"keys={folder}/keys")
    assert done.returncode == 0, done.stderr
    assert json.loads((instance.run / "files/secret-000.json").read_text())["stringData"]["AWS_ACCESS_KEY_ID"] == "a"
    assert instance.json("load", "data", "--list", folder / "list")["objects_done"] == 1


def test_errors_name_the_users_own_file_and_line(folder, instance):
    write(folder / "keys.env", b"# keys\n\nAWS_ACCES_KEY_ID=a\n")
    document = s3_dataset("http://127.0.0.1:1").replace("anonymous: true", "secretRef: {name: keys}")
    secret = ["--secret", f"keys={folder}/keys.env"]
    assert f"{folder}/keys.env:3:1: " in instance.try_up(document, secret).stderr
    doctor = subprocess.run([build_dir() / "bin/larder", "doctor", "-f", "-", *secret], input=document, capture_output=True, text=True)
    assert f"{folder}/keys.env:3:1: " in doctor.stderr
    done = instance.try_up(document)
    assert done.returncode == 1 and f"{folder}/dataset.yaml: Dataset data needs Secret default/keys" in done.stderr


@pytest.mark.long
def test_every_name_works_in_every_command(folder, instance):
    names = ["img[1].jpg", "img1.jpg", "open[", "{a,b}", "back\\slash", "what?", "*", "a:b c", "d[0]/x", "d[0]-x", "new\nline"]
    for name in names:
        write(folder / "src" / name, name.encode())
    instance.start(file_dataset(folder / "src"))
    for name in names:
        assert instance.cli("cat", f"data:./{name}", check=0).stdout == name
        assert instance.json("stat", f"data:/{name}")["path"] == name
        assert [entry["path"] for entry in instance.json("ls", f"data:/{name}")] == [name]
        assert instance.json("load", f"data:/{name}")["objects_done"] == 1
        instance.cli("sync", f"data:/{name}", check=0)
    assert instance.json("evict", "data:/d[0]/")["objects_done"] == 1
    found = subprocess.run(["find", ".", "-print0"], cwd=instance.mount, capture_output=True, text=True, check=True).stdout
    assert instance.cli("load", "data", "--list", "-", input=found, check=0).stdout.startswith(f"{len(names)} files")


def test_patterns_and_the_warning_when_one_matches_nothing(origin, instance):
    for key in ("train/a.jpg", "train/private/b.jpg", "train-extra/c.txt", "val/d.png", "val/e.txt"):
        origin.put(key, b"1")
    filters = '      include: [train, "./val/*.{jpg,png}", "test/"]\n      exclude: ["**/private", "*.tmp"]\n'
    instance.start(s3_dataset(origin.endpoint, source=filters) + "---\n" + s3_dataset(origin.endpoint, "typo", "bucket, prefix: tra"))
    assert files_in(instance.mount) == {"data/train/a.jpg", "data/val/d.png"}
    for text in (instance.output(), instance.cli("status").stdout):
        assert '"test/" matches no file' in text and '"*.tmp" matches no file' in text and text.count("matches no file") == 2
        assert "no files under s3://bucket/tra/" in text
    origin.put("test/f", b"1")
    origin.put("g.tmp", b"1")
    instance.cli("sync", "data", check=0)
    assert instance.json("status", "data")["datasets"][0]["unmatched"] == []


@pytest.mark.parametrize("filters", ["exclude: [private]", 'exclude: ["private/**"]', "include: [public]"])
def test_unwanted_directories_need_not_be_readable(filters, folder, instance):
    write(folder / "src/public/a", b"1")
    for name in ("private", "lost+found"):
        (folder / "src" / name).mkdir(0o700)
    instance.start(file_dataset(folder / "src").replace("mountPath: /", filters))
    assert files_in(instance.mount) == {"public/a"}
    assert "matches no file" not in instance.output()


def test_directories_of_a_bucket_look_like_directories(origin, instance, folder):
    for key, data in {"t/y=1_$folder$": b"", "t/y=1/p": b"1", "t/y=2_$folder$": b"", "t/_SUCCESS": b"", "t/full_$folder$": b"1"}.items():
        origin.put(key, data)
    instance.start(s3_dataset(origin.endpoint))
    assert sorted(os.listdir(instance.mount / "t")) == ["_SUCCESS", "full_$folder$", "y=1", "y=2"]
    assert int((instance.mount / "t/y=1").stat().st_mtime) == int((instance.mount / "t/y=1/p").stat().st_mtime)
    shutil.make_archive(folder / "all", "zip", instance.mount)  # rejects times before 1980
    for entry in instance.json("ls", "-R", "data"):
        shown = (instance.mount / entry["path"]).stat()
        assert (entry["mode"], entry["mtime_ns"]) == (shown.st_mode & 0o7777, shown.st_mtime_ns)
    assert all("%" not in line for line in instance.cli("ls", "-lR", "data").stdout.splitlines() if line.startswith("d"))


def test_programs_start_from_a_private_home_directory(folder, instance, monkeypatch):
    write(folder / "src/a", b"1")
    monkeypatch.setenv("LARDER_BUILD", str(install(folder, "home")))
    (folder / "home").chmod(0o700)
    assert files_in(instance.start(file_dataset(folder / "src")).mount) == {"a"}


def test_a_list_that_exceeds_one_message_is_loaded_in_parts(folder, instance):
    directory = "/".join(["d" * 250] * 12)
    (folder / "src" / directory).mkdir(parents=True)
    paths = [f"{directory}/{i}" for i in range(1500)]
    for path in paths:
        (folder / "src" / path).write_text("x")
    instance.start(file_dataset(folder / "src"))
    done = instance.cli("load", "data", "--list", "-", input="\n".join(paths), check=0)
    assert done.stdout.count(" cached") == 2 and instance.json("status")["datasets"][0]["cached_percent"] == 100


@pytest.mark.parametrize("option", ["--file=", "--secret=keys=", "--s3-keys=", "--ui-keys="])
def test_a_file_that_is_too_large_is_named_with_the_limit(folder, instance, port, option):
    with open(folder / "large", "wb") as f:
        f.truncate(1 << 30)
    server = "--ui" if "ui" in option else "--s3"
    done = instance.try_up(file_dataset(folder), [f"{server}=127.0.0.1:{port}", f"{option}{folder}/large"])
    assert f"{folder}/large: File too large; the limit is " in done.stderr
