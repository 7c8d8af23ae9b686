"""Model an attacker who once had a member's keys and sees all later records, to check what it can decrypt."""

from collections.abc import Iterable

from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.barrier.root_key_transfer import NEW_ROOT_KEY_STORAGE_KEY, decrypt_successor_key
from strongroom_storage.crypto import frame
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.entry import BODY_OFFSET, FLAGS_BARRIER, FLAGS_OFFSET, FLAGS_ROOT_KEY, RESERVED_PREFIX
from strongroom_storage.errors import FrameInvalid, RootKeyInvalid, StoreCorrupt


class Thief:
    """Known root keys and term keys. `learn` adds every key that can be recovered from records."""

    def __init__(self, barrier: Barrier) -> None:
        """Copy all keys from an unsealed barrier."""
        self.roots = {barrier.keys.root_key()}
        self.keys = {term.key.reveal() for term in barrier.keys.require_keyring().terms}

    def learn(self, records: Iterable[tuple[bytes, bytes]]) -> None:
        """Decrypt every keyring and successor key in a store's records that the known keys can decrypt."""
        records = [(key, record) for key, record in records if not key.startswith(RESERVED_PREFIX)]
        known = -1
        while known != len(self.roots) + len(self.keys):
            known = len(self.roots) + len(self.keys)
            for key, record in records:
                if record[FLAGS_OFFSET] == FLAGS_ROOT_KEY:
                    self._open_keyring(key, record[BODY_OFFSET:])
                elif key == NEW_ROOT_KEY_STORAGE_KEY:
                    self._open_successor(record[BODY_OFFSET:])

    def reads(self, key: bytes, record: bytes) -> bytes | None:
        """Return a record's value, if a known key decrypts it."""
        if record[FLAGS_OFFSET] != FLAGS_BARRIER:
            return None
        for known in self.keys:
            try:
                return frame.open_frame(AEAD(known), key, record, BODY_OFFSET)
            except FrameInvalid:
                continue
        return None

    def _open_keyring(self, key: bytes, sealed: bytes) -> None:
        for root in tuple(self.roots):
            try:
                self.keys |= {term.key.reveal() for term in Keyring.decrypt(root, key, sealed).terms}
            except FrameInvalid, StoreCorrupt:
                continue

    def _open_successor(self, sealed: bytes) -> None:
        for known in tuple(self.keys):
            for term in range(1, 64):
                try:
                    self.roots.add(decrypt_successor_key({term: AEAD(known)}, sealed))
                except RootKeyInvalid:
                    continue
