"""Keep a person's logins on the entity that a SCIM client manages. See ADR 0114."""

from typing import Final

import msgspec

from strongroom_node.identity import entities, groups, scim
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.identity.records import Entity
from strongroom_node.identity.scim import SCIMClient
from strongroom_node.sdk.errors import PermissionDenied
from strongroom_node.sdk.internal._previous_alias import PREVIOUS_ALIAS_KEY
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_LOGIN_MERGE_GROUPS_MAX: Final = 1000
"""Memberships that a login moves: as many as a tenant's merge. More are left to an administrator's link."""


def is_name_of_disabled_user(tx: Transaction, accessor: str, name: str) -> bool:
    """Return whether a disabled or deleted user of a mount has this `userName`. Its alias does not follow a rename."""
    user = entities.get_by_name(tx, name)
    if user is None or not user.disabled or user.get_alias(accessor) is None:
        return False
    return scim.get_owner(tx, "user", user.id) is not None or tx.get(scim.DEACTIVATED + user.id) is not None


def plan_login_merge(
    source: StorageView | Transaction, accessor: str, name: str, previous_name: str
) -> tuple[SCIMClient, Entity, Entity] | None:
    """Return a client, its user, and the entity of a login's former user claim that is merged into it, or None.

    An administrator must have linked that entity to the client, which could therefore make the same merge by a rename.
    Raises PermissionDenied if the entity is disabled: a new user claim must not readmit a person who was offboarded.
    """
    previous = entities.get_by_alias(source, accessor, previous_name)
    alias = None if previous is None else previous.get_alias(accessor)
    if previous is None or alias is None or not alias.has_spelling(previous_name):
        return None
    user = entities.get_by_alias(source, accessor, name)
    if user is None or user.id == previous.id:
        return None
    if previous.disabled:
        raise PermissionDenied
    client = scim.get_owner(source, "user", user.id)
    if client is None or not scim.is_unconfirmed(source, client, "user", previous.id):
        return None
    user_alias = user.get_alias(accessor)
    is_mergeable = (
        client.alias_mount_accessor == accessor
        and not user.disabled
        and user_alias is not None
        and user_alias.exact_case_name in {"", name}  # or the user is another person, and the login is rejected
        and PREVIOUS_ALIAS_KEY not in (alias.metadata or {})  # or its name is another person's value of the new claim
        and not any(user.get_alias(other.mount_accessor) for other in previous.aliases if other.id != alias.id)
        and len(groups.list_direct_groups(source, previous.id)) < _LOGIN_MERGE_GROUPS_MAX
    )
    return (client, user, previous) if is_mergeable else None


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
