"""`sys/storage/raft/authority`: inspect and rotate the CA that signs the certificates of the cluster port."""

from typing import TYPE_CHECKING

from strongroom_node.ha.cluster_ca import signer
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.timestamps import format_micros, micros
from strongroom_node.system.raft import cluster_of

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


async def read(engine: "SystemEngine", _request: Request) -> Response:
    """Return the trusted CAs, oldest first, and the members that do not yet use a certificate from the latest."""
    cluster = cluster_of(engine)
    authorities = cluster.authority.all
    newest = authorities[-1].name
    shown = [
        {"name": each.name, "made": format_micros(micros(each.made)), "signs": each is signer(authorities)}
        for each in authorities
    ]
    waiting = [name for name in sorted(cluster.log.members.addresses) if cluster.roster.find(name).shows != newest]
    return Response(data={"authorities": shown, "waiting_for": waiting})


async def follow(engine: "SystemEngine", _request: Request) -> None:
    """Rotate the CA. Older CAs are retired once every member has a certificate from the new one."""
    await cluster_of(engine).authority.replace()


PATHS = (
    Path(
        "storage/raft/authority",
        read=read,
        update=follow,
        sudo=True,
        where=Where.ACTIVE,
        help="The authority behind the cluster port's certificates. A write replaces it, as a rekey does.",
    ),
)
