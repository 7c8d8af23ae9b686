"""A primary's requests to other sites: to detect a newer primary, fence an old primary, and fetch its loss report.

A *timeline* is a period with one primary site. A *loss report* lists the writes that a former primary acknowledged and
that the promoted site lacks.
"""

import asyncio
from contextlib import suppress
from typing import Final

import structlog
from msgspec.structs import replace

from strongroom_node.namespaces.sync_resend import resend_synced_secrets
from strongroom_node.sdk.errors import RequestError
from strongroom_node.sites import loss_report
from strongroom_node.sites.context import SiteContext
from strongroom_node.sites.fencing import apply_peer_status, is_superseded
from strongroom_node.sites.link_client import LinkClient, LinkFailed
from strongroom_node.sites.loss_replay import replay_lost_revocations
from strongroom_node.sites.messages import Acknowledgment, Announce, LossReportRequest, SiteStatus
from strongroom_node.sites.state import Link, Phase
from strongroom_storage.errors import StorageError

_log = structlog.get_logger("replication")

ANNOUNCE_INTERVAL_SECONDS: Final = 2.0

ANNOUNCE_TIMEOUT_SECONDS: Final = 2.0
"""The timeout for each address. It is short, so that a node that is down does not hide the others."""

STARTUP_TIMEOUT_SECONDS: Final = 5.0
"""How long a primary's node waits for its secondaries after an unseal. It then serves without their response."""

_STARTUP_RETRY_SECONDS: Final = 0.25


class Announcer:
    """Exchanges each site's description of itself (`SiteStatus`) with the other sites."""

    def __init__(self, context: SiteContext, client: LinkClient) -> None:
        self._context = context
        self._store = context.store
        self._client = client
        self._startup_statuses: list[tuple[Link, SiteStatus]] = []

    @property
    def has_found_newer_primary(self) -> bool:
        """Return whether the startup query found a newer primary, and this site has not been fenced yet."""
        state = self._store.state
        peer_keys = {link.peer_keys for link in state.links.values()}
        return any(
            link.peer_keys in peer_keys and is_superseded(state, site_status)
            for link, site_status in self._startup_statuses
        )

    async def query_at_startup(self) -> None:
        """Collect the statuses of the other sites, so that a node never serves as a primary that was replaced."""
        self._startup_statuses = []
        with suppress(TimeoutError):
            async with asyncio.timeout(STARTUP_TIMEOUT_SECONDS):
                await asyncio.gather(*map(self._query_until_responded, self._store.state.active_links))

    async def fence_if_superseded(self) -> None:
        """Fence this site if the startup query found a newer primary. Call it before the active node's tasks start."""
        for link, site_status in self._startup_statuses:
            if is_superseded(self._store.state, site_status):
                await apply_peer_status(self._context, link, site_status)
        self._startup_statuses = []

    async def run(self) -> None:
        """Announce this site over every link while it is the primary or demoted, until replication is disabled."""
        while self._store.state.is_enabled:
            if self._store.state.phase in {Phase.RUNNING, Phase.DEMOTED}:
                await asyncio.gather(*map(self._announce, self._store.state.active_links))
            if self._store.state.needs_resend and self._store.state.phase is Phase.RUNNING:
                # Secret sync destinations may still hold the values of lost writes.
                await resend_synced_secrets(self._context.namespaces)
                await self._store.write(replace(self._store.read_latest(), needs_resend=False))
            await asyncio.sleep(ANNOUNCE_INTERVAL_SECONDS)

    async def _query_until_responded(self, link: Link) -> None:
        while True:
            try:
                _, site_status = await self._client.call(link, Announce(), Acknowledgment, ANNOUNCE_TIMEOUT_SECONDS)
            except LinkFailed:
                await asyncio.sleep(_STARTUP_RETRY_SECONDS)
            else:
                self._startup_statuses.append((link, site_status))
                return

    async def _announce(self, link: Link) -> None:
        try:
            _, site_status = await self._client.call(link, Announce(), Acknowledgment, ANNOUNCE_TIMEOUT_SECONDS)
            await apply_peer_status(self._context, link, site_status)
            state = self._store.state
            if state.phase is Phase.RUNNING and site_status.offered_loss_report_id:
                if site_status.offered_loss_report_id != state.merged_loss_report_id:
                    await self._merge_loss_report(link)
                # Acknowledge the report, so that it is no longer offered. Otherwise a later primary would merge it
                # again, and the reports of two sites would replace each other forever.
                await self._client.call(
                    link, Announce(site_status.offered_loss_report_id), Acknowledgment, ANNOUNCE_TIMEOUT_SECONDS
                )
        except LinkFailed:
            return  # the link client has recorded the error for the replication status
        except (RequestError, StorageError) as error:
            _log.warning("cannot process the response of a replication peer", id=link.id, reason=str(error))

    async def _merge_loss_report(self, link: Link) -> None:
        response, _ = await self._client.call(link, LossReportRequest(), Acknowledgment)
        report = await replay_lost_revocations(self._context.namespaces, loss_report.decode(response.data))
        own_report = loss_report.read(self._context.barrier)
        report = replace(report, last_time=own_report.last_time, snapshot="", snapshot_node="")
        state = replace(self._store.read_latest(), merged_loss_report_id=report.id, needs_resend=True)
        await self._store.write(state, loss_report.build_records(report))
        _log.warning("loss report received", id=link.id, changes=len(report.changes), exact=report.is_exact)
