"""The interface of a seal, which protects the root key from anyone who can read the store."""

from dataclasses import dataclass
from typing import Protocol

from strongroom_storage.crypto.secret import SecretBytes


@dataclass(frozen=True, slots=True)
class SealHealth:
    """The health of a seal, with the reason if it is unhealthy."""

    is_healthy: bool
    reason: str = ""


class Seal(Protocol):
    """Wraps and unwraps the root key.

    A seal is built in or comes from the entry-point group `strongroom.seals`. Its service may be slow or unreachable,
    so the seal must time out each call after a few seconds. It never retains an unwrapped key. Its error messages
    appear in the unauthenticated seal status and must contain no secret, address or key.
    """

    @property
    def kind(self) -> str:
        """Return the name of the seal stanza, also `type` in the seal status: shamir, static, transit, awskms..."""
        ...

    @property
    def stores_keys(self) -> bool:
        """Return whether the seal supports auto-unseal. If so, operators hold recovery keys instead of unseal keys."""
        ...

    async def wrap(self, key: bytes) -> bytes:
        """Encrypt `key` with the seal's current key. Raises SealUnavailable or SealRefused."""
        ...

    async def unwrap(self, blob: bytes) -> SecretBytes:
        """Decrypt a blob. Raises UnwrapFailed for a foreign or modified blob, SealUnavailable or SealRefused."""
        ...

    def is_current(self, blob: bytes) -> bool:
        """Return whether `blob` is encrypted with the seal's current key, as last seen by `wrap` or `health`.

        If it is not, the caller should rewrap it.
        """
        ...

    async def health(self) -> SealHealth:
        """Test wrapping and unwrapping, and refresh which key is current."""
        ...

    async def run(self) -> None:
        """Run background work, such as token renewal, for the node's lifetime. Return immediately if there is none."""
        ...
