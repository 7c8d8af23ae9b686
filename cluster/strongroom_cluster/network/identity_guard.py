"""Keep copies of a member's machine off the cluster port, and exchange the messages of `identity.py`.

See docs/design/consensus.md#node-identity.
"""

import asyncio
import hashlib
import ssl
from collections import deque
from collections.abc import Awaitable, Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Any, Final, Protocol

import msgspec
import structlog

from strongroom_cluster.network.identity import (
    DUPLICATE_EVENT,
    PROTOCOL,
    REASONS,
    ClusterView,
    DatabaseUse,
    IdentityQuery,
    IdentityReport,
    LogPosition,
    PeerState,
    Verdict,
    judge_process,
)
from strongroom_cluster.tls.certificates import CertificateInvalid, claims_node_id, identify_peer
from strongroom_cluster.tls.credentials import NodeCredentials, create_tls_context
from strongroom_cluster.tls.dial import dial_peer
from strongroom_cluster.tls.rejections import RejectionLog
from strongroom_storage.crypto.entropy import random_bytes

_log = structlog.get_logger("strongroom.transport")

QUERY_TIMEOUT_SECONDS: Final = 1.0
"""Below the time for which a dialer waits for a greeting, because its connection is held during the query."""

REPORT_CACHE_SECONDS: Final = 1.0
"""A rejected copy may dial ten times a second, and each query costs the member a handshake."""

KNOWN_COPIES_MAX: Final = 256
"""Enough for several copies of each member, whose every restart generates another certificate."""

LOG_INTERVAL_SECONDS: Final = 60.0
_RETRY_DELAY_SECONDS: Final = 0.05
_NONCE_BYTES: Final = 16


def compute_fingerprint(tls: ssl.SSLObject) -> str:
    """Return the fingerprint of the peer's certificate."""
    return hashlib.sha256(tls.getpeercert(binary_form=True) or b"").hexdigest()


class SharedLog(Protocol):
    """A log in a database. A cluster on a copy of that database has the same CA, so certificates cannot exclude it."""

    async def is_node_connected(self, node_id: str) -> bool | None:
        """Return whether a node with this ID uses this node's database, or None if the database does not respond."""

    def record_peer_position(self, peer: str, position: LogPosition) -> None:
        """Record a member's position."""

    def report_position(self) -> LogPosition:
        """Return this node's position, on which a peer may then rely."""

    def report_database_use(self) -> DatabaseUse:
        """Return which server this node follows, and in which term."""


class IdentityGuard:
    """Decides whether a connection comes from a member or its copy, and responds to the queries of other nodes.

    `get_addresses` returns the stored addresses by node ID. With Raft, `get_view` and `get_peer_state` supply the rest.
    With a database, `shared_log` does.
    """

    def __init__(
        self,
        node_id: str,
        get_addresses: Callable[[], Mapping[str, str]],
        *,
        get_view: Callable[[], ClusterView] = ClusterView,
        get_peer_state: Callable[[str], PeerState] = lambda _peer: PeerState(),
        shared_log: SharedLog | None = None,
        timeout_seconds: float = QUERY_TIMEOUT_SECONDS,
    ) -> None:
        self.duplicate_count = 0
        """How many times a copy has contacted this node."""
        self.timeout_seconds = timeout_seconds
        self._node_id = node_id
        self._get_addresses = get_addresses
        self._get_view = get_view
        self._get_peer_state = get_peer_state
        self._shared_log = shared_log
        self._rejection_log = RejectionLog()
        self._context: ssl.SSLContext | None = None
        self._fingerprint = ""
        self._own_fingerprints: set[str] = set()  # one for each unseal and change of the CAs
        self._own_nonces: set[str] = set()  # of the queries in flight
        self._accepted: dict[str, str] = {}  # the latest accepted fingerprint of each member
        self._known_copies: deque[str] = deque(maxlen=KNOWN_COPIES_MAX)  # their fingerprints
        self._outdated_logs: deque[tuple[str, int | None]] = deque(maxlen=KNOWN_COPIES_MAX)  # fingerprint, last index
        self._connections: dict[asyncio.Transport, tuple[str, str]] = {}  # accepted, with ID and fingerprint
        self._reports: dict[tuple[str, str, bool], asyncio.Future[IdentityReport | None]] = {}
        self._logged_at: dict[str, float] = {}
        self._tasks: set[asyncio.Future[Any]] = set()

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Use a new certificate and CAs. Earlier ones remain this node's own, because connections outlive them."""
        self._context = create_tls_context(credentials, is_server=False, protocols=(PROTOCOL,))
        certificate = ssl.PEM_cert_to_DER_cert(credentials.certificate.decode("ascii"))
        self._fingerprint = hashlib.sha256(certificate).hexdigest()
        self._own_fingerprints.add(self._fingerprint)

    async def close(self) -> None:
        """Cancel the queries and responses in progress, and forget the peers."""
        tasks = list(self._tasks)
        for task in tasks:
            task.cancel()
        for cache in (self._accepted, self._connections, self._reports):
            cache.clear()
        await asyncio.gather(*tasks, return_exceptions=True)

    def _start_task[Result](self, awaitable: Awaitable[Result]) -> asyncio.Future[Result]:
        task = asyncio.ensure_future(awaitable)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    # Admitting connections

    def admit(self, transport: asyncio.Transport, *, is_raft_link: bool) -> bool | Awaitable[bool]:
        """Return whether to accept an authenticated connection, or an awaitable if that needs a query."""
        tls = transport.get_extra_info("ssl_object")
        try:
            peer, _ = identify_peer(tls, {tls.selected_alpn_protocol(): 1})
        except CertificateInvalid:
            return True  # each protocol rejects and logs this
        fingerprint = compute_fingerprint(tls)
        if peer not in self._get_addresses() and self._shared_log is None:
            return True  # each protocol has its own rule for non-members
        if not is_raft_link and self._accepted.get(peer) == fingerprint:
            self._track_connection(transport, peer, fingerprint)
            return True
        return self._verify_connection(transport, peer, fingerprint, is_raft_link=is_raft_link)

    async def _verify_connection(
        self, transport: asyncio.Transport, peer: str, fingerprint: str, *, is_raft_link: bool
    ) -> bool:
        remote_address = transport.get_extra_info("peername")
        if self._shared_log is not None and not (is_connected := await self._shared_log.is_node_connected(peer)):
            reason = "the database does not respond" if is_connected is None else "the peer does not use this database"
            self._rejection_log.report_rejection(reason, peer)
            return False
        verdict = await self._judge(peer, fingerprint, is_raft_link=is_raft_link)
        if transport.is_closing():
            return False
        if verdict.is_accepted:
            # A sealed member holds its lock in the database, but cannot contest a copy with its ID.
            if self._shared_log is None or verdict is Verdict.CONFIRMED or peer not in self._get_addresses():
                self._accepted[peer] = fingerprint
            self._track_connection(transport, peer, fingerprint)
        elif verdict.is_copy:
            self._report_duplicate(peer, verdict, remote_address)
        return verdict.is_accepted

    def _track_connection(self, transport: asyncio.Transport, peer: str, fingerprint: str) -> None:
        self._connections = {other: owner for other, owner in self._connections.items() if not other.is_closing()}
        self._connections[transport] = (peer, fingerprint)

    async def _judge(
        self, peer: str, fingerprint: str, *, is_raft_link: bool = False, last_index: int | None = None
    ) -> Verdict:
        if peer == self._node_id:  # after a swap of addresses, a node may dial itself
            return Verdict.CONFIRMED if fingerprint in self._own_fingerprints else Verdict.DUPLICATE
        if peer not in self._get_addresses():
            return Verdict.UNCONTESTED
        key = (peer, fingerprint, is_raft_link)
        if key not in self._reports:
            self._reports[key] = self._start_task(self._query_member(key))
        report = await asyncio.shield(self._reports[key])
        state = self._get_peer_state(peer)
        is_known_copy = fingerprint in self._known_copies
        return judge_process(
            fingerprint, report, state, is_raft_link=is_raft_link, last_index=last_index, is_known_copy=is_known_copy
        )

    async def _query_member(self, key: tuple[str, str, bool]) -> IdentityReport | None:
        """Query a member's stored address, and close the connections of any other process with its ID."""
        peer, fingerprint, is_raft_link = key
        connections = {transport: owner[1] for transport, owner in self._connections.items() if owner[0] == peer}
        address = self._get_addresses().get(peer, "")
        try:
            report = await self.query(peer, address, fingerprints=tuple({fingerprint, *connections.values()}))
        except Exception:
            self._reports.pop(key, None)  # a cached error would reject the member until it restarts
            raise
        if report is not None and is_raft_link:  # with a database, a copy cannot take over the log
            with suppress(ValueError):
                self._known_copies.remove(fingerprint)
            if fingerprint not in report.fingerprints:
                self._known_copies.append(fingerprint)
        if report is not None:
            for transport, other_fingerprint in connections.items():
                if other_fingerprint not in report.fingerprints and not transport.is_closing():
                    transport.abort()
        if report is not None and report.is_dialing:  # that says nothing about a later connection
            self._reports.pop(key, None)
        else:
            asyncio.get_running_loop().call_later(REPORT_CACHE_SECONDS, self._reports.pop, key, None)
        return report

    def _report_duplicate(self, peer: str, verdict: Verdict, remote_address: tuple[str, int] | None) -> None:
        self.duplicate_count += 1
        now = asyncio.get_running_loop().time()
        if peer not in self._logged_at or now - self._logged_at[peer] >= LOG_INTERVAL_SECONDS:
            self._logged_at[peer] = now
            _log.error(
                DUPLICATE_EVENT,
                node_id=peer,
                member_address=self._get_addresses().get(peer, ""),
                rejected_host=remote_address[0] if remote_address else "",
                reason=REASONS[verdict],
            )

    # Queries

    async def query(
        self,
        peer: str,
        address: str,
        *,
        fingerprints: tuple[str, ...] = (),
        last_index: int | None = None,
        position: LogPosition | None = None,
        timeout_seconds: float | None = None,
    ) -> IdentityReport | None:
        """Query the node at `address`. Return None unless a node with the ID `peer` responds in time."""
        if peer == self._node_id:
            fingerprints = (self._fingerprint,)
        query = IdentityQuery(random_bytes(_NONCE_BYTES).hex(), fingerprints, last_index, position)
        needs_second_query = (last_index is not None or position is not None) and peer != self._node_id
        self._own_nonces.add(query.nonce)
        try:
            async with asyncio.timeout(timeout_seconds or self.timeout_seconds * (2 if needs_second_query else 1)):
                while True:
                    with suppress(ConnectionResetError):  # a listener limits its handshakes
                        return await self._exchange(peer, address, query)
                    await asyncio.sleep(_RETRY_DELAY_SECONDS)
        except OSError, ValueError, msgspec.DecodeError, CertificateInvalid:
            return None
        finally:
            self._own_nonces.discard(query.nonce)

    async def _exchange(self, peer: str, address: str, query: IdentityQuery) -> IdentityReport | None:
        reader, writer = await _connect(address, self._context)
        try:
            tls = writer.get_extra_info("ssl_object")
            if tls is None or identify_peer(tls, {PROTOCOL: 1})[0] != peer:
                return None
            writer.write(msgspec.json.encode(query) + b"\n")
            return msgspec.json.decode(await reader.readline(), type=IdentityReport)
        finally:
            _abort(writer)

    async def is_id_claimed_at(self, address: str) -> bool:
        """Return whether another process presents this node's ID at `address`. The result is not authenticated.

        A copy that was taken before a rotation of the CA cannot complete a handshake with its original.
        """
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.verify_mode = ssl.CERT_NONE  # nothing is sent
        try:
            async with asyncio.timeout(self.timeout_seconds):
                _, writer = await _connect(address, context)
        except OSError, ValueError:
            return False
        tls = writer.get_extra_info("ssl_object")
        _abort(writer)
        if tls is None or compute_fingerprint(tls) in self._own_fingerprints:
            return False
        return claims_node_id(tls.getpeercert(binary_form=True) or b"", self._node_id)

    # Responses

    def create_link(self) -> asyncio.Protocol:
        """Create the responding end of a connection that the cluster listener has authenticated."""

        def start_responding(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            # Abort in a callback, because the task may be canceled before it starts.
            self._start_task(self._respond(reader, writer)).add_done_callback(lambda _task: _abort(writer))

        return asyncio.StreamReaderProtocol(asyncio.StreamReader(), start_responding)

    async def _respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        if writer.is_closing():
            return
        tls, remote_address = writer.get_extra_info("ssl_object"), writer.get_extra_info("peername")
        with suppress(OSError, ValueError, msgspec.DecodeError, CertificateInvalid):
            peer, _ = identify_peer(tls, {PROTOCOL: 1})
            fingerprint = compute_fingerprint(tls)
            async with asyncio.timeout(3 * self.timeout_seconds):
                query = msgspec.json.decode(await reader.readline(), type=IdentityQuery)
                report = await self._build_report(peer, fingerprint, query)
                # The member's own log may have grown since it sent the query. Only a copy repeats the same index.
                if report.verdict is Verdict.OUTDATED and (fingerprint, query.last_index) not in self._outdated_logs:
                    self._outdated_logs.append((fingerprint, query.last_index))
                elif report.verdict.is_copy:
                    self._report_duplicate(peer, report.verdict, remote_address)
                if not writer.is_closing():
                    writer.write(msgspec.json.encode(report) + b"\n")
                    await reader.read(1)  # until the sender has read the report, and closes

    async def _build_report(self, peer: str, fingerprint: str, query: IdentityQuery) -> IdentityReport:
        is_own_query = query.nonce in self._own_nonces
        if query.last_index is None or peer not in self._get_addresses():
            verdict = Verdict.UNCONTESTED
        elif peer == self._node_id:
            verdict = Verdict.CONFIRMED if is_own_query else Verdict.DUPLICATE
        else:
            verdict = await self._judge(peer, fingerprint, last_index=query.last_index)
        fingerprints = frozenset(self._own_fingerprints.intersection(query.fingerprints))
        is_dialing = self._get_peer_state(peer).is_dialed
        position = await self._exchange_positions(peer, fingerprint, query.position)
        database = None if self._shared_log is None else self._shared_log.report_database_use()
        return IdentityReport(is_own_query, fingerprints, is_dialing, verdict, self._get_view(), position, database)

    async def _exchange_positions(
        self, peer: str, fingerprint: str, position: LogPosition | None
    ) -> LogPosition | None:
        """Return this node's position, unless the peer is known to belong to another cluster.

        A position that is ahead stops its receiver, so this node records only that of a proven member.
        """
        if position is None or self._shared_log is None:
            return None
        is_member = self._accepted.get(peer) == fingerprint
        if not is_member:
            is_connected, verdict = await asyncio.gather(
                self._shared_log.is_node_connected(peer), self._judge(peer, fingerprint)
            )
            if is_connected is False or verdict.is_copy:
                return None
            is_member = bool(is_connected) and verdict is Verdict.CONFIRMED
        if is_member:
            self._shared_log.record_peer_position(peer, position)
        return self._shared_log.report_position()


async def _connect(address: str, context: ssl.SSLContext | None) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
    return await dial_peer(address, partial(asyncio.open_connection, ssl=context, server_hostname="strongroom"))


def _abort(writer: asyncio.StreamWriter) -> None:
    with suppress(AttributeError):  # asyncio cannot abort a TLS transport that is already closed
        writer.transport.abort()
