"""Three masters as processes: what they acknowledged survives them, and programs in other languages can ask them."""

import concurrent.futures
import contextlib
import itertools
import json
import random
import re
import shutil
import signal
import socket
import ssl
import struct
import subprocess
import sys
import threading
import time

import pytest

from harness import ROOT, build_dir, free_port, wait_for
from masters import Authority, Group, Master
from power import made_disk, shut_down

grpc = pytest.importorskip("grpc")


@pytest.fixture(scope="module")
def api(tmp_path_factory):
    """The modules that protoc makes of api/larder/v1/*.proto for Python."""
    out = tmp_path_factory.mktemp("proto")
    subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{ROOT}", f"--python_out={out}", f"--grpc_python_out={out}",
                    *ROOT.glob("api/larder/v1/*.proto")], check=True, cwd=ROOT)
    sys.path.insert(0, str(out))
    from api.larder.v1 import master_pb2, master_pb2_grpc, types_pb2
    yield master_pb2, master_pb2_grpc, types_pb2
    sys.path.remove(str(out))


@pytest.fixture
def group(folder):
    masters = Group(folder)
    yield masters
    masters.end()


def code_of(error):
    """That a master gave; 0: none has answered."""
    return -int(dict(error.trailing_metadata() or ()).get("larder-code", 0))


class Client:
    """What the C library does, in few lines of Python: asks until somebody who leads answers, with the same id."""

    ASK_S, TRY_S = 60, 2
    # grpcio looks at host names, which say nothing here: those in the certificates are all the same.
    OPTIONS = [("grpc.ssl_target_name_override", "localhost"), ("grpc.use_local_subchannel_pool", 1)]

    def __init__(self, group, api, role, name):
        self.messages, self.grpc, _ = api
        identity = group.authority.identity(role, name)
        self.credentials = grpc.ssl_channel_credentials(*((identity / f).read_bytes() for f in ("ca.crt", "tls.key", "tls.crt")))
        self.group, self.channels = group, {}
        self.at = 0
        self.session = self.number = 0

    def stub(self, master):
        channel = self.channels.get(master.address)
        if channel is None:
            with master.target() as target:
                channel = self.channels[master.address] = grpc.secure_channel(target, self.credentials, self.OPTIONS)
        return self.grpc.MasterStub(channel)

    @staticmethod
    def may_pass(error):
        """Larder's own clients retry after these too. A master that stops its server cancels the running calls."""
        return error.code() in (grpc.StatusCode.UNAVAILABLE, grpc.StatusCode.DEADLINE_EXCEEDED, grpc.StatusCode.ABORTED,
                                grpc.StatusCode.CANCELLED)

    def ask(self, method, request, timeout=None):
        """With a @timeout of 0 it asks once. When the time is over it raises what the last one said, whoever that was."""
        deadline = time.monotonic() + (self.ASK_S if timeout is None else timeout)
        while True:
            masters = list(self.group.masters.values())
            master = masters[self.at % len(masters)]
            try:
                return getattr(self.stub(master), method)(request, timeout=self.TRY_S)
            except grpc.RpcError as e:
                if e.code() == grpc.StatusCode.UNAVAILABLE and not code_of(e):  # grpcio may take 20 s to connect anew by itself
                    self.channels.pop(master.address, None)
                if not self.may_pass(e) or time.monotonic() > deadline:
                    raise
            self.at += 1
            time.sleep(0.02)

    def change(self, method, request):
        """As ask(), and done once."""
        if not self.session:
            self.session = self.ask("OpenSession", self.messages.OpenSessionRequest(name="python")).session
        self.number += 1
        request.id.session, request.id.number = self.session, self.number
        return self.ask(method, request)


def dataset(api, name, generation=1):
    spec = api[2].Dataset(namespace="vision", name=name, generation=generation)
    spec.sources.add(mount_path="/").file.path = "/data"
    return api[0].PutDatasetRequest(dataset=spec)


def states(group):
    """The state's hash on each master that runs, with how far it is."""
    return {(m["applied"], m["hash"]) for m in group.status()["masters"] if m["version"]}


def test_nothing_acknowledged_is_lost_while_leaders_are_killed(group, api):
    """Clients commit without a pause; the master that leads is killed again and again."""
    jobs, times, stop = [[] for _ in range(4)], [], threading.Event()
    operator = Client(group, api, "operator", "o")
    clients = [Client(group, api, "client", f"c{i}") for i in range(len(jobs))]
    for i in range(len(jobs)):
        operator.change("PutDataset", dataset(api, f"set-{i}"))

    def commit(client, i):
        while not stop.is_set():
            spec = api[2].JobSpec(kind=api[2].JobSpec.SYNC, namespace="vision", dataset=f"set-{i}", globs=[str(len(jobs[i]))])
            result = api[2].JobProgress(state=api[2].JobProgress.COMPLETE)
            began = time.monotonic()
            job = client.change("AddJob", api[0].AddJobRequest(spec=spec)).job
            client.change("EndJob", api[0].EndJobRequest(dataset=f"vision/set-{i}", job=job, result=result))
            times.append(time.monotonic() - began)
            jobs[i].append(job)

    with concurrent.futures.ThreadPoolExecutor() as pool:
        working = [pool.submit(commit, client, i) for i, client in enumerate(clients)]
        try:
            for _ in range(5):
                leader, done = group.masters[group.leader()], len(times)
                leader.end(signal.SIGKILL)
                wait_for("commits without it", lambda: len(times) > done + 20)
                leader.start()
        finally:
            stop.set()
    for one in working:
        one.result()
    # Of each dataset the last 64 jobs are kept: those that were answered last must be there, each once and in order.
    for i, mine in enumerate(jobs):
        kept = operator.ask("ListJobs", api[0].ListJobsRequest(dataset=f"vision/set-{i}")).jobs
        assert [j.job for j in kept] == mine[-64:]
        assert [j.spec.globs[0] for j in kept] == [str(n) for n in range(len(mine))][-64:]
    wait_for("equal states", lambda: len(states(group)) == 1)
    print(f"{len(times)} commits, the slowest took {max(times):.2f} s")


def test_all_masters_die_and_come_back(group, api):
    operator = Client(group, api, "operator", "o")
    for i in range(20):
        operator.change("PutDataset", dataset(api, f"set-{i}"))
    for master in group.masters.values():
        master.end(signal.SIGKILL)
    for number in random.sample(sorted(group.masters), 3):
        group.masters[number].start()
    names = [d.name for d in operator.ask("Datasets", api[0].DatasetsRequest()).datasets]
    assert names == sorted(f"vision/set-{i}" for i in range(20))


def test_a_watcher_goes_on_at_another_master(group, api):
    operator = Client(group, api, "operator", "o")
    operator.change("PutDataset", dataset(api, "first"))
    known, seen, everything = api[0].WatchRequest(datasets=True), [], 0

    def begun(master):
        """One that has not heard of the new leader yet refuses."""
        stream = operator.stub(master).Watch(known, timeout=60)
        try:
            return itertools.chain([next(stream)], stream)
        except grpc.RpcError as e:
            assert operator.may_pass(e)
            return None

    for number, master in group.masters.items():
        for changes in wait_for("a watch", lambda: begun(master), 90):
            everything += changes.everything
            seen += [d.name for d in changes.datasets]
            if changes.revision:
                known.cluster, known.revision = changes.cluster, changes.revision
                break
        master.end(signal.SIGKILL)
        master.start()
        operator.change("PutDataset", dataset(api, f"after-{number}"))
    assert everything == 1  # though some may be told twice
    assert set(seen) == {"vision/first", "vision/after-1", "vision/after-2"}


def test_a_stream_of_credentials_is_taken_up_to_one_that_is_refused(group, api):
    operator, master = Client(group, api, "operator", "o"), group.masters[group.leader()]
    operator.stub(master)
    vault = api[1].VaultStub(operator.channels[master.address])

    def put(*names, generation=1, gone=False):
        token = [api[2].KeyValue(key="token", value=b"t" * 8000)]  # together more than a window of HTTP/2
        return [api[0].VaultPutRequest(credential=api[2].Credential(namespace="vision", secret=name, data=token, generation=generation),
                                       gone=gone) for name in names]

    def held():
        return {c.secret for c in next(vault.Need(api[0].NeedRequest(), timeout=60)).held}

    many = [f"keys-{i}" for i in range(100)]
    vault.Put(iter(put(*many) + put(many[0], gone=True)), timeout=60, wait_for_ready=True)
    assert held() == set(many[1:])
    with pytest.raises(grpc.RpcError) as refused:
        vault.Put(iter(put("before") + put("wrong", generation=0) + put("after")), timeout=60)
    assert refused.value.code() == grpc.StatusCode.INVALID_ARGUMENT and "no generation" in refused.value.details()
    assert held() == {*many[1:], "before"}


def test_a_killed_node_comes_back_when_it_was_silent_for_long(group, api):
    node = Client(group, api, "node", "n1")
    wait_for("all to follow one leader", group.leader)
    first = node.ask("RegisterNode", api[0].RegisterRequest(instance=1, info={"protocol": 7}, clock_ns=time.time_ns())).incarnation
    with pytest.raises(grpc.RpcError) as refused:
        node.ask("RegisterNode", api[0].RegisterRequest(instance=2, info={"protocol": 7}, clock_ns=time.time_ns()))
    assert refused.value.code() == grpc.StatusCode.ALREADY_EXISTS
    assert f"its incarnation is {first}" in refused.value.details()

    def again():
        try:
            return node.ask("RegisterNode", api[0].RegisterRequest(instance=2, info={"protocol": 7}, clock_ns=time.time_ns())).incarnation
        except grpc.RpcError as e:
            assert e.code() == grpc.StatusCode.ALREADY_EXISTS
            return 0
    assert wait_for("the old process to be lost", again, timeout=60) > first


def test_the_report_of_a_node_that_was_removed_does_not_stay_with_the_leader(group, api):
    operator, nodes = Client(group, api, "operator", "o"), {name: Client(group, api, "node", name) for name in ("goes", "stays")}

    def reporters():
        return [one.node for one in operator.ask("Reports", api[0].ReportsRequest()).reports]
    assert reporters() == []
    for node in nodes.values():
        incarnation = node.ask("RegisterNode", api[0].RegisterRequest(instance=1, info={"protocol": 7}, clock_ns=time.time_ns())).incarnation
        node.ask("Heartbeat", api[0].HeartbeatRequest(incarnation=incarnation, report=b"well"))
        node.ask("Leave", api[0].LeaveRequest(incarnation=incarnation))
    assert reporters() == ["goes", "stays"]
    operator.change("RemoveNode", api[0].RemoveNodeRequest(node="goes", only_if_empty=True))
    wait_for("one report to be left", reporters, holds=lambda names: names == ["stays"])


def test_new_certificates_are_taken_while_clients_commit(group, api):
    operator, count = Client(group, api, "operator", "o"), 0

    def ends():
        return {number: group.of(number)["certificate_ends_ns"] for number in group.masters}

    old = ends()
    for number in group.masters:
        group.authority.renew("master", number, days=2)
    deadline = time.monotonic() + 60
    while not count or not all(new > old[number] for number, new in ends().items()):
        assert time.monotonic() < deadline, "the new certificates are not used"
        operator.change("PutDataset", dataset(api, "set", generation=count))
        count += 1
    fresh = Client(group, api, "operator", "o")  # its connections get the new ones
    assert fresh.ask("Datasets", api[0].DatasetsRequest()).datasets[0].spec.generation == count - 1


def test_strangers_at_the_api_are_refused_and_logged(group, api, folder):
    """Of another authority, expired, without a name, of another role."""
    master, request = group.masters[1], api[0].TakeLeaseRequest(dataset="vision/set")
    own = group.authority.identity("client", "c")

    def is_logged(identity, code, words):
        before = master.log.read_text().count(words)
        credentials = grpc.ssl_channel_credentials(*(p.read_bytes() for p in (own / "ca.crt", identity / "tls.key", identity / "tls.crt")))
        with grpc.secure_channel(master.address, credentials, Client.OPTIONS) as channel, pytest.raises(grpc.RpcError) as refused:
            api[1].MasterStub(channel).TakeLease(request, timeout=60)
        assert refused.value.code() == code
        wait_for(words, lambda: master.log.read_text().count(words) > before, 90)

    is_logged(Authority(folder / "other").identity("node", "n"), grpc.StatusCode.UNAVAILABLE, "client TLS handshakes failed")
    expired = group.authority.identity("node", "expired")
    group.authority.renew("node", "expired", days=0)
    is_logged(expired, grpc.StatusCode.UNAVAILABLE, "client TLS handshakes failed")
    is_logged(group.authority.identity("nobody", "n"), grpc.StatusCode.PERMISSION_DENIED, "your certificate has no name of the form")
    is_logged(own, grpc.StatusCode.PERMISSION_DENIED, "TakeLease: permission denied for spiffe://larder.example/client/c: this call requires")


def test_a_master_whose_disk_fails_ends_and_says_so(group, api, folder):
    """What a failed sync leaves on a disk nobody knows, so the master must not go on; the others do."""
    operator, second = Client(group, api, "operator", "o"), group.masters[2]
    group.leader()
    second.end()
    with made_disk(folder / "disk.img", folder / "disk", 256 << 20) as disk:
        second.state = shutil.copytree(second.state, disk / "state")
        second.start()
        wait_for("it to follow", lambda: len([m for m in group.status()["masters"] if m["version"]]) == 3)
        shut_down(disk)
        for i in range(20):
            operator.change("PutDataset", dataset(api, f"set-{i}"))
        assert second.process.wait(30) == 1
        second.process = None
    assert "fatal error error=" in second.log.read_text()


def test_a_master_ends_cleanly_and_hands_over(group):
    leader = group.leader()
    assert group.masters[leader].end() == 0
    assert "ends leads-next=" in group.masters[leader].log.read_text()
    assert group.leader() not in (0, leader)
    group.masters[leader].start()
    wait_for("all three", lambda: len([m for m in group.status()["masters"] if m["version"]]) == 3)


def test_people_change_who_belongs_to_the_masters(group, folder):
    fourth = Master(group, 4)
    group.masters[4] = fourth.start("--join", group.masters[1].address)
    assert json.loads(group.run("add", "4", fourth.raft, "-o", "json")) == {"master": 4, "state": "votes"}
    assert group.run("transfer", "4") == "master 4 leads\n"
    assert group.run("remove", "1") == "master 1 is removed\n"
    assert [m["id"] for m in json.loads(group.run("members", "-o", "json", at=fourth))["members"]] == [2, 3, 4]
    assert "snapshot taken at entry" in group.run("snapshot")
    refused = group.run("remove", "2", check=False, role="client")
    assert refused.returncode == 1 and "requires a certificate for operator" in refused.stderr


def test_who_is_refused_at_the_port_of_raft_is_logged(group, folder):
    master = group.masters[1]
    expired = group.authority.identity("master", "8")
    group.authority.renew("master", "8", days=0)
    foreign = Authority(folder / "foreign").identity("master", "9")
    shutil.copy(expired / "ca.crt", foreign)

    def call(identity, frame):
        context = ssl.create_default_context(cafile=identity / "ca.crt")
        context.check_hostname = False
        context.verify_flags &= ~ssl.VERIFY_X509_STRICT
        context.load_cert_chain(identity / "tls.crt", identity / "tls.key")
        host, port = master.raft.rsplit(":", 1)
        with contextlib.suppress(ssl.SSLError, ConnectionError), \
                context.wrap_socket(socket.create_connection((host, int(port)), timeout=60)) as link:
            link.sendall(frame)
            while link.recv(4096):
                pass

    def reasons():
        return re.findall(r'rejected a connection to the Raft port .*? why="(.*)"', master.log.read_text())

    own = group.authority.identity("master", "2")
    oversize = b"LFRM" + struct.pack("<BBHII", 1, 1, 0, 1 << 30, 0)
    for identity, frame, words in ((expired, b"", "expired"), (foreign, b"", "not in ca.crt"), (own, bytes(64), "invalid or corrupt frame"),
                                   (own, oversize, "longer than"), (own, b"L", "within")):
        wait_for(f"a line with {words!r}",  # one a second is written
                 lambda: call(identity, frame) or any(words in why for why in reasons()))  # noqa: B023


def test_the_leader_of_two_lets_the_other_remove_it(group):
    leader = group.leader()
    first, last = (number for number in group.masters if number != leader)
    group.run("remove", str(first), at=group.masters[leader])
    group.run("transfer", str(leader), at=group.masters[leader])
    assert group.run("remove", str(leader), at=group.masters[leader]) == f"master {leader} is removed\n"
    gone = f'member={leader} address="" why="the peer is no longer a member"'
    log = wait_for("it to be forgotten", lambda: gone in (said := group.masters[last].log.read_text()) and said)
    assert re.findall(r"leader elected master=(\d+)", log[:log.index(gone)])[-1] == str(last)


def test_a_master_that_comes_before_the_others_finds_them(group):
    first = group.masters[1]
    first.end(signal.SIGKILL)
    fourth = Master(group, 4)
    group.masters[4] = fourth.start("--join", first.address)
    wait_for("it to be refused", lambda: "no master of the group responds yet" in fourth.log.read_text())
    first.start()
    wait_for("it to find the group", lambda: "waits to be added to the group" in fourth.log.read_text(), timeout=15)


def test_a_master_that_knows_no_members_does_not_say_that_one_is_removed(group, api):
    operator, change = Client(group, api, "operator", "o"), api[0].ChangeMemberRequest
    fourth = group.masters[4] = Master(group, 4).start("--join", group.masters[1].address)
    wait_for("it to wait", lambda: fourth.said("waits to be added"), 90)
    operator.at = 3
    operator.ask("ChangeMember", change(kind=change.REMOVE, member=3))
    wait_for("two members", lambda: json.loads(group.run("members", "-o", "json"))["members"],
             holds=lambda members: [m["id"] for m in members] == [1, 2])


def lose_disk(master):
    """Where it is now."""
    master.end(signal.SIGKILL)
    return master.state.rename(master.state.with_suffix(".lost"))


def test_a_disk_that_was_replaced_and_turns_up_again_takes_no_part(group):
    second, old = group.masters[2], group.voters()[2]
    lost = lose_disk(second)
    second.start_as_pod()
    new = wait_for("its vote", lambda: group.voters().get(2, old), 90, holds=lambda disk: disk != old)
    second.end(signal.SIGKILL)
    second.state = lost
    second.start_as_pod()
    wait_for("it to be told from the other", lambda: any(m.said("with an unexpected disk") for m in group.masters.values()), 90)
    assert group.voters()[2] == new and not group.of(2)["leader"]


def test_an_empty_disk_does_not_put_out_a_master_that_works(group):
    before, twin = group.voters(), Master(group, 2, "127.0.0.4")
    twin.state, twin.log = group.folder / "twin", group.folder / "twin.log"
    group.masters[4] = twin.start("--join", group.masters[1].address)
    wait_for("its patience", lambda: twin.said("master 2 is still running with another disk"), 90)
    assert group.voters() == before


def test_a_master_that_lost_only_its_file_member_gives_its_vote_away(group):
    second, before = group.masters[2], group.voters()
    second.end(signal.SIGKILL)
    kept = (second.state / "member").rename(group.folder / "member")
    second.start_as_pod()
    assert second.process.wait(90) == 1 and second.said("has a log but no file")
    kept.rename(second.state / "member")
    second.start_as_pod()
    group.settle()
    assert group.voters() == before


def test_a_number_that_was_removed_comes_back_only_when_added_and_as_another(group):
    """A member that has not heard of the removal would count its vote."""
    first = group.masters[1]
    group.run("transfer", "2")
    group.run("remove", "1")
    lose_disk(first)
    first.start_as_pod()
    wait_for("its patience", lambda: first.said(f"larder master add 1 {first.raft}"), 90)
    assert not (first.state / "member").exists()
    group.run("add", "1", first.raft)
    assert group.voters()[1]


def test_a_learner_that_comes_back_with_an_empty_disk_learns_again_and_gets_no_vote(group, api):
    """It may be added before it starts. It asks a follower."""
    def fourth_is():
        return next(m for m in json.loads(group.run("members", "-o", "json"))["members"] if m["id"] == 4)

    operator, change, fourth = Client(group, api, "operator", "o"), api[0].ChangeMemberRequest, Master(group, 4)
    follower = group.masters[group.leader() % 3 + 1]
    operator.ask("ChangeMember", change(kind=change.ADD, member=4, raft_address=fourth.raft))
    group.masters[4] = fourth.start("--join", follower.address)
    old = wait_for("it to learn", fourth_is, 90, holds=lambda m: m["acknowledged"])["disk"]
    lose_disk(fourth)
    fourth.start("--join", follower.address)
    wait_for("it to learn again", fourth_is, 90, holds=lambda m: m["acknowledged"] and m["disk"] != old)
    group.settle()
    assert fourth_is()["learner"] and not any(m.said("replaced a lost one") for m in group.masters.values())


def test_a_founder_with_an_empty_disk_founds_no_second_group(group):
    """Not while the others are silent, not when one of them is empty too, and not when the last one has no majority."""
    first, second, third = group.masters.values()
    cluster = group.of(1)["cluster"]
    lose_disk(first)
    lost = lose_disk(second)
    third.end(signal.SIGKILL)
    first.start_as_pod()
    wait_for("its patience", lambda: first.said("no master of the group responds yet"), 90)
    second.start_as_pod()
    wait_for("the second", lambda: second.said("waiting to join with an empty disk"), 90)
    third.start_as_pod()
    wait_for("its advice", lambda: first.said("2 of 3 masters are missing"), 90)
    assert not (first.state / "member").exists() and second.end() == 0
    second.state = lost  # it was only away
    second.start_as_pod()
    wait_for("its vote", lambda: group.voters().get(1), 90)
    assert group.of(1)["cluster"] == cluster


def test_masters_with_the_same_words_and_empty_disks_found_one_group(folder):
    masters = Group(folder, count=0)
    masters.masters = {n: Master(masters, n) for n in (3, 2, 1)}
    try:
        for master in masters.masters.values():
            master.start_as_pod()
        for number in (2, 3):
            masters.run("add", str(number), masters.masters[number].raft)
        masters.settle()
        assert [m.said("bootstrapped a new group") for m in masters.masters.values()] == [False, False, True]
    finally:
        masters.end()


def test_a_master_that_waits_to_join_can_be_ended(folder):
    identity = Authority(folder / "authority").identity("master", "7")
    with (folder / "log").open("w") as log:
        process = subprocess.Popen([build_dir() / "libexec/larder/larder-master", "--state", folder / "s", "--identity", identity,
                                    "--address", "127.0.0.1:1", "--join", f"127.0.0.1:{free_port()}"], stderr=log)
    wait_for("its complaint", lambda: "no master of the group responds yet" in (folder / "log").read_text())
    process.terminate()
    assert process.wait(20) == 0


def test_words_that_are_wrong_are_refused(folder):
    program = build_dir() / "libexec/larder/larder-master"
    for words, right in (([], "usage:"), (["--api", "7070"], "must be of the form HOST:PORT")):
        done = subprocess.run([program, *words], capture_output=True, text=True)
        assert done.returncode == 2 and right in done.stderr
    done = subprocess.run([program, "--state", folder / "s", "--identity", folder, "--address", "a:1"],
                          capture_output=True, text=True)
    assert done.returncode == 1 and "tls.crt: No such file" in done.stderr
