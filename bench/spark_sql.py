"""A Spark driver that runs each line of its input as SQL, and prints the rows and the time as a line of JSON.

Its arguments are settings, as KEY=VALUE. Run it with Python, since spark-submit passes no input on.
"""
import json
import sys
import time

from pyspark.sql import SparkSession

spark = SparkSession.builder.config(map=dict(setting.split("=", 1) for setting in sys.argv[1:])).getOrCreate()
for statement in sys.stdin:
    began = time.monotonic()
    try:
        rows = [list(row) for row in spark.sql(statement).collect()]
        print(json.dumps({"rows": rows, "seconds": time.monotonic() - began}, default=str), flush=True)
    except Exception as error:
        print(json.dumps({"error": str(error)[:6000]}), flush=True)
spark.stop()
