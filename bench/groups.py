"""Three masters, and three members of etcd, on the loopback and the same disk, with certificates of one authority; one load for both."""

import contextlib
import json
import multiprocessing
import os
import pathlib
import signal
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request

import machine
import programs
import rounds
from context import Context
from rounds import Figure

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parent.parent / "e2e/support"))
import loads  # noqa: E402 # pylint: disable=wrong-import-position
import masters  # noqa: E402 # pylint: disable=wrong-import-position

PASS_MS = 2000
CROWD = ("--clients", 256, "--connections", 4)
KEYS = 1000
KILLS = 100
RESTART_ENTRIES = 1_000_000
WRITTEN_FILES = int(os.environ.get("LARDER_FILES", "10000000"))
CALLED_FILES = min(WRITTEN_FILES, int(os.environ.get("LARDER_CALLED_FILES", "128000")))  # the others are seeded
WRITTEN_RESTART_S = 10


@contextlib.contextmanager
def group(ctx, *words, count=3):
    """Each is started with @words."""
    os.environ["LARDER_BUILD"] = str(ctx.build)

    class Master(masters.Master):
        def start(self, *more):
            return super().start(*words, *more)

    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        made = masters.Group(pathlib.Path(folder), count, kind=Master)
        try:
            yield made
        finally:
            made.end()


def leader_first(three):
    leader = three.leader()
    return [m.address for m in sorted(three.masters.values(), key=lambda m: m.number != leader)]


class Etcd:
    """With what Debian ships it with, and mutual TLS for clients and between members."""

    def __init__(self, beside):
        identity = beside.authority.identity("master", "etcd")
        self.ports = [[programs.free_port() for _ in range(3)] for _ in range(3)]  # clients, members, metrics
        self.processes = []
        everybody = ",".join(f"m{i}=https://127.0.0.1:{ports[1]}" for i, ports in enumerate(self.ports))
        tls = [f"--{side}{word}" for side in ("", "peer-") for word in (
            f"cert-file={identity}/tls.crt", f"key-file={identity}/tls.key", f"trusted-ca-file={identity}/ca.crt", "client-cert-auth")]
        for i, (client, peer, metrics) in enumerate(self.ports):
            client, peer = f"https://127.0.0.1:{client}", f"https://127.0.0.1:{peer}"
            self.processes.append(subprocess.Popen(
                [programs.etcd(), f"--name=m{i}", f"--data-dir={beside.folder}/etcd-{i}", f"--initial-cluster={everybody}", *tls,
                 f"--listen-client-urls={client}", f"--advertise-client-urls={client}", f"--listen-peer-urls={peer}",
                 f"--initial-advertise-peer-urls={peer}", f"--listen-metrics-urls=http://127.0.0.1:{metrics}"],
                stderr=subprocess.DEVNULL))

    def leader_first(self):
        def leads(ports):
            with contextlib.suppress(OSError), urllib.request.build_opener(urllib.request.ProxyHandler({})).open(
                    f"http://127.0.0.1:{ports[2]}/metrics", timeout=5) as answer:
                return b"\netcd_server_is_leader 1" in answer.read()
            return False
        programs.wait_until("etcd", lambda: any(map(leads, self.ports)), process=self.processes[0])
        return [f"127.0.0.1:{ports[0]}" for ports in sorted(self.ports, key=lambda ports: not leads(ports))]

    def close(self):
        for process in self.processes:
            process.kill()
            process.wait()


def beside_etcd(ctx, words, rate, unit):
    """How many times etcd's @rate ours is."""
    with group(ctx) as three, contextlib.closing(Etcd(three)) as etcd:
        def ours(*more):
            return loads.run_load(three, "--cold", KEYS, *more, addresses=leader_first(three))

        def theirs(*more):
            return loads.run_load(three, "--cold", KEYS, *more, "--etcd", addresses=etcd.leader_first())

        for side in (ours, theirs):
            side("--in-order", "--count", 5 * KEYS, *CROWD)
        done = rounds.run(ctx.rounds, lambda: rate(ctx.ours(lambda: ours("--ms", PASS_MS, *words))),
                          lambda: rate(ctx.theirs(lambda: theirs("--ms", PASS_MS, *words))))
    version = subprocess.run([programs.etcd(), "--version"], capture_output=True, text=True, check=True).stdout.split()[2]
    return Figure.beside(done, unit, 1000, [f"etcd {version}"])


def commits(ctx):
    return beside_etcd(ctx, CROWD, lambda r: r["writes"] / r["seconds"], "k/s")


def reads(ctx):
    return beside_etcd(ctx, (*CROWD, "--reads", 100), lambda r: r["reads"] / r["seconds"], "k/s")


def as_times(figure):
    """A figure of rates as one of how long each takes."""
    times = Figure([1 / value for value in figure.values], figure.notes,
                   *(f"{1 / float(words.split()[0]):.3g} ms" for words in (figure.ours, figure.limit)))
    times.steady = figure.steady
    return times


def one_client(ctx):
    return as_times(beside_etcd(ctx, ("--clients", 1), lambda r: 1e9 / r["writes_p50_ns"], "k/s"))


def sync_p50(path):
    """Of a sector written into blocks that were written before, as a log does it."""
    with open(path, "wb", buffering=0) as file:
        file.write(bytes(8 << 20))
        os.fsync(file.fileno())
        times, end = [], time.monotonic() + PASS_MS / 1000
        while (began := time.monotonic()) < end:
            os.pwrite(file.fileno(), b"x" * 512, len(times) * 512 % (8 << 20))
            os.fdatasync(file.fileno())
            times.append(time.monotonic() - began)
    return statistics.median(times)


def one_client_beside_the_disk(ctx):
    with multiprocessing.get_context("spawn").Pool(3) as writers, group(ctx) as three:
        def disk():
            return 1 / statistics.mean(writers.map(sync_p50, [three.folder / f"writer-{i}" for i in range(3)], chunksize=1))

        def ours():
            result = ctx.ours(lambda: loads.run_load(three, "--clients", 1, "--ms", PASS_MS, addresses=leader_first(three)))
            return 1e9 / result["writes_p50_ns"]

        return as_times(Figure.of_rounds(rounds.run(ctx.rounds, disk, ours), "k/s", 1000))


def heads(ctx, count, a_second):
    with group(ctx) as three:
        loads.fill(three, "heads", 1)
        with contextlib.closing(loads.Fleet(three, count, patience_s=300)) as fleet:
            fleet.attached()
            now = fleet.hear_heads("heads", 20, a_second)
    return Figure([now["heads_p99_ns"] / 1e9],
                  [f"from the question MoveHead, chunks made durable in it; p50 {now['heads_p50_ns'] / 1e6:.3g} ms of {now['heads']}"])


def memory(ctx, datasets):
    with group(ctx) as three:
        if datasets:
            loads.fill(three, "many", datasets)
        three.settle()
        return Figure([max(loads.own(m)[0] for m in three.masters.values()) / (1 << 20)], ["the most of the three"])


def simulator(ctx):
    def steps_a_second(seed):
        began = time.monotonic()
        subprocess.run([ctx.build / "metadata/larder-sim", "--seed", str(seed), "--steps", "500000"], stdout=subprocess.DEVNULL, check=True)
        return 500 / (time.monotonic() - began)
    return Figure([steps_a_second(seed + 1) for seed in range(ctx.rounds)])


def restart(ctx):
    """Until it has applied all again. As they are shipped, masters take a snapshot every 16,384 entries."""
    with group(ctx, "--snapshot-entries", str(1 << 20)) as three:
        loads.run_load(three, "--count", RESTART_ENTRIES, *CROWD, addresses=leader_first(three))
        three.settle()
        master, times = three.masters[three.leader() % 3 + 1], []
        was = three.standing()[master.number]
        if was["applied"] - was["snapshot"] < RESTART_ENTRIES:
            raise RuntimeError("a snapshot was taken on the way")
        for _ in range(ctx.rounds):
            master.end(signal.SIGKILL)
            began = time.monotonic()
            master.start()
            programs.wait_until("the master", lambda: three.standing().get(master.number, {}).get("applied", 0) >= was["applied"], 120)
            times.append(time.monotonic() - began)
    return Figure(times, ["its files are in the page cache"])


def written_files(ctx: Context) -> Figure:
    """Millions of files in one Scratch Dataset, or 0 if the master needed 1 GiB or over 10 s to restart. It runs once."""
    words = ("--metadata-limit", str(WRITTEN_FILES * 800)) if WRITTEN_FILES > 10_000_000 else ()
    with group(ctx, *words, count=1) as one:
        master = one.masters[1]

        def tool(*more: object) -> bytes:
            command = [ctx.build / "bench/larder-namespace", master.address, one.authority.identity("node", "n"), *more]
            return subprocess.run(list(map(str, command)), stdout=subprocess.PIPE, check=True).stdout

        def replica() -> dict[str, int]:
            return dict(next(iter(one.standing().get(1, {}).get("data_groups", [])), {}))

        namespace = int(tool("create", one.authority.identity("operator", "o")))
        stores = master.state / "group-1/snapshots"
        programs.wait_until("the store", (stores / "store.snap").exists, 60)
        master.end()
        seeded = WRITTEN_FILES - CALLED_FILES
        store = next(stores.glob("store-*")).name
        subprocess.run([ctx.build / "bench/larder-seed", stores, store, str(namespace), str(seeded)], check=True)
        master.start()
        filled = json.loads(tool(namespace, CALLED_FILES, "batched"))
        if filled["files"] != WRITTEN_FILES:
            raise RuntimeError(f"the Dataset has {filled['files']} files")
        before, memory = replica(), machine.peak_memory(master.process.pid)
        master.end(signal.SIGKILL)
        disk = 0
        for path in filter(pathlib.Path.is_file, master.state.rglob("*")):
            disk += path.stat().st_blocks * 512
            with path.open("rb") as file:
                os.fsync(file.fileno())
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)
        began = time.monotonic()
        master.start()
        programs.wait_until("the master", lambda: replica().get("applied", 0) > before["applied"], 600)
        seconds = time.monotonic() - began
        if replica()["hash"] != before["hash"]:
            raise RuntimeError("the state has changed in the restart")
        memory = max(memory, machine.peak_memory(master.process.pid))
    fits = memory < 1024 and seconds <= WRITTEN_RESTART_S
    return Figure([WRITTEN_FILES / 1e6 * fits],
                  [f"peak memory {memory} MiB; restart after kill -9 with a cold page cache {seconds:.1f} s; disk {disk >> 20} MiB; "
                   f"state {before['state_bytes'] >> 20} MiB; {seeded} files were put directly into the store, and then "
                   f"{CALLED_FILES} created by batched calls to one master, at {filled['files_per_second']} a second, "
                   "without FUSE or file data"])


def failovers(ctx):
    """Seconds from each kill to the next commit, sorted. Measured once for both rows."""
    if ctx.failovers:
        return ctx.failovers
    with group(ctx) as three:
        for _ in range(KILLS):
            three.settle()
            leader = three.masters[three.leader()]
            began = time.monotonic()
            leader.end(signal.SIGKILL)
            loads.run_load(three, "--clients", 1, "--count", 1)
            ctx.failovers.append(time.monotonic() - began)
            leader.start()
    ctx.failovers.sort()
    return ctx.failovers
