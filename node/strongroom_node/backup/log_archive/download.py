"""Read a snapshot from an object store without a key."""

from collections.abc import Callable, Mapping
from contextlib import aclosing, suppress
from typing import Any

from strongroom_cluster.archive.layout import ArchiveContents
from strongroom_cluster.archive.reader import ArchiveReader
from strongroom_cluster.archive.tar import ArchiveInvalid
from strongroom_node.backup.log_archive.errors import SnapshotRejected
from strongroom_node.backup.object_stores.store import ObjectStore
from strongroom_node.backup.snapshots.restorer import UPLOAD_BYTES_MAX
from strongroom_node.sdk.errors import RequestError


async def download_snapshot(store: ObjectStore, name: str, consume: Callable[[bytes], object]) -> ArchiveContents:
    """Pass a snapshot's chunks to `consume`, and verify its checksums. Raises SnapshotRejected."""
    reader = ArchiveReader(lambda _state: None, UPLOAD_BYTES_MAX)
    try:
        async with aclosing(store.read(name)) as chunks:
            async for chunk in chunks:
                reader.feed(chunk)
                consume(chunk)
        return reader.finish()
    except (ArchiveInvalid, RequestError) as error:
        raise SnapshotRejected(f"the snapshot {store.url}/{name} cannot be used: {error}") from error


async def read_snapshot_meta(store: ObjectStore, name: str) -> Mapping[str, Any]:
    """Return the unverified metadata at the start of a snapshot, or nothing if it is unreadable."""
    reader = ArchiveReader(lambda _state: None, UPLOAD_BYTES_MAX)
    with suppress(ArchiveInvalid, RequestError):
        async with aclosing(store.read(name)) as chunks:
            async for chunk in chunks:
                reader.feed(chunk)
                if (meta := reader.peek_meta()) is not None:
                    return meta
    return {}
