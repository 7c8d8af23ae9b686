"""`sys/undo/snapshot`: undo changes of KV v2 secrets with the help of an uploaded snapshot."""

from datetime import datetime
from functools import partial
from typing import TYPE_CHECKING, Final

from msgspec.structs import replace

from strongroom_node.backup.snapshots.verdict import GOOD
from strongroom_node.backup.snapshots.verifier import ExportMessage, ExportQuery, ExportRequest, KeyResponse
from strongroom_node.engines.kv.engine import METADATA
from strongroom_node.engines.kv.undo import SnapshotRecords
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import coerce_fields
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import seconds_to_micros
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.system.cluster.snapshots import require_snapshot_support
from strongroom_node.system.kv_tools.location import KVLocation, load_caller, resolve_location
from strongroom_node.system.kv_tools.undo import FIELDS, RESPONSE_FIELDS, UNAUDITED_FIELDS, FolderUndo, parse_time
from strongroom_storage.barrier.barrier import Barrier
from strongroom_storage.entry import KEYRING_KEY

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

EXPORT_BYTES_MAX: Final = 256 << 20
"""Memory limit for a folder's records from the snapshot: about 250,000 secrets with one version of 500 bytes."""
_RECORD_OVERHEAD_BYTES: Final = 150


class _SnapshotFolderCollector:
    """Collects the records exported from a snapshot into a SnapshotRecords."""

    def __init__(self, folder: SnapshotRecords, location: KVLocation) -> None:
        self._folder, self._location = folder, location
        self._byte_count = 0
        self.warnings: list[str] = []

    def add_part(self, part: ExportMessage) -> None:
        """Store one exported record, or the snapshot's creation time if the part has no key. Raises BadRequest."""
        if not part.has_mount:
            raise BadRequest(f"the snapshot has no KV v2 mount at {self._location.engine.mount.path}")
        if not part.key:
            self.warnings += part.warnings
            self._folder.time = seconds_to_micros(datetime.fromisoformat(part.created).timestamp())
            return
        self._byte_count += len(part.key) + len(part.value) + _RECORD_OVERHEAD_BYTES
        if self._byte_count > EXPORT_BYTES_MAX:
            limit = f"{EXPORT_BYTES_MAX >> 20} MiB"
            raise BadRequest(f"{self._location.path} exceeds {limit} in the snapshot; undo its subfolders separately")
        self._folder.records[part.key] = part.value
        if part.key.startswith(METADATA):
            self._folder.names.append(part.key.removeprefix(METADATA))


def _get_current_keys(barrier: Barrier) -> KeyResponse:
    barrier.keys.refresh()
    return KeyResponse(root_key=barrier.keys.root_key(), keyring_record=barrier.backend.get(KEYRING_KEY) or b"")


async def undo_from_snapshot(engine: SystemEngine, request: Request) -> Response:
    """Undo changes with the snapshot or the log bundle in the request body. The fields are in the query.

    A snapshot holds all namespaces, so only the root namespace accepts one. `path` may be in any namespace.
    """
    snapshot_services = require_snapshot_support(engine)
    snapshot_services.restorer.require_active()
    if unknown := sorted(request.query.keys() - FIELDS.keys()):  # a mistyped dry_run must not change anything
        raise BadRequest(f"unknown query parameter {unknown[0][:64]!r}")
    request.fields = coerce_fields(FIELDS, request.query)
    if (upload := request.upload) is None:
        raise BadRequest("no snapshot provided: send it as the request body")
    time = parse_time(text, seconds_to_micros(engine.components.now())) if (text := request.get("to", "")) else None
    namespace_id, path = engine.components.descendants.locate(request.get("path", "").removeprefix("/"))
    with engine.components.descendants.keep_open(namespace_id) as components:
        components.descendants.require_unlocked()
        if not components.namespace.is_root:  # the audit entries of the secrets belong to their namespace
            header, fields = components.namespace.path.removesuffix("/"), {**request.fields, "path": path}
            request = replace(request, namespace=header, resolved_namespace=components.namespace, fields=fields)
        caller = await load_caller(components, request)
        location = await resolve_location(components, caller, "path")
        undo, mount = FolderUndo(components, engine.scans, caller, location, time), location.engine.mount
        query = ExportQuery(mount.uuid, mount.path, location.name, components.namespace.path)
        collector = _SnapshotFolderCollector(undo.snapshot_records, location)
        export = ExportRequest(query, collector.add_part, partial(_get_current_keys, engine.components.barrier))
        verification = await snapshot_services.verifier.verify_upload(upload, export)
        if verification.result != GOOD:
            raise BadRequest(f"cannot use the snapshot ({verification.reason}): {verification.error}")
        response = await undo.run()
        response.warnings = [*collector.warnings, *(response.warnings or ())]
        return response


PATHS: Final = (
    Path(
        "undo/snapshot",
        fields=FIELDS,
        update=undo_from_snapshot,
        where=Where.LOCAL,
        sudo=True,
        response_fields=RESPONSE_FIELDS,
        unaudited_fields=UNAUDITED_FIELDS,
        upload=True,
        streams=True,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Restore KV v2 secrets to their state in a snapshot.",
        description="The request body is the snapshot, and the fields of `sys/undo` are query parameters. With `to`, "
        "the snapshot supplies only what the history lacks. It needs sudo, because it can bring back destroyed values.",
    ),
)
