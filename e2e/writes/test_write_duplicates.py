"""Closing a duplicate of a descriptor is not closing the file, and the programs that rely on a close behave as before."""
import os
import subprocess
import sys

import pytest

from harness import wait_for
from writable import kept_objects, writable

GOOD = b"the last good checkpoint"
KILL = "os.kill(os.getpid(), 9)"
ARRAYS = "import numpy, os\nf = open('model', 'wb')\nfor n in range(20): numpy.full(100, n, 'u1').tofile(f)\n"
CONTENT = b"".join(bytes([n]) * 100 for n in range(20))


def python(root, program):
    return subprocess.run([sys.executable, "-c", program], cwd=root, check=False).returncode


@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack"])
def test_a_killed_writer_of_arrays_leaves_the_stored_object(instance, origin, mode):
    origin.put("model", GOOD)
    root = instance.start(writable(origin, mode, atomic_files="model")).mount
    assert python(root, ARRAYS + KILL) == -9
    (fragment,) = wait_for("the fragment", lambda: kept_objects(origin.root / "bucket", "model"))
    instance.cli("flush", "data", check=1)
    assert (root / "model").read_bytes() == (origin.root / "bucket/model").read_bytes() == GOOD
    assert fragment.read_bytes() == CONTENT


@pytest.mark.parametrize(("is_stored", "uploads"), [(True, 1), (False, 2)], ids=["rewrite", "new"])
def test_a_writer_of_arrays_does_not_upload_after_each(instance, origin, is_stored, uploads):
    origin.put("model" if is_stored else "other", GOOD)
    root = instance.start(writable(origin, "WriteThrough")).mount
    (root / "first").write_bytes(b"")
    instance.await_store_probe()
    origin.reset()
    assert python(root, ARRAYS + "f.close()") == 0
    assert (origin.root / "bucket/model").read_bytes() == CONTENT
    assert origin.stats()["uploaded"] == len(CONTENT) + 100 * (uploads - 1)


def test_the_last_close_reports_a_refused_upload(instance, origin):
    origin.put("model", GOOD)
    root = instance.start(writable(origin, "WriteThrough")).mount
    origin.fault(match="PUT bucket/model", status=403, code="AccessDenied")
    assert python(root, ARRAYS + "try: f.close()\nexcept OSError: os._exit(7)") == 7
    assert (origin.root / "bucket/model").read_bytes() == GOOD


def test_other_closes_still_upload(instance, origin):
    """Each program looks at the bucket while it still has a descriptor of the file."""
    root, stored = instance.start(writable(origin, "WriteThrough")).mount, origin.root / "bucket/f"
    check = f"\nassert open('{stored}', 'rb').read() == b'new\\n'"
    for program in [
        "f = open('f', 'wb', 0); os.dup2(f.fileno(), 1); os.write(1, b'new\\n'); f.close()",
        "import mmap; f = open('f', 'w+b', 0); f.write(b'new\\n'); m = mmap.mmap(f.fileno(), 0); f.close()",
        "f = open('f', 'wb', 0); os.dup2(f.fileno(), 1); f.close(); os.write(1, b'new\\n'); os.close(os.dup(1))",
        "f = open('f', 'wb', 0); other = open('f', 'ab', 0); f.write(b'new\\n'); f.close()",
        "import fcntl; f = open('f', 'wb', 0); fcntl.lockf(f, fcntl.LOCK_EX); f.write(b'new\\n'); os.close(os.dup(f.fileno()))",
    ]:
        (root / "f").write_bytes(GOOD)
        assert python(root, "import os; " + program + check) == 0, program
    for shell in "sh", "bash":
        (root / "f").write_bytes(GOOD)
        subprocess.run([shell, "-ec", f"exec 3>f; echo new >&3; read -r line <{stored}; test $line = new"], cwd=root, check=True)
    assert os.listdir(root) == ["f"]
