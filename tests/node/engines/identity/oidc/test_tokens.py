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


async def token(harness, role="r"):
    return (await harness.read(f"token/{role}", harness.ann))["token"]


async def is_active(harness, text, **fields):
    status, answer = await harness.plain("update", "introspect", "root", token=text, **fields)
    assert status == 200
    assert answer["active"] or answer["error"]
    return answer["active"]


async def claims_of(harness, text):
    public = next(key for key in (await harness.plain("read", ".well-known/keys"))[1]["keys"])
    return jwt.decode(text, ECKey.import_key(public), algorithms=["ES256"]).claims


async def test_a_token_tells_who_its_holder_is(role):
    await role.node.request(
        "update", f"identity/entity/id/{role.ann_id}", metadata={"team": "a"}, name='x", "sub": "root'
    )
    template = '{"name": {{identity.entity.name}}, "team": {{ identity.entity.metadata.team }}}'
    await role.write("role/r", template=template)
    now = int(role.node.time)
    assert await claims_of(role, await token(role)) == {
        "iss": "http://127.0.0.1:8200/v1/identity/oidc",
        "sub": role.ann_id,
        "aud": "app",
        "iat": now,
        "exp": now + 600,
        "namespace": "root",
        "name": 'x", "sub": "root',
        "team": "a",
    }


async def test_what_counts(role):
    text = await token(role)
    assert await is_active(role, text)
    assert await is_active(role, text, client_id="app")
    assert not await is_active(role, text, client_id="other")
    await role.write("config", issuer="https://id.example")
    assert not await is_active(role, text), "of another issuer"
    await role.write("config", issuer="")
    role.node.time += 600
    assert not await is_active(role, text), "at its end"


async def test_a_token_ends_with_its_entity(role):
    text = await token(role)
    await role.node.request("update", f"identity/entity/id/{role.ann_id}", disabled=True)
    assert not await is_active(role, text)
    assert isinstance(await role.node.expect_error("read", "identity/oidc/token/r", role.ann), errors.PermissionDenied)


async def test_made_up_tokens(role):
    good = await token(role)
    claims = dict(await claims_of(role, good))
    public = (await role.plain("read", ".well-known/keys"))[1]["keys"][0]
    head, body, signature = good.split(".")
    confused = jwt.encode({"alg": "HS256", "kid": public["kid"]}, claims, OctKey.import_key(public["x"] * 2))
    own = jwt.encode({"alg": "ES256", "kid": public["kid"]}, claims, ECKey.generate_key("P-256"))
    unsigned = "eyJhbGciOiJub25lIiwia2lkIjoi" + "." + body + "."
    for text in (confused, own, unsigned, f"{head}.{body}.", f"{head}.{body}.{signature[:-4]}AAAA", "", "a.b.c", "é"):
        assert not await is_active(role, text)
    assert not await is_active(role, "a" * 200_000)


async def test_who_gets_none(role):
    for name, caller, told in (
        ("r", "root", "no entity associated"),
        ("none", role.ann, 'role "none" not found'),
        ("other", role.ann, "does not list the client ID"),
    ):
        await role.write("role/other", key="k", client_id="another")
        refused = await role.node.expect_error("read", f"identity/oidc/token/{name}", caller)
        assert told in refused.messages[0]


async def test_a_token_has_a_size(role):
    await role.node.request(
        "update", f"identity/entity/id/{role.ann_id}", metadata={f"k{number}": "x" * 500 for number in range(64)}
    )
    everything = ", ".join(f'"c{number}": {{{{identity.entity.metadata}}}}' for number in range(3))
    await role.write("role/r", template=f"{{{everything}}}")
    assert "bytes" in (await role.node.expect_error("read", "identity/oidc/token/r", role.ann)).messages[0]


async def test_roles(role):
    made = await role.read("role/r")
    assert made == {"key": "k", "client_id": "app", "template": "", "ttl": 600}
    await role.write("role/chosen", key="k")
    assert len((await role.read("role/chosen"))["client_id"]) == 26
    for fields, told in (
        ({}, "key parameter is required"),
        ({"key": "none"}, 'cannot find key "none"'),
        ({"key": "k", "ttl": "25h"}, "cannot be longer than the verification_ttl"),
        ({"key": "k", "template": '{"iss": "x"}'}, 'top level key "iss" not allowed'),
    ):
        assert told in (await role.node.expect_error("update", "identity/oidc/role/x", **fields)).messages[0]


@pytest.mark.parametrize(
    "issuer", ["x", "ftp://a", "https://a/b", "https://a?b", "https://u@a", "https://a:x", "https://"]
)
async def test_an_issuer_is_scheme_host_and_port(harness, issuer):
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
