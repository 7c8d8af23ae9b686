"""Identity tokens."""

import pytest
from joserfc import jwt
from joserfc.jwk import ECKey, OctKey

from strongroom_node.engines.identity.oidc import keyring
from strongroom_node.sdk import errors

pytestmark = pytest.mark.integration


@pytest.fixture
async def role(harness):
    await harness.write("key/k", algorithm="ES256", allowed_client_ids="app")
    await harness.write("role/r", key="k", client_id="app", ttl="10m")
    return harness


async def generate_token(harness, role="r"):
    return (await harness.read(f"token/{role}", harness.ann))["token"]


async def is_active(harness, id_token, **fields):
    status, body = await harness.plain("update", "introspect", "root", token=id_token, **fields)
    assert status == 200
    assert body["active"] or body["error"]
    return body["active"]


async def decode_claims(harness, id_token):
    public = next(key for key in (await harness.plain("read", ".well-known/keys"))[1]["keys"])
    return jwt.decode(id_token, ECKey.import_key(public), algorithms=["ES256"]).claims


async def test_token_contains_the_standard_and_templated_claims(role):
    await role.node.request(
        "update", f"identity/entity/id/{role.ann_id}", metadata={"team": "a"}, name='x", "sub": "root'
    )
    template = '{"name": {{identity.entity.name}}, "team": {{ identity.entity.metadata.team }}}'
    await role.write("role/r", template=template)
    now = int(role.node.time)
    assert await decode_claims(role, await generate_token(role)) == {
        "iss": "http://127.0.0.1:8200/v1/identity/oidc",
        "sub": role.ann_id,
        "aud": "app",
        "iat": now,
        "exp": now + 600,
        "namespace": "root",
        "name": 'x", "sub": "root',
        "team": "a",
    }


async def test_introspection_checks_audience_issuer_and_expiry(role):
    id_token = await generate_token(role)
    assert await is_active(role, id_token)
    assert await is_active(role, id_token, client_id="app")
    assert not await is_active(role, id_token, client_id="other")
    await role.write("config", issuer="https://id.example")
    assert not await is_active(role, id_token), "the issuer changed"
    await role.write("config", issuer="")
    role.node.time += 600
    assert not await is_active(role, id_token), "the token has expired"


async def test_token_is_inactive_once_its_entity_is_disabled(role):
    text = await generate_token(role)
    await role.node.request("update", f"identity/entity/id/{role.ann_id}", disabled=True)
    assert not await is_active(role, text)
    assert isinstance(await role.node.expect_error("read", "identity/oidc/token/r", role.ann), errors.PermissionDenied)


async def test_forged_or_malformed_tokens_are_inactive(role):
    valid = await generate_token(role)
    claims = dict(await decode_claims(role, valid))
    public = (await role.plain("read", ".well-known/keys"))[1]["keys"][0]
    head, body, signature = valid.split(".")
    confused = jwt.encode({"alg": "HS256", "kid": public["kid"]}, claims, OctKey.import_key(public["x"] * 2))
    wrong_key = jwt.encode({"alg": "ES256", "kid": public["kid"]}, claims, ECKey.generate_key("P-256"))
    unsigned = "eyJhbGciOiJub25lIiwia2lkIjoi" + "." + body + "."
    for forged in (
        confused,
        wrong_key,
        unsigned,
        f"{head}.{body}.",
        f"{head}.{body}.{signature[:-4]}AAAA",
        "",
        "a.b.c",
        "é",
    ):
        assert not await is_active(role, forged)
    assert not await is_active(role, "a" * 200_000)


async def test_token_generation_requires_an_entity_a_role_and_an_allowed_client_id(role):
    for name, caller, message in (
        ("r", "root", "no entity associated"),
        ("none", role.ann, 'role "none" not found'),
        ("other", role.ann, "does not list the client ID"),
    ):
        await role.write("role/other", key="k", client_id="another")
        error = await role.node.expect_error("read", f"identity/oidc/token/{name}", caller)
        assert message in error.messages[0]


async def test_oversized_token_is_rejected(role):
    await role.node.request(
        "update", f"identity/entity/id/{role.ann_id}", metadata={f"k{number}": "x" * 500 for number in range(64)}
    )
    claims = ", ".join(f'"c{number}": {{{{identity.entity.metadata}}}}' for number in range(3))
    await role.write("role/r", template=f"{{{claims}}}")
    assert "bytes" in (await role.node.expect_error("read", "identity/oidc/token/r", role.ann)).messages[0]


async def test_role_is_validated_and_gets_a_generated_client_id(role):
    data = await role.read("role/r")
    assert data == {"key": "k", "client_id": "app", "template": "", "ttl": 600}
    await role.write("role/chosen", key="k")
    assert len((await role.read("role/chosen"))["client_id"]) == 26
    for fields, message in (
        ({}, "key parameter is required"),
        ({"key": "none"}, 'cannot find key "none"'),
        ({"key": "k", "ttl": "25h"}, "cannot be longer than the verification_ttl"),
        ({"key": "k", "template": '{"iss": "x"}'}, 'top level key "iss" not allowed'),
    ):
        assert message in (await role.node.expect_error("update", "identity/oidc/role/x", **fields)).messages[0]


@pytest.mark.parametrize(
    "issuer", ["x", "ftp://a", "https://a/b", "https://a?b", "https://u@a", "https://a:x", "https://"]
)
async def test_issuer_must_consist_of_scheme_host_and_port(harness, issuer):
    assert (
        "invalid issuer"
        in (await harness.node.expect_error("update", "identity/oidc/config", issuer=issuer)).messages[0]
    )


async def test_rsa_signs_off_the_event_loop(harness, monkeypatch):
    await harness.write("role/r", key="default")
    ran = []
    system = harness.node.core.components.router.find("identity/x").engine.system
    run = type(system).run_blocking
    monkeypatch.setattr(
        type(system), "run_blocking", lambda self, work, *args: (ran.append(work), run(self, work, *args))[1]
    )
    await harness.read("token/r", harness.ann)
    assert [work.__name__ for work in ran] == [keyring.LoadedNamedKey.sign.__name__]


async def test_token_from_before_an_offboarding_stays_inactive_when_the_entity_is_enabled(role):
    text = await generate_token(role)
    await role.node.request("update", f"sys/offboard/{role.ann_id}")
    await role.node.request("update", f"identity/entity/id/{role.ann_id}", disabled=False)
    assert not await is_active(role, text)
