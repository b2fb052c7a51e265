"""Kills the worker after each request of a snapshot's creation, restore and deletion."""
import contextlib
import itertools
import shutil
import threading

import pytest

from harness import wait_for
from relay import Relay
from snapshots import dataset, describe, listed, policy, s3, snapshot
from writable import blobs, files_of

pytestmark = pytest.mark.slow


class Trial:
    """A small tree in /a of Scratch, and a relay in front of the destination."""

    def __init__(self, origin, instance, relay):
        self.instance, self.relay, self.backups = instance, relay, origin.root / "backups"
        self.backups.mkdir()
        self.root = instance.start(dataset(write={"mode": "Scratch"}, snapshots=[policy(s3(relay.url, "backups"))])).mount
        (self.root / "a/sub").mkdir(parents=True)
        (self.root / "a/sub/small").write_bytes(b"small")
        (self.root / "a/several-parts").write_bytes(bytes(range(256)) * (17 << 12))
        (self.root / "a/link").symlink_to("sub/small")
        self.original = describe(self.root / "a", is_exact=False)

    def run_until(self, count, *words):
        """Runs `larder snapshot WORDS`. The store carries out @count requests, and the worker dies without the last response.
        Returns whether it was killed, which it is not if the command needs fewer."""
        requests, lock, killed = [], threading.Lock(), threading.Event()

        def is_too_late(request):
            with lock:
                requests.append(request)
                if len(requests) > count:
                    killed.set()
                return killed.is_set()

        self.relay.throttles = is_too_late
        self.relay.loses = lambda request: len(requests) >= count and request is requests[count - 1]
        command = threading.Thread(target=snapshot, args=(self.instance, *words), kwargs={"check": None})
        command.start()
        wait_for("that request", lambda: killed.is_set() or not command.is_alive())
        if killed.is_set():
            self.instance.kill_worker()
        command.join()
        self.relay.loses = self.relay.throttles = None
        wait_for("the Dataset", lambda: snapshot(self.instance, "list", "data", check=None).returncode == 0)
        return killed.is_set()

    def check_restore(self):
        snapshot(self.instance, "restore", "data", "first", "data:/b")
        assert describe(self.root / "b", is_exact=False) == self.original
        shutil.rmtree(self.root / "b")

    def check_deletion(self):
        if listed(self.instance):
            snapshot(self.instance, "delete", "data", "first")
        assert not listed(self.instance) and not files_of(self.backups)


@pytest.fixture
def trial(origin, instance):
    with contextlib.ExitStack() as stack:
        one = Trial(origin, instance, stack.enter_context(Relay(origin.endpoint)))
        yield one
        shutil.rmtree(one.root / "a")
        wait_for("the staged data to be freed", lambda: not blobs(instance), 180)
        assert b"<Upload>" not in origin.request("GET", "/backups?uploads")


@pytest.mark.parametrize("then", ["repeat", "delete"])
def test_a_creation(trial, then):
    for count in itertools.count(1):
        is_killed = trial.run_until(count, "create", "data:/a", "first")
        if then == "repeat" and not listed(trial.instance).get("first"):
            snapshot(trial.instance, "create", "data:/a", "first")
        if listed(trial.instance).get("first"):
            trial.check_restore()
        trial.check_deletion()
        if not is_killed:
            break
    assert count > 10


def test_a_restore(trial):
    snapshot(trial.instance, "create", "data:/a", "first")
    for count in itertools.count(1):
        is_killed = trial.run_until(count, "restore", "data", "first", "data:/b")
        assert describe(trial.root / "b", is_exact=False).items() <= trial.original.items()
        trial.check_restore()
        if not is_killed:
            break
    assert count > 5
    trial.check_deletion()


def test_a_deletion(trial):
    for count in itertools.count(1):
        snapshot(trial.instance, "create", "data:/a", "first")
        is_killed = trial.run_until(count, "delete", "data", "first")
        if listed(trial.instance).get("first"):
            trial.check_restore()
        trial.check_deletion()
        if not is_killed:
            break
    assert count > 8
