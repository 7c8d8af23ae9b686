"""`sys/storage/finalize-upgrade`: raise the storage format, which ends the possibility of a rollback."""

from typing import TYPE_CHECKING

import structlog

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.write_tracker import record_side_effect
from strongroom_node.ha.upgrade import describe_storage_format
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_log = structlog.get_logger("core.ha")


async def finalize_upgrade(engine: SystemEngine, _request: Request) -> Response:
    """Raise the storage format to the latest, if every node is connected and can read it."""
    barrier = engine.core.store.barrier
    if not barrier.cluster_supports_format(LATEST_FORMAT):
        if not await engine.core.cluster.raise_format():
            nodes = ", ".join(barrier.list_format_blockers(LATEST_FORMAT)) or "a node that is older or disconnected"
            raise BadRequest(
                f"the upgrade was not finalized, because it waits for: {nodes}. Start every node with this version,"
                " or remove it with `strongroom operator raft remove-peer`"
            )
        record_side_effect()
        _log.info("upgrade finalized", format=LATEST_FORMAT)
    return Response(data=describe_storage_format(barrier))


PATHS = (
    Path(
        "storage/finalize-upgrade",
        update=finalize_upgrade,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT | OnSecondary.OPERATION_TOKEN,
        reaches=(Equivalent(Operation.UPDATE, "storage/raft/remove-peer"),),  # both decide which nodes can be members
        help="Raise the storage format after an upgrade, which can then no longer be rolled back.",
    ),
)
