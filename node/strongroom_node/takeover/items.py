"""Items, the unit of converting a Vault backup: a role, a secret or a token is converted completely or not at all.

Each record of the backup is *pending* until it has an *outcome*: *converted*, *obsolete* (not
needed) or *omitted* (not converted, and listed in the report). An item *claims* the records that share its outcome.
"""

from collections.abc import Callable, Iterator
from contextlib import suppress
from types import TracebackType
from typing import Final, Self

from strongroom_node.takeover.errors import FormatInvalid, Obsolete, Omitted, describe_item_error, is_item_error
from strongroom_node.takeover.fields import JSONFields, ProtobufFields
from strongroom_node.takeover.manifest import ReuseTerms
from strongroom_node.takeover.records import Outcome, Record, SourceStore
from strongroom_node.takeover.report import Report
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView

_REPORTED_FIELDS_MAX: Final = 8


class RecordRange:
    """The source records below a prefix, with the API path that corresponds to them."""

    def __init__(self, store: SourceStore, report: Report, prefix: str, path: str) -> None:
        self.store = store
        self.report = report
        self.prefix = prefix
        self.path = path

    def get(self, key: str) -> Record | None:
        """Return a record regardless of its outcome, or None. This does not claim the record."""
        return self.store.get(self.prefix + key, key)

    def require(self, key: str) -> Record:
        """Return a record like `get`. Raises Omitted if it does not exist; the reason does not contain the key."""
        if (record := self.get(key)) is None:
            raise Omitted("a record that it depends on is missing")
        return record

    def scan(self, prefix: str = "", *, include_processed: bool = False) -> Iterator[Record]:
        """Yield the pending records at any depth below a prefix, in key order."""
        return self.store.scan(self.prefix + prefix, include_processed=include_processed)

    def discard(self, *targets: str | Record) -> None:
        """Mark pending records as obsolete. A string is a key, or a prefix if it ends with a slash."""
        for record in self._select_pending(targets):
            with suppress(FormatInvalid):  # an unreadable record is omitted instead
                record.peek()  # check that the record can be decrypted
                self.store.set_outcome(record.number, Outcome.OBSOLETE)

    def omit(self, path: str, reason: str, *targets: str | Record) -> int:
        """Omit pending records, selected as in `discard`, under one entry of the report. Return their number."""
        count = 0
        for record in self._select_pending(targets):
            self.store.set_outcome(record.number, Outcome.OMITTED)
            count += 1
        if count or not targets:
            self.report.add_omission(self.path + path, reason)
        return count

    def report_change(self, path: str, reason: str) -> None:
        """Report that something behaves differently from now on. Inside an item, use `Item.report_change`."""
        self.report.add_change(self.path + path, reason)

    def _select_pending(self, targets: tuple[str | Record, ...]) -> Iterator[Record]:
        for target in targets:
            if isinstance(target, str) and target[-1:] in {"", "/"}:
                yield from self.scan(target)
            elif (record := self.get(target) if isinstance(target, str) else target) and not record.outcome:
                yield record


class Section(RecordRange):
    """A range of source records, with the target view that they are converted into."""

    def __init__(self, store: SourceStore, report: Report, prefix: str, path: str, view: StorageView) -> None:
        super().__init__(store, report, prefix, path)
        self.view = view

    def item(self, path: str, kind: str = "", *, is_essential: bool = False) -> Item:
        """Start the atomic conversion of one item, such as a role. Use the result in a `with` block.

        `path` is the item's API path relative to this section. `kind` is the category in which the report counts the
        item, such as "roles". If an essential item is omitted, so is its whole mount.
        """
        return Item(self, path, kind, is_essential=is_essential)


class Item:
    """One atomic conversion, with a transaction `tx` on its section's view.

    If the block raises, or leaves a non-zero field unread, nothing is written. The item and its claimed records become
    obsolete if the exception is `Obsolete`, and omitted otherwise. Execution then continues after the block.
    """

    tx: Transaction

    def __init__(self, section: Section, path: str, kind: str, *, is_essential: bool) -> None:
        self.path = path
        """The item's path in the report. The block may replace it once it has read the name from the record."""
        self.outcome = Outcome.PENDING
        self.omission = ""
        """Why the item is omitted, once the block has ended."""
        self.reuse_terms: ReuseTerms | None = None
        """Set by `SourceMount.allow_reuse`."""
        self._section = section
        self._change_count_before = section.report.change_count
        self._ciphertexts: list[bytes] = []
        self._write_time = 0.0
        self._is_essential = is_essential
        self._counts = {kind: 1} if kind else {}
        self._claimed_record_numbers: list[int] = []
        self._tracked_fields: list[JSONFields | ProtobufFields] = []
        self._changes: list[str] = []
        self._rotations: list[float] = []
        self._deferred_writes: list[Callable[[Transaction], None]] = []

    @property
    def is_converted(self) -> bool:
        """Return whether the block has ended and its writes are stored."""
        return self.outcome is Outcome.CONVERTED

    def claim(self, *records: Record) -> None:
        """Make records share the item's outcome, without reading them. Raises Omitted if one is not pending."""
        outcomes = self._section.store.outcomes
        pending = [record.number for record in records if not outcomes[record.number]]
        self._claimed_record_numbers += pending
        self._ciphertexts += [record.raw_value for record in records]
        if len(pending) != len(records):
            raise Omitted("one of its records is unreadable, or belongs to another item")

    def read(self, record: Record) -> bytes:
        """Claim a record and return its plaintext."""
        self.claim(record)
        return record.peek()

    def read_json(self, record: Record) -> JSONFields:
        """Claim a record and return its tracked JSON object."""
        return self.track(JSONFields.decode(self.read(record)))

    def read_protobuf(self, record: Record) -> ProtobufFields:
        """Claim a record and return its tracked protobuf message."""
        return self.track(ProtobufFields(self.read(record)))

    def track[Fields: (JSONFields, ProtobufFields)](self, fields: Fields) -> Fields:
        """Track `fields`, so that the item is omitted if a non-zero field stays unread.

        `read_json` and `read_protobuf` already call this.
        """
        self._tracked_fields.append(fields)
        return fields

    def count(self, kind: str, count: int = 1) -> None:
        """Add `count` to the report's total for `kind` if the item is converted."""
        self._counts[kind] = self._counts.get(kind, 0) + count

    def report_change(self, reason: str) -> None:
        """Report that the item behaves differently from now on. The report lists this only if the item is converted."""
        self._changes.append(reason)

    def report_rotation(self, time: float) -> None:
        """Add the time of a scheduled rotation, in Unix seconds, to the report if the item is converted."""
        self._rotations.append(time)

    def report_write_time(self, time: float) -> None:
        """Report when the source wrote the item, in Unix seconds. The latest time shows the age of the backup."""
        self._write_time = max(self._write_time, time)
        report = self._section.report
        report.latest_write_time = max(report.latest_write_time, time)

    def defer(self, write: Callable[[Transaction], None]) -> None:
        """Call `write` in a transaction of its own if the item is converted.

        Use this for data that exceeds the 8 MiB limit of one transaction. Validate that data first, because an
        exception in `write` omits the whole mount.
        """
        self._deferred_writes.append(write)

    def __enter__(self) -> Self:
        """Open the transaction."""
        self.tx = self._section.view.transaction().__enter__()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> bool:
        """Store or drop the writes, set the records' outcome, and suppress an error that concerns only this item."""
        error = error or self._find_unread_fields()
        self.tx.__exit__(None if error is None else type(error), error, traceback)
        if error is None:
            self._set_outcome(Outcome.CONVERTED)
            self._apply_deferred_writes_and_report()
            self._add_to_manifest()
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

    def _add_to_manifest(self) -> None:
        """List the item for reuse, if that is allowed and its only effects are one transaction and its counts."""
        section = self._section
        if self.reuse_terms is None or section.store.manifest is None or not self.tx.has_written:
            return
        if not (self._deferred_writes or self._rotations or section.report.change_count != self._change_count_before):
            section.store.manifest.add_converted(self.reuse_terms, self._ciphertexts, self._counts, self._write_time)

    def _find_unread_fields(self) -> Omitted | None:
        names = {name for fields in self._tracked_fields for name in fields.iter_unread_fields()}
        if not names:
            return None
        return Omitted(f"it sets fields that are not supported: {', '.join(sorted(names)[:_REPORTED_FIELDS_MAX])}")

    def _set_outcome(self, outcome: Outcome) -> None:
        self.outcome = outcome
        for number in self._claimed_record_numbers:
            self._section.store.set_outcome(number, outcome)

    def _apply_deferred_writes_and_report(self) -> None:
        section = self._section
        for write in self._deferred_writes:
            with section.view.transaction() as tx:
                write(tx)
        for kind, count in self._counts.items():
            section.report.items[kind] += count
        for reason in self._changes:
            section.report_change(self.path, reason)
        for time in self._rotations:
            section.report.add_rotation(time)
