"""The target of a handback: Vault's records, encrypted with a new keyring, in a temporary store.

`takeover/keyring.py` describes the frames, and `takeover/keys.py` reads the records of the seal.
"""

import hashlib
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Annotated, Final

from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.core.ceremonies.stored_keys import ROOT_KEY_PATH, SEAL_CONFIG_PATH
from strongroom_node.handback.file_storage import list_conflicting_paths, require_storable_key
from strongroom_node.handback.go_values import encode_json, format_time, to_nanoseconds
from strongroom_node.recovery.scratch import ScratchDirectory
from strongroom_node.sdk.parsing.protobuf_messages import encode_message
from strongroom_node.takeover.errors import Omitted
from strongroom_node.takeover.keyring import KEYRING_KEY
from strongroom_storage.barrier.keyring import RotationConfig
from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.seal.shares import KEY_BYTES, ShareConfig

_FRAME_HEADER: Final = b"\0\0\0\1\2"
"""Key term 1, and frame version 2, which authenticates the storage key."""
_NONCE_BYTES: Final = 12


@dataclass(frozen=True, slots=True)
class _SealBlob:
    ciphertext: Annotated[bytes, 1] = b""


class VaultStore:
    """Holds only ciphertext. A later write of a key replaces the earlier one."""

    def __init__(self, directory: ScratchDirectory) -> None:
        self._records = directory.create_store()
        self._reserved_paths = directory.create_store()
        self._term_key = random_bytes(KEY_BYTES)
        self._cipher = AESGCM(self._term_key)
        self._dropped_prefixes: tuple[str, ...] = ()
        self.write_count = 0

    def require_storable(self, key: str) -> None:
        """Raise Omitted unless the `file` storage can hold a key beside those that were passed here before."""
        require_storable_key(key)
        for path, kind in list_conflicting_paths(key):
            if self._reserved_paths.get(digest := _hash_key(path)) not in {None, kind}:
                raise Omitted("its file in the file storage would have the same name as another key's directory")
            self._reserved_paths.apply([(digest, kind)])

    def put(self, key: str, plaintext: bytes) -> None:
        """Encrypt and store a record, whose key has passed `require_storable`."""
        self._put_raw(key, _FRAME_HEADER + _encrypt(self._cipher, plaintext, key.encode()))

    def drop(self, prefix: str) -> None:
        """Leave out all records below a prefix."""
        self._dropped_prefixes += (prefix,)

    def put_keys(self, unseal_key: bytes, shares: ShareConfig, now: float, rotation: RotationConfig) -> None:
        """Store the keyring under a new root key, and that key under a Shamir seal with `unseal_key`."""
        root_key = random_bytes(KEY_BYTES)
        term = {"Term": 1, "Version": 1, "InstallTime": format_time(now)}
        self.put("core/master", encode_json({**term, "Value": root_key}))
        self.put("core/shamir-kek", unseal_key)
        keys = [{**term, "Value": self._term_key, "Encryptions": self.write_count}]
        rotation_config = {
            "Disabled": not rotation.is_enabled,
            "MaxOperations": rotation.operations_max,
            "Interval": to_nanoseconds(rotation.interval_seconds),
        }
        keyring = encode_json({"MasterKey": root_key, "Keys": keys, "RotationConfig": rotation_config})
        self._put_raw(KEYRING_KEY, _FRAME_HEADER + _encrypt(AESGCM(root_key), keyring, KEYRING_KEY.encode()))
        wrapped_root_key = _encrypt(AESGCM(unseal_key), encode_json([root_key]), None)
        self._put_raw(ROOT_KEY_PATH, encode_message(_SealBlob(wrapped_root_key)))
        counts = {"secret_shares": shares.shares, "secret_threshold": shares.threshold, "stored_shares": 1}
        self._put_raw(SEAL_CONFIG_PATH, encode_json({"type": "shamir", **counts}))

    def iter_records(self) -> Iterator[tuple[str, bytes]]:
        """Yield each key with its value as Vault's storage holds it."""
        for _, packed in self._records.iter_records(b""):
            encoded_key, _, value = packed.partition(b"\0")
            if not (key := encoded_key.decode()).startswith(self._dropped_prefixes):
                yield key, value

    def _put_raw(self, key: str, value: bytes) -> None:
        # The head keeps a directory's records together, and the digest fits any key into LMDB's 511 bytes.
        self._records.apply([(key.encode()[:200] + _hash_key(key), key.encode() + b"\0" + value)])
        self.write_count += 1


def _hash_key(key: str) -> bytes:
    return hashlib.sha256(key.encode()).digest()


def _encrypt(cipher: AESGCM, plaintext: bytes, associated_data: bytes | None) -> bytes:
    nonce = random_bytes(_NONCE_BYTES)
    return nonce + cipher.encrypt(nonce, plaintext, associated_data)
