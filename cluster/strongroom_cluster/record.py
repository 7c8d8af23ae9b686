"""Encode journal records, and distinguish torn writes from corruption. No I/O.

Record: data length (4) | index (8) | term (8) | durable index (8) | CRC of the data (4) | CRC of the header (4) | data
| end mark (1). All fields are big-endian; CRC is CRC-32. The *durable index* is the last index that had been synced
when the record was written. It distinguishes an interrupted sync, whose records were never acknowledged, from
corruption.
"""

from dataclasses import dataclass
from enum import Enum
from struct import Struct
from typing import Final
from zlib import crc32

_FIELDS: Final = Struct(">IQQQI")
_CRC: Final = Struct(">I")
_ZERO_BLOCK: Final = bytes(1 << 14)
HEADER_BYTES: Final = _FIELDS.size + _CRC.size
OVERHEAD_BYTES: Final = HEADER_BYTES + 1

# The first byte of a log entry is its kind. A new kind may be proposed only once `Members.format` shows that all
# members support it.
KIND_COMMAND: Final = 0
KIND_NOOP: Final = 1  # the no-op entry that a new leader starts its term with
KIND_MEMBERS: Final = 2
KIND_RESTORE: Final = 3  # replaces the store with a staged state (a restored snapshot), whose ID follows

STAGE_ID_BYTES: Final = 16

# Nonzero, because a torn record in a zero-filled file ends in a zero, while a corrupt one does not.
END_MARK: Final = 0xA5

# Disks write sectors of at least this size atomically.
SECTOR_BYTES: Final = 512

DATA_BYTES_MAX: Final = 64 << 20


@dataclass(frozen=True, slots=True)
class RecordHeader:
    """The fields of a record before its data."""

    length: int
    index: int
    term: int
    durable_index: int
    data_crc: int

    @property
    def record_bytes(self) -> int:
        """Return the size of the entire record."""
        return OVERHEAD_BYTES + self.length


class RecordState(Enum):
    """The state of the record at an offset."""

    END = "end"  # nothing was written here
    VALID = "valid"
    TORN = "torn"  # a write was interrupted
    CORRUPT = "corrupt"  # no interrupted write explains this


def encode(index: int, term: int, durable_index: int, data: bytes) -> bytes:
    """Encode a record for `data`."""
    fields = _FIELDS.pack(len(data), index, term, durable_index, crc32(data))
    return b"".join((fields, _CRC.pack(crc32(fields)), data, bytes([END_MARK])))


def decode_header(buffer: bytes | memoryview, offset: int) -> RecordHeader | None:
    """Decode the header at an offset, or return None if its CRC or length is invalid."""
    if offset + HEADER_BYTES > len(buffer):
        return None
    if _CRC.unpack_from(buffer, offset + _FIELDS.size)[0] != crc32(buffer[offset : offset + _FIELDS.size]):
        return None
    header = RecordHeader(*_FIELDS.unpack_from(buffer, offset))
    return header if 0 < header.length <= DATA_BYTES_MAX else None


def read_data(buffer: bytes | memoryview, offset: int, header: RecordHeader) -> bytes | None:
    """Return the data of the record at an offset, or None if it is truncated or fails its CRC."""
    start = offset + HEADER_BYTES
    data = bytes(buffer[start : start + header.length])
    return data if len(data) == header.length and crc32(data) == header.data_crc else None


def classify_record(buffer: bytes, offset: int) -> tuple[RecordState, RecordHeader | None]:
    """Classify the record at `offset`. Bytes beyond the end of `buffer` count as never written."""
    header = decode_header(buffer, offset)
    if header is not None:
        if read_data(buffer, offset, header) is not None:
            return RecordState.VALID, header
        return (RecordState.TORN if _is_body_torn(buffer, offset, header) else RecordState.CORRUPT), header
    written_bytes = count_written_bytes(buffer)
    if written_bytes <= offset:
        return RecordState.END, None
    return (RecordState.TORN if _is_header_torn(buffer, offset, written_bytes) else RecordState.CORRUPT), None


def _is_header_torn(buffer: bytes, offset: int, written_bytes: int) -> bool:
    """Return whether a header is invalid because only its start, or only one of its sectors, was written."""
    if written_bytes < offset + HEADER_BYTES:
        return True
    sector_boundary = offset - offset % SECTOR_BYTES + SECTOR_BYTES
    parts = (
        buffer[offset : min(sector_boundary, offset + HEADER_BYTES)],
        buffer[sector_boundary : offset + HEADER_BYTES],
    )
    return any(part and not any(part) for part in parts)


def _is_body_torn(buffer: bytes, offset: int, header: RecordHeader) -> bool:
    """Return whether the data is invalid because its end, or an entire sector of it, was never written."""
    end = offset + header.record_bytes
    if end > len(buffer) or buffer[end - 1] == 0:
        return True
    first = -(-(offset + HEADER_BYTES) // SECTOR_BYTES) * SECTOR_BYTES
    zeros = bytes(SECTOR_BYTES)
    return any(
        buffer[sector : sector + SECTOR_BYTES] == zeros for sector in range(first, end - SECTOR_BYTES + 1, SECTOR_BYTES)
    )


def find_header(buffer: bytes, index: int) -> tuple[int, RecordHeader] | None:
    """Return the offset and header of the record with `index`, without relying on the records before it."""
    encoded_index = index.to_bytes(8, "big")
    position = buffer.find(encoded_index, 4)
    while position >= 0:
        if (header := decode_header(buffer, position - 4)) is not None:
            return position - 4, header
        position = buffer.find(encoded_index, position + 1)
    return None


def find_durability_proof(buffer: bytes, offset: int, index: int) -> tuple[int, RecordHeader] | None:
    """Return the offset and header of the first intact record after `offset` that shows `index` to be durable.

    Every offset is searched, because the length of the record at `offset` may be corrupt. Runs in linear time.
    """
    written_data = buffer[: count_written_bytes(buffer)] + b"\x00"
    # The index of a later record shares its upper five bytes with `index` + 1 or with `index` + 2**24.
    index_prefixes = {(index + step).to_bytes(8, "big")[:5] for step in (1, 1 << 24)}
    candidates: list[tuple[int, RecordHeader]] = []
    for index_prefix in index_prefixes:
        position = written_data.find(index_prefix, offset + 4)
        while position >= 0:
            start = position - 4
            header = decode_header(written_data, start) if start > offset else None
            if (
                header is not None
                and header.durable_index >= index
                and read_data(written_data, start, header) is not None
            ):
                candidates.append((start, header))
                break
            position = written_data.find(index_prefix, position + 1)
    return min(candidates, key=lambda pair: pair[0], default=None)


def count_written_bytes(buffer: bytes) -> int:
    """Return the length of a segment without its trailing zeros.

    Most of a segment is preallocated. Skipping it in blocks is many times faster than `rstrip`, and shortens startup.
    """
    end = len(buffer)
    while buffer.endswith(_ZERO_BLOCK, 0, end):
        end -= len(_ZERO_BLOCK)
    start = max(0, end - len(_ZERO_BLOCK))
    return start + len(buffer[start:end].rstrip(b"\x00"))
