"""Reads of a cached file: a mount beside the file system under it, with one, two and four readers."""

import statistics

import rounds
from context import SECTION_S
from rounds import Figure

JOBS = (2, 4)  # beside one reader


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
