"""Limits and formats of X.509 that the certificate engines and the listener share."""

from typing import Final

COMMON_NAME_CHARACTERS_MAX: Final = 64
"""`ub-common-name` of RFC 5280."""

RSA_EXPONENT_BITS_MAX: Final = 32
"""Maximum size of an RSA public exponent, as in Go. With a 3,000-bit exponent, verification takes 10 ms."""


def format_serial(number: int) -> str:
    """Format a serial number for a response: `0a:1b:…`. A negative one, as some old CAs have, loses its sign."""
    return abs(number).to_bytes(max(1, (number.bit_length() + 7) // 8)).hex(":")
