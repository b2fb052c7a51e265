"""Writes the table that the other examples read, and prints its row count and total. Usage: make_table.py DIRECTORY [csv]"""
import sys

import pyarrow
import pyarrow.dataset

rows = range(600_000)
amounts = [n * n % 1_000_003 for n in rows]
table = pyarrow.table({"id": rows, "amount": amounts, "year": [2020 + n % 6 for n in rows]})
pyarrow.dataset.write_dataset(table, sys.argv[1], format=sys.argv[2] if sys.argv[2:] else "parquet",
                              partitioning=["year"], partitioning_flavor="hive")
print(len(rows), sum(amounts))
