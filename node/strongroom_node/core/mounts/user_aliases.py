"""The entity alias of a deleted `userpass` user, which waits ten minutes for a replacement of that user.

The deadline is a field of the alias, so that it follows the alias into a snapshot. A task removes the alias, and so
does a later creation of the user, in case the task is paused or lost.
See docs/design/access.md#deleted-users-and-roles.
"""

from collections.abc import Iterable
from typing import Final

from msgspec.structs import replace

from strongroom_node.auth import registry as auth_registry
from strongroom_node.core.mounts.table import MountTable
from strongroom_node.core.mounts.trash import erase_mount_data
from strongroom_node.identity import blocked_users, entities, keys, scim
from strongroom_node.identity.records import Alias, Entity
from strongroom_node.identity.store import IdentityStore
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.internal.login_records import LoginRecords
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_storage.transaction import Transaction

RETENTION_SECONDS: Final = 600.0
"""A script or Terraform replaces a user within seconds, and a name rarely passes to another person this soon."""


class UserAliases:
    """The aliases of one namespace's local users. Each `tx` may be on any view."""

    def __init__(self, identity: IdentityStore, mounts: MountTable) -> None:
        self._identity = identity
        self._mounts = mounts

    def retain(self, tx: Transaction, mount: Mount, name: str) -> Alias | None:
        """Set the removal time of a deleted user's alias, and return the alias, unless it stays for good."""
        tx = tx.for_view(self._identity.view)
        blocked_users.delete(tx, mount.accessor, name)
        entity = entities.get_by_alias(tx, mount.accessor, name)
        if entity is None or (alias := entity.get_alias(mount.accessor)) is None:
            return None
        if self._must_stay(tx, entity, alias):
            self._set_removal_time(tx, entity, alias, 0)
            return None
        self._set_removal_time(tx, entity, alias, self._identity.now() + seconds_to_micros(RETENTION_SECONDS))
        return alias

    def claim(self, tx: Transaction, mount: Mount, name: str) -> str:
        """Settle a deleted namesake's alias before a user is stored. Return its entity's name if the user gets it."""
        tx = tx.for_view(self._identity.view)
        entity = entities.get_by_alias(tx, mount.accessor, name)
        if entity is None or (alias := entity.get_alias(mount.accessor)) is None or not alias.removal_time:
            return ""
        if alias.removal_time <= self._identity.now() and self.is_obsolete(tx, entity, alias):
            entities.remove_alias(tx, entity, alias.id, self._identity.now())
            return ""
        self._set_removal_time(tx, entity, alias, 0)
        return entity.name

    async def remove_expired(self, alias_id: str) -> None:
        """Remove an alias whose removal time has come, unless it is needed again."""
        with self._identity.view.transaction() as tx:
            entity = entities.get(tx, (tx.get(keys.ALIAS + alias_id) or b"").decode())
            alias = None if entity is None else next((each for each in entity.aliases if each.id == alias_id), None)
            if entity is None or alias is None:
                return
            if self.is_obsolete(tx, entity, alias):
                entities.remove_alias(tx, entity, alias.id, self._identity.now())
            else:
                self._set_removal_time(tx, entity, alias, 0)
        await tx.commit()

    def is_obsolete(self, tx: Transaction, entity: Entity, alias: Alias) -> bool:
        """Return whether an alias only waits for its removal time. Version 0.10 creates a user without clearing it."""
        if not alias.removal_time or self._find_user_path(tx, alias):
            return False
        return not self._must_stay(tx.for_view(self._identity.view), entity, alias)

    def prepare_deletion(self, tx: Transaction, entity: Entity) -> None:
        """Raise BadRequest if an entity's deletion would readmit a local user, because the entity is disabled.

        The user of an auth method in the trash cannot be deleted first, and is blocked instead.
        """
        if not entity.disabled:
            return
        if paths := [path for alias in entity.aliases if (path := self._find_user_path(tx, alias))]:
            raise BadRequest(
                f'the entity "{entity.name}" is disabled, and without it its user could log in again: '
                f"first delete {' and '.join(paths)}"
            )
        for mount in (entry.mount for entry in self._mounts.trash.list_entries() if entry.mount.is_auth):
            for alias in self._identity.list_trashed_aliases(tx, mount, entity):
                if self._find_user_path(tx, alias, mount):
                    blocked_users.put(tx.for_view(self._identity.view), alias)

    def block_former_users(self, tx: Transaction, former_entities: Iterable[Entity]) -> None:
        """Block the users who have no alias left after `tx` has changed their disabled entities."""
        tx = tx.for_view(self._identity.view)
        for alias in (*entity.aliases for entity in former_entities if entity.disabled):
            if entities.get_by_alias(tx, alias.mount_accessor, alias.name) is None and self._has_user(tx, alias):
                blocked_users.put(tx, alias)

    async def erase_blocks(self, mount: Mount) -> None:
        """Delete the blocks of an auth method that is being erased."""
        await erase_mount_data(self._identity.view.sub_view(blocked_users.build_directory(mount.accessor)))

    def _has_user(self, tx: Transaction, alias: Alias) -> bool:
        mount = self._mounts.get_by_accessor(alias.mount_accessor)
        is_provided = mount is not None and mount.type in blocked_users.PROVIDER_MOUNT_TYPES
        return is_provided or bool(self._find_user_path(tx, alias))

    def _find_user_path(self, tx: Transaction, alias: Alias, trashed_mount: Mount | None = None) -> str:
        """Return the API path of an alias's local user, or an empty string if there is none."""
        mount = trashed_mount or self._mounts.get_by_accessor(alias.mount_accessor)
        if mount is None or mount.is_external or mount.type not in auth_registry.BUILTIN:
            return ""
        path, records = auth_registry.load_auth_method(mount.type).token_records or ("", None)
        mount_tx = tx.for_view(self._identity.get_mount_view(mount))
        has_user = isinstance(records, LoginRecords) and records.has_local_user(mount_tx, alias.name)
        return mount.path + path + alias.name.lower() if has_user else ""

    def _set_removal_time(self, tx: Transaction, entity: Entity, alias: Alias, removal_time: int) -> None:
        if alias.removal_time != removal_time:
            aliases = tuple(
                replace(each, removal_time=removal_time) if each is alias else each for each in entity.aliases
            )
            entities.put(tx, entity, replace(entity, aliases=aliases))

    def _must_stay(self, tx: Transaction, entity: Entity, alias: Alias) -> bool:
        client = scim.get_owner(tx, "user", entity.id)
        if client is not None and client.alias_mount_accessor == alias.mount_accessor:
            return True  # the provider decides to whom the name belongs
        # The same person may be created again at any time, and a new entity would escape these restrictions.
        return entity.disabled or self._has_own_mfa_enforcement(entity)

    def _has_own_mfa_enforcement(self, entity: Entity) -> bool:
        """Return whether a login enforcement names an entity, or one of its groups."""
        direct_ids, inherited_ids = self._identity.list_group_ids(entity.id)
        identity_ids = {entity.id, *entity.merged_ids, *direct_ids, *inherited_ids}
        return any(
            not identity_ids.isdisjoint((*enforcement.identity_entity_ids, *enforcement.identity_group_ids))
            for enforcement in self._identity.mfa.iter_enforcements()
        )
