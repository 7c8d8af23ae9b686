"""`sys/takeover`: the report of `operator takeover`, and activation of the cluster.

A takeover creates a cluster from a Vault or OpenBao backup. Until that cluster is activated, it is on hold, which means
that it does not modify external systems.
"""

from typing import TYPE_CHECKING, Final

import structlog

from strongroom_node.core.denied_objects import find_denied_paths
from strongroom_node.expiration.tasks import HOLD_RECHECK_SECONDS
from strongroom_node.sdk.errors import NotFound
from strongroom_node.sdk.names._equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_micros, seconds_to_micros
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_log = structlog.get_logger("core")

_SECTIONS_WITH_PATHS: Final = ("omitted", "changed")


async def read_takeover(engine: "SystemEngine", request: Request) -> Response:
    """Return the state and the report, except the paths that the caller's policies deny.

    Raises NotFound if no takeover created this cluster.
    """
    hold = engine.components.takeover_hold
    state = hold.get_state()
    if state is None:
        raise NotFound
    report = hold.read_report()
    warnings = []
    if not (await engine.components.authorizers.load(request)).is_root:
        sections = {name: report[name] for name in _SECTIONS_WITH_PATHS if name in report}
        paths = (entry["path"] for entries in sections.values() for entry in entries)
        if denied := await find_denied_paths(engine.components.descendants, request, paths):
            for name, entries in sections.items():
                report[name] = [entry for entry in entries if entry["path"] not in denied]
            warnings.append(f"{len(denied)} path(s) are not shown, because the token's policies deny them")
    return Response(
        data={
            "state": "active" if state.activated_at else "held",
            "converted_at": format_micros(seconds_to_micros(int(state.converted_at))),
            "activated_at": format_micros(seconds_to_micros(int(state.activated_at))) if state.activated_at else None,
            **report,
        },
        warnings=warnings,
    )


async def activate_cluster(engine: "SystemEngine", _request: Request) -> None:
    """End the hold, and start the revocations and tasks that have waited in any namespace."""
    await engine.components.takeover_hold.activate(engine.components.now())
    _log.info("cluster activated after a takeover")
    engine.components.expiration.wake()
    # The ledger records when each namespace next has work. Work that the hold postponed becomes due now.
    await engine.core.namespaces.ledger.advance_due_times(HOLD_RECHECK_SECONDS)


PATHS = (
    Path(
        "takeover",
        read=read_takeover,
        reaches=Reach.CHECKED_BY_HANDLER,
        help="Show whether a takeover is on hold, and its report.",
    ),
    Path(
        "takeover/activate",
        update=activate_cluster,
        sudo=True,
        on_secondary=OnSecondary.NO_REDIRECT,
        reaches=Reach.OWN_OBJECTS,
        help="End the hold after a takeover, allowing the cluster to modify external systems. This cannot be undone.",
    ),
)
