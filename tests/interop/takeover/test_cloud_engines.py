"""The configurations of Azure and GCP mounts survive a takeover.

Vault writes these without calling the cloud. Roles and leases need the cloud, so only the in-process tests have them.
"""

import pytest
from support.fakes.gcp.cloud import FakeGCP
from support.takeover.estates import estate
from support.takeover.reads import assert_same_reads

pytestmark = pytest.mark.interop


@estate(products=("vault",))
def configurations(source):
    source.post("sys/mounts/cloud-azure", type="azure")
    ids = {f"{name}_id": f"{name}-1" for name in ("subscription", "tenant", "client")}
    source.post("cloud-azure/config", **ids, client_secret="s", environment="AzureChinaCloud", root_password_ttl="48h")
    source.post("sys/mounts/cloud-gcp", type="gcp")
    iam = FakeGCP().iam
    source.post("cloud-gcp/config", credentials=iam.add_key(iam.add_account("vault")).file, ttl="1h", max_ttl="9h")
    return {path: source.get(path) for path in ("cloud-azure/config", "cloud-gcp/config")}


def test_cloud_engine_reads_are_unchanged_by_the_takeover(server, configurations):
    assert_same_reads(server, configurations)
    assert server.list_omitted("cloud-") == {}
