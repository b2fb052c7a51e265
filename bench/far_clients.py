"""The clients of far.py, in an environment with PyTorch. Each line of input names one and its arguments, and runs in a new process.

It prints its seconds, without imports, and a checksum of what it has loaded. A copy into one buffer stands for the copy to a GPU.
"""

import concurrent.futures
import json
import multiprocessing
import pathlib
import sys
import time
import urllib.parse
import zlib
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import awscrt.auth
import awscrt.http
import awscrt.s3
import safetensors
import torch
from runai_model_streamer import SafetensorsStreamer
from transformers import LlamaConfig, LlamaModel

HIDDEN, INNER, LAYERS, RANKS = 2048, 8192, 6, 4  # the layers of a Llama with a billion parameters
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


def pretrained(name: str, hub_cache: str | None = None) -> int:
    return copy_all(LlamaModel.from_pretrained(name, cache_dir=hub_cache, dtype=torch.bfloat16).state_dict().values())


def slices(directory: str, rank: int) -> Iterator[Any]:
    """Tensor parallelism splits the output projections by columns, and the others by rows."""
    for path in sorted(pathlib.Path(directory).glob("*.safetensors")):
        with safetensors.safe_open(path, "pt") as shard:
            for name in sorted(shard.keys()):
                yield shard.get_tensor(name).chunk(RANKS, int("o_proj" in name or "down_proj" in name))[rank]


def one_rank(directory: str, rank: int) -> int:
    torch.set_num_threads(1)
    return copy_all(slices(directory, rank))


def ranks(directory: str) -> int:
    with concurrent.futures.ProcessPoolExecutor(RANKS, FORK) as pool:
        return sum(pool.map(one_rank, [directory] * RANKS, range(RANKS)))


def streamer(*urls: str) -> int:
    with SafetensorsStreamer() as files:
        files.stream_files(list(urls))
        return copy_all(tensor for _, tensor in files.get_tensors())


def upload(path: str, url: str) -> int:
    """With the client's defaults, which s3torchconnector has too."""
    target = urllib.parse.urlsplit(url)
    signing = awscrt.s3.create_default_s3_signing_config(
        region="us-east-1", credential_provider=awscrt.auth.AwsCredentialsProvider.new_environment())
    client = awscrt.s3.S3Client(region="us-east-1", tls_mode=awscrt.s3.S3RequestTlsMode.DISABLED, signing_config=signing)
    headers = awscrt.http.HttpHeaders([("Host", target.netloc), ("Content-Length", str(pathlib.Path(path).stat().st_size))])
    request = client.make_request(type=awscrt.s3.S3RequestType.PUT_OBJECT, request=awscrt.http.HttpRequest("PUT", target.path, headers),
                                  send_filepath=path)
    request.finished_future.result()
    return 0


CLIENTS: dict[str, Callable[..., int]] = {"save": save, "pretrained": pretrained, "ranks": ranks, "streamer": streamer, "upload": upload}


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
