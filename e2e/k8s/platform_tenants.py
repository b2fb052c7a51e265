"""platform_tenants.py training|tuning|serving|caching|tables SEED: the workloads of the suite soak-platform, each of which runs in a pod.

A workload appends events to /journal/ROLE.jsonl, a directory of the host that outlives pods and nodes:
"ack" for an acknowledged write, "progress" for a verified cycle, "error" for a failed call, and "wrong" for wrong or missing data.
All file contents derive from the seed and the file's name, so the test can verify the store with the same functions.
"""

import concurrent.futures
import contextlib
import io
import itertools
import json
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys
import tarfile
import threading
import time
from collections.abc import Iterator
from typing import Any

SAMPLES = [f"{number % 10}/{number}.bin" for number in range(400)]
MODELS = ["small.safetensors", "large.safetensors"]
MODEL_BYTES = dict(zip(MODELS, (5 << 20, 36 << 20), strict=True))  # the large one has three stripes
SHARDS = ["shard-0.pt", "shard-1.pt"]
SHARD_BYTES = 2 << 20
SOURCES = [f"code/{number // 20}/{number}.py" for number in range(80)]  # enough for a directory delegation
JOBS = ["training", "tuning"]  # each has a directory in one Dataset
KEPT_CHECKPOINTS = 3
CYCLES_PER_TABLE = 12
BLOCKS = [f"{number % 8}/{number}.bin" for number in range(200)]  # about 25 MiB


def content(seed: int, name: str) -> bytes:
    """The bytes of a sample, a model, a shard or a small file."""
    rng = random.Random(f"{seed}/{name}")
    if name.endswith(".pt"):
        return rng.randbytes(SHARD_BYTES)
    return rng.randbytes(MODEL_BYTES.get(name) or rng.randrange(1, 256 << 10 if name.endswith(".bin") else 2000))


def checkpoint_files(job: str, step: int) -> list[str]:
    """Every third checkpoint also has a tree of small files."""
    return [f"{job}/step-{step}/{name}" for name in SHARDS + SOURCES * (step % 3 == 0)]


class Journal:
    def __init__(self, directory: pathlib.Path, role: str) -> None:
        self.role, self.directory, self.path = role, directory, directory / f"{role}.jsonl"
        self.terminated = threading.Event()

    def add(self, event: str, **fields: object) -> None:
        with self.path.open("a") as file:
            file.write(json.dumps({"event": event, "time": time.time(), "pod": os.uname().nodename, **fields}) + "\n")

    def events(self, event: str) -> list[dict[str, Any]]:
        lines = self.path.read_text().split("\n")[:-1] if self.path.exists() else []
        return [entry for entry in map(json.loads, lines) if entry["event"] == event]

    def expect(self, holds: bool, what: str) -> None:
        if not holds:
            self.add("wrong", what=what)

    @contextlib.contextmanager
    def attempt(self, what: str) -> Iterator[None]:
        """Records a failure and goes on. The test decides whether a fault excuses it."""
        started = time.time()
        try:
            yield
        except Exception as error:  # deltalake raises plain Exceptions
            self.add("error", what=what, started=started, error=f"{type(error).__name__}: {error}"[:600])

    def pause(self, seconds: float) -> bool:
        """False once the pod is terminating."""
        return not self.terminated.wait(seconds)


def read_uncached(path: pathlib.Path) -> bytes:
    """Drops the file from the page cache afterwards, so that the next read reaches Larder again."""
    with path.open("rb") as file:
        data = file.read()
        os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
    return data


def write_synced(path: pathlib.Path, data: bytes, mode: str = "wb") -> None:
    with path.open(mode) as file:
        file.write(data)
        file.flush()
        os.fsync(file.fileno())


def untar(seed: int, root: pathlib.Path, names: list[str]) -> None:
    """tar syncs nothing, so only close protects these files."""
    archive = io.BytesIO()
    with tarfile.open(fileobj=archive, mode="w") as tar:
        for name in names:
            member, data = tarfile.TarInfo(name), content(seed, name)
            member.size = len(data)
            tar.addfile(member, io.BytesIO(data))
    done = subprocess.run(["tar", "xo", "-C", root], input=archive.getvalue(), stderr=subprocess.PIPE, check=False)
    if done.returncode:
        raise OSError(done.stderr.decode())


def save_checkpoint(journal: Journal, seed: int, out: pathlib.Path, step: int) -> None:
    (out / f"step-{step}").mkdir(parents=True)
    (out / "metrics").mkdir(exist_ok=True)
    names = checkpoint_files(out.name, step)
    for name in [*names[:len(SHARDS)], f"{out.name}/metrics/{step}.json"]:
        write_synced(out.parent / name, content(seed, name))
    if sources := names[len(SHARDS):]:
        journal.add("untar")
        untar(seed, out.parent, sources)
    write_synced(out / "latest.tmp", str(step).encode())
    (out / "latest.tmp").rename(out / "latest")
    write_synced(out / "log", f"{step}\n".encode(), "ab")
    journal.add("ack", step=step)
    oldest = journal.events("ack")[-KEPT_CHECKPOINTS:][0]["step"]
    for directory in out.glob("step-*"):
        if int(directory.name.removeprefix("step-")) < oldest:
            shutil.rmtree(directory)


def verify_checkpoints(journal: Journal, seed: int, out: pathlib.Path) -> None:
    """The last acknowledged checkpoints must be whole, also in a pod that has just started on another node."""
    steps = [entry["step"] for entry in journal.events("ack")]
    if not steps:
        return
    try:
        for name in (name for step in steps[-KEPT_CHECKPOINTS:] for name in checkpoint_files(out.name, step)):
            journal.expect(read_uncached(out.parent / name) == content(seed, name), f"the bytes of {name}")
        journal.expect(int((out / "latest").read_text()) >= steps[-1], f"latest is older than step {steps[-1]}")
        journal.expect(set((out / "log").read_text().split()) >= set(map(str, steps)), "the log lacks a step")
    except (FileNotFoundError, ValueError) as error:
        journal.add("wrong", what=str(error))


def training(journal: Journal, seed: int) -> None:
    """Shuffled epochs over /samples, and a checkpoint in /checkpoints/ROLE after every 50 samples."""
    out = pathlib.Path("/checkpoints", journal.role)
    first = max((entry["step"] for entry in journal.events("begin")), default=0) + 1
    epochs = (random.Random(f"{seed}/{epoch}").sample(SAMPLES, len(SAMPLES)) for epoch in itertools.count(first))
    order = itertools.chain.from_iterable(epochs)
    for step in itertools.count(first):
        with journal.attempt("restore"):
            verify_checkpoints(journal, seed, out)
        for name in itertools.islice(order, 50):
            with journal.attempt("read"):
                journal.expect(read_uncached(pathlib.Path("/samples", name)) == content(seed, name), f"the bytes of {name}")
            if not journal.pause(0.1):
                return
        journal.add("begin", step=step)
        with journal.attempt("checkpoint"):
            save_checkpoint(journal, seed, out, step)
            journal.add("progress")


def serving(journal: Journal, seed: int) -> None:
    """Reads ranges of a model that stays open for the pod's life, and loads a whole model now and then."""
    expected = {name: content(seed, name) for name in MODELS}
    rng, large = random.Random(seed), MODELS[-1]
    descriptor = os.open(f"/models/{large}", os.O_RDONLY)
    for cycle in itertools.count():
        with journal.attempt("read"):
            for name in MODELS if cycle % 30 == 0 else ():
                journal.expect(read_uncached(pathlib.Path("/models", name)) == expected[name], f"the bytes of {name}")
            for offset in rng.sample(range(MODEL_BYTES[large]), 5):
                journal.expect(os.pread(descriptor, 65536, offset) == expected[large][offset:offset + 65536], f"{large} at {offset}")
            os.posix_fadvise(descriptor, 0, 0, os.POSIX_FADV_DONTNEED)
            journal.add("progress")
        if not journal.pause(2):
            return


def caching(journal: Journal, seed: int) -> None:
    """Loads blocks from a Cache volume that is too small for all of them, and stores each that is missing."""
    pod = os.uname().nodename
    rng = random.Random(f"{seed}/{pod}")
    while journal.pause(1):
        name = rng.choice(BLOCKS)
        path = pathlib.Path("/blocks", name)
        with journal.attempt("load"), contextlib.suppress(FileNotFoundError):
            journal.expect(read_uncached(path) == content(seed, name), f"the bytes of {name}")
            journal.add("progress")
            continue
        with journal.attempt("store"):
            path.parent.mkdir(exist_ok=True)
            path.with_suffix(f".{pod}").write_bytes(content(seed, name))
            with contextlib.suppress(FileNotFoundError):  # it may have been evicted already
                path.with_suffix(f".{pod}").rename(path)


def delta_options(endpoint: str, key: str, secret: str) -> dict[str, str]:
    return {"aws_endpoint": endpoint, "aws_access_key_id": key, "aws_secret_access_key": secret, "aws_region": "us-east-1",
            "aws_allow_http": "true", "max_retries": "4", "retry_timeout": "20s"}


def verify_table(journal: Journal, url: str, table: int, options: dict[str, str]) -> None:
    """The table has each acknowledged row, no row twice, and no row that nobody wrote."""
    import deltalake  # only the pod of this tenant has it
    acknowledged, begun = ({entry["row"] for entry in journal.events(event) if entry["table"] == table} for event in ("ack", "begin"))
    if acknowledged:
        try:
            rows = deltalake.DeltaTable(f"{url}/t{table}", storage_options=options).to_pyarrow_table()["row"].to_pylist()
        except FileNotFoundError as error:  # no fault excuses a 404 for a committed file
            journal.add("wrong", what=str(error)[:600])
            return
        journal.expect(acknowledged <= set(rows) <= begun and len(rows) == len(set(rows)), f"{url}/t{table} has {sorted(rows)}")


def direct_options(journal: Journal) -> dict[str, str]:
    """The test writes the store's endpoint and current keys to store.json when the direct writer may start."""
    path = journal.directory / "store.json"
    return delta_options(*json.loads(path.read_text())) if path.exists() else {}


def tables(journal: Journal, _seed: int) -> None:
    """Two writers race to commit to one Delta table, one through the gateway and one directly to the store."""
    import deltalake
    import pyarrow
    gateway = delta_options(*(os.environ[f"AWS_{name}"] for name in ("ENDPOINT_URL", "ACCESS_KEY_ID", "SECRET_ACCESS_KEY")))

    def commit(url: str, options: dict[str, str], cycle: int, writer: str) -> None:
        entry = {"table": cycle // CYCLES_PER_TABLE, "row": f"{writer}-{cycle}"}
        journal.add("begin", cycle=cycle, **entry)
        with journal.attempt(writer):
            rows = pyarrow.table({"row": [entry["row"]]})
            deltalake.write_deltalake(f"{url}/t{entry['table']}", rows, mode="append", storage_options=options)
            journal.add("ack", **entry)

    with concurrent.futures.ThreadPoolExecutor(1) as pool:
        for cycle in itertools.count(max((entry["cycle"] for entry in journal.events("begin")), default=-1) + 1):
            table, direct = cycle // CYCLES_PER_TABLE, direct_options(journal)
            exists = any(entry["table"] == table for entry in journal.events("ack"))
            racer = pool.submit(commit, "s3://bucket/tables", direct, cycle, "direct") if direct and exists else None
            commit("s3://lake", gateway, cycle, "gateway")
            if racer:
                racer.result()
            with journal.attempt("query"):
                verify_table(journal, "s3://lake", table, gateway)
                if journal.events("ack")[-1]["row"].endswith(f"-{cycle}"):
                    journal.add("progress")
            if not journal.pause(5):
                return


def audit_tables(journal: Journal, _seed: int) -> None:
    """Verifies every table in the store itself. The test runs this on the host, at the end."""
    for table in {entry["table"] for entry in journal.events("ack")}:
        verify_table(journal, "s3://bucket/tables", table, direct_options(journal))


def main() -> None:
    role, seed = sys.argv[1:]
    journal = Journal(pathlib.Path(os.environ.get("JOURNAL", "/journal")), role.removeprefix("audit-"))
    signal.signal(signal.SIGTERM, lambda *_: journal.terminated.set())
    {"training": training, "tuning": training, "serving": serving, "caching": caching, "tables": tables,
     "audit-tables": audit_tables}[role](journal, int(seed))
    os._exit(0)  # the threads of deltalake can abort the interpreter's shutdown


if __name__ == "__main__":
    main()
