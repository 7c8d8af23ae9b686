"""Logins at a provider: what a thief of codes, tokens or names gets, which is nothing."""

import asyncio
import hashlib

import pytest

from strongroom_node.engines.identity.oidc import providers
from strongroom_node.sdk.parsing.encoding import encode_base64url

pytestmark = pytest.mark.integration

CALLBACK = "https://app.example/callback"
VERIFIER = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"  # RFC 7636, appendix B
CHALLENGE = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"


class Shop:
    """A client of one provider, and the steps of a login."""

    def __init__(self, harness, client):
        self.harness, self.client = harness, client

    async def code(self, user=None, provider="p", **fields):
        asked = {
            "client_id": self.client["client_id"],
            "redirect_uri": CALLBACK,
            "response_type": "code",
            "scope": "openid",
        }
        path = f"provider/{provider}/authorize"
        status, answer = await self.harness.plain("read", path, user or self.harness.ann, **{**asked, **fields})
        return answer["code"] if status == 200 else answer["error"]

    async def tokens(self, code, provider="p", **fields):
        given = {"grant_type": "authorization_code", "code": code, "redirect_uri": CALLBACK}
        given |= {name: self.client[name] for name in ("client_id", "client_secret") if name in self.client}
        return await self.harness.plain("update", f"provider/{provider}/token", **{**given, **fields})

    async def claims(self, access, provider="p"):
        return await self.harness.plain("read", f"provider/{provider}/userinfo", access)


async def shop_of(harness, name, **fields):
    await harness.write(
        f"client/{name}", **{"redirect_uris": CALLBACK, "assignments": "allow_all", "key": "k", **fields}
    )
    return Shop(harness, await harness.read(f"client/{name}"))


@pytest.fixture
async def shop(harness):
    await harness.write("key/k", algorithm="ES256", allowed_client_ids="*")
    await harness.write("provider/p", allowed_client_ids="*")
    return await shop_of(harness, "app")


async def test_a_code_is_good_once(shop):
    code = await shop.code()
    found = await asyncio.gather(*(shop.tokens(code) for _ in range(10)))
    assert sorted(status for status, _ in found) == [200] + [400] * 9


async def test_a_code_is_for_one_client_one_provider_and_a_short_time(shop):
    other = await shop_of(shop.harness, "other")
    await shop.harness.write("provider/q", allowed_client_ids="*")
    assert (await other.tokens(await shop.code()))[0] == 400
    assert (await shop.tokens(await shop.code(), "q"))[0] == 400
    assert (await shop.tokens(await shop.code(), redirect_uri=f"{CALLBACK}/x"))[1]["error"] == "invalid_grant"
    late = await shop.code()
    shop.harness.node.time += 300
    assert (await shop.tokens(late))[1]["error"] == "invalid_grant"


async def test_codes_and_access_tokens_are_not_each_other(shop):
    code = await shop.code()
    assert (await shop.claims(code))[0] == 401
    access = (await shop.tokens(code))[1]["access_token"]
    assert (await shop.claims(access)) == (200, {"sub": shop.harness.ann_id})
    assert (await shop.tokens(access))[0] == 400
    assert (await shop.claims(shop.harness.ann))[0] == 401, "a token of ours is no access token"
    assert (await shop.claims(access, "default"))[0] == 401
    refused = await shop.harness.node.expect_error("read", "identity/oidc/token/r", access)
    assert "invalid token" in refused.messages[0], "nor is an access token one of ours"


async def test_an_access_token_ends_with_all_that_it_stands_for(shop):
    harness = shop.harness
    await harness.write("assignment/a", entity_ids=harness.ann_id)
    await harness.write("client/app", assignments="a", access_token_ttl="1h")
    access = (await shop.tokens(await shop.code()))[1]["access_token"]
    assert (await shop.claims(access))[0] == 200
    await harness.write("assignment/a", entity_ids=[])
    assert (await shop.claims(access))[0] == 400
    await harness.write("assignment/a", entity_ids=harness.ann_id)
    harness.node.time += 3600
    assert (await shop.claims(access))[0] == 401
    access = (await shop.tokens(await shop.code()))[1]["access_token"]
    await harness.node.request("delete", "identity/oidc/client/app")
    assert (await shop.claims(access))[0] == 401


async def test_clients_prove_who_they_are(shop):
    for wrong in ({"client_secret": "x"}, {"client_secret": ""}, {"client_secret": "é"}, {"client_id": "app"}):
        status, answer = await shop.tokens(await shop.code(), **wrong)
        assert (status, answer["error"]) == (401, "invalid_client")
    assert (await shop.tokens(await shop.code(), client_id=""))[1]["error"] == "invalid_request"


async def test_a_key_signs_for_its_clients_only(shop):
    code = await shop.code()
    await shop.harness.write("key/k", allowed_client_ids="other")
    assert (await shop.tokens(code))[1]["error_description"] == "client is not authorized to use the key"
    await shop.harness.write("key/k", allowed_client_ids=shop.client["client_id"])
    assert (await shop.tokens(code))[0] == 200


async def test_made_up_codes_write_nothing(shop):
    code = await shop.code()
    backend = shop.harness.node.core.components.barrier.backend
    before = backend.epoch
    assert (await shop.tokens(code[:-1] + ("a" if code[-1] != "a" else "b")))[1]["error"] == "invalid_grant"
    assert backend.epoch == before


async def test_proof_keys(shop):
    """PKCE: who steals the code on its way has not asked for it, and cannot take the challenge out either."""
    assert encode_base64url(hashlib.sha256(VERIFIER.encode()).digest()) == CHALLENGE
    proof = {"code_challenge": CHALLENGE, "code_challenge_method": "S256"}
    assert (await shop.tokens(await shop.code(**proof), code_verifier=VERIFIER))[0] == 200
    for verifier in ("", CHALLENGE, VERIFIER[:-1], "é"):
        assert (await shop.tokens(await shop.code(**proof), code_verifier=verifier))[0] == 400
    assert (await shop.tokens(await shop.code(code_challenge=VERIFIER), code_verifier=VERIFIER))[0] == 200
    assert (await shop.tokens(await shop.code(), code_verifier=VERIFIER))[0] == 400
    for wrong in ({"code_challenge": "x" * 42}, {"code_challenge": CHALLENGE, "code_challenge_method": "none"}):
        assert await shop.code(**wrong) == "invalid_request"
    public = await shop_of(shop.harness, "public", client_type="public")
    assert await public.code() == "invalid_request"
    assert (await public.tokens(await public.code(**proof), code_verifier=VERIFIER))[0] == 200


@pytest.mark.parametrize(
    ("fields", "error"),
    [
        ({"client_id": "x"}, "invalid_client_id"),
        ({"redirect_uri": "https://evil.example"}, "invalid_redirect_uri"),
        ({"scope": "profile"}, "invalid_request"),
        ({"response_type": "token"}, "unsupported_response_type"),
        ({"request_uri": "https://evil.example"}, "request_uri_not_supported"),
        ({"max_age": 0}, "invalid_request"),
        ({"nonce": "x" * 5000}, "invalid_request"),
        ({"user": "root"}, "access_denied"),
        ({"provider": "none"}, "invalid_request"),
    ],
)
async def test_what_is_not_authorized(shop, fields, error):
    assert await shop.code(**fields) == error


async def test_who_may_log_in(shop):
    harness = shop.harness
    bob, bob_id = await harness.user("bob")
    group = (await harness.node.request("update", "identity/group", name="g", member_entity_ids=[bob_id])).data["id"]
    await harness.write("assignment/a", group_ids=group)
    await harness.write("client/app", assignments="a")
    assert await shop.code() == "access_denied"
    assert len(await shop.code(bob)) > 40
    await harness.write("provider/p", allowed_client_ids="another")
    assert await shop.code(bob) == "unauthorized_client"


async def test_a_login_that_is_too_old(shop):
    shop.harness.node.time += 100
    assert await shop.code(max_age=99) == "max_age_violation"
    assert len(await shop.code(max_age=100)) > 40


async def test_what_has_ended_goes(shop):
    view = shop.harness.node.core.components.identity.oidc
    await shop.code()
    await shop.tokens(await shop.code())
    assert len(view.walk("grant/")) == 2
    for seconds, left in ((200, 2), (200, 1), (86400, 0)):
        shop.harness.node.time += seconds
        await shop.harness.node.core.periodic.run_hooks()
        assert len(view.walk("grant/")) == left


async def test_scopes_that_make_the_same_claim(shop):
    for name in ("s", "t"):
        await shop.harness.write(f"scope/{name}", template='{"a": 1}')
    written = await shop.harness.write("provider/p", scopes_supported="s,t")
    assert 'both set the claim "a"' in written.warnings[0]
    assert (await shop.tokens(await shop.code(scope="openid s")))[0] == 200
    status, refused = await shop.tokens(await shop.code(scope="openid s t"))
    assert (status, refused["error"]) == (400, "invalid_request")
    assert 'sets the claim "a"' in refused["error_description"]


async def test_what_is_referred_to_stays(shop):
    harness = shop.harness
    await harness.write("scope/s", template='{"a": 1}')
    await harness.write("assignment/a")
    await harness.write("client/app", assignments="a")
    await harness.write("provider/p", scopes_supported="s")
    for path in ("scope/s", "assignment/a", "key/k"):
        assert (
            "currently referenced" in (await harness.node.expect_error("delete", f"identity/oidc/{path}")).messages[0]
        )
    listed = await harness.node.request("list", "identity/oidc/provider", allowed_client_id="x")
    assert listed.data["keys"] == ["default", "p"]


async def test_the_jwks_omits_a_key_that_is_deleted_during_the_read(shop, monkeypatch):
    harness, path, pace = shop.harness, "provider/p/.well-known/keys", providers.pace
    expected = await harness.key_ids(path)
    await harness.write("key/old", algorithm="ES256", allowed_client_ids="*")
    await shop_of(harness, "old", key="old")

    async def delete_between_slices(items):
        async for item in pace(items):
            yield item
        for kind in ("client", "key"):
            await harness.node.request("delete", f"identity/oidc/{kind}/old")

    monkeypatch.setattr(providers, "pace", delete_between_slices)
    assert await harness.key_ids(path) == expected
