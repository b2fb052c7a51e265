"""Trees of small files, read through our mount and another of the same store."""

import contextlib
import hashlib
import os
import shutil
import statistics
import time

import machine
import programs
import rounds
from rounds import Figure

FILES_A_FOLDER = 1000
HOT_COUNT, HOT_BYTES, HOT_JOBS, HOT_TIMES = 4000, 100 << 10, 32, 5  # files; readers; ours reads them so often in one pass
SETTLED_S, QUIET_S = 20, 0.3




def fill(bucket, sizes):
    """Files as versitygw keeps its objects, etags among their attributes: uploads would take minutes."""
    for i, size in enumerate(sizes):
        name = f"n{1440764 + i // FILES_A_FOLDER * 37:08d}"
        path = bucket / "train" / name / f"{name}_{i % FILES_A_FOLDER:05d}.JPEG"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(bytes(size))
        os.setxattr(path, "user.etag", hashlib.md5(path.name.encode()).hexdigest().encode())


def drop_names(watch):
    """Has the kernel drop names and inodes, and waits until all have answered its telling them so. What they hold themselves
    stays."""
    machine.drop_names()
    before = None
    end = time.monotonic() + SETTLED_S
    while before != (now := watch.cpu()) and time.monotonic() < end:
        before = now
        time.sleep(QUIET_S)


class Mounts:
    """Ours and the peers, mounted, each of them looked through once. @look goes through a mount and answers its seconds and cpu_seconds."""

    def __init__(self, ctx, ours, peers, look, native):
        self.ctx, self.ours, self.peers, self.look = ctx, ours, peers, look
        self.native = native  # the folder in which the store has the same files
        self.first = [(name, look(mount)["seconds"]) for name, mount in (("ours", ours.mount), *((p.name, p.mount) for p in peers))]
        self.seconds = {peer.name: [] for peer in peers}

    def _peers(self):
        results = [self.look(peer.mount) for peer in self.peers]
        for peer, result in zip(self.peers, results):
            self.seconds[peer.name].append(result["seconds"])
        return {"seconds": min(r["seconds"] for r in results), "cpu_seconds": sum(r["cpu_seconds"] for r in results)}

    def ours_pass(self):
        return self.ctx.ours(lambda: self.look(self.ours.mount))["seconds"]

    def peers_pass(self):
        """Of the faster one."""
        return self.ctx.theirs(self._peers)["seconds"]

    def notes(self, what):
        first = ", ".join(f"{name} {seconds:.3g} s" for name, seconds in self.first)
        again = ", ".join(f"{name} {statistics.median(seconds):.3g} s" for name, seconds in self.seconds.items())
        return [f"the peers, medians: {again}; the first {what} of a new mount, once: {first}"]


@contextlib.contextmanager
def mounted(ctx, sizes, look, kinds):
    """Ours and the peers over a store of its own with files of these sizes."""
    with contextlib.ExitStack() as stack:
        store = programs.Versitygw(ctx, "versitygw-tree")
        stack.callback(shutil.rmtree, store.folder)
        stack.callback(store.stop)
        fill(store.folder / programs.BUCKET, sizes)
        ours = stack.enter_context(programs.Larder(ctx, store))
        yield Mounts(ctx, ours, [stack.enter_context(kind(ctx, store)) for kind in kinds], look, store.folder / programs.BUCKET)


def hot_files(ctx, kinds):
    """Small files that ours and the peers hold, read by many readers."""

    def read(mount):
        result = ctx.tool("larder-files", "--folder", mount, "--jobs", HOT_JOBS)
        if result["files"] != HOT_COUNT or result["bytes"] != HOT_COUNT * HOT_BYTES:
            raise RuntimeError(f"{result['files']} files of {result['bytes']} bytes were read in {mount}")
        return result

    with mounted(ctx, [HOT_BYTES] * HOT_COUNT, read, kinds) as m:
        ours = lambda: HOT_COUNT * HOT_TIMES / sum(m.ours_pass() for _ in range(HOT_TIMES))
        most = []

        def peers():
            seconds = m.peers_pass()
            most.append(seconds / statistics.mean(read(m.native)["seconds"] for _ in range(HOT_TIMES)))
            return HOT_COUNT / seconds

        done = rounds.run(ctx.rounds, ours, peers)
        limit = f"the same files on ext4, without any mount, come to {statistics.median(most):.3g}x"
        return Figure.beside(done, "k files/s", 1e3, [limit, *m.notes("read")])
