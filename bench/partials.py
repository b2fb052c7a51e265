"""Files that are not complete: what a node has of them it answers itself. Beside a server that has nothing else to do."""

import hots
import programs
import rounds
from context import COLD, COLD_BYTES, GIB, byte_rate
from rounds import Figure

HALF = COLD_BYTES // 2


def beside_map(ctx, mounted, path, words, jobs=1):
    """Rounds of the mounted file and of a server that maps @path."""
    with programs.file_of_memory(ctx, path) as mapped:
        sums = {tuple(ctx.read(one, *words, "--crc")["crc"]) for one in (mounted, mapped) for _ in range(2)}
        if len(sums) != 1:
            raise RuntimeError(f"halves of one file sum to {sums}")
        done = rounds.run(ctx.rounds, lambda: byte_rate(ctx.theirs(lambda: ctx.read(mapped, *words, "--jobs", jobs))),
                          lambda: byte_rate(ctx.ours(lambda: ctx.read(mounted, *words, "--jobs", jobs))))
    return Figure.of_rounds(done, "GiB/s", GIB)


def figure(ctx, *words):
    ctx.drop_hot()
    words = ("--bytes", HALF, "--drop", *words)
    with programs.Larder(ctx, ctx.store(COLD)) as larder, open(larder.mount / COLD, "rb"):  # whoever opens it first has its blocks verified
        # The copy first: the pages of the tier's file are to be those that the node read, not those of the other's map.
        copy = beside_map(ctx, larder.mount / COLD, ctx.copy(COLD), words)
        (part,) = larder.state.glob("tier/larder/objects/*/*.part")
        result = hots.with_several(lambda jobs: beside_map(ctx, larder.mount / COLD, part, words, jobs))
        if larder.tier_files(COLD_BYTES):
            raise RuntimeError("the file was completed meanwhile")
    result.notes.insert(0, f"beside a map of a copy, which lies in other and larger pages: {copy.value:.3g}")
    return result
