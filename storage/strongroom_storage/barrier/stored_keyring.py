"""The stored keyring and the operations that change it: initialization, rotation and rekeying."""

import asyncio
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, replace
from typing import Final

from strongroom_storage.backend import Backend
from strongroom_storage.barrier.keyring import Keyring, KeyTerm, RotationConfig
from strongroom_storage.barrier.keys import BarrierKeys, build_record_prefix
from strongroom_storage.barrier.plain import build_plain_operations
from strongroom_storage.barrier.root_key_transfer import NEW_ROOT_KEY_STORAGE_KEY
from strongroom_storage.barrier.write_fence import WriteFence
from strongroom_storage.crypto.aead import AEAD, KEY_BYTES
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.entry import FLAGS_ROOT_KEY, KEYRING_KEY, encode_value_key
from strongroom_storage.errors import BarrierInitialized, CommitUnknown, RootKeyInvalid
from strongroom_storage.log import Operation, WriteLog

# A key term's encryption count is persisted after this many encryptions. After a crash, the count can be too low by
# about this number, which is less than 0.002 % of a term's limit.
_PERSIST_INTERVAL_ENCRYPTIONS: Final = 1 << 16


@dataclass(frozen=True, slots=True)
class KeyStatus:
    """The non-secret status of the active key term. `installed` is Unix time."""

    term: int
    installed: float
    encryptions: int


class StoredKeyring:
    """Serializes changes to the stored keyring. When a change returns, this node already uses the new keyring.

    `clock` returns Unix time and is used only to timestamp key terms.
    """

    def __init__(
        self,
        backend: Backend,
        log: WriteLog,
        keys: BarrierKeys,
        clock: Callable[[], float],
        fence: WriteFence,
    ) -> None:
        self._fence = fence
        self._backend = backend
        self._log = log
        self._keys = keys
        self._clock = clock
        self._lock = asyncio.Lock()

    @property
    def is_initialized(self) -> bool:
        """Return whether a keyring is stored."""
        return self._backend.get(KEYRING_KEY) is not None

    async def initialize(self, root_key: bytes, plain_records: Mapping[str, bytes] | None = None) -> None:
        """Create the first keyring and store it in one commit with `plain_records`. The barrier stays sealed."""
        async with self._lock:
            if self.is_initialized:
                raise BarrierInitialized("the barrier is already initialized")
            keyring = Keyring.create(random_bytes(KEY_BYTES), self._clock())
            await self._store_keyring(keyring, root_key, build_plain_operations(plain_records or {}))
            keyring.wipe()

    def status(self) -> KeyStatus:
        """Return the status of the active key term. Raises BarrierSealed."""
        active = self._keys.require_keyring().active
        return KeyStatus(active.term, active.installed, self._keys.ciphers_by_term[active.term].encryptions)

    @property
    def rotation(self) -> RotationConfig:
        """Return the automatic rotation settings. Raises BarrierSealed."""
        return self._keys.require_keyring().rotation

    async def set_rotation(self, rotation: RotationConfig) -> None:
        """Store a new rotation configuration. Raises ValueError if it is invalid."""
        async with self._lock:
            self._fence.require_unfenced()
            await self._replace(replace(self._keys.require_keyring(), rotation=rotation.validate()))

    async def rotate(self) -> int:
        """Add a new active key term and return its number. Older terms still decrypt."""
        async with self._lock:
            self._fence.require_unfenced()
            keyring = self._keys.require_keyring().with_new_term(random_bytes(KEY_BYTES), self._clock())
            await self._replace(keyring)
            return keyring.active.term

    async def adopt(self, keyring: Keyring) -> bool:
        """Store the keyring of another site (a cluster in replication), encrypted with this site's root key.

        Returns False, and stores nothing, if `keyring` lacks one of the current keys, or if this site is not
        write-fenced (restricted in what it may write, as a replication secondary is).
        """
        async with self._lock:
            if self._fence.prefixes is None or not keyring.extends(self._keys.require_keyring()):
                return False
            await self._replace(keyring)
            return True

    async def rekey(
        self,
        root_key: bytes,
        plain_records: Mapping[str, bytes | None] | None = None,
        encrypted_records: Mapping[str, bytes | None] | None = None,
    ) -> None:
        """Encrypt the keyring with a new root key, add a key term, and store records in the same commit.

        The new term is needed because anyone who had the old root key can read the terms stored under it.
        `plain_records` stay readable while sealed; `encrypted_records` are encrypted under the new term. Other members
        must already have received the new root key. Once the write is queued, cancellation is deferred until it
        completes. A write-fenced cluster, such as a replication secondary, adds no term, because another cluster
        assigns the term numbers.
        """
        keys = self._keys
        async with self._lock:
            keyring = keys.require_keyring().with_counts(keys.get_encryption_counts())
            if self._fence.prefixes is None:
                keyring = keyring.with_new_term(random_bytes(KEY_BYTES), self._clock())
            keys.add_root_key_candidate(root_key)
            await self._store_keyring(
                keyring,
                root_key,
                [
                    *build_plain_operations(plain_records or {}),
                    (NEW_ROOT_KEY_STORAGE_KEY, None),  # format 1 stored the root key there
                    *_encrypt_records(keyring.active, encrypted_records or {}),
                ],
            )

    async def maintain(self) -> bool:
        """Rotate if due, or else persist the encryption counts if they have grown enough.

        Call this periodically. Returns whether the key was rotated.
        """
        keyring = self._keys.keyring
        if keyring is None or self._keys.is_root_key_stale or not self._log.is_active:
            return False
        active = keyring.active
        encryptions = self._keys.ciphers_by_term[active.term].encryptions
        if keyring.is_rotation_due(encryptions, self._clock()):
            await self.rotate()
            return True
        if encryptions >= active.encryptions + _PERSIST_INTERVAL_ENCRYPTIONS:
            await self.persist_counts()
        return False

    async def persist_counts(self) -> None:
        """Store the encryption count of each term. Call this before a clean shutdown."""
        async with self._lock:
            keyring = self._keys.keyring
            if keyring is not None and keyring.with_counts(self._keys.get_encryption_counts()) != keyring:
                await self._replace(keyring)

    async def _replace(self, keyring: Keyring) -> None:
        """Store a keyring under the current root key. Call with the lock held."""
        await self._store_keyring(keyring.with_counts(self._keys.get_encryption_counts()), self._keys.root_key())

    async def _store_keyring(
        self, keyring: Keyring, root_key: bytes, extra_operations: Sequence[Operation] = ()
    ) -> None:
        """Store a keyring and other records, then load the stored keyring. Call with the lock held.

        The stored and in-memory keyrings must not diverge, or the next rotation would restore the old root key. A
        canceled caller therefore keeps the lock, waits for the write and loads the result before it re-raises.
        """
        if len(root_key) != KEY_BYTES:
            raise RootKeyInvalid("the root key has an invalid length")
        self._keys.require_current_root_key()
        self._log.admit()  # raises if this node cannot queue a write now
        self._fence.check_keys([KEYRING_KEY, *(key for key, _ in extra_operations)])
        store_replacement_count = self._keys.store_replacement_count
        body = bytes([FLAGS_ROOT_KEY]) + keyring.encrypt(root_key, KEYRING_KEY)
        write_future = self._log.submit([(KEYRING_KEY, body), *extra_operations])
        cancelled: asyncio.CancelledError | None = None
        while not write_future.is_settled:
            try:
                await write_future
            except asyncio.CancelledError as error:
                cancelled = error
        write_future.result()
        if self._keys.store_replacement_count != store_replacement_count:
            raise CommitUnknown("the store was replaced during the write")
        with suppress(RootKeyInvalid):  # another node has rekeyed since; the next refresh detects that too
            self._keys.refresh()
        if cancelled is not None:
            raise cancelled


def _encrypt_records(term: KeyTerm, values: Mapping[str, bytes | None]) -> list[Operation]:
    """Return the operations that write values under a key term that is not active yet."""
    prefix, aead = build_record_prefix(term.term), AEAD(term.key.reveal())
    keys = {encode_value_key(path): value for path, value in values.items()}
    return [(key, None if value is None else prefix + aead.seal(value, key)) for key, value in keys.items()]
