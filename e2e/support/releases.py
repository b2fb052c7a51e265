"""The programs of earlier releases, which mk/released.sh builds from the git history."""
import pathlib
import shutil
import subprocess

import pytest

from basics import ROOT


def copy_release(commit: str, to: pathlib.Path) -> pathlib.Path:
    """Copies the programs to the new directory @to, and returns that. Skips the test if this clone lacks the commit."""
    done = subprocess.run(["sh", ROOT / "mk/released.sh", "--quick", commit], capture_output=True, text=True, check=False)
    if done.returncode == 3:
        pytest.skip(done.stderr.strip())
    assert done.returncode == 0, done.stderr
    for part in ("bin", "libexec"):
        shutil.copytree(pathlib.Path(done.stdout.strip(), "build", part), to / part)
    (to / "bench").symlink_to(pathlib.Path(done.stdout.strip(), "build/bench"))
    return to
