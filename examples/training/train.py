"""Fits a linear model, and resumes from the last checkpoint. Usage: train.py SAMPLES CHECKPOINTS EPOCHS"""
import os
import pathlib
import random
import sys

import numpy

shards, checkpoints = sorted(pathlib.Path(sys.argv[1]).glob("*.npy")), pathlib.Path(sys.argv[2])
latest = max(checkpoints.glob("epoch-*.npy"), default=None)
done = int(latest.stem.removeprefix("epoch-")) if latest else 0
weights = numpy.load(latest) if latest else numpy.zeros(numpy.load(shards[0]).shape[1] - 1)

for epoch in range(done + 1, int(sys.argv[3]) + 1):
    for shard in random.Random(epoch).sample(shards, len(shards)):
        rows = numpy.load(shard)
        inputs, labels = rows[:, :-1], rows[:, -1]
        weights -= 0.1 * inputs.T @ (inputs @ weights - labels) / len(rows)
    # The rename is atomic, so a crash leaves either a whole checkpoint or none.
    with open(checkpoints / "partial", "wb") as file:
        numpy.save(file, weights)
        file.flush()
        os.fsync(file.fileno())
    (checkpoints / "partial").rename(checkpoints / f"epoch-{epoch:06}.npy")
    print("epoch", epoch)
