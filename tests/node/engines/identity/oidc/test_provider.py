"""The OIDC provider's authorization code flow, including stolen or forged codes, tokens and client IDs."""

import asyncio
import hashlib

import pytest

from strongroom_node.engines.identity.oidc import providers
from strongroom_node.sdk.parsing.encoding import decode_base64, encode_base64url

pytestmark = pytest.mark.integration

CALLBACK = "https://app.example/callback"
VERIFIER = "dBjftJeZ4CVP-mB92K27uhbUJU1p1r_wW1gFWFOEjXk"  # RFC 7636, appendix B
CHALLENGE = "E9Melhoa2OwvFrEMTJguCHaoeK1t8URWbuGJSstw-cM"


class RelyingParty:
    """An OIDC client that performs the steps of the authorization code flow."""

    def __init__(self, harness, client):
        self.harness, self.client = harness, client

    async def code(self, user=None, provider="p", **fields):
        defaults = {
            "client_id": self.client["client_id"],
            "redirect_uri": CALLBACK,
            "response_type": "code",
            "scope": "openid",
        }
        path = f"provider/{provider}/authorize"
        status, body = await self.harness.plain("read", path, user or self.harness.ann, **{**defaults, **fields})
        return body["code"] if status == 200 else body["error"]

    async def tokens(self, code, provider="p", **fields):
        defaults = {"grant_type": "authorization_code", "code": code, "redirect_uri": CALLBACK}
        defaults |= {name: self.client[name] for name in ("client_id", "client_secret") if name in self.client}
        return await self.harness.plain("update", f"provider/{provider}/token", **{**defaults, **fields})

    async def claims(self, access, provider="p"):
        return await self.harness.plain("read", f"provider/{provider}/userinfo", access)


async def create_client(harness, name, **fields):
    await harness.write(
        f"client/{name}", **{"redirect_uris": CALLBACK, "assignments": "allow_all", "key": "k", **fields}
    )
    return RelyingParty(harness, await harness.read(f"client/{name}"))


@pytest.fixture
async def app(harness):
    await harness.write("key/k", algorithm="ES256", allowed_client_ids="*")
    await harness.write("provider/p", allowed_client_ids="*")
    return await create_client(harness, "app")


async def test_authorization_code_is_single_use(app):
    code = await app.code()
    responses = await asyncio.gather(*(app.tokens(code) for _ in range(10)))
    assert sorted(status for status, _ in responses) == [200] + [400] * 9


async def test_authorization_code_is_bound_to_client_provider_and_redirect_uri_and_expires(app):
    other = await create_client(app.harness, "other")
    await app.harness.write("provider/q", allowed_client_ids="*")
    assert (await other.tokens(await app.code()))[0] == 400
    assert (await app.tokens(await app.code(), "q"))[0] == 400
    assert (await app.tokens(await app.code(), redirect_uri=f"{CALLBACK}/x"))[1]["error"] == "invalid_grant"
    late = await app.code()
    app.harness.node.time += 300
    assert (await app.tokens(late))[1]["error"] == "invalid_grant"


async def test_codes_access_tokens_and_vault_tokens_are_not_interchangeable(app):
    code = await app.code()
    assert (await app.claims(code))[0] == 401
    access = (await app.tokens(code))[1]["access_token"]
    assert (await app.claims(access)) == (200, {"sub": app.harness.ann_id})
    assert (await app.tokens(access))[0] == 400
    assert (await app.claims(app.harness.ann))[0] == 401, "a Vault token is not an access token"
    assert (await app.claims(access, "default"))[0] == 401
    error = await app.harness.node.expect_error("read", "identity/oidc/token/r", access)
    assert "invalid token" in error.messages[0], "an access token is not a Vault token"


async def test_access_token_is_invalid_after_unassignment_expiry_or_client_deletion(app):
    harness = app.harness
    await harness.write("assignment/a", entity_ids=harness.ann_id)
    await harness.write("client/app", assignments="a", access_token_ttl="1h")
    access = (await app.tokens(await app.code()))[1]["access_token"]
    assert (await app.claims(access))[0] == 200
    await harness.write("assignment/a", entity_ids=[])
    assert (await app.claims(access))[0] == 400
    await harness.write("assignment/a", entity_ids=harness.ann_id)
    harness.node.time += 3600
    assert (await app.claims(access))[0] == 401
    access = (await app.tokens(await app.code()))[1]["access_token"]
    await harness.node.request("delete", "identity/oidc/client/app")
    assert (await app.claims(access))[0] == 401


async def test_token_endpoint_rejects_wrong_client_credentials(app):
    for wrong in ({"client_secret": "x"}, {"client_secret": ""}, {"client_secret": "é"}, {"client_id": "app"}):
        status, body = await app.tokens(await app.code(), **wrong)
        assert (status, body["error"]) == (401, "invalid_client")
    assert (await app.tokens(await app.code(), client_id=""))[1]["error"] == "invalid_request"


async def test_key_signs_only_for_its_allowed_client_ids(app):
    code = await app.code()
    await app.harness.write("key/k", allowed_client_ids="other")
    assert (await app.tokens(code))[1]["error_description"] == "client is not authorized to use the key"
    await app.harness.write("key/k", allowed_client_ids=app.client["client_id"])
    assert (await app.tokens(code))[0] == 200


async def test_forged_code_causes_no_storage_write(app):
    code = await app.code()
    backend = app.harness.node.core.components.barrier.backend
    before = backend.epoch
    assert (await app.tokens(code[:-1] + ("a" if code[-1] != "a" else "b")))[1]["error"] == "invalid_grant"
    assert backend.epoch == before


async def test_pkce_verifier_must_match_the_challenge(app):
    """An intercepted code is useless without the verifier, and the challenge cannot be stripped."""
    assert encode_base64url(hashlib.sha256(VERIFIER.encode()).digest()) == CHALLENGE
    proof = {"code_challenge": CHALLENGE, "code_challenge_method": "S256"}
    assert (await app.tokens(await app.code(**proof), code_verifier=VERIFIER))[0] == 200
    for verifier in ("", CHALLENGE, VERIFIER[:-1], "é"):
        assert (await app.tokens(await app.code(**proof), code_verifier=verifier))[0] == 400
    assert (await app.tokens(await app.code(code_challenge=VERIFIER), code_verifier=VERIFIER))[0] == 200
    assert (await app.tokens(await app.code(), code_verifier=VERIFIER))[0] == 400
    for wrong in ({"code_challenge": "x" * 42}, {"code_challenge": CHALLENGE, "code_challenge_method": "none"}):
        assert await app.code(**wrong) == "invalid_request"
    public = await create_client(app.harness, "public", client_type="public")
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
async def test_invalid_authorization_request_is_rejected(app, fields, error):
    assert await app.code(**fields) == error


async def test_authorization_requires_an_assignment_and_an_allowed_client(app):
    harness = app.harness
    bob, bob_id = await harness.user("bob")
    group = (await harness.node.request("update", "identity/group", name="g", member_entity_ids=[bob_id])).data["id"]
    await harness.write("assignment/a", group_ids=group)
    await harness.write("client/app", assignments="a")
    assert await app.code() == "access_denied"
    assert len(await app.code(bob)) > 40
    await harness.write("provider/p", allowed_client_ids="another")
    assert await app.code(bob) == "unauthorized_client"


async def test_login_older_than_max_age_is_rejected(app):
    app.harness.node.time += 100
    assert await app.code(max_age=99) == "max_age_violation"
    assert len(await app.code(max_age=100)) > 40


async def test_expired_grants_are_deleted(app):
    view = app.harness.node.core.components.identity.oidc
    await app.code()
    await app.tokens(await app.code())
    assert len(view.walk("grant/")) == 2
    for seconds, remaining in ((200, 2), (200, 1), (86400, 0)):
        app.harness.node.time += seconds
        await app.harness.node.core.periodic.run_hooks()
        assert len(view.walk("grant/")) == remaining


async def test_scopes_with_the_same_claim_cannot_be_requested_together(app):
    for name in ("s", "t"):
        await app.harness.write(f"scope/{name}", template='{"a": 1}')
    written = await app.harness.write("provider/p", scopes_supported="s,t")
    assert 'both set the claim "a"' in written.warnings[0]
    assert (await app.tokens(await app.code(scope="openid s")))[0] == 200
    status, body = await app.tokens(await app.code(scope="openid s t"))
    assert (status, body["error"]) == (400, "invalid_request")
    assert 'sets the claim "a"' in body["error_description"]


async def test_referenced_scope_assignment_and_key_cannot_be_deleted(app):
    harness = app.harness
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


async def test_the_jwks_omits_a_key_that_is_deleted_during_the_read(app, monkeypatch):
    harness, path, original_iterator = app.harness, "provider/p/.well-known/keys", providers.iter_time_sliced
    expected = await harness.key_ids(path)
    await harness.write("key/old", algorithm="ES256", allowed_client_ids="*")
    await create_client(harness, "old", key="old")

    async def delete_between_slices(items):
        async for item in original_iterator(items):
            yield item
        for kind in ("client", "key"):
            await harness.node.request("delete", f"identity/oidc/{kind}/old")

    monkeypatch.setattr(providers, "iter_time_sliced", delete_between_slices)
    assert await harness.key_ids(path) == expected


async def test_client_removed_from_the_provider_cannot_exchange_its_code(app):
    code = await app.code()
    await app.harness.write("provider/p", allowed_client_ids="other")
    assert (await app.tokens(code))[1]["error_description"] == "client is not authorized to use the provider"


async def test_client_removed_from_the_provider_cannot_read_userinfo(app):
    access_token = (await app.tokens(await app.code()))[1]["access_token"]
    await app.harness.write("provider/p", allowed_client_ids="other")
    assert (await app.claims(access_token))[0] == 401


async def test_disabled_entity_gets_neither_tokens_nor_userinfo(app):
    code = await app.code()
    access_token = (await app.tokens(await app.code()))[1]["access_token"]
    await app.harness.node.request("update", f"identity/entity/id/{app.harness.ann_id}", disabled=True)
    assert (await app.tokens(code))[1]["error"] == "access_denied"
    assert (await app.claims(access_token))[1]["error"] == "access_denied"


async def test_withdrawn_scope_adds_no_claims_for_an_earlier_code_or_access_token(app):
    await app.harness.write("scope/hr", template='{"salary": 1}')
    await app.harness.write("provider/p", scopes_supported="hr")
    access_token = (await app.tokens(await app.code(scope="openid hr")))[1]["access_token"]
    code = await app.code(scope="openid hr")
    assert "salary" in (await app.claims(access_token))[1]
    await app.harness.write("provider/p", scopes_supported=[])
    assert (await app.claims(access_token))[1].keys() == {"sub"}
    id_token = (await app.tokens(code))[1]["id_token"]
    assert b"salary" not in decode_base64(id_token.split(".")[1])


async def test_scope_that_the_provider_does_not_support_adds_no_claims(app):
    await app.harness.write("scope/private", template='{"salary": 1}')
    access_token = (await app.tokens(await app.code(scope="openid private")))[1]["access_token"]
    assert await app.claims(access_token) == (200, {"sub": app.harness.ann_id})


async def test_authorization_code_is_rejected_with_another_grant_type(app):
    assert (await app.tokens(await app.code(), grant_type="refresh_token"))[1]["error"] == "unsupported_grant_type"


async def test_built_in_key_provider_and_assignment_are_protected(harness):
    await harness.write("role/r", key="default")
    await harness.node.request("delete", "identity/oidc/role/r")
    for operation, path in (
        ("delete", "key/default"),
        ("delete", "provider/default"),
        ("delete", "assignment/allow_all"),
        ("update", "assignment/allow_all"),
    ):
        assert "not allowed" in str(await harness.node.expect_error(operation, f"identity/oidc/{path}"))


async def test_id_token_ttl_cannot_exceed_the_verification_ttl_of_its_key(app):
    error = await app.harness.node.expect_error("update", "identity/oidc/client/app", id_token_ttl=86401)
    assert "greater than the verification_ttl" in str(error)


async def test_access_token_is_rejected_by_another_provider_that_allows_its_client(app):
    await app.harness.write("provider/q", allowed_client_ids="*")
    access_token = (await app.tokens(await app.code()))[1]["access_token"]
    assert (await app.claims(access_token, "q"))[0] == 401


async def test_code_is_consumed_by_an_exchange_with_a_wrong_verifier(app):
    code = await app.code(code_challenge=VERIFIER)
    assert (await app.tokens(code, code_verifier=CHALLENGE))[0] == 400
    assert (await app.tokens(code, code_verifier=VERIFIER))[0] == 400


async def test_redirect_uri_must_match_a_registered_one_completely(app):
    for uri in (f"{CALLBACK}/x", f"{CALLBACK}?x=1", CALLBACK[:-1], CALLBACK.replace("example", "example:8443")):
        assert await app.code(redirect_uri=uri) == "invalid_redirect_uri"


async def test_code_and_access_token_from_before_an_offboarding_stay_invalid_when_the_entity_is_enabled(app):
    code = await app.code()
    access_token = (await app.tokens(await app.code()))[1]["access_token"]
    node, entity_id = app.harness.node, app.harness.ann_id
    await node.request("update", f"sys/offboard/{entity_id}")
    await node.request("update", f"identity/entity/id/{entity_id}", disabled=False)
    assert (await app.tokens(code))[1]["error"] == "access_denied"
    assert (await app.claims(access_token))[1]["error"] == "access_denied"
