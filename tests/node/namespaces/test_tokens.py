"""An ancestor's token can own tokens, leases and a cubbyhole in a descendant, which are revoked with it."""

import pytest
from support.harness.due_work import revoke_all_due
from support.harness.namespaces import create_token, list_keys, run_due_work

from strongroom_node.sdk.errors import NotFound, PermissionDenied


async def test_token_created_by_an_ancestors_token_inherits_no_policy_or_entity(node):
    created = (await node.request("update", "a/auth/token/create")).auth
    assert (created.policies, created.entity_id, created.orphan) == (["default"], "", False)
    assert created.lease_duration > 0
    without_sudo = await create_token(node, "", 'path "a/auth/token/create*" { capabilities = ["update"] }')
    admin = await create_token(node, "a/")
    for token, path, data, reason in (
        (without_sudo, "create", {}, "sudo privileges required"),
        (without_sudo, "create-orphan", {}, "sudo privileges required"),
        ("root", "create", {"policies": ["Root"]}, "root tokens may not be created"),
        (admin, "create", {"policies": ["root"]}, "root tokens may not be created"),
        ("root", "create", {"id": "chosen"}, "only be manually specified in the root namespace"),
    ):
        assert reason in (await node.expect_error("update", f"a/auth/token/{path}", token, **data)).messages[0]
    await node.request("update", "a/auth/token/roles/top", allowed_policies=["root"])
    assert "root tokens may not" in (await node.expect_error("update", "a/auth/token/create/top")).messages[0]
    assert (await node.request("list", "a/sys/policies/acl")).data["keys"] == ["admin", "default"]


@pytest.mark.parametrize("ending", ["revoked", "expired"])
async def test_tokens_leases_and_cubbyholes_in_descendants_are_revoked_with_their_owner(node, ending):
    owner = await create_token(node, "", ttl="5m")
    child = (await node.request("update", "a/auth/token/create", owner)).auth.client_token
    batch = (await node.request("update", "a/c/auth/token/create", owner, type="batch")).auth.client_token
    await node.request(
        "update", "a/sys/policies/acl/default", policy='path "*" { capabilities = ["read", "update", "sudo"] }'
    )
    grandchild = (await node.request("update", "a/c/auth/token/create", child)).auth.client_token
    for token in (owner, child):
        await node.request("read", "a/c/accounts/creds", token)
    await node.request("update", "a/c/cubbyhole/note", owner, text="mine")
    assert len(node.accounts.existing) == 2
    await node.request("read", "auth/token/lookup-self", batch)
    if ending == "revoked":
        await node.request("update", "auth/token/revoke", token=owner)
    else:
        node.time += 301
        await revoke_all_due(node.core.components.expiration)
    for token in (child, grandchild, batch):
        assert isinstance(await node.expect_error("read", "auth/token/lookup-self", token), PermissionDenied)
    await run_due_work(node)
    assert not node.accounts.existing
    assert not [
        key for key in list_keys(node, "ns") if key.split("/")[1] in {"lease", "cubbyhole"} or "/token/id/" in key
    ]
    assert not [key for key in list_keys(node, "token/parent") if "." in key]


async def test_revoke_orphan_does_not_revoke_child_tokens_in_descendant_namespaces(node):
    owner = await create_token(node, "")
    child = (await node.request("update", "a/c/auth/token/create", owner)).auth.client_token
    await node.request("read", "a/c/accounts/creds", owner)
    await node.request("update", "auth/token/revoke-orphan", token=owner)
    await run_due_work(node)
    assert (await node.request("read", "auth/token/lookup-self", child)).data["orphan"]
    assert not node.accounts.existing


async def test_tidy_keeps_the_link_from_a_token_to_its_leases_in_a_descendant_namespace(node):
    owner = await create_token(node, "")
    await node.request("read", "a/accounts/creds", owner)
    assert await node.core.components.tokens.tidy() == 0
    for path in ("auth/token/tidy", "sys/leases/tidy"):
        await node.request("update", f"a/{path}")
        await run_due_work(node)
    assert node.accounts.existing
    await node.request("update", "auth/token/revoke", token=owner)
    await run_due_work(node)
    assert not node.accounts.existing


async def test_a_token_has_one_cubbyhole_in_each_namespace(node):
    await node.request("update", "a/cubbyhole/note", text="in a")
    assert (await node.request("read", "a/cubbyhole/note")).data == {"text": "in a"}
    for prefix in ("", "a/c/"):
        assert isinstance(await node.expect_error("read", f"{prefix}cubbyhole/note"), NotFound)
    assert (await node.request("read", "a/sys/usage/namespace")).data["leases"] == 0, "a shadow is not counted"


async def test_rotating_the_root_namespace_batch_key_invalidates_batch_tokens_of_descendants(node):
    token = await create_token(node, "a/c/", type="batch")
    with node.core.store.barrier.root_view.transaction() as tx:
        for key, value in node.core.components.tokens.build_rekey_records().items():
            if value is None:
                tx.delete(key)
            else:
                tx.put(key, value)
    await tx.commit()
    assert isinstance(await node.expect_error("read", "a/c/kv/x", token), PermissionDenied)


async def test_cubbyhole_in_a_descendant_is_deleted_with_a_token_that_owns_nothing_else_there(node):
    owner = await create_token(node, "a/")
    await node.request("update", "a/c/cubbyhole/note", owner, text="mine")
    await node.request("update", "auth/token/revoke-self", owner)
    await run_due_work(node)
    assert not list_keys(node, f"ns/{node.ids['a/c']}/cubbyhole")


@pytest.mark.parametrize("home", ["", "a/"])
async def test_batch_token_is_invalid_as_soon_as_its_parent_in_an_ancestor_expires(node, home):
    parent = await create_token(node, home, ttl="5m")
    await node.request("update", "a/c/cubbyhole/note", parent, text="creates a shadow, which has no expiry")
    batch = (await node.request("update", "a/c/auth/token/create", parent, type="batch", ttl="1h")).auth.client_token
    node.time += 299
    await node.request("read", "auth/token/lookup-self", batch)
    node.time += 2
    assert isinstance(await node.expect_error("read", "auth/token/lookup-self", batch), PermissionDenied)
