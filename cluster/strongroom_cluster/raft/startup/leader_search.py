"""Look for a leader among the members that `peers.json` would replace (docs/design/consensus.md#quorum-recovery)."""

import asyncio
from collections.abc import Mapping
from functools import partial
from typing import Final

from strongroom_cluster.membership import Members
from strongroom_cluster.network.identity import ClusterView
from strongroom_cluster.network.peer_connections import PeerConnections
from strongroom_cluster.raft.disk.quorum_recovery import PendingRecovery
from strongroom_cluster.raft.timeouts import RaftTimings

ELECTION_TIMEOUTS: Final = 5
"""How many election timeouts the running members get to elect a leader before a recovery leaves them out."""

RESPONSE_TIMEOUT_SECONDS: Final = 5.0
"""A silent member counts as lost, so this outlasts two retransmissions of a SYN, at one and three seconds."""


def find_serving_leader(views: Mapping[str, ClusterView], listed: Members, generation: int) -> str:
    """Return a leader whose cluster `peers.json` would split, or "".

    `views` are those of the members that respond, `listed` is the file's content, and `generation` is this node's.
    """
    if any(peer in listed and view.generation > generation for peer, view in views.items()):
        return ""  # the other survivors have completed this recovery
    for view in views.values():
        if view.leader and view.generation >= generation and view.voters != listed.voters.keys():
            return view.leader
    return ""


async def search_for_leader(
    connections: PeerConnections, node_id: str, recovery: PendingRecovery, timings: RaftTimings
) -> str:
    """Return the ID of a leader whose cluster the recovery would split, or ""."""
    addresses = recovery.current_members.addresses
    if node_id in addresses:
        report = await connections.identity_guard.query(node_id, addresses.pop(node_id))
        if report is not None and not report.is_own_query:
            return ""  # a rehearsal on a copy: the cluster keeps its member, and never dials this node
    query = partial(connections.identity_guard.query, timeout_seconds=RESPONSE_TIMEOUT_SECONDS)
    loop = asyncio.get_running_loop()
    deadline = loop.time() + ELECTION_TIMEOUTS * timings.election_timeout_seconds_max
    while True:
        is_last_round = loop.time() >= deadline  # a silent member delays the views of the others
        reports = await asyncio.gather(*(query(*member) for member in addresses.items()))
        views = {peer: report.view for peer, report in zip(addresses, reports, strict=True) if report is not None}
        leader = find_serving_leader(views, recovery.members, recovery.current_members.generation)
        if leader or all(peer in recovery.members for peer in views) or is_last_round:
            return leader
        await asyncio.sleep(timings.election_timeout_seconds_min)
