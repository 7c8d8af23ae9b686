"""Receive the stall notices of other nodes on the cluster port.

While a node's event loop is blocked, a separate process, its stall reporter, sends these notices so that the other
nodes wait for it.
"""

import asyncio
from collections.abc import Callable
from typing import cast

from strongroom_cluster.stalls.notices import NOTICE_STRUCT, PROTOCOL
from strongroom_cluster.tls.certificates import CertificateInvalid, identify_peer, is_trusted
from strongroom_cluster.tls.credentials import NodeCredentials
from strongroom_cluster.tls.rejections import RejectionLog


class NoticeReceiver:
    """Holds one connection from each peer's stall reporter, and calls `on_notice` with the peer's ID and term."""

    def __init__(self, on_notice: Callable[[str, int], None], rejection_log: RejectionLog) -> None:
        self.on_notice = on_notice
        self.rejection_log = rejection_log
        self._transports: dict[str, asyncio.Transport] = {}

    @property
    def connected_peers(self) -> set[str]:
        """Return the IDs of the nodes whose reporter is connected."""
        return set(self._transports)

    def create_link(self) -> asyncio.Protocol:
        """Create the receiving end of a connection that the cluster listener has authenticated."""
        return _NoticeConnection(self)

    def apply_credentials(self, credentials: NodeCredentials) -> None:
        """Apply renewed credentials by closing the connections of peers whose CA is no longer trusted."""
        for transport in list(self._transports.values()):
            if not is_trusted(transport.get_extra_info("ssl_object"), credentials.trusted_cas):
                transport.abort()

    def close(self) -> None:
        """Close all connections."""
        for transport in list(self._transports.values()):
            transport.abort()

    # Called by the connections

    def register_connection(self, peer: str, transport: asyncio.Transport) -> None:
        """Register a peer's connection, and close its previous one."""
        previous = self._transports.get(peer)
        self._transports[peer] = transport
        if previous is not None:
            previous.abort()

    def unregister_connection(self, peer: str, transport: asyncio.Transport) -> None:
        """Unregister a closed connection."""
        if self._transports.get(peer) is transport:
            del self._transports[peer]


class _NoticeConnection(asyncio.Protocol):
    """A connection from a peer's reporter."""

    _transport: asyncio.Transport

    def __init__(self, owner: NoticeReceiver) -> None:
        self._owner = owner
        self._peer = ""
        self._partial_notice = b""

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        """Identify the peer from its verified certificate."""
        self._transport = cast("asyncio.Transport", transport)
        try:
            self._peer, _ = identify_peer(transport.get_extra_info("ssl_object"), {PROTOCOL: 1})
        except CertificateInvalid as error:
            self._owner.rejection_log.report_rejection(str(error), str(transport.get_extra_info("peername")))
            self._transport.abort()
        else:
            self._owner.register_connection(self._peer, self._transport)

    def data_received(self, data: bytes) -> None:
        """Pass on the last complete notice, which supersedes earlier ones."""
        data = self._partial_notice + data
        end = len(data) - len(data) % NOTICE_STRUCT.size
        self._partial_notice = data[end:]
        if end and self._peer:
            self._owner.on_notice(self._peer, NOTICE_STRUCT.unpack_from(data, end - NOTICE_STRUCT.size)[0])

    def connection_lost(self, exc: Exception | None) -> None:  # noqa: ARG002  -- the cause does not matter
        """Unregister from the receiver."""
        self._owner.unregister_connection(self._peer, self._transport)
