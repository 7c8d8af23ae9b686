"""`sys/trash/secrets`: restore or erase the KV v2 secrets whose metadata was deleted."""

from collections.abc import Iterable, Iterator
from functools import cached_property
from itertools import batched
from typing import TYPE_CHECKING, Final, cast

from strongroom_node.core.components import Components
from strongroom_node.engines.kv.catalog import has_secret, read_secret_metadata
from strongroom_node.engines.kv.engine import METADATA, KVEngine
from strongroom_node.engines.kv.shares import withdraw_path_only_shares
from strongroom_node.engines.kv.store import list_data_keys, load_secret
from strongroom_node.engines.kv.trash import TrashedSecret, decode_trashed, erase_entries, restore_secret
from strongroom_node.policy.visibility import WILDCARD_ONLY_NAME, SecretFilter, Visibility, get_folder
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Text
from strongroom_node.sdk.internal.trash import TRASH
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sync.store import build_secret_id
from strongroom_node.system.kv_tools.audit import SecretAccess, audit_accesses
from strongroom_node.system.kv_tools.location import PATH_CHARACTERS_MAX, KVCaller, KVLocation, resolve_location
from strongroom_node.system.kv_tools.move_access import MoveAuthorizer, SecretTraits
from strongroom_node.system.self_service import authorize_self_service
from strongroom_node.system.trash.engine_source import ID_FIELD, EngineSource
from strongroom_node.system.trash.source import (
    EntryKind,
    TrashEntry,
    build_conflict_error,
    build_missing_entry_error,
    find_restriction,
    measure_records,
)

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

BATCH_SECRETS: Final = 200
"""The secrets that are audited and then erased together."""

_DELETIONS: Final = (
    (Operation.DELETE, "data"),
    (Operation.DELETE, "metadata"),
    (Operation.UPDATE, "delete"),
    (Operation.UPDATE, "destroy"),
)
_UNDO_PATH: Final = "sys/undo"
_DELETE: Final = (Operation.DELETE, "metadata")
_UNDELETE: Final = (Operation.UPDATE, "undelete")
_ERASURE: Final = ((Operation.UPDATE, "destroy"), _DELETE)
"""The requests that erase a secret before its deletion."""


class SecretSource(EngineSource[TrashedSecret]):
    """The deleted secrets of a KV v2 mount. `prefix` is the start of the paths that the caller has requested."""

    kind = EntryKind.SECRET

    def __init__(self, components: Components, mount: Mount, prefix: str = "") -> None:
        super().__init__(components, mount)
        self._start = get_folder(prefix[len(mount.path) :])
        self._filters: dict[KVCaller, SecretFilter] = {}

    @cached_property
    def engine(self) -> KVEngine:
        """Return the mount's engine."""
        return cast("KVEngine", self._components.router.get_route(self.mount).engine)

    def _decode_entry(self, packed: bytes) -> tuple[TrashedSecret, str, int, str]:
        trashed = decode_trashed(packed)
        return trashed, trashed.path, trashed.removed_at, trashed.deleted_by

    def build_secret_path(self, api_prefix: str, path: str) -> str:
        """Return the API path of a secret under a prefix such as `data`."""
        return f"{self.prefix}{api_prefix}/{path.removeprefix(self.prefix)}"

    def _find_denial(self, caller: KVCaller, path: str, accesses: Iterable[tuple[Operation, str]]) -> str | None:
        reasons = (caller.find_denial(operation, self.build_secret_path(each, path)) for operation, each in accesses)
        return next(filter(None, reasons), None)

    def is_listed(self, caller: KVCaller, path: str) -> bool:
        """Return whether a search would show the path to the caller if it still existed."""
        if caller not in self._filters:
            self._filters[caller] = caller.authorizer.create_secret_filter(
                self.prefix, is_versioned=True, start=self._start
            )
        return self._filters[caller].check(path.removeprefix(self.prefix)) is not Visibility.HIDDEN

    async def list_synced_paths(self, caller: KVCaller, path: str) -> list[str]:
        """Return the synced secrets at a path or below a folder that the caller may delete."""
        if not caller.authorizer.has_mount_access(self.prefix):  # any token could otherwise start a scan
            return []
        sync = self._components.sync
        name = path.removeprefix(self.prefix)
        if not path.endswith("/"):
            is_synced = sync.get_secret(build_secret_id(self.mount.accessor, name)) is not None
            return [path] if is_synced and self._may_delete(caller, path) else []
        paths = (self.prefix + each for each in sync.iter_secret_paths(self.mount.accessor))
        return sorted(
            [
                each
                async for each in iter_time_sliced(paths)
                if each.startswith(path) and self.is_listed(caller, each) and self._may_delete(caller, each)
            ]
        )

    def _may_delete(self, caller: KVCaller, path: str) -> bool:
        """Return whether a deletion is granted, even if it needs approval or MFA, which the caller can then obtain."""
        return any(
            caller.has_capability(operation, self.build_secret_path(each, path)) for operation, each in _DELETIONS
        )

    def may_see_author(self, caller: KVCaller, path: str) -> bool:
        """Return whether the caller may read the secret's metadata, which has its other authors."""
        return caller.is_allowed(Operation.READ, self.build_secret_path("metadata", path))

    def find_undelete_restriction(self, caller: KVCaller, path: str) -> str | None:
        """Return the rule that keeps the caller from restoring a secret at any path, if there is one."""
        paths = (_UNDO_PATH, self.build_secret_path("undelete", path), self.build_api_path(path))
        return next(filter(None, (find_restriction(caller, Operation.UPDATE, each) for each in paths)), None)

    def find_restore_denial(self, caller: KVCaller, path: str, *, has_explicit_metadata: bool = False) -> str | None:
        """Return why the caller may not restore a secret at its own path, or None if it may.

        A caller who merely lacks the grant to delete it may still do what `sys/undo` would let it do.
        """
        reason = self._find_denial(caller, path, ((Operation.READ, "data"), (Operation.CREATE, "data")))
        if reason := reason or self.find_undelete_restriction(caller, path):
            return reason
        if (reason := self._find_denial(caller, path, [_DELETE])) is None:
            return None
        if find_restriction(caller, Operation.DELETE, self.build_secret_path("metadata", path)) is not None:
            return reason
        undo_accesses = [_UNDELETE, (Operation.UPDATE, "metadata")] if has_explicit_metadata else [_UNDELETE]
        is_undo_denied = caller.find_denial(Operation.UPDATE, _UNDO_PATH) or self._find_denial(
            caller, path, undo_accesses
        )
        return reason if is_undo_denied else None

    def may_restore(self, caller: KVCaller, path: str, entry: TrashEntry[TrashedSecret] | None) -> bool:
        """Return whether the caller may restore an entry at its own path."""
        has_explicit_metadata = entry is None or entry.record.secret.has_explicit_metadata()
        return self.find_restore_denial(caller, path, has_explicit_metadata=has_explicit_metadata) is None

    def find_erase_denial(self, caller: KVCaller, path: str) -> str | None:
        """Return why the caller may not erase the entries of a path, or None if it may."""
        reason = self._find_denial(caller, path, _ERASURE)
        return reason or find_restriction(caller, Operation.DELETE, self.build_api_path(path))

    def may_erase(self, caller: KVCaller, path: str) -> bool:
        """Return whether the caller may erase the entries of a path."""
        return self.find_erase_denial(caller, path) is None

    def is_taken(self, path: str) -> bool:
        """Return whether another secret is at a path now."""
        return self.view.get_modify_index(METADATA + path.removeprefix(self.prefix)) > 0

    def find_object_id(self, path: str) -> str:
        """Return the ID of the secret that has a path now, or an empty text."""
        name = path.removeprefix(self.prefix)
        secret = read_secret_metadata(self.view, name) if has_secret(self.view, name) else None
        return "" if secret is None else secret.id

    async def measure_disposable(self, entry: TrashEntry[TrashedSecret]) -> int:
        """Return the bytes of an entry and its versions."""
        keys = (TRASH + entry.id, *list_data_keys(entry.record.secret))
        return measure_records(self.view, self.mount.storage_prefix, keys)

    async def erase(self, entry: TrashEntry[TrashedSecret]) -> None:
        """Erase a superseded entry. Raises BadRequest if it was restored or erased in the meantime."""
        if not await erase_entries(self.engine, [TRASH + entry.id], is_superseded=True):
            raise build_conflict_error(entry.path)


async def _resolve_target(components: Components, caller: KVCaller, source: KVLocation) -> KVLocation:
    """Return where a secret is restored. Raises BadRequest or PermissionDenied, whatever the trash contains."""
    target = await resolve_location(components, caller, "to") if caller.request.get("to", "") else source
    if source.is_folder or target.is_folder:
        raise BadRequest('specify a secret, not a folder; "strongroom kv undo" returns a folder to an earlier time')
    if target.engine.mount.uuid != source.engine.mount.uuid:
        raise BadRequest(f'restore the secret within {source.engine.mount.path}, then use "strongroom kv move"')
    return target


def _authorize_restore(
    caller: KVCaller, trash: SecretSource, source: KVLocation, target: KVLocation, traits: SecretTraits
) -> None:
    if target.name == source.name:
        reason = trash.find_restore_denial(caller, source.path, has_explicit_metadata=traits.has_explicit_metadata)
    else:
        MoveAuthorizer(caller, source, target, is_copy=False).authorize_secret(source.name, target.name, traits)
        may_move = caller.authorizer.decide(
            Operation.UPDATE, "sys/move", {"from": source.path, "to": target.path}
        ).allowed
        reason = trash.find_undelete_restriction(caller, source.path) or (
            None if may_move else 'restoring to a different path requires "update" on sys/move'
        )
    if reason is not None:
        raise caller.deny(reason)


async def restore_deleted_secret(engine: SystemEngine, request: Request) -> Response:
    """Bring back a deleted secret with all its versions and its metadata."""
    components = engine.components
    caller = KVCaller(request, await authorize_self_service(components, request))
    source = await resolve_location(components, caller, "path")
    target = await _resolve_target(components, caller, source)
    trash = SecretSource(components, source.engine.mount)
    _authorize_restore(caller, trash, source, target, SecretTraits())  # before anything reveals what was deleted
    entry = await trash.select_entry(source.path, request.get("id", ""))
    secret = entry.record.secret
    traits = SecretTraits(
        secret.current_version > 1, secret.has_deleted_versions(source.engine.now()), secret.has_explicit_metadata()
    )
    _authorize_restore(caller, trash, source, target, traits)
    taken_error = BadRequest(f'{target.path} exists; restore the deleted secret at another path with -to (API: "to")')
    if trash.is_taken(target.path):
        raise taken_error
    response = Response(data={**trash.describe(entry), "to": target.path})
    if request.get("dry_run"):
        return response
    accesses = (
        SecretAccess(Operation.UPDATE, trash.mount, trash.build_secret_path("undelete", source.path)),
        SecretAccess(Operation.CREATE, trash.mount, trash.build_secret_path("data", target.path)),
    )
    async with audit_accesses(components.audit, caller, accesses):
        if target.name != source.name:
            await withdraw_path_only_shares(trash.engine, [(source.name, secret, entry.record.removed_at)])
        components.mounts.require_mounted(trash.mount, source.path)
        with trash.view.transaction() as tx:
            if (packed := tx.get(TRASH + entry.id)) is None:
                raise build_conflict_error(source.path)
            if load_secret(tx, target.name) is not None:
                raise taken_error
            restore_secret(trash.engine, tx, TRASH + entry.id, decode_trashed(packed), target.name)
        await tx.commit()
    return response


async def _select_for_erasure(
    engine: SystemEngine, caller: KVCaller, trash: SecretSource, location: KVLocation
) -> list[tuple[str, str]]:
    """Return the ID and path of each entry to erase. The first checks use no stored data, so they reveal nothing."""
    request = caller.request
    path = location.path
    if not request.get("recursive"):
        if location.is_folder:
            raise BadRequest(f"{path} is a folder; to erase every deleted secret below it, add recursive=true")
        if (reason := trash.find_erase_denial(caller, path)) is not None:
            raise caller.deny(reason)
        return [(entry.id, entry.path) for entry in await trash.find_entries(path, request.get("id", ""))]
    if request.get("id", ""):
        raise BadRequest('"id" selects one entry, and cannot be combined with "recursive"')
    folder = path.removesuffix("/") + "/"
    if (reason := trash.find_erase_denial(caller, folder + WILDCARD_ONLY_NAME)) is not None:
        raise caller.deny(reason.replace(WILDCARD_ONLY_NAME, "*"))
    selected: list[tuple[str, str]] = []

    def select_entries(entries: Iterator[TrashEntry[TrashedSecret]]) -> Iterator[None]:
        for entry in entries:
            yield
            if entry.path.startswith(folder):
                if not trash.may_erase(caller, entry.path):  # skipping it would report a false success
                    raise caller.deny(f"the token may not erase every deleted secret below {folder}")
                selected.append((entry.id, entry.path))

    await engine.scans.run_steps(select_entries(await trash.open_scan()))
    return selected


async def erase_secrets(engine: SystemEngine, request: Request) -> None:
    """Erase every deleted secret that had the request's path, or that was below it."""
    components = engine.components
    caller = KVCaller(request, await authorize_self_service(components, request))
    location = await resolve_location(components, caller, "path")
    trash = SecretSource(components, location.engine.mount)
    if not (selected := await _select_for_erasure(engine, caller, trash, location)):
        raise build_missing_entry_error(components, f"such secret from {location.path}")
    for batch in batched(selected, BATCH_SECRETS, strict=False):
        accesses = (
            SecretAccess(Operation.UPDATE, trash.mount, trash.build_secret_path("destroy", path)) for _, path in batch
        )
        async with audit_accesses(components.audit, caller, accesses):
            if await erase_entries(location.engine, [TRASH + entry_id for entry_id, _ in batch]) < len(batch):
                raise build_conflict_error(location.path)


PATHS: Final = (
    Path(
        "trash/secrets/{path+}",
        usage_omits_path_params=True,
        fields={
            "path": Text("Mount and name of the secret, such as secret/team/db.", max_length=PATH_CHARACTERS_MAX),
            "id": ID_FIELD,
            "to": Text("Path in the same mount to restore it to. Default: its own.", max_length=PATH_CHARACTERS_MAX),
            "dry_run": Bool("Check the restore, and change nothing.", default=False),
            "recursive": Bool("Erase the deleted secrets below this folder instead.", query=True),
        },
        update=restore_deleted_secret,
        delete=erase_secrets,
        any_token=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        frees_storage=True,  # the data already counts, and making room could erase this very entry
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Restore a deleted KV v2 secret, or erase the deleted secrets of a path permanently.",
        description="A restore needs `read` and `create` on the secret's data/ path and `delete` on its metadata/ "
        "path, and no `deny` on its undelete/ path or on sys/undo. Another path needs what a move needs. Erasing "
        "needs `update` on destroy/ and `delete` on metadata/. A `deny` on this path forbids both.",
    ),
)
