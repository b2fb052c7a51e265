"""The chart's NetworkPolicy beside the policies of others, on an API server without nodes."""

import json

import pytest

from harness import own_folder
from installed import Tools, need_cluster_tools

pytestmark = pytest.mark.cluster
DENY_ALL, OTHER_PODS = {}, {"matchLabels": {"app": "other"}}


@pytest.fixture(scope="module")
def api_server():
    need_cluster_tools()
    with own_folder() as folder:
        tools = Tools(folder)
        try:
            tools.script("up")
            tools.kubectl("create", "namespace", "larder")
            tools.kubectl("create", "-f", "-", text=json.dumps({  # or the chart refuses the cluster
                "apiVersion": "storage.k8s.io/v1", "kind": "StorageClass", "provisioner": "example.com/disks",
                "metadata": {"name": "disks", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}}))
            yield tools
        finally:
            tools.script("down")


@pytest.fixture
def kube(api_server):
    yield api_server
    api_server.kubectl("-n", "larder", "delete", "networkpolicies", "--all")


def add_policy(kube, selector):
    kube.kubectl("-n", "larder", "create", "-f", "-", text=json.dumps({
        "apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "theirs"},
        "spec": {"podSelector": selector, "policyTypes": ["Ingress"]}}))


def apply_chart(kube):
    """Applies the policy as an installation or an upgrade would, and returns its rules."""
    rendered = kube.command("helm", "template", "larder", "charts/larder", "-n", "larder", "--dry-run=server",
                            "--take-ownership", "--show-only", "templates/network.yaml")
    return json.loads(kube.kubectl("apply", "-f", "-", "-o", "json", text=rendered))["spec"]["ingress"]


def sources_of(rules, port):
    """The `from` of each rule that admits the port; None stands for everybody."""
    return [rule.get("from") for rule in rules
            if any(one.get("port", 0) <= port <= one.get("endPort", one.get("port", 0)) for one in rule["ports"])]


@pytest.mark.parametrize("selector", [DENY_ALL, OTHER_PODS])
def test_a_later_policy_changes_nothing(kube, selector):
    before = apply_chart(kube)
    add_policy(kube, selector)
    assert apply_chart(kube) == before and None in sources_of(before, 7070)


def test_under_default_deny_it_admits_only_its_own_traffic(kube):
    add_policy(kube, DENY_ALL)
    rules = apply_chart(kube)
    for port in 7068, 7069, 7070, 7071:
        (sources,) = sources_of(rules, port)
        assert sources and all(set(one) == {"podSelector"} for one in sources)
    assert not any(sources_of(rules, port) for port in (7072, 7073, 8080)) and apply_chart(kube) == rules


def test_a_policy_for_other_pods_closes_nothing(kube):
    add_policy(kube, OTHER_PODS)
    rules = apply_chart(kube)
    assert None in sources_of(rules, 7070) and None not in sources_of(rules, 7079)
