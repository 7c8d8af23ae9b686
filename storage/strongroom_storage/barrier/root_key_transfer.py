"""Pass a new root key to unsealed nodes, encrypted under each key of their keyring. No I/O.

Members send the new root key (the *successor*) over their cluster connections instead of storing it. If it were stored,
anyone who once had a key of the keyring could decrypt it from any later copy of the store. Format 1 did store it, so a
node that replays an old log still reads that record. The next rekey deletes it.
"""

from collections import deque
from collections.abc import Iterator, Mapping
from typing import Final

from strongroom_storage import codec
from strongroom_storage.crypto.aead import AEAD
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.entry import BODY_OFFSET
from strongroom_storage.errors import CodecInvalid, FrameInvalid, RootKeyInvalid

# This storage key is nested under the keyring's storage key, so that only the barrier can read or write the record.
NEW_ROOT_KEY_STORAGE_KEY: Final = b"core/keyring/root-key"

CANDIDATES_MAX: Final = 4
"""How many pending root keys a node holds. No more rekeys than this are in flight at once."""


def encrypt_successor_key(keys: Mapping[int, AEAD], root_key: bytes) -> bytes:
    """Encrypt `root_key` once under each of `keys`, which are indexed by term."""
    return codec.pack([[term, key.seal(root_key, NEW_ROOT_KEY_STORAGE_KEY)] for term, key in keys.items()])


def decrypt_successor_key(keys: Mapping[int, AEAD], ciphertext: bytes) -> bytes:
    """Decrypt the output of `encrypt_successor_key`. Raises RootKeyInvalid if none of `keys` decrypts it."""
    try:
        return next(
            keys[term].open(body, NEW_ROOT_KEY_STORAGE_KEY) for term, body in codec.unpack(ciphertext) if term in keys
        )
    except (CodecInvalid, FrameInvalid, StopIteration, TypeError, ValueError) as error:
        raise RootKeyInvalid("the root key was replaced, and its successor cannot be decrypted") from error


class RootKeyCandidates:
    """Candidates for the next root key, latest first."""

    def __init__(self) -> None:
        self._keys: deque[SecretBytes] = deque()

    def add(self, root_key: bytes) -> None:
        """Add a candidate, and wipe the oldest ones beyond `CANDIDATES_MAX`."""
        self._keys.appendleft(SecretBytes(root_key))
        while len(self._keys) > CANDIDATES_MAX:
            self._keys.pop().wipe()

    def iter_keys(self, keys: Mapping[int, AEAD], record: bytes | None) -> Iterator[bytes]:
        """Yield every candidate, and then the key in the stored successor record, if there is one."""
        for key in tuple(self._keys):
            yield key.reveal()
        if record is not None:
            yield decrypt_successor_key(keys, record[BODY_OFFSET:])

    def discard_up_to(self, root_key: bytes) -> None:
        """Wipe the candidate that has become the root key, and all older candidates."""
        current_key = SecretBytes(root_key)
        if current_key in self._keys:
            while self._keys[-1] != current_key:
                self._keys.pop().wipe()
            self._keys.pop().wipe()

    def wipe(self) -> None:
        """Wipe all candidates."""
        for key in self._keys:
            key.wipe()
        self._keys.clear()
