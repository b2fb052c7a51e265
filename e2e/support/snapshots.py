"""Datasets with spec.snapshots, and trees that have everything a snapshot must keep."""
import json
import os
import pathlib
import stat
import subprocess
from typing import Any

from harness import Instance, Origin, random_bytes

LARGE = random_bytes(3 << 20, 1)
ODD_NAMES = ["a b", "50%", "grüße", "line\nfeed", "dot.", ".larder-like", os.fsdecode(b"\xff")]


def dataset(name: str = "data", **spec: object) -> str:
    """A YAML document. The harness finds a writable Dataset by its word "write"."""
    return json.dumps({"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": name}, "spec": spec}) + "\n---\n"


def secret(name: str, values: dict[str, str]) -> str:
    return json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": values}) + "\n---\n"


def s3(endpoint: str, bucket: str = "bucket", prefix: str = "", keys: str = "") -> dict[str, Any]:
    """A source or a destination. @keys names a Secret."""
    login = {"secretRef": {"name": keys}} if keys else {"anonymous": True}
    return {"s3": {"bucket": bucket, "prefix": prefix, "endpoint": endpoint, "region": "us-east-1"}, **login}


def policy(destination: dict[str, Any], **more: object) -> dict[str, Any]:
    return {"method": "Copy", "destination": destination, "maxBytes": "1Gi", **more}


def document(origin: Origin, mode: str = "Scratch", **more: object) -> str:
    """The Dataset "data", whose snapshots go to the bucket "backups"."""
    for bucket in "bucket", "backups":
        (origin.root / bucket).mkdir(exist_ok=True)
    spec: dict[str, Any] = {} if mode == "Scratch" else {"sources": [s3(origin.endpoint)]}
    return dataset(**spec, write={"mode": mode}, snapshots=[policy(s3(origin.endpoint, "backups"), **more)])


def snapshot(instance: Instance, *words: object, check: int | None = 0) -> subprocess.CompletedProcess[str]:
    return instance.cli("snapshot", *words, check=check)


def listed(instance: Instance, name: str = "data") -> dict[str, bool]:
    """Whether each snapshot is complete."""
    return {one["name"]: one["complete"] for one in instance.json("snapshot", "list", name).get("snapshots", [])}


def make_tree(root: pathlib.Path, is_scratch: bool = True) -> None:
    """Only Scratch has hard links, special files and every name."""
    (root / "private/empty").mkdir(parents=True)
    (root / "private").chmod(0o700)
    (root / "large").write_bytes(LARGE)
    (root / "nothing").write_bytes(b"")
    (root / "private/key").write_bytes(b"secret")
    (root / "private/key").chmod(0o600)
    os.chown(root / "private/key", 1234, 4321)
    (root / "link").symlink_to("large")
    for name in ODD_NAMES if is_scratch else ODD_NAMES[:3]:
        (root / name).write_bytes(os.fsencode(name))
    if is_scratch:
        os.link(root / "large", root / "private/second-name")
        os.mkfifo(root / "pipe")
        os.setxattr(root / "large", "user.origin", b"\0binary")
        os.setxattr(root / "private", "user.owner", b"team")
    os.utime(root / "large", ns=(10**18, 10**18 + 123_456_789))


def describe(root: pathlib.Path, is_exact: bool = True) -> dict[str, tuple[object, ...]]:
    """Everything below @root. Without @is_exact, only the types and contents."""
    def entry(path: pathlib.Path) -> tuple[object, ...]:
        s = path.lstat()
        content = path.readlink() if stat.S_ISLNK(s.st_mode) else path.read_bytes() if stat.S_ISREG(s.st_mode) else None
        if not is_exact:
            return stat.S_IFMT(s.st_mode), content
        names = [] if stat.S_ISLNK(s.st_mode) else [name for name in os.listxattr(path) if not name.startswith("user.larder.")]
        return s.st_mode, content, s.st_uid, s.st_gid, s.st_nlink, s.st_mtime_ns, {name: os.getxattr(path, name) for name in names}
    return {str(path.relative_to(root)): entry(path) for path in root.rglob("*")}
