"""Keep corrupt files for diagnosis, and name the records in which two stores differ."""

import asyncio
import heapq
import shutil
import time
from collections.abc import Iterator
from contextlib import suppress
from itertools import groupby
from pathlib import Path
from typing import Final

import structlog

from strongroom_client.common.paths import is_directory, list_matching
from strongroom_storage.backends.lmdb_growth import RESERVED_DISK_BYTES
from strongroom_storage.backends.lmdb_pages import format_key
from strongroom_storage.backends.lmdb_verify import open_pages
from strongroom_storage.digest import DIGEST_KEY
from strongroom_storage.entry import FIRST_DATA_KEY, GENERATION_PREFIX, INDEX
from strongroom_storage.errors import StoreCorrupt
from strongroom_storage.files import free_bytes, sync_directory

_log = structlog.get_logger("strongroom.store")

CORRUPT_DIRECTORY: Final = "corrupt"
_NAMED_RECORDS_MAX: Final = 10


def keep_corrupt(directory: Path, path: Path, kind: str) -> Path:
    """Move a file or directory into `corrupt/`, and return its new path.

    Only the first and the latest of each kind are kept, so that a failing disk does not fill up with them.
    """
    parent = directory / CORRUPT_DIRECTORY
    parent.mkdir(mode=0o700, exist_ok=True)
    for earlier in list_matching(parent, f"{kind}-*")[1:]:
        if is_directory(earlier):
            shutil.rmtree(earlier)
        else:
            earlier.unlink()
    target = path.rename(parent / f"{kind}-{time.time_ns()}")
    sync_directory(parent)
    sync_directory(path.parent)
    return target


def delete_if_space_is_short(old_file: Path) -> None:
    """Delete the file of a store that a repair has replaced, if the next checkpoint would not fit beside it."""
    with suppress(OSError):
        if free_bytes(old_file.parent) < old_file.stat().st_size + RESERVED_DISK_BYTES:
            old_file.unlink()
            _log.warning("corrupt store not kept for diagnosis, because the disk needs its space")


async def keep_replaced_store(directory: Path, old_file: Path) -> None:
    """Keep the file of a store that a repair has replaced."""
    with suppress(OSError):  # it was deleted, or the file system has no hard links
        await asyncio.to_thread(keep_corrupt, directory, old_file, "store")


def name_differences(records: Iterator[tuple[bytes, bytes]], reference: Path, until_index: int | None = None) -> str:
    """Name the first records that differ from a reference store, as far as both are readable, or return "".

    If the reference is older, `until_index` is its index, and only records that have not changed since are compared.
    """
    names: list[str] = []
    with suppress(StoreCorrupt, FileNotFoundError), open_pages(reference) as pages:
        merged = heapq.merge(
            ((key, "actual", record) for key, record in records),
            ((key, "expected", record) for key, record in pages.read_records()),
        )
        for key, group in groupby(merged, key=lambda item: item[0]):
            sides = {side: record for _, side, record in group}
            actual = sides.get("actual")
            expected = sides.get("expected")
            if actual != expected and _is_comparable(key, actual, until_index):
                change = "missing" if actual is None else "unexpected" if expected is None else "different"
                names.append(f"record {format_key(key)} is {change}")
                if len(names) == _NAMED_RECORDS_MAX:
                    break
    return ", ".join(names)


def _is_comparable(key: bytes, record: bytes | None, until_index: int | None) -> bool:
    if until_index is None:
        return key != DIGEST_KEY and not key.startswith(GENERATION_PREFIX)  # releases count different classes
    return key >= FIRST_DATA_KEY and record is not None and int.from_bytes(record[: INDEX.size]) <= until_index
