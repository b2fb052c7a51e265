"""A tag keeps a version for spec.version, larder diff and the gateway. Those of pods are in e2e/k8s/test_pod_tags.py."""

import os

import pytest

from harness import build_dir, file_dataset, wait_for
from test_gateway import error_of, serve


def names(s3, bucket):
    return [one["Key"] for one in s3.list_objects_v2(Bucket=bucket).get("Contents", [])]


def test_a_tag_keeps_a_version_until_it_moves_or_the_sources_change(folder, instance):
    def add(name):
        (folder / "src" / name).write_text(name)
        return instance.json("sync", "data")["version"]

    def refused(code, *words):
        return instance.cli(*words, check=code).stderr

    (folder / "src").mkdir()
    (folder / "src/a").write_text("a")
    yaml = file_dataset(folder / "src", extra="  retention: {versions: 1}\n")
    s3 = serve(instance, yaml)
    done = instance.cli("tag", "data", "v1.0-rc", check=0)
    assert done.stdout == "v1.0-rc is version 1 of default/data\n" and "no version id" in done.stderr
    assert [add("b"), add("c")] == [2, 3]
    instance.cli("tag", "data", "prod", "v1.0-rc", check=0)
    assert [(t["name"], t["version"]) for t in instance.json("tag", "data")["tags"]] == [("prod", 1), ("v1.0-rc", 1)]
    assert instance.cli("diff", "data", "prod", "3", check=0).stdout == "+ b\n+ c\n"
    assert "tags: prod, v1.0-rc" in instance.cli("versions", "data", check=0).stdout
    assert [(t["name"], t["bytes"]) for t in instance.json("top")["datasets"][0]["tags"]] == [("prod", 1), ("v1.0-rc", 1)]
    assert [names(s3, bucket) for bucket in ("data--v1.0-rc", "default.data--prod", "data")] == [["a"], ["a"], ["a", "b", "c"]]
    assert error_of(s3.list_objects_v2, Bucket="data--missing") == "NoSuchBucket"
    for name in "v7", "7", "1.2", "latest", "Prod", "a--b", "a" * 64, "":
        assert "tag" in refused(2, "tag", "data", name)
    assert "not retained" in refused(1, "tag", "data", "other", "99")
    assert "only --force moves it; it has version 1" in refused(1, "tag", "data", "prod")

    instance.edit(yaml + "  version: prod\n")
    wait_for("the tagged version", lambda: os.listdir(instance.mount) == ["a"])
    instance.kill_worker()
    assert os.listdir(instance.mount) == ["a"]
    assert "spec.version names it" in refused(1, "tag", "data", "prod", "--delete")
    instance.cli("tag", "data", "prod", "--force", check=0)
    wait_for("the mount to follow the tag", lambda: sorted(os.listdir(instance.mount)) == ["a", "b", "c"])
    instance.cli("tag", "data", "v1.0-rc", "--delete", check=0)
    assert error_of(s3.list_objects_v2, Bucket="data--v1.0-rc") == "NoSuchBucket"

    (folder / "other").mkdir()
    instance.edit(file_dataset(folder / "other", extra="  version: prod\n"))
    wait_for("the tag to be invalid", lambda: instance.json("tag", "data")["tags"][0]["invalid"])
    assert "the tag prod of default/data is invalid" in refused(1, "ls", "data")
    assert error_of(s3.list_objects_v2, Bucket="data--prod") == "NoSuchBucket"
    assert (instance.mount / "c").read_text() == "c"


def test_an_up_of_other_data_does_not_delete_tags(folder, instance):
    (folder / "src").mkdir()
    first, other = (file_dataset(folder / "src", name=name) for name in ("data", "other"))
    instance.start(first).cli("tag", "data", "paper", check=0)
    instance.down()
    refused = instance.try_up(other)
    assert refused.returncode == 1 and "default/data of an earlier run has 1 tag" in refused.stderr
    refused = instance.try_up(other, ["--daemon"])
    assert refused.returncode == 1 and refused.stderr.startswith("larder: default/data of an earlier run has 1 tag"), refused.stderr
    assert "paper" in instance.start(first).cli("tag", "data", check=0).stdout
    instance.down()
    instance.start(other, ["--discard-pending"])


@pytest.mark.long
def test_the_last_release_reads_a_tag_that_was_set_under_a_held_format(released, folder, instance, monkeypatch):
    (folder / "src").mkdir()
    for version, (build, options) in enumerate([(released, []), (build_dir(), ["--hold-format"]), (released, [])], 1):
        monkeypatch.setenv("LARDER_BUILD", str(build))
        instance.start(file_dataset(folder / "src"), options)
        (folder / f"src/{version}").touch()
        assert instance.json("sync", "data")["version"] == version + 1
        if options:
            instance.cli("tag", "data", "prod", check=0)
        assert ("prod" in instance.cli("tag", "data", check=0).stdout) == (version > 1)
        instance.down()
        instance.up_process.wait(60)
        instance.log.close()
