"""Usage: mount_pytorch.py MOUNT/PREFIX"""
import pathlib
import sys

import pyarrow.parquet
import torch


def load(path: pathlib.Path) -> torch.Tensor:
    return torch.tensor(pyarrow.parquet.read_table(path)["amount"].to_numpy())


if __name__ == "__main__":
    files = sorted(pathlib.Path(sys.argv[1]).glob("*/*.parquet"))
    amounts = torch.cat(list(torch.utils.data.DataLoader(files, batch_size=None, shuffle=True, num_workers=2, collate_fn=load)))
    print(len(amounts), int(amounts.sum()))
