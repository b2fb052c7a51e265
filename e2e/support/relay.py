"""A TCP relay in front of a real store, which counts HTTP requests and can delay them."""
import contextlib
import re
import socket
import socketserver
import threading
import time
import urllib.parse

REQUEST_LINE = re.compile(rb"(GET|HEAD|PUT|POST|DELETE) \S+ HTTP/1\.1\r\n")


class Connection(socketserver.BaseRequestHandler):
    server: "Relay"

    def handle(self) -> None:
        with socket.create_connection(self.server.target) as store:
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
                    self.server.log.append(data.partition(b" HTTP/")[0].decode())
                    time.sleep(self.server.delay)
                target.sendall(data)
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)


class Relay(socketserver.ThreadingTCPServer):
    """Forwards to the plain HTTP server at @url. Each request waits @delay seconds."""

    daemon_threads = True
    request_queue_size = 256

    def __init__(self, url: str, delay: float = 0) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        parts = urllib.parse.urlsplit(url)
        self.target, self.delay = (parts.hostname or "", parts.port or 80), delay
        self.log: list[str] = []
        self.url = f"http://127.0.0.1:{self.server_address[1]}"
        threading.Thread(target=self.serve_forever, args=(0.02,), daemon=True).start()

    @property
    def requests(self) -> int:
        return len(self.log)

    def __exit__(self, *_: object) -> None:
        self.shutdown()
        self.server_close()
