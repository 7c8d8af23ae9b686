"""AppRole login and renewal, including guessing and misuse of secret IDs."""

import asyncio
import hmac
from hashlib import blake2b

import pytest
from msgspec.structs import replace

from strongroom_node.auth.approle import ENGINE, login
from strongroom_node.auth.approle.engine import ROLES
from strongroom_node.auth.approle.login import resolve_login_alias
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def test_login_combines_the_role_and_secret_id_settings(roles):
    await roles.role(token_policies="dev", token_ttl=60, token_bound_cidrs="127.0.0.0/8", token_type="batch")
    metadata = '{"host": "h1", "role_name": "admin"}'
    secret_id = await roles.secret_id(metadata=metadata, token_bound_cidrs="127.0.0.1")
    result = await roles.login("web", secret_id)
    assert (result.token.policies, result.token.ttl, result.token.type) == (("dev",), 60, "batch")
    assert result.token.bound_cidrs == ("127.0.0.1/32",)
    assert result.metadata == {"host": "h1", "role_name": "web"}, "secret ID metadata cannot override the role name"
    assert result.alias_metadata == {"role_name": "web"}, "policy templates use the alias metadata"
    assert (result.alias, result.records) == ("web", ("role/web",))


async def test_login_error_does_not_reveal_which_credential_was_wrong(roles):
    await roles.role()
    await roles.role("other")
    other_secret_id = await roles.secret_id("other")
    messages = []
    for role_id, secret_id in (
        ("web", "nope"),
        ("nope", other_secret_id),
        ("web", other_secret_id),
        ("\ud800", "\ud800"),
    ):
        with pytest.raises(CredentialsInvalid) as caught:
            await roles.login(role_id, secret_id)
        messages.append(caught.value.messages)
    assert set(messages) == {("invalid role or secret ID",)}
    for role_id in ("web", "nope"):
        with pytest.raises(BadRequest, match="missing secret_id"):
            await roles.login(role_id, "")


async def test_secret_id_is_stored_and_looked_up_only_by_its_hmac(roles):
    """With a keyed hash, the lookup time does not reveal how much of a guess was correct."""
    await roles.role()
    secret_id = await roles.secret_id()
    stored = [path for path in roles.view.walk() if path.startswith("secret-id/")]
    assert len(stored) == 1
    values = b"".join(roles.view.get(path) or b"" for path in roles.view.walk())
    assert secret_id not in "".join(roles.view.walk())
    assert secret_id.encode() not in values
    near, far = (
        login.build_secret_id_storage_key(roles.engine.get_role("web"), guess) for guess in (secret_id[:-1] + "_", "x")
    )
    assert near[:24] != stored[0].removeprefix("secret-id/")[:24] != far[:24]


async def test_concurrent_logins_do_not_exceed_secret_id_num_uses(roles):
    await roles.role(secret_id_num_uses=2)
    secret_id = await roles.secret_id()
    results = await asyncio.gather(*(roles.login("web", secret_id) for _ in range(8)), return_exceptions=True)
    assert sum(not isinstance(result, CredentialsInvalid) for result in results) == 2
    assert not [path for path in roles.view.walk() if path.startswith(("secret-id/", "accessor/"))]


async def test_secret_id_expires_after_its_ttl(roles):
    await roles.role(secret_id_ttl=10)
    secret_id = await roles.secret_id()
    roles.clock.advance(9.9)
    assert await roles.login("web", secret_id)
    roles.clock.advance(0.1)
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)


async def test_cidr_error_is_returned_only_for_a_valid_secret_id_and_consumes_no_use(roles):
    await roles.role(secret_id_bound_cidrs="10.0.0.0/8", secret_id_num_uses=1)
    secret_id = await roles.secret_id(cidr_list="10.1.0.0/16")
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", "nope", "192.0.2.1")
    for address in ("192.0.2.1", "10.2.0.1", ""):
        with pytest.raises(BadRequest, match="unauthorized through CIDR restrictions on the secret ID"):
            await roles.login("web", secret_id, address)
    assert await roles.login("web", secret_id, "10.1.2.3")


async def test_role_without_bind_secret_id_enforces_its_bound_cidrs(roles):
    await roles.role(bind_secret_id=False, secret_id_bound_cidrs="10.0.0.0/8")
    assert await roles.login("web", "", "10.0.0.1")
    with pytest.raises(BadRequest, match="unauthorized by CIDR restrictions on the role"):
        await roles.login("web", "anything", "192.0.2.1")


async def test_secret_id_token_cidrs_are_narrowed_to_the_current_role(roles):
    await roles.role(token_bound_cidrs="10.0.0.0/8")
    secret_id = await roles.secret_id(token_bound_cidrs="10.1.0.0/16,10.2.0.0/16")
    await roles.role(token_bound_cidrs="10.2.0.0/15")
    assert (await roles.login("web", secret_id, "10.2.0.1")).token.bound_cidrs == ("10.2.0.0/16",)
    for address in ("10.1.0.1", "10.3.0.1"):
        with pytest.raises(PermissionDenied):
            await roles.login("web", secret_id, address)


async def test_recreated_role_rejects_earlier_secret_ids(roles):
    await roles.role()
    secret_id = await roles.secret_id()
    await roles.request("delete", "role/web")
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)
    await roles.role()
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)


async def test_renewal_uses_the_current_role_settings(roles):
    await roles.role(token_ttl=60, token_max_ttl=120)
    token = TokenEntry(key="h", policies=("default",), meta={"role_name": "web"})
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=token)
    response = (await ENGINE.renew_login(roles.engine, request)).login
    assert (response.token.ttl, response.token.max_ttl) == (60, 120)
    await roles.request("delete", "role/web")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(roles.engine, request)


def test_oversized_role_id_is_not_tracked_for_lockout():
    def alias(role_id):
        return ENGINE.get_login_alias(Request(Operation.UPDATE, "auth/approle/login", fields={"role_id": role_id}))

    assert alias("web") == "web"
    assert alias("x" * 257) == ""


async def test_login_outside_token_bound_cidrs_is_denied_and_does_not_consume_a_secret_id_use(roles):
    await roles.role(token_bound_cidrs="10.0.0.0/24", secret_id_num_uses=1)
    secret_id = await roles.secret_id()
    with pytest.raises(PermissionDenied):
        await roles.login("web", secret_id, "10.0.1.0")
    assert await roles.login("web", secret_id, "10.0.0.255")


async def test_secret_id_is_denied_once_none_of_its_token_cidrs_is_within_those_of_the_role(roles):
    await roles.role(token_bound_cidrs="10.0.0.0/8")
    secret_id = await roles.secret_id(token_bound_cidrs="10.1.0.0/16")
    await roles.role(token_bound_cidrs="10.2.0.0/16")
    with pytest.raises(PermissionDenied):  # an empty list of CIDRs would bind the token to nothing
        await roles.login("web", secret_id, "10.2.0.1")


async def test_bound_cidrs_added_to_a_role_apply_to_existing_secret_ids(roles):
    await roles.role()
    secret_id = await roles.secret_id(cidr_list="10.1.0.0/16")
    await roles.role(secret_id_bound_cidrs="10.2.0.0/16")
    with pytest.raises(BadRequest, match="CIDR restrictions on the role"):
        await roles.login("web", secret_id, "10.1.0.1")


async def test_whitespace_around_credentials_is_ignored_but_an_exact_match_is_preferred(roles):
    await roles.role()
    secret_id = await roles.secret_id(num_uses=1)
    assert await roles.login("web\n", f" {secret_id}\r\n")
    with pytest.raises(BadRequest, match="invalid role or secret ID"):
        await roles.login("web", f"{secret_id}\n")
    await roles.role("padded", role_id="web ")
    await roles.request("update", "role/padded/custom-secret-id", {"secret_id": "own "})
    assert (await roles.login("web ", "own ")).metadata == {"role_name": "padded"}
    assert resolve_login_alias(Request(Operation.UPDATE, "login", fields={"role_id": " web\n"})) == "web"


async def test_new_role_hashes_secret_ids_as_vault_does_and_an_old_role_keeps_blake2b(roles):
    await roles.role("old")
    old = roles.engine.get_role("old")
    with roles.engine.view.transaction() as tx:
        ROLES.put(tx, "old", old, replace(old, uses_hmac=False))
    await tx.commit()
    old_secret_id = await roles.secret_id("old")
    old_digest = blake2b(old_secret_id.encode(), key=old.hash_key, digest_size=32).hexdigest()
    assert roles.engine.view.list_page(f"secret-id/{old.secret_id_prefix}/") == [old_digest]
    await roles.role("old", token_ttl=60)
    assert not roles.engine.get_role("old").uses_hmac
    assert await roles.login("old", old_secret_id)
    await roles.role()
    role = roles.engine.get_role("web")
    digest = hmac.digest(role.hash_key, (await roles.secret_id()).encode(), "sha256").hex()
    assert roles.engine.view.list_page(f"secret-id/{role.secret_id_prefix}/") == [digest]
    assert role.hash_key.isalnum()
