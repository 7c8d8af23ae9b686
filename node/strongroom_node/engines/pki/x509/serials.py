"""Serial numbers: generation, parsing, and formatting for responses and storage. Pure except for the random bytes."""

import re
from typing import Final

from strongroom_storage.crypto.entropy import random_bytes

SERIAL_DIGITS: Final = 40
"""Hexadecimal digits of the 20 bytes that RFC 5280, section 4.1.2.2, allows."""

MINUTE_PREFIX_DIGITS: Final = 8
"""Number of leading digits that encode the minute of issuance, in serial numbers that this engine generated."""

_SERIAL_PATTERN: Final = re.compile(rf"[0-9A-Fa-f]{{1,{SERIAL_DIGITS}}}")


def generate_serial(now: int) -> int:
    """Generate a serial number from the minute of issuance (4 bytes), the second (1 byte) and 15 random bytes.

    Certificates issued at about the same time are adjacent in the store, so consecutive writes touch the same pages.
    """
    minute, second = divmod(now, 60)
    return int.from_bytes(minute.to_bytes(4) + bytes((second,)) + random_bytes(15))


def format_serial_key(number: int) -> str:
    """Format a serial number as a storage key."""
    return f"{number:0{SERIAL_DIGITS}x}"


def parse_serial(text: str) -> int | None:
    """Parse a hexadecimal serial number, with optional colons or dashes. Return None if it is invalid."""
    digits = text.replace(":", "").replace("-", "")
    return int(digits, 16) if _SERIAL_PATTERN.fullmatch(digits) else None
