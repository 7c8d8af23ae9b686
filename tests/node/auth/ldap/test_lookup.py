"""Names of groups, and what Active Directory has that our test directory has not."""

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
def test_the_name_in_a_distinguished_name(text, name):
    assert extract_common_name(text) == name
    assert extract_common_name(text, capitals_only=True) == (name if text.startswith("CN=") else text)


def test_how_names_are_spelled():
    settings = Settings(upndomain="example.org")
    assert is_valid_username("ann.lee", settings)
    for name in ("ann@example.org", "EXAMPLE\\ann", "a/b", "a;b"):
        assert is_valid_username(name, Settings())
        assert not is_valid_username(name, settings)


class ActiveDirectory:
    """Takes `ann@example.org` with her password, and knows her groups by number."""

    def __init__(self, *people):
        self.binds, self.searches, self.people = [], [], list(people)

    async def bind(self, name, password):
        self.binds.append(name)
        if password != "right":
            raise DirectoryErrorResult(51 if password == "busy" else 49)

    async def search(self, asked):
        self.searches.append(asked)
        if asked.base == "<SID=0103>":
            raise DirectoryErrorResult(50)
        if asked.base.startswith("<SID="):
            return [Entry(f"CN=group {asked.base[-2]},DC=a", {"cn": [f"group {asked.base[-2]}".encode()]})]
        if "tokenGroups" in asked.attributes:
            return [Entry(asked.base, {"tokengroups": [b"\x01\x01", b"\x01\x03", b"\x01\x02"]})]
        return [entry for key, entry in self.people if key in asked.filter]


ANN = Entry("CN=Ann Lee,DC=a", {"cn": [b"Ann Lee"]})
SETTINGS = Settings(upndomain="example.org", use_token_groups=True, userdn="DC=a")


async def test_active_directory():
    directory = ActiveDirectory((b"ann@example.org", ANN))
    config = Config(settings=SETTINGS)
    person = await authenticate(directory, config, "Ann", "right")
    assert directory.binds == ["Ann@example.org"]
    person = await authenticate(directory, config, "ann", "right")
    assert (person.name, person.groups) == ("ann@example.org", ["group 1", "group 2"]), "one group is not for our eyes"
    assert person.former_names == ("Ann Lee",)
    assert await authenticate(directory, config, "ann", "wrong") is None
    with pytest.raises(BadRequest) as refused:
        await authenticate(directory, config, "ann", "busy")
    assert not isinstance(refused.value, CredentialsInvalid), "a busy directory locks nobody out"


async def test_who_has_no_explicit_user_principal_name_logs_in_too():
    """Everybody is `sAMAccountName@domain`, and need not be to be found."""
    config = Config(settings=SETTINGS)
    person = await authenticate(ActiveDirectory((b"sAMAccountName", ANN)), config, "ann", "right")
    assert person.former_names == ("Ann Lee",)
    person = await authenticate(ActiveDirectory(), config, "ann", "right")
    assert (person.name, person.groups) == ("ann@example.org", [])
    chosen = msgspec.structs.replace(SETTINGS, userfilter="(&({{.UserAttr}}={{.Username}})(ou=staff))")
    assert await authenticate(ActiveDirectory(), Config(settings=chosen), "ann", "right") is None


async def test_two_people_with_one_name_are_two():
    """`cn` is unique among siblings only; people are found by their mail here."""
    first, second = (Entry(f"CN=Operator,OU={unit},DC=a", {"cn": [b"Operator"]}) for unit in ("One", "Two"))
    settings = Settings(userfilter="(mail={{.Username}})", userdn="DC=a", binddn="cn=v", bindpass="right")
    config = Config(settings=settings)
    both = ActiveDirectory((b"op1", first), (b"op2", second), (b"Operator", first), (b"Operator", second))
    person = await authenticate(both, config, "op1", "right")
    assert (person.name, person.former_names) == (first.dn, ("Operator",))
    assert (await authenticate(both, config, "op2", "right")).name == second.dn
    alone = ActiveDirectory((b"op1", first), (b"Operator", first))
    person = await authenticate(alone, config, "op1", "right")
    assert (person.name, person.former_names) == ("Operator", (first.dn,))
    silent = ActiveDirectory((b"op2", second))
    person = await authenticate(silent, config, "op2", "right")
    assert person.name == second.dn, "where the directory does not say who else has a name, nobody has it alone"
    thief = Entry("CN=Eve,DC=a", {"cn": [first.dn.encode()]})
    person = await authenticate(ActiveDirectory((b"eve", thief), (b"Operator", thief)), config, "eve", "right")
    assert person.name == thief.dn, "nobody gets another's entity by taking a distinguished name for a name"


async def test_nobody_is_a_group_of_their_own_name():
    """`groupfilter` may find the person, whose memberOf names the groups; somebody in no group has none."""
    person = Entry("CN=admins,DC=a", {"cn": [b"admins"]})
    settings = Settings(userdn="DC=a", groupdn="DC=a", groupattr="memberOf", groupfilter="(cn={{.Username}})")
    directory = ActiveDirectory((b"admins", person))
    assert (await authenticate(directory, Config(settings=settings), "admins", "right")).groups == []
    group = Entry("CN=staff,DC=a", {})
    directory.people.append((b"admins", group))
    settings = msgspec.structs.replace(settings, username_as_alias=True)
    assert (await authenticate(directory, Config(settings=settings), "admins", "right")).groups == ["staff"]


@pytest.mark.parametrize(
    ("typed", "kept", "is_let_in"),
    [
        ("straße", "straße", True),
        ("Straße", "STRAßE", True),
        ("strasse", "straße", False),
        ("straße", "strasse", False),
        ("ann", "ａｎｎ", True),
        ("ann@example.org", "ann", True),  # found by another attribute
    ],
)
async def test_a_name_has_one_spelling(typed, kept, is_let_in):
    """RFC 4518 has directories take some names for the same that are two here, with tries and an entity each."""
    person = Entry("uid=x,dc=a", {"cn": [kept.encode()]})
    settings = Settings(userdn="dc=a", username_as_alias=True, binddn="cn=v", bindpass="right")
    directory = ActiveDirectory((b"", person))
    assert bool(await authenticate(directory, Config(settings=settings), typed, "right")) is is_let_in


@pytest.mark.parametrize(
    ("given", "typed", "name"),
    [
        ({"username_as_alias": True}, "jose", "josé"),
        ({"username_as_alias": True}, "JOSÉ", "josé"),
        ({"username_as_alias": True, "userfilter": "(mail={{.Username}})"}, "jose", "jose"),
        ({"upndomain": "a", "userattr": "sAMAccountName"}, "jöse", "josé@a"),
        ({"upndomain": "a"}, "jose", "jose@a"),
        ({"upndomain": "a"}, "νικοσ", "νικος@a"),
    ],
)
async def test_accents_make_nobody_another_person(given, typed, name):
    """Active Directory lets somebody in without them, or with others: a disabled entity would be left behind."""
    person = Entry("CN=x,DC=a", {"cn": ["José".encode()], "samaccountname": ["José".encode()]})
    settings = Settings(userdn="DC=a", binddn="cn=v", bindpass="right", **given)
    found = await authenticate(ActiveDirectory((b"", person)), Config(settings=settings), typed, "right")
    assert found.name == name


@pytest.fixture
async def node(monkeypatch):
    """A node whose directory lets everybody in with the right password."""

    async def run(_directory, work):
        return await work(ActiveDirectory())

    monkeypatch.setattr(Directory, "run", run)
    async with running_node() as node:
        await node.request("update", "sys/auth/ldap", type="ldap")
        await node.request("update", "auth/ldap/config", userdn="DC=a", username_as_alias=True)
        yield node


async def test_case_makes_no_other_entity(node):
    async def entity(name):
        return (await node.request("update", f"auth/ldap/login/{name}", "", password="right")).auth.entity_id

    mount, known = node.core.components.mounts.get("auth/ldap/"), {"name": "ΝΙΚΟΣ"}
    before = await node.core.components.identity.ensure_entity(
        mount, "ΝΙΚΟΣ", known, is_typed=True
    )  # as it was kept once
    assert {await entity(name) for name in ("νικος", "ΝΙΚΟΣ", "νικοσ")} == {before}
    assert await entity("νικός") != before


async def test_either_small_sigma_finds_the_record(node):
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
    assert set(await policies("νικοσ.παππας")) == {"default"}, "where case counts, so does this"
    await node.request("update", "auth/ldap/users/νικοσ.παππας", policies="other")
    await node.request("update", "auth/ldap/config", case_sensitive_names=False)
    assert set(await policies("ΝΙΚΟΣ.ΠΑΠΠΑΣ")) == {"default", "deny", "friend", "other"}, "both count"
    for left in (["νικος.παππας"], []):
        await node.request("delete", "auth/ldap/users/νικοσ.παππας")
        assert node.core.components.router.find("auth/ldap/").engine.view.list_page("user/") == [
            *map(encode_key_segment, left)
        ]


async def test_nobody_is_somebody_elses_account_name():
    """Bob has the explicit principal name ann@example.org, and the filter leaves him out; Ann's account is called ann."""

    class Confusing(ActiveDirectory):
        async def search(self, asked):
            if b"userPrincipalName" in asked.filter:
                return [] if b"staff" in asked.filter else [Entry("CN=Bob,DC=a", {"cn": [b"Bob"]})]
            return [ANN]

    chosen = msgspec.structs.replace(SETTINGS, userfilter="(&({{.UserAttr}}={{.Username}})(ou=staff))")
    assert await authenticate(Confusing(), Config(settings=chosen), "ann", "right") is None


async def test_a_name_is_only_known_to_be_ones_own_if_others_are_seen():
    entry = Entry("CN=Operator,OU=One,DC=a", {"cn": [b"Operator"]})
    settings = Settings(userfilter="(mail={{.Username}})", userdn="DC=a")
    person = await authenticate(
        ActiveDirectory((b"op1", entry), (b"Operator", entry)), Config(settings=settings), "op1", "right"
    )
    assert (person.name, person.former_names) == (entry.dn, ("Operator",))
