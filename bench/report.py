"""The table, as Markdown."""

import datetime
import shutil
import subprocess

import machine
import programs
import results as recorded
import rounds

VERDICTS = {"goal": "meets target", "must": "meets floor", "missed": "**misses floor**", "shown": "no floor",
            "guard": "**misses floor**, no regression"}
# Rows that miss their floor, or lie within noise of it, at a limit that bench/README.md names. Only a figure beyond these bounds
# fails the run. Each is a little worse than the worst round that a release has measured.
GUARDS = {"far-model": 0.55, "versus-large": 1.1, "versus-large-again": 0.55, "versus-find": 1.4, "versus-ls-warm": 0.5,
          "versus-create": 1.4, "versus-rm": 0.3, "versus-git": 0.65, "versus-tar-stored": 0.44, "versus-rename": 2.5,
          "job-load": 1, "job-nodes": 2.5, "read-unnamed": 0.75, "read-epoch": 0.55, "writable-save": 0.9}


def number(value):
    return f"{value:.3g}" if value < 1000 else f"{value:.0f}"


def bound(row, value):
    if value is None:
        return ""
    return f"{number(value)}{'' if row.unit == 'x' else ' '}{row.unit}".strip()


def value_of(row, figure):
    return bound(row, figure.value) + ("" if len(figure.values) < 2 else f" ({number(figure.low)} to {number(figure.high)})")


def verdict_of(done):
    if done.error:
        return done.error_kind
    row, guard = done.row, GUARDS.get(done.row.name)
    verdict = rounds.verdict(done.figure, row.must, row.goal, row.more_is_better)
    holds = guard and rounds.verdict(done.figure, guard, guard, row.more_is_better) == "goal"
    return "guard" if verdict == "missed" and holds else verdict


def verdict_text(done):
    return VERDICTS.get(verdict_of(done), verdict_of(done))


def cells_of(done):
    row, figure = done.row, done.figure
    measured = [value_of(row, figure), figure.ours or "", figure.limit or ""] if figure else ["", "", ""]
    return [row.name, row.title, row.against, bound(row, row.must), bound(row, row.goal), *measured, verdict_text(done)]


def results_table(results):
    return ["| Row | Workload | Compared with | Floor | Target | Median (range) | Larder | Baseline | Result |",
            "|---|---|---|---|---|---|---|---|---|", *("| " + " | ".join(cells_of(done)) + " |" for done in results)]


def cpu_of(done, whose):
    """Groups that took part: what the clock's ticks (10 ms) do not show did not."""
    shown = {name: seconds for name, seconds in done.cpu.get(whose, {}).items() if seconds >= 0.005}
    if whose == "ours" and done.cpu.get("ours"):
        shown.setdefault("larder-node", 0.0)
    return ", ".join(f"{name} {seconds:.2f}" for name, seconds in shown.items())


def costs_table(results):
    lines = ["| row | CPU seconds, Larder | CPU seconds, baseline | peak memory, MiB | load | steal | took |",
             "|---|---|---|---|---|---|---|"]
    for done in results:
        peaks = ", ".join(f"{name} {size / 2**20:.0f}" for name, size in sorted(done.peaks.items()))
        lines.append(f"| {done.row.name} | {cpu_of(done, 'ours')} | {cpu_of(done, 'theirs')} | {peaks} | {done.load:.1f} | "
                     f"{done.steal:.1%} | {done.seconds:.0f} s |")
    return lines


def notes(results):
    lines = []
    for done in results:
        words = [done.error] if done.error else done.figure.notes
        if words:
            lines.append(f"- {done.row.name}: " + "; ".join(words))
    return lines


def git(root, *words):
    return subprocess.run(["git", "-C", str(root), *words], capture_output=True, text=True, check=False).stdout.strip()


def head(root):
    return git(root, "rev-parse", "--short=12", "HEAD") or "unknown"


def has_changes(root):
    """Whether files other than the documentation differ from the commit."""
    return bool(git(root, "status", "--porcelain", "--untracked-files=no", "--", ":!docs", ":!*.md", ":!bench/results.csv"))


def commit(root):
    return head(root) + " with changes" * has_changes(root)


def versions(ctx):
    larder = machine.first_line(str(ctx.larder), "version")
    compiler = machine.first_line("gcc", "--version")
    return [("larder", larder), ("compiler", compiler), ("versitygw", programs.VERSITYGW.rpartition("@")[2]),
            ("rclone", programs.RCLONE.rpartition("=")[2]),
            *((name, machine.first_line(name, "--version")) for name in ("juicefs", "geesefs", "mount-s3") if shutil.which(name))]


def result_of(ctx, root, done, titles, note):
    """The line for bench/results.csv."""
    row, figure, facts = done.row, done.figure, dict(machine.facts(ctx.work))
    low, high = (number(value) if len(figure.values) > 1 else "" for value in (figure.low, figure.high))
    remarks = [note] * bool(note) + ["uncommitted changes"] * has_changes(root) + ["unsteady"] * (not figure.steady)
    return recorded.Result(
        row.name, recorded.workload_of(row.name, titles), row.against, bound(row, figure.value), low, high,
        "higher" if row.more_is_better else "lower", bound(row, row.must), bound(row, row.goal), figure.ours or "", figure.limit or "",
        str(len(figure.values)), machine.first_line(str(ctx.larder), "version").split()[1], head(root),
        datetime.date.today().isoformat(), f"{facts['processor']}, {facts['memory']}, Linux {facts['kernel']}", "; ".join(remarks))


def render(ctx, root, results):
    now = datetime.datetime.now(datetime.timezone.utc)
    about = [("date", now.strftime("%Y-%m-%d %H:%M UTC")), ("commit", commit(root)), ("rounds", str(ctx.rounds))]
    about += machine.facts(ctx.work) + versions(ctx)
    parts = [["# Benchmarks"], ["## Figures", "", *results_table(results)]]
    remarks = notes(results)
    if remarks:
        parts.append(remarks)
    parts += [["## Resource use", "", *costs_table(results)],
              ["## Machine and versions", "", "| | |", "|---|---|", *(f"| {name} | {value} |" for name, value in about)]]
    return "\n\n".join("\n".join(part) for part in parts) + "\n"
