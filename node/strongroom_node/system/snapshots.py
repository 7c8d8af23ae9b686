"""`sys/storage/raft/snapshot`: save and restore snapshots of the cluster's state."""

from typing import TYPE_CHECKING

from strongroom_node.core.cluster.interface import SnapshotServices
from strongroom_node.sdk.errors import BadRequest, UnsupportedPath
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Stream

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

GZIP = "application/gzip"


def require_snapshot_support(engine: "SystemEngine") -> SnapshotServices:
    """Return the component that saves and restores snapshots. Raises UnsupportedPath with single-node storage."""
    archives = engine.core.cluster.archives
    if archives is None:
        raise UnsupportedPath
    return archives


async def save_snapshot(engine: "SystemEngine", _request: Request) -> Response:
    """Stream a snapshot archive."""
    return Response(stream=Stream(require_snapshot_support(engine).snapshots.open_stream(), GZIP))


async def restore_snapshot(engine: "SystemEngine", request: Request) -> None:
    """Restore a snapshot, which must have been taken under the cluster's current keys."""
    await _restore_snapshot(engine, request, is_forced=False)


async def force_restore_snapshot(engine: "SystemEngine", request: Request) -> None:
    """Restore a snapshot, even one that was taken under different keys."""
    await _restore_snapshot(engine, request, is_forced=True)


async def _restore_snapshot(engine: "SystemEngine", request: Request, *, is_forced: bool) -> None:
    archives = require_snapshot_support(engine)
    if request.upload is None:
        raise BadRequest("no snapshot provided: send it as the request body")
    await archives.restorer.restore(request.upload, is_forced=is_forced)


PATHS = (
    Path(
        "storage/raft/snapshot",
        read=save_snapshot,
        update=restore_snapshot,
        where=Where.OWN,
        help="Save a snapshot of the cluster, or restore one.",
        description=(
            "A read returns the full state, encrypted as stored, as a gzipped tar archive; any node serves it. A "
            "write to the active node, with an archive as the request body, replaces the full state."
        ),
    ),
    Path(
        "storage/raft/snapshot-force",
        update=force_restore_snapshot,
        where=Where.OWN,
        help="Restore a snapshot that was taken under different keys.",
        description="Afterwards every node is sealed, until it is opened with the keys of the snapshot.",
    ),
)
