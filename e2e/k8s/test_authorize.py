"""Who may read a dataset, and where credentials come from: a real API server, three masters, the operator, and a node that mounts."""

import concurrent.futures
import contextlib
import hashlib
import itertools
import os
import pathlib
import signal
import ssl
import struct
import subprocess
import time

import pytest

from harness import NODE_UID, Origin, build_dir, file_dataset, own_folder, s3_dataset, wait_for, worker_of
from kubernetes import Kubernetes
from masters import Group, Master
from test_certificates import OwnAuthority
from test_cluster import files_with, write
from test_masters import Client, api, grpc  # noqa: F401

pytestmark = pytest.mark.cluster
CODE = grpc.StatusCode
PATIENCE_S = 120
LABEL = {"larder.dev/credentials": "true"}
SECRETS = "/api/v1/namespaces/vision/secrets"
NUMBERS = itertools.count()


class Reviewing(OwnAuthority):
    """Its masters know an API server."""

    def __init__(self, folder, url, account, *more):
        super().__init__(folder)
        self.more = ["--kubernetes", url, "--account", account, *more]

    def words(self, number):
        return [*super().words(number), *self.more, "--log-level", "debug"]


class Patient(Client):
    ASK_S, TRY_S = PATIENCE_S, 30


def document(text, namespace="vision"):
    return "---\n" + text.replace("metadata: {", f"metadata: {{namespace: {namespace}, ")


def refusal(call, *arguments, **more):
    """(code, words); None where the call goes well."""
    try:
        call(*arguments, **more)
    except grpc.RpcError as e:
        return e.code(), e.details()
    return None


def is_refused(said, code, words):
    return said is not None and said[0] == code and words in said[1]


class ByHand:
    """An API server, and programs beside it that are no pods, until @stack ends."""

    def __init__(self, folder, api, stack, kube):  # noqa: F811
        self.folder, self.api, self.stack = folder, api, stack
        self.secrets = ["canary"]
        self.kube = kube
        stack.callback(self.kube.script, "down")
        self.kube.script("up")

    def account(self, name):
        path = self.kube.account_folder(self.folder / f"account-{name}", "larder", name)
        self.secrets.append((path / "token").read_text().rsplit(".", 1)[1])
        return path

    def start(self, name, *words):
        with (self.folder / f"{name}.log").open("a") as log:
            process = subprocess.Popen([build_dir() / f"libexec/larder/larder-{name}", *words], stderr=log)
        self.stack.callback(process.wait)
        self.stack.callback(process.kill)
        return process

    def log(self, name):
        return (self.folder / f"{name}.log").read_text()

    def start_masters(self, count, account, *more):
        self.group = Group(self.folder, count, Reviewing(self.folder / "authority", self.kube.url, account, *more))
        self.stack.callback(self.group.end)
        self.masters = ",".join(m.address for m in self.group.masters.values())
        self.operator = Patient(self.group, self.api, "operator", "o")
        self.n1 = Patient(self.group, self.api, "node", "n1")

    def held(self, number, dataset, secret):
        """The credential that a master gives a node, as bytes; empty: it has none."""
        self.n1.stub(self.group.masters[number])
        vault = self.api[1].VaultStub(self.n1.channels[self.group.masters[number].address])
        request = self.api[0].VaultPullRequest(wants=[self.api[0].Want(dataset=dataset, secret=secret)])
        pulled = next(vault.Pull(request, timeout=PATIENCE_S, wait_for_ready=True)).credentials
        return pulled[0].SerializeToString() if pulled else b""

    def start_node(self, *more):
        from api.larder.v1 import node_pb2, node_pb2_grpc
        run, identity = self.folder / "node", self.group.authority.identity("node", "n1")
        for path in run, run / "state", self.folder / "mnt", self.folder / "tier":
            path.mkdir()
        for path in run, run / "state", identity, *identity.iterdir():
            os.chown(path, NODE_UID, NODE_UID)
        socket = self.folder / "mounter.sock"
        self.start("mounter", f"--client={socket}:{NODE_UID}:{NODE_UID}", f"--mount-root={self.folder}/mnt",
                   f"--tier={self.folder}/tier", "--file-root=/")
        wait_for("the mounter", socket.exists, PATIENCE_S)
        self.supervisor = self.start("node", "--mounter", socket, "--state", run / "state", "--listen", f"unix:{run}/node.sock",
                                     "--masters", self.masters, "--identity", identity, "--disk", f"{self.folder}/tier:64Mi",
                                     "--capabilities", "--log-level", "debug", *more)
        self.asks = node_pb2
        self.node = node_pb2_grpc.NodeStub(self.stack.enter_context(grpc.insecure_channel(f"unix:{run}/node.sock")))

    def at_node(self, method, request):
        return getattr(self.node, method)(request, timeout=PATIENCE_S, wait_for_ready=True)


class World(ByHand):
    """All programs, until @stack ends. What stands in the namespace vision is there from the start."""

    def __init__(self, folder, api, stack):  # noqa: F811
        super().__init__(folder, api, stack, Kubernetes(folder))
        for namespace, accounts in ("larder", ["master", "operator"]), ("vision", ["reader"]), ("other", ["one", "two"]):
            self.kube.make("/api/v1/namespaces", namespace)
            for account in accounts:
                self.kube.account(namespace, account)
        self.kube.allow(("larder", "master"), "create", "authentication.k8s.io", "tokenreviews")
        self.kube.allow(("larder", "operator"), "get", "", "secrets", "vision")
        self.start_masters(3, self.account("master"))
        self.start_operator()
        self.start_node()
        wait_for("its datasets", lambda: [d.version for d in self.at_node("Status", self.asks.StatusRequest()).datasets] == [1, 1],
                 PATIENCE_S)

    def tell(self, name, text):
        write(self.folder / "files/.new", text.encode())
        (self.folder / "files/.new").rename(self.folder / f"files/{name}.yaml")

    def start_operator(self):
        write(self.folder / "src/a", b"bytes")
        self.tell("sets", "".join(document(file_dataset(self.folder / "src", name)) for name in ("set", "second")))
        self.operator_process = self.start(
            "operator", "--files", self.folder / "files", "--masters", self.masters, "--log-level", "debug", "--identity",
            self.group.authority.identity("operator", "o"), "--kubernetes", self.kube.url, "--account", self.account("operator"))

    def token(self, namespace="vision", account="reader", pod=None, **more):
        """Of a new pod."""
        token = self.kube.pod_token(namespace, account, pod or f"pod-{next(NUMBERS)}", **more)
        self.secrets.append(token.rsplit(".", 1)[1])
        return token

    def authorize(self, token, dataset="vision/set", client=None):
        return (client or self.n1).ask("Authorize", self.api[0].AuthorizeRequest(dataset=dataset, token=token))

    def authorize_at(self, number, token):
        """At that master, once."""
        request = self.api[0].AuthorizeRequest(dataset="vision/set", token=token)
        return self.n1.stub(self.group.masters[number]).Authorize(request, timeout=PATIENCE_S, wait_for_ready=True)

    def capability_of(self, number, token):
        """From that master, as soon as it gives one."""
        def once():
            with contextlib.suppress(grpc.RpcError):
                return self.authorize_at(number, token).capability
            return None
        return wait_for(f"a capability of master {number}", once, PATIENCE_S)

    def publish(self, capability, name="set", target=None):
        target = target or self.folder / f"mnt/{next(NUMBERS)}"
        target.mkdir(exist_ok=True)
        try:
            self.at_node("Publish", self.asks.PublishRequest(dataset=self.asks.DatasetName(namespace="vision", name=name),
                                                             target=str(target), capability=capability))
        except grpc.RpcError:
            self.refused = target
            raise
        assert (target / "a").read_bytes() == b"bytes"
        return target

    def is_not_published(self, code, words, *arguments):
        said = refusal(self.publish, *arguments)
        assert is_refused(said, code, words), said
        assert not os.path.ismount(self.refused)

    def grant(self, generation, *to):
        grant = self.api[0].Grant(namespace="vision", name="share", generation=generation, dataset="set", to=to)
        self.operator.change("PutGrant", self.api[0].PutGrantRequest(grant=grant))

    def restart(self, *numbers):
        for number in numbers:
            self.group.masters[number].end(signal.SIGKILL)
        for number in numbers:
            self.n1.channels.pop(self.group.masters[number].start().address, None)
        for number in numbers:
            self.group.of(number)


@pytest.fixture(scope="module")
def world(api):  # noqa: F811
    with own_folder() as folder:
        with contextlib.ExitStack() as stack:
            made = World(folder, api, stack)
            yield made
            ends = [master.end() for master in made.group.masters.values()]
        assert ends == [0, 0, 0], made.group.logs()
        # Of all tests: no token and no credential is in any log, or on any disk of ours.
        places = [folder / "node", *(master.state for master in made.group.masters.values())]
        logs = "".join(path.read_text() for path in folder.glob("*.log"))
        assert "serves" in logs and files_with("vision/set", *places)  # the search can find
        assert [word for word in made.secrets if word in logs or files_with(word, *places)] == []


def test_a_pod_reads_the_datasets_of_its_namespace_and_every_master_says_so(world):
    token = world.token(pod="trainer")
    before = time.time()
    reply = world.authorize(token)
    assert before + 599 <= reply.expires_ns / 1e9 <= time.time() + 600
    world.publish(reply.capability)
    for number in world.group.masters:
        world.publish(world.capability_of(number, token))
        assert "pod access granted dataset=vision/set node=n1 namespace=vision account=reader pod=trainer\n" in \
            world.log(f"master-{number}")
    assert refusal(world.authorize, token, "vision/none") == (CODE.NOT_FOUND, "there is no dataset vision/none")
    assert is_refused(refusal(world.authorize, token, "set"), CODE.INVALID_ARGUMENT, "is not a valid dataset name")
    assert refusal(world.authorize, token, client=world.operator)[0] == CODE.PERMISSION_DENIED
    with concurrent.futures.ThreadPoolExecutor(40) as pool:  # more than a master has connections
        assert all(reply.capability for reply in pool.map(world.authorize, [token] * 200))


def test_tokens_that_prove_nothing_are_refused(world):
    kube, token, now = world.kube, world.token(), int(time.time())
    assert world.authorize(kube.signed_anew(token, iat=now - 900, nbf=now - 900)).capability  # the others differ in one thing
    subprocess.run(["openssl", "genrsa", "-out", world.folder / "stranger.key", "2048"], check=True, capture_output=True)
    for wrong, words in [
            (kube.signed_anew(token, iat=now - 900, nbf=now - 900, exp=now - 300), "token has expired"),
            (kube.signed_anew(token, key=world.folder / "stranger.key"), "does not accept the token"),
            (world.token(audience="sts.example"), "is invalid for the target audiences"),
            (kube.token("vision", "reader"), "is invalid for the target audiences"),
            (kube.token("vision", "reader", audiences=["larder"]), "vision/reader is not bound to a pod"),
            (token[:-10], "does not accept the token"),
            ("canary", "does not accept the token"),
            ('canary"}', "has no valid service account token"), ("", "has no valid service account token"), ("a" * 16385, "has no valid service account token")]:
        said = refusal(world.authorize, wrong)
        assert is_refused(said, CODE.UNAUTHENTICATED, words) and "canary" not in said[1], said
        world.secrets += wrong.split(".")[2:]
    assert "pod access denied dataset=vision/set node=n1" in "".join(world.log(f"master-{n}") for n in world.group.masters)


def test_a_token_ends_with_its_pod_and_with_its_service_account(world):
    world.kube.account("vision", "brief")
    tokens = {"pods/brief": world.token(pod="brief"), "serviceaccounts/brief": world.token(account="brief")}
    for path, token in tokens.items():
        assert world.authorize(token).capability
        world.kube.ask("DELETE", f"/api/v1/namespaces/vision/{path}")
    for token in tokens.values():  # the API server remembers a review for ten seconds
        said = wait_for("its refusal", lambda: refusal(world.authorize, token) or time.sleep(0.2), PATIENCE_S)
        assert is_refused(said, CODE.UNAUTHENTICATED, "does not accept the token"), said


def test_another_namespace_reads_what_it_is_granted_and_as_long(world):
    one, two = world.token("other", "one"), world.token("other", "two")

    def may(token, dataset="vision/set"):
        said = refusal(world.authorize, token, dataset)
        assert said is None or is_refused(said, CODE.PERMISSION_DENIED, f"may not read {dataset}; create a DatasetGrant"), said
        return said is None
    assert not may(one) and not may(one, "vision/none")
    world.grant(1, "other/one", "another")
    assert may(one) and not may(two) and not may(one, "vision/second")
    target = world.publish(world.authorize(one).capability)
    world.grant(2, "other")
    assert may(one) and may(two)
    world.operator.change("DeleteGrant", world.api[0].DeleteGrantRequest(namespace="vision", name="share"))
    for world.n1.at in range(3):  # each master is asked first, and none has to be waited for
        assert not may(one)
    assert (target / "a").read_bytes() == b"bytes"


def mint(world, signer, expires):
    """A capability as docs/formats/capability.md tells it, by who has the identity @signer."""
    def openssl(*words, data=None):
        return subprocess.run(["openssl", *words], input=data, capture_output=True, check=True).stdout
    key, text, identity = world.folder / "minting.key", world.folder / "minting", world.group.authority.identity(*signer)
    openssl("genpkey", "-algorithm", "ed25519", "-out", key)
    public = openssl("pkey", "-in", key, "-pubout", "-outform", "DER")[-32:]
    name = hashlib.sha256(b"".join(struct.pack("<Q", len(part)) + part for part in (b"capability key", public))).digest()
    signature = openssl("dgst", "-sha256", "-sign", identity / "tls.key", data=b"larder voucher 1\0" + name)
    chain = (identity / "tls.crt").read_text().split(ssl.PEM_FOOTER)[:-1]
    voucher = struct.pack("<H", len(signature)) + signature + b"".join(ssl.PEM_cert_to_DER_cert(c.lstrip() + ssl.PEM_FOOTER) for c in chain)
    text.write_bytes(b"LDRCAPA\1" + struct.pack("<QQQI", int(expires), 1, 1, 1) + b"\x0avision/set\x02n1" + public +
                     struct.pack("<H", len(voucher)) + voucher)
    return text.read_bytes() + openssl("pkeyutl", "-sign", "-rawin", "-inkey", key, "-in", text)


def test_a_node_publishes_nothing_without_the_right_capability(world):
    token = world.token()
    good = world.authorize(token).capability
    world.is_not_published(CODE.UNAUTHENTICATED, "requires a capability to mount", b"")
    world.is_not_published(CODE.UNAUTHENTICATED, "requires a capability to mount", b"", "none")
    world.is_not_published(CODE.UNAUTHENTICATED, "not a capability", token.encode())
    world.is_not_published(CODE.PERMISSION_DENIED, "is for dataset vision/set, not for vision/second", good, "second")
    world.is_not_published(CODE.UNAUTHENTICATED, "invalid signature", good.replace(b"\x0avision/set", b"\x0dvision/second"), "second")
    world.is_not_published(CODE.UNAUTHENTICATED, "was issued to node n2, but this is n1",
                           world.authorize(token, client=Patient(world.group, world.api, "node", "n2")).capability)
    world.is_not_published(CODE.UNAUTHENTICATED, "node/n1, not by a master", mint(world, ("node", "n1"), time.time() + 600))
    world.is_not_published(CODE.UNAUTHENTICATED, "capability expired", mint(world, ("master", 1), time.time()))
    world.is_not_published(CODE.UNAUTHENTICATED, "the maximum is 600", mint(world, ("master", 1), time.time() + 86400))
    target = world.publish(mint(world, ("master", 1), time.time() + 600))
    assert refusal(world.publish, b"", target=target)[0] == CODE.UNAUTHENTICATED  # also where the session is open already


def test_a_capability_for_one_version_is_for_no_other(world):
    def tell(extra):
        world.tell("pinned", document(file_dataset(world.folder / "src", "pinned", extra)))

    def shown():
        return [d.version for d in world.at_node("Status", world.asks.StatusRequest()).datasets if d.name == "pinned"]
    token = world.token()
    tell('  version: "1"\n')
    wait_for("version 1", lambda: shown() == [1], PATIENCE_S)
    first = world.authorize(token, "vision/pinned").capability
    world.publish(first, "pinned")
    write(world.folder / "src/b", b"more")
    tell("  sync: {interval: 1s}\n")
    wait_for("version 2", lambda: shown() == [2], PATIENCE_S)
    world.is_not_published(CODE.PERMISSION_DENIED, "is not for version 2 of vision/pinned", first, "pinned")
    world.publish(world.authorize(token, "vision/pinned").capability, "pinned")


def test_expiry_stops_new_publishes_and_no_mount(world):
    for life in 2, 10, 60:  # as short as this machine allows
        brief, target = mint(world, ("master", 1), time.time() + life), world.folder / "mnt/brief"
        if not refusal(world.publish, brief, target=target):
            break
    said = wait_for("its end", lambda: refusal(world.publish, brief, target=target), PATIENCE_S)
    assert is_refused(said, CODE.UNAUTHENTICATED, "capability expired"), said
    pid = world.supervisor.pid
    os.kill(wait_for("a worker", lambda: worker_of(pid)), signal.SIGKILL)
    wait_for("the next worker", lambda: "mounts taken over" in world.log("node"), PATIENCE_S)
    assert (target / "a").read_bytes() == b"bytes"
    good = world.authorize(world.token()).capability
    wait_for("it to publish", lambda: not refusal(world.publish, good, target=world.folder / "mnt/after"), PATIENCE_S)
    world.is_not_published(CODE.UNAUTHENTICATED, "requires a capability", b"")


def test_capabilities_outlive_leaders_keys_and_all_masters(world):
    token, leader = world.token(), world.group.leader()
    before = world.capability_of(leader, token)
    world.group.masters[leader].end(signal.SIGKILL)
    meanwhile = world.authorize(token).capability
    world.group.authority.run("rotate")  # the node has never heard of the authority that signs from now on
    world.group.authority.renew("master", leader)
    world.restart(leader)
    after = world.capability_of(leader, token)
    assert len({capability[50:82] for capability in (before, meanwhile, after)}) == 3  # their keys
    for master in world.group.masters.values():
        master.end(signal.SIGKILL)
    try:
        for capability in before, meanwhile, after:
            world.publish(capability)
    finally:
        world.restart(1, 2, 3)


def test_a_master_that_was_removed_signs_no_capability(world):
    token, fourth = world.token(), Master(world.group, 4)
    request = world.api[0].AuthorizeRequest(dataset="vision/set", token=token)

    def refused():
        return refusal(world.n1.stub(fourth).Authorize, request, timeout=PATIENCE_S, wait_for_ready=True)
    fourth.start("--join", world.group.masters[1].address)
    try:
        world.group.run("add", "4", fourth.raft)
        wait_for("a capability of it", lambda: not refused(), PATIENCE_S)
        world.group.run("remove", "4")
        assert refused()[0] == CODE.UNAVAILABLE  # it cannot get a state that is as new as the question
    finally:
        fourth.end(signal.SIGKILL)
    world.publish(world.authorize(token).capability)


def test_secrets_come_from_the_api_server_where_they_are_meant_for_larder(world):
    kube, origin = world.kube, Origin(world.folder / "src", "--require-auth", "key:canary-one")
    world.stack.callback(origin.stop)
    write(world.folder / "src/bucket/guarded", b"guarded")

    def keys(secret):
        return {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": secret}

    def spec(name, namespace="vision"):
        return document(s3_dataset(origin.endpoint, name).replace("anonymous: true", f"secretRef: {{name: {name}}}"), namespace)

    def all_hold(name, secret):
        held = [world.held(number, f"vision/{name}", name) for number in world.group.masters]
        return all(secret in one for one in held) if secret else not any(held)

    def reads():
        with contextlib.suppress(grpc.RpcError):
            request = world.asks.CatRequest(dataset=world.asks.DatasetName(namespace="vision", name="rotated"), path=b"guarded")
            return b"".join(chunk.data for chunk in world.at_node("Cat", request)) == b"guarded"
        return False
    for name in "rotated", "deleted", "unlabelled", "filed":
        kube.make(SECRETS, name, labels=LABEL, stringData=keys("canary-one"))
    kube.make(SECRETS, "private", stringData=keys("canary-one"))
    kube.make("/api/v1/namespaces/other/secrets", "unbound", labels=LABEL, stringData=keys("canary-one"))
    world.tell("guarded", "".join(map(spec, ["rotated", "deleted", "unlabelled", "private", "late", "filed"])) + spec("unbound", "other") +
               document(f"apiVersion: v1\nkind: Secret\nmetadata: {{name: filed}}\nstringData: {keys('canary-file')}\n"))
    wait_for("a read with the key", reads, PATIENCE_S)
    for name, secret in ("deleted", b"canary-one"), ("unlabelled", b"canary-one"), ("filed", b"canary-file"):
        wait_for(f"all masters to hold {name}", lambda: all_hold(name, secret), PATIENCE_S)
    for words in ['name=private error="it lacks the label larder.dev/credentials', 'name=unbound error="the API server answers 403',
                  'name=late error="the API server answers 404']:
        wait_for(words, lambda: words in world.log("operator"), PATIENCE_S)
    assert all_hold("private", None) and not world.held(1, "other/unbound", "unbound")
    kube.ask("PATCH", f"{SECRETS}/rotated", {"stringData": keys("canary-two")})
    kube.ask("PATCH", f"{SECRETS}/unlabelled", {"metadata": {"labels": None}})
    kube.ask("DELETE", f"{SECRETS}/deleted")
    kube.make(SECRETS, "late", labels=LABEL, stringData=keys("canary-late"))
    for name, secret in ("late", b"canary-late"), ("rotated", b"canary-two"), ("unlabelled", None), ("deleted", None):
        wait_for(f"the change of {name}", lambda: all_hold(name, secret) or time.sleep(0.2), PATIENCE_S)
    with kube.frozen():
        wait_for("the operator to miss it", lambda: "gave no answer" in world.log("operator"), PATIENCE_S)
        world.restart(1, 2, 3)
        wait_for("new masters to be fed", lambda: all_hold("rotated", b"canary-two"), PATIENCE_S)
    wait_for("all of them", lambda: all_hold("late", b"canary-late"), PATIENCE_S)
    world.operator_process.kill()
    world.operator_process.wait()
    kube.ask("DELETE", f"{SECRETS}/late")
    world.start_operator()
    wait_for("what went while no operator ran to be forgotten", lambda: all_hold("late", None), PATIENCE_S)
    assert all_hold("rotated", b"canary-two") and all_hold("filed", b"canary-file")


def test_nobody_gets_a_capability_while_the_api_server_is_silent_or_gone(world):
    token = world.token()
    before = world.capability_of(1, token)
    with world.kube.frozen(), concurrent.futures.ThreadPoolExecutor() as pool:
        waiting = pool.submit(refusal, world.authorize_at, 1, token)
        world.grant(3, "nobody")  # the masters go on
        assert is_refused(waiting.result(), CODE.UNAVAILABLE, "gave no answer in 5000 ms"), waiting.result()
    world.kube.script("apiserver", "stop")
    try:
        said = refusal(world.authorize_at, 1, token)
        assert is_refused(said, CODE.UNAVAILABLE, f"the token cannot be reviewed: the API server at {world.kube.url}"), said
        world.publish(before)
    finally:
        world.kube.script("apiserver", "start")
    world.publish(world.capability_of(1, token))


def test_a_master_says_what_is_wrong_with_its_own_account_and_takes_the_next_one(world):
    token, account = world.token(), world.folder / "account-master"

    def comes(words):
        wait_for(words, lambda: is_refused(refusal(world.authorize_at, 1, token), CODE.UNAVAILABLE, words), PATIENCE_S)
    try:
        (account / "token").write_text(world.kube.token("vision", "reader"))
        comes("needs permission to create tokenreviews")
        (account / "token").write_text("canary")
        comes("does not accept the token of this program's own service account")
        (account / "ca.crt").write_bytes((world.group.authority.ca / "ca.crt").read_bytes())
        comes("certificate")
    finally:
        world.account("master")
    world.publish(world.capability_of(1, token))


def test_a_master_without_an_api_server_says_so(folder, api):  # noqa: F811
    with contextlib.ExitStack() as stack:
        group = Group(folder, count=1)
        stack.callback(group.end)
        said = refusal(Patient(group, api, "node", "n1").ask, "Authorize", api[0].AuthorizeRequest(dataset="vision/set", token="a.b.c"))
    assert is_refused(said, CODE.UNIMPLEMENTED, "start it with --kubernetes"), said
