"""Behaviour of cloud stores and web servers, as their documentation and bug reports describe it."""

import concurrent.futures
import contextlib
import gzip
import json
import os
import ssl
import subprocess
import threading

import pytest

from fake_store import FakeStore, etag
from harness import build_dir, random_bytes, s3_dataset
from test_stores import dataset
from web import web_dataset

VERSIONED = "<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"


@pytest.fixture
def serve():
    with contextlib.ExitStack() as stack:
        yield lambda *args, **kwargs: stack.enter_context(FakeStore(*args, **kwargs))


def names(instance):
    return {str(p.relative_to(instance.mount)) for p in instance.mount.rglob("*") if p.is_file()}


def contents(instance):
    found = list(names(instance))
    with concurrent.futures.ThreadPoolExecutor(16) as pool:
        return dict(zip(found, pool.map(lambda name: (instance.mount / name).read_bytes(), found), strict=True))


@pytest.mark.parametrize("versions", ["readable", "denied", "google", "incomplete"])
def test_versioning_that_was_enabled_later_loses_no_file(serve, instance, versions):
    def version(key):
        return f"<IsLatest>true</IsLatest><VersionId>{'v1' if key > '1400' else 'null'}</VersionId>"

    def hook(r):
        if "versions" in r.query:
            if versions == "incomplete" and "key-marker" in r.query:
                return r.reply(200, "<ListVersionsResult><IsTruncated>false</IsTruncated></ListVersionsResult>")
            if versions == "google":
                return r.listing("ListBucketResult", "Version", 5000, version)
            return r.listing("ListVersionsResult", "Version", 300, version)
        if "versionId" in r.query:
            return r.error(403, "AccessDenied") if versions == "denied" else r.file(b"x", x_amz_version_id="v1")
        return "versioning" in r.query and r.reply(200, VERSIONED)

    store = serve({f"{i:04}": b"x" for i in range(2500)}, hook)
    instance.start(dataset(store.url))
    assert names(instance) == set(store.objects)
    assert (instance.mount / "0000").read_bytes() == (instance.mount / "2499").read_bytes() == b"x"
    paths = [path for path, _ in store.log]
    assert ("/bucket/2499?versionId=v1" in paths) == (versions == "readable")
    assert not any("start-after" in path for path in paths)


@pytest.mark.parametrize("google", [False, True])
def test_gzip_objects_read_as_stored(serve, instance, google):
    objects = {"small": gzip.compress(b"row\n" * 99), "large": gzip.compress(random_bytes(3 << 20, 1), 1)}

    def hook(r):
        if not r.key:
            return False
        data = objects[r.key]
        if r.headers["Accept-Encoding"] == "gzip":
            return r.file(data, content_encoding="gzip")
        if google:
            return r.reply(200, gzip.decompress(data), etag=etag(data), x_goog_stored_content_encoding="gzip",
                           content_length=None, connection="close")
        return r.reply(200, gzip.decompress(data), etag="W/" + etag(data))

    instance.start(dataset(serve(objects, hook).url))
    assert contents(instance) == objects


def test_s3_redirects_are_followed_and_credentials_stay_with_the_endpoint(serve, instance):
    other = serve({"away": b"1"})
    targets = {"/bucket/away": f"{other.url}/bucket/away?Signature=s", "/bucket/near": "/moved/bucket/near"}
    store = serve({"away": b"1", "near": b"2"}, lambda r: r.path in targets and r.reply(307, location=targets[r.path]))
    instance.start(dataset(store.url))
    assert contents(instance) == store.objects
    assert [headers["Authorization"] for _, headers in other.log] == [None]
    assert all(headers["Authorization"] for _, headers in store.log)


def test_requester_pays_below_an_endpoint_with_a_path(serve, instance):
    def hook(r):
        pays = r.headers["x-amz-request-payer"] == "requester" and "x-amz-request-payer" in r.headers["Authorization"]
        return not (pays and r.path.startswith("/storage/v1/s3/bucket")) and r.error(403, "AccessDenied")

    instance.start(dataset(serve({"a": b"a"}, hook).url + "/storage/v1/s3/", s3=", requesterPays: true"))
    assert contents(instance) == {"a": b"a"}


def test_every_read_that_meets_501_for_checksums_is_repeated(serve, instance):
    together = threading.Barrier(2)

    def hook(r):
        if "x-amz-checksum-mode" not in r.headers:
            return False
        together.wait(30)
        return r.error(501, "NotImplemented")

    store = serve({"a": b"1", "b": b"2"}, hook)
    instance.start(dataset(store.url))
    assert contents(instance) == store.objects


@pytest.mark.parametrize("skip", [False, True])
def test_archived_objects_are_reported_as_such(serve, instance, skip):
    def hook(r):
        if "list-type" in r.query:
            return r.listing(extra=lambda key: f"<StorageClass>{key}</StorageClass>")
        return r.key == "GLACIER" and r.error(403, "InvalidObjectState")

    store = serve({"GLACIER": b"a", "GLACIER_IR": b"b"}, hook)
    instance.start(dataset(store.url, s3=f", skipArchived: {json.dumps(skip)}"))
    assert (instance.mount / "GLACIER_IR").read_bytes() == b"b"
    with pytest.raises(FileNotFoundError if skip else PermissionError):
        (instance.mount / "GLACIER").read_bytes()
    status = instance.cli("status").stdout
    assert ("1 archived objects of source 0 were left out" if skip else "1 objects of source 0 are in an archive") in status
    assert "Secret" not in status


def test_pod_identity_supplies_the_keys(serve, instance, folder):
    keys = json.dumps({"AccessKeyId": "POD", "SecretAccessKey": "s", "Token": "t", "Expiration": "2099-01-01T00:00:00Z"})
    agent = serve({}, lambda r: r.headers["Authorization"] == "projected" and r.reply(200, keys))
    store = serve({"a": b"a"}, lambda r: "Credential=POD/" not in r.headers["Authorization"] and r.reply(403))
    (folder / "token").write_text("projected\n")
    (folder / "token").chmod(0o644)
    instance.before = ["env", "-i", "PATH=/usr/bin:/bin", f"HOME={folder}", "AWS_EC2_METADATA_DISABLED=true",
                       f"AWS_CONTAINER_CREDENTIALS_FULL_URI={agent.url}/v1/credentials",
                       f"AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE={folder}/token"]
    instance.start(s3_dataset(store.url).replace("      anonymous: true\n", ""))
    assert contents(instance) == store.objects


def doctor_with_mount(folder, document, source, target):
    """Runs `larder doctor` in a mount namespace where @source covers @target."""
    (folder / "d.yaml").write_text(document)
    return subprocess.run(["unshare", "-m", "sh", "-c", 'mount --bind "$1" "$2" && exec env -i "$3" doctor -f "$4"', "-",
                           source, target, build_dir() / "bin/larder", folder / "d.yaml"],
                          capture_output=True, text=True, check=False, timeout=120).stdout


def test_a_private_ca_is_trusted_besides_the_system_bundle(serve, folder):
    """/etc/ssl/certs holds the bundle alone, as in the images."""
    stores = {}
    for name in ("public", "private", "unknown"):
        (folder / name).mkdir()
        subprocess.run(["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", "key", "-out",
                        "ca-certificates.crt", "-subj", f"/CN={name}", "-addext", "subjectAltName=IP:127.0.0.1"],
                       cwd=folder / name, check=True, capture_output=True)
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(folder / name / "ca-certificates.crt", folder / name / "key")
        stores[name] = serve({"a": b"a"}, tls=context)
    ca = json.dumps((folder / "private/ca-certificates.crt").read_text())
    for name, store in stores.items():
        document = dataset(store.url).replace("stringData: {", f"stringData: {{ca.crt: {ca}, ")
        report = doctor_with_mount(folder, document, folder / "public", "/etc/ssl/certs")
        assert bool(store.log) == (name != "unknown"), report


def test_connections_spread_over_the_addresses_of_a_name(serve, folder):
    def hook(r):
        if r.path == "/":
            return r.index(*map(str, range(60)))
        return r.reply(404, connection="close")

    first = serve({}, hook)
    servers = [first, *(serve({}, hook, (f"127.0.0.{i}", first.server_port)) for i in (2, 3))]
    (folder / "hosts").write_text("".join(f"127.0.0.{i} store.test\n" for i in (1, 2, 3)))
    report = doctor_with_mount(folder, web_dataset(f"http://store.test:{first.server_port}/"), folder / "hosts", "/etc/hosts")
    assert all(server.log for server in servers), report


@pytest.mark.parametrize("head", [403, 404, 405, 200])
def test_sizes_come_by_get_where_head_does_not_give_them(serve, instance, head):
    objects = {f"f{i}": b"x" * i for i in range(10)}

    def hook(r):
        if r.command == "HEAD":
            return r.reply(head, content_length=None)
        return not r.key and r.index(*objects)

    instance.start(web_dataset(serve(objects, hook).url + "/bucket/"))
    assert contents(instance) == objects


def test_index_links_are_mounted_or_counted(serve, instance):
    def hook(r):
        pages = {"": ["../", "?C=N", f"{web.url}/bucket/full", "sub/deep", "query?download=1", "dir", "site/", "gone",
                      "/elsewhere/file", "a%2Fb"], "dir/": ["file"], "site/": []}
        if r.key == "dir":
            return r.reply(301, location="dir/")
        if r.key == "query" and not r.query:
            return r.index()
        return r.key in pages and r.index(*pages[r.key])

    web = serve({name: name.encode() for name in ("full", "sub/deep", "query", "dir/file")}, hook)
    instance.start(web_dataset(web.url + "/bucket/"))
    assert contents(instance) == web.objects
    status = instance.cli("status").stdout
    for warning in ("1 index links of source 0 point outside", "/elsewhere/file", "(first: gone)",
                    "1 entries of source 0", "1 directories of source 0 are shown as empty"):
        assert warning in status


def test_include_reaches_into_directories_linked_without_a_slash(serve, instance):
    def hook(r):
        pages = {"": ["dir", "README", "private"], "dir/": ["a.jpg"]}
        if r.key in pages:
            return r.index(*pages[r.key])
        return r.reply(301, location="dir/") if r.key == "dir" else r.key == "private" and r.reply(403)

    web = serve({"dir/a.jpg": b"a", "README": b"b"}, hook)
    instance.start(web_dataset(web.url + "/bucket/", extra='      include: ["**/*.jpg"]\n'))
    assert contents(instance) == {"dir/a.jpg": b"a"}


def test_an_index_page_is_not_mounted_as_a_file(serve, instance):
    web = serve({}, lambda r: r.index("a") if r.path.endswith("/") else r.reply(301, location=r.path + "/"))
    done = instance.try_up(web_dataset(web.url + "/data"))
    assert done.returncode != 0
    assert 'end it with "/"' in done.stderr


def test_a_missing_key_is_missing_although_head_is_refused(serve, instance):
    """As on Ceph, if s3:ListBucket is limited to a prefix."""
    store = serve({"a/secret": b"1", "b/old": b"1"}, lambda r: r.key and r.error(403, "AccessDenied"))
    instance.start(s3_dataset(store.url, extra="  sync: {mode: OnDemand}\n"))
    with pytest.raises(FileNotFoundError):
        (instance.mount / "b/missing").stat()
    with pytest.raises(PermissionError):
        (instance.mount / "a/secret").read_bytes()


def one_part_store(objects, links, extra=lambda _: "", **headers):
    """A hook for a store whose objects were all uploaded as one part."""
    def hook(r):
        tag = '"' + "a" * 32 + '-1"'
        if "list-type" in r.query:
            rows = "".join(f"<Contents><Key>{k}</Key><Size>{len(v)}</Size><ETag>{tag}</ETag>{extra(k)}</Contents>"
                           for k, v in sorted(objects.items()))
            return r.reply(200, f"<ListBucketResult><IsTruncated>false</IsTruncated>{rows}</ListBucketResult>")
        mode = 41471 if r.key in links else None
        return r.key in objects and r.reply(200, objects[r.key], etag=tag, x_amz_meta_mode=mode, **headers)
    return hook


@pytest.mark.long
@pytest.mark.parametrize("kind", [None, "FULL_OBJECT"], ids=["garage", "corrupt"])
def test_a_link_whose_checksum_differs_fails_no_listing(serve, instance, kind):
    hook = one_part_store({"latest": b"m.pt"}, {"latest"}, x_amz_checksum_crc32c="t2+CbA==", x_amz_checksum_type=kind)
    instance.start(s3_dataset(serve({}, hook).url))
    if kind:
        assert "could not be read" in instance.cli("status").stdout
        with pytest.raises(OSError, match="Input/output"):
            (instance.mount / "latest").read_bytes()
    else:
        assert str((instance.mount / "latest").readlink()) == "m.pt"


@pytest.mark.long
def test_a_link_among_many_similar_files_of_one_part_is_found(serve, instance):
    links = {"labels/17.json": b"../../shared/default.json"}
    objects = {f"labels/{i}.json": bytes(20) for i in range(100)} | links
    instance.start(s3_dataset(serve({}, one_part_store(objects, links)).url))
    assert {key for key in objects if (instance.mount / key).is_symlink()} == set(links)


@pytest.mark.long
@pytest.mark.parametrize("mode", ["Snapshot", "OnDemand"])
def test_status_names_the_setting_that_saves_the_checks_for_links(serve, instance, mode):
    objects = {f"{i}.json": bytes(20) for i in range(100)}
    stores = {name: serve({}, one_part_store(objects, {})) for name in ("asks", "saves")}
    extra = {"asks": "", "saves": "  access: {readPosixMetadata: false}\n"}
    instance.start("---\n".join(s3_dataset(store.url, name, extra=f"  sync: {{mode: {mode}}}\n{extra[name]}")
                                for name, store in stores.items()))
    assert all(set(os.listdir(instance.mount / name)) == set(objects) for name in stores)
    assert len(stores["asks"].log) > 100 and len(stores["saves"].log) <= 5
    assert instance.cli("status").stdout.count("set access.readPosixMetadata: false") == 1


@pytest.mark.long
@pytest.mark.parametrize("of_link", ["<ChecksumAlgorithm>CRC32C</ChecksumAlgorithm>", "<UserMetadata/>", ""])
def test_amazons_listed_checksums_rule_out_links(serve, instance, of_link):
    objects = {f"{i}.json": b"target" for i in range(100)}
    other = "<ChecksumAlgorithm>CRC64NVME</ChecksumAlgorithm>"
    store = serve({}, one_part_store(objects, {"17.json"}, lambda key: of_link if key == "17.json" else other))
    instance.start(s3_dataset(store.url))
    assert [key for key in objects if (instance.mount / key).is_symlink()] == ["17.json"] and len(store.log) <= 10
