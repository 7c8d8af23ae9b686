"""Configuring, registering and logging in."""

import pytest
from support.harness.node import running_node

from strongroom_node.auth.radius import ENGINE, login
from strongroom_node.auth.radius.engine import USERS, build_user_key
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied, Unavailable
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def test_configuration(radius, fake):
    assert await radius.request("read", "config") is None
    with pytest.raises(BadRequest, match="not configured"):
        await radius.login("ann", "ann-pw")
    for given, told in (
        ({"secret": "s"}, "`host` cannot be empty"),
        ({"host": "h"}, "`secret` cannot be empty"),
        ({"host": "h", "secret": "s", "port": 65536}, "out of range"),
        ({"host": "h", "secret": "s", "nas_identifier": "ä" * 127}, "at most 253 bytes"),
        ({"host": "h", "secret": "s", "token_type": "x"}, "token_type"),
    ):
        with pytest.raises(BadRequest, match=told):
            await radius.request("update", "config", given)
    await radius.use(fake, unregistered_user_policies="B,a")
    await radius.request("update", "config", {"nas_port": 3})
    shown = await radius.body("read", "config")
    assert (shown["port"], shown["nas_port"], shown["unregistered_user_policies"]) == (fake.port, 3, ["a", "b"])
    assert fake.secret not in str(shown) + repr(radius.engine.get_config())


async def test_what_a_login_gives(radius, fake):
    await radius.use(fake, unregistered_user_policies="guest", token_policies="all", token_ttl=60)
    await radius.request("update", "users/ANN", {"policies": "dev,ops"})
    assert await radius.body("list", "users") == {"keys": ["ann"]}
    answer = await radius.login("ann", "ann-pw")
    assert (answer.alias, answer.display_name, answer.token.policies) == ("ann", "ann", ("dev", "ops", "all"))
    assert answer.metadata == {"username": "ann", "policies": "dev,ops"}
    assert answer.records == ("config", "user/ann")
    assert "ann-pw" not in repr(answer)
    assert (await radius.login("Zoë", "paß-wort, und zwar ein langes")).token.policies == ("guest", "all")
    response = await radius.request("update", "login", {"username": "ann", "password": "ann-pw"})
    assert response.login.alias == "ann"
    await radius.request("delete", "users/Ann")
    assert await radius.request("read", "users/ann") is None


async def test_case_makes_no_other_entity(monkeypatch):
    async def yes(*_asked):
        return True

    monkeypatch.setattr(login, "is_password_accepted", yes)
    async with running_node() as node:
        await node.request("update", "sys/auth/radius", type="radius")
        await node.request("update", "auth/radius/config", host="127.0.0.1", secret="s")

        async def entity(name):
            return (await node.request("update", f"auth/radius/login/{name}", "", password="p")).auth.entity_id

        mount = node.core.components.mounts.get("auth/radius/")
        before = await node.core.components.identity.ensure_entity(mount, "ΝΙΚΟΣ", is_typed=True)  # as it was kept once
        assert {await entity(name) for name in ("νικος", "ΝΙΚΟΣ", "Νικος", "νικοσ")} == {before}
        for names in (("Ann", "ann", "ANN"), ("STRAẞE", "straße")):
            assert len({await entity(name) for name in names}) == 1
        assert len({await entity(name) for name in ("José", "jose", "strasse", "straße")}) == 4, "these may be others"


async def test_either_small_sigma_finds_the_record(radius, fake, monkeypatch):
    async def yes(*_asked):
        return True

    monkeypatch.setattr(login, "is_password_accepted", yes)
    await radius.use(fake, unregistered_user_policies="guest")
    for kept, typed in (("νικος", "νικοσ"), ("νικοσ", "ΝΙΚΟΣ"), ("νικος.παππας", "ΝΙΚΟΣ.ΠΑΠΠΑΣ")):
        await radius.request("update", f"users/{kept}", {"policies": "none"})
        await radius.request("update", f"users/{typed}", {"policies": "deny"})
        assert await radius.body("list", "users") == {"keys": [kept]}
        assert await radius.body("read", f"users/{typed}") == {"policies": ["deny"]}
        assert (await radius.login(typed, "p")).token.policies == ("deny",)
        await radius.request("delete", f"users/{typed}")
        assert radius.view.list_page("user/") == []
    with radius.view.transaction() as tx:  # as they were kept once
        for name, policy in (("νικος", "a"), ("νικοσ", "deny")):
            USERS.put(tx, build_user_key(name), None, (policy,))
    await tx.commit()
    answer = await radius.login("ΝΙΚΟΣ", "p")
    assert (answer.token.policies, len(answer.records)) == (("a", "deny"), 3)
    await radius.request("delete", "users/νικοσ")
    assert await radius.body("list", "users") == {"keys": ["νικος"]}


async def test_what_is_configured_while_the_server_is_asked_holds(radius, fake, monkeypatch):
    await radius.use(fake, token_policies="all")
    real = login.is_password_accepted

    async def slow(*asked):
        await radius.request("update", "config", {"token_policies": "fewer"})
        return await real(*asked)

    monkeypatch.setattr(login, "is_password_accepted", slow)
    assert (await radius.login("ann", "ann-pw")).token.policies == ("fewer",)


async def test_who_is_turned_away(radius, fake, monkeypatch):
    await radius.use(fake, token_bound_cidrs="10.0.0.0/8")
    for name, password in (("ann", "wrong"), ("nobody", "ann-pw"), ("ann ", "ann-pw"), ("ａｎｎ", "ann-pw")):
        with pytest.raises(CredentialsInvalid, match="access denied by the authentication server"):
            await radius.login(name, password)
    assert len(fake.asked) == 2, "other spellings of a name are not even asked for"
    with pytest.raises(PermissionDenied):
        await radius.login("ann", "ann-pw")
    for given in ({"password": "x"}, {"username": "ann"}, {"username": "ann", "password": ""}):
        with pytest.raises(BadRequest, match="cannot be empty"):
            await radius.request("update", "login", given)
    fake.answer = lambda question: []
    for trouble in ({"read_timeout": 0.01}, {"host": "a..b"}):
        await radius.use(fake, **trouble)
        with pytest.raises(BadRequest, match="did not respond"):
            await radius.login("ann", "ann-pw")
    assert radius.engine.waiting == 0
    monkeypatch.setattr(login, "LOGINS_IN_FLIGHT_MAX", 0)
    with pytest.raises(Unavailable):
        await radius.login("ann", "ann-pw")


async def test_renewal_asks_the_server_again(radius, fake):
    await radius.use(fake, unregistered_user_policies="guest")
    answer = await radius.login("ann", "ann-pw")

    async def renew(**internal):
        token = TokenEntry(key="h", policies=("default", "guest"), meta=answer.metadata)
        request = Request(Operation.RENEW, "x", auth=token, secret_data=internal)
        return await ENGINE.renew_login(radius.engine, request)

    assert await renew(**answer.internal)
    with pytest.raises(BadRequest, match="access denied"):
        await renew(password="of last month")
    with pytest.raises(BadRequest, match="was not issued by a login"):
        await renew()
    await radius.request("update", "users/ann", {"policies": "other"})
    with pytest.raises(BadRequest, match="policies have changed"):
        await renew(**answer.internal)


async def test_nobody_becomes_root_by_being_unknown(radius, fake):
    with pytest.raises(BadRequest, match="root policy cannot be granted"):
        await radius.use(fake, unregistered_user_policies="guest, ROOT")
