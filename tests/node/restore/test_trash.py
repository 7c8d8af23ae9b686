"""The credentials of a mount or a namespace that is in the trash, in the snapshot or in the current state."""

import pytest
from cryptography import x509
from support.harness.clusters.restores import running_restoring_node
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
    await node.restore(archive)
    assert not await node.succeeds("read", "team/sys/mounts")
    await node.write("sys/namespaces/api-lock/unlock/team", unlock_key=key)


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


@pytest.mark.parametrize("is_deleted_again", [False, True])
@pytest.mark.parametrize("entries", [["namespaces/team"], ["mounts/pki", "auth/userpass"]])
async def test_what_is_in_the_snapshots_trash_stays_as_it_is_now(tmp_path, entries, is_deleted_again):
    async def delete() -> None:
        for entry in entries:
            await (delete_namespaces(node, "team") if node.prefix else node.delete(f"sys/{entry}"))

    async def undo() -> None:
        for entry in entries:
            await node.request("update", f"sys/trash/{entry}")

    async with running_restoring_node(tmp_path, undo_window=3600) as node:
        if entries == ["namespaces/team"]:
            await node.write("sys/namespaces/team")
            node.prefix = "team/"
        serial = await create_certificate(node)
        await node.write("sys/auth/userpass", type="userpass")
        for name in ("ann", "bob"):
            await add_user(node, name)
        await delete()
        archive = await node.save()
        await undo()
        await node.write("pki/revoke", serial_number=serial)
        await node.delete("auth/userpass/users/ann")
        if is_deleted_again:
            await delete()
        await node.restore(archive)
        if is_deleted_again:
            await undo()
        assert [await can_log_in(node, name) for name in ("ann", "bob")] == [False, True]
        assert await count_crl_entries(node) == 1


@pytest.mark.parametrize("state", ["being deleted", "in the trash", "being erased", "erased"])
async def test_namespace_returns_without_tokens_and_is_named_if_it_has_the_snapshots_credentials(node, accounts, state):
    parent = node.prefix
    await node.write("sys/namespaces/shop")
    node.prefix += "shop/"
    await node.write("sys/auth/userpass", type="userpass")
    await node.write("sys/mounts/accounts", type="accounts")
    for name in ("ann", "bob"):
        await add_user(node, name)
    await node.write("sys/policies/acl/app", policy='path "accounts/*" { capabilities = ["read"] }')
    tokens = [await node.create_token(policies=["app"], type=kind) for kind in ("service", "batch")]
    if state == "being deleted":
        await node.read("accounts/creds", token=tokens[0])
    archive = await node.save()
    await node.delete("auth/userpass/users/ann")
    if state.startswith("being"):
        await node.core.duties.stop()
        await node.request("delete", f"{parent}sys/namespaces/shop")
    else:
        await delete_namespaces(node, f"{parent}shop")
    if state == "being erased":
        store = node.core.namespaces.store
        record = next(each for each in map(store.get, store.records_view.list_page()) if each.tainted)
        with store.transaction() as tx:
            node.core.namespaces.trash.set_window(tx, record, 0)
            for directory in ("lease", "auth"):
                tx.for_view(store.create_scope(record.id).view("")).delete_tree(directory)
        await tx.commit()
    elif state == "erased":
        await node.request("delete", f"{parent}sys/trash/namespaces/shop")
    await node.restore(archive)
    is_erased = state.endswith("erased")
    assert ("" in (await node.read_report()).get("returned_with_credentials", ())) == is_erased
    assert [await can_log_in(node, name) for name in ("ann", "bob")] == [is_erased, True]
    assert [await node.accepts(token) for token in tokens] == [False, False]
    await wait_until(lambda: not accounts.existing)


@pytest.mark.parametrize("has_alias", [False, True])
async def test_user_stays_deleted_if_their_disabled_method_has_a_user_or_alias_left(node, has_alias):
    await node.write("sys/auth/userpass", type="userpass")
    await add_user(node)
    entity_id = (await node.write("identity/entity", name="bob")).data["id"]
    archive = await node.save()
    await node.delete("auth/userpass/users/ann")
    if has_alias:
        accessor = (await node.read("sys/auth"))["userpass/"]["accessor"]
        await node.write("identity/entity-alias", name="bob", canonical_id=entity_id, mount_accessor=accessor)
    else:
        await add_user(node, "bob")
    await node.delete("sys/auth/userpass")
    await node.restore(archive)
    assert (await can_log_in(node), (await node.read_report())["still_deleted"]) == (False, ["auth/userpass/users/ann"])
