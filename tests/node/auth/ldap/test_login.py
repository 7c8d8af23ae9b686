"""Logging in as somebody of the directory, or trying to."""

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


async def test_what_a_login_gives(ldap):
    await ldap.configure(token_policies="everyone", token_ttl="5m")
    await ldap.request("update", "groups/DEV", {"policies": "dev"})
    await ldap.request("update", "users/Ann", {"policies": "mine", "groups": "local"})
    await ldap.request("update", "groups/local", {"policies": "local"})
    response = await ldap.login("Ann", "ann-pw")
    answer = response.login
    assert (answer.alias, answer.alias_metadata, answer.metadata) == ("ann", {"name": "Ann"}, {"username": "Ann"})
    assert (sorted(answer.token.policies), answer.token.ttl) == (["dev", "everyone", "local", "mine"], 300)
    assert answer.groups == ["dev", "ops", "local"]
    assert answer.records == ("config", "user/ann", "group/dev", "group/local")
    assert (response.data, response.warnings) == ({}, [])
    assert (await ldap.login("eve")).warnings[0].startswith('no LDAP groups found in groupDN "ou=groups')
    assert "ann-pw" not in repr(answer)


async def test_what_is_configured_while_the_directory_is_asked_holds(ldap, monkeypatch):
    await ldap.configure(token_policies="all")
    real = login_module.authenticate

    async def slow(*asked):
        await ldap.configure(token_policies="fewer")
        return await real(*asked)

    monkeypatch.setattr(login_module, "authenticate", slow)
    assert (await ldap.login("ann", "ann-pw")).login.token.policies == ("fewer",)


async def test_names_and_passwords_that_are_wrong_look_the_same(ldap, monkeypatch):
    binds = []
    real = Connection.bind
    monkeypatch.setattr(
        Connection, "bind", lambda self, name, password: binds.append(name) or real(self, name, password)
    )
    for name, password in (("ann", "wrong"), ("nobody", "wrong"), ("svc1", "svc1-pw")):
        binds.clear()
        with pytest.raises(CredentialsInvalid) as refused:
            await ldap.login(name, password)
        assert refused.value.messages == (WRONG,)
        assert len(binds) == 2, "the account that searches, and somebody"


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
    "given", [{}, {"binddn": "", "bindpass": ""}, {"binddn": "", "bindpass": "", "discoverdn": True}]
)
async def test_no_name_reaches_further_than_itself(ldap, name, given):
    """Injection, and other spellings of a name, which would get a lockout count and an entity of their own."""
    await ldap.configure(**given, username_as_alias=True)
    request = Request(Operation.UPDATE, "x", fields={"username": name, "password": "ann-pw"})
    with pytest.raises(CredentialsInvalid, match=WRONG):
        await ENGINE.paths[-1].update(ldap.engine, request)


async def test_odd_names_are_found_all_the_same(ldap):
    await ldap.configure(userdn=f"ou=more,{BASE}", groupdn="")
    for name in ("star*", "back\\slash", "Zoë (x)"):
        assert (await ldap.login(name)).login.alias == name
    await ldap.configure(binddn="", bindpass="")
    assert (await ldap.login("Zoë (x)")).login.alias == "Zoë (x)"


async def test_a_name_that_two_have_is_nobodys(ldap):
    await ldap.configure(userdn=BASE)
    with pytest.raises(CredentialsInvalid):
        await ldap.login("twin")


@pytest.mark.parametrize("denies", [True, False])
async def test_an_empty_password_never_logs_in(ldap, denies):
    """The directory says yes to a name without a password, and means an anonymous caller."""
    await ldap.configure(deny_null_bind=denies)
    with pytest.raises(BadRequest, match="zero length"):
        await ldap.login("ann", "")


async def test_without_an_account_people_look_for_themselves(ldap):
    for given in ({"discoverdn": True}, {"discoverdn": False}, {"username_as_alias": True}):
        await ldap.configure(binddn="", bindpass="", **given)
        answer = (await ldap.login("ann")).login
        assert (answer.alias, answer.groups) == ("ann", ["dev", "ops"])
        with pytest.raises(CredentialsInvalid):
            await ldap.login("ann", "wrong")


async def test_filters_and_attributes(ldap):
    await ldap.configure(
        userattr="uid", userfilter="(&(objectClass=inetOrgPerson)({{.UserAttr}}={{.Username}})(mail=*))"
    )
    assert (await ldap.login("ann.uid", "ann-pw")).login.alias == "ann.uid"
    await ldap.configure(userdn=BASE, userattr="mail", groupfilter="(member={{.UserDN}})", anonymous_group_search=True)
    assert (await ldap.login("ann@example.org", "ann-pw")).login.groups == ["dev", "ops"]
    await ldap.configure(userfilter="(cn={{.Username}})", userattr="telephoneNumber")
    with pytest.raises(BadRequest, match='0 values of "telephoneNumber"'):
        await ldap.login("ann")


async def test_who_had_another_alias_before_is_told(ldap):
    """So that the entity with its policies stays theirs."""
    await ldap.configure(userfilter="(mail={{.Username}})")
    answer = (await ldap.login("ann@example.org", "ann-pw")).login
    assert (answer.alias, answer.former_aliases) == ("ann", (f"cn=ann,{PEOPLE}",))


async def test_groups_in_pages(ldap):
    await ldap.configure(groupdn=f"ou=more,{BASE}", max_page_size=7)
    assert len((await ldap.login("eve")).login.groups) == 30
    await ldap.configure(groupdn="ou=nowhere")
    with pytest.raises(BadRequest, match="search for groups: LDAP result code 32"):
        await ldap.login("eve")


async def test_an_account_that_does_not_work_locks_nobody_out(ldap):
    await ldap.configure(bindpass="wrong")
    with pytest.raises(BadRequest, match=WRONG) as refused:
        await ldap.login("ann")
    assert not isinstance(refused.value, CredentialsInvalid)
    await ldap.configure(url="ldap://127.0.0.1:1")
    with pytest.raises(BadRequest, match=r'error connecting to host "ldap://127\.0\.0\.1:1": connection refused'):
        await ldap.login("ann")


async def test_only_who_knows_the_password_learns_of_the_address_rule(ldap):
    await ldap.configure(token_bound_cidrs="10.0.0.0/8")
    with pytest.raises(CredentialsInvalid):
        await ldap.login("ann", "wrong", address="127.0.0.1")
    with pytest.raises(PermissionDenied):
        await ldap.login("ann", address="127.0.0.1")
    assert await ldap.login("ann", address="10.0.0.1")


async def test_many_at_once(ldap):
    answers = await asyncio.gather(*(ldap.login(name) for name in ("ann", "bob", "eve") * 10))
    assert [answer.login.alias for answer in answers] == ["ann", "bob", "eve"] * 10


def renewal(answer, *policies):
    token = TokenEntry(key="h", policies=policies, meta=answer.metadata, internal=answer.internal)
    return Request(Operation.RENEW, "x", auth=token, secret_data=dict(answer.internal))


async def test_renewal_asks_the_directory_again(ldap):
    await ldap.request("update", "groups/dev", {"policies": "dev"})
    answer = (await ldap.login("ann")).login
    renewed = (await ENGINE.renew_login(ldap.engine, renewal(answer, "default", "dev"))).login
    assert renewed.groups == ["dev", "ops"]
    with pytest.raises(BadRequest, match="policies have changed"):
        await ENGINE.renew_login(ldap.engine, renewal(answer, "default", "other"))
    answer.internal["password"] = "of last month"
    with pytest.raises(BadRequest, match=WRONG):
        await ENGINE.renew_login(ldap.engine, renewal(answer, "default", "dev"))
    answer.internal.clear()
    with pytest.raises(BadRequest, match="was not issued by a login"):
        await ENGINE.renew_login(ldap.engine, renewal(answer, "default", "dev"))


async def test_the_alias_is_known_before_the_login():
    def alias(name):
        return ENGINE.alias_of_login(Request(Operation.UPDATE, "auth/ldap/login/x", fields={"username": name}))

    assert alias("Ann") == "ann"
    for nobody in ("x" * 257, "ann ", "\ud800"):
        assert alias(nobody) == "", "strangers cannot fill the memory that counts failures"


async def test_a_negative_page_size_disables_paging_and_reads_back(ldap):
    await ldap.configure(max_page_size=-1)
    assert (await ldap.body("read", "config"))["max_page_size"] == -1
    assert (await ldap.login("ann")).login.groups == ["dev", "ops"]


@pytest.mark.parametrize(("name", "other"), [("straße", "strasse"), ("οδος", "οδοσ")])
async def test_spellings_that_the_directory_folds_share_one_entity(slapd, monkeypatch, name, other):
    bind = Connection.bind  # OpenLDAP only lowers the case; Active Directory folds it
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


async def test_users_that_the_directory_tells_apart_share_neither_entity_nor_policies(slapd):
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


async def test_a_filter_template_that_truncates_an_escape_fails_with_its_cause(ldap):
    await ldap.configure(userfilter='(cn={{ printf "%.3s" .Username }}*)')
    assert (await ldap.login("ann", "ann-pw")).login.alias == "ann"
    with pytest.raises(BadRequest, match="userfilter is invalid for this username: a backslash"):
        await ldap.login("a*", "pw")
