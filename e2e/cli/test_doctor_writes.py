"""`larder doctor -f` on writable Datasets and queues: it passes working stores, names what others lack, and leaves nothing."""
import contextlib
import os

import pytest
from test_contract import source, start_store
from test_doctor import doctor

from fake_clouds import document
from fake_store import FakeStore
from harness import s3_dataset
from writable import files_of, writable

LACKS = {"s3": {"checksum", "abort-rule"}, "file": set(), "minio": {"deletes"}, "ceph": set(), "azurite": set(), "fake-gcs-server": set(),
         "hadoop": set()}


def problems(report, known=()):
    return {step["step"]: step for step in report["steps"] if step["finding"] != "ok" and step["step"] not in known}


@pytest.mark.parametrize("name", [pytest.param(name, marks=() if name in ("s3", "file") else pytest.mark.heavy) for name in LACKS])
def test_a_working_store_passes_and_is_left_as_it_was(folder, name):
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name)
        store.put("data/kept", b"1")
        if name == "file":
            os.chmod(f"{store.url}/data", 0o777)
        first, second = (doctor(folder, document(source(store, "data"), **spec), code=0)[0] for spec in ({"write": {}}, {}))
        print(*first["steps"], *second["steps"], sep="\n")
        assert set(problems(first)) == LACKS[name] and not problems(second)
        assert {"read-back", "rename", "directories"} <= {step["step"] for step in first["steps"]}
        assert [step["detail"] for step in second["steps"] if step["step"] == "list"] == ["1 entries"]


@pytest.mark.parametrize(("fault", "step", "code", "remedy"), [
    ({"match": "GET bucket/.larder-doctor"}, "read-back", 1, "s3:GetObject"),
    ({"match": "large?partNumber"}, "multipart", 1, "kms:Decrypt"),
    ({"match": "missing?uploadId"}, "abort", 0, "s3:AbortMultipartUpload"),
    ({"match": "/renamed"}, "rename", 1, "mv and chmod"),
    ({"match": "/moved"}, "attributes", 0, "s3:PutObjectTagging"),
    ({"match": "object-lock"}, "retention", 0, "s3:GetBucketObjectLockConfiguration"),
    ({"match": "/directory/"}, "directories", 1, "mkdir"),
    ({"ignore_conditions": True}, "conditions", 0, "can be lost"),
])
def test_what_a_store_lacks_is_named(origin, folder, fault, step, code, remedy):
    origin.fault(**fault, **({"status": 403, "code": "AccessDenied"} if "match" in fault else {}))
    [report] = doctor(folder, writable(origin), code=code)
    assert list(problems(report, {*LACKS["s3"], "deletes"})) == [step] and remedy in problems(report)[step]["remedy"]
    assert not files_of(origin.root / "bucket")


@pytest.mark.parametrize("status", [200, 403])
def test_the_queue_is_asked(folder, status):
    with FakeStore({"a": b"1"}, lambda r: r.headers["x-amz-target"] == "AmazonSQS.ReceiveMessage" and r.reply(status, "{}")) as store:
        [report] = doctor(folder, s3_dataset(store.url, extra=f"  sync: {{events: {{queue: '{store.url}/1/q'}}}}\n"),
                          code=int(status != 200))
    assert report["steps"][-1]["step"] == "events"
