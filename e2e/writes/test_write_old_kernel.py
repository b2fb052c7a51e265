"""Writes, locks and kills under Debian's own kernel (6.1 on Debian 12), in QEMU: make test SUITE=hosts."""
import pathlib
import re
import shutil

import pytest

from guest import boot, install, install_programs, output, unpack_debian
from harness import build_dir, s3_dataset

pytestmark = pytest.mark.heavy


def test_writes_locks_and_kills(folder):
    root, here = folder / "root", pathlib.Path(__file__).parent
    kernel = unpack_debian(folder, root, "linux-image-cloud-amd64")
    programs = [build_dir() / "bin/larder", build_dir() / "bench/larder-origin", *build_dir().glob("libexec/larder/*")]
    install_programs(root, {program: f"usr/{program.relative_to(build_dir())}" for program in programs})
    install_programs(root, {"/usr/bin/python3": "usr/bin/python3"})
    library = output("/usr/bin/python3", "-c", "import sysconfig; print(sysconfig.get_path('stdlib'))").strip()
    shutil.copytree(library, root / library[1:], symlinks=True, ignore=shutil.ignore_patterns("config-*", "test"))
    install(here / "old_kernel_init.sh", root / "init")
    install(here / "old_kernel_guest.py", root / "old_kernel_guest.py")
    (root / "dataset.yaml").write_text(s3_dataset("http://127.0.0.1:9000", extra="  write: {mode: WriteThrough, atomicFiles: ['**']}\n"))

    # With -icount the guest's clock follows its instructions, so a slow host does not trip Larder's timeouts.
    console = boot(folder, root, kernel, "-icount", "0", "-m", "1536", timeout=1800)
    checks = "synchronous_writes", "inherited_descriptors", "killed_writers", "coherent_pages", "locks"
    release = kernel.name.removeprefix("vmlinuz-")
    assert re.findall(r"^PASSED (\S+) (\S+)", console, re.M) == [(check, release) for check in checks], console[-5000:]
