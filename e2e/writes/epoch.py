"""Reads one shuffled epoch with a PyTorch DataLoader, and prints the SHA-256 of each sample as JSON: epoch.py DIRECTORY."""
import hashlib
import json
import pathlib
import sys

import torch


class Samples(torch.utils.data.Dataset):
    def __init__(self, top: pathlib.Path) -> None:
        self.top, self.names = top, sorted(str(path.relative_to(top)) for path in top.rglob("*.bin"))

    def __len__(self) -> int:
        return len(self.names)

    def __getitem__(self, index: int) -> tuple[str, torch.Tensor]:
        name = self.names[index]
        return name, torch.frombuffer(bytearray((self.top / name).read_bytes()), dtype=torch.uint8)


if __name__ == "__main__":
    loader = torch.utils.data.DataLoader(Samples(pathlib.Path(sys.argv[1])), batch_size=32, shuffle=True, num_workers=4)
    print(json.dumps([(name, hashlib.sha256(bytes(sample.tolist())).hexdigest())
                      for names, batch in loader for name, sample in zip(names, batch, strict=True)]))
