"""Three nodes that unseal with Azure Key Vault, and lose their leader while it creates a service principal."""

import time

import pytest
from support.fakes.azure.graph import ALL_APPLICATIONS
from support.fakes.azure.tenant import ARM, SUBSCRIPTION, TENANT
from support.harness.clusters.cluster import PATIENT, running_cluster

pytestmark = [pytest.mark.integration, pytest.mark.slow]


def test_new_leader_deletes_the_service_principal_of_an_interrupted_creation(azure, tmp_path):
    azure.clock.now = time.time()
    identity, vault = azure.run_on_vm(), azure.key_vaults.add_vault("unseal")
    vault.rotate_key("root")
    vault.allow(identity, "keys/get", "keys/wrapKey", "keys/unwrapKey")
    azure.graph.permissions[identity.principal_id] = {ALL_APPLICATIONS}
    azure.arm.assign(identity, "User Access Administrator")
    seal = 'seal "azurekeyvault" {{\n vault_name = "unseal"\n key_name = "root"\n}}\n'
    with running_cluster(tmp_path, seal=seal, environment=PATIENT) as cluster:
        leader, standby = cluster.leader(), cluster.standbys()[0]
        for path, body in {
            "sys/mounts/azure": {"type": "azure"},
            "azure/config": {"subscription_id": SUBSCRIPTION, "tenant_id": TENANT},
            "azure/roles/app": {"azure_roles": [{"role_name": "Reader", "scope": f"/subscriptions/{SUBSCRIPTION}"}]},
            "sys/auth/azure": {"type": "azure"},
            "auth/azure/config": {"tenant_id": TENANT, "resource": ARM},
            "auth/azure/role/web": {"bound_service_principal_ids": "*", "bound_resource_groups": "web"},
        }.items():
            cluster.root(standby, "PUT", path, body)
        login = {"role": "web", "jwt": azure.issue_token(identity), "subscription_id": SUBSCRIPTION}
        response = standby.request("PUT", "auth/azure/login", login | {"resource_group_name": "web", "vm_name": "web"})
        assert response.body["auth"]["metadata"]["vm_name"] == "web"
        credentials = cluster.root(standby, "GET", "azure/creds/app").data
        assert azure.graph.find_login(credentials["client_id"], credentials["client_secret"])

        azure.inject("addPassword", is_after=True)
        azure.inject("addPassword", status=403)  # ends the retries
        assert standby.request("GET", "azure/creds/app", token=cluster.token).status == 503
        cluster.kill(leader)
        assert len(azure.graph.find("applications")) == 2
        cluster.root(cluster.leader(), "PUT", "sys/leases/revoke-prefix/azure/creds", {"sync": False})
        cluster.wait(lambda: not azure.graph.objects, "both applications are deleted")
        assert len(azure.arm.assignments) == 1
        cluster.start(leader)
        cluster.wait(lambda: cluster.health(leader) == 429, "the restarted node unseals")
