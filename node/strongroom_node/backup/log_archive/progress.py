"""The stored progress of a schedule's log archive, from which the next active node continues."""

import hmac
from typing import Final

import msgspec

from strongroom_cluster.errors import LogTruncated
from strongroom_cluster.history import LogHistory
from strongroom_node.backup.log_archive.key_set import KeySet
from strongroom_node.backup.log_archive.names import KeySetName, SegmentName
from strongroom_node.backup.seal_info import read_key_records
from strongroom_node.backup.snapshots.layout import PROGRESS_PREFIX, UNARCHIVED_PREFIX
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.barrier.keyring import Keyring, KeyTerm
from strongroom_storage.entry import FLAGS_OFFSET, read_record_index

_KEY_CHECK_MESSAGE: Final = b"strongroom log archive key check"


class ArchiveProgress(msgspec.Struct, frozen=True):
    """The last segment of a timeline, and the digest of its object. Times are Unix seconds; 0 means never.

    `location` is the URL of the log prefix. `key_check` identifies the key that encrypted the segment. `gap_time` is
    when an earlier timeline last ended without having archived all its writes. `key_set` is the latest one.

    The last `tail_count` segments, which follow the latest snapshot, have `tail_bytes` in all. A listing with other
    sizes shows that an object has changed. Version 0.5 stores no sizes, so they may cover only the later segments.
    """

    location: str
    segment: SegmentName
    digest: bytes
    key_check: bytes
    recoverable_from: float
    gap_time: float = 0.0
    key_set: KeySetName | None = None
    key_set_bytes: int = 0
    tail_count: int = 0
    tail_bytes: int = 0

    def has_old_seals(self, barrier: Barrier) -> bool:
        """Return whether the seals or key holders have changed since `key_set`. A new key term alone does not count."""
        records = read_key_records(barrier.backend)
        return self.key_set is not None and all(
            KeySet(self.segment.timeline, key_term.term, records).fingerprint != self.key_set.fingerprint
            for key_term in reversed(barrier.keys.require_keyring().terms)
        )


_decode_progress: Final = msgspec.msgpack.Decoder(ArchiveProgress).decode


def compute_key_check(key_term: KeyTerm) -> bytes:
    """Return a value that identifies a key without revealing it."""
    return hmac.digest(key_term.key.reveal(), _KEY_CHECK_MESSAGE, "sha256")


class ProgressStore:
    """The progress records of all schedules."""

    def __init__(self, barrier: Barrier) -> None:
        self._barrier = barrier
        self._view = barrier.view(PROGRESS_PREFIX)

    def get(self, name: str) -> ArchiveProgress | None:
        """Return a schedule's record."""
        return self._view.get_cached(name, _decode_progress)

    async def put(self, name: str, progress: ArchiveProgress) -> None:
        """Store a schedule's record."""
        with self._view.transaction() as tx:
            tx.put(name, msgspec.msgpack.encode(progress))
        await tx.commit()

    def get_unarchived_since(self, name: str) -> float:
        """Return the stored time of the oldest write that a schedule's archive lacks, or 0."""
        return float(self._view.get(UNARCHIVED_PREFIX + name) or 0)

    async def put_unarchived_since(self, name: str, time: float) -> None:
        """Store the time of the oldest write that a schedule's archive lacks, or delete it if `time` is 0."""
        with self._view.transaction() as tx:
            if time:
                tx.put(UNARCHIVED_PREFIX + name, str(time).encode())
            else:
                tx.delete(UNARCHIVED_PREFIX + name)
        await tx.commit()

    async def require_own_log(self, name: str, history: LogHistory, keyring: Keyring) -> None:
        """Raise LogTruncated unless a record was written through this log, and under keys that this cluster has.

        A copy of the cluster has the record too, but the indexes in it refer to another log.
        """
        record = self._barrier.backend.get((PROGRESS_PREFIX + name).encode())
        progress = self.get(name)
        if record is None or progress is None:
            raise LogTruncated("the archive's progress is not stored")
        entries = await history.read_after(read_record_index(record) - 1, 0)
        if not entries or record[FLAGS_OFFSET:] not in (entries[0].command or b""):
            raise LogTruncated("the archive's progress refers to another log")
        if progress.key_check not in map(compute_key_check, reversed(keyring.terms)):
            raise LogTruncated("the keyring was replaced")
