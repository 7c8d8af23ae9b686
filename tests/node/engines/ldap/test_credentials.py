"""Dynamic accounts in a real directory."""

import asyncio
import base64
from contextlib import suppress
from urllib.parse import urlsplit

import pytest
from node.engines.ldap.conftest import advance, interrupt
from support.fakes.scripted_auth import log_in, mount_scripted
from support.servers.managed_directory import create_managed_tree, move_entry
from support.servers.relay import Relay

from strongroom_node.engines.ldap import credentials, engine
from strongroom_node.expiration.intents import LeaseIntent
from strongroom_node.sdk.errors import BadRequest, NotFound, SystemRejected, SystemUnreachable
from strongroom_node.sdk.ldap.connection import Connection, DirectoryErrorResult, Modification, ModifyOperation


@pytest.fixture(autouse=True)
async def role(node, tree):
    await node.request("update", "ldap/role/app", **tree.role, default_ttl="1h", max_ttl="90m")


async def list_leases(node):
    """Return the IDs of the leases and intents."""
    with suppress(NotFound):
        return (await node.request("list", "sys/leases/lookup/ldap/creds/app")).data.get("keys")
    return None


async def test_account_is_created_with_its_groups_and_deleted_when_the_lease_expires(node, tree):
    before = await tree.read_entries()
    response = await node.request("read", "ldap/creds/app")
    name = response.data["username"]
    assert response.data["distinguished_names"] == [tree.dn(name), tree.dn("team")]
    assert await tree.accepts(name, response.data["password"])
    assert tree.dn(name) in (await tree.read_entries())["team"].texts("member")
    await advance(node, 3000)
    assert (await node.request("update", "sys/leases/renew", lease_id=response.secret.lease_id)).secret.ttl == 2400
    await node.request("delete", "ldap/role/app")
    await advance(node, 2399)
    assert await tree.accepts(name, response.data["password"])
    await advance(node, 2)
    assert await tree.read_entries() == before


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("method", ["add", "modify"])
async def test_interrupted_creation_leaves_no_ldap_entry(node, tree, method, when):
    before = await tree.read_entries()
    with interrupt(method, 1, when):
        assert isinstance(await node.expect_error("read", "ldap/creds/app"), SystemUnreachable)
    assert (await tree.read_entries() == before) is ((method, when) == ("add", "before"))
    await advance(node, 61)
    assert await tree.read_entries() == before
    assert await list_leases(node)
    await advance(node, 601)
    assert not await list_leases(node)


@pytest.mark.parametrize("when", ["before", "after"])
@pytest.mark.parametrize("method", ["modify", "delete"])
async def test_an_interrupted_revocation_is_completed(node, tree, method, when):
    before = await tree.read_entries()
    await node.request("read", "ldap/creds/app")
    with interrupt(method, 1, when) as calls:
        await advance(node, 3601)
    await advance(node, 61)
    assert calls
    assert await tree.read_entries() == before
    assert not await list_leases(node)


@pytest.mark.parametrize("has_rollback", [False, True])
async def test_creation_is_rolled_back_if_an_ldif_record_is_rejected(node, tree, has_rollback):
    rollback = f"dn: {tree.dn('desk1')}\nchangetype: delete\n\n{tree.role['deletion_ldif']}" if has_rollback else ""
    outside = "\ndn: cn=ops,ou=groups,dc=example,dc=org\nchangetype: modify\nadd: member\nmember: cn=x\n"
    await node.request(
        "update", "ldap/role/app", creation_ldif=tree.role["creation_ldif"] + outside, rollback_ldif=rollback
    )
    before = await tree.read_entries()
    error = await node.expect_error("read", "ldap/creds/app")
    assert isinstance(error, BadRequest)
    assert 'modify "cn=ops,ou=groups,dc=example,dc=org": LDAP result code 50 (insufficient access' in str(error)
    if has_rollback:
        del before["desk1"]
    assert await tree.read_entries() == before
    assert not await list_leases(node)


async def test_credential_creation_fails_and_changes_nothing_if_an_ldap_entry_already_exists(node, tree, monkeypatch):
    second = f"\ndn: {tree.dn('app')}\nobjectClass: person\ncn: app\nsn: app\n"
    await node.request(
        "update",
        "ldap/role/app",
        creation_ldif=tree.role["creation_ldif"] + second,
        deletion_ldif=f"{tree.role['deletion_ldif']}\ndn: {tree.dn('app')}\nchangetype: delete\n",
    )
    before = await tree.read_entries()
    assert "already exists; add" in str(await node.expect_error("read", "ldap/creds/app"))

    async def find_nothing(*_arguments):  # as if the entry had been created just after the search
        return []

    monkeypatch.setattr(credentials, "search_entries", find_nothing)
    assert "entry already exists" in str(await node.expect_error("read", "ldap/creds/app"))
    await advance(node, 61)
    assert await tree.read_entries() == before


async def test_account_with_a_reused_name_is_not_deleted_by_an_earlier_lease(node, tree):
    await node.request("update", "ldap/role/app", username_template="fixed")
    with interrupt("add", 1, "before"):
        await node.expect_error("read", "ldap/creds/app")
    await advance(node, 61)
    assert "is in use by another lease" in str(await node.expect_error("read", "ldap/creds/app"))
    await advance(node, 601)
    results = await asyncio.gather(*(node.request("read", "ldap/creds/app") for _ in range(4)), return_exceptions=True)
    (winner,) = (result for result in results if not isinstance(result, BadRequest))
    await advance(node, 700)
    assert await tree.accepts("fixed", winner.data["password"])


async def test_revocation_removes_its_ldap_changes_even_if_some_were_already_removed_manually(node, tree):
    group = f"dn: {tree.dn('team')}\nchangetype: modify\n%s: ou\nou: a\nou: {{{{.Username}}}}\n\n"
    await node.request(
        "update",
        "ldap/role/app",
        creation_ldif=group % "add" + tree.role["creation_ldif"],
        deletion_ldif=group % "delete" + tree.role["deletion_ldif"],
    )
    before = await tree.read_entries()
    response = await node.request("read", "ldap/creds/app")
    async with tree.connect() as admin:
        await admin.delete(tree.dn(response.data["username"]))
        await admin.modify(tree.dn("team"), [Modification(ModifyOperation.DELETE, "ou", (b"a",))])
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)
    assert await tree.read_entries() == before


async def test_unwilling_to_perform_error_fails_revocation_only_while_the_user_is_in_the_group(node, tree, monkeypatch):
    response = await node.request("read", "ldap/creds/app")
    lease, modify = {"lease_id": response.secret.lease_id, "sync": True}, Connection.modify

    async def refuse(*_arguments):
        raise DirectoryErrorResult(53)

    monkeypatch.setattr(Connection, "modify", refuse)
    assert "unwilling to perform" in str(await node.expect_error("update", "sys/leases/revoke", **lease))
    assert response.data["username"] not in await tree.read_entries(), "the later records were skipped"
    member = Modification(ModifyOperation.DELETE, "member", (tree.dn(response.data["username"]).encode(),))
    async with tree.connect() as admin:
        await modify(admin, tree.dn("team"), [member])
    await node.request("update", "sys/leases/revoke", **lease)
    assert not await list_leases(node)


async def test_a_display_name_cannot_change_the_ldif(node, tree):
    await mount_scripted(node, "s")
    await node.policy("reader", 'path "ldap/creds/app" { capabilities = ["read"] }')
    caller = await log_in(
        node, "s", alias="a", display_name="Zoë,ou=x\ndescription: (*)", token={"policies": ["reader"]}
    )
    response = await node.request("read", "ldap/creds/app", caller.client_token)
    entry = (await tree.read_entries())[response.data["username"]]
    assert entry.texts("sn") == ["s-Zoë_ou_x_description_____"]
    assert not entry.texts("description")


async def test_base64_template_for_active_directory_encodes_any_password_as_unicodepwd(node, tree):
    await node.request(
        "update", "sys/policies/password/odd", policy='length=40\nrule "charset" { charset = "é\\"\\\\ a" }'
    )
    await node.request("update", "ldap/config", password_policy="odd")
    ldif = tree.role["creation_ldif"].replace(
        "userPassword: {{.Password}}",
        'objectClass: extensibleObject\nunicodePwd::{{ printf "%q" .Password | utf16le | base64 }}\n'
        "description: {{ .ExpirationTimeSeconds }}",
    )
    saved = "\ufeff" + ldif.replace("\n", "\r\n")
    await node.request("update", "ldap/role/app", creation_ldif=base64.encodebytes(saved.encode()).decode())
    data = (await node.request("read", "ldap/creds/app")).data
    entry = (await tree.read_entries())[data["username"]]
    assert entry.attributes["unicodepwd"] == [f'"{data["password"]}"'.encode("utf-16-le")]
    assert entry.texts("description") == [str(int(node.time) + 3600)]


async def test_outage_is_reported_and_delays_revocation(node, tree, monkeypatch):
    before = await tree.read_entries()
    async with Relay(urlsplit(tree.slapd.url).port) as relay:
        await node.request(
            "update", "ldap/config", **tree.config | {"url": f"ldap://{relay.address}", "certificate": ""}
        )
        await node.request("read", "ldap/creds/app")
        relay.passes.clear()
        with monkeypatch.context() as patched:
            patched.setattr(engine, "REQUEST_TIMEOUT_SECONDS_MAX", 0.05)
            error = await node.expect_error("read", "ldap/creds/app")
            assert isinstance(error, SystemUnreachable)
            assert str(error).startswith(f'ldap "ldap/" is unreachable (ldap://{relay.address}: ')
            assert "next retry in" in str(await node.expect_error("read", "ldap/creds/app")), "it did not fail fast"
            for _ in range(8):  # more than the attempts after which a lease is irrevocable
                await advance(node, 3601)
        assert await tree.read_entries() != before
        relay.passes.set()
        await advance(node, 61)
        assert await tree.read_entries() == before


async def test_wrong_bind_password_is_reported_without_the_password(node):
    await node.request("update", "ldap/config", bindpass="s3cret")
    error = await node.expect_error("read", "ldap/creds/app")
    assert isinstance(error, SystemRejected)
    assert "invalid credentials" in str(error)
    assert "s3cret" not in f"{error}{(await node.request('read', 'ldap/config')).data}"


async def test_untrusted_certificate_is_reported(node):
    await node.request("update", "ldap/config", certificate="")
    assert "certificate is not trusted" in str(await node.expect_error("read", "ldap/creds/app"))


async def test_role_names_can_be_hierarchical(node, tree):
    await node.request("update", "ldap/role/Shop/web", **tree.role)
    assert (await node.request("list", "ldap/role")).data["keys"] == ["app", "shop/"]
    assert (await node.request("list", "ldap/role/shop")).data["keys"] == ["web"]
    data = (await node.request("read", "ldap/creds/shop/web")).data
    assert await tree.accepts(data["username"], data["password"])


async def revoke(node, response):
    await node.request("update", "sys/leases/revoke", lease_id=response.secret.lease_id, sync=True)


async def test_revocation_deletes_a_moved_account_and_removes_it_from_a_renamed_group(node, tree):
    before, elsewhere = await tree.read_entries(), await create_managed_tree(tree.slapd)
    response = await node.request("read", "ldap/creds/app")
    name = response.data["username"]
    async with tree.connect() as admin:
        await move_entry(admin, tree.dn(name), elsewhere.dn("moved"))
        await move_entry(admin, tree.dn("team"), tree.dn("crew"))
    await tree.add_account(name)
    await revoke(node, response)
    assert not await elsewhere.accepts("moved", response.data["password"])
    entries = await tree.read_entries()
    assert entries["crew"].texts("member") == before["team"].texts("member")
    assert name in entries, "the entry that took over the DN is not the lease's"


async def test_revocation_removes_a_member_under_its_new_dn(node, tree):
    membership = f"dn: {tree.dn('team')}\nchangetype: modify\n%s: member\nmember: {tree.dn('app')}\n"
    await node.request("update", "ldap/role/app", creation_ldif=membership % "add", deletion_ldif=membership % "delete")
    before = await tree.read_entries()
    response = await node.request("read", "ldap/creds/app")
    async with tree.connect() as admin:  # as a directory with referential integrity does it
        await move_entry(admin, tree.dn("app"), tree.dn("moved"))
        changes = {ModifyOperation.DELETE: tree.dn("app"), ModifyOperation.ADD: tree.dn("moved")}
        await admin.modify(tree.dn("team"), [Modification(op, "member", (dn.encode(),)) for op, dn in changes.items()])
    await revoke(node, response)
    assert (await tree.read_entries())["team"] == before["team"]


async def test_rollback_of_an_interrupted_creation_removes_the_member_from_a_renamed_group(node, tree):
    before = await tree.read_entries()
    with interrupt("modify", 1, "after"):
        await node.expect_error("read", "ldap/creds/app")
    async with tree.connect() as admin:
        await move_entry(admin, tree.dn("team"), tree.dn("crew"))
    await advance(node, 61)
    assert (await tree.read_entries())["crew"].texts("member") == before["team"].texts("member")


async def test_revocation_fails_and_keeps_the_lease_if_the_account_was_moved_where_it_cannot_be_found(node, tree):
    response = await node.request("read", "ldap/creds/app")
    outside = f"cn={response.data['username']},ou=dynamic,dc=example,dc=org"
    async with tree.connect() as admin:
        await move_entry(admin, tree.dn(response.data["username"]), outside)
        with pytest.raises(BadRequest, match=f'delete "{outside}".*insufficient access'):
            await revoke(node, response)
        assert await list_leases(node)
        await admin.delete(outside)
    await revoke(node, response)
    assert not await list_leases(node)


async def test_an_account_that_is_moved_during_its_revocation_is_deleted_by_the_retry(node, tree, monkeypatch):
    response = await node.request("read", "ldap/creds/app")
    delete = Connection.delete

    async def move_and_delete(connection, dn):
        await move_entry(connection, dn, tree.dn("moved"))
        await delete(connection, dn)

    with monkeypatch.context() as patched:
        patched.setattr(Connection, "delete", move_and_delete)
        with pytest.raises(BadRequest, match="moved during the revocation"):
            await revoke(node, response)
    await revoke(node, response)
    assert "moved" not in await tree.read_entries()


async def test_a_lease_of_an_earlier_release_without_entry_ids_is_revoked_by_dn(node, tree, monkeypatch):
    before, issue_lease = await tree.read_entries(), LeaseIntent.issue_lease

    async def issue_lease_without_ids(intent, data):
        del intent._secret.internal["ids"]
        return await issue_lease(intent, data)

    monkeypatch.setattr(LeaseIntent, "issue_lease", issue_lease_without_ids)
    await revoke(node, await node.request("read", "ldap/creds/app"))
    assert await tree.read_entries() == before
