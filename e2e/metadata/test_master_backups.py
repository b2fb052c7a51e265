"""Backups of masters that work, and the way back when most of their disks are lost."""

import contextlib
import json
import re
import shutil
import subprocess
import time

import pytest

from harness import build_dir, wait_for
from live import FULL, PATIENCE_S, Load, kill, objections, size
from loads import fill, load_command, run_load
from test_master_faults import flip, group  # noqa: F401


def larder_master(*words, status=0):
    done = subprocess.run([build_dir() / "bin/larder", "master", *map(str, words)], capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode == status, done.stderr
    return done.stdout + done.stderr


def start_anew(masters, file):
    """The hosts of @masters, which have ended, get a new group from @file. What its first master said when it was alone."""
    for master in masters.masters.values():
        shutil.rmtree(master.state, ignore_errors=True)
    first, *others = masters.masters.values()
    assert "next: start master 1" in larder_master("restore", file, 1, "--state", first.state)
    first.start()
    born = wait_for("it to lead", lambda: (m := masters.standing().get(1)) and m["leader"] and m, PATIENCE_S)
    for master in others:
        masters.run("add", str(master.number), master.start("--join", first.address).raft)
    return born


def values(masters):
    """Of the keys of the load, as lines of a history without their times."""
    path = masters.folder / "values"
    run_load(masters, "--space", "judged", "--hot", 5, "--cold", 500, "--reads", 100, "--count", 1, "--history", path)
    return [line.rsplit(" ", 2)[0] for line in path.read_text().splitlines()]


def test_a_backup_under_load_is_one_moment_and_founds_an_equal_group(group, folder):  # noqa: F811
    """Versions come and are collected all the time. What the new group holds must pass for reads of the old one during the backup."""
    file = folder / "backup"
    fill(group, "heads", 1)
    fill(group, "many", size(2000, 9000))
    with contextlib.closing(Load(group, "--rate", 1000)) as load, \
            subprocess.Popen(load_command(group, "--space", "heads", "--heads", 10**6, "--rate", 30, role="node"),
                             stdout=subprocess.DEVNULL) as builder:
        try:
            wait_for("garbage", lambda: all(m["chunks"]["collected"] for m in group.standing().values()), PATIENCE_S)
            for _ in range(size(2, 30)):
                load.goes_on()
                began = time.monotonic_ns()
                told = json.loads(group.run("backup", file, "-o", "json"))
                ended = time.monotonic_ns()
                assert told["versions"] and told["chunks"] == 3 * told["versions"] and not told["incomplete"]
        finally:
            builder.terminate()
        load.goes_on()
        load.finish()
    assert builder.returncode == 0 and [p.name for p in folder.glob("backup*")] == ["backup"]
    assert json.loads(larder_master("verify", file, "-o", "json")) == told
    assert "requires a certificate for operator" in group.run("backup", folder / "no", check=False, role="client").stderr

    kill(*group.masters.values())
    born = start_anew(group, file)
    group.settle()
    assert born["cluster"] != told["cluster"] and born["records"] == told["records"]
    assert born["hash"] == told["hash"] or (not FULL and time.monotonic_ns() - began > 50e9)  # after a minute the time is written down
    wait_for("all chunks everywhere", lambda: [m["chunks"]["held"] for m in group.standing().values()] == [told["chunks"]] * 3,
             PATIENCE_S)
    with load.history.open("a") as history:
        history.writelines(f"{line} {began} {ended}\n" for line in values(group))
    assert objections(load.history) == ["", ""]
    print(f"masters: a backup of {told['records']} records under load took {(ended - began) / 1e9:.2f} s; "
          f"state {told['hash']:016x}, restored {born['hash']:016x}")


def test_a_backup_that_lacks_chunks_replaces_a_whole_one(group, folder):  # noqa: F811
    file = folder / "backup"
    fill(group, "heads", 1)
    run_load(group, "--space", "heads", "--heads", 1, role="node")
    wait_for("all chunks everywhere", lambda: [m["chunks"]["held"] for m in group.standing().values()] == [3] * 3, PATIENCE_S)
    group.run("backup", file)
    whole = file.read_bytes()
    kill(*group.masters.values())
    lost = min(path.name for path in (group.masters[1].state / "chunks").iterdir())
    for master in group.masters.values():
        (master.state / "chunks" / lost).unlink()
        master.start()
    group.settle()
    done = group.run("backup", file, check=False)
    assert done.returncode == 3 and f"{file}.incomplete" in done.stderr
    assert file.read_bytes() == whole
    assert "lack chunks" in larder_master("verify", f"{file}.incomplete", status=3)


def test_two_of_three_disks_are_lost(group, folder):  # noqa: F811
    """The commands are those that the programs name. Who is left has led, and so has all that was acknowledged."""
    file = folder / "backup"
    fill(group, "heads", 1)
    run_load(group, "--space", "heads", "--heads", 2, role="node")
    with contextlib.closing(Load(group)) as load:
        load.goes_on(200)
        left, *lost = group.roles()
        wait_for("its chunks", lambda: not group.of(left.number)["chunks"]["lacking"], PATIENCE_S)
        kill(*lost)
        for master in lost:
            shutil.rmtree(master.state)
        wait_for("it to step down", lambda: not group.of(left.number)["leader"], PATIENCE_S)
        for master in lost:
            master.start_as_pod()
        advice = wait_for("its advice", lambda: re.search(r"2 of 3 masters are missing; .*? (stop master .*\])", lost[0].log.read_text()), PATIENCE_S)[1]
        own = group.of(left.number)
        assert own["logged"] >= own["committed"] > 0 and own["term"] >= own["logged_term"] > 0
        assert advice.startswith(f"stop master {left.number},") and advice in group.run("status")
        assert not any((master.state / "member").exists() for master in lost)
        assert "stop it first" in larder_master("backup", file, "--state", left.state, status=1)
        kill(left)
        assert "2 versions, 6 chunks" in larder_master("backup", file, "--state", left.state)
        old = shutil.copytree(left.state, folder / "old")
        # Its clients wait meanwhile, and find their sessions again: what they had sent is done once.
        commands = group.obey(advice)
        next(commands)
        left.start_as_pod()
        assert len(list(commands)) == 2 and list(group.voters()) == [1, 2, 3]
        load.goes_on()
        load.finish()
    assert objections(load.history) == ["", ""]

    next((old / "chunks").iterdir()).unlink()
    assert "1 of the versions lack chunks and cannot be read, the first of heads/k0" in \
        larder_master("backup", folder / "part", "--state", old, status=3)
    assert "already contains a master's state" in larder_master("restore", file, 1, "--state", old, status=1)
    assert "File exists" in larder_master("backup", file, "--state", old, status=1)
    flip(file, file.stat().st_size - 50)
    assert str(file) in larder_master("verify", file, status=1)
    larder_master("restore", file, 1, "--state", folder / "new", status=1)
    assert not (folder / "new/member").exists()


@pytest.mark.parametrize("words, right", [(["restore", "f", "1"], "--state DIR"), (["restore", "f", "x", "--state", "d"], "not a master number"),
                                          (["verify", "f", "--state", "d"], "no --state"), (["backup"], "takes a file")])
def test_words_about_backups_that_are_wrong_are_refused(words, right):
    assert right in larder_master(*words, status=2)
