"""Writable stand-ins for what the emulators lack, after the vendors' API references: hierarchical namespaces, Put Block From URL,
soft delete and retention. Each has the bucket or container "bucket"."""

import base64
import dataclasses
import hashlib
import itertools
import json
import re
import threading
import urllib.parse
from typing import Any
from xml.sax.saxutils import escape

from cloud_servers import azure_signature
from fake_clouds import TokenService, answer, path_of
from fake_store import FakeStore, Request, etag


@dataclasses.dataclass
class Blob:
    data: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    acl: str = "user::rw-,group::r--,other::---"
    by_dfs: bool = False  # made through the Data Lake endpoint, so it takes no blocks

    @property
    def is_directory(self) -> bool:
        return "x-ms-meta-hdi_isfolder" in self.headers


class DataLake(FakeStore):
    """An Azure account with a hierarchical namespace. Its Blob and Data Lake endpoints differ by their host."""

    def __init__(self) -> None:
        super().__init__({}, self.respond)
        self.url = f"http://account.blob.localhost:{self.server_port}"
        self.blobs: dict[str, Blob] = {}
        self.blocks: dict[str, dict[str, bytes]] = {}
        self.put_limit = 5000 << 20
        self.lock = threading.Lock()

    def add(self, key: str, blob: Blob) -> None:
        for parent in itertools.accumulate(key.split("/")[:-1], "{}/{}".format):
            self.blobs.setdefault(parent, Blob(headers={"x-ms-meta-hdi_isfolder": "true"}))
        self.blobs[key] = blob

    def respond(self, r: Request) -> bool:
        with self.lock:
            if r.query.get("restype") == "account":
                return r.reply(200, x_ms_is_hns_enabled="true")
            if r.query.get("comp") == "list":
                return self.list_blobs(r)
            if r.command == "DELETE" and r.key.endswith("/"):
                return self.refuse(r, 400, "InvalidUri")
            key = r.key.rstrip("/")
            blob = self.blobs.get(key)
            if not blob and r.command != "PUT":
                return self.refuse(r, 404, "BlobNotFound")
            if blob and r.headers["If-None-Match"]:
                return self.refuse(r, 409, "PathAlreadyExists" if "mode" in r.query else "BlobAlreadyExists")
            if r.headers["If-Match"] not in (None, blob and etag(blob.data)):
                return self.refuse(r, 412, "ConditionNotMet")
            return self.on_path(r, key) if ".dfs." in r.headers["Host"] else self.on_blob(r, key)

    @staticmethod
    def refuse(r: Request, status: int, code: str) -> bool:
        return r.reply(status, x_ms_error_code=code)

    def list_blobs(self, r: Request) -> bool:
        prefix, is_level = r.query.get("prefix", ""), "delimiter" in r.query
        keys = sorted(k for k in self.blobs if k.startswith(prefix) and k >= r.query.get("marker", "") and
                      not (is_level and "/" in k.removeprefix(prefix)))

        def row(key: str, blob: Blob) -> str:
            if is_level and blob.is_directory:
                return f"<BlobPrefix><Name>{escape(key)}/</Name></BlobPrefix>"
            pairs = "".join(f"<{k[10:]}>{escape(v)}</{k[10:]}>" for k, v in blob.headers.items() if k.startswith("x-ms-meta-"))
            return (f"<Blob><Name>{escape(key)}</Name><Properties><Etag>{etag(blob.data)[1:-1]}</Etag>"
                    f"<Content-Length>{len(blob.data)}</Content-Length></Properties><Metadata>{pairs}</Metadata></Blob>")

        count = int(r.query["maxresults"])
        rows, marker = "".join(row(k, self.blobs[k]) for k in keys[:count]), escape("".join(keys[count:count + 1]))
        return r.reply(200, f"<EnumerationResults><Blobs>{rows}</Blobs><NextMarker>{marker}</NextMarker></EnumerationResults>")

    def on_path(self, r: Request, key: str) -> bool:
        if r.query.get("resource") == "file":
            self.add(key, Blob(by_dfs=True))
            return r.reply(201)
        if r.query.get("action") == "getAccessControl":
            return r.reply(200, x_ms_acl=self.blobs[key].acl, x_ms_group="group")
        if r.query.get("action") == "setAccessControl":
            self.blobs[key].acl = r.headers["x-ms-acl"]
            return r.reply(200)
        old = urllib.parse.unquote(r.headers["x-ms-rename-source"]).removeprefix("/bucket/")
        if old not in self.blobs:
            return self.refuse(r, 404, "SourcePathNotFound")
        if "/" in key and key.rpartition("/")[0] not in self.blobs:
            return self.refuse(r, 404, "RenameDestinationParentPathNotFound")
        if r.headers["x-ms-source-if-match"] not in (None, etag(self.blobs[old].data)):
            return self.refuse(r, 412, "SourceConditionNotMet")
        for name in [k for k in self.blobs if k == old or k.startswith(old + "/")]:
            self.blobs[key + name.removeprefix(old)] = self.blobs.pop(name)
        return r.reply(201)

    def on_blob(self, r: Request, key: str) -> bool:
        if r.command in ("GET", "HEAD"):
            blob = self.blobs[key]
            return r.file(blob.data, **{k.replace("x-ms-blob-", ""): v for k, v in blob.headers.items()})
        if r.command == "DELETE":
            if any(k.startswith(key + "/") for k in self.blobs):
                return self.refuse(r, 409, "DirectoryIsNotEmpty")
            del self.blobs[key]
            return r.reply(202)
        if r.query.get("comp") == "metadata":
            blob = self.blobs[key]
            blob.headers = {**{k: v for k, v in blob.headers.items() if "-meta-" not in k or "hdi_isfolder" in k},
                            **{k.lower(): v for k, v in r.headers.items() if "-meta-" in k}}
            return r.reply(200, etag=etag(blob.data))
        has_data = r.query.get("comp") != "blocklist" and not r.headers["x-ms-copy-source"]
        if has_data and r.headers["Content-MD5"] != base64.b64encode(hashlib.md5(r.body).digest()).decode():
            return self.refuse(r, 400, "Md5Mismatch")
        return self.put_block(r, key) if r.query.get("comp") == "block" else self.put_blob(r, key)

    def source_of(self, r: Request) -> tuple[str, dict[str, str]]:
        url = urllib.parse.urlsplit(r.headers["x-ms-copy-source"])
        return urllib.parse.unquote(url.path).removeprefix("/bucket/"), dict(urllib.parse.parse_qsl(url.query))

    def put_block(self, r: Request, key: str) -> bool:
        if self.blobs.get(key, Blob()).by_dfs:
            return self.refuse(r, 409, "BlobOperationNotSupported")
        data, blocks = r.body, self.blocks.setdefault(key, {})
        if any(len(name) != len(r.query["blockid"]) for name in blocks):
            return self.refuse(r, 400, "InvalidBlobOrBlock")
        if r.headers["x-ms-copy-source"]:
            name, sas = self.source_of(r)
            lines = [sas["sp"], "", sas["se"], f"/blob/account/bucket/{name}", "", "", "", sas["sv"], sas["sr"], *[""] * 7]
            if sas["sig"] != azure_signature("\n".join(lines)):
                return self.refuse(r, 403, "CannotVerifyCopySource")
            first, last = map(int, r.headers["x-ms-source-range"].removeprefix("bytes=").split("-"))
            data = self.blobs[name].data[first:last + 1]
        blocks[r.query["blockid"]] = data
        return r.reply(201)

    def put_blob(self, r: Request, key: str) -> bool:
        if any(k.startswith(key + "/") for k in self.blobs):
            return self.refuse(r, 409, "DirectoryIsNotEmpty")
        if len(r.body) > self.put_limit:
            return self.refuse(r, 413, "RequestBodyTooLarge")
        headers = {k.lower(): v for k, v in r.headers.items() if k.lower().startswith(("x-ms-meta-", "x-ms-blob-c"))}
        data, blocks = r.body, self.blocks.pop(key, {})
        if r.query.get("comp") == "blocklist":
            data = b"".join(blocks[name] for name in re.findall("<Latest>(.*?)<", r.body.decode()))
        elif r.headers["x-ms-copy-source"]:
            original = self.blobs[self.source_of(r)[0]]
            data, headers = original.data, {**{k: v for k, v in original.headers.items() if "-meta-" not in k}, **headers}
        self.add(key, Blob(data, headers))
        return r.reply(201, etag=etag(data), x_ms_copy_status="success")


class CloudStorage(FakeStore):
    """A bucket with a hierarchical namespace. Soft delete bills what is deleted or replaced.

    It enforces the permissions of roles/storage.objectUser, and with @tokens the scopes of the API's discovery document."""

    def __init__(self, tokens: TokenService | None = None) -> None:
        super().__init__({}, self.respond)
        self.tokens = tokens
        self.permissions = {"create", "delete", "get", "list", "move", "update"}
        self.replaced: list[dict[str, Any]] = []
        self.resources: dict[str, dict[str, Any]] = {}
        self.folders: set[str] = set()
        self.generations = itertools.count(100)
        self.soft_deleted = 0
        self.retains = False
        self.lock = threading.Lock()

    @staticmethod
    def refuse(r: Request, status: int, reason: str) -> bool:
        return answer(r, {"error": {"message": reason, "errors": [{"reason": reason}]}}, status)

    def add(self, key: str, data: bytes, resource: dict[str, Any]) -> dict[str, Any]:
        self.objects[key] = data
        if key in self.resources:
            self.replaced.append({**self.resources[key], "softDeleteTime": "2024-01-02T03:04:05Z"})
        self.soft_deleted += int(self.resources.get(key, {"size": 0})["size"])
        self.folders.update(key[:i + 1] for i, c in enumerate(key) if c == "/")
        self.resources[key] = {**resource, "name": key, "size": str(len(data)), "generation": str(next(self.generations))}
        return self.resources[key]

    def allows(self, r: Request, kind: str, key: str) -> bool:
        permission = {"GET": "get" if key else "list", "PATCH": "update", "DELETE": "delete",
                      "POST": "move" if "/moveTo/" in key else "create"}.get(r.command)
        scopes = "cloud-platform|full_control" + "|read_write" * (r.command != "PATCH") + "|read_only" * (r.command == "GET")
        token = r.headers.get("Authorization", "").removeprefix("Bearer ")
        in_scope = not self.tokens or re.search(scopes, self.tokens.scope_of.get(token, ""))
        return bool(kind and in_scope and permission in self.permissions and r.query.get("projection") != "full")

    def respond(self, r: Request) -> bool:
        kind, _, key = path_of(r).partition("/b/bucket/")[2].partition("/")
        if not self.allows(r, kind, key):
            return self.refuse(r, 403, "forbidden")
        with self.lock:
            if kind == "storageLayout":
                return answer(r, {"hierarchicalNamespace": {"enabled": True}})
            if kind == "folders":
                return self.on_folder(r, key)
            return self.on_object(r, key) if key or r.command == "POST" else self.list_objects(r)

    def on_folder(self, r: Request, name: str) -> bool:
        if name not in self.folders:
            return self.refuse(r, 404, "notFound")
        if r.command == "DELETE":
            if any(k.startswith(name) for k in [*self.resources, *self.folders - {name}]):
                return self.refuse(r, 409, "conflict")
            self.folders.remove(name)
        return answer(r, {"name": name})

    def list_objects(self, r: Request) -> bool:
        prefix = r.query.get("prefix", "")
        if "softDeleted" in r.query:
            return answer(r, {"items": [one for one in self.replaced if one["name"].startswith(prefix)]})
        keys = [k for k in sorted(self.resources) if k.startswith(prefix) and k >= r.query.get("startOffset", "")]
        level = [k for k in keys if "delimiter" not in r.query or "/" not in k.removeprefix(prefix)]
        folders = [f for f in sorted(self.folders) if "delimiter" in r.query and re.fullmatch(re.escape(prefix) + "[^/]+/", f) and
                   (r.query.get("includeFoldersAsPrefixes") == "true" or any(k.startswith(f) for k in keys))]
        return answer(r, {"kind": "storage#objects", "items": [self.resources[k] for k in level], "prefixes": folders})

    def on_object(self, r: Request, path: str) -> bool:
        *originals, key = re.split("/moveTo/o/|/rewriteTo/b/bucket/o/", r.query.get("name") or path.removesuffix("/compose"))
        now = self.resources.get(key)
        is_missing = r.query.get("generation") not in (None, now["generation"]) if now else r.command != "POST"
        if is_missing or not self.resources.keys() >= set(originals):
            return self.refuse(r, 404, "notFound")
        if r.query.get("ifGenerationMatch") not in (None, now["generation"] if now else "0"):
            return self.refuse(r, 412, "conditionNotMet")
        if r.command == "GET":
            generation = self.resources[key]["generation"]
            return r.file(self.objects[key], x_goog_generation=generation) if "alt" in r.query else answer(r, now)
        if now and self.retains:
            return self.refuse(r, 403, "retentionPolicyNotMet")
        if r.command == "DELETE":
            self.soft_deleted += int(self.resources.pop(key)["size"])
            return r.reply(204)
        return answer(r, self.write(r, key, "".join(originals)))

    def write(self, r: Request, key: str, original: str) -> dict[str, Any]:
        if r.command == "PATCH":
            self.resources[key].setdefault("metadata", {}).update(json.loads(r.body)["metadata"])
            return self.resources[key]
        if "/moveTo/" in r.path:
            return self.add(key, self.objects[original], self.resources.pop(original))
        if original:
            return {"done": True, "resource": self.add(key, self.objects[original], json.loads(r.body))}
        if "uploadType" in r.query:
            pieces = r.body.split(b"--" + r.headers["Content-Type"].partition("boundary=")[2].encode())
            text, data = (piece.partition(b"\r\n\r\n")[2][:-2] for piece in pieces[1:3])
            assert "crc32c" in json.loads(text)
            return self.add(key, data, {**json.loads(text), "kmsKeyName": r.query.get("kmsKeyName")})
        body = json.loads(r.body)
        assert len(body["sourceObjects"]) <= 32
        objects = [body["destination"], *(self.resources[source["name"]] for source in body["sourceObjects"])]
        assert len({one.get("storageClass", "STANDARD") for one in objects}) == 1
        take = self.resources.pop if body.get("deleteSourceObjects") else self.resources.__getitem__
        data = b"".join(self.objects[take(source["name"])["name"]] for source in body["sourceObjects"])
        return self.add(key, data, {**body["destination"], "kmsKeyName": r.query.get("kmsKeyName")})
