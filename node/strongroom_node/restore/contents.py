"""Copy the current credentials of one namespace into its restored state. No mount is removed, served or torn down."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import Final

from msgspec.structs import replace

from strongroom_node.core.approvals import store as approvals
from strongroom_node.core.mounts import external
from strongroom_node.core.mounts.table import BUILT_IN_PATHS, TABLE_PREFIXES, MountTable
from strongroom_node.core.mounts.trash import TrashedMount
from strongroom_node.core.wrapping import SIGNING_KEY_PATH
from strongroom_node.expiration.tasks import TaskStore
from strongroom_node.external_keys import records as external_keys
from strongroom_node.identity.mount_aliases import BACKUP_PREFIX, ENTITY_ALIAS_PREFIX, restore_aliases
from strongroom_node.identity.restore import keep_people
from strongroom_node.lease_index.index import LeaseIndex
from strongroom_node.namespaces.deletion import SESSION_DIRECTORIES
from strongroom_node.namespaces.tokens import revoke_batch_tokens
from strongroom_node.namespaces.tree import NamespaceTree
from strongroom_node.policy.store import ACL_PREFIX, EXPIRY_PREFIX, PASSWORD_PREFIX
from strongroom_node.restore.placement import LATER_SUFFIX, RESTORED_SUFFIX, PathClaims
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.sdk.restore.rules import RestoreRules
from strongroom_node.sdk.restore.states import Outcome, RestoreStates
from strongroom_node.tokens import roles as token_roles
from strongroom_storage.scope import CHANGE_MARKER_PREFIX

type FindRules = Callable[[Mount], RestoreRules | None]

_MOUNT_DIRECTORIES: Final = ("logical/", "auth/")
_CREDENTIALS: Final = ("lease/", "cubbyhole/", "shares/", f"core/{SIGNING_KEY_PATH}")


def open_mount_table(tree: NamespaceTree, namespace_id: str) -> MountTable:
    """Return a new table of a namespace's mounts, even if the namespace is not served."""
    return MountTable(tree.store.create_scope(namespace_id), tree.root.components.mounts.default_limits)


class NamespaceContents:
    """One namespace of the restored state. `find_rules` returns None for a mount whose engine declares none."""

    def __init__(
        self, restored: NamespaceTree, namespace_id: str, states: RestoreStates, find_rules: FindRules
    ) -> None:
        self._states = states
        self._find_rules = find_rules
        self._now = restored.node.now
        self._scope = restored.store.create_scope(namespace_id)
        self._open_table = partial(open_mount_table, restored, namespace_id)
        self._table = self._open_table()
        self._snapshot_mounts = {mount.uuid: mount for mount in self._table.all().values() if not mount.tainted}

    async def end_sessions(self) -> None:
        """Leave a namespace that has been erased as the snapshot has it, but without its tokens and leases."""
        await self._states.delete(*SESSION_DIRECTORIES)
        with self._states.restored.transaction() as tx:
            revoke_batch_tokens(tx, self._scope)
        async for mount in iter_time_sliced(self._snapshot_mounts.values()):
            await self._delete_leased_records(mount)

    async def keep_credentials(self, child_paths: Iterable[str], later_ids: set[str]) -> None:
        """Copy the current credentials. `child_paths` are those of the current child namespaces.

        `later_ids` has the entities, groups and mount accessors that the snapshot lacks, and gets this namespace's.
        """
        states = self._states
        await states.copy(*TABLE_PREFIXES)
        current = self._open_table()  # a copy, which does not change during a dry run
        enabled = {mount.uuid: mount for mount in current.all().values()}
        trash = {entry.mount.uuid: entry for entry in current.trash.list_entries()}
        mounts = await self._place_mounts(enabled, trash, child_paths)
        restored_prefixes = {mount.storage_prefix for mount in mounts}
        for parent in _MOUNT_DIRECTORIES:
            names = {*states.restored.list_page(parent), *states.current.list_page(parent)}
            await states.copy(*sorted({parent + name for name in names} - restored_prefixes))
        emptied = set()
        rescheduled = []
        async for mount in iter_time_sliced(mounts):
            returned_count = len(states.outcomes[Outcome.RETURNED])
            if mount.uuid in enabled:
                await self._keep_enabled_mount(mount)
            elif await self._return_mount(mount, trash.get(mount.uuid)):
                emptied.add(mount.accessor)
            if mount.uuid not in enabled or len(states.outcomes[Outcome.RETURNED]) > returned_count:
                rescheduled.append(mount)
        await self._keep_tokens_and_leases(rescheduled)
        await self._keep_later_policies()
        await self._keep_external_keys()
        await states.copy_existing(external.PREFIX, CHANGE_MARKER_PREFIX)
        later_ids.update(mount.accessor for uuid, mount in enabled.items() if uuid not in self._snapshot_mounts)
        await keep_people(states, {mount.accessor for mount in enabled.values()}, emptied, later_ids)
        async for mount in iter_time_sliced(mounts):
            if mount.is_auth:  # it may be in the trash, or on its way there
                backup = states.restored.sub_view(mount.storage_prefix + BACKUP_PREFIX)
                await restore_aliases(states.restored.sub_view("identity/"), backup, seconds_to_micros(self._now()))
        for mount in enabled.values():
            if mount.path == "identity/":
                await (self._find_rules(mount) or RestoreRules()).apply(states.narrow("oidc/", "identity/oidc/"))

    async def _place_mounts(
        self, enabled: dict[str, Mount], trash: dict[str, TrashedMount], child_paths: Iterable[str]
    ) -> list[Mount]:
        """Write the mounts of both states, and return the snapshot's but for the built-in ones.

        A mount with credentials keeps its current path, which is part of its lease IDs.
        """
        states = self._states
        paths = {uuid: mount.path for uuid, mount in enabled.items() if not self._has_only_data(mount)}
        claims = PathClaims([*child_paths, *paths.values()])
        for mounts, suffix in ((self._snapshot_mounts, RESTORED_SUFFIX), (enabled, LATER_SUFFIX)):
            paths |= claims.claim({uuid: mount.path for uuid, mount in mounts.items() if uuid not in paths}, suffix)
        restored_mounts = []
        async for uuid, source in iter_time_sliced((enabled | self._snapshot_mounts).items()):
            mount = replace(source, path=paths[uuid])
            if mount.path != source.path:
                states.report_rename(source.path, mount.path)
            if uuid not in self._snapshot_mounts:
                states.report(Outcome.KEPT, mount.path)
            elif mount.path not in BUILT_IN_PATHS:
                if uuid in enabled and self._find_rules(mount) is None:  # its settings belong to its records
                    mount = replace(enabled[uuid], tainted=False)
                restored_mounts.append(mount)
            if mount != enabled.get(uuid):
                with states.restored.transaction() as tx:
                    self._table.put_entry(tx, mount)
                    if uuid in trash:
                        self._table.trash.delete_if_unchanged(tx, trash[uuid])
        return restored_mounts

    def _has_only_data(self, mount: Mount) -> bool:
        return (rules := self._find_rules(mount)) is not None and rules.has_only_data

    def _narrow(self, mount: Mount) -> RestoreStates:
        return self._states.narrow(mount.storage_prefix, mount.path)

    async def _keep_enabled_mount(self, mount: Mount) -> None:
        states = self._narrow(mount)
        if (rules := self._find_rules(mount)) is None:
            states.report(Outcome.UNCHANGED)
        await (rules or RestoreRules()).apply(states)

    async def _return_mount(self, mount: Mount, entry: TrashedMount | None) -> bool:
        """Bring back a disabled mount. Return whether it has no user or alias left, and so gets the snapshot's."""
        states = self._narrow(mount)
        rules = self._find_rules(mount)
        if rules is None or entry is None or not entry.expires_at:
            await self._delete_leased_records(mount)
            if not self._has_only_data(mount):
                states.report(Outcome.RETURNED)
            return mount.is_auth
        directories = (ENTITY_ALIAS_PREFIX, *(records.prefix for records in rules.users.values()))
        is_emptied = mount.is_auth and not any(states.current.walk(directory, limit=1) for directory in directories)
        await rules.apply(states, do_users_return=is_emptied)
        return is_emptied

    async def _delete_leased_records(self, mount: Mount) -> None:
        await self._narrow(mount).delete(*(self._find_rules(mount) or RestoreRules()).leased)

    async def _keep_tokens_and_leases(self, rescheduled: Iterable[Mount]) -> None:
        """Copy the tokens, leases and tasks. The mounts in which something has returned also get their former tasks."""
        states = self._states
        tasks = TaskStore(LeaseIndex(self._scope), self._now)
        keys = [key for mount in rescheduled for key in self._list_returning_tasks(tasks, mount)]
        former_tasks = {key: tasks.get(key) async for key in iter_time_sliced(keys)}
        await states.copy(*_CREDENTIALS)
        await RestoreRules(roles={"roles/": token_roles.ROLES}).apply(states.narrow("token/", "auth/token/"))
        await approvals.RESTORE_RULES.apply(states.narrow(approvals.PREFIX))
        async for key, task in iter_time_sliced(former_tasks.items()):
            if tasks.get(key) is None:
                with tasks.view.transaction() as tx:
                    tasks.put(tx, key, task)

    def _list_returning_tasks(self, tasks: TaskStore, mount: Mount) -> list[str]:
        rules = self._find_rules(mount) or RestoreRules()
        current = self._narrow(mount).current
        keys = tasks.list_keys(mount.accessor)
        return [key for key in keys if not rules.is_task_outdated(current, *key.split("/", 2)[1:])]

    async def _keep_later_policies(self) -> None:
        """Keep the later policies, without which a token would lose its denials."""
        states = self._states
        for name in await states.copy_later(ACL_PREFIX):
            await states.copy(EXPIRY_PREFIX + name)
            states.report(Outcome.KEPT, f"sys/policies/acl/{name}")
        for name in await states.copy_later(PASSWORD_PREFIX):
            states.report(Outcome.KEPT, f"sys/policies/password/{name}")

    async def _keep_external_keys(self) -> None:
        """Copy the current external keys. A deleted one returns with its grants, because a mount may need it."""
        states = self._states.narrow(external_keys.PREFIX, "sys/external-keys/configs/")
        for records in (external_keys.CONFIGS, external_keys.KEYS):
            for name in await states.list_deleted(records.prefix):
                states.report(Outcome.RETURNED, name.replace("/", "/keys/"))
        await states.copy_existing("")
