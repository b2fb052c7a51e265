"""Usage: mount_ray.py MOUNT/PREFIX. Every Ray node needs the mount at the same path."""
import sys

import ray

ray.init(include_dashboard=False)
table = ray.data.read_parquet(sys.argv[1])
result = table.count(), sum(batch["amount"].sum() for batch in table.iter_batches(batch_size=100_000))
ray.shutdown()
print(*result)
