"""A PyTorch job that resumes from its newest checkpoint: training.py DIRECTORY [STEPS].

With STEPS it stops after so many more, and checks that the weights equal those of a run that was never interrupted.
"""

import itertools
import os
import pathlib
import sys
import time

import torch

CHECKPOINT_STEPS = 5


class Training:
    def __init__(self) -> None:
        torch.manual_seed(1)
        self.model = torch.nn.Sequential(torch.nn.Linear(32, 256), torch.nn.ReLU(), torch.nn.Dropout(0.1), torch.nn.Linear(256, 1))
        self.optimizer = torch.optim.Adam(self.model.parameters())
        self.step = 0

    def advance(self) -> None:
        inputs = torch.randn(64, 32)
        self.optimizer.zero_grad()
        torch.nn.functional.mse_loss(self.model(inputs), inputs.sum(1, keepdim=True)).backward()
        self.optimizer.step()
        self.step += 1

    def save(self, directory: pathlib.Path) -> None:
        with open(directory / "saving", "wb") as out:
            torch.save({"model": self.model.state_dict(), "optimizer": self.optimizer.state_dict(), "random": torch.get_rng_state(),
                        "step": self.step}, out)
            out.flush()
            os.fsync(out.fileno())
        (directory / "saving").rename(directory / f"checkpoint-{self.step:06}.pt")

    def load(self, path: pathlib.Path) -> None:
        state = torch.load(path)
        self.model.load_state_dict(state["model"])
        self.optimizer.load_state_dict(state["optimizer"])
        torch.set_rng_state(state["random"])
        self.step = state["step"]


def main() -> None:
    torch.set_num_threads(1)
    directory, job = pathlib.Path(sys.argv[1]), Training()
    for path in sorted(directory.glob("checkpoint-*.pt")):  # each must be whole
        job.load(path)
    print(f"resuming at step {job.step}", flush=True)
    for _ in range(int(sys.argv[2])) if sys.argv[2:] else itertools.count():
        job.advance()
        if job.step % CHECKPOINT_STEPS == 0:
            job.save(directory)
            time.sleep(1)
    reference = Training()
    while reference.step < job.step:
        reference.advance()
    assert all(torch.equal(a, b) for a, b in zip(job.model.parameters(), reference.model.parameters(), strict=True))


if __name__ == "__main__":
    main()
