"""Ports of the loopback for servers that cannot choose their own."""

import contextlib
import random
import socket

# Below those that Linux gives to connections, any of which could take one before its server listens; each is given out once.
PORTS = iter(random.sample(range(10000, 30000), 20000))


def free_port():
    for port in PORTS:
        with socket.socket() as s, contextlib.suppress(OSError):
            s.bind(("127.0.0.1", port))
            return port
    raise RuntimeError("no port is left")
