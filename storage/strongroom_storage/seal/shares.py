"""Split a key into shares for operators, and parse the shares that they enter."""

import base64
import binascii
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from strongroom_storage.seal import shamir
from strongroom_storage.seal.errors import ShareConfigInvalid, ShareInvalid

KEY_BYTES: Final = 32
SHARE_BYTES_MIN: Final = 16
"""The length of the shortest AES key. A shorter share was mistyped."""
SHARE_BYTES_MAX: Final = KEY_BYTES + shamir.SHARE_OVERHEAD_BYTES
_INPUT_CHARACTERS_MAX: Final = 1024
"""The longest input that is decoded, far above the 66 characters of a hex-encoded share."""


@dataclass(frozen=True, slots=True)
class ShareConfig:
    """The number of key shares, and the threshold needed to reconstruct the key."""

    shares: int
    threshold: int

    def check(self) -> None:
        """Raise ShareConfigInvalid for invalid values, with Vault's messages and order of checks."""
        if self.shares < 1:
            raise ShareConfigInvalid("shares must be at least one")
        if self.threshold < 1:
            raise ShareConfigInvalid("threshold must be at least one")
        if self.shares > 1 and self.threshold == 1:
            raise ShareConfigInvalid("threshold must be greater than one for multiple shares")
        if self.shares > shamir.SHARES_MAX:
            raise ShareConfigInvalid("shares must be less than 256")
        if self.threshold > shamir.SHARES_MAX:
            raise ShareConfigInvalid("threshold must be less than 256")
        if self.threshold > self.shares:
            raise ShareConfigInvalid("threshold cannot be larger than shares")


def split_key(key: bytes, share_config: ShareConfig, entropy: Callable[[int], bytes]) -> list[bytes]:
    """Split `key` into shares. With a single share, return the key itself, as Vault does."""
    share_config.check()
    if share_config.shares == 1:
        return [bytes(key)]
    return shamir.split(key, share_config.shares, share_config.threshold, entropy)


def combine_shares(shares: Sequence[bytes], threshold: int) -> bytes:
    """Reconstruct a key from `threshold` shares. Only decrypting with the key shows whether it is correct.

    Raises ShareInvalid.
    """
    if threshold == 1:
        return bytes(shares[0])
    return shamir.combine(shares)


def decode_share(share_text: str) -> bytes:
    """Decode a share from up to a kilobyte of hexadecimal or base64.

    Base64 can look like hexadecimal, so hexadecimal is preferred only if it yields a plausible length. Raises
    ShareInvalid, whose message never includes the input.
    """
    text = share_text.replace("\r", "").replace("\n", "")
    if len(text) > _INPUT_CHARACTERS_MAX:
        raise ShareInvalid(f"key is longer than maximum {SHARE_BYTES_MAX} bytes")
    try:
        share = binascii.unhexlify(text)
    except ValueError:
        share = b""
    if not SHARE_BYTES_MIN <= len(share) <= SHARE_BYTES_MAX:
        try:
            share = base64.b64decode(text, validate=True)
        except ValueError:
            raise ShareInvalid("'key' must be a valid hex or base64 string") from None
    return share


def check_share_length(share: bytes, threshold: int) -> None:
    """Raise ShareInvalid if a share has the wrong length for a key with this threshold.

    One bad share invalidates the entire set, so it must be rejected before it is collected.
    """
    length = KEY_BYTES if threshold == 1 else SHARE_BYTES_MAX
    if len(share) != length:
        raise ShareInvalid(
            f"invalid share length: got {len(share)} bytes, expected {length}; the share is mistyped or belongs to "
            "another cluster. Previously submitted shares still count"
        )


def check_share_length_bounds(share: bytes) -> None:
    """Raise ShareInvalid if a share's length is out of range. `check_share_length` checks the exact length."""
    if len(share) < SHARE_BYTES_MIN:
        raise ShareInvalid(f"key is shorter than minimum {SHARE_BYTES_MIN} bytes")
    if len(share) > SHARE_BYTES_MAX:
        raise ShareInvalid(f"key is longer than maximum {SHARE_BYTES_MAX} bytes")
