"""The alias names of LDAP users in the target.

We name an alias after the user's principal name or DN where the value of `userattr` may not be unique. The target uses
that value anyway, and OpenBao uses the bind name if it does not search. Under another name, a login would create a new
entity, and so escape the restrictions of its old one.
"""

from strongroom_node.handback.context import HandbackMount
from strongroom_node.handback.converters.identity.names import open_identity_store
from strongroom_node.handback.items import HandbackItem
from strongroom_node.identity import keys
from strongroom_node.identity.records import Entity
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.ldap.settings import Settings
from strongroom_node.takeover.errors import Omitted


def uses_search(settings: Settings) -> bool:
    """Return whether the target searches for a user's entry before it binds."""
    return settings.discoverdn or bool(settings.binddn and settings.bindpass)


def derive_alias_name(settings: Settings, name: str, *, is_openbao: bool) -> str | None:
    """Return the name that the target reports for the user of an alias, or None if only the directory knows it."""
    if settings.username_as_alias:
        return name
    is_principal_name = bool(settings.upndomain) and name.lower().endswith(f"@{settings.upndomain.lower()}")
    is_dn = "=" in name and name.lower().endswith(settings.userdn.lower())
    if is_openbao and not uses_search(settings):
        if settings.upndomain:
            return name if is_principal_name else None
        needs_escaping = not set(name).isdisjoint('#"+,;<=>\\')
        return name if is_dn else None if needs_escaping else f"{settings.userattr}={name},{settings.userdn}"
    if is_principal_name:
        by_attribute = {"userprincipalname": name, "samaccountname": name.rpartition("@")[0]}
        return by_attribute.get(settings.userattr.lower())
    return None if is_dn else name


def check_aliases(mount: HandbackMount, item: HandbackItem, settings: Settings) -> None:
    """Report the aliases whose name in the target is unknown. Raise Omitted if one's entity may restrict its user."""
    store = open_identity_store(mount.namespace)
    accessor = mount.entry.accessor
    for record in mount.namespace.scan(f"identity/{keys.ALIAS_NAME}{accessor}/", include_processed=True):
        entity = store.read_entity_uncached(keys.unpack_pair(record.peek())[1])
        alias = None if entity is None else entity.get_alias(accessor)
        if entity is None or alias is None:
            continue
        if derive_alias_name(settings, alias.name, is_openbao=mount.handback.is_openbao) is None:
            problem = f"{mount.handback.product} has another name for the alias of the entity {entity.id}"
            if _may_restrict(store, entity):
                raise Omitted(f"{problem}, whose restrictions a login would escape: rename such aliases there first")
            mount.namespace.renamed_alias_accessors.add(alias.mount_accessor)
            mount.report_change("login", "some users get a new entity, because the target names aliases differently")
    if settings.upndomain and not settings.username_as_alias and settings.userattr.lower() == "samaccountname":
        item.report_change("a user whose principal name does not start with their sAMAccountName gets a new entity")


def _may_restrict(store: IdentityStore, entity: Entity) -> bool:
    """Return whether a new entity could have more access. Any policy can deny; a login restores external groups."""
    direct_ids, _ = store.list_group_ids(entity.id)
    own_ids = {entity.id, *entity.merged_ids}
    return (
        entity.disabled
        or bool(entity.policies)
        or any(group is not None and group.type == "internal" for group in map(store.get_group, direct_ids))
        or any(own_ids.intersection(enforcement.identity_entity_ids) for enforcement in store.mfa.iter_enforcements())
    )
