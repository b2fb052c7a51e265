"""Runs common/source/write/write_test against real servers."""

import base64
import contextlib
import os
import subprocess

import pytest

from harness import build_dir
from test_contract import start_store

# unenforced: ignores some conditions.
# missing-500: answers the completion of a dropped upload with status 500.
# few-headers: drops some headers of an object. keeps-prefixes: lists the prefix of deleted objects.
# directory-times: a marker has the time of the last change below it.
# no-double-spaces: rejects the signature of metadata with two spaces in a row. no-empty-parts: refuses a part without bytes.
# no-large-copies: refuses a true condition on an original with large parts, so the caller has to upload it.
QUIRKS = {"versitygw": "directory-times", "versitygw+versions": "keeps-prefixes directory-times", "minio": "",
          "ceph": "unenforced missing-500", "minio-behind-nginx": "",
          "garage": "unenforced no-double-spaces no-empty-parts", "seaweedfs": "no-large-copies",
          "fake-gcs-server": "missing-500 few-headers", "azurite": "",
          "hadoop": "", "hadoop-kerberos": "", "cephfs": "", "glusterfs": ""}


@pytest.mark.heavy
@pytest.mark.parametrize("name", QUIRKS)
def test_writes(name):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name.partition("+")[0])
        if name.endswith("+versions"):
            store.call.put_bucket_versioning(Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
        if store.kind == "hdfs":
            store.call("PUT", "", "SETPERMISSION&permission=777")
        settings = {"KIND": store.kind, "URL": store.url, "QUIRKS": QUIRKS[name], **store.secret}
        env = {f"STORE_{key}": base64.b64encode(value) if isinstance(value, bytes) else value for key, value in settings.items()}
        subprocess.run([build_dir() / "common/source/write/write_test"], env={**os.environ, **env}, check=True, timeout=600)
        owner = "one space" if "no-double-spaces" in QUIRKS[name] else "two  spaces"
        for key in ("small", "large") if store.kind == "s3" else ():
            head = store.call.head_object(Bucket="bucket", Key=f"the prefix/{key}")
            metadata = {key.lower(): value for key, value in head["Metadata"].items()}
            assert (head["ContentType"], metadata["owner"], metadata["a-b"]) == ("text/x-test", owner, '"q"')
