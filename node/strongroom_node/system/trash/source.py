"""The entries of the trash in one form for all kinds, and the interface of the places that store them."""

from abc import ABC, abstractmethod
from collections.abc import AsyncIterator, Iterable, Iterator
from dataclasses import dataclass
from enum import StrEnum
from typing import TYPE_CHECKING, Any, Final

from strongroom_node.core.components import Components
from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_node.sdk.errors import BadRequest, NotFound
from strongroom_node.sdk.fields import Int
from strongroom_node.sdk.internal.trash import LIST_PAGE_SIZE, build_entry_name
from strongroom_node.sdk.parsing.timestamps import format_rfc3339, seconds_to_micros
from strongroom_node.sdk.request import Operation
from strongroom_node.system.kv_tools.location import KVCaller
from strongroom_storage.view import StorageView

if TYPE_CHECKING:
    from strongroom_node.namespaces.tree import NamespaceRuntime
    from strongroom_node.system.engine import SystemEngine

type TrashOwner = SystemEngine | NamespaceRuntime
"""A namespace, with its `components`, `mount_manager` and `descendants`."""

CHOICES_LISTED_MAX: Final = 10
END_POSITION: Final = "~"
"""Sorts after the position of every entry."""

WINDOW_FIELD: Final = {"undo_window": Int("The server's undo_window in seconds.")}


class EntryKind(StrEnum):
    """What was deleted."""

    SECRET = "secret"
    KEY = "key"
    MOUNT = "mount"
    AUTH = "auth"
    NAMESPACE = "namespace"


@dataclass(frozen=True, slots=True, kw_only=True)
class TrashEntry[R]:
    """Something that can be restored. `record` is what its source stores, and times are Unix seconds."""

    path: str
    id: str
    position: str
    """Orders all entries of a namespace by their expiry."""
    deleted_at: float
    expires_at: float
    deleted_by: str
    record: R
    type: str = ""


class TrashSource[R](ABC):
    """The entries of one kind in a namespace or a mount. All their paths start with `prefix`."""

    kind: EntryKind
    prefix = ""

    @abstractmethod
    async def open_scan(self, before: str = END_POSITION) -> Iterator[TrashEntry[R]]:
        """Return the unexpired entries whose positions are below `before`, the highest first."""

    @abstractmethod
    def build_api_path(self, path: str) -> str:
        """Return the API path that restores and erases the entries of a path."""

    @abstractmethod
    def is_listed(self, caller: KVCaller, path: str) -> bool:
        """Return whether a listing would show the path to the caller if it still existed."""

    @abstractmethod
    def may_restore(self, caller: KVCaller, path: str, entry: TrashEntry[R] | None) -> bool:
        """Return whether the caller may restore an entry at its own path. None means what is there now."""

    @abstractmethod
    def may_erase(self, caller: KVCaller, path: str) -> bool:
        """Return whether the caller may erase the entries of a path."""

    @abstractmethod
    def is_taken(self, path: str) -> bool:
        """Return whether something else is at a path now."""

    @abstractmethod
    async def measure_disposable(self, entry: TrashEntry[R]) -> int:
        """Return the bytes that erasing an entry frees, or 0 if it must never be erased to make room."""

    @abstractmethod
    async def erase(self, entry: TrashEntry[R]) -> None:
        """Erase an entry. Raises BadRequest if it was restored or erased in the meantime."""

    async def has_keys(self, entry: TrashEntry[R]) -> bool:  # noqa: ARG002 -- the interface
        """Return whether erasing an entry would erase a transit, CA or TOTP key."""
        return self.kind is EntryKind.KEY

    def describe(self, entry: TrashEntry[R]) -> dict[str, Any]:
        """Return the response fields that all kinds have."""
        return {
            "kind": self.kind.value,
            "path": entry.path,
            "id": entry.id,
            "type": entry.type,
            "deleted_time": format_rfc3339(entry.deleted_at),
            "expire_time": format_rfc3339(entry.expires_at),
        }


def may_list_table(caller: KVCaller, operation: Operation, table_path: str, trash_path: str) -> bool:
    """Return whether the caller may list a table's trash, or the table itself without a restriction on its trash."""
    return caller.is_allowed(Operation.READ, trash_path) or (
        caller.is_allowed(operation, table_path) and find_restriction(caller, Operation.READ, trash_path) is None
    )


def find_restriction(caller: KVCaller, operation: Operation, path: str) -> str | None:
    """Return the `deny` or condition that stops a request which needs no grant, if there is one."""
    if caller.authorizer.is_denied(operation, path):
        return f"a rule denies {path}"
    if caller.authorizer.has_conditions(operation, path):
        return f"{path} requires approval or MFA, which this tool cannot obtain"
    return None


def build_position(expires_at: float, object_id: str) -> str:
    """Return the position of a mount or namespace, in the form of the names that engines give their entries."""
    return build_entry_name(seconds_to_micros(expires_at), object_id)


async def sort_entries[R](entries: AsyncIterator[TrashEntry[R]], before: str) -> Iterator[TrashEntry[R]]:
    """Return the result of `open_scan` for entries that are stored in another order."""
    selected = [entry async for entry in entries if entry.position < before]
    return iter(sorted(selected, key=lambda entry: entry.position, reverse=True))


def select_one[R](
    components: Components, entries: list[TrashEntry[R]], noun: str, path: str, field: str, entry_id: str
) -> TrashEntry[R]:
    """Return a path's only entry, or the one whose ID is in the request's `field`. Raises NotFound or BadRequest."""
    if not (entries := [entry for entry in entries if entry_id in {"", entry.id}]):
        raise build_missing_entry_error(components, f"{'such ' if entry_id else ''}{noun} from {path}")
    if len(entries) > 1:
        choices = ", ".join(f"{each.id} ({format_rfc3339(each.deleted_at)})" for each in entries[:CHOICES_LISTED_MAX])
        raise BadRequest(f"the trash has {len(entries)} {noun}s from {path}; select one by its {field}: {choices}")
    return entries[0]


def describe_window(components: Components) -> dict[str, int]:
    """Return the data of `WINDOW_FIELD`."""
    return {"undo_window": int(components.config.undo_window)}


def build_missing_entry_error(components: Components, subject: str) -> NotFound:
    """Return the error for something that is not in the trash, such as `mount from secret/`."""
    if components.config.undo_window:
        return NotFound(f"the trash has no {subject}; it was not deleted yet, or is erased already")
    return NotFound(f"the trash has no {subject}; undo_window is 0, so every deletion is permanent")


def build_conflict_error(path: str) -> BadRequest:
    """Return the error for an entry that has left the trash during a request."""
    return BadRequest(f"an entry from {path} was restored or erased concurrently; check and retry")


def measure_records(view: StorageView, prefix: str, keys: Iterable[str]) -> int:
    """Return the bytes that records count against `max_bytes`. `prefix` is the view's within its namespace."""
    return sum(len((prefix + key).encode()) + size for key in keys if (size := view.size_of(key)) >= 0)


async def measure_view(view: StorageView, prefix: str) -> int:
    """Return the result of `measure_records` for all records of a view."""

    def iter_pages() -> Iterator[list[str]]:
        after = ""
        while keys := view.walk("", after, LIST_PAGE_SIZE):
            yield keys
            after = keys[-1]

    return sum([measure_records(view, prefix, keys) async for keys in iter_time_sliced(iter_pages(), LIST_PAGE_SIZE)])
