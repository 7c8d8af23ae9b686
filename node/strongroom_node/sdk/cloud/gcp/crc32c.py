"""CRC32C (RFC 3720, appendix B.4), with which Google's APIs detect corruption in transit."""

from typing import Final

from strongroom_node.sdk.parsing.encoding import encode_base64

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


def encode_with_checksum(name: str, content: bytes) -> dict[str, str]:
    """Return a field of a Cloud KMS request together with its checksum."""
    return {name: encode_base64(content), f"{name}Crc32c": str(compute_crc32c(content))}
