"""A group of masters on this machine: real processes, each with an address of its own on the loopback, and certificates that
openssl makes."""

import contextlib
import json
import os
import re
import signal
import subprocess

from basics import build_dir, free_port, openssl, wait_for

DOMAIN = "larder.example"


class Authority:
    """Gives out certificates, each in a folder as the programs want it."""

    def __init__(self, folder, before=()):
        self.folder = folder
        self.before = before  # words of a command that starts openssl
        folder.mkdir()
        self._openssl("req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-days", "2",
                      "-subj", "/CN=authority", "-keyout", "ca.key", "-out", "ca.crt")

    def _openssl(self, *words):
        openssl(self.folder, *words, before=self.before)

    def words(self, number):
        """What master @number is told about the authority."""
        return []

    def identity(self, role, name):
        """A folder with tls.crt, tls.key and ca.crt. Host names are for clients in other languages, which look at them."""
        path = self.folder / f"{role}-{name}"
        if not path.exists():
            path.mkdir()
            self.renew(role, name)
        return path

    def renew(self, role, name, days=1):
        """Puts another key and certificate in the place of those there, one after the other."""
        path = self.folder / f"{role}-{name}"
        names = path / "names"
        names.write_text(f"subjectAltName=URI:spiffe://{DOMAIN}/{role}/{name},DNS:localhost,IP:127.0.0.1\n")
        self._openssl("req", "-new", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes",
                      "-subj", "/CN=x", "-keyout", str(path / "tls.key"), "-out", str(path / "csr"))
        self._openssl("x509", "-req", "-in", str(path / "csr"), "-CA", "ca.crt", "-CAkey", "ca.key", "-CAcreateserial",
                      "-days", str(days), "-extfile", str(names), "-out", str(path / "tls.crt"))
        (path / "ca.crt").write_bytes((self.folder / "ca.crt").read_bytes())


class Master:
    """One larder-master. Master N is at 127.0.0.N, since all serve at the same port."""

    def __init__(self, group, number, host=None):
        self.group = group
        self.number = number
        self.state = group.folder / f"master-{number}"
        self.log = group.folder / f"master-{number}.log"
        self.raft = f"{host or f'127.0.0.{number}'}:{group.raft_port}"
        self.address = f"{host or f'127.0.0.{number}'}:{group.port}"
        self.before = []  # words of a command that starts it
        self.program = build_dir() / "libexec/larder/larder-master"
        self.process = None

    def start(self, *words):
        with self.log.open("a") as log:
            self.process = subprocess.Popen(
                [*self.before, self.program, "--state", self.state,
                 "--identity", self.group.authority.identity("master", self.number), "--address", self.raft,
                 "--listen", self.raft, "--api", self.address, *self.group.authority.words(self.number), *words], stderr=log)
        return self

    def start_as_pod(self):
        """With the words that all of a StatefulSet have, at each start."""
        return self.start("--found", *(word for m in self.group.masters.values() for word in ("--join", m.address)))

    @contextlib.contextmanager
    def target(self):
        """Its name for a channel of grpcio, which is to be made meanwhile."""
        yield self.address

    def said(self, words):
        return words in self.log.read_text()

    def end(self, how=signal.SIGTERM, timeout=20):
        if self.process is None:
            return None
        self.process.send_signal(how)
        status = self.process.wait(timeout)
        self.process = None
        return status


class Group:
    """Masters 1 to @count of a new group, all with a vote."""

    def __init__(self, folder, count=3, authority=None, kind=Master):
        self.folder = folder
        self.port, self.raft_port = free_port(), free_port()
        self.authority = authority or Authority(folder / "authority")
        self.masters = {n: kind(self, n) for n in range(1, count + 1)}
        try:
            if count:
                self.masters[1].start("--found")
            for n in range(2, count + 1):
                self.masters[n].start("--join", self.masters[1].address)
            for n in range(2, count + 1):
                self.run("add", str(n), self.masters[n].raft)
        except BaseException:
            self.end()
            raise

    def logs(self):
        """What the masters said last."""
        return "".join(f"-- master {m.number}\n{m.log.read_text()[-2000:]}" for m in self.masters.values() if m.log.exists())

    def command(self, *words, role="operator", at=None):
        """larder master WORDS as an operator, first to the master @at."""
        addresses = [m.address for m in ([at] if at else self.masters.values())]
        return [build_dir() / "bin/larder", "master", *words, "--masters", ",".join(addresses),
                "--identity", self.authority.identity(role, "test")]

    def run(self, *words, check=True, **how):
        """That command. Its output."""
        done = subprocess.run(self.command(*words, **how), capture_output=True, text=True, timeout=60)
        assert not check or done.returncode == 0, done.stderr + self.logs()
        return done if not check else done.stdout

    def status(self):
        return json.loads(self.run("status", "--output", "json"))

    def standing(self):
        """What each that answers says of itself, by its number."""
        return {m["self"]: m for m in self.status()["masters"] if m["version"]}

    def of(self, number):
        """What that one says, as soon as it answers."""
        return wait_for(f"master {number} to answer", lambda: self.standing().get(number), 90)

    def voters(self):
        """The disk of each by its number, as the leader has them."""
        return {m["id"]: m["disk"] for m in json.loads(self.run("members", "-o", "json"))["members"] if not m["learner"]}

    def obey(self, words):
        """Runs each command that stands in brackets in @words, as soon as the caller asks for the next."""
        for command in re.findall(r"\[(larder master .*?)\]", words):
            if command.startswith("larder master add"):
                self.run(*command.split()[2:])
            else:
                subprocess.run(command, shell=True, check=True, timeout=90,
                               env={**os.environ, "PATH": f"{build_dir()}/bin:{os.environ['PATH']}"})
            yield command

    def term(self):
        return max(m["term"] for m in wait_for("an answer", self.standing, 90).values())

    def settle(self):
        """Until all members run, are whole, and have the same state."""
        def equal(all_):
            return len({(m["applied"], m["hash"], m["leader"]) for m in all_}) == 1 and \
                all(m["leader"] and not m["repairing"] for m in all_)
        wait_for("equal states", lambda: self.status()["masters"], 90, holds=equal)

    def leader(self):
        """Its number, once all that run agree on it, and it is one of them: a dead one is believed in for a second."""
        def is_agreed(leaders):
            return len(set(leaders.values())) == 1 and set(leaders.values()) <= set(leaders)
        leaders = wait_for("a leader", lambda: {n: m["leader"] for n, m in self.standing().items()}, 90, holds=is_agreed)
        return next(iter(leaders.values()))

    def end(self):
        for master in self.masters.values():
            if master.process and master.process.poll() is None:
                master.end(signal.SIGKILL)
