"""Paths of entity aliases, under `entity-alias` and the deprecated `alias`."""

from collections.abc import Iterable
from typing import Any, Final

import msgspec

from strongroom_node.engines.identity import access_warnings, responses
from strongroom_node.engines.identity.engine import (
    IdentityEngine,
    describe_alias,
    validate_metadata,
    validate_name,
)
from strongroom_node.identity import entities, groups, keys, scim
from strongroom_node.identity.mfa.records import Enforcement
from strongroom_node.identity.records import Alias, Entity
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced, pre_encode_if_many_records
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import PAGE_FIELDS, Field, Ignored, KeyValue, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_storage.transaction import Transaction

_MISSING_FIELDS_ERROR: Final = "'id' or 'mount_accessor' and 'name' must be provided"


async def read(engine: IdentityEngine, request: Request) -> Response | None:
    """Read an entity alias by ID."""
    alias = _find_alias(engine.store.get_entity_by_alias_id(request.fields["id"]), request.fields["id"])
    return (
        None
        if alias is None
        else Response(data={**describe_alias(engine, alias), "namespace_id": engine.system.namespace.id})
    )


def _find_alias(entity: Entity | None, alias_id: str) -> Alias | None:
    return None if entity is None else next((alias for alias in entity.aliases if alias.id == alias_id), None)


async def write(engine: IdentityEngine, request: Request) -> Response | None:
    """Create an alias, or update the one with the provided ID, or with the provided mount and name."""
    name, accessor = validate_name(request.get("name", "")), request.get("mount_accessor", "")
    alias_id = request.get("id", "")
    if not alias_id and not (name and accessor):
        raise BadRequest(_MISSING_FIELDS_ERROR)
    mount = engine.require_auth_mount(accessor) if accessor else None
    enforcement_scan = await engine.store.mfa.scan_enforcements(select=lambda each: bool(each.identity_entity_ids))
    now = engine.store.now()
    with engine.store.view.transaction() as tx:
        current_owner = _find_current_owner(tx, alias_id, accessor, name)
        alias = None
        if current_owner is not None:
            alias = _find_alias(current_owner, alias_id) if alias_id else current_owner.get_alias(accessor)
        target = _resolve_target_entity(tx, request, current_owner, now)
        if alias is None:
            if mount is None:
                raise BadRequest("invalid alias ID")
            alias = entities.build_alias(target.id, accessor, mount.type, name, now)
            alias = msgspec.structs.replace(alias, local=mount.local, custom_metadata={})
        changes: dict[str, Any] = {"owner": target.id, "updated": now, "removal_time": 0}
        if name and name != alias.name:
            changes.update(name=name, exact_case_name="", is_carried=False)  # the rules of the old name's case end
        if mount is not None:
            changes.update(mount_accessor=accessor, mount_type=mount.type)
        if request.has("custom_metadata"):
            changes["custom_metadata"] = validate_metadata(request.fields["custom_metadata"]) or {}
        warnings = []
        if current_owner is not None and current_owner.id != target.id:
            if not alias_id:
                _require_unconfigured_owner(tx, current_owner, alias, enforcement_scan.finish().values())
            warnings += _remove_alias(tx, current_owner, alias.id, now)
        updated_target = entities.put_alias(tx, target, msgspec.structs.replace(alias, **changes), now)
        scim.check_entity_change(tx, target, updated_target)
        engine.block_former_users(tx, [] if current_owner is None else [current_owner])
        warnings += access_warnings.describe_entity_change(target, updated_target)
    await tx.commit()
    return Response(data={"canonical_id": target.id, "id": alias.id}, warnings=warnings)


def _require_unconfigured_owner(
    tx: Transaction, owner: Entity, alias: Alias, enforcements: Iterable[Enforcement]
) -> None:
    """Raise BadRequest if taking the alias would end its owner's access, or lift a restriction of its logins.

    External groups do not count, because the next login fills them. The error omits the alias's name, which may be a
    role ID.
    """
    owner_ids = {owner.id, *owner.merged_ids}
    direct_groups = (groups.get(tx, group_id) for group_id in groups.list_direct_groups(tx, owner.id))
    if owner.disabled:
        reason = "is disabled"
    elif owner.policies or any(group is not None and group.type == "internal" for group in direct_groups):
        reason = "has policies or groups"
    elif any(owner_ids.intersection(enforcement.identity_entity_ids) for enforcement in enforcements):
        reason = "an MFA login enforcement names"
    else:
        return
    raise BadRequest(
        f'combination of mount and alias name is already in use by the entity "{owner.name}", which {reason}: '
        f"use that entity, or move the alias by writing canonical_id to identity/entity-alias/id/{alias.id}"
    )


def _remove_alias(tx: Transaction, entity: Entity, alias_id: str, now: int) -> list[str]:
    """Remove an alias from an entity, and return the warnings for the caller."""
    after = entities.remove_alias(tx, entity, alias_id, now)
    scim.check_entity_change(tx, entity, after)
    return access_warnings.describe_entity_change(entity, after)


def _find_current_owner(tx: Transaction, alias_id: str, accessor: str, name: str) -> Entity | None:
    """Return the entity that currently has the alias. Raise BadRequest for an unknown alias ID."""
    if not alias_id:
        return entities.get_by_alias(tx, accessor, name)
    owner_id = tx.get(keys.ALIAS + alias_id) if keys.is_id(alias_id) else None
    current_owner = None if owner_id is None else entities.get(tx, owner_id.decode())
    if current_owner is None:
        raise BadRequest("invalid alias ID")
    return current_owner


def _resolve_target_entity(tx: Transaction, request: Request, current_owner: Entity | None, now: int) -> Entity:
    """Return the entity to attach the alias to: the requested one, else its current owner, else a new one."""
    requested_entity_id = request.get("canonical_id") or request.get("entity_id")
    if requested_entity_id:
        target = entities.get(tx, requested_entity_id)
        if target is None:
            raise BadRequest("invalid canonical ID")
        return target
    return current_owner or entities.build_entity(tx, now)


async def delete(engine: IdentityEngine, request: Request) -> Response | None:
    """Delete an entity alias."""
    alias_id = request.fields["id"]
    with engine.store.view.transaction() as tx:
        owner_id = tx.get(keys.ALIAS + alias_id) if keys.is_id(alias_id) else None
        entity = None if owner_id is None else entities.get(tx, owner_id.decode())
        warnings = []
        if entity is not None:
            warnings = _remove_alias(tx, entity, alias_id, engine.store.now())
            engine.block_former_users(tx, [entity])
    await tx.commit()
    return access_warnings.build_response(warnings)


async def list_ids(engine: IdentityEngine, request: Request) -> Response | None:
    """List alias IDs, with the entity, mount, name and metadata of each alias."""
    ids = engine.store.view.list_page(keys.ALIAS, *request.page)
    listed_fields = (
        "canonical_id",
        "custom_metadata",
        "local",
        "metadata",
        "mount_accessor",
        "mount_path",
        "mount_type",
        "name",
    )
    info = {}
    async for alias_id in iter_time_sliced(ids):
        owner_id = engine.store.view.get(keys.ALIAS + alias_id)
        alias = (
            None if owner_id is None else _find_alias(engine.store.read_entity_uncached(owner_id.decode()), alias_id)
        )
        if alias is not None:
            description = describe_alias(engine, alias)
            info[alias_id] = pre_encode_if_many_records({key: description[key] for key in listed_fields}, len(ids))
    return listing(ids, info)


_FIELDS: Final[dict[str, Field]] = {
    **dict.fromkeys(
        ("external_id", "issuer"),
        Ignored("external identifiers are a feature of Vault Enterprise; use custom_metadata."),
    ),
    "id": Text("ID of the alias."),
    "name": Text("Name of the entity in the auth method."),
    "mount_accessor": Text("Accessor of the auth method.", values_from="/sys/auth", label="Auth method"),
    "canonical_id": Text("ID of the entity.", values_from="/identity/entity/id", label="Entity"),
    "entity_id": Text("Use canonical_id.", deprecated=True),
    "custom_metadata": KeyValue("Custom metadata of the alias."),
}


def _declare_alias_paths(prefix: str) -> tuple[Path, ...]:
    is_deprecated = prefix == "alias"
    return (
        Path(
            prefix,
            fields=_FIELDS,
            update=write,
            response_fields=responses.ALIAS,
            help="Create or update an entity alias.",
            title="Create an entity alias",
            ui_hidden=is_deprecated,
        ),
        Path(
            f"{prefix}/id",
            fields=PAGE_FIELDS,
            list=list_ids,
            help="List entity aliases by ID.",
            ui_hidden=is_deprecated,
        ),
        Path(
            f"{prefix}/id/{{id}}",
            fields=_FIELDS,
            read=read,
            update=write,
            delete=delete,
            response_fields=responses.ALIAS,
            help="Read, update or delete an entity alias.",
        ),
    )


PATHS = (*_declare_alias_paths("entity-alias"), *_declare_alias_paths("alias"))
