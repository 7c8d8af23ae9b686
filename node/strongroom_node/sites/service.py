"""The replication service: assembles the replication components, and follows the node's lifecycle."""

import asyncio
import math
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final

import msgspec
from msgspec import msgpack

from strongroom_node.core.ceremonies import SealManager
from strongroom_node.core.ceremonies.generate_root import GenerateRoot
from strongroom_node.ha.forwarder import KIND_FIELD
from strongroom_node.sdk.errors import RequestError, Sealed, Unavailable
from strongroom_node.sdk.response import EncodedResponse
from strongroom_node.sites import status
from strongroom_node.sites.admission import CoreSiteGate
from strongroom_node.sites.announcer import Announcer
from strongroom_node.sites.context import LinkStatus, SiteContext
from strongroom_node.sites.host import BackgroundLoop, NodeLifecycle
from strongroom_node.sites.link_client import LinkClient, LinkFailed, LinkRejected
from strongroom_node.sites.link_server import LinkServer
from strongroom_node.sites.messages import MEDIA_TYPE, Acknowledgment, UsageReport
from strongroom_node.sites.receiver import LogReceiver
from strongroom_node.sites.sender import LogSender
from strongroom_node.sites.state import Phase, SiteState
from strongroom_node.watch.indexes import compute_site_offset
from strongroom_storage.errors import CommitUnknown, StorageError

LINK_KIND: Final = "site-link"
"""The kind of message with which a standby forwards another site's request to the active node."""

STATUS_KIND: Final = "site-status"
"""The kind of message with which a standby requests the `ActiveStatus` from the active node."""

STATUS_INTERVAL_SECONDS: Final = 0.25
"""How often a secondary's standby queries the active node for the lag. The interval adds to the standby's lag."""

STATUS_TIMEOUT_SECONDS: Final = 2.0

REKEY_WARNING: Final = (
    "A rekey does not replace the keys of replication links, with which a former node can obtain all later data and"
    ' keys. To lock such a node out: first run "replication unlink" (primary/revoke-secondary), then rekey the primary'
    ' and the secondary, and then run "replication link" (secondary/update-primary).'
)


class ActiveStatus(msgspec.Struct):
    """The replication status that only the active node has, because it alone communicates with the other sites."""

    lag_seconds: float
    last_error: str = msgspec.field(name="problem")
    link_statuses: dict[str, LinkStatus] = msgspec.field(name="contacts")


class ReplicationService:
    """Runs replication between sites (clusters) on one node."""

    def __init__(self, context: SiteContext, seal_manager: SealManager, lifecycle: NodeLifecycle) -> None:
        """Construct the components without reading or starting anything."""
        self.context = context
        self.store = context.store
        self._lifecycle = lifecycle
        self._watchers = context.namespaces.node.watchers
        self.client = LinkClient(context)
        self.receiver = LogReceiver(context, self.client)
        self._sender = LogSender(context)
        self._server = LinkServer(context, self._sender)
        self._announcer = Announcer(context, self.client)
        self._is_secondary = asyncio.Event()
        self.gate = gate = CoreSiteGate(context, self._announcer, seal_manager.access)
        self.operation_tokens = GenerateRoot(
            seal_manager.key_store, gate.create_operation_token, gate.revoke_operation_token
        )
        seal_manager.rekey.add_warning_source(self._list_rekey_warnings)
        self.store.on_changed.append(self._on_state_changed)
        context.node_store.log.after_apply(self.store.refresh)
        context.namespaces.node.metrics.collectors.append(partial(status.collect_metrics, context))

    # --- lifecycle

    def on_unsealed(self) -> None:
        """Load the site's replication role before any request is handled.

        A primary delays requests until `query_other_sites` returns.
        """
        self.context.caught_up_at = -math.inf
        self.context.unseal_time = self.context.now()
        self.store.reload()
        self.gate.set_starting(is_starting=self.store.state.phase is Phase.RUNNING)

    def is_confirmed_primary(self) -> bool:
        """Return whether this site may write the shared records: it is no secondary, and was not found replaced."""
        is_unconfirmed = self.gate.is_starting or self._announcer.has_found_newer_primary
        return not (is_unconfirmed or self.store.read_latest().is_secondary)

    async def query_other_sites(self) -> None:
        """Find out whether another site was promoted while this node was sealed."""
        try:
            if self.gate.is_starting:
                await self._announcer.query_at_startup()
        finally:
            self.gate.set_starting(is_starting=False)

    async def on_became_active(self) -> None:
        """Store the statuses that `query_other_sites` received.

        They may change this site's replication role, which determines the background tasks that are started next.
        """
        self.store.refresh()
        await self._announcer.fence_if_superseded()

    def get_loops_while_active(self) -> Mapping[str, BackgroundLoop]:
        """Return the active node's background tasks for the site's role."""
        state = self.store.state
        loops: dict[str, BackgroundLoop] = {"site announcer": self._announcer.run} if state.is_enabled else {}
        return loops | ({"site receiver": self.receiver.run} if state.is_secondary else {})

    def on_duties_stopped(self) -> None:
        """Abort the snapshot transfers to other sites, because the active node's background tasks have stopped."""
        self._sender.close()

    async def close(self) -> None:
        """Drop the connections, link keys, link sessions and key shares, because the node is being sealed."""
        self.gate.is_starting = False
        self.operation_tokens.reset()
        self._sender.close()
        self._server.invalidate_replay_nonces()
        self.context.load_keys.cache_clear()
        try:
            await self.client.close()
        finally:
            self.store.unload()
            self._drop_link_sessions()

    def _drop_link_sessions(self) -> None:
        self._server.drop_sessions()
        self.client.drop_sessions()

    def _list_rekey_warnings(self) -> list[str]:
        return [REKEY_WARNING] if self.store.state.active_links else []

    def _on_state_changed(self, previous: SiteState) -> None:
        state = self.store.state
        context = self.context
        self._drop_link_sessions()  # no session outlives the link or the role under which it started
        context.history.retain(state.keep_log_bytes if state.is_enabled else 0)
        # The offset is added to watch indexes, so that those of different sites differ.
        self._watchers.site_offset = compute_site_offset(context.site_id) if state.is_enabled else 0
        if state.is_secondary:
            self._is_secondary.set()
        else:
            self._is_secondary.clear()
        upstream = state.links.get(state.upstream)
        previous_upstream = previous.links.get(previous.upstream)
        if (upstream and upstream.peer_keys) != (previous_upstream and previous_upstream.peer_keys):
            context.caught_up_at = -math.inf
            self.receiver.reset()
        if state.mode != previous.mode and self._lifecycle.is_tracking_leadership:
            self.operation_tokens.reset()
            if state.is_secondary or previous.is_secondary:
                self._lifecycle.on_role_changed()
            elif state.is_enabled and self._lifecycle.is_active:
                self._lifecycle.ensure_duty("site announcer", self._announcer.run)

    # --- other sites

    async def handle_link_message(self, message: bytes) -> EncodedResponse:
        """Respond to another site's request on the active node, or pass it on to that node."""
        forwarder = self.context.cluster.forwarder
        if self.store.barrier.is_sealed:
            raise Sealed
        if forwarder is not None and not self._lifecycle.is_active:
            await forwarder.obtain_read_index()
            self._server.find_link(message)  # reject unknown links here, to keep that load off the active node
            return await forwarder.send({KIND_FIELD: LINK_KIND}, message)
        return await self.handle_forwarded_link_message(message)

    async def handle_forwarded_link_message(self, message: bytes) -> EncodedResponse:
        """Respond to another site's request on the active node."""
        return EncodedResponse(200, await self._server.handle(message), MEDIA_TYPE)

    async def send_usage(self, namespace_id: str, chunk: bytes) -> None:
        """Send a secondary's usage counters to the primary. Raises Unavailable or CommitUnknown."""
        state = self.store.state
        if state.phase is not Phase.STREAMING or self.context.lag_seconds > status.CONTACT_TIMEOUT_SECONDS:
            raise Unavailable("the primary is unreachable")
        try:
            await self.client.call(state.links[state.upstream], UsageReport(namespace_id, chunk), Acknowledgment)
        except LinkRejected:
            raise
        except LinkFailed as error:
            raise CommitUnknown("the primary did not confirm the usage counters") from error

    # --- status

    async def read_status(self) -> dict[str, Any]:
        """Return the site's status. A standby first fetches the `ActiveStatus`, if the active node is reachable."""
        if self.store.state.is_enabled:
            await self._fetch_active_status()
        return status.build_status(self.context)

    def encode_active_status(self) -> EncodedResponse:
        """Respond to a standby's request for the status."""
        context = self.context
        return EncodedResponse(
            200, msgpack.encode(ActiveStatus(context.lag_seconds, context.last_error, context.link_statuses))
        )

    async def track_lag(self) -> None:
        """On a secondary's standby, poll the active node for the replication lag until canceled."""
        while True:
            await self._is_secondary.wait()
            await self._fetch_active_status()
            await asyncio.sleep(STATUS_INTERVAL_SECONDS)

    async def _fetch_active_status(self) -> None:
        context = self.context
        forwarder = self.context.cluster.forwarder
        sent_at = time.monotonic()
        if forwarder is None or self._lifecycle.is_active:
            return
        with suppress(RequestError, StorageError, TimeoutError):
            async with asyncio.timeout(STATUS_TIMEOUT_SECONDS):
                response = await forwarder.send({KIND_FIELD: STATUS_KIND}, b"")
                await forwarder.obtain_read_index()  # catch up, so that the active node's lag holds for this node too
            if response.status == 200:
                active = msgpack.decode(response.body, type=ActiveStatus)
                context.caught_up_at = max(context.caught_up_at, sent_at - active.lag_seconds)
                context.last_error = active.last_error
                context.link_statuses = active.link_statuses
