"""The `identity/scim/client` endpoints, and the task that releases the resources of a deleted client."""

import re
from typing import Any, Final, Literal

import msgspec

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.scim import access, groups, status, users
from strongroom_node.identity import entities, scim
from strongroom_node.identity.scim import SCIMClient
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Duration, Ignored, Name, Text, Unsupported
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sdk.tasks import TaskType
from strongroom_storage.crypto.entropy import random_uuid
from strongroom_storage.transaction import Transaction

_NAME: Final = re.compile(r"\w([\w.-]{0,126}\w)?", re.ASCII)
_RELEASE_BATCH_SIZE: Final = 50
"""Number of users or groups that one transaction of a client's deletion releases."""


def _describe_client(client: SCIMClient) -> dict[str, Any]:
    return {
        "access_grant_principal": client.principal,
        "alias_mount_accessor": client.alias_mount_accessor,
        "alias_attribute": client.alias_attribute,
        "reject_unprovisioned_logins": client.rejects_unprovisioned_logins,
        "max_silence": client.max_silence_seconds,
        "client_id": client.id,
        "client_name": client.name,
        "deleting": bool(client.deletion),
    }


async def read_client(engine: IdentityEngine, request: Request) -> Response | None:
    """Read a client."""
    client = scim.get_client(engine.store.view, request.fields["client_name"])
    return None if client is None else Response(data=_describe_client(client))


async def list_clients(engine: IdentityEngine, request: Request) -> Response | None:
    """List the names of the clients."""
    return listing(engine.store.view.list_page(scim.CLIENT, *request.page))


async def write_client(engine: IdentityEngine, request: Request) -> Response | None:
    """Create a client, or change its settings. Only a creation returns a response body."""
    view = engine.store.view
    with view.transaction() as tx:  # sees the writes in flight, or this request could undo one without a check
        stored = scim.get_client(tx, request.fields["client_name"])
    await _authorize_settings(engine, request, stored or _build_client(engine, request))
    with view.transaction() as tx:
        before = scim.get_client(tx, request.fields["client_name"])
        base = before or _build_client(engine, request)
        _require_same_admission(stored, base)
        if base.deletion:
            raise BadRequest("the SCIM client is being deleted")
        if request.get("alias_mount_accessor", base.alias_mount_accessor) != base.alias_mount_accessor:
            raise BadRequest("alias_mount_accessor cannot be changed: the client's users have aliases on that mount")
        client = _apply_settings(request, base)
        _check_principal(tx, client)
        scim.put_client(tx, before, client)
        status.schedule_tasks(engine, tx)
    await tx.commit()
    if before is not None:
        return None
    mismatch = await status.describe_claim_mismatch(engine, client)
    return Response(data=_describe_client(client), warnings=[mismatch] if mismatch else [])


def _apply_settings(request: Request, base: SCIMClient) -> SCIMClient:
    client = msgspec.structs.replace(
        base,
        alias_attribute=request.get("alias_attribute") or base.alias_attribute,
        rejects_unprovisioned_logins=request.get("reject_unprovisioned_logins", base.rejects_unprovisioned_logins),
        max_silence_seconds=int(request.get("max_silence", base.max_silence_seconds)),
    )
    if not client.alias_mount_accessor and (
        client.rejects_unprovisioned_logins or client.alias_attribute != "userName"
    ):
        raise BadRequest("alias_attribute and reject_unprovisioned_logins need an alias_mount_accessor")
    return msgspec.structs.replace(client, principal=request.get("access_grant_principal", base.principal))


async def _authorize_settings(engine: IdentityEngine, request: Request, base: SCIMClient) -> None:
    client = _apply_settings(request, base)
    if (client.principal, client.alias_attribute) != (base.principal, base.alias_attribute):
        await access.authorize_new_principal(engine, request, base)
    if client.rejects_unprovisioned_logins != base.rejects_unprovisioned_logins:
        await _authorize_admission_change(engine, request, client)


async def _authorize_admission_change(engine: IdentityEngine, request: Request, client: SCIMClient) -> None:
    """Require the right to tune the client's auth method, because the request changes who can log in there."""
    if mount_path := engine.get_mount_path(client.alias_mount_accessor):
        authorizer = await engine.load_authorizer(request)
        await access.require_grant(authorizer, request, Operation.UPDATE, f"sys/{mount_path}tune")


def _require_same_admission(authorized: SCIMClient | None, current: SCIMClient) -> None:
    if current.rejects_unprovisioned_logins != (authorized is not None and authorized.rejects_unprovisioned_logins):
        raise BadRequest("the SCIM client was modified concurrently; read it and try again")


def _build_client(engine: IdentityEngine, request: Request) -> SCIMClient:
    name = request.fields["client_name"]
    if not _NAME.fullmatch(name):
        raise BadRequest("a client name has up to 128 letters, digits and underscores, with inner dots and hyphens")
    accessor = request.get("alias_mount_accessor", "")
    if accessor and engine.require_auth_mount(accessor).local:
        raise BadRequest("alias_mount_accessor must not refer to a local mount")
    return SCIMClient(id=random_uuid(), name=name, principal="", alias_mount_accessor=accessor)


def _check_principal(tx: Transaction, client: SCIMClient) -> None:
    if entities.get(tx, client.principal) is None:
        raise BadRequest("access_grant_principal must be the ID of an entity in this namespace")
    if scim.get_owner(tx, "user", client.principal) is not None:
        # The client could otherwise add itself to its groups, or be taken over by the client that manages it.
        raise BadRequest("access_grant_principal must not be an entity that a SCIM client manages")
    other = scim.get_client_by_principal(tx, client.principal)
    if other is not None and other.id != client.id:
        raise BadRequest(f'the entity is already the access_grant_principal of the SCIM client "{other.name}"')


async def delete_client(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete a client. If it has resources, reject its requests from now on and release them in the background."""
    deletion = _parse_deletion(request)
    stored = scim.get_client(engine.store.view, request.fields["client_name"])
    if stored is not None and stored.rejects_unprovisioned_logins:
        await _authorize_admission_change(engine, request, stored)
    if stored is not None and deletion:
        await access.authorize_release(engine, request, stored, deletes=deletion == "delete")
    with engine.store.view.transaction() as tx:
        client = scim.get_client(tx, request.fields["client_name"])
        if client is None:
            return None
        _require_same_admission(stored, client)
        if not _list_batch(tx, client, "user") and not _list_batch(tx, client, "group"):
            scim.delete_client(tx, client)
        elif deletion:
            scim.put_client(tx, client, msgspec.structs.replace(client, deletion=deletion))
            engine.system.schedule(tx, DELETION_TASK.name, client.name, engine.system.now())
        elif not client.deletion:
            raise BadRequest(
                "the SCIM client has users or groups: set unlink-resources to keep them, or "
                "delete-linked-resources to offboard the users and delete the groups"
            )
    await tx.commit()
    return None


def _parse_deletion(request: Request) -> Literal["", "delete", "unlink"]:
    if request.get("delete-linked-resources") and request.get("unlink-resources"):
        raise BadRequest("set only one of delete-linked-resources and unlink-resources")
    if request.get("delete-linked-resources"):
        return "delete"
    return "unlink" if request.get("unlink-resources") else ""


def _list_batch(tx: Transaction, client: SCIMClient, kind: scim.Kind) -> list[str]:
    return tx.list_page(scim.build_resource_prefix(client, kind), limit=_RELEASE_BATCH_SIZE)


async def release_resources(engine: IdentityEngine, name: str) -> float | None:
    """Release the users and then the groups of a client that is being deleted, and finally delete the client."""
    is_done = False
    while not is_done:
        with engine.store.view.transaction() as tx:
            client = scim.get_client(tx, name)
            is_done = client is None or not client.deletion or _release_batch(engine, tx, client)
        await tx.commit()
    return None


def _release_batch(engine: IdentityEngine, tx: Transaction, client: SCIMClient) -> bool:
    """Release some resources, or delete the client and return True if it has none left."""
    user_ids = _list_batch(tx, client, "user")
    group_ids = [] if user_ids else _list_batch(tx, client, "group")
    remaining_removals = groups.MEMBERSHIP_BATCH_SIZE
    for user_id in user_ids:
        if client.deletion == "delete":
            remaining_removals -= users.delete_user(engine, tx, client, user_id, remaining_removals)
            if not remaining_removals:
                return False
        scim.delete_resource(tx, client, "user", user_id)
        scim.clear_deactivation(tx, user_id)
    for group_id in group_ids:
        if client.deletion == "delete":
            groups.delete_group_batch(tx, client, group_id)
        else:
            scim.delete_resource(tx, client, "group", group_id)
    if user_ids or group_ids:
        return False
    scim.delete_client(tx, client)
    return True


DELETION_TASK: Final = TaskType("scim-client-deletion", release_resources)

PATHS = (
    Path(
        "scim/client",
        fields=PAGE_FIELDS,
        list=list_clients,
        reaches=Reach.OWN_OBJECTS,
        help="List SCIM clients.",
        title="SCIM clients",
    ),
    Path(
        "scim/client/{client_name}",
        fields={
            "client_name": Name("Name of the client."),
            "access_grant_principal": Text(
                "ID of the entity whose tokens act as this client.",
                values_from="/identity/entity/id",
                label="Entity",
                common=True,
            ),
            "alias_mount_accessor": Text(
                "Accessor of the auth method on which each user gets an alias. Cannot be changed.",
                values_from="/sys/auth",
                label="Auth method",
                common=True,
            ),
            "alias_attribute": Text(
                "The attribute that equals the name of a user's logins: `userName` (the default), or `externalId` for "
                "the user claims `sub` of Okta and `oid` of Entra ID.",
                choices=("userName", "externalId"),
                common=True,
            ),
            "reject_unprovisioned_logins": Bool("Reject the logins on the auth method that no SCIM client manages."),
            "max_silence": Duration("Report a provider that changes nothing for this long: 30 days, or 0 for never."),
            "delete-linked-resources": Bool("On deletion, offboard the users and delete the groups.", query=True),
            "unlink-resources": Bool("On deletion, keep the users and groups as ordinary ones.", query=True),
            **dict.fromkeys(
                ("allow_user_adoption", "allow_group_adoption"),
                Unsupported("an administrator uses identity/scim/client/NAME/link."),
            ),
            "allowed_extra_alias_mount_accessors": Unsupported("administrators add the aliases on other mounts."),
            **dict.fromkeys(
                ("max_active_tokens", "max_token_ttl"), Unsupported("limit the tokens in their auth method or role.")
            ),
            "default_schema_version": Ignored("Vault's schema extensions are not supported."),
        },
        read=read_client,
        update=write_client,
        delete=delete_client,
        response_fields={
            "client_id": Text("ID of the client, which its entities and groups show as `scim_client_id`."),
            "deleting": Bool("Whether the client's resources are being released."),
        },
        keeps_omitted_fields=True,
        reaches=(
            *(Equivalent(Operation.UPDATE, path) for path in ("entity", "entity-alias", "group")),
            *(Equivalent(Operation.UPDATE, path, applies_to=Operation.DELETE) for path in ("entity", "group")),
            Reach.CHECKED_BY_HANDLER,
        ),
        help="Create, read, update or delete a SCIM client.",
        title="SCIM client",
    ),
)
