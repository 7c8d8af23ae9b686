"""Recognize the directory of a server that has started, but was never initialized and never joined a cluster."""

import mmap
import shutil
from pathlib import Path
from typing import Final

from strongroom_client.common.paths import list_matching, path_exists
from strongroom_cluster.checkpoint import list_checkpoints
from strongroom_cluster.raft.disk.vote_store import VOTE_FILE
from strongroom_cluster.raft.disk.watermark import WATERMARK_FILE
from strongroom_cluster.recovery import IMPORT_DIRECTORY
from strongroom_cluster.segment import HEADER_BYTES, segment_path
from strongroom_cluster.snapshots.staging import STAGED_DIRECTORY
from strongroom_storage.backends.lmdb import DATA_FILE
from strongroom_storage.files import sync_directory

_EMPTY_STORE_BYTES_MAX: Final = 2 * mmap.PAGESIZE
"""LMDB's two meta pages. The first transaction adds a page, and the file never shrinks."""

_CHUNK_BYTES: Final = 1 << 20
_NODE_FILES: Final = (WATERMARK_FILE, f"{VOTE_FILE}.new", "ballot-of", "awaiting-initialize")
UNUSED_NAMES: Final = frozenset({*_NODE_FILES, STAGED_DIRECTORY, IMPORT_DIRECTORY, "journal", "store", "state"})
"""Everything that a server creates before it is initialized, except its lock and its ID."""


def has_state(path: Path) -> bool:
    """Return whether a directory has any trace of a log entry or a vote. This opens no store and changes nothing."""
    data_file = path / "store" / DATA_FILE
    first_segment = segment_path(path / "journal", 1)
    return bool(
        path_exists(path / VOTE_FILE)
        or list_checkpoints(path)
        or any(list_matching(path / STAGED_DIRECTORY, "*"))
        or (path_exists(data_file) and data_file.stat().st_size > _EMPTY_STORE_BYTES_MAX)
        or any(segment != first_segment for segment in list_matching(path / "journal", "*.log"))
        or _has_content(first_segment, HEADER_BYTES)
        or _has_content(path / WATERMARK_FILE, 0)
    )


def _has_content(file: Path, offset: int) -> bool:
    """Return whether a preallocated file has a byte other than zero from `offset` on."""
    if not path_exists(file):
        return False
    with file.open("rb") as stream:
        stream.seek(offset)
        while chunk := stream.read(_CHUNK_BYTES):
            if chunk != bytes(len(chunk)):
                return True
    return False


def mark_as_unfinished_import(path: Path) -> None:
    """Turn an unused directory into an unfinished import, which the caller deletes. It stays unused after a crash."""
    for name in _NODE_FILES:
        (path / name).unlink(missing_ok=True)
    shutil.rmtree(path / STAGED_DIRECTORY, ignore_errors=True)
    (path / IMPORT_DIRECTORY).mkdir(mode=0o700, exist_ok=True)
    sync_directory(path)
    (path / "state").unlink(missing_ok=True)
