"""spark_iceberg_reader.py ENDPOINT: each line of its input is the metadata file of an Iceberg table, whose rows it prints."""
import sys

from pyspark.sql import SparkSession

spark = SparkSession.builder.config(map={
    "spark.sql.catalog.default_iceberg": "org.apache.iceberg.spark.SparkCatalog",
    "spark.sql.catalog.default_iceberg.type": "hadoop",
    "spark.sql.catalog.default_iceberg.warehouse": "unused",
    "spark.hadoop.fs.s3.impl": "org.apache.hadoop.fs.s3a.S3AFileSystem",
    "spark.hadoop.fs.s3a.endpoint": sys.argv[1],
    "spark.hadoop.fs.s3a.path.style.access": "true"}).getOrCreate()
for line in sys.stdin:
    print("rows", *(row[0] for row in spark.read.format("iceberg").load(line.strip()).collect()), flush=True)
