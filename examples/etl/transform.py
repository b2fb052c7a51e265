"""Converts each new CSV file to Parquet, without duplicates and bad rows. Safe to run again. Usage: transform.py RAW CLEAN"""
import pathlib
import sys

import duckdb

for source in sorted(pathlib.Path(sys.argv[1]).glob("*.csv")):
    target = pathlib.Path(sys.argv[2], f"{source.stem}.parquet")
    if target.exists():
        continue
    partial = target.with_name(f"_{source.stem}.partial")
    duckdb.read_csv(str(source)).filter("amount > 0").distinct().write_parquet(str(partial))
    partial.rename(target)
    print(target.name)
