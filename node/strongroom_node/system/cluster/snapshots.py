"""`sys/storage/raft/snapshot`: save, verify and restore snapshots of the cluster's state."""

from contextlib import suppress
from typing import TYPE_CHECKING, Final

import msgspec
import structlog

from strongroom_node.backup.services import SnapshotServices
from strongroom_node.backup.snapshots.restorer import RestoreJob
from strongroom_node.core.ceremonies.stored_keys import StoredKeys
from strongroom_node.restore.amendment import Amendment
from strongroom_node.sdk.errors import BadRequest, UnsupportedPath
from strongroom_node.sdk.fields import Bool
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Exposure, Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, Stream, build_warning_response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.cluster.restore_warnings import (
    FOREIGN_SNAPSHOT_WARNING,
    describe_changes,
    describe_key_changes,
    describe_schedule_changes,
    list_schedule_names,
    read_modes,
)
from strongroom_storage.errors import FrameInvalid, StorageError

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

GZIP = "application/gzip"

_log = structlog.get_logger("core")


def require_snapshot_support(engine: SystemEngine) -> SnapshotServices:
    """Return the component that saves and restores snapshots. Raises UnsupportedPath with single-node storage."""
    snapshot_services = engine.core.cluster.snapshot_services
    if snapshot_services is None:
        raise UnsupportedPath
    return snapshot_services


async def save_snapshot(engine: SystemEngine, _request: Request) -> Response:
    """Stream a snapshot archive."""
    services = require_snapshot_support(engine)
    return Response(stream=Stream(services.snapshots.open_stream(on_complete=services.downloads.note), GZIP))


async def restore_snapshot(engine: SystemEngine, request: Request) -> Response | None:
    """Restore one of this cluster's snapshots, and keep the current keys."""
    return await _restore_snapshot(engine, request, is_forced=False)


async def force_restore_snapshot(engine: SystemEngine, request: Request) -> Response | None:
    """Restore a snapshot, even one that was taken under different keys."""
    return await _restore_snapshot(engine, request, is_forced=True)


async def _restore_snapshot(engine: SystemEngine, request: Request, *, is_forced: bool) -> Response | None:
    snapshot_services = require_snapshot_support(engine)
    if request.upload is None:
        raise BadRequest("no snapshot provided: send it as the request body")
    snapshot_services.restorer.require_active()
    await engine.components.takeover_hold.complete_restore()  # that of a previous restore
    modes_before = None
    with suppress(FrameInvalid):  # a corrupt record may be the reason for the restore
        modes_before = await read_modes(engine.core)
    barrier = engine.components.barrier
    schedules_before = list_schedule_names(barrier.backend)
    keys_before = StoredKeys.from_backend(barrier.backend.get)
    amendment = Amendment(engine.core.namespaces, request, is_exact=request.get("exact", False))

    async def amend(job: RestoreJob) -> None:
        await snapshot_services.log_archives.flush()  # the writes that the restore discards stay recoverable
        await amendment.apply(job)

    await snapshot_services.restorer.restore(request.upload, is_forced=is_forced, amend=amend)
    sentences = amendment.warnings
    if amendment.is_own_snapshot:
        with suppress(StorageError):  # the snapshot has other keys, so the node is sealed; its status will show a hold
            sentences += describe_changes(modes_before, await read_modes(engine.core))
    else:
        sentences.append(FOREIGN_SNAPSHOT_WARNING)
    sentences += describe_schedule_changes(schedules_before, list_schedule_names(barrier.backend))
    if is_forced:
        sentences += describe_key_changes(keys_before, StoredKeys.from_backend(barrier.backend.get))
    if not (warning := " ".join(sentences)):
        return None
    _log.warning("the restore changed the cluster's mode", changes=warning)
    return build_warning_response(warning)


async def verify_snapshot(engine: SystemEngine, request: Request) -> Response:
    """Verify the snapshot in the request body. A bad snapshot gets the verdict `bad`, not an error response."""
    verifier = require_snapshot_support(engine).verifier
    if request.upload is None:
        raise BadRequest("no snapshot provided: send it as the request body")
    return Response(data=msgspec.structs.asdict(await verifier.verify_upload(request.upload)))


_RESTORE_FIELDS: Final = {
    "exact": Bool(
        "In the query of a restore: also undo the revocations, deletions of people, password changes and locks since"
        " the snapshot."
    )
}

PATHS = (
    Path(
        "storage/raft/snapshot",
        fields=_RESTORE_FIELDS,
        read=save_snapshot,
        update=restore_snapshot,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        on_secondary_write=OnSecondary.NO_REDIRECT,
        upload=True,
        streams=True,
        read_exposure=Exposure.UNKNOWN,
        help="Save a snapshot of the cluster, or restore one.",
        description=(
            "A read returns the full state, encrypted as stored, as a gzipped tar archive; any node can serve it. A "
            "write, with an archive as the request body, replaces the data. What was revoked since stays revoked."
        ),
    ),
    Path(
        "storage/raft/snapshot-force",
        fields=_RESTORE_FIELDS,
        update=force_restore_snapshot,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        on_secondary_write=OnSecondary.NO_REDIRECT,
        upload=True,
        streams=True,
        help="Restore a snapshot that was taken under different keys.",
        description=(
            "Afterwards every node is sealed, until it is unsealed with the keys of the snapshot. Another cluster's "
            "snapshot starts on hold, until a write to `sys/takeover/activate`."
        ),
    ),
    Path(
        "storage/raft/snapshot-verify",
        update=verify_snapshot,
        where=Where.LOCAL,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        upload=True,
        upload_needs_active_node=False,
        streams=True,
        reaches=Reach.OWN_OBJECTS,
        help="Check that a snapshot can be restored.",
        description=(
            "Any node decrypts the archive in the request body and checks its contents, without changing the "
            "cluster. The response has a result (good, bad or not_verified), its reason, and counts."
        ),
    ),
)
