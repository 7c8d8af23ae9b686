"""The format of a key set: the keyring and the seals' records, exactly as the store and every snapshot hold them.

The keyring keeps all its terms, so the latest key set opens every earlier segment and record. Layout: magic and version
(8) | msgpack `[timeline, key term, {key: payload}]`, in a pair with a MAC under the root key. No I/O.
"""

import hashlib
from typing import Final

import msgspec

from strongroom_cluster.archive.layout import ChecksumAuthenticator, is_authenticated_by
from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.names import ID_BYTES, KeySetName
from strongroom_storage.barrier.keyring import Keyring
from strongroom_storage.crypto.aead import KEY_BYTES
from strongroom_storage.entry import FLAGS_PLAIN, KEYRING_KEY
from strongroom_storage.errors import FrameInvalid, StoreCorrupt

KEY_SET_BYTES_MAX: Final = 8 << 20
"""Room for the keyring and the seals' records at the maximum size of a value."""

_MAGIC: Final = b"STRGKEY\x01"


class KeySet(msgspec.Struct, frozen=True, array_like=True):
    """The payloads (flags and body) of the records that are readable while sealed. `key_term` is the active one."""

    timeline: str
    key_term: int
    records: dict[bytes, bytes]

    @property
    def seal_records(self) -> tuple[tuple[bytes, bytes], ...]:
        """Return the records other than the keyring. They determine which keys unwrap the root key."""
        return tuple(sorted(item for item in self.records.items() if item[0] != KEYRING_KEY))

    @property
    def fingerprint(self) -> str:
        """Return a digest that ignores the keyring's encryption counts, which change often."""
        identity = msgspec.msgpack.encode((self.timeline, self.key_term, self.seal_records))
        return hashlib.sha256(identity).digest()[:ID_BYTES].hex()

    def get_plain(self, path: str) -> bytes | None:
        """Return the body of an unencrypted record, like `Barrier.get_plain`."""
        payload = self.records.get(path.encode(), b"")
        return payload[1:] if payload[:1] == bytes([FLAGS_PLAIN]) else None

    def decrypt_keyring(self, root_key: bytes) -> Keyring | None:
        """Return the keyring, or None if this root key does not decrypt it."""
        try:
            return Keyring.decrypt(root_key, KEYRING_KEY, self.records.get(KEYRING_KEY, b"")[1:])
        except FrameInvalid, StoreCorrupt:
            return None


def encode_key_set(name: KeySetName, key_set: KeySet, root_key: bytes) -> bytes:
    """Return the object of a key set."""
    body = msgspec.msgpack.encode(key_set)
    return _MAGIC + msgspec.msgpack.encode((body, ChecksumAuthenticator(root_key).sign(_build_message(name, body))))


def decode_key_set(name: KeySetName, data: bytes) -> KeySet:
    """Decode a key set without authenticating it. Raises ArchiveError, whose message lacks the subject."""
    try:
        key_set = msgspec.msgpack.decode(_split(data)[0], type=KeySet)
    except msgspec.DecodeError, RecursionError, UnicodeDecodeError:
        raise ArchiveError("is corrupt") from None
    if key_set.fingerprint != name.fingerprint:
        raise ArchiveError("was modified or renamed")
    return key_set


def is_key_set_authentic(name: KeySetName, data: bytes, root_key: bytes) -> bool:
    """Return whether the holder of this root key wrote a key set that `decode_key_set` has accepted."""
    body, mac = _split(data)
    return len(root_key) == KEY_BYTES and is_authenticated_by(root_key, _build_message(name, body), mac)


def _split(data: bytes) -> tuple[bytes, bytes]:
    if not data.startswith(_MAGIC):
        raise ArchiveError("is truncated, is not a key set, or was written by a newer version")
    return msgspec.msgpack.decode(data[len(_MAGIC) :], type=tuple[bytes, bytes])


def _build_message(name: KeySetName, body: bytes) -> bytes:
    """Return what the MAC covers. The magic keeps it distinct from a snapshot's checksums, which share the MAC."""
    return _MAGIC + name.path.encode() + body
