"""`sys/storage/raft/authority`: inspect and rotate the CA that signs the certificates of the cluster port."""

from typing import TYPE_CHECKING, Final

from strongroom_node.ha.cluster_ca import find_signing_ca
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response
from strongroom_node.sdk.treatment import OnSecondary
from strongroom_node.system.cluster.raft import require_raft_cluster

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine

_CREATION_TIME_FIELD: Final = "made"
"""The response field that holds the time at which a CA was created."""


async def read_cluster_ca(engine: SystemEngine, _request: Request) -> Response:
    """Return the trusted CAs, oldest first, and the members whose certificate is not yet from the latest CA."""
    cluster = require_raft_cluster(engine).member
    cas = cluster.ca_store.all
    latest_fingerprint = cas[-1].fingerprint
    descriptions = [
        {
            "name": ca.fingerprint,
            _CREATION_TIME_FIELD: format_rfc3339(ca.created_at),
            "signs": ca is find_signing_ca(cas),  # whether this CA issues new certificates
        }
        for ca in cas
    ]
    pending_members = [
        node_id
        for node_id in sorted(cluster.log.members.addresses)
        if cluster.node_records.find(node_id).issuing_ca != latest_fingerprint
    ]
    return Response(data={"authorities": descriptions, "waiting_for": pending_members})


async def rotate_cluster_ca(engine: SystemEngine, _request: Request) -> None:
    """Rotate the CA. Older CAs are retired once every member has a certificate from the new one."""
    await require_raft_cluster(engine).member.ca_store.start_rotation()


PATHS = (
    Path(
        "storage/raft/authority",
        read=read_cluster_ca,
        update=rotate_cluster_ca,
        sudo=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        reaches=(Equivalent(Operation.UPDATE, "rotate"),),
        help="Read or rotate the CA that signs the cluster port's certificates. A rekey also rotates it.",
    ),
)
