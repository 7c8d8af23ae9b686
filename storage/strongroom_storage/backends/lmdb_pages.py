"""Read and verify the file of an LMDB store without LMDB.

LMDB trusts its pages. A corrupt one can crash the process, hide a key from lookups although a scan finds it, or let a
later write reuse a page that is in use. This parser checks what LMDB relies on. It reads with `pread`, so the file does
not become resident, and a bad sector raises an exception instead of a bus error.
"""

import os
import re
from collections.abc import Iterator
from operator import gt, lt
from pathlib import Path
from struct import Struct, unpack_from
from struct import error as struct_error
from typing import Final, NamedTuple

from strongroom_storage.errors import StoreCorrupt

META_PAGES: Final = 2

# Source: mdb.c of LMDB 0.9, with 64-bit numbers: MDB_meta, MDB_db, MDB_page, MDB_node, MDB_IDL.
_META: Final = Struct("<10xH4xIIQ8x48s48sQQ")  # flags, magic, version, address, two trees, last page, transaction ID
_META_SIGNATURE: Final = [8, 0xBEEFC0DE, 1, 0]
_TREE: Final = Struct("<IHHQQQQQ")
_PAGE_HEADER: Final = Struct("<Q2xHHH")  # number, flags, end of the node offsets, start of the nodes
_OVERFLOW_HEADER: Final = Struct("<Q2xHI")  # number, flags, page count
_HEADER_BYTES: Final = _PAGE_HEADER.size
_NODE_HEADER: Final = Struct("<IHH")  # value size, flags, key size; in a branch, the first two are a page number
_NODE_BYTES: Final = _NODE_HEADER.size
_NUMBER_BYTES: Final = 8
_BRANCH_PAGE: Final = 1
_LEAF_PAGE: Final = 2
_OVERFLOW_PAGE: Final = 4
_OVERFLOW_NODE: Final = 1
_INTEGER_KEYS: Final = 8
_NO_PAGE: Final = (1 << 64) - 1
_DEPTH_MAX: Final = 32
_IN_USE: Final = 1
_FREE: Final = 2
_PAGE_SIZES: Final = (4 << 10, 8 << 10, 16 << 10, 32 << 10)
_AFTER_ALL_KEYS: Final = b"\xff" * 512
_PREFETCH_BYTES: Final = 128 << 10  # Linux's default readahead, to which it may limit one request


class _Tree(NamedTuple):
    page_bytes: int  # set only in the tree of the free list
    flags: int
    depth: int
    branch_pages: int
    leaf_pages: int
    overflow_pages: int
    entries: int
    root: int


class _Meta(NamedTuple):
    transaction_id: int
    page_count: int
    free_tree: _Tree
    main_tree: _Tree


class PageReader:
    """One pass over a store's file, in one byte of memory per page. Every method raises StoreCorrupt.

    For a store that is being written, pass the `meta_pages` of a state that a read transaction pins.
    """

    def __init__(self, file: Path, descriptor: int, meta_pages: bytes = b"") -> None:
        self.file = file
        self._descriptor = descriptor
        self._meta = self._select_meta(meta_pages or self._read(0, META_PAGES * max(_PAGE_SIZES)))
        self._page_bytes = self._meta.free_tree.page_bytes
        self._file_pages = min(self._meta.page_count, os.fstat(descriptor).st_size // self._page_bytes)
        self._claimed = bytearray(self._file_pages)  # `_IN_USE` or `_FREE` for each page that was seen
        tree = self._meta.main_tree
        self._used_pages = tree.branch_pages + tree.leaf_pages + tree.overflow_pages
        self.used_bytes = (META_PAGES + self._used_pages) * self._page_bytes
        self.allocated_bytes = self._meta.page_count * self._page_bytes

    def prefetch(self) -> None:
        """Have the kernel read the file sequentially, because the order of the keys is random on disk."""
        for offset in range(0, self._file_pages * self._page_bytes, _PREFETCH_BYTES):
            os.posix_fadvise(self._descriptor, offset, _PREFETCH_BYTES, os.POSIX_FADV_WILLNEED)

    def read_records(self) -> Iterator[tuple[bytes, bytes]]:
        """Yield all (key, record) pairs in key order. The file is verified once the iterator is exhausted."""
        yield from self.walk_records()
        if self._claimed.count(_IN_USE) != self._used_pages:
            raise self._build_error("its page count is wrong")
        self.verify_free_list()

    def walk_records(self) -> Iterator[tuple[bytes, bytes]]:
        """Iterate like `read_records`, but skip the free list, whose check could stall an event loop."""
        return self._walk_tree(self._meta.main_tree)

    def verify_free_list(self) -> None:
        """Check that no free page is in use, and that the file lacks only free pages.

        LMDB does not write pages that one transaction both allocated and freed, as in a bulk delete.
        """
        unwritten_pages: set[int] = set()
        for key, value in self._walk_tree(self._meta.free_tree):
            count = int.from_bytes(value[:_NUMBER_BYTES], "little")
            is_key_valid = len(key) == _NUMBER_BYTES and 0 < int.from_bytes(key) <= self._meta.transaction_id
            if not is_key_valid or count >= len(value) // _NUMBER_BYTES:
                raise self._build_error("its free list is malformed")
            numbers = unpack_from(f"<{count}Q", value, _NUMBER_BYTES)
            if not all(map(gt, (self._meta.page_count, *numbers), numbers, strict=False)):
                raise self._build_error("its free list is out of order")
            for number in numbers:
                if number < self._file_pages or number in unwritten_pages:
                    self._claim(number, _FREE)
                else:
                    unwritten_pages.add(number)
        if self._file_pages + len(unwritten_pages) != self._meta.page_count:
            raise self._build_error(f"it is truncated to {self._file_pages} of {self._meta.page_count} pages")

    def list_free_ranges(self) -> list[tuple[int, int]]:
        """Verify the file like `read_records`, and return the offset and size of each run of free pages."""
        for _ in self.read_records():
            pass
        runs = re.finditer(b"%c+" % _FREE, self._claimed)
        return [(run.start() * self._page_bytes, (run.end() - run.start()) * self._page_bytes) for run in runs]

    def _select_meta(self, content: bytes) -> _Meta:
        first = self._parse_meta(content)
        second = self._parse_meta(content[first.free_tree.page_bytes :])
        previous, latest = sorted((first, second))
        # LMDB alternates between the two pages, and selects one by the parity of the latest transaction's ID.
        is_in_sequence = previous.transaction_id == max(0, latest.transaction_id - 1)
        is_same_size = first.free_tree.page_bytes == second.free_tree.page_bytes
        if not (is_in_sequence and is_same_size) or (first, second)[latest.transaction_id % 2] != latest:
            raise self._build_error("its meta pages do not match")
        return latest

    def _parse_meta(self, page: bytes) -> _Meta:
        if len(page) < _META.size:
            raise self._build_error("it is truncated")
        *signature, free_fields, main_fields, last_page, transaction_id = _META.unpack_from(page)
        free_tree = _Tree(*_TREE.unpack(free_fields))
        main_tree = _Tree(*_TREE.unpack(main_fields))
        if (
            signature != _META_SIGNATURE
            or free_tree.page_bytes not in _PAGE_SIZES
            or (free_tree.flags, main_tree.flags, main_tree.page_bytes) != (_INTEGER_KEYS, 0, 0)
            or last_page < META_PAGES - 1
        ):
            raise self._build_error("a meta page is invalid")
        return _Meta(transaction_id, last_page + 1, free_tree, main_tree)

    def _walk_tree(self, tree: _Tree) -> Iterator[tuple[bytes, bytes]]:
        if tree.depth > _DEPTH_MAX or (tree.root == _NO_PAGE) != (tree.depth == 0):
            raise self._build_error("the depth of a tree is wrong")
        pending = [(tree.root, tree.depth, b"", _AFTER_ALL_KEYS)] if tree.depth else []
        entries = 0
        while pending:
            number, depth, low, high = pending.pop()
            keys, values = self._read_page(number, is_branch=depth > 1)
            if tree.flags == _INTEGER_KEYS:
                keys = [key[::-1] for key in keys]  # big-endian, to compare as bytes
            if depth > 1:
                keys[0] = low  # LMDB ignores the first key of a branch
            next_keys = [*keys[1:], high]
            if keys[0] < low or not all(map(lt, keys, next_keys, strict=False)):
                raise self._build_error(f"the keys of page {number} are out of order, near {format_key(keys[0])}")
            if depth > 1:
                children = zip(values, keys, next_keys, strict=True)
                pending += reversed([(int(child), depth - 1, first, end) for child, first, end in children])
                continue
            entries += len(keys)
            for key, value in zip(keys, values, strict=True):
                yield key, (self._read_overflow(key, value) if isinstance(value, int) else value)
        if entries != tree.entries:
            raise self._build_error(f"it has {entries} records instead of {tree.entries}")

    def _read_page(self, number: int, *, is_branch: bool) -> tuple[list[bytes], list[bytes | int]]:
        """Return a page's keys and values. An integer is a child page, or an overflow page << 32 | the value's size."""
        self._claim(number)
        page = self._read(number * self._page_bytes, self._page_bytes)
        try:
            stored_number, flags, lower, upper = _PAGE_HEADER.unpack_from(page)
            offsets = unpack_from(f"<{(lower - _HEADER_BYTES) // 2}H", page, _HEADER_BYTES)
            keys, values, ends = _parse_nodes(page, offsets, is_branch=is_branch)
        except (struct_error, ValueError) as error:
            raise self._build_error(f"page {number} is malformed") from error
        if (
            (stored_number, flags) != (number, _BRANCH_PAGE if is_branch else _LEAF_PAGE)
            or lower % 2
            or not _HEADER_BYTES < lower <= upper
            or {upper, *ends} != {*offsets, self._page_bytes}  # the nodes fill the end of the page without gaps
        ):
            raise self._build_error(f"page {number} is malformed")
        return keys, values

    def _read_overflow(self, key: bytes, reference: int) -> bytes:
        number, size = divmod(reference, 1 << 32)
        self._claim(number)
        offset = number * self._page_bytes
        header = self._read(offset, _HEADER_BYTES).ljust(_HEADER_BYTES)
        stored_number, flags, count = _OVERFLOW_HEADER.unpack(header)
        if (stored_number, flags) != (number, _OVERFLOW_PAGE) or _HEADER_BYTES + size > count * self._page_bytes:
            raise self._build_error(f"page {number}, which holds {format_key(key)}, is malformed")
        for next_number in range(number + 1, number + count):
            self._claim(next_number)
        return self._read(offset + _HEADER_BYTES, size)

    def _claim(self, number: int, use: int = _IN_USE) -> None:
        if not META_PAGES <= number < self._file_pages:
            raise self._build_error(f"it is truncated, or page {number} does not exist")
        if self._claimed[number]:
            raise self._build_error(f"page {number} is used twice")
        self._claimed[number] = use

    def _read(self, offset: int, size: int) -> bytes:
        try:
            return os.pread(self._descriptor, size, offset)
        except OSError as error:
            raise self._build_error(f"offset {offset} cannot be read ({error.strerror})") from error

    def _build_error(self, reason: str) -> StoreCorrupt:
        return StoreCorrupt(f"{self.file} is corrupt: {reason}")


def _parse_nodes(
    page: bytes, offsets: tuple[int, ...], *, is_branch: bool
) -> tuple[list[bytes], list[bytes | int], list[int]]:
    """Return the key, value and end offset of each node. Raises struct.error or ValueError."""
    keys: list[bytes] = []
    values: list[bytes | int] = []
    ends: list[int] = []
    for offset in offsets:
        size, flags, key_bytes = _NODE_HEADER.unpack_from(page, offset)
        start = end = offset + _NODE_BYTES + key_bytes
        keys.append(page[offset + _NODE_BYTES : start])
        if is_branch:
            values.append(flags << 32 | size)
        elif not flags:
            end += size
            values.append(page[start:end])
        elif flags == _OVERFLOW_NODE:
            end += _NUMBER_BYTES
            values.append(int.from_bytes(page[start:end], "little") << 32 | size)
        else:
            raise ValueError("a node has unknown flags")
        ends.append(end + end % 2)
    return keys, values, ends


def format_key(key: bytes) -> str:
    """Quote a key for a message. A corrupt key may have any bytes, and a corrupt size would include the value."""
    return repr(key[:1] + key[1:512].partition(b"\x00")[0])[1:]


def require_all_pages(file: Path, page_bytes: int, page_count: int) -> None:
    """Raise StoreCorrupt if a page in use is missing, since reading it would cause a bus error.

    The caller must hold a read transaction.
    """
    if file.stat().st_size // page_bytes >= page_count:
        return
    with file.open("rb") as stream:
        try:
            PageReader(file, stream.fileno()).verify_free_list()
        except StoreCorrupt as error:
            raise StoreCorrupt(f"{file} is truncated; move it aside to rebuild it") from error
