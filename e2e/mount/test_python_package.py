"""The Python package on real mounts."""
import os
import subprocess
import sys

import pytest

import larder
from harness import ROOT, random_bytes, s3_dataset
from writable import GIVE_UP_SOON, MIB, writable


@pytest.mark.parametrize("is_writable", [False, True])
def test_prefetch_loads_one_directory_and_cached_counts_it(origin, instance, is_writable):
    for key in ("a/one", "a/deep/two", "b/other"):
        origin.put(key, random_bytes(MIB, len(key)))
    origin.put("a/empty", b"")
    instance.start(writable(origin) if is_writable else s3_dataset(origin.endpoint))
    wanted = instance.mount / "a"
    assert larder.cached(wanted) == (3, 2 * MIB, 0)
    assert larder.prefetch(wanted, threads=2) == 2 * MIB
    assert larder.cached(wanted) == (3, 2 * MIB, 2 * MIB)
    assert larder.prefetch(str(wanted)) == 0
    assert larder.cached(instance.mount / "b/other") == (1, MIB, 0)
    assert larder.prefetch(instance.mount.glob("*/o*")) == MIB
    with pytest.raises(FileNotFoundError):
        larder.prefetch(instance.mount / "missing")
    if not is_writable:
        with pytest.raises(larder.UnsupportedPathError, match="needs a writable Larder mount"):
            larder.flush(wanted)


def test_a_user_flushes_and_learns_of_a_refusal(origin, instance):
    instance.start(writable(origin, source=GIVE_UP_SOON))
    program = ("import larder, os, pathlib; os.setuid(65534); pathlib.Path('f').write_text('data'); larder.flush('.');"
               "print(larder.prefetch('.') <= 4, larder.cached('f').total_bytes)")
    done = subprocess.run([sys.executable, "-B", "-c", f"import concurrent.futures.thread; {program}"], cwd=instance.mount,
                          env={"PYTHONPATH": str(ROOT / "python")}, capture_output=True, text=True, check=False)
    assert done.stdout == "True 4\n", done.stderr
    assert (origin.root / "bucket/f").read_text() == "data"
    origin.fault(match="PUT bucket/refused", status=403, code="AccessDenied")
    (instance.mount / "refused").write_text("staged")
    with pytest.raises(OSError) as failure:
        larder.flush(instance.mount / "refused")
    assert not isinstance(failure.value, larder.UnsupportedPathError)
    assert larder.cached(instance.mount / "refused") == (1, 6, 6)
    origin.heal()
    os.unlink(instance.mount / "refused")


def test_a_flush_with_a_timeout_leaves_the_upload_running(origin, instance):
    instance.start(writable(origin))
    origin.fault(match="PUT bucket/slow", status=503, code="SlowDown")
    (instance.mount / "slow").write_text("data")
    with pytest.raises(TimeoutError):
        larder.flush(instance.mount, timeout=0.2)
    origin.heal()
    larder.flush(instance.mount, timeout=120)
    assert (origin.root / "bucket/slow").read_text() == "data"


def test_other_file_systems_get_an_error(folder):
    (folder / "file").write_text("data")
    for call in (larder.flush, larder.cached, larder.prefetch):
        with pytest.raises(larder.UnsupportedPathError):
            call(folder / "file")
    with pytest.raises(ValueError, match="at least 1"):
        larder.prefetch(folder, threads=0)


@pytest.mark.long
def test_pip_installs_it_with_its_types_and_the_products_version(folder):
    subprocess.run([sys.executable, "-m", "pip", "-q", "install", "--target", folder / "site", ROOT / "python"], check=True)
    version = (ROOT / "common/base/version.h").read_text().partition('LARDER_VERSION "')[2].partition('"')[0]
    assert sorted(path.name for path in (folder / "site").iterdir()) == ["larder", f"larder-{version}.dist-info"]
    assert (folder / "site/larder/py.typed").exists()
