"""The events of revoked and expired leases."""

import pytest
from support.harness.clients.subscriber import format_policy
from support.harness.namespaces import Accounts, create_namespaces, create_token, run_due_work

from strongroom_node.events.leases import LeaseEventSender
from strongroom_node.lease_index.lease import Lease, PendingCreation
from strongroom_node.sdk.errors import RequestError


@pytest.fixture
async def accounts(node):
    accounts = Accounts().install(node)
    await create_namespaces(node, "a")
    for mount in ("db", "other"):
        await node.request("update", f"a/sys/mounts/{mount}", type="accounts")
    return accounts


async def create_lease(node, mount="db", token="root"):
    return (await node.request("read", f"a/{mount}/creds", token)).secret.lease_id


async def revoke(node, lease_id, *, sync=True):
    await node.request("update", "a/sys/leases/revoke", lease_id=lease_id, sync=sync)


@pytest.mark.usefixtures("accounts")
@pytest.mark.parametrize("cause", ["sync", "async", "token", "force", "expiry"])
async def test_subscriber_with_the_secrets_operators_policy_receives_a_deleted_lease(node, cause):
    owner = await create_token(node, "a/")
    lease_id = await create_lease(node, token=owner)
    token = await create_token(node, "a/", format_policy("db/creds", ["lease*"], ["read", "subscribe"]), "operator")
    async with node.subscribe(token, "lease*", "a/") as subscriber:
        if cause == "token":
            await node.request("update", "a/auth/token/revoke-self", owner)
        elif cause == "force":
            await node.request("update", "a/sys/leases/revoke-force/db")
        elif cause != "expiry":
            await revoke(node, lease_id, sync=cause == "sync")
        await run_due_work(node, 601 if cause == "expiry" else 1)
        data = (await subscriber.receive())["data"]
    event_type, operation = ("lease/expired", "expire") if cause == "expiry" else ("lease/revoked", "revoke")
    metadata = data["event"]["metadata"]
    del metadata["vault_index"]
    assert (data["event_type"], data["namespace"]) == (event_type, "a/")
    assert metadata == {"path": "db/creds", "lease_id": lease_id, "operation": operation, "modified": "true"}


@pytest.mark.usefixtures("accounts")
@pytest.mark.parametrize("capabilities", [["read", "list"], ["subscribe"], ["deny"]])
async def test_lease_event_needs_subscribe_with_list_or_read(node, capabilities):
    rules = format_policy("*") + format_policy("db/creds", capabilities=capabilities)
    async with node.subscribe(await create_token(node, "a/", rules), "lease*", "a/") as subscriber:
        for mount in ("db", "other"):
            await revoke(node, await create_lease(node, mount))
        assert await subscriber.receive_path() == "a/other/creds"


async def test_read_does_not_replace_list_for_other_events(node):
    token = await create_token(node, "", format_policy(capabilities=["read", "subscribe"]))
    async with node.subscribe(token) as subscriber:
        await node.put("app")
        await node.events.send("lease/revoked", {"path": "secret/leased"})
        assert await subscriber.receive_path() == "secret/leased"


async def test_failed_revocation_and_an_intent_emit_no_event(node, accounts):
    lease_id = await create_lease(node)
    await node.log.start_recording()
    position, accounts.is_down = node.log.get_position(), True
    with pytest.raises(RequestError):
        await revoke(node, lease_id)
    sender = LeaseEventSender(node.log, node.core.components.namespace, node.now)
    with node.log.view.transaction() as tx:
        sender(tx, [Lease(id="db/creds/a", path="db/creds", intent=PendingCreation())])
    await tx.commit()
    assert node.log.get_position() == position
