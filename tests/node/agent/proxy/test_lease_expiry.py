"""The lease cache drops what has expired or lost its token, also before a renewal or a watch has noticed."""

import json
from contextlib import nullcontext
from dataclasses import replace
from types import SimpleNamespace

import pytest
from support.harness.clocks import ManualClock

from strongroom_client.errors import RequestRejected
from strongroom_node.agent.proxy.eviction import Eviction
from strongroom_node.agent.proxy.lease_cache import LeaseCache
from strongroom_node.agent.proxy.lease_record import LeaseRecord, build_record
from strongroom_node.agent.proxy.messages import ProxyRequest, build_response
from strongroom_node.agent.proxy.watchers import TokenWatchers

TTL_SECONDS = 300
LEASE = {"lease_id": "db/creds/a/1", "lease_duration": TTL_SECONDS, "renewable": True}
ORPHAN = {"auth": {"client_token": "orphan", "lease_duration": TTL_SECONDS, "renewable": True, "orphan": True}}


def create_cache(clock):
    """Return a cache whose renewals never run and whose watches report nothing."""
    jobs = SimpleNamespace(start=lambda _job: lambda: None)
    watcher = SimpleNamespace(watch_lease=lambda *_arguments, **_options: nullcontext())
    watchers = SimpleNamespace(acquire=lambda _token, _namespace: nullcontext(watcher))
    cache = LeaseCache(SimpleNamespace(clock=clock), jobs, watchers)
    cache.set_auto_auth_token("auto")
    return cache


async def issue(cache, path, envelope, meanwhile=lambda: None):
    async def forward():
        meanwhile()
        return build_response(200, [("Content-Type", "application/json")], json.dumps(envelope).encode())

    await cache.fetch("key", ProxyRequest("PUT", f"/v1/{path}", (("X-Vault-Token", "auto"),)), forward)


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
async def cache(clock):
    """A cache with one lease of the auto-auth token."""
    cache = create_cache(clock)
    await issue(cache, "db/creds/a", LEASE)
    return cache


async def test_cached_lease_is_served_only_until_it_expires(cache, clock):
    clock.advance(TTL_SECONDS - 1)
    assert cache.lookup("key") is not None
    clock.advance(2)
    assert cache.lookup("key") is None


@pytest.mark.parametrize(("age_seconds", "count"), [(TTL_SECONDS - 1, 1), (TTL_SECONDS + 1, 0)])
async def test_lease_of_an_earlier_process_is_restored_only_until_it_expires(cache, clock, age_seconds, count):
    clock.advance(age_seconds)
    restarted = create_cache(clock)
    restarted.restore(cache.list_records())
    assert len(restarted.list_records()) == count


@pytest.mark.parametrize(("token", "count"), [("auto", 1), ("next", 0)])
async def test_leases_are_evicted_when_the_auto_auth_token_is_replaced(cache, token, count):
    cache.set_auto_auth_token(token)
    assert len(cache.list_records()) == count


async def test_orphan_token_is_renewed_but_not_served_from_the_cache_if_its_creator_is_revoked_mid_request(clock):
    cache = create_cache(clock)
    await issue(cache, "auth/token/create-orphan", ORPHAN, lambda: cache.evict(Eviction("token", "auto")))
    assert cache.lookup("key") is None
    assert [record.token for record in cache.list_records()] == ["orphan"]


@pytest.mark.parametrize(
    ("eviction", "evicted_keys"),
    [
        (Eviction("lease", "lease/7"), {"lease7"}),
        (Eviction("token", "child/7"), {"child7", "lease7"}),
        (Eviction("token_accessor", "accessor/7"), {"parent7", "child7", "lease7"}),
        (Eviction("token", "accessor/7"), set()),
    ],
)
async def test_revocation_examines_only_the_related_entries(clock, monkeypatch, eviction, evicted_keys):
    def build(key, **fields):
        times = {"ttl_seconds": TTL_SECONDS, "cached_at": clock.time(), "renewed_at": clock.time()}
        return LeaseRecord(key=key, path="/v1/a", namespace="", headers=(), body=b"", **times, **fields)

    records = [
        record
        for number in range(10)
        for record in (
            build(f"parent{number}", owner="", token=f"parent/{number}", accessor=f"accessor/{number}"),
            build(f"child{number}", owner=f"parent/{number}", token=f"child/{number}"),
            build(f"lease{number}", owner=f"child/{number}", lease_id=f"lease/{number}"),
        )
    ]
    cache = create_cache(clock)
    cache.restore(records)
    examined = []
    matches = LeaseRecord.matches
    monkeypatch.setattr(LeaseRecord, "matches", lambda *arguments: examined.append(1) or matches(*arguments))
    cache.evict(eviction)
    assert {record.key for record in records if cache.lookup(record.key) is None} == evicted_keys
    assert len(examined) <= 2
    cache.evict(Eviction("all"))
    assert not cache._entries_by_identifier


async def test_cached_orphan_token_is_renewed_but_not_served_after_its_cached_creator_is_revoked(clock):
    cache = create_cache(clock)
    await issue(cache, "auth/token/create-orphan", ORPHAN)
    (orphan,) = cache.list_records()
    creator = replace(orphan, key="creator", token="creator", creator="")
    cache.restore([creator, replace(orphan, key="second", token="second", creator="creator")])
    cache.evict(Eviction("token", "auto"))
    assert cache.lookup("key") is None
    cache.evict(Eviction("token", "creator"))
    assert cache.lookup("second") is None
    assert [record.token for record in cache.list_records()] == ["orphan", "second"]


async def test_orphan_token_stays_cached_when_the_entry_of_its_creator_expires(clock):
    cache = create_cache(clock)
    await issue(cache, "auth/token/create-orphan", ORPHAN)
    cache.restore([replace(cache.list_records()[0], key="creator", token="auto", creator="", ttl_seconds=1)])
    clock.advance(1)
    assert cache.lookup("creator") is None
    assert [record.token for record in cache.list_records()] == ["orphan"]


async def test_lease_is_not_served_at_the_moment_of_its_expiry(cache, clock):
    clock.advance(TTL_SECONDS)
    assert cache.lookup("key") is None


@pytest.mark.parametrize(
    ("eviction", "is_evicted"),
    [
        (Eviction("token", "auto"), True),
        (Eviction("token", "auto", orphan_children=True), True),
        (Eviction("token", "other"), False),
        (Eviction("token_accessor", ""), False),
        (Eviction("lease", "db/creds/a/1"), True),
        (Eviction("lease_prefix", "db/creds"), True),
        (Eviction("lease_prefix", "db/cred"), False),
        (Eviction("request_path", "/v1/db"), True),
        (Eviction("request_path", "/v1/db", namespace="team"), False),
    ],
)
async def test_eviction_applies_equally_to_cached_leases_and_to_responses_in_flight(cache, clock, eviction, is_evicted):
    cache.evict(eviction)
    other = create_cache(clock)
    await issue(other, "db/creds/a", LEASE, lambda: other.evict(eviction))
    assert [each.lookup("key") is None for each in (cache, other)] == [is_evicted] * 2


@pytest.mark.parametrize(
    ("path", "envelope", "token", "is_cached"),
    [
        ("db/creds/a", LEASE, "auto", True),
        ("db/creds/a", LEASE, "", False),
        ("db/creds/a", LEASE | {"renewable": False}, "auto", False),
        ("db/creds/a", LEASE | {"lease_duration": 0}, "auto", False),
        ("sys/leases/renew", LEASE, "auto", False),
        ("auth/a/login", ORPHAN, "", True),
        ("auth/a/login", {"auth": ORPHAN["auth"] | {"num_uses": 1}}, "", False),
        ("auth/a/login", {"auth": ORPHAN["auth"] | {"renewable": False}}, "", False),
        ("auth/a/login", {"auth": ORPHAN["auth"] | {"lease_duration": 0}}, "", False),
        ("team/sys/wrapping/unwrap", ORPHAN, "wrapping", False),
        ("sys/mfa/validate", ORPHAN, "", False),
    ],
)
def test_only_a_new_renewable_lease_or_token_without_a_use_limit_is_cached(path, envelope, token, is_cached):
    request = ProxyRequest("PUT", f"/v1/{path}", (("X-Vault-Token", token),))
    response = build_response(200, [("Content-Type", "application/json")], json.dumps(envelope).encode())
    assert (build_record("key", request, response, 0.0) is not None) == is_cached


@pytest.mark.parametrize(
    ("status", "message", "is_invalid"),
    [(403, "permission denied", True), (403, "1 error occurred: permission denied", False), (503, "sealed", False)],
)
async def test_token_counts_as_revoked_only_if_the_server_rejects_the_token_itself(status, message, is_invalid):
    async def reject(*_arguments, **_options):
        raise RequestRejected(message, status=status, errors=[message])

    invalid_tokens = []
    watchers = TokenWatchers(SimpleNamespace(request=reject), None)
    watchers.on_invalid_token = invalid_tokens.append
    await watchers.check_token("token", "")
    assert invalid_tokens == (["token"] if is_invalid else [])
