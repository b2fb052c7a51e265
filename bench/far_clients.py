"""The clients of the jobs' rows, in an environment with PyTorch. Each line of input names one and its arguments, and runs in a
new process.

It prints its seconds, without imports, and a checksum of what it has loaded. A copy into one buffer stands for the copy to a GPU.
"""

import concurrent.futures
import io
import json
import multiprocessing
import pathlib
import sys
import time
import warnings
import zlib
from collections.abc import Callable, Iterable
from typing import Any

import PIL.Image
import safetensors
import torch
import torch.distributed.checkpoint
from runai_model_streamer import SafetensorsStreamer
from transformers import LlamaConfig, LlamaModel

HIDDEN, INNER = 2048, 8192  # the layers of a Llama with a billion parameters
WORKERS, CLASSES = 8, 100
FORK = multiprocessing.get_context("fork")


class Clock:
    began = 0.0

    @classmethod
    def start(cls) -> None:
        cls.began = time.monotonic()


def empty_model(layers: str) -> Any:
    with torch.device("meta"):
        model = LlamaModel(LlamaConfig(hidden_size=HIDDEN, intermediate_size=INNER, num_hidden_layers=int(layers),
                                       num_key_value_heads=8, vocab_size=256))
    return model.to(torch.bfloat16).to_empty(device="cpu")


def random_model(layers: str) -> Any:
    model = empty_model(layers)
    for tensor in model.state_dict().values():
        tensor.view(torch.int64).random_()
    return model


def checksum_of(tensor: Any) -> int:
    """It covers one value of every 2 KiB."""
    return zlib.crc32(tensor.flatten().view(torch.int16)[::1024].numpy().tobytes())


def save(directory: str, layers: str, shard_size: str = "250MB") -> int:
    random_model(layers).save_pretrained(directory, max_shard_size=shard_size)
    return 0


def copy_all(tensors: Iterable[Any]) -> int:
    device = torch.empty(HIDDEN * INNER, dtype=torch.bfloat16)
    return sum(checksum_of(device[:tensor.numel()].view(tensor.shape).copy_(tensor)) for tensor in tensors)


def pretrained(name: str) -> int:
    return copy_all(LlamaModel.from_pretrained(name, dtype=torch.bfloat16).state_dict().values())


def headers(directory: str) -> int:
    return sum(len(safetensors.safe_open(path, "pt").keys()) for path in pathlib.Path(directory).glob("*.safetensors"))


def pretrained_everywhere(*names: str) -> int:
    with concurrent.futures.ProcessPoolExecutor(len(names), FORK, torch.set_num_threads, (1,)) as pool:
        (checksum,) = set(pool.map(pretrained, names))
    return checksum


def streamer(*urls: str) -> int:
    with SafetensorsStreamer() as files:
        files.stream_files(list(urls))
        return copy_all(tensor for _, tensor in files.get_tensors())


def torch_save(path: str, layers: str) -> int:
    state = random_model(layers).state_dict()
    Clock.start()
    torch.save(state, path)
    return 0


def save_distributed(directory: str, layers: str) -> int:
    state = random_model(layers).state_dict()
    torch.distributed.checkpoint.save(state, checkpoint_id=directory, no_dist=True)
    return sum(map(checksum_of, state.values()))


def resume(directory: str, layers: str, ranks: str = "1") -> int:
    """One of several ranks takes its share of the tensors, whole."""
    state = {name: tensor.zero_() for name, tensor in list(empty_model(layers).state_dict().items())[::int(ranks)]}
    Clock.start()
    torch.distributed.checkpoint.load(state, checkpoint_id=directory, no_dist=True)
    return sum(map(checksum_of, state.values()))


def image_paths(directory: str, count: str) -> list[pathlib.Path]:
    return [pathlib.Path(directory, str(i % CLASSES), f"{i}.jpg") for i in range(int(count))]


def save_images(directory: str, count: str) -> int:
    encoded = io.BytesIO()
    noise = torch.randint(256, (160, 160, 3), dtype=torch.uint8).numpy()
    PIL.Image.fromarray(noise).resize((500, 500)).save(encoded, "JPEG", quality=80)
    for path in image_paths(directory, count):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(encoded.getvalue() + path.name.encode())
    return 0


def decode(paths: list[pathlib.Path]) -> int:
    contents = [path.read_bytes() for path in paths]
    for content in contents:
        image = PIL.Image.open(io.BytesIO(content))
        image.draft("RGB", (250, 250))
        image.load()
    return sum(map(zlib.crc32, contents))


def epoch(directory: str, count: str) -> int:
    return sum(torch.utils.data.DataLoader(image_paths(directory, count), 16, shuffle=True, num_workers=WORKERS, collate_fn=decode,
                                           multiprocessing_context=FORK))


CLIENTS: dict[str, Callable[..., int]] = {client.__name__: client for client in (
    save, pretrained, headers, pretrained_everywhere, streamer, torch_save, save_distributed, resume, save_images, epoch)}


def timed(name: str, *arguments: str) -> tuple[float, int]:
    Clock.start()
    checksum = CLIENTS[name](*arguments)
    return time.monotonic() - Clock.began, checksum


def main() -> None:
    warnings.simplefilter("ignore")
    for line in sys.stdin:
        with concurrent.futures.ProcessPoolExecutor(1, FORK) as pool:
            result = pool.submit(timed, *json.loads(line)).result()
        print("\nresult", *result, flush=True)


if __name__ == "__main__":
    main()
