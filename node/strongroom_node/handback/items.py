"""Items, the unit of a handback: a role, a secret or a key returns completely or not at all.

As in a takeover, each record of the snapshot ends as *converted*, *obsolete* or *omitted*. A record that no converter
claims is omitted as unrecognized.
"""

from types import TracebackType
from typing import Self

import msgspec

from strongroom_node.handback.go_values import encode_json
from strongroom_node.handback.layout import Layout, iter_changes
from strongroom_node.handback.target import VaultStore
from strongroom_node.takeover.errors import Obsolete, Omitted, describe_item_error, is_item_error
from strongroom_node.takeover.items import RecordRange
from strongroom_node.takeover.records import Outcome, Record, SourceStore
from strongroom_node.takeover.report import Report


class HandbackSection(RecordRange):
    """The snapshot's records below `prefix`, which are written below `target_prefix`."""

    def __init__(
        self, store: SourceStore, report: Report, prefix: str, path: str, target: VaultStore, target_prefix: str
    ) -> None:
        super().__init__(store, report, prefix, path)
        self.target = target
        self.target_prefix = target_prefix

    def item(self, path: str, kind: str = "", *, is_essential: bool = False) -> HandbackItem:
        """Start the atomic conversion of one item. Use the result in a `with` block.

        `path` is the item's API path relative to this section. `kind` is the category in which the report counts the
        item, such as "roles". If an essential item is omitted, so is its whole mount.
        """
        return HandbackItem(self, path, kind, is_essential=is_essential)

    def put(self, key: str, value: object) -> None:
        """Write a record that belongs to no item, such as an index: bytes as they are, anything else as JSON."""
        self.target.require_storable(self.target_prefix + key)
        self.target.put(self.target_prefix + key, _encode(value))


class HandbackItem:
    """One atomic conversion.

    If the block raises, nothing is written. The item and its claimed records become obsolete if the exception is
    `Obsolete`, and omitted otherwise. Execution then continues after the block.
    """

    def __init__(self, section: HandbackSection, path: str, kind: str, *, is_essential: bool) -> None:
        self.path = path
        """The item's path in the report. The block may replace it once it has read the name from the record."""
        self.outcome = Outcome.PENDING
        self.omission = ""
        """Why the item is omitted, once the block has ended."""
        self._section = section
        self._is_essential = is_essential
        self._counts = {kind: 1} if kind else {}
        self._record_numbers: list[int] = []
        self._changes: list[str] = []
        self._lost_restrictions: list[tuple[str, str]] = []
        self._writes: dict[str, bytes] = {}

    @property
    def is_converted(self) -> bool:
        """Return whether the block has ended and its writes are stored."""
        return self.outcome is Outcome.CONVERTED

    def claim(self, *records: Record) -> None:
        """Make records share the item's outcome, without reading them."""
        self._record_numbers += [record.number for record in records]

    def read(self, record: Record) -> bytes:
        """Claim a record and return its plaintext."""
        self.claim(record)
        return record.peek()

    def decode[Struct: msgspec.Struct](self, record: Record, layout: Layout[Struct]) -> Struct:
        """Claim a record, decode its MessagePack, and `check` the result."""
        data = self.read(record)
        layout.require_known_fields(data)
        return self.check(layout.decode(data))

    def check[T](self, value: T) -> T:
        """Apply the layouts of a struct and of those inside it: report changed fields, and omit unsupported ones."""
        self._changes += iter_changes(value)
        return value

    def put(self, key: str, value: object, section: HandbackSection | None = None) -> None:
        """Write a record below this or another section: bytes as they are, anything else as JSON."""
        key = (section or self._section).target_prefix + key
        self._section.target.require_storable(key)
        self._writes[key] = _encode(value)

    def count(self, kind: str, count: int = 1) -> None:
        """Add `count` to the report's total for `kind` if the item is converted."""
        self._counts[kind] = self._counts.get(kind, 0) + count

    def report_change(self, reason: str) -> None:
        """Report that the item behaves differently in the target, if it is converted."""
        self._changes.append(reason)

    def omit_restriction(self, name: str, reason: str) -> None:
        """Require consent, under `<path>/<name>`, because the item returns with a restriction that no longer holds."""
        self._lost_restrictions.append((name, reason))

    def __enter__(self) -> Self:
        """Return the item."""
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> bool:
        """Store or drop the writes, set the records' outcome, and suppress an error that concerns only this item."""
        if error is None:
            self._set_outcome(Outcome.CONVERTED)
            self._commit()
        elif isinstance(error, Obsolete):
            self._set_outcome(Outcome.OBSOLETE)
        elif not is_item_error(error):
            return False
        elif self._is_essential:
            raise Omitted(f"{self.path}: {describe_item_error(error)}") from error
        else:
            self._set_outcome(Outcome.OMITTED)
            self.omission = describe_item_error(error)
            self._section.report.add_omission(self._section.path + self.path, self.omission)
        return True

    def _set_outcome(self, outcome: Outcome) -> None:
        self.outcome = outcome
        for number in self._record_numbers:
            self._section.store.set_outcome(number, outcome)

    def _commit(self) -> None:
        section = self._section
        for key, plaintext in self._writes.items():
            section.target.put(key, plaintext)
        section.report.items.update(self._counts)
        for reason in self._changes:
            section.report_change(self.path, reason)
        for name, reason in self._lost_restrictions:
            section.omit(f"{self.path}/{name}", reason)


def _encode(value: object) -> bytes:
    return value if isinstance(value, bytes) else encode_json(value)
