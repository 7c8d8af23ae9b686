"""`sys/storage/raft/snapshot-auto/`: automatic snapshots, which the active node saves on a schedule."""

from typing import TYPE_CHECKING, Any

from strongroom_node.ha.snapshots.automated import AutoSnapshots, compute_next_start
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import ByteSize, Duration, Int, Text
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, listing
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.cluster.snapshots import require_snapshot_support

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_CONFIG_FIELDS = ("retain", "path_prefix", "file_prefix", "storage_type", "local_max_space")


def _get_auto_snapshots(engine: "SystemEngine") -> AutoSnapshots:
    return require_snapshot_support(engine).auto_snapshots


async def list_configs(engine: "SystemEngine", _request: Request) -> Response | None:
    """List the snapshot schedules."""
    return listing(_get_auto_snapshots(engine).list_names())


async def read_config(engine: "SystemEngine", request: Request) -> Response | None:
    """Return a snapshot schedule."""
    schedule = _get_auto_snapshots(engine).get_schedule(str(request.get("name")))
    if schedule is None:
        return None
    return Response(data={"interval": schedule.interval, **{name: getattr(schedule, name) for name in _CONFIG_FIELDS}})


async def write_config(engine: "SystemEngine", request: Request) -> None:
    """Create or update a snapshot schedule."""
    changes: dict[str, Any] = {name: request.get(name) for name in _CONFIG_FIELDS if request.has(name)}
    if request.has("interval"):
        changes["interval"] = int(request.get("interval"))
    if not changes:
        raise BadRequest("no configuration fields were provided")
    await _get_auto_snapshots(engine).configure(str(request.get("name")), changes)


async def delete_config(engine: "SystemEngine", request: Request) -> None:
    """Delete a snapshot schedule."""
    await _get_auto_snapshots(engine).delete(str(request.get("name")))


async def read_status(engine: "SystemEngine", request: Request) -> Response | None:
    """Return a schedule's latest result, its snapshot in progress and its next start time."""
    auto_snapshots = _get_auto_snapshots(engine)
    name = str(request.get("name"))
    schedule = auto_snapshots.get_schedule(name)
    if schedule is None:
        return None
    status = auto_snapshots.get_status(name)
    attempt = auto_snapshots.get_attempt(name)  # the snapshot in progress, if any
    return Response(
        data={
            "consecutive_errors": status.consecutive_errors,
            "last_snapshot_start": _format_time(status.started_at),
            "last_snapshot_end": _format_time(status.finished_at),
            "last_snapshot_error": status.error,
            "last_snapshot_url": status.url,
            "next_snapshot_start": _format_time(compute_next_start(schedule, status, engine.components.now())),
            "snapshot_start": _format_time(attempt.started_at if attempt is not None else 0),
            "snapshot_url": attempt.url if attempt is not None else "",
            "verified_time": _format_time(status.verified_at),
            "verified_result": status.verified_result,
            "verified_error": status.verified_error,
        }
    )


def _format_time(timestamp: float) -> str:
    return format_micros(seconds_to_micros(int(timestamp))) if timestamp else ""


_NAME = {"name": Text("Name of the schedule.")}

PATHS = (
    Path(
        "storage/raft/snapshot-auto/config",
        list=list_configs,
        sudo=True,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="List the automatic snapshot schedules.",
    ),
    Path(
        "storage/raft/snapshot-auto/config/{name}",
        fields={
            **_NAME,
            "interval": Duration("Interval between snapshots."),
            "retain": Int("Number of snapshots to retain; older ones are deleted.", ignores_null=True),
            "path_prefix": Text(
                "Directory for the files: below snapshots/ in the storage directory, or an allowed directory.",
                ignores_null=True,
            ),
            "file_prefix": Text("Prefix of the file names.", ignores_null=True),
            "storage_type": Text("Type of the snapshot storage: local.", ignores_null=True),
            "local_max_space": ByteSize(
                "Maximum total size of the schedule's snapshots: bytes, or a size such as 10GB.", ignores_null=True
            ),
        },
        read=read_config,
        update=write_config,
        delete=delete_config,
        sudo=True,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="Configure automatic snapshots.",
    ),
    Path(
        "storage/raft/snapshot-auto/status/{name}",
        fields=_NAME,
        read=read_status,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="Status of automatic snapshots.",
    ),
)
