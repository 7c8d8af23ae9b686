"""Paths of groups."""

import asyncio
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import msgspec

from strongroom_node.engines.identity import access_warnings, responses
from strongroom_node.engines.identity.engine import (
    IdentityEngine,
    IdentityName,
    describe_alias,
    describe_policies,
    list_record_names,
    parse_record_changes,
    summarize_alias,
)
from strongroom_node.identity import groups, keys, scim
from strongroom_node.identity.records import Group
from strongroom_node.sdk.concurrency.pacing import KEY_COST, Pacer, iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Bool, Field, Ignored, KeyValue, StringList, Text
from strongroom_node.sdk.parsing.timestamps import format_micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.record_keys import RecordKeys
from strongroom_storage.transaction import Transaction

_FindGroup = Callable[[Transaction], Group | None]
"""Returns the group that a request updates, or None if it creates one."""

MEMBERS_MAX: Final = 250_000
"""Maximum number of members in one request. It equals the listener's default limit on the strings in a JSON body."""

_REMOVAL_BATCH_SIZE: Final = 1000
"""Number of memberships that one transaction removes when a group is deleted."""

_MEMBERSHIP_BATCH_SIZE: Final = 1000
"""Number of memberships that one transaction changes. Changes up to this size are atomic, so do not lower it."""
_PARTIAL_BATCH_SIZE: Final = 250
"""The batch size of a larger change. It is not atomic anyway, so its transactions can be short."""
_EXTERNAL_MEMBERS_ERROR: Final = "member entities can't be set manually for external groups"
_ALIAS_RESPONSE_FIELDS: Final = (
    "canonical_id",
    "creation_time",
    "id",
    "last_update_time",
    "merged_from_canonical_ids",
    "metadata",
    "mount_accessor",
    "mount_path",
    "mount_type",
    "name",
)


def describe_group(engine: IdentityEngine, group: Group) -> dict[str, Any]:
    """Return a group in API format."""
    view = engine.store.view
    members, children = groups.list_members(view, group.id), groups.list_children(view, group.id)
    alias = {} if group.alias is None else describe_alias(engine, group.alias)
    return {
        "alias": {key: alias[key] for key in _ALIAS_RESPONSE_FIELDS} if alias else {},
        "creation_time": format_micros(group.created),
        "id": group.id,
        "last_update_time": format_micros(group.updated),
        "member_entity_ids": members if members or group.is_entity_list_set else None,
        "member_group_ids": children if children or group.is_group_list_set else None,
        "metadata": group.metadata,
        "modify_index": group.modify_index,
        "name": group.name,
        "namespace_id": engine.system.namespace.id,
        "parent_group_ids": groups.list_parents(view, group.id) or None,
        "policies": None if group.policies is None else describe_policies(group),
        "type": group.type,
        **scim.describe_owner(view, "group", group.id),
    }


async def read_by_id(engine: IdentityEngine, request: Request) -> Response | None:
    """Read a group by ID."""
    group = engine.store.get_group(request.fields["id"])
    return None if group is None else Response(data=describe_group(engine, group))


async def read_by_name(engine: IdentityEngine, request: Request) -> Response | None:
    """Read a group by name."""
    group = engine.store.get_group_by_name(request.fields["name"])
    return None if group is None else Response(data=describe_group(engine, group))


def _locate_by_name(engine: IdentityEngine, request: Request) -> RecordKeys:
    name = request.get("name", "")
    return _locate_group(engine, engine.store.get_group_by_name(name), name)


def _locate_by_id_or_name(engine: IdentityEngine, request: Request) -> RecordKeys:
    if not request.get("id"):
        return _locate_by_name(engine, request)
    return _locate_group(engine, engine.store.get_group(request.fields["id"]))


def _locate_group(engine: IdentityEngine, group: Group | None, missing_name: str = "") -> RecordKeys:
    view = engine.store.view
    if group is None:
        return view.locate_record(keys.GROUP_NAME + keys.encode_name(missing_name))
    indexes = (f"{keys.GROUP_MEMBER}{group.id}/", f"{keys.GROUP_CHILD}{group.id}/")
    return view.locate_record(keys.GROUP + group.id, keys.GROUP_NAME + keys.encode_name(group.name), *indexes)


def _parse_changes(request: Request) -> dict[str, Any]:
    changes = parse_record_changes(request)
    if request.has("member_entity_ids"):
        changes["is_entity_list_set"] = True
    if request.has("member_group_ids"):
        changes["is_group_list_set"] = True
    return changes


def _resolve_group_type(request: Request, before: Group | None) -> str:
    group_type = str(request.get("type", "") or ("internal" if before is None else before.type))
    if group_type not in {"internal", "external"}:
        raise BadRequest(f'invalid group type "{group_type[:64]}"')
    if before is not None and group_type != before.type:
        raise BadRequest("group type cannot be changed")
    if group_type == "external" and before is None and request.get("member_entity_ids"):
        raise BadRequest(_EXTERNAL_MEMBERS_ERROR)
    if group_type == "external" and request.get("member_group_ids"):
        raise BadRequest("member groups can't be set for external groups")
    return group_type


async def _write_group(engine: IdentityEngine, request: Request, find: _FindGroup) -> Response | None:
    """Update the group that `find` returns, or create one. Only a creation returns a response body."""
    changes, now = _parse_changes(request), engine.store.now()
    member_changes: list[groups.MemberChange] = []
    first_count = 0
    await _precheck_member_entities(engine, request, find)
    await _precheck_member_groups(engine, request, find)
    await _remove_excess_members(engine, request, find)
    with engine.store.view.transaction() as tx:
        before = find(tx)
        group_type = _resolve_group_type(request, before)
        base = before or groups.build_group(tx, now, changes.get("name", ""), group_type)
        after = msgspec.structs.replace(base, **changes, updated=now)
        groups.put(tx, before, after)
        warnings = access_warnings.describe_group_change(tx, before, after)
        if request.has("member_group_ids") and set(groups.list_children(tx, base.id)).difference(
            request.fields["member_group_ids"]
        ):
            warnings.append(access_warnings.describe_removals(base, "member_group_ids"))
        has_more_groups = group_type == "internal" and _set_member_groups(engine, tx, request, base.id)
        if request.has("member_entity_ids"):
            member_changes = groups.compute_member_changes(tx, base.id, request.fields["member_entity_ids"])
            if member_changes and group_type == "external":
                _check_external_removals(tx, request, base, member_changes)
            elif any(not is_added for _, is_added in member_changes):
                warnings.append(access_warnings.describe_removals(base, "member_entity_ids"))
            first_count = _count_first_batch(member_changes)
            groups.change_members(tx, base.id, member_changes[:first_count], engine.store.ancestors)
        changes_members = group_type == "internal" and bool(member_changes or request.get("member_group_ids"))
        scim.check_group_change(tx, before, after, changes_members=changes_members)
        written_index = _require_group(tx, base.id).modify_index
    await tx.commit()
    while has_more_groups:
        with engine.store.view.transaction() as tx:
            _require_unmodified(tx, base.id, written_index)
            has_more_groups = _set_member_groups(engine, tx, request, base.id)
        await tx.commit()
    for start in range(first_count, len(member_changes), _PARTIAL_BATCH_SIZE):
        with engine.store.view.transaction() as tx:
            _require_unmodified(tx, base.id, written_index)
            groups.change_members(
                tx, base.id, member_changes[start : start + _PARTIAL_BATCH_SIZE], engine.store.ancestors
            )
        await tx.commit()
    if before is None:
        return Response(data={"id": base.id, "name": base.name})
    return access_warnings.build_response(warnings)


def _check_external_removals(
    tx: Transaction, request: Request, group: Group, changes: list[groups.MemberChange]
) -> None:
    """Raise BadRequest unless a request only removes members, none of whom the group's SCIM client has added.

    Vault rejects these writes, so a tool's empty or stale list must not remove the members that logins have added.
    """
    if request.has("policies") or request.has("metadata") or any(is_added for _, is_added in changes):
        raise BadRequest(_EXTERNAL_MEMBERS_ERROR)
    if not request.get("remove_external_members"):
        raise BadRequest(f"{_EXTERNAL_MEMBERS_ERROR}; to remove those not listed, set remove_external_members=true")
    writers = (groups.get_writer(tx, group.id, entity_id) for entity_id, _ in changes)
    if scim.get_owner(tx, "group", group.id) is not None:
        scim.check_group_change(tx, group, group, changes_members=keys.WRITTEN_BY_SCIM in writers)


def _count_first_batch(changes: list[groups.MemberChange]) -> int:
    """Return how many changes are stored with the group's record: all of an atomic change, or else its removals."""
    if len(changes) <= _MEMBERSHIP_BATCH_SIZE:
        return len(changes)
    return sum(not is_added for _, is_added in changes[:_MEMBERSHIP_BATCH_SIZE])


async def _remove_excess_members(engine: IdentityEngine, request: Request, find: _FindGroup) -> None:
    """Remove departing members before the group's record changes, until one batch of each kind remains.

    Otherwise they would have the new policies, name and metadata in between, and keep them after an interruption.
    """
    with engine.store.view.transaction() as tx:
        group = find(tx)
        if group is None or _resolve_group_type(request, group) != "internal":
            return
        after = msgspec.structs.replace(group, **parse_record_changes(request))
        if after == group:
            return
        entity_ids = _list_excess(request, "member_entity_ids", list_current=partial(groups.list_members, tx, group.id))
        child_ids = _list_excess(request, "member_group_ids", list_current=partial(groups.list_children, tx, group.id))
        if not entity_ids and not child_ids:
            return
        groups.require_unique_name(tx, after)
        groups.set_children(tx, group.id, request.get("member_group_ids", []), limit=0)  # only rejects a cycle
    await _precheck_member_entities(engine, request, find, is_batched=True)
    await _precheck_member_groups(engine, request, find, is_batched=True)
    for remove, member_ids in ((groups.remove_member, entity_ids), (groups.unlink_child, child_ids)):
        for start in range(0, len(member_ids), _MEMBERSHIP_BATCH_SIZE):
            with engine.store.view.transaction() as tx:
                _require_unmodified(tx, group.id, group.modify_index)
                scim.check_group_change(tx, group, after, changes_members=True)
                for member_id in member_ids[start : start + _MEMBERSHIP_BATCH_SIZE]:
                    remove(tx, group.id, member_id)
            await tx.commit()


def _list_excess(request: Request, field: str, *, list_current: Callable[[], list[str]]) -> list[str]:
    """Return the members that a field of the request removes, except for the first batch."""
    if not request.has(field):
        return []
    desired_ids = set(request.fields[field])
    return [member_id for member_id in list_current() if member_id not in desired_ids][_MEMBERSHIP_BATCH_SIZE:]


async def _precheck_member_entities(
    engine: IdentityEngine, request: Request, find: _FindGroup, *, is_batched: bool = False
) -> None:
    """Reject an unknown new member before the first batch is stored, if the change needs several batches.

    Each batch checks its own members again.
    """
    member_ids, store = request.get("member_entity_ids", []), engine.store
    if not is_batched and len(member_ids) <= _MEMBERSHIP_BATCH_SIZE:
        return
    async for entity_id in iter_time_sliced(await _select_new_members(engine, find, keys.GROUP_MEMBER, member_ids)):
        if not groups.has_entity((store.view, *store.ancestors), entity_id):
            raise BadRequest(f'invalid entity ID "{entity_id[:64]}"')


async def _precheck_member_groups(
    engine: IdentityEngine, request: Request, find: _FindGroup, *, is_batched: bool = False
) -> None:
    """Reject an unknown group before the first batch is stored, if the change needs several batches."""
    children = request.get("member_group_ids", [])
    if is_batched or len(children) > _MEMBERSHIP_BATCH_SIZE:
        async for child in iter_time_sliced(await _select_new_members(engine, find, keys.GROUP_CHILD, children)):
            _require_member_group(engine, engine.store.view, child)


async def _select_new_members(engine: IdentityEngine, find: _FindGroup, index: str, member_ids: list[str]) -> list[str]:
    """Return the IDs that the group's `index` lacks. Listing the index costs a tenth of looking up each ID."""
    with engine.store.view.transaction() as tx:
        group = find(tx)
    if group is None:
        return member_ids
    current_ids: set[str] = set()
    after = ""
    while page := engine.store.view.list_page(f"{index}{group.id}/", after, _MEMBERSHIP_BATCH_SIZE):
        current_ids.update(page)
        after = page[-1]
        await asyncio.sleep(0)
    return [member_id for member_id in member_ids if member_id not in current_ids]


def _set_member_groups(engine: IdentityEngine, tx: Transaction, request: Request, group_id: str) -> bool:
    """Change one batch of member groups, and return whether more changes remain."""
    if not request.has("member_group_ids"):
        return False
    children = dict.fromkeys(request.fields["member_group_ids"])
    if len(children) <= _MEMBERSHIP_BATCH_SIZE:
        for child in children:
            _require_member_group(engine, tx, child)
    change_count = len(children.keys() ^ groups.list_children(tx, group_id))
    for child in children.keys() & groups.set_children(tx, group_id, children, _MEMBERSHIP_BATCH_SIZE):
        _require_member_group(engine, tx, child)  # it may have been deleted since the first batch
    return change_count > _MEMBERSHIP_BATCH_SIZE


def _require_member_group(engine: IdentityEngine, source: groups.RecordReader, child: str) -> None:
    if not groups.get(source, child) and not any(groups.get(view, child) for view in engine.store.ancestors):
        raise BadRequest(f'invalid group ID "{child[:64]}"')


def _require_unmodified(tx: Transaction, group_id: str, modify_index: int) -> None:
    if _require_group(tx, group_id).modify_index != modify_index:
        raise BadRequest("the group was modified concurrently; read it and try again")


async def create_or_update_group(engine: IdentityEngine, request: Request) -> Response | None:
    """Update the group with the provided ID or name, or create a group."""

    def find(tx: Transaction) -> Group | None:
        if request.get("id"):
            return _require_group(tx, request.fields["id"])
        return groups.get_by_name(tx, request.fields["name"]) if request.get("name") else None

    return await _write_group(engine, request, find)


async def write_by_id(engine: IdentityEngine, request: Request) -> Response | None:
    """Update a group by ID. Raise BadRequest if it does not exist."""
    return await _write_group(engine, request, lambda tx: _require_group(tx, request.fields["id"]))


async def write_by_name(engine: IdentityEngine, request: Request) -> Response | None:
    """Create or update the group with this name."""
    return await _write_group(engine, request, lambda tx: groups.get_by_name(tx, request.fields["name"]))


def _require_group(tx: Transaction, group_id: str) -> Group:
    group = groups.get(tx, group_id)
    if group is None:
        raise BadRequest("invalid group ID")
    return group


async def delete_by_id(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete a group by ID."""
    return await _delete_group(engine, request.fields["id"])


async def delete_by_name(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete a group by name."""
    group = engine.store.get_group_by_name(request.fields["name"])
    return None if group is None else await _delete_group(engine, group.id)


async def _delete_group(engine: IdentityEngine, group_id: str) -> Response | None:
    warnings = access_warnings.describe_group_deletion(engine.store.view, engine.store.get_group(group_id))
    has_more = True
    while has_more:
        with engine.store.view.transaction() as tx:
            group = groups.get(tx, group_id)
            scim.check_group_change(tx, group, None)
            has_more = group is not None and (
                groups.remove_members_batch(tx, group_id, _REMOVAL_BATCH_SIZE)
                or groups.unlink_batch(tx, group_id, _REMOVAL_BATCH_SIZE)
            )
            if group is not None and not has_more:
                groups.delete(tx, group)
        await tx.commit()
    return access_warnings.build_response(warnings)


async def list_ids(engine: IdentityEngine, request: Request) -> Response | None:
    """List group IDs, with the name, member and parent counts, and alias of each group."""
    ids = engine.store.view.list_page(keys.GROUP, *request.page)
    info = {}
    view, pacer = engine.store.view, Pacer()
    for group_id in ids:
        group = engine.store.get_group(group_id)
        if group is not None:
            members = groups.count_members(view, group_id)
            parents = view.count(f"{keys.GROUP_PARENT}{group_id}/")
            details: dict[str, Any] = {"name": group.name, "num_member_entities": members, "num_parent_groups": parents}
            if group.alias is not None:
                details["alias"] = summarize_alias(engine, group.alias)
            info[group_id] = pre_encode_if_many_records(details, len(ids))
            await pacer.add_work(1 + (members + parents) * KEY_COST)
    return listing(ids, info)


async def list_names(engine: IdentityEngine, request: Request) -> Response | None:
    """List group names in their original case."""
    return await list_record_names(engine, request, keys.GROUP_NAME)


_FIELDS: Final[dict[str, Field]] = {
    "scim_client_id": Ignored("use identity/scim/client/NAME/link."),
    "name": Text("Name of the group.", common=True),
    "type": Text(
        "Type of the group: internal or external. Cannot be changed.", options=("internal", "external"), common=True
    ),
    "metadata": KeyValue("Metadata of the group, also available to policy templates."),
    "policies": StringList(
        "Policies of the group. Changes apply to its members immediately.", values_from="/sys/policies/acl", common=True
    ),
    "member_entity_ids": StringList(
        "IDs of the entities in the group.",
        max_items=MEMBERS_MAX,
        max_length=MEMBERS_MAX * 64,
        values_from="/identity/entity/id",
        label="Members",
        common=True,
    ),
    "member_group_ids": StringList(
        "IDs of the member groups.", values_from="/identity/group/id", label="Member groups"
    ),
    "remove_external_members": Bool("Confirm that an external group loses the members that the request does not list."),
}
_ID: Final[dict[str, Field]] = {"id": Text("ID of the group.")}

PATHS = (
    Path(
        "group",
        fields={**_FIELDS, **_ID},
        update=create_or_update_group,
        locate_version=_locate_by_id_or_name,
        response_fields=responses.GROUP,
        help="Create or update a group.",
        title="Create a group",
    ),
    Path("group/id", fields=PAGE_FIELDS, list=list_ids, help="List groups by ID.", title="Groups by ID"),
    Path("group/name", fields=PAGE_FIELDS, list=list_names, help="List groups by name."),
    Path(
        "group/id/{id}",
        fields={**_FIELDS, **_ID},
        read=read_by_id,
        update=write_by_id,
        delete=delete_by_id,
        keeps_omitted_fields=True,
        locate_version=_locate_by_id_or_name,
        response_fields=responses.GROUP,
        help="Read, update or delete a group.",
    ),
    Path(
        "group/name/{name+}",
        fields={
            **_FIELDS,
            "name": IdentityName("Name of the group."),
            "id": Ignored("the name in the path identifies the group."),
        },
        read=read_by_name,
        update=write_by_name,
        delete=delete_by_name,
        keeps_omitted_fields=True,
        locate_version=_locate_by_name,
        response_fields=responses.GROUP,
        help="Create, read, update or delete a group by name.",
        columns=("type", "policies"),
    ),
)
