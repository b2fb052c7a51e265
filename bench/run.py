#!/usr/bin/env python3
"""Runs the benchmarks and updates bench/results.csv and docs/benchmarks.md: `make bench`, `make bench ROW=hot-seq`, `ROUNDS=9`."""

import argparse
import contextlib
import fnmatch
import os
import pathlib
import signal
import sys
import tempfile
import time
import traceback

import context
import page
import programs
import report
import results as recorded
import rows

ROOT = pathlib.Path(__file__).resolve().parent.parent

# What `make bench` runs without ROW=: the questions that users ask. Shell patterns.
DEFAULT_ROWS = ["job-*", "read-*", "writable-*", "registry-*", "hot-seq", "versus-*", "copies-*", "far-model", "s3-4k",
                "s3-put", "kv-hits", "kv-stores", "kv-scratch", "kv-reads", "kv-evicting", "kv-slowest"]


def is_selected(row, names):
    if not names:
        return any(fnmatch.fnmatchcase(row.name, pattern) for pattern in DEFAULT_ROWS)
    return any(fnmatch.fnmatchcase(row.name, name) for name in names) or "all" in names


class Done:
    """A row that ran: its figure, or why there is none."""

    def __init__(self, row):
        self.row = row
        self.figure = self.error = self.error_kind = None
        self.cpu, self.peaks, self.load, self.steal, self.seconds = {}, {}, 0.0, 0.0, 0.0


def is_optional(done, names):
    """A row whose peer the user has not installed fails only a run that names it."""
    return done.error_kind == "not run" and done.row.name not in (names or [])


def run_row(ctx, row, verbose):
    done = Done(row)
    ctx.watch.take_peaks()
    ctx.take_costs()
    start = time.monotonic()
    try:
        done.figure = row.run(ctx)
    except programs.Missing as e:
        done.error, done.error_kind = str(e), "not run"
    except Exception as e:  # pylint: disable=broad-except # one row must not cost the others
        done.error, done.error_kind = " ".join(str(e).split()), "failed"
        if verbose:
            traceback.print_exc()
    done.seconds = time.monotonic() - start
    done.cpu, done.load, done.steal = ctx.take_costs()
    done.peaks = ctx.watch.take_peaks()
    if row.name not in ("far-model", "writable-stored", "writable-thread") and not row.name.startswith("read-"):  # buffers of a large node
        ctx.peak_node = max(ctx.peak_node, done.peaks.get("larder-node", 0))
    return done


def say(done):
    text = done.error or report.value_of(done.row, done.figure)
    if done.figure and done.figure.ours:
        text += f": {done.figure.ours} beside {done.figure.limit}"
    print(f"{done.row.name:15} {report.verdict_text(done).strip('*'):12} {text} [{done.seconds:.0f} s]", flush=True)


def record(ctx, done, note):
    """Writes the results after each row, so that an interrupted run keeps what it has measured."""
    titles = {row.name: row.title for row in rows.ROWS}
    result = report.result_of(ctx, ROOT, done, titles, note)
    kept = {name: old for name, old in recorded.read().items() if name in titles}
    recorded.write(kept | {result.row: result})
    page.main()


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--row", action="append", help="only these rows (a pattern; repeatable): all, " + ", ".join(r.name for r in rows.ROWS))
    parser.add_argument("--rounds", type=int, default=3)
    parser.add_argument("--build", type=pathlib.Path, default=ROOT / "build")
    parser.add_argument("--larder", type=pathlib.Path, help="the program (default: of the build)")
    parser.add_argument("--work", type=pathlib.Path, help="folder for caches and copies (default: below the build)")
    parser.add_argument("--out", type=pathlib.Path, help="write the full report to this file")
    parser.add_argument("--update", action="store_true",
                        help="write these rows to bench/results.csv (default without --row or --out)")
    parser.add_argument("--note", help='remark on this run for that file, like "shared machine"')
    parser.add_argument("--verbose", action="store_true")
    options = parser.parse_args()
    known = {r.name for r in rows.ROWS} | {"all"}
    unknown = [name for name in options.row or [] if not fnmatch.filter(known, name)]
    if unknown or options.rounds < 1:
        parser.error(f"no such row: {', '.join(unknown)}" if unknown else "--rounds is at least 1")
    return options


def main():
    options = parse()
    if os.geteuid() != 0:
        print("bench: mounting needs root: run it with sudo", file=sys.stderr)
        return 2
    build = options.build.resolve()
    larder = (options.larder or build / "bin/larder").resolve()
    base = (options.work or build / "bench").resolve()
    base.mkdir(parents=True, exist_ok=True)
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))  # so that what was started is taken away
    ctx = context.Context(build, pathlib.Path(tempfile.mkdtemp(prefix="work-", dir=base)), larder, options.rounds)
    ctx.work.chmod(0o755)  # the worker, who is not root, reaches its tier below it
    results, selected = [], [row for row in rows.ROWS if is_selected(row, options.row)]
    try:
        with contextlib.suppress(KeyboardInterrupt):  # the finished rows are still reported
            for row in selected:
                results.append(run_row(ctx, row, options.verbose))
                say(results[-1])
                if results[-1].figure and (options.update or not (options.row or options.out)):
                    record(ctx, results[-1], options.note)
        text = report.render(ctx, ROOT, results)
    finally:
        ctx.close()
    print("\n" + text)
    if options.out:
        options.out.write_text(text, encoding="utf-8")
    if len(results) < len(selected):
        return 130
    return 1 if any(report.verdict_of(d) not in ("must", "goal", "shown", "guard") for d in results if not is_optional(d, options.row)) else 0


if __name__ == "__main__":
    sys.exit(main())
