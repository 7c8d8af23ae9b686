"""Return the free pages of a closed live store to the file system."""

import shutil
from pathlib import Path

import structlog

from strongroom_cluster.integrity.rebuild import REBUILD_DIRECTORY
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.backends.lmdb import DATA_FILE
from strongroom_storage.backends.lmdb_growth import RESERVED_DISK_BYTES, UNUSED_BYTES_MIN, measure_disk_bytes
from strongroom_storage.backends.lmdb_pages import PageReader
from strongroom_storage.backends.lmdb_verify import (
    is_mostly_free,
    open_pages,
    release_free_pages,
    verify_file,
    write_compact_copy,
)
from strongroom_storage.errors import StorageError
from strongroom_storage.files import has_space_for

_log = structlog.get_logger("strongroom.store")


def compact_live_store(directory: StoreDirectory) -> bool:
    """Replace a live store with a verified copy if it is over half free, or the disk needs its free pages.

    Return whether that happened. The store must have been verified.
    """
    temporary_path = directory.path / REBUILD_DIRECTORY
    shutil.rmtree(temporary_path, ignore_errors=True)
    file = directory.live / DATA_FILE
    try:
        is_space_needed = _release_space_if_needed(file)
        with open_pages(file) as pages:
            if not (is_space_needed or is_mostly_free(pages)):
                return False
            write_compact_copy(pages, temporary_path)
        verify_file(temporary_path / DATA_FILE)
        directory.replace_live_store(temporary_path / DATA_FILE)
    except (StorageError, OSError) as error:
        _log.warning("cannot compact the store; the next start tries again", error=str(error))
        return False
    finally:
        shutil.rmtree(temporary_path, ignore_errors=True)
    _log.info("store compacted", reclaimed_bytes=pages.allocated_bytes - pages.used_bytes)
    return True


def _release_space_if_needed(file: Path) -> bool:
    """Release the free pages in place if the disk lacks the space for a copy of the store. Return whether it does."""
    with file.open("rb") as stream:
        used_bytes = PageReader(file, stream.fileno()).used_bytes
        unused_bytes = measure_disk_bytes(stream.fileno()) - used_bytes
    if unused_bytes <= UNUSED_BYTES_MIN or has_space_for(file.parent, used_bytes + RESERVED_DISK_BYTES):
        return False
    try:
        release_free_pages(file)
    except OSError as error:  # the copy may still fit
        _log.warning("cannot release the store's free pages", error=str(error))
    return True
