"""Pulls and announcements use a link session, which never outlives its link, its role or an unseal."""

import os
import time

import pytest
from msgspec import msgpack
from msgspec.structs import replace

from strongroom_cluster.shipping import session as session_module
from strongroom_cluster.shipping.envelope import LINK_KEYS_BYTES, REQUEST, RESPONSE, SESSION_VERSION, LinkKeys
from strongroom_cluster.shipping.session import KeyAgreement
from strongroom_cluster.shipping.timelines import Position, Timeline
from strongroom_node.sdk.errors import BadRequest, Sealed
from strongroom_node.sites import link_server
from strongroom_node.sites.link_client import LinkClient, LinkFailed, LinkRejected
from strongroom_node.sites.messages import (
    Acknowledgment,
    Activate,
    Announce,
    CopyRequest,
    LinkRequest,
    LinkResponse,
    LossReportRequest,
    Pull,
    PullResponse,
    UsageReport,
    decode_token,
)
from strongroom_node.sites.state import Link

pytestmark = pytest.mark.integration


class Peer:
    """Takes a secondary's place on a link to `east`: `call` uses the client of `west`, and `send` works without one."""

    def __init__(self, pair, token):
        self.east = pair.east
        self.client = pair.west.core.replication.client
        self.site_status = pair.west.core.replication.context.build_site_status()
        private_keys = os.urandom(LINK_KEYS_BYTES)
        self.keys = LinkKeys(private_keys)
        self.link = Link(
            id="east",
            id_at_peer=token.secondary_id,
            private_keys=private_keys,
            public_keys=self.keys.public,
            peer_keys=token.public_keys,
            peer_addresses=token.addresses,
        )
        self.replay_nonce = b""
        self.envelopes = []

    async def call(self, body):
        """Return the kind of envelope of each message that the client needed for a request."""
        self.envelopes = []
        await self.client.call(self.link, body, PullResponse if isinstance(body, Pull) else Acknowledgment)
        return self.envelopes

    async def send(self, body, session=None, key_share=b""):
        request = msgpack.encode(LinkRequest(b"nonce", self.replay_nonce, self.site_status, body, key_share))
        message = session.seal(request) if session else self.keys.seal(self.link.peer_keys, REQUEST, request)
        encrypted = (await self.east.core.replication.handle_link_message(message)).body
        plaintext = session.open(encrypted) if session else self.keys.open(self.link.peer_keys, RESPONSE, encrypted)
        response = msgpack.decode(plaintext, type=LinkResponse)
        self.replay_nonce = response.replay_nonce
        return response

    def create_agreement(self):
        return KeyAgreement(self.keys.public, self.link.peer_keys, os.urandom(32))

    async def start_session(self, body=None):
        agreement = self.create_agreement()
        await self.send(Announce())  # obtains a replay nonce
        response = await self.send(body or Announce(), key_share=agreement.key_share)
        return agreement.derive_client_session(response.key_share, time.monotonic())


@pytest.fixture
async def peer(pair, monkeypatch):
    await pair.east.dr("primary/enable")
    token = decode_token(await pair.issue_token(pair.east))
    peer = Peer(pair, token)
    post = LinkClient._post

    async def record_envelope(client, link, address, message, seconds):
        if client is peer.client:
            peer.envelopes.append("session" if message.startswith(SESSION_VERSION) else "signed")
        return await post(client, link, address, message, seconds)

    monkeypatch.setattr(LinkClient, "_post", record_envelope)
    await peer.call(Activate(token.secret))
    return peer


async def test_only_pulls_and_announcements_use_the_session(peer):
    assert await peer.call(Announce()) == ["signed"]
    assert await peer.call(LossReportRequest()) == ["signed"]
    assert await peer.call(Announce()) == ["session"]
    assert await peer.call(Pull(Position(), b"")) == ["session"]


async def test_client_keeps_signing_requests_if_the_other_site_ignores_the_session_key_exchange(peer, monkeypatch):
    decode = link_server._decode_request
    monkeypatch.setattr(link_server, "_decode_request", lambda data: replace(decode(data), key_share=b""))
    for _ in range(2):
        assert await peer.call(Announce()) == ["signed"]


async def test_rejected_usage_report_is_not_sent_again(peer, monkeypatch):
    await peer.call(Announce())
    post = LinkClient._post

    async def reject_after_delivery(client, *arguments):
        await post(client, *arguments)
        raise LinkRejected("HTTP status 400")

    monkeypatch.setattr(LinkClient, "_post", reject_after_delivery)
    with pytest.raises(LinkRejected):
        await peer.call(UsageReport("root", b""))
    assert peer.envelopes == ["signed"]


async def test_client_falls_back_to_a_signed_request_after_a_restart_of_the_other_site(pair, peer):
    await peer.call(Announce())
    await pair.east.stop()
    await pair.east.start()
    assert await peer.call(Announce()) == ["session", "signed", "signed"]
    assert await peer.call(Announce()) == ["session"]


async def test_expired_session_is_not_used_by_the_client_and_is_rejected_by_the_server(peer, monkeypatch):
    monkeypatch.setattr(session_module, "SESSION_TTL_SECONDS", 0)
    await peer.call(Announce())
    assert await peer.call(Announce()) == ["signed"]
    with pytest.raises(BadRequest, match="unknown or has expired"):
        await peer.send(Announce(), await peer.start_session())


@pytest.mark.guarantee(label="G9")
async def test_replayed_request_in_a_session_is_not_executed(peer):
    session = await peer.start_session()
    replay_nonce = peer.replay_nonce
    assert (await peer.send(Announce(), session)).body == Acknowledgment()
    peer.replay_nonce = replay_nonce
    assert (await peer.send(Announce(), session)).body.needs_replay_nonce


async def test_replayed_response_in_a_session_is_rejected_and_ends_the_session(peer, monkeypatch):
    await peer.call(Announce())
    responses = []
    post = LinkClient._post

    async def replay_first_response(client, *arguments):
        response = await post(client, *arguments)
        if client is not peer.client:
            return response
        responses.append(response)
        return responses[0]

    with monkeypatch.context() as replaying:
        replaying.setattr(LinkClient, "_post", replay_first_response)
        await peer.call(Announce())
        with pytest.raises(LinkFailed, match="belongs to another request"):
            await peer.call(Announce())
    assert "session" not in await peer.call(Announce())


async def test_full_copy_cannot_be_requested_in_a_session(peer):
    with pytest.raises(BadRequest, match="must be signed"):
        await peer.send(CopyRequest(b"id", 0), await peer.start_session())


async def test_pull_interrupted_by_sealing_the_primary_fails_as_sealed_and_not_as_revoked(pair, peer, monkeypatch):
    east = pair.east

    async def seal(*_arguments):
        await east.core.replication.close()

    await peer.send(Announce())  # obtains a replay nonce
    monkeypatch.setattr(east.store.history, "wait_for_entry", seal)
    with pytest.raises(Sealed):
        await peer.send(Pull(east.core.replication.context.build_end_position(), b"", may_wait=True))


async def test_session_cannot_start_another_session(peer):
    session = await peer.start_session()
    assert not (await peer.send(Announce(), session, peer.create_agreement().key_share)).key_share


async def test_request_without_a_replay_nonce_or_before_the_activation_starts_no_session(pair, peer):
    pending = Peer(pair, decode_token(await pair.issue_token(pair.east, "north")))
    await pending.send(Announce())  # obtains a replay nonce
    for sender in (peer, pending):
        assert not (await sender.send(Announce(), key_share=sender.create_agreement().key_share)).key_share


async def test_revoking_a_secondary_invalidates_its_link_session(pair, peer):
    session = await peer.start_session()
    await pair.east.dr("primary/revoke-secondary", id="west")
    with pytest.raises(BadRequest, match="was revoked"):
        await peer.send(Announce(), session)


@pytest.mark.parametrize("event", ["demotion", "fencing", "seal"])
async def test_demotion_fencing_and_sealing_end_the_session(pair, peer, event):
    east = pair.east
    session = await peer.start_session()
    if event == "demotion":
        await east.dr("primary/demote")
    elif event == "fencing":
        peer.site_status = replace(peer.site_status, timelines=(Timeline(2, Position("west"), is_lossless=False),))
        await peer.send(Announce(), session)
        assert east.phase == "fenced"
    else:
        await east.request("update", "sys/seal")
        await pair.until(lambda: not east.core.replication.store.state.links)
        assert not east.core.replication._server._sessions._sessions
        await east.unseal()
    with pytest.raises(BadRequest, match="unknown or has expired"):
        await peer.send(Announce(), session)


async def test_session_is_invalid_if_the_primary_is_demoted_during_the_pull_that_starts_it(pair, peer, monkeypatch):
    async def demote(*_arguments):
        await pair.east.dr("primary/demote")

    monkeypatch.setattr(pair.east.store.history, "wait_for_entry", demote)
    position = pair.east.core.replication.context.build_end_position()
    session = await peer.start_session(Pull(position, b"", may_wait=True))
    with pytest.raises(BadRequest, match="unknown or has expired"):
        await peer.send(Announce(), session)


async def test_client_drops_the_session_of_a_request_in_flight_when_its_own_role_changes(pair, peer, monkeypatch):
    async def enable_primary(*_arguments):
        await pair.west.dr("primary/enable")

    await peer.call(Announce())
    monkeypatch.setattr(pair.east.store.history, "wait_for_entry", enable_primary)
    await peer.call(Pull(pair.east.core.replication.context.build_end_position(), b"", may_wait=True))
    assert (await peer.call(Announce()))[0] == "signed"
