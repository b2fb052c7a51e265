"""A stand-in for the Hugging Face Hub with many repositories, and the Python environment of the Hub's real clients."""

import hashlib
import json
import pathlib
import re
import shutil
import subprocess
import time
import unittest
import urllib.parse
from typing import Any

from fake_store import FakeStore, Request
from installed import CACHE

MODEL = "sentence-transformers/all-MiniLM-L6-v2"
LFS_BYTES = 1000  # larger files are in LFS
PAGE = 500


def client_environment() -> pathlib.Path:
    prefix = CACHE / "hub"
    if not (prefix / "bin/python").exists():
        if not shutil.which("micromamba"):
            raise unittest.SkipTest("transformers is installed with micromamba")
        subprocess.run(["micromamba", "create", "-qy", "-p", prefix, "--override-channels", "-c", "conda-forge",
                        "pytorch-cpu=2.14.1", "transformers", "sentence-transformers", "datasets"], check=True)
    return prefix


class FakeHub(FakeStore):
    """Repositories are named as in their URLs: org/name or datasets/org/name."""

    def __init__(self, host: str = "127.0.0.1", token: str = "") -> None:
        super().__init__({}, self.respond, (host, 0))
        self.token, self.is_down = token, False
        self.refs: dict[str, dict[str, str]] = {}  # by repository and revision
        self.commits: dict[str, dict[str, str]] = {}  # the hash of each path
        self.failures: dict[str, int] = {}  # by repository: a status to send without an error code
        self.full_names: dict[str, str] = {}  # by short name
        self.calls: list[str] = []  # revision, tree or resolve
        self.resolve_seconds = 0.0
        self.sent: list[int] = []  # the sizes of the responses with file contents

    def commit(self, repo: str, files: dict[str, bytes], ref: str = "main") -> str:
        hashes = {path: hashlib.new("sha256" if len(data) > LFS_BYTES else "sha1", data).hexdigest()
                  for path, data in files.items()}
        commit = hashlib.sha1(repr((repo, hashes)).encode()).hexdigest()
        self.objects.update({hashes[path]: data for path, data in files.items()})
        self.commits[commit] = hashes
        self.refs.setdefault(repo, {}).update({ref: commit, commit: commit})
        return commit

    def source(self, *patterns: str) -> dict[str, Any]:
        return {"huggingFace": {"repos": list(patterns), "endpoint": self.url},
                **({"secret": {"HF_TOKEN": self.token}} if self.token else {"anonymous": True})}

    def entry(self, path: str, oid: str) -> dict[str, Any]:
        size = len(self.objects[oid])
        lfs = {"lfs": {"oid": oid, "size": size, "pointerSize": 130}, "xetHash": oid[::-1]} if size > LFS_BYTES else {}
        return {"type": "file", "path": path, "size": size, "oid": oid[:40], **lfs}

    def send_blob(self, r: Request, data: bytes) -> bool:
        first, last = (int(n or len(data)) for n in r.headers.get("Range", "bytes=0-").removeprefix("bytes=").split("-"))
        if r.command == "GET":
            self.sent.append(min(last + 1, len(data)) - first)
        return r.file(data)

    def respond(self, r: Request) -> bool:
        path = r.path.partition("?")[0]
        if self.is_down:
            return r.reply(503)
        if path.startswith("/blobs/"):
            return self.send_blob(r, self.objects[path.removeprefix("/blobs/")])
        found = re.fullmatch(r"/(?:api/(?:models/)?)?(.+?)/(revision|tree|resolve)/([^/]+)/?(.*)", path)
        repo, call, revision, name = map(urllib.parse.unquote, found.groups() if found else [""] * 4)
        self.calls.append(call)
        time.sleep(self.resolve_seconds * (call == "resolve"))
        if repo in self.full_names:
            return r.reply(307, location=r.path.replace(f"/{repo}/", f"/{self.full_names[repo]}/", 1))
        if self.failures.get(repo) == 429:
            return r.reply(429, ratelimit='"api";r=0;t=200')
        if repo in self.failures:
            return r.reply(self.failures[repo])
        if repo not in self.refs or (self.token and r.headers["Authorization"] != f"Bearer {self.token}"):
            return r.reply(401, x_error_code="RepoNotFound")
        if not (commit := self.refs[repo].get(revision)):
            return r.reply(404, x_error_code="RevisionNotFound")
        files = self.commits[commit]
        if call == "revision":
            return r.reply(200, json.dumps({"id": repo.removeprefix("datasets/"), "sha": commit, "xetEnabled": True,
                                            "lastModified": "2024-03-02T23:29:05.000Z",
                                            "siblings": [{"rfilename": one} for one in files]}))
        if call == "tree":
            end = int(r.query.get("cursor", 0)) + PAGE
            link = f'<{self.url}{path}?recursive=true&cursor={end}>; rel="next"' if end < len(files) else None
            return r.reply(200, json.dumps([self.entry(*one) for one in list(files.items())[end - PAGE:end]]), link=link)
        if name not in files:
            return r.reply(404, x_error_code="EntryNotFound", x_repo_commit=commit)
        return r.reply(302, location=f"{self.url}/blobs/{files[name]}", x_linked_etag=f'"{files[name]}"', x_repo_commit=commit,
                       x_linked_size=len(self.objects[files[name]]))
