"""RADIUS configuration, user mappings, logins and renewals."""

import pytest
from support.harness.node import running_node

from strongroom_node.auth.radius import ENGINE, login
from strongroom_node.auth.radius.engine import USERS, build_user_key
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied, SystemUnreachable, Unavailable
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry


async def test_config_is_validated_and_read_without_the_secret(radius, fake):
    assert await radius.request("read", "config") is None
    with pytest.raises(BadRequest, match="not configured"):
        await radius.login("ann", "ann-pw")
    for fields, message in (
        ({"secret": "s"}, "`host` cannot be empty"),
        ({"host": "h"}, "`secret` cannot be empty"),
        ({"host": "h", "secret": "s", "port": 65536}, "out of range"),
        ({"host": "h", "secret": "s", "nas_identifier": "ä" * 127}, "at most 253 bytes"),
        ({"host": "h", "secret": "s", "token_type": "x"}, "token_type"),
    ):
        with pytest.raises(BadRequest, match=message):
            await radius.request("update", "config", fields)
    await radius.use(fake, unregistered_user_policies="B,a")
    await radius.request("update", "config", {"nas_port": 3})
    data = await radius.body("read", "config")
    assert (data["port"], data["nas_port"], data["unregistered_user_policies"]) == (fake.port, 3, ["a", "b"])
    assert fake.secret not in str(data) + repr(radius.engine.get_config())


async def test_login_returns_registered_or_unregistered_user_policies(radius, fake):
    await radius.use(fake, unregistered_user_policies="guest", token_policies="all", token_ttl=60)
    await radius.request("update", "users/ANN", {"policies": "dev,ops"})
    assert await radius.body("list", "users") == {"keys": ["ann"]}
    result = await radius.login("ann", "ann-pw")
    assert (result.alias, result.display_name, result.token.policies) == ("ann", "ann", ("dev", "ops", "all"))
    assert result.metadata == {"username": "ann", "policies": "dev,ops"}
    assert result.records == ("config", "user/ann")
    assert "ann-pw" not in repr(result)
    assert (await radius.login("Zoë", "paß-wort, und zwar ein langes")).token.policies == ("guest", "all")
    response = await radius.request("update", "login", {"username": "ann", "password": "ann-pw"})
    assert response.login.alias == "ann"
    assert radius.describe_token(result) == "valid"
    await radius.request("delete", "users/Ann")
    assert radius.describe_token(result) == "revoked"
    assert await radius.request("read", "users/ann") is None


async def test_usernames_that_differ_only_in_case_share_one_entity(monkeypatch):
    async def accept(*_arguments):
        return True

    monkeypatch.setattr(login, "is_password_accepted", accept)
    async with running_node() as node:
        await node.request("update", "sys/auth/radius", type="radius")
        await node.request("update", "auth/radius/config", host="127.0.0.1", secret="s")

        async def entity(name):
            return (await node.request("update", f"auth/radius/login/{name}", "", password="p")).auth.entity_id

        mount = node.core.components.mounts.get("auth/radius/")
        # As an earlier release stored it.
        before = await node.core.components.identity.ensure_entity(mount, "ΝΙΚΟΣ", is_user_input=True)
        assert {await entity(name) for name in ("νικος", "ΝΙΚΟΣ", "Νικος", "νικοσ")} == {before}
        for names in (("Ann", "ann", "ANN"), ("STRAẞE", "straße")):
            assert len({await entity(name) for name in names}) == 1
        assert len({await entity(name) for name in ("José", "jose", "strasse", "straße")}) == 4, (
            "these can be different users"
        )


async def test_both_lowercase_forms_of_greek_sigma_match_the_same_mapping(radius, fake, monkeypatch):
    async def accept(*_arguments):
        return True

    monkeypatch.setattr(login, "is_password_accepted", accept)
    await radius.use(fake, unregistered_user_policies="guest")
    for stored, typed in (("νικος", "νικοσ"), ("νικοσ", "ΝΙΚΟΣ"), ("νικος.παππας", "ΝΙΚΟΣ.ΠΑΠΠΑΣ")):
        await radius.request("update", f"users/{stored}", {"policies": "none"})
        await radius.request("update", f"users/{typed}", {"policies": "deny"})
        assert await radius.body("list", "users") == {"keys": [stored]}
        assert await radius.body("read", f"users/{typed}") == {"policies": ["deny"]}
        assert (await radius.login(typed, "p")).token.policies == ("deny",)
        await radius.request("delete", f"users/{typed}")
        assert radius.view.list_page("user/") == []
    with radius.view.transaction() as tx:  # as an earlier release stored them
        for name, policy in (("νικος", "a"), ("νικοσ", "deny")):
            USERS.put(tx, build_user_key(name), None, (policy,))
    await tx.commit()
    result = await radius.login("ΝΙΚΟΣ", "p")
    assert (result.token.policies, len(result.records)) == (("a", "deny"), 3)
    await radius.request("delete", "users/νικοσ")
    assert await radius.body("list", "users") == {"keys": ["νικος"]}


async def test_login_uses_a_config_written_during_the_radius_call(radius, fake, monkeypatch):
    await radius.use(fake, token_policies="all")
    real = login.is_password_accepted

    async def reconfigure_first(*arguments):
        await radius.request("update", "config", {"token_policies": "fewer"})
        return await real(*arguments)

    monkeypatch.setattr(login, "is_password_accepted", reconfigure_first)
    assert (await radius.login("ann", "ann-pw")).token.policies == ("fewer",)


async def test_login_failures_map_to_distinct_errors(radius, fake, monkeypatch):
    await radius.use(fake, token_bound_cidrs="10.0.0.0/8")
    for name, password in (("ann", "wrong"), ("nobody", "ann-pw"), ("ann ", "ann-pw"), ("ａｎｎ", "ann-pw")):
        with pytest.raises(CredentialsInvalid, match="access denied by the authentication server"):
            await radius.login(name, password)
    assert len(fake.requests) == 2, "alternative spellings never reach the server"
    with pytest.raises(PermissionDenied):
        await radius.login("ann", "ann-pw")
    for fields in ({"password": "x"}, {"username": "ann"}, {"username": "ann", "password": ""}):
        with pytest.raises(BadRequest, match="cannot be empty"):
            await radius.request("update", "login", fields)
    fake.respond = lambda request: []
    for settings in ({"read_timeout": 0.01}, {"host": "a..b"}):
        await radius.use(fake, **settings)
        with pytest.raises(SystemUnreachable, match="did not respond"):
            await radius.login("ann", "ann-pw")
    assert radius.engine.logins_in_flight == 0
    monkeypatch.setattr(login, "LOGINS_IN_FLIGHT_MAX", 0)
    with pytest.raises(Unavailable):
        await radius.login("ann", "ann-pw")


async def test_renewal_authenticates_against_the_server_again(radius, fake):
    await radius.use(fake, unregistered_user_policies="guest")
    result = await radius.login("ann", "ann-pw")

    async def renew(**internal):
        token = TokenEntry(key="h", policies=("default", "guest"), meta=result.metadata)
        request = Request(Operation.RENEW, "x", auth=token, secret_data=internal)
        return await ENGINE.renew_login(radius.engine, request)

    assert await renew(**result.internal)
    with pytest.raises(BadRequest, match="access denied"):
        await renew(password="of last month")
    with pytest.raises(BadRequest, match="was not issued by a login"):
        await renew()
    await radius.request("update", "users/ann", {"policies": "other"})
    with pytest.raises(BadRequest, match="policies have changed"):
        await renew(**result.internal)


async def test_unregistered_user_policies_cannot_contain_root(radius, fake):
    with pytest.raises(BadRequest, match="root policy cannot be granted"):
        await radius.use(fake, unregistered_user_policies="guest, ROOT")
