"""Logins with signed tokens, against keys that a provider changes."""

import asyncio

import pytest

from strongroom_node.auth.jwt import ENGINE
from strongroom_node.auth.jwt.engine import TokenIssuer
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UpstreamFailed
from strongroom_node.sdk.jwt.provider_cache import CACHE_TTL_SECONDS, REFRESH_INTERVAL_SECONDS_MIN
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def test_a_login(issued, provider):
    await issued.request("update", "role/dev", {"role_type": "jwt", "token_policies": "p", "token_ttl": 60})
    answer = await issued.login(provider.sign())
    assert (answer.alias, answer.token.policies, answer.token.ttl, answer.metadata) == (
        "ann",
        ("p",),
        60,
        {"role": "dev"},
    )
    assert answer.records == ("config", "role/dev")


async def test_a_role_that_changes_while_the_provider_is_asked_lets_nobody_in(issued, provider, monkeypatch):
    real = TokenIssuer.verify_token

    async def slow(*asked):
        found = await real(*asked)
        await issued.request("update", "role/dev", {"role_type": "jwt", "token_policies": "fewer"})
        return found

    monkeypatch.setattr(TokenIssuer, "verify_token", slow)
    with pytest.raises(BadRequest, match="changed during the login"):
        await issued.login(provider.sign())
    monkeypatch.undo()
    assert (await issued.login(provider.sign())).token.policies == ("fewer",)


@pytest.mark.integration
async def test_keys_change_in_mid_flight(issued, provider):
    old = provider.sign()
    await issued.login(old)
    provider.keys = provider.shown = [*provider.keys, provider.new_key()]
    issued.clock.advance(REFRESH_INTERVAL_SECONDS_MIN)
    logins = await asyncio.gather(*(issued.login(token) for token in [old, provider.sign()] * 5))
    assert len(logins) == 10
    assert provider.asked == ["/jwks"] * 2
    provider.shown = provider.keys[1:]
    issued.clock.advance(CACHE_TTL_SECONDS)
    assert await issued.login(provider.sign())
    with pytest.raises(BadRequest, match="no known key"):
        await issued.login(old)


async def test_made_up_keys_do_not_flood_the_provider(issued, provider):
    real = provider.sign()
    provider.keys = [provider.new_key()]  # signs, but is not shown
    forged = [provider.sign() for _ in range(20)]
    results = await asyncio.gather(*(issued.login(token) for token in forged), return_exceptions=True)
    assert all(isinstance(result, BadRequest) for result in results)
    assert provider.asked == ["/jwks"]
    assert await issued.login(real)


async def test_a_provider_that_is_away_is_told_as_such(issued, provider, monkeypatch):
    monkeypatch.setattr(
        issued.engine.require_issuer().provider._config.__class__, "jwks_url", "https://127.0.0.1:1/jwks"
    )
    with pytest.raises(UpstreamFailed, match="the request to the provider failed"):
        await issued.login(provider.sign())


async def test_what_is_refused(issued, provider):
    token = provider.sign()
    await issued.request(
        "update", "role/far", {"role_type": "jwt", "user_claim": "sub", "token_bound_cidrs": "10.0.0.0/8"}
    )
    given = {"user_claim": "sub", "allowed_redirect_uris": "http://localhost/x"}
    await issued.request("update", "role/people", given)
    for role, told in (
        ("", "missing role"),
        ("none", "could not be found"),
        ("../config", "could not be found"),
        ("people", "oidc role_type"),
    ):
        with pytest.raises(BadRequest, match=told):
            await issued.login(token, role)
    with pytest.raises(BadRequest, match="missing token"):
        await issued.login(" ")
    with pytest.raises(PermissionDenied):
        await issued.login(token, "far")


async def test_renewal_follows_the_role(issued):
    await issued.request("update", "role/dev", {"role_type": "jwt", "token_ttl": 60, "token_max_ttl": 120})
    request = Request(Operation.RENEW, "", auth=TokenEntry(key="h", policies=("default",), meta={"role": "dev"}))
    answer = (await ENGINE.renew_login(issued.engine, request)).login
    assert (answer.token.ttl, answer.token.max_ttl) == (60, 120)
    await issued.request("delete", "role/dev")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(issued.engine, request)


async def test_one_of_many_keys(mount, provider):
    """Other requests have their turn between some keys and the next: anybody may send a token that none has signed."""
    keys = [*(provider.new_key() for _ in range(25)), provider.keys[-1]]
    pems = [key.as_pem(private=False).decode() for key in keys]
    await mount.request("update", "config", {"jwt_validation_pubkeys": pems})
    await mount.request("update", "role/dev", {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"})
    assert (await mount.login(provider.sign())).alias == "ann"
    provider.keys = [provider.new_key()]
    forged = asyncio.ensure_future(mount.login(provider.sign()))
    for _ in range(3):
        await asyncio.sleep(0)
        assert not forged.done()
    with pytest.raises(BadRequest, match="no known key"):
        await forged


async def test_with_public_keys_a_certificate_for_their_address_does_not_count(mount, provider):
    keys = [provider.keys[-1].as_pem(private=False).decode()]
    await mount.request("update", "config", {"jwt_validation_pubkeys": keys, "jwks_ca_pem": "no certificate"})
    await mount.request("update", "role/dev", {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"})
    assert (await mount.login(provider.sign())).alias == "ann"
