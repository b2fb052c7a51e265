"""The last part of `make run`: three nodes read one model, and the store sends it once. Usage: peer_demo.py BUILD"""
import concurrent.futures
import hashlib
import os
import pathlib
import sys
import tempfile

import peer_cluster

MIB = 1 << 20


def show(c: peer_cluster.Cluster) -> None:
    c.start_store("--synthetic", f"bucket/model.bin:{128 * MIB}")
    c.serve()
    with concurrent.futures.ThreadPoolExecutor(len(c.nodes)) as pool:
        digests = list(pool.map(lambda node: hashlib.sha256((node.mount / "model.bin").read_bytes()).hexdigest(), c.nodes))
    for number, digest in enumerate(digests, 1):
        status = c.nodes[number - 1].status()
        print(f"  node {number}: {status['source_bytes'] // MIB:3} MiB from the store, "
              f"{status['peer_bytes'] // MIB:3} MiB from peers, SHA-256 {digest[:12]}")
    print(f"  the store sent {c.store_bytes() // MIB} MiB")


def main() -> None:
    print("\nThree nodes (larder up --nodes 3) read one cold model of 128 MiB at the same time:", flush=True)
    with tempfile.TemporaryDirectory(dir="/var/tmp", prefix="larder-demo-") as folder:
        os.chmod(folder, 0o755)
        try:
            with peer_cluster.cluster(pathlib.Path(sys.argv[1]).resolve(), pathlib.Path(folder), f"demo-{os.getpid()}", 3, "512Mi") as c:
                show(c)
        except (RuntimeError, TimeoutError) as error:
            print(f"  this part failed; it needs network namespaces: {error}")


if __name__ == "__main__":
    main()
