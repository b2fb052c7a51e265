"""A TCP relay on loopback that puts a server some milliseconds away, for kernels without netem."""

import contextlib
import fcntl
import os
import socket
import socketserver
import threading
import time
from collections.abc import Iterator

PIPE_BYTES = 1 << 20


class Relay(socketserver.ThreadingTCPServer):
    """Whatever a client sends, a TLS handshake included, arrives @delay_s later. Responses are spliced through."""

    daemon_threads, request_queue_size = True, 256

    def __init__(self, delay_s: float) -> None:
        super().__init__(("127.0.0.1", 0), Connection)
        self.delay_s, self.port = delay_s, self.server_address[1]
        self.target_port = 0
        self.replace: tuple[bytes, bytes] | None = None  # in responses, for a server that redirects to another one


class Connection(socketserver.BaseRequestHandler):
    server: Relay

    def handle(self) -> None:
        with socket.create_connection(("127.0.0.1", self.server.target_port)) as target:
            for end in self.request, target:
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests = threading.Thread(target=self.forward_requests, args=(target,))
            requests.start()
            with contextlib.suppress(OSError):
                self.forward_responses(target)
            with contextlib.suppress(OSError):
                self.request.shutdown(socket.SHUT_RDWR)
            requests.join()

    def forward_requests(self, target: socket.socket) -> None:
        with contextlib.suppress(OSError):
            while self.request.recv(1, socket.MSG_PEEK):
                time.sleep(self.server.delay_s)
                target.sendall(self.request.recv(PIPE_BYTES))
        with contextlib.suppress(OSError):
            target.shutdown(socket.SHUT_RDWR)

    def forward_responses(self, target: socket.socket) -> None:
        if self.server.replace:
            while data := target.recv(PIPE_BYTES):
                self.request.sendall(data.replace(*self.server.replace))
            return
        out, into = os.pipe()
        try:
            fcntl.fcntl(into, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
            while count := os.splice(target.fileno(), into, PIPE_BYTES):
                while count:
                    count -= os.splice(out, self.request.fileno(), count)
        finally:
            os.close(out)
            os.close(into)


@contextlib.contextmanager
def relay(delay_s: float) -> Iterator[Relay]:
    with Relay(delay_s) as server:
        thread = threading.Thread(target=server.serve_forever)
        thread.start()
        try:
            yield server
        finally:
            server.shutdown()
            thread.join()
