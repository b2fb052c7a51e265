"""Runs under a Python with PyTorch: torch_builds.py SEED KERNELS CACHE_DIR:BUILDS...

Each cache directory gets a series of builds, all series at once. A build is a new process that compiles a function, and compares its
result with that of eager mode. Prints a line for each build, and one when a series has ended.
"""
import multiprocessing
import os
import random
import sys

import torch
from torch._dynamo.utils import counters
from torch._inductor.utils import clear_caches


def compile_and_check(kernel: int) -> None:
    def function(x: torch.Tensor) -> torch.Tensor:
        return (x * (kernel + 2) + 1).relu().sum(1)
    x = torch.arange(-64, 64).reshape(8, 16)
    if not torch.equal(torch.compile(function)(x), function(x)):
        raise RuntimeError(f"kernel {kernel} has a wrong result")


def build(kernel: int) -> None:
    compile_and_check(kernel)
    print("hit" if counters["inductor"]["fxgraph_cache_hit"] else "miss", kernel, flush=True)


def series(directory: str, kernels: list[int]) -> None:
    os.environ["TORCHINDUCTOR_CACHE_DIR"] = directory
    for kernel in kernels:
        process = multiprocessing.get_context("fork").Process(target=build, args=(kernel,))
        process.start()
        process.join()
        if process.exitcode:
            print("failed", kernel, flush=True)
    print("ended", directory, flush=True)


def main(seed: str, kernel_count: str, *plans: str) -> None:
    compile_and_check(-1)  # the builds inherit the imports, and the precompiled header
    torch.compiler.reset()
    clear_caches()
    counters.clear()
    rng = random.Random(seed)
    for directory, _, builds in (plan.rpartition(":") for plan in plans):
        kernels = [0 if rng.random() < 0.3 else rng.randrange(int(kernel_count)) for _ in range(int(builds))]
        multiprocessing.get_context("fork").Process(target=series, args=(directory, kernels)).start()


if __name__ == "__main__":
    main(*sys.argv[1:])
