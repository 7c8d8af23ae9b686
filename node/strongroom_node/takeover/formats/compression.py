"""Vault's compressed records: a marker byte, followed by gzip or by framed Snappy.

Only mount tables, lockouts and identity buckets may be compressed. Other values can start with the same bytes.
"""

import zlib
from typing import Final

from strongroom_node.takeover.errors import FormatInvalid
from strongroom_node.takeover.formats.protobuf import read_varint

DECOMPRESSED_BYTES_MAX: Final = 64 << 20
"""Maximum decompressed size. A mount table of 1 MiB, the most that Raft stores by default, expands to about 6 MiB."""

_GZIP_MAGIC: Final = b"G\x1f\x8b"
_SNAPPY_MAGIC: Final = b"S\xff\x06\x00\x00sNaPpY"
_BLOCK_BYTES_MAX: Final = 65_536
_CHECKSUM_BYTES: Final = 4
_INVALID_MESSAGE: Final = "a record cannot be decompressed"


def decompress(value: bytes) -> bytes:
    """Return a record's content, which is the record itself if it is not compressed. Raises FormatInvalid."""
    if value.startswith(_GZIP_MAGIC):
        return _decompress_gzip(value[1:])
    if value.startswith(_SNAPPY_MAGIC):
        return _decompress_snappy(value[1:])
    return value


def _decompress_gzip(data: bytes) -> bytes:
    decompressor = zlib.decompressobj(wbits=31)
    try:
        decompressed = decompressor.decompress(data, DECOMPRESSED_BYTES_MAX)
    except zlib.error:
        raise FormatInvalid(_INVALID_MESSAGE) from None
    if not decompressor.eof or decompressor.unused_data:
        raise FormatInvalid(_INVALID_MESSAGE)
    return decompressed


def _decompress_snappy(data: bytes) -> bytes:
    """Decode the framing format. The checksums are skipped, because the barrier has authenticated the record."""
    decompressed = bytearray()
    offset = 0
    while offset < len(data):
        chunk_type = data[offset]
        start = offset + 4
        offset = start + int.from_bytes(data[offset + 1 : start], "little")
        if offset > len(data) or 1 < chunk_type < 0x80 or len(decompressed) > DECOMPRESSED_BYTES_MAX:
            raise FormatInvalid(_INVALID_MESSAGE)
        if chunk_type <= 1:
            content = data[start + _CHECKSUM_BYTES : offset]
            decompressed += content if chunk_type else _decompress_snappy_block(content)
    return bytes(decompressed)


def _decompress_snappy_block(block: bytes) -> bytearray:
    size, offset = read_varint(block, 0)
    decompressed = bytearray()
    while offset < len(block) and len(decompressed) < size <= _BLOCK_BYTES_MAX:
        tag = block[offset]
        element_type = tag & 3
        length = (tag >> 2) + 1
        operand_bytes = (max(length - 60, 0), 1, 2, 4)[element_type]
        operand = int.from_bytes(block[offset + 1 : offset + 1 + operand_bytes], "little")
        offset += 1 + operand_bytes
        if element_type == 0:  # a literal
            length = operand + 1 if operand_bytes else length
            decompressed += block[offset : offset + length]
            offset += length
            continue
        if element_type == 1:  # a short copy, whose tag holds the high bits of the distance
            length = (tag >> 2 & 7) + 4
            operand |= tag >> 5 << 8
        if not 0 < operand <= len(decompressed):
            raise FormatInvalid(_INVALID_MESSAGE)
        start = len(decompressed) - operand
        # A copy may overlap its own output.
        decompressed += (decompressed[start : start + length] * -(-length // operand))[:length]
    if offset != len(block) or len(decompressed) != size:
        raise FormatInvalid(_INVALID_MESSAGE)
    return decompressed
