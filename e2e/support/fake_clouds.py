"""Stand-ins for GCS, Azure, WebHDFS, the Hugging Face Hub and the token services, after their API documentation.

Each store is a hook for FakeStore with the bucket, container, directory or repository "bucket".
"""

import base64
import functools
import hashlib
import json
import time
import urllib.parse
import zlib
from typing import Any
from xml.sax.saxutils import escape

from cryptography.exceptions import InvalidSignature
from cryptography.hazmat.primitives import hashes, serialization
from cryptography.hazmat.primitives.asymmetric import padding, rsa

from fake_store import FakeStore, Request, digest, etag

PAGE = 5


def answer(r: Request, body: object, status: int = 200, **headers: object) -> bool:
    return r.reply(status, json.dumps(body), **headers)


def path_of(r: Request) -> str:
    return urllib.parse.unquote(r.path.partition("?")[0])


def page(r: Request, prefix: str, token: str) -> tuple[list[str], str]:
    """Keys and the next token. The first page is empty, as all three services allow."""
    if token not in r.query:
        return [], "+/= &"
    after = r.query[token].removeprefix("+/= &")
    found = {k for k in r.server.objects if k.startswith(prefix)}
    if "delimiter" in r.query:
        found = {prefix + "".join(k.removeprefix(prefix).partition("/")[:2]) for k in found}
    keys = sorted(k for k in found if k > after)
    return keys[:PAGE], "+/= &" + keys[PAGE - 1] if len(keys) > PAGE else ""


def is_prefix(r: Request, key: str) -> bool:
    return "delimiter" in r.query and key.endswith("/") and key != r.query.get("prefix")


def gcs_resource(key: str, data: bytes) -> dict[str, str]:
    return {"name": key, "size": str(len(data)), "generation": str(zlib.crc32(data) + 1),
            "md5Hash": base64.b64encode(digest("md5", data)).decode(), "updated": "2024-01-02T03:04:05.678Z"}


def gcs(r: Request) -> bool:
    objects = r.server.objects
    if path_of(r) == "/storage/v1/b/bucket/o":
        keys, token = page(r, r.query.get("prefix", ""), "pageToken")
        items = [gcs_resource(k, objects[k]) for k in keys if not is_prefix(r, k)]
        body = {"kind": "storage#objects", "items": items, "prefixes": [k for k in keys if is_prefix(r, k)], "nextPageToken": token}
        return answer(r, {k: v for k, v in body.items() if v})
    if (key := path_of(r).removeprefix("/storage/v1/b/bucket/o/")) in objects:
        return answer(r, gcs_resource(key, objects[key]))
    data = objects.get(path_of(r).removeprefix("/download/storage/v1/b/bucket/o/"))
    if data is None or r.query["generation"] != str(zlib.crc32(data) + 1):
        return answer(r, {"error": {"message": "Not Found", "errors": [{"reason": "notFound"}]}}, 404)
    return r.file(data, x_goog_generation=r.query["generation"])


def azure(r: Request) -> bool:
    objects = r.server.objects
    if not path_of(r).startswith("/bucket"):
        return r.error(404, "ContainerNotFound")
    if r.query.get("comp") != "list":
        if r.key not in objects:
            return r.error(404, "BlobNotFound")
        matches = r.command == "HEAD" or r.headers["If-Match"] == etag(objects[r.key])
        return r.file(objects[r.key]) if matches else r.error(412, "ConditionNotMet")
    keys, token = page(r, r.query.get("prefix", ""), "marker")
    blobs = "".join(
        f"<BlobPrefix><Name>{escape(k)}</Name></BlobPrefix>" if is_prefix(r, k) else
        "<Blob>" + (f"<Name>{escape(k)}" if k.isascii() else f'<Name Encoded="true">{urllib.parse.quote(k)}') +
        f"</Name><Properties><Etag>{etag(objects[k])[1:-1]}</Etag><Content-Length>{len(objects[k])}</Content-Length>"
        "</Properties><Metadata><Name>not the name</Name></Metadata></Blob>" for k in keys)
    return r.reply(200, f"\ufeff<EnumerationResults><Blobs>{blobs}</Blobs><NextMarker>{escape(token)}</NextMarker></EnumerationResults>")


def remote_exception(r: Request, name: str, status: int = 403) -> bool:
    return answer(r, {"RemoteException": {"exception": name, "message": ""}}, status)


def hdfs(r: Request) -> bool:
    """Without paths by inode, like a router."""
    objects = r.server.objects

    def status(key: str) -> dict[str, object]:
        data = objects.get(key, b"")
        return {"pathSuffix": key.rpartition("/")[2], "type": "FILE" if key in objects else "DIRECTORY", "length": len(data),
                "fileId": zlib.crc32(data), "modificationTime": 1700000000000}

    if r.query.get("op") == "LISTSTATUS_BATCH" and "/bucket/" in r.path:
        names = {k.removeprefix(r.key).partition("/")[0] for k in objects if k.startswith(r.key)}
        left = [status(r.key + name) for name in sorted(names) if name > r.query.get("startAfter", "")]
        return answer(r, {"DirectoryListing": {"partialListing": {"FileStatuses": {"FileStatus": left[:PAGE]}},
                                               "remainingEntries": len(left[PAGE:])}})
    if r.key not in objects:
        return remote_exception(r, "FileNotFoundException", 404)
    if r.query["op"] == "GETFILESTATUS":
        return answer(r, {"FileStatus": status(r.key)})
    if r.query["op"] == "GETXATTRS":
        return answer(r, {"XAttrs": []})
    if "namenoderpcaddress" not in r.query:
        return r.reply(307, location=f"{r.server.url}{r.path}&namenoderpcaddress=nn")
    return r.reply(200, objects[r.key][int(r.query["offset"]):][:int(r.query["length"])])


def hub(r: Request, cdn: str = "") -> bool:
    """Files over 1,000 bytes are in LFS, and come from @cdn."""
    objects, path = r.server.objects, path_of(r)
    ids = {k: digest("sha256" if len(data) > 1000 else "sha1", data).hex() for k, data in objects.items()}
    commit = hashlib.sha1(repr(ids).encode()).hexdigest()
    if path == "/api/models/org/bucket/revision/main":
        return answer(r, {"sha": commit, "createdAt": "2022-03-02T23:29:05.000Z"})
    if path.startswith(tree := f"/api/models/org/bucket/tree/{commit}"):
        keys, token = page(r, (path.removeprefix(tree) + "/")[1:], "cursor")
        items = [{"type": "file", "path": k, "size": len(objects[k]),
                  **({"oid": "1" * 40, "lfs": {"oid": ids[k]}} if len(ids[k]) == 64 else {"oid": ids[k]})} for k in keys]
        link = f'<{r.server.url}{tree}?recursive=true&cursor={urllib.parse.quote(token)}>; rel="next"'
        return answer(r, items, link=link if token else None)
    if path.startswith("/blobs/"):
        return next((r.file(objects[k]) for k in ids if path.endswith(ids[k])), False) or r.reply(403)
    if not path.startswith("/org/bucket/resolve/main/"):
        return r.reply(401, x_error_code="RepoNotFound")
    if not (oid := ids.get(path.split("/", 5)[5])):
        return r.reply(404, x_error_code="EntryNotFound")
    status, host = (302, cdn) if len(oid) == 64 else (307, "")
    return r.reply(status, location=f"{host}/blobs/{oid}?Signature={len(r.server.log)}", x_linked_etag=f'"{oid}"', x_repo_commit=commit)


HOOKS = {"gcs": gcs, "azure": azure, "hdfs": hdfs, "huggingFace": hub}


def source(kind: str, url: str, prefix: str = "") -> dict[str, Any]:
    """An item of spec.sources, without credentials."""
    return {kind: {"s3": {"bucket": "bucket", "prefix": prefix, "endpoint": url},
                   "http": {"url": f"{url}/{prefix}/"},
                   "file": {"path": f"{url}/{prefix}"},
                   "gcs": {"bucket": "bucket", "prefix": prefix, "endpoint": url},
                   "azure": {"account": "account", "container": "bucket", "prefix": prefix, "endpoint": url},
                   "hdfs": {"nameNodes": [url], "path": f"/bucket/{prefix}", "user": "reader"},
                   "huggingFace": {"repo": "org/bucket", "prefix": prefix, "endpoint": url}}[kind]}


def document(*sources: dict[str, Any], **spec: object) -> str:
    """The Dataset "data". A source's "secret" becomes a Secret; without one it is anonymous, unless it says otherwise."""
    items, listed = [], []
    for i, given in enumerate(sources):
        one = dict(given)
        if secret := one.pop("secret", None):
            data = {k: base64.b64encode(v if isinstance(v, bytes) else v.encode()).decode() for k, v in secret.items()}
            items.append({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": f"s{i}"}, "data": data})
        listed.append({**({"secretRef": {"name": f"s{i}"}} if secret else {"anonymous": True}), **one})
    items.append({"apiVersion": "larder.dev/v1alpha1", "kind": "Dataset", "metadata": {"name": "data"},
                  "spec": {"sources": listed, **spec}})
    return "\n---\n".join(map(json.dumps, items))


class TokenService(FakeStore):
    """Google's and Microsoft's token and metadata services. Federation accepts the token "jwt for AUDIENCE"."""

    PROVIDER = "//iam.googleapis.com/projects/1/locations/global/workloadIdentityPools/p/providers/k8s"

    def __init__(self) -> None:
        super().__init__({}, self.respond)
        self.life = 3600
        self.scopes: set[str] = set()
        self.scope_of: dict[str, str] = {}  # of the tokens for service account keys
        self.expiry: dict[str, float] = {}
        self.env = {"LARDER_GOOGLE_AUTH_ENDPOINT": self.url, "GCE_METADATA_HOST": self.url.removeprefix("http://"),
                    "AZURE_AUTHORITY_HOST": self.url, "AZURE_POD_IDENTITY_AUTHORITY_HOST": self.url}

    @functools.cached_property
    def key(self) -> rsa.RSAPrivateKey:
        return rsa.generate_private_key(65537, 2048)

    def key_json(self) -> str:
        pem = self.key.private_bytes(serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        return json.dumps({"type": "service_account", "client_email": "reader@example.org", "private_key": pem.decode(),
                           "token_uri": f"{self.url}/must-be-ignored"}, indent=2)

    def accepts(self, r: Request) -> bool:
        return self.expiry.get(r.headers.get("Authorization", "").removeprefix("Bearer "), 0) > time.time()

    def is_jwt_for(self, token: str, audience: str) -> bool:
        return token == f"jwt for {audience}"

    def is_signed(self, jwt: str) -> bool:
        header, body, signature = (base64.urlsafe_b64decode(part + "==") for part in jwt.split("."))
        try:
            self.key.public_key().verify(signature, jwt.rpartition(".")[0].encode(), padding.PKCS1v15(), hashes.SHA256())
        except InvalidSignature:
            return False
        claims = json.loads(body)
        self.scopes.add(claims["scope"])
        return (json.loads(header)["alg"] == "RS256" and claims["aud"] == "https://oauth2.googleapis.com/token" and
                claims["iss"] == "reader@example.org" and claims["iat"] <= time.time() < claims["exp"] <= claims["iat"] + 3600)

    def grants(self, r: Request, form: dict[str, str]) -> bool:
        match path_of(r), form.get("grant_type"):
            case "/token", "urn:ietf:params:oauth:grant-type:jwt-bearer":
                return self.is_signed(form["assertion"])
            case "/token", "refresh_token":
                return form["refresh_token"] == "1//refresh"
            case "/v1/token", "urn:ietf:params:oauth:grant-type:token-exchange":
                return form["audience"] == self.PROVIDER and self.is_jwt_for(form["subject_token"], f"https:{self.PROVIDER}")
            case "/v1/projects/-/serviceAccounts/reader@example.org:generateAccessToken", _:
                return self.accepts(r) and r.headers["Content-Type"] == "application/json"
            case "/computeMetadata/v1/instance/service-accounts/default/token", _:
                return r.headers["Metadata-Flavor"] == "Google"
            case "/tenant/oauth2/v2.0/token", "client_credentials":
                return (form["client_id"], form["scope"]) == ("client", "https://storage.azure.com/.default") and (
                    form.get("client_secret") == "s&cret+" or self.is_jwt_for(form["client_assertion"], "api://AzureADTokenExchange"))
            case "/metadata/identity/oauth2/token", _:
                return r.headers["Metadata"] == "true" and r.query["resource"] == "https://storage.azure.com/"
        return False

    def respond(self, r: Request) -> bool:
        if not self.grants(r, dict(urllib.parse.parse_qsl(r.body.decode()))):
            return answer(r, {"error": "invalid_grant", "error_description": "Rejected."}, 400)
        now = time.time()
        claims = {"aud": "https://storage.azure.com", "iss": "https://sts.windows.net/tenant/", "iat": now - 60, "nbf": now - 60,
                  "exp": now + self.life}  # what Azurite checks
        token = ".".join(base64.urlsafe_b64encode(json.dumps(part).encode()).decode().rstrip("=")
                         for part in ({"alg": "HS256", "typ": "JWT"}, claims, ""))
        self.expiry[token] = now + self.life + 1
        if assertion := dict(urllib.parse.parse_qsl(r.body.decode())).get("assertion"):
            self.scope_of[token] = json.loads(base64.urlsafe_b64decode(assertion.split(".")[1] + "=="))["scope"]
        if r.path.endswith("generateAccessToken"):
            return answer(r, {"accessToken": token})
        return answer(r, {"access_token": token, "expires_in": str(self.life) if "/metadata/" in r.path else self.life})
