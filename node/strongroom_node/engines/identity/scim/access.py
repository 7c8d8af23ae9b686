"""Apply a caller's restrictions on single entities, aliases and groups to the SCIM requests that reach them.

The routes declare the equivalent requests that are known in advance. Those here depend on stored objects.
"""

from collections.abc import AsyncIterator
from typing import Any, Final

from strongroom_node.engines.identity.engine import EquivalentAuthorizer, IdentityEngine
from strongroom_node.engines.identity.scim.logins import iter_names
from strongroom_node.engines.identity.scim.messages import Change
from strongroom_node.identity import entities, groups, scim
from strongroom_node.identity.records import Entity, Group
from strongroom_node.identity.scim import Kind, SCIMClient
from strongroom_node.policy.query import Query
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.internal.scim import BASE_PATH
from strongroom_node.sdk.request import Operation, Request

_KINDS: Final[tuple[Kind, ...]] = ("user", "group")
_BASE_PATHS: Final = {"user": "identity/entity", "group": "identity/group"}
_ALIAS_PATH: Final = "identity/entity-alias"
_OFFBOARD_PREFIX: Final = "sys/offboard/"
_OBJECT_PREFIXES: Final = {
    "user": ("identity/entity/id/", "identity/entity/name/", f"{_ALIAS_PATH}/id/", _OFFBOARD_PREFIX),
    "group": ("identity/group-alias/id/", "identity/group/id/", "identity/group/name/"),
}
_ANY_CHANGE: Final = Change(
    WILDCARD_ONLY_NAME, {"externalId": WILDCARD_ONLY_NAME}, active=False, members={WILDCARD_ONLY_NAME: True}
)
"""Sets everything that a principal can set, to values that no `allowed_parameters` lists."""


async def authorize_write(
    engine: IdentityEngine, request: Request, client: SCIMClient, kind: Kind, record_id: str, change: Change
) -> None:
    """Raise PolicyDenied if the caller's policies restrict this change of a user or group."""
    authorizer = await engine.load_authorizer(request)
    record = _get_record(engine, kind, record_id)
    await authorizer.require_equivalents(request, list_writes(client, kind, record, change))


async def authorize_deletion(engine: IdentityEngine, request: Request, client: SCIMClient, kind: Kind) -> None:
    """Raise PolicyDenied if the caller's policies restrict the deletion of the request's user or group."""
    authorizer = await engine.load_authorizer(request)
    if (record := _get_record(engine, kind, request.fields["id"])) is not None:
        await authorizer.require_equivalents(request, list_deletions(client, kind, record))


async def authorize_new_principal(engine: IdentityEngine, request: Request, client: SCIMClient) -> None:
    """Raise PolicyDenied if the caller's policies restrict anything that a principal can do to the client's objects.

    Offboarding needs no grant, so that an administrator of `identity/` can replace a provider's entity.
    """
    authorizer = await engine.load_authorizer(request)
    async for kind, record in iter_distinct_records(engine, authorizer, client):
        await _authorize_management(authorizer, request, client, kind, record)


async def _authorize_management(
    authorizer: EquivalentAuthorizer, request: Request, client: SCIMClient, kind: Kind, record: Entity | Group
) -> None:
    await authorizer.require_equivalents(request, list_writes(client, kind, record, _ANY_CHANGE))
    removals = [_build_offboarding(record)] if kind == "user" else list_deletions(client, kind, record)
    await authorizer.require_equivalents(request, removals, needs_grants=False)


async def authorize_link(
    authorizer: EquivalentAuthorizer, request: Request, client: SCIMClient, record: Entity | Group
) -> None:
    """Raise PermissionDenied unless the caller may read an object, and itself make every change that a client can.

    Restrictions alone would not do: an existing grant on `identity/scim/client/*` must not reach every entity.
    """
    if authorizer.is_root:
        return
    kind: Kind = "user" if isinstance(record, Entity) else "group"
    path = _list_record_paths(kind, record)[0]
    await require_grant(authorizer, request, Operation.READ, path)
    for query in list_writes(client, kind, record, _ANY_CHANGE):
        if "/id/" in query.path and "/name/" not in query.path:
            await require_grant(authorizer, request, Operation.UPDATE, query.path, dict(query.parameters))
    await _authorize_management(authorizer, request, client, kind, record)


async def authorize_nesting(
    authorizer: EquivalentAuthorizer, request: Request, client: SCIMClient, group: Group, pushed: Group
) -> None:
    """Raise PermissionDenied unless the caller may make `pushed` a member of `group`, and move the alias to it."""
    await authorize_link(authorizer, request, client, pushed)
    writes: dict[str, dict[str, Any]] = {f"identity/group/id/{group.id}": {"member_group_ids": [pushed.id]}}
    if group.alias is not None:
        writes[f"identity/group-alias/id/{group.alias.id}"] = {"canonical_id": pushed.id}
    for path, parameters in writes.items():
        await require_grant(authorizer, request, Operation.UPDATE, path, parameters)


async def require_grant(
    authorizer: EquivalentAuthorizer,
    request: Request,
    operation: Operation,
    path: str,
    parameters: dict[str, Any] | None = None,
) -> None:
    """Raise PermissionDenied unless the caller may send another request."""
    if not (await authorizer.load_decision(operation, path, parameters)).is_allowed_with(request.met_conditions):
        request.is_allowed = False
        raise PermissionDenied(f"permission denied: this needs {operation.value} on {path}")


async def authorize_release(engine: IdentityEngine, request: Request, client: SCIMClient, *, deletes: bool) -> None:
    """Raise PolicyDenied if the caller's policies restrict the deletion or unlinking of a client's objects."""
    authorizer = await engine.load_authorizer(request)
    async for kind, record in iter_distinct_records(engine, authorizer, client):
        if not deletes:
            queries = list_writes(client, kind, record, Change(record.name, {}))
        elif kind == "user":
            queries = [*list_deletions(client, kind, record), _build_offboarding(record)]
        else:
            queries = list_deletions(client, kind, record)
        await authorizer.require_equivalents(request, queries)


async def iter_distinct_records(
    engine: IdentityEngine, authorizer: EquivalentAuthorizer, client: SCIMClient
) -> AsyncIterator[tuple[Kind, Entity | Group]]:
    """Yield a client's entities and groups. If the same rules apply to all of a kind, one stands for the others."""
    for kind in () if authorizer.is_root else _KINDS:
        prefixes = (*_OBJECT_PREFIXES[kind], f"{BASE_PATH}{kind.title()}s/")
        has_same_rules = all(map(authorizer.has_same_rules_for_children, prefixes))
        is_represented = False
        async for record_id in iter_names(engine.store.view, scim.build_resource_prefix(client, kind)):
            record = _get_record(engine, kind, record_id)
            has_alias = isinstance(record, Group) and record.alias is not None  # which most groups lack
            if record is not None and (not is_represented or has_alias or "/" in record.name):  # no direct child
                is_represented |= has_same_rules and "/" not in record.name
                yield kind, record


def _get_record(engine: IdentityEngine, kind: Kind, record_id: str) -> Entity | Group | None:
    with engine.store.view.transaction() as tx:  # sees the writes in flight, as the request's own transaction will
        return entities.get(tx, record_id) if kind == "user" else groups.get(tx, record_id)


def list_writes(client: SCIMClient, kind: Kind, record: Entity | Group | None, change: Change) -> list[Query]:
    """List the ordinary requests that make a change, on each path that leads to the record."""
    base_path = _BASE_PATHS[kind]
    parameters: dict[str, Any] = {} if record is not None and record.name == change.name else {"name": change.name}
    if kind == "user" and change.active is not None:
        parameters["disabled"] = not change.active
    if kind == "group" and (change.members or change.replaces_members):
        parameters["member_entity_ids"] = [member for member, is_added in change.members.items() if is_added]
    writes = {base_path: parameters, f"{base_path}/name/{change.name}": parameters}
    if record is not None:
        writes |= dict.fromkeys(_list_record_paths(kind, record), parameters)
        writes[base_path] = {**parameters, "id": record.id}
    writes |= _list_alias_writes(client, kind, record, change)
    return [Query((Operation.UPDATE,), path, data) for path, data in writes.items()]


def _list_alias_writes(
    client: SCIMClient, kind: Kind, record: Entity | Group | None, change: Change
) -> dict[str, dict[str, Any]]:
    accessor = client.alias_mount_accessor
    alias = record.get_alias(accessor) if isinstance(record, Entity) else None if record is None else record.alias
    name = change.name if kind == "group" else client.select_alias_name(change.name, change.attributes)
    if not accessor or not name or (alias is not None and alias.name == name):
        return {}
    if kind == "group" and (alias is None or alias.name == change.attributes.get("externalId")):
        return {}
    if record is not None and record.name == name and client.alias_attribute == "userName" and kind == "user":
        return {}
    path = f"{_BASE_PATHS[kind]}-alias"
    paths = [path] if alias is None else [path, f"{path}/id/{alias.id}"]
    return {each: {"name": name, "mount_accessor": accessor} for each in paths}


def list_deletions(client: SCIMClient, kind: Kind, record: Entity | Group) -> list[Query]:
    """List the ordinary requests that equal a client's deletion of a user or group."""
    if kind == "user":  # the entity stays, disabled
        return list_writes(client, kind, record, Change(record.name, {}, active=False))
    return [Query((Operation.DELETE,), path) for path in _list_record_paths(kind, record)]


def _list_record_paths(kind: Kind, record: Entity | Group) -> list[str]:
    return [f"{_BASE_PATHS[kind]}/id/{record.id}", f"{_BASE_PATHS[kind]}/name/{record.name}"]


def _build_offboarding(record: Entity | Group) -> Query:
    return Query((Operation.UPDATE,), _OFFBOARD_PREFIX + record.id)
