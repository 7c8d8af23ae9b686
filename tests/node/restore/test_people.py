"""People through a restore: users, entities and second factors stay as they are, and groups are data."""

import msgspec
import pytest

from strongroom_node.identity import entities, groups, memberships, scim
from strongroom_node.sdk.crypto.totp import TOTP

pytestmark = pytest.mark.integration


async def add_user(node, name="ann", password="old", **fields):
    if "userpass/" not in await node.read("sys/auth"):
        await node.write("sys/auth/userpass", type="userpass")
    await node.write(f"auth/userpass/users/{name}", password=password, **fields)


async def log_in(node, name="ann", password="old"):
    return (await node.write(f"auth/userpass/login/{name}", password=password)).auth


async def can_log_in(node, name="ann", password="old") -> bool:
    return await node.succeeds("update", f"auth/userpass/login/{name}", password=password)


@pytest.mark.parametrize("is_in_snapshot", [True, False])
@pytest.mark.parametrize("action", ["disable", "offboard"])
async def test_disabled_person_stays_locked_out_even_if_the_snapshot_lacks_their_entity(node, action, is_in_snapshot):
    await add_user(node, token_type="batch")
    if is_in_snapshot:
        await log_in(node)
    else:
        await node.write("identity/entity", name="taken")
    archive = await node.save()
    await node.delete("identity/entity/name/taken")
    login = await log_in(node)
    path = f"identity/entity/id/{login.entity_id}"
    await node.write(path, name="taken")
    await (node.write(path, disabled=True) if action == "disable" else node.write(f"sys/offboard/{login.entity_id}"))
    await node.restore(archive)
    assert [await can_log_in(node), await node.accepts(login.client_token)] == [False, False]
    await node.write(path, disabled=False)
    assert [await can_log_in(node), await node.accepts(login.client_token)] == [True, action == "disable"]


async def test_person_who_was_offboarded_and_enabled_again_logs_in_but_has_no_old_batch_token(node):
    await add_user(node, token_type="batch")
    login = await log_in(node)
    archive = await node.save()
    await node.write(f"sys/offboard/{login.entity_id}")
    await node.write(f"identity/entity/id/{login.entity_id}", disabled=False)
    await node.restore(archive)
    assert [await can_log_in(node), await node.accepts(login.client_token)] == [True, False]


async def test_deleted_alias_stays_deleted_unless_its_auth_method_went_with_it(node):
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    archive = await node.save()
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    (alias,) = (await node.read(f"identity/entity/id/{entity_id}"))["aliases"]
    await node.delete(f"identity/entity-alias/id/{alias['id']}")
    await node.restore(archive)
    assert (await log_in(node)).entity_id != entity_id


async def test_second_factors_stay_as_they_are_unless_their_method_is_gone(root_node):
    node = root_node
    mfa = node.core.components.identity.mfa
    method_id = (await node.write("identity/mfa/method/totp", issuer="i")).data["method_id"]
    ids = [(await node.write("identity/entity", name=name)).data["id"] for name in ("reset", "removed", "enrolled")]

    async def change(action: str, entity_id: str) -> None:
        await node.write(f"identity/mfa/method/totp/admin-{action}", method_id=method_id, entity_id=entity_id)

    def read_secrets() -> list[TOTP | None]:
        return [mfa.view.get(f"secret/{method_id}/{entity_id}") for entity_id in ids]

    for entity_id in ids[:2]:
        await change("generate", entity_id)
    archive, saved = await node.save(), read_secrets()
    for action, entity_id in (("destroy", ids[0]), ("generate", ids[0]), ("destroy", ids[1]), ("generate", ids[2])):
        await change(action, entity_id)
    with mfa.view.transaction() as tx:
        tx.put(f"tries/{method_id}/{ids[0]}", b"a used passcode")
    await tx.commit()
    current = read_secrets()
    await node.restore(archive)
    assert read_secrets() == current != saved
    assert mfa.view.get(f"tries/{method_id}/{ids[0]}")
    await node.delete(f"identity/mfa/method/totp/{method_id}")
    await node.restore(archive)
    assert read_secrets() == saved


@pytest.mark.parametrize("key", ["mfa/login/a", "oidc/grant/00000000/a"])
async def test_completed_login_and_used_authorization_code_stay_spent(root_node, key):
    view = root_node.store.barrier.root_view
    await root_node.core.duties.stop()
    with view.transaction() as tx:
        tx.put(key, b"pending")
    await tx.commit()
    archive = await root_node.save()
    with view.transaction() as tx:
        tx.delete(key)
    await tx.commit()
    root_node.core.active_duties.restart = lambda: None
    await root_node.restore(archive)
    assert view.get(key) is None


async def test_scim_deprovisioning_stays_and_the_provider_can_undo_it(root_node):
    node = root_node
    view = node.core.components.identity.view
    principal = (await node.write("identity/entity", name="provider")).data["id"]
    await node.write("identity/scim/client/idp", access_grant_principal=principal)
    client = scim.get_client(view, "idp")
    gone, moved = [(await node.write("identity/entity", name=name)).data["id"] for name in ("gone", "moved")]
    managed, manual = [
        (await node.write("identity/group", name=name, member_entity_ids=[gone, moved])).data["id"]
        for name in ("managed", "manual")
    ]
    with view.transaction() as tx:
        for kind, resource_id in (("user", gone), ("user", moved), ("group", managed)):
            scim.put_resource(tx, client, kind, resource_id, scim.SCIMResource(attributes={}, updated=0))
    await tx.commit()
    archive = await node.save()
    with view.transaction() as tx:  # as the provider's requests do
        node.core.components.offboarding.start(tx, entities.get(tx, gone))
        scim.record_deactivation(tx, client, gone)
        scim.delete_resource(tx, client, "user", gone)
        for group_id in (managed, manual):
            groups.remove_member(tx, group_id, moved)
    await tx.commit()
    await node.restore(archive)
    assert groups.list_direct_groups(view, moved) == [manual]
    assert entities.get(view, gone).disabled
    assert scim.is_deactivated_by(view, client, gone)
    assert [scim.get_owner(view, "user", each) for each in (gone, moved)] == [None, client]


@pytest.mark.parametrize("cause", ["login", "deleted group", "login without the group's alias", "merge"])
async def test_member_of_an_external_group_stays_removed_only_if_the_provider_reported_it(root_node, cause):
    node = root_node
    view = node.core.components.identity.view
    await add_user(node)
    login = await log_in(node)
    accessor = (await node.read("sys/auth"))["userpass/"]["accessor"]
    group_id = (await node.write("identity/group", name="admins", type="external")).data["id"]
    alias = await node.write("identity/group-alias", name="admins", mount_accessor=accessor, canonical_id=group_id)

    async def report_groups(*names: str) -> None:  # as a login does
        with view.transaction() as tx:
            memberships.set_external_groups(tx, accessor, login.entity_id, names)
        await tx.commit()

    await report_groups("admins")
    archive = await node.save()
    if cause == "deleted group":
        await node.delete("identity/group/name/admins")
    elif cause == "merge":
        target_id = (await node.write("identity/entity", name="target")).data["id"]
        await node.write("identity/entity/merge", to_entity_id=target_id, from_entity_ids=[login.entity_id])
    else:
        if cause != "login":
            await node.delete(f"identity/group-alias/id/{alias.data['id']}")
        await report_groups()
    await node.restore(archive)
    member_ids = groups.list_members(view, group_id)
    assert member_ids == ([target_id] if cause == "merge" else [] if cause == "login" else [login.entity_id])


async def test_user_who_is_locked_out_after_failed_logins_stays_so(node):
    await add_user(node)
    archive = await node.save()
    for _ in range(5):
        assert not await can_log_in(node, password="guess")
    await node.restore(archive)
    assert not await can_log_in(node)
    node.clock.advance(16 * 60)
    assert await can_log_in(node)


async def test_users_stay_as_they_are_through_an_earlier_and_then_a_later_snapshot(node):
    too_early = await node.save()
    for name in ("ann", "bob", "eve"):
        await add_user(node, name)
    archive = await node.save()
    await add_user(node, "bob", "new")
    await node.delete("auth/userpass/users/eve")
    await add_user(node, "later")
    for each in (too_early, archive):
        await node.restore(each)
    path = "auth/userpass/users/"
    assert await node.read_report() == {
        "still_deleted": [f"{path}eve"],
        "kept": [f"{path}later"],
        "changed": [f"{path}bob"],
    }
    assert [await can_log_in(node, name) for name in ("ann", "bob", "eve", "later")] == [True, False, False, True]
    assert await can_log_in(node, "bob", "new")


@pytest.mark.parametrize("is_erased", [False, True])
@pytest.mark.parametrize("is_offboarded", [False, True])
async def test_destroyed_auth_method_returns_with_its_people_but_not_their_tokens(node, is_offboarded, is_erased):
    await add_user(node)
    login = await log_in(node)
    await node.write(f"identity/entity/id/{login.entity_id}", name="ann")
    await node.write("identity/group", name="team", policies=["team"], member_entity_ids=[login.entity_id])
    method_id = (await node.write("identity/mfa/method/totp", issuer="i")).data["method_id"]
    await node.write("identity/mfa/method/totp/admin-generate", method_id=method_id, entity_id=login.entity_id)
    archive = await node.save()
    if is_offboarded:
        await node.write(f"sys/offboard/{login.entity_id}")
    for path in (
        "identity/group/name/team",
        "auth/userpass/users/ann",
        "identity/entity/name/ann",
        "sys/auth/userpass",
    ):
        await node.delete(path)
    if is_erased:
        await node.delete("sys/trash/auth/userpass")
    await node.write("identity/entity", name="ann")
    await node.restore(archive)
    returned = ["auth/userpass/" if is_erased else "auth/userpass/users/ann", "identity/entity/name/ann-restored"]
    assert (await node.read_report())["returned_with_credentials"] == returned
    assert [await node.accepts(login.client_token), await can_log_in(node)] == [False, not is_offboarded]
    await node.write("identity/entity/name/ann-restored", disabled=False)
    again = await log_in(node)
    assert (again.entity_id, list(again.identity_policies)) == (login.entity_id, ["team"])
    assert any(key.endswith(f"mfa/secret/{method_id}/{login.entity_id}") for key in node.store.barrier.root_view.walk())


async def test_entity_with_an_alias_on_a_remaining_method_stays_deleted_and_leaves_its_groups(node):
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    accessor = (await node.read("sys/auth"))["token/"]["accessor"]
    await node.write("identity/entity-alias", name="ann", canonical_id=entity_id, mount_accessor=accessor)
    await node.write(f"identity/entity/id/{entity_id}", name="ann")
    await node.write("identity/group", name="team", member_entity_ids=[entity_id])
    archive = await node.save()
    for path in ("auth/userpass/users/ann", "identity/entity/name/ann", "sys/auth/userpass"):
        await node.delete(path)
    await node.restore(archive)
    assert (await node.read_report())["still_deleted"] == ["identity/entity/name/ann"]
    assert not (await node.read("identity/group/name/team"))["member_entity_ids"]


async def test_members_of_a_group_return_and_follow_a_merge(node):
    removed, added, merged, target = [(await node.write("identity/entity", name=name)).data["id"] for name in "abcd"]
    await node.write("identity/group", name="team", member_entity_ids=[removed, merged])
    archive = await node.save()
    await node.write("identity/group/name/team", member_entity_ids=[added])
    await node.write("identity/entity/merge", to_entity_id=target, from_entity_ids=[merged])
    await node.restore(archive)
    assert set((await node.read("identity/group/name/team"))["member_entity_ids"]) == {removed, target}
    assert "still_deleted" not in await node.read_report()


async def test_later_group_gives_way_to_the_name_and_alias_of_the_snapshots(node):
    async def create_group() -> str:
        group_id = (await node.write("identity/group", name="team", type="external")).data["id"]
        await node.write("identity/group-alias", name="team", mount_accessor=accessor, canonical_id=group_id)
        return group_id

    await add_user(node)
    accessor = (await node.read("sys/auth"))["userpass/"]["accessor"]
    former_id = await create_group()
    archive = await node.save()
    await node.delete("identity/group/name/team")
    later_id = await create_group()
    await node.restore(archive)
    assert (await node.read_report())["renamed"] == ["identity/group/name/team -> identity/group/name/team-later"]
    stored = [await node.read(f"identity/group/name/{name}") for name in ("team", "team-later")]
    assert [(group["id"], bool(group["alias"])) for group in stored] == [(former_id, True), (later_id, False)]


async def test_links_of_a_later_group_form_no_cycle_with_the_snapshots(root_node):
    node = root_node
    child_id = (await node.write("identity/group", name="child")).data["id"]
    parent_id = (await node.write("identity/group", name="parent", member_group_ids=[child_id])).data["id"]
    archive = await node.save()
    await node.write("identity/group/name/parent", member_group_ids=[])
    later_id = (await node.write("identity/group", name="later", member_group_ids=[parent_id])).data["id"]
    await node.write("identity/group/name/child", member_group_ids=[later_id])
    await node.restore(archive)
    assert child_id not in groups.list_ancestors(node.core.components.identity.view, [child_id])


async def test_later_entity_keeps_its_membership_in_a_group_of_a_child_namespace(root_node):
    node = root_node
    await node.write("sys/namespaces/team")
    await node.write("team/identity/group", name="denied")
    archive = await node.save()
    entity_id = (await node.write("identity/entity", name="later")).data["id"]
    await node.write("team/identity/group/name/denied", member_entity_ids=[entity_id])
    await node.restore(archive)
    assert (await node.read("team/identity/group/name/denied"))["member_entity_ids"] == [entity_id]


async def test_enforcements_of_both_states_apply(root_node):
    node = root_node
    method_id = (await node.write("identity/mfa/method/totp", issuer="i")).data["method_id"]
    fields = {"mfa_method_ids": [method_id], "auth_method_types": ["userpass"]}
    await node.write("identity/mfa/login-enforcement/saved", **fields)
    archive = await node.save()
    await node.delete("identity/mfa/login-enforcement/saved")
    await node.write("identity/mfa/login-enforcement/later", **fields)
    await node.restore(archive)
    assert (await node.request("list", "identity/mfa/login-enforcement")).data["keys"] == ["later", "saved"]


@pytest.mark.parametrize("field", ["auth_method_accessors", "identity_entity_ids", "identity_group_ids"])
async def test_enforcement_becomes_the_snapshots_but_still_covers_its_later_targets(node, field):
    async def create_target(name: str) -> str:
        if field != "auth_method_accessors":
            return (await node.write(f"identity/{field.split('_')[1]}", name=name)).data["id"]
        await node.write(f"sys/auth/{name}", type="userpass")
        return (await node.read("sys/auth"))[f"{name}/"]["accessor"]

    path = "identity/mfa/login-enforcement/staff"
    method_id = (await node.write("identity/mfa/method/totp", issuer="i")).data["method_id"]
    removed, added = [await create_target(name) for name in ("removed", "added")]
    await node.write(path, mfa_method_ids=[method_id], **{field: [removed]})
    archive = await node.save()
    later = await create_target("later")
    await node.write(path, mfa_method_ids=[method_id], **{field: [added, later]})
    await node.restore(archive)
    assert (await node.read(path))[field] == [removed, later]


async def test_oidc_keys_and_clients_stay_as_they_are_and_deleted_ones_return(node):
    async def read_key_ids() -> set[str]:
        return {key["kid"] for key in msgspec.json.decode((await node.request("read", keys_path)).raw.body)["keys"]}

    keys_path = f"{node.prefix}identity/oidc/.well-known/keys"
    await node.write("identity/oidc/key/k", algorithm="ES256", allowed_client_ids=["*"])
    await node.write("identity/oidc/role/r", key="k")
    await node.write("identity/oidc/client/deleted", key="k")
    client = await node.read("identity/oidc/client/deleted")
    archive = await node.save()
    await node.write("identity/oidc/key/k/rotate", verification_ttl=0)
    await node.delete("identity/oidc/client/deleted")
    await node.write("identity/oidc/client/later", key="k")
    key_ids = await read_key_ids()
    await node.restore(archive)
    assert await node.read_report() == {
        "returned_with_credentials": ["identity/oidc/client/deleted"],
        "kept": ["identity/oidc/client/later"],
        "changed": ["identity/oidc/key/k"],
    }
    assert (await read_key_ids(), await node.read("identity/oidc/client/deleted")) == (key_ids, client)


@pytest.mark.parametrize("deleted", ["group", "client"])
async def test_group_of_a_scim_client_returns_managed_and_has_members_only_if_the_client_returns_too(
    root_node, deleted
):
    node = root_node
    view = node.core.components.identity.view
    principal = (await node.write("identity/entity", name="provider")).data["id"]
    await node.write("identity/scim/client/idp", access_grant_principal=principal)
    client = scim.get_client(view, "idp")
    group_id = (await node.write("identity/group", name="managed", member_entity_ids=[principal])).data["id"]
    with view.transaction() as tx:
        scim.put_resource(tx, client, "group", group_id, scim.SCIMResource(attributes={}, updated=0))
    await tx.commit()
    archive = await node.save()
    with view.transaction() as tx:  # as the provider's request, or the client's deletion, does
        scim.delete_resource(tx, client, "group", group_id)
        groups.delete(tx, groups.get(tx, group_id))
        if deleted == "client":
            scim.delete_client(tx, client)
    await tx.commit()
    await node.restore(archive)
    assert scim.get_owner(view, "group", group_id) == scim.get_client_by_principal(view, principal) == client
    assert groups.list_members(view, group_id) == [principal] * (deleted == "client")


@pytest.mark.parametrize("is_blocked", [False, True])
async def test_user_who_returns_with_a_destroyed_auth_method_is_blocked_as_in_the_snapshot(node, is_blocked):
    await add_user(node)
    path = f"identity/entity/id/{(await log_in(node)).entity_id}"
    await node.write(path, disabled=is_blocked)
    await node.delete(f"identity/entity-alias/id/{(await node.read(path))['aliases'][0]['id']}")
    archive = await node.save()
    await node.delete("auth/userpass/users/ann")
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    assert await can_log_in(node) is not is_blocked
