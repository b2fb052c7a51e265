"""Tables that were created and are committed to directly on a real MinIO, read with only the endpoint changed."""
import os
import shutil
import subprocess

import pytest

from harness import ROOT, build_dir
from test_gateway import KEYS
from test_gateway_buckets import BUCKET, listing, store, up_without_mount  # noqa: F401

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


def test_rclone_sync_of_unchanged_files_transfers_nothing(store, instance, folder, monkeypatch):
    """The files were synced directly to the store, so their mtimes and the MD5 of the multipart object are in its metadata."""
    def sync(endpoint, source, target, *options):
        subprocess.run([build_dir() / "venv/bin/rclone", "sync", source, target, "--config=/dev/null", "--s3-provider=Other",
                        "--s3-env-auth", f"--s3-endpoint={endpoint}", "--s3-upload-cutoff=5M", *options], check=True, timeout=300)

    monkeypatch.setenv("AWS_ACCESS_KEY_ID", KEYS[0])
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", KEYS[1])
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    local, copy, remote = folder / "local", folder / "copy", f":s3:{BUCKET}/wh"
    for number in range(39):
        path = local / f"day={number % 5}/{number}.json"
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(os.urandom(number * 100 if number else 11 << 20))
        os.utime(path, (1e9, 1e9 + number))
    shutil.copytree(local, copy)
    sync(store.meta.endpoint_url, local, remote)
    before = listing(store)
    up_without_mount(instance, f"s3://{BUCKET}", "--endpoint-url", store.relay.url, "--write", "WriteThrough")
    for options in ([], ["--checksum"]):
        sync(instance.endpoint, local, remote, *options)
        sync(instance.endpoint, remote, copy, *options)
    assert {value for name, value in instance.metrics().items() if name.startswith("larder_s3_dataset_bytes_total")} == {0}
    assert listing(store) == before
    assert [line for line in store.relay.log if line.startswith(("PUT", "POST", "DELETE")) and "/wh/" in line] == []
