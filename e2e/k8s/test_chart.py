"""The chart and the images as files, without a cluster. That what is made of values.yaml is current, `make tidy` checks."""

import json
import os
import re
import shutil
import subprocess
import sys
import tarfile

import pytest
import yaml

from harness import ROOT, build_dir
from installed import BIN, need_cluster_tools
from schemas import KUBERNETES, Schemas
from test_crds import CRDS
from test_stores import programs

pytestmark = pytest.mark.cluster
CHART = ROOT / "charts/larder"
RULES = [rule for group in yaml.safe_load((CHART / "files/alerts.yaml").read_text())["groups"] for rule in group["rules"]]
EVERYTHING = ["--set", "platform.helmHooks=true",
              "--set", "csi.provisionerImage=localhost/csi-provisioner:1,csi.inlineVolumes=true,csi.storageClasses.parts.dataset=data",
              "--set", "backup.schedule=@hourly,backup.s3.bucket=backups,backup.secretName=keys",
              "--set", "monitoring.monitors=true,monitoring.alerts=true,monitoring.dashboard=true,networkPolicy.enabled=true",
              "--set", "node.dram=64Mi,node.fileRoots={/data},node.without={passthrough},credentials.namespaces={vision}",
              "--set", "credentials.nodeIdentity=true,operator.env[0].name=AWS_REGION,operator.env[0].value=eu-west-1",
              "--set", "image.pullSecrets={pull},monitoring.labels.release=a,node.env[0].name=A,node.env[0].value=b,master.storageClassName=fast",
              "--set", ",".join(f"{part}.nodeSelector.pool=a,{part}.tolerations[0].key=a" for part in ("node", "master", "operator"))]


def run(*words, **how):
    """(exit status, all that it said)"""
    done = subprocess.run(words, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=240, check=False, **how)
    return done.returncode, done.stdout


# ---- the chart ----


@pytest.fixture(scope="module")
def helm():
    need_cluster_tools()
    return lambda command, *words: run(BIN / "helm", command, CHART, "-n", "larder", *words, env={**os.environ, "KUBECONFIG": os.devnull})


@pytest.mark.parametrize("values", [[], EVERYTHING], ids=["defaults", "everything"])
def test_a_strict_lint_finds_nothing(helm, values):
    status, said = helm("lint", "--strict", *values)
    assert status == 0 and "1 chart(s) linted, 0 chart(s) failed" in said, said


@pytest.mark.parametrize("value, words", [
    ("nodes.dram=1Gi", "'nodes' not allowed"),
    ("node.drams=1Gi", "'drams' not allowed"),
    ("node.dram=1GB", "/node/dram"),
    ("node.disks[0].path=/cache,node.disks[0].bytes=1Gi", "'bytes' not allowed"),
    ("node.without={pasthrough}", "/node/without/0"),
    ("master.replicas=2", "/master/replicas"),
    ("log.level=verbose", "/log/level"),
    ("locality.enabled=no", "/locality/enabled"),
    ("image.digests.nod=sha256:0", "'nod'"),
    ("master.metadataLimit=lots", "/master/metadataLimit"),
    ("csi.snapshots.destination.s3.prefx=x", "'prefx' not allowed"),
    ("csi.snapshots.destination.s3.bucket=b,csi.snapshots.consistency=Foo", "/csi/snapshots/consistency"),
    ("csi.snapshots.destination.s3.bucket=b,csi.snapshots.method=Versions", "/csi/snapshots/method"),
    ("csi.storageClasses.kv.datasetSpec.write.mode=Evicting", "/datasetSpec/write/mode"),
    ("csi.storageClasses.parts.dataset=data,csi.storageClasses.parts.subpath=a", "'subpath'")])
def test_a_typo_in_the_values_is_refused_by_its_name(helm, value, words):
    status, said = helm("template", "--set", value)
    assert status != 0 and "don't meet the specifications of the schema" in said and words in said, said[:900]


def rendered(helm, *words):
    status, said = helm("template", *words)
    assert status == 0, said
    return list(filter(None, yaml.load_all(said[said.index("---\n"):], yaml.CSafeLoader)))  # behind what helm logs


@pytest.mark.parametrize("minor", KUBERNETES)
def test_the_chart_fits_the_schemas_of_kubernetes(helm, minor):
    schemas = Schemas(minor)
    for values in [], EVERYTHING:
        objects = rendered(helm, *schemas.helm_words(), *values)
        assert [mistake for one in objects for mistake in schemas.mistakes(one)] == []
    kinds, text = {one["kind"] for one in objects}, json.dumps(objects)
    assert {"CustomResourceDefinition", "NetworkPolicy", "PodMonitor", "PrometheusRule", "ServiceMonitor"} <= kinds
    assert ("MutatingAdmissionPolicy" in kinds) == ("serviceAccountTokenInSecrets" in text) == (minor >= "1.36")
    assert ("selectableFields" in text) == ("ValidatingAdmissionPolicy" in kinds) == (minor != "1.29")
    [operator] = [one["spec"]["template"]["spec"] for one in rendered(helm, *schemas.helm_words())
                  if (one["kind"], one["metadata"]["name"]) == ("Deployment", "larder-operator")]
    assert ("pod-template-hash" in json.dumps(operator["affinity"]["podAntiAffinity"])) == (minor != "1.29")
    assert minor == "1.29" or [one["spec"] for one in objects if one["kind"] == "CustomResourceDefinition"] == list(CRDS.values())


def test_those_schemas_refuse_what_a_later_version_has_and_typos(helm):
    old, objects = Schemas("1.29"), rendered(helm, *Schemas("1.36").helm_words(), *EVERYTHING)
    later = "\n".join(mistake for one in objects for mistake in old.mistakes(one))
    for words in ("'selectableFields' was unexpected", "'serviceAccountTokenInSecrets' was unexpected",
                  "there is no admissionregistration.k8s.io/v1/MutatingAdmissionPolicy"):
        assert words in later
    for kind, right, wrong, words in [
            ("DaemonSet", '"readOnlyRootFilesystem"', '"readOnlyRootFileSystem"', "'readOnlyRootFileSystem' was unexpected"),
            ("StatefulSet", '"replicas": 3', '"replicas": "3"', "is not of type 'integer'"),
            ("NetworkPolicy", '"podSelector"', '"podsSelector"', "'podsSelector' was unexpected"),
            ("ServiceMonitor", '"endpoints"', '"endpoint"', "'endpoints' is a required property"),
            ("PodMonitor", '"port"', '"ports"', "'ports' was unexpected"),
            ("PrometheusRule", '"for": "', '"for": "about ', "does not match")]:
        text = json.dumps(next(one for one in objects if one["kind"] == kind))
        assert any(words in mistake for mistake in old.mistakes(json.loads(text.replace(right, wrong)))), kind


def test_no_container_but_the_mounter_has_a_privilege(helm):
    objects, found = rendered(helm, *EVERYTHING), {}
    for one in objects:
        spec = one.get("spec") or {}
        spec = spec.get("jobTemplate", {}).get("spec", spec)
        pod = spec.get("template", {}).get("spec", spec)
        assert not any(pod.get(name) for name in ("hostNetwork", "hostIPC"))
        assert pod.get("hostPID", False) == ((one["kind"], one["metadata"]["name"]) == ("DaemonSet", "larder-mounter"))
        found.update({(one["metadata"]["name"], each["name"]): each for each in pod.get("initContainers", []) + pod.get("containers", [])})
    assert len(found) == json.dumps(objects).count('"image": ')
    assert all(each["resources"]["requests"] and each["resources"]["limits"]["memory"] for each in found.values())
    for name in "larder-mounter", "larder-sweeper":
        assert found.pop((name, "mounter"))["securityContext"] == {"privileged": True, "readOnlyRootFilesystem": True}
    none = {"runAsUser": 65532, "runAsGroup": 65532, "runAsNonRoot": True, "readOnlyRootFilesystem": True, "allowPrivilegeEscalation": False,
            "capabilities": {"drop": ["ALL"]}, "seccompProfile": {"type": "RuntimeDefault"}}
    assert {name: each.get("securityContext") for name, each in found.items()} == dict.fromkeys(found, none)


def test_a_restricted_installation_has_nothing_of_the_host(helm):
    objects = rendered(helm, "--set=platform.helmHooks=true", "-f", CHART / "examples/restricted.yaml")
    assert not {"DaemonSet", "CSIDriver"} & {one["kind"] for one in objects}
    pods = pod_templates(objects)
    assert not re.search("hostPath|hostPID|privileged", json.dumps(pods))
    assert [one["name"] for one in pods["larder-pool"]["spec"]["containers"]] == ["node", "browser"]


def test_budgets_spread_priorities_and_memory_are_stated(helm):
    objects = {(one["kind"], one["metadata"]["name"]): one.get("spec") for one in rendered(helm)}
    pods = {name: spec["template"]["spec"] for (kind, name), spec in objects.items() if kind in ("Deployment", "StatefulSet", "DaemonSet")}
    for kind, name in ("StatefulSet", "larder-master"), ("Deployment", "larder-operator"):
        budget = objects["PodDisruptionBudget", name]
        assert (budget["maxUnavailable"], budget["selector"]) == (1, objects[kind, name]["selector"])
        assert "kubernetes.io/hostname" in [one["topologyKey"] for one in pods[name]["topologySpreadConstraints"]]
        assert pods[name]["priorityClassName"] == "system-cluster-critical"
    operator = pods["larder-operator"]
    assert all(one["matchLabelKeys"] == ["pod-template-hash"] for one in operator["topologySpreadConstraints"])
    assert {one["key"]: one["tolerationSeconds"] for one in operator["tolerations"]} == {
        "node.kubernetes.io/not-ready": 20, "node.kubernetes.io/unreachable": 20}
    assert {pods[f"larder-{name}"]["priorityClassName"] for name in ("node", "csi", "mounter")} == {"system-node-critical"}
    assert "--node-identity" not in pods["larder-operator"]["containers"][0]["args"]
    text = json.dumps(rendered(helm, *EVERYTHING))
    assert "--node-identity" in text and "LARDER_SAME_ENVIRONMENT" in text and "--same-identity" not in text
    text = json.dumps(rendered(helm, "--set", "credentials.nodeIdentity=true,credentials.sameIdentity=true",
                               "--set", "node.extraVolumes[0].name=keys,node.extraVolumes[0].hostPath.path=/keys"))
    assert "--same-identity" in text and "LARDER_SAME_ENVIRONMENT" not in text

    def limit_mib(dram):
        (node,) = [one for one in rendered(helm, "--set", f"node.dram={dram}") if (one["kind"], one["metadata"]["name"]) == ("DaemonSet", "larder-node")]
        return int(node["spec"]["template"]["spec"]["containers"][0]["resources"]["limits"]["memory"].removesuffix("Mi"))
    assert limit_mib("3Gi") - limit_mib("1Gi") == 2048


def test_buffers_follow_the_memory_limit_unless_they_are_set(helm):
    def arguments(*values):
        node = pod_templates(rendered(helm, *(word for value in values for word in ("--set", value))))["larder-node"]
        return [word for word in node["spec"]["containers"][0]["args"] if word.startswith(("--memory", "--handover"))]
    assert arguments() == ["--memory-limit=32768Mi"]
    assert arguments("node.buffers=1Gi", "peerCache.handoverRate=2Gi") == ["--handover-rate=2048Mi", "--memory=1024Mi"]


def pod_templates(objects):
    return {one["metadata"]["name"]: one["spec"]["template"] for one in objects if "template" in one.get("spec", {})}


def test_rendered_manifests_are_stable_and_have_no_delete_hook_or_warning(helm):
    status, said = helm("template")
    assert (status, said) == helm("template") and said.startswith("---\n")
    assert {one["metadata"].get("annotations", {}).get("helm.sh/hook") for one in rendered(helm)} == {None, "pre-install"}
    assert helm("template", *EVERYTHING, "--set=enabled=false")[1].strip() == ""


@pytest.mark.parametrize("example", sorted(path.name for path in (CHART / "examples").iterdir()))
def test_the_example_values_fit_the_schemas(helm, example):
    schemas = Schemas("1.33")
    objects = rendered(helm, *schemas.helm_words(), "--set=platform.helmHooks=true", "-f", CHART / "examples" / example)
    assert [mistake for one in objects for mistake in schemas.mistakes(one)] == []


@pytest.mark.parametrize("platform, pattern, parent", [
    ("eks", "/mnt/k8s-disks/*", "/mnt/k8s-disks"), ("aks", "/mnt/nvme*", "/mnt"),
    ("gke", "/mnt/stateful_partition/kube-ephemeral-ssd", "/mnt/stateful_partition/kube-ephemeral-ssd")])
def test_each_platform_finds_its_local_disks_on_any_instance_type(helm, platform, pattern, parent):
    pods = pod_templates(rendered(helm, "-f", CHART / f"examples/{platform}.yaml", "-f", CHART / "examples/gpu.yaml"))
    assert "instance-type" not in json.dumps(pods)
    for pool in "", "-gpu":
        mounter, node = (pods[f"larder-{name}{pool}"]["spec"]["containers"][0] for name in ("mounter", "node"))
        assert f"--local-disks={pattern}" in mounter["args"] and {"--local-disk-size=70%", "--keep-free=20"} <= set(node["args"])
        assert f"--local-disks={pattern}" in node["args"]
        assert {"name": "local-disks", "mountPath": parent, "mountPropagation": "HostToContainer"} in mounter["volumeMounts"]
        assert any(re.fullmatch("--fallback-disk=/.*:50%", word) for word in node["args"])
        assert ("--memory=6144Mi" in node["args"]) == bool(pool)


@pytest.mark.parametrize("values, request_", [
    ("master.replicas=3", "768Mi"), ("master.resources.limits.memory=512Mi", "128Mi"), ("master.resources.requests.memory=2Gi", "2Gi")])
def test_a_master_requests_memory_for_one_writable_dataset_within_its_limit(helm, values, request_):
    pod = pod_templates(rendered(helm, "--set", values))["larder-master"]["spec"]
    assert {one["resources"]["requests"]["memory"] for one in pod["initContainers"] + pod["containers"]} == {request_}


def test_on_openshift_every_pod_may_use_the_scc_that_it_needs(helm):
    objects = rendered(helm, *EVERYTHING, "--api-versions=security.openshift.io/v1")
    roles = {one["metadata"]["name"]: rule["resourceNames"][0] for one in objects for rule in one.get("rules", []) if rule["verbs"] == ["use"]}
    granted = {(subject["name"], roles.get(one["roleRef"]["name"])) for one in objects for subject in one.get("subjects", [])}
    for name, template in pod_templates(objects).items():
        enough = ["privileged"] if "hostPath" in json.dumps(template) else ["privileged", "nonroot-v2"]
        assert any((template["spec"]["serviceAccountName"], scc) in granted for scc in enough), name
        assert ("spc_t" in json.dumps(template)) == (name in ("larder-node", "larder-csi", "larder-browser"))
    assert "spc_t" not in json.dumps(rendered(helm))


@pytest.mark.parametrize("component", ["mounter", "node", "csi", "master", "operator"])
def test_each_component_takes_the_usual_settings(helm, folder, component):
    text = "a: b, \"c\" #{{ d }}"
    values = {"annotations": {"own": text}, "podAnnotations": {"pod": text}, "podLabels": {"team": "1", "app.kubernetes.io/name": "other"},
              "serviceAccountAnnotations": {"role": text}, "podSecurityContext": {"supplementalGroups": [7]},
              "securityContext": {"readOnlyRootFilesystem": False}, "env": [{"name": "A", "value": text}], "extraArgs": [text],
              "extraVolumes": [{"name": "x", "emptyDir": {}}], "extraVolumeMounts": [{"name": "x", "mountPath": "/x"}],
              "resources": {"limits": {"cpu": "3"}}}
    (folder / "values.yaml").write_text(json.dumps({component: values, "commonLabels": {"cost": "2"}}))
    objects = [one for one in rendered(helm, "-f", folder / "values.yaml") if one["metadata"]["name"] == f"larder-{component}"]
    assert [one["metadata"]["annotations"] for one in objects if "annotations" in one["metadata"]] == [
        {"role": text}, {"own": text, **({"larder.dev/sizes-follow-nodes": "true"} if component == "operator" else {})}]
    (template,) = pod_templates(objects).values()
    metadata, pod, container = template["metadata"], template["spec"], template["spec"]["containers"][0]
    assert metadata["labels"].items() >= {"team": "1", "cost": "2", "app.kubernetes.io/name": f"larder-{component}"}.items()
    kept = {"cluster-autoscaler.kubernetes.io/enable-ds-eviction": "false"} if component in ("mounter", "node", "csi") else {}
    assert metadata["annotations"] == {"pod": text, **kept}
    assert (pod["securityContext"]["supplementalGroups"], container["securityContext"]["readOnlyRootFilesystem"]) == ([7], False)
    assert [container["env"][-1:], container["args"][-1:], pod["volumes"][-1:], container["volumeMounts"][-1:]] == [
        values[key] for key in ("env", "extraArgs", "extraVolumes", "extraVolumeMounts")]
    assert container["resources"]["limits"].keys() == {"cpu", "memory"}


def test_an_affinity_is_narrowed_by_pool_and_platform_in_each_of_its_terms(helm):
    required = "requiredDuringSchedulingIgnoredDuringExecution"
    affinity = {"nodeAffinity": {required: {"nodeSelectorTerms": [{"matchExpressions": [{"key": key, "operator": "Exists"}]} for key in "ab"]}}}
    pools = {"gpu": {"values": ["big"], "disks": [{"path": "/mnt/a #1", "size": "1.5Ti"}]}}
    pods = pod_templates(rendered(helm, f"--set-json=node.affinity={json.dumps(affinity)},node.pools={json.dumps(pools)}", "--set=node.poolLabel=pool"))
    always = {"eks.amazonaws.com/compute-type": "NotIn", "type": "NotIn", "kubernetes.io/arch": "In"}
    for name, pool in ("node", {"pool": "NotIn"}), ("node-gpu", {"pool": "In"}), ("mounter-gpu", {"pool": "In"}), ("csi", {}):
        terms = pods[f"larder-{name}"]["spec"]["affinity"]["nodeAffinity"][required]["nodeSelectorTerms"]
        assert [{one["key"]: one["operator"] for one in term["matchExpressions"]} for term in terms] == [{key: "Exists", **pool, **always} for key in "ab"]
    assert "--disk=/mnt/a #1:1572864Mi" in pods["larder-node-gpu"]["spec"]["containers"][0]["args"]


def test_sources_may_not_reach_the_loopback_whatever_the_values(helm):
    for values in "sources=null", "sources.denyNetworks={10.0.0.0/8}":
        variables = pod_templates(rendered(helm, "--set", values))["larder-node"]["spec"]["containers"][0]["env"]
        (denied,) = [one["value"] for one in variables if one["name"] == "LARDER_DENY_NETWORKS"]
        assert denied.startswith("127.0.0.0/8,::1") and ("10.0.0.0/8" in denied) == ("10." in values)


def test_one_value_turns_volume_snapshots_on(helm):
    objects = rendered(helm, "--set=csi.snapshots.destination.s3.bucket=backups,csi.snapshots.destination.secretRef.name=keys")
    named = {(one["kind"], one["metadata"]["name"]): one for one in objects}
    assert named["VolumeSnapshotClass", "larder"]["parameters"] == {"dataset": "larder/larder-snapshots"}
    assert ("StorageClass", "larder-scratch") in named and named["Role", "larder-snapshots"]["rules"][0]["resourceNames"] == ["keys"]
    assert "volumesnapshots" in json.dumps(named["ClusterRole", "larder-edit"])
    images = [one["image"] for one in pod_templates(objects)["larder-provisioner"]["spec"]["containers"]]
    assert ["csi-provisioner:v" in images[1], "csi-snapshotter:v" in images[2]] == [True, True]


@pytest.mark.parametrize("value, words", [
    ("claimPool.enabled=true,peerCache.enabled=false", "claimPool needs peerCache.enabled"),
    ("podSecurity.restricted=true", "needs claimPool.enabled and s3.enabled"),
    ("podSecurity.restricted=true,claimPool.enabled=true,s3.enabled=true,s3.plaintext=true,csi.inlineVolumes=true", "csi.inlineVolumes needs the DaemonSets"),
    ("s3.enabled=true", "s3.enabled needs exactly one of"),
    ("s3.enabled=true,s3.plaintext=true,s3.tlsSecret=a", "s3.enabled needs exactly one of"),
    ("csi.snapshots.maxBytes=1Ti", "destination"),
    ("node.memory=128Mi", "node.memory is 128Mi but must be at least"),
    ("node.memory=256Mi,peerCache.rdma=true", "must be at least 320Mi"),
    ("csi.storageClasses.homes.dataset=h,csi.storageClasses.homes.enforceSize=true", "enforceSize needs"),
    ("node.localDisks=/nvme*", "must start with a directory that has no wildcard"),
    ("node.localDisks=/mnt/nvme*,node.localDiskSize=0Gi", "node.localDiskSize cannot be 0"),
    ("node.localDisks=/var/lib/disk*", "would mount the host's /var/lib over /var/lib/kubelet"),
    ("node.localDisks=/mnt/*,node.fileRoots={/mnt}", "cannot also be a disk or a file root"),
    ("node.hostNetwork=true,networkPolicy.enabled=true", "admit the nodes' addresses"),
    ("node.retiredDisks={/var/lib/larder/cache}", "/var/lib/larder/cache is listed twice"),
    ("node.pools.a.values={x},node.pools.b.values={x}", "a node can be in only one pool")])
def test_values_that_cannot_work_are_refused(helm, value, words):
    status, said = helm("template", "--set", value)
    assert status != 0 and words in said, said[:900]


# ---- alerts and the dashboard ----

# Alert: the minutes after which it fires, and for each way to cause it the series, a value a minute. All is well for the first hour.
TROUBLES = {
    "LarderMasterWithoutLeader": (2, [{"larder_master_has_leader": "1x59 0x60"}]),
    "LarderMasterDiskFull": (0, [{"larder_master_disk_full": "0x59 1x60"}]),
    "LarderMastersDiffer": (0, [{"larder_master_state_differs": "0x59 1x60"}]),
    "LarderCertificateEnds": (5, [{"larder_certificate_end_timestamp_seconds": "7199x120"}]),
    "LarderOperatorIdle": (5, [{'larder_operator_is_leader{pod="a"}': "1x59 0x60", 'larder_operator_is_leader{pod="b"}': "0x120"},
                               {"larder_operator_is_leader": "1x120", "larder_operator_masters_answer": "1x59 0x60"}]),
    "LarderDatasetNotReady": (30, [{"larder_operator_datasets_not_ready": "0x59 1x60"}]),
    "LarderNodeLost": (15, [{"larder_operator_nodes": "3x120", "larder_operator_nodes_live": "3x59 2x60"}]),
    "LarderStoreReadsFail": (10, [{"larder_dataset_read_errors_total": "0x59 1+1x60"}]),
    "LarderPeerFailovers": (15, [{"larder_peer_failovers_total": "0x59 1+1x60"}]),
    "LarderGatewayErrors": (15, [{'larder_s3_requests_total{status="5xx"}': "0x59 1+1x60"}]),
    "LarderSpansDropped": (30, [{"larder_spans_dropped_total": "0x59 1+1x60"}]),
    "LarderTierFailed": (1, [{"larder_tier_failed": "0x59 1x60"}]),
    "LarderCorruptBlocks": (0, [{"larder_corrupt_blocks_total": "4x59 5x60"}]),
    "LarderWorkerRestarts": (0, [{"larder_worker_restarts_total": "0x49 1x9 3x60"}]),
    "LarderUploadsBehind": (5, [{"larder_write_oldest_pending_seconds": "600x59 1801x60"}]),
    "LarderWrittenDataLost": (5, [{"larder_write_missing_blobs": "0x59 1x60"}]),
    "LarderWrittenDataUnderReplicated": (15, [{"larder_write_underreplicated_blobs": "0x59 1x60"}]),
    "LarderNodeSick": (10, [{"larder_peer_sick": "0x59 1x60"}]),
    "LarderStagingFull": (5, [{"larder_write_free_bytes": "9000000x59 0x60"}]),
    "LarderMetadataNearlyFull": (5, [{"larder_write_metadata_bytes": "80x59 95x60", "larder_write_metadata_limit_bytes": "100x120"}]),
    "LarderDrainGuardMissing": (2, [{"larder_operator_nodes_unguarded": "0x59 1x60"}]),
    "LarderOperatorBlocked": (10, [{"larder_operator_refused_writes": "0x59 1x60"}]),
    "LarderDrainWaiting": (30, [{"larder_operator_nodes_drain_waiting": "0x59 1x60"}]),
    "LarderBackupFailing": (50, [{"larder_backup_behind": "0x59 1x60"}]),
    "LarderSnapshotsFailing": (15, [{"larder_snapshot_schedule_failing": "0x59 1x60"}]),
    "LarderWriteConflicts": (0, [{"larder_write_conflicts_total": "4x59 5x60"}]),
    "LarderDataGroupUnavailable": (2, [{"larder_master_data_groups_unavailable": "0x59 1x60"}]),
    "LarderDataGroupNearlyFull": (15, [{"larder_master_data_group_max_bytes": "0x59 900000000x60",
                                       "larder_master_data_group_limit_bytes": "1073741824x120"}]),
    "LarderPublishFails": (30, [{'larder_csi_failures_total{call="NodePublishVolume"}': "0x59 1+1x60",
                                 'larder_csi_failures_total{call="NodeGetVolumeStats"}': "0+1x120"}])}


def test_each_alert_fires_when_its_trouble_has_lasted_and_no_other_does(folder):
    assert sorted(TROUBLES) == sorted(rule["alert"] for rule in RULES)

    def firing(minute, *alerts):
        return {"expr": 'count by (alertname) (ALERTS{alertstate="firing"})', "eval_time": f"{minute}m",
                "exp_samples": [{"labels": f'{{alertname="{alert}"}}', "value": 1} for alert in alerts]}
    tests = [{"name": alert, "interval": "1m", "input_series": [{"series": name, "values": values} for name, values in series.items()],
              "promql_expr_test": [firing(59 + minutes), firing(60 + minutes, alert)]}
             for alert, (minutes, ways) in TROUBLES.items() for series in ways]
    (folder / "tests.yaml").write_text(yaml.safe_dump({"rule_files": [str(CHART / "files/alerts.yaml")], "evaluation_interval": "1m", "tests": tests}))
    status, said = run(programs.promtool(), "test", "rules", folder / "tests.yaml")
    assert status == 0 and "SUCCESS" in said, said


def test_alerts_and_dashboard_ask_in_promql_for_metrics_that_the_programs_have(folder):
    panels = json.loads((CHART / "files/dashboard.json").read_text())["panels"]
    queries = [target["expr"].replace("$__rate_interval", "5m") for panel in panels for target in panel["targets"]]
    (folder / "rules.yaml").write_text(yaml.safe_dump({"groups": [{"name": "panels", "rules": [
        {"record": f"query_{number}", "expr": query} for number, query in enumerate(queries)]}]}))
    status, said = run(programs.promtool(), "check", "rules", folder / "rules.yaml")
    assert status == 0 and f"{len(queries)} rules found" in said, said
    sources = [path.read_text() for part in ("cache-node", "common", "csi-driver", "metadata", "operator-shim")
               for path in (ROOT / part).rglob("*.c") if not path.name.endswith("_test.c")]
    written = {name for text in sources if re.search(r"\bpage_(single|head)\(", text) for name in re.findall(r'"(\w+)"', text)}
    asked = set(re.findall(r"\blarder_(\w+?)(?:_bucket)?\b", " ".join(queries + [rule["expr"] for rule in RULES])))
    assert asked and asked - written == set()


# ---- images ----

MOST_BYTES = {"mounter": 2e6, "node": 60e6, "csi": 60e6, "master": 60e6, "operator": 60e6}


def read_image(path):
    """Of an OCI archive: how it is run, and by the names in its one layer (kind, mode, owner, group, content)."""
    with tarfile.open(path) as archive:
        def blob(entry):
            return archive.extractfile("blobs/" + entry["digest"].replace(":", "/"))
        (entry,) = json.load(archive.extractfile("index.json"))["manifests"]
        manifest = json.load(blob(entry))
        (layer,) = manifest["layers"]
        config = json.load(blob(manifest["config"]))["config"]
        with tarfile.open(fileobj=blob(layer)) as files:
            return config, {one.name: (one.type, one.mode & 0o7777, one.uid, one.gid, files.extractfile(one).read() if one.isfile() else None)
                            for one in files}


@pytest.mark.parametrize("name, most", MOST_BYTES.items())
def test_an_image_is_small_and_the_same_when_it_is_made_at_another_time_and_place(folder, name, most):
    image = f"larder-{name}"
    for path in "bin/larder", f"libexec/larder/{image}":
        (folder / path).parent.mkdir(parents=True)
        shutil.copy(build_dir() / path, folder / path)
    version = run(folder / f"libexec/larder/{image}", "--version")[1].split()[1]
    assert run(sys.executable, "-B", ROOT / "images/make.py", folder, version, image, umask=0o077, env={**os.environ, "TZ": "Asia/Tokyo"}) == (0, "")
    for ending in "tar", "spdx.json":
        assert run("cmp", folder / f"images/{image}.{ending}", build_dir() / f"images/{image}.{ending}") == (0, "")
    sizes = {f"./{path}": len(content) for path, (*_, content) in read_image(folder / f"images/{image}.tar")[1].items() if content is not None}
    bill = json.loads((folder / f"images/{image}.spdx.json").read_text())
    assert sorted(sizes) == sorted(one["fileName"] for one in bill["files"])
    assert 0 < sizes[f"./usr/libexec/larder/{image}"] <= sum(sizes.values()) <= most


@pytest.mark.parametrize("name", MOST_BYTES)
def test_buildah_makes_the_same_image_of_the_containerfile(folder, name):
    if not shutil.which("buildah"):
        (pytest.fail if os.environ.get("CI") == "true" else pytest.skip)("needs buildah: make deps")
    image = f"larder-{name}"
    config, files = read_image(build_dir() / f"images/{image}.tar")
    assert run(sys.executable, "-B", ROOT / "images/make.py", "--root", build_dir(), image, folder / "roots", umask=0o077) == (0, "")
    status, said = run("buildah", "--root", folder / "storage", "--runroot", folder / "run", "--storage-driver=vfs", "build", "--isolation=chroot",
                       "--pull-never", f"--build-context=compiled={folder}", "--identity-label=false", "-f", ROOT / "images/Containerfile", "--target", image,
                       f"--build-arg=VERSION={config['Labels']['org.opencontainers.image.version']}", "-t", f"oci-archive:{folder}/image.tar",
                       folder / "roots")
    assert status == 0, said
    its_config, its_files = read_image(folder / "image.tar")
    assert (its_config, sorted(its_files)) == (config, sorted(files))
    assert [path for path, one in files.items() if its_files[path] != one] == []
