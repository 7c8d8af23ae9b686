"""Authenticate the stored segments and key set, because an overwrite need not change an object's size."""

from collections.abc import Mapping
from typing import Final

from strongroom_node.backup.log_archive.errors import ArchiveError
from strongroom_node.backup.log_archive.key_set import KeySet, decode_key_set, is_key_set_authentic
from strongroom_node.backup.log_archive.names import KeySetName, SegmentName
from strongroom_node.backup.log_archive.segment import decrypt_segment
from strongroom_node.backup.object_stores.store import ObjectStore, StoredObject, read_object
from strongroom_node.backup.seal_info import read_key_records
from strongroom_node.sdk.errors import ObjectUnusable
from strongroom_storage.barrier.barrier import Barrier

READS_MAX: Final = 200
"""Per check: more than the 120 uploads at the shortest interval, and six seconds at 30 ms each."""

READ_BYTES_MAX: Final = 32 << 20
"""Per check: the log of about 400 writes a second."""

LogObjects = Mapping[SegmentName | KeySetName, StoredObject]


class LogReadBack:
    """Reads each object once, and again when its ETag changes."""

    def __init__(self, barrier: Barrier) -> None:
        self._barrier = barrier
        self._authentic_etags: dict[str, str] = {}

    async def find_defect(self, store: ObjectStore, objects: LogObjects) -> str:
        """Return a defect of the objects, or "". Raises RequestError.

        The latest modifications come first, because a previous leader has not seen those.
        """
        etags = {each.name: each.etag for each in objects.values() if self._authentic_etags.get(each.name) == each.etag}
        self._authentic_etags = etags
        unread = [(name, stored) for name, stored in objects.items() if stored.name not in etags]
        unread.sort(key=lambda item: item[1].modified_at)
        read_bytes = 0
        for name, stored in reversed(unread[-READS_MAX:]):
            try:
                self._authenticate(name, await read_object(store, stored.name, READ_BYTES_MAX))
            except ObjectUnusable as error:
                return str(error)
            except ArchiveError as error:
                return f"{store.url}/{stored.name} {error}"
            etags[stored.name] = stored.etag
            read_bytes += stored.size
            if read_bytes >= READ_BYTES_MAX:
                break
        return ""

    def _authenticate(self, name: SegmentName | KeySetName, data: bytes) -> None:
        keys = self._barrier.keys
        keys.refresh()
        if isinstance(name, SegmentName):
            decrypt_segment(name, data, keys.require_keyring())
            return
        current_seals = KeySet("", 0, read_key_records(self._barrier.backend)).seal_records
        is_current = decode_key_set(name, data).seal_records == current_seals  # or its root key may have been replaced
        if is_current and not is_key_set_authentic(name, data, keys.root_key()):
            raise ArchiveError("failed authentication")
