"""Reads of files that are complete: a mount beside the file system under it, one, two and four readers; and what opens and restarts take."""

import concurrent.futures
import multiprocessing
import os
import signal
import statistics
import time

import machine
import programs
import rounds
from context import GIB, HOT, SECTION_S, op_rate
from rounds import Figure

JOBS = (2, 4)  # beside one reader
TURNS, TURN_S = 4, 0.2  # for each round: many short ones tell a hundredth from the noise
OPENS, KILLS = 2000, 11
LIVED_S = 0.3  # a worker that dies sooner is taken to be in a crash loop, and its successor waits


def middle(results, name):
    return statistics.median(result[name] for result in results)


def worst_of(counts, measure, worst=min):
    """The worst figure of @measure(jobs) for these numbers of jobs, with all in a note."""
    each = {jobs: measure(jobs) for jobs in counts}
    result = worst(each.values(), key=lambda one: one.value)
    result.notes.insert(0, ", ".join(f"{jobs} at once {one.value:.3g}" for jobs, one in each.items()))
    return result


def with_several(measure, worst=min):
    """Of one, two and four readers."""
    return worst_of((1, *JOBS), measure, worst)


def figure(ctx, files, words, rate, unit, scale):
    """The files that @files makes, read as @words say."""
    mounted, native = files()
    words = (*words, "--seconds", SECTION_S)
    for path in (mounted, native):  # once untimed, so that the first round is like the others
        ctx.read(path, *words)

    def measure(jobs):
        mine, theirs = [], []

        def ours():
            mine.append(ctx.ours(lambda: ctx.read(mounted, *words, "--jobs", jobs)))
            return rate(mine[-1])

        def limit():
            theirs.append(ctx.theirs(lambda: ctx.read(native, *words, "--jobs", jobs)))
            return rate(theirs[-1])

        result = Figure.of_rounds(rounds.run(ctx.rounds, limit, ours), unit, scale)
        result.notes.insert(0, f"p50 {middle(mine, 'p50_us'):.4g} us (native {middle(theirs, 'p50_us'):.4g}), "
                               f"p99 {middle(mine, 'p99_us'):.4g} us ({middle(theirs, 'p99_us'):.4g})")
        return result

    return with_several(measure)


def small_reads(ctx, files, *words, passed_through=programs.file_passed_through):
    """Random reads of 4 KiB, where the kernel's way from a mount to the file below it counts: so also beside a server that has only that."""
    words = ("--mode", "rand", *words)
    result = figure(ctx, files, words, op_rate, "k reads/s", 1e3)
    mounted, native = files()
    count = TURNS * ctx.rounds
    said = []
    with passed_through(ctx, native) as bare:
        for jobs in (1, *JOBS):
            turns = [[op_rate(ctx.read(path, *words, "--seconds", TURN_S, "--jobs", jobs)) for path in (mounted, native, bare)]
                     for _ in range(count)]
            ours, most = (statistics.median(turn[i] / turn[1] for turn in turns) for i in (0, 2))
            said.append(f"{jobs} reading {most:.3g} ({ours:.3g})")
    result.notes.append(f"in {count} turns of all three, a server that only passes the native file through (and ours), of native: {', '.join(said)}")
    return result


def slowest(ctx, jobs):
    """p99 of random reads, ours over native."""
    mounted, native = ctx.hot_files()
    words = ("--mode", "rand", "--seconds", SECTION_S, "--jobs", jobs)
    done = rounds.run(ctx.rounds, lambda: 1 / ctx.theirs(lambda: ctx.read(native, *words))["p99_us"],
                      lambda: 1 / ctx.ours(lambda: ctx.read(mounted, *words))["p99_us"])
    turned = Figure.of_rounds(done, "", 1)
    result = Figure([1 / ratio for ratio in turned.values], turned.notes, *(
        f"{1 / statistics.median(side):.3g} us" for side in ([r.ours for r in done], [r.limit for r in done])))
    result.steady = turned.steady
    return result


def processor_time(ctx, jobs):
    """Seconds a GiB of the reader and all of the node's processes, ours over native."""
    mounted, native = ctx.hot_files()
    node = ctx.hot().of("larder-node")
    words = ("--mode", "seq", "--seconds", SECTION_S, "--jobs", jobs)

    def cost(path, run):
        before = machine.cpu_seconds(node)
        result = run(lambda: ctx.read(path, *words))
        return (result["cpu_seconds"] + machine.cpu_seconds(node) - before) / result["bytes"] * GIB

    rows = [(cost(native, ctx.theirs), cost(mounted, ctx.ours), cost(native, ctx.theirs)) for _ in range(ctx.rounds)]
    mine, theirs = statistics.median(r[1] for r in rows), statistics.median((r[0] + r[2]) / 2 for r in rows)
    return Figure([2 * ours / (first + second) for first, ours, second in rows], ours=f"{mine:.3g} s", limit=f"{theirs:.3g} s")


def switches_of(pid):
    """Context switches so far, wanted or not, of each of its threads: those of io_uring come and go."""
    return {task: sum(int(line.split()[1]) for line in machine.read(f"/proc/{pid}/task/{task}/status").splitlines() if "ctxt_switches" in line)
            for task in os.listdir(f"/proc/{pid}/task")}


def switches(ctx, jobs):
    mounted, _ = ctx.hot_files()
    worker = ctx.hot().of("larder-node-w")[0]

    def during(what):
        """None: a thread ended, and its count with it."""
        before = switches_of(worker)
        what()
        after = switches_of(worker)
        return sum(after.values()) - sum(before.values()) if before.keys() <= after.keys() else None

    def read():
        """Through a file that is open already: opening it is a request."""
        readers = [programs.HeldReader(ctx, mounted, ("seq", "--seconds", 2)) for _ in range(jobs)]
        with concurrent.futures.ThreadPoolExecutor(jobs) as pool:
            counted = during(lambda: list(pool.map(programs.HeldReader.go, readers)))
        for reader in readers:
            reader.end()
        return counted

    def one_round():
        for _ in range(rounds.TRIES):
            counts = during(lambda: time.sleep(2)), read(), during(lambda: time.sleep(2))
            if None not in counts:
                return counts
        raise RuntimeError("threads of the worker end all the time")

    rows = [one_round() for _ in range(ctx.rounds)]
    return Figure([max(0, reading - max(idle, later)) for idle, reading, later in rows],
                  [f"in 2 s: {', '.join(f'{reading} ({idle} and {later} idle)' for idle, reading, later in rows)}"])


def open_often(path):
    """Median microseconds."""
    took = []
    for _ in range(OPENS):
        start = time.perf_counter_ns()
        fd = os.open(path, os.O_RDONLY)
        took.append(time.perf_counter_ns() - start)
        os.close(fd)
    return statistics.median(took) / 1e3


def opens(ctx, jobs):
    """Microseconds of open(2)."""
    files = ctx.hot_files()
    with concurrent.futures.ProcessPoolExecutor(jobs, multiprocessing.get_context("spawn")) as pool:
        pairs = [[statistics.median(pool.map(open_often, [path] * jobs)) for path in files] for _ in range(ctx.rounds)]
    return Figure([ours for ours, _ in pairs], [f"{OPENS} times a round; native {statistics.median(p[1] for p in pairs):.3g} us"])


def restarts(ctx):
    """Milliseconds from a kill to the answer to a name that nobody asked for before."""
    ctx.drop_hot()
    took = []
    with programs.Larder(ctx, ctx.store(HOT)) as larder:
        for i in range(KILLS * ctx.rounds):
            worker = larder.worker()
            time.sleep(LIVED_S)
            start = time.monotonic()
            os.kill(worker, signal.SIGKILL)
            if (larder.mount / f"none-{i}").exists() or not (larder.mount / HOT).exists():
                raise RuntimeError("a new worker answers wrongly")
            took.append((time.monotonic() - start) * 1e3)
            programs.wait_until("the next worker", lambda w=worker: larder.worker() not in (0, w))
    return Figure(took, [f"{len(took)} times"])
