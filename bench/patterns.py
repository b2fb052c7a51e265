"""The bytes that a reader of Parquet columns makes Larder fetch."""
import contextlib
import os
import pathlib
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Sequence

import machine
import peer_cluster
from context import Context
from peer_cluster import Cluster
from rounds import Figure

MEMORY_MAX_MIB = 256
ROOT = pathlib.Path(__file__).resolve().parents[1]
COLUMNS = """
import sys, random, pyarrow, pyarrow.parquet as parquet
path, wanted = sys.argv[2], sys.argv[3:]
if sys.argv[1] == "write":
    rows, groups = 8192, 40
    count = rows * groups
    column = lambda: pyarrow.Array.from_buffers(pyarrow.int64(), count, [None, pyarrow.py_buffer(random.randbytes(8 * count))])
    parquet.write_table(pyarrow.table({f"c{i}": column() for i in range(100)}), path, rows, use_dictionary=False, compression="none")
else:
    parquet.read_table(path, columns=wanted)
    meta = parquet.read_metadata(path)
    print(meta.serialized_size + sum(meta.row_group(g).column(int(c[1:])).total_compressed_size
                                     for g in range(meta.num_row_groups) for c in wanted))
"""


@contextlib.contextmanager
def started(ctx: Context, nodes: int, disk: str, objects: Sequence[str], options: Sequence[str] = (), *,
            build: pathlib.Path | None = None, prepare: Callable[[Cluster], object] = lambda _: None, **spec: object) -> Iterator[Cluster]:
    """A cluster whose store is 30 ms away. The row fails if a worker needs too much memory."""
    mounted = {key: spec[key] for key in spec if key == "sync"}  # a mount keeps its mode
    with tempfile.TemporaryDirectory(dir=ctx.work) as folder:
        os.chmod(folder, 0o755)
        with peer_cluster.cluster(build or ctx.build, pathlib.Path(folder), f"bench-{os.getpid()}-patterns", nodes, disk, options,
                                  "LargeFiles", (), **mounted) as c:
            prepare(c)
            c.start_store("--first-byte-ms", "30", "--max-connections", "2048",
                          *(word for name in objects for word in ("--synthetic", f"bucket/{name}")))
            c.serve(**spec)
            yield c
            if (peak := max(machine.peak_memory(node.worker()) for node in c.nodes)) > MEMORY_MAX_MIB:
                raise RuntimeError(f"a worker needed {peak} MiB")


# ---- bytes moved, of those needed ----


def write_table(ctx: Context, path: pathlib.Path) -> pathlib.Path:
    """Returns the Python that runs COLUMNS."""
    subprocess.run(["sh", ROOT / "mk/venv.sh", ctx.build, "tables", ROOT / "e2e/gateway/tables-requirements.txt"], check=True)
    python: pathlib.Path = ctx.build / "tables/bin/python"
    subprocess.run([python, "-c", COLUMNS, "write", path], check=True)
    return python


def parquet_columns(ctx: Context) -> Figure:
    table = ctx.work / "table.parquet"
    python = write_table(ctx, table)

    def once() -> float:
        with started(ctx, 1, "1Gi", [], prepare=lambda c: os.link(table, c.bucket / table.name)) as c:
            needed = int(subprocess.check_output([python, "-c", COLUMNS, "read", c.nodes[0].mount / table.name, "c17", "c71"]))
            return c.store_bytes() / needed
    try:
        return Figure(once() for _ in range(ctx.rounds))
    finally:
        table.unlink()
