"""Compare the logins on a client's auth method with the users that it has provisioned."""

from collections.abc import AsyncIterator
from typing import Final

from strongroom_node.identity import keys, scim, scim_users
from strongroom_node.identity.records import Entity
from strongroom_node.identity.scim import SCIMClient
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.internal.previous_alias import JWT_MOUNT_TYPES, PREVIOUS_ALIAS_KEY
from strongroom_storage.view import StorageView

_PAGE_SIZE: Final = 1000
_UNTRACED_MOUNT_TYPES: Final = frozenset({"okta", "radius", "userpass"})
"""Their logins leave no trace in an alias."""


async def iter_names(view: StorageView, prefix: str) -> AsyncIterator[str]:
    """Yield any number of names below a prefix, without blocking other requests."""
    after = ""
    while page := view.list_page(prefix, after, _PAGE_SIZE):
        after = page[-1]
        async for name in iter_time_sliced(page):
            yield name


async def iter_alias_owners(view: StorageView, index_prefix: str, client: SCIMClient) -> AsyncIterator[str]:
    """Yield the IDs of the entities or groups that have an alias on the client's auth method."""
    if client.alias_mount_accessor:
        prefix = f"{index_prefix}{client.alias_mount_accessor}/"
        async for name in iter_names(view, prefix):
            if (index_entry := view.get(prefix + name)) is not None:
                yield keys.unpack_pair(index_entry)[1]


def get_expected_name(store: IdentityStore, client: SCIMClient, user: Entity) -> str:
    """Return the login name that the provider has assigned to a user, or ""."""
    resource = scim.get_resource(store.view, client, "user", user.id)
    if resource is None or resource.is_unconfirmed or not client.alias_mount_accessor:
        return ""
    return client.select_alias_name(user.name, resource.attributes)


def find_duplicate(store: IdentityStore, client: SCIMClient, user: Entity) -> Entity | None:
    """Return an enabled entity that no provider has written, and that has a user's expected or previous login name."""
    alias = user.get_alias(client.alias_mount_accessor)
    names = [get_expected_name(store, client, user)]
    if alias is not None and alias.mount_type in JWT_MOUNT_TYPES:
        previous_name = (alias.metadata or {}).get(PREVIOUS_ALIAS_KEY, "")
        previous = scim_users.find_previous_entity(store.view, alias.mount_accessor, previous_name)
        if previous is not None and not scim_users.has_new_claim(store.view, previous[1]):
            names.append(previous_name)
    for name in filter(None, names):
        if alias is not None and alias.name == name:
            continue
        holder = store.get_entity_by_alias(client.alias_mount_accessor, name)
        if holder is None or holder.id == user.id or holder.disabled:
            continue
        if not scim.is_provisioned(store.view, holder.id) or scim.is_unconfirmed(store.view, client, "user", holder.id):
            return holder
    return None


def is_unmatched(store: IdentityStore, client: SCIMClient, user: Entity) -> bool:
    """Return whether no login has led to a user's entity, or the person's logins have also led to another one."""
    if not client.alias_mount_accessor:
        return not user.aliases
    alias = user.get_alias(client.alias_mount_accessor)
    if alias is None or find_duplicate(store, client, user) is not None:
        return True
    return not (alias.exact_case_name or alias.metadata or alias.mount_type in _UNTRACED_MOUNT_TYPES)
