"""Find unreachable members through the `retry_join` targets, and respond to other members' queries.

See docs/design/consensus.md#address-changes.
"""

import asyncio
import base64
import ssl
import time
from collections.abc import Sequence
from typing import Any, Final

import msgspec
import structlog

from strongroom_cluster.network.address_query import (
    AddressMessageInvalid,
    AddressReport,
    decrypt_report,
    encrypt_queries,
    find_duplicates,
    respond_to_queries,
    select_hints,
)
from strongroom_cluster.network.identity import DUPLICATE_EVENT
from strongroom_cluster.raft.store import RaftStore
from strongroom_node.ha.cluster_ca import ClusterCAStore
from strongroom_node.ha.join.client import JoinUnavailable, request_address_report
from strongroom_node.ha.join.clouds.queries import CloudQuery
from strongroom_node.ha.join.targets import JoinTarget
from strongroom_node.ha.log_limiter import LogLimiter
from strongroom_node.sdk.errors import BadRequest
from strongroom_storage.aligned_timers import sleep_aligned
from strongroom_storage.errors import BarrierSealed

_log = structlog.get_logger("core.ha")

SEARCH_INTERVAL_SECONDS: Final = 2.0
LEADER_SEARCH_INTERVALS: Final = 5
"""A leader searches too, for members without `retry_join`. It does so less often, because most are merely down."""

QUERY_TIMEOUT_SECONDS: Final = 3.0
"""A search waits for all targets, to notice clones. This limits how long one target can delay it."""


class MemberLocator:
    """Passes address hints to the Raft transport. Only the leader changes stored addresses, after a member's echo."""

    def __init__(self, store: RaftStore, ca_store: ClusterCAStore, targets: Sequence[JoinTarget]) -> None:
        self._store = store
        self._ca_store = ca_store
        self.targets = targets
        self._own_report = AddressReport(store.settings.node_id, store.settings.address)
        self._tls_contexts: dict[int, ssl.SSLContext] = {}  # by target number
        self._log_limiter = LogLimiter(time.monotonic)

    def set_targets(self, targets: Sequence[JoinTarget]) -> None:
        """Replace the targets with the same ones, whose certificate files were reread."""
        self.targets = targets
        self._tls_contexts = {}  # a query in flight keeps the previous dictionary

    def handle_query(self, body: dict[str, Any]) -> dict[str, Any]:
        """Handle `sys/storage/raft/bootstrap/address`. Raises BadRequest."""
        try:
            queries = msgspec.convert(body.get("queries"), list[bytes])
            report = respond_to_queries(self._list_ca_keys(), queries, build_report=self._build_report)
        except ValueError, msgspec.ValidationError, AddressMessageInvalid, BarrierSealed:
            raise BadRequest("this node is sealed, or the query is not from a node of its cluster") from None
        return {"data": {"report": base64.b64encode(report).decode()}}

    async def run(self) -> None:
        """Search while a member is unreachable, unless this node follows a leader. Runs until cancelled."""
        log = self._store.log
        intervals = 0
        while True:
            await sleep_aligned(SEARCH_INTERVAL_SECONDS)
            intervals += 1
            if not self._list_unreachable_members() or self._store.participation.conflict:
                intervals = 0
                self._store.set_address_hints({})
            elif not log.is_membership_current or (log.is_active and intervals >= LEADER_SEARCH_INTERVALS):
                intervals = 0
                await self._search()

    async def _search(self) -> None:
        reports_by_target = await asyncio.gather(*map(self._query_target, range(len(self.targets))))
        reports = [report for target_reports in reports_by_target for report in target_reports]
        for node_id, addresses in find_duplicates([self._own_report, *reports]).items():
            self._log_limiter.log(_log.error, DUPLICATE_EVENT, node_id=node_id, addresses=",".join(addresses))
        stored_addresses = self._list_unreachable_members()
        hints = {
            node_id: address
            for node_id, address in select_hints(self._own_report, reports).items()
            if stored_addresses.get(node_id, address) != address
        }
        for node_id, address in hints.items():
            self._log_limiter.log(_log.info, "member found at a new address", node_id=node_id, address=address)
        self._store.set_address_hints(hints)

    async def _query_target(self, number: int) -> list[AddressReport]:
        target = self.targets[number]
        tls_contexts = self._tls_contexts
        if number not in tls_contexts:  # loading the system's CAs would delay heartbeats
            tls_contexts[number] = await asyncio.to_thread(target.create_tls_context)
        try:
            # A cloud's login and pages can take longer, and have their own timeout.
            async with asyncio.timeout(None if isinstance(target.query, CloudQuery) else QUERY_TIMEOUT_SECONDS):
                urls = await target.resolve_addresses(requires_ready=False)  # no pod is ready without a quorum
        except OSError as error:
            self._log_failure("auto_join", error)
            return []
        reports = await asyncio.gather(*(self._query_node(target, url, tls_contexts[number]) for url in urls))
        return [report for report in reports if report is not None]

    async def _query_node(self, target: JoinTarget, url: str, tls_context: ssl.SSLContext) -> AddressReport | None:
        try:
            ca_keys = self._list_ca_keys()
            queries = encrypt_queries(ca_keys, self._own_report.node_id)
            async with asyncio.timeout(QUERY_TIMEOUT_SECONDS):
                return decrypt_report(ca_keys, queries, await request_address_report(target, url, queries, tls_context))
        except (JoinUnavailable, AddressMessageInvalid, BarrierSealed, TimeoutError) as error:
            self._log_failure(url, error)
            return None

    def _log_failure(self, target: str, error: Exception) -> None:
        reason = str(error) or "the request timed out"
        self._log_limiter.log(_log.info, "no member found at a retry_join target", target=target, reason=reason)

    def _build_report(self, requester_id: str) -> AddressReport:
        if self._store.participation.conflict:
            raise AddressMessageInvalid("no member may dial this node")
        is_connected = requester_id in self._store.log.status().connected
        return msgspec.structs.replace(self._own_report, is_connected=is_connected)

    def _list_unreachable_members(self) -> dict[str, str]:
        log = self._store.log
        reachable = {self._own_report.node_id, *log.status().connected}
        return {node_id: address for node_id, address in log.members.addresses.items() if node_id not in reachable}

    def _list_ca_keys(self) -> list[bytes]:
        return [stored_ca.key for stored_ca in self._ca_store.all]
