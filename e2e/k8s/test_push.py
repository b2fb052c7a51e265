"""images/push.py against Debian's docker-registry on loopback (make test SUITE=packages)."""

import json
import os
import subprocess
import sys
import tarfile

import pytest

from harness import ROOT, build_dir, wait_for
from installed import Tools, need_cluster_tools, programs

pytestmark = [pytest.mark.cluster, pytest.mark.heavy]
DIRECTORIES = os.environ.get("LARDER_IMAGE_DIRS", str(build_dir() / "images")).split()
COMPONENTS = ("mounter", "node", "csi", "master", "operator")


@pytest.fixture
def registry(folder, port):
    config = {"version": 0.1, "storage": {"filesystem": {"rootdirectory": str(folder / "blobs")}}, "http": {"addr": f"127.0.0.1:{port}"}}
    (folder / "config.yaml").write_text(json.dumps(config))
    command = [programs.docker_registry(), "serve", folder / "config.yaml"]
    with open(folder / "log", "w") as log, subprocess.Popen(command, stdout=log, stderr=log) as server:
        try:
            wait_for("the registry", lambda: "listening on" in (folder / "log").read_text())
            yield f"127.0.0.1:{port}/team"
        finally:
            server.kill()


def test_the_published_chart_names_images_that_run_on_each_architecture(registry, folder):
    need_cluster_tools()
    run = Tools(folder).command
    run(sys.executable, "-B", ROOT / "images/push.py", "--plain-http", "--tag=1.2.3", registry, *DIRECTORIES)
    manifests = run("helm", "template", "larder", f"oci://{registry}/charts/larder", "--version=1.2.3", "--plain-http")
    for name in COMPONENTS:
        image = f"{registry}/larder-{name}:1.2.3"
        index = json.loads(run("skopeo", "inspect", "--raw", "--tls-verify=false", f"docker://{image}"))
        architectures = sorted({entry["platform"]["architecture"] for entry in index["manifests"]})
        assert len(architectures) == len(DIRECTORIES)
        assert f"image: {image}\n" in manifests and json.dumps(architectures, separators=(",", ":")) in manifests
        for architecture in architectures:
            pulled = folder / f"{name}-{architecture}"
            run("skopeo", f"--override-arch={architecture}", "copy", "--src-tls-verify=false", f"docker://{image}", f"dir:{pulled}")
            (layer,) = json.loads((pulled / "manifest.json").read_text())["layers"]
            with tarfile.open(pulled / layer["digest"].removeprefix("sha256:")) as files:
                files.extractall(root := pulled / "root", filter="tar")  # the default refuses absolute links
            program = f"/usr/libexec/larder/larder-{name}"
            emulated = architecture == "arm64" and os.uname().machine != "aarch64"
            command = ["qemu-aarch64", "-L", root, f"{root}{program}"] if emulated else ["chroot", root, program]
            assert run(*command, "--version").startswith(f"larder-{name} ")
