"""LDAP logins and renewals, including injection and alternative spellings of a username."""

import asyncio

import pytest
from support.harness.node import running_node
from support.servers.slapd import BASE, PEOPLE

from strongroom_node.auth.ldap import ENGINE
from strongroom_node.auth.ldap import login as login_module
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid, PermissionDenied
from strongroom_node.sdk.ldap import filters
from strongroom_node.sdk.ldap.connection import Connection
from strongroom_node.sdk.ldap.filters import escape
from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.token import TokenEntry

WRONG = "ldap operation failed: failed to bind as user"


async def test_login_combines_user_group_and_mount_policies(ldap):
    await ldap.configure(token_policies="everyone", token_ttl="5m")
    await ldap.request("update", "groups/DEV", {"policies": "dev"})
    await ldap.request("update", "users/Ann", {"policies": "mine", "groups": "local"})
    await ldap.request("update", "groups/local", {"policies": "local"})
    response = await ldap.login("Ann", "ann-pw")
    login = response.login
    assert (login.alias, login.alias_metadata, login.metadata) == ("ann", {"name": "Ann"}, {"username": "Ann"})
    assert (sorted(login.token.policies), login.token.ttl) == (["dev", "everyone", "local", "mine"], 300)
    assert login.groups == ["dev", "ops", "local"]
    assert login.records == ("config", "user/ann", "group/dev", "group/local")
    assert (response.data, response.warnings) == ({}, [])
    assert (await ldap.login("eve")).warnings[0].startswith('no LDAP groups found in groupDN "ou=groups')
    assert "ann-pw" not in repr(login)


async def test_login_uses_a_config_written_during_the_directory_call(ldap, monkeypatch):
    await ldap.configure(token_policies="all")
    real = login_module.authenticate

    async def reconfigure_first(*arguments):
        await ldap.configure(token_policies="fewer")
        return await real(*arguments)

    monkeypatch.setattr(login_module, "authenticate", reconfigure_first)
    assert (await ldap.login("ann", "ann-pw")).login.token.policies == ("fewer",)


async def test_wrong_password_and_unknown_user_are_indistinguishable(ldap, monkeypatch):
    binds = []
    real = Connection.bind
    monkeypatch.setattr(
        Connection, "bind", lambda self, name, password: binds.append(name) or real(self, name, password)
    )
    for name, password in (("ann", "wrong"), ("nobody", "wrong"), ("svc1", "svc1-pw")):
        binds.clear()
        with pytest.raises(CredentialsInvalid) as raised:
            await ldap.login(name, password)
        assert raised.value.messages == (WRONG,)
        assert len(binds) == 2, "one bind for the search, and one as a user"


@pytest.mark.parametrize(
    "name",
    [
        "*",
        "a*",
        "ann)(cn=*",
        "ann)(objectClass=*))(|(cn=x",
        "ann\\2a",
        "ann,ou=people",
        f"ann,{PEOPLE}",
        "ann\0",
        " ann",
        "ann ",
        "a\u00adnn",
        "ａｎｎ",
        "",
        "x" * 257,
    ],
)
@pytest.mark.parametrize(
    "fields", [{}, {"binddn": "", "bindpass": ""}, {"binddn": "", "bindpass": "", "discoverdn": True}]
)
async def test_injected_or_alternatively_spelled_username_is_rejected(ldap, name, fields):
    """Another spelling of a name would get its own lockout counter and entity."""
    await ldap.configure(**fields, username_as_alias=True)
    request = Request(Operation.UPDATE, "x", fields={"username": name, "password": "ann-pw"})
    with pytest.raises(CredentialsInvalid, match=WRONG):
        await ENGINE.paths[-1].update(ldap.engine, request)


async def test_username_with_special_characters_logs_in(ldap):
    await ldap.configure(userdn=f"ou=more,{BASE}", groupdn="")
    for name in ("star*", "back\\slash", "Zoë (x)"):
        assert (await ldap.login(name)).login.alias == name
    await ldap.configure(binddn="", bindpass="")
    assert (await ldap.login("Zoë (x)")).login.alias == "Zoë (x)"


async def test_ambiguous_username_is_rejected(ldap):
    await ldap.configure(userdn=BASE)
    with pytest.raises(CredentialsInvalid):
        await ldap.login("twin")


@pytest.mark.parametrize("denies", [True, False])
async def test_an_empty_password_never_logs_in(ldap, denies):
    """The directory accepts a bind without a password, and treats it as anonymous."""
    await ldap.configure(deny_null_bind=denies)
    with pytest.raises(BadRequest, match="zero length"):
        await ldap.login("ann", "")


async def test_login_to_an_unconfigured_mount_reports_that_the_default_url_is_unreachable(monkeypatch):
    """OpenBao responds alike. A conformance scenario would depend on what listens on the host's port 389."""

    async def refuse_connection(*_arguments, **_options):
        raise ConnectionRefusedError

    async with running_node() as node:
        await node.request("update", "sys/auth/ldap", type="ldap")
        monkeypatch.setattr(Connection, "open", refuse_connection)
        with pytest.raises(BadRequest, match=r'error connecting to host "ldap://127\.0\.0\.1"'):
            await node.request("update", "auth/ldap/login/ann", password="ann-pw")


async def test_login_works_without_a_bind_account(ldap):
    for fields in ({"discoverdn": True}, {"discoverdn": False}, {"username_as_alias": True}):
        await ldap.configure(binddn="", bindpass="", **fields)
        login = (await ldap.login("ann")).login
        assert (login.alias, login.groups) == ("ann", ["dev", "ops"])
        with pytest.raises(CredentialsInvalid):
            await ldap.login("ann", "wrong")


async def test_userattr_and_custom_filters_select_the_user_and_groups(ldap):
    await ldap.configure(
        userattr="uid", userfilter="(&(objectClass=inetOrgPerson)({{.UserAttr}}={{.Username}})(mail=*))"
    )
    assert (await ldap.login("ann.uid", "ann-pw")).login.alias == "ann.uid"
    await ldap.configure(userdn=BASE, userattr="mail", groupfilter="(member={{.UserDN}})", anonymous_group_search=True)
    assert (await ldap.login("ann@example.org", "ann-pw")).login.groups == ["dev", "ops"]
    await ldap.configure(userfilter="(cn={{.Username}})", userattr="telephoneNumber")
    with pytest.raises(BadRequest, match='0 values of "telephoneNumber"'):
        await ldap.login("ann")


async def test_login_reports_the_dn_as_a_former_alias(ldap):
    """The user then keeps the existing entity and its policies."""
    await ldap.configure(userfilter="(mail={{.Username}})")
    login = (await ldap.login("ann@example.org", "ann-pw")).login
    assert (login.alias, login.former_aliases) == ("ann", (f"cn=ann,{PEOPLE}",))


async def test_group_search_is_paginated_and_reports_errors(ldap):
    await ldap.configure(groupdn=f"ou=more,{BASE}", max_page_size=7)
    assert len((await ldap.login("eve")).login.groups) == 30
    await ldap.configure(groupdn="ou=nowhere")
    with pytest.raises(BadRequest, match="search for groups: LDAP result code 32"):
        await ldap.login("eve")


async def test_wrong_bindpass_does_not_count_as_a_failed_user_login(ldap):
    await ldap.configure(bindpass="wrong")
    with pytest.raises(BadRequest, match=WRONG) as raised:
        await ldap.login("ann")
    assert not isinstance(raised.value, CredentialsInvalid)
    await ldap.configure(url="ldap://127.0.0.1:1")
    with pytest.raises(BadRequest, match=r'error connecting to host "ldap://127\.0\.0\.1:1": connection refused'):
        await ldap.login("ann")


async def test_bound_cidrs_are_checked_only_after_the_password_is_verified(ldap):
    await ldap.configure(token_bound_cidrs="10.0.0.0/8")
    with pytest.raises(CredentialsInvalid):
        await ldap.login("ann", "wrong", address="127.0.0.1")
    with pytest.raises(PermissionDenied):
        await ldap.login("ann", address="127.0.0.1")
    assert await ldap.login("ann", address="10.0.0.1")


async def test_concurrent_logins_get_their_own_aliases(ldap):
    responses = await asyncio.gather(*(ldap.login(name) for name in ("ann", "bob", "eve") * 10))
    assert [response.login.alias for response in responses] == ["ann", "bob", "eve"] * 10


def build_renewal(login, *policies):
    token = TokenEntry(key="h", policies=policies, meta=login.metadata, internal=login.internal)
    return Request(Operation.RENEW, "x", auth=token, secret_data=dict(login.internal))


async def test_renewal_authenticates_against_the_directory_again(ldap):
    await ldap.request("update", "groups/dev", {"policies": "dev"})
    login = (await ldap.login("ann")).login
    renewed = (await ENGINE.renew_login(ldap.engine, build_renewal(login, "default", "dev"))).login
    assert renewed.groups == ["dev", "ops"]
    with pytest.raises(BadRequest, match="policies have changed"):
        await ENGINE.renew_login(ldap.engine, build_renewal(login, "default", "other"))
    login.internal["password"] = "of last month"
    with pytest.raises(BadRequest, match=WRONG):
        await ENGINE.renew_login(ldap.engine, build_renewal(login, "default", "dev"))
    login.internal.clear()
    with pytest.raises(BadRequest, match="was not issued by a login"):
        await ENGINE.renew_login(ldap.engine, build_renewal(login, "default", "dev"))


async def test_lockout_alias_is_derived_from_valid_usernames_only():
    def alias(name):
        return ENGINE.get_login_alias(Request(Operation.UPDATE, "auth/ldap/login/x", fields={"username": name}))

    assert alias("Ann") == "ann"
    for invalid_name in ("x" * 257, "ann ", "\ud800"):
        assert alias(invalid_name) == "", "invalid names must not fill the lockout counters"


async def test_negative_max_page_size_is_stored_and_disables_paging(ldap):
    await ldap.configure(max_page_size=-1)
    assert (await ldap.body("read", "config"))["max_page_size"] == -1
    assert (await ldap.login("ann")).login.groups == ["dev", "ops"]


@pytest.mark.parametrize(("name", "other"), [("straße", "strasse"), ("οδος", "οδοσ")])
async def test_spellings_that_the_directory_treats_as_equal_share_one_entity(slapd, monkeypatch, name, other):
    bind = Connection.bind  # OpenLDAP only lowercases; Active Directory applies case folding
    monkeypatch.setattr(
        Connection, "bind", lambda self, dn, password: bind(self, dn.replace(escape(other), escape(name)), password)
    )
    fill = filters.fill
    monkeypatch.setattr(filters, "fill", lambda *arguments: fill(*arguments).replace(escape(other), escape(name)))
    async with running_node() as node:
        for mount in ("new", "existing"):
            await node.request("update", f"sys/auth/{mount}", type="ldap")
            config = {"url": slapd.url, "userdn": f"ou=more,{BASE}", "username_as_alias": True}
            await node.request("update", f"auth/{mount}/config", **config)
            await node.request("update", f"auth/{mount}/users/{name}", policies="mapped")
        entity = (await node.request("update", "identity/entity", name="earlier")).data["id"]
        accessor = (await node.request("read", "sys/auth/existing")).data["accessor"]
        await node.request("update", "identity/entity-alias", name=name, canonical_id=entity, mount_accessor=accessor)

        async def log_in(mount, username):
            auth = (await node.request("update", f"auth/{mount}/login/{username}", "", password=f"{name}-pw")).auth
            assert "mapped" in auth.policies
            return auth.entity_id

        assert await log_in("new", name) == await log_in("new", other)
        assert await log_in("existing", other) == await log_in("existing", name) == entity


async def test_distinct_directory_users_share_neither_entity_nor_policies(slapd):
    async with running_node() as node:
        await node.request("update", "sys/auth/ldap", type="ldap")
        await node.request(
            "update", "auth/ldap/config", url=slapd.url, userdn=f"ou=more,{BASE}", username_as_alias=True
        )
        await node.request("update", "auth/ldap/users/weiß", policies="admin")
        admin, other = [
            (await node.request("update", f"auth/ldap/login/{name}", "", password=f"{name}-pw")).auth
            for name in ("weiß", "weiss")
        ]
        assert ("admin" in admin.policies, "admin" in other.policies) == (True, False)
        assert admin.entity_id != other.entity_id


async def test_userfilter_that_truncates_an_escape_sequence_fails_with_a_descriptive_error(ldap):
    await ldap.configure(userfilter='(cn={{ printf "%.3s" .Username }}*)')
    assert (await ldap.login("ann", "ann-pw")).login.alias == "ann"
    with pytest.raises(BadRequest, match="userfilter is invalid for this username: a backslash"):
        await ldap.login("a*", "pw")


async def test_deleting_a_user_mapping_revokes_its_tokens(ldap):
    await ldap.request("update", "users/ann", {"policies": "mine"})
    result = (await ldap.login("Ann", "ann-pw")).login
    assert ldap.describe_token(result) == "valid"
    await ldap.request("delete", "users/ANN")
    assert ldap.describe_token(result) == "revoked"
