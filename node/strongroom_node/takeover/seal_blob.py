"""Decode and decrypt the protobuf blobs in which Vault's seals store encrypted values."""

from dataclasses import dataclass
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.fields import ProtobufFields

BLOB_BYTES_MAX: Final = 64 << 10
"""Maximum size of a blob. A real one holds one key or two checksums, and has less than 1 KiB."""


@dataclass(frozen=True, slots=True)
class SealBlob:
    """The ciphertext, and what the seal needs to decrypt it. `wrapped_key` is a data key that a KMS has encrypted."""

    ciphertext: bytes
    iv: bytes
    mechanism: int
    key_id: str
    wrapped_key: bytes

    def decrypt(self, key: bytes) -> bytes:
        """Decrypt with AES-GCM. Without an IV, the ciphertext starts with its nonce. Raises FormatInvalid."""
        nonce, ciphertext = (self.iv, self.ciphertext) if self.iv else (self.ciphertext[:12], self.ciphertext[12:])
        try:
            return AESGCM(key).decrypt(nonce, ciphertext, None)
        except InvalidTag, ValueError:
            raise FormatInvalid("the seal blob cannot be decrypted with this key") from None


def decode_seal_blob(data: bytes) -> SealBlob:
    """Decode a seal's protobuf message. Raises FormatInvalid."""
    if len(data) > BLOB_BYTES_MAX:
        raise FormatInvalid("the seal blob is too large")
    blob = ProtobufFields(data)
    key_info = blob.message(5)
    return SealBlob(
        ciphertext=blob.data(1),
        iv=blob.data(2),
        mechanism=key_info.integer(1),
        key_id=key_info.text(3),
        wrapped_key=key_info.data(5),
    )
