"""Ways to install, change and remove Larder on a real cluster (make test SUITE=cluster). Each class has its own cluster."""

import hashlib
import json
import shlex
import shutil

import pytest

from harness import ROOT
from installed import LONG, claim, larder, pod, released_chart, wait_for
from lifecycle import CHART, WAIT, ColdReaders, dataset, helm, own_cluster, own_store, pod_uids, uninstall

pytestmark = pytest.mark.cluster
COMPONENTS = ("mounter", "node", "csi", "master", "operator")
ALL_AT_ONCE = "--set=node.maxUnavailable=100%"


@pytest.fixture(scope="class")
def cluster():
    with own_cluster() as one:
        yield one


@pytest.fixture(scope="class")
def store(cluster):
    with own_store() as one:
        yield one


def disks(*names):
    return [{"path": f"/var/lib/larder/{name}", "size": "0.5Gi"} for name in names]


def await_disks(cluster, node, *names):
    """Until exactly these disks work on the node, and the cache is in use."""

    def in_use(found):
        tiers = found["status"].get("tiers", [])
        expected = [(disk["path"], "Good") for disk in disks(*names)]
        return [(tier["name"], tier["state"]) for tier in tiers] == expected and found["status"]["usedBytes"]

    cluster.home.until(f"cachenode/{node}", in_use)


class TestChanges:
    """In order, under the same readers."""

    @pytest.fixture(scope="class")
    def readers(self, cluster, store):
        helm(cluster, "install", CHART, "--create-namespace", ALL_AT_ONCE, *WAIT)
        return ColdReaders(cluster, store, "changes")

    @staticmethod
    def change(cluster, **node):
        values = [f"--set-json=node.{key}={json.dumps(value)}" for key, value in node.items()]
        return helm(cluster, "upgrade", CHART, "--reuse-values", *values, *WAIT)

    def test_all_pods_are_deleted_at_once(self, cluster, readers):
        before = pod_uids(cluster)
        cluster.home.kubectl("delete", "pods", "--all")
        cluster.settle()
        assert not before & pod_uids(cluster)
        readers.check()

    def test_a_failed_registration_of_the_driver_is_repeated(self, cluster, readers):
        common = {"apiVersion": "admissionregistration.k8s.io/v1", "metadata": {"name": "no-drivers"}}
        rule = {"apiGroups": ["storage.k8s.io"], "apiVersions": ["*"], "operations": ["UPDATE"], "resources": ["csinodes"]}
        refusal = {"expression": "!has(object.spec.drivers) || object.spec.drivers == null || size(object.spec.drivers) == 0",
                   "message": "no drivers"}
        policy = {"matchConstraints": {"resourceRules": [rule]}, "validations": [refusal]}
        cluster.home.apply(
            {**common, "kind": "ValidatingAdmissionPolicy", "spec": policy},
            {**common, "kind": "ValidatingAdmissionPolicyBinding", "spec": {"policyName": "no-drivers", "validationActions": ["Deny"]}})
        wait_for("the policy", lambda: "no drivers" in cluster.kubectl("label", "csinode/n1", "a=b", "--dry-run=server", check=None), LONG)
        cluster.home.kubectl("delete", "pod", cluster.own("csi", "n1")[0]["metadata"]["name"])
        name = wait_for("the next driver", lambda: cluster.own("csi", "n1"), LONG)[0]["metadata"]["name"]
        wait_for("the refusal", lambda: "refused to register" in cluster.home.kubectl("logs", name, check=None), LONG)
        cluster.kubectl("delete", "validatingadmissionpolicybinding/no-drivers", "validatingadmissionpolicy/no-drivers")
        cluster.home.wait(f"pod/{name}")
        assert cluster.home.get(f"pod/{name}")["status"]["containerStatuses"][0]["restartCount"] == 0
        assert [one["name"] for one in cluster.home.get("csinode/n1")["spec"]["drivers"]] == ["csi.larder.dev"]
        readers.check()

    def test_disks_are_moved_added_and_retired(self, cluster, readers):
        notes = self.change(cluster, disks=disks("a"))
        assert "/var/lib/larder/cache is no longer a cache disk" in notes
        await_disks(cluster, "n1", "a")
        assert cluster.inside("n1", "ls", "/var/lib/larder/cache") == "larder\n"
        self.change(cluster, disks=disks("a", "b"), retiredDisks=["/var/lib/larder/cache"])
        await_disks(cluster, "n1", "a", "b")
        wait_for("the retired disk to be empty", lambda: not cluster.inside("n1", "ls", "/var/lib/larder/cache"), LONG)
        readers.check()

    def test_a_node_moves_to_a_pool_with_other_disks(self, cluster, readers):
        pool = {"values": ["n2"], "disks": disks("a", "b", "c")}
        self.change(cluster, poolLabel="kubernetes.io/hostname", pools={"big": pool})
        await_disks(cluster, "n2", "a", "b", "c")
        await_disks(cluster, "n1", "a", "b")
        readers.check()

    def test_a_mounter_image_that_cannot_start_is_rolled_back(self, cluster, readers):
        helm(cluster, "upgrade", CHART, "--reuse-values", "--set=mounter.extraArgs={--no-such-option}")
        wait_for("a mounter to fail", lambda: "usage: larder-mounter" in json.dumps(cluster.own("mounter")), LONG)
        readers.check()
        helm(cluster, "rollback", *WAIT)
        assert "--no-such-option" not in json.dumps(cluster.own("mounter"))
        readers.check()

    def test_a_refused_uninstall_says_how_to_continue(self, cluster, readers):
        said = helm(cluster, "uninstall", check=False) + cluster.home.kubectl("logs", "job/larder-uninstall")
        assert "helm rollback RELEASE REVISION" in said
        helm(cluster, "rollback", str(json.loads(helm(cluster, "history", "-ojson"))[-1]["revision"]))
        self.change(cluster)
        readers.stop()

    def test_the_cache_is_warm_after_a_reboot(self, cluster, store, readers):
        space = cluster.space("reboot")
        store.put("reboot/model", b"m" * (4 << 20))
        space.apply(dataset(store, "data", "reboot"), pod("user", claim("data"), "n3"))
        space.wait("pod/user")
        checksum = space.sh("user", "sha256sum /data/model")
        space.until("dataset/data", lambda found: found["status"].get("cachedPercent") == 100)
        store.fault(match="reboot/model", status=403, code="AccessDenied")
        cluster.script("node", "off", "n3")
        cluster.script("node", "on", "n3")
        space.until("pod/user", lambda found: all(one["restartCount"] and one["ready"] for one in found["status"]["containerStatuses"]))
        assert space.sh("user", "sha256sum /data/model") == checksum
        space.kubectl("delete", "pod/user")

    def test_the_uninstall_cleans_every_pool(self, cluster, readers):
        uninstall(cluster)


class TestStoppedUpgrade:
    """From 0.1.0, whose StatefulSet takes the masters' claims with it if it is deleted carelessly."""
    RELEASE = "6b83615"

    def test_a_live_upgrade_is_refused_and_a_stopped_one_keeps_all_data(self, cluster, store, folder):
        helm(cluster, "install", released_chart(cluster, folder, self.RELEASE), "--create-namespace", "--set=image.tag=released", *WAIT)
        space = cluster.space("stopped")
        (store.root / "bucket").mkdir()
        space.apply(dataset(store, "back", "back", write={"mode": "WriteBack"}), larder("Dataset", "scratch", write={"mode": "Scratch"}),
                    pod("back", claim("back"), "n2"), pod("scratch", claim("scratch"), "n3"))
        space.wait("pods", "Ready", "--all")
        store.fault(match="PUT bucket/back/", status=503, code="SlowDown")
        for name in "back", "scratch":
            space.sh(name, f"echo {name} | dd of=/data/file conv=fsync status=none")

        before, authority = pod_uids(cluster), cluster.home.get("secret/larder-ca")["data"]
        assert "stop Larder first" in helm(cluster, "upgrade", CHART, "--reuse-values", "--set=image.tag=", check=False)
        assert pod_uids(cluster) == before and len(json.loads(helm(cluster, "history", "-ojson"))) == 1

        space.kubectl("delete", "pods", "--all")
        guide = (ROOT / "docs/releases.md").read_text().split("\n## Upgrade from a release before")[1]
        for line in guide.split("```sh\n")[1].split("```")[0].splitlines():
            if line.startswith("kubectl"):
                cluster.kubectl(*shlex.split(line)[1:])
        assert not any(cluster.own(name) for name in COMPONENTS)
        assert not (store.root / "bucket/back/file").exists()
        store.heal()
        helm(cluster, "upgrade", CHART, "--reuse-values", "--set=image.tag=", *WAIT)
        cluster.settle()

        assert cluster.home.get("secret/larder-ca")["data"] == authority
        space.apply(pod("back", claim("back"), "n1"), pod("scratch", claim("scratch"), "n1"))
        space.wait("pods", "Ready", "--all")
        for name in "back", "scratch":
            assert space.sh(name, "cat /data/file").strip() == name
        cluster.kubectl("larder", "flush", f"{space.name}/back")
        assert (store.root / "bucket/back/file").read_text() == "back\n"


class TestStoppedUpgradeFrom34d505b1(TestStoppedUpgrade):
    RELEASE = "34d505b1"


class TestUpgradeUnderWriters:
    # Prints the number of each file once it is synced and closed. Any other line is an error.
    SCRIPT = """cd /data; exec 3>>log; i=0; until [ -e /dev/shm/stop ]; do i=$((i + 1))
        yes $i | head -c 100000 | dd of=$i.tmp conv=fsync status=none && mv $i.tmp $i && echo $i >&3 && echo $i || echo failed; sleep 0.3
        done 2>&1; exec 3>&-; echo stopped; sleep 86400"""
    MODES = {"through": "WriteThrough", "back": "WriteBack", "scratch": "Scratch"}
    RELEASE = "30e76112"

    def test_no_write_fails_or_is_lost_from_the_release_and_back(self, cluster, store, folder):
        def written(name):
            lines = space.kubectl("logs", name).removesuffix("stopped\n").splitlines()
            assert lines == [str(number + 1) for number in range(len(lines))], name
            return len(lines)

        def await_progress():
            for name, before in [(name, written(name)) for name in self.MODES]:
                wait_for(f"the writer {name}", lambda name=name, before=before: written(name) > before + 3, LONG)

        def switch(*arguments):
            before = pod_uids(cluster)
            helm(cluster, *arguments, *WAIT)
            cluster.settle()
            if arguments == ("rollback",):  # as docs/releases.md says
                guards = [one["metadata"]["name"] for one in cluster.home.all("pods") if "drain-guard" in one["metadata"]["name"]]
                cluster.home.kubectl("delete", "pods", *guards, "--grace-period=1", "--ignore-not-found", "--wait=false")
                for name in guards:
                    cluster.home.kubectl("patch", "pod", name, "--type=merge", '-p{"metadata":{"finalizers":null}}', check=None)
            wait_for("the last pod of the former version", lambda: not before & pod_uids(cluster), LONG)
            await_progress()

        def start_readers(generation):
            for name, node in zip(self.MODES, cluster.nodes[1:] + cluster.nodes[:1], strict=True):
                space.apply(pod(f"{generation}-{name}", claim(name), node))
            space.wait("pods", "Ready", "--all")

        def verify(generation, name, log):
            """Reads the files that are written so far, and the log if @log, on another node. Returns their names and bytes."""
            numbers = range(1, written(name) + 1)
            lines = [f"{number}\n" for number in numbers]
            names = [*map(str, numbers), *["log"] * log]
            expected = "".join([(line * 50000)[:100000] for line in lines] + lines * log).encode()
            read = space.sh(f"{generation}-{name}", f"cd /data; cat {' '.join(names)} | sha256sum")
            assert read.split()[0] == hashlib.sha256(expected).hexdigest(), (generation, name)
            return names, expected

        helm(cluster, "install", released_chart(cluster, folder, self.RELEASE), "--create-namespace", "--set=image.tag=released", *WAIT)
        space = cluster.space("writers")
        (store.root / "bucket").mkdir()
        for (name, mode), node in zip(self.MODES.items(), cluster.nodes, strict=True):
            writer = pod(name, claim(name), node, restartPolicy="Never")
            writer["spec"]["containers"][0]["command"] = ["sh", "-c", self.SCRIPT]
            write = {"write": {"mode": mode}}
            space.apply(larder("Dataset", name, **write) if mode == "Scratch" else dataset(store, name, name, **write), writer)
        space.wait("pods", "Ready", "--all")
        store.fault(match="PUT bucket/back/", status=503, code="SlowDown")
        await_progress()
        pending = written("back")

        switch("upgrade", CHART, "--reuse-values", "--set=image.tag=,master.holdFormat=true")
        start_readers("held")
        switch("rollback")
        for name in "master", "operator", "node", "csi", "mounter":
            assert all(one["spec"]["containers"][0]["image"].endswith(":released") for one in cluster.own(name)
                       if "deletionTimestamp" not in one["metadata"]), name
        start_readers("old")
        for name in self.MODES:
            verify("held", name, log=False)
            verify("old", name, log=False)

        switch("upgrade", CHART, "--reuse-values", "--set=image.tag=")
        assert not (store.root / f"bucket/back/{pending}").exists()
        store.heal()
        for name in self.MODES:
            space.sh(name, "touch /dev/shm/stop")
            wait_for("the writer to stop", lambda name=name: space.kubectl("logs", name).endswith("stopped\n"), LONG)
        start_readers("new")
        for name, mode in self.MODES.items():
            names, expected = verify("new", name, log=True)
            if name != "scratch":
                cluster.kubectl("larder", "flush", f"{space.name}/{name}")
                assert b"".join((store.root / "bucket" / name / key).read_bytes() for key in names) == expected
            print(f"\n{mode}: {len(names)} files")


class TestOtherInstallers:
    def test_a_missing_storage_class_fails_before_anything_is_created(self, cluster):
        default = "storageclass.kubernetes.io/is-default-class"
        cluster.kubectl("annotate", "storageclass/local", f"{default}-")
        said = helm(cluster, "install", CHART, "--create-namespace", check=False)
        assert "has no default StorageClass; set master.storageClassName (available: local)" in said
        assert 'no StorageClass "locl"' in helm(cluster, "install", CHART, "--set=master.storageClassName=locl", check=False)
        assert "larder" not in cluster.kubectl("get", "namespaces,crds", "-o", "name")
        helm(cluster, "install", CHART, "--set=master.storageClassName=local", "--dry-run=server", program="helm3")
        cluster.kubectl("annotate", "storageclass/local", f"{default}=true")

    def test_helm_3_with_larder_as_a_subchart(self, cluster, store, folder):
        shutil.copytree(ROOT / CHART, folder / "charts/larder")
        dependency = {"name": "larder", "version": "*", "condition": "larder.enabled"}
        chart = {"apiVersion": "v2", "name": "platform", "version": "1.0.0", "dependencies": [dependency]}
        (folder / "Chart.yaml").write_text(json.dumps(chart))
        (folder / "values.yaml").write_text("larder: {enabled: true, master: {replicas: 1}, node: {maxUnavailable: 100%}}")
        helm(cluster, "install", folder, "--create-namespace", *WAIT, program="helm3")
        readers = ColdReaders(cluster, store, "subchart")
        before = pod_uids(cluster)
        helm(cluster, "upgrade", folder, "--set=larder.log.format=json", *WAIT, program="helm3")
        cluster.settle()
        assert not before & pod_uids(cluster)
        readers.stop()
        uninstall(cluster, "helm3")
        cluster.kubectl("delete", "namespace", "larder")

    def test_rendered_manifests_install_and_never_delete(self, cluster, store):
        def apply(*arguments, dry_run="none", check=True):
            return cluster.kubectl("apply", f"--dry-run={dry_run}", "-f-", text=helm(cluster, "template", CHART, *arguments), check=check)

        def state():
            objects = [space.get("dataset/data"), space.get("pvc/data"), cluster.home.get("secret/larder-ca")]
            return [(one["metadata"]["uid"], one["metadata"].get("deletionTimestamp"), one.get("data")) for one in objects]

        cluster.kubectl("create", "namespace", "larder")
        apply("--no-hooks")
        cluster.settle()
        space = cluster.space("rendered")
        store.put("rendered/a", b"kept")
        space.apply(dataset(store, "data", "rendered"))
        space.wait("dataset/data")
        before = state()
        for arguments in [], [], ["--set=platform.helmHooks=true"]:
            apply(*arguments)
            cluster.home.wait("jobs", "Complete", "--all")
        for job in "uninstall", "sweep", "unlabel":
            assert "nothing to do" in cluster.home.kubectl("logs", f"job/larder-{job}")
        assert state() == before and not cluster.own("sweeper")
        assert "master.replicas cannot be lowered" in apply("--set=master.replicas=1", dry_run="server", check=False)

        cluster.home.kubectl("delete", "lease/larder-operator")
        wait_for("a new Lease", lambda: [one for one in cluster.home.all("leases") if one["spec"].get("renewTime")], LONG)
        space.apply(dataset(store, "later", "rendered"), pod("user", claim("later")))
        space.wait("pod/user")
        assert space.sh("user", "cat /data/a") == "kept"
