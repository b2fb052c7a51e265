"""docs/guides/undo.md with PyTorch, git and SQLite, on a versioned bucket of MinIO (make test SUITE=writes)."""
import concurrent.futures
import contextlib
import hashlib
import json
import random
import sqlite3
import subprocess
import time

import pytest
from test_earlier_states import git, out, rows, time_before_accident
from test_undelete import bucket, minio, now  # noqa: F401 - fixtures

import workloads
from harness import ROOT, first_seed, wait_for
from writable import files_of, flush

pytestmark = pytest.mark.heavy


def pytorch(script, *words):
    return subprocess.check_output([workloads.torch_prefix() / "bin/python", ROOT / "e2e" / script, *words], text=True, timeout=600)


@pytest.mark.parametrize("mode", ["WriteBack", "WriteThrough"])
def test_a_training_run_a_repository_and_a_database_return_by_the_guide(bucket, instance, mode):  # noqa: F811
    def accident(command):
        """Returns the time before it, as larder versions tells that."""
        flush(instance)
        gap = int(time.time()) + 2
        wait_for("a second without changes", lambda: time.time() > gap)
        subprocess.run(command, shell=True, cwd=root, check=True)
        flush(instance)
        return time_before_accident(instance, "data:/project", gap)

    def check_and_resume(step):
        """The job itself compares its weights with those of a run that was never interrupted."""
        git(project, "fsck", "--strict")
        assert git(project, "rev-parse", "HEAD") == head and rows(project / "rows.db") == (1000, "ok")
        assert pytorch("k8s/training.py", project / "run", "5") == f"resuming at step {step}\n"

    root = instance.start(bucket.document(mode)).mount
    project = root / "project"
    (project / "run").mkdir(parents=True)
    pytorch("k8s/training.py", project / "run", "10")
    with contextlib.closing(sqlite3.connect(project / "rows.db")) as db, db:
        db.execute("pragma journal_mode=wal")
        db.execute("create table t as with recursive n(i) as (select 1 union select i + 1 from n where i < 1000) select i from n")
    git(project, "init")
    for rate in "0.1", "0.01":
        (project / "config.yaml").write_text(f"rate: {rate}\n")
        git(project, "add", "config.yaml")
        git(project, "commit", "-m", rate)
    git(project, "gc")
    original, head = files_of(project), git(project, "rev-parse", "HEAD")

    then = accident("rm -rf project")
    assert out(instance, "cat", f"data@{then}:/project/config.yaml") == "rate: 0.01\n"
    assert "- project/run/checkpoint-000010.pt" in out(instance, "diff", f"data@{then}:/project")
    instance.cli("undelete", "data:/project", "--at", then, check=0)
    assert files_of(project) == original
    check_and_resume(10)

    original, damaged = files_of(project), [".git/packed-refs", "rows.db", "run/checkpoint-000015.pt"]
    then = accident("cd project; " + "; ".join(f"cp config.yaml {name}" for name in damaged))
    changes = [line.split()[:2] for line in out(instance, "diff", f"data@{then}:/project").splitlines()]
    assert sorted(changes) == [["~", f"project/{name}"] for name in damaged]
    advice = instance.cli("undelete", "data:/project", "--at", then, check=1).stderr.splitlines()[-1]
    instance.cli(*advice.split()[1:], check=0)
    subprocess.run("mv project project-damaged && mv project-restored project", shell=True, cwd=root, check=True)
    assert files_of(project) == original
    check_and_resume(15)


def test_a_dataloader_reads_an_epoch_from_before_10000_changes(bucket, instance, monkeypatch):  # noqa: F811
    seed = first_seed()
    print(f"SEED={seed}")
    rng, names = random.Random(seed), [f"class-{i % 10}/{i}.bin" for i in range(3000)]
    original = {name: rng.randbytes(3072) for name in names[:2000]}
    changes = [(rng.choice(names), rng.random() < 0.7 and rng.randbytes(3072)) for _ in range(10_000)]
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(bucket.put, original, original.values()))
        then = now()
        list(pool.map(lambda change: bucket.put(*change) if change[1] else bucket.delete(change[0]), changes))
    for name, value in {**bucket.store.secret, "AWS_ENDPOINT_URL_S3": bucket.store.url}.items():
        monkeypatch.setenv(name, value)
    done = instance.daemon(f"s3://{bucket.name}/data", "--at", then)
    assert done.returncode == 0, done.stderr
    expected = sorted([name, hashlib.sha256(data).hexdigest()] for name, data in original.items())
    assert sorted(json.loads(pytorch("writes/epoch.py", instance.mount))) == expected
