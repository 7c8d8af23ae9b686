"""`sys/storage/raft/` and `sys/ha-status`: cluster membership, joining and autopilot."""

from typing import TYPE_CHECKING, Any

from strongroom_cluster.formats import OLDEST_FORMAT
from strongroom_cluster.network.join import JoinCandidate
from strongroom_node.ha.upgrade import describe_storage_format
from strongroom_node.runtime.cluster.member import ClusterMember
from strongroom_node.runtime.cluster.raft import RaftCoordination
from strongroom_node.runtime.problems.report import list_restart_blockers
from strongroom_node.sdk.errors import BadRequest, UnsupportedPath
from strongroom_node.sdk.fields import Bool, Duration, Int, Text
from strongroom_node.sdk.names.equivalents import Equivalent
from strongroom_node.sdk.parsing.durations import format_duration
from strongroom_node.sdk.path import Path, Where
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.response import Response, build_top_level_response, build_warning_response
from strongroom_node.sdk.treatment import OnSecondary

if TYPE_CHECKING:
    from strongroom_node.system.engine import SystemEngine


def require_raft_cluster(engine: SystemEngine) -> RaftCoordination:
    """Return the node's Raft cluster. Raises UnsupportedPath with any other storage."""
    cluster = engine.core.cluster
    if not isinstance(cluster, ClusterMember) or not isinstance(cluster.coordination, RaftCoordination):
        raise UnsupportedPath
    return cluster.coordination


def _parse_server_id(request: Request) -> str:
    server_id = str(request.get("server_id", ""))
    if not server_id:
        raise BadRequest("no server id provided")
    return server_id


async def read_configuration(engine: SystemEngine, _request: Request) -> Response:
    """Return the Raft configuration: the members, their addresses and their voter status."""
    return Response(data={"config": require_raft_cluster(engine).membership.describe_configuration()})


async def read_ha_status(engine: SystemEngine, request: Request) -> Response:
    """List the nodes of the cluster and show which one is active."""
    cluster = engine.core.cluster
    nodes = cluster.list_nodes()
    for node in nodes:
        peer_id = None if node["node_id"] == cluster.node_id else node["node_id"]
        skew_seconds = engine.core.clock_monitor.measure_skew_seconds(peer_id)
        node["clock_skew_ms"] = None if skew_seconds is None else int(skew_seconds * 1000)
    if isinstance(cluster, ClusterMember):
        blockers = list_restart_blockers(engine.core, cluster)
        for node in nodes:
            node["restart_blockers"] = sorted(blockers.get(node["node_id"], ()))
            node["others_can_serve"] = node["safe_to_stop"]
            node["safe_to_stop"] &= not node["restart_blockers"]
    data: dict[str, Any] = {"nodes": nodes, "storage_format": describe_storage_format(engine.core.store.barrier)}
    if request.get("leader_changes"):
        data["leader_changes"] = cluster.leader_history.list_changes() if isinstance(cluster, ClusterMember) else []
    return build_top_level_response(data)


async def remove_peer(engine: SystemEngine, request: Request) -> Response | None:
    """Remove a node. With Raft, it can rejoin only with an empty directory. With a database, it must be stopped."""
    node_id = _parse_server_id(request)
    cluster = engine.core.cluster
    if not isinstance(cluster, ClusterMember):
        raise UnsupportedPath
    if await cluster.coordination.remove_node(node_id):
        return None
    return build_warning_response(f'"{node_id[:128]}" is not a member of the cluster; no node was removed')


async def promote_peer(engine: SystemEngine, request: Request) -> None:
    """Make a non-voter eligible to become a voter."""
    await require_raft_cluster(engine).membership.promote(_parse_server_id(request))


async def demote_peer(engine: SystemEngine, request: Request) -> None:
    """Make a node a permanent non-voter."""
    await require_raft_cluster(engine).membership.demote(_parse_server_id(request))


async def issue_join_challenge(engine: SystemEngine, request: Request) -> Response:
    """Issue the challenge that a joining node must decrypt."""
    return Response(data=require_raft_cluster(engine).admission.issue_challenge(_parse_server_id(request)))


async def verify_join_answer(engine: SystemEngine, request: Request) -> Response:
    """Admit a node that has decrypted its challenge."""
    candidate = JoinCandidate(
        _parse_server_id(request),
        str(request.get("cluster_addr", "")),
        bool(request.get("non_voter")),
        int(request.get("format", OLDEST_FORMAT)),
    )
    challenge, proof = str(request.get("challenge", "")), str(request.get("answer", ""))
    if not challenge or not proof:
        raise BadRequest("no answer provided")
    return Response(data=await require_raft_cluster(engine).admission.admit_node(candidate, challenge, proof))


async def read_autopilot_config(engine: SystemEngine, _request: Request) -> Response:
    """Return the autopilot configuration."""
    config = require_raft_cluster(engine).autopilot.config()
    return Response(
        data={
            "cleanup_dead_servers": config.cleanup_dead_servers,
            "dead_server_last_contact_threshold": format_duration(config.dead_server_seconds),
            "disable_upgrade_migration": False,
            "last_contact_threshold": format_duration(config.last_contact_seconds_max),
            "max_trailing_logs": config.trailing_entries_max,
            "min_quorum": config.min_quorum,
            "server_stabilization_time": format_duration(config.stabilization_seconds),
        }
    )


async def configure_autopilot(engine: SystemEngine, request: Request) -> None:
    """Update the autopilot configuration. Omitted fields are unchanged."""
    changes = {_AUTOPILOT_SETTINGS[name]: request.get(name) for name in _AUTOPILOT_SETTINGS if request.has(name)}
    await require_raft_cluster(engine).autopilot.configure(changes)


async def read_autopilot_state(engine: SystemEngine, _request: Request) -> Response:
    """Return autopilot's view of the members' health."""
    cluster = require_raft_cluster(engine)
    state = cluster.autopilot.state()
    for node_id, server in state["servers"].items():
        server.update(cluster.member.describe_status(node_id))
    return Response(data=state)


_AUTOPILOT_SETTINGS = {
    "cleanup_dead_servers": "cleanup_dead_servers",
    "dead_server_last_contact_threshold": "dead_server_seconds",
    "last_contact_threshold": "last_contact_seconds_max",
    "max_trailing_logs": "trailing_entries_max",
    "min_quorum": "min_quorum",
    "server_stabilization_time": "stabilization_seconds",
}
"""The names of the autopilot settings, by Vault's field name."""

_SERVER = {"server_id": Text("ID of the node.")}

PATHS = (
    Path(
        "ha-status",
        fields={
            "leader_changes": Bool(
                "Include the leader changes that the active node has observed since it started.", query=True
            )
        },
        read=read_ha_status,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL,
        help="List the nodes of the cluster.",
    ),
    Path(
        "storage/raft/configuration",
        read=read_configuration,
        on_secondary=OnSecondary.LOCAL
        | OnSecondary.NO_REDIRECT
        | OnSecondary.OPERATION_TOKEN
        | OnSecondary.READ_BY_PUT,
        help="List the members of the cluster.",
    ),
    Path(
        "storage/raft/remove-peer",
        fields=_SERVER,
        update=remove_peer,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT | OnSecondary.OPERATION_TOKEN,
        help="Remove a node from the cluster.",
    ),
    Path(
        "storage/raft/promote",
        fields=_SERVER,
        update=promote_peer,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        reaches=(Equivalent(Operation.UPDATE, "storage/raft/remove-peer"),),
        help="Make a non-voter eligible to become a voter.",
    ),
    Path(
        "storage/raft/demote",
        fields=_SERVER,
        update=demote_peer,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        reaches=(Equivalent(Operation.UPDATE, "storage/raft/remove-peer"),),
        help="Make a node a permanent non-voter.",
    ),
    Path(
        "storage/raft/autopilot/configuration",
        fields={
            "cleanup_dead_servers": Bool("Automatically remove dead servers from the cluster."),
            "dead_server_last_contact_threshold": Duration(
                "Time without contact after which a member is considered dead."
            ),
            "disable_upgrade_migration": Bool("Accepted, but has no effect."),
            "last_contact_threshold": Duration("Time without contact after which a member is considered unhealthy."),
            "max_trailing_logs": Int(
                "Maximum number of log entries that a healthy member may lag behind.", ignores_null=True
            ),
            "min_quorum": Int("Minimum number of voters that must remain after dead servers are removed."),
            "server_stabilization_time": Duration("How long a new member must be healthy before it becomes a voter."),
        },
        read=read_autopilot_config,
        update=configure_autopilot,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT | OnSecondary.OPERATION_TOKEN,
        help="Autopilot configuration.",
    ),
    Path(
        "storage/raft/autopilot/state",
        read=read_autopilot_state,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT | OnSecondary.OPERATION_TOKEN,
        help="Read the health of the members as tracked by autopilot.",
    ),
    Path(
        "storage/raft/bootstrap/challenge",
        fields=_SERVER,
        update=issue_join_challenge,
        unauthenticated=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="Issue a challenge to a joining node.",
    ),
    Path(
        "storage/raft/bootstrap/answer",
        fields={
            **_SERVER,
            "challenge": Text("The challenge, in base64."),
            "answer": Text("The decrypted challenge, in base64.", secret=True),
            "cluster_addr": Text("Cluster address of the joining node, as host:port."),
            "non_voter": Bool("Join as a permanent non-voter."),
            "format": Int("The latest log and message format that the node supports."),
        },
        update=verify_join_answer,
        unauthenticated=True,
        where=Where.ACTIVE,
        on_secondary=OnSecondary.LOCAL | OnSecondary.NO_REDIRECT,
        help="Admit a node that has decrypted its challenge.",
    ),
)
