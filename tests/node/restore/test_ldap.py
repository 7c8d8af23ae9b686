"""The passwords that the LDAP engine manages in a real directory, through a restore."""

import pytest
from support.harness.due_work import revoke_all_due
from support.servers.managed_directory import create_managed_tree, move_entry

pytestmark = pytest.mark.integration

SET = "ldap/library/desk"


@pytest.fixture
async def tree(slapd):
    return await create_managed_tree(slapd)


@pytest.fixture
async def node(root_node, tree):
    await root_node.write("sys/mounts/ldap", type="ldap")
    await root_node.write("ldap/config", **tree.config)
    return root_node


async def advance(node, seconds) -> None:
    node.clock.advance(seconds)
    await revoke_all_due(node.core.components.expiration)


async def create_role(node, name, username="app") -> None:
    await node.write(f"ldap/static-role/{name}", username=username, rotation_period="1h")


async def test_deleted_static_role_returns_with_its_index_and_rotates_with_the_later_bind_password(node, tree):
    await create_role(node, "team/app")
    archive = await node.save()
    await node.write("ldap/rotate-root")
    await node.write("ldap/rotate-role/team/app")
    await node.delete("ldap/static-role/team/app")
    await node.restore(archive)
    expected = {"returned_with_credentials": ["ldap/static-role/team/app"], "changed": ["ldap/config"]}
    assert await node.read_report() == expected
    assert "already managed" in str(await node.expect_error("update", SET, service_account_names="app"))
    await advance(node, 3601)
    assert await tree.accepts("app", (await node.read("ldap/static-cred/team/app"))["password"])


async def test_deleted_set_returns_without_its_check_outs_and_gets_new_passwords(node, tree):
    await node.write(SET, service_account_names="desk1")
    first = (await node.write(f"{SET}/check-out")).data
    archive = await node.save()
    await node.write(f"{SET}/check-in")
    await node.delete(SET)
    await node.restore(archive)
    assert await node.read_report() == {"returned_with_credentials": [SET]}
    await advance(node, 11)
    second = (await node.write(f"{SET}/check-out")).data
    assert [await tree.accepts("desk1", each["password"]) for each in (first, second)] == [False, True]


async def test_later_check_out_and_dynamic_account_survive_and_end_with_their_leases(node, tree):
    await node.write(SET, service_account_names="desk1", ttl="1h")
    await node.write("ldap/role/temporary", **tree.role, default_ttl="1h")
    archive = await node.save()
    loan = (await node.write(f"{SET}/check-out")).data
    user = await node.read("ldap/creds/temporary")
    accounts = [("desk1", loan["password"]), (user["username"], user["password"])]
    await node.restore(archive)
    await advance(node, 60)
    assert not await node.succeeds("update", f"{SET}/check-out")
    assert [await tree.accepts(*account) for account in accounts] == [True, True]
    await advance(node, 3600)
    assert [await tree.accepts(*account) for account in accounts] == [False, False]


async def test_deleted_role_and_set_stay_deleted_if_later_records_manage_their_accounts(node):
    await create_role(node, "old")
    await node.write(SET, service_account_names="desk1,desk2")
    archive = await node.save()
    for path in ("ldap/static-role/old", SET):
        await node.delete(path)
    await node.write("ldap/library/new", service_account_names="app")
    await create_role(node, "new", "desk2")
    await node.restore(archive)
    assert (await node.read_report())["still_deleted"] == [SET, "ldap/static-role/old"]
    await create_role(node, "free", "desk1")  # no part of the set has returned


async def test_deleted_set_does_not_replace_a_later_account_whose_entry_has_moved(node, tree):
    await node.write(SET, service_account_names="desk1")
    archive = await node.save()
    await node.delete(SET)
    async with tree.connect() as admin:
        await admin.add(f"ou=moved,{tree.base}", {"objectClass": [b"organizationalUnit"], "ou": [b"moved"]})
        await move_entry(admin, tree.dn("desk1"), f"cn=desk1,ou=moved,{tree.base}")
    await node.write("ldap/library/new", service_account_names="desk1")
    await node.restore(archive)
    assert (await node.read_report())["still_deleted"] == [SET]


async def test_canceled_root_rotation_stays_canceled_when_a_role_returns(node, tree):
    await node.write("ldap/config", rotation_period="1h")
    await create_role(node, "app")
    archive = await node.save()
    await node.write("ldap/config", disable_automated_rotation=True)
    await node.delete("ldap/static-role/app")
    await node.restore(archive)
    await advance(node, 3601)
    assert await tree.accepts("vault", tree.config["bindpass"])
