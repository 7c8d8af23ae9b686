"""Only an activated secondary gets a primary's records and keys, and it accepts only the responses to its requests."""

import os

import pytest
from msgspec.structs import replace

from strongroom_cluster.shipping.envelope import LINK_KEYS_BYTES, LinkKeys
from strongroom_cluster.shipping.timelines import Position
from strongroom_node.sites import sender
from strongroom_node.sites.link_client import LinkClient, LinkFailed, LinkRejected
from strongroom_node.sites.messages import (
    Acknowledgment,
    Activate,
    Announce,
    CopyPart,
    CopyRequest,
    LossReportRequest,
    Pull,
    PullResponse,
    UsageReport,
    decode_token,
)
from strongroom_node.sites.state import Link

pytestmark = pytest.mark.integration

RESPONSE_TYPES = {Pull: PullResponse, CopyRequest: CopyPart}


class Peer:
    """Sends single link requests from `west` to the primary `east`, as the holder of an activation token."""

    def __init__(self, pair, token):
        self.client = pair.west.core.replication.client
        self.activation = Activate(token.secret)
        private_keys = os.urandom(LINK_KEYS_BYTES)
        self.link = Link(
            id="east",
            id_at_peer=token.secondary_id,
            private_keys=private_keys,
            public_keys=LinkKeys(private_keys).public,
            peer_keys=token.public_keys,
            peer_addresses=token.addresses,
        )

    async def send(self, body):
        return (await self.client.call(self.link, body, RESPONSE_TYPES.get(type(body), Acknowledgment)))[0]

    async def expect_rejection(self, body, reason):
        with pytest.raises(LinkRejected, match=reason):
            await self.send(body)

    async def copy_position(self):
        return (await self.send(CopyRequest(b"id"))).position


@pytest.fixture
async def peer(pair):
    await pair.east.dr("primary/enable")
    return Peer(pair, decode_token(await pair.issue_token(pair.east)))


async def test_replication_link_serves_nothing_before_its_activation(peer):
    for body in (CopyRequest(b"id"), Pull(Position(), b""), LossReportRequest(), Announce(), UsageReport("root", b"")):
        await peer.expect_rejection(body, "has not been activated")


async def test_activation_is_rejected_for_an_older_format_or_the_primarys_own_cluster_id(pair, peer, monkeypatch):
    context = pair.west.core.replication.context
    site_status = context.build_site_status()
    monkeypatch.setattr(type(context), "cluster_format", site_status.format + 1)
    for changes, reason in (
        ({}, "finalize-upgrade"),
        ({"format": site_status.format + 1, "site": pair.east.core.replication.context.site_id}, "same cluster ID"),
    ):
        monkeypatch.setattr(context, "build_site_status", lambda changes=changes: replace(site_status, **changes))
        await peer.expect_rejection(peer.activation, reason)


async def test_repeated_activation_returns_the_keyring_only_while_the_site_is_the_primary(pair, peer):
    for _ in range(2):
        assert (await peer.send(peer.activation)).data
    await pair.east.dr("primary/demote")
    await peer.expect_rejection(peer.activation, "already been used")
    await peer.expect_rejection(UsageReport("root", b""), "not the primary")


async def test_secondary_serves_no_records_over_its_link(pair):
    await pair.link()
    replication = pair.east.core.replication
    [link] = replication.store.state.active_links
    for body in (CopyRequest(b"id"), Pull(Position(), b"")):
        with pytest.raises(LinkRejected, match="not the primary"):
            await replication.client.call(link, body, RESPONSE_TYPES[type(body)])


async def test_pull_gets_no_commands_if_its_position_is_from_another_site_or_past_the_end_of_the_log(peer):
    await peer.send(peer.activation)
    position = await peer.copy_position()
    for changes, result in (({}, "commands"), ({"site": "other"}, "truncated"), ({"index": 1 << 40}, "diverged")):
        assert (await peer.send(Pull(replace(position, **changes), b""))).result == result


async def test_next_chunk_of_a_full_copy_is_served_only_for_the_matching_copy_id_and_offset(peer, monkeypatch):
    monkeypatch.setattr(sender, "COPY_PART_BYTES", 1)
    await peer.send(peer.activation)
    await peer.expect_rejection(CopyRequest(b"id", 1), "interrupted")
    offset = len((await peer.send(CopyRequest(b"id"))).data)
    for request in (CopyRequest(b"other", offset), CopyRequest(b"id", offset + 1)):
        await peer.expect_rejection(request, "interrupted")
    assert (await peer.send(CopyRequest(b"id", offset))).data


@pytest.mark.parametrize("is_id_reused", [False, True])
async def test_pull_in_flight_is_rejected_when_its_secondary_is_revoked(pair, peer, monkeypatch, is_id_reused):
    await peer.send(peer.activation)
    position, history = await peer.copy_position(), pair.east.store.history

    async def revoke(*_arguments):
        await pair.east.dr("primary/revoke-secondary", id="west")
        if is_id_reused:
            await pair.issue_token(pair.east)

    monkeypatch.setattr(history, "wait_for_entry", revoke)
    await peer.expect_rejection(Pull(position, b"", may_wait=True), "was revoked")


async def test_replayed_signed_response_is_not_accepted_for_a_later_request(peer, monkeypatch):
    await peer.send(peer.activation)
    recorded, post = [], LinkClient._post

    async def replay_first_response(client, *arguments):
        response = await post(client, *arguments)
        if client is not peer.client:
            return response
        recorded.append(response)
        return recorded[0]

    monkeypatch.setattr(LinkClient, "_post", replay_first_response)
    await peer.send(LossReportRequest())
    with pytest.raises(LinkFailed, match="belongs to another request"):
        await peer.send(LossReportRequest())


async def test_truncated_full_copy_is_not_installed(pair, monkeypatch):
    client = pair.west.core.replication.client
    call = client.call

    async def drop_last_byte(*arguments):
        body, site_status = await call(*arguments)
        is_last_part = isinstance(body, CopyPart) and body.position is not None
        return replace(body, data=body.data[:-1]) if is_last_part else body, site_status

    monkeypatch.setattr(client, "call", drop_last_byte)
    monkeypatch.setattr(sender, "COPY_PART_BYTES", 1 << 30)
    await pair.east.dr("primary/enable")
    await pair.follow("enable", pair.west, await pair.issue_token(pair.east))
    context = pair.west.core.replication.context
    await pair.until(lambda: context.last_error or pair.west.phase != "copying")
    assert pair.west.phase == "copying"
    assert "truncated" in context.last_error


@pytest.mark.guarantee(label="G33")
async def test_secondary_cannot_make_the_primary_accept_a_copy_or_log_entries(pair, peer):
    await peer.send(peer.activation)
    copy_part = await peer.send(CopyRequest(b"id"))
    await pair.east.request("update", "sys/policies/acl/a", policy="# a")
    for records in (copy_part, await peer.send(Pull(copy_part.position, b""))):
        with pytest.raises(LinkFailed, match="malformed"):
            await peer.send(records)
