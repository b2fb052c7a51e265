"""OCI registries: Debian's docker-registry with ORAS as its client, and a stand-in after the distribution specification."""

import base64
import hashlib
import io
import json
import pathlib
import subprocess
import tarfile
import time
from typing import Any

from cryptography import x509
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding

import oci_programs
from fake_store import FakeStore, Request

TAR = "application/vnd.oci.image.layer.v1.tar"
LOGIN = "reader", "pass:word"
BASIC = base64.b64encode(":".join(LOGIN).encode()).decode()


def docker_config(host: str) -> str:
    return json.dumps({"auths": {host: {"auth": BASIC}, "other.example": {"auth": "b3RoZXI6c2VjcmV0"}}}, indent=1)


def tar_of(files: dict[str, bytes], form: int = tarfile.PAX_FORMAT) -> bytes:
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w", format=form) as tar:
        for name, content in files.items():
            member = tarfile.TarInfo(name)
            member.size = len(content)
            tar.addfile(member, io.BytesIO(content))
    return archive.getvalue()


def digest_of(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


class FakeRegistry(FakeStore):
    """The repository org/model. It wants tokens, and redirects to `storage`, whose URLs last while they have its `signature`."""

    def __init__(self) -> None:
        super().__init__({}, self.respond)
        self.host = self.url.removeprefix("http://")
        self.storage = FakeStore(self.objects, self.send_blob)
        self.token, self.signature, self.has_ranges = "first", "1", True

    def __exit__(self, *_: object) -> None:
        self.storage.__exit__()
        super().__exit__()

    def layer(self, content: bytes, title: str = "", media_type: str = TAR) -> dict[str, Any]:
        self.objects[digest_of(content)] = content
        return {"mediaType": media_type, "digest": digest_of(content), "size": len(content),
                "annotations": {"org.opencontainers.image.title": title} if title else {}}

    def push(self, tag: str, *layers: dict[str, Any], **more: object) -> str:
        manifest = json.dumps({"schemaVersion": 2, **({"layers": layers} if layers else {}), **more}).encode()
        self.objects[tag] = self.objects[digest_of(manifest)] = manifest
        return digest_of(manifest)

    def respond(self, r: Request) -> bool:
        if r.path.startswith("/token?"):
            is_right = r.headers["Authorization"] == f"Basic {BASIC}" and r.query == {"service": "s", "scope": "repository:org/model:pull"}
            return r.reply(200, json.dumps({"token": self.token})) if is_right else r.reply(401)
        if r.headers["Authorization"] != f"Bearer {self.token}":
            return r.reply(401, www_authenticate=f'Bearer realm="{self.url}/token",service="s"')
        kind, name = r.path.removeprefix("/v2/org/model/").split("/")
        if name not in self.objects:
            return r.reply(404, json.dumps({"errors": [{"code": "MANIFEST_UNKNOWN", "message": "manifest unknown"}]}))
        if kind == "blobs":
            return r.reply(307, location=f"{self.storage.url}/bucket/{name}?signature={self.signature}")
        return r.reply(200, self.objects[name], docker_content_digest=digest_of(self.objects[name]))

    def send_blob(self, r: Request) -> bool:
        if r.query["signature"] != self.signature:
            return r.reply(403)
        return r.file(self.objects[r.key]) if self.has_ranges else r.reply(200, self.objects[r.key])


def token_service(folder: pathlib.Path) -> FakeStore:
    """Issues the signed tokens that docker-registry verifies with folder/token.pem. LOGIN gets every right that it asks for."""
    subprocess.run(["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=tokens", "-keyout", "token.key",
                    "-out", "token.pem"], cwd=folder, check=True, capture_output=True)
    key: Any = serialization.load_pem_private_key((folder / "token.key").read_bytes(), None)
    certificate = x509.load_pem_x509_certificate((folder / "token.pem").read_bytes()).public_bytes(serialization.Encoding.DER)

    def encode(content: bytes) -> bytes:
        return base64.urlsafe_b64encode(content).rstrip(b"=")

    def issue(r: Request) -> bool:
        kind, name, actions = r.query["scope"].split(":")
        rights = [{"type": kind, "name": name, "actions": actions.split(",")}] if r.headers["Authorization"] == f"Basic {BASIC}" else []
        parts = ({"alg": "RS256", "x5c": [base64.b64encode(certificate).decode()]},
                 {"iss": "tokens", "aud": r.query["service"], "exp": int(time.time()) + 300, "access": rights})
        text = b".".join(encode(json.dumps(part).encode()) for part in parts)
        signature = encode(key.sign(text, padding.PKCS1v15(), hashes.SHA256()))
        return r.reply(200, json.dumps({"token": f"{text.decode()}.{signature.decode()}", "expires_in": 300}))

    return FakeStore({}, issue)


def oras(directory: pathlib.Path, *words: str) -> str:
    return oci_programs.oras(directory, *words, "--username", LOGIN[0], "--password", LOGIN[1])
