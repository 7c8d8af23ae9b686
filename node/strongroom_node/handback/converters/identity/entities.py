"""Entities with their aliases."""

from collections import defaultdict
from dataclasses import dataclass
from typing import Annotated, Final

from msgspec.structs import replace

from strongroom_node.auth.ldap.engine import CONFIG as LDAP_CONFIG
from strongroom_node.handback.context import HandbackMount, HandbackNamespace
from strongroom_node.handback.converters.identity import buckets, mfa
from strongroom_node.handback.converters.identity.ldap_aliases import derive_alias_name
from strongroom_node.handback.converters.identity.mfa_messages import SecretMessage
from strongroom_node.handback.converters.identity.names import NameClaims, qualify_id, replace_conflicting_name
from strongroom_node.handback.converters.route_names import report_unprintable_name
from strongroom_node.handback.go_values import to_protobuf_time
from strongroom_node.handback.layout import Layout
from strongroom_node.identity import keys
from strongroom_node.identity.mfa.records import MFAMethod
from strongroom_node.identity.records import Alias, Entity
from strongroom_node.sdk.parsing.protobuf_messages import Timestamp

_ENTITY: Final = Layout(
    Entity,
    custom="id name metadata policies policies_as_given disabled created updated merged_ids aliases",
    ignored="is_imported is_carried",  # they concern only tokens, which do not return, and the hold
)

_BUCKETS_PREFIX: Final = "packer/buckets/"
_LOCAL_BUCKETS_PREFIX: Final = "packer/local-aliases/buckets/"


@dataclass(frozen=True, slots=True, kw_only=True)
class _EntityMessage:
    aliases: Annotated[list[buckets.AliasMessage], 1]
    id: Annotated[str, 2]
    name: Annotated[str, 3]
    metadata: Annotated[dict[str, str], 4]
    creation_time: Annotated[Timestamp | None, 5]
    last_update_time: Annotated[Timestamp | None, 6]
    merged_entity_ids: Annotated[list[str], 7]
    policies: Annotated[list[str], 8]
    bucket_key: Annotated[str, 9]
    mfa_secrets: Annotated[dict[str, SecretMessage], 10]
    disabled: Annotated[bool, 11]
    namespace_id: Annotated[str, 12]


@dataclass(frozen=True, slots=True)
class _LocalAliases:
    aliases: Annotated[list[buckets.AliasMessage], 1]


def convert_entities(mount: HandbackMount, methods: dict[str, MFAMethod]) -> None:
    """Convert the entities. The first pass finds conflicts, so that the second holds only one bucket in memory."""
    namespace = mount.namespace
    claims = NameClaims(namespace)
    ids_by_bucket = defaultdict(list)
    for record in mount.scan(keys.ENTITY):
        with mount.item(f"entity/id/{record.name}", "entities", is_essential=True) as item:
            entity = item.decode(record, _ENTITY)
            report_unprintable_name(mount.handback, item, entity.name)
            item.count("entity_aliases", len(entity.aliases))
            claims.claim("", entity.name, entity.id)
            for alias in entity.aliases:
                claims.claim(alias.mount_accessor, _rename_alias(namespace, alias).name, entity.id)
            ids_by_bucket[buckets.compute_bucket_number(qualify_id(namespace, entity.id))].append(entity.id)
    # Two people would log in through a shared alias, so the entity that keeps it is disabled too.
    shared_ids = {holder_id for (scope, _, _), holder_id in claims.rivals.items() if scope}
    for number, entity_ids in ids_by_bucket.items():
        stored = (_ENTITY.decode(mount.require(keys.ENTITY + entity_id).peek()) for entity_id in entity_ids)
        entities = [_resolve_conflicts(mount, entity, claims, shared_ids) for entity in stored]
        _put_buckets(mount, number, entities, methods)
        mount.store.report_progress()


def _rename_alias(namespace: HandbackNamespace, alias: Alias) -> Alias:
    """Return an alias under the name that the target's auth method reports, as far as that is known."""
    mount = namespace.mounts_by_accessor.get(alias.mount_accessor)
    if mount is None or mount.entry.type != "ldap" or mount.entry.is_external:
        return alias
    config = LDAP_CONFIG.get(mount.view)
    name = config and derive_alias_name(config.settings, alias.name, is_openbao=namespace.handback.is_openbao)
    if not name or name == alias.name:
        return alias
    mount.report_change("login", f"its aliases are renamed to what {namespace.handback.product} calls their users")
    namespace.renamed_alias_accessors.add(alias.mount_accessor)
    return replace(alias, name=name)


def _resolve_conflicts(mount: HandbackMount, entity: Entity, claims: NameClaims, shared_ids: set[str]) -> Entity:
    """Return the entity in a form that the target does not merge with another."""
    renamed = (_rename_alias(mount.namespace, alias) for alias in entity.aliases)
    aliases = tuple(alias for alias in renamed if (alias.mount_accessor, alias.name, entity.id) not in claims.rivals)
    has_name_conflict = ("", entity.name, entity.id) in claims.rivals
    if not (has_name_conflict or entity.id in shared_ids or len(aliases) < len(entity.aliases)):
        return replace(entity, aliases=aliases)
    conflict = "its name" if has_name_conflict else "an alias"
    reason = f"{mount.handback.product} cannot tell {conflict} from another entity's, so it returns disabled"
    mount.omit(f"entity/id/{entity.id}", reason)
    name = (
        replace_conflicting_name(mount.namespace, "entity", entity.name, entity.id)
        if has_name_conflict
        else entity.name
    )
    return replace(entity, name=name, aliases=aliases, disabled=True)


def _put_buckets(mount: HandbackMount, number: int, entities: list[Entity], methods: dict[str, MFAMethod]) -> None:
    namespace = mount.namespace
    key = f"{_BUCKETS_PREFIX}{number}"
    local_key = f"{_LOCAL_BUCKETS_PREFIX}{number}"
    messages: dict[str, object] = {}
    local_messages: dict[str, object] = {}
    for entity in entities:
        entity_id = qualify_id(namespace, entity.id)
        buckets.report_new_ids(mount, "entity/id/", entity.id)
        messages[entity_id] = _EntityMessage(
            aliases=[buckets.build_alias(namespace, alias) for alias in entity.aliases if not alias.local],
            id=entity_id,
            name=entity.name,
            metadata=entity.metadata or {},
            creation_time=to_protobuf_time(entity.created),
            last_update_time=to_protobuf_time(entity.updated),
            merged_entity_ids=[qualify_id(namespace, merged_id) for merged_id in entity.merged_ids],
            policies=buckets.select_policies(entity.policies, entity.policies_as_given),
            bucket_key=key,
            mfa_secrets=mfa.convert_seeds(namespace, entity.id, methods),
            disabled=entity.disabled,
            namespace_id=namespace.namespace.id,
        )
        if local := [buckets.build_alias(namespace, alias, local_key) for alias in entity.aliases if alias.local]:
            local_messages[entity_id] = _LocalAliases(local)
    buckets.put_bucket(mount, key, "Entity", messages)
    buckets.put_bucket(mount, local_key, "LocalAliases", local_messages)
