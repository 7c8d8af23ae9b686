"""`sys/trash/keys`: restore or erase deleted transit keys."""

from collections.abc import Iterable
from functools import cached_property
from typing import TYPE_CHECKING, Final, cast

from strongroom_node.core.components import Components
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Bool, Text, Unsupported
from strongroom_node.sdk.internal.trash import TRASH
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.names.validation import is_name
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.kv_tools.audit import SecretAccess, audit_accesses
from strongroom_node.system.kv_tools.location import PATH_CHARACTERS_MAX, KVCaller
from strongroom_node.system.self_service import authorize_self_service
from strongroom_node.system.trash.engine_source import ID_FIELD, EngineSource
from strongroom_node.system.trash.source import (
    EntryKind,
    TrashEntry,
    build_conflict_error,
    build_missing_entry_error,
    find_restriction,
)
from strongroom_storage.view import StorageView
lazy from strongroom_node.engines.pki.engine import KEY_PREFIX as CA_KEY_PREFIX
lazy from strongroom_node.engines.ssh.issuer_store import DEFAULT_ISSUER, OTHER_ISSUERS
lazy from strongroom_node.engines.totp.engine import KEYS as TOTP_KEYS
lazy from strongroom_node.engines.transit.engine import KEYS, VERSIONS
lazy from strongroom_node.engines.transit.trash import decode_trashed_key, erase_keys, restore_key

if TYPE_CHECKING:
    from strongroom_node.engines.transit.engine import TransitEngine
    from strongroom_node.engines.transit.trash import TrashedKey
    from strongroom_node.system.engine import SystemEngine

_KEYS_PATH: Final = "keys/"
_RESTORE_OPERATIONS: Final = (Operation.UPDATE, Operation.DELETE)
"""Creating and deleting the key. As in Vault, its path has no existence check, so `update` creates it."""


def is_transit_mount(mount: Mount) -> bool:
    """Return whether a mount is of the built-in transit engine."""
    return mount.type == "transit" and not mount.is_external and not mount.is_auth


def has_keys(mount: Mount, view: StorageView) -> bool:
    """Return whether a mount has a key that its successor cannot replace: of transit, even deleted, a CA or TOTP."""
    match "" if mount.is_external or mount.is_auth else mount.type:
        case "transit":
            return bool(view.walk(VERSIONS, limit=1))
        case "pki":
            return bool(view.walk(CA_KEY_PREFIX, limit=1))
        case "ssh":
            return bool(view.get_modify_index(DEFAULT_ISSUER.prefix) or view.walk(OTHER_ISSUERS.prefix, limit=1))
        case "totp":
            return bool(view.walk(TOTP_KEYS.prefix, limit=1))
        case _:
            return False


class KeySource(EngineSource["TrashedKey"]):
    """The deleted keys of a transit mount. An entry's path is the key's API path."""

    kind = EntryKind.KEY

    @cached_property
    def engine(self) -> TransitEngine:
        """Return the mount's engine."""
        return cast("TransitEngine", self._components.router.get_route(self.mount).engine)

    def _decode_entry(self, packed: bytes) -> tuple[TrashedKey, str, int, str]:
        trashed = decode_trashed_key(packed)
        return trashed, _KEYS_PATH + trashed.name, trashed.deleted_at, trashed.deleted_by

    def is_listed(self, caller: KVCaller, path: str) -> bool:
        """Return whether the caller may list the mount's keys, and no `deny` covers this one."""
        may_list = caller.is_allowed(Operation.LIST, self.prefix + _KEYS_PATH)
        return may_list and not caller.authorizer.is_denied(Operation.READ, path)

    def may_restore(self, caller: KVCaller, path: str, entry: TrashEntry[TrashedKey] | None) -> bool:  # noqa: ARG002 -- the interface
        """Return whether the caller may create and delete the key."""
        restriction = find_restriction(caller, Operation.UPDATE, self.build_api_path(path))
        return not (restriction or _find_denial(caller, path, _RESTORE_OPERATIONS))

    def may_erase(self, caller: KVCaller, path: str) -> bool:
        """Return whether the caller may delete the key."""
        restriction = find_restriction(caller, Operation.DELETE, self.build_api_path(path))
        return not (restriction or _find_denial(caller, path, (Operation.DELETE,)))

    def is_taken(self, path: str) -> bool:
        """Return whether another key has the name now."""
        return KEYS.get(self.view, path.rpartition("/")[2]) is not None

    def find_object_id(self, path: str) -> str:
        """Return the ID of the key that has a path now, or an empty text."""
        name = path.removeprefix(self.prefix + _KEYS_PATH)
        key = KEYS.get(self.view, name) if is_name(name) else None
        return "" if key is None else key.id

    async def measure_disposable(self, entry: TrashEntry[TrashedKey]) -> int:  # noqa: ARG002 -- the interface
        """Return 0. A later key of the same name does not decrypt what this one encrypted."""
        return 0

    async def erase(self, entry: TrashEntry[TrashedKey]) -> None:
        """Erase an entry. Raises BadRequest if it was restored or erased in the meantime."""
        if not await erase_keys(self.engine, [TRASH + entry.id]):
            raise build_conflict_error(entry.path)


def _find_denial(caller: KVCaller, path: str, operations: Iterable[Operation]) -> str | None:
    return next(filter(None, (caller.find_denial(operation, path) for operation in operations)), None)


async def _authorize(components: Components, request: Request, *operations: Operation) -> tuple[KVCaller, KeySource]:
    """Check the caller's rights on the request's key first, so that an error reveals neither a mount nor a key."""
    caller = KVCaller(request, await authorize_self_service(components, request))
    path: str = request.get("path")
    if (reason := _find_denial(caller, path, operations)) is not None:
        raise caller.deny(reason)
    mount_path, _, name = path.rpartition(f"/{_KEYS_PATH}")
    mount = components.mounts.get(f"{mount_path}/")
    if mount is None or mount.tainted or not is_transit_mount(mount) or not is_name(name):
        raise BadRequest("the path is not that of a transit key, such as transit/keys/orders")
    return caller, KeySource(components, mount)


async def restore_deleted_key(engine: SystemEngine, request: Request) -> Response:
    """Bring back a deleted key under its name, with all its versions and settings."""
    components = engine.components
    caller, trash = await _authorize(components, request, *_RESTORE_OPERATIONS)
    path: str = request.get("path")
    entry = await trash.select_entry(path, request.get("id", ""))
    taken_error = BadRequest(
        f"another key exists at {path}, and a restored key keeps its name: decrypt what that key has encrypted, "
        "then delete it, which moves it to the trash too"
    )
    if trash.is_taken(path):
        raise taken_error
    response = Response(data={**trash.describe(entry), "to": path})
    if request.get("dry_run"):
        return response
    async with audit_accesses(components.audit, caller, [SecretAccess(Operation.UPDATE, trash.mount, path)]):
        components.mounts.require_mounted(trash.mount, path)
        with trash.view.transaction() as tx:
            if tx.get(TRASH + entry.id) is None:
                raise build_conflict_error(path)
            if KEYS.get(tx, entry.record.name) is not None:
                raise taken_error
            restore_key(tx, TRASH + entry.id, entry.record)
        await tx.commit()
    return response


async def erase_deleted_keys(engine: SystemEngine, request: Request) -> None:
    """Erase every deleted key that had the request's path."""
    components = engine.components
    caller, trash = await _authorize(components, request, Operation.DELETE)
    path: str = request.get("path")
    if not (entries := await trash.find_entries(path, request.get("id", ""))):
        raise build_missing_entry_error(components, f"such key from {path}")
    async with audit_accesses(components.audit, caller, [SecretAccess(Operation.DELETE, trash.mount, path)]):
        for entry in entries:
            await trash.erase(entry)


PATHS: Final = (
    Path(
        "trash/keys/{path+}",
        usage_omits_path_params=True,
        fields={
            "path": Text("API path of the key, such as transit/keys/orders.", max_length=PATH_CHARACTERS_MAX),
            "id": ID_FIELD,
            "to": Unsupported("a restored key keeps its name, which decides who may use it"),
            "dry_run": Bool("Check the restore, and change nothing.", default=False),
        },
        update=restore_deleted_key,
        delete=erase_deleted_keys,
        any_token=True,
        where=Where.ACTIVE,
        in_namespaces=True,
        frees_storage=True,  # the data already counts
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Restore a deleted transit key, or erase the deleted keys of a name permanently.",
        description="A restore needs `update`, which creates a key, and `delete` on the key. Erasing needs `delete`. "
        "A `deny` on this path forbids both.",
    ),
)
