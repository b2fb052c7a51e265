"""What writable Datasets cost on many nodes. The large clusters are those of cache-node/write/scale_test.c, in virtual time."""
import contextlib
import subprocess
import time
from typing import Any

import growth
import programs
import writes
from context import Context
from rounds import Figure

ACTIVE_DATASETS, IDLE_DATASETS = 20, 1000
WINDOW_SECONDS = 120
SMALL_FILES, WRITERS = 3000, 8


def simulate(ctx: Context, test: str, nodes: int) -> growth.Counts:
    return growth.simulate(ctx.build / "cache-node/write/scale_test", test, nodes)


def checkpoint_calls(ctx: Context) -> Figure:
    large, small = (simulate(ctx, "a_checkpoint_costs_files_plus_nodes", nodes) for nodes in (256, 26))
    deletion = large["checkpoint-delete"]["calls"] / small["checkpoint-delete"]["calls"]
    calls = large["checkpoint"]["calls"], small["checkpoint"]["calls"]
    return Figure([calls[0] / calls[1]], [f"simulated; the deletion alone: {deletion:.1f}"], *(f"{count} calls" for count in calls))


def join_reads(ctx: Context) -> Figure:
    counts = simulate(ctx, "a_join_reads_no_blob", 1000)["join"]
    return Figure([counts["records"] + counts["headers"]], [f"simulated, beyond an idle minute; {counts['moved_bytes']} bytes move"])


def calls_per_second(ctx: Context, c: Any, node: Any) -> float:
    def wait(seconds: int) -> None:
        for _ in range(seconds // 10):
            subprocess.run([*node.before, ctx.build / "bench/larder-namespace", c.addresses, c.group.authority.identity("operator", "o"),
                            "reports"], check=True)
            time.sleep(10)

    wait(20)
    before, began = node.metric("larder_calls_to_masters_total"), time.monotonic()
    wait(WINDOW_SECONDS)
    return float(node.metric("larder_calls_to_masters_total") - before) / (time.monotonic() - began)


def bystander_calls(ctx: Context) -> Figure:
    """Another node keeps a log open in each active Dataset. The bystander is asked for reports, as it is in Kubernetes."""
    with writes.writable_nodes(ctx, 0, replicas=1) as c, contextlib.ExitStack() as logs:
        declared = c.bucket.parents[1] / "files/data.yaml"
        template = c.document
        declared.unlink()
        bystander = c.add_bystander()
        without = calls_per_second(ctx, c, bystander)
        documents = [template.replace("name: data", f"name: data{i}").replace("bucket: bucket", f"bucket: bucket, prefix: p{i}/")
                     for i in range(ACTIVE_DATASETS + IDLE_DATASETS)]
        declared.write_text("---\n".join(documents))
        programs.wait_until("the Datasets", lambda: len(bystander.json("status")["datasets"]) > len(documents), 300)
        writer = c.add_node("---\n".join(documents[:ACTIVE_DATASETS]))
        for i in range(ACTIVE_DATASETS):
            logs.enter_context(open(writer.mount / f"data{i}/train.log", "ab", 0)).write(b"step 1\n")
        rate = calls_per_second(ctx, c, bystander)
    return Figure([rate / without], ["real nodes"], f"{rate:.2f} calls/s", f"{without:.2f} calls/s")


def register(row: Any) -> None:
    row("write-bystander", "a bystander's calls to the masters with 20 active and 1,000 idle writable Datasets", "with none", 1.2, 1,
        False, "x", by_name=True)(bystander_calls)
    row("write-checkpoint-calls", "calls to write, read everywhere and delete a checkpoint of 8 ranks a node, without lookups: 256 nodes",
        "26 nodes", 20, 10, False, "x", by_name=True)(checkpoint_calls)
    row("write-join-reads", "records and headers read when a node joins 999 with 32,000 staged copies", "", 5, 1, False,
        by_name=True)(join_reads)
