"""A TCP relay in front of a real store, which counts HTTP requests and can delay, throttle or deny them."""
import contextlib
import re
import socket
import socketserver
import threading
import time
import urllib.parse
from collections.abc import Callable

REQUEST_LINE = re.compile(rb"(GET|HEAD|PUT|POST|PATCH|DELETE) \S+ HTTP/1\.1\r\n")
SLOW_DOWN = (b"HTTP/1.1 503 Slow Down\r\nConnection: close\r\nContent-Type: application/xml\r\n\r\n"
             b"<Error><Code>SlowDown</Code><Message>Please reduce your request rate.</Message></Error>")
DENIED = (b"HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Type: application/xml\r\n\r\n"
          b"<Error><Code>AccessDenied</Code><Message>Access Denied.</Message></Error>")


class Connection(socketserver.BaseRequestHandler):
    server: "Relay"
    loses_response = False

    def handle(self) -> None:
        with contextlib.suppress(ConnectionRefusedError), socket.create_connection(self.server.target) as store:
            for end in (store, self.request):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            responses = threading.Thread(target=self.copy, args=(store, self.request), daemon=True)
            responses.start()
            self.copy(self.request, store)
            responses.join()

    def copy(self, source: socket.socket, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while data := source.recv(1 << 20):
                if source is self.request and REQUEST_LINE.match(data):
                    request, throttles = data.partition(b" HTTP/")[0].decode(), self.server.throttles
                    self.server.log.append(request)
                    if throttles and throttles(request):
                        self.refuse(SLOW_DOWN)
                        break
                    if request.startswith(self.server.denied) or self.client_address[0] == self.server.denied_host:
                        self.server.denied_count += 1
                        self.refuse(DENIED)
                        break
                    time.sleep(self.server.delay)
                    self.loses_response = self.server.loses is not None and self.server.loses(request)
                if source is not self.request and self.loses_response:
                    break
                if source is not self.request:
                    with self.server.lock:
                        self.server.response_bytes += len(data)
                elif self.server.upload_rate:
                    time.sleep(len(data) / self.server.upload_rate)
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def refuse(self, response: bytes) -> None:
        """Discards the rest of the request, since closing with unread data would reset the connection."""
        self.request.sendall(response)
        self.request.shutdown(socket.SHUT_WR)
        while self.request.recv(1 << 20):
            pass


class Relay(socketserver.ThreadingTCPServer):
    """Forwards to the plain HTTP server at @url. Each request waits @delay seconds."""

    daemon_threads = True
    request_queue_size = 256

    def __init__(self, url: str, delay: float = 0, host: str = "127.0.0.1") -> None:
        super().__init__((host, 0), Connection)
        parts = urllib.parse.urlsplit(url)
        self.target, self.delay = (parts.hostname or "", parts.port or 80), delay
        self.log: list[str] = []
        self.upload_rate = 0.0  # bytes a second on each connection; 0: no limit
        self.response_bytes, self.lock = 0, threading.Lock()
        self.throttles: Callable[[str], bool] | None = None  # which requests, given as "METHOD PATH", get 503 SlowDown
        self.denied: tuple[str, ...] = ()  # requests that start with one of these get 403 AccessDenied
        self.denied_host = ""  # so do all requests from this address
        self.denied_count = 0
        self.loses: Callable[[str], bool] | None = None  # which requests are carried out, but get no response
        self.url = f"http://{host}:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    @property
    def requests(self) -> int:
        return len(self.log)

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
