"""The `shamir` seal: the root key is encrypted with an unseal key that is reconstructed from key shares."""

from collections.abc import Mapping
from typing import Any, Final

from strongroom_node.seals.registry import SealType
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.envelope import open_envelope, read_envelope_key_id, seal_envelope
from strongroom_storage.seal.errors import SealUnavailable, UnwrapFailed
from strongroom_storage.seal.protocol import SealHealth
from strongroom_storage.seal.shares import KEY_BYTES

KEY_ID: Final = "shamir"


class ShamirSeal:
    """The Shamir seal. It holds no key by default; `with_key` returns a temporary instance that can wrap and unwrap."""

    kind = "shamir"
    stores_keys = False

    def __init__(self, key: SecretBytes | None = None) -> None:
        self._key = key

    def with_key(self, unseal_key: bytes) -> ShamirSeal:
        """Return a seal with the key reconstructed from the shares. Raises UnwrapFailed if its length is wrong."""
        if len(unseal_key) != KEY_BYTES:
            raise UnwrapFailed(f"the unseal key must be {KEY_BYTES} bytes")
        return ShamirSeal(SecretBytes(unseal_key))

    async def wrap(self, key: bytes) -> bytes:
        """Encrypt `key` with AES-256-GCM and the unseal key. Raises SealUnavailable without the unseal key."""
        return seal_envelope(self._require_key(), KEY_ID, key)

    async def unwrap(self, blob: bytes) -> SecretBytes:
        """Decrypt a blob. Raises UnwrapFailed if the key shares were wrong."""
        return SecretBytes(open_envelope(self._require_key(), blob))

    def is_current(self, blob: bytes) -> bool:
        """Return whether a Shamir seal wrapped the blob; there is only one key at a time."""
        return read_envelope_key_id(blob) == KEY_ID

    async def health(self) -> SealHealth:
        """Report healthy: this seal has no external dependency."""
        return SealHealth(is_healthy=True)

    async def run(self) -> None:
        """Do nothing: this seal has no background work."""

    def _require_key(self) -> bytes:
        if self._key is None:
            raise SealUnavailable("the unseal key must be reconstructed from key shares")
        return self._key.reveal()

    def __repr__(self) -> str:
        """Omit the key."""
        return f"<ShamirSeal {'without' if self._key is None else 'with'} key>"


def create_seal(_settings: Mapping[str, Any]) -> ShamirSeal:
    """Create the seal. Its stanza has no settings."""
    return ShamirSeal()


SEAL: Final = SealType("shamir", "Operators unseal with key shares.", create_seal)
