"""Verify with Resource Manager that a token's identity belongs to a resource that the role allows."""

from typing import Any, Final

import msgspec

from strongroom_node.auth.azure.bindings import (
    SCALE_SETS,
    VIRTUAL_MACHINES,
    ClaimedResource,
    is_allowed,
    is_same_name,
    parse_resource_id,
    select_confirmed_fields,
)
from strongroom_node.auth.azure.engine import AzureAuthEngine, Role
from strongroom_node.auth.azure.tenant import IdentityClaims
from strongroom_node.sdk.cloud.azure.client import AzureClient
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, UpstreamFailed

COMPUTE_API_VERSION: Final = "2022-11-01"
IDENTITY_API_VERSION: Final = "2023-01-31"
PROVIDERS_API_VERSION: Final = "2021-04-01"
DEFAULT_API_VERSION: Final = "2022-03-01"
"""The API version for a resource type that its provider does not list, as in Vault."""

USER_ASSIGNED_IDENTITY_TYPE: Final = "Microsoft.ManagedIdentity/userAssignedIdentities"


class _Principal(msgspec.Struct, rename="camel"):
    principal_id: str | None = None
    client_id: str | None = None


class _Identities(_Principal, rename="camel"):
    user_assigned_identities: dict[str, _Principal | None] | None = None


class _Resource(msgspec.Struct):
    location: str | None = None
    identity: _Identities | None = None


class _UserIdentity(msgspec.Struct):
    properties: _Principal
    location: str | None = None


class _ResourceType(msgspec.Struct, rename="camel"):
    resource_type: str
    api_versions: list[str] = []


async def verify_resource(
    engine: AzureAuthEngine, role: Role, claims: IdentityClaims, claimed_resource: ClaimedResource
) -> ClaimedResource:
    """Check the role's resource bindings, and return the fields that are verified. Raises BadRequest."""
    confirmed_fields = _check_claimed_fields(role, claims, claimed_resource)
    client = engine.get_client()
    is_group_allowed = is_allowed(claimed_resource.resource_group_name, role.bound_resource_groups)
    # Do not query a resource group that the role does not allow: Azure's errors would reveal which resources exist.
    resource = await _fetch_claimed_resource(engine, client, claimed_resource) if is_group_allowed else None
    if resource is not None and await _has_principal(client, resource, claims.oid):
        _check_location(role, resource.location)
        return confirmed_fields if claimed_resource.vm_name or claimed_resource.vmss_name else claimed_resource
    # A pod's workload identity is attached to no resource. Only its own resource group and location are known.
    if claims.appid and not role.bound_scale_sets:
        for group in role.bound_resource_groups or (claimed_resource.resource_group_name,):
            identity_resource_group = ClaimedResource(claimed_resource.subscription_id, group)
            if identity := await _find_user_identity(client, identity_resource_group, claims.appid):
                _check_location(role, identity.location)
                return identity_resource_group
    if not is_group_allowed:
        raise BadRequest("resource group not authorized")
    raise BadRequest("neither token object id nor token app id match expected identities")


def _check_claimed_fields(role: Role, claims: IdentityClaims, claimed_resource: ClaimedResource) -> ClaimedResource:
    """Run the checks that need no call to Azure, and return the fields that the token confirms."""
    if not claimed_resource.subscription_id or not claimed_resource.resource_group_name:
        raise BadRequest("subscription_id and resource_group_name are required")
    if not is_allowed(claimed_resource.subscription_id, role.bound_subscription_ids):
        raise BadRequest("subscription not authorized")
    if role.bound_scale_sets and not claimed_resource.vmss_name:
        raise BadRequest("scale set requires the vmss_name field to be set")
    if not is_allowed(claimed_resource.vmss_name, role.bound_scale_sets):
        raise BadRequest("scale set not authorized")
    confirmed_fields = select_confirmed_fields(claimed_resource, claims)
    field = "vmss_name" if claimed_resource.vmss_name else "vm_name"
    if getattr(claimed_resource, field):
        if not claims.xms_mirid and not claims.xms_az_rid:
            raise BadRequest("xms_az_rid and xms_mirid claims are missing from token")
        if not getattr(confirmed_fields, field):
            raise BadRequest(f"the token's xms_az_rid and xms_mirid claims do not match {field} and its resource group")
        if not is_allowed(claimed_resource.resource_group_name, role.bound_resource_groups):
            raise BadRequest("resource group not authorized")
    return confirmed_fields


def _check_location(role: Role, location: str | None) -> None:
    """Raise BadRequest unless the role allows the region. Ignore spaces: "West Europe" means `westeurope`."""
    if not is_allowed((location or "").replace(" ", ""), [region.replace(" ", "") for region in role.bound_locations]):
        raise BadRequest("location not authorized")


async def _fetch_claimed_resource(
    engine: AzureAuthEngine, client: AzureClient, claimed_resource: ClaimedResource
) -> _Resource | None:
    """Return the scale set, or else the virtual machine, or else the resource that the caller claims, if any."""
    if claimed_resource.vmss_name:
        return await _fetch(
            client, claimed_resource.build_id(SCALE_SETS, claimed_resource.vmss_name), COMPUTE_API_VERSION, _Resource
        )
    if claimed_resource.vm_name:
        return await _fetch(
            client,
            claimed_resource.build_id(VIRTUAL_MACHINES, claimed_resource.vm_name),
            COMPUTE_API_VERSION,
            _Resource,
        )
    if not claimed_resource.resource_id:
        return None
    resource = parse_resource_id(claimed_resource.resource_id)
    if resource is None:
        raise BadRequest("resource_id must be /subscriptions/ID/resourceGroups/GROUP/providers/NAMESPACE/TYPE/NAME")
    if not claimed_resource.contains(resource):
        raise BadRequest("provided resource_id does not match subscription_id and resource_group_name")
    if resource.resource_type.lower() not in engine.api_versions:
        engine.api_versions |= await _fetch_api_versions(client, resource.subscription_id, resource.resource_type)
    api_version = engine.api_versions.get(resource.resource_type.lower(), DEFAULT_API_VERSION)
    return await _fetch(client, claimed_resource.resource_id, api_version, _Resource)


async def _fetch_api_versions(client: AzureClient, subscription_id: str, type_name: str) -> dict[str, str]:
    """Return the latest API version of each of a provider's resource types, preferring stable versions to previews."""
    namespace = type_name.partition("/")[0]
    path = f"/subscriptions/{subscription_id}/providers/{namespace}"
    try:
        provider = await client.call_arm("GET", path, PROVIDERS_API_VERSION, operation="read a resource provider")
    except CloudError as error:
        raise BadRequest(f"unable to get the provider of the resource: {error}") from None
    return {
        f"{namespace}/{resource_type.resource_type}".lower(): max(
            resource_type.api_versions, key=lambda name: ("preview" not in name, name)
        )
        for resource_type in _convert(provider.get("resourceTypes") or [], list[_ResourceType])
        if resource_type.api_versions
    }


async def _has_principal(client: AzureClient, resource: _Resource, principal_id: str) -> bool:
    """Return whether a principal is the resource's system-assigned identity or one of its user-assigned identities."""
    identities = resource.identity or _Identities()
    user_identities = identities.user_assigned_identities or {}
    if any(
        candidate and is_same_name(candidate.principal_id or "", principal_id)
        for candidate in (identities, *user_identities.values())
    ):
        return True
    for identity_id, candidate in user_identities.items():
        if not (candidate and candidate.principal_id):  # a flexible scale set lists only the IDs of its identities
            identity = await _fetch(client, identity_id, IDENTITY_API_VERSION, _UserIdentity)
            if is_same_name(identity.properties.principal_id or "", principal_id):
                return True
    return False


async def _find_user_identity(client: AzureClient, group: ClaimedResource, client_id: str) -> _UserIdentity | None:
    """Return the user-assigned identity with a client ID in a resource group, or None.

    A failed list call also returns None, because the mount is not required to have that permission.
    """
    try:
        collection = group.build_id(USER_ASSIGNED_IDENTITY_TYPE, "")
        items = await client.list_arm(collection, IDENTITY_API_VERSION, operation="list managed identities")
    except CloudError:
        return None
    identities = _convert(items, list[_UserIdentity])
    return next(
        (identity for identity in identities if is_same_name(identity.properties.client_id or "", client_id)), None
    )


async def _fetch[T](client: AzureClient, resource_id: str, api_version: str, response_type: type[T]) -> T:
    try:
        return _convert(
            await client.call_arm("GET", resource_id, api_version, operation="read a resource"), response_type
        )
    except CloudError as error:
        raise BadRequest(f"unable to retrieve the resource's metadata: {error}") from None


def _convert[T](document: Any, response_type: type[T]) -> T:
    try:
        return msgspec.convert(document, response_type)
    except msgspec.ValidationError as error:
        raise UpstreamFailed(f"failed to parse the resource metadata from Azure: {error}") from None
