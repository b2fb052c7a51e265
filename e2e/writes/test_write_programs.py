"""Real programs on three nodes that share one writable Dataset on MinIO."""
import concurrent.futures
import contextlib
import hashlib
import http.server
import os
import subprocess
import sys
import threading

import pytest

from harness import ROOT, build_dir, own_folder, random_bytes, wait_for
from test_write_model import OnMinio
from writable import MIB, flush

pytestmark = pytest.mark.heavy
WEIGHTS = random_bytes(20 * MIB, 1)


@pytest.fixture(scope="module", params=["WriteBack", "WriteThrough"])
def cluster(request):
    subprocess.run(["sh", ROOT / "mk/venv.sh", build_dir(), "programs", ROOT / "e2e/writes/programs-requirements.txt"], check=True)
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield OnMinio(folder, stack, nodes=3, mode=request.param)


@pytest.fixture
def roots(cluster, request):
    """An empty directory, as each node shows it. Afterwards nothing may be left pending or in conflict."""
    name = request.node.name.replace("[", "-").rstrip("]")
    (cluster.nodes[0].mount / name).mkdir()
    yield [node.mount / name for node in cluster.nodes]
    flush(cluster.nodes[0])
    assert cluster.nodes[0].cli("pending", check=0).stdout == "no pending changes or conflicts\n"


def run(root, *command, **env):
    return subprocess.run(command, cwd=root, env=os.environ | env, stdout=subprocess.PIPE, text=True, check=True, timeout=600).stdout


def python(root, code, **env):
    return run(root, build_dir() / "programs/bin/python", "-c", code, **env)


def on_all(roots, code, **env):
    with concurrent.futures.ThreadPoolExecutor(len(roots)) as pool:
        return list(pool.map(lambda root: python(root, code, RANK=str(roots.index(root)), **env), roots))


class Hub(http.server.BaseHTTPRequestHandler):
    """The two requests of hf_hub_download."""

    def do_HEAD(self):  # noqa: N802
        self.send_response(200)
        self.send_header("X-Repo-Commit", "1" * 40)
        self.send_header("ETag", f'"{hashlib.sha256(WEIGHTS).hexdigest()}"')
        self.send_header("Content-Length", str(len(WEIGHTS)))
        self.end_headers()

    def do_GET(self):  # noqa: N802
        if "/resolve/" not in self.path:
            self.send_error(404)
            return
        self.server.downloads += 1
        self.do_HEAD()
        self.wfile.write(WEIGHTS)


def test_a_hugging_face_cache_that_all_nodes_fill_downloads_once(roots):
    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Hub) as hub:
        hub.downloads = 0
        threading.Thread(target=hub.serve_forever, daemon=True).start()
        sums = on_all(roots, """if True:
            import hashlib, huggingface_hub
            path = huggingface_hub.hf_hub_download("team/model", "model.safetensors", cache_dir="hub")
            print(hashlib.sha256(open(path, "rb").read()).hexdigest())""",
                      HF_ENDPOINT=f"http://127.0.0.1:{hub.server_port}", HF_HUB_DISABLE_TELEMETRY="1", HF_HUB_ETAG_TIMEOUT="60")
        hub.shutdown()
    assert hub.downloads == 1 and set(sums) == {hashlib.sha256(WEIGHTS).hexdigest() + "\n"}


@pytest.mark.parametrize("kind", ["FileLock", "SoftFileLock"])
def test_filelock_and_one_log(roots, kind):
    (roots[0] / "count").write_text("0")
    on_all(roots, f"""if True:
        import filelock, logging, os, pathlib
        logging.basicConfig(filename="log", format="%(message)s", level=logging.INFO)
        for i in range(10):
            with filelock.{kind}("count.lock"):
                count = pathlib.Path("count")
                count.write_text(str(int(count.read_text()) + 1))
            logging.info("%s-%d", os.environ["RANK"], i)""")
    assert (roots[1] / "count").read_text() == "30"
    assert sorted((roots[2] / "log").read_text().split()) == [f"{rank}-{i}" for rank in range(3) for i in range(10)]


@pytest.mark.parametrize(("write", "read"), [
    pytest.param("deltalake.write_deltalake", "deltalake.DeltaTable('t').to_pyarrow_table()", id="delta"),
    pytest.param("(lambda path, rows, mode: lance.write_dataset(rows, path, mode=mode))", "lance.dataset('t').to_table()", id="lance")])
def test_a_table_on_a_path_keeps_every_commit(roots, write, read):
    imports = "import deltalake, lance, os, pyarrow as pa\n"
    python(roots[0], imports + f"{write}('t', pa.table({{'row': ['first']}}), mode='append')")
    on_all(roots, imports + f"for i in range(4): {write}('t', pa.table({{'row': [os.environ['RANK'] + str(i)]}}), mode='append')")
    rows = python(roots[1], imports + f"print(*{read}['row'].to_pylist(), flush=True); os._exit(0)").split()
    assert sorted(rows) == [*(f"{rank}{i}" for rank in range(3) for i in range(4)), "first"]


def test_zarr_takes_chunks_from_all_nodes(roots):
    python(roots[0], "import zarr; zarr.create_array('z', shape=(3, 4000), chunks=(1, 500), dtype='i4')")
    on_all(roots, "import os, zarr; rank = int(os.environ['RANK']); zarr.open_array('z')[rank] = rank + 1")
    assert python(roots[2], "import zarr; print(*zarr.open_array('z')[:].sum(axis=1))") == "4000 8000 12000\n"


def test_a_virtual_environment_is_imported_on_another_node(roots):
    run(roots[0], sys.executable, "-m", "venv", "env")
    assert str(roots[1]) in run(roots[1], roots[1] / "env/bin/python", "-c", "import pip._internal.cli.main as m; print(m.__file__)")


def test_git_clones_and_collects_garbage(roots):
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.com"]
    run(roots[0], "cp", "-r", ROOT / "mk", "first")
    for words in (["init", "-q"], ["add", "."], ["commit", "-qm", "one"]):
        run(roots[0] / "first", *git, *words)
    run(roots[1], *git, "clone", "-q", "first", "second")  # makes hard links
    run(roots[2] / "first", *git, "gc", "-q", "--prune=now")
    for name in ("first", "second"):
        assert run(roots[0] / name, *git, "fsck", "--full") == run(roots[0] / name, *git, "status", "--short") == ""


@pytest.mark.parametrize("copy", [pytest.param(["cp", "-a"], id="cp"), pytest.param(["rsync", "-aHX"], id="rsync")])
def test_an_archive_copy_is_exact(roots, tmp_path, copy):
    (tmp_path / "dir").mkdir(0o750)
    (tmp_path / "dir/tool").write_bytes(WEIGHTS[:MIB])
    (tmp_path / "dir/tool").chmod(0o4755)
    (tmp_path / "owned").write_text("text")
    os.chown(tmp_path / "owned", 1000, 1000)
    os.setxattr(tmp_path / "owned", "user.note", b"kept")
    os.link(tmp_path / "owned", tmp_path / "dir/linked")
    (tmp_path / "symbolic").symlink_to("dir/tool")
    os.mkfifo(tmp_path / "fifo")
    run(roots[0], *copy, f"{tmp_path}/", "copy")
    assert run(roots[1], "rsync", "-aHXc", "--dry-run", "--itemize-changes", f"{tmp_path}/", "copy") == ""


def test_all_ranks_map_and_shuffle_one_hugging_face_dataset(roots, tmp_path):
    env = {"HF_HOME": str(tmp_path), "HF_HUB_OFFLINE": "1"}
    python(roots[0], "import datasets; datasets.Dataset.from_dict({'x': range(50000)}).save_to_disk('d')", **env)
    assert on_all(roots, """if True:
        import datasets, os, time
        open('ready-' + os.environ['RANK'], 'w').close()
        while not all(os.path.exists(f'ready-{rank}') for rank in range(3)):
            time.sleep(0.05)
        rows = datasets.load_from_disk('d').map(lambda row: {'y': 2 * row['x']}).shuffle(seed=1)
        print(sum(rows[:]['y']))""", **env) == [f"{2 * sum(range(50000))}\n"] * 3


def test_a_compile_cache_and_a_work_queue_by_renames(roots):
    python(roots[0], """if True:
        import os, pathlib
        for name in ('todo', 'taken', 'cache'):
            os.mkdir(name)
        for item in range(20):
            pathlib.Path(f'todo/{item}').write_text(str(item))""")
    won = on_all(roots * 2, """if True:
        import os, pathlib
        for item in range(20):
            draft, entry, code = pathlib.Path(f'cache/{os.urandom(8).hex()}'), pathlib.Path(f'cache/key-{item}'), b'%d' % item * 50000
            draft.write_bytes(code)
            draft.rename(entry)
            assert entry.read_bytes() == code
            try:
                os.rename(f'todo/{item}', f'taken/{item}')
                print(item)
            except FileNotFoundError:
                pass""")
    assert sorted(map(int, "".join(won).split())) == list(range(20))


def test_lmdb_is_written_on_each_node_in_turn(roots):
    for rank, root in enumerate(roots):
        assert python(root, f"""if True:
            import lmdb
            with lmdb.open('db', map_size=64 << 20) as db:
                for batch in range(5):
                    with db.begin(write=True) as txn:
                        for i in range(100):
                            txn.put(b'{rank}-%d-%d' % (batch, i), b'v' * 1000)
                with db.begin() as txn:
                    print(sum(value == b'v' * 1000 for _, value in txn.cursor()))""") == f"{500 * (rank + 1)}\n"


def test_sqlite_readers_follow_a_writer(roots):
    python(roots[0], "import sqlite3; sqlite3.connect('sqlite').execute('create table t (x blob)')")
    assert on_all(roots, """if True:
        import os, sqlite3, time
        reader = sqlite3.connect('file:sqlite?mode=ro', timeout=120, uri=True)
        while reader.execute('select count(*) from t').fetchall() != [(5,)]:
            time.sleep(0.2)
            if os.environ['RANK'] == '0':
                with sqlite3.connect('sqlite', timeout=120) as writer:
                    writer.execute('insert into t values (randomblob(100000))')
        print(*reader.execute('pragma integrity_check').fetchone())""") == ["ok\n"] * 3


SAVES = {
    "gguf": """w = gguf.GGUFWriter('model.npy', 'llama')
for n in range(40): w.add_tensor(f't{n}', numpy.full((64, 512), n, 'f4'))
w.write_header_to_file(); w.write_kv_data_to_file(); w.write_tensors_to_file(); end(); w.close()""",
    "numpy": "with open('model.npy', 'wb') as f:\n    for n in range(40): numpy.save(f, numpy.full(1 << 15, n))\n    end()",
}


@pytest.mark.parametrize("library", SAVES)
def test_a_model_that_is_saved_onto_a_stored_name_makes_one_version(cluster, roots, library):
    def versions():
        flush(cluster.nodes[0])
        return [item["Size"] for item in cluster.s3.list_object_versions(Bucket="bucket", Prefix=f"{roots[0].name}/model")["Versions"]]
    cluster.s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
    try:
        (roots[0] / "model.npy").write_bytes(b"old")
        assert versions() == [3]
        with pytest.raises(subprocess.CalledProcessError, match="SIGKILL"):
            python(roots[1], "import gguf, numpy, os\ndef end(): os.kill(os.getpid(), 9)\n" + SAVES[library])
        wait_for("the fragment", lambda: ".larder-kept-" in cluster.nodes[0].cli("pending", check=0).stdout)
        cluster.nodes[0].cli("pending", f"data:/{roots[0].name}/model.npy", "--discard", check=0)  # the notice of the kill
        assert versions() == [3] and (roots[2] / "model.npy").read_bytes() == b"old"
        python(roots[1], "import gguf, numpy\ndef end(): pass\n" + SAVES[library])
        assert versions() == [(roots[2] / "model.npy").stat().st_size, 3]
        (roots[0] / "model.npy").unlink()  # and with it the fragment
    finally:
        cluster.s3.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Suspended"})


def test_a_directory_whose_name_the_store_refuses_can_be_removed(cluster, roots):
    with contextlib.suppress(OSError):  # WriteThrough refuses it at once
        (roots[0] / ("n" * 255)).mkdir()
    if os.listdir(roots[0]):
        assert "unsupported characters" in cluster.nodes[0].cli("flush", "data", check=1).stderr
        (roots[0] / ("n" * 255)).rmdir()
