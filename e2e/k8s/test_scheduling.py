"""The scheduling gate and the startup taint, under the chart's admission policies. No scheduler or kubelet runs."""
import json

import pytest
import yaml
from installed import pod
from test_masters import api, grpc  # noqa: F401
from test_operator import OURS, plane, slowly, start  # noqa: F401

pytestmark = pytest.mark.cluster
GATES = [{"name": "larder.dev/warm"}, {"name": "example.com/other"}]


def is_refused(kube, patch, *what):
    try:
        kube.kubectl("--as=system:serviceaccount:larder:larder-operator", "--as-group=readers", "patch", *what, "--type=merge",
                     "--dry-run=server", "-p", json.dumps(patch))
    except AssertionError as error:
        return "larder-operator may only" in str(error)
    return False


@pytest.fixture(scope="module")
def kube(plane):  # noqa: F811
    tools = plane.kube
    rendered = yaml.safe_load_all(tools.command(*"helm template larder charts/larder -n larder -s templates/confine.yaml".split()))
    tools.kubectl("create", "-f", "-", text=yaml.dump_all(one for one in rendered if one["kind"].startswith("Validating")))
    tools.kubectl("create", "clusterrole", "readers", "--verb=get", "--resource=pods,nodes")  # kubectl reads before it patches
    tools.kubectl("create", "clusterrolebinding", "readers", "--clusterrole=readers", "--group=readers")
    slowly("the policies", lambda: is_refused(tools, {"spec": {"unschedulable": True}}, "node/n1"))
    return tools


def test_pods_wait_for_their_data(plane, kube, start):  # noqa: F811
    start()
    home, guest = plane.namespace(), plane.namespace()
    for space in home, guest:
        kube.account(space, "default")

    def create(space, name, volume, **annotations):
        one = pod(name, volume, schedulingGates=GATES)
        one["metadata"]["annotations"] = {f"larder.dev/warm-{key}": value for key, value in annotations.items()}
        kube.ask("POST", f"/api/v1/namespaces/{space}/pods", one)

    def expect(space, name, reason, note):
        slowly(f"{reason} for {name}",
               lambda: [(one["regarding"]["name"], one["reason"], one["note"])
                        for one in plane.all(f"/apis/events.k8s.io/v1/namespaces/{space}/events")],
               lambda events: any(one[:2] == (name, reason) and note in one[2] for one in events))
        gates = kube.ask("GET", f"/api/v1/namespaces/{space}/pods/{name}")["spec"]["schedulingGates"]
        assert gates == (GATES if reason == "Warming" else GATES[1:])

    claim = {"persistentVolumeClaim": {"claimName": "data"}}
    create(home, "reader", claim)
    create(home, "impatient", claim, timeout="1s")
    create(home, "typo", claim, percent="most")
    create(home, "inline", {"csi": {"driver": "csi.larder.dev", "volumeAttributes": {"dataset": "data"}}})
    create(guest, "guest", {"csi": {"driver": "csi.larder.dev", "volumeAttributes": {"dataset": f"{home}/data", "subPath": "/a"}}})
    expect(home, "reader", "Warming", "claim data does not exist")
    expect(home, "impatient", "NotWarm", "timed out after 1s: claim data")
    expect(home, "typo", "NotWarm", "from 0 to 100")
    for patch in ({"spec": {"schedulingGates": None}}, {"spec": {"schedulingGates": GATES[1:], "activeDeadlineSeconds": 1}},
                  {"spec": {"schedulingGates": GATES[1:]}, "metadata": {"labels": {"a": "b"}}}):
        assert is_refused(kube, patch, "-n", home, "pod/reader")

    plane.dataset(home, "data")
    expect(home, "reader", "Warm", "")
    expect(home, "inline", "Warm", "")
    expect(guest, "guest", "Warming", "no DatasetGrant")
    (load,) = plane.all(f"{OURS}/namespaces/{home}/dataloads")
    assert load["status"]["bytesDone"] == len(b"bytes")
    plane.make(home, "DatasetGrant", "share", dataset="data", to=[{"namespace": guest}])
    expect(guest, "guest", "Warm", "")
    assert ["a"] in [one["spec"].get("list") for one in plane.all(f"{OURS}/namespaces/{home}/dataloads")]


def test_a_pod_does_not_wait_for_later_versions(plane, kube, start):  # noqa: F811
    start()
    home = plane.namespace()
    kube.account(home, "default")
    dataset, pods = plane.dataset(home, "data"), f"/api/v1/namespaces/{home}/pods"
    one = pod("job", {"persistentVolumeClaim": {"claimName": "data"}}, schedulingGates=GATES)
    one["spec"]["volumes"].append({"name": "late", "persistentVolumeClaim": {"claimName": "late"}})
    kube.ask("POST", pods, one)
    (first,) = slowly("a load", lambda: plane.all(f"{OURS}/namespaces/{home}/dataloads"))
    (plane.folder / "src/new").write_text("")
    kube.ask("PATCH", dataset, {"metadata": {"annotations": {"larder.dev/sync-request": "1"}}})
    slowly("the next version", lambda: kube.ask("GET", dataset)["status"]["version"] == 2)
    plane.dataset(home, "late")
    slowly("the gate to open", lambda: kube.ask("GET", f"{pods}/job")["spec"]["schedulingGates"] == GATES[1:])
    assert {load["metadata"]["name"] for load in plane.all(f"{OURS}/namespaces/{home}/dataloads")} <= {first["metadata"]["name"]}


def test_the_startup_taint_goes_when_cache_and_driver_run(plane, kube, start):  # noqa: F811
    taints = [{"key": key, "effect": "NoSchedule"}
              for key in ("larder.dev/not-ready", "startup-taint.cluster-autoscaler.kubernetes.io/larder-not-ready",
                          "example.com/other")]
    kube.ask("PATCH", "/api/v1/nodes/n1", {"spec": {"taints": taints}})
    operator = start()
    slowly("two looks for the driver", lambda: sum("/csinodes/" in one.path for one in operator.proxy.requests) > 1)
    assert kube.ask("GET", "/api/v1/nodes/n1")["spec"]["taints"] == taints
    assert is_refused(kube, {"spec": {"taints": None}}, "node/n1")
    kube.make("/apis/storage.k8s.io/v1/csinodes", "n1", spec={"drivers": [{"name": "csi.larder.dev", "nodeID": "n1"}]})
    slowly("the taint to go", lambda: kube.ask("GET", "/api/v1/nodes/n1")["spec"]["taints"] == taints[2:])
