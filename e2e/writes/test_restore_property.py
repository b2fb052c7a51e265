"""Seeded random trees go through each origin of a copy, and meet a refusal, a lost reply, a kill or a second writer at some request.

SEED=N repeats a run, and LARDER_RESTORE_SEEDS is the number of seeds in each test. `make test SUITE=writes` runs many."""
import contextlib
import functools
import itertools
import os
import random
import shutil
import stat
import threading

import pytest
from test_undelete import Bucket, minio, now  # noqa: F401 - a fixture

from harness import Instance, first_seed, free_port, wait_for
from relay import Relay
from snapshots import dataset, listed, policy, s3, secret
from writable import flush

NAMES = ["a", "b c", "é", "x+y", "50%", "_SUCCESS", "model.pt", "深"]
USERS = list(itertools.product([1001, 1002, 3000], [500, 501, 3000]))
OUTSIDERS = [(3000, 3000)]
BASICS = {"type", "mode", "owner", "content"}
OBJECT = {"headers"}
MOUNTED = {"type", "permissions", "content"}  # its files belong to access.uid
EVERYTHING = BASICS | {"mtime", "xattrs", "links", "holes"}
STORES = [pytest.param(("Scratch", False), id="Scratch"), pytest.param(("WriteBack", False), id="WriteBack"),
          pytest.param(("WriteThrough", False), id="WriteThrough", marks=pytest.mark.slow),
          pytest.param(("WriteBack", True), id="WriteBack-versions", marks=pytest.mark.heavy),
          pytest.param(("WriteThrough", True), id="WriteThrough-versions", marks=pytest.mark.heavy)]


def seeds():
    first = first_seed()
    for seed in range(first, first + int(os.environ.get("LARDER_RESTORE_SEEDS", "1"))):
        print(f"SEED={seed}", flush=True)
        yield seed, random.Random(seed)


def make_tree(rng, top, is_scratch, may_be_empty):
    """Without @may_be_empty, every directory has a file."""
    top.mkdir(parents=True)
    directories, files = [top], []
    for _ in range(12):
        path = rng.choice(directories) / rng.choice(NAMES)
        kind = rng.choice(["directory"] * 3 + ["file"] * 4 + ["symlink"] + ["sparse", "link", "link"] * is_scratch)
        if os.path.lexists(path):
            continue
        if kind == "link" and files:
            os.link(rng.choice(files), path)
        elif kind == "symlink":
            path.symlink_to(rng.choice(["a", "../b c", "/nowhere"]))
        elif kind == "directory":
            path.mkdir()
            directories.append(path)
        else:
            path.write_bytes(rng.randbytes(rng.choice([0, 10, 70_000, (1 << 20) + 1] if kind == "file" else [10])))
            if kind == "sparse":
                os.truncate(path, 3 << 20)
            files.append(path)
    for directory in directories:
        if directory == top or not may_be_empty or rng.random() < 0.5:
            (directory / "kept").write_bytes(rng.randbytes(4))
            files.append(directory / "kept")
    for path in [*files, *directories, top.parent]:
        os.chown(path, rng.choice([1001, 1002]), rng.choice([500, 501]))
        path.chmod(rng.choice([0o600, 0o640, 0o644, 0o755] if path in files else [0o700, 0o750, 0o755, 0o2770]))
        if rng.random() < 0.3 and path != top.parent:
            os.setxattr(path, "user.note", rng.randbytes(8))
        os.utime(path, (10**9, 10**9 + rng.randrange(10**8)))


def statuses(top, names=None):
    """By the path below @top, of which only @names count if they are given. Entries may come and go meanwhile."""
    found, paths = {}, ["."]
    for path in paths:
        with contextlib.suppress(FileNotFoundError, NotADirectoryError):
            found[path] = os.lstat(f"{top}/{path}")
            if stat.S_ISDIR(found[path].st_mode):
                paths += (names or os.listdir(top)) if path == "." else [f"{path}/{name}" for name in os.listdir(f"{top}/{path}")]
    return found


def rights(found, users):
    """Each (path, user, bit) that the modes allow, for reading and writing."""
    def allows(s, user, bit):
        return s.st_mode >> (6 if s.st_uid == user[0] else 3 if s.st_gid == user[1] else 0) & bit

    @functools.cache
    def entering(path):
        """The users who reach the entries of the directory @path."""
        return [user for user in reaching(path) if allows(found[path], user, 1)] if path in found else []

    def reaching(path):
        return users if path == "." else entering(os.path.dirname(path) or ".")

    # An owner can always give itself a right.
    return {(path, user, bit) for path, s in found.items() if not stat.S_ISLNK(s.st_mode) for user in reaching(path) for bit in (4, 2)
            if s.st_uid == user[0] or allows(s, user, bit)}


def only(description, keeps):
    def is_lost(name, key):
        return "lost directories" in keeps and key != "type" and description[name, "type"] == stat.S_IFDIR

    return {(name, key): value for (name, key), value in description.items() if key in keeps and not is_lost(name, key)}


class World:
    """The Dataset "data", and a relay in front of its store and of its snapshots."""

    def __init__(self, instance, viewer, relay, mode, bucket):
        self.viewer = viewer
        self.instance, self.relay, self.bucket, self.is_scratch = instance, relay, bucket, mode == "Scratch"
        name, keys = (bucket.name, "keys") if bucket else ("bucket", "")
        self.backups = s3(relay.url, name, "", keys)
        policies = [policy(s3(relay.url, name, f"{method}/", keys), method=method, name=method.lower())
                    for method in ["Copy"] + ["Versions"] * bool(bucket)]
        self.policies = [one["name"] for one in policies]
        if bucket:
            bucket.s3.put_object(Bucket=name, Key="data/upload", Body=b"rows", CacheControl="no-cache", ContentType="text/csv",
                                 Metadata={"team": "x"}, Tagging="class=secret")
        self.secret = secret("keys", bucket.store.secret) if bucket else ""
        sources = {} if self.is_scratch else {"sources": [s3(relay.url, name, "data/", keys)]}
        self.root = instance.start(self.secret + dataset(**sources, write={"mode": mode}, snapshots=policies)).mount

    def run(self, *words, check=0):
        return self.instance.cli(*words, check=check)

    def settle(self):
        if not self.is_scratch:
            flush(self.instance)

    def make(self, seed, rng, may_be_empty=True):
        """Returns the path of a new tree in a new parent."""
        path = f"{seed}/tree"
        make_tree(rng, self.root / path, self.is_scratch, may_be_empty)
        if self.bucket:
            self.run("cp", "data:/upload", f"data:/{path}/upload")
        self.settle()
        return path

    def remove(self, path):
        shutil.rmtree(self.root / path)
        self.settle()

    def headers(self, path):
        where = {"Bucket": self.bucket.name, "Key": f"data/{path.relative_to(self.root)}"}
        head = self.bucket.s3.head_object(**where)
        return (head.get("CacheControl"), head["ContentType"], {k.lower(): v for k, v in head["Metadata"].items()}.get("team"),
                [tag for tag in self.bucket.s3.get_object_tagging(**where)["TagSet"] if tag["Key"] == "class"])

    def describe(self, top, keeps):
        found, inodes = {}, {}
        for name, s in sorted(statuses(top).items()):
            path, e = top / name, {"type": stat.S_IFMT(s.st_mode)}
            if stat.S_ISLNK(s.st_mode):
                e["content"] = os.readlink(path)
            else:
                e.update(mode=oct(stat.S_IMODE(s.st_mode)), owner=(s.st_uid, s.st_gid))
                e["permissions"] = name == "upload" or s.st_mode & 0o777
                if "xattrs" in keeps:
                    e["xattrs"] = [os.getxattr(path, key) for key in os.listxattr(path) if key == "user.note"]
                if self.is_scratch or stat.S_ISREG(s.st_mode):
                    e["mtime"] = int(s.st_mtime)
            if stat.S_ISREG(s.st_mode):
                e.update(content=hash(path.read_bytes()))
                if self.is_scratch:
                    e.update(links=inodes.setdefault(s.st_ino, name), holes=s.st_blocks * 512 < s.st_size // 2)
                if name == "upload" and "headers" in keeps:
                    e["headers"] = self.headers(path)
                    del e["mtime"]  # it has none of its own
            found.update({(name, key): value for key, value in e.items()})
        return only(found, keeps)

    @contextlib.contextmanager
    def fault(self, kind, number, watch, intrude):
        """Calls @watch at each request, and makes the one with @number meet the fault."""
        counter, chosen = itertools.count(), []

        def on_request(request):
            watch()
            if next(counter) == number:
                chosen.append(request)
                if kind == "refusal" and not request.startswith(("PUT", "POST")):  # a refused upload waits for a person
                    self.relay.denied = (request,)
                elif kind == "kill":
                    self.instance.kill_worker()
                elif kind == "writer":
                    intrude()
            return False

        self.relay.throttles = on_request
        self.relay.loses = lambda request: kind == "lost reply" and bool(chosen) and request is chosen[0]
        try:
            yield
        finally:
            self.relay.throttles, self.relay.loses, self.relay.denied = None, None, ()
        if kind == "kill":
            wait_for("the Dataset", lambda: self.run("ls", "data:/", check=None).returncode == 0)

    def check_copy(self, rng, words, path, expected, keeps, allowed, users=USERS):
        """Runs @words into a fault, and again. @allowed has the rights from the parent of @path downwards."""
        top, exposed, theirs, lock = self.root / path, set(), [], threading.Lock()
        names = sorted(name for (name, key), value in expected.items() if (key, value) == ("type", stat.S_IFREG))
        rng.shuffle(names)

        def watch():
            found = rights(statuses(top.parent, [top.name]), users)
            exposed.update(right for right in found - allowed if right[0] not in [f"{top.name}/{name}" for name in theirs] and
                           ("lost directories" not in keeps or os.path.isfile(top.parent / right[0])))

        def watch_scratch():
            """Looking at another mode makes requests."""
            with lock, contextlib.suppress(OSError):
                if self.is_scratch:
                    watch()

        def intrude():
            for name in names if self.is_scratch else []:
                with lock, contextlib.suppress(OSError), open(top / name, "xb") as f:
                    theirs.append(name)
                    f.write(b"theirs")
                    return

        kind, number = rng.choice(["refusal", "lost reply", "kill", "writer"]), rng.randrange(3 * len(names))
        print(*words, "meets a", kind, "at request", number)
        with self.fault(kind, number, watch_scratch, intrude):
            first = self.run(*words, check=None)
        watch()
        for name in theirs:
            assert (top / name).read_bytes() == b"theirs" and first.returncode
            (top / name).unlink()
        if words[0] == "undelete" and "refused to read or write the tags of 1 " in first.stderr:
            assert kind == "refusal"
            (top / "upload").unlink()
        if "--consistent" in words and os.path.lexists(top):  # it cannot be resumed
            self.remove(path)
        self.run(*words)
        self.settle()
        watch()
        assert not exposed, first.stderr
        assert self.describe(top, keeps) == expected, first.stderr

    def describe_mounted(self, method, name):
        """In another instance, which faults do not hit. With a second Dataset, each has its own directory."""
        (self.viewer.folder / "empty").mkdir(exist_ok=True)
        text = (self.secret + dataset(name, sources=[{**self.backups, "snapshot": f"{method.title()}/{name}"}]) +
                dataset("empty", sources=[{"file": {"path": str(self.viewer.folder / "empty")}}]))
        if self.viewer.up_process:
            (self.viewer.folder / "dataset.yaml").write_text(text)
            self.viewer.cli("apply", "--prune", check=0)
        else:
            self.viewer.metrics_port = free_port()  # the first may be taken by now
            self.viewer.start(text)
        return self.describe(self.viewer.mount / name, MOUNTED)


@pytest.fixture(params=STORES)
def world(request, origin, instance, place):
    mode, has_versions = request.param
    (origin.root / "bucket").mkdir(exist_ok=True)
    bucket = Bucket(request.getfixturevalue("minio")).keep_versions() if has_versions else None
    viewer = Instance(place)
    with Relay(bucket.store.url if bucket else origin.endpoint) as relay, contextlib.ExitStack() as stack:
        stack.callback(viewer.end)
        yield World(instance, viewer, relay, mode, bucket)


def rights_of(status):
    return status.st_mode, status.st_uid, status.st_gid


def renamed(allowed, name):
    return {(name + path.removeprefix("tree") if path != "." else path, user, bit) for path, user, bit in allowed}


def test_what_comes_back_is_exact_and_is_never_open_to_others(world):
    for seed, rng in seeds():
        loses_directories = world.bucket and rng.random() < 0.3  # as if another client had deleted them
        path = world.make(seed, rng, not loses_directories)
        top, name = world.root / path, f"s{seed}"
        allowed, method = rights(statuses(top.parent), USERS), rng.choice(world.policies)
        saved, undeleted = EVERYTHING | OBJECT, BASICS | OBJECT | {"mtime", "xattrs", *["lost directories"] * bool(loses_directories)}
        original = world.describe(top, saved | MOUNTED)
        parent, then = top.parent.stat(), now()

        def check(words, to, keeps, users=USERS, rng=rng, original=original, allowed=allowed):
            world.check_copy(rng, words, to, only(original, keeps), keeps, renamed(allowed, os.path.basename(to)), users)

        check(("cp", "-r", f"data:/{path}", f"data:/{seed}/copy"), f"{seed}/copy", BASICS | OBJECT)
        check(("cp", "-r", "--consistent", f"data:/{path}", f"data:/{seed}/clone"), f"{seed}/clone", saved)
        for one in f"{name}-before", name:  # the second reuses the copies of the first
            world.run("snapshot", "create", f"data:/{path}", one, "--policy", method)
        world.run("snapshot", "delete", "data", f"{name}-before", "--policy", method)
        mounted, shown = world.describe_mounted(method, name), only(original, MOUNTED)
        assert not mounted.pop((".", "permissions")) & ~shown.pop((".", "permissions"))  # its parents narrow it
        assert mounted == shown
        world.remove(str(seed))
        check(("snapshot", "restore", "data", name, "--policy", method), path, saved)
        assert rights_of(top.parent.stat()) == rights_of(parent)
        world.remove(str(seed))
        if loses_directories:
            world.bucket.forget_directories(f"{seed}/")
        if world.bucket:
            check(("undelete", f"data:/{path}", "--at", then), path, undeleted, OUTSIDERS if loses_directories else USERS)
            assert loses_directories or rights_of(top.parent.stat()) == rights_of(parent)
            world.remove(str(seed))
        world.run("snapshot", "delete", "data", name, "--policy", method)


def test_a_target_from_another_moment_is_left_alone(world):
    for seed, rng in seeds():
        path = world.make(seed, rng)
        top, then, method = world.root / path, now(), rng.choice(world.policies)
        world.run("snapshot", "create", f"data:/{path}", f"s{seed}", "--policy", method)
        world.run("cp", "-r", f"data:/{path}", f"data:/{seed}/copy")
        words = rng.choice([("cp", "-r", f"data:/{seed}/copy", f"data:/{path}"),
                            ("snapshot", "restore", "data", f"s{seed}", "--policy", method),
                            *[("undelete", f"data:/{path}", "--at", then)] * bool(world.bucket)])
        (top / "kept").unlink()
        others = sorted(name for name, s in statuses(top).items() if stat.S_ISREG(s.st_mode) and s.st_size)
        changed = top / rng.choice([*others, "new"])
        content = bytes(255 - byte for byte in changed.read_bytes()[:1 << 20]) if changed.exists() else b""
        changed.write_bytes(content)
        world.settle()
        before = world.describe(top, EVERYTHING)
        assert "nothing was written" in world.run(*words, check=1).stderr
        world.run(*words, "--merge", "--dry-run", check=None)
        assert world.describe(top, EVERYTHING) == before
        world.run(*words, "--merge", check=None)
        assert (top / "kept").exists() and changed.read_bytes() == content
        world.run("snapshot", "delete", "data", f"s{seed}", "--policy", method)
        world.remove(str(seed))


@pytest.mark.parametrize("world", STORES[:1], indirect=True)
def test_an_unreadable_snapshot_spoils_only_itself(world):
    for seed, rng in seeds():
        path = world.make(seed, rng)
        original, names = world.describe(world.root / path, EVERYTHING), [f"s{seed}-{i}" for i in range(3)]
        for name in names[:2]:
            world.run("snapshot", "create", f"data:/{path}", name)
        world.relay.denied = (f"GET /bucket/Copy/{rng.choice(names[:2])}/{rng.choice(['', 'index'])}",)
        world.run("snapshot", "create", f"data:/{path}", names[2])
        assert set(listed(world.instance)) == set(names)
        world.remove(str(seed))
        world.run("snapshot", "restore", "data", names[2])
        assert world.describe(world.root / path, EVERYTHING) == original
        world.relay.denied = ()
        for name in names:
            world.run("snapshot", "delete", "data", name)
