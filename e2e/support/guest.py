"""A virtual machine with Debian's kernel, busybox and our programs, in QEMU."""

import pathlib
import re
import shutil
import subprocess
from collections.abc import Mapping, Sequence
from typing import Any

MODULES = ("fuse", "virtio*", "ext4", "jbd2", "mbcache", "crc16", "crc32c_generic")
File = pathlib.Path | str


def output(*command: File, **options: Any) -> str:
    return str(subprocess.run(command, stdout=subprocess.PIPE, text=True, errors="replace", check=True, **options).stdout)


def install(source: File, target: pathlib.Path) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copy(source, target)


def unpack_debian(folder: pathlib.Path, root: pathlib.Path, flavor: str, modules: Sequence[str] = ()) -> pathlib.Path:
    """Puts busybox and the kernel's modules into root. Returns the kernel of the metapackage @flavor."""
    package = re.findall(r"Depends: (\S+)", output("apt-cache", "depends", flavor))[0]
    output("apt-get", "-qq", "download", package, "busybox-static", cwd=folder)
    for archive in folder.glob("*.deb"):
        output("dpkg-deb", "-x", archive, folder / "debian")
    (kernel,) = folder.glob("debian/boot/vmlinuz-*")
    for pattern in "modules.builtin", *(f"{name}.ko*" for name in (*MODULES, *modules)):
        for module in (folder / "debian").rglob(pattern):
            install(module, root / "lib/modules" / kernel.name.removeprefix("vmlinuz-") / module.name)
    install(next((folder / "debian").rglob("bin/busybox")), root / "bin/busybox")
    for name in set(output(root / "bin/busybox", "--list").split()) - {"busybox"}:
        (root / "bin" / name).symlink_to("busybox")
    return kernel


def install_programs(root: pathlib.Path, programs: Mapping[Any, str]) -> None:
    """Copies each program or library to its path below root, with the libraries that it loads."""
    for program, path in programs.items():
        install(program, root / path)
        # The guest searches only Debian's directories, and a newer compiler may have put its own libstdc++ before them here.
        for library in re.findall(r"/(\S+) \(", output("env", "LD_LIBRARY_PATH=/lib/x86_64-linux-gnu", "ldd", program)):
            install(f"/{library}", root / library)


def boot(folder: pathlib.Path, root: pathlib.Path, kernel: pathlib.Path, *options: str, timeout: int, parameters: str = "") -> str:
    """Runs root/init with an empty ext4 disk and no network. Returns what the console showed."""
    output("sh", "-c", "chmod -R a+rX . && find . | cpio -o -H newc --quiet >../initrd", cwd=root)
    output("mkfs.ext4", "-q", folder / "disk", "4G")
    machine = "-nic none -nographic -no-reboot -initrd initrd -drive file=disk,format=raw,if=virtio,cache=unsafe"
    return output("qemu-system-x86_64", *options, *machine.split(), "-kernel", kernel,
                  "-append", f"console=ttyS0 quiet panic=-1 {parameters}", cwd=folder, stdin=subprocess.DEVNULL, timeout=timeout)
