"""A link is created once, by the holder of its token. A rejection names its cause and changes nothing."""

import asyncio

import msgspec
import pytest
from msgspec.structs import replace

from strongroom_cluster.formats import LATEST_FORMAT, PREVIOUS_FORMAT
from strongroom_cluster.shipping.envelope import REQUEST, RESPONSE
from strongroom_node.sdk.errors import BadRequest
from strongroom_node.sites.context import LINKS_MAX, SiteContext
from strongroom_node.sites.messages import Activate, Announce, LinkRequest, LinkResponse, decode_token, encode_token

pytestmark = pytest.mark.integration


async def assert_rejected(pair, path, site, token, cause, **data):
    def read_data(each):  # a node's first write of any record also starts an era
        return {key: record for key, record in each.read_records().items() if not key.startswith(b"core/lineage/")}

    def read_state():
        return [(read_data(each), each.core.replication.store.state) for each in pair.sites]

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


def report_format(monkeypatch, site, number):
    context = site.core.replication.context
    monkeypatch.setattr(
        context, "build_site_status", lambda: replace(SiteContext.build_site_status(context), format=number)
    )


async def test_secondary_below_the_previous_format_is_not_linked(pair, monkeypatch):
    await pair.east.dr("primary/enable")
    token = await pair.issue_token(pair.east)
    report_format(monkeypatch, pair.west, PREVIOUS_FORMAT - 1)
    await assert_rejected(pair, "enable", pair.west, token, "secondary site has storage format .* stop all of them")


async def test_primary_below_the_previous_format_is_not_followed(pair, monkeypatch):
    await pair.east.dr("primary/enable")
    token = await pair.issue_token(pair.east)
    report_format(monkeypatch, pair.east, PREVIOUS_FORMAT - 1)
    records = pair.west.read_records()
    with pytest.raises(BadRequest, match=r"^the primary site has storage format .* use a new token"):
        await pair.follow("enable", pair.west, token)
    assert (pair.west.phase, pair.west.read_records()) == ("disabled", records)


@pytest.mark.parametrize(("name", "role"), [("east", "primary"), ("west", "secondary")])
async def test_replication_pauses_while_a_linked_site_is_below_the_previous_format(pair, monkeypatch, name, role):
    await pair.link()
    context = pair.west.core.replication.context
    report_format(monkeypatch, getattr(pair, name), PREVIOUS_FORMAT - 1)
    await pair.until(lambda: f"the {role} site has storage format" in context.last_error)
    records = pair.west.read_records()
    await pair.east.request("update", "kv/data/a", data={"a": "b"})
    context.last_error = ""
    await pair.until(lambda: context.last_error)
    assert pair.west.read_records() == records
    report_format(monkeypatch, getattr(pair, name), PREVIOUS_FORMAT)
    await pair.converge(pair.east, pair.west)


async def test_promotion_of_a_site_below_the_previous_format_fences_the_primary(pair, monkeypatch):
    await pair.link()
    report_format(monkeypatch, pair.west, PREVIOUS_FORMAT - 1)
    monkeypatch.setattr(pair.east.core.replication.client, "call", lambda *_: asyncio.Event().wait())
    await pair.west.dr("secondary/promote", force=True)
    await pair.until(lambda: pair.east.phase == "fenced")


async def test_a_secondary_on_an_older_format_blocks_the_next_format_of_the_primary(pair, monkeypatch):
    await pair.link()
    barrier, next_format = pair.east.store.barrier, LATEST_FORMAT + 1
    monkeypatch.setattr(barrier, "cluster_supports_format", lambda number: number <= next_format)
    assert (barrier.is_format_readable(LATEST_FORMAT), barrier.is_format_readable(next_format)) == (True, False)
    assert 'the linked site "west" (after its upgrade, run `strongroom operator finalize-upgrade` there)' in (
        barrier.list_format_blockers(next_format)
    )
    report_format(monkeypatch, pair.west, next_format)
    await pair.until(lambda: barrier.is_format_readable(next_format))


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
