"""Paths of group aliases, which are the names of external groups in an auth method."""

from typing import Any, Final

import msgspec

from strongroom_node.engines.identity import access_warnings, responses
from strongroom_node.engines.identity.engine import IdentityEngine, describe_alias, validate_name
from strongroom_node.identity import entities, groups, keys
from strongroom_node.identity.records import Group
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Field, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction


async def read(engine: IdentityEngine, request: Request) -> Response | None:
    """Read a group alias by ID."""
    group = engine.store.get_group_by_alias_id(request.fields["id"])
    if group is None or group.alias is None:
        return None
    return Response(data={**describe_alias(engine, group.alias), "namespace_id": engine.system.namespace.id})


async def write(engine: IdentityEngine, request: Request) -> Response | None:
    """Create an alias for an external group, or update the alias with the provided ID."""
    name, accessor = validate_name(request.get("name", "")), request.get("mount_accessor", "")
    alias_id, now = request.get("id", ""), engine.store.now()
    if not alias_id and not name:
        raise BadRequest("missing alias name")
    if not alias_id and not accessor:
        raise BadRequest("missing mount_accessor")
    mount = engine.require_auth_mount(accessor) if accessor else None
    with engine.store.view.transaction() as tx:
        current_owner = _find_current_owner(tx, alias_id, accessor, name)
        target = _resolve_target_group(tx, request, current_owner, now)
        if target.type != "external":
            raise BadRequest("alias can't be set on an internal group")
        if not alias_id and current_owner is not None and current_owner.id != target.id:
            raise BadRequest(
                f'combination of mount and group alias name is already in use by the group "{current_owner.name}"; '
                "use that group, or move the alias with a write to its ID"
            )
        alias = None if current_owner is None else current_owner.alias
        if alias is None:
            if mount is None:
                raise BadRequest("invalid group alias ID")
            alias = entities.build_alias(target.id, accessor, mount.type, name, now)
        _require_no_other_alias(target, alias.id)
        changes: dict[str, Any] = {"owner": target.id, "updated": now}
        if name:
            changes["name"] = name
        if mount is not None:
            changes.update(mount_accessor=accessor, mount_type=mount.type)
        warnings = []
        if current_owner is not None and current_owner.id != target.id:
            warnings += _remove_alias(tx, current_owner, now)
        after = msgspec.structs.replace(target, alias=msgspec.structs.replace(alias, **changes), updated=now)
        groups.put(tx, groups.get(tx, target.id), after)
        warnings += access_warnings.describe_group_change(tx, target, after)
    await tx.commit()
    return Response(data={"canonical_id": target.id, "id": alias.id}, warnings=warnings)


def _require_no_other_alias(group: Group, alias_id: str) -> None:
    if group.alias is not None and group.alias.id != alias_id:
        raise BadRequest(
            f'the group "{group.name}" already has the alias "{group.alias.name}", and replacing it would end the '
            "access of its members: create another external group, or change or delete that alias at "
            f"identity/group-alias/id/{group.alias.id}"
        )


def _remove_alias(tx: Transaction, group: Group, now: int) -> list[str]:
    """Remove a group's alias, and return the warnings for the caller."""
    after = msgspec.structs.replace(group, alias=None, updated=now)
    groups.put(tx, group, after)
    return access_warnings.describe_group_change(tx, group, after)


def _find_current_owner(tx: Transaction, alias_id: str, accessor: str, name: str) -> Group | None:
    """Return the group that currently has the alias. Raise BadRequest for an unknown alias ID."""
    if not alias_id:
        index_entry = tx.get(f"{keys.GROUP_ALIAS_NAME}{accessor}/{keys.encode_name(name)}")
        return None if index_entry is None else groups.get(tx, keys.unpack_pair(index_entry)[1])
    owner_id = tx.get(keys.GROUP_ALIAS + alias_id) if keys.is_id(alias_id) else None
    current_owner = None if owner_id is None else groups.get(tx, owner_id.decode())
    if current_owner is None:
        raise BadRequest("invalid group alias ID")
    return current_owner


def _resolve_target_group(tx: Transaction, request: Request, current_owner: Group | None, now: int) -> Group:
    """Return the group to attach the alias to: the requested one, else its current owner, else a new external one."""
    requested_group_id = request.get("canonical_id")
    if requested_group_id:
        target = groups.get(tx, requested_group_id)
        if target is None:
            raise BadRequest("invalid group ID given in 'canonical_id'")
        return target
    return current_owner or groups.build_group(tx, now, "", "external")


async def delete(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete a group alias. The group remains."""
    alias_id = request.fields["id"]
    with engine.store.view.transaction() as tx:
        owner_id = tx.get(keys.GROUP_ALIAS + alias_id) if keys.is_id(alias_id) else None
        group = None if owner_id is None else groups.get(tx, owner_id.decode())
        warnings = [] if group is None else _remove_alias(tx, group, engine.store.now())
    await tx.commit()
    return access_warnings.build_response(warnings)


async def list_ids(engine: IdentityEngine, request: Request) -> Response | None:
    """List group alias IDs, with the group, mount and name of each alias."""
    ids = engine.store.view.list_page(keys.GROUP_ALIAS, *request.page)
    listed_fields = ("canonical_id", "mount_accessor", "mount_path", "mount_type", "name")
    info = {}
    async for alias_id in iter_time_sliced(ids):
        group = engine.store.get_group_by_alias_id(alias_id)
        if group is not None and group.alias is not None:
            description = describe_alias(engine, group.alias)
            info[alias_id] = pre_encode_if_many_records({key: description[key] for key in listed_fields}, len(ids))
    return listing(ids, info)


_FIELDS: Final[dict[str, Field]] = {
    "id": Text("ID of the alias."),
    "name": Text("Name of the group in the auth method."),
    "mount_accessor": Text("Accessor of the auth method.", values_from="/sys/auth", label="Auth method"),
    "canonical_id": Text("ID of the group.", values_from="/identity/group/id", label="Group"),
}

PATHS = (
    Path(
        "group-alias",
        fields=_FIELDS,
        update=write,
        response_fields=responses.ALIAS,
        help="Create or update a group alias.",
        title="Create a group alias",
    ),
    Path("group-alias/id", fields=PAGE_FIELDS, list=list_ids, help="List group aliases by ID."),
    Path(
        "group-alias/id/{id}",
        fields=_FIELDS,
        read=read,
        update=write,
        delete=delete,
        response_fields=responses.ALIAS,
        help="Read, update or delete a group alias.",
        title="Group alias",
    ),
)
