"""The decisions about a mount or a namespace that is in the trash, in the snapshot or in the current state."""

import pytest
from cryptography import x509
from support.harness.polling import wait_until

pytestmark = pytest.mark.integration


async def add_user(node, name="ann", password="old"):
    await node.write(f"auth/userpass/users/{name}", password=password)


async def log_in(node, name="ann", password="old"):
    return (await node.write(f"auth/userpass/login/{name}", password=password)).auth


async def can_log_in(node, name="ann") -> bool:
    return await node.succeeds("update", f"auth/userpass/login/{name}", password="old")


async def delete_namespaces(node, *paths: str) -> None:
    for path in paths:
        parent, slash, name = path.rpartition("/")
        await node.request("delete", f"{parent}{slash}sys/namespaces/{name}")
        await wait_until(lambda path=path: path + "/" not in list_namespace_paths(node))


def list_namespace_paths(node) -> list[str]:
    store = node.core.namespaces.store
    return [store.get(each).path for each in store.records_view.list_page("")]


async def create_certificate(node) -> str:
    await node.write("sys/mounts/pki", type="pki")
    await node.write("pki/root/generate/internal", common_name="ca", key_type="ec", ttl="24h")
    await node.write("pki/roles/r", allow_any_name=True, key_type="ec", ttl="1h")
    return (await node.write("pki/issue/r", common_name="a")).data["serial_number"]


async def count_crl_entries(node) -> int:
    return len(x509.load_pem_x509_crl((await node.read("pki/cert/crl"))["certificate"].encode()))


async def test_batch_token_of_an_erased_namespace_stays_revoked(root_node):
    node = root_node
    await node.write("sys/namespaces/team")
    node.prefix = "team/"
    token = await node.create_token(type="batch")
    archive = await node.save()
    await delete_namespaces(node, "team")
    await node.request("delete", "sys/trash/namespaces/team")
    for _ in range(2):
        await node.restore(archive)
        assert [await node.accepts(each) for each in (token, await node.create_token(type="batch"))] == [False, True]


async def test_namespace_that_was_locked_and_then_deleted_returns_locked(root_node):
    node = root_node
    await node.write("sys/namespaces/team")
    archive = await node.save()
    key = (await node.write("sys/namespaces/api-lock/lock/team")).data["unlock_key"]
    await delete_namespaces(node, "team")
    assert "locked namespaces (1)" in await node.restore(archive)
    assert not await node.succeeds("read", "team/sys/mounts")
    await node.write("sys/namespaces/api-lock/unlock/team", unlock_key=key)


@pytest.mark.parametrize("is_deleted_again", [False, True])
async def test_namespace_in_the_snapshots_trash_gets_the_decisions_since_its_undo(root_node, is_deleted_again):
    node = root_node
    await node.write("sys/namespaces/team")
    await node.write("team/sys/namespaces/child")
    node.prefix = "team/child/"
    serial = await create_certificate(node)
    await node.write("sys/auth/userpass", type="userpass")
    for name in ("ann", "bob"):
        await add_user(node, name)
    await delete_namespaces(node, "team/child", "team")
    await node.request("update", "sys/namespaces/team")  # a namesake
    trash = (await node.request("read", "sys/trash/namespaces")).data
    archive = await node.save()

    async def undo() -> None:
        await node.request("update", "sys/trash/namespaces/team", to="old")
        await node.request("update", "old/sys/trash/namespaces/child")

    node.clock.advance(1)
    node.prefix = "old/child/"
    await undo()
    await node.write("pki/revoke", serial_number=serial)
    await node.delete("auth/userpass/users/ann")
    token = await node.create_token(type="batch")
    key = (await node.request("update", "sys/namespaces/api-lock/lock/old/child")).data["unlock_key"]
    if is_deleted_again:
        await delete_namespaces(node, "old/child", "old")
    await node.restore(archive)
    assert list_namespace_paths(node) == ["team/"]
    (entry,) = (await node.request("read", "sys/trash/namespaces")).data["namespaces"]
    assert {**entry, "bytes": 0} == {**trash["namespaces"][0], "bytes": 0}
    await undo()
    await node.request("update", "sys/namespaces/api-lock/unlock/old/child", unlock_key=key)
    assert [await can_log_in(node, name) for name in ("ann", "bob")] == [False, True]
    assert (await count_crl_entries(node), await node.accepts(token)) == (1, False)


@pytest.mark.parametrize("is_disabled_again", [False, True])
async def test_mounts_in_the_snapshots_trash_get_the_decisions_since_their_undo(node, is_disabled_again):
    mounts = ("mounts/pki", "auth/userpass")
    serial = await create_certificate(node)
    await node.write("sys/auth/userpass", type="userpass")
    for name in ("ann", "bob", "later"):
        await add_user(node, name)
    ann, bob = [(await log_in(node, name)).entity_id for name in ("ann", "bob")]
    for mount in mounts:
        await node.delete(f"sys/{mount}")
    listings = ("sys/mounts", "sys/auth", "sys/trash/mounts", "sys/trash/auth")
    before = [await node.read(path) for path in listings]
    archive = await node.save()
    node.clock.advance(1)
    for mount in mounts:
        await node.write(f"sys/trash/{mount}")
    await node.write("pki/revoke", serial_number=serial)
    await node.delete("auth/userpass/users/ann")
    await node.write(f"identity/entity/id/{(await log_in(node, 'later')).entity_id}", disabled=True)
    for mount in mounts if is_disabled_again else ():
        await node.delete(f"sys/{mount}")
    await node.restore(archive)
    assert [await node.read(path) for path in listings] == before
    assert (await node.read(f"identity/entity/id/{bob}"))["aliases"] == []
    for mount in mounts:
        await node.write(f"sys/trash/{mount}")
    assert await count_crl_entries(node) == 1
    assert [await can_log_in(node, name) for name in ("ann", "later")] == [False, False]
    await add_user(node)
    assert [(await log_in(node, name)).entity_id in {ann, bob} for name in ("ann", "bob")] == [False, True]


@pytest.mark.parametrize("is_down", [False, True])
@pytest.mark.parametrize("entry", ["namespaces/team", "mounts/accounts"])
async def test_lease_from_after_an_undo_is_revoked_or_reported(root_node, accounts, entry, is_down):
    node = root_node
    if entry == "namespaces/team":
        await node.write("sys/namespaces/team")
        node.prefix = "team/"
    await node.write("sys/mounts/accounts", type="accounts")
    await (delete_namespaces(node, "team") if node.prefix else node.delete("sys/mounts/accounts"))
    archive = await node.save()
    await node.request("update", f"sys/trash/{entry}")
    lease_id = (await node.request("read", f"{node.prefix}accounts/creds")).secret.lease_id
    accounts.is_down = is_down
    assert ("1 lease(s) of mounts that the snapshot lacks" in await node.restore(archive)) == is_down
    assert len(accounts.existing) == is_down
    await node.request("update", f"sys/trash/{entry}")
    assert not await node.succeeds("update", "sys/leases/lookup", lease_id=lease_id)


@pytest.mark.parametrize("steps", ["delete", "delete entity", "delete create"])
async def test_namesake_gets_no_entity_of_a_user_who_was_deleted_before_their_auth_method(node, steps):
    await node.write("sys/auth/userpass", type="userpass")
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    archive = await node.save()
    await node.delete("auth/userpass/users/ann")
    if "entity" in steps:
        await node.delete(f"identity/entity/id/{entity_id}")
    if "create" in steps:
        await add_user(node, password="new")
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    await add_user(node, password="new")
    assert (await log_in(node, password="new")).entity_id != entity_id


@pytest.mark.parametrize("state", ["enabled", "tainted", "in the trash"])
async def test_user_with_a_new_password_keeps_their_entity(root_node, state):
    node = root_node
    await node.write("sys/auth/userpass", type="userpass")
    await add_user(node)
    entity_id = (await log_in(node)).entity_id
    archive = await node.save()
    await add_user(node, password="new")
    if state == "tainted":
        await node.core.mount_manager._taint_mount(node.core.components.mounts.get("auth/userpass/"))
    elif state == "in the trash":
        await node.delete("sys/auth/userpass")
    await node.restore(archive)
    assert (await log_in(node, password="new")).entity_id == entity_id


async def test_person_who_was_disabled_before_their_auth_method_stays_so_if_the_snapshot_lacks_their_entity(node):
    await node.write("sys/auth/userpass", type="userpass")
    await add_user(node)
    archive = await node.save()
    await node.write(f"identity/entity/id/{(await log_in(node)).entity_id}", disabled=True)
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    assert not await can_log_in(node)
