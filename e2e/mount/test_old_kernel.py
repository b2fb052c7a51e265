"""A mount under Debian's own kernel (6.1 on Debian 12, without FUSE passthrough) and cgroup v2, in QEMU: make test SUITE=hosts."""

import hashlib
import json
import pathlib
import random
import re

import pytest

from guest import boot, install, install_programs, unpack_debian
from harness import build_dir

pytestmark = pytest.mark.heavy


def test_reads_are_right_and_survive_a_worker_crash(folder):
    root = folder / "root"
    kernel = unpack_debian(folder, root, "linux-image-cloud-amd64")
    programs = [build_dir() / "bin/larder", build_dir() / "bench/larder-origin", *build_dir().glob("libexec/larder/*")]
    install_programs(root, {program: f"usr/{program.relative_to(build_dir())}" for program in programs})
    install(pathlib.Path(__file__).with_name("old_kernel_init.sh"), root / "init")
    files = {"model": random.Random(1).randbytes(12 << 20)} | {f"small-{n:02}": random.Random(n).randbytes(n * 999) for n in range(40)}
    (root / "store/bucket").mkdir(parents=True)
    for name, data in files.items():
        (root / "store/bucket" / name).write_bytes(data)
    source = {"s3": {"bucket": "bucket", "endpoint": "http://127.0.0.1:9000"}, "anonymous": True}
    dataset = {"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": "data"}, "spec": {"sources": [source]}}
    (root / "dataset.json").write_text(json.dumps(dataset))

    # With -icount the guest's clock follows its instructions, so a slow host does not trip Larder's timeouts.
    console = boot(folder, root, kernel, "-icount", "0", "-m", "1024", timeout=900)
    everything = hashlib.sha256(b"".join(files.values())).hexdigest()
    assert dict(re.findall(r"^RESULT (\S+) (\S+)", console, re.M)) == {
        "kernel": kernel.name.removeprefix("vmlinuz-"),
        "cgroup": "0::/pod",
        "cold": everything,
        "open-file": hashlib.sha256(files["model"]).hexdigest(),
        "cached": everything,
        "mounts": "0",
    }, console[-5000:]
