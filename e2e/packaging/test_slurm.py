"""examples/slurm/job.sh as an ordinary user on Debian's Slurm, with two nodes that each have their own /tmp: make test SUITE=packages."""
import contextlib
import hashlib
import os
import shutil
import socket

import pytest
import users
from harness import ROOT, free_port, random_bytes, s3_dataset, wait_for

pytestmark = pytest.mark.heavy
USER = 65534


def configure(folder):
    (folder / "munge.key").write_bytes(os.urandom(128))
    (folder / "munge.key").chmod(0o600)
    nodes = "\n".join(f"NodeName=n{n} NodeHostname=localhost NodeAddr=127.0.0.{n + 1} Port={free_port()}" for n in (1, 2))
    (folder / "slurm.conf").write_text(f"""ClusterName=test
SlurmctldHost={socket.gethostname().partition('.')[0]}(127.0.0.1)
SlurmctldPort={free_port()}
AuthInfo=socket={folder}/munge.socket
ProctrackType=proctrack/linuxproc
MailProg=/bin/true
StateSaveLocation={folder}/state
SlurmctldPidFile={folder}/controller.pid
SlurmctldLogFile={folder}/controller.log
SlurmdSpoolDir={folder}/spool-%n
SlurmdPidFile={folder}/%n.pid
SlurmdLogFile={folder}/%n.log
{nodes}
PartitionName=all Nodes=ALL Default=YES
""")


def test_the_nodes_of_a_job_share_one_cache(folder, origin):
    assert not any(name.startswith(("eth", "en", "wl")) for _, name in socket.if_nameindex()), "Slurm listens on all: use SUITE=packages"
    model = random_bytes(64 << 20, 1)
    origin.put("model", model)
    origin.reset()
    configure(folder)
    (folder / "datasets.yaml").write_text(s3_dataset(origin.endpoint))
    shutil.copy(ROOT / "examples/slurm/job.sh", folder)
    slurm = f"export SLURM_CONF={folder}/slurm.conf CACHE_SIZE=1Gi;"
    with contextlib.ExitStack() as stack:
        stack.callback(lambda: [print(log.read_text()[-2000:]) for log in (*folder.glob("*.log"), *folder.glob("home-*/out"))])
        login, *nodes = (stack.enter_context(users.host(folder)) for _ in range(3))
        files = " ".join(f"--{name}-file={folder}/munge.{name}" for name in ("key", "pid", "log", "seed"))
        login.sh(0, f"{slurm} /usr/sbin/munged --socket={folder}/munge.socket {files}; /usr/sbin/slurmctld")
        for number, node in enumerate(nodes, 1):
            node.sh(0, f"{slurm} /usr/sbin/slurmd -N n{number}")
        wait_for("idle nodes", lambda: login.sh(USER, f"{slurm} sinfo -h -o %D/%t"), holds=lambda said: said == "2/idle\n")
        said = login.sh(USER, f"{slurm} sbatch --wait -N 2 -o out ../job.sh ../datasets.yaml sh -c 'sha256sum $DATA/model'; cat out")
        assert said.count(hashlib.sha256(model).hexdigest()) == 2
        assert origin.stats()["bytes"] < 1.2 * len(model)
        assert not any("larder-job" in node.sh(USER, "ls . /tmp; cat /proc/mounts") for node in nodes)
