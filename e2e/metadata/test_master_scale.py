"""Masters with many datasets, and with many nodes."""

import contextlib
import signal
import time

from live import FULL, MIB, size, within
from loads import Fleet, cpu_seconds, fill, own, run_load
from test_masters import group  # noqa: F401


def test_many_datasets(group):  # noqa: F811
    count = 9999  # one more is made below, which reaches the limit
    filled = fill(group, "many", count)
    group.settle()
    most = max(own(m)[0] for m in group.masters.values())
    cpu = max(map(cpu_seconds, group.masters.values()))
    for master in group.masters.values():
        master.end(signal.SIGKILL)
    began = time.monotonic()
    for master in group.masters.values():
        master.start()
    history = group.folder / "history"
    run_load(group, "--space", "other", "--count", 1)
    within(f"{count} datasets, from the start of all to a commit", time.monotonic() - began, 5)
    read = run_load(group, "--space", "many", "--cold", count, "--reads", 100, "--count", 1000, "--clients", 64, "--history", history)
    assert len({line.split()[3] for line in history.read_text().splitlines()} - {"0"}) == count
    print(f"masters: {count} datasets: {most / MIB:.0f} MiB; made in {filled['seconds']:.1f} s with {cpu:.1f} s of a master's processor, "
          f"p99 {filled['writes_p99_ns'] / 1e6:.0f} ms; p99 of reads by 64 clients {read['reads_p99_ns'] / 1e6:.1f} ms")
    assert most < 256 * MIB


def test_many_nodes_beat_and_watch_and_their_leader_dies(group):  # noqa: F811
    """Without a storm: nobody is taken for lost, nobody is told everything again, and each asks a few times only."""
    count = size(500, 5000)
    fill(group, "heads", 1)
    with contextlib.closing(Fleet(group, count, patience_s=300)) as fleet:
        fleet.attached()
        leader = group.masters[group.leader()]
        began, cpu, beats = time.monotonic(), cpu_seconds(leader), fleet.now["beats"]
        calm = fleet.until("heartbeats", lambda now: now["beats"] >= beats + size(1, 3) * count)
        share = (cpu_seconds(leader) - cpu) / (time.monotonic() - began)
        print(f"masters: {count} nodes: the leader takes {own(leader)[0] / MIB:.0f} MiB and {share:.0%} of a processor; heartbeats "
              f"p50 {calm['beats_p50_ns'] / 1e6:.1f} ms, p99 {calm['beats_p99_ns'] / 1e6:.1f} ms")
        before = fleet.hear_heads("heads", size(3, 20), size(5, 1))
        within(f"a head to {count} watchers, p99", before["heads_p99_ns"] / 1e9, 2)

        term, began = group.term(), time.monotonic()
        leader.end(signal.SIGKILL)
        fleet.until("all to beat again", lambda now: now["beats"] >= before["beats"] + size(1, 2) * count)
        after, seconds = fleet.attached(), time.monotonic() - began
        if FULL:  # longer than a node may be silent
            after = fleet.until("more heartbeats", lambda now: now["beats"] >= before["beats"] + 6 * count)
        failed = after["calls"] - before["calls"] - (after["beats"] - before["beats"])
        print(f"masters: {count} nodes, the leader killed: all have beaten {size('once', 'twice')} after {seconds:.1f} s; "
              f"{failed / count:.1f} calls more and {(after['connects'] - before['connects']) / count:.1f} tries to connect a node; "
              f"{after['lost']} lost, {after['everything'] - count} told everything again, {group.term() - term} new terms")
        assert after["everything"] == count and failed < size(40, 10) * count
        assert not FULL or (not after["lost"] and group.term() <= term + 2)
