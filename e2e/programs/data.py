"""What people keep in datasets, written and read by the libraries that they use for it.

usage: data.py make DIR     writes a file of each kind
       data.py KIND DIR     reads it as a program would, and prints a sum of what it got
"""

import hashlib
import pathlib
import subprocess
import sys

import imageio_ffmpeg
import numpy
import pyarrow
import pyarrow.compute
import pyarrow.dataset
import pyarrow.parquet
import safetensors
import safetensors.numpy
import torch

ROWS, FRAMES, SECONDS = 300_000, 25, 20


def digest(*parts):
    return hashlib.sha256(b"".join(bytes(part) for part in parts)).hexdigest()


def table():
    rng = numpy.random.default_rng(1)
    return pyarrow.table({"n": numpy.arange(ROWS), "x": rng.random(ROWS), "word": [f"word {i % 977}" for i in range(ROWS)]})


def make(folder):
    rng = numpy.random.default_rng(2)
    pyarrow.parquet.write_table(table(), folder / "rows.parquet", row_group_size=ROWS // 10)
    with pyarrow.ipc.new_file(folder / "rows.arrow", table().schema) as out:
        out.write_table(table(), max_chunksize=ROWS // 10)
    tensors = {f"layer.{i}": rng.random((512, 1024), dtype=numpy.float32) for i in range(12)}
    safetensors.numpy.save_file(tensors, folder / "model.safetensors")
    torch.save({name: torch.from_numpy(value) for name, value in tensors.items()}, folder / "model.pt")
    numpy.save(folder / "array.npy", rng.random((3000, 1000)))
    subprocess.run([imageio_ffmpeg.get_ffmpeg_exe(), "-v", "error", "-f", "lavfi", "-i", f"testsrc=duration={SECONDS}:size=640x360:rate={FRAMES}",
                    "-c:v", "mpeg4", "-q:v", "2", folder / "film.mp4"], check=True)


def parquet(folder):
    """One column of some row groups, then a filter over all."""
    file = pyarrow.parquet.ParquetFile(folder / "rows.parquet", memory_map=True)
    some = [file.read_row_group(i, columns=["x"]).column("x").to_numpy() for i in (7, 2, 9)]
    found = pyarrow.dataset.dataset(folder / "rows.parquet").to_table(filter=pyarrow.compute.field("word") == "word 5")
    return digest(*some, found.column("n").to_numpy())


def arrow(folder):
    with pyarrow.memory_map(str(folder / "rows.arrow")) as source:
        file = pyarrow.ipc.open_file(source)
        return digest(*(file.get_batch(i).column(1).to_numpy() for i in reversed(range(file.num_record_batches))))


def tensors(folder):
    with safetensors.safe_open(folder / "model.safetensors", framework="numpy") as file:
        return digest(*(file.get_tensor(name) for name in sorted(file.keys(), reverse=True)), file.get_slice("layer.3")[100:200, 5:9].copy())


def pytorch(folder):
    """In four processes of a DataLoader, and a tensor that is a map of the file."""
    state = torch.load(folder / "model.pt")
    array = torch.from_numpy(numpy.load(folder / "array.npy", mmap_mode="c"))
    batches = torch.utils.data.DataLoader(torch.utils.data.TensorDataset(array), batch_size=64, num_workers=8)
    return digest(*(state[name].numpy() for name in sorted(state)), *(batch.sum(dim=1).numpy() for batch, in batches))


def memmap(folder):
    array = numpy.load(folder / "array.npy", mmap_mode="r")
    return digest(array[::7, ::3].copy(), array[2999], numpy.asarray(array.sum()))


def film(folder):
    """Frames here and there."""
    seen = []
    for second in (17.2, 3.4, 11.0, 0.0, 19.5):
        seen.append(subprocess.run([imageio_ffmpeg.get_ffmpeg_exe(), "-v", "error", "-ss", str(second), "-i", folder / "film.mp4", "-frames:v",
                                    "5", "-f", "framemd5", "-"], stdout=subprocess.PIPE, check=True).stdout)
    return digest(*seen)


if __name__ == "__main__":
    print({f.__name__: f for f in (make, parquet, arrow, tensors, pytorch, memmap, film)}[sys.argv[1]](pathlib.Path(sys.argv[2])))
