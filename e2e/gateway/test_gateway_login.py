"""The gateway over TLS, with logins at a real slapd, and its audit log."""
import hashlib
import hmac
import json
import socket
import ssl
import xml.etree.ElementTree

import boto3
import botocore.config
import pytest
import requests
from test_gateway import error_of, get, serve

from harness import s3_dataset, wait_for
from ldap_server import ldap_server
from web import make_certificates
from writable import SCRATCH

SIGNING_KEY = "k" * 32


@pytest.fixture
def directory(folder):
    """The URLs of a slapd, by scheme."""
    make_certificates(folder)
    with ldap_server(folder) as urls:
        yield urls


def tls_options(folder):
    return "--s3-tls-cert", folder / "server.pem", "--s3-tls-key", folder / "server.key"


def test_ldap_users_get_temporary_keys_for_their_groups(folder, directory, origin, instance):
    def configure(**changes):
        groups = {"cn=analysts,o=test": ["default/data"], "cn=guests,o=test": ["other/data"], "cn=gone,o=test": ["default/data"],
                  "cn=staff,o=test": ["default/results"], "cn=editors,o=test": ["default/results:rw", "default/data:rw"]}
        settings = {"url": directory["ldaps"], "userDN": "cn={user},o=test", "signingKey": SIGNING_KEY, "groups": groups,
                    "caCert": (folder / "ca.pem").read_text(), **changes}
        (folder / "new").write_text(json.dumps({name: value for name, value in settings.items() if value}))
        (folder / "new").rename(folder / "ldap.yaml")

    def login(user, password="a&b c", where="data"):
        form = {"Action": "AssumeRoleWithLDAPIdentity", "Version": "2011-06-15", "LDAPUsername": user, "LDAPPassword": password}
        reply = xml.etree.ElementTree.fromstring(requests.post(url, verify=ca, timeout=60, **{where: form}).content)
        return reply.findtext(".//{*}Code") or [reply.findtext(f".//{{*}}{n}") for n in ("AccessKeyId", "SecretAccessKey", "SessionToken")]

    def client(*keys, signature="s3v4"):
        config = botocore.config.Config(signature_version=signature, retries={"total_max_attempts": 1}, proxies={})
        return boto3.Session(*keys, "us-east-1").client("s3", endpoint_url=url, verify=ca, config=config)

    key, data, ca = 'a "b"', bytes(range(256)) * 8192, str(folder / "ca.pem")
    origin.put("a%20%22b%22", data)
    configure()
    results = SCRATCH.replace("name: data", "name: results") + "  write: {mode: Scratch, replicas: 1}\n---\n"
    serve(instance, results + s3_dataset(origin.endpoint), *tls_options(folder), "--s3-ldap", folder / "ldap.yaml", "--s3-audit")
    url = instance.endpoint.replace("http", "https")
    analyst, guest = login("analyst"), login("guest", where="params")
    assert isinstance(analyst, list), instance.last_words()
    s3 = client(*analyst)
    assert get(s3, key) == data
    assert requests.get(s3.generate_presigned_url("get_object", {"Bucket": "data", "Key": key}), verify=ca).content == data
    assert error_of(get, s3=client(*guest), key=key) == "AccessDenied"
    assert error_of(get, s3=client(*guest[:2], analyst[2]), key=key) == "InvalidAccessKeyId"
    assert {login("analyst", "wrong"), login("analyst", ""), login("*"), login("visitor")} == {"AccessDenied"}
    old = b"1 analyst default/data,".hex()
    mac = hmac.digest(hashlib.sha256(SIGNING_KEY.encode()).digest(), old.encode(), "sha256").hex()
    assert error_of(client(mac[:20], mac[20:60], old).list_buckets) == "ExpiredToken"

    editor, result = client(*login("editor")), {"Bucket": "results", "Key": "result"}
    editor.put_object(**result, Body=b"written")
    assert {error_of(s3.put_object, **result), error_of(s3.delete_object, **result), error_of(s3.delete_object_tagging, **result),
            error_of(editor.put_object, Bucket="data", Key="result")} == {"AccessDenied"}
    assert requests.get(client(*analyst, signature="s3").generate_presigned_url("get_object", result), verify=ca).content == b"written"
    editor.delete_object(**result)
    assert error_of(s3.get_object, **result) == "NoSuchKey"

    lines = [json.loads(line) for line in instance.output().splitlines() if '"s3 audit"' in line]
    assert {(one.get("user"), one["status"], one["bytes"]) for one in lines if one.get("key") == key} == {
        ("analyst", 200, len(data)), ("guest", 403, 0), (None, 403, 0)}
    assert "LDAPPassword" not in instance.output() and analyst[1] not in instance.output()

    configure(caCert=None)
    wait_for("the untrusted server to be refused", lambda: login("analyst") == "ServiceUnavailable")
    configure(url=directory["ldap"], signingKey="n" * 32)
    wait_for("the keys to be revoked", lambda: error_of(s3.list_buckets) == "InvalidAccessKeyId")
    assert get(client(*login("analyst")), key) == data
    with socket.create_server(("127.0.0.1", 0)) as silent:
        configure(url=f"ldaps://127.0.0.1:{silent.getsockname()[1]}")
        wait_for("the silent server to time out", lambda: login("analyst") == "ServiceUnavailable")


def test_a_renewed_certificate_is_served_and_a_broken_one_is_not(folder, origin, instance):
    def served():
        return ssl.get_server_certificate(("127.0.0.1", instance.port))

    origin.put("f", b"data")
    make_certificates(folder)
    serve(instance, s3_dataset(origin.endpoint), *tls_options(folder))
    first = (folder / "server.pem").read_text()
    (folder / "server.pem").write_text((folder / "ca.pem").read_text())
    wait_for("the error", lambda: "S3 certificate or its key" in instance.output())
    assert served() == first
    make_certificates(folder)
    wait_for("the new certificate", lambda: served() == (folder / "server.pem").read_text())
