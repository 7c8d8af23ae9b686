"""The shared implementation of seals that use a KMS, such as `transit` and `awskms`."""

import operator
from collections.abc import Callable
from typing import Final, Protocol

from strongroom_storage.crypto.entropy import random_bytes
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.errors import SealError
from strongroom_storage.seal.protocol import SealHealth
from strongroom_storage.seal.wrapped import (
    DATA_KEY_BYTES,
    WrappedKey,
    decrypt_envelope,
    encrypt_envelope,
    read_wrapped_key,
)

_HEALTH_CHECK_PLAINTEXT: Final = b"is this seal healthy?"


class KeyService(Protocol):
    """The interface of a KMS. Every `encrypt` and `decrypt` call has a timeout."""

    async def encrypt(self, data_key: bytes) -> WrappedKey:
        """Encrypt `data_key` with the service's current key. Raises SealUnavailable or SealRefused."""
        ...

    async def decrypt(self, wrapped: WrappedKey) -> bytes:
        """Decrypt a wrapped data key. Raises UnwrapFailed, SealUnavailable or SealRefused."""
        ...

    async def run(self) -> None:
        """Run background work; see `Seal.run`."""
        ...


class KMSSeal:
    """Envelope encryption: each key is encrypted locally with a new data key that the KMS wraps (`seal/wrapped.py`)."""

    stores_keys = True

    def __init__(self, kind: str, service: KeyService, is_same_key: Callable[[str, str], bool] = operator.eq) -> None:
        """Initialize the seal. `is_same_key` returns whether two of the service's key IDs identify the same key."""
        self.kind = kind
        self._is_same_key = is_same_key
        self.service = service
        self._current_key_id = ""  # unknown until the first `wrap`

    async def wrap(self, key: bytes) -> bytes:
        """Encrypt `key` with a new data key that the KMS wraps. Raises SealUnavailable or SealRefused."""
        with SecretBytes(random_bytes(DATA_KEY_BYTES)) as data_key:
            wrapped = await self.service.encrypt(data_key.reveal())
            self._current_key_id = wrapped.key_id
            return encrypt_envelope(data_key.reveal(), wrapped, key)

    async def unwrap(self, blob: bytes) -> SecretBytes:
        """Decrypt a blob. Raises UnwrapFailed, SealUnavailable or SealRefused."""
        with SecretBytes(await self.service.decrypt(read_wrapped_key(blob))) as data_key:
            return SecretBytes(decrypt_envelope(data_key.reveal(), blob))

    def is_current(self, blob: bytes) -> bool:
        """Return whether the service's current key wrapped the blob; True while that key is still unknown."""
        return not self._current_key_id or self._is_same_key(self._current_key_id, read_wrapped_key(blob).key_id)

    async def health(self) -> SealHealth:
        """Check the KMS by wrapping and unwrapping a test value."""
        try:
            (await self.unwrap(await self.wrap(_HEALTH_CHECK_PLAINTEXT))).wipe()
        except SealError as error:
            return SealHealth(is_healthy=False, reason=str(error))
        return SealHealth(is_healthy=True)

    async def run(self) -> None:
        """Run the service's background work, such as token renewal."""
        await self.service.run()

    def __repr__(self) -> str:
        """Show the service, whose `repr` omits secrets."""
        return f"<KMSSeal {self.kind} {self.service!r}>"
