"""`sys/trash/mounts` and `sys/trash/auth`: list, restore and erase disabled secrets engines and auth methods."""

from collections.abc import Iterator
from functools import partial
from typing import TYPE_CHECKING, Any, Final

import msgspec

from strongroom_node.core.mounts.table import PROTECTED_PATHS, normalize_mount_path
from strongroom_node.core.mounts.trash import TRASH_PREFIX, TrashedMount
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import AnyValue, Bool, MountPath, Text
from strongroom_node.sdk.names.equivalents import Equivalent, Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.location import KVCaller, load_caller
from strongroom_node.system.mounts.policy_check import require_effective_restrictions
from strongroom_node.system.trash.keys import has_keys
from strongroom_node.system.trash.source import (
    END_POSITION,
    WINDOW_FIELD,
    EntryKind,
    TrashEntry,
    TrashOwner,
    TrashSource,
    build_position,
    describe_window,
    may_list_table,
    measure_view,
    select_one,
    sort_entries,
)

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


class MountSource(TrashSource[TrashedMount]):
    """The disabled secrets engines or auth methods of a namespace. An entry's ID is the mount's accessor."""

    def __init__(self, owner: TrashOwner, *, is_auth: bool) -> None:
        self.kind = EntryKind.AUTH if is_auth else EntryKind.MOUNT
        self.prefix = "auth/" if is_auth else ""
        self._table = "auth" if is_auth else "mounts"
        self._is_auth = is_auth
        self._components = owner.components
        self._mount_manager = owner.mount_manager

    def list_restorable(self) -> list[TrashedMount]:
        """Return the stored entries that have not expired, the most recently disabled first."""
        now = self._components.now()
        entries = self._components.mounts.trash.list_entries()
        return [entry for entry in entries if entry.expires_at > now and entry.mount.is_auth == self._is_auth]

    def select_entry(self, request: Request) -> TrashEntry[TrashedMount]:
        """Return the one entry that the request's path and accessor select. Raises NotFound or BadRequest."""
        path = f"{self.prefix}{request.get('path')}/"
        entries = [_build_entry(each) for each in self.list_restorable() if each.mount.path == path]
        return select_one(self._components, entries, "mount", path, "accessor", request.get("accessor", ""))

    async def open_scan(self, before: str = END_POSITION) -> Iterator[TrashEntry[TrashedMount]]:
        """Return the unexpired entries whose positions are below `before`, the highest first."""
        return await sort_entries(iter_time_sliced(map(_build_entry, self.list_restorable())), before)

    def build_api_path(self, path: str) -> str:
        """Return the API path that restores and erases the entries of a path."""
        return self.build_mount_path(path).replace("sys/", "sys/trash/", 1)

    def build_mount_path(self, path: str) -> str:
        """Return the API path that enables a mount."""
        return f"sys/{self._table}/{path.removeprefix(self.prefix).removesuffix('/')}"

    def is_listed(self, caller: KVCaller, path: str) -> bool:  # noqa: ARG002 -- the interface
        """Return whether the caller may list the enabled or the disabled mounts."""
        return may_list_table(caller, Operation.READ, f"sys/{self._table}", f"sys/trash/{self._table}")

    def may_restore(self, caller: KVCaller, path: str, entry: TrashEntry[TrashedMount] | None) -> bool:
        """Return whether the caller may use the entry's path, and enable a mount of its type."""
        mount = self._components.mounts.get(path) if entry is None else entry.record.mount
        parameters = {} if mount is None else {"type": mount.type}
        return (
            caller.authorizer.decide(Operation.UPDATE, self.build_api_path(path)).is_granted
            and caller.authorizer.decide(Operation.UPDATE, self.build_mount_path(path), parameters).allowed
        )

    def may_erase(self, caller: KVCaller, path: str) -> bool:
        """Return whether the caller may erase the entries of a path."""
        return caller.authorizer.decide(Operation.DELETE, self.build_api_path(path)).is_granted

    def is_taken(self, path: str) -> bool:
        """Return whether a mount or a namespace is at, above or below a path now."""
        return not self._components.mounts.is_path_available(path)

    async def has_keys(self, entry: TrashEntry[TrashedMount]) -> bool:
        """Return whether an entry is a mount with a transit, CA or TOTP key."""
        mount = entry.record.mount
        return has_keys(mount, self._components.scope.view(mount.storage_prefix))

    async def measure_disposable(self, entry: TrashEntry[TrashedMount]) -> int:
        """Return the bytes of an entry and its data, or 0 for a mount with keys."""
        mount = entry.record.mount
        view = self._components.scope.view(mount.storage_prefix)
        if has_keys(mount, view):
            return 0
        entry_bytes = len(TRASH_PREFIX + mount.accessor) + len(msgspec.msgpack.encode(entry.record))
        return entry_bytes + await measure_view(view, mount.storage_prefix)

    async def erase(self, entry: TrashEntry[TrashedMount]) -> None:
        """Erase an entry. Raises BadRequest if it was restored or erased in the meantime."""
        await self._mount_manager.erase(entry.record)
        await self._components.sync.enqueue_mount(entry.id)


def _build_entry(trashed: TrashedMount) -> TrashEntry[TrashedMount]:
    mount = trashed.mount
    return TrashEntry(
        path=mount.path,
        id=mount.accessor,
        position=build_position(trashed.expires_at, mount.accessor),
        deleted_at=trashed.disabled_at,
        expires_at=trashed.expires_at,
        deleted_by=trashed.deleted_by,
        record=trashed,
        type=mount.legacy_type or mount.type,
    )


def _describe_entry(entry: TrashedMount) -> dict[str, Any]:
    mount = entry.mount
    return {
        "path": mount.path.removeprefix("auth/"),
        "type": mount.legacy_type or mount.type,
        "accessor": mount.accessor,
        "description": mount.description,
        "disabled_time": format_rfc3339(entry.disabled_at),
        "expire_time": format_rfc3339(entry.expires_at),
    }


async def list_trash(engine: SystemEngine, _request: Request, *, is_auth: bool) -> Response:
    """List the mounts that can be restored, the most recently disabled first."""
    entries = iter_time_sliced(MountSource(engine, is_auth=is_auth).list_restorable())
    return Response(
        data={"mounts": [_describe_entry(each) async for each in entries], **describe_window(engine.components)}
    )


async def restore_mount(engine: SystemEngine, request: Request, *, is_auth: bool) -> Response:
    """Enable a disabled mount again, with its data, settings and accessor."""
    components = engine.components
    target = normalize_mount_path(request.get("to", "") or request.get("path"), is_auth=is_auth)
    if not is_auth and target.startswith(PROTECTED_PATHS):
        raise BadRequest(f'cannot restore to "{target}"')
    caller = await load_caller(components, request)
    trash = MountSource(engine, is_auth=is_auth)
    mount_path = trash.build_mount_path(target)
    entry = trash.select_entry(request).record
    if not (await caller.authorizer.load_decision(Operation.UPDATE, mount_path, {"type": entry.mount.type})).allowed:
        raise caller.deny(f'the token lacks "update"{" or sudo" if is_auth else ""} on {mount_path}')
    if target != entry.mount.path:
        require_remount(caller, entry.mount.path, target)
    try:
        components.mounts.check_path_available(target)
    except BadRequest as error:
        remedy = 'restore the disabled mount at another path with -to (API: "to")'
        raise BadRequest(f"{error.messages[0]}; {remedy}") from error
    if components.mounts.get_by_accessor(entry.mount.accessor) is not None:  # an import by release 0.9.0 reuses it
        raise BadRequest(f"the accessor {entry.mount.accessor} is already in use")
    await require_effective_restrictions(components.policies, entry.mount, target)
    if not request.get("dry_run"):
        await engine.mount_manager.restore(entry, target)
    return Response(data={**_describe_entry(entry), "to": target.removeprefix("auth/")})


def require_remount(caller: KVCaller, source: str, target: str) -> None:
    """Check a restore to another path, which changes the policies that apply to the data."""
    if not caller.authorizer.decide(Operation.UPDATE, "sys/remount", {"from": source, "to": target}).allowed:
        raise caller.deny('restoring to a different path requires "update" and "sudo" on sys/remount')


async def erase_mount(engine: SystemEngine, request: Request, *, is_auth: bool) -> None:
    """Erase a disabled mount's data before its `undo_window` expires."""
    trash = MountSource(engine, is_auth=is_auth)
    await trash.erase(trash.select_entry(request))


def _declare_paths(table: str, noun: str, *, is_auth: bool) -> tuple[Path, ...]:
    """Declare the trash of `sys/mounts` or `sys/auth`."""
    return (
        Path(
            f"trash/{table}",
            read=partial(list_trash, is_auth=is_auth),
            in_namespaces=True,
            response_fields={
                "mounts": AnyValue("Mounts, with path, type, accessor, description, disabled_time, expire_time."),
                **WINDOW_FIELD,
            },
            reaches=(Equivalent(Operation.READ, table),),
            help=f"List the disabled {noun}s that can be restored.",
        ),
        Path(
            f"trash/{table}/{{path+}}",
            fields={
                "path": MountPath("Path at which the mount was disabled."),
                "accessor": Text("Selects one of several mounts that had this path.", query=True),
                "to": Text("Path to restore the mount to. Default: its original path."),
                "dry_run": Bool("Check the restore, and change nothing.", default=False),
            },
            update=partial(restore_mount, is_auth=is_auth),
            delete=partial(erase_mount, is_auth=is_auth),
            sudo=True,
            in_namespaces=True,
            frees_storage=True,  # the data already counts, and making room could erase this very entry
            reaches=(Equivalent(Operation.DELETE, f"{table}/{{path}}"), Reach.CHECKED_BY_HANDLER),
            help=f"Restore a disabled {noun}, or erase it permanently.",
            description=f"A restore also needs the permission to enable the target below sys/{table}, and to "
            f"remount if the path differs. {'Tokens' if is_auth else 'Leases'} stay revoked.",
        ),
    )


PATHS: Final = (
    *_declare_paths("mounts", "secrets engine", is_auth=False),
    *_declare_paths("auth", "auth method", is_auth=True),
)
