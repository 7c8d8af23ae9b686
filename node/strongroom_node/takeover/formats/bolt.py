"""Read a bbolt database, the B+tree file in which Vault's Raft storage keeps its state and its log.

Only the two meta pages have a checksum, so every offset and page number is checked, and no page is visited twice.
"""

import os
from collections.abc import Iterator
from struct import Struct
from typing import BinaryIO, Final, NamedTuple

from strongroom_node.takeover.errors import FormatInvalid

_PAGE_HEADER: Final = Struct("<QHHI")
"""The page's number, its flags, its number of elements, and the number of pages that continue it."""
_META: Final = Struct("<IIII Q8x 8x QQ Q")
"""Magic, version, page size, flags; the root page; the number of pages, the transaction; the checksum."""
_BRANCH_ELEMENT: Final = Struct("<IIQ")
"""The key's offset from the element, its size, and the child's page."""
_LEAF_ELEMENT: Final = Struct("<IIII")
"""Flags, the key's offset from the element, its size, and the size of the value that follows it."""
_BUCKET_HEADER: Final = Struct("<Q8x")
"""The root page, or 0 if the bucket's only page follows this header."""

_MAGIC: Final = 0xED0CDAED
_VERSION: Final = 2
_PAGE_SIZES: Final = frozenset(1 << bits for bits in range(10, 21))
_META_PAGES: Final = 2
_BRANCH_PAGE: Final = 1
_LEAF_PAGE: Final = 2
_BUCKET_ELEMENT: Final = 1
_KEY_BYTES_MAX: Final = 32_768
_DEPTH_MAX: Final = 64
"""A branch page has at least two children, so no file has a deeper tree."""

_FNV_OFFSET: Final = 0xCBF29CE484222325
_FNV_PRIME: Final = 0x100000001B3


class _Meta(NamedTuple):
    transaction: int
    page_bytes: int
    root_page: int
    page_count: int


class _Element(NamedTuple):
    """A leaf's key, and the position of its value in the file."""

    key: bytes
    is_bucket: bool
    offset: int
    size: int


class BoltFile:
    """The last committed transaction of a file that no process writes. Every method raises FormatInvalid."""

    def __init__(self, file: BinaryIO, value_bytes_max: int) -> None:
        self._descriptor = file.fileno()
        self._value_bytes_max = value_bytes_max
        # bbolt would fall back to the other meta page, which silently loses a transaction.
        first_meta = self._read_meta(0)
        self._meta = max(first_meta, self._read_meta(first_meta.page_bytes))
        if self._meta.page_count * self._meta.page_bytes > os.fstat(self._descriptor).st_size:
            raise FormatInvalid("it is truncated")

    def iter_bucket(self, name: bytes, start: bytes = b"") -> Iterator[tuple[bytes, bytes]]:
        """Yield the keys from `start` on of a top-level bucket in order, with their values."""
        visited = bytearray(self._meta.page_count)
        buckets = self._iter_page(self._meta.root_page, visited, 0)
        bucket = next((element for element in buckets if element.key == name and element.is_bucket), None)
        if bucket is None or bucket.size < _BUCKET_HEADER.size:
            raise FormatInvalid(f"it has no bucket {name.decode()}")
        (root_page,) = _BUCKET_HEADER.unpack(self._read(bucket.offset, _BUCKET_HEADER.size))
        if root_page:
            elements = self._iter_page(root_page, visited, 0)
        else:
            elements = self._iter_node(bucket.offset + _BUCKET_HEADER.size, bucket.offset + bucket.size, visited, 0)
        previous_key = b""
        for element in elements:
            if element.key <= previous_key or element.is_bucket:
                raise FormatInvalid("its keys are out of order, or it has a nested bucket")
            previous_key = element.key
            if element.size > self._value_bytes_max:
                raise FormatInvalid(f"a record has more than {self._value_bytes_max >> 20} MiB")
            if element.key >= start:
                yield element.key, self._read(element.offset, element.size)

    def _read_meta(self, page_offset: int) -> _Meta:
        data = self._read(page_offset + _PAGE_HEADER.size, _META.size)
        magic, version, page_bytes, _, root_page, page_count, transaction, checksum = _META.unpack(data)
        if not page_offset and (magic, version) != (_MAGIC, _VERSION):
            raise FormatInvalid("it is not a bbolt database")
        if checksum != compute_checksum(data[:-8]) or page_bytes not in _PAGE_SIZES:
            raise FormatInvalid("a meta page is torn")
        return _Meta(transaction, page_bytes, root_page, page_count)

    def _iter_page(self, number: int, visited: bytearray, depth: int) -> Iterator[_Element]:
        if not _META_PAGES <= number < len(visited) or depth > _DEPTH_MAX:
            raise FormatInvalid("a page is outside the file, or the tree is too deep")
        offset = number * self._meta.page_bytes
        stored_number, _, _, overflow = _PAGE_HEADER.unpack(self._read(offset, _PAGE_HEADER.size))
        end = number + 1 + overflow
        if stored_number != number or end > len(visited) or visited.find(1, number, end) >= 0:
            raise FormatInvalid(f"page {number} is invalid, or is used twice")
        visited[number:end] = b"\1" * (end - number)
        return self._iter_node(offset, end * self._meta.page_bytes, visited, depth)

    def _iter_node(self, offset: int, end: int, visited: bytearray, depth: int) -> Iterator[_Element]:
        """Yield the leaf elements in or below the page that lies between two offsets of the file."""
        _, flags, count, _ = _PAGE_HEADER.unpack(self._read(offset, _PAGE_HEADER.size))
        element_offset = offset + _PAGE_HEADER.size
        data_offset = element_offset + count * _LEAF_ELEMENT.size
        if flags not in {_BRANCH_PAGE, _LEAF_PAGE} or data_offset > end or (flags == _BRANCH_PAGE and not count):
            raise FormatInvalid(f"the page at offset {offset} has an invalid header")
        table = self._read(element_offset, data_offset - element_offset)
        if flags == _BRANCH_PAGE:
            for _, _, child in _BRANCH_ELEMENT.iter_unpack(table):
                yield from self._iter_page(child, visited, depth + 1)
            return
        for element_flags, position, key_bytes, value_bytes in _LEAF_ELEMENT.iter_unpack(table):
            key_offset = element_offset + position
            value_offset = key_offset + key_bytes
            # Overlapping elements would let a small file yield any amount of data.
            if key_offset < data_offset or value_offset + value_bytes > end or key_bytes > _KEY_BYTES_MAX:
                raise FormatInvalid(f"the page at offset {offset} has an invalid element")
            yield _Element(
                self._read(key_offset, key_bytes), element_flags == _BUCKET_ELEMENT, value_offset, value_bytes
            )
            data_offset = value_offset + value_bytes
            element_offset += _LEAF_ELEMENT.size

    def _read(self, offset: int, size: int) -> bytes:
        data = os.pread(self._descriptor, size, offset)
        if len(data) != size:
            raise FormatInvalid("it is truncated")
        return data


def compute_checksum(data: bytes) -> int:
    """Compute the checksum of a meta page, which is FNV-1a with 64 bits."""
    checksum = _FNV_OFFSET
    for byte in data:
        checksum = (checksum ^ byte) * _FNV_PRIME % (1 << 64)
    return checksum
