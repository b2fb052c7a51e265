"""A scriptable S3 and web server on loopback, for behaviour of services that cannot run here."""

import functools
import hashlib
import http.server
import json
import ssl
import sys
import threading
import urllib.parse
from collections.abc import Callable
from typing import Any


@functools.lru_cache(maxsize=1024)
def digest(algorithm: str, data: bytes) -> bytes:
    """Cached, because each ranged request needs the digest of its whole object."""
    return hashlib.new(algorithm, data).digest()


def etag(data: bytes) -> str:
    return f'"{digest("md5", bytes(data)).hex()}"'


class Request(http.server.BaseHTTPRequestHandler):
    """Methods that respond return True, so that a hook can be `condition and request.reply(...)`."""

    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True
    server: "FakeStore"

    def log_message(self, *_: Any) -> None:
        pass

    def version_string(self) -> str:
        return self.server.server_header

    def do_GET(self) -> None:
        path, _, query = self.path.partition("?")
        self.key = urllib.parse.unquote(path.partition("/bucket/")[2])
        self.query = dict(urllib.parse.parse_qsl(query, keep_blank_values=True))
        self.body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.cuts: Callable[[], object] = lambda: False  # whether to hang up in the middle of a long body
        self.server.log.append((self.path, self.headers))
        if self.server.hook(self):
            return
        if self.command in ("PUT", "DELETE"):
            self.error(501, "NotImplemented")
        elif "list-type" in self.query:
            self.listing()
        elif self.key in self.server.objects:
            self.file(self.server.objects[self.key])
        else:
            self.error(404, "NoSuchKey")

    def do_POST(self) -> None:
        self.do_GET()

    def do_PUT(self) -> None:
        self.do_GET()

    def do_DELETE(self) -> None:
        self.do_GET()

    def do_PATCH(self) -> None:
        self.do_GET()

    def do_HEAD(self) -> None:
        self.do_GET()

    def reply(self, status: int, body: str | bytes = b"", **headers: object) -> bool:
        data = body.encode() if isinstance(body, str) else body
        self.send_response(status)
        for name, value in {"content_length": len(data), **headers}.items():
            if value is not None:
                self.send_header(name if "-" in name else name.replace("_", "-"), str(value))
        self.end_headers()
        if self.command != "HEAD":
            if len(data) > 300 and self.cuts():
                data, self.close_connection = data[:len(data) // 2], True
            self.wfile.write(data)
        return True

    def error(self, status: int, code: str) -> bool:
        return self.reply(status, f"<Error><Code>{code}</Code></Error>")

    def index(self, *links: str) -> bool:
        return self.reply(200, "<html>" + "".join(f'<a href="{link}">x</a>' for link in links), content_type="text/html")

    def file(self, data: bytes, **headers: object) -> bool:
        if "Range" not in self.headers:
            return self.reply(200, data, etag=etag(data), **headers)
        if not data:
            return self.error(416, "InvalidRange")
        first, last = (int(n or len(data) - 1) for n in self.headers["Range"].removeprefix("bytes=").split("-"))
        return self.reply(206, data[first:last + 1], etag=etag(data), content_range=f"bytes {first}-{last}/{len(data)}",
                          **headers)

    def listing(self, root: str = "ListBucketResult", entry: str = "Contents", size: int = 1000,
                extra: Callable[[str], str] = lambda _: "") -> bool:
        objects = self.server.objects
        keys = sorted(k for k in objects if k > self.query.get("continuation-token", self.query.get("key-marker", "")))
        keys = [k for k in keys if k.startswith(self.query.get("prefix", ""))]
        rows = "".join(f"<{entry}><Key>{k}</Key><Size>{len(objects[k])}</Size><ETag>{etag(objects[k])}</ETag>"
                       f"{extra(k)}</{entry}>" for k in keys[:size])
        marker = "NextContinuationToken" if entry == "Contents" else "NextKeyMarker"
        more = f"<{marker}>{keys[size - 1]}</{marker}>" if len(keys) > size else ""
        return self.reply(200, f"<{root}><IsTruncated>{json.dumps(bool(more))}</IsTruncated>{more}{rows}</{root}>")


class FakeStore(http.server.ThreadingHTTPServer):
    """Serves @objects as the bucket "bucket". @hook sees each request first and returns true if it responded."""

    request_queue_size = 256
    server_header = "stand-in"

    def __init__(self, objects: dict[str, bytes], hook: Callable[[Request], object] = lambda _: False,
                 address: tuple[str, int] = ("127.0.0.1", 0), tls: ssl.SSLContext | None = None) -> None:
        super().__init__(address, Request)
        self.objects, self.hook = objects, hook
        self.log: list[tuple[str, Any]] = []
        self.url = f"{'https' if tls else 'http'}://{address[0]}:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=self.serve_forever, args=(0.1,), daemon=True).start()

    def handle_error(self, request: Any, client_address: Any) -> None:
        if not isinstance(sys.exc_info()[1], OSError):  # clients may hang up
            super().handle_error(request, client_address)

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
        digest.cache_clear()
