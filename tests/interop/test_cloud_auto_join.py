"""Vault and Strongroom find the same machines in the fake clouds, which also validates the fakes."""

import asyncio
import json
import re

import pytest
from support.fakes.azure.tenant import TENANT
from support.harness.clusters.cluster import SHAMIR, Cluster
from support.harness.clusters.scaling_groups import running_group
from support.servers.conda import find_program

from strongroom_node.ha.join.targets import JoinTarget

pytestmark = [pytest.mark.interop, pytest.mark.slow, pytest.mark.timeout(600)]


def create_credentials(provider, group):
    """Return keys with which Vault needs no metadata service."""
    if provider == "aws":
        return r'region = eu-west-1 "access_key_id"=AKIAOWN secret_access_key="a\x3d" addr_type=other'
    application = group.cloud.add_application()
    group.cloud.arm.assign(application, "Node")
    return f'tenant_id={TENANT} client_id={application.client_id} secret_access_key="{application.client_secret}"'


@pytest.mark.parametrize("provider", ["aws", "azure"])
def test_vault_finds_the_same_addresses_through_the_same_api(tmp_path, monkeypatch, provider):
    cluster = Cluster(tmp_path, 1, SHAMIR, binary=find_program("vault", "vault"))
    node = cluster["n0"]
    with running_group(provider, monkeypatch) as group:
        group.add(2, is_listed=False)
        group.add(3, is_running=False)
        group.add(1)
        query = f"{group.auto_join}  {create_credentials(provider, group)} unknown=x"
        addresses = asyncio.run(JoinTarget(discovery=query, port=node.port).resolve_addresses())
        node.raft_settings = f"retry_join {{\nauto_join = {json.dumps(query)}\nauto_join_port = {node.port}\n}}\n"
        try:
            cluster.start(node, joins=False)
            cluster.wait(lambda: "failed to retry join" in node.log, "Vault has tried every address")
        finally:
            cluster.close(is_graceful=False)
        assert set(re.findall(r"leader_addr=(\S+)", node.log)) == set(addresses), node.log
        requests = group.cloud.find_requests(group.listing_pattern)
        assert len({(request.host, request.path.lower()) for request in requests}) == 1
