"""Data groups on RocksDB, in real masters: migration from the released master, crashes, and disks that are slow, full or damaged."""

import json
import os
import shutil
import signal
import stat
import struct
import subprocess
import threading
import time

import pytest

from basics import build_dir, wait_for
from harness import sha256
from loads import cpu_seconds, own
from masters import Group, Master
from power import made_disk, shut_down
from test_data_groups import HELD_FORMAT, NEWEST_FORMAT, NODE_OF_0_6, Namespace, announce_node, single, writable  # noqa: F401
from test_masters import api, dataset, group, grpc  # noqa: F401

WRITERS = 32  # of larder-namespace
BATCH = 50
CHECKPOINT_LINKS = 2000  # make a checkpoint due
LOG_LINKS = 20000  # more than the log keeps for a member that lags


def fill(space, files, *more):
    masters = space.node.group
    addresses = ",".join(m.address for m in masters.masters.values())
    command = [build_dir() / "bench/larder-namespace", addresses, masters.authority.identity("node", "n"), str(space.id), str(files), *more]
    assert json.loads(subprocess.run(command, stdout=subprocess.PIPE, check=True).stdout)["files"] == files


def make_links(space, made, until):
    """Adds large records in batches, and notes the names of those that were acknowledged."""
    while not until():
        names = [f"link-{next(space.sequence)}" for _ in range(BATCH)]
        requests = [space.messages.Request(op="CREATE", node="n", inode=1, path=name, client=1 + i, client_sequence=next(space.sequence),
                                           attributes={"mode": stat.S_IFLNK | 0o777, "target": os.urandom(2000).hex()}).SerializeToString()
                    for i, name in enumerate(names)]
        rest = space.send(space.node, "CallNamespace", mutation=True, request=b"".join(struct.pack("<xI", len(q)) + q for q in requests))
        for name in names:
            end = 5 + struct.unpack_from("<xI", rest)[0]
            assert end > 5 and space.messages.Reply.FromString(rest[5:end]).error == 0
            made.append(name)
            rest = rest[end:]


def with_checkpoint(space):
    """Fills the Dataset until all running masters have a large table. Returns the names, oldest first."""
    made, running = [], [master for master in space.node.group.masters.values() if master.process]
    make_links(space, made, lambda: len(made) > CHECKPOINT_LINKS)
    for master in running:
        wait_for("a large table", lambda master=master: has_large_table(master), 90)
    return made


def has_large_table(master):
    """RocksDB links a checkpoint's file into the store, commits it, and only then removes its first name."""
    return any(one.st_size > 1 << 20 and one.st_nlink == 1 for one in map(os.stat, stored(master, "*/*.sst")))


def file_name(number):
    return f"part-{number % WRITERS + 1:05}-{number // WRITERS:08}.parquet"


def assert_whole(space, files):
    assert space.call(False, op="POLL").totals.files == files
    assert all(space.has(file_name(number)) for number in range(0, files, files // 50))


def stored(master, pattern):
    try:
        return sorted((master.state / "group-1/snapshots").glob(pattern))
    except FileNotFoundError:  # a store was deleted meanwhile
        return []


def wait_for_store(master):
    wait_for("only a store", lambda: [path.name[:6] for path in stored(master, "*")] == ["store-", "store."], 90)


def replica(master):
    return wait_for("the data group", lambda: master.group.of(master.number)["data_groups"])[0]


def wait_until_equal(masters):
    def states():
        return {(one["applied"], one["hash"], one["error"]) for one in map(replica, masters.masters.values())}
    wait_for("equal replicas", states, 120, lambda found: len(found) == 1)
    assert not any(master.said("state differs") for master in masters.masters.values())


def preload_faults(master):
    """Returns the files that control its syncs and its reads of tables (disk_faults.c)."""
    syncs, reads = (master.group.folder / f"{kind}-{master.number}" for kind in ("syncs", "reads"))
    master.before = ["env", f"LD_PRELOAD={build_dir()}/live/disk_faults.so", f"LARDER_DISK_FAULTS={syncs}", f"LARDER_READ_FAULTS={reads}"]
    return syncs, reads


def digests_of(state):
    """Spare segments of a log have only zeros."""
    return {path: sha256(path) for path in state.rglob("*") if path.is_file() and not path.name.startswith("spare-")}


def restart(master, *words, program=None):
    master.end(signal.SIGKILL)
    master.program = (program or build_dir()) / "libexec/larder/larder-master"
    master.start(*words)


@pytest.fixture
def old_group(folder, released, request):
    """Masters of the release; the test's parameter `count` says how many."""
    class OldMaster(Master):
        def __init__(self, *args):
            super().__init__(*args)
            self.program = released / "libexec/larder/larder-master"
    masters = Group(folder, request.getfixturevalue("count"), kind=OldMaster)
    yield masters
    masters.end()


@pytest.mark.long
def test_replicas_that_differ_are_reported_and_keep_their_format(group, api):  # noqa: F811
    """One master runs a program that names conflict copies differently, as if a release had changed a rule."""
    out, odd = Namespace(group, api, "out"), group.masters[3]
    announce_node(group, api, NODE_OF_0_6)
    out.mkdir("first")
    wait_until_equal(group)
    changed = group.folder / "changed/libexec/larder/larder-master"
    changed.parent.mkdir(parents=True)
    changed.write_bytes(odd.program.read_bytes().replace(b".conflict-%", b".conflict\0%"))
    changed.chmod(0o755)
    restart(odd, program=group.folder / "changed")
    with_store = {"path_max": 1024, "write_back": True, "urgent": True, "format": HELD_FORMAT}
    assert out.call(True, op="IMPORT", **with_store).error == 0
    link = {"mode": stat.S_IFLNK | 0o777, "target": "t"}
    assert out.call(True, op="CREATE", path="f", attributes=link, stores_links=True, **with_store).error == 0
    claims = wait_for("a claim", lambda: list(out.call(True, op="CLAIM", count=1, **with_store).changes))
    assert out.call(True, op="FINISH", changes=claims, outcome="CONFLICT", attributes={}, **with_store).totals.conflicts == 1
    done = wait_for("the report", lambda: group.run("status", check=False), 60,
                    lambda done: done.stdout.count("data group 1: ITS STATE DIFFERS from that of master 3") == 2)
    assert done.returncode == 1
    announce_node(group, api)
    wait_for("the reason", lambda: "state differs" in str(out.operator.ask("Writes", api[2].Empty())))
    out.mkdir("second")
    assert out.call(False, op="POLL").format == HELD_FORMAT
    odd.end()
    shutil.rmtree(odd.state)
    odd.program = group.masters[1].program
    odd.start("--join", group.masters[1].address)
    wait_for("the raise", lambda: announce_node(group, api) or out.call(False, op="POLL").format == NEWEST_FORMAT, 90)
    group.run("status")


def test_a_restart_needs_only_the_store_and_the_log(single, api):  # noqa: F811
    announce_node(single, api)
    out, master = Namespace(single, api, "out"), single.masters[1]
    fill(out, 320, "batched")
    for name in "abc":  # some of these starts take a checkpoint
        wait_for_store(master)
        restart(master)
        out.mkdir(name)
    assert all(map(out.has, "abc")) and out.has(file_name(319))


def test_the_limit_follows_the_flag(single, api):  # noqa: F811
    announce_node(single, api)
    out = Namespace(single, api, "out")
    for words, limit in ((), 8 << 30), (("--metadata-limit", "40Gi"), 40 << 30), ((), 8 << 30):
        restart(single.masters[1], *words)
        wait_for("the limit", lambda limit=limit: limit - 4096 < out.call(False, op="POLL").metadata_limit <= limit)


@pytest.mark.parametrize(("released", "count"), [("6b83615", 1)], indirect=["released"])
def test_faults_the_state_of_the_release_migrates_despite_kills(old_group, released, api, count):  # noqa: F811
    out, master, files = Namespace(old_group, api, "out"), old_group.masters[1], 48000  # enough for a snapshot
    fill(out, files)
    old_group.run("backup", old_group.folder / "backup")
    master.end(signal.SIGKILL)
    before = digests_of(master.state)
    restart(master, "--hold-format")
    assert master.process.wait(60) == 1 and master.said("upgrade to 0.6.0 first")
    assert digests_of(master.state) == before
    restart(master, program=released)
    out.mkdir("held")

    syncs, _ = preload_faults(master)
    syncs.write_text("100000")
    restart(master)
    for step in "store-*", "store-*/batch.tmp", "store-*/*.sst", "store.snap":
        before = stored(master, step)
        wait_for(step, lambda step=step, before=before: set(stored(master, step)) - set(before) or stored(master, "store.snap"), 90)
        restart(master)
    syncs.unlink()
    announce_node(old_group, api)
    assert out.has("held")
    out.mkdir("migrated")
    wait_for_store(master)

    restart(master, program=released)
    wait_for("the release to refuse the store", lambda: "not supported in this version" in replica(master)["error"])
    restart(master)
    assert out.has("migrated") and out.call(False, op="POLL").format == NEWEST_FORMAT
    assert all(out.has(file_name(number)) for number in range(0, files, 997))

    master.end()
    shutil.rmtree(master.state)
    subprocess.run([master.program, "restore", old_group.folder / "backup", "1", "--state", master.state], check=True)
    master.start()
    wait_for_store(master)
    assert_whole(out, files)


@pytest.mark.parametrize(("released", "count"), [("30e76112", 3)], indirect=["released"])
def test_faults_masters_of_both_versions_work_together(old_group, api, count):  # noqa: F811
    announce_node(old_group, api, NODE_OF_0_6)
    out = Namespace(old_group, api, "out")
    for master in old_group.masters.values():
        assert out.call(False, op="POLL").format == HELD_FORMAT
        restart(master)
        announce_node(old_group, api, NODE_OF_0_6)
        out.mkdir(str(master.number))
        wait_until_equal(old_group)
    wait_for("the raise", lambda: announce_node(old_group, api) or out.call(False, op="POLL").format == NEWEST_FORMAT)
    assert all(map(out.has, "123"))


@pytest.mark.parametrize(("released", "count"), [("6b83615", 3)], indirect=["released"])
def test_faults_an_old_group_is_raised_by_a_majority_and_serves_nothing_before(old_group, released, api, count):  # noqa: F811
    out, (first, second, lost) = Namespace(old_group, api, "out"), old_group.masters.values()
    out.mkdir("old")
    wait_until_equal(old_group)
    lost.end(signal.SIGKILL)
    while True:  # until the upgraded master leads beside one that is not
        restart(first)
        restart(second, program=released)
        if wait_for("a leader", lambda: replica(first)["leader"]) == first.number:
            break
    with pytest.raises(grpc.RpcError, match="cannot be raised to 6 yet: most masters"):
        out.node.at = 0
        out.has("old", timeout=0)
    restart(second)
    assert out.has("old") and out.call(False, op="POLL").format == HELD_FORMAT
    restart(lost)
    wait_until_equal(old_group)


@pytest.mark.slow
@pytest.mark.parametrize(("released", "count"), [("34d505b1", 1)], indirect=["released"])
def test_a_large_group_of_format_1_is_raised_on_three_masters(old_group, api, count):  # noqa: F811
    """All files are pending, so the one entry of the raise rewrites a record for each. LARDER_RAISED_FILES sets their number."""
    files, first = int(os.environ.get("LARDER_RAISED_FILES", "32000")), old_group.masters[1]
    old_group.leader()
    first.end()
    first.start("--hold-format")  # under which 0.5.0 leaves a new group at format 1
    out = Namespace(old_group, api, "out")
    out.call(True, op="IMPORT", path_max=1024, time_ns=out.call(False, op="POLL").now_ns)
    fill(out, files, "pending")
    for number in 2, 3:
        old_group.masters[number] = type(first)(old_group, number).start("--join", first.address, "--hold-format")
        old_group.run("add", str(number), old_group.masters[number].raft)
    wait_until_equal(old_group)
    assert out.call(False, op="POLL").format < 2

    masters = old_group.masters.values()
    for master in masters:
        master.end(signal.SIGKILL)
    began = time.monotonic()
    for master in masters:
        restart(master)
    poll = out.call(False, op="POLL", timeout=900)
    print(f"{files} files were served after {time.monotonic() - began:.1f} s")
    assert (poll.format, poll.totals.files, poll.totals.changes) == (HELD_FORMAT, files, files)
    out.mkdir("after", timeout=900)
    wait_until_equal(old_group)
    for master in masters:
        wait_for_store(master)
        print(f"master {master.number}: {cpu_seconds(master):.1f} s of CPU, {own(master)[0] >> 20} MiB")
    old_group.settle()
    term = old_group.term()
    assert all(out.has(file_name(number)) for number in range(0, files, files // 50)) and old_group.term() == term


@pytest.mark.parametrize("online", [True, False])
def test_faults_a_backup_of_a_store_is_restored(single, api, folder, online):  # noqa: F811
    announce_node(single, api)
    out, master = Namespace(single, api, "out"), single.masters[1]
    made = with_checkpoint(out)
    if online:
        single.run("backup", folder / "backup")
    master.end(signal.SIGKILL)
    if not online:
        before = stored(master, "*/*")
        subprocess.run([master.program, "backup", folder / "backup", "--state", master.state], check=True)
        assert stored(master, "*/*") == before
    shutil.rmtree(master.state)
    subprocess.run([master.program, "restore", folder / "backup", "1", "--state", master.state], check=True)
    assert not list(master.state.glob("store-*"))
    master.start()
    wait_for_store(master)
    assert all(map(out.has, made[::97] + made[-BATCH:]))


def test_faults_a_deleted_dataset_leaves_the_store(single, api):  # noqa: F811
    announce_node(single, api)
    out, other, master = Namespace(single, api, "out"), Namespace(single, api, "other"), single.masters[1]
    other.mkdir("a")
    fill(out, 16000, "batched")
    wait_for("a large table", lambda: any(path.stat().st_size > 100000 for path in stored(master, "*/*.sst")), 90)
    out.delete(discard_writes=True)
    wait_for("only the other Dataset to remain", lambda: replica(master)["state_bytes"] < 2048, 90)
    restart(master)
    assert other.has("a")
    single.run("backup", single.folder / "backup")  # checks all records against the state's checksum


def test_faults_a_follower_that_fell_behind_replaces_its_store(group, api):  # noqa: F811
    announce_node(group, api)
    out = Namespace(group, api, "out")
    for master in group.masters.values():
        wait_for_store(master)
    behind = group.masters[3]
    first = stored(behind, "store-*")
    behind.end(signal.SIGKILL)
    made = []
    make_links(out, made, lambda: len(made) > LOG_LINKS)
    behind.start()
    wait_for("a second store", lambda: set(stored(behind, "store-*")) - set(first), 90)
    restart(behind)  # while it loads the snapshot
    wait_until_equal(group)
    wait_for_store(behind)
    assert stored(behind, "store-*") != first
    restart(behind)
    wait_until_equal(group)


def test_faults_slow_reads_cause_no_election_and_no_divergence(group, api):  # noqa: F811
    announce_node(group, api)
    out = Namespace(group, api, "out")
    made = with_checkpoint(out)
    reads = [preload_faults(master)[1] for master in group.masters.values()]
    for master in group.masters.values():
        restart(master)  # empties its block cache
        wait_until_equal(group)
    group.settle()
    term = group.term()
    for file in reads:
        file.write_text("2500000")  # more than any election timeout
    with pytest.raises(grpc.RpcError, match="waiting for its disk"):
        out.node.at = replica(group.masters[1])["leader"] - 1
        out.has(made[77], timeout=0)
    removal = threading.Thread(target=lambda: out.call(True, op="REMOVE", path=made[1000], client=out.client, client_sequence=1))
    removal.start()
    for number in range(20):
        out.operator.change("PutDataset", dataset(api, f"other-{number}"))
        removal.join(0.4)
    assert group.term() == term
    for file in reads:
        file.unlink()
    removal.join()
    assert out.has(made[77]) and not out.has(made[1000])
    wait_until_equal(group)


@pytest.mark.parametrize("fault", ["checksum", "EIO"])
def test_faults_a_read_error_stops_the_replica_and_is_no_absence(single, api, fault):  # noqa: F811
    announce_node(single, api)
    out, master = Namespace(single, api, "out"), single.masters[1]
    made = with_checkpoint(out)
    _, reads = preload_faults(master)
    restart(master)
    out.mkdir("a")
    if fault == "EIO":
        reads.write_text("-5")
    else:
        with max(stored(master, "*/*.sst"), key=lambda path: path.stat().st_size).open("r+b") as table:
            quarter = table.seek(0, os.SEEK_END) // 4
            table.seek(quarter)
            table.write(bytes(2 * quarter))
    with pytest.raises(grpc.RpcError, match="data group 1"):
        for name in made[::101]:
            assert out.has(name, timeout=2)
    assert ("Corruption" if fault == "checksum" else "Input/output error") in replica(master)["error"]
    out.operator.change("PutDataset", dataset(api, "read-only"))
    if fault == "EIO":
        reads.unlink()
        assert out.has(name) and out.has("a")


@pytest.fixture
def on_disk(folder):
    """One master, whose state is on a small file system."""
    with made_disk(folder / "image", folder / "disk", 256 << 20) as disk:
        class DiskMaster(Master):
            def __init__(self, *args):
                super().__init__(*args)
                self.state = disk / "state"
        masters = Group(folder, 1, kind=DiskMaster)
        yield masters
        masters.end()


def test_faults_a_full_disk_loses_nothing_and_recovers(on_disk, api, folder):  # noqa: F811
    announce_node(on_disk, api)
    out, master, ballast, made = Namespace(on_disk, api, "out"), on_disk.masters[1], folder / "disk/ballast", []
    wait_for_store(master)
    make_links(out, made, lambda: len(made) >= CHECKPOINT_LINKS - 300)  # a little less than makes a checkpoint due
    subprocess.run(["dd", "if=/dev/zero", f"of={ballast}", "bs=64k"], capture_output=True, check=False)
    make_links(out, made, lambda: len(made) >= CHECKPOINT_LINKS)
    wait_for("the failed checkpoint", lambda: master.said("No space left on device"))
    assert out.has(made[0])
    ballast.unlink()
    wait_for("the checkpoint", lambda: has_large_table(master), 90)
    make_links(out, made, lambda: len(made) > CHECKPOINT_LINKS + 200)
    restart(master)
    assert all(map(out.has, made[::37] + made[-40:]))


def test_faults_a_power_cut_loses_nothing(on_disk, api, folder):  # noqa: F811
    announce_node(on_disk, api)
    out, master, made = Namespace(on_disk, api, "out"), on_disk.masters[1], []
    wait_for_store(master)
    for moment in "*/batch.tmp", "*/*.sst":
        before = set(stored(master, moment))
        make_links(out, made, lambda moment=moment, before=before: set(stored(master, moment)) - before)
        shut_down(folder / "disk")
        master.end(signal.SIGKILL)
        subprocess.run(["umount", folder / "disk"], check=True)
        subprocess.run(["mount", "-o", "loop", folder / "image", folder / "disk"], check=True)
        master.start()
        assert all(map(out.has, made[::97] + made[-40:]))
    on_disk.run("backup", folder / "backup")  # checks all records against the state's checksum


def test_faults_a_thousand_datasets_share_one_store(single, api):  # noqa: F811
    def usage():
        return *own(master), len(os.listdir(f"/proc/{master.process.pid}/task"))
    announce_node(single, api)
    out, master = Namespace(single, api, "out"), single.masters[1]
    out.mkdir("a")
    wait_for_store(master)
    before = usage()
    for number in range(1000):
        out.operator.change("PutDataset", writable(api, f"d{number}"))
        out.id = out.operator.ask("Datasets", api[0].DatasetsRequest(dataset=f"vision/d{number}")).datasets[0].spec.write.namespace_id
        out.mkdir("a")
    memory, descriptors, threads = (now - then for now, then in zip(usage(), before, strict=True))
    print(f"1,000 Datasets: {memory >> 10} KiB, {descriptors} descriptors, {threads} threads; before: {before}")
    assert memory < 32 << 20 and descriptors < 10 and threads < 10
