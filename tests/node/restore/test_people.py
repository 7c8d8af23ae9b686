"""People through a restore: deleted, disabled and offboarded ones stay so, and so do their passwords and factors."""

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


async def test_deleted_user_and_changed_password_stay_so_while_policies_return(node):
    for name in ("ann", "bob", "eve"):
        await add_user(node, name, token_policies=["before"])
    archive = await node.save()
    await node.write("auth/userpass/users/ann/policies", token_policies=["after"])
    await add_user(node, "bob", "new", token_policies=["after"])
    await node.delete("auth/userpass/users/eve")
    await add_user(node, "later")
    assert "changed passwords (1), deleted users (1)" in await node.restore(archive)
    assert [await can_log_in(node, name) for name in ("bob", "eve", "later")] == [False] * 3
    assert "before" in (await log_in(node, "ann")).policies
    assert "before" not in (await log_in(node, "bob", "new")).policies  # he may be a namesake


@pytest.mark.parametrize("route", ["", "/password"])
async def test_policies_of_a_user_return_although_the_same_password_was_written_again(node, route):
    await add_user(node, "ann", token_policies=["before"])
    archive = await node.save()
    await node.write("auth/userpass/users/ann", token_policies=["wrong"])
    await node.write(f"auth/userpass/users/ann{route}", password="old")
    assert "changed passwords" not in await node.restore(archive)
    assert set((await log_in(node)).policies) == {"before", "default"}


@pytest.mark.parametrize(
    ("kind", "path", "fields"),
    [
        *((kind, "users/ann", {"policies": "p"}) for kind in ("ldap", "okta", "radius")),
        ("github", "map/users/ann", {"value": "p"}),
    ],
)
async def test_deleted_user_of_an_external_directory_stays_deleted(root_node, kind, path, fields):
    await root_node.write(f"sys/auth/{kind}", type=kind)
    await root_node.write(f"auth/{kind}/{path}", **fields)
    archive = await root_node.save()
    await root_node.delete(f"auth/{kind}/{path}")
    assert "deleted users (1)" in await root_node.restore(archive)
    assert not await root_node.succeeds("list", f"auth/{kind}/{path.removesuffix('ann')}")


async def test_destroyed_auth_method_returns_with_its_users_entities_and_groups_but_not_its_tokens(node):
    await add_user(node)
    login = await log_in(node)
    await node.write("sys/policies/acl/team", policy='path "a" { capabilities = ["read"] }')
    await node.write("identity/group", name="team", policies=["team"], member_entity_ids=[login.entity_id])
    archive = await node.save()
    for path in ("identity/group/name/team", f"identity/entity/id/{login.entity_id}", "sys/policies/acl/team"):
        await node.delete(path)
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    assert not await node.accepts(login.client_token)
    again = await log_in(node)
    assert (again.entity_id, list(again.identity_policies)) == (login.entity_id, ["team"])


async def test_users_return_if_the_erasure_of_their_auth_method_was_interrupted(root_node):
    await add_user(root_node)
    archive = await root_node.save()
    await root_node.delete("auth/userpass/users/ann")
    await root_node.core.mount_manager._taint_mount(root_node.core.components.mounts.get("auth/userpass/"))
    await root_node.restore(archive)
    assert await can_log_in(root_node)


async def test_people_that_a_restore_has_discarded_return_with_a_later_snapshot_until_they_are_deleted(node):
    await add_user(node, "first")
    too_early = await node.save()
    for name in ("ann", "changed", "deleted"):
        await add_user(node, name)
    login = await log_in(node)
    archive = await node.save()
    await add_user(node, "changed", "new")
    await node.delete("auth/userpass/users/deleted")
    for each in (too_early, too_early, archive):
        await node.restore(each)
    assert [await can_log_in(node, name) for name in ("ann", "changed", "deleted")] == [True, False, False]
    assert (await log_in(node)).entity_id == login.entity_id
    assert not await node.accepts(login.client_token)
    await node.delete("auth/userpass/users/ann")
    await node.restore(archive)
    assert not await can_log_in(node)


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
    assert "disabled entities (1)" in await node.restore(archive)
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


@pytest.mark.parametrize(
    ("before", "after", "expected"),
    [
        ("", "", None),
        ("", "offboard", {"disabled": True}),
        ("disable", "", {"disabled": True}),
        ("", "merge", {"disabled": False}),
        ("", "merge and disable", {"disabled": True}),
    ],
)
async def test_entity_that_is_gone_stays_deleted_unless_it_was_merged_or_bans_a_login(node, before, after, expected):
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    path = f"identity/entity/id/{entity_id}"
    await node.write(path, disabled=bool(before))
    target_id = (await node.write("identity/entity", name="target")).data["id"]
    archive = await node.save()
    if after.startswith("merge"):
        await node.write("identity/entity/merge", to_entity_id=target_id, from_entity_ids=[entity_id])
        await node.write(f"identity/entity/id/{target_id}", disabled=after != "merge")
    else:
        if after:
            await node.write(f"sys/offboard/{entity_id}")
        await node.delete(path)
    await node.restore(archive)
    assert (
        {"disabled": (await node.read(path))["disabled"]} if await node.succeeds("read", path) else None
    ) == expected


async def test_deleted_alias_stays_deleted_unless_its_auth_method_went_with_it(node):
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    archive = await node.save()
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    (alias,) = (await node.read(f"identity/entity/id/{entity_id}"))["aliases"]
    await node.delete(f"identity/entity-alias/id/{alias['id']}")
    assert "deleted aliases (1)" in await node.restore(archive)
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
    assert groups.list_direct_groups(view, login.entity_id) == ([] if cause == "login" else [group_id])


async def test_user_who_is_locked_out_after_failed_logins_stays_so(node):
    await add_user(node)
    archive = await node.save()
    for _ in range(5):
        assert not await can_log_in(node, password="guess")
    await node.restore(archive)
    assert not await can_log_in(node)
    node.clock.advance(16 * 60)
    assert await can_log_in(node)
