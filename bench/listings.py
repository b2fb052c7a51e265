"""Keeping a Dataset of a million keys fresh: by listing it, and by a change event. Also what looking names up costs."""
import contextlib
import functools
import json
import statistics
import time
import urllib.parse
import urllib.request
import xml.etree.ElementTree
from collections.abc import Iterator

import programs
import writes
from context import Context
from rounds import Figure

DIRECTORIES, FILES = 1000, 1000
PAGE_MS = 30
KEY = "events:secret"


@contextlib.contextmanager
def million_keys(ctx: Context, flat: bool = False) -> Iterator[programs.Origin]:
    objects = {"x": f"1x{DIRECTORIES * FILES}"} if flat else {f"{i:04}/x": f"1x{FILES}" for i in range(DIRECTORIES)}
    with writes.directory(ctx) as root:
        origin = programs.Origin(ctx, objects, first_byte_ms=PAGE_MS, root=root)
        try:
            urllib.request.urlopen(f"{origin.url}/{programs.BUCKET}?list-type=2&max-keys=1").close()  # it sorts its keys on first use
            yield origin
        finally:
            origin.stop()


def requests_of(origin: programs.Origin) -> int:
    return int(json.loads(origin.control("stats", "GET"))["requests"])


def paginator_seconds(origin: programs.Origin) -> float:
    """It parses nothing but the token."""
    began, query = time.monotonic(), ""
    while True:
        with urllib.request.urlopen(f"{origin.url}/{programs.BUCKET}?list-type=2{query}") as response:
            _, found, rest = response.read().partition(b"<NextContinuationToken>")
        if not found:
            return time.monotonic() - began
        token = xml.etree.ElementTree.fromstring(b"<t>" + rest.partition(b"<")[0] + b"</t>").text or ""
        query = "&continuation-token=" + urllib.parse.quote(token, "")


def listing(flat: bool, ctx: Context) -> Figure:
    def seconds() -> float:
        began = time.monotonic()
        with programs.Larder(ctx, origin):
            return time.monotonic() - began

    with million_keys(ctx, flat) as origin:
        pairs = [(seconds(), paginator_seconds(origin)) for _ in range(ctx.rounds)]
    return Figure([theirs / ours for ours, theirs in pairs], [], *(f"{statistics.median(side):.1f} s" for side in zip(*pairs, strict=True)))


@functools.cache
def events(ctx: Context) -> list[tuple[float, int]]:
    """For each round, the seconds from the event to the file in the mount, and the requests to the store."""
    address, results = f"127.0.0.1:{programs.free_port()}", []
    (keys := ctx.work / "event-keys").write_text("AWS_ACCESS_KEY_ID={}\nAWS_SECRET_ACCESS_KEY={}\n".format(*KEY.split(":")))
    with million_keys(ctx) as origin, \
            programs.Larder(ctx, origin, "--s3", address, "--s3-keys", keys, spec="  sync: {events: {webhook: true}}\n") as larder:
        for i in range(ctx.rounds):
            time.sleep(3)  # the pause after the last sync
            key = f"0500/new-{i}"
            urllib.request.urlopen(urllib.request.Request(f"{origin.url}/{programs.BUCKET}/{key}", b"new", method="PUT")).close()
            event = {"Records": [{"s3": {"bucket": {"name": programs.BUCKET}, "object": {"key": key}}}]}
            before, began = requests_of(origin), time.monotonic()
            urllib.request.urlopen(urllib.request.Request(f"http://{address}/_events/bench", json.dumps(event).encode(),
                                                          {"Authorization": f"Bearer {KEY}"})).close()
            programs.wait_until("the new file", (larder.mount / key).exists, 60)
            results.append((time.monotonic() - began, requests_of(origin) - before))
    return results


def event_seconds(ctx: Context) -> Figure:
    return Figure([seconds for seconds, _ in events(ctx)])


def event_requests(ctx: Context) -> Figure:
    return Figure([requests for _, requests in events(ctx)])
