"""`sys/drill/recovery`: the markers and the result of `operator drill recovery`, which runs in the CLI."""

import math
from typing import TYPE_CHECKING, Any, Final

from msgspec.structs import asdict

from strongroom_node.backup.log_archive.drill import RecoveryDrillResult, RecoveryDrillStore
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Number, StringList, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response, build_warning_response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.cluster.snapshots import require_snapshot_support
from strongroom_storage.crypto.entropy import random_bytes

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_ITEMS_MAX: Final = 8  # five seals, the key shares, and the archive
_LIST_BYTES_MAX: Final = 32 << 10


def _open_store(engine: SystemEngine) -> RecoveryDrillStore:
    require_snapshot_support(engine)
    return RecoveryDrillStore(engine.components.barrier)


def _list_schedules(engine: SystemEngine) -> list[str]:
    return require_snapshot_support(engine).auto_snapshots.list_archiving_names()


async def write_marker(engine: SystemEngine, _request: Request) -> Response:
    """Write a marker, and return its ID and log index."""
    marker_id = random_bytes(16).hex()
    return Response(data={"id": marker_id, "index": await _open_store(engine).add_marker(marker_id)})


async def read_result(engine: SystemEngine, _request: Request) -> Response:
    """Return the result of the latest recovery drill, and of the latest one of each schedule."""
    store = _open_store(engine)
    schedules = {name: _describe_result(result) for name, result in store.list_results(_list_schedules(engine)).items()}
    return Response(data={"latest": _describe_result(store.get_result()), "schedules": schedules})


def _describe_result(result: RecoveryDrillResult | None) -> dict[str, Any] | None:
    if result is None:
        return None
    return asdict(result) | {"end_time": format_rfc3339(result.end_time), "passed": not result.problems}


async def write_result(engine: SystemEngine, request: Request) -> Response | None:
    """Store the result of a recovery drill, and warn if the last drill of another schedule failed."""
    result = RecoveryDrillResult(
        end_time=engine.components.now(),
        schedule=request.get("schedule", ""),
        loss_window_seconds=_get_seconds(request, "loss_window_seconds"),
        recovery_seconds=_get_seconds(request, "recovery_seconds"),
        recovered_with=tuple(request.get("recovered_with", ())),
        problems=tuple(request.get("problems", ())),
    )
    if not result.recovered_with and not result.problems:
        raise BadRequest('specify "recovered_with" or "problems"')
    store = _open_store(engine)
    schedules = _list_schedules(engine)
    await store.put_result(request.get("id", ""), result, schedules)
    results = store.list_results(schedules)
    if failed := [name for name, other in results.items() if other is not None and other.problems and other != result]:
        return build_warning_response(f"the last drill of these other schedules failed: {', '.join(failed)}")
    return None


def _get_seconds(request: Request, name: str) -> float:
    seconds: float = request.get(name, 0.0)
    if not 0 <= seconds < math.inf:
        raise BadRequest(f'"{name}" must be a number of seconds, and not negative')
    return seconds


PATHS = (
    Path(
        "drill/recovery",
        fields={
            "id": Text("ID of the drill's marker.", required=True),
            "schedule": Text("Name of the snapshot schedule that was recovered.", max_length=128),
            "loss_window_seconds": Number("Seconds until the marker was archived."),
            "recovery_seconds": Number("Seconds that the slowest recovery took."),
            "recovered_with": StringList(
                "The seals and key shares that recovered the marker.", max_items=_ITEMS_MAX, max_length=_LIST_BYTES_MAX
            ),
            "problems": StringList("Why the drill failed.", max_items=_ITEMS_MAX, max_length=_LIST_BYTES_MAX),
        },
        read=read_result,
        update=write_result,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        reaches=Reach.OWN_OBJECTS,
        help="The result of the latest recovery drill, and of each schedule's.",
        description="`operator drill recovery` writes the result. The server does not verify it.",
    ),
    Path(
        "drill/recovery/marker",
        update=write_marker,
        sudo=True,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        reaches=Reach.OWN_OBJECTS,
        help="Write the marker that a recovery drill looks for.",
    ),
)
