"""The ldap secrets engine and auth method against Samba as an Active Directory domain controller."""

import asyncio
import uuid

import pytest
from support.harness.due_work import revoke_all_due
from support.harness.node import running_node
from support.servers.managed_directory import move_entry
from support.servers.samba import BASE, LOCKOUT_THRESHOLD, NESTED_GROUPS_FILTER, PASSWORD, Unit, running_samba

from strongroom_node.sdk.ldap.connection import Connection, DirectoryDisconnected, Modification, ModifyOperation
from strongroom_node.sdk.ldap.entries import find_domain_accounts
from strongroom_node.sdk.ldap.passwords import change_password

pytestmark = [pytest.mark.interop, pytest.mark.timeout(600)]

RESET_PASSWORD = "Reset-passw0rd"
WEAK_POLICY = 'length = 20\nrule "charset" { charset = "abcdefgh" }'
ACCOUNT_LDIF = """dn: CN={{.Username}},%s
objectClass: user
sAMAccountName: {{.Username}}
unicodePwd::{{ printf "%%q" .Password | utf16le | base64 }}
userAccountControl: 66048
"""


@pytest.fixture(scope="module")
def samba():
    with running_samba() as controller:
        yield controller


@pytest.fixture
def controller(samba):
    with samba.join_network():
        yield samba


@pytest.fixture
async def unit(controller):
    """Return a unit with the users `vault` and `app`, which have no userPrincipalName, and the group `team`."""
    unit = Unit(controller)
    async with controller.connect() as admin:
        await admin.replace(BASE, "lockoutThreshold", b"%d" % LOCKOUT_THRESHOLD)
        await admin.add(unit.base, {"objectClass": [b"organizationalUnit"]})
        await unit.add("vault", displayName=f"Vault {unit.suffix}", servicePrincipalName=f"vault/{unit.suffix}")
        await unit.add("app")
        await unit.add("team", "group", member=unit.dn("app"))
        member = Modification(ModifyOperation.ADD, "member", (unit.dn("vault").encode(),))
        await admin.modify(f"CN=Domain Admins,CN=Users,{BASE}", [member])
    return unit


@pytest.fixture
async def node(unit, monkeypatch):
    opened, open_connection = [], Connection.open

    async def record(*arguments, **options):
        opened.append(await open_connection(*arguments, **options))
        return opened[-1]

    monkeypatch.setattr(Connection, "open", record)
    async with running_node() as running:
        await running.request("update", "sys/mounts/ldap", type="ldap")
        await running.request("update", "ldap/config", **unit.config)
        await running.request("update", "sys/auth/ldap", type="ldap")
        await running.request("update", "auth/ldap/config", **unit.config, groupdn=unit.base)
        await running.request("update", "sys/policies/password/weak", policy=WEAK_POLICY)
        yield running
    async with asyncio.timeout(60):  # closing a TLS connection takes a round trip
        while not all(connection._protocol.is_closed for connection in opened):
            await asyncio.sleep(0.001)


async def write_static_role(node, unit, account="app"):
    await node.request("update", f"ldap/static-role/{account}", username=unit.name(account), rotation_period="1h")


async def read_static_password(node):
    return (await node.request("read", "ldap/static-cred/app")).data["password"]


async def reset_password(unit, account):
    async with unit.controller.connect() as admin:
        await change_password(admin, "ad", unit.dn(account), RESET_PASSWORD)


async def issue_account(node, unit, *, deletes_account=True):
    account = f"CN={{{{.Username}}}},{unit.base}"
    membership = f"dn: {unit.dn('team')}\nchangetype: modify\n%s: member\nmember: {account}\n\n"
    await node.request(
        "update",
        "ldap/role/team",
        creation_ldif=f"{ACCOUNT_LDIF % unit.base}\n{membership % 'add'}",
        deletion_ldif=membership % "delete" + (f"dn: {account}\nchangetype: delete\n" if deletes_account else ""),
        username_template="v_{{random 18}}",
    )
    return await node.request("read", "ldap/creds/team")


async def test_rewriting_the_original_bindpass_keeps_the_rotated_password(node, unit):
    await node.request("update", "ldap/rotate-root")
    assert await unit.accepts("vault", PASSWORD), "the previous password binds for an hour"
    response = await node.request("update", "ldap/config", **unit.config)
    with unit.controller.expire_previous_passwords():
        assert not await unit.accepts("vault", PASSWORD)
        await write_static_role(node, unit)
    assert "both are stored" in response.warnings[0]


async def test_bindpass_written_after_an_external_password_reset_is_used_once_the_rotated_password_expires(node, unit):
    await node.request("update", "ldap/rotate-root")
    await reset_password(unit, "vault")
    await node.request("update", "ldap/config", bindpass=RESET_PASSWORD)
    with unit.controller.expire_previous_passwords():
        await write_static_role(node, unit)
        await node.request("update", "ldap/rotate-root")
        await node.request("update", "ldap/rotate-role/app")


async def test_url_change_is_accepted_only_after_the_rotated_password_stops_working(node, unit):
    await node.request("update", "ldap/rotate-root")
    servers = {"url": "ldaps://127.0.0.1,ldaps://127.0.0.1:1"}
    assert "is still valid" in str(await node.expect_error("update", "ldap/config", **servers, bindpass=PASSWORD))
    await reset_password(unit, "vault")
    await reset_password(unit, "vault")
    await node.request("update", "ldap/config", **servers, bindpass=RESET_PASSWORD)
    await write_static_role(node, unit)


async def test_a_checked_out_password_stops_working_at_check_in(node, unit):
    await node.request("update", "ldap/library/desk", service_account_names=unit.name("app"))
    assert not await unit.accepts("app", PASSWORD)
    password = (await node.request("update", "ldap/library/desk/check-out")).data["password"]
    assert await unit.accepts("app", password)
    await node.request("update", "ldap/library/desk/check-in")
    assert not await unit.accepts("app", password)
    assert await unit.accepts("app", (await node.request("update", "ldap/library/desk/check-out")).data["password"])


@pytest.mark.parametrize("change", ["none", "moved", "deleted"])
async def test_revocation_deletes_the_account_even_if_it_was_moved(node, unit, change):
    response = await issue_account(node, unit)
    name, dn = response.data["username"], response.data["distinguished_names"][0]
    assert await unit.controller.accepts(f"{name}@corp.test", response.data["password"])
    async with unit.controller.connect() as admin:
        if change == "moved":
            await move_entry(admin, dn, f"CN=renamed-{name},CN=Users,{BASE}")
        elif change == "deleted":
            await admin.delete(dn)
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert not await unit.controller.accepts(f"{name}@corp.test", response.data["password"])


async def test_revocation_removes_a_moved_member_from_a_moved_group(node, unit):
    response = await issue_account(node, unit, deletes_account=False)
    async with unit.controller.connect() as admin:
        for dn in response.data["distinguished_names"]:
            await move_entry(admin, dn, dn.replace(unit.base, f"CN=Users,{BASE}"))
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert (await unit.read("team")).texts("member") == [unit.dn("app")]


async def test_rejected_rotations_do_not_increase_the_bad_password_count(node, unit):
    await write_static_role(node, unit)
    await node.request("update", "ldap/config", password_policy="weak")
    for _ in range(8):
        assert "0000052D" in str(await node.expect_error("update", "ldap/rotate-role/app"))
        node.time += 61
        await revoke_all_due(node.core.components.expiration)
    assert (await unit.read("app")).texts("badPwdCount") == ["0"]
    assert await unit.accepts("app", await read_static_password(node))
    await node.request("update", "ldap/config", password_policy="")
    await node.request("update", "ldap/rotate-role/app")
    assert await unit.accepts("app", await read_static_password(node))


@pytest.mark.parametrize("form", ["implicit", "down-level", "canonical", "sid"])
async def test_bind_account_is_resolved_from_every_form_of_bind_name(node, unit, form):
    entry = await unit.read("vault")
    sid = entry.attributes["objectsid"][0]
    authorities = (int.from_bytes(sid[at : at + 4], "little") for at in range(8, len(sid), 4))
    binddn = {
        "implicit": f"{unit.name('vault')}@corp.test",
        "down-level": f"CORP\\{unit.name('vault')}",
        "canonical": entry.texts("canonicalName")[0],
        "sid": "-".join(map(str, ("S-1-5", *authorities))),
    }[form]
    await node.request("update", "ldap/config", binddn=binddn)
    role = {"username": unit.name("vault"), "rotation_period": "1h"}
    assert "use rotate-root" in str(await node.expect_error("update", "ldap/static-role/vault", **role))
    await node.request("update", "ldap/config", userdn=f"CN=Users,{BASE}")
    await node.request("update", "ldap/rotate-root")
    assert (await unit.read("vault")).texts("pwdLastSet") != entry.texts("pwdLastSet")


async def test_bind_name_forms_that_only_windows_accepts_are_resolved(unit):
    guid = uuid.UUID(bytes_le=(await unit.read("vault")).attributes["objectguid"][0])
    async with unit.controller.connect() as admin:
        for name in (f"{{{guid}}}", f"Vault {unit.suffix}", f"vault/{unit.suffix}", unit.name("vault")):
            assert await find_domain_accounts(admin, name) == [unit.dn("vault")]


@pytest.mark.parametrize("template", ["{}@other.test", "OTHER\\{}"])
async def test_a_name_in_another_domain_does_not_select_a_local_account(node, unit, template):
    role = {"username": "app", "dn": template.format(unit.name("app")), "rotation_period": "1h"}
    assert "no entry" in str(await node.expect_error("update", "ldap/static-role/app", **role))


@pytest.mark.parametrize(
    "settings",
    [
        {},
        {"use_token_groups": True},
        {"upndomain": "corp.test"},
        {"upndomain": "corp.test", "binddn": "", "bindpass": ""},
        {"url": "ldap://127.0.0.1", "starttls": True, "max_page_size": 1},
    ],
)
async def test_login_gets_the_policies_of_the_users_groups(node, unit, settings):
    await node.request("update", "auth/ldap/config", **settings)
    await node.request("update", f"auth/ldap/groups/{unit.name('team')}", policies="team")
    path = f"auth/ldap/login/{unit.name('app')}"
    assert "failed to bind" in str(await node.expect_error("update", path, "", password="wrong"))
    assert "team" in (await node.request("update", path, "", password=PASSWORD)).auth.policies


@pytest.mark.parametrize(("use_token_groups", "policies"), [(False, {"parent"}), (True, {"parent", "admins"})])
async def test_the_guides_filter_finds_nested_groups_only_below_the_base(node, unit, use_token_groups, policies):
    await unit.add("parent", "group", member=unit.dn("team"))
    async with unit.controller.connect() as admin:
        outside = {"objectClass": [b"group"], "member": [unit.dn("app").encode()]}
        await admin.add(f"CN={unit.name('admins')},CN=Users,{BASE}", outside)
    settings = {"groupdn": unit.base, "groupfilter": NESTED_GROUPS_FILTER, "use_token_groups": use_token_groups}
    await node.request("update", "auth/ldap/config", **settings)
    for name in ("parent", "admins"):
        await node.request("update", f"auth/ldap/groups/{unit.name(name)}", policies=name)
    response = await node.request("update", f"auth/ldap/login/{unit.name('app')}", "", password=PASSWORD)
    assert set(response.auth.policies) == {"default", *policies}


async def test_an_empty_groupfilter_grants_no_groups(node, unit):
    await node.request("update", "auth/ldap/config", groupfilter="")
    await node.request("update", f"auth/ldap/groups/{unit.name('team')}", policies="team")
    response = await node.request("update", f"auth/ldap/login/{unit.name('app')}", "", password=PASSWORD)
    assert "team" not in response.auth.policies


async def test_the_auth_method_rotates_a_bind_account_that_is_named_by_its_principal_name(node, unit):
    await node.request("update", "auth/ldap/config", binddn=f"{unit.name('vault')}@corp.test")
    await node.request("update", "auth/ldap/config/rotate-root")
    with unit.controller.expire_previous_passwords():
        assert not await unit.accepts("vault", PASSWORD)
        assert (await node.request("update", f"auth/ldap/login/{unit.name('app')}", "", password=PASSWORD)).auth


async def test_the_auth_method_keeps_the_password_of_an_interrupted_rotation(node, unit, monkeypatch):
    replace = Connection.replace

    async def replace_and_disconnect(*arguments):
        await replace(*arguments)
        raise DirectoryDisconnected("the directory closed the connection")

    with monkeypatch.context() as patched:
        patched.setattr(Connection, "replace", replace_and_disconnect)
        await node.expect_error("update", "auth/ldap/config/rotate-root")
    await node.request("update", "auth/ldap/config", password_policy="weak")
    await node.expect_error("update", "auth/ldap/config/rotate-root")
    with unit.controller.expire_previous_passwords():
        assert (await node.request("update", f"auth/ldap/login/{unit.name('app')}", "", password=PASSWORD)).auth
