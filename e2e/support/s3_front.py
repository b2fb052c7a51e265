"""A proxy that makes a real S3 server stand in for Amazon: it enforces IAM actions, hides the server's name, and queues events."""

import contextlib
import datetime
import http.client
import json
import pathlib
import queue
import re
import urllib.parse
from collections.abc import Callable

from fake_clouds import answer
from fake_store import FakeStore, Request

MANUAL = pathlib.Path(__file__).parents[2] / "docs/stores.md"
BUCKET_ACTIONS = {"list-type": "ListBucket", "versions": "ListBucketVersions", "versioning": "GetBucketVersioning",
                  "lifecycle": "GetLifecycleConfiguration", "object-lock": "GetBucketObjectLockConfiguration",
                  "delete": "DeleteObject", "uploads": "ListBucketMultipartUploads"}


def actions_of_manual() -> set[str]:
    policy = json.loads(re.findall(r"```json\n(.*?)```", MANUAL.read_text(), re.DOTALL)[0])
    return {action.removeprefix("s3:") for statement in policy["Statement"] for action in statement["Action"]}


def needed_actions(r: Request) -> set[str]:
    """After the S3 API reference."""
    if not r.key:
        return {action for name, action in BUCKET_ACTIONS.items() if name in r.query} or {"Unknown" if r.query else "ListBucket"}
    if r.command == "DELETE" and "uploadId" in r.query:
        return {"AbortMultipartUpload"}
    verb = {"HEAD": "Get", "POST": "Put"}.get(r.command, r.command.title())
    suffix = "Version" * ("versionId" in r.query) + "Tagging" * ("tagging" in r.query) + "Acl" * ("acl" in r.query)
    by_header = {"x-amz-copy-source": "GetObject", "x-amz-tagging": "PutObjectTagging", "x-amz-acl": "PutObjectAcl"}
    return {f"{verb}Object{suffix}", *(action for header, action in by_header.items() if r.headers[header])}


class S3Front(FakeStore):
    """`refuses` sees each allowed request first. `queue_url` is an SQS queue with the events of all writes."""

    def __init__(self, upstream: str) -> None:
        super().__init__({}, self.respond)
        self.upstream, self.queue_url = upstream.removeprefix("http://"), f"{self.url}/1/queue"
        self.actions = actions_of_manual()
        self.denied: set[str] = set()
        self.refuses: Callable[[Request], object] = lambda _: False
        self.events: queue.Queue[str] = queue.Queue()
        self.receipts: set[str] = set()  # of the events that are not acknowledged yet

    def listings(self) -> int:
        """Without the one search for leftovers that follows a node's first upload."""
        return sum("list-type" in path and not path.endswith("prefix=.larder-") for path, _ in self.log)

    def respond(self, r: Request) -> object:
        if r.headers["x-amz-target"]:
            return self.serve_queue(r)
        if missing := needed_actions(r) - self.actions:
            self.denied |= missing
            return r.error(403, "AccessDenied")
        return self.refuses(r) or self.forward(r)

    def forward(self, r: Request) -> bool:
        with contextlib.closing(http.client.HTTPConnection(self.upstream, timeout=120)) as connection:
            connection.request(r.command, r.path, r.body, dict(r.headers.items()))
            response = connection.getresponse()
            body = response.read()
        if "acl" in r.query:
            body = body.replace(b"<Type>CanonicalUser</Type>", b"<ID></ID>")
        headers = {name.lower(): value for name, value in response.getheaders()
                   if not re.match("server|date|connection|transfer-enc|content-length|x-minio", name, re.IGNORECASE)}
        if r.key and response.status < 300 and (set(r.query) == {"uploadId"} if r.command == "POST" else not r.query):
            self.notify(r, headers.get("etag", "") + str(body[:2000]))
        length = response.getheader("content-length", "0") if r.command == "HEAD" else len(body)
        return r.reply(response.status, body, **headers, content_length=length)

    def notify(self, r: Request, result: str) -> None:
        if r.command in ("GET", "HEAD"):
            return
        etags = re.findall(r"[0-9a-f]{32}(?:-\d+)?", result)
        record = {"eventSource": "aws:s3", "eventName": "ObjectRemoved:Delete" if r.command == "DELETE" else "ObjectCreated:Put",
                  "eventTime": datetime.datetime.now(datetime.UTC).strftime("%Y-%m-%dT%H:%M:%S.%fZ"),
                  "s3": {"bucket": {"name": "bucket"}, "object": {"key": urllib.parse.quote(r.key), "eTag": "".join(etags[:1])}}}
        message = json.dumps({"Records": [record]})
        self.receipts.add(str(hash(message)))
        self.events.put(message)

    def serve_queue(self, r: Request) -> bool:
        if "Delete" in r.headers["x-amz-target"]:
            self.receipts.difference_update([entry["ReceiptHandle"] for entry in json.loads(r.body)["Entries"]])
            return answer(r, {"Successful": [], "Failed": []})
        messages: list[str] = []
        with contextlib.suppress(queue.Empty):
            while len(messages) < 10:
                messages.append(self.events.get(not messages, 1))
        return answer(r, {"Messages": [{"MessageId": "1", "ReceiptHandle": str(hash(text)), "Body": text} for text in messages]})
