"""Peer reads on libfabric's verbs provider, over soft RoCE under Debian's kernel in QEMU: make test SUITE=hosts."""

import glob
import hashlib
import json
import pathlib
import random
import re
import subprocess

import pytest

from guest import boot, install, install_programs, unpack_debian
from harness import build_dir
from masters import Authority

pytestmark = pytest.mark.heavy
MODULES = ("crc32_generic", "dummy", "rdma_rxe", "rdma_ucm", "rdma_cm", "iw_cm", "ib_cm", "ib_core", "ib_uverbs", "configfs", "*udp_tunnel")
MIBS = 24


def test_reads_use_verbs_and_survive_kills_and_a_link_that_goes_down(folder):
    root = folder / "root"
    kernel = unpack_debian(folder, root, "linux-image-amd64", MODULES)
    programs = [build_dir() / "bin/larder", build_dir() / "bench/larder-origin", *build_dir().glob("libexec/larder/*")]
    install_programs(root, {program: f"usr/{program.relative_to(build_dir())}" for program in programs})
    libraries = [*glob.glob("/usr/lib/*/libfabric.so.1"), *glob.glob("/usr/lib/*/libibverbs/librxe-*.so")]
    install_programs(root, {"/usr/bin/rdma": "usr/bin/rdma", build_dir() / "cache-node/peer/transfer_test": "usr/bin/transfer_test"})
    install_programs(root, {library: library[1:] for library in libraries})
    install("/etc/libibverbs.d/rxe.driver", root / "etc/libibverbs.d/rxe.driver")
    install(pathlib.Path(__file__).with_name("soft_roce_init.sh"), root / "init")
    authority = Authority(root / "identity")
    for role, name in ("master", 1), ("operator", "o"), ("node", "n1"), ("node", "n2"):
        authority.identity(role, name)
    model = random.Random(1).randbytes(MIBS << 20)
    (root / "store/bucket").mkdir(parents=True)
    (root / "store/bucket/model").write_bytes(model)
    spec = {"sources": [{"s3": {"bucket": "bucket", "endpoint": "http://127.0.0.1:9000"}, "anonymous": True}],
            "cache": {"nodeSelector": {"n": "2"}, "quota": "200Mi"}}  # with a quota, the first node keeps no copy
    (root / "files").mkdir()
    (root / "files/data.yaml").write_text(json.dumps({"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": "data"},
                                                      "spec": spec}))
    try:
        console = boot(folder, root, kernel, "-m", "1536", timeout=600)
    except subprocess.TimeoutExpired as error:
        pytest.fail(f"the guest did not finish:\n{error.output.decode(errors='replace')[-15000:]}")
    print(console[-15000:])
    right = hashlib.md5(model).hexdigest()
    assert dict(re.findall(r"^RESULT (\S+) (\S+)", console, re.M)) == {
        "doctor": "ok:verbs;ofi_rxm",
        "late-write": "1",
        **dict.fromkeys(("first", "owner-back", "reader-back"), f"{right}:{MIBS}"),
        **dict.fromkeys(("owner-killed", "reader-killed", "link-down"), right),
        "fallback": f"{right}:tls",
    }
