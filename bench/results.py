"""Reads and writes bench/results.csv, which has the latest measurement of each row."""

import csv
import dataclasses
import pathlib

PATH = pathlib.Path(__file__).resolve().parent / "results.csv"


@dataclasses.dataclass(frozen=True)
class Result:
    """One line. bench/README.md explains the columns."""

    row: str
    workload: str
    compared_with: str = ""
    figure: str = ""
    low: str = ""
    high: str = ""
    better: str = ""
    floor: str = ""
    target: str = ""
    larder: str = ""
    baseline: str = ""
    rounds: str = ""
    release: str = ""
    commit: str = ""
    date: str = ""
    machine: str = ""
    notes: str = ""


def workload_of(name: str, titles: dict[str, str]) -> str:
    """`titles` has all rows in their order. In a title, "the same" refers to the last row before it that has a title of its own."""
    if not titles[name].startswith("the same"):
        return titles[name]
    earlier = list(titles.values())[:list(titles).index(name)]
    return next((f"{title}; " for title in reversed(earlier) if not title.startswith("the same")), "") + titles[name]


def read(path: pathlib.Path = PATH) -> dict[str, Result]:
    with path.open(encoding="utf-8", newline="") as file:
        return {line["row"]: Result(**line) for line in csv.DictReader(file)}


def write(results: dict[str, Result], path: pathlib.Path = PATH) -> None:
    with path.open("w", encoding="utf-8", newline="") as file:
        writer = csv.writer(file, lineterminator="\n")
        writer.writerow(field.name for field in dataclasses.fields(Result))
        writer.writerows(dataclasses.astuple(results[name]) for name in sorted(results))
