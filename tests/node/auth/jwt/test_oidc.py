"""Logins at a real provider, and what somebody between browser, provider and node would try."""

import asyncio
from contextlib import closing
from http.client import HTTPSConnection
from urllib.parse import parse_qs, urlsplit

import pytest
from support.harness.connection_guard import reach_only

from strongroom_node.auth.jwt import ENGINE, state
from strongroom_node.auth.jwt.engine import TokenIssuer
from strongroom_node.sdk.errors import BadRequest, PermissionDenied, UnsupportedOperation
from strongroom_node.sdk.path import Where
from strongroom_storage.errors import NotActive

from .conftest import BACK

pytestmark = pytest.mark.integration


def test_the_provider_leaves_it_to_clients_to_hang_up(provider):
    """Else their connections may still be open when a test has ended."""
    with closing(HTTPSConnection(urlsplit(provider.address).netloc, context=provider.client_tls())) as connection:
        connection.request("GET", "/jwks")
        assert not connection.getresponse().will_close


async def test_a_login(people, provider):
    given = {"user_claim": "email", "groups_claim": "groups", "claim_mappings": {"department": "dep"}}
    given |= {"allowed_redirect_uris": BACK, "oidc_scopes": "email,openid", "max_age": 60, "verbose_oidc_logging": True}
    await people.request("update", "role/people", given)
    url = await people.begin(client_nonce="mine")
    asked = {name: values[0] for name, values in parse_qs(urlsplit(url).query).items()}
    assert (asked["scope"], asked["max_age"], asked["code_challenge_method"]) == ("openid email", "60", "S256")
    answer = await people.finish(provider.browse(url), client_nonce="mine")
    assert (answer.alias, answer.groups) == ("ann@example.org", ["dev", "ops"])
    assert answer.metadata == {"role": "people", "dep": "vaults"}, "what only /userinfo tells is used too"


@pytest.mark.parametrize("takes_codes_twice", [False, True])
async def test_a_login_ends_once(people, provider, takes_codes_twice):
    """However many come at a time, and whatever the provider makes of a code that comes again."""
    provider.takes_codes_twice = takes_codes_twice
    back = provider.browse(await people.begin())
    tries = await asyncio.gather(*(people.finish(back) for _ in range(4)), return_exceptions=True)
    assert sum(not isinstance(result, BadRequest) for result in tries) == 1
    asked = len(provider.asked)
    for code in (back["code"], "another"):
        with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
            await people.finish({**back, "code": code})
    assert len(provider.asked) == asked, "nobody was asked about it"


async def test_a_role_that_goes_while_the_provider_is_asked_lets_nobody_in(people, provider, monkeypatch):
    back, real = provider.browse(await people.begin()), TokenIssuer.verify_token

    async def slow(*asked):
        await people.request("delete", "role/people")
        return await real(*asked)

    monkeypatch.setattr(TokenIssuer, "verify_token", slow)
    with pytest.raises(BadRequest, match="changed during the login"):
        await people.finish(back)


async def test_beginning_leaves_nothing_behind(people, provider):
    before = people.view.walk()
    back = provider.browse([await people.begin() for _ in range(20)][-1])
    assert people.view.walk() == before
    await people.finish(back)
    assert len(people.view.walk()) == len(before) + 1
    people.clock.advance(state.STATE_TTL_SECONDS)
    await ENGINE.periodic(people.engine)
    assert people.view.walk() == before


async def test_any_node_begins_a_login_and_the_active_one_ends_it(people, provider, monkeypatch):
    def admit(_prefix):
        raise NotActive("this node is a standby")

    with monkeypatch.context() as standby:
        standby.setattr(people.store.barrier, "admit", admit)
        back = provider.browse(await people.begin())
    places = {path.where for path in ENGINE.paths if path.pattern == "oidc/callback"}
    assert places == {Where.ACTIVE}, "a code must not be spent on a node that may not write"
    assert await people.finish(back)


async def test_a_state_is_ours_and_of_today(people, provider):
    back = provider.browse(await people.begin())
    text = back["state"]
    first, later = (text[:at] + ("B" if text[at] == "A" else "A") + text[at + 1 :] for at in (0, 60))
    for forged in ("", "x", text[:-2], first, later, "A" * 10_000, "\ud800"):
        with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
            await people.finish({**back, "state": forged})
    people.clock.advance(state.STATE_TTL_SECONDS)
    with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
        await people.finish(back)


async def test_a_new_configuration_ends_logins_of_the_old_one(people, provider):
    back = provider.browse(await people.begin())
    await people.configure(provider)
    with pytest.raises(BadRequest, match="Expired or missing OAuth state"):
        await people.finish(back)


async def test_who_began_a_login_ends_it(people, provider):
    back = provider.browse(await people.begin(client_nonce="mine"))
    for given in ({}, {"client_nonce": "theirs"}):
        with pytest.raises(BadRequest, match="invalid client_nonce"):
            await people.finish(back, **given)
    assert await people.finish(back, client_nonce="mine")


async def test_a_code_of_another_login_is_worth_nothing(people, provider):
    """Somebody has a victim's browser end a login that the attacker began: PKCE and nonce tie code and state together."""
    mine, theirs = provider.browse(await people.begin()), provider.browse(await people.begin())
    with pytest.raises(BadRequest, match=r"Error exchanging oidc code: .* status 400 \(invalid_grant\)"):
        await people.finish({"state": mine["state"], "code": theirs["code"]})


@pytest.mark.parametrize(
    ("claims", "told"),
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
async def test_an_id_token_is_for_this_login(people, provider, claims, told):
    given = {"user_claim": "email", "allowed_redirect_uris": BACK, "max_age": 600, "bound_subject": "ann"}
    await people.request("update", "role/people", given)
    provider.claims = claims
    back = provider.browse(await people.begin())
    with pytest.raises(BadRequest, match=told):
        await people.finish(back)


async def test_a_role_may_demand_another_audience_too(people, provider):
    await people.request("update", "role/people", {"bound_audiences": "vault"})
    with pytest.raises(BadRequest, match="does not match any of the role's"):
        await people.finish(provider.browse(await people.begin()))
    provider.claims = {"aud": ["strongroom", "vault"]}
    assert await people.finish(provider.browse(await people.begin()))


async def test_what_is_told_of_somebody_else_is_passed_over(people, provider):
    provider.more = {"sub": "bob", "email": "bob@example.org"}
    assert (await people.finish(provider.browse(await people.begin()))).alias == "ann@example.org"


@pytest.mark.parametrize("endpoint", ["token_endpoint", "userinfo_endpoint", "jwks_uri"])
@pytest.mark.parametrize(
    "address", ["http://127.0.0.1:1/x", "https://169.254.169.254/latest/meta-data", "https://localhost/x"]
)
async def test_a_document_leads_nowhere_inside(people, provider, endpoint, address, monkeypatch):
    """Who controls the provider's document does not control what this node asks of its neighbours."""
    reach_only(monkeypatch, provider.address)
    provider.document = {endpoint: address}
    if endpoint == "jwks_uri":
        with pytest.raises(BadRequest, match=r"error checking oidc discovery URL: .* jwks_url and jwks_ca_pem"):
            await people.configure(provider)
        return
    await people.configure(provider)
    back = provider.browse(await people.begin())
    if endpoint == "userinfo_endpoint":
        assert await people.finish(back), "the token has all that is needed"
        return
    with pytest.raises(BadRequest, match="only the operator may configure"):
        await people.finish(back)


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
async def test_browsers_are_sent_where_the_role_says(people, uri, allowed):
    await people.request("update", "role/people", {"allowed_redirect_uris": [BACK, "https://vault.example/cb"]})
    assert bool(await people.begin(uri)) is allowed


async def test_addresses_and_roles_are_looked_at_before_the_provider_is_asked(people, provider):
    back = provider.browse(await people.begin())
    asked = len(provider.asked)
    await people.request("update", "role/people", {"token_bound_cidrs": "10.0.0.0/8"})
    with pytest.raises(PermissionDenied):
        await people.finish(back)
    await people.request("delete", "role/people")
    with pytest.raises(BadRequest, match="Role could not be found"):
        await people.finish(back)
    assert len(provider.asked) == asked


async def test_a_provider_may_post_its_token(people, provider):
    await people.configure(provider, oidc_response_mode="form_post", oidc_response_types="id_token")
    url = await people.begin()
    asked = {name: values[0] for name, values in parse_qs(urlsplit(url).query).items()}
    assert (asked["response_mode"], asked["response_type"]) == ("form_post", "id_token")
    back = {"state": asked["state"]}
    with pytest.raises(BadRequest, match="No code or id_token received"):
        await people.finish(back)
    for nonce in ("another", None):
        token = provider.sign(aud="strongroom", email="eve@example.org", nonce=nonce)
        with pytest.raises(BadRequest, match="Invalid ID token nonce"):
            await people.request("update", "oidc/callback", {**back, "id_token": token})
    token = provider.sign(aud="strongroom", email="ann@example.org", nonce=asked["nonce"])
    answer = await people.request("update", "oidc/callback", {**back, "id_token": token})
    assert answer.raw.content_type == "text/plain"
    assert (await people.finish(back)).alias == "ann@example.org"
    for again in (people.finish(back), people.request("update", "oidc/callback", {**back, "id_token": token})):
        with pytest.raises(BadRequest, match="Expired or missing"):
            await again


async def test_nothing_is_posted_unless_it_is_configured(people):
    with pytest.raises(UnsupportedOperation):
        await people.request("update", "oidc/callback", {"state": "x"})
    with pytest.raises(BadRequest, match="missing redirect_uri"):
        await people.begin("")
