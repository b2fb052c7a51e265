"""The operator, with the rights that the chart gives it, against a real API server, a master and a node, while things go wrong.

No kubelet and no controller runs: claims are not bound, and what Kubernetes protects stays, marked as deleted.
LARDER_KUBERNETES_FULL=1 (make test SUITE=soak) has the many Datasets at their full number, and the Lease at its full duration.
"""

import base64
import collections
import concurrent.futures
import contextlib
import http.client
import http.server
import itertools
import json
import os
import pathlib
import re
import signal
import subprocess
import threading
import time
import urllib.parse

import pytest
import yaml

import fake_clouds
import loads
from api_proxy import Proxy, harmless
from basics import FAKETIME, build_dir
from harness import own_folder, wait_for
from installed import LONG, Tools, condition, kstatus, larder, need_cluster_tools, pod
from masters import DOMAIN
from test_authorize import CODE, ByHand, Patient, is_refused, refusal
from test_certificates import request as key_request
from test_cluster import write
from test_crds import CRDS, MISTAKES, fields_of, schema_of
from test_masters import api, grpc  # noqa: F401
from test_stores import start as start_store

pytestmark = pytest.mark.cluster
FULL = os.environ.get("LARDER_KUBERNETES_FULL") == "1"
OURS = "/apis/larder.dev/v1alpha1"
LEASE = "/apis/coordination.k8s.io/v1/namespaces/larder/leases/larder-operator"
OF_THE_CHART = {"CustomResourceDefinition", "ServiceAccount", "ClusterRole", "ClusterRoleBinding", "Role", "RoleBinding", "Lease"}
NUMBERS = itertools.count()


def slowly(what, look, holds=bool):
    """As wait_for(), for what costs the API server something."""
    def paced():
        value = look()
        if not holds(value):
            time.sleep(0.1)
        return value
    return wait_for(what, paced, LONG, holds)


def is_so(found, kind):
    said = condition(found, kind)
    return said.get("status") == "True" and said["observedGeneration"] == found["metadata"]["generation"]


class Plane(ByHand):
    """All but operators."""

    def __init__(self, folder, api, stack):  # noqa: F811
        super().__init__(folder, api, stack, Tools(folder))
        self.kube.make("/api/v1/namespaces", "larder")
        rendered = yaml.load_all(self.kube.command("helm", "template", "larder", "charts/larder", "-n", "larder", "--no-hooks"), yaml.CSafeLoader)
        self.kube.kubectl("create", "-f", "-", text=yaml.dump_all([one for one in rendered if one and one["kind"] in OF_THE_CHART], Dumper=yaml.CSafeDumper))
        self.kube.kubectl("wait", "--for=condition=Established", "crds", "--all", f"--timeout={LONG}s")
        self.kube.make("/api/v1/nodes", "n1")
        self.start_masters(1, self.kube.account_folder(folder / "account-master", "larder", "larder-master"),
                           "--nodes=larder/larder-node", "--operators=larder/larder-operator")
        self.desk = f"127.0.0.1:{self.group.authority.port}"
        write(folder / "src/a", b"bytes")
        self.start_node()

    def logs(self):
        return self.group.logs() + "".join(f"-- {name}\n{self.log(name)[-4000:]}" for name in ("node", "operator")
                                           if (self.folder / f"{name}.log").exists())

    def all(self, path):
        return [one for one in self.kube.ask("GET", path)["items"] if "deletionTimestamp" not in one["metadata"]]

    def namespace(self):
        return self.kube.make("/api/v1/namespaces", f"space-{next(NUMBERS)}")["metadata"]["name"]

    def make(self, namespace, kind, name, **spec):
        """Its path."""
        path = f"{OURS}{f'/namespaces/{namespace}' if namespace else ''}/{kind.lower()}s"
        self.kube.ask("POST", path, larder(kind, name, **spec))
        return f"{path}/{name}"

    def dataset(self, namespace, name):
        return self.make(namespace, "Dataset", name, sources=[{"file": {"path": str(self.folder / "src")}}])

    def until(self, path, kind):
        return slowly(f"{path} to be {kind}", lambda: self.kube.ask("GET", path), lambda found: is_so(found, kind))

    def volumes(self, *namespaces):
        """(namespace, claim, volume), as the volumes say it and as the claims do."""
        volumes = [(one["spec"]["claimRef"]["namespace"], one["spec"]["claimRef"]["name"], one["metadata"]["name"])
                   for one in self.all("/api/v1/persistentvolumes")]
        claims = [(one["metadata"]["namespace"], one["metadata"]["name"], one["spec"]["volumeName"])
                  for one in self.all("/api/v1/persistentvolumeclaims")]
        return [sorted(one for one in found if one[0] in namespaces) for found in (volumes, claims)]

    def homes(self, *namespaces):
        labels = self.kube.ask("GET", "/api/v1/nodes/n1")["metadata"].get("labels", {})
        return sorted(label for label in labels if label.split(".")[0] in namespaces)

    def at_master(self, namespace):
        """Its datasets and grants."""
        datasets = self.operator.ask("Datasets", self.api[0].DatasetsRequest(after=f"{namespace}/")).datasets
        grants = self.operator.ask("Grants", self.api[0].GrantsRequest()).grants
        return [one for one in datasets if one.spec.namespace == namespace], [one for one in grants if one.namespace == namespace]


class Operator:
    """A pod of it, behind a proxy of its own."""

    def __init__(self, plane, proxy, *words):
        self.plane, self.proxy, self.words, self.name = plane, proxy, words, f"operator-{next(NUMBERS)}"
        self.folder = plane.folder / self.name
        plane.kube.account_folder(self.folder, "larder", "larder-operator")
        (self.folder / "identity").mkdir()
        (self.folder / "proof").write_text(plane.kube.pod_token("larder", "larder-operator", self.name))
        self.lock = threading.RLock()  # of the process, which threads of the proxy replace
        self.start()

    def start(self):
        with self.lock:
            self.process = self.plane.start(
                "operator", "--kubernetes", self.proxy.url, "--account", self.folder, "--lease=larder/larder-operator", "--holder", self.name,
                "--masters", self.plane.masters, "--certify", self.plane.desk, "--identity", self.folder / "identity",
                "--token", self.folder / "proof", "--trust", self.plane.group.authority.ca / "ca.crt", *self.words)

    def replace(self):
        """kill -9, and the next process of its pod."""
        with self.lock:
            self.process.kill()
            self.process.wait()
            self.proxy.cut()
            self.start()

    def spare(self):
        """Nothing harms it any more. Returns once its present process knows how to end."""
        with self.lock:
            self.proxy.treat = harmless
        status = pathlib.Path(f"/proc/{self.process.pid}/status")
        wait_for("the last one to await its end", lambda: re.search(r"SigBlk:\s+(\w+)", status.read_text(encoding="utf-8"))[1], LONG,
                 lambda mask: int(mask, 16) >> (signal.SIGTERM - 1) & 1)

    def writes(self, since=0.0):
        return [one for one in self.proxy.requests if one.writes and not one.is_of_lease and one.at >= since]

    def end(self):
        with self.lock:
            self.proxy.treat = harmless
            self.process.terminate()
            return self.process.wait(LONG)


@pytest.fixture(scope="module")
def plane(api):  # noqa: F811
    need_cluster_tools()
    with own_folder() as folder, contextlib.ExitStack() as stack:
        yield Plane(folder, api, stack)


@pytest.fixture
def start(plane):
    """Starts an operator. The last one must end well and give the Lease up, and none may have lacked a right."""
    started = []
    with contextlib.ExitStack() as stack:
        def one(treat=harmless, words=()):
            started.append(Operator(plane, stack.enter_context(Proxy(plane.kube, treat)), *words))
            return started[-1]
        yield one
        ends = [operator.end() for operator in started]
    holder = plane.kube.ask("GET", LEASE)["spec"].get("holderIdentity")
    plane.kube.ask("PATCH", LEASE, {"spec": {"holderIdentity": ""}})
    assert (ends[-1], holder) == (0, "")
    assert [request for operator in started for request in operator.proxy.requests if request.status in (400, 401, 403, 422)] == []


def live_through_a_dataset(plane):
    """One is made, shared, loaded, evicted and deleted: all comes about, and once."""
    home, guest = plane.namespace(), plane.namespace()
    plane.kube.kubectl("label", "namespace", guest, "larder.dev/accept-claims=")
    load = plane.make(home, "DataLoad", "load", dataset="data")
    grant = plane.make(home, "DatasetGrant", "share", dataset="data", to=[{"namespace": guest}])
    quota = plane.make(None, "CacheQuota", home, namespaces=[home], limit="32Mi")
    dataset = plane.dataset(home, "data")
    plane.until(dataset, "Ready")
    (born,), _ = plane.at_master(home)
    loaded = plane.until(load, "Complete")
    evict = plane.make(home, "DataEvict", "evict", dataset="data")
    evicted = plane.until(evict, "Complete")
    for path in grant, quota, f"{OURS}/cachenodes/n1":
        plane.until(path, "Ready")
    slowly("the labels", lambda: plane.homes(home, guest), lambda labels: len(labels) == 2)

    volumes, claims = plane.volumes(home, guest)
    assert volumes == claims and [one[:2] for one in claims] == sorted([(home, "data"), (guest, "data")])
    assert [len(plane.kube.ask("GET", path)["metadata"]["finalizers"]) for path in (dataset, grant)] == [1, 1]
    (kept,), (granted,) = plane.at_master(home)
    assert (kept.id, kept.newest.version, list(granted.to)) == (born.id, 1, [guest])
    jobs = plane.operator.ask("ListJobs", plane.api[0].ListJobsRequest(dataset=f"{home}/data")).jobs
    assert [job.spec.owner for job in jobs] == [f"{one['metadata']['uid']}/{one['status']['run']}/1" for one in (loaded, evicted)]
    assert (loaded["status"]["bytesDone"], evicted["status"]["objectsDone"]) == (len(b"bytes"), 1)
    events = collections.Counter((one["regarding"]["uid"], one["reason"], one["note"])
                                 for one in plane.all(f"/apis/events.k8s.io/v1/namespaces/{home}/events"))
    assert [event for event, count in events.items() if count > 1] == []

    plane.kube.ask("PATCH", evict, {"spec": {"ttlAfterFinished": "1s"}})
    for path in load, grant, quota, dataset:
        plane.kube.ask("DELETE", path)

    def remains():
        objects = [one for plural in ("datasets", "datasetgrants", "dataevicts")
                   for one in plane.kube.ask("GET", f"{OURS}/namespaces/{home}/{plural}")["items"]]
        return objects or [*plane.volumes(home, guest), plane.homes(home, guest), *plane.at_master(home)]
    slowly("all of it to go", remains, lambda left: not any(left))


class Faults:
    """Every other write of an object fails, and every other list is the one before. No watch lasts.

    Each kind begins at another place of WATCHES, and there are more kinds than places: so all are met, however few events come. The
    kind that begins with both 410 lists twice.
    """

    WRITES = (409, 429, 500, "answer lost")
    WATCHES = ("dropped", 410, "410 as event", "dropped", 429, "dropped", 500)

    def __init__(self):
        self.turns, self.writes = collections.defaultdict(itertools.count), itertools.cycle(self.WRITES)
        self.places, self.lists, self.done = collections.defaultdict(itertools.count().__next__), {}, set()

    def choose(self, request):
        turn = next(self.turns[request.method, request.path, request.watches])
        if request.watches:
            return self.WATCHES[(self.places[request.path] + turn) % len(self.WATCHES)]
        if request.writes:
            return None if turn % 2 else next(self.writes)
        if request.query:
            return "stale" if turn % 2 and request.path in self.lists else "noted"
        return None if turn else 500

    def __call__(self, call, request):
        fault = self.choose(request)
        self.done.add((request.watches, fault))
        if isinstance(fault, int):
            call.refuse(fault)
        elif fault == "410 as event":
            call.refuse_by_event(410)
        elif fault == "answer lost":
            call.forward()
        elif fault == "stale":
            call.answer(*self.lists[request.path])
        elif fault == "noted":
            response = call.forward()
            self.lists[request.path] = response.status, response.read()
            call.answer(*self.lists[request.path])
        else:
            call.pass_on(events=2)


def test_behind_an_api_server_that_fails_in_every_way_all_comes_about_once(plane, start):
    faults = Faults()
    operator = start(faults)
    live_through_a_dataset(plane)
    all_faults = {*((False, fault) for fault in (*Faults.WRITES, "stale")), *((True, fault) for fault in Faults.WATCHES)}
    wait_for("every fault to be met", lambda: all_faults - faults.done, LONG, lambda missed: not missed)
    assert operator.process.poll() is None


@pytest.mark.parametrize("when", ["before", "after"])
def test_killed_at_each_of_its_writes_it_brings_all_about_once(plane, start, when):
    """It dies before it has the answer to its first write; or else when it asks for its second, or for one that none has died of yet."""
    operator, lives, fatal = start(), set(), []

    def kill(call, request):
        if not request.writes or request.is_of_lease:
            call.pass_on()
            return
        asked = request.method, request.path
        with operator.lock:
            if operator.proxy.treat is not kill or (when == "before" and operator.process not in lives and asked in fatal):
                lives.add(operator.process)
                call.pass_on()
                return
            if when == "after":
                call.forward()
            fatal.append(asked)
            operator.replace()
    operator.proxy.treat = kill
    live_through_a_dataset(plane)
    operator.spare()
    print(f"\nkubernetes: the operator was killed {when} {len(fatal)} writes")
    for method, part in [("PATCH", "/persistentvolumes/"), ("PATCH", "/persistentvolumeclaims/"), ("DELETE", "/persistentvolumes/"),
                         ("DELETE", "/persistentvolumeclaims/"), ("PATCH", "/datasets/data/status"), ("PATCH", "/dataloads/load/status")]:
        assert any(one[0] == method and part in one[1] for one in fatal), (method, part, fatal)


def test_killed_at_each_of_its_other_calls_it_brings_all_about_once(plane, start):
    """It dies before the answer to each list, watch, read and call for the Lease that none has died of yet. At full size that begins anew
    after every fifth write, so that they are met with the objects in each of their states."""
    operator, fatal, met, writes = start(), [], set(), itertools.count(1)

    def kill(call, request):
        asked = request.method, request.path, request.watches
        with operator.lock:
            if operator.proxy.treat is kill and asked not in met and (not request.writes or request.is_of_lease):
                call.forward()
                met.add(asked)
                fatal.append(asked)
                operator.replace()
                return
            begins_anew = FULL and operator.proxy.treat is kill and request.writes and not request.is_of_lease and next(writes) % 5 == 0
            if begins_anew:
                call.forward()
                met.clear()
                operator.replace()
                return
        call.pass_on()
    with operator.lock:
        operator.proxy.treat = kill
        operator.replace()
    live_through_a_dataset(plane)
    operator.spare()
    print(f"\nkubernetes: the operator was killed at {len(fatal)} other calls, of {len(set(fatal))} kinds")
    assert {("GET", LEASE, False), ("PATCH", LEASE, False), ("GET", f"{OURS}/datasets", True)} <= set(fatal), fatal


def test_one_that_ends_before_it_has_seen_that_the_lease_is_its_own_gives_it_up(plane, start):
    """As the next process of a pod that was killed. The fixture looks at the Lease."""
    operator = start(lambda call, request: call.refuse(500) if request.is_of_lease else call.pass_on())
    plane.kube.ask("PATCH", LEASE, {"spec": {"holderIdentity": operator.name}})
    wait_for("it to ask in vain", lambda: any(one.is_of_lease for one in operator.proxy.requests), LONG)  # then it rests for a second
    operator.spare()


def test_one_that_cannot_renew_the_lease_has_stopped_writing_when_the_next_takes_it(plane, start):
    """It reaches all else, and has something to write all the time."""
    words = [] if FULL else ["--lease-seconds=12"]
    home, first = plane.namespace(), start(words=words)
    quota = plane.make(None, "CacheQuota", home, namespaces=[home], limit="1Gi")
    plane.until(quota, "Ready")
    before, cut, sizes = plane.kube.ask("GET", LEASE)["spec"], time.monotonic(), itertools.count(2)
    first.proxy.treat = lambda call, request: call.refuse(500) if request.is_of_lease else call.pass_on()
    second = start(words=words)

    def lease_after_a_change():
        plane.kube.ask("PATCH", quota, {"spec": {"limit": f"{next(sizes)}Gi"}})
        return plane.kube.ask("GET", LEASE)["spec"]
    after = slowly("the second to hold the Lease", lease_after_a_change, lambda lease: lease["holderIdentity"] == second.name)
    first.proxy.treat = harmless
    lease_after_a_change()
    plane.until(quota, "Ready")
    plane.kube.ask("DELETE", quota)
    assert first.process.wait(LONG) == 1 and "the Lease could not be renewed in time" in plane.log("operator")
    taken = next(one.at for one in second.proxy.requests if one.writes and one.is_of_lease and one.status == 200)
    assert first.writes(cut)[-1].at < taken < second.writes()[0].at
    assert taken - cut >= before["leaseDurationSeconds"] == (30 if FULL else 12)
    assert (before["holderIdentity"], after["leaseTransitions"]) == (first.name, before["leaseTransitions"] + 1)


def test_a_dataset_made_again_while_no_operator_runs_does_not_keep_the_old_versions(plane, start):
    home, first = plane.namespace(), start()
    paths = again, _ = plane.dataset(home, "again"), plane.dataset(home, "same")
    assert [plane.until(path, "Ready")["status"]["files"] for path in paths] == [1, 1]
    before, _ = plane.at_master(home)
    assert first.end() == 0
    plane.kube.ask("PATCH", again, {"metadata": {"finalizers": None}})
    plane.kube.ask("DELETE", again)
    with contextlib.ExitStack() as stack:
        write(plane.folder / "src/b", b"new")
        stack.callback((plane.folder / "src/b").unlink)
        plane.dataset(home, "again")
        start()
        anew = slowly("both files", lambda: plane.kube.ask("GET", again).get("status", {}), lambda status: status.get("files") == 2)
    assert anew["version"] == 1
    after, _ = plane.at_master(home)
    assert [old.id == new.id for old, new in zip(before, after)] == [False, True]
    assert after[1].spec.generation == before[1].spec.generation, "a new operator has a dataset listed again that has not changed"
    for path in paths:
        plane.kube.ask("DELETE", path)
    slowly("both to go", lambda: plane.at_master(home)[0], lambda left: not left)


class Sts(http.server.BaseHTTPRequestHandler):
    """Before moto's, which believes any token: has the API server review it, as Amazon would by its keys. Keys live for 20 s."""

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"]))
        form = dict(urllib.parse.parse_qsl(body.decode()))
        review = self.server.kube.ask("POST", "/apis/authentication.k8s.io/v1/tokenreviews",
                                      {"spec": {"token": form["WebIdentityToken"], "audiences": ["sts.amazonaws.com"]}})
        self.server.tokens.append(form["WebIdentityToken"])
        if self.server.trusts.get(form["RoleArn"]) == review["status"]["user"]["username"]:
            with contextlib.closing(http.client.HTTPConnection(self.server.moto.removeprefix("http://"), timeout=LONG)) as moto:
                moto.request("POST", "/", body, {"Content-Type": self.headers["Content-Type"]})
                status, text = 200, moto.getresponse().read().decode()
            text = re.sub("(?<=<Expiration>)[^<]*", time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(time.time() + 20)), text)
            self.server.keys.append(re.search("<SecretAccessKey>([^<]*)", text)[1])
        else:
            status, text = 403, "<ErrorResponse><Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error></ErrorResponse>"
        self.send_response(status)
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_):
        pass


@pytest.fixture
def sts(plane, folder, monkeypatch):
    """With a store, which has one object."""
    store = start_store("moto", folder)
    try:
        store.put("a", b"bytes")
        with http.server.HTTPServer(("127.0.0.1", 0), Sts) as server, concurrent.futures.ThreadPoolExecutor(1) as pool:
            server.kube, server.moto, server.trusts, server.tokens, server.keys = plane.kube, store.endpoint, {}, [], []
            monkeypatch.setenv("AWS_ENDPOINT_URL_STS", f"http://127.0.0.1:{server.server_port}")
            pool.submit(server.serve_forever, 0.05)
            yield server
            server.shutdown()
    finally:
        store.stop()


def test_a_service_account_becomes_keys_step_by_step_and_they_are_renewed(plane, sts, start):
    kube, home, role = plane.kube, plane.namespace(), "arn:aws:iam::123456789012:role/reader"
    store = {"s3": {"bucket": "bucket", "endpoint": sts.moto}}
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("https_proxy", "http://127.0.0.1:1")  # which is not for the way to the masters
        patch.delenv("no_proxy", raising=False)
        patch.delenv("http_proxy", raising=False)
        operator = start()
    path = plane.make(home, "Dataset", "data", sources=[store])

    def told(words):
        return slowly(words, lambda: condition(kube.ask("GET", path), "Ready").get("message", ""), lambda message: words in message)

    told("own identity, set the chart's credentials.nodeIdentity")
    kube.ask("PATCH", path, {"spec": {"sources": [{**store, "serviceAccountName": "reader"}]}})
    kube.command("bash", "-ec", told("may not act as service account reader").split("to allow it, run: ")[1])
    told(f"service account {home}/reader: not found")
    kube.account(home, "reader")
    kube.command("bash", "-ec", told("it has no role annotation").split("; run: ")[1].replace("ARN", role))
    assert "HTTP 403" in told(f"role {role} must trust system:serviceaccount:{home}:reader")
    sts.trusts[role] = f"system:serviceaccount:{home}:reader"
    assert plane.until(path, "Ready")["status"]["files"] == 1
    wait_for("new keys", lambda: len(sts.keys) > 1, LONG)
    slowly("the master to have them", lambda: plane.held(1, f"{home}/data", "account:reader"), lambda held: sts.keys[-1].encode() in held)
    said = plane.log("operator") + plane.log("node") + plane.log("master-1") + kube.kubectl("get", "datasets,events", "-n", home, "-o", "json")
    assert not [one for one in sts.tokens + sts.keys if one in said]
    kube.ask("DELETE", path)
    slowly("it to go", lambda: plane.at_master(home)[0], lambda left: not left)
    operator.proxy.requests[:] = [one for one in operator.proxy.requests if "/serviceaccounts/reader" not in one.path]  # refused at first


def test_a_service_account_gets_tokens_from_google_and_azure(plane, start, monkeypatch):
    kube, home = plane.kube, plane.namespace()

    def is_jwt_for(token, audience):
        review = kube.ask("POST", "/apis/authentication.k8s.io/v1/tokenreviews", {"spec": {"token": token, "audiences": [audience]}})
        return review["status"]["user"].get("username") == f"system:serviceaccount:{home}:reader"

    def told(words):
        return slowly(words, lambda: condition(kube.ask("GET", path), "Ready").get("message", ""), lambda message: words in message)

    with fake_clouds.TokenService() as tokens:
        tokens.is_jwt_for = is_jwt_for
        for name, value in tokens.env.items():
            monkeypatch.setenv(name, value)
        operator = start()
        sources = [{**fake_clouds.source(kind, tokens.url), "mountPath": f"/{kind}"} for kind in ("gcs", "azure")]
        path = plane.make(home, "Dataset", "data", sources=sources)
        told("credentials.nodeIdentity")
        kube.account(home, "reader")
        kube.kubectl("-n", home, "annotate", "serviceaccount", "reader", f"larder.dev/gcp-identity-provider={tokens.PROVIDER}",
                     "azure.workload.identity/client-id=client", "azure.workload.identity/tenant-id=tenant")
        kube.ask("PATCH", path, {"spec": {"sources": [{**one, "serviceAccountName": "reader"} for one in sources]}})
        kube.command("bash", "-ec", told("may not act as service account reader").split("to allow it, run: ")[1])
        told("sources.identityEndpoints")  # the node has the tokens, and keeps them from a tenant's endpoint
        assert [token.encode() in plane.held(1, f"{home}/data", "account:reader") for token in tokens.expiry] == [True, True]
        before = set(tokens.expiry)
        kube.kubectl("-n", home, "annotate", "--overwrite", "serviceaccount", "reader", "larder.dev/gcp-identity-provider=//wrong")
        slowly("a new Azure token although Google refuses", lambda: plane.held(1, f"{home}/data", "account:reader"),
               lambda held: any(token.encode() in held for token in set(tokens.expiry) - before))
    kube.ask("DELETE", path)
    slowly("it to go", lambda: plane.at_master(home)[0], lambda left: not left)
    operator.proxy.requests[:] = [one for one in operator.proxy.requests if "/serviceaccounts/reader" not in one.path]  # refused at first


def test_nothing_is_listed_if_watches_send_initial_events(plane, start):
    """With KETCD the API server offers that by itself."""
    def offer(call, request):
        if "sendInitialEvents" in request.query and "KETCD" not in os.environ:
            call.list_by_events()
        else:
            call.pass_on()
    home = plane.namespace()
    path = plane.dataset(home, "before")
    operator = start(offer)
    plane.until(path, "Ready")
    plane.kube.ask("DELETE", path)
    live_through_a_dataset(plane)
    reads = [one for one in operator.proxy.requests if not one.writes]
    assert [one for one in reads if one.path in (f"{OURS}/datasets", "/api/v1/nodes", "/api/v1/persistentvolumes") and not one.watches] == []


def test_a_pod_on_a_new_node_hears_that_the_driver_is_starting(plane, start):
    home = plane.namespace()
    plane.kube.make("/api/v1/namespaces/larder/pods", "larder-csi-new", labels={"app.kubernetes.io/name": "larder-csi"},
                    spec={"nodeName": "new", "serviceAccountName": "larder-csi", "containers": [{"name": "csi", "image": "none"}]})
    start()
    events = f"/api/v1/namespaces/{home}/events"
    for node in "new", "excluded":
        plane.kube.make(events, node, reason="FailedMount", source={"host": node}, involvedObject={"kind": "Pod", "namespace": home, "name": node},
                        message="driver name csi.larder.dev not found in the list of registered CSI drivers",
                        lastTimestamp=time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime()))
    told = slowly("two events", lambda: plane.all(f"{events}?fieldSelector=reason!%3DFailedMount"), lambda found: len(found) == 2)
    assert {one["involvedObject"]["name"]: (one["type"], one["reason"]) for one in told} == {
        "new": ("Normal", "DriverStarting"), "excluded": ("Warning", "NoDriver")}


def test_a_warning_that_comes_again_is_counted_in_its_event(plane, start):
    home = plane.namespace()
    start()
    path = plane.dataset(home, "data")
    for _ in range(2):
        for include, kind in (["[a"], "Stalled"), ([], "Ready"):
            plane.kube.ask("PATCH", path, {"spec": {"sources": [{"file": {"path": str(plane.folder / "src")}, "include": include}]}})
            plane.until(path, kind)
    events = plane.all(f"/apis/events.k8s.io/v1/namespaces/{home}/events")
    assert [one["series"]["count"] for one in events if one["reason"] == "Invalid"] == [2]
    plane.kube.ask("DELETE", path)
    slowly("it to go", lambda: plane.at_master(home)[0], lambda left: not left)


# What `kubectl get -o wide` shows of those of the next test, but for their age.
TABLES = {
    "dataset": ("READY SIZE CACHED% VERSION FILES PENDING REASON", r"True 5 \d+ 1 1 Committed"),
    "dataload": ("DATASET COMPLETE DONE% REMAINING FAILED REASON", "data True 100 0 Done"),
    "dataevict": ("DATASET COMPLETE FREED REASON", r"data True \S+ Done"),
    "datasetgrant": ("DATASET READY REASON", "data True Granted"),
    "cachequota": ("FLOOR LIMIT USED STAGED METADATA", r"1Mi 32Mi \S+ 0 0"),
    "cachenode": ("READY SIZE USED% VERSION REASON", r"True \d+Mi \d+ [0-9.]+ Serving")}


def test_kstatus_and_kubectl_get_say_how_each_kind_is(plane, start):
    """A CacheNode asks for nothing, so none has failed: a node that is lost may come back."""
    kube, asks, home, guest = plane.kube, plane.api[0], plane.namespace(), plane.namespace()

    def become(status, *paths):
        """By what the operator has said of their present spec."""
        def look():
            found = [kube.ask("GET", path) for path in paths]
            return all(one["status"]["observedGeneration"] == one["metadata"]["generation"] for one in found) and dict(zip(paths, kstatus(*found)))
        slowly(f"all to be {status}", look, lambda said: said == dict.fromkeys(paths, status))

    def change(changes):
        assert kstatus(*(kube.ask("PATCH", path, {"spec": spec}) for path, spec in changes.items())) == ["InProgress"] * len(changes)
    kube.make("/api/v1/nodes", "left")  # without its Node, the operator has the masters forget it
    left = Patient(plane.group, plane.api, "node", "left")
    left.ask("Leave", asks.LeaveRequest(incarnation=left.ask("RegisterNode", asks.RegisterRequest(instance=1, info={"protocol": 7}, clock_ns=time.time_ns())).incarnation))
    kube.make(f"{OURS}/cachenodes", "left", apiVersion="larder.dev/v1alpha1", kind="CacheNode")
    lost, source = f"{OURS}/cachenodes/left", {"file": {"path": str(plane.folder / "src")}}
    dataset = plane.make(home, "Dataset", "data", sources=[{"file": {"path": str(plane.folder / "none")}}])
    load, evict = (plane.make(home, kind, "data", dataset="data") for kind in ("DataLoad", "DataEvict"))
    nightly = plane.make(home, "DataLoad", "nightly", dataset="data", schedule="0 0 29 2 *")
    grant = plane.make(home, "DatasetGrant", "data", dataset="data", to=[{"namespace": guest}])
    quota, other = (plane.make(None, "CacheQuota", name, namespaces=[name], floor="1Mi", limit="32Mi") for name in (home, guest))
    five, every = (dataset, load, evict, grant, quota), (dataset, load, evict, grant, quota, lost, nightly, other)
    assert kstatus(*(kube.ask("GET", path) for path in every)) == ["InProgress"] * len(every)  # no operator has seen them

    start()
    slowly("the CacheNode", lambda: [one for one in plane.all(f"{OURS}/cachenodes") if one["metadata"]["name"] == "n1"])
    become("Current", nightly, quota, other, f"{OURS}/cachenodes/n1")
    become("InProgress", dataset, load, evict, grant, lost)
    kube.ask("DELETE", "/api/v1/nodes/left")  # the jobs below would wait for it
    every = tuple(path for path in every if path != lost)
    many = [f"{'a.' * 120}{number}" for number in range(256)]
    change({dataset: {"sources": [{**source, "include": ["[a"]}]}, load: {"paths": ["[a"]}, evict: {"paths": ["[a"]},
            grant: {"to": [{"namespace": name, "serviceAccounts": many} for name in (home, guest)]}, quota: {"namespaces": [guest]}})
    become("Failed", *five)
    change({dataset: {"sources": [source]}, load: {"paths": None}, evict: {"paths": None},
            grant: {"to": [{"namespace": guest}], "volume": {"create": False}}, quota: {"namespaces": [home]}})
    become("Current", *five)
    assert all(is_so(kube.ask("GET", path), kind) for path, kind in zip(five, ["Ready", "Complete", "Complete", "Ready", "Ready"]))

    def unlike_tables():
        """By a kubectl that remembers no time without the category."""
        shown = re.sub(" +", " ", kube.kubectl("-n", home, "get", "larder", "-o", "wide", KUBECACHEDIR=str(plane.folder / home)))
        return [(kind, shown) for kind, (head, row) in TABLES.items()
                if not re.search(rf"^NAME {head} AGE\n(.+\n)*{kind}.larder.dev/(data|{home}|n1) {row} \w+$", shown, re.M)]
    slowly("the columns", unlike_tables, lambda unlike: not unlike)
    change({load: {"paths": ["none"]}})
    become("Failed", load)
    change({load: {"paths": None, "list": ["typo"], "backoffLimit": 0}})
    become("Failed", load)
    failed, = (one for one in kube.ask("GET", load)["status"]["conditions"] if one["type"] == "Failed")
    assert failed["message"].startswith("attempt 1: typo: is not in version ")

    for path in every:
        kube.ask("DELETE", path, {"propagationPolicy": "Orphan"})  # which waits for a controller that does not run
    assert kstatus(*(kube.ask("GET", path) for path in every)) == ["Terminating"] * len(every)
    for path in every:
        kube.ask("PATCH", path, {"metadata": {"finalizers": None}})
    slowly("all of it to go", lambda: [*plane.volumes(home), plane.homes(home), *plane.at_master(home)], lambda remains: not any(remains))


def test_the_api_server_has_the_words_of_each_rule_and_field_and_selects_by_dataset(plane):
    kube, home = plane.kube, plane.namespace()
    specs = {"DataLoad": {}, "DataEvict": {}, "DatasetGrant": {"to": [{"namespace": home}]}}
    paths = {kind: [plane.make(home, kind, name, dataset=name, **spec) for name in "ab"] for kind, spec in specs.items()}
    for path, _ in paths.values():
        assert [one["metadata"]["name"] for one in plane.all(f"{path.removesuffix('/a')}?fieldSelector=spec.dataset%3Db")] == ["b"]

    wrong = [yaml.safe_load(text) for text, _ in MISTAKES] + [larder(kind, "a", dataset="other", **spec) for kind, spec in specs.items()]
    wrong += [larder(kind, "both", dataset="a", paths=["a"], list=["a"]) for kind in ("DataLoad", "DataEvict")]
    wrong += [larder("DataLoad", "fast", dataset="a", bandwidth="10MB")]
    sources = [{"file": {"path": path}, "mountPath": path} for path in ("/a", "/b")]
    paths["Dataset"] = [plane.make(home, "Dataset", "live", sources=sources)]
    wrong += [larder("Dataset", name, sources=sources, write={"mode": mode}) for name, mode in (("live", "WriteBack"), ("new", "Scratch"))]
    wrong += [larder("Dataset", "live", sources=sources, cache={"span": "32Mi"}, version="v1"),
              larder("Dataset", "scratch", write={"mode": "Scratch", "bandwidth": "1Mi"})]
    paths["Dataset"] += [plane.make(home, "Dataset", "kept", write={"mode": "Scratch"})]
    policy = {"name": "p", "method": "Copy", "maxBytes": "1Gi", "destination": {"s3": {"bucket": "b"}}}
    wrong += [larder("Dataset", "kept", write={"mode": "Cache"}), larder("Dataset", "copies", write={"mode": "Cache", "replicas": 2}),
              larder("Dataset", "saved", write={"mode": "Cache"}, snapshots=[policy])]
    said = kube.kubectl("-n", home, "apply", "--dry-run=server", "-f", "-", text="\n".join(map(json.dumps, wrong)), check=False)
    assert "(server dry run)" not in said
    for kind in CRDS:
        fields = dict(fields_of(schema_of(kind)))
        for rule in (rule for field in fields.values() for of in (field, field.get("items", {})) for rule in of.get("x-kubernetes-validations", [])):
            assert re.search(rf'{kind}(.larder.dev)? "\w+" is invalid: (.*\n\* )*.*{re.escape(rule["message"])}', said), (kind, rule, said)
        deepest = max(fields, key=lambda path: (path.startswith("spec"), path.count(".")))
        explained = kube.kubectl("explain", f"{CRDS[kind]['names']['shortNames'][0]}.{deepest.replace('[]', '')}")
        assert fields[deepest]["description"] in " ".join(explained.split()), explained
    for path in itertools.chain(*paths.values()):
        kube.ask("DELETE", path)


def test_a_size_that_cannot_be_honored_is_refused_in_one_sentence(plane):
    def apply(source=None, s3=None, **spec):
        document = larder("Dataset", "a", sources=[{"s3": {"bucket": "data", **(s3 or {})}, **(source or {})}], **spec)
        return plane.kube.kubectl("-n", home, "apply", "--dry-run=server", "-f", "-", text=json.dumps(document), check=None)

    home = plane.namespace()
    refusals = [apply(write={"bandwidth": 512}), apply(cache={"floor": "1Gi", "quota": "10GB"})]
    refusals += [apply(source={"bandwidth": value}) for value in (0, 1, "512", "1k", "0.5Ki", "0Mi", "10MB", "10K", "10gi", "500m")]
    refusals += [apply(write={"bandwidth": value}) for value in ("1.01k", "10MB", "5000000m", "9000Pi")]
    for said in refusals:
        assert re.fullmatch(r'The Dataset "a" is invalid: spec\S+: Invalid value: [^:]*: must be from \w+ to 8191Pi, [^:]*\n', said), said
    for value in 1024, "1Ki", "1.5Gi", "8191Pi":
        assert "(server dry run)" in apply(source={"bandwidth": value}, write={"bandwidth": value})
    for value in 1, "007", "0.001k", "1.5e3", "0Gi", "9000Pi":  # as in earlier releases
        assert "(server dry run)" in apply(s3={"bandwidth": value}, preload={"bandwidth": value})


def test_a_certificate_is_for_the_pods_of_two_accounts_and_for_no_forged_token(plane):
    kube, other = plane.kube, plane.namespace()
    trust = grpc.ssl_channel_credentials((plane.group.authority.ca / "ca.crt").read_bytes())
    key = key_request(plane.folder)

    def token(account, namespace="larder", **more):
        return kube.pod_token(namespace, account, f"pod-{next(NUMBERS)}", **{"nodeName": "n1", **more})

    def certified(proof):
        """As whom."""
        with grpc.secure_channel(plane.desk, trust) as channel:
            reply = plane.api[1].AuthorityStub(channel).Certify(plane.api[0].CertificateRequest(request=key, token=proof), timeout=LONG)
        names = subprocess.run(["openssl", "x509", "-noout", "-ext", "subjectAltName"], input=reply.certificates, capture_output=True,
                               text=True, check=True).stdout
        return names.split(f"URI:spiffe://{DOMAIN}/")[1].split()[0].rstrip(",")
    good, now = token("larder-node"), int(time.time())
    assert certified(good) == certified(kube.signed_anew(good, iat=now - 900, nbf=now - 900)) == "node/n1"
    assert certified(kube.pod_token("larder", "larder-operator", "chief", nodeName="n1")) == "operator/chief"
    kube.account(other, "larder-node")
    subprocess.run(["openssl", "genrsa", "-out", plane.folder / "stranger.key", "2048"], check=True, capture_output=True)
    of_csi = token("larder-csi")
    for wrong, code, words in [
            (kube.signed_anew(good, key=plane.folder / "stranger.key"), CODE.UNAUTHENTICATED, "does not accept the token"),
            (f"{good.rsplit('.', 1)[0]}.{of_csi.rsplit('.', 1)[1]}", CODE.UNAUTHENTICATED, "does not accept the token"),
            (kube.signed_anew(good, iat=now - 900, nbf=now - 900, exp=now - 300), CODE.UNAUTHENTICATED, "token has expired"),
            (token("larder-node", audience="sts.example"), CODE.UNAUTHENTICATED, "is invalid for the target audiences"),
            (kube.token("larder", "larder-node", audiences=["larder"]), CODE.UNAUTHENTICATED, "is not bound to a pod"),
            (token("larder-node", nodeName=""), CODE.PERMISSION_DENIED, "has no node name"),
            (of_csi, CODE.PERMISSION_DENIED, "larder/larder-csi is not the one in --nodes or --operators"),
            (token("larder-node", other), CODE.PERMISSION_DENIED, f"{other}/larder-node is not the one in")]:
        said = refusal(certified, wrong)
        assert is_refused(said, code, words), (words, said)
        assert wrong.rsplit(".", 1)[1] not in said[1] + plane.log("master-1")


def test_many_datasets_take_little_memory_and_at_rest_no_request_but_for_the_lease(plane, start):
    """The last test: they stay. At full size the rest is longer than the time after which each is looked at again."""
    count, nodes, rest_s = (1000, 50, 130) if FULL else (30, 3, 10)
    home, operator, began = plane.namespace(), start(), time.monotonic()
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        list(pool.map(lambda n: plane.kube.make("/api/v1/nodes", f"n{n}"), range(2, nodes + 1)))
        paths = list(pool.map(lambda n: plane.dataset(home, f"data-{n}"), range(count)))
    for path in paths:
        plane.until(path, "Ready")
    took = time.monotonic() - began
    volumes, claims = plane.volumes(home)
    assert volumes == claims and len(claims) == count

    def quiet_s():
        return time.monotonic() - operator.writes()[-1].at
    slowly(f"{rest_s} s without a write", lambda: (quiet_s(), operator.writes()[-3:]), lambda seen: seen[0] >= rest_s)
    since, seconds = operator.writes()[-1].at, quiet_s()
    asked = [one for one in operator.proxy.requests if one.at > since]
    memory, _ = loads.own(operator)
    print(f"\nkubernetes: {count} Datasets and {nodes} Nodes: ready in {took:.0f} s by {len(operator.writes())} writes; at rest the operator has "
          f"{memory / (1 << 20):.1f} MiB of RssAnon and makes {len(asked) * 60 / seconds:.0f} requests a minute")
    assert [one for one in asked if not one.is_of_lease and not one.watches] == []
    assert len(asked) * 60 / seconds <= 20 and memory <= 24 << 20


def test_the_end_waits_for_a_node_that_is_still_deleting_and_names_one_that_is_down(plane):
    kube, space = plane.kube, plane.namespace()
    pods = f"/api/v1/namespaces/{space}/pods"
    for account in "default", "sweep":
        kube.account(space, account)
    kube.allow((space, "sweep"), "list", "", "pods", space)  # of the DaemonSet it hears nothing: that is never ready
    for node in "down", "full":
        where = {"nodeSelectorTerms": [{"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}]}
        one = pod(node, {"emptyDir": {}}, affinity={"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": where}},
                  initContainers=[{"name": "mounter", "image": "mounter"}])
        one["metadata"]["ownerReferences"] = [{"apiVersion": "apps/v1", "kind": "DaemonSet", "name": "sweeper", "uid": "1"}]
        kube.ask("POST", pods, one)
    kube.ask("PATCH", f"{pods}/full/status", {"status": {"initContainerStatuses": [{"name": "mounter", "state": {"running": {}}}]}})
    lists = itertools.count()

    def done_by_the_second_look(call, request):
        if "/pods" in request.path and next(lists):
            kube.ask("PATCH", f"{pods}/full/status", {"status": {"conditions": [{"type": "Ready", "status": "True"}]}})
        harmless(call, request)

    with Proxy(kube, done_by_the_second_look) as proxy:
        done = subprocess.run(["env", FAKETIME, "FAKETIME=+0 x20", build_dir() / "libexec/larder/larder-operator",
                               "--kubernetes", proxy.url, "--account", kube.account_folder(plane.folder / space, space, "sweep"),
                               f"--swept={space}/sweeper"], capture_output=True, text=True, timeout=LONG, check=False)
    assert done.returncode == 1 and next(lists) >= 2, done.stderr
    assert "remain on these nodes, which may be down or have written data: down; docs/guides/kubernetes-install.md" in done.stderr


def test_s3_keys_follow_grants_while_one_namespace_fails(plane, start):
    kube, broken, healthy = plane.kube, plane.namespace(), plane.namespace()
    kube.kubectl("create", "-f", "-", text=kube.command("helm", "template", "larder", "charts/larder", "-n", "larder", "-s", "templates/s3.yaml",
                                                        f"--set=s3.enabled=true,s3.plaintext=true,s3.namespaces={{{broken},{healthy}}}"))

    def key_file():
        return base64.b64decode(kube.ask("GET", "/api/v1/namespaces/larder/secrets/larder-s3-keys").get("data", {}).get("keys", "")).decode()
    operator = start(words=["--s3-endpoint=http://larder-s3.larder.svc", f"--s3-namespaces={broken},{healthy}"])
    before = slowly("the keys", key_file, lambda text: text.count("LARDER_NAMESPACE") == 2)
    operator.proxy.treat = lambda call, request: call.refuse(500) if f"/{broken}/secrets/" in request.path else harmless(call, request)
    grant = plane.make("default", "DatasetGrant", "s3", dataset="out", access="ReadWrite", to=[{"namespace": broken}, {"namespace": healthy}])
    assert slowly("the grant", key_file, lambda text: text != before) == before.replace("DATASETS=", "DATASETS=default/out:rw,")
    kube.ask("DELETE", grant)


@pytest.mark.parametrize("policy", ["Retain", "Delete"])
def test_a_directory_volume_holds_its_scratch_dataset(plane, start, policy):
    start()
    kube, space = plane.kube, plane.namespace()
    volume = f"/api/v1/persistentvolumes/{space}"
    kube.ask("POST", "/api/v1/persistentvolumes", {"metadata": {"name": space}, "spec": {
        "accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"}, "persistentVolumeReclaimPolicy": policy,
        "claimRef": {"namespace": space, "name": "alice"},
        "csi": {"driver": "csi.larder.dev", "volumeHandle": space, "volumeAttributes": {"dataset": "homes", "subPath": "alice"}}}})
    kube.ask("PATCH", f"{volume}/status", {"status": {"phase": "Bound"}})

    def create():
        path = plane.make(space, "Dataset", "homes", write={"mode": "Scratch"}, volume={"create": False})
        return path, slowly("its metadata", lambda: kube.ask("GET", path).get("status", {}).get("metadataId"))

    dataset, first = create()
    kube.ask("DELETE", dataset)
    assert condition(plane.until(dataset, "InUse"), "InUse")["reason"] == "ClaimBound"
    kube.ask("PATCH", f"{volume}/status", {"status": {"phase": "Released"}})
    slowly("the Dataset to go", lambda: not kube.ask("GET", dataset.rpartition("/")[0])["items"])
    assert (create()[1] == first) == (policy == "Retain")


@pytest.mark.parametrize("volume", ["larder-data-0123456789ab", "other-storage"])
def test_a_restored_claim_is_replaced_unless_it_points_at_other_storage(plane, start, volume):
    start()
    kube, home, space = plane.kube, plane.namespace(), plane.namespace()
    plane.until(plane.dataset(home, "data"), "Ready")
    saved = json.loads(json.dumps(kube.ask("GET", f"/api/v1/namespaces/{home}/persistentvolumeclaims/data")).replace(home, space))
    claims = f"/api/v1/namespaces/{space}/persistentvolumeclaims"
    kube.ask("POST", claims, {"metadata": {key: saved["metadata"][key] for key in ("name", "labels", "annotations")},
                              "spec": {**saved["spec"], "volumeName": volume}})
    kube.ask("PATCH", f"{claims}/data", {"metadata": {"finalizers": None}})  # no controller runs that would remove them
    dataset = plane.dataset(space, "data")
    if volume == "other-storage":
        slowly("the refusal", lambda: "ClaimTaken" in str(kube.ask("GET", dataset)))
        assert plane.volumes(space) == [[], [(space, "data", volume)]]
    else:
        plane.until(dataset, "Ready")
        volumes, claimed = plane.volumes(space)
        assert len(volumes) == 1 and volumes == claimed


def test_a_claim_is_warned_if_other_namespaces_get_its_directory(plane, start):
    space = plane.namespace()
    for name, path in ("apart", f"{space}/apart"), ("data", "data"), ("joined", f"{space}-joined"):
        plane.kube.ask("POST", "/api/v1/persistentvolumes", {
            "metadata": {"name": f"pvc-{name}", "annotations": {"pv.kubernetes.io/provisioned-by": "csi.larder.dev"}},
            "spec": {"accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"}, "claimRef": {"namespace": space, "name": name},
                     "csi": {"driver": "csi.larder.dev", "volumeHandle": name, "volumeAttributes": {"dataset": "all/homes", "subPath": path}}}})
        plane.kube.ask("PATCH", f"/api/v1/persistentvolumes/pvc-{name}/status", {"status": {"phase": "Bound"}})
    start()
    events = slowly("the warnings", lambda: plane.all(f"/apis/events.k8s.io/v1/namespaces/{space}/events"), lambda found: len(found) > 1)
    assert {one["regarding"]["name"]: one["reason"] for one in events} == dict.fromkeys(["data", "joined"], "DirectoryShared")


def test_a_class_must_keep_namespaces_apart_unless_it_is_shared(plane):
    classes = {"common": {"dataset": "a/b", "subPath": "${pvc.name}", "shared": True}}
    rendered = plane.kube.command("helm", "template", "larder", "charts/larder", "-n", "larder", "--set=csi.provisionerImage=a",
                                  f"--set-json=csi.storageClasses={json.dumps(classes)}",
                                  "--api-versions=admissionregistration.k8s.io/v1/ValidatingAdmissionPolicy")
    objects = list(filter(None, yaml.load_all(rendered, yaml.CSafeLoader)))
    plane.kube.kubectl("create", "-f-", text=yaml.dump_all(one for one in objects if one["metadata"]["name"] == "larder-storage-classes"))
    (shared,) = (one for one in objects if one["kind"] == "StorageClass")

    def create(path, check):
        one = shared | {"metadata": {"name": "a"}, "parameters": {"dataset": "a/b", "subPath": path}}
        return plane.kube.kubectl("create", "--dry-run=server", "-f-", text=json.dumps(one), check=check)

    slowly("the policy", lambda: "created" not in create("${pvc.name}", None))
    for path in "${pvc.namespace}-${pvc.name}", "a/${pvc.name}-in-${pvc.namespace}/b":
        assert "would share" in create(path, False)
    for path in "ns-${pvc.namespace}/${pvc.name}", "${pvc.name}_${pvc.namespace}", "${pvc.name}-${pv.name}":
        assert "created" in create(path, True)
    assert "created" in plane.kube.kubectl("create", "--dry-run=server", "-f-", text=json.dumps(shared))


@contextlib.contextmanager
def paused_worker(plane):
    pid = plane.supervisor.pid
    (worker,) = map(int, pathlib.Path(f"/proc/{pid}/task/{pid}/children").read_text(encoding="utf-8").split())
    os.kill(worker, signal.SIGSTOP)
    try:
        yield
    finally:
        os.kill(worker, signal.SIGCONT)


@pytest.mark.parametrize("rescue", ["Retain", "static volume"])
def test_the_deletion_of_a_directory_can_be_stopped(plane, start, rescue):
    operator = start()
    kube, space, volumes = plane.kube, plane.namespace(), "/api/v1/persistentvolumes"
    plane.until(plane.make(space, "Dataset", "homes", write={"mode": "Scratch"}, volume={"create": False}), "Ready")

    def spec(**attributes):
        return {"accessModes": ["ReadWriteMany"], "capacity": {"storage": "1Gi"},
                "csi": {"driver": "csi.larder.dev", "volumeHandle": space, "volumeAttributes": {"dataset": "homes", **attributes}}}

    def is_held():
        return "larder.dev/volumes" in kube.ask("GET", f"{volumes}/{space}")["metadata"]["finalizers"]

    def jobs():
        return plane.operator.ask("ListJobs", plane.api[0].ListJobsRequest(dataset=f"{space}/homes")).jobs

    kube.ask("POST", volumes, {"metadata": {"name": space, "annotations": {"pv.kubernetes.io/provisioned-by": "csi.larder.dev"}},
                               "spec": {**spec(subPath=f"homes/{space}", onDelete="delete"), "persistentVolumeReclaimPolicy": "Delete",
                                        "claimRef": {"namespace": space, "name": "alice"}}})
    kube.ask("PATCH", f"{volumes}/{space}/status", {"status": {"phase": "Released"}})
    slowly("the finalizer", is_held)
    with paused_worker(plane):
        kube.ask("DELETE", f"{volumes}/{space}")
        slowly("the job", jobs)
        operator.replace()
        if rescue == "Retain":
            kube.ask("PATCH", f"{volumes}/{space}", {"spec": {"persistentVolumeReclaimPolicy": "Retain"}})
        else:
            kube.ask("POST", volumes, {"metadata": {"name": f"{space}-static"}, "spec": spec(subPath=f"homes//{space}/")})
        slowly("the finalizer to go", lambda: not is_held())
        (job,) = jobs()
        assert job.state == job.result.CANCELLED
    if rescue != "Retain":
        (note,) = [one["note"] for one in plane.all("/apis/events.k8s.io/v1/events") if one["reason"] == "DirectoryKept"]
        assert f"PersistentVolume {space}-static uses it" in note
        kube.ask("DELETE", f"{volumes}/{space}-static")


def test_datasets_share_the_list_of_pods_with_nested_mounts(plane, start):
    operator, space, names = start(), plane.namespace(), ["a", "b", "c"]
    pods = f"/api/v1/namespaces/{space}/pods"
    plane.kube.make(f"/api/v1/namespaces/{space}/serviceaccounts", "reader")
    for name in names:
        one = pod(name, {"csi": {"driver": "csi.larder.dev", "volumeAttributes": {"dataset": name}}}, serviceAccountName="reader")
        one["spec"]["volumes"].append({"name": "own", "emptyDir": {}})
        one["spec"]["containers"][0]["volumeMounts"].append({"name": "own", "mountPath": "/data/own"})
        plane.kube.ask("POST", pods, one)
    for name in names:
        plane.make(space, "Dataset", name, write={"mode": "Scratch"})
    slowly("the warnings", lambda: plane.all(f"/apis/events.k8s.io/v1/namespaces/{space}/events"),
           lambda events: {one["regarding"]["name"] for one in events if one["reason"] == "NestedMount"} == set(names))
    assert 0 < sum(one.path == pods for one in operator.proxy.requests) < len(names)


def test_the_pin_of_a_job_ends_with_it(plane, start):
    def tags():
        return {tag.name for tag in plane.at_master(space)[0][0].tags}

    start()
    space, asks = plane.namespace(), plane.api[0]
    plane.until(plane.dataset(space, "data"), "Ready")
    template = {"spec": pod("", {"emptyDir": {}}, restartPolicy="Never")["spec"]}
    uid = plane.kube.make(f"/apis/batch/v1/namespaces/{space}/jobs", "train", spec={"template": template})["metadata"]["uid"]
    newest = plane.at_master(space)[0][0].newest
    for name in "run-42", f"pin-job-{uid}", "pin-job-deleted":
        plane.operator.change("PutTag", asks.PutTagRequest(dataset=f"{space}/data", name=name, config=newest.config,
                                                           automatic={"limit": 8, "ttl_ns": 10**13}))
    assert slowly("the pin to end", tags, lambda found: "pin-job-deleted" not in found) == {f"pin-job-{uid}", "run-42"}


def test_a_backup_is_stored_although_the_claims_cannot_be_listed(plane, folder):
    plane.kube.make("/api/v1/namespaces/larder/serviceaccounts", "without-rights")
    plane.kube.account_folder(folder / "account", "larder", "without-rights")
    store = start_store("moto", folder)
    try:
        said = plane.kube.command(build_dir() / "libexec/larder/larder-operator", "--masters", plane.masters,
                                  "--backup", json.dumps({"s3": {"bucket": "bucket", "endpoint": store.endpoint}}),
                                  "--identity", plane.group.authority.identity("operator", "backup"),
                                  "--kubernetes", plane.kube.url, "--account", folder / "account",
                                  check=False, AWS_ACCESS_KEY_ID="id", AWS_SECRET_ACCESS_KEY="secret")
    finally:
        store.stop()
    assert "is stored, but without claims" in said, said


CLUSTER = "larder.dev/dataset-cluster"


def bound_volume(plane, home, **attributes):
    """The path of a provisioned PersistentVolume."""
    csi = {"driver": "csi.larder.dev", "volumeHandle": home, "volumeAttributes": {"dataset": f"{home}/data", **attributes}}
    spec = {"capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteMany"], "persistentVolumeReclaimPolicy": "Delete", "csi": csi,
            "claimRef": {"namespace": home, "name": "claim"}}
    metadata = {"name": home, "annotations": {"pv.kubernetes.io/provisioned-by": "csi.larder.dev"}}
    plane.kube.ask("POST", "/api/v1/persistentvolumes", {"metadata": metadata, "spec": spec})
    plane.kube.ask("PATCH", f"/api/v1/persistentvolumes/{home}/status", {"status": {"phase": "Bound"}})
    return f"/api/v1/persistentvolumes/{home}"


def test_a_claim_that_is_bound_before_its_dataset_exists_gets_the_finalizer(plane, start):
    home = plane.namespace()
    volume = bound_volume(plane, home, subPath=home, onDelete="delete")
    start()
    plane.until(plane.dataset(home, "other"), "Ready")  # so the operator has seen the volume
    plane.make(home, "Dataset", "data", write={"mode": "Scratch"})
    slowly("the finalizer", lambda: "larder.dev/volumes" in plane.kube.ask("GET", volume)["metadata"].get("finalizers", []))


def test_the_dataset_of_a_bound_claim_returns_only_after_a_reinstall(plane, start):
    def volume_without_dataset(home, cluster):
        volume = bound_volume(plane, home, datasetSpec=json.dumps({"sources": [{"file": {"path": str(plane.folder / "src")}}]}))
        annotations = {"larder.dev/dataset-created": plane.kube.ask("GET", volume)["metadata"]["uid"], CLUSTER: cluster}
        plane.kube.ask("PATCH", volume, {"metadata": {"annotations": annotations}})
        return volume

    def recorded(volume):
        return plane.kube.ask("GET", volume)["metadata"]["annotations"][CLUSTER]
    reinstalled, deleted, later = (plane.namespace() for _ in range(3))
    volume = volume_without_dataset(reinstalled, "1")
    operator = start()
    slowly("the Dataset", lambda: plane.all(f"{OURS}/namespaces/{reinstalled}/datasets"))
    slowly("the id of these masters", lambda: recorded(volume) != "1")
    operator.end()
    volume_without_dataset(deleted, recorded(volume))
    last = volume_without_dataset(later, "1")
    start()
    slowly("the volumes to be reconciled", lambda: recorded(last) != "1")
    assert not plane.all(f"{OURS}/namespaces/{deleted}/datasets")


def test_a_load_with_sync_finds_new_objects(plane, start):
    home = plane.namespace()
    write(plane.folder / f"src/{home}/old", b"1")
    start()
    plane.until(plane.make(home, "Dataset", "data", sources=[{"file": {"path": str(plane.folder / "src" / home)}}]), "Ready")
    write(plane.folder / f"src/{home}/new", b"2")
    assert plane.until(plane.make(home, "DataLoad", "data", dataset="data", sync=True), "Complete")["status"]["objects"] == 2
