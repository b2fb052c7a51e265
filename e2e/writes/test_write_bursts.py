"""Many small files in quick succession, which take the log and delegations: real programs, other nodes, kills and power cuts."""
import concurrent.futures
import contextlib
import os
import random
import re
import subprocess
import sys
import zipfile

import pytest

from harness import wait_for
from writable import Cluster, blobs, differences, files_of, flush, writable

SEED = int(os.environ.get("SEED", "63"))
GIT = ["git", "-c", "user.name=test", "-c", "user.email=test@example.invalid", "-c", "safe.directory=*"]
# Prints the number of each file once its close has returned, and ends with its input.
WRITER = """
import itertools, pathlib, select, sys
for i in itertools.count():
    if select.select([sys.stdin], [], [], 0)[0]:
        break
    path = pathlib.Path(sys.argv[1], str(i // 50), str(i))
    if i % 50 == 0:
        path.parent.mkdir(parents=True, exist_ok=True)
    first = path if i % 3 else path.with_suffix(".new")
    with open(first, "xb") as f:
        f.write(b"%d," % i * (i % 900))
    if first != path:
        first.rename(path)
    print(i, flush=True)
"""


@pytest.fixture
def make_cluster(folder):
    with contextlib.ExitStack() as stack:
        yield lambda **options: Cluster(folder, stack, **{"replicas": 2, **options})


def requests(node, operation):
    return node.metric("larder_namespace_requests_total", operation=operation)


def make_tree(root, count):
    rng = random.Random(SEED)
    for i in range(count):
        path = root / f"package/d{i // 20}/m{i}.py"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text("#" + "x" * rng.choice([0, 100, 4000, 65534, 65535, 65536]) if i % 11 else "")
        path.chmod(rng.choice([0o600, 0o644, 0o755]))
        os.utime(path, (1e9, 1e9 + i))
    (root / "package/link").symlink_to("d0/m1.py")
    return root


def attributes(root):
    return {str(path.relative_to(root)): (path.stat().st_mode, path.stat().st_mtime) for path in root.glob("*/*/*.py")}


def start_writer(directory):
    return subprocess.Popen([sys.executable, "-c", WRITER, directory], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)


def await_files(writer, count):
    return [int(writer.stdout.readline()) for _ in range(count)]


def assert_whole(directory, closed):
    assert [i for i in closed if (directory / str(i // 50) / str(i)).read_bytes() != b"%d," % i * (i % 900)] == []


@pytest.mark.long
def test_tar_git_and_rsync_are_seen_at_once_and_stored(make_cluster, folder):
    source = make_tree(folder / "source", 100)
    subprocess.run(["tar", "-cf", folder / "tree.tar", "-C", source, "package"], check=True)
    for step in (["init", "-q"], ["add", "."], ["commit", "-qm", "tree"]):
        subprocess.run([*GIT, "-C", source, *step], check=True)
    c = make_cluster()
    writer, reader = c.nodes
    commands = {"tar": ["tar", "-xf", folder / "tree.tar", "-C"], "git": [*GIT, "clone", "-q", f"file://{source}"],
                "rsync": ["rsync", "-a", source / "package"]}
    for name, command in commands.items():
        (writer.mount / name).mkdir()
        subprocess.run([*command, writer.mount / name], check=True)
        assert differences(source / "package", reader.mount / name / "package") == []
        assert attributes(reader.mount / name) == attributes(writer.mount / name if name == "git" else source)
    flush(reader)
    for name in commands:
        assert differences(source / "package", c.bucket / name / "package") == ["link"]  # an object there


def test_the_log_gives_replicas_the_paths_of_small_files(make_cluster):
    c = make_cluster()
    c.origin.fault(match="PUT ", status=503)
    with start_writer(c.nodes[0].mount) as writer:
        await_files(writer, 50)
        # The log is used only for files in quick succession, so a busy machine needs more of them.
        wait_for("a path on the replica", lambda: await_files(writer, 25) and any(
            re.search(rb"default/data:/[1-9]\d*/\d", blob.read_bytes()) for blob in blobs(c.nodes[1])), 120)
        writer.communicate()
    c.origin.heal()


@pytest.mark.slow
def test_pip_install_is_seen_at_once_and_stored(make_cluster, folder):
    source = make_tree(folder / "source", 200)
    with zipfile.ZipFile(folder / "package-1-py3-none-any.whl", "w") as wheel:
        for name, data in files_of(source).items():
            wheel.writestr(name, data)
        wheel.writestr("package-1.dist-info/METADATA", "Metadata-Version: 2.1\nName: package\nVersion: 1\n")
        wheel.writestr("package-1.dist-info/WHEEL", "Wheel-Version: 1.0\nRoot-Is-Purelib: true\nTag: py3-none-any\n")
        wheel.writestr("package-1.dist-info/RECORD", "")
    c = make_cluster()
    subprocess.run([sys.executable, "-m", "pip", "install", "-q", "--no-index", "--prefix", c.nodes[0].mount / "env", wheel.filename],
                   check=True)
    installed, = c.nodes[1].mount.glob("env/**/package")
    assert files_of(source / "package").items() < files_of(installed).items()
    flush(c.nodes[1])
    assert differences(c.nodes[1].mount, c.bucket) == []


@pytest.mark.parametrize("existing", [0, 200])
@pytest.mark.long
def test_killing_the_worker_fails_no_call(instance, origin, existing):
    print("SEED", SEED)
    rng, closed = random.Random(SEED), []
    for i in range(existing):
        origin.put(f"out/{i}/old", b"old")
    root = instance.start(writable(origin), disk="256Mi").mount
    with start_writer(root / "out") as writer:
        for _ in range(2):
            wait_for("a delegation", lambda: closed.extend(await_files(writer, rng.randrange(5, 40))) or requests(instance, "DELEGATE"))
            instance.kill_worker()
            os.listdir(root)
        writer.stdin.close()
        closed += map(int, writer.stdout)
    assert writer.returncode == 0
    flush(instance)
    assert_whole(origin.root / "bucket/out", closed)
    assert len(files_of(origin.root / "bucket")) == len(closed) + existing


@pytest.mark.long
def test_two_nodes_create_each_name_of_an_existing_directory_once(make_cluster):
    c = make_cluster()
    c.origin.put("locks/old", b"old")

    def claim(node, names):
        won = []
        for name in names:
            with contextlib.suppress(FileExistsError), open(node.mount / "locks" / name, "x") as f:
                f.write(str(node.number))
                won.append(name)
        return won
    alone = []
    wait_for("a delegation", lambda: alone.extend(claim(c.nodes[0], [f"a{len(alone) + i}" for i in range(20)]))
             or requests(c.nodes[0], "DELEGATE"))
    names = [str(i) for i in range(100)]
    with concurrent.futures.ThreadPoolExecutor() as pool:
        winners = list(pool.map(claim, c.nodes, [names, names[::-1]]))
    assert sorted(winners[0] + winners[1]) == sorted(names)
    winners[0] += alone
    expected = {name: str(node.number).encode() for node, won in zip(c.nodes, winners, strict=True) for name in won}
    flush(c.nodes[1])
    assert files_of(c.bucket / "locks") == files_of(c.nodes[1].mount / "locks") == expected | {"old": b"old"}


def test_delegation_can_be_turned_off(instance, origin):
    make_tree(instance.start(writable(origin), ["--without=delegation"], "256Mi").mount, 40)
    assert requests(instance, "DELEGATE") == 0


@pytest.mark.slow
@pytest.mark.parametrize("fault", ["cut off", "powered off", "all powered off"])
def test_closed_files_survive_the_writers_node(make_cluster, fault):
    print("SEED", SEED)
    rng = random.Random(SEED)
    c = make_cluster(disks=True, mode="Scratch")
    first, second = c.nodes
    for turn in "ab":
        with start_writer(first.mount / turn) as writer:
            closed = await_files(writer, rng.randrange(100, 400))
            if fault == "cut off":
                c.network.isolate(first.number)
                os.set_blocking(writer.stdout.fileno(), False)
                assert_whole(second.mount / turn, closed + [int(line) for line in writer.stdout.readlines()])
                os.set_blocking(writer.stdout.fileno(), True)
                c.network.heal()
                writer.stdin.close()
            crashed = {"cut off": [], "powered off": [first]}.get(fault, c.nodes)
            for node in crashed:
                c.crash(node)
            closed += map(int, writer.stdout)
        if second in crashed:
            c.start(second)
        assert_whole(second.mount / turn, closed)
        if first in crashed:
            c.start(first)
        c.await_agreement()
        assert_whole(first.mount / turn, closed)


@pytest.mark.slow
@pytest.mark.parametrize("layout", ["job/{rank}-{i}", "job/{rank}/{i}"])
def test_success_is_stored_after_the_files_of_all_ranks(make_cluster, layout):
    c = make_cluster(nodes=3)
    (c.nodes[1].mount / "job").mkdir()

    def save(rank):
        names = [layout.format(rank=rank, i=i) for i in range(60)]
        (c.nodes[rank % 3].mount / names[0]).parent.mkdir(exist_ok=True)
        for name in names:
            (c.nodes[rank % 3].mount / name).write_text(name)
        return names
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        names = [name for some in pool.map(save, range(8)) for name in some]
    (c.nodes[0].mount / "job/_SUCCESS").touch()
    wait_for("the commit file", (c.bucket / "job/_SUCCESS").exists, 120)
    assert [name for name in names if (c.bucket / name).read_text() != name] == []
    assert max((c.bucket / name).stat().st_ctime_ns for name in names) <= (c.bucket / "job/_SUCCESS").stat().st_ctime_ns
