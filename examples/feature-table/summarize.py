"""Prints the row count and mean score of a feature table. Usage: summarize.py FEATURES_DIRECTORY"""
import sys

import duckdb

print(*duckdb.read_parquet(f"{sys.argv[1]}/*.parquet").aggregate("count(*), avg(score)").fetchall()[0])
