"""Roles of the Azure engine, and the applications of those with `persist_app`."""

import json
import math

import pytest
from structlog.testing import capture_logs
from support.fakes.azure.tenant import SUBSCRIPTION, TENANT, advance
from support.harness.namespaces import create_namespaces

from strongroom_node.engines.azure import ENGINE
from strongroom_node.sdk.errors import BadRequest, SystemUnreachable

UNKNOWN = "00000000-0000-4000-8000-000000000099"
READER = {"role_name": "Reader", "scope": "/subscriptions/a"}


async def read_role(mount):
    return (await mount.node.request("read", "azure/roles/app")).data


async def test_role_and_group_names_are_resolved_to_ids_and_the_role_round_trips_through_read_and_write(mount, azure):
    role_id = azure.arm.define_role("O'Brien & Co")
    roles = [
        {"Role_Name": "o'brien & co", "scope": "/"},
        {"role_name": "overwritten", "role_id": role_id, "scope": "/subscriptions/a"},
        {"role_id": role_id.rpartition("/")[2], "role_name": None, "scope": "/subscriptions/b"},
    ]
    groups = [{"group_name": "OPS"}, {"object_id": mount.groups["dev"].id}]
    await mount.write_role(azure_roles=f"\ufeff{json.dumps(roles)}\r\n", azure_groups=json.dumps(groups), ttl="1h")
    role = await read_role(mount)
    assert list(role["azure_roles"]) == [
        {"role_name": "O'Brien & Co", "role_id": role_id, "scope": item["scope"]} for item in roles
    ]
    assert list(role["azure_groups"]) == [
        {"group_name": name, "object_id": item.id} for name, item in mount.groups.items()
    ]
    assert await mount.write_role(**json.loads(json.dumps(role))) is None
    assert await read_role(mount) == role
    assert (await mount.node.request("list", "azure/roles")).data["keys"] == ["app"]


@pytest.mark.integration
async def test_invalid_role_is_rejected_with_its_reason(mount, azure):
    azure.page_size = 1
    azure.arm.define_role("Contributor")
    azure.graph.add_group("dev")
    existing = {"application_object_id": mount.existing.object_id}
    for fields, message in (
        ({}, "either Azure role definitions"),
        ({"azure_roles": "[{"}, "error parsing Azure roles"),
        ({"azure_roles": "[" * 100_000}, "error parsing Azure roles"),
        ({"azure_groups": '[{"group_name": 7}]'}, "error parsing Azure groups"),
        ({"azure_roles": [READER] * 257}, "at most 256 Azure roles"),
        ({"azure_roles": [READER] * 2}, "duplicate role_id and scope"),
        ({"azure_roles": [{"role_name": "Reader"}]}, "requires scope"),
        ({"azure_roles": [READER | {"scope": "/a/../b"}]}, "not a valid name"),
        ({"azure_roles": [READER | {"role_id": UNKNOWN}]}, "no role found for role_id"),
        ({"azure_roles": [READER | {"role_id": mount.scope}]}, "no role found for role_id"),
        ({"roles": ["Missing"]}, "no role found for role_name: 'Missing'"),
        ({"roles": ["Contributor"]}, "multiple matches found for role_name"),
        ({"groups": ["dev"]}, "multiple matches found for group_name"),
        ({"groups": ["ops", "OPS"]}, "duplicate object_id"),
        ({"azure_groups": [{}]}, "requires group_name or object_id"),
        ({"azure_groups": [{"object_id": "ops"}]}, "no group found for object_id"),
        ({"application_object_id": mount.existing.client_id}, "no application found"),
        ({**existing, "permanently_delete": True}, "permanently_delete must be false"),
        ({**existing, "persist_app": True}, "application_object_id must be empty"),
        ({**existing, "ttl": 2, "explicit_max_ttl": 1}, "ttl cannot be greater than explicit_max_ttl"),
        ({**existing, "sign_in_audience": "All"}, "Valid values are: AzureADMyOrg"),
        ({**existing, "roles": ["Reader"]}, "cannot limit the credentials"),
        ({**existing, "groups": ["ops"]}, "cannot limit the credentials"),
        ({**existing, "tags": "a b"}, "must not contain spaces"),
    ):
        with pytest.raises(BadRequest, match=message):
            await mount.write_role(**fields)
    await mount.write_role(["Reader"], ["ops"])
    assert "have no effect" in (await mount.write_role(tags="a", **existing)).warnings[0]
    assert not (await mount.node.request("read", "azure/roles/app")).data["azure_roles"]


@pytest.mark.integration
async def test_persistent_application_is_updated_with_its_role(mount, azure):
    await mount.write_role(["Reader"], ["ops"], persist_app=True, permanently_delete=True)
    first, second = await mount.issue(), await mount.issue()
    client_id = first.data["client_id"]
    assert client_id == second.data["client_id"]
    await mount.revoke(first)
    await advance(mount.node, 601, 601)
    assert (mount.can_log_in(first), mount.can_log_in(second)) == (False, True)
    assert mount.list_access(client_id) == ["Reader", "ops"]
    await mount.write_role(**json.loads(json.dumps(await read_role(mount))))
    await mount.write_role(["Contributor"], ["dev"], tags="new")
    assert mount.list_access(client_id) == ["Contributor", "dev"]
    assert azure.graph.find("applications", appId=client_id, tags=["new"])
    with pytest.raises(BadRequest, match="persist_app cannot be turned off"):
        await mount.write_role(persist_app=False)
    azure.is_down = True
    assert "will be retried" in (await mount.node.request("delete", "azure/roles/app")).warnings[0]
    azure.is_down = False
    await advance(mount.node, 601)
    await mount.revoke(second)
    await mount.assert_nothing_remains()
    assert not azure.graph.deleted


@pytest.mark.integration
@pytest.mark.parametrize("is_after", [False, True], ids=["before", "after"])
async def test_an_interrupted_write_leaves_only_the_objects_that_the_stored_role_references(mount, azure, is_after):
    for call in ("PATCH", "POST .*/servicePrincipals", "PUT", "POST .*/members"):
        azure.inject(call, is_after=is_after, times=math.inf)
        with pytest.raises(SystemUnreachable):
            await mount.write_role(["Reader"], ["ops"], persist_app=True)
        azure.faults.clear()
        await mount.assert_nothing_remains()
    await mount.write_role(["Reader"], ["ops"], persist_app=True)
    client_id = (await mount.issue()).data["client_id"]
    azure.inject("POST .*/members", is_after=is_after, times=math.inf)
    with pytest.raises(SystemUnreachable):
        await mount.write_role(["Contributor"], ["dev"])
    azure.faults.clear()
    await advance(mount.node, 601)
    assert mount.list_access(client_id) == ["Reader", "ops"]


async def test_a_missing_configuration_reads_as_empty_fields(mount):
    config = (await mount.node.request("read", "azure/config")).data
    assert (
        config.items() >= {"subscription_id": SUBSCRIPTION, "tenant_id": TENANT, "root_password_ttl": 15768000}.items()
    )
    assert "client_secret" not in config
    await mount.node.request("delete", "azure/config")
    empty = {"subscription_id": "", "tenant_id": "", "client_id": "", "environment": "", "root_password_ttl": 0}
    assert (await mount.node.request("read", "azure/config")).data == empty
    with pytest.raises(BadRequest, match="tenant_id is required: write it to azure/config"):
        await mount.write_role(["Reader"])


async def test_a_namespace_gets_neither_the_environment_variables_nor_the_nodes_identity(mount, azure, monkeypatch):
    monkeypatch.setenv("AZURE_CLIENT_ID", mount.root.client_id)
    monkeypatch.setenv("AZURE_CLIENT_SECRET", mount.root.client_secret)
    await create_namespaces(mount.node, "team")
    await mount.node.request("update", "team/sys/mounts/azure", type="azure")
    await mount.node.request("update", "team/azure/config", subscription_id=SUBSCRIPTION, tenant_id=TENANT)
    with pytest.raises(BadRequest, match="only the root namespace"):
        await mount.node.request("update", "team/azure/roles/app", azure_roles=[READER])
    assert not azure.requests


@pytest.mark.integration
async def test_disabling_the_mount_deletes_persistent_applications_or_logs_them_in_an_outage(mount, azure):
    await mount.write_role(["Reader"], ["ops"], persist_app=True)
    await mount.issue()
    await mount.node.request("delete", "sys/mounts/azure")
    assert mount.describe_cloud() == mount.initial_state
    await mount.node.request("update", "sys/mounts/azure", type="azure")
    await mount.configure()
    await mount.write_role(["Reader"], persist_app=True)
    azure.is_down = True
    with capture_logs() as logs:
        await mount.node.request("delete", "sys/mounts/azure")
    (error,) = (
        line["error"] for line in logs if line["event"] == "cannot delete the external objects of a disabled mount"
    )
    assert azure.find_requests("PATCH")[-1].json["displayName"] in error


async def test_role_with_persist_app_must_be_rewritten_after_its_mount_is_restored_from_the_trash(mount):
    await mount.write_role(["Reader"], persist_app=True)
    await ENGINE.tear_down(mount.node.core.components.router.find("azure/").engine)
    with pytest.raises(BadRequest, match="write the role again"):
        await mount.issue()
    await mount.write_role()
    assert mount.list_access((await mount.issue()).data["client_id"]) == ["Reader"]
