"""The cache of logins and leases."""

import asyncio

import pytest
from support.fakes.scripted_http import fail, respond
from support.harness.clocks import ManualClock
from support.harness.polling import wait_until
from support.servers.proxies import AUTO_TOKEN, CACHE, get_token, is_hit, mount_leases, running_proxy

from strongroom_node.agent.proxy import lease_cache

pytestmark = pytest.mark.integration


def issue_token(token, ttl=300, **auth):
    auth = {"client_token": token, "accessor": f"{token}-a", "lease_duration": ttl, "renewable": True} | auth
    return respond(200, {"auth": {"orphan": True} | auth}, Content_Type="application/json")


def issue_lease(lease_id, ttl=300, **fields):
    body = {"lease_id": lease_id, "lease_duration": ttl, "renewable": True, "data": {"password": "MARKED"}} | fields
    return respond(200, body, Content_Type="application/json")


@pytest.fixture
def clock():
    return ManualClock()


@pytest.fixture
async def proxy(app, upstream, clock):
    """A caching proxy in front of a server that issues a token, its child, and a lease for each."""
    upstream.script("auth/a/login", issue_token("parent"))
    upstream.script("auth/token/create", issue_token("child", orphan=False))
    upstream.script("db/creds/a", lambda request: issue_lease(f"db/creds/a/{request.get_header('X-Vault-Token')}"))
    async with running_proxy(app, CACHE, address=upstream.address, clock=clock) as proxy:
        yield proxy


REQUESTS = {
    "parent": ("PUT", "auth/a/login", {}, ""),
    "lease": ("GET", "db/creds/a", None, "parent"),
    "child": ("PUT", "auth/token/create", {}, "parent"),
    "child's lease": ("GET", "db/creds/a", None, "child"),
}


async def list_hits(proxy):
    return {name for name, request in REQUESTS.items() if is_hit(await proxy.call(*request))}


@pytest.mark.parametrize(
    ("request_", "survivors"),
    [
        (("PUT", "auth/token/revoke", {"token": "parent"}), set()),
        (("PUT", "team/auth/token/revoke", {"token": "child"}), {"parent", "lease"}),
        (("PUT", "auth/token/revoke-self", None, "child"), {"parent", "lease"}),
        (("PUT", "auth/token/revoke-accessor", {"accessor": "parent-a"}), set()),
        (("PUT", "auth/token/revoke-orphan", {"token": "parent"}), {"child's lease"}),
        (("PUT", "sys/leases/revoke", {"lease_id": "db/creds/a/child"}), {"parent", "lease", "child"}),
        (("PUT", "sys/revoke/db/creds/a/child"), {"parent", "lease", "child"}),
        (("PUT", "sys/leases/revoke-prefix/db/"), {"parent", "child"}),
        (("PUT", "sys/leases/revoke-prefix/d"), set(REQUESTS)),
        (("PUT", "sys/leases/revoke-force/auth/a"), set()),
        (("DELETE", "sys/mounts/db"), {"parent", "child"}),
        (("DELETE", "sys/auth/a"), set()),
        (("PUT", "sys/remount", {"from": "db/", "to": "other/"}), {"parent", "child"}),
        (("PUT", "sys/leases/revoke-owner/e1"), set()),
        (("PUT", "sys/offboard/e1"), set()),
        (("PUT", "/agent/v1/cache-clear", {"type": "all"}), set()),
        (("PUT", "/agent/v1/cache-clear", {"type": "request_path", "value": "/v1/db"}), {"parent", "child"}),
        (("PUT", "/agent/v1/cache-clear", {"type": "token_accessor", "value": "child-a"}), {"parent", "lease"}),
    ],
    ids=lambda value: str(sorted(value) if isinstance(value, set) else value),
)
async def test_revocation_evicts_exactly_the_revoked_entries(proxy, upstream, request_, survivors):
    assert not await list_hits(proxy)
    upstream.script(request_[1], respond())
    assert (await proxy.call(*request_)).status == 200
    assert await list_hits(proxy) == survivors


async def test_a_denied_revocation_evicts_nothing(proxy, upstream):
    await list_hits(proxy)
    upstream.script("auth/token/revoke", fail(403))
    await proxy.call("PUT", "auth/token/revoke", {"token": "parent"})
    assert await list_hits(proxy) == set(REQUESTS)


async def test_an_entry_is_served_only_for_the_same_credentials(proxy):
    await list_hits(proxy)
    assert is_hit(await proxy.get("db/creds/a", "parent", Traceparent="1", X_Vault_Index="a"))
    for token in ("", "stranger", "stranger"):
        assert not is_hit(await proxy.get("db/creds/a", token))
    for header in ("X_Vault_Namespace", "X_Vault_Wrap_TTL", "X_Forwarded_For", "X_Client_Cert", "Authorization"):
        assert not is_hit(await proxy.call("PUT", "auth/a/login", {}, **{header: "1"}))
    assert not is_hit(await proxy.call("PUT", "auth/a/login", {"password": "other"}))


@pytest.mark.parametrize(
    ("path", "response"),
    [
        ("auth/b/login", issue_token("t", renewable=False)),
        ("auth/b/login", issue_token("t", num_uses=3)),
        ("auth/token/renew-self", issue_token("parent")),
        ("sys/wrapping/unwrap", issue_token("t")),
        ("sys/leases/renew", issue_lease("db/1")),
        ("pki/issue/a", issue_lease("pki/1", renewable=False)),
    ],
    ids=["not renewable", "limited uses", "token renewal", "unwrap", "lease renewal", "lease not renewable"],
)
async def test_response_without_a_new_renewable_token_or_lease_is_not_cached(proxy, upstream, path, response):
    await list_hits(proxy)
    upstream.script(path, response)
    assert [is_hit(await proxy.call("PUT", path, {}, "parent")) for _ in range(2)] == [False, False]


async def test_entries_are_renewed_until_their_maximum_ttl(proxy, upstream, clock):
    upstream.script("auth/token/renew-self", issue_token("parent"), issue_token("parent", 100))
    upstream.script("sys/leases/renew", issue_lease("db/creds/a/parent"))
    await proxy.call(*REQUESTS["parent"], X_Vault_Namespace="team")
    await proxy.call(*REQUESTS["lease"])
    await wait_until(lambda: clock.delays.count(200) == 2)
    clock.advance(200)
    await wait_until(lambda: clock.delays.count(200) == 2)
    (renewal,) = upstream.sent_to("auth/token/renew-self")
    assert (renewal.get_header("X-Vault-Token"), renewal.get_header("X-Vault-Namespace")) == ("parent", "team")
    assert upstream.sent_to("sys/leases/renew")[0].json == {"lease_id": "db/creds/a/parent", "increment": 300}
    clock.advance(150)
    assert (await proxy.call(*REQUESTS["lease"])).get_header("Age") == "350"
    clock.advance(50)
    await proxy.get_until("db/creds/a", lambda response: not is_hit(response), "parent")


async def test_outage_does_not_extend_the_lifetime_of_a_cache_entry(proxy, upstream, clock):
    upstream.script("auth/token/renew-self", fail(503))
    await proxy.call(*REQUESTS["parent"])
    await clock.skip(200)
    await wait_until(lambda: upstream.sent_to("auth/token/renew-self"))
    assert is_hit(await proxy.call(*REQUESTS["parent"]))
    clock.advance(100)
    assert not is_hit(await proxy.call(*REQUESTS["parent"]))


async def test_identical_requests_share_a_response_only_if_it_is_cached(proxy, upstream):
    upstream.script("sys/tools/random", respond())
    logins = await asyncio.gather(*(proxy.call(*REQUESTS["parent"]) for _ in range(8)))
    await asyncio.gather(*(proxy.call("PUT", "sys/tools/random") for _ in range(8)))
    assert sum(map(is_hit, logins)) == 7
    assert (len(upstream.sent_to("auth/a/login")), len(upstream.sent_to("sys/tools/random"))) == (1, 8)


async def test_a_lease_revoked_while_in_flight_is_not_cached(proxy, upstream):
    async def revoke_first(_):
        await proxy.call("PUT", "sys/leases/revoke-prefix/db")
        return issue_lease("db/creds/a/1")

    upstream.script("sys/leases/revoke-prefix/db", respond())
    upstream.script("db/creds/a", revoke_first, issue_lease("db/creds/a/2"))
    await proxy.call(*REQUESTS["parent"])
    await proxy.call(*REQUESTS["lease"])
    assert (await proxy.call(*REQUESTS["lease"])).json()["lease_id"] == "db/creds/a/2"


async def test_requests_are_forwarded_uncached_when_the_cache_is_full(proxy, monkeypatch, log):
    monkeypatch.setattr(lease_cache, "ENTRIES_MAX", 2)
    await list_hits(proxy)
    assert await list_hits(proxy) == {"parent", "lease"}
    assert log.getvalue().count("the cache is full") == 1


async def test_revocation_at_the_server_evicts_the_cache_entry(app, rabbit):
    path = mount_leases(app, rabbit)
    async with running_proxy(app, CACHE, AUTO_TOKEN) as proxy:
        lease_id = (await proxy.get(path)).json()["lease_id"]
        app.write("sys/leases/revoke", lease_id=lease_id)
        await proxy.get_until(path, lambda response: response.json()["lease_id"] != lease_id)

        token = get_token(await proxy.log_in(app))
        await proxy.get(path, token)
        app.write("auth/token/revoke", token=token)
        await proxy.get_until(path, lambda response: response.status == 403, token)

        token = get_token(await proxy.log_in(app))
        assert (await proxy.get("sys/mounts", token)).status == 403
        assert is_hit(await proxy.log_in(app))
        app.write("auth/token/revoke", token=token)
        assert (await proxy.get("sys/mounts", token)).status == 403
        assert get_token(await proxy.log_in(app)) != token


@pytest.mark.parametrize("revocation", ["token", "accessor", "at the server", "revoke-orphan"])
async def test_orphan_token_is_not_served_to_its_revoked_creator(app, revocation):
    creator = app.root.call("PUT", "auth/token/create", {"ttl": "1h"}).json()["auth"]
    create = "PUT", "auth/token/create-orphan", {"policies": ["default"], "ttl": "1h"}, creator["client_token"]
    async with running_proxy(app, CACHE) as proxy:
        orphan = get_token(await proxy.call(*create))
        assert get_token(await proxy.call(*create)) == orphan
        if revocation == "at the server":
            app.write("auth/token/revoke", token=creator["client_token"])
        else:
            path = {"token": "revoke", "accessor": "revoke-accessor"}.get(revocation, revocation)
            body = {"token": creator["client_token"], "accessor": creator["accessor"]}
            assert (await proxy.call("PUT", f"auth/token/{path}", body, app.root_token)).status < 300
        assert (await proxy.call(*create)).status == 403
        assert (await proxy.get("auth/token/lookup-self", orphan)).status == 200


@pytest.mark.parametrize(("header", "cleared"), [("team//child", "team/child"), ("team/child", "/team//child/")])
async def test_cache_clear_normalizes_the_namespace_before_matching_entries(proxy, header, cleared):
    for is_cached in (False, True):
        assert is_hit(await proxy.call(*REQUESTS["parent"], X_Vault_Namespace=header)) == is_cached
    await proxy.call(
        "PUT", "/agent/v1/cache-clear", {"type": "request_path", "value": "/v1/auth", "namespace": cleared}
    )
    assert not is_hit(await proxy.call(*REQUESTS["parent"], X_Vault_Namespace=header))


@pytest.mark.parametrize(
    ("lookup", "is_kept"),
    [(fail(403, "permission denied", "invalid token"), False), (fail(400), True)],
    ids=["revoked", "other error"],
)
async def test_denied_request_evicts_its_token_only_if_a_lookup_shows_that_it_is_invalid(
    proxy, upstream, lookup, is_kept
):
    upstream.script("denied", fail(403))
    upstream.script("auth/token/lookup-self", lookup)
    await proxy.call(*REQUESTS["parent"])
    await proxy.get("denied", "parent")
    assert is_hit(await proxy.call(*REQUESTS["parent"])) == is_kept


@pytest.mark.parametrize(
    ("path", "source", "is_evicted"),
    [("sys/remount", "team/db", True), ("team/sys/remount", "db", True), ("sys/remount", "team/d", False)],
)
async def test_remount_evicts_the_leases_of_a_child_namespace(proxy, upstream, path, source, is_evicted):
    await list_hits(proxy)
    await proxy.call(*REQUESTS["lease"], **{"X-Vault-Namespace": "team"})
    upstream.script(path, respond())
    await proxy.call("PUT", path, {"from": source, "to": f"{source}2"})
    assert is_hit(await proxy.call(*REQUESTS["lease"], **{"X-Vault-Namespace": "team"})) != is_evicted
