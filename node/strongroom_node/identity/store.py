"""Look up entities and their policies for requests, and update them at login."""

import sys
from collections.abc import Callable, Container, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Any, Final, NamedTuple

import msgspec
import structlog

from strongroom_cluster.write_tracker import wait_for_seen_writes
from strongroom_node.identity import (
    alias_index,
    alias_metadata,
    blocked_users,
    entities,
    groups,
    keys,
    memberships,
    mount_aliases,
    offboarding,
    scim,
    scim_users,
)
from strongroom_node.identity.mfa.store import MFAStore
from strongroom_node.identity.records import Alias, Entity, Group, decode_entity, decode_group
from strongroom_node.policy.template import AliasContext, GroupContext, IdentityContext
from strongroom_node.sdk.diagnosis.notes import note_failure
from strongroom_node.sdk.errors import PermissionDenied, TooManyRequests
from strongroom_node.sdk.internal.previous_alias import JWT_MOUNT_TYPES, PREVIOUS_ALIAS_KEY
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.validation import lower_case
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, seconds_to_micros
from strongroom_storage.cache_budget import CacheBudget
from strongroom_storage.scope import Scope
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

ENTITY_CACHE_BYTES_MAX: Final = 64 << 20
"""Memory budget of the whole `ResolvedEntity` cache: enough for 20,000 entities with one alias and a few groups."""
_ENTITY_BYTES: Final = 1000
"""Estimated size of a cache entry without its template values and policy names."""

_log = structlog.get_logger("identity")


@dataclass(frozen=True, slots=True)
class ResolvedEntity:
    """The entity data that a request needs: whether it is active, its policies and its template values."""

    is_active: bool
    policies: tuple[str, ...] = ()
    context: IdentityContext | None = None
    merged_ids: tuple[str, ...] = ()
    tokens_valid_from: int = 0
    """Unix seconds. A token issued earlier for this entity ID belongs to a deleted entity that had the same ID."""
    generation: int = 0
    """How often the resolved ID was offboarded. A token is valid only if it carries this number."""

    def estimate_bytes(self) -> int:
        """Estimate the size of this entity's cache entry."""
        name_bytes = sum(map(sys.getsizeof, (*self.policies, *self.merged_ids)))
        return _ENTITY_BYTES + name_bytes + (0 if self.context is None else self.context.estimate_bytes())


_UNKNOWN_ENTITY: Final = ResolvedEntity(is_active=False)


class _CacheEntry:
    """A cached `ResolvedEntity` with the inputs it was computed from; valid at `generation`."""

    __slots__ = ("entity", "generation", "membership_index", "resolved")

    def __init__(self, entity: Entity | None, membership_index: int, resolved: ResolvedEntity) -> None:
        self.entity = entity
        self.membership_index = membership_index
        self.resolved = resolved
        self.generation = -1


def create_entity_budget() -> CacheBudget:
    """Create the budget for the resolved entities of all namespaces."""
    return CacheBudget(ENTITY_CACHE_BYTES_MAX, _reset_use)


def _reset_use(cache: dict[str, Any], entity_id: str) -> bool:
    """Make the next use of an entity validate it, which restores its generation. A guest's entry has no such mark."""
    cached = cache[entity_id]
    if not isinstance(cached, _CacheEntry) or cached.generation == -1:
        return False
    cached.generation = -1
    return True


class _AliasLogin(NamedTuple):
    """What a login reports about its alias."""

    exact_case_name: str
    metadata: dict[str, str] | None
    custom_metadata: dict[str, str]
    previous_name: str
    defers_metadata: bool


class IdentityStore:
    """Entities, aliases and groups under `identity/`.

    Each `ResolvedEntity` is cached. The storage backend's epoch is a counter that changes with every write.
    While the epoch is unchanged, the cache needs no validation. Otherwise, the change counter
    `generation("identity")` shows whether any identity record has changed, and only then are the entity's own records
    checked. A change to a group (`generation("groups")`) invalidates the whole cache. `now` returns Unix seconds.
    """

    def __init__(
        self,
        scope: Scope,
        now: Callable[[], float],
        budget: CacheBudget | None = None,
        ancestors: tuple[StorageView, ...] = (),
        tenant: str = "",
    ) -> None:
        """Create the store without reading any records, because the barrier may still be sealed.

        `ancestors` are the `identity/` views of the ancestor namespaces, whose entities and groups may be members of
        this namespace's groups. The cached entities count against the share of `budget` that belongs to `tenant`.
        """
        self.ancestors = ancestors
        self._budget = budget or create_entity_budget()
        self._tenant = tenant
        self._guest_cache: dict[str, tuple[ResolvedEntity, tuple[int, int], ResolvedEntity]] = {}
        self.oidc = scope.view("oidc/")  # outside identity/, so OIDC codes do not invalidate the cache
        self._scope = scope
        self.view = scope.view("identity/")
        self.mfa = MFAStore(scope, now)
        self._clock = now
        self._cache: dict[str, _CacheEntry] = {}
        self._epoch = self._generation = self._groups_generation = -1

    def now(self) -> int:
        """Return the current time in microseconds since the epoch."""
        return seconds_to_micros(self._clock())

    # --- queries from the request pipeline -----------------------------------------------------------

    def is_active(self, entity_id: str) -> bool:
        """Return False if the entity is disabled or deleted, in which case its tokens are unusable."""
        return self.resolve(entity_id).is_active

    def get_generation(self, entity_id: str) -> int:
        """Return how often exactly this ID was offboarded. A credential is valid only while this is unchanged."""
        record = offboarding.get(self.view, entity_id)
        return 0 if record is None else record.generation

    def is_current(self, entity_id: str, generation: int) -> bool:
        """Return whether an entity is active, and was not offboarded since `get_generation` returned this number."""
        entity = self.resolve(entity_id)
        return entity.is_active and entity.generation == generation

    def get_policies(self, entity_id: str) -> tuple[str, ...]:
        """Return the sorted policies of the entity and all its groups."""
        return self.resolve(entity_id).policies

    def get_template_context(self, entity_id: str) -> IdentityContext | None:
        """Return the entity's values for policy templates."""
        return self.resolve(entity_id).context

    def get_entity_info(self, entity_id: str) -> dict[str, Any] | None:
        """Return the entity data that engines may see."""
        entity = self.get_entity(entity_id)
        if entity is None:
            return None
        field_names = ("id", "name", "mount_accessor", "mount_type", "metadata", "custom_metadata")
        return {
            "id": entity.id,
            "name": entity.name,
            "disabled": entity.disabled,
            "metadata": dict(entity.metadata or {}),
            "aliases": [{name: getattr(alias, name) for name in field_names} for alias in entity.aliases],
            "groups": [
                {"id": group.id, "name": group.name, "metadata": dict(group.metadata or {})}
                for group in self.list_groups(entity.id)
            ],
        }

    async def ensure_entity(
        self,
        mount: Mount,
        alias_name: str,
        metadata: Mapping[str, str] | None = None,
        group_aliases: Sequence[str] | None = None,
        *,
        is_user_input: bool = False,
        former_names: Sequence[str] = (),
        custom_metadata: Mapping[str, str] | None = None,
        groups_to_leave: Container[str] | None = None,
        role: str = "",
        defers_metadata: bool = False,
    ) -> str:
        """Return the ID of the entity that has this alias on the mount, creating the entity if needed.

        An alias under one of `former_names` is renamed to `alias_name` if its last login had the same metadata, because
        equal metadata shows that it is the same user. `custom_metadata` is merged into the alias's custom metadata.
        `groups_to_leave` limits the removals from external groups to these IDs. New memberships record `role`.
        An existing alias keeps its metadata with `defers_metadata`, or if its entity is disabled.

        Writes only if the alias is new, or its metadata or external groups have changed. A name that the user typed
        (`is_user_input`) is matched case-insensitively. For any other name, raises PermissionDenied if the auth method
        previously reported it in a different letter case, unless a takeover carried the alias.
        """
        new_metadata = dict(metadata or {}) or None
        exact_case_name = "" if is_user_input else alias_name
        previous_name = (metadata or {}).get(PREVIOUS_ALIAS_KEY, "") if mount.type in JWT_MOUNT_TYPES else ""
        if (previous := scim_users.find_previous_entity(self.view, mount.accessor, previous_name)) and previous[
            0
        ].disabled:
            raise PermissionDenied  # a new user claim must not readmit a person who was offboarded
        existing = self.get_entity_by_alias(mount.accessor, alias_name)
        alias = None if existing is None else existing.get_alias(mount.accessor)
        if alias is not None and alias_index.has_outdated_entry(self.view, alias):
            await self._reindex_alias(alias)
        login = _AliasLogin(exact_case_name, new_metadata, dict(custom_metadata or {}), previous_name, defers_metadata)
        if (
            existing is not None
            and alias is not None
            and alias == _apply_login_to_alias(existing, alias, login)
            and not self._has_group_changes(mount, existing.id, group_aliases, groups_to_leave)
        ):
            return existing.id
        with self.view.transaction() as tx:
            if previous_name:
                scim_users.follow_previous_alias(tx, self.mfa, mount.accessor, alias_name, previous_name, self.now())
            else:
                self._rename_alias(tx, mount, alias_name, former_names, new_metadata)
            entity = self._record_login(tx, mount, alias_name, login)
            if not entity.disabled:  # its login will be rejected
                memberships.set_external_groups(tx, mount.accessor, entity.id, group_aliases, groups_to_leave, role)
        if not await tx.commit():
            # A concurrent login wrote the same data; wait until it is applied and readable.
            await wait_for_seen_writes()
        return entity.id

    def is_login_admitted(self, accessor: str, alias_name: str, former_names: Sequence[str]) -> bool:
        """Return False if a SCIM client rejects the unprovisioned logins on a mount, and this login is one."""
        if not scim.is_provisioning_required(self.view, accessor):
            return True
        holders = (self.get_entity_by_alias(accessor, name) for name in (alias_name, *former_names))
        entity = next(filter(None, holders), None)
        return entity is not None and scim.is_provisioned(self.view, entity.id)

    async def _reindex_alias(self, alias: Alias) -> None:
        with suppress(TooManyRequests):  # the login must work in a namespace that has no space left for a longer key
            with self.view.transaction() as tx:
                if alias_index.find_entry(tx, alias.mount_accessor, alias.name) == (alias.id, alias.owner):
                    alias_index.put_entry(tx, alias)
            await tx.commit()

    async def sync_external_groups(
        self,
        mount: Mount,
        entity_id: str,
        group_aliases: Sequence[str] | None,
        *,
        groups_to_leave: Container[str] | None = None,
        role: str = "",
    ) -> None:
        """Synchronize an entity's external groups with those that a mount reports. Ignore a deleted entity."""
        entity = self.get_entity(entity_id)
        if entity is None or not self._has_group_changes(mount, entity.id, group_aliases, groups_to_leave):
            return
        with self.view.transaction() as tx:
            if entities.get(tx, entity.id) is not None:
                memberships.set_external_groups(tx, mount.accessor, entity.id, group_aliases, groups_to_leave, role)
        if not await tx.commit():
            await wait_for_seen_writes()

    async def update_alias_metadata(self, entity_id: str, update: alias_metadata.MetadataUpdate) -> None:
        """Write the metadata that `ensure_entity` has deferred. Ignore a deleted entity."""
        if (entity := self.get_entity(entity_id)) is None:
            return
        with self.view.transaction() as tx:
            alias_metadata.write(tx, entity.id, update, self.now())
        if not await tx.commit():
            await wait_for_seen_writes()

    def preview_groups(
        self, context: IdentityContext, mount: Mount, update: memberships.GroupUpdate
    ) -> IdentityContext:
        """Return an entity's context with the direct and inherited groups that it would have after an update."""
        ids_to_join, ids_to_leave = memberships.compute_external_changes(
            self.view, mount.accessor, context.id, update.names_to_join, update.ids_to_leave
        )
        group_ids = {*groups.list_direct_groups(self.view, context.id), *ids_to_join}.difference(ids_to_leave)
        group_ids.update(groups.list_ancestors(self.view, group_ids))
        member_groups = filter(None, map(self.get_group, sorted(group_ids)))
        return replace(context, groups=tuple(map(_build_group_context, member_groups)))

    def _has_group_changes(
        self, mount: Mount, entity_id: str, group_aliases: Sequence[str] | None, only: Container[str] | None = None
    ) -> bool:
        return any(memberships.compute_external_changes(self.view, mount.accessor, entity_id, group_aliases, only))

    def _rename_alias(
        self, tx: Transaction, mount: Mount, name: str, former_names: Sequence[str], metadata: dict[str, str] | None
    ) -> None:
        """Rename a caller's alias to the current name, unless an alias with that name exists.

        An alias under one of `former_names` is the caller's if its metadata matches, ignoring case. Otherwise a user
        could escape their entity's deny policies by typing their name in a different case.
        """
        current = entities.get_by_alias(tx, mount.accessor, name)
        for former_name in former_names:
            entity = entities.get_by_alias(tx, mount.accessor, former_name)
            alias = None if entity is None else entity.get_alias(mount.accessor)
            if entity is None or alias is None:
                continue
            if current is None and _is_same_caller(alias, metadata):
                now = self.now()
                renamed = msgspec.structs.replace(alias, name=name, exact_case_name="", updated=now)
                entities.put_alias(tx, entity, renamed, now)
                _log.info("alias renamed", mount=mount.path, alias=alias.id)
                return

    def _record_login(self, tx: Transaction, mount: Mount, name: str, login: _AliasLogin) -> Entity:
        now = self.now()
        exact_case_name = login.exact_case_name
        entity = entities.get_by_alias(tx, mount.accessor, name)
        if entity is None:
            scim_users.require_unassigned_name(tx, mount.accessor, name)
            self._require_unblocked_user(tx, mount, name)
            entity = entities.build_entity(tx, now)
        alias = entity.get_alias(mount.accessor)
        if alias is None:
            alias = entities.build_alias(entity.id, mount.accessor, mount.type, name, now)
            alias = msgspec.structs.replace(alias, local=mount.local)
        elif exact_case_name and not alias.has_spelling(exact_case_name) and not scim.awaits_first_login(tx, alias):
            # Names are case-insensitive, as in Vault. If an auth method distinguishes callers by case, one of them
            # would get the other's permissions. Until the first login, the operator's spelling is the expected one.
            _log.warning(
                "login rejected: the name differs from an existing alias only in case", mount=mount.path, alias=alias.id
            )
            raise PermissionDenied("the name conflicts with an existing alias that differs only in case")
        updated_alias = _apply_login_to_alias(entity, alias, login)
        if updated_alias in entity.aliases:
            return entity
        return entities.put_alias(tx, entity, msgspec.structs.replace(updated_alias, updated=now), now)

    def is_user_blocked(self, source: StorageView | Transaction, mount: Mount, name: str) -> bool:
        """Return whether a user without an alias has lost it from an entity that is still disabled.

        A local user stays blocked after that entity's deletion.
        """
        if not (entity_id := blocked_users.find_entity_id(source, mount.accessor, name)):
            return False
        entity = self.get_entity(entity_id)
        return mount.type not in blocked_users.PROVIDER_MOUNT_TYPES if entity is None else entity.disabled

    def _require_unblocked_user(self, tx: Transaction, mount: Mount, name: str) -> None:
        if self.is_user_blocked(tx, mount, name):
            note_failure(
                "The credential is valid, but the user's entity was disabled when it lost its alias.",
                "Enable that entity, or create an alias for the user.",
            )
            raise PermissionDenied

    async def delete_mount_aliases(self, mount: Mount, *, is_obsolete: mount_aliases.AliasFilter | None = None) -> None:
        """Delete the aliases of a mount that is being disabled. Their entities and groups remain."""
        backup = self._get_alias_backup(mount)
        await mount_aliases.delete_aliases(self.view, mount.accessor, backup, self.now(), is_obsolete=is_obsolete)

    async def restore_mount_aliases(self, mount: Mount) -> None:
        """Undo `delete_mount_aliases`, before the mount serves logins again."""
        await mount_aliases.restore_aliases(self.view, self._get_alias_backup(mount), self.now())

    def list_trashed_aliases(self, tx: Transaction, mount: Mount, entity: Entity) -> list[Alias]:
        """Return the aliases that an entity would get back with a mount from the trash."""
        return mount_aliases.list_aliases(tx.for_view(self._get_alias_backup(mount)), entity)

    def _get_alias_backup(self, mount: Mount) -> StorageView:
        return self.get_mount_view(mount).sub_view(mount_aliases.BACKUP_PREFIX)

    def get_mount_view(self, mount: Mount) -> StorageView:
        """Return an auth method's storage, to check how it names its aliases."""
        return self._scope.view(mount.storage_prefix)

    def count_entities(self) -> int:
        """Return the number of entities."""
        return self.view.count(keys.ENTITY)

    # --- reading -------------------------------------------------------------------------------------

    def get_entity_ignoring_merges(self, entity_id: str) -> Entity | None:
        """Return the entity with exactly this ID, without following merges."""
        return self.view.get_cached(keys.ENTITY + entity_id, decode_entity) if keys.is_id(entity_id) else None

    def read_entity_uncached(self, entity_id: str) -> Entity | None:
        """Read an entity without caching it, for list responses.

        Caching thousands of entities would evict those in use, and prolong garbage collections.
        """
        packed = self.view.get(keys.ENTITY + entity_id)
        return None if packed is None else decode_entity(packed)

    def get_entity(self, entity_id: str) -> Entity | None:
        """Return an entity by its ID or by the ID of an entity merged into it, which tokens may still carry."""
        entity = self.get_entity_ignoring_merges(entity_id)
        if entity is None and keys.is_id(entity_id):
            target = self.view.get(keys.ENTITY_MERGED + entity_id)
            if target is not None:
                return self.view.get_cached(keys.ENTITY + target.decode(), decode_entity)
        return entity

    def get_entity_by_name(self, name: str) -> Entity | None:
        """Return the entity with this name, or None."""
        index_entry = self.view.get(keys.ENTITY_NAME + keys.encode_name(name))
        return None if index_entry is None else self.get_entity(keys.unpack_pair(index_entry)[0])

    def get_entity_by_alias(self, accessor: str, name: str) -> Entity | None:
        """Return the entity that has this alias name on the mount, or None."""
        index_entry = alias_index.find_entry(self.view, accessor, name)
        return None if index_entry is None else self.get_entity(index_entry[1])

    def get_entity_by_alias_id(self, alias_id: str) -> Entity | None:
        """Return the entity that has the alias with this ID, or None."""
        owner_id = self.view.get(keys.ALIAS + alias_id) if keys.is_id(alias_id) else None
        return None if owner_id is None else self.get_entity(owner_id.decode())

    def get_group(self, group_id: str) -> Group | None:
        """Return the group with this ID, or None."""
        return self.view.get_cached(keys.GROUP + group_id, decode_group) if keys.is_id(group_id) else None

    def get_group_by_name(self, name: str) -> Group | None:
        """Return the group with this name, or None."""
        index_entry = self.view.get_cached(keys.GROUP_NAME + keys.encode_name(name), keys.unpack_pair)
        return None if index_entry is None else self.get_group(index_entry[0])

    def get_group_by_alias(self, accessor: str, name: str) -> Group | None:
        """Return the external group that has this alias name on the mount, or None."""
        index_entry = self.view.get(f"{keys.GROUP_ALIAS_NAME}{accessor}/{keys.encode_name(name)}")
        return None if index_entry is None else self.get_group(keys.unpack_pair(index_entry)[1])

    def get_group_by_alias_id(self, alias_id: str) -> Group | None:
        """Return the external group that has the alias with this ID, or None."""
        owner_id = self.view.get(keys.GROUP_ALIAS + alias_id) if keys.is_id(alias_id) else None
        return None if owner_id is None else self.get_group(owner_id.decode())

    def list_group_ids(self, entity_id: str) -> tuple[list[str], list[str]]:
        """Return the IDs of an entity's direct groups and of its inherited groups."""
        direct = groups.list_direct_groups(self.view, entity_id)
        direct_ids = frozenset(direct)
        return direct, [group_id for group_id in groups.list_ancestors(self.view, direct) if group_id not in direct_ids]

    def list_groups(self, entity_id: str) -> list[Group]:
        """Return all direct and inherited groups of an entity."""
        direct_ids, inherited_ids = self.list_group_ids(entity_id)
        return [group for group_id in (*direct_ids, *inherited_ids) if (group := self.get_group(group_id)) is not None]

    # --- cached entity status ------------------------------------------------------------------------

    def resolve_guest(self, guest: ResolvedEntity) -> ResolvedEntity:
        """Resolve a guest: an entity of an ancestor namespace. `guest` is its resolved form in the parent namespace.

        The result adds the entity's groups in this namespace, and has only the policies of those groups.
        """
        context = guest.context
        if context is None:
            return guest
        generations = self._scope.generation("identity"), self._scope.generation("groups")
        cached = self._guest_cache.get(context.id)
        if cached is not None and cached[0] is guest and cached[1] == generations:
            return cached[2]
        group_ids = list_guest_group_ids(self.view, guest)
        member_groups = [group for group_id in group_ids if (group := self.get_group(group_id)) is not None]
        if member_groups:
            context = replace(context, groups=(*context.groups, *map(_build_group_context, member_groups)))
        policies = tuple(sorted({name for group in member_groups for name in group.policies or ()}))
        resolved = replace(guest, policies=policies, context=context)
        self._budget.put(
            self._guest_cache, context.id, (guest, generations, resolved), resolved.estimate_bytes(), self._tenant
        )
        return resolved

    def resolve(self, entity_id: str) -> ResolvedEntity:
        """Return an entity's status, policies and template values. The same object is returned until they change."""
        epoch = self._scope.backend.epoch
        if epoch != self._epoch:
            groups_generation = self._scope.generation("groups")
            if groups_generation != self._groups_generation:
                self._cache.clear()
            self._epoch, self._groups_generation = epoch, groups_generation
            self._generation = self._scope.generation("identity")
        cached = self._cache.get(entity_id)
        if cached is not None and cached.generation == self._generation:
            return cached.resolved
        entity = self.get_entity(entity_id)
        membership_index = (
            0 if entity is None else self.view.get_modify_index(keys.ENTITY_MEMBERSHIP_MARKER + entity.id)
        )
        if cached is None or cached.entity is not entity or cached.membership_index != membership_index:
            resolved = _UNKNOWN_ENTITY if entity is None else self._resolve_entity(entity, entity_id)
            cached = _CacheEntry(entity, membership_index, resolved)
            self._budget.put(self._cache, entity_id, cached, cached.resolved.estimate_bytes(), self._tenant)
        cached.generation = self._generation
        return cached.resolved

    def _resolve_entity(self, entity: Entity, requested_id: str) -> ResolvedEntity:
        entity_groups = self.list_groups(entity.id)
        policies = sorted({*entity.policies, *(name for group in entity_groups for name in group.policies or ())})
        context = IdentityContext(
            id=entity.id,
            name=entity.name,
            metadata=entity.metadata or {},
            aliases=tuple(
                AliasContext(
                    id=alias.id,
                    name=alias.name,
                    mount_accessor=alias.mount_accessor,
                    metadata=alias.metadata or {},
                    custom_metadata=alias.custom_metadata or {},
                )
                for alias in entity.aliases
            ),
            groups=tuple(map(_build_group_context, entity_groups)),
        )
        tokens_valid_from = entity.created // MICROSECONDS if entity.is_imported else 0
        generation = self.get_generation(requested_id)  # an ID that was merged into the entity keeps its own
        return ResolvedEntity(
            not entity.disabled, tuple(policies), context, entity.merged_ids, tokens_valid_from, generation
        )


def list_guest_group_ids(view: StorageView, guest: ResolvedEntity) -> list[str]:
    """Return the groups in a namespace's `identity/` view that an ancestor's entity belongs to, directly or not."""
    if guest.context is None:
        return []
    entity_ids = (guest.context.id, *guest.merged_ids)
    direct_ids = {group_id for entity_id in entity_ids for group_id in groups.list_direct_groups(view, entity_id)}
    if not view.list_page(keys.GROUP_PARENT, limit=1):  # saves one seek for each of the entity's groups
        return sorted(direct_ids)
    return sorted(
        direct_ids.union(groups.list_ancestors(view, [*direct_ids, *(group.id for group in guest.context.groups)]))
    )


def _build_group_context(group: Group) -> GroupContext:
    return GroupContext(id=group.id, name=group.name, metadata=group.metadata or {})


def _apply_login_to_alias(entity: Entity, alias: Alias, login: _AliasLogin) -> Alias:
    is_new = entity.get_alias(alias.mount_accessor) is None  # its entity is new too, and has no tokens
    if is_new or not (login.defers_metadata or entity.disabled):
        alias = alias_metadata.apply(alias, login.metadata, login.custom_metadata)
    elif login.previous_name:  # without this mark, another caller's former claim could select the renamed alias
        alias = alias_metadata.apply(alias, {**(alias.metadata or {}), PREVIOUS_ALIAS_KEY: login.previous_name}, None)
    exact_case_name = "" if alias.is_carried else login.exact_case_name  # or each change of case would cost a write
    return msgspec.structs.replace(alias, exact_case_name=exact_case_name)


def _is_same_caller(alias: Alias, metadata: Mapping[str, str] | None) -> bool:
    """Return whether a login has the metadata of an alias's last login.

    Vault stores other keys than we do, and none before the first login, so a carried alias only must not contradict.
    """
    stored, current = _lowercase_values(alias.metadata), _lowercase_values(metadata)
    if alias.is_carried:
        return all(stored.get(name, value) == value for name, value in current.items())
    return stored == current


def _lowercase_values(metadata: Mapping[str, str] | None) -> dict[str, str]:
    return {name: lower_case(value) for name, value in (metadata or {}).items()}
