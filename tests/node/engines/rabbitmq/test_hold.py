"""On hold after a takeover, no path, task or revocation of this engine changes RabbitMQ."""

from support.harness.hold import activate, try_everything_on_hold, try_own_credential


async def test_rabbitmq_is_not_modified_during_the_takeover_hold(node, rabbitmq):
    await node.request("update", "rabbitmq/roles/app", tags="management")
    lease = await node.request("read", "rabbitmq/creds/app")
    rabbitmq.changes.clear()
    rejected = await try_everything_on_hold(node, "rabbitmq/", [lease], {"config/connection": rabbitmq.connection})
    assert (rabbitmq.changes, rejected) == ([], set())
    await try_own_credential(node, "read", "rabbitmq/creds/app")
    assert lease.data["username"] in rabbitmq.users
    await activate(node)
    assert lease.data["username"] not in rabbitmq.users
