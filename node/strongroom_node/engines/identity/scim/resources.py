"""The handlers of `Users` and `Groups`."""

import asyncio
from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import Final

import msgspec
import structlog

from strongroom_node.engines.identity.engine import IdentityEngine
from strongroom_node.engines.identity.scim import access, groups, status, users
from strongroom_node.engines.identity.scim.documents import Directory, build_location
from strongroom_node.engines.identity.scim.messages import PAGE_SIZE_MAX, Change, Document, is_deactivation
from strongroom_node.identity import entities, scim
from strongroom_node.identity import groups as identity_groups
from strongroom_node.identity.groups import RecordReader
from strongroom_node.identity.scim import Kind, SCIMClient
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound, PermissionDenied, Unavailable
from strongroom_node.sdk.internal.scim import MEDIA_TYPE, SCIMConflict, SCIMInvalid, SCIMWrite
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import EncodedResponse, Response
from strongroom_storage.transaction import Transaction
lazy from strongroom_node.engines.identity.scim import parser  # slow to import, so used only in threads

_BuildChange = Callable[[Change | None], Awaitable[Change]]
"""Returns the new state of a resource from its current state, which is None for a creation."""

_log = structlog.get_logger("identity")

_DISABLED_BY_ADMINISTRATOR: Final = "an administrator has disabled this user, and must enable the entity again"
_WRITE_ATTEMPTS_MAX: Final = 10
"""How often a patch is applied again because another request changed the resource in the meantime."""


def build_response(document: Document, status_code: int = 200, headers: dict[str, str] | None = None) -> Response:
    """Return a SCIM response, which has no envelope."""
    return Response(raw=EncodedResponse(status_code, msgspec.json.encode(document), MEDIA_TYPE), headers=headers or {})


def build_list_response(documents: list[Document], total: int, start_index: int = 1) -> Response:
    """Return a page of resources."""
    return build_response(
        {
            "schemas": ["urn:ietf:params:scim:api:messages:2.0:ListResponse"],
            "totalResults": total,
            "startIndex": start_index,
            "itemsPerPage": len(documents),
            "Resources": documents,
        }
    )


def require_client(source: RecordReader, request: Request) -> SCIMClient:
    """Return the client whose principal is the caller's entity. Raises PermissionDenied, even for a root token."""
    client = scim.get_client_by_principal(source, "" if request.auth is None else request.auth.entity_id)
    if client is None or client.deletion:
        raise PermissionDenied("the token's entity is not the access_grant_principal of a SCIM client")
    return client


def _require_same_client(tx: Transaction, request: Request, client: SCIMClient) -> None:
    """Check again in a transaction that the caller acts for the client, which may have been deleted since."""
    if require_client(tx, request).id != client.id:
        raise PermissionDenied


def _require_state(tx: Transaction, client: SCIMClient, kind: Kind, resource_id: str) -> Change:
    """Return the name and attributes of a resource. Raise NotFound unless the client manages it."""
    resource = scim.get_resource(tx, client, kind, resource_id)
    record = entities.get(tx, resource_id) if kind == "user" else identity_groups.get(tx, resource_id)
    if resource is None or record is None:
        raise _build_not_found_error(kind)
    return Change(resource.display_name or record.name, resource.attributes)


def _build_not_found_error(kind: Kind) -> NotFound:
    return NotFound(f"this SCIM client has no {kind} with that ID")


async def _parse_projection(engine: IdentityEngine, request: Request, kind: Kind) -> parser.Projection | None:
    included = request.query.get("attributes", "")
    excluded = request.query.get("excludedAttributes", "")
    if not included and not excluded:
        return None
    return await engine.system.run_blocking(lambda: parser.parse_projection(kind, included, excluded))


async def _render(directory: Directory, resource_id: str, projection: parser.Projection | None) -> Document:
    documents = await directory.render([resource_id], projection)
    if not documents:
        raise _build_not_found_error(directory.kind)
    return documents[0]


async def read_resource(kind: Kind, engine: IdentityEngine, request: Request) -> Response:
    """Read a user or group."""
    directory = Directory(engine, require_client(engine.store.view, request), kind)
    projection = await _parse_projection(engine, request, kind)
    return build_response(await _render(directory, request.fields["id"], projection))


async def query_resources(kind: Kind, engine: IdentityEngine, request: Request) -> Response:
    """Return a page of the users or groups that match a filter, in the order of their IDs."""
    directory = Directory(engine, require_client(engine.store.view, request), kind)
    projection = await _parse_projection(engine, request, kind)
    offset = max(request.get("startIndex"), 1) - 1
    count = min(max(request.get("count"), 0), PAGE_SIZE_MAX)
    if request.has("filter"):
        query_filter = await engine.system.run_blocking(lambda: parser.parse_filter(kind, request.fields["filter"]))
        matching_ids = await directory.search(query_filter)
        page_ids, total = matching_ids[offset : offset + count], len(matching_ids)
    else:
        page_ids, total = await directory.list_page(offset, count)
    return build_list_response(await directory.render(page_ids, projection), total, offset + 1)


async def write_resource(kind: Kind, engine: IdentityEngine, request: Request) -> Response | None:
    """Create, replace or patch a user or group.

    A patched group is returned only if the request selects attributes, because its members could be many.
    """
    directory = Directory(engine, require_client(engine.store.view, request), kind)
    projection = await _parse_projection(engine, request, kind)
    try:
        write = await _write(directory, request, partial(_parse_change, engine, request, kind))
    except (BadRequest, SCIMConflict) as error:
        # A provider repeats a rejected request unchanged, so the person would keep their access.
        is_user_update = kind == "user" and request.fields.get("id")
        if not is_user_update or not is_deactivation(request.data, is_patch=request.operation is Operation.PATCH):
            raise
        write = await _write(directory, request, _build_deactivation)
        _log.warning("scim deactivation applied without its other changes", entity=write.id, reason=error.messages[0])
    if kind == "group" and request.operation is Operation.PATCH and projection is None:
        return None
    document = await _render(directory, write.id, projection)
    location = build_location(engine, f"{kind.title()}s/{write.id}")
    response = build_response(document, 200 if request.fields.get("id") else 201, {"Location": location})
    response.source = write
    return response


async def _write(directory: Directory, request: Request, build_change: _BuildChange) -> SCIMWrite:
    for _ in range(_WRITE_ATTEMPTS_MAX):
        if (write := await _try_write(directory, request, build_change)) is not None:
            return write
    raise Unavailable(f"other requests keep changing this {directory.kind}; try again")


async def _build_deactivation(state: Change | None) -> Change:
    if state is None:
        raise _build_not_found_error("user")
    return Change(state.name, {**state.attributes, "active": False}, active=False)


async def _try_write(directory: Directory, request: Request, build_change: _BuildChange) -> SCIMWrite | None:
    """Write a resource. Return None if it changed while the request was parsed in a thread."""
    engine, client, kind = directory.engine, directory.client, directory.kind
    resource_id = request.fields.get("id", "")
    with engine.store.view.transaction() as tx:
        state = _require_state(tx, client, kind, resource_id) if resource_id else None
    change = await build_change(state)
    with engine.store.view.transaction() as tx:
        linked_id = _find_linked_id(tx, directory, resource_id, change)
        if linked_id and not resource_id:  # the creation confirms what an administrator has linked
            state = _require_state(tx, client, kind, linked_id)
            change = replace(change, replaces_members=False)  # providers create a group empty, and then fill it
    for record_id in {resource_id or linked_id, linked_id or resource_id}:
        await access.authorize_write(engine, request, client, kind, record_id, change)
    request.stores_input = change.active is False  # a namespace that is at its `max_bytes` must still offboard
    if kind == "group":
        await _precheck_group(directory, resource_id or linked_id, state, change)
        await groups.attribute_members_to_logins(engine.store, client, resource_id or linked_id)
    with engine.store.view.transaction() as tx:
        _require_same_client(tx, request, client)
        if _find_linked_id(tx, directory, resource_id, change) != linked_id:
            return None
        resource_id = resource_id or linked_id
        if resource_id and _require_state(tx, client, kind, resource_id) != state:
            return None
        put = users.put_user if kind == "user" else groups.put_group
        resource_id = put(engine, tx, client, resource_id, change)
        member_changes = groups.list_member_changes(tx, resource_id, change)
        groups.change_members(tx, client, resource_id, member_changes[: groups.MEMBERSHIP_BATCH_SIZE])
        activated = entities.get(tx, resource_id) if change.active else None
        is_activation_rejected = activated is not None and activated.disabled
        if is_activation_rejected and not request.fields.get("id"):  # a confirmed user would fail the retry with 409
            raise SCIMInvalid("mutability", _DISABLED_BY_ADMINISTRATOR)
    await tx.commit()
    if is_activation_rejected:  # Okta sends `active` with each rename, and only a stored name blocks logins
        raise SCIMInvalid("mutability", f"{_DISABLED_BY_ADMINISTRATOR}; the other attributes were stored")
    for start in range(groups.MEMBERSHIP_BATCH_SIZE, len(member_changes), groups.MEMBERSHIP_BATCH_SIZE):
        await asyncio.sleep(0)  # a batch that changes nothing commits without yielding
        with engine.store.view.transaction() as tx:
            _require_same_client(tx, request, client)
            _require_state(tx, client, kind, resource_id)
            groups.change_members(tx, client, resource_id, member_changes[start : start + groups.MEMBERSHIP_BATCH_SIZE])
        await tx.commit()
    if change.active is False:
        await _await_offboarding(engine, resource_id)
    is_unmatched = change.active is False and status.warn_if_unmatched(engine, client, resource_id)
    return SCIMWrite(resource_id, change.active, is_unmatched)


def _find_linked_id(tx: Transaction, directory: Directory, resource_id: str, change: Change) -> str:
    """Return the ID of the unconfirmed user or group that a write would also change, or ""."""
    if directory.kind == "group" and resource_id:
        return ""
    find = users.find_linked_user if directory.kind == "user" else groups.find_linked_group
    record = find(tx, directory.client, change)
    return "" if record is None else record.id


async def _await_offboarding(engine: IdentityEngine, entity_id: str) -> None:
    if not await engine.finish_offboarding(entity_id):
        raise Unavailable("the user is disabled, but some of its tokens are still being revoked; try again")


async def _parse_change(engine: IdentityEngine, request: Request, kind: Kind, state: Change | None) -> Change:
    if state is not None and request.operation is Operation.PATCH:
        name, attributes = state.name, state.attributes
        return await engine.system.run_blocking(lambda: parser.apply_patch(kind, name, attributes, request.data))
    change = await engine.system.run_blocking(lambda: parser.parse_resource(kind, request.data))
    # Responses show `active` even if the request omits it. The entity stays enabled or disabled then.
    return replace(change, attributes={"active": True, **change.attributes}) if kind == "user" else change


async def _precheck_group(directory: Directory, group_id: str, state: Change | None, change: Change) -> None:
    """Check a new name, and the members of a change that needs several transactions, before anything is written."""
    engine = directory.engine
    resource = scim.get_resource(engine.store.view, directory.client, "group", group_id)
    is_linked = resource is not None and resource.display_name  # and so keeps its own name
    if not is_linked and (state is None or state.name != change.name):
        await groups.reject_name_used_by_policy(engine, change.name)
    if len(change.members) > groups.MEMBERSHIP_BATCH_SIZE or change.replaces_members:
        async for entity_id, is_member in iter_time_sliced(change.members.items()):
            # A provider sends back the members that it has read, and logins add some that it does not manage.
            if is_member and not (group_id and identity_groups.has_member(engine.store.view, group_id, entity_id)):
                groups.require_own_user(engine.store.view, directory.client, entity_id)


async def delete_resource(kind: Kind, engine: IdentityEngine, request: Request) -> None:
    """Offboard a user, or delete a group."""
    resource_id = request.fields["id"]
    with engine.store.view.transaction() as tx:
        client = require_client(tx, request)
        is_deactivated = scim.is_deactivated_by(tx, client, resource_id)
        is_managed = scim.get_resource(tx, client, kind, resource_id) is not None
    if is_managed:  # a denial for any other ID would reveal that its entity or group exists
        await access.authorize_deletion(engine, request, client, kind)
    if is_deactivated:  # a client that retries takes the 404 for an acknowledgement
        await _await_offboarding(engine, resource_id)
    is_deleted = False
    while not is_deleted:
        with engine.store.view.transaction() as tx:
            client = require_client(tx, request)
            _require_state(tx, client, kind, resource_id)
            if kind == "user":
                limit = groups.MEMBERSHIP_BATCH_SIZE
                is_deleted = users.delete_user(engine, tx, client, resource_id, limit) < limit
            else:
                is_deleted = groups.withdraw_group_batch(tx, client, resource_id, engine.store.now())
        await tx.commit()
    if kind == "user":
        await _await_offboarding(engine, resource_id)
        status.warn_if_unmatched(engine, client, resource_id)
