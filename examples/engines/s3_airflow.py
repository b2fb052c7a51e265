"""A DAG that waits for CSV files and sums them. Usage: s3_airflow.py s3://DATASET/PREFIX

It needs AIRFLOW_CONN_LARDER='{"conn_type": "aws", "extra": {"endpoint_url": "http://..."}}', a database (airflow db migrate),
and this file in the DAGs folder.
"""
import csv
import sys

from airflow.providers.amazon.aws.hooks.s3 import S3Hook
from airflow.providers.amazon.aws.sensors.s3 import S3KeySensor
from airflow.providers.standard.operators.python import PythonOperator
from airflow.sdk import DAG


def total(params: dict[str, str]) -> list[int]:
    s3 = S3Hook("larder")
    bucket, prefix = s3.parse_s3_url(params["table"])
    amounts = [int(row["amount"]) for key in s3.list_keys(bucket, f"{prefix}/")
               for row in csv.DictReader(s3.read_key(key, bucket).splitlines())]
    return [len(amounts), sum(amounts)]


with DAG("sales", params={"table": "s3://data/sales"}) as dag:
    wait = S3KeySensor(task_id="wait", aws_conn_id="larder", bucket_key="{{ params.table }}/*.csv", wildcard_match=True)
    wait >> PythonOperator(task_id="total", python_callable=total)

if __name__ == "__main__":
    print(*dag.test(run_conf={"table": sys.argv[1]}).get_task_instance("total").xcom_pull("total"))
