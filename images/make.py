#!/usr/bin/env python3
"""make.py BUILD VERSION NAME : BUILD/images/NAME.tar, and NAME.spdx.json beside it, which says what is in it (`make images`).
make.py --root BUILD NAME FOLDER : its files as FOLDER/NAME, for the Containerfile (`make image-roots`).

An image is its program, stripped, with the libraries of this machine that it loads, and Mozilla's authorities if it speaks with stores.
"""
import glob
import hashlib
import json
import os
import shutil
import subprocess
import sys
import tempfile
from collections.abc import Iterable

import oci

NOBODY = "65532:65532"
BUNDLE = "etc/ssl/certs/ca-certificates.crt"
AUTHORITIES = sorted(glob.glob("/usr/share/ca-certificates/mozilla/*.crt"))  # the bundle of a machine has its own ones too

# Name: whom it runs as, and what it has beside its program.
IMAGES = {
    "larder-mounter": ("0:0", []),
    "larder-node": (NOBODY, ["bin/larder", BUNDLE]),
    "larder-csi": (NOBODY, []),
    "larder-master": (NOBODY, ["bin/larder"]),
    "larder-operator": (NOBODY, ["bin/larder", BUNDLE]),
}
# The sample store of deploy/try is not published.
WITH_SAMPLE = IMAGES | {"larder-origin": (NOBODY, [])}


def output(*command):
    return subprocess.run(command, capture_output=True, text=True, check=False).stdout


def rdma_files() -> dict[str, str]:
    """libfabric, which larder-node loads for --rdma, and the drivers of libibverbs."""
    (fabric,) = glob.glob(f"{oci.SYSROOT}/usr/lib/{'aarch64' if oci.SYSROOT else os.uname().machine}-linux-gnu/libfabric.so.1")
    sources = [fabric, *(oci.SYSROOT + library for library in oci.libraries(fabric))]
    linked = set(map(os.path.realpath, sources))
    for driver in sorted(glob.glob(f"{os.path.dirname(fabric)}/libibverbs/lib*-rdmav*.so")):
        if os.path.realpath(driver) not in linked:  # EFA's is linked, and must not be loaded twice
            name = os.path.basename(driver).removeprefix("lib").split("-rdmav")[0]
            sources += [driver, f"{oci.SYSROOT}/etc/libibverbs.d/{name}.driver"]
    return {source.removeprefix(oci.SYSROOT).lstrip("/"): source for source in sources}


def files_of(build, name, folder):
    files = {}
    for path in [f"libexec/larder/{name}", *WITH_SAMPLE[name][1]]:
        made = os.path.join(folder, os.path.basename(path))
        if path == BUNDLE:
            with open(made, "wb") as f:
                f.writelines(map(oci.read, AUTHORITIES))
        else:
            built = path if name in IMAGES else f"bench/{name}"
            subprocess.run(["aarch64-linux-gnu-strip" if oci.SYSROOT else "strip", "-o", made, os.path.join(build, built)], check=True)
        files[path if path == BUNDLE else f"usr/{path}"] = made
    files = (rdma_files() if name == "larder-node" else {}) | oci.with_libraries(files)
    return {path: oci.packaged(source) for path, source in files.items()}


def sysroot_packages(paths: Iterable[str]) -> list[tuple[str, ...]]:
    """(name, version) of the packages that mk/sysroot.sh unpacked them from."""
    rows = [line.split(" ", 2) for line in oci.read(f"{oci.SYSROOT}/owners").decode().splitlines()]
    owners = {f"{oci.SYSROOT}/{path}": (name, version) for name, version, path in rows}
    return sorted({owners[path] for path in paths})


def debian_packages(paths: Iterable[str]) -> list[tuple[str, ...]]:
    """(name, version) of the packages that have them, by either of their paths since /usr was merged."""
    real = sorted(set(map(os.path.realpath, paths)))
    lines = output("dpkg-query", "-S", *real, *(path.removeprefix("/usr") for path in real)).splitlines()
    owners = {line.rsplit(": ", 1)[1].removeprefix("/usr"): line.split(":")[0] for line in lines if not line.startswith("diversion ")}
    for path in real:
        if path.removeprefix("/usr") not in owners:
            sys.exit(f"images: {path} is of no package of Debian, so nobody could say what it is")
    versions = output("dpkg-query", "-W", "-f", "${Package} ${Version}\n", *set(owners.values()))
    return sorted({tuple(line.split()) for line in versions.splitlines()})


def bill(name, version, files, folder, digest):
    """SPDX 2.3. A static program has the C library in it."""
    def package(of, number, url):
        return {"SPDXID": f"SPDXRef-{of.replace('+', 'x')}", "name": of, "versionInfo": number, "downloadLocation": "NOASSERTION",
                "filesAnalyzed": False,
                "externalRefs": [{"referenceCategory": "PACKAGE-MANAGER", "referenceType": "purl", "referenceLocator": url}]}

    foreign = [source for source in files.values() if not source.startswith(folder)]
    bundle = [AUTHORITIES[0]] * (BUNDLE in files)
    if oci.SYSROOT:
        packages = sysroot_packages([*foreign, f"{oci.SYSROOT}/lib/aarch64-linux-gnu/libc.so.6"]) + (bundle and debian_packages(bundle))
    else:
        packages = debian_packages([*foreign, *bundle, output("cc", "-print-file-name=libc.so.6").strip()])
    own = {**package(name, version, f"pkg:oci/{name}@{digest.replace(':', '%3A')}"), "primaryPackagePurpose": "CONTAINER"}
    others = [package(of, number, f"pkg:deb/debian/{of}@{number}?arch={oci.ARCHITECTURE}")
              for of, number in packages]
    listed = [{"SPDXID": f"SPDXRef-file-{number}", "fileName": f"./{path}",
               "checksums": [{"algorithm": way.upper(), "checksumValue": hashlib.new(way, oci.read(source)).hexdigest()}
                             for way in ("sha1", "sha256")]} for number, (path, source) in enumerate(sorted(files.items()))]
    links = [("SPDXRef-DOCUMENT", "DESCRIBES", own)] + [(own["SPDXID"], "CONTAINS", part) for part in others + listed]
    return {"spdxVersion": "SPDX-2.3", "dataLicense": "CC0-1.0", "SPDXID": "SPDXRef-DOCUMENT", "name": f"{name}-{version}",
            "documentNamespace": f"https://larder.dev/spdx/{name}-{digest.split(':')[1]}",
            "creationInfo": {"created": "1970-01-01T00:00:00Z", "creators": [f"Tool: larder-images-{version}"]},
            "packages": [own, *others], "files": listed,
            "relationships": [{"spdxElementId": a, "relationshipType": how, "relatedSpdxElement": b["SPDXID"]} for a, how, b in links]}


def main(build, version, name):
    config = {"Entrypoint": [f"/usr/libexec/larder/{name}"], "User": WITH_SAMPLE[name][0],
              "Labels": {"org.opencontainers.image.title": name, "org.opencontainers.image.version": version}}
    os.makedirs(f"{build}/images", exist_ok=True)
    with tempfile.TemporaryDirectory() as folder:
        files = files_of(build, name, folder)
        digest, packed, whole = oci.write(f"{build}/images/{name}.tar", f"localhost/{name}:{version}", files, config)
        with open(f"{build}/images/{name}.spdx.json", "w", encoding="utf-8") as f:
            json.dump(bill(name, version, files, folder, digest), f, indent=1)
    with open(f"{build}/images/{name}.size", "w", encoding="utf-8") as f:
        print(f"{name:16} {whole / 1e6:5.1f} MB, {packed / 1e6:4.1f} MB to pull, {len(files):2} files, {digest[:19]}", file=f)


def root(build, name, context):
    """With the modes of an image, whatever the umask: an engine copies them."""
    os.umask(0o022)
    shutil.rmtree(f"{context}/{name}", ignore_errors=True)
    with tempfile.TemporaryDirectory() as folder:
        for path, source in files_of(build, name, folder).items():
            made = f"{context}/{name}/{path}"
            os.makedirs(os.path.dirname(made), exist_ok=True)
            os.chmod(shutil.copyfile(source, made), oci.mode_of(oci.read(source)))


if __name__ == "__main__":
    if len(sys.argv) == 5 and sys.argv[1] == "--root":
        root(*sys.argv[2:])
    elif len(sys.argv) == 4:
        main(*sys.argv[1:])
    else:
        sys.exit(__doc__)
