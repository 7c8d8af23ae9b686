"""Convert entities with their aliases.

An entity is *omitted* if it cannot be converted. An omitted entity is stored as disabled,
because a login would otherwise create a new entity.
"""

from typing import Final

from msgspec.structs import replace

from strongroom_node.identity import entities, keys
from strongroom_node.identity.records import Entity
from strongroom_node.takeover.context import SourceNamespace
from strongroom_node.takeover.converters.corrections import Corrections
from strongroom_node.takeover.converters.identity import buckets
from strongroom_node.takeover.converters.identity.mfa import convert_totp_seeds
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.fields import ProtobufFields
from strongroom_storage.transaction import Transaction

# Field numbers of Vault's protobuf message `identity.Entity`. `identity.LocalAliases` also has its aliases in field 1.
_ALIASES_FIELD: Final = 1
_ID_FIELD: Final = 2
_NAME_FIELD: Final = 3
_METADATA_FIELD: Final = 4
_CREATION_TIME_FIELD: Final = 5
_LAST_UPDATE_TIME_FIELD: Final = 6
_MERGED_ENTITY_IDS_FIELD: Final = 7
_POLICIES_FIELD: Final = 8
_BUCKET_KEY_FIELD: Final = 9
_DISABLED_FIELD: Final = 11
_NAMESPACE_ID_FIELD: Final = 12

_ALIAS_CONFLICT_REASON: Final = "another entity has the same alias (compared case-insensitively)"


def convert_entities(namespace: SourceNamespace) -> None:
    """Convert the entities. An entity's local aliases are in the bucket with the same number."""
    mount = namespace.mounts["identity/"]
    for record in mount.scan("packer/buckets/"):
        local_aliases = {}
        if local_record := mount.get(f"packer/local-aliases/buckets/{record.name}"):
            with buckets.require_readable(local_record):
                local_aliases = buckets.unpack_bucket(mount, local_record)
        with buckets.require_readable(record):
            for entity_id, fields in buckets.unpack_bucket(mount, record).items():
                if owner := buckets.find_record_namespace(namespace, fields.text(_NAMESPACE_ID_FIELD)):
                    _convert_entity(owner, fields, local_aliases.get(entity_id) or ProtobufFields(b""))
        mount.store.report_progress()
    mount.discard("packer/local-aliases/buckets/", "casesensitivity")


def _convert_entity(namespace: SourceNamespace, fields: ProtobufFields, local_aliases: ProtobufFields) -> None:
    entity = _read_entity(namespace, fields, local_aliases)
    convert_totp_seeds(namespace, entity.id, fields)
    with namespace.item(f"identity/entity/id/{entity.id}", "entities") as item:
        item.track(fields)
        item.track(local_aliases)
        tx = item.tx.for_view(namespace.components.identity.view)
        buckets.report_root_policy(item, fields.texts(_POLICIES_FIELD))
        if entities.get_by_name(tx, entity.name):
            buckets.report_duplicate(namespace)
            raise Corrections(namespace, item).build_omission("name", "equals another entity's, ignoring case")
        if any(entities.get_by_alias(tx, alias.mount_accessor, alias.name) for alias in entity.aliases):
            buckets.report_duplicate(namespace)
            raise Omitted(f"{_ALIAS_CONFLICT_REASON}; delete one of the aliases, or merge the entities")
        _put_entity(tx, entity)
        item.count("entity_aliases", len(entity.aliases))
        item.report_write_time(entity.updated / 1e6)
        if len({alias.mount_accessor for alias in entity.aliases}) < len(entity.aliases):
            item.report_change("it has several aliases on one auth method: delete all but one, or its logins may fail")
    if not item.is_converted:
        _put_disabled_entity(namespace, entity)


def _read_entity(namespace: SourceNamespace, fields: ProtobufFields, local_aliases: ProtobufFields) -> Entity:
    fields.ignore(_BUCKET_KEY_FIELD)
    entity_id = buckets.require_id(fields.text(_ID_FIELD))
    messages = (*fields.messages(_ALIASES_FIELD), *local_aliases.messages(_ALIASES_FIELD))
    aliases = [buckets.read_alias(message, entity_id, namespace) for message in messages]
    return Entity(
        id=entity_id,
        name=fields.text(_NAME_FIELD),
        metadata=fields.text_map(_METADATA_FIELD) or None,
        disabled=fields.boolean(_DISABLED_FIELD),
        created=fields.microseconds(_CREATION_TIME_FIELD),
        updated=fields.microseconds(_LAST_UPDATE_TIME_FIELD),
        merged_ids=tuple(map(buckets.require_id, fields.texts(_MERGED_ENTITY_IDS_FIELD))),
        aliases=tuple({alias.id: alias for alias in aliases}.values()),
        is_carried=True,
        **buckets.build_policy_fields(fields.texts(_POLICIES_FIELD)),
    )


def _put_entity(tx: Transaction, entity: Entity) -> None:
    entities.put(tx, None, entity)
    for merged_id in entity.merged_ids:
        tx.put(keys.ENTITY_MERGED + merged_id, entity.id.encode())


def _put_disabled_entity(namespace: SourceNamespace, entity: Entity) -> None:
    """Store an omitted entity as disabled.

    Also disable any other entity with the same alias, because the omitted entity's logins would map to that entity.
    """
    conflicting_ids = set()
    aliases = {}
    with namespace.components.identity.view.transaction() as tx:
        for alias in entity.aliases:
            if conflicting_entity := entities.get_by_alias(tx, alias.mount_accessor, alias.name):
                conflicting_ids.add(conflicting_entity.id)
            else:
                aliases[alias.mount_accessor, keys.encode_name(alias.name)] = alias
        _put_entity(tx, replace(entity, name=f"omitted-{entity.id}", aliases=tuple(aliases.values())))
    disable_entity(namespace, entity.id, "it cannot be converted")
    for conflicting_id in conflicting_ids:
        disable_entity(namespace, conflicting_id, _ALIAS_CONFLICT_REASON)


def require_exact_aliases(namespace: SourceNamespace) -> None:
    """Make the aliases match only in their own case if the source has compared names by case.

    There, `Admin` and `admin` were two callers. LDAP names have no case, and a login may have to rename their aliases.
    """
    view = namespace.components.identity.view
    for entity_id in view.list_page(keys.ENTITY) if namespace.has_duplicate_names else ():
        with view.transaction() as tx:
            if entity := entities.get(tx, entity_id):
                aliases = tuple(replace(alias, is_carried=alias.mount_type == "ldap") for alias in entity.aliases)
                entities.put(tx, entity, replace(entity, aliases=aliases))


def disable_entity(namespace: SourceNamespace, entity_id: str, reason: str) -> None:
    """Disable a stored entity, because an access restriction that applied to its logins could not be converted.

    The entity is reported as an omission, which needs the operator's consent.
    """
    with namespace.components.identity.view.transaction() as tx:
        if entity := entities.get(tx, entity_id):
            entities.put(tx, entity, replace(entity, disabled=True))
    path = f"identity/entity/id/{entity_id}"
    namespace.omit(path, reason)
    namespace.report_change(path, "the entity is disabled, so its logins and tokens fail")
