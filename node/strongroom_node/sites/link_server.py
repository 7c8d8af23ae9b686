"""Authenticate the requests of other sites on the active node, and dispatch them."""

import hashlib
import hmac
import time
from collections import deque
from functools import partial
from typing import Final

import msgspec
import structlog
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.errors import ClusterError
from strongroom_cluster.shipping.envelope import REQUEST, RESPONSE, SESSION_VERSION, EnvelopeInvalid, read_header
from strongroom_cluster.shipping.session import KeyAgreement, SessionCache
from strongroom_node.sdk.errors import BadRequest, RequestTooLarge, Unavailable
from strongroom_node.sites import loss_report
from strongroom_node.sites.context import SiteContext, run_in_thread_if_large
from strongroom_node.sites.fencing import apply_peer_status
from strongroom_node.sites.link_client import NONCE_BYTES
from strongroom_node.sites.messages import (
    REQUEST_BYTES_MAX,
    SESSION_REQUESTS,
    Acknowledgment,
    Activate,
    Announce,
    CopyRequest,
    LinkRequest,
    LinkResponse,
    LossReportRequest,
    Pull,
    Rejection,
    ResponseBody,
    SiteStatus,
    UsageReport,
    explain_outdated_site,
)
from strongroom_node.sites.sender import LogSender
from strongroom_node.sites.state import Link, Phase
from strongroom_storage.crypto.aead import KEY_BYTES
from strongroom_storage.crypto.entropy import random_bytes

_log = structlog.get_logger("replication")

REPLAY_NONCES_MAX: Final = 64
"""Maximum number of unused anti-replay nonces per link. Each node of the other site holds at most a few."""

UNKNOWN_LINK: Final = "unknown replication link: its activation token is invalid or was revoked"
TOKEN_USED: Final = "the activation token has already been used"

_decode_request: Final = msgpack.Decoder(LinkRequest).decode


class LinkServer:
    """Handles the requests that other sites send over any replication link."""

    def __init__(self, context: SiteContext, sender: LogSender) -> None:
        self._context = context
        self._sender = sender
        self._replay_nonces: dict[bytes, deque[bytes]] = {}
        self._sessions = SessionCache()

    def find_link(self, message: bytes) -> tuple[Link, bytes]:
        """Return the link that a message is addressed to, and the sender's public keys.

        Raises BadRequest or RequestTooLarge.
        """
        if len(message) > REQUEST_BYTES_MAX:
            raise RequestTooLarge(f"the replication message exceeds the limit of {REQUEST_BYTES_MAX} bytes")
        try:
            receiver, sender = read_header(message)
        except EnvelopeInvalid as error:
            raise BadRequest(str(error)) from error
        link = next((link for link in self._context.store.state.links.values() if link.public_keys == receiver), None)
        if link is None:
            raise BadRequest(UNKNOWN_LINK)
        if link.peer_keys and link.peer_keys != sender:
            raise BadRequest(TOKEN_USED)
        return link, sender

    async def handle(self, message: bytes) -> bytes:
        """Return the encrypted response to an encrypted request. Raises BadRequest if it is not authentic."""
        link, sender = self.find_link(message)
        keys = self._context.load_keys(link.private_keys)
        sessions = self._sessions  # `drop_sessions` may replace the attribute meanwhile
        is_signed = not message.startswith(SESSION_VERSION)
        try:
            session = None if is_signed else sessions.find(link.public_keys, sender, message, time.monotonic())
            decrypt = partial(keys.open, sender, REQUEST) if session is None else session.open
            encrypt = partial(keys.seal, sender, RESPONSE) if session is None else session.seal
            request = _decode_request(await run_in_thread_if_large(len(message), partial(decrypt, message)))
            if not is_signed and not isinstance(request.body, SESSION_REQUESTS):
                raise BadRequest("this request must be signed")
            body = await self._redeem_replay_nonce_and_dispatch(link, sender, request)
            site_status = None if isinstance(body, Rejection) else self._context.build_site_status()
            key_share = b""
            # Only a signed request may start a session, so that session keys cannot be used to obtain new ones.
            # A rejected request (replayed, or sent before activation) starts none, because that could evict another.
            if request.key_share and is_signed and not isinstance(body, Rejection):
                agreement = KeyAgreement(link.public_keys, sender, random_bytes(KEY_BYTES))
                sessions.add(agreement.derive_server_session(request.key_share, time.monotonic()))
                key_share = agreement.key_share
            plaintext = msgpack.encode(
                LinkResponse(request.nonce, self._issue_replay_nonce(link), site_status, body, key_share)
            )
            return await run_in_thread_if_large(len(plaintext), partial(encrypt, plaintext))
        except EnvelopeInvalid as error:
            raise BadRequest(str(error)) from error
        except msgspec.DecodeError:
            raise BadRequest("the replication message is malformed, or from a later version") from None
        except ClusterError as error:
            raise Unavailable(f"the log cannot be read: {error}") from error

    def invalidate_replay_nonces(self) -> None:
        """Invalidate all replay nonces."""
        self._replay_nonces.clear()

    def drop_sessions(self) -> None:
        """Invalidate all link sessions, including those that requests in flight will start."""
        self._sessions = SessionCache()

    def _issue_replay_nonce(self, link: Link) -> bytes:
        replay_nonce = random_bytes(NONCE_BYTES)
        self._replay_nonces.setdefault(link.public_keys, deque(maxlen=REPLAY_NONCES_MAX)).append(replay_nonce)
        return replay_nonce

    async def _redeem_replay_nonce_and_dispatch(self, link: Link, sender: bytes, request: LinkRequest) -> ResponseBody:
        """Consume the request's replay nonce, so that a recorded request cannot be replayed, and then handle it."""
        replay_nonces = self._replay_nonces.get(link.public_keys)
        if replay_nonces is None or request.replay_nonce not in replay_nonces:
            return Rejection(needs_replay_nonce=True)
        replay_nonces.remove(request.replay_nonce)
        if reason := explain_outdated_site(request.site_status, request.body):
            return Rejection(reason)
        try:
            if isinstance(request.body, Activate):
                await self._activate(link, sender, request.body, request.site_status)
                return Acknowledgment(self._context.get_keyring().encode())
            if not link.peer_keys:
                raise BadRequest("the link has not been activated")  # noqa: TRY301 -- becomes a Rejection below
            return await self._dispatch(link, request)
        except BadRequest as error:
            return Rejection(str(error))

    async def _dispatch(self, link: Link, request: LinkRequest) -> ResponseBody:
        context = self._context
        body = request.body
        context.get_link_status(link.id).time = context.now()  # the time of the last contact
        await apply_peer_status(context, link, request.site_status)
        if isinstance(body, Pull):
            return await self._sender.ship_commands(link, body)
        if isinstance(body, CopyRequest):  # the next part of a snapshot transfer
            return await self._sender.read_snapshot_part(link, body)
        if isinstance(body, LossReportRequest):
            return Acknowledgment(loss_report.read_encoded(context.barrier))
        if isinstance(body, Announce) and body.merged_loss_report_id:
            state = context.store.read_latest()
            if state.offered_loss_report_id == body.merged_loss_report_id:
                await context.store.write(replace(state, offered_loss_report_id=""))
        if isinstance(body, UsageReport):
            if context.store.state.phase is not Phase.RUNNING:
                raise BadRequest("this site is not the primary")
            await context.store_usage(body.namespace_id, body.chunk)
        return Acknowledgment()

    async def _activate(self, addressed_link: Link, sender: bytes, request: Activate, site_status: SiteStatus) -> None:
        """Pin the sender's keys if it has the link's secret, and delete the secret."""
        context = self._context
        state = context.store.read_latest()
        link = state.links.get(addressed_link.id)
        if link is None or link.public_keys != addressed_link.public_keys:
            raise BadRequest(UNKNOWN_LINK)
        if link.peer_keys == sender and state.phase is Phase.RUNNING:  # only a primary discloses its keyring
            return  # the secondary is retrying an activation whose response was lost
        if link.peer_keys:
            raise BadRequest(TOKEN_USED)
        if not hmac.compare_digest(hashlib.sha256(request.secret).digest(), link.secret_hash):
            raise BadRequest("the activation token is invalid")
        if context.now() >= link.secret_expire_time:
            raise BadRequest("the activation token has expired")
        if state.phase is not Phase.RUNNING:
            raise BadRequest("the cluster that issued the activation token is no longer the primary")
        if site_status.site == context.site_id:
            raise BadRequest("both clusters have the same cluster ID; a secondary needs a cluster of its own")
        if site_status.format < context.cluster_format:
            raise BadRequest(
                "the secondary has an older storage format than the primary; upgrade it first, and run"
                " `strongroom operator finalize-upgrade` there"
            )
        activated_link = replace(
            link,
            peer_keys=sender,
            peer_site=site_status.site,
            peer_format=site_status.format,
            peer_addresses=site_status.addresses,
            ca_certificates=link.ca_certificates or request.ca_certificates,
            secret_hash=b"",
        )
        other_links = {name: other for name, other in state.links.items() if other.peer_site != site_status.site}
        await context.store.write(replace(state, links=other_links).with_link(activated_link))
        _log.info("secondary activated", id=link.id, cluster_id=site_status.site)
