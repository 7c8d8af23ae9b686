"""Passwords and their bcrypt hashes. Hashing and verifying take milliseconds or more: run them off the event loop."""

import re
from typing import Final

import bcrypt

COST: Final = 10
"""The default bcrypt cost, as in Vault. A hash takes about 50 ms on one core."""
COST_MAX: Final = 14
"""Maximum cost of an imported hash. A login must not occupy a thread for more than about a second."""
PASSWORD_BYTES_MAX: Final = 72
"""The input limit of bcrypt. Longer passwords would be silently truncated, so any with the same prefix would match."""

_HASH: Final = re.compile(r"\$2[aby]\$(\d\d)\$[./A-Za-z0-9]{53}")

DUMMY_HASH: Final = b"$2b$10$" + b"." * 53
"""A hash that matches no password. It is checked for unknown users, so that the response takes equally long."""


class PasswordInvalid(ValueError):
    """The password or the hash cannot be used; the message says why."""


def validate_password(password: str) -> None:
    """Raise PasswordInvalid for a password that bcrypt would truncate."""
    if len(password.encode("utf-8", "surrogatepass")) > PASSWORD_BYTES_MAX:
        raise PasswordInvalid(f"password length exceeds {PASSWORD_BYTES_MAX} bytes")


def validate_hash(text: str) -> bytes:
    """Validate and return a precomputed bcrypt hash. Raise PasswordInvalid if it is invalid."""
    match = _HASH.fullmatch(text)
    if match is None:
        raise PasswordInvalid("password_hash must be a valid bcrypt hash")
    if not 4 <= int(match[1]) <= COST_MAX:
        raise PasswordInvalid(f"the cost of password_hash must be between 4 and {COST_MAX}")
    return text.encode()


def _parse_cost(password_hash: bytes) -> int:
    return int(password_hash[4:6])


def hash_password(password: str) -> bytes:
    """Return the bcrypt hash of a password's first 72 bytes. A new password must pass `validate_password`."""
    return bcrypt.hashpw(password.encode("utf-8", "surrogatepass")[:PASSWORD_BYTES_MAX], bcrypt.gensalt(COST))


def has_default_cost(password_hash: bytes) -> bool:
    """Return whether a hash has the default cost. An imported hash may not, which changes its login timing."""
    return _parse_cost(password_hash) == COST


def is_password_correct(password: str, password_hash: bytes | None, *, may_truncate: bool = False) -> bool:
    """Return whether the password matches the hash. Take equally long without a hash or for an overlong password.

    With `may_truncate`, only the first 72 bytes of an overlong password are compared.

    Each cost step doubles the time. The check of a cheaper hash is therefore followed by one dummy check at each cost
    from that hash's cost to just below the default. Together they take as long as one check at the default cost.
    """
    encoded = password.encode("utf-8", "surrogatepass")
    matches = bcrypt.checkpw(encoded[:PASSWORD_BYTES_MAX], password_hash or DUMMY_HASH)
    for cost in range(_parse_cost(password_hash or DUMMY_HASH), COST):
        bcrypt.checkpw(encoded[:PASSWORD_BYTES_MAX], b"$2b$%02d$" % cost + b"." * 53)
    return matches and password_hash is not None and (may_truncate or len(encoded) <= PASSWORD_BYTES_MAX)
