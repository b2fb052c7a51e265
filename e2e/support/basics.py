"""Where the programs are, ports, and waiting: what the benchmarks share with the tests, without pytest."""

import os
import pathlib
import random
import subprocess
import sys
import time

ROOT = pathlib.Path(__file__).resolve().parents[2]
sys.path.append(str(ROOT / "bench"))
from ports import free_port  # noqa: E402,F401  tests take it from here

FAKETIME = f"LD_PRELOAD={next(pathlib.Path('/usr/lib').glob('*/faketime/libfaketimeMT.so.1'), 'libfaketime is missing')}"


def build_dir():
    return pathlib.Path(os.environ.get("LARDER_BUILD", ROOT / "build"))


def first_seed() -> int:
    """SEED, or a new seed in the long suites. Otherwise it is fixed, so that an old fault cannot stop an unrelated change."""
    return int(os.environ.get("SEED") or (random.randrange(1 << 30) if os.environ.get("LARDER_NEW_SEEDS") else 1))


def openssl(folder, *words, before=()):
    """Runs openssl in @folder. It does not parse the system's CA bundle, which takes longer than signing a certificate."""
    subprocess.run([*before, "openssl", *words], cwd=folder, check=True, capture_output=True,
                   env=os.environ | {"SSL_CERT_FILE": os.devnull})


def ago(seconds):
    """Words before a command that shall think it earlier."""
    return ["env", FAKETIME, f"FAKETIME=-{seconds}"]


def wait_for(what, condition, timeout=30.0, holds=bool):
    """Polls until holds(condition()); that value is returned, or told when the time is over."""
    started = time.monotonic()
    while True:
        polled = time.monotonic()
        value = condition()
        if holds(value):
            return value
        now = time.monotonic()
        assert now < started + timeout, f"waited {timeout} s for {what}; last seen: {value!r}"
        # Polling takes CPU time from the tests that run beside this one, so long waits and costly conditions poll less often.
        time.sleep(max(0.01, min(max(8 * (now - polled), 0.05), (now - started) / 5, 0.5)))
