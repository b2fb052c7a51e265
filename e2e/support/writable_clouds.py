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

import fake_clouds
from cloud_servers import azure_signature
from fake_clouds import answer, path_of
from fake_store import FakeStore, Request, etag


@dataclasses.dataclass
class Blob:
    data: bytes = b""
    headers: dict[str, str] = dataclasses.field(default_factory=dict)
    acl: str = "user::rw-,group::r--,other::---"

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
                self.objects = {k + "/" * b.is_directory: b.data for k, b in self.blobs.items()}
                return fake_clouds.azure(r)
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

    def on_path(self, r: Request, key: str) -> bool:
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
            blob.headers = {**{k: v for k, v in blob.headers.items() if "-meta-" not in k},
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
    """A bucket with a hierarchical namespace that keeps resources, but no data. Soft delete bills what is deleted or replaced."""

    def __init__(self) -> None:
        super().__init__({}, self.respond)
        self.resources: dict[str, dict[str, Any]] = {}
        self.folders: set[str] = set()
        self.generations = itertools.count(100)
        self.soft_deleted = 0
        self.retains = False
        self.lock = threading.Lock()

    @staticmethod
    def refuse(r: Request, status: int, reason: str) -> bool:
        return answer(r, {"error": {"message": reason, "errors": [{"reason": reason}]}}, status)

    def add(self, key: str, size: int, resource: dict[str, Any]) -> dict[str, Any]:
        self.soft_deleted += int(self.resources.get(key, {"size": 0})["size"])
        self.folders.update(key[:i + 1] for i, c in enumerate(key) if c == "/")
        self.resources[key] = {**resource, "name": key, "size": str(size), "generation": str(next(self.generations))}
        return self.resources[key]

    def respond(self, r: Request) -> bool:
        kind, _, key = path_of(r).partition("/b/bucket/")[2].partition("/")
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
        keys = [k for k in sorted(self.resources) if k.startswith(prefix)]
        level = [k for k in keys if "delimiter" not in r.query or "/" not in k.removeprefix(prefix)]
        folders = [f for f in sorted(self.folders) if "delimiter" in r.query and re.fullmatch(re.escape(prefix) + "[^/]+/", f) and
                   (r.query.get("includeFoldersAsPrefixes") == "true" or any(k.startswith(f) for k in keys))]
        return answer(r, {"kind": "storage#objects", "items": [self.resources[k] for k in level], "prefixes": folders})

    def on_object(self, r: Request, path: str) -> bool:
        key = r.query.get("name") or path.removesuffix("/compose")
        now = self.resources.get(key)
        if not now and r.command != "POST":
            return self.refuse(r, 404, "notFound")
        if r.query.get("ifGenerationMatch") not in (None, now["generation"] if now else "0"):
            return self.refuse(r, 412, "conditionNotMet")
        if r.command == "GET":
            return answer(r, now)
        if now and self.retains:
            return self.refuse(r, 403, "retentionPolicyNotMet")
        if r.command == "DELETE":
            self.soft_deleted += int(self.resources.pop(key)["size"])
            return r.reply(204)
        return answer(r, self.create(r, key))

    def create(self, r: Request, key: str) -> dict[str, Any]:
        if "uploadType" in r.query:
            pieces = r.body.split(b"--" + r.headers["Content-Type"].partition("boundary=")[2].encode())
            text, data = (piece.partition(b"\r\n\r\n")[2][:-2] for piece in pieces[1:3])
            assert "crc32c" in json.loads(text)
            return self.add(key, len(data), {**json.loads(text), "kmsKeyName": r.query.get("kmsKeyName")})
        body = json.loads(r.body)
        assert len(body["sourceObjects"]) <= 32
        take = self.resources.pop if body.get("deleteSourceObjects") else self.resources.__getitem__
        size = sum(int(take(source["name"])["size"]) for source in body["sourceObjects"])
        return self.add(key, size, {**body["destination"], "kmsKeyName": r.query.get("kmsKeyName")})
