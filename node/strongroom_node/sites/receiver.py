"""The secondary's end of log shipping: its active node pulls the primary's commands and proposes them to its log."""

import asyncio
import time
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_client.common.backoff import Backoff
from strongroom_cluster.errors import ClusterError
from strongroom_cluster.shipping.local_keys import merge_replicated_operations
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sites import loss_report
from strongroom_node.sites.context import SiteContext, hash_keyring
from strongroom_node.sites.fencing import apply_peer_status
from strongroom_node.sites.full_copy import copy_primary
from strongroom_node.sites.link_client import REQUEST_TIMEOUT_SECONDS, LinkClient
from strongroom_node.sites.loss_scan import build_loss_report
from strongroom_node.sites.messages import Pull, PullResponse, SiteStatus
from strongroom_node.sites.state import Link, Phase, ReplicationProgress
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("replication")

PULL_INTERVAL_SECONDS: Final = 0.2
"""The minimum time between pulls that reach the end of the log. A pull costs the primary about two writes."""

RETRY_BACKOFF: Final = Backoff(0.1, 2.0)

COPY_BACKOFF: Final = Backoff(1.0, 60.0)
"""The delay between full copies that do not lead to streaming. Each one reads the primary's entire store."""

LOG_COMPACTED_MESSAGE: Final = (
    "the primary's log was compacted during the full copy; raise keep_log_bytes on the primary"
)
DIVERGED_MESSAGE: Final = (
    "the primary has lost entries that this secondary has applied; keep them with"
    ' "replication promote -force", or discard them with "replication link" (secondary/update-primary)'
)


class LogReceiver:
    """Pulls the log, makes a full copy or builds a loss report, depending on the secondary's phase.

    A full copy transfers a snapshot of the primary's data. A loss report lists the writes that this site acknowledged
    as a primary and that the new primary lacks. A timeline is a period with one primary site.
    """

    def __init__(self, context: SiteContext, client: LinkClient) -> None:
        self.caught_up_primary_time = 0.0
        """The primary's time at the last pull that reached the end of its log."""
        self._context = context
        self._store = context.store
        self._client = client
        self._consecutive_copies = 0

    async def run(self) -> None:
        """Follow the primary until canceled."""
        failures = 0
        while True:
            try:
                delay = await self._run_iteration()
                failures = 0
            except (RequestError, StorageError, ClusterError, OSError) as error:
                failures += 1
                delay = RETRY_BACKOFF.compute_delay(failures)
                if self._context.last_error != str(error):
                    _log.warning("replication interrupted", reason=str(error))
                self._context.last_error = str(error)
            await asyncio.sleep(delay)

    def reset(self) -> None:
        """Clear the copy backoff, the catch-up time and the last error, because the primary has changed."""
        self._consecutive_copies = 0
        self.caught_up_primary_time = 0.0
        self._context.last_error = ""

    async def pull(
        self, link: Link, *, may_wait: bool, timeout_seconds: float = REQUEST_TIMEOUT_SECONDS
    ) -> PullResponse:
        """Pull and apply one batch of commands. Raises LinkFailed.

        In the returned response, `is_complete` means that the batch reached the end of the primary's log. It is False
        if the batch was not applied.
        """
        context = self._context
        progress = self._store.read_latest_progress()
        sent_at = time.monotonic()
        request = Pull(progress.position, hash_keyring(context.get_keyring()), may_wait, context.count_encryptions())
        pull_response, site_status = await self._client.call(link, request, PullResponse, timeout_seconds)
        await apply_peer_status(context, link, site_status)
        if pull_response.keyring and self._is_pull_still_valid(link, progress):
            is_adopted = await context.adopt_keyring(pull_response.keyring)
            pull_response = pull_response if is_adopted else PullResponse("truncated", phase=pull_response.phase)
        if not self._is_pull_still_valid(link, progress):
            return replace(pull_response, is_complete=False)
        if pull_response.result == "commands":
            await self._apply(pull_response, progress, site_status)
        else:
            await self._stop_streaming(pull_response)
        if pull_response.is_complete:
            self.caught_up_primary_time = pull_response.time
            self._consecutive_copies = 0
            context.last_error = ""
            if pull_response.phase == Phase.RUNNING:  # after a demotion, another site may be acknowledging writes
                context.caught_up_at = max(context.caught_up_at, sent_at)
        return pull_response

    async def _run_iteration(self) -> float:
        """Do the work of the current phase once, and return the delay before the next iteration."""
        context = self._context
        state = self._store.read_latest()
        if state.needs_loss_report:
            report = await build_loss_report(context, state.last_surviving_position)
            state = replace(self._store.read_latest(), needs_loss_report=False, offered_loss_report_id=report.id)
            await self._store.write(state, loss_report.build_records(report))
            _log.warning("loss report created", changes=len(report.changes), exact=report.is_exact)
            return 0.0
        if state.phase is Phase.COPYING:
            if self._consecutive_copies:
                context.last_error = context.last_error or LOG_COMPACTED_MESSAGE
                await asyncio.sleep(COPY_BACKOFF.compute_delay(self._consecutive_copies))
            await copy_primary(context, self._client, state.links[state.upstream], self._count_copy)
            return 0.0
        if state.phase is not Phase.STREAMING:
            return PULL_INTERVAL_SECONDS
        started_at = time.monotonic()
        pull_response = await self.pull(state.links[state.upstream], may_wait=True)
        return max(0.0, started_at + PULL_INTERVAL_SECONDS - time.monotonic()) if pull_response.is_complete else 0.0

    def _count_copy(self) -> None:
        self._consecutive_copies += 1

    def _is_pull_still_valid(self, link: Link, progress: ReplicationProgress) -> bool:
        """Return whether the role, the primary and the position are unchanged since a pull was sent."""
        state = self._store.read_latest()
        upstream = state.links.get(state.upstream)
        is_following = state.phase is Phase.STREAMING and upstream is not None and upstream.peer_keys == link.peer_keys
        return is_following and self._store.read_latest_progress() == progress

    async def _apply(self, pull_response: PullResponse, progress: ReplicationProgress, site_status: SiteStatus) -> None:
        state = self._store.read_latest()
        # If an earlier batch is still in flight, write even an unchanged position and await it: this site counts as
        # caught up only once that batch is applied.
        if pull_response.position != progress.position or self._store.is_applying_remote_writes:
            new_progress = ReplicationProgress(
                pull_response.position, pull_response.time if pull_response.is_complete else progress.time
            )
            applied = self._store.apply_replicated_operations(
                merge_replicated_operations(pull_response.commands), new_progress
            )
            if (
                site_status.timelines != state.timelines
                and site_status.timelines
                and site_status.timelines[-1].site == site_status.site
            ):
                await self._store.write(replace(state, timelines=site_status.timelines))
            await applied

    async def _stop_streaming(self, pull_response: PullResponse) -> None:
        state = self._store.read_latest()
        if pull_response.result == "diverged":
            _log.error("replication stopped", reason=DIVERGED_MESSAGE)
            await self._store.write(replace(state, phase=Phase.DIVERGED, needs_snapshot=True))
        else:
            _log.warning("full copy needed", reason="the primary's log cannot be streamed from this site's position")
            await self._store.write(replace(state, phase=Phase.COPYING))
