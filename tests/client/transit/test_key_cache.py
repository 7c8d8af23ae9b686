"""When the cache fetches, refreshes and drops a key."""

import asyncio
import logging
import weakref

import pytest
from support.fakes.scripted_http import respond
from support.harness.clients.transit_relay import CACHE_POLICY
from support.harness.polling import wait_until
from support.suites.transit_suite import COLUMN

from strongroom_client import Client, NotFound, RequestRejected, token
from strongroom_client.errors import ContentInvalid, ResponseInvalid, SettingsInvalid
from strongroom_client.transit import key_cache

EXPORT = "transit/export/"


@pytest.fixture
def transit(client):
    return client.transit(cache_seconds=300)


async def encrypt(transit, key="data"):
    return await transit.encrypt(key, b"a", COLUMN)


async def finish_refresh(transit):
    await asyncio.sleep(0)
    await wait_until(lambda: not transit._cache._refreshes)
    await asyncio.sleep(0)  # its failure is logged by a callback


async def test_concurrent_calls_and_equal_transit_objects_share_one_export(relay, client):
    await asyncio.gather(*(encrypt(client.transit("/transit/", cache_seconds=300)) for _ in range(16)))
    await encrypt(client.transit(cache_seconds=300))
    assert (relay.count(EXPORT), relay.count("transit/")) == (1, 2)


async def test_namespaces_and_mounts_do_not_share_keys(relay, client, transit):
    await client.request("PUT", "sys/namespaces/team")
    for session, mount in ((client.with_namespace("team"), "transit"), (client, "other")):
        await encrypt(transit)
        await session.request("PUT", f"sys/mounts/{mount}", {"type": "transit"})
        await session.request("PUT", f"{mount}/keys/data", {"exportable": True})
        text = await encrypt(session.transit(mount, cache_seconds=300))
        assert await session.transit(mount).decrypt("data", text, COLUMN) == b"a"


async def test_busy_key_is_refreshed_after_half_its_time_without_delaying_a_call(relay, clock, transit):
    await encrypt(transit)
    await relay.post("keys/data/rotate")
    clock.advance(149)
    await encrypt(transit)
    await finish_refresh(transit)
    assert relay.count(EXPORT) == 1
    clock.advance(1)
    relay.responses_allowed.clear()
    for _ in range(3):
        assert (await encrypt(transit)).startswith("vault:v1:")
        await wait_until(lambda: relay.held_responses)
        clock.advance(1)
    relay.responses_allowed.set()
    await finish_refresh(transit)
    assert (await encrypt(transit)).startswith("vault:v2:")
    assert relay.count(EXPORT) == 2


async def test_refreshed_key_outlives_its_first_expiry_and_its_settings_are_not_read_again(relay, clock, transit):
    await encrypt(transit)
    clock.advance(200)
    await encrypt(transit)
    await finish_refresh(transit)
    relay.is_down = True
    clock.advance(100)
    await asyncio.sleep(0)
    await encrypt(transit)
    assert (relay.count(EXPORT), relay.count("transit/keys")) == (2, 1)


async def test_rotation_is_read_at_once_with_one_fetch(relay, client, transit):
    await encrypt(transit)
    await relay.post("keys/data/rotate")
    text = await encrypt(client.transit())
    assert await asyncio.gather(*(transit.decrypt("data", text, COLUMN) for _ in range(8))) == [b"a"] * 8
    assert relay.count(EXPORT) == 2


@pytest.mark.parametrize("age", [150, 300], ids=["refresh", "fetch"])
async def test_request_that_predates_a_rotation_does_not_reject_its_version(relay, clock, transit, start, age):
    await encrypt(transit)
    clock.advance(age)
    relay.responses_allowed.clear()
    start(encrypt(transit))
    await wait_until(lambda: relay.held_responses)
    await relay.post("keys/data/rotate")
    result = await relay.post("encrypt/data", plaintext="YQ==")
    decryption = start(transit.decrypt("data", bytes(result["ciphertext"]).decode().strip('"'), b""))
    await asyncio.sleep(0)
    assert len(transit._cache._fetches | transit._cache._refreshes) == 1
    assert not (transit._cache._fetches and transit._cache._refreshes)
    relay.responses_allowed.set()
    assert await decryption == b"a"
    assert relay.count(EXPORT) == 3


async def soft_delete(relay, _token):
    await relay.node.request("delete", "transit/keys/data/soft-delete")


async def delete(relay, _token):
    await relay.post("keys/data/config", deletion_allowed=True)
    await relay.node.request("delete", "transit/keys/data")


async def retire(relay, _token):
    await relay.post("keys/data/rotate")
    await relay.post("keys/data/config", min_decryption_version=2)


async def deny(relay, _token):
    await relay.node.policy("app", 'path "other" { capabilities = ["read"] }')


async def revoke(relay, token):
    await relay.node.request("update", "auth/token/revoke", token=token)


@pytest.mark.parametrize("is_busy", [False, True], ids=["idle", "busy"])
@pytest.mark.parametrize(
    ("withdraw", "error_type"),
    [
        (soft_delete, NotFound),
        (delete, NotFound),
        (retire, ContentInvalid),
        (deny, RequestRejected),
        (revoke, RequestRejected),
    ],
)
async def test_withdrawal_reaches_a_busy_cache_after_half_its_time_and_an_idle_one_at_its_end(
    relay, clock, withdraw, error_type, is_busy
):
    app_token = await relay.create_token(CACHE_POLICY)
    async with Client(relay.address, login=token(app_token), clock=clock) as client:
        transit = client.transit(cache_seconds=300)
        text = await encrypt(transit)
        await withdraw(relay, app_token)
        clock.advance(150 if is_busy else 300)
        if is_busy:
            assert await transit.decrypt("data", text, COLUMN) == b"a"
            await finish_refresh(transit)
        with pytest.raises(error_type):
            await transit.decrypt("data", text, COLUMN)


async def test_short_outage_delays_no_call_and_a_longer_one_fails_closed(relay, clock, transit, caplog):
    text = await encrypt(transit)
    relay.is_down = True
    for seconds in (150, 0.5, 0.5, 148.5):
        clock.advance(seconds)
        assert await transit.decrypt("data", text, COLUMN) == b"a"
        await finish_refresh(transit)
    assert relay.count(EXPORT) == 1 + 3
    assert caplog.text.count("refresh of a transit key failed") == 3
    clock.now += 0.5  # as after a suspension, no timer has fired yet
    with pytest.raises(RequestRejected) as error:
        await transit.decrypt("data", text, COLUMN)
    assert error.value.is_transient
    assert caplog.text.count("refresh of a transit key failed") == 3
    relay.is_down = False
    assert await transit.decrypt("data", text, COLUMN) == b"a"


async def test_call_after_the_expiry_does_not_fail_with_a_refresh_in_flight(relay, clock, transit, start):
    await encrypt(transit)
    clock.advance(299)
    relay.responses_allowed.clear()
    await encrypt(transit)
    await wait_until(lambda: relay.held_responses)
    clock.advance(1)
    call = start(encrypt(transit))
    relay.lost_responses = 1
    relay.responses_allowed.set()
    assert (await call).startswith("vault:v1:")


async def test_slow_response_does_not_extend_the_time_of_a_key(relay, clock, transit, start):
    relay.responses_allowed.clear()
    call = start(encrypt(transit))
    await wait_until(lambda: relay.held_responses)
    clock.advance(200)
    relay.responses_allowed.set()
    await call
    relay.is_down = True
    clock.advance(100)
    with pytest.raises(RequestRejected):
        await encrypt(transit)


async def test_cancelled_call_does_not_cancel_the_fetch_of_others(relay, transit, start):
    relay.responses_allowed.clear()
    *cancelled_calls, call = [start(encrypt(transit)) for _ in range(3)]
    await wait_until(lambda: relay.held_responses)
    for cancelled_call in cancelled_calls:
        cancelled_call.cancel()
    relay.responses_allowed.set()
    assert (await call).startswith("vault:v1:")
    assert relay.count(EXPORT) == 1


@pytest.mark.parametrize("settings", [{"derived": True}, {"type": "chacha20-poly1305"}])
async def test_key_that_is_replaced_by_an_unsuitable_one_is_dropped(scripted, clock, settings):
    exports = [respond(body={"data": {"keys": {"1": letter * 43 + "="}}}) for letter in "AQ"]
    suitable = {"type": "aes256-gcm96", "derived": False}
    scripted.script("transit/export/encryption-key/data", *exports)
    scripted.script("transit/keys/data", respond(body={"data": suitable}), respond(body={"data": suitable | settings}))
    async with Client(scripted.address, clock=clock) as client:
        transit = client.transit(cache_seconds=300)
        await encrypt(transit)
        clock.advance(150)
        await encrypt(transit)
        await finish_refresh(transit)
        with pytest.raises(SettingsInvalid):
            await encrypt(transit)


async def test_export_without_versions_is_an_invalid_response(scripted):
    scripted.script("transit/export/encryption-key/data", respond(body={"data": {"keys": {}}}))
    async with Client(scripted.address) as client:
        with pytest.raises(ResponseInvalid):
            await encrypt(client.transit(cache_seconds=300))


@pytest.mark.parametrize("ending", ["expiry", "close"])
async def test_idle_key_leaves_the_memory(client, clock, transit, ending):
    await encrypt(transit)
    key = weakref.ref(transit._cache.get(transit._api, ("data", False), 0))
    if ending == "close":
        await client.close()
    else:
        await clock.skip(300)
    await wait_until(lambda: not transit._cache._entries)
    assert key() is None


async def test_close_cancels_the_requests_for_keys_and_starts_no_refresh(relay, client, clock, transit):
    await encrypt(transit)
    relay.responses_allowed.clear()
    call = asyncio.create_task(transit.index("index", b"a"))
    await wait_until(lambda: relay.held_responses)
    clock.advance(150)
    await encrypt(transit)
    await transit._cache.clear()
    assert (transit._cache._refreshes, transit._cache._entries) == ({}, {})
    await asyncio.wait([call])
    assert (call.cancelled(), relay.count(EXPORT)) == (True, 2)


async def test_full_cache_drops_the_key_that_was_fetched_first(relay, transit, monkeypatch):
    monkeypatch.setattr(key_cache, "KEYS_MAX", 2)
    for key in ("a", "b", "c"):
        await relay.post(f"keys/{key}", exportable=True)
    for key in "abcbca":
        await encrypt(transit, key)
    assert [relay.count(f"{EXPORT}encryption-key/{key}") for key in "abc"] == [2, 1, 1]


async def test_no_key_appears_in_a_log_or_a_repr(relay, client, clock, transit, caplog):
    caplog.set_level(logging.DEBUG)
    await transit.index("index", b"a")
    (entry,) = transit._cache._entries.values()
    relay.is_down = True
    clock.advance(150)
    await transit.index("index", b"a")
    await finish_refresh(transit)
    text = caplog.text + repr([vars(client), vars(transit), vars(transit._cache), entry, entry.key, entry.eviction])
    assert "refresh of a transit key failed" in text
    assert entry.key.export["1"][:16] not in text
    assert repr(entry.key.versions[1])[2:18] not in text


@pytest.mark.parametrize("cache_seconds", [0, 300])
async def test_index_version_below_min_encryption_version_is_rejected(relay, client, clock, cache_seconds):
    transit = client.transit(cache_seconds=cache_seconds)
    await relay.post("keys/index/rotate")
    await transit.index("index", b"a")
    await relay.post("keys/index/config", min_encryption_version=2)
    clock.advance(150)
    await transit.index("index", b"a", version=2)
    if cache_seconds:
        await finish_refresh(transit)
    with pytest.raises(ContentInvalid):
        await transit.index("index", b"a")
    assert await transit.index("index", b"a", version=2) == await client.transit().index("index", b"a", version=2)
