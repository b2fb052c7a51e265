"""The main job from the arm64 installation, on XFS under Debian 13's kernel with 16 KiB pages, in QEMU: make test SUITE=hosts."""
import lzma
import pathlib
import re
import shutil
import subprocess

import main_job
import pytest
from guest import install, output
from harness import build_dir

pytestmark = pytest.mark.heavy
MODULES = ("crc32c_generic", "libcrc32c", "xfs", "fuse", "virtio_blk", "virtio_mmio")


def download(folder):
    """Unpacks the kernel, its MODULES and BusyBox into @folder."""
    (folder / "lists/partial").mkdir(parents=True)
    mirror = output("apt-get", "indextargets", "--format", "$(REPO_URI)", "Created-By: Packages", "Label: Debian").split()[0]
    (folder / "sources.list").write_text(f"deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] {mirror} trixie main\n")
    options = [f"-o{option}" for option in ("APT::Architecture=arm64", "APT::Architectures=arm64", "Acquire::Languages=none",
               f"Dir::State={folder}", "Dir::State::status=/dev/null", f"Dir::Cache={folder}",
               f"Dir::Etc::SourceList={folder}/sources.list", "Dir::Etc::SourceParts=/dev/null")]
    output("apt-get", *options, "-qq", "update")
    kernel = re.findall(r"Depends: (linux-image\S+)", output("apt-cache", *options, "depends", "linux-image-arm64-16k"))[0]
    output("apt-get", *options, "-qq", "download", kernel, "busybox-static", cwd=folder)
    for package in folder.glob("*.deb"):
        output("dpkg-deb", "-x", package, folder)


def test_the_main_job_with_16_kib_pages(folder):
    debian, root = folder / "debian", folder / "root"
    download(debian)
    (kernel,) = debian.glob("boot/vmlinuz-*")
    modules = root / "lib/modules" / kernel.name.removeprefix("vmlinuz-")
    modules.mkdir(parents=True)
    for module in (path for name in MODULES for path in debian.rglob(f"{name}.ko.xz")):
        (modules / module.stem).write_bytes(lzma.decompress(module.read_bytes()))
    install(debian / "usr/bin/busybox", root / "bin/busybox")
    install(pathlib.Path(__file__).with_name("large_pages_init.sh"), root / "init")
    install(pathlib.Path(__file__).with_name("main_job.sh"), root / "main_job.sh")
    shutil.copytree(build_dir() / "arm64/portable", root / "larder", symlinks=True)
    main_job.fill(root / "store/bucket")
    output("sh", "-ec", "chmod -R a+rX .; find . | cpio -o -H newc --quiet >../initrd; truncate -s 4G ../disk; mkfs.xfs -q ../disk",
           cwd=root)

    # With -icount the guest's clock follows its instructions, so a slow host does not trip Larder's timeouts.
    machine = ("-M virt -cpu neoverse-n1 -icount 0 -m 2048 -nic none -nographic -no-reboot -initrd initrd "
               "-drive file=disk,format=raw,if=none,id=disk,cache=unsafe -device virtio-blk-device,drive=disk")
    main_job.check(output("qemu-system-aarch64", *machine.split(), "-kernel", kernel, "-append", "console=ttyAMA0 quiet panic=-1",
                          cwd=folder, stdin=subprocess.DEVNULL, timeout=3600), 16384)
