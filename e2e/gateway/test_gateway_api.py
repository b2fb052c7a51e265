"""Details of the S3 API that conformance suites check: subresources, tags, attributes and Signature Version 2."""
import concurrent.futures
import urllib.parse

import boto3
import botocore.auth
import botocore.awsrequest
import botocore.config
import botocore.credentials
import pytest
import requests

from harness import s3_dataset
from test_gateway import KEYS, error_of, get, serve
from test_gateway_writes import DATA, answer, begin, crc32, part, put, send
from writable import MIB, flush, writable

UNCONFIGURED = {
    "get_bucket_cors": "NoSuchCORSConfiguration", "get_bucket_encryption": "ServerSideEncryptionConfigurationNotFoundError",
    "get_bucket_lifecycle_configuration": "NoSuchLifecycleConfiguration", "get_bucket_policy": "NoSuchBucketPolicy",
    "get_bucket_ownership_controls": "OwnershipControlsNotFoundError", "get_bucket_tagging": "NoSuchTagSet",
    "get_bucket_replication": "ReplicationConfigurationNotFoundError", "get_bucket_website": "NoSuchWebsiteConfiguration",
    "get_object_lock_configuration": "ObjectLockConfigurationNotFoundError",
    "get_public_access_block": "NoSuchPublicAccessBlockConfiguration",
    **dict.fromkeys(("get_bucket_versioning", "get_bucket_logging", "get_bucket_notification_configuration",
                     "get_bucket_accelerate_configuration", "get_bucket_request_payment", "list_bucket_metrics_configurations"))}


@pytest.fixture
def s3(origin, instance):
    """The writable bucket "data" and the read-only "fixed", both with the key "old"."""
    origin.put("old", b"old")
    (origin.root / "other").mkdir()
    (origin.root / "other/old").write_bytes(b"old")
    return serve(instance, f"{writable(origin)}---\n{s3_dataset(origin.endpoint, 'fixed', 'other')}")


def http(method, url, body=None, **headers):
    """The error code, or else the body."""
    with requests.Session() as session:
        session.trust_env = False
        reply = session.request(method, url, data=body, headers=headers, timeout=120)
    return reply.content if reply.ok else reply.text.partition("<Code>")[2].partition("<")[0]


def tags_of(s3, key, bucket="data"):
    return {tag["Key"]: tag["Value"] for tag in s3.get_object_tagging(Bucket=bucket, Key=key)["TagSet"]}


def set_tags(s3, key, pairs, bucket="data"):
    return error_of(s3.put_object_tagging, Bucket=bucket, Key=key, Tagging={"TagSet": [{"Key": k, "Value": v} for k, v in pairs]})


def test_buckets_read_as_unconfigured(s3):
    for bucket, refusal in (("data", None), ("fixed", "AccessDenied")):
        assert {call: error_of(getattr(s3, call), Bucket=bucket) for call in UNCONFIGURED} == UNCONFIGURED
        for acl in (s3.get_bucket_acl(Bucket=bucket), s3.get_object_acl(Bucket=bucket, Key="old")):
            assert acl["Grants"] == [{"Grantee": {**acl["Owner"], "Type": "CanonicalUser"}, "Permission": "FULL_CONTROL"}]
        assert tags_of(s3, "old", bucket) == {} and set_tags(s3, "old", [], bucket) == refusal
        assert error_of(s3.delete_bucket_policy, Bucket=bucket) == refusal
        assert error_of(s3.put_object_acl, Bucket=bucket, Key="old", ACL="private") == refusal
        assert error_of(s3.put_object_acl, Bucket=bucket, Key="old", ACL="public-read") == (refusal or "NotImplemented")
        assert error_of(s3.put_bucket_policy, Bucket=bucket, Policy="{}") == (refusal or "NotImplemented")
        reply = s3.get_object(Bucket=bucket, Key="old", PartNumber=1)
        assert (reply["Body"].read(), reply["ContentRange"]) == (b"old", "bytes 0-2/3")
        assert reply["ContentType"] == "application/octet-stream"  # the store's
        found = s3.get_object_attributes(Bucket=bucket, Key="old", ObjectAttributes=["ETag", "ObjectSize", "ObjectParts"])
        del found["ResponseMetadata"]
        assert found == {"ETag": reply["ETag"].strip('"'), "ObjectSize": 3, "LastModified": reply["LastModified"]}
        assert error_of(get, s3=s3, key="old", bucket=bucket, PartNumber=1, Range="bytes=0-1") == "InvalidRequest"
        with pytest.raises(s3.exceptions.NoSuchKey) as missing:
            s3.get_object_attributes(Bucket=bucket, Key="<none>", ObjectAttributes=["ETag"])
        assert missing.value.response["Error"]["Key"] == "<none>"
    pages = s3.get_paginator("list_buckets").paginate(MaxBuckets=1)
    assert [[bucket["Name"] for bucket in page["Buckets"]] for page in pages] == [["data"], ["fixed"]]
    assert [bucket["Name"] for bucket in s3.list_buckets(Prefix="f")["Buckets"]] == ["fixed"]
    put(s3, "dir/", WebsiteRedirectLocation="/old")
    reply = s3.get_object(Bucket="data", Key="dir/", Range="bytes=-8")
    assert (reply["ContentLength"], reply["ContentType"], reply["WebsiteRedirectLocation"]) == (0, "application/x-directory", "/old")
    s3.copy_object(Bucket="data", Key="copy/", CopySource="data/dir/")
    assert "WebsiteRedirectLocation" not in s3.head_object(Bucket="data", Key="copy/")
    assert error_of(begin, s3=s3, key="dir/") == "InvalidRequest"
    assert error_of(put, s3=s3, key="old", IfMatch="*", IfNoneMatch="*") == "NotImplemented"


def test_tags_follow_the_object_and_change_nothing_else(s3, instance):
    def head(key):
        return {**s3.head_object(Bucket="data", Key=key, ChecksumMode="ENABLED"), "ResponseMetadata": None}

    put(s3, "f", b"x", Metadata={"a": "b"}, CacheControl="no-cache")
    longest = [(str(n) * 128, "v" * 256) for n in range(10)]
    for key in ("f", "old"):
        before = head(key)
        assert set_tags(s3, key, longest) is None and s3.get_object(Bucket="data", Key=key)["TagCount"] == 10
        refused = ([*longest, ("a", "")], [("a", "1"), ("a", "2")], [("k" * 129, "")], [("k", "a\tb")])
        assert [set_tags(s3, key, pairs) for pairs in refused] == ["BadRequest"] + ["InvalidTag"] * 3
        flush(instance)
        assert tags_of(s3, key) == dict(longest)
        s3.delete_object_tagging(Bucket="data", Key=key)
        assert head(key) == before and tags_of(s3, key) == {}
    assert set_tags(s3, "missing", []) == "NoSuchKey"
    assert {error_of(put, s3=s3, key="f", Tagging=text) for text in ("a=%", "a&a", "=b")} == {"InvalidArgument"}
    put(s3, "f", b"y", Tagging="a+b=%C3%A9&c")
    for more, expected in (({"MetadataDirective": "REPLACE"}, {"a b": "é", "c": ""}), ({"TaggingDirective": "REPLACE"}, {"d": "e"})):
        s3.copy_object(Bucket="data", Key="copy", CopySource="data/f", Tagging="d=e", **more)
        assert tags_of(s3, "copy") == expected
    s3.copy_object(Bucket="data", Key="f", CopySource="data/f", ChecksumAlgorithm="SHA1")
    assert "ChecksumSHA1" in head("f")
    put(s3, "f", b"z")
    assert tags_of(s3, "f") == {}


def test_concurrent_completions_agree_and_attributes_list_the_parts(s3, instance):
    def complete(upload, parts):
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            replies = pool.map(lambda _: s3.complete_multipart_upload(**upload, MultipartUpload={"Parts": parts}, IfNoneMatch="*"),
                               range(8))
        return {reply["Location"] for reply in replies}

    upload = begin(s3, "a b", Tagging="k=v", ChecksumAlgorithm="CRC32", ChecksumType="FULL_OBJECT")
    assert s3.list_multipart_uploads(Bucket="data")["Uploads"][0]["ChecksumAlgorithm"] == "CRC32"
    assert complete(upload, [part(s3, upload, 1, DATA[:5 * MIB]), part(s3, upload, 2, b"end")]) == {f"{instance.endpoint}/data/a%20b"}
    assert tags_of(s3, "a b") == {"k": "v"}
    for marker, body in enumerate((DATA[:5 * MIB], b"end")):
        found = s3.get_object_attributes(Bucket="data", Key="a b", ObjectAttributes=["Checksum", "ObjectParts"], MaxParts=1,
                                         PartNumberMarker=marker)
        assert found["Checksum"]["ChecksumCRC32"] == crc32(get(s3, "a b")) == crc32(DATA[:5 * MIB] + b"end")
        assert [found["ObjectParts"][name] for name in ("TotalPartsCount", "IsTruncated", "Parts")] == [
            2, not marker, [{"PartNumber": marker + 1, "Size": len(body), "ChecksumCRC32": crc32(body)}]]
        assert s3.head_object(Bucket="data", Key="a b", PartNumber=marker + 1, ChecksumMode="ENABLED")["ChecksumCRC32"] == crc32(body)
    assert error_of(s3.get_object_attributes, Bucket="data", Key="a b", ObjectAttributes=["Color"]) == "InvalidArgument"
    for key in "0123":
        upload = begin(s3, key)
        assert complete(upload, [part(s3, upload, 1, key)]) and get(s3, key) == key.encode()


def test_signature_version_2_and_headers_in_presigned_urls(s3, instance):
    def client(endpoint=instance.endpoint, secret=KEYS[1], **config):
        return boto3.client("s3", "us-east-1", endpoint_url=endpoint, aws_access_key_id=KEYS[0], aws_secret_access_key=secret,
                            config=botocore.config.Config(proxies={}, **config))

    default, v2, where = client(), client(signature_version="s3"), {"Bucket": "data", "Key": "a b+é"}
    url = default.generate_presigned_url("put_object", {**where, "Metadata": {"a": "b"}, "Tagging": "k=v"})
    assert "AWSAccessKeyId" in url and http("PUT", url, b"body") == b""
    assert v2.head_object(**where)["Metadata"] == {"a": "b"} and tags_of(v2, where["Key"]) == {"k": "v"}
    assert {http("PUT", f"{url}&x-amz-copy-source=data/old"), http("PUT", url, **{"x-amz-copy-source": "data/old"}), http("DELETE", url),
            http("PUT", f"{url}&tagging"), http("PUT", url.replace("Expires=", "Expires=1"))} == {"SignatureDoesNotMatch"}
    assert http("GET", default.generate_presigned_url("get_object", {**where, "ResponseContentType": "a/b; c"})) == b"body"
    assert http("GET", default.generate_presigned_url("get_object", where, ExpiresIn=-5)) == "AccessDenied"
    virtual = client("http://localhost", s3={"addressing_style": "virtual"})
    hosted = urllib.parse.urlsplit(virtual.generate_presigned_url("get_object", where))
    assert http("GET", f"{instance.endpoint}{hosted.path}?{hosted.query}", Host=hosted.netloc) == b"body"
    assert http("GET", s3.generate_presigned_url("get_object", where, ExpiresIn=0)) == "AccessDenied"
    assert answer(send(instance, "v2", b"", {"Date": "replaced by botocore, with the zone -0000"})) == 200
    put(v2, "v2", b"signed", Metadata={"z": "1", "a": "2"})
    assert len(v2.list_objects(Bucket="data")["Contents"]) == 3 and get(v2, "v2") == b"signed"
    assert error_of(client(secret="wrong", signature_version="s3").list_buckets) == "SignatureDoesNotMatch"

    # The JavaScript SDK moves headers into the query.
    for query, body, expected in (("x-amz-copy-source=fixed%2Fold", b"", b"old"), ("x-amz-checksum-crc32=AAAAAA%3D%3D", b"new", b"new"),
                                  ("x-amz-checksum-crc32=BAAAAA%3D%3D", b"damaged", b"new"),
                                  ("x-amz-copy-source=" + urllib.parse.quote(urllib.parse.quote_plus("data/a b+é")), b"", b"body")):
        request = botocore.awsrequest.AWSRequest("PUT", f"{instance.endpoint}/data/f?{query}")
        botocore.auth.S3SigV4QueryAuth(botocore.credentials.Credentials(*KEYS), "s3", "us-east-1").add_auth(request)
        http("PUT", request.url, body)
        assert get(s3, "f") == expected
    for old, new in (("aws4_request", "aws5_request"), ("client%2F2", "client%2F1"), ("HMAC", "ECDSA")):
        assert http("PUT", request.url.replace(old, new)) == "AuthorizationQueryParametersError"
    assert http("POST", f"{instance.endpoint}/data", **{"Content-Type": "multipart/form-data; boundary=x"}) == "NotImplemented"
