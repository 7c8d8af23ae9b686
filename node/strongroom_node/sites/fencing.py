"""Step down as primary when another site reports a later timeline. A timeline is a period with one primary site.

After a planned switchover, the old primary follows the new one. After any other promotion it is fenced: it rejects
writes, and reports the earlier writes that never reached the new primary.
"""

import structlog
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.shipping.timelines import find_surviving_position, is_switchover
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.messages import SiteStatus
from strongroom_node.sites.state import PROGRESS_KEY, Link, Phase, ReplicationProgress, SiteState

_log = structlog.get_logger("replication")


def is_superseded(state: SiteState, peer: SiteStatus) -> bool:
    """Return whether this site still considers its own timeline the latest, while another site knows a later one."""
    was_last_primary = state.phase in {Phase.RUNNING, Phase.DEMOTED}
    return was_last_primary and bool(peer.timelines) and peer.timelines[-1].supersedes(state.timelines[-1])


def fence(state: SiteState, site: str, peer: SiteStatus) -> SiteState:
    """Return the FENCED state for a site whose latest writes may be missing from the new primary's history."""
    return replace(
        state,
        phase=Phase.FENCED,
        superseded_by=peer.timelines[-1].number,
        last_surviving_position=find_surviving_position(site, state.timelines, peer.timelines),
        needs_loss_report=True,
        needs_snapshot=True,
    )


async def apply_peer_status(context: SiteContext, sender: Link, peer: SiteStatus) -> None:
    """Store an authenticated peer's addresses and format version, and step down if it reports a later timeline."""
    store = context.store
    link = store.state.links.get(sender.id)
    is_unchanged = link is not None and (link.peer_addresses, link.peer_format) == (peer.addresses, peer.format)
    if is_unchanged and not is_superseded(store.state, peer):
        return
    state = store.read_latest()
    link = state.links.get(sender.id)
    if link is None or link.peer_keys != sender.peer_keys:
        return
    state = state.with_link(replace(link, peer_addresses=peer.addresses, peer_format=peer.format))
    if not is_superseded(state, peer):
        await store.write(state)
        return
    latest = peer.timelines[-1]
    if state.phase is Phase.DEMOTED and latest.site == peer.site and is_switchover(state.timelines, peer.timelines):
        state = replace(state, phase=Phase.STREAMING, upstream=link.id, timelines=peer.timelines)
        await store.write(state, {PROGRESS_KEY: msgpack.encode(ReplicationProgress(latest.start, context.now()))})
        _log.info("following the new primary", primary=link.id, timeline=latest.number)
    else:
        await store.write(fence(state, context.site_id, peer))
        _log.error("site fenced: another site was promoted to primary", primary=link.id, timeline=latest.number)
