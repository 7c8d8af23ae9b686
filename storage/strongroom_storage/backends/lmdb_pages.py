"""Check that the file of an LMDB store contains every page that is in use.

A valid file can be shorter than its last page number implies, because LMDB does not write pages that one transaction
both allocated and freed, as in a bulk delete. Such pages are on the free list. LMDB has no API for that list, so this
module parses its tree.
"""

from pathlib import Path
from struct import Struct, unpack_from
from struct import error as struct_error
from typing import BinaryIO, Final

from strongroom_storage.errors import StoreCorrupt

# Source: mdb.c of LMDB 0.9, with 64-bit numbers: MDB_meta, MDB_page, MDB_node, MDB_IDL.
_FREE_ROOT_OFFSET: Final = 80
_TRANSACTION_ID_OFFSET: Final = 144
_NO_PAGE: Final = (1 << 64) - 1
_PAGE_HEADER: Final = Struct("<10xHH2x")  # flags, end of the list of nodes
_NODE_HEADER: Final = Struct("<HHHH")
"""A node header: three 16-bit words, then the key size.

In a branch page, the words are the child's page number. In a leaf page, two are the value size and the third is flags.
"""
_UINT64: Final = Struct("<Q")
_IS_BRANCH: Final = 1
_IS_OVERFLOW: Final = 1  # the value is stored in overflow pages


def require_all_pages(file: Path, page_bytes: int, page_count: int) -> None:
    """Raise StoreCorrupt if a page in use is missing, since reading it would cause a bus error.

    The caller must hold a read transaction.
    """
    file_pages = file.stat().st_size // page_bytes
    if file_pages >= page_count:
        return
    with file.open("rb") as stream:
        try:
            free_pages = _read_free_pages(stream, page_bytes, file_pages)
        except (struct_error, OSError, OverflowError):
            free_pages = set()
    file_pages = file.stat().st_size // page_bytes  # another process may have extended the file since
    if not free_pages.issuperset(range(file_pages, page_count)):
        raise StoreCorrupt(f"{file} is truncated: {file_pages} of {page_count} pages; move it aside to rebuild it")


def _read_free_pages(file: BinaryIO, page_bytes: int, first_page: int) -> set[int]:
    """Return the free page numbers from `first_page` on. Raises struct.error."""

    def read(number: int, size: int = page_bytes) -> bytes:
        file.seek(number * page_bytes)
        return file.read(size)

    latest_meta = max((read(0), read(1)), key=lambda meta: _UINT64.unpack_from(meta, _TRANSACTION_ID_OFFSET))
    pending_pages, free_pages = [_UINT64.unpack_from(latest_meta, _FREE_ROOT_OFFSET)[0]], set[int]()
    while pending_pages and pending_pages[-1] != _NO_PAGE:
        page = read(pending_pages.pop())
        flags, end = _PAGE_HEADER.unpack_from(page)
        for offset in unpack_from(f"<{(end - _PAGE_HEADER.size) // 2}H", page, _PAGE_HEADER.size):
            low, middle, high, key_bytes = _NODE_HEADER.unpack_from(page, offset)
            if flags & _IS_BRANCH:
                pending_pages.append(low | middle << 16 | high << 32)
                continue
            buffer = page
            start = offset + _NODE_HEADER.size + key_bytes
            size = low | middle << 16
            if high & _IS_OVERFLOW:
                buffer, start = read(_UINT64.unpack_from(page, start)[0], _PAGE_HEADER.size + size), _PAGE_HEADER.size
            page_numbers = unpack_from(f"<{size // 8}Q", buffer, start)[1:]  # the first element is the count
            free_pages.update(number for number in page_numbers if number >= first_page)
    return free_pages
