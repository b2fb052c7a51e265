#!/usr/bin/env python3
"""oci.py OUT.tar NAME:TAG PROGRAM DEST=SOURCE... : an OCI archive of one layer, made without an engine or a network.

PROGRAM is its entry point; SOURCE a file, or ->TARGET for a symbolic link. The libraries of a program come along.
The same files give the same bytes: there is no time, owner or order of this machine in it (OCI image specification 1.1).
"""
import glob
import gzip
import hashlib
import io
import json
import os
import re
import subprocess
import sys
import tarfile

SYSROOT = os.environ.get("SYSROOT", "")  # set for programs that were cross-compiled for arm64 (mk/portable.mk)
ARCHITECTURE = "arm64" if SYSROOT else {"x86_64": "amd64", "aarch64": "arm64"}[os.uname().machine]


def cross_libraries(path):
    """Paths within SYSROOT, as its own loader resolves them."""
    loader = "/lib/ld-linux-aarch64.so.1"
    found = subprocess.run(["qemu-aarch64", "-L", SYSROOT, SYSROOT + loader, "--inhibit-cache", "--list", path], capture_output=True,
                           text=True, check=False, env={"PATH": os.environ["PATH"]})
    if found.returncode:
        sys.exit(f"{path}: {found.stdout}{found.stderr}")
    return [name.removeprefix(SYSROOT) for name in re.findall(r"=> (/\S+) \(", found.stdout)]


def libraries(path: str) -> list[str]:
    """What the loader of this machine would load for it; nothing for a static program, or a file that is none."""
    if SYSROOT:
        return cross_libraries(path)
    # A newer compiler may have put its own libstdc++ before Debian's.
    environment = {"PATH": os.environ["PATH"], "LD_LIBRARY_PATH": f"/lib/{os.uname().machine}-linux-gnu"}
    found = subprocess.run(["ldd", path], capture_output=True, text=True, check=False, env=environment)
    if "=> not found" in found.stdout:
        sys.exit(f"{path}: {found.stdout}")
    return [os.path.normpath(name) for name in re.findall(r"(?:=> |^\s+)(/\S+) \(", found.stdout, re.M)]


def packaged(path: str) -> str:
    """Debian's file for the library @path. ldconfig links that name to the newest version, which a newer compiler may have added."""
    versions = glob.glob(f"{glob.escape(path)}.*")
    if SYSROOT or not os.path.islink(path) or len(versions) < 2:
        return path
    return next((version for version in versions if subprocess.run(
        ["dpkg-query", "-S", f"*/{os.path.basename(version)}"], capture_output=True, check=False).returncode == 0), path)


def with_libraries(files):
    """@files: {path in the image: path here, or "->TARGET"}."""
    programs = [source for source in files.values() if os.access(source, os.X_OK)]
    return {**{library.lstrip("/"): SYSROOT + library for program in programs for library in libraries(program)}, **files}


def read(path):
    with open(path, "rb") as f:
        return f.read()


def mode_of(content):
    return 0o755 if content.startswith(b"\x7fELF") else 0o644


def tar_of(entries):
    """@entries: {name: (type, mode, content or target)}."""
    data = io.BytesIO()
    with tarfile.open(fileobj=data, mode="w", format=tarfile.USTAR_FORMAT) as tar:
        for name, (kind, mode, content) in sorted(entries.items()):
            info = tarfile.TarInfo(name)
            info.type, info.mode = kind, mode
            if kind == tarfile.SYMTYPE:
                info.linkname = content
            info.size = len(content) if kind == tarfile.REGTYPE else 0
            tar.addfile(info, io.BytesIO(content) if info.size else None)
    return data.getvalue()


def layer_of(files):
    entries = {}
    for name, source in files.items():
        parts = name.split("/")
        entries.update({"/".join(parts[:n]): (tarfile.DIRTYPE, 0o755, b"") for n in range(1, len(parts))})
        if source.startswith("->"):
            entries[name] = (tarfile.SYMTYPE, 0o777, source[2:])
        else:
            content = read(source)
            entries[name] = (tarfile.REGTYPE, mode_of(content), content)
    return tar_of(entries)


def write(out, reference, files, config):
    """Returns the digest of its manifest, and the bytes of its layer: packed, unpacked."""
    layer, blobs = layer_of(files), {}

    def blob(data, kind, **more):
        data = data if isinstance(data, bytes) else json.dumps(data, sort_keys=True).encode()
        digest = hashlib.sha256(data).hexdigest()
        blobs[f"blobs/sha256/{digest}"] = data
        return {"mediaType": f"application/vnd.oci.image.{kind}", "digest": f"sha256:{digest}", "size": len(data), **more}

    platform = {"architecture": ARCHITECTURE, "os": "linux"}
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    packed = blob(gzip.compress(layer, 4, mtime=0), "layer.v1.tar+gzip")
    manifest = {"schemaVersion": 2, "mediaType": "application/vnd.oci.image.manifest.v1+json", "layers": [packed],
                "config": blob({**platform, "rootfs": rootfs, "config": {"Env": ["PATH=/bin:/usr/bin"], **config}}, "config.v1+json")}
    names = {"io.containerd.image.name": reference, "org.opencontainers.image.ref.name": reference.rsplit(":", 1)[1]}
    entry = blob(manifest, "manifest.v1+json", platform=platform, annotations=names)
    blobs["index.json"] = json.dumps({"schemaVersion": 2, "manifests": [entry]}, sort_keys=True).encode()
    blobs["oci-layout"] = b'{"imageLayoutVersion": "1.0.0"}'
    with open(f"{out}.part", "wb") as f:
        f.write(tar_of({name: (tarfile.REGTYPE, 0o644, data) for name, data in blobs.items()}))
    os.rename(f"{out}.part", out)
    return entry["digest"], packed["size"], len(layer)


if __name__ == "__main__":
    if len(sys.argv) < 5:
        sys.exit(__doc__)
    write(*sys.argv[1:3], with_libraries(dict(word.split("=", 1) for word in sys.argv[4:])), {"Entrypoint": [sys.argv[3]]})
