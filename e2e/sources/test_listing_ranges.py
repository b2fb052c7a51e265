"""Long listings are split into ranges of keys where the store keeps their order, and lose no file."""
import bisect
import concurrent.futures
import contextlib
import json
import os
import random
import time
import urllib.parse

import pytest

from fake_clouds import document, source
from fake_store import FakeStore
from harness import first_seed
from s3_front import S3Front
from test_contract import REAL_S3, start_store

pytestmark = pytest.mark.long
SEED = first_seed()
PAGE = 20


def random_keys():
    print(f"SEED={SEED}")
    rng = random.Random(SEED)
    names = [f"v{i:04}{rng.choice(['', '', '-x', '.old', ' 2', '+', 'é'])}" for i in range(500)]
    return sorted({f"{name}/{i}" for name in names for i in range(rng.randrange(1, 4))} | {f"{name}/" for name in names[::10]} |
                  {f"x/{rng.getrandbits(40):010x}" for _ in range(800)} | {f"z_{i:06}.jpg" for i in range(1200)})


def lister(keys, kind):
    """ListObjectsV2, ListObjectVersions and objects.list, with small pages. Three kinds mishandle start-after."""
    def hook(r):
        q = r.query
        if "versioning" in q:
            return kind == "versioned" and r.reply(200, "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>")
        if "prefix" not in q:
            return "versionId" in q and r.file(b"x", x_amz_version_id="v1")
        time.sleep(0.02)
        most, after = min(PAGE, int(q.get("max-keys", q.get("maxResults")))), q.get("start-after", q.get("key-marker", ""))
        first = max(bisect.bisect_right(keys, after), bisect.bisect_left(keys, q.get("startOffset", "")))
        first = int(q.get("continuation-token", q.get("pageToken", 0 if kind == "deaf" and most > 1 else first)))
        page, more = keys[first:first + most], first + most < len(keys) and not (kind == "short" and after)
        more &= not (kind == "short-end" and after and most > 1 and first > len(keys) - 5 * PAGE - 1)
        if kind == "gcs":
            items = [{"name": k, "size": str(int(k[-1] != "/")), "generation": "1", "updated": "2024-01-01T00:00:00Z"} for k in page]
            token = {"nextPageToken": str(first + most)} if more else {}
            return r.reply(200, json.dumps({"kind": "storage#objects", "items": items, **token}))
        root, entry, extra, token = "ListBucketResult", "Contents", "", f"<NextContinuationToken>{first + most}</NextContinuationToken>"
        if "versions" in q:
            root, entry, extra = "ListVersionsResult", "Version", "<IsLatest>true</IsLatest><VersionId>v1</VersionId>"
            token = "".join(f"<NextKeyMarker>{k}</NextKeyMarker>" for k in page[-1:])
        rows = "".join(f'<{entry}><Key>{k}</Key><Size>{int(k[-1] != "/")}</Size><ETag>"e"</ETag>{extra}</{entry}>' for k in page)
        return r.reply(200, f"<{root}><IsTruncated>{json.dumps(more)}</IsTruncated>{token * more}{rows}</{root}>",
                       server="MinIO" if kind == "unknown" else "AmazonS3")
    return hook


@pytest.mark.parametrize("kind", ["amazon", "versioned", "gcs", "unknown", "short", "short-end", "deaf"])
def test_a_mount_has_every_key(instance, kind):
    keys = random_keys()
    with FakeStore({}, lister(keys, kind)) as store:
        root = instance.start(document(source("gcs" if kind == "gcs" else "s3", store.url))).mount
        found = sorted(os.path.relpath(f"{at}/{name}", root) for at, _, names in os.walk(root) for name in names)
        assert found == [k for k in keys if k[-1] != "/"]
        queries = [dict(urllib.parse.parse_qsl(path.partition("?")[2])) for path, _ in store.log]
        starts = {q.get("start-after", q.get("startOffset")) for q in queries if q.get("max-keys", q.get("maxResults")) != "1"} - {None}
        assert starts <= set(keys)
        assert bool(starts) == (kind != "unknown")
        if kind in ("amazon", "versioned", "gcs"):
            assert len(queries) <= (2 if kind == "versioned" else 1) * (len(keys) / PAGE + 2 * len(starts) + 5) + 131
        if kind == "versioned":  # the store serves only reads by version
            assert {(root / key).read_bytes() for key in found[::100]} == {b"x"}


@pytest.mark.heavy
@pytest.mark.parametrize("name", REAL_S3)
def test_ranges_equal_one_chain_on_a_real_server_that_claims_to_be_amazon(instance, name):
    keys = [k for k in random_keys() if k[-1] != "/"] + [f"a{i:05}" for i in range(4100)]
    with contextlib.ExitStack() as stack:
        store = start_store(stack, name)
        with concurrent.futures.ThreadPoolExecutor(4) as pool:
            list(pool.map(lambda key: store.put(key, b""), keys))
        front = stack.enter_context(S3Front(store.url))
        front.server_header = "AmazonS3"
        front.refuses = lambda r: "continuation-token" in r.query and time.sleep(1)  # lets the guesses overtake the chain
        root = instance.start(document(*({**source("s3", url), "secret": store.secret, "mountPath": path}
                                         for path, url in (("/chain", store.url), ("/ranges", front.url)))), timeout=120).mount
        for top in root / "chain", root / "ranges":
            assert {os.path.relpath(f"{at}/{name}", top) for at, _, names in os.walk(top) for name in names} == set(keys)
        assert any("start-after" in path and "max-keys=1&" not in path for path, _ in front.log)
