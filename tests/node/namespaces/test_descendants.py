"""Creating, listing and locking namespaces."""

import asyncio

import pytest
from support.harness.namespaces import create_namespaces, create_token, run_due_work
from support.harness.node import running_node

from strongroom_node.sdk.errors import BadRequest, NamespaceLocked, NotFound

LOCK, UNLOCK = "sys/namespaces/api-lock/lock", "sys/namespaces/api-lock/unlock"


async def test_a_write_replaces_the_metadata_and_a_patch_merges_it(node):
    written = (await node.request("update", "a/sys/namespaces/c", custom_metadata={"team": "x", "tier": "1"})).data
    assert (written["id"], written["path"], written["locked"]) == (node.ids["a/c"], "a/c/", False)
    patched = (await node.request("patch", "a/sys/namespaces/c", custom_metadata={"tier": None, "site": "z"})).data
    assert patched == {**written, "custom_metadata": {"team": "x", "site": "z"}}
    assert (await node.request("read", "a/sys/namespaces/c/")).data == patched
    for operation, name, metadata in (("patch", "d", {}), ("update", "c", {"n": 1}), ("update", "c", {"n": "x" * 513})):
        error = await node.expect_error(operation, f"a/sys/namespaces/{name}", custom_metadata=metadata)
        assert isinstance(error, BadRequest)
    for operation in ("read", "update", "patch", "delete"):
        assert 'must not contain "/"' in (await node.expect_error(operation, "sys/namespaces/a/c")).messages[0]


async def test_list_returns_child_namespaces_and_scan_returns_all_descendants(node):
    await create_namespaces(node, "a-b")
    assert (await node.request("list", "sys/namespaces")).data["keys"] == ["a/", "a-b/", "b/"]
    assert (await node.request("list", "a/sys/namespaces")).data["key_info"]["c/"]["path"] == "a/c/"
    assert isinstance(await node.expect_error("list", "b/sys/namespaces"), NotFound)
    for operation, expected in (("list", ["a/", "a-b/", "b/"]), ("scan", ["a/", "a/c/", "a-b/", "b/"])):
        pages = [""]
        for _ in expected:
            pages += (await node.request(operation, "sys/namespaces", after=pages[-1], limit=1)).data["keys"]
        assert pages[1:] == expected


async def test_a_mount_and_a_namespace_never_share_a_name(node):
    await node.request("update", "a/sys/mounts/deep/kv", type="kv")
    for path, data in (
        ("a/sys/namespaces/deep", {}),
        ("a/sys/mounts/c/kv", {"type": "kv"}),
        ("sys/remount", {"from": "kv", "to": "a/moved"}),
    ):
        assert "already in use" in (await node.expect_error("update", path, **data)).messages[0]
    for name, order in (("one", 1), ("two", -1)):
        requests = [
            node.request("update", f"sys/namespaces/{name}"),
            node.request("update", f"sys/mounts/{name}", type="kv"),
        ]
        results = await asyncio.gather(*requests[::order], return_exceptions=True)
        assert [isinstance(result, BadRequest) for result in results] == [False, True]


async def test_namespace_deeper_than_eight_levels_is_rejected(node):
    await create_namespaces(node, *("b" + "/n" * depth for depth in range(1, 8)))
    assert "at most 8 levels" in (await node.expect_error("update", "b/" + "n/" * 7 + "sys/namespaces/n")).messages[0]


async def test_api_lock_rejects_all_requests_to_the_subtree_but_leases_still_expire(node):
    token = await create_token(node, "a/c/")
    await node.request("update", "a/sys/auth/userpass", type="userpass")
    lease_id = (await node.request("read", "a/c/accounts/creds")).secret.lease_id
    wrapped = (await node.request("read", "a/kv/x", wrap=60)).wrap_info.token
    key = (await node.request("update", f"{LOCK}/a")).data["unlock_key"]
    for operation, path, caller, data in (
        ("read", "a/c/kv/x", "root", {}),
        ("read", "a/auth/token/lookup-self", "root", {}),
        ("read", "auth/token/lookup-self", token, {}),
        ("update", "a/auth/userpass/login/ann", "", {"password": "x"}),
        ("update", "sys/leases/renew", "root", {"lease_id": lease_id}),
        ("update", "sys/wrapping/unwrap", "root", {"token": wrapped}),
        ("update", f"a/c/{UNLOCK}", "root", {}),
    ):
        error = await node.expect_error(operation, path, caller, **data)
        assert isinstance(error, NamespaceLocked), path
        assert '"a/" must be unlocked' in error.messages[0]
    await node.request("read", "b/kv/x")
    await run_due_work(node, 601)
    assert not node.accounts.existing
    for path, data in ((f"{LOCK}/a", {}), (LOCK, {}), (f"{UNLOCK}/a", {"unlock_key": "wrong"}), (f"{UNLOCK}/b", {})):
        assert isinstance(await node.expect_error("update", path, **data), BadRequest)
    await node.request("update", f"a/{UNLOCK}", unlock_key=key)
    await node.request("read", "a/c/kv/x", token)


async def test_lock_set_by_an_ancestor_needs_its_unlock_key(node):
    admin = await create_token(node, "a/")
    await node.request("update", f"a/{LOCK}/c", admin)
    await node.request("update", f"a/{UNLOCK}/c", admin)
    own_key = (await node.request("update", f"a/{LOCK}/c", admin)).data["unlock_key"]
    key = (await node.request("update", f"{LOCK}/a/c")).data["unlock_key"]  # replaces the tenant's lock
    for operation, path, data in (
        ("update", f"a/{UNLOCK}/c", {}),
        ("update", f"a/c/{UNLOCK}", {}),
        ("update", f"a/{UNLOCK}/c", {"unlock_key": own_key}),
        ("delete", "a/sys/namespaces/c", {}),
    ):
        assert isinstance(await node.expect_error(operation, path, admin, **data), BadRequest)
    await node.request("update", f"a/{UNLOCK}/c", admin, unlock_key=key)


async def test_not_set_placeholder_from_the_vault_cli_counts_as_an_omitted_unlock_key(node):
    await node.request("update", f"{LOCK}/a")
    await node.request("update", f"{UNLOCK}/a", unlock_key="(not set)")
    assert not (await node.request("read", "sys/namespaces/a")).data["locked"]


async def test_existing_api_lock_cannot_be_replaced_and_needs_its_unlock_key_without_sudo(node):
    admin = await create_token(node, "a/")
    operator = await create_token(node, "a/", 'path "sys/*" { capabilities = ["update"] }', "operator")
    key = (await node.request("update", f"a/{LOCK}/c", admin)).data["unlock_key"]
    assert "already locked" in str(await node.expect_error("update", f"a/{LOCK}/c", operator))
    assert "provide unlock_key" in str(await node.expect_error("update", f"a/{UNLOCK}/c", operator))
    await node.request("update", f"a/{UNLOCK}/c", operator, unlock_key=key)


async def test_child_namespace_cannot_unlock_itself_while_its_parent_is_locked(node):
    key = (await node.request("update", f"{LOCK}/a/c")).data["unlock_key"]
    await node.request("update", f"{LOCK}/a")
    assert isinstance(await node.expect_error("update", f"a/c/{UNLOCK}", unlock_key=key), NamespaceLocked)


async def test_namespace_can_look_up_only_itself_and_its_descendants(node):
    tokens = {name: await create_token(node, f"{name}/") for name in node.ids}
    with node.core.namespaces.keep_open(node.ids["a"]) as runtime:
        descendants = runtime.components.descendants
        assert [name for name, each in node.ids.items() if descendants.find_within(each)] == ["a", "a/c"]
        assert [name for name, token in tokens.items() if descendants.lookup_token(token)] == ["a", "a/c"]
        assert descendants.find_within("root") is None


@pytest.mark.parametrize("route", [LOCK, UNLOCK])
async def test_path_in_the_body_is_rejected_instead_of_applying_to_the_requests_namespace(route):
    async with running_node() as node:
        await node.request("update", "sys/namespaces/team")
        await node.request("update", "team/sys/namespaces/child")
        assert "in the URL" in str(await node.expect_error("update", f"team/{route}", path="child"))
