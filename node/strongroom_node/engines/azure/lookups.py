"""Look up a role's application, Azure roles and groups in Azure when the role is written."""

from collections.abc import Awaitable
from typing import Any

from msgspec.structs import replace

from strongroom_node.engines.azure.applications import AUTHORIZATION_API_VERSION, AUTHORIZATION_PROVIDER_PATH
from strongroom_node.engines.azure.engine import AzureGroup, AzureRoleGrant, Role
from strongroom_node.sdk.cloud.azure.client import AzureClient, quote_odata, quote_segment, require_text
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest


async def resolve_role(client: AzureClient, subscription_id: str, role: Role) -> Role:
    """Return the role with the IDs and names of its application, Azure roles and groups. Raises BadRequest."""
    if role.application_object_id and not role.persist_app:
        path = f"/applications/{quote_segment(role.application_object_id)}"
        not_found_message = (
            f"no application found for application_object_id: '{role.application_object_id}' (not its client ID)"
        )
        application = await _require_object(
            client.call_graph("GET", path, operation="read an application"), not_found_message
        )
        role = replace(role, client_id=require_text(application, "appId"))
    grants = tuple([await _resolve_grant(client, subscription_id, grant) for grant in role.azure_roles])
    groups = tuple([await _resolve_group(client, group) for group in role.azure_groups])
    for position, grant in enumerate(grants):
        if grant in grants[:position]:
            raise BadRequest(f"duplicate role_id and scope: '{grant.role_id}', '{grant.scope}'")
    for position, group in enumerate(groups):
        if group in groups[:position]:
            raise BadRequest(f"duplicate object_id '{group.object_id}'")
    return replace(role, azure_roles=grants, azure_groups=groups)


async def _resolve_grant(client: AzureClient, subscription_id: str, grant: AzureRoleGrant) -> AzureRoleGrant:
    definitions = f"/subscriptions/{subscription_id}{AUTHORIZATION_PROVIDER_PATH}/roleDefinitions"
    if grant.role_id:
        role_id, not_found_message = grant.role_id, f"no role found for role_id: '{grant.role_id[:256]}'"
        role_id = role_id if "/" in role_id else f"{definitions}/{role_id}"
        if not role_id.lower().rpartition("/")[0].endswith(f"{AUTHORIZATION_PROVIDER_PATH}/roleDefinitions".lower()):
            raise BadRequest(not_found_message)
        lookup = client.call_arm("GET", role_id, AUTHORIZATION_API_VERSION, operation="read a role definition")
        definition = await _require_object(lookup, not_found_message)
    else:
        options = {
            "operation": "find a role definition",
            "query": {"$filter": f"roleName eq {quote_odata(grant.role_name)}"},
        }
        matches = await client.list_arm(definitions, AUTHORIZATION_API_VERSION, **options)
        definition = _require_single_match(matches, "role", grant.role_name, "role_id")
    name = require_text(definition.get("properties") or {}, "roleName")
    return AzureRoleGrant(role_name=name, role_id=require_text(definition, "id"), scope=grant.scope)


async def _resolve_group(client: AzureClient, group: AzureGroup) -> AzureGroup:
    if group.object_id:
        lookup = client.call_graph("GET", f"/groups/{quote_segment(group.object_id)}", operation="read a group")
        group_object = await _require_object(lookup, f"no group found for object_id: '{group.object_id[:256]}'")
    else:
        query = {"$filter": f"displayName eq {quote_odata(group.group_name)}"}
        matches = await client.list_graph("/groups", operation="find a group", query=query)
        group_object = _require_single_match(matches, "group", group.group_name, "object_id")
    return AzureGroup(group_name=require_text(group_object, "displayName"), object_id=require_text(group_object, "id"))


async def _require_object(lookup: Awaitable[dict[str, Any]], not_found_message: str) -> dict[str, Any]:
    """Return an object, or raise BadRequest with `not_found_message` if its ID is unknown or malformed."""
    try:
        return await lookup
    except CloudError as error:
        if error.status not in {400, 404}:
            raise
        raise BadRequest(not_found_message) from None


def _require_single_match(matches: list[dict[str, Any]], noun: str, name: str, id_field: str) -> dict[str, Any]:
    if not matches:
        raise BadRequest(f"no {noun} found for {noun}_name: '{name[:256]}'")
    if len(matches) > 1:
        raise BadRequest(f"multiple matches found for {noun}_name: '{name[:256]}'. Specify it by {id_field} instead.")
    return matches[0]
