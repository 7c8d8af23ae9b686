"""Declarations of the `sys/` paths that are handled before routing, for OpenAPI and `path-help`."""

from typing import Final

from strongroom_node.sdk.errors import UnsupportedOperation
from strongroom_node.sdk.fields import Bool, Int, StringList, Text
from strongroom_node.sdk.path import Path
from strongroom_node.sdk.request import Request
from strongroom_node.sdk.response import Response


async def _reject_request(_engine: object, _request: Request) -> Response | None:
    """Raise UnsupportedOperation. This is never called, because `http/local.py` handles these paths."""
    raise UnsupportedOperation


_STATUS_CODES: Final = {
    name: Int(f"Status for a node that {state}.", query=True, default=default)
    for name, state, default in (
        ("activecode", "is active", 200),
        ("standbycode", "is a standby", 429),
        ("sealedcode", "is sealed", 503),
        ("uninitcode", "is not initialized", 501),
        ("removedcode", "was removed from its cluster", 530),
    )
}


PATHS: Final = (
    Path(
        "health",
        fields={
            "standbyok": Bool("Return the active node's status code on a standby too.", query=True),
            "perfstandbyok": Bool("Equivalent to `standbyok`.", query=True),
            **_STATUS_CODES,
        },
        read=_reject_request,
        unauthenticated=True,
        help="Read the state of this node as a status code.",
    ),
    Path("leader", read=_reject_request, unauthenticated=True, help="Find the active node."),
    Path("seal-status", read=_reject_request, unauthenticated=True, help="Read whether this node is sealed."),
    Path(
        "init",
        fields={
            "secret_shares": Int("Number of shares to split the unseal key into.", required=True),
            "secret_threshold": Int("Number of shares required to unseal.", required=True),
            "pgp_keys": StringList("PGP keys to encrypt the shares with, one for each share."),
            "recovery_shares": Int("Number of shares to split the recovery key into."),
            "recovery_threshold": Int("Number of shares required to reconstruct the recovery key."),
            "recovery_pgp_keys": StringList("PGP keys, one for each recovery share."),
            "recovery_unseal": Bool("Let the recovery keys unseal if every seal fails."),
            "root_token_pgp_key": Text("PGP key to encrypt the initial root token with."),
        },
        read=_reject_request,
        update=_reject_request,
        unauthenticated=True,
        help="Initialize a new cluster, or read the initialization status.",
    ),
    Path(
        "unseal",
        fields={
            "key": Text("One share of the unseal key.", secret=True),
            "reset": Bool("Discard the shares submitted so far."),
            "migrate": Bool("Unseal as part of a seal migration."),
            "recovery": Bool("Decrypt the root key with the recovery keys instead of a seal."),
        },
        update=_reject_request,
        unauthenticated=True,
        help="Submit a share of the unseal key.",
    ),
    Path(
        "replication/dr/link",
        update=_reject_request,
        unauthenticated=True,
        help="Exchange an encrypted and signed message with another site. Only sites call this path.",
    ),
    Path(
        "storage/raft/bootstrap/address",
        update=_reject_request,
        unauthenticated=True,
        help="Report this node's cluster address, encrypted, to another member. Only nodes call this path.",
    ),
    Path(
        "storage/raft/join",
        fields={
            "leader_api_addr": Text("API address of a node of the cluster."),
            "leader_ca_cert": Text("CA certificates that verify that node, in PEM."),
            "leader_client_cert": Text("Client certificate to present to the leader, in PEM."),
            "leader_client_key": Text("Key of that certificate, in PEM.", secret=True),
            "leader_tls_servername": Text("TLS server name that the node's certificate must have."),
            "auto_join": Text("Discover the nodes, such as `provider=dns name=secrets.internal`."),
            "auto_join_scheme": Text("`http` or `https`, for discovered nodes; `https` by default."),
            "auto_join_port": Int("API port of discovered nodes; 8200 by default."),
            "retry": Bool("Keep retrying until the leader responds."),
            "non_voter": Bool("Join as a non-voter."),
        },
        update=_reject_request,
        unauthenticated=True,
        help="Join this uninitialized node to a cluster.",
    ),
)
