"""A copy of the records of the source (a Vault or OpenBao backup), and the outcome of converting each record."""

import hashlib
from collections import Counter
from collections.abc import Callable, Iterator
from enum import IntEnum
from struct import Struct
from typing import Final

from strongroom_node.recovery.scratch import ScratchDirectory
from strongroom_node.takeover.errors import FormatInvalid, TakeoverFailed
from strongroom_node.takeover.keyring import SourceKeyring
from strongroom_node.takeover.manifest import ManifestWriter
from strongroom_node.takeover.report import Report

SOURCE_KEY_BYTES_MAX: Final = 32_768
"""The maximum key size of bbolt, on which Vault's Raft storage is built."""

_KEY_HEAD_BYTES: Final = 479
"""A longer key is stored as this many leading bytes and its SHA-256, which together fill LMDB's limit of 511 bytes."""

_HEADER: Final = Struct(">IH")
"""The record's number and the length of its key's tail, which is the part after the first `_KEY_HEAD_BYTES` bytes.

The tail and the ciphertext follow the header.
"""

_PROGRESS_INTERVAL_RECORDS: Final = 2048


class Outcome(IntEnum):
    """The outcome of converting a source record.

    An *obsolete* record is dropped because no client can use it. An *omitted* one cannot be converted, so dropping it
    needs the operator's consent.
    """

    PENDING = 0
    CONVERTED = 1
    OBSOLETE = 2
    OMITTED = 3


_REPORT_FIELDS: Final = {Outcome.CONVERTED: "carried", Outcome.OBSOLETE: "obsolete", Outcome.OMITTED: "omitted"}
"""The JSON field of each outcome in the report. `carried` counts the converted records."""


class Record:
    """One source record. `key` is its whole storage key, and `name` the part after the prefix that selected it."""

    __slots__ = ("_store", "key", "name", "number", "raw_value")

    def __init__(self, store: SourceStore, key: str, name: str, number: int, raw_value: bytes) -> None:
        self._store = store
        self.key = key
        self.name = name
        self.number = number
        self.raw_value = raw_value
        """The value as the source stores it, not decrypted."""

    @property
    def outcome(self) -> Outcome:
        """Return the record's current outcome."""
        return Outcome(self._store.outcomes[self.number])

    def peek(self) -> bytes:
        """Decrypt the record without setting its outcome. On failure, report it as omitted and raise FormatInvalid."""
        return self._store.decrypt(self)

    def __repr__(self) -> str:
        """Show only the key."""
        return f"<Record {self.key}>"


class SourceStore:
    """The source's ciphertext, with random access. `outcomes` has one byte for each record."""

    keyring: SourceKeyring
    """Set when the source is unsealed."""

    def __init__(self, directory: ScratchDirectory, report: Report) -> None:
        self._directory = directory
        self._store = directory.create_store()
        self.report = report
        self._processed_count = 0
        self._greatest_key = b""
        self.outcomes = bytearray()
        self.manifest: ManifestWriter | None = None
        """Lists the items that a catch-up may reuse; None if no catch-up is possible."""
        self.skipped_counts: Counter[Outcome] = Counter()
        """The records that a catch-up has not copied, because their outcome is known."""
        self.reused_mount_paths: set[str] = set()
        self.on_progress: Callable[[int], None] = lambda _processed_count: None

    def add(self, key: bytes, raw_value: bytes) -> None:
        """Copy a record. Raises TakeoverFailed for an invalid or repeated key."""
        if not 0 < len(key) <= SOURCE_KEY_BYTES_MAX:
            raise TakeoverFailed(f"the source is corrupt: a key is empty or has over {SOURCE_KEY_BYTES_MAX} bytes")
        short_key = _shorten_key(key)
        if short_key > self._greatest_key:  # most sources are sorted, and then no lookup is needed
            self._greatest_key = short_key
        elif self._store.get(short_key) is not None:
            raise TakeoverFailed("the source is corrupt: two records have the same key")
        tail = key[_KEY_HEAD_BYTES:]
        self._store.apply([(short_key, _HEADER.pack(len(self.outcomes), len(tail)) + tail + raw_value)])
        self.outcomes.append(Outcome.PENDING)

    def get(self, key: str, name: str = "") -> Record | None:
        """Return a record regardless of its outcome, or None."""
        packed = self._store.get(_shorten_key(key.encode(errors="surrogateescape"))) if key else None
        if packed is None and key.endswith("/"):  # `file` storage drops the slash from the key, but not from the AAD
            packed = self._store.get(_shorten_key(key[:-1].encode(errors="surrogateescape")))
        if packed is None:
            return None
        number, tail_bytes = _HEADER.unpack_from(packed)
        return Record(self, key, name or key, number, packed[_HEADER.size + tail_bytes :])

    def scan(self, prefix: str, *, include_processed: bool = False) -> Iterator[Record]:
        """Yield the pending records below a prefix, or all of them, ordered by the first 479 bytes of their keys."""
        head = prefix.encode(errors="surrogateescape")[:_KEY_HEAD_BYTES]
        for short_key, packed in self._store.iter_records(head):
            number, tail_bytes = _HEADER.unpack_from(packed)
            if include_processed or not self.outcomes[number]:
                start = _HEADER.size + tail_bytes
                key = (short_key[:_KEY_HEAD_BYTES] + packed[_HEADER.size : start]).decode(errors="surrogateescape")
                if key.startswith(prefix):
                    yield Record(self, key, key[len(prefix) :], number, packed[start:])

    def has_records(self, prefix: str) -> bool:
        """Return whether any key starts with a prefix."""
        return next(self.scan(prefix, include_processed=True), None) is not None

    def decrypt(self, record: Record) -> bytes:
        """Decrypt a record. On failure, reports it as omitted under its key and raises FormatInvalid."""
        try:
            return self.keyring.decrypt(record.key.encode(errors="surrogateescape"), record.raw_value)
        except FormatInvalid as error:
            self.set_outcome(record.number, Outcome.OMITTED)
            self.report.add_omission(record.key, str(error))
            raise

    def set_outcome(self, number: int, outcome: Outcome) -> None:
        """Set a record's outcome. An omission is final."""
        previous = self.outcomes[number]
        if previous != Outcome.OMITTED:
            self.outcomes[number] = outcome
        if not previous:
            self._processed_count += 1
            if not self._processed_count % _PROGRESS_INTERVAL_RECORDS:
                self.report_progress()

    def report_progress(self) -> None:
        """Report the progress now, which also lets a signal stop the run. Call this after a record with many items."""
        self.on_progress(self._processed_count)

    def count_outcomes(self) -> dict[str, int]:
        """Count the records by outcome, for the report's `records`."""
        counts = {
            field: self.outcomes.count(outcome) + self.skipped_counts[outcome]
            for outcome, field in _REPORT_FIELDS.items()
        }
        return {"total": len(self.outcomes) + self.skipped_counts.total(), **counts}


def _shorten_key(key: bytes) -> bytes:
    return key if len(key) <= _KEY_HEAD_BYTES else key[:_KEY_HEAD_BYTES] + hashlib.sha256(key).digest()
