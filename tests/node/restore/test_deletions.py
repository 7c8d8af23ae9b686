"""The tokens of a deleted user or role through a restore, at each stage of their removal."""

import asyncio

import pytest
from support.harness.polling import wait_until

from strongroom_node.core.mounts.deletions import DeletionService
from strongroom_node.expiration import tasks
from strongroom_node.tokens.record import KEEP_LEASES

pytestmark = pytest.mark.integration

RECORDS = {"user": "auth/userpass/users/a", "role": "auth/token/roles/a"}


@pytest.fixture
def may_remove(monkeypatch):
    """The removal of invalidated tokens waits for this event."""
    monkeypatch.setattr(tasks, "FAILOVER_DELAY_SECONDS", 0.0)
    event = asyncio.Event()
    remove = DeletionService.remove_invalidated_tokens

    async def remove_when_allowed(*arguments):
        await event.wait()
        return await remove(*arguments)

    monkeypatch.setattr(DeletionService, "remove_invalidated_tokens", remove_when_allowed)
    return event


async def issue(node, kind) -> str:
    await node.write("sys/policies/acl/all", policy='path "*" { capabilities = ["read", "update", "sudo"] }')
    if kind == "role":
        await node.write(RECORDS[kind], allowed_policies="all", orphan=True)
        return (await node.write("auth/token/create/a")).auth.client_token
    if "userpass/" not in await node.read("sys/auth"):
        await node.write("sys/auth/userpass", type="userpass")
    await node.write(RECORDS[kind], password="x", token_policies="all")
    return (await node.write("auth/userpass/login/a", password="x")).auth.client_token


async def finish_removal(node, may_remove) -> None:
    may_remove.set()
    await wait_until(lambda: not any("lease/tombstone/" in key for key in node.store.barrier.root_view.walk()))


@pytest.mark.parametrize("is_removed", [False, True])
@pytest.mark.parametrize("kind", RECORDS)
async def test_tokens_stay_ended_and_only_a_role_keeps_its_leases(may_remove, node, accounts, kind, is_removed):
    await node.write("sys/mounts/accounts", type="accounts")
    token = await issue(node, kind)
    child = await node.create_token(token=token, policies=["all"])
    lease_id = (await node.request("read", node.prefix + "accounts/creds", token=child)).secret.lease_id
    archive = await node.save()
    await node.delete(RECORDS[kind])
    if is_removed:
        await finish_removal(node, may_remove)
    await node.restore(archive)
    assert [await node.accepts(each) for each in (token, child)] == [False, False]
    later = await issue(node, kind)
    await finish_removal(node, may_remove)
    assert [await node.accepts(each) for each in (token, child, later)] == [False, False, True]
    assert await node.succeeds("update", "sys/leases/renew", lease_id=lease_id) == (kind == "role")
    await wait_until(lambda: bool(accounts.existing) == (kind == "role"))


@pytest.mark.parametrize("path", ["auth/approle/role/a", "sys/auth/approle", "sys/trash/auth/approle"])
async def test_role_or_auth_method_that_returns_revives_no_batch_token(node, path):
    async def log_in():
        return (await node.write("auth/approle/login", role_id="a")).auth.client_token

    await node.write("sys/auth/approle", type="approle")
    fields = {"role_id": "a", "bind_secret_id": False, "token_bound_cidrs": "0.0.0.0/0", "token_type": "batch"}
    await node.write("auth/approle/role/a", **fields)
    former = await log_in()
    archive = await node.save()
    if "trash" in path:
        await node.delete("sys/auth/approle")
    await node.delete(path)
    await node.restore(archive)
    assert [await node.accepts(token) for token in (former, await log_in())] == [False, True]


async def test_leases_of_a_role_survive_a_restore_in_the_middle_of_the_removal(may_remove, root_node):
    node = root_node
    await node.write("sys/mounts/accounts", type="accounts")
    token = await issue(node, "role")
    lease_id = (await node.request("read", "accounts/creds", token=token)).secret.lease_id
    archive = await node.save()
    await node.delete(RECORDS["role"])
    store = node.core.components.tokens
    with store.view.transaction() as tx:
        store._tree._mark_revoked(tx, store.compute_key(token), KEEP_LEASES, is_tree_root=True)
    await tx.commit()
    await node.restore(archive)
    await finish_removal(node, may_remove)
    assert not await node.accepts(token)
    assert await node.succeeds("update", "sys/leases/renew", lease_id=lease_id)


async def test_tombstone_in_the_snapshot_does_not_cover_the_later_token_that_restores_it(may_remove, root_node):
    node = root_node
    former = await issue(node, "role")
    await node.delete(RECORDS["role"])
    archive = await node.save()
    await finish_removal(node, may_remove)
    may_remove.clear()
    operator = await issue(node, "role")
    assert "does not grant your access" not in await node.restore(archive, token=operator)
    assert [await node.accepts(token) for token in (former, operator)] == [False, True]
