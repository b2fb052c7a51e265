"""Fixtures of the end-to-end tests: real programs, real mounts, everything taken away afterwards."""

import errno
import gc
import os
import pathlib
import stat

import pytest

from harness import ROOT, WITHOUT, Origin, Instance, build_dir, leftovers, free_port, own_folder
from releases import LAST, Past, copy_release, is_recorded


# Libraries of hundreds of MiB, which only the long proofs install (mk/programs.sh).
collect_ignore = [] if (build_dir() / "programs").exists() else ["programs/test_programs.py"]


def has_mode_or_raises(is_wanted):
    """Path.exists(), is_file() and their like take any error for absence, so `assert not path.exists()` would pass on EIO."""
    def check(path, *, follow_symlinks=True):
        try:
            return is_wanted(path.stat(follow_symlinks=follow_symlinks).st_mode)
        except OSError as e:
            if e.errno not in (errno.ENOENT, errno.ENOTDIR, errno.EBADF, errno.ELOOP):
                raise
        except ValueError:
            pass
        return False

    return check


pathlib.Path.exists = has_mode_or_raises(lambda _: True)
pathlib.Path.is_file = has_mode_or_raises(stat.S_ISREG)
pathlib.Path.is_dir = has_mode_or_raises(stat.S_ISDIR)


def why_not():
    if os.geteuid() != 0:
        return "needs root to mount: run it with sudo"
    if not os.path.exists("/dev/fuse"):
        return "needs /dev/fuse: load the fuse module, or pass the device into this container"
    if not (build_dir() / "bin/larder").exists():
        return "needs the programs: run make build"
    return None


def mark_listed(items, marker):
    """Applies slow.txt or long.txt."""
    rules = [line for line in (ROOT / f"e2e/{marker}.txt").read_text().splitlines() if line and not line.startswith("#")]
    for item in items:
        matching = [rule for rule in rules if item.nodeid.startswith("e2e/" + rule.removeprefix("!"))]
        if matching and not matching[-1].startswith("!"):
            item.add_marker(marker)


@pytest.hookimpl(hookwrapper=True)
def pytest_collection():
    """The imported modules live until the end, so the garbage collector need not scan them again and again."""
    gc.disable()
    yield
    gc.freeze()
    gc.enable()


@pytest.hookimpl(tryfirst=True)  # before -m selects
def pytest_collection_modifyitems(items):
    mark_listed(items, "slow")
    mark_listed(items, "long")
    for item in items:
        params = getattr(getattr(item, "callspec", None), "params", {})
        if "released" in item.fixturenames:
            item.add_marker("long" if params.get("released", LAST) == LAST else "slow")
        if "past" in params:
            item.add_marker("long" if params["past"] == LAST or is_recorded(params["past"]) else "slow")
    items[:] = [item for item in items if not any(mark.args[0] in WITHOUT for mark in item.iter_markers("needs"))]
    reason = why_not()
    if reason and os.environ.get("CI") == "true":
        pytest.exit(f"end-to-end tests cannot be skipped in CI: {reason}", returncode=1)
    if reason:
        for item in items:
            item.add_marker(pytest.mark.skip(reason=reason))


@pytest.hookimpl(hookwrapper=True)
def pytest_runtest_makereport(item):
    """Adds the logs of a failed test's masters, cluster or instance to its report, because they are deleted with its directory."""
    report = (yield).get_result()
    if not report.failed or report.when != "call":
        return
    given = getattr(item, "funcargs", {})
    group = given.get("group") or given.get("on_disks") or given.get("cluster") or given.get("plane")
    if hasattr(group, "logs"):
        report.sections.append(("their logs", group.logs()))
    if isinstance(given.get("instance"), Instance):
        report.sections.append(("the instance's log", given["instance"].last_words()))


@pytest.fixture(autouse=True)
def cpu_seconds(request):
    """Puts the CPU time of a test and of the processes that it has waited for into the report, for the choice of long.txt."""
    before = sum(os.times()[:4])
    yield
    request.node.user_properties.append(("cpu_seconds", round(sum(os.times()[:4]) - before, 2)))


@pytest.fixture
def folder():
    with own_folder() as path:
        yield path


@pytest.fixture
def place():
    """Another one, for disks: whatever uses them is gone before it."""
    with own_folder() as path:
        yield path


@pytest.fixture
def origin(folder, request):
    """bench/origin: our own S3-like server with faults, serving folder/s3. An indirect parameter gives its options."""
    root = folder / "s3"
    root.mkdir()
    if "past" in request.fixturenames:
        server = Origin(root, "--portable-etags", host=request.getfixturevalue("past").host, port=19000)
    else:
        server = Origin(root, *getattr(request, "param", ()))
    yield server
    server.stop()


@pytest.fixture
def instance(folder, request):
    """A Larder that is not up yet; whatever it starts is ended. With @both_profiles it has a profile."""
    one = Instance(folder)
    one.profile = getattr(request, "param", None)
    # An automatic sync after a minute would meet a slow test's faults and counts.
    one.syncs_by_itself = not request.node.get_closest_marker("slow") or "released" in request.fixturenames
    yield one
    one.end()
    assert leftovers(one) == []


@pytest.fixture
def released(folder, request):
    """A copy of a release's programs, which cannot start from a private home directory. The parameter is its commit, by default that
    of the previous release. Only the slow suite builds older ones."""
    return copy_release(getattr(request, "param", LAST), folder / "released")


@pytest.fixture
def past(folder, request):
    """What a release has stored. The parameter is its commit."""
    others = [str(value) for name, value in sorted(request.node.callspec.params.items()) if name != "past"]
    return Past(request.param, "-".join([request.node.originalname.removeprefix("test_"), *others]), folder)


@pytest.fixture
def port():
    return free_port()
