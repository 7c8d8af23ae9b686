"""The trash, which keeps a disabled mount restorable until its `undo_window` has passed.

An entry at `core/trash/<accessor>` holds the mount. Its data stays in place, where no route can reach it.
"""

import math
from collections.abc import Callable
from itertools import accumulate
from typing import Final

import msgspec
import structlog

from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.mount import Mount
from strongroom_storage.transaction import DELETE_TREE_KEYS_MAX, Transaction
from strongroom_storage.view import DecodedRecord, StorageView

TRASH_PREFIX = "core/trash/"

_INDEX_TTL_SECONDS: Final = 2.0
"""A request without a token can search the trash, so it must not list it each time."""
_PATH_SEGMENTS_MAX: Final = 8
"""Bounds that search. Requests below a deeper mount are only reported as having no route."""

_log = structlog.get_logger("core")


class TrashedMount(msgspec.Struct, frozen=True, kw_only=True):
    """A disabled mount. Times are Unix seconds; `expires_at` is 0 once erasing has started."""

    mount: Mount
    disabled_at: float = msgspec.field(name="disabled")
    expires_at: float = msgspec.field(name="expires")
    deleted_by: str = ""


_decode_entry = msgspec.msgpack.Decoder(TrashedMount).decode


class MountTrash:
    """The entries of the trash. `MountTable` adds and removes them in the transaction that changes the table."""

    def __init__(self, open_view: Callable[[str], StorageView]) -> None:
        self._open_view = open_view
        self._view = open_view(TRASH_PREFIX)
        self._cached: dict[str, DecodedRecord[TrashedMount]] = {}
        self._by_path: dict[str, TrashedMount] = {}
        self._indexed_at = -math.inf

    def list_entries(self) -> list[TrashedMount]:
        """Return all entries, including expired ones, the most recently disabled first."""
        self._cached = self._view.load_records("", _decode_entry, self._cached)
        return sorted((cached.value for cached in self._cached.values()), key=lambda entry: -entry.disabled_at)

    def find_by_request_path(self, path: str, now: float) -> TrashedMount | None:
        """Return the latest restorable mount that served a path. The result may be `_INDEX_TTL_SECONDS` old."""
        if abs(now - self._indexed_at) >= _INDEX_TTL_SECONDS:
            self._indexed_at = now
            self._by_path = {each.mount.path: each for each in reversed(self.list_entries()) if each.expires_at > now}
        prefixes = accumulate(f"{segment}/" for segment in path.split("/", _PATH_SEGMENTS_MAX)[:_PATH_SEGMENTS_MAX])
        return next((self._by_path[prefix] for prefix in prefixes if prefix in self._by_path), None)

    def is_unchanged(self, entry: TrashedMount) -> bool:
        """Return whether an entry is still in the trash, counting a restore whose commit is in flight."""
        with self._view.transaction() as tx:
            return tx.get_cached(entry.mount.accessor, _decode_entry) == entry

    def contains(self, accessor: str) -> bool:
        """Return whether the mount with this accessor is in the trash."""
        return self._view.get_modify_index(accessor) > 0

    def put(self, tx: Transaction, entry: TrashedMount) -> None:
        """Write an entry in the caller's transaction, which may belong to any storage view."""
        tx.for_view(self._view).put(entry.mount.accessor, msgspec.msgpack.encode(entry))

    def delete_if_unchanged(self, tx: Transaction, entry: TrashedMount) -> None:
        """Delete an entry in the caller's transaction. Raises BadRequest if it has changed since it was read."""
        trash_tx = tx.for_view(self._view)
        if trash_tx.get_cached(entry.mount.accessor, _decode_entry) != entry:
            raise BadRequest(f'the disabled mount "{entry.mount.path}" was restored or erased concurrently')
        trash_tx.delete(entry.mount.accessor)

    async def erase(self, entry: TrashedMount) -> None:
        """Erase an entry and its data. Mark it as expired first, so that a half-erased mount is never restored."""
        if entry.expires_at:
            with self._view.transaction() as tx:
                self.delete_if_unchanged(tx, entry)
                self.put(tx, msgspec.structs.replace(entry, expires_at=0.0))
            await tx.commit()
        await erase_mount_data(self._open_view(entry.mount.storage_prefix))
        with self._view.transaction() as tx:
            tx.delete(entry.mount.accessor)
        await tx.commit()
        _log.info("disabled mount erased", path=entry.mount.path, type=entry.mount.type)


async def erase_mount_data(view: StorageView) -> None:
    """Delete every key of a mount's view, in several transactions."""
    is_empty = False
    while not is_empty:
        with view.transaction() as tx:
            is_empty = tx.delete_tree("") < DELETE_TREE_KEYS_MAX
        await tx.commit()
