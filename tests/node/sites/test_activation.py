"""A link is created once, by the holder of its token. A rejection names its cause and changes nothing."""

import asyncio

import msgspec
import pytest

from strongroom_cluster.shipping.envelope import REQUEST, RESPONSE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sites.context import LINKS_MAX, SiteContext
from strongroom_node.sites.messages import Activate, Announce, LinkRequest, LinkResponse, decode_token, encode_token

pytestmark = pytest.mark.integration


async def assert_rejected(pair, path, site, token, cause, **data):
    def read_state():
        return [(each.read_records(), each.core.replication.store.state) for each in pair.sites]

    before = read_state()
    with pytest.raises(BadRequest, match=cause):
        await pair.follow(path, site, token, **data)
    assert read_state() == before


@pytest.mark.guarantee(label="G33")
async def test_a_wrong_expired_revoked_or_reused_token_is_rejected(pair, monkeypatch):
    east, west = pair.east, pair.west
    await east.dr("primary/enable")
    token, revoked = await pair.issue_token(east), await pair.issue_token(east, "revoked")
    await east.dr("primary/revoke-secondary", id="revoked")
    wrong_secret = encode_token(msgspec.structs.replace(decode_token(token), secret=bytes(32)))
    await assert_rejected(pair, "enable", west, "hvs.nonsense", "not an activation token")
    await assert_rejected(pair, "enable", west, token[:-9], "not an activation token")
    await assert_rejected(pair, "enable", west, wrong_secret, "token is invalid")
    await assert_rejected(pair, "enable", west, revoked, "was revoked")
    await assert_rejected(pair, "enable", west, token, "must be an http", primary_api_addr="east:8200")
    await assert_rejected(pair, "enable", west, token, "must contain PEM", ca_file=__file__)
    await assert_rejected(pair, "enable", west, token, "not a file on the active node", ca_file="missing.pem")
    with monkeypatch.context() as later:
        now = east.core.now()
        later.setattr(east.core.replication.context, "now", lambda: now + 1801)
        await assert_rejected(pair, "enable", west, token, "has expired")
    await pair.follow("enable", west, f"\ufeff{token[:50]}\r\n{token[50:]}\n")
    await pair.converge(east, west)
    await assert_rejected(pair, "enable", await pair.add_site("north"), token, "already been used")


async def test_enabling_a_secondary_with_data_needs_force_and_a_rejection_consumes_no_token(pair):
    await pair.east.dr("primary/enable")
    token = await pair.issue_token(pair.east)
    await pair.west.request("update", "sys/policies/acl/own", policy='path "a" { capabilities = ["read"] }')
    await assert_rejected(pair, "enable", pair.west, token, "has policies.*force")
    await pair.west.request("update", "sys/mounts/own", type="kv")
    await assert_rejected(pair, "enable", pair.west, token, 'the mount "own/".*force')
    await pair.follow("enable", pair.west, token, force=True)
    await pair.converge(pair.east, pair.west)


async def test_a_secondary_does_not_follow_a_foreign_cluster(pair):
    await pair.link()
    foreign = await pair.add_site("north")
    await foreign.dr("primary/enable")
    await assert_rejected(pair, "update-primary", pair.west, await pair.issue_token(foreign), "foreign cluster")


@pytest.mark.guarantee(label="G33")
async def test_revoked_secondary_receives_neither_later_writes_nor_the_rotated_barrier_key(pair):
    await pair.link()
    await pair.east.dr("primary/revoke-secondary", id="west")
    await pair.east.request("update", "kv/data/later", data={"a": "b"})
    await pair.until(lambda: "revoked" in pair.west.core.replication.context.last_error)
    assert [site.store.barrier.keyring.status().term for site in pair.sites] == [2, 1]
    assert not any(b"later" in key for key in pair.west.read_records())


@pytest.mark.guarantee(label="G9")
async def test_replayed_request_is_not_executed_again(pair):
    await pair.link()
    context = pair.west.core.replication.context
    [link] = context.store.state.links.values()
    keys = context.load_keys(link.private_keys)

    def seal(replay_nonce):
        request = LinkRequest(b"nonce", replay_nonce, context.build_site_status(), Announce())
        return keys.seal(link.peer_keys, REQUEST, msgspec.msgpack.encode(request))

    async def send(message):
        response = await pair.east.core.replication.handle_link_message(message)
        return msgspec.msgpack.decode(keys.open(link.peer_keys, RESPONSE, response.body), type=LinkResponse)

    recorded = seal((await send(seal(b""))).replay_nonce)
    assert (await send(recorded)).site_status is not None
    assert (await send(recorded)).body.needs_replay_nonce
    for message in (b"", recorded[:-1] + bytes([recorded[-1] ^ 1])):
        with pytest.raises(BadRequest):
            await send(message)


async def test_replication_needs_its_storage_format_on_all_nodes(pair, monkeypatch):
    await pair.east.dr("primary/enable")
    token = await pair.issue_token(pair.east)
    monkeypatch.setattr(pair.west.store.barrier, "cluster_supports_format", lambda number: number <= 2)
    await assert_rejected(pair, "enable", pair.west, token, "replication requires storage format 3")
    assert "replication requires storage format 3" in await pair.west.reject_dr("primary/enable")


async def test_a_secondary_on_an_older_format_blocks_the_format_upgrade_of_the_primary(pair, monkeypatch):
    monkeypatch.setattr(SiteContext, "cluster_format", 3)
    await pair.link()
    monkeypatch.setattr(pair.east.store.barrier, "cluster_supports_format", lambda number: number <= 4)
    view = pair.east.store.barrier.root_view
    assert (view.is_format_readable(3), view.is_format_readable(4)) == (True, False)
    await pair.east.request("update", "sys/mounts/transit", type="transit")
    error = await pair.east.expect_error("update", "transit/keys/k", type="mldsa-44")
    assert str(error).endswith(
        'storage format 4, which waits until these are upgraded or removed: the linked site "west"'
    )
    monkeypatch.setattr(SiteContext, "cluster_format", 4)
    await pair.until(lambda: view.is_format_readable(4))


@pytest.mark.parametrize(("path", "contents"), [("sys/namespaces/own", "namespaces"), ("identity/entity", "entities")])
async def test_enabling_a_secondary_that_has_only_a_namespace_or_an_entity_needs_force(pair, path, contents):
    await pair.east.dr("primary/enable")
    await pair.west.request("update", path)
    await assert_rejected(pair, "enable", pair.west, await pair.issue_token(pair.east), f"has {contents}.*force")


async def test_secondary_id_cannot_be_reused_until_its_unused_activation_token_expires(pair):
    east = pair.east
    await pair.link()
    await pair.issue_token(east, "unused", ttl=600)
    for name in ("west", "unused"):
        assert "already exists" in await east.reject_dr("primary/secondary-token", id=name)
    east.skew_seconds = 1801
    assert "already exists" in await east.reject_dr("primary/secondary-token", id="west")
    for name in ("unused", *map(str, range(LINKS_MAX - 2))):
        await pair.issue_token(east, name)
    assert "limit of 16" in await east.reject_dr("primary/secondary-token", id="surplus")


async def test_invalid_replication_settings_are_rejected(pair):
    await pair.east.dr("primary/enable")
    for path, fields, message in (
        ("primary/secondary-token", {"id": "a/b"}, "id must be"),
        ("primary/secondary-token", {"id": "a", "ttl": 7 * 86400 + 1}, "ttl must be"),
        ("primary/revoke-secondary", {"id": "a"}, "no secondary has this id"),
        ("primary/enable", {"keep_log_bytes": 1}, "keep_log_bytes must be"),
        ("secondary/config", {"max_staleness": 1}, "max_staleness must be"),
    ):
        assert message in await pair.east.reject_dr(path, **fields)


async def test_activation_token_is_rejected_once_the_primary_that_issued_it_is_demoted(pair):
    await pair.east.dr("primary/enable")
    token = await pair.issue_token(pair.east)
    await pair.east.dr("primary/demote")
    await assert_rejected(pair, "enable", pair.west, token, "no longer the primary")
    await assert_rejected(pair, "update-primary", pair.east, token, "no longer the primary")


async def test_secondary_does_not_follow_a_superseded_primary_without_force(pair):
    await pair.link()
    token = await pair.issue_token(pair.east, "again")
    await pair.partition()
    await pair.west.dr("secondary/promote", force=True)
    await pair.west.dr("primary/demote")
    with pytest.raises(BadRequest, match="has been superseded"):
        await pair.follow("update-primary", pair.west, token)


@pytest.mark.parametrize("path", ["enable", "update-primary"])
async def test_site_that_becomes_a_primary_during_its_activation_stays_a_primary(pair, path):
    east, west = pair.east, pair.west
    await (east.dr("primary/enable") if path == "enable" else pair.link())
    token = await pair.issue_token(east, "again")
    with west.hold_responses(Activate) as held:
        following = asyncio.create_task(pair.follow(path, west, token))
        await pair.until(lambda: held)
        await (west.dr("primary/enable") if path == "enable" else west.dr("secondary/promote", force=True))
    with pytest.raises(BadRequest, match="mode is primary"):
        await following
    assert west.phase == "running"
