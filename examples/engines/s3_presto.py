"""Usage: SQL_SERVER=HOST:PORT s3_presto.py s3://DATASET/PREFIX, with the catalog presto.properties."""
import os
import sys

import prestodb

host, port = os.environ["SQL_SERVER"].split(":")
cursor = prestodb.dbapi.connect(host, int(port), user="example", catalog="larder", schema="example").cursor()
location = sys.argv[1].replace("'", "''")
for statement in ("CREATE SCHEMA IF NOT EXISTS example",
                  "CREATE TABLE IF NOT EXISTS sales (id bigint, amount bigint, year int) "
                  f"WITH (format = 'PARQUET', partitioned_by = ARRAY['year'], external_location = '{location}')",
                  "CALL system.sync_partition_metadata('example', 'sales', 'ADD')",
                  "SELECT count(*), sum(amount) FROM sales"):
    cursor.execute(statement)
    rows = cursor.fetchall()
print(*rows[0])
