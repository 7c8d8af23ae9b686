"""Write transactions: they see applied state, writes in flight and their own writes, and never await."""

from collections.abc import Callable
from contextvars import ContextVar
from types import TracebackType
from typing import Final, Self

from strongroom_storage import listing
from strongroom_storage.backend import Seek
from strongroom_storage.crypto.frame import OVERHEAD_BYTES
from strongroom_storage.entry import (
    BODY_OFFSET,
    NAMESPACE_PREFIX,
    TRANSACTION_BYTES_MAX,
    VALUE_BYTES_MAX,
    encode_key,
    encode_value_key,
)
from strongroom_storage.errors import TransactionClosed, ValueTooLarge
from strongroom_storage.overlay import Overlay, merge_seekers
from strongroom_storage.record_cache import DecodedWrite
from strongroom_storage.write_future import WriteFuture
lazy from strongroom_storage.barrier.barrier import Barrier
lazy from strongroom_storage.view import StorageView

# The limit for one call of `delete_tree`: a few milliseconds of work and half a megabyte of log.
DELETE_TREE_KEYS_MAX: Final = 10_000

_NAMESPACE_KEY_PREFIX: Final = NAMESPACE_PREFIX.encode()

WRITE_CHECK: Final[ContextVar[Callable[[Overlay], None] | None]] = ContextVar("write_check", default=None)
"""Receives the writes of each of the current task's transactions before they are queued, and raises to veto them."""


class _TransactionState:
    """The state that all views of one transaction share."""

    __slots__ = ("decoded", "has_tenant_keys", "is_open", "size_bytes", "write_future", "writes")

    def __init__(self) -> None:
        self.writes = Overlay()
        self.decoded: list[DecodedWrite] = []
        self.size_bytes = 0
        self.is_open = self.has_tenant_keys = False
        self.write_future: WriteFuture | None = None


class Transaction:
    """One atomic change. Never await inside its `with` block; `await commit()` after it.

    When the block exits, the writes are encrypted and queued immediately, so that the next transaction sees them. An
    exception inside the block discards all writes.
    """

    __slots__ = ("_barrier", "_prefix", "_state")

    def __init__(self, barrier: Barrier, prefix: str, state: _TransactionState | None = None) -> None:
        if state is None:
            barrier.require_writable(prefix)
        self._barrier = barrier
        self._prefix = prefix
        self._state = state or _TransactionState()

    def __enter__(self) -> Self:
        """Enter the block. Raises TransactionClosed if the transaction is already open or submitted."""
        if self._state.is_open or self._state.write_future is not None:
            raise TransactionClosed("a transaction can be entered only once")
        self._state.is_open = True
        return self

    def __exit__(
        self, exc_type: type[BaseException] | None, error: BaseException | None, traceback: TracebackType | None
    ) -> None:
        """Encrypt and queue the writes, or discard them if the block raised."""
        state = self._state
        if state.has_tenant_keys and exc_type is None:
            self._run_tenant_write_hooks()
        state.is_open = False
        if exc_type is not None:
            state.writes.clear()
        elif state.writes.values:
            if (check_writes := WRITE_CHECK.get()) is not None:
                check_writes(state.writes)
            state.write_future = self._barrier.submit(state.writes.values, state.decoded)

    def _run_tenant_write_hooks(self) -> None:
        """Run the barrier's hooks for writes to a tenant (a namespace other than root).

        A hook may add records, or raise to reject the whole transaction.
        """
        try:
            self._barrier.run_tenant_write_hooks(Transaction(self._barrier, "", self._state))
        except BaseException:
            self._state.is_open = False
            self._state.writes.clear()
            raise

    def list_size_changes(self) -> list[tuple[str, int, int]]:
        """Return each full key that was written, with its value's size before and after; -1 means absent."""
        in_flight, get_record = self._barrier.in_flight.values, self._barrier.backend.get
        changes = []
        for key, value in self._state.writes.values.items():
            if key in in_flight:
                old_size = -1 if (previous := in_flight[key]) is None else len(previous)
            else:
                old_size = -1 if (record := get_record(key)) is None else len(record) - BODY_OFFSET - OVERHEAD_BYTES
            changes.append((key.decode(), old_size, -1 if value is None else len(value)))
        return changes

    @property
    def has_written(self) -> bool:
        """Return whether the block has exited and queued a write."""
        return self._state.write_future is not None

    def get(self, path: str) -> bytes | None:
        """Return the value at a path as this transaction sees it, or None."""
        self._require_open()
        key = encode_key(self._prefix + path)
        for overlay in (self._state.writes, self._barrier.in_flight):
            if key in overlay.values:
                return overlay.values[key]
        return self._barrier.read(key)

    def get_cached[T](self, path: str, decode: Callable[[bytes], T]) -> T | None:
        """Return the decoded value as this transaction sees it.

        An applied value is decoded once and cached; each use checks that its record's index is unchanged. A value
        that is not applied yet is decoded on every call.
        """
        self._require_open()
        full_path = self._prefix + path
        key = full_path.encode("utf-8", "surrogatepass")  # an invalid key is in no overlay, and is rejected below
        for overlay in (self._state.writes, self._barrier.in_flight):
            if key in overlay.values:
                value = overlay.values[key]
                return None if value is None else decode(value)
        return self._barrier.root_view.get_cached(full_path, decode)

    def list_page(self, path: str = "", after: str = "", limit: int = -1) -> list[str]:
        """List names like `StorageView.list_page`, including unapplied writes."""
        self._require_open()
        prefix, start = listing.encode_page_start(self._prefix, path, after)
        for overlay in (self._state.writes, self._barrier.in_flight):
            if (key := overlay.seek(prefix)) is not None and key.startswith(prefix):
                return listing.list_page(self._create_seeker(prefix), prefix, start, limit)
        backend = self._barrier.backend
        return listing.list_page(backend.create_seeker(), prefix, start, limit, backend.scan_keys)  # reads in batches

    def walk(self, path: str = "", after: str = "", limit: int = -1) -> list[str]:
        """List keys like `StorageView.walk`, including unapplied writes."""
        prefix, start = listing.encode_page_start(self._prefix, path, after)
        return listing.walk(self._create_seeker(prefix), prefix, start, limit)

    def list_unapplied_keys(self, folder: str) -> list[str]:
        """Return the keys under a prefix that this transaction or one in flight has written or deleted."""
        self._require_open()
        prefix, _ = listing.encode_page_start(self._prefix, folder, "")
        overlays = (self._state.writes, self._barrier.in_flight)
        return sorted({key for overlay in overlays for key in listing.walk(overlay.seek, prefix)})

    def is_format_readable(self, number: int) -> bool:
        """Return whether all nodes can read this format version, like `StorageView.is_format_readable`."""
        return self._barrier.is_format_readable(number)

    def put(self, path: str, value: bytes) -> None:
        """Write a value. Raises KeyInvalid, KeyTooLong or ValueTooLarge."""
        if len(value) > VALUE_BYTES_MAX:
            raise ValueTooLarge(f"the value is larger than {VALUE_BYTES_MAX} bytes")
        self._write(path, value)

    def put_cached[T](self, path: str, value: bytes, decode: Callable[[bytes], T], decoded: T) -> None:
        """Write a value together with `decoded`, the result of `decode(value)`. Treat `decoded` as immutable.

        If `get_cached` has cached the previous value, `decoded` replaces it, which saves decrypting and decoding the
        new value.
        """
        self.put(path, value)
        self._state.decoded.append((self._prefix + path, value, decode, decoded))

    def delete(self, path: str) -> None:
        """Delete a key; not an error if it is absent."""
        self._write(path, None)

    def delete_tree(self, path: str, limit: int = DELETE_TREE_KEYS_MAX) -> int:
        """Delete the first `limit` keys below a path and return their number: fewer than `limit` means all are gone."""
        keys = self.walk(path, limit=limit)
        directory = path if not path or path.endswith("/") else path + "/"
        for key in keys:
            self._write(directory + key, None)
        return len(keys)

    def for_view(self, other: StorageView) -> Transaction:
        """Return this transaction scoped to another view, so that one commit can span several views."""
        self._require_open()
        return Transaction(self._barrier, other.prefix, self._state)

    async def commit(self) -> int:
        """Wait until the change is durable and applied on this node. Return its index, or 0 if nothing was written.

        Raises CommitUnknown if the log failed in the meantime. Canceling the wait does not roll the change back.
        """
        state = self._state
        if state.is_open:
            raise TransactionClosed("commit must be called after the with block")
        if state.write_future is None:
            return 0
        return await state.write_future

    def _write(self, path: str, value: bytes | None) -> None:
        state = self._state
        if not state.is_open:
            self._require_open()
        key = encode_value_key(self._prefix + path)
        state.size_bytes += len(key) + (0 if value is None else len(value))
        if state.size_bytes > TRANSACTION_BYTES_MAX:
            raise ValueTooLarge(f"the transaction is larger than {TRANSACTION_BYTES_MAX} bytes")
        state.writes.set(key, value)
        if key[0] == _NAMESPACE_KEY_PREFIX[0] and key.startswith(_NAMESPACE_KEY_PREFIX):  # the first test is cheaper
            state.has_tenant_keys = True

    def _create_seeker(self, prefix: bytes) -> Seek:
        self._require_open()
        return merge_seekers(
            self._barrier.backend.create_seeker(), self._state.writes, self._barrier.in_flight, prefix=prefix
        )

    def _require_open(self) -> None:
        if not self._state.is_open:
            raise TransactionClosed("a transaction can be used only inside its with block")
