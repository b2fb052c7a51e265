"""larder apply on a running instance."""
import os
import subprocess

import pytest

from harness import build_dir, s3_dataset

WRITE = "  write: {mode: WriteBack, replicas: 1}\n"


@pytest.fixture
def documents(origin):
    origin.put("f", b"data")
    return lambda **extras: "---\n".join(s3_dataset(origin.endpoint, name, extra=extra + "  volume: {}\n")
                                         for name, extra in extras.items())


def apply(instance, text, *options, check=0, prunes=True):
    options = (*options, "--prune") if prunes else options
    done = subprocess.run([build_dir() / "bin/larder", "apply", "--instance", instance.name, "-f-", *options], input=text, text=True,
                          capture_output=True, check=False, timeout=200)
    assert done.returncode == check, done.stdout + done.stderr
    return done.stdout + done.stderr


def names(instance):
    return sorted(one["name"] for one in instance.json("status")["datasets"])


def test_datasets_change_while_another_has_an_open_file(instance, documents):
    mount = instance.start(documents(kept=WRITE, gone="")).mount
    with open(mount / "kept/log", "wb", buffering=0) as log:
        log.write(b"before ")
        instance.kill_worker()
        said = apply(instance, documents(kept=WRITE + "  cache: {quota: 77Mi}\n", new=""))
        log.write(b"after")
    assert "default/gone: removed" in said and f"at {mount}/new" in said
    assert sorted(os.listdir(mount)) == names(instance) == ["kept", "new"]
    assert (mount / "kept/log").read_bytes() == b"before after" and (mount / "new/f").read_bytes() == b"data"
    assert instance.json("status", "kept")["datasets"][0]["quota_bytes"] == 77 << 20

    apply(instance, documents(kept=WRITE, new='  access: {mode: "0440"}\n'))
    assert (mount / "new/f").stat().st_mode & 0o666 == 0o440
    apply(instance, documents(kept=WRITE, new=WRITE))
    (mount / "new/written").write_bytes(b"x")


def test_only_prune_removes_and_a_dry_run_changes_nothing(instance, documents):
    mount = instance.start(documents(a="", b='  access: {mode: "0440"}\n')).mount
    changed = documents(a="  cache: {quota: 77Mi}\n", c="")
    assert sorted(apply(instance, changed, "--dry-run").splitlines()) == [
        "default/a: configured (dry run)", "default/b: removed (dry run)", "default/c: created (dry run)"]
    assert sorted(os.listdir(mount)) == names(instance) == ["a", "b"]
    with open(mount / "b/f", "rb") as held:
        assert "default/b: unchanged" in apply(instance, changed, prunes=False)
        assert "already" in apply(instance, changed, prunes=False)
        assert held.read() == b"data"
    assert sorted(os.listdir(mount)) == names(instance) == ["a", "b", "c"]
    assert f"stays at {mount}/c" in apply(instance, documents(c='  access: {mode: "0440"}\n'))
    assert os.listdir(mount) == ["c"]


def test_a_second_dataset_does_not_move_the_first(instance, documents):
    mount = instance.start(documents(first="")).mount
    with open(mount / "f", "rb") as held:
        said = apply(instance, documents(second=""), check=1)
        assert f"pid {os.getpid()}" in said and "nothing was changed" in said
        assert "run larder mount default/second DIR" in apply(instance, documents(second=""), prunes=False)
        assert held.read() == b"data" and names(instance) == ["first", "second"] and os.listdir(mount) == ["f"]
    (other := mount.with_name("other")).mkdir()
    instance.cli("mount", "default/second", other, check=0)
    assert (other / "f").read_bytes() == b"data"
    instance.cli("unmount", other, check=0)
    assert f"at {mount}" in apply(instance, documents(second=""))
    assert names(instance) == ["second"] and os.listdir(mount) == ["f"]


def test_nothing_is_lost_without_discard_pending(origin, instance, documents):
    scratch = "---\napiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {name: scratch}\nspec: {write: {mode: Scratch}}\n"
    mount = instance.start(documents(plain="", tagged="", pending=WRITE) + scratch).mount
    instance.cli("tag", "tagged", "one", check=0)
    origin.fault(match="PUT ", status=503, code="SlowDown")
    for name in "pending", "scratch":
        (mount / name / "new").write_bytes(b"only copy")
    for text, words in ((documents(tagged="", pending=WRITE), "Scratch files"), (documents(pending=WRITE) + scratch, "tags"),
                        (documents(tagged="") + scratch, "larder flush"), (documents(tagged="", pending="") + scratch, "larder flush"),
                        (documents(plain="  cache: {span: 128Mi}\n"), "span"), (documents(plain="  cash: {}\n"), "cash"),
                        ("", "no Dataset")):
        assert words in apply(instance, text, check=1)
        assert sorted(os.listdir(mount)) == names(instance) == ["pending", "plain", "scratch", "tagged"]
    assert "replicas" not in instance.cli("status", "scratch", check=0).stdout
    assert [(mount / name / "new").read_bytes() for name in ("pending", "scratch")] == [b"only copy"] * 2
    apply(instance, documents(plain="", other="") + scratch.replace("name: scratch", "name: empty"), "--discard-pending")
    apply(instance, documents(plain="", other=""))
    assert sorted(os.listdir(mount)) == names(instance) == ["other", "plain"]


def test_an_edited_file_is_read_again_and_a_wrong_bucket_can_be_corrected(instance, documents):
    mount = instance.start(documents(a="", b="")).mount
    assert "already" in instance.cli("apply", check=0).stdout
    good = documents(a="", b="", c="")
    head, _, tail = good.rpartition("bucket: bucket")
    (instance.folder / "dataset.yaml").write_text(f"{head}bucket: absent{tail}")
    assert "nothing was changed: default/c source 0" in instance.cli("apply", check=1).stderr
    assert sorted(os.listdir(mount)) == names(instance) == ["a", "b"]
    (instance.folder / "dataset.yaml").write_text(documents(a="", b="", c="  version: absent\n"))
    assert "default/c is not mounted" in instance.cli("apply", check=1).stderr
    assert sorted(os.listdir(mount)) == ["a", "b"]
    (instance.folder / "dataset.yaml").write_text(good)
    instance.cli("apply", check=0)
    assert (mount / "c/f").read_bytes() == b"data"


def test_a_changed_bucket_or_key_is_tested_before_anything_changes(origin, instance, documents):
    def with_key(key, extra=""):
        return (documents(data=WRITE + extra).replace("anonymous: true", "secretRef: {name: key}") +
                "---\napiVersion: v1\nkind: Secret\nmetadata: {name: key}\n"
                f"stringData: {{AWS_ACCESS_KEY_ID: id, AWS_SECRET_ACCESS_KEY: {key}}}\n")

    mount = instance.start(with_key("right")).mount
    assert "NoSuchBucket" in apply(instance, with_key("right").replace("bucket: bucket", "bucket: absent"), check=1)
    origin.fault(match="GET ", status=403, code="SignatureDoesNotMatch")
    said = apply(instance, with_key("wrong"), check=1)
    assert "nothing was changed" in said and "SignatureDoesNotMatch" in said
    apply(instance, with_key("right", "  cache: {quota: 77Mi}\n"))  # a source that stays is not tested
    origin.heal()
    apply(instance, with_key("rotated"))
    assert (mount / "f").read_bytes() == b"data"


def test_a_pinned_mount_does_not_outlast_its_access(instance, origin, folder):
    origin.put("a", b"1")
    (folder / "pinned").mkdir()
    instance.start(s3_dataset(origin.endpoint)).cli("mount", "data@1", folder / "pinned", check=0)
    private = s3_dataset(origin.endpoint, extra='  access: {mode: "0400"}\n')
    assert f"larder unmount {folder}/pinned" in apply(instance, private, check=1)
    instance.cli("unmount", folder / "pinned", check=0)
    apply(instance, private)
    assert (instance.mount / "a").stat().st_mode & 0o777 == 0o400
