"""Samples the memory, descriptors and threads of Larder's processes on the test cluster, and checks that they level off."""

import collections
import contextlib
import os
import pathlib
import re
import statistics
import time

from installed import Cluster

# By how much a level may rise from the third to the last quarter of a process's life, in addition to a tenth.
SLACK = {"memory MiB": 8, "descriptors": 12, "threads": 6, "staging MiB": 16}


def fetch_buffer_kib(pid: int) -> int:
    """What a worker has in mappings that ask for huge pages."""
    mappings = re.findall(r"^Anonymous: *(\d+) kB$.*?^VmFlags:(.*?)$", pathlib.Path(f"/proc/{pid}/smaps").read_text(), re.M | re.S)
    return sum(int(kib) for kib, flags in mappings if "hg" in flags.split())


def usage(pid: int, is_node: bool) -> dict[str, float]:
    """Fetch buffers are left out: up to their limit, they keep the read-ahead of open files that no tier has."""
    status = pathlib.Path(f"/proc/{pid}/status").read_text()
    numbers = {name: int(value) for name, value in re.findall(r"^(RssAnon|Threads):\s*(\d+)", status, re.M)}
    kib = numbers["RssAnon"] - (fetch_buffer_kib(pid) if is_node else 0)
    return {"memory MiB": kib / 1024, "threads": numbers["Threads"], "descriptors": len(os.listdir(f"/proc/{pid}/fd"))}


def staged_bytes(cluster: Cluster, node: str) -> int:
    total = 0
    for directory, _, names in os.walk(cluster.run / "nodes" / node / "var/lib/larder/cache/larder/staging"):
        for name in names:
            with contextlib.suppress(FileNotFoundError):
                total += os.stat(f"{directory}/{name}").st_blocks * 512
    return total


class Levels:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        # The samples, as (time, value), by process or node and by what is measured.
        self.series: dict[tuple[str, str], list[tuple[float, float]]] = collections.defaultdict(list)
        self.last = 0.0

    def sample(self) -> None:
        self.last = time.time()
        for pod in self.cluster.ask("GET", "/api/v1/namespaces/larder/pods?fieldSelector=status.phase=Running")["items"]:
            with contextlib.suppress(OSError, KeyError):  # a process that has just ended
                for pid in self.cluster.pids(pod):
                    for kind, value in usage(pid, pod["metadata"]["name"].startswith("larder-node-")).items():
                        self.series[f"{pod['metadata']['name']} on {pod['spec']['nodeName']}, pid {pid}", kind].append((self.last, value))
        for node in self.cluster.nodes:
            self.series[node, "staging MiB"].append((self.last, staged_bytes(self.cluster, node) / (1 << 20)))

    def check(self, calm_since: float) -> None:
        """Prints and checks each process that has run from @calm_since, when the last restart was over, to the last sample."""
        rising, checked = [], set()
        for (name, kind), samples in sorted(self.series.items()):
            if samples[0][0] > calm_since or samples[-1][0] < self.last:
                continue
            values = [value for _, value in samples]
            medians = [statistics.median(values[len(values) * n // 4:len(values) * (n + 1) // 4]) for n in range(4)]
            trend = " -> ".join(f"{median:.0f}" for median in medians)
            line = f"{name}: {kind} {trend}, at most {max(values):.0f}, over {samples[-1][0] - samples[0][0]:.0f} s"
            print(line)
            checked.add(name.split(",")[0])
            if medians[3] > medians[2] * 1.1 + SLACK[kind]:
                rising.append(line)
        assert not rising
        for component in "node", "master", "operator", "csi", "mounter":
            for pod in self.cluster.own(component):
                assert f"{pod['metadata']['name']} on {pod['spec']['nodeName']}" in checked, f"{pod['metadata']['name']} has restarted"
