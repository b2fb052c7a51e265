"""Debian's docker-registry, and ORAS as its client."""

import contextlib
import json
import pathlib
import subprocess
from collections.abc import Iterator

import programs
from cloud_servers import daemon
from engine_programs import conda
from ports import free_port

ORAS = "1.2.3"


@contextlib.contextmanager
def docker_registry(folder: pathlib.Path, **settings: object) -> Iterator[str]:
    """Yields its HOST:PORT."""
    port = free_port()
    (folder / "registry.json").write_text(json.dumps({"version": "0.1", "http": {"addr": f"127.0.0.1:{port}"},
                                                      "storage": {"filesystem": {"rootdirectory": f"{folder}/registry"}}, **settings}))
    with daemon(folder, port, programs.docker_registry(), "serve", folder / "registry.json",
                AWS_CA_BUNDLE=""):  # with one, its S3 driver panics
        yield f"127.0.0.1:{port}"


def oras(directory: pathlib.Path, *words: str) -> str:
    return subprocess.check_output([conda("oras", ORAS) / "bin/oras", *words, "--plain-http"], cwd=directory, text=True,
                                   env={"HOME": str(directory)})
