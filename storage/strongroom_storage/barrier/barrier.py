"""The barrier: encrypts what views write and decrypts what they read, while it is unsealed."""

import time
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Final

from strongroom_storage.backend import Backend
from strongroom_storage.barrier import frame
from strongroom_storage.barrier.keys import BEHIND, Keys
from strongroom_storage.barrier.plain import plain_operations
from strongroom_storage.barrier.stored_keyring import StoredKeyring
from strongroom_storage.checked import CheckedCache, Decoded
from strongroom_storage.entry import BODY_AT, FLAGS_AT, FLAGS_BARRIER, FLAGS_PLAIN, GENERATION_PREFIX, INDEX, plain_key
from strongroom_storage.errors import BarrierSealed, FrameInvalid, KeyTermUnknown, LogBusy, NotActive
from strongroom_storage.log import Operation, WriteLog
from strongroom_storage.overlay import Overlay
from strongroom_storage.ticket import Ticket
from strongroom_storage.view import StorageView

_KEYS_CLASS: Final = "keys"
_FRAMED_AT: Final = BODY_AT + frame.HEADER.size


class Barrier:
    """Everything above sees plaintext, everything below ciphertext. `is_sealed` while the keyring is not in memory.

    `keys` are those in memory, `keyring` is the stored one and changes them. `clock` gives seconds since the epoch; it
    dates key terms only. `all_read` says whether every node that shares the store can read records of a format.
    Belongs to the event loop's thread.
    """

    def __init__(
        self,
        backend: Backend,
        log: WriteLog,
        clock: Callable[[], float] = time.time,
        all_read: Callable[[int], bool] = lambda _number: True,
    ) -> None:
        self.backend = backend
        self.all_read = all_read
        self.checked = CheckedCache()
        self.in_flight = Overlay()
        self.whole = StorageView(self, "")
        self.is_sealed = True
        self.keys = Keys(backend, partial(self.generation, _KEYS_CLASS))
        self.keyring = StoredKeyring(backend, log, self.keys, clock, all_read)
        self._log = log
        self._generations: dict[str, tuple[int, int]] = {}
        self._transactions = 0
        self._unsettled = 0
        self._is_blind = False  # sealed while writes were in flight: their plaintext is forgotten, wait for them

    # Open and sealed

    def require_unsealed(self) -> None:
        """Raise BarrierSealed if sealed."""
        if self.is_sealed:
            raise BarrierSealed("the barrier is sealed")

    def unseal(self, root_key: bytes) -> None:
        """Load the keyring. Raises RootKeyInvalid for a wrong key; opening an open barrier checks the key only."""
        self.keys.load(root_key)
        self.is_sealed = False

    def seal(self) -> None:
        """Forget all keys and everything decrypted. What is already queued goes on, encrypted as it is."""
        self.is_sealed = True
        self.keys.wipe()
        self.checked.clear()
        self.in_flight.clear()
        self._is_blind = self._unsettled > 0

    def replaced(self) -> None:
        """The whole store was replaced: forget all that was read from the one before, and take up the keys of this one.

        Records may have the index that others had in the store before, so nothing decoded may stay. Raises
        RootKeyInvalid if the keys cannot be opened with what this node has: then it is to be sealed.
        """
        self.checked.clear()
        self.in_flight.clear()
        self._generations.clear()
        self.keys.replaced()

    # Records that are readable while sealed

    def get_plain(self, path: str) -> bytes | None:
        """A record that was written by `put_plain`. Raises FrameInvalid for one of another kind."""
        record = self.backend.get(plain_key(path))
        if record is None:
            return None
        if record[FLAGS_AT] != FLAGS_PLAIN:
            raise FrameInvalid("a sealed record was found where a plain one belongs")
        return record[BODY_AT:]

    async def put_plain(self, records: Mapping[str, bytes | None]) -> int:
        """Write unencrypted records, all or none; None deletes. Only for what must be read while sealed.

        Raises KeyInvalid for a path outside of core/seal..., core/recovery... and core/hsm/...
        """
        self._log.admit()
        return await self._log.submit(plain_operations(records))

    # What views and transactions use

    def view(self, prefix: str) -> StorageView:
        """The keys below a prefix, which ends with a slash."""
        return StorageView(self, prefix)

    def generation(self, name: str) -> int:
        """How often the records of a path class ("policy", "mounts", ...) have changed."""
        epoch = self.backend.epoch
        known = self._generations.get(name)
        if known is not None and known[0] == epoch:
            return known[1]
        record = self.backend.get(GENERATION_PREFIX + name.encode())
        generation = 0 if record is None else int(INDEX.unpack(record)[0])
        self._generations[name] = (epoch, generation)
        return generation

    def read(self, key: bytes) -> bytes | None:
        """The value under a stored key, or None. Raises BarrierSealed or FrameInvalid."""
        record = self.backend.get(key)
        if record is None:
            self.require_unsealed()
            return None
        return self.open(key, record)

    def open(self, key: bytes, record: bytes) -> bytes:
        """Decrypt a record. Raises BarrierSealed, FrameInvalid or KeyTermUnknown."""
        aead = self.keys.by_start.get(record[FLAGS_AT:_FRAMED_AT])
        if aead is None:
            raise self._unopened(record)
        return frame.open_frame(aead, key, record, BODY_AT)

    def _unopened(self, record: bytes) -> BarrierSealed | FrameInvalid | KeyTermUnknown | NotActive:
        """Why there is no key for a record."""
        if self.is_sealed:
            return BarrierSealed("the barrier is sealed")
        if self.keys.is_behind:
            return NotActive(BEHIND)
        if len(record) <= FLAGS_AT or record[FLAGS_AT] != FLAGS_BARRIER:
            return FrameInvalid("a record is of another kind than its key")
        return KeyTermUnknown(f"the keyring holds no key term {frame.frame_term(record, BODY_AT)}")

    def admit(self) -> None:
        """Raise BarrierSealed, NotActive, LogBusy or LogFailed if a transaction may not be opened."""
        self.require_unsealed()
        if self._is_blind:
            raise LogBusy("writes from before the barrier was sealed are still in flight")
        self.keys.require_present()
        self._log.admit()

    def submit(self, writes: Mapping[bytes, bytes | None], decoded: Sequence[Decoded] = ()) -> Ticket:
        """Encrypt and queue one transaction. Raises BarrierSealed or KeyTermExhausted, and then nothing is queued.

        What is already `decoded` of it need not be decoded again once it is applied.
        """
        seal_record = self.keys.seal_record
        if seal_record is None:
            raise BarrierSealed("the barrier is sealed")
        operations: list[Operation] = [
            (key, None if value is None else seal_record(key, value)) for key, value in writes.items()
        ]
        committed = self._log.submit(operations)
        self._transactions += 1
        self._unsettled += 1
        writer = self._transactions
        for key, value in writes.items():
            self.in_flight.set(key, value, writer)
        committed.on_settled(partial(self._settle, committed, list(writes), writer, decoded))
        return committed

    def _settle(self, committed: Ticket, keys: list[bytes], writer: int, decoded: Sequence[Decoded]) -> None:
        for path, value, decode, found in decoded:
            # A later write of the same command has the same index: only what nobody has laid over is what is stored.
            if committed.error is None and self.in_flight.values.get(path.encode()) is value:
                self.checked.renew(path, committed.result(), decode, found)
        self.in_flight.settle(keys, writer)
        self._unsettled -= 1
        self._is_blind = self._is_blind and self._unsettled > 0
