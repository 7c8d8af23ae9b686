"""A persisted lower bound of the commit index, used when the store has to be rebuilt.

After a power failure, an unusable store is rebuilt from the last checkpoint and the journal. Normally the leader
reports which entries are committed. But a node needs the latest keys to unseal, and a trusted certificate to reach the
leader. So whenever an applied entry changes the keys or the CAs, its index is persisted here.
"""

from pathlib import Path
from typing import Final
from zlib import crc32

from strongroom_storage import codec
from strongroom_storage.errors import StorageError
from strongroom_storage.files import replace_file

COMMIT_INDEX_FILE: Final = "committed"
_FORMAT: Final = 1
_CRC_BYTES: Final = 4


def save_commit_index(directory: Path, index: int) -> None:
    """Durably record that all entries up to `index` are committed."""
    body = codec.pack([_FORMAT, index])
    replace_file(directory / COMMIT_INDEX_FILE, crc32(body).to_bytes(_CRC_BYTES, "big") + body)


def load_commit_index(directory: Path) -> int:
    """Return the saved commit index, or 0 if the file is missing or corrupt. A lower bound of 0 is always safe."""
    try:
        content = (directory / COMMIT_INDEX_FILE).read_bytes()
        body = content[_CRC_BYTES:]
        decoded = codec.unpack(body) if int.from_bytes(content[:_CRC_BYTES], "big") == crc32(body) else None
    except FileNotFoundError, StorageError:
        return 0
    match decoded:
        case [version, int(index)] if version == _FORMAT and index >= 0:
            return index
        case _:
            return 0
