"""The formats of tokens and accessors, and the salted IDs under which they are stored."""

from hashlib import blake2b
from typing import Final

from strongroom_storage.crypto.entropy import random_base62, random_bytes

SERVICE_PREFIX: Final = "hvs."
BATCH_PREFIX: Final = "hvb."

RANDOM_CHARACTERS: Final = 24
"""Random letters and digits in a token or accessor: 142 bits, which cannot be guessed however many tokens exist."""

SALT_BYTES: Final = 32
TOKEN_CHARACTERS_MAX: Final = 8192
"""Longer strings are rejected as tokens. A batch token with a lot of metadata stays well below this limit."""

SERVICE_TOKEN_CHARACTERS_MAX: Final = 48
"""Upper bound for a generated service token with its namespace suffix. Batch tokens and signed tokens are longer."""

_ACCESSOR_DOMAIN: Final = b"accessor\x00"


def generate_service_token() -> str:
    """Generate a service token."""
    return SERVICE_PREFIX + random_base62(RANDOM_CHARACTERS)


def generate_inline_token() -> str:
    """Generate the token for inline authentication, in which a request carries its login in its headers.

    The token has the prefix of a batch token and is looked up as one, but carries no data.
    """
    return f"{BATCH_PREFIX}inline{random_base62(SERVICE_TOKEN_CHARACTERS_MAX)}"


def generate_accessor() -> str:
    """Generate a token accessor."""
    return random_base62(RANDOM_CHARACTERS)


def generate_salt() -> bytes:
    """Generate a salt. A cluster does this only once."""
    return random_bytes(SALT_BYTES)


def hash_token(salt: bytes, token: str) -> str:
    """Return a token's storage key: `h` followed by its keyed BLAKE2b-256 (RFC 7693, section 2.9) in hexadecimal.

    Reading the store therefore reveals no tokens, and the timing of a lookup by this key leaks nothing.
    """
    return "h" + blake2b(token.encode("utf-8", "surrogatepass"), key=salt, digest_size=32).hexdigest()


def hash_accessor(salt: bytes, accessor: str) -> str:
    """Return an accessor's storage key. It never equals the salted ID of a token with the same string."""
    return blake2b(_ACCESSOR_DOMAIN + accessor.encode("utf-8", "surrogatepass"), key=salt, digest_size=32).hexdigest()
