"""Import entities, groups and aliases from another server, preserving their IDs.

Policy templates, secret paths and OIDC subjects contain these IDs, so new ones would change who may read what.
"""

from collections.abc import Callable
from typing import Any, Final

import msgspec

from strongroom_node.engines.identity import access_warnings
from strongroom_node.engines.identity.engine import IdentityEngine, normalize_policies, validate_metadata, validate_name
from strongroom_node.identity import entities, groups, keys, scim
from strongroom_node.identity.records import Alias, Entity, Group
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.response import Response
from strongroom_storage.transaction import Transaction

_ERROR_CHARACTERS_MAX: Final = 200


class ImportedAlias(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """An alias of an entity or a group."""

    id: str
    name: str
    mount_accessor: str
    custom_metadata: dict[str, str] | None = None
    local: bool = False


def _parse_aliases(value: Any) -> list[ImportedAlias]:
    try:
        return msgspec.convert(value, list[ImportedAlias])
    except msgspec.ValidationError as error:
        raise BadRequest(f"invalid aliases: {str(error)[:_ERROR_CHARACTERS_MAX]}") from error


def _require_id(text: str) -> str:
    if not keys.is_uuid(text):
        raise BadRequest("an ID must be a UUID")
    return text


def _require_name(name: str) -> str:
    if not name:
        raise BadRequest("missing name")
    return validate_name(name)


def _parse_common_fields(fields: dict[str, Any], now: int) -> dict[str, Any]:
    return {
        "name": _require_name(fields.get("name", "")),
        "metadata": validate_metadata(fields.get("metadata", {})),
        "policies": normalize_policies(fields.get("policies", [])),
        "updated": now,
    }


def _build_aliases(
    engine: IdentityEngine,
    tx: Transaction,
    fields: dict[str, Any],
    index_prefix: str,
    get_stored: Callable[[str], Alias | None],
) -> tuple[Alias, ...]:
    """Build the aliases of a request. The index at `index_prefix` maps an alias ID to its owner."""
    aliases, now, owner_id = [], engine.store.now(), fields["id"]
    for imported in _parse_aliases(fields.get("aliases") or []):
        if tx.get(index_prefix + _require_id(imported.id)) not in {None, owner_id.encode()}:
            raise BadRequest(f"the alias ID {imported.id} is already in use")
        mount = engine.require_auth_mount(imported.mount_accessor)
        name, alias = _require_name(imported.name), get_stored(mount.accessor)
        if alias is None or (alias.id, alias.name) != (imported.id, name):
            alias = entities.build_alias(owner_id, mount.accessor, mount.type, name, now)
        custom_metadata = validate_metadata(imported.custom_metadata or {})
        aliases.append(
            msgspec.structs.replace(alias, id=imported.id, custom_metadata=custom_metadata, local=imported.local)
        )
    if not len(aliases) == len({alias.id for alias in aliases}) == len({alias.mount_accessor for alias in aliases}):
        raise BadRequest("two aliases have the same ID or auth method")
    return tuple(aliases)


def _reject_id_used_by_ancestor(engine: IdentityEngine, record_id: str, *prefixes: str) -> None:
    """Reject an ID that an ancestor namespace uses.

    Groups refer to their members by ID, and a member may belong to an ancestor, so a duplicate ID would be ambiguous.
    """
    if any(view.get_modify_index(prefix + record_id) for view in engine.store.ancestors for prefix in prefixes):
        raise BadRequest("the ID is already in use in a parent namespace")


async def put_entity(engine: IdentityEngine, fields: dict[str, Any]) -> Response | None:
    """Create or replace an entity and its aliases. Its group memberships are unchanged. Raises BadRequest."""
    entity_id, now = _require_id(fields["id"]), engine.store.now()
    changes = _parse_common_fields(fields, now)
    _reject_id_used_by_ancestor(engine, entity_id, keys.ENTITY, keys.ENTITY_MERGED)
    with engine.store.view.transaction() as tx:
        if tx.get(keys.ENTITY_MERGED + entity_id) is not None:
            raise BadRequest("the entity with this ID was merged into another")
        before = entities.get(tx, entity_id)
        base = before or Entity(id=entity_id, name="", created=now, is_imported=True)
        aliases = _build_aliases(engine, tx, fields, keys.ALIAS, base.get_alias)
        disabled = fields.get("disabled", False)
        after = msgspec.structs.replace(base, **changes, aliases=aliases, disabled=disabled)
        scim.check_entity_change(tx, before, after)
        entities.put(tx, before, after)
    await tx.commit()
    return access_warnings.build_response(access_warnings.describe_entity_change(before, after))


async def put_group(engine: IdentityEngine, fields: dict[str, Any]) -> Response | None:
    """Create or replace a group and its alias. Its members are unchanged. Raises BadRequest."""
    group_id, now, group_type = _require_id(fields["id"]), engine.store.now(), fields.get("type", "internal")
    changes = _parse_common_fields(fields, now)
    _reject_id_used_by_ancestor(engine, group_id, keys.GROUP)
    if group_type not in {"internal", "external"}:
        raise BadRequest("type must be internal or external")
    with engine.store.view.transaction() as tx:
        before = groups.get(tx, group_id)
        base = before or Group(id=group_id, name="", type=group_type, created=now, modify_index=0)
        if base.type != group_type:
            raise BadRequest("group type cannot be changed")
        aliases = _build_aliases(engine, tx, fields, keys.GROUP_ALIAS, lambda _accessor: None)
        if len(aliases) > (group_type == "external"):
            raise BadRequest("an external group can have at most one alias, and an internal group cannot have any")
        after = msgspec.structs.replace(base, **changes, alias=aliases[0] if aliases else None)
        scim.check_group_change(tx, before, after)
        groups.put(tx, before, after)
        warnings = access_warnings.describe_group_change(tx, before, after)
    await tx.commit()
    return access_warnings.build_response(warnings)
