"""The rows of the table: each says what it measures and what it must reach, and answers a Figure."""

import collections
import contextlib
import functools
import shutil
import signal
import statistics
import time

import alluxio
import backups
import bills
import changes
import clouds
import colds
import copies
import default_costs
import disks
import engines
import far
import finds
import first_reads
import folders
import gateway
import groups
import hosts
import hots
import large_nodes
import listings
import machine
import metadata
import model_loads
import models
import partials
import patterns
import peers
import platforms
import pods
import programs
import read_costs
import restores
import rounds
import smalls
import spark
import staging
import tenants
import tls
import tracing
import training
import trees
import versus
import writes
from context import COLD, COLD_BYTES, GIB, HOT, HOT_BYTES, byte_rate, op_rate
from rounds import Figure

MIB = 1 << 20
CAP = 500_000_000  # bytes a second of the capped origin
FAR_CAP, FAR_FIRST_MS, FAR_CONNECTION = 600_000_000, 20, 90_000_000  # of the far one: in all, to the first byte, of each connection
FLUSHING_MAX = 0.03  # of the time of a pass
COLD_MEMORY = 2 * COLD_BYTES + 1024 * MIB  # page cache that a cold pass fills (the tier's file, the mounted file), and some
COLD_TITLE = f"cold sequential {COLD_BYTES >> 30} GiB"
SWEEP = (1, 2, 4, 8, 16, 32)  # connections
SINGLE_FLIGHT_READERS = 64
IDLE_S = 60

Row = collections.namedtuple("Row", "name title against unit must goal more_is_better by_name run")
ROWS = []


def row(name, title, against, must, goal, more_is_better=True, unit="", by_name=False):
    """Registers a row. The table shows them in the order they stand in here, and that is the order they run in. Without @must and
    @goal it shows a figure that nothing is asked of. With @by_name it runs only when it is named."""

    def register(run):
        ROWS.append(Row(name, title, against, unit, must, goal, more_is_better, by_name, run))
        return run

    return register


def row_of_several(twin, title):
    """Registers the row @twin for two and four at once: the same is asked of it."""
    like = next(r for r in ROWS if r.name == twin)
    return row(f"{twin}-jobs", title, like.against, like.must, like.goal)


# ---- hot ----


@row("hot-seq", "hot: sequential 1 MiB reads", "native ext4", 0.85, 1.0)
def hot_seq(ctx):
    return hots.figure(ctx, ctx.hot_files, ("--mode", "seq"), byte_rate, "GiB/s", GIB)


@row("hot-seq128k", "hot, complete: sequential 128 KiB", "native ext4", 0.85, 1.0)
def hot_seq128k(ctx):
    return hots.figure(ctx, ctx.hot_files, ("--mode", "seq", "--block", 128 << 10), byte_rate, "GiB/s", GIB)


@row("hot-rand4k", "hot: random 4 KiB reads", "native ext4", 0.88, 0.97)
def hot_rand4k(ctx):
    return hots.small_reads(ctx, ctx.hot_files)


@row("hot-rand4k-p99", "the same: p99 of a read", "native ext4", 1.3, 1.1, False)
def hot_rand4k_p99(ctx):
    return hots.with_several(lambda jobs: hots.slowest(ctx, jobs), max)


@row("hot-uring4k", "hot: random 4 KiB reads, io_uring at depth 32", "native ext4", 0.80, 0.92)
def hot_uring4k(ctx):
    return hots.small_reads(ctx, ctx.hot_files, "--depth", 32)


@row("hot-mmapseq", "hot: sequential mmap", "native ext4", 0.85, 0.97)
def hot_mmapseq(ctx):
    return hots.figure(ctx, ctx.hot_files, ("--mode", "mmapseq"), byte_rate, "GiB/s", GIB)


@row("hot-mmaprand", "hot: random mmap", "native ext4", 0.95, 1.0)
def hot_mmaprand(ctx):
    return hots.figure(ctx, ctx.hot_files, ("--mode", "mmaprand"), op_rate, "k pages/s", 1e3)


@row("hot-cpu", "hot, complete: CPU time a GiB, reader and node", "native ext4", 1.3, 1.05, False)
def hot_cpu(ctx):
    return hots.with_several(lambda jobs: hots.processor_time(ctx, jobs), max)


@row("hot-switches", "context switches of the worker meanwhile, above those of an idle one", "none", 0, 0, False)
def hot_switches(ctx):
    return hots.with_several(lambda jobs: hots.switches(ctx, jobs), max)


@row("hot-open", "opening a complete file that was closed a moment ago: p50", "", 80, 40, False, "us")
def hot_open(ctx):
    return hots.with_several(lambda jobs: hots.opens(ctx, jobs), max)


@row("dram-seq", "DRAM tier: sequential 1 MiB", "tmpfs with huge pages", 0.85, 1.0)
def dram_seq(ctx):
    return hots.figure(ctx, ctx.dram_files, ("--mode", "seq"), byte_rate, "GiB/s", GIB)


@row("dram-rand4k", "DRAM tier: random 4 KiB, one at a time", "tmpfs with huge pages", 0.85, 1.0)
def dram_rand4k(ctx):
    return hots.small_reads(ctx, ctx.dram_files)


@row("dram-mmapseq", "DRAM tier: a map from its beginning to its end", "tmpfs with huge pages", 0.85, 1.0)
def dram_mmapseq(ctx):
    return hots.figure(ctx, ctx.dram_files, ("--mode", "mmapseq"), byte_rate, "GiB/s", GIB)


@row("dram-mmaprand", "DRAM tier: random pages of a map", "tmpfs with huge pages", 0.85, 1.0)
def dram_mmaprand(ctx):
    return hots.figure(ctx, ctx.dram_files, ("--mode", "mmaprand"), op_rate, "k pages/s", 1e3)


@row("hot-files100k", "hot: 10,000 files of 100 KiB", "native ext4", 0.80, 1.0)
def hot_files100k(ctx):
    return smalls.figure(ctx, 10_000, 100 << 10)


@row("hot-files4k", "hot: 100,000 files of 4 KiB", "native ext4", 0.75, 0.95)
def hot_files4k(ctx):
    return smalls.figure(ctx, 100_000, 4 << 10)


@row("large-files100k", "hot: 100 KiB files in a LargeFiles mount", "native ext4", 0.20, 0.35)
def large_files100k(ctx):
    return smalls.figure(ctx, 10_000, 100 << 10, "LargeFiles")


@row("large-files4k", "10 000 files of 4 KiB in a mount for large files", "native ext4", 0.05, 0.10)
def large_files4k(ctx):
    return smalls.figure(ctx, 10_000, 4 << 10, "LargeFiles")


# ---- names ----


@row("ls-first", "first `ls -l` of a million files", "native ext4, listed before", 0.12, 0.25)
def ls_first(ctx):
    return folders.figure(ctx, "first")


@row("ls-again", "repeated `ls -l` of a million files", "native ext4", 0.7, 1.0)
def ls_again(ctx):
    return folders.figure(ctx, "again")


@row("names-again", "its names alone, again", "native ext4", 2.0, 3.0)
def names_again(ctx):
    return folders.figure(ctx, "names")


@row("stat-warm", "attributes of its files by path, at random, again", "native ext4", 0.75, 0.95)
def stat_warm(ctx):
    return folders.figure(ctx, "stat")


@row_of_several("ls-first", "a folder of 250 000 files listed by two and by four at once, for the first time: the worse")
def ls_first_jobs(ctx):
    return folders.shared(ctx, "first")


@row_of_several("ls-again", "the same from the third time on")
def ls_again_jobs(ctx):
    return folders.shared(ctx, "again")


@row_of_several("names-again", "its names alone, again")
def names_again_jobs(ctx):
    return folders.shared(ctx, "names")


@row_of_several("stat-warm", "attributes of its files by path, at random, again")
def stat_warm_jobs(ctx):
    return folders.shared(ctx, "stat")


# ---- files that are not complete ----


@row("partial-seq", "a file of which half is here: sequential 1 MiB", "FUSE server replying from a map of it", 0.9, 0.98)
def partial_seq(ctx):
    return partials.figure(ctx, "--block", MIB)


@row("partial-direct", "the same past the page cache: sequential 4 MiB", "FUSE server replying from a map of it", 0.9, 1.0)
def partial_direct(ctx):
    return partials.figure(ctx, "--block", 4 * MIB, "--direct")


@row("model-cold", "cold: mmap of 16 files of 512 MiB, with openWait", "sequential reads without openWait", 0.9, 0.98)
def model_cold(ctx):
    return models.figure(ctx, "cold")


@row("model-again", "the same by a second process", "native ext4", 0.95, 1.0)
def model_again(ctx):
    return models.figure(ctx, "again")


@row_of_several("model-cold", "the model cold, two and four files at a time: the worse")
def model_cold_jobs(ctx):
    return models.shared(ctx, "cold")


@row_of_several("model-again", "the same by other processes")
def model_again_jobs(ctx):
    return models.shared(ctx, "again")


# ---- nobody there ----


@row("restart", "worker killed: time to the next response, p50", "", 60, 20, False, "ms")
def restart(ctx):
    return hots.restarts(ctx)


STOPPED_READS = (("seq",), ("rand", "--bytes", 256 * MIB), ("mmapseq",), ("mmaprand", "--bytes", 256 * MIB))


@row("sigstop", "the same reads, supervisor, worker and mounter stopped: right sums", "reads", 1.0, 1.0)
def sigstop(ctx):
    mounted, native = ctx.hot_files()
    larder = ctx.hot()
    right = []
    for _ in range(ctx.rounds):
        wanted = [ctx.read(native, "--crc", "--mode", *words)["crc"][0] for words in STOPPED_READS]
        readers = [programs.HeldReader(ctx, mounted, words) for words in STOPPED_READS]
        larder.signal(signal.SIGSTOP)
        try:
            got = [reader.go() for reader in readers]
        finally:
            larder.signal(signal.SIGCONT)
            for reader in readers:
                reader.end()
        right.append(sum(g == w for g, w in zip(got, wanted)) / len(wanted))
    figure = Figure([min(right)], [f"{len(right)} times {len(STOPPED_READS)} reads: pread and map, in order and at random"])
    return figure


# ---- peers ----


# ---- cold ----


def cold_read(ctx, store, key, *options):
    """What the reader says of one sequential read through a mount that was made for it, over an empty cache; and flush_seconds."""
    with programs.Larder(ctx, store, *options) as larder:
        before = machine.flush_seconds(ctx.work)
        result = ctx.ours(lambda: ctx.read(larder.mount / key))
        result["flush_seconds"] = machine.flush_seconds(ctx.work) - before
        ctx.check_sum(larder.mount / key, key)
    return result


def cold_pass(ctx, store, key, *options):
    """Bytes a second of that."""
    return byte_rate(cold_read(ctx, store, key, *options))


def is_disturbed(result):
    """Whether the disk stood still for long: then the cap was not the limit of that pass."""
    return result["flush_seconds"] > FLUSHING_MAX * result["seconds"]


def capped_round(ctx, origin):
    """Passes until one is not disturbed, as many as a round whose limit drifts may take. The last one counts."""
    passes = [cold_read(ctx, origin, COLD)]
    while is_disturbed(passes[-1]) and len(passes) < rounds.TRIES:
        passes.append(cold_read(ctx, origin, COLD))
    return passes


def capped_row(ctx, cap, **origin_words):
    """The share of an origin's cap that a mount reaches."""
    ctx.drop_hot()
    ctx.copy(COLD)
    origin = programs.Origin(ctx, {COLD: COLD_BYTES}, cap, **origin_words)
    try:
        with machine.BackedMemory(COLD_MEMORY):
            done = [capped_round(ctx, origin) for _ in range(ctx.rounds)]
    finally:
        origin.stop()
    rates = [byte_rate(passes[-1]) for passes in done]
    rate = sorted(rates)[len(rates) // 2]
    each = ", ".join(" then ".join(f"{byte_rate(result) / cap:.3g} ({result['flush_seconds']:.2f} s)" for result in passes) for passes in done)
    return Figure([r / cap for r in rates], [f"the disk takes {machine.disk_rate(ctx.work) / 1e6:.0f} MB/s",
                                             f"each pass, and how long the disk was busy with flushes in it: {each}"],
                  ours=f"{rate / 1e6:.4g} MB/s", limit=f"{cap / 1e6:.4g} MB/s")


@row("peer-once", "8 nodes read one cold model: bytes from the store", "its size", 1.05, 1.0, more_is_better=False)
def peer_once(ctx):
    return peers.once(ctx)


@row("peer-spread", "the same with all links at 200 Mbit/s: time", "one node alone", 2, 1.2, more_is_better=False)
def peer_spread(ctx):
    return peers.spread(ctx)


@row("peer-epoch", "twice a node's tier on 4 nodes: second epoch from the store", "its size", 2, 0, more_is_better=False, unit="%")
def peer_epoch(ctx):
    return peers.epoch(ctx)


@row("peer-shaped", "sequential peer read over TLS, 2 Gbit/s link", "iperf3", 0.85, 0.97)
def peer_shaped(ctx):
    return peers.shaped(ctx)


@row("peer-unshaped", "sequential peer read over TLS, no limit", "curl from nginx over TLS", 0.9, 1.2)
def peer_unshaped(ctx):
    return peers.unshaped(ctx)


row("peer-fabric", "sequential peer read with --rdma on libfabric's tcp provider", "our plaintext TCP", 0.6, 1.0)(peers.fabric)


@row("peer-plaintext", "the same with --peer-plaintext", "curl from nginx over TLS", None, None)
def peer_plaintext(ctx):
    return peers.unshaped(ctx, "--peer-plaintext")


@row("peer-small", "shuffled 100 KiB files from a peer, 64 readers", "the same cold from the store", 2.5, 5)
def peer_small(ctx):
    return peers.small(ctx)


@row("peer-failover", "longest read while the owner is killed or frozen", "", 3, 0.5, more_is_better=False, unit="s")
def peer_failover(ctx):
    return peers.failover(ctx)


# ---- read patterns ----

for _name, _title, _against, _floor, _target, _unit, _run in (
    ("load-beside", "a load beside one cold reader, store 30 ms away", "the load alone", 0.6, 0.9, "", patterns.load_beside_reader),
    ("shuffle-torch", "cold PyTorch DataLoader epoch with LarderSampler, data twice the quota", "without it", 2, 5, "x", training.sampler),
    ("epoch-hits", "hit ratio of shuffled epochs on 4 nodes that hold half of the data", "the cached share", 0.85, 1, "", patterns.epoch_hits),
    ("epoch-hits-file", "the same for one file larger than a node's tier", "the cached share", 0.85, 1, "", patterns.large_file_hits),
    ("dlio-cold", "DLIO's UNet3D, scaled down, first epoch: accelerator utilization", "local files; rclone", None, None, "%",
     functools.partial(training.utilization, epoch=0)),
    ("dlio-warm", "its second epoch", "local files; rclone", 90, 95, "%", functools.partial(training.utilization, epoch=1)),
):
    row(_name, _title, _against, _floor, _target, unit=_unit, by_name=True)(_run)

for _name, _title, _against, _floor, _target, _unit, _run in (
    ("load-reader", "median latency of a cold reader beside a load", "the reader alone", 2, 1.2, "", patterns.reader_beside_load),
    ("peer-scan", "hot set fetched again after a scan through a peer", "its size", 10, 0, "%", patterns.scan_through_peers),
    ("peer-slow", "warm epoch with one of 4 nodes at 1% of its link: time", "a healthy cluster", 2, 1.2, "",
     functools.partial(changes.epoch_with_sick_node, sicken=changes.slow_link, warm=True)),
    ("peer-cut-off", "cold epoch with one of 4 nodes cut off from the store: time", "a healthy cluster", 2, 1.2, "",
     functools.partial(changes.epoch_with_sick_node, sicken=changes.cut_off, warm=False)),
    ("peer-rows", "warm 4 KiB rows from a peer: bytes moved", "bytes needed", 4, 1, "", patterns.rows_from_peer),
    ("peer-pause", "a reader that pauses 2.5 s after each 8 MiB from a peer: bytes moved", "bytes needed", 1.1, 1, "", patterns.pausing_reader),
    ("peer-slices", "a mapped quarter of each 16 MiB tensor from a peer: bytes moved", "bytes needed", 2, 1, "", patterns.tensor_slices),
    ("cold-columns", "2 of 100 Parquet columns in chunks of 64 KiB, by pyarrow: bytes moved", "bytes needed", 5, 2, "", patterns.parquet_columns),
    ("cold-rows", "cold 4 KiB rows of a large file, and headers of many: bytes moved", "one block a read", 2, 1, "", patterns.cold_rows),
    ("partial-cpu", "warm random 4 KiB reads of a partly cached file: CPU time", "a complete file without passthrough", 1.5, 1, "",
     patterns.partial_file_cpu),
    ("peer-drain", "fetched again after all 3 nodes are replaced by drains; worst of Snapshot, OnDemand, writable", "the cold read", 5, 0, "%",
     functools.partial(changes.refetched, replace=True)),
    ("peer-double", "the same after 3 nodes become 6", "the cold read", 5, 0, "%", functools.partial(changes.refetched, replace=False)),
    ("peer-hot-sent", "24 nodes read one file of 6 MiB, also on starved CPUs: copies sent by the busiest", "", 6, 2, "",
     functools.partial(changes.hot_file, from_store=False)),
    ("peer-hot-store", "the same: copies from the store", "", 1.5, 1, "", functools.partial(changes.hot_file, from_store=True)),
    ("disk-tiny", "disk space for 200,000 objects of 1 KiB, with the index", "their size", 2, 1.3, "", patterns.tiny_objects),
    ("idle-cpu", "a worker with 1,000 idle Datasets: CPU time", "one core", 2, 1, "%", changes.idle_datasets),
    ("idle-threads", "the same: threads per Dataset", "", 0.01, 0, "", changes.idle_threads),
    *changes.SCALE_ROWS,
):
    row(_name, _title, _against, _floor, _target, more_is_better=False, unit=_unit, by_name=True)(_run)


# ---- writes ----

row("write-back", "2 GiB and fsync, WriteBack, one copy", "the same disk natively", 0.5, 0.9)(writes.write_back)
row("write-copies", "the same with two copies, both on that disk", "the same disk natively", None, None)(writes.two_copies)
row("write-through", "1 GiB, WriteThrough over TLS", "s5cmd uploading the file", 0.7, 1.0)(writes.write_through)
row("write-checkpoint", "512 MiB until close returns, two copies, store at 50 MB/s", "s5cmd's upload", 3, 10, unit="x")(writes.checkpoint)
row("write-append", "bytes sent for a line appended to 1 GiB", "", 32, 6, more_is_better=False, unit="MiB")(writes.appended_bytes)
row("write-read", "warm read of a written file of 1 GiB", "native", 0.7, 1.0)(writes.read_back)
row("write-read-passthrough", "the same with passthrough (profile LargeFiles)", "native", 0.85, 1.0, by_name=True)(
    lambda ctx: writes.read_back(ctx, "  volume: {profile: LargeFiles}\n"))
row("write-scratch-read", "warm read of a Scratch file of 1 GiB", "native", 0.7, 1.0)(metadata.scratch_read)
row("write-stat", "warm stat of 2,000 written files, three levels deep", "native", 0.5, 1.0)(metadata.warm_stat)
metadata.register(row)
staging.register(row)
bills.register(row)
row("write-rename", "time of a rename while two other nodes cache the name", "while none does", 3, 1.5, False, "x")(metadata.watched_rename)
row("write-first-open", "first open and read among 10 M keys of a directory", "100 keys", 2, 1, False)(metadata.first_open)


# ---- S3 gateway ----


@row("s3-large", "warm GET of 256 MiB", "nginx with sendfile", 0.7, 1.0)
def s3_large(ctx):
    return gateway.large(ctx)


@row("s3-4k", "warm signed GETs of 4 KiB, 64 connections", "MinIO", 1.5, 5)
def s3_4k(ctx):
    return gateway.small(ctx, 4 << 10)


@row("s3-100k", "warm signed GETs of 100 KiB, 64 connections", "MinIO", 1.5, 5)
def s3_100k(ctx):
    return gateway.small(ctx, 100 << 10)


@row("s3-list", "listing 100,000 keys", "MinIO", 2, 10)
def s3_list(ctx):
    return gateway.listing(ctx)


@row("s3-memory", "peak memory of the worker with 500 active connections", "", 256, 256, False, "MiB")
def s3_memory(ctx):
    return gateway.memory(ctx)


row("sql-delta", "warm query of a Delta table of 48 commits through the gateway, preset Tables", "the store 20 ms away", 2, 5, unit="x",
    by_name=True)(engines.delta)
row("sql-duckdb", "warm SQL over partitioned Parquet, DuckDB through the gateway", "local files", 0.7, 0.95)(engines.duckdb)
row("sql-trino", "warm SQL over partitioned Parquet, Trino through the gateway", "the store 20 ms away", None, None)(engines.trino)
row("dataloader", "warm PyTorch DataLoader epoch: 2,000 JPEG files decoded by 2 workers", "local files", 0.9, 1.0)(engines.dataloader)

for module in (first_reads, model_loads, far, versus, read_costs, large_nodes, copies, backups, restores,
               default_costs, hosts, platforms, spark):
    module.register(row)
row("tls-small", "cold over TLS: 4,000 files of 100 KiB, shuffled, 64 readers", "s5cmd with 64 workers", 1.3, 2.5)(tls.small)
row("tls-traced", "the same with 1% of reads traced", "tracing off", 0.97, 1)(tracing.overhead)
row("tls-bypass", "cold over TLS: one file of 1 GiB through a cache of 512 MiB", "a cache that holds it", 0.7, 1.0)(tls.bypass)


@row("cold-capped", f"{COLD_TITLE}, origin capped at 500 MB/s", "the cap", None, None)
def cold_capped(ctx):
    return capped_row(ctx, CAP)


@row("cold-far", f"{COLD_TITLE}, origin capped at 600 MB/s, 90 MB/s a connection, 20 ms to the first byte", "the cap", None, None)
def cold_far(ctx):
    return capped_row(ctx, FAR_CAP, connection_rate=FAR_CONNECTION, first_byte_ms=FAR_FIRST_MS)


@row("cold-ramp", "from the first read of a cold file until that origin sends 90 % of its cap", "", None, None, False, "ms")
def cold_ramp(ctx):
    return colds.ramp(ctx, FAR_CAP, connection_rate=FAR_CONNECTION, first_byte_ms=FAR_FIRST_MS)


def ranges_pass(ctx, store, connections, check=False):
    """Bytes a second of parallel ranged requests, written to the tier's file system."""
    out = ctx.copies / "ranges.tmp"
    try:
        result = ctx.theirs(lambda: ctx.tool("larder-ranges", "--url", f"{store.url}/{programs.BUCKET}/{COLD}", "--size",
                                             COLD_BYTES, "--out", out, "--connections", connections))
        if check:
            ctx.check_sum(out, COLD)
    finally:
        out.unlink(missing_ok=True)
    return byte_rate(result)


@contextlib.contextmanager
def near_store(ctx, key=COLD):
    """versitygw with the file in memory, and memory for what a cold pass fills."""
    ctx.drop_hot()
    store = ctx.store(key)
    ctx.warm_store(key)
    with machine.BackedMemory(COLD_MEMORY):
        yield store


@row("cold-uncapped", f"{COLD_TITLE}, versitygw", "best of 1 to 32 ranged curls", None, None)
def cold_uncapped(ctx):
    with near_store(ctx) as store:
        rates = {n: ranges_pass(ctx, store, n, check=True) for n in SWEEP}
        best = sorted(rates, key=rates.get)[-2:]
        done = rounds.run(ctx.rounds, lambda: max(ranges_pass(ctx, store, n) for n in best),
                          lambda: cold_pass(ctx, store, COLD))
    figure = Figure.of_rounds(done, "MB/s", 1e6)
    swept = ", ".join(f"{n}: {rate / 1e6:.0f}" for n, rate in rates.items())
    node = statistics.median(c.cpu.get("larder-node", 0) for c in ctx.costs["ours"])
    figure.notes.insert(0, f"larder-node takes {node / (COLD_BYTES >> 30):.2f} s of processor time a GiB")
    figure.notes.insert(1, f"the disk takes {machine.disk_rate(ctx.work) / 1e6:.0f} MB/s")
    figure.notes.insert(0, f"connections and their MB/s when swept: {swept}; the better of the best two in each pass")
    return figure


@row("alluxio-cold", f"cold sequential {HOT_BYTES >> 30} GiB, versitygw", "Alluxio", 1.1, 1.3, unit="x", by_name=True)
def alluxio_cold(ctx):
    def peer_pass():
        with alluxio.Alluxio(ctx, store) as peer:
            rate = byte_rate(ctx.theirs(lambda: ctx.read(peer.mount / HOT)))
            ctx.check_sum(peer.mount / HOT, HOT)
        return rate

    with near_store(ctx, HOT) as store:
        done = rounds.run(ctx.rounds, lambda: cold_pass(ctx, store, HOT), peer_pass)
    return Figure.beside(done, "MB/s", 1e6, [alluxio.Alluxio.about()])


def beside_alluxio(ctx, kind):
    ctx.drop_hot()
    figure = finds.hot_files(ctx, (kind,))
    figure.notes.append(kind.about())
    return figure


@row("alluxio-hot", "hot: 4,000 files of 100 KiB, 32 readers", "Alluxio", 10.0, 20.0, unit="x", by_name=True)
def alluxio_hot(ctx):
    return beside_alluxio(ctx, alluxio.AlluxioAfresh)


@row("alluxio-kept", "the same, Alluxio with `kernel_cache`", "Alluxio", 10.0, 20.0, unit="x", by_name=True)
def alluxio_kept(ctx):
    return beside_alluxio(ctx, alluxio.Alluxio)


@row("without-uring", f"{COLD_TITLE}, versitygw, sized for 32 CPUs, tiers written without io_uring", "with it", 0.9, 1)
def without_uring(ctx):
    with near_store(ctx) as store:
        sides = [functools.partial(cold_pass, ctx, store, COLD, "--cpus=32", *off) for off in ([], ["--without=io_uring"])]
        return Figure.of_rounds(rounds.run(ctx.rounds, *sides), "MB/s", 1e6)


@row("single-flight", f"{SINGLE_FLIGHT_READERS} readers of one cold 1 GiB file: origin bytes", "the file's size", 1.01, 1.0, False)
def single_flight(ctx):
    ctx.drop_hot()
    ctx.copy(HOT)
    shares, seconds = [], []
    origin = programs.Origin(ctx, {HOT: HOT_BYTES})
    try:
        for _ in range(ctx.rounds):
            with programs.Larder(ctx, origin) as larder:
                origin.control("reset", "POST")
                result = ctx.ours(lambda: ctx.read(larder.mount / HOT, "--jobs", SINGLE_FLIGHT_READERS, "--crc"))
                if set(result["crc"]) != {ctx.sums[HOT]}:
                    raise RuntimeError(f"readers saw wrong bytes: {sorted(set(result['crc']))}")
                larder.wait_sealed(HOT_BYTES)
                shares.append(origin.bytes_sent() / HOT_BYTES)
                seconds.append(result["seconds"])
    finally:
        origin.stop()
    return Figure(shares, [f"{SINGLE_FLIGHT_READERS} readers done in {sorted(seconds)[len(seconds) // 2]:.3g} s; at most {max(shares):.4f}"])


@row("cold-small", f"{colds.SMALL_COUNT} files of 100 KiB, cold, {colds.SMALL_JOBS} readers",
     "as many bare connections that write files", None, None)
def cold_small(ctx):
    return colds.small(ctx)


@row("cold-first-byte", "a cold file of 4 KiB opened, read and closed: time above a bare request", "a kept connection", None, None, False, "ms")
def cold_first_byte(ctx):
    return colds.first_byte(ctx)


@row("cold-slow", "cold files of 4 KiB, 20 ms to the first byte of 99 of 100 requests, 200 ms of the last: p99.5", "the same without hedging",
     0.5, 0.2, False)
def cold_slow(ctx):
    return colds.slow_ones(ctx)


@row("cold-in-order", f"{colds.IN_ORDER} files of 100 KiB, cold, one after the other, {colds.FAR_MS} ms to the first byte",
     f"{colds.FAR_MS} ms each", None, None, unit="x")
def cold_in_order(ctx):
    return colds.in_order(ctx)


@row("cold-rand4k", f"cold random 4 KiB, one at a time, {colds.FAR_MS} ms to the first byte", f"{colds.FAR_MS} ms each", None, None)
def cold_rand4k(ctx):
    return colds.spots(ctx)


@row("cold-crowd", f"{colds.CROWD} readers of one cold file, origin capped at 100 MB/s: time", "one reader", 1.2, 1.05, False)
def cold_crowd(ctx):
    return colds.crowd(ctx)


# ---- listing ----

LISTED, LISTED_KEYS, LISTED_FIRST_MS = "train/x", 100_000, 50


def synced_listing(ctx, origin):
    """Keys a second from `larder up` of a new dataset to its mount: processes, listing, manifest, head."""

    def up():
        start = time.monotonic()
        larder.up()
        return {"seconds": time.monotonic() - start, "cpu_seconds": 0.0}

    larder = programs.Larder(ctx, origin)
    try:
        result = ctx.ours(up)
        for i in (0, 77_777, LISTED_KEYS - 1):
            if (larder.mount / f"{LISTED}-{i:07d}").stat().st_size != 4096:
                raise RuntimeError(f"key {i} is not right in the mount")
    finally:
        larder.down()
    return LISTED_KEYS / result["seconds"]


def rclone_listing_rate(ctx, origin):
    start = time.monotonic()
    count = programs.rclone_listing(ctx, origin)
    if count != LISTED_KEYS:
        raise RuntimeError(f"rclone counted {count} keys")
    return count / (time.monotonic() - start)


@row("cold-listing", "cold listing of 100,000 keys, 50 ms to the first byte of a page: `larder up` to the mount", "rclone lsf", None, None)
def cold_listing(ctx):
    ctx.drop_hot()
    programs.rclone()  # installed outside the timed passes
    origin = programs.Origin(ctx, {LISTED: f"4096x{LISTED_KEYS}"}, first_byte_ms=LISTED_FIRST_MS)
    try:
        done = rounds.run(ctx.rounds, lambda: rclone_listing_rate(ctx, origin), lambda: synced_listing(ctx, origin))
    finally:
        origin.stop()
    return Figure.of_rounds(done, "k keys/s", 1e3)


row("list-tree", "`larder up` on 1 M keys in 1,000 directories, 30 ms a page", "one paginator", 4, 15, unit="x", by_name=True)(
    functools.partial(listings.listing, False))
row("list-flat", "the same in one directory", "one paginator", None, None, unit="x", by_name=True)(functools.partial(listings.listing, True))
row("event-time", "one new key among 1 M: from its event to the mount", "", 5, 1, False, "s")(listings.event_seconds)
row("event-requests", "the same: requests to the store", "", 5, 1, False)(listings.event_requests)


# ---- other stores and sync modes ----

for _kind, _server, _peer in ("gcs", "fake-gcs-server", "rclone copy"), ("azure", "Azurite", "rclone copy"), ("hdfs", "WebHDFS", "curl"):
    for _shape, _files in ("large", "512 MiB"), ("small", "2,000 files of 100 KiB"):
        row(f"{_kind}-{_shape}", f"a cold read of {_files} from {_server}, 20 ms away", _peer, 0.8, 1.3, by_name=True)(
            functools.partial(clouds.cold, _kind, _shape))
row("gcs-limit", "the limit of gcs-large: curl beside a FUSE server that does nothing", "rclone copy", None, None, by_name=True)(clouds.bare_gcs)
row("demand-first", "OnDemand: `larder up` to the first byte, 10 M keys", "100 keys", 1.5, 1.0, False)(clouds.first_byte)
row("demand-warm", "warm stat and read, the slower of Lookup and OnDemand", "Snapshot with LargeFiles", 0.8, 1.0)(clouds.warm)
row("demand-memory", "OnDemand: the worker while 1 M names are listed", "peak RSS", 256, 256, False, "MiB")(clouds.walk_memory)


# ---- disks ----


@row("larger-seq", "files of three times the DRAM tier, fio 1 MiB in order, page cache dropped", "native ext4", 0.85, 0.97)
def larger_seq(ctx):
    return disks.larger_seq(ctx)


@row("larger-rand4k", "the same, fio 4 KiB at random, 32 at once", "native ext4", 0.80, 0.95)
def larger_rand4k(ctx):
    return disks.larger_rand(ctx)


@row("disk-written", "bytes written to the disk for files of 64 MiB", "their bytes", 1.05, 1.01, False)
def disk_written(ctx):
    return disks.written(ctx)


@row("disk-used", "what a full tier uses of its disk", "its limit", 0.95, 0.98)
def disk_used(ctx):
    return disks.used(ctx)


# ---- policy ----

FIVE_TRACES = ("zipf-0.9", "zipf-scan", "loop", "shuffle", "public")


def best_of(policies):
    """The best hit ratio of a policy that can be had (Belady's knows the future) other than ours."""
    return max(value["hit"] for name, value in policies.items() if name not in ("larder", "belady"))


@row("policy-hits", "worst hit ratio on five traces, with 10% and 50% cached", "best other policy of the simulator", 0.95, 0.98)
def policy_hits(ctx):
    result = ctx.tool("larder-policy", "--no-speed", "--file", programs.public_trace())
    ratios, notes = [], [f"seed {result['seed']}; hit ratios, then ours / best other; Belady is a bound"]
    for trace in result["traces"]:
        policies = trace["policies"]
        ours, best = policies["larder"]["hit"], best_of(policies)
        ratio = ours / best if best else 1.0  # a loop much longer than the room: nobody else hits at all
        if trace["name"] in FIVE_TRACES:
            ratios.append(min(ratio, 1.0))
        words = ", ".join(f"{name} {value['hit']:.4f}" for name, value in policies.items())
        notes.append(f"{trace['name']} at {trace['room_of_100']} %: {words}; {ratio:.3f}")
    return Figure([min(ratios)], notes)


@row("policy-speed", "lookups a second a core, a million objects", "", 3.0, 10.0, unit="M/s")
def policy_speed(ctx):
    speeds = [ctx.tool("larder-policy", "--no-traces")["speed"] for _ in range(ctx.rounds)]
    evict = sorted(speed["evict_ns"] for speed in speeds)[len(speeds) // 2]
    return Figure([speed["lookups_per_s"] / 1e6 for speed in speeds],
                  [f"under an uncontended lock, Zipf 0.9; a victim and the object in its place {evict:.0f} ns"])


# ---- tables ----

TABLES, TABLES_CHANGES = 10_000_000, 10_000  # files, and those of them that the second version has otherwise
TABLES_MEMORY = 6 << 30  # page cache that 10 M files fill: the builder's spool and the chunks of both versions
LARGE = 100_000_000
LARGE_DISK = 24 << 30  # bytes: spool and chunks


def tables_runs(ctx):
    """The same two versions of 10 M files a few times over: four rows look at them."""
    if not ctx.tables:
        with machine.BackedMemory(TABLES_MEMORY):
            ctx.tables = [ctx.make_tables("--count", TABLES, "--changes", TABLES_CHANGES) for _ in range(min(3, ctx.rounds))]
    return ctx.tables


def build_costs(results):
    """What the builds took besides time, in words."""
    cpu = sorted(r["build_cpu_s"] / r["files"] for r in results)[len(results) // 2]
    return f"{cpu * 1e9:.0f} ns of CPU a file, at most {max(r['memory'] for r in results) / MIB:.3g} MiB of memory"


@row("tables-bytes", "manifest size per file, 10 million files", "", 44, 32, False, "B")
def tables_bytes(ctx):
    runs = tables_runs(ctx)
    result = runs[0]
    return Figure([result["bytes"] / result["files"]],
                  [f"{result['chunks']} chunks; {TABLES_CHANGES} changes among them add {result['added_bytes'] / MIB:.3g} MiB"])


@row("tables-contents", "the same of the files that Debian's packages hold (Contents-amd64)", "", 60, 44, False, "B")
def tables_contents(ctx):
    result = ctx.make_tables("--paths", programs.debian_contents(), "--count", LARGE, "--changes", 0)
    return Figure([result["bytes"] / result["files"]],
                  [f"{result['files']:,} files in {result['entries'] - result['files']:,} folders".replace(",", " ")])


def tables_tree(name, title, tree, random_words):
    @row(name, f"the same of {title}", "", None, None, False, "B")
    def run(ctx):
        paths = trees.write(tree, ctx.work / name)
        try:
            result = ctx.make_tables("--paths", paths, "--count", LARGE, "--changes", 0)
        finally:
            paths.unlink()
        count = f"{result['files']:,} files in {result['entries'] - result['files']:,} folders".replace(",", " ")
        return Figure([result["bytes"] / result["files"]], [f"{count}; nothing can shorten the 16 of a validator{random_words}"])

    return run


tables_tree("tables-imagenet", "an ImageNet-like tree (n01440764/n01440764_10026.JPEG)", trees.imagenet, "")
tables_tree("tables-lake", "a lake partitioned as Hive does (year=/month=/day=/part-00000-UUID-c000.snappy.parquet)", trees.lake,
            f" and the 15 of a UUID for {trees.LAKE_PARTS} files")
tables_tree("tables-hub", "a cache of Hugging Face's (models--org--name/snapshots/SHA/..., blobs/SHA)", trees.hub,
            ", and half of the files are named by a random 20 or 32")
tables_tree("tables-uuid", "random UUIDs in one folder", trees.uuids, " and the 15 of a UUID, less about 2 for their order")


@row("tables-build", "a manifest of 10 M files, listed in order: files a second", "", 1.0, 3.0, unit="M/s")
def tables_build(ctx):
    runs = tables_runs(ctx)
    return Figure([r["files"] / r["build_s"] / 1e6 for r in runs], [build_costs(runs)])


@row("tables-decode", "the entries of 10 M files decoded in order, warm", "", 50, 120, unit="M/s")
def tables_decode(ctx):
    return Figure([r["entries"] / r["decode_s"] / 1e6 for r in tables_runs(ctx)], ["one thread"])


@row("tables-diff", "two versions of 10 M files compared, 0.1 % of them changed", "", 1.0, 0.3, False, "s")
def tables_diff(ctx):
    runs = tables_runs(ctx)
    if any(r["changed"] != TABLES_CHANGES for r in runs):
        raise RuntimeError(f"{[r['changed'] for r in runs]} changes were found of {TABLES_CHANGES}")
    return Figure([r["diff_s"] for r in runs])


@row("tables-lookup", "path lookup among 100 million files, p50", "", 6, 3, False, "us")
def tables_lookup(ctx):
    if shutil.disk_usage(ctx.work).free < LARGE_DISK:
        raise programs.Missing(f"100 M entries need {LARGE_DISK >> 30} GiB of disk")
    result = ctx.make_tables("--count", LARGE, "--changes", 0)
    notes = [f"p99 {result['lookup_p99_us']:.3g} us; {result['bytes'] / result['files']:.3g} bytes a file",
             f"built by {result['files'] / result['build_s'] / 1e6:.2g} M/s, decoded by "
             f"{result['entries'] / result['decode_s'] / 1e6:.3g} M/s, {build_costs([result])}"]
    return Figure([result["lookup_p50_us"]], notes)


# ---- masters ----

row("master-commits", "three masters: commits per second, 256 clients", "etcd", 3, 10, unit="x")(groups.commits)
row("master-sync", "one client: p50 of a commit", "fdatasync, three writers", 3, 2, False, "x")(groups.one_client_beside_the_disk)
row("master-one", "the same", "etcd", 0.7, 0.4, False, "x")(groups.one_client)
row("master-reads", "linearizable reads a second, 256 clients", "etcd", 3, 10, unit="x")(groups.reads)
row("master-heads", "a head to 500 watchers: p99", "", 0.5, 0.1, False, "s")(lambda ctx: groups.heads(ctx, 500, 5))
row("master-heads5k", "the same to 5,000", "", 2, 0.5, False, "s", by_name=True)(lambda ctx: groups.heads(ctx, 5000, 1))
row("master-sim", "steps of the simulator a second, one core", "", 100, 400, unit="k/s")(groups.simulator)
row("master-empty", "a master that holds nothing", "RssAnon", 32, 16, False, "MiB")(lambda ctx: groups.memory(ctx, 0))
row("master-full", "one with 100,000 datasets", "RssAnon", 256, 96, False, "MiB")(lambda ctx: groups.memory(ctx, 100_000))
row("master-restart", "a start with 1 M entries since the snapshot", "", 5, 1, False, "s")(groups.restart)
row("write-files", "written files in one Dataset, master under 1 GiB and restarting in 10 s", "", 10, 50, unit="M", by_name=True)(
    groups.written_files)


@row("master-fail", "leader killed: time to the next commit, p50", "", 2, 0.5, False, "s")
def master_fail(ctx):
    return Figure([statistics.median(groups.failovers(ctx))], ["of a client that starts then"])


@row("master-fail-p99", "the same: p99", "", 3, 1, False, "s")
def master_fail_p99(ctx):
    return Figure([groups.failovers(ctx)[-2]])


# ---- memory ----


@row("memory-idle", "larder-node memory, idle", "", 32, 16, False, "MiB")
def memory_idle(ctx):
    ctx.drop_hot()
    with programs.Larder(ctx, ctx.store(HOT)) as larder:
        fresh = machine.own_memory(larder.of("larder-node")) / MIB
        ctx.check_sum(larder.mount / HOT, HOT)
        time.sleep(IDLE_S)
        idle = machine.own_memory(larder.of("larder-node")) / MIB
    return Figure([idle], [f"{fresh:.3g} MiB once mounted, {idle:.3g} MiB 60 s after a cold read of 1 GiB"])


@row("memory-serving", "larder-node memory, peak during the run", "", 256, 128, False, "MiB")
def memory_serving(ctx):
    """By itself it serves a cold file to many readers; after other rows it tells their peak."""
    if not ctx.peak_node:
        with programs.Larder(ctx, ctx.store(COLD)) as larder:
            ctx.ours(lambda: ctx.read(larder.mount / COLD, "--jobs", SINGLE_FLIGHT_READERS))
        ctx.peak_node = ctx.watch.take_peaks().get("larder-node", 0)
    return Figure([ctx.peak_node / MIB], [f"sampled every {machine.Watch.PERIOD_S * 1e3:.0f} ms"])


# ---- in Kubernetes; last, since an idle cluster takes a tenth of a processor ----

row("pod-seq", "hot, in a pod: sequential 1 MiB reads", "hostPath", 0.80, 0.97)(
    lambda ctx: pods.hot(ctx, "seq", byte_rate, "GiB/s", GIB))
row("pod-rand4k", "hot, in a pod: random 4 KiB reads", "hostPath", 0.85, 0.97)(pods.small_reads)
row("pod-mmap", "in a pod, hot, complete: random pages of a map", "hostPath", 0.95, 1.0)(
    lambda ctx: pods.hot(ctx, "mmaprand", op_rate, "k pages/s", 1e3))
row("pod-start", "added time from pod creation to first byte, warm node", "emptyDir", 1.0, 0.3, False, "s")(pods.starts)
row("pod-publish", "NodePublishVolume of a session that is open: p50", "", 50, 15, False, "ms")(pods.publish)
row("pod-crowd", f"{pods.CROWD} of them at once", "", 2, 0.5, False, "s")(pods.crowd)
for _name, _must, _goal in ("operator", 24, 12), ("csi", 32, 20), ("mounter", 2, 1), ("node", 32, 16), ("master", 32, 16):
    row(f"idle-{_name}", f"the pod of larder-{_name}, at rest after that", "RssAnon", _must, _goal, False, "MiB")(functools.partial(pods.memory, _name))
row("idle-requests", "requests to the API server a minute: 3 nodes, 10 Datasets", "", 60, 20, False)(pods.requests_a_minute)
row("image-mounter", "the mounter's image, unpacked", "", 2, 1, False, "MB")(functools.partial(pods.image_size, ["mounter"]))
row("image-others", "the largest of the others", "", 60, 40, False, "MB")(
    functools.partial(pods.image_size, ["node", "csi", "master", "operator"]))
platforms.register_pods(row)
tenants.register(row)
