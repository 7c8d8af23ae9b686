"""A view of the barrier below one prefix: the only storage that an engine sees."""

from collections.abc import Callable, Mapping
from typing import NamedTuple

from strongroom_storage import listing
from strongroom_storage.crypto.frame import OVERHEAD_BYTES
from strongroom_storage.entry import BODY_OFFSET, encode_key, read_record_index
from strongroom_storage.record_keys import RecordKeys
from strongroom_storage.transaction import Transaction
lazy from strongroom_storage.barrier.barrier import Barrier


class DecodedRecord[T](NamedTuple):
    """A decoded value with the index of its last change, `modify_index`.

    `store_replacement_count` is how often the entire store has been replaced. It is needed because a restored record
    may reuse another record's index.
    """

    store_replacement_count: int
    modify_index: int
    value: T


class PrefixState(NamedTuple):
    """The keys under a prefix at one time, for `StorageView.list_changes`.

    `store_replacement_count` is as in `DecodedRecord`.
    """

    store_replacement_count: int
    indexes: Mapping[bytes, bytes]


class StorageView:
    """The keys below `prefix`. Reads are synchronous and see only applied writes; writes go through `transaction`.

    Paths are relative to the prefix. Every read raises BarrierSealed while the barrier is sealed.
    """

    __slots__ = ("_backend", "_barrier", "_cached", "_negative_entries", "prefix")

    def __init__(self, barrier: Barrier, prefix: str) -> None:
        if prefix and not prefix.endswith("/"):
            raise ValueError("the prefix of a view must end with a slash")
        self.prefix = prefix
        self._barrier = barrier
        self._backend = barrier.backend
        self._cached = barrier.record_cache.entries
        self._negative_entries = barrier.record_cache.negative_entries

    def get(self, path: str) -> bytes | None:
        """Return the value at a path, or None. Raises FrameInvalid if the record cannot be decrypted."""
        return self._barrier.read(encode_key(self.prefix + path))

    def get_modify_index(self, path: str) -> int:
        """Return the index of a path's last change, or 0 if it is absent. Nothing is decrypted."""
        self._barrier.require_unsealed()
        record = self._backend.get(encode_key(self.prefix + path))
        return 0 if record is None else read_record_index(record)

    def size_of(self, path: str) -> int:
        """Return the size in bytes of the value at a path, or -1 if it is absent. Nothing is decrypted."""
        self._barrier.require_unsealed()
        record = self._backend.get(encode_key(self.prefix + path))
        return -1 if record is None else len(record) - BODY_OFFSET - OVERHEAD_BYTES

    def get_cached[T](self, path: str, decode: Callable[[bytes], T]) -> T | None:
        """Return the decoded value, cached while its record is unchanged. Treat it as immutable.

        Pass the same `decode` each time (a module-level function, not a new lambda), or the cache always misses.
        """
        full_path = self.prefix + path
        backend = self._backend
        # An entry is (epoch of its last validation, record index, decoder, value). The backend's epoch changes
        # whenever the store may have changed.
        entry = self._cached.get(full_path)
        if entry is None:
            if self._negative_entries.get(full_path) == backend.epoch:
                return None
        elif entry[2] == decode:
            if entry[0] == backend.epoch:
                value: T = entry[3]
                return value
            record = backend.get(full_path.encode())
            if record is not None and read_record_index(record) == entry[1]:
                self._cached[full_path] = (backend.epoch, entry[1], decode, entry[3])
                cached_value: T = entry[3]
                return cached_value
        return self._decode_and_cache(full_path, decode)

    def evict(self, path: str) -> None:
        """Evict the cached value of a path that will not be read again."""
        self._barrier.record_cache.budget.evict(self._cached, self.prefix + path)

    def _decode_and_cache[T](self, full_path: str, decode: Callable[[bytes], T]) -> T | None:
        self._barrier.require_unsealed()
        key = encode_key(full_path)
        record = self._backend.get(key)
        if record is None:
            self._barrier.record_cache.add_negative_entry(full_path, self._backend.epoch)
            return None
        value = decode(self._barrier.open(key, record))
        self._barrier.record_cache.store(
            full_path, self._backend.epoch, read_record_index(record), decode, value, len(record)
        )
        return value

    def list_page(self, path: str = "", after: str = "", limit: int = -1) -> list[str]:
        """Return the sorted names directly under a path, starting after `after`. At most `limit`, or all for -1.

        The name of a subdirectory ends with a slash. A subdirectory costs one seek, whatever its size.
        """
        self._barrier.require_unsealed()
        backend = self._backend
        start = listing.encode_page_start(self.prefix, path, after)
        return listing.list_page(backend.create_seeker(), *start, limit, backend.scan_keys)

    def walk(self, path: str = "", after: str = "", limit: int = -1) -> list[str]:
        """Return up to `limit` sorted keys at any depth under a path that follow `after`, relative to the path."""
        self._barrier.require_unsealed()
        start = listing.encode_page_start(self.prefix, path, after)
        if limit < 0:
            return listing.walk_all(self._backend.scan_keys, *start)
        return listing.walk(self._backend.create_seeker(), *start, limit)

    def is_format_readable(self, number: int) -> bool:
        """Return whether all nodes of the cluster can read format `number`. During an upgrade, some may not.

        Check this before writing a record that the previous release would misread, or corrupt when rewriting it.
        """
        return self._barrier.is_format_readable(number)

    def explain_format_wait(self, feature: str, number: int) -> str:
        """Return the error message for a feature whose format is not readable. It names the nodes or sites."""
        return self._barrier.explain_format_wait(feature, number)

    def load_records[T](
        self, folder: str, decode: Callable[[bytes], T], known: Mapping[str, DecodedRecord[T]]
    ) -> dict[str, DecodedRecord[T]]:
        """Decode every value at any depth under a prefix, for tables that are held entirely in memory.

        Unchanged entries are reused from `known`, a previous result, which is much cheaper than decoding them.
        """
        self._barrier.require_unsealed()
        replacement_count, loaded_records = self._barrier.keys.store_replacement_count, {}
        start = listing.encode_page_start(self.prefix, folder, "")[0]
        for path, index in listing.map_record_indexes(self._backend.scan_records, start).items():
            entry = known.get(path)
            if entry is None or entry.modify_index != index or entry.store_replacement_count != replacement_count:
                entry = DecodedRecord(replacement_count, index, decode(self.get(folder + path) or b""))
            loaded_records[path] = entry
        return loaded_records

    def list_changes(self, folder: str, before: PrefixState | None) -> tuple[list[str], PrefixState]:
        """Return the keys under a prefix that were written or deleted since `before`, and the current state.

        This takes half as long as `load_records`, and lets the caller update what it derived instead of rebuilding it.
        """
        self._barrier.require_unsealed()
        start = listing.encode_page_start(self.prefix, folder, "")[0]
        state = PrefixState(
            self._barrier.keys.store_replacement_count,
            listing.map_raw_record_indexes(self._backend.scan_records, start),
        )
        if before is not None and before.store_replacement_count == state.store_replacement_count:
            changed = {key for key, _ in state.indexes.items() ^ before.indexes.items()}
        else:
            changed = {*state.indexes, *(before.indexes if before else ())}
        return [key[len(start) :].decode() for key in sorted(changed)], state

    def count(self, folder: str) -> int:
        """Count the keys at any depth under a prefix without listing them."""
        self._barrier.require_unsealed()
        return listing.count(self._backend.scan_keys, listing.encode_page_start(self.prefix, folder, "")[0])

    def locate_record(self, path: str, *other_paths: str) -> RecordKeys:
        """Return the keys of a record that is stored at these paths, for a conditional write."""
        return RecordKeys(self._barrier, [self.prefix + each for each in (path, *other_paths)])

    def sub_view(self, path: str) -> StorageView:
        """Return a nested view. `path` must end with a slash."""
        return StorageView(self._barrier, self.prefix + path)

    def transaction(self) -> Transaction:
        """Create a write transaction. Use it in a `with` statement immediately.

        Raises BarrierSealed, NotActive, LogBusy or LogFailed.
        """
        return Transaction(self._barrier, self.prefix)

    def __repr__(self) -> str:
        """Show the prefix."""
        return f"<StorageView {self.prefix}>"
