"""`larder up` does not depend on what it inherits from the caller's shell."""
import subprocess

from harness import s3_dataset


def test_a_strict_umask_another_locale_and_few_descriptors(origin, instance):
    origin.put("a", b"bytes")
    instance.before = ["sh", "-c", 'umask 077 && ulimit -Sn 64 && ulimit -Hn 1024 && LC_ALL=tr_TR.ISO-8859-9 exec "$@"', "sh"]
    instance.state = instance.folder / "new/parents/state"
    instance.start(s3_dataset(origin.endpoint) + "---\n" + s3_dataset(origin.endpoint, "other"))
    assert subprocess.check_output(["cat", instance.mount / "other/a"], user=4242, group=4242) == b"bytes"
    assert instance.state.stat().st_mode & 0o777 == 0o700


def test_a_run_directory_that_was_created_under_a_strict_umask_is_repaired(origin, instance):
    origin.put("a", b"bytes")
    instance.before = ["unshare", "-m", "sh", "-c", 'mount -t tmpfs tmpfs /run && mkdir -m 750 /run/larder && exec "$@"', "sh"]
    instance.start(s3_dataset(origin.endpoint))
    assert instance.interrupt() == 0
