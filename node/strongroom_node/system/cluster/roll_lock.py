"""`sys/roll-lock`: the lock of `operator roll`, which runs in the CLI."""

from typing import TYPE_CHECKING

from strongroom_node.ha.roll_lock import TTL_SECONDS_MAX, RollLock, acquire_roll_lock, find_roll_lock, release_roll_lock
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sdk.fields import Duration, Text
from strongroom_node.sdk.names.equivalents import Reach
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def read_lock(engine: SystemEngine, _request: Request) -> Response | None:
    """Return the lock, if it is held."""
    lock = find_roll_lock(engine.components.barrier.root_view, engine.components.now())
    return None if lock is None else _describe_lock(lock)


async def write_lock(engine: SystemEngine, request: Request) -> Response:
    """Acquire or renew the lock."""
    if not request.get("id") or not request.get("ttl"):
        raise BadRequest('"id" and "ttl" are required')
    now = engine.components.now()
    lock = RollLock(
        id=request.get("id"),
        holder=request.auth.display_name if request.auth else "",
        renew_time=now,
        expire_time=now + min(request.get("ttl"), TTL_SECONDS_MAX),
    )
    await acquire_roll_lock(engine.components.barrier.root_view, lock)
    return _describe_lock(lock)


async def delete_lock(engine: SystemEngine, request: Request) -> None:
    """Release the lock."""
    await release_roll_lock(engine.components.barrier.root_view, request.get("id"))


def _describe_lock(lock: RollLock) -> Response:
    return Response(data={"id": lock.id, "holder": lock.holder, "expire_time": format_rfc3339(lock.expire_time)})


PATHS = (
    Path(
        "roll-lock",
        fields={
            "id": Text("Random ID of the roll. A delete with an ID leaves another roll's lock alone.", max_length=128),
            "ttl": Duration("Time after which the lock expires unless it is written again. Capped at 24 hours."),
        },
        read=read_lock,
        update=write_lock,
        delete=delete_lock,
        sudo=True,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        reaches=Reach.OWN_OBJECTS,
        help="The lock with which a rolling restart excludes another one, and failover drills.",
    ),
)
