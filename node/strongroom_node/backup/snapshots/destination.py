"""The snapshots of a series in an object store, and the test of a new bucket."""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterable, AsyncIterator, Callable
from contextlib import aclosing, asynccontextmanager
from dataclasses import dataclass
from typing import Final

from strongroom_node.backup.object_stores.store import (
    PROBE_PREFIX,
    AdaptiveStore,
    ObjectExists,
    ObjectStore,
    read_object,
)
from strongroom_node.backup.snapshots.layout import Series, StoredSnapshot, list_snapshots
from strongroom_node.backup.snapshots.schedule import ScheduleStatus, SnapshotSchedule, SpaceExceeded, select_expired
from strongroom_node.backup.snapshots.stream import ArchiveStream
from strongroom_node.backup.snapshots.tenure import WriterTenure
from strongroom_node.backup.snapshots.verdict import GOOD, FailureReason, Verdict, VerificationFailed
from strongroom_node.backup.snapshots.verifier import SnapshotVerifier
from strongroom_node.sdk.errors import ObjectUnusable, RequestError, SystemUnreachable
from strongroom_storage.crypto.entropy import random_bytes

GRACE_SECONDS: Final = 300.0
BYTES_PER_SECOND_MIN: Final = 1 << 20
"""A transfer is aborted when it falls `GRACE_SECONDS` behind this rate.

An upload holds a read view, during which the node's store cannot reuse pages. A slow bucket would let it fill the disk.
"""

PROBE_TIMEOUT_SECONDS: Final = 20.0
_PROBE_CONTENT: Final = b"Strongroom wrote this object to test its access. It can be deleted.\n"


@dataclass(frozen=True, slots=True)
class Destination:
    """Saves, verifies and deletes the snapshots of one series. Its methods raise RequestError."""

    store: ObjectStore
    series: Series
    schedule: SnapshotSchedule
    tenure: WriterTenure

    async def save(self, chunks: ArchiveStream, started_at: float, on_start: Callable[[str], None]) -> str:
        """Upload one snapshot and return its URL, which `on_start` receives first."""
        async with self._limit_duration() as deadline:
            existing_bytes = sum(snapshot.size for snapshot in await list_snapshots(self.store, self.series))
            first_chunk = await anext(chunks)
            nonce = self.tenure.generate_nonce()
            name = self.series.build_snapshot_name(self.schedule.file_prefix, started_at, chunks.index, nonce)
            on_start(f"{self.store.url}/{name}")

            async def iter_content() -> AsyncGenerator[bytes]:
                chunk: bytes | None = first_chunk
                while chunk is not None:
                    if 0 < (limit := self.schedule.local_max_space) < existing_bytes + chunks.size:
                        raise SpaceExceeded(limit, chunks.size)
                    yield chunk
                    chunk = await anext(chunks, None)

            await self.store.create(name, _PacedStream(iter_content(), deadline))
        return f"{self.store.url}/{name}"

    async def verify(self, url: str, verifier: SnapshotVerifier) -> Verdict:
        """Verify a snapshot as it is read back from the store."""
        name = self._get_name(url)
        async with self._limit_duration() as deadline, aclosing(self.store.read(name)) as chunks:
            verdict = await verifier.verify_upload(_PacedStream(chunks, deadline, ends_deadline=True))
        if verdict.result == GOOD and name.split("-")[-2:-1] != [str(verdict.index)]:
            message = f"{url} was replaced by the snapshot of index {verdict.index}"
            return verdict.with_failure(VerificationFailed(FailureReason.MODIFIED, message))
        return verdict

    async def rotate(
        self, status: ScheduleStatus, on_delete: Callable[[str], None], needed_bytes: int = 0
    ) -> list[int]:
        """Delete the snapshots that `select_expired` selects, and return the sizes of the others."""
        async with self._limit_duration():
            snapshots = await list_snapshots(self.store, self.series)
            if foreign := self.tenure.find_foreign_snapshot(snapshots, self.schedule.file_prefix):
                raise ObjectUnusable(f"another cluster has written {self.store.url}/{foreign.name}")
            for snapshot in select_expired(snapshots, self.schedule, status, needed_bytes):
                await self.store.delete(snapshot.name)
                snapshots.remove(snapshot)
                on_delete(f"{self.store.url}/{snapshot.name}")
        return [snapshot.size for snapshot in snapshots]

    async def list_snapshots(self) -> list[StoredSnapshot]:
        """List the series' snapshots, oldest first."""
        async with self._limit_duration():
            return await list_snapshots(self.store, self.series)

    def close(self) -> None:
        """Close the store."""
        self.store.close()

    def _get_name(self, url: str) -> str:
        return self.series.snapshot_prefix + url.rpartition("/")[2]

    @asynccontextmanager
    async def _limit_duration(self) -> AsyncIterator[asyncio.Timeout]:
        try:
            async with asyncio.timeout(GRACE_SECONDS) as deadline:
                yield deadline
        except TimeoutError:
            message = f"{self.store.url} does not respond, or is slower than {BYTES_PER_SECOND_MIN >> 20} MiB/s"
            raise SystemUnreachable(message) from None


class _PacedStream:
    """Extends a deadline by the time that each chunk may take. With `ends_deadline`, the last chunk removes it."""

    length = None

    def __init__(self, chunks: AsyncIterable[bytes], deadline: asyncio.Timeout, *, ends_deadline: bool = False) -> None:
        self._chunks = chunks
        self._deadline = deadline
        self._ends_deadline = ends_deadline

    async def __aiter__(self) -> AsyncIterator[bytes]:
        async for chunk in self._chunks:
            if (when := self._deadline.when()) is not None and not self._deadline.expired():
                self._deadline.reschedule(when + len(chunk) / BYTES_PER_SECOND_MIN)
            yield chunk
        if self._ends_deadline and not self._deadline.expired():
            self._deadline.reschedule(None)


async def probe_store(store: ObjectStore, *, may_write: bool) -> list[str]:
    """List, write, read and delete a small object, and return warnings. Raises RequestError if backups would fail."""
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_SECONDS):
            async with aclosing(store.list(PROBE_PREFIX)) as objects:
                await anext(objects, None)
            if not may_write:
                return ["the cluster is on hold, so it did not test writing, and uploads nothing until it is activated"]
            return await _probe_writes(store)
    except TimeoutError:
        raise SystemUnreachable(f"{store.url} did not respond within {PROBE_TIMEOUT_SECONDS:.0f} seconds") from None


async def probe_recovery_listing(store: ObjectStore) -> list[str]:
    """Make the listings with which a recovery starts, and return a warning if they fail. Backups need neither."""
    try:
        async with asyncio.timeout(PROBE_TIMEOUT_SECONDS):
            await list_snapshots(store)
    except (RequestError, TimeoutError) as error:
        return [
            f"a recovery with these credentials could not find the backups: {str(error) or 'the listing timed out'}"
        ]
    return []


async def _probe_writes(store: ObjectStore) -> list[str]:
    name = PROBE_PREFIX + random_bytes(8).hex()
    await store.create(name, _PROBE_CONTENT)
    warnings = list(store.describe_missing_features()) if isinstance(store, AdaptiveStore) else []
    try:
        if await read_object(store, name, len(_PROBE_CONTENT)) != _PROBE_CONTENT:
            raise ObjectUnusable(f"{store.url}/{name} was read back with other content")
        await store.create(name, _PROBE_CONTENT)
        warnings.append(f"{store.url} ignores conditional writes, so it would not prevent an overwrite")
    except ObjectExists:
        pass
    finally:
        try:
            await store.delete(name)
        except RequestError as error:  # an immutable bucket is a valid choice
            warnings.append(f"old backups will stay until the bucket's own rules delete them: {error}")
    return warnings
