"""Keep a person's logins on the entity that a SCIM client manages. See docs/design/access.md#scim."""

from typing import Final

import msgspec
import structlog

from strongroom_node.identity import entities, groups, scim
from strongroom_node.identity.keys import lowercase_name
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.identity.records import Alias, Entity
from strongroom_node.identity.scim import SCIMClient
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.internal.previous_alias import PREVIOUS_ALIAS_KEY
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_log = structlog.get_logger("identity")

_LOGIN_MERGE_GROUPS_MAX: Final = 1000
"""Memberships that a login moves: as many as a tenant's merge. More are left to an administrator."""


def require_unassigned_name(tx: Transaction, accessor: str, name: str) -> None:
    """Raise PermissionDenied if a provider has assigned this login name to a user whose alias has another one.

    An alias does not follow a rename while its user is disabled. A new entity would escape that user's restrictions.
    """
    user_ids = scim.list_users_by_external_login(tx, accessor, name)
    for user in (entities.get_by_name(tx, name), *(entities.get(tx, user_id) for user_id in user_ids)):
        if user is None or user.get_alias(accessor) is None:
            continue
        client = scim.get_owner(tx, "user", user.id)
        if user.disabled and (client is not None or tx.get(scim.DEACTIVATED + user.id) is not None):
            _log.warning("login rejected: a disabled SCIM user has its name", entity=user.id)
            raise PermissionDenied
        if _get_login_attribute(tx, accessor, user) == ("externalId" if user.id in user_ids else "userName"):
            raise PermissionDenied(
                "this user's alias has an earlier name; an administrator must run identity link-scim"
            )


def _get_login_attribute(source: StorageView | Transaction, accessor: str, user: Entity) -> str:
    """Return the attribute in which a provider has assigned an entity's login name on a mount, or ""."""
    client = scim.get_owner(source, "user", user.id)
    if (
        client is None
        or client.alias_mount_accessor != accessor
        or scim.is_unconfirmed(source, client, "user", user.id)
    ):
        return ""
    return client.alias_attribute


def has_new_claim(source: StorageView | Transaction, alias: Alias) -> bool:
    """Return whether an alias is named after the new user claim, so that no caller's former claim may select it."""
    if lowercase_name((alias.metadata or {}).get(PREVIOUS_ALIAS_KEY) or alias.name) != lowercase_name(alias.name):
        return True
    client = scim.get_owner(source, "user", alias.owner)
    resource = None if client is None else scim.get_resource(source, client, "user", alias.owner)
    if client is None or resource is None or resource.is_unconfirmed or client.alias_attribute != "externalId":
        return False
    return lowercase_name(resource.attributes.get("externalId", "")) == lowercase_name(alias.name)


def find_previous_entity(source: StorageView | Transaction, accessor: str, name: str) -> tuple[Entity, Alias] | None:
    """Return the entity and the alias that a login's former user claim names, or None."""
    entity = entities.get_by_alias(source, accessor, name) if name else None
    alias = None if entity is None else entity.get_alias(accessor)
    return (entity, alias) if entity is not None and alias is not None and alias.has_spelling(name) else None


def follow_previous_alias(
    tx: Transaction, mfa: MFAStore, accessor: str, name: str, previous_name: str, now: int
) -> None:
    """Make a login lead to the entity of its former user claim, by a rename or a merge.

    Raises PermissionDenied if neither is safe: with another entity, the person would escape their second factors.
    """
    if (match := find_previous_entity(tx, accessor, previous_name)) is None:
        return
    previous, previous_alias = match
    user = entities.get_by_alias(tx, accessor, name)
    alias = None if user is None else user.get_alias(accessor)
    if alias and (alias.owner == previous.id or (alias.metadata or {}).get(PREVIOUS_ALIAS_KEY) == previous_name):
        return  # an earlier login has followed it; a role with the former claim may have created another entity since
    if previous.disabled or (user is not None and user.disabled):
        raise PermissionDenied
    if has_new_claim(tx, previous_alias):
        raise PermissionDenied("the claim in previous_alias names an alias that already has a new user claim")
    if user is None:
        renamed = msgspec.structs.replace(previous_alias, name=name, exact_case_name="", updated=now)
        entities.put_alias(tx, previous, renamed, now)
        _log.info("alias renamed", accessor=accessor, alias=renamed.id)
        return
    client = scim.get_owner(tx, "user", user.id)
    # The merge precedes MFA. A token or a second factor that the user already has must not reach the other entity.
    if (
        client is None
        or client.alias_mount_accessor != accessor
        or any(each.metadata or each.mount_accessor != accessor for each in user.aliases)
        or mfa.has_any_secret(tx, user.id)
        or len(groups.list_direct_groups(tx, previous.id)) >= _LOGIN_MERGE_GROUPS_MAX
    ):
        raise PermissionDenied(f"an administrator must merge the earlier entity {previous.id} into {user.id}")
    if not scim.is_unconfirmed(tx, client, "user", previous.id):  # or a client could adopt an administrator's entity
        raise PermissionDenied(f"an administrator must link the earlier entity {previous.id} with identity link-scim")
    merge(tx, mfa, client, user, previous, now, takes_alias=False)
    _log.info("entity of a former user claim merged", entity=previous.id, into=user.id)


def merge(
    tx: Transaction, mfa: MFAStore, client: SCIMClient, user: Entity, duplicate: Entity, now: int, *, takes_alias: bool
) -> Entity:
    """Merge a person's second entity into their user, with the metadata that templates use. Raises BadRequest."""
    aliases = [alias for each in (duplicate, user) if (alias := each.get_alias(client.alias_mount_accessor))]
    kept_alias = (duplicate if takes_alias else user).get_alias(client.alias_mount_accessor)
    mfa.merge_entities(tx, user.id, [duplicate.id], keep_target_secrets=True)
    scim.delete_resource(tx, client, "user", duplicate.id)
    user = msgspec.structs.replace(user, metadata=(duplicate.metadata or {}) | (user.metadata or {}) or None)
    user = entities.merge(tx, user, [duplicate], frozenset([kept_alias.id] if kept_alias else []), now)
    custom_metadata = {key: value for each in aliases for key, value in (each.custom_metadata or {}).items()}
    if custom_metadata and (alias := user.get_alias(client.alias_mount_accessor)):
        user = entities.put_alias(tx, user, msgspec.structs.replace(alias, custom_metadata=custom_metadata), now)
    return user
