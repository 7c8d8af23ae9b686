"""The converter of the Azure engine. The records follow the struct definitions of Vault's plugin."""

import json

import pytest
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT, advance
from support.takeover.storage import SourceStorage, list_reasons, taken_over
from support.takeover.tokens import SECOND, format_time, put_lease

pytestmark = pytest.mark.integration

SCOPE = f"/subscriptions/{SUBSCRIPTION}"


@pytest.fixture
def storage(azure):
    """A mount whose root rotation is unfinished, so that only its new secret works."""
    root = azure.add_application("Application.ReadWrite.All", "GroupMember.ReadWrite.All")
    azure.arm.assign(root, "User Access Administrator")
    storage = SourceStorage()
    storage.azure = storage.mount("azure/", "azure")
    config = {"subscription_id": SUBSCRIPTION, "tenant_id": TENANT, "client_id": root.client_id}
    storage.azure.put("config", config | {"client_secret": "removed", "new_client_secret": root.client_secret})
    return storage


def create_principal(azure, *role_names):
    """Create an application as Vault does. Return it, its IDs in a record, and its `azure_roles`."""
    application = azure.add_application()
    for name in role_names:
        azure.arm.assign(application, name)
    own = {
        key: value for key, value in azure.arm.assignments.items() if value["principalId"] == application.principal_id
    }
    grants = [{"role_id": value["roleDefinitionId"], "scope": SCOPE} for value in own.values()]
    return application, {"sp_object_id": application.principal_id, "role_assignment_ids": list(own)}, grants


async def test_taken_over_leases_renew_until_their_password_expires_and_are_revoked_in_azure(azure, storage, tmp_path):
    leased, ids, grants = create_principal(azure, "Reader")
    group = azure.graph.add_group("ops")
    group.members.add(leased.principal_id)
    existing = azure.add_application()
    storage.azure.put(
        "roles/app", {"azure_roles": grants, "azure_groups": [{"object_id": group.id}], "ttl": 600 * SECOND}
    )
    internal = {"role": "app", "key_end_date": format_time(7200)}
    principal = ids | {"app_object_id": leased.object_id, "group_membership_ids": [group.id]}
    password = {
        "app_object_id": existing.object_id,
        "key_id": azure.graph.objects[existing.object_id].passwords[0].key_id,
    }
    lease_ids = [
        put_lease(storage, "azure/creds/app", {"secret_type": secret_type, **internal, **fields})
        for secret_type, fields in {"service_principal": principal, "static_service_principal": password}.items()
    ]
    async with taken_over(storage, tmp_path) as node:
        azure.clock.attach(node)
        assert list_reasons(node.report) == {}
        assert "azure/config" in list_reasons(node.report, "changed")
        for lease_id, application in zip(lease_ids, (leased, existing), strict=True):
            renewed = await node.request("update", "sys/leases/renew", lease_id=lease_id, increment="9h")
            assert renewed.secret.ttl == 7200
            assert azure.graph.find_login(application.client_id, application.client_secret)
            await node.request("update", "sys/leases/revoke", lease_id=lease_id, sync=True)
            assert not azure.graph.find_login(application.client_id, application.client_secret)
        assert (azure.arm.list_roles(leased.principal_id), group.members) == ([], set())
        assert existing.object_id in azure.graph.objects
        assert (await node.request("read", "azure/creds/app")).data["client_secret"]


async def test_updating_a_persist_app_role_deletes_only_the_assignment_of_the_removed_azure_role(
    azure, storage, tmp_path
):
    application, ids, grants = create_principal(azure, "Reader", "Contributor")
    role = {"persist_app": True, "azure_roles": grants, "application_id": application.client_id, **ids}
    role |= dict.fromkeys(("application_object_id", "managed_application_object_id"), application.object_id)
    storage.azure.put("roles/app", role)
    async with taken_over(storage, tmp_path) as node:
        azure.clock.attach(node)
        assert (await node.request("read", "azure/creds/app")).data["client_id"] == application.client_id
        await node.request("update", "azure/roles/app", azure_roles=json.dumps(grants[:1]))
        await advance(node, 610, 610)
        assert azure.arm.list_roles(application.principal_id) == [("Reader", SCOPE)]
        assert ids["role_assignment_ids"][0] in azure.arm.assignments
        await node.request("delete", "azure/roles/app")
        assert application.object_id not in azure.graph.objects
        assert azure.arm.list_roles(application.principal_id) == []
