"""`larder up URL`: no YAML, and the settings of the AWS CLI. The S3 server is rclone's, which verifies signatures."""

import contextlib
import json
import os
import subprocess

import pytest

from harness import build_dir, free_port, leftovers
from test_s3_real import KEYS, store  # noqa: F401
from test_sync import write
from web import Web

PROFILE_KEYS = "".join(f"{key.lower()} = {value}\n" for key, value in KEYS.items())


def environment(home, **variables):
    """Without the user's AWS settings. Should a test lose its endpoint, its requests end at a closed local port."""
    return {"PATH": os.environ["PATH"], "HOME": str(home), "AWS_EC2_METADATA_DISABLED": "true",
            "https_proxy": f"http://127.0.0.1:{free_port()}", "no_proxy": "127.0.0.1", **variables}


@pytest.mark.parametrize("way", ["environment", "default profile", "services", "options"])
def test_a_bucket_is_found_as_the_aws_cli_finds_it(way, store, instance, folder):
    bucket, endpoint = store
    write(bucket / "deep/My Set/a", b"1")
    wrong = "aws_access_key_id = wrong\naws_secret_access_key = wrong\nregion = wrong\nendpoint_url = http://127.0.0.1:1\n"
    config, variables, options = {
        "environment": (f"[default]\n{wrong}", {**KEYS, "AWS_ENDPOINT_URL": endpoint, "AWS_DEFAULT_REGION": "Region_1"}, []),
        "default profile": (f"[default]\ns3 =\n  region = wrong\nRegion=Region_1\nendpoint_url = {endpoint}\n{PROFILE_KEYS}", {}, []),
        "services": (f"[default]\n{wrong}[profile a@b]\nregion = Region_1\nservices = own\n[services own]\nsts =\n"
                     f"  endpoint_url = http://127.0.0.1:1\ns3 =\n  endpoint_url = {endpoint}\n", {"AWS_PROFILE": "a@b"}, []),
        "options": (f"[profile a@b]\n{wrong}", dict.fromkeys([*KEYS, "AWS_REGION"], "wrong"),
                    ["--profile", "a@b", "--endpoint-url", endpoint, "--region", "Region_1"]),
    }[way]
    write(folder / ".aws/config", config.replace("\n", "\r\n").encode("utf-8-sig"))
    write(folder / ".aws/credentials", f"[a@b]\n{PROFILE_KEYS}".encode())
    (folder / ".aws").chmod(0o700)
    done = instance.daemon("s3://bucket/deep/My Set", *options, env=environment(folder, **variables))
    assert done.returncode == 0 and done.stdout.startswith("default/my-set: version 1, 1 file,"), done.stderr
    assert (instance.mount / "a").read_bytes() == b"1"
    assert json.loads((instance.run / "files/url.json").read_text())["items"][0]["spec"]["sources"][0]["s3"]["region"] == "Region_1"


def test_a_public_bucket_behind_a_private_ca_and_a_web_url(origin, instance, folder):
    origin.put("a", b"1")
    with contextlib.ExitStack() as stack:
        web = Web(folder / "web", behind=origin.port)
        stack.callback(web.stop)
        settings = environment(folder, AWS_ENDPOINT_URL_S3=web.tls, AWS_CA_BUNDLE=str(web.folder / "ca.pem"))
        done = instance.daemon("s3://bucket", "--no-sign-request", env=settings)
        assert done.returncode == 0, done.stderr
        assert (instance.mount / "a").read_bytes() == b"1"
        instance.down()

        write(web.www / "é b/c", b"2")
        done = instance.daemon(f"{web.url}/html/é b/#top", env=settings)
        assert done.returncode == 0, done.stderr
        assert (instance.mount / "c").read_bytes() == b"2"


@pytest.mark.parametrize("scheme, has_ca", [("https", True), ("http", False)])
def test_only_an_https_endpoint_gets_the_ca_bundle(folder, scheme, has_ca):
    (folder / "ca.pem").write_text("certificates")
    command = [build_dir() / "bin/kubectl-larder", "create", "data", "s3://bucket", f"--endpoint-url={scheme}://127.0.0.1:{free_port()}",
               "--region=r", "--anonymous", "--dry-run", "--larder-namespace=larder"]
    settings = environment(folder, AWS_CA_BUNDLE=str(folder / "ca.pem"))
    done = subprocess.run(command, env=settings, capture_output=True, text=True, check=True)
    assert ("caSecretRef" in done.stdout) == has_ca


@pytest.mark.parametrize("path, names", [(".", ["[a]", "a"]), ("[a]", ["[a]"])])
def test_a_directory_or_a_file(path, names, instance, folder):
    for name in ("a", "[a]"):
        write(folder / "src" / name, name.encode())
    instance.mount = folder / "src/mnt"
    instance.mount.mkdir()
    done = instance.daemon(path, cwd=folder / "src")
    assert done.returncode == 0 and "warning" not in done.stderr, done.stderr
    assert sorted(os.listdir(instance.mount)) == names
    assert (instance.mount / "[a]").read_bytes() == b"[a]"


def test_a_misspelt_services_section_does_not_mean_aws(instance, folder):
    write(folder / ".aws/config", b"[default]\nservices = Own\n[services own]\ns3 =\n  endpoint_url = http://127.0.0.1:1\n")
    done = instance.daemon("s3://bucket", env=environment(folder))
    assert done.returncode == 1 and "[services Own], which is not in" in done.stderr, done.stderr


@pytest.mark.parametrize("words, message", [
    (["gopher://127.0.0.1/"], 'unknown URL scheme "gopher"; use s3://'),
    (["dataset.yaml"], "use -f"),
    (["missing"], "missing: No such file or directory"),
    (["http://me:pw@127.0.0.1:1/"], "must not contain a user name"),
    (["s3://bucket", "--profile", "none"], 'AWS profile "none" is not in'),
    (["s3://bucket", "--profile", "sso"], "aws configure export-credentials"),
    (["s3://bucket", "--profile", "loop"], "source_profile forms a loop"),
    (["s3://bucket", "--profile", "process"], "credential_process: its output is not a JSON object"),
    (["s3://bucket", "--profile", "quoted"], "remove the quotes around its keys"),
    (["s3://a b"], "is not the name of a bucket"),
])
def test_mistakes(words, message, instance, folder):
    write(folder / ".aws/config", b"[profile sso]\nsso_session = x\n[profile loop]\nrole_arn = r\nsource_profile = loop\n"
                                  b"[profile process]\ncredential_process = echo {\n"
                                  b'[profile quoted]\naws_access_key_id = "a"\naws_secret_access_key = "b"\n')
    done = instance.daemon(*words, cwd=folder, env=environment(folder, AWS_ENDPOINT_URL="http://127.0.0.1:1"))
    assert done.returncode == 1 and message in done.stderr, done.stderr
    assert leftovers(instance) == []
