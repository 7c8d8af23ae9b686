"""JWT logins, including key rotation at the provider."""

import asyncio

import pytest

from strongroom_node.auth.jwt import ENGINE
from strongroom_node.auth.jwt.engine import TokenIssuer
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UpstreamFailed
from strongroom_node.sdk.jwt.provider_cache import CACHE_TTL_SECONDS, REFRESH_INTERVAL_SECONDS_MIN
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def test_login_returns_the_alias_and_role_settings(jwt_mount, provider):
    await jwt_mount.request("update", "role/dev", {"role_type": "jwt", "token_policies": "p", "token_ttl": 60})
    result = await jwt_mount.login(provider.sign())
    assert (result.alias, result.token.policies, result.token.ttl, result.metadata) == (
        "ann",
        ("p",),
        60,
        {"role": "dev"},
    )
    assert result.records == ("config", "role/dev")


async def test_login_fails_if_the_role_changes_during_verification(jwt_mount, provider, monkeypatch):
    real = TokenIssuer.verify_token

    async def verify_then_change_role(*arguments):
        result = await real(*arguments)
        await jwt_mount.request("update", "role/dev", {"role_type": "jwt", "token_policies": "fewer"})
        return result

    monkeypatch.setattr(TokenIssuer, "verify_token", verify_then_change_role)
    with pytest.raises(BadRequest, match="changed during the login"):
        await jwt_mount.login(provider.sign())
    monkeypatch.undo()
    assert (await jwt_mount.login(provider.sign())).token.policies == ("fewer",)


@pytest.mark.integration
async def test_key_rotation_at_the_provider_is_picked_up(jwt_mount, provider):
    old = provider.sign()
    await jwt_mount.login(old)
    provider.keys = provider.shown = [*provider.keys, provider.new_key()]
    jwt_mount.clock.advance(REFRESH_INTERVAL_SECONDS_MIN)
    logins = await asyncio.gather(*(jwt_mount.login(token) for token in [old, provider.sign()] * 5))
    assert len(logins) == 10
    assert provider.requests == ["/jwks"] * 2
    provider.shown = provider.keys[1:]
    jwt_mount.clock.advance(CACHE_TTL_SECONDS)
    assert await jwt_mount.login(provider.sign())
    with pytest.raises(BadRequest, match="no known key"):
        await jwt_mount.login(old)


async def test_unknown_key_ids_do_not_flood_the_provider(jwt_mount, provider):
    real = provider.sign()
    provider.keys = [provider.new_key()]  # signs, but is not published
    forged = [provider.sign() for _ in range(20)]
    results = await asyncio.gather(*(jwt_mount.login(token) for token in forged), return_exceptions=True)
    assert all(isinstance(result, BadRequest) for result in results)
    assert provider.requests == ["/jwks"]
    assert await jwt_mount.login(real)


async def test_unreachable_provider_is_an_upstream_failure(jwt_mount, provider, monkeypatch):
    monkeypatch.setattr(
        jwt_mount.engine.require_issuer().provider._config.__class__, "jwks_url", "https://127.0.0.1:1/jwks"
    )
    with pytest.raises(UpstreamFailed, match="the request to the provider failed"):
        await jwt_mount.login(provider.sign())


async def test_login_with_an_invalid_role_token_or_address_is_rejected(jwt_mount, provider):
    token = provider.sign()
    await jwt_mount.request(
        "update", "role/far", {"role_type": "jwt", "user_claim": "sub", "token_bound_cidrs": "10.0.0.0/8"}
    )
    fields = {"user_claim": "sub", "allowed_redirect_uris": "http://localhost/x"}
    await jwt_mount.request("update", "role/people", fields)
    for role, message in (
        ("", "missing role"),
        ("none", "could not be found"),
        ("../config", "could not be found"),
        ("people", "oidc role_type"),
    ):
        with pytest.raises(BadRequest, match=message):
            await jwt_mount.login(token, role)
    with pytest.raises(BadRequest, match="missing token"):
        await jwt_mount.login(" ")
    with pytest.raises(PermissionDenied):
        await jwt_mount.login(token, "far")


async def test_renewal_uses_the_current_role_settings(jwt_mount):
    await jwt_mount.request("update", "role/dev", {"role_type": "jwt", "token_ttl": 60, "token_max_ttl": 120})
    request = Request(Operation.RENEW, "", auth=TokenEntry(key="h", policies=("default",), meta={"role": "dev"}))
    response = (await ENGINE.renew_login(jwt_mount.engine, request)).login
    assert (response.token.ttl, response.token.max_ttl) == (60, 120)
    await jwt_mount.request("delete", "role/dev")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(jwt_mount.engine, request)


async def test_many_public_keys_are_tried_without_blocking_the_event_loop(mount, provider):
    """Verification yields between keys, because an unauthenticated caller can send a token that matches none."""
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


async def test_jwks_ca_pem_is_ignored_with_static_public_keys(mount, provider):
    keys = [provider.keys[-1].as_pem(private=False).decode()]
    await mount.request("update", "config", {"jwt_validation_pubkeys": keys, "jwks_ca_pem": "no certificate"})
    await mount.request("update", "role/dev", {"role_type": "jwt", "user_claim": "sub", "bound_audiences": "vault"})
    assert (await mount.login(provider.sign())).alias == "ann"


async def test_login_fails_if_the_config_changes_while_the_token_is_verified(jwt_mount, provider, monkeypatch):
    verify_token = TokenIssuer.verify_token

    async def change_config(*arguments):
        claims = await verify_token(*arguments)
        keys = [provider.keys[-1].as_pem(private=False).decode()]
        await jwt_mount.request("update", "config", {"jwt_validation_pubkeys": keys, "bound_issuer": "other"})
        return claims

    monkeypatch.setattr(TokenIssuer, "verify_token", change_config)
    with pytest.raises(BadRequest, match="changed during the login"):
        await jwt_mount.login(provider.sign())


@pytest.mark.guarantee(label="G18")
async def test_provider_can_assert_neither_a_subject_nor_a_policy_outside_the_role(jwt_mount, provider):
    await jwt_mount.request("update", "role/dev", {"role_type": "jwt", "bound_subject": "ann", "token_policies": "p"})
    result = await jwt_mount.login(provider.sign(policies=["root"], token_policies=["root"]))
    assert result.token.policies == ("p",)
    with pytest.raises(BadRequest, match="sub"):
        await jwt_mount.login(provider.sign(sub="admin"))
