"""Join a cluster, at an operator's request or through `retry_join`. `SealManager` does the steps that need the seal."""

import asyncio
import time
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import TYPE_CHECKING, Any, Final

import structlog

from strongroom_cluster.formats import LATEST_FORMAT
from strongroom_cluster.network.join import JoinCandidate
from strongroom_cluster.raft.store import RaftStore
from strongroom_node.core.background import LoopSupervisor
from strongroom_node.core.ceremonies.bodies import JoinBody, parse_body
from strongroom_node.ha.join.client import JoinClient, JoinUnavailable
from strongroom_node.ha.join.clouds.queries import AWSQuery, CloudQuery, GCEQuery
from strongroom_node.ha.join.pending_member import PendingMember
from strongroom_node.ha.join.queries import PodQuery, list_auto_join_warnings
from strongroom_node.ha.join.targets import API_PORT, JoinTarget
from strongroom_node.ha.log_limiter import LogLimiter
from strongroom_node.sdk.errors import BadRequest, RequestError
from strongroom_storage.crypto.secret import SecretBytes
from strongroom_storage.seal.errors import SealConfigInvalid, SealRefused, SealUnavailable, UnwrapFailed

if TYPE_CHECKING:
    from strongroom_node.core.ceremonies import SealManager

_log = structlog.get_logger("core.ha")

REMOVED_MESSAGE: Final = "this node was removed from its cluster; to rejoin, it needs an empty storage directory"

RETRY_INTERVAL_SECONDS: Final = 2.0
"""The delay between join attempts, as in Vault."""

CLOUD_QUERIES_MAX: Final = 8
"""The different queries that join requests may run. Each has its own cache and backoff, so without a limit, callers
could exhaust the rate limit of the whole cloud account."""

RETRIED_REQUESTS_MAX: Final = 8
"""The different join requests that are retried at once: more than the voters of a cluster. They need no token, so a
further one replaces the oldest. `retry_join` does not count."""

_RETRYABLE_ERRORS: Final = (
    JoinUnavailable,
    RequestError,
    UnwrapFailed,
    SealUnavailable,
    SealRefused,
    SealConfigInvalid,
)
"""The errors after which a join may be retried."""


@dataclass(frozen=True, slots=True)
class _JoinRequest:
    targets: Sequence[JoinTarget]
    non_voter: bool
    client: JoinClient = field(compare=False)


class ClusterJoiner:
    """Obtains an invitation (a member's response to a join request) and passes it to the `SealManager`.

    `is_removed` returns whether this node was removed from its cluster.
    """

    def __init__(self, store: RaftStore, seal_manager: SealManager, is_removed: Callable[[], bool]) -> None:
        self._store = store
        self._seal_manager = seal_manager
        self._is_removed = is_removed
        self._retry_tasks = LoopSupervisor()
        self._log_limiter = LogLimiter(time.monotonic)
        self._cloud_queries: set[CloudQuery] = set()
        self._retried_requests: deque[_JoinRequest] = deque(maxlen=RETRIED_REQUESTS_MAX)

    async def join(self, targets: Sequence[JoinTarget], *, non_voter: bool, should_retry: bool) -> bool:
        """Request to join a cluster. Return True once a member has responded, or if this node is initialized.

        With `should_retry`, a failed attempt is retried in the background, and the result is also True. Raises
        BadRequest or Unavailable. A node that was removed from its cluster raises BadRequest.
        """
        if self._seal_manager.is_initialized:
            if self._seal_manager.is_sealed and self._is_removed():
                raise BadRequest(REMOVED_MESSAGE)
            return True
        for target in targets:
            if isinstance(query := target.validate().query, CloudQuery):
                self._admit_cloud_query(query)
                if warnings := list_auto_join_warnings(target.discovery):
                    self._log_limiter.log(_log.warning, "join request has a key without effect", warning=warnings[0])
            elif isinstance(query, PodQuery) and query.kubeconfig:  # its tokenFile could send any file to its server
                raise BadRequest("a join request cannot name a kubeconfig; set auto_join in retry_join")
        client = self._create_client(targets, non_voter=non_voter)
        try:
            await self._request_and_accept_invitation(client)
        except _RETRYABLE_ERRORS as error:
            if should_retry:
                self._retry_request(_JoinRequest(targets, non_voter, client))
            elif any(isinstance(target.query, CloudQuery | PodQuery) for target in targets):
                # The caller has no token, and the cause names machines, pods, this machine's role or its files.
                self._log_limiter.log(_log.warning, "join failed", reason=str(error))
                raise BadRequest("failed to join raft cluster: the node's log has the cause") from error
            else:
                raise BadRequest(f"failed to join raft cluster: {error}") from error
        return True

    def _retry_request(self, request: _JoinRequest) -> None:
        """Retry a request in the background. Each loop serves one position of the queue, so none is ever canceled."""
        if request in self._retried_requests:
            self._retried_requests.remove(request)
            self._retried_requests.append(request)
            return
        position = len(self._retried_requests)
        self._retried_requests.append(request)
        if position < RETRIED_REQUESTS_MAX:
            self._start_loop(lambda: self._retried_requests[position].client)
        else:
            self._log_limiter.log(_log.warning, "too many join requests; the oldest is no longer retried")

    def _admit_cloud_query(self, query: CloudQuery) -> None:
        """Raise BadRequest if a caller without a token must not run a query."""
        advice = "set auto_join in retry_join"
        if isinstance(query, AWSQuery) and query.endpoint and not query.has_keys:  # it would get our session token
            raise BadRequest(
                "endpoint in a join request needs access_key_id and secret_access_key; to use the machine's"
                f" credentials, {advice}"
            )
        if isinstance(query, GCEQuery) and query.credentials_file:  # it could name any key here, or a pipe that blocks
            raise BadRequest(f"a join request cannot name a credentials_file; {advice}")
        if len(self._cloud_queries | {query}) > CLOUD_QUERIES_MAX:
            raise BadRequest(
                f"this node has tried {CLOUD_QUERIES_MAX} different cloud queries; restart it, or {advice}"
            )
        self._cloud_queries.add(query)

    async def handle_join_request(self, body: object) -> dict[str, Any]:
        """Handle `sys/storage/raft/join`. Raises BadRequest or Unavailable."""
        join_body = parse_body(JoinBody, body)
        target = JoinTarget(
            api_address=join_body.leader_api_addr,
            tls_server_name=join_body.leader_tls_servername,
            ca_certificate=join_body.leader_ca_cert,
            client_certificate=join_body.leader_client_cert,
            client_key=SecretBytes(join_body.leader_client_key.encode()),
            discovery=join_body.auto_join,
            scheme=join_body.auto_join_scheme or "https",
            port=join_body.auto_join_port or API_PORT,
        )
        return {"joined": await self.join((target,), non_voter=join_body.non_voter, should_retry=join_body.retry)}

    def start(self, targets: Sequence[JoinTarget], *, non_voter: bool) -> None:
        """Retry joining in the background until this node is a member."""
        client = self._create_client(targets, non_voter=non_voter)
        self._start_loop(lambda: client)

    def _start_loop(self, get_client: Callable[[], JoinClient]) -> None:
        self._seal_manager.is_joining = True
        self._retry_tasks.start("joining", lambda: self._retry_join(get_client))

    async def stop(self) -> None:
        """Stop retrying."""
        await self._retry_tasks.stop()

    def _create_client(self, targets: Sequence[JoinTarget], *, non_voter: bool) -> JoinClient:
        settings = self._store.settings
        return JoinClient(JoinCandidate(settings.node_id, settings.address, non_voter, LATEST_FORMAT), targets)

    async def _request_and_accept_invitation(self, client: JoinClient) -> None:
        invitation = await client.request_invitation()
        self._log_limiter.log(
            _log.info, "join invitation received", address=invitation.address, seal=invitation.seal_kind
        )
        await self._seal_manager.accept_invitation(PendingMember(client, invitation, self._store))

    async def _retry_join(self, get_client: Callable[[], JoinClient]) -> None:
        while not self._seal_manager.is_initialized:
            try:
                await self._request_and_accept_invitation(get_client())
            except _RETRYABLE_ERRORS as error:
                self._log_limiter.log(_log.info, "join failed; retrying", reason=str(error))
                await asyncio.sleep(RETRY_INTERVAL_SECONDS)
