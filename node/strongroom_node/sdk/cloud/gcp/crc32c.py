"""CRC32C (RFC 3720, appendix B.4), with which Google's APIs detect corruption in transit."""

from typing import Final

_POLYNOMIAL: Final = 0x82F63B78  # Castagnoli's, reflected
_MASK: Final = 0xFFFFFFFF


def _compute_table_entry(value: int) -> int:
    for _ in range(8):
        value = (value >> 1) ^ (_POLYNOMIAL if value & 1 else 0)
    return value


_TABLE: Final = tuple(map(_compute_table_entry, range(256)))


def compute_crc32c(content: bytes) -> int:
    """Return the checksum. It takes about 0.1 ms per kilobyte, so it suits only keys and secrets."""
    value = _MASK
    for byte in content:
        value = _TABLE[(value ^ byte) & 0xFF] ^ (value >> 8)
    return value ^ _MASK
