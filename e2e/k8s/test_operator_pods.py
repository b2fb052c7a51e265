"""The operator and tenants' pods, against the API server, master and node of test_operator.py."""

import concurrent.futures
import pathlib
import re

import pytest

from test_masters import api  # noqa: F401
from test_operator import FULL, plane, slowly, start  # noqa: F401

pytestmark = pytest.mark.cluster


def test_a_pod_hears_that_it_waits_behind_one_without_a_grant(plane, start):  # noqa: F811
    home = plane.namespace()
    events = f"/api/v1/namespaces/{home}/events"

    def pod(name, account, node, claim):
        return plane.kube.make(f"/api/v1/namespaces/{home}/pods", name, spec={
            "nodeName": node, "serviceAccountName": account, "containers": [{"name": "c", "image": "none"}],
            "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": claim}}]})
    for account in "admitted", "stranger":
        plane.kube.make(f"/api/v1/namespaces/{home}/serviceaccounts", account)
    refused = pod("refused", "stranger", "n1", "data")
    pod("also-refused", "stranger", "n1", "data")
    pod("another-node", "admitted", "n2", "data")
    pod("another-claim", "admitted", "n1", "other")
    pod("delayed", "admitted", "n1", "data")
    start()
    plane.kube.make(events, "refusal", reason="FailedMount", source={"host": "n1"},
                    involvedObject={"kind": "Pod", "namespace": home, "name": "refused", "uid": refused["metadata"]["uid"]},
                    message=f"rpc error: code = PermissionDenied desc = pods of service account {home}/stranger may not read "
                            "owner/data; create a DatasetGrant in the dataset's namespace")
    [told] = slowly("an event", lambda: plane.all(f"{events}?fieldSelector=reason%3DMountDelayed"), bool)
    assert (told["involvedObject"]["name"], told["type"]) == ("delayed", "Warning") and "service account stranger" in told["message"]


def test_short_lived_pods_cost_no_memory(plane, start, record_testsuite_property):  # noqa: F811
    """The operator sees each pod until it is scheduled."""
    home, wave = plane.namespace(), 200
    operator = start()
    plane.until(plane.dataset(home, "data"), "Ready")
    plane.kube.account(home, "default")
    spec = {"containers": [{"name": "c", "image": "none"}], "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]}
    pods = f"/api/v1/namespaces/{home}/pods"

    def come_and_go(first):
        names = [f"job{number}" for number in range(first, first + wave)]
        plane.kube.ask_all([*(("POST", pods, {"metadata": {"name": name}, "spec": spec}) for name in names),
                            *(("DELETE", f"{pods}/{name}", None) for name in names)])
    with concurrent.futures.ThreadPoolExecutor(8) as pool:
        list(pool.map(come_and_go, range(0, 10_000 if FULL else wave, wave)))
    plane.until(plane.dataset(home, "later"), "Ready")
    peak_mib = int(re.findall(r"VmHWM:\s*(\d+)", pathlib.Path(f"/proc/{operator.process.pid}/status").read_text())[0]) >> 10
    record_testsuite_property("operator_mib", peak_mib)
    assert peak_mib < 256
