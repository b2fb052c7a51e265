"""The masters' own authority: nodes get certificates by tokens and renew them, and the authority is replaced, while clients work."""

import os
import pathlib
import subprocess
import threading
import time

import pytest

from harness import build_dir, free_port, wait_for
from masters import DOMAIN, Group
from test_masters import Client, api, dataset  # noqa: F401

grpc = pytest.importorskip("grpc")


class OwnAuthority:
    """What larder-master ca does, as masters.Authority."""

    def __init__(self, folder):
        self.folder = folder
        self.port = free_port()
        self.ca = folder / "ca"
        folder.mkdir()
        assert "next" in self.run("init", "--domain", DOMAIN)

    def run(self, *words):
        done = subprocess.run([build_dir() / "libexec/larder/larder-master", "ca", *words, "--ca", self.ca],
                              capture_output=True, text=True, timeout=60)
        assert done.returncode == 0, done.stderr
        return done.stdout

    def words(self, number):
        return ["--ca", self.ca, "--certify", f"127.0.0.{number}:{self.port}"]

    def identity(self, role, name):
        path = self.folder / f"{role}-{name}"
        if not path.exists():
            self.renew(role, name)
        return path

    def renew(self, role, name, days=1):
        path = self.folder / f"{role}-{name}"
        self.run("issue", role, str(name), path, "--host", "localhost", "--host", "127.0.0.1", "--days", str(days))


@pytest.fixture
def group(folder):
    masters = Group(folder, authority=OwnAuthority(folder / "authority"))
    yield masters
    masters.end()


def request(path):
    """A key in @path, and what proves it."""
    done = subprocess.run(["openssl", "req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                           "-subj", "/CN=x", "-keyout", path / "tls.key", "-outform", "DER"], check=True, capture_output=True)
    return done.stdout


def take(path, answer):
    (path / "ca.crt").write_text(answer.authorities)
    (path / "tls.crt").write_text(answer.certificates)


class Node:
    """A node without a certificate, which asks from Python."""

    def __init__(self, group, api, name):  # noqa: F811
        self.group, self.api, self.name = group, api, name
        self.path = group.authority.folder / f"node-{name}"
        self.path.mkdir()
        self.token = group.authority.run("token", name).strip()
        authorities = (group.authority.ca / "ca.crt").read_bytes()
        channel = grpc.secure_channel(f"127.0.0.1:{group.authority.port}", grpc.ssl_channel_credentials(authorities))
        self.door = api[1].AuthorityStub(channel)

    def join(self, token=None):
        asked = self.api[0].CertificateRequest(request=request(self.path), token=token or self.token)
        take(self.path, self.door.Certify(asked, timeout=20))

    def client(self):
        return Client(self.group, self.api, "node", self.name)

    def renew(self):
        client = self.client()
        new = self.path.with_suffix(".new")
        new.mkdir(exist_ok=True)
        take(new, client.ask("RenewCertificate", self.api[0].CertificateRequest(request=request(new))))
        for name in ("ca.crt", "tls.key", "tls.crt"):
            os.replace(new / name, self.path / name)


def test_requests_that_are_too_large_leave_no_trace_in_the_log(group, api):  # noqa: F811
    master, node = group.masters[1], Node(group, api, "n1")

    def is_logged(call, size, words):
        with pytest.raises(grpc.RpcError) as refused:
            call(api[0].CertificateRequest(request=bytes(size)), timeout=60)
        assert refused.value.code() == grpc.StatusCode.INVALID_ARGUMENT and words in refused.value.details()
        wait_for(words, lambda: words in master.log.read_text(), 90)

    is_logged(node.door.Certify, 32 << 10, "has 32772 bytes; the limit is 32768")
    node.join()
    is_logged(node.client().stub(master).RenewCertificate, 4 << 20, "a request from node/n1 has 4194309 bytes; the limit is 4194304")


def test_a_stranger_fills_the_memory_of_a_master_with_one_request(group, api):  # noqa: F811
    node, size = Node(group, api, "n1"), 256 << 20
    status = pathlib.Path(f"/proc/{group.masters[1].process.pid}/status")

    def most():
        return int(status.read_text().split("VmHWM:")[1].split()[0]) << 10

    before = most()
    with pytest.raises(grpc.RpcError):
        node.door.Certify(api[0].CertificateRequest(request=bytes(size)), timeout=60)
    print(f"masters: a stranger's request of {size >> 20} MiB took {(most() - before) >> 20}")
    assert most() - before < size // 2
    with pytest.raises(grpc.RpcError) as refused:  # it would be a thousand times as large in memory
        node.door.Certify(api[0].CertificateRequest(request=bytes(1 << 20)), timeout=60, compression=grpc.Compression.Gzip)
    assert refused.value.code() == grpc.StatusCode.UNIMPLEMENTED
    Node(group, api, "n2").join()


def test_nodes_join_by_tokens_that_are_good_once(group, api):  # noqa: F811
    node = Node(group, api, "n1")
    for token in ("", "wrong"):
        with pytest.raises(grpc.RpcError) as refused:
            node.join(token or " ")
        assert refused.value.code() == grpc.StatusCode.PERMISSION_DENIED
    node.join()
    registered = node.client().ask("RegisterNode", api[0].RegisterRequest(instance=1, info={"protocol": 7}, clock_ns=time.time_ns()))
    assert registered.incarnation
    with pytest.raises(grpc.RpcError) as refused:
        node.join()  # with another key
    assert "used already" in refused.value.details()
    with pytest.raises(grpc.RpcError) as refused:
        Client(group, api, "client", "c").ask("RenewCertificate", api[0].CertificateRequest())
    assert "requires a certificate for node" in refused.value.details()
    counts = [(m["certificates"], m["certificates_refused"]) for m in group.status()["masters"]]
    assert counts[0] == (1, 3)
    assert "certificate request denied" in group.masters[1].log.read_text()
    assert node.token not in "".join(m.log.read_text() for m in group.masters.values())


def test_no_request_fails_while_certificates_and_their_authority_are_replaced(group, api):  # noqa: F811
    """Nodes and masters get new certificates every few seconds, half-way from a new authority; requests never pause."""
    nodes = [Node(group, api, f"n{i}") for i in range(2)]
    operator = Client(group, api, "operator", "o")
    operator.change("PutDataset", dataset(api, "set"))
    for node in nodes:
        node.join()
    stop, done, errors = threading.Event(), [0, 0], []

    def work(i):
        client, made = nodes[i].client(), time.monotonic()
        while not stop.is_set():
            try:
                if time.monotonic() - made > 2:
                    nodes[i].renew()
                    client, made = nodes[i].client(), time.monotonic()
                version = client.change("PinVersion", api[0].PinVersionRequest(dataset="vision/set", version=1, ttl_ns=1))
                errors.append(f"there is no version, but {version}")
            except grpc.RpcError as e:
                if e.code() == grpc.StatusCode.NOT_FOUND:
                    done[i] += 1
                else:
                    errors.append(str(e))

    def ends():
        return {m["self"]: m["certificate_ends_ns"] for m in group.status()["masters"] if m["version"]}

    workers = [threading.Thread(target=work, args=(i,)) for i in range(len(nodes))]
    for worker in workers:
        worker.start()
    try:
        for turn in range(3):
            old = ends()
            if turn == 1:
                assert "next" in group.authority.run("rotate")
            for number in group.masters:
                group.authority.renew("master", number, days=turn + 2)
            wait_for("the masters' new certificates",
                     lambda: len(ends()) == 3 and all(new > old[number] for number, new in ends().items()), timeout=60)
            before = list(done)
            wait_for("requests after it", lambda: all(n > was + 10 for n, was in zip(done, before)), timeout=60)
    finally:
        stop.set()
        for worker in workers:
            worker.join()
    assert not errors
    given = sum(m["certificates"] for m in group.status()["masters"])
    print(f"{sum(done)} requests, {given} certificates")
    assert given > 6
