"""Change a site's role: enable or disable replication, demote a primary, and promote a secondary.

A *timeline* is a period with one primary site. Each promotion starts a new timeline, and the old primary is *fenced*
(stops accepting writes) when it learns of that timeline.
"""

import asyncio
import time
from collections.abc import Collection
from typing import TYPE_CHECKING, Final

import structlog
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.shipping.timelines import TIMELINES_MAX, Timeline
from strongroom_node.core.hold import DISABLED_SECONDARY_ID, RESTORED_SNAPSHOT_KEY, RestoredSnapshot
from strongroom_node.sdk.errors import BadRequest, Unavailable
from strongroom_node.sdk.parsing.timestamps import format_rfc3339
from strongroom_node.sites import loss_report
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.link_client import LinkClient, LinkFailed, LinkRejected
from strongroom_node.sites.loss_report import LossReport
from strongroom_node.sites.messages import Acknowledgment, Announce
from strongroom_node.sites.state import PROGRESS_KEY, Phase, SiteState
from strongroom_storage.crypto.entropy import random_uuid

if TYPE_CHECKING:
    from strongroom_node.sites.receiver import LogReceiver

_log = structlog.get_logger("replication")

PROBE_TIMEOUT_SECONDS: Final = 2.0
"""How long a forced promotion waits for each address of the primary before it considers that site lost."""

UNFORCED_PROBE_TIMEOUT_SECONDS: Final = 25.0
"""How long a promotion without `force` waits for the primary, in total over all of its addresses.

The timeout is long, because giving up on a primary that is only slow would lose its latest writes.
"""

CATCH_UP_TIMEOUT_SECONDS: Final = 20.0
"""How long a promotion pulls from a primary that responds. It must finish within the clients' 60 s timeout."""

_APPLY_POLL_INTERVAL_SECONDS: Final = 0.005


def require_phase(state: SiteState, phases: Collection[Phase], message: str) -> None:
    """Raise BadRequest unless the site is in one of the phases."""
    if state.phase not in phases:
        raise BadRequest(f"{message}; this cluster's mode is {state.mode}")


async def enable_primary(context: SiteContext, keep_log_bytes: int | None) -> None:
    """Make this cluster a primary. On a primary, only change how much of its log it retains."""
    state = context.store.read_latest()
    require_phase(state, {Phase.DISABLED, Phase.RUNNING}, "use secondary/promote to make a secondary the primary")
    if state.phase is Phase.RUNNING and keep_log_bytes is None:
        raise BadRequest("replication is already enabled on this cluster")
    if state.phase is Phase.DISABLED:
        timeline = Timeline(1, context.build_end_position())
        state = replace(state, phase=Phase.RUNNING, cluster_id=random_uuid(), timelines=(timeline,))
    await context.store.write(replace(state, keep_log_bytes=keep_log_bytes or state.keep_log_bytes))


async def disable(context: SiteContext, mode: str) -> None:
    """Disable replication on a cluster of this mode. The cluster keeps its data, and accepts writes.

    A secondary with the primary's data goes on hold, or it would revoke leases that the primary has renewed since.
    The hold is part of the same write, because the duties of a primary start as soon as that write is applied.
    """
    state = context.store.read_latest()
    if state.mode != mode:
        raise BadRequest(f"this cluster is not a {mode}; its mode is {state.mode}")
    hold_records = _build_hold_records(context) if state.is_secondary and state.timelines else {}
    await context.store.write(SiteState(), {PROGRESS_KEY: None, **loss_report.build_records(None)}, hold_records)
    _log.warning("replication disabled", mode=mode)
    await context.namespaces.node.takeover_hold.complete_restore()  # the plain record would outlast a new link


def _build_hold_records(context: SiteContext) -> dict[str, bytes]:
    snapshot = RestoredSnapshot(
        restored_at=context.now(),
        id=DISABLED_SECONDARY_ID,
        index=context.history.last_entry.log_index,
        created=format_rfc3339(context.store.read_progress().time or context.now()),
    )
    return {RESTORED_SNAPSHOT_KEY: msgpack.encode(snapshot)}


async def demote(context: SiteContext) -> None:
    """Demote a primary. Once the demotion is written, no replicated record can change."""
    state = context.store.read_latest()
    require_phase(state, {Phase.RUNNING}, "only a primary can be demoted")
    await context.store.write(replace(state, phase=Phase.DEMOTED))
    _log.warning("primary demoted")


async def promote(context: SiteContext, client: LinkClient, receiver: LogReceiver, *, is_forced: bool) -> LossReport:
    """Make this secondary the primary of a new timeline, and return a report of lost writes. Raises BadRequest."""
    store = context.store
    _require_promotable(context, store.read_latest(), is_forced=is_forced)
    has_all_writes = await _catch_up(context, client, receiver, is_forced=is_forced)
    while store.is_applying_remote_writes:  # noqa: ASYNC110 -- waits for at most one write, which another task owns
        await asyncio.sleep(_APPLY_POLL_INTERVAL_SECONDS)
    state = store.read_latest()
    progress = store.read_progress()
    _require_promotable(context, state, is_forced=is_forced)
    start = context.build_end_position()
    if state.timelines[-1].site == context.site_id:  # this site was the last primary
        fork_position = start
        last_time = context.now()
        has_all_writes = False
    else:
        fork_position = progress.position
        last_time = max(progress.time, receiver.caught_up_primary_time)
    timeline = Timeline(max(state.timelines[-1].number, state.superseded_by) + 1, start, fork_position, has_all_writes)
    promoted = SiteState(
        phase=Phase.RUNNING,
        cluster_id=state.cluster_id,
        timelines=(*state.timelines, timeline)[-TIMELINES_MAX:],
        links=state.links,
        keep_log_bytes=state.keep_log_bytes,
        serves_reads=state.serves_reads,
        max_staleness_seconds=state.max_staleness_seconds,
        full_copy_count=state.full_copy_count,
        merged_loss_report_id=state.merged_loss_report_id,
        needs_resend=not has_all_writes,  # secret sync destinations may hold values of lost writes
    )
    report = LossReport(is_exact=has_all_writes, last_index=fork_position.index, last_time=last_time)
    await store.write(promoted, {PROGRESS_KEY: None, **loss_report.build_records(report)})
    _log.warning("secondary promoted", timeline=timeline.number, exact=has_all_writes, last_index=fork_position.index)
    return report


def _require_promotable(context: SiteContext, state: SiteState, *, is_forced: bool) -> None:
    if not state.is_secondary:
        raise BadRequest(f"only a secondary can be promoted; this cluster's mode is {state.mode}")
    if not state.timelines:
        raise BadRequest("this secondary has not completed its first copy, so it has none of the primary's data")
    if state.timelines[-1].site == context.site_id and not is_forced:
        raise BadRequest(
            "this site was the primary, and another may have been promoted since; set force=true to promote it anyway"
        )


async def _catch_up(context: SiteContext, client: LinkClient, receiver: LogReceiver, *, is_forced: bool) -> bool:
    """Pull the primary's remaining writes. Return whether the primary is demoted and this site has all its writes."""
    state = context.store.read_latest()
    link = state.links.get(state.upstream)
    if link is None or state.timelines[-1].site == context.site_id:
        return False
    timeout_seconds = (
        PROBE_TIMEOUT_SECONDS if is_forced else UNFORCED_PROBE_TIMEOUT_SECONDS / max(len(link.addresses), 1)
    )
    try:
        _, site_status = await client.call(link, Announce(), Acknowledgment, timeout_seconds)
    except LinkFailed as error:
        if isinstance(error, LinkRejected) and not is_forced:
            raise BadRequest(
                f"the primary responds but rejects this site, so it cannot be fenced ({error});"
                ' stop it, link the sites again with "replication link", or set force=true to have two writable sites'
            ) from error
        return False
    if site_status.phase == Phase.RUNNING and not is_forced:
        raise BadRequest("the primary is still accepting writes; demote it first, or set force=true to fence it")
    if site_status.timelines and site_status.timelines[-1].number > state.superseded_by:
        await context.store.write(replace(context.store.read_latest(), superseded_by=site_status.timelines[-1].number))
    deadline = time.monotonic() + CATCH_UP_TIMEOUT_SECONDS
    reason = "this secondary is still behind"
    try:
        while context.store.read_latest().phase is Phase.STREAMING and time.monotonic() < deadline:
            pull_response = await receiver.pull(link, may_wait=False)
            if pull_response.is_complete:
                return pull_response.phase == Phase.DEMOTED
    except LinkFailed as error:
        reason = str(error)
    if is_forced:
        return False
    raise Unavailable(f"the last writes of the old primary were not received ({reason}); retry, or set force=true")
