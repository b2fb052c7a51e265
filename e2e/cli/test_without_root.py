"""An ordinary user's own instance, and what a group may do with root's."""
import pytest
import users
from harness import free_port, s3_dataset, wait_for

ALICE, BOB = 65534, 4243  # fusermount3 needs a user with a name
RUN = f"/tmp/larder-{ALICE}/default"
KILL_WORKER = f"node=$(cat {RUN}/node.pid); kill -9 $(cat /proc/$node/task/$node/children)"


@pytest.fixture
def host(folder):
    with users.host(folder) as made:
        yield made


def up(origin):
    origin.put("a", b"stored")
    return f"mkdir -p mnt; larder up s3://bucket --endpoint-url {origin.endpoint} --no-sign-request --mount mnt --daemon"


def test_a_user_mounts_writes_and_keeps_others_out(host, origin):
    console = f"127.0.0.1:{free_port()}"
    assert "no FUSE passthrough" in host.sh(ALICE, f"{up(origin)} --write WriteBack --ui {console} --s3 127.0.0.1:{free_port()}")
    assert host.sh(ALICE, f"exec 3<mnt/a 4>mnt/b; echo one >&4; {KILL_WORKER}; echo two >&4; cat <&3") == "stored"
    overview = f"curl -s --noproxy '*' http://{console}/api/overview"
    wait_for("the console to reach the new worker", lambda: '"datasets"' in host.sh(ALICE, overview))
    assert "only the user who started it" in host.sh(BOB, overview)
    for path in f"../home-{ALICE}/mnt/", f"../home-{ALICE}/.local/state/larder/default/", RUN:
        assert "Permission denied" in host.sh(BOB, f"ls {path}", 2)
    host.sh(ALICE, "larder down")
    assert origin.request("GET", "/bucket/b") == b"one\ntwo\n"
    assert host.sh(ALICE, "ls mnt") == ""
    wait_for("the daemons to exit", lambda: not host.processes())


@pytest.mark.slow
def test_a_users_mount_survives_an_upgrade_and_is_cleaned_up_after_a_kill(host, origin):
    host.sh(ALICE, f"umask 077; {up(origin)}")
    assert host.sh(ALICE, f"exec 3<mnt/a; larder upgrade; {KILL_WORKER}; cat <&3").endswith("stored")
    assert "in use" in host.sh(ALICE, "cd mnt; larder down", 1)
    host.sh(ALICE, f"kill -9 $(cat {RUN}/up.pid)")
    wait_for("the clean-up", lambda: "cleaning up" in host.sh(ALICE, "larder down", None))
    assert host.sh(ALICE, "ls mnt") == ""
    wait_for("the daemons to exit", lambda: not host.processes())


def test_an_instance_outlasts_a_logout_and_refuses_writers_beyond_its_descriptors(host, origin):
    host.sh(ALICE, f"mkdir -m 700 login; export XDG_RUNTIME_DIR=$PWD/login; ulimit -n 256; {up(origin)} --write WriteBack; rm -r login")
    writers = """
import errno, os
fds = []
try:
    while True:
        fds.append(os.open(f"mnt/{len(fds)}", os.O_WRONLY | os.O_CREAT))
        os.write(fds[-1], bytes(70_000))
except OSError as error:
    assert error.errno == errno.ENFILE and not os.path.exists(error.filename), error
assert os.system("true >mnt/a 2>&-") != 0
print(len([os.close(fd) for fd in fds]))
"""
    count = int(host.sh(ALICE, f"python3 -c '{writers}'").split()[-1])
    host.sh(ALICE, "larder down")
    assert count >= 40 and origin.request("GET", f"/bucket/{count - 1}") == bytes(70_000)
    assert origin.request("GET", "/bucket/a") == b"stored"


def test_a_user_can_read_the_private_files_of_a_read_only_mount(host):
    host.sh(ALICE, "umask 077; mkdir -p mnt files/private; echo secret >files/private/key; "
                   "larder up $PWD/files --mount mnt --set access.readPosixMetadata=true --daemon")
    assert host.sh(ALICE, "stat -c '%a %u' mnt/private/key; cat mnt/private/key") == f"600 {ALICE}\nsecret\n"
    host.sh(ALICE, "larder down")


def test_doctor_advises_an_ordinary_user_on_their_own_situation(host):
    said = host.sh(ALICE, "larder doctor")
    assert f"free in {host.folder}/home-{ALICE}" in said
    assert all(line.startswith("ok") for line in said.splitlines() if "run as root to check" in line)


def test_a_host_that_cannot_work_is_refused_before_anything_is_created(host, origin):
    host.sh(BOB, f"mkdir -m 777 /tmp/larder-{ALICE}")
    assert "must belong to you" in host.sh(ALICE, up(origin), 1)
    assert f"needs a passwd entry for uid {BOB}" in host.sh(BOB, up(origin), 1)
    host.sh(0, "chmod 600 /tmp/fuse")
    assert host.sh(ALICE, up(origin), 1) == "larder: only root may open /dev/fuse on this host; use sudo, or --s3 without --mount\n"
    assert host.sh(ALICE, f"ls -A; ls -A /tmp/larder-{ALICE}") == "mnt\n"


def test_a_group_may_inspect_and_load_and_nothing_more(host, origin, instance):
    origin.put("a", b"stored")
    assert "no such group" in instance.try_up(s3_dataset(origin.endpoint), ["--group=no-such-group"]).stderr
    instance.start(s3_dataset(origin.endpoint), ["--group=users"])
    for command in "status", "ls -l data", "stat data:/a", "load data", "jobs":
        host.sh(BOB, f"larder {command} --instance {instance.name}", groups="users")
    for command in "cat data:/a", "evict data", "sync data", "scrub", "drain", "pending", "lost data", "bench", "down", "upgrade":
        assert "with sudo" in host.sh(BOB, f"larder {command} --instance {instance.name}", 1, groups="users")
    assert "belongs to root" in host.sh(BOB, f"larder status --instance {instance.name}", 1)
    assert instance.json("stat", "data:/a")["cached_bytes"] == len(b"stored")


def test_the_caller_of_sudo_may_use_the_datasets_and_nothing_more(host, origin, instance, monkeypatch):
    def larder(user, command, status=0):
        return host.sh(user, f"larder {command} --instance {instance.name}", status)

    origin.put("a", b"stored")
    monkeypatch.setenv("SUDO_UID", str(ALICE))
    instance.start(s3_dataset(origin.endpoint))
    assert larder(ALICE, "cat data:/a") == "stored"
    for command in "status", "ls -l data", "load data", "evict data", "sync data", "tag data prod", "ls data@prod", "pending", "jobs":
        larder(ALICE, command)
    for command in "scrub", "drain", "bench", "down", "upgrade", "apply", "mount data mnt", "pending --orphan all --discard":
        assert "sudo" in larder(ALICE, command, 1), command
    assert "belongs to root" in larder(BOB, "status", 1)
    said = host.sh(ALICE, "larder doctor")
    assert "the running instance is root's" in said and "up as root" not in said


def test_a_mount_that_could_not_be_unmounted_is_refused(host, origin):
    host.sh(0, "cd /tmp; mkdir upper work; mount -t overlay overlay -o lowerdir=/etc,upperdir=upper,workdir=work /etc; rm /etc/mtab")
    assert "cannot unmount without /etc/mtab" in host.sh(ALICE, up(origin), 1)
