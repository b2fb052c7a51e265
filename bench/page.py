#!/usr/bin/env python3
"""Writes the table of docs/benchmarks.md and its chart from bench/results.csv. `make bench` runs it."""

import dataclasses
import html
import math
import pathlib
import re

import results

DOCS = pathlib.Path(__file__).resolve().parent.parent / "docs"
BEGIN, END = "<!-- make bench writes from here -->", "<!-- make bench writes up to here -->"
UNCLEAR = "no clear difference"
# Workloads that users recognize, in which both sides stop their clocks at the same event. The second text names the other side,
# unless the row's baseline names several tools.
WORKLOADS = {
    "hot-seq": ("Cached sequential reads", "local ext4"),
    "mounts-seq-daemon": ("The same without FUSE passthrough", ""),
    "mounts-epoch-cold": ("First training epoch, 100 KiB files", ""),
    "mounts-epoch": ("Later training epochs", ""),
    "mounts-dlio-cold": ("DLIO UNet3D, accelerator use in epoch 1", "rclone"),
    "mounts-dlio-warm": ("The same in epoch 2", "rclone"),
    "far-model": ("Cold model load, far store", "Run:ai streamer"),
    "mounts-cold": ("First read of a 256 MiB file from S3", ""),
    "gcs-large": ("First read of 512 MiB, GCS emulator", "rclone copy"),
    "versus-small": ("First read of 2,000 small files, writable", ""),
    "versus-import": ("Cold `import torch`, read-only", ""),
    "versus-import-writable": ("Cold `import torch`, writable", ""),
    "versus-find": ("Cold `find` of 20,000 files, writable", ""),
    "versus-ls-warm": ("Warm `ls -lR` of those files", ""),
    "versus-creates": ("Creating empty files, WriteBack", ""),
    "mounts-small": ("Small files until stored, WriteBack", ""),
    "mounts-checkpoint": ("A checkpoint until stored, WriteThrough", ""),
    "far-upload": ("1 GiB until stored, far store, WriteBack", "AWS CRT client"),
    "s3-4k": ("Cached 4 KiB GETs by the S3 API", "MinIO"),
}
WIDTH, LEFT, RIGHT, TOP, STEP = 860, 420, 790, 50, 28
GREY, BOLD = 'fill="#5f6b7c"', 'font-weight="bold"'


@dataclasses.dataclass(frozen=True)
class Comparison:
    workload: str
    ours: str
    tool: str
    theirs: str
    speed: float  # Larder's over the tool's, from the two medians
    is_clear: bool  # every round has the same winner
    result: results.Result

    @property
    def verdict(self) -> str:
        return f"{float(f'{self.speed:.2g}'):g}×" if self.is_clear else UNCLEAR


def speed_of(text: str, unit: str) -> float:
    value = float(text)
    return 1 / value if unit in ("s", "ms") else value


def compare(result: results.Result) -> Comparison:
    """A baseline is "VALUE UNIT", or "TOOL VALUE, ..." with the tool first to which the range of the rounds refers."""
    workload, tool = WORKLOADS[result.row]
    ours, _, unit = result.larder.partition(" ")
    others = {tool: result.baseline.split()[0]} if tool else dict(re.findall(r"([A-Za-z]\w*) ([\d.]+)", result.baseline))
    speeds = {name: speed_of(ours, unit) / speed_of(value, unit) for name, value in others.items()}
    best = min(speeds, key=speeds.__getitem__)
    low, high = (float(bound) * speeds[best] / next(iter(speeds.values())) for bound in (result.low, result.high))
    return Comparison(workload, result.larder, best, f"{others[best]} {unit}", speeds[best], low > 1 or high < 1, result)


def comparisons(measured: dict[str, results.Result]) -> list[Comparison]:
    """Of the rows that have a range, and so more than one round."""
    return [compare(measured[name]) for name in WORKLOADS if name in measured and measured[name].low]


def update(page: str, rows: list[Comparison]) -> str:
    before, _, rest = page.partition(BEGIN)
    _, found, after = rest.partition(END)
    if not found:
        raise ValueError(f"the page lacks the lines {BEGIN} and {END}")
    lines = [f"| {c.workload} | {c.ours} | {c.tool}: {c.theirs} | {c.verdict} | {c.result.release}, {c.result.rounds} rounds |"
             for c in rows]
    return "\n".join([before + BEGIN, "", "| Workload | Larder | Other tool | Larder's speed | Measured |", "|---" * 5 + "|", *lines,
                      "", END + after])


def draw(rows: list[Comparison]) -> str:
    speeds = [c.speed for c in rows if c.is_clear]
    low, high = math.floor(math.log2(min([0.5, *speeds]))), math.ceil(math.log2(max([2, *speeds])))
    bottom = TOP + STEP * len(rows)

    def x(ratio: float) -> int:
        return round(LEFT + (RIGHT - LEFT) * (math.log2(ratio) - low) / (high - low))

    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 36}" font-family="sans-serif" font-size="13">',
             '<rect width="100%" height="100%" rx="8" fill="#fff"/>',
             f'<text x="20" y="30"><tspan font-weight="bold">Larder\'s speed relative to another tool</tspan> <tspan {GREY}>'
             "(medians, logarithmic scale; right of 1× Larder is faster)</tspan></text>"]
    for tick in (2.0 ** power for power in range(low, high + 1)):
        parts += [f'<path d="M{x(tick)} {TOP}V{bottom}" stroke="{"#18202c" if tick == 1 else "#e3e6eb"}"/>',
                  f'<text x="{x(tick)}" y="{bottom + 18}" text-anchor="middle" {GREY}>{tick:g}×</text>']
    for index, c in enumerate(rows):
        y, speed = TOP + STEP * index + STEP // 2, c.speed if c.is_clear else 1
        workload, tool = html.escape(c.workload.replace("`", "")), html.escape(c.tool)
        parts += [f'<text x="20" y="{y + 4}">{workload} <tspan {GREY}>vs {tool}</tspan></text>',
                  f'<path d="M{x(1)} {y}H{x(speed)}" stroke-width="16" stroke="{"#12a17b" if speed >= 1 else "#ee9a2b"}"/>',
                  f'<text x="{x(max(speed, 1)) + 7}" y="{y + 4}" {BOLD if c.is_clear else GREY}>{c.verdict}</text>']
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    page, rows = DOCS / "benchmarks.md", comparisons(results.read())
    page.write_text(update(page.read_text(encoding="utf-8"), rows), encoding="utf-8")
    (DOCS / "benchmarks.svg").write_text(draw(rows), encoding="utf-8")


if __name__ == "__main__":
    main()
