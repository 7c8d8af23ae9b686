"""Tokens and leases through a restore: the dead ones stay dead, and the live ones live on."""

import pytest
from support.harness.clusters.restores import SNAPSHOT
from support.harness.polling import wait_until

from strongroom_node.sdk.request import Operation, Request
from strongroom_node.sdk.restore import states
from strongroom_node.tokens.record import REVOKE_CHILDREN

pytestmark = pytest.mark.integration

PARENT_POLICY = 'path "auth/token/create" { capabilities = ["update"] }'


async def create_family(node) -> list[str]:
    """Return a token, its child and its grandchild."""
    await node.write("sys/policies/acl/parent", policy=PARENT_POLICY)
    tokens = [await node.create_token(policies=["parent"])]
    for _ in range(2):
        tokens.append(await node.create_token(token=tokens[-1], policies=["parent"]))
    return tokens


@pytest.mark.parametrize(
    ("path", "survivors"), [("revoke", [True, False, False]), ("revoke-orphan", [True, False, True])]
)
async def test_revoked_token_stays_revoked_unless_the_restore_is_exact(node, path, survivors):
    tokens = await create_family(node)
    batch = await node.create_token(token=tokens[1], type="batch")
    archive = await node.save()
    await node.write(f"auth/token/{path}", body={"token": tokens[1]})
    later = await node.create_token()
    await node.restore(archive)
    for _ in range(2):
        assert [await node.accepts(token) for token in (*tokens, batch, later)] == [*survivors, False, True]
        await node.restore(archive)
    assert await node.restore(archive, exact="true") == ""
    assert all([await node.accepts(token) for token in (*tokens, batch)])


async def test_comparison_continues_after_a_page_of_keys(root_node, monkeypatch):
    monkeypatch.setattr(states, "_PAGE_KEYS", 3)
    monkeypatch.setattr(states, "_PAGE_BYTES_MAX", 1)
    tokens = [await root_node.create_token() for _ in range(20)]
    archive = await root_node.save()
    for token in tokens[::2]:
        await root_node.write("auth/token/revoke", body={"token": token})
        tokens.append(await root_node.create_token())
    await root_node.restore(archive)
    assert [await root_node.accepts(token) for token in tokens] == [False, True] * 10 + [True] * 10


async def test_orphan_survives_the_revocation_of_its_former_grandparent(node):
    grandparent, parent, orphan = await create_family(node)
    archive = await node.save()
    await node.write("auth/token/revoke-orphan", body={"token": parent})
    await node.write("auth/token/revoke", body={"token": grandparent})
    await node.restore(archive)
    assert (await node.read("auth/token/lookup-self", token=orphan))["orphan"]


async def test_token_whose_revocation_is_in_progress_takes_its_children_with_it(root_node):
    tokens = await create_family(root_node)
    archive = await root_node.save()
    await root_node.core.duties.stop()
    store = root_node.core.components.tokens
    with store.view.transaction() as tx:
        store._tree._mark_revoked(tx, store.compute_key(tokens[0]), REVOKE_CHILDREN, is_tree_root=True)
    await tx.commit()
    await root_node.restore(archive)
    await wait_until(lambda: store.get_stored(store.compute_key(tokens[0])) is None)
    assert not any([await root_node.accepts(token) for token in tokens])


@pytest.mark.smoke
async def test_consumed_uses_stay_consumed(node):
    used_up, used_once = [await node.create_token(num_uses=uses) for uses in (1, 3)]
    archive = await node.save()
    assert [await node.accepts(token) for token in (used_up, used_once)] == [True, True]
    await node.restore(archive)
    assert [await node.accepts(token) for token in (used_up, *[used_once] * 3)] == [False, True, True, False]


async def test_unwrapped_token_and_opened_share_link_stay_spent(node):
    await node.write("sys/mounts/kv", type="kv-v2")
    await node.write("kv/data/a", data={"k": "v"})

    async def wrap() -> str:
        path = node.prefix + "sys/wrapping/wrap"
        request = Request(Operation.UPDATE, path, {"k": "v"}, "r", node.token, "127.0.0.1", wrap_ttl=600.0)
        return (await node.core.dispatcher.handle(request)).wrap_info.token

    link = (await node.write("sys/wrapping/share", path="kv/data/a", data={"k": "v"})).wrap_info.token
    spent, unspent = [link, await wrap()], await wrap()
    archive = await node.save()
    for token in spent:
        await node.write("sys/wrapping/unwrap", token=token)
    await node.restore(archive)
    results = [await node.succeeds("update", "sys/wrapping/unwrap", token=token) for token in (*spent, unspent)]
    assert results == [False, False, True]


async def test_renewed_token_and_lease_outlive_their_expiry_in_the_snapshot(node, accounts):
    await node.write("sys/mounts/accounts", type="accounts")
    await node.write("sys/policies/acl/app", policy='path "accounts/*" { capabilities = ["read"] }')
    token = await node.create_token(policies=["app"], period=600)
    lease_id = (await node.request("read", node.prefix + "accounts/creds", token=token)).secret.lease_id
    archive = await node.save()
    for _ in range(2):
        node.clock.advance(400)
        await node.write("auth/token/renew-self", token=token)
        await node.write("sys/leases/renew", lease_id=lease_id)
    await node.restore(archive)
    assert await node.accepts(token)
    assert (await node.write("sys/leases/lookup", lease_id=lease_id)).data["ttl"] == 600
    assert len([key for key in node.store.barrier.root_view.walk() if "lease/due/" in key]) == 2
    assert accounts.existing == {lease_id}


async def test_denied_request_stays_denied(root_node):
    node = root_node
    await node.write("sys/mounts/kv", type="kv")
    await node.write("kv/a", k="v")
    factor = 'factor "f" { identity { group_names = ["approvers"], approvals = 1 } }'
    await node.write(
        "sys/policies/acl/p", policy=f'path "kv/a" {{ capabilities = ["read"]\ncontrol_group = {{ {factor} }} }}'
    )
    await node.write("sys/policies/acl/approve", policy='path "sys/control-group/*" { capabilities = ["update"] }')
    await node.write("sys/auth/userpass", type="userpass")
    logins = []
    for name, policy in (("ann", "p"), ("bob", "approve")):
        await node.write(f"auth/userpass/users/{name}", password="x", token_policies=[policy])
        logins.append((await node.write(f"auth/userpass/login/{name}", password="x")).auth)
    ann, bob = logins
    await node.write("identity/group", name="approvers", member_entity_ids=[bob.entity_id])
    accessor = (await node.request("read", "kv/a", token=ann.client_token)).wrap_info.accessor
    archive = await node.save()
    await node.write("sys/control-group/deny", token=bob.client_token, accessor=accessor)
    await node.restore(archive)
    assert not await node.succeeds("update", "sys/control-group/authorize", token=bob.client_token, accessor=accessor)
    await node.restore(archive, exact=True)
    assert await node.succeeds("update", "sys/control-group/authorize", token=bob.client_token, accessor=accessor)


async def test_policy_can_deny_an_exact_restore(root_node):
    rules = f'path "{SNAPSHOT}" {{ capabilities = ["update"]\ndenied_parameters = {{ "exact" = [] }} }}'
    await root_node.write("sys/policies/acl/restore", policy=rules)
    token = await root_node.create_token(policies=["restore"])
    archive = await root_node.save()
    with pytest.raises(Exception, match="permission denied"):
        await root_node.restore(archive, token=token, exact="true")
    await root_node.restore(archive, token=token)


async def test_later_leases_stay_and_end_with_their_token(node, accounts):
    async def issue(mount: str, token: str) -> str:
        return (await node.request("read", f"{node.prefix}{mount}/creds", token=token)).secret.lease_id

    await node.write("sys/mounts/accounts", type="accounts")
    kept, revoked = await issue("accounts", node.token), await issue("accounts", node.token)
    archive = await node.save()
    await node.write("sys/leases/revoke", lease_id=revoked, sync=True)
    await node.write("sys/mounts/later", type="accounts")
    await node.write("sys/namespaces/child")
    await node.write("child/sys/mounts/accounts", type="accounts")
    await node.write("sys/policies/acl/app", policy='path "*" { capabilities = ["read"] }')
    token = await node.create_token(policies=["app"])
    later = {await issue(mount, token) for mount in ("accounts", "later", "child/accounts")}
    await node.restore(archive)
    renewals = [await node.succeeds("update", "sys/leases/renew", lease_id=each) for each in (kept, revoked)]
    assert (renewals, accounts.existing) == ([True, False], {kept, *later})
    await node.write("auth/token/revoke", body={"token": token})
    await wait_until(lambda: accounts.existing == {kept})
