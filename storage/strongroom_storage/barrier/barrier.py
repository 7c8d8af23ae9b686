"""The barrier: encrypts what views write and decrypts what they read, while it is unsealed."""

import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from typing import Final

from strongroom_storage.backend import Backend
from strongroom_storage.barrier.keys import STALE_ROOT_KEY_MESSAGE, BarrierKeys
from strongroom_storage.barrier.plain import build_plain_operations
from strongroom_storage.barrier.stored_keyring import StoredKeyring
from strongroom_storage.barrier.unreadable import UnreadableRecords
from strongroom_storage.barrier.write_fence import WriteFence
from strongroom_storage.crypto import frame
from strongroom_storage.entry import (
    BODY_OFFSET,
    FLAGS_BARRIER,
    FLAGS_OFFSET,
    FLAGS_PLAIN,
    GENERATION_PREFIX,
    INDEX,
    encode_plain_key,
    is_bootstrap_key,
)
from strongroom_storage.errors import (
    BarrierInitialized,
    BarrierSealed,
    FrameInvalid,
    KeyTermUnknown,
    LogBusy,
    NotActive,
)
from strongroom_storage.log import Operation, WriteLog
from strongroom_storage.overlay import Overlay
from strongroom_storage.record_cache import DecodedWrite, RecordCache
from strongroom_storage.transaction import Transaction
from strongroom_storage.view import StorageView
from strongroom_storage.write_future import WriteFuture

_KEYRING_GENERATION_NAME: Final = "keys"
_FRAME_OFFSET: Final = BODY_OFFSET + frame.HEADER.size


class Barrier:
    """The encryption layer between plaintext above and ciphertext below. It is sealed while it has no keyring.

    `keys` holds the keys in memory; `keyring` manages the stored keyring. `clock` returns Unix time and is used only to
    timestamp key terms. `is_format_readable` reports whether every node that shares the store can read a record format.
    Use the barrier only on the event loop's thread.
    """

    def __init__(
        self,
        backend: Backend,
        log: WriteLog,
        clock: Callable[[], float] = time.time,
        is_format_readable: Callable[[int], bool] = lambda _number: True,
    ) -> None:
        self.backend = backend
        self.cluster_supports_format = is_format_readable
        self.record_cache = RecordCache()
        self.in_flight = Overlay()
        self.root_view = StorageView(self, "")
        self.is_sealed = True
        self._format_checks: list[Callable[[int], bool]] = []
        self._format_blocker_sources: list[Callable[[int], Iterable[str]]] = []
        self._tenant_write_hooks: list[Callable[[Transaction], None]] = []
        self.before_next_write: Callable[[], None] | None = None
        """Called before each transaction is opened, until it is unset. It may unset itself, and then write."""
        self.keys = BarrierKeys(backend, partial(self.generation, _KEYRING_GENERATION_NAME))
        self.fence = WriteFence()
        self.unreadable = UnreadableRecords(backend, self.open)
        self.keyring = StoredKeyring(backend, log, self.keys, clock, self.fence)
        self._log = log
        self._generations: dict[str, tuple[int, int]] = {}
        self.transaction_count = 0
        self._writes_in_flight = 0
        # Sealing discards the plaintext of in-flight writes, so new transactions are rejected until they complete.
        self._has_writes_from_before_seal = False

    # Hooks of the layers above

    def add_format_check(self, can_read_format: Callable[[int], bool]) -> None:
        """Add a check of whether readers outside the cluster, such as replication sites, can read a record format."""
        self._format_checks.append(can_read_format)

    def is_format_readable(self, number: int) -> bool:
        """Return whether every node of the cluster, and every reader outside it, can read a record format."""
        return self.cluster_supports_format(number) and all(
            can_read_format(number) for can_read_format in self._format_checks
        )

    def add_format_blockers(self, list_blockers: Callable[[int], Iterable[str]]) -> None:
        """Add a function that names the nodes or sites that may be unable to read a record format."""
        self._format_blocker_sources.append(list_blockers)

    def list_format_blockers(self, number: int) -> list[str]:
        """Name the nodes and sites that a record format waits for."""
        return [name for list_blockers in self._format_blocker_sources for name in list_blockers(number)]

    def explain_format_wait(self, feature: str, number: int) -> str:
        """Return the error message for a feature that needs a format that is not readable yet."""
        blockers = ", ".join(self.list_format_blockers(number))
        return (
            f"{feature} requires storage format {number}: run `strongroom operator finalize-upgrade` at every site,"
            " after which the upgrade cannot be rolled back" + (f". It waits for: {blockers}" if blockers else "")
        )

    def add_tenant_write_hook(self, hook: Callable[[Transaction], None]) -> None:
        """Run `hook` at the end of each transaction that writes below `NAMESPACE_PREFIX`, the prefix of namespace data.

        The hook may write more, or raise.
        """
        self._tenant_write_hooks.append(hook)

    def run_tenant_write_hooks(self, tx: Transaction) -> None:
        """Run the hooks for a transaction that is about to be queued."""
        for hook in self._tenant_write_hooks:
            hook(tx)

    # Sealing and unsealing

    def require_unsealed(self) -> None:
        """Raise BarrierSealed if sealed."""
        if self.is_sealed:
            raise BarrierSealed("the barrier is sealed")

    def unseal(self, root_key: bytes) -> None:
        """Load the keyring. Raises RootKeyInvalid for a wrong key. If already unsealed, only verify the key."""
        self.keys.load(root_key)
        self.is_sealed = False

    def seal(self) -> None:
        """Wipe all keys and drop all decrypted data. Queued writes are already encrypted and still complete."""
        self.is_sealed = True
        self.keys.wipe()
        self.record_cache.clear()
        self.in_flight.clear()
        self._has_writes_from_before_seal = self._writes_in_flight > 0

    def on_store_replaced(self) -> None:
        """Clear all caches and load the new keyring after the entire store was replaced.

        New records may reuse the indexes of old ones, so no decoded object may remain. Raises RootKeyInvalid if this
        node cannot decrypt the new keyring; the caller must then seal the node.
        """
        self.record_cache.clear()
        self.in_flight.clear()
        self._generations.clear()
        self.keys.on_store_replaced()

    # Records that are readable while sealed

    def get_plain(self, path: str) -> bytes | None:
        """Return a record written by `put_plain`, or None. Raises FrameInvalid for a record of another kind."""
        record = self.backend.get(encode_plain_key(path))
        if record is None:
            return None
        if record[FLAGS_OFFSET] != FLAGS_PLAIN:
            raise FrameInvalid("expected a plaintext record, but found an encrypted one")
        return record[BODY_OFFSET:]

    async def put_plain(self, records: Mapping[str, bytes | None]) -> int:
        """Write unencrypted records atomically; None deletes. Use this only for data that is read while sealed.

        Raises KeyInvalid for a path outside of core/seal..., core/recovery... and core/hsm/...
        """
        self._log.admit()
        self.fence.check_keys(path.encode() for path in records)
        return await self._log.submit(build_plain_operations(records))

    async def import_records(self, operations: Sequence[Operation]) -> None:
        """Initialize this store in one commit with another barrier's records, including its keyring.

        Raises BarrierInitialized if there is a keyring already.
        """
        if self.keyring.is_initialized:
            raise BarrierInitialized("the barrier is already initialized")
        self._log.admit()
        await self._log.submit(operations)

    # Interface for views and transactions

    def view(self, prefix: str) -> StorageView:
        """Return a view of the keys under a prefix, which must end with a slash."""
        return StorageView(self, prefix)

    def generation(self, name: str) -> int:
        """Return the change counter of a class of records, such as "policy" or "mounts"."""
        epoch = self.backend.epoch
        cached = self._generations.get(name)
        if cached is not None and cached[0] == epoch:
            return cached[1]
        record = self.backend.get(GENERATION_PREFIX + name.encode())
        generation = 0 if record is None else int(INDEX.unpack(record)[0])
        # A repair changes records without a log entry, and so without a change of the stored counter.
        generation += self.keys.store_replacement_count << 8 * INDEX.size
        self._generations[name] = (epoch, generation)
        return generation

    def read(self, key: bytes) -> bytes | None:
        """Return the decrypted value of a storage key, or None. Raises BarrierSealed or FrameInvalid."""
        record = self.backend.get(key)
        if record is None:
            self.require_unsealed()
            return None
        return self.open(key, record)

    def open(self, key: bytes, record: bytes) -> bytes:
        """Decrypt a record. Raises BarrierSealed, FrameInvalid or KeyTermUnknown."""
        aead = self.keys.ciphers_by_prefix.get(record[FLAGS_OFFSET:_FRAME_OFFSET])
        try:
            if aead is None:
                raise self._build_missing_key_error(record)
            return frame.open_frame(aead, key, record, BODY_OFFSET)
        except FrameInvalid:
            if not (self.keys.is_root_key_stale or is_bootstrap_key(key)):
                self.unreadable.report(key, record)
            raise

    def _build_missing_key_error(self, record: bytes) -> BarrierSealed | FrameInvalid | KeyTermUnknown | NotActive:
        """Return the error that explains why no key matches a record."""
        if self.is_sealed:
            return BarrierSealed("the barrier is sealed")
        if self.keys.is_root_key_stale:
            return NotActive(STALE_ROOT_KEY_MESSAGE)
        if len(record) <= FLAGS_OFFSET or record[FLAGS_OFFSET] != FLAGS_BARRIER:
            return FrameInvalid("a record has the wrong type for its key")
        return KeyTermUnknown(f"the keyring has no key for term {frame.read_frame_term(record, BODY_OFFSET)}")

    def require_writable(self, prefix: str = "") -> None:
        """Raise BarrierSealed, WriteFenced, NotActive, LogBusy or LogFailed if a view may not open a transaction."""
        self.require_unsealed()
        if self.fence.prefixes is not None:
            self.fence.check_view(prefix)
        if self._has_writes_from_before_seal:
            raise LogBusy("writes from before the barrier was sealed are still in flight")
        self.keys.require_current_root_key()
        self._log.admit()
        if self.before_next_write is not None:
            self.before_next_write()

    def submit(
        self,
        writes: Mapping[bytes, bytes | None],
        decoded: Sequence[DecodedWrite] = (),
        replicated: Sequence[Operation] = (),
    ) -> WriteFuture:
        """Encrypt and queue one transaction, or raise BarrierSealed, WriteFenced or KeyTermExhausted.

        The objects in `decoded` update the cache once the transaction is applied, which saves decoding them again.
        `replicated` holds another site's operations, which are already encrypted and commit together with the writes.
        """
        encrypt_record = self.keys.encrypt_record
        if encrypt_record is None:
            raise BarrierSealed("the barrier is sealed")
        if self.fence.prefixes is not None:
            self.fence.check_keys(writes)
        operations: list[Operation] = []
        for key, value in writes.items():
            operations.append((key, None if value is None else encrypt_record(key, value)))
        write_future = self._log.submit([*replicated, *operations] if replicated else operations)
        self.transaction_count += 1
        self._writes_in_flight += 1
        transaction_number = self.transaction_count
        self.in_flight.add_transaction_writes(writes, transaction_number)
        write_future.add_done_callback(
            partial(self._complete_write, write_future, list(writes), transaction_number, decoded)
        )
        return write_future

    def _complete_write(
        self, write_future: WriteFuture, keys: list[bytes], transaction_number: int, decoded: Sequence[DecodedWrite]
    ) -> None:
        for path, value, decode, decoded_value in decoded:
            # A later write in the same log entry has the same index, so cache the value only if it was not overwritten.
            if write_future.error is None and self.in_flight.values.get(path.encode()) is value:
                self.record_cache.update_if_cached(path, write_future.result(), decode, decoded_value, len(value))
        self.in_flight.remove_transaction_writes(keys, transaction_number)
        self._writes_in_flight -= 1
        self._has_writes_from_before_seal = self._has_writes_from_before_seal and self._writes_in_flight > 0
