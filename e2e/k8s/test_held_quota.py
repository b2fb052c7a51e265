"""A tenant's quota that the masters cannot enforce is reported."""
import json

import pytest

from installed import LONG, claim, larder, need_cluster_tools, pod, wait_for
from lifecycle import CHART, WAIT, helm, own_cluster
from test_shared_class import VALUES, doctor, grant
from volumes import SCRATCH, pvc, start

pytestmark = pytest.mark.cluster


def test_a_quota_is_reported_until_the_format_is_raised():
    need_cluster_tools(nodes=True, csi=True)
    values = VALUES | {"master": {"replicas": 1, "holdFormat": True}}
    with own_cluster() as cluster:
        helm(cluster, "install", CHART, "--create-namespace", "-f-", *WAIT, text=json.dumps(values))
        pool, tenant = map(cluster.space, ("pool", "tenant"))
        pool.apply(larder("Dataset", "scratch", **SCRATCH), grant("scratch", "Claims", tenant),
                   larder("CacheQuota", "tenant", namespaces=[tenant.name], limit="8Mi"))
        pool.wait("cachequota/tenant")
        pool.wait("dataset/scratch")
        assert "operator" not in doctor(cluster), "no claim counts against the quota yet"
        start(tenant, pvc("tmp", "scratch"), pod("p", claim("tmp"), "n3"))
        finding, detail = wait_for("the failure", lambda: doctor(cluster).get("operator"), LONG)
        assert finding == "failed" and "quotas are not enforced" in detail and "format is held" in detail
        helm(cluster, "upgrade", CHART, "--reuse-values", "--set=master.holdFormat=false", *WAIT)
        wait_for("the failure to end", lambda: "operator" not in doctor(cluster), LONG)
