#!/usr/bin/env python3
"""Draws docs/benchmarks.svg, the README's chart, from the results in docs/benchmarks.md. `make bench` runs it."""
import html
import math
import pathlib

import page

DOCS = pathlib.Path(__file__).resolve().parent.parent / "docs"
# Rows whose figure is Larder's speed over the baseline's. The chart shows those that the page has.
ROWS = {
    "hot-seq": ("Cached sequential reads", "local ext4"),
    "hot-rand4k": ("Cached random 4 KiB reads", "local ext4"),
    "hot-files100k": ("Cached small files", "local ext4"),
    "large-files100k": ("The same in a Lookup or OnDemand mount", "local ext4"),
    "mounts-seq-daemon": ("Cached reads before Linux 6.9", "the best mount"),
    "mounts-epoch-cold": ("First training epoch", "the best mount"),
    "mounts-epoch": ("Later epochs", "the best mount"),
    "mounts-model-cold": ("Cold model load", "the best mount"),
    "tls-large": ("Cold large file over TLS", "s5cmd"),
    "tls-small": ("Cold small files over TLS", "s5cmd"),
    "peer-unshaped": ("Reads from a peer over TLS", "curl from nginx"),
    "s3-4k": ("Cached 4 KiB GETs by S3", "MinIO"),
    "sql-delta": ("Delta query through the gateway", "the store 20 ms away"),
    "write-checkpoint": ("Checkpoint to a slow store", "s5cmd"),
    "write-copies-direct": ("Checkpoint with two copies", "two direct writers"),
    "write-tar-moosefs": ("Extracting small files, one copy", "MooseFS"),
    "write-open-moosefs": ("Opening written files", "MooseFS"),
}
WIDTH, LEFT, RIGHT, TOP, STEP = 860, 400, 790, 50, 28
GREY = 'fill="#5f6b7c"'


def draw(benchmarks: str) -> str:
    medians = {name: cells[page.COLUMNS.index("Median (range)")] for name, cells in page.read(benchmarks).rows.items()}
    ratios = {name: float(medians[name].split()[0].rstrip("x,")) for name in ROWS if name in medians}
    low, high = math.floor(math.log2(min([0.5, *ratios.values()]))), math.ceil(math.log2(max([2, *ratios.values()])))
    bottom = TOP + STEP * len(ratios)

    def x(ratio: float) -> int:
        return round(LEFT + (RIGHT - LEFT) * (math.log2(ratio) - low) / (high - low))

    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 36}" font-family="sans-serif" font-size="13">',
             '<rect width="100%" height="100%" rx="8" fill="#fff"/>',
             f'<text x="20" y="30"><tspan font-weight="bold">Speed relative to a baseline</tspan> <tspan {GREY}>'
             "(medians, logarithmic scale; right of 1× Larder is faster)</tspan></text>"]
    for tick in (2.0 ** power for power in range(low, high + 1)):
        parts += [f'<path d="M{x(tick)} {TOP}V{bottom}" stroke="{"#18202c" if tick == 1 else "#e3e6eb"}"/>',
                  f'<text x="{x(tick)}" y="{bottom + 18}" text-anchor="middle" {GREY}>{tick:g}×</text>']
    for index, (name, ratio) in enumerate(ratios.items()):
        workload, baseline = map(html.escape, ROWS[name])
        y = TOP + STEP * index + STEP // 2
        parts += [f'<text x="20" y="{y + 4}">{workload} <tspan {GREY}>vs {baseline}</tspan></text>',
                  f'<path d="M{x(1)} {y}H{x(ratio)}" stroke-width="16" stroke="{"#12a17b" if ratio >= 1 else "#ee9a2b"}"/>',
                  f'<text x="{x(max(ratio, 1)) + 7}" y="{y + 4}" font-weight="bold">{ratio:g}×</text>']
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    (DOCS / "benchmarks.svg").write_text(draw((DOCS / "benchmarks.md").read_text(encoding="utf-8")), encoding="utf-8")


if __name__ == "__main__":
    main()
