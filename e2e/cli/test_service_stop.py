"""What `larder up` tells a service manager, by the protocol of sd_notify(3)."""

import contextlib
import signal
import socket

import pytest

from harness import wait_for
from writable import writable


@pytest.mark.parametrize("busy", [False, True])
def test_a_stop_asks_for_more_time_while_it_uploads(instance, origin, monkeypatch, busy):
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as manager, contextlib.ExitStack() as files:
        manager.bind(f"\0{instance.name}")
        manager.settimeout(60)
        monkeypatch.setenv("NOTIFY_SOCKET", f"@{instance.name}")
        instance.start(writable(origin))
        assert manager.recv(100) == b"READY=1"
        origin.fault(match="PUT bucket/a", status=503, code="SlowDown")
        (instance.mount / "a").write_text("a")
        if busy:
            files.enter_context(open(instance.mount / "open", "wb", buffering=0)).write(b"b")
        instance.up_process.send_signal(signal.SIGTERM)
        assert manager.recv(100) == b"EXTEND_TIMEOUT_USEC=90000000"
        origin.heal()
        if busy:  # an open file must not extend the stop for ever
            wait_for("the end of the flush", lambda: "waiting until the mount is idle" in instance.output())
    assert instance.up_process.wait(60) == 0
    assert (origin.root / "bucket/a").read_text() == "a"
