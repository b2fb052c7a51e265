"""pjdfstest, the public POSIX suite, on writable mounts."""
import re
import subprocess

import pytest

from writable import cargo_program, flush, writable

CONFIG = """
[features]
posix_fallocate = {}
rename_ctime = {}
utime_now = {}
utimensat = {}
[settings]
naptime = 0.01
allow_remount = false
expected_failures = []
[dummy_auth]
entries = [["nobody","nogroup"],["daemon","daemon"]]
"""


@pytest.mark.heavy
@pytest.mark.parametrize("mode", ["WriteThrough", "WriteBack", "Scratch"])
def test_pjdfstest(instance, origin, folder, mode):
    root = instance.start(writable(origin, mode)).mount
    (folder / "config.toml").write_text(CONFIG)
    command = [cargo_program("pjdfstest", "0.2.2"), "-c", folder / "config.toml", "-p", root, "-s", folder]
    output = subprocess.run(command, capture_output=True, text=True, timeout=900, check=False).stdout
    failed = re.findall(r"^(\S+) +FAILED$", output, re.MULTILINE)
    if mode != "Scratch":  # these first make a path of 4,095 bytes, which is too long for a key
        failed = [name for name in failed if not name.endswith("::enametoolong_path")]
    assert not failed and f" {384 if mode == 'Scratch' else 370} passed" in output, output
    flush(instance)
