"""The entries that an engine keeps in its own storage: a KV mount's secrets, and a transit mount's keys."""

import re
from abc import abstractmethod
from collections.abc import Iterator
from typing import Final

from strongroom_node.core.components import Components
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.fields import Text
from strongroom_node.sdk.internal.trash import TRASH, open_reverse_scan, parse_expiry
from strongroom_node.sdk.mount import Mount
from strongroom_node.sdk.parsing.timestamps import MICROSECONDS, seconds_to_micros
from strongroom_node.system.trash.source import END_POSITION, TrashEntry, TrashSource, select_one

POSITION_PATTERN: Final = re.compile(r"[0-9a-f]{16}-[!-~]{1,256}")

ID_FIELD: Final = Text("Selects one of several entries that had this path.", query=True, max_length=512)


class EngineSource[R](TrashSource[R]):
    """The trash of one mount. An entry's ID and position are its name in the mount's storage."""

    def __init__(self, components: Components, mount: Mount) -> None:
        self.mount = mount
        self.prefix = mount.path
        self.view = components.scope.view(mount.storage_prefix)
        self._components = components

    @abstractmethod
    def _decode_entry(self, packed: bytes) -> tuple[R, str, int, str]:
        """Return an entry's record, its path within the mount, its time in microseconds, and its author."""

    @abstractmethod
    def find_object_id(self, path: str) -> str:
        """Return the ID of what is at a path now, which selects its entry after its deletion; empty if nothing is."""

    def _load_entry(self, name: str) -> TrashEntry[R] | None:
        if (packed := self.view.get(TRASH + name)) is None:
            return None
        record, path, deleted_at, deleted_by = self._decode_entry(packed)
        return TrashEntry(
            path=self.prefix + path,
            id=name,
            position=name,
            deleted_at=deleted_at / MICROSECONDS,
            expires_at=parse_expiry(name) / MICROSECONDS,
            deleted_by=deleted_by,
            record=record,
        )

    async def open_scan(self, before: str = END_POSITION) -> Iterator[TrashEntry[R]]:
        """Return the unexpired entries whose positions are below `before`, the highest first."""
        names = await open_reverse_scan(self.view, seconds_to_micros(self._components.now()), before)
        return filter(None, map(self._load_entry, names))

    async def find_entries(self, path: str, entry_id: str) -> list[TrashEntry[R]]:
        """Return the unexpired entries of a path, or only the one with an ID or with a result of `find_object_id`."""
        if not POSITION_PATTERN.fullmatch(entry_id):
            entries = [entry async for entry in iter_time_sliced(await self.open_scan()) if entry.path == path]
            return [entry for entry in entries if entry_id in {"", entry.id.partition("-")[2]}]
        entry = self._load_entry(entry_id)
        return [entry] if entry and entry.path == path and entry.expires_at > self._components.now() else []

    async def select_entry(self, path: str, entry_id: str) -> TrashEntry[R]:
        """Return the only entry of a path, or the one with an ID. Raises NotFound or BadRequest."""
        return select_one(self._components, await self.find_entries(path, entry_id), self.kind, path, "id", entry_id)

    def build_api_path(self, path: str) -> str:
        """Return the API path that restores and erases the entries of a path."""
        return f"sys/trash/{self.kind}s/{path}"
