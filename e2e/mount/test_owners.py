"""Owners and modes of entries that have none stored, as ordinary users meet them."""
import functools
import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness import file_dataset, s3_dataset, wait_for
from writable import flush, writable

ALICE, BOB = 4242, 4343


def sh(uid, cwd, line, groups=()):
    return subprocess.run(line, shell=True, cwd=cwd, user=uid, group=uid, extra_groups=groups, capture_output=True, text=True)


def owner_and_mode(path):
    return path.stat().st_uid, path.stat().st_mode & 0o7777


def test_programs_run_from_a_read_only_dataset_unless_the_spec_says_otherwise(instance, origin):
    origin.put("run", b"#!/bin/sh\necho ran\n")
    specs = {"plain": "", "demand": "sync: {mode: OnDemand}", "noexec": "volume: {noexec: true}", "mode": 'access: {mode: "0644"}'}
    instance.start("---\n".join(s3_dataset(origin.endpoint, name, extra=f"  {spec}\n") for name, spec in specs.items()))
    assert [sh(ALICE, instance.mount, f"{name}/run").stdout for name in specs] == ["ran\n", "ran\n", "", ""]


@pytest.mark.long
@pytest.mark.parametrize("options", [[], ["--without=idmap"]])
def test_whoever_may_write_an_entry_without_an_owner_may_set_its_mode_and_times(instance, origin, options):
    for name in "copied", "shared", "setgid":
        origin.put(f"out/{name}", b"old")
    root = instance.start(writable(origin), options).mount
    (root / "of-root").touch()
    (root / "of-root").chmod(0o666)

    def succeeds(uid, line):  # the kernel may keep another user's view for a second
        wait_for(line, lambda: sh(uid, root, f"umask 022; {line}"), 30, lambda done: done.returncode == 0)

    succeeds(ALICE, "mkdir -p src && echo new >src/copied && touch -d @5 src/copied && cp -p src/copied out/")
    for uid in ALICE, BOB:
        succeeds(uid, "chmod +x out/shared && touch -d @7 out/shared out && test -O .")
        succeeds(uid, f"touch new-{uid} && chown --reference=out/shared new-{uid}")  # as xz does
    succeeds(BOB, "chmod g+s out/setgid")
    for line in "chmod 666 out/copied", "echo >out/copied", "chmod 600 of-root", f"chown {ALICE} out/shared":
        assert sh(BOB, root, line).returncode, line
    succeeds(ALICE, "tar c -C src . | tar x")
    succeeds(ALICE, "chmod 700 src && cp -a src/. .")
    succeeds(BOB, "ls && touch of-bob")
    flush(instance)
    assert owner_and_mode(root / "out/copied") == (ALICE, 0o644)
    assert os.stat(root / "out/copied").st_mtime == 5
    assert [os.stat(root / "out" / name).st_gid for name in ("copied", "setgid")] == [ALICE, BOB]
    wait_for("root's view", lambda: owner_and_mode(root / "out/shared") == owner_and_mode(root) == (0, 0o777), 30)
    root.chmod(0o750)
    wait_for("root's change", lambda: owner_and_mode(root) == (0, 0o750), 30)


@pytest.mark.long
@pytest.mark.parametrize("options", [[], ["--without=idmap"]])
def test_the_members_of_a_group_that_may_write_may_set_modes_and_times(instance, origin, options):
    for name in "shared", "taken", "given":
        origin.put(f"out/{name}", b"old")
    root = instance.start(writable(origin, extra='  access: {gid: 70, mode: "0664"}\n'), options).mount
    for uid, groups in (ALICE, [*range(1000, 2000), 70]), (70, []), (BOB, [70]):
        attempt = functools.partial(sh, uid, root, "chmod ug+x out/shared && touch -d @7 out", groups)
        wait_for("a member's change", attempt, 30, lambda done: done.returncode == 0)
    for line in "chmod 666 out/shared", "echo >out/shared", "touch out/new", "touch -d @8 out":
        assert sh(4444, root, line, [7, 700]).returncode, line
    for line in "echo >out/shared", "chmod 777 .":  # the same uid, without the group
        assert not sh(BOB, root, "stat $(yes . out/shared | head -n 100)", [70]).returncode
        assert sh(BOB, root, line).returncode, line
    assert not sh(BOB, root, f"chmod 600 out/taken && chgrp {BOB} out/given && chmod 700 .", [70]).returncode
    wait_for("root's view", lambda: [owner_and_mode(root / name) for name in ("out/shared", "out/taken", "out/given", "")], 30,
             lambda seen: seen == [(0, 0o774), (BOB, 0o600), (BOB, 0o664), (0, 0o775)])


@pytest.mark.long
def test_users_who_only_read_share_the_kernels_cache(instance, origin):
    for i in range(50):
        origin.put(f"a/b/{i}", b"data")
    root = instance.start(writable(origin, extra="  freshness: {listings: 1h, attributes: 1h}\n")).mount
    line = "for i in $(seq 40); do cat a/b/*; done"
    assert not sh(0, root, "cat a/b/*").stderr
    before = instance.metric("larder_fuse_requests_total")
    with ThreadPoolExecutor() as pool:
        assert [done.stderr for done in pool.map(lambda uid: sh(uid, root, line), (ALICE, BOB))] == ["", ""]
    assert 0 < (instance.metric("larder_fuse_requests_total") - before) / (2 * 40 * 50) < 4  # open, flush and release


@pytest.mark.long
@pytest.mark.parametrize("access", ['mode: "0644"', f"uid: {BOB}"])
def test_a_spec_that_names_an_owner_or_restricts_writing_is_kept(instance, origin, access):
    origin.put("a", b"old")
    root = instance.start(writable(origin, extra=f"  access: {{{access}}}\n")).mount
    assert sh(ALICE, root, "chmod 777 a || chmod 700 .").stderr.count("not permitted") == 2


@pytest.mark.long
def test_stored_modes_and_times_are_an_option_of_every_kind(instance, origin, folder):
    modes = {"run": 0o755, "private": 0o600, "closed": 0, "home/a": 0o644, "home": 0o700}
    root = instance.start(writable(origin)).mount
    for top in root, folder / "local":
        (top / "home").mkdir(parents=True)
        (top / "link").symlink_to("run")
        for name, mode in modes.items():
            if name != "home":
                (top / name).write_bytes(b"x" * 5000)
            (top / name).chmod(mode if top == root else 0o755 if name == "home" else 0o604)
            os.utime(top / name, ns=(0, 1_234_567_890_123_456_789))
    flush(instance)
    instance.down()
    origin.put("foreign/a", b"1")
    kinds = {mode.lower(): f"  sync: {{mode: {mode}}}\n" for mode in ("Snapshot", "Lookup", "OnDemand")}
    documents = [s3_dataset(origin.endpoint, name, extra=spec) for name, spec in kinds.items()]
    documents += [s3_dataset(origin.endpoint, "part", source='      include: ["*/a"]\n'), file_dataset(folder / "local", "local")]
    instance.start("---\n".join(documents), ["--set", "access.readPosixMetadata=true", "--set", "freshness.attributes=1s",
                                            "--set", "freshness.listings=1s", "--discard-pending"])
    for top in (root / name for name in kinds):
        assert owner_and_mode(top / "home") == (0, 0o700)  # by a lookup, and the others after a listing
        assert sorted(os.listdir(top)) == ["closed", "foreign", "home", "link", "private", "run"]
        assert {name: owner_and_mode(top / name)[1] for name in modes} == modes
        assert {(top / name).stat().st_mtime_ns for name in modes} == {1_234_567_890_123_456_789}
        assert [sh(ALICE, top, f"cat {name}").returncode for name in ("link", "foreign/a", "private", "home/a")] == [0, 0, 1, 1]
        assert (top / "link").is_symlink()
    assert owner_and_mode(root / "part/home") == (0, 0o700) and owner_and_mode(root / "local/private") == (0, 0o604)
    origin.request("PUT", "/bucket/home/", b"", {"x-amz-meta-mode": str(0o40750)})
    for name in kinds:
        instance.cli("sync", name, check=0)
    wait_for("the new mode", lambda: [owner_and_mode(root / name / "home")[1] for name in kinds], 90, lambda m: m == [0o750] * 3)
