"""The calls that create and delete an application, its service principal, role assignments and group memberships.

The application's name and the role assignment IDs are chosen before the calls that create them. After a crash, the
`Application` record is therefore enough to find every object that was created.
"""

import uuid
from collections.abc import Awaitable, Callable
from functools import partial
from typing import Any, Final, NamedTuple, Protocol

from msgspec.structs import replace

from strongroom_node.engines.azure.engine import Application, AzureRoleGrant, Role
from strongroom_node.sdk.cloud.azure import passwords as azure_passwords
from strongroom_node.sdk.cloud.azure.client import AzureClient, quote_odata, quote_segment, require_text
from strongroom_node.sdk.cloud.rest import CloudError
from strongroom_node.sdk.errors import BadRequest, RequestError

AUTHORIZATION_PROVIDER_PATH: Final = "/providers/Microsoft.Authorization"
AUTHORIZATION_API_VERSION: Final = "2022-04-01"

_QUOTA_EXCEEDED: Final = "Directory_QuotaExceeded"
_DUPLICATE: Final = "Request_MultipleObjectsWithSameKeyValue"
# Graph reports both of these with the general code Request_BadRequest.
_UNKNOWN_REFERENCE: Final = "one of the objects being referenced don't exist"
_NOT_A_MEMBER: Final = "removed object references do not exist"


class WriteCallRunner(Protocol):
    """Runs a call that changes Azure, after checking that this node is still active."""

    async def __call__[T](self, call: Callable[[], Awaitable[T]], /) -> T:
        """Return the call's result."""


class DeletionResult(NamedTuple):
    """The deletions that Azure confirmed. A 404 confirms nothing, because the object may not have replicated yet."""

    is_application_deleted: bool
    is_complete: bool


def build_application_record(client: AzureClient, role: Role, now: float) -> Application:
    """Choose the name of a new application, and the IDs of its role assignments."""
    name = f"vault-{uuid.uuid4()}"
    return add_grant_ids(Application(name=name, tenant_id=client.credentials.tenant_id, changed_at=now), role)


def add_grant_ids(application: Application, role: Role) -> Application:
    """Return the application's record with a role's assignment IDs and group IDs added. Makes no call to Azure."""
    assignment_ids = (
        *application.assignment_ids,
        *(build_assignment_id(application, grant) for grant in role.azure_roles),
    )
    group_ids = (*application.group_ids, *(group.object_id for group in role.azure_groups))
    return replace(
        application,
        assignment_ids=tuple(dict.fromkeys(assignment_ids)),
        group_ids=tuple(dict.fromkeys(group_ids)),
        permanently_delete=role.permanently_delete,
    )


def build_assignment_id(application: Application, grant: AzureRoleGrant) -> str:
    """Derive the ID of a role assignment from the application's random name, so no other assignment can have it."""
    scope, definition = grant.scope.strip("/"), grant.role_id.rpartition("/")[2]
    guid = uuid.uuid5(uuid.NAMESPACE_URL, f"{application.name}/{definition}/{scope}".lower())
    derived_id = f"/{scope}".rstrip("/") + f"{AUTHORIZATION_PROVIDER_PATH}/roleAssignments/{guid}"
    return application.imported_assignments.get(derived_id.lower(), derived_id)


async def create_application(
    client: AzureClient, send: WriteCallRunner, application: Application, role: Role
) -> Application:
    """Create the application and its service principal, and return their IDs."""
    try:
        created = await client.rest.retry_unknown_outcomes(
            partial(_create_registration, client, send, application, role)
        )
        application = replace(
            application, object_id=require_text(created, "id"), client_id=require_text(created, "appId")
        )
        create = partial(_create_principal, client, send, application, client.rest.compute_deadline())
        principal = await client.rest.retry_unknown_outcomes(create)
    except CloudError as error:
        if error.code != _QUOTA_EXCEEDED:
            raise
        hint = "deleted applications count against the quota for 30 days unless their role has permanently_delete=true"
        raise BadRequest(f"{error} ({hint})") from None
    return replace(application, principal_id=require_text(principal, "id"))


async def _create_registration(
    client: AzureClient, send: WriteCallRunner, application: Application, role: Role, is_retry: bool
) -> dict[str, Any]:
    """Create the application, or return the one that an earlier attempt created."""

    async def upsert() -> dict[str, Any]:
        options = {"json": _build_properties(application, role), "headers": {"Prefer": "create-if-missing"}}
        created = await client.call_graph(
            "PATCH", _build_application_path(application), operation="create an application", **options
        )
        if not created and not is_retry:  # a 204: the application is not ours, so it must not be deleted
            raise BadRequest(f"the application {application.name} already exists in Azure")
        return created

    return await send(upsert) or await _read_new_object(client, _build_application_path(application))


async def _create_principal(
    client: AzureClient, send: WriteCallRunner, application: Application, deadline: float, is_retry: bool
) -> dict[str, Any]:
    """Create the service principal, or return the one that an earlier attempt created."""
    options = {"operation": "create a service principal", "json": {"appId": application.client_id}}
    call = partial(send, partial(client.call_graph, "POST", "/servicePrincipals", **options))
    try:
        return await client.rest.retry_until_consistent(call, is_pending=_is_application_unknown, deadline=deadline)
    except CloudError as error:
        if not is_retry or error.code != _DUPLICATE:
            raise
    return await _read_new_object(client, _build_principal_path(application))


async def _read_new_object(client: AzureClient, path: str) -> dict[str, Any]:
    read = partial(client.call_graph, "GET", path, operation="read a new object")
    return await client.rest.retry_until_consistent(read, is_pending=is_propagation_delay_or_conflict)


async def update_application(client: AzureClient, send: WriteCallRunner, application: Application, role: Role) -> None:
    """Set the tags and the sign-in audience of an existing application."""
    options = {
        "operation": "update an application",
        "json": _build_properties(application, role),
        "is_idempotent": True,
    }
    call = partial(client.call_graph, "PATCH", f"/applications/{quote_segment(application.object_id)}", **options)
    await client.rest.retry_until_consistent(partial(send, call), is_pending=is_propagation_delay_or_conflict)


async def add_grants(client: AzureClient, send: WriteCallRunner, application: Application, role: Role) -> Application:
    """Assign a role's Azure roles to the service principal, and add it to the role's groups. Idempotent."""
    deadline = client.rest.compute_deadline()
    calls = {
        build_assignment_id(application, grant): partial(_assign_role, client, application, grant)
        for grant in role.azure_roles
    }
    calls |= {
        group.object_id: partial(_add_member, client, application, group.object_id) for group in role.azure_groups
    }
    for call in calls.values():
        await client.rest.retry_until_consistent(
            partial(send, call), is_pending=is_propagation_delay_or_conflict, deadline=deadline
        )
    return replace(application, granted_ids=tuple(dict.fromkeys((*application.granted_ids, *calls))))


async def find_application(client: AzureClient, application: Application) -> Application | None:
    """Return the application with its IDs, or None if Azure does not find it."""
    graph_object = await client.find_graph_object(_build_application_path(application), operation="read an application")
    if graph_object is None or application.object_id not in {"", graph_object.get("id")}:
        return None  # a different ID means that this application was deleted and another one took its name
    application = replace(
        application, object_id=require_text(graph_object, "id"), client_id=require_text(graph_object, "appId")
    )
    if application.principal_id:
        return application
    principal = await client.find_graph_object(_build_principal_path(application), operation="read a service principal")
    return application if principal is None else replace(application, principal_id=require_text(principal, "id"))


async def remove_grants(client: AzureClient, application: Application) -> bool:
    """Delete the role assignments and group memberships, and return whether Azure confirmed all of them."""
    removals = {object_id: partial(_delete_assignment, client, object_id) for object_id in application.assignment_ids}
    for group_id in application.group_ids if application.principal_id else ():
        removals[group_id] = partial(_remove_member, client, application, group_id)
    is_complete = True
    for grant_id, remove in removals.items():
        try:
            is_complete &= await remove()
        except CloudError as error:
            # A grant with a malformed or forbidden scope was never created, so its failed removal is tolerated.
            if error.status not in {400, 403} or grant_id in application.granted_ids:
                raise
            is_complete = False
    return is_complete


async def delete_application(client: AzureClient, application: Application) -> DeletionResult:
    """Delete the grants, the service principal and the application, and purge if `permanently_delete` is set."""
    try:
        is_complete = await remove_grants(client, application)
    except RequestError:
        await _delete_objects(client, application)  # revoke the credentials even if a grant cannot be removed
        raise
    deletion = await _delete_objects(client, application)
    return deletion._replace(is_complete=deletion.is_complete and is_complete)


def is_propagation_delay_or_conflict(error: CloudError) -> bool:
    """Return whether a call failed because a new object is not visible yet, or is being changed concurrently."""
    is_not_found = error.code in {"Request_ResourceNotFound", "PrincipalNotFound"} or _UNKNOWN_REFERENCE in error.reason
    return is_not_found or azure_passwords.is_conflict(error)


def is_ownership_replicating(error: CloudError) -> bool:
    """Return whether a change of a newly created application may succeed later.

    With `Application.ReadWrite.OwnedBy`, a Graph replica denies the change until the application's owner has been
    replicated to it.
    """
    return is_propagation_delay_or_conflict(error) or error.code == "Authorization_RequestDenied"


def _is_application_unknown(error: CloudError) -> bool:
    """Return whether an error can mean that the new application is not visible. The status varies by permission."""
    return (error.status in {400, 403, 404} and error.code != _QUOTA_EXCEEDED) or azure_passwords.is_conflict(error)


def _build_application_path(application: Application) -> str:
    return f"/applications(uniqueName='{application.name}')"


def _build_principal_path(application: Application) -> str:
    return f"/servicePrincipals(appId={quote_segment(quote_odata(application.client_id))})"


def _build_properties(application: Application, role: Role) -> dict[str, Any]:
    properties: dict[str, Any] = {"displayName": application.name, "tags": role.tags}
    if role.sign_in_audience:
        properties["signInAudience"] = role.sign_in_audience
    if "Personal" in role.sign_in_audience:  # Graph rejects personal accounts with the default token version
        properties["api"] = {"requestedAccessTokenVersion": 2}
    return properties


async def _assign_role(client: AzureClient, application: Application, grant: AzureRoleGrant) -> None:
    """Assign a role. With `principalType`, Azure accepts a principal that has not replicated yet."""
    properties = {"roleDefinitionId": grant.role_id, "principalId": application.principal_id}
    body = {"properties": properties | {"principalType": "ServicePrincipal"}}
    options = {"operation": "assign a role", "json": body, "is_idempotent": True}
    try:
        await client.call_arm("PUT", build_assignment_id(application, grant), AUTHORIZATION_API_VERSION, **options)
    except CloudError as error:
        if error.code != "RoleAssignmentExists":
            raise


async def _add_member(client: AzureClient, application: Application, group_id: str) -> None:
    member = f"{client.credentials.environment.graph}/v1.0/directoryObjects/{application.principal_id}"
    options = {"operation": "add a group member", "json": {"@odata.id": member}, "is_idempotent": True}
    try:
        await client.call_graph("POST", f"/groups/{quote_segment(group_id)}/members/$ref", **options)
    except CloudError as error:
        if error.status != 400 or "already exist" not in error.reason:
            raise


async def _remove_member(client: AzureClient, application: Application, group_id: str) -> bool:
    """Remove the service principal from a group, and return whether it was a member."""
    # Without `/$ref`, this call would delete the member itself.
    path = f"/groups/{quote_segment(group_id)}/members/{quote_segment(application.principal_id)}/$ref"
    try:
        return await _delete_object(client, path, "remove a group member")
    except CloudError as error:
        if _NOT_A_MEMBER not in error.reason:
            raise
        return False


async def _delete_objects(client: AzureClient, application: Application) -> DeletionResult:
    """Delete the application and its service principal, and purge them if `permanently_delete` is set.

    The application is deleted first, because that blocks logins and Azure deletes the service principal with it.
    """
    if not application.object_id:
        return DeletionResult(is_application_deleted=False, is_complete=False)
    path = f"/applications/{quote_segment(application.object_id)}"
    is_complete = is_deleted = await _delete_object(client, path, "delete an application")
    if application.principal_id:
        path = f"/servicePrincipals/{quote_segment(application.principal_id)}"
        await _delete_object(client, path, "delete a service principal")
    if application.permanently_delete:
        for object_id in filter(None, (application.principal_id, application.object_id)):
            path = f"/directory/deletedItems/{quote_segment(object_id)}"
            is_complete &= await _delete_object(client, path, "purge a deleted object")
    return DeletionResult(is_deleted, is_complete)


async def _delete_assignment(client: AzureClient, assignment_id: str) -> bool:
    """Delete a role assignment, and return whether it existed. Azure responds with an empty 204 if it did not."""
    options = {"operation": "delete a role assignment"}
    return bool(
        await _await_ignoring_not_found(client.call_arm("DELETE", assignment_id, AUTHORIZATION_API_VERSION, **options))
    )


async def _delete_object(client: AzureClient, path: str, operation: str) -> bool:
    """Delete a Graph object, and return whether it existed."""
    call = partial(client.call_graph, "DELETE", path, operation=operation)
    deadline = client.rest.compute_deadline(azure_passwords.CONFLICT_TIMEOUT_SECONDS)
    retried_call = client.rest.retry_until_consistent(call, is_pending=azure_passwords.is_conflict, deadline=deadline)
    return await _await_ignoring_not_found(retried_call) is not None


async def _await_ignoring_not_found(call: Awaitable[dict[str, Any]]) -> dict[str, Any] | None:
    try:
        return await call
    except CloudError as error:
        if error.status != 404:
            raise
        return None
