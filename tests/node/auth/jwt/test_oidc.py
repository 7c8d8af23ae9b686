"""OIDC logins against a working provider, including tampering between browser, provider and node."""

import asyncio
from contextlib import closing
from http.client import HTTPSConnection
from urllib.parse import parse_qs, urlsplit

import pytest
from support.harness.connection_guard import restrict_connections

from strongroom_node.auth.jwt import ENGINE, state
from strongroom_node.auth.jwt.engine import TokenIssuer
from strongroom_node.sdk.errors import (
    BadRequest,
    PermissionDenied,
    SystemThrottled,
    SystemUnreachable,
    UnsupportedOperation,
)
from strongroom_node.sdk.path import Where
from strongroom_node.sdk.web import WebResponse
from strongroom_storage.errors import NotActive

from .conftest import BACK

pytestmark = pytest.mark.integration


def test_fake_provider_leaves_closing_the_connection_to_the_client(provider):
    """Otherwise a client's connection could still be open when its test finishes."""
    with closing(HTTPSConnection(urlsplit(provider.address).netloc, context=provider.client_tls())) as connection:
        connection.request("GET", "/jwks")
        assert not connection.getresponse().will_close


async def test_oidc_login_uses_pkce_and_userinfo_claims(oidc_mount, provider):
    fields = {"user_claim": "email", "groups_claim": "groups", "claim_mappings": {"department": "dep"}}
    fields |= {
        "allowed_redirect_uris": BACK,
        "oidc_scopes": "email,openid",
        "max_age": 60,
        "verbose_oidc_logging": True,
    }
    await oidc_mount.request("update", "role/people", fields)
    url = await oidc_mount.start_login(client_nonce="mine")
    query = {name: values[0] for name, values in parse_qs(urlsplit(url).query).items()}
    assert (query["scope"], query["max_age"], query["code_challenge_method"]) == ("openid email", "60", "S256")
    result = await oidc_mount.finish(provider.browse(url), client_nonce="mine")
    assert (result.alias, result.groups) == ("ann@example.org", ["dev", "ops"])
    assert result.metadata == {"role": "people", "dep": "vaults"}, "claims from /userinfo are used too"


@pytest.mark.parametrize("accepts_code_reuse", [False, True])
async def test_oauth_state_can_be_used_for_only_one_login(oidc_mount, provider, accepts_code_reuse):
    """This holds for concurrent callbacks, even if the provider accepts a code twice."""
    provider.takes_codes_twice = accepts_code_reuse
    callback = provider.browse(await oidc_mount.start_login())
    results = await asyncio.gather(*(oidc_mount.finish(callback) for _ in range(4)), return_exceptions=True)
    assert sum(not isinstance(result, BadRequest) for result in results) == 1
    request_count = len(provider.requests)
    for code in (callback["code"], "another"):
        with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
            await oidc_mount.finish({**callback, "code": code})
    assert len(provider.requests) == request_count, "the provider must not be called"


async def test_login_fails_if_the_role_is_deleted_during_the_callback(oidc_mount, provider, monkeypatch):
    callback, real = provider.browse(await oidc_mount.start_login()), TokenIssuer.verify_token

    async def delete_role_first(*arguments):
        await oidc_mount.request("delete", "role/people")
        return await real(*arguments)

    monkeypatch.setattr(TokenIssuer, "verify_token", delete_role_first)
    with pytest.raises(BadRequest, match="changed during the login"):
        await oidc_mount.finish(callback)


async def test_auth_url_stores_nothing_and_the_record_of_a_used_oidc_state_expires(oidc_mount, provider):
    before = oidc_mount.view.walk()
    callback = provider.browse([await oidc_mount.start_login() for _ in range(20)][-1])
    assert oidc_mount.view.walk() == before
    await oidc_mount.finish(callback)
    assert len(oidc_mount.view.walk()) == len(before) + 1
    oidc_mount.clock.advance(state.STATE_TTL_SECONDS)
    await ENGINE.periodic(oidc_mount.engine)
    assert oidc_mount.view.walk() == before


async def test_auth_url_works_on_a_standby_and_callback_runs_on_the_active_node(oidc_mount, provider, monkeypatch):
    def require_writable(_prefix):
        raise NotActive("this node is a standby")

    with monkeypatch.context() as standby:
        standby.setattr(oidc_mount.store.barrier, "require_writable", require_writable)
        callback = provider.browse(await oidc_mount.start_login())
    locations = {path.where for path in ENGINE.paths if path.pattern == "oidc/callback"}
    assert locations == {Where.ACTIVE}, "a code must not be spent on a node that may not write"
    assert await oidc_mount.finish(callback)


async def test_forged_or_expired_state_is_rejected(oidc_mount, provider):
    callback = provider.browse(await oidc_mount.start_login())
    text = callback["state"]
    first, later = (text[:at] + ("B" if text[at] == "A" else "A") + text[at + 1 :] for at in (0, 60))
    for forged in ("", "x", text[:-2], first, later, "A" * 10_000, "\ud800"):
        with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
            await oidc_mount.finish({**callback, "state": forged})
    oidc_mount.clock.advance(state.STATE_TTL_SECONDS)
    with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
        await oidc_mount.finish(callback)


async def test_config_write_invalidates_pending_logins(oidc_mount, provider):
    callback = provider.browse(await oidc_mount.start_login())
    await oidc_mount.configure(provider)
    with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
        await oidc_mount.finish(callback)


async def test_callback_requires_the_client_nonce(oidc_mount, provider):
    callback = provider.browse(await oidc_mount.start_login(client_nonce="mine"))
    for fields in ({}, {"client_nonce": "theirs"}):
        with pytest.raises(BadRequest, match="invalid client_nonce"):
            await oidc_mount.finish(callback, **fields)
    assert await oidc_mount.finish(callback, client_nonce="mine")


async def test_authorization_code_of_another_login_is_rejected(oidc_mount, provider):
    """An attacker injects a code into a victim's login. PKCE and the nonce bind each code to its state."""
    mine, theirs = provider.browse(await oidc_mount.start_login()), provider.browse(await oidc_mount.start_login())
    with pytest.raises(BadRequest, match=r"Error exchanging oidc code: .* status 400 \(invalid_grant\)"):
        await oidc_mount.finish({"state": mine["state"], "code": theirs["code"]})


@pytest.mark.parametrize(
    ("claims", "message"),
    [
        ({"nonce": "another"}, "Invalid ID token nonce"),
        ({"aud": "another"}, "audience"),
        ({"aud": ["strongroom", "another"], "azp": "another"}, "another client"),
        ({"iss": "https://evil.example"}, "issuer"),
        ({"exp": 1}, "expired"),
        ({"auth_time": 1}, "reauthenticate with the provider"),
        ({"auth_time": None}, "auth_time"),
        ({"email": None}, '"email" not found'),
        ({"sub": "bob"}, "subject"),
    ],
)
async def test_id_token_with_mismatched_claims_is_rejected(oidc_mount, provider, claims, message):
    fields = {"user_claim": "email", "allowed_redirect_uris": BACK, "max_age": 600, "bound_subject": "ann"}
    await oidc_mount.request("update", "role/people", fields)
    provider.claims = claims
    callback = provider.browse(await oidc_mount.start_login())
    with pytest.raises(BadRequest, match=message):
        await oidc_mount.finish(callback)


async def test_bound_audiences_apply_to_the_id_token(oidc_mount, provider):
    await oidc_mount.request("update", "role/people", {"bound_audiences": "vault"})
    with pytest.raises(BadRequest, match="does not match any of the role's"):
        await oidc_mount.finish(provider.browse(await oidc_mount.start_login()))
    provider.claims = {"aud": ["strongroom", "vault"]}
    assert await oidc_mount.finish(provider.browse(await oidc_mount.start_login()))


async def test_userinfo_for_another_subject_is_ignored(oidc_mount, provider):
    provider.more = {"sub": "bob", "email": "bob@example.org"}
    assert (await oidc_mount.finish(provider.browse(await oidc_mount.start_login()))).alias == "ann@example.org"


@pytest.mark.parametrize("endpoint", ["token_endpoint", "userinfo_endpoint", "jwks_uri"])
@pytest.mark.parametrize(
    "address", ["http://127.0.0.1:1/x", "https://169.254.169.254/latest/meta-data", "https://localhost/x"]
)
async def test_discovery_document_cannot_point_to_internal_addresses(
    oidc_mount, provider, endpoint, address, monkeypatch
):
    """Control of the discovery document must not allow requests to the node's internal network (SSRF)."""
    restrict_connections(monkeypatch, provider.address)
    provider.document = {endpoint: address}
    if endpoint == "jwks_uri":
        with pytest.raises(BadRequest, match=r"error checking oidc discovery URL: .* jwks_url and jwks_ca_pem"):
            await oidc_mount.configure(provider)
        return
    await oidc_mount.configure(provider)
    callback = provider.browse(await oidc_mount.start_login())
    if endpoint == "userinfo_endpoint":
        assert await oidc_mount.finish(callback), "the token has all that is needed"
        return
    with pytest.raises(BadRequest, match="only the operator may configure"):
        await oidc_mount.finish(callback)


@pytest.mark.parametrize(
    ("uri", "allowed"),
    [
        (BACK, True),
        ("http://localhost:9999/oidc/callback", True),
        ("http://localhost/oidc/callback", True),
        ("http://127.0.0.1:8250/oidc/callback", False),
        ("https://localhost:8250/oidc/callback", False),
        ("http://localhost:8250/oidc/callback?x=1", False),
        ("http://localhost:8250/oidc/callback#x", False),
        ("http://evil.example@localhost:8250/oidc/callback", False),
        ("http://localhost@evil.example/oidc/callback", False),
        ("http://localhost.evil.example/oidc/callback", False),
        ("https://vault.example/cb", True),
        ("https://vault.example:444/cb", False),
        ("https://vault.example/cb/", False),
        ("http://[", False),
        ("javascript:alert(1)", False),
    ],
)
async def test_redirect_uri_must_be_allowed_by_the_role(oidc_mount, uri, allowed):
    await oidc_mount.request("update", "role/people", {"allowed_redirect_uris": [BACK, "https://vault.example/cb"]})
    assert bool(await oidc_mount.start_login(uri)) is allowed


async def test_cidrs_and_role_are_checked_before_the_code_exchange(oidc_mount, provider):
    callback = provider.browse(await oidc_mount.start_login())
    request_count = len(provider.requests)
    await oidc_mount.request("update", "role/people", {"token_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(PermissionDenied):
        await oidc_mount.finish(callback)
    await oidc_mount.request("delete", "role/people")
    with pytest.raises(BadRequest, match="Role could not be found"):
        await oidc_mount.finish(callback)
    assert len(provider.requests) == request_count


async def test_form_post_id_token_completes_one_login(oidc_mount, provider):
    await oidc_mount.configure(provider, oidc_response_mode="form_post", oidc_response_types="id_token")
    url = await oidc_mount.start_login()
    query = {name: values[0] for name, values in parse_qs(urlsplit(url).query).items()}
    assert (query["response_mode"], query["response_type"]) == ("form_post", "id_token")
    callback = {"state": query["state"]}
    with pytest.raises(BadRequest, match="No code or id_token received"):
        await oidc_mount.finish(callback)
    for nonce in ("another", None):
        token = provider.sign(aud="strongroom", email="eve@example.org", nonce=nonce)
        with pytest.raises(BadRequest, match="Invalid ID token nonce"):
            await oidc_mount.request("update", "oidc/callback", {**callback, "id_token": token})
    token = provider.sign(aud="strongroom", email="ann@example.org", nonce=query["nonce"])
    response = await oidc_mount.request("update", "oidc/callback", {**callback, "id_token": token})
    assert response.raw.content_type == "text/plain"
    assert (await oidc_mount.finish(callback)).alias == "ann@example.org"
    for replay in (
        oidc_mount.finish(callback),
        oidc_mount.request("update", "oidc/callback", {**callback, "id_token": token}),
    ):
        with pytest.raises(BadRequest, match="Expired or missing"):
            await replay


async def test_post_to_the_callback_and_login_with_an_empty_redirect_uri_are_rejected(oidc_mount):
    with pytest.raises(UnsupportedOperation):
        await oidc_mount.request("update", "oidc/callback", {"state": "x"})
    with pytest.raises(BadRequest, match="missing redirect_uri"):
        await oidc_mount.start_login("")


async def test_jwt_role_neither_starts_nor_completes_an_oidc_login(oidc_mount, provider):
    callback = provider.browse(await oidc_mount.start_login())
    await oidc_mount.request("update", "role/people", {"role_type": "jwt", "bound_audiences": "strongroom"})
    assert await oidc_mount.start_login() == ""
    with pytest.raises(BadRequest, match="Role could not be found"):
        await oidc_mount.finish(callback)


@pytest.mark.parametrize(("status", "error_type"), [(429, SystemThrottled), (503, SystemUnreachable)])
async def test_provider_failure_in_the_code_exchange_is_not_the_callers_error(
    oidc_mount, provider, monkeypatch, status, error_type
):
    callback = provider.browse(await oidc_mount.start_login())

    async def respond(*_arguments, **_options):
        return WebResponse(status, {}, b"{}")

    monkeypatch.setattr("strongroom_node.sdk.jwt.provider.send_request", respond)
    with pytest.raises(SystemUnreachable, match=f"Error exchanging oidc code: .* status {status}") as raised:
        await oidc_mount.finish(callback)
    assert type(raised.value) is error_type


async def test_deleting_the_role_ends_its_tokens(oidc_mount, provider):
    result = await oidc_mount.finish(provider.browse(await oidc_mount.start_login()))
    assert oidc_mount.describe_token(result) == "valid"
    await oidc_mount.request("delete", "role/people")
    assert oidc_mount.describe_token(result) == "ended"


async def test_login_fails_if_the_role_is_deleted_while_the_state_is_consumed(oidc_mount, provider):
    callback = provider.browse(await oidc_mount.start_login())
    real = state.mark_completed

    def complete_and_delete_role(tx, pending_login):
        tx.delete("role/people")
        return real(tx, pending_login)

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(state, "mark_completed", complete_and_delete_role)
        with pytest.raises(BadRequest, match="changed during the login"):
            await oidc_mount.finish(callback)
