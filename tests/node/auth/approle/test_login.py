"""Logging in, renewing, and what an attacker would try."""

import asyncio

import pytest

from strongroom_node.auth.approle import ENGINE, login
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def test_a_login_gives_what_role_and_secret_id_say(roles):
    await roles.role(token_policies="dev", token_ttl=60, token_bound_cidrs="127.0.0.0/8", token_type="batch")
    metadata = '{"host": "h1", "role_name": "admin"}'
    secret_id = await roles.secret_id(metadata=metadata, token_bound_cidrs="127.0.0.1")
    answer = await roles.login("web", secret_id)
    assert (answer.token.policies, answer.token.ttl, answer.token.type) == (("dev",), 60, "batch")
    assert answer.token.bound_cidrs == ("127.0.0.1/32",)
    assert answer.metadata == {"host": "h1", "role_name": "web"}, "no secret id speaks for another role"
    assert answer.alias_metadata == {"role_name": "web"}, "policies have templates for it"
    assert (answer.alias, answer.records) == ("web", ("role/web",))


async def test_nobody_learns_what_was_wrong(roles):
    await roles.role()
    await roles.role("other")
    of_other = await roles.secret_id("other")
    told = []
    for role_id, secret_id in (("web", "nope"), ("nope", of_other), ("web", of_other), ("\ud800", "\ud800")):
        with pytest.raises(CredentialsInvalid) as caught:
            await roles.login(role_id, secret_id)
        told.append(caught.value.messages)
    assert set(told) == {("invalid role or secret ID",)}
    for role_id in ("web", "nope"):
        with pytest.raises(BadRequest, match="missing secret_id"):
            await roles.login(role_id, "")


async def test_a_guess_meets_hashes_only(roles):
    """A secret id is found by its keyed hash: the time of a look-up cannot tell how much of a guess was right."""
    await roles.role()
    secret_id = await roles.secret_id()
    stored = [path for path in roles.view.walk() if path.startswith("secret-id/")]
    assert len(stored) == 1
    values = b"".join(roles.view.get(path) or b"" for path in roles.view.walk())
    assert secret_id not in "".join(roles.view.walk())
    assert secret_id.encode() not in values
    near, far = (login.build_key(roles.engine.get_role("web"), guess) for guess in (secret_id[:-1] + "_", "x"))
    assert near[:24] != stored[0].removeprefix("secret-id/")[:24] != far[:24]


async def test_a_secret_id_is_good_for_its_uses_however_many_try_at_once(roles):
    await roles.role(secret_id_num_uses=2)
    secret_id = await roles.secret_id()
    tries = await asyncio.gather(*(roles.login("web", secret_id) for _ in range(8)), return_exceptions=True)
    assert sum(not isinstance(result, CredentialsInvalid) for result in tries) == 2
    assert not [path for path in roles.view.walk() if path.startswith(("secret-id/", "accessor/"))]


async def test_a_secret_id_ends_at_its_time(roles):
    await roles.role(secret_id_ttl=10)
    secret_id = await roles.secret_id()
    roles.clock.advance(9.9)
    assert await roles.login("web", secret_id)
    roles.clock.advance(0.1)
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)


async def test_addresses_are_told_to_who_has_the_secret_id_and_cost_no_use(roles):
    await roles.role(secret_id_bound_cidrs="10.0.0.0/8", secret_id_num_uses=1)
    secret_id = await roles.secret_id(cidr_list="10.1.0.0/16")
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", "nope", "192.0.2.1")
    for address in ("192.0.2.1", "10.2.0.1", ""):
        with pytest.raises(BadRequest, match="unauthorized through CIDR restrictions on the secret ID"):
            await roles.login("web", secret_id, address)
    assert await roles.login("web", secret_id, "10.1.2.3")


async def test_a_role_without_secret_ids_is_bound_to_addresses(roles):
    await roles.role(bind_secret_id=False, secret_id_bound_cidrs="10.0.0.0/8")
    assert await roles.login("web", "", "10.0.0.1")
    with pytest.raises(BadRequest, match="unauthorized by CIDR restrictions on the role"):
        await roles.login("web", "anything", "192.0.2.1")


async def test_a_secret_id_never_reaches_further_than_its_role_does_now(roles):
    await roles.role(token_bound_cidrs="10.0.0.0/8")
    secret_id = await roles.secret_id(token_bound_cidrs="10.1.0.0/16,10.2.0.0/16")
    await roles.role(token_bound_cidrs="10.2.0.0/15")
    assert (await roles.login("web", secret_id, "10.2.0.1")).token.bound_cidrs == ("10.2.0.0/16",)
    for address in ("10.1.0.1", "10.3.0.1"):
        with pytest.raises(PermissionDenied):
            await roles.login("web", secret_id, address)


async def test_a_role_made_anew_knows_no_old_secret_id(roles):
    await roles.role()
    secret_id = await roles.secret_id()
    await roles.request("delete", "role/web")
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)
    await roles.role()
    with pytest.raises(CredentialsInvalid):
        await roles.login("web", secret_id)


async def test_renewal_follows_the_role(roles):
    await roles.role(token_ttl=60, token_max_ttl=120)
    token = TokenEntry(key="h", policies=("default",), meta={"role_name": "web"})
    request = Request(Operation.RENEW, "auth/token/renew-self", auth=token)
    answer = (await ENGINE.renew_login(roles.engine, request)).login
    assert (answer.token.ttl, answer.token.max_ttl) == (60, 120)
    await roles.request("delete", "role/web")
    with pytest.raises(BadRequest, match="no longer exists"):
        await ENGINE.renew_login(roles.engine, request)


def test_strangers_cannot_fill_the_memory_that_counts_failures():
    def alias(role_id):
        return ENGINE.alias_of_login(Request(Operation.UPDATE, "auth/approle/login", fields={"role_id": role_id}))

    assert alias("web") == "web"
    assert alias("x" * 257) == ""
