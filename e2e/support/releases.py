"""Earlier releases: their programs, which mk/released.sh builds from the git history, what they have stored, and their unclean end."""
import json
import os
import pathlib
import shutil
import subprocess
import zlib
from collections.abc import Callable
from typing import Any

import pytest

from harness import ROOT, Instance, kill_processes, random_bytes

LAST = "30e76112"
OLDER = ["f15f34a", "6b83615", "88e1644", "97ca6ad1", "6ff2012f", "34d505b1"]
RECORDINGS = ROOT / "e2e/recovery/recorded"
TAR = ["tar", "--format=pax", "--numeric-owner", "--sparse", "--xattrs", "--xattrs-include=user.*", "--xz"]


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


def compressible_bytes(size: int, seed: int) -> bytes:
    """They repeat with a period that no block size divides, so a recording stays small and a misplaced block still shows."""
    return (random_bytes(1021, seed) * (size // 1021 + 1))[:size]


def is_recorded(commit: str) -> bool:
    return (RECORDINGS / commit).is_dir()


class Past:
    """What a release has stored in one test. It comes from a recording, or else the release is built and runs.

    LARDER_RECORD=1 makes the recordings of all releases but the last."""

    def __init__(self, commit: str, test: str, folder: pathlib.Path) -> None:
        self.commit, self.folder = commit, folder
        self.recording = RECORDINGS / commit / f"{test}.tar.xz"
        # The endpoint is part of what was stored, so each recording has an address of its own.
        self.host = "127.{}.{}.{}".format(*(1 + byte % 254 for byte in zlib.crc32(f"{commit} {test}".encode()).to_bytes(4)[:3]))

    def run(self, steps: Callable[[], Any]) -> Any:
        """Leaves the test's directory as @steps does with the release's programs, which it must end. Returns its JSON result."""
        result, is_recording = self.folder / "result.json", self.commit != LAST and "LARDER_RECORD" in os.environ
        if is_recording or not is_recorded(self.commit):
            with pytest.MonkeyPatch.context() as patch:
                patch.setenv("LARDER_BUILD", str(copy_release(self.commit, self.folder / "released")))
                result.write_text(json.dumps(steps()))
        else:
            subprocess.run([*TAR, "-xpf", self.recording, "-C", self.folder], check=True)
        if is_recording:
            self.recording.parent.mkdir(parents=True, exist_ok=True)
            kept = [name for name in ("backup", "result.json", "s3", "state", "tier") if (self.folder / name).exists()]
            subprocess.run([*TAR, "-cf", self.recording, "-C", self.folder, "--exclude=state/*.log", *kept], check=True)
        return json.loads(result.read_text())


def crash(instance: Instance) -> None:
    """Kills all programs at once, and clears away what a reboot would."""
    kill_processes(instance, stop_first=True)
    assert instance.up_process and instance.log
    instance.up_process.wait()
    subprocess.run(["umount", "-l", instance.mount], check=True)
    shutil.rmtree(instance.run)
    instance.log.close()
