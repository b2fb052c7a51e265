"""Training jobs that resume from their last checkpoint: training_jobs.py JOB DIRECTORY STEPS SECONDS_PER_STEP."""
import pathlib
import shutil
import sys
import time

import torch


def trainer(directory, steps, seconds, vocabulary=4096):
    import transformers  # noqa: PLC0415

    class Pace(transformers.TrainerCallback):
        def on_train_begin(self, _args, state, _control, **_):
            print("resumed", state.global_step, flush=True)

        def on_save(self, _args, state, _control, **_):
            print("saved", state.global_step, flush=True)

        def on_step_end(self, *_, **__):
            time.sleep(seconds)

    model = transformers.GPT2LMHeadModel(transformers.GPT2Config(n_layer=1, n_head=2, n_embd=64, vocab_size=vocabulary,
                                                                 n_positions=8))
    rows = [{"input_ids": list(range(n, n + 8)), "labels": list(range(n, n + 8))} for n in range(64)]
    arguments = transformers.TrainingArguments(directory, max_steps=steps, save_steps=1, save_total_limit=2, use_cpu=True,
                                               report_to=[], disable_tqdm=True)
    transformers.Trainer(model, arguments, train_dataset=rows, callbacks=[Pace()]).train(
        resume_from_checkpoint=any(directory.glob("checkpoint-*")))


def sharded(directory, steps, seconds):
    import torch.distributed.checkpoint as checkpoint  # noqa: PLC0415

    done = max((int(path.parent.name) for path in directory.glob("*/.metadata")), default=0)
    state = {"weights": torch.zeros(1 << 20)}
    if done:
        checkpoint.load(state, checkpoint_id=directory / str(done))
    assert state["weights"].eq(done).all()
    print("resumed", done, flush=True)
    for step in range(done + 1, steps + 1):
        time.sleep(seconds)
        state["weights"] += 1
        checkpoint.save(state, checkpoint_id=directory / str(step))
        shutil.rmtree(directory / str(step - 1), ignore_errors=True)


def large_trainer(directory, steps, seconds):
    """A checkpoint has 240 MiB."""
    trainer(directory, steps, seconds, 320 << 10)


def distributed(directory, steps, seconds):
    """One of several ranks, each with 80 MiB."""
    import torch.distributed.checkpoint as checkpoint  # noqa: PLC0415

    torch.distributed.init_process_group("gloo")
    rank = torch.distributed.get_rank()
    done = max((int(path.parent.name) for path in directory.glob("*/.metadata")), default=0)
    initial = torch.arange(20 << 20, dtype=torch.int32) + rank
    state = {f"shard-{rank}": initial.clone()}
    if done:
        checkpoint.load(state, checkpoint_id=directory / str(done))
    assert state[f"shard-{rank}"].equal(initial + done)
    print("resumed", done, flush=True)
    for step in range(done + 1, steps + 1):
        time.sleep(seconds)
        state[f"shard-{rank}"] += 1
        checkpoint.save(state, checkpoint_id=directory / str(step))
        if rank == 0 and step > 1:
            shutil.rmtree(directory / str(step - 1))
        print("saved", step, flush=True)
    torch.distributed.destroy_process_group()


def plain(directory, steps, seconds):
    path = directory / "last.pt"
    weights = torch.load(path) if path.exists() else torch.zeros(2 << 20)
    done = int(weights[0])
    assert weights.eq(done).all()
    print("resumed", done, flush=True)
    with open(directory / "metrics.csv", "w", buffering=1) as metrics:
        for step in range(done + 1, steps + 1):
            time.sleep(seconds)
            weights += 1
            print(step, file=metrics)
            print("saving", step, flush=True)
            torch.save(weights, path)
            print("saved", step, flush=True)


if __name__ == "__main__":
    JOBS = {job.__name__: job for job in (trainer, large_trainer, sharded, distributed, plain)}
    JOBS[sys.argv[1]](pathlib.Path(sys.argv[2]), int(sys.argv[3]), float(sys.argv[4]))
