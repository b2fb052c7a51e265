"""The clients of far.py, in an environment with PyTorch. Each line of input names one and its arguments, and runs in a new process.

It prints its seconds, without imports, and a checksum of what it has loaded. A copy into one buffer stands for the copy to a GPU.
"""

import concurrent.futures
import json
import multiprocessing
import sys
import time
import zlib
from collections.abc import Callable, Iterable
from typing import Any

import torch
from runai_model_streamer import SafetensorsStreamer
from transformers import LlamaConfig, LlamaModel

HIDDEN, INNER, LAYERS = 2048, 8192, 6  # the layers of a Llama with a billion parameters
FORK = multiprocessing.get_context("fork")


def empty_model() -> Any:
    with torch.device("meta"):
        return LlamaModel(LlamaConfig(hidden_size=HIDDEN, intermediate_size=INNER, num_hidden_layers=LAYERS, num_key_value_heads=8,
                                      vocab_size=256))


def save(directory: str) -> int:
    model = empty_model().to(torch.bfloat16).to_empty(device="cpu")
    for tensor in model.state_dict().values():
        tensor.view(torch.int64).random_()
    model.save_pretrained(directory, max_shard_size="250MB")
    return 0


def copy_all(tensors: Iterable[Any]) -> int:
    """The checksum covers one value of every 2 KiB, in any order of the tensors."""
    device, checksum = torch.empty(HIDDEN * INNER, dtype=torch.bfloat16), 0
    for tensor in tensors:
        copy = device[:tensor.numel()]
        copy.view(tensor.shape).copy_(tensor)
        checksum += zlib.crc32(copy.view(torch.int16)[::1024].numpy().tobytes())
    return checksum


def pretrained(name: str) -> int:
    return copy_all(LlamaModel.from_pretrained(name, dtype=torch.bfloat16).state_dict().values())


def streamer(*urls: str) -> int:
    with SafetensorsStreamer() as files:
        files.stream_files(list(urls))
        return copy_all(tensor for _, tensor in files.get_tensors())


CLIENTS: dict[str, Callable[..., int]] = {"save": save, "pretrained": pretrained, "streamer": streamer}


def timed(name: str, *arguments: str) -> tuple[float, int]:
    began = time.monotonic()
    checksum = CLIENTS[name](*arguments)
    return time.monotonic() - began, checksum


def main() -> None:
    for line in sys.stdin:
        with concurrent.futures.ProcessPoolExecutor(1, FORK) as pool:
            result = pool.submit(timed, *json.loads(line)).result()
        print("\nresult", *result, flush=True)


if __name__ == "__main__":
    main()
