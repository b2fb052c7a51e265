#!/usr/bin/env python3
"""Writes the tables of docs/benchmarks.md and its chart from bench/results.csv. `make bench` runs it."""

import dataclasses
import html
import math
import pathlib
import re

import results

DOCS = pathlib.Path(__file__).resolve().parent.parent / "docs"
BEGIN, END = "<!-- make bench writes from here -->", "<!-- make bench writes up to here -->"
# The rows of the page's two tables; the chart shows the first. In a row, all tools stop their clocks at the same event.
JOBS = [f"job-{name}" for name in ("load", "epoch", "save", "stored", "resume", "nodes")]
CALLS = [f"versus-{name}" for name in (
    "large", "large-again", "small", "small-again", "import", "find", "ls-first", "ls-warm", "missing", "create", "rename", "unlink",
    "append", "rewrite", "sqlite-wal", "sqlite", "tar", "tar-stored", "rm", "git", "checkpoint")]
WIDTH, LEFT, RIGHT, TOP, STEP = 860, 420, 700, 50, 28
GREY, BOLD = 'fill="#5f6b7c"', 'font-weight="bold"'


@dataclasses.dataclass(frozen=True)
class Comparison:
    workload: str
    ours: str
    others: dict[str, str]  # in Larder's unit
    tool: str  # the fastest of them
    speed: float  # Larder's over that tool's, from the two medians
    release: str
    is_clear: bool  # the difference is larger than the spread of the rounds

    @property
    def verdict(self) -> str:
        return f"{float(f'{self.speed:.2g}'):g}×" + ("" if self.is_clear else ", within the noise")


def speed_of(text: str, unit: str) -> float:
    value = float(text)
    return 1 / value if unit in ("s", "ms") else value


def compare(result: results.Result) -> Comparison:
    """The baseline is "TOOL VALUE, ...", with the tool first to which the range of the rounds refers."""
    ours, _, unit = result.larder.partition(" ")
    others = dict(re.findall(r"([\w-]+) ([\d.]+)", result.baseline))
    speeds = {name: speed_of(ours, unit) / speed_of(value, unit) for name, value in others.items()}
    best = min(speeds, key=speeds.__getitem__)
    low, high = (float(bound) * speeds[best] / next(iter(speeds.values())) for bound in (result.low, result.high))
    return Comparison(result.workload, result.larder, others, best, speeds[best], result.release, low > 1 or high < 1)


def comparisons(measured: dict[str, results.Result], names: list[str]) -> list[Comparison]:
    """Of the rows that have a range, and so more than one round."""
    return [compare(measured[name]) for name in names if name in measured and measured[name].low]


def table_of(rows: list[Comparison]) -> list[str]:
    tools = sorted({tool for c in rows for tool in c.others}, key=str.lower)
    table = [["Workload", f"Larder {', '.join(sorted({c.release for c in rows}))}", *tools, "Larder's speed"], ["---"] * (len(tools) + 3)]
    for c in rows:
        values = [f"**{c.others[tool]}**" if tool == c.tool else c.others.get(tool, "") for tool in tools]
        table.append([c.workload, c.ours, *values, c.verdict])
    return [f"| {' | '.join(line)} |" for line in table]


def update(page: str, measured: dict[str, results.Result]) -> str:
    before, _, rest = page.partition(BEGIN)
    _, found, after = rest.partition(END)
    if not found:
        raise ValueError(f"the page lacks the lines {BEGIN} and {END}")
    jobs, calls = (table_of(comparisons(measured, names)) for names in (JOBS, CALLS))
    return "\n".join([before + BEGIN, "", "## Jobs", "", *jobs, "", "## File system calls", "", *calls, "", END + after])


def draw(rows: list[Comparison]) -> str:
    speeds = [c.speed for c in rows]
    low, high = math.floor(math.log2(min([0.5, *speeds]))), math.ceil(math.log2(max([2, *speeds])))
    bottom = TOP + STEP * len(rows)

    def x(ratio: float) -> int:
        return round(LEFT + (RIGHT - LEFT) * (math.log2(ratio) - low) / (high - low))

    parts = [f'<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {bottom + 36}" font-family="sans-serif" font-size="13">',
             '<rect width="100%" height="100%" rx="8" fill="#fff"/>',
             f'<text x="20" y="30"><tspan font-weight="bold">Larder\'s speed relative to the fastest other tool</tspan> <tspan {GREY}>'
             "(medians, logarithmic scale; right of 1× Larder is faster)</tspan></text>"]
    for tick in (2.0 ** power for power in range(low, high + 1)):
        parts += [f'<path d="M{x(tick)} {TOP}V{bottom}" stroke="{"#18202c" if tick == 1 else "#e3e6eb"}"/>',
                  f'<text x="{x(tick)}" y="{bottom + 18}" text-anchor="middle" {GREY}>{tick:g}×</text>']
    for index, c in enumerate(rows):
        y, speed = TOP + STEP * index + STEP // 2, c.speed
        color = "#c3c9d4" if not c.is_clear else "#12a17b" if speed >= 1 else "#ee9a2b"
        workload, tool = html.escape(c.workload.replace("`", "")), html.escape(c.tool)
        parts += [f'<text x="20" y="{y + 4}">{workload} <tspan {GREY}>vs {tool}</tspan></text>',
                  f'<path d="M{x(1)} {y}H{x(speed)}" stroke-width="16" stroke="{color}"/>',
                  f'<text x="{x(max(speed, 1)) + 7}" y="{y + 4}" {BOLD if c.is_clear else GREY}>{c.verdict}</text>']
    return "\n".join([*parts, "</svg>\n"])


def main() -> None:
    page, measured = DOCS / "benchmarks.md", results.read()
    page.write_text(update(page.read_text(encoding="utf-8"), measured), encoding="utf-8")
    (DOCS / "benchmarks.svg").write_text(draw(comparisons(measured, JOBS)), encoding="utf-8")


if __name__ == "__main__":
    main()
