"""One rank of a PyTorch job that saves or restores a sharded checkpoint: checkpoint.py save|restore DIRECTORY."""

import sys

import torch
import torch.distributed as dist
import torch.distributed.checkpoint as checkpoint
from torch.distributed.device_mesh import init_device_mesh
from torch.distributed.tensor import Shard, distribute_tensor

action, directory = sys.argv[1:]
dist.init_process_group("gloo")
mesh = init_device_mesh("cpu", (dist.get_world_size(),))
weights = torch.rand(3072, 6144, generator=torch.Generator().manual_seed(1))
if action == "save":
    checkpoint.save({"weights": distribute_tensor(weights, mesh, [Shard(0)])}, checkpoint_id=directory)
else:  # sharded the other way, so that each rank reads the files of all
    state = {"weights": distribute_tensor(torch.zeros_like(weights), mesh, [Shard(1)])}
    checkpoint.load(state, checkpoint_id=directory)
    assert torch.equal(state["weights"].full_tensor(), weights)
dist.destroy_process_group()
