"""The files of `make dist`, installed in bare Debian containers that boot systemd and follow docs/guides/plain-machines.md."""
import contextlib
import hashlib
import json
import os
import pathlib
import platform
import re
import shutil
import subprocess
import tarfile

import pytest

from harness import ROOT, Origin, build_dir, own_folder, random_bytes, s3_dataset, wait_for
from network import Network, ip

pytestmark = pytest.mark.heavy
DIST = build_dir() / "dist"
ARCH = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
GUIDE = (ROOT / "docs/guides/plain-machines.md").read_text()
ENVIRONMENT = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "DEBIAN_FRONTEND": "noninteractive"}
DATA = random_bytes(40 << 20, 1)
CHECKSUM = hashlib.sha256(DATA).hexdigest()


def run(*words, status=0, **options):
    done = subprocess.run(words, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=900,
                          check=False, **options)
    assert status in (None, done.returncode), done.stdout
    return done.stdout


@pytest.fixture(scope="module")
def tree():
    """A minimal Debian, to which apt has added the package and then systemd."""
    with own_folder() as root:
        run("sh", ROOT / "mk/bare.sh", "--tree", root, platform.freedesktop_os_release()["VERSION_CODENAME"])
        shutil.copy(next(DIST.glob(f"*_{ARCH}.deb")), root / "larder.deb")
        install = "apt-get install -y --no-install-recommends -o DPkg::Options::=--force-unsafe-io"
        run("unshare", "--mount", "sh", "-ec", 'mount -t proc proc "$0/proc"; exec chroot "$0" sh -ec "$1"', root,
            f"apt-get update; {install} /larder.deb; /usr/libexec/larder/larder-node --version; "
            f"{install} systemd; : >/etc/machine-id", env=ENVIRONMENT)
        yield root


@contextlib.contextmanager
def own_cgroups(name):
    """Each container's systemd needs a subtree of its own. Yields shell commands that enter it."""
    mounts = [line.split() for line in pathlib.Path("/proc/mounts").read_text().splitlines()]
    groups = [pathlib.Path(m[1], name) for m in mounts if m[1].startswith("/sys/") and (m[2] == "cgroup2" or "name=systemd" in m[3])]
    try:
        yield "".join(f"mkdir {group}; echo $$ >{group}/cgroup.procs; " for group in groups)
    finally:
        for group in groups:
            for path, _, _ in os.walk(group, topdown=False):
                os.rmdir(path)


class Host:
    def __init__(self, root, enter_network):
        self.root, self.enter_network, self.stack, self.pid = root, enter_network, contextlib.ExitStack(), None

    def boot(self):
        name = f"larder-{os.getpid()}-{self.root.name}"
        enter = self.stack.enter_context(own_cgroups(name)) + 'mount -t tmpfs tmpfs /run; exec "$@"'
        nspawn = subprocess.Popen(["unshare", "--mount", "sh", "-ec", enter, "sh", *self.enter_network, "systemd-nspawn", "-bq",
                                   "--register=no", "--keep-unit", "--console=passive", "--link-journal=no", "--bind=/dev/fuse",
                                   f"--machine={name}", f"--directory={self.root}"], env=ENVIRONMENT, stdout=subprocess.DEVNULL)
        self.stack.callback(nspawn.wait, 300)
        self.stack.callback(nspawn.terminate)  # an orderly shutdown

        def init():
            assert nspawn.poll() is None
            children = pathlib.Path(f"/proc/{nspawn.pid}/task/{nspawn.pid}/children").read_text().split()
            signs = "larder.deb", "run/systemd/private"
            return [pid for pid in children if all(pathlib.Path("/proc", pid, "root", sign).exists() for sign in signs)]
        self.pid = wait_for("systemd", init, 120)[0]
        self.stack.callback(lambda: print(self.sh("journalctl -b -n 25 -u 'larder*' -u '*data.mount'", None)))
        self.sh("systemctl is-system-running --wait", None)

    def shut_down(self):
        self.stack.close()

    def sh(self, script, status=0):
        return run("nsenter", "--target", self.pid, "--all", "sh", "-ec", script, status=status, env=ENVIRONMENT)

    def reads(self):
        return CHECKSUM in self.sh("sha256sum /mnt/data/f", None)


@pytest.fixture
def site(tree, folder):
    """Yields a function that boots host N, and a store that all hosts reach."""
    with contextlib.ExitStack() as stack:
        network = Network()
        stack.callback(network.end)
        ip("address add 10.70.0.1/32 dev lo")
        (folder / "s3/bucket/prefix").mkdir(parents=True)
        (folder / "s3/bucket/prefix/f").write_bytes(DATA)
        store = Origin(folder / "s3", "--require-auth", "key:secret", host="10.70.0.1")
        stack.callback(store.stop)

        def boot(n):
            host = Host(folder / f"host{n}", network.enter(n))
            run("cp", "-a", tree, host.root)
            stack.callback(host.shut_down)
            host.boot()
            return host
        yield boot, store


def test_the_archives_are_whole(folder):
    assert run("sha256sum", "-c", "SHA256SUMS", cwd=DIST).count(": OK") >= 5
    with tarfile.open(next(DIST.glob("*.tgz"))) as chart:
        assert {"larder/Chart.yaml", "larder/templates/nodes.yaml", "larder/files/crds/datasets.yaml"} <= set(chart.getnames())
    run("tar", "-xf", next(DIST.glob("*-source.tar.gz")), "--strip-components=1", "-C", folder)
    run("make", "-j2", "build/libexec/larder/larder-keeper", "B=build", cwd=folder)
    keeper = "libexec/larder/larder-keeper"
    assert run(folder / "build" / keeper, "--version") == run(DIST.parent / keeper, "--version")
    files = run("dpkg-deb", "--contents", next(DIST.glob(f"*_{ARCH}.deb")))
    assert all(name in files for name in ("man1/larder.1.gz", "man8/mount.larder.8.gz", "completions/larder", "bin/kubectl-larder"))


def test_fstab_mounts_a_bucket_also_after_a_reboot(site):
    boot, store = site
    host = boot(1)
    line = re.search(r"^s3://.*", GUIDE, re.M)[0].replace("_netdev", f"_netdev,endpoint-url={store.endpoint}")
    (host.root / "etc/fstab").write_text(line + "\n")
    host.sh("mkdir ~root/.aws /mnt/data '/mnt/a b'; cd ~root/.aws; "
            r"printf '[default]\naws_access_key_id=key\naws_secret_access_key=secret\n' >credentials; mount -a; mount -a")
    assert host.reads()
    host.sh("larder load prefix")
    assert "in use" in host.sh("exec 3</mnt/data/f; umount /mnt/data", 32) and host.reads()
    assert "--dsik" in host.sh("mount -t larder /usr/share/doc '/mnt/a b' -o dsik=1", 32)
    host.sh("mount -t larder /usr/share/doc '/mnt/a b' -o ro; ls '/mnt/a b/larder'; umount '/mnt/a b' /mnt/data")
    assert host.sh("ls /run/larder") == ""
    fetched = store.stats()["bytes"]
    host.shut_down()
    host.boot()
    wait_for("the mount", host.reads, 120)
    assert store.stats()["bytes"] == fetched
    host.sh("systemctl stop mnt-data.mount; dpkg --purge larder; ! test -e /usr/libexec/larder")


def test_the_guide_builds_a_cluster(site):
    boot, store = site
    hosts = first, second, third = [boot(n) for n in (1, 2, 3)]
    prepare, on_masters, on_first, on_nodes = re.findall(r"```sh\n(.*?)```", GUIDE, re.S)
    dataset = s3_dataset(store.endpoint, bucket="bucket, prefix: prefix/").replace("anonymous: true", "secretRef: {name: keys}")
    (first.root / "srv/dataset.yaml").write_text(dataset)
    (first.root / "srv/secret.yaml").write_text(json.dumps({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "keys"},
                                                            "stringData": {"AWS_ACCESS_KEY_ID": "key", "AWS_SECRET_ACCESS_KEY": "secret"}}))
    first.sh("cd /srv\n" + prepare)
    for host in hosts:
        shutil.copytree(first.root / "srv" / host.root.name, host.root / "etc/larder", dirs_exist_ok=True)
        host.sh(on_masters)
    first.sh(on_first)
    for host in hosts:
        host.sh(on_nodes)
    assert all(host.reads() for host in hosts)
    seen = json.loads(third.sh("larder top -o json"))
    assert sorted(one["state"] for one in seen["masters"] + seen["nodes"]) == ["FOLLOWER"] * 2 + ["LEADER"] + ["READY"] * 3
    assert seen["total"]["peer_bytes"] >= len(DATA)
    assert CHECKSUM in second.sh("exec 3</mnt/data/f; dpkg -i /larder.deb; systemctl restart larder-master; "
                                 "systemctl reload larder@default; sha256sum <&3")
    first.shut_down()
    assert second.reads()
    third.sh("larder sync data")
    first.boot()
    wait_for("the mount after a reboot", first.reads, 120)
    assert "/mnt/data" not in third.sh("larder drain; dpkg --remove larder; cat /proc/mounts")
