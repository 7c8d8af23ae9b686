"""Look up a caller's service account, instance, instance groups and ancestors in GCP."""

from itertools import product

import msgspec

from strongroom_node.auth.gcp.bindings import Instance, derive_region
from strongroom_node.auth.gcp.engine import GCPAuthEngine
from strongroom_node.auth.gcp.records import Role
from strongroom_node.auth.gcp.tokens import InstanceClaims, TokenSubject
from strongroom_node.sdk.cloud.gcp import iam as gcp_iam
from strongroom_node.sdk.cloud.gcp.client import build_api_url, convert_response
from strongroom_node.sdk.cloud.gcp.iam import ServiceAccount, is_not_found
from strongroom_node.sdk.cloud.rest import CloudError


class _ResourceID(msgspec.Struct):
    type: str
    id: str


class _Ancestor(msgspec.Struct, rename="camel"):
    resource_id: _ResourceID


async def fetch_account(engine: GCPAuthEngine, subject: TokenSubject) -> ServiceAccount:
    """Read the caller's service account. Raises CloudError."""
    return await gcp_iam.fetch_account(engine.gcp, engine.locate_account(subject.email or subject.account))


async def fetch_instance_account(engine: GCPAuthEngine, subject: TokenSubject, project: str) -> ServiceAccount:
    """Read the service account of an instance in a project. Raises CloudError.

    Vault documents `roles/compute.viewer` as sufficient for gce roles, but that IAM role cannot read service
    accounts. If the read is forbidden, build the account from the claims of the identity token.
    """
    try:
        return await gcp_iam.fetch_account(engine.gcp, engine.locate_account(subject.email or subject.account, project))
    except CloudError as error:
        if error.status != 403 or not subject.email:
            raise
    return ServiceAccount(email=subject.email, project_id=project, unique_id=subject.account)


def _build_compute_url(engine: GCPAuthEngine, claims: InstanceClaims, *segments: str) -> str:
    base = f"{engine.get_config().get_endpoint('compute')}/compute/v1"
    return build_api_url(base, "projects", claims.project_id, *segments)


async def fetch_instance(engine: GCPAuthEngine, claims: InstanceClaims) -> Instance:
    """Read the instance that the token's claims name. Raises CloudError."""
    url = _build_compute_url(engine, claims, "zones", claims.zone, "instances", claims.instance_name)
    operation, query = f"read the instance {claims.instance_name}", {"fields": "id,status,labels"}
    return convert_response(await engine.gcp.call("GET", url, operation=operation, query=query), Instance)


async def is_in_bound_group(engine: GCPAuthEngine, claims: InstanceClaims, role: Role) -> bool:
    """Return whether a bound group contains the instance. Regional groups count only if the role binds no zones."""
    locations = [("zones", claims.zone)] + ([] if role.bound_zones else [("regions", derive_region(claims.zone))])
    link = f"/projects/{claims.project_id}/zones/{claims.zone}/instances/{claims.instance_name}"
    for group, location in product(role.bound_instance_groups, locations):
        url = _build_compute_url(engine, claims, *location, "instanceGroups", group, "listInstances")
        try:
            members = await engine.gcp.rest.list_items(
                url, "items", operation="list an instance group", tokens=engine.gcp.tokens, json={}
            )
        except CloudError as error:
            if not is_not_found(error):
                raise
        else:
            if any(str(member.get("instance")).endswith(link) for member in members):
                return True
    return False


async def fetch_group_aliases(engine: GCPAuthEngine, project: str) -> list[str]:
    """Return `project-ID`, `folder-ID` and `organization-ID` for a project and its ancestors. Raises CloudError."""
    url = build_api_url(f"{engine.get_config().get_endpoint('crm')}/v1", "projects", project) + ":getAncestry"
    response = await engine.gcp.call("POST", url, operation="read a project's ancestry", json={}, is_idempotent=True)
    ancestors = convert_response(response.get("ancestor", []), list[_Ancestor])
    return [f"{ancestor.resource_id.type}-{ancestor.resource_id.id}" for ancestor in ancestors]
