"""Starts and looks at the programs under test. No test here; no sleeping for luck: everything waits for an event."""

import contextlib
import functools
import glob
import hashlib
import http.client
import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import time

import pytest

from basics import ROOT, ago, build_dir, first_seed, free_port, wait_for  # noqa: F401

NODE_UID = 65532
OWN_BUILD = build_dir()


NAMES = f"e2e-{os.getpid()}-"  # how the names of this run's instances begin


# Switches that are off in every instance (mk/mount-suite.sh). A test that is about one of them says so: @pytest.mark.needs("no-open").
WITHOUT = [word for word in os.environ.get("LARDER_WITHOUT", "").split(",") if word]

# What Linux 5.15 lacks.
LINUX_5_15 = "--without=passthrough,resend,direct-mmap,expire-only,no-flush,tmpfile,idmap"

# A test runs with each of the two, for what its documents mount.
both_profiles = pytest.mark.parametrize("instance", ["LargeFiles", "SmallFiles"], indirect=True)


@contextlib.contextmanager
def own_folder():
    """A folder on the disk's file system (a tier wants a real one), readable on the way for every uid."""
    path = pathlib.Path(tempfile.mkdtemp(prefix="larder-e2e-", dir=os.environ.get("LARDER_E2E_DIR", "/var/tmp")))
    path.chmod(0o755)
    try:
        yield path
    finally:
        for line in reversed(pathlib.Path("/proc/self/mounts").read_text().splitlines()):
            target = line.split()[1]
            if target.startswith(str(path)):
                subprocess.run(["umount", "-l", target], check=False)
        shutil.rmtree(path, ignore_errors=True)


def sha256(path):
    digest = hashlib.sha256()
    with open(path, "rb", buffering=0) as f:
        while block := f.read(1 << 20):
            digest.update(block)
    return digest.hexdigest()


def random_bytes(size, seed):
    """An AES key stream, which the CPU computes in hardware."""
    from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes  # the benchmarks import this module without it
    key = hashlib.shake_128(str(seed).encode()).digest(16)
    return Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor().update(bytes(size))


class Origin:
    """build/bench/larder-origin on a port of its own."""

    def __init__(self, root, *options, host="127.0.0.1", port=0, before=()):
        self.log = open(root.parent / "origin.log", "w+b")
        self.process = subprocess.Popen(
            [*before, build_dir() / "bench/larder-origin", "--listen", f"{host}:{port}", "--root", root, *options],
            stdout=subprocess.PIPE, stderr=self.log)
        line = self.process.stdout.readline().decode()
        assert line.startswith("listening on "), line
        self.port = int(line.rsplit(":", 1)[1])
        self.root, self.host = root, host
        self.endpoint = f"http://{host}:{self.port}"

    def request(self, method, path, body=None, headers=None):
        connection = http.client.HTTPConnection(self.host, self.port, timeout=30)
        connection.request(method, path, body, headers or {})
        response = connection.getresponse()
        text = response.read()
        connection.close()
        assert response.status < 300, (method, path, response.status, text)
        return text

    def put(self, key, data):
        self.request("PUT", f"/bucket/{key}", data)

    def delete(self, key):
        self.request("DELETE", f"/bucket/{key}")

    def fault(self, **fault):
        self.request("PUT", "/_control/fault", json.dumps(fault))

    def heal(self):
        self.request("DELETE", "/_control/fault")

    def stats(self):
        return json.loads(self.request("GET", "/_control/stats"))

    def reset(self):
        self.request("POST", "/_control/reset")

    def stop(self):
        if self.process.poll() is None:
            self.process.terminate()
            self.process.wait(20)
        self.process.stdout.close()
        self.log.close()


def s3_dataset(endpoint, name="data", bucket="bucket", extra="", source=""):
    return f"""apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {{name: {name}}}
spec:
  sources:
    - mountPath: /
      s3: {{bucket: {bucket}, endpoint: "{endpoint}", region: us-east-1}}
      anonymous: true
{source}{extra}"""


def file_dataset(path, name="data", extra=""):
    return f"""apiVersion: larder.dev/v1alpha1
kind: Dataset
metadata: {{name: {name}}}
spec:
  sources:
    - {{mountPath: /, file: {{path: {path}}}}}
{extra}"""


def worker_of(parent):
    """The worker of that supervisor, or 0."""
    try:
        children = pathlib.Path(f"/proc/{parent}/task/{parent}/children").read_text().split()
    except OSError:
        return 0
    for pid in children:
        with contextlib.suppress(OSError):
            if pathlib.Path(f"/proc/{pid}/comm").read_text().strip() == "larder-node-w":
                return int(pid)
    return 0


@functools.cache
def has_private_mounts(build):
    """Earlier releases have no --allow-other."""
    return build == OWN_BUILD or b"--allow-other" in subprocess.check_output([build / "bin/larder", "up", "--help"])


class Instance:
    """One `larder up`. Its name is unique, so tests may run beside each other and beside a user's own."""

    count = 0

    def __init__(self, folder):
        Instance.count += 1
        self.name = f"{NAMES}{Instance.count}"
        self.folder = folder
        self.mount = folder / "mnt"
        self.mount.mkdir(exist_ok=True)
        self.state = folder / "state"
        self.tier = folder / "tier"
        self.tier.mkdir(exist_ok=True)
        self.run = pathlib.Path("/run/larder") / self.name
        self.before = []  # words before the command
        # The programs that start() runs in a PID namespace each. Tests of mounts do as the chart does.
        self.pid_namespaces = ["larder-node"] if os.environ.get("PYTEST_CURRENT_TEST", "").startswith(("e2e/mount/", "e2e/writes/")) else []
        self.profile = None  # of the mounts of its datasets; None: as their documents say
        self.allows_other = True  # many tests act as other users
        self.syncs_by_itself = True  # False: read-only Datasets that say nothing of syncs get the interval 0s
        self.up_process = None
        self.log = None
        self.host, self.metrics_port = "127.0.0.1", free_port()

    def command_of(self, *args):
        return [build_dir() / "bin/larder", *args, "--instance", self.name]

    def cli(self, *args, check=None, timeout=120, **kwargs):
        """Runs `larder ARGS --instance NAME`; check: the exit code that is wanted (None: any)."""
        done = subprocess.run(self.command_of(*args), capture_output=True, text=True, timeout=timeout, **kwargs)
        if check is not None:
            assert done.returncode == check, f"larder {args}: {done.returncode}\n{done.stdout}{done.stderr}\n{self.last_words()}"
        return done

    def last_words(self):
        """The end of what its programs logged."""
        return "\n".join(self.output().splitlines()[-30:]) if self.log else ""

    def json(self, *args):
        return json.loads(self.cli(*args, "--output", "json", check=0).stdout)

    def command(self, yaml, options=(), disk="4Gi"):
        spec = self.folder / "dataset.yaml"
        if self.profile:
            yaml = yaml.replace("\nspec:\n", f"\nspec:\n  volume: {{profile: {self.profile}}}\n")
        if not self.syncs_by_itself and not any(word in yaml for word in ("sync:", "write:", "CacheQuota")):
            yaml = yaml.replace("\nspec:\n", "\nspec:\n  sync: {interval: 0s}\n")
        spec.write_text(yaml)
        if WITHOUT:
            own = [word for word in options if str(word).startswith("--without=")]
            off = WITHOUT + [word.removeprefix("--without=") for word in own]
            options = [*(word for word in options if word not in own), f"--without={','.join(off)}"]
        disks = ["--disk", f"{self.tier}:{disk}"] if disk else []
        options = ["--allow-other", *options] if self.allows_other and has_private_mounts(build_dir()) else options
        return [*self.before, build_dir() / "bin/larder", "up", "-f", spec, "--mount", self.mount, "--name", self.name, "--state",
                self.state, *disks, "--metrics", f"127.0.0.1:{self.metrics_port}", *options]

    def start(self, yaml, options=(), disk="4Gi", wait=True, timeout=60):
        self.log = open(self.folder / "up.log", "w+")
        self.up_process = subprocess.Popen(self.command(yaml, options, disk), stdin=subprocess.DEVNULL,
                                           stdout=self.log, stderr=subprocess.STDOUT,
                                           env=os.environ | {"LARDER_PID_NAMESPACES": ",".join(self.pid_namespaces)})
        if wait:
            def ready():
                assert self.up_process.poll() is None, self.output()
                return "\nready; " in self.output()
            wait_for("larder up to say ready", ready, timeout)
            if "write" in yaml:
                self.await_store_probe()
        return self

    def await_store_probe(self):
        """A new writable mount tests its store, which must not meet a test's faults or counts. Some tests never let it end."""
        def is_probing(comm):
            with contextlib.suppress(OSError):
                return comm.read_text() == "store-probe\n"

        threads = [comm for pid in pids_of(self) for comm in glob.glob(f"/proc/{pid}/task/*/comm")]
        deadline = time.monotonic() + 5
        while (threads := [comm for comm in threads if is_probing(pathlib.Path(comm))]) and time.monotonic() < deadline:
            time.sleep(0.01)

    def try_up(self, yaml, options=(), disk="4Gi", timeout=60):
        """For mistakes: an `up` that must end by itself. Returns the finished process."""
        return subprocess.run(self.command(yaml, options, disk), stdin=subprocess.DEVNULL, capture_output=True,
                              text=True, timeout=timeout)

    def daemon(self, *words, **more):
        """Runs `larder up --daemon` with @words in place of -f FILE. Returns the finished process."""
        command = self.command("")
        at = command.index("-f")
        command[at:at + 2] = words
        return subprocess.run([*command, "--daemon"], capture_output=True, text=True, timeout=90, check=False, **more)

    def output(self):
        return (self.folder / "up.log").read_text()

    def edit(self, yaml):
        """Replaces the documents of a running instance."""
        (spec,) = (self.run / "files").iterdir()
        spec.write_text(yaml)

    def supervisor_pid(self):
        return int((self.run / "node.pid").read_text())

    def worker_pid(self):
        """The worker that lives now, or 0."""
        return worker_of(self.supervisor_pid())

    def kill_worker(self):
        pid = wait_for("a worker", self.worker_pid)
        os.kill(pid, signal.SIGKILL)
        wait_for("the next worker", lambda: self.worker_pid() not in (0, pid))
        return pid

    def metrics_page(self):
        connection = http.client.HTTPConnection(self.host, self.metrics_port, timeout=10)
        connection.request("GET", "/metrics")
        text = connection.getresponse().read().decode()
        connection.close()
        return text

    def metrics(self):
        values = {}
        for line in self.metrics_page().splitlines():
            if not line.startswith("#"):
                key, value = line.rsplit(" ", 1)
                values[key] = float(value)
        return values

    def metric(self, name, **labels):
        for key, value in self.metrics().items():
            if key.split("{")[0] == name and all(f'{k}="{v}"' in key for k, v in labels.items()):
                return value
        raise KeyError(name)

    def down(self, *options, check=0):
        done = subprocess.run([build_dir() / "bin/larder", "down", self.name, *options], capture_output=True, text=True,
                              timeout=60)
        assert done.returncode == check, done.stdout + done.stderr
        return done

    def interrupt(self, timeout=30):
        self.up_process.send_signal(signal.SIGINT)
        return self.up_process.wait(timeout)

    def is_own_child(self):
        """Whether the process that start() made runs the instance."""
        with contextlib.suppress(OSError, ValueError):
            return self.up_process and self.up_process.poll() is None and int((self.run / "up.pid").read_text()) == self.up_process.pid
        return False

    def end(self):
        if self.is_own_child():
            self.up_process.send_signal(signal.SIGUSR1)  # as `larder down --force` does, without starting it
            self.up_process.wait(60)
        elif self.run.exists():
            subprocess.run([build_dir() / "bin/larder", "down", self.name, "--force"], capture_output=True, timeout=60,
                           check=False)
        if self.up_process and self.up_process.poll() is None:
            self.up_process.kill()
            self.up_process.wait()
        if self.log:
            self.log.close()


def pids_of(instance):
    """{pid: its words} of all processes of an instance."""
    found = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(OSError), open(f"/proc/{pid}/cmdline", "rb", buffering=0) as file:
            line = file.read().decode(errors="replace")
            # A path of the instance as a whole word's part; not this test's own process.
            if (f"/{instance.name}/" in line or f"\0{instance.name}\0" in line) and int(pid) != os.getpid():
                found[int(pid)] = line.replace("\0", " ")
    return found


def kill_processes(instance: Instance, stop_first: bool = False) -> None:
    """Kills all processes of an instance. With @stop_first, none can react to the death of another."""
    def kill_all() -> bool:
        found = pids_of(instance)
        for number in [signal.SIGSTOP] * stop_first + [signal.SIGKILL]:
            for pid in found:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, number)
        return not found
    wait_for("its processes to be gone", kill_all)


def leftovers(instance):
    """What an instance left behind: processes, mounts, its run folder."""
    found = [f"process {pid}: {words[:200]}" for pid, words in pids_of(instance).items()]
    for line in pathlib.Path("/proc/self/mounts").read_text().splitlines():
        if str(instance.folder) in line or f"/run/larder/{instance.name}" in line:
            found.append("mount: " + line)
    if instance.run.exists():
        found.append(f"folder: {instance.run}")
    return found
