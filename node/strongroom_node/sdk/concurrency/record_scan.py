"""Reads all records under a prefix in time slices, and still returns them as they are at one moment.

A plain time-sliced loop can miss both a record and its replacement, so it must not decide access or uniqueness.
"""

from collections.abc import Callable

from strongroom_node.sdk.concurrency.pacing import iter_time_sliced
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import PrefixState, StorageView


class RecordScan[T]:
    """The records under a prefix that `select` accepts. Await `load`, and then call `finish`."""

    def __init__(
        self, view: StorageView, prefix: str, decode: Callable[[bytes], T], *, select: Callable[[T], bool]
    ) -> None:
        self._view = view
        self._prefix = prefix
        self._decode = decode
        self._select = select
        self._state: PrefixState | None = None
        self._selected: dict[str, T] = {}

    async def load(self) -> None:
        """Read the records, and let other requests run meanwhile."""
        keys, self._state = self._view.list_changes(self._prefix, self._state)
        async for key in iter_time_sliced(keys):
            self._read(self._view, key)

    def finish(self, tx: Transaction | None = None) -> dict[str, T]:
        """Read what has changed since `load`, and return the selected records, sorted by key.

        With a transaction of the same view, the result includes the writes that are not applied yet.
        """
        keys, _ = self._view.list_changes(self._prefix, self._state)
        if tx is not None:
            keys += tx.list_unapplied_keys(self._prefix)
        for key in keys:
            self._read(tx or self._view, key)
        return dict(sorted(self._selected.items()))

    def _read(self, source: StorageView | Transaction, key: str) -> None:
        record = source.get_cached(self._prefix + key, self._decode)
        if record is not None and self._select(record):
            self._selected[key] = record
        else:
            self._selected.pop(key, None)
