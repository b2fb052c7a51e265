"""The input of e2e/packaging/main_job.sh, and the check of its output."""
import pathlib
import random
import re

SMALL_FILES = 700


def fill(bucket: pathlib.Path) -> None:
    (bucket / "small").mkdir(parents=True)
    (bucket / "model").write_bytes(random.Random(0).randbytes(6_000_000))
    for number in range(SMALL_FILES):
        (bucket / f"small/{number}").write_bytes(random.Random(number).randbytes(1024))


def check(output: str, page_bytes: int) -> None:
    results = dict(re.findall(r"^RESULT (\S+) (\S+)", output, re.M))
    print(results)
    assert "finished" in results, output[-5000:]
    assert int(results["packed-kib"]) < 2 * SMALL_FILES
    assert int(results["dram-counted"]) == int(results["dram-kib"]) * 1024 == SMALL_FILES * 2 * page_bytes
