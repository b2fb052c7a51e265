"""Trains a small model for three more steps, with checkpoints and TensorBoard logs. Usage: checkpoints.py DIRECTORY"""
import pathlib
import sys

import torch
from torch.utils.tensorboard import SummaryWriter
from transformers import GPT2Config, GPT2LMHeadModel

out = pathlib.Path(sys.argv[1])
torch.manual_seed(0)
state = torch.load(out / "state.pt") if (out / "state.pt").exists() else {}
model = GPT2LMHeadModel.from_pretrained(out / "model") if state else GPT2LMHeadModel(GPT2Config(n_layer=2, n_embd=96))
optimizer = torch.optim.Adam(model.train().parameters())
if state:
    optimizer.load_state_dict(state["optimizer"])
tokens, first = torch.arange(32)[None], state.get("steps", 0)
with SummaryWriter(out / "logs") as log:
    for step in range(first, first + 3):
        optimizer.zero_grad()
        loss = model(tokens, labels=tokens).loss
        loss.backward()
        optimizer.step()
        log.add_scalar("loss", loss.item(), step)
        log.flush()
        model.save_pretrained(out / "model", max_shard_size="10MB")
        torch.save({"steps": step + 1, "optimizer": optimizer.state_dict()}, out / "state.tmp")
        (out / "state.tmp").rename(out / "state.pt")
