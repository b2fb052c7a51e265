"""Reads by path and as a Hive metastore table. Usage: s3_spark.py s3://DATASET/PREFIX [s3://DATASET/COPY], with hadoop-aws."""
import os
import sys

from pyspark.sql import SparkSession

spark = (SparkSession.builder.enableHiveSupport()
         .config("spark.hadoop.fs.s3a.endpoint", os.environ["AWS_ENDPOINT_URL"])
         .config("spark.hadoop.fs.s3a.path.style.access", "true").getOrCreate())
path = sys.argv[1].replace("s3://", "s3a://")
if not spark.catalog.tableExists("sales"):
    spark.catalog.createTable("sales", path, "parquet")
spark.catalog.recoverPartitions("sales")
if sys.argv[2:]:
    spark.table("sales").write.partitionBy("year").mode("overwrite").parquet(sys.argv[2].replace("s3://", "s3a://"))
print(spark.read.parquet(path).count(), spark.sql("SELECT sum(amount) FROM sales").first()[0])
