#!/usr/bin/env python3
"""bundle.py BUILD ROOT : makes the installation below ROOT self-contained (`make portable`).

Each dynamically linked program moves to lib/larder/programs, and the launcher takes its place (cli/launcher/layout.h).
"""
import os
import pathlib
import shutil
import subprocess
import sys

import oci
from make import debian_packages, rdma_files, sysroot_packages

STRIP = "aarch64-linux-gnu-strip" if oci.SYSROOT else "strip"
LOADER = {"amd64": "/lib64/ld-linux-x86-64.so.2", "arm64": "/lib/ld-linux-aarch64.so.1"}[oci.ARCHITECTURE]
# Modules of an older host, such as those for name lookups, link these. The host's own copies would not fit our C library.
GLIBC_STUBS = ("libdl.so.2", "libpthread.so.0", "librt.so.1", "libutil.so.1")


def copy(source: str | pathlib.Path, target: pathlib.Path, mode: int = 0o644) -> None:
    target.parent.mkdir(parents=True, exist_ok=True)
    shutil.copyfile(source, target)
    target.chmod(mode)


def wrap_programs(root: pathlib.Path, launcher: pathlib.Path) -> set[str]:
    """Returns the libraries that they load."""
    libraries: set[str] = set()
    for program in (*root.glob("bin/*"), *root.glob("libexec/larder/*"), *root.glob("bench/*")):
        if program.is_symlink():
            continue
        subprocess.run([STRIP, "--strip-debug", program], check=True)
        if "INTERP" in subprocess.check_output(["readelf", "--program-headers", program], text=True):
            libraries.update(oci.SYSROOT + path for path in oci.libraries(str(program)))
            copy(program, root / "lib/larder/programs" / program.name, 0o755)
            copy(oci.SYSROOT + LOADER, root / "lib/larder/loaders" / program.name, 0o755)
            subprocess.run([STRIP, "-o", program, launcher], check=True)
    return libraries


def add_licenses(directory: pathlib.Path, libraries: set[str]) -> None:
    packages = sysroot_packages(libraries) if oci.SYSROOT else debian_packages(libraries)
    for name, _ in packages:
        copy(f"{oci.SYSROOT}/usr/share/doc/{name}/copyright", directory / f"{name}.txt")
    shutil.copytree("/usr/share/common-licenses", directory / "common-licenses")
    (directory / "README").write_text(
        "The libraries in lib/larder are unchanged files of these Debian packages, and you may replace them.\n"
        "Their sources are at https://snapshot.debian.org/binary/NAME/.\n\n" + "".join(f"{name} {version}\n" for name, version in packages))


def main(build: pathlib.Path, root: pathlib.Path) -> None:
    os.umask(0o022)
    libraries = wrap_programs(root, build / "cli/launcher/larder-launcher")
    libraries.update(path for path in rdma_files().values() if not path.endswith(".driver"))
    glibc = next(os.path.dirname(path) for path in libraries if path.endswith("/libc.so.6"))
    libraries.update(f"{glibc}/{name}" for name in GLIBC_STUBS)
    for path in libraries:
        copy(oci.packaged(path), root / "lib/larder" / os.path.basename(path))
    add_licenses(root / "share/doc/larder/licenses", set(map(oci.packaged, libraries)))


if __name__ == "__main__":
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    main(pathlib.Path(sys.argv[1]), pathlib.Path(sys.argv[2]).resolve())
