"""PGP encryption of key shares and root tokens, to OpenPGP public keys given in base64."""

import asyncio
import base64
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import UTC, datetime
from typing import Any, Final

from strongroom_storage.seal.errors import ShareConfigInvalid

KEY_CHARACTERS_MAX: Final = 64 * 1024
"""The limit for a base64 public key. A dozen signatures and a photo fit; a larger key can be exported without them."""


@dataclass(frozen=True, slots=True)
class PGPRecipient:
    """A PGP recipient. The fingerprint is that of the primary key, in hexadecimal."""

    fingerprint: str
    _certificate: Any = field(repr=False)

    def encrypt(self, plaintext: bytes) -> bytes:
        """Encrypt the plaintext as a binary OpenPGP message."""
        import pysequoia  # noqa: PLC0415  -- 3 MB that a node without PGP keys never loads

        return bytes(pysequoia.encrypt(plaintext, recipients=[self._certificate], armor=False))


def parse_recipient(text: str) -> PGPRecipient:
    """Parse a base64 public key. Raises ShareConfigInvalid.

    It encrypts a test message, so that an unusable key is rejected before a ceremony starts and not after the shares
    have been generated. An expired key is accepted, because its holder can still decrypt.
    """
    import pysequoia  # noqa: PLC0415  -- see PGPRecipient.encrypt

    from strongroom_node.core.ceremonies.pgp_diagnosis import explain_unusable_key  # noqa: PLC0415

    if len(text) > KEY_CHARACTERS_MAX:
        raise ShareConfigInvalid(f"error decoding given PGP key: longer than {KEY_CHARACTERS_MAX} characters")
    try:
        raw = base64.b64decode(text.replace("\r", "").replace("\n", ""), validate=True)
    except ValueError:
        raise ShareConfigInvalid("error decoding given PGP key: illegal base64 data") from None
    try:
        certificate = pysequoia.Cert.from_bytes(raw)
    except (RuntimeError, ValueError, TypeError) as error:
        raise ShareConfigInvalid(f"error parsing given PGP key: {_extract_first_line(error)}") from None
    recipient = PGPRecipient(str(certificate.fingerprint), certificate)
    if certificate.is_revoked:  # its private key may be lost or stolen
        raise ShareConfigInvalid(f"error parsing given PGP key: {recipient.fingerprint.upper()} is revoked")
    try:
        recipient.encrypt(b"")
    except (RuntimeError, ValueError, TypeError) as error:
        cause = explain_unusable_key(raw, datetime.now(UTC))  # Sequoia reads the system's clock too
        raise ShareConfigInvalid(f"error parsing given PGP key: {_extract_first_line(error)}: {cause}") from None
    return recipient


async def parse_recipients(keys: Sequence[str], shares: int) -> tuple[PGPRecipient, ...]:
    """Parse one recipient per share, or none at all. Raises ShareConfigInvalid.

    An unauthenticated client may send 255 keys, so this yields to other requests after each one.
    """
    if keys and len(keys) != shares:
        raise ShareConfigInvalid("count mismatch between number of provided PGP keys and number of shares")
    recipients = []
    for key in keys:
        recipients.append(parse_recipient(key))
        await asyncio.sleep(0)
    return tuple(recipients)


async def encrypt_shares(shares: Sequence[bytes], recipients: Sequence[PGPRecipient]) -> list[bytes]:
    """Encrypt each hex-encoded share to its recipient. Without recipients, return the shares unchanged."""
    if not recipients:
        return list(shares)
    encrypted = []
    for share, recipient in zip(shares, recipients, strict=True):
        encrypted.append(recipient.encrypt(share.hex().encode()))
        await asyncio.sleep(0)
    return encrypted


def _extract_first_line(error: Exception) -> str:
    """Return the first line of an error message; the library appends a stack trace."""
    return (str(error).splitlines() or [type(error).__name__])[0]
