"""Previous passwords, lockouts and bind names of Active Directory, simulated on top of slapd.

`tests/interop/test_active_directory.py` shows that Samba behaves like `Domain`.
"""

import pytest
from node.engines.ldap.conftest import advance, interrupt
from support.servers.managed_directory import MANAGER_PASSWORD

from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Entry
from strongroom_node.sdk.rotation import password_schedule

CONFIGURATION = "cn=Configuration,dc=corp"


class Domain:
    """Accepts an account's previous password, counts failed logins, and knows `NAME@corp.test` and `CORP\\NAME`."""

    def __init__(self, tree, monkeypatch):
        self.tree = tree
        self.passwords = {tree.dn(name): [f"{name}-pw"] for name in ("vault", "app", "desk1")}
        self.failed_logins = []
        self.rejection = 0
        """The result code of every password change."""
        self.has_history = False
        bind, search = Connection.bind, Connection.search

        async def bind_to_domain(connection, name, password):
            dn = name if "=" in name else tree.dn(name.removeprefix("CORP\\").removesuffix("@corp.test"))
            if dn in self.passwords:
                if password not in self.passwords[dn][-2:]:
                    self.failed_logins.append(dn)
                    raise DirectoryErrorResult(49)
                password = dn.removeprefix("cn=").partition(",")[0] + "-pw"
            await bind(connection, dn, password)

        async def set_unicode_password(_connection, dn, _attribute, value):
            password = value.decode("utf-16-le")[1:-1]
            if self.rejection or password.islower() or (self.has_history and password in self.passwords[dn]):
                raise DirectoryErrorResult(self.rejection or 19)
            self.passwords[dn].append(password)

        async def search_domain(connection, request):
            if not request.base:
                contexts = {"defaultnamingcontext": tree.base, "configurationnamingcontext": CONFIGURATION}
                return [Entry("", {name: [dn.encode()] for name, dn in contexts.items()})]
            if request.base.endswith(CONFIGURATION):
                is_own = b"corp.test" in request.filter or b"CORP" in request.filter
                return [Entry(request.base, {})] if is_own else []
            return await search(connection, request)

        monkeypatch.setattr(Connection, "bind", bind_to_domain)
        monkeypatch.setattr(Connection, "replace", set_unicode_password)
        monkeypatch.setattr(Connection, "search", search_domain)

    def get_password(self, name):
        return self.passwords[self.tree.dn(name)][-1]

    def reset(self, name, password):
        self.passwords[self.tree.dn(name)].append(password)

    def expire_previous_passwords(self):
        for passwords in self.passwords.values():
            del passwords[:-1]


@pytest.fixture(autouse=True)
async def domain(node, tree, monkeypatch):
    monkeypatch.setattr(password_schedule, "ROTATION_WAIT_SECONDS", 0)
    async with tree.connect() as admin:
        await admin.replace(tree.dn("vault"), "sAMAccountName", b"vault")
    await node.request("update", "sys/policies/password/weak", policy='length = 20\nrule "charset" { charset = "abc" }')
    await node.request("update", "ldap/config", schema="ad")
    return Domain(tree, monkeypatch)


async def write_role(node):
    await node.request("update", "ldap/static-role/app", username="app", rotation_period="24h")


async def read_role(node):
    return (await node.request("read", "ldap/static-cred/app")).data


@pytest.mark.parametrize("changes", [{}, {"binddn": "vault@corp.test"}])
async def test_rewriting_the_original_bindpass_keeps_the_rotated_password(node, tree, domain, changes):
    await node.request("update", "ldap/rotate-root")
    await node.request("update", "ldap/config", **tree.config | changes)
    domain.expire_previous_passwords()
    await write_role(node)
    assert len(domain.failed_logins) == len(changes)


async def test_bindpass_written_after_an_external_password_reset_is_used_once_the_rotated_password_expires(
    node, domain
):
    await node.request("update", "ldap/rotate-root")
    domain.reset("vault", "Reset")
    assert "both are stored" in (await node.request("update", "ldap/config", bindpass="Reset")).warnings[0]
    assert "stays in use" in (await node.request("update", "ldap/config", bindpass="Mistyped")).warnings[0]
    domain.expire_previous_passwords()
    domain.failed_logins.clear()
    await write_role(node)
    await node.request("update", "ldap/rotate-root")
    assert len(domain.failed_logins) == 1


async def test_rotated_password_is_kept_when_a_lagging_replica_rejects_it(node, tree, domain):
    await node.request("update", "ldap/rotate-root")
    await node.request("update", "ldap/config", **tree.config)
    rotated = domain.passwords[tree.dn("vault")].pop()
    await write_role(node)
    domain.reset("vault", rotated)
    domain.expire_previous_passwords()
    await node.request("update", "ldap/rotate-role/app")


@pytest.mark.guarantee(label="G55")
async def test_url_change_is_rejected_while_the_rotated_password_is_valid_and_the_new_server_never_receives_it(
    node, tree, domain
):
    await node.request("update", "ldap/rotate-root")
    await node.request("update", "ldap/config", **tree.config)
    assert "rotated password is still valid" in str(
        await node.expect_error("update", "ldap/config", url=tree.slapd.url, starttls=True, bindpass="vault-pw")
    )
    rotated = domain.get_password("vault")
    domain.reset("vault", "Reset")
    domain.reset("vault", "Reset")
    await node.request("update", "ldap/config", url=tree.slapd.url, starttls=True, bindpass="Reset")
    domain.passwords[tree.dn("vault")] = [MANAGER_PASSWORD, rotated]
    assert "rejected the bind" in str(await node.expect_error("update", "ldap/rotate-root"))


@pytest.mark.parametrize("is_swapped", [False, True])
async def test_rotated_password_survives_config_writes_after_binddn_is_rewritten_in_another_form(
    node, tree, domain, is_swapped
):
    await node.request("update", "ldap/rotate-root")
    config = tree.config | {"binddn": "vault@corp.test"}
    await node.request("update", "ldap/config", **config)
    if is_swapped:
        domain.expire_previous_passwords()
        await write_role(node)
    else:
        assert "rotated password is still valid" in str(
            await node.expect_error("update", "ldap/config", **config | {"url": tree.slapd.url, "starttls": True})
        )
        await node.request("update", "ldap/config", bindpass="Mistyped")
    await node.request("update", "ldap/config", **config)
    domain.expire_previous_passwords()
    await node.request("update", "ldap/rotate-root")


async def test_url_change_is_accepted_with_a_bindpass_that_replaced_the_rotated_password(node, tree, domain):
    await node.request("update", "ldap/rotate-root")
    domain.reset("vault", "Reset")
    await node.request("update", "ldap/config", bindpass="Reset")
    domain.expire_previous_passwords()
    await write_role(node)
    await node.request("update", "ldap/config", url=tree.slapd.url, starttls=True, bindpass="Reset")
    assert (await node.request("read", "ldap/config")).data["url"] == tree.slapd.url


async def test_interrupted_root_rotation_keeps_a_password_that_has_not_replicated_yet(node, domain):
    with interrupt("replace", 1, "after"):
        await node.expect_error("update", "ldap/rotate-root")
    passwords = domain.passwords[domain.tree.dn("vault")]
    rotated = passwords.pop()
    domain.rejection = 19  # the replica forwards the change, and the provider's password history rejects it
    await advance(node, 30)
    assert "constraint violation" in str(await node.expect_error("update", "ldap/rotate-root"))
    domain.rejection = 0
    passwords[:] = [rotated]
    await write_role(node)
    assert (await read_role(node))["password"] == domain.get_password("app")


async def test_checked_out_password_stops_working_at_check_in(node, tree):
    await node.request("update", "ldap/library/desk", service_account_names="desk1")
    password = (await node.request("update", "ldap/library/desk/check-out")).data["password"]
    assert await tree.accepts("desk1", password)
    await node.request("update", "ldap/library/desk/check-in")
    assert not await tree.accepts("desk1", password)


async def test_check_in_is_retried_after_the_directory_rejects_the_new_password(node, domain):
    await node.request("update", "ldap/library/desk", service_account_names="desk1")
    await node.request("update", "ldap/library/desk/check-out")
    domain.rejection = 19
    await node.expect_error("update", "ldap/library/desk/check-in")
    domain.rejection = 0
    await advance(node, 61)
    assert (await node.request("update", "ldap/library/desk/check-out")).data["password"] == domain.get_password(
        "desk1"
    )


@pytest.mark.parametrize("is_scheduled", [False, True])
async def test_rejected_rotation_causes_no_failed_login_and_succeeds_once_the_password_policy_is_fixed(
    node, domain, is_scheduled
):
    await write_role(node)
    before = await read_role(node)
    await node.request("update", "ldap/config", password_policy="weak")
    for _ in range(3):
        await advance(node, 61)
        assert "constraint violation" in str(await node.expect_error("update", "ldap/rotate-role/app"))
    await node.request("update", "ldap/config", password_policy="")
    await (advance(node, 61) if is_scheduled else node.request("update", "ldap/rotate-role/app"))
    after = await read_role(node)
    assert (after["password"], after["last_password"]) == (domain.get_password("app"), before["password"])
    assert not domain.failed_logins


@pytest.mark.parametrize("when", ["before", "after"])
async def test_an_interrupted_rotation_is_resumed_without_a_failed_login(node, domain, when):
    await write_role(node)
    domain.has_history = True
    with interrupt("replace", 1, when):
        await node.expect_error("update", "ldap/rotate-role/app")
    pending = (await read_role(node))["next_password"]
    domain.rejection = 50
    await advance(node, 61)
    assert (await read_role(node))["next_password"] == pending
    domain.rejection = 0
    await advance(node, 3600)
    assert (await read_role(node))["password"] == pending == domain.get_password("app")
    assert not domain.failed_logins


async def test_an_interrupted_rotation_with_a_rejected_password_causes_one_failed_login(node, domain):
    await write_role(node)
    await node.request("update", "ldap/config", password_policy="weak")
    with interrupt("replace", 1, "before"):
        await node.expect_error("update", "ldap/rotate-role/app")
    for _ in range(3):
        await advance(node, 3600)
    assert len(domain.failed_logins) == 1
    assert "next_password" not in await read_role(node)


@pytest.mark.parametrize("binddn", ["vault@corp.test", "CORP\\vault"])
async def test_a_bind_account_without_a_principal_name_is_found_outside_userdn(node, tree, domain, binddn):
    await node.request("update", "ldap/config", binddn=binddn, userdn=tree.dn("team"))
    role = {"username": "vault", "dn": tree.dn("vault"), "rotation_period": "1h"}
    assert "use rotate-root" in str(await node.expect_error("update", "ldap/static-role/vault", **role))
    await node.request("update", "ldap/rotate-root")
    assert domain.get_password("vault") != MANAGER_PASSWORD


@pytest.mark.parametrize("name", ["vault@other.test", "OTHER\\vault"])
async def test_a_name_in_another_domain_does_not_select_a_local_account(node, name):
    role = {"username": "vault", "dn": name, "rotation_period": "1h"}
    assert "no entry that binds as" in str(await node.expect_error("update", "ldap/static-role/vault", **role))


async def test_auth_rotate_root_works_with_a_upn_as_binddn_and_keeps_the_password_of_an_interrupted_rotation(
    node, tree, domain
):
    await node.request("update", "sys/auth/ldap", type="ldap")
    await node.request("update", "auth/ldap/config", **tree.config | {"binddn": "vault@corp.test", "schema": "ad"})
    with interrupt("replace", 1, "after"):
        await node.expect_error("update", "auth/ldap/config/rotate-root")
    await node.request("update", "auth/ldap/config", password_policy="weak")
    assert "constraint violation" in str(await node.expect_error("update", "auth/ldap/config/rotate-root"))
    domain.expire_previous_passwords()
    assert (await node.request("update", "auth/ldap/login/app", "", password="app-pw")).auth


async def test_the_auth_method_does_not_rotate_without_its_password_policy(node, tree, domain):
    await node.request("update", "sys/auth/ldap", type="ldap")
    response = await node.request("update", "auth/ldap/config", **tree.config, schema="ad", password_policy="later")
    assert '"later" does not exist' in response.warnings[0]
    assert '"later" does not exist' in str(await node.expect_error("update", "auth/ldap/config/rotate-root"))
    assert domain.get_password("vault") == MANAGER_PASSWORD
