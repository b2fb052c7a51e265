"""The archive and the packages of `make dist`, on Debian releases that are older and newer than the one that built them."""
import mmap
import os
import platform
import shutil
import subprocess

import main_job
import pytest
from harness import ROOT, Origin, build_dir, file_dataset, free_port, own_folder
from test_package import ARCH, DIST, ENVIRONMENT, run

pytestmark = pytest.mark.heavy


def unpack(directory):
    """Below a directory that the daemons' user cannot enter."""
    directory.mkdir(parents=True)
    directory.parent.chmod(0o700)
    run("tar", "-xf", next(DIST.glob(f"*-linux-{ARCH}.tar.gz")), "--strip-components=1", "-C", directory)
    return directory


@pytest.fixture(scope="module", params=["bullseye", "trixie"])
def root(request):
    with own_folder() as path:
        run("sh", ROOT / "mk/bare.sh", "--tree", path, request.param)
        unpack(path / "private/my larder")
        (path / "usr/local/bin/larder").symlink_to("/private/my larder/bin/larder")
        main_job.fill(path / "store/bucket")
        yield path


def inside(root, script):
    enter = 'mount --bind "$0" "$0"; cd "$0"; mount --rbind /dev dev; mount -t proc proc proc; mount -t tmpfs -o mode=755 run run; '
    return run("unshare", "--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", enter + 'exec chroot . bash -exc "$1; :"',
               root, script, env={**ENVIRONMENT, "PATH": "/usr/local/bin:" + ENVIRONMENT["PATH"]})


def test_the_main_job(root, request):
    store = Origin(root / "store")
    request.addfinalizer(store.stop)
    shutil.copy(ROOT / "e2e/packaging/main_job.sh", root)
    main_job.check(inside(root, f"/main_job.sh http://localhost:{store.port} /store/bucket /work"), mmap.PAGESIZE)


def test_the_hosts_certificates_and_names_are_used(root, request):
    port = free_port()
    run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=store.test", "-addext", "subjectAltName=DNS:store.test",
        "-keyout", root / "key.pem", "-out", root / "cert.pem")
    server = subprocess.Popen([build_dir() / "venv/bin/rclone", "serve", "s3", f"--addr=127.0.0.1:{port}", "--cert=cert.pem",
                               "--key=key.pem", "store"], cwd=root, stderr=subprocess.PIPE, text=True)
    request.addfinalizer(lambda: (server.terminate(), server.communicate()))
    assert any(str(port) in line for line in server.stderr)
    up = f"larder up s3://bucket --endpoint-url https://store.test:{port} --no-sign-request --mount /mnt --daemon --name"
    said = inside(root, f"echo 127.0.0.1 store.test >>/etc/hosts; {up} untrusted && exit 1; "
                        f"install -D cert.pem /etc/pki/tls/certs/ca-bundle.crt; {up} trusted; "
                        "cmp /mnt/model /store/bucket/model; larder down")
    assert "certificate" in said


def test_a_mount_stays_through_upgrades_between_archive_deb_and_rpm(root):
    shutil.copy(next(DIST.glob(f"*_{ARCH}.deb")), root / "larder.deb")
    rpm = ["rpm", "--root", root, "--nodeps"]
    run(*rpm, "--install", next(DIST.glob(f"*.{platform.machine()}.rpm")))
    inside(root, "id larder; /usr/bin/larder up /store/bucket --mount /mnt --daemon; exec 3</mnt/model; larder upgrade; "
                 "dpkg --ignore-depends=ca-certificates -i larder.deb; /usr/bin/larder upgrade; "
                 "cmp - /store/bucket/model <&3; exec 3<&-; larder down")
    run(*rpm, "--erase", "larder")
    assert not (root / "usr/lib/larder").exists()


def test_a_mount_stays_through_upgrades_between_a_build_and_the_archive(folder, instance):
    archive = unpack(folder / "private/larder")
    assert next(DIST.glob(f"*-linux-{ARCH}.tar.gz")).stat().st_size < 100e6
    assert "GNU Lesser" in (archive / "share/doc/larder/licenses/libc6.txt").read_text()
    main_job.fill(folder / "src")
    instance.start(file_dataset(folder / "src"))
    with open(instance.mount / "model", "rb") as f:
        for form in archive, build_dir(), archive:
            run(form / "bin/larder", "upgrade", instance.name)
            for name in "node", "master", "operator", "mounter", "keeper":
                pid = int((instance.run / f"{name}.pid").read_text())
                assert os.readlink(f"/proc/{pid}/exe").startswith(f"{form}/")
        assert f.read() == (folder / "src/model").read_bytes()
    instance.up_process.kill()  # `larder down` must now recognize the daemons
    instance.up_process.wait()


def test_only_the_old_release_needs_a_debian_root_to_build(root):
    shutil.copy(ROOT / "mk/host-problem.sh", root)
    assert ("has glibc 2.31" in inside(root, "sh host-problem.sh")) == (root / "etc/debian_version").read_text().startswith("11")
