"""Logins at Samba as an Active Directory domain controller.

It needs Debian's samba, samba-ad-provision, samba-dsdb-modules and samba-vfs-modules.
"""
import json
import os
import shutil
import signal
import socket
import subprocess
import xml.etree.ElementTree

import boto3
import pytest
import requests
from test_gateway import error_of, get, serve

from harness import free_port, s3_dataset, wait_for
from ldap_server import listens
from web import make_certificates

pytestmark = [pytest.mark.heavy, pytest.mark.skipif(not shutil.which("samba-tool"), reason="Samba is not installed")]

ADDRESS, PASSWORD, USERS = "127.0.89.1", "Pa55 word!", "CN=Users,DC=corp,DC=test"  # its ports are fixed


@pytest.fixture
def controller(folder):
    def tool(*words):
        subprocess.run(["samba-tool", *words, "-H", root / "private/sam.ldb", "-s", root / "etc/smb.conf"], check=True)

    make_certificates(folder, f"IP:{ADDRESS}")
    root = folder / "samba"
    options = {"server services": "ldap", "interfaces": f"{ADDRESS}/8", "bind interfaces only": "yes", "netbios name": "dc",
               "tls keyfile": folder / "server.key", "tls certfile": folder / "server.pem", "tls cafile": folder / "ca.pem",
               "pid directory": root, "log file": root / "log", "ncalrpc dir": root / "rpc"}
    (root / "etc").mkdir(parents=True)
    subprocess.run(["samba-tool", "domain", "provision", "--realm=corp.test", "--domain=CORP", "--dns-backend=NONE", "--host-name=dc",
                    f"--host-ip={ADDRESS}", f"--targetdir={root}", *(f"--option={k}={v}" for k, v in options.items())], check=True)
    tool("user", "create", "tuser", PASSWORD, "--given-name=Test", "--surname=User")
    for group in ("team", "analysts", "others"):
        tool("group", "add", group)
    tool("group", "addmembers", "team", "tuser")
    tool("group", "addmembers", "analysts", "team")
    with subprocess.Popen(["samba", "-F", "-M", "single", "--no-process-group", "-s", root / "etc/smb.conf"],
                          start_new_session=True) as process:
        try:
            wait_for("Samba", lambda: listens(ADDRESS, 636), 120)
            yield
        finally:
            os.killpg(process.pid, signal.SIGKILL)


def test_nested_and_primary_groups_count_and_dead_controllers_are_passed_over(folder, controller, origin, instance):
    def configure(name, group, url=f"ldaps://{ADDRESS}"):
        (folder / "new").write_text(json.dumps({
            "url": url, "userDN": name, "signingKey": "k" * 32, "caCert": (folder / "ca.pem").read_text(),
            "groups": {f"CN={group},{USERS}": ["default/data"], f"CN=others,{USERS}": ["default/secret"]}}))
        (folder / "new").rename(folder / "ldap.yaml")

    def login(password=PASSWORD):
        form = {"Action": "AssumeRoleWithLDAPIdentity", "LDAPUsername": "tuser", "LDAPPassword": password}
        reply = xml.etree.ElementTree.fromstring(requests.post(instance.endpoint, form, timeout=60).content)
        keys = [reply.findtext(f".//{{*}}{n}") for n in ("AccessKeyId", "SecretAccessKey", "SessionToken")]
        return reply.findtext(".//{*}Code") or boto3.Session(*keys, "us-east-1").client("s3", endpoint_url=instance.endpoint)

    origin.put("a", b"1")
    configure("{user}@corp.test", "analysts")
    other = s3_dataset(origin.endpoint).replace("name: data", "name: secret")
    serve(instance, f"{s3_dataset(origin.endpoint)}---\n{other}", "--s3-ldap", folder / "ldap.yaml")
    assert get(login(), "a") == b"1"
    assert error_of(login().get_object, Bucket="secret", Key="a") == "AccessDenied"
    assert login("wrong") == "AccessDenied"

    with socket.create_server(("127.0.0.1", 0)) as silent:
        dead = f"ldaps://127.0.0.1:{free_port()} ldaps://127.0.0.1:{silent.getsockname()[1]}"
        configure("CORP\\{user}", "Domain Users", dead)
        wait_for("the new file", lambda: login() == "ServiceUnavailable")
        configure("CORP\\{user}", "Domain Users", f"{dead} ldap://{ADDRESS}")
        wait_for("the third controller", lambda: login() != "ServiceUnavailable")
        assert get(login(), "a") == b"1"
