"""A collection: items of one kind that are listed, read, compared and written in the same way."""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from strongroom_client.response import Body
from strongroom_node.cli.importer.servers import ReadOnlyServer, TargetServer

RecordIntent = Callable[[Body], None]
"""A callback that records, before a write, the state that the target's item will have after it.

The state has the form that `Collection.build_comparable_states` returns.
"""


class NotImportable(Exception):
    """The item cannot be copied through the API. The message says why, and what to do instead."""


@dataclass
class ImportContext:
    """The state that all collections share during one round, which is one pass over all items.

    `target_capabilities` is the target's response to `sys/import`. `accessors` maps the source's mount accessors to the
    target's. `omissions` collects pairs of a path and what cannot be imported there. `copied_digests` outlives the
    round: it has the SHA-256 of each KV v2 version that this process has copied, by path, number and creation time.
    """

    source: ReadOnlyServer
    target: TargetServer
    target_capabilities: Body
    copied_digests: dict[tuple[str, int, int], bytes]
    accessors: dict[str, str] = field(default_factory=dict)
    omissions: set[tuple[str, str]] = field(default_factory=set)


def drop_empty(document: Body) -> Body:
    """Remove the fields that are null, zero or empty, which servers omit or spell in different ways."""
    return {name: value for name, value in document.items() if value}


class Collection:
    """The items under one prefix of the API. By default an item is read from a path and written back to it.

    `kind` names the items in reports, and `location` their mount or prefix. `key` identifies the collection in the
    state file.
    """

    can_delete = True
    is_checked_first = False
    """Whether one item can restrict what another grants, so that all must pass `check_write` before any is written."""
    may_list_absent_items = False
    """Whether it is normal that `read` returns None for a name from `list_names`."""

    def __init__(self, context: ImportContext, kind: str, prefix: str, key: str = "") -> None:
        self.context = context
        self.kind = kind
        self.prefix = prefix
        self.location = prefix or kind
        self.key = key or prefix
        self.is_target_missing = False
        """Whether the mount does not exist on the target yet, which happens when the import is only planned."""

    def build_report_path(self, name: str) -> str:
        """Return an item's path in reports."""
        return self.prefix + name

    def report_omission(self, name: str, reason: str) -> None:
        """Report a part of an item that cannot be imported."""
        self.context.omissions.add((self.build_report_path(name), reason))

    async def list_names(self) -> list[str]:
        """Return the names of the source's items."""
        return await self.context.source.list_tree(self.prefix)

    async def read(self, server: ReadOnlyServer, name: str) -> Body | None:
        """Read an item from either server. The result changes whenever the item does."""
        return await server.read(self.prefix + name)

    async def build_comparable_states(self, _name: str, source: Body, target: Body | None) -> tuple[Body, Body | None]:
        """Return the item's desired and actual state on the target. They are equal if no write is needed."""
        return source, target

    def check_importable(self, _name: str, _source: Body, _target: Body | None) -> None:
        """Raise NotImportable if an item that differs must not be written."""

    async def check_write(self, _name: str, _source: Body) -> None:
        """Raise ItemFailed if the target would reject the item. Nothing is written."""

    def may_restrict(self, _item: Body | None) -> bool:
        """Return whether the target may grant more than the source if it lacks an item. None is an unknown item."""
        return False

    def is_default(self, _name: str, _target: Body) -> bool:
        """Return whether the target's item is an unedited built-in, which may be replaced."""
        return False

    async def write(self, name: str, source: Body, _target: Body | None, _record_intent: RecordIntent) -> None:
        """Make the target's item equal to the source's."""
        await self.context.target.write(self.prefix + name, source)

    async def delete(self, name: str) -> None:
        """Delete the target's item."""
        await self.context.target.delete(self.prefix + name)

    async def read_values(self, _server: ReadOnlyServer, _name: str, _source: Body) -> Any:
        """Read the secret values that `read` leaves out, for the final comparison."""
        return None
