"""Runs common/source/write/write_test against real servers."""

import base64
import contextlib
import os
import re
import subprocess

import pytest

from harness import build_dir
from test_contract import start_store

# unenforced: ignores some conditions. no-range-copies: lacks Put Block From URL.
# missing-500: answers the completion of a dropped upload with status 500.
# few-headers: drops some headers of an object. keeps-prefixes: lists the prefix of deleted objects.
# directory-times: a marker has the time of the last change below it.
QUIRKS = {"versitygw": "directory-times", "versitygw+versions": "keeps-prefixes directory-times", "minio": "",
          "ceph": "unenforced missing-500", "minio-behind-nginx": "", "garage": "unenforced", "seaweedfs": "",
          "fake-gcs-server": "missing-500 few-headers", "azurite": "no-range-copies",
          "hadoop": "", "hadoop-kerberos": "", "cephfs": "", "glusterfs": ""}
# Garage rejects the signature of metadata with two spaces in a row, and an empty part.
# A copy on SeaweedFS keeps the content type and the metadata that it should replace or drop.
KNOWN_FAILURES = {"garage": {"objects_of_any_size_and_name", "parts_come_in_any_order"},
                  "seaweedfs": {"copies_are_pinned", "copies_and_edits_keep_attributes"}}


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
        done = subprocess.run([build_dir() / "common/source/write/write_test"], env={**os.environ, **env}, check=False,
                              timeout=600, stdout=subprocess.PIPE, text=True)
        failed = set(re.findall(r"FAILED  \] ([a-z]\w+)", done.stdout))
        assert failed == KNOWN_FAILURES.get(name, set()) and done.returncode == len(failed), done.stdout
        for key in ("small", "large") if store.kind == "s3" and name != "garage" else ():
            head = store.call.head_object(Bucket="bucket", Key=f"the prefix/{key}")
            metadata = {key.lower(): value for key, value in head["Metadata"].items()}
            assert (head["ContentType"], metadata["owner"], metadata["a-b"]) == ("text/x-test", "two  spaces", '"q"')
