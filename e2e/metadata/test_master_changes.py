"""As test_master_faults.py, while the masters themselves change: their disks, their number, their programs, their certificates."""

import collections
import concurrent.futures
import contextlib
import json
import mmap
import os
import shutil
import signal
import subprocess
import time

import pytest

from basics import FAKETIME, ago, build_dir, wait_for
from live import FULL, MIB, PATIENCE_S, Host, Load, hosts, judged, kill, size, without_election
from loads import fill, load_command, own, run_load
from masters import Authority
from test_master_faults import group  # noqa: F401
from test_masters import Client, api, dataset, grpc  # noqa: F401


# ---- members ----


def test_m15_an_empty_disk_comes_back_under_the_old_name(group):  # noqa: F811
    """With the same certificate and words, and nobody types anything. The founder is the first; then the leader, while it leads."""
    with judged(group) as load:
        cluster = group.of(1)["cluster"]
        for turn in range(size(2, 12)):
            lost = group.roles()[(turn - 1) % 3] if turn else group.masters[1]
            old = group.of(lost.number)["disk"]
            kill(lost)
            shutil.rmtree(lost.state)
            lost.start_as_pod()
            if turn % 4 == 2:  # it loses the next one, too, somewhere on its way
                time.sleep(group.rng.uniform(0, 2))
                kill(lost)
                shutil.rmtree(lost.state, ignore_errors=True)
                lost.start_as_pod()
            load.goes_on()
            new = group.of(lost.number)
            assert new["cluster"] == cluster and new["disk"] != old
            wait_for("its vote", lambda: group.voters().get(lost.number) == new["disk"], PATIENCE_S)
            assert list(group.voters()) == [1, 2, 3]
            other = group.rng.choice([m for m in group.masters.values() if m is not lost])
            kill(other)  # now the new one is needed
            load.goes_on()
            group.caught_up(other.start())


def test_m16_members_change_while_leaders_are_killed(group):  # noqa: F811
    def until_done(*words):
        wait_for(" ".join(words), lambda: group.run(*words, check=False).returncode == 0, PATIENCE_S)

    def disturbed(leader, *commands):
        """All at once, and the leader dies somewhere in them."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            running = [pool.submit(until_done, *words) for words in commands]
            time.sleep(group.rng.uniform(0.02, 0.15))
            kill(leader)
            leader.start()
            for one in running:
                one.result()

    with judged(group) as load:
        for turn in range(size(1, 20)):
            leader, old, _ = group.roles()
            new = [Host(group, 4 + 2 * turn + i).start("--join", leader.address) for i in range(2)]
            for master in new:
                wait_for("it to wait", lambda: master.said("waits to be added"), PATIENCE_S)
                group.masters[master.number] = master
            disturbed(leader, *(("add", str(m.number), m.raft) for m in new))
            wait_for("five voters", lambda: list(group.voters()) == sorted(group.masters), PATIENCE_S)
            leader = group.masters[group.leader()]
            group.network.isolate(old.number)  # it hears of it afterwards
            disturbed(leader, *(("remove", str(m.number)) for m in new))
            gone = [group.masters.pop(m.number) for m in new]
            group.network.heal()
            group.caught_up(old)
            load.goes_on()
            without_election(group, lambda: load.goes_on(size(20, 1000)))
            assert list(group.voters()) == [1, 2, 3]
            kill(*gone)


def test_m16_the_leader_dies_at_each_step_of_a_change(group):  # noqa: F811
    """The disks of the followers are slow, so that each entry is on its way for long enough to be hit."""
    def stands(number):
        members = json.loads(group.run("members", "-o", "json"))["members"]
        return next(("learner" if m["learner"] else "voter" for m in members if m["id"] == number), "outside")

    def change(new, words, moment):
        """The leader dies within a sync after the new one stands so."""
        if group.leader() == new.number:
            wait_for("another leader", lambda: group.run("transfer", "1", check=False).returncode == 0, PATIENCE_S)
        leader, *others = group.roles()
        for master in others:
            master.disk(delay_s=sync_s)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            done = pool.submit(wait_for, words[0], lambda: group.run(*words, check=False).returncode == 0, PATIENCE_S)
            seen = wait_for(moment, lambda: stands(new.number), PATIENCE_S, holds=lambda now: now == moment or done.done())
            time.sleep(group.rng.uniform(0.25, 1) * sync_s)
            kill(leader)
            for master in others:
                master.disk()
            leader.start()
            done.result()
        # The new one may win, and the load knows only these. The dead one would not do: it is believed in for a second.
        heir = str(group.rng.choice([n for n in (1, 2, 3) if n != leader.number]))
        wait_for("an old one to lead", lambda: group.run("transfer", heir, check=False).returncode == 0, PATIENCE_S)
        load.goes_on()
        return words[0], seen

    sync_s, hit = 0.4, collections.Counter()
    with judged(group, "--try-ms", 2000) as load:
        for turn in range(size(1, 12)):
            new = Host(group, 4 + turn).start("--join", group.masters[group.leader()].address)
            wait_for("it to wait", lambda: new.said("waits to be added"), PATIENCE_S)
            try:
                hit[change(new, ("add", str(new.number), new.raft), ("learner", "outside", "voter")[turn % 3])] += 1
                wait_for("its vote", lambda: stands(new.number) == "voter", PATIENCE_S)
                group.masters[new.number] = new
                hit[change(new, ("remove", str(new.number)), ("voter", "outside")[turn % 2])] += 1
            finally:
                group.masters.pop(new.number, None)
                kill(new)
            assert list(group.voters()) == [1, 2, 3]
    print(f"masters: M16, leaders killed by command and by how the new one stood: {dict(hit)}")
    assert not FULL or len(hit) == 5


def test_m16_a_master_that_never_heard_of_its_removal_disturbs_nobody(group):  # noqa: F811
    with judged(group) as load:
        leader, old, _ = group.roles()
        group.network.isolate(old.number)
        group.run("remove", str(old.number), at=leader)
        del group.masters[old.number]
        try:
            wait_for("it to look for votes", lambda: old.said("no leader"), PATIENCE_S)
            without_election(group, lambda: (group.network.heal(), load.goes_on(size(500, 5000))))
        finally:
            kill(old)


def test_m17_a_snapshot_goes_on_where_it_broke_off(group):  # noqa: F811
    """Receiver, sender and receiver again are killed on the way; the second changes the leader, whose snapshot may be another."""
    fill(group, "big", size(1000, 8000), "--bytes", 4000)
    with judged(group, "--rate", 100, "--try-ms", 1000) as load:
        for victim, share in [(v, s) for v in ("receiver", "sender") for s in (0.1, 0.5, 0.99)][size(1, 0)::size(3, 1)]:
            leader, late, other = group.roles()
            kill(late)
            for _ in range(3):  # the log reaches back two snapshots
                load.goes_on(3)
                for master in (leader, other):
                    group.run("snapshot", at=master)
            newest = max((leader.state / "snapshots").glob("*.snap"))
            whole = newest.stat().st_size
            group.network.narrow(late.number, size(4, 8) * MIB)

            def come():
                with contextlib.suppress(FileNotFoundError):
                    return sum(p.stat().st_size for p in (late.state / "snapshots").glob("*.part") if p.name != "new.part")
                return 0

            def has(bytes_):
                return come() >= bytes_ or max((late.state / "snapshots").glob("*.snap")).name >= newest.name

            # Frames and TLS add 0.2 %, and only whole pieces of 64 KiB are written. The packet that crosses the dam has up to 64 KiB.
            dam = int(1.003 * share * whole) + 96 * 1024
            assert dam + 64 * 1024 < whole
            term, sent = group.term(), group.network.sent_to(late.number)
            with group.network.dammed(leader.number, late.number, dam) as settle:
                late.start()
                wait_for("the first of it", lambda: has(1), PATIENCE_S)
                settle()
                if share == 0.5:  # it takes a snapshot of its own meanwhile
                    group.run("snapshot", at=late)
                wait_for("a part of it", lambda: has(share * whole), PATIENCE_S)
                is_dammed = FULL or group.term() == term  # a busy machine may have made another the sender
                kill(late if victim == "receiver" else leader)
                had = come()
                assert not is_dammed or share * whole <= had < whole
                (late if victim == "receiver" else leader).start()
                group.caught_up(late)
                group.caught_up(leader)
            sent = group.network.sent_to(late.number) - sent
            print(f"masters: M17, {victim} killed at {had / whole:.1%} of {whole / MIB:.0f} MiB: {sent / whole:.2f} times that were sent")
            if FULL:
                assert sent < 1.15 * whole + MIB + (had if victim == "sender" else 0)
                assert victim == "sender" or group.term() == term


# ---- programs ----


def test_m19_the_next_format_is_used_when_all_know_it(group, api):  # noqa: F811
    def restart(master, program):
        assert master.end() == 0
        master.program = program
        group.caught_up(master.start())

    def formats():
        return {group.of(number)["format"] for number in group.masters}

    one, two, three = group.masters.values()
    old, new, newest = build_dir() / "live/master-previous", one.program, group.of(1)["format_known"]
    for master in one, two, three:
        restart(master, old)
    with judged(group) as load:
        wait_for("this format", lambda: formats() == {1}, PATIENCE_S)
        restart(one, new)
        restart(two, new)
        wait_for("a new one to lead", lambda: group.run("transfer", "1", check=False).returncode == 0, PATIENCE_S)
        load.goes_on(400)  # the leader looks once a second
        three.end()  # who says nothing may be old
        load.goes_on(size(100, 1000))
        group.caught_up(three.start())
        restart(two, old)
        assert formats() == {1} and group.of(1)["format_known"] == newest
        restart(two, new)
        writable = dataset(api, "first-use")
        writable.dataset.write.SetInParent()
        operator = Client(group, api, "operator", "o")
        operator.change("PutDataset", writable)
        wait_for("the format that it needs, and no later one", lambda: formats() == {2}, PATIENCE_S)
        operator.change("PutDataset", dataset(api, "listed"))
        tag = api[0].PutTagRequest(dataset=f"{writable.dataset.namespace}/listed", name="first", guest="other",
                                   automatic={"limit": 1, "ttl_ns": 10**12})  # needs the newest format
        with pytest.raises(grpc.RpcError, match="needs all masters to be running and upgraded"):
            operator.change("PutTag", tag)
        assert formats() == {2}
        restart(three, new)
        with pytest.raises(grpc.RpcError, match="not retained"):
            operator.change("PutTag", tag)
        wait_for("the next format", lambda: formats() == {newest}, PATIENCE_S)
        three.end()
        three.program = old
        assert three.start().died() == 1 and "a newer larder-master" in three.log.read_text().splitlines()[-1]
        three.program = new
        three.start()


# ---- too much ----


def test_m20_far_more_is_asked_than_can_be_done(group):  # noqa: F811
    """More clients ask than may wait, and the disks of the followers get slower until that shows."""
    def refusals():
        return sum(m.log.read_text().count("rejecting calls: too many are pending") for m in group.masters.values())

    def overload():
        leader, *others = group.roles()
        # A connection has 128 calls at once: these have more than may wait. The other clients queue on their side, and need patience.
        words, before, most = ("--clients", size(12000, 40000), "--connections", 96, "--try-ms", 120000), refusals(), 0
        with subprocess.Popen(load_command(group, *words, addresses=[m.address for m in (leader, *others)]),
                              stdout=subprocess.PIPE) as crowd:
            try:
                began = time.monotonic()
                while not (refused := refusals() > before) or time.monotonic() < began + size(0, 60):
                    assert time.monotonic() < began + 60 + PATIENCE_S
                    for master in others:
                        master.disk(delay_s=0.5 if refused else min(10, 0.5 + time.monotonic() - began))
                    most = max(most, own(leader)[0])
                    time.sleep(0.1)
            finally:
                for master in group.masters.values():
                    master.disk()
                crowd.terminate()
            counts = json.loads(crowd.stdout.read())
        print(f"masters: M20, {counts['writes']} commits, {counts['too_much']} told to come again, {most / MIB:.0f} MiB")
        assert counts["too_much"] and most < 384 * MIB

    with judged(group, "--try-ms", 10000):
        without_election(group, overload, allowed=2)


# ---- clocks ----


class Bent(Host):
    """Its wall clock is what its file says, and all its clocks run at the rate."""

    def __init__(self, masters, number):
        super().__init__(masters, number)
        self.clock = masters.folder / f"master-{number}.clock"
        self.unbent = self.before
        self.bend("+0")

    def bend(self, how, all_clocks=False):
        self.clock.with_suffix(".new").write_text(how)
        self.clock.with_suffix(".new").replace(self.clock)
        self.before = [*self.unbent, "env", FAKETIME, f"FAKETIME_TIMESTAMP_FILE={self.clock}", "FAKETIME_CACHE_DURATION=1",
                       f"FAKETIME_DONT_FAKE_MONOTONIC={int(not all_clocks)}", "FAKETIME_FORCE_MONOTONIC_FIX=0"]

    def set_off(self, clock, seconds):
        assert clock == time.CLOCK_REALTIME
        self.bend(f"{seconds:+}")


class Seamed(Host):
    """A build with the clock seam (clock_seam.c)."""

    def __init__(self, masters, number):
        super().__init__(masters, number)
        self.program = build_dir() / "live/master-clocks"
        self.offsets = masters.folder / f"master-{number}.offsets"
        self.offsets.write_bytes(bytes(8 * (time.CLOCK_BOOTTIME + 1)))
        self.before += ["env", f"LARDER_CLOCKS={self.offsets}"]

    def set_off(self, clock, seconds):
        with self.offsets.open("r+b") as file, mmap.mmap(file.fileno(), 0) as mapped, memoryview(mapped).cast("q") as offsets:
            offsets[clock] = int(seconds * 1e9)


def suspend(masters, seconds):
    """As their machines would be: the monotonic clock stands still meanwhile."""
    for master in masters:
        master.process.send_signal(signal.SIGSTOP)
        os.waitid(os.P_PID, master.process.pid, os.WSTOPPED)
    time.sleep(seconds)
    for master in masters:
        master.set_off(time.CLOCK_MONOTONIC, -seconds)
        master.process.send_signal(signal.SIGCONT)


def ahead_s(masters, api, master):  # noqa: F811
    """How far its wall clock is ahead of ours."""
    clock = Client(masters, api, "node", f"clock-{time.time_ns()}")
    clock.at = master.number - 1
    return -clock.ask("RegisterNode", api[0].RegisterRequest(instance=1, info={"protocol": 7}, clock_ns=time.time_ns())).clock_off_ns / 1e9


def jump(masters, api, leader):  # noqa: F811
    """The wall clock of the leader an hour ahead, the others an hour back."""
    for master in masters.masters.values():
        master.set_off(time.CLOCK_REALTIME, 3600 if master is leader else -3600)
    wait_for("the jump", lambda: ahead_s(masters, api, leader) > 3000, PATIENCE_S)


@pytest.mark.parametrize("fault", ["jumps", "jumps-by-seam", "rates", "leader-sleeps", "all-sleep"][:size(2, 5)])
def test_m18_a_lease_lasts_as_long_whatever_the_clocks_do(folder, api, fault):  # noqa: F811
    """The time of the group may near a wall clock by a tenth of what passes (docs/design/masters.md)."""
    authority = Authority(folder / "authority", ago(2 * 3600))  # or a master that is an hour behind takes none of its certificates
    ttl_s = size(6, 20)

    def take(node):
        try:
            return node.ask("TakeLease", api[0].TakeLeaseRequest(dataset="vision/set", ttl_ns=ttl_s * 10**9), PATIENCE_S).token
        except grpc.RpcError as e:
            assert "another node holds the lease" in e.details()
            return 0

    with hosts(folder, kind=Bent if fault in ("jumps", "rates") else Seamed, authority=authority) as masters:
        if fault == "rates":
            for master, rate in zip(masters.masters.values(), (1.05, 0.95, 1.05)):
                master.end()
                master.bend(f"+0 x{rate}", all_clocks=True)
                master.start()
        first, second = (Client(masters, api, "node", name) for name in "ab")
        Client(masters, api, "operator", "o").change("PutDataset", dataset(api, "set"))
        with judged(masters, "--rate", 100):
            leader = masters.masters[masters.leader()]
            asked = time.monotonic()
            assert take(first)
            got = time.monotonic()
            if "jumps" in fault:
                jump(masters, api, leader)
            elif "sleep" in fault:
                suspend([leader] if fault == "leader-sleeps" else masters.masters.values(), ttl_s / 2)
            # One that has slept takes itself for the leader for a moment, and reaches nobody.
            wait_for("another leader", lambda: masters.run("transfer", check=False).returncode == 0, PATIENCE_S)
            wait_for("the lease to end", lambda: take(second), PATIENCE_S)
            ended = time.monotonic()
    print(f"masters: M18, {fault}: a lease of {ttl_s} s ended after {ended - got:.2f} s")
    assert ended - asked > ttl_s / 1.16 and (not FULL or ended - got < ttl_s * 1.17 + 1)


# ---- certificates ----


def test_m24_a_client_and_a_removed_master_are_revoked(group):  # noqa: F811
    def refusal(*words, **how):
        done = group.run(*words, check=False, **how)
        return done.stderr if done.returncode else ""

    with judged(group) as load, contextlib.closing(Load(group, name="stolen", who="thief")) as stolen:
        stolen.goes_on()
        assert json.loads(group.run("revoke", "operator/thief", "-o", "json")) == {"holder": "operator/thief", "revoked": True}
        assert stolen.process.wait(PATIENCE_S) == 1
        wait_for("the alarm", lambda: any(m.said("client operator/thief is revoked") for m in group.masters.values()), PATIENCE_S)
        # Each knows it from the log, from a snapshot, and after a start.
        group.run("revoke", "client/test")
        for master in group.masters.values():
            group.caught_up(master)
            group.run("snapshot", at=master)
            kill(master)
            group.caught_up(master.start())
            assert "client client/test is revoked" in refusal("members", role="client", at=master)
        assert group.run("readmit", "client/test") == "certificates of client/test are accepted again\n"
        wait_for("it to be heard", lambda: not refusal("members", role="client"), PATIENCE_S)

        _, old, other = group.roles()
        assert f"larder master remove {old.number}" in refusal("revoke", f"master/{old.number}")
        group.network.isolate(old.number)  # so it goes on calling
        group.run("remove", str(old.number), at=other)
        del group.masters[old.number]
        try:
            group.run("revoke", f"master/{old.number}")
            group.network.heal()
            wait_for("the alarm", lambda: any(m.said(f"the peer master/{old.number} is revoked") for m in group.masters.values()),
                     PATIENCE_S)
            assert "is revoked" in refusal("add", str(old.number), old.raft)
            wait_for("the list", lambda: group.run("status").endswith(f"revoked: operator/thief\nrevoked: master/{old.number}\n"), PATIENCE_S)
            load.goes_on()
        finally:
            kill(old)


@pytest.mark.parametrize("waits", [True, False], ids=["awaited", "given-up"])
def test_m24_a_master_is_added_while_its_name_is_being_revoked(group, api, waits):  # noqa: F811
    """The disks of the followers hold the revocation back. Whichever of the two came first, they must not both be done."""
    leader, *others = group.roles()
    stub = Client(group, api, "operator", "o").stub(leader)
    stub.Datasets(api[0].DatasetsRequest(), timeout=PATIENCE_S)
    for master in others:
        master.disk(delay_s=1 if waits else 4)
    revoking = stub.Revoke.future(api[0].RevokeRequest(holder="master/9"), timeout=PATIENCE_S if waits else 0.3)
    if not waits:
        revoking.exception()
        time.sleep(2.2)  # a master forgets such a call at its second look, and tells nobody
    adding = stub.ChangeMember.future(api[0].ChangeMemberRequest(kind="ADD", member=9, raft_address="127.0.0.1:9"), timeout=PATIENCE_S)
    refusals = [call.exception() for call in (revoking, adding)]
    for master in others:
        master.disk()
    stub.OpenSession(api[0].OpenSessionRequest(name="behind both"), timeout=PATIENCE_S)
    now = stub.Group(api[2].Empty(), timeout=PATIENCE_S)
    assert "master/9" not in now.revoked.holders or 9 not in [m.id for m in now.members], refusals


def test_m24_a_caller_whose_certificate_has_expired_goes_on_over_its_old_connection(folder, api):  # noqa: F811
    """The clock of the master is put forward by a day, to between the ends of two certificates."""
    authority = Authority(folder / "authority")
    for role, name in (("master", 1), ("operator", "test")):
        authority.identity(role, name)
        authority.renew(role, name, days=2)
    with hosts(folder, count=1, authority=authority, kind=Bent) as masters:
        master, client = masters.masters[masters.leader()], Client(masters, api, "client", "c")
        watch = client.stub(master).Watch(api[0].WatchRequest(datasets=True), timeout=PATIENCE_S)
        next(watch)
        master.bend("+25h")
        with pytest.raises(grpc.RpcError) as ended:
            list(watch)
        assert ended.value.code() == grpc.StatusCode.CANCELLED
        with pytest.raises(grpc.RpcError) as refused:
            client.ask("Datasets", api[0].DatasetsRequest(), timeout=0)
        words = "the certificate of client/c has expired"
        assert refused.value.code() == grpc.StatusCode.UNAVAILABLE and words in refused.value.details()
        wait_for("the alarm", lambda: words in master.log.read_text(), PATIENCE_S)
        assert masters.leader() == 1


def test_m24_a_certificate_expires_and_all_are_replaced(group):  # noqa: F811
    def ends():
        return {number: m["certificate_ends_ns"] for number, m in group.standing().items()}

    def failed_tries(counts):
        return sum(counts[why] for why in ("too_much", "no_space", "late", "others"))

    def replace_all(days):
        old = ends()
        for number in group.masters:
            group.authority.renew("master", number, days=days)
        wait_for("new certificates", lambda: len(ends()) == 3 and all(ns > old.get(n, 0) for n, ns in ends().items()), PATIENCE_S)

    with judged(group) as load:
        _, late, _ = group.roles()
        late.end()
        group.authority.before = ago(24 * 3600 - size(10, 15))
        group.authority.renew("master", late.number)
        group.authority.before = ()
        late.start()
        wait_for("the others to refuse it", lambda: any(m.said("expired") for m in group.masters.values() if m is not late),
                 PATIENCE_S)
        load.goes_on()
        if FULL:
            wait_for("its alarm", lambda: late.said("the certificate must be replaced"), PATIENCE_S)
        replace_all(2)
    if FULL:
        with judged(group, name="again") as load:
            term, leader_first = group.term(), [m.address for m in group.roles()]
            # This one ends before the leader is changed, and never asks who cannot answer: not one of its tries may fail.
            with contextlib.closing(Load(group, name="calm", addresses=leader_first)) as calm:
                calm.goes_on()
                for turn in range(10):
                    began = time.monotonic()
                    replace_all(3 + turn)
                    group.authority.renew("operator", "load")
                    fresh = run_load(group, "--count", 10, addresses=leader_first)
                    assert fresh["writes"] == 10 and not failed_tries(fresh)
                    load.goes_on()
                    time.sleep(max(0, began + 30 - time.monotonic()))
                counts = calm.finish()
            assert group.term() == term
        print(f"masters: M24, certificates replaced every 30 s, 10 times: {counts['writes']} writes, {counts['reads']} reads, "
              f"{failed_tries(counts)} tries failed")
        assert counts["writes"] and not failed_tries(counts) and not load.counts["late"]
