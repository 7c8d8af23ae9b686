"""On hold after a takeover, no path, task or revocation of this engine changes Consul."""

from support.fakes.vault import running_fake
from support.harness.hold import try_everything_on_hold
from support.harness.node import running_node


async def test_acls_are_not_bootstrapped_during_the_takeover_hold():
    async with running_node() as node:
        await node.request("update", "sys/mounts/consul", type="consul")
        with running_fake() as consul:
            bodies = {"config/access": {"address": consul.address}, "roles/app": {"consul_policies": "read"}}
            rejected = await try_everything_on_hold(node, "consul/", bodies=bodies)
            assert rejected == {("config/access", "update")}
            await node.request("update", "consul/config/access", "root", bodies["config/access"], token="management")
            assert consul.paths() == []
