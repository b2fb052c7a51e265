"""kubectl larder create against a stand-in for kubectl, which keeps the objects in files."""
import json
import subprocess
import sys

import pytest

from harness import build_dir

KUBECTL = """
import json, os, pathlib, sys
words = [word for word in sys.argv[1:] if not word.startswith("-")]
if words[0] in ("create", "replace"):
    one = json.load(sys.stdin)
    path = pathlib.Path(f"{one['kind'].lower()}-{one['metadata']['name']}")
    assert path.exists() == (words[0] == "replace")
    one["metadata"]["uid"] = "uid-1"
    if one["kind"] == "Dataset":
        reason = os.environ["REASON"]
        one["status"] = {"conditions": [{"type": "Ready", "status": str(reason == "Committed"), "reason": reason, "message": "HTTP 403"}]}
    sys.exit(not path.write_text(json.dumps(one)))
path = pathlib.Path("-".join([words[1].lower().replace("datasets.larder.dev", "dataset"), *words[2:]]))
if not path.exists():
    sys.exit("Error from server (NotFound): not found")
one = json.loads(path.read_text())
if words[0] == "patch":
    one["metadata"] |= json.loads(next(word for word in sys.argv if word.startswith("--patch="))[8:])["metadata"]
    path.write_text(json.dumps(one))
print(json.dumps(one))
"""


@pytest.fixture
def create(folder):
    (folder / "kubectl").write_text(f"#!{sys.executable} -IS\n{KUBECTL}")
    (folder / "kubectl").chmod(0o755)

    def run(*options, check=0, endpoint="http://127.0.0.1:1", **more):
        env = {"PATH": str(folder), "HOME": str(folder), "AWS_EC2_METADATA_DISABLED": "true", "REASON": "Committed",
               "AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "first-secret", **more}
        done = subprocess.run([build_dir() / "bin/kubectl-larder", "create", "data", "s3://bucket", f"--endpoint-url={endpoint}",
                               "--region=r", "--larder-namespace=larder", *options], env=env, cwd=folder, capture_output=True, text=True,
                              timeout=120, check=False)
        assert done.returncode == check, done.stdout + done.stderr
        return done
    return run


def test_wrong_keys_are_an_error_and_can_be_replaced(create, folder):
    said = create(check=1, REASON="SourceDenied", AWS_SESSION_TOKEN="old").stderr
    assert "HTTP 403" in said and "--replace-keys" in said
    assert "another store or endpoint" in create("--replace-keys", check=1, endpoint="http://127.0.0.1:2").stderr
    create("--replace-keys", "--detach", AWS_SECRET_ACCESS_KEY="second-secret")
    secret = json.loads((folder / "secret-data-keys").read_text())
    assert secret["stringData"] == {"AWS_ACCESS_KEY_ID": "id", "AWS_SECRET_ACCESS_KEY": "second-secret"}
    assert [(owner["kind"], owner["uid"]) for owner in secret["metadata"]["ownerReferences"]] == [("Dataset", "uid-1")]


def test_a_dry_run_and_a_service_account_carry_no_keys(create, folder):
    printed = create("--dry-run").stdout
    assert "first-secret" not in printed and [one["kind"] for one in json.loads(printed)["items"]] == ["RoleBinding", "Dataset"]
    assert "pods can mount" in create("--service-account=trainer").stdout
    [source] = json.loads((folder / "dataset-data").read_text())["spec"]["sources"]
    assert source["serviceAccountName"] == "trainer" and not source.keys() & {"anonymous", "secretRef"}
    assert not list(folder.glob("secret-*")) and (folder / "rolebinding-larder-credentials").exists()
