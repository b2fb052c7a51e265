"""Tables that were created and are committed to directly on a real MinIO, read with only the endpoint changed."""
import os
import subprocess

import pytest

from harness import ROOT, build_dir
from test_gateway import KEYS
from test_gateway_buckets import BUCKET, store, up_without_mount  # noqa: F401

# ruff: noqa: F811
pytestmark = pytest.mark.heavy
COMMITS = os.environ.get("LARDER_COMMITS", "200")


@pytest.mark.parametrize("table_format", ["delta", "lance", "iceberg", "duckdb"])
def test_no_query_is_stale_or_fails_while_another_writer_commits(store, instance, monkeypatch, table_format):
    subprocess.run(["sh", ROOT / "mk/venv.sh", build_dir(), "tables", ROOT / "e2e/gateway/tables-requirements.txt"], check=True)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEYS[0])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", KEYS[1])
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    up_without_mount(instance, f"s3://{BUCKET}", "--endpoint-url", store.meta.endpoint_url)
    subprocess.run([build_dir() / "tables/bin/python", ROOT / "e2e/gateway/table_follower.py", table_format, f"s3://{BUCKET}/wh/t",
                    store.meta.endpoint_url, instance.endpoint, *KEYS, COMMITS], check=True, timeout=1800)
    assert instance.metric("larder_s3_sent_bytes_total") > 0
    assert instance.metric("larder_s3_requests_total", status="5xx") == 0
