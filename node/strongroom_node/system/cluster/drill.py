"""`sys/drill`: test a failover by injecting a fault into the active node.

The fault is either a step-down, or "silence": the node stops responding to its peers, as in a network partition.
"""

from functools import partial
from typing import TYPE_CHECKING, Any, get_args

from strongroom_node.ha.drill import DrillManager
from strongroom_node.ha.drill_record import (
    MOUNT_PATH,
    SILENCE_SECONDS_DEFAULT,
    SILENCE_SECONDS_MAX,
    SILENCE_SECONDS_MIN,
    WARMUP_SECONDS,
    DrillKind,
    DrillRecord,
)
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Int, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.mounts.entries import build_mount_entry

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_KINDS = get_args(DrillKind)
_MOUNT_FIELDS = {"type": "kv", "description": "temporary mount of a failover drill; removed automatically"}


def _require_drills(engine: SystemEngine) -> DrillManager:
    if engine.core.drills is None:
        raise BadRequest('a drill requires "raft", "postgresql" or "mysql" storage; this server is not clustered')
    return engine.core.drills


async def read_status(engine: SystemEngine, _request: Request) -> Response:
    """Report whether a drill could start now, on which node, and the result of the latest drill."""
    drills = _require_drills(engine)
    blocker = await drills.find_blocker()
    latest = drills.read_latest()
    return Response(
        data={
            "ready": not blocker,
            "reason": blocker,
            "active_node": drills.node_id,
            "api_addresses": {node_id: node.api_address for node_id, node in drills.node_records.all().items()},
            "mount": MOUNT_PATH,
            "latest": None if latest is None else _describe_drill(drills, latest),
        }
    )


async def start_drill(engine: SystemEngine, request: Request) -> Response:
    """Start a drill. The response is sent before the fault begins."""
    kind = request.get("kind")
    if kind not in _KINDS:
        raise BadRequest('"kind" must be "step-down" or "silence"')
    seconds = request.get("seconds", SILENCE_SECONDS_DEFAULT if kind == "silence" else 0)
    if kind == "step-down" and seconds:
        raise BadRequest('"seconds" applies only to the kind "silence"')
    if kind == "silence" and not SILENCE_SECONDS_MIN <= seconds <= SILENCE_SECONDS_MAX:
        raise BadRequest(f'"seconds" must be between {SILENCE_SECONDS_MIN} and {SILENCE_SECONDS_MAX}')
    drills = _require_drills(engine)
    record = await drills.start(
        kind, seconds, partial(build_mount_entry, engine.components, MOUNT_PATH, _MOUNT_FIELDS, is_auth=False)
    )
    return Response(data=_describe_drill(drills, record))


async def clean_up_drill(engine: SystemEngine, _request: Request) -> None:
    """Remove the temporary mount, and cancel a fault that has not started."""
    await _require_drills(engine).finish()


def _describe_drill(drills: DrillManager, record: DrillRecord) -> dict[str, Any]:
    return {
        "id": record.id,
        "kind": record.kind,
        "seconds": record.fault_duration_seconds,
        "warmup_seconds": WARMUP_SECONDS,
        "node": record.node_id,
        "successor": record.successor_id,
        "state": record.state,
        "abort_reason": record.abort_reason,
        "mount": MOUNT_PATH if drills.find_mount(record) else "",
        "start_time": format_rfc3339(record.start_time),
        "expire_time": format_rfc3339(record.expire_time),
    }


PATHS = (
    Path(
        "drill",
        fields={
            "kind": Text(
                "Fault to inject: the active node steps down, or stops responding to its peers.", choices=_KINDS
            ),
            "seconds": Int(
                f"Seconds for which the active node stops responding: {SILENCE_SECONDS_MIN} to "
                f"{SILENCE_SECONDS_MAX}. Default: {SILENCE_SECONDS_DEFAULT}."
            ),
        },
        read=read_status,
        update=start_drill,
        delete=clean_up_drill,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.NO_REDIRECT,
        reaches=(Equivalent(Operation.UPDATE, "step-down"),),
        help="Run a failover drill.",
        description=f"A write enables a temporary KV mount at {MOUNT_PATH} for test load, and causes the fault two "
        "seconds later. A read reports readiness and the latest drill. A delete removes the mount, which otherwise "
        "expires a minute after the drill.",
    ),
)
