"""Enforces the ingress rules of the namespace larder on the test cluster, whose network plugin ignores them."""

import concurrent.futures
import contextlib
import json
import threading
from collections.abc import Iterator
from typing import Any

Object = dict[str, Any]


def selects(selector: Object, labels: dict[str, str]) -> bool:
    expressions = selector.get("matchExpressions", [])
    assert all(one["operator"] == "In" for one in expressions)
    return selector.get("matchLabels", {}).items() <= labels.items() and all(labels.get(one["key"]) in one["values"] for one in expressions)


def addresses_of(peer: Object, pods: list[Object]) -> list[str]:
    if "ipBlock" in peer:
        return [peer["ipBlock"]["cidr"]]
    namespaces = peer.get("namespaceSelector", {"matchLabels": {"kubernetes.io/metadata.name": "larder"}})
    return [one["status"]["podIP"] for one in pods
            if selects(namespaces, {"kubernetes.io/metadata.name": one["metadata"]["namespace"]})
            and selects(peer.get("podSelector", {}), one["metadata"].get("labels", {}))]


def admissions(target: Object, pods: list[Object], policies: list[Object]) -> Iterator[str]:
    """The nftables matches of what may reach the pod."""
    own = [one["spec"] for one in policies if target["metadata"]["namespace"] == "larder"
           and selects(one["spec"]["podSelector"], target["metadata"].get("labels", {}))]
    for rule in [rule for spec in own for rule in spec.get("ingress", [])] if own else [{}]:
        sources = [f"ip saddr {address}" for peer in rule["from"] for address in addresses_of(peer, pods)] if "from" in rule else [""]
        ports = [f"{one['protocol'].lower()} dport {one.get('port', 0)}-{one.get('endPort', one.get('port', 65535))}"
                 for one in rule.get("ports", [])]
        yield from (f"ip daddr {target['status']['podIP']} {source} {port}" for source in sources for port in ports or [""])


def ruleset(objects: list[Object]) -> str:
    """A pod that is not known yet is closed. As with most plugins, a pod in the host's network is selected by nothing."""
    pods = [one for one in objects if one["kind"] == "Pod" and one["status"].get("podIP") and not one["spec"].get("hostNetwork")
            and one["status"]["phase"] not in ("Succeeded", "Failed")]
    policies = [one for one in objects if one["kind"] == "NetworkPolicy" and one["metadata"]["namespace"] == "larder"]
    rules = "".join(f"{match} accept\n" for one in pods for match in admissions(one, pods, policies))
    return ("table ip policies\ndelete table ip policies\ntable ip policies {\nchain forward {\ntype filter hook forward priority 0\n"
            f'ct direction reply accept\n{rules}oifname "cni0" drop\n}}\n}}\n')


@contextlib.contextmanager
def enforced(cluster: Any) -> Iterator[None]:
    done = threading.Event()

    def follow() -> None:
        applied = ""
        while not done.wait(2):
            wanted = ruleset(json.loads(cluster.kubectl("get", "pods,networkpolicies", "-A", "-ojson"))["items"])
            for node in cluster.nodes if wanted != applied else []:
                cluster.inside(node, "nft", "-f-", text=wanted)
            applied = wanted

    with concurrent.futures.ThreadPoolExecutor() as pool:
        follower = pool.submit(follow)
        try:
            yield
        finally:
            done.set()
            follower.result()
