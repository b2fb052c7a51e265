"""Libraries that people read datasets with: what they get of a mount is what they get of a folder, cold, and again when all of it is here.

Runs where `mk/programs.sh` has installed them (make test SUITE=soak STEP=programs).
"""

import os
import subprocess

import pytest

from harness import ROOT, build_dir, both_profiles, file_dataset, wait_for

PYTHON = build_dir() / "programs/bin/python"
HERE = ROOT / "e2e/programs"
KINDS = {kind: [PYTHON, HERE / "data.py", kind] for kind in ("parquet", "arrow", "tensors", "pytorch", "memmap", "film")}


def output(*command):
    done = subprocess.run(command, capture_output=True, text=True, timeout=600, check=False,
                          env={**os.environ, "PYTHONDONTWRITEBYTECODE": "1", "OMP_NUM_THREADS": "1"})
    assert done.returncode == 0, done.stderr[-2000:]
    return done.stdout.split()


@pytest.fixture(name="data", scope="module")
def make_data(tmp_path_factory):
    folder = tmp_path_factory.mktemp("data")
    output(PYTHON, HERE / "data.py", "make", folder)
    for path in (folder, *folder.iterdir()):
        path.chmod(0o755)
    return folder


@both_profiles
def test_libraries_read_a_mount_as_they_read_a_folder(data, folder, instance):
    subprocess.run(["cp", "-r", data, folder / "src"], check=True)
    instance.start(file_dataset(folder / "src"))
    java = lambda where: output("java", HERE / "Mapped.java", where / "model.pt")
    read = {kind: lambda where, command=command: output(*command, where) for kind, command in KINDS.items()} | {"java": java}
    want = {kind: look(data) for kind, look in read.items()}
    print(f"{len(want)} kinds of programs: {want}")
    for _ in range(2):
        assert {kind: look(instance.mount) for kind, look in read.items()} == want
        instance.kill_worker()
        wait_for("the next worker to load it", lambda: instance.cli("load", "data").returncode == 0)
