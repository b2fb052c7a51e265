"""Writes the inputs of all worked examples, to be copied into a bucket. Usage: make_data.py DIRECTORY"""
import os
import sys

import duckdb
import numpy

for name in "model", "samples", "raw", "features":
    os.makedirs(f"{sys.argv[1]}/{name}")
os.chdir(sys.argv[1])
rng = numpy.random.default_rng(1)
numpy.save("model/embeddings.npy", rng.random((50_000, 256), dtype=numpy.float32))
for shard in range(32):
    inputs = rng.normal(size=(4000, 4))
    numpy.save(f"samples/{shard:02}.npy", numpy.column_stack([inputs, inputs @ [1, 2, 3, 4]]))
duckdb.execute("COPY (SELECT 2024 + n % 3 AS year, n AS amount FROM range(300000) t(n)) TO 'sales' (FORMAT parquet, PARTITION_BY year)")
for day in "monday", "tuesday":
    duckdb.sql("SELECT n // 2 AS id, n // 2 % 10 AS amount FROM range(2000) t(n)").write_csv(f"raw/{day}.csv")
duckdb.sql("SELECT n AS user_id, n % 5 AS score FROM range(1000) t(n)").write_parquet("features/part-0.parquet")
