"""Rows whose sides take turns at going first, with one pass of each in a round."""

import statistics
from collections.abc import Callable, Mapping
from typing import TypeVar

from context import Context
from rounds import Figure

Result = TypeVar("Result")
Register = Callable[..., Callable[[Callable[[Context], Figure]], object]]


def take_turns(rounds: int, sides: Mapping[str, Callable[[], Result]]) -> dict[str, list[Result]]:
    names = list(sides)
    results: dict[str, list[Result]] = {name: [] for name in names}
    for number in range(rounds):
        first = number % len(names)
        for name in names[first:] + names[:first]:
            results[name].append(sides[name]())
    return results


def ratios(ours: list[float], theirs: list[float], unit: str) -> Figure:
    medians = (f"{statistics.median(side):.4g} {unit}" for side in (ours, theirs))
    return Figure([own / other for own, other in zip(ours, theirs, strict=True)], [], *medians)
