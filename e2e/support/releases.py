"""The programs of earlier releases, which mk/released.sh builds from the git history, and their unclean end."""
import pathlib
import shutil
import subprocess

import pytest

from harness import ROOT, Instance, kill_processes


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


def crash(instance: Instance) -> None:
    """Kills all programs at once, and clears away what a reboot would."""
    kill_processes(instance, stop_first=True)
    assert instance.up_process and instance.log
    instance.up_process.wait()
    subprocess.run(["umount", "-l", instance.mount], check=True)
    shutil.rmtree(instance.run)
    instance.log.close()
