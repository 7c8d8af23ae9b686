"""The temporary stores of a takeover, which is the offline conversion of a Vault or OpenBao backup.

The stores hold only ciphertext, and keep the resident memory bounded.
"""

import hashlib
import shutil
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import list_matching
from strongroom_storage.backend import Change, Seek
from strongroom_storage.backends.lmdb import LMDBBackend
from strongroom_storage.backends.resident import RELEASE_INTERVAL_SECONDS
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.errors import StoreFull

FREE_BYTES_MIN: Final = 64 << 20
"""Space that stays free for other users of the temporary directory."""

_BATCH_RECORDS: Final = 2048
_BATCH_BYTES: Final = 4 << 20
"""Limits of one LMDB transaction. With a page for each record, it holds at most 12 MiB of dirty pages."""

_ACCESSES_PER_RELEASE: Final = 256
"""Number of store accesses after which memory-mapped pages are released.

An access maps up to 64 KiB per B-tree level, so 16 to 32 MiB are mapped between two releases.
"""

_SCAN_BATCH_RECORDS: Final = 16
_LARGE_READ_BYTES: Final = 64 << 10
_RELEASE_STEPS_MAX: Final = 64
"""Calls of `LMDBBackend.trim` that cover a whole map, since each call releases 1/64 of it."""


class ScratchDirectory:
    """The stores in one temporary directory, which share the process's limit on mapped pages."""

    def __init__(self, path: Path) -> None:
        self.path = path
        self._stores: list[BufferedStore] = []
        self._accesses = 0

    def create_store(self, name: str = "") -> BufferedStore:
        """Create an empty store, or open the one in the subdirectory `name`. Raises StoreFull."""
        store = BufferedStore(self, self.path / (name or f"store-{len(self._stores)}"))
        self._stores.append(store)
        return store

    def count_access(self, size: int) -> None:
        """Count a read of `size` bytes, and regularly release mapped pages."""
        self._accesses += 1 + size // _LARGE_READ_BYTES
        if self._accesses >= _ACCESSES_PER_RELEASE:
            self._accesses = 0
            backends = [store.backend for store in self._stores if store.is_open]
            for _ in range(_RELEASE_STEPS_MAX):
                # `trim` returns the delay until its next call, which is this interval only if it released pages.
                if any(backend.trim() != RELEASE_INTERVAL_SECONDS for backend in backends):
                    break

    def require_space(self) -> None:
        """Raise StoreFull if the disk is almost full."""
        if shutil.disk_usage(self.path).free < FREE_BYTES_MIN:
            raise StoreFull(
                f"less than {FREE_BYTES_MIN >> 20} MiB of disk space is free in {self.path.parent}; set TMPDIR"
            )

    def measure_bytes(self) -> int:
        """Return the size of the stores' files."""
        return sum(file.stat().st_size for store in self.path.iterdir() for file in list_matching(store, "*"))

    def close(self) -> None:
        """Close all stores, without writing what they have buffered."""
        for store in self._stores:
            store.close()


class BufferedStore:
    """A `Backend` that collects changes in memory and writes them to LMDB in batches. Reads see every change."""

    def __init__(self, directory: ScratchDirectory, path: Path) -> None:
        self.path = path
        self.backend = LMDBBackend(path)
        self.is_open = True
        self.epoch = 0
        self._directory = directory
        self._pending: dict[bytes, bytes | None] = {}
        self._pending_bytes = 0

    def get(self, key: bytes, /) -> bytes | None:
        """Return the record stored under a key, or None."""
        if key in self._pending:
            return self._pending[key]
        record = self.backend.get(key)
        self._directory.count_access(len(record or b""))
        return record

    def create_seeker(self) -> Seek:
        """Return a function that seeks keys in order."""
        self.flush()
        return self.backend.create_seeker()

    def scan_keys(self, key: bytes, /) -> Callable[[int], list[bytes]]:
        """Return a function that reads keys in batches from `key` on."""
        self.flush()
        return self.backend.scan_keys(key)

    def scan_records(self, key: bytes, /) -> Callable[[int], list[tuple[bytes, bytes]]]:
        """Return a function that reads (key, record) pairs in batches from `key` on."""
        self.flush()
        return self.backend.scan_records(key)

    def iter_records(self, prefix: bytes) -> Iterator[tuple[bytes, bytes]]:
        """Yield the (key, record) pairs below a prefix. Only small records are read ahead. Do not write meanwhile."""
        read_batch = self.scan_records(prefix)
        count = 1
        while batch := read_batch(count):
            size = sum(len(record) for _, record in batch)
            self._directory.count_access(size)
            count = _SCAN_BATCH_RECORDS if size < _LARGE_READ_BYTES else 1
            if not batch[-1][0].startswith(prefix):
                yield from (pair for pair in batch if pair[0].startswith(prefix))
                return
            yield from batch

    def apply(self, changes: Sequence[Change]) -> None:
        """Apply the changes in order. Raises StoreFull."""
        self.epoch += 1
        for key, record in changes:
            self._pending[key] = record
            self._pending_bytes += len(record or b"")
        if len(self._pending) >= _BATCH_RECORDS or self._pending_bytes >= _BATCH_BYTES:
            self.flush()

    def flush(self) -> None:
        """Write the buffered changes. Raises StoreFull."""
        if self._pending:
            self._directory.require_space()
            self.backend.apply(sorted(self._pending.items()))
            self._directory.count_access(len(self._pending) * _LARGE_READ_BYTES)
            self._pending = {}
            self._pending_bytes = 0

    def size_bytes(self) -> int:
        """Return the size of the written pages."""
        return self.backend.size_bytes()

    def close(self) -> None:
        """Close the store, without writing what it has buffered. Idempotent."""
        if self.is_open:
            self.is_open = False
            self.backend.close()


class JoinIndex:
    """A key-value map on disk, for lookups that the source has no index for. Keys are hashed and values encrypted."""

    def __init__(self, store: BufferedStore) -> None:
        self._store = store
        self._hash_key = random_bytes(KEY_BYTES)
        self._cipher = AEAD(random_bytes(KEY_BYTES))

    def put(self, key: str, value: bytes = b"") -> None:
        """Set a key's value. The value remains even if the takeover omits the item that it is converting."""
        digest = self._hash(key)
        self._store.apply([(digest, self._cipher.seal(value, digest))])

    def get(self, key: str) -> bytes | None:
        """Return a key's value, or None."""
        digest = self._hash(key)
        record = self._store.get(digest)
        return None if record is None else self._cipher.open(record, digest)

    def _hash(self, key: str) -> bytes:
        return hashlib.blake2b(key.encode(errors="surrogatepass"), key=self._hash_key, digest_size=20).digest()
