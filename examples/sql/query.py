"""Runs SQL from standard input, a statement on each line, on the view `sales`. Usage: query.py SALES_DIRECTORY"""
import sys

import duckdb

for line in filter(str.strip, sys.stdin):
    try:
        duckdb.read_parquet(f"{sys.argv[1]}/*/*.parquet", hive_partitioning=True).create_view("sales")  # finds new partitions
        for row in duckdb.execute(line).fetchall():
            print(*row, flush=True)
    except duckdb.Error as error:
        print(error, file=sys.stderr)
