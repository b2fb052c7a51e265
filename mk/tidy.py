#!/usr/bin/env python3
"""Makes the style guide hold: `make tidy`. One line a finding, `path:line: what is wrong; what is right`.

The checks of this file need only Python and git; those that call other programs stand in tidy_tools.py. What may include
what, and which files decide without doing I/O, are the tables below: they are the rule, this file only applies it.
"""
import argparse
import fnmatch
import functools
import itertools
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable

sys.path.insert(0, os.path.dirname(os.path.abspath(__file__)))

# ---- tables ---------------------------------------------------------------------------------------------------

# What a top folder may include. A program knows common and api, never another program.
PROGRAMS = ("cache-node", "csi-driver", "operator-shim", "cli", "bench", "metadata", "mk")
MAY_INCLUDE = {"api": ("api",), "common": ("common", "api")}
MAY_INCLUDE.update({p: (p, "common", "api") for p in PROGRAMS})
BASE = "common/base/"  # knows only itself

# (who, what): single includes across the layers, with the reason.
LAYER_EXCEPTIONS = {
    ("cache-node/*", "csi-driver/mounter.h"): "the wire contract between node and mounter",
    ("cache-node/*", "csi-driver/mounter_client.h"): "its client, which the CSI driver has too",
    ("cli/*", "csi-driver/mounter.h"): "the wire contract with the mounter",
    ("common/base/task_test.c", "cache-node/write/test_fibers.h"): "tasks must run on the simulator's fibers too",
    ("bench/load/heads.c", "metadata/chunk/test_roots.h"): "the smallest manifests that masters take",
    ("common/source/*_test.c", "bench/origin/synthetic.h"): "what the test origin serves",
    ("common/http/*_test.c", "bench/origin/synthetic.h"): "what the test origin serves",
}

# The layers of the node, highest first. A file includes only its own layer and later ones; the longest prefix names its layer.
NODE_LAYERS = ("worker/", "cluster/", "benchmark/", "job/", "gateway/", "fuse/", "prefetch/", "tree/", "write/", "vfs/", "datasets/", "sync/", "snapshot/", "catalog/", "peer/",
               "cache/", "cache/fill/", "cache/evict/", "cache/table/", "cache/internal.h", "cache/boot.h", "cache/cache.h",
               "storage/", "profile/")

# The parts of cache-node/write, highest first. Each shows only PART/PART.h, and only to higher parts and to the files beside them.
WRITE_PARTS = ("upload", "file", "mirror", "delegation", "staging", "client", "base")

# The parts of cache-node/datasets, highest first. The files beside them are higher still.
DATASETS_PARTS = ("prefetch", "hub", "placement", "objects", "versions", "sources", "base")

# The parts of cache-node/fuse, highest first.
FUSE_PARTS = ("writable", "readonly", "base")

# Directories in which no two files may depend on each other, directly or not.
ACYCLIC = ("cache-node/datasets/", "cache-node/fuse/readonly/", "cache-node/fuse/base/", "cache-node/prefetch/")

# The only places that create threads. Other background work runs as tasks (common/base/task.h).
THREAD_OWNERS = (
    "common/base/task.c", "common/base/workqueue.c", "common/source/blocking.c",  # the pools
    "cache-node/fuse/*", "cache-node/prefetch/order_window.c", "cache-node/worker/mounts.c", "csi-driver/*",  # FUSE and its descriptors
    "cache-node/storage/io/uring.c", "cache-node/cache/fill/timer.c",  # the read path
    "common/http/loop.c", "common/rpc/server.c", "common/frame/resolve.c", "common/trace/exporter.c",  # the network
    "cache-node/peer/peers.c", "cache-node/peer/chunk_server.c",
    "cache-node/write/scheduler.c", "cache-node/write/volumes.c",  # the simulation kills these with their node
    "metadata/*",  # Raft and its disks
    # Helpers that their caller joins.
    "common/manifest/handoff.c", "common/source/link_object.c", "common/source/write/upload.c", "cache-node/gateway/delete.c",
    "cache-node/benchmark/meter.c", "cli/up/key_renewal.c",
    "bench/*", "e2e/*", "*_test.c", "*/test*.h", "*_fake.h",
)

# The parts of common/namespace, highest first, under the same rule. They may include the headers of NAMESPACE_BASE, but not those
# of the other files beside them. retired/ has the old algorithms of changes/, and shares its private header.
NAMESPACE = "common/namespace/"
NAMESPACE_PARTS = ("upload", "tree", "mirror", "sharing", "undo", "retired", "changes", "records")
NAMESPACE_BASE = ("borrow", "change_status", "extents", "format", "lock_ranges", "messages", "paths", "policy", "reasons", "revalidate",
                  "grants", "stored_xattrs", "txn", "unseen")
# The first reads all tables, and the second has records of its own.
NAMESPACE_ANY_TABLE = (NAMESPACE + "check.c", NAMESPACE + "delegated_tree.c", NAMESPACE + "txn.h")

# These ask common/namespace/format.h what a data group's format does.
FORMAT_USERS = (NAMESPACE, "cache-node/write/", "cache-node/fuse/writable/", "metadata/shard/", "metadata/master/version_gate.c")

# These see a dataset's files only through cache-node/tree, so that a feature works for every kind of Dataset.
TREE_USERS = ("cache-node/gateway/", "cache-node/job/", "cache-node/benchmark/", "cache-node/worker/listing", "cache-node/worker/directory_page",
              "cache-node/worker/browse", "cache-node/worker/console", "cache-node/worker/overview")
BEHIND_TREE = re.compile(r"\b(volumes?_\w+(?=\()|Ns(Inode|Request|Reply)|node_dataset_(channel|sync_mode|open)|discover_\w+|"
                         r"vfs_(?!mode\b)\w+(?=\()|manifest_(?!key\b|path_valid\b)\w+(?=\())\b")

# Headers with private state, and the only folders that may include them.
NODE_PRIVATE = {
    "cache-node/cache/fill/state.h": ("cache/fill/",),
    "cache-node/cache/fill/fetch.h": ("cache/fill/",),
    "cache-node/cache/table/state.h": ("cache/table/", "cache/evict/", "cache/health.c", "cache/scrub.c"),
    "cache-node/cache/internal.h": ("cache/",),
    "cache-node/tree/backend.h": ("tree/",),
    "cache-node/vfs/live_cache.h": ("vfs/",),
    "cache-node/vfs/live_listing.h": ("vfs/",),
}

# Foreign headers and the only places that know them.
ONLY_IN = [
    (r"grpc(pp)?/", ("common/rpc/*",)),
    (r"curl/", ("common/http/*", "common/source/*", "common/trace/exporter.c", "bench/ranges/*", "bench/files/*")),  # what to compare with
    (r"fuse_lowlevel\.h|fuse3?/|fuse_common\.h", ("cache-node/fuse/*",)),
    (r"linux/fuse\.h", ("cache-node/fuse/*", "cache-node/worker/listing.c", "csi-driver/mounter/*", "common/fuse_kernel.h", "cli/doctor*",
                        "common/doctor/*")),
    (r"rocksdb/", ("metadata/store/database.c", "metadata/store/store_test.c")),
    (r"yaml\.h", ("common/dataset/*",)),
    (r"expat\.h", ("common/source/*",)),
    (r"microhttpd\.h", ("common/monitor/*", "cli/console/server.c", "cache-node/gateway/*", "operator-shim/browser.c",
                        "bench/origin/*", "*_test.c")),
    (r"openssl/(ssl|x509|pem)", ("common/tls/*", "common/http/trust.c", "common/http/tls_buffer.c",
                                 "bench/load/*")),  # it speaks with etcd too
    (r"openssl/", ("common/*", "bench/load/*")),
    (r"nghttp2/", ("bench/load/*",)),
    (r"liburing", ("cache-node/*", "bench/reader/*")),  # what to compare with
]

# The privileged program is static and knows only libc and these.
MOUNTER_KNOWS = ("csi-driver/", BASE, "common/fuse_kernel.h")

# Modules that decide, and codecs: no clock, no descriptor, no thread (style 3). Shell patterns.
CORES = [
    "common/base/bytes.c", "common/base/crc32c.c", "common/base/err.c", "common/base/hash.c",
    "common/base/quantity.c", "common/base/rng.c",
    "common/manifest/chunk*.c", "common/manifest/root.c", "common/manifest/name.c", "common/manifest/conflicts.c", "common/manifest/diff.c", "common/manifest/reader.c",
    "common/dataset/*.c", "common/capability/codec.c", "common/kube/objects.c", "common/kube/json.c", "common/base/json.c",
    "common/source/s3/s3_sign.c", "common/source/s3/s3_place.c", "common/source/s3/s3_list.c", "common/source/web/response.c", "common/source/s3/s3_error.c",
    "common/source/web/http_url.c", "common/source/http/http_index.c", "common/source/http/http_list.c", "common/source/web/checksum.c",
    "common/source/web/retry.c", "common/source/pace.c", "common/tls/name.c", "common/frame/frame.c", "metadata/node/wire.c",
    "cache-node/cache/table/plan.c", "cache-node/cache/fill/fair.c", "cache-node/cache/table/policy.c", "cache-node/storage/sidecar.c", "cache-node/job/job_record.c",
    "csi-driver/mounter/checks.c", "csi-driver/mounter/marks.c", "operator-shim/reconcile.c",
    "cli/kubectl/words.c", "cli/kubectl/refusal.c", "cli/kubectl/operation.c", "cli/kubectl/report.c", "cli/kubectl/findings.c", "cli/kubectl/pods.c",
    "cache-node/write/file/state.c", "cache-node/write/file/compaction.c",
    "common/trace/settings.c", "cache-node/cache/table/sizing.c", "cache-node/worker/overview.c", "cli/console/view.c",
    "csi-driver/csi/terms.c", "common/base/cron.c", "operator-shim/cluster/conditions.c",
    "metadata/raft/*.c", "metadata/wal/record.c", "metadata/wal/recover.c", "metadata/wal/wal.c", "common/kv/kv.c", "common/namespace/*.c", "metadata/state/*.c",
    "metadata/chunk/[!df]*.c", "metadata/chunk/demand.c", "common/master/chunk_wire.c",  # all but depot.c and folder.c
    "metadata/master/draft.c", "metadata/master/reports.c", "metadata/master/roster.c", "metadata/master/tally.c", "metadata/sim/[!m]*.c",  # all but the simulator's main.c
]
CORE_HEADERS = re.compile(
    r"(unistd|poll|signal|dirent|ftw|fts|spawn|semaphore|threads|netdb)\.h|sys/(?!types|stat)|linux/|netinet/|arpa/"
    r"|pthread\.h|common/base/(fd|log)\.h|grpc/|curl/|fuse")
CORE_HEADERS_EXCEPT = {
    ("common/base/crc32c.c", "sys/auxv.h"): "detects the CRC instructions of arm64",
    ("common/base/crc32c.c", "pthread.h"): "pthread_once around the lookup table",
    ("common/source/web/response.c", "curl/curl.h"): "curl_getdate, which is pure",
    ("common/source/http/http_index.c", "curl/curl.h"): "curl_getdate, which is pure",
    ("common/source/http/http_list.c", "curl/curl.h"): "curl_getdate, which is pure",
    ("common/source/web/http_url.c", "curl/curl.h"): "curl_url, which is pure",
}
CORE_CALLS = re.compile(
    r"(?<![\w.>])(open|openat|read|write|pread|pwrite|close|stat|fstat|lstat|unlink|rename|mmap|socket|connect|poll"
    r"|time|gettimeofday|clock_gettime|clock_mono_ns|clock_wall_ns|getrandom|nanosleep|usleep|sleep|fork"
    r"|pthread_create|fopen|getenv)\s*\(")

# Never called. (pattern, what is right, where it is allowed all the same)
BANNED = [
    (r"(strcpy|strcat|stpcpy|wcscpy)", "copy with a length: snprintf, memcpy", ()),
    (r"v?sprintf", "snprintf", ()),
    (r"gets", "fgets", ()),
    (r"strtok", "strtok_r, strchr", ()),
    (r"s?rand(om)?", "struct rng, with a printed seed", ()),
    (r"(system|popen)", "posix_spawn or fork with an argument vector", ("e2e/*",)),
    (r"(sem_timedwait|pthread_mutex_timedlock|pthread_cond_timedwait)", "a wait of common/base/clock.h, which uses the monotonic clock",
     ("common/base/clock.h", "*_test.c", "*/test*.h", "e2e/*")),
    (r"pthread_create", "run it as a task (common/base/task.h)", THREAD_OWNERS),
    (r"alloca", "a bounded array, or mem_alloc", ()),
    (r"(atoi|atol|atoll|atof)", "strtoull with checks, or quantity.h", ()),
    (r"(malloc|calloc|realloc|reallocarray|strdup|strndup|free)", "mem_*",
     ("common/base/mem.c", "csi-driver/mounter/*", "mk/fuzz_main.c", "operator-shim/files.c")),  # files.c: of scandir
    (r"(_?exit|quick_exit)", "return an error; only main and a forked child end the process",
     ("*/main.c", "*_test.c", "mk/*", "cli/*", "common/doctor/fuse_probe.c")),
]
# A forked child that could not exec has nobody to return to.
EXIT_IN_CHILD = ("cache-node/supervisor/supervisor.c", "csi-driver/mounter/wipe.c", "cache-node/worker/test_node.h", "common/master/test_master.h",
                 "common/source/testing_origin.h", "cache-node/write/test_schedules.h", "cache-node/worker/test_members.h")

# Folders without a unit test of their own, and what tests them.
TESTED_ELSEWHERE = {
    "common/fabric": "cache-node/peer/transfer_test.c",
    "cache-node/benchmark": "e2e/cache/test_bench_command.py: it needs a store, disks and peers",
    "bench/namespace": "e2e/metadata/test_data_groups.py",
    "bench/relay": "the versus rows send every request to the store through it",
    "cache-node": "e2e: it puts the modules together",
    **{f"cache-node/write/{part}": "cache-node/write/simulation_test.c" for part in ("base", "client", "delegation", "mirror", "upload")},
    **{NAMESPACE + part: "common/namespace/*_test.c, and the simulations of cache-node/write" for part in NAMESPACE_PARTS},
    "cli/commands": "e2e: they talk to a running node",
    "cli/doctor": "e2e: it inspects a real machine",
    "cli/launcher": "e2e/packaging",
    "cli/up": "e2e: it starts the daemons",
    **{f"common/source/{kind}": "common/source/rest and e2e/sources" for kind in ("azure", "gcs", "hdfs", "hf")},
    "cache-node/vfs": "cache-node/fuse and cache-node/worker: their tests run on the snapshot backend",
    "cache-node/tree": "e2e/datasets/test_kinds.py, and the tests of cache-node/gateway, job and worker",
    **{f"cache-node/datasets/{part}": "e2e, and the tests of cache-node/datasets and worker" for part in ("hub", "objects")},
    "cache-node/sync": "e2e: sync writes a real catalog",
    "common/monitor": "e2e/cache/test_metrics.py",
    "e2e/support": "e2e/metadata/test_master_faults.py: it is their disk",
    "e2e/cluster": "e2e/k8s/test_kubernetes.py: it is the sandbox of every pod",
    "metadata/judge": "e2e/metadata/test_master_faults.py: it must refute a master that is wrong",
    "metadata": "e2e/metadata/test_masters.py: it is a program around metadata/master",
    "mk": "the tests themselves run it",
}

LINES_MAX, FUNCTION_MAX, COLUMNS_MAX = 1000, 70, 132

# Generated or foreign: only read, never judged.
NOT_OURS = ("*/corpus/*", "LICENSE", "*.png", "*.svg")

# Words that must not stand in the tree: paths of one machine. Written so that this file does not find itself.
MACHINE_WORDS = re.compile("/" + r"(work|root|home/\w+)/(?!\.\.)|artifact[-.]?registry|pkg\.dev\b")

C_LIKE = (".c", ".h")
TEXT = (".c", ".h", ".py", ".sh", ".mk", ".md", ".proto", ".yaml", ".yml", ".txt", ".toml", "Makefile", "run")


class Findings:
    """Collects what is wrong and prints it, sorted, once."""

    def __init__(self):
        self.lines = set()

    def add(self, path, line, wrong, right):
        self.lines.add((path, int(line), f"{wrong}; {right}"))

    def report(self):
        for path, line, words in sorted(self.lines):
            print(f"{path}:{line}: {words}")
        return len(self.lines)


# ---- reading --------------------------------------------------------------------------------------------------


def tree_files():
    """What git tracks or would track, in the current folder."""
    out = subprocess.run(["git", "ls-files", "-z", "--cached", "--others", "--exclude-standard"],
                         capture_output=True, check=True).stdout
    names = sorted(set(os.fsdecode(n) for n in out.split(b"\0") if n))
    return [n for n in names if os.path.isfile(n) and not matches(n, NOT_OURS)]


def changed_files(commit):
    commands = (["diff", "-z", "--name-only", "--merge-base", commit], ["ls-files", "-z", "--others", "--exclude-standard"])
    return {name for command in commands for name in subprocess.check_output(["git", *command], text=True).split("\0")}


def units_for(changed, files):
    """The C files to analyze for a change: those that changed, and for each changed header one that includes it."""
    units = [f for f in files if f.endswith(".c")]
    chosen = [f for f in units if f in changed]
    for header in sorted(f for f in files if f.endswith(".h") and f in changed):
        users = (f for f in chosen + units if f'#include "{header}"' in read(f))
        chosen = list(dict.fromkeys(chosen + list(itertools.islice(users, 1))))
    return chosen


def matches(path, patterns):
    return any(fnmatch.fnmatchcase(path, p) for p in patterns)


def read(path):
    with open(path, encoding="utf-8", errors="replace") as f:
        return f.read()


STRIP = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\\n])*"|'(?:\\.|[^'\\\n])*'""", re.S)


def blanked(text, strings=True):
    """@text with comments (and strings) replaced by blanks, all lines kept in place."""
    def blank(m):
        s = m.group(0)
        if s[0] in "\"'" and not strings:
            return s
        inner = re.sub(r"[^\n]", " ", s)
        return s[0] + inner[1:-1] + s[0] if s[0] in "\"'" and len(s) > 1 else inner
    return STRIP.sub(blank, text)


def line_of(text, offset):
    return text.count("\n", 0, offset) + 1


def is_test(path):
    return path.endswith(("_test.c", "_fuzz.c")) or matches(path, ("*/test_*.h", "*/testing.h", "*_fake.h"))


# ---- checks of C ----------------------------------------------------------------------------------------------

INCLUDE = re.compile(r'^[ \t]*#[ \t]*include[ \t]+([<"])([^>"]+)[>"]', re.M)


def check_includes(path, text, found):
    top = path.split("/")[0]
    core = matches(path, CORES) and not is_test(path)
    for m in INCLUDE.finditer(text):
        line, kind, what = line_of(text, m.start()), m.group(1), m.group(2)
        if kind == '"':
            check_layer(path, top, line, what, found)
        for pattern, where in ONLY_IN:
            if kind == "<" and re.match(pattern, what) and not matches(path, where):
                found.add(path, line, f"includes <{what}>", f"only {', '.join(where)} know it")
        if core and CORE_HEADERS.match(what) and (path, what) not in CORE_HEADERS_EXCEPT:
            found.add(path, line, f"a core or codec includes {what}",
                      "it decides without I/O; time, bytes and randomness are handed in")


def node_layer(path):
    layers = [layer for layer in NODE_LAYERS if path.startswith("cache-node/" + layer)]
    return NODE_LAYERS.index(max(layers, key=len)) if layers else None


def check_write_part(path, line, what, found):
    top = "cache-node/write/"
    own, other = (os.path.dirname(name.removeprefix(top)) if name.startswith(top) else None for name in (path, what))
    if own == other or not (other or what == top + "volumes.h"):
        return
    if own is None or not other or (own and WRITE_PARTS.index(other) < WRITE_PARTS.index(own)):
        found.add(path, line, f"includes {what}", "include volume.h or a lower part; call up through struct volume_hooks")
    elif what != f"{top}{other}/{other}.h":
        found.add(path, line, f"includes the private header {what}", f"include {other}/{other}.h")


def namespace_part(path: str) -> str:
    """The part that a file belongs to; "" for all other files."""
    return os.path.dirname(path.removeprefix(NAMESPACE)) if path.startswith(NAMESPACE) else ""


def check_namespace_include(path: str, line: int, what: str, found: Findings) -> None:
    own, other = namespace_part(path), namespace_part(what)
    if not what.startswith(NAMESPACE) or is_test(path) or own == other or (own, other) == ("retired", "changes"):
        return

    def height(name: str) -> int:
        if part := namespace_part(name):
            return -NAMESPACE_PARTS.index(part)
        return -len(NAMESPACE_PARTS) if name.removeprefix(NAMESPACE)[:-2] in NAMESPACE_BASE else 1

    if height(what) > height(path):
        found.add(path, line, f"includes {what}", "include only lower parts of the namespace")
    elif other and (what != f"{NAMESPACE}{other}/{other}.h" or not path.startswith(NAMESPACE)):
        found.add(path, line, f"includes the private header {what}", f"include namespace.h, or from another part {other}/{other}.h")


def check_namespace_code(path: str, code: str, found: Findings) -> None:
    def forbid(pattern: str, wrong: str, right: str) -> None:
        for m in re.finditer(pattern, code):
            found.add(path, line_of(code, m.start()), wrong, right)

    part = namespace_part(path)
    if path.startswith(FORMAT_USERS) and not path.startswith(NAMESPACE + "format."):
        forbid(r"\b(format|(volume_format|format_of)\([^()]*\))\s*([<>]=?|[=!]=)\s*\d", "compares the number of a format",
               "ask for a behavior of format.h")
    if not path.startswith(NAMESPACE):
        return
    if part not in ("changes", "retired") and path != NAMESPACE + "reasons.c":
        for name in set(re.findall(r"\bNsChange \*?(\w+)", code)):
            forbid(rf"(?<![\w>.]){name}(->|\.)\w+(->\w+)* ?([-+|&]?= |\+\+|--)", "modifies a Change", "call a transition of changes.h")
    if part != "records" and path != NAMESPACE + "changes/release.c":
        forbid(r"\binode_(clear|delete)\(", "destroys an inode", "call inode_release()")
    if path not in NAMESPACE_ANY_TABLE and "TABLE_" in code:
        for owner, tables in re.findall(r"/\* Owned by (?:(\w+)/)?[^*]*\*/([^/}]*)", read(NAMESPACE + "txn.h")):
            if owner != part:
                forbid(r"\b(" + "|".join(re.findall(r"TABLE_\w+", tables)) + r")\b", "names a table of another part", "call that part")


def check_node_layer(path, line, what, found):
    own, other = node_layer(path), node_layer(what)
    if own is None or is_test(path):
        return
    check_write_part(path, line, what, found)
    if other is not None and other < own:
        found.add(path, line, f"{NODE_LAYERS[own]} includes {what}", "include only lower layers; use a callback to call up")
    if what in NODE_PRIVATE and not path.removeprefix("cache-node/").startswith(NODE_PRIVATE[what]):
        found.add(path, line, f"includes the private header {what}", "use the module's functions")
    if path.startswith(TREE_USERS) and what.startswith(("cache-node/write/", "cache-node/vfs/")) and what != "cache-node/vfs/ino.h":
        found.add(path, line, f"a user of trees includes {what}", "use cache-node/tree/tree.h")
    if path.startswith(("cache-node/fuse/", "cache-node/gateway/")) and what.startswith("common/manifest/"):
        found.add(path, line, f"a front end includes {what}", "use cache-node/vfs/vfs.h")


def check_layer(path, top, line, what, found):
    check_node_layer(path, line, what, found)
    check_namespace_include(path, line, what, found)
    if "/" not in what:
        found.add(path, line, f'includes "{what}"', "name the path from the top of the tree")
        return
    if any(fnmatch.fnmatchcase(path, w) and fnmatch.fnmatchcase(what, h) for w, h in LAYER_EXCEPTIONS):
        return
    if what.split("/")[0] not in MAY_INCLUDE.get(top, (top, "common", "api")):
        found.add(path, line, f"{top} includes {what}", f"{top} may know {', '.join(MAY_INCLUDE.get(top, ()))}")
    elif path.startswith(BASE) and not what.startswith(BASE):
        found.add(path, line, f"common/base includes {what}", "common/base knows only itself")
    elif path.startswith("csi-driver/mounter/") and not what.startswith(MOUNTER_KNOWS):
        found.add(path, line, f"the mounter includes {what}", f"it knows only libc, {', '.join(MOUNTER_KNOWS)}")


def check_calls(path, code, found):
    if not is_test(path):
        check_namespace_code(path, code, found)
    for m in BEHIND_TREE.finditer(code) if path.startswith(TREE_USERS) and not is_test(path) else ():
        found.add(path, line_of(code, m.start()), f"uses {m.group(1)}, which serves one kind of Dataset", "use cache-node/tree/tree.h")
    if matches(path, CORES) and not is_test(path):
        for m in CORE_CALLS.finditer(code):
            found.add(path, line_of(code, m.start()), f"a core or codec calls {m.group(1)}()",
                      "it makes no syscall; hand the result in")
    code = re.sub(r"__attribute__\(\(malloc\b", lambda m: " " * len(m.group(0)), code)
    for name, right, where in BANNED:
        if matches(path, where) or (right == "mem_*" and is_test(path)) or ("exit" in name and path in EXIT_IN_CHILD):
            continue
        for m in re.finditer(r"(?<![\w.>])" + name + r"\s*\(", code):
            found.add(path, line_of(code, m.start()), f"calls {m.group(0).rstrip('( ')}()", right)


def part_depth(top: str, parts: tuple[str, ...]) -> Callable[[str], int | None]:
    def depth(path: str) -> int | None:
        return ("", *parts).index(os.path.dirname(path.removeprefix(top))) if path.startswith(top) else None
    return depth


def namespace_depth(path: str) -> int | None:
    return NAMESPACE_PARTS.index(part) if (part := namespace_part(path)) else None


def check_symbols(files: list[str], found: Findings) -> None:
    """No file uses a function of a higher layer or part, whichever header declares it."""
    import tidy_symbols

    sources = [f for f in files if f.endswith(".c") and f.startswith(("cache-node/", NAMESPACE)) and not is_test(f)]
    graph = tidy_symbols.graph_of({path: blanked(read(path)) for path in sources})
    for depth in (node_layer, namespace_depth, part_depth("cache-node/write/", WRITE_PARTS),
                  part_depth("cache-node/datasets/", DATASETS_PARTS), part_depth("cache-node/fuse/", FUSE_PARTS)):
        for path, name, owner in tidy_symbols.upward_uses(graph, depth):
            found.add(path, line_of(read(path), read(path).find(name)), f"uses {name}() of the higher {owner}",
                      "move the function down, or call up through a hook")
    for prefix in ACYCLIC:
        for cycle in tidy_symbols.cycles(graph, prefix):
            found.add(cycle[0], 1, f"is in a cycle with {', '.join(cycle[1:])}", "move the shared function to a lower file")


def check_guard(path, text, found):
    want = re.sub(r"[^A-Z0-9]", "_", path.upper())
    m = re.search(r"^#ifndef (\w+)\n#define (\w+)$", text, re.M)
    if not m or m.group(1) != want or m.group(2) != want:
        found.add(path, line_of(text, m.start()) if m else 1, "the include guard is not named after the path", want)


COMMENTED_CODE = re.compile(r"(if|for|while|switch) \(.*\) ?\{|return [^ ]+;|\}|[\w>.\-\[\]]+\(.*\);"
                            r"|[\w>.\-\[\]]+ [-+|]?= [^;]+;|(static |const |struct )*\w+ \**\w+( = .*)?;")


def check_comments(path, text, found):
    for m in STRIP.finditer(text):
        if m.group(0)[0] != "/":
            continue
        for number, line in enumerate(m.group(0).split("\n"), line_of(text, m.start())):
            if COMMENTED_CODE.fullmatch(re.sub(r"^\s*(//+|/\*+|\*(?!/))\s?|\s*\*/$", "", line).strip()):
                found.add(path, number, "a comment that is code", "delete it, or say it in words")


def check_documented(path, text, found):
    """Each paragraph with a function declaration has a comment before or in it."""
    body = text.split("#define", 1)[-1]
    start = line_of(text, len(text) - len(body)) - 1
    depth = 0
    paragraph, first = [], 0
    for number, line in enumerate(body.split("\n") + [""], start + 1):
        if line.strip() or depth > 0:
            paragraph = paragraph or []
            first = first or number
            paragraph.append(line)
        elif paragraph:
            judge_paragraph(path, first, "\n".join(paragraph), found)
            paragraph, first = [], 0
        depth += blanked(line).count("{") - blanked(line).count("}")


PROTOTYPE = re.compile(r"^(?!typedef|static|#|\s|DEFINE_|X\()[\w \t*\n]*?\b(\w+)\s*\(([^;{}]*)\)[^;{}]*;", re.M)


def judge_paragraph(path, first, text, found):
    code = blanked(text)
    for m in PROTOTYPE.finditer(code):
        before = text[:m.start()]
        line_end = text.find("\n", m.end())
        here = text[m.start():line_end if line_end >= 0 else len(text)]
        if "/*" not in here and not re.search(r"^/\*", before, re.M):
            found.add(path, first + before.count("\n"), f"{m.group(1)}() is not documented",
                      "a comment right above it, or above its group")


def check_functions(paths, found):
    """Functions of more than FUNCTION_MAX lines, flat switches excepted. By ctags."""
    try:
        out = subprocess.run(["ctags", "--languages=C", "--kinds-C=f", "--fields=+ne", "-f", "-", "-L", "-"],
                             input="\n".join(paths), capture_output=True, text=True, check=True).stdout
    except (OSError, subprocess.CalledProcessError):
        return "no universal-ctags: sizes of functions not checked; apt-get install universal-ctags"
    for tag in out.splitlines():
        fields = tag.split("\t")
        extra = dict(f.split(":", 1) for f in fields[3:] if ":" in f)
        if "line" not in extra or "end" not in extra:
            continue
        first, last = int(extra["line"]), int(extra["end"])
        if last - first + 1 > FUNCTION_MAX and not is_flat_switch(fields[1], first, last):
            found.add(fields[1], first, f"{fields[0]}() has {last - first + 1} lines",
                      f"at most {FUNCTION_MAX}; ask what the second thing in it is")
    return None


def is_flat_switch(path, first, last):
    lines = read(path).split("\n")[first - 1:last]
    cases = sum(1 for l in lines if re.match(r"\s*(case\b.*|default):", l))
    tests = sum(1 for l in lines if re.match(r"\s*TEST\(|\s*cmocka_unit_test|\s*\{\"", l))
    return cases >= len(lines) // 5 or tests >= len(lines) // 2


# ---- checks of all text ---------------------------------------------------------------------------------------


def check_text(path, text, found):
    lines = text.split("\n")
    if len(lines) - 1 > LINES_MAX and "/files/crds/" not in str(path):  # a generated CRD cannot be split
        found.add(path, LINES_MAX, f"{len(lines) - 1} lines", f"at most {LINES_MAX}; ask what the second thing is")
    if text and not text.endswith("\n"):
        found.add(path, len(lines), "no newline at the end", "end the last line")
    marker = re.compile(r"\b(" + "FIX" + "ME|TO" + "DO|XX" + "X)\\b")
    for number, line in enumerate(lines, 1):
        if line.endswith((" ", "\t")) and not path.endswith(".md"):
            found.add(path, number, "blanks at the end of the line", "remove them")
        if marker.search(line):
            found.add(path, number, f"leaves {marker.search(line).group(1)}", "do it, or open an issue")
        if MACHINE_WORDS.search(line):
            found.add(path, number, f"names {MACHINE_WORDS.search(line).group(0)}", "no path or host of one machine")
        if path.endswith(C_LIKE) and len(line.expandtabs(8)) > COLUMNS_MAX:
            found.add(path, number, f"{len(line.expandtabs(8))} columns", f"at most {COLUMNS_MAX}")


def check_folders(files, found):
    """A test for each folder with code, a page named for each format, a corpus for each fuzz target."""
    folders = {os.path.dirname(f) for f in files if f.endswith(".c")}
    for folder in sorted(folders):
        tested = any(f.endswith("_test.c") and os.path.dirname(f) == folder for f in files)
        if not tested and folder not in TESTED_ELSEWHERE:
            found.add(folder, 1, "no test beside the code", "add a *_test.c, or say in tidy.py what tests it")
    everything = "\n".join(read(f) for f in files if f.endswith(C_LIKE + (".md", ".py", ".proto")))
    for page in (f for f in files if f.startswith("docs/formats/") and f.endswith(".md")):
        if page not in everything and os.path.basename(page) != "README.md":
            found.add(page, 1, "no file names this page", "name it in the codec's header")
    for fuzz in (f for f in files if f.endswith("_fuzz.c")):
        corpus = f"{os.path.dirname(fuzz)}/corpus/{os.path.basename(fuzz)[:-len('_fuzz.c')]}"
        if not os.path.isdir(corpus) or not os.listdir(corpus):
            found.add(fuzz, 1, "no corpus", f"put inputs into {corpus}/")


SEMANTICS = "docs/semantics.md"
INTERNAL_PAGES = ("docs/design/", "docs/formats/", "docs/architecture.md", "docs/testing.md")


def anchor_of(heading: str) -> str:
    return re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-")


def anchors(page):
    """The fragments that the headings of a Markdown page get."""
    headings = re.findall(r"^#+ (.*)", re.sub(r"(?ms)^```.*?^```", "", read(page)), re.M)
    return {anchor_of(heading) for heading in headings}


def check_links(path, text, found):
    """Relative Markdown links, and pages of the manual that any file names, must exist."""
    in_code = False
    for number, line in enumerate(text.split("\n"), 1):
        in_code ^= line.lstrip().startswith("```")
        targets = set(re.findall(r"(?<![\w/.-])(docs/[\w/-]+\.md)\b(?:#([\w-]+))?", line))
        if path.endswith(".md") and not in_code:
            for name, anchor in re.findall(r"\]\(([^\s:#)]*)(?:#([^\s)]*))?\)", re.sub(r"`[^`]*`", "", line)):
                targets.add((os.path.normpath(os.path.join(os.path.dirname(path), name)) if name else path, anchor))
        for target, anchor in sorted(targets):
            if not os.path.exists(target):
                found.add(path, number, f"broken link to {target}", "name a file that exists")
            elif anchor and target.endswith(".md") and anchor not in anchors(target):
                found.add(path, number, f"{target} has no heading #{anchor}", "name one of its headings")
            elif target.startswith("docs/design/") and is_user_page(path):
                found.add(path, number, f"a user's page needs {target}", "move the fact to a user's page")


def is_user_page(path: str) -> bool:
    return path.startswith("docs/") and not path.startswith(INTERNAL_PAGES)


def check_promises(files: list[str], found: Findings) -> None:
    """Each third-level heading of the semantics page is a promise, which a test has to name."""
    if SEMANTICS not in files:
        return
    tests = "\n".join(read(f) for f in files if re.search(r"(^|/)test_\w+\.py$|_test\.c$", f))
    named = set(re.findall(re.escape(SEMANTICS) + r"#([\w-]+)", tests))
    for number, line in enumerate(read(SEMANTICS).split("\n"), 1):
        if line.startswith("### ") and anchor_of(line[4:]) not in named:
            found.add(SEMANTICS, number, "no test names this promise", f"put {SEMANTICS}#{anchor_of(line[4:])} above its test")


def check_tree(files, found, whole_tree=None):
    """All checks that need no other program (but ctags). Returns notes about what could not run."""
    sources = [f for f in files if f.endswith(C_LIKE)]
    for path in files:
        if not path.endswith(TEXT):
            continue
        text = read(path)
        check_text(path, text, found)
        if path != "mk/tidy_test.py":  # it names made-up pages
            check_links(path, text, found)
        if path not in sources:
            continue
        check_includes(path, text, found)
        check_calls(path, blanked(text), found)
        check_comments(path, text, found)
        if path.endswith(".h"):
            check_guard(path, text, found)
            if os.path.dirname(path) != path.split("/")[0] or path.count("/") == 1:
                check_documented(path, text, found)
    check_folders(whole_tree or files, found)
    check_symbols(whole_tree or files, found)
    check_promises(whole_tree or files, found)
    note = check_functions(sources, found)
    return [note] if note else []


def main():
    import tidy_tools

    parser = argparse.ArgumentParser(description="Checks that the style guide holds.")
    parser.add_argument("--build", default="build", help="build folder, for generated headers and the cache")
    parser.add_argument("--only", default="", help="own,crds,headers,format,spelling,shell,python,clang-tidy,cppcheck")
    parser.add_argument("--since", metavar="COMMIT", help="only files that changed since the merge base with this commit")
    parser.add_argument("--analyze-since", metavar="COMMIT", help="clang-tidy and cppcheck read only what changed since this commit")
    parser.add_argument("files", nargs="*", help="only these files")
    options = parser.parse_args()
    files = whole_tree = tree_files()
    if options.since or options.files:
        chosen = {os.path.relpath(f) for f in options.files} or changed_files(options.since)
        files = [f for f in whole_tree if f in chosen]
    if not files:
        print("tidy: no files to check")
        return 0
    parts = [("own", lambda found: check_tree(files, found, whole_tree))]
    analyzed = units_for(changed_files(options.analyze_since), files) if options.analyze_since else files
    parts += [(name, functools.partial(run, analyzed if name in ("cppcheck", "clang-tidy") else files, options.build))
              for name, run in tidy_tools.PARTS]
    wanted = set(filter(None, options.only.split(",")))
    count, passed, failed, notes = 0, 0, 0, []
    for name, run in parts:
        if wanted and name not in wanted:
            continue
        found, start = Findings(), time.monotonic()
        notes += run(found) or []
        bad = found.report()
        count += bad
        passed, failed = passed + (not bad), failed + bool(bad)
        print(f"  {'ok' if not bad else 'FAILED':7} tidy {name} ({time.monotonic() - start:.1f} s)", flush=True)
    for note in notes:
        print(f"note: {note}")
    print(f"tidy: {count} finding{'' if count == 1 else 's'}")
    print(f"tidy: {passed} passed, {failed} failed, {len(notes)} skipped")
    return 1 if count else 0


if __name__ == "__main__":
    sys.exit(main())
