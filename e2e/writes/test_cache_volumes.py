"""write.mode: Cache: the coldest files make room, a file is whole or absent, and a lost node is a miss."""
import collections
import concurrent.futures
import contextlib
import errno
import fcntl
import os
import pathlib
import random
import shutil
import signal
import subprocess
import sys

import pytest

from engine_programs import conda
from harness import random_bytes, s3_dataset, wait_for
from test_gateway import error_of, get, serve
from workloads import PYTORCH
from writable import MIB, Cluster, blobs

SEED = int(os.environ.get("SEED", "20270105"))
BLOCK_BYTES = 256 << 10


def cache(name="data", spec="", mode="Cache", write=""):
    return (f"---\napiVersion: larder.dev/v1alpha1\nkind: Dataset\nmetadata: {{name: {name}}}\n"
            f"spec:\n  write: {{mode: {mode}{write}}}\n  {spec}\n")


def block(key):
    return random_bytes(BLOCK_BYTES, key)


def store(root, key):
    (root / f"{key}.tmp").write_bytes(block(key))
    (root / f"{key}.tmp").rename(root / str(key))


def load(root, key):
    """Whether it is a hit."""
    try:
        assert (root / str(key)).read_bytes() == block(key)
    except FileNotFoundError:
        return False
    return True


def write_status(node, name="data"):
    return next(d for d in node.json("status")["datasets"] if d["name"] == name)["write"]


@pytest.fixture
def cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, mode="Cache", **options)


def test_the_least_recently_used_files_make_room(instance):
    root = instance.start(cache(spec="cache: {quota: 8Mi}")).mount
    for key in range(3):
        store(root, key)
    with open(root / "1", "rb") as opened, open(root / "2", "rb") as locked:
        fcntl.flock(locked, fcntl.LOCK_EX)
        for key in range(3, 120):
            store(root, key)
            assert load(root, 0)
        assert not (root / "1").exists() and opened.read() == block(1) and (root / "2").exists()
    kept = [key for key in range(3, 120) if load(root, key)]
    assert kept == list(range(kept[0], 120)) and 24 <= len(kept) <= 30
    text = wait_for("the counters", lambda: instance.cli("status", check=0).stdout, 20, lambda text: "120 files stored" in text)
    assert "writable (Cache, replicas: 1)" in text and "hit ratio: " in text and "evicted: " in text and "full" not in text
    wait_for("the metrics", lambda: instance.metric("larder_write_cache_evicted_files_total") == 118 - len(kept))
    for announce in lambda fd: os.posix_fallocate(fd, 0, 9 * MIB), lambda fd: os.ftruncate(fd, 9 * MIB):
        with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)), open(root / "large", "wb") as large:
            announce(large.fileno())
        assert not (root / "large").exists() and all(load(root, key) for key in kept)
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        (root / "large").write_bytes(bytes(9 * MIB))
    assert not (root / "large").exists()


def test_unused_files_expire(instance):
    root = instance.start(cache(spec="cache: {ttl: 2s}")).mount
    store(root, 0)
    store(root, 1)
    wait_for("the expiry", lambda: load(root, 0) and not (root / "1").exists())
    assert load(root, 0)


@pytest.mark.parametrize("name, steps", [("empty", ""), ("written", "f.write(b'half')"),
                                         ("synced", "f.write(b'half'); os.fsync(f.fileno())"),
                                         ("job.log", "f.write(b'half'); os.close(os.dup(f.fileno()))")])
def test_a_killed_writer_leaves_no_file(instance, name, steps):
    path = instance.start(cache()).mount / name
    program = f"import os, sys\nf = open(sys.argv[1], 'ab', 0)\n{steps}\nos.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", program, path], check=False).returncode == -signal.SIGKILL
    assert not path.exists()


def test_a_killed_shell_leaves_no_file_that_its_children_wrote(instance):
    root = instance.start(cache()).mount
    for children in 1, 40:
        writes = f"for i in $(seq {children}); do head -c 100k /dev/zero; done"
        subprocess.run(["sh", "-c", f"exec >opened; {writes}; kill -9 $$"], cwd=root, check=False)
        assert not (root / "opened").exists()
        with open(root / "inherited", "wb") as file:
            shell = subprocess.Popen(["sh", "-c", f"read _; {writes}; kill -9 $$"], stdin=subprocess.PIPE, stdout=file)
        shell.communicate()
        wait_for("the file to go", lambda: not (root / "inherited").exists())


def test_a_killed_process_that_only_inherited_a_finished_file_leaves_it(instance):
    root = instance.start(cache()).mount
    with open(root / "own", "wb", 0) as file:
        bystander = subprocess.Popen(["sleep", "600"], stdout=file)
        file.write(b"whole")
    bystander.kill()
    bystander.wait()
    subprocess.run(["bash", "-c", "(yes | head -n 1; head -c 1 /dev/zero) >piped 2>&1"], cwd=root, check=True)
    store(root, 0)
    assert (root / "own").read_bytes() == b"whole" and (root / "piped").read_bytes() == b"y\n\0"


def test_a_lock_file_outlives_a_killed_holder_and_damaged_data_is_a_miss(instance):
    root = instance.start(cache()).mount
    program = "import fcntl, os, sys\nf = open(sys.argv[1], 'w')\nfcntl.flock(f, fcntl.LOCK_EX)\nos.kill(os.getpid(), 9)"
    assert subprocess.run([sys.executable, "-c", program, root / "lock"], check=False).returncode == -signal.SIGKILL
    assert (root / "lock").exists()
    store(root, 0)
    instance.kill_worker()
    assert load(root, 0)
    with open(blobs(instance)[0], "r+b") as blob:
        blob.seek(5000)
        blob.write(b"bit rot")
    assert not load(root, 0) and not (root / "0").exists()


def test_files_that_were_closed_just_before_a_crash_of_the_worker_stay(instance):
    root = instance.start(cache()).mount
    with concurrent.futures.ThreadPoolExecutor(32) as pool:
        for turn in range(4):
            paths = [root / f"{turn}-{i}" for i in range(64)]
            list(pool.map(lambda path: path.write_bytes(b"x"), paths))
            instance.kill_worker()
            assert [path.read_bytes() for path in paths] == [b"x"] * len(paths)
    instance.cli("flush", "data", check=0)
    assert len(list(root.iterdir())) == 4 * 64


def test_it_gives_way_to_other_modes_and_shares_with_other_caches(instance):
    instance.start(cache("first") + cache("second") + cache("scratch", mode="Scratch"), disk="64Mi")
    first, second, scratch = (instance.mount / name for name in ("first", "second", "scratch"))
    room = shutil.disk_usage(scratch).free
    for root in first, second:
        for key in range(room // BLOCK_BYTES):
            store(root, key)
    counts = [len(os.listdir(root)) for root in (first, second)]
    assert min(counts) > 0.7 * max(counts) and sum(counts) * BLOCK_BYTES > room / 2
    assert shutil.disk_usage(scratch).free > 0.95 * room
    data = random_bytes(int(0.95 * room), SEED)
    (scratch / "kept").write_bytes(data)
    with pytest.raises(OSError, match=os.strerror(errno.ENOSPC)):
        store(first, -1)
    assert (scratch / "kept").read_bytes() == data


@pytest.mark.long
def test_it_gives_way_under_the_limit_of_a_cache_quota(instance):
    limit = "---\napiVersion: larder.dev/v1alpha1\nkind: CacheQuota\nmetadata: {name: q}\nspec: {namespaces: [default], limit: 8Mi}\n"
    instance.start(cache("cache") + cache("scratch", mode="Scratch") + limit)
    wait_for("the limit", lambda: shutil.disk_usage(instance.mount / "cache").free == 8 * MIB)
    for key in range(50):
        store(instance.mount / "cache", key)
    assert 24 <= len(os.listdir(instance.mount / "cache")) <= 32
    (instance.mount / "scratch/kept").write_bytes(bytes(6 * MIB))
    wait_for("the cache to shrink", lambda: len(os.listdir(instance.mount / "cache")) <= 8)
    wait_for("its share", lambda: shutil.disk_usage(instance.mount / "cache").total <= 2 * MIB)
    for key in range(50, 70):
        store(instance.mount / "cache", key)
    assert load(instance.mount / "cache", 69) and (instance.mount / "scratch/kept").read_bytes() == bytes(6 * MIB)
    assert not load(instance.mount / "cache", 50)


def test_the_gateway_stores_and_evicts(instance):
    s3 = serve(instance, cache(spec="cache: {quota: 16Mi}"))
    for key in range(100):
        s3.put_object(Bucket="data", Key=f"a/{key}", Body=block(key))
    assert get(s3, "a/99") == block(99) and error_of(s3.get_object, Bucket="data", Key="a/0") == "NoSuchKey"
    where = {"Bucket": "data", "Key": "parts"}
    where["UploadId"] = s3.create_multipart_upload(**where)["UploadId"]
    parts = [random_bytes(5 * MIB, n) for n in (1, 2)]
    tags = [{"PartNumber": n, "ETag": s3.upload_part(**where, PartNumber=n, Body=part)["ETag"]} for n, part in enumerate(parts, 1)]
    s3.complete_multipart_upload(**where, MultipartUpload={"Parts": tags})
    assert get(s3, "parts") == b"".join(parts)
    for blob in blobs(instance):
        blob.unlink(missing_ok=True)
    assert error_of(s3.get_object, Bucket="data", Key="parts") == "NoSuchKey"


def test_what_it_does_not_offer_is_refused(instance, origin):
    snapshots = f"snapshots: [{{name: p, method: Copy, maxBytes: 1Gi, destination: {{s3: {{bucket: b, endpoint: '{origin.endpoint}'}}}}}}]"
    for document, message in ((cache(write=", replicas: 2"), "keeps one copy"), (cache(write=", bandwidth: 1Mi"), "uploads nothing"),
                              (cache(spec=snapshots), "cannot have spec.snapshots"),
                              (s3_dataset(origin.endpoint, extra="  write: {mode: Cache}\n"), "remove spec.sources")):
        assert message in instance.try_up(document).stderr


def test_no_edit_makes_scratch_files_evictable(instance):
    (instance.start(cache(mode="Scratch")).mount / "kept").write_bytes(b"data")
    instance.down()
    instance.end()
    assert "--discard-pending" in instance.try_up(cache()).stderr
    assert (instance.start(cache(mode="Scratch")).mount / "kept").read_bytes() == b"data"


def test_a_drain_does_not_wait_and_a_power_cut_or_a_lost_node_is_a_miss(cluster):
    c = cluster(nodes=2, disks=True)
    reader, holder = c.nodes
    for key in range(20):
        store(holder.mount, key)
        if key == 9:
            os.sync()
    holder.cli("drain", check=0, timeout=20)
    holder.cli("undrain", check=0)
    assert not blobs(reader)
    c.crash(holder)
    c.start(holder)
    wait_for("the torn files to go", lambda: not (reader.mount / "19").exists())
    c.await_agreement()
    assert all(load(holder.mount, key) for key in range(10))
    assert all((reader.mount / str(key)).exists() == load(reader.mount, key) for key in range(20))
    c.crash(holder, lose_disk=True)
    assert not load(reader.mount, 0)
    wait_for("the lost files to go", lambda: not os.listdir(reader.mount), 60)
    assert "missing" not in reader.cli("status", check=0).stdout and not reader.cli("lost", "data").stdout


def test_ccache_on_three_nodes_through_several_quotas_while_one_is_removed(cluster, folder):
    if not shutil.which("ccache"):
        pytest.skip("ccache is not installed")
    print("SEED", SEED)
    quota, units, rounds = 2 * MIB, 96, 100
    c = cluster(nodes=3, extra=f"  cache: {{quota: {quota}}}\n")
    (folder / "src").mkdir()
    for unit in range(units):  # its object file has 100 KB that do not compress
        text = "".join(f"\\{byte:03o}" for byte in random_bytes(100_000, unit))
        (folder / f"src/{unit}.c").write_text(f'const char table[] = "{text}";\n')

    def compile_unit(unit, output, *ccache, **settings):
        subprocess.run([*ccache, "gcc", "-c", f"{unit}.c", "-o", output], cwd=folder / "src", check=True,
                       env={"PATH": "/usr/bin:/bin", **settings})
        return output.read_bytes()
    expected = [compile_unit(unit, folder / "plain.o") for unit in range(units)]

    def build(node, count):
        rng = random.Random(SEED + node.number)
        for _ in range(count):
            unit = rng.randrange(8 if rng.random() < 0.3 else units)
            assert compile_unit(unit, node.folder / "out.o", "ccache", CCACHE_DIR=str(node.folder / "ccache"), CCACHE_REMOTE_ONLY="1",
                                CCACHE_REMOTE_STORAGE=f"file:{node.mount}/ccache") == expected[unit]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        *staying, leaving = (pool.submit(build, node, rounds // 3 if node is c.nodes[2] else rounds) for node in c.nodes)
        leaving.result()
        c.crash(c.nodes[2], lose_disk=True)
        c.group.run("remove-node", "n13")
        for done in staying:
            done.result()
    for node in c.nodes[:2]:
        counts = subprocess.check_output(["ccache", "-d", node.folder / "ccache", "--print-stats"], text=True)
        counts = dict(line.split("\t") for line in counts.splitlines())
        assert int(counts["remote_storage_hit"]) > 5, counts
    wait_for("the counters", lambda: int(write_status(c.nodes[0])["evicted_bytes"]) > 4 * quota)


def test_torch_compile_on_three_nodes_through_several_quotas_while_one_is_removed(cluster, folder):
    if not shutil.which("micromamba"):
        pytest.skip("PyTorch is installed with micromamba")
    print("SEED", SEED)
    python, quota, kernels, builds = conda("pytorch-cpu", PYTORCH) / "bin/python", 2 * MIB, 200, 24
    c = cluster(nodes=3, extra=f"  cache: {{quota: {quota}}}\n")
    plans = [f"{node.mount}/inductor:{builds // 3 if node is c.nodes[2] else builds}" for node in c.nodes]
    settings = {"PATH": "/usr/bin:/bin", "TMPDIR": str(folder), "HOME": str(folder), "OMP_NUM_THREADS": "1",
                "TORCHINDUCTOR_COMPILE_THREADS": "1", "TORCHINDUCTOR_VEC_ISA_OK": "1"}
    results = collections.Counter()
    with subprocess.Popen([python, pathlib.Path(__file__).with_name("torch_builds.py"), str(SEED), str(kernels), *plans],
                          env=settings, stdout=subprocess.PIPE, text=True) as program:
        for line in program.stdout:
            results[line.split()[0]] += 1
            if line == f"ended {c.nodes[2].mount}/inductor\n":
                c.crash(c.nodes[2], lose_disk=True)
                c.group.run("remove-node", "n13")
    print(results, write_status(c.nodes[0]))
    assert results["hit"] + results["miss"] == 2 * builds + builds // 3 and results["hit"] > 5
    wait_for("the counters", lambda: int(write_status(c.nodes[0])["evicted_bytes"]) > 3 * quota)
