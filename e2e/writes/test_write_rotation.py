"""A training job rotates checkpoints in WriteBack on MinIO, and its whole cluster is destroyed at a random moment."""
import os
import random
import shutil
import signal
import subprocess
import sys
import time

import pytest

import real_stores
from harness import Instance, kill_processes, s3_dataset
from test_gateway import KEY_FILE, KEYS, client, get

SEED = int(os.environ.get("SEED", "20261230"))
ROUNDS = int(os.environ.get("LARDER_ROTATION_ROUNDS", "50"))
SHARD_BYTES = 2 << 20
TRAINER = f"""
import itertools, os, pathlib, random, shutil, sys, time
os.chdir(sys.argv[1])
for step in itertools.count(int(pathlib.Path("latest").read_text()) + 1):
    directory = pathlib.Path(f"step-{{step}}" + ".tmp" * (step % 2))
    for leftover in directory, f"step-{{step}}":
        shutil.rmtree(leftover, ignore_errors=True)
    directory.mkdir()
    for shard in "ab":
        (directory / shard).write_bytes(bytes([step % 256]) * {SHARD_BYTES})
    directory.rename(f"step-{{step}}")
    pathlib.Path("latest").write_text(str(step))
    shutil.rmtree(f"step-{{step - 1}}")
    time.sleep(random.choice((0, 0.3, 1.1)))
"""


def destroy(instance):
    kill_processes(instance)
    instance.up_process.wait()
    subprocess.run(["umount", "-l", instance.mount], check=True)
    shutil.rmtree(instance.run)


# docs/semantics.md#an-old-checkpoint-is-deleted-only-after-a-newer-one-has-arrived
@pytest.mark.heavy
def test_training_resumes_from_the_bucket_alone(folder):
    print("seed", SEED)
    rng, steps = random.Random(SEED), []
    (folder / "minio").mkdir()
    (folder / "store-keys").write_text(KEY_FILE)
    with real_stores.minio(folder / "minio", KEYS) as endpoint:
        store = client(endpoint)
        store.create_bucket(Bucket="data")
        for key, data in (("step-0/a", bytes(SHARD_BYTES)), ("step-0/b", bytes(SHARD_BYTES)), ("latest", b"0")):
            store.put_object(Bucket="data", Key=key, Body=data)
        yaml = s3_dataset(endpoint, bucket="data").replace("anonymous: true", "secretRef: {name: store}")
        for _ in range(ROUNDS):
            (folder / "cluster").mkdir()
            instance = Instance(folder / "cluster")
            try:
                instance.start(yaml + "  write: {mode: WriteBack, replicas: 1}\n", ["--secret", f"store={folder}/store-keys"])
                with subprocess.Popen([sys.executable, "-c", TRAINER, instance.mount]) as trainer:
                    time.sleep(rng.uniform(1, 4))
                    running = trainer.poll() is None
                    trainer.send_signal(signal.SIGSTOP)
                    destroy(instance)
                    trainer.kill()
            finally:
                instance.end()
            shutil.rmtree(folder / "cluster")
            steps.append(int(get(store, "latest")))
            assert running and all(get(store, f"step-{steps[-1]}/{shard}") == bytes([steps[-1] % 256]) * SHARD_BYTES for shard in "ab")
    print("resumed from the steps", steps)
    assert steps == sorted(steps) and steps[-1] > 0
