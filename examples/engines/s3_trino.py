"""Usage: SQL_SERVER=HOST:PORT s3_trino.py s3://DATASET/PREFIX [s3://DATASET/COPY], with the catalog trino.properties."""
import os
import sys

import trino

cursor = trino.dbapi.connect(f"http://{os.environ['SQL_SERVER']}", user="example", catalog="larder", schema="example").cursor()
layout = "WITH (format = 'PARQUET', partitioned_by = ARRAY['year'], external_location = ?)"
cursor.execute("CREATE SCHEMA IF NOT EXISTS example").fetchall()
cursor.execute(f"CREATE TABLE IF NOT EXISTS sales (id bigint, amount bigint, year int) {layout}", sys.argv[1:2]).fetchall()
cursor.execute("CALL system.sync_partition_metadata('example', 'sales', 'ADD')").fetchall()
if sys.argv[2:]:
    cursor.execute(f"CREATE TABLE copied {layout} AS SELECT * FROM sales", sys.argv[2:]).fetchall()
print(*cursor.execute("SELECT count(*), sum(amount) FROM sales").fetchall()[0])
