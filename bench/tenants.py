"""What tenants' volumes cost: writes to an overlay on disk, and many idle directory claims."""

import json
import os
import pathlib
import time

import accounts
import machine
import programs
import rounds
import shares
from context import GIB, Context
from first_reads import MIB, Register
from pods import installed
from rounds import Figure

CLAIMS = (100, 1000)
SETTLE_S, REST_S = 20, 60
MEMORY_MAX_MIB = 256


def write_rate(directory: pathlib.Path) -> float:
    """Of 1 GiB, through the page cache and with a final fsync."""
    piece, began = os.urandom(MIB), time.monotonic()
    with open(directory / "written", "wb", buffering=0) as file:
        for _ in range(GIB // MIB):
            file.write(piece)
        os.fsync(file.fileno())
    seconds = time.monotonic() - began
    (directory / "written").unlink()
    return GIB / seconds


def overlay_writes(ctx: Context) -> Figure:
    origin = programs.Origin(ctx, {"file": MIB})

    def in_new_overlay() -> float:
        with programs.Larder(ctx, origin, "--overlay-disk", "2Gi") as larder:
            return write_rate(larder.mount)
    try:
        figure: Figure = Figure.of_rounds(rounds.run(ctx.rounds, lambda: write_rate(ctx.work), in_new_overlay), "MiB/s", MIB)
    finally:
        origin.stop()
    return figure


def requests_at_rest(cluster: installed.Cluster, space: installed.Space, first: int, end: int) -> int:
    spec = {"accessModes": ["ReadWriteMany"], "storageClassName": "homes", "resources": {"requests": {"storage": "1Gi"}}}
    space.apply(*({"apiVersion": "v1", "kind": "PersistentVolumeClaim", "metadata": {"name": f"home-{n}"}, "spec": spec}
                  for n in range(first, end)))

    def are_reconciled() -> bool:
        time.sleep(SETTLE_S)
        return all("larder.dev/dataset" in one["metadata"].get("annotations", {}) for one in space.all("pvc"))
    installed.wait_for("the claims", are_reconciled, 1800)
    time.sleep(SETTLE_S)
    before = len(cluster.requests())
    time.sleep(REST_S)
    return sum(one["user"]["username"].endswith(":larder-operator") for one in cluster.requests()[before:])


def idle_claims(ctx: Context) -> Figure:
    if why := installed.why_no_cluster(nodes=True):
        raise programs.Missing(why)
    installed.need_cluster_tools(nodes=True, csi=True)
    os.environ["LARDER_BUILD"] = str(ctx.build)
    if ctx.installation:  # a machine has one cluster at a time
        ctx.installation.down()
        ctx.installation = None
    cluster = installed.Cluster(ctx.work)
    homes = {"dataset": "platform/homes", "subPath": "${pv.name}", "onDelete": "delete", "enforceSize": True}
    values = {"csi": {"provisionerImage": "localhost/csi-provisioner:1", "storageClasses": {"homes": homes}}}
    try:
        cluster.up()
        cluster.command("helm", "install", "larder", "charts/larder", "-n", "larder", "--create-namespace", "--wait", "-f-",
                        text=json.dumps(values))
        cluster.space("platform").apply(
            installed.larder("Dataset", "homes", write={"mode": "Scratch"}),
            installed.larder("DatasetGrant", "homes", dataset="homes", access="ReadWrite", scope="Claims", to=[{"namespace": "team"}]))
        team = cluster.space("team")
        few, many = requests_at_rest(cluster, team, 0, CLAIMS[0]), requests_at_rest(cluster, team, *CLAIMS)
        peaks = {name: max(machine.peak_memory(pid) for one in cluster.own(name) for pid in cluster.pids(one))
                 for name in ("operator", "node")}
    finally:
        cluster.down()
    notes = [f"larder-{name} peaked at {peak} MiB" for name, peak in peaks.items()]
    if max(peaks.values()) > MEMORY_MAX_MIB:
        raise RuntimeError(", ".join(notes))
    return Figure([many / few], notes, f"{many} a minute", f"{few} a minute")


def register(row: Register) -> None:
    row("overlay-disk", "sequential writes to an overlay on disk", "the disk", 0.7, 0.95, by_name=True)(overlay_writes)
    row("idle-claims", "the operator's API requests with 1,000 idle directory claims", "with 100", 2, 1, False, by_name=True)(idle_claims)
    shares.register(row)
    accounts.register(row)
