"""Return the free pages of a closed live store to the file system."""

import shutil

import structlog

from strongroom_cluster.integrity.rebuild import REBUILD_DIRECTORY
from strongroom_cluster.recovery import StoreDirectory
from strongroom_storage.backends.lmdb import DATA_FILE
from strongroom_storage.backends.lmdb_verify import is_mostly_free, open_pages, verify_file, write_compact_copy
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("strongroom.store")


def compact_live_store(directory: StoreDirectory) -> bool:
    """Replace a live store that is over half free with a verified copy, and return whether that happened."""
    temporary_path = directory.path / REBUILD_DIRECTORY
    shutil.rmtree(temporary_path, ignore_errors=True)
    try:
        with open_pages(directory.live / DATA_FILE) as pages:
            if not is_mostly_free(pages):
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
