"""Debian's MooseFS with its defaults: one master, one chunkserver and a mount, in a network namespace of their own."""
import contextlib
import importlib
import pathlib
import shutil
import subprocess
import sys
from collections.abc import Iterator

import programs
import writes
from context import Context

HOST = "10.70.0.1"  # the master refuses a chunkserver on 127.0.0.1
CHUNKSERVER_PORT, CLIENT_PORT = 9420, 9421


def start(stack: contextlib.ExitStack, folder: pathlib.Path, program: str, settings: dict[str, object]) -> None:
    data = folder / program
    data.mkdir(exist_ok=True)
    settings = settings | {"WORKING_USER": "root", "WORKING_GROUP": "root", "DATA_PATH": data}
    (folder / f"{program}.cfg").write_text("".join(f"{name} = {value}\n" for name, value in settings.items()))
    process = subprocess.Popen([program, "-f", "-c", folder / f"{program}.cfg"], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
    stack.callback(programs.end, process)


@contextlib.contextmanager
def mounted(ctx: Context) -> Iterator[pathlib.Path]:
    if not all(map(shutil.which, ("mfsmaster", "mfschunkserver", "mfsmount"))):
        raise programs.Missing("MooseFS is not installed (apt-get install moosefs-master moosefs-chunkserver moosefs-client)")
    sys.path.append(str(pathlib.Path(__file__).resolve().parents[1] / "e2e/support"))
    with writes.directory(ctx) as folder, contextlib.ExitStack() as stack:
        stack.callback(importlib.import_module("network").Network().end)
        subprocess.run(["ip", "address", "add", f"{HOST}/32", "dev", "lo"], check=True)
        for name in ("mfsmaster", "chunks", "mount"):
            (folder / name).mkdir()
        (folder / "mfsmaster/metadata.mfs").write_text("MFSM NEW")
        (folder / "exports").write_text("* / rw,alldirs,maproot=0\n")
        (folder / "disks").write_text(f"{folder}/chunks\n")
        start(stack, folder, "mfsmaster", {"EXPORTS_FILENAME": folder / "exports"})
        programs.wait_until("mfsmaster", lambda: programs.answers(CLIENT_PORT, HOST))
        start(stack, folder, "mfschunkserver",
              {"MASTER_HOST": HOST, "MASTER_PORT": CHUNKSERVER_PORT, "HDD_CONF_FILENAME": folder / "disks"})
        mount = folder / "mount"
        stack.callback(programs.end, subprocess.Popen(["mfsmount", mount, "-f", "-H", HOST], stdout=subprocess.DEVNULL,
                                                      stderr=subprocess.DEVNULL))
        stack.callback(programs.unmount, mount)
        programs.wait_until("MooseFS to have room", lambda: programs.is_mounted(mount) and shutil.disk_usage(mount).free > 0, 60)
        writes.write_file(mount / "first", writes.MIB)
        yield mount
