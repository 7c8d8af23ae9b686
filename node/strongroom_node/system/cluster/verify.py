"""`sys/storage/raft/verify`: compare the stores of all nodes."""

from typing import TYPE_CHECKING

from strongroom_node.ha.replica_checks import NodeReplicaChecks
from strongroom_node.runtime.cluster.file import FileBackend
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


def _require_checks(engine: SystemEngine) -> NodeReplicaChecks | FileBackend:
    if isinstance(engine.core.cluster, FileBackend):
        return engine.core.cluster
    checks = engine.core.cluster.replica_checks
    if checks is None:
        raise BadRequest("this server stores its data in memory, and has no files to check")
    return checks


async def read_check(engine: SystemEngine, _request: Request) -> Response:
    """Report the last result, and the progress of a running check."""
    return Response(data=_require_checks(engine).describe())


async def start_check(engine: SystemEngine, _request: Request) -> Response:
    """Request a check. Its result will have an index above `after_index`."""
    checks = _require_checks(engine)
    if isinstance(checks, FileBackend):
        return Response(data={"after_index": checks.request_check()})
    checks.request_check()
    return Response(data={"after_index": checks.replica.machine.applied_index})


PATHS = (
    Path(
        "storage/raft/verify",
        read=read_check,
        update=start_check,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT | OnSecondary.OPERATION_TOKEN,
        reaches=Reach.OWN_OBJECTS,
        help="Compare the stores of all nodes.",
        description="A write starts a check, in which every node hashes its store at the same log index. A node that "
        "differs from the majority is quarantined and repaired. A read reports the progress and the last result.",
    ),
)
