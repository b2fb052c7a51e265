"""Cold reads that are not one long stream: many small files, 4 KiB here and there, one file for many; and how a stream begins."""

import os
import shutil
import threading
import time

import machine
import programs
import rounds
from rounds import Figure

SMALL, SMALL_COUNT, SMALL_BYTES, SMALL_JOBS = "small/f", 20_000, 100 << 10, 32
SMALL_MEMORY = 2 * SMALL_COUNT * SMALL_BYTES + (1 << 30)  # page cache that a pass may fill (the tier's, the mount's), and some
FAR_MS, SPOTS, SPOTS_BYTES, SPOTS_BLOCK = 20, 200, 1 << 30, 4096

IN_ORDER = 2000  # files
TINY, TINY_COUNT, TINY_BYTES = "tiny/f", 2000, 4096
CROWD, CROWD_CAP, CROWD_BYTES = 64, 100_000_000, 256 << 20  # readers; bytes a second, few enough that copying to all is not the limit

RAMP_BYTES, RAMP_WINDOW_S, RAMP_SHARE = 1 << 30, 0.1, 0.9
SLOW_EVERY, SLOW_TIMES, SLOW_JOBS = 100, 10, 16  # one of so many requests takes so many times as long; readers


def fetch_small(ctx, origin):
    """What bare connections come to that write each object to a file of the tier's file system."""
    out = ctx.work / "small.tmp"
    out.mkdir()
    try:
        result = ctx.theirs(lambda: ctx.tool("larder-files", "--url", f"{origin.url}/{programs.BUCKET}/{SMALL}", "--count", SMALL_COUNT,
                                             "--out", out, "--jobs", SMALL_JOBS))
    finally:
        shutil.rmtree(out)
    check(result)
    return result


def bare_small(ctx, origin):
    return SMALL_COUNT / fetch_small(ctx, origin)["seconds"]


def small_bound(ctx, origin):
    """What a program could reach that fetches as the bare client does, and lets its files be read by FUSE, in words: both keep all
    cores busy, so it has the time of both."""
    bare = fetch_small(ctx, origin)["seconds"]
    with programs.files_of_memory(ctx, SMALL_COUNT, SMALL_BYTES) as folder:
        result = ctx.tool("larder-files", "--folder", folder, "--jobs", SMALL_JOBS)
    check(result)
    return (f"the bare client takes {bare:.2f} s, and reading as many files that a FUSE server has in its memory {result['seconds']:.2f} s: "
            f"on {os.cpu_count()} cores nobody who needs both can come to more than {bare / (bare + result['seconds']):.2f}")


def mounted_small(ctx, origin, seed):
    """Files a second that as many readers of a new mount get."""
    words = ["--seed", seed] if seed else []
    with programs.Larder(ctx, origin) as larder:
        return check(ctx.ours(lambda: ctx.tool("larder-files", "--folder", larder.mount, "--jobs", SMALL_JOBS, *words)))


def check(result):
    if result["files"] != SMALL_COUNT or result["bytes"] != SMALL_COUNT * SMALL_BYTES:
        raise RuntimeError(f"{result['files']} files of {result['bytes']} bytes were read")
    return result["files"] / result["seconds"]


def small(ctx):
    ctx.drop_hot()
    origin = programs.Origin(ctx, {SMALL: f"{SMALL_BYTES}x{SMALL_COUNT}"})
    try:
        with machine.BackedMemory(SMALL_MEMORY):
            done = rounds.run(ctx.rounds, lambda: bare_small(ctx, origin), lambda: mounted_small(ctx, origin, 0))
            shuffled = mounted_small(ctx, origin, 1)
            bound = small_bound(ctx, origin)
    finally:
        origin.stop()
    figure = Figure.of_rounds(done, "files/s", 1)
    figure.notes.insert(0, f"read in the order of their paths; once in a random one: {shuffled:.0f} files/s; {bound}")
    figure.notes.insert(1, f"the disk takes the bytes of {machine.disk_rate(ctx.work) / SMALL_BYTES:.0f} files a second")
    return figure


def spots(ctx):
    """Single reads of 4 KiB at random places of a cold file, beside the time to the first byte of the origin."""
    ctx.drop_hot()
    key = "spots"
    origin = programs.Origin(ctx, {key: SPOTS_BYTES}, first_byte_ms=FAR_MS)
    ratios, sent = [], []
    try:
        for i in range(ctx.rounds):
            with programs.Larder(ctx, origin) as larder:
                origin.control("reset", "POST")
                result = ctx.ours(lambda i=i, larder=larder: ctx.read(larder.mount / key, "--mode", "rand", "--block", SPOTS_BLOCK,
                                                                      "--bytes", SPOTS * SPOTS_BLOCK, "--seed", i + 1))
                sent.append(origin.bytes_sent() / SPOTS)
                ratios.append(SPOTS * FAR_MS / 1e3 / result["seconds"])
    finally:
        origin.stop()
    return Figure(ratios, [f"{SPOTS} reads, one after the other; {sorted(sent)[len(sent) // 2] / 1024:.0f} KiB came from the origin for each"])


def crowd(ctx):
    """How much longer many readers of one cold file take than one."""
    ctx.drop_hot()
    key = "crowd"
    origin = programs.Origin(ctx, {key: CROWD_BYTES}, rate=CROWD_CAP)

    def seconds(jobs):
        with programs.Larder(ctx, origin) as larder:
            return ctx.ours(lambda: ctx.read(larder.mount / key, "--jobs", jobs))["seconds"]

    try:
        pairs = [(seconds(1), seconds(CROWD)) for _ in range(ctx.rounds)]
    finally:
        origin.stop()
    one, many = (sorted(column)[len(pairs) // 2] for column in zip(*pairs))
    return Figure([many / one for one, many in pairs], ours=f"{many:.3g} s", limit=f"{one:.3g} s")


def in_order(ctx):
    """Many small files read one after the other, beside waiting for the first byte of each."""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {SMALL: f"{SMALL_BYTES}x{IN_ORDER}"}, first_byte_ms=FAR_MS)
    seconds = []
    try:
        for _ in range(ctx.rounds):
            with programs.Larder(ctx, origin) as larder:
                seconds.append(ctx.ours(lambda larder=larder: ctx.tool("larder-files", "--folder", larder.mount, "--jobs", 1))["seconds"])
    finally:
        origin.stop()
    waited = IN_ORDER * FAR_MS / 1e3
    return Figure([waited / s for s in seconds], ours=f"{sorted(seconds)[len(seconds) // 2]:.3g} s", limit=f"{waited:.3g} s")


def first_byte(ctx):
    """Milliseconds that opening, reading and closing a cold file of one block takes above a request over a kept connection."""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {TINY: f"{TINY_BYTES}x{TINY_COUNT}"})
    out = ctx.work / "tiny.tmp"

    def bare():
        out.mkdir()
        try:
            result = ctx.theirs(lambda: ctx.tool("larder-files", "--url", f"{origin.url}/{programs.BUCKET}/{TINY}", "--count", TINY_COUNT,
                                                 "--out", out, "--jobs", 1))
        finally:
            shutil.rmtree(out)
        return result["seconds"] / TINY_COUNT * 1e3

    def ours():
        with programs.Larder(ctx, origin) as larder:  # in a random order: else the next ones are there already
            return ctx.ours(lambda: ctx.tool("larder-files", "--folder", larder.mount, "--jobs", 1, "--seed", 7))["p50_us"] / 1e3

    try:
        pairs = [(ours(), bare()) for _ in range(ctx.rounds)]
    finally:
        origin.stop()
    mine, theirs = (sorted(column)[len(pairs) // 2] for column in zip(*pairs))
    return Figure([a - b for a, b in pairs], ["ours the median, the request the mean"], ours=f"{mine:.3g} ms", limit=f"{theirs:.3g} ms")


def reach(samples, rate):
    """Seconds from the first sample until @rate bytes a second are held for RAMP_WINDOW_S; None: they never are."""
    for i, (start, sent) in enumerate(samples):
        for end, later in samples[i:]:
            if end - start >= RAMP_WINDOW_S:
                if later - sent >= rate * (end - start):
                    return start - samples[0][0]
                break
    return None


def ramp_pass(ctx, key, cap, **origin_words):
    """Milliseconds from the first read of a cold file until its origin sends RAMP_SHARE of its cap."""
    origin = programs.Origin(ctx, {key: RAMP_BYTES}, cap, **origin_words)
    try:
        with programs.Larder(ctx, origin) as larder:
            origin.control("reset", "POST")
            samples = [(time.monotonic(), 0)]
            reader = threading.Thread(target=lambda: ctx.ours(lambda: ctx.read(larder.mount / key)))
            reader.start()
            while reader.is_alive():
                samples.append((time.monotonic(), origin.bytes_sent()))
                time.sleep(0.005)
            reader.join()
    finally:
        origin.stop()
    seconds = reach(samples, RAMP_SHARE * cap)
    if seconds is None:
        raise RuntimeError(f"the origin never sent {RAMP_SHARE:.0%} of its cap for {RAMP_WINDOW_S} s")
    return seconds * 1e3


def ramp(ctx, cap, **origin_words):
    ctx.drop_hot()
    return Figure([ramp_pass(ctx, "ramp", cap, **origin_words) for _ in range(ctx.rounds)],
                  [f"until that share is held for {RAMP_WINDOW_S * 1e3:.0f} ms, by what the origin sent"])


def slow_ones(ctx):
    """How long the slowest reads take where one of a hundred requests takes ten times as long, beside the same without hedging.
    The 99th percentile is the border between the slow ones and the others, and says nothing of the slow: so it is the 99.5th."""
    ctx.drop_hot()
    origin = programs.Origin(ctx, {TINY: f"{TINY_BYTES}x{TINY_COUNT}"}, first_byte_ms=FAR_MS)

    def milliseconds(*options):
        with programs.Larder(ctx, origin, *options) as larder:
            origin.control("fault", "PUT", {"match": TINY, "every": SLOW_EVERY, "delay_ms": FAR_MS * (SLOW_TIMES - 1)})
            try:  # in a random order: else the next ones are there already
                return ctx.ours(lambda: ctx.tool("larder-files", "--folder", larder.mount, "--jobs", SLOW_JOBS, "--seed", 7))["p995_us"] / 1e3
            finally:
                origin.control("fault", "DELETE")

    try:
        pairs = [(milliseconds(), milliseconds("--without=hedging")) for _ in range(ctx.rounds)]
    finally:
        origin.stop()
    ours, without = (sorted(column)[len(pairs) // 2] for column in zip(*pairs))
    return Figure([a / b for a, b in pairs], ours=f"{ours:.4g} ms", limit=f"{without:.4g} ms")
