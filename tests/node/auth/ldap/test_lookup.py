"""User and group lookup, including Active Directory behaviour that the test directory lacks."""

import msgspec
import pytest
from support.harness.node import running_node

from strongroom_node.auth.ldap.engine import Config
from strongroom_node.auth.ldap.lookup import authenticate, extract_common_name, is_valid_username
from strongroom_node.sdk.errors import BadRequest, CredentialsInvalid
from strongroom_node.sdk.ldap.connection import DirectoryErrorResult, Entry
from strongroom_node.sdk.ldap.directory import Directory
from strongroom_node.sdk.ldap.settings import Settings
from strongroom_node.sdk.names.validation import encode_key_segment


@pytest.mark.parametrize(
    ("text", "name"),
    [
        ("cn=dev,ou=groups,dc=a", "dev"),
        ("CN=Domain Admins,CN=Users,DC=a", "Domain Admins"),
        ("ou=x, cn=dev", "dev"),
        ("ou=x+cn=dev,dc=a", "dev"),
        ("cn=a\\,cn\\3dadmins,dc=a", "a,cn=admins"),
        ("cn=Zo\\c3\\ab,dc=a", "Zoë"),
        ("ou=dev,dc=a", "ou=dev,dc=a"),
        ("dev", "dev"),
        ("dev, or ops", "dev, or ops"),
        ("", ""),
    ],
)
def test_common_name_is_extracted_from_a_dn(text, name):
    assert extract_common_name(text) == name
    assert extract_common_name(text, uppercase_only=True) == (name if text.startswith("CN=") else text)


def test_upndomain_rejects_qualified_usernames():
    settings = Settings(upndomain="example.org")
    assert is_valid_username("ann.lee", settings)
    for name in ("ann@example.org", "EXAMPLE\\ann", "a/b", "a;b"):
        assert is_valid_username(name, Settings())
        assert not is_valid_username(name, settings)


class ActiveDirectory:
    """A fake Active Directory that accepts the password `right`, and resolves token groups by SID."""

    def __init__(self, *people):
        self.binds, self.searches, self.people = [], [], list(people)

    async def bind(self, name, password):
        self.binds.append(name)
        if password != "right":
            raise DirectoryErrorResult({"busy": 51, "unwilling": 53}.get(password, 49))

    async def search(self, request):
        self.searches.append(request)
        if request.base == "<SID=0103>":
            raise DirectoryErrorResult(50)
        if request.base.startswith("<SID="):
            return [Entry(f"CN=group {request.base[-2]},DC=a", {"cn": [f"group {request.base[-2]}".encode()]})]
        if "tokenGroups" in request.attributes:
            return [Entry(request.base, {"tokengroups": [b"\x01\x01", b"\x01\x03", b"\x01\x02"]})]
        return [entry for key, entry in self.people if key in request.filter]


ANN = Entry("CN=Ann Lee,DC=a", {"cn": [b"Ann Lee"]})
SETTINGS = Settings(upndomain="example.org", use_token_groups=True, userdn="DC=a")


async def test_upn_login_resolves_token_groups():
    directory = ActiveDirectory((b"ann@example.org", ANN))
    config = Config(settings=SETTINGS)
    user = await authenticate(directory, config, "Ann", "right")
    assert directory.binds == ["Ann@example.org"]
    user = await authenticate(directory, config, "ann", "right")
    assert (user.name, user.groups) == ("ann@example.org", ["group 1", "group 2"]), "an unreadable group is skipped"
    assert user.former_names == ("Ann Lee",)
    assert await authenticate(directory, config, "ann", "wrong") is None
    with pytest.raises(BadRequest) as raised:
        await authenticate(directory, config, "ann", "unwilling")
    assert not isinstance(raised.value, CredentialsInvalid), "a problem in the directory must not cause a lockout"
    with pytest.raises(DirectoryErrorResult, match="51"):
        await authenticate(directory, config, "ann", "busy")


async def test_user_without_an_explicit_upn_logs_in():
    """Every user has the implicit UPN `sAMAccountName@domain`, even if no search finds it."""
    config = Config(settings=SETTINGS)
    user = await authenticate(ActiveDirectory((b"sAMAccountName", ANN)), config, "ann", "right")
    assert user.former_names == ("Ann Lee",)
    user = await authenticate(ActiveDirectory(), config, "ann", "right")
    assert (user.name, user.groups) == ("ann@example.org", [])
    chosen = msgspec.structs.replace(SETTINGS, userfilter="(&({{.UserAttr}}={{.Username}})(ou=staff))")
    assert await authenticate(ActiveDirectory(), Config(settings=chosen), "ann", "right") is None


async def test_users_with_the_same_cn_get_distinct_aliases():
    """`cn` is unique only among siblings, and this configuration finds users by `mail`."""
    first, second = (Entry(f"CN=Operator,OU={unit},DC=a", {"cn": [b"Operator"]}) for unit in ("One", "Two"))
    settings = Settings(userfilter="(mail={{.Username}})", userdn="DC=a", binddn="cn=v", bindpass="right")
    config = Config(settings=settings)
    both = ActiveDirectory((b"op1", first), (b"op2", second), (b"Operator", first), (b"Operator", second))
    user = await authenticate(both, config, "op1", "right")
    assert (user.name, user.former_names) == (first.dn, ("Operator",))
    assert (await authenticate(both, config, "op2", "right")).name == second.dn
    unique = ActiveDirectory((b"op1", first), (b"Operator", first))
    user = await authenticate(unique, config, "op1", "right")
    assert (user.name, user.former_names) == ("Operator", (first.dn,))
    silent = ActiveDirectory((b"op2", second))
    user = await authenticate(silent, config, "op2", "right")
    assert user.name == second.dn, "a name is not unique unless the directory confirms it"
    impostor = Entry("CN=Eve,DC=a", {"cn": [first.dn.encode()]})
    user = await authenticate(ActiveDirectory((b"eve", impostor), (b"Operator", impostor)), config, "eve", "right")
    assert user.name == impostor.dn, "a cn that equals another user's DN must not select that entity"


async def test_user_entry_does_not_count_as_its_own_group():
    """`groupfilter` can match the user's entry to read `memberOf`. Without that attribute the user has no groups."""
    user = Entry("CN=admins,DC=a", {"cn": [b"admins"]})
    settings = Settings(userdn="DC=a", groupdn="DC=a", groupattr="memberOf", groupfilter="(cn={{.Username}})")
    directory = ActiveDirectory((b"admins", user))
    assert (await authenticate(directory, Config(settings=settings), "admins", "right")).groups == []
    group = Entry("CN=staff,DC=a", {})
    directory.people.append((b"admins", group))
    settings = msgspec.structs.replace(settings, username_as_alias=True)
    assert (await authenticate(directory, Config(settings=settings), "admins", "right")).groups == ["staff"]


@pytest.mark.parametrize(
    ("typed", "stored", "is_accepted"),
    [
        ("straße", "straße", True),
        ("Straße", "STRAßE", True),
        ("strasse", "straße", False),
        ("straße", "strasse", False),
        ("ann", "ａｎｎ", True),
        ("ann@example.org", "ann", True),  # matched by another attribute
    ],
)
async def test_login_rejects_a_username_that_matches_only_after_unicode_case_folding(typed, stored, is_accepted):
    """Directories equate some names (RFC 4518) that would each get their own lockout counter and entity here."""
    user = Entry("uid=x,dc=a", {"cn": [stored.encode()]})
    settings = Settings(userdn="dc=a", username_as_alias=True, binddn="cn=v", bindpass="right")
    directory = ActiveDirectory((b"", user))
    assert bool(await authenticate(directory, Config(settings=settings), typed, "right")) is is_accepted


@pytest.mark.parametrize(
    ("fields", "typed", "name"),
    [
        ({"username_as_alias": True}, "jose", "josé"),
        ({"username_as_alias": True}, "JOSÉ", "josé"),
        ({"username_as_alias": True, "userfilter": "(mail={{.Username}})"}, "jose", "jose"),
        ({"upndomain": "a", "userattr": "sAMAccountName"}, "jöse", "josé@a"),
        ({"upndomain": "a"}, "jose", "jose@a"),
        ({"upndomain": "a"}, "νικοσ", "νικος@a"),
    ],
)
async def test_accent_variants_map_to_the_stored_username(fields, typed, name):
    """Active Directory ignores accents, so another spelling could otherwise bypass a disabled entity."""
    user = Entry("CN=x,DC=a", {"cn": ["José".encode()], "samaccountname": ["José".encode()]})
    settings = Settings(userdn="DC=a", binddn="cn=v", bindpass="right", **fields)
    result = await authenticate(ActiveDirectory((b"", user)), Config(settings=settings), typed, "right")
    assert result.name == name


@pytest.fixture
async def node(monkeypatch):
    """Run a node whose directory accepts any user with the password `right`."""

    async def run(_directory, work):
        return await work(ActiveDirectory())

    monkeypatch.setattr(Directory, "run", run)
    async with running_node() as node:
        await node.request("update", "sys/auth/ldap", type="ldap")
        await node.request("update", "auth/ldap/config", userdn="DC=a", username_as_alias=True)
        yield node


async def test_usernames_that_differ_only_in_case_share_one_entity(node):
    async def entity(name):
        return (await node.request("update", f"auth/ldap/login/{name}", "", password="right")).auth.entity_id

    mount, metadata = node.core.components.mounts.get("auth/ldap/"), {"name": "ΝΙΚΟΣ"}
    # As an earlier release stored it.
    before = await node.core.components.identity.ensure_entity(mount, "ΝΙΚΟΣ", metadata, is_user_input=True)
    assert {await entity(name) for name in ("νικος", "ΝΙΚΟΣ", "νικοσ")} == {before}
    assert await entity("νικός") != before


async def test_both_lowercase_forms_of_greek_sigma_match_the_same_mapping(node):
    async def policies(name):
        return (await node.request("update", f"auth/ldap/login/{name}", "", password="right")).auth.policies

    await node.request("update", "auth/ldap/groups/φίλοσ", policies="friend")
    await node.request("update", "auth/ldap/users/νικος.παππας", policies="none")
    await node.request("update", "auth/ldap/users/νικοσ.παππασ", policies="deny", groups="ΦΊΛΟΣ")
    assert (await node.request("list", "auth/ldap/users")).data["keys"] == ["νικος.παππας"]
    for name in ("ΝΙΚΟΣ.ΠΑΠΠΑΣ", "νικοσ.παππας", "νικος.παππας"):
        assert set(await policies(name)) == {"default", "deny", "friend"}
        assert (await node.request("read", f"auth/ldap/users/{name}")).data["policies"] == ["deny"]

    await node.request("update", "auth/ldap/config", case_sensitive_names=True)
    assert set(await policies("νικοσ.παππας")) == {"default"}, "case-sensitive names also distinguish the sigmas"
    await node.request("update", "auth/ldap/users/νικοσ.παππας", policies="other")
    await node.request("update", "auth/ldap/config", case_sensitive_names=False)
    assert set(await policies("ΝΙΚΟΣ.ΠΑΠΠΑΣ")) == {"default", "deny", "friend", "other"}, "both mappings apply"
    for remaining in (["νικος.παππας"], []):
        await node.request("delete", "auth/ldap/users/νικοσ.παππας")
        assert node.core.components.router.find("auth/ldap/").engine.view.list_page("user/") == [
            *map(encode_key_segment, remaining)
        ]


async def test_upn_of_another_user_does_not_fall_back_to_the_account_name():
    """Bob has the explicit UPN ann@example.org and is excluded by the filter. Ann's account name is `ann`."""

    class Confusing(ActiveDirectory):
        async def search(self, request):
            if b"userPrincipalName" in request.filter:
                return [] if b"staff" in request.filter else [Entry("CN=Bob,DC=a", {"cn": [b"Bob"]})]
            return [ANN]

    chosen = msgspec.structs.replace(SETTINGS, userfilter="(&({{.UserAttr}}={{.Username}})(ou=staff))")
    assert await authenticate(Confusing(), Config(settings=chosen), "ann", "right") is None


async def test_alias_is_the_dn_if_uniqueness_cannot_be_checked():
    entry = Entry("CN=Operator,OU=One,DC=a", {"cn": [b"Operator"]})
    settings = Settings(userfilter="(mail={{.Username}})", userdn="DC=a")
    user = await authenticate(
        ActiveDirectory((b"op1", entry), (b"Operator", entry)), Config(settings=settings), "op1", "right"
    )
    assert (user.name, user.former_names) == (entry.dn, ("Operator",))
